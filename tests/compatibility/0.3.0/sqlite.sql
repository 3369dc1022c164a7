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
INSERT INTO "attempt" VALUES(2,1,0,1,2,1797895633087250,1797895633166928,79415,'delivered','ok',NULL,NULL,NULL,0,16,NULL);
INSERT INTO "attempt" VALUES(3,1,0,1,2,1797895633087250,1797895633250369,620,'retryable','retry_requested',NULL,10000,1797895633260743,0,0,NULL);
INSERT INTO "attempt" VALUES(3,2,0,2,2,1797895633274332,1797895633294665,759,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(4,1,0,1,3,1797895633437802,1797895633503831,3343,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(5,1,0,1,3,1797895633437802,1797895633503831,56,'no_op','nothing_to_do',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(6,1,0,1,3,1797895633437802,1797895633503831,42,'unknown','handler_error',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(7,1,0,1,3,1797895633559433,1797895633604053,1359,'retryable','handler_error',NULL,NULL,1797895633604245,0,0,NULL);
INSERT INTO "attempt" VALUES(7,2,0,2,3,1797895633611334,1797895633620289,560,'retryable','handler_error',NULL,NULL,1797895633621584,0,0,NULL);
INSERT INTO "attempt" VALUES(7,3,0,3,3,1797895633622391,1797895633627892,510,'retryable','handler_error',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(8,1,0,1,3,1797895633559433,1797895633604053,50,'permanent','payload_invalid',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(10,1,0,1,3,1797895633437802,1797895633540450,71859,'delivered','ok',204,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(11,1,0,1,3,1797895633454167,1797895633585548,32159,'delivered','ok',204,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(13,1,0,1,3,1797895633437802,1797895633540450,4355,'retryable','retry_requested',NULL,10000,1797895633551364,0,0,NULL);
INSERT INTO "attempt" VALUES(13,2,0,2,3,1797895633559433,1797895633604053,946,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(14,1,0,1,4,1797895634566583,1797895634694895,78208,'delivered','ok',204,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(15,1,0,1,5,1797895636864457,1797895637025196,218,'retryable','retry_requested',NULL,3600000000,1797899237025751,0,0,NULL);
INSERT INTO "attempt" VALUES(16,1,0,1,6,1797895639254029,1797895639287491,181,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(19,1,0,1,7,1797895642549634,1797895642684713,92524,'permanent','http_4xx',404,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(20,1,0,1,7,1797895642549634,1797895642756276,113763,'permanent','gone',410,NULL,NULL,0,0,NULL);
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
INSERT INTO "audit" VALUES(1,1797895632013098,'ann','retention.purged','ledger',NULL,NULL,'{"delivered":1,"no_op":0,"dead":0,"cancelled":0,"events":0,"identities_forgotten":0,"events_forgotten":0}',X'4EB8859E8019C703DE2D6514A2539070CE3E3D14F6D4A88B33EBEED656279794');
INSERT INTO "audit" VALUES(2,1797895632331838,'ann','destination.add','dst_7qjerdfk4tskm2tmj0f0b134fx',NULL,NULL,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpw5b29gt0/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',X'37C00AAA0685068853580DB2ABBDA236720CA0E9096CCA7A06F4B2B70191330B');
INSERT INTO "audit" VALUES(3,1797895632851425,'ann','limit.set','tenant trial','what the plan includes',NULL,'{"max_waiting": 1, "weight": 1, "when_full": "refuse"}',X'5BFF39CE84D8C5F88920A535438A6C1642EF51BB1992FB0EEAB35AC760B8C31D');
INSERT INTO "audit" VALUES(4,1797895632904531,'library','limit.set','handler sync',NULL,NULL,'{"burst": 10, "concurrency": 3, "rate": "100/s", "weight": 1, "when_full": "refuse"}',X'6CA7CE5332FAFDC3E6FF5B10992EDCF913325CDD9E532EF9A05B89B6F0151735');
INSERT INTO "audit" VALUES(5,1797895632951993,'library','destination.add','dst_7yhvqmfk70mwf1sjzsstdqec6y',NULL,NULL,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"credential_scope":"crm-api","duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpw5b29gt0/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',X'91AEF0B25D8F6466C6115F14EC50B8F833B5FE1F0E8A6AD2A66F78724805DB18');
INSERT INTO "audit" VALUES(6,1797895633003076,'ann','gate.paused','tenant acme','maintenance',NULL,'{"age": "stop", "pause": 1, "until": "2026-12-22T02:13:53.003076Z"}',X'1C622667D953FB18013B18ADD31EE648328F3B8FC669A6BDE2983C12AEEA1CF1');
INSERT INTO "audit" VALUES(7,1797895633047467,'configuration','limit.set','handler mail',NULL,NULL,'{"concurrency": 5, "weight": 1, "when_full": "refuse"}',X'194A2F92532C44167004D9243EEE1C4E72AFC4CC9F6FB6C4F5795253D21427B6');
INSERT INTO "audit" VALUES(8,1797895633047467,'configuration','limit.set','tenant gold',NULL,NULL,'{"weight": 3, "when_full": "refuse"}',X'2D7650038E51493957F959129083C809FF4CB9C263A80BE82A2A16DFC9B5FFCD');
INSERT INTO "audit" VALUES(9,1797895633367978,'ann','gate.resumed','tenant acme','done','{"pause": 1, "placed_by": "ann"}',NULL,X'F0B3EF2C4934A05E87E10DEB709C8BDD598A1329F53A7AA4461B599387F45238');
INSERT INTO "audit" VALUES(10,1797895635223048,'ann','limit.set','destination dst_7qjerdfk4tskm2tmj0f0b134fx',NULL,NULL,'{"burst": 5, "rate": "10/s", "weight": 1, "when_full": "refuse"}',X'A61E051A9BFD56E2A32DF12ED313E967842A422C23B071417BD80A0B156F7B9A');
INSERT INTO "audit" VALUES(11,1797895635422358,'ann','limit.set','handler sync','a small machine','{"burst": 10, "concurrency": 3, "rate": "100/s", "weight": 1, "when_full": "refuse"}','{"burst": 10, "concurrency": 2, "rate": "100/s", "weight": 1, "when_full": "refuse"}',X'7DE850ABE7D8897ED4A28BE557C449D230B27B059A3AAE00081AA398280824E1');
INSERT INTO "audit" VALUES(12,1797895635852521,'ann','limit.cleared','handler sync','the new one takes it','{"burst": 10, "concurrency": 2, "rate": "100/s", "weight": 1, "when_full": "refuse"}',NULL,X'DFCEE3CFA5DB8ED7D23D2923FBDBA18AE9BD343AECE8B40C6D1B3E678610934B');
INSERT INTO "audit" VALUES(13,1797895638074628,'ann','gate.unblocked','destination bank','they are back',NULL,NULL,X'1B67F6EB04BCA15D437BA30A1DE0FE1967E2FC351C27C34057E4164962EFBC84');
INSERT INTO "audit" VALUES(14,1797895638213990,'ann','gate.paused','tenant acme','maintenance',NULL,'{"age": "stop", "pause": 2, "until": "2026-12-22T01:27:18.213990Z"}',X'BF83C2F4FCA090CD7E39A35D1AE071A76F1EA4B6DD01DE1F0D8B771696F7937C');
INSERT INTO "audit" VALUES(15,1797895640907220,'ann','gate.paused','handler book','for ever',NULL,'{"age": "run", "pause": 3, "until": null}',X'DFDE31C3A6ED24A592CC40B0D37ED5C5CF2817ADF24EE4D16015269EE66A73E8');
INSERT INTO "audit" VALUES(16,1797895641129886,'ann','gate.resumed','handler book','or not','{"pause": 3, "placed_by": "ann"}',NULL,X'57F14A2E1C6D1DB74E3DB998626F234BFB154123633F71812569FEDED0A27CE0');
INSERT INTO "audit" VALUES(17,1797895641365631,'ann','destination.add','dst_4kpanj22dycds67cy8vpb963d4',NULL,NULL,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpw5b29gt0/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',X'18258DFC776823191FDFD56F3EC5F8D96E9BC28962D87B78542065C097803188');
INSERT INTO "audit" VALUES(18,1797895641627675,'ann','destination.add','dst_7zpbrs9960pxcd2xeqc1wyc3c4',NULL,NULL,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpw5b29gt0/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',X'99D71A1ACC6166DC65DB8869A99DF99999F9FA7B63630061BCB21D469354C01A');
INSERT INTO "audit" VALUES(19,1797895642707856,'redrive','destination.disable','dst_7zpbrs9960pxcd2xeqc1wyc3c4','410 Gone',NULL,NULL,X'00A6855D00AA8A2E3FF3777F8C09CDFCA432B525FD48E1BC9F65E05F916E7BFB');
INSERT INTO "audit" VALUES(20,1797895643819729,'ann','event_type.schema','order.paid',NULL,NULL,'{"type": "object"}',X'2A58BE710771E7F6620C686FDC7CDB1D56AC868E59FF2565972658E5931B5DEF');
INSERT INTO "audit" VALUES(21,1797895644067507,'ann','event_type.schema','order.paid',NULL,NULL,NULL,X'48A210710134CAEA1B8306849F5C76F110F55785AEB3EA48DEB6A3C64ED1EF34');
CREATE TABLE booked (payload VARCHAR(100));
INSERT INTO "booked" VALUES('by hand');
INSERT INTO "booked" VALUES('kept');
CREATE TABLE breaker_window (
  destination TEXT    NOT NULL PRIMARY KEY,
  from_at     INTEGER NOT NULL,
  succeeded   INTEGER NOT NULL,
  failed      INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE clock (
  one INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  now INTEGER NOT NULL
) STRICT;
INSERT INTO "clock" VALUES(1,1797895645191553);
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
INSERT INTO "dead_letter" VALUES(1,6,0,'open','sync','acme',NULL,'','ambiguous','handler_error',1,1797895633437802,1797895633503831,1,1643379656769829506,1797895633503831);
INSERT INTO "dead_letter" VALUES(2,8,0,'open','sync','acme',NULL,'','permanent','payload_invalid',1,1797895633559433,1797895633604053,0,1643379656769829506,1797895633604053);
INSERT INTO "dead_letter" VALUES(3,7,0,'open','sync','acme',NULL,'','attempts_exhausted','handler_error',3,1797895633559433,1797895633627892,0,1643379656769829506,1797895633627892);
INSERT INTO "dead_letter" VALUES(4,19,0,'open','webhook','default',NULL,'dst_4kpanj22dycds67cy8vpb963d4','permanent','http_4xx',1,1797895642549634,1797895642684713,0,2574771323966617761,1797895642684713);
INSERT INTO "dead_letter" VALUES(5,20,0,'open','webhook','default',NULL,'dst_7zpbrs9960pxcd2xeqc1wyc3c4','permanent','gone',1,1797895642549634,1797895642756276,0,2574771323966617761,1797895642756276);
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
INSERT INTO "delivery" VALUES(2,X'2540535C129F0B9807E6452A282A7A0D','book','default',NULL,'','kept',NULL,X'226B65707422','application/json',1,6929616854522908126,3,1797982032741898,1797895632741898,1797895632741898,0);
INSERT INTO "delivery" VALUES(3,X'41F7BC59D8D7EF6F381E9BAF9FD947E2','mail','gold',NULL,'','user/7',NULL,X'7B226E616D65223A22416461227D','application/json',1,6929616854522908126,3,1797982032795455,1797895632795455,1797895632795455,0);
INSERT INTO "delivery" VALUES(4,X'6FE284AC89AE6ADCA11C9541F91E2A69','sync','acme',NULL,'','yes',NULL,X'7B22736179223A22796573227D','application/json',1,1643379656769829506,3,1797982032815601,1797895632815601,1797895632815601,0);
INSERT INTO "delivery" VALUES(5,X'476B44332547CE77D26B0F0FCAB04755','sync','acme',NULL,'','nothing',NULL,X'7B22736179223A226E6F7468696E67227D','application/json',1,1643379656769829506,3,1797982032815601,1797895632815601,1797895632815601,0);
INSERT INTO "delivery" VALUES(6,X'6E93481D6054C8122C0711C8922E1195','sync','acme',NULL,'','perhaps',NULL,X'7B22736179223A2270657268617073227D','application/json',1,1643379656769829506,3,1797982032815601,1797895632815601,1797895632815601,0);
INSERT INTO "delivery" VALUES(7,X'8B84FDC9EE80421AEE27744AD1828470','sync','acme',NULL,'','bug',NULL,X'7B22736179223A22627567227D','application/json',1,1643379656769829506,3,1797982032815601,1797895632815601,1797895632815601,0);
INSERT INTO "delivery" VALUES(8,X'55A4FFE3501CDDF9487D7EE27CF35094','sync','acme',NULL,'','payload without a word',NULL,X'7B7D','application/json',1,1643379656769829506,3,1797982032826418,1797895632826418,1797895632826418,0);
INSERT INTO "delivery" VALUES(9,X'8340934AB9A04914CB587ADC7F91EE53','mail','trial',NULL,'','1',NULL,X'7B226E616D65223A226F6E65227D','application/json',1,6929616854522908126,3,1797985632869510,1797895632869510,1797899232869510,0);
INSERT INTO "delivery" VALUES(10,X'A3C21CE98EE692B3F433CA8806F5EF0E','webhook','acme',NULL,'dst_7yhvqmfk70mwf1sjzsstdqec6y','1',1,NULL,'application/json',1,2574771323966617761,8,1798154832974759,1797895632974759,1797895632974759,0);
INSERT INTO "delivery" VALUES(11,X'E45CC5ECFC330AFFD18B4190279F0C44','webhook','acme',NULL,'dst_7yhvqmfk70mwf1sjzsstdqec6y','2',2,NULL,'application/json',1,2574771323966617761,8,1798154832974759,1797895632974759,1797895632974759,0);
INSERT INTO "delivery" VALUES(12,X'1D7F0E5DC42B0348F49A6254DB82E400','mail','default',NULL,'','held',NULL,X'7B226E616D65223A224379227D','application/json',1,722534602910574887,2,1797982033399526,1797895633399526,1797895633399526,0);
INSERT INTO "delivery" VALUES(13,X'9DA89FF6AA0D65256517E9FDEC6369CA','mail','nobody',NULL,'','978c324032cba88674383d6a5c8c1098',NULL,X'7B226E616D65223A22616E79626F6479227D','application/json',1,6929616854522908126,3,1797982033419585,1797895633419585,1797895633419585,0);
INSERT INTO "delivery" VALUES(14,X'152E757AD6179074D0F90FF2F80FB40D','webhook','default',NULL,'dst_7qjerdfk4tskm2tmj0f0b134fx','A-1',3,NULL,'application/json',1,2574771323966617761,8,1798154834207704,1797895634207704,1797895634207704,0);
INSERT INTO "delivery" VALUES(15,X'75A91D631C39867272E14495882A89FB','sync','default',NULL,'bank','busy',NULL,X'7B22736179223A2262757379227D','application/json',1,1643379656769829506,3,1797982036292111,1797895636292111,1797895636292111,0);
INSERT INTO "delivery" VALUES(16,X'E976A3351F2286BC5E8D206134156529','sync','default',NULL,'bank','after',NULL,X'7B22736179223A22796573227D','application/json',1,1643379656769829506,3,1797982037493987,1797895637493987,1797895637493987,0);
INSERT INTO "delivery" VALUES(17,X'21B0C9454F0784B291C220E5D7FE0670','sync','acme',NULL,'','paused',NULL,X'7B22736179223A22796573227D','application/json',1,1643379656769829506,3,1797982038467031,1797895638467031,1797895638467031,0);
INSERT INTO "delivery" VALUES(18,X'A516DA45A7415E2B0EEDE5530F553EDC','mail','default',NULL,'','asked',NULL,X'7B226E616D65223A22446F74227D','application/json',1,6929616854522908126,3,1797985639542223,1797895639542223,1797899239542223,0);
INSERT INTO "delivery" VALUES(19,X'C27BA9E048450B182EE37E4B5DA05AE3','webhook','default',NULL,'dst_4kpanj22dycds67cy8vpb963d4','2',4,NULL,'application/json',1,2574771323966617761,8,1798154841860383,1797895641860383,1797895641860383,0);
INSERT INTO "delivery" VALUES(20,X'6ABBAA4F772C86F3239D7642757A9749','webhook','default',NULL,'dst_7zpbrs9960pxcd2xeqc1wyc3c4','3',5,NULL,'application/json',1,2574771323966617761,8,1798154842071942,1797895642071942,1797895642071942,0);
INSERT INTO "delivery" VALUES(21,X'5F885990A1E46F8D14A122AF488FEBD6','webhook','default',NULL,'dst_7zpbrs9960pxcd2xeqc1wyc3c4','4',6,NULL,'application/json',1,2574771323966617761,8,1798154842942635,1797895642942635,1797895642942635,1);
INSERT INTO "delivery" VALUES(22,X'0D1F8CFB75E1196B9BD81B310D358B18','mail','default',NULL,'','cancelled',NULL,X'7B226E616D65223A22457665227D','application/json',1,6929616854522908126,3,1797985644367699,1797895644367699,1797899244367699,0);
INSERT INTO "delivery" VALUES(23,X'16445BC172EE89CEB2016872DE00AD6B','die','default',NULL,'','fatal',NULL,X'6E756C6C','application/json',1,6929616854522908126,3,1797982044896740,1797895644896740,1797895644896740,0);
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
  last_category    TEXT, share INTEGER NOT NULL DEFAULT 0, stage INTEGER NOT NULL DEFAULT 0,
  CHECK ((disposition = 1) = (leased_by IS NOT NULL)),
  CHECK ((disposition = 1) = (leased_until IS NOT NULL)),
  CHECK ((disposition = 1) = (started_at IS NOT NULL)),
  CHECK (disposition <> 1 OR attempt >= 1),
  CHECK (disposition <> 0 OR attempt < max_attempts)   -- what waits can still start
) STRICT;
INSERT INTO "delivery_state" VALUES(2,3770164952969889,7838953008865676912,0,2,2,0,0,1,3,1797982032741898,1797895632741898,1,NULL,NULL,NULL,0,0,0,0,'ok',8299761310105762572,0);
INSERT INTO "delivery_state" VALUES(3,8769557094559502265,3908134622613704257,1,2,2,0,0,2,3,1797982032795455,1797895633260743,2,NULL,NULL,NULL,0,0,0,0,'ok',5656427398336483224,0);
INSERT INTO "delivery_state" VALUES(4,8530803558831969686,6351874618560120182,0,2,2,0,0,1,3,1797982033180503,1797895632815601,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0);
INSERT INTO "delivery_state" VALUES(5,8530803558831969686,6351874618560120182,0,2,3,0,0,1,3,1797982033180503,1797895632815601,1,NULL,NULL,NULL,0,0,0,0,'nothing_to_do',7319285871356808177,0);
INSERT INTO "delivery_state" VALUES(6,8530803558831969686,6351874618560120182,0,2,4,0,0,1,3,1797982033180503,1797895632815601,1,NULL,NULL,NULL,0,0,1,0,'handler_error',7319285871356808177,0);
INSERT INTO "delivery_state" VALUES(7,8530803558831969686,6351874618560120182,1,2,4,0,0,3,3,1797982033180503,1797895633621584,3,NULL,NULL,NULL,0,0,0,0,'handler_error',7319285871356808177,0);
INSERT INTO "delivery_state" VALUES(8,8530803558831969686,6351874618560120182,0,2,4,0,0,1,3,1797982033191320,1797895632826418,1,NULL,NULL,NULL,0,0,0,0,'payload_invalid',7319285871356808177,0);
INSERT INTO "delivery_state" VALUES(9,8769557094559502265,488247538794101603,0,2,0,0,0,0,3,1797985632869510,1797899232869510,0,NULL,NULL,NULL,0,0,0,0,NULL,2041837581684202942,1);
INSERT INTO "delivery_state" VALUES(10,6719790070643480654,2592508748180278283,0,2,2,0,0,1,8,1798154833339661,1797895632974759,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0);
INSERT INTO "delivery_state" VALUES(11,6719790070643480654,2592508748180278283,0,2,2,0,0,1,8,1798154833339661,1797895632974759,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0);
INSERT INTO "delivery_state" VALUES(12,8769557094559502265,1993379564262948195,0,2,0,2,0,0,2,1797982033399526,1797895633399526,0,NULL,NULL,NULL,0,0,0,0,NULL,8299761310105762572,0);
INSERT INTO "delivery_state" VALUES(13,8769557094559502265,7196519215974500856,1,2,2,0,0,2,3,1797982033419585,1797895633551364,2,NULL,NULL,NULL,0,0,0,0,'ok',8026567450983492719,0);
INSERT INTO "delivery_state" VALUES(14,6719790070643480654,812077778301945995,0,2,2,0,0,1,8,1798154834207704,1797895634207704,1,NULL,NULL,NULL,0,0,0,0,'ok',8299761310105762572,0);
INSERT INTO "delivery_state" VALUES(15,8530803558831969686,3968767029107994120,1,2,0,0,0,1,3,1797982036292111,1797899237025751,1,NULL,NULL,NULL,0,0,0,0,'retry_requested',8299761310105762572,1);
INSERT INTO "delivery_state" VALUES(16,8530803558831969686,3968767029107994120,0,2,2,0,0,1,3,1797982037493987,1797895637493987,1,NULL,NULL,NULL,0,0,0,0,'ok',8299761310105762572,0);
INSERT INTO "delivery_state" VALUES(17,8530803558831969686,6351874618560120182,0,2,0,0,0,0,3,1797982038467031,1797895638467031,0,NULL,NULL,NULL,0,0,0,0,NULL,7319285871356808177,0);
INSERT INTO "delivery_state" VALUES(18,8769557094559502265,1993379564262948195,0,2,0,2,0,0,3,1797985639542223,1797899239542223,0,NULL,NULL,NULL,0,0,0,0,NULL,8299761310105762572,1);
INSERT INTO "delivery_state" VALUES(19,6719790070643480654,2044106515129792867,0,2,4,0,0,1,8,1798154841860383,1797895641860383,1,NULL,NULL,NULL,0,0,0,0,'http_4xx',8299761310105762572,0);
INSERT INTO "delivery_state" VALUES(20,6719790070643480654,4559099287842274126,0,2,4,0,0,1,8,1798154842071942,1797895642071942,1,NULL,NULL,NULL,0,0,0,0,'gone',8299761310105762572,0);
INSERT INTO "delivery_state" VALUES(21,6719790070643480654,4559099287842274126,0,2,0,1,0,0,8,1798154842942635,1797895642942635,0,NULL,NULL,NULL,0,0,0,0,NULL,8299761310105762572,0);
INSERT INTO "delivery_state" VALUES(22,8769557094559502265,1993379564262948195,0,2,5,0,0,0,3,1797985644367699,1797899244367699,0,NULL,NULL,NULL,0,0,0,0,NULL,8299761310105762572,1);
INSERT INTO "delivery_state" VALUES(23,4763294889409010859,4739331720644178593,0,2,1,0,0,1,3,1797982044896740,1797895644896740,1,8,1797895675191553,1797895645191553,0,0,0,0,NULL,8299761310105762572,0);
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
  updated_at     INTEGER NOT NULL, credential TEXT, announced_at INTEGER, probe_at INTEGER, probe_seq INTEGER,
  UNIQUE (tenant, name)
) STRICT;
INSERT INTO "destination" VALUES('dst_7qjerdfk4tskm2tmj0f0b134fx','default','hello',NULL,'http://127.0.0.1:29135/204',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpw5b29gt0/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1797895632331838,1797895632331838,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_7yhvqmfk70mwf1sjzsstdqec6y','acme','crm',NULL,'http://127.0.0.1:29135/204',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"credential_scope":"crm-api","duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpw5b29gt0/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1797895632951993,1797895632951993,'crm-api',NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_4kpanj22dycds67cy8vpb963d4','default','strict',NULL,'http://127.0.0.1:29135/404',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpw5b29gt0/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1797895641365631,1797895641365631,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_7zpbrs9960pxcd2xeqc1wyc3c4','default','gone',NULL,'http://127.0.0.1:29135/410',0,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpw5b29gt0/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',1797895642707856,'410 Gone',1797895641627675,1797895642707856,NULL,NULL,1797899242707856,NULL);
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
INSERT INTO "event" VALUES(1,X'831B37048E5CF43B5FA8014957B3FF33','1','order.paid','acme',NULL,'application/json',X'7B226F72646572223A317D',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1,NULL,1797895632974759,1,NULL);
INSERT INTO "event" VALUES(2,X'4CEF01C229238AB301BF43E634CA8347','2','order.paid','acme',NULL,'application/json',X'7B226F72646572223A327D',X'3CC9373A707C624A68C857F2223E53485D46BE4C6E9E3AB45C5C3694174302A3',1,NULL,1797895632974759,1,NULL);
INSERT INTO "event" VALUES(3,X'A2C0E5330B7A1609BA44102ABA9EDBDE','A-1','order.paid','default',NULL,'application/json',X'7B226F72646572223A2022412D31222C2022746F74616C5F63656E7473223A20343230307D',X'37A3FD74292DCC93108D55E1C53032051924A42898EC99EC3F13DB91711DD440',1,NULL,1797895634207704,1,NULL);
INSERT INTO "event" VALUES(4,X'4D8A02CCC4F3C859040010ED6B973671','2','strict.now','default',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1797895641860383,1,NULL);
INSERT INTO "event" VALUES(5,X'9C2969B24F27C6E55B68A7FCEEE44249','3','gone.now','default',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1797895642071942,1,NULL);
INSERT INTO "event" VALUES(6,X'87EB070B9A4675BBBAE1790B96E6702C','4','gone.later','default',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1797895642942635,1,NULL);
CREATE TABLE event_schema (
  event_type TEXT    NOT NULL PRIMARY KEY,
  schema     TEXT    NOT NULL,
  updated_at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE gate (
  gate          INTEGER NOT NULL PRIMARY KEY,
  kind          INTEGER NOT NULL CHECK (kind BETWEEN 0 AND 4),   -- all, handler, destination, tenant, credential
  name          TEXT    NOT NULL,           -- '' for all
  tokens        INTEGER,                    -- the rate as given: tokens in per_us microseconds
  per_us        INTEGER,
  interval_ns   INTEGER,                    -- nanoseconds for one token, rounded up
  burst         INTEGER,
  tat_ns        INTEGER NOT NULL DEFAULT 0, -- GCRA: when the bucket will be full again, nanoseconds
  concurrency   INTEGER,
  weight        INTEGER NOT NULL DEFAULT 1, -- of a tenant, among tenants
  max_waiting   INTEGER,                    -- admission: what may wait
  when_full     INTEGER NOT NULL DEFAULT 0 CHECK (when_full IN (0, 1)),   -- refuse, flag
  origin        TEXT,                       -- of the limits: configuration or operator
  limited_by    TEXT,
  limited_at    INTEGER,
  blocked_at    INTEGER,
  blocked_until INTEGER NOT NULL DEFAULT 0,
  blocked_why   TEXT,
  pause         INTEGER,                    -- the pause in force
  paused_until  INTEGER NOT NULL DEFAULT 0, -- 2^63 - 1: until somebody resumes
  breaker       INTEGER NOT NULL DEFAULT 0 CHECK (breaker BETWEEN 0 AND 2),  -- closed, open, half-open
  breaker_opened INTEGER,                    -- first, and it has not closed since
  breaker_since INTEGER,
  breaker_until INTEGER NOT NULL DEFAULT 0, -- open: until the next probe; half-open: until the probe's lease ends
  breaker_opens INTEGER NOT NULL DEFAULT 0, -- in a row
  probe_seq     INTEGER,
  probe_fence   INTEGER,
  UNIQUE (kind, name)
) STRICT;
INSERT INTO "gate" VALUES(1,3,'trial',NULL,NULL,NULL,NULL,0,NULL,1,1,0,'operator','ann',1797895632851425,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL);
INSERT INTO "gate" VALUES(4,1,'mail',NULL,NULL,NULL,NULL,0,5,1,NULL,0,'configuration','configuration',1797895633047467,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL);
INSERT INTO "gate" VALUES(5,3,'gold',NULL,NULL,NULL,NULL,0,NULL,3,NULL,0,'configuration','configuration',1797895633047467,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL);
INSERT INTO "gate" VALUES(6,2,'dst_7qjerdfk4tskm2tmj0f0b134fx',10,1000000,100000000,5,0,NULL,1,NULL,0,'operator','ann',1797895635223048,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL);
INSERT INTO "gate" VALUES(7,3,'acme',NULL,NULL,NULL,NULL,0,NULL,1,NULL,0,NULL,NULL,NULL,NULL,0,NULL,2,1797902838213990,0,NULL,NULL,0,0,NULL,NULL);
CREATE TABLE gate_event (
  gate_event INTEGER NOT NULL PRIMARY KEY,
  at         INTEGER NOT NULL,
  until_at   INTEGER,
  kind       INTEGER NOT NULL,
  name       TEXT    NOT NULL,
  what       TEXT    NOT NULL,
  why        TEXT    NOT NULL
) STRICT;
INSERT INTO "gate_event" VALUES(1,1797895637025196,1797899239801039,2,'bank','blocked','retry_requested');
INSERT INTO "gate_event" VALUES(2,1797895638074628,NULL,2,'bank','unblocked','they are back');
INSERT INTO "gate_event" VALUES(3,1797895642707856,NULL,2,'dst_7zpbrs9960pxcd2xeqc1wyc3c4','disabled','410 Gone');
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
INSERT INTO "identity" VALUES(1,X'D89ABF8249A02BDCDC54C1E9A76F37B2',X'C1D24AAC69998D5A688A2BDD3B869DA3EFB2BF388D7C955AB9B0971B1E6ACC8B',1766273230867889,1797895631967181);
INSERT INTO "identity" VALUES(2,X'2540535C129F0B9807E6452A282A7A0D',X'0304A8FCA210594C58CB575E2D5507A7849B285EA00522893465DEA1F4069E36',1797895632741898,NULL);
INSERT INTO "identity" VALUES(3,X'41F7BC59D8D7EF6F381E9BAF9FD947E2',X'E26D1AEB4AC9D0C443564C4212EC9B0FBBED508825E0A99CD337E25A02AB7384',1797895632795455,NULL);
INSERT INTO "identity" VALUES(4,X'6FE284AC89AE6ADCA11C9541F91E2A69',X'18F87D40008E900D05B83FF502E10AA1E079183D9BF69D7E7C0EF96D4737DC9B',1797895632815601,NULL);
INSERT INTO "identity" VALUES(5,X'476B44332547CE77D26B0F0FCAB04755',X'7C501FAEA4DC28905A42F481E29881481D5DCC0122487BC0A47227841B4DCA0D',1797895632815601,NULL);
INSERT INTO "identity" VALUES(6,X'6E93481D6054C8122C0711C8922E1195',X'C4CD9E355C7DC352419ED18A0A1FE94FBC09AE44A44C5C46AE7C21E0F1D4708B',1797895632815601,NULL);
INSERT INTO "identity" VALUES(7,X'8B84FDC9EE80421AEE27744AD1828470',X'E72448922599A63695ACC70ED9DAF89707A5F85D25492CAA867FAC17978A4232',1797895632815601,NULL);
INSERT INTO "identity" VALUES(8,X'55A4FFE3501CDDF9487D7EE27CF35094',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1797895632826418,NULL);
INSERT INTO "identity" VALUES(9,X'8340934AB9A04914CB587ADC7F91EE53',X'B7E625F24B1C5D0262FF4FF6BC3116F98D4F3C67183CB49ADE93B5DFEFD3AA8E',1797895632869510,NULL);
INSERT INTO "identity" VALUES(10,X'A3C21CE98EE692B3F433CA8806F5EF0E',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1797895632974759,NULL);
INSERT INTO "identity" VALUES(11,X'E45CC5ECFC330AFFD18B4190279F0C44',X'3CC9373A707C624A68C857F2223E53485D46BE4C6E9E3AB45C5C3694174302A3',1797895632974759,NULL);
INSERT INTO "identity" VALUES(12,X'1D7F0E5DC42B0348F49A6254DB82E400',X'51262D2AB92C16A1924004035CE30560436373C32E5E2502E211A1F0E185664D',1797895633399526,NULL);
INSERT INTO "identity" VALUES(13,X'9DA89FF6AA0D65256517E9FDEC6369CA',X'B9A8421D3E04F2DE3D97ADB9BDC93E9D671FCA6E36787AA9B490B95358727144',1797895633419585,NULL);
INSERT INTO "identity" VALUES(14,X'152E757AD6179074D0F90FF2F80FB40D',X'37A3FD74292DCC93108D55E1C53032051924A42898EC99EC3F13DB91711DD440',1797895634207704,NULL);
INSERT INTO "identity" VALUES(15,X'75A91D631C39867272E14495882A89FB',X'4DD67B765FDB27F59F4AE06FD224DC3C1978CDAC1E2009E25093476E3E284FA9',1797895636292111,NULL);
INSERT INTO "identity" VALUES(16,X'E976A3351F2286BC5E8D206134156529',X'18F87D40008E900D05B83FF502E10AA1E079183D9BF69D7E7C0EF96D4737DC9B',1797895637493987,NULL);
INSERT INTO "identity" VALUES(17,X'21B0C9454F0784B291C220E5D7FE0670',X'18F87D40008E900D05B83FF502E10AA1E079183D9BF69D7E7C0EF96D4737DC9B',1797895638467031,NULL);
INSERT INTO "identity" VALUES(18,X'A516DA45A7415E2B0EEDE5530F553EDC',X'576084B7D7B0658BE78C1DBA9F5D04DD1BD9633EEC485433A08F35CE6305FDD7',1797895639542223,NULL);
INSERT INTO "identity" VALUES(19,X'C27BA9E048450B182EE37E4B5DA05AE3',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1797895641860383,NULL);
INSERT INTO "identity" VALUES(20,X'6ABBAA4F772C86F3239D7642757A9749',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1797895642071942,NULL);
INSERT INTO "identity" VALUES(21,X'5F885990A1E46F8D14A122AF488FEBD6',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1797895642942635,NULL);
INSERT INTO "identity" VALUES(22,X'0D1F8CFB75E1196B9BD81B310D358B18',X'0327C9BC6737FF234EFFF00C8191D0EEC9251A44359F5D803408B99FB041E1A3',1797895644367699,NULL);
INSERT INTO "identity" VALUES(23,X'16445BC172EE89CEB2016872DE00AD6B',X'6E01FC96E9457CB239382421242165EF8D7AEC40C5AD3474AEF92E59969B6C03',1797895644896740,NULL);
CREATE TABLE ledger (
  one         INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  environment TEXT    NOT NULL,
  created_at  INTEGER NOT NULL,
  registry    INTEGER NOT NULL DEFAULT 0   -- another random number with every change of the registry
) STRICT;
INSERT INTO "ledger" VALUES(1,'development',1766273230672435,3777513705124388332);
CREATE TABLE pause (
  pause     INTEGER NOT NULL PRIMARY KEY,
  kind      INTEGER NOT NULL CHECK (kind BETWEEN 0 AND 4),
  name      TEXT    NOT NULL,
  stops_age INTEGER NOT NULL CHECK (stops_age IN (0, 1)),
  paused_at INTEGER NOT NULL,
  until_at  INTEGER,                        -- null: until somebody resumes
  actor     TEXT    NOT NULL,
  reason    TEXT    NOT NULL,
  ended_at  INTEGER,
  ended_by  TEXT,
  ended_why TEXT,
  swept_seq INTEGER NOT NULL DEFAULT 0,     -- ages are given back up to here
  swept_at  INTEGER                         -- all of them are
) STRICT;
INSERT INTO "pause" VALUES(1,3,'acme',1,1797895633003076,1797905633003076,'ann','maintenance',1797895633367978,'ann','done',11,1797895633375703);
INSERT INTO "pause" VALUES(2,3,'acme',1,1797895638213990,1797902838213990,'ann','maintenance',NULL,NULL,NULL,0,NULL);
INSERT INTO "pause" VALUES(3,1,'book',0,1797895640907220,NULL,'ann','for ever',1797895641129886,'ann','or not',0,1797895641129886);
CREATE TABLE permit (
  gate       INTEGER NOT NULL,
  seq        INTEGER NOT NULL,
  fence      INTEGER NOT NULL,
  given_away INTEGER NOT NULL DEFAULT 0 CHECK (given_away IN (0, 1)),   -- the lease ran out: it cannot be extended
  PRIMARY KEY (gate, seq)
) STRICT, WITHOUT ROWID;
INSERT INTO "permit" VALUES(4,13,2,0);
CREATE TABLE policy (
  version INTEGER NOT NULL PRIMARY KEY,    -- derived from the spec
  spec    TEXT    NOT NULL
) STRICT;
INSERT INTO "policy" VALUES(722534602910574887,'{"base":1000000,"cap":900000000,"factor":2.0,"floor":0,"jitter":"full","max_age":86400000000,"max_attempts":2,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(1643379656769829506,'{"base":1000,"cap":10000,"factor":2.0,"floor":0,"jitter":"full","max_age":86400000000,"max_attempts":3,"on_unknown":"hold","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(2574771323966617761,'{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(2839974666849960895,'{"base":1000000,"cap":900000000,"factor":2.0,"floor":0,"jitter":"full","max_age":86400000000,"max_attempts":7,"on_unknown":"retry","retry_after_cap":86400000000}');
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
INSERT INTO "rejection" VALUES('too_much_waiting',2);
CREATE TABLE repeat (
  seq      INTEGER NOT NULL,
  number   INTEGER NOT NULL,
  at       INTEGER NOT NULL,
  decided  TEXT    NOT NULL CHECK (decided IN ('duplicate', 'conflict')),
  path     TEXT    NOT NULL,
  producer TEXT    NOT NULL,
  PRIMARY KEY (seq, number)
) STRICT, WITHOUT ROWID;
INSERT INTO "repeat" VALUES(3,1,1797895632800617,'duplicate','library','shop-host:10430');
INSERT INTO "repeat" VALUES(3,2,1797895632829514,'conflict','library','shop-host:10430');
CREATE TABLE repeat_count (
  seq        INTEGER NOT NULL PRIMARY KEY,
  duplicates INTEGER NOT NULL DEFAULT 0,
  conflicts  INTEGER NOT NULL DEFAULT 0
) STRICT;
INSERT INTO "repeat_count" VALUES(3,1,1);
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
INSERT INTO "schema_migration" VALUES(1,'ledger','1824621a45ca1b823b483d23ee67c330a32390f8784c2f60917694f881c13484',0,1766273230672435);
INSERT INTO "schema_migration" VALUES(2,'retention','dfe10af2fdf420a7df1e9c2922c575c1b3b7f41b42dff7afaa1bda0247f91ea9',0,1766273230672435);
INSERT INTO "schema_migration" VALUES(3,'gates','27660d8ebc93106b7b3b558d2001c7fb1e97b5b5962a648a20c61dd38ca1fe10',0,1766273230672435);
CREATE TABLE subscription (
  destination_id TEXT NOT NULL,
  filter         TEXT NOT NULL,
  PRIMARY KEY (destination_id, filter)
) STRICT, WITHOUT ROWID;
INSERT INTO "subscription" VALUES('dst_4kpanj22dycds67cy8vpb963d4','strict.*');
INSERT INTO "subscription" VALUES('dst_7qjerdfk4tskm2tmj0f0b134fx','order.*');
INSERT INTO "subscription" VALUES('dst_7yhvqmfk70mwf1sjzsstdqec6y','order.*');
INSERT INTO "subscription" VALUES('dst_7zpbrs9960pxcd2xeqc1wyc3c4','gone.*');
CREATE TABLE tenant_minute (
  minute    INTEGER NOT NULL,               -- its beginning, microseconds
  worker    INTEGER NOT NULL,
  tenant    TEXT    NOT NULL,
  served    INTEGER NOT NULL,
  dwell     INTEGER NOT NULL,               -- microseconds from due to reserved, in all
  dwell_max INTEGER NOT NULL,
  PRIMARY KEY (minute, worker, tenant)
) STRICT, WITHOUT ROWID;
INSERT INTO "tenant_minute" VALUES(1766273220000000,1,'default',1,155370,155370);
INSERT INTO "tenant_minute" VALUES(1797895620000000,2,'default',1,345352,345352);
INSERT INTO "tenant_minute" VALUES(1797895620000000,2,'gold',2,305384,291795);
INSERT INTO "tenant_minute" VALUES(1797895620000000,3,'acme',9,4293797,743832);
INSERT INTO "tenant_minute" VALUES(1797895620000000,3,'nobody',2,26286,18217);
INSERT INTO "tenant_minute" VALUES(1797895620000000,4,'default',1,358879,358879);
INSERT INTO "tenant_minute" VALUES(1797895620000000,5,'default',1,572346,572346);
INSERT INTO "tenant_minute" VALUES(1797895620000000,6,'default',1,1760042,1760042);
INSERT INTO "tenant_minute" VALUES(1797895620000000,7,'default',2,1166943,689251);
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
, amount INTEGER) STRICT;
INSERT INTO "transition" VALUES(1,4,1797895633375703,'age_extended',0,0,NULL,NULL,NULL,364902);
INSERT INTO "transition" VALUES(2,5,1797895633375703,'age_extended',0,0,NULL,NULL,NULL,364902);
INSERT INTO "transition" VALUES(3,6,1797895633375703,'age_extended',0,0,NULL,NULL,NULL,364902);
INSERT INTO "transition" VALUES(4,7,1797895633375703,'age_extended',0,0,NULL,NULL,NULL,364902);
INSERT INTO "transition" VALUES(5,8,1797895633375703,'age_extended',0,0,NULL,NULL,NULL,364902);
INSERT INTO "transition" VALUES(6,10,1797895633375703,'age_extended',0,0,NULL,NULL,NULL,364902);
INSERT INTO "transition" VALUES(7,11,1797895633375703,'age_extended',0,0,NULL,NULL,NULL,364902);
INSERT INTO "transition" VALUES(8,12,1797895633408082,'held',0,0,'operator','library','ask first',NULL);
INSERT INTO "transition" VALUES(9,18,1797895639764768,'held',0,0,'operator','ann','ask first',NULL);
INSERT INTO "transition" VALUES(10,18,1797895640337889,'released',0,0,'operator','ann','they said yes',NULL);
INSERT INTO "transition" VALUES(11,18,1797895640643016,'held',0,0,'operator','ann','ask again',NULL);
INSERT INTO "transition" VALUES(12,22,1797895644557655,'cancelled',0,0,NULL,'ann','no longer wanted',NULL);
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
, slots INTEGER NOT NULL DEFAULT 0) STRICT;
INSERT INTO "worker" VALUES(1,'wrk_86b610057669b9da','shop-host',10332,'0.3.0','[["report", 1], ["webhook", 1]]',1766273230995169,1766273231077647,1766273231077647,100);
INSERT INTO "worker" VALUES(2,'wrk_3c692cce6455461b','shop-host',10430,'0.3.0','[["book", 1], ["die", 1], ["mail", 1], ["sync", 1], ["webhook", 1]]',1797895633072280,1797895633331822,1797895633331822,10);
INSERT INTO "worker" VALUES(3,'wrk_fd474660d692dbc2','shop-host',10430,'0.3.0','[["book", 1], ["die", 1], ["mail", 1], ["sync", 1], ["webhook", 1]]',1797895633430642,1797895633747722,1797895633747722,10);
INSERT INTO "worker" VALUES(4,'wrk_2e6878c6286d895e','shop-host',10529,'0.3.0','[["book", 1], ["die", 1], ["mail", 1], ["sync", 1], ["webhook", 1]]',1797895634560423,1797895634735500,1797895634735500,10);
INSERT INTO "worker" VALUES(5,'wrk_603122649c411384','shop-host',10644,'0.3.0','[["book", 1], ["die", 1], ["mail", 1], ["sync", 1], ["webhook", 1]]',1797895636845113,1797895637187251,1797895637187251,10);
INSERT INTO "worker" VALUES(6,'wrk_b7bbd90063e9ab16','shop-host',10742,'0.3.0','[["book", 1], ["die", 1], ["mail", 1], ["sync", 1], ["webhook", 1]]',1797895639237913,1797895639313089,1797895639313089,10);
INSERT INTO "worker" VALUES(7,'wrk_5a4c07d22b7d4edd','shop-host',10892,'0.3.0','[["book", 1], ["die", 1], ["mail", 1], ["sync", 1], ["webhook", 1]]',1797895642539230,1797895642783620,1797895642783620,10);
INSERT INTO "worker" VALUES(8,'wrk_293d47d2b09b7048','shop-host',11039,'0.3.0','[["book", 1], ["die", 1], ["mail", 1], ["sync", 1], ["webhook", 1]]',1797895645187534,1797895645187534,NULL,10);
CREATE TABLE worker_minute (
  minute    INTEGER NOT NULL,
  worker    INTEGER NOT NULL,
  claims    INTEGER NOT NULL,
  empty     INTEGER NOT NULL,               -- claims that brought nothing
  lock_wait INTEGER NOT NULL,               -- microseconds that claims waited for gates
  attempts  INTEGER NOT NULL,
  busy      INTEGER NOT NULL,               -- microseconds that attempts took
  PRIMARY KEY (minute, worker)
) STRICT, WITHOUT ROWID;
INSERT INTO "worker_minute" VALUES(1766273220000000,1,2,1,0,1,429);
INSERT INTO "worker_minute" VALUES(1797895620000000,2,3,1,0,3,74458);
INSERT INTO "worker_minute" VALUES(1797895620000000,3,9,4,0,11,115239);
INSERT INTO "worker_minute" VALUES(1797895620000000,4,2,1,0,1,78208);
INSERT INTO "worker_minute" VALUES(1797895620000000,5,2,1,0,1,218);
INSERT INTO "worker_minute" VALUES(1797895620000000,6,2,1,0,1,181);
INSERT INTO "worker_minute" VALUES(1797895620000000,7,4,3,0,2,206287);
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
CREATE INDEX delivery_state_fair ON delivery_state (route, lane, share, flow, priority, available_at, seq)
  WHERE disposition = 0 AND hold = 0 AND stage = 0;
CREATE INDEX delivery_state_asleep ON delivery_state (available_at, seq)
  WHERE disposition = 0 AND hold = 0 AND stage = 1;
CREATE INDEX delivery_state_solo ON delivery_state (route, available_at, seq)
  WHERE disposition = 0 AND hold = 0 AND stage = 2;
CREATE INDEX delivery_state_aside ON delivery_state (route, share, flow)
  WHERE disposition = 0 AND (stage <> 0 OR hold <> 0);
CREATE INDEX gate_ceiling ON gate (kind, name) WHERE max_waiting IS NOT NULL;
CREATE INDEX permit_given_away ON permit (seq) WHERE given_away = 1;
CREATE INDEX pause_open ON pause (kind, name) WHERE swept_at IS NULL;
CREATE INDEX gate_event_of ON gate_event (kind, name, gate_event);
CREATE TRIGGER gate_event_no_update BEFORE UPDATE ON gate_event
BEGIN SELECT RAISE(ABORT, 'redrive: gate_event is append-only'); END;
CREATE TRIGGER pause_once BEFORE UPDATE ON pause
WHEN OLD.swept_at IS NOT NULL OR NEW.kind <> OLD.kind OR NEW.name <> OLD.name OR NEW.paused_at <> OLD.paused_at
  OR NEW.stops_age <> OLD.stops_age OR NEW.actor <> OLD.actor OR NEW.reason <> OLD.reason
  OR (OLD.ended_at IS NOT NULL AND NEW.ended_at IS NOT OLD.ended_at)
BEGIN SELECT RAISE(ABORT, 'redrive: a pause is placed once and ended once'); END;
CREATE TRIGGER pause_no_delete BEFORE DELETE ON pause
BEGIN SELECT RAISE(ABORT, 'redrive: pause is append-only'); END;
CREATE TRIGGER delivery_state_legal BEFORE UPDATE ON delivery_state
WHEN (OLD.disposition > 1 AND NOT (OLD.disposition = 4 AND NEW.disposition = 0))
  OR NEW.share <> OLD.share
  OR NEW.fence <> OLD.fence + (OLD.disposition = 0 AND NEW.disposition = 1)
  OR NEW.generation <> OLD.generation + (OLD.disposition = 4)
  OR (OLD.disposition <> 4 AND NEW.attempt <> OLD.attempt + (OLD.disposition = 0 AND NEW.disposition = 1)
      AND NOT (OLD.disposition = 1 AND NEW.disposition IN (0, 4, 5) AND NEW.attempt = OLD.attempt - 1))
  OR (OLD.disposition = 4 AND NEW.attempt <> 0)
  OR (OLD.disposition <> 4 AND NEW.max_attempts <> OLD.max_attempts)
  OR (OLD.disposition <> 4 AND NEW.deadline_at <> OLD.deadline_at
      AND NOT (OLD.disposition = 0 AND NEW.disposition = 0 AND NEW.deadline_at > OLD.deadline_at))
  OR (OLD.disposition = 1 AND NEW.disposition = 1 AND NEW.leased_by <> OLD.leased_by)
  OR (OLD.disposition = 0 AND NEW.disposition = 1 AND (OLD.hold <> 0 OR NEW.hold <> 0
      OR NEW.started_at < OLD.available_at OR NEW.started_at >= OLD.deadline_at))
BEGIN
  SELECT RAISE(ABORT, 'redrive: illegal change of a delivery');
END;
COMMIT;
PRAGMA application_id = 1919185526;
PRAGMA user_version = 3;
