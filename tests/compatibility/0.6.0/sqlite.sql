BEGIN TRANSACTION;
CREATE TABLE api_token (secret TEXT);
INSERT INTO "api_token" VALUES('redrive_oGKlGtJmcFxjxUTaphHyOK2UbbRKKWGEGqHue3LNK7w');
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
INSERT INTO "attempt" VALUES(1,1,0,1,1,1767231000000000,1767231000000000,4798,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(2,1,0,1,2,1798446491476028,1798446491490066,2378,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(3,1,0,1,2,1798446491508718,1798446491514162,989,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(4,1,0,1,2,1798446491526895,1798446491531296,883,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(5,1,0,1,3,1798446491645394,1798446491651213,2377,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(6,1,0,1,4,1798446491933085,1798446491946388,3498,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(7,1,0,1,4,1798446491946388,1798446491953151,985,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(8,1,0,1,4,1798446491953151,1798446491958258,1101,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(9,1,0,1,4,1798446492011064,1798446492018044,3761,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(11,1,0,1,5,1798446492124746,1798446492130574,2222,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(12,1,0,1,6,1798446492693948,1798446492712029,11520,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(13,1,0,1,7,1798446492947234,1798446492961158,6484,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(14,1,0,1,7,1798446492909346,1798446492923239,8073,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(15,1,0,1,7,1798446492923239,1798446492947234,18469,'permanent','gone',410,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(16,1,0,1,7,1798446492987545,1798446492994347,1803,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(17,1,0,1,8,1798446493739442,1798446493754885,7354,'retryable','handler_error',NULL,NULL,1798450093754885,0,0,'ConnectionError','shop.py:59 in mail',NULL,1744180639670295300);
INSERT INTO "attempt" VALUES(17,2,0,2,9,1798446494096948,1798446494101927,1024,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(18,1,0,1,8,1798446493758820,1798446493765974,2893,'permanent','handler_error',NULL,NULL,NULL,0,0,'KeyError','shop.py:59 in mail',NULL,756192121522110445);
INSERT INTO "attempt" VALUES(18,2,1,1,9,1798446494104333,1798446494116180,1546,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(19,1,0,1,10,1798446494511256,1798446494521831,2462,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(20,1,0,1,10,1798446494523803,1798446494527557,767,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(21,1,0,1,10,1798446494529815,1798446494535030,845,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(22,1,0,1,10,1798446494586620,1798446494593965,3154,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(24,1,0,1,11,1798446494743135,1798446494749946,2562,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(25,1,0,1,12,1798446495349435,1798446495426418,67497,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(26,1,0,1,13,1798446495720931,1798446495733215,4916,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(27,1,0,1,13,1798446495686182,1798446495700286,7924,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(28,1,0,1,13,1798446495700286,1798446495720931,15889,'permanent','gone',410,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(29,1,0,1,13,1798446495756853,1798446495762200,1506,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(30,1,0,1,14,1798446496145797,1798446496161728,8897,'retryable','handler_error',NULL,NULL,1798450096161728,0,0,'ConnectionError','shop.py:59 in mail',NULL,1744180639670295300);
INSERT INTO "attempt" VALUES(30,2,0,2,15,1798446496559020,1798446496564074,590,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(31,1,0,1,14,1798446496161728,1798446496172337,2778,'permanent','handler_error',NULL,NULL,NULL,0,0,'KeyError','shop.py:59 in mail',NULL,756192121522110445);
INSERT INTO "attempt" VALUES(31,2,1,1,15,1798446496564074,1798446496572791,1629,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(32,1,0,1,16,1798446499231270,1798446499256075,20499,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(33,1,0,1,16,1798446499127306,1798446499229246,97432,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(34,1,0,1,16,1798446499104004,1798446499127306,18485,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(35,1,0,1,16,1798446498914419,1798446499100269,172253,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(36,1,0,1,16,1798446499289159,1798446499292858,938,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(37,1,0,1,16,1798446499396369,1798446499400330,749,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(38,1,0,1,16,1798446499402814,1798446499406413,632,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(39,1,0,1,17,1798446501189787,1798446501202588,3743,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:53 in step',NULL,3596274216070892350);
INSERT INTO "attempt" VALUES(42,1,0,1,17,1798446501208708,1798446501220998,6499,'retryable','handler_error',NULL,NULL,1798450101220998,0,0,'ConnectionError','shop.py:59 in mail',NULL,1744180639670295300);
INSERT INTO "attempt" VALUES(43,1,0,1,17,1798446501236970,1798446501322005,81745,'retryable','http_5xx',500,NULL,1798450101322005,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(44,1,0,1,17,1798446501225517,1798446501232448,1796,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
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
, role TEXT, source TEXT) STRICT;
INSERT INTO "audit" VALUES(1,1767227400000000,'redrive','endpoint.template','endpoints',NULL,NULL,'{"policy": {"max_attempts": 12, "max_age": "259200000000us", "base": "3600000000us", "factor": 4.0, "cap": "3600000000us", "floor": "1000000us", "jitter": "none", "retry_after_cap": "86400000000us", "on_unknown": "retry", "count_throttled": false}, "timeouts": {"dns": 5.0, "connect": 5.0, "tls": 5.0, "first_byte": 15.0, "total": 30.0}, "proxy": null, "proxy_authorization": null, "ca_file": null, "signatures": ["standard"], "overrides": [["3xx", "retryable"], ["400-409", "retryable"], ["411-499", "retryable"]], "certificate": "retryable", "excerpt": 500, "max_endpoints": 2, "resend_limit": "60/min", "recover_limit": "10/h", "recover_pace": "20/s", "recover_window": "2592000000000us", "change_limit": "60/min", "notify": "endpoint-health", "failing_after": "900000000us", "disable_after": "432000000000us"}',X'C4C8ABDD4627DB31E320339A8AD8219609CCA07CC9F5F03AEF75E7F8AAAB1A32',NULL,NULL);
INSERT INTO "audit" VALUES(2,1767227400000000,'library','destination.add','dst_6rgmree5b42p7a435w7qk91gch',NULL,NULL,'{"url": "http://127.0.0.1:25777/...", "policy": {"max_attempts": 12, "max_age": 259200000000, "base": 3600000000, "cap": 3600000000, "jitter": "none"}, "headers": ["X-Api-Key: stored:secret-2"], "secrets": ["stored:secret-1"], "overrides": ["3xx=retryable", "400-409=retryable", "411-499=retryable"], "certificate": "retryable", "allow_http": true, "excerpt": 500, "signatures": ["standard", "netbox"]}',X'EC097AF68927E6A6D63FB96C07E240350A604E7FDEF4AC6B3879B197E4E949BB',NULL,NULL);
INSERT INTO "audit" VALUES(3,1767227400000000,'library','schedule.created','schedule globex/trial',NULL,NULL,'{"handler": "digest", "timing": "every 1h", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 0}',X'9C8BB8E5DC3058B1EB49AAF2BE5737AC35E4045BBD9CF87791AEEBD46968F4DF',NULL,NULL);
INSERT INTO "audit" VALUES(4,1767231000000000,'library','schedule.removed','schedule globex/trial','expired','{"handler": "digest", "timing": "every 1h", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 0}',NULL,X'02A1A1CB571A7B2F9FAA527C9FFEC3EA372ACEA8E14EF32A8C9052474DA10CF4',NULL,NULL);
INSERT INTO "audit" VALUES(5,1798446490745145,'ann','secrets.rekeyed','ledger','rotation',NULL,'{"key_id": "ca3f3721c58a", "secrets": 2}',X'2E932BAEA2451E3698C775B974188DF580FEEC7BD7B7891F1C5C234255C521FD','admin','cli');
INSERT INTO "audit" VALUES(6,1798446492056327,'library','batch.results_viewed','bch_1qdvarz86ry19gq6qqvd4ef9ra',NULL,NULL,NULL,X'DD9CD5E9F5F9027BA12E7AC330913256B8B36C3D7242D1E67B59A7404ECE33B4',NULL,NULL);
INSERT INTO "audit" VALUES(7,1798446492067666,'library','batch.cancelled','bch_3caw6fdtfpzxe4qbz8qzhwaeq5','wrong file','running','cancelled',X'D327399D21DEE5C3E6CBF1E6E47D6DA4D6997380D32C474D73045F55D7736223',NULL,NULL);
INSERT INTO "audit" VALUES(8,1798446492338310,'library','schedule.created','schedule acme/leap day',NULL,NULL,'{"handler": "digest", "timing": "0 8 29 2 * Europe/Berlin", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 300000000}',X'0769DA626722054C4F583646D779C38BC984099577C9A2CD1FC02C545428F77E',NULL,NULL);
INSERT INTO "audit" VALUES(9,1798446492344540,'library','schedule.paused','schedule acme/leap day','unpaid',NULL,NULL,X'43ABCF9B23058098F6E741FFEB777AB3C15E0E685C18208EA5765672ED2D29F7',NULL,NULL);
INSERT INTO "audit" VALUES(10,1798446492358332,'library','schedule.resumed','schedule acme/leap day',NULL,NULL,NULL,X'582CFD5E7DB4176DF6309F7E37A068675C9F3B3C2C1F5B73AB350A295B4C37B4',NULL,NULL);
INSERT INTO "audit" VALUES(11,1798446492366279,'library','schedule.removed','schedule acme/leap day',NULL,'{"handler": "digest", "timing": "0 8 29 2 * Europe/Berlin", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 300000000}',NULL,X'339D09F1A3B515AA988DAA0648495B031A5315AE3B8E474206690607A7F10634',NULL,NULL);
INSERT INTO "audit" VALUES(12,1798446492527635,'library','destination.add','dst_2je26d8t8wavffy20x94d2erw0',NULL,NULL,'{"url": "http://127.0.0.1:25777/...", "event_types": ["order.paid"], "policy": {"max_attempts": 12, "max_age": 259200000000, "base": 3600000000, "cap": 3600000000, "jitter": "none"}, "secrets": ["stored:secret-1"], "overrides": ["3xx=retryable", "400-409=retryable", "411-499=retryable"], "certificate": "retryable", "allow_http": true, "excerpt": 500, "signatures": ["standard", "svix", "stripe", "github", "netbox", "bearer"]}',X'6962DFD48C85F321857D5A2A3330A2B84763792F245CF7A9E8A62D2E702255B4',NULL,NULL);
INSERT INTO "audit" VALUES(13,1798446492600408,'library','destination.change','dst_2je26d8t8wavffy20x94d2erw0',NULL,'{"event_types": ["order.paid"], "headers": []}','{"event_types": ["order.*"], "headers": ["X-Api-Key: stored:secret-2"]}',X'4A28E19047466B0205291F2C625C371B7757E4B0C8C836400644242413E14D87',NULL,NULL);
INSERT INTO "audit" VALUES(14,1798446492600408,'library','endpoint.described','dst_2je26d8t8wavffy20x94d2erw0',NULL,NULL,NULL,X'3DECA2F466910AB151ACDB8523C4717CF8A653E542E42EEFE148DCF6984A5212',NULL,NULL);
INSERT INTO "audit" VALUES(15,1798446492832207,'library','destination.change','dst_2je26d8t8wavffy20x94d2erw0',NULL,'{"secrets": ["stored:secret-1"]}','{"secrets": ["stored:secret-3"]}',X'6190DDD5BDF1E54384EE3CE268003A45CD8880CB3D65C04D9E7C4C6738FFBA33',NULL,NULL);
INSERT INTO "audit" VALUES(16,1798446492838302,'library','endpoint.secret_revealed','dst_2je26d8t8wavffy20x94d2erw0',NULL,NULL,NULL,X'B6EED433BB7DF01E7EFAAD9E2BB4E79F23EA35EB1ABECC88B8923804969C0E1D',NULL,NULL);
INSERT INTO "audit" VALUES(17,1798446492841786,'library','destination.add','dst_4p0pyk385jq2m3ptxfm829efae',NULL,NULL,'{"url": "http://127.0.0.1:25777/...", "event_types": ["order.paid"], "policy": {"max_attempts": 12, "max_age": 259200000000, "base": 3600000000, "cap": 3600000000, "jitter": "none"}, "secrets": ["stored:secret-1"], "overrides": ["3xx=retryable", "400-409=retryable", "411-499=retryable"], "certificate": "retryable", "allow_http": true, "excerpt": 500}',X'0276DE86159CE68F56F521515618FD75A942C3A6C740FD6749A861FC126D3769',NULL,NULL);
INSERT INTO "audit" VALUES(18,1798446492849788,'library','endpoint.resend','dst_2je26d8t8wavffy20x94d2erw0',NULL,'delivered','{"delivery": "dlv_7scxp236z34ecrsrqybnfq01cd", "sent_as": "dlv_3zxy9r3v517c3j4ewdajw2nnk8"}',X'44DAD5250B8810CE41D39627179B051FE4A89D98BE9BF5D46A6FD7326C18194C',NULL,NULL);
INSERT INTO "audit" VALUES(19,1798446492862780,'library','endpoint.example','dst_2je26d8t8wavffy20x94d2erw0',NULL,NULL,'{"delivery": "dlv_733tr3en9mavxkyz41ddbwzz6t", "event_type": "order.paid"}',X'69E946CCEFFC47A4A00E32613D85DCBF7AEEDC7C7147FE40AF38356C11C03122',NULL,NULL);
INSERT INTO "audit" VALUES(20,1798446492937315,'redrive','destination.disable','dst_4p0pyk385jq2m3ptxfm829efae','410 Gone','enabled','disabled',X'106C039B54295C90234A8D529404DEA08752035331373D35E3C11C3204180CC7',NULL,NULL);
INSERT INTO "audit" VALUES(21,1798446493032469,'library','destination.remove','dst_4p0pyk385jq2m3ptxfm829efae','removed through the endpoints API','{"name": "endpoint-xfm829efae"}','{"name": "endpoint-xfm829efae~removed"}',X'FC211DE8EF8B3B418B243823BC7FC1C1888902B9CA3966A5B522C87F047AF27B',NULL,NULL);
INSERT INTO "audit" VALUES(22,1798446493053519,'library','endpoint.recover','dst_2je26d8t8wavffy20x94d2erw0',NULL,NULL,'{"retried": 0, "replayed": 0}',X'8278A4D1DFB2BCAFB5287B28E5B3FE7C2FBC625E327F4CAEA74DF925E4712562',NULL,NULL);
INSERT INTO "audit" VALUES(23,1798446493057640,'library','destination.disable','dst_2je26d8t8wavffy20x94d2erw0','disabled through the endpoints API','enabled','disabled',X'5CAA756E5C92091C08C4E795142727E4BA2E23F4AB50801BA1B38005D554F914',NULL,NULL);
INSERT INTO "audit" VALUES(24,1798446493067278,'library','destination.enable','dst_2je26d8t8wavffy20x94d2erw0','enabled through the endpoints API','disabled','enabled',X'D50AD47CCBE977A9AEDFC424E87899C222A7F186971F1ACC8971E7A0C5ED81A7',NULL,NULL);
INSERT INTO "audit" VALUES(25,1798446493073132,'library','event.payload_erased','evt_433cvg93jwygxnza0195bv7zsk',NULL,NULL,NULL,X'CA96F49262E9F5E019B4E6D5405881D5222536DC0A10AF08B00E650F82F7B6D4',NULL,NULL);
INSERT INTO "audit" VALUES(26,1798446493854043,'library','dead.exported','dead letters',NULL,NULL,'{"dead_letters": 1, "newest": "dlv_2rhycrzme5k80hm4kc285k7qmm", "oldest": "dlv_2rhycrzme5k80hm4kc285k7qmm", "asked": {"tenant": "acme", "handler": "mail", "state": "open"}}',X'674C40CD33EECBD24AE1A5E850E878C933E0B64CDCB9CE23C5F8B1DB7A02DAD5',NULL,NULL);
INSERT INTO "audit" VALUES(27,1798446494023291,'library','redrive.plan','rdr_1qxaz4n5h2g3nb14fhx9tz52vx','fixed',NULL,'{"digest": "6e42b1e8bb93fd5582af9091bc8610c29b9c5189602b1ddb379c2af3407a7248", "selected": 1, "rate": "10/s", "canary": 20}',X'9249C0B7C04EBDB42B83C93AB9B159DC8F060C175DC5C4F167CB36E7F54CA978',NULL,NULL);
INSERT INTO "audit" VALUES(28,1798446494023291,'library','redrive.start','rdr_1qxaz4n5h2g3nb14fhx9tz52vx','fixed',NULL,'{"digest": "6e42b1e8bb93fd5582af9091bc8610c29b9c5189602b1ddb379c2af3407a7248", "rate": "10/s"}',X'35ADFDD5BF6382236F4BF933EB297D76CF217DDAD707239BD00022931B897D5A',NULL,NULL);
INSERT INTO "audit" VALUES(29,1798446494040241,'library','deliveries.retried','dlv_11r2vmzhjackakp7cjce4z5w4c','fixed',NULL,'{"deliveries": 1, "selection": {"tenant": "acme", "handler": "mail", "dispositions": ["waiting"]}, "rate": "10/s"}',X'30561281B202A1A4272459FC9933D8BEB5F707FC44149962E8D13968F42DF7D2',NULL,NULL);
INSERT INTO "audit" VALUES(30,1798446494045903,'library','recovery.started','recovery ac8049b7dec71649','fixed',NULL,'{"selection": {"tenant": "acme", "handler": "mail"}, "retried": 1, "replay": "rdr_1qxaz4n5h2g3nb14fhx9tz52vx", "lifted": [], "breakers": [], "left_out": 0, "newly_dead": 0}',X'6A2C3D457098832A6AACF840428C1D8950E57DB15F196FD0E70BBC37CC1F13CE',NULL,NULL);
INSERT INTO "audit" VALUES(31,1798446494136385,'redrive','redrive.done','rdr_1qxaz4n5h2g3nb14fhx9tz52vx',NULL,NULL,'{"digest": "6e42b1e8bb93fd5582af9091bc8610c29b9c5189602b1ddb379c2af3407a7248", "selected": 1, "skipped": 0, "delivered": 1, "failed": 0}',X'01AE6557F92DCB61292D80D6E2256C2A4EC86A8CA39155C375EEBED2585CC505',NULL,NULL);
INSERT INTO "audit" VALUES(32,1798446494353481,'library','token.created','token batches',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-03-28T08:28:14.353481Z"}',X'9ABFF2D24A3F88870A8C704F5211368B54DA6E9BA97C1D4F87BE4F4C2F9815D4',NULL,NULL);
INSERT INTO "audit" VALUES(33,1798446494637691,'batches','batch.results_viewed','bch_3dsh7nngnjvh86r3rydx864xx9',NULL,NULL,NULL,X'A341856E88E234BE10F320BA950EE02B6F206A81E8E312F2B0926AB2AFF1164E','admin','api');
INSERT INTO "audit" VALUES(34,1798446494654464,'batches','batch.results_viewed','bch_3dsh7nngnjvh86r3rydx864xx9',NULL,NULL,NULL,X'1709524E3EFB0C4013B95B05AB5B72D9974E5A68C9AC169A63D5103401E02509','admin','api');
INSERT INTO "audit" VALUES(35,1798446494683837,'batches','batch.cancelled','bch_53t0n4bh1yg5y81c7skf1hgsra','wrong file','running','cancelled',X'C358EC7A1095EADEE1E085F43BCC6FEC9B777304BE9871E5FD7F6EC06CE5992D','admin','api');
INSERT INTO "audit" VALUES(36,1798446494924711,'library','token.created','token schedules',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-03-28T08:28:14.924711Z"}',X'C0675FA466A0CF99AE46E64DF56400CC3AEBA076FBD438AB53C63B07A0B31B1F',NULL,NULL);
INSERT INTO "audit" VALUES(37,1798446494942396,'schedules','schedule.created','schedule initech/leap day',NULL,NULL,'{"handler": "digest", "timing": "0 8 29 2 * Europe/Berlin", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 300000000}',X'C11B83A10D525B1F11640F43CA8FA7A9E5FAB3754953FE6C2D4C56ADB67BF9D5','admin','api');
INSERT INTO "audit" VALUES(38,1798446494952818,'schedules','schedule.paused','schedule initech/leap day','unpaid',NULL,NULL,X'87C0BBB99C07483A0008DD4B214EDF7F6D25A6381D9C07B850879C78B8BB0460','admin','api');
INSERT INTO "audit" VALUES(39,1798446494977232,'schedules','schedule.resumed','schedule initech/leap day',NULL,NULL,NULL,X'3003AED542A127989E89A1D896B256BC3141F837EA8392905F5F198570282511','admin','api');
INSERT INTO "audit" VALUES(40,1798446494994074,'schedules','schedule.removed','schedule initech/leap day',NULL,'{"handler": "digest", "timing": "0 8 29 2 * Europe/Berlin", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 300000000}',NULL,X'2712F0C476AC12D75D9C5389C9ADED025C791DFA2E41A33950D1A65C8CB7FBB5','admin','api');
INSERT INTO "audit" VALUES(41,1798446495160774,'library','token.created','token endpoints',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-03-28T08:28:15.160774Z"}',X'73F22C7C46EAC09D3294D8ECC4FF6191E9E446F1DE7EEDBBB78742E6B3CBE5CF',NULL,NULL);
INSERT INTO "audit" VALUES(42,1798446495180487,'endpoints','destination.add','dst_1bhp6eg00y5h93nd5hn35devzg',NULL,NULL,'{"url": "http://127.0.0.1:25777/...", "event_types": ["order.paid"], "policy": {"max_attempts": 12, "max_age": 259200000000, "base": 3600000000, "cap": 3600000000, "jitter": "none"}, "secrets": ["stored:secret-1"], "overrides": ["3xx=retryable", "400-409=retryable", "411-499=retryable"], "certificate": "retryable", "allow_http": true, "excerpt": 500, "signatures": ["standard", "svix", "stripe", "github", "netbox", "bearer"]}',X'E1134C6D92E611F77DDB11FAA773675FEB77E2CC5C82227811B5AD75E5FE07C0','admin','api');
INSERT INTO "audit" VALUES(43,1798446495250406,'endpoints','destination.change','dst_1bhp6eg00y5h93nd5hn35devzg',NULL,'{"event_types": ["order.paid"], "headers": []}','{"event_types": ["order.*"], "headers": ["X-Api-Key: stored:secret-2"]}',X'1B9A31900CA97EEDDC460C06975CB25B17681DC581D63C5D03B3FA48A6A42FBC','admin','api');
INSERT INTO "audit" VALUES(44,1798446495250406,'endpoints','endpoint.described','dst_1bhp6eg00y5h93nd5hn35devzg',NULL,NULL,NULL,X'7214D916598F666C24FE85CBBE81C0B24D8F01929D11CC5B53CD1C3068DFD599','admin','api');
INSERT INTO "audit" VALUES(45,1798446495561832,'endpoints','delivery.payload_viewed','dlv_2sa2b602qfppey1arysdyqwz7e',NULL,NULL,NULL,X'D58DDB30B2710F9B21716FBFC4D74A67EB1104018BDB8AAF6A9409D2301FCD20','admin','api');
INSERT INTO "audit" VALUES(46,1798446495576015,'endpoints','destination.change','dst_1bhp6eg00y5h93nd5hn35devzg',NULL,'{"secrets": ["stored:secret-1"]}','{"secrets": ["stored:secret-3"]}',X'16AE7EFF1866756A8CA41EB18300FBE4F715A1986FA7E3CD5BC251EFC2F5C2D1','admin','api');
INSERT INTO "audit" VALUES(47,1798446495588378,'endpoints','endpoint.secret_revealed','dst_1bhp6eg00y5h93nd5hn35devzg',NULL,NULL,NULL,X'8627A26D628FFAC51F38EE7A0077A61C230D55DD7B343BAAAF77F14E227E6018','admin','api');
INSERT INTO "audit" VALUES(48,1798446495597420,'endpoints','destination.add','dst_4mt9f321r7s1x6qcxexfp6ab80',NULL,NULL,'{"url": "http://127.0.0.1:25777/...", "event_types": ["order.paid"], "policy": {"max_attempts": 12, "max_age": 259200000000, "base": 3600000000, "cap": 3600000000, "jitter": "none"}, "secrets": ["stored:secret-1"], "overrides": ["3xx=retryable", "400-409=retryable", "411-499=retryable"], "certificate": "retryable", "allow_http": true, "excerpt": 500}',X'ABA6ECE7C5F5C06DDF753D598F1DE159C9AFBB558F416E479AA516A6A4089D61','admin','api');
INSERT INTO "audit" VALUES(49,1798446495614508,'endpoints','endpoint.resend','dst_1bhp6eg00y5h93nd5hn35devzg',NULL,'delivered','{"delivery": "dlv_2sa2b602qfppey1arysdyqwz7e", "sent_as": "dlv_11afgaetqqsxt2pydrhgqn46fr"}',X'100886EC430388971455E28326C2AA10A89C86D100584C45EAC21CCE2074B87F','admin','api');
INSERT INTO "audit" VALUES(50,1798446495633430,'endpoints','endpoint.example','dst_1bhp6eg00y5h93nd5hn35devzg',NULL,NULL,'{"delivery": "dlv_15yp092ehem4f3vdd87pf2g1s4", "event_type": "order.paid"}',X'C18DF0AB13B3B26161CD9DE40860D67F541A187D97734E19049D5C9C6244CCF1','admin','api');
INSERT INTO "audit" VALUES(51,1798446495710510,'redrive','destination.disable','dst_4mt9f321r7s1x6qcxexfp6ab80','410 Gone','enabled','disabled',X'05EBFC4DA216FC165B12D86D291C0F7990288CD88481C6F6C23E637867AB1687',NULL,NULL);
INSERT INTO "audit" VALUES(52,1798446495800881,'endpoints','destination.remove','dst_4mt9f321r7s1x6qcxexfp6ab80','removed through the endpoints API','{"name": "endpoint-xexfp6ab80"}','{"name": "endpoint-xexfp6ab80~removed"}',X'6BDA7104D0A40560BB83A9CCFB068ED42F53E73A30420390D64B202CED878E67','admin','api');
INSERT INTO "audit" VALUES(53,1798446495824844,'endpoints','endpoint.recover','dst_1bhp6eg00y5h93nd5hn35devzg',NULL,NULL,'{"retried": 0, "replayed": 0}',X'ECB01717850DCA40C52F32DC0A8DCEF21B5C4162FF09BD5091F052258503AC27','admin','api');
INSERT INTO "audit" VALUES(54,1798446495833365,'endpoints','destination.disable','dst_1bhp6eg00y5h93nd5hn35devzg','disabled through the endpoints API','enabled','disabled',X'ECFF827268133D173F4EC5C195022C25A3CBC576DF2B87E16C7E55D1468B93E4','admin','api');
INSERT INTO "audit" VALUES(55,1798446495846077,'endpoints','destination.enable','dst_1bhp6eg00y5h93nd5hn35devzg','enabled through the endpoints API','disabled','enabled',X'C0EA1BA351130A0177C4C29F5E7443272B2F0038004C08706AD147A49786BA6D','admin','api');
INSERT INTO "audit" VALUES(56,1798446495858773,'endpoints','event.payload_erased','evt_38c0qbt1chjgy3bhq2y4vh7nz9',NULL,NULL,NULL,X'34C5AA245ACCDD61EDC6DEEBAA62BA29870F2C774B1514BCE3EE22F067C0BB1C','admin','api');
INSERT INTO "audit" VALUES(57,1798446496045024,'library','token.created','token failures',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-03-28T08:28:16.045024Z"}',X'E2A0F2D57F0E189DD091AD6B6361F9454E515ACE6613A56532FD284BADF5C39F',NULL,NULL);
INSERT INTO "audit" VALUES(58,1798446496271968,'failures','dead.exported','dead letters',NULL,NULL,'{"dead_letters": 1, "newest": "dlv_13p5g1cht7mwh2y9r8kjrkee96", "oldest": "dlv_13p5g1cht7mwh2y9r8kjrkee96", "asked": {"tenant": "initech", "handler": "mail", "state": "open"}}',X'2114D648B0EF12A6CFBDC73955BF2624CBF802A02DAA85915A5667349B180324','admin','api');
INSERT INTO "audit" VALUES(59,1798446496479152,'failures','redrive.plan','rdr_3zqf5ypzdzhc8tbqbvenwkc5q0','fixed',NULL,'{"digest": "cb3f870ca1cb39b321363413d10478f43bd3103236ec01799aac5f58b5e3d8ba", "selected": 1, "rate": "10/s", "canary": 20}',X'7FCE30E7DC2982691A94F65656BDB4525A02F5627FB7641A881524F3EF2ADA9A','admin','api');
INSERT INTO "audit" VALUES(60,1798446496479152,'failures','redrive.start','rdr_3zqf5ypzdzhc8tbqbvenwkc5q0','fixed',NULL,'{"digest": "cb3f870ca1cb39b321363413d10478f43bd3103236ec01799aac5f58b5e3d8ba", "rate": "10/s"}',X'A5F3789083F90A06F6F1FE32B09E56D81B6AF373106C03966016AE8B03ACA6D7','admin','api');
INSERT INTO "audit" VALUES(61,1798446496495060,'failures','deliveries.retried','dlv_17vgg7n7709rvt93j09pnd34sf','fixed',NULL,'{"deliveries": 1, "selection": {"tenant": "initech", "handler": "mail", "dispositions": ["waiting"]}, "rate": "10/s"}',X'E1939220DC94925D94D8A776DD3B6A8342C8B4B8CF642CAD34BC6143248778C2','admin','api');
INSERT INTO "audit" VALUES(62,1798446496498312,'failures','recovery.started','recovery 095a2c560d90ade4','fixed',NULL,'{"selection": {"tenant": "initech", "handler": "mail"}, "retried": 1, "replay": "rdr_3zqf5ypzdzhc8tbqbvenwkc5q0", "lifted": [], "breakers": [], "left_out": 0, "newly_dead": 0}',X'F06F3ED405F8A123F90855B1614113EAA9509EBDF57ACFD6AD6FF683EE71AC1B','admin','api');
INSERT INTO "audit" VALUES(63,1798446496595014,'redrive','redrive.done','rdr_3zqf5ypzdzhc8tbqbvenwkc5q0',NULL,NULL,'{"digest": "cb3f870ca1cb39b321363413d10478f43bd3103236ec01799aac5f58b5e3d8ba", "selected": 1, "skipped": 0, "delivered": 1, "failed": 0}',X'0C911E0380ECE2DD62F52DAABE015CAC63B8142278D9C242921E7CE3DFC33562',NULL,NULL);
INSERT INTO "audit" VALUES(64,1798446497404185,'ann','sweep.run','sweep notes:2026-01-01T00:00Z',NULL,NULL,NULL,X'61A7B20A2FB5244FE520C8DE63E4BA1EB4A8072A0B7F520A5F0B9A3C3F5B5ABF','admin','cli');
INSERT INTO "audit" VALUES(65,1798446498021389,'ann','sweep.run','sweep uploads:2026-01-01T00:00Z',NULL,NULL,NULL,X'309B63BC7470066FA545F65919ED16B6BDA1C825E2B450EE5B036F71C4D66282','admin','cli');
INSERT INTO "audit" VALUES(66,1798446498616234,'ann','delivery.metadata_viewed','dlv_02s6bhy39q7db0kffg0wkrz6qn',NULL,NULL,NULL,X'F8D4279F86902CC1EEF5312B13AC48F2487157A94A55644EAD63C7B457E195BB','admin','cli');
INSERT INTO "audit" VALUES(67,1798446499680937,'ann','sweep.restore','sweep notes:2026-01-01T00:00Z','mistake',NULL,'{"tenants": ["acme"], "discard_dropped_columns": false, "allow_cross_tenant": false}',X'7805D2A66E69D7D50DE3E90161167973E7126255CED6DDFF1345F69884C70011','admin','cli');
INSERT INTO "audit" VALUES(68,1798446499767711,'ann','sweep.restored','sweep notes:2026-01-01T00:00Z','mistake',NULL,'{"tenants": ["acme"], "restored": 1, "rows": {"note": 1}, "conflicted": 0}',X'E5B15B6F1A774ED2CD1149C8D05576C0F0FB742174AF6C6F250570FF9AEC7365','admin','cli');
INSERT INTO "audit" VALUES(69,1798446499967142,'ann','sweep.exported','sweep notes:2026-01-01T00:00Z',NULL,NULL,'{"tenants": ["globex"]}',X'622E4E020C7FAB0A74DACB9A2710DCD7BD605AB8523220B66D06CC32D20429B6','admin','cli');
INSERT INTO "audit" VALUES(70,1798446500197368,'library','sweep.exported','sweep notes:2026-01-01T00:00Z',NULL,NULL,'{"tenants": null}',X'419ED3E70DFFD23D21FA755F2473FF558CCAC09C824B3F0CA1A913D01D5580E7',NULL,NULL);
INSERT INTO "audit" VALUES(71,1798446502324479,'ann','dead.exported','dead letters',NULL,NULL,'{"dead_letters": 1, "newest": "dlv_65wmqd71c7g69p59dsfbfe8571", "oldest": "dlv_65wmqd71c7g69p59dsfbfe8571", "asked": {"handler": "step", "state": "open"}}',X'3414B5E9FD616EF2165E66C1C71CEA395D69D94422DF0E740116DFB1C49793A1','admin','cli');
INSERT INTO "audit" VALUES(72,1798446502481054,'ann','redrive.plan','rdr_3rdz0agrkm3jvwx21wmj80324g','fixed',NULL,'{"digest": "67ca01b8644ad10771538536646fb5464799dc43d1b15c97454cabe471cd6bc0", "selected": 1, "rate": "10/s", "canary": 20}',X'59B242DC03C69DB07364834864F29AD794E2AE2C6859108AFC2F7ED5A89AF4DA','admin','cli');
INSERT INTO "audit" VALUES(73,1798446503041093,'ann','redrive.reject','rdr_3rdz0agrkm3jvwx21wmj80324g','early',NULL,'{"digest": "67ca01b8644ad10771538536646fb5464799dc43d1b15c97454cabe471cd6bc0"}',X'C100A437C03EE9DE16DD660D528226C3F530A025EDEE6BD36239C0D0E6B1B66E','admin','cli');
INSERT INTO "audit" VALUES(74,1798446503405218,'library','schedule.created','schedule globex/hourly digest',NULL,NULL,'{"handler": "digest", "timing": "every 1h", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 0}',X'73581755EC04BA271FB548E64C34817DD807DA9A4CE472A012749ACC2691D6E9',NULL,NULL);
INSERT INTO "audit" VALUES(75,1798446503407663,'library','schedule.created','schedule globex/paused digest',NULL,NULL,'{"handler": "digest", "timing": "every 1h", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 0}',X'002AD5520392DA4EFDA506C9263976DFD7A1D5B2A497059E63CA0B3BF7D96D80',NULL,NULL);
INSERT INTO "audit" VALUES(76,1798446503408756,'library','schedule.paused','schedule globex/paused digest','unpaid',NULL,NULL,X'0B281C257ED9F84D58E8FA1E16A646CC7C7AC64C9DCF9F012DE6226EACC13D42',NULL,NULL);
INSERT INTO "audit" VALUES(77,1798446503417796,'library','destination.change','dst_6rgmree5b42p7a435w7qk91gch',NULL,'{"secrets": ["stored:secret-1"]}','{"secrets": ["stored:secret-3", "stored:secret-1 until 2026-12-29T08:28:23.417796Z"]}',X'5513CACD277C9D428C9BB51C0CCF300E5FB2615F649E7B2C9133E8D54861DA05',NULL,NULL);
INSERT INTO "audit" VALUES(78,1798446503458925,'library','token.created','token globex-api',NULL,NULL,'{"role": "customer", "tenants": ["globex"], "event_types": null, "expires_at": "2027-03-28T08:28:23.458925Z"}',X'3C9CE5E5A8C9C4EE0A3D8ADFDED3042564BA55F5D43DDD6BD87E8A57FA995C6A',NULL,NULL);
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
INSERT INTO "batch" VALUES(1,X'376ED58FA0D8F0530B9AF7DB48E7A70A','acme','7','parse',X'888F6A9EFCB33A94F92AF90994F09A85C157DA16C77346D88DE69BD8E5DE460E',1798446491824745,1798446492000762,1798446492000762,NULL,NULL,NULL,1798446492000762,'[0, 0, 3, 0, 0]',NULL);
INSERT INTO "batch" VALUES(2,X'6C570CF6E9F6FF5C4BAFE8BFE3C53AE5','acme','8','parse',X'3795763CCE2B662AC2858E2A3851BEB4E6E8021655733228F80FD76DCDD395D5',1798446492063806,1798446492080144,NULL,1798446492067666,'library','wrong file',1798446492080144,'[0, 0, 0, 0, 1]',NULL);
INSERT INTO "batch" VALUES(3,X'6DCC4F5AC2B2DC506C0F1E6F506277A9','initech','7','parse',X'888F6A9EFCB33A94F92AF90994F09A85C157DA16C77346D88DE69BD8E5DE460E',1798446494386843,1798446494577097,1798446494577097,NULL,NULL,NULL,1798446494577097,'[0, 0, 3, 0, 0]',NULL);
INSERT INTO "batch" VALUES(4,X'A3D02A45C43E817C80B0F99BC318670A','initech','8','parse',X'3795763CCE2B662AC2858E2A3851BEB4E6E8021655733228F80FD76DCDD395D5',1798446494675606,1798446494693106,NULL,1798446494683837,'batches','wrong file',1798446494693106,'[0, 0, 0, 0, 1]',NULL);
INSERT INTO "batch" VALUES(5,X'11FA2F510394E5D13C3D22280047E828','globex','9','parse',X'8A0F113409A04F425FB64CDF9A0F7E9584B79A70974765306DF9AA38AD5F590C',1798446500895151,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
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
INSERT INTO "batch_callback" VALUES(1,'on_success','report',NULL,1798446492000762,9,X'01A2BBC3A8A8A0045E63AED986FA776F');
INSERT INTO "batch_callback" VALUES(2,'on_complete','report',NULL,1798446492080144,11,X'01A2BBC3A99FB5907F432A0B5F49F477');
INSERT INTO "batch_callback" VALUES(3,'on_success','report',NULL,1798446494577097,22,X'51AB6E1EBFE08393CEA0683A7BD3EE8B');
INSERT INTO "batch_callback" VALUES(4,'on_complete','report',NULL,1798446494693106,24,X'204CB8B3D5A7619D1E9FE6B4EF706D61');
INSERT INTO "batch_callback" VALUES(5,'on_success','report','{"type":"EnqueueRequest","request":{"path":"library","producer":"shop-host:28818","items":[{"delivery_id":"AaK7w8wcEYNqL8XWX8EaTg==","handler":"report","tenant":"globex","destination":"","policy":"{\"base\":3600000000,\"cap\":3600000000,\"factor\":2.0,\"floor\":0,\"jitter\":\"none\",\"max_age\":172800000000,\"max_attempts\":24,\"on_unknown\":\"retry\",\"retry_after_cap\":86400000000}","payload_hash":"etaiWIBGsGzUOST+e3pLiE7q/oM1zmSCg/EU77h0Qjs=","payload":"eyJsYWJlbCI6InN1Y2Nlc3MifQ==","key_text":"01a2bbc3cc1c11836a2fc5d65fc11a4e"}]}}',NULL,NULL,NULL);
INSERT INTO "batch_callback" VALUES(5,'on_complete','report','{"type":"EnqueueRequest","request":{"path":"library","producer":"shop-host:28818","items":[{"delivery_id":"AaK7w8wd1aolZkeGUcPGcw==","handler":"report","tenant":"globex","destination":"","policy":"{\"base\":3600000000,\"cap\":3600000000,\"factor\":2.0,\"floor\":0,\"jitter\":\"none\",\"max_age\":172800000000,\"max_attempts\":24,\"on_unknown\":\"retry\",\"retry_after_cap\":86400000000}","payload_hash":"WGM6wMwZ3lm2UczTUL+fnnhRoPsv+eqgkOy2IolQMBE=","payload":"eyJsYWJlbCI6ImNvbXBsZXRlIn0=","key_text":"01a2bbc3cc1dd5aa2566478651c3c673"}]}}',NULL,NULL,NULL);
CREATE TABLE batch_member (
  batch       INTEGER NOT NULL,
  member      INTEGER NOT NULL PRIMARY KEY,  -- the order of the results
  seq         INTEGER NOT NULL,
  delivery_id BLOB    NOT NULL,
  handler     TEXT    NOT NULL,
  disposition INTEGER,  -- this and the next two are copied here when retention deletes the delivery, or set by a late success
  value       TEXT,
  omitted     TEXT,
  UNIQUE (seq, batch)
) STRICT;
INSERT INTO "batch_member" VALUES(1,1,6,X'D82C1415F43FE55164A6109E7ED1DEF6','parse',NULL,NULL,NULL);
INSERT INTO "batch_member" VALUES(1,2,7,X'8A2C0AAAE7B0CB1E0B9AE6608CE86EA1','parse',NULL,NULL,NULL);
INSERT INTO "batch_member" VALUES(1,3,8,X'12D291F3DD06C5762723D21F9A437559','parse',NULL,NULL,NULL);
INSERT INTO "batch_member" VALUES(2,4,10,X'D402B42082A0E47D0AA53ED715633040','parse',NULL,NULL,NULL);
INSERT INTO "batch_member" VALUES(3,5,19,X'A0D9B7398A23CCFB9676FA75857BD877','parse',NULL,NULL,NULL);
INSERT INTO "batch_member" VALUES(3,6,20,X'0437DCC3F34309077C77081CD73C9CE1','parse',NULL,NULL,NULL);
INSERT INTO "batch_member" VALUES(3,7,21,X'93C5D043906B3F7422522CCC4A48EAC5','parse',NULL,NULL,NULL);
INSERT INTO "batch_member" VALUES(4,8,23,X'F0338916CD50C22C1B07649B4EAAC94A','parse',NULL,NULL,NULL);
INSERT INTO "batch_member" VALUES(5,9,44,X'9EB59F90CCFE12FA53B9E4EBA9C5C07D','parse',NULL,NULL,NULL);
INSERT INTO "batch_member" VALUES(5,10,45,X'60AECE3A96F2E775FCD192EC1A06836F','parse',NULL,NULL,NULL);
CREATE TABLE batch_watch (
  batch  INTEGER NOT NULL PRIMARY KEY,
  awaits INTEGER NOT NULL,  -- 0 the member's end, 1 its replay, 2 the cancellation of all members
  seq    INTEGER NOT NULL
) STRICT;
INSERT INTO "batch_watch" VALUES(5,0,45);
CREATE TABLE breaker_window (
  destination TEXT    NOT NULL PRIMARY KEY,
  from_at     INTEGER NOT NULL,
  succeeded   INTEGER NOT NULL,
  failed      INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO "breaker_window" VALUES('dst_6rgmree5b42p7a435w7qk91gch',1798446501351851,0,1);
CREATE TABLE clock (
  one INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  now INTEGER NOT NULL
) STRICT;
INSERT INTO "clock" VALUES(1,1798446503458925);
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
INSERT INTO "dead_letter" VALUES(1,15,0,'discarded','webhook','acme',NULL,'dst_4p0pyk385jq2m3ptxfm829efae','permanent','gone',1,1798446492923239,1798446492947234,0,3982461179555021812,1798446492947234);
INSERT INTO "dead_letter" VALUES(2,18,0,'redriven','mail','acme',NULL,'','permanent','handler_error',1,1798446493758820,1798446493765974,0,8650037798731186029,1798446493765974);
INSERT INTO "dead_letter" VALUES(3,28,0,'discarded','webhook','initech',NULL,'dst_4mt9f321r7s1x6qcxexfp6ab80','permanent','gone',1,1798446495700286,1798446495720931,0,3982461179555021812,1798446495720931);
INSERT INTO "dead_letter" VALUES(4,31,0,'redriven','mail','initech',NULL,'','permanent','handler_error',1,1798446496161728,1798446496172337,0,8650037798731186029,1798446496172337);
INSERT INTO "dead_letter" VALUES(5,39,0,'open','step','globex',NULL,'','permanent','rejected',1,1798446501189787,1798446501202588,0,8650037798731186029,1798446501202588);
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
INSERT INTO "delivery" VALUES(1,X'F005D2381216A11596B70C6580017D69','digest','globex',NULL,'','schedule/trial:2026-01-01T01:00Z',NULL,X'7B22647565223A22323032362D30312D30315430313A30305A222C22726563697069656E74223A22747269616C227D','application/json',1,8650037798731186029,24,1767403800000000,1767231000000000,1767229200000000,0,NULL,NULL);
INSERT INTO "delivery" VALUES(2,X'64022B4597A885C77AE144AD1F5E29F1','step','acme',NULL,'','ship',NULL,X'7B226E616D65223A2273686970227D','application/json',1,8650037798731186029,24,1798619291362823,1798446491362823,1798446491362823,0,NULL,NULL);
INSERT INTO "delivery" VALUES(3,X'B34AB03B83048B013990BC4DF395989F','step','acme',NULL,'','pack',NULL,X'7B226E616D65223A227061636B227D','application/json',1,8650037798731186029,24,1798619291371958,1798446491371958,1798446491371958,0,NULL,NULL);
INSERT INTO "delivery" VALUES(4,X'7224F6A78CDE52806421A42D7C9E6AD0','step','acme',NULL,'','pick',NULL,X'7B226E616D65223A227069636B227D','application/json',1,8650037798731186029,24,1798619291377258,1798446491377258,1798446491377258,0,NULL,NULL);
INSERT INTO "delivery" VALUES(5,X'A64EC94D68B665582138970C8FCCA334','render','acme',NULL,'','typed',NULL,X'7B222A2A223A5B227479706573222C7B2276616C7565223A7B2235223A5B22696E74222C7B2230223A22646563696D616C222C2231223A226279746573227D5D2C22647565223A2264617465222C226964223A2275756964227D7D5D2C2276616C7565223A7B2235223A5B22312E3530222C225F773D3D225D2C22647565223A22323032372D30332D3031222C226964223A2230303030303030302D303030302D303030302D303030302D303030303030303030303037227D7D','application/json',1,8650037798731186029,24,1798619291383717,1798446491383717,1798446491383717,0,NULL,NULL);
INSERT INTO "delivery" VALUES(6,X'D82C1415F43FE55164A6109E7ED1DEF6','parse','acme',NULL,'','a.csv',NULL,X'7B2270617468223A22612E637376227D','application/json',1,8650037798731186029,24,1798619291824745,1798446491824745,1798446491824745,0,NULL,NULL);
INSERT INTO "delivery" VALUES(7,X'8A2C0AAAE7B0CB1E0B9AE6608CE86EA1','parse','acme',NULL,'','bb.csv',NULL,X'7B2270617468223A2262622E637376227D','application/json',1,8650037798731186029,24,1798619291824745,1798446491824745,1798446491824745,0,NULL,NULL);
INSERT INTO "delivery" VALUES(8,X'12D291F3DD06C5762723D21F9A437559','parse','acme',NULL,'','ccc.csv',NULL,X'7B2270617468223A226363632E637376227D','application/json',1,8650037798731186029,24,1798619291845226,1798446491845226,1798446491845226,0,NULL,NULL);
INSERT INTO "delivery" VALUES(9,X'01A2BBC3A8A8A0045E63AED986FA776F','report','acme',NULL,'','01a2bbc3a8a8a0045e63aed986fa776f',NULL,X'7B226C6162656C223A2273756363657373227D','application/json',1,8650037798731186029,24,1798619292000762,1798446492000762,1798446492000762,0,NULL,NULL);
INSERT INTO "delivery" VALUES(10,X'D402B42082A0E47D0AA53ED715633040','parse','acme',NULL,'','wrong',NULL,X'7B2270617468223A2277726F6E672E637376227D','application/json',1,8650037798731186029,24,1798619292063806,1798446492063806,1798446492063806,0,NULL,NULL);
INSERT INTO "delivery" VALUES(11,X'01A2BBC3A99FB5907F432A0B5F49F477','report','acme',NULL,'','01a2bbc3a99fb5907f432a0b5f49f477',NULL,X'7B226C6162656C223A22636F6D706C657465227D','application/json',1,8650037798731186029,24,1798619292080144,1798446492080144,1798446492080144,0,NULL,NULL);
INSERT INTO "delivery" VALUES(12,X'F9676C219BE323998CE2FE5D5F70058D','webhook','acme',NULL,'dst_2je26d8t8wavffy20x94d2erw0','1',1,NULL,'application/json',1,3982461179555021812,12,1798705692612674,1798446492612674,1798446492612674,0,NULL,NULL);
INSERT INTO "delivery" VALUES(13,X'7FEF9381ECA13B07223B8D54B82AD668','webhook','acme',NULL,'dst_2je26d8t8wavffy20x94d2erw0','1',1,NULL,'application/json',1,3971754136231306559,3,1798705692849788,1798446492849788,1798446492849788,0,NULL,NULL);
INSERT INTO "delivery" VALUES(14,X'E31EB037553456FB3F7C816B57CFFCDA','webhook','acme',NULL,'dst_2je26d8t8wavffy20x94d2erw0','redrive/example/833c73b5a79a937dc878aaec5278dfbb',2,NULL,'application/json',1,3982461179555021812,12,1798705692862780,1798446492862780,1798446492862780,0,NULL,NULL);
INSERT INTO "delivery" VALUES(15,X'572FA08CA626DCC39BFEE603D7FA7B28','webhook','acme',NULL,'dst_4p0pyk385jq2m3ptxfm829efae','2',3,NULL,'application/json',1,3982461179555021812,12,1798705692868350,1798446492868350,1798446492868350,0,NULL,NULL);
INSERT INTO "delivery" VALUES(16,X'01A2BBC3AD3672B61AF33B9F8671DFE2','endpoint-health','acme',NULL,'','01a2bbc3ad3672b61af33b9f8671dfe2',NULL,X'7B22656E64706F696E745F6964223A226473745F34703070796B3338356A71326D33707478666D38323965666165222C226661696C696E675F73696E6365223A22323032362D31322D32385430383A32383A31322E3937313038385A222C22726561736F6E223A22676F6E65222C22737461747573223A2264697361626C6564222C2274656E616E74223A2261636D65222C2275726C223A22687474703A2F2F3132372E302E302E313A32353737372F7374617475732F343130227D','application/json',1,8650037798731186029,24,1798619292980858,1798446492980858,1798446492980858,0,NULL,NULL);
INSERT INTO "delivery" VALUES(17,X'21C0B74FC64A64D53B1D926389F2F08C','mail','acme',NULL,'','ada@example.com',NULL,X'7B2261646472657373223A22616461406578616D706C652E636F6D227D','application/json',1,8650037798731186029,24,1798619293650127,1798446493650127,1798446493650127,0,NULL,NULL);
INSERT INTO "delivery" VALUES(18,X'588F998FD1C59A011A126C120B33DE94','mail','acme',NULL,'','nobody',NULL,X'7B2261646472657373223A226E6F626F6479227D','application/json',1,8650037798731186029,24,1798619293658647,1798446493658647,1798446493658647,0,NULL,NULL);
INSERT INTO "delivery" VALUES(19,X'A0D9B7398A23CCFB9676FA75857BD877','parse','initech',NULL,'','a.csv',NULL,X'7B2270617468223A22612E637376227D','application/json',1,8650037798731186029,24,1798619294386843,1798446494386843,1798446494386843,0,NULL,NULL);
INSERT INTO "delivery" VALUES(20,X'0437DCC3F34309077C77081CD73C9CE1','parse','initech',NULL,'','bb.csv',NULL,X'7B2270617468223A2262622E637376227D','application/json',1,8650037798731186029,24,1798619294386843,1798446494386843,1798446494386843,0,NULL,NULL);
INSERT INTO "delivery" VALUES(21,X'93C5D043906B3F7422522CCC4A48EAC5','parse','initech',NULL,'','ccc.csv',NULL,X'7B2270617468223A226363632E637376227D','application/json',1,8650037798731186029,24,1798619294419601,1798446494419601,1798446494419601,0,NULL,NULL);
INSERT INTO "delivery" VALUES(22,X'51AB6E1EBFE08393CEA0683A7BD3EE8B','report','initech',NULL,'','redrive/unique/3821e01d735ef25b2f1c1bf2af1244a2',NULL,X'7B226C6162656C223A2273756363657373227D','application/json',1,8650037798731186029,24,1798619294577097,1798446494577097,1798446494577097,0,NULL,NULL);
INSERT INTO "delivery" VALUES(23,X'F0338916CD50C22C1B07649B4EAAC94A','parse','initech',NULL,'','wrong',NULL,X'7B2270617468223A2277726F6E672E637376227D','application/json',1,8650037798731186029,24,1798619294675606,1798446494675606,1798446494675606,0,NULL,NULL);
INSERT INTO "delivery" VALUES(24,X'204CB8B3D5A7619D1E9FE6B4EF706D61','report','initech',NULL,'','redrive/unique/a276687d6e94846f90bb63c01c660ae5',NULL,X'7B226C6162656C223A22636F6D706C657465227D','application/json',1,8650037798731186029,24,1798619294693106,1798446494693106,1798446494693106,0,NULL,NULL);
INSERT INTO "delivery" VALUES(25,X'595096600AEFB59DE0AB1ECB7D7E7CEE','webhook','initech',NULL,'dst_1bhp6eg00y5h93nd5hn35devzg','1',4,NULL,'application/json',1,3982461179555021812,12,1798705695264708,1798446495264708,1798446495264708,0,NULL,NULL);
INSERT INTO "delivery" VALUES(26,X'2153E0A76AF7CF742B79B88C2F5219F8','webhook','initech',NULL,'dst_1bhp6eg00y5h93nd5hn35devzg','1',4,NULL,'application/json',1,3971754136231306559,3,1798705695614508,1798446495614508,1798446495614508,0,NULL,NULL);
INSERT INTO "delivery" VALUES(27,X'25F580913A2EA11E3DB5A83D9E280724','webhook','initech',NULL,'dst_1bhp6eg00y5h93nd5hn35devzg','redrive/example/0ee9bd52f981f3085cbdbe955a38006c',5,NULL,'application/json',1,3982461179555021812,12,1798705695633430,1798446495633430,1798446495633430,0,NULL,NULL);
INSERT INTO "delivery" VALUES(28,X'407F851D526E7612CBCDF16A715A4156','webhook','initech',NULL,'dst_4mt9f321r7s1x6qcxexfp6ab80','2',6,NULL,'application/json',1,3982461179555021812,12,1798705695643814,1798446495643814,1798446495643814,0,NULL,NULL);
INSERT INTO "delivery" VALUES(29,X'01A2BBC3B807191F98BA9691FE33F6F8','endpoint-health','initech',NULL,'','01a2bbc3b807191f98ba9691fe33f6f8',NULL,X'7B22656E64706F696E745F6964223A226473745F346D743966333231723773317836716378657866703661623830222C226661696C696E675F73696E6365223A22323032362D31322D32385430383A32383A31352E3734313034365A222C22726561736F6E223A22676F6E65222C22737461747573223A2264697361626C6564222C2274656E616E74223A22696E6974656368222C2275726C223A22687474703A2F2F3132372E302E302E313A32353737372F7374617475732F343130227D','application/json',1,8650037798731186029,24,1798619295749564,1798446495749564,1798446495749564,0,NULL,NULL);
INSERT INTO "delivery" VALUES(30,X'27DC207A9CE04E37A48E404DAAD1932F','mail','initech',NULL,'','ada@example.com',NULL,X'7B2261646472657373223A22616461406578616D706C652E636F6D227D','application/json',1,8650037798731186029,24,1798619296055705,1798446496055705,1798446496055705,0,NULL,NULL);
INSERT INTO "delivery" VALUES(31,X'23B160164747A7222F27089CB1373926','mail','initech',NULL,'','nobody',NULL,X'7B2261646472657373223A226E6F626F6479227D','application/json',1,8650037798731186029,24,1798619296063106,1798446496063106,1798446496063106,0,NULL,NULL);
INSERT INTO "delivery" VALUES(32,X'5E4E57FBB386FDD9556C7A772B881EDD','cleanup','acme',NULL,'notes','notes:2026-01-01T00:00Z/1',NULL,X'7B22706F6C696379223A226E6F746573222C227377656570223A226E6F7465733A323032362D30312D30315430303A30305A227D','application/json',1,4976925758179121961,5,1829982497463579,1798446497463579,1798446497463579,0,NULL,NULL);
INSERT INTO "delivery" VALUES(33,X'99D6224D6322A14100F1D727061444DE','cleanup','globex',NULL,'notes','notes:2026-01-01T00:00Z/2',NULL,X'7B22706F6C696379223A226E6F746573222C227377656570223A226E6F7465733A323032362D30312D30315430303A30305A227D','application/json',1,4976925758179121961,5,1829982497463579,1798446497463579,1798446497463579,0,NULL,NULL);
INSERT INTO "delivery" VALUES(34,X'235681590270C6410054534F68A25CD2','cleanup','acme',NULL,'uploads','uploads:2026-01-01T00:00Z/1',NULL,X'7B22706F6C696379223A2275706C6F616473222C227377656570223A2275706C6F6164733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1829982498098369,1798446498098369,1798446498098369,0,NULL,NULL);
INSERT INTO "delivery" VALUES(35,X'CC53BCA16E2841011212F59761EEB264','cleanup','globex',NULL,'uploads','uploads:2026-01-01T00:00Z/2',NULL,X'7B22706F6C696379223A2275706C6F616473222C227377656570223A2275706C6F6164733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1829982498098369,1798446498098369,1798446498098369,0,NULL,NULL);
INSERT INTO "delivery" VALUES(36,X'02C9971F0D373B5609BDF007278F9AF5','step','default',NULL,'','cli',NULL,X'7B226E616D65223A22636C69227D','application/json',1,8650037798731186029,24,1798619298422727,1798446498422727,1798446498422727,0,NULL,NULL);
INSERT INTO "delivery" VALUES(37,X'AA281E7AFF41EDFBC6920F74AC7B7CFC','remove-file','globex',NULL,'','uploads:2026-01-01T00:00Z/ee1e1ac8225b27fb3edbdd5073e064b5/1',NULL,X'7B2270617468223A22322E747874227D','application/json',1,8650037798731186029,24,1798619299369765,1798446499369765,1798446499369765,0,NULL,NULL);
INSERT INTO "delivery" VALUES(38,X'5BC9BBDE0D71DF178303F95FC9E2F3B9','remove-file','acme',NULL,'','uploads:2026-01-01T00:00Z/62a4344608c88d6e033966aa4eb3d295/1',NULL,X'7B2270617468223A22312E747874227D','application/json',1,8650037798731186029,24,1798619299386356,1798446499386356,1798446499386356,0,NULL,NULL);
INSERT INTO "delivery" VALUES(39,X'C5E52ED38587819362A5B97ADEE414E1','step','globex',NULL,'','charge',NULL,X'7B226E616D65223A22636861726765227D','application/json',1,8650037798731186029,24,1798619300861963,1798446500861963,1798446500861963,0,NULL,NULL);
INSERT INTO "delivery" VALUES(40,X'56293774643C33F7E05BCBF61E3C24CC','step','globex',NULL,'','invoice',NULL,X'7B226E616D65223A22696E766F696365227D','application/json',1,8650037798731186029,24,1798619300872646,1798446500872646,1798446500872646,0,NULL,NULL);
INSERT INTO "delivery" VALUES(41,X'9A5B3A15220E0A906B87842FEBEA9A3F','step','globex',NULL,'','thank',NULL,X'7B226E616D65223A227468616E6B227D','application/json',1,8650037798731186029,24,1798619300876436,1798446500876436,1798446500876436,0,NULL,NULL);
INSERT INTO "delivery" VALUES(42,X'ADAFBF74B0CC501E282908CAB8B2FA4F','mail','globex',NULL,'','retrying',NULL,X'7B2261646472657373223A22616461406578616D706C652E636F6D227D','application/json',1,8650037798731186029,24,1798619300879728,1798446500879728,1798446500879728,0,NULL,NULL);
INSERT INTO "delivery" VALUES(43,X'E7E213429FB7AEE7C34F1CA78194B2FC','webhook','globex',NULL,'dst_6rgmree5b42p7a435w7qk91gch','3',7,NULL,'application/json',1,3982461179555021812,12,1798705700883857,1798446500883857,1798446500883857,0,NULL,NULL);
INSERT INTO "delivery" VALUES(44,X'9EB59F90CCFE12FA53B9E4EBA9C5C07D','parse','globex',NULL,'','now',NULL,X'7B2270617468223A22612E637376227D','application/json',1,8650037798731186029,24,1798619300895151,1798446500895151,1798446500895151,0,NULL,NULL);
INSERT INTO "delivery" VALUES(45,X'60AECE3A96F2E775FCD192EC1A06836F','parse','globex',NULL,'','later',NULL,X'7B2270617468223A2262622E637376227D','application/json',1,8650037798731186029,24,1798622900895151,1798446500895151,1798450100895151,0,NULL,NULL);
INSERT INTO "delivery" VALUES(46,X'FE22DEDC92503904F0C730BAFC05763B','step','globex',NULL,'','count',NULL,X'7B226E616D65223A22636F756E74227D','application/json',1,8650037798731186029,24,1798619303392840,1798446503392840,1798446503392840,0,NULL,NULL);
INSERT INTO "delivery" VALUES(47,X'59819CCD0ADEE5C34E5AC654EBEAC260','step','globex',NULL,'','recount',NULL,X'7B226E616D65223A227265636F756E74227D','application/json',1,8650037798731186029,24,1798619303399111,1798446503399111,1798446503399111,0,NULL,NULL);
INSERT INTO "delivery" VALUES(48,X'7C3EC0C7352B60631537C2330633A4DD','render','globex',NULL,'','pending',NULL,X'7B222A2A223A5B227479706573222C7B2276616C7565223A2275756964227D5D2C2276616C7565223A2230303030303030302D303030302D303030302D303030302D303030303030303030303038227D','application/json',1,8650037798731186029,24,1798619303402032,1798446503402032,1798446503402032,0,NULL,NULL);
INSERT INTO "delivery" VALUES(49,X'A86A7AA2DE752A3FAA66E8319AAA3BD9','webhook','globex',NULL,'dst_6rgmree5b42p7a435w7qk91gch','4',8,NULL,'application/json',1,3982461179555021812,12,1798705703455466,1798446503455466,1798446503455466,0,NULL,NULL);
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
  last_category    TEXT, share INTEGER NOT NULL DEFAULT 0, stage INTEGER NOT NULL DEFAULT 0, blocked_us INTEGER, blocked_at INTEGER,
  CHECK ((disposition = 1) = (leased_by IS NOT NULL)),
  CHECK ((disposition = 1) = (leased_until IS NOT NULL)),
  CHECK ((disposition = 1) = (started_at IS NOT NULL)),
  CHECK (disposition <> 1 OR attempt >= 1),
  CHECK (disposition <> 0 OR attempt < max_attempts)   -- what waits can still start
) STRICT;
INSERT INTO "delivery_state" VALUES(1,1164699282044002642,2241404899057663844,0,2,2,0,0,1,24,1767403800000000,1767229200000000,1,NULL,NULL,NULL,0,0,0,0,'ok',2078065776465099072,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(2,5577316368247611542,7303185660210969168,0,2,2,0,0,1,24,1798619291464096,1798446491464096,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,101273,NULL);
INSERT INTO "delivery_state" VALUES(3,5577316368247611542,7303185660210969168,0,1,2,0,0,1,24,1798619291500029,1798446491500029,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,128071,NULL);
INSERT INTO "delivery_state" VALUES(4,5577316368247611542,7303185660210969168,0,0,2,0,0,1,24,1798619291520059,1798446491520059,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,142801,NULL);
INSERT INTO "delivery_state" VALUES(5,5655284231334219491,6767488514344139215,0,1,2,0,0,1,24,1798619291383717,1798446491383717,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(6,9124854629004984259,3411666568989688895,0,2,2,0,0,1,24,1798619291824745,1798446491824745,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(7,9124854629004984259,3411666568989688895,0,2,2,0,0,1,24,1798619291824745,1798446491824745,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(8,9124854629004984259,3411666568989688895,0,2,2,0,0,1,24,1798619291845226,1798446491845226,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(9,2849015702565580360,7745743068794956224,0,2,2,0,0,1,24,1798619292000762,1798446492000762,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(10,9124854629004984259,3411666568989688895,0,2,5,0,0,0,24,1798619292063806,1798446492063806,0,NULL,NULL,NULL,0,0,0,0,NULL,7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(11,2849015702565580360,7745743068794956224,0,2,2,0,0,1,24,1798619292080144,1798446492080144,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(12,6719790070643480654,1652522502354117363,0,2,2,0,0,1,12,1798705692686187,1798446492686187,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,73513,NULL);
INSERT INTO "delivery_state" VALUES(13,6719790070643480654,1652522502354117363,0,3,2,0,0,1,3,1798705692849788,1798446492849788,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(14,6719790070643480654,1652522502354117363,0,2,2,0,0,1,12,1798705692862780,1798446492862780,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(15,6719790070643480654,8900907269379275690,0,2,4,0,0,1,12,1798705692868350,1798446492868350,1,NULL,NULL,NULL,0,0,0,0,'gone',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(16,5055150477818801985,1700612373648574095,0,2,2,0,0,1,24,1798619292980858,1798446492980858,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(17,8769557094559502265,1440133750536142262,1,2,2,0,0,2,24,1798619293650127,1798446494040241,2,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(18,8769557094559502265,1440133750536142262,2,2,2,0,1,1,3,1798619294049567,1798446494049567,2,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(19,9124854629004984259,7884233397244598898,0,2,2,0,0,1,24,1798619294386843,1798446494386843,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(20,9124854629004984259,7884233397244598898,0,2,2,0,0,1,24,1798619294386843,1798446494386843,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(21,9124854629004984259,7884233397244598898,0,2,2,0,0,1,24,1798619294419601,1798446494419601,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(22,2849015702565580360,4932881337535317784,0,2,2,0,0,1,24,1798619294577097,1798446494577097,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(23,9124854629004984259,7884233397244598898,0,2,5,0,0,0,24,1798619294675606,1798446494675606,0,NULL,NULL,NULL,0,0,0,0,NULL,4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(24,2849015702565580360,4932881337535317784,0,2,2,0,0,1,24,1798619294693106,1798446494693106,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(25,6719790070643480654,4875028563964414486,0,2,2,0,0,1,12,1798705695343013,1798446495343013,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,78305,NULL);
INSERT INTO "delivery_state" VALUES(26,6719790070643480654,4875028563964414486,0,3,2,0,0,1,3,1798705695614508,1798446495614508,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(27,6719790070643480654,4875028563964414486,0,2,2,0,0,1,12,1798705695633430,1798446495633430,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(28,6719790070643480654,5280298599062776342,0,2,4,0,0,1,12,1798705695643814,1798446495643814,1,NULL,NULL,NULL,0,0,0,0,'gone',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(29,5055150477818801985,5605568773712919044,0,2,2,0,0,1,24,1798619295749564,1798446495749564,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(30,8769557094559502265,6658917686293282363,1,2,2,0,0,2,24,1798619296055705,1798446496495060,2,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(31,8769557094559502265,6658917686293282363,2,2,2,0,1,1,3,1798619296508449,1798446496508449,2,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(32,4226838477263479677,2860931632174279759,0,2,2,0,0,1,5,1829982497463579,1798446497463579,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(33,4226838477263479677,3078560803311976690,0,2,2,0,0,1,5,1829982497463579,1798446497463579,1,NULL,NULL,NULL,0,0,0,0,'ok',2078065776465099072,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(34,4226838477263479677,2001570675947621763,0,2,2,0,0,1,24,1829982498098369,1798446498098369,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(35,4226838477263479677,1131707105212874487,0,2,2,0,0,1,24,1829982498098369,1798446498098369,1,NULL,NULL,NULL,0,0,0,0,'ok',2078065776465099072,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(36,3859985938559247752,5050579449998813653,0,2,2,0,0,1,24,1798619298907994,1798446498907994,1,NULL,NULL,NULL,0,0,0,0,'ok',8299761310105762572,0,485267,NULL);
INSERT INTO "delivery_state" VALUES(37,2385112387811310003,7124145057953190314,0,2,2,0,0,1,24,1798619299369765,1798446499369765,1,NULL,NULL,NULL,0,0,0,0,'ok',2078065776465099072,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(38,2385112387811310003,5960083935761931629,0,2,2,0,0,1,24,1798619299386356,1798446499386356,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(39,5577316368247611542,2564600382765949496,0,2,4,0,0,1,24,1798619301182147,1798446501182147,1,NULL,NULL,NULL,0,0,0,0,'rejected',2078065776465099072,0,320184,NULL);
INSERT INTO "delivery_state" VALUES(40,5577316368247611542,2564600382765949496,0,2,0,3,0,0,24,31798619300872646,1798446500872646,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,0,0,1798446500872646);
INSERT INTO "delivery_state" VALUES(41,5577316368247611542,2564600382765949496,0,2,0,3,0,0,24,31798619300876436,1798446500876436,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,0,0,1798446500876436);
INSERT INTO "delivery_state" VALUES(42,8769557094559502265,8594581052548190762,1,2,0,0,0,1,24,1798619300879728,1798450101220998,1,NULL,NULL,NULL,0,0,1,0,'handler_error',2078065776465099072,1,NULL,NULL);
INSERT INTO "delivery_state" VALUES(43,6719790070643480654,1590262507666971551,1,2,0,0,0,1,12,1798705701182147,1798450101322005,1,NULL,NULL,NULL,0,0,0,0,'http_5xx',2078065776465099072,1,298290,NULL);
INSERT INTO "delivery_state" VALUES(44,9124854629004984259,6761720710884982005,0,2,2,0,0,1,24,1798619300895151,1798446500895151,1,NULL,NULL,NULL,0,0,0,0,'ok',2078065776465099072,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(45,9124854629004984259,6761720710884982005,0,2,0,0,0,0,24,1798622900895151,1798450100895151,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,1,NULL,NULL);
INSERT INTO "delivery_state" VALUES(46,5577316368247611542,2564600382765949496,0,2,0,3,0,0,24,31798619303392840,1798446503392840,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,0,0,1798446503392840);
INSERT INTO "delivery_state" VALUES(47,5577316368247611542,2564600382765949496,0,2,0,3,0,0,24,31798619303399111,1798446503399111,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,0,0,1798446503399111);
INSERT INTO "delivery_state" VALUES(48,5655284231334219491,6419587743218169956,0,1,0,0,0,0,24,1798619303402032,1798446503402032,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(49,6719790070643480654,1590262507666971551,0,2,0,3,0,0,12,31798705703455466,1798446503455466,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,0,0,1798446503455466);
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
INSERT INTO "destination" VALUES('dst_6rgmree5b42p7a435w7qk91gch','globex','endpoint-5w7qk91gch',NULL,'http://127.0.0.1:25777/status/500',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":500,"headers":[["X-Api-Key","stored:secret-2"]],"max_response_body":65536,"overrides":[["3xx","retryable"],["400-409","retryable"],["411-499","retryable"]],"policy":{"base":3600000000,"cap":3600000000,"factor":4.0,"floor":1000000,"jitter":"none","max_age":259200000000,"max_attempts":12,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"stored:secret-3","until":null},{"ref":"stored:secret-1","until":1798532903417796}],"signatures":["standard","netbox"],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1767227400000000,1798446503417796,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_2je26d8t8wavffy20x94d2erw0','acme','endpoint-0x94d2erw0',NULL,'http://127.0.0.1:25777/status/204',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":500,"headers":[["X-Api-Key","stored:secret-2"]],"max_response_body":65536,"overrides":[["3xx","retryable"],["400-409","retryable"],["411-499","retryable"]],"policy":{"base":3600000000,"cap":3600000000,"factor":4.0,"floor":1000000,"jitter":"none","max_age":259200000000,"max_attempts":12,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"stored:secret-3","until":null}],"signatures":["standard","svix","stripe","github","netbox","bearer"],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1798446492527635,1798446493067278,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_4p0pyk385jq2m3ptxfm829efae','acme','endpoint-xfm829efae~removed',NULL,'http://127.0.0.1:25777/status/410',0,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":500,"headers":[],"max_response_body":65536,"overrides":[["3xx","retryable"],["400-409","retryable"],["411-499","retryable"]],"policy":{"base":3600000000,"cap":3600000000,"factor":4.0,"floor":1000000,"jitter":"none","max_age":259200000000,"max_attempts":12,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"stored:secret-1","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',1798446493032469,'removed through the endpoints API',1798446492841786,1798446493032469,NULL,1798446492937315,NULL,NULL);
INSERT INTO "destination" VALUES('dst_1bhp6eg00y5h93nd5hn35devzg','initech','endpoint-5hn35devzg',NULL,'http://127.0.0.1:25777/status/204',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":500,"headers":[["X-Api-Key","stored:secret-2"]],"max_response_body":65536,"overrides":[["3xx","retryable"],["400-409","retryable"],["411-499","retryable"]],"policy":{"base":3600000000,"cap":3600000000,"factor":4.0,"floor":1000000,"jitter":"none","max_age":259200000000,"max_attempts":12,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"stored:secret-3","until":null}],"signatures":["standard","svix","stripe","github","netbox","bearer"],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1798446495180487,1798446495846077,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_4mt9f321r7s1x6qcxexfp6ab80','initech','endpoint-xexfp6ab80~removed',NULL,'http://127.0.0.1:25777/status/410',0,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":500,"headers":[],"max_response_body":65536,"overrides":[["3xx","retryable"],["400-409","retryable"],["411-499","retryable"]],"policy":{"base":3600000000,"cap":3600000000,"factor":4.0,"floor":1000000,"jitter":"none","max_age":259200000000,"max_attempts":12,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"stored:secret-1","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',1798446495800881,'removed through the endpoints API',1798446495597420,1798446495800881,NULL,1798446495710510,NULL,NULL);
CREATE TABLE endpoint_quota (
  tenant     TEXT    NOT NULL,
  action     TEXT    NOT NULL,
  full_at_ns INTEGER NOT NULL,
  PRIMARY KEY (tenant, action)
) STRICT, WITHOUT ROWID;
INSERT INTO "endpoint_quota" VALUES('acme','changes',0);
INSERT INTO "endpoint_quota" VALUES('acme','recoveries',1798446853043774000);
INSERT INTO "endpoint_quota" VALUES('acme','resends',1798446494849788000);
INSERT INTO "endpoint_quota" VALUES('globex','changes',0);
INSERT INTO "endpoint_quota" VALUES('initech','changes',0);
INSERT INTO "endpoint_quota" VALUES('initech','recoveries',1798446855816248000);
INSERT INTO "endpoint_quota" VALUES('initech','resends',1798446497614508000);
CREATE TABLE endpoint_template (
  one  INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  spec TEXT    NOT NULL                       -- JSON
) STRICT;
INSERT INTO "endpoint_template" VALUES(1,'{"event_types": {"order.paid": {"description": "An order was paid.", "example": {"order": 1}}}, "policy": {"max_attempts": 12, "max_age": "259200000000us", "base": "3600000000us", "factor": 4.0, "cap": "3600000000us", "floor": "1000000us", "jitter": "none", "retry_after_cap": "86400000000us", "on_unknown": "retry", "count_throttled": false}, "timeouts": {"dns": 5.0, "connect": 5.0, "tls": 5.0, "first_byte": 15.0, "total": 30.0}, "proxy": null, "proxy_authorization": null, "ca_file": null, "signatures": ["standard"], "overrides": [["3xx", "retryable"], ["400-409", "retryable"], ["411-499", "retryable"]], "certificate": "retryable", "excerpt": 500, "max_endpoints": 2, "resend_limit": "60/min", "recover_limit": "10/h", "recover_pace": "20/s", "recover_window": "2592000000000us", "change_limit": "60/min", "notify": "endpoint-health", "failing_after": "900000000us", "disable_after": "432000000000us"}');
CREATE TABLE error_stack (
  stack   INTEGER NOT NULL PRIMARY KEY,  -- digest of frames
  seq     INTEGER NOT NULL,              -- one delivery that refers to it, for retention
  used_at INTEGER NOT NULL,              -- when an attempt last referred to it, to within an hour
  frames  TEXT    NOT NULL               -- JSON, see domain/stack.py
) STRICT;
INSERT INTO "error_stack" VALUES(756192121522110445,18,1798446493765974,'[["KeyError","raised",[["shop.py",59,"mail",true,0]]]]');
INSERT INTO "error_stack" VALUES(1744180639670295300,17,1798446493754885,'[["ConnectionError","raised",[["shop.py",59,"mail",true,0]]]]');
INSERT INTO "error_stack" VALUES(3596274216070892350,39,1798446501202588,'[["redrive.domain.signals.Permanent","raised",[["shop.py",53,"step",true,0]]]]');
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
, purged_at INTEGER, destination TEXT) STRICT;
INSERT INTO "event" VALUES(1,X'831B37048E5CF43B5FA8014957B3FF33','1','order.paid','acme',NULL,'application/json',X'',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1,NULL,1798446492612674,1,1798446493073132,'dst_2je26d8t8wavffy20x94d2erw0');
INSERT INTO "event" VALUES(2,X'47436AD09841BCF3D26F3366C523247E','redrive/example/833c73b5a79a937dc878aaec5278dfbb','order.paid','acme',NULL,'application/json',X'7B226F72646572223A20317D',X'11A601DDD11E48136E82F69CFDAA90C42FFAAD4AEBB7F7A7487C0E96C6F89405',1,NULL,1798446492862780,1,NULL,'dst_2je26d8t8wavffy20x94d2erw0');
INSERT INTO "event" VALUES(3,X'4CEF01C229238AB301BF43E634CA8347','2','order.paid','acme',NULL,'application/json',X'7B226F72646572223A327D',X'3CC9373A707C624A68C857F2223E53485D46BE4C6E9E3AB45C5C3694174302A3',1,NULL,1798446492868350,1,NULL,'dst_4p0pyk385jq2m3ptxfm829efae');
INSERT INTO "event" VALUES(4,X'68602EBD0591943C35C6E2F13713D7E9','1','order.paid','initech',NULL,'application/json',X'',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1,NULL,1798446495264708,1,1798446495858773,'dst_1bhp6eg00y5h93nd5hn35devzg');
INSERT INTO "event" VALUES(5,X'AF53AD40FF4415EFB9C032F601067FEE','redrive/example/0ee9bd52f981f3085cbdbe955a38006c','order.paid','initech',NULL,'application/json',X'7B226F72646572223A20317D',X'11A601DDD11E48136E82F69CFDAA90C42FFAAD4AEBB7F7A7487C0E96C6F89405',1,NULL,1798446495633430,1,NULL,'dst_1bhp6eg00y5h93nd5hn35devzg');
INSERT INTO "event" VALUES(6,X'7F706B0799F967DB429082C2D238B18E','2','order.paid','initech',NULL,'application/json',X'7B226F72646572223A327D',X'3CC9373A707C624A68C857F2223E53485D46BE4C6E9E3AB45C5C3694174302A3',1,NULL,1798446495643814,1,NULL,'dst_4mt9f321r7s1x6qcxexfp6ab80');
INSERT INTO "event" VALUES(7,X'8905786044D5454F49F2B3B3C1FC4D16','3','order.paid','globex',NULL,'application/json',X'7B226F72646572223A337D',X'3810244C38FF727FE33418D93032EAD6E57AB69FCBA4A4EB7F328419A6E2761A',1,NULL,1798446500883857,1,NULL,NULL);
INSERT INTO "event" VALUES(8,X'249B6BB0A1232B8EA04A5F0BF929992F','4','order.paid','globex',NULL,'application/json',X'7B226F72646572223A347D',X'60D38D21758A9359DCC3F08F6B87773D1E92EC0D508DC249E5385BE644FF9691',1,NULL,1798446503455466,1,NULL,NULL);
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
INSERT INTO "failure_streak" VALUES('dst_6rgmree5b42p7a435w7qk91gch',1798446501351851,1798446501351851,1);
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
, key TEXT) STRICT;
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
CREATE TABLE gate_event (
  gate_event INTEGER NOT NULL PRIMARY KEY,
  at         INTEGER NOT NULL,
  until_at   INTEGER,
  kind       INTEGER NOT NULL,
  name       TEXT    NOT NULL,
  what       TEXT    NOT NULL,
  why        TEXT    NOT NULL
) STRICT;
INSERT INTO "gate_event" VALUES(1,1798446492937315,NULL,2,'dst_4p0pyk385jq2m3ptxfm829efae','disabled','410 Gone');
INSERT INTO "gate_event" VALUES(2,1798446493067278,NULL,2,'dst_2je26d8t8wavffy20x94d2erw0','enabled','by library');
INSERT INTO "gate_event" VALUES(3,1798446495710510,NULL,2,'dst_4mt9f321r7s1x6qcxexfp6ab80','disabled','410 Gone');
INSERT INTO "gate_event" VALUES(4,1798446495846077,NULL,2,'dst_1bhp6eg00y5h93nd5hn35devzg','enabled','by endpoints');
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
INSERT INTO "generation" VALUES(18,1,X'45F526F7F66BE9F625CA4690A98D3055',0,3,1798619294049567,8650037798731186029,1,1798446494049567);
INSERT INTO "generation" VALUES(31,1,X'7CF63079C7C86E9DFCE5D28A4A4F01F7',0,3,1798619296508449,8650037798731186029,2,1798446496508449);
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
INSERT INTO "handler_period" VALUES(1,1798446480000000,'cleanup',0,4,0,4,308669,'{"31":2,"40":1,"44":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798446480000000,'endpoint-health',0,2,0,2,3309,'{"17":1,"16":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798446480000000,'mail',0,4,5,9,33210,'{"20":2,"25":2,"14":1,"16":1,"26":1,"11":1,"17":1}','{"handler_error":5}');
INSERT INTO "handler_period" VALUES(1,1798446480000000,'parse',0,7,0,7,11454,'{"14":2,"21":1,"12":1,"13":1,"19":1,"17":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798446480000000,'remove-file',0,2,0,2,1381,'{"11":1,"12":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798446480000000,'render',0,1,0,1,2377,'{"19":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798446480000000,'report',0,4,0,4,11699,'{"21":1,"18":1,"20":1,"19":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798446480000000,'step',0,4,1,5,8931,'{"13":2,"14":1,"19":1,"21":1}','{"rejected":1}');
INSERT INTO "handler_period" VALUES(1,1798446480000000,'webhook',0,6,3,9,222517,'{"28":1,"25":1,"26":2,"31":1,"38":1,"23":1,"30":1,"39":1}','{"gone":2,"http_5xx":1}');
INSERT INTO "handler_period" VALUES(60,1798444800000000,'cleanup',0,4,0,4,308669,'{"31":2,"40":1,"44":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798444800000000,'endpoint-health',0,2,0,2,3309,'{"17":1,"16":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798444800000000,'mail',0,4,5,9,33210,'{"20":2,"25":2,"14":1,"16":1,"26":1,"11":1,"17":1}','{"handler_error":5}');
INSERT INTO "handler_period" VALUES(60,1798444800000000,'parse',0,7,0,7,11454,'{"14":2,"21":1,"12":1,"13":1,"19":1,"17":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798444800000000,'remove-file',0,2,0,2,1381,'{"11":1,"12":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798444800000000,'render',0,1,0,1,2377,'{"19":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798444800000000,'report',0,4,0,4,11699,'{"21":1,"18":1,"20":1,"19":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798444800000000,'step',0,4,1,5,8931,'{"13":2,"14":1,"19":1,"21":1}','{"rejected":1}');
INSERT INTO "handler_period" VALUES(60,1798444800000000,'webhook',0,6,3,9,222517,'{"28":1,"25":1,"26":2,"31":1,"38":1,"23":1,"30":1,"39":1}','{"gone":2,"http_5xx":1}');
CREATE TABLE idempotent_handler (
  handler      TEXT    NOT NULL PRIMARY KEY,
  first_worker INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO "idempotent_handler" VALUES('mail',1);
CREATE TABLE identity (
  seq          INTEGER NOT NULL PRIMARY KEY,
  delivery_id  BLOB    NOT NULL UNIQUE CHECK (length(delivery_id) = 16),
  payload_hash BLOB    NOT NULL,
  first_seen   INTEGER NOT NULL
, purged_at INTEGER) STRICT;
INSERT INTO "identity" VALUES(1,X'F005D2381216A11596B70C6580017D69',X'50F97C2BA8D737FC98423B3A11434B3BF17617C884C1154F2E318A3E722B9AC3',1767231000000000,NULL);
INSERT INTO "identity" VALUES(2,X'64022B4597A885C77AE144AD1F5E29F1',X'B1BF9F93D915B1EF80D875DC03CF3F747DD7B8F37B4908A90277951FF5176E4E',1798446491362823,NULL);
INSERT INTO "identity" VALUES(3,X'B34AB03B83048B013990BC4DF395989F',X'3400AD31C8B8E7C6E9B0ECDB77125D636D83E269958CF782570D10843C0BE2AA',1798446491371958,NULL);
INSERT INTO "identity" VALUES(4,X'7224F6A78CDE52806421A42D7C9E6AD0',X'455B2D3D22A429B9698D32CDD367A9D54C15B019073C366B6807EC20BF18DA43',1798446491377258,NULL);
INSERT INTO "identity" VALUES(5,X'A64EC94D68B665582138970C8FCCA334',X'B8F7FFF2ABD154017093A017FB0D90F07C4AF30C5AA3879D5A39C14F659A14D9',1798446491383717,NULL);
INSERT INTO "identity" VALUES(6,X'D82C1415F43FE55164A6109E7ED1DEF6',X'8FF421E1DC99155EF9D7C2FF674C315720FEC39CDC0765883C59F7BE84382144',1798446491824745,NULL);
INSERT INTO "identity" VALUES(7,X'8A2C0AAAE7B0CB1E0B9AE6608CE86EA1',X'496EAFD5EBABFAB279BE7B8C8A01045C938D96BD41CF698F772D7C63E4AAFAB5',1798446491824745,NULL);
INSERT INTO "identity" VALUES(8,X'12D291F3DD06C5762723D21F9A437559',X'003073ECD8D881BC068264ACD50B7841C3205257C778955BC21DBFFA32D05951',1798446491845226,NULL);
INSERT INTO "identity" VALUES(9,X'01A2BBC3A8A8A0045E63AED986FA776F',X'7AD6A2588046B06CD43924FE7B7A4B884EEAFE8335CE648283F114EFB874423B',1798446492000762,NULL);
INSERT INTO "identity" VALUES(10,X'D402B42082A0E47D0AA53ED715633040',X'957E43D54A07FCCE198A45D2C0AC67F471CE08D889531ADE5409483300DFFB61',1798446492063806,NULL);
INSERT INTO "identity" VALUES(11,X'01A2BBC3A99FB5907F432A0B5F49F477',X'58633AC0CC19DE59B651CCD350BF9F9E7851A0FB2FF9EAA090ECB62289503011',1798446492080144,NULL);
INSERT INTO "identity" VALUES(12,X'F9676C219BE323998CE2FE5D5F70058D',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1798446492612674,NULL);
INSERT INTO "identity" VALUES(13,X'7FEF9381ECA13B07223B8D54B82AD668',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1798446492849788,NULL);
INSERT INTO "identity" VALUES(14,X'E31EB037553456FB3F7C816B57CFFCDA',X'11A601DDD11E48136E82F69CFDAA90C42FFAAD4AEBB7F7A7487C0E96C6F89405',1798446492862780,NULL);
INSERT INTO "identity" VALUES(15,X'572FA08CA626DCC39BFEE603D7FA7B28',X'3CC9373A707C624A68C857F2223E53485D46BE4C6E9E3AB45C5C3694174302A3',1798446492868350,NULL);
INSERT INTO "identity" VALUES(16,X'01A2BBC3AD3672B61AF33B9F8671DFE2',X'35BDE3810FF5C1C48646AD07823760CE15C3A2DB8B2BBADB30CF007853329A81',1798446492980858,NULL);
INSERT INTO "identity" VALUES(17,X'21C0B74FC64A64D53B1D926389F2F08C',X'449018F2111CA89D9414E70EE6EF88A3459C1CCB24763C1D9D2AA3AC0F5DEF92',1798446493650127,NULL);
INSERT INTO "identity" VALUES(18,X'588F998FD1C59A011A126C120B33DE94',X'A024DB68D6D0DF640089B6B318E1EADDF94CAD574106331C0F7797FA5C51F2EA',1798446493658647,NULL);
INSERT INTO "identity" VALUES(19,X'A0D9B7398A23CCFB9676FA75857BD877',X'8FF421E1DC99155EF9D7C2FF674C315720FEC39CDC0765883C59F7BE84382144',1798446494386843,NULL);
INSERT INTO "identity" VALUES(20,X'0437DCC3F34309077C77081CD73C9CE1',X'496EAFD5EBABFAB279BE7B8C8A01045C938D96BD41CF698F772D7C63E4AAFAB5',1798446494386843,NULL);
INSERT INTO "identity" VALUES(21,X'93C5D043906B3F7422522CCC4A48EAC5',X'003073ECD8D881BC068264ACD50B7841C3205257C778955BC21DBFFA32D05951',1798446494419601,NULL);
INSERT INTO "identity" VALUES(22,X'51AB6E1EBFE08393CEA0683A7BD3EE8B',X'7AD6A2588046B06CD43924FE7B7A4B884EEAFE8335CE648283F114EFB874423B',1798446494577097,NULL);
INSERT INTO "identity" VALUES(23,X'F0338916CD50C22C1B07649B4EAAC94A',X'957E43D54A07FCCE198A45D2C0AC67F471CE08D889531ADE5409483300DFFB61',1798446494675606,NULL);
INSERT INTO "identity" VALUES(24,X'204CB8B3D5A7619D1E9FE6B4EF706D61',X'58633AC0CC19DE59B651CCD350BF9F9E7851A0FB2FF9EAA090ECB62289503011',1798446494693106,NULL);
INSERT INTO "identity" VALUES(25,X'595096600AEFB59DE0AB1ECB7D7E7CEE',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1798446495264708,NULL);
INSERT INTO "identity" VALUES(26,X'2153E0A76AF7CF742B79B88C2F5219F8',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1798446495614508,NULL);
INSERT INTO "identity" VALUES(27,X'25F580913A2EA11E3DB5A83D9E280724',X'11A601DDD11E48136E82F69CFDAA90C42FFAAD4AEBB7F7A7487C0E96C6F89405',1798446495633430,NULL);
INSERT INTO "identity" VALUES(28,X'407F851D526E7612CBCDF16A715A4156',X'3CC9373A707C624A68C857F2223E53485D46BE4C6E9E3AB45C5C3694174302A3',1798446495643814,NULL);
INSERT INTO "identity" VALUES(29,X'01A2BBC3B807191F98BA9691FE33F6F8',X'C811B52B384A14C82E0443CD78AF6E063B2F349AB4BFF227332C79A467A838DF',1798446495749564,NULL);
INSERT INTO "identity" VALUES(30,X'27DC207A9CE04E37A48E404DAAD1932F',X'449018F2111CA89D9414E70EE6EF88A3459C1CCB24763C1D9D2AA3AC0F5DEF92',1798446496055705,NULL);
INSERT INTO "identity" VALUES(31,X'23B160164747A7222F27089CB1373926',X'A024DB68D6D0DF640089B6B318E1EADDF94CAD574106331C0F7797FA5C51F2EA',1798446496063106,NULL);
INSERT INTO "identity" VALUES(32,X'5E4E57FBB386FDD9556C7A772B881EDD',X'DFCFD02DD04A3A4C37B24B334EE0F4FE1ABF0B4FA8C423A9CD83FAC1114851BE',1798446497463579,NULL);
INSERT INTO "identity" VALUES(33,X'99D6224D6322A14100F1D727061444DE',X'DFCFD02DD04A3A4C37B24B334EE0F4FE1ABF0B4FA8C423A9CD83FAC1114851BE',1798446497463579,NULL);
INSERT INTO "identity" VALUES(34,X'235681590270C6410054534F68A25CD2',X'45E3153A919084AAD8FA1AA700EEAAF0B7F816C8E3F1EC69D939638E7950A4AD',1798446498098369,NULL);
INSERT INTO "identity" VALUES(35,X'CC53BCA16E2841011212F59761EEB264',X'45E3153A919084AAD8FA1AA700EEAAF0B7F816C8E3F1EC69D939638E7950A4AD',1798446498098369,NULL);
INSERT INTO "identity" VALUES(36,X'02C9971F0D373B5609BDF007278F9AF5',X'B7C22BC6DDD7962A7BD656AF944D122C506F625F573C916DEAF5CE5DAE03995F',1798446498422727,NULL);
INSERT INTO "identity" VALUES(37,X'AA281E7AFF41EDFBC6920F74AC7B7CFC',X'F00A2C9494B28E11CD39F98F7D9372AC7631D2C71A2688DC2C27725009E27944',1798446499369765,NULL);
INSERT INTO "identity" VALUES(38,X'5BC9BBDE0D71DF178303F95FC9E2F3B9',X'2984EF5CBCE2E1A5886AA6D3557537E96990F30802FDFFDFBA57D84FFC51A357',1798446499386356,NULL);
INSERT INTO "identity" VALUES(39,X'C5E52ED38587819362A5B97ADEE414E1',X'90F72C28260D0C66F76854DB1A1E462178B90EFFF21263FB83C631E66F58C488',1798446500861963,NULL);
INSERT INTO "identity" VALUES(40,X'56293774643C33F7E05BCBF61E3C24CC',X'9B7F6BF6F1442DA055C3B207D54EA58DCB2A478795B0A90A875A095756B7A142',1798446500872646,NULL);
INSERT INTO "identity" VALUES(41,X'9A5B3A15220E0A906B87842FEBEA9A3F',X'0709A684CA648AFB6084678F8DD85F57D2D6678AF3130569449C87C0B94C316D',1798446500876436,NULL);
INSERT INTO "identity" VALUES(42,X'ADAFBF74B0CC501E282908CAB8B2FA4F',X'449018F2111CA89D9414E70EE6EF88A3459C1CCB24763C1D9D2AA3AC0F5DEF92',1798446500879728,NULL);
INSERT INTO "identity" VALUES(43,X'E7E213429FB7AEE7C34F1CA78194B2FC',X'3810244C38FF727FE33418D93032EAD6E57AB69FCBA4A4EB7F328419A6E2761A',1798446500883857,NULL);
INSERT INTO "identity" VALUES(44,X'9EB59F90CCFE12FA53B9E4EBA9C5C07D',X'8FF421E1DC99155EF9D7C2FF674C315720FEC39CDC0765883C59F7BE84382144',1798446500895151,NULL);
INSERT INTO "identity" VALUES(45,X'60AECE3A96F2E775FCD192EC1A06836F',X'496EAFD5EBABFAB279BE7B8C8A01045C938D96BD41CF698F772D7C63E4AAFAB5',1798446500895151,NULL);
INSERT INTO "identity" VALUES(46,X'FE22DEDC92503904F0C730BAFC05763B',X'FCAC932BFC544B24B2215E136F147F338B9419DD59B509EDE14C684405C61CBA',1798446503392840,NULL);
INSERT INTO "identity" VALUES(47,X'59819CCD0ADEE5C34E5AC654EBEAC260',X'587BD8DBE2F88DB09DC5D11074BC872F4DBEC716F868F9015B56BA085653AE64',1798446503399111,NULL);
INSERT INTO "identity" VALUES(48,X'7C3EC0C7352B60631537C2330633A4DD',X'26A49B0038F9E023C94E55E298877FC136164F7C31CBFEE9C68C32A87E3709C2',1798446503402032,NULL);
INSERT INTO "identity" VALUES(49,X'A86A7AA2DE752A3FAA66E8319AAA3BD9',X'60D38D21758A9359DCC3F08F6B87773D1E92EC0D508DC249E5385BE644FF9691',1798446503455466,NULL);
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
INSERT INTO "job_options" VALUES(5,'reports','{"pool":"reports","timeout_us":60000000,"metadata":"{\"request\":7}","priority":1}');
INSERT INTO "job_options" VALUES(36,'cli','{"pool":"cli","timeout_us":60000000,"retry_on":["OSError"],"metadata":"{\"request\":9}","priority":2}');
INSERT INTO "job_options" VALUES(48,'reports','{"pool":"reports","timeout_us":60000000,"retry_on":["OSError"],"metadata":"{\"request\":8}","priority":1}');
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
INSERT INTO "job_result" VALUES(5,'"{5: [Decimal(''1.50''), b''\\xff''], ''due'': datetime.date(2027, 3, 1), ''id'': UUID(''00000000-0000-0000-0000-000000000007'')} {''request'': 7}"',NULL);
INSERT INTO "job_result" VALUES(6,'5',NULL);
INSERT INTO "job_result" VALUES(7,'6',NULL);
INSERT INTO "job_result" VALUES(8,'7',NULL);
INSERT INTO "job_result" VALUES(19,'5',NULL);
INSERT INTO "job_result" VALUES(20,'6',NULL);
INSERT INTO "job_result" VALUES(21,'7',NULL);
INSERT INTO "job_result" VALUES(44,'5',NULL);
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
INSERT INTO "ledger" VALUES(1,'development',1767227400000000,1016669905565419262);
CREATE TABLE maintenance (
  job    TEXT    NOT NULL PRIMARY KEY,
  ran_at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO "maintenance" VALUES('endpoint dead letters',1798446491556798);
CREATE TABLE managed_endpoint (
  destination_id  TEXT    NOT NULL PRIMARY KEY,
  description     TEXT    NOT NULL,
  url_credentials INTEGER NOT NULL CHECK (url_credentials IN (0, 1)),   -- the Authorization header came from the URL
  own_signatures  INTEGER NOT NULL CHECK (own_signatures IN (0, 1)),    -- its signatures override the template's
  template        TEXT    NOT NULL,           -- digest of the template that its settings follow
  last_notice     TEXT    NOT NULL DEFAULT 'recovered' CHECK (last_notice IN ('failing', 'disabled', 'recovered'))
) STRICT, WITHOUT ROWID;
INSERT INTO "managed_endpoint" VALUES('dst_1bhp6eg00y5h93nd5hn35devzg','Orders',0,1,'1c0ead29a0328022','recovered');
INSERT INTO "managed_endpoint" VALUES('dst_2je26d8t8wavffy20x94d2erw0','Orders',0,1,'1c0ead29a0328022','recovered');
INSERT INTO "managed_endpoint" VALUES('dst_4mt9f321r7s1x6qcxexfp6ab80','',0,0,'1c0ead29a0328022','disabled');
INSERT INTO "managed_endpoint" VALUES('dst_4p0pyk385jq2m3ptxfm829efae','',0,0,'1c0ead29a0328022','disabled');
INSERT INTO "managed_endpoint" VALUES('dst_6rgmree5b42p7a435w7qk91gch','',0,1,'1c0ead29a0328022','recovered');
CREATE TABLE note (id INTEGER PRIMARY KEY, tenant_id TEXT NOT NULL, path TEXT, created_at TIMESTAMP NOT NULL);
INSERT INTO "note" VALUES(1,'acme','1.txt','2020-01-01 00:00:00');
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
INSERT INTO "operator_token" VALUES(1,'tok_1djp9pmxp7t6bbngvag85pmtt6','link',X'0162A320AA1B96E702D0F8D75B95959BFB4D497ADF1A7A2C464845CEA39B07BB','user-17','customer','["acme"]',1798446493082959,'user-17',1798447393082959,NULL,1798446493332439,'user-17',NULL);
INSERT INTO "operator_token" VALUES(2,'tok_70pheem42m97398q4gvftkjpe3','session',X'4BA6B8F684B080AD5570FF13EE93830A9EEC376D7E96CAD34F7DA84237D8AEAC','user-17','customer','["acme"]',1798446493332439,'user-17',1798489693332439,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(3,'tok_1rhtnybh5v1qm4c13vnj8rdnm0','token',X'D12F4CDD81504A92D6F9B0B5462C7F01D39BFDE1E36A691AF818D8CBF4FAA45F','batches','admin',NULL,1798446494353481,'library',1806222494353481,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(4,'tok_6vmfbpwa2kevsvv6zqp1eqy95c','token',X'71F1D66917EE4A9771AC517EECFB986050BEB0294F90BD8D53A8FAB92D45283E','schedules','admin',NULL,1798446494924711,'library',1806222494924711,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(5,'tok_2dxwbshf0g4nge58t6wc1b66p8','token',X'CB305C8E932DF13CFD0E14AF40D4F6EF73917CF8A480054853789D2E32AB9262','endpoints','admin',NULL,1798446495160774,'library',1806222495160774,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(6,'tok_5xyjph4k5d6xwa30q68eervf6j','token',X'42D72D70D5591FE7431F43C5B94D3603F14924AE36DF98AD4728088A3A285C50','failures','admin',NULL,1798446496045024,'library',1806222496045024,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(7,'tok_1cz2nys8ygqjkd6d1wpvfjkn0q','token',X'2873B30D374F4688DF6A32E9D70F2A0700F8D4B8F3A53E7BA06D469FC7DCE27B','globex-api','customer','["globex"]',1798446503458925,'library',1806222503458925,NULL,NULL,NULL,NULL);
CREATE TABLE order_member (
  seq              INTEGER NOT NULL,
  key_id           INTEGER NOT NULL,  -- even for a lock, odd for a sequence
  place            INTEGER NOT NULL,  -- position in the sequence
  blocks_when_dead INTEGER NOT NULL,
  name             TEXT    NOT NULL,
  PRIMARY KEY (seq, key_id)
) STRICT, WITHOUT ROWID;
INSERT INTO "order_member" VALUES(2,2407205196369910134,2,0,'stock');
INSERT INTO "order_member" VALUES(2,4503680953488350483,2,0,'1');
INSERT INTO "order_member" VALUES(3,2407205196369910134,3,0,'stock');
INSERT INTO "order_member" VALUES(3,4503680953488350483,3,0,'1');
INSERT INTO "order_member" VALUES(4,2407205196369910134,4,0,'stock');
INSERT INTO "order_member" VALUES(4,4503680953488350483,4,0,'1');
INSERT INTO "order_member" VALUES(12,6378616941017986967,12,0,'order-1');
INSERT INTO "order_member" VALUES(25,4340369083360123979,25,0,'order-1');
INSERT INTO "order_member" VALUES(36,5093678335856980465,36,1,'b');
INSERT INTO "order_member" VALUES(36,5475400709858077962,36,0,'a');
INSERT INTO "order_member" VALUES(39,1860474430129640909,39,1,'order-2');
INSERT INTO "order_member" VALUES(40,1860474430129640909,40,1,'order-2');
INSERT INTO "order_member" VALUES(41,1860474430129640909,41,1,'order-2');
INSERT INTO "order_member" VALUES(43,823870521820111087,43,0,'order-3');
INSERT INTO "order_member" VALUES(46,7488843373855894968,46,0,'stock');
INSERT INTO "order_member" VALUES(47,7488843373855894968,47,0,'stock');
INSERT INTO "order_member" VALUES(49,823870521820111087,49,0,'order-3');
CREATE TABLE order_queue (
  seq    INTEGER NOT NULL,
  key_id INTEGER NOT NULL,
  place  INTEGER NOT NULL,  -- position in the sequence or, for a lock, due time
  PRIMARY KEY (seq, key_id)
) STRICT, WITHOUT ROWID;
INSERT INTO "order_queue" VALUES(43,823870521820111087,43);
INSERT INTO "order_queue" VALUES(49,823870521820111087,49);
INSERT INTO "order_queue" VALUES(39,1860474430129640909,39);
INSERT INTO "order_queue" VALUES(40,1860474430129640909,40);
INSERT INTO "order_queue" VALUES(41,1860474430129640909,41);
INSERT INTO "order_queue" VALUES(46,7488843373855894968,1798446503392840);
INSERT INTO "order_queue" VALUES(47,7488843373855894968,1798446503399111);
CREATE TABLE order_turn (
  key_id    INTEGER NOT NULL PRIMARY KEY,
  seq       INTEGER NOT NULL,
  review_at INTEGER  -- when a lock is offered to another job if this one has not started
) STRICT;
INSERT INTO "order_turn" VALUES(823870521820111087,43,NULL);
INSERT INTO "order_turn" VALUES(1860474430129640909,39,NULL);
CREATE TABLE order_wakeup (
  wakeup INTEGER NOT NULL PRIMARY KEY,
  key_id INTEGER NOT NULL
) STRICT;
INSERT INTO "order_wakeup" VALUES(1,7488843373855894968);
INSERT INTO "order_wakeup" VALUES(2,7488843373855894968);
INSERT INTO "order_wakeup" VALUES(3,823870521820111087);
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
CREATE TABLE policy (
  version INTEGER NOT NULL PRIMARY KEY,    -- derived from the spec
  spec    TEXT    NOT NULL
) STRICT;
INSERT INTO "policy" VALUES(1454729716378184076,'{"base":1000000,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":31536000000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(3971754136231306559,'{"base":3600000000,"cap":3600000000,"factor":4.0,"floor":1000000,"jitter":"none","max_age":259200000000,"max_attempts":3,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(3982461179555021812,'{"base":3600000000,"cap":3600000000,"factor":4.0,"floor":1000000,"jitter":"none","max_age":259200000000,"max_attempts":12,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(4976925758179121961,'{"base":1000000,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":31536000000000,"max_attempts":5,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(8650037798731186029,'{"base":3600000000,"cap":3600000000,"factor":2.0,"floor":0,"jitter":"none","max_age":172800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');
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
  ended_at        INTEGER,
  -- Of ann@laptop and Ann@bastion: one person.
  CHECK (approver IS NULL OR (approved_digest IS NOT NULL AND approved_digest = digest
                              AND lower(substr(approver, 1, instr(approver || '@', '@') - 1))
                                <> lower(substr(author, 1, instr(author || '@', '@') - 1)))),
  CHECK (started_at IS NULL OR second_person = 0 OR approver IS NOT NULL),
  CHECK (started_at IS NOT NULL OR (state NOT IN ('releasing', 'halted', 'done') AND released = 0)),
  CHECK (pace_ns >= interval_ns),
  CHECK (released + skipped <= selected AND delivered + failed <= released)
) STRICT;
INSERT INTO "redrive" VALUES(1,'rdr_1qxaz4n5h2g3nb14fhx9tz52vx','done',1798446494017595,1798453694017595,'library','fixed','{"dead_until": 1798446493857970, "tenant": "acme", "handler": "mail", "state": "open", "generations": 3}','{"groups": [{"destination": "", "category": "handler_error", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["acme"], "oldest_at": "2026-12-28T08:28:13.765974Z", "newest_at": "2026-12-28T08:28:13.765974Z", "sample": ["dlv_2rhycrzme5k80hm4kc285k7qmm"], "digest": "6e42b1e8bb93fd5582af9091bc8610c29b9c5189602b1ddb379c2af3407a7248", "evidence": [], "causes": ["permanent"], "destinations": ["handler mail"], "event_types": [""], "returning": 0, "applied": [], "ambiguities": {}, "to": null, "copies_messages": false, "selected": 1, "in_doubt": 0, "died": [["", "handler mail", 1798446493765974, {"mail": []}]]}','6e42b1e8bb93fd5582af9091bc8610c29b9c5189602b1ddb379c2af3407a7248',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,1798446494023291,'library','10/s',100000000,1798446494149567000,2,1,0,1,0,0,0,0,NULL,NULL,NULL,1798446494136385);
INSERT INTO "redrive" VALUES(2,'rdr_3zqf5ypzdzhc8tbqbvenwkc5q0','done',1798446496474162,1798453696474162,'failures','fixed','{"dead_until": 1798446496283828, "tenant": "initech", "handler": "mail", "state": "open", "generations": 3}','{"groups": [{"destination": "", "category": "handler_error", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["initech"], "oldest_at": "2026-12-28T08:28:16.172337Z", "newest_at": "2026-12-28T08:28:16.172337Z", "sample": ["dlv_13p5g1cht7mwh2y9r8kjrkee96"], "digest": "cb3f870ca1cb39b321363413d10478f43bd3103236ec01799aac5f58b5e3d8ba", "evidence": [], "causes": ["permanent"], "destinations": ["handler mail"], "event_types": [""], "returning": 0, "applied": [], "ambiguities": {}, "to": null, "copies_messages": false, "selected": 1, "in_doubt": 0, "died": [["", "handler mail", 1798446496172337, {"mail": []}]]}','cb3f870ca1cb39b321363413d10478f43bd3103236ec01799aac5f58b5e3d8ba',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,1798446496479152,'failures','10/s',100000000,1798446496608449000,4,1,0,1,0,0,0,0,NULL,NULL,NULL,1798446496595014);
INSERT INTO "redrive" VALUES(3,'rdr_3rdz0agrkm3jvwx21wmj80324g','rejected',1798446502476138,1798453702476138,'ann','fixed','{"handler": "step", "state": "open", "generations": 3}','{"groups": [{"destination": "", "category": "rejected", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["globex"], "oldest_at": "2026-12-28T08:28:21.202588Z", "newest_at": "2026-12-28T08:28:21.202588Z", "sample": ["dlv_65wmqd71c7g69p59dsfbfe8571"], "digest": "67ca01b8644ad10771538536646fb5464799dc43d1b15c97454cabe471cd6bc0", "evidence": [], "causes": ["permanent"], "destinations": ["handler step"], "event_types": [""], "returning": 0, "applied": [], "ambiguities": {}, "to": null, "copies_messages": false, "selected": 1, "in_doubt": 0, "died": [["", "handler step", 1798446501202588, {"step": []}]]}','67ca01b8644ad10771538536646fb5464799dc43d1b15c97454cabe471cd6bc0',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,NULL,NULL,'10/s',100000000,0,0,0,0,0,0,0,0,0,1798446503041093,'ann','early',1798446503041093);
CREATE TABLE redrive_archive (
	number INTEGER NOT NULL, 
	id TEXT NOT NULL, 
	policy TEXT NOT NULL, 
	sweep TEXT NOT NULL, 
	tenant TEXT NOT NULL, 
	swept_table TEXT NOT NULL, 
	after_delete JSON, 
	records INTEGER NOT NULL, 
	held INTEGER NOT NULL, 
	restored INTEGER NOT NULL, 
	erased INTEGER NOT NULL, 
	expires_at BIGINT NOT NULL, 
	erased_at BIGINT, 
	due_at BIGINT, 
	PRIMARY KEY (number), 
	UNIQUE (id)
);
INSERT INTO "redrive_archive" VALUES(1,'38c0c06f6b90da46e4e9e6a5ff28b9ba','notes','notes:2026-01-01T00:00Z','globex','note',NULL,1,0,0,0,2113806499000000,NULL,2113806499000000);
INSERT INTO "redrive_archive" VALUES(2,'7f91013fafdc83429b111cd53d78aac7','notes','notes:2026-01-01T00:00Z','acme','note',NULL,0,0,1,0,2113806499000000,NULL,NULL);
CREATE TABLE redrive_archive_part (
	archive TEXT NOT NULL, 
	position INTEGER NOT NULL, 
	layout TEXT NOT NULL, 
	data TEXT NOT NULL, 
	PRIMARY KEY (archive, position)
);
INSERT INTO "redrive_archive_part" VALUES('38c0c06f6b90da46e4e9e6a5ff28b9ba',0,'{"table": "note", "columns": ["id", "tenant_id", "path", "created_at"], "types": ["", "", "", ""], "record": [0], "link": [], "row_key": null}','[[2,"globex","2.txt","2020-01-01 00:00:00"]]');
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
INSERT INTO "redrive_item" VALUES(1,2,18,0,'delivered',NULL,1798446494136385,NULL,NULL,NULL);
INSERT INTO "redrive_item" VALUES(2,4,31,0,'delivered',NULL,1798446496595014,NULL,NULL,NULL);
INSERT INTO "redrive_item" VALUES(3,5,39,0,'to_go',NULL,NULL,NULL,NULL,NULL);
CREATE TABLE redrive_outbox (
	id TEXT NOT NULL, 
	policy TEXT NOT NULL, 
	sweep TEXT NOT NULL, 
	tenant TEXT NOT NULL, 
	handler TEXT NOT NULL, 
	jobs INTEGER NOT NULL, 
	payloads JSON NOT NULL, 
	due_at BIGINT NOT NULL, 
	PRIMARY KEY (id)
);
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
INSERT INTO "redrive_partition" VALUES('dlv_2y9sbzqcw6zqcnav3tewnrg7px','notes:2026-01-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1767225600000000}',1,NULL,1,1,0,0,0,'904b43256af82592a434b6bdfdc7b43beb07f0173b1752ff3f514ac0f60b0cb7','done',NULL,1798446499236263,1798446499246625,NULL,10435,'ffbd63db1a2b',NULL);
INSERT INTO "redrive_partition" VALUES('dlv_4strh4trs2m50g1weq4w318h6y','notes:2026-01-01T00:00Z',2,0,'globex','{"tenant": "globex", "after": null, "upto": null, "as_of": 1767225600000000}',1,NULL,1,1,0,0,0,'ad89ae0ca72ecfe5beaa7baec0b919e8bd17316fef7b537a7631d7d7f7b92589','done',NULL,1798446499147199,1798446499198866,NULL,51735,'ffbd63db1a2b',NULL);
INSERT INTO "redrive_partition" VALUES('dlv_13at0nj0kgrs0g0n2k9xma4q6j','uploads:2026-01-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1767225600000000}',1,NULL,1,1,0,0,0,'93712eb7a96f399b4cf36e571bd7a87ea0056eba79c3befcd970a49ee1decf09','done',NULL,1798446499108960,1798446499118736,NULL,9833,'4fb42cfc5704',NULL);
INSERT INTO "redrive_partition" VALUES('dlv_6caeya2vh8840h44qnjxgyxck4','uploads:2026-01-01T00:00Z',2,0,'globex','{"tenant": "globex", "after": null, "upto": null, "as_of": 1767225600000000}',1,NULL,1,1,0,0,0,'c07848d4b1f349eb227bc4bf45d01eb7ea806a12b170ba1814338fcd310c702f','done',NULL,1798446498981560,1798446499055705,NULL,74270,'4fb42cfc5704',NULL);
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
INSERT INTO "redrive_receipt" VALUES('uploads:2026-01-01T00:00Z',2,1,1798446498981560,'4fb42cfc5704',NULL,1751673600000000,1,0,'b104d7c0998bf4e5110047f1421aaf76b10af0e61d7c5f5724bc1761a3b4a93f','c07848d4b1f349eb227bc4bf45d01eb7ea806a12b170ba1814338fcd310c702f');
INSERT INTO "redrive_receipt" VALUES('uploads:2026-01-01T00:00Z',1,1,1798446499108960,'4fb42cfc5704',NULL,1751673600000000,1,0,'d0dda23434e91c1ad25298a199fd284dcc84627e7ee5643bb227527b2bab393a','93712eb7a96f399b4cf36e571bd7a87ea0056eba79c3befcd970a49ee1decf09');
INSERT INTO "redrive_receipt" VALUES('notes:2026-01-01T00:00Z',2,1,1798446499147199,'ffbd63db1a2b',NULL,1751673600000000,1,0,'4850ea33ba011e82cab0f55d46158948b8abe0fe4f73854a08e6e1b40f803c27','ad89ae0ca72ecfe5beaa7baec0b919e8bd17316fef7b537a7631d7d7f7b92589');
INSERT INTO "redrive_receipt" VALUES('notes:2026-01-01T00:00Z',1,1,1798446499236263,'ffbd63db1a2b',NULL,1751673600000000,1,0,'d2214f0a4f413c4889f6a81840adc14126f1a3390a6f0d5767b3a043965f44ed','904b43256af82592a434b6bdfdc7b43beb07f0173b1752ff3f514ac0f60b0cb7');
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
INSERT INTO "redrive_sweep" VALUES('notes:2026-01-01T00:00Z','notes','ffbd63db1a2b','note id tenant_id created_at - archive 315360000000000',1767225600000000,1751673600000000,1751673600000000,'55a390d7145ae68eae2ad6067524ddc6',1798446497418632,'["globex", null]',2,2,1798446497471851,NULL,NULL,NULL);
INSERT INTO "redrive_sweep" VALUES('uploads:2026-01-01T00:00Z','uploads','4fb42cfc5704','upload id tenant_id created_at - after_delete remove-file - path',1767225600000000,1751673600000000,1751673600000000,'3d5c11fa68e386b37ce40ada2606379a',1798446498039770,'["globex", null]',2,2,1798446498106875,NULL,NULL,NULL);
CREATE TABLE rejection (
  code  TEXT    NOT NULL PRIMARY KEY,      -- the error's code
  count INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO "rejection" VALUES('conflict',2);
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
) STRICT;
INSERT INTO "retention" VALUES(1,0,0,0,0);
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
INSERT INTO "schema_migration" VALUES(1,'ledger','1824621a45ca1b823b483d23ee67c330a32390f8784c2f60917694f881c13484',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(2,'retention','dfe10af2fdf420a7df1e9c2922c575c1b3b7f41b42dff7afaa1bda0247f91ea9',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(3,'gates','27660d8ebc93106b7b3b558d2001c7fb1e97b5b5962a648a20c61dd38ca1fe10',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(4,'maintenance','20208d21c3e73a3a99c45962cfda0f834ebfbe6b783aed910e4686f2131c2b4e',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(5,'audit','8ae296671483002b70b66031ff34512ec1548d767311330ace98b0071cf8ffff',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(6,'redrives','92c756fe9742ad26c580bfc400146d04862cdc0a8a057db107e7aff56b64f20f',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(7,'schedules','ed55a12ac5c183635f13609180fc96c782a3886784b1453302868ee3aec0898c',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(8,'counters','0bcc9352be3e358ca80051f567efe5876c1485227a311f61d12dc9b27a686ef3',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(9,'access','979d4faed614f1ae7b351838c1f461cfbe315e89a3d6947e24f41cb7541a5ca6',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(10,'app_version','da1023e09ec1287eb3a80884a030e83337987f0ca1761199e4f33dc9a457d2e0',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(11,'event_types','223586946c1449d10b77535a87d7cee5316f9774cd0049319b81b23f4517cd06',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(12,'redrive_reasons','05a11430d278eb9e28e5359564ce6f7972ab814b098f0b7c516e3fb89c4d202f',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(13,'foreign_letters','7c6f39513d7f1800ce5166f9da750e14d5d083725f4b2dccae21d437999b12a2',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(14,'error_details','88a8cfc796e988791239c41b6bc98cccf0bc18e22082e74679b0371fc9a4352e',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(15,'resends','41435476be5b213bd455f3a8e7013acdf9061e1effeea28a6c4dd469d257f965',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(16,'pending_keys','706995378e3fa9280cdb88572abc2657f399a116c90f2239a06370c0826ad941',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(17,'job_results','b319596ac16612a1a89812357117a8a62665f8d7b162a359d7ac4ce7db2bd824',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(18,'old_records','e5dd2b823a365c7d3e42d16fb154caf0f101d07e42d3e3a5f0d70950f5324ec2',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(19,'endpoints','e3a4d5d41ac50a3599eaff5c8870c98699e633171301b6ccc8df9404520d3d36',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(20,'failures','37f1fe4ba78761dadd385abb74b3755ab9404fc917cdfe04d0ab514bd19ddbad',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(21,'handlers','6a76ea580038fa020b5801f953d81dc607ee1b869d8c200045cf908951364721',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(22,'ordering','ecc195383239428f01de89528abac78449d817383c34c54d3533237e7e89fddc',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(23,'job_options','cb9aa05c5c957a09bb05d61f88184f60d65aadf4560901d68bb45da83fd81d96',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(24,'batches','10e268dfeb736eadd27182e5b8353c1e769b88c8291f74486b9c38b254bf754c',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(25,'tenant_schedules','f493c884f540a12905af95f1825fe7c51b9a817d84296225d1b118f9a1f832a0',0,1767227400000000);
INSERT INTO "schema_migration" VALUES(26,'imported_keys','f029c98c07d27b10ad5889edff4b58ae8f28bab58ba9cff96a28783e0d87dd6c',0,1767227400000000);
CREATE TABLE stored_secret (
  destination_id TEXT    NOT NULL,
  number         INTEGER NOT NULL,
  ciphertext     TEXT    NOT NULL,            -- the key's ID, a dot, then the nonce and the encrypted value in base64
  PRIMARY KEY (destination_id, number)
) STRICT, WITHOUT ROWID;
INSERT INTO "stored_secret" VALUES('dst_1bhp6eg00y5h93nd5hn35devzg',2,'ca3f3721c58a.8sIsAm1sJFoV0Xx4suHHz6pY3/vGirIBYu41FsweFSBRr92DxA==');
INSERT INTO "stored_secret" VALUES('dst_1bhp6eg00y5h93nd5hn35devzg',3,'ca3f3721c58a.TqHLBGVNufQEA5GtEOZYos/xXbbAr/rXqs7COGienpWeDp/B2NHnl2LRZHXjqxVDr+bTo50VSL3YQ4Y962lNaVqqGqwi+g==');
INSERT INTO "stored_secret" VALUES('dst_2je26d8t8wavffy20x94d2erw0',2,'ca3f3721c58a.eZlNjbYIMweKM5CDCaU5rT5vi4i12C4ixwk5CagC63L3NUNyHw==');
INSERT INTO "stored_secret" VALUES('dst_2je26d8t8wavffy20x94d2erw0',3,'ca3f3721c58a.9xW7gi58FgOSepPjoTuZmW51eKqutix8nk//P+5LKEDKZxafkeo96H8tUS7bnqDD8DGMaXCMwPDi59V2Ri5YyF9AmTF7PQ==');
INSERT INTO "stored_secret" VALUES('dst_6rgmree5b42p7a435w7qk91gch',1,'ca3f3721c58a.V4d/W9Gj1uC49O07vuodDUVbOyg7V8FfQ9NFgl9hAEoFfbT74HYYbkc5BIgQjzr6ibLcrcwnMjfPsrBh/VsSuoc9');
INSERT INTO "stored_secret" VALUES('dst_6rgmree5b42p7a435w7qk91gch',2,'ca3f3721c58a.ySe8R63sRzFda1TdMJmgOcjGFoPC3tVlRyX7Df7wwiBntWRlig==');
INSERT INTO "stored_secret" VALUES('dst_6rgmree5b42p7a435w7qk91gch',3,'ca3f3721c58a.Y45Kmk38/hWz512JF/Qjl4VXcHlUzaXzf/mYBU2A0FWZABe6d689FsagwkLgvVNhzEUHMf6dM7KwfiU395qy8X5XYgDyKw==');
CREATE TABLE subscription (
  destination_id TEXT NOT NULL,
  filter         TEXT NOT NULL,
  PRIMARY KEY (destination_id, filter)
) STRICT, WITHOUT ROWID;
INSERT INTO "subscription" VALUES('dst_1bhp6eg00y5h93nd5hn35devzg','order.*');
INSERT INTO "subscription" VALUES('dst_2je26d8t8wavffy20x94d2erw0','order.*');
INSERT INTO "subscription" VALUES('dst_4mt9f321r7s1x6qcxexfp6ab80','redrive.removed.dst_4mt9f321r7s1x6qcxexfp6ab80');
INSERT INTO "subscription" VALUES('dst_4p0pyk385jq2m3ptxfm829efae','redrive.removed.dst_4p0pyk385jq2m3ptxfm829efae');
CREATE TABLE tenant_minute (
  minute    INTEGER NOT NULL,               -- its beginning, microseconds
  worker    INTEGER NOT NULL,
  tenant    TEXT    NOT NULL,
  served    INTEGER NOT NULL,
  dwell     INTEGER NOT NULL,               -- microseconds from due to reserved, in all
  dwell_max INTEGER NOT NULL,
  PRIMARY KEY (minute, worker, tenant)
) STRICT, WITHOUT ROWID;
INSERT INTO "tenant_minute" VALUES(1767231000000000,1,'globex',1,1800000000,1800000000);
INSERT INTO "tenant_minute" VALUES(1798446480000000,2,'acme',3,27457,11932);
INSERT INTO "tenant_minute" VALUES(1798446480000000,3,'acme',1,261677,261677);
INSERT INTO "tenant_minute" VALUES(1798446480000000,4,'acme',4,348210,121643);
INSERT INTO "tenant_minute" VALUES(1798446480000000,5,'acme',1,44602,44602);
INSERT INTO "tenant_minute" VALUES(1798446480000000,6,'acme',1,7761,7761);
INSERT INTO "tenant_minute" VALUES(1798446480000000,7,'acme',4,205588,97446);
INSERT INTO "tenant_minute" VALUES(1798446480000000,8,'acme',2,189488,100173);
INSERT INTO "tenant_minute" VALUES(1798446480000000,9,'acme',2,111473,56707);
INSERT INTO "tenant_minute" VALUES(1798446480000000,10,'initech',4,381110,136960);
INSERT INTO "tenant_minute" VALUES(1798446480000000,11,'initech',1,50029,50029);
INSERT INTO "tenant_minute" VALUES(1798446480000000,12,'initech',1,6422,6422);
INSERT INTO "tenant_minute" VALUES(1798446480000000,13,'initech',4,222936,106423);
INSERT INTO "tenant_minute" VALUES(1798446480000000,14,'initech',2,188714,98622);
INSERT INTO "tenant_minute" VALUES(1798446480000000,15,'initech',2,119585,63960);
INSERT INTO "tenant_minute" VALUES(1798446480000000,16,'acme',3,2789784,1767691);
INSERT INTO "tenant_minute" VALUES(1798446480000000,16,'default',1,381165,381165);
INSERT INTO "tenant_minute" VALUES(1798446480000000,16,'globex',3,2506381,1663727);
INSERT INTO "tenant_minute" VALUES(1798446480000000,17,'globex',4,721809,330366);
CREATE TABLE tenant_occurrence (
  tenant     TEXT    NOT NULL,
  schedule   TEXT    NOT NULL,
  due_at     INTEGER NOT NULL,
  decision   TEXT    NOT NULL,  -- as in job_occurrence
  decided_at INTEGER NOT NULL,
  seq        INTEGER,           -- its delivery
  PRIMARY KEY (tenant, schedule, due_at)
) STRICT, WITHOUT ROWID;
INSERT INTO "tenant_occurrence" VALUES('globex','trial',1767229200000000,'run',1767231000000000,1);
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
  paused_why TEXT,
  PRIMARY KEY (tenant, name),
  CHECK ((paused_at IS NULL) = (check_at IS NOT NULL))
) STRICT;
INSERT INTO "tenant_schedule" VALUES('globex','hourly digest','digest','every 1h','{"recipient":"hourly digest"}','latest',86400000000,'buffer_one',0,957036425720557113,1798446503405218,1798448400000000,1798448400000000,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "tenant_schedule" VALUES('globex','paused digest','digest','every 1h','{"recipient":"paused digest"}','latest',86400000000,'buffer_one',0,41350081316787923,1798446503407663,1798448400000000,NULL,NULL,NULL,1798446503408756,'library','unpaid');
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
INSERT INTO "transition" VALUES(1,10,1798446492069786,'cancelled',0,0,NULL,'library','wrong file',NULL);
INSERT INTO "transition" VALUES(2,13,1798446492849788,'resend',0,0,NULL,'library','resent through the endpoints API',NULL);
INSERT INTO "transition" VALUES(3,13,1798446492849788,'copy_of',0,0,'dlv_7scxp236z34ecrsrqybnfq01cd',NULL,NULL,NULL);
INSERT INTO "transition" VALUES(4,12,1798446492849788,'resent',0,1,'dlv_3zxy9r3v517c3j4ewdajw2nnk8','library','resent through the endpoints API',NULL);
INSERT INTO "transition" VALUES(5,15,1798446493038801,'discarded',0,1,NULL,'library','removed through the endpoints API',NULL);
INSERT INTO "transition" VALUES(6,12,1798446493073132,'payload_erased',0,1,NULL,'library',NULL,NULL);
INSERT INTO "transition" VALUES(7,13,1798446493073132,'payload_erased',0,1,NULL,'library',NULL,NULL);
INSERT INTO "transition" VALUES(8,17,1798446494040241,'rescheduled',0,1,NULL,'library','fixed',1798446494040241);
INSERT INTO "transition" VALUES(9,23,1798446494686191,'cancelled',0,0,NULL,'batches','wrong file',NULL);
INSERT INTO "transition" VALUES(10,26,1798446495614508,'resend',0,0,NULL,'endpoints','resent through the endpoints API',NULL);
INSERT INTO "transition" VALUES(11,26,1798446495614508,'copy_of',0,0,'dlv_2sa2b602qfppey1arysdyqwz7e',NULL,NULL,NULL);
INSERT INTO "transition" VALUES(12,25,1798446495614508,'resent',0,1,'dlv_11afgaetqqsxt2pydrhgqn46fr','endpoints','resent through the endpoints API',NULL);
INSERT INTO "transition" VALUES(13,28,1798446495805989,'discarded',0,1,NULL,'endpoints','removed through the endpoints API',NULL);
INSERT INTO "transition" VALUES(14,25,1798446495858773,'payload_erased',0,1,NULL,'endpoints',NULL,NULL);
INSERT INTO "transition" VALUES(15,26,1798446495858773,'payload_erased',0,1,NULL,'endpoints',NULL,NULL);
INSERT INTO "transition" VALUES(16,30,1798446496495060,'rescheduled',0,1,NULL,'failures','fixed',1798446496495060);
CREATE TABLE upload (id INTEGER PRIMARY KEY, tenant_id TEXT NOT NULL, path TEXT, created_at TIMESTAMP NOT NULL);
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
INSERT INTO "work_counter" VALUES('attempts','cleanup','notes','delivered ok',0,2,1798446499336868);
INSERT INTO "work_counter" VALUES('attempts','cleanup','uploads','delivered ok',0,2,1798446499336868);
INSERT INTO "work_counter" VALUES('attempts','digest','','delivered ok',1,1,1767231000000000);
INSERT INTO "work_counter" VALUES('attempts','endpoint-health','','delivered ok',5,1,1798446495769142);
INSERT INTO "work_counter" VALUES('attempts','endpoint-health','','delivered ok',7,1,1798446493003239);
INSERT INTO "work_counter" VALUES('attempts','mail','','delivered ok',1,2,1798446494122497);
INSERT INTO "work_counter" VALUES('attempts','mail','','delivered ok',7,2,1798446496581047);
INSERT INTO "work_counter" VALUES('attempts','mail','','permanent handler_error',0,1,1798446493780871);
INSERT INTO "work_counter" VALUES('attempts','mail','','permanent handler_error',6,1,1798446496187519);
INSERT INTO "work_counter" VALUES('attempts','mail','','retryable handler_error',0,1,1798446493780871);
INSERT INTO "work_counter" VALUES('attempts','mail','','retryable handler_error',1,1,1798446501351851);
INSERT INTO "work_counter" VALUES('attempts','mail','','retryable handler_error',6,1,1798446496187519);
INSERT INTO "work_counter" VALUES('attempts','parse','','delivered ok',1,1,1798446501351851);
INSERT INTO "work_counter" VALUES('attempts','parse','','delivered ok',2,3,1798446494545639);
INSERT INTO "work_counter" VALUES('attempts','parse','','delivered ok',4,3,1798446491969368);
INSERT INTO "work_counter" VALUES('attempts','remove-file','','delivered ok',0,2,1798446499413078);
INSERT INTO "work_counter" VALUES('attempts','render','','delivered ok',3,1,1798446491658567);
INSERT INTO "work_counter" VALUES('attempts','report','','delivered ok',2,1,1798446494601760);
INSERT INTO "work_counter" VALUES('attempts','report','','delivered ok',3,1,1798446494761591);
INSERT INTO "work_counter" VALUES('attempts','report','','delivered ok',4,1,1798446492027681);
INSERT INTO "work_counter" VALUES('attempts','report','','delivered ok',5,1,1798446492138285);
INSERT INTO "work_counter" VALUES('attempts','step','','delivered ok',0,1,1798446499336868);
INSERT INTO "work_counter" VALUES('attempts','step','','delivered ok',2,3,1798446491544665);
INSERT INTO "work_counter" VALUES('attempts','step','','permanent rejected',1,1,1798446501351851);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_1bhp6eg00y5h93nd5hn35devzg','delivered ok',4,1,1798446495473706);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_1bhp6eg00y5h93nd5hn35devzg','delivered ok',5,2,1798446495741046);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_2je26d8t8wavffy20x94d2erw0','delivered ok',6,1,1798446492756304);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_2je26d8t8wavffy20x94d2erw0','delivered ok',7,2,1798446492971088);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_4mt9f321r7s1x6qcxexfp6ab80','permanent gone',5,1,1798446495741046);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_4p0pyk385jq2m3ptxfm829efae','permanent gone',7,1,1798446492971088);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_6rgmree5b42p7a435w7qk91gch','retryable http_5xx',1,1,1798446501351851);
INSERT INTO "work_counter" VALUES('completion','cleanup','','1',0,1,1798446499336868);
INSERT INTO "work_counter" VALUES('completion','cleanup','','5',0,3,1798446499336868);
INSERT INTO "work_counter" VALUES('completion','cleanup','','sum',0,5561772,1798446499336868);
INSERT INTO "work_counter" VALUES('completion','digest','','1',1,1,1767231000000000);
INSERT INTO "work_counter" VALUES('completion','digest','','sum',1,4798,1767231000000000);
INSERT INTO "work_counter" VALUES('completion','endpoint-health','','1',5,1,1798446495769142);
INSERT INTO "work_counter" VALUES('completion','endpoint-health','','1',7,1,1798446493003239);
INSERT INTO "work_counter" VALUES('completion','endpoint-health','','sum',5,8795,1798446495769142);
INSERT INTO "work_counter" VALUES('completion','endpoint-health','','sum',7,8490,1798446493003239);
INSERT INTO "work_counter" VALUES('completion','mail','','1',1,2,1798446494122497);
INSERT INTO "work_counter" VALUES('completion','mail','','1',7,2,1798446496581047);
INSERT INTO "work_counter" VALUES('completion','mail','','sum',1,504157,1798446494122497);
INSERT INTO "work_counter" VALUES('completion','mail','','sum',7,561159,1798446496581047);
INSERT INTO "work_counter" VALUES('completion','parse','','1',1,1,1798446501351851);
INSERT INTO "work_counter" VALUES('completion','parse','','1',2,3,1798446494545639);
INSERT INTO "work_counter" VALUES('completion','parse','','1',4,3,1798446491969368);
INSERT INTO "work_counter" VALUES('completion','parse','','sum',1,332162,1798446501351851);
INSERT INTO "work_counter" VALUES('completion','parse','','sum',2,375661,1798446494545639);
INSERT INTO "work_counter" VALUES('completion','parse','','sum',4,343492,1798446491969368);
INSERT INTO "work_counter" VALUES('completion','remove-file','','1',0,2,1798446499413078);
INSERT INTO "work_counter" VALUES('completion','remove-file','','sum',0,44443,1798446499413078);
INSERT INTO "work_counter" VALUES('completion','render','','1',3,1,1798446491658567);
INSERT INTO "work_counter" VALUES('completion','render','','sum',3,264054,1798446491658567);
INSERT INTO "work_counter" VALUES('completion','report','','1',2,1,1798446494601760);
INSERT INTO "work_counter" VALUES('completion','report','','1',3,1,1798446494761591);
INSERT INTO "work_counter" VALUES('completion','report','','1',4,1,1798446492027681);
INSERT INTO "work_counter" VALUES('completion','report','','1',5,1,1798446492138285);
INSERT INTO "work_counter" VALUES('completion','report','','sum',2,12677,1798446494601760);
INSERT INTO "work_counter" VALUES('completion','report','','sum',3,52591,1798446494761591);
INSERT INTO "work_counter" VALUES('completion','report','','sum',4,14063,1798446492027681);
INSERT INTO "work_counter" VALUES('completion','report','','sum',5,46824,1798446492138285);
INSERT INTO "work_counter" VALUES('completion','step','','1',0,1,1798446499336868);
INSERT INTO "work_counter" VALUES('completion','step','','1',2,3,1798446491544665);
INSERT INTO "work_counter" VALUES('completion','step','','sum',0,382103,1798446499336868);
INSERT INTO "work_counter" VALUES('completion','step','','sum',2,31707,1798446491544665);
INSERT INTO "work_counter" VALUES('completion','webhook','','1',4,1,1798446495473706);
INSERT INTO "work_counter" VALUES('completion','webhook','','1',5,2,1798446495741046);
INSERT INTO "work_counter" VALUES('completion','webhook','','1',6,1,1798446492756304);
INSERT INTO "work_counter" VALUES('completion','webhook','','1',7,2,1798446492971088);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',4,73919,1798446495473706);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',5,172015,1798446495741046);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',6,19281,1798446492756304);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',7,158569,1798446492971088);
INSERT INTO "work_counter" VALUES('deaths','','','',0,5,1798446501202588);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','0.05',0,1,1798446499336868);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','0.1',0,1,1798446499336868);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','sum',0,117931,1798446499336868);
INSERT INTO "work_counter" VALUES('duration','cleanup','uploads','0.05',0,1,1798446499336868);
INSERT INTO "work_counter" VALUES('duration','cleanup','uploads','0.25',0,1,1798446499336868);
INSERT INTO "work_counter" VALUES('duration','cleanup','uploads','sum',0,190738,1798446499336868);
INSERT INTO "work_counter" VALUES('duration','digest','','0.05',1,1,1767231000000000);
INSERT INTO "work_counter" VALUES('duration','digest','','sum',1,4798,1767231000000000);
INSERT INTO "work_counter" VALUES('duration','endpoint-health','','0.05',5,1,1798446495769142);
INSERT INTO "work_counter" VALUES('duration','endpoint-health','','0.05',7,1,1798446493003239);
INSERT INTO "work_counter" VALUES('duration','endpoint-health','','sum',5,1506,1798446495769142);
INSERT INTO "work_counter" VALUES('duration','endpoint-health','','sum',7,1803,1798446493003239);
INSERT INTO "work_counter" VALUES('duration','mail','','0.05',0,2,1798446493780871);
INSERT INTO "work_counter" VALUES('duration','mail','','0.05',1,3,1798446501351851);
INSERT INTO "work_counter" VALUES('duration','mail','','0.05',6,2,1798446496187519);
INSERT INTO "work_counter" VALUES('duration','mail','','0.05',7,2,1798446496581047);
INSERT INTO "work_counter" VALUES('duration','mail','','sum',0,10247,1798446493780871);
INSERT INTO "work_counter" VALUES('duration','mail','','sum',1,9069,1798446501351851);
INSERT INTO "work_counter" VALUES('duration','mail','','sum',6,11675,1798446496187519);
INSERT INTO "work_counter" VALUES('duration','mail','','sum',7,2219,1798446496581047);
INSERT INTO "work_counter" VALUES('duration','parse','','0.05',1,1,1798446501351851);
INSERT INTO "work_counter" VALUES('duration','parse','','0.05',2,3,1798446494545639);
INSERT INTO "work_counter" VALUES('duration','parse','','0.05',4,3,1798446491969368);
INSERT INTO "work_counter" VALUES('duration','parse','','sum',1,1796,1798446501351851);
INSERT INTO "work_counter" VALUES('duration','parse','','sum',2,4074,1798446494545639);
INSERT INTO "work_counter" VALUES('duration','parse','','sum',4,5584,1798446491969368);
INSERT INTO "work_counter" VALUES('duration','remove-file','','0.05',0,2,1798446499413078);
INSERT INTO "work_counter" VALUES('duration','remove-file','','sum',0,1381,1798446499413078);
INSERT INTO "work_counter" VALUES('duration','render','','0.05',3,1,1798446491658567);
INSERT INTO "work_counter" VALUES('duration','render','','sum',3,2377,1798446491658567);
INSERT INTO "work_counter" VALUES('duration','report','','0.05',2,1,1798446494601760);
INSERT INTO "work_counter" VALUES('duration','report','','0.05',3,1,1798446494761591);
INSERT INTO "work_counter" VALUES('duration','report','','0.05',4,1,1798446492027681);
INSERT INTO "work_counter" VALUES('duration','report','','0.05',5,1,1798446492138285);
INSERT INTO "work_counter" VALUES('duration','report','','sum',2,3154,1798446494601760);
INSERT INTO "work_counter" VALUES('duration','report','','sum',3,2562,1798446494761591);
INSERT INTO "work_counter" VALUES('duration','report','','sum',4,3761,1798446492027681);
INSERT INTO "work_counter" VALUES('duration','report','','sum',5,2222,1798446492138285);
INSERT INTO "work_counter" VALUES('duration','step','','0.05',0,1,1798446499336868);
INSERT INTO "work_counter" VALUES('duration','step','','0.05',1,1,1798446501351851);
INSERT INTO "work_counter" VALUES('duration','step','','0.05',2,3,1798446491544665);
INSERT INTO "work_counter" VALUES('duration','step','','sum',0,938,1798446499336868);
INSERT INTO "work_counter" VALUES('duration','step','','sum',1,3743,1798446501351851);
INSERT INTO "work_counter" VALUES('duration','step','','sum',2,4250,1798446491544665);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_1bhp6eg00y5h93nd5hn35devzg','0.05',5,2,1798446495741046);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_1bhp6eg00y5h93nd5hn35devzg','0.1',4,1,1798446495473706);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_1bhp6eg00y5h93nd5hn35devzg','sum',4,67497,1798446495473706);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_1bhp6eg00y5h93nd5hn35devzg','sum',5,12840,1798446495741046);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_2je26d8t8wavffy20x94d2erw0','0.05',6,1,1798446492756304);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_2je26d8t8wavffy20x94d2erw0','0.05',7,2,1798446492971088);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_2je26d8t8wavffy20x94d2erw0','sum',6,11520,1798446492756304);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_2je26d8t8wavffy20x94d2erw0','sum',7,14557,1798446492971088);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_4mt9f321r7s1x6qcxexfp6ab80','0.05',5,1,1798446495741046);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_4mt9f321r7s1x6qcxexfp6ab80','sum',5,15889,1798446495741046);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_4p0pyk385jq2m3ptxfm829efae','0.05',7,1,1798446492971088);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_4p0pyk385jq2m3ptxfm829efae','sum',7,18469,1798446492971088);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_6rgmree5b42p7a435w7qk91gch','0.1',1,1,1798446501351851);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_6rgmree5b42p7a435w7qk91gch','sum',1,81745,1798446501351851);
INSERT INTO "work_counter" VALUES('receiver_duplicates','cleanup','notes','',0,0,1798446499336868);
INSERT INTO "work_counter" VALUES('receiver_duplicates','cleanup','uploads','',0,0,1798446499336868);
INSERT INTO "work_counter" VALUES('receiver_duplicates','digest','','',1,0,1767231000000000);
INSERT INTO "work_counter" VALUES('receiver_duplicates','endpoint-health','','',7,0,1798446493003239);
INSERT INTO "work_counter" VALUES('receiver_duplicates','mail','','',0,0,1798446493780871);
INSERT INTO "work_counter" VALUES('receiver_duplicates','parse','','',4,0,1798446491969368);
INSERT INTO "work_counter" VALUES('receiver_duplicates','remove-file','','',0,0,1798446499413078);
INSERT INTO "work_counter" VALUES('receiver_duplicates','render','','',3,0,1798446491658567);
INSERT INTO "work_counter" VALUES('receiver_duplicates','report','','',4,0,1798446492027681);
INSERT INTO "work_counter" VALUES('receiver_duplicates','step','','',2,0,1798446491544665);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_1bhp6eg00y5h93nd5hn35devzg','',4,0,1798446495473706);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_2je26d8t8wavffy20x94d2erw0','',6,0,1798446492756304);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_4mt9f321r7s1x6qcxexfp6ab80','',5,0,1798446495741046);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_4p0pyk385jq2m3ptxfm829efae','',7,0,1798446492971088);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_6rgmree5b42p7a435w7qk91gch','',1,0,1798446501351851);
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
INSERT INTO "worker" VALUES(1,'wrk_80fe16a2a857f32d','shop-host',28349,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1767231000000000,1767231000000000,1767231000000000,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(2,'wrk_26aeebc90d4dd390','shop-host',28385,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798446491455876,1798446491583477,1798446491583477,1,NULL,0,'["default"]');
INSERT INTO "worker" VALUES(3,'wrk_327bba24759dc43b','shop-host',28385,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1]]',1798446491633944,1798446491671635,1798446491671635,1,NULL,0,'["reports"]');
INSERT INTO "worker" VALUES(4,'wrk_148aac280bfc0eaf','shop-host',28435,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798446491920980,1798446492042485,1798446492042485,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(5,'wrk_7c8f582552d1e6ec','shop-host',28435,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798446492117660,1798446492157365,1798446492157365,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(6,'wrk_1ea7020e930573db','shop-host',28487,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798446492676370,1798446492786740,1798446492786740,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(7,'wrk_7aeb156bc63135c1','shop-host',28487,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798446492901794,1798446493020107,1798446493020107,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(8,'wrk_8b65ac90e62dc157','shop-host',28549,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798446493728509,1798446493811001,1798446493811001,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(9,'wrk_28942fb3013096e7','shop-host',28549,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798446494088937,1798446494165987,1798446494165987,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(10,'wrk_f74bf5446dc7751d','shop-host',28604,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798446494501139,1798446494613744,1798446494613744,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(11,'wrk_487bf87c3836da45','shop-host',28604,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798446494734376,1798446494776082,1798446494776082,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(12,'wrk_b44b40a3eb95b78b','shop-host',28655,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798446495333780,1798446495505773,1798446495505773,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(13,'wrk_8e7418036f9a22c1','shop-host',28655,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798446495679192,1798446495784315,1798446495784315,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(14,'wrk_784ecb00f0dce868','shop-host',28710,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798446496133613,1798446496212601,1798446496212601,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(15,'wrk_60cdade07de8078c','shop-host',28710,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798446496551325,1798446496619357,1798446496619357,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(16,'wrk_b7acb87bd4005ca1','shop-host',28767,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798446498899562,1798446499434550,1798446499434550,1,NULL,1,'["default", "cli"]');
INSERT INTO "worker" VALUES(17,'wrk_7d668c7758b290c4','shop-host',28820,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798446501174106,1798446501418732,1798446501418732,1,NULL,1,'[]');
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
INSERT INTO "worker_minute" VALUES(1767231000000000,1,2,1,0,1,4798);
INSERT INTO "worker_minute" VALUES(1798446480000000,2,7,4,0,3,4250);
INSERT INTO "worker_minute" VALUES(1798446480000000,3,2,1,0,1,2377);
INSERT INTO "worker_minute" VALUES(1798446480000000,4,6,2,0,4,9345);
INSERT INTO "worker_minute" VALUES(1798446480000000,5,2,1,0,1,2222);
INSERT INTO "worker_minute" VALUES(1798446480000000,6,3,2,0,1,11520);
INSERT INTO "worker_minute" VALUES(1798446480000000,7,6,2,0,4,34829);
INSERT INTO "worker_minute" VALUES(1798446480000000,8,3,1,0,2,10247);
INSERT INTO "worker_minute" VALUES(1798446480000000,9,3,1,0,2,2570);
INSERT INTO "worker_minute" VALUES(1798446480000000,10,6,2,0,4,7228);
INSERT INTO "worker_minute" VALUES(1798446480000000,11,2,1,0,1,2562);
INSERT INTO "worker_minute" VALUES(1798446480000000,12,3,2,0,1,67497);
INSERT INTO "worker_minute" VALUES(1798446480000000,13,6,2,0,4,30235);
INSERT INTO "worker_minute" VALUES(1798446480000000,14,3,1,0,2,11675);
INSERT INTO "worker_minute" VALUES(1798446480000000,15,3,1,0,2,2219);
INSERT INTO "worker_minute" VALUES(1798446480000000,16,15,8,0,7,310988);
INSERT INTO "worker_minute" VALUES(1798446480000000,17,7,3,0,4,93783);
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
CREATE TRIGGER redrive_frozen BEFORE UPDATE ON redrive
WHEN OLD.state <> 'freezing' AND (
  NEW.digest <> OLD.digest OR NEW.selected <> OLD.selected OR NEW.author <> OLD.author OR NEW.attempts <> OLD.attempts
  OR NEW.reason <> OLD.reason OR NEW.selection <> OLD.selection OR NEW.shown <> OLD.shown OR NEW.canary <> OLD.canary
  OR NEW.halt_percent <> OLD.halt_percent OR NEW.interval_ns <> OLD.interval_ns OR NEW.expires_at <> OLD.expires_at
  OR NEW.second_person <> OLD.second_person
  OR (OLD.approver IS NOT NULL AND NEW.approver IS NOT OLD.approver)
  OR (OLD.state IN ('rejected', 'done', 'ended', 'expired') AND NEW.state <> OLD.state))
BEGIN SELECT RAISE(ABORT, 'redrive: what was planned does not change'); END;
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
CREATE TRIGGER redrive_hold_change_add BEFORE INSERT ON redrive_hold_change
WHEN EXISTS (SELECT 1 FROM redrive_hold_change WHERE tenant = NEW.tenant)
BEGIN UPDATE redrive_hold_change SET changes = changes + NEW.changes WHERE tenant = NEW.tenant; SELECT RAISE(IGNORE); END;
CREATE INDEX redrive_archive_due ON redrive_archive (policy, due_at);
CREATE INDEX redrive_archive_sweep ON redrive_archive (sweep, number);
CREATE INDEX redrive_outbox_due ON redrive_outbox (policy, due_at);
COMMIT;
PRAGMA application_id = 0;
PRAGMA user_version = 0;
