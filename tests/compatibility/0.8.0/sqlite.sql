BEGIN TRANSACTION;
CREATE TABLE alert_group (
  name       TEXT NOT NULL PRIMARY KEY,
  state      TEXT NOT NULL,                   -- JSON
  notice     TEXT,                            -- JSON: the group's latest notice
  notice_seq INTEGER                          -- the job that sends it
) STRICT;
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
  excerpt     TEXT, location TEXT, message TEXT, stack INTEGER,
  PRIMARY KEY (seq, fence)
) STRICT, WITHOUT ROWID;
INSERT INTO "attempt" VALUES(3,1,0,1,1,1798695894887054,1798695894972148,67288,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(4,1,0,1,3,1798695898894883,1798695898934766,20641,'delivered','ok',200,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(5,1,0,1,3,1798695898883283,1798695898894883,1988,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(6,1,0,1,3,1798695898894883,1798695898918851,1980,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(7,1,0,1,4,1798695899738566,1798695899751798,4942,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:31 in charge',NULL,3730223262684291960);
INSERT INTO "attempt" VALUES(7,2,1,1,6,1798695900158531,1798695900161507,515,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(8,1,0,1,4,1798695899757472,1798695899767811,1847,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:31 in charge',NULL,3730223262684291960);
INSERT INTO "attempt" VALUES(10,1,0,1,6,1798695900112292,1798695900121848,2062,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(11,1,0,1,6,1798695900128479,1798695900139209,384,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(12,1,0,1,6,1798695900139209,1798695900142873,532,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(13,1,0,1,7,1798695900677731,1798695900697150,5267,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:31 in charge',NULL,3730223262684291960);
INSERT INTO "attempt" VALUES(13,2,1,1,9,1798695901428521,1798695901433541,874,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(14,1,0,1,7,1798695900702133,1798695900709348,1154,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:31 in charge',NULL,3730223262684291960);
INSERT INTO "attempt" VALUES(16,1,0,1,9,1798695901386338,1798695901390986,967,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(17,1,0,1,9,1798695901390986,1798695901398433,1893,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(18,1,0,1,9,1798695901398433,1798695901402838,834,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(19,1,0,1,10,1798695902079284,1798695902105430,14038,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(20,1,0,1,11,1798695902301063,1798695902315967,9489,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(21,1,0,1,12,1798695902484184,1798695902502333,15084,'permanent','gone',410,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(22,1,0,1,12,1798695902564412,1798695902570746,2939,'delivered','ok',200,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(23,1,0,1,14,1798695903421357,1798695903478884,46752,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(24,1,0,1,15,1798695903767824,1798695903784367,9367,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(25,1,0,1,16,1798695903951085,1798695903969676,14959,'permanent','gone',410,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(26,1,0,1,16,1798695904031698,1798695904038845,3144,'delivered','ok',200,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(27,1,0,1,19,1798695904792828,1798695904803124,6910,'delivered','ok',200,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(28,1,0,1,18,1798695904607626,1798695904626125,9854,'delivered','ok',200,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(29,1,0,1,20,1798695904903592,1798695904912674,5897,'delivered','ok',200,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(30,1,0,1,20,1798695904914983,1798695904918684,431,'permanent','payload_invalid',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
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
, role TEXT, source TEXT, tenant TEXT) STRICT;
INSERT INTO "audit" VALUES(1,1798695892979793,'redrive','endpoint.template','endpoints',NULL,NULL,'{"policy": {"max_attempts": 24, "max_age": "604800000000us", "base": "5000000us", "factor": 4.0, "cap": "28800000000us", "floor": "1000000us", "jitter": "equal", "retry_after_cap": "86400000000us", "on_unknown": "retry", "count_throttled": false}, "timeouts": {"dns": 5.0, "connect": 5.0, "tls": 5.0, "first_byte": 15.0, "total": 30.0}, "proxy": null, "proxy_authorization": null, "ca_file": null, "signatures": ["standard"], "overrides": [["3xx", "retryable"], ["400-409", "retryable"], ["411-499", "retryable"]], "certificate": "retryable", "excerpt": 500, "max_endpoints": 20, "resend_limit": "60/min", "recover_limit": "10/h", "recover_pace": "20/s", "recover_window": "2592000000000us", "change_limit": "60/min", "notify": null, "notify_destination": "jobs", "failing_after": "900000000us", "disable_after": "432000000000us"}',X'AE45F68683E3962F894298C6F904834797A0A6B1BD1BF7EB820C14F0CC34AB98',NULL,NULL,'');
INSERT INTO "audit" VALUES(2,1798695892984848,'library','destination.add','dst_13zs1sdzdww719fkabe4584de9',NULL,NULL,'{"url": "http://127.0.0.1:11732/...", "secrets": ["stored:secret-1"], "overrides": ["3xx=retryable", "400-409=retryable", "411-499=retryable"], "certificate": "retryable", "allow_http": true, "excerpt": 500}',X'4B65EA4AFE3374AA2E9A9CF8A2C6460CEDE978C91F1D7D4AA654D889E593941C',NULL,NULL,'umbrella');
INSERT INTO "audit" VALUES(3,1798695893048939,'library','schedule.created','schedule umbrella/hourly',NULL,NULL,'{"handler": "webhook", "timing": "every 1h", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 0, "event_type": "stock.count", "destination": "dst_13zs1sdzdww719fkabe4584de9", "version": null}',X'C32A7CA5BE8B388A40A8180CE8CFEF8E03BAA9262549E0CAF4DBC174204988A6',NULL,NULL,'umbrella');
INSERT INTO "audit" VALUES(4,1798695893052510,'library','token.created','token inherited',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-03-31T05:44:53.052510Z"}',X'24CE6F652DCB6793FDC0BDAC6805472543D303A758396B80C221AB43EDA80CD3',NULL,NULL,'');
INSERT INTO "audit" VALUES(5,1798695893400482,'ann','ledger.renamed','ledger','launch','prototype','production',X'A56AF3AE63B79D4202DE9AD07DF7F28C99409A3020DD77BEC044355849F33D38','admin','cli','');
INSERT INTO "audit" VALUES(6,1798695894000931,'ann','ledger.adoption_started','ledger','refresh',NULL,'{"environment": "development", "deliveries": 2, "batches": 0, "replays": 0, "schedules": 1, "destinations": 1, "tokens": 1, "sweeps": 0, "after_delete_jobs": 0, "archives": 0}',X'8817AD3DC9CAFD590363BAED11BBC18166865D8CC65B7D37735D36EA0CE62A66','admin','cli','');
INSERT INTO "audit" VALUES(7,1798695894046283,'ann','ledger.adopted','ledger','refresh','production','development',X'409693D764C04889400BF662127EFE855B69E836D7062BF3B7EBC5495FA1D2F2','admin','cli','');
INSERT INTO "audit" VALUES(8,1798695896020942,'ann','limit.set','destination dst_4xb4h0g43crfap3kd1v7e90t19',NULL,NULL,'{"concurrency": 10, "weight": 1, "when_full": "refuse"}',X'4DBAA052F6E51E1AB7029526E5511C4530413D8A1CC6616CB87375093C7CB676','admin','cli',' unknown');
INSERT INTO "audit" VALUES(9,1798695896020942,'ann','destination.add','dst_4xb4h0g43crfap3kd1v7e90t19',NULL,NULL,'{"url": "http://127.0.0.1:11732/...", "event_types": ["jobs.**"], "certificate": "retryable", "allow_http": true}',X'23B511576707655E8248D0C9E0E40069BAAE3789F51411D8660B450C75398A71','admin','cli',' unknown');
INSERT INTO "audit" VALUES(10,1798695896507765,'ann','destination.add','dst_53rtk89t043twq8wjfwzt3wbfs',NULL,NULL,'{"url": "http://127.0.0.1:11732/...", "event_types": ["**"], "allow_http": true}',X'369B6B7A11494477B4D20576F73D1FBE6CDFE62C8B3EB0BF83DA343A72E65C41','admin','cli','globex');
INSERT INTO "audit" VALUES(11,1798695896999312,'ann','destination.add','dst_5hjegbebtg3ypstc2ypyz12063',NULL,NULL,'{"url": "http://127.0.0.1:11732/...", "event_types": ["task.*"], "allow_http": true, "channels": ["project-1"]}',X'58CEE740CF06DF03A6E6907C0175D5A2D426F1E7287F7ACD3A3ACD6F25BD681B','admin','cli','hooli');
INSERT INTO "audit" VALUES(12,1798695897492827,'ann','event_type.schema','order.paid version 2',NULL,NULL,'{"required": ["total"]}',X'65881A59203824A72746754E7095E38E829364D8FCB034C0AEF3CEA03146AA4B','admin','cli','');
INSERT INTO "audit" VALUES(13,1798695899024765,'redrive','sweep.delete_history','sweep notes:2026-01-01T00:00Z',NULL,NULL,'{"deleted": 1}',X'2277931A5739C93DE81D780B8D16E6A874FED836F8C4C589F81EB6AF614E339E',NULL,NULL,'');
INSERT INTO "audit" VALUES(14,1798695899839049,'library','gate.paused','handler charge','outage',NULL,'{"age": "run", "pause": 1, "until": "2026-12-31T07:44:59.839049Z"}',X'FD30605DED710C5D49B3DA5A6AD4F2AFB63F2E29C6C21554A6A783D4455403F8',NULL,NULL,'');
INSERT INTO "audit" VALUES(15,1798695899959782,'library','deliveries.cancelled','dlv_3226tb7yqb1377gcxfy7h2ms7x','withdrawn',NULL,'{"deliveries": 1, "selection": {"tenant": "acme", "handler": "charge"}}',X'40A11C0334EAE758F2F2C8F6B2A3C89FA2D154D71FA6BD3E40E9A87D0602D384',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(16,1798695899966637,'library','gate.resumed','handler charge','fixed','{"age": "run", "pause": 1, "until": "2026-12-31T07:44:59.839049Z", "placed_by": "library"}',NULL,X'34DCF44DA66205F537DB1B32BE04150394264A92914F6E664C3B7C231D66D77E',NULL,NULL,'');
INSERT INTO "audit" VALUES(17,1798695899981391,'library','dead.corrected','dlv_72pyft46r98e9kqg55889qa6gq','typo',NULL,'{"delivery": "dlv_0s3frcnhdkr1q4rdhht4vbgvc4"}',X'A0E1F151ED491FCA6FB53E51505483D82780A112C2A39921229EF7ED94237FEB',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(18,1798695900016841,'library','redrive.plan','rdr_4j25v722yb0m40gsh6vnh780ac','fixed',NULL,'{"digest": "c01837a9f9f7495f9e0925a22adf619054edbe0fe6942453df5db74fb73022b8", "selected": 1, "rate": "10/s", "canary": 20}',X'BFF7F60E5E60F3FA51C78D6965CD33EDED570B27FC50B874DAC9ED4CFF77C603',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(19,1798695900016841,'library','redrive.start','rdr_4j25v722yb0m40gsh6vnh780ac','fixed',NULL,'{"digest": "c01837a9f9f7495f9e0925a22adf619054edbe0fe6942453df5db74fb73022b8", "rate": "10/s"}',X'B09479B6AF44ED0A1EE90BE658CC2663591275D1256E1F5B4307BC5DBCAB404E',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(20,1798695900035571,'library','recovery.started','recovery 84a0a64bd87b2732','fixed',NULL,'{"selection": {"tenant": "acme", "handler": "charge"}, "retried": 0, "replay": "rdr_4j25v722yb0m40gsh6vnh780ac", "lifted": [], "breakers": [], "left_out": 0, "newly_dead": 0}',X'98AF4E6D7D5EFE5D8AEE7883745CD6E632482B7744A4CC5EC2739F324749C0AD',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(21,1798695900171685,'redrive','redrive.done','rdr_4j25v722yb0m40gsh6vnh780ac',NULL,NULL,'{"digest": "c01837a9f9f7495f9e0925a22adf619054edbe0fe6942453df5db74fb73022b8", "selected": 1, "skipped": 0, "delivered": 1, "failed": 0}',X'ED4434D2CDE252D87AA7D55C4A86279E1F358467649E818A739306706411F7BE',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(22,1798695900559739,'library','token.created','token verbs',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-03-31T05:45:00.559739Z"}',X'BD672C6B1E19F738E7562507832B22468C802EDB55B4EE2D132E3365CFA0F0D5',NULL,NULL,'');
INSERT INTO "audit" VALUES(23,1798695900935543,'verbs','gate.paused','handler charge','outage',NULL,'{"age": "run", "pause": 2, "until": "2026-12-31T07:45:00.935543Z"}',X'C50120038915AF749BE2592578FFA6DAE35767219A3C36A825D444BA0AC59973','admin','api','');
INSERT INTO "audit" VALUES(24,1798695901159065,'verbs','deliveries.cancelled','dlv_0m5945e3d77fxwjq787yt0jrna','withdrawn',NULL,'{"deliveries": 1, "selection": {"tenant": "initech", "handler": "charge"}}',X'E2747C365AE1307215D6E5B6E787F01A4BF01F87608BA06AF4C9AC210BDD69BF','admin','api','initech');
INSERT INTO "audit" VALUES(25,1798695901182421,'verbs','gate.resumed','handler charge','fixed','{"age": "run", "pause": 2, "until": "2026-12-31T07:45:00.935543Z", "placed_by": "verbs"}',NULL,X'B7E7A75DDE4DBBFD3E512804C4D433145B2151ACB03227CC933CDEBFFEE38A09','admin','api','');
INSERT INTO "audit" VALUES(26,1798695901215219,'verbs','dead.corrected','dlv_2zpzerfk0engnthk3pz1hs1xgq','typo',NULL,'{"delivery": "dlv_3mqt3xxf1g3t9937nk31h4mcdm"}',X'526C8A29845F3DBA637BF07C091308064D23037B0E7204ECDC30F35808189C2B','admin','api','initech');
INSERT INTO "audit" VALUES(27,1798695901288542,'verbs','redrive.plan','rdr_6kb8y68m610mtvwr0tqcm5crry','fixed',NULL,'{"digest": "6fd7ca9ac3b02bc2ff5d8db782737986895f554025d406226958303e2ebdc1e4", "selected": 1, "rate": "10/s", "canary": 20}',X'350B88AAE45FCC47F6975875502659A41E405247D1E026DD058AB5C7399B8790','admin','api','initech');
INSERT INTO "audit" VALUES(28,1798695901288542,'verbs','redrive.start','rdr_6kb8y68m610mtvwr0tqcm5crry','fixed',NULL,'{"digest": "6fd7ca9ac3b02bc2ff5d8db782737986895f554025d406226958303e2ebdc1e4", "rate": "10/s"}',X'29A23979856D3B228335CBF922F0F6A3BABAA5838285E0C82D34F7D74554986D','admin','api','initech');
INSERT INTO "audit" VALUES(29,1798695901311890,'verbs','recovery.started','recovery 68cd821295011294','fixed',NULL,'{"selection": {"tenant": "initech", "handler": "charge"}, "retried": 0, "replay": "rdr_6kb8y68m610mtvwr0tqcm5crry", "lifted": [], "breakers": [], "left_out": 0, "newly_dead": 0}',X'D8A8ED71E3C4130FBE73B88AFDA1BAA3649B81D289D886BE518F597EB16C70C5','admin','api','initech');
INSERT INTO "audit" VALUES(30,1798695901454114,'redrive','redrive.done','rdr_6kb8y68m610mtvwr0tqcm5crry',NULL,NULL,'{"digest": "6fd7ca9ac3b02bc2ff5d8db782737986895f554025d406226958303e2ebdc1e4", "selected": 1, "skipped": 0, "delivered": 1, "failed": 0}',X'ACE2FDA0F547E4FC79833BA327D74B620956FF8272E518042C405008666FB67E',NULL,NULL,'initech');
INSERT INTO "audit" VALUES(31,1798695901927692,'library','destination.add','dst_29b8rvwkgv6fzx79sh856yx0cs',NULL,NULL,'{"url": "http://127.0.0.1:11732/...", "event_types": ["task.*"], "secrets": ["stored:secret-1"], "overrides": ["3xx=retryable", "400-409=retryable", "411-499=retryable"], "certificate": "retryable", "allow_http": true, "excerpt": 500, "channels": ["project-1"]}',X'09FE3F886EB5ACEE9374B79B65F74D2A4D42AA33978F134DF64C48230CD3AC0B',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(32,1798695901971228,'library','endpoint.secret_revealed','dst_29b8rvwkgv6fzx79sh856yx0cs',NULL,NULL,NULL,X'DED92D78BD601D560EA5B4E8565B88ABF41F063726CF24AAD6D43889F19336B6',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(33,1798695902206136,'library','redrive.plan','rdr_75tnmnhg1hymmr8f5nm42f1p8d','restored',NULL,'{"digest": "e1f562f04f1b62e077453b48430f5e418a3f5f5fdbcb213a755970ca99d2860c", "selected": 1, "rate": "10/s", "canary": 20}',X'3B907F1664C49294E8EE33A171D9C21A83582E6DB982493AB96DBA9018738E4C',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(34,1798695902206136,'library','redrive.start','rdr_75tnmnhg1hymmr8f5nm42f1p8d','restored',NULL,'{"digest": "e1f562f04f1b62e077453b48430f5e418a3f5f5fdbcb213a755970ca99d2860c", "rate": "10/s"}',X'B4C693F984F6CE9E714FD2A1C17048AD5986839C4EACDB59522C9991536C5F08',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(35,1798695902339667,'redrive','redrive.done','rdr_75tnmnhg1hymmr8f5nm42f1p8d',NULL,NULL,'{"digest": "e1f562f04f1b62e077453b48430f5e418a3f5f5fdbcb213a755970ca99d2860c", "selected": 1, "skipped": 0, "delivered": 1, "failed": 0}',X'645F875DBD79F2047878643A047F84628911613CDBA987BDC56C361ACBE9004E',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(36,1798695902439506,'library','destination.add','dst_1n7b4kaacpzdcjz62nej2wajps',NULL,NULL,'{"url": "http://127.0.0.1:11732/...", "event_types": ["order.paid"], "secrets": ["stored:secret-1"], "overrides": ["3xx=retryable", "400-409=retryable", "411-499=retryable"], "certificate": "retryable", "allow_http": true, "excerpt": 500}',X'9D27E92178F116EED3EFC40C12EBC2B4FAE3D58C11829D9DC7CBA14F9E1BE773',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(37,1798695902495875,'redrive','destination.disable','dst_1n7b4kaacpzdcjz62nej2wajps','410 Gone','enabled','disabled',X'F47A53CB107DC830BA6A837FF3D972EAC9ECCAD177FF73B06E1799D69F44E248',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(38,1798695903203191,'library','token.created','token endpoints',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-03-31T05:45:03.203191Z"}',X'FF47CA60410AF340AED0B8F1A406F9FB2848B863E4BFFF9A32B7D03C26AFDDDB',NULL,NULL,'');
INSERT INTO "audit" VALUES(39,1798695903220783,'endpoints','destination.add','dst_1zyfkk2z8vddtywyx4zg7rsgw8',NULL,NULL,'{"url": "http://127.0.0.1:11732/...", "event_types": ["task.*"], "secrets": ["stored:secret-1"], "overrides": ["3xx=retryable", "400-409=retryable", "411-499=retryable"], "certificate": "retryable", "allow_http": true, "excerpt": 500, "channels": ["project-1"]}',X'12FDD1693735A0A2A7E44009491F5638CC5F087216CC7F67C3C5E086BFFC304C','admin','api','initech');
INSERT INTO "audit" VALUES(40,1798695903277250,'endpoints','endpoint.secret_revealed','dst_1zyfkk2z8vddtywyx4zg7rsgw8',NULL,NULL,NULL,X'76465E588F3C5C0F49CE0F450DA758FFD33FC882C0443A3FA524D8EDCED6116E','admin','api','initech');
INSERT INTO "audit" VALUES(41,1798695903678582,'endpoints','redrive.plan','rdr_1f3z6dq605n37xzk900zcera3q','restored',NULL,'{"digest": "72aef6a26eea379e2a9388de99e4bb04a9c1119bddc1bfbc760d094986e9910b", "selected": 1, "rate": "10/s", "canary": 20}',X'D0B78CFB8C058606B81FE7EEDD95E1ADF0216282CD6EFF1A349CF24AE2849759','admin','api','initech');
INSERT INTO "audit" VALUES(42,1798695903678582,'endpoints','redrive.start','rdr_1f3z6dq605n37xzk900zcera3q','restored',NULL,'{"digest": "72aef6a26eea379e2a9388de99e4bb04a9c1119bddc1bfbc760d094986e9910b", "rate": "10/s"}',X'164B536E32261CDA37547F4559F765A56BE7B354BB6BBD5D66DDF54DE06B6801','admin','api','initech');
INSERT INTO "audit" VALUES(43,1798695903812633,'redrive','redrive.done','rdr_1f3z6dq605n37xzk900zcera3q',NULL,NULL,'{"digest": "72aef6a26eea379e2a9388de99e4bb04a9c1119bddc1bfbc760d094986e9910b", "selected": 1, "skipped": 0, "delivered": 1, "failed": 0}',X'C69D0F8FEB168770526261BB56221EE71C22BC66207CD23390121C1FF040FE88',NULL,NULL,'initech');
INSERT INTO "audit" VALUES(44,1798695903890026,'endpoints','destination.add','dst_5swxrvtv9krs46m9zxpw1xsk83',NULL,NULL,'{"url": "http://127.0.0.1:11732/...", "event_types": ["order.paid"], "secrets": ["stored:secret-1"], "overrides": ["3xx=retryable", "400-409=retryable", "411-499=retryable"], "certificate": "retryable", "allow_http": true, "excerpt": 500}',X'9B92A9A8D2843C1AC8F6851A037875DDEBDC3896BA4A5895748D1645519C1D1F','admin','api','initech');
INSERT INTO "audit" VALUES(45,1798695903961367,'redrive','destination.disable','dst_5swxrvtv9krs46m9zxpw1xsk83','410 Gone','enabled','disabled',X'454FC624FCCD5EAB10D228845556F560AD09E8FD624B89F20DA2108255D16701',NULL,NULL,'initech');
INSERT INTO "audit" VALUES(46,1798695904475104,'library','token.created','token jobs',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-03-31T05:45:04.475104Z"}',X'E50C63406622421E0014E2E0470A65356CDFDA8B9E2BE5D7B53D32163C868F5D',NULL,NULL,'');
INSERT INTO "audit" VALUES(47,1798695904507085,'jobs','gate.paused','handler http/jobs.receipt','bad deploy',NULL,'{"age": "run", "pause": 3, "until": null}',X'7B2527573CE5DA43A7ADD16B570891B57A5FA03D87181A84A60D2834FB922492','admin','api','');
INSERT INTO "audit" VALUES(48,1798695904739260,'jobs','gate.resumed','handler http/jobs.receipt','fixed','{"age": "run", "pause": 3, "until": null, "placed_by": "jobs"}',NULL,X'1209A755EAB1456584D3A93A719EC1DDC635B6206EC91CA5C6775C4B969DF6E6','admin','api','');
INSERT INTO "audit" VALUES(49,1798695904984211,'jobs','deliveries.cancelled','dlv_6xtpzpr1499y5fs575f6xbp72t','cancelled by key',NULL,'{"deliveries": 1, "selection": {"ids": 1}}',X'12BE333DFA64769972186C2D2B63CF2AA616A012161D526592A2753508DCD88B','admin','api','globex');
CREATE TABLE batch (
  batch         INTEGER NOT NULL PRIMARY KEY,
  batch_id      BLOB    NOT NULL UNIQUE CHECK (length(batch_id) = 16),
  tenant        TEXT    NOT NULL,
  key           TEXT,              -- null if the batch has no idempotency key
  handler       TEXT,              -- of the first member
  digest        BLOB    NOT NULL,  -- of the first members and the callbacks, to detect a reused key
  created_at    INTEGER NOT NULL,
  completed_at  INTEGER,           -- when all members were first seen to be finished
  succeeded_at  INTEGER,
  cancelled_at  INTEGER,
  cancelled_by  TEXT,
  cancel_reason TEXT,
  closed_at     INTEGER,           -- from then on, no member is added and no callback is enqueued
  counts        TEXT,              -- JSON array of the members in each state at closed_at
  purged_at     INTEGER            -- when retention began to delete the members
) STRICT;
CREATE TABLE batch_callback (
  batch       INTEGER NOT NULL,
  name        TEXT    NOT NULL CHECK (name IN ('on_success', 'on_complete')),
  handler     TEXT    NOT NULL,
  request     TEXT,  -- JSON, see ledger/tables/stored_request.py. Null once it is enqueued or the batch is closed
  enqueued_at INTEGER,
  seq         INTEGER,
  delivery_id BLOB,
  PRIMARY KEY (batch, name)
) STRICT;
CREATE TABLE batch_member (
  batch       INTEGER NOT NULL,
  member      INTEGER NOT NULL PRIMARY KEY,  -- the order of the results
  seq         INTEGER NOT NULL,
  delivery_id BLOB    NOT NULL,
  handler     TEXT    NOT NULL,
  disposition INTEGER,  -- this and the next two are copied here when retention deletes the delivery, or set by a late success
  value       TEXT,
  omitted     TEXT, is_shared INTEGER,
  UNIQUE (seq, batch)
) STRICT;
CREATE TABLE batch_watch (
  batch  INTEGER NOT NULL PRIMARY KEY,
  awaits INTEGER NOT NULL,  -- 0 the member's end, 1 its replay, 2 the cancellation of all members
  seq    INTEGER NOT NULL
, armed_seq INTEGER) STRICT;
CREATE TABLE breaker_window (
  destination TEXT    NOT NULL PRIMARY KEY,
  from_at     INTEGER NOT NULL,
  succeeded   INTEGER NOT NULL,
  failed      INTEGER NOT NULL
, evidence TEXT, search_cursor TEXT, searched_seq INTEGER, search_at INTEGER) STRICT, WITHOUT ROWID;
CREATE TABLE clock (
  one INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  now INTEGER NOT NULL
) STRICT;
INSERT INTO "clock" VALUES(1,1798695905800861);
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
INSERT INTO "dead_letter" VALUES(1,7,0,'redriven','charge','acme',NULL,'','permanent','rejected',1,1798695899738566,1798695899751798,0,7880047832668983803,1798695899751798);
INSERT INTO "dead_letter" VALUES(2,8,0,'discarded','charge','acme',NULL,'','permanent','rejected',1,1798695899757472,1798695899767811,0,7880047832668983803,1798695899767811);
INSERT INTO "dead_letter" VALUES(3,13,0,'redriven','charge','initech',NULL,'','permanent','rejected',1,1798695900677731,1798695900697150,0,7880047832668983803,1798695900697150);
INSERT INTO "dead_letter" VALUES(4,14,0,'discarded','charge','initech',NULL,'','permanent','rejected',1,1798695900702133,1798695900709348,0,7880047832668983803,1798695900709348);
INSERT INTO "dead_letter" VALUES(5,21,0,'open','webhook','acme',NULL,'dst_1n7b4kaacpzdcjz62nej2wajps','permanent','gone',1,1798695902484184,1798695902502333,0,2973221980644504153,1798695902502333);
INSERT INTO "dead_letter" VALUES(6,25,0,'open','webhook','initech',NULL,'dst_5swxrvtv9krs46m9zxpw1xsk83','permanent','gone',1,1798695903951085,1798695903969676,0,2973221980644504153,1798695903969676);
INSERT INTO "dead_letter" VALUES(7,30,0,'open','webhook','globex',NULL,'dst_53rtk89t043twq8wjfwzt3wbfs','permanent','payload_invalid',1,1798695904914983,1798695904918684,0,2973221980644504153,1798695904918684);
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
  first_hold       INTEGER NOT NULL DEFAULT 0, parent BLOB, if_pending TEXT,
  CHECK ((event_seq IS NULL) <> (payload IS NULL))
) STRICT;
INSERT INTO "delivery" VALUES(1,X'D8D5802C3F7139667544AC143B3EEF29','webhook','umbrella',NULL,'dst_13zs1sdzdww719fkabe4584de9','inherited',1,NULL,'application/json',1,2973221980644504153,24,1799300693033305,1798695893033305,1798695893033305,0,NULL,NULL);
INSERT INTO "delivery" VALUES(2,X'D1BCBA4C684B314DB2FC174CE77EA0F6','charge','umbrella',NULL,'','inherited',NULL,X'7B22616D6F756E74223A317D','application/json',1,7880047832668983803,24,1798868693042667,1798695893042667,1798695893042667,0,NULL,NULL);
INSERT INTO "delivery" VALUES(3,X'5E4E57FBB386FDD9556C7A772B881EDD','cleanup','acme',NULL,'notes','notes:2026-01-01T00:00Z/1',NULL,X'7B22706F6C696379223A226E6F746573222C227377656570223A226E6F7465733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1830231894631008,1798695894631008,1798695894631008,0,NULL,NULL);
INSERT INTO "delivery" VALUES(4,X'4BC8DC1E4934119ECD014D5C42294253','webhook','hooli',NULL,'dst_5hjegbebtg3ypstc2ypyz12063','own',3,NULL,'application/json',1,2973221980644504153,24,1799300698128864,1798695898128864,1798695898128864,0,NULL,NULL);
INSERT INTO "delivery" VALUES(5,X'01A2CAA14CA28B088612271DA1321070','charge','hooli',NULL,'','01a2caa14ca28b088612271da1321070',NULL,X'7B22616D6F756E74223A317D','application/json',1,7880047832668983803,24,1798868698331157,1798695898331157,1798695898331157,0,NULL,NULL);
INSERT INTO "delivery" VALUES(6,X'01A2CAA14D8C640911A8C12B3BF9E067','charge','hooli',NULL,'','01a2caa14d8c640911a8c12b3bf9e067',NULL,X'7B22616D6F756E74223A317D','application/json',1,7880047832668983803,24,1798868698566184,1798695898566184,1798695898566184,0,NULL,NULL);
INSERT INTO "delivery" VALUES(7,X'8A5AE04794509EDB6F029D23B7D91731','charge','acme',NULL,'','1',NULL,X'7B22616D6F756E74223A317D','application/json',1,7880047832668983803,24,1798868699634983,1798695899634983,1798695899634983,0,NULL,NULL);
INSERT INTO "delivery" VALUES(8,X'E2B79FA21B0943933BC0A54213751A17','charge','acme',NULL,'','-1',NULL,X'7B22616D6F756E74223A2D317D','application/json',1,7880047832668983803,24,1798868699644318,1798695899644318,1798695899644318,0,NULL,NULL);
INSERT INTO "delivery" VALUES(9,X'6211B4B3FAEB08CE7833AFF1E22A64FD','charge','acme',NULL,'','waiting',NULL,X'7B22616D6F756E74223A327D','application/json',1,7880047832668983803,24,1798868699845619,1798695899845619,1798695899845619,0,NULL,NULL);
INSERT INTO "delivery" VALUES(10,X'191BF0CAC5B3C06E4C3631D136B86D84','charge','acme',NULL,'','redrive/corrected/dlv_72pyft46r98e9kqg55889qa6gq',NULL,X'7B22616D6F756E74223A317D','application/json',1,7880047832668983803,24,1798868699981391,1798695899981391,1798695899981391,0,NULL,NULL);
INSERT INTO "delivery" VALUES(11,X'01A2CAA15386A3AAAA12E9A0B08C2F47','charge','acme',NULL,'','01a2caa15386a3aaaa12e9a0b08c2f47',NULL,X'7B22616D6F756E74223A337D','application/json',1,7880047832668983803,24,1798868700039117,1798695900039117,1798695900039117,0,NULL,NULL);
INSERT INTO "delivery" VALUES(12,X'01A2CAA153866139A23A3126634124BA','charge','acme',NULL,'','01a2caa153866139a23a3126634124ba',NULL,X'7B22616D6F756E74223A337D','application/json',1,7880047832668983803,24,1798868700039117,1798695900039117,1798695900039117,0,NULL,NULL);
INSERT INTO "delivery" VALUES(13,X'F26416DF842377862D85A64904D0AE97','charge','initech',NULL,'','1',NULL,X'7B22616D6F756E74223A317D','application/json',1,7880047832668983803,24,1798868700572713,1798695900572713,1798695900572713,0,NULL,NULL);
INSERT INTO "delivery" VALUES(14,X'5FB7DD87CC0EAC2BA8CC76F86390F617','charge','initech',NULL,'','-1',NULL,X'7B22616D6F756E74223A2D317D','application/json',1,7880047832668983803,24,1798868700581392,1798695900581392,1798695900581392,0,NULL,NULL);
INSERT INTO "delivery" VALUES(15,X'142A48570DA73BFBC95CE83FB40962AA','charge','initech',NULL,'','waiting',NULL,X'7B22616D6F756E74223A327D','application/json',1,7880047832668983803,24,1798868700957754,1798695900957754,1798695900957754,0,NULL,NULL);
INSERT INTO "delivery" VALUES(16,X'74BE87DEBC301E92919EB318624A31B4','charge','initech',NULL,'','redrive/corrected/dlv_2zpzerfk0engnthk3pz1hs1xgq',NULL,X'7B22616D6F756E74223A317D','application/json',1,7880047832668983803,24,1798868701215219,1798695901215219,1798695901215219,0,NULL,NULL);
INSERT INTO "delivery" VALUES(17,X'B68BDD75FD9B5FD27627262D84D9344F','charge','initech',NULL,'','redrive/unique/8a9de344555429044115445653752dd1',NULL,X'7B22616D6F756E74223A337D','application/json',1,7880047832668983803,24,1798868701329842,1798695901329842,1798695901329842,0,NULL,NULL);
INSERT INTO "delivery" VALUES(18,X'5D01E81A520B0EFA5AAD69E533297558','charge','initech',NULL,'','redrive/unique/735a2f6d0911af5b674f3483740054b2',NULL,X'7B22616D6F756E74223A337D','application/json',1,7880047832668983803,24,1798868701329842,1798695901329842,1798695901329842,0,NULL,NULL);
INSERT INTO "delivery" VALUES(19,X'B09FE083E3795F98BC59A56D1CA6C511','webhook','acme',NULL,'dst_29b8rvwkgv6fzx79sh856yx0cs','1',4,NULL,'application/json',1,2973221980644504153,24,1799300701982857,1798695901982857,1798695901982857,0,NULL,NULL);
INSERT INTO "delivery" VALUES(20,X'0C3EA03558E468770CA9D528F494C444','webhook','acme',NULL,'dst_29b8rvwkgv6fzx79sh856yx0cs','1',4,NULL,'application/json',1,6933788577945102183,3,1799300702286660,1798695902286660,1798695902286660,0,NULL,NULL);
INSERT INTO "delivery" VALUES(21,X'4F6C9C917799532E87A8905190B0C14E','webhook','acme',NULL,'dst_1n7b4kaacpzdcjz62nej2wajps','gone',6,NULL,'application/json',1,2973221980644504153,24,1799300702443957,1798695902443957,1798695902443957,0,NULL,NULL);
INSERT INTO "delivery" VALUES(22,X'F2D71999CFF053451AF995229F1B4CC2','http/redrive.endpoint.disabled','acme',NULL,'dst_4xb4h0g43crfap3kd1v7e90t19','redrive.endpoint.disabled/d5ca4df299e1b226ef4ca94d256acb93',7,NULL,'application/json',1,2973221980644504153,24,1799300702545982,1798695902545982,1798695902545982,0,NULL,NULL);
INSERT INTO "delivery" VALUES(23,X'4F5D7DA86EEF588E1D3471284A37C456','webhook','initech',NULL,'dst_1zyfkk2z8vddtywyx4zg7rsgw8','1',8,NULL,'application/json',1,2973221980644504153,24,1799300703296149,1798695903296149,1798695903296149,0,NULL,NULL);
INSERT INTO "delivery" VALUES(24,X'2D5BC582F5EEAFCB5D7B10CF698A88E0','webhook','initech',NULL,'dst_1zyfkk2z8vddtywyx4zg7rsgw8','1',8,NULL,'application/json',1,6933788577945102183,3,1799300703748144,1798695903748144,1798695903748144,0,NULL,NULL);
INSERT INTO "delivery" VALUES(25,X'22381D4CFA3DB970BA5221B234E3CCF2','webhook','initech',NULL,'dst_5swxrvtv9krs46m9zxpw1xsk83','gone',10,NULL,'application/json',1,2973221980644504153,24,1799300703899612,1798695903899612,1798695903899612,0,NULL,NULL);
INSERT INTO "delivery" VALUES(26,X'42A3A071125F986D4B0983F0F148F939','http/redrive.endpoint.disabled','initech',NULL,'dst_4xb4h0g43crfap3kd1v7e90t19','redrive.endpoint.disabled/d60ecc166c5098a217ef0bf2828f3547',11,NULL,'application/json',1,2973221980644504153,24,1799300704004818,1798695904004818,1798695904004818,0,NULL,NULL);
INSERT INTO "delivery" VALUES(27,X'6BB6AD0C6B3B8A2FFEDCD50636AAD266','http/jobs.receipt','globex',NULL,'dst_4xb4h0g43crfap3kd1v7e90t19','receipt',12,NULL,'application/json',1,2973221980644504153,24,1799300704488961,1798695904488961,1798695904488961,0,NULL,NULL);
INSERT INTO "delivery" VALUES(28,X'C3D941C583300EDCDF8EF75183D8A063','http/jobs.mail','globex',NULL,'dst_4xb4h0g43crfap3kd1v7e90t19','mail',13,NULL,'application/json',1,2973221980644504153,24,1799300704497304,1798695904497304,1798695904497304,0,NULL,NULL);
INSERT INTO "delivery" VALUES(29,X'7611B7B785C82BD38C5D6E4245CFC084','webhook','globex',NULL,'dst_53rtk89t043twq8wjfwzt3wbfs','1',14,NULL,'application/json',1,2973221980644504153,24,1799300704850980,1798695904850980,1798695904850980,0,NULL,NULL);
INSERT INTO "delivery" VALUES(30,X'05E7AE45D0A9FAC2C352005DF198F756','webhook','globex',NULL,'dst_53rtk89t043twq8wjfwzt3wbfs','2',15,NULL,'application/json',1,2973221980644504153,24,1799300704857421,1798695904857421,1798695904857421,0,NULL,NULL);
INSERT INTO "delivery" VALUES(31,X'DDD5BF6C04894F8AFC94E579BABB1C5A','http/jobs.remind','globex',NULL,'dst_4xb4h0g43crfap3kd1v7e90t19','reminder',16,NULL,'application/json',1,2973221980644504153,24,1799387104966570,1798695904966570,1798782304966570,0,NULL,NULL);
INSERT INTO "delivery" VALUES(32,X'6012D8CAB1A4B771D7326E9CA531A9F2','http/jobs.receipt','globex',NULL,'dst_4xb4h0g43crfap3kd1v7e90t19','job',17,NULL,'application/json',1,2973221980644504153,24,1799304305779620,1798695905779620,1798699505779620,0,NULL,NULL);
INSERT INTO "delivery" VALUES(33,X'B65AAC673B55B581410AF38E518EF2FD','webhook','acme',NULL,'dst_29b8rvwkgv6fzx79sh856yx0cs','channel',18,NULL,'application/json',1,2973221980644504153,24,1799304305791067,1798695905791067,1798699505791067,0,NULL,NULL);
INSERT INTO "delivery" VALUES(34,X'FB5A0FCD9F7C28209AB7E3A0C75BB7F1','webhook','globex',NULL,'dst_53rtk89t043twq8wjfwzt3wbfs','valid',19,NULL,'application/json',1,2973221980644504153,24,1799304305795221,1798695905795221,1798699505795221,0,NULL,NULL);
INSERT INTO "delivery" VALUES(35,X'BC706408F16F03398F5E506B93758270','webhook','globex',NULL,'dst_53rtk89t043twq8wjfwzt3wbfs','invalid',20,NULL,'application/json',1,2973221980644504153,24,1799304305798140,1798695905798140,1798699505798140,0,NULL,NULL);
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
  last_category    TEXT, share INTEGER NOT NULL DEFAULT 0, stage INTEGER NOT NULL DEFAULT 0, blocked_us INTEGER, blocked_at INTEGER, is_watched INTEGER,
  CHECK ((disposition = 1) = (leased_by IS NOT NULL)),
  CHECK ((disposition = 1) = (leased_until IS NOT NULL)),
  CHECK ((disposition = 1) = (started_at IS NOT NULL)),
  CHECK (disposition <> 1 OR attempt >= 1),
  CHECK (disposition <> 0 OR attempt < max_attempts)   -- what waits can still start
) STRICT;
INSERT INTO "delivery_state" VALUES(1,6719790070643480654,6377644899512260893,0,2,5,0,0,0,24,1799300693033305,1798695893033305,0,NULL,NULL,NULL,0,0,0,0,NULL,7351424393094370573,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(2,739106243005960761,8894093063900118654,0,2,5,0,0,0,24,1798868693042667,1798695893042667,0,NULL,NULL,NULL,0,0,0,0,NULL,7351424393094370573,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(3,4226838477263479677,2860931632174279759,0,2,2,0,0,1,24,1830231894631008,1798695894631008,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(4,6719790070643480654,7775336465388935011,0,2,2,0,0,1,24,1799300698128864,1798695898128864,1,NULL,NULL,NULL,0,0,0,0,'ok',5124353110810406005,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(5,739106243005960761,1934528811456837552,0,2,2,0,0,1,24,1798868698331157,1798695898331157,1,NULL,NULL,NULL,0,0,0,0,'ok',5124353110810406005,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(6,739106243005960761,1934528811456837552,0,2,2,0,0,1,24,1798868698566184,1798695898566184,1,NULL,NULL,NULL,0,0,0,0,'ok',5124353110810406005,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(7,739106243005960761,6334668050736621745,2,2,2,0,1,1,3,1798868700151647,1798695900151647,2,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(8,739106243005960761,6334668050736621745,0,2,4,0,0,1,24,1798868699644318,1798695899644318,1,NULL,NULL,NULL,0,0,0,0,'rejected',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(9,739106243005960761,6334668050736621745,0,2,5,0,0,0,24,1798868699845619,1798695899845619,0,NULL,NULL,NULL,0,0,0,0,NULL,7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(10,739106243005960761,6334668050736621745,0,2,2,0,0,1,24,1798868699981391,1798695899981391,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(11,739106243005960761,6334668050736621745,0,2,2,0,0,1,24,1798868700039117,1798695900039117,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(12,739106243005960761,6334668050736621745,0,2,2,0,0,1,24,1798868700039117,1798695900039117,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(13,739106243005960761,3754152202110015385,2,2,2,0,1,1,3,1798868701416434,1798695901416434,2,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(14,739106243005960761,3754152202110015385,0,2,4,0,0,1,24,1798868700581392,1798695900581392,1,NULL,NULL,NULL,0,0,0,0,'rejected',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(15,739106243005960761,3754152202110015385,0,2,5,0,0,0,24,1798868700957754,1798695900957754,0,NULL,NULL,NULL,0,0,0,0,NULL,4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(16,739106243005960761,3754152202110015385,0,2,2,0,0,1,24,1798868701215219,1798695901215219,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(17,739106243005960761,3754152202110015385,0,2,2,0,0,1,24,1798868701329842,1798695901329842,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(18,739106243005960761,3754152202110015385,0,2,2,0,0,1,24,1798868701329842,1798695901329842,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(19,6719790070643480654,3611037274718259904,0,2,2,0,0,1,24,1799300701982857,1798695901982857,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(20,6719790070643480654,3611037274718259904,0,3,2,0,0,1,3,1799300702286660,1798695902286660,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(21,6719790070643480654,1271182444823853111,0,2,4,0,0,1,24,1799300702443957,1798695902443957,1,NULL,NULL,NULL,0,0,0,0,'gone',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(22,3497654140812350345,5534467219311394987,0,2,2,0,0,1,24,1799300702556603,1798695902556603,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,10621,NULL,NULL);
INSERT INTO "delivery_state" VALUES(23,6719790070643480654,7967032109125745265,0,2,2,0,0,1,24,1799300703296149,1798695903296149,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(24,6719790070643480654,7967032109125745265,0,3,2,0,0,1,3,1799300703748144,1798695903748144,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(25,6719790070643480654,8249207587179317669,0,2,4,0,0,1,24,1799300703899612,1798695903899612,1,NULL,NULL,NULL,0,0,0,0,'gone',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(26,3497654140812350345,4420377148302079548,0,2,2,0,0,1,24,1799300704021657,1798695904021657,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,16839,NULL,NULL);
INSERT INTO "delivery_state" VALUES(27,7135056989565331672,8689674072506805845,0,2,2,0,0,1,24,1799300704488961,1798695904488961,1,NULL,NULL,NULL,0,0,0,0,'ok',2078065776465099072,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(28,7974486146694833611,6301495054523601089,0,2,2,0,0,1,24,1799300704497304,1798695904497304,1,NULL,NULL,NULL,0,0,0,0,'ok',2078065776465099072,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(29,6719790070643480654,1205011112207876493,0,2,2,0,0,1,24,1799300704850980,1798695904850980,1,NULL,NULL,NULL,0,0,0,0,'ok',2078065776465099072,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(30,6719790070643480654,1205011112207876493,0,2,4,0,0,1,24,1799300704857421,1798695904857421,1,NULL,NULL,NULL,0,0,0,0,'payload_invalid',2078065776465099072,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(31,6359641534410803373,6646792487282037384,0,2,5,0,0,0,24,1799387104966570,1798782304966570,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,1,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(32,7135056989565331672,8689674072506805845,0,2,0,0,0,0,24,1799304305779620,1798699505779620,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,1,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(33,6719790070643480654,3611037274718259904,0,2,0,0,0,0,24,1799304305791067,1798699505791067,0,NULL,NULL,NULL,0,0,0,0,NULL,7319285871356808177,1,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(34,6719790070643480654,1205011112207876493,0,2,0,0,0,0,24,1799304305795221,1798699505795221,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,1,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(35,6719790070643480654,1205011112207876493,0,2,0,0,0,0,24,1799304305798140,1798699505798140,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,1,NULL,NULL,NULL);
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
INSERT INTO "destination" VALUES('dst_13zs1sdzdww719fkabe4584de9','umbrella','endpoint-abe4584de9~removed',NULL,'http://127.0.0.1:11732/status/204',0,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":500,"headers":[],"max_response_body":65536,"overrides":[["3xx","retryable"],["400-409","retryable"],["411-499","retryable"]],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"stored:secret-1","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',1798695894021504,'inherited from environment production',1798695892984848,1798695892984848,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_4xb4h0g43crfap3kd1v7e90t19','','jobs',NULL,'http://127.0.0.1:11732/status/200',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1798695896020942,1798695896020942,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_53rtk89t043twq8wjfwzt3wbfs','globex','orders',NULL,'http://127.0.0.1:11732/status/200',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1798695896507765,1798695896507765,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_5hjegbebtg3ypstc2ypyz12063','hooli','board',NULL,'http://127.0.0.1:11732/status/200',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","channels":["project-1"],"client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1798695896999312,1798695896999312,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_29b8rvwkgv6fzx79sh856yx0cs','acme','endpoint-sh856yx0cs',NULL,'http://127.0.0.1:11732/status/204',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","channels":["project-1"],"client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":500,"headers":[],"max_response_body":65536,"overrides":[["3xx","retryable"],["400-409","retryable"],["411-499","retryable"]],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"stored:secret-1","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1798695901927692,1798695901927692,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_1n7b4kaacpzdcjz62nej2wajps','acme','endpoint-2nej2wajps',NULL,'http://127.0.0.1:11732/status/410',0,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":500,"headers":[],"max_response_body":65536,"overrides":[["3xx","retryable"],["400-409","retryable"],["411-499","retryable"]],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"stored:secret-1","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',1798695902495875,'410 Gone',1798695902439506,1798695902495875,NULL,1798695902495875,1798699502495875,NULL);
INSERT INTO "destination" VALUES('dst_1zyfkk2z8vddtywyx4zg7rsgw8','initech','endpoint-x4zg7rsgw8',NULL,'http://127.0.0.1:11732/status/204',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","channels":["project-1"],"client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":500,"headers":[],"max_response_body":65536,"overrides":[["3xx","retryable"],["400-409","retryable"],["411-499","retryable"]],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"stored:secret-1","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1798695903220783,1798695903220783,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_5swxrvtv9krs46m9zxpw1xsk83','initech','endpoint-zxpw1xsk83',NULL,'http://127.0.0.1:11732/status/410',0,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":500,"headers":[],"max_response_body":65536,"overrides":[["3xx","retryable"],["400-409","retryable"],["411-499","retryable"]],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"stored:secret-1","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',1798695903961367,'410 Gone',1798695903890026,1798695903961367,NULL,1798695903961367,1798699503961367,NULL);
CREATE TABLE endpoint_quota (
  tenant     TEXT    NOT NULL,
  action     TEXT    NOT NULL,
  full_at_ns INTEGER NOT NULL,
  PRIMARY KEY (tenant, action)
) STRICT, WITHOUT ROWID;
INSERT INTO "endpoint_quota" VALUES('acme','changes',0);
INSERT INTO "endpoint_quota" VALUES('initech','changes',0);
INSERT INTO "endpoint_quota" VALUES('umbrella','changes',0);
CREATE TABLE endpoint_template (
  one  INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  spec TEXT    NOT NULL                       -- JSON
) STRICT;
INSERT INTO "endpoint_template" VALUES(1,'{"event_types": {}, "policy": {"max_attempts": 24, "max_age": "604800000000us", "base": "5000000us", "factor": 4.0, "cap": "28800000000us", "floor": "1000000us", "jitter": "equal", "retry_after_cap": "86400000000us", "on_unknown": "retry", "count_throttled": false}, "timeouts": {"dns": 5.0, "connect": 5.0, "tls": 5.0, "first_byte": 15.0, "total": 30.0}, "proxy": null, "proxy_authorization": null, "ca_file": null, "signatures": ["standard"], "overrides": [["3xx", "retryable"], ["400-409", "retryable"], ["411-499", "retryable"]], "certificate": "retryable", "excerpt": 500, "max_endpoints": 20, "resend_limit": "60/min", "recover_limit": "10/h", "recover_pace": "20/s", "recover_window": "2592000000000us", "change_limit": "60/min", "notify": null, "notify_destination": "jobs", "failing_after": "900000000us", "disable_after": "432000000000us"}');
CREATE TABLE error_stack (
  stack   INTEGER NOT NULL PRIMARY KEY,  -- digest of frames
  seq     INTEGER NOT NULL,              -- one delivery that refers to it, for retention
  used_at INTEGER NOT NULL,              -- when an attempt last referred to it, to within an hour
  frames  TEXT    NOT NULL               -- JSON, see domain/stack.py
) STRICT;
INSERT INTO "error_stack" VALUES(3730223262684291960,7,1798695899751798,'[["redrive.domain.signals.Permanent","raised",[["shop.py",31,"charge",true,0]]]]');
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
, purged_at INTEGER, destination TEXT, payload_version INTEGER, delayed_until INTEGER, channels TEXT) STRICT;
INSERT INTO "event" VALUES(1,X'2886BD1A4254D1E22FA1EEDEE3C90C3D','inherited','order.paid','umbrella',NULL,'application/json',X'7B226F72646572223A307D',X'6BB20E6615C5F024376A9DA6CD6B4720CAF82EF25FE98D2CCBF6FAF624D96158',1,NULL,1798695893033305,1,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "event" VALUES(2,X'77C951C5BEA30C0D6C3D86264E7D64C9','other','task.done','hooli',NULL,'application/json',X'7B227461736B223A20317D',X'047BAB0983E296378B395982DCCD3CBB63D9AD0112B9896617FCEFA5B242BB7B',1,NULL,1798695897897369,0,NULL,NULL,NULL,NULL,'project-2');
INSERT INTO "event" VALUES(3,X'8623C5FFD63296B3C7D7FA25458ECEFA','own','task.done','hooli',NULL,'application/json',X'7B227461736B223A20327D',X'F0542CED0CE1D611F1CE74C128F5DFF67DAAE5944F9D98C64C31E0C68948D42F',1,NULL,1798695898128864,1,NULL,NULL,NULL,NULL,'project-1');
INSERT INTO "event" VALUES(4,X'831B37048E5CF43B5FA8014957B3FF33','1','task.done','acme',NULL,'application/json',X'7B227461736B223A317D',X'0AE2C10893A09D4C2318248E43C8C0F7373085D62C99D04AE4008713E01397FB',1,NULL,1798695901982857,1,NULL,NULL,NULL,NULL,'project-1');
INSERT INTO "event" VALUES(5,X'4CEF01C229238AB301BF43E634CA8347','2','task.done','acme',NULL,'application/json',X'7B227461736B223A327D',X'63287EE1408B00EAAA574CF0C7F49C97729CB1190CA46256F711F80C572595A9',1,NULL,1798695901993928,0,NULL,NULL,NULL,NULL,'project-2');
INSERT INTO "event" VALUES(6,X'42CC3DFC122A0EBB333C06B3BBBCDFDB','gone','order.paid','acme',NULL,'application/json',X'7B226F72646572223A317D',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1,NULL,1798695902443957,1,NULL,'dst_1n7b4kaacpzdcjz62nej2wajps',NULL,NULL,NULL);
INSERT INTO "event" VALUES(7,X'F3DD588BF0B6F57FAA7B0AB626D4316A','redrive.endpoint.disabled/d5ca4df299e1b226ef4ca94d256acb93','redrive.endpoint.disabled','acme',NULL,'application/json',X'7B22656E64706F696E745F6964223A226473745F316E3762346B616163707A64636A7A36326E656A3277616A7073222C226661696C696E675F73696E6365223A22323032362D31322D33315430353A34353A30322E3531393334375A222C22726561736F6E223A22676F6E65222C22737461747573223A2264697361626C6564222C2274656E616E74223A2261636D65222C2275726C223A22687474703A2F2F3132372E302E302E313A31313733322F7374617475732F343130227D',X'73904D847F19BBF576F53046B60856D06259AC6BF4CC700455C335C94A37DF09',1,NULL,1798695902545982,1,NULL,'dst_4xb4h0g43crfap3kd1v7e90t19',NULL,NULL,NULL);
INSERT INTO "event" VALUES(8,X'68602EBD0591943C35C6E2F13713D7E9','1','task.done','initech',NULL,'application/json',X'7B227461736B223A317D',X'0AE2C10893A09D4C2318248E43C8C0F7373085D62C99D04AE4008713E01397FB',1,NULL,1798695903296149,1,NULL,NULL,NULL,NULL,'project-1');
INSERT INTO "event" VALUES(9,X'7F706B0799F967DB429082C2D238B18E','2','task.done','initech',NULL,'application/json',X'7B227461736B223A327D',X'63287EE1408B00EAAA574CF0C7F49C97729CB1190CA46256F711F80C572595A9',1,NULL,1798695903308425,0,NULL,NULL,NULL,NULL,'project-2');
INSERT INTO "event" VALUES(10,X'D54484EB2782F35FB49CDB22EF9C538D','gone','order.paid','initech',NULL,'application/json',X'7B226F72646572223A317D',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1,NULL,1798695903899612,1,NULL,'dst_5swxrvtv9krs46m9zxpw1xsk83',NULL,NULL,NULL);
INSERT INTO "event" VALUES(11,X'1D587B9DBA42E036C81C771E3C122709','redrive.endpoint.disabled/d60ecc166c5098a217ef0bf2828f3547','redrive.endpoint.disabled','initech',NULL,'application/json',X'7B22656E64706F696E745F6964223A226473745F3573777872767476396B727334366D397A7870773178736B3833222C226661696C696E675F73696E6365223A22323032362D31322D33315430353A34353A30332E3938333938395A222C22726561736F6E223A22676F6E65222C22737461747573223A2264697361626C6564222C2274656E616E74223A22696E6974656368222C2275726C223A22687474703A2F2F3132372E302E302E313A31313733322F7374617475732F343130227D',X'3495FA52BCDAD4632CA2156AA6926826159E392145828F2CC6BBE74C23D0D72D',1,NULL,1798695904004818,1,NULL,'dst_4xb4h0g43crfap3kd1v7e90t19',NULL,NULL,NULL);
INSERT INTO "event" VALUES(12,X'F9E48B6FA6210F7BAF3850C011DF53D3','receipt','jobs.receipt','globex',NULL,'application/json',X'7B226F72646572223A317D',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1,NULL,1798695904488961,1,NULL,NULL,3,NULL,NULL);
INSERT INTO "event" VALUES(13,X'102BBD93003E7CDDCE14B486FE3285C7','mail','jobs.mail','globex',NULL,'application/json',X'7B226F72646572223A317D',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1,NULL,1798695904497304,1,NULL,NULL,3,NULL,NULL);
INSERT INTO "event" VALUES(14,X'EE23DBC73E98516D2FBE2FDB28FA98E7','1','order.paid','globex',NULL,'application/json',X'7B226F72646572223A317D',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1,NULL,1798695904850980,1,NULL,NULL,1,NULL,NULL);
INSERT INTO "event" VALUES(15,X'AFFAFCD9FFE32D1FF7E0A626FE3B82B3','2','order.paid','globex',NULL,'application/json',X'7B226F72646572223A327D',X'3CC9373A707C624A68C857F2223E53485D46BE4C6E9E3AB45C5C3694174302A3',1,NULL,1798695904857421,1,NULL,NULL,2,NULL,NULL);
INSERT INTO "event" VALUES(16,X'67EFAA2C89AE5C3C1F918D67C7D08FE1','reminder','jobs.remind','globex',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1798695904966570,1,NULL,'dst_4xb4h0g43crfap3kd1v7e90t19',NULL,1798782304966570,NULL);
INSERT INTO "event" VALUES(17,X'38635ABA46B32987E94155AA45E97C2B','job','jobs.receipt','globex',NULL,'application/json',X'7B226F72646572223A327D',X'3CC9373A707C624A68C857F2223E53485D46BE4C6E9E3AB45C5C3694174302A3',1,NULL,1798695905779620,1,NULL,NULL,NULL,1798699505779620,NULL);
INSERT INTO "event" VALUES(18,X'8A1D1BDA0AE6D104A3BFCD510F57EE70','channel','task.done','acme',NULL,'application/json',X'7B227461736B223A337D',X'30270C632A7D28A6E6579F74A9854339306F97990A920A68758586ED9006727A',1,NULL,1798695905791067,1,NULL,NULL,NULL,1798699505791067,'project-1');
INSERT INTO "event" VALUES(19,X'56D7C9336916E48E93A631CF235A5D2D','valid','order.paid','globex',NULL,'application/json',X'7B22746F74616C223A357D',X'724126D95079F761C5D54CC3B2255B52146DFCD7F7F785A02163CE952823A633',1,NULL,1798695905795221,1,NULL,NULL,2,1798699505795221,NULL);
INSERT INTO "event" VALUES(20,X'26783C1406382BFA668E422D10DCF855','invalid','order.paid','globex',NULL,'application/json',X'7B226F72646572223A337D',X'3810244C38FF727FE33418D93032EAD6E57AB69FCBA4A4EB7F328419A6E2761A',1,NULL,1798695905798140,1,NULL,NULL,2,1798699505798140,NULL);
CREATE TABLE event_schema (
  event_type TEXT    NOT NULL PRIMARY KEY,
  schema     TEXT    NOT NULL,
  updated_at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE failure_snapshot (
  part        TEXT    NOT NULL PRIMARY KEY,
  computed_at INTEGER NOT NULL,
  expires_at  INTEGER NOT NULL,
  body        TEXT    NOT NULL                -- JSON
) STRICT;
CREATE TABLE failure_streak (
  destination_id TEXT    NOT NULL PRIMARY KEY,
  first_at       INTEGER NOT NULL,
  last_at        INTEGER NOT NULL,
  failures       INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO "failure_streak" VALUES('dst_1n7b4kaacpzdcjz62nej2wajps',1798695902519347,1798695902519347,1);
INSERT INTO "failure_streak" VALUES('dst_5swxrvtv9krs46m9zxpw1xsk83',1798695903983989,1798695903983989,1);
CREATE TABLE foreign_letter (
  seq        INTEGER NOT NULL PRIMARY KEY,
  queue      TEXT    NOT NULL,  -- the delivery's destination, a row of foreign_queue
  origin     TEXT    NOT NULL,  -- the broker's name of the queue in which the message failed
  foreign_id TEXT    NOT NULL,  -- the broker's message ID, or a hash of the message
  ordinal    INTEGER NOT NULL,  -- distinguishes identical messages
  job_id     TEXT,              -- the Celery task or BullMQ job, which stays the same across failures
  body_hash  TEXT    NOT NULL,
  reason     TEXT    NOT NULL,  -- a category, never an error message
  task       TEXT,
  expires_at INTEGER,
  parent     INTEGER,           -- the seq of the letter whose replay failed as this one
  replays    INTEGER NOT NULL   -- the number of ancestors
, key TEXT, task_key TEXT) STRICT;
CREATE TABLE foreign_queue (
  queue      TEXT    NOT NULL PRIMARY KEY,
  source     TEXT    NOT NULL,            -- a hash of the dead-letter queue's address
  origin     TEXT    NOT NULL,
  idempotent INTEGER NOT NULL,
  watch_us   INTEGER NOT NULL,
  depth      INTEGER,                     -- messages waiting in the origin queue at checked_at
  checked_at INTEGER NOT NULL,
  drained_at INTEGER NOT NULL DEFAULT 0,  -- every message dead-lettered before this time has been imported
  stopped    TEXT                         -- why workers have stopped importing
, watch_clocks TEXT, stalls TEXT, observed_at INTEGER) STRICT, WITHOUT ROWID;
CREATE TABLE foreign_task (
  task_key     TEXT NOT NULL PRIMARY KEY,
  failed_at    INTEGER NOT NULL,  -- 0 if unknown, like the next four columns
  owed_since   INTEGER NOT NULL,  -- a success at or after this time settles every reported failure
  succeeded_at INTEGER NOT NULL,
  started_at   INTEGER NOT NULL,  -- start of the latest run that failed
  returns_by   INTEGER NOT NULL,  -- until then, the broker may deliver the message of that run again
  updated_at   INTEGER NOT NULL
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
  probe_fence   INTEGER, probe_deadline INTEGER,
  UNIQUE (kind, name)
) STRICT;
INSERT INTO "gate" VALUES(1,2,'dst_4xb4h0g43crfap3kd1v7e90t19',NULL,NULL,NULL,NULL,0,10,1,NULL,0,'configuration','ann',1798695896020942,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL,NULL);
CREATE TABLE gate_event (
  gate_event INTEGER NOT NULL PRIMARY KEY,
  at         INTEGER NOT NULL,
  until_at   INTEGER,
  kind       INTEGER NOT NULL,
  name       TEXT    NOT NULL,
  what       TEXT    NOT NULL,
  why        TEXT    NOT NULL
) STRICT;
INSERT INTO "gate_event" VALUES(1,1798695902495875,NULL,2,'dst_1n7b4kaacpzdcjz62nej2wajps','disabled','410 Gone');
INSERT INTO "gate_event" VALUES(2,1798695903961367,NULL,2,'dst_5swxrvtv9krs46m9zxpw1xsk83','disabled','410 Gone');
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
INSERT INTO "generation" VALUES(7,1,X'2B016457261D091F81F484AEF6F805F6',0,3,1798868700151647,7880047832668983803,1,1798695900151647);
INSERT INTO "generation" VALUES(13,1,X'8356FFBA036518F2C88E1956EA4D794E',0,3,1798868701416434,7880047832668983803,2,1798695901416434);
CREATE TABLE handler_period (
  minutes    INTEGER NOT NULL,  -- length of the period
  start_at   INTEGER NOT NULL,
  handler    TEXT    NOT NULL,
  shard      INTEGER NOT NULL,  -- always 0, because SQLite has one writer
  succeeded  INTEGER NOT NULL,
  failed     INTEGER NOT NULL,
  timed      INTEGER NOT NULL,  -- attempts with a known duration
  duration   INTEGER NOT NULL,  -- their total, in microseconds
  histogram  TEXT    NOT NULL,  -- JSON object: attempts by duration bucket
  categories TEXT    NOT NULL,  -- JSON object: failed attempts by category
  PRIMARY KEY (minutes, start_at, handler, shard)
) STRICT, WITHOUT ROWID;
INSERT INTO "handler_period" VALUES(1,1798695840000000,'charge',0,2,2,4,10757,'{"18":2,"17":1,"23":1}','{"rejected":2}');
INSERT INTO "handler_period" VALUES(1,1798695840000000,'cleanup',0,1,0,1,67288,'{"38":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798695840000000,'webhook',0,1,0,1,20641,'{"31":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798695900000000,'charge',0,8,2,10,14482,'{"8":1,"10":2,"18":1,"15":1,"23":1,"13":2,"14":1,"17":1}','{"rejected":2}');
INSERT INTO "handler_period" VALUES(1,1798695900000000,'http/jobs.mail',0,1,0,1,9854,'{"27":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798695900000000,'http/jobs.receipt',0,1,0,1,6910,'{"25":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798695900000000,'http/redrive.endpoint.disabled',0,2,0,2,6083,'{"20":2}','{}');
INSERT INTO "handler_period" VALUES(1,1798695900000000,'webhook',0,5,3,8,116017,'{"29":3,"27":2,"36":1,"9":1,"24":1}','{"gone":2,"payload_invalid":1}');
INSERT INTO "handler_period" VALUES(60,1798693200000000,'charge',0,10,4,14,25239,'{"18":3,"17":2,"23":2,"8":1,"10":2,"15":1,"13":2,"14":1}','{"rejected":4}');
INSERT INTO "handler_period" VALUES(60,1798693200000000,'cleanup',0,1,0,1,67288,'{"38":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798693200000000,'http/jobs.mail',0,1,0,1,9854,'{"27":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798693200000000,'http/jobs.receipt',0,1,0,1,6910,'{"25":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798693200000000,'http/redrive.endpoint.disabled',0,2,0,2,6083,'{"20":2}','{}');
INSERT INTO "handler_period" VALUES(60,1798693200000000,'webhook',0,6,3,9,136658,'{"31":1,"29":3,"27":2,"36":1,"9":1,"24":1}','{"gone":2,"payload_invalid":1}');
CREATE TABLE idempotent_handler (
  handler      TEXT    NOT NULL PRIMARY KEY,
  first_worker INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE identity (
  seq          INTEGER NOT NULL PRIMARY KEY,
  delivery_id  BLOB    NOT NULL UNIQUE CHECK (length(delivery_id) = 16),
  payload_hash BLOB    NOT NULL,
  first_seen   INTEGER NOT NULL
, purged_at INTEGER) STRICT;
INSERT INTO "identity" VALUES(1,X'D8D5802C3F7139667544AC143B3EEF29',X'6BB20E6615C5F024376A9DA6CD6B4720CAF82EF25FE98D2CCBF6FAF624D96158',1798695893033305,NULL);
INSERT INTO "identity" VALUES(2,X'D1BCBA4C684B314DB2FC174CE77EA0F6',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1798695893042667,NULL);
INSERT INTO "identity" VALUES(3,X'5E4E57FBB386FDD9556C7A772B881EDD',X'DFCFD02DD04A3A4C37B24B334EE0F4FE1ABF0B4FA8C423A9CD83FAC1114851BE',1798695894631008,NULL);
INSERT INTO "identity" VALUES(4,X'4BC8DC1E4934119ECD014D5C42294253',X'F0542CED0CE1D611F1CE74C128F5DFF67DAAE5944F9D98C64C31E0C68948D42F',1798695898128864,NULL);
INSERT INTO "identity" VALUES(5,X'01A2CAA14CA28B088612271DA1321070',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1798695898331157,NULL);
INSERT INTO "identity" VALUES(6,X'01A2CAA14D8C640911A8C12B3BF9E067',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1798695898566184,NULL);
INSERT INTO "identity" VALUES(7,X'8A5AE04794509EDB6F029D23B7D91731',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1798695899634983,NULL);
INSERT INTO "identity" VALUES(8,X'E2B79FA21B0943933BC0A54213751A17',X'4E919F56AFA3401DD0E7F203CE6AEE59DE2B7B3FEBBBBB6B0A3F2F0DA0EA4A42',1798695899644318,NULL);
INSERT INTO "identity" VALUES(9,X'6211B4B3FAEB08CE7833AFF1E22A64FD',X'614B678A1A032F1FCEE9CA5D54F6A7F0A7471A30D07308BDE0185201AD57FB9F',1798695899845619,NULL);
INSERT INTO "identity" VALUES(10,X'191BF0CAC5B3C06E4C3631D136B86D84',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1798695899981391,NULL);
INSERT INTO "identity" VALUES(11,X'01A2CAA15386A3AAAA12E9A0B08C2F47',X'58DFAA11448A48258ABC35959AD7D086C0DCAEA9B74AFDC7EFE683E8BAFFB3C0',1798695900039117,NULL);
INSERT INTO "identity" VALUES(12,X'01A2CAA153866139A23A3126634124BA',X'58DFAA11448A48258ABC35959AD7D086C0DCAEA9B74AFDC7EFE683E8BAFFB3C0',1798695900039117,NULL);
INSERT INTO "identity" VALUES(13,X'F26416DF842377862D85A64904D0AE97',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1798695900572713,NULL);
INSERT INTO "identity" VALUES(14,X'5FB7DD87CC0EAC2BA8CC76F86390F617',X'4E919F56AFA3401DD0E7F203CE6AEE59DE2B7B3FEBBBBB6B0A3F2F0DA0EA4A42',1798695900581392,NULL);
INSERT INTO "identity" VALUES(15,X'142A48570DA73BFBC95CE83FB40962AA',X'614B678A1A032F1FCEE9CA5D54F6A7F0A7471A30D07308BDE0185201AD57FB9F',1798695900957754,NULL);
INSERT INTO "identity" VALUES(16,X'74BE87DEBC301E92919EB318624A31B4',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1798695901215219,NULL);
INSERT INTO "identity" VALUES(17,X'B68BDD75FD9B5FD27627262D84D9344F',X'58DFAA11448A48258ABC35959AD7D086C0DCAEA9B74AFDC7EFE683E8BAFFB3C0',1798695901329842,NULL);
INSERT INTO "identity" VALUES(18,X'5D01E81A520B0EFA5AAD69E533297558',X'58DFAA11448A48258ABC35959AD7D086C0DCAEA9B74AFDC7EFE683E8BAFFB3C0',1798695901329842,NULL);
INSERT INTO "identity" VALUES(19,X'B09FE083E3795F98BC59A56D1CA6C511',X'0AE2C10893A09D4C2318248E43C8C0F7373085D62C99D04AE4008713E01397FB',1798695901982857,NULL);
INSERT INTO "identity" VALUES(20,X'0C3EA03558E468770CA9D528F494C444',X'0AE2C10893A09D4C2318248E43C8C0F7373085D62C99D04AE4008713E01397FB',1798695902286660,NULL);
INSERT INTO "identity" VALUES(21,X'4F6C9C917799532E87A8905190B0C14E',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1798695902443957,NULL);
INSERT INTO "identity" VALUES(22,X'F2D71999CFF053451AF995229F1B4CC2',X'73904D847F19BBF576F53046B60856D06259AC6BF4CC700455C335C94A37DF09',1798695902545982,NULL);
INSERT INTO "identity" VALUES(23,X'4F5D7DA86EEF588E1D3471284A37C456',X'0AE2C10893A09D4C2318248E43C8C0F7373085D62C99D04AE4008713E01397FB',1798695903296149,NULL);
INSERT INTO "identity" VALUES(24,X'2D5BC582F5EEAFCB5D7B10CF698A88E0',X'0AE2C10893A09D4C2318248E43C8C0F7373085D62C99D04AE4008713E01397FB',1798695903748144,NULL);
INSERT INTO "identity" VALUES(25,X'22381D4CFA3DB970BA5221B234E3CCF2',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1798695903899612,NULL);
INSERT INTO "identity" VALUES(26,X'42A3A071125F986D4B0983F0F148F939',X'3495FA52BCDAD4632CA2156AA6926826159E392145828F2CC6BBE74C23D0D72D',1798695904004818,NULL);
INSERT INTO "identity" VALUES(27,X'6BB6AD0C6B3B8A2FFEDCD50636AAD266',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1798695904488961,NULL);
INSERT INTO "identity" VALUES(28,X'C3D941C583300EDCDF8EF75183D8A063',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1798695904497304,NULL);
INSERT INTO "identity" VALUES(29,X'7611B7B785C82BD38C5D6E4245CFC084',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1798695904850980,NULL);
INSERT INTO "identity" VALUES(30,X'05E7AE45D0A9FAC2C352005DF198F756',X'3CC9373A707C624A68C857F2223E53485D46BE4C6E9E3AB45C5C3694174302A3',1798695904857421,NULL);
INSERT INTO "identity" VALUES(31,X'DDD5BF6C04894F8AFC94E579BABB1C5A',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1798695904966570,NULL);
INSERT INTO "identity" VALUES(32,X'6012D8CAB1A4B771D7326E9CA531A9F2',X'3CC9373A707C624A68C857F2223E53485D46BE4C6E9E3AB45C5C3694174302A3',1798695905779620,NULL);
INSERT INTO "identity" VALUES(33,X'B65AAC673B55B581410AF38E518EF2FD',X'30270C632A7D28A6E6579F74A9854339306F97990A920A68758586ED9006727A',1798695905791067,NULL);
INSERT INTO "identity" VALUES(34,X'FB5A0FCD9F7C28209AB7E3A0C75BB7F1',X'724126D95079F761C5D54CC3B2255B52146DFCD7F7F785A02163CE952823A633',1798695905795221,NULL);
INSERT INTO "identity" VALUES(35,X'BC706408F16F03398F5E506B93758270',X'3810244C38FF727FE33418D93032EAD6E57AB69FCBA4A4EB7F328419A6E2761A',1798695905798140,NULL);
CREATE TABLE job_occurrence (
  schedule   TEXT    NOT NULL,
  due_at     INTEGER NOT NULL,       -- the nominal instant
  decision   TEXT    NOT NULL CHECK (decision IN ('run', 'requested', 'superseded', 'outside_window',
                                                  'overlap_skipped', 'paused', 'edited')),
  decided_at INTEGER NOT NULL,
  seq        INTEGER,                -- its delivery
  actor      TEXT,                   -- who asked for it, if somebody did
  PRIMARY KEY (schedule, due_at),
  CHECK ((decision = 'run') = (seq IS NOT NULL))
) STRICT, WITHOUT ROWID;
CREATE TABLE job_options (
  seq     INTEGER NOT NULL PRIMARY KEY,
  pool    TEXT,           -- null for the default pool
  options TEXT NOT NULL   -- JSON, see domain/job_options.py
) STRICT;
CREATE TABLE job_progress (
  seq      INTEGER NOT NULL PRIMARY KEY,
  fence    INTEGER NOT NULL,
  revision INTEGER NOT NULL,  -- orders the reports of one attempt
  done     INTEGER NOT NULL,
  total    INTEGER,
  message  TEXT    NOT NULL
) STRICT;
CREATE TABLE job_result (
  seq     INTEGER NOT NULL PRIMARY KEY,
  value   TEXT,  -- JSON
  omitted TEXT,  -- why the value could not be stored
  CHECK ((value IS NULL) <> (omitted IS NULL))
) STRICT;
CREATE TABLE job_schedule (
  name       TEXT    NOT NULL PRIMARY KEY,
  timing     TEXT    NOT NULL,       -- '30 2 * * MON-FRI Europe/Berlin', 'every 15m'
  handler    TEXT    NOT NULL,
  worker     INTEGER NOT NULL,       -- the youngest worker that says so
  decided_at INTEGER NOT NULL,       -- due times up to here have their rows
  next_at    INTEGER NOT NULL,       -- the first that has none
  run_seq    INTEGER,                -- the delivery that it started last
  paused_at  INTEGER,
  paused_by  TEXT,
  paused_why TEXT,
  CHECK ((paused_at IS NULL) = (paused_by IS NULL))
) STRICT, WITHOUT ROWID;
CREATE TABLE ledger (
  one         INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  environment TEXT    NOT NULL,
  created_at  INTEGER NOT NULL,
  registry    INTEGER NOT NULL DEFAULT 0   -- another random number with every change of the registry
) STRICT;
INSERT INTO "ledger" VALUES(1,'development',1798695892114211,1347765384978217000);
CREATE TABLE ledger_feature (
  feature      TEXT    NOT NULL,
  writer       INTEGER NOT NULL,  -- always 0; PostgreSQL has concurrent writers
  release      TEXT    NOT NULL,  -- the oldest that can handle the feature
  release_rank INTEGER NOT NULL,
  PRIMARY KEY (feature, writer)
) STRICT, WITHOUT ROWID;
INSERT INTO "ledger_feature" VALUES('addressed_events',0,'0.6.0',6000999);
INSERT INTO "ledger_feature" VALUES('channels',0,'0.8.0.dev1',8000001);
INSERT INTO "ledger_feature" VALUES('delayed_events',0,'0.7.0.dev1',7000001);
INSERT INTO "ledger_feature" VALUES('endpoints',0,'0.6.0',6000999);
INSERT INTO "ledger_feature" VALUES('event_schedules',0,'0.7.0.dev1',7000001);
INSERT INTO "ledger_feature" VALUES('internal_destinations',0,'0.8.0.dev1',8000001);
INSERT INTO "ledger_feature" VALUES('ordering',0,'0.6.0',6000999);
INSERT INTO "ledger_feature" VALUES('resends',0,'0.5.0',5000999);
INSERT INTO "ledger_feature" VALUES('tenant_schedules',0,'0.6.0',6000999);
INSERT INTO "ledger_feature" VALUES('version_schemas',0,'0.8.0.dev1',8000001);
INSERT INTO "ledger_feature" VALUES('versioned_events',0,'0.7.0.dev1',7000001);
CREATE TABLE maintenance (
  job    TEXT    NOT NULL PRIMARY KEY,
  ran_at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO "maintenance" VALUES('endpoint dead letters',1798695895020344);
INSERT INTO "maintenance" VALUES('endpoint held events',1798695895017550);
INSERT INTO "maintenance" VALUES('history of notes',1798695898979131);
INSERT INTO "maintenance" VALUES('worker in file 8819278725806604930:2146453',1798695904897327);
CREATE TABLE managed_endpoint (
  destination_id  TEXT    NOT NULL PRIMARY KEY,
  description     TEXT    NOT NULL,
  url_credentials INTEGER NOT NULL CHECK (url_credentials IN (0, 1)),   -- the Authorization header came from the URL
  own_signatures  INTEGER NOT NULL CHECK (own_signatures IN (0, 1)),    -- its signatures override the template's
  template        TEXT    NOT NULL,           -- digest of the template that its settings follow
  last_notice     TEXT    NOT NULL DEFAULT 'recovered' CHECK (last_notice IN ('failing', 'disabled', 'recovered'))
, notified_blocker INTEGER, idempotency_key TEXT, request_digest TEXT) STRICT, WITHOUT ROWID;
INSERT INTO "managed_endpoint" VALUES('dst_13zs1sdzdww719fkabe4584de9','',0,0,'8a17cf50abb816a7','recovered',NULL,NULL,NULL);
INSERT INTO "managed_endpoint" VALUES('dst_1n7b4kaacpzdcjz62nej2wajps','',0,0,'8a17cf50abb816a7','disabled',NULL,NULL,NULL);
INSERT INTO "managed_endpoint" VALUES('dst_1zyfkk2z8vddtywyx4zg7rsgw8','',0,0,'8a17cf50abb816a7','recovered',NULL,'sign-up','cac3202b36505878ae683b7c9a529f4851608f938cb8a15f0fa94322a51e3877');
INSERT INTO "managed_endpoint" VALUES('dst_29b8rvwkgv6fzx79sh856yx0cs','',0,0,'8a17cf50abb816a7','recovered',NULL,'sign-up','cac3202b36505878ae683b7c9a529f4851608f938cb8a15f0fa94322a51e3877');
INSERT INTO "managed_endpoint" VALUES('dst_5swxrvtv9krs46m9zxpw1xsk83','',0,0,'8a17cf50abb816a7','disabled',NULL,NULL,NULL);
CREATE TABLE note (id INTEGER PRIMARY KEY, tenant_id TEXT NOT NULL, created_at TIMESTAMP NOT NULL);
CREATE TABLE operator_token (
  operator_token INTEGER NOT NULL PRIMARY KEY,
  token_id    TEXT    NOT NULL UNIQUE,        -- tok_...
  kind        TEXT    NOT NULL CHECK (kind IN ('token', 'link', 'session')),
  digest      BLOB    NOT NULL UNIQUE,        -- SHA-256 of the secret
  actor       TEXT    NOT NULL,
  role        TEXT    NOT NULL CHECK (role IN ('customer', 'viewer', 'operator', 'approver', 'admin')),
  tenants     TEXT,                           -- JSON; null: all
  created_at  INTEGER NOT NULL,
  created_by  TEXT    NOT NULL,
  expires_at  INTEGER NOT NULL,
  parent      INTEGER,                        -- of a session: the token that it began with
  ended_at    INTEGER,                        -- revoked, used up, or signed out
  ended_by    TEXT,
  event_types TEXT                            -- JSON; null: all
) STRICT;
INSERT INTO "operator_token" VALUES(1,'tok_5tw1s9h4y45hrstk66ma66zcec','token',X'4F8A8BF81E453920648926C6A0702DD6A66D32741C9C25A1F79547E0C4C38920','inherited','admin',NULL,1798695893052510,'library',1806471893052510,NULL,1798695894006989,'ann',NULL);
INSERT INTO "operator_token" VALUES(2,'tok_4tsh8w34gs3pt01gpxsgsfxvsg','token',X'7981A29B7C5D06584E64381F55A6C530BDE94EF550DA4C27F768BF2AE111F7EF','verbs','admin',NULL,1798695900559739,'library',1806471900559739,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(3,'tok_3rge6e4nswdvr8ssn828rp7cvc','link',X'8C21F79E4AC6353F94EAE4816D4B8D6675C10091A7C26E2DD69F7B6E5379CF89','viewer','customer','["acme"]',1798695902671511,'viewer',1798696802671511,NULL,1798695902678837,'viewer',NULL);
INSERT INTO "operator_token" VALUES(4,'tok_3a98jrg4g9p86kyn26brps5d3g','session',X'AD6A05BE78494C8F6DF7C0584F729DA6DF1222E0708F14285A0C1469FD2ED290','viewer','customer','["acme"]',1798695902678837,'viewer',1798739102678837,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(5,'tok_4w7ksmcqpjhsnwgrs3xga72917','token',X'1B07BB5D74684220DFDDE986A8DCB016A0808B01ED41CE50E3868704AAD8593A','endpoints','admin',NULL,1798695903203191,'library',1806471903203191,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(6,'tok_7yf2acfapsqmbsy6y15sdsqgkc','link',X'73A01EF09670E5BBBA3887234E9CEC0FB840AFE106596BE131DFD27CA9C99781','viewer','customer','["initech"]',1798695904177318,'viewer',1798696804177318,NULL,1798695904190223,'viewer',NULL);
INSERT INTO "operator_token" VALUES(7,'tok_20raq77svvc54nayfhy6m9z3s7','session',X'2309B920D5277105D535845A4DEDDE16E07E16CFED1BBC22D359146BDD7AEE09','viewer','customer','["initech"]',1798695904190223,'viewer',1798739104190223,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(8,'tok_3p3sqrbz485zaxgxewe73c5zcs','token',X'4058CBFE8278A58FF7C1BE4D00AFC64C5C4573560B46573B065AB4AB7DC4BE69','jobs','admin',NULL,1798695904475104,'library',1806471904475104,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(9,'tok_1axzxsc98mta2jbwhdr81s8p4f','link',X'CD754241C0C9CB3BE31961B58B999B0825AB9ABAB43080BA5B440896E2463437','customer','customer','["acme"]',1798695905208283,'customer',1798696805208283,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(10,'tok_4w91dnef3yt3m5hbvh614k2xgy','link',X'9DEDC861ADA00C75DB7115AA9F98FD5855CF7C5F65E86BC660C182C7171D2B1F','auditor','customer','["acme"]',1798695905800861,'auditor',1798782305800861,NULL,NULL,NULL,NULL);
CREATE TABLE order_member (
  seq              INTEGER NOT NULL,
  key_id           INTEGER NOT NULL,  -- even for a lock, odd for a sequence
  place            INTEGER NOT NULL,  -- position in the sequence
  blocks_when_dead INTEGER NOT NULL,
  name             TEXT    NOT NULL,
  PRIMARY KEY (seq, key_id)
) STRICT, WITHOUT ROWID;
INSERT INTO "order_member" VALUES(22,719586908906437373,22,0,'redrive.endpoint.dst_1n7b4kaacpzdcjz62nej2wajps');
INSERT INTO "order_member" VALUES(26,1417687483570297289,26,0,'redrive.endpoint.dst_5swxrvtv9krs46m9zxpw1xsk83');
CREATE TABLE order_queue (
  seq    INTEGER NOT NULL,
  key_id INTEGER NOT NULL,
  place  INTEGER NOT NULL,  -- position in the sequence or, for a lock, due time
  PRIMARY KEY (seq, key_id)
) STRICT, WITHOUT ROWID;
CREATE TABLE order_turn (
  key_id    INTEGER NOT NULL PRIMARY KEY,
  seq       INTEGER NOT NULL,
  review_at INTEGER  -- when a lock is offered to another job if this one has not started
) STRICT;
CREATE TABLE order_wakeup (
  wakeup INTEGER NOT NULL PRIMARY KEY,
  key_id INTEGER NOT NULL
) STRICT;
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
INSERT INTO "pause" VALUES(1,1,'charge',0,1798695899839049,1798703099839049,'library','outage',1798695899966637,'library','fixed',0,1798695899966637);
INSERT INTO "pause" VALUES(2,1,'charge',0,1798695900935543,1798703100935543,'verbs','outage',1798695901182421,'verbs','fixed',0,1798695901182421);
INSERT INTO "pause" VALUES(3,1,'http/jobs.receipt',0,1798695904507085,NULL,'jobs','bad deploy',1798695904739260,'jobs','fixed',0,1798695904739260);
CREATE TABLE pending_key (
  key_id   BLOB    NOT NULL PRIMARY KEY,    -- derived from the handler, tenant and key
  seq      INTEGER NOT NULL,                -- the key's newest job
  earlier  TEXT    NOT NULL,                -- JSON array of earlier seqs that may be unfinished, newest first
  first_at INTEGER NOT NULL                 -- the enqueue from which a debounce's max_wait counts
) STRICT, WITHOUT ROWID;
CREATE TABLE permit (
  gate       INTEGER NOT NULL,
  seq        INTEGER NOT NULL,
  fence      INTEGER NOT NULL,
  given_away INTEGER NOT NULL DEFAULT 0 CHECK (given_away IN (0, 1)),   -- the lease ran out: it cannot be extended
  PRIMARY KEY (gate, seq)
) STRICT, WITHOUT ROWID;
INSERT INTO "permit" VALUES(1,22,1,0);
INSERT INTO "permit" VALUES(1,26,1,0);
INSERT INTO "permit" VALUES(1,27,1,0);
INSERT INTO "permit" VALUES(1,28,1,0);
CREATE TABLE policy (
  version INTEGER NOT NULL PRIMARY KEY,    -- derived from the spec
  spec    TEXT    NOT NULL
) STRICT;
INSERT INTO "policy" VALUES(1454729716378184076,'{"base":1000000,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":31536000000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(2973221980644504153,'{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(6933788577945102183,'{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":3,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(7880047832668983803,'{"base":1000000,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":172800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');
CREATE TABLE portal_link (url TEXT NOT NULL);
INSERT INTO "portal_link" VALUES('/webhooks/login?token=readonly_xx0rn2dj-8AJGzw8IvVqkCm5ZKb9GT6mZqkGp1c7u1E');
CREATE TABLE purging (
  one INTEGER NOT NULL PRIMARY KEY CHECK (one = 1)
) STRICT;
CREATE TABLE receiver_duplicate (
  destination TEXT    NOT NULL PRIMARY KEY,
  count       INTEGER NOT NULL CHECK (count >= 1)
) STRICT, WITHOUT ROWID;
CREATE TABLE redrive (
  redrive         INTEGER NOT NULL PRIMARY KEY,
  redrive_id      TEXT    NOT NULL UNIQUE,      -- rdr_...
  state           TEXT    NOT NULL CHECK (state IN ('freezing', 'planned', 'rejected', 'releasing', 'halted', 'done',
                                                    'ended', 'expired')),
  created_at      INTEGER NOT NULL,
  expires_at      INTEGER NOT NULL,             -- nothing is released from then on
  author          TEXT    NOT NULL,
  reason          TEXT    NOT NULL,
  selection       TEXT    NOT NULL,             -- JSON: what was asked for
  shown           TEXT    NOT NULL DEFAULT '{}',  -- JSON: counts, what is left out and why, the evidence
  digest          TEXT    NOT NULL DEFAULT '',  -- of the items
  selected        INTEGER NOT NULL DEFAULT 0,   -- how many items there are
  attempts        INTEGER NOT NULL,             -- each one's budget
  canary          INTEGER NOT NULL,
  halt_percent    INTEGER NOT NULL,
  rate            TEXT    NOT NULL,             -- as planned; never faster
  interval_ns     INTEGER NOT NULL,
  second_person   INTEGER NOT NULL DEFAULT 0,   -- whether somebody else has to approve it
  approver        TEXT,
  approved_at     INTEGER,
  approved_why    TEXT,
  approved_digest TEXT,
  started_at      INTEGER,
  started_by      TEXT,
  pace            TEXT    NOT NULL,             -- the rate now
  pace_ns         INTEGER NOT NULL,
  full_ns         INTEGER NOT NULL DEFAULT 0,   -- when the rate's bucket is full again
  reached         INTEGER NOT NULL DEFAULT 0,   -- the last dead letter that was looked at
  released        INTEGER NOT NULL DEFAULT 0,
  skipped         INTEGER NOT NULL DEFAULT 0,
  delivered       INTEGER NOT NULL DEFAULT 0,
  failed          INTEGER NOT NULL DEFAULT 0,
  from_released   INTEGER NOT NULL DEFAULT 0,   -- how far it was when it was resumed last
  from_delivered  INTEGER NOT NULL DEFAULT 0,
  from_failed     INTEGER NOT NULL DEFAULT 0,
  said_at         INTEGER,                      -- the last halt or resume
  said_by         TEXT,
  said_why        TEXT,
  ended_at        INTEGER, reserved_to INTEGER,
  -- Of ann@laptop and Ann@bastion: one person.
  CHECK (approver IS NULL OR (approved_digest IS NOT NULL AND approved_digest = digest
                              AND lower(substr(approver, 1, instr(approver || '@', '@') - 1))
                                <> lower(substr(author, 1, instr(author || '@', '@') - 1)))),
  CHECK (started_at IS NULL OR second_person = 0 OR approver IS NOT NULL),
  CHECK (started_at IS NOT NULL OR (state NOT IN ('releasing', 'halted', 'done') AND released = 0)),
  CHECK (pace_ns >= interval_ns),
  CHECK (released + skipped <= selected AND delivered + failed <= released)
) STRICT;
INSERT INTO "redrive" VALUES(1,'rdr_4j25v722yb0m40gsh6vnh780ac','done',1798695900011816,1798703100011816,'library','fixed','{"dead_until": 1798695899992800, "tenant": "acme", "handler": "charge", "state": "open", "generations": 3}','{"groups": [{"destination": "", "category": "rejected", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["acme"], "oldest_at": "2026-12-31T05:44:59.751798Z", "newest_at": "2026-12-31T05:44:59.751798Z", "sample": ["dlv_4abbg4f52gkvdpy0mx4evxj5sh"], "digest": "c01837a9f9f7495f9e0925a22adf619054edbe0fe6942453df5db74fb73022b8", "evidence": [], "causes": ["permanent"], "destinations": ["handler charge"], "event_types": [""], "returning": 0, "applied": [], "ambiguities": {}, "to": null, "copies_messages": false, "retryable": 0, "retryable_left_out": 0, "last_replay": 0, "admin_command": null, "order_warnings": [], "chord_members": 0, "selected": 1, "in_doubt": 0, "died": [["", "handler charge", 1798695899751798, {"charge": []}]]}','c01837a9f9f7495f9e0925a22adf619054edbe0fe6942453df5db74fb73022b8',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,1798695900016841,'library','10/s',100000000,1798695900251647000,1,1,0,1,0,0,0,0,NULL,NULL,NULL,1798695900171685,0);
INSERT INTO "redrive" VALUES(2,'rdr_6kb8y68m610mtvwr0tqcm5crry','done',1798695901282517,1798703101282517,'verbs','fixed','{"dead_until": 1798695901251616, "tenant": "initech", "handler": "charge", "state": "open", "generations": 3}','{"groups": [{"destination": "", "category": "rejected", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["initech"], "oldest_at": "2026-12-31T05:45:00.697150Z", "newest_at": "2026-12-31T05:45:00.697150Z", "sample": ["dlv_7jcgbdz113ey32v1d6942d1bmq"], "digest": "6fd7ca9ac3b02bc2ff5d8db782737986895f554025d406226958303e2ebdc1e4", "evidence": [], "causes": ["permanent"], "destinations": ["handler charge"], "event_types": [""], "returning": 0, "applied": [], "ambiguities": {}, "to": null, "copies_messages": false, "retryable": 0, "retryable_left_out": 0, "last_replay": 0, "admin_command": null, "order_warnings": [], "chord_members": 0, "selected": 1, "in_doubt": 0, "died": [["", "handler charge", 1798695900697150, {"charge": []}]]}','6fd7ca9ac3b02bc2ff5d8db782737986895f554025d406226958303e2ebdc1e4',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,1798695901288542,'verbs','10/s',100000000,1798695901516434000,3,1,0,1,0,0,0,0,NULL,NULL,NULL,1798695901454114,0);
INSERT INTO "redrive" VALUES(3,'rdr_75tnmnhg1hymmr8f5nm42f1p8d','done',1798695902202237,1798703102202237,'library','restored','{"tenant": "acme", "destination": "dst_29b8rvwkgv6fzx79sh856yx0cs", "since": 1798692302177054, "backfill": false, "resend": true}','{"groups": [{"destination": "dst_29b8rvwkgv6fzx79sh856yx0cs", "category": "task.done", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["acme"], "oldest_at": "2026-12-31T05:45:01.982857Z", "newest_at": "2026-12-31T05:45:01.982857Z", "sample": [], "digest": "e1f562f04f1b62e077453b48430f5e418a3f5f5fdbcb213a755970ca99d2860c", "evidence": [], "causes": [], "destinations": ["endpoint-sh856yx0cs"], "event_types": ["task.done"], "returning": 0, "applied": [], "ambiguities": {}, "to": null, "copies_messages": false, "retryable": 0, "retryable_left_out": 0, "last_replay": 0, "admin_command": null, "order_warnings": [], "chord_members": 0, "selected": 1, "in_doubt": 0, "died": []}','e1f562f04f1b62e077453b48430f5e418a3f5f5fdbcb213a755970ca99d2860c',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,1798695902206136,'library','10/s',100000000,1798695902386660000,1,1,0,1,0,0,0,0,NULL,NULL,NULL,1798695902339667,NULL);
INSERT INTO "redrive" VALUES(4,'rdr_1f3z6dq605n37xzk900zcera3q','done',1798695903675245,1798703103675245,'endpoints','restored','{"tenant": "initech", "destination": "dst_1zyfkk2z8vddtywyx4zg7rsgw8", "since": 1798692303618828, "backfill": false, "resend": true}','{"groups": [{"destination": "dst_1zyfkk2z8vddtywyx4zg7rsgw8", "category": "task.done", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["initech"], "oldest_at": "2026-12-31T05:45:03.296149Z", "newest_at": "2026-12-31T05:45:03.296149Z", "sample": [], "digest": "72aef6a26eea379e2a9388de99e4bb04a9c1119bddc1bfbc760d094986e9910b", "evidence": [], "causes": [], "destinations": ["endpoint-x4zg7rsgw8"], "event_types": ["task.done"], "returning": 0, "applied": [], "ambiguities": {}, "to": null, "copies_messages": false, "retryable": 0, "retryable_left_out": 0, "last_replay": 0, "admin_command": null, "order_warnings": [], "chord_members": 0, "selected": 1, "in_doubt": 0, "died": []}','72aef6a26eea379e2a9388de99e4bb04a9c1119bddc1bfbc760d094986e9910b',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,1798695903678582,'endpoints','10/s',100000000,1798695903848144000,1,1,0,1,0,0,0,0,NULL,NULL,NULL,1798695903812633,NULL);
CREATE TABLE redrive_guard (
    policy TEXT NOT NULL,
    table_name TEXT NOT NULL,
    trigger_name TEXT NOT NULL,
    PRIMARY KEY (policy, table_name, trigger_name)
);
CREATE TABLE redrive_hold_change (tenant TEXT NOT NULL PRIMARY KEY, changes BIGINT NOT NULL);
CREATE TABLE redrive_item (
  redrive     INTEGER NOT NULL,
  dead_letter INTEGER NOT NULL,
  seq         INTEGER NOT NULL,
  ambiguous   INTEGER NOT NULL,                 -- it may have taken effect, when it was planned
  state       TEXT    NOT NULL DEFAULT 'to_go'
    CHECK (state IN ('to_go', 'under_way', 'delivered', 'failed', 'skipped')),
  why         TEXT,
  at          INTEGER, event TEXT, destination TEXT, original TEXT,
  PRIMARY KEY (redrive, dead_letter)
) STRICT, WITHOUT ROWID;
INSERT INTO "redrive_item" VALUES(1,1,7,0,'delivered',NULL,1798695900171685,NULL,NULL,NULL);
INSERT INTO "redrive_item" VALUES(2,3,13,0,'delivered',NULL,1798695901454114,NULL,NULL,NULL);
INSERT INTO "redrive_item" VALUES(3,1,20,0,'delivered',NULL,1798695902339667,'evt_433cvg93jwygxnza0195bv7zsk','dst_29b8rvwkgv6fzx79sh856yx0cs','dlv_5gkzg87rvsbycbrpd5dmeadh8h');
INSERT INTO "redrive_item" VALUES(4,1,24,0,'delivered',NULL,1798695903812633,'evt_38c0qbt1chjgy3bhq2y4vh7nz9','dst_1zyfkk2z8vddtywyx4zg7rsgw8','dlv_2fbnytgvqfb271td3h5153fh2p');
CREATE TABLE redrive_partition (
	delivery TEXT NOT NULL, 
	sweep TEXT NOT NULL, 
	number INTEGER NOT NULL, 
	round INTEGER NOT NULL, 
	tenant TEXT NOT NULL, 
	bounds JSON NOT NULL, 
	fence BIGINT NOT NULL, 
	cursor JSON, 
	batches INTEGER NOT NULL, 
	deleted BIGINT NOT NULL, 
	children BIGINT NOT NULL, 
	held BIGINT NOT NULL, 
	narrowed BIGINT NOT NULL, 
	digest TEXT NOT NULL, 
	result TEXT, 
	problem TEXT, 
	began_at BIGINT, 
	ended_at BIGINT, 
	differs_at BIGINT, 
	took_us BIGINT, 
	policy_version TEXT, 
	hold_version BIGINT, 
	PRIMARY KEY (delivery), 
	UNIQUE (sweep, number)
);
CREATE TABLE redrive_policy (
    policy TEXT NOT NULL,
    table_name TEXT NOT NULL,
    definition TEXT NOT NULL,
    relations TEXT NOT NULL,
    origin TEXT,
    PRIMARY KEY (policy, table_name)
);
INSERT INTO "redrive_policy" VALUES('notes','note','{"policy": {"type": "policy", "name": "notes", "table": "note", "tenant": "tenant_id", "age": "created_at", "keep_us": 0, "holds": null, "enabled": false}, "nodes": [{"type": "node", "table": "note", "path": [], "declared": true}], "tables": [], "current_names": [], "hold_links": []}','{}','');
CREATE TABLE redrive_receipt (
	sweep TEXT NOT NULL, 
	partition INTEGER NOT NULL, 
	number INTEGER NOT NULL, 
	at BIGINT NOT NULL, 
	policy_version TEXT NOT NULL, 
	hold_version BIGINT, 
	cutoff_at BIGINT NOT NULL, 
	deleted INTEGER NOT NULL, 
	children INTEGER NOT NULL, 
	ids TEXT NOT NULL, 
	digest TEXT NOT NULL, 
	PRIMARY KEY (sweep, partition, number)
);
CREATE TABLE redrive_sweep (
	sweep TEXT NOT NULL, 
	policy TEXT NOT NULL, 
	policy_version TEXT NOT NULL, 
	subject TEXT NOT NULL, 
	due_at BIGINT NOT NULL, 
	admitted_cutoff_at BIGINT NOT NULL, 
	cutoff_at BIGINT NOT NULL, 
	secret TEXT NOT NULL, 
	began_at BIGINT NOT NULL, 
	listed JSON, 
	partitions INTEGER NOT NULL, 
	queued INTEGER NOT NULL, 
	admitted_at BIGINT, 
	cancelled_at BIGINT, 
	cancelled_by TEXT, 
	cancelled_why TEXT, 
	PRIMARY KEY (sweep)
);
INSERT INTO "redrive_sweep" VALUES('notes:2026-01-02T00:00Z','notes','ffbd63db1a2b','note id tenant_id created_at -',1767312000000000,1751760000000000,1751760000000000,'38d3a56abb671018c9d2a8b012654ea6',1798695895147071,NULL,0,0,1767312000000000,NULL,NULL,NULL);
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
CREATE TABLE repeat_count (
  seq        INTEGER NOT NULL PRIMARY KEY,
  duplicates INTEGER NOT NULL DEFAULT 0,
  conflicts  INTEGER NOT NULL DEFAULT 0
) STRICT;
CREATE TABLE retention (
  one          INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  ran_at       INTEGER NOT NULL DEFAULT 0,  -- when a worker last began by itself
  event_after  INTEGER NOT NULL DEFAULT 0,  -- events up to here went to somebody, or have lost their payload
  purged       INTEGER NOT NULL DEFAULT 0,  -- deliveries taken so far
  forgotten_at INTEGER NOT NULL DEFAULT 0   -- the latest purged_at of a tombstone that is gone too
, default_rules TEXT) STRICT;
INSERT INTO "retention" VALUES(1,0,0,0,0,NULL);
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
INSERT INTO "schema_migration" VALUES(1,'ledger','1824621a45ca1b823b483d23ee67c330a32390f8784c2f60917694f881c13484',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(2,'retention','dfe10af2fdf420a7df1e9c2922c575c1b3b7f41b42dff7afaa1bda0247f91ea9',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(3,'gates','27660d8ebc93106b7b3b558d2001c7fb1e97b5b5962a648a20c61dd38ca1fe10',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(4,'maintenance','20208d21c3e73a3a99c45962cfda0f834ebfbe6b783aed910e4686f2131c2b4e',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(5,'audit','8ae296671483002b70b66031ff34512ec1548d767311330ace98b0071cf8ffff',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(6,'redrives','92c756fe9742ad26c580bfc400146d04862cdc0a8a057db107e7aff56b64f20f',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(7,'schedules','ed55a12ac5c183635f13609180fc96c782a3886784b1453302868ee3aec0898c',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(8,'counters','0bcc9352be3e358ca80051f567efe5876c1485227a311f61d12dc9b27a686ef3',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(9,'access','979d4faed614f1ae7b351838c1f461cfbe315e89a3d6947e24f41cb7541a5ca6',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(10,'app_version','da1023e09ec1287eb3a80884a030e83337987f0ca1761199e4f33dc9a457d2e0',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(11,'event_types','223586946c1449d10b77535a87d7cee5316f9774cd0049319b81b23f4517cd06',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(12,'redrive_reasons','05a11430d278eb9e28e5359564ce6f7972ab814b098f0b7c516e3fb89c4d202f',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(13,'foreign_letters','7c6f39513d7f1800ce5166f9da750e14d5d083725f4b2dccae21d437999b12a2',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(14,'error_details','88a8cfc796e988791239c41b6bc98cccf0bc18e22082e74679b0371fc9a4352e',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(15,'resends','41435476be5b213bd455f3a8e7013acdf9061e1effeea28a6c4dd469d257f965',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(16,'pending_keys','706995378e3fa9280cdb88572abc2657f399a116c90f2239a06370c0826ad941',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(17,'job_results','b319596ac16612a1a89812357117a8a62665f8d7b162a359d7ac4ce7db2bd824',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(18,'old_records','e5dd2b823a365c7d3e42d16fb154caf0f101d07e42d3e3a5f0d70950f5324ec2',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(19,'endpoints','e3a4d5d41ac50a3599eaff5c8870c98699e633171301b6ccc8df9404520d3d36',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(20,'failures','37f1fe4ba78761dadd385abb74b3755ab9404fc917cdfe04d0ab514bd19ddbad',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(21,'handlers','6a76ea580038fa020b5801f953d81dc607ee1b869d8c200045cf908951364721',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(22,'ordering','ecc195383239428f01de89528abac78449d817383c34c54d3533237e7e89fddc',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(23,'job_options','cb9aa05c5c957a09bb05d61f88184f60d65aadf4560901d68bb45da83fd81d96',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(24,'batches','10e268dfeb736eadd27182e5b8353c1e769b88c8291f74486b9c38b254bf754c',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(25,'tenant_schedules','f493c884f540a12905af95f1825fe7c51b9a817d84296225d1b118f9a1f832a0',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(26,'imported_keys','f029c98c07d27b10ad5889edff4b58ae8f28bab58ba9cff96a28783e0d87dd6c',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(27,'session_indexes','a5376aeeaf8a241b4cbbf6f6cffe3d44342911bd2f0578885fb4ae9a43551b32',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(28,'default_retention','c25f56410990001935c8586fc793d938a574b2aebd080587a5559e6a7e351000',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(29,'features','12a6c9fbb10161623eaf380fea1d2d5aa904a5dde476289850b66749b1941eb0',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(30,'order_names','6e0eef5115c3aec543b6ab26e42cf8b40492168d76a30ac94ad6e37fcff650fc',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(31,'alerts','4314a6b8cbec216510ec20e4fa9d17950054c5bf7ac7075a0e5cf69581b159ce',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(32,'depth_indexes','7e97332b53075b846313cb13c17176feb00d7720ff437d19842f004b03cce95d',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(33,'shared_members','e9e3c6e9dfa85cf86971f07b13a4b9a3b0587ebb22000119972b475eae43ddae',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(34,'reservations','6c92fde09eff0970cbf89c502babaef800d3e0e5e59beaf1f3e136dd505d6f41',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(35,'endpoint_backlogs','ac4783df2b4c92806c08a2609349e8faef5575f492bba028b2a27b714fe0acfd',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(36,'foreign_tasks','2f30757ebb1e1d59db3b00c53cbb3a29d06a71c93f06685d18da52f6f5b1b4e4',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(37,'replay_watches','2ab66aae174db690940628a970ecd54d825e64befb9c4c34e798db8bb9dc2e39',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(38,'tenant_erasure','d5b5868ac6404605a45c8df85a9c2e379ca822d0d2ad0d1d5fdb669ca8916801',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(39,'erasure_indexes','ef7baf39b5c5264f643c00bd588edc2cb99650376070057e9958b64e44b89b63',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(40,'armed_watches','eb25a38b61ad4a0b83e72d5b5c858600a363d590e75d7fd1e4ff135ba5a61525',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(41,'event_options','ec98d2049337c2eaa4a4816bc7f4fc9ff63b57f72ba5650016c34f09ba7518c4',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(42,'event_schedules','59292b9e387ff5146815ae77d04968c3ed56f39593d37b22f93502e6d183308f',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(43,'open_batches','06c525d4b835e2699c6d201437373e64c12793722eefb692a450e63447036a10',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(44,'breaker_evidence','bdc76b2e6b8e6d6cea0eb6c4b620b10af8576212f399958d601ea77ce9c87eb6',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(45,'internal_destinations','5893abb730b01ac38da93f09f132a4da0c6b6b1ab7127a2255fad4803a292d6e',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(46,'version_schemas','3fd07f3d3b2b185050c0916a1caa06bba8d51a0200648ec19059ec6143905f47',0,1798695892114211);
INSERT INTO "schema_migration" VALUES(47,'job_type_guard','3335e2f03d34b0599ab325ceed00f33ad1372df57fa44b009d369b25008c8df7',0,1798695892114211);
CREATE TABLE stored_secret (
  destination_id TEXT    NOT NULL,
  number         INTEGER NOT NULL,
  ciphertext     TEXT    NOT NULL,            -- the key's ID, a dot, then the nonce and the encrypted value in base64
  PRIMARY KEY (destination_id, number)
) STRICT, WITHOUT ROWID;
INSERT INTO "stored_secret" VALUES('dst_1n7b4kaacpzdcjz62nej2wajps',1,'1ff58d759933.Vm5M9OFzbbjaPH7eN3pR6axshALkFQuYPJuM8+2VHx+PWNui993E9xM6OFTpiA+Jl979n1d0aZ/SVtMb3EjYCkDP3ukZ5zonJ2ipyWsN');
INSERT INTO "stored_secret" VALUES('dst_1zyfkk2z8vddtywyx4zg7rsgw8',1,'1ff58d759933.ieSl6tuj3eoPeF+d2K5rQvugwuLisns17767Tjhy1HiuoJijC6y7pWyOfRKFdV7W2Idy7W2ywZmwCYeRWgJ/pHbMytGYb8uaysjXncJM');
INSERT INTO "stored_secret" VALUES('dst_29b8rvwkgv6fzx79sh856yx0cs',1,'1ff58d759933./qciRETx7shFoxJ+ezBzBMkFjzg7zuoxPS8quy5RWuqWJ0mwcr11+cll4CCYJoTryUJuuPnSHwLFF4pzW4wa5geqdXM26wu2W5kDDNcF');
INSERT INTO "stored_secret" VALUES('dst_5swxrvtv9krs46m9zxpw1xsk83',1,'1ff58d759933.Q9sdwLbGq8SgJIT7+M/U4G+oDjwTkNJwdOnxLlNuPyn+KYpl1vpxtH+Fr1+t6rqGoI+pjWWQLu2dfkGJr0RYxFIEGKjwiFmkTxh3W8YR');
CREATE TABLE subscription (
  destination_id TEXT NOT NULL,
  filter         TEXT NOT NULL,
  PRIMARY KEY (destination_id, filter)
) STRICT, WITHOUT ROWID;
INSERT INTO "subscription" VALUES('dst_13zs1sdzdww719fkabe4584de9','redrive.removed.dst_13zs1sdzdww719fkabe4584de9');
INSERT INTO "subscription" VALUES('dst_1n7b4kaacpzdcjz62nej2wajps','order.paid');
INSERT INTO "subscription" VALUES('dst_1zyfkk2z8vddtywyx4zg7rsgw8','task.*');
INSERT INTO "subscription" VALUES('dst_29b8rvwkgv6fzx79sh856yx0cs','task.*');
INSERT INTO "subscription" VALUES('dst_4xb4h0g43crfap3kd1v7e90t19','jobs.**');
INSERT INTO "subscription" VALUES('dst_53rtk89t043twq8wjfwzt3wbfs','**');
INSERT INTO "subscription" VALUES('dst_5hjegbebtg3ypstc2ypyz12063','task.*');
INSERT INTO "subscription" VALUES('dst_5swxrvtv9krs46m9zxpw1xsk83','order.paid');
CREATE TABLE tenant_erasure (
  tenant      TEXT NOT NULL PRIMARY KEY,
  due_at      INTEGER,                -- when a worker may continue it; null once it has finished
  finished_at INTEGER,
  progress    TEXT NOT NULL           -- JSON, see erasure/state.py
) STRICT;
CREATE TABLE tenant_minute (
  minute    INTEGER NOT NULL,               -- its beginning, microseconds
  worker    INTEGER NOT NULL,
  tenant    TEXT    NOT NULL,
  served    INTEGER NOT NULL,
  dwell     INTEGER NOT NULL,               -- microseconds from due to reserved, in all
  dwell_max INTEGER NOT NULL,
  PRIMARY KEY (minute, worker, tenant)
) STRICT, WITHOUT ROWID;
INSERT INTO "tenant_minute" VALUES(1798695840000000,1,'acme',1,256046,256046);
INSERT INTO "tenant_minute" VALUES(1798695840000000,3,'hooli',3,1646844,766019);
INSERT INTO "tenant_minute" VALUES(1798695840000000,4,'acme',2,216737,113154);
INSERT INTO "tenant_minute" VALUES(1798695900000000,6,'acme',4,327239,130901);
INSERT INTO "tenant_minute" VALUES(1798695900000000,7,'initech',2,225759,120741);
INSERT INTO "tenant_minute" VALUES(1798695900000000,9,'initech',4,312941,171119);
INSERT INTO "tenant_minute" VALUES(1798695900000000,10,'acme',1,96427,96427);
INSERT INTO "tenant_minute" VALUES(1798695900000000,11,'acme',1,14403,14403);
INSERT INTO "tenant_minute" VALUES(1798695900000000,12,'acme',2,48036,40227);
INSERT INTO "tenant_minute" VALUES(1798695900000000,14,'initech',1,125208,125208);
INSERT INTO "tenant_minute" VALUES(1798695900000000,15,'initech',1,19680,19680);
INSERT INTO "tenant_minute" VALUES(1798695900000000,16,'initech',2,61514,51473);
INSERT INTO "tenant_minute" VALUES(1798695900000000,18,'globex',1,110322,110322);
INSERT INTO "tenant_minute" VALUES(1798695900000000,19,'globex',1,303867,303867);
INSERT INTO "tenant_minute" VALUES(1798695900000000,20,'globex',2,110174,57562);
CREATE TABLE tenant_occurrence (
  tenant     TEXT    NOT NULL,
  schedule   TEXT    NOT NULL,
  due_at     INTEGER NOT NULL,
  decision   TEXT    NOT NULL,  -- as in job_occurrence
  decided_at INTEGER NOT NULL,
  seq        INTEGER,           -- its delivery
  PRIMARY KEY (tenant, schedule, due_at)
) STRICT, WITHOUT ROWID;
CREATE TABLE tenant_schedule (
  tenant     TEXT    NOT NULL,
  name       TEXT    NOT NULL,
  handler    TEXT    NOT NULL,
  timing     TEXT    NOT NULL,  -- as in job_schedule
  payload    TEXT    NOT NULL,  -- a JSON object
  catch_up   TEXT    NOT NULL,
  window_us  INTEGER NOT NULL,
  overlap    TEXT    NOT NULL,
  jitter_us  INTEGER NOT NULL,
  revision   INTEGER NOT NULL,  -- random, and replaced by every change except a worker's claim
  decided_at INTEGER NOT NULL,  -- due times up to here are processed
  next_at    INTEGER NOT NULL,  -- the first unprocessed due time
  check_at   INTEGER,           -- when a worker may next claim the schedule; null while it is paused
  run_seq    INTEGER,           -- the delivery of the latest run
  error      TEXT,              -- why the run for next_at could not be enqueued
  paused_at  INTEGER,
  paused_by  TEXT,
  paused_why TEXT, event_type TEXT, destination TEXT, payload_version INTEGER,
  PRIMARY KEY (tenant, name),
  CHECK ((paused_at IS NULL) = (check_at IS NOT NULL))
) STRICT;
INSERT INTO "tenant_schedule" VALUES('umbrella','hourly','webhook','every 1h','{}','latest',86400000000,'buffer_one',0,729682309162316329,1798695893048939,1798696800000000,NULL,NULL,NULL,1798695894019098,'ann','inherited from environment production','stock.count','dst_13zs1sdzdww719fkabe4584de9',NULL);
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
INSERT INTO "transition" VALUES(1,1,1798695894027333,'cancelled',0,0,NULL,'ann','inherited from environment production',NULL);
INSERT INTO "transition" VALUES(2,2,1798695894027333,'cancelled',0,0,NULL,'ann','inherited from environment production',NULL);
INSERT INTO "transition" VALUES(3,9,1798695899959782,'cancelled',0,0,NULL,'library','withdrawn',NULL);
INSERT INTO "transition" VALUES(4,8,1798695899981391,'corrected',0,1,'dlv_0s3frcnhdkr1q4rdhht4vbgvc4','library','typo',NULL);
INSERT INTO "transition" VALUES(5,15,1798695901159065,'cancelled',0,0,NULL,'verbs','withdrawn',NULL);
INSERT INTO "transition" VALUES(6,14,1798695901215219,'corrected',0,1,'dlv_3mqt3xxf1g3t9937nk31h4mcdm','verbs','typo',NULL);
INSERT INTO "transition" VALUES(7,20,1798695902286660,'resend',0,0,'rdr_75tnmnhg1hymmr8f5nm42f1p8d','library','restored',NULL);
INSERT INTO "transition" VALUES(8,20,1798695902286660,'copy_of',0,0,'dlv_5gkzg87rvsbycbrpd5dmeadh8h',NULL,NULL,NULL);
INSERT INTO "transition" VALUES(9,19,1798695902286660,'resent',0,1,'dlv_0c7tg3ap74d1vgsaen53t99h24','library','restored',NULL);
INSERT INTO "transition" VALUES(10,24,1798695903748144,'resend',0,0,'rdr_1f3z6dq605n37xzk900zcera3q','endpoints','restored',NULL);
INSERT INTO "transition" VALUES(11,24,1798695903748144,'copy_of',0,0,'dlv_2fbnytgvqfb271td3h5153fh2p',NULL,NULL,NULL);
INSERT INTO "transition" VALUES(12,23,1798695903748144,'resent',0,1,'dlv_1dbf2r5xfenz5ntyrgsxmrn270','endpoints','restored',NULL);
INSERT INTO "transition" VALUES(13,31,1798695904984211,'cancelled',0,0,NULL,'jobs','cancelled by key',NULL);
CREATE TABLE version_schema (
  event_type TEXT    NOT NULL,
  version    INTEGER NOT NULL,
  schema     TEXT    NOT NULL,
  updated_at INTEGER NOT NULL,
  PRIMARY KEY (event_type, version)
) STRICT, WITHOUT ROWID;
INSERT INTO "version_schema" VALUES('order.paid',2,'{"required": ["total"]}',1798695897492827);
CREATE TABLE work_counter (
  counter     TEXT    NOT NULL,      -- what is counted
  handler     TEXT    NOT NULL,
  destination TEXT    NOT NULL,
  detail      TEXT    NOT NULL,      -- outcome and category, or a bucket of durations
  shard       INTEGER NOT NULL,      -- workers that report at the same time have rows of their own
  total       INTEGER NOT NULL,
  counted_at  INTEGER NOT NULL,
  PRIMARY KEY (counter, handler, destination, detail, shard)
) STRICT, WITHOUT ROWID;
INSERT INTO "work_counter" VALUES('attempts','charge','','delivered ok',1,4,1798695901530421);
INSERT INTO "work_counter" VALUES('attempts','charge','','delivered ok',3,2,1798695899087343);
INSERT INTO "work_counter" VALUES('attempts','charge','','delivered ok',6,4,1798695900219844);
INSERT INTO "work_counter" VALUES('attempts','charge','','permanent rejected',4,2,1798695899802158);
INSERT INTO "work_counter" VALUES('attempts','charge','','permanent rejected',7,2,1798695900745671);
INSERT INTO "work_counter" VALUES('attempts','cleanup','notes','delivered ok',1,1,1798695894999806);
INSERT INTO "work_counter" VALUES('attempts','http/jobs.mail','dst_4xb4h0g43crfap3kd1v7e90t19','delivered ok',2,1,1798695904666045);
INSERT INTO "work_counter" VALUES('attempts','http/jobs.receipt','dst_4xb4h0g43crfap3kd1v7e90t19','delivered ok',3,1,1798695904817738);
INSERT INTO "work_counter" VALUES('attempts','http/redrive.endpoint.disabled','dst_4xb4h0g43crfap3kd1v7e90t19','delivered ok',0,1,1798695904055754);
INSERT INTO "work_counter" VALUES('attempts','http/redrive.endpoint.disabled','dst_4xb4h0g43crfap3kd1v7e90t19','delivered ok',4,1,1798695902581369);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_1n7b4kaacpzdcjz62nej2wajps','permanent gone',4,1,1798695902519347);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_1zyfkk2z8vddtywyx4zg7rsgw8','delivered ok',6,1,1798695903542281);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_1zyfkk2z8vddtywyx4zg7rsgw8','delivered ok',7,1,1798695903861653);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_29b8rvwkgv6fzx79sh856yx0cs','delivered ok',2,1,1798695902150524);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_29b8rvwkgv6fzx79sh856yx0cs','delivered ok',3,1,1798695902408223);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_53rtk89t043twq8wjfwzt3wbfs','delivered ok',4,1,1798695904933497);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_53rtk89t043twq8wjfwzt3wbfs','permanent payload_invalid',4,1,1798695904933497);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_5hjegbebtg3ypstc2ypyz12063','delivered ok',3,1,1798695899087343);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_5swxrvtv9krs46m9zxpw1xsk83','permanent gone',0,1,1798695903983989);
INSERT INTO "work_counter" VALUES('completion','charge','','1',1,4,1798695901530421);
INSERT INTO "work_counter" VALUES('completion','charge','','1',3,2,1798695899087343);
INSERT INTO "work_counter" VALUES('completion','charge','','1',6,4,1798695900219844);
INSERT INTO "work_counter" VALUES('completion','charge','','sum',1,317509,1798695901530421);
INSERT INTO "work_counter" VALUES('completion','charge','','sum',3,884793,1798695899087343);
INSERT INTO "work_counter" VALUES('completion','charge','','sum',6,330732,1798695900219844);
INSERT INTO "work_counter" VALUES('completion','cleanup','','1',1,1,1798695894999806);
INSERT INTO "work_counter" VALUES('completion','cleanup','','sum',1,323334,1798695894999806);
INSERT INTO "work_counter" VALUES('completion','http/jobs.mail','','1',2,1,1798695904666045);
INSERT INTO "work_counter" VALUES('completion','http/jobs.mail','','sum',2,120176,1798695904666045);
INSERT INTO "work_counter" VALUES('completion','http/jobs.receipt','','1',3,1,1798695904817738);
INSERT INTO "work_counter" VALUES('completion','http/jobs.receipt','','sum',3,310777,1798695904817738);
INSERT INTO "work_counter" VALUES('completion','http/redrive.endpoint.disabled','','1',0,1,1798695904055754);
INSERT INTO "work_counter" VALUES('completion','http/redrive.endpoint.disabled','','1',4,1,1798695902581369);
INSERT INTO "work_counter" VALUES('completion','http/redrive.endpoint.disabled','','sum',0,13185,1798695904055754);
INSERT INTO "work_counter" VALUES('completion','http/redrive.endpoint.disabled','','sum',4,10748,1798695902581369);
INSERT INTO "work_counter" VALUES('completion','webhook','','1',2,1,1798695902150524);
INSERT INTO "work_counter" VALUES('completion','webhook','','1',3,2,1798695902408223);
INSERT INTO "work_counter" VALUES('completion','webhook','','1',4,1,1798695904933497);
INSERT INTO "work_counter" VALUES('completion','webhook','','1',6,1,1798695903542281);
INSERT INTO "work_counter" VALUES('completion','webhook','','1',7,1,1798695903861653);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',2,110465,1798695902150524);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',3,810552,1798695902408223);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',4,58509,1798695904933497);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',6,171960,1798695903542281);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',7,29047,1798695903861653);
INSERT INTO "work_counter" VALUES('deaths','','','',0,7,1798695904918684);
INSERT INTO "work_counter" VALUES('duration','charge','','0.05',1,4,1798695901530421);
INSERT INTO "work_counter" VALUES('duration','charge','','0.05',3,2,1798695899087343);
INSERT INTO "work_counter" VALUES('duration','charge','','0.05',4,2,1798695899802158);
INSERT INTO "work_counter" VALUES('duration','charge','','0.05',6,4,1798695900219844);
INSERT INTO "work_counter" VALUES('duration','charge','','0.05',7,2,1798695900745671);
INSERT INTO "work_counter" VALUES('duration','charge','','sum',1,4568,1798695901530421);
INSERT INTO "work_counter" VALUES('duration','charge','','sum',3,3968,1798695899087343);
INSERT INTO "work_counter" VALUES('duration','charge','','sum',4,6789,1798695899802158);
INSERT INTO "work_counter" VALUES('duration','charge','','sum',6,3493,1798695900219844);
INSERT INTO "work_counter" VALUES('duration','charge','','sum',7,6421,1798695900745671);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','0.1',1,1,1798695894999806);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','sum',1,67288,1798695894999806);
INSERT INTO "work_counter" VALUES('duration','http/jobs.mail','dst_4xb4h0g43crfap3kd1v7e90t19','0.05',2,1,1798695904666045);
INSERT INTO "work_counter" VALUES('duration','http/jobs.mail','dst_4xb4h0g43crfap3kd1v7e90t19','sum',2,9854,1798695904666045);
INSERT INTO "work_counter" VALUES('duration','http/jobs.receipt','dst_4xb4h0g43crfap3kd1v7e90t19','0.05',3,1,1798695904817738);
INSERT INTO "work_counter" VALUES('duration','http/jobs.receipt','dst_4xb4h0g43crfap3kd1v7e90t19','sum',3,6910,1798695904817738);
INSERT INTO "work_counter" VALUES('duration','http/redrive.endpoint.disabled','dst_4xb4h0g43crfap3kd1v7e90t19','0.05',0,1,1798695904055754);
INSERT INTO "work_counter" VALUES('duration','http/redrive.endpoint.disabled','dst_4xb4h0g43crfap3kd1v7e90t19','0.05',4,1,1798695902581369);
INSERT INTO "work_counter" VALUES('duration','http/redrive.endpoint.disabled','dst_4xb4h0g43crfap3kd1v7e90t19','sum',0,3144,1798695904055754);
INSERT INTO "work_counter" VALUES('duration','http/redrive.endpoint.disabled','dst_4xb4h0g43crfap3kd1v7e90t19','sum',4,2939,1798695902581369);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_1n7b4kaacpzdcjz62nej2wajps','0.05',4,1,1798695902519347);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_1n7b4kaacpzdcjz62nej2wajps','sum',4,15084,1798695902519347);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_1zyfkk2z8vddtywyx4zg7rsgw8','0.05',6,1,1798695903542281);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_1zyfkk2z8vddtywyx4zg7rsgw8','0.05',7,1,1798695903861653);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_1zyfkk2z8vddtywyx4zg7rsgw8','sum',6,46752,1798695903542281);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_1zyfkk2z8vddtywyx4zg7rsgw8','sum',7,9367,1798695903861653);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_29b8rvwkgv6fzx79sh856yx0cs','0.05',2,1,1798695902150524);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_29b8rvwkgv6fzx79sh856yx0cs','0.05',3,1,1798695902408223);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_29b8rvwkgv6fzx79sh856yx0cs','sum',2,14038,1798695902150524);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_29b8rvwkgv6fzx79sh856yx0cs','sum',3,9489,1798695902408223);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_53rtk89t043twq8wjfwzt3wbfs','0.05',4,2,1798695904933497);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_53rtk89t043twq8wjfwzt3wbfs','sum',4,6328,1798695904933497);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_5hjegbebtg3ypstc2ypyz12063','0.05',3,1,1798695899087343);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_5hjegbebtg3ypstc2ypyz12063','sum',3,20641,1798695899087343);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_5swxrvtv9krs46m9zxpw1xsk83','0.05',0,1,1798695903983989);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_5swxrvtv9krs46m9zxpw1xsk83','sum',0,14959,1798695903983989);
INSERT INTO "work_counter" VALUES('receiver_duplicates','charge','','',3,0,1798695899087343);
INSERT INTO "work_counter" VALUES('receiver_duplicates','cleanup','notes','',1,0,1798695894999806);
INSERT INTO "work_counter" VALUES('receiver_duplicates','http/jobs.mail','dst_4xb4h0g43crfap3kd1v7e90t19','',2,0,1798695904666045);
INSERT INTO "work_counter" VALUES('receiver_duplicates','http/jobs.receipt','dst_4xb4h0g43crfap3kd1v7e90t19','',3,0,1798695904817738);
INSERT INTO "work_counter" VALUES('receiver_duplicates','http/redrive.endpoint.disabled','dst_4xb4h0g43crfap3kd1v7e90t19','',4,0,1798695902581369);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_1n7b4kaacpzdcjz62nej2wajps','',4,0,1798695902519347);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_1zyfkk2z8vddtywyx4zg7rsgw8','',6,0,1798695903542281);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_29b8rvwkgv6fzx79sh856yx0cs','',2,0,1798695902150524);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_53rtk89t043twq8wjfwzt3wbfs','',4,0,1798695904933497);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_5hjegbebtg3ypstc2ypyz12063','',3,0,1798695899087343);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_5swxrvtv9krs46m9zxpw1xsk83','',0,0,1798695903983989);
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
, slots INTEGER NOT NULL DEFAULT 0, app_version TEXT, webhook_slots INTEGER NOT NULL DEFAULT 0, pools TEXT) STRICT;
INSERT INTO "worker" VALUES(1,'wrk_4254d62e513bf123','shop-host',31017,'0.8.0.dev1','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798695894864555,1798695895041555,1798695895041555,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(2,'wrk_e0c464e1a8d0fe40','shop-host',31017,'0.8.0.dev1','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798695895239734,1798695895265158,1798695895265158,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(3,'wrk_72a26b7744fa64d5','shop-host',31097,'0.8.0.dev1','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798695898867257,1798695899111606,1798695899111606,1,NULL,1,'[]');
INSERT INTO "worker" VALUES(4,'wrk_95bcc781978edd97','shop-host',31134,'0.8.0.dev1','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798695899727571,1798695899821223,1798695899821223,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(5,'wrk_4ebe7cdc11cb9e38','shop-host',31134,'0.8.0.dev1','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798695899888271,1798695899919090,1798695899919090,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(6,'wrk_ab0bc58d353fd69a','shop-host',31134,'0.8.0.dev1','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798695900104339,1798695900241366,1798695900241366,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(7,'wrk_18dc2ead6aef3274','shop-host',31232,'0.8.0.dev1','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798695900650873,1798695900764527,1798695900764527,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(8,'wrk_2816ff70f9548aa9','shop-host',31232,'0.8.0.dev1','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798695901003445,1798695901082724,1798695901082724,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(9,'wrk_6ad99d54e9a7458e','shop-host',31232,'0.8.0.dev1','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798695901379703,1798695901561645,1798695901561645,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(10,'wrk_66eecc1e29b3c387','shop-host',31381,'0.8.0.dev1','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798695902066372,1798695902167066,1798695902167066,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(11,'wrk_83f6ba454dc80bb3','shop-host',31381,'0.8.0.dev1','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798695902257327,1798695902423839,1798695902423839,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(12,'wrk_f1311ef069ff6ef8','shop-host',31381,'0.8.0.dev1','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798695902480079,1798695902593225,1798695902593225,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(13,'wrk_7bbed56d155efb05','shop-host',31381,'0.8.0.dev1','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798695902644736,1798695902665254,1798695902665254,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(14,'wrk_268b8fdb7cdddd88','shop-host',31522,'0.8.0.dev1','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798695903409084,1798695903588373,1798695903588373,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(15,'wrk_0167b481c4d95977','shop-host',31522,'0.8.0.dev1','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798695903723931,1798695903878612,1798695903878612,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(16,'wrk_f60b217db3af5b9e','shop-host',31522,'0.8.0.dev1','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798695903946118,1798695904070527,1798695904070527,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(17,'wrk_1a9e15761b1ee027','shop-host',31522,'0.8.0.dev1','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798695904126834,1798695904162079,1798695904162079,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(18,'wrk_b75b1728c7bfec85','shop-host',31665,'0.8.0.dev1','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798695904593450,1798695904709422,1798695904709422,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(19,'wrk_b7ac283aeccced74','shop-host',31665,'0.8.0.dev1','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798695904787221,1798695904840514,1798695904840514,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(20,'wrk_ccf0bae80b104bfd','shop-host',31665,'0.8.0.dev1','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798695904897327,1798695904947414,1798695904947414,1,NULL,0,'[]');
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
INSERT INTO "worker_minute" VALUES(1798695840000000,1,2,1,0,1,67288);
INSERT INTO "worker_minute" VALUES(1798695840000000,3,6,4,0,3,24609);
INSERT INTO "worker_minute" VALUES(1798695840000000,4,3,1,0,2,6789);
INSERT INTO "worker_minute" VALUES(1798695900000000,6,8,4,0,4,3493);
INSERT INTO "worker_minute" VALUES(1798695900000000,7,3,1,0,2,6421);
INSERT INTO "worker_minute" VALUES(1798695900000000,9,8,4,0,4,4568);
INSERT INTO "worker_minute" VALUES(1798695900000000,10,2,1,0,1,14038);
INSERT INTO "worker_minute" VALUES(1798695900000000,11,5,4,0,1,9489);
INSERT INTO "worker_minute" VALUES(1798695900000000,12,6,4,0,2,18023);
INSERT INTO "worker_minute" VALUES(1798695900000000,14,2,1,0,1,46752);
INSERT INTO "worker_minute" VALUES(1798695900000000,15,5,4,0,1,9367);
INSERT INTO "worker_minute" VALUES(1798695900000000,16,6,4,0,2,18103);
INSERT INTO "worker_minute" VALUES(1798695900000000,18,3,2,0,1,9854);
INSERT INTO "worker_minute" VALUES(1798695900000000,19,3,2,0,1,6910);
INSERT INTO "worker_minute" VALUES(1798695900000000,20,3,1,0,2,6328);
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
CREATE TRIGGER audit_no_delete BEFORE DELETE ON audit
BEGIN SELECT RAISE(ABORT, 'redrive: audit is append-only'); END;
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
CREATE INDEX audit_by_target ON audit (target, audit);
CREATE INDEX redrive_live ON redrive (redrive) WHERE state = 'releasing' OR released > delivered + failed;
CREATE INDEX redrive_item_by_delivery ON redrive_item (seq);
CREATE INDEX redrive_item_under_way ON redrive_item (redrive, dead_letter) WHERE state = 'under_way';
CREATE TRIGGER redrive_item_frozen BEFORE INSERT ON redrive_item
WHEN (SELECT state FROM redrive WHERE redrive = NEW.redrive) IS NOT 'freezing'
BEGIN SELECT RAISE(ABORT, 'redrive: what was planned does not change'); END;
CREATE INDEX dead_letter_redriven ON dead_letter (dead_letter) WHERE state = 'redriven';
CREATE TRIGGER dead_letter_evidence BEFORE UPDATE ON dead_letter
WHEN NEW.seq IS NOT OLD.seq OR NEW.generation IS NOT OLD.generation OR NEW.cause IS NOT OLD.cause
  OR NEW.category IS NOT OLD.category OR NEW.attempts IS NOT OLD.attempts OR NEW.died_at IS NOT OLD.died_at
  OR NEW.first_at IS NOT OLD.first_at OR NEW.last_at IS NOT OLD.last_at OR NEW.tenant IS NOT OLD.tenant
  OR NEW.destination IS NOT OLD.destination OR NEW.handler IS NOT OLD.handler OR NEW.scope IS NOT OLD.scope
  OR NEW.ambiguous IS NOT OLD.ambiguous OR NEW.policy_version IS NOT OLD.policy_version
  OR (OLD.state <> 'open' AND NOT (OLD.state = 'redriven' AND NEW.state = 'open'))
BEGIN SELECT RAISE(ABORT, 'redrive: dead_letter is evidence; only its state changes, and closed is final'); END;
CREATE INDEX job_occurrence_requested ON job_occurrence (schedule, due_at) WHERE decision = 'requested';
CREATE INDEX redrive_item_reasons ON redrive_item (redrive, state, why, at) WHERE state IN ('failed', 'skipped');
CREATE UNIQUE INDEX foreign_letter_by_id ON foreign_letter (foreign_id, queue, ordinal);
CREATE INDEX foreign_letter_by_job ON foreign_letter (job_id, seq) WHERE job_id IS NOT NULL;
CREATE INDEX foreign_letter_by_body ON foreign_letter (body_hash, seq);
CREATE INDEX foreign_letter_by_parent ON foreign_letter (parent) WHERE parent IS NOT NULL;
CREATE TRIGGER foreign_letter_no_update BEFORE UPDATE ON foreign_letter
BEGIN SELECT RAISE(ABORT, 'redrive: foreign_letter is append-only'); END;
CREATE TRIGGER foreign_letter_no_delete BEFORE DELETE ON foreign_letter WHEN NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: foreign_letter is append-only'); END;
CREATE TRIGGER redrive_item_legal BEFORE UPDATE ON redrive_item
WHEN (NEW.redrive, NEW.dead_letter, NEW.event, NEW.destination, NEW.original)
    IS NOT (OLD.redrive, OLD.dead_letter, OLD.event, OLD.destination, OLD.original)
  OR (NEW.seq <> OLD.seq AND (OLD.event IS NULL OR 'to_go' NOT IN (OLD.state, NEW.state)))
  OR NOT (OLD.state = 'to_go' AND NEW.state IN ('under_way', 'skipped')
          OR OLD.state = 'under_way' AND NEW.state IN ('to_go', 'delivered', 'failed', 'skipped'))
  OR (OLD.event IS NOT NULL AND OLD.state = 'to_go' AND NEW.why = 'purged')
  OR (OLD.event IS NOT NULL AND NEW.state = 'to_go' AND NEW.seq <> 0)
BEGIN SELECT RAISE(ABORT, 'redrive: an item goes out once and ends once'); END;
CREATE INDEX pending_key_by_delivery ON pending_key (seq);
CREATE TRIGGER pause_no_delete BEFORE DELETE ON pause
WHEN OLD.swept_at IS NULL OR NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: pause is append-only'); END;
CREATE TRIGGER redrive_no_delete BEFORE DELETE ON redrive
WHEN OLD.state IN ('freezing', 'releasing', 'halted') OR NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: a redrive is kept'); END;
CREATE TRIGGER redrive_item_no_delete BEFORE DELETE ON redrive_item
WHEN OLD.state = 'under_way' OR NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: an item is kept'); END;
CREATE INDEX order_member_by_key ON order_member (key_id, seq);
CREATE INDEX order_queue_by_key ON order_queue (key_id, place, seq);
CREATE INDEX order_turn_review ON order_turn (review_at) WHERE review_at IS NOT NULL;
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
      AND NOT (OLD.disposition = 0 AND NEW.disposition = 0
               AND (NEW.deadline_at > OLD.deadline_at OR OLD.blocked_at IS NOT NULL)))
  OR (OLD.disposition = 1 AND NEW.disposition = 1 AND NEW.leased_by <> OLD.leased_by)
  OR (OLD.disposition = 0 AND NEW.disposition = 1 AND (OLD.hold <> 0 OR NEW.hold <> 0
      OR NEW.started_at < OLD.available_at OR NEW.started_at >= OLD.deadline_at))
BEGIN
  SELECT RAISE(ABORT, 'redrive: illegal change of a delivery');
END;
CREATE TRIGGER delivery_state_ordered AFTER UPDATE OF disposition, hold, available_at ON delivery_state
WHEN NEW.blocked_us IS NOT NULL AND NEW.disposition <> 1 AND NEW.blocked_at IS OLD.blocked_at
BEGIN
  INSERT INTO order_queue (seq, key_id, place)
  SELECT seq, key_id, place FROM order_member WHERE OLD.disposition = 4 AND seq = NEW.seq
  ORDER BY key_id & 1 DESC LIMIT 1
  ON CONFLICT DO NOTHING;
  INSERT INTO order_wakeup (key_id) SELECT key_id FROM order_queue WHERE seq = NEW.seq;
  DELETE FROM order_queue
  WHERE NEW.disposition > 1 AND seq = NEW.seq
    AND NOT (NEW.disposition = 4 AND EXISTS (
      SELECT 1 FROM order_member m WHERE m.seq = NEW.seq AND m.key_id = order_queue.key_id AND m.blocks_when_dead = 1));
  UPDATE order_queue SET place = NEW.available_at WHERE NEW.disposition = 0 AND seq = NEW.seq AND key_id & 1 = 0;
  UPDATE delivery_state
  SET hold = CASE WHEN hold = 0 THEN 3 ELSE hold END, deadline_at = deadline_at % 30000000000000000 + 30000000000000000,
      blocked_at = CASE WHEN deadline_at >= 30000000000000000 THEN blocked_at ELSE (SELECT now FROM clock) END
  WHERE NEW.disposition = 0 AND (OLD.disposition <> 0 OR (NEW.hold = 0 AND OLD.hold <> 0)) AND seq = NEW.seq;
END;
CREATE TRIGGER dead_letter_ordered AFTER UPDATE OF state ON dead_letter WHEN NEW.state = 'discarded'
BEGIN
  INSERT INTO order_wakeup (key_id) SELECT key_id FROM order_queue WHERE seq = OLD.seq;
  DELETE FROM order_queue WHERE seq = OLD.seq;
END;
CREATE TRIGGER delivery_state_order_deleted AFTER DELETE ON delivery_state WHEN OLD.blocked_us IS NOT NULL
BEGIN
  INSERT INTO order_wakeup (key_id) SELECT key_id FROM order_queue WHERE seq = OLD.seq;
  DELETE FROM order_queue WHERE seq = OLD.seq;
  DELETE FROM order_member WHERE seq = OLD.seq;
END;
CREATE INDEX batch_by_tenant ON batch (tenant, batch);
CREATE INDEX batch_closed ON batch (closed_at) WHERE closed_at IS NOT NULL;
CREATE INDEX batch_member_in_order ON batch_member (batch, member);
CREATE INDEX batch_callback_by_delivery ON batch_callback (seq);
CREATE INDEX batch_callback_by_time ON batch_callback (enqueued_at);
CREATE INDEX batch_watch_by_kind ON batch_watch (awaits);
CREATE TRIGGER delivery_state_batch_outcome AFTER DELETE ON delivery_state
BEGIN UPDATE batch_member SET disposition = coalesce(disposition, OLD.disposition) WHERE seq = OLD.seq; END;
CREATE TRIGGER job_result_batch_outcome AFTER DELETE ON job_result
BEGIN UPDATE batch_member SET value = OLD.value, omitted = OLD.omitted WHERE seq = OLD.seq; END;
CREATE INDEX tenant_schedule_due ON tenant_schedule (handler, check_at);
CREATE INDEX tenant_occurrence_decided ON tenant_occurrence (decided_at);
CREATE INDEX foreign_letter_by_key ON foreign_letter (key, seq) WHERE key IS NOT NULL;
CREATE INDEX operator_token_by_tenant ON operator_token (tenants) WHERE role = 'customer';
CREATE INDEX operator_token_by_actor ON operator_token (actor);
CREATE VIEW ledger_worker_release AS
SELECT worker, seen_at, stopped_at,
       ((CAST(version AS INTEGER) * 1000 + CAST(minor AS INTEGER)) * 1000
        + CAST(substr(minor, instr(minor, '.') + 1) AS INTEGER)) * 1000
       + CASE instr(version, '.dev') WHEN 0 THEN 999
              ELSE CAST(substr(version, instr(version, '.dev') + 4) AS INTEGER) END AS release_rank
FROM (SELECT worker, seen_at, stopped_at, version, substr(version, instr(version, '.') + 1) AS minor FROM worker);
CREATE TRIGGER worker_release_required AFTER INSERT ON worker
WHEN (SELECT release_rank FROM ledger_worker_release WHERE worker = NEW.worker)
     < (SELECT max(release_rank) FROM ledger_feature)
     -- It may be the child of a running worker.
     AND NOT EXISTS (SELECT 1 FROM worker w WHERE w.worker <> NEW.worker AND w.host = NEW.host
                     AND w.version = NEW.version AND w.stopped_at IS NULL AND w.seen_at >= NEW.seen_at - 120000000)
BEGIN
  SELECT RAISE(ABORT, 'this worker is too old: the ledger uses features that it lacks; upgrade it, or run redrive check with the newest release to list them');
END;
CREATE TRIGGER ledger_feature_count_throttled AFTER INSERT ON policy
WHEN (new.spec LIKE '%"count_throttled":%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'count_throttled')
BEGIN
  INSERT INTO ledger_feature VALUES ('count_throttled', 0, '0.5.0', 5000999);
SELECT RAISE(ABORT, 'cannot start using retry policies with count_throttled while workers older than 0.5.0 are running') FROM ledger_worker_release
WHERE release_rank < 5000999 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_imports AFTER INSERT ON foreign_queue
WHEN (true) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'imports')
BEGIN
  INSERT INTO ledger_feature VALUES ('imports', 0, '0.5.0', 5000999);
SELECT RAISE(ABORT, 'cannot start using imported dead letters while workers older than 0.5.0 are running') FROM ledger_worker_release
WHERE release_rank < 5000999 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_resends AFTER INSERT ON redrive
WHEN (new.selection LIKE '%"resend":%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'resends')
BEGIN
  INSERT INTO ledger_feature VALUES ('resends', 0, '0.5.0', 5000999);
END;
CREATE TRIGGER ledger_feature_message_copies AFTER INSERT ON redrive
WHEN (new.selection LIKE '%"copies":%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'message_copies')
BEGIN
  INSERT INTO ledger_feature VALUES ('message_copies', 0, '0.6.0', 6000999);
SELECT RAISE(ABORT, 'cannot start using resends and redirected replays of imported messages while workers older than 0.6.0 are running') FROM ledger_worker_release
WHERE release_rank < 6000999 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_endpoints AFTER INSERT ON destination
WHEN (new.settings LIKE '%"stored:secret-%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'endpoints')
BEGIN
  INSERT INTO ledger_feature VALUES ('endpoints', 0, '0.6.0', 6000999);
SELECT RAISE(ABORT, 'cannot start using customer endpoints while workers older than 0.6.0 are running') FROM ledger_worker_release
WHERE release_rank < 6000999 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_endpoints_update AFTER UPDATE OF settings ON destination
WHEN (new.settings LIKE '%"stored:secret-%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'endpoints')
BEGIN
  INSERT INTO ledger_feature VALUES ('endpoints', 0, '0.6.0', 6000999);
SELECT RAISE(ABORT, 'cannot start using customer endpoints while workers older than 0.6.0 are running') FROM ledger_worker_release
WHERE release_rank < 6000999 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_signatures AFTER INSERT ON destination
WHEN (new.settings LIKE '%"signatures":%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'signatures')
BEGIN
  INSERT INTO ledger_feature VALUES ('signatures', 0, '0.6.0', 6000999);
SELECT RAISE(ABORT, 'cannot start using other signature formats while workers older than 0.6.0 are running') FROM ledger_worker_release
WHERE release_rank < 6000999 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_signatures_update AFTER UPDATE OF settings ON destination
WHEN (new.settings LIKE '%"signatures":%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'signatures')
BEGIN
  INSERT INTO ledger_feature VALUES ('signatures', 0, '0.6.0', 6000999);
SELECT RAISE(ABORT, 'cannot start using other signature formats while workers older than 0.6.0 are running') FROM ledger_worker_release
WHERE release_rank < 6000999 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_addressed_events AFTER INSERT ON event
WHEN (new.destination IS NOT NULL) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'addressed_events')
BEGIN
  INSERT INTO ledger_feature VALUES ('addressed_events', 0, '0.6.0', 6000999);
END;
CREATE TRIGGER ledger_feature_ordering AFTER INSERT ON order_member
WHEN (true) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'ordering')
BEGIN
  INSERT INTO ledger_feature VALUES ('ordering', 0, '0.6.0', 6000999);
END;
CREATE TRIGGER ledger_feature_pools AFTER INSERT ON job_options
WHEN (new.pool IS NOT NULL) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'pools')
BEGIN
  INSERT INTO ledger_feature VALUES ('pools', 0, '0.6.0', 6000999);
END;
CREATE TRIGGER ledger_feature_job_options AFTER INSERT ON job_options
WHEN (new.options LIKE '%"timeout_us":%' OR new.options LIKE '%"retry_on":%' OR new.options LIKE '%"metadata":%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'job_options')
BEGIN
  INSERT INTO ledger_feature VALUES ('job_options', 0, '0.6.0', 6000999);
SELECT RAISE(ABORT, 'cannot start using jobs with their own timeout, retry_on or metadata while workers older than 0.6.0 are running') FROM ledger_worker_release
WHERE release_rank < 6000999 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_batches AFTER INSERT ON batch
WHEN (true) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'batches')
BEGIN
  INSERT INTO ledger_feature VALUES ('batches', 0, '0.6.0', 6000999);
END;
CREATE TRIGGER ledger_feature_tenant_schedules AFTER INSERT ON tenant_schedule
WHEN (true) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'tenant_schedules')
BEGIN
  INSERT INTO ledger_feature VALUES ('tenant_schedules', 0, '0.6.0', 6000999);
END;
CREATE TRIGGER ledger_feature_type_tags AFTER INSERT ON delivery
WHEN (CAST(substr(new.payload, 1, 3) AS TEXT) BETWEEN '{" ' AND '{"*' AND instr(new.payload, '"**":["types",') > 0) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'type_tags')
BEGIN
  INSERT INTO ledger_feature VALUES ('type_tags', 0, '0.6.0', 6000999);
SELECT RAISE(ABORT, 'cannot start using UUIDs, dates and similar values in unannotated task parameters while workers older than 0.6.0 are running') FROM ledger_worker_release
WHERE release_rank < 6000999 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_raw_bodies AFTER INSERT ON delivery
WHEN (new.content_type = 'application/octet-stream' AND new.event_seq IS NULL) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'raw_bodies')
BEGIN
  INSERT INTO ledger_feature VALUES ('raw_bodies', 0, '0.6.0', 6000999);
SELECT RAISE(ABORT, 'cannot start using consumed messages with raw bodies while workers older than 0.6.0 are running') FROM ledger_worker_release
WHERE release_rank < 6000999 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_routed_messages AFTER INSERT ON delivery
WHEN (new.envelope_version IN (2, 3) AND new.handler LIKE 'queue.%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'routed_messages')
BEGIN
  INSERT INTO ledger_feature VALUES ('routed_messages', 0, '0.6.0', 6000999);
END;
CREATE INDEX order_member_by_name ON order_member (name, seq);
CREATE INDEX delivery_state_webhook_aside ON delivery_state (share)
  WHERE route + 0 = 6719790070643480654 AND disposition = 0 AND (stage <> 0 OR hold <> 0) AND hold <> 1;
CREATE INDEX destination_staff_disabled ON destination (tenant)
  WHERE enabled = 0 AND instr(name, '~') = 0 AND instr(settings, '"stored:secret-') = 0;
CREATE INDEX destination_unusable ON destination (tenant)
  WHERE enabled = 0 OR (settings NOT LIKE '%"until":null%' AND settings LIKE '%"until":%');
CREATE INDEX redrive_reserving ON redrive (redrive) WHERE reserved_to > 0;
CREATE TRIGGER redrive_item_reservation AFTER UPDATE OF state ON redrive_item
WHEN NEW.state IN ('skipped', 'to_go')
  AND (SELECT s.disposition = 4 AND s.blocked_us IS NOT NULL FROM delivery_state s WHERE s.seq = NEW.seq)
  AND (SELECT max(m.blocks_when_dead) FROM order_member m WHERE m.seq = NEW.seq) = 0
  AND (SELECT count(*) FROM redrive_item i
       WHERE i.seq = NEW.seq AND i.state || '' = 'to_go'
         AND i.dead_letter <= (SELECT r.reserved_to FROM redrive r WHERE r.redrive = i.redrive)
         AND (SELECT x.state FROM dead_letter x WHERE x.dead_letter = i.dead_letter) = 'open') = 0
BEGIN
  INSERT INTO order_wakeup (key_id) SELECT key_id FROM order_queue WHERE seq = NEW.seq;
  DELETE FROM order_queue WHERE seq = NEW.seq;
END;
CREATE TRIGGER dead_letter_reservation AFTER UPDATE OF state ON dead_letter
WHEN NEW.state = 'open'
  AND (SELECT count(*) FROM redrive_item i
       WHERE i.seq = NEW.seq AND i.dead_letter + 0 = NEW.dead_letter AND i.state || '' = 'under_way'
         AND (SELECT r.state = 'halted' AND i.dead_letter <= r.reserved_to FROM redrive r WHERE r.redrive = i.redrive)) > 0
BEGIN
  INSERT INTO order_queue (seq, key_id, place)
  SELECT m.seq, m.key_id, m.place FROM order_member m WHERE m.seq = NEW.seq AND m.key_id & 1 = 1
  ON CONFLICT DO NOTHING;
END;
CREATE INDEX foreign_task_by_age ON foreign_task (updated_at);
CREATE INDEX tenant_erasure_due ON tenant_erasure (due_at) WHERE due_at IS NOT NULL;
CREATE INDEX audit_by_tenant ON audit (tenant, audit);
CREATE TRIGGER audit_no_update BEFORE UPDATE ON audit
WHEN NOT EXISTS (SELECT 1 FROM purging)
  OR (NEW.audit, NEW.at, NEW.action, NEW.role, NEW.source, NEW.digest)
     IS NOT (OLD.audit, OLD.at, OLD.action, OLD.role, OLD.source, OLD.digest)
  OR iif(OLD.tenant IS NULL,
         (NEW.actor, NEW.target, NEW.reason, NEW.before, NEW.after)
           IS NOT (OLD.actor, OLD.target, OLD.reason, OLD.before, OLD.after),
         OLD.tenant = '' OR NEW.actor <> '[erased]' OR NEW.target <> '[erased]'
           OR coalesce(NEW.reason, NEW.before, NEW.after) IS NOT NULL)
BEGIN SELECT RAISE(ABORT, 'redrive: audit is append-only'); END;
CREATE TRIGGER attempt_no_update BEFORE UPDATE ON attempt
WHEN NOT EXISTS (SELECT 1 FROM purging) OR NEW.excerpt IS NOT NULL
  OR (NEW.message IS NOT NULL AND NEW.message IS NOT OLD.message)
  OR (NEW.seq, NEW.fence, NEW.generation, NEW.number, NEW.worker, NEW.started_at, NEW.ended_at, NEW.duration, NEW.outcome,
      NEW.category, NEW.status, NEW.retry_after, NEW.next_at, NEW.deferrals, NEW.flags, NEW.location, NEW.stack)
     IS NOT
     (OLD.seq, OLD.fence, OLD.generation, OLD.number, OLD.worker, OLD.started_at, OLD.ended_at, OLD.duration, OLD.outcome,
      OLD.category, OLD.status, OLD.retry_after, OLD.next_at, OLD.deferrals, OLD.flags, OLD.location, OLD.stack)
BEGIN SELECT RAISE(ABORT, 'redrive: attempt is append-only'); END;
CREATE TRIGGER redrive_frozen BEFORE UPDATE ON redrive
WHEN OLD.state <> 'freezing' AND (
  NEW.digest <> OLD.digest OR NEW.selected <> OLD.selected OR NEW.author <> OLD.author OR NEW.attempts <> OLD.attempts
  OR NEW.reason <> OLD.reason OR NEW.selection <> OLD.selection OR NEW.canary <> OLD.canary
  OR NEW.halt_percent <> OLD.halt_percent OR NEW.interval_ns <> OLD.interval_ns OR NEW.expires_at <> OLD.expires_at
  OR NEW.second_person <> OLD.second_person
  OR (NEW.shown <> OLD.shown AND NOT EXISTS (SELECT 1 FROM purging))
  OR (OLD.approver IS NOT NULL AND NEW.approver IS NOT OLD.approver)
  OR (OLD.state IN ('rejected', 'done', 'ended', 'expired') AND NEW.state <> OLD.state))
BEGIN SELECT RAISE(ABORT, 'redrive: what was planned does not change'); END;
CREATE INDEX event_unreferenced ON event (tenant, event_seq) WHERE fan_out = 0 OR purged_at + 0 IS NOT NULL;
CREATE INDEX attempt_by_stack ON attempt (stack) WHERE stack IS NOT NULL;
CREATE INDEX operator_token_by_scope ON operator_token ((CASE WHEN tenants LIKE '%", "%' THEN '' ELSE tenants END));
CREATE INDEX pause_by_scope ON pause (name, kind);
CREATE INDEX redrive_incomplete ON redrive (redrive) WHERE digest = '';
CREATE INDEX batch_watch_armed ON batch_watch (armed_seq) WHERE armed_seq IS NOT NULL;
CREATE INDEX batch_watch_unarmed ON batch_watch (seq) WHERE coalesce(armed_seq, -1) <> seq;
CREATE TRIGGER delivery_state_batch_signal AFTER UPDATE OF disposition ON delivery_state
WHEN (NEW.is_watched IS NOT NULL AND NEW.disposition > 1) OR OLD.disposition = 4
BEGIN UPDATE batch_watch SET armed_seq = NULL WHERE armed_seq = NEW.seq; END;
CREATE TRIGGER dead_letter_batch_signal AFTER UPDATE OF state ON dead_letter WHEN NEW.state = 'discarded'
BEGIN UPDATE batch_watch SET armed_seq = NULL WHERE armed_seq = NEW.seq; END;
CREATE TRIGGER transition_batch_signal AFTER INSERT ON transition WHEN NEW.kind IN ('evidence_delivered', 'evidence_no_op')
BEGIN UPDATE batch_watch SET armed_seq = NULL WHERE armed_seq = NEW.seq; END;
CREATE TRIGGER ledger_feature_versioned_events AFTER INSERT ON event
WHEN (new.payload_version IS NOT NULL) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'versioned_events')
BEGIN
  INSERT INTO ledger_feature VALUES ('versioned_events', 0, '0.7.0.dev1', 7000001);
SELECT RAISE(ABORT, 'cannot start using versioned events while workers older than 0.7.0.dev1 are running') FROM ledger_worker_release
WHERE release_rank < 7000001 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_delayed_events AFTER INSERT ON event
WHEN (new.delayed_until IS NOT NULL) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'delayed_events')
BEGIN
  INSERT INTO ledger_feature VALUES ('delayed_events', 0, '0.7.0.dev1', 7000001);
END;
CREATE TRIGGER ledger_feature_event_schedules AFTER INSERT ON tenant_schedule
WHEN (new.event_type IS NOT NULL) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'event_schedules')
BEGIN
  INSERT INTO ledger_feature VALUES ('event_schedules', 0, '0.7.0.dev1', 7000001);
END;
CREATE TRIGGER ledger_feature_event_schedules_update AFTER UPDATE OF event_type ON tenant_schedule
WHEN (new.event_type IS NOT NULL) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'event_schedules')
BEGIN
  INSERT INTO ledger_feature VALUES ('event_schedules', 0, '0.7.0.dev1', 7000001);
END;
CREATE INDEX batch_open ON batch (batch) WHERE closed_at IS NULL;
CREATE INDEX delivery_state_watched ON delivery_state ((seq + 0)) WHERE is_watched = 1 AND disposition + 0 <= 1;
CREATE TRIGGER ledger_feature_internal_destinations AFTER INSERT ON destination
WHEN (new.tenant = '') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'internal_destinations')
BEGIN
  INSERT INTO ledger_feature VALUES ('internal_destinations', 0, '0.8.0.dev1', 8000001);
SELECT RAISE(ABORT, 'cannot start using internal destinations while workers older than 0.8.0.dev1 are running') FROM ledger_worker_release
WHERE release_rank < 8000001 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_channels AFTER INSERT ON destination
WHEN (new.settings LIKE '%"channels":[%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'channels')
BEGIN
  INSERT INTO ledger_feature VALUES ('channels', 0, '0.8.0.dev1', 8000001);
SELECT RAISE(ABORT, 'cannot start using destinations with channels while workers older than 0.8.0.dev1 are running') FROM ledger_worker_release
WHERE release_rank < 8000001 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER ledger_feature_channels_update AFTER UPDATE OF settings ON destination
WHEN (new.settings LIKE '%"channels":[%') AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'channels')
BEGIN
  INSERT INTO ledger_feature VALUES ('channels', 0, '0.8.0.dev1', 8000001);
SELECT RAISE(ABORT, 'cannot start using destinations with channels while workers older than 0.8.0.dev1 are running') FROM ledger_worker_release
WHERE release_rank < 8000001 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE INDEX event_unsent ON event (accepted_at) WHERE fan_out = 0 AND destination IS NOT NULL;
CREATE TRIGGER ledger_feature_version_schemas AFTER INSERT ON version_schema
WHEN (true) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'version_schemas')
BEGIN
  INSERT INTO ledger_feature VALUES ('version_schemas', 0, '0.8.0.dev1', 8000001);
SELECT RAISE(ABORT, 'cannot start using schemas for single event versions while workers older than 0.8.0.dev1 are running') FROM ledger_worker_release
WHERE release_rank < 8000001 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE TRIGGER delivery_refuses_job_type BEFORE INSERT ON delivery
WHEN new.handler = 'webhook' AND EXISTS (
  SELECT 1 FROM destination d CROSS JOIN subscription s CROSS JOIN event e
  WHERE d.tenant = '' AND s.destination_id = d.destination_id AND e.event_seq = new.event_seq
    AND e.event_type NOT GLOB 'redrive.*' AND e.event_type GLOB s.filter
    AND EXISTS (
      WITH RECURSIVE unmatched (pattern, type) AS (
        SELECT s.filter || '.', e.event_type || '.'
        UNION ALL
        SELECT substr(pattern, instr(pattern, '.') + 1), substr(type, instr(type, '.') + 1) FROM unmatched
        WHERE type <> '' AND substr(pattern, 1, instr(pattern, '.')) IN ('*.', substr(type, 1, instr(type, '.'))))
      SELECT 1 FROM unmatched WHERE pattern = CASE type WHEN '' THEN '' ELSE '**.' END)
    AND NOT EXISTS (SELECT 1 FROM delivery x INDEXED BY delivery_by_event   -- a delivery from before the subscription
                    WHERE x.event_seq = new.event_seq AND x.destination = new.destination))
BEGIN
  -- Older releases recognize the first five words as a version error.
  SELECT RAISE(ABORT, 'this worker is too old to keep jobs from tenants; upgrade every process that publishes to 0.8.0');
END;
CREATE TRIGGER redrive_hold_change_add BEFORE INSERT ON redrive_hold_change
WHEN EXISTS (SELECT 1 FROM redrive_hold_change WHERE tenant = NEW.tenant)
BEGIN UPDATE redrive_hold_change SET changes = changes + NEW.changes WHERE tenant = NEW.tenant; SELECT RAISE(IGNORE); END;
CREATE INDEX redrive_partition_tenant ON redrive_partition (tenant);
COMMIT;
PRAGMA application_id = 0;
PRAGMA user_version = 0;
