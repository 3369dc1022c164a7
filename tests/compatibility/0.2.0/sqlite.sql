BEGIN TRANSACTION;
CREATE TABLE attempt (
  seq         INTEGER NOT NULL,
  fence       INTEGER NOT NULL,
  generation  INTEGER NOT NULL,
  number      INTEGER NOT NULL CHECK (number >= 1),
  worker      INTEGER,
  started_at  INTEGER NOT NULL,
  ended_at    INTEGER NOT NULL,
  duration    INTEGER NOT NULL,            -- microseconds, by the worker's monotonic clock
  outcome     TEXT    NOT NULL,
  category    TEXT    NOT NULL,
  status      INTEGER,
  retry_after INTEGER,                     -- microseconds that the target asked for
  next_at     INTEGER,                     -- the retry that this attempt scheduled
  deferrals   INTEGER NOT NULL DEFAULT 0,  -- uncharged reservations between the attempt before and this one
  flags       INTEGER NOT NULL DEFAULT 0,
  excerpt     TEXT,
  PRIMARY KEY (seq, fence)
) STRICT, WITHOUT ROWID;
INSERT INTO "attempt" VALUES(2,1,0,1,2,1797895303883278,1797895303949727,66139,'delivered','ok',NULL,NULL,NULL,0,16,NULL);
INSERT INTO "attempt" VALUES(3,1,0,1,2,1797895303883278,1797895304203958,320096,'delivered','ok',NULL,NULL,NULL,0,16,NULL);
INSERT INTO "attempt" VALUES(4,1,0,1,2,1797895303935989,1797895304031831,95527,'delivered','ok',NULL,NULL,NULL,0,16,NULL);
INSERT INTO "attempt" VALUES(5,1,0,1,2,1797895303883278,1797895304079669,304,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(6,1,0,1,2,1797895303935989,1797895304136322,103004,'delivered','ok',204,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(7,1,0,1,2,1797895303883278,1797895304079669,1346,'retryable','handler_error',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(8,1,0,1,2,1797895303883278,1797895304079669,75,'unknown','handler_error',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(9,1,0,1,2,1797895303935989,1797895304136322,15359,'retryable','retry_requested',NULL,10000,1797895304146939,0,0,NULL);
INSERT INTO "attempt" VALUES(9,2,0,2,2,1797895304147251,1797895304165347,632,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(11,1,0,1,3,1797895305842804,1797895305945510,72532,'delivered','ok',204,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(12,1,0,1,4,1797895308243273,1797895308333408,68432,'permanent','http_4xx',404,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(13,1,0,1,4,1797895308243273,1797895308370134,60955,'permanent','gone',410,NULL,NULL,0,0,NULL);
CREATE TABLE audit (
  audit  INTEGER NOT NULL PRIMARY KEY,
  at     INTEGER NOT NULL,
  actor  TEXT    NOT NULL,
  action TEXT    NOT NULL,
  target TEXT    NOT NULL,
  reason TEXT,
  before TEXT,
  after  TEXT,
  digest BLOB    NOT NULL
) STRICT;
INSERT INTO "audit" VALUES(1,1797895302503757,'ann','retention.purged','ledger',NULL,NULL,'{"delivered":1,"no_op":0,"dead":0,"cancelled":0,"events":0,"identities_forgotten":0,"events_forgotten":0}',X'1EDA256EF57F45556BAAC36871FB3BEBAC073F38DDC638BFC06557ADA92BFA85');
INSERT INTO "audit" VALUES(2,1797895302743925,'ann','destination.add','dst_2075gxf4m0sqpfd2e4wb3pe4kz',NULL,NULL,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmp4nzsqia3/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',X'07FC6F8420FA676524600700F4172C02894D44D3CC181DA6EAA63A9DD1A45A1A');
INSERT INTO "audit" VALUES(3,1797895303688427,'library','destination.add','dst_27796bygwj0bns93xzad4rj48h',NULL,NULL,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmp4nzsqia3/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',X'18B46E0A15A22F6323B562DA4C84F782A1C6DE42E845290E83E12F2FA9972103');
INSERT INTO "audit" VALUES(4,1797895306907551,'ann','destination.add','dst_6c4x7jkrkswp610grvy3e77vyd',NULL,NULL,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmp4nzsqia3/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',X'E3704A18E5B749C5C6D15B8DC21220115A7C500FD7BDE42E074E94B65C0A1924');
INSERT INTO "audit" VALUES(5,1797895307176092,'ann','destination.add','dst_0jznhv9xj80y2spv72w87vcyyx',NULL,NULL,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmp4nzsqia3/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',X'331D436C2D31A5D287B09637E610D68B78B7D843983F8C2B52DC4495609C00AE');
INSERT INTO "audit" VALUES(6,1797895308333408,'redrive','destination.disable','dst_0jznhv9xj80y2spv72w87vcyyx','410 Gone',NULL,NULL,X'C900BEEDEA5C0ED2AB4921093C120E120538C323BC3EB6D951703D3241F434D1');
CREATE TABLE clock (
  one INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  now INTEGER NOT NULL
) STRICT;
INSERT INTO "clock" VALUES(1,1797895310168430);
CREATE TABLE dead_letter (
  dead_letter    INTEGER NOT NULL PRIMARY KEY,
  seq            INTEGER NOT NULL,
  generation     INTEGER NOT NULL,
  state          TEXT    NOT NULL DEFAULT 'open' CHECK (state IN ('open', 'redriven', 'discarded')),
  handler        TEXT    NOT NULL,
  tenant         TEXT    NOT NULL,
  scope          TEXT,
  destination    TEXT    NOT NULL,
  cause          TEXT    NOT NULL,
  category       TEXT    NOT NULL,
  attempts       INTEGER NOT NULL,
  first_at       INTEGER,                  -- first and last attempt of the generation
  last_at        INTEGER,
  ambiguous      INTEGER NOT NULL,
  policy_version INTEGER NOT NULL,
  died_at        INTEGER NOT NULL,
  UNIQUE (seq, generation)
) STRICT;
INSERT INTO "dead_letter" VALUES(1,7,0,'open','invoice','default',NULL,'','attempts_exhausted','handler_error',1,1797895303883278,1797895304079669,0,3370956041510018965,1797895304079669);
INSERT INTO "dead_letter" VALUES(2,8,0,'open','call','default',NULL,'','ambiguous','handler_error',1,1797895303883278,1797895304079669,1,1643379656769829506,1797895304079669);
INSERT INTO "dead_letter" VALUES(3,12,0,'open','webhook','default',NULL,'dst_6c4x7jkrkswp610grvy3e77vyd','permanent','http_4xx',1,1797895308243273,1797895308333408,0,2574771323966617761,1797895308333408);
INSERT INTO "dead_letter" VALUES(4,13,0,'open','webhook','default',NULL,'dst_0jznhv9xj80y2spv72w87vcyyx','permanent','gone',1,1797895308243273,1797895308370134,0,2574771323966617761,1797895308370134);
CREATE TABLE delivery (
  seq              INTEGER NOT NULL PRIMARY KEY,
  delivery_id      BLOB    NOT NULL,
  handler          TEXT    NOT NULL,
  tenant           TEXT    NOT NULL,
  scope            TEXT,
  destination      TEXT    NOT NULL,
  key              TEXT    NOT NULL,
  event_seq        INTEGER,                -- the payload is the event's ...
  payload          BLOB,                   -- ... or inline
  content_type     TEXT    NOT NULL,
  envelope_version INTEGER NOT NULL,
  policy_version   INTEGER NOT NULL,
  max_attempts     INTEGER NOT NULL,       -- the first budget
  deadline_at      INTEGER NOT NULL,
  first_queued_at  INTEGER NOT NULL,
  first_due_at     INTEGER NOT NULL,
  first_hold       INTEGER NOT NULL DEFAULT 0,
  CHECK ((event_seq IS NULL) <> (payload IS NULL))
) STRICT;
INSERT INTO "delivery" VALUES(2,X'D827964068E8F18F3330D0EB7A2F8F1D','import','default',NULL,'','kept',NULL,X'226B65707422','application/json',2,6929616854522908126,3,1797981703502151,1797895303502151,1797895303502151,0);
INSERT INTO "delivery" VALUES(3,X'48DD6AC75A5A80479720FB3626D71AC1','import','default',NULL,'','undone',NULL,X'22756E646F6E6522','application/json',2,6929616854522908126,3,1797981703543614,1797895303543614,1797895303543614,0);
INSERT INTO "delivery" VALUES(4,X'24F91B5E48487339FAE63511B2110F06','import','default',NULL,'','async',NULL,X'226173796E6322','application/json',2,6929616854522908126,3,1797981703608404,1797895303608404,1797895303608404,0);
INSERT INTO "delivery" VALUES(5,X'0F08E00B3995A7B806B261BA5F915E87','invoice','acme',NULL,'','order/1001',NULL,X'7B22616D6F756E74223A337D','application/json',1,6929616854522908126,3,1797981703654037,1797895303654037,1797895303654037,0);
INSERT INTO "delivery" VALUES(6,X'6C2F5C4DB07174829FD571153B63FB9C','webhook','acme',NULL,'dst_27796bygwj0bns93xzad4rj48h','A-1',1,NULL,'application/json',1,2574771323966617761,8,1798154503718728,1797895303718728,1797895303718728,0);
INSERT INTO "delivery" VALUES(7,X'66B551E841629507C092E585281C62D3','invoice','default',NULL,'','large',NULL,X'7B22616D6F756E74223A323030307D','application/json',1,3370956041510018965,1,1797981703743983,1797895303743983,1797895303743983,0);
INSERT INTO "delivery" VALUES(8,X'9096D204363AF06269B72CAEB8060C5A','call','default',NULL,'','unsure',NULL,X'6E756C6C','application/json',1,1643379656769829506,3,1797981703743983,1797895303743983,1797895303743983,0);
INSERT INTO "delivery" VALUES(9,X'EC46822D6B13F7D46953707A443B39E5','welcome','default',NULL,'','user-7',NULL,X'7B226E616D65223A22416461227D','application/json',1,6929616854522908126,3,1797981703767840,1797895303767840,1797895303767840,0);
INSERT INTO "delivery" VALUES(10,X'1BE3DEA4DCF22DEEB3B8C1E86097D923','welcome','default',NULL,'','user-8',NULL,X'7B226E616D65223A22457665227D','application/json',1,6929616854522908126,3,1797985303789917,1797895303789917,1797898903789917,0);
INSERT INTO "delivery" VALUES(11,X'DDF62447704CABD0CFAE942A75ED8430','webhook','default',NULL,'dst_2075gxf4m0sqpfd2e4wb3pe4kz','A-1',2,NULL,'application/json',1,2574771323966617761,8,1798154505399691,1797895305399691,1797895305399691,0);
INSERT INTO "delivery" VALUES(12,X'9E85206D405AA4AC80771C9BDEFE2099','webhook','default',NULL,'dst_6c4x7jkrkswp610grvy3e77vyd','2',3,NULL,'application/json',1,2574771323966617761,8,1798154507480586,1797895307480586,1797895307480586,0);
INSERT INTO "delivery" VALUES(13,X'2C6252318BBF3E4D15A5A1E47FE09BD7','webhook','default',NULL,'dst_0jznhv9xj80y2spv72w87vcyyx','3',4,NULL,'application/json',1,2574771323966617761,8,1798154507747869,1797895307747869,1797895307747869,0);
INSERT INTO "delivery" VALUES(14,X'CF2B51021556B2959E279E307E8328FA','webhook','default',NULL,'dst_0jznhv9xj80y2spv72w87vcyyx','4',5,NULL,'application/json',1,2574771323966617761,8,1798154508626277,1797895308626277,1797895308626277,1);
INSERT INTO "delivery" VALUES(15,X'D46EEA25C17AF9D1C31730DDA78BE04B','invoice','default',NULL,'','later',NULL,X'7B22616D6F756E74223A397D','application/json',1,6929616854522908126,3,1797985309459529,1797895309459529,1797898909459529,0);
INSERT INTO "delivery" VALUES(16,X'16445BC172EE89CEB2016872DE00AD6B','die','default',NULL,'','fatal',NULL,X'6E756C6C','application/json',1,6929616854522908126,3,1797981709844287,1797895309844287,1797895309844287,0);
CREATE TABLE delivery_state (
  seq              INTEGER NOT NULL PRIMARY KEY,
  route            INTEGER NOT NULL,       -- (handler, envelope version): who can execute it
  flow             INTEGER NOT NULL,       -- (route, destination, tenant): the unit of fairness
  lane             INTEGER NOT NULL CHECK (lane BETWEEN 0 AND 2),
  priority         INTEGER NOT NULL CHECK (priority BETWEEN 0 AND 3),
  disposition      INTEGER NOT NULL CHECK (disposition BETWEEN 0 AND 5),
  hold             INTEGER NOT NULL DEFAULT 0,
  generation       INTEGER NOT NULL CHECK (generation >= 0),
  attempt          INTEGER NOT NULL CHECK (attempt BETWEEN 0 AND max_attempts),
  max_attempts     INTEGER NOT NULL CHECK (max_attempts BETWEEN 1 AND 1000),
  deadline_at      INTEGER NOT NULL,
  available_at     INTEGER NOT NULL,
  fence            INTEGER NOT NULL CHECK (fence >= 0),
  leased_by        INTEGER,
  leased_until     INTEGER,
  started_at       INTEGER,
  deferrals        INTEGER NOT NULL DEFAULT 0,   -- uncharged reservations since the last charged one
  own_faults       INTEGER NOT NULL DEFAULT 0,   -- of those, the ones that were our own fault, in a row
  ambiguous        INTEGER NOT NULL DEFAULT 0 CHECK (ambiguous IN (0, 1)),
  cancel_requested INTEGER NOT NULL DEFAULT 0 CHECK (cancel_requested IN (0, 1)),
  last_category    TEXT,
  CHECK ((disposition = 1) = (leased_by IS NOT NULL)),
  CHECK ((disposition = 1) = (leased_until IS NOT NULL)),
  CHECK ((disposition = 1) = (started_at IS NOT NULL)),
  CHECK (disposition <> 1 OR attempt >= 1),
  CHECK (disposition <> 0 OR attempt < max_attempts)   -- what waits can still start
) STRICT;
INSERT INTO "delivery_state" VALUES(2,2234500543952006892,4533887250923919922,0,2,2,0,0,1,3,1797981703502151,1797895303502151,1,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(3,2234500543952006892,4533887250923919922,0,2,2,0,0,1,3,1797981703543614,1797895303543614,1,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(4,2234500543952006892,4533887250923919922,0,2,2,0,0,1,3,1797981703608404,1797895303608404,1,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(5,6477367297005620466,4752527234558892925,0,2,2,0,0,1,3,1797981703654037,1797895303654037,1,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(6,6719790070643480654,9012005542482311840,0,2,2,0,0,1,8,1798154503718728,1797895303718728,1,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(7,6477367297005620466,5418456861730662408,0,2,4,0,0,1,1,1797981703743983,1797895303743983,1,NULL,NULL,NULL,0,0,0,0,'handler_error');
INSERT INTO "delivery_state" VALUES(8,7795130780499800496,8575715809218839958,0,2,4,0,0,1,3,1797981703743983,1797895303743983,1,NULL,NULL,NULL,0,0,1,0,'handler_error');
INSERT INTO "delivery_state" VALUES(9,4342430186995794832,4287870043866955614,1,2,2,0,0,2,3,1797981703767840,1797895304146939,2,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(10,4342430186995794832,4287870043866955614,0,2,0,0,0,0,3,1797985303789917,1797898903789917,0,NULL,NULL,NULL,0,0,0,0,NULL);
INSERT INTO "delivery_state" VALUES(11,6719790070643480654,1979603695810295563,0,2,2,0,0,1,8,1798154505399691,1797895305399691,1,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(12,6719790070643480654,1620423042787094217,0,2,4,0,0,1,8,1798154507480586,1797895307480586,1,NULL,NULL,NULL,0,0,0,0,'http_4xx');
INSERT INTO "delivery_state" VALUES(13,6719790070643480654,4367708764908435651,0,2,4,0,0,1,8,1798154507747869,1797895307747869,1,NULL,NULL,NULL,0,0,0,0,'gone');
INSERT INTO "delivery_state" VALUES(14,6719790070643480654,4367708764908435651,0,2,0,1,0,0,8,1798154508626277,1797895308626277,0,NULL,NULL,NULL,0,0,0,0,NULL);
INSERT INTO "delivery_state" VALUES(15,6477367297005620466,5418456861730662408,0,2,5,0,0,0,3,1797985309459529,1797898909459529,0,NULL,NULL,NULL,0,0,0,0,NULL);
INSERT INTO "delivery_state" VALUES(16,4763294889409010859,4739331720644178593,0,2,1,0,0,1,3,1797981709844287,1797895309844287,1,5,1797895340168430,1797895310168430,0,0,0,0,NULL);
CREATE TABLE destination (
  destination_id TEXT    NOT NULL PRIMARY KEY,   -- immutable: it enters delivery IDs
  tenant         TEXT    NOT NULL,
  name           TEXT    NOT NULL,
  scope          TEXT,
  url            TEXT    NOT NULL,
  enabled        INTEGER NOT NULL CHECK (enabled IN (0, 1)),
  settings       TEXT    NOT NULL,               -- JSON; secrets by reference only
  disabled_at    INTEGER,
  disabled_why   TEXT,
  created_at     INTEGER NOT NULL,
  updated_at     INTEGER NOT NULL,
  UNIQUE (tenant, name)
) STRICT;
INSERT INTO "destination" VALUES('dst_2075gxf4m0sqpfd2e4wb3pe4kz','default','hello',NULL,'http://127.0.0.1:12536/204',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmp4nzsqia3/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1797895302743925,1797895302743925);
INSERT INTO "destination" VALUES('dst_27796bygwj0bns93xzad4rj48h','acme','crm',NULL,'http://127.0.0.1:12536/204',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmp4nzsqia3/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1797895303688427,1797895303688427);
INSERT INTO "destination" VALUES('dst_6c4x7jkrkswp610grvy3e77vyd','default','strict',NULL,'http://127.0.0.1:12536/404',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmp4nzsqia3/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1797895306907551,1797895306907551);
INSERT INTO "destination" VALUES('dst_0jznhv9xj80y2spv72w87vcyyx','default','gone',NULL,'http://127.0.0.1:12536/410',0,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmp4nzsqia3/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',1797895308333408,'410 Gone',1797895307176092,1797895308333408);
CREATE TABLE event (
  event_seq        INTEGER NOT NULL PRIMARY KEY,
  event_id         BLOB    NOT NULL UNIQUE CHECK (length(event_id) = 16),
  event_key        TEXT    NOT NULL,       -- the producer's own event ID, as given
  event_type       TEXT    NOT NULL,
  tenant           TEXT    NOT NULL,
  scope            TEXT,
  content_type     TEXT    NOT NULL,
  payload          BLOB    NOT NULL,       -- once, byte for byte
  payload_hash     BLOB    NOT NULL,
  envelope_version INTEGER NOT NULL,
  occurred_at      INTEGER,
  accepted_at      INTEGER NOT NULL,
  fan_out          INTEGER NOT NULL        -- frozen at the first publish
, purged_at INTEGER) STRICT;
INSERT INTO "event" VALUES(1,X'3941376278EA61CA06B0568B40630DFC','A-1','order.paid','acme',NULL,'application/json',X'7B226F72646572223A22412D31227D',X'8F820913DB545973630DCFFACE5742E98141EF90ECBE91B39C1CB9C962C2FEBA',1,NULL,1797895303718728,1,NULL);
INSERT INTO "event" VALUES(2,X'A2C0E5330B7A1609BA44102ABA9EDBDE','A-1','order.paid','default',NULL,'application/json',X'7B226F72646572223A2022412D31222C2022746F74616C5F63656E7473223A20343230307D',X'37A3FD74292DCC93108D55E1C53032051924A42898EC99EC3F13DB91711DD440',1,NULL,1797895305399691,1,NULL);
INSERT INTO "event" VALUES(3,X'4D8A02CCC4F3C859040010ED6B973671','2','strict.now','default',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1797895307480586,1,NULL);
INSERT INTO "event" VALUES(4,X'9C2969B24F27C6E55B68A7FCEEE44249','3','gone.now','default',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1797895307747869,1,NULL);
INSERT INTO "event" VALUES(5,X'87EB070B9A4675BBBAE1790B96E6702C','4','gone.later','default',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1797895308626277,1,NULL);
CREATE TABLE event_schema (
  event_type TEXT    NOT NULL PRIMARY KEY,
  schema     TEXT    NOT NULL,
  updated_at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE generation (
  seq            INTEGER NOT NULL,
  generation     INTEGER NOT NULL CHECK (generation >= 1),
  replay_id      BLOB    NOT NULL,
  parent         INTEGER NOT NULL,
  max_attempts   INTEGER NOT NULL,
  deadline_at    INTEGER NOT NULL,
  policy_version INTEGER NOT NULL,
  redrive_item   INTEGER,
  opened_at      INTEGER NOT NULL,
  PRIMARY KEY (seq, generation)
) STRICT, WITHOUT ROWID;
CREATE TABLE identity (
  seq          INTEGER NOT NULL PRIMARY KEY,
  delivery_id  BLOB    NOT NULL UNIQUE CHECK (length(delivery_id) = 16),
  payload_hash BLOB    NOT NULL,
  first_seen   INTEGER NOT NULL
, purged_at INTEGER) STRICT;
INSERT INTO "identity" VALUES(1,X'D89ABF8249A02BDCDC54C1E9A76F37B2',X'C1D24AAC69998D5A688A2BDD3B869DA3EFB2BF388D7C955AB9B0971B1E6ACC8B',1766272901460334,1797895302469967);
INSERT INTO "identity" VALUES(2,X'D827964068E8F18F3330D0EB7A2F8F1D',X'0304A8FCA210594C58CB575E2D5507A7849B285EA00522893465DEA1F4069E36',1797895303502151,NULL);
INSERT INTO "identity" VALUES(3,X'48DD6AC75A5A80479720FB3626D71AC1',X'5135A89A27E73A7E8767122E54A371EBC53CC5FEBFDAC255E81C898DE8C7D3ED',1797895303543614,NULL);
INSERT INTO "identity" VALUES(4,X'24F91B5E48487339FAE63511B2110F06',X'0668894DF25DD8E12A99C8702A0E73DBD1E8FBEBF1D0AFB0CE62EBB148C48FAB',1797895303608404,NULL);
INSERT INTO "identity" VALUES(5,X'0F08E00B3995A7B806B261BA5F915E87',X'58DFAA11448A48258ABC35959AD7D086C0DCAEA9B74AFDC7EFE683E8BAFFB3C0',1797895303654037,NULL);
INSERT INTO "identity" VALUES(6,X'6C2F5C4DB07174829FD571153B63FB9C',X'8F820913DB545973630DCFFACE5742E98141EF90ECBE91B39C1CB9C962C2FEBA',1797895303718728,NULL);
INSERT INTO "identity" VALUES(7,X'66B551E841629507C092E585281C62D3',X'0073F6F0D525E12C574B3F1FD05EC56A0E53F77E095D2E4FE855BB9F7273F824',1797895303743983,NULL);
INSERT INTO "identity" VALUES(8,X'9096D204363AF06269B72CAEB8060C5A',X'6E01FC96E9457CB239382421242165EF8D7AEC40C5AD3474AEF92E59969B6C03',1797895303743983,NULL);
INSERT INTO "identity" VALUES(9,X'EC46822D6B13F7D46953707A443B39E5',X'E26D1AEB4AC9D0C443564C4212EC9B0FBBED508825E0A99CD337E25A02AB7384',1797895303767840,NULL);
INSERT INTO "identity" VALUES(10,X'1BE3DEA4DCF22DEEB3B8C1E86097D923',X'0327C9BC6737FF234EFFF00C8191D0EEC9251A44359F5D803408B99FB041E1A3',1797895303789917,NULL);
INSERT INTO "identity" VALUES(11,X'DDF62447704CABD0CFAE942A75ED8430',X'37A3FD74292DCC93108D55E1C53032051924A42898EC99EC3F13DB91711DD440',1797895305399691,NULL);
INSERT INTO "identity" VALUES(12,X'9E85206D405AA4AC80771C9BDEFE2099',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1797895307480586,NULL);
INSERT INTO "identity" VALUES(13,X'2C6252318BBF3E4D15A5A1E47FE09BD7',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1797895307747869,NULL);
INSERT INTO "identity" VALUES(14,X'CF2B51021556B2959E279E307E8328FA',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1797895308626277,NULL);
INSERT INTO "identity" VALUES(15,X'D46EEA25C17AF9D1C31730DDA78BE04B',X'CE3DDBDC58274D6E261E74277358B229E27850116A5307B241FCBC841B7057FC',1797895309459529,NULL);
INSERT INTO "identity" VALUES(16,X'16445BC172EE89CEB2016872DE00AD6B',X'6E01FC96E9457CB239382421242165EF8D7AEC40C5AD3474AEF92E59969B6C03',1797895309844287,NULL);
CREATE TABLE imported (payload VARCHAR(100));
INSERT INTO "imported" VALUES('by hand');
INSERT INTO "imported" VALUES('async');
INSERT INTO "imported" VALUES('with an event');
INSERT INTO "imported" VALUES('new "kept"');
INSERT INTO "imported" VALUES('new "async"');
INSERT INTO "imported" VALUES('new "undone"');
CREATE TABLE ledger (
  one         INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  environment TEXT    NOT NULL,
  created_at  INTEGER NOT NULL,
  registry    INTEGER NOT NULL DEFAULT 0   -- another random number with every change of the registry
) STRICT;
INSERT INTO "ledger" VALUES(1,'development',1766272901298323,3465447992382337487);
CREATE TABLE policy (
  version INTEGER NOT NULL PRIMARY KEY,    -- derived from the spec
  spec    TEXT    NOT NULL
) STRICT;
INSERT INTO "policy" VALUES(1643379656769829506,'{"base":1000,"cap":10000,"factor":2.0,"floor":0,"jitter":"full","max_age":86400000000,"max_attempts":3,"on_unknown":"hold","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(2574771323966617761,'{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(2839974666849960895,'{"base":1000000,"cap":900000000,"factor":2.0,"floor":0,"jitter":"full","max_age":86400000000,"max_attempts":7,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(3370956041510018965,'{"base":1000000,"cap":900000000,"factor":2.0,"floor":0,"jitter":"full","max_age":86400000000,"max_attempts":1,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(6929616854522908126,'{"base":1000,"cap":10000,"factor":2.0,"floor":0,"jitter":"full","max_age":86400000000,"max_attempts":3,"on_unknown":"retry","retry_after_cap":86400000000}');
CREATE TABLE purging (
  one INTEGER NOT NULL PRIMARY KEY CHECK (one = 1)
) STRICT;
CREATE TABLE receiver_duplicate (
  destination TEXT    NOT NULL PRIMARY KEY,
  count       INTEGER NOT NULL CHECK (count >= 1)
) STRICT, WITHOUT ROWID;
CREATE TABLE rejection (
  code  TEXT    NOT NULL PRIMARY KEY,      -- the error's code
  count INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE repeat (
  seq      INTEGER NOT NULL,
  number   INTEGER NOT NULL,
  at       INTEGER NOT NULL,
  decided  TEXT    NOT NULL CHECK (decided IN ('duplicate', 'conflict')),
  path     TEXT    NOT NULL,
  producer TEXT    NOT NULL,
  PRIMARY KEY (seq, number)
) STRICT, WITHOUT ROWID;
INSERT INTO "repeat" VALUES(5,1,1797895303660439,'duplicate','library','shop-host:29054');
INSERT INTO "repeat" VALUES(7,1,1797895303753160,'conflict','library','shop-host:29054');
CREATE TABLE repeat_count (
  seq        INTEGER NOT NULL PRIMARY KEY,
  duplicates INTEGER NOT NULL DEFAULT 0,
  conflicts  INTEGER NOT NULL DEFAULT 0
) STRICT;
INSERT INTO "repeat_count" VALUES(5,1,0);
INSERT INTO "repeat_count" VALUES(7,0,1);
CREATE TABLE retention (
  one          INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  ran_at       INTEGER NOT NULL DEFAULT 0,  -- when a worker last began by itself
  event_after  INTEGER NOT NULL DEFAULT 0,  -- events up to here went to somebody, or have lost their payload
  purged       INTEGER NOT NULL DEFAULT 0,  -- deliveries taken so far
  forgotten_at INTEGER NOT NULL DEFAULT 0   -- the latest purged_at of a tombstone that is gone too
) STRICT;
INSERT INTO "retention" VALUES(1,0,0,1,0);
CREATE TABLE retention_span (
  after_seq    INTEGER NOT NULL PRIMARY KEY,
  last_seq     INTEGER NOT NULL,
  looked_at    INTEGER NOT NULL,
  unfinished   INTEGER NOT NULL CHECK (unfinished IN (0, 1)),   -- live, or under an open dead letter
  delivered_at INTEGER,
  no_op_at     INTEGER,
  dead_at      INTEGER,
  cancelled_at INTEGER
) STRICT;
CREATE TABLE schema_migration (
  version    INTEGER NOT NULL PRIMARY KEY,
  name       TEXT    NOT NULL,
  digest     TEXT    NOT NULL,
  breaking   INTEGER NOT NULL,
  applied_at INTEGER NOT NULL
) STRICT;
INSERT INTO "schema_migration" VALUES(1,'ledger','1824621a45ca1b823b483d23ee67c330a32390f8784c2f60917694f881c13484',0,1766272901298323);
INSERT INTO "schema_migration" VALUES(2,'retention','dfe10af2fdf420a7df1e9c2922c575c1b3b7f41b42dff7afaa1bda0247f91ea9',0,1766272901298323);
CREATE TABLE subscription (
  destination_id TEXT NOT NULL,
  filter         TEXT NOT NULL,
  PRIMARY KEY (destination_id, filter)
) STRICT, WITHOUT ROWID;
INSERT INTO "subscription" VALUES('dst_0jznhv9xj80y2spv72w87vcyyx','gone.*');
INSERT INTO "subscription" VALUES('dst_2075gxf4m0sqpfd2e4wb3pe4kz','order.*');
INSERT INTO "subscription" VALUES('dst_27796bygwj0bns93xzad4rj48h','order.*');
INSERT INTO "subscription" VALUES('dst_6c4x7jkrkswp610grvy3e77vyd','strict.*');
CREATE TABLE transition (
  transition INTEGER NOT NULL PRIMARY KEY,
  seq        INTEGER NOT NULL,
  at         INTEGER NOT NULL,
  kind       TEXT    NOT NULL,
  generation INTEGER NOT NULL,
  fence      INTEGER NOT NULL,
  category   TEXT,
  actor      TEXT,
  reason     TEXT
) STRICT;
INSERT INTO "transition" VALUES(1,15,1797895309631556,'cancelled',0,0,NULL,'ann','no longer wanted');
CREATE TABLE worker (
  worker     INTEGER NOT NULL PRIMARY KEY,
  name       TEXT    NOT NULL UNIQUE,      -- random per process start: a reused host name or PID means nothing
  host       TEXT    NOT NULL,
  pid        INTEGER NOT NULL,
  version    TEXT    NOT NULL,
  routes     TEXT    NOT NULL,             -- JSON [[handler, envelope version], ...]
  started_at INTEGER NOT NULL,
  seen_at    INTEGER NOT NULL,
  stopped_at INTEGER
) STRICT;
INSERT INTO "worker" VALUES(1,'wrk_83a5878c096987d3','shop-host',28961,'0.2.0','[["report", 1], ["webhook", 1]]',1766272901547329,1766272901631030,1766272901631030);
INSERT INTO "worker" VALUES(2,'wrk_442d8233d2915712','shop-host',29054,'0.2.0','[["call", 1], ["die", 1], ["import", 1], ["import", 2], ["invoice", 1], ["webhook", 1], ["welcome", 1]]',1797895303851347,1797895304354167,1797895304354167);
INSERT INTO "worker" VALUES(3,'wrk_1c4eff7375ed60f5','shop-host',29140,'0.2.0','[["call", 1], ["die", 1], ["import", 1], ["import", 2], ["invoice", 1], ["webhook", 1], ["welcome", 1]]',1797895305827695,1797895306061374,1797895306061374);
INSERT INTO "worker" VALUES(4,'wrk_6fd5edee856104dd','shop-host',29376,'0.2.0','[["call", 1], ["die", 1], ["import", 1], ["import", 2], ["invoice", 1], ["webhook", 1], ["welcome", 1]]',1797895308197586,1797895308390787,1797895308390787);
INSERT INTO "worker" VALUES(5,'wrk_67ae4436575c6c40','shop-host',29444,'0.2.0','[["call", 1], ["die", 1], ["import", 1], ["import", 2], ["invoice", 1], ["webhook", 1], ["welcome", 1]]',1797895310143010,1797895310143010,NULL);
CREATE INDEX delivery_by_tenant ON delivery (tenant, seq);
CREATE INDEX delivery_by_destination ON delivery (destination, seq);
CREATE INDEX delivery_by_event ON delivery (event_seq) WHERE event_seq IS NOT NULL;
CREATE INDEX delivery_state_ready ON delivery_state (route, priority, available_at, seq)
  WHERE disposition = 0 AND hold = 0;
CREATE INDEX delivery_state_leased ON delivery_state (leased_until) WHERE disposition = 1;
CREATE INDEX delivery_state_deadline ON delivery_state (deadline_at) WHERE disposition <= 1;
CREATE INDEX delivery_state_held ON delivery_state (flow) WHERE hold <> 0;
CREATE INDEX dead_letter_open ON dead_letter (destination, cause, category, dead_letter) WHERE state = 'open';
CREATE INDEX dead_letter_by_tenant ON dead_letter (tenant, dead_letter) WHERE state = 'open';
CREATE INDEX transition_by_delivery ON transition (seq);
CREATE TRIGGER delivery_state_legal BEFORE UPDATE ON delivery_state
WHEN (OLD.disposition > 1 AND NOT (OLD.disposition = 4 AND NEW.disposition = 0))
  OR NEW.fence <> OLD.fence + (OLD.disposition = 0 AND NEW.disposition = 1)
  OR NEW.generation <> OLD.generation + (OLD.disposition = 4)
  OR (OLD.disposition <> 4 AND NEW.attempt <> OLD.attempt + (OLD.disposition = 0 AND NEW.disposition = 1)
      AND NOT (OLD.disposition = 1 AND NEW.disposition IN (0, 4, 5) AND NEW.attempt = OLD.attempt - 1))
  OR (OLD.disposition = 4 AND NEW.attempt <> 0)
  OR (OLD.disposition <> 4 AND (NEW.max_attempts <> OLD.max_attempts OR NEW.deadline_at <> OLD.deadline_at))
  OR (OLD.disposition = 1 AND NEW.disposition = 1 AND NEW.leased_by <> OLD.leased_by)
  OR (OLD.disposition = 0 AND NEW.disposition = 1 AND (OLD.hold <> 0 OR NEW.hold <> 0
      OR NEW.started_at < OLD.available_at OR NEW.started_at >= OLD.deadline_at))
BEGIN
  SELECT RAISE(ABORT, 'redrive: illegal change of a delivery');
END;
CREATE TRIGGER delivery_state_born BEFORE INSERT ON delivery_state
WHEN NEW.disposition <> 0 OR NEW.attempt <> 0 OR NEW.fence <> 0 OR NEW.generation <> 0
BEGIN
  SELECT RAISE(ABORT, 'redrive: a delivery is born waiting, with an untouched budget');
END;
CREATE TRIGGER attempt_no_update BEFORE UPDATE ON attempt
BEGIN SELECT RAISE(ABORT, 'redrive: attempt is append-only'); END;
CREATE TRIGGER generation_no_update BEFORE UPDATE ON generation
BEGIN SELECT RAISE(ABORT, 'redrive: generation is append-only'); END;
CREATE TRIGGER transition_no_update BEFORE UPDATE ON transition
BEGIN SELECT RAISE(ABORT, 'redrive: transition is append-only'); END;
CREATE TRIGGER delivery_no_update BEFORE UPDATE ON delivery
BEGIN SELECT RAISE(ABORT, 'redrive: delivery is insert-only'); END;
CREATE TRIGGER policy_no_update BEFORE UPDATE ON policy
BEGIN SELECT RAISE(ABORT, 'redrive: policy is insert-only'); END;
CREATE TRIGGER policy_no_delete BEFORE DELETE ON policy
BEGIN SELECT RAISE(ABORT, 'redrive: policy is insert-only'); END;
CREATE TRIGGER audit_no_update BEFORE UPDATE ON audit
BEGIN SELECT RAISE(ABORT, 'redrive: audit is append-only'); END;
CREATE TRIGGER audit_no_delete BEFORE DELETE ON audit
BEGIN SELECT RAISE(ABORT, 'redrive: audit is append-only'); END;
CREATE TRIGGER dead_letter_evidence BEFORE UPDATE ON dead_letter
WHEN NEW.seq IS NOT OLD.seq OR NEW.generation IS NOT OLD.generation OR NEW.cause IS NOT OLD.cause
  OR NEW.category IS NOT OLD.category OR NEW.attempts IS NOT OLD.attempts OR NEW.died_at IS NOT OLD.died_at
  OR NEW.first_at IS NOT OLD.first_at OR NEW.last_at IS NOT OLD.last_at OR NEW.tenant IS NOT OLD.tenant
  OR NEW.destination IS NOT OLD.destination OR NEW.handler IS NOT OLD.handler OR NEW.scope IS NOT OLD.scope
  OR NEW.ambiguous IS NOT OLD.ambiguous OR NEW.policy_version IS NOT OLD.policy_version
  OR OLD.state <> 'open'
BEGIN SELECT RAISE(ABORT, 'redrive: dead_letter is evidence; only its state changes, once'); END;
CREATE TRIGGER repeat_no_update BEFORE UPDATE ON repeat
BEGIN SELECT RAISE(ABORT, 'redrive: repeat is append-only'); END;
CREATE INDEX identity_purged ON identity (purged_at) WHERE purged_at IS NOT NULL;
CREATE INDEX event_purged ON event (purged_at) WHERE purged_at IS NOT NULL;
CREATE TRIGGER delivery_state_no_delete BEFORE DELETE ON delivery_state
WHEN OLD.disposition <= 1 OR NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: a delivery is always in exactly one disposition'); END;
CREATE TRIGGER attempt_no_delete BEFORE DELETE ON attempt WHEN NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: attempt is append-only'); END;
CREATE TRIGGER generation_no_delete BEFORE DELETE ON generation WHEN NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: generation is append-only'); END;
CREATE TRIGGER transition_no_delete BEFORE DELETE ON transition WHEN NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: transition is append-only'); END;
CREATE TRIGGER event_no_update BEFORE UPDATE ON event
WHEN NOT EXISTS (SELECT 1 FROM purging)
  OR OLD.purged_at IS NOT NULL OR NEW.purged_at IS NULL OR length(NEW.payload) > 0
  OR NEW.event_seq <> OLD.event_seq OR NEW.event_id <> OLD.event_id OR NEW.event_type <> OLD.event_type
  OR NEW.payload_hash <> OLD.payload_hash OR NEW.fan_out <> OLD.fan_out OR NEW.tenant <> OLD.tenant
BEGIN SELECT RAISE(ABORT, 'redrive: event is append-only'); END;
CREATE TRIGGER event_no_delete BEFORE DELETE ON event
WHEN OLD.purged_at IS NULL OR NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: event is append-only'); END;
CREATE TRIGGER delivery_no_delete BEFORE DELETE ON delivery WHEN NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: delivery is insert-only'); END;
CREATE TRIGGER identity_no_update BEFORE UPDATE ON identity
WHEN NOT EXISTS (SELECT 1 FROM purging)
  OR OLD.purged_at IS NOT NULL OR NEW.purged_at IS NULL OR NEW.seq <> OLD.seq
  OR NEW.delivery_id <> OLD.delivery_id OR NEW.payload_hash <> OLD.payload_hash OR NEW.first_seen <> OLD.first_seen
BEGIN SELECT RAISE(ABORT, 'redrive: identity is insert-only'); END;
CREATE TRIGGER identity_no_delete BEFORE DELETE ON identity
WHEN OLD.purged_at IS NULL OR NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: identity is insert-only'); END;
CREATE TRIGGER dead_letter_no_delete BEFORE DELETE ON dead_letter
WHEN OLD.state = 'open' OR NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: dead_letter is evidence'); END;
CREATE TRIGGER repeat_no_delete BEFORE DELETE ON repeat WHEN NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: repeat is append-only'); END;
CREATE TRIGGER repeat_of_tombstone BEFORE INSERT ON repeat
WHEN EXISTS (SELECT 1 FROM identity i WHERE i.seq = NEW.seq AND i.purged_at IS NOT NULL)
BEGIN SELECT RAISE(IGNORE); END;
CREATE TRIGGER repeat_count_of_tombstone AFTER INSERT ON repeat_count
WHEN EXISTS (SELECT 1 FROM identity i WHERE i.seq = NEW.seq AND i.purged_at IS NOT NULL)
BEGIN DELETE FROM repeat_count WHERE seq = NEW.seq; END;
COMMIT;
PRAGMA application_id = 1919185526;
PRAGMA user_version = 2;
