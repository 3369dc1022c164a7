BEGIN TRANSACTION;
CREATE TABLE alert_group (
  name       TEXT NOT NULL PRIMARY KEY,
  state      TEXT NOT NULL,                   -- JSON
  notice     TEXT,                            -- JSON: the group's latest notice
  notice_seq INTEGER                          -- the job that sends it
, tracker TEXT) STRICT;
CREATE TABLE api_token (secret TEXT NOT NULL);
INSERT INTO "api_token" VALUES('redrive_VEqBEabtXDJ0GQYzTYHReRy_5kVT-_zTTB6GWwHXfpU');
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
INSERT INTO "attempt" VALUES(1,1,0,1,1,1798878865198531,1798878865216377,10345,'delivered','ok',200,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(2,1,0,1,2,1798878865466352,1798878865487151,14784,'retryable','handler_error',NULL,NULL,NULL,0,0,'TypeError','srv/jobs.js:7 in report',NULL,9139624337771248991);
INSERT INTO "attempt" VALUES(3,1,0,1,3,1798878865634463,1798878865650535,2286,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(4,1,0,1,4,1798878865792262,1798878865822940,12881,'retryable','retry_requested',NULL,3600000000,1798882465822940,0,192,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(5,1,0,1,5,1798878866017655,1798878866035880,8965,'delivered','ok',200,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(6,1,0,1,6,1798878866659467,1798878866689103,17343,'delivered','ok',200,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(7,1,0,1,7,1798878867025228,1798878867039329,10357,'retryable','handler_error',NULL,NULL,NULL,0,0,'TypeError','srv/jobs.js:7 in report',NULL,9139624337771248991);
INSERT INTO "attempt" VALUES(8,1,0,1,8,1798878867214577,1798878867226030,4892,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(9,1,0,1,9,1798878867404522,1798878867425334,6906,'retryable','retry_requested',NULL,3600000000,1798882467425334,0,192,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(10,1,0,1,10,1798878867557526,1798878867565550,3937,'delivered','ok',200,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(11,1,0,1,11,1798878868665208,1798878868696408,15905,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(12,1,0,1,11,1798878868696408,1798878868712821,7653,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:53 in charge',NULL,3969721843795774705);
INSERT INTO "attempt" VALUES(13,1,0,1,12,1798878869229417,1798878869246896,4735,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(14,1,0,1,12,1798878869250372,1798878869271301,5308,'permanent','rejected',NULL,NULL,NULL,0,0,NULL,'shop.py:53 in charge',NULL,3969721843795774705);
INSERT INTO "attempt" VALUES(15,1,0,1,13,1798878872166354,1798878872212284,37789,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(16,1,0,1,13,1798878871787804,1798878872166354,367755,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(18,1,0,1,14,1798878873860351,1798878873875007,6252,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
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
INSERT INTO "audit" VALUES(1,1798878863921252,'ann','destination.add','dst_2vrjgsa16sxg3qjnykkfck5bxy',NULL,NULL,'{"allow_http":true,"certificate":"retryable","event_types":["jobs.**"],"reports_outcomes":true,"secrets":["env:JOBS_SECRET"],"service":{"concurrency":10,"is_declared":true,"job_types":["jobs.**"],"long_type_count":0,"timeout_s":30.0,"types":[{"concurrency":2,"pattern":"jobs.report","policy":{"base":5000000,"cap":28800000000,"count_throttled":false,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":1,"on_unknown":"retry","retry_after_cap":86400000000},"policy_version":442201911423691809,"timeout_s":300.0}]},"timeouts":{"first_byte":30.0},"url":"http://127.0.0.1:20599/..."}',X'1D462CBC7441136FF861368C9D806E9D41EFE5E999F31BE1069349FFCA4F50BB',NULL,NULL,' unknown');
INSERT INTO "audit" VALUES(2,1798878863921252,'configuration','limit.set','handler http/jobs.report',NULL,NULL,'{"concurrency": 2, "weight": 1, "when_full": "refuse"}',X'AA3AF19445652EB4A5D398D8AB3D0BC54A5A9D45F22B9F403D6D092067F1D5ED',NULL,NULL,'');
INSERT INTO "audit" VALUES(3,1798878863921252,'configuration','limit.set','destination dst_2vrjgsa16sxg3qjnykkfck5bxy',NULL,NULL,'{"concurrency": 10, "weight": 1, "when_full": "refuse"}',X'C249FFD07C3AF91313E540608B18EC3146E69FA498201FC882858CE006B216F7',NULL,NULL,' unknown');
INSERT INTO "audit" VALUES(4,1798878866330610,'library','token.created','token service',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-04-02T08:34:26.330610Z"}',X'0053B9EE4DDED5F2BD72671848E23D8620599470D56870E16F27BF2CBD0228C1',NULL,NULL,'');
INSERT INTO "audit" VALUES(5,1798878867647771,'service','event_type.release','export.client','for customers','{"private": true}','{"private": false}',X'04C208FD28C6634E987939AFF5B0A95A3613C619D5D1BFCE9323D5DEF66FD382','admin','api','');
INSERT INTO "audit" VALUES(6,1798878867919482,'ann','event_type.release','report.ready','for customers','{"private": false}','{"private": false}',X'890760060242ACFFAD2FB2CAFFC5369DEA30AF190DC77A0740EEE71776FD0AD8','admin','cli','');
INSERT INTO "audit" VALUES(7,1798878868275876,'ann','dead.acknowledged','dead letters','known',NULL,'{"dead_letters": 2, "asked": {"handler": "http/jobs.refund", "state": "open", "since": 1798761600000000, "generations": 3}}',X'161396A7C9B544E410E48A63CFEDF8412A391AE03003E9BD12C542D5A6BD6D9F','admin','cli',' several');
INSERT INTO "audit" VALUES(8,1798878868853847,'library','dead.acknowledged','dead letters','known',NULL,'{"dead_letters": 1, "asked": {"tenant": "acme", "handler": "charge", "state": "open", "generations": 3}}',X'A724FE32FE36414324A030A187485ECA801FBD17CA71A0FFA24B14F15D215985',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(9,1798878868884482,'library','gate.paused','handler charge','outage',NULL,'{"age": "run", "pause": 1, "until": "2027-01-02T10:04:28.884482Z"}',X'E1D6701C565AD00F366E08F911D68C0FEE50F3C738F5BB79140B1278E775444B',NULL,NULL,'');
INSERT INTO "audit" VALUES(10,1798878868929347,'library','recovery.started','recovery cee138e8eaff793d','fixed',NULL,'{"selection": {"tenant": "acme", "handler": "charge"}, "retried": 0, "replay": null, "lifted": [], "breakers": [], "left_out": 1, "left_out_reasons": {"paused": 1}, "newly_dead": 0}',X'8A456A5722B78D38AA4A21C4EE5F78E8E1F15359E8CFB23DBF8D23D35F973A1C',NULL,NULL,'acme');
INSERT INTO "audit" VALUES(11,1798878868935413,'library','gate.resumed','handler charge','fixed','{"age": "run", "pause": 1, "until": "2027-01-02T10:04:28.884482Z", "placed_by": "library"}',NULL,X'8D53A118BB8C50FCEA6E2013AA4F2E5E27B1BA17A5F021589CBB2F4C42DF8228',NULL,NULL,'');
INSERT INTO "audit" VALUES(12,1798878869075938,'library','token.created','token tasks',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-04-02T08:34:29.075938Z"}',X'5FA8DFBEB71AA6B1E8056E2A496EEF839BF8BF35349659B7EEA48DBF0C51A19D',NULL,NULL,'');
INSERT INTO "audit" VALUES(13,1798878869442915,'tasks','dead.acknowledged','dead letters','known',NULL,'{"dead_letters": 1, "asked": {"tenant": "initech", "handler": "charge", "state": "open", "generations": 3}}',X'272B9DF15B7614063F81173A8861D0D28BD0D5B1187B666121488BE6A614ECDB','admin','api','initech');
INSERT INTO "audit" VALUES(14,1798878869481237,'tasks','gate.paused','handler charge','outage',NULL,'{"age": "run", "pause": 2, "until": "2027-01-02T10:04:29.481237Z"}',X'5FCE0C2B1A6ACC1AB2E4D59180894D1EFE14EF864A4ED7782118AFCED13123C3','admin','api','');
INSERT INTO "audit" VALUES(15,1798878869528444,'tasks','recovery.started','recovery 8ef161bb835cee7e','fixed',NULL,'{"selection": {"tenant": "initech", "handler": "charge"}, "retried": 0, "replay": null, "lifted": [], "breakers": [], "left_out": 1, "left_out_reasons": {"paused": 1}, "newly_dead": 0}',X'B45A4FAE40BB611CB490F4C39288BEF7523CF6E2E2371BD2B9CC9682165D5AB0','admin','api','initech');
INSERT INTO "audit" VALUES(16,1798878869543817,'tasks','gate.resumed','handler charge','fixed','{"age": "run", "pause": 2, "until": "2027-01-02T10:04:29.481237Z", "placed_by": "tasks"}',NULL,X'8ACFC9AA2B03ADFF5266E9153EA089B70BC3583B1CDED3EB054D1AD3ED274502','admin','api','');
INSERT INTO "audit" VALUES(17,1798878869694944,'library','token.created','token portal',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-04-02T08:34:29.694944Z"}',X'10B1BEB9D1C55D5DAE095EAECBA488C268AE419C828F56E70207AC050E108297',NULL,NULL,'');
INSERT INTO "audit" VALUES(18,1798878869706002,'library','token.created','token links',NULL,NULL,'{"role": "portal", "tenants": null, "event_types": null, "expires_at": "2027-04-02T08:34:29.706002Z"}',X'4E36974B15CE228F9D0402306903726257BCA36849CD59C9E32FE5F4F0AD796D',NULL,NULL,'');
INSERT INTO "audit" VALUES(19,1798878869747875,'links','access.refused','GET /api/v1/endpoints',NULL,NULL,'a portal link issuer cannot manage endpoints',X'554D971C1996CB0FBB2673E9C63F19D174264B871134EF9D5300D3B787FF1B2B','portal','api','');
INSERT INTO "audit" VALUES(20,1798878871186114,'ann','sweep.run','sweep notes:2026-01-01T00:00Z',NULL,NULL,NULL,X'8D503A54821BA089994C3ADBE5C91EB2234781C666F9F0024B226A5539133014','admin','cli','');
INSERT INTO "audit" VALUES(21,1798878871595137,'library','token.created','token archives',NULL,NULL,'{"role": "admin", "tenants": null, "event_types": null, "expires_at": "2027-04-02T08:34:31.595137Z"}',X'9DDD970679300446B4D83EF2DDD15CAEF2F94CAA745B7A8B56D4C1AF26A5C842',NULL,NULL,'');
INSERT INTO "audit" VALUES(22,1798878872437599,'archives','sweep.extended','sweep notes:2026-01-01T00:00Z','review',NULL,'{"tenants": null, "until": "2027-04-02T08:34:32.354425Z"}',X'4ABE44AB2F34BD0636CA38B2BB31110C866F57BE6A8D2D7F8AD79D94B15469A7','admin','api','');
INSERT INTO "audit" VALUES(23,1798878872812610,'ann','sweep.extended','sweep notes:2026-01-01T00:00Z','review',NULL,'{"tenants": ["initech"], "until": "2036-01-09T08:34:32.707950Z"}',X'AEB923623F12C55561936DE61C0A8C71C86BFD27D701FB3A005A4D9AA629EED0','admin','cli','initech');
INSERT INTO "audit" VALUES(24,1798878873147859,'ann','sweep.erase','sweep archives','request',NULL,'{"tenants": ["acme"], "table": null, "columns": [], "policies": ["notes"]}',X'A79D0091C4E41C2637D3547D9FF3DB82D834D68957BDC6E5A2D5EB8BBBABCE3B','admin','cli','acme');
INSERT INTO "audit" VALUES(25,1798878873357612,'ann','sweep.erased','sweep archives','request',NULL,'{"tenants": ["acme"], "table": null, "columns": [], "policies": ["notes"], "erased": 2, "remaining": 0, "problems": 0}',X'18D98AB9ACD3CC02B21342A1C4ACDF185A0CCFA6BD1A3CE37E51F97594B12A3E','admin','cli','acme');
INSERT INTO "audit" VALUES(26,1798878874038321,'library','sweep.extended','sweep notes:2026-01-01T00:00Z','review',NULL,'{"tenants": null, "until": "2027-04-02T08:34:34.009715Z"}',X'77E4AA8D438B5400535CBA09AEDE974C2DD5AEB82AF293326875B908F359DE6C',NULL,NULL,'');
INSERT INTO "audit" VALUES(27,1798878874583110,'ann','event_type.schema','order.paid',NULL,NULL,'{"$schema": "http://json-schema.org/draft-07/schema#", "required": ["total"]}',X'FD14FF169A83743037F0D4F5691730C40344F8E24DCBC2D0EED843F39611BD75','admin','cli','');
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
INSERT INTO "breaker_window" VALUES('dst_2vrjgsa16sxg3qjnykkfck5bxy',1798878867593760,1,0,NULL,NULL,NULL,NULL,1798878867593760,NULL);
CREATE TABLE clock (
  one INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  now INTEGER NOT NULL
) STRICT;
INSERT INTO "clock" VALUES(1,1798878874583110);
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
  died_at        INTEGER NOT NULL, acknowledged_at INTEGER,
  UNIQUE (seq, generation)
) STRICT;
INSERT INTO "dead_letter" VALUES(1,2,0,'open','http/jobs.report','acme',NULL,'dst_2vrjgsa16sxg3qjnykkfck5bxy','attempts_exhausted','handler_error',1,1798878865466352,1798878865487151,1,442201911423691809,1798878865487151,NULL);
INSERT INTO "dead_letter" VALUES(2,3,0,'open','http/jobs.refund','acme',NULL,'dst_2vrjgsa16sxg3qjnykkfck5bxy','permanent','rejected',1,1798878865634463,1798878865650535,0,2973221980644504153,1798878865650535,1798878868275876);
INSERT INTO "dead_letter" VALUES(3,7,0,'open','http/jobs.report','initech',NULL,'dst_2vrjgsa16sxg3qjnykkfck5bxy','attempts_exhausted','handler_error',1,1798878867025228,1798878867039329,1,442201911423691809,1798878867039329,NULL);
INSERT INTO "dead_letter" VALUES(4,8,0,'open','http/jobs.refund','initech',NULL,'dst_2vrjgsa16sxg3qjnykkfck5bxy','permanent','rejected',1,1798878867214577,1798878867226030,0,2973221980644504153,1798878867226030,1798878868275876);
INSERT INTO "dead_letter" VALUES(5,12,0,'open','charge','acme',NULL,'','permanent','rejected',1,1798878868696408,1798878868712821,0,4444525407517045839,1798878868712821,1798878868853847);
INSERT INTO "dead_letter" VALUES(6,14,0,'open','charge','initech',NULL,'','permanent','rejected',1,1798878869250372,1798878869271301,0,4444525407517045839,1798878869271301,1798878869442915);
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
INSERT INTO "delivery" VALUES(1,X'FFC89CA551C534DC4C4112104DE0FD99','http/jobs.mail','acme',NULL,'dst_2vrjgsa16sxg3qjnykkfck5bxy','jobs.mail',1,NULL,'application/json',1,2973221980644504153,24,1799483665075953,1798878865075953,1798878865075953,0,NULL,NULL);
INSERT INTO "delivery" VALUES(2,X'AEF340F137E6C91593003A60B0073A8A','http/jobs.report','acme',NULL,'dst_2vrjgsa16sxg3qjnykkfck5bxy','jobs.report',2,NULL,'application/json',1,442201911423691809,1,1799483665372375,1798878865372375,1798878865372375,0,NULL,NULL);
INSERT INTO "delivery" VALUES(3,X'9256D3059066A27743A6E4025242234B','http/jobs.refund','acme',NULL,'dst_2vrjgsa16sxg3qjnykkfck5bxy','jobs.refund',3,NULL,'application/json',1,2973221980644504153,24,1799483665565112,1798878865565112,1798878865565112,0,NULL,NULL);
INSERT INTO "delivery" VALUES(4,X'303DCD159826E8976ED0859FDDFA7586','http/jobs.remind','acme',NULL,'dst_2vrjgsa16sxg3qjnykkfck5bxy','jobs.remind',4,NULL,'application/json',1,2973221980644504153,24,1799483665725169,1798878865725169,1798878865725169,0,NULL,NULL);
INSERT INTO "delivery" VALUES(5,X'F9D11441EB37DD7D11D57CE2DA8F69C8','http/export.library','acme',NULL,'dst_2vrjgsa16sxg3qjnykkfck5bxy','addressed',5,NULL,'application/json',1,2973221980644504153,24,1799483665925046,1798878865925046,1798878865925046,0,NULL,NULL);
INSERT INTO "delivery" VALUES(6,X'2ECB2BC51F7CA1DE892F23A31EAFE56E','http/jobs.mail','initech',NULL,'dst_2vrjgsa16sxg3qjnykkfck5bxy','jobs.mail',7,NULL,'application/json',1,2973221980644504153,24,1799483666489922,1798878866489922,1798878866489922,0,NULL,NULL);
INSERT INTO "delivery" VALUES(7,X'CA7862D888AE5F3488D61B3337BC8A9E','http/jobs.report','initech',NULL,'dst_2vrjgsa16sxg3qjnykkfck5bxy','jobs.report',8,NULL,'application/json',1,442201911423691809,1,1799483666935360,1798878866935360,1798878866935360,0,NULL,NULL);
INSERT INTO "delivery" VALUES(8,X'220B300567704EC3F7D111C4F21D359A','http/jobs.refund','initech',NULL,'dst_2vrjgsa16sxg3qjnykkfck5bxy','jobs.refund',9,NULL,'application/json',1,2973221980644504153,24,1799483667107753,1798878867107753,1798878867107753,0,NULL,NULL);
INSERT INTO "delivery" VALUES(9,X'327138D80189D6B1D1F9B2864E0B06A9','http/jobs.remind','initech',NULL,'dst_2vrjgsa16sxg3qjnykkfck5bxy','jobs.remind',10,NULL,'application/json',1,2973221980644504153,24,1799483667307756,1798878867307756,1798878867307756,0,NULL,NULL);
INSERT INTO "delivery" VALUES(10,X'848C7CB9EA7FD3BE158FF9AC46E17247','http/export.client','initech',NULL,'dst_2vrjgsa16sxg3qjnykkfck5bxy','addressed',11,NULL,'application/json',1,2973221980644504153,24,1799483667490983,1798878867490983,1798878867490983,0,NULL,NULL);
INSERT INTO "delivery" VALUES(11,X'8A5AE04794509EDB6F029D23B7D91731','charge','acme',NULL,'','1',NULL,X'7B22616D6F756E74223A317D','application/json',1,4444525407517045839,2,1799051668473000,1798878868473000,1798878868473000,0,NULL,NULL);
INSERT INTO "delivery" VALUES(12,X'E2B79FA21B0943933BC0A54213751A17','charge','acme',NULL,'','-1',NULL,X'7B22616D6F756E74223A2D317D','application/json',1,4444525407517045839,2,1799051668496690,1798878868496690,1798878868496690,0,NULL,NULL);
INSERT INTO "delivery" VALUES(13,X'F26416DF842377862D85A64904D0AE97','charge','initech',NULL,'','1',NULL,X'7B22616D6F756E74223A317D','application/json',1,4444525407517045839,2,1799051669088026,1798878869088026,1798878869088026,0,NULL,NULL);
INSERT INTO "delivery" VALUES(14,X'5FB7DD87CC0EAC2BA8CC76F86390F617','charge','initech',NULL,'','-1',NULL,X'7B22616D6F756E74223A2D317D','application/json',1,4444525407517045839,2,1799051669095242,1798878869095242,1798878869095242,0,NULL,NULL);
INSERT INTO "delivery" VALUES(15,X'5E4E57FBB386FDD9556C7A772B881EDD','cleanup','acme',NULL,'notes','notes:2026-01-01T00:00Z/1',NULL,X'7B22706F6C696379223A226E6F746573222C227377656570223A226E6F7465733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1830414871279795,1798878871279795,1798878871279795,0,NULL,NULL);
INSERT INTO "delivery" VALUES(16,X'DF6A2D44FDCB3348125F57FFC99E6536','cleanup','initech',NULL,'notes','notes:2026-01-01T00:00Z/2',NULL,X'7B22706F6C696379223A226E6F746573222C227377656570223A226E6F7465733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1830414871279795,1798878871279795,1798878871279795,0,NULL,NULL);
INSERT INTO "delivery" VALUES(17,X'2F0601FA491DD4A13568F8DDFEB4F717','remove-file','acme',NULL,'redrive.withheld','notes:2026-01-01T00:00Z/d49527a4d8a7200be3f70a0a163666b0/2',NULL,X'7B2270617468223A227368617265642E706466227D','application/json',1,6176677597770500381,2,2115102873807819,1798878873807819,1798878873807819,2,NULL,NULL);
INSERT INTO "delivery" VALUES(18,X'9E484F41FE67B6D8F290D40097D7398C','remove-file','acme',NULL,'','notes:2026-01-01T00:00Z/d49527a4d8a7200be3f70a0a163666b0/1',NULL,X'7B2270617468223A226F776E2E706466227D','application/json',1,4444525407517045839,2,1799051673815849,1798878873815849,1798878873815849,0,NULL,NULL);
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
INSERT INTO "delivery_state" VALUES(1,7974486146694833611,2226052697801413933,0,2,2,0,0,1,24,1799483665075953,1798878865075953,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(2,3354076378600045551,7068455170504851574,0,2,4,0,0,1,1,1799483665372375,1798878865372375,1,NULL,NULL,NULL,0,0,1,0,'handler_error',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(3,3261712374765855192,2095741060109004131,0,2,4,0,0,1,24,1799483665565112,1798878865565112,1,NULL,NULL,NULL,0,0,0,0,'rejected',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(4,6359641534410803373,7677719335794493346,1,2,0,0,0,0,24,1799483665725169,1798882465822940,1,NULL,NULL,NULL,0,0,0,0,'retry_requested',7319285871356808177,1,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(5,4504728282965259431,6279759135600926184,0,2,2,0,0,1,24,1799483665925046,1798878865925046,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(6,7974486146694833611,8590937949705013799,0,2,2,0,0,1,24,1799483666489922,1798878866489922,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(7,3354076378600045551,1025058765977000850,0,2,4,0,0,1,1,1799483666935360,1798878866935360,1,NULL,NULL,NULL,0,0,1,0,'handler_error',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(8,3261712374765855192,5276373760358555489,0,2,4,0,0,1,24,1799483667107753,1798878867107753,1,NULL,NULL,NULL,0,0,0,0,'rejected',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(9,6359641534410803373,8990369850351711651,1,2,0,0,0,0,24,1799483667307756,1798882467425334,1,NULL,NULL,NULL,0,0,0,0,'retry_requested',4208241572507219207,1,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(10,5257463396038398316,1047039902431718060,0,2,2,0,0,1,24,1799483667490983,1798878867490983,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(11,739106243005960761,6334668050736621745,0,2,2,0,0,1,2,1799051668473000,1798878868473000,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(12,739106243005960761,6334668050736621745,0,2,4,0,0,1,2,1799051668496690,1798878868496690,1,NULL,NULL,NULL,0,0,0,0,'rejected',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(13,739106243005960761,3754152202110015385,0,2,2,0,0,1,2,1799051669088026,1798878869088026,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(14,739106243005960761,3754152202110015385,0,2,4,0,0,1,2,1799051669095242,1798878869095242,1,NULL,NULL,NULL,0,0,0,0,'rejected',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(15,4226838477263479677,2860931632174279759,0,2,2,0,0,1,24,1830414871279795,1798878871279795,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(16,4226838477263479677,3460468850344086971,0,2,2,0,0,1,24,1830414871279795,1798878871279795,1,NULL,NULL,NULL,0,0,0,0,'ok',4208241572507219207,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(17,2385112387811310003,5035563824970643730,0,2,0,2,0,0,2,2115102873807819,1798878873807819,0,NULL,NULL,NULL,0,0,0,0,NULL,7319285871356808177,0,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(18,2385112387811310003,5960083935761931629,0,2,2,0,0,1,2,1799051673815849,1798878873815849,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0,NULL,NULL,NULL);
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
INSERT INTO "destination" VALUES('dst_2vrjgsa16sxg3qjnykkfck5bxy','','jobs',NULL,'http://127.0.0.1:20599/jobs',1,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"retryable","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"reports_outcomes":true,"secrets":[{"ref":"env:JOBS_SECRET","until":null}],"service":{"concurrency":10,"is_declared":true,"job_types":["jobs.**"],"long_type_count":1,"timeout_s":30.0,"types":[{"concurrency":2,"pattern":"jobs.report","policy":{"base":5000000,"cap":28800000000,"count_throttled":false,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":1,"on_unknown":"retry","retry_after_cap":86400000000},"policy_version":442201911423691809,"timeout_s":300.0}]},"timeouts":{"connect":5.0,"dns":5.0,"first_byte":30.0,"tls":5.0,"total":30.0}}',NULL,NULL,1798878863921252,1798878863921252,NULL,NULL,NULL,NULL);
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
INSERT INTO "error_stack" VALUES(3969721843795774705,12,1798878868712821,'[["redrive.domain.signals.Permanent","raised",[["shop.py",48,"set_tenant",true,0],["redrive/worker/middleware.py",153,"_around_async",false,0],["redrive/worker/awaitables.py",23,"await_nested",false,0],["redrive/worker/middleware.py",184,"wait_for_thread",false,0],["redrive/worker/middleware.py",218,"_unwrap",false,0],["redrive/worker/middleware.py",206,"_around_thread",false,0],["redrive/worker/children.py",41,"call",false,0],["redrive/worker/middleware.py",131,"_begin_in_thread",false,0],["redrive/worker/middleware.py",121,"_begin",false,0],["redrive/tasks/task.py",139,"run",false,0],["shop.py",53,"charge",true,0]]]]');
INSERT INTO "error_stack" VALUES(9139624337771248991,2,1798878865487151,'[["TypeError","raised",[["srv/jobs.js",7,"report",true,0]]]]');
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
INSERT INTO "event" VALUES(1,X'C78BDA179759BB9BFDF7EB0CB169B197','jobs.mail','jobs.mail','acme',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1798878865075953,1,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "event" VALUES(2,X'F544F8286716ABE79AE9FD640F1B452E','jobs.report','jobs.report','acme',NULL,'application/json',X'7B226572726F72223A7B226D657373616765223A226E6F20746F74616C222C226E616D65223A22547970654572726F72222C22737461636B223A22547970654572726F723A206E6F20746F74616C5C6E202020206174207265706F727420282F7372762F6A6F62732E6A733A373A3329227D2C226F7574636F6D65223A226572726F72227D',X'C98D469F3995373C64C45130C64CA5F102A29B435E15457F7A2CB7BF968692E0',1,NULL,1798878865372375,1,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "event" VALUES(3,X'14E481008E1033C17238D9D1682E9CD0','jobs.refund','jobs.refund','acme',NULL,'application/json',X'7B226F7574636F6D65223A227065726D616E656E74227D',X'9F4688657955496FA77359B4AC03F59134D753045C350FC544DC345927A7F300',1,NULL,1798878865565112,1,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "event" VALUES(4,X'0DF91728568F41D62A85B63635E0D989','jobs.remind','jobs.remind','acme',NULL,'application/json',X'7B226F7574636F6D65223A2264656C6179222C227365636F6E6473223A333630307D',X'CA5D553A91D07E2598F8C86A58C13AD1A41B6F82C71F7B1F81F049D815AA3098',1,NULL,1798878865725169,1,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "event" VALUES(5,X'5C9BE3939EC4773114F52CADFD266CC6','addressed','export.library','acme',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1798878865925046,1,NULL,'dst_2vrjgsa16sxg3qjnykkfck5bxy',NULL,NULL,NULL);
INSERT INTO "event" VALUES(6,X'127A7263853504A87628D24E4F60F1F5','unaddressed','export.library','acme',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1798878866117651,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "event" VALUES(7,X'33FB9C47B9AF9AEC6FE2CA82B4E1217B','jobs.mail','jobs.mail','initech',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1798878866489922,1,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "event" VALUES(8,X'8720C27BE2E00B47B4B9504836542F2E','jobs.report','jobs.report','initech',NULL,'application/json',X'7B226572726F72223A7B226D657373616765223A226E6F20746F74616C222C226E616D65223A22547970654572726F72222C22737461636B223A22547970654572726F723A206E6F20746F74616C5C6E202020206174207265706F727420282F7372762F6A6F62732E6A733A373A3329227D2C226F7574636F6D65223A226572726F72227D',X'C98D469F3995373C64C45130C64CA5F102A29B435E15457F7A2CB7BF968692E0',1,NULL,1798878866935360,1,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "event" VALUES(9,X'255A66A3B30A1735DA5F9F954B7CD799','jobs.refund','jobs.refund','initech',NULL,'application/json',X'7B226F7574636F6D65223A227065726D616E656E74227D',X'9F4688657955496FA77359B4AC03F59134D753045C350FC544DC345927A7F300',1,NULL,1798878867107753,1,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "event" VALUES(10,X'C6920E34DE9AB55A999824E5FE4A9434','jobs.remind','jobs.remind','initech',NULL,'application/json',X'7B226F7574636F6D65223A2264656C6179222C227365636F6E6473223A333630307D',X'CA5D553A91D07E2598F8C86A58C13AD1A41B6F82C71F7B1F81F049D815AA3098',1,NULL,1798878867307756,1,NULL,NULL,NULL,NULL,NULL);
INSERT INTO "event" VALUES(11,X'A048FAF279922E2652D87CAE476F402D','addressed','export.client','initech',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1798878867490983,1,NULL,'dst_2vrjgsa16sxg3qjnykkfck5bxy',NULL,NULL,NULL);
INSERT INTO "event" VALUES(12,X'C11623E027B6F55C8E1F86C643290900','unaddressed','export.client','initech',NULL,'application/json',X'7B7D',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1,NULL,1798878867628666,0,NULL,NULL,NULL,NULL,NULL);
CREATE TABLE event_schema (
  event_type TEXT    NOT NULL PRIMARY KEY,
  schema     TEXT    NOT NULL,
  updated_at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO "event_schema" VALUES('order.paid','{"$schema": "http://json-schema.org/draft-07/schema#", "required": ["total"]}',1798878874583110);
CREATE TABLE event_type_use (
  event_type   TEXT    NOT NULL,
  is_job       INTEGER NOT NULL,  -- 1 if an internal destination got the event, 0 if a tenant's destination did
  is_addressed INTEGER NOT NULL,  -- 1 if the event named its destination
  tenant       TEXT    NOT NULL,  -- the first tenant that got the type; empty for all later ones, jobs and releases
  used_at      INTEGER NOT NULL,  -- always 0; only PostgreSQL has concurrent uses to order
  PRIMARY KEY (event_type, is_job, is_addressed, tenant, used_at)
) STRICT, WITHOUT ROWID;
INSERT INTO "event_type_use" VALUES('export.client',0,0,'',0);
INSERT INTO "event_type_use" VALUES('export.client',1,1,'',0);
INSERT INTO "event_type_use" VALUES('export.library',1,1,'',0);
INSERT INTO "event_type_use" VALUES('jobs.mail',1,0,'',0);
INSERT INTO "event_type_use" VALUES('jobs.refund',1,0,'',0);
INSERT INTO "event_type_use" VALUES('jobs.remind',1,0,'',0);
INSERT INTO "event_type_use" VALUES('jobs.report',1,0,'',0);
INSERT INTO "event_type_use" VALUES('report.ready',0,0,'',0);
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
INSERT INTO "failing_work" VALUES('dst_2vrjgsa16sxg3qjnykkfck5bxy','acme','http/jobs.report',1798878865532720,1798878865532720,1,14784,NULL,0,NULL);
INSERT INTO "failing_work" VALUES('dst_2vrjgsa16sxg3qjnykkfck5bxy','initech','http/jobs.report',1798878867059102,1798878867059102,1,10357,NULL,0,NULL);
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
  probe_fence   INTEGER, probe_deadline INTEGER, waiters TEXT,
  UNIQUE (kind, name)
) STRICT;
INSERT INTO "gate" VALUES(1,1,'http/jobs.report',NULL,NULL,NULL,NULL,0,2,1,NULL,0,'configuration','configuration',1798878863921252,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
INSERT INTO "gate" VALUES(2,2,'dst_2vrjgsa16sxg3qjnykkfck5bxy',NULL,NULL,NULL,NULL,0,10,1,NULL,0,'configuration','configuration',1798878863921252,NULL,0,NULL,NULL,0,0,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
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
INSERT INTO "handler_period" VALUES(1,1798878840000000,'charge',0,2,2,4,33601,'{"26":1,"30":1,"23":2}','{"rejected":2}');
INSERT INTO "handler_period" VALUES(1,1798878840000000,'cleanup',0,2,0,2,405544,'{"35":1,"48":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798878840000000,'http/export.client',0,1,0,1,3937,'{"22":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798878840000000,'http/export.library',0,1,0,1,8965,'{"26":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798878840000000,'http/jobs.mail',0,2,0,2,27688,'{"27":1,"30":1}','{}');
INSERT INTO "handler_period" VALUES(1,1798878840000000,'http/jobs.refund',0,0,2,2,7178,'{"19":1,"23":1}','{"rejected":2}');
INSERT INTO "handler_period" VALUES(1,1798878840000000,'http/jobs.report',0,0,2,2,25141,'{"29":1,"27":1}','{"handler_error":2}');
INSERT INTO "handler_period" VALUES(1,1798878840000000,'remove-file',0,1,0,1,6252,'{"24":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798876800000000,'charge',0,2,2,4,33601,'{"26":1,"30":1,"23":2}','{"rejected":2}');
INSERT INTO "handler_period" VALUES(60,1798876800000000,'cleanup',0,2,0,2,405544,'{"35":1,"48":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798876800000000,'http/export.client',0,1,0,1,3937,'{"22":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798876800000000,'http/export.library',0,1,0,1,8965,'{"26":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798876800000000,'http/jobs.mail',0,2,0,2,27688,'{"27":1,"30":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798876800000000,'http/jobs.refund',0,0,2,2,7178,'{"19":1,"23":1}','{"rejected":2}');
INSERT INTO "handler_period" VALUES(60,1798876800000000,'http/jobs.report',0,0,2,2,25141,'{"29":1,"27":1}','{"handler_error":2}');
INSERT INTO "handler_period" VALUES(60,1798876800000000,'remove-file',0,1,0,1,6252,'{"24":1}','{}');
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
INSERT INTO "identity" VALUES(1,X'FFC89CA551C534DC4C4112104DE0FD99',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1798878865075953,NULL);
INSERT INTO "identity" VALUES(2,X'AEF340F137E6C91593003A60B0073A8A',X'C98D469F3995373C64C45130C64CA5F102A29B435E15457F7A2CB7BF968692E0',1798878865372375,NULL);
INSERT INTO "identity" VALUES(3,X'9256D3059066A27743A6E4025242234B',X'9F4688657955496FA77359B4AC03F59134D753045C350FC544DC345927A7F300',1798878865565112,NULL);
INSERT INTO "identity" VALUES(4,X'303DCD159826E8976ED0859FDDFA7586',X'CA5D553A91D07E2598F8C86A58C13AD1A41B6F82C71F7B1F81F049D815AA3098',1798878865725169,NULL);
INSERT INTO "identity" VALUES(5,X'F9D11441EB37DD7D11D57CE2DA8F69C8',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1798878865925046,NULL);
INSERT INTO "identity" VALUES(6,X'2ECB2BC51F7CA1DE892F23A31EAFE56E',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1798878866489922,NULL);
INSERT INTO "identity" VALUES(7,X'CA7862D888AE5F3488D61B3337BC8A9E',X'C98D469F3995373C64C45130C64CA5F102A29B435E15457F7A2CB7BF968692E0',1798878866935360,NULL);
INSERT INTO "identity" VALUES(8,X'220B300567704EC3F7D111C4F21D359A',X'9F4688657955496FA77359B4AC03F59134D753045C350FC544DC345927A7F300',1798878867107753,NULL);
INSERT INTO "identity" VALUES(9,X'327138D80189D6B1D1F9B2864E0B06A9',X'CA5D553A91D07E2598F8C86A58C13AD1A41B6F82C71F7B1F81F049D815AA3098',1798878867307756,NULL);
INSERT INTO "identity" VALUES(10,X'848C7CB9EA7FD3BE158FF9AC46E17247',X'2F899668F4040D7B8822B5019944EFD8E5DE14A26495801223CD103135C2E9BC',1798878867490983,NULL);
INSERT INTO "identity" VALUES(11,X'8A5AE04794509EDB6F029D23B7D91731',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1798878868473000,NULL);
INSERT INTO "identity" VALUES(12,X'E2B79FA21B0943933BC0A54213751A17',X'4E919F56AFA3401DD0E7F203CE6AEE59DE2B7B3FEBBBBB6B0A3F2F0DA0EA4A42',1798878868496690,NULL);
INSERT INTO "identity" VALUES(13,X'F26416DF842377862D85A64904D0AE97',X'EBCD6B441B2F1A280BCB00DF2E52C5FCBCC5A6435D1844565E50557629E760D5',1798878869088026,NULL);
INSERT INTO "identity" VALUES(14,X'5FB7DD87CC0EAC2BA8CC76F86390F617',X'4E919F56AFA3401DD0E7F203CE6AEE59DE2B7B3FEBBBBB6B0A3F2F0DA0EA4A42',1798878869095242,NULL);
INSERT INTO "identity" VALUES(15,X'5E4E57FBB386FDD9556C7A772B881EDD',X'DFCFD02DD04A3A4C37B24B334EE0F4FE1ABF0B4FA8C423A9CD83FAC1114851BE',1798878871279795,NULL);
INSERT INTO "identity" VALUES(16,X'DF6A2D44FDCB3348125F57FFC99E6536',X'DFCFD02DD04A3A4C37B24B334EE0F4FE1ABF0B4FA8C423A9CD83FAC1114851BE',1798878871279795,NULL);
INSERT INTO "identity" VALUES(17,X'2F0601FA491DD4A13568F8DDFEB4F717',X'71E12760FA3808B6C49EE042FD1B70D58B88B18DC9B30E08EA59E47C09E1E320',1798878873807819,NULL);
INSERT INTO "identity" VALUES(18,X'9E484F41FE67B6D8F290D40097D7398C',X'0533E3E52C77D41B76288DF2A6108122EEF9C94735B1C471C8FF94710866027A',1798878873815849,NULL);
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
INSERT INTO "job_options" VALUES(18,NULL,'{"reuse_check":"[1798878873804325, \"notes\", \"acme\", \"remove-file\", [[\"note\", [\"path\"], [\"path\"], false]], [\"path\"]]","priority":2}');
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
INSERT INTO "ledger" VALUES(1,'development',1798878863256004,1478081464052538563);
CREATE TABLE ledger_feature (
  feature      TEXT    NOT NULL,
  writer       INTEGER NOT NULL,  -- always 0; PostgreSQL has concurrent writers
  release      TEXT    NOT NULL,  -- the oldest that can handle the feature
  release_rank INTEGER NOT NULL,
  PRIMARY KEY (feature, writer)
) STRICT, WITHOUT ROWID;
INSERT INTO "ledger_feature" VALUES('addressed_events',0,'0.6.0',6000999);
INSERT INTO "ledger_feature" VALUES('declared_services',0,'0.9.0.dev1',9000001);
INSERT INTO "ledger_feature" VALUES('internal_destinations',0,'0.8.0.dev1',8000001);
INSERT INTO "ledger_feature" VALUES('reported_outcomes',0,'0.9.0.dev1',9000001);
INSERT INTO "ledger_feature" VALUES('schema_drafts',0,'0.9.0.dev1',9000001);
CREATE TABLE maintenance (
  job    TEXT    NOT NULL PRIMARY KEY,
  ran_at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO "maintenance" VALUES('archives of ["notes", null]',1798878865238977);
INSERT INTO "maintenance" VALUES('cleanup policy notes',1798878870262644);
INSERT INTO "maintenance" VALUES('services applied 04449511e7e1796f06a30426f23058b2350fcd6a699f00c8701249a49bfcb496',1798878863921252);
INSERT INTO "maintenance" VALUES('worker in file 9020911103651607447:2597765',1798878873621967);
CREATE TABLE managed_endpoint (
  destination_id  TEXT    NOT NULL PRIMARY KEY,
  description     TEXT    NOT NULL,
  url_credentials INTEGER NOT NULL CHECK (url_credentials IN (0, 1)),   -- the Authorization header came from the URL
  own_signatures  INTEGER NOT NULL CHECK (own_signatures IN (0, 1)),    -- its signatures override the template's
  template        TEXT    NOT NULL,           -- digest of the template that its settings follow
  last_notice     TEXT    NOT NULL DEFAULT 'recovered' CHECK (last_notice IN ('failing', 'disabled', 'recovered'))
, notified_blocker INTEGER, idempotency_key TEXT, request_digest TEXT) STRICT, WITHOUT ROWID;
CREATE TABLE note (id INTEGER PRIMARY KEY, tenant_id TEXT NOT NULL, path TEXT, created_at TIMESTAMP NOT NULL);
INSERT INTO "note" VALUES(3,'acme','shared.pdf','2025-12-30 20:00:00');
INSERT INTO "note" VALUES(4,'globex','forever.pdf','2020-01-01 00:00:00');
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
INSERT INTO "operator_token" VALUES(1,'tok_44dps74e951cwqyf26t5p566f7','token',X'3DD00A4F64857D3843FF9E3824351F12861CB53A59F9FC03D14B0D5680AE86EE','service','admin',NULL,1798878866330610,'library',1806654866330610,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(2,'tok_19eyaedpvyrpa5fm7q6v3fg4m2','token',X'A6FAD9C977EF77B2E25F812EC293245D8D44F366C9556C0709B8DFF288B4684F','tasks','admin',NULL,1798878869075938,'library',1806654869075938,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(3,'tok_000wxw62r4wkbc5s9hgbbfbxdz','token',X'9E64AEC08FEBF63C05C0DF81A4235B849015DDA8A0C28B305AE9129F33AA732C','portal','admin',NULL,1798878869694944,'library',1806654869694944,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(4,'tok_7ptn74ez56mzq68kej665dv4wb','token',X'50995C21930E9C23DFAFBFC53538C69C89FEA91418D8D216A51BD92D040CFAB0','links','portal',NULL,1798878869706002,'library',1806654869706002,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(5,'tok_0327sx9yk9yj8ppgtnxv788p0e','link',X'C67557B936B29774D98E2F45CAD1023E925524B38E8CAFC10DD1D47544A2883A','bob','customer','["initech"]',1798878869740035,'bob',1798879769740035,NULL,NULL,NULL,NULL);
INSERT INTO "operator_token" VALUES(6,'tok_21h00xe9e45eysgsfe9dszv7wj','token',X'9CB9CEA34656FB11FCF1C951D5ECA2326DEBA1F5A65071A16C58A049AAECC7E4','archives','admin',NULL,1798878871595137,'library',1806654871595137,NULL,NULL,NULL,NULL);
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
CREATE TABLE org (id TEXT PRIMARY KEY, retention_days INTEGER);
INSERT INTO "org" VALUES('acme',NULL);
INSERT INTO "org" VALUES('globex',0);
INSERT INTO "org" VALUES('initech',NULL);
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
INSERT INTO "pause" VALUES(1,1,'charge',0,1798878868884482,1798884268884482,'library','outage',1798878868935413,'library','fixed',0,1798878868935413);
INSERT INTO "pause" VALUES(2,1,'charge',0,1798878869481237,1798884269481237,'tasks','outage',1798878869543817,'tasks','fixed',0,1798878869543817);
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
INSERT INTO "permit" VALUES(1,2,1,0);
INSERT INTO "permit" VALUES(1,7,1,0);
INSERT INTO "permit" VALUES(2,1,1,0);
INSERT INTO "permit" VALUES(2,2,1,0);
INSERT INTO "permit" VALUES(2,3,1,0);
INSERT INTO "permit" VALUES(2,4,1,0);
INSERT INTO "permit" VALUES(2,5,1,0);
INSERT INTO "permit" VALUES(2,6,1,0);
INSERT INTO "permit" VALUES(2,7,1,0);
INSERT INTO "permit" VALUES(2,8,1,0);
INSERT INTO "permit" VALUES(2,9,1,0);
INSERT INTO "permit" VALUES(2,10,1,0);
CREATE TABLE policy (
  version INTEGER NOT NULL PRIMARY KEY,    -- derived from the spec
  spec    TEXT    NOT NULL
) STRICT;
INSERT INTO "policy" VALUES(442201911423691809,'{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":1,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(1454729716378184076,'{"base":1000000,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":31536000000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(2973221980644504153,'{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(4444525407517045839,'{"base":1000000,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":172800000000,"max_attempts":2,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(6176677597770500381,'{"base":1000000,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":316224000000000,"max_attempts":2,"on_unknown":"retry","retry_after_cap":86400000000}');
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
INSERT INTO "redrive_archive" VALUES(1,'d3cdfde596d23800f57f9147872900b0','notes','notes:2026-01-01T00:00Z','initech','note','[{"handler": "remove-file", "columns": ["path"], "table": "note"}]',1,0,0,0,2083480472707950,NULL,2083480472707950,NULL);
INSERT INTO "redrive_archive" VALUES(2,'b318cc6441c9ec03adfb0043416b2bfe','notes','notes:2026-01-01T00:00Z','acme','note','[{"handler": "remove-file", "columns": ["path"], "table": "note"}]',0,0,0,2,1806654872354425,1798878873000000,NULL,NULL);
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
INSERT INTO "redrive_archive_part" VALUES('d3cdfde596d23800f57f9147872900b0',0,'{"table": "note", "columns": ["id", "tenant_id", "path", "created_at"], "types": ["", "", "", ""], "record": [0], "link": [], "row_key": null, "upgrade redrive to read this archive": true}','',1633762187767843880,'note',NULL);
CREATE TABLE redrive_archive_row (
	part BIGINT NOT NULL, 
	number INTEGER NOT NULL, 
	source INTEGER, 
	deleted_from TEXT, 
	columns TEXT NOT NULL, 
	cells TEXT NOT NULL, 
	PRIMARY KEY (part, number)
);
INSERT INTO "redrive_archive_row" VALUES(1633762187767843880,1,NULL,'note','#pWFFJwdZtv/qoK+fhl6Hip2a','[5,"initech","archived.pdf","2020-01-01 00:00:00"]');
CREATE TABLE redrive_guard (
    policy TEXT NOT NULL,
    table_name TEXT NOT NULL,
    trigger_name TEXT NOT NULL,
    PRIMARY KEY (policy, table_name, trigger_name)
);
INSERT INTO "redrive_guard" VALUES('notes','org','redrive_hold_changed_org_id');
INSERT INTO "redrive_guard" VALUES('notes','org','redrive_hold_placed_org_id');
CREATE TABLE redrive_hold_change (tenant TEXT NOT NULL PRIMARY KEY, changes BIGINT NOT NULL);
INSERT INTO "redrive_hold_change" VALUES('acme',1);
INSERT INTO "redrive_hold_change" VALUES('globex',1);
INSERT INTO "redrive_hold_change" VALUES('initech',1);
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
INSERT INTO "redrive_partition" VALUES('dlv_2y9sbzqcw6zqcnav3tewnrg7px','notes:2026-01-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1767225600000000, "cutoff_at": 1767139200000000}',1,NULL,1,2,0,0,0,'b19488b7dbcc4f99aaf318c6f89792116ac2c24c0f4f57cc45a8b16f12a71dfd','done',NULL,1798878872177860,1798878872193932,NULL,16114,'b5ae07c2ecd7',NULL);
INSERT INTO "redrive_partition" VALUES('dlv_6zd8pm9zeb6d414qtqzz4sws9p','notes:2026-01-01T00:00Z',2,0,'initech','{"tenant": "initech", "after": null, "upto": null, "as_of": 1767225600000000, "cutoff_at": 1767139200000000}',1,NULL,1,1,0,0,0,'1d5e85021d3c9015c0ee88fb3cbacbdf25798908fdc2bbf936a2a287b2e5282c','done',NULL,1798878871902970,1798878872057389,NULL,154483,'b5ae07c2ecd7',NULL);
CREATE TABLE redrive_policy (
    policy TEXT NOT NULL,
    table_name TEXT NOT NULL,
    definition TEXT NOT NULL,
    relations TEXT NOT NULL,
    origin TEXT,
    PRIMARY KEY (policy, table_name)
);
INSERT INTO "redrive_policy" VALUES('notes','note','{"policy": {"type": "policy", "name": "notes", "table": "note", "tenant": "tenant_id", "age": "created_at", "keep_us": 0, "holds": null, "enabled": false, "archive_us": 2678400000000}, "nodes": [{"type": "node", "table": "note", "path": [], "declared": true}], "tables": [], "current_names": [], "hold_links": [], "timezone": "America/Los_Angeles", "hold_timezones": []}','{}','');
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
INSERT INTO "redrive_receipt" VALUES('notes:2026-01-01T00:00Z',2,1,1798878871902970,'b5ae07c2ecd7',NULL,1767139200000000,1,0,'584263321d355b2b7a245ad644fc67134e301ccf28bb148c057e68f1d9fb2038','1d5e85021d3c9015c0ee88fb3cbacbdf25798908fdc2bbf936a2a287b2e5282c');
INSERT INTO "redrive_receipt" VALUES('notes:2026-01-01T00:00Z',1,1,1798878872177860,'b5ae07c2ecd7',NULL,1767139200000000,2,0,'44fc245a13d98e7d2deea7302d2b9a7f22938babf01bc4c383bd9be71b6d4bdf','b19488b7dbcc4f99aaf318c6f89792116ac2c24c0f4f57cc45a8b16f12a71dfd');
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
INSERT INTO "redrive_sweep" VALUES('notes:2026-01-01T00:00Z','notes','b5ae07c2ecd7','note id tenant_id created_at - timezone America/Los_Angeles periods table=org column=id keep=retention_days unit=d forever=0 archive 2678400000000 after_delete remove-file - path',1767225600000000,1767139200000000,1767139200000000,'c96299e00e2ba0b47de30aaf104def6c',1798878871196311,'["initech", null]',2,2,1798878871289447,NULL,NULL,NULL);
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
INSERT INTO "schema_migration" VALUES(1,'ledger','1824621a45ca1b823b483d23ee67c330a32390f8784c2f60917694f881c13484',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(2,'retention','dfe10af2fdf420a7df1e9c2922c575c1b3b7f41b42dff7afaa1bda0247f91ea9',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(3,'gates','27660d8ebc93106b7b3b558d2001c7fb1e97b5b5962a648a20c61dd38ca1fe10',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(4,'maintenance','20208d21c3e73a3a99c45962cfda0f834ebfbe6b783aed910e4686f2131c2b4e',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(5,'audit','8ae296671483002b70b66031ff34512ec1548d767311330ace98b0071cf8ffff',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(6,'redrives','92c756fe9742ad26c580bfc400146d04862cdc0a8a057db107e7aff56b64f20f',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(7,'schedules','ed55a12ac5c183635f13609180fc96c782a3886784b1453302868ee3aec0898c',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(8,'counters','0bcc9352be3e358ca80051f567efe5876c1485227a311f61d12dc9b27a686ef3',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(9,'access','979d4faed614f1ae7b351838c1f461cfbe315e89a3d6947e24f41cb7541a5ca6',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(10,'app_version','da1023e09ec1287eb3a80884a030e83337987f0ca1761199e4f33dc9a457d2e0',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(11,'event_types','223586946c1449d10b77535a87d7cee5316f9774cd0049319b81b23f4517cd06',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(12,'redrive_reasons','05a11430d278eb9e28e5359564ce6f7972ab814b098f0b7c516e3fb89c4d202f',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(13,'foreign_letters','7c6f39513d7f1800ce5166f9da750e14d5d083725f4b2dccae21d437999b12a2',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(14,'error_details','88a8cfc796e988791239c41b6bc98cccf0bc18e22082e74679b0371fc9a4352e',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(15,'resends','41435476be5b213bd455f3a8e7013acdf9061e1effeea28a6c4dd469d257f965',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(16,'pending_keys','706995378e3fa9280cdb88572abc2657f399a116c90f2239a06370c0826ad941',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(17,'job_results','b319596ac16612a1a89812357117a8a62665f8d7b162a359d7ac4ce7db2bd824',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(18,'old_records','e5dd2b823a365c7d3e42d16fb154caf0f101d07e42d3e3a5f0d70950f5324ec2',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(19,'endpoints','e3a4d5d41ac50a3599eaff5c8870c98699e633171301b6ccc8df9404520d3d36',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(20,'failures','37f1fe4ba78761dadd385abb74b3755ab9404fc917cdfe04d0ab514bd19ddbad',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(21,'handlers','6a76ea580038fa020b5801f953d81dc607ee1b869d8c200045cf908951364721',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(22,'ordering','ecc195383239428f01de89528abac78449d817383c34c54d3533237e7e89fddc',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(23,'job_options','cb9aa05c5c957a09bb05d61f88184f60d65aadf4560901d68bb45da83fd81d96',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(24,'batches','10e268dfeb736eadd27182e5b8353c1e769b88c8291f74486b9c38b254bf754c',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(25,'tenant_schedules','f493c884f540a12905af95f1825fe7c51b9a817d84296225d1b118f9a1f832a0',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(26,'imported_keys','f029c98c07d27b10ad5889edff4b58ae8f28bab58ba9cff96a28783e0d87dd6c',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(27,'session_indexes','a5376aeeaf8a241b4cbbf6f6cffe3d44342911bd2f0578885fb4ae9a43551b32',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(28,'default_retention','c25f56410990001935c8586fc793d938a574b2aebd080587a5559e6a7e351000',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(29,'features','12a6c9fbb10161623eaf380fea1d2d5aa904a5dde476289850b66749b1941eb0',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(30,'order_names','6e0eef5115c3aec543b6ab26e42cf8b40492168d76a30ac94ad6e37fcff650fc',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(31,'alerts','4314a6b8cbec216510ec20e4fa9d17950054c5bf7ac7075a0e5cf69581b159ce',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(32,'depth_indexes','7e97332b53075b846313cb13c17176feb00d7720ff437d19842f004b03cce95d',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(33,'shared_members','e9e3c6e9dfa85cf86971f07b13a4b9a3b0587ebb22000119972b475eae43ddae',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(34,'reservations','6c92fde09eff0970cbf89c502babaef800d3e0e5e59beaf1f3e136dd505d6f41',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(35,'endpoint_backlogs','ac4783df2b4c92806c08a2609349e8faef5575f492bba028b2a27b714fe0acfd',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(36,'foreign_tasks','2f30757ebb1e1d59db3b00c53cbb3a29d06a71c93f06685d18da52f6f5b1b4e4',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(37,'replay_watches','2ab66aae174db690940628a970ecd54d825e64befb9c4c34e798db8bb9dc2e39',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(38,'tenant_erasure','d5b5868ac6404605a45c8df85a9c2e379ca822d0d2ad0d1d5fdb669ca8916801',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(39,'erasure_indexes','ef7baf39b5c5264f643c00bd588edc2cb99650376070057e9958b64e44b89b63',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(40,'armed_watches','eb25a38b61ad4a0b83e72d5b5c858600a363d590e75d7fd1e4ff135ba5a61525',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(41,'event_options','ec98d2049337c2eaa4a4816bc7f4fc9ff63b57f72ba5650016c34f09ba7518c4',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(42,'event_schedules','59292b9e387ff5146815ae77d04968c3ed56f39593d37b22f93502e6d183308f',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(43,'open_batches','06c525d4b835e2699c6d201437373e64c12793722eefb692a450e63447036a10',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(44,'breaker_evidence','bdc76b2e6b8e6d6cea0eb6c4b620b10af8576212f399958d601ea77ce9c87eb6',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(45,'internal_destinations','5893abb730b01ac38da93f09f132a4da0c6b6b1ab7127a2255fad4803a292d6e',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(46,'version_schemas','3fd07f3d3b2b185050c0916a1caa06bba8d51a0200648ec19059ec6143905f47',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(47,'job_type_guard','3335e2f03d34b0599ab325ceed00f33ad1372df57fa44b009d369b25008c8df7',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(48,'event_type_uses','fd453df1c094ac21593b4d597805d617ae27de31ee8d6ea7994e69f996998be3',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(49,'acknowledgements','209393142393ee2bf3a3f42eb1ba0565c03eeff6fa183c07d206d39fafc50188',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(50,'failing_work','4ffbc2d30f01529553b5fe577969e4eed2281b1693b5f1e74c2bcb6a1df59c69',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(51,'permit_waiters','8f1e65ad4dc0125deff03b2ab7570521f9e47b99c74f01ffa00e15066051b0d3',0,1798878863256004);
INSERT INTO "schema_migration" VALUES(52,'portal_role','bff61ea669c136bc0f1c7665dc228da73364a4b52da24b5acfa690f482987a65',0,1798878863256004);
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
INSERT INTO "subscription" VALUES('dst_2vrjgsa16sxg3qjnykkfck5bxy','jobs.**');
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
INSERT INTO "tenant_minute" VALUES(1798878840000000,1,'acme',1,122578,122578);
INSERT INTO "tenant_minute" VALUES(1798878840000000,2,'acme',1,93977,93977);
INSERT INTO "tenant_minute" VALUES(1798878840000000,3,'acme',1,69351,69351);
INSERT INTO "tenant_minute" VALUES(1798878840000000,4,'acme',1,67093,67093);
INSERT INTO "tenant_minute" VALUES(1798878840000000,5,'acme',1,92609,92609);
INSERT INTO "tenant_minute" VALUES(1798878840000000,6,'initech',1,169545,169545);
INSERT INTO "tenant_minute" VALUES(1798878840000000,7,'initech',1,89868,89868);
INSERT INTO "tenant_minute" VALUES(1798878840000000,8,'initech',1,106824,106824);
INSERT INTO "tenant_minute" VALUES(1798878840000000,9,'initech',1,96766,96766);
INSERT INTO "tenant_minute" VALUES(1798878840000000,10,'initech',1,66543,66543);
INSERT INTO "tenant_minute" VALUES(1798878840000000,11,'acme',2,391926,199718);
INSERT INTO "tenant_minute" VALUES(1798878840000000,12,'initech',2,296521,155130);
INSERT INTO "tenant_minute" VALUES(1798878840000000,13,'acme',1,886559,886559);
INSERT INTO "tenant_minute" VALUES(1798878840000000,13,'initech',1,508009,508009);
INSERT INTO "tenant_minute" VALUES(1798878840000000,14,'acme',1,44502,44502);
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
INSERT INTO "transition" VALUES(1,17,1798878873807819,'held',0,0,'operator','redrive','a live row has the same note(path)',NULL);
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
INSERT INTO "work_counter" VALUES('attempts','charge','','delivered ok',3,1,1798878868768711);
INSERT INTO "work_counter" VALUES('attempts','charge','','delivered ok',4,1,1798878869330013);
INSERT INTO "work_counter" VALUES('attempts','charge','','permanent rejected',3,1,1798878868768711);
INSERT INTO "work_counter" VALUES('attempts','charge','','permanent rejected',4,1,1798878869330013);
INSERT INTO "work_counter" VALUES('attempts','cleanup','notes','delivered ok',5,2,1798878872270727);
INSERT INTO "work_counter" VALUES('attempts','http/export.client','dst_2vrjgsa16sxg3qjnykkfck5bxy','delivered ok',2,1,1798878867593760);
INSERT INTO "work_counter" VALUES('attempts','http/export.library','dst_2vrjgsa16sxg3qjnykkfck5bxy','delivered ok',5,1,1798878866070619);
INSERT INTO "work_counter" VALUES('attempts','http/jobs.mail','dst_2vrjgsa16sxg3qjnykkfck5bxy','delivered ok',1,1,1798878865288022);
INSERT INTO "work_counter" VALUES('attempts','http/jobs.mail','dst_2vrjgsa16sxg3qjnykkfck5bxy','delivered ok',6,1,1798878866773321);
INSERT INTO "work_counter" VALUES('attempts','http/jobs.refund','dst_2vrjgsa16sxg3qjnykkfck5bxy','permanent rejected',0,1,1798878867257589);
INSERT INTO "work_counter" VALUES('attempts','http/jobs.refund','dst_2vrjgsa16sxg3qjnykkfck5bxy','permanent rejected',3,1,1798878865690176);
INSERT INTO "work_counter" VALUES('attempts','http/jobs.remind','dst_2vrjgsa16sxg3qjnykkfck5bxy','retryable retry_requested',1,1,1798878867448951);
INSERT INTO "work_counter" VALUES('attempts','http/jobs.remind','dst_2vrjgsa16sxg3qjnykkfck5bxy','retryable retry_requested',4,1,1798878865852519);
INSERT INTO "work_counter" VALUES('attempts','http/jobs.report','dst_2vrjgsa16sxg3qjnykkfck5bxy','retryable handler_error',2,1,1798878865532720);
INSERT INTO "work_counter" VALUES('attempts','http/jobs.report','dst_2vrjgsa16sxg3qjnykkfck5bxy','retryable handler_error',7,1,1798878867059102);
INSERT INTO "work_counter" VALUES('attempts','remove-file','','delivered ok',6,1,1798878873931368);
INSERT INTO "work_counter" VALUES('completion','charge','','1',3,1,1798878868768711);
INSERT INTO "work_counter" VALUES('completion','charge','','1',4,1,1798878869330013);
INSERT INTO "work_counter" VALUES('completion','charge','','sum',3,208113,1798878868768711);
INSERT INTO "work_counter" VALUES('completion','charge','','sum',4,146126,1798878869330013);
INSERT INTO "work_counter" VALUES('completion','cleanup','','1',5,2,1798878872270727);
INSERT INTO "work_counter" VALUES('completion','cleanup','','sum',5,1800112,1798878872270727);
INSERT INTO "work_counter" VALUES('completion','http/export.client','','1',2,1,1798878867593760);
INSERT INTO "work_counter" VALUES('completion','http/export.client','','sum',2,70480,1798878867593760);
INSERT INTO "work_counter" VALUES('completion','http/export.library','','1',5,1,1798878866070619);
INSERT INTO "work_counter" VALUES('completion','http/export.library','','sum',5,101574,1798878866070619);
INSERT INTO "work_counter" VALUES('completion','http/jobs.mail','','1',1,1,1798878865288022);
INSERT INTO "work_counter" VALUES('completion','http/jobs.mail','','1',6,1,1798878866773321);
INSERT INTO "work_counter" VALUES('completion','http/jobs.mail','','sum',1,132923,1798878865288022);
INSERT INTO "work_counter" VALUES('completion','http/jobs.mail','','sum',6,186888,1798878866773321);
INSERT INTO "work_counter" VALUES('completion','remove-file','','1',6,1,1798878873931368);
INSERT INTO "work_counter" VALUES('completion','remove-file','','sum',6,50754,1798878873931368);
INSERT INTO "work_counter" VALUES('deaths','','','',0,6,1798878869271301);
INSERT INTO "work_counter" VALUES('duration','charge','','0.05',3,2,1798878868768711);
INSERT INTO "work_counter" VALUES('duration','charge','','0.05',4,2,1798878869330013);
INSERT INTO "work_counter" VALUES('duration','charge','','sum',3,23558,1798878868768711);
INSERT INTO "work_counter" VALUES('duration','charge','','sum',4,10043,1798878869330013);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','0.05',5,1,1798878872270727);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','0.5',5,1,1798878872270727);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','sum',5,405544,1798878872270727);
INSERT INTO "work_counter" VALUES('duration','http/export.client','dst_2vrjgsa16sxg3qjnykkfck5bxy','0.05',2,1,1798878867593760);
INSERT INTO "work_counter" VALUES('duration','http/export.client','dst_2vrjgsa16sxg3qjnykkfck5bxy','sum',2,3937,1798878867593760);
INSERT INTO "work_counter" VALUES('duration','http/export.library','dst_2vrjgsa16sxg3qjnykkfck5bxy','0.05',5,1,1798878866070619);
INSERT INTO "work_counter" VALUES('duration','http/export.library','dst_2vrjgsa16sxg3qjnykkfck5bxy','sum',5,8965,1798878866070619);
INSERT INTO "work_counter" VALUES('duration','http/jobs.mail','dst_2vrjgsa16sxg3qjnykkfck5bxy','0.05',1,1,1798878865288022);
INSERT INTO "work_counter" VALUES('duration','http/jobs.mail','dst_2vrjgsa16sxg3qjnykkfck5bxy','0.05',6,1,1798878866773321);
INSERT INTO "work_counter" VALUES('duration','http/jobs.mail','dst_2vrjgsa16sxg3qjnykkfck5bxy','sum',1,10345,1798878865288022);
INSERT INTO "work_counter" VALUES('duration','http/jobs.mail','dst_2vrjgsa16sxg3qjnykkfck5bxy','sum',6,17343,1798878866773321);
INSERT INTO "work_counter" VALUES('duration','http/jobs.refund','dst_2vrjgsa16sxg3qjnykkfck5bxy','0.05',0,1,1798878867257589);
INSERT INTO "work_counter" VALUES('duration','http/jobs.refund','dst_2vrjgsa16sxg3qjnykkfck5bxy','0.05',3,1,1798878865690176);
INSERT INTO "work_counter" VALUES('duration','http/jobs.refund','dst_2vrjgsa16sxg3qjnykkfck5bxy','sum',0,4892,1798878867257589);
INSERT INTO "work_counter" VALUES('duration','http/jobs.refund','dst_2vrjgsa16sxg3qjnykkfck5bxy','sum',3,2286,1798878865690176);
INSERT INTO "work_counter" VALUES('duration','http/jobs.remind','dst_2vrjgsa16sxg3qjnykkfck5bxy','0.05',1,1,1798878867448951);
INSERT INTO "work_counter" VALUES('duration','http/jobs.remind','dst_2vrjgsa16sxg3qjnykkfck5bxy','0.05',4,1,1798878865852519);
INSERT INTO "work_counter" VALUES('duration','http/jobs.remind','dst_2vrjgsa16sxg3qjnykkfck5bxy','sum',1,6906,1798878867448951);
INSERT INTO "work_counter" VALUES('duration','http/jobs.remind','dst_2vrjgsa16sxg3qjnykkfck5bxy','sum',4,12881,1798878865852519);
INSERT INTO "work_counter" VALUES('duration','http/jobs.report','dst_2vrjgsa16sxg3qjnykkfck5bxy','0.05',2,1,1798878865532720);
INSERT INTO "work_counter" VALUES('duration','http/jobs.report','dst_2vrjgsa16sxg3qjnykkfck5bxy','0.05',7,1,1798878867059102);
INSERT INTO "work_counter" VALUES('duration','http/jobs.report','dst_2vrjgsa16sxg3qjnykkfck5bxy','sum',2,14784,1798878865532720);
INSERT INTO "work_counter" VALUES('duration','http/jobs.report','dst_2vrjgsa16sxg3qjnykkfck5bxy','sum',7,10357,1798878867059102);
INSERT INTO "work_counter" VALUES('duration','remove-file','','0.05',6,1,1798878873931368);
INSERT INTO "work_counter" VALUES('duration','remove-file','','sum',6,6252,1798878873931368);
INSERT INTO "work_counter" VALUES('receiver_duplicates','charge','','',3,0,1798878868768711);
INSERT INTO "work_counter" VALUES('receiver_duplicates','cleanup','notes','',5,0,1798878872270727);
INSERT INTO "work_counter" VALUES('receiver_duplicates','http/export.client','dst_2vrjgsa16sxg3qjnykkfck5bxy','',2,0,1798878867593760);
INSERT INTO "work_counter" VALUES('receiver_duplicates','http/export.library','dst_2vrjgsa16sxg3qjnykkfck5bxy','',5,0,1798878866070619);
INSERT INTO "work_counter" VALUES('receiver_duplicates','http/jobs.mail','dst_2vrjgsa16sxg3qjnykkfck5bxy','',1,0,1798878865288022);
INSERT INTO "work_counter" VALUES('receiver_duplicates','http/jobs.refund','dst_2vrjgsa16sxg3qjnykkfck5bxy','',3,0,1798878865690176);
INSERT INTO "work_counter" VALUES('receiver_duplicates','http/jobs.remind','dst_2vrjgsa16sxg3qjnykkfck5bxy','',4,0,1798878865852519);
INSERT INTO "work_counter" VALUES('receiver_duplicates','http/jobs.report','dst_2vrjgsa16sxg3qjnykkfck5bxy','',2,0,1798878865532720);
INSERT INTO "work_counter" VALUES('receiver_duplicates','remove-file','','',6,0,1798878873931368);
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
INSERT INTO "worker" VALUES(1,'wrk_4bfd88c7aba9b1cf','shop-host',7628,'0.9.0','[["charge", 1], ["cleanup", 1], ["page", 1], ["remove-file", 1], ["sweep", 1], ["webhook", 1]]',1798878865184272,1798878865327787,1798878865327787,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(2,'wrk_106442bd21b76b3e','shop-host',7628,'0.9.0','[["charge", 1], ["cleanup", 1], ["page", 1], ["remove-file", 1], ["sweep", 1], ["webhook", 1]]',1798878865460306,1798878865555147,1798878865555147,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(3,'wrk_3e2bf3a009c8fa94','shop-host',7628,'0.9.0','[["charge", 1], ["cleanup", 1], ["page", 1], ["remove-file", 1], ["sweep", 1], ["webhook", 1]]',1798878865626194,1798878865713575,1798878865713575,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(4,'wrk_6ee8d62f1da390fa','shop-host',7628,'0.9.0','[["charge", 1], ["cleanup", 1], ["page", 1], ["remove-file", 1], ["sweep", 1], ["webhook", 1]]',1798878865781118,1798878865901547,1798878865901547,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(5,'wrk_13f0e3fcea4e0bbf','shop-host',7628,'0.9.0','[["charge", 1], ["cleanup", 1], ["page", 1], ["remove-file", 1], ["sweep", 1], ["webhook", 1]]',1798878865999765,1798878866101390,1798878866101390,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(6,'wrk_e29fb61e8b6fbdd7','shop-host',7834,'0.9.0','[["charge", 1], ["cleanup", 1], ["page", 1], ["remove-file", 1], ["sweep", 1], ["webhook", 1]]',1798878866635076,1798878866823777,1798878866823777,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(7,'wrk_034f726d6ce3394d','shop-host',7834,'0.9.0','[["charge", 1], ["cleanup", 1], ["page", 1], ["remove-file", 1], ["sweep", 1], ["webhook", 1]]',1798878867015786,1798878867073915,1798878867073915,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(8,'wrk_2432d65620266be3','shop-host',7834,'0.9.0','[["charge", 1], ["cleanup", 1], ["page", 1], ["remove-file", 1], ["sweep", 1], ["webhook", 1]]',1798878867187501,1798878867287720,1798878867287720,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(9,'wrk_0b0d70402bcd24c6','shop-host',7834,'0.9.0','[["charge", 1], ["cleanup", 1], ["page", 1], ["remove-file", 1], ["sweep", 1], ["webhook", 1]]',1798878867395793,1798878867470073,1798878867470073,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(10,'wrk_a82889aa9ab292e6','shop-host',7834,'0.9.0','[["charge", 1], ["cleanup", 1], ["page", 1], ["remove-file", 1], ["sweep", 1], ["webhook", 1]]',1798878867551381,1798878867610598,1798878867610598,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(11,'wrk_f095aad1d7c0b8d7','shop-host',8169,'0.9.0','[["charge", 1], ["cleanup", 1], ["page", 1], ["remove-file", 1], ["sweep", 1], ["webhook", 1]]',1798878868648490,1798878868801008,1798878868801008,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(12,'wrk_e4cfe88cd2d32376','shop-host',8251,'0.9.0','[["charge", 1], ["cleanup", 1], ["page", 1], ["remove-file", 1], ["sweep", 1], ["webhook", 1]]',1798878869207093,1798878869359953,1798878869359953,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(13,'wrk_ca8aad9791a9f216','shop-host',8503,'0.9.0','[["charge", 1], ["cleanup", 1], ["page", 1], ["remove-file", 1], ["sweep", 1], ["webhook", 1]]',1798878871758059,1798878872300740,1798878872300740,1,NULL,0,'[]');
INSERT INTO "worker" VALUES(14,'wrk_0ecce3cf2d25579e','shop-host',8715,'0.9.0','[["charge", 1], ["cleanup", 1], ["page", 1], ["remove-file", 1], ["sweep", 1], ["webhook", 1]]',1798878873621967,1798878873963762,1798878873963762,1,NULL,0,'[]');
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
INSERT INTO "worker_minute" VALUES(1798878840000000,1,3,2,0,1,10345);
INSERT INTO "worker_minute" VALUES(1798878840000000,2,3,2,0,1,14784);
INSERT INTO "worker_minute" VALUES(1798878840000000,3,3,2,0,1,2286);
INSERT INTO "worker_minute" VALUES(1798878840000000,4,3,2,0,1,12881);
INSERT INTO "worker_minute" VALUES(1798878840000000,5,3,2,0,1,8965);
INSERT INTO "worker_minute" VALUES(1798878840000000,6,3,2,0,1,17343);
INSERT INTO "worker_minute" VALUES(1798878840000000,7,3,2,0,1,10357);
INSERT INTO "worker_minute" VALUES(1798878840000000,8,3,2,0,1,4892);
INSERT INTO "worker_minute" VALUES(1798878840000000,9,3,2,0,1,6906);
INSERT INTO "worker_minute" VALUES(1798878840000000,10,3,2,0,1,3937);
INSERT INTO "worker_minute" VALUES(1798878840000000,11,4,2,0,2,23558);
INSERT INTO "worker_minute" VALUES(1798878840000000,12,4,2,0,2,10043);
INSERT INTO "worker_minute" VALUES(1798878840000000,13,4,2,0,2,405544);
INSERT INTO "worker_minute" VALUES(1798878840000000,14,4,3,0,1,6252);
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
CREATE INDEX redrive_archive_key_39f0d1a2eda0303b ON redrive_archive_row ((iif(trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'oK+fhl'), 0) - 2) / 6, json_extract(columns, '$.' || hex('path'))) || ']'), 1, 600)), '0. ') GLOB '*{"[rt]e[ax][lt]":*', '*', trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'oK+fhl'), 0) - 2) / 6, json_extract(columns, '$.' || hex('path'))) || ']'), 1, 600)), '0. '))), deleted_from) WHERE iif(trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'oK+fhl'), 0) - 2) / 6, json_extract(columns, '$.' || hex('path'))) || ']'), 1, 600)), '0. ') GLOB '*{"[rt]e[ax][lt]":*', '*', trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'oK+fhl'), 0) - 2) / 6, json_extract(columns, '$.' || hex('path'))) || ']'), 1, 600)), '0. ')) IS NOT NULL;
CREATE INDEX redrive_archive_key_fc949a4dac6b077d ON redrive_archive_row ((iif(trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'pWFFJw'), 0) - 2) / 6, json_extract(columns, '$.' || hex('id'))) || ']'), 1, 600)), '0. ') GLOB '*{"[rt]e[ax][lt]":*', '*', trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'pWFFJw'), 0) - 2) / 6, json_extract(columns, '$.' || hex('id'))) || ']'), 1, 600)), '0. '))), deleted_from) WHERE iif(trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'pWFFJw'), 0) - 2) / 6, json_extract(columns, '$.' || hex('id'))) || ']'), 1, 600)), '0. ') GLOB '*{"[rt]e[ax][lt]":*', '*', trim(lower(substr(json_extract(cells, '$[' || iif(columns GLOB '#*', (nullif(instr(columns, 'pWFFJw'), 0) - 2) / 6, json_extract(columns, '$.' || hex('id'))) || ']'), 1, 600)), '0. ')) IS NOT NULL;
CREATE TRIGGER "redrive_hold_placed_org_id" AFTER INSERT ON "org" BEGIN INSERT INTO redrive_hold_change VALUES (lower(coalesce(NEW."id", '')), 1); END;
CREATE TRIGGER "redrive_hold_changed_org_id" AFTER UPDATE ON "org" BEGIN INSERT INTO redrive_hold_change VALUES (lower(coalesce(NEW."id", '')), 1); END;
COMMIT;
PRAGMA application_id = 0;
PRAGMA user_version = 0;
