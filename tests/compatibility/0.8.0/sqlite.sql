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
INSERT INTO "attempt" VALUES(3,1,0,1,1,1798725707327607,1798725707358606,26467,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(4,1,0,1,3,1798725708704984,1798725708718543,7631,'delivered','ok',200,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(5,1,0,1,3,1798725708696919,1798725708704072,844,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(6,1,0,1,3,1798725708704984,1798725708718543,412,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(7,1,0,1,4,1798725709065616,1798725709072400,2473,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:31 in charge',NULL,3730223262684291960);
INSERT INTO "attempt" VALUES(7,2,1,1,6,1798725709265880,1798725709267789,401,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(8,1,0,1,4,1798725709074589,1798725709078025,549,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:31 in charge',NULL,3730223262684291960);
INSERT INTO "attempt" VALUES(10,1,0,1,6,1798725709248902,1798725709251167,493,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(11,1,0,1,6,1798725709252147,1798725709254818,511,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(12,1,0,1,6,1798725709254999,1798725709256943,310,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(13,1,0,1,7,1798725709495269,1798725709504779,2356,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:31 in charge',NULL,3730223262684291960);
INSERT INTO "attempt" VALUES(13,2,1,1,9,1798725709805162,1798725709806846,331,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(14,1,0,1,7,1798725709506491,1798725709509383,768,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:31 in charge',NULL,3730223262684291960);
INSERT INTO "attempt" VALUES(16,1,0,1,9,1798725709787107,1798725709789773,495,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(17,1,0,1,9,1798725709790614,1798725709793361,465,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(18,1,0,1,9,1798725709793686,1798725709795509,276,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(19,1,0,1,10,1798725710112262,1798725710123932,5099,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(20,1,0,1,11,1798725710215502,1798725710220740,3478,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(21,1,0,1,12,1798725710325275,1798725710335289,8053,'permanent','gone',410,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(22,1,0,1,12,1798725710366525,1798725710370531,1810,'delivered','ok',200,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(23,1,0,1,14,1798725710715379,1798725710739499,17742,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(24,1,0,1,15,1798725710848643,1798725710855310,4284,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(25,1,0,1,16,1798725710960329,1798725710970612,8265,'permanent','gone',410,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(26,1,0,1,16,1798725710999823,1798725711003976,2166,'delivered','ok',200,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(27,1,0,1,19,1798725711335208,1798725711340052,2978,'delivered','ok',200,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(28,1,0,1,18,1798725711252829,1798725711264007,6038,'delivered','ok',200,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(29,1,0,1,20,1798725711397432,1798725711402816,3368,'delivered','ok',200,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(30,1,0,1,20,1798725711402816,1798725711405476,267,'permanent','payload_invalid',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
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
INSERT INTO "audit" VALUES(1,1798725706677500,'redrive','endpoint.template','endpoints',NULL,NULL,'{"policy": {"max_attempts": 24, "max_age": "604800000000us", "base": "5000000us", "factor": 4.0, "cap": "28800000000us", "floor": "1000000us", "jitter": "equal", "retry_after_cap": "86400000000us", "on_unknown": "retry", "count_throttled": false}, "timeouts": {"dns": 5.0, "connect": 5.0, "tls": 5.0, "first_byte": 15.0, "total": 30.0}, "proxy": null, "proxy_authorization": null, "ca_file": null, "signatures": ["standard"], "overrides": [["3xx", "retryable"], ["400-409", "retryable"], ["411-499", "retryable"]], "certificate": "retryable", "excerpt": 500, "max_endpoints": 20, "resend_limit": "60/min", "recover_limit": "10/h", "recover_pace": "20/s", "recover_window": "2592000000000us", "change_limit": "60/min", "notify": null, "notify_destination": "jobs", "failing_after": "900000000us", "disable_after": "432000000000us"}',X'7F9340477B0B02F7D7D620CF23FDE8058FF36775FDF165FBC01E203886F47C0F',NULL,NULL,'');
INSERT INTO "audit" VALUES(2,1798725706680097,'library','destination.add','dst_4qqt1bqwv96vrm42mva9rrp3gt',NULL,NULL,'{"url": "http://127.0.0.1:16606/...", "secrets": ["stored:secret-1"], "overrides": ["3xx=retryable", "400-409=retryable", "411-499=retryable"], "certificate": "retryable", "allow_http": true, "excerpt": 500}',X'CA8F76007CBDACEB9A927EE7ECD4B8031FAA0C648D4C05BE11B1E80961E212C8',NULL,NULL,'umbrella');
INSERT INTO "audit" VALUES(3,1798725706704091,'library','schedule.created','schedule umbrella/hourly',NULL,NULL,'{"handler": "webhook", "timing": "every 1h", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 0, "event_type": "stock.count", "destination": "dst_4qqt1bqwv96vrm42mva9rrp3gt", "version": null}',X'8C4FCC0202FB880859B13B05989A79EEF074FE6953F5AC1AE38002F30D439A72',NULL,NULL,'umbrella');
INSERT INTO "audit" VALUES(4,1798725706705493,'library','token.created','token inherited',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-03-31T14:01:46.705493Z"}',X'129D05AF908D2F2DF1A3A118AE0B5B032214D6A239341F8747F66B107ECA197F',NULL,NULL,'');
INSERT INTO "audit" VALUES(5,1798725706814306,'ann','ledger.renamed','ledger','launch','prototype','production',X'8170AF3BB7CD430DC063C8819857D45DB67173B1D8E6EB99467D3BB14D9F77AF','admin','cli','');
INSERT INTO "audit" VALUES(6,1798725707015019,'ann','ledger.adoption_started','ledger','refresh',NULL,'{"environment": "development", "deliveries": 2, "batches": 0, "replays": 0, "schedules": 1, "destinations": 1, "tokens": 1, "sweeps": 0, "after_delete_jobs": 0, "archives": 0}',X'3FB652CC64D09C8DF4B4586DFEF0FE4C3E4F29341D993F28F2537B7DE97393D9','admin','cli','');
INSERT INTO "audit" VALUES(7,1798725707029095,'ann','ledger.adopted','ledger','refresh','production','development',X'294AF776E471117864FEAF0E27BDA12DDFF5046AE5D3936A6659169CBBF46DE3','admin','cli','');
INSERT INTO "audit" VALUES(8,1798725707731947,'ann','limit.set','destination dst_0g92qxzvkbyg1n8whkevjqdja7',NULL,NULL,'{"concurrency": 10, "weight": 1, "when_full": "refuse"}',X'B4DFC2D154BBC8C24223062E9845A7BB760FD44F4932666B0807A1FB1F3CE6EB','admin','cli',' unknown');
INSERT INTO "audit" VALUES(9,1798725707731947,'ann','destination.add','dst_0g92qxzvkbyg1n8whkevjqdja7',NULL,NULL,'{"url": "http://127.0.0.1:16606/...", "event_types": ["jobs.**"], "certificate": "retryable", "allow_http": true}',X'5EEA55E336F46A00DF45FCF187F85EB5C4BC6208AFEAB3C491F7540386B3328F','admin','cli',' unknown');
INSERT INTO "audit" VALUES(10,1798725707890664,'ann','destination.add','dst_6p6m7xdv4wn0ht0pt7fhn949f0',NULL,NULL,'{"url": "http://127.0.0.1:16606/...", "event_types": ["**"], "allow_http": true}',X'F41FF9DA4271684632356BF021B1D7A54018A1D7AEDDDDEC03CBF27953C2DFAF','admin','cli','globex');
INSERT INTO "audit" VALUES(11,1798725708034135,'ann','destination.add','dst_4fwryyz41fn9wv0jg3h11d305x',NULL,NULL,'{"url": "http://127.0.0.1:16606/...", "event_types": ["task.*"], "allow_http": true, "channels": ["project-1"]}',X'52AC5D59AAECBD2557B70DDF9128031F59B15789A170998FE758E361F06E6601','admin','cli','hooli');
INSERT INTO "audit" VALUES(12,1798725708175895,'ann','event_type.schema','order.paid version 2',NULL,NULL,'{"required": ["total"]}',X'750D034E7E8A283089E23A1272717527FB99AC4784A065CD03A49F49ABC4F8B3','admin','cli','');
INSERT INTO "audit" VALUES(13,1798725708768254,'redrive','sweep.delete_history','sweep notes:2026-01-01T00:00Z',NULL,NULL,'{"deleted": 1}',X'CD3726CB35A98ABAB6EE519C0B1E53C0035DD96A898977C500A22A51CFEA3334',NULL,NULL,'');
INSERT INTO "audit" VALUES(14,1798725709109122,'library','gate.paused','handler charge','outage',NULL,'{"age": "run", "pause": 1, "until": "2026-12-31T16:01:49.109122Z"}',X'F4888BC7D2B94DB339EBC45DB5DEB4E3FE9FDF25308295C1345BA46BD29A402D',NULL,NULL,'');
INSERT INTO "audit" VALUES(15,1798725709175865,'library','deliveries.cancelled','dlv_3226tb7yqb1377gcxfy7h2ms7x','withdrawn',NULL,'{"deliveries": 1, "selection": {"tenant": "acme", "handler": "charge"}}',X'2538E53A5E255D2E69A8BA4BBF055E6758E4C8CBF67FD1887952A4672CD8C148',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(16,1798725709179961,'library','gate.resumed','handler charge','fixed','{"age": "run", "pause": 1, "until": "2026-12-31T16:01:49.109122Z", "placed_by": "library"}',NULL,X'6921F604CE66A95137EF4AF909AAC10CB419EBB26734F7C188D81B1E7416DDF9',NULL,NULL,'');
INSERT INTO "audit" VALUES(17,1798725709188735,'library','dead.corrected','dlv_72pyft46r98e9kqg55889qa6gq','typo',NULL,'{"delivery": "dlv_0s3frcnhdkr1q4rdhht4vbgvc4"}',X'45D21B260E8D202298AF3A6E679401ED2FBD8CB571145603374C4427486F6814',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(18,1798725709206300,'library','redrive.plan','rdr_57yc5cj6bte72r3gvydr2fcrpn','fixed',NULL,'{"digest": "c01837a9f9f7495f9e0925a22adf619054edbe0fe6942453df5db74fb73022b8", "selected": 1, "rate": "10/s", "canary": 20}',X'6A305F1A6F292BD3FE7BD2F0AF69AEA46F8C5AB158E200F7623D697521AD49CD',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(19,1798725709206300,'library','redrive.start','rdr_57yc5cj6bte72r3gvydr2fcrpn','fixed',NULL,'{"digest": "c01837a9f9f7495f9e0925a22adf619054edbe0fe6942453df5db74fb73022b8", "rate": "10/s"}',X'9232AC11AEBC7860A26D181DD40E50F59F4F5F68E01090850A53F38656880552',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(20,1798725709214896,'library','recovery.started','recovery e9bd383c6e03f888','fixed',NULL,'{"selection": {"tenant": "acme", "handler": "charge"}, "retried": 0, "replay": "rdr_57yc5cj6bte72r3gvydr2fcrpn", "lifted": [], "breakers": [], "left_out": 0, "newly_dead": 0}',X'93E85E814F7521A74E6F4A4FFAC20C5A93C6ECC01E888ED711677A3BB5C872E6',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(21,1798725709273616,'redrive','redrive.done','rdr_57yc5cj6bte72r3gvydr2fcrpn',NULL,NULL,'{"digest": "c01837a9f9f7495f9e0925a22adf619054edbe0fe6942453df5db74fb73022b8", "selected": 1, "skipped": 0, "delivered": 1, "failed": 0}',X'3FE2960A256A4CB8FBF0E0C153CADC650A60D64217FA00BF3D78D6C08E7C3988',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(22,1798725709427602,'library','token.created','token verbs',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-03-31T14:01:49.427602Z"}',X'0418C4242603FBF09B7B3CF2928F767CF2AA31E8710E69E0994FCF330DD00CD1',NULL,NULL,'');
INSERT INTO "audit" VALUES(23,1798725709592205,'verbs','gate.paused','handler charge','outage',NULL,'{"age": "run", "pause": 2, "until": "2026-12-31T16:01:49.592205Z"}',X'0B29FE84E038C1F62D63492F818DF83BC72BD861CA0150FBDC18F039ADDE0F5D','admin','api','');
INSERT INTO "audit" VALUES(24,1798725709675948,'verbs','deliveries.cancelled','dlv_0m5945e3d77fxwjq787yt0jrna','withdrawn',NULL,'{"deliveries": 1, "selection": {"tenant": "initech", "handler": "charge"}}',X'442477B7774B1FC4E035000DFE15410FB3A945E8699129157D550A5312A6775A','admin','api','initech');
INSERT INTO "audit" VALUES(25,1798725709690363,'verbs','gate.resumed','handler charge','fixed','{"age": "run", "pause": 2, "until": "2026-12-31T16:01:49.592205Z", "placed_by": "verbs"}',NULL,X'09C134ECFDCD2249B05FF9356F85DDDFCEAB9C6CC64CBDDDC35B7976A13B0162','admin','api','');
INSERT INTO "audit" VALUES(26,1798725709706020,'verbs','dead.corrected','dlv_2zpzerfk0engnthk3pz1hs1xgq','typo',NULL,'{"delivery": "dlv_3mqt3xxf1g3t9937nk31h4mcdm"}',X'6E4A0E2F8B38EB1B3A162F01AD2C0DD61D4E8D09BDA4F52CAB44394FCA559644','admin','api','initech');
INSERT INTO "audit" VALUES(27,1798725709734771,'verbs','redrive.plan','rdr_4c74xasdbw9sj4jv8x5kzfjr15','fixed',NULL,'{"digest": "6fd7ca9ac3b02bc2ff5d8db782737986895f554025d406226958303e2ebdc1e4", "selected": 1, "rate": "10/s", "canary": 20}',X'A51A397E210452D964227CF4E869915BE6EAF5F14EA2712B5AD4E5B6A9620A77','admin','api','initech');
INSERT INTO "audit" VALUES(28,1798725709734771,'verbs','redrive.start','rdr_4c74xasdbw9sj4jv8x5kzfjr15','fixed',NULL,'{"digest": "6fd7ca9ac3b02bc2ff5d8db782737986895f554025d406226958303e2ebdc1e4", "rate": "10/s"}',X'F42492A9F2E37F8BD35262A14D669A8C1AD25E511B9FBF3932CF80B897A8DC5E','admin','api','initech');
INSERT INTO "audit" VALUES(29,1798725709744322,'verbs','recovery.started','recovery 972985a90a0212d8','fixed',NULL,'{"selection": {"tenant": "initech", "handler": "charge"}, "retried": 0, "replay": "rdr_4c74xasdbw9sj4jv8x5kzfjr15", "lifted": [], "breakers": [], "left_out": 0, "newly_dead": 0}',X'61F90BA372725F8B72C71635E1F0229D5C82F8B6461D96FC729B98FF08E6B50D','admin','api','initech');
INSERT INTO "audit" VALUES(30,1798725709811162,'redrive','redrive.done','rdr_4c74xasdbw9sj4jv8x5kzfjr15',NULL,NULL,'{"digest": "6fd7ca9ac3b02bc2ff5d8db782737986895f554025d406226958303e2ebdc1e4", "selected": 1, "skipped": 0, "delivered": 1, "failed": 0}',X'C0B8B8A072D0C7370ED0D073382F42010DB6B1E07378A6AB543295F410D2E85F',NULL,NULL,'initech');
INSERT INTO "audit" VALUES(31,1798725709979085,'library','destination.add','dst_13x4zbeym5g7pgywrxpn693jx9',NULL,NULL,'{"url": "http://127.0.0.1:16606/...", "event_types": ["task.*"], "secrets": ["stored:secret-1"], "overrides": ["3xx=retryable", "400-409=retryable", "411-499=retryable"], "certificate": "retryable", "allow_http": true, "excerpt": 500, "channels": ["project-1"]}',X'55EED433717E1C3F43CA5CAEFBD7F176DA84468F6D5864F4C4492E941C8C39EC',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(32,1798725710024732,'library','endpoint.secret_revealed','dst_13x4zbeym5g7pgywrxpn693jx9',NULL,NULL,NULL,X'602E25DA349363A657896D4F020962E270F1BABC39F6806793CCE8AA18806468',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(33,1798725710167291,'library','redrive.plan','rdr_2css9ftr8e5r0139pns652m923','restored',NULL,'{"digest": "1ebe964b35534aaa0cd5d2866ca703364d6427f01b7b99a988f54fb3413bb081", "selected": 1, "rate": "10/s", "canary": 20}',X'2301897E49091F96FB77A96BD9157A5A915546A27C18A05B108C4812B3A8E95F',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(34,1798725710167291,'library','redrive.start','rdr_2css9ftr8e5r0139pns652m923','restored',NULL,'{"digest": "1ebe964b35534aaa0cd5d2866ca703364d6427f01b7b99a988f54fb3413bb081", "rate": "10/s"}',X'2D97550C8896293BFD2391C7F6AD7D4CC9BEEB69EEB78D9E65E80DDD1DA1BFF1',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(35,1798725710226268,'redrive','redrive.done','rdr_2css9ftr8e5r0139pns652m923',NULL,NULL,'{"digest": "1ebe964b35534aaa0cd5d2866ca703364d6427f01b7b99a988f54fb3413bb081", "selected": 1, "skipped": 0, "delivered": 1, "failed": 0}',X'5263EA3472D2227FC2674BA18FBB33D30EA91EBFB887BD82DE06B4406327D32C',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(36,1798725710278891,'library','destination.add','dst_6n4x7an1mgrbrpcpn9gtphkga4',NULL,NULL,'{"url": "http://127.0.0.1:16606/...", "event_types": ["order.paid"], "secrets": ["stored:secret-1"], "overrides": ["3xx=retryable", "400-409=retryable", "411-499=retryable"], "certificate": "retryable", "allow_http": true, "excerpt": 500}',X'CA68BA36BC7293672F206B71614F6777E80B2B8FDDDCDAC97C180C6C8A8C3D8D',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(37,1798725710330980,'redrive','destination.disable','dst_6n4x7an1mgrbrpcpn9gtphkga4','410 Gone','enabled','disabled',X'816726FC99A8102514F10AC513C29B7C7BE84C1406CB45F760E721CB26C2CDB5',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(38,1798725710606023,'library','token.created','token endpoints',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-03-31T14:01:50.606023Z"}',X'E19DDDE91FAC2B825BD77BB5BDB954BB424742C02C7F325E143A0E011F84AEE5',NULL,NULL,'');
INSERT INTO "audit" VALUES(39,1798725710617395,'endpoints','destination.add','dst_6pf8cwz07b2nw5k1k1hrvn5x6z',NULL,NULL,'{"url": "http://127.0.0.1:16606/...", "event_types": ["task.*"], "secrets": ["stored:secret-1"], "overrides": ["3xx=retryable", "400-409=retryable", "411-499=retryable"], "certificate": "retryable", "allow_http": true, "excerpt": 500, "channels": ["project-1"]}',X'B9DD0316873C916A5D80EA803AFADAF731567891418226C2CE71F8ABBD108D67','admin','api','initech');
INSERT INTO "audit" VALUES(40,1798725710640199,'endpoints','endpoint.secret_revealed','dst_6pf8cwz07b2nw5k1k1hrvn5x6z',NULL,NULL,NULL,X'2410A2C78B16EF76F1CC78A540285C2865823604B0F02E3E95E5B793378BC88C','admin','api','initech');
INSERT INTO "audit" VALUES(41,1798725710795921,'endpoints','redrive.plan','rdr_16gv1knpbdx8g44x6szgn1fcf2','restored',NULL,'{"digest": "259b9ad3c920ff1594f364b711ef592dd9022a7ee12247a9a44e22d616757b98", "selected": 1, "rate": "10/s", "canary": 20}',X'82235FBDE427C5BB5793FC78AAAACA93B70DA418C02A8F4D2A6FFF7AD82A9A1E','admin','api','initech');
INSERT INTO "audit" VALUES(42,1798725710795921,'endpoints','redrive.start','rdr_16gv1knpbdx8g44x6szgn1fcf2','restored',NULL,'{"digest": "259b9ad3c920ff1594f364b711ef592dd9022a7ee12247a9a44e22d616757b98", "rate": "10/s"}',X'5B3AAC1BEA6F16978B62232C2A5F79F9D636DCAC078CCEAA8AD99E25B255D076','admin','api','initech');
INSERT INTO "audit" VALUES(43,1798725710862253,'redrive','redrive.done','rdr_16gv1knpbdx8g44x6szgn1fcf2',NULL,NULL,'{"digest": "259b9ad3c920ff1594f364b711ef592dd9022a7ee12247a9a44e22d616757b98", "selected": 1, "skipped": 0, "delivered": 1, "failed": 0}',X'F4BA22FBB8D9E1F15FE8D0831DFAACB465F1EAB0D02E1CB94C658F82B0F66DA4',NULL,NULL,'initech');
INSERT INTO "audit" VALUES(44,1798725710918997,'endpoints','destination.add','dst_0e04t3j73ddsx3hd7tdnzsp0w2',NULL,NULL,'{"url": "http://127.0.0.1:16606/...", "event_types": ["order.paid"], "secrets": ["stored:secret-1"], "overrides": ["3xx=retryable", "400-409=retryable", "411-499=retryable"], "certificate": "retryable", "allow_http": true, "excerpt": 500}',X'65889CA6C4D3C32C52BD3B56DFB65E23BD4EA51BBF5518D41D85F499F81F9167','admin','api','initech');
INSERT INTO "audit" VALUES(45,1798725710966173,'redrive','destination.disable','dst_0e04t3j73ddsx3hd7tdnzsp0w2','410 Gone','enabled','disabled',X'37AC0F93F7EA34C11335A8930C9998F1B50609CDAC72B6EBFA806E18201A3500',NULL,NULL,'initech');
INSERT INTO "audit" VALUES(46,1798725711174771,'library','token.created','token jobs',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-03-31T14:01:51.174771Z"}',X'B373C88E22ED14C8440E216494AC491B3ACFC66A75E5E382F6F09410E8EF9AF8',NULL,NULL,'');
INSERT INTO "audit" VALUES(47,1798725711193101,'jobs','gate.paused','handler http/jobs.receipt','bad deploy',NULL,'{"age": "run", "pause": 3, "until": null}',X'68CA716DA0F5E736A11F4C9CF059A7AA7531F0873C2DC05FA548611C9A3CC97E','admin','api','');
INSERT INTO "audit" VALUES(48,1798725711300580,'jobs','gate.resumed','handler http/jobs.receipt','fixed','{"age": "run", "pause": 3, "until": null, "placed_by": "jobs"}',NULL,X'F31C1C1CB7DE23F38BC4790A08A3F0D8BEEB07A946188923DB732E33F7A44E53','admin','api','');
INSERT INTO "audit" VALUES(49,1798725711438274,'jobs','deliveries.cancelled','dlv_38df0ry3w9m25t5fq5qn841fkw','cancelled by key',NULL,'{"deliveries": 1, "selection": {"ids": 1}}',X'AD47698F492823E1F363372CD86D558B04BEAA6CBBE6D209CD39E8E44F931AD6','admin','api','globex');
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
INSERT INTO "clock" VALUES(1,1798725711731263);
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
INSERT INTO "dead_letter" VALUES(1,7,0,'redriven','charge','acme',NULL,'','permanent','rejected',1,1798725709065616,1798725709072400,0,7880047832668983803,1798725709072400);
INSERT INTO "dead_letter" VALUES(2,8,0,'discarded','charge','acme',NULL,'','permanent','rejected',1,1798725709074589,1798725709078025,0,7880047832668983803,1798725709078025);
INSERT INTO "dead_letter" VALUES(3,13,0,'redriven','charge','initech',NULL,'','permanent','rejected',1,1798725709495269,1798725709504779,0,7880047832668983803,1798725709504779);
INSERT INTO "dead_letter" VALUES(4,14,0,'discarded','charge','initech',NULL,'','permanent','rejected',1,1798725709506491,1798725709509383,0,7880047832668983803,1798725709509383);
INSERT INTO "dead_letter" VALUES(5,21,0,'open','webhook','acme',NULL,'dst_6n4x7an1mgrbrpcpn9gtphkga4','permanent','gone',1,1798725710325275,1798725710335289,0,2973221980644504153,1798725710335289);
INSERT INTO "dead_letter" VALUES(6,25,0,'open','webhook','initech',NULL,'dst_0e04t3j73ddsx3hd7tdnzsp0w2','permanent','gone',1,1798725710960329,1798725710970612,0,2973221980644504153,1798725710970612);
INSERT INTO "dead_letter" VALUES(7,30,0,'open','webhook','globex',NULL,'dst_6p6m7xdv4wn0ht0pt7fhn949f0','permanent','payload_invalid',1,1798725711402816,1798725711405476,0,2973221980644504153,1798725711405476);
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
INSERT INTO "delivery" VALUES(1,X'20E6868693BB91E33AD8A315096C9DD4','webhook','umbrella',NULL,'dst_4qqt1bqwv96vrm42mva9rrp3gt','inherited',1,NULL,'application/json',1,2973221980644504153,24,1799330506697700,1798725706697700,1798725706697700,0,NULL,NULL);
INSERT INTO "delivery" VALUES(2,X'D1BCBA4C684B314DB2FC174CE77EA0F6','charge','umbrella',NULL,'','inherited',NULL,X'7B22616D6F756E74223A317D','application/json',1,7880047832668983803,24,1798898506701430,1798725706701430,1798725706701430,0,NULL,NULL);
INSERT INTO "delivery" VALUES(3,X'5E4E57FBB386FDD9556C7A772B881EDD','cleanup','acme',NULL,'notes','notes:2026-01-01T00:00Z/1',NULL,X'7B22706F6C696379223A226E6F746573222C227377656570223A226E6F7465733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1830261707249362,1798725707249362,1798725707249362,0,NULL,NULL);
INSERT INTO "delivery" VALUES(4,X'B53611245A311F4D27001BD16FABC9E3','webhook','hooli',NULL,'dst_4fwryyz41fn9wv0jg3h11d305x','own',3,NULL,'application/json',1,2973221980644504153,24,1799330508399127,1798725708399127,1798725708399127,0,NULL,NULL);
INSERT INTO "delivery" VALUES(5,X'01A2CC682AA4D983EB2E9E0DC7A94489','charge','hooli',NULL,'','01a2cc682aa4d983eb2e9e0dc7a94489',NULL,X'7B22616D6F756E74223A317D','application/json',1,7880047832668983803,24,1798898508473927,1798725708473927,1798725708473927,0,NULL,NULL);
INSERT INTO "delivery" VALUES(6,X'01A2CC682AF3CA44F94F25BB266F9CB8','charge','hooli',NULL,'','01a2cc682af3ca44f94f25bb266f9cb8',NULL,X'7B22616D6F756E74223A317D','application/json',1,7880047832668983803,24,1798898508552000,1798725708552000,1798725708552000,0,NULL,NULL);
INSERT INTO "delivery" VALUES(7,X'8A5AE04794509EDB6F029D23B7D91731','charge','acme',NULL,'','1',NULL,X'7B22616D6F756E74223A317D','application/json',1,7880047832668983803,24,1798898509003846,1798725709003846,1798725709003846,0,NULL,NULL);
INSERT INTO "delivery" VALUES(8,X'E2B79FA21B0943933BC0A54213751A17','charge','acme',NULL,'','-1',NULL,X'7B22616D6F756E74223A2D317D','application/json',1,7880047832668983803,24,1798898509007605,1798725709007605,1798725709007605,0,NULL,NULL);
INSERT INTO "delivery" VALUES(9,X'6211B4B3FAEB08CE7833AFF1E22A64FD','charge','acme',NULL,'','waiting',NULL,X'7B22616D6F756E74223A327D','application/json',1,7880047832668983803,24,1798898509111975,1798725709111975,1798725709111975,0,NULL,NULL);
INSERT INTO "delivery" VALUES(10,X'191BF0CAC5B3C06E4C3631D136B86D84','charge','acme',NULL,'','redrive/corrected/dlv_72pyft46r98e9kqg55889qa6gq',NULL,X'7B22616D6F756E74223A317D','application/json',1,7880047832668983803,24,1798898509188735,1798725709188735,1798725709188735,0,NULL,NULL);
INSERT INTO "delivery" VALUES(11,X'01A2CC682D9FA09F1D77D27242DBDB59','charge','acme',NULL,'','01a2cc682d9fa09f1d77d27242dbdb59',NULL,X'7B22616D6F756E74223A337D','application/json',1,7880047832668983803,24,1798898509215971,1798725709215971,1798725709215971,0,NULL,NULL);
INSERT INTO "delivery" VALUES(12,X'01A2CC682D9F8B414AE2CD76F678E908','charge','acme',NULL,'','01a2cc682d9f8b414ae2cd76f678e908',NULL,X'7B22616D6F756E74223A337D','application/json',1,7880047832668983803,24,1798898509215971,1798725709215971,1798725709215971,0,NULL,NULL);
INSERT INTO "delivery" VALUES(13,X'F26416DF842377862D85A64904D0AE97','charge','initech',NULL,'','1',NULL,X'7B22616D6F756E74223A317D','application/json',1,7880047832668983803,24,1798898509433031,1798725709433031,1798725709433031,0,NULL,NULL);
INSERT INTO "delivery" VALUES(14,X'5FB7DD87CC0EAC2BA8CC76F86390F617','charge','initech',NULL,'','-1',NULL,X'7B22616D6F756E74223A2D317D','application/json',1,7880047832668983803,24,1798898509435707,1798725709435707,1798725709435707,0,NULL,NULL);
INSERT INTO "delivery" VALUES(15,X'142A48570DA73BFBC95CE83FB40962AA','charge','initech',NULL,'','waiting',NULL,X'7B22616D6F756E74223A327D','application/json',1,7880047832668983803,24,1798898509601715,1798725709601715,1798725709601715,0,NULL,NULL);
INSERT INTO "delivery" VALUES(16,X'74BE87DEBC301E92919EB318624A31B4','charge','initech',NULL,'','redrive/corrected/dlv_2zpzerfk0engnthk3pz1hs1xgq',NULL,X'7B22616D6F756E74223A317D','application/json',1,7880047832668983803,24,1798898509706020,1798725709706020,1798725709706020,0,NULL,NULL);
INSERT INTO "delivery" VALUES(17,X'823B454F0C0BA14DDDBCD805323BF4AE','charge','initech',NULL,'','redrive/unique/390adf8390360b40ab79a0067cf5562c',NULL,X'7B22616D6F756E74223A337D','application/json',1,7880047832668983803,24,1798898509751336,1798725709751336,1798725709751336,0,NULL,NULL);
INSERT INTO "delivery" VALUES(18,X'AA406ABC61FF0BF66993BDA25D068F48','charge','initech',NULL,'','redrive/unique/045c84018a28657e028ffdc52fafae19',NULL,X'7B22616D6F756E74223A337D','application/json',1,7880047832668983803,24,1798898509751336,1798725709751336,1798725709751336,0,NULL,NULL);
INSERT INTO "delivery" VALUES(19,X'7605C608C3CC8D0CEAD6E476730126F0','webhook','acme',NULL,'dst_13x4zbeym5g7pgywrxpn693jx9','1',4,NULL,'application/json',1,2973221980644504153,24,1799330510036637,1798725710036637,1798725710036637,0,NULL,NULL);
INSERT INTO "delivery" VALUES(20,X'B0F1C700FEBC1049439A98AC2B9F7256','webhook','acme',NULL,'dst_13x4zbeym5g7pgywrxpn693jx9','1',4,NULL,'application/json',1,6933788577945102183,3,1799330510210201,1798725710210201,1798725710210201,0,NULL,NULL);
INSERT INTO "delivery" VALUES(21,X'590EEEF746A4684BACDF383B26FDA6AC','webhook','acme',NULL,'dst_6n4x7an1mgrbrpcpn9gtphkga4','gone',6,NULL,'application/json',1,2973221980644504153,24,1799330510281474,1798725710281474,1798725710281474,0,NULL,NULL);
INSERT INTO "delivery" VALUES(22,X'23DC0FF6EA38A0840CD4EB759FCAB1FF','http/redrive.endpoint.disabled','acme',NULL,'dst_0g92qxzvkbyg1n8whkevjqdja7','redrive.endpoint.disabled/31fe1da2ca8c91a7cef69e6128baf935',7,NULL,'application/json',1,2973221980644504153,24,1799330510357084,1798725710357084,1798725710357084,0,NULL,NULL);
INSERT INTO "delivery" VALUES(23,X'2112674A49868D4033E6F817BD5FD085','webhook','initech',NULL,'dst_6pf8cwz07b2nw5k1k1hrvn5x6z','1',8,NULL,'application/json',1,2973221980644504153,24,1799330510649609,1798725710649609,1798725710649609,0,NULL,NULL);
INSERT INTO "delivery" VALUES(24,X'803760AB3EA684CFEE594819747DF0B5','webhook','initech',NULL,'dst_6pf8cwz07b2nw5k1k1hrvn5x6z','1',8,NULL,'application/json',1,6933788577945102183,3,1799330510842072,1798725710842072,1798725710842072,0,NULL,NULL);
INSERT INTO "delivery" VALUES(25,X'4B532DAEF0EF59108053831F2655500F','webhook','initech',NULL,'dst_0e04t3j73ddsx3hd7tdnzsp0w2','gone',10,NULL,'application/json',1,2973221980644504153,24,1799330510924209,1798725710924209,1798725710924209,0,NULL,NULL);
INSERT INTO "delivery" VALUES(26,X'A8B8C0CEA9389FA08AE3BDB3E1DEFBA1','http/redrive.endpoint.disabled','initech',NULL,'dst_0g92qxzvkbyg1n8whkevjqdja7','redrive.endpoint.disabled/5827c22356614b1a3e482f6eb94649ef',11,NULL,'application/json',1,2973221980644504153,24,1799330510988851,1798725710988851,1798725710988851,0,NULL,NULL);
INSERT INTO "delivery" VALUES(27,X'2F424D22A7EC21D050A5A3C3F906C3B5','http/jobs.receipt','globex',NULL,'dst_0g92qxzvkbyg1n8whkevjqdja7','receipt',12,NULL,'application/json',1,2973221980644504153,24,1799330511183184,1798725711183184,1798725711183184,0,NULL,NULL);
INSERT INTO "delivery" VALUES(28,X'850AB14A58D514BCC51C2ED4279EE16B','http/jobs.mail','globex',NULL,'dst_0g92qxzvkbyg1n8whkevjqdja7','mail',13,NULL,'application/json',1,2973221980644504153,24,1799330511188442,1798725711188442,1798725711188442,0,NULL,NULL);
INSERT INTO "delivery" VALUES(29,X'D2C982D5CD3AC3A8F93734F0D4FF0017','webhook','globex',NULL,'dst_6p6m7xdv4wn0ht0pt7fhn949f0','1',14,NULL,'application/json',1,2973221980644504153,24,1799330511358731,1798725711358731,1798725711358731,0,NULL,NULL);
INSERT INTO "delivery" VALUES(30,X'FDDB470699C0B11C0C63F3F41EDBC105','webhook','globex',NULL,'dst_6p6m7xdv4wn0ht0pt7fhn949f0','2',15,NULL,'application/json',1,2973221980644504153,24,1799330511362300,1798725711362300,1798725711362300,0,NULL,NULL);
INSERT INTO "delivery" VALUES(31,X'686BC18F0F89A08BA2BEE5BD5040BE7C','http/jobs.remind','globex',NULL,'dst_0g92qxzvkbyg1n8whkevjqdja7','reminder',16,NULL,'application/json',1,2973221980644504153,24,1799416911432012,1798725711432012,1798812111432012,0,NULL,NULL);
INSERT INTO "delivery" VALUES(32,X'551602198B52BE72C35E7CEFCA0FB7AA','http/jobs.receipt','globex',NULL,'dst_0g92qxzvkbyg1n8whkevjqdja7','job',17,NULL,'application/json',1,2973221980644504153,24,1799334111721539,1798725711721539,1798729311721539,0,NULL,NULL);
INSERT INTO "delivery" VALUES(33,X'09DB5D2C5238AB0A2E8B9EF0030BFB7C','webhook','acme',NULL,'dst_13x4zbeym5g7pgywrxpn693jx9','channel',18,NULL,'application/json',1,2973221980644504153,24,1799334111726657,1798725711726657,1798729311726657,0,NULL,NULL);
INSERT INTO "delivery" VALUES(34,X'D20959E48352837CDE2F9957BC412DE0','webhook','globex',NULL,'dst_6p6m7xdv4wn0ht0pt7fhn949f0','valid',19,NULL,'application/json',1,2973221980644504153,24,1799334111728464,1798725711728464,1798729311728464,0,NULL,NULL);
INSERT INTO "delivery" VALUES(35,X'2B35E750D61D5F32DB9D7ABB3A22481C','webhook','globex',NULL,'dst_6p6m7xdv4wn0ht0pt7fhn949f0','invalid',20,NULL,'application/json',1,2973221980644504153,24,1799334111729886,1798725711729886,1798729311729886,0,NULL,NULL);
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
INSERT INTO "delivery_state" VALUES(1,6719790070643480654,3025861969235464850,0,2,5,0,0,0,24,1799330506697700,1798725706697700,0,NULL,NULL,NULL,0,0,0,0,NULL,7351424393094370573,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(2,739106243005960761,8894093063900118654,0,2,5,0,0,0,24,1798898506701430,1798725706701430,0,NULL,NULL,NULL,0,0,0,0,NULL,7351424393094370573,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(3,4226838477263479677,2860931632174279759,0,2,2,0,0,1,24,1830261707249362,1798725707249362,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(4,6719790070643480654,8587596788692300900,0,2,2,0,0,1,24,1799330508399127,1798725708399127,1,NULL,NULL,NULL,0,0,0,0,'ok',5124353110810406005,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(5,739106243005960761,1934528811456837552,0,2,2,0,0,1,24,1798898508473927,1798725708473927,1,NULL,NULL,NULL,0,0,0,0,'ok',5124353110810406005,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(6,739106243005960761,1934528811456837552,0,2,2,0,0,1,24,1798898508552000,1798725708552000,1,NULL,NULL,NULL,0,0,0,0,'ok',5124353110810406005,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(7,739106243005960761,6334668050736621745,2,2,2,0,1,1,3,1798898509261872,1798725709261872,2,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(8,739106243005960761,6334668050736621745,0,2,4,0,0,1,24,1798898509007605,1798725709007605,1,NULL,NULL,NULL,0,0,0,0,'rejected',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(9,739106243005960761,6334668050736621745,0,2,5,0,0,0,24,1798898509111975,1798725709111975,0,NULL,NULL,NULL,0,0,0,0,NULL,7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(10,739106243005960761,6334668050736621745,0,2,2,0,0,1,24,1798898509188735,1798725709188735,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(11,739106243005960761,6334668050736621745,0,2,2,0,0,1,24,1798898509215971,1798725709215971,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(12,739106243005960761,6334668050736621745,0,2,2,0,0,1,24,1798898509215971,1798725709215971,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(13,739106243005960761,3754152202110015385,2,2,2,0,1,1,3,1798898509801001,1798725709801001,2,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(14,739106243005960761,3754152202110015385,0,2,4,0,0,1,24,1798898509435707,1798725709435707,1,NULL,NULL,NULL,0,0,0,0,'rejected',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(15,739106243005960761,3754152202110015385,0,2,5,0,0,0,24,1798898509601715,1798725709601715,0,NULL,NULL,NULL,0,0,0,0,NULL,4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(16,739106243005960761,3754152202110015385,0,2,2,0,0,1,24,1798898509706020,1798725709706020,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(17,739106243005960761,3754152202110015385,0,2,2,0,0,1,24,1798898509751336,1798725709751336,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(18,739106243005960761,3754152202110015385,0,2,2,0,0,1,24,1798898509751336,1798725709751336,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(19,6719790070643480654,7753246695037444817,0,2,2,0,0,1,24,1799330510036637,1798725710036637,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(20,6719790070643480654,7753246695037444817,0,3,2,0,0,1,3,1799330510210201,1798725710210201,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(21,6719790070643480654,7102092641842392591,0,2,4,0,0,1,24,1799330510281474,1798725710281474,1,NULL,NULL,NULL,0,0,0,0,'gone',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(22,3497654140812350345,7905703915342824054,0,2,2,0,0,1,24,1799330510362161,1798725710362161,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,5077,NULL,NULL);
INSERT INTO "delivery_state" VALUES(23,6719790070643480654,6534906657869961577,0,2,2,0,0,1,24,1799330510649609,1798725710649609,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(24,6719790070643480654,6534906657869961577,0,3,2,0,0,1,3,1799330510842072,1798725710842072,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(25,6719790070643480654,5554850318632449432,0,2,4,0,0,1,24,1799330510924209,1798725710924209,1,NULL,NULL,NULL,0,0,0,0,'gone',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(26,3497654140812350345,8510987679624371469,0,2,2,0,0,1,24,1799330510995782,1798725710995782,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,6931,NULL,NULL);
INSERT INTO "delivery_state" VALUES(27,7135056989565331672,1974232532046753105,0,2,2,0,0,1,24,1799330511183184,1798725711183184,1,NULL,NULL,NULL,0,0,0,0,'ok',2078065776465099072,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(28,7974486146694833611,338760836335240733,0,2,2,0,0,1,24,1799330511188442,1798725711188442,1,NULL,NULL,NULL,0,0,0,0,'ok',2078065776465099072,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(29,6719790070643480654,7912329886470254249,0,2,2,0,0,1,24,1799330511358731,1798725711358731,1,NULL,NULL,NULL,0,0,0,0,'ok',2078065776465099072,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(30,6719790070643480654,7912329886470254249,0,2,4,0,0,1,24,1799330511362300,1798725711362300,1,NULL,NULL,NULL,0,0,0,0,'payload_invalid',2078065776465099072,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(31,6359641534410803373,9219069358826326666,0,2,5,0,0,0,24,1799416911432012,1798812111432012,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,1,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(32,7135056989565331672,1974232532046753105,0,2,0,0,0,0,24,1799334111721539,1798729311721539,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,1,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(33,6719790070643480654,7753246695037444817,0,2,0,0,0,0,24,1799334111726657,1798729311726657,0,NULL,NULL,NULL,0,0,0,0,NULL,7319285871356808177,1,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(34,6719790070643480654,7912329886470254249,0,2,0,0,0,0,24,1799334111728464,1798729311728464,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,1,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(35,6719790070643480654,7912329886470254249,0,2,0,0,0,0,24,1799334111729886,1798729311729886,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,1,NULL,NULL,NULL);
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
INSERT INTO "destination" VALUES('dst_4qqt1bqwv96vrm42mva9rrp3gt','umbrella','endpoint-mva9rrp3gt~removed',NULL,'http://127.0.0.1:16606/status/204',0,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":500,"headers":[],"max_response_body":65536,"overrides":[["3xx","retryable"],["400-409","retryable"],["411-499","retryable"]],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"stored:secret-1","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',1798725707022107,'inherited from environment production',1798725706680097,1798725706680097,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_0g92qxzvkbyg1n8whkevjqdja7','','jobs',NULL,'http://127.0.0.1:16606/status/200',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1798725707731947,1798725707731947,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_6p6m7xdv4wn0ht0pt7fhn949f0','globex','orders',NULL,'http://127.0.0.1:16606/status/200',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1798725707890664,1798725707890664,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_4fwryyz41fn9wv0jg3h11d305x','hooli','board',NULL,'http://127.0.0.1:16606/status/200',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","channels":["project-1"],"client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1798725708034135,1798725708034135,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_13x4zbeym5g7pgywrxpn693jx9','acme','endpoint-rxpn693jx9',NULL,'http://127.0.0.1:16606/status/204',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","channels":["project-1"],"client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":500,"headers":[],"max_response_body":65536,"overrides":[["3xx","retryable"],["400-409","retryable"],["411-499","retryable"]],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"stored:secret-1","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1798725709979085,1798725709979085,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_6n4x7an1mgrbrpcpn9gtphkga4','acme','endpoint-n9gtphkga4',NULL,'http://127.0.0.1:16606/status/410',0,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":500,"headers":[],"max_response_body":65536,"overrides":[["3xx","retryable"],["400-409","retryable"],["411-499","retryable"]],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"stored:secret-1","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',1798725710330980,'410 Gone',1798725710278891,1798725710330980,NULL,1798725710330980,1798729310330980,NULL);
INSERT INTO "destination" VALUES('dst_6pf8cwz07b2nw5k1k1hrvn5x6z','initech','endpoint-k1hrvn5x6z',NULL,'http://127.0.0.1:16606/status/204',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","channels":["project-1"],"client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":500,"headers":[],"max_response_body":65536,"overrides":[["3xx","retryable"],["400-409","retryable"],["411-499","retryable"]],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"stored:secret-1","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1798725710617395,1798725710617395,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_0e04t3j73ddsx3hd7tdnzsp0w2','initech','endpoint-7tdnzsp0w2',NULL,'http://127.0.0.1:16606/status/410',0,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":500,"headers":[],"max_response_body":65536,"overrides":[["3xx","retryable"],["400-409","retryable"],["411-499","retryable"]],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"stored:secret-1","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',1798725710966173,'410 Gone',1798725710918997,1798725710966173,NULL,1798725710966173,1798729310966173,NULL);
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
INSERT INTO "error_stack" VALUES(3730223262684291960,7,1798725709072400,'[["redrive.domain.signals.Permanent","raised",[["shop.py",31,"charge",true,0]]]]');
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
INSERT INTO "event" VALUES(1,X'2886BD1A4254D1E22FA1EEDEE3C90C3D','inherited','order.paid','umbrella',NULL,'application/json',X'7B226F72646572223A307D',X'6BB20E6615C5F024376A9DA6CD6B4720CAF82EF25FE98D2CCBF6FAF624D96158',1,NULL,1798725706697700,1,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "event" VALUES(2,X'77C951C5BEA30C0D6C3D86264E7D64C9','other','task.done','hooli',NULL,'application/json',X'7B227461736B223A20317D',X'047BAB0983E296378B395982DCCD3CBB63D9AD0112B9896617FCEFA5B242BB7B',1,NULL,1798725708320969,0,NULL,NULL,NULL,NULL,'project-2');
INSERT INTO "event" VALUES(3,X'8623C5FFD63296B3C7D7FA25458ECEFA','own','task.done','hooli',NULL,'application/json',X'7B227461736B223A20327D',X'F0542CED0CE1D611F1CE74C128F5DFF67DAAE5944F9D98C64C31E0C68948D42F',1,NULL,1798725708399127,1,NULL,NULL,NULL,NULL,'project-1');
INSERT INTO "event" VALUES(4,X'831B37048E5CF43B5FA8014957B3FF33','1','task.done','acme',NULL,'application/json',X'7B227461736B223A317D',X'0AE2C10893A09D4C2318248E43C8C0F7373085D62C99D04AE4008713E01397FB',1,NULL,1798725710036637,1,NULL,NULL,NULL,NULL,'project-1');
INSERT INTO "event" VALUES(5,X'4CEF01C229238AB301BF43E634CA8347','2','task.done','acme',NULL,'application/json',X'7B227461736B223A327D',X'63287EE1408B00EAAA574CF0C7F49C97729CB1190CA46256F711F80C572595A9',1,NULL,1798725710053151,0,NULL,NULL,NULL,NULL,'project-2');
INSERT INTO "event" VALUES(6,X'42CC3DFC122A0EBB333C06B3BBBCDFDB','gone','order.paid','acme',NULL,'application/json',X'7B226F72646572223A317D',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1,NULL,1798725710281474,1,NULL,'dst_6n4x7an1mgrbrpcpn9gtphkga4',NULL,NULL,NULL);
INSERT INTO "event" VALUES(7,X'4EA7E4CB4D0AFEEEF7C043626138BE43','redrive.endpoint.disabled/31fe1da2ca8c91a7cef69e6128baf935','redrive.endpoint.disabled','acme',NULL,'application/json',X'7B22656E64706F696E745F6964223A226473745F366E347837616E316D677262727063706E39677470686B676134222C226661696C696E675F73696E6365223A22323032362D31322D33315431343A30313A35302E3334353939305A222C22726561736F6E223A22676F6E65222C22737461747573223A2264697361626C6564222C2274656E616E74223A2261636D65222C2275726C223A22687474703A2F2F3132372E302E302E313A31363630362F7374617475732F343130227D',X'BE059B7AC62C2E18624DC08B3AD0509DA479E55B0A53FA42A5AF103F31FBF818',1,NULL,1798725710357084,1,NULL,'dst_0g92qxzvkbyg1n8whkevjqdja7',NULL,NULL,NULL);
INSERT INTO "event" VALUES(8,X'68602EBD0591943C35C6E2F13713D7E9','1','task.done','initech',NULL,'application/json',X'7B227461736B223A317D',X'0AE2C10893A09D4C2318248E43C8C0F7373085D62C99D04AE4008713E01397FB',1,NULL,1798725710649609,1,NULL,NULL,NULL,NULL,'project-1');
INSERT INTO "event" VALUES(9,X'7F706B0799F967DB429082C2D238B18E','2','task.done','initech',NULL,'application/json',X'7B227461736B223A327D',X'63287EE1408B00EAAA574CF0C7F49C97729CB1190CA46256F711F80C572595A9',1,NULL,1798725710654044,0,NULL,NULL,NULL,NULL,'project-2');
INSERT INTO "event" VALUES(10,X'D54484EB2782F35FB49CDB22EF9C538D','gone','order.paid','initech',NULL,'application/json',X'7B226F72646572223A317D',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1,NULL,1798725710924209,1,NULL,'dst_0e04t3j73ddsx3hd7tdnzsp0w2',NULL,NULL,NULL);
INSERT INTO "event" VALUES(11,X'D8E0F4F5C57AC1256E83CFA859AD0CD2','redrive.endpoint.disabled/5827c22356614b1a3e482f6eb94649ef','redrive.endpoint.disabled','initech',NULL,'application/json',X'7B22656E64706F696E745F6964223A226473745F3065303474336A3733646473783368643774646E7A7370307732222C226661696C696E675F73696E6365223A22323032362D31322D33315431343A30313A35302E3937393130385A222C22726561736F6E223A22676F6E65222C22737461747573223A2264697361626C6564222C2274656E616E74223A22696E6974656368222C2275726C223A22687474703A2F2F3132372E302E302E313A31363630362F7374617475732F343130227D',X'9E916F25EE79D934ACE0CFCF37E73598DBDEEFA9C6B717960715230339D70B14',1,NULL,1798725710988851,1,NULL,'dst_0g92qxzvkbyg1n8whkevjqdja7',NULL,NULL,NULL);
INSERT INTO "event" VALUES(12,X'F9E48B6FA6210F7BAF3850C011DF53D3','receipt','jobs.receipt','globex',NULL,'application/json',X'7B226F72646572223A317D',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1,NULL,1798725711183184,1,NULL,NULL,3,NULL,NULL);
INSERT INTO "event" VALUES(13,X'102BBD93003E7CDDCE14B486FE3285C7','mail','jobs.mail','globex',NULL,'application/json',X'7B226F72646572223A317D',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1,NULL,1798725711188442,1,NULL,NULL,3,NULL,NULL);
INSERT INTO "event" VALUES(14,X'EE23DBC73E98516D2FBE2FDB28FA98E7','1','order.paid','globex',NULL,'application/json',X'7B226F72646572223A317D',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1,NULL,1798725711358731,1,NULL,NULL,1,NULL,NULL);
INSERT INTO "event" VALUES(15,X'AFFAFCD9FFE32D1FF7E0A626FE3B82B3','2','order.paid','globex',NULL,'application/json',X'7B226F72646572223A327D',X'3CC9373A707C624A68C857F2223E53485D46BE4C6E9E3AB45C5C3694174302A3',1,NULL,1798725711362300,1,NULL,NULL,2,NULL,NULL);
INSERT INTO "event" VALUES(16,X'67EFAA2C89AE5C3C1F918D67C7D08FE1','reminder','jobs.remind','globex',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1798725711432012,1,NULL,'dst_0g92qxzvkbyg1n8whkevjqdja7',NULL,1798812111432012,NULL);
INSERT INTO "event" VALUES(17,X'38635ABA46B32987E94155AA45E97C2B','job','jobs.receipt','globex',NULL,'application/json',X'7B226F72646572223A327D',X'3CC9373A707C624A68C857F2223E53485D46BE4C6E9E3AB45C5C3694174302A3',1,NULL,1798725711721539,1,NULL,NULL,NULL,1798729311721539,NULL);
INSERT INTO "event" VALUES(18,X'8A1D1BDA0AE6D104A3BFCD510F57EE70','channel','task.done','acme',NULL,'application/json',X'7B227461736B223A337D',X'30270C632A7D28A6E6579F74A9854339306F97990A920A68758586ED9006727A',1,NULL,1798725711726657,1,NULL,NULL,NULL,1798729311726657,'project-1');
INSERT INTO "event" VALUES(19,X'56D7C9336916E48E93A631CF235A5D2D','valid','order.paid','globex',NULL,'application/json',X'7B22746F74616C223A357D',X'724126D95079F761C5D54CC3B2255B52146DFCD7F7F785A02163CE952823A633',1,NULL,1798725711728464,1,NULL,NULL,2,1798729311728464,NULL);
INSERT INTO "event" VALUES(20,X'26783C1406382BFA668E422D10DCF855','invalid','order.paid','globex',NULL,'application/json',X'7B226F72646572223A337D',X'3810244C38FF727FE33418D93032EAD6E57AB69FCBA4A4EB7F328419A6E2761A',1,NULL,1798725711729886,1,NULL,NULL,2,1798729311729886,NULL);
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
INSERT INTO "failure_streak" VALUES('dst_0e04t3j73ddsx3hd7tdnzsp0w2',1798725710979108,1798725710979108,1);
INSERT INTO "failure_streak" VALUES('dst_6n4x7an1mgrbrpcpn9gtphkga4',1798725710345990,1798725710345990,1);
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
INSERT INTO "gate" VALUES(1,2,'dst_0g92qxzvkbyg1n8whkevjqdja7',NULL,NULL,NULL,NULL,0,10,1,NULL,0,'configuration','ann',1798725707731947,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL,NULL);
CREATE TABLE gate_event (
  gate_event INTEGER NOT NULL PRIMARY KEY,
  at         INTEGER NOT NULL,
  until_at   INTEGER,
  kind       INTEGER NOT NULL,
  name       TEXT    NOT NULL,
  what       TEXT    NOT NULL,
  why        TEXT    NOT NULL
) STRICT;
INSERT INTO "gate_event" VALUES(1,1798725710330980,NULL,2,'dst_6n4x7an1mgrbrpcpn9gtphkga4','disabled','410 Gone');
INSERT INTO "gate_event" VALUES(2,1798725710966173,NULL,2,'dst_0e04t3j73ddsx3hd7tdnzsp0w2','disabled','410 Gone');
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
INSERT INTO "generation" VALUES(7,1,X'2B016457261D091F81F484AEF6F805F6',0,3,1798898509261872,7880047832668983803,1,1798725709261872);
INSERT INTO "generation" VALUES(13,1,X'8356FFBA036518F2C88E1956EA4D794E',0,3,1798898509801001,7880047832668983803,2,1798725709801001);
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
INSERT INTO "handler_period" VALUES(1,1798725660000000,'charge',0,10,4,14,10684,'{"9":3,"13":1,"10":4,"19":2,"7":2,"12":1,"6":1}','{"rejected":4}');
INSERT INTO "handler_period" VALUES(1,1798725660000000,'cleanup',0,1,0,1,26467,'{"33":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798725660000000,'http/jobs.mail',0,1,0,1,6038,'{"24":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798725660000000,'http/jobs.receipt',0,1,0,1,2978,'{"20":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798725660000000,'http/redrive.endpoint.disabled',0,2,0,2,3976,'{"17":1,"18":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798725660000000,'webhook',0,6,3,9,58187,'{"26":3,"23":1,"21":2,"30":1,"22":1,"6":1}','{"gone":2,"payload_invalid":1}');
INSERT INTO "handler_period" VALUES(60,1798725600000000,'charge',0,10,4,14,10684,'{"9":3,"13":1,"10":4,"19":2,"7":2,"12":1,"6":1}','{"rejected":4}');
INSERT INTO "handler_period" VALUES(60,1798725600000000,'cleanup',0,1,0,1,26467,'{"33":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798725600000000,'http/jobs.mail',0,1,0,1,6038,'{"24":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798725600000000,'http/jobs.receipt',0,1,0,1,2978,'{"20":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798725600000000,'http/redrive.endpoint.disabled',0,2,0,2,3976,'{"17":1,"18":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798725600000000,'webhook',0,6,3,9,58187,'{"26":3,"23":1,"21":2,"30":1,"22":1,"6":1}','{"gone":2,"payload_invalid":1}');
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
INSERT INTO "identity" VALUES(1,X'20E6868693BB91E33AD8A315096C9DD4',X'6BB20E6615C5F024376A9DA6CD6B4720CAF82EF25FE98D2CCBF6FAF624D96158',1798725706697700,NULL);
INSERT INTO "identity" VALUES(2,X'D1BCBA4C684B314DB2FC174CE77EA0F6',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1798725706701430,NULL);
INSERT INTO "identity" VALUES(3,X'5E4E57FBB386FDD9556C7A772B881EDD',X'DFCFD02DD04A3A4C37B24B334EE0F4FE1ABF0B4FA8C423A9CD83FAC1114851BE',1798725707249362,NULL);
INSERT INTO "identity" VALUES(4,X'B53611245A311F4D27001BD16FABC9E3',X'F0542CED0CE1D611F1CE74C128F5DFF67DAAE5944F9D98C64C31E0C68948D42F',1798725708399127,NULL);
INSERT INTO "identity" VALUES(5,X'01A2CC682AA4D983EB2E9E0DC7A94489',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1798725708473927,NULL);
INSERT INTO "identity" VALUES(6,X'01A2CC682AF3CA44F94F25BB266F9CB8',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1798725708552000,NULL);
INSERT INTO "identity" VALUES(7,X'8A5AE04794509EDB6F029D23B7D91731',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1798725709003846,NULL);
INSERT INTO "identity" VALUES(8,X'E2B79FA21B0943933BC0A54213751A17',X'4E919F56AFA3401DD0E7F203CE6AEE59DE2B7B3FEBBBBB6B0A3F2F0DA0EA4A42',1798725709007605,NULL);
INSERT INTO "identity" VALUES(9,X'6211B4B3FAEB08CE7833AFF1E22A64FD',X'614B678A1A032F1FCEE9CA5D54F6A7F0A7471A30D07308BDE0185201AD57FB9F',1798725709111975,NULL);
INSERT INTO "identity" VALUES(10,X'191BF0CAC5B3C06E4C3631D136B86D84',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1798725709188735,NULL);
INSERT INTO "identity" VALUES(11,X'01A2CC682D9FA09F1D77D27242DBDB59',X'58DFAA11448A48258ABC35959AD7D086C0DCAEA9B74AFDC7EFE683E8BAFFB3C0',1798725709215971,NULL);
INSERT INTO "identity" VALUES(12,X'01A2CC682D9F8B414AE2CD76F678E908',X'58DFAA11448A48258ABC35959AD7D086C0DCAEA9B74AFDC7EFE683E8BAFFB3C0',1798725709215971,NULL);
INSERT INTO "identity" VALUES(13,X'F26416DF842377862D85A64904D0AE97',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1798725709433031,NULL);
INSERT INTO "identity" VALUES(14,X'5FB7DD87CC0EAC2BA8CC76F86390F617',X'4E919F56AFA3401DD0E7F203CE6AEE59DE2B7B3FEBBBBB6B0A3F2F0DA0EA4A42',1798725709435707,NULL);
INSERT INTO "identity" VALUES(15,X'142A48570DA73BFBC95CE83FB40962AA',X'614B678A1A032F1FCEE9CA5D54F6A7F0A7471A30D07308BDE0185201AD57FB9F',1798725709601715,NULL);
INSERT INTO "identity" VALUES(16,X'74BE87DEBC301E92919EB318624A31B4',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1798725709706020,NULL);
INSERT INTO "identity" VALUES(17,X'823B454F0C0BA14DDDBCD805323BF4AE',X'58DFAA11448A48258ABC35959AD7D086C0DCAEA9B74AFDC7EFE683E8BAFFB3C0',1798725709751336,NULL);
INSERT INTO "identity" VALUES(18,X'AA406ABC61FF0BF66993BDA25D068F48',X'58DFAA11448A48258ABC35959AD7D086C0DCAEA9B74AFDC7EFE683E8BAFFB3C0',1798725709751336,NULL);
INSERT INTO "identity" VALUES(19,X'7605C608C3CC8D0CEAD6E476730126F0',X'0AE2C10893A09D4C2318248E43C8C0F7373085D62C99D04AE4008713E01397FB',1798725710036637,NULL);
INSERT INTO "identity" VALUES(20,X'B0F1C700FEBC1049439A98AC2B9F7256',X'0AE2C10893A09D4C2318248E43C8C0F7373085D62C99D04AE4008713E01397FB',1798725710210201,NULL);
INSERT INTO "identity" VALUES(21,X'590EEEF746A4684BACDF383B26FDA6AC',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1798725710281474,NULL);
INSERT INTO "identity" VALUES(22,X'23DC0FF6EA38A0840CD4EB759FCAB1FF',X'BE059B7AC62C2E18624DC08B3AD0509DA479E55B0A53FA42A5AF103F31FBF818',1798725710357084,NULL);
INSERT INTO "identity" VALUES(23,X'2112674A49868D4033E6F817BD5FD085',X'0AE2C10893A09D4C2318248E43C8C0F7373085D62C99D04AE4008713E01397FB',1798725710649609,NULL);
INSERT INTO "identity" VALUES(24,X'803760AB3EA684CFEE594819747DF0B5',X'0AE2C10893A09D4C2318248E43C8C0F7373085D62C99D04AE4008713E01397FB',1798725710842072,NULL);
INSERT INTO "identity" VALUES(25,X'4B532DAEF0EF59108053831F2655500F',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1798725710924209,NULL);
INSERT INTO "identity" VALUES(26,X'A8B8C0CEA9389FA08AE3BDB3E1DEFBA1',X'9E916F25EE79D934ACE0CFCF37E73598DBDEEFA9C6B717960715230339D70B14',1798725710988851,NULL);
INSERT INTO "identity" VALUES(27,X'2F424D22A7EC21D050A5A3C3F906C3B5',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1798725711183184,NULL);
INSERT INTO "identity" VALUES(28,X'850AB14A58D514BCC51C2ED4279EE16B',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1798725711188442,NULL);
INSERT INTO "identity" VALUES(29,X'D2C982D5CD3AC3A8F93734F0D4FF0017',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1798725711358731,NULL);
INSERT INTO "identity" VALUES(30,X'FDDB470699C0B11C0C63F3F41EDBC105',X'3CC9373A707C624A68C857F2223E53485D46BE4C6E9E3AB45C5C3694174302A3',1798725711362300,NULL);
INSERT INTO "identity" VALUES(31,X'686BC18F0F89A08BA2BEE5BD5040BE7C',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1798725711432012,NULL);
INSERT INTO "identity" VALUES(32,X'551602198B52BE72C35E7CEFCA0FB7AA',X'3CC9373A707C624A68C857F2223E53485D46BE4C6E9E3AB45C5C3694174302A3',1798725711721539,NULL);
INSERT INTO "identity" VALUES(33,X'09DB5D2C5238AB0A2E8B9EF0030BFB7C',X'30270C632A7D28A6E6579F74A9854339306F97990A920A68758586ED9006727A',1798725711726657,NULL);
INSERT INTO "identity" VALUES(34,X'D20959E48352837CDE2F9957BC412DE0',X'724126D95079F761C5D54CC3B2255B52146DFCD7F7F785A02163CE952823A633',1798725711728464,NULL);
INSERT INTO "identity" VALUES(35,X'2B35E750D61D5F32DB9D7ABB3A22481C',X'3810244C38FF727FE33418D93032EAD6E57AB69FCBA4A4EB7F328419A6E2761A',1798725711729886,NULL);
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
INSERT INTO "ledger" VALUES(1,'development',1798725706448499,2764660625279854551);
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
INSERT INTO "maintenance" VALUES('endpoint dead letters',1798725707376877);
INSERT INTO "maintenance" VALUES('endpoint held events',1798725707375747);
INSERT INTO "maintenance" VALUES('history of notes',1798725708752261);
INSERT INTO "maintenance" VALUES('worker in file 15537572114767960360:2655794',1798725711394287);
CREATE TABLE managed_endpoint (
  destination_id  TEXT    NOT NULL PRIMARY KEY,
  description     TEXT    NOT NULL,
  url_credentials INTEGER NOT NULL CHECK (url_credentials IN (0, 1)),   -- the Authorization header came from the URL
  own_signatures  INTEGER NOT NULL CHECK (own_signatures IN (0, 1)),    -- its signatures override the template's
  template        TEXT    NOT NULL,           -- digest of the template that its settings follow
  last_notice     TEXT    NOT NULL DEFAULT 'recovered' CHECK (last_notice IN ('failing', 'disabled', 'recovered'))
, notified_blocker INTEGER, idempotency_key TEXT, request_digest TEXT) STRICT, WITHOUT ROWID;
INSERT INTO "managed_endpoint" VALUES('dst_0e04t3j73ddsx3hd7tdnzsp0w2','',0,0,'8a17cf50abb816a7','disabled',NULL,NULL,NULL);
INSERT INTO "managed_endpoint" VALUES('dst_13x4zbeym5g7pgywrxpn693jx9','',0,0,'8a17cf50abb816a7','recovered',NULL,'sign-up','cabb6c4854b1c98a5bc94d15345070c9bc458a5e28151d0375318eea5988035b');
INSERT INTO "managed_endpoint" VALUES('dst_4qqt1bqwv96vrm42mva9rrp3gt','',0,0,'8a17cf50abb816a7','recovered',NULL,NULL,NULL);
INSERT INTO "managed_endpoint" VALUES('dst_6n4x7an1mgrbrpcpn9gtphkga4','',0,0,'8a17cf50abb816a7','disabled',NULL,NULL,NULL);
INSERT INTO "managed_endpoint" VALUES('dst_6pf8cwz07b2nw5k1k1hrvn5x6z','',0,0,'8a17cf50abb816a7','recovered',NULL,'sign-up','cabb6c4854b1c98a5bc94d15345070c9bc458a5e28151d0375318eea5988035b');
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
INSERT INTO "operator_token" VALUES(1,'tok_76pa6ks1qzksgb7ajejxcxzjjt','token',X'15CB353B781E87BEC6A80B873BC91A7D2153E20D0F5CA9122C11D3667E3B5448','inherited','admin',NULL,1798725706705493,'library',1806501706705493,NULL,1798725707017522,'ann',NULL);
INSERT INTO "operator_token" VALUES(2,'tok_3g4kjfa3h1yna0722d1jrn7qg0','token',X'430A239C88A32835503B8952B987F46805BA0DC0B0B2AC280F425C3961C85C22','verbs','admin',NULL,1798725709427602,'library',1806501709427602,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(3,'tok_2g24xj8vb6ej3pc6wgkybszt69','link',X'97930D2C4882E46E14C36C8686CD2A14F2A51F9C170CEFD3563D8BA76C2E8F30','viewer','customer','["acme"]',1798725710446862,'viewer',1798726610446862,NULL,1798725710452002,'viewer',NULL);
INSERT INTO "operator_token" VALUES(4,'tok_0zrx9fw590xc4be21jz8z0skpr','session',X'912B556DDE664805431002FC2B4DB091998C2F0003FE4A62005E86837B17A4EE','viewer','customer','["acme"]',1798725710452002,'viewer',1798768910452002,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(5,'tok_31289srsrg8h2m5sbc5x16e4yk','token',X'D2F2C14158BF50693A55971A464AE9AF36E9A4E2EFC31BD25A274CF96A2AB357','endpoints','admin',NULL,1798725710606023,'library',1806501710606023,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(6,'tok_3h0hvwc9sbtajpq5w53019f7hd','link',X'4EB3E25DE35BADFDECBB9FBFBAD0DE996A1FFA6F7F36E89459C0E929B7DB9299','viewer','customer','["initech"]',1798725711073395,'viewer',1798726611073395,NULL,1798725711077099,'viewer',NULL);
INSERT INTO "operator_token" VALUES(7,'tok_47y5whxkfn2edjj45qykcrfq7g','session',X'4C154CCE8C4C9CAE52C06A99008B4BEF582B364104436D7D548F907C7F39C56A','viewer','customer','["initech"]',1798725711077099,'viewer',1798768911077099,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(8,'tok_43thg38m5brm4rbermc9vsqys1','token',X'C44B40AC13A04CA97FE21FA9D5E2F22A18E730CABFCACCE36F7BDCA6298CB749','jobs','admin',NULL,1798725711174771,'library',1806501711174771,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(9,'tok_0x7r2f16nrdrmrhkjmzpy8bd84','link',X'63FDEDDD570C4AD6B441DD533B6CF83B5239D9DFCABF9E0D0735605D409A4522','customer','customer','["acme"]',1798725711513396,'customer',1798726611513396,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(10,'tok_17qa74gejwawtdcjfb5mtdjswq','link',X'BC8C655B5DA1EBC88DA15104E41BA194D1E0B70B893BC3F85BD725B359E93D7B','auditor','customer','["acme"]',1798725711731263,'auditor',1798812111731263,NULL,NULL,NULL,NULL);
CREATE TABLE order_member (
  seq              INTEGER NOT NULL,
  key_id           INTEGER NOT NULL,  -- even for a lock, odd for a sequence
  place            INTEGER NOT NULL,  -- position in the sequence
  blocks_when_dead INTEGER NOT NULL,
  name             TEXT    NOT NULL,
  PRIMARY KEY (seq, key_id)
) STRICT, WITHOUT ROWID;
INSERT INTO "order_member" VALUES(22,6913874220794052661,22,0,'redrive.endpoint.dst_6n4x7an1mgrbrpcpn9gtphkga4');
INSERT INTO "order_member" VALUES(26,8418265265381359447,26,0,'redrive.endpoint.dst_0e04t3j73ddsx3hd7tdnzsp0w2');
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
INSERT INTO "pause" VALUES(1,1,'charge',0,1798725709109122,1798732909109122,'library','outage',1798725709179961,'library','fixed',0,1798725709179961);
INSERT INTO "pause" VALUES(2,1,'charge',0,1798725709592205,1798732909592205,'verbs','outage',1798725709690363,'verbs','fixed',0,1798725709690363);
INSERT INTO "pause" VALUES(3,1,'http/jobs.receipt',0,1798725711193101,NULL,'jobs','bad deploy',1798725711300580,'jobs','fixed',0,1798725711300580);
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
INSERT INTO "portal_link" VALUES('/webhooks/login?token=readonly_BSj5onai4dv1B2x_7gXsS-FNYqQMEaet6insLsakySA');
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
INSERT INTO "redrive" VALUES(1,'rdr_57yc5cj6bte72r3gvydr2fcrpn','done',1798725709203371,1798732909203371,'library','fixed','{"dead_until": 1798725709195243, "tenant": "acme", "handler": "charge", "state": "open", "generations": 3}','{"groups": [{"destination": "", "category": "rejected", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["acme"], "oldest_at": "2026-12-31T14:01:49.072400Z", "newest_at": "2026-12-31T14:01:49.072400Z", "sample": ["dlv_4abbg4f52gkvdpy0mx4evxj5sh"], "digest": "c01837a9f9f7495f9e0925a22adf619054edbe0fe6942453df5db74fb73022b8", "evidence": [], "causes": ["permanent"], "destinations": ["handler charge"], "event_types": [""], "returning": 0, "applied": [], "ambiguities": {}, "to": null, "copies_messages": false, "retryable": 0, "retryable_left_out": 0, "last_replay": 0, "admin_command": null, "order_warnings": [], "chord_members": 0, "selected": 1, "in_doubt": 0, "died": [["", "handler charge", 1798725709072400, {"charge": []}]]}','c01837a9f9f7495f9e0925a22adf619054edbe0fe6942453df5db74fb73022b8',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,1798725709206300,'library','10/s',100000000,1798725709361872000,1,1,0,1,0,0,0,0,NULL,NULL,NULL,1798725709273616,0);
INSERT INTO "redrive" VALUES(2,'rdr_4c74xasdbw9sj4jv8x5kzfjr15','done',1798725709731485,1798732909731485,'verbs','fixed','{"dead_until": 1798725709720122, "tenant": "initech", "handler": "charge", "state": "open", "generations": 3}','{"groups": [{"destination": "", "category": "rejected", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["initech"], "oldest_at": "2026-12-31T14:01:49.504779Z", "newest_at": "2026-12-31T14:01:49.504779Z", "sample": ["dlv_7jcgbdz113ey32v1d6942d1bmq"], "digest": "6fd7ca9ac3b02bc2ff5d8db782737986895f554025d406226958303e2ebdc1e4", "evidence": [], "causes": ["permanent"], "destinations": ["handler charge"], "event_types": [""], "returning": 0, "applied": [], "ambiguities": {}, "to": null, "copies_messages": false, "retryable": 0, "retryable_left_out": 0, "last_replay": 0, "admin_command": null, "order_warnings": [], "chord_members": 0, "selected": 1, "in_doubt": 0, "died": [["", "handler charge", 1798725709504779, {"charge": []}]]}','6fd7ca9ac3b02bc2ff5d8db782737986895f554025d406226958303e2ebdc1e4',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,1798725709734771,'verbs','10/s',100000000,1798725709901001000,3,1,0,1,0,0,0,0,NULL,NULL,NULL,1798725709811162,0);
INSERT INTO "redrive" VALUES(3,'rdr_2css9ftr8e5r0139pns652m923','done',1798725710164460,1798732910164460,'library','restored','{"tenant": "acme", "destination": "dst_13x4zbeym5g7pgywrxpn693jx9", "since": 1798722110152461, "backfill": false, "resend": true}','{"groups": [{"destination": "dst_13x4zbeym5g7pgywrxpn693jx9", "category": "task.done", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["acme"], "oldest_at": "2026-12-31T14:01:50.036637Z", "newest_at": "2026-12-31T14:01:50.036637Z", "sample": [], "digest": "1ebe964b35534aaa0cd5d2866ca703364d6427f01b7b99a988f54fb3413bb081", "evidence": [], "causes": [], "destinations": ["endpoint-rxpn693jx9"], "event_types": ["task.done"], "returning": 0, "applied": [], "ambiguities": {}, "to": null, "copies_messages": false, "retryable": 0, "retryable_left_out": 0, "last_replay": 0, "admin_command": null, "order_warnings": [], "chord_members": 0, "selected": 1, "in_doubt": 0, "died": []}','1ebe964b35534aaa0cd5d2866ca703364d6427f01b7b99a988f54fb3413bb081',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,1798725710167291,'library','10/s',100000000,1798725710310201000,1,1,0,1,0,0,0,0,NULL,NULL,NULL,1798725710226268,NULL);
INSERT INTO "redrive" VALUES(4,'rdr_16gv1knpbdx8g44x6szgn1fcf2','done',1798725710793659,1798732910793659,'endpoints','restored','{"tenant": "initech", "destination": "dst_6pf8cwz07b2nw5k1k1hrvn5x6z", "since": 1798722110772526, "backfill": false, "resend": true}','{"groups": [{"destination": "dst_6pf8cwz07b2nw5k1k1hrvn5x6z", "category": "task.done", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["initech"], "oldest_at": "2026-12-31T14:01:50.649609Z", "newest_at": "2026-12-31T14:01:50.649609Z", "sample": [], "digest": "259b9ad3c920ff1594f364b711ef592dd9022a7ee12247a9a44e22d616757b98", "evidence": [], "causes": [], "destinations": ["endpoint-k1hrvn5x6z"], "event_types": ["task.done"], "returning": 0, "applied": [], "ambiguities": {}, "to": null, "copies_messages": false, "retryable": 0, "retryable_left_out": 0, "last_replay": 0, "admin_command": null, "order_warnings": [], "chord_members": 0, "selected": 1, "in_doubt": 0, "died": []}','259b9ad3c920ff1594f364b711ef592dd9022a7ee12247a9a44e22d616757b98',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,1798725710795921,'endpoints','10/s',100000000,1798725710942072000,1,1,0,1,0,0,0,0,NULL,NULL,NULL,1798725710862253,NULL);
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
INSERT INTO "redrive_item" VALUES(1,1,7,0,'delivered',NULL,1798725709273616,NULL,NULL,NULL);
INSERT INTO "redrive_item" VALUES(2,3,13,0,'delivered',NULL,1798725709811162,NULL,NULL,NULL);
INSERT INTO "redrive_item" VALUES(3,1,20,0,'delivered',NULL,1798725710226268,'evt_433cvg93jwygxnza0195bv7zsk','dst_13x4zbeym5g7pgywrxpn693jx9','dlv_3p0q30hgychm6ennq4essg29qg');
INSERT INTO "redrive_item" VALUES(4,1,24,0,'delivered',NULL,1798725710862253,'evt_38c0qbt1chjgy3bhq2y4vh7nz9','dst_6pf8cwz07b2nw5k1k1hrvn5x6z','dlv_1129kmmjc6hn037sqr2yynzm45');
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
INSERT INTO "redrive_sweep" VALUES('notes:2026-01-02T00:00Z','notes','ffbd63db1a2b','note id tenant_id created_at -',1767312000000000,1751760000000000,1751760000000000,'0707b24438496a05a5935091347efeb2',1798725707415140,NULL,0,0,1767312000000000,NULL,NULL,NULL);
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
INSERT INTO "schema_migration" VALUES(1,'ledger','1824621a45ca1b823b483d23ee67c330a32390f8784c2f60917694f881c13484',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(2,'retention','dfe10af2fdf420a7df1e9c2922c575c1b3b7f41b42dff7afaa1bda0247f91ea9',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(3,'gates','27660d8ebc93106b7b3b558d2001c7fb1e97b5b5962a648a20c61dd38ca1fe10',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(4,'maintenance','20208d21c3e73a3a99c45962cfda0f834ebfbe6b783aed910e4686f2131c2b4e',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(5,'audit','8ae296671483002b70b66031ff34512ec1548d767311330ace98b0071cf8ffff',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(6,'redrives','92c756fe9742ad26c580bfc400146d04862cdc0a8a057db107e7aff56b64f20f',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(7,'schedules','ed55a12ac5c183635f13609180fc96c782a3886784b1453302868ee3aec0898c',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(8,'counters','0bcc9352be3e358ca80051f567efe5876c1485227a311f61d12dc9b27a686ef3',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(9,'access','979d4faed614f1ae7b351838c1f461cfbe315e89a3d6947e24f41cb7541a5ca6',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(10,'app_version','da1023e09ec1287eb3a80884a030e83337987f0ca1761199e4f33dc9a457d2e0',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(11,'event_types','223586946c1449d10b77535a87d7cee5316f9774cd0049319b81b23f4517cd06',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(12,'redrive_reasons','05a11430d278eb9e28e5359564ce6f7972ab814b098f0b7c516e3fb89c4d202f',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(13,'foreign_letters','7c6f39513d7f1800ce5166f9da750e14d5d083725f4b2dccae21d437999b12a2',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(14,'error_details','88a8cfc796e988791239c41b6bc98cccf0bc18e22082e74679b0371fc9a4352e',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(15,'resends','41435476be5b213bd455f3a8e7013acdf9061e1effeea28a6c4dd469d257f965',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(16,'pending_keys','706995378e3fa9280cdb88572abc2657f399a116c90f2239a06370c0826ad941',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(17,'job_results','b319596ac16612a1a89812357117a8a62665f8d7b162a359d7ac4ce7db2bd824',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(18,'old_records','e5dd2b823a365c7d3e42d16fb154caf0f101d07e42d3e3a5f0d70950f5324ec2',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(19,'endpoints','e3a4d5d41ac50a3599eaff5c8870c98699e633171301b6ccc8df9404520d3d36',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(20,'failures','37f1fe4ba78761dadd385abb74b3755ab9404fc917cdfe04d0ab514bd19ddbad',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(21,'handlers','6a76ea580038fa020b5801f953d81dc607ee1b869d8c200045cf908951364721',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(22,'ordering','ecc195383239428f01de89528abac78449d817383c34c54d3533237e7e89fddc',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(23,'job_options','cb9aa05c5c957a09bb05d61f88184f60d65aadf4560901d68bb45da83fd81d96',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(24,'batches','10e268dfeb736eadd27182e5b8353c1e769b88c8291f74486b9c38b254bf754c',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(25,'tenant_schedules','f493c884f540a12905af95f1825fe7c51b9a817d84296225d1b118f9a1f832a0',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(26,'imported_keys','f029c98c07d27b10ad5889edff4b58ae8f28bab58ba9cff96a28783e0d87dd6c',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(27,'session_indexes','a5376aeeaf8a241b4cbbf6f6cffe3d44342911bd2f0578885fb4ae9a43551b32',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(28,'default_retention','c25f56410990001935c8586fc793d938a574b2aebd080587a5559e6a7e351000',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(29,'features','12a6c9fbb10161623eaf380fea1d2d5aa904a5dde476289850b66749b1941eb0',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(30,'order_names','6e0eef5115c3aec543b6ab26e42cf8b40492168d76a30ac94ad6e37fcff650fc',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(31,'alerts','4314a6b8cbec216510ec20e4fa9d17950054c5bf7ac7075a0e5cf69581b159ce',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(32,'depth_indexes','7e97332b53075b846313cb13c17176feb00d7720ff437d19842f004b03cce95d',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(33,'shared_members','e9e3c6e9dfa85cf86971f07b13a4b9a3b0587ebb22000119972b475eae43ddae',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(34,'reservations','6c92fde09eff0970cbf89c502babaef800d3e0e5e59beaf1f3e136dd505d6f41',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(35,'endpoint_backlogs','ac4783df2b4c92806c08a2609349e8faef5575f492bba028b2a27b714fe0acfd',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(36,'foreign_tasks','2f30757ebb1e1d59db3b00c53cbb3a29d06a71c93f06685d18da52f6f5b1b4e4',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(37,'replay_watches','2ab66aae174db690940628a970ecd54d825e64befb9c4c34e798db8bb9dc2e39',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(38,'tenant_erasure','d5b5868ac6404605a45c8df85a9c2e379ca822d0d2ad0d1d5fdb669ca8916801',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(39,'erasure_indexes','ef7baf39b5c5264f643c00bd588edc2cb99650376070057e9958b64e44b89b63',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(40,'armed_watches','eb25a38b61ad4a0b83e72d5b5c858600a363d590e75d7fd1e4ff135ba5a61525',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(41,'event_options','ec98d2049337c2eaa4a4816bc7f4fc9ff63b57f72ba5650016c34f09ba7518c4',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(42,'event_schedules','59292b9e387ff5146815ae77d04968c3ed56f39593d37b22f93502e6d183308f',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(43,'open_batches','06c525d4b835e2699c6d201437373e64c12793722eefb692a450e63447036a10',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(44,'breaker_evidence','bdc76b2e6b8e6d6cea0eb6c4b620b10af8576212f399958d601ea77ce9c87eb6',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(45,'internal_destinations','5893abb730b01ac38da93f09f132a4da0c6b6b1ab7127a2255fad4803a292d6e',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(46,'version_schemas','3fd07f3d3b2b185050c0916a1caa06bba8d51a0200648ec19059ec6143905f47',0,1798725706448499);
INSERT INTO "schema_migration" VALUES(47,'job_type_guard','3335e2f03d34b0599ab325ceed00f33ad1372df57fa44b009d369b25008c8df7',0,1798725706448499);
CREATE TABLE stored_secret (
  destination_id TEXT    NOT NULL,
  number         INTEGER NOT NULL,
  ciphertext     TEXT    NOT NULL,            -- the key's ID, a dot, then the nonce and the encrypted value in base64
  PRIMARY KEY (destination_id, number)
) STRICT, WITHOUT ROWID;
INSERT INTO "stored_secret" VALUES('dst_0e04t3j73ddsx3hd7tdnzsp0w2',1,'1ff58d759933.1TgKIAsFnP6m6nMWREFSXR7jy9Hco2qpK11mkUokQqvdY4NQeP/sGXmm0SDwhDxkRCSc0c9AraMKKV1bXOmPusTUaCEZvmnD6sADR7YH');
INSERT INTO "stored_secret" VALUES('dst_13x4zbeym5g7pgywrxpn693jx9',1,'1ff58d759933.b2gAZWONd7Kwwj+kqNymX+Op8ejv7dIEKDy+4wlDZZ3ppMl0gFKh/IQORPmSfgtsaKuOZvZKT3N2KGUXa5wr1vg6Oqlqf0MP2U/9Re/l');
INSERT INTO "stored_secret" VALUES('dst_6n4x7an1mgrbrpcpn9gtphkga4',1,'1ff58d759933.CEFI/kSvcv8I6xj4+JRORAKCTr0O2QJ6agSPSlbZKZWim3vLsY/xEA7CN5pB7ZA//n3SlxfoFxd3E1bN9ztG/Dulss/C59agKxqjpw85');
INSERT INTO "stored_secret" VALUES('dst_6pf8cwz07b2nw5k1k1hrvn5x6z',1,'1ff58d759933.G0SVjs4VytrDthvOX16Rc3XsksVqME9uTiY3nb9TgW3x+YnYHdyB3iuTCFEwRSCDlbmBv/ZZh2wngNDEZ8NqmWT7PyHP9IqjmHDXZnWx');
CREATE TABLE subscription (
  destination_id TEXT NOT NULL,
  filter         TEXT NOT NULL,
  PRIMARY KEY (destination_id, filter)
) STRICT, WITHOUT ROWID;
INSERT INTO "subscription" VALUES('dst_0e04t3j73ddsx3hd7tdnzsp0w2','order.paid');
INSERT INTO "subscription" VALUES('dst_0g92qxzvkbyg1n8whkevjqdja7','jobs.**');
INSERT INTO "subscription" VALUES('dst_13x4zbeym5g7pgywrxpn693jx9','task.*');
INSERT INTO "subscription" VALUES('dst_4fwryyz41fn9wv0jg3h11d305x','task.*');
INSERT INTO "subscription" VALUES('dst_4qqt1bqwv96vrm42mva9rrp3gt','redrive.removed.dst_4qqt1bqwv96vrm42mva9rrp3gt');
INSERT INTO "subscription" VALUES('dst_6n4x7an1mgrbrpcpn9gtphkga4','order.paid');
INSERT INTO "subscription" VALUES('dst_6p6m7xdv4wn0ht0pt7fhn949f0','**');
INSERT INTO "subscription" VALUES('dst_6pf8cwz07b2nw5k1k1hrvn5x6z','task.*');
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
INSERT INTO "tenant_minute" VALUES(1798725660000000,1,'acme',1,78245,78245);
INSERT INTO "tenant_minute" VALUES(1798725660000000,3,'hooli',3,681833,305857);
INSERT INTO "tenant_minute" VALUES(1798725660000000,4,'acme',2,128754,66984);
INSERT INTO "tenant_minute" VALUES(1798725660000000,6,'acme',4,139379,60167);
INSERT INTO "tenant_minute" VALUES(1798725660000000,7,'initech',2,133022,70784);
INSERT INTO "tenant_minute" VALUES(1798725660000000,9,'initech',4,166876,81087);
INSERT INTO "tenant_minute" VALUES(1798725660000000,10,'acme',1,75625,75625);
INSERT INTO "tenant_minute" VALUES(1798725660000000,11,'acme',1,5301,5301);
INSERT INTO "tenant_minute" VALUES(1798725660000000,12,'acme',2,48165,43801);
INSERT INTO "tenant_minute" VALUES(1798725660000000,14,'initech',1,65770,65770);
INSERT INTO "tenant_minute" VALUES(1798725660000000,15,'initech',1,6571,6571);
INSERT INTO "tenant_minute" VALUES(1798725660000000,16,'initech',2,40161,36120);
INSERT INTO "tenant_minute" VALUES(1798725660000000,18,'globex',1,64387,64387);
INSERT INTO "tenant_minute" VALUES(1798725660000000,19,'globex',1,152024,152024);
INSERT INTO "tenant_minute" VALUES(1798725660000000,20,'globex',2,79217,40516);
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
INSERT INTO "tenant_schedule" VALUES('umbrella','hourly','webhook','every 1h','{}','latest',86400000000,'buffer_one',0,1724076846926253012,1798725706704091,1798729200000000,NULL,NULL,NULL,1798725707021177,'ann','inherited from environment production','stock.count','dst_4qqt1bqwv96vrm42mva9rrp3gt',NULL);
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
INSERT INTO "transition" VALUES(1,1,1798725707024169,'cancelled',0,0,NULL,'ann','inherited from environment production',NULL);
INSERT INTO "transition" VALUES(2,2,1798725707024169,'cancelled',0,0,NULL,'ann','inherited from environment production',NULL);
INSERT INTO "transition" VALUES(3,9,1798725709175865,'cancelled',0,0,NULL,'library','withdrawn',NULL);
INSERT INTO "transition" VALUES(4,8,1798725709188735,'corrected',0,1,'dlv_0s3frcnhdkr1q4rdhht4vbgvc4','library','typo',NULL);
INSERT INTO "transition" VALUES(5,15,1798725709675948,'cancelled',0,0,NULL,'verbs','withdrawn',NULL);
INSERT INTO "transition" VALUES(6,14,1798725709706020,'corrected',0,1,'dlv_3mqt3xxf1g3t9937nk31h4mcdm','verbs','typo',NULL);
INSERT INTO "transition" VALUES(7,20,1798725710210201,'resend',0,0,'rdr_2css9ftr8e5r0139pns652m923','library','restored',NULL);
INSERT INTO "transition" VALUES(8,20,1798725710210201,'copy_of',0,0,'dlv_3p0q30hgychm6ennq4essg29qg',NULL,NULL,NULL);
INSERT INTO "transition" VALUES(9,19,1798725710210201,'resent',0,1,'dlv_5gy73g1znw214m76mrngnsywjp','library','restored',NULL);
INSERT INTO "transition" VALUES(10,24,1798725710842072,'resend',0,0,'rdr_16gv1knpbdx8g44x6szgn1fcf2','endpoints','restored',NULL);
INSERT INTO "transition" VALUES(11,24,1798725710842072,'copy_of',0,0,'dlv_1129kmmjc6hn037sqr2yynzm45',NULL,NULL,NULL);
INSERT INTO "transition" VALUES(12,23,1798725710842072,'resent',0,1,'dlv_406xgapfn6gk7ywpa835t7vw5n','endpoints','restored',NULL);
INSERT INTO "transition" VALUES(13,31,1798725711438274,'cancelled',0,0,NULL,'jobs','cancelled by key',NULL);
CREATE TABLE version_schema (
  event_type TEXT    NOT NULL,
  version    INTEGER NOT NULL,
  schema     TEXT    NOT NULL,
  updated_at INTEGER NOT NULL,
  PRIMARY KEY (event_type, version)
) STRICT, WITHOUT ROWID;
INSERT INTO "version_schema" VALUES('order.paid',2,'{"required": ["total"]}',1798725708175895);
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
INSERT INTO "work_counter" VALUES('attempts','charge','','delivered ok',1,4,1798725709849836);
INSERT INTO "work_counter" VALUES('attempts','charge','','delivered ok',3,2,1798725708789285);
INSERT INTO "work_counter" VALUES('attempts','charge','','delivered ok',6,4,1798725709315264);
INSERT INTO "work_counter" VALUES('attempts','charge','','permanent rejected',4,2,1798725709092089);
INSERT INTO "work_counter" VALUES('attempts','charge','','permanent rejected',7,2,1798725709522537);
INSERT INTO "work_counter" VALUES('attempts','cleanup','notes','delivered ok',1,1,1798725707370493);
INSERT INTO "work_counter" VALUES('attempts','http/jobs.mail','dst_0g92qxzvkbyg1n8whkevjqdja7','delivered ok',2,1,1798725711278986);
INSERT INTO "work_counter" VALUES('attempts','http/jobs.receipt','dst_0g92qxzvkbyg1n8whkevjqdja7','delivered ok',3,1,1798725711346071);
INSERT INTO "work_counter" VALUES('attempts','http/redrive.endpoint.disabled','dst_0g92qxzvkbyg1n8whkevjqdja7','delivered ok',0,1,1798725711010141);
INSERT INTO "work_counter" VALUES('attempts','http/redrive.endpoint.disabled','dst_0g92qxzvkbyg1n8whkevjqdja7','delivered ok',4,1,1798725710377224);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_0e04t3j73ddsx3hd7tdnzsp0w2','permanent gone',0,1,1798725710979108);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_13x4zbeym5g7pgywrxpn693jx9','delivered ok',2,1,1798725710137353);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_13x4zbeym5g7pgywrxpn693jx9','delivered ok',3,1,1798725710266051);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_4fwryyz41fn9wv0jg3h11d305x','delivered ok',3,1,1798725708789285);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_6n4x7an1mgrbrpcpn9gtphkga4','permanent gone',4,1,1798725710345990);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_6p6m7xdv4wn0ht0pt7fhn949f0','delivered ok',4,1,1798725711413760);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_6p6m7xdv4wn0ht0pt7fhn949f0','permanent payload_invalid',4,1,1798725711413760);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_6pf8cwz07b2nw5k1k1hrvn5x6z','delivered ok',6,1,1798725710755069);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_6pf8cwz07b2nw5k1k1hrvn5x6z','delivered ok',7,1,1798725710901633);
INSERT INTO "work_counter" VALUES('completion','charge','','1',1,4,1798725709849836);
INSERT INTO "work_counter" VALUES('completion','charge','','1',3,2,1798725708789285);
INSERT INTO "work_counter" VALUES('completion','charge','','1',6,4,1798725709315264);
INSERT INTO "work_counter" VALUES('completion','charge','','sum',1,168443,1798725709849836);
INSERT INTO "work_counter" VALUES('completion','charge','','sum',3,377232,1798725708789285);
INSERT INTO "work_counter" VALUES('completion','charge','','sum',6,141094,1798725709315264);
INSERT INTO "work_counter" VALUES('completion','cleanup','','1',1,1,1798725707370493);
INSERT INTO "work_counter" VALUES('completion','cleanup','','sum',1,104712,1798725707370493);
INSERT INTO "work_counter" VALUES('completion','http/jobs.mail','','1',2,1,1798725711278986);
INSERT INTO "work_counter" VALUES('completion','http/jobs.mail','','sum',2,70425,1798725711278986);
INSERT INTO "work_counter" VALUES('completion','http/jobs.receipt','','1',3,1,1798725711346071);
INSERT INTO "work_counter" VALUES('completion','http/jobs.receipt','','sum',3,155002,1798725711346071);
INSERT INTO "work_counter" VALUES('completion','http/redrive.endpoint.disabled','','1',0,1,1798725711010141);
INSERT INTO "work_counter" VALUES('completion','http/redrive.endpoint.disabled','','1',4,1,1798725710377224);
INSERT INTO "work_counter" VALUES('completion','http/redrive.endpoint.disabled','','sum',0,6207,1798725711010141);
INSERT INTO "work_counter" VALUES('completion','http/redrive.endpoint.disabled','','sum',4,6174,1798725710377224);
INSERT INTO "work_counter" VALUES('completion','webhook','','1',2,1,1798725710137353);
INSERT INTO "work_counter" VALUES('completion','webhook','','1',3,2,1798725710266051);
INSERT INTO "work_counter" VALUES('completion','webhook','','1',4,1,1798725711413760);
INSERT INTO "work_counter" VALUES('completion','webhook','','1',6,1,1798725710755069);
INSERT INTO "work_counter" VALUES('completion','webhook','','1',7,1,1798725710901633);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',2,80724,1798725710137353);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',3,322267,1798725710266051);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',4,42069,1798725711413760);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',6,83512,1798725710755069);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',7,10855,1798725710901633);
INSERT INTO "work_counter" VALUES('deaths','','','',0,7,1798725711405476);
INSERT INTO "work_counter" VALUES('duration','charge','','0.05',1,4,1798725709849836);
INSERT INTO "work_counter" VALUES('duration','charge','','0.05',3,2,1798725708789285);
INSERT INTO "work_counter" VALUES('duration','charge','','0.05',4,2,1798725709092089);
INSERT INTO "work_counter" VALUES('duration','charge','','0.05',6,4,1798725709315264);
INSERT INTO "work_counter" VALUES('duration','charge','','0.05',7,2,1798725709522537);
INSERT INTO "work_counter" VALUES('duration','charge','','sum',1,1567,1798725709849836);
INSERT INTO "work_counter" VALUES('duration','charge','','sum',3,1256,1798725708789285);
INSERT INTO "work_counter" VALUES('duration','charge','','sum',4,3022,1798725709092089);
INSERT INTO "work_counter" VALUES('duration','charge','','sum',6,1715,1798725709315264);
INSERT INTO "work_counter" VALUES('duration','charge','','sum',7,3124,1798725709522537);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','0.05',1,1,1798725707370493);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','sum',1,26467,1798725707370493);
INSERT INTO "work_counter" VALUES('duration','http/jobs.mail','dst_0g92qxzvkbyg1n8whkevjqdja7','0.05',2,1,1798725711278986);
INSERT INTO "work_counter" VALUES('duration','http/jobs.mail','dst_0g92qxzvkbyg1n8whkevjqdja7','sum',2,6038,1798725711278986);
INSERT INTO "work_counter" VALUES('duration','http/jobs.receipt','dst_0g92qxzvkbyg1n8whkevjqdja7','0.05',3,1,1798725711346071);
INSERT INTO "work_counter" VALUES('duration','http/jobs.receipt','dst_0g92qxzvkbyg1n8whkevjqdja7','sum',3,2978,1798725711346071);
INSERT INTO "work_counter" VALUES('duration','http/redrive.endpoint.disabled','dst_0g92qxzvkbyg1n8whkevjqdja7','0.05',0,1,1798725711010141);
INSERT INTO "work_counter" VALUES('duration','http/redrive.endpoint.disabled','dst_0g92qxzvkbyg1n8whkevjqdja7','0.05',4,1,1798725710377224);
INSERT INTO "work_counter" VALUES('duration','http/redrive.endpoint.disabled','dst_0g92qxzvkbyg1n8whkevjqdja7','sum',0,2166,1798725711010141);
INSERT INTO "work_counter" VALUES('duration','http/redrive.endpoint.disabled','dst_0g92qxzvkbyg1n8whkevjqdja7','sum',4,1810,1798725710377224);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_0e04t3j73ddsx3hd7tdnzsp0w2','0.05',0,1,1798725710979108);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_0e04t3j73ddsx3hd7tdnzsp0w2','sum',0,8265,1798725710979108);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_13x4zbeym5g7pgywrxpn693jx9','0.05',2,1,1798725710137353);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_13x4zbeym5g7pgywrxpn693jx9','0.05',3,1,1798725710266051);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_13x4zbeym5g7pgywrxpn693jx9','sum',2,5099,1798725710137353);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_13x4zbeym5g7pgywrxpn693jx9','sum',3,3478,1798725710266051);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_4fwryyz41fn9wv0jg3h11d305x','0.05',3,1,1798725708789285);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_4fwryyz41fn9wv0jg3h11d305x','sum',3,7631,1798725708789285);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_6n4x7an1mgrbrpcpn9gtphkga4','0.05',4,1,1798725710345990);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_6n4x7an1mgrbrpcpn9gtphkga4','sum',4,8053,1798725710345990);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_6p6m7xdv4wn0ht0pt7fhn949f0','0.05',4,2,1798725711413760);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_6p6m7xdv4wn0ht0pt7fhn949f0','sum',4,3635,1798725711413760);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_6pf8cwz07b2nw5k1k1hrvn5x6z','0.05',6,1,1798725710755069);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_6pf8cwz07b2nw5k1k1hrvn5x6z','0.05',7,1,1798725710901633);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_6pf8cwz07b2nw5k1k1hrvn5x6z','sum',6,17742,1798725710755069);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_6pf8cwz07b2nw5k1k1hrvn5x6z','sum',7,4284,1798725710901633);
INSERT INTO "work_counter" VALUES('receiver_duplicates','charge','','',3,0,1798725708789285);
INSERT INTO "work_counter" VALUES('receiver_duplicates','cleanup','notes','',1,0,1798725707370493);
INSERT INTO "work_counter" VALUES('receiver_duplicates','http/jobs.mail','dst_0g92qxzvkbyg1n8whkevjqdja7','',2,0,1798725711278986);
INSERT INTO "work_counter" VALUES('receiver_duplicates','http/jobs.receipt','dst_0g92qxzvkbyg1n8whkevjqdja7','',3,0,1798725711346071);
INSERT INTO "work_counter" VALUES('receiver_duplicates','http/redrive.endpoint.disabled','dst_0g92qxzvkbyg1n8whkevjqdja7','',4,0,1798725710377224);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_0e04t3j73ddsx3hd7tdnzsp0w2','',0,0,1798725710979108);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_13x4zbeym5g7pgywrxpn693jx9','',2,0,1798725710137353);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_4fwryyz41fn9wv0jg3h11d305x','',3,0,1798725708789285);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_6n4x7an1mgrbrpcpn9gtphkga4','',4,0,1798725710345990);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_6p6m7xdv4wn0ht0pt7fhn949f0','',4,0,1798725711413760);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_6pf8cwz07b2nw5k1k1hrvn5x6z','',6,0,1798725710755069);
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
INSERT INTO "worker" VALUES(1,'wrk_7c4bf1083154ab0d','shop-host',7764,'0.8.0','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798725707320113,1798725707383261,1798725707383261,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(2,'wrk_a75a37dd08303cb1','shop-host',7764,'0.8.0','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798725707467259,1798725707481103,1798725707481103,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(3,'wrk_d10f8601cfa02166','shop-host',7837,'0.8.0','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798725708690040,1798725708801992,1798725708801992,1,NULL,1,'[]');
INSERT INTO "worker" VALUES(4,'wrk_17bb9819d7d27c9f','shop-host',7870,'0.8.0','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798725709057009,1798725709102516,1798725709102516,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(5,'wrk_0a5dfca9c743989c','shop-host',7870,'0.8.0','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798725709142487,1798725709158508,1798725709158508,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(6,'wrk_dda1964a692abdde','shop-host',7870,'0.8.0','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798725709245248,1798725709323276,1798725709323276,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(7,'wrk_9d857c1af24d9285','shop-host',7960,'0.8.0','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798725709488983,1798725709532086,1798725709532086,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(8,'wrk_810057dd5553c9b7','shop-host',7960,'0.8.0','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798725709633628,1798725709648629,1798725709648629,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(9,'wrk_3ea0123ac9abe713','shop-host',7960,'0.8.0','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798725709783791,1798725709857457,1798725709857457,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(10,'wrk_f5a1e1ccddc5b6ec','shop-host',8053,'0.8.0','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798725710103968,1798725710146519,1798725710146519,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(11,'wrk_81cee608773710da','shop-host',8053,'0.8.0','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798725710201242,1798725710273806,1798725710273806,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(12,'wrk_68ed01e43299cf3d','shop-host',8053,'0.8.0','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798725710321953,1798725710384923,1798725710384923,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(13,'wrk_9ca6a75be1f300fc','shop-host',8053,'0.8.0','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798725710426595,1798725710442661,1798725710442661,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(14,'wrk_829d91d3f528dfee','shop-host',8185,'0.8.0','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798725710709128,1798725710766335,1798725710766335,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(15,'wrk_d7cdd9cec1907134','shop-host',8185,'0.8.0','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798725710833454,1798725710911790,1798725710911790,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(16,'wrk_2e50207c025097f2','shop-host',8185,'0.8.0','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798725710956933,1798725711019746,1798725711019746,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(17,'wrk_2599cd6ddbb3a8eb','shop-host',8185,'0.8.0','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798725711052856,1798725711066531,1798725711066531,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(18,'wrk_5968627e5d055423','shop-host',8317,'0.8.0','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798725711245380,1798725711289568,1798725711289568,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(19,'wrk_d1495ffcfb62efaa','shop-host',8317,'0.8.0','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798725711331577,1798725711352937,1798725711352937,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(20,'wrk_1279f0c5b64d1931','shop-host',8317,'0.8.0','[["charge", 1], ["cleanup", 1], ["sweep", 1], ["webhook", 1]]',1798725711394287,1798725711421823,1798725711421823,1,NULL,0,'[]');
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
INSERT INTO "worker_minute" VALUES(1798725660000000,1,2,1,0,1,26467);
INSERT INTO "worker_minute" VALUES(1798725660000000,3,6,4,0,3,8887);
INSERT INTO "worker_minute" VALUES(1798725660000000,4,3,1,0,2,3022);
INSERT INTO "worker_minute" VALUES(1798725660000000,6,8,4,0,4,1715);
INSERT INTO "worker_minute" VALUES(1798725660000000,7,3,1,0,2,3124);
INSERT INTO "worker_minute" VALUES(1798725660000000,9,8,4,0,4,1567);
INSERT INTO "worker_minute" VALUES(1798725660000000,10,2,1,0,1,5099);
INSERT INTO "worker_minute" VALUES(1798725660000000,11,5,4,0,1,3478);
INSERT INTO "worker_minute" VALUES(1798725660000000,12,6,4,0,2,9863);
INSERT INTO "worker_minute" VALUES(1798725660000000,14,2,1,0,1,17742);
INSERT INTO "worker_minute" VALUES(1798725660000000,15,5,4,0,1,4284);
INSERT INTO "worker_minute" VALUES(1798725660000000,16,6,4,0,2,10431);
INSERT INTO "worker_minute" VALUES(1798725660000000,18,3,2,0,1,6038);
INSERT INTO "worker_minute" VALUES(1798725660000000,19,3,2,0,1,2978);
INSERT INTO "worker_minute" VALUES(1798725660000000,20,3,1,0,2,3635);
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
