BEGIN TRANSACTION;
CREATE TABLE api_token (secret TEXT);
INSERT INTO "api_token" VALUES('redrive_WQSmZQsnf8orP8fD5yTGySPXYGAdNQVgu-CvGhxupGw');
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
INSERT INTO "attempt" VALUES(1,1,0,1,1,1767231000000000,1767231000000000,3166,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(2,1,0,1,2,1798326833043440,1798326833052393,1623,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(3,1,0,1,2,1798326833064811,1798326833068905,914,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(4,1,0,1,2,1798326833079331,1798326833084238,937,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(5,1,0,1,3,1798326833180462,1798326833186318,2509,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(6,1,0,1,4,1798326833447626,1798326833457088,2983,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(7,1,0,1,4,1798326833459090,1798326833463828,1037,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(8,1,0,1,4,1798326833464440,1798326833468302,857,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(9,1,0,1,4,1798326833504737,1798326833510866,3030,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(11,1,0,1,5,1798326833601132,1798326833605458,1745,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(12,1,0,1,6,1798326833984379,1798326833998775,8601,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(13,1,0,1,7,1798326834161642,1798326834167626,3421,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(14,1,0,1,7,1798326834153180,1798326834161110,4784,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(15,1,0,1,7,1798326834137798,1798326834151395,9554,'permanent','gone',410,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(16,1,0,1,7,1798326834183599,1798326834187428,1430,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(17,1,0,1,8,1798326834602406,1798326834616996,6782,'retryable','handler_error',NULL,NULL,1798330434616996,0,0,'ConnectionError','shop.py:59 in mail',NULL,1744180639670295300);
INSERT INTO "attempt" VALUES(17,2,0,2,9,1798326834896284,1798326834900385,744,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(18,1,0,1,8,1798326834620189,1798326834626433,2479,'permanent','handler_error',NULL,NULL,NULL,0,0,'KeyError','shop.py:59 in mail',NULL,756192121522110445);
INSERT INTO "attempt" VALUES(18,2,1,1,9,1798326834901799,1798326834904983,601,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(19,1,0,1,10,1798326835194613,1798326835202916,2361,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(20,1,0,1,10,1798326835204465,1798326835208231,862,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(21,1,0,1,10,1798326835208772,1798326835212451,840,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(22,1,0,1,10,1798326835248038,1798326835253582,3089,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(24,1,0,1,11,1798326835388071,1798326835394279,2268,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(25,1,0,1,12,1798326835912733,1798326835967879,45762,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(26,1,0,1,13,1798326836229481,1798326836239371,5774,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(27,1,0,1,13,1798326836197015,1798326836209218,7391,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(28,1,0,1,13,1798326836210040,1798326836227334,13050,'permanent','gone',410,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(29,1,0,1,13,1798326836263900,1798326836269493,2216,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(30,1,0,1,14,1798326836587865,1798326836598664,5047,'retryable','handler_error',NULL,NULL,1798330436598664,0,0,'ConnectionError','shop.py:59 in mail',NULL,1744180639670295300);
INSERT INTO "attempt" VALUES(30,2,0,2,15,1798326836909399,1798326836913866,724,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(31,1,0,1,14,1798326836601449,1798326836606841,2299,'permanent','handler_error',NULL,NULL,NULL,0,0,'KeyError','shop.py:59 in mail',NULL,756192121522110445);
INSERT INTO "attempt" VALUES(31,2,1,1,15,1798326836915218,1798326836918207,631,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(32,1,0,1,16,1798326838711011,1798326838730659,16241,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(33,1,0,1,16,1798326838620682,1798326838710421,85589,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(34,1,0,1,16,1798326838593128,1798326838619906,21945,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(35,1,0,1,16,1798326838459982,1798326838591446,123314,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(36,1,0,1,16,1798326838762959,1798326838767215,901,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(37,1,0,1,16,1798326838857639,1798326838860788,643,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(38,1,0,1,16,1798326838861234,1798326838864513,746,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(39,1,0,1,17,1798326840216801,1798326840225691,2952,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:53 in step',NULL,3596274216070892350);
INSERT INTO "attempt" VALUES(42,1,0,1,17,1798326840229234,1798326840237953,4074,'retryable','handler_error',NULL,NULL,1798330440237953,0,0,'ConnectionError','shop.py:59 in mail',NULL,1744180639670295300);
INSERT INTO "attempt" VALUES(43,1,0,1,17,1798326840246968,1798326840284698,34740,'retryable','http_5xx',500,NULL,1798330440284698,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(44,1,0,1,17,1798326840240019,1798326840245397,1716,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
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
INSERT INTO "audit" VALUES(2,1767227400000000,'library','destination.add','dst_7hk5kb5skcw47rybqkmpsdcm83',NULL,NULL,'{"url": "http://127.0.0.1:18406/...", "policy": {"max_attempts": 12, "max_age": 259200000000, "base": 3600000000, "cap": 3600000000, "jitter": "none"}, "headers": ["X-Api-Key: stored:secret-2"], "secrets": ["stored:secret-1"], "overrides": ["3xx=retryable", "400-409=retryable", "411-499=retryable"], "certificate": "retryable", "allow_http": true, "excerpt": 500, "signatures": ["standard", "netbox"]}',X'897795D8D85A6AF35D2AAE63E2B2CD8B79066324A41BDA8AD7DD7138C544435B',NULL,NULL);
INSERT INTO "audit" VALUES(3,1767227400000000,'library','schedule.created','schedule globex/trial',NULL,NULL,'{"handler": "digest", "timing": "every 1h", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 0}',X'CEFCEC9B3A27C77DF37F74C63C118B39B0B9064AE7FB94AB2EC04AFED1163A45',NULL,NULL);
INSERT INTO "audit" VALUES(4,1767231000000000,'library','schedule.removed','schedule globex/trial','expired','{"handler": "digest", "timing": "every 1h", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 0}',NULL,X'45EECA0DD29113A32FB00B7BD09896F11049D4E07F9A1EE5FDC18A489CCBB518',NULL,NULL);
INSERT INTO "audit" VALUES(5,1798326832664785,'ann','secrets.rekeyed','ledger','rotation',NULL,'{"key_id": "ca3f3721c58a", "secrets": 2}',X'D15C9443A417F94D0A390C36FF7D11EA36D66915FD61E3A10E02F8E53AA45092','admin','cli');
INSERT INTO "audit" VALUES(6,1798326833537705,'library','batch.results_viewed','bch_1qdvarz86ry19gq6qqvd4ef9ra',NULL,NULL,NULL,X'3AC738BAD48C56A86EEC50F69EE8C33B36840ED9A88DF27D692D111D5059736F',NULL,NULL);
INSERT INTO "audit" VALUES(7,1798326833546212,'library','batch.cancelled','bch_3caw6fdtfpzxe4qbz8qzhwaeq5','wrong file','running','cancelled',X'58058C4E4326BA3D93550A402FA46407747631FD57435D92C1FF1B6A2A2DBC3D',NULL,NULL);
INSERT INTO "audit" VALUES(8,1798326833745116,'library','schedule.created','schedule acme/leap day',NULL,NULL,'{"handler": "digest", "timing": "0 8 29 2 * Europe/Berlin", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 300000000}',X'302A96B2E584541A3A22A15D4167C431877AD1F8ACBC1C72ECF5CE724B45FADB',NULL,NULL);
INSERT INTO "audit" VALUES(9,1798326833749597,'library','schedule.paused','schedule acme/leap day','unpaid',NULL,NULL,X'DBA96CA345F7451384EA8707E005F1EB9A43E678AB863EC3210AB8CB522C34E9',NULL,NULL);
INSERT INTO "audit" VALUES(10,1798326833757868,'library','schedule.resumed','schedule acme/leap day',NULL,NULL,NULL,X'D60F38376235DBA530A4277BA36DCBE549FE93F843378D1AFC5B1431971DFAD5',NULL,NULL);
INSERT INTO "audit" VALUES(11,1798326833761418,'library','schedule.removed','schedule acme/leap day',NULL,'{"handler": "digest", "timing": "0 8 29 2 * Europe/Berlin", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 300000000}',NULL,X'9BBCF8970781CA4B70224DD8123575CF3C6168B3D024FF48EB5E2F11B9A05913',NULL,NULL);
INSERT INTO "audit" VALUES(12,1798326833871772,'library','destination.add','dst_0tfdjbha2ge7btyar04hhgfn5a',NULL,NULL,'{"url": "http://127.0.0.1:18406/...", "event_types": ["order.paid"], "policy": {"max_attempts": 12, "max_age": 259200000000, "base": 3600000000, "cap": 3600000000, "jitter": "none"}, "secrets": ["stored:secret-1"], "overrides": ["3xx=retryable", "400-409=retryable", "411-499=retryable"], "certificate": "retryable", "allow_http": true, "excerpt": 500, "signatures": ["standard", "svix", "stripe", "github", "netbox", "bearer"]}',X'BAFB950497160276C46C5CCB06E1DF188DAB2EBC2C33F9F23FDBD20B5C8A694B',NULL,NULL);
INSERT INTO "audit" VALUES(13,1798326833908283,'library','destination.change','dst_0tfdjbha2ge7btyar04hhgfn5a',NULL,'{"event_types": ["order.paid"], "headers": []}','{"event_types": ["order.*"], "headers": ["X-Api-Key: stored:secret-2"]}',X'AF9BFD67C80EB20F7DFC91662F4284180B0A0D0DD526A38086D2C508DE526ABD',NULL,NULL);
INSERT INTO "audit" VALUES(14,1798326833908283,'library','endpoint.described','dst_0tfdjbha2ge7btyar04hhgfn5a',NULL,NULL,NULL,X'C5B652353268D39652D6DC8870E8CF7F9BFC1A32FCBC689EB59793189DF0EE30',NULL,NULL);
INSERT INTO "audit" VALUES(15,1798326834072476,'library','destination.change','dst_0tfdjbha2ge7btyar04hhgfn5a',NULL,'{"secrets": ["stored:secret-1"]}','{"secrets": ["stored:secret-3"]}',X'9FADBAE1D03B5457FD95AAF4CD8D003EDB67E7013473D122BC124BC89263232A',NULL,NULL);
INSERT INTO "audit" VALUES(16,1798326834076802,'library','endpoint.secret_revealed','dst_0tfdjbha2ge7btyar04hhgfn5a',NULL,NULL,NULL,X'40687C4E186B7DD0B3FABBD5C9D4DA8EC5AF5401470E15973AEA3035FEBD07D1',NULL,NULL);
INSERT INTO "audit" VALUES(17,1798326834079010,'library','destination.add','dst_5nfxb8ykn5kh7wf02vv9c8nvw2',NULL,NULL,'{"url": "http://127.0.0.1:18406/...", "event_types": ["order.paid"], "policy": {"max_attempts": 12, "max_age": 259200000000, "base": 3600000000, "cap": 3600000000, "jitter": "none"}, "secrets": ["stored:secret-1"], "overrides": ["3xx=retryable", "400-409=retryable", "411-499=retryable"], "certificate": "retryable", "allow_http": true, "excerpt": 500}',X'80ED3B3AAEC0B52FD7B2739D0A3FE657F62D41A9533A182A51396014982A7CF2',NULL,NULL);
INSERT INTO "audit" VALUES(18,1798326834083281,'library','endpoint.resend','dst_0tfdjbha2ge7btyar04hhgfn5a',NULL,'delivered','{"delivery": "dlv_3awp584q2d26np8abjrfa3dprj", "sent_as": "dlv_3j0ap2dm1s7psxt60epk12r1ms"}',X'FB456CD0789B8D1C09CF6724D7F5EC752D996475FD958E454EF5B27C41710FF5',NULL,NULL);
INSERT INTO "audit" VALUES(19,1798326834092040,'library','endpoint.example','dst_0tfdjbha2ge7btyar04hhgfn5a',NULL,NULL,'{"delivery": "dlv_2w9am6szt6zzrvqbk98k9p0yq5", "event_type": "order.paid"}',X'F8864D0FDED6AC696FA312A6613D9F243536260E4AEC5F431A339D4781A04E23',NULL,NULL);
INSERT INTO "audit" VALUES(20,1798326834145354,'redrive','destination.disable','dst_5nfxb8ykn5kh7wf02vv9c8nvw2','410 Gone','enabled','disabled',X'73C772560A2C4AA14B2E05FA7A61325435A6AA0FF3E47DED7DE72D39215BC5D3',NULL,NULL);
INSERT INTO "audit" VALUES(21,1798326834208082,'library','destination.remove','dst_5nfxb8ykn5kh7wf02vv9c8nvw2','removed through the endpoints API','{"name": "endpoint-2vv9c8nvw2"}','{"name": "endpoint-2vv9c8nvw2~removed"}',X'BCA2D52F205C4ED8B6AE65916DBF50F853E150DFA2F4BB1CE7D0C0415E633B44',NULL,NULL);
INSERT INTO "audit" VALUES(22,1798326834220739,'library','endpoint.recover','dst_0tfdjbha2ge7btyar04hhgfn5a',NULL,NULL,'{"retried": 0, "replayed": 0}',X'0F7A99B436893879C28ECEB82DD34B679F8117713437C8B747F69A0249CD826F',NULL,NULL);
INSERT INTO "audit" VALUES(23,1798326834224102,'library','destination.disable','dst_0tfdjbha2ge7btyar04hhgfn5a','disabled through the endpoints API','enabled','disabled',X'91681D188F0B5D3DEA2FF399F560632C2EF5AC9735D973C77CAAFDCCB3C2E20B',NULL,NULL);
INSERT INTO "audit" VALUES(24,1798326834228230,'library','destination.enable','dst_0tfdjbha2ge7btyar04hhgfn5a','enabled through the endpoints API','disabled','enabled',X'1E06DA8940A90472A73CB202C3C02F9E7F1455986FEB1E3F86CFD3A84C50DF6C',NULL,NULL);
INSERT INTO "audit" VALUES(25,1798326834232406,'library','event.payload_erased','evt_433cvg93jwygxnza0195bv7zsk',NULL,NULL,NULL,X'565AB3B6649BCA1E58D381C3288E6BD8704A618A9C67C89523596796AF1C6016',NULL,NULL);
INSERT INTO "audit" VALUES(26,1798326834687703,'library','dead.exported','dead letters',NULL,NULL,'{"dead_letters": 1, "newest": "dlv_2rhycrzme5k80hm4kc285k7qmm", "oldest": "dlv_2rhycrzme5k80hm4kc285k7qmm", "asked": {"tenant": "acme", "handler": "mail", "state": "open"}}',X'194A42E1D5C11C130A5DF2B0A8A666FAA16E8B9B161F20D5009C7D5F9B80AACF',NULL,NULL);
INSERT INTO "audit" VALUES(27,1798326834833890,'library','redrive.plan','rdr_3wch6q45a1aena9zejc5va92sv','fixed',NULL,'{"digest": "6e42b1e8bb93fd5582af9091bc8610c29b9c5189602b1ddb379c2af3407a7248", "selected": 1, "rate": "10/s", "canary": 20}',X'B36438AD8405ECFFEF56E0BA078D2450AE03B622EECFEB5CE4639102424D7FC6',NULL,NULL);
INSERT INTO "audit" VALUES(28,1798326834833890,'library','redrive.start','rdr_3wch6q45a1aena9zejc5va92sv','fixed',NULL,'{"digest": "6e42b1e8bb93fd5582af9091bc8610c29b9c5189602b1ddb379c2af3407a7248", "rate": "10/s"}',X'B1ED363D25B4533A7E75C229976533D51B14AF954460E39220BEE1FE572CFA0F',NULL,NULL);
INSERT INTO "audit" VALUES(29,1798326834843937,'library','deliveries.retried','dlv_11r2vmzhjackakp7cjce4z5w4c','fixed',NULL,'{"deliveries": 1, "selection": {"tenant": "acme", "handler": "mail", "dispositions": ["waiting"]}, "rate": "10/s"}',X'B2CDEF1783A118CFC3333157BC1BCDB0D924B1A2D595399537592B13B57E766E',NULL,NULL);
INSERT INTO "audit" VALUES(30,1798326834848435,'library','recovery.started','recovery 5c7657e2d36af0ed','fixed',NULL,'{"selection": {"tenant": "acme", "handler": "mail"}, "retried": 1, "replay": "rdr_3wch6q45a1aena9zejc5va92sv", "lifted": [], "breakers": [], "left_out": 0, "newly_dead": 0}',X'C9F30EDDDD17A3B32A3709E5B0D0115DED1370B7C5CDF07C8F91BFDBD25A2FD2',NULL,NULL);
INSERT INTO "audit" VALUES(31,1798326834918723,'redrive','redrive.done','rdr_3wch6q45a1aena9zejc5va92sv',NULL,NULL,'{"digest": "6e42b1e8bb93fd5582af9091bc8610c29b9c5189602b1ddb379c2af3407a7248", "selected": 1, "skipped": 0, "delivered": 1, "failed": 0}',X'840C2F0183B3B08FA2F671E1F63E9FE29CB13536BDA9F1C65FBFE38D15AC222C',NULL,NULL);
INSERT INTO "audit" VALUES(32,1798326835064563,'library','token.created','token batches',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-03-26T23:13:55.064563Z"}',X'D17CAF88CD9FDFD2DA63C8B4F1A9D79EE1A636C9910D67C9669664DAE8B59A5C',NULL,NULL);
INSERT INTO "audit" VALUES(33,1798326835290380,'batches','batch.results_viewed','bch_3dsh7nngnjvh86r3rydx864xx9',NULL,NULL,NULL,X'1194E1FC6EB33988C8D806395764FBB87018CA31011DE736F6C1ADCB185B55A2','admin','api');
INSERT INTO "audit" VALUES(34,1798326835305246,'batches','batch.results_viewed','bch_3dsh7nngnjvh86r3rydx864xx9',NULL,NULL,NULL,X'3B0F7825BC8328D4D1255690BD9903FE819D4FDC8E736DBB8DAC23BE8FC1EBBE','admin','api');
INSERT INTO "audit" VALUES(35,1798326835329782,'batches','batch.cancelled','bch_53t0n4bh1yg5y81c7skf1hgsra','wrong file','running','cancelled',X'F33E3E9F66C6E774427BAC243601410706F53D9EA69B908F872A5A41CCDD57CA','admin','api');
INSERT INTO "audit" VALUES(36,1798326835556745,'library','token.created','token schedules',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-03-26T23:13:55.556745Z"}',X'BB56FD0FEFA0644DFFE3C610B3FBF62A5A51971CF5075019F3AA9CB24F2D4B45',NULL,NULL);
INSERT INTO "audit" VALUES(37,1798326835572308,'schedules','schedule.created','schedule initech/leap day',NULL,NULL,'{"handler": "digest", "timing": "0 8 29 2 * Europe/Berlin", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 300000000}',X'E2BE4E1325377D3FF2365EDA3A5E40771AEB9B12B6F8EC5DEF6579A552E16569','admin','api');
INSERT INTO "audit" VALUES(38,1798326835581148,'schedules','schedule.paused','schedule initech/leap day','unpaid',NULL,NULL,X'FB8BE9D345A28F3E85573A7212CC345AC7658F506AA852B07EAAEC81653556B7','admin','api');
INSERT INTO "audit" VALUES(39,1798326835599906,'schedules','schedule.resumed','schedule initech/leap day',NULL,NULL,NULL,X'D238C74D2F3D3E2D6A06D607F0447756253F2E0AC709C5AE2F583698FE78E10A','admin','api');
INSERT INTO "audit" VALUES(40,1798326835610778,'schedules','schedule.removed','schedule initech/leap day',NULL,'{"handler": "digest", "timing": "0 8 29 2 * Europe/Berlin", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 300000000}',NULL,X'B2E173FFD647C4C3EC45D7863768CB1DA86786FED6CAC164F0D7B4227B5369EE','admin','api');
INSERT INTO "audit" VALUES(41,1798326835747806,'library','token.created','token endpoints',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-03-26T23:13:55.747806Z"}',X'A997757E1B5FB3198F5D251BEDAEAA18F2DA3967B1EF5ACDFC373E215748D24D',NULL,NULL);
INSERT INTO "audit" VALUES(42,1798326835765010,'endpoints','destination.add','dst_07nswwdczv2xryrw2athda346y',NULL,NULL,'{"url": "http://127.0.0.1:18406/...", "event_types": ["order.paid"], "policy": {"max_attempts": 12, "max_age": 259200000000, "base": 3600000000, "cap": 3600000000, "jitter": "none"}, "secrets": ["stored:secret-1"], "overrides": ["3xx=retryable", "400-409=retryable", "411-499=retryable"], "certificate": "retryable", "allow_http": true, "excerpt": 500, "signatures": ["standard", "svix", "stripe", "github", "netbox", "bearer"]}',X'C9FD1B1F316079FB796C5A3C8CB4A47C72B1E6F65F5A23E3749102675B09BB26','admin','api');
INSERT INTO "audit" VALUES(43,1798326835810929,'endpoints','destination.change','dst_07nswwdczv2xryrw2athda346y',NULL,'{"event_types": ["order.paid"], "headers": []}','{"event_types": ["order.*"], "headers": ["X-Api-Key: stored:secret-2"]}',X'CFD96D952442E1C2861AFCDD9D248FFA7424461FA28CBB7BE239B349D2B62042','admin','api');
INSERT INTO "audit" VALUES(44,1798326835810929,'endpoints','endpoint.described','dst_07nswwdczv2xryrw2athda346y',NULL,NULL,NULL,X'3AE7CF96E516F0BE779F00431B4EB4BF7CB6AB4528278CA6A7616DE4667780FD','admin','api');
INSERT INTO "audit" VALUES(45,1798326836079044,'endpoints','delivery.payload_viewed','dlv_25mmhygewck3actggb9qar39v9',NULL,NULL,NULL,X'3CA460A5F094F8527E3FCE883D03CCE109BE49228ABC12CDCDC67C7EB41AD7F4','admin','api');
INSERT INTO "audit" VALUES(46,1798326836089768,'endpoints','destination.change','dst_07nswwdczv2xryrw2athda346y',NULL,'{"secrets": ["stored:secret-1"]}','{"secrets": ["stored:secret-3"]}',X'8AF61159BEBB23BB88EFB4C6ED58321C9CD8BA7AF5C47CE6757CD46BF8EC7190','admin','api');
INSERT INTO "audit" VALUES(47,1798326836100220,'endpoints','endpoint.secret_revealed','dst_07nswwdczv2xryrw2athda346y',NULL,NULL,NULL,X'11FC5E0AC9E1DF841C4428B9B3FE692679595678F7E9CA92C5A885274EF5700B','admin','api');
INSERT INTO "audit" VALUES(48,1798326836108101,'endpoints','destination.add','dst_5v6qgcarn6xsc9j2g3mg57fq8v',NULL,NULL,'{"url": "http://127.0.0.1:18406/...", "event_types": ["order.paid"], "policy": {"max_attempts": 12, "max_age": 259200000000, "base": 3600000000, "cap": 3600000000, "jitter": "none"}, "secrets": ["stored:secret-1"], "overrides": ["3xx=retryable", "400-409=retryable", "411-499=retryable"], "certificate": "retryable", "allow_http": true, "excerpt": 500}',X'C280F0B15CE8C3627CDCE5C08AC8937F819A42830974162B915C92ADDE5E73EC','admin','api');
INSERT INTO "audit" VALUES(49,1798326836122987,'endpoints','endpoint.resend','dst_07nswwdczv2xryrw2athda346y',NULL,'delivered','{"delivery": "dlv_25mmhygewck3actggb9qar39v9", "sent_as": "dlv_41grtzxb9sa0c358jd2ebtrws2"}',X'3FCD5619E9361E50FC84A9EE4AC1F1F4051CCB5B51EC38DB25BD5648936C377E','admin','api');
INSERT INTO "audit" VALUES(50,1798326836137754,'endpoints','endpoint.example','dst_07nswwdczv2xryrw2athda346y',NULL,NULL,'{"delivery": "dlv_1nb6hg103182q19nratytsdb76", "event_type": "order.paid"}',X'67DFF7DB20DCD16BCA26542B884F3409DC9BC95D3FC8E5D0A10B954E1C111B3D','admin','api');
INSERT INTO "audit" VALUES(51,1798326836219334,'redrive','destination.disable','dst_5v6qgcarn6xsc9j2g3mg57fq8v','410 Gone','enabled','disabled',X'A61A648E939186C5D7BE8772B778EAFF0FAAB533EBC3922CB9AD84549DEE79D8',NULL,NULL);
INSERT INTO "audit" VALUES(52,1798326836308896,'endpoints','destination.remove','dst_5v6qgcarn6xsc9j2g3mg57fq8v','removed through the endpoints API','{"name": "endpoint-g3mg57fq8v"}','{"name": "endpoint-g3mg57fq8v~removed"}',X'EAA3C553858D448E8473FC19E14B7BB1AEEB15940554B580178AD37EA1BE1CC2','admin','api');
INSERT INTO "audit" VALUES(53,1798326836331584,'endpoints','endpoint.recover','dst_07nswwdczv2xryrw2athda346y',NULL,NULL,'{"retried": 0, "replayed": 0}',X'16BFB1087EF24A40FC2F7510EE05AD7D2450CD2BE2CA9D21536F12F6EF2014CA','admin','api');
INSERT INTO "audit" VALUES(54,1798326836340936,'endpoints','destination.disable','dst_07nswwdczv2xryrw2athda346y','disabled through the endpoints API','enabled','disabled',X'4393ECC5F1C303EAD4BDE74AB7445FDD75B9DD1B4695CEE1AD17EE05F30726F4','admin','api');
INSERT INTO "audit" VALUES(55,1798326836352861,'endpoints','destination.enable','dst_07nswwdczv2xryrw2athda346y','enabled through the endpoints API','disabled','enabled',X'DF771EB09D5DAF22F30A399ACC6604904A5C7A1028CF43997BF88F5226E2283D','admin','api');
INSERT INTO "audit" VALUES(56,1798326836365427,'endpoints','event.payload_erased','evt_38c0qbt1chjgy3bhq2y4vh7nz9',NULL,NULL,NULL,X'1AE862B014964FECEFB51DAD012C1E7431066498F8A6C90801FA3AF959F63CC3','admin','api');
INSERT INTO "audit" VALUES(57,1798326836500991,'library','token.created','token failures',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-03-26T23:13:56.500991Z"}',X'59A6AAF6EAA82E602DCDEB32B6188E4F3BE06323C1366B5608E01E2CE2A3282D',NULL,NULL);
INSERT INTO "audit" VALUES(58,1798326836683917,'failures','dead.exported','dead letters',NULL,NULL,'{"dead_letters": 1, "newest": "dlv_13p5g1cht7mwh2y9r8kjrkee96", "oldest": "dlv_13p5g1cht7mwh2y9r8kjrkee96", "asked": {"tenant": "initech", "handler": "mail", "state": "open"}}',X'3C72258688F8E28BCAC0EBB6C17A5DC270F043EBD85DD59A7E24003D3AC2C29D','admin','api');
INSERT INTO "audit" VALUES(59,1798326836841982,'failures','redrive.plan','rdr_6gy8wb8dqrhq83kn8xksp3ewy0','fixed',NULL,'{"digest": "cb3f870ca1cb39b321363413d10478f43bd3103236ec01799aac5f58b5e3d8ba", "selected": 1, "rate": "10/s", "canary": 20}',X'5FCF942D60AD8433066C0F0982B50F702F17ADE9F16CE18A6CCD33C2C9A735E4','admin','api');
INSERT INTO "audit" VALUES(60,1798326836841982,'failures','redrive.start','rdr_6gy8wb8dqrhq83kn8xksp3ewy0','fixed',NULL,'{"digest": "cb3f870ca1cb39b321363413d10478f43bd3103236ec01799aac5f58b5e3d8ba", "rate": "10/s"}',X'1C78A9E49E0CFE7719EC22A976D724679E1174EA14A71299274512901BA0AD64','admin','api');
INSERT INTO "audit" VALUES(61,1798326836850849,'failures','deliveries.retried','dlv_17vgg7n7709rvt93j09pnd34sf','fixed',NULL,'{"deliveries": 1, "selection": {"tenant": "initech", "handler": "mail", "dispositions": ["waiting"]}, "rate": "10/s"}',X'0307325F6D8B08DBDE0194BE7158780A88F70BF0523957F1CF679327314A6644','admin','api');
INSERT INTO "audit" VALUES(62,1798326836853868,'failures','recovery.started','recovery 121958e3c907510d','fixed',NULL,'{"selection": {"tenant": "initech", "handler": "mail"}, "retried": 1, "replay": "rdr_6gy8wb8dqrhq83kn8xksp3ewy0", "lifted": [], "breakers": [], "left_out": 0, "newly_dead": 0}',X'A917477C9AF8BB9EF2CA1FBC11980E3DCAD2BE4AB99165ACEF82401DE04482C8','admin','api');
INSERT INTO "audit" VALUES(63,1798326836932031,'redrive','redrive.done','rdr_6gy8wb8dqrhq83kn8xksp3ewy0',NULL,NULL,'{"digest": "cb3f870ca1cb39b321363413d10478f43bd3103236ec01799aac5f58b5e3d8ba", "selected": 1, "skipped": 0, "delivered": 1, "failed": 0}',X'71AB62DA836E255C6E78A887A1C3A8298A13BDF40DAEBFA475E8C8605DD67CB0',NULL,NULL);
INSERT INTO "audit" VALUES(64,1798326837491730,'ann','sweep.run','sweep notes:2026-01-01T00:00Z',NULL,NULL,NULL,X'7DC8FEB7848BB13ADD05B2B5BD6084333C9812DD74A8EE3B653209E0A406BCC9','admin','cli');
INSERT INTO "audit" VALUES(65,1798326837844904,'ann','sweep.run','sweep uploads:2026-01-01T00:00Z',NULL,NULL,NULL,X'C6189A36AD0A3E98B77F15465D6FB556E57995842A156F9F813504DD3A619113','admin','cli');
INSERT INTO "audit" VALUES(66,1798326838239562,'ann','delivery.metadata_viewed','dlv_02s6bhy39q7db0kffg0wkrz6qn',NULL,NULL,NULL,X'703C34C7B653BF57E3113367FD75031993DDC75ED70FFC3AF18B9945D98D1C0A','admin','cli');
INSERT INTO "audit" VALUES(67,1798326839087454,'ann','sweep.restore','sweep notes:2026-01-01T00:00Z','mistake',NULL,'{"tenants": ["acme"], "discard_dropped_columns": false, "allow_cross_tenant": false}',X'74B4ABD23C2E68D2DFDC7005A20839263D00E8585E6FBBEF91CF0241B8E8D53D','admin','cli');
INSERT INTO "audit" VALUES(68,1798326839159938,'ann','sweep.restored','sweep notes:2026-01-01T00:00Z','mistake',NULL,'{"tenants": ["acme"], "restored": 1, "rows": {"note": 1}, "conflicted": 0}',X'131B8A855FA1C014A5A788FA4F399B8D7F81CAFDF53FF430B670311116FC3B94','admin','cli');
INSERT INTO "audit" VALUES(69,1798326839342839,'ann','sweep.exported','sweep notes:2026-01-01T00:00Z',NULL,NULL,'{"tenants": ["globex"]}',X'200C32B1906250B4D7E51E5683C12D1B5A23EE82A2C9A493455FEE0F243DB6B1','admin','cli');
INSERT INTO "audit" VALUES(70,1798326839506139,'library','sweep.exported','sweep notes:2026-01-01T00:00Z',NULL,NULL,'{"tenants": null}',X'0465DCE839AA6704DFAF127E23C1824226AF1E083A132B42C025619BC0BC38CB',NULL,NULL);
INSERT INTO "audit" VALUES(71,1798326841107594,'ann','dead.exported','dead letters',NULL,NULL,'{"dead_letters": 1, "newest": "dlv_65wmqd71c7g69p59dsfbfe8571", "oldest": "dlv_65wmqd71c7g69p59dsfbfe8571", "asked": {"handler": "step", "state": "open"}}',X'94DFB03A09CD42DE38A5BC0AAE803C0B3254E179B3494E7A3516A9E81634FC6F','admin','cli');
INSERT INTO "audit" VALUES(72,1798326841294388,'ann','redrive.plan','rdr_15r2b60g0cf4md53vt8nf6qerg','fixed',NULL,'{"digest": "67ca01b8644ad10771538536646fb5464799dc43d1b15c97454cabe471cd6bc0", "selected": 1, "rate": "10/s", "canary": 20}',X'91971B9E6F34A3BBB456290A4E0DC205F2C6ECC325B3C62D940E3E3F06AE18AF','admin','cli');
INSERT INTO "audit" VALUES(73,1798326841694937,'ann','redrive.reject','rdr_15r2b60g0cf4md53vt8nf6qerg','early',NULL,'{"digest": "67ca01b8644ad10771538536646fb5464799dc43d1b15c97454cabe471cd6bc0"}',X'25FA8B7E5461D6E4E7244A98068F00FA9FA8CAB0FF0AE956AFC77E9B2AEBDCC6','admin','cli');
INSERT INTO "audit" VALUES(74,1798326841965657,'library','schedule.created','schedule globex/hourly digest',NULL,NULL,'{"handler": "digest", "timing": "every 1h", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 0}',X'160982E4AEB6EF430575A2D3D48B84BDD9C8F0A69DB465CAFF59CDB08ADFAEFC',NULL,NULL);
INSERT INTO "audit" VALUES(75,1798326841968415,'library','schedule.created','schedule globex/paused digest',NULL,NULL,'{"handler": "digest", "timing": "every 1h", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 0}',X'E174A150A13B87BCDA5F22CF9500035EC9EAC954285C1AFDB0A2FE7FA0EE8531',NULL,NULL);
INSERT INTO "audit" VALUES(76,1798326841970060,'library','schedule.paused','schedule globex/paused digest','unpaid',NULL,NULL,X'512AA7015608A971195DB336EFC677DCDE950FF2D0086672815723779218F5E5',NULL,NULL);
INSERT INTO "audit" VALUES(77,1798326841981183,'library','destination.change','dst_7hk5kb5skcw47rybqkmpsdcm83',NULL,'{"secrets": ["stored:secret-1"]}','{"secrets": ["stored:secret-3", "stored:secret-1 until 2026-12-27T23:14:01.981183Z"]}',X'384B6AAA2F0781D4E420E708F2489DD490794387EAAEEE64F22375AEE84C0123',NULL,NULL);
INSERT INTO "audit" VALUES(78,1798326842019493,'library','token.created','token globex-api',NULL,NULL,'{"role": "customer", "tenants": ["globex"], "event_types": null, "expires_at": "2027-03-26T23:14:02.019493Z"}',X'9B40537C8FFC9D03C62584174C9277F580BFD0FB7AA14D9D5FB67AFF825E1530',NULL,NULL);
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
INSERT INTO "batch" VALUES(1,X'376ED58FA0D8F0530B9AF7DB48E7A70A','acme','7','parse',X'888F6A9EFCB33A94F92AF90994F09A85C157DA16C77346D88DE69BD8E5DE460E',1798326833350873,1798326833498882,1798326833498882,NULL,NULL,NULL,1798326833498882,'[0, 0, 3, 0, 0]',NULL);
INSERT INTO "batch" VALUES(2,X'6C570CF6E9F6FF5C4BAFE8BFE3C53AE5','acme','8','parse',X'3795763CCE2B662AC2858E2A3851BEB4E6E8021655733228F80FD76DCDD395D5',1798326833542800,1798326833552831,NULL,1798326833546212,'library','wrong file',1798326833552831,'[0, 0, 0, 0, 1]',NULL);
INSERT INTO "batch" VALUES(3,X'6DCC4F5AC2B2DC506C0F1E6F506277A9','initech','7','parse',X'888F6A9EFCB33A94F92AF90994F09A85C157DA16C77346D88DE69BD8E5DE460E',1798326835091583,1798326835240106,1798326835240106,NULL,NULL,NULL,1798326835240106,'[0, 0, 3, 0, 0]',NULL);
INSERT INTO "batch" VALUES(4,X'A3D02A45C43E817C80B0F99BC318670A','initech','8','parse',X'3795763CCE2B662AC2858E2A3851BEB4E6E8021655733228F80FD76DCDD395D5',1798326835322318,1798326835336903,NULL,1798326835329782,'batches','wrong file',1798326835336903,'[0, 0, 0, 0, 1]',NULL);
INSERT INTO "batch" VALUES(5,X'11FA2F510394E5D13C3D22280047E828','globex','9','parse',X'8A0F113409A04F425FB64CDF9A0F7E9584B79A70974765306DF9AA38AD5F590C',1798326839984490,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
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
INSERT INTO "batch_callback" VALUES(1,'on_success','report',NULL,1798326833498882,9,X'01A2B4A1D0BF37F9FBEF3C67DA34BE8B');
INSERT INTO "batch_callback" VALUES(2,'on_complete','report',NULL,1798326833552831,11,X'01A2B4A1D186853CCC33F6638D0F0F0D');
INSERT INTO "batch_callback" VALUES(3,'on_success','report',NULL,1798326835240106,22,X'4739FFFEA00B50948FBC229C6130C880');
INSERT INTO "batch_callback" VALUES(4,'on_complete','report',NULL,1798326835336903,24,X'F2DBD613B9264A47FD3E7FD3C614028E');
INSERT INTO "batch_callback" VALUES(5,'on_success','report','{"type":"EnqueueRequest","request":{"path":"library","producer":"vm:8498","items":[{"delivery_id":"AaK0oeqvrhwlRC/fD/x9Eg==","handler":"report","tenant":"globex","destination":"","policy":"{\"base\":3600000000,\"cap\":3600000000,\"factor\":2.0,\"floor\":0,\"jitter\":\"none\",\"max_age\":172800000000,\"max_attempts\":24,\"on_unknown\":\"retry\",\"retry_after_cap\":86400000000}","payload_hash":"etaiWIBGsGzUOST+e3pLiE7q/oM1zmSCg/EU77h0Qjs=","payload":"eyJsYWJlbCI6InN1Y2Nlc3MifQ==","key_text":"01a2b4a1eaafae1c25442fdf0ffc7d12"}]}}',NULL,NULL,NULL);
INSERT INTO "batch_callback" VALUES(5,'on_complete','report','{"type":"EnqueueRequest","request":{"path":"library","producer":"vm:8498","items":[{"delivery_id":"AaK0oeqvXHVhFPpV7b2scg==","handler":"report","tenant":"globex","destination":"","policy":"{\"base\":3600000000,\"cap\":3600000000,\"factor\":2.0,\"floor\":0,\"jitter\":\"none\",\"max_age\":172800000000,\"max_attempts\":24,\"on_unknown\":\"retry\",\"retry_after_cap\":86400000000}","payload_hash":"WGM6wMwZ3lm2UczTUL+fnnhRoPsv+eqgkOy2IolQMBE=","payload":"eyJsYWJlbCI6ImNvbXBsZXRlIn0=","key_text":"01a2b4a1eaaf5c756114fa55edbdac72"}]}}',NULL,NULL,NULL);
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
INSERT INTO "breaker_window" VALUES('dst_7hk5kb5skcw47rybqkmpsdcm83',1798326840297316,0,1);
CREATE TABLE clock (
  one INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  now INTEGER NOT NULL
) STRICT;
INSERT INTO "clock" VALUES(1,1798326842019493);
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
INSERT INTO "dead_letter" VALUES(1,15,0,'discarded','webhook','acme',NULL,'dst_5nfxb8ykn5kh7wf02vv9c8nvw2','permanent','gone',1,1798326834137798,1798326834151395,0,3982461179555021812,1798326834151395);
INSERT INTO "dead_letter" VALUES(2,18,0,'redriven','mail','acme',NULL,'','permanent','handler_error',1,1798326834620189,1798326834626433,0,8650037798731186029,1798326834626433);
INSERT INTO "dead_letter" VALUES(3,28,0,'discarded','webhook','initech',NULL,'dst_5v6qgcarn6xsc9j2g3mg57fq8v','permanent','gone',1,1798326836210040,1798326836227334,0,3982461179555021812,1798326836227334);
INSERT INTO "dead_letter" VALUES(4,31,0,'redriven','mail','initech',NULL,'','permanent','handler_error',1,1798326836601449,1798326836606841,0,8650037798731186029,1798326836606841);
INSERT INTO "dead_letter" VALUES(5,39,0,'open','step','globex',NULL,'','permanent','rejected',1,1798326840216801,1798326840225691,0,8650037798731186029,1798326840225691);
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
INSERT INTO "delivery" VALUES(2,X'64022B4597A885C77AE144AD1F5E29F1','step','acme',NULL,'','ship',NULL,X'7B226E616D65223A2273686970227D','application/json',1,8650037798731186029,24,1798499632959092,1798326832959092,1798326832959092,0,NULL,NULL);
INSERT INTO "delivery" VALUES(3,X'B34AB03B83048B013990BC4DF395989F','step','acme',NULL,'','pack',NULL,X'7B226E616D65223A227061636B227D','application/json',1,8650037798731186029,24,1798499632965870,1798326832965870,1798326832965870,0,NULL,NULL);
INSERT INTO "delivery" VALUES(4,X'7224F6A78CDE52806421A42D7C9E6AD0','step','acme',NULL,'','pick',NULL,X'7B226E616D65223A227069636B227D','application/json',1,8650037798731186029,24,1798499632968294,1798326832968294,1798326832968294,0,NULL,NULL);
INSERT INTO "delivery" VALUES(5,X'A64EC94D68B665582138970C8FCCA334','render','acme',NULL,'','typed',NULL,X'7B222A2A223A5B227479706573222C7B2276616C7565223A7B2235223A5B22696E74222C7B2230223A22646563696D616C222C2231223A226279746573227D5D2C22647565223A2264617465222C226964223A2275756964227D7D5D2C2276616C7565223A7B2235223A5B22312E3530222C225F773D3D225D2C22647565223A22323032372D30332D3031222C226964223A2230303030303030302D303030302D303030302D303030302D303030303030303030303037227D7D','application/json',1,8650037798731186029,24,1798499632972754,1798326832972754,1798326832972754,0,NULL,NULL);
INSERT INTO "delivery" VALUES(6,X'D82C1415F43FE55164A6109E7ED1DEF6','parse','acme',NULL,'','a.csv',NULL,X'7B2270617468223A22612E637376227D','application/json',1,8650037798731186029,24,1798499633350873,1798326833350873,1798326833350873,0,NULL,NULL);
INSERT INTO "delivery" VALUES(7,X'8A2C0AAAE7B0CB1E0B9AE6608CE86EA1','parse','acme',NULL,'','bb.csv',NULL,X'7B2270617468223A2262622E637376227D','application/json',1,8650037798731186029,24,1798499633350873,1798326833350873,1798326833350873,0,NULL,NULL);
INSERT INTO "delivery" VALUES(8,X'12D291F3DD06C5762723D21F9A437559','parse','acme',NULL,'','ccc.csv',NULL,X'7B2270617468223A226363632E637376227D','application/json',1,8650037798731186029,24,1798499633364097,1798326833364097,1798326833364097,0,NULL,NULL);
INSERT INTO "delivery" VALUES(9,X'01A2B4A1D0BF37F9FBEF3C67DA34BE8B','report','acme',NULL,'','01a2b4a1d0bf37f9fbef3c67da34be8b',NULL,X'7B226C6162656C223A2273756363657373227D','application/json',1,8650037798731186029,24,1798499633498882,1798326833498882,1798326833498882,0,NULL,NULL);
INSERT INTO "delivery" VALUES(10,X'D402B42082A0E47D0AA53ED715633040','parse','acme',NULL,'','wrong',NULL,X'7B2270617468223A2277726F6E672E637376227D','application/json',1,8650037798731186029,24,1798499633542800,1798326833542800,1798326833542800,0,NULL,NULL);
INSERT INTO "delivery" VALUES(11,X'01A2B4A1D186853CCC33F6638D0F0F0D','report','acme',NULL,'','01a2b4a1d186853ccc33f6638d0f0f0d',NULL,X'7B226C6162656C223A22636F6D706C657465227D','application/json',1,8650037798731186029,24,1798499633552831,1798326833552831,1798326833552831,0,NULL,NULL);
INSERT INTO "delivery" VALUES(12,X'6AE58A825C4D11AB642972C3D436DB12','webhook','acme',NULL,'dst_0tfdjbha2ge7btyar04hhgfn5a','1',1,NULL,'application/json',1,3982461179555021812,12,1798586033915199,1798326833915199,1798326833915199,0,NULL,NULL);
INSERT INTO "delivery" VALUES(13,X'7202AC26D0393DB3DD180EB4C22C0699','webhook','acme',NULL,'dst_0tfdjbha2ge7btyar04hhgfn5a','1',1,NULL,'application/json',1,3971754136231306559,3,1798586034083281,1798326834083281,1798326834083281,0,NULL,NULL);
INSERT INTO "delivery" VALUES(14,X'5C4AA86CFF46FFF1BBAE6944D3607AE5','webhook','acme',NULL,'dst_0tfdjbha2ge7btyar04hhgfn5a','redrive/example/57933e546719d6c86a0ab507936dcab1',2,NULL,'application/json',1,3982461179555021812,12,1798586034092040,1798326834092040,1798326834092040,0,NULL,NULL);
INSERT INTO "delivery" VALUES(15,X'55F9F713755F89B1EC95E72B738221DE','webhook','acme',NULL,'dst_5nfxb8ykn5kh7wf02vv9c8nvw2','2',3,NULL,'application/json',1,3982461179555021812,12,1798586034096114,1798326834096114,1798326834096114,0,NULL,NULL);
INSERT INTO "delivery" VALUES(16,X'01A2B4A1D404C7660FDBA430A97E6E87','endpoint-health','acme',NULL,'','01a2b4a1d404c7660fdba430a97e6e87',NULL,X'7B22656E64706F696E745F6964223A226473745F356E66786238796B6E356B68377766303276763963386E767732222C226661696C696E675F73696E6365223A22323032362D31322D32365432333A31333A35342E3137333036355A222C22726561736F6E223A22676F6E65222C22737461747573223A2264697361626C6564222C2274656E616E74223A2261636D65222C2275726C223A22687474703A2F2F3132372E302E302E313A31383430362F7374617475732F343130227D','application/json',1,8650037798731186029,24,1798499634179226,1798326834179226,1798326834179226,0,NULL,NULL);
INSERT INTO "delivery" VALUES(17,X'21C0B74FC64A64D53B1D926389F2F08C','mail','acme',NULL,'','ada@example.com',NULL,X'7B2261646472657373223A22616461406578616D706C652E636F6D227D','application/json',1,8650037798731186029,24,1798499634523257,1798326834523257,1798326834523257,0,NULL,NULL);
INSERT INTO "delivery" VALUES(18,X'588F998FD1C59A011A126C120B33DE94','mail','acme',NULL,'','nobody',NULL,X'7B2261646472657373223A226E6F626F6479227D','application/json',1,8650037798731186029,24,1798499634529514,1798326834529514,1798326834529514,0,NULL,NULL);
INSERT INTO "delivery" VALUES(19,X'A0D9B7398A23CCFB9676FA75857BD877','parse','initech',NULL,'','a.csv',NULL,X'7B2270617468223A22612E637376227D','application/json',1,8650037798731186029,24,1798499635091583,1798326835091583,1798326835091583,0,NULL,NULL);
INSERT INTO "delivery" VALUES(20,X'0437DCC3F34309077C77081CD73C9CE1','parse','initech',NULL,'','bb.csv',NULL,X'7B2270617468223A2262622E637376227D','application/json',1,8650037798731186029,24,1798499635091583,1798326835091583,1798326835091583,0,NULL,NULL);
INSERT INTO "delivery" VALUES(21,X'93C5D043906B3F7422522CCC4A48EAC5','parse','initech',NULL,'','ccc.csv',NULL,X'7B2270617468223A226363632E637376227D','application/json',1,8650037798731186029,24,1798499635118088,1798326835118088,1798326835118088,0,NULL,NULL);
INSERT INTO "delivery" VALUES(22,X'4739FFFEA00B50948FBC229C6130C880','report','initech',NULL,'','redrive/unique/1cc899e64500a838cd796ae5397ea2e3',NULL,X'7B226C6162656C223A2273756363657373227D','application/json',1,8650037798731186029,24,1798499635240106,1798326835240106,1798326835240106,0,NULL,NULL);
INSERT INTO "delivery" VALUES(23,X'F0338916CD50C22C1B07649B4EAAC94A','parse','initech',NULL,'','wrong',NULL,X'7B2270617468223A2277726F6E672E637376227D','application/json',1,8650037798731186029,24,1798499635322318,1798326835322318,1798326835322318,0,NULL,NULL);
INSERT INTO "delivery" VALUES(24,X'F2DBD613B9264A47FD3E7FD3C614028E','report','initech',NULL,'','redrive/unique/e89e37f77837a160b7a94d9fbf7fe8e5',NULL,X'7B226C6162656C223A22636F6D706C657465227D','application/json',1,8650037798731186029,24,1798499635336903,1798326835336903,1798326835336903,0,NULL,NULL);
INSERT INTO "delivery" VALUES(25,X'45A523E83B8C98D4CD420B4DD581A769','webhook','initech',NULL,'dst_07nswwdczv2xryrw2athda346y','1',4,NULL,'application/json',1,3982461179555021812,12,1798586035827025,1798326835827025,1798326835827025,0,NULL,NULL);
INSERT INTO "delivery" VALUES(26,X'818635FEAD39501832A24D1397AC7322','webhook','initech',NULL,'dst_07nswwdczv2xryrw2athda346y','1',4,NULL,'application/json',1,3971754136231306559,3,1798586036122987,1798326836122987,1798326836122987,0,NULL,NULL);
INSERT INTO "delivery" VALUES(27,X'3559A300806140AE14D70AD7B596ACE6','webhook','initech',NULL,'dst_07nswwdczv2xryrw2athda346y','redrive/example/b3abc17f47a573aa953d4c8d9f17da9b',5,NULL,'application/json',1,3982461179555021812,12,1798586036137754,1798326836137754,1798326836137754,0,NULL,NULL);
INSERT INTO "delivery" VALUES(28,X'146DD9A361D567C6E60C672CC8614421','webhook','initech',NULL,'dst_5v6qgcarn6xsc9j2g3mg57fq8v','2',6,NULL,'application/json',1,3982461179555021812,12,1798586036147757,1798326836147757,1798326836147757,0,NULL,NULL);
INSERT INTO "delivery" VALUES(29,X'01A2B4A1DC239F5F34DB6D147B487545','endpoint-health','initech',NULL,'','01a2b4a1dc239f5f34db6d147b487545',NULL,X'7B22656E64706F696E745F6964223A226473745F35763671676361726E36787363396A3267336D67353766713876222C226661696C696E675F73696E6365223A22323032362D31322D32365432333A31333A35362E3234383131335A222C22726561736F6E223A22676F6E65222C22737461747573223A2264697361626C6564222C2274656E616E74223A22696E6974656368222C2275726C223A22687474703A2F2F3132372E302E302E313A31383430362F7374617475732F343130227D','application/json',1,8650037798731186029,24,1798499636257519,1798326836257519,1798326836257519,0,NULL,NULL);
INSERT INTO "delivery" VALUES(30,X'27DC207A9CE04E37A48E404DAAD1932F','mail','initech',NULL,'','ada@example.com',NULL,X'7B2261646472657373223A22616461406578616D706C652E636F6D227D','application/json',1,8650037798731186029,24,1798499636509872,1798326836509872,1798326836509872,0,NULL,NULL);
INSERT INTO "delivery" VALUES(31,X'23B160164747A7222F27089CB1373926','mail','initech',NULL,'','nobody',NULL,X'7B2261646472657373223A226E6F626F6479227D','application/json',1,8650037798731186029,24,1798499636514308,1798326836514308,1798326836514308,0,NULL,NULL);
INSERT INTO "delivery" VALUES(32,X'5E4E57FBB386FDD9556C7A772B881EDD','cleanup','acme',NULL,'notes','notes:2026-01-01T00:00Z/1',NULL,X'7B22706F6C696379223A226E6F746573222C227377656570223A226E6F7465733A323032362D30312D30315430303A30305A227D','application/json',1,4976925758179121961,5,1829862837532009,1798326837532009,1798326837532009,0,NULL,NULL);
INSERT INTO "delivery" VALUES(33,X'99D6224D6322A14100F1D727061444DE','cleanup','globex',NULL,'notes','notes:2026-01-01T00:00Z/2',NULL,X'7B22706F6C696379223A226E6F746573222C227377656570223A226E6F7465733A323032362D30312D30315430303A30305A227D','application/json',1,4976925758179121961,5,1829862837532009,1798326837532009,1798326837532009,0,NULL,NULL);
INSERT INTO "delivery" VALUES(34,X'235681590270C6410054534F68A25CD2','cleanup','acme',NULL,'uploads','uploads:2026-01-01T00:00Z/1',NULL,X'7B22706F6C696379223A2275706C6F616473222C227377656570223A2275706C6F6164733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1829862837899326,1798326837899326,1798326837899326,0,NULL,NULL);
INSERT INTO "delivery" VALUES(35,X'CC53BCA16E2841011212F59761EEB264','cleanup','globex',NULL,'uploads','uploads:2026-01-01T00:00Z/2',NULL,X'7B22706F6C696379223A2275706C6F616473222C227377656570223A2275706C6F6164733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1829862837899326,1798326837899326,1798326837899326,0,NULL,NULL);
INSERT INTO "delivery" VALUES(36,X'02C9971F0D373B5609BDF007278F9AF5','step','default',NULL,'','cli',NULL,X'7B226E616D65223A22636C69227D','application/json',1,8650037798731186029,24,1798499638122410,1798326838122410,1798326838122410,0,NULL,NULL);
INSERT INTO "delivery" VALUES(37,X'253B66548D240B59CE244CC042818DD7','remove-file','globex',NULL,'','uploads:2026-01-01T00:00Z/6aaeb0d1df933c0e958d8e050580ed7a/1',NULL,X'7B2270617468223A22322E747874227D','application/json',1,8650037798731186029,24,1798499638834472,1798326838834472,1798326838834472,0,NULL,NULL);
INSERT INTO "delivery" VALUES(38,X'4ED897D45DD0EE6D6739D779D20CCDD6','remove-file','acme',NULL,'','uploads:2026-01-01T00:00Z/0860eea9330f70f3a3e2f72ec2a46c00/1',NULL,X'7B2270617468223A22312E747874227D','application/json',1,8650037798731186029,24,1798499638849258,1798326838849258,1798326838849258,0,NULL,NULL);
INSERT INTO "delivery" VALUES(39,X'C5E52ED38587819362A5B97ADEE414E1','step','globex',NULL,'','charge',NULL,X'7B226E616D65223A22636861726765227D','application/json',1,8650037798731186029,24,1798499639959736,1798326839959736,1798326839959736,0,NULL,NULL);
INSERT INTO "delivery" VALUES(40,X'56293774643C33F7E05BCBF61E3C24CC','step','globex',NULL,'','invoice',NULL,X'7B226E616D65223A22696E766F696365227D','application/json',1,8650037798731186029,24,1798499639968292,1798326839968292,1798326839968292,0,NULL,NULL);
INSERT INTO "delivery" VALUES(41,X'9A5B3A15220E0A906B87842FEBEA9A3F','step','globex',NULL,'','thank',NULL,X'7B226E616D65223A227468616E6B227D','application/json',1,8650037798731186029,24,1798499639971205,1798326839971205,1798326839971205,0,NULL,NULL);
INSERT INTO "delivery" VALUES(42,X'ADAFBF74B0CC501E282908CAB8B2FA4F','mail','globex',NULL,'','retrying',NULL,X'7B2261646472657373223A22616461406578616D706C652E636F6D227D','application/json',1,8650037798731186029,24,1798499639974182,1798326839974182,1798326839974182,0,NULL,NULL);
INSERT INTO "delivery" VALUES(43,X'369AF221770F98BF1CA1B7E2EB293A67','webhook','globex',NULL,'dst_7hk5kb5skcw47rybqkmpsdcm83','3',7,NULL,'application/json',1,3982461179555021812,12,1798586039976599,1798326839976599,1798326839976599,0,NULL,NULL);
INSERT INTO "delivery" VALUES(44,X'9EB59F90CCFE12FA53B9E4EBA9C5C07D','parse','globex',NULL,'','now',NULL,X'7B2270617468223A22612E637376227D','application/json',1,8650037798731186029,24,1798499639984490,1798326839984490,1798326839984490,0,NULL,NULL);
INSERT INTO "delivery" VALUES(45,X'60AECE3A96F2E775FCD192EC1A06836F','parse','globex',NULL,'','later',NULL,X'7B2270617468223A2262622E637376227D','application/json',1,8650037798731186029,24,1798503239984490,1798326839984490,1798330439984490,0,NULL,NULL);
INSERT INTO "delivery" VALUES(46,X'FE22DEDC92503904F0C730BAFC05763B','step','globex',NULL,'','count',NULL,X'7B226E616D65223A22636F756E74227D','application/json',1,8650037798731186029,24,1798499641950936,1798326841950936,1798326841950936,0,NULL,NULL);
INSERT INTO "delivery" VALUES(47,X'59819CCD0ADEE5C34E5AC654EBEAC260','step','globex',NULL,'','recount',NULL,X'7B226E616D65223A227265636F756E74227D','application/json',1,8650037798731186029,24,1798499641959027,1798326841959027,1798326841959027,0,NULL,NULL);
INSERT INTO "delivery" VALUES(48,X'7C3EC0C7352B60631537C2330633A4DD','render','globex',NULL,'','pending',NULL,X'7B222A2A223A5B227479706573222C7B2276616C7565223A2275756964227D5D2C2276616C7565223A2230303030303030302D303030302D303030302D303030302D303030303030303030303038227D','application/json',1,8650037798731186029,24,1798499641962622,1798326841962622,1798326841962622,0,NULL,NULL);
INSERT INTO "delivery" VALUES(49,X'A73D08EA5453B9024ED40B922A1F04C5','webhook','globex',NULL,'dst_7hk5kb5skcw47rybqkmpsdcm83','4',8,NULL,'application/json',1,3982461179555021812,12,1798586042014566,1798326842014566,1798326842014566,0,NULL,NULL);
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
INSERT INTO "delivery_state" VALUES(2,5577316368247611542,7303185660210969168,0,2,2,0,0,1,24,1798499633035948,1798326833035948,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,76856,NULL);
INSERT INTO "delivery_state" VALUES(3,5577316368247611542,7303185660210969168,0,1,2,0,0,1,24,1798499633059711,1798326833059711,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,93841,NULL);
INSERT INTO "delivery_state" VALUES(4,5577316368247611542,7303185660210969168,0,0,2,0,0,1,24,1798499633073037,1798326833073037,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,104743,NULL);
INSERT INTO "delivery_state" VALUES(5,5655284231334219491,6767488514344139215,0,1,2,0,0,1,24,1798499632972754,1798326832972754,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(6,9124854629004984259,3411666568989688895,0,2,2,0,0,1,24,1798499633350873,1798326833350873,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(7,9124854629004984259,3411666568989688895,0,2,2,0,0,1,24,1798499633350873,1798326833350873,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(8,9124854629004984259,3411666568989688895,0,2,2,0,0,1,24,1798499633364097,1798326833364097,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(9,2849015702565580360,7745743068794956224,0,2,2,0,0,1,24,1798499633498882,1798326833498882,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(10,9124854629004984259,3411666568989688895,0,2,5,0,0,0,24,1798499633542800,1798326833542800,0,NULL,NULL,NULL,0,0,0,0,NULL,7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(11,2849015702565580360,7745743068794956224,0,2,2,0,0,1,24,1798499633552831,1798326833552831,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(12,6719790070643480654,1702423333537605339,0,2,2,0,0,1,12,1798586033975310,1798326833975310,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,60111,NULL);
INSERT INTO "delivery_state" VALUES(13,6719790070643480654,1702423333537605339,0,3,2,0,0,1,3,1798586034083281,1798326834083281,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(14,6719790070643480654,1702423333537605339,0,2,2,0,0,1,12,1798586034092040,1798326834092040,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(15,6719790070643480654,592524588579788840,0,2,4,0,0,1,12,1798586034096114,1798326834096114,1,NULL,NULL,NULL,0,0,0,0,'gone',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(16,5055150477818801985,1700612373648574095,0,2,2,0,0,1,24,1798499634179226,1798326834179226,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(17,8769557094559502265,1440133750536142262,1,2,2,0,0,2,24,1798499634523257,1798326834843937,2,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(18,8769557094559502265,1440133750536142262,2,2,2,0,1,1,3,1798499634851085,1798326834851085,2,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(19,9124854629004984259,7884233397244598898,0,2,2,0,0,1,24,1798499635091583,1798326835091583,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(20,9124854629004984259,7884233397244598898,0,2,2,0,0,1,24,1798499635091583,1798326835091583,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(21,9124854629004984259,7884233397244598898,0,2,2,0,0,1,24,1798499635118088,1798326835118088,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(22,2849015702565580360,4932881337535317784,0,2,2,0,0,1,24,1798499635240106,1798326835240106,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(23,9124854629004984259,7884233397244598898,0,2,5,0,0,0,24,1798499635322318,1798326835322318,0,NULL,NULL,NULL,0,0,0,0,NULL,4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(24,2849015702565580360,4932881337535317784,0,2,2,0,0,1,24,1798499635336903,1798326835336903,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(25,6719790070643480654,949145393896479054,0,2,2,0,0,1,12,1798586035906877,1798326835906877,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,79852,NULL);
INSERT INTO "delivery_state" VALUES(26,6719790070643480654,949145393896479054,0,3,2,0,0,1,3,1798586036122987,1798326836122987,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(27,6719790070643480654,949145393896479054,0,2,2,0,0,1,12,1798586036137754,1798326836137754,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(28,6719790070643480654,1645804513774544338,0,2,4,0,0,1,12,1798586036147757,1798326836147757,1,NULL,NULL,NULL,0,0,0,0,'gone',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(29,5055150477818801985,5605568773712919044,0,2,2,0,0,1,24,1798499636257519,1798326836257519,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(30,8769557094559502265,6658917686293282363,1,2,2,0,0,2,24,1798499636509872,1798326836850849,2,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(31,8769557094559502265,6658917686293282363,2,2,2,0,1,1,3,1798499636860032,1798326836860032,2,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(32,4226838477263479677,2860931632174279759,0,2,2,0,0,1,5,1829862837532009,1798326837532009,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(33,4226838477263479677,3078560803311976690,0,2,2,0,0,1,5,1829862837532009,1798326837532009,1,NULL,NULL,NULL,0,0,0,0,'ok',2078065776465099072,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(34,4226838477263479677,2001570675947621763,0,2,2,0,0,1,24,1829862837899326,1798326837899326,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(35,4226838477263479677,1131707105212874487,0,2,2,0,0,1,24,1829862837899326,1798326837899326,1,NULL,NULL,NULL,0,0,0,0,'ok',2078065776465099072,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(36,3859985938559247752,5050579449998813653,0,2,2,0,0,1,24,1798499638456216,1798326838456216,1,NULL,NULL,NULL,0,0,0,0,'ok',8299761310105762572,0,333806,NULL);
INSERT INTO "delivery_state" VALUES(37,2385112387811310003,7124145057953190314,0,2,2,0,0,1,24,1798499638834472,1798326838834472,1,NULL,NULL,NULL,0,0,0,0,'ok',2078065776465099072,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(38,2385112387811310003,5960083935761931629,0,2,2,0,0,1,24,1798499638849258,1798326838849258,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(39,5577316368247611542,2564600382765949496,0,2,4,0,0,1,24,1798499640205466,1798326840205466,1,NULL,NULL,NULL,0,0,0,0,'rejected',2078065776465099072,0,245730,NULL);
INSERT INTO "delivery_state" VALUES(40,5577316368247611542,2564600382765949496,0,2,0,3,0,0,24,31798499639968292,1798326839968292,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,0,0,1798326839968292);
INSERT INTO "delivery_state" VALUES(41,5577316368247611542,2564600382765949496,0,2,0,3,0,0,24,31798499639971205,1798326839971205,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,0,0,1798326839971205);
INSERT INTO "delivery_state" VALUES(42,8769557094559502265,8594581052548190762,1,2,0,0,0,1,24,1798499639974182,1798330440237953,1,NULL,NULL,NULL,0,0,1,0,'handler_error',2078065776465099072,1,NULL,NULL);
INSERT INTO "delivery_state" VALUES(43,6719790070643480654,4823647821842073148,1,2,0,0,0,1,12,1798586040205466,1798330440284698,1,NULL,NULL,NULL,0,0,0,0,'http_5xx',2078065776465099072,1,228867,NULL);
INSERT INTO "delivery_state" VALUES(44,9124854629004984259,6761720710884982005,0,2,2,0,0,1,24,1798499639984490,1798326839984490,1,NULL,NULL,NULL,0,0,0,0,'ok',2078065776465099072,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(45,9124854629004984259,6761720710884982005,0,2,0,0,0,0,24,1798503239984490,1798330439984490,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,1,NULL,NULL);
INSERT INTO "delivery_state" VALUES(46,5577316368247611542,2564600382765949496,0,2,0,3,0,0,24,31798499641950936,1798326841950936,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,0,0,1798326841950936);
INSERT INTO "delivery_state" VALUES(47,5577316368247611542,2564600382765949496,0,2,0,3,0,0,24,31798499641959027,1798326841959027,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,0,0,1798326841959027);
INSERT INTO "delivery_state" VALUES(48,5655284231334219491,6419587743218169956,0,1,0,0,0,0,24,1798499641962622,1798326841962622,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,0,NULL,NULL);
INSERT INTO "delivery_state" VALUES(49,6719790070643480654,4823647821842073148,0,2,0,3,0,0,12,31798586042014566,1798326842014566,0,NULL,NULL,NULL,0,0,0,0,NULL,2078065776465099072,0,0,1798326842014566);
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
INSERT INTO "destination" VALUES('dst_7hk5kb5skcw47rybqkmpsdcm83','globex','endpoint-qkmpsdcm83',NULL,'http://127.0.0.1:18406/status/500',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":500,"headers":[["X-Api-Key","stored:secret-2"]],"max_response_body":65536,"overrides":[["3xx","retryable"],["400-409","retryable"],["411-499","retryable"]],"policy":{"base":3600000000,"cap":3600000000,"factor":4.0,"floor":1000000,"jitter":"none","max_age":259200000000,"max_attempts":12,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"stored:secret-3","until":null},{"ref":"stored:secret-1","until":1798413241981183}],"signatures":["standard","netbox"],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1767227400000000,1798326841981183,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_0tfdjbha2ge7btyar04hhgfn5a','acme','endpoint-r04hhgfn5a',NULL,'http://127.0.0.1:18406/status/204',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":500,"headers":[["X-Api-Key","stored:secret-2"]],"max_response_body":65536,"overrides":[["3xx","retryable"],["400-409","retryable"],["411-499","retryable"]],"policy":{"base":3600000000,"cap":3600000000,"factor":4.0,"floor":1000000,"jitter":"none","max_age":259200000000,"max_attempts":12,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"stored:secret-3","until":null}],"signatures":["standard","svix","stripe","github","netbox","bearer"],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1798326833871772,1798326834228230,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_5nfxb8ykn5kh7wf02vv9c8nvw2','acme','endpoint-2vv9c8nvw2~removed',NULL,'http://127.0.0.1:18406/status/410',0,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":500,"headers":[],"max_response_body":65536,"overrides":[["3xx","retryable"],["400-409","retryable"],["411-499","retryable"]],"policy":{"base":3600000000,"cap":3600000000,"factor":4.0,"floor":1000000,"jitter":"none","max_age":259200000000,"max_attempts":12,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"stored:secret-1","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',1798326834208082,'removed through the endpoints API',1798326834079010,1798326834208082,NULL,1798326834145354,NULL,NULL);
INSERT INTO "destination" VALUES('dst_07nswwdczv2xryrw2athda346y','initech','endpoint-2athda346y',NULL,'http://127.0.0.1:18406/status/204',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":500,"headers":[["X-Api-Key","stored:secret-2"]],"max_response_body":65536,"overrides":[["3xx","retryable"],["400-409","retryable"],["411-499","retryable"]],"policy":{"base":3600000000,"cap":3600000000,"factor":4.0,"floor":1000000,"jitter":"none","max_age":259200000000,"max_attempts":12,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"stored:secret-3","until":null}],"signatures":["standard","svix","stripe","github","netbox","bearer"],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',NULL,NULL,1798326835765010,1798326836352861,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_5v6qgcarn6xsc9j2g3mg57fq8v','initech','endpoint-g3mg57fq8v~removed',NULL,'http://127.0.0.1:18406/status/410',0,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":500,"headers":[],"max_response_body":65536,"overrides":[["3xx","retryable"],["400-409","retryable"],["411-499","retryable"]],"policy":{"base":3600000000,"cap":3600000000,"factor":4.0,"floor":1000000,"jitter":"none","max_age":259200000000,"max_attempts":12,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"stored:secret-1","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',1798326836308896,'removed through the endpoints API',1798326836108101,1798326836308896,NULL,1798326836219334,NULL,NULL);
CREATE TABLE endpoint_quota (
  tenant     TEXT    NOT NULL,
  action     TEXT    NOT NULL,
  full_at_ns INTEGER NOT NULL,
  PRIMARY KEY (tenant, action)
) STRICT, WITHOUT ROWID;
INSERT INTO "endpoint_quota" VALUES('acme','changes',0);
INSERT INTO "endpoint_quota" VALUES('acme','recoveries',1798327194214319000);
INSERT INTO "endpoint_quota" VALUES('acme','resends',1798326836083281000);
INSERT INTO "endpoint_quota" VALUES('globex','changes',0);
INSERT INTO "endpoint_quota" VALUES('initech','changes',0);
INSERT INTO "endpoint_quota" VALUES('initech','recoveries',1798327196323172000);
INSERT INTO "endpoint_quota" VALUES('initech','resends',1798326838122987000);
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
INSERT INTO "error_stack" VALUES(756192121522110445,18,1798326834626433,'[["KeyError","raised",[["shop.py",59,"mail",true,0]]]]');
INSERT INTO "error_stack" VALUES(1744180639670295300,17,1798326834616996,'[["ConnectionError","raised",[["shop.py",59,"mail",true,0]]]]');
INSERT INTO "error_stack" VALUES(3596274216070892350,39,1798326840225691,'[["redrive.domain.signals.Permanent","raised",[["shop.py",53,"step",true,0]]]]');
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
INSERT INTO "event" VALUES(1,X'831B37048E5CF43B5FA8014957B3FF33','1','order.paid','acme',NULL,'application/json',X'',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1,NULL,1798326833915199,1,1798326834232406,'dst_0tfdjbha2ge7btyar04hhgfn5a');
INSERT INTO "event" VALUES(2,X'65CFD119BEB07DAAA8DB340B080E8540','redrive/example/57933e546719d6c86a0ab507936dcab1','order.paid','acme',NULL,'application/json',X'7B226F72646572223A20317D',X'11A601DDD11E48136E82F69CFDAA90C42FFAAD4AEBB7F7A7487C0E96C6F89405',1,NULL,1798326834092040,1,NULL,'dst_0tfdjbha2ge7btyar04hhgfn5a');
INSERT INTO "event" VALUES(3,X'4CEF01C229238AB301BF43E634CA8347','2','order.paid','acme',NULL,'application/json',X'7B226F72646572223A327D',X'3CC9373A707C624A68C857F2223E53485D46BE4C6E9E3AB45C5C3694174302A3',1,NULL,1798326834096114,1,NULL,'dst_5nfxb8ykn5kh7wf02vv9c8nvw2');
INSERT INTO "event" VALUES(4,X'68602EBD0591943C35C6E2F13713D7E9','1','order.paid','initech',NULL,'application/json',X'',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1,NULL,1798326835827025,1,1798326836365427,'dst_07nswwdczv2xryrw2athda346y');
INSERT INTO "event" VALUES(5,X'5558FF530AF7E1E8B0A2D0E25750C466','redrive/example/b3abc17f47a573aa953d4c8d9f17da9b','order.paid','initech',NULL,'application/json',X'7B226F72646572223A20317D',X'11A601DDD11E48136E82F69CFDAA90C42FFAAD4AEBB7F7A7487C0E96C6F89405',1,NULL,1798326836137754,1,NULL,'dst_07nswwdczv2xryrw2athda346y');
INSERT INTO "event" VALUES(6,X'7F706B0799F967DB429082C2D238B18E','2','order.paid','initech',NULL,'application/json',X'7B226F72646572223A327D',X'3CC9373A707C624A68C857F2223E53485D46BE4C6E9E3AB45C5C3694174302A3',1,NULL,1798326836147757,1,NULL,'dst_5v6qgcarn6xsc9j2g3mg57fq8v');
INSERT INTO "event" VALUES(7,X'8905786044D5454F49F2B3B3C1FC4D16','3','order.paid','globex',NULL,'application/json',X'7B226F72646572223A337D',X'3810244C38FF727FE33418D93032EAD6E57AB69FCBA4A4EB7F328419A6E2761A',1,NULL,1798326839976599,1,NULL,NULL);
INSERT INTO "event" VALUES(8,X'249B6BB0A1232B8EA04A5F0BF929992F','4','order.paid','globex',NULL,'application/json',X'7B226F72646572223A347D',X'60D38D21758A9359DCC3F08F6B87773D1E92EC0D508DC249E5385BE644FF9691',1,NULL,1798326842014566,1,NULL,NULL);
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
INSERT INTO "failure_streak" VALUES('dst_7hk5kb5skcw47rybqkmpsdcm83',1798326840297316,1798326840297316,1);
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
INSERT INTO "gate_event" VALUES(1,1798326834145354,NULL,2,'dst_5nfxb8ykn5kh7wf02vv9c8nvw2','disabled','410 Gone');
INSERT INTO "gate_event" VALUES(2,1798326834228230,NULL,2,'dst_0tfdjbha2ge7btyar04hhgfn5a','enabled','by library');
INSERT INTO "gate_event" VALUES(3,1798326836219334,NULL,2,'dst_5v6qgcarn6xsc9j2g3mg57fq8v','disabled','410 Gone');
INSERT INTO "gate_event" VALUES(4,1798326836352861,NULL,2,'dst_07nswwdczv2xryrw2athda346y','enabled','by endpoints');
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
INSERT INTO "generation" VALUES(18,1,X'45F526F7F66BE9F625CA4690A98D3055',0,3,1798499634851085,8650037798731186029,1,1798326834851085);
INSERT INTO "generation" VALUES(31,1,X'7CF63079C7C86E9DFCE5D28A4A4F01F7',0,3,1798499636860032,8650037798731186029,2,1798326836860032);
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
INSERT INTO "handler_period" VALUES(1,1798326780000000,'cleanup',0,4,0,4,247089,'{"30":1,"32":1,"39":1,"42":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798326780000000,'endpoint-health',0,2,0,2,3646,'{"16":1,"18":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798326780000000,'mail',0,4,4,8,19307,'{"19":2,"25":1,"11":2,"12":2,"23":1}','{"handler_error":4}');
INSERT INTO "handler_period" VALUES(1,1798326780000000,'parse',0,6,0,6,8940,'{"13":3,"14":1,"20":1,"19":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798326780000000,'remove-file',0,2,0,2,1389,'{"11":1,"12":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798326780000000,'render',0,1,0,1,2509,'{"19":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798326780000000,'report',0,4,0,4,10132,'{"20":2,"17":1,"19":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798326780000000,'step',0,4,0,4,4375,'{"13":3,"17":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798326780000000,'webhook',0,6,2,8,98337,'{"26":1,"21":1,"23":1,"27":1,"36":1,"24":1,"25":1,"29":1}','{"gone":2}');
INSERT INTO "handler_period" VALUES(1,1798326840000000,'mail',0,0,1,1,4074,'{"22":1}','{"handler_error":1}');
INSERT INTO "handler_period" VALUES(1,1798326840000000,'parse',0,1,0,1,1716,'{"17":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798326840000000,'step',0,0,1,1,2952,'{"20":1}','{"rejected":1}');
INSERT INTO "handler_period" VALUES(1,1798326840000000,'webhook',0,0,1,1,34740,'{"34":1}','{"http_5xx":1}');
INSERT INTO "handler_period" VALUES(60,1798326000000000,'cleanup',0,4,0,4,247089,'{"30":1,"32":1,"39":1,"42":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798326000000000,'endpoint-health',0,2,0,2,3646,'{"16":1,"18":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798326000000000,'mail',0,4,5,9,23381,'{"19":2,"25":1,"11":2,"12":2,"23":1,"22":1}','{"handler_error":5}');
INSERT INTO "handler_period" VALUES(60,1798326000000000,'parse',0,7,0,7,10656,'{"13":3,"14":1,"20":1,"19":1,"17":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798326000000000,'remove-file',0,2,0,2,1389,'{"11":1,"12":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798326000000000,'render',0,1,0,1,2509,'{"19":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798326000000000,'report',0,4,0,4,10132,'{"20":2,"17":1,"19":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798326000000000,'step',0,4,1,5,7327,'{"13":3,"17":1,"20":1}','{"rejected":1}');
INSERT INTO "handler_period" VALUES(60,1798326000000000,'webhook',0,6,3,9,133077,'{"26":1,"21":1,"23":1,"27":1,"36":1,"24":1,"25":1,"29":1,"34":1}','{"gone":2,"http_5xx":1}');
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
INSERT INTO "identity" VALUES(2,X'64022B4597A885C77AE144AD1F5E29F1',X'B1BF9F93D915B1EF80D875DC03CF3F747DD7B8F37B4908A90277951FF5176E4E',1798326832959092,NULL);
INSERT INTO "identity" VALUES(3,X'B34AB03B83048B013990BC4DF395989F',X'3400AD31C8B8E7C6E9B0ECDB77125D636D83E269958CF782570D10843C0BE2AA',1798326832965870,NULL);
INSERT INTO "identity" VALUES(4,X'7224F6A78CDE52806421A42D7C9E6AD0',X'455B2D3D22A429B9698D32CDD367A9D54C15B019073C366B6807EC20BF18DA43',1798326832968294,NULL);
INSERT INTO "identity" VALUES(5,X'A64EC94D68B665582138970C8FCCA334',X'B8F7FFF2ABD154017093A017FB0D90F07C4AF30C5AA3879D5A39C14F659A14D9',1798326832972754,NULL);
INSERT INTO "identity" VALUES(6,X'D82C1415F43FE55164A6109E7ED1DEF6',X'8FF421E1DC99155EF9D7C2FF674C315720FEC39CDC0765883C59F7BE84382144',1798326833350873,NULL);
INSERT INTO "identity" VALUES(7,X'8A2C0AAAE7B0CB1E0B9AE6608CE86EA1',X'496EAFD5EBABFAB279BE7B8C8A01045C938D96BD41CF698F772D7C63E4AAFAB5',1798326833350873,NULL);
INSERT INTO "identity" VALUES(8,X'12D291F3DD06C5762723D21F9A437559',X'003073ECD8D881BC068264ACD50B7841C3205257C778955BC21DBFFA32D05951',1798326833364097,NULL);
INSERT INTO "identity" VALUES(9,X'01A2B4A1D0BF37F9FBEF3C67DA34BE8B',X'7AD6A2588046B06CD43924FE7B7A4B884EEAFE8335CE648283F114EFB874423B',1798326833498882,NULL);
INSERT INTO "identity" VALUES(10,X'D402B42082A0E47D0AA53ED715633040',X'957E43D54A07FCCE198A45D2C0AC67F471CE08D889531ADE5409483300DFFB61',1798326833542800,NULL);
INSERT INTO "identity" VALUES(11,X'01A2B4A1D186853CCC33F6638D0F0F0D',X'58633AC0CC19DE59B651CCD350BF9F9E7851A0FB2FF9EAA090ECB62289503011',1798326833552831,NULL);
INSERT INTO "identity" VALUES(12,X'6AE58A825C4D11AB642972C3D436DB12',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1798326833915199,NULL);
INSERT INTO "identity" VALUES(13,X'7202AC26D0393DB3DD180EB4C22C0699',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1798326834083281,NULL);
INSERT INTO "identity" VALUES(14,X'5C4AA86CFF46FFF1BBAE6944D3607AE5',X'11A601DDD11E48136E82F69CFDAA90C42FFAAD4AEBB7F7A7487C0E96C6F89405',1798326834092040,NULL);
INSERT INTO "identity" VALUES(15,X'55F9F713755F89B1EC95E72B738221DE',X'3CC9373A707C624A68C857F2223E53485D46BE4C6E9E3AB45C5C3694174302A3',1798326834096114,NULL);
INSERT INTO "identity" VALUES(16,X'01A2B4A1D404C7660FDBA430A97E6E87',X'1BD0155346C75765F0BC8C475A2235785BADCEAE5C393EDD575CBC23859C1DA9',1798326834179226,NULL);
INSERT INTO "identity" VALUES(17,X'21C0B74FC64A64D53B1D926389F2F08C',X'449018F2111CA89D9414E70EE6EF88A3459C1CCB24763C1D9D2AA3AC0F5DEF92',1798326834523257,NULL);
INSERT INTO "identity" VALUES(18,X'588F998FD1C59A011A126C120B33DE94',X'A024DB68D6D0DF640089B6B318E1EADDF94CAD574106331C0F7797FA5C51F2EA',1798326834529514,NULL);
INSERT INTO "identity" VALUES(19,X'A0D9B7398A23CCFB9676FA75857BD877',X'8FF421E1DC99155EF9D7C2FF674C315720FEC39CDC0765883C59F7BE84382144',1798326835091583,NULL);
INSERT INTO "identity" VALUES(20,X'0437DCC3F34309077C77081CD73C9CE1',X'496EAFD5EBABFAB279BE7B8C8A01045C938D96BD41CF698F772D7C63E4AAFAB5',1798326835091583,NULL);
INSERT INTO "identity" VALUES(21,X'93C5D043906B3F7422522CCC4A48EAC5',X'003073ECD8D881BC068264ACD50B7841C3205257C778955BC21DBFFA32D05951',1798326835118088,NULL);
INSERT INTO "identity" VALUES(22,X'4739FFFEA00B50948FBC229C6130C880',X'7AD6A2588046B06CD43924FE7B7A4B884EEAFE8335CE648283F114EFB874423B',1798326835240106,NULL);
INSERT INTO "identity" VALUES(23,X'F0338916CD50C22C1B07649B4EAAC94A',X'957E43D54A07FCCE198A45D2C0AC67F471CE08D889531ADE5409483300DFFB61',1798326835322318,NULL);
INSERT INTO "identity" VALUES(24,X'F2DBD613B9264A47FD3E7FD3C614028E',X'58633AC0CC19DE59B651CCD350BF9F9E7851A0FB2FF9EAA090ECB62289503011',1798326835336903,NULL);
INSERT INTO "identity" VALUES(25,X'45A523E83B8C98D4CD420B4DD581A769',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1798326835827025,NULL);
INSERT INTO "identity" VALUES(26,X'818635FEAD39501832A24D1397AC7322',X'B595D0061B1FE3703724E3437BF19B641D728FAF842DAED212D8EAEE82B34968',1798326836122987,NULL);
INSERT INTO "identity" VALUES(27,X'3559A300806140AE14D70AD7B596ACE6',X'11A601DDD11E48136E82F69CFDAA90C42FFAAD4AEBB7F7A7487C0E96C6F89405',1798326836137754,NULL);
INSERT INTO "identity" VALUES(28,X'146DD9A361D567C6E60C672CC8614421',X'3CC9373A707C624A68C857F2223E53485D46BE4C6E9E3AB45C5C3694174302A3',1798326836147757,NULL);
INSERT INTO "identity" VALUES(29,X'01A2B4A1DC239F5F34DB6D147B487545',X'C818CA1B77707E5C7189A68299291E6B688DAA502DDBB01016F7C7CEB2824944',1798326836257519,NULL);
INSERT INTO "identity" VALUES(30,X'27DC207A9CE04E37A48E404DAAD1932F',X'449018F2111CA89D9414E70EE6EF88A3459C1CCB24763C1D9D2AA3AC0F5DEF92',1798326836509872,NULL);
INSERT INTO "identity" VALUES(31,X'23B160164747A7222F27089CB1373926',X'A024DB68D6D0DF640089B6B318E1EADDF94CAD574106331C0F7797FA5C51F2EA',1798326836514308,NULL);
INSERT INTO "identity" VALUES(32,X'5E4E57FBB386FDD9556C7A772B881EDD',X'DFCFD02DD04A3A4C37B24B334EE0F4FE1ABF0B4FA8C423A9CD83FAC1114851BE',1798326837532009,NULL);
INSERT INTO "identity" VALUES(33,X'99D6224D6322A14100F1D727061444DE',X'DFCFD02DD04A3A4C37B24B334EE0F4FE1ABF0B4FA8C423A9CD83FAC1114851BE',1798326837532009,NULL);
INSERT INTO "identity" VALUES(34,X'235681590270C6410054534F68A25CD2',X'45E3153A919084AAD8FA1AA700EEAAF0B7F816C8E3F1EC69D939638E7950A4AD',1798326837899326,NULL);
INSERT INTO "identity" VALUES(35,X'CC53BCA16E2841011212F59761EEB264',X'45E3153A919084AAD8FA1AA700EEAAF0B7F816C8E3F1EC69D939638E7950A4AD',1798326837899326,NULL);
INSERT INTO "identity" VALUES(36,X'02C9971F0D373B5609BDF007278F9AF5',X'B7C22BC6DDD7962A7BD656AF944D122C506F625F573C916DEAF5CE5DAE03995F',1798326838122410,NULL);
INSERT INTO "identity" VALUES(37,X'253B66548D240B59CE244CC042818DD7',X'F00A2C9494B28E11CD39F98F7D9372AC7631D2C71A2688DC2C27725009E27944',1798326838834472,NULL);
INSERT INTO "identity" VALUES(38,X'4ED897D45DD0EE6D6739D779D20CCDD6',X'2984EF5CBCE2E1A5886AA6D3557537E96990F30802FDFFDFBA57D84FFC51A357',1798326838849258,NULL);
INSERT INTO "identity" VALUES(39,X'C5E52ED38587819362A5B97ADEE414E1',X'90F72C28260D0C66F76854DB1A1E462178B90EFFF21263FB83C631E66F58C488',1798326839959736,NULL);
INSERT INTO "identity" VALUES(40,X'56293774643C33F7E05BCBF61E3C24CC',X'9B7F6BF6F1442DA055C3B207D54EA58DCB2A478795B0A90A875A095756B7A142',1798326839968292,NULL);
INSERT INTO "identity" VALUES(41,X'9A5B3A15220E0A906B87842FEBEA9A3F',X'0709A684CA648AFB6084678F8DD85F57D2D6678AF3130569449C87C0B94C316D',1798326839971205,NULL);
INSERT INTO "identity" VALUES(42,X'ADAFBF74B0CC501E282908CAB8B2FA4F',X'449018F2111CA89D9414E70EE6EF88A3459C1CCB24763C1D9D2AA3AC0F5DEF92',1798326839974182,NULL);
INSERT INTO "identity" VALUES(43,X'369AF221770F98BF1CA1B7E2EB293A67',X'3810244C38FF727FE33418D93032EAD6E57AB69FCBA4A4EB7F328419A6E2761A',1798326839976599,NULL);
INSERT INTO "identity" VALUES(44,X'9EB59F90CCFE12FA53B9E4EBA9C5C07D',X'8FF421E1DC99155EF9D7C2FF674C315720FEC39CDC0765883C59F7BE84382144',1798326839984490,NULL);
INSERT INTO "identity" VALUES(45,X'60AECE3A96F2E775FCD192EC1A06836F',X'496EAFD5EBABFAB279BE7B8C8A01045C938D96BD41CF698F772D7C63E4AAFAB5',1798326839984490,NULL);
INSERT INTO "identity" VALUES(46,X'FE22DEDC92503904F0C730BAFC05763B',X'FCAC932BFC544B24B2215E136F147F338B9419DD59B509EDE14C684405C61CBA',1798326841950936,NULL);
INSERT INTO "identity" VALUES(47,X'59819CCD0ADEE5C34E5AC654EBEAC260',X'587BD8DBE2F88DB09DC5D11074BC872F4DBEC716F868F9015B56BA085653AE64',1798326841959027,NULL);
INSERT INTO "identity" VALUES(48,X'7C3EC0C7352B60631537C2330633A4DD',X'26A49B0038F9E023C94E55E298877FC136164F7C31CBFEE9C68C32A87E3709C2',1798326841962622,NULL);
INSERT INTO "identity" VALUES(49,X'A73D08EA5453B9024ED40B922A1F04C5',X'60D38D21758A9359DCC3F08F6B87773D1E92EC0D508DC249E5385BE644FF9691',1798326842014566,NULL);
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
INSERT INTO "ledger" VALUES(1,'development',1767227400000000,2584122360012922865);
CREATE TABLE maintenance (
  job    TEXT    NOT NULL PRIMARY KEY,
  ran_at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO "maintenance" VALUES('endpoint dead letters',1798326833102331);
CREATE TABLE managed_endpoint (
  destination_id  TEXT    NOT NULL PRIMARY KEY,
  description     TEXT    NOT NULL,
  url_credentials INTEGER NOT NULL CHECK (url_credentials IN (0, 1)),   -- the Authorization header came from the URL
  own_signatures  INTEGER NOT NULL CHECK (own_signatures IN (0, 1)),    -- its signatures override the template's
  template        TEXT    NOT NULL,           -- digest of the template that its settings follow
  last_notice     TEXT    NOT NULL DEFAULT 'recovered' CHECK (last_notice IN ('failing', 'disabled', 'recovered'))
) STRICT, WITHOUT ROWID;
INSERT INTO "managed_endpoint" VALUES('dst_07nswwdczv2xryrw2athda346y','Orders',0,1,'1c0ead29a0328022','recovered');
INSERT INTO "managed_endpoint" VALUES('dst_0tfdjbha2ge7btyar04hhgfn5a','Orders',0,1,'1c0ead29a0328022','recovered');
INSERT INTO "managed_endpoint" VALUES('dst_5nfxb8ykn5kh7wf02vv9c8nvw2','',0,0,'1c0ead29a0328022','disabled');
INSERT INTO "managed_endpoint" VALUES('dst_5v6qgcarn6xsc9j2g3mg57fq8v','',0,0,'1c0ead29a0328022','disabled');
INSERT INTO "managed_endpoint" VALUES('dst_7hk5kb5skcw47rybqkmpsdcm83','',0,1,'1c0ead29a0328022','recovered');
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
INSERT INTO "operator_token" VALUES(1,'tok_6cpwssjhry23ghzf6aphyvyv4z','link',X'5784002D68530B1C902F4061D62B133CFD0855E836BFB4FEB36AB937D5355F17','user-17','customer','["acme"]',1798326834237691,'user-17',1798327734237691,NULL,1798326834308278,'user-17',NULL);
INSERT INTO "operator_token" VALUES(2,'tok_56rycrbdpb7bs68v1qqz9dpfch','session',X'1CCF551B9F594954625EA8928DFE50F7E66D94DAB9423D4B984A94178C42FAD0','user-17','customer','["acme"]',1798326834308278,'user-17',1798370034308278,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(3,'tok_1yhe0fbmv18me87hagv3q97jwn','token',X'A2DE6FD20C3CB434709346BFF2DBBDF44EACF061FB5E01765757F1A1623B19A2','batches','admin',NULL,1798326835064563,'library',1806102835064563,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(4,'tok_0866f328vnjemcrfvbya0kwxtx','token',X'A44D35054A94B008D73A251507216143E7DBA7DD5919263C85D2F7A1ED618C90','schedules','admin',NULL,1798326835556745,'library',1806102835556745,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(5,'tok_1kebf8kpzy84gjf81169w1yj8v','token',X'3955551D7B560CA633DBA27301907CD49CC6E6F895E45E32E2E8BE6AEBBAA917','endpoints','admin',NULL,1798326835747806,'library',1806102835747806,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(6,'tok_0fncnjg6kn87n054pg052k38we','token',X'88A070DA4F4912A649289F8E638E852788072CE295534A18A9EDBE53DB5EB60D','failures','admin',NULL,1798326836500991,'library',1806102836500991,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(7,'tok_4eefrz8bnzkkjh3cr539b18hzh','token',X'B5CCE4BCC121A4EC4A081B8C1168EA3EC3B5D26539D2A10A4644BAB5507DAC30','globex-api','customer','["globex"]',1798326842019493,'library',1806102842019493,NULL,NULL,NULL,NULL);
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
INSERT INTO "order_member" VALUES(12,7772519904259913279,12,0,'order-1');
INSERT INTO "order_member" VALUES(25,4533747418167902749,25,0,'order-1');
INSERT INTO "order_member" VALUES(36,5093678335856980465,36,1,'b');
INSERT INTO "order_member" VALUES(36,5475400709858077962,36,0,'a');
INSERT INTO "order_member" VALUES(39,1860474430129640909,39,1,'order-2');
INSERT INTO "order_member" VALUES(40,1860474430129640909,40,1,'order-2');
INSERT INTO "order_member" VALUES(41,1860474430129640909,41,1,'order-2');
INSERT INTO "order_member" VALUES(43,5262946590211848233,43,0,'order-3');
INSERT INTO "order_member" VALUES(46,7488843373855894968,46,0,'stock');
INSERT INTO "order_member" VALUES(47,7488843373855894968,47,0,'stock');
INSERT INTO "order_member" VALUES(49,5262946590211848233,49,0,'order-3');
CREATE TABLE order_queue (
  seq    INTEGER NOT NULL,
  key_id INTEGER NOT NULL,
  place  INTEGER NOT NULL,  -- position in the sequence or, for a lock, due time
  PRIMARY KEY (seq, key_id)
) STRICT, WITHOUT ROWID;
INSERT INTO "order_queue" VALUES(39,1860474430129640909,39);
INSERT INTO "order_queue" VALUES(40,1860474430129640909,40);
INSERT INTO "order_queue" VALUES(41,1860474430129640909,41);
INSERT INTO "order_queue" VALUES(43,5262946590211848233,43);
INSERT INTO "order_queue" VALUES(49,5262946590211848233,49);
INSERT INTO "order_queue" VALUES(46,7488843373855894968,1798326841950936);
INSERT INTO "order_queue" VALUES(47,7488843373855894968,1798326841959027);
CREATE TABLE order_turn (
  key_id    INTEGER NOT NULL PRIMARY KEY,
  seq       INTEGER NOT NULL,
  review_at INTEGER  -- when a lock is offered to another job if this one has not started
) STRICT;
INSERT INTO "order_turn" VALUES(1860474430129640909,39,NULL);
INSERT INTO "order_turn" VALUES(5262946590211848233,43,NULL);
CREATE TABLE order_wakeup (
  wakeup INTEGER NOT NULL PRIMARY KEY,
  key_id INTEGER NOT NULL
) STRICT;
INSERT INTO "order_wakeup" VALUES(1,7488843373855894968);
INSERT INTO "order_wakeup" VALUES(2,7488843373855894968);
INSERT INTO "order_wakeup" VALUES(3,5262946590211848233);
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
INSERT INTO "redrive" VALUES(1,'rdr_3wch6q45a1aena9zejc5va92sv','done',1798326834829615,1798334034829615,'library','fixed','{"dead_until": 1798326834690249, "tenant": "acme", "handler": "mail", "state": "open", "generations": 3}','{"groups": [{"destination": "", "category": "handler_error", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["acme"], "oldest_at": "2026-12-26T23:13:54.626433Z", "newest_at": "2026-12-26T23:13:54.626433Z", "sample": ["dlv_2rhycrzme5k80hm4kc285k7qmm"], "digest": "6e42b1e8bb93fd5582af9091bc8610c29b9c5189602b1ddb379c2af3407a7248", "evidence": [], "causes": ["permanent"], "destinations": ["handler mail"], "event_types": [""], "returning": 0, "applied": [], "ambiguities": {}, "to": null, "copies_messages": false, "selected": 1, "in_doubt": 0, "died": [["", "handler mail", 1798326834626433, {"mail": []}]]}','6e42b1e8bb93fd5582af9091bc8610c29b9c5189602b1ddb379c2af3407a7248',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,1798326834833890,'library','10/s',100000000,1798326834951085000,2,1,0,1,0,0,0,0,NULL,NULL,NULL,1798326834918723);
INSERT INTO "redrive" VALUES(2,'rdr_6gy8wb8dqrhq83kn8xksp3ewy0','done',1798326836838405,1798334036838405,'failures','fixed','{"dead_until": 1798326836691261, "tenant": "initech", "handler": "mail", "state": "open", "generations": 3}','{"groups": [{"destination": "", "category": "handler_error", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["initech"], "oldest_at": "2026-12-26T23:13:56.606841Z", "newest_at": "2026-12-26T23:13:56.606841Z", "sample": ["dlv_13p5g1cht7mwh2y9r8kjrkee96"], "digest": "cb3f870ca1cb39b321363413d10478f43bd3103236ec01799aac5f58b5e3d8ba", "evidence": [], "causes": ["permanent"], "destinations": ["handler mail"], "event_types": [""], "returning": 0, "applied": [], "ambiguities": {}, "to": null, "copies_messages": false, "selected": 1, "in_doubt": 0, "died": [["", "handler mail", 1798326836606841, {"mail": []}]]}','cb3f870ca1cb39b321363413d10478f43bd3103236ec01799aac5f58b5e3d8ba',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,1798326836841982,'failures','10/s',100000000,1798326836960032000,4,1,0,1,0,0,0,0,NULL,NULL,NULL,1798326836932031);
INSERT INTO "redrive" VALUES(3,'rdr_15r2b60g0cf4md53vt8nf6qerg','rejected',1798326841290191,1798334041290191,'ann','fixed','{"handler": "step", "state": "open", "generations": 3}','{"groups": [{"destination": "", "category": "rejected", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["globex"], "oldest_at": "2026-12-26T23:14:00.225691Z", "newest_at": "2026-12-26T23:14:00.225691Z", "sample": ["dlv_65wmqd71c7g69p59dsfbfe8571"], "digest": "67ca01b8644ad10771538536646fb5464799dc43d1b15c97454cabe471cd6bc0", "evidence": [], "causes": ["permanent"], "destinations": ["handler step"], "event_types": [""], "returning": 0, "applied": [], "ambiguities": {}, "to": null, "copies_messages": false, "selected": 1, "in_doubt": 0, "died": [["", "handler step", 1798326840225691, {"step": []}]]}','67ca01b8644ad10771538536646fb5464799dc43d1b15c97454cabe471cd6bc0',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,NULL,NULL,'10/s',100000000,0,0,0,0,0,0,0,0,0,1798326841694937,'ann','early',1798326841694937);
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
INSERT INTO "redrive_archive" VALUES(1,'2f135c769aa4a385f81504b730299459','notes','notes:2026-01-01T00:00Z','globex','note',NULL,1,0,0,0,2113686838000000,NULL,2113686838000000);
INSERT INTO "redrive_archive" VALUES(2,'e32aefccab1feba13936e2abfe0d1304','notes','notes:2026-01-01T00:00Z','acme','note',NULL,0,0,1,0,2113686838000000,NULL,NULL);
CREATE TABLE redrive_archive_part (
	archive TEXT NOT NULL, 
	position INTEGER NOT NULL, 
	layout TEXT NOT NULL, 
	data TEXT NOT NULL, 
	PRIMARY KEY (archive, position)
);
INSERT INTO "redrive_archive_part" VALUES('2f135c769aa4a385f81504b730299459',0,'{"table": "note", "columns": ["id", "tenant_id", "path", "created_at"], "types": ["", "", "", ""], "record": [0], "link": [], "row_key": null}','[[2,"globex","2.txt","2020-01-01 00:00:00"]]');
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
INSERT INTO "redrive_item" VALUES(1,2,18,0,'delivered',NULL,1798326834918723,NULL,NULL,NULL);
INSERT INTO "redrive_item" VALUES(2,4,31,0,'delivered',NULL,1798326836932031,NULL,NULL,NULL);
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
INSERT INTO "redrive_partition" VALUES('dlv_2y9sbzqcw6zqcnav3tewnrg7px','notes:2026-01-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1767225600000000}',1,NULL,1,1,0,0,0,'107732ca501aeb3bed5a43a5937d94bae64a824a0b36953e22bcdf2809e6e6d9','done',NULL,1798326838715187,1798326838723014,NULL,7874,'ffbd63db1a2b',NULL);
INSERT INTO "redrive_partition" VALUES('dlv_4strh4trs2m50g1weq4w318h6y','notes:2026-01-01T00:00Z',2,0,'globex','{"tenant": "globex", "after": null, "upto": null, "as_of": 1767225600000000}',1,NULL,1,1,0,0,0,'dfe0a1d406d4445288b274e9fe75670cc5dfe77f2424c924b42051feb9e8aee9','done',NULL,1798326838636889,1798326838682923,NULL,46098,'ffbd63db1a2b',NULL);
INSERT INTO "redrive_partition" VALUES('dlv_13at0nj0kgrs0g0n2k9xma4q6j','uploads:2026-01-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1767225600000000}',1,NULL,1,1,0,0,0,'f89c74c04191766e3e239e74244e273188be5ea71623437866c0afcffcd8e080','done',NULL,1798326838598486,1798326838608998,NULL,10577,'4fb42cfc5704',NULL);
INSERT INTO "redrive_partition" VALUES('dlv_6caeya2vh8840h44qnjxgyxck4','uploads:2026-01-01T00:00Z',2,0,'globex','{"tenant": "globex", "after": null, "upto": null, "as_of": 1767225600000000}',1,NULL,1,1,0,0,0,'7b3ee997eafba88778e9a8e523b52ef1c1bb52a21cf9d516286e276df3bf12ba','done',NULL,1798326838508423,1798326838558195,NULL,49867,'4fb42cfc5704',NULL);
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
INSERT INTO "redrive_receipt" VALUES('uploads:2026-01-01T00:00Z',2,1,1798326838508423,'4fb42cfc5704',NULL,1751673600000000,1,0,'40dfeb3a2075bd3864a44f7db2ec322ee562e71d533b98873d023d04788af0e7','7b3ee997eafba88778e9a8e523b52ef1c1bb52a21cf9d516286e276df3bf12ba');
INSERT INTO "redrive_receipt" VALUES('uploads:2026-01-01T00:00Z',1,1,1798326838598486,'4fb42cfc5704',NULL,1751673600000000,1,0,'bea6838aaefa10fb3211623027d14b8f602d039ebe629cbf52180b41268f0d91','f89c74c04191766e3e239e74244e273188be5ea71623437866c0afcffcd8e080');
INSERT INTO "redrive_receipt" VALUES('notes:2026-01-01T00:00Z',2,1,1798326838636889,'ffbd63db1a2b',NULL,1751673600000000,1,0,'8a71013df8f7cc59a6bf68bb213cda8cbc0fd5e018377f9eae32d52303d45ae4','dfe0a1d406d4445288b274e9fe75670cc5dfe77f2424c924b42051feb9e8aee9');
INSERT INTO "redrive_receipt" VALUES('notes:2026-01-01T00:00Z',1,1,1798326838715187,'ffbd63db1a2b',NULL,1751673600000000,1,0,'32dd94f624b44d54211d361cc656c759bdc16980afd561ede10b402e91af1ca6','107732ca501aeb3bed5a43a5937d94bae64a824a0b36953e22bcdf2809e6e6d9');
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
INSERT INTO "redrive_sweep" VALUES('notes:2026-01-01T00:00Z','notes','ffbd63db1a2b','note id tenant_id created_at - archive 315360000000000',1767225600000000,1751673600000000,1751673600000000,'77976009c000577a5376ff47e1fc7093',1798326837502342,'["globex", null]',2,2,1798326837537282,NULL,NULL,NULL);
INSERT INTO "redrive_sweep" VALUES('uploads:2026-01-01T00:00Z','uploads','4fb42cfc5704','upload id tenant_id created_at - after_delete remove-file - path',1767225600000000,1751673600000000,1751673600000000,'f0b23e7a6557e5cb84e28c391e77d169',1798326837856200,'["globex", null]',2,2,1798326837905841,NULL,NULL,NULL);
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
INSERT INTO "stored_secret" VALUES('dst_07nswwdczv2xryrw2athda346y',2,'ca3f3721c58a.t5ktqRhIAEZUIomsWRnT3AXV5gJfK+coyV1eM5lBblb/hIVPQQ==');
INSERT INTO "stored_secret" VALUES('dst_07nswwdczv2xryrw2athda346y',3,'ca3f3721c58a.5iZAtE5JuCoQn1E04ys009GFXKl+dZ1IftUv1z3TA1EIGJOVaG+ldHW72TZ4Q9j1l1fi/fhPqRBE5rTUuSlL2hp0NSqNxw==');
INSERT INTO "stored_secret" VALUES('dst_0tfdjbha2ge7btyar04hhgfn5a',2,'ca3f3721c58a.bqZ5VVB7gz5aTOYtfB4etJPdn0xHAD5s7+/s0WsgjAMcBLIctw==');
INSERT INTO "stored_secret" VALUES('dst_0tfdjbha2ge7btyar04hhgfn5a',3,'ca3f3721c58a.uHH1qTVqtZey3ll672L0EDt0alkgSqgDoFfUxovhumcAsPLsaQ1tucNyyszbLSWsH9vFV2hTIgXLRXlyiqRJYflwSQ57wQ==');
INSERT INTO "stored_secret" VALUES('dst_7hk5kb5skcw47rybqkmpsdcm83',1,'ca3f3721c58a.gXkvr0B+BGS6srlnH35q24sA3zmDLbsZTjBdwW1EXH9udu/mynZUgMtVZm8EYK4/xsDNB0AzlN22frJ+9To6zOML');
INSERT INTO "stored_secret" VALUES('dst_7hk5kb5skcw47rybqkmpsdcm83',2,'ca3f3721c58a.vXLW+JQfyuyyUs5aavKlEdVhtstuNSZBhEzHJBdUNC7i6iDF8g==');
INSERT INTO "stored_secret" VALUES('dst_7hk5kb5skcw47rybqkmpsdcm83',3,'ca3f3721c58a.oHhPiHbzFXpqu+XViK3IyGxKsSttaziYhtg1avzSHoXJXuF9vKxpf8LX8whAeg8DL0RwNViVUjjfddyeKYYdeh4V375U/w==');
CREATE TABLE subscription (
  destination_id TEXT NOT NULL,
  filter         TEXT NOT NULL,
  PRIMARY KEY (destination_id, filter)
) STRICT, WITHOUT ROWID;
INSERT INTO "subscription" VALUES('dst_07nswwdczv2xryrw2athda346y','order.*');
INSERT INTO "subscription" VALUES('dst_0tfdjbha2ge7btyar04hhgfn5a','order.*');
INSERT INTO "subscription" VALUES('dst_5nfxb8ykn5kh7wf02vv9c8nvw2','redrive.removed.dst_5nfxb8ykn5kh7wf02vv9c8nvw2');
INSERT INTO "subscription" VALUES('dst_5v6qgcarn6xsc9j2g3mg57fq8v','redrive.removed.dst_5v6qgcarn6xsc9j2g3mg57fq8v');
CREATE TABLE tenant_minute (
  minute    INTEGER NOT NULL,               -- its beginning, microseconds
  worker    INTEGER NOT NULL,
  tenant    TEXT    NOT NULL,
  served    INTEGER NOT NULL,
  dwell     INTEGER NOT NULL,               -- microseconds from due to reserved, in all
  dwell_max INTEGER NOT NULL,
  PRIMARY KEY (minute, worker, tenant)
) STRICT, WITHOUT ROWID;
INSERT INTO "tenant_minute" VALUES(1798326780000000,2,'acme',3,18886,7492);
INSERT INTO "tenant_minute" VALUES(1798326780000000,3,'acme',1,207708,207708);
INSERT INTO "tenant_minute" VALUES(1798326780000000,4,'acme',4,311168,108217);
INSERT INTO "tenant_minute" VALUES(1798326780000000,5,'acme',1,48301,48301);
INSERT INTO "tenant_minute" VALUES(1798326780000000,6,'acme',1,9069,9069);
INSERT INTO "tenant_minute" VALUES(1798326780000000,7,'acme',4,185558,78361);
INSERT INTO "tenant_minute" VALUES(1798326780000000,8,'acme',2,169824,90675);
INSERT INTO "tenant_minute" VALUES(1798326780000000,9,'acme',2,103061,52347);
INSERT INTO "tenant_minute" VALUES(1798326780000000,10,'initech',4,314528,112882);
INSERT INTO "tenant_minute" VALUES(1798326780000000,11,'initech',1,51168,51168);
INSERT INTO "tenant_minute" VALUES(1798326780000000,12,'initech',1,5856,5856);
INSERT INTO "tenant_minute" VALUES(1798326780000000,13,'initech',4,234419,106494);
INSERT INTO "tenant_minute" VALUES(1798326780000000,14,'initech',2,165134,87141);
INSERT INTO "tenant_minute" VALUES(1798326780000000,15,'initech',2,113736,58550);
INSERT INTO "tenant_minute" VALUES(1798326780000000,16,'acme',3,1884780,1179002);
INSERT INTO "tenant_minute" VALUES(1798326780000000,16,'default',1,306743,306743);
INSERT INTO "tenant_minute" VALUES(1798326780000000,16,'globex',3,1672496,1088673);
INSERT INTO "tenant_minute" VALUES(1798326840000000,17,'globex',4,563418,255529);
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
INSERT INTO "tenant_schedule" VALUES('globex','hourly digest','digest','every 1h','{"recipient":"hourly digest"}','latest',86400000000,'buffer_one',0,2286239808659719666,1798326841965657,1798329600000000,1798329600000000,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "tenant_schedule" VALUES('globex','paused digest','digest','every 1h','{"recipient":"paused digest"}','latest',86400000000,'buffer_one',0,771781726091524580,1798326841968415,1798329600000000,NULL,NULL,NULL,1798326841970060,'library','unpaid');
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
INSERT INTO "transition" VALUES(1,10,1798326833547898,'cancelled',0,0,NULL,'library','wrong file',NULL);
INSERT INTO "transition" VALUES(2,13,1798326834083281,'resend',0,0,NULL,'library','resent through the endpoints API',NULL);
INSERT INTO "transition" VALUES(3,13,1798326834083281,'copy_of',0,0,'dlv_3awp584q2d26np8abjrfa3dprj',NULL,NULL,NULL);
INSERT INTO "transition" VALUES(4,12,1798326834083281,'resent',0,1,'dlv_3j0ap2dm1s7psxt60epk12r1ms','library','resent through the endpoints API',NULL);
INSERT INTO "transition" VALUES(5,15,1798326834211800,'discarded',0,1,NULL,'library','removed through the endpoints API',NULL);
INSERT INTO "transition" VALUES(6,12,1798326834232406,'payload_erased',0,1,NULL,'library',NULL,NULL);
INSERT INTO "transition" VALUES(7,13,1798326834232406,'payload_erased',0,1,NULL,'library',NULL,NULL);
INSERT INTO "transition" VALUES(8,17,1798326834843937,'rescheduled',0,1,NULL,'library','fixed',1798326834843937);
INSERT INTO "transition" VALUES(9,23,1798326835331895,'cancelled',0,0,NULL,'batches','wrong file',NULL);
INSERT INTO "transition" VALUES(10,26,1798326836122987,'resend',0,0,NULL,'endpoints','resent through the endpoints API',NULL);
INSERT INTO "transition" VALUES(11,26,1798326836122987,'copy_of',0,0,'dlv_25mmhygewck3actggb9qar39v9',NULL,NULL,NULL);
INSERT INTO "transition" VALUES(12,25,1798326836122987,'resent',0,1,'dlv_41grtzxb9sa0c358jd2ebtrws2','endpoints','resent through the endpoints API',NULL);
INSERT INTO "transition" VALUES(13,28,1798326836314515,'discarded',0,1,NULL,'endpoints','removed through the endpoints API',NULL);
INSERT INTO "transition" VALUES(14,25,1798326836365427,'payload_erased',0,1,NULL,'endpoints',NULL,NULL);
INSERT INTO "transition" VALUES(15,26,1798326836365427,'payload_erased',0,1,NULL,'endpoints',NULL,NULL);
INSERT INTO "transition" VALUES(16,30,1798326836850849,'rescheduled',0,1,NULL,'failures','fixed',1798326836850849);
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
INSERT INTO "work_counter" VALUES('attempts','cleanup','notes','delivered ok',0,2,1798326838805788);
INSERT INTO "work_counter" VALUES('attempts','cleanup','uploads','delivered ok',0,2,1798326838805788);
INSERT INTO "work_counter" VALUES('attempts','endpoint-health','','delivered ok',5,1,1798326836277193);
INSERT INTO "work_counter" VALUES('attempts','endpoint-health','','delivered ok',7,1,1798326834192351);
INSERT INTO "work_counter" VALUES('attempts','mail','','delivered ok',1,2,1798326834910820);
INSERT INTO "work_counter" VALUES('attempts','mail','','delivered ok',7,2,1798326836923585);
INSERT INTO "work_counter" VALUES('attempts','mail','','permanent handler_error',0,1,1798326834636833);
INSERT INTO "work_counter" VALUES('attempts','mail','','permanent handler_error',6,1,1798326836618556);
INSERT INTO "work_counter" VALUES('attempts','mail','','retryable handler_error',0,1,1798326834636833);
INSERT INTO "work_counter" VALUES('attempts','mail','','retryable handler_error',1,1,1798326840297316);
INSERT INTO "work_counter" VALUES('attempts','mail','','retryable handler_error',6,1,1798326836618556);
INSERT INTO "work_counter" VALUES('attempts','parse','','delivered ok',1,1,1798326840297316);
INSERT INTO "work_counter" VALUES('attempts','parse','','delivered ok',2,3,1798326835219610);
INSERT INTO "work_counter" VALUES('attempts','parse','','delivered ok',4,3,1798326833477087);
INSERT INTO "work_counter" VALUES('attempts','remove-file','','delivered ok',0,2,1798326838870551);
INSERT INTO "work_counter" VALUES('attempts','render','','delivered ok',3,1,1798326833193460);
INSERT INTO "work_counter" VALUES('attempts','report','','delivered ok',2,1,1798326835259894);
INSERT INTO "work_counter" VALUES('attempts','report','','delivered ok',3,1,1798326835400447);
INSERT INTO "work_counter" VALUES('attempts','report','','delivered ok',4,1,1798326833516906);
INSERT INTO "work_counter" VALUES('attempts','report','','delivered ok',5,1,1798326833610676);
INSERT INTO "work_counter" VALUES('attempts','step','','delivered ok',0,1,1798326838805788);
INSERT INTO "work_counter" VALUES('attempts','step','','delivered ok',2,3,1798326833094173);
INSERT INTO "work_counter" VALUES('attempts','step','','permanent rejected',1,1,1798326840297316);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_07nswwdczv2xryrw2athda346y','delivered ok',4,1,1798326836013056);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_07nswwdczv2xryrw2athda346y','delivered ok',5,2,1798326836248113);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_0tfdjbha2ge7btyar04hhgfn5a','delivered ok',6,1,1798326834035214);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_0tfdjbha2ge7btyar04hhgfn5a','delivered ok',7,2,1798326834173065);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_5nfxb8ykn5kh7wf02vv9c8nvw2','permanent gone',7,1,1798326834173065);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_5v6qgcarn6xsc9j2g3mg57fq8v','permanent gone',5,1,1798326836248113);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_7hk5kb5skcw47rybqkmpsdcm83','retryable http_5xx',1,1,1798326840297316);
INSERT INTO "work_counter" VALUES('completion','cleanup','','1',0,2,1798326838805788);
INSERT INTO "work_counter" VALUES('completion','cleanup','','5',0,2,1798326838805788);
INSERT INTO "work_counter" VALUES('completion','cleanup','','sum',0,3769222,1798326838805788);
INSERT INTO "work_counter" VALUES('completion','endpoint-health','','1',5,1,1798326836277193);
INSERT INTO "work_counter" VALUES('completion','endpoint-health','','1',7,1,1798326834192351);
INSERT INTO "work_counter" VALUES('completion','endpoint-health','','sum',5,8597,1798326836277193);
INSERT INTO "work_counter" VALUES('completion','endpoint-health','','sum',7,5803,1798326834192351);
INSERT INTO "work_counter" VALUES('completion','mail','','1',1,2,1798326834910820);
INSERT INTO "work_counter" VALUES('completion','mail','','1',7,2,1798326836923585);
INSERT INTO "work_counter" VALUES('completion','mail','','sum',1,425086,1798326834910820);
INSERT INTO "work_counter" VALUES('completion','mail','','sum',7,456068,1798326836923585);
INSERT INTO "work_counter" VALUES('completion','parse','','1',1,1,1798326840297316);
INSERT INTO "work_counter" VALUES('completion','parse','','1',2,3,1798326835219610);
INSERT INTO "work_counter" VALUES('completion','parse','','1',4,3,1798326833477087);
INSERT INTO "work_counter" VALUES('completion','parse','','sum',1,257245,1798326840297316);
INSERT INTO "work_counter" VALUES('completion','parse','','sum',2,310659,1798326835219610);
INSERT INTO "work_counter" VALUES('completion','parse','','sum',4,310190,1798326833477087);
INSERT INTO "work_counter" VALUES('completion','remove-file','','1',0,2,1798326838870551);
INSERT INTO "work_counter" VALUES('completion','remove-file','','sum',0,36532,1798326838870551);
INSERT INTO "work_counter" VALUES('completion','render','','1',3,1,1798326833193460);
INSERT INTO "work_counter" VALUES('completion','render','','sum',3,210217,1798326833193460);
INSERT INTO "work_counter" VALUES('completion','report','','1',2,1,1798326835259894);
INSERT INTO "work_counter" VALUES('completion','report','','1',3,1,1798326835400447);
INSERT INTO "work_counter" VALUES('completion','report','','1',4,1,1798326833516906);
INSERT INTO "work_counter" VALUES('completion','report','','1',5,1,1798326833610676);
INSERT INTO "work_counter" VALUES('completion','report','','sum',2,11021,1798326835259894);
INSERT INTO "work_counter" VALUES('completion','report','','sum',3,53436,1798326835400447);
INSERT INTO "work_counter" VALUES('completion','report','','sum',4,8885,1798326833516906);
INSERT INTO "work_counter" VALUES('completion','report','','sum',5,50046,1798326833610676);
INSERT INTO "work_counter" VALUES('completion','step','','1',0,1,1798326838805788);
INSERT INTO "work_counter" VALUES('completion','step','','1',2,3,1798326833094173);
INSERT INTO "work_counter" VALUES('completion','step','','sum',0,307644,1798326838805788);
INSERT INTO "work_counter" VALUES('completion','step','','sum',2,22360,1798326833094173);
INSERT INTO "work_counter" VALUES('completion','webhook','','1',4,1,1798326836013056);
INSERT INTO "work_counter" VALUES('completion','webhook','','1',5,2,1798326836248113);
INSERT INTO "work_counter" VALUES('completion','webhook','','1',6,1,1798326834035214);
INSERT INTO "work_counter" VALUES('completion','webhook','','1',7,2,1798326834173065);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',4,51618,1798326836013056);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',5,178920,1798326836248113);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',6,17670,1798326834035214);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',7,147706,1798326834173065);
INSERT INTO "work_counter" VALUES('deaths','','','',0,5,1798326840225691);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','0.05',0,1,1798326838805788);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','0.1',0,1,1798326838805788);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','sum',0,101830,1798326838805788);
INSERT INTO "work_counter" VALUES('duration','cleanup','uploads','0.05',0,1,1798326838805788);
INSERT INTO "work_counter" VALUES('duration','cleanup','uploads','0.25',0,1,1798326838805788);
INSERT INTO "work_counter" VALUES('duration','cleanup','uploads','sum',0,145259,1798326838805788);
INSERT INTO "work_counter" VALUES('duration','endpoint-health','','0.05',5,1,1798326836277193);
INSERT INTO "work_counter" VALUES('duration','endpoint-health','','0.05',7,1,1798326834192351);
INSERT INTO "work_counter" VALUES('duration','endpoint-health','','sum',5,2216,1798326836277193);
INSERT INTO "work_counter" VALUES('duration','endpoint-health','','sum',7,1430,1798326834192351);
INSERT INTO "work_counter" VALUES('duration','mail','','0.05',0,2,1798326834636833);
INSERT INTO "work_counter" VALUES('duration','mail','','0.05',1,3,1798326840297316);
INSERT INTO "work_counter" VALUES('duration','mail','','0.05',6,2,1798326836618556);
INSERT INTO "work_counter" VALUES('duration','mail','','0.05',7,2,1798326836923585);
INSERT INTO "work_counter" VALUES('duration','mail','','sum',0,9261,1798326834636833);
INSERT INTO "work_counter" VALUES('duration','mail','','sum',1,5419,1798326840297316);
INSERT INTO "work_counter" VALUES('duration','mail','','sum',6,7346,1798326836618556);
INSERT INTO "work_counter" VALUES('duration','mail','','sum',7,1355,1798326836923585);
INSERT INTO "work_counter" VALUES('duration','parse','','0.05',1,1,1798326840297316);
INSERT INTO "work_counter" VALUES('duration','parse','','0.05',2,3,1798326835219610);
INSERT INTO "work_counter" VALUES('duration','parse','','0.05',4,3,1798326833477087);
INSERT INTO "work_counter" VALUES('duration','parse','','sum',1,1716,1798326840297316);
INSERT INTO "work_counter" VALUES('duration','parse','','sum',2,4063,1798326835219610);
INSERT INTO "work_counter" VALUES('duration','parse','','sum',4,4877,1798326833477087);
INSERT INTO "work_counter" VALUES('duration','remove-file','','0.05',0,2,1798326838870551);
INSERT INTO "work_counter" VALUES('duration','remove-file','','sum',0,1389,1798326838870551);
INSERT INTO "work_counter" VALUES('duration','render','','0.05',3,1,1798326833193460);
INSERT INTO "work_counter" VALUES('duration','render','','sum',3,2509,1798326833193460);
INSERT INTO "work_counter" VALUES('duration','report','','0.05',2,1,1798326835259894);
INSERT INTO "work_counter" VALUES('duration','report','','0.05',3,1,1798326835400447);
INSERT INTO "work_counter" VALUES('duration','report','','0.05',4,1,1798326833516906);
INSERT INTO "work_counter" VALUES('duration','report','','0.05',5,1,1798326833610676);
INSERT INTO "work_counter" VALUES('duration','report','','sum',2,3089,1798326835259894);
INSERT INTO "work_counter" VALUES('duration','report','','sum',3,2268,1798326835400447);
INSERT INTO "work_counter" VALUES('duration','report','','sum',4,3030,1798326833516906);
INSERT INTO "work_counter" VALUES('duration','report','','sum',5,1745,1798326833610676);
INSERT INTO "work_counter" VALUES('duration','step','','0.05',0,1,1798326838805788);
INSERT INTO "work_counter" VALUES('duration','step','','0.05',1,1,1798326840297316);
INSERT INTO "work_counter" VALUES('duration','step','','0.05',2,3,1798326833094173);
INSERT INTO "work_counter" VALUES('duration','step','','sum',0,901,1798326838805788);
INSERT INTO "work_counter" VALUES('duration','step','','sum',1,2952,1798326840297316);
INSERT INTO "work_counter" VALUES('duration','step','','sum',2,3474,1798326833094173);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_07nswwdczv2xryrw2athda346y','0.05',4,1,1798326836013056);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_07nswwdczv2xryrw2athda346y','0.05',5,2,1798326836248113);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_07nswwdczv2xryrw2athda346y','sum',4,45762,1798326836013056);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_07nswwdczv2xryrw2athda346y','sum',5,13165,1798326836248113);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_0tfdjbha2ge7btyar04hhgfn5a','0.05',6,1,1798326834035214);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_0tfdjbha2ge7btyar04hhgfn5a','0.05',7,2,1798326834173065);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_0tfdjbha2ge7btyar04hhgfn5a','sum',6,8601,1798326834035214);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_0tfdjbha2ge7btyar04hhgfn5a','sum',7,8205,1798326834173065);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_5nfxb8ykn5kh7wf02vv9c8nvw2','0.05',7,1,1798326834173065);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_5nfxb8ykn5kh7wf02vv9c8nvw2','sum',7,9554,1798326834173065);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_5v6qgcarn6xsc9j2g3mg57fq8v','0.05',5,1,1798326836248113);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_5v6qgcarn6xsc9j2g3mg57fq8v','sum',5,13050,1798326836248113);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_7hk5kb5skcw47rybqkmpsdcm83','0.05',1,1,1798326840297316);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_7hk5kb5skcw47rybqkmpsdcm83','sum',1,34740,1798326840297316);
INSERT INTO "work_counter" VALUES('receiver_duplicates','cleanup','notes','',0,0,1798326838805788);
INSERT INTO "work_counter" VALUES('receiver_duplicates','cleanup','uploads','',0,0,1798326838805788);
INSERT INTO "work_counter" VALUES('receiver_duplicates','endpoint-health','','',7,0,1798326834192351);
INSERT INTO "work_counter" VALUES('receiver_duplicates','mail','','',0,0,1798326834636833);
INSERT INTO "work_counter" VALUES('receiver_duplicates','parse','','',4,0,1798326833477087);
INSERT INTO "work_counter" VALUES('receiver_duplicates','remove-file','','',0,0,1798326838870551);
INSERT INTO "work_counter" VALUES('receiver_duplicates','render','','',3,0,1798326833193460);
INSERT INTO "work_counter" VALUES('receiver_duplicates','report','','',4,0,1798326833516906);
INSERT INTO "work_counter" VALUES('receiver_duplicates','step','','',2,0,1798326833094173);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_07nswwdczv2xryrw2athda346y','',4,0,1798326836013056);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_0tfdjbha2ge7btyar04hhgfn5a','',6,0,1798326834035214);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_5nfxb8ykn5kh7wf02vv9c8nvw2','',7,0,1798326834173065);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_5v6qgcarn6xsc9j2g3mg57fq8v','',5,0,1798326836248113);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_7hk5kb5skcw47rybqkmpsdcm83','',1,0,1798326840297316);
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
INSERT INTO "worker" VALUES(1,'wrk_eaea56ed0cfcd3d6','vm',8051,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1767231000000000,1767231000000000,1767231000000000,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(2,'wrk_3e031c66ea910c83','vm',8085,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798326833028355,1798326833122958,1798326833122958,1,NULL,0,'["default"]');
INSERT INTO "worker" VALUES(3,'wrk_c6f706df9c2edaa7','vm',8085,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1]]',1798326833172322,1798326833205767,1798326833205767,1,NULL,0,'["reports"]');
INSERT INTO "worker" VALUES(4,'wrk_1ad113197ea48f67','vm',8134,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798326833433748,1798326833527006,1798326833527006,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(5,'wrk_905a5f22d67ca02e','vm',8134,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798326833595712,1798326833619597,1798326833619597,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(6,'wrk_afdc50531d33d009','vm',8184,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798326833970589,1798326834052022,1798326834052022,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(7,'wrk_6251758a50f45e2a','vm',8184,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798326834132346,1798326834201340,1798326834201340,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(8,'wrk_f4b1fcf57a93349b','vm',8239,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798326834588694,1798326834657725,1798326834657725,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(9,'wrk_8a9dd12cdf7d499f','vm',8239,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798326834891448,1798326834933209,1798326834933209,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(10,'wrk_888a51c22542f259','vm',8287,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798326835185877,1798326835270447,1798326835270447,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(11,'wrk_e464acf5746db44b','vm',8287,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798326835378911,1798326835410304,1798326835410304,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(12,'wrk_1722d184fad6db37','vm',8338,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798326835898459,1798326836036732,1798326836036732,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(13,'wrk_2e9bc7ec6906c519','vm',8338,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798326836190205,1798326836291581,1798326836291581,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(14,'wrk_96b981c9ada804ae','vm',8393,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798326836575566,1798326836639947,1798326836639947,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(15,'wrk_41c5cf2e3848d996','vm',8393,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798326836904239,1798326836947783,1798326836947783,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(16,'wrk_01430b29d7e7ce24','vm',8450,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798326838448888,1798326838885211,1798326838885211,1,NULL,1,'["default", "cli"]');
INSERT INTO "worker" VALUES(17,'wrk_fb3d58d4e945980d','vm',8500,'0.6.0','[["cleanup", 1], ["digest", 1], ["endpoint-health", 1], ["mail", 1], ["parse", 1], ["remove-file", 1], ["render", 1], ["report", 1], ["step", 1], ["sweep", 1], ["webhook", 1]]',1798326840198338,1798326840342054,1798326840342054,1,NULL,1,'[]');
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
INSERT INTO "worker_minute" VALUES(1798326780000000,2,7,4,0,3,3474);
INSERT INTO "worker_minute" VALUES(1798326780000000,3,2,1,0,1,2509);
INSERT INTO "worker_minute" VALUES(1798326780000000,4,6,2,0,4,7907);
INSERT INTO "worker_minute" VALUES(1798326780000000,5,2,1,0,1,1745);
INSERT INTO "worker_minute" VALUES(1798326780000000,6,3,2,0,1,8601);
INSERT INTO "worker_minute" VALUES(1798326780000000,7,6,2,0,4,19189);
INSERT INTO "worker_minute" VALUES(1798326780000000,8,3,1,0,2,9261);
INSERT INTO "worker_minute" VALUES(1798326780000000,9,3,1,0,2,1345);
INSERT INTO "worker_minute" VALUES(1798326780000000,10,6,2,0,4,7152);
INSERT INTO "worker_minute" VALUES(1798326780000000,11,2,1,0,1,2268);
INSERT INTO "worker_minute" VALUES(1798326780000000,12,3,2,0,1,45762);
INSERT INTO "worker_minute" VALUES(1798326780000000,13,6,2,0,4,28431);
INSERT INTO "worker_minute" VALUES(1798326780000000,14,3,1,0,2,7346);
INSERT INTO "worker_minute" VALUES(1798326780000000,15,3,1,0,2,1355);
INSERT INTO "worker_minute" VALUES(1798326780000000,16,15,8,0,7,249379);
INSERT INTO "worker_minute" VALUES(1798326840000000,17,7,3,0,4,43482);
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
