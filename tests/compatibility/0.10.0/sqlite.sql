BEGIN TRANSACTION;
CREATE TABLE alert_group (
  name       TEXT NOT NULL PRIMARY KEY,
  state      TEXT NOT NULL,                   -- JSON
  notice     TEXT,                            -- JSON: the group's latest notice
  notice_seq INTEGER                          -- the job that sends it
, tracker TEXT) STRICT;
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
INSERT INTO "attempt" VALUES(1,1,0,1,2,1799041533088498,1799041533157042,27232,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(2,1,0,1,2,1799041533157042,1799041533173682,1355,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(3,1,0,1,3,1799041533811803,1799041533859957,28031,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(4,1,0,1,3,1799041533874356,1799041533888118,352,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(5,1,0,1,4,1799041535074522,1799041535110944,4149,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:54 in mail',NULL,418246150965955520);
INSERT INTO "attempt" VALUES(6,1,0,1,5,1799041535702822,1799041535738472,6537,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:54 in mail',NULL,418246150965955520);
INSERT INTO "attempt" VALUES(7,1,0,1,6,1799041538323510,1799041538355784,3851,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(8,1,0,1,7,1799041539076176,1799041539110894,6433,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(9,1,0,1,8,1799041540430444,1799041540459674,11765,'unknown','bad_response',200,NULL,1799041543168914,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(10,1,0,1,9,1799041540714906,1799041540733472,13227,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(11,1,0,1,10,1799041541095359,1799041541111052,7741,'delivered','ok',200,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(12,1,0,1,11,1799041541982452,1799041542020293,19211,'unknown','bad_response',200,NULL,1799041546540504,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(13,1,0,1,12,1799041542439016,1799041542454592,3290,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(14,1,0,1,13,1799041542682435,1799041542698629,8029,'delivered','ok',200,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(15,1,0,1,14,1799041547486602,1799041547597172,101527,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(16,1,0,1,14,1799041547291672,1799041547475527,158426,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(17,1,0,1,15,1799041548449776,1799041548736170,268508,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(18,1,0,1,16,1799041549641544,1799041549939336,259863,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(20,1,0,1,16,1799041550205711,1799041550224455,3389,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(21,1,0,1,20,1799041562066279,1799041562129261,16967,'retryable','shutdown',NULL,0,1799041562129261,0,192,NULL,NULL,NULL,NULL);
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
, role TEXT, source TEXT, tenant TEXT, reason_code TEXT) STRICT;
INSERT INTO "audit" VALUES(1,1799041528077085,'ann','destination.add','dst_5m4kk1z0c0d51pfm4ebnpts5ns',NULL,NULL,'{"acknowledge":"204","allow_http":true,"certificate":"retryable","event_types":["jobs.**","redrive.job.dead"],"reports_outcomes":true,"secrets":["env:JOBS_SECRET"],"service":{"concurrency":10,"is_declared":true,"job_types":["jobs.**","redrive.job.dead"],"long_type_count":0,"success_status":204,"timeout_s":30.0,"types":[]},"timeouts":{"first_byte":30.0},"url":"http://127.0.0.1:25786/..."}',X'65DCFCBEF241424FE538CAF8C5FF2D60A4FFD2C2043092EE278156F2E9CA9579',NULL,NULL,' unknown',NULL);
INSERT INTO "audit" VALUES(2,1799041528077085,'ann','destination.add','dst_1dj7npv76fbb0954j13whe5s40',NULL,NULL,'{"allow_http":true,"certificate":"retryable","event_types":["pages.**"],"overrides":["2xx=delivered"],"reports_outcomes":true,"secrets":["env:JOBS_SECRET"],"service":{"allow_html":true,"concurrency":10,"is_declared":true,"job_types":["pages.**"],"long_type_count":0,"timeout_s":30.0,"types":[]},"timeouts":{"first_byte":30.0},"url":"http://127.0.0.1:25786/..."}',X'298FF84AA44B8E96FEC2E58CFA91903C2CADFF972D9B01910D13FA81F461C7D1',NULL,NULL,' unknown',NULL);
INSERT INTO "audit" VALUES(3,1799041528077085,'configuration','limit.set','destination dst_1dj7npv76fbb0954j13whe5s40',NULL,NULL,'{"concurrency": 10, "weight": 1, "when_full": "refuse"}',X'7916F11545CF98F70A4D84FA603BF5CED5883A9C9387FF06A3846132C1F11777',NULL,NULL,' unknown',NULL);
INSERT INTO "audit" VALUES(4,1799041528077085,'configuration','limit.set','destination dst_5m4kk1z0c0d51pfm4ebnpts5ns',NULL,NULL,'{"concurrency": 10, "weight": 1, "when_full": "refuse"}',X'A31A035C629A25D771B016C8AA58B7FEF09A43DA8325D98DA35C18233F81FEB3',NULL,NULL,' unknown',NULL);
INSERT INTO "audit" VALUES(5,1799041529418960,'configuration','limit.set','tenant *',NULL,NULL,'{"concurrency": 5, "weight": 1, "when_full": "refuse"}',X'C3A46A9D57A70467EAAE26B580A1110213E5C7F7AE7E571874D1867191B13824',NULL,NULL,'',NULL);
INSERT INTO "audit" VALUES(6,1799041529418960,'configuration','limit.set','tenant staff',NULL,NULL,'{"exempt": true, "weight": 1, "when_full": "refuse"}',X'5868F5E397478E81D42B364BBB63A1E9FBC0FFB8822AA508D8FDA3F650045821',NULL,NULL,'staff',NULL);
INSERT INTO "audit" VALUES(7,1799041529418960,'configuration','limit.set','handler export for tenant *',NULL,NULL,'{"concurrency": 1, "weight": 1, "when_full": "refuse"}',X'8062A83E25D80D231D1CB8CE00F4660AD8633352B67BE38549CB04A6DD4DA1E1',NULL,NULL,'',NULL);
INSERT INTO "audit" VALUES(8,1799041530102998,'ann','limit.set','tenant *',NULL,'{"concurrency": 5, "weight": 1, "when_full": "refuse"}','{"concurrency": 5, "max_waiting": 10, "weight": 1, "when_full": "refuse"}',X'BF3076A85D6FC2455D7C423E246CF761971A93572533258DC2D17BBAF80DD8A4','admin','cli','',NULL);
INSERT INTO "audit" VALUES(9,1799041530460160,'ann','limit.set','tenant globex',NULL,NULL,'{"concurrency": 20, "weight": 1, "when_full": "refuse"}',X'8E37ADF488F5DB2EA87BAC616C0D4E30C051A0F189B68FE3E2A5E2C8C98482AE','admin','cli','globex',NULL);
INSERT INTO "audit" VALUES(10,1799041530864231,'ann','limit.set','handler export for tenant staff',NULL,NULL,'{"exempt": true, "weight": 1, "when_full": "refuse"}',X'D302BA7D90606E0AD673A5A164CEE9CF71A0723A9EB61A94F4172FE92EA94563','admin','cli','staff',NULL);
INSERT INTO "audit" VALUES(11,1799041531183058,'ann','limit.set','handler mail for tenant *',NULL,NULL,'{"burst": 5, "rate": "50/s", "weight": 1, "when_full": "refuse"}',X'1B16C46DBE39580275C6D715F1DB2C23FAF7D61032C725E724D1B4E6CC7ED863','admin','cli','',NULL);
INSERT INTO "audit" VALUES(12,1799041531487807,'ann','limit.cleared','handler mail for tenant *',NULL,'{"burst": 5, "rate": "50/s", "weight": 1, "when_full": "refuse"}',NULL,X'BFED62024651B3C2D0F82690D0C354E112F7238E7798A40FB8CCA4ECFDD63F45','admin','cli','',NULL);
INSERT INTO "audit" VALUES(13,1799041531678235,'library','limit.set','tenant acme',NULL,NULL,'{"max_waiting": 50, "weight": 1, "when_full": "refuse"}',X'3570034C3A54123EA1AB45787F4C9CC90C2FBE578F75DF6A9B767E866FDD9F53',NULL,NULL,'acme',NULL);
INSERT INTO "audit" VALUES(14,1799041531711361,'library','limit.set','handler export for tenant acme',NULL,NULL,'{"exempt": true, "weight": 1, "when_full": "refuse"}',X'2F022DC8C8AC0490731FFB372CA83E97BAF73A239B6E60567A2B6994AF8EBB43',NULL,NULL,'acme',NULL);
INSERT INTO "audit" VALUES(15,1799041531718693,'library','limit.set','destination *',NULL,NULL,'{"concurrency": 3, "weight": 1, "when_full": "refuse"}',X'511B1171C410AB14ABECDFD78B66D8955DF7C6BC77720C76E16EFBB699FD03A3',NULL,NULL,'',NULL);
INSERT INTO "audit" VALUES(16,1799041531742352,'library','limit.cleared','handler export for tenant acme',NULL,'{"exempt": true, "weight": 1, "when_full": "refuse"}',NULL,X'E19320646B89D317F70AEE9068EB8AD0341964BCE8C51765E0FB5D511BD26887',NULL,NULL,'acme',NULL);
INSERT INTO "audit" VALUES(17,1799041532117502,'library','token.created','token limits',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-04-04T05:45:32.117502Z"}',X'BA5C9CCDED026CBB38108C4F1367A5C9E6A4479EF6F52C806452CAA8F7042F6E',NULL,NULL,'',NULL);
INSERT INTO "audit" VALUES(18,1799041532460560,'limits','limit.set','tenant initech',NULL,NULL,'{"max_waiting": 50, "weight": 1, "when_full": "refuse"}',X'223D3FD2E7879E61EFFF1CC36EEA0BC38C4D08B7AA4F5BAE036C6A6003CE5863','admin','api','initech',NULL);
INSERT INTO "audit" VALUES(19,1799041532526975,'limits','limit.set','handler export for tenant initech',NULL,NULL,'{"exempt": true, "weight": 1, "when_full": "refuse"}',X'A0648F565953FFA4108A14B002320EB0AB2CA005027702F0EF18B992FB26368B','admin','api','initech',NULL);
INSERT INTO "audit" VALUES(20,1799041532546500,'limits','limit.set','destination *',NULL,'{"concurrency": 3, "weight": 1, "when_full": "refuse"}','{"concurrency": 4, "weight": 1, "when_full": "refuse"}',X'BBFE48212C64ADACB922FF00908CCD21FF3D66C1C3D98F667F9865E8028ED694','admin','api','',NULL);
INSERT INTO "audit" VALUES(21,1799041532586739,'limits','limit.cleared','handler export for tenant initech',NULL,'{"exempt": true, "weight": 1, "when_full": "refuse"}',NULL,X'D23B48B2C60A7FF465F2E522369CD5880774CEB53C2FE593B73C89476FF04C1D','admin','api','initech',NULL);
INSERT INTO "audit" VALUES(22,1799041533653177,'library','token.created','token search',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-04-04T05:45:33.653177Z"}',X'0726CE309F16F76D5215C6D513DFB3B88094307BE8D9D8F51A34DCFD7DE0C691',NULL,NULL,'',NULL);
INSERT INTO "audit" VALUES(23,1799041534218365,'search','delivery.payloads_searched','deliveries',NULL,NULL,'{"tenant": "initech", "deliveries": ["dlv_4v622f539w7zvqbntxcb3f8z9v"]}',X'70B5868C192F53CD7CAFC7E6FA8E088D45F748051726A77E37664B15F906D436','admin','api','initech',NULL);
INSERT INTO "audit" VALUES(24,1799041534265694,'search','delivery.payloads_searched','deliveries',NULL,NULL,'{"tenant": "initech", "deliveries": ["dlv_1vg4v2vah9pabe9qgshbtmh5te"]}',X'F7447DC1E6A7E2E0702DCAC60CDE38D88D7F51E31D3F0E577DEB81F8B530513A','admin','api','initech',NULL);
INSERT INTO "audit" VALUES(25,1799041534296609,'search','delivery.payloads_searched','deliveries',NULL,NULL,'{"tenant": "initech", "deliveries": ["dlv_1vg4v2vah9pabe9qgshbtmh5te"]}',X'F7D0DF3F3F1388208D1CFCEA8810E32C7B41B51981E6C604F53C9D4E2479BF31','admin','api','initech',NULL);
INSERT INTO "audit" VALUES(26,1799041534318176,'search','delivery.payloads_searched','deliveries',NULL,NULL,'{"tenant": "initech", "deliveries": []}',X'FC7D48DC35DFD2F6B46E85A33A8D5C637FDE5EE95E4CEB268AD1E54620315F14','admin','api','initech',NULL);
INSERT INTO "audit" VALUES(27,1799041534661998,'ann','delivery.payloads_searched','deliveries',NULL,NULL,'{"tenant": "acme", "deliveries": ["dlv_6bnejzj8dj3rc7nf41wxv52fwr"]}',X'6886D22F3E19D1379D30D5FAB8A3A844BF2F4412F64556CC4421A0C10F30A3AF','admin','cli','acme',NULL);
INSERT INTO "audit" VALUES(28,1799041535288177,'library','dead.expected','exp_3ef4d07eefa33037','typos',NULL,'{"handler": "mail", "category": "rejected", "error": "-", "location": "shop.py in mail", "tenant": "acme"}',X'E23714837526DFEB14251BD053D1BAC2454479C11EFE5735ED6200B89CB1D002',NULL,NULL,'acme',NULL);
INSERT INTO "audit" VALUES(29,1799041535288177,'library','dead.acknowledged','dead letters','typos',NULL,'{"dead_letters": 1, "asked": {"tenant": "acme", "handler": "mail", "state": "open", "generations": 3}}',X'C27A1DE78C7928E65D0A27C7C77F4DA318140E9D61DA5AA767D5147D8307BCB6',NULL,NULL,'acme',NULL);
INSERT INTO "audit" VALUES(30,1799041535296188,'library','dead.unmarked','exp_3ef4d07eefa33037','validated','{"handler": "mail", "category": "rejected", "error": "-", "location": "shop.py in mail", "tenant": "acme"}',NULL,X'EE8CA63BED37F8586A26CA7F1B9E9CB87D614DFF832BE853CE74934AA330EDD7',NULL,NULL,'acme',NULL);
INSERT INTO "audit" VALUES(31,1799041535540118,'library','token.created','token expected',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-04-04T05:45:35.540118Z"}',X'32C5AB73C419B2ABD055B673A211E3133B29864B2BC6759B03694B35441E3F33',NULL,NULL,'',NULL);
INSERT INTO "audit" VALUES(32,1799041535945647,'expected','dead.expected','exp_83ab42c6fa6ccf48','typos',NULL,'{"handler": "mail", "category": "rejected", "error": "-", "location": "shop.py in mail", "tenant": "initech"}',X'9278241ADF6B56848D5BAB80C772CBDF56E36F2B070B063645FEABCE5D540D5A','admin','api','initech',NULL);
INSERT INTO "audit" VALUES(33,1799041535945647,'expected','dead.acknowledged','dead letters','typos',NULL,'{"dead_letters": 1, "asked": {"tenant": "initech", "handler": "mail", "state": "open", "generations": 3}}',X'DFFDC64CDF028EA26F99E1B020E18A01FAEC3F619EBE5342D9A6660E2433E6D4','admin','api','initech',NULL);
INSERT INTO "audit" VALUES(34,1799041535978459,'expected','dead.unmarked','exp_83ab42c6fa6ccf48','validated','{"handler": "mail", "category": "rejected", "error": "-", "location": "shop.py in mail", "tenant": "initech"}',NULL,X'42124B25149D55CAAACDCDC2B51197AC5FC65F0DDE4458EC8EE22F42DC2F6F7D','admin','api','initech',NULL);
INSERT INTO "audit" VALUES(35,1799041536673677,'ann','dead.expected','exp_ab88b072c6e50148','typos',NULL,'{"handler": "mail", "category": "rejected", "error": "-", "location": "shop.py in mail", "tenant": null}',X'F77E15A1263154B6DDEF1E3374C41D557FA0CCD2E8AC9E01667DC9EA631F6652','admin','cli','',NULL);
INSERT INTO "audit" VALUES(36,1799041537371726,'ann','dead.unmarked','exp_ab88b072c6e50148','only for acme','{"handler": "mail", "category": "rejected", "error": "-", "location": "shop.py in mail", "tenant": null}',NULL,X'43ABF3C3C1CE4DC280FB36DD02108FA7B21FE481ECEA648587BFC05DF17620DA','admin','cli','',NULL);
INSERT INTO "audit" VALUES(37,1799041537848879,'ann','dead.expected','exp_3ef4d07eefa33037','typos',NULL,'{"handler": "mail", "category": "rejected", "error": "-", "location": "shop.py in mail", "tenant": "acme"}',X'890147FA237144B3C262066547187A1FCAF92F2C8D619C58191988349639C4E3','admin','cli','acme',NULL);
INSERT INTO "audit" VALUES(38,1799041538120643,'library','schedule.created','schedule acme/yearly',NULL,NULL,'{"handler": "report", "timing": "0 0 1 1 *", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 0}',X'FA1654F6FB365CDC3520B3B9A4B143BC279ADED2E4B0D880B5ADB9577E034458',NULL,NULL,'acme',NULL);
INSERT INTO "audit" VALUES(39,1799041538164754,'library','schedule.triggered','schedule acme/yearly','missed',NULL,NULL,X'4226E9EA1C3FF603D5517C5FCA9EB6730ACD726A0B0DFB7FB6ABB5BF43D10F84',NULL,NULL,'acme',NULL);
INSERT INTO "audit" VALUES(40,1799041538794034,'library','token.created','token schedules',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-04-04T05:45:38.794034Z"}',X'84C542DED38CAC88031F81A454FFE968579709D9140221128A356D7A6E30E8F5',NULL,NULL,'',NULL);
INSERT INTO "audit" VALUES(41,1799041538818617,'schedules','schedule.created','schedule initech/yearly',NULL,NULL,'{"handler": "report", "timing": "0 0 1 1 *", "catch_up": "latest", "window_us": 86400000000, "overlap": "buffer_one", "jitter_us": 0}',X'E4064BE8D1C67D2A6FBF878E9C294B573A273BE35054216F180EAB342F30747D','admin','api','initech',NULL);
INSERT INTO "audit" VALUES(42,1799041538850482,'schedules','schedule.triggered','schedule initech/yearly','missed',NULL,NULL,X'FB15E0BB7AE08D34C4BA8BF13C9EB87C98D8C5A0E35829784C6C35F5254574D1','admin','api','initech',NULL);
INSERT INTO "audit" VALUES(43,1799041540651198,'library','delivery.cancelled','dlv_0ysh33hdxfvh0naqkf112008ta','wrong status','waiting','cancelled',X'25AB3F04BD0E68DA3BB8971D49296F493E613AD7CBA11CAA7CB03E544D030B83',NULL,NULL,'acme',NULL);
INSERT INTO "audit" VALUES(44,1799041541619180,'library','token.created','token services',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-04-04T05:45:41.619180Z"}',X'1F7FFC1AD8D635820A42B3AE466666730CD6691A2CD8FDCD3A05AC08DBBF258F',NULL,NULL,'',NULL);
INSERT INTO "audit" VALUES(45,1799041542313158,'services','delivery.cancelled','dlv_22krjggzcz4n2e05w0cnbq6y3m','wrong status','waiting','cancelled',X'2EF08BB6899407B7BBB7C1BF426FE54BCA5528248C1998450A490B9EE4144971','admin','api','initech',NULL);
INSERT INTO "audit" VALUES(46,1799041550783696,'library','token.created','token sweeps',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-04-04T05:45:50.783696Z"}',X'06F99903FA88E3D36F37F3111241012E1608470C0CA13CABF7FF688970649AB6',NULL,NULL,'',NULL);
INSERT INTO "audit" VALUES(47,1799041552770627,'sweeps','sweep.run','sweep notes:2026-01-01T00:00Z',NULL,NULL,NULL,X'937BE7B675C8EAECA4C459E13BD0B98FF9FB8EF7C5C32A1909110BA254621B73','admin','api','',NULL);
INSERT INTO "audit" VALUES(48,1799041554190982,'sweeps','sweep.run','sweep contacts:2026-01-01T00:00Z',NULL,NULL,NULL,X'44315286B2F853E583DDFD3EDB68C99DDE60CDDB12871E9E333A1B50977FC80F','admin','api','',NULL);
INSERT INTO "audit" VALUES(49,1799041554958108,'sweeps','sweep.run','sweep uploads:2026-01-01T00:00Z',NULL,NULL,NULL,X'FD7AAED152D5C50583EC43B2324569F86D5B051A40F6EEC691147C26A9D00127','admin','api','',NULL);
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
, evidence TEXT, search_cursor TEXT, searched_seq INTEGER, search_at INTEGER, healthy_at INTEGER, overloaded_until INTEGER) STRICT, WITHOUT ROWID;
INSERT INTO "breaker_window" VALUES('dst_5m4kk1z0c0d51pfm4ebnpts5ns',1799041540529599,2,2,'{"failing": {"jobs.other_status": 1799041542090592}, "succeeding": {"jobs.sync": 1799041542484388}, "streaks": {"jobs.other_status": 2}, "excused_until": 0, "probe": null, "is_probe_untried": false, "advanced_us": 0, "may_advance": true}',NULL,NULL,NULL,1799041542484388,NULL);
CREATE TABLE clock (
  one INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  now INTEGER NOT NULL
) STRICT;
INSERT INTO "clock" VALUES(1,1799041562661427);
CREATE TABLE contact (id INTEGER PRIMARY KEY, tenant_id TEXT, created_at TIMESTAMP NOT NULL);
INSERT INTO "contact" VALUES(1,'acme','2020-01-01 00:00:00');
INSERT INTO "contact" VALUES(3,NULL,'2020-01-01 00:00:00');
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
  died_at        INTEGER NOT NULL, acknowledged_at INTEGER, mark TEXT,
  UNIQUE (seq, generation)
) STRICT;
INSERT INTO "dead_letter" VALUES(1,5,0,'open','mail','acme',NULL,'','permanent','rejected',1,1799041535074522,1799041535110944,0,7880047832668983803,1799041535110944,1799041535288177,'exp_3ef4d07eefa33037');
INSERT INTO "dead_letter" VALUES(2,6,0,'open','mail','initech',NULL,'','permanent','rejected',1,1799041535702822,1799041535738472,0,7880047832668983803,1799041535738472,1799041535945647,NULL);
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
INSERT INTO "delivery" VALUES(1,X'CBABA5F921B21E187ABC81E776513F98','export','acme',NULL,'','order-4711',NULL,X'7B227061676573223A327D','application/json',1,8571161615956054111,1,1799214332898995,1799041532898995,1799041532898995,0,NULL,NULL);
INSERT INTO "delivery" VALUES(2,X'2E7378909DD72BF621E1B27679A818C3','mail','acme',NULL,'','dlv_6bnejzj8dj3rc7nf41wxv52fwr',NULL,X'7B2261646472657373223A226578706F727473406578616D706C652E636F6D227D','application/json',1,7880047832668983803,24,1799214333139657,1799041533139657,1799041533139657,0,X'CBABA5F921B21E187ABC81E776513F98',NULL);
INSERT INTO "delivery" VALUES(3,X'3B81362DAA29B296E4DE198AF548974E','export','initech',NULL,'','order-4711',NULL,X'7B227061676573223A327D','application/json',1,8571161615956054111,1,1799214333667429,1799041533667429,1799041533667429,0,NULL,NULL);
INSERT INTO "delivery" VALUES(4,X'9B3084F28D3C3FF775D75D62C6F47D3B','mail','initech',NULL,'','dlv_1vg4v2vah9pabe9qgshbtmh5te',NULL,X'7B2261646472657373223A226578706F727473406578616D706C652E636F6D227D','application/json',1,7880047832668983803,24,1799214333851191,1799041533851191,1799041533851191,0,X'3B81362DAA29B296E4DE198AF548974E',NULL);
INSERT INTO "delivery" VALUES(5,X'1C5F0675855C5991E825EE96BF1D0BE3','mail','acme',NULL,'','typo',NULL,X'7B2261646472657373223A226E6F626F6479227D','application/json',1,7880047832668983803,24,1799214334892888,1799041534892888,1799041534892888,0,NULL,NULL);
INSERT INTO "delivery" VALUES(6,X'2F6E9CF9CE2BA678881A1AB318F6AF39','mail','initech',NULL,'','typo',NULL,X'7B2261646472657373223A226E6F626F6479227D','application/json',1,7880047832668983803,24,1799214335554534,1799041535554534,1799041535554534,0,NULL,NULL);
INSERT INTO "delivery" VALUES(7,X'E944017CC7C5C6C6D3FF4A8D15786A59','report','acme',NULL,'','schedule/yearly:2026-01-01T00:00Z',NULL,X'7B22647565223A22323032362D30312D30315430303A30305A227D','application/json',1,7880047832668983803,24,1799214338164754,1799041538164754,1767225600000000,0,NULL,NULL);
INSERT INTO "delivery" VALUES(8,X'702D51C0EA083DF8F36C1BA7F70C7FD2','report','initech',NULL,'','schedule/yearly:2026-01-01T00:00Z',NULL,X'7B22647565223A22323032362D30312D30315430303A30305A227D','application/json',1,7880047832668983803,24,1799214338850482,1799041538850482,1767225600000000,0,NULL,NULL);
INSERT INTO "delivery" VALUES(9,X'1ECC4638B7AFDC41555E6F084400234A','http/jobs.other_status','acme',NULL,'dst_5m4kk1z0c0d51pfm4ebnpts5ns','jobs.other_status',1,NULL,'application/json',1,2973221980644504153,24,1799646340244342,1799041540244342,1799041540244342,0,NULL,NULL);
INSERT INTO "delivery" VALUES(10,X'16A2A6B9BC9CA3B5A80C814EB471DA49','http/jobs.sync','acme',NULL,'dst_5m4kk1z0c0d51pfm4ebnpts5ns','jobs.sync',2,NULL,'application/json',1,2973221980644504153,24,1799646340659083,1799041540659083,1799041540659083,0,NULL,NULL);
INSERT INTO "delivery" VALUES(11,X'23B057552DB59996BF49BBAADC04E74A','http/pages.render','acme',NULL,'dst_1dj7npv76fbb0954j13whe5s40','pages.render',3,NULL,'application/json',1,2973221980644504153,24,1799646340973879,1799041540973879,1799041540973879,0,NULL,NULL);
INSERT INTO "delivery" VALUES(12,X'429E25087D9F2544E017806557737874','http/jobs.other_status','initech',NULL,'dst_5m4kk1z0c0d51pfm4ebnpts5ns','jobs.other_status',4,NULL,'application/json',1,2973221980644504153,24,1799646341665630,1799041541665630,1799041541665630,0,NULL,NULL);
INSERT INTO "delivery" VALUES(13,X'5D7D1320C9B15E1C236A35FF94432035','http/jobs.sync','initech',NULL,'dst_5m4kk1z0c0d51pfm4ebnpts5ns','jobs.sync',5,NULL,'application/json',1,2973221980644504153,24,1799646342335421,1799041542335421,1799041542335421,0,NULL,NULL);
INSERT INTO "delivery" VALUES(14,X'AD33175A363A70A9D0FC32A6528E4CDD','http/pages.render','initech',NULL,'dst_1dj7npv76fbb0954j13whe5s40','pages.render',6,NULL,'application/json',1,2973221980644504153,24,1799646342569227,1799041542569227,1799041542569227,0,NULL,NULL);
INSERT INTO "delivery" VALUES(15,X'5E4E57FBB386FDD9556C7A772B881EDD','cleanup','acme',NULL,'notes','notes:2026-01-01T00:00Z/1',NULL,X'7B22706F6C696379223A226E6F746573222C227377656570223A226E6F7465733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1830577546958714,1799041546958714,1799041546958714,0,NULL,NULL);
INSERT INTO "delivery" VALUES(16,X'396810EC5F972BEA51FD238DFE2917F6','cleanup','redrive.no-tenant',NULL,'notes','notes:2026-01-01T00:00Z/2',NULL,X'7B22706F6C696379223A226E6F746573222C227377656570223A226E6F7465733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1830577547069403,1799041547069403,1799041547069403,0,NULL,NULL);
INSERT INTO "delivery" VALUES(17,X'5AEE1D677DE302FB989C9DA09F082C63','cleanup','acme',NULL,'contacts','contacts:2026-01-01T00:00Z/1',NULL,X'7B22706F6C696379223A22636F6E7461637473222C227377656570223A22636F6E74616374733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1830577548294633,1799041548294633,1799041548294633,0,NULL,NULL);
INSERT INTO "delivery" VALUES(18,X'235681590270C6410054534F68A25CD2','cleanup','acme',NULL,'uploads','uploads:2026-01-01T00:00Z/1',NULL,X'7B22706F6C696379223A2275706C6F616473222C227377656570223A2275706C6F6164733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1830577549414517,1799041549414517,1799041549414517,0,NULL,NULL);
INSERT INTO "delivery" VALUES(19,X'074A26DCD0EAF331E2642756573C1414','remove-file','acme',NULL,'redrive.withheld','uploads:2026-01-01T00:00Z/39c762043b9de0202cee13cab6bda438/2',NULL,X'7B2270617468223A227368617265642E706466227D','application/json',1,4925758204652856760,24,2115265550144206,1799041550144206,1799041550144206,2,NULL,NULL);
INSERT INTO "delivery" VALUES(20,X'A067712B811FEDB15A82786679F91750','remove-file','acme',NULL,'','uploads:2026-01-01T00:00Z/39c762043b9de0202cee13cab6bda438/1',NULL,X'7B2270617468223A226F776E2E706466227D','application/json',1,7880047832668983803,24,1799214350157633,1799041550157633,1799041550157633,0,NULL,NULL);
INSERT INTO "delivery" VALUES(21,X'15FDBC6AD8B91B76585A149FED79CAB4','export','globex',NULL,'','interrupted',NULL,X'7B227061676573223A337D','application/json',1,8571161615956054111,1,1799214361836222,1799041561836222,1799041561836222,0,NULL,NULL);
INSERT INTO "delivery" VALUES(22,X'99885056FB9334A3478EACD0BED40637','http/jobs.import','acme',NULL,'dst_5m4kk1z0c0d51pfm4ebnpts5ns','import-7',7,NULL,'application/json',1,2973221980644504153,24,1799646362661427,1799041562661427,1799041562661427,0,NULL,NULL);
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
INSERT INTO "delivery_state" VALUES(1,4537325336175002378,2177638032986344761,0,2,2,0,0,1,1,1799214332898995,1799041532898995,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(2,8769557094559502265,1440133750536142262,0,2,2,0,0,1,24,1799214333139657,1799041533139657,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(3,4537325336175002378,8427623520622910034,0,2,2,0,0,1,1,1799214333667429,1799041533667429,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(4,8769557094559502265,6658917686293282363,0,2,2,0,0,1,24,1799214333851191,1799041533851191,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(5,8769557094559502265,1440133750536142262,0,2,4,0,0,1,24,1799214334892888,1799041534892888,1,NULL,NULL,NULL,0,0,0,0,'rejected',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(6,8769557094559502265,6658917686293282363,0,2,4,0,0,1,24,1799214335554534,1799041535554534,1,NULL,NULL,NULL,0,0,0,0,'rejected',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(7,2849015702565580360,7745743068794956224,0,2,2,0,0,1,24,1799214338164754,1767225600000000,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(8,2849015702565580360,4932881337535317784,0,2,2,0,0,1,24,1799214338850482,1767225600000000,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(9,930519212205712222,1115333159942773141,1,2,5,0,0,1,24,1799646340244342,1799041543168914,1,NULL,NULL,NULL,0,0,1,0,'bad_response',7319285871356808177,1,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(10,997172932887736141,4029921305502728422,0,2,2,0,0,1,24,1799646340659083,1799041540659083,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(11,4485328817820838474,7933726512684191929,0,2,2,0,0,1,24,1799646340973879,1799041540973879,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(12,930519212205712222,1549478533354379258,1,2,5,0,0,1,24,1799646341665630,1799041546540504,1,NULL,NULL,NULL,0,0,1,0,'bad_response',4208241572507219207,1,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(13,997172932887736141,6203442267808071008,0,2,2,0,0,1,24,1799646342335421,1799041542335421,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(14,4485328817820838474,6847099604934370144,0,2,2,0,0,1,24,1799646342569227,1799041542569227,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(15,4226838477263479677,2860931632174279759,0,2,2,0,0,1,24,1830577546958714,1799041546958714,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(16,4226838477263479677,6027292063706286138,0,2,2,0,0,1,24,1830577547069403,1799041547069403,1,NULL,NULL,NULL,0,0,0,0,'ok',2946756521332729783,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(17,4226838477263479677,1092552004884624307,0,2,2,0,0,1,24,1830577548294633,1799041548294633,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(18,4226838477263479677,2001570675947621763,0,2,2,0,0,1,24,1830577549414517,1799041549414517,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(19,2385112387811310003,5035563824970643730,0,2,5,0,0,0,24,2115265550144206,1799041550144206,0,NULL,NULL,NULL,0,0,0,0,NULL,7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(20,2385112387811310003,5960083935761931629,0,2,2,0,0,1,24,1799214350157633,1799041550157633,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(21,4537325336175002378,5271389307587434076,1,2,0,0,0,0,1,1799214361836222,1799041562129261,1,NULL,NULL,NULL,0,0,0,0,'shutdown',2078065776465099072,1,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(22,6072664823874419924,945111642876725394,0,2,0,0,0,0,24,1799646362661427,1799041562661427,0,NULL,NULL,NULL,0,0,0,0,NULL,7319285871356808177,0,NULL,NULL,NULL);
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
  updated_at     INTEGER NOT NULL, credential TEXT, announced_at INTEGER, probe_at INTEGER, probe_seq INTEGER, disabled_code TEXT, coded_why TEXT,
  UNIQUE (tenant, name)
) STRICT;
INSERT INTO "destination" VALUES('dst_5m4kk1z0c0d51pfm4ebnpts5ns','','jobs',NULL,'http://127.0.0.1:25786/jobs',1,'{"acknowledge":"204","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"reports_outcomes":true,"secrets":[{"ref":"env:JOBS_SECRET","until":null}],"service":{"concurrency":10,"is_declared":true,"job_types":["jobs.**","redrive.job.dead"],"long_type_count":0,"success_status":204,"timeout_s":30.0,"types":[]},"timeouts":{"connect":5.0,"dns":5.0,"first_byte":30.0,"tls":5.0,"total":30.0}}',NULL,NULL,1799041528077085,1799041528077085,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "destination" VALUES('dst_1dj7npv76fbb0954j13whe5s40','','pages',NULL,'http://127.0.0.1:25786/pages',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[["2xx","delivered"]],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"reports_outcomes":true,"secrets":[{"ref":"env:JOBS_SECRET","until":null}],"service":{"allow_html":true,"concurrency":10,"is_declared":true,"job_types":["pages.**"],"long_type_count":0,"timeout_s":30.0,"types":[]},"timeouts":{"connect":5.0,"dns":5.0,"first_byte":30.0,"tls":5.0,"total":30.0}}',NULL,NULL,1799041528077085,1799041528077085,NULL,NULL,NULL,NULL,NULL,NULL);
CREATE TABLE endpoint_quota (
  tenant     TEXT    NOT NULL,
  action     TEXT    NOT NULL,
  full_at_ns INTEGER NOT NULL,
  PRIMARY KEY (tenant, action)
) STRICT, WITHOUT ROWID;
CREATE TABLE endpoint_template (
  one  INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  spec TEXT    NOT NULL                       -- JSON
) STRICT;
CREATE TABLE error_stack (
  stack   INTEGER NOT NULL PRIMARY KEY,  -- digest of frames
  seq     INTEGER NOT NULL,              -- one delivery that refers to it, for retention
  used_at INTEGER NOT NULL,              -- when an attempt last referred to it, to within an hour
  frames  TEXT    NOT NULL               -- JSON, see domain/stack.py
) STRICT;
INSERT INTO "error_stack" VALUES(418246150965955520,5,1799041535110944,'[["redrive.domain.signals.Permanent","raised",[["shop.py",54,"mail",true,0]]]]');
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
INSERT INTO "event" VALUES(1,X'A7D07AF454567146C5389725C048F958','jobs.other_status','jobs.other_status','acme',NULL,'application/json',X'7B22737461747573223A3230307D',X'30DE43493B01F998B124C9DC2979186157D3135CCB65AE2DFCF0B0F69543FAFA',1,NULL,1799041540244342,1,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "event" VALUES(2,X'A1C5D4675DDF177EEDBF26765DE85102','jobs.sync','jobs.sync','acme',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1799041540659083,1,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "event" VALUES(3,X'EFA92B3E5220CB5616128D4043B88C84','pages.render','pages.render','acme',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1799041540973879,1,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "event" VALUES(4,X'663AFF1CB4B9A16DE860EB2513117D00','jobs.other_status','jobs.other_status','initech',NULL,'application/json',X'7B22737461747573223A3230307D',X'30DE43493B01F998B124C9DC2979186157D3135CCB65AE2DFCF0B0F69543FAFA',1,NULL,1799041541665630,1,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "event" VALUES(5,X'C22848FB4EE54C746BAE1F938CF71A2F','jobs.sync','jobs.sync','initech',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1799041542335421,1,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "event" VALUES(6,X'EF48896D1F8FC9549405D0813215C1D0','pages.render','pages.render','initech',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1799041542569227,1,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "event" VALUES(7,X'7325A7012B257CEABA02B54E12AF050A','import-7','jobs.import','acme',NULL,'application/json',X'7B2266696C65223A20377D',X'D82ACC13BE93B45D2F0C6E79D3FCDACC861BC32D68D16FA3C1FE09D5499C2B06',1,NULL,1799041562661427,1,NULL,NULL,NULL,NULL,NULL);
CREATE TABLE event_schema (
  event_type TEXT    NOT NULL PRIMARY KEY,
  schema     TEXT    NOT NULL,
  updated_at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE event_type_use (
  event_type   TEXT    NOT NULL,
  is_job       INTEGER NOT NULL,  -- 1 if an internal destination got the event, 0 if a tenant's destination did
  is_addressed INTEGER NOT NULL,  -- 1 if the event named its destination
  tenant       TEXT    NOT NULL,  -- the first tenant that got the type; empty for all later ones, jobs and releases
  used_at      INTEGER NOT NULL,  -- always 0; only PostgreSQL has concurrent uses to order
  PRIMARY KEY (event_type, is_job, is_addressed, tenant, used_at)
) STRICT, WITHOUT ROWID;
INSERT INTO "event_type_use" VALUES('jobs.import',1,0,'',0);
INSERT INTO "event_type_use" VALUES('jobs.other_status',1,0,'',0);
INSERT INTO "event_type_use" VALUES('jobs.sync',1,0,'',0);
INSERT INTO "event_type_use" VALUES('pages.render',1,0,'',0);
CREATE TABLE expected_cause (
  mark        TEXT    PRIMARY KEY,  -- exp_...
  tenant      TEXT,                 -- null for all tenants
  handler     TEXT    NOT NULL,     -- from here to location, as in domain/failure_cause.py
  destination TEXT,
  task        TEXT,
  category    TEXT    NOT NULL,
  status      INTEGER,
  error       TEXT,                 -- the filter value: - for none, and null if the handler has no exceptions
  location    TEXT,                 -- likewise, without the line
  file_length INTEGER NOT NULL,     -- the number of characters before the omitted line
  marked_at   INTEGER NOT NULL,
  actor       TEXT    NOT NULL,
  reason      TEXT    NOT NULL,
  surges      TEXT    NOT NULL DEFAULT '{}'  -- JSON: the start of each current surge, by a hash of its tenant
) STRICT, WITHOUT ROWID;
INSERT INTO "expected_cause" VALUES('exp_3ef4d07eefa33037','acme','mail',NULL,NULL,'rejected',NULL,'-','shop.py in mail',7,1799041537848879,'ann','typos','{}');
CREATE TABLE failing_work (
  destination TEXT    NOT NULL,  -- empty for jobs without one
  tenant      TEXT    NOT NULL,
  handler     TEXT    NOT NULL,
  first_at    INTEGER NOT NULL,
  last_at     INTEGER NOT NULL,
  failures    INTEGER NOT NULL,
  busy_us     INTEGER NOT NULL,  -- the total duration of the failures
  slowed_at   INTEGER,
  last_due_at INTEGER NOT NULL,  -- the due time of the last postponed job
  queues      TEXT,              -- JSON: the route, share and flow of the queues with postponed jobs
  PRIMARY KEY (destination, tenant, handler)
) STRICT, WITHOUT ROWID;
INSERT INTO "failing_work" VALUES('dst_5m4kk1z0c0d51pfm4ebnpts5ns','acme','http/jobs.other_status',1799041540529599,1799041540529599,1,11765,NULL,0,NULL);
INSERT INTO "failing_work" VALUES('dst_5m4kk1z0c0d51pfm4ebnpts5ns','initech','http/jobs.other_status',1799041542090592,1799041542090592,1,19211,NULL,0,NULL);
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
  probe_fence   INTEGER, probe_deadline INTEGER, waiters TEXT, exempt INTEGER,
  UNIQUE (kind, name)
) STRICT;
INSERT INTO "gate" VALUES(1,2,'dst_1dj7npv76fbb0954j13whe5s40',NULL,NULL,NULL,NULL,0,10,1,NULL,0,'configuration','configuration',1799041528077085,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "gate" VALUES(2,2,'dst_5m4kk1z0c0d51pfm4ebnpts5ns',NULL,NULL,NULL,NULL,0,10,1,NULL,0,'configuration','configuration',1799041528077085,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "gate" VALUES(3,3,'*',NULL,NULL,NULL,NULL,0,5,1,10,0,'operator','ann',1799041530102998,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "gate" VALUES(4,3,'staff',NULL,NULL,NULL,NULL,0,NULL,1,NULL,0,'configuration','configuration',1799041529418960,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL,NULL,NULL,1);
INSERT INTO "gate" VALUES(5,3,'export*',NULL,NULL,NULL,NULL,0,1,1,NULL,0,'configuration','configuration',1799041529418960,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "gate" VALUES(6,3,'globex',NULL,NULL,NULL,NULL,0,20,1,NULL,0,'operator','ann',1799041530460160,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "gate" VALUES(7,3,'exportstaff',NULL,NULL,NULL,NULL,0,NULL,1,NULL,0,'operator','ann',1799041530864231,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL,NULL,NULL,1);
INSERT INTO "gate" VALUES(8,3,'acme',NULL,NULL,NULL,NULL,0,NULL,1,50,0,'operator','library',1799041531678235,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "gate" VALUES(10,2,'*',NULL,NULL,NULL,NULL,0,4,1,NULL,0,'operator','limits',1799041532546500,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "gate" VALUES(11,3,'initech',NULL,NULL,NULL,NULL,0,NULL,1,50,0,'operator','limits',1799041532460560,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "gate" VALUES(12,3,'exportglobex',NULL,NULL,NULL,NULL,0,1,1,NULL,0,'inherited',NULL,NULL,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "gate" VALUES(13,3,'globex',NULL,NULL,NULL,NULL,0,NULL,1,NULL,0,'inherited',NULL,NULL,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL,NULL,NULL,NULL);
CREATE TABLE gate_event (
  gate_event INTEGER NOT NULL PRIMARY KEY,
  at         INTEGER NOT NULL,
  until_at   INTEGER,
  kind       INTEGER NOT NULL,
  name       TEXT    NOT NULL,
  what       TEXT    NOT NULL,
  why        TEXT    NOT NULL
) STRICT;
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
INSERT INTO "handler_period" VALUES(1,1799041500000000,'cleanup',0,4,0,4,788324,'{"40":1,"43":1,"46":2}','{}');
INSERT INTO "handler_period" VALUES(1,1799041500000000,'export',0,2,0,2,55263,'{"33":2}','{}');
INSERT INTO "handler_period" VALUES(1,1799041500000000,'http/jobs.other_status',0,0,2,2,30976,'{"28":1,"31":1}','{"bad_response":2}');
INSERT INTO "handler_period" VALUES(1,1799041500000000,'http/jobs.sync',0,2,0,2,16517,'{"29":1,"21":1}','{}');
INSERT INTO "handler_period" VALUES(1,1799041500000000,'http/pages.render',0,2,0,2,15770,'{"26":2}','{}');
INSERT INTO "handler_period" VALUES(1,1799041500000000,'mail',0,2,2,4,12393,'{"16":1,"8":1,"22":1,"25":1}','{"rejected":2}');
INSERT INTO "handler_period" VALUES(1,1799041500000000,'remove-file',0,1,0,1,3389,'{"21":1}','{}');
INSERT INTO "handler_period" VALUES(1,1799041500000000,'report',0,2,0,2,10284,'{"22":1,"25":1}','{}');
INSERT INTO "handler_period" VALUES(60,1799038800000000,'cleanup',0,4,0,4,788324,'{"40":1,"43":1,"46":2}','{}');
INSERT INTO "handler_period" VALUES(60,1799038800000000,'export',0,2,0,2,55263,'{"33":2}','{}');
INSERT INTO "handler_period" VALUES(60,1799038800000000,'http/jobs.other_status',0,0,2,2,30976,'{"28":1,"31":1}','{"bad_response":2}');
INSERT INTO "handler_period" VALUES(60,1799038800000000,'http/jobs.sync',0,2,0,2,16517,'{"29":1,"21":1}','{}');
INSERT INTO "handler_period" VALUES(60,1799038800000000,'http/pages.render',0,2,0,2,15770,'{"26":2}','{}');
INSERT INTO "handler_period" VALUES(60,1799038800000000,'mail',0,2,2,4,12393,'{"16":1,"8":1,"22":1,"25":1}','{"rejected":2}');
INSERT INTO "handler_period" VALUES(60,1799038800000000,'remove-file',0,1,0,1,3389,'{"21":1}','{}');
INSERT INTO "handler_period" VALUES(60,1799038800000000,'report',0,2,0,2,10284,'{"22":1,"25":1}','{}');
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
INSERT INTO "identity" VALUES(1,X'CBABA5F921B21E187ABC81E776513F98',X'D298048EC8A4D35F4475BAB1253F6C7A36831CBF1640A78E7EF9F71DFC4D0F1A',1799041532898995,NULL);
INSERT INTO "identity" VALUES(2,X'2E7378909DD72BF621E1B27679A818C3',X'C74841B2681693C7920C0020286551A25B59518680BC9AC34E618203A306A2B3',1799041533139657,NULL);
INSERT INTO "identity" VALUES(3,X'3B81362DAA29B296E4DE198AF548974E',X'D298048EC8A4D35F4475BAB1253F6C7A36831CBF1640A78E7EF9F71DFC4D0F1A',1799041533667429,NULL);
INSERT INTO "identity" VALUES(4,X'9B3084F28D3C3FF775D75D62C6F47D3B',X'C74841B2681693C7920C0020286551A25B59518680BC9AC34E618203A306A2B3',1799041533851191,NULL);
INSERT INTO "identity" VALUES(5,X'1C5F0675855C5991E825EE96BF1D0BE3',X'A024DB68D6D0DF640089B6B318E1EADDF94CAD574106331C0F7797FA5C51F2EA',1799041534892888,NULL);
INSERT INTO "identity" VALUES(6,X'2F6E9CF9CE2BA678881A1AB318F6AF39',X'A024DB68D6D0DF640089B6B318E1EADDF94CAD574106331C0F7797FA5C51F2EA',1799041535554534,NULL);
INSERT INTO "identity" VALUES(7,X'E944017CC7C5C6C6D3FF4A8D15786A59',X'319770BADB0AC52C3919AC4F8F8955A34A94AAC9BBC5602FBF88D3324D7472ED',1799041538164754,NULL);
INSERT INTO "identity" VALUES(8,X'702D51C0EA083DF8F36C1BA7F70C7FD2',X'319770BADB0AC52C3919AC4F8F8955A34A94AAC9BBC5602FBF88D3324D7472ED',1799041538850482,NULL);
INSERT INTO "identity" VALUES(9,X'1ECC4638B7AFDC41555E6F084400234A',X'30DE43493B01F998B124C9DC2979186157D3135CCB65AE2DFCF0B0F69543FAFA',1799041540244342,NULL);
INSERT INTO "identity" VALUES(10,X'16A2A6B9BC9CA3B5A80C814EB471DA49',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1799041540659083,NULL);
INSERT INTO "identity" VALUES(11,X'23B057552DB59996BF49BBAADC04E74A',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1799041540973879,NULL);
INSERT INTO "identity" VALUES(12,X'429E25087D9F2544E017806557737874',X'30DE43493B01F998B124C9DC2979186157D3135CCB65AE2DFCF0B0F69543FAFA',1799041541665630,NULL);
INSERT INTO "identity" VALUES(13,X'5D7D1320C9B15E1C236A35FF94432035',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1799041542335421,NULL);
INSERT INTO "identity" VALUES(14,X'AD33175A363A70A9D0FC32A6528E4CDD',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1799041542569227,NULL);
INSERT INTO "identity" VALUES(15,X'5E4E57FBB386FDD9556C7A772B881EDD',X'DFCFD02DD04A3A4C37B24B334EE0F4FE1ABF0B4FA8C423A9CD83FAC1114851BE',1799041546958714,NULL);
INSERT INTO "identity" VALUES(16,X'396810EC5F972BEA51FD238DFE2917F6',X'DFCFD02DD04A3A4C37B24B334EE0F4FE1ABF0B4FA8C423A9CD83FAC1114851BE',1799041547069403,NULL);
INSERT INTO "identity" VALUES(17,X'5AEE1D677DE302FB989C9DA09F082C63',X'4F1E34EB7DADD679A53704E83515EA89DCE0F78391E5F5E1E2B437BE5A7B4C98',1799041548294633,NULL);
INSERT INTO "identity" VALUES(18,X'235681590270C6410054534F68A25CD2',X'45E3153A919084AAD8FA1AA700EEAAF0B7F816C8E3F1EC69D939638E7950A4AD',1799041549414517,NULL);
INSERT INTO "identity" VALUES(19,X'074A26DCD0EAF331E2642756573C1414',X'71E12760FA3808B6C49EE042FD1B70D58B88B18DC9B30E08EA59E47C09E1E320',1799041550144206,NULL);
INSERT INTO "identity" VALUES(20,X'A067712B811FEDB15A82786679F91750',X'0533E3E52C77D41B76288DF2A6108122EEF9C94735B1C471C8FF94710866027A',1799041550157633,NULL);
INSERT INTO "identity" VALUES(21,X'15FDBC6AD8B91B76585A149FED79CAB4',X'B76B4B483AA59A6CAC53DCCB65F50800FAE258589738AA299FDF8B6351C1F921',1799041561836222,NULL);
INSERT INTO "identity" VALUES(22,X'99885056FB9334A3478EACD0BED40637',X'D82ACC13BE93B45D2F0C6E79D3FCDACC861BC32D68D16FA3C1FE09D5499C2B06',1799041562661427,NULL);
CREATE TABLE job_checkpoint (
  seq   INTEGER NOT NULL PRIMARY KEY,
  fence INTEGER NOT NULL,  -- of the attempt that saved it
  value TEXT    NOT NULL   -- JSON
) STRICT;
INSERT INTO "job_checkpoint" VALUES(1,1,'2');
INSERT INTO "job_checkpoint" VALUES(3,1,'2');
INSERT INTO "job_checkpoint" VALUES(21,1,'1');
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
INSERT INTO "job_options" VALUES(20,NULL,'{"reuse_check":"[1799041550143716, \"uploads\", \"acme\", \"remove-file\", [[\"upload\", [\"path\"], [\"path\"], false]], true]","priority":2}');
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
INSERT INTO "ledger" VALUES(1,'development',1799041526849787,3756736208273594464);
CREATE TABLE ledger_feature (
  feature      TEXT    NOT NULL,
  writer       INTEGER NOT NULL,  -- always 0; PostgreSQL has concurrent writers
  release      TEXT    NOT NULL,  -- the oldest that can handle the feature
  release_rank INTEGER NOT NULL,
  PRIMARY KEY (feature, writer)
) STRICT, WITHOUT ROWID;
INSERT INTO "ledger_feature" VALUES('archives_without_tenant',0,'0.10.0.dev1',10000001);
INSERT INTO "ledger_feature" VALUES('checkpoints',0,'0.10.0.dev1',10000001);
INSERT INTO "ledger_feature" VALUES('declared_services',0,'0.9.0.dev1',9000001);
INSERT INTO "ledger_feature" VALUES('internal_destinations',0,'0.8.0.dev1',8000001);
INSERT INTO "ledger_feature" VALUES('reported_outcomes',0,'0.9.0.dev1',9000001);
INSERT INTO "ledger_feature" VALUES('tenant_ceilings',0,'0.10.0.dev1',10000001);
INSERT INTO "ledger_feature" VALUES('tenant_schedules',0,'0.6.0',6000999);
CREATE TABLE maintenance (
  job    TEXT    NOT NULL PRIMARY KEY,
  ran_at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO "maintenance" VALUES('archives of ["notes", null]',1799041529574475);
INSERT INTO "maintenance" VALUES('archives of ["uploads", null]',1799041529574475);
INSERT INTO "maintenance" VALUES('cleanup policy contacts',1799041543656326);
INSERT INTO "maintenance" VALUES('cleanup policy notes',1799041543669487);
INSERT INTO "maintenance" VALUES('cleanup policy uploads',1799041543671202);
INSERT INTO "maintenance" VALUES('job deaths announced dst_5m4kk1z0c0d51pfm4ebnpts5ns',1799041555265104);
INSERT INTO "maintenance" VALUES('job deaths subscribed dst_5m4kk1z0c0d51pfm4ebnpts5ns',1799041528077085);
INSERT INTO "maintenance" VALUES('services in use dd8be900d3efa1d58c2dd9c3169d573681aa8b57ecb429fc71964895f2a18ed5',1799041529635006);
INSERT INTO "maintenance" VALUES('worker in file 6211594018436064696:2162780',1799041562038645);
CREATE TABLE managed_endpoint (
  destination_id  TEXT    NOT NULL PRIMARY KEY,
  description     TEXT    NOT NULL,
  url_credentials INTEGER NOT NULL CHECK (url_credentials IN (0, 1)),   -- the Authorization header came from the URL
  own_signatures  INTEGER NOT NULL CHECK (own_signatures IN (0, 1)),    -- its signatures override the template's
  template        TEXT    NOT NULL,           -- digest of the template that its settings follow
  last_notice     TEXT    NOT NULL DEFAULT 'recovered' CHECK (last_notice IN ('failing', 'disabled', 'recovered'))
, notified_blocker INTEGER, idempotency_key TEXT, request_digest TEXT) STRICT, WITHOUT ROWID;
CREATE TABLE note (id INTEGER PRIMARY KEY, tenant_id TEXT, created_at TIMESTAMP NOT NULL, contact_id INTEGER);
CREATE TABLE operator_token (
  operator_token INTEGER NOT NULL PRIMARY KEY,
  token_id    TEXT    NOT NULL UNIQUE,        -- tok_...
  kind        TEXT    NOT NULL CHECK (kind IN ('token', 'link', 'session')),
  digest      BLOB    NOT NULL UNIQUE,        -- SHA-256 of the secret
  actor       TEXT    NOT NULL,
  role        TEXT    NOT NULL CHECK (role IN ('portal', 'customer', 'viewer', 'operator', 'approver', 'admin')),
  tenants     TEXT,                           -- JSON; null: all
  created_at  INTEGER NOT NULL,
  created_by  TEXT    NOT NULL,
  expires_at  INTEGER NOT NULL,
  parent      INTEGER,                        -- of a session: the token that it began with
  ended_at    INTEGER,                        -- revoked, used up, or signed out
  ended_by    TEXT,
  event_types TEXT                            -- JSON; null: all
) STRICT;
INSERT INTO "operator_token" VALUES(1,'tok_5954x2ww452hagxnbgsm716rfh','token',X'858A5248F99B82B7944491AD7FC4B9AF8BFA5BAAACDA464540D3CFA9F91BB5A7','limits','admin',NULL,1799041532117502,'library',1806817532117502,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(2,'tok_2k2c7gzy44xa4zs5330s9j0zbe','token',X'88A3CA2599BC935ADD27AB87C1368F9801022604467986CF4A1342594AE6A2A9','search','admin',NULL,1799041533653177,'library',1806817533653177,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(3,'tok_0yx6nprt4nhp0t18ck9djmnsyw','token',X'AC5B585BA507EA0C482DB1E0D09F79515AA185449A1913C81090EAF49BE48CA7','expected','admin',NULL,1799041535540118,'library',1806817535540118,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(4,'tok_1nb3b6nn0npb7rhr6g8s3ewmdm','token',X'9634BC1445AC8D340F291E379D3E3EE5E4B6A93937E4A783F5893DDAF6EE2117','schedules','admin',NULL,1799041538794034,'library',1806817538794034,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(5,'tok_5wegqgyjg51sz104ettgavezz7','token',X'203CF9DD2EDD4F8640286C5D3456392FC8644C71BBF79C522AC2C53C7995ECFB','services','admin',NULL,1799041541619180,'library',1806817541619180,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(6,'tok_2deq68v7mszax854twggyw1xfb','token',X'CB1EF41860564A987D9A12E8766D8A769B012636D985684F4ED512E2CD9DC8AB','sweeps','admin',NULL,1799041550783696,'library',1806817550783696,NULL,NULL,NULL,NULL);
CREATE TABLE order_member (
  seq              INTEGER NOT NULL,
  key_id           INTEGER NOT NULL,  -- even for a lock, odd for a sequence
  place            INTEGER NOT NULL,  -- position in the sequence
  blocks_when_dead INTEGER NOT NULL,
  name             TEXT    NOT NULL,
  PRIMARY KEY (seq, key_id)
) STRICT, WITHOUT ROWID;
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
INSERT INTO "permit" VALUES(6,21,1,0);
INSERT INTO "permit" VALUES(12,21,1,0);
CREATE TABLE policy (
  version INTEGER NOT NULL PRIMARY KEY,    -- derived from the spec
  spec    TEXT    NOT NULL
) STRICT;
INSERT INTO "policy" VALUES(1454729716378184076,'{"base":1000000,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":31536000000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(2973221980644504153,'{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(4925758204652856760,'{"base":1000000,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":316224000000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(7880047832668983803,'{"base":1000000,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":172800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(8571161615956054111,'{"base":1000000,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":172800000000,"max_attempts":1,"on_unknown":"retry","retry_after_cap":86400000000}');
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
	erase_at BIGINT, due_at BIGINT, 
	PRIMARY KEY (number), 
	UNIQUE (id)
);
INSERT INTO "redrive_archive" VALUES(1,'756e56a89f2cde032baa4a4ba9728802','notes','notes:2026-01-01T00:00Z','redrive.no-tenant','note',NULL,1,0,0,0,1801719947000000,NULL,1801719947000000,NULL);
INSERT INTO "redrive_archive" VALUES(2,'c38df2233a938a7ac80e475c12a8aa9a','notes','notes:2026-01-01T00:00Z','acme','note',NULL,1,0,0,0,1801719947000000,NULL,1801719947000000,NULL);
CREATE TABLE redrive_archive_part (
	archive TEXT NOT NULL, 
	position INTEGER NOT NULL, 
	layout TEXT NOT NULL, 
	data TEXT NOT NULL, 
	id BIGINT, 
	table_name TEXT, 
	source INTEGER, 
	PRIMARY KEY (archive, position)
);
INSERT INTO "redrive_archive_part" VALUES('756e56a89f2cde032baa4a4ba9728802',0,'{"table": "note", "columns": ["id", "tenant_id", "created_at", "contact_id"], "types": ["", "", "", ""], "record": [0], "link": [], "row_key": null, "upgrade redrive to read this archive": true}','',1655596106605610421,'note',NULL);
INSERT INTO "redrive_archive_part" VALUES('c38df2233a938a7ac80e475c12a8aa9a',0,'{"table": "note", "columns": ["id", "tenant_id", "created_at", "contact_id"], "types": ["", "", "", ""], "record": [0], "link": [], "row_key": null, "upgrade redrive to read this archive": true}','',1655596126849493596,'note',NULL);
CREATE TABLE redrive_archive_row (
	part BIGINT NOT NULL, 
	number INTEGER NOT NULL, 
	source INTEGER, 
	deleted_from TEXT, 
	columns TEXT NOT NULL, 
	cells TEXT NOT NULL, 
	PRIMARY KEY (part, number)
);
INSERT INTO "redrive_archive_row" VALUES(1655596106605610421,1,NULL,'note','#pWFFJwdZtv/q6Hip2aE9Htd0','[2,null,"2020-01-01 00:00:00",null]');
INSERT INTO "redrive_archive_row" VALUES(1655596126849493596,1,NULL,'note','#pWFFJwdZtv/q6Hip2aE9Htd0','[1,"acme","2020-01-01 00:00:00",1]');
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
CREATE TABLE redrive_outbox_payload (
	entry TEXT NOT NULL, 
	handler TEXT NOT NULL, 
	source INTEGER, 
	columns JSON, 
	payloads JSON NOT NULL, 
	PRIMARY KEY (entry), 
	FOREIGN KEY(entry) REFERENCES redrive_outbox (id) ON DELETE CASCADE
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
INSERT INTO "redrive_partition" VALUES('dlv_2y9sbzqcw6zqcnav3tewnrg7px','notes:2026-01-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1767225600000000}',1,NULL,1,1,0,0,0,'41766db5dfc481b323048abc5e0708c8adf1eec0677918cc6c2fd660634d8c21','done',NULL,1799041547496049,1799041547553375,NULL,57400,'678066b9fcff',NULL);
INSERT INTO "redrive_partition" VALUES('dlv_1sd08erqwq5fn53z93hqz2j5zp','notes:2026-01-01T00:00Z',2,0,'redrive.no-tenant','{"tenant": "redrive.no-tenant", "after": null, "upto": null, "as_of": 1767225600000000}',1,NULL,1,1,0,0,0,'6f7818a4b4c0ba231050ca497114d863ed295276db89821dcf48f239a2b5667c','done',NULL,1799041547328609,1799041547418002,NULL,89470,'678066b9fcff',NULL);
INSERT INTO "redrive_partition" VALUES('dlv_2txrepezf30bxsh74xm2fggb33','contacts:2026-01-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1767225600000000, "blocked": 1, "blocked_by": {"archived note": 1}, "stuck_by": {}, "waiting": 1}',1,NULL,1,1,0,0,0,'c3657110692e4135e2c27fcff74abf214e628b170c6f0d9aad0a287a4f2d455f','done','1 blocked by archived note',1799041548482291,1799041548588835,NULL,157706,'a0793f2d3203',NULL);
INSERT INTO "redrive_partition" VALUES('dlv_7daq736r52q4te8wjq5rrm214s','contacts:2026-01-01T00:00Z',2,0,'redrive.no-tenant','{"tenant": "redrive.no-tenant", "after": null, "upto": null, "without_tenant": 1}',0,NULL,0,0,0,0,0,'','blocked','1 without a tenant',NULL,1799041548303302,NULL,NULL,NULL,NULL);
INSERT INTO "redrive_partition" VALUES('dlv_13at0nj0kgrs0g0n2k9xma4q6j','uploads:2026-01-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1767225600000000}',1,NULL,1,2,0,0,0,'ea9a02be3e33b761010450f870f32f1e5c41a5b0649589425fc6ec4a8fd2c917','done',NULL,1799041549685280,1799041549840809,NULL,155572,'a9a71e6a085a',NULL);
CREATE TABLE redrive_policy (
    policy TEXT NOT NULL,
    table_name TEXT NOT NULL,
    definition TEXT NOT NULL,
    relations TEXT NOT NULL,
    origin TEXT,
    PRIMARY KEY (policy, table_name)
);
INSERT INTO "redrive_policy" VALUES('contacts','contact','{"policy": {"type": "policy", "name": "contacts", "table": "contact", "tenant": "tenant_id", "age": "created_at", "keep_us": 0, "holds": null, "enabled": false}, "nodes": [{"type": "node", "table": "contact", "path": [], "declared": true}], "tables": [], "current_names": [], "hold_links": [], "timezone": "UTC", "hold_timezones": []}','{}','');
INSERT INTO "redrive_policy" VALUES('notes','note','{"policy": {"type": "policy", "name": "notes", "table": "note", "tenant": "tenant_id", "age": "created_at", "keep_us": 0, "holds": null, "enabled": false, "archive_us": 2678400000000}, "nodes": [{"type": "node", "table": "note", "path": [], "declared": true}], "tables": [], "current_names": [], "hold_links": [["child", "note", ["declared contact_id"], "contact", ["id"], false, "", "", ""]], "timezone": "UTC", "hold_timezones": []}','{}','');
INSERT INTO "redrive_policy" VALUES('uploads','upload','{"policy": {"type": "policy", "name": "uploads", "table": "upload", "tenant": "tenant_id", "age": "created_at", "keep_us": 0, "holds": null, "enabled": false}, "nodes": [{"type": "node", "table": "upload", "path": [], "declared": true}], "tables": [], "current_names": [], "hold_links": [], "timezone": "UTC", "hold_timezones": []}','{}','');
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
INSERT INTO "redrive_receipt" VALUES('notes:2026-01-01T00:00Z',2,1,1799041547328609,'678066b9fcff',NULL,1767139200000000,1,0,'d90a452da10f2dd600007849340a72c95109815976ee995254067cc24ca2d879','6f7818a4b4c0ba231050ca497114d863ed295276db89821dcf48f239a2b5667c');
INSERT INTO "redrive_receipt" VALUES('notes:2026-01-01T00:00Z',1,1,1799041547496049,'678066b9fcff',NULL,1767139200000000,1,0,'b8a7a70945b80b1511bd9446cf0f1bceefde220ea2950d82c97effb351c61741','41766db5dfc481b323048abc5e0708c8adf1eec0677918cc6c2fd660634d8c21');
INSERT INTO "redrive_receipt" VALUES('contacts:2026-01-01T00:00Z',1,1,1799041548482291,'a0793f2d3203',NULL,1767139200000000,1,0,'d8a60e3bec7d12c686edbb765d7f5e5833fdcabbc5ddad07a15c7aa7b3aa1c63','c3657110692e4135e2c27fcff74abf214e628b170c6f0d9aad0a287a4f2d455f');
INSERT INTO "redrive_receipt" VALUES('uploads:2026-01-01T00:00Z',1,1,1799041549685280,'a9a71e6a085a',NULL,1767139200000000,2,0,'4bd4ad4b27aacdb0f0a7c126676eadaf142609d78100b9df359779d798d8a292','ea9a02be3e33b761010450f870f32f1e5c41a5b0649589425fc6ec4a8fd2c917');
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
INSERT INTO "redrive_sweep" VALUES('notes:2026-01-01T00:00Z','notes','678066b9fcff','note id tenant_id created_at - timezone UTC without_tenant archive 2678400000000',1767225600000000,1767139200000000,1767139200000000,'16f9b226d04664cb6a07378a72077765',1799041546858015,'["redrive.no-tenant", null]',2,2,1799041547077317,NULL,NULL,NULL);
INSERT INTO "redrive_sweep" VALUES('contacts:2026-01-01T00:00Z','contacts','a0793f2d3203','contact id tenant_id created_at - timezone UTC; reflected: note(contact_id)->contact',1767225600000000,1767139200000000,1767139200000000,'a4144ccf004513c760a896b8a5218481',1799041548242259,'["acme", null]',2,1,1799041548303302,NULL,NULL,NULL);
INSERT INTO "redrive_sweep" VALUES('uploads:2026-01-01T00:00Z','uploads','a9a71e6a085a','upload id tenant_id created_at - timezone UTC after_delete remove-file - path',1767225600000000,1767139200000000,1767139200000000,'c49a71d20ce390d96e2d9c24aa1c58fc',1799041549368097,'["acme", null]',1,1,1799041549433546,NULL,NULL,NULL);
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
INSERT INTO "schema_migration" VALUES(1,'ledger','1824621a45ca1b823b483d23ee67c330a32390f8784c2f60917694f881c13484',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(2,'retention','dfe10af2fdf420a7df1e9c2922c575c1b3b7f41b42dff7afaa1bda0247f91ea9',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(3,'gates','27660d8ebc93106b7b3b558d2001c7fb1e97b5b5962a648a20c61dd38ca1fe10',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(4,'maintenance','20208d21c3e73a3a99c45962cfda0f834ebfbe6b783aed910e4686f2131c2b4e',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(5,'audit','8ae296671483002b70b66031ff34512ec1548d767311330ace98b0071cf8ffff',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(6,'redrives','92c756fe9742ad26c580bfc400146d04862cdc0a8a057db107e7aff56b64f20f',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(7,'schedules','ed55a12ac5c183635f13609180fc96c782a3886784b1453302868ee3aec0898c',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(8,'counters','0bcc9352be3e358ca80051f567efe5876c1485227a311f61d12dc9b27a686ef3',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(9,'access','979d4faed614f1ae7b351838c1f461cfbe315e89a3d6947e24f41cb7541a5ca6',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(10,'app_version','da1023e09ec1287eb3a80884a030e83337987f0ca1761199e4f33dc9a457d2e0',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(11,'event_types','223586946c1449d10b77535a87d7cee5316f9774cd0049319b81b23f4517cd06',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(12,'redrive_reasons','05a11430d278eb9e28e5359564ce6f7972ab814b098f0b7c516e3fb89c4d202f',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(13,'foreign_letters','7c6f39513d7f1800ce5166f9da750e14d5d083725f4b2dccae21d437999b12a2',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(14,'error_details','88a8cfc796e988791239c41b6bc98cccf0bc18e22082e74679b0371fc9a4352e',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(15,'resends','41435476be5b213bd455f3a8e7013acdf9061e1effeea28a6c4dd469d257f965',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(16,'pending_keys','706995378e3fa9280cdb88572abc2657f399a116c90f2239a06370c0826ad941',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(17,'job_results','b319596ac16612a1a89812357117a8a62665f8d7b162a359d7ac4ce7db2bd824',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(18,'old_records','e5dd2b823a365c7d3e42d16fb154caf0f101d07e42d3e3a5f0d70950f5324ec2',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(19,'endpoints','e3a4d5d41ac50a3599eaff5c8870c98699e633171301b6ccc8df9404520d3d36',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(20,'failures','37f1fe4ba78761dadd385abb74b3755ab9404fc917cdfe04d0ab514bd19ddbad',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(21,'handlers','6a76ea580038fa020b5801f953d81dc607ee1b869d8c200045cf908951364721',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(22,'ordering','ecc195383239428f01de89528abac78449d817383c34c54d3533237e7e89fddc',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(23,'job_options','cb9aa05c5c957a09bb05d61f88184f60d65aadf4560901d68bb45da83fd81d96',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(24,'batches','10e268dfeb736eadd27182e5b8353c1e769b88c8291f74486b9c38b254bf754c',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(25,'tenant_schedules','f493c884f540a12905af95f1825fe7c51b9a817d84296225d1b118f9a1f832a0',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(26,'imported_keys','f029c98c07d27b10ad5889edff4b58ae8f28bab58ba9cff96a28783e0d87dd6c',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(27,'session_indexes','a5376aeeaf8a241b4cbbf6f6cffe3d44342911bd2f0578885fb4ae9a43551b32',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(28,'default_retention','c25f56410990001935c8586fc793d938a574b2aebd080587a5559e6a7e351000',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(29,'features','12a6c9fbb10161623eaf380fea1d2d5aa904a5dde476289850b66749b1941eb0',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(30,'order_names','6e0eef5115c3aec543b6ab26e42cf8b40492168d76a30ac94ad6e37fcff650fc',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(31,'alerts','4314a6b8cbec216510ec20e4fa9d17950054c5bf7ac7075a0e5cf69581b159ce',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(32,'depth_indexes','7e97332b53075b846313cb13c17176feb00d7720ff437d19842f004b03cce95d',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(33,'shared_members','e9e3c6e9dfa85cf86971f07b13a4b9a3b0587ebb22000119972b475eae43ddae',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(34,'reservations','6c92fde09eff0970cbf89c502babaef800d3e0e5e59beaf1f3e136dd505d6f41',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(35,'endpoint_backlogs','ac4783df2b4c92806c08a2609349e8faef5575f492bba028b2a27b714fe0acfd',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(36,'foreign_tasks','2f30757ebb1e1d59db3b00c53cbb3a29d06a71c93f06685d18da52f6f5b1b4e4',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(37,'replay_watches','2ab66aae174db690940628a970ecd54d825e64befb9c4c34e798db8bb9dc2e39',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(38,'tenant_erasure','d5b5868ac6404605a45c8df85a9c2e379ca822d0d2ad0d1d5fdb669ca8916801',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(39,'erasure_indexes','ef7baf39b5c5264f643c00bd588edc2cb99650376070057e9958b64e44b89b63',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(40,'armed_watches','eb25a38b61ad4a0b83e72d5b5c858600a363d590e75d7fd1e4ff135ba5a61525',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(41,'event_options','ec98d2049337c2eaa4a4816bc7f4fc9ff63b57f72ba5650016c34f09ba7518c4',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(42,'event_schedules','59292b9e387ff5146815ae77d04968c3ed56f39593d37b22f93502e6d183308f',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(43,'open_batches','06c525d4b835e2699c6d201437373e64c12793722eefb692a450e63447036a10',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(44,'breaker_evidence','bdc76b2e6b8e6d6cea0eb6c4b620b10af8576212f399958d601ea77ce9c87eb6',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(45,'internal_destinations','5893abb730b01ac38da93f09f132a4da0c6b6b1ab7127a2255fad4803a292d6e',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(46,'version_schemas','3fd07f3d3b2b185050c0916a1caa06bba8d51a0200648ec19059ec6143905f47',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(47,'job_type_guard','3335e2f03d34b0599ab325ceed00f33ad1372df57fa44b009d369b25008c8df7',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(48,'event_type_uses','fd453df1c094ac21593b4d597805d617ae27de31ee8d6ea7994e69f996998be3',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(49,'acknowledgements','209393142393ee2bf3a3f42eb1ba0565c03eeff6fa183c07d206d39fafc50188',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(50,'failing_work','4ffbc2d30f01529553b5fe577969e4eed2281b1693b5f1e74c2bcb6a1df59c69',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(51,'permit_waiters','8f1e65ad4dc0125deff03b2ab7570521f9e47b99c74f01ffa00e15066051b0d3',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(52,'portal_role','bff61ea669c136bc0f1c7665dc228da73364a4b52da24b5acfa690f482987a65',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(53,'reason_codes','46f0acf10609ab0f35caeb76166e8bde7511aa5765b72ac69ad41e2215159b8f',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(54,'inherited_limits','4bef1f7dbcfddfcb73e49bb703de5313e64c598a99d9ee388e792309849464a0',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(55,'schedule_watch','bb73aa1fdc4f66d6ccf6394a62124eeb3a7a0cab7729e0a28e3bc73fe9c59596',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(56,'expected_causes','5d72b5454dee52a2e2a2a316255516c65f8f79af9fbf7fe52fbb369cb1e055e9',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(57,'checkpoints','4aa4c38396d673db7958c41cc1da7462f4d581077fcf6a3fca0fd4a95fdad3d1',0,1799041526849787);
INSERT INTO "schema_migration" VALUES(58,'halted_replays','1848a88cef7053d198951f047bf6cd05c29885e3c203eb0b91b222d1d93b8d40',0,1799041526849787);
CREATE TABLE stored_secret (
  destination_id TEXT    NOT NULL,
  number         INTEGER NOT NULL,
  ciphertext     TEXT    NOT NULL,            -- the key's ID, a dot, then the nonce and the encrypted value in base64
  PRIMARY KEY (destination_id, number)
) STRICT, WITHOUT ROWID;
CREATE TABLE subscription (
  destination_id TEXT NOT NULL,
  filter         TEXT NOT NULL,
  PRIMARY KEY (destination_id, filter)
) STRICT, WITHOUT ROWID;
INSERT INTO "subscription" VALUES('dst_1dj7npv76fbb0954j13whe5s40','pages.**');
INSERT INTO "subscription" VALUES('dst_5m4kk1z0c0d51pfm4ebnpts5ns','jobs.**');
INSERT INTO "subscription" VALUES('dst_5m4kk1z0c0d51pfm4ebnpts5ns','redrive.job.dead');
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
INSERT INTO "tenant_minute" VALUES(1799041500000000,2,'acme',2,206888,189503);
INSERT INTO "tenant_minute" VALUES(1799041500000000,3,'initech',2,167539,144374);
INSERT INTO "tenant_minute" VALUES(1799041500000000,4,'acme',1,181634,181634);
INSERT INTO "tenant_minute" VALUES(1799041500000000,5,'initech',1,148288,148288);
INSERT INTO "tenant_minute" VALUES(1799041500000000,6,'acme',1,31815938323510,31815938323510);
INSERT INTO "tenant_minute" VALUES(1799041500000000,7,'initech',1,31815939076176,31815939076176);
INSERT INTO "tenant_minute" VALUES(1799041500000000,8,'acme',1,186102,186102);
INSERT INTO "tenant_minute" VALUES(1799041500000000,9,'acme',1,55823,55823);
INSERT INTO "tenant_minute" VALUES(1799041500000000,10,'acme',1,121480,121480);
INSERT INTO "tenant_minute" VALUES(1799041500000000,11,'initech',1,316822,316822);
INSERT INTO "tenant_minute" VALUES(1799041500000000,12,'initech',1,103595,103595);
INSERT INTO "tenant_minute" VALUES(1799041500000000,13,'initech',1,113208,113208);
INSERT INTO "tenant_minute" VALUES(1799041500000000,14,'acme',1,527888,527888);
INSERT INTO "tenant_minute" VALUES(1799041500000000,14,'redrive.no-tenant',1,222269,222269);
INSERT INTO "tenant_minute" VALUES(1799041500000000,15,'acme',1,155143,155143);
INSERT INTO "tenant_minute" VALUES(1799041500000000,16,'acme',2,275105,227027);
INSERT INTO "tenant_minute" VALUES(1799041560000000,20,'globex',1,230057,230057);
CREATE TABLE tenant_occurrence (
  tenant     TEXT    NOT NULL,
  schedule   TEXT    NOT NULL,
  due_at     INTEGER NOT NULL,
  decision   TEXT    NOT NULL,  -- as in job_occurrence
  decided_at INTEGER NOT NULL,
  seq        INTEGER,           -- its delivery
  PRIMARY KEY (tenant, schedule, due_at)
) STRICT, WITHOUT ROWID;
INSERT INTO "tenant_occurrence" VALUES('acme','yearly',1767225600000000,'run',1799041538164754,7);
INSERT INTO "tenant_occurrence" VALUES('initech','yearly',1767225600000000,'run',1799041538850482,8);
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
INSERT INTO "tenant_schedule" VALUES('acme','yearly','report','0 0 1 1 *','{}','latest',86400000000,'buffer_one',0,2005276704339256360,1799041538120643,1830297600000000,1830297600000000,7,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "tenant_schedule" VALUES('initech','yearly','report','0 0 1 1 *','{}','latest',86400000000,'buffer_one',0,921495091113358718,1799041538818617,1830297600000000,1830297600000000,8,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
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
, amount INTEGER, reason_code TEXT) STRICT;
INSERT INTO "transition" VALUES(1,9,1799041540651198,'cancelled',0,1,NULL,'library','wrong status',NULL,'other');
INSERT INTO "transition" VALUES(2,12,1799041542313158,'cancelled',0,1,NULL,'services','wrong status',NULL,'other');
INSERT INTO "transition" VALUES(3,19,1799041550144206,'held',0,0,'operator','redrive','a live row has the same upload(path)',NULL,'other');
INSERT INTO "transition" VALUES(4,19,1799041550144206,'cancelled',0,0,NULL,'redrive','skipped, because a live row has the same upload(path)',NULL,'other');
CREATE TABLE upload (id INTEGER PRIMARY KEY, tenant_id TEXT, created_at TIMESTAMP NOT NULL, contact_id INTEGER, path TEXT);
INSERT INTO "upload" VALUES(3,'acme','2100-01-01 00:00:00',2,'shared.pdf');
INSERT INTO "upload" VALUES(4,NULL,'2020-01-01 00:00:00',2,'ignored.pdf');
CREATE TABLE version_schema (
  event_type TEXT    NOT NULL,
  version    INTEGER NOT NULL,
  schema     TEXT    NOT NULL,
  updated_at INTEGER NOT NULL,
  PRIMARY KEY (event_type, version)
) STRICT, WITHOUT ROWID;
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
INSERT INTO "work_counter" VALUES('attempts','cleanup','contacts','delivered ok',7,1,1799041548855174);
INSERT INTO "work_counter" VALUES('attempts','cleanup','notes','delivered ok',6,2,1799041547703611);
INSERT INTO "work_counter" VALUES('attempts','cleanup','uploads','delivered ok',0,1,1799041550313708);
INSERT INTO "work_counter" VALUES('attempts','export','','delivered ok',2,1,1799041533242477);
INSERT INTO "work_counter" VALUES('attempts','export','','delivered ok',3,1,1799041533966484);
INSERT INTO "work_counter" VALUES('attempts','export','','retryable shutdown',4,1,1799041562147835);
INSERT INTO "work_counter" VALUES('attempts','http/jobs.other_status','dst_5m4kk1z0c0d51pfm4ebnpts5ns','unknown bad_response',0,1,1799041540529599);
INSERT INTO "work_counter" VALUES('attempts','http/jobs.other_status','dst_5m4kk1z0c0d51pfm4ebnpts5ns','unknown bad_response',3,1,1799041542090592);
INSERT INTO "work_counter" VALUES('attempts','http/jobs.sync','dst_5m4kk1z0c0d51pfm4ebnpts5ns','delivered ok',1,1,1799041540798488);
INSERT INTO "work_counter" VALUES('attempts','http/jobs.sync','dst_5m4kk1z0c0d51pfm4ebnpts5ns','delivered ok',4,1,1799041542484388);
INSERT INTO "work_counter" VALUES('attempts','http/pages.render','dst_1dj7npv76fbb0954j13whe5s40','delivered ok',2,1,1799041541162173);
INSERT INTO "work_counter" VALUES('attempts','http/pages.render','dst_1dj7npv76fbb0954j13whe5s40','delivered ok',5,1,1799041542719520);
INSERT INTO "work_counter" VALUES('attempts','mail','','delivered ok',2,1,1799041533242477);
INSERT INTO "work_counter" VALUES('attempts','mail','','delivered ok',3,1,1799041533966484);
INSERT INTO "work_counter" VALUES('attempts','mail','','permanent rejected',4,1,1799041535227402);
INSERT INTO "work_counter" VALUES('attempts','mail','','permanent rejected',5,1,1799041535799270);
INSERT INTO "work_counter" VALUES('attempts','remove-file','','delivered ok',0,1,1799041550313708);
INSERT INTO "work_counter" VALUES('attempts','report','','delivered ok',6,1,1799041538431517);
INSERT INTO "work_counter" VALUES('attempts','report','','delivered ok',7,1,1799041539179704);
INSERT INTO "work_counter" VALUES('completion','cleanup','','1',0,1,1799041550313708);
INSERT INTO "work_counter" VALUES('completion','cleanup','','1',6,2,1799041547703611);
INSERT INTO "work_counter" VALUES('completion','cleanup','','1',7,1,1799041548855174);
INSERT INTO "work_counter" VALUES('completion','cleanup','','sum',0,486890,1799041550313708);
INSERT INTO "work_counter" VALUES('completion','cleanup','','sum',6,1010110,1799041547703611);
INSERT INTO "work_counter" VALUES('completion','cleanup','','sum',7,423651,1799041548855174);
INSERT INTO "work_counter" VALUES('completion','export','','1',2,1,1799041533242477);
INSERT INTO "work_counter" VALUES('completion','export','','1',3,1,1799041533966484);
INSERT INTO "work_counter" VALUES('completion','export','','sum',2,216735,1799041533242477);
INSERT INTO "work_counter" VALUES('completion','export','','sum',3,172405,1799041533966484);
INSERT INTO "work_counter" VALUES('completion','http/jobs.sync','','1',1,1,1799041540798488);
INSERT INTO "work_counter" VALUES('completion','http/jobs.sync','','1',4,1,1799041542484388);
INSERT INTO "work_counter" VALUES('completion','http/jobs.sync','','sum',1,69050,1799041540798488);
INSERT INTO "work_counter" VALUES('completion','http/jobs.sync','','sum',4,106885,1799041542484388);
INSERT INTO "work_counter" VALUES('completion','http/pages.render','','1',2,1,1799041541162173);
INSERT INTO "work_counter" VALUES('completion','http/pages.render','','1',5,1,1799041542719520);
INSERT INTO "work_counter" VALUES('completion','http/pages.render','','sum',2,129221,1799041541162173);
INSERT INTO "work_counter" VALUES('completion','http/pages.render','','sum',5,121237,1799041542719520);
INSERT INTO "work_counter" VALUES('completion','mail','','1',2,1,1799041533242477);
INSERT INTO "work_counter" VALUES('completion','mail','','1',3,1,1799041533966484);
INSERT INTO "work_counter" VALUES('completion','mail','','sum',2,18740,1799041533242477);
INSERT INTO "work_counter" VALUES('completion','mail','','sum',3,23517,1799041533966484);
INSERT INTO "work_counter" VALUES('completion','remove-file','','1',0,1,1799041550313708);
INSERT INTO "work_counter" VALUES('completion','remove-file','','sum',0,51467,1799041550313708);
INSERT INTO "work_counter" VALUES('completion','report','','1',6,1,1799041538431517);
INSERT INTO "work_counter" VALUES('completion','report','','1',7,1,1799041539179704);
INSERT INTO "work_counter" VALUES('completion','report','','sum',6,162607,1799041538431517);
INSERT INTO "work_counter" VALUES('completion','report','','sum',7,232127,1799041539179704);
INSERT INTO "work_counter" VALUES('deaths','','','',0,2,1799041535738472);
INSERT INTO "work_counter" VALUES('duration','cleanup','contacts','0.5',7,1,1799041548855174);
INSERT INTO "work_counter" VALUES('duration','cleanup','contacts','sum',7,268508,1799041548855174);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','0.25',6,2,1799041547703611);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','sum',6,259953,1799041547703611);
INSERT INTO "work_counter" VALUES('duration','cleanup','uploads','0.5',0,1,1799041550313708);
INSERT INTO "work_counter" VALUES('duration','cleanup','uploads','sum',0,259863,1799041550313708);
INSERT INTO "work_counter" VALUES('duration','export','','0.05',2,1,1799041533242477);
INSERT INTO "work_counter" VALUES('duration','export','','0.05',3,1,1799041533966484);
INSERT INTO "work_counter" VALUES('duration','export','','0.05',4,1,1799041562147835);
INSERT INTO "work_counter" VALUES('duration','export','','sum',2,27232,1799041533242477);
INSERT INTO "work_counter" VALUES('duration','export','','sum',3,28031,1799041533966484);
INSERT INTO "work_counter" VALUES('duration','export','','sum',4,16967,1799041562147835);
INSERT INTO "work_counter" VALUES('duration','http/jobs.other_status','dst_5m4kk1z0c0d51pfm4ebnpts5ns','0.05',0,1,1799041540529599);
INSERT INTO "work_counter" VALUES('duration','http/jobs.other_status','dst_5m4kk1z0c0d51pfm4ebnpts5ns','0.05',3,1,1799041542090592);
INSERT INTO "work_counter" VALUES('duration','http/jobs.other_status','dst_5m4kk1z0c0d51pfm4ebnpts5ns','sum',0,11765,1799041540529599);
INSERT INTO "work_counter" VALUES('duration','http/jobs.other_status','dst_5m4kk1z0c0d51pfm4ebnpts5ns','sum',3,19211,1799041542090592);
INSERT INTO "work_counter" VALUES('duration','http/jobs.sync','dst_5m4kk1z0c0d51pfm4ebnpts5ns','0.05',1,1,1799041540798488);
INSERT INTO "work_counter" VALUES('duration','http/jobs.sync','dst_5m4kk1z0c0d51pfm4ebnpts5ns','0.05',4,1,1799041542484388);
INSERT INTO "work_counter" VALUES('duration','http/jobs.sync','dst_5m4kk1z0c0d51pfm4ebnpts5ns','sum',1,13227,1799041540798488);
INSERT INTO "work_counter" VALUES('duration','http/jobs.sync','dst_5m4kk1z0c0d51pfm4ebnpts5ns','sum',4,3290,1799041542484388);
INSERT INTO "work_counter" VALUES('duration','http/pages.render','dst_1dj7npv76fbb0954j13whe5s40','0.05',2,1,1799041541162173);
INSERT INTO "work_counter" VALUES('duration','http/pages.render','dst_1dj7npv76fbb0954j13whe5s40','0.05',5,1,1799041542719520);
INSERT INTO "work_counter" VALUES('duration','http/pages.render','dst_1dj7npv76fbb0954j13whe5s40','sum',2,7741,1799041541162173);
INSERT INTO "work_counter" VALUES('duration','http/pages.render','dst_1dj7npv76fbb0954j13whe5s40','sum',5,8029,1799041542719520);
INSERT INTO "work_counter" VALUES('duration','mail','','0.05',2,1,1799041533242477);
INSERT INTO "work_counter" VALUES('duration','mail','','0.05',3,1,1799041533966484);
INSERT INTO "work_counter" VALUES('duration','mail','','0.05',4,1,1799041535227402);
INSERT INTO "work_counter" VALUES('duration','mail','','0.05',5,1,1799041535799270);
INSERT INTO "work_counter" VALUES('duration','mail','','sum',2,1355,1799041533242477);
INSERT INTO "work_counter" VALUES('duration','mail','','sum',3,352,1799041533966484);
INSERT INTO "work_counter" VALUES('duration','mail','','sum',4,4149,1799041535227402);
INSERT INTO "work_counter" VALUES('duration','mail','','sum',5,6537,1799041535799270);
INSERT INTO "work_counter" VALUES('duration','remove-file','','0.05',0,1,1799041550313708);
INSERT INTO "work_counter" VALUES('duration','remove-file','','sum',0,3389,1799041550313708);
INSERT INTO "work_counter" VALUES('duration','report','','0.05',6,1,1799041538431517);
INSERT INTO "work_counter" VALUES('duration','report','','0.05',7,1,1799041539179704);
INSERT INTO "work_counter" VALUES('duration','report','','sum',6,3851,1799041538431517);
INSERT INTO "work_counter" VALUES('duration','report','','sum',7,6433,1799041539179704);
INSERT INTO "work_counter" VALUES('queue_wait','','','+Inf',6,1,1799041538431517);
INSERT INTO "work_counter" VALUES('queue_wait','','','+Inf',7,1,1799041539179704);
INSERT INTO "work_counter" VALUES('queue_wait','','','0.05',0,1,1799041550313708);
INSERT INTO "work_counter" VALUES('queue_wait','','','0.05',2,1,1799041533242477);
INSERT INTO "work_counter" VALUES('queue_wait','','','0.05',3,1,1799041533966484);
INSERT INTO "work_counter" VALUES('queue_wait','','','0.25',0,2,1799041550313708);
INSERT INTO "work_counter" VALUES('queue_wait','','','0.25',1,1,1799041540798488);
INSERT INTO "work_counter" VALUES('queue_wait','','','0.25',2,2,1799041541162173);
INSERT INTO "work_counter" VALUES('queue_wait','','','0.25',3,1,1799041533966484);
INSERT INTO "work_counter" VALUES('queue_wait','','','0.25',4,3,1799041562147835);
INSERT INTO "work_counter" VALUES('queue_wait','','','0.25',5,2,1799041542719520);
INSERT INTO "work_counter" VALUES('queue_wait','','','0.25',6,1,1799041547703611);
INSERT INTO "work_counter" VALUES('queue_wait','','','0.25',7,1,1799041548855174);
INSERT INTO "work_counter" VALUES('queue_wait','','','1',3,1,1799041542090592);
INSERT INTO "work_counter" VALUES('queue_wait','','','1',6,1,1799041547703611);
INSERT INTO "work_counter" VALUES('queue_wait','','','sum',0,461207,1799041550313708);
INSERT INTO "work_counter" VALUES('queue_wait','','','sum',1,55823,1799041540798488);
INSERT INTO "work_counter" VALUES('queue_wait','','','sum',2,328368,1799041541162173);
INSERT INTO "work_counter" VALUES('queue_wait','','','sum',3,484361,1799041542090592);
INSERT INTO "work_counter" VALUES('queue_wait','','','sum',4,515286,1799041562147835);
INSERT INTO "work_counter" VALUES('queue_wait','','','sum',5,261496,1799041542719520);
INSERT INTO "work_counter" VALUES('queue_wait','','','sum',6,31815939073667,1799041547703611);
INSERT INTO "work_counter" VALUES('queue_wait','','','sum',7,31815939231319,1799041548855174);
INSERT INTO "work_counter" VALUES('receiver_duplicates','cleanup','contacts','',7,0,1799041548855174);
INSERT INTO "work_counter" VALUES('receiver_duplicates','cleanup','notes','',6,0,1799041547703611);
INSERT INTO "work_counter" VALUES('receiver_duplicates','cleanup','uploads','',0,0,1799041550313708);
INSERT INTO "work_counter" VALUES('receiver_duplicates','export','','',2,0,1799041533242477);
INSERT INTO "work_counter" VALUES('receiver_duplicates','http/jobs.other_status','dst_5m4kk1z0c0d51pfm4ebnpts5ns','',0,0,1799041540529599);
INSERT INTO "work_counter" VALUES('receiver_duplicates','http/jobs.sync','dst_5m4kk1z0c0d51pfm4ebnpts5ns','',1,0,1799041540798488);
INSERT INTO "work_counter" VALUES('receiver_duplicates','http/pages.render','dst_1dj7npv76fbb0954j13whe5s40','',2,0,1799041541162173);
INSERT INTO "work_counter" VALUES('receiver_duplicates','mail','','',2,0,1799041533242477);
INSERT INTO "work_counter" VALUES('receiver_duplicates','remove-file','','',0,0,1799041550313708);
INSERT INTO "work_counter" VALUES('receiver_duplicates','report','','',6,0,1799041538431517);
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
INSERT INTO "worker" VALUES(1,'wrk_32b68fb33a123d2a','shop-host',22533,'0.10.0','[["cleanup", 1], ["export", 1], ["mail", 1], ["remove-file", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799041529518276,1799041529690897,1799041529690897,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(2,'wrk_1a4c402f600591c0','shop-host',22678,'0.10.0','[["cleanup", 1], ["export", 1], ["mail", 1], ["remove-file", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799041533065334,1799041533283006,1799041533283006,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(3,'wrk_a25317e23bbf4f9c','shop-host',22731,'0.10.0','[["cleanup", 1], ["export", 1], ["mail", 1], ["remove-file", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799041533792077,1799041534015476,1799041534015476,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(4,'wrk_a79fbf1efeb92fa6','shop-host',22790,'0.10.0','[["cleanup", 1], ["export", 1], ["mail", 1], ["remove-file", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799041535062474,1799041535252093,1799041535252093,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(5,'wrk_a4731be91dedd6e1','shop-host',22846,'0.10.0','[["cleanup", 1], ["export", 1], ["mail", 1], ["remove-file", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799041535688085,1799041535861211,1799041535861211,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(6,'wrk_88f30d9e3a04920a','shop-host',22913,'0.10.0','[["cleanup", 1], ["export", 1], ["mail", 1], ["remove-file", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799041538307263,1799041538538550,1799041538538550,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(7,'wrk_f091932e465856fa','shop-host',22943,'0.10.0','[["cleanup", 1], ["export", 1], ["mail", 1], ["remove-file", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799041539052049,1799041539268102,1799041539268102,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(8,'wrk_648add864cb77904','shop-host',22994,'0.10.0','[["cleanup", 1], ["export", 1], ["mail", 1], ["remove-file", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799041540412827,1799041540626929,1799041540626929,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(9,'wrk_cec976cef16c6d09','shop-host',22994,'0.10.0','[["cleanup", 1], ["export", 1], ["mail", 1], ["remove-file", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799041540702170,1799041540928753,1799041540928753,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(10,'wrk_9834f855cc3eeb2f','shop-host',22994,'0.10.0','[["cleanup", 1], ["export", 1], ["mail", 1], ["remove-file", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799041541078172,1799041541243656,1799041541243656,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(11,'wrk_3843af17db8b0d4f','shop-host',23128,'0.10.0','[["cleanup", 1], ["export", 1], ["mail", 1], ["remove-file", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799041541946601,1799041542220751,1799041542220751,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(12,'wrk_01f06ab49606a5eb','shop-host',23128,'0.10.0','[["cleanup", 1], ["export", 1], ["mail", 1], ["remove-file", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799041542423988,1799041542533539,1799041542533539,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(13,'wrk_dc78701d429a608c','shop-host',23128,'0.10.0','[["cleanup", 1], ["export", 1], ["mail", 1], ["remove-file", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799041542666531,1799041542759263,1799041542759263,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(14,'wrk_69ff6da1bf7e8275','shop-host',23273,'0.10.0','[["cleanup", 1], ["export", 1], ["mail", 1], ["remove-file", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799041547271489,1799041547791747,1799041547791747,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(15,'wrk_145c5e9ceba2da75','shop-host',23273,'0.10.0','[["cleanup", 1], ["export", 1], ["mail", 1], ["remove-file", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799041548434519,1799041548892800,1799041548892800,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(16,'wrk_861d1ff851805380','shop-host',23273,'0.10.0','[["cleanup", 1], ["export", 1], ["mail", 1], ["remove-file", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799041549618614,1799041550376370,1799041550376370,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(17,'wrk_823d68abce6921db','shop-host',23458,'0.10.0','[["cleanup", 1], ["export", 1], ["mail", 1], ["remove-file", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799041553096985,1799041553469781,1799041553469781,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(18,'wrk_db70e24c279407ee','shop-host',23458,'0.10.0','[["cleanup", 1], ["export", 1], ["mail", 1], ["remove-file", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799041554314649,1799041554447111,1799041554447111,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(19,'wrk_c1e9a94e80c540b0','shop-host',23458,'0.10.0','[["cleanup", 1], ["export", 1], ["mail", 1], ["remove-file", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799041555122853,1799041555314703,1799041555314703,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(20,'wrk_af1e34bd8a7bee31','shop-host',23809,'0.10.0','[["cleanup", 1], ["export", 1], ["mail", 1], ["remove-file", 1], ["report", 1], ["sweep", 1], ["webhook", 1]]',1799041562038645,1799041562151920,1799041562151920,1,NULL,0,'[]');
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
INSERT INTO "worker_minute" VALUES(1799041500000000,2,3,1,0,2,28587);
INSERT INTO "worker_minute" VALUES(1799041500000000,3,3,1,0,2,28383);
INSERT INTO "worker_minute" VALUES(1799041500000000,4,2,1,0,1,4149);
INSERT INTO "worker_minute" VALUES(1799041500000000,5,2,1,0,1,6537);
INSERT INTO "worker_minute" VALUES(1799041500000000,6,2,1,0,1,3851);
INSERT INTO "worker_minute" VALUES(1799041500000000,7,2,1,0,1,6433);
INSERT INTO "worker_minute" VALUES(1799041500000000,8,3,2,0,1,11765);
INSERT INTO "worker_minute" VALUES(1799041500000000,9,3,2,0,1,13227);
INSERT INTO "worker_minute" VALUES(1799041500000000,10,3,2,0,1,7741);
INSERT INTO "worker_minute" VALUES(1799041500000000,11,3,2,0,1,19211);
INSERT INTO "worker_minute" VALUES(1799041500000000,12,3,2,0,1,3290);
INSERT INTO "worker_minute" VALUES(1799041500000000,13,3,2,0,1,8029);
INSERT INTO "worker_minute" VALUES(1799041500000000,14,3,1,0,2,259953);
INSERT INTO "worker_minute" VALUES(1799041500000000,15,2,1,0,1,268508);
INSERT INTO "worker_minute" VALUES(1799041500000000,16,4,2,0,2,263252);
INSERT INTO "worker_minute" VALUES(1799041560000000,20,1,0,0,1,16967);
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
CREATE TRIGGER delivery_records_type_use BEFORE INSERT ON delivery
WHEN new.event_seq IS NOT NULL AND NOT EXISTS (
  SELECT 1 FROM event e CROSS JOIN event_type_use u
  WHERE e.event_seq = new.event_seq AND u.event_type = e.event_type AND u.is_job = (new.handler <> 'webhook')
    AND u.is_addressed = (e.destination IS NOT NULL) AND (+u.tenant = '' OR +u.tenant = e.tenant))
BEGIN
  -- Older releases recognize the first five words as a version error.
  SELECT RAISE(ABORT, 'this worker is too old to keep jobs from tenants; upgrade every process that publishes to 0.9.0')
  FROM event e
  WHERE new.handler = 'webhook' AND e.event_seq = new.event_seq
    AND EXISTS (SELECT 1 FROM event_type_use u WHERE u.event_type = e.event_type AND u.is_job = 1)
    AND NOT EXISTS (SELECT 1 FROM event_type_use u
                    WHERE u.event_type = e.event_type AND u.is_job = 0 AND u.is_addressed <= (e.destination IS NOT NULL))
    AND NOT EXISTS (SELECT 1 FROM delivery x INDEXED BY delivery_by_event   -- a delivery from before the type was private
                    WHERE x.event_seq = new.event_seq AND x.destination = new.destination);
  -- Only the first delivery of a publish counts, and not a resend.
  INSERT INTO event_type_use
  SELECT e.event_type, new.handler <> 'webhook', e.destination IS NOT NULL,
         CASE WHEN new.handler = 'webhook' AND NOT EXISTS (
           SELECT 1 FROM event_type_use u WHERE u.event_type = e.event_type AND u.tenant <> e.tenant
         ) THEN e.tenant ELSE '' END, 0
  FROM event e
  WHERE e.event_seq = new.event_seq AND e.fan_out > 0
    AND e.event_type NOT GLOB 'redrive.*' AND e.event_key NOT GLOB 'redrive/example/*'
    AND NOT EXISTS (SELECT 1 FROM delivery x INDEXED BY delivery_by_event WHERE x.event_seq = new.event_seq);
END;
CREATE TRIGGER job_type_changes_registry AFTER INSERT ON event_type_use WHEN new.is_job = 1
BEGIN
  UPDATE ledger SET registry = random() & 0x3FFFFFFFFFFFFFFF;
END;
CREATE INDEX event_unrouted ON event (event_type, accepted_at) WHERE fan_out = 0 AND destination IS NULL;
CREATE INDEX dead_letter_unacknowledged ON dead_letter (died_at) WHERE state = 'open' AND acknowledged_at IS NULL;
CREATE INDEX failing_work_newest ON failing_work (destination, first_at);
CREATE INDEX failing_work_postponed ON failing_work (destination) WHERE queues IS NOT NULL;
CREATE INDEX operator_token_by_tenant ON operator_token (tenants) WHERE role = 'customer';
CREATE INDEX operator_token_by_actor ON operator_token (actor);
CREATE INDEX operator_token_by_scope ON operator_token ((CASE WHEN tenants LIKE '%", "%' THEN '' ELSE tenants END));
CREATE INDEX gate_template ON gate (kind, name) WHERE name = '*' OR substr(name, -2) = char(31, 42);
CREATE INDEX gate_by_tenant ON gate (kind, substr(name, instr(name, char(31)) + 1)) WHERE instr(name, char(31)) > 0;
CREATE INDEX expected_cause_by_handler ON expected_cause (handler, category, tenant);
CREATE INDEX dead_letter_acknowledged ON dead_letter (mark, died_at)
  WHERE state = 'open' AND acknowledged_at IS NOT NULL;
CREATE TRIGGER ledger_feature_checkpoints AFTER INSERT ON job_checkpoint
WHEN (true) AND NOT EXISTS (SELECT 1 FROM ledger_feature WHERE feature = 'checkpoints')
BEGIN
  INSERT INTO ledger_feature VALUES ('checkpoints', 0, '0.10.0.dev1', 10000001);
SELECT RAISE(ABORT, 'cannot start using checkpoints while workers older than 0.10.0.dev1 are running') FROM ledger_worker_release
WHERE release_rank < 10000001 AND stopped_at IS NULL AND seen_at >= (SELECT now FROM clock) - 120000000;
END;
CREATE INDEX redrive_halted ON redrive (said_at) WHERE state = 'halted';
CREATE TRIGGER redrive_hold_change_add BEFORE INSERT ON redrive_hold_change
WHEN EXISTS (SELECT 1 FROM redrive_hold_change WHERE tenant = NEW.tenant)
BEGIN UPDATE redrive_hold_change SET changes = changes + NEW.changes WHERE tenant = NEW.tenant; SELECT RAISE(IGNORE); END;
CREATE INDEX redrive_archive_row_untagged ON redrive_archive_row (part) WHERE columns NOT GLOB '#*';
CREATE TRIGGER redrive_convert_batch AFTER UPDATE OF due_at ON redrive_archive
WHEN NEW.due_at IS NOT NULL OR NEW.records = 0 AND NEW.erase_at IS NOT NULL
BEGIN UPDATE redrive_archive SET erase_at = NEW.due_at, due_at = NULL WHERE number = NEW.number; END;
CREATE TRIGGER redrive_convert_new_batch AFTER INSERT ON redrive_archive WHEN NEW.due_at IS NOT NULL
BEGIN UPDATE redrive_archive SET due_at = due_at WHERE number = NEW.number; END;
CREATE TRIGGER redrive_convert_part AFTER UPDATE OF id ON redrive_archive_part WHEN NEW.table_name IS NULL
BEGIN
    INSERT INTO redrive_archive_row (part, number, deleted_from, columns, cells)
    SELECT
        NEW.id, key + 1,
        (SELECT json_extract(NEW.layout, '$.table') WHERE json_extract(NEW.layout, '$.row_key') IS NULL),
        (SELECT json_group_object(hex(value), key) FROM json_each(NEW.layout, '$.columns')), value
    FROM json_each(NEW.data); UPDATE redrive_archive_part
    SET table_name = json_extract(layout, '$.table'), layout = rtrim(layout, '}') || ', "upgrade redrive to read this archive": true}', data = ''
    WHERE id = NEW.id; END;
CREATE TRIGGER redrive_convert_new_part AFTER INSERT ON redrive_archive_part WHEN NEW.table_name IS NULL
BEGIN UPDATE redrive_archive_part SET id = random() WHERE archive = NEW.archive AND position = NEW.position; END;
CREATE INDEX redrive_archive_part_layout ON redrive_archive_part (table_name, layout);
CREATE INDEX redrive_partition_tenant ON redrive_partition (tenant);
CREATE INDEX redrive_archive_erase ON redrive_archive (policy, erase_at);
CREATE INDEX redrive_archive_sweep ON redrive_archive (sweep, number);
CREATE INDEX redrive_archive_tenant ON redrive_archive (tenant, sweep, number);
CREATE INDEX redrive_archive_part_source ON redrive_archive_part (source, table_name);
CREATE UNIQUE INDEX redrive_archive_part_id ON redrive_archive_part (id);
CREATE INDEX redrive_outbox_due ON redrive_outbox (policy, due_at);
CREATE INDEX redrive_outbox_handler ON redrive_outbox (handler);
CREATE INDEX redrive_outbox_tenant ON redrive_outbox (tenant);
CREATE INDEX redrive_archive_key_4e5e44fec11f5d40 ON redrive_archive_row ((iif(trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'E9Htd0'), 0) - 2) / 6, json_extract(columns, '$.' || hex('contact_id'))) || ']'), 1, 600)), '0. ') GLOB '*{"[rt]e[ax][lt]":*', '*', trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'E9Htd0'), 0) - 2) / 6, json_extract(columns, '$.' || hex('contact_id'))) || ']'), 1, 600)), '0. '))), deleted_from) WHERE iif(trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'E9Htd0'), 0) - 2) / 6, json_extract(columns, '$.' || hex('contact_id'))) || ']'), 1, 600)), '0. ') GLOB '*{"[rt]e[ax][lt]":*', '*', trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'E9Htd0'), 0) - 2) / 6, json_extract(columns, '$.' || hex('contact_id'))) || ']'), 1, 600)), '0. ')) IS NOT NULL;
CREATE INDEX redrive_archive_key_fc949a4dac6b077d ON redrive_archive_row ((iif(trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'pWFFJw'), 0) - 2) / 6, json_extract(columns, '$.' || hex('id'))) || ']'), 1, 600)), '0. ') GLOB '*{"[rt]e[ax][lt]":*', '*', trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'pWFFJw'), 0) - 2) / 6, json_extract(columns, '$.' || hex('id'))) || ']'), 1, 600)), '0. '))), deleted_from) WHERE iif(trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'pWFFJw'), 0) - 2) / 6, json_extract(columns, '$.' || hex('id'))) || ']'), 1, 600)), '0. ') GLOB '*{"[rt]e[ax][lt]":*', '*', trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'pWFFJw'), 0) - 2) / 6, json_extract(columns, '$.' || hex('id'))) || ']'), 1, 600)), '0. ')) IS NOT NULL;
COMMIT;
PRAGMA application_id = 0;
PRAGMA user_version = 0;
