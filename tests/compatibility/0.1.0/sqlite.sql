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
INSERT INTO "attempt" VALUES(1,1,0,1,1,1797895258107489,1797895258203343,25696,'retryable','retry_requested',NULL,10000,1797895258213419,0,0,NULL);
INSERT INTO "attempt" VALUES(1,2,0,2,1,1797895258251238,1797895258283550,584,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(2,1,0,1,1,1797895258059054,1797895258095309,1318,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(3,1,0,1,1,1797895258059054,1797895258095309,82,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(4,1,0,1,1,1797895258059054,1797895258095309,49,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(5,1,0,1,1,1797895258059054,1797895258095309,45,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(6,1,0,1,1,1797895258059054,1797895258095309,43,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(7,1,0,1,1,1797895258059054,1797895258095309,42,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(8,1,0,1,1,1797895258059054,1797895258095309,42,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(9,1,0,1,1,1797895258059054,1797895258095309,68,'no_op','nothing_to_do',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(10,1,0,1,1,1797895258059054,1797895258095309,37,'permanent','policy',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(11,1,0,1,1,1797895258059054,1797895258095309,1255,'retryable','handler_error',NULL,NULL,1797895258095309,0,0,NULL);
INSERT INTO "attempt" VALUES(11,2,0,2,1,1797895258173354,1797895258228176,481,'retryable','handler_error',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(12,1,0,1,1,1797895258107489,1797895258203343,75118,'unknown','handler_timeout',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(13,1,0,1,1,1797895258107489,1797895258173354,61,'unknown','handler_error',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(14,1,0,1,1,1797895258107489,1797895258173354,18,'unknown','handler_error',NULL,NULL,1797895258173874,0,0,NULL);
INSERT INTO "attempt" VALUES(14,2,0,2,1,1797895258203343,1797895258259822,31,'delivered','confirmed',NULL,NULL,NULL,0,8,NULL);
INSERT INTO "attempt" VALUES(15,1,0,1,1,1797895258107489,1797895258173354,11,'unknown','handler_error',NULL,NULL,1797895258173833,0,0,NULL);
INSERT INTO "attempt" VALUES(15,2,0,2,1,1797895258203343,1797895258259822,134,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(16,1,0,1,1,1797895258107489,1797895258110831,3241,'delivered','ok',NULL,NULL,NULL,0,16,NULL);
INSERT INTO "attempt" VALUES(17,1,0,1,1,1797895258107489,1797895258203343,20117,'retryable','retry_requested',NULL,10000,1797895258213425,0,0,NULL);
INSERT INTO "attempt" VALUES(17,2,0,2,1,1797895258251238,1797895258283550,501,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(18,1,0,1,1,1797895258173354,1797895258259822,27687,'retryable','retry_requested',NULL,10000,1797895258270053,0,0,NULL);
INSERT INTO "attempt" VALUES(18,2,0,2,1,1797895258286590,1797895258297205,911,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(19,1,0,1,1,1797895258107489,1797895258228176,76331,'delivered','ok',204,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(20,1,0,1,1,1797895258107489,1797895258259822,79136,'delivered','ok',204,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(21,1,0,1,1,1797895258173354,1797895258259822,27606,'retryable','retry_requested',NULL,10000,1797895258270815,0,0,NULL);
INSERT INTO "attempt" VALUES(21,2,0,2,1,1797895258286590,1797895258297205,855,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(22,1,0,1,1,1797895258107489,1797895258259822,78908,'delivered','ok',204,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(24,1,0,1,3,1797895260023003,1797895260107197,60229,'delivered','ok',204,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(25,1,0,1,3,1797895260023003,1797895260087394,188,'delivered','ok',NULL,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(26,1,0,1,4,1797895262819204,1797895263016485,183745,'permanent','gone',410,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(27,1,0,1,4,1797895262819204,1797895262987793,110942,'permanent','http_4xx',404,NULL,NULL,0,0,NULL);
INSERT INTO "attempt" VALUES(28,1,0,1,4,1797895262819204,1797895262987793,82364,'unknown','http_gateway',502,NULL,NULL,0,0,NULL);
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
INSERT INTO "audit" VALUES(1,1797895257280751,'ann','destination.add','dst_6h9ee3vy42dr5gs7nrfpbbrcwb',NULL,NULL,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpadxqbh6z/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',X'583FAE5F5D0B7ED2C828D1E7760F36EAE7AD96A68A9D5508C053AED77AC95160');
INSERT INTO "audit" VALUES(2,1797895257859496,'ann','destination.add','dst_5ca4ygj9nng8veb3c70ps1hq7q',NULL,NULL,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[["X-Shop","7"]],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpadxqbh6z/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":10}}',X'29DFB6BA87F2729F9731DF3375767DA8AAA587BFBD5327D4C593A4E8CB7BB045');
INSERT INTO "audit" VALUES(3,1797895258623614,'library','destination.disable','dst_5ca4ygj9nng8veb3c70ps1hq7q','maintenance',NULL,NULL,X'F385F758A1B0AC6E055BC5A9867B10ECD77D31986BE248F61856DCD3CF23C5A8');
INSERT INTO "audit" VALUES(4,1797895258639082,'library','destination.enable','dst_5ca4ygj9nng8veb3c70ps1hq7q',NULL,NULL,NULL,X'14DBE136E9C96903018316FCFACB57B3759220C9B6A4E629A7D91B977987E03C');
INSERT INTO "audit" VALUES(5,1797895260997522,'ann','destination.change','dst_6h9ee3vy42dr5gs7nrfpbbrcwb',NULL,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpadxqbh6z/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}','{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpadxqbh6z/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',X'AD6B873028EDCA145DEA0232DC94D8D85FF600D1C4B1C124808538CF9E5249BE');
INSERT INTO "audit" VALUES(6,1797895261240229,'ann','destination.add','dst_6jvw70ra9btcn06eyk08spmnxg',NULL,NULL,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpadxqbh6z/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',X'D1C9790C8AD317E1B38CEDA37DDEF6794C262DBDB69584F5E2B44227E0422911');
INSERT INTO "audit" VALUES(7,1797895261559659,'ann','destination.add','dst_66qckgcg5xkz6ysg8q1rre5xk1',NULL,NULL,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpadxqbh6z/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',X'BC003BA32E105D53B6CD2C0367168B79466F0CB62A6E19B404CC5F239C60AFF2');
INSERT INTO "audit" VALUES(8,1797895261775513,'ann','destination.add','dst_115dyrcp6xpy7tnvev7ekc3mm5',NULL,NULL,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"hold","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpadxqbh6z/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',X'2E4FA01CF6EFC10F8212BD4151B0545263DC9DF76736B4246D48CF2CA37C08BC');
INSERT INTO "audit" VALUES(9,1797895262496895,'ann','event_type.schema','order.paid',NULL,NULL,'{"type": "object"}',X'BC8E18A8900A15BBD24353F2FAEA3877EBBA1BE08704D5CB95D7E1CC884D70D6');
INSERT INTO "audit" VALUES(10,1797895262977408,'redrive','destination.disable','dst_6jvw70ra9btcn06eyk08spmnxg','410 Gone',NULL,NULL,X'D4AC115A18DD57FAF1A270851C129EADACC018124F857CC4E7EB0630E1E2231E');
INSERT INTO "audit" VALUES(11,1797895264050393,'ann','destination.change','dst_6h9ee3vy42dr5gs7nrfpbbrcwb',NULL,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpadxqbh6z/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}','{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpadxqbh6z/second.secret","until":null},{"ref":"file:/tmp/tmpadxqbh6z/hello.secret","until":1797898864042269}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',X'41022015B376FCAC8B07B3709B97D0D97B829D020709A6EC7DEE98D1B8BAC06E');
INSERT INTO "audit" VALUES(12,1797895264215551,'ann','destination.disable','dst_66qckgcg5xkz6ysg8q1rre5xk1','they asked',NULL,NULL,X'4E3E1056512EAF9F00F636995DDD8F405A0535AC6626453ACC2987C4643E93DD');
INSERT INTO "audit" VALUES(13,1797895264422296,'ann','destination.enable','dst_66qckgcg5xkz6ysg8q1rre5xk1',NULL,NULL,NULL,X'C9CBEFEA6AC1CC5FBE081C215927316D7C60A21B57D439701FB22B2ED84AFD7F');
CREATE TABLE clock (
  one INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  now INTEGER NOT NULL
) STRICT;
INSERT INTO "clock" VALUES(1,1797895265931582);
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
INSERT INTO "dead_letter" VALUES(1,10,0,'open','invoice','acme',NULL,'','permanent','policy',1,1797895258059054,1797895258095309,0,6929616854522908126,1797895258095309);
INSERT INTO "dead_letter" VALUES(2,13,0,'open','call','default',NULL,'','ambiguous','handler_error',1,1797895258107489,1797895258173354,1,1643379656769829506,1797895258173354);
INSERT INTO "dead_letter" VALUES(3,12,0,'open','call','default',NULL,'','ambiguous','handler_timeout',1,1797895258107489,1797895258203343,1,1643379656769829506,1797895258203343);
INSERT INTO "dead_letter" VALUES(4,11,0,'open','invoice','default',NULL,'bank','attempts_exhausted','handler_error',2,1797895258059054,1797895258228176,0,6749959842794329691,1797895258228176);
INSERT INTO "dead_letter" VALUES(5,27,0,'open','webhook','default',NULL,'dst_66qckgcg5xkz6ysg8q1rre5xk1','permanent','http_4xx',1,1797895262819204,1797895262987793,0,2574771323966617761,1797895262987793);
INSERT INTO "dead_letter" VALUES(6,28,0,'open','webhook','default',NULL,'dst_115dyrcp6xpy7tnvev7ekc3mm5','ambiguous','http_gateway',1,1797895262819204,1797895262987793,1,6515097757998237739,1797895262987793);
INSERT INTO "dead_letter" VALUES(7,26,0,'open','webhook','default',NULL,'dst_6jvw70ra9btcn06eyk08spmnxg','permanent','gone',1,1797895262819204,1797895263016485,0,2574771323966617761,1797895263016485);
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
INSERT INTO "delivery" VALUES(1,X'EC46822D6B13F7D46953707A443B39E5','welcome','default',NULL,'','user-7',NULL,X'7B226E616D65223A22416461227D','application/json',1,6929616854522908126,3,1797981657679453,1797895257679453,1797895257679453,0);
INSERT INTO "delivery" VALUES(2,X'C5F1239EDB39AEC064C643BE3D008EE9','invoice','acme','shop-7','','1',NULL,X'7B22616D6F756E74223A357D','application/json',1,6929616854522908126,3,1797981657713293,1797895257713293,1797895257713293,0);
INSERT INTO "delivery" VALUES(3,X'187AC55C275F3915FF16A316765E488B','invoice','acme','shop-7','','1',NULL,X'7B22616D6F756E74223A357D','application/json',1,6929616854522908126,3,1797981657727481,1797895257727481,1797895257727481,0);
INSERT INTO "delivery" VALUES(4,X'5D75FA4326618FEB44C8ACB50871CC04','invoice','acme','shop-7','','order/1',NULL,X'7B22616D6F756E74223A357D','application/json',1,6929616854522908126,3,1797981657739643,1797895257739643,1797895257739643,0);
INSERT INTO "delivery" VALUES(5,X'FE9F33D28EC6DC53411B297069873214','invoice','acme','shop-7','','order/1',NULL,X'7B22616D6F756E74223A357D','application/json',1,6929616854522908126,3,1797981657747437,1797895257747437,1797895257747437,0);
INSERT INTO "delivery" VALUES(6,X'06A89CF6E60189BD840FB8145C0CCB3A','invoice','acme','shop-7','','00000000-0000-0000-0000-000000000001/78/True/None',NULL,X'7B22616D6F756E74223A357D','application/json',1,6929616854522908126,3,1797981657756837,1797895257756837,1797895257756837,0);
INSERT INTO "delivery" VALUES(7,X'A40ADCACEB47BB91CA2CE2CE462AC698','invoice','acme','shop-7','','é',NULL,X'7B22616D6F756E74223A357D','application/json',1,6929616854522908126,3,1797981657769346,1797895257769346,1797895257769346,0);
INSERT INTO "delivery" VALUES(8,X'D5DE0671C72BD4895CBABBC0CB547123','invoice','acme','shop-7','','é',NULL,X'7B22616D6F756E74223A357D','application/json',1,6929616854522908126,3,1797981657779395,1797895257779395,1797895257779395,0);
INSERT INTO "delivery" VALUES(9,X'805701A52865C9AFC8BB4309EE96038F','invoice','nobody',NULL,'','b27c9d40adde7c8f30f0397e261635fe',NULL,X'7B22616D6F756E74223A307D','application/json',1,6929616854522908126,3,1797981657780204,1797895257780204,1797895257780204,0);
INSERT INTO "delivery" VALUES(10,X'8EA96844F6B9639E177FA65877FE48AC','invoice','acme',NULL,'','refund',NULL,X'7B22616D6F756E74223A2D317D','application/json',1,6929616854522908126,3,1797981657798991,1797895257798991,1797895257798991,0);
INSERT INTO "delivery" VALUES(11,X'66B551E841629507C092E585281C62D3','invoice','default',NULL,'bank','large',NULL,X'7B22616D6F756E74223A323030307D','application/json',1,6749959842794329691,2,1797981657798991,1797895257798991,1797895257798991,0);
INSERT INTO "delivery" VALUES(12,X'A861CD52796E11EFDA7751DC2541FF7B','call','default',NULL,'','hangs',NULL,X'2268616E677322','application/json',1,1643379656769829506,3,1797981657798991,1797895257798991,1797895257798991,0);
INSERT INTO "delivery" VALUES(13,X'9096D204363AF06269B72CAEB8060C5A','call','default',NULL,'','unsure',NULL,X'22756E7375726522','application/json',1,1643379656769829506,3,1797981657798991,1797895257798991,1797895257798991,0);
INSERT INTO "delivery" VALUES(14,X'9148C952A3EAB8977BF3E0A0AE631830','book','default',NULL,'','booked',NULL,X'22626F6F6B656422','application/json',1,8533102851541364628,3,1797981657798991,1797895257798991,1797895257798991,0);
INSERT INTO "delivery" VALUES(15,X'90B011B2D9C87663DD7C308B7E8E5AB2','book','default',NULL,'','lost',NULL,X'226C6F737422','application/json',1,8533102851541364628,3,1797981657803991,1797895257798991,1797895257803991,0);
INSERT INTO "delivery" VALUES(16,X'4B230F487CEBC36E917C60032E1FC5C2','sweep','default',NULL,'','sweep',NULL,X'6E756C6C','application/json',1,6929616854522908126,3,1797981657798991,1797895257798991,1797895257798991,0);
INSERT INTO "delivery" VALUES(17,X'6A27697191113AAE9FD9E81A2621D82C','welcome','default',NULL,'','kept',NULL,X'7B226E616D65223A224B6179227D','application/json',1,6929616854522908126,3,1797981657823444,1797895257823444,1797895257823444,0);
INSERT INTO "delivery" VALUES(18,X'2F179022E1454CDEAF460BB18FD0FA4D','welcome','default',NULL,'','undone',NULL,X'7B226E616D65223A22556E61227D','application/json',1,6929616854522908126,3,1797981657831621,1797895257831621,1797895257831621,0);
INSERT INTO "delivery" VALUES(19,X'86C82CA51C35A06A7C046DD300475409','webhook','acme','shop-7','dst_5ca4ygj9nng8veb3c70ps1hq7q','A-1',1,NULL,'application/json',1,2574771323966617761,8,1798154457927268,1797895257927268,1797895257927268,0);
INSERT INTO "delivery" VALUES(20,X'ABA5A419A7A8A64CF906C6A3DA53F948','webhook','acme','shop-7','dst_5ca4ygj9nng8veb3c70ps1hq7q','2',2,NULL,'application/json',1,2574771323966617761,8,1798154457959961,1797895257959961,1797895257959961,0);
INSERT INTO "delivery" VALUES(21,X'4BBBFED7CBDDA00B6AE1820E502C3138','welcome','default',NULL,'','async',NULL,X'7B226E616D65223A22457665227D','application/json',1,6929616854522908126,3,1797981658007325,1797895258007325,1797895258007325,0);
INSERT INTO "delivery" VALUES(22,X'8979FE2CA3FFBECC9FBB90CBBB0CA68F','webhook','acme','shop-7','dst_5ca4ygj9nng8veb3c70ps1hq7q','4',4,NULL,'application/json',1,2574771323966617761,8,1798154458027803,1797895258027803,1797895258027803,0);
INSERT INTO "delivery" VALUES(23,X'5A2AB72AAB38B51E9675CE3ECDFD361D','welcome','default',NULL,'','cancelled',NULL,X'7B226E616D65223A224379227D','application/json',1,6929616854522908126,3,1797985258580401,1797895258580401,1797898858580401,0);
INSERT INTO "delivery" VALUES(24,X'351DD04E5E2BFBBB1FBEEE0C0B0DEE58','webhook','default',NULL,'dst_6h9ee3vy42dr5gs7nrfpbbrcwb','A-1',5,NULL,'application/json',1,2574771323966617761,8,1798154458936575,1797895258936575,1797895258936575,0);
INSERT INTO "delivery" VALUES(25,X'72CBC9D3A4EA334042DB5F118A2FBF49','invoice','default',NULL,'bank','cli',NULL,X'7B22616D6F756E74223A377D','application/json',1,6929616854522908126,3,1797981659701145,1797895259701145,1797895259701145,0);
INSERT INTO "delivery" VALUES(26,X'EE2ABA87499ADD84F859E35D419595B7','webhook','default',NULL,'dst_6jvw70ra9btcn06eyk08spmnxg','1',6,NULL,'application/json',1,2574771323966617761,8,1798154461946267,1797895261946267,1797895261946267,0);
INSERT INTO "delivery" VALUES(27,X'AC6D84E846C127845501EBD2E5F08782','webhook','default',NULL,'dst_66qckgcg5xkz6ysg8q1rre5xk1','2',7,NULL,'application/json',1,2574771323966617761,8,1798154462159715,1797895262159715,1797895262159715,0);
INSERT INTO "delivery" VALUES(28,X'3063E558FBD359710F3E560722EE0AD6','webhook','default',NULL,'dst_115dyrcp6xpy7tnvev7ekc3mm5','3',8,NULL,'application/json',1,6515097757998237739,8,1798154462363849,1797895262363849,1797895262363849,0);
INSERT INTO "delivery" VALUES(29,X'955CF16D21DC4566FACAF4FBD04A2D5B','webhook','default',NULL,'dst_6jvw70ra9btcn06eyk08spmnxg','4',9,NULL,'application/json',1,2574771323966617761,8,1798154463263890,1797895263263890,1797895263263890,1);
INSERT INTO "delivery" VALUES(30,X'9359270D8A7C0CBD29969D82FF0202F4','welcome','default',NULL,'','later',NULL,X'7B226E616D65223A22446F74227D','application/json',1,6929616854522908126,3,1797985264795535,1797895264795535,1797898864795535,0);
INSERT INTO "delivery" VALUES(31,X'2E84C0ECAB21F7262D4EA876D8496832','welcome','default',NULL,'','tomorrow',NULL,X'7B226E616D65223A22446F74227D','application/json',1,6929616854522908126,3,1797985265428195,1797895265428195,1797898865428195,0);
INSERT INTO "delivery" VALUES(32,X'16445BC172EE89CEB2016872DE00AD6B','die','default',NULL,'','fatal',NULL,X'6E756C6C','application/json',1,6929616854522908126,3,1797981665622760,1797895265622760,1797895265622760,0);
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
INSERT INTO "delivery_state" VALUES(1,4342430186995794832,4287870043866955614,1,2,2,0,0,2,3,1797981657679453,1797895258213419,2,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(2,6477367297005620466,4752527234558892925,0,2,2,0,0,1,3,1797981657713293,1797895257713293,1,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(3,6477367297005620466,4752527234558892925,0,2,2,0,0,1,3,1797981657727481,1797895257727481,1,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(4,6477367297005620466,4752527234558892925,0,2,2,0,0,1,3,1797981657739643,1797895257739643,1,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(5,6477367297005620466,4752527234558892925,0,2,2,0,0,1,3,1797981657747437,1797895257747437,1,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(6,6477367297005620466,4752527234558892925,0,2,2,0,0,1,3,1797981657756837,1797895257756837,1,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(7,6477367297005620466,4752527234558892925,0,2,2,0,0,1,3,1797981657769346,1797895257769346,1,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(8,6477367297005620466,4752527234558892925,0,2,2,0,0,1,3,1797981657779395,1797895257779395,1,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(9,6477367297005620466,6548186649651990779,0,2,3,0,0,1,3,1797981657780204,1797895257780204,1,NULL,NULL,NULL,0,0,0,0,'nothing_to_do');
INSERT INTO "delivery_state" VALUES(10,6477367297005620466,4752527234558892925,0,2,4,0,0,1,3,1797981657798991,1797895257798991,1,NULL,NULL,NULL,0,0,0,0,'policy');
INSERT INTO "delivery_state" VALUES(11,6477367297005620466,1827868901367289324,1,2,4,0,0,2,2,1797981657798991,1797895258095309,2,NULL,NULL,NULL,0,0,0,0,'handler_error');
INSERT INTO "delivery_state" VALUES(12,7795130780499800496,8575715809218839958,0,0,4,0,0,1,3,1797981657798991,1797895257798991,1,NULL,NULL,NULL,0,0,1,0,'handler_timeout');
INSERT INTO "delivery_state" VALUES(13,7795130780499800496,8575715809218839958,0,3,4,0,0,1,3,1797981657798991,1797895257798991,1,NULL,NULL,NULL,0,0,1,0,'handler_error');
INSERT INTO "delivery_state" VALUES(14,3770164952969889,7838953008865676912,1,2,2,0,0,2,3,1797981657798991,1797895258173874,2,NULL,NULL,NULL,0,0,0,0,'confirmed');
INSERT INTO "delivery_state" VALUES(15,3770164952969889,7838953008865676912,1,2,2,0,0,2,3,1797981657803991,1797895258173833,2,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(16,2481073099012120746,8138318144038737675,0,2,2,0,0,1,3,1797981657798991,1797895257798991,1,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(17,4342430186995794832,4287870043866955614,1,2,2,0,0,2,3,1797981657823444,1797895258213425,2,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(18,4342430186995794832,4287870043866955614,1,2,2,0,0,2,3,1797981657831621,1797895258270053,2,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(19,6719790070643480654,6887883245608245587,0,2,2,0,0,1,8,1798154457927268,1797895257927268,1,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(20,6719790070643480654,6887883245608245587,0,2,2,0,0,1,8,1798154457959961,1797895257959961,1,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(21,4342430186995794832,4287870043866955614,1,2,2,0,0,2,3,1797981658007325,1797895258270815,2,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(22,6719790070643480654,6887883245608245587,0,2,2,0,0,1,8,1798154458027803,1797895258027803,1,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(23,4342430186995794832,4287870043866955614,0,2,5,0,0,0,3,1797985258580401,1797898858580401,0,NULL,NULL,NULL,0,0,0,0,NULL);
INSERT INTO "delivery_state" VALUES(24,6719790070643480654,857963457493960342,0,2,2,0,0,1,8,1798154458936575,1797895258936575,1,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(25,6477367297005620466,1827868901367289324,0,0,2,0,0,1,3,1797981659701145,1797895259701145,1,NULL,NULL,NULL,0,0,0,0,'ok');
INSERT INTO "delivery_state" VALUES(26,6719790070643480654,1967910401271838714,0,2,4,0,0,1,8,1798154461946267,1797895261946267,1,NULL,NULL,NULL,0,0,0,0,'gone');
INSERT INTO "delivery_state" VALUES(27,6719790070643480654,2584300113916650996,0,2,4,0,0,1,8,1798154462159715,1797895262159715,1,NULL,NULL,NULL,0,0,0,0,'http_4xx');
INSERT INTO "delivery_state" VALUES(28,6719790070643480654,7916512539025849071,0,2,4,0,0,1,8,1798154462363849,1797895262363849,1,NULL,NULL,NULL,0,0,1,0,'http_gateway');
INSERT INTO "delivery_state" VALUES(29,6719790070643480654,1967910401271838714,0,2,0,1,0,0,8,1798154463263890,1797895263263890,0,NULL,NULL,NULL,0,0,0,0,NULL);
INSERT INTO "delivery_state" VALUES(30,4342430186995794832,4287870043866955614,0,2,5,0,0,0,3,1797985264795535,1797898864795535,0,NULL,NULL,NULL,0,0,0,0,NULL);
INSERT INTO "delivery_state" VALUES(31,4342430186995794832,4287870043866955614,0,2,0,0,0,0,3,1797985265428195,1797898865428195,0,NULL,NULL,NULL,0,0,0,0,NULL);
INSERT INTO "delivery_state" VALUES(32,4763294889409010859,4739331720644178593,0,2,1,0,0,1,3,1797981665622760,1797895265622760,1,5,1797895295931582,1797895265931582,0,0,0,0,NULL);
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
INSERT INTO "destination" VALUES('dst_6h9ee3vy42dr5gs7nrfpbbrcwb','default','hello',NULL,'http://127.0.0.1:29976/204',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpadxqbh6z/second.secret","until":null},{"ref":"file:/tmp/tmpadxqbh6z/hello.secret","until":1797898864042269}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1797895257280751,1797895264050393);
INSERT INTO "destination" VALUES('dst_5ca4ygj9nng8veb3c70ps1hq7q','acme','crm','shop-7','http://127.0.0.1:29976/204',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[["X-Shop","7"]],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpadxqbh6z/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":10}}',NULL,NULL,1797895257859496,1797895258639082);
INSERT INTO "destination" VALUES('dst_6jvw70ra9btcn06eyk08spmnxg','default','gone',NULL,'http://127.0.0.1:29976/410',0,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpadxqbh6z/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',1797895262977408,'410 Gone',1797895261240229,1797895262977408);
INSERT INTO "destination" VALUES('dst_66qckgcg5xkz6ysg8q1rre5xk1','default','strict',NULL,'http://127.0.0.1:29976/404',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpadxqbh6z/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1797895261559659,1797895264422296);
INSERT INTO "destination" VALUES('dst_115dyrcp6xpy7tnvev7ekc3mm5','default','gateway',NULL,'http://127.0.0.1:29976/502',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"hold","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpadxqbh6z/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1797895261775513,1797895261775513);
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
) STRICT;
INSERT INTO "event" VALUES(1,X'3941376278EA61CA06B0568B40630DFC','A-1','order.paid','acme',NULL,'application/json',X'7B226F72646572223A22412D31222C22746F74616C5F63656E7473223A343230307D',X'F0CD2AAC8CA239540D0826543D3BE5DF6EC5EB60A7B57BA916CF259279A2EF90',1,NULL,1797895257927268,1);
INSERT INTO "event" VALUES(2,X'4CEF01C229238AB301BF43E634CA8347','2','order.paid','acme',NULL,'application/json',X'7B226E223A20327D',X'2563503FA3111FA057F9401356D4CFA07C0EAEA63E67679B575951FAAF49A756',1,NULL,1797895257959961,1);
INSERT INTO "event" VALUES(3,X'894F4BB65948D59242CF5E5B929CC347','3','x','acme',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1797895257959961,0);
INSERT INTO "event" VALUES(4,X'06FB829E28BA59066C8D52C5BC610AB9','4','order.sent','acme',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1797895258027803,1);
INSERT INTO "event" VALUES(5,X'A2C0E5330B7A1609BA44102ABA9EDBDE','A-1','order.paid','default',NULL,'application/json',X'7B226F72646572223A2022412D31222C2022746F74616C5F63656E7473223A20343230307D',X'37A3FD74292DCC93108D55E1C53032051924A42898EC99EC3F13DB91711DD440',1,NULL,1797895258936575,1);
INSERT INTO "event" VALUES(6,X'3E0E92840153A8B6804E7B16B1FF3979','1','gone.now','default',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1797895261946267,1);
INSERT INTO "event" VALUES(7,X'4D8A02CCC4F3C859040010ED6B973671','2','strict.now','default',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1797895262159715,1);
INSERT INTO "event" VALUES(8,X'9C2969B24F27C6E55B68A7FCEEE44249','3','gateway.now','default',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1797895262363849,1);
INSERT INTO "event" VALUES(9,X'87EB070B9A4675BBBAE1790B96E6702C','4','gone.later','default',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1797895263263890,1);
CREATE TABLE event_schema (
  event_type TEXT    NOT NULL PRIMARY KEY,
  schema     TEXT    NOT NULL,
  updated_at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO "event_schema" VALUES('order.paid','{"type": "object"}',1797895262496895);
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
) STRICT;
INSERT INTO "identity" VALUES(1,X'EC46822D6B13F7D46953707A443B39E5',X'E26D1AEB4AC9D0C443564C4212EC9B0FBBED508825E0A99CD337E25A02AB7384',1797895257679453);
INSERT INTO "identity" VALUES(2,X'C5F1239EDB39AEC064C643BE3D008EE9',X'1BE28FD3547DEB5E7292CA6D7FD9F3350E414F958807DBD0787B9F306E27D39A',1797895257713293);
INSERT INTO "identity" VALUES(3,X'187AC55C275F3915FF16A316765E488B',X'1BE28FD3547DEB5E7292CA6D7FD9F3350E414F958807DBD0787B9F306E27D39A',1797895257727481);
INSERT INTO "identity" VALUES(4,X'5D75FA4326618FEB44C8ACB50871CC04',X'1BE28FD3547DEB5E7292CA6D7FD9F3350E414F958807DBD0787B9F306E27D39A',1797895257739643);
INSERT INTO "identity" VALUES(5,X'FE9F33D28EC6DC53411B297069873214',X'1BE28FD3547DEB5E7292CA6D7FD9F3350E414F958807DBD0787B9F306E27D39A',1797895257747437);
INSERT INTO "identity" VALUES(6,X'06A89CF6E60189BD840FB8145C0CCB3A',X'1BE28FD3547DEB5E7292CA6D7FD9F3350E414F958807DBD0787B9F306E27D39A',1797895257756837);
INSERT INTO "identity" VALUES(7,X'A40ADCACEB47BB91CA2CE2CE462AC698',X'1BE28FD3547DEB5E7292CA6D7FD9F3350E414F958807DBD0787B9F306E27D39A',1797895257769346);
INSERT INTO "identity" VALUES(8,X'D5DE0671C72BD4895CBABBC0CB547123',X'1BE28FD3547DEB5E7292CA6D7FD9F3350E414F958807DBD0787B9F306E27D39A',1797895257779395);
INSERT INTO "identity" VALUES(9,X'805701A52865C9AFC8BB4309EE96038F',X'504B755D3BC0978387634E124343E65988B75E938F71BAF53D06D80BF1D35F65',1797895257780204);
INSERT INTO "identity" VALUES(10,X'8EA96844F6B9639E177FA65877FE48AC',X'4E919F56AFA3401DD0E7F203CE6AEE59DE2B7B3FEBBBBB6B0A3F2F0DA0EA4A42',1797895257798991);
INSERT INTO "identity" VALUES(11,X'66B551E841629507C092E585281C62D3',X'0073F6F0D525E12C574B3F1FD05EC56A0E53F77E095D2E4FE855BB9F7273F824',1797895257798991);
INSERT INTO "identity" VALUES(12,X'A861CD52796E11EFDA7751DC2541FF7B',X'5825DF51FD4B11D291F296FA842BF9562E4C8C35DA68361282BBC52A91C89F7D',1797895257798991);
INSERT INTO "identity" VALUES(13,X'9096D204363AF06269B72CAEB8060C5A',X'C677CD1C150D443459E7331D093C238DC87E34C83A6443086B021B291FFE6594',1797895257798991);
INSERT INTO "identity" VALUES(14,X'9148C952A3EAB8977BF3E0A0AE631830',X'EEE6E027CCF611C80B1B4C4100049B977FA3EF5350976170FEE96E2DB6DB8AF0',1797895257798991);
INSERT INTO "identity" VALUES(15,X'90B011B2D9C87663DD7C308B7E8E5AB2',X'0458DF3C6882077629FCE4F287C84EDD3E486DAED73C190E27352519AF640EFD',1797895257798991);
INSERT INTO "identity" VALUES(16,X'4B230F487CEBC36E917C60032E1FC5C2',X'6E01FC96E9457CB239382421242165EF8D7AEC40C5AD3474AEF92E59969B6C03',1797895257798991);
INSERT INTO "identity" VALUES(17,X'6A27697191113AAE9FD9E81A2621D82C',X'20B323805036C6920521DCE8905F25BF950B4E437238DDDCF03EC23F20F10D0B',1797895257823444);
INSERT INTO "identity" VALUES(18,X'2F179022E1454CDEAF460BB18FD0FA4D',X'C00858AA4745B83F51EC456973DB758DC813841D137294F3E0CAFA8888D91BD0',1797895257831621);
INSERT INTO "identity" VALUES(19,X'86C82CA51C35A06A7C046DD300475409',X'F0CD2AAC8CA239540D0826543D3BE5DF6EC5EB60A7B57BA916CF259279A2EF90',1797895257927268);
INSERT INTO "identity" VALUES(20,X'ABA5A419A7A8A64CF906C6A3DA53F948',X'2563503FA3111FA057F9401356D4CFA07C0EAEA63E67679B575951FAAF49A756',1797895257959961);
INSERT INTO "identity" VALUES(21,X'4BBBFED7CBDDA00B6AE1820E502C3138',X'0327C9BC6737FF234EFFF00C8191D0EEC9251A44359F5D803408B99FB041E1A3',1797895258007325);
INSERT INTO "identity" VALUES(22,X'8979FE2CA3FFBECC9FBB90CBBB0CA68F',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1797895258027803);
INSERT INTO "identity" VALUES(23,X'5A2AB72AAB38B51E9675CE3ECDFD361D',X'51262D2AB92C16A1924004035CE30560436373C32E5E2502E211A1F0E185664D',1797895258580401);
INSERT INTO "identity" VALUES(24,X'351DD04E5E2BFBBB1FBEEE0C0B0DEE58',X'37A3FD74292DCC93108D55E1C53032051924A42898EC99EC3F13DB91711DD440',1797895258936575);
INSERT INTO "identity" VALUES(25,X'72CBC9D3A4EA334042DB5F118A2FBF49',X'54189215E08BE972CD030F624622F2A895A3395363744010CD28E1EFA19755C8',1797895259701145);
INSERT INTO "identity" VALUES(26,X'EE2ABA87499ADD84F859E35D419595B7',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1797895261946267);
INSERT INTO "identity" VALUES(27,X'AC6D84E846C127845501EBD2E5F08782',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1797895262159715);
INSERT INTO "identity" VALUES(28,X'3063E558FBD359710F3E560722EE0AD6',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1797895262363849);
INSERT INTO "identity" VALUES(29,X'955CF16D21DC4566FACAF4FBD04A2D5B',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1797895263263890);
INSERT INTO "identity" VALUES(30,X'9359270D8A7C0CBD29969D82FF0202F4',X'576084B7D7B0658BE78C1DBA9F5D04DD1BD9633EEC485433A08F35CE6305FDD7',1797895264795535);
INSERT INTO "identity" VALUES(31,X'2E84C0ECAB21F7262D4EA876D8496832',X'576084B7D7B0658BE78C1DBA9F5D04DD1BD9633EEC485433A08F35CE6305FDD7',1797895265428195);
INSERT INTO "identity" VALUES(32,X'16445BC172EE89CEB2016872DE00AD6B',X'6E01FC96E9457CB239382421242165EF8D7AEC40C5AD3474AEF92E59969B6C03',1797895265622760);
CREATE TABLE ledger (
  one         INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  environment TEXT    NOT NULL,
  created_at  INTEGER NOT NULL,
  registry    INTEGER NOT NULL DEFAULT 0   -- another random number with every change of the registry
) STRICT;
INSERT INTO "ledger" VALUES(1,'development',1797895256694703,2025194707957988590);
CREATE TABLE policy (
  version INTEGER NOT NULL PRIMARY KEY,    -- derived from the spec
  spec    TEXT    NOT NULL
) STRICT;
INSERT INTO "policy" VALUES(1643379656769829506,'{"base":1000,"cap":10000,"factor":2.0,"floor":0,"jitter":"full","max_age":86400000000,"max_attempts":3,"on_unknown":"hold","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(2574771323966617761,'{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(6515097757998237739,'{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"hold","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(6749959842794329691,'{"base":1,"cap":1,"factor":2.0,"floor":0,"jitter":"full","max_age":86400000000,"max_attempts":2,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(6929616854522908126,'{"base":1000,"cap":10000,"factor":2.0,"floor":0,"jitter":"full","max_age":86400000000,"max_attempts":3,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(8533102851541364628,'{"base":1000,"cap":10000,"factor":2.0,"floor":0,"jitter":"full","max_age":86400000000,"max_attempts":3,"on_unknown":"confirm","retry_after_cap":86400000000}');
CREATE TABLE receiver_duplicate (
  destination TEXT    NOT NULL PRIMARY KEY,
  count       INTEGER NOT NULL CHECK (count >= 1)
) STRICT, WITHOUT ROWID;
CREATE TABLE rejection (
  code  TEXT    NOT NULL PRIMARY KEY,      -- the error's code
  count INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO "rejection" VALUES('invalid_input',2);
INSERT INTO "rejection" VALUES('payload_invalid',1);
INSERT INTO "rejection" VALUES('unknown_handler',1);
CREATE TABLE repeat (
  seq      INTEGER NOT NULL,
  number   INTEGER NOT NULL,
  at       INTEGER NOT NULL,
  decided  TEXT    NOT NULL CHECK (decided IN ('duplicate', 'conflict')),
  path     TEXT    NOT NULL,
  producer TEXT    NOT NULL,
  PRIMARY KEY (seq, number)
) STRICT, WITHOUT ROWID;
INSERT INTO "repeat" VALUES(1,1,1797895257706211,'duplicate','library','shop-host:26607');
INSERT INTO "repeat" VALUES(1,2,1797895257783648,'conflict','library','shop-host:26607');
INSERT INTO "repeat" VALUES(19,1,1797895257947613,'duplicate','library','shop-host:26607');
INSERT INTO "repeat" VALUES(19,2,1797895257981598,'conflict','library','shop-host:26607');
INSERT INTO "repeat" VALUES(24,1,1797895259239893,'duplicate','cli','cli:ann');
INSERT INTO "repeat" VALUES(24,2,1797895259474505,'conflict','cli','cli:ann');
CREATE TABLE repeat_count (
  seq        INTEGER NOT NULL PRIMARY KEY,
  duplicates INTEGER NOT NULL DEFAULT 0,
  conflicts  INTEGER NOT NULL DEFAULT 0
) STRICT;
INSERT INTO "repeat_count" VALUES(1,1,1);
INSERT INTO "repeat_count" VALUES(19,1,1);
INSERT INTO "repeat_count" VALUES(24,1,1);
CREATE TABLE schema_migration (
  version    INTEGER NOT NULL PRIMARY KEY,
  name       TEXT    NOT NULL,
  digest     TEXT    NOT NULL,
  breaking   INTEGER NOT NULL,
  applied_at INTEGER NOT NULL
) STRICT;
INSERT INTO "schema_migration" VALUES(1,'ledger','1824621a45ca1b823b483d23ee67c330a32390f8784c2f60917694f881c13484',0,1797895256694703);
CREATE TABLE subscription (
  destination_id TEXT NOT NULL,
  filter         TEXT NOT NULL,
  PRIMARY KEY (destination_id, filter)
) STRICT, WITHOUT ROWID;
INSERT INTO "subscription" VALUES('dst_115dyrcp6xpy7tnvev7ekc3mm5','gateway.*');
INSERT INTO "subscription" VALUES('dst_5ca4ygj9nng8veb3c70ps1hq7q','order.*');
INSERT INTO "subscription" VALUES('dst_66qckgcg5xkz6ysg8q1rre5xk1','strict.*');
INSERT INTO "subscription" VALUES('dst_6h9ee3vy42dr5gs7nrfpbbrcwb','order.*');
INSERT INTO "subscription" VALUES('dst_6jvw70ra9btcn06eyk08spmnxg','gone.*');
CREATE TABLE swept (delivery);
INSERT INTO "swept" VALUES('dlv_2b4c7mgz7brdq92z300cq1zhe2');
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
INSERT INTO "transition" VALUES(1,23,1797895258607214,'cancelled',0,0,NULL,'ann','a mistake');
INSERT INTO "transition" VALUES(2,30,1797895264969395,'cancelled',0,0,NULL,'ann','no longer wanted');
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
INSERT INTO "worker" VALUES(1,'wrk_9f2b48b1a13abcf0','shop-host',26607,'0.1.0','[["book", 1], ["call", 1], ["die", 1], ["invoice", 1], ["sweep", 1], ["webhook", 1], ["welcome", 1]]',1797895258051233,1797895258337631,1797895258337631);
INSERT INTO "worker" VALUES(2,'wrk_7677859bbd4ed15e','shop-host',26607,'0.1.0','[["book", 1], ["call", 1], ["die", 1], ["invoice", 1], ["sweep", 1], ["webhook", 1], ["welcome", 1]]',1797895258383675,1797895258395815,1797895258395815);
INSERT INTO "worker" VALUES(3,'wrk_d0446d69892d5513','shop-host',26735,'0.1.0','[["book", 1], ["call", 1], ["die", 1], ["invoice", 1], ["sweep", 1], ["webhook", 1], ["welcome", 1]]',1797895260003621,1797895260162146,1797895260162146);
INSERT INTO "worker" VALUES(4,'wrk_f03756f791d21b56','shop-host',26898,'0.1.0','[["book", 1], ["call", 1], ["die", 1], ["invoice", 1], ["sweep", 1], ["webhook", 1], ["welcome", 1]]',1797895262809605,1797895263037031,1797895263037031);
INSERT INTO "worker" VALUES(5,'wrk_a90d8a1f1844cf4a','shop-host',27043,'0.1.0','[["book", 1], ["call", 1], ["die", 1], ["invoice", 1], ["sweep", 1], ["webhook", 1], ["welcome", 1]]',1797895265927700,1797895265927700,NULL);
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
CREATE TRIGGER delivery_state_no_delete BEFORE DELETE ON delivery_state
BEGIN SELECT RAISE(ABORT, 'redrive: a delivery is always in exactly one disposition'); END;
CREATE TRIGGER attempt_no_update BEFORE UPDATE ON attempt
BEGIN SELECT RAISE(ABORT, 'redrive: attempt is append-only'); END;
CREATE TRIGGER attempt_no_delete BEFORE DELETE ON attempt
BEGIN SELECT RAISE(ABORT, 'redrive: attempt is append-only'); END;
CREATE TRIGGER generation_no_update BEFORE UPDATE ON generation
BEGIN SELECT RAISE(ABORT, 'redrive: generation is append-only'); END;
CREATE TRIGGER generation_no_delete BEFORE DELETE ON generation
BEGIN SELECT RAISE(ABORT, 'redrive: generation is append-only'); END;
CREATE TRIGGER transition_no_update BEFORE UPDATE ON transition
BEGIN SELECT RAISE(ABORT, 'redrive: transition is append-only'); END;
CREATE TRIGGER transition_no_delete BEFORE DELETE ON transition
BEGIN SELECT RAISE(ABORT, 'redrive: transition is append-only'); END;
CREATE TRIGGER event_no_update BEFORE UPDATE ON event
BEGIN SELECT RAISE(ABORT, 'redrive: event is append-only'); END;
CREATE TRIGGER event_no_delete BEFORE DELETE ON event
BEGIN SELECT RAISE(ABORT, 'redrive: event is append-only'); END;
CREATE TRIGGER delivery_no_update BEFORE UPDATE ON delivery
BEGIN SELECT RAISE(ABORT, 'redrive: delivery is insert-only'); END;
CREATE TRIGGER delivery_no_delete BEFORE DELETE ON delivery
BEGIN SELECT RAISE(ABORT, 'redrive: delivery is insert-only'); END;
CREATE TRIGGER identity_no_update BEFORE UPDATE ON identity
BEGIN SELECT RAISE(ABORT, 'redrive: identity is insert-only'); END;
CREATE TRIGGER identity_no_delete BEFORE DELETE ON identity
BEGIN SELECT RAISE(ABORT, 'redrive: identity is insert-only'); END;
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
CREATE TRIGGER dead_letter_no_delete BEFORE DELETE ON dead_letter
BEGIN SELECT RAISE(ABORT, 'redrive: dead_letter is evidence'); END;
CREATE TRIGGER repeat_no_update BEFORE UPDATE ON repeat
BEGIN SELECT RAISE(ABORT, 'redrive: repeat is append-only'); END;
CREATE TRIGGER repeat_no_delete BEFORE DELETE ON repeat
BEGIN SELECT RAISE(ABORT, 'redrive: repeat is append-only'); END;
COMMIT;
PRAGMA application_id = 1919185526;
PRAGMA user_version = 1;
