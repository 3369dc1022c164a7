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
  excerpt     TEXT, location TEXT, message TEXT,
  PRIMARY KEY (seq, fence)
) STRICT, WITHOUT ROWID;
INSERT INTO "attempt" VALUES(1,1,0,1,1,1798240580836020,1798240580846238,6727,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(2,1,0,1,1,1798240580847976,1798240580854632,4865,'retryable','handler_error',NULL,NULL,1798244180854632,0,0,'ConnectionError','shop.py:22 in sync',NULL);
INSERT INTO "attempt" VALUES(2,2,0,2,2,1798240582095142,1798240582100065,2584,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(3,1,0,1,1,1798240580854632,1798240580861159,2034,'retryable','handler_error',NULL,NULL,NULL,0,0,'KeyError','shop.py:27 in export','''name''');
INSERT INTO "attempt" VALUES(4,1,0,1,1,1798240580861159,1798240580866745,2201,'retryable','handler_error',NULL,NULL,NULL,0,0,'KeyError','shop.py:27 in export','''price''');
INSERT INTO "attempt" VALUES(6,1,0,1,2,1798240582080487,1798240582095142,10595,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(7,1,0,1,3,1798240583354695,1798240583372145,12547,'delivered','ok',204,NULL,NULL,0,0,NULL,NULL,NULL);
INSERT INTO "attempt" VALUES(8,1,0,1,4,1798240586219993,1798240586328889,105182,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL);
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
INSERT INTO "audit" VALUES(1,1798240581308673,'ann','deliveries.retried','dlv_420zmphh15pv5fv4aq6h5frtnb','recovered',NULL,'{"deliveries": 1, "selection": {"error": "ConnectionError", "handler": "sync"}, "rate": "10/s"}',X'8126D4B7EC5C7CA9324EE9E002EFCBCCD6724202F83F1FC14999340E9A8DD641','admin','cli');
INSERT INTO "audit" VALUES(2,1798240581427125,'bob','dead.discard_approved','1e25aff3d3941b9fef572d5beb31b657d24827f877f2e1d1ef28ef6cd3b332ce','checked',NULL,'{"dead_letters": 2, "approver": "bob", "asked": {"error": "KeyError", "state": "open", "generations": 3}}',X'5EB77EB61D9A60442E925E6E6C477FF838282F2BE680A6023F5E74109299C831','admin','cli');
INSERT INTO "audit" VALUES(3,1798240581568516,'ann','dead.discarded','dead letters','obsolete',NULL,'{"dead_letters": 2, "asked": {"error": "KeyError", "state": "open", "generations": 3}}',X'B8F5655344EBF18A0681C38B6D65587B42DC19A4E19EEE388CA50A5C12835458','admin','cli');
INSERT INTO "audit" VALUES(4,1798240581651756,'ann','schedule.removed','schedule report','unused','{"handler": "report", "timing": "0 0 1 1 *"}','{"skipped": 0}',X'AFFBDC152A2F50C4346EF4F22DE4AC00FA3C3DF0F0E18F2EC53F8684CFA10C23','admin','cli');
INSERT INTO "audit" VALUES(5,1798240581776109,'ann','destination.add','dst_322tpsfm4tz4tqyv9ett4c86rb',NULL,NULL,'{"url": "http://127.0.0.1:30100/...", "event_types": ["order.*"], "allow_http": true}',X'79F555A3FE924D93A9581CCF2E581E349E94AA2B62C06A3008997DC5B92A4064','admin','cli');
INSERT INTO "audit" VALUES(6,1798240582215832,'ann','redrive.plan','rdr_5n5g8m314sfnpaceys5d25j182','restored',NULL,'{"digest": "bef872510d291aa93898a49b9aef4e645d80c5d898ef536f0ae3af0a31752209", "selected": 1, "rate": "10/s", "canary": 20}',X'679A9043964791A9A0F807D26FFA7D6BA4B5C49C2F00C6C6DE97C63752BFC150','admin','cli');
INSERT INTO "audit" VALUES(7,1798240582215832,'ann','redrive.start','rdr_5n5g8m314sfnpaceys5d25j182','restored',NULL,'{"digest": "bef872510d291aa93898a49b9aef4e645d80c5d898ef536f0ae3af0a31752209", "rate": "10/s"}',X'927897E1271B2909A79176951A13014618645C8761FA016A70C8D3171B5C0A21','admin','cli');
INSERT INTO "audit" VALUES(8,1798240584993444,'redrive','redrive.done','rdr_5n5g8m314sfnpaceys5d25j182',NULL,NULL,'{"digest": "bef872510d291aa93898a49b9aef4e645d80c5d898ef536f0ae3af0a31752209", "selected": 1, "skipped": 0, "delivered": 1, "failed": 0}',X'95C0F7A30A8143719B1BBCEBF6E898F22BC2D76733B128D911C108152697A2AE',NULL,NULL);
INSERT INTO "audit" VALUES(9,1798240585474091,'ann','destination.remove','dst_322tpsfm4tz4tqyv9ett4c86rb','closed','{"name": "orders"}','{"name": "orders~removed"}',X'B74EF93DBDB64BE62FE4338497A5D4E3E99BA363FE681AF8D6A1FAA8D8013B0F','admin','cli');
INSERT INTO "audit" VALUES(10,1798240585852950,'ann','sweep.run','sweep notes:2026-01-01T00:00Z',NULL,NULL,NULL,X'61A2ABCDF17C31234BF91CB92A09A521B9DBC5B933E7A1BD402672671567B4E0','admin','cli');
INSERT INTO "audit" VALUES(11,1798240586046615,'ann','sweep.confirmed','sweep notes:2026-01-01T00:00Z','expected',NULL,'{"note": 2000}',X'FCAAD9DFCE87FF02A217E5CEFBCE10E3512F5C90DADFA62C9BC54ADB8A5AFBD7','admin','cli');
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
INSERT INTO "clock" VALUES(1,1798240586340609);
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
INSERT INTO "dead_letter" VALUES(1,3,0,'discarded','export','default',NULL,'','attempts_exhausted','handler_error',1,1798240580854632,1798240580861159,1,8571161615956054111,1798240580861159);
INSERT INTO "dead_letter" VALUES(2,4,0,'discarded','export','default',NULL,'','attempts_exhausted','handler_error',1,1798240580861159,1798240580866745,1,8571161615956054111,1798240580866745);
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
INSERT INTO "delivery" VALUES(1,X'16E82DF231EBE4BCCFBACC41D2965C29','total','default',NULL,'','basket',NULL,X'7B22707269636573223A5B22392E3530222C22302E3235225D7D','application/json',1,7880047832668983803,24,1798413380625029,1798240580625029,1798240580625029,0,NULL,NULL);
INSERT INTO "delivery" VALUES(2,X'8207E968C425B6CAFD9157344AFC6AAB','sync','default',NULL,'','7',NULL,X'7B22637573746F6D6572223A377D','application/json',1,8650037798731186029,24,1798413380631037,1798240580631037,1798240580631037,0,NULL,NULL);
INSERT INTO "delivery" VALUES(3,X'7C7FD95C1F6F1E2F92C8E5245E4D37DB','export','default',NULL,'','name',NULL,X'7B22636F6C756D6E223A226E616D65227D','application/json',1,8571161615956054111,1,1798413380633174,1798240580633174,1798240580633174,0,NULL,NULL);
INSERT INTO "delivery" VALUES(4,X'2479FF0B7A0A3B8290EE223015B863BA','export','default',NULL,'','price',NULL,X'7B22636F6C756D6E223A227072696365227D','application/json',1,8571161615956054111,1,1798413380636254,1798240580636254,1798240580636254,0,NULL,NULL);
INSERT INTO "delivery" VALUES(5,X'173801DE73720829757471E0CDC29FC9','sync','default',NULL,'','8',NULL,X'7B22637573746F6D6572223A387D','application/json',1,8650037798731186029,24,1798413980638675,1798240580638675,1798241180638675,0,NULL,'keep');
INSERT INTO "delivery" VALUES(6,X'FD1AE78F989E8C2E6199A46292E4FA7B','webhook','default',NULL,'dst_322tpsfm4tz4tqyv9ett4c86rb','A-1',1,NULL,'application/json',1,2973221980644504153,24,1798845381959994,1798240581959994,1798240581959994,0,NULL,NULL);
INSERT INTO "delivery" VALUES(7,X'273C77BCC7821166F635C6636EE2C4C6','webhook','default',NULL,'dst_322tpsfm4tz4tqyv9ett4c86rb','A-1',1,NULL,'application/json',1,6933788577945102183,3,1798845382219384,1798240582219384,1798240582219384,0,NULL,NULL);
INSERT INTO "delivery" VALUES(8,X'5E4E57FBB386FDD9556C7A772B881EDD','cleanup','acme',NULL,'notes','notes:2026-01-01T00:00Z/1',NULL,X'7B22706F6C696379223A226E6F746573222C227377656570223A226E6F7465733A323032362D30312D30315430303A30305A227D','application/json',1,1454729716378184076,24,1829776586079388,1798240586079388,1798240586079388,0,NULL,NULL);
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
INSERT INTO "delivery_state" VALUES(1,7759063458670484750,6842512290909638783,0,2,2,0,0,1,24,1798413380625029,1798240580625029,1,NULL,NULL,NULL,0,0,0,0,'ok',8299761310105762572,0);
INSERT INTO "delivery_state" VALUES(2,8530803558831969686,2118168152532561745,1,2,2,0,0,2,24,1798413380631037,1798240581308673,2,NULL,NULL,NULL,0,0,0,0,'ok',8299761310105762572,0);
INSERT INTO "delivery_state" VALUES(3,4537325336175002378,2419645386215604514,0,2,4,0,0,1,1,1798413380633174,1798240580633174,1,NULL,NULL,NULL,0,0,1,0,'handler_error',8299761310105762572,0);
INSERT INTO "delivery_state" VALUES(4,4537325336175002378,2419645386215604514,0,2,4,0,0,1,1,1798413380636254,1798240580636254,1,NULL,NULL,NULL,0,0,1,0,'handler_error',8299761310105762572,0);
INSERT INTO "delivery_state" VALUES(5,8530803558831969686,2118168152532561745,0,2,0,0,0,0,24,1798413980638675,1798241180638675,0,NULL,NULL,NULL,0,0,0,0,NULL,8299761310105762572,1);
INSERT INTO "delivery_state" VALUES(6,6719790070643480654,1216721637319082277,0,2,2,0,0,1,24,1798845381959994,1798240581959994,1,NULL,NULL,NULL,0,0,0,0,'ok',8299761310105762572,0);
INSERT INTO "delivery_state" VALUES(7,6719790070643480654,1216721637319082277,0,3,2,0,0,1,3,1798845382219384,1798240582219384,1,NULL,NULL,NULL,0,0,0,0,'ok',8299761310105762572,0);
INSERT INTO "delivery_state" VALUES(8,4226838477263479677,2860931632174279759,0,2,2,0,0,1,24,1829776586079388,1798240586079388,1,NULL,NULL,NULL,0,0,0,0,'ok',7319285871356808177,0);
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
INSERT INTO "destination" VALUES('dst_322tpsfm4tz4tqyv9ett4c86rb','default','orders~removed',NULL,'http://127.0.0.1:30100/',0,'{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}',1798240585474091,'closed',1798240581776109,1798240585474091,NULL,NULL,NULL,NULL);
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
INSERT INTO "event" VALUES(1,X'A2C0E5330B7A1609BA44102ABA9EDBDE','A-1','order.paid','default',NULL,'application/json',X'7B226F72646572223A2022412D31227D',X'069A3CC3FFBB374CE85181A27700AE1A09AC50EDCC4C137F191E195FC9DD33B9',1,NULL,1798240581959994,1,NULL);
CREATE TABLE event_schema (
  event_type TEXT    NOT NULL PRIMARY KEY,
  schema     TEXT    NOT NULL,
  updated_at INTEGER NOT NULL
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
) STRICT;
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
CREATE TABLE idempotent_handler (
  handler      TEXT    NOT NULL PRIMARY KEY,
  first_worker INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO "idempotent_handler" VALUES('sync',1);
CREATE TABLE identity (
  seq          INTEGER NOT NULL PRIMARY KEY,
  delivery_id  BLOB    NOT NULL UNIQUE CHECK (length(delivery_id) = 16),
  payload_hash BLOB    NOT NULL,
  first_seen   INTEGER NOT NULL
, purged_at INTEGER) STRICT;
INSERT INTO "identity" VALUES(1,X'16E82DF231EBE4BCCFBACC41D2965C29',X'3C6F291085581F729CB6FD3EFAEB322E5A0FB00D06E7C425A90829EFCF49916F',1798240580625029,NULL);
INSERT INTO "identity" VALUES(2,X'8207E968C425B6CAFD9157344AFC6AAB',X'4DE64B903F76C6026D32D9868E8A79FE86E8DDC57A8CC207C905730930B00A82',1798240580631037,NULL);
INSERT INTO "identity" VALUES(3,X'7C7FD95C1F6F1E2F92C8E5245E4D37DB',X'5E1C5188D640A3816EB8BA9EA787BED0D37E500E93AEBB81D9FFBE266E99E124',1798240580633174,NULL);
INSERT INTO "identity" VALUES(4,X'2479FF0B7A0A3B8290EE223015B863BA',X'7EF7A5B647D361F4B422CF48F3D397F23D9E311FDD0532993F8A7B95CF3DF2A8',1798240580636254,NULL);
INSERT INTO "identity" VALUES(5,X'173801DE73720829757471E0CDC29FC9',X'A5A96038CCB5A5054817D6FDF9001756EDA398614D5B878B9A1CCEE50005EB53',1798240580638675,NULL);
INSERT INTO "identity" VALUES(6,X'FD1AE78F989E8C2E6199A46292E4FA7B',X'069A3CC3FFBB374CE85181A27700AE1A09AC50EDCC4C137F191E195FC9DD33B9',1798240581959994,NULL);
INSERT INTO "identity" VALUES(7,X'273C77BCC7821166F635C6636EE2C4C6',X'069A3CC3FFBB374CE85181A27700AE1A09AC50EDCC4C137F191E195FC9DD33B9',1798240582219384,NULL);
INSERT INTO "identity" VALUES(8,X'5E4E57FBB386FDD9556C7A772B881EDD',X'DFCFD02DD04A3A4C37B24B334EE0F4FE1ABF0B4FA8C423A9CD83FAC1114851BE',1798240586079388,NULL);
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
CREATE TABLE job_progress (
  seq      INTEGER NOT NULL PRIMARY KEY,
  fence    INTEGER NOT NULL,
  revision INTEGER NOT NULL,  -- orders the reports of one attempt
  done     INTEGER NOT NULL,
  total    INTEGER,
  message  TEXT    NOT NULL
) STRICT;
INSERT INTO "job_progress" VALUES(1,1,0,1,2,'adding prices');
CREATE TABLE job_result (
  seq     INTEGER NOT NULL PRIMARY KEY,
  value   TEXT,  -- JSON
  omitted TEXT,  -- why the value could not be stored
  CHECK ((value IS NULL) <> (omitted IS NULL))
) STRICT;
INSERT INTO "job_result" VALUES(1,'"9.75"',NULL);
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
INSERT INTO "ledger" VALUES(1,'development',1798240580526909,2913666208710735889);
CREATE TABLE maintenance (
  job    TEXT    NOT NULL PRIMARY KEY,
  ran_at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE note (id INTEGER PRIMARY KEY, tenant_id TEXT, created_at TIMESTAMP NOT NULL);
CREATE TABLE operator_token (
  operator_token INTEGER NOT NULL PRIMARY KEY,
  token_id   TEXT    NOT NULL UNIQUE,        -- tok_...
  kind       TEXT    NOT NULL CHECK (kind IN ('token', 'link', 'session')),
  digest     BLOB    NOT NULL UNIQUE,        -- SHA-256 of the secret
  actor      TEXT    NOT NULL,
  role       TEXT    NOT NULL CHECK (role IN ('viewer', 'operator', 'approver', 'admin')),
  tenants    TEXT,                           -- JSON; null: all
  created_at INTEGER NOT NULL,
  created_by TEXT    NOT NULL,
  expires_at INTEGER NOT NULL,
  parent     INTEGER,                        -- of a session: the token that it began with
  ended_at   INTEGER,                        -- revoked, used up, or signed out
  ended_by   TEXT
, event_types TEXT) STRICT;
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
INSERT INTO "pending_key" VALUES(X'0111DD977B2F4776436C85743D491DCD',5,'[]',1798240580638675);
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
INSERT INTO "policy" VALUES(2973221980644504153,'{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(6933788577945102183,'{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":604800000000,"max_attempts":3,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(7880047832668983803,'{"base":1000000,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":172800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(8571161615956054111,'{"base":1000000,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":172800000000,"max_attempts":1,"on_unknown":"retry","retry_after_cap":86400000000}');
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
INSERT INTO "redrive" VALUES(1,'rdr_5n5g8m314sfnpaceys5d25j182','done',1798240582212202,1798247782212202,'ann','restored','{"destination": "orders", "since": 1798236982186317, "backfill": false, "resend": true}','{"groups": [{"destination": "dst_322tpsfm4tz4tqyv9ett4c86rb", "category": "order.paid", "matches": 1, "left_out": 0, "again": 1, "in_doubt": 0, "recognised": false}], "left_out": {}, "tenants": ["default"], "oldest_at": "2026-12-25T23:16:21.959994Z", "newest_at": "2026-12-25T23:16:21.959994Z", "sample": [], "digest": "bef872510d291aa93898a49b9aef4e645d80c5d898ef536f0ae3af0a31752209", "evidence": [], "causes": [], "destinations": ["orders"], "event_types": ["order.paid"], "returning": 0, "applied": [], "ambiguities": {}, "selected": 1, "in_doubt": 0, "died": []}','bef872510d291aa93898a49b9aef4e645d80c5d898ef536f0ae3af0a31752209',1,3,20,5,'10/s',100000000,0,NULL,NULL,NULL,NULL,1798240582215832,'ann','10/s',100000000,1798240582319384000,1,1,0,1,0,0,0,0,NULL,NULL,NULL,1798240584993444);
CREATE TABLE redrive_hold_change (
	tenant TEXT NOT NULL, 
	changes BIGINT NOT NULL
);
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
INSERT INTO "redrive_item" VALUES(1,1,7,0,'delivered',NULL,1798240584993444,'evt_52r3jk62vt2r4vmh0g5ax9xpyy','dst_322tpsfm4tz4tqyv9ett4c86rb','dlv_7x3bkrz64yhgq636d4ca9e9ykv');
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
INSERT INTO "redrive_partition" VALUES('dlv_2y9sbzqcw6zqcnav3tewnrg7px','notes:2026-01-01T00:00Z',1,0,'acme','{"tenant": "acme", "after": null, "upto": null, "as_of": 1767225600000000}',1,NULL,2,2000,0,0,0,'6ab804d6890ebc8a7504b9bdab027829beaf814e95f7c5f12d3be4153d8d6467','done',NULL,1798240586245099,1798240586311104,NULL,46945,'07f32492fe60',NULL);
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
INSERT INTO "redrive_receipt" VALUES('notes:2026-01-01T00:00Z',1,1,1798240586245099,'07f32492fe60',NULL,1751155200000000,1000,0,'9899127ffbf732547a5c346379993b935a211ed525fb98c088539e44c3af8780','c4fe181b922bcaafaea9c1342ef95796e2a4e28d16a87de33adae706137abab8');
INSERT INTO "redrive_receipt" VALUES('notes:2026-01-01T00:00Z',1,2,1798240586290802,'07f32492fe60',NULL,1751155200000000,1000,0,'e0e004e152f7270ff7e335d0182bb1998512b9ecaeb8d810390a09f8c0d7de86','6ab804d6890ebc8a7504b9bdab027829beaf814e95f7c5f12d3be4153d8d6467');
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
INSERT INTO "redrive_sweep" VALUES('notes:2026-01-01T00:00Z','notes','07f32492fe60','note id tenant_id created_at -',1767225600000000,1751155200000000,1751155200000000,'b9a0e442c97aa50ff3ed329480419a11',1798240585856446,'["acme", null]',1,1,1798240586083893,NULL,NULL,NULL);
CREATE TABLE rejection (
  code  TEXT    NOT NULL PRIMARY KEY,      -- the error's code
  count INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO "rejection" VALUES('repeat_duplicate',2);
CREATE TABLE repeat (
  seq      INTEGER NOT NULL,
  number   INTEGER NOT NULL,
  at       INTEGER NOT NULL,
  decided  TEXT    NOT NULL CHECK (decided IN ('duplicate', 'conflict')),
  path     TEXT    NOT NULL,
  producer TEXT    NOT NULL,
  PRIMARY KEY (seq, number)
) STRICT, WITHOUT ROWID;
INSERT INTO "repeat" VALUES(1,1,1798240580968744,'duplicate','library','shop-host:29431');
INSERT INTO "repeat" VALUES(5,1,1798240580641628,'duplicate','library','shop-host:29415');
CREATE TABLE repeat_count (
  seq        INTEGER NOT NULL PRIMARY KEY,
  duplicates INTEGER NOT NULL DEFAULT 0,
  conflicts  INTEGER NOT NULL DEFAULT 0
) STRICT;
INSERT INTO "repeat_count" VALUES(1,1,0);
INSERT INTO "repeat_count" VALUES(5,1,0);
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
INSERT INTO "schema_migration" VALUES(1,'ledger','1824621a45ca1b823b483d23ee67c330a32390f8784c2f60917694f881c13484',0,1798240580526909);
INSERT INTO "schema_migration" VALUES(2,'retention','dfe10af2fdf420a7df1e9c2922c575c1b3b7f41b42dff7afaa1bda0247f91ea9',0,1798240580526909);
INSERT INTO "schema_migration" VALUES(3,'gates','27660d8ebc93106b7b3b558d2001c7fb1e97b5b5962a648a20c61dd38ca1fe10',0,1798240580526909);
INSERT INTO "schema_migration" VALUES(4,'maintenance','20208d21c3e73a3a99c45962cfda0f834ebfbe6b783aed910e4686f2131c2b4e',0,1798240580526909);
INSERT INTO "schema_migration" VALUES(5,'audit','8ae296671483002b70b66031ff34512ec1548d767311330ace98b0071cf8ffff',0,1798240580526909);
INSERT INTO "schema_migration" VALUES(6,'redrives','92c756fe9742ad26c580bfc400146d04862cdc0a8a057db107e7aff56b64f20f',0,1798240580526909);
INSERT INTO "schema_migration" VALUES(7,'schedules','ed55a12ac5c183635f13609180fc96c782a3886784b1453302868ee3aec0898c',0,1798240580526909);
INSERT INTO "schema_migration" VALUES(8,'counters','0bcc9352be3e358ca80051f567efe5876c1485227a311f61d12dc9b27a686ef3',0,1798240580526909);
INSERT INTO "schema_migration" VALUES(9,'access','979d4faed614f1ae7b351838c1f461cfbe315e89a3d6947e24f41cb7541a5ca6',0,1798240580526909);
INSERT INTO "schema_migration" VALUES(10,'app_version','da1023e09ec1287eb3a80884a030e83337987f0ca1761199e4f33dc9a457d2e0',0,1798240580526909);
INSERT INTO "schema_migration" VALUES(11,'event_types','223586946c1449d10b77535a87d7cee5316f9774cd0049319b81b23f4517cd06',0,1798240580526909);
INSERT INTO "schema_migration" VALUES(12,'redrive_reasons','05a11430d278eb9e28e5359564ce6f7972ab814b098f0b7c516e3fb89c4d202f',0,1798240580526909);
INSERT INTO "schema_migration" VALUES(13,'foreign_letters','7c6f39513d7f1800ce5166f9da750e14d5d083725f4b2dccae21d437999b12a2',0,1798240580526909);
INSERT INTO "schema_migration" VALUES(14,'error_details','88a8cfc796e988791239c41b6bc98cccf0bc18e22082e74679b0371fc9a4352e',0,1798240580526909);
INSERT INTO "schema_migration" VALUES(15,'resends','41435476be5b213bd455f3a8e7013acdf9061e1effeea28a6c4dd469d257f965',0,1798240580526909);
INSERT INTO "schema_migration" VALUES(16,'pending_keys','706995378e3fa9280cdb88572abc2657f399a116c90f2239a06370c0826ad941',0,1798240580526909);
INSERT INTO "schema_migration" VALUES(17,'job_results','b319596ac16612a1a89812357117a8a62665f8d7b162a359d7ac4ce7db2bd824',0,1798240580526909);
CREATE TABLE subscription (
  destination_id TEXT NOT NULL,
  filter         TEXT NOT NULL,
  PRIMARY KEY (destination_id, filter)
) STRICT, WITHOUT ROWID;
INSERT INTO "subscription" VALUES('dst_322tpsfm4tz4tqyv9ett4c86rb','redrive.removed.dst_322tpsfm4tz4tqyv9ett4c86rb');
CREATE TABLE tenant_minute (
  minute    INTEGER NOT NULL,               -- its beginning, microseconds
  worker    INTEGER NOT NULL,
  tenant    TEXT    NOT NULL,
  served    INTEGER NOT NULL,
  dwell     INTEGER NOT NULL,               -- microseconds from due to reserved, in all
  dwell_max INTEGER NOT NULL,
  PRIMARY KEY (minute, worker, tenant)
) STRICT, WITHOUT ROWID;
INSERT INTO "tenant_minute" VALUES(1798240560000000,1,'default',4,874293,224905);
INSERT INTO "tenant_minute" VALUES(1798240560000000,2,'default',2,906962,786469);
INSERT INTO "tenant_minute" VALUES(1798240560000000,3,'default',1,1135311,1135311);
INSERT INTO "tenant_minute" VALUES(1798240560000000,4,'acme',1,140605,140605);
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
INSERT INTO "transition" VALUES(1,2,1798240581308673,'rescheduled',0,1,NULL,'ann','recovered',1798240581308673);
INSERT INTO "transition" VALUES(2,3,1798240581568516,'discarded',0,1,NULL,'ann','obsolete',NULL);
INSERT INTO "transition" VALUES(3,4,1798240581568516,'discarded',0,1,NULL,'ann','obsolete',NULL);
INSERT INTO "transition" VALUES(4,7,1798240582219384,'resend',0,0,'rdr_5n5g8m314sfnpaceys5d25j182','ann','restored',NULL);
INSERT INTO "transition" VALUES(5,7,1798240582219384,'copy_of',0,0,'dlv_7x3bkrz64yhgq636d4ca9e9ykv',NULL,NULL,NULL);
INSERT INTO "transition" VALUES(6,6,1798240582219384,'resent',0,1,'dlv_177hvvshw225kfcde6cdqe5h66','ann','restored',NULL);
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
INSERT INTO "work_counter" VALUES('attempts','cleanup','notes','delivered ok',4,1,1798240586336999);
INSERT INTO "work_counter" VALUES('attempts','export','','retryable handler_error',1,2,1798240580889355);
INSERT INTO "work_counter" VALUES('attempts','sync','','delivered ok',2,1,1798240582105222);
INSERT INTO "work_counter" VALUES('attempts','sync','','retryable handler_error',1,1,1798240580889355);
INSERT INTO "work_counter" VALUES('attempts','total','','delivered ok',1,1,1798240580889355);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_322tpsfm4tz4tqyv9ett4c86rb','delivered ok',2,1,1798240582105222);
INSERT INTO "work_counter" VALUES('attempts','webhook','dst_322tpsfm4tz4tqyv9ett4c86rb','delivered ok',3,1,1798240583950963);
INSERT INTO "work_counter" VALUES('completion','cleanup','','1',4,1,1798240586336999);
INSERT INTO "work_counter" VALUES('completion','cleanup','','sum',4,245787,1798240586336999);
INSERT INTO "work_counter" VALUES('completion','sync','','5',2,1,1798240582105222);
INSERT INTO "work_counter" VALUES('completion','sync','','sum',2,1466689,1798240582105222);
INSERT INTO "work_counter" VALUES('completion','total','','1',1,1,1798240580889355);
INSERT INTO "work_counter" VALUES('completion','total','','sum',1,217718,1798240580889355);
INSERT INTO "work_counter" VALUES('completion','webhook','','1',2,1,1798240582105222);
INSERT INTO "work_counter" VALUES('completion','webhook','','5',3,1,1798240583950963);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',2,131088,1798240582105222);
INSERT INTO "work_counter" VALUES('completion','webhook','','sum',3,1147858,1798240583950963);
INSERT INTO "work_counter" VALUES('deaths','','','',0,2,1798240580866745);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','0.25',4,1,1798240586336999);
INSERT INTO "work_counter" VALUES('duration','cleanup','notes','sum',4,105182,1798240586336999);
INSERT INTO "work_counter" VALUES('duration','export','','0.05',1,2,1798240580889355);
INSERT INTO "work_counter" VALUES('duration','export','','sum',1,4235,1798240580889355);
INSERT INTO "work_counter" VALUES('duration','sync','','0.05',1,1,1798240580889355);
INSERT INTO "work_counter" VALUES('duration','sync','','0.05',2,1,1798240582105222);
INSERT INTO "work_counter" VALUES('duration','sync','','sum',1,4865,1798240580889355);
INSERT INTO "work_counter" VALUES('duration','sync','','sum',2,2584,1798240582105222);
INSERT INTO "work_counter" VALUES('duration','total','','0.05',1,1,1798240580889355);
INSERT INTO "work_counter" VALUES('duration','total','','sum',1,6727,1798240580889355);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_322tpsfm4tz4tqyv9ett4c86rb','0.05',2,1,1798240582105222);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_322tpsfm4tz4tqyv9ett4c86rb','0.05',3,1,1798240583950963);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_322tpsfm4tz4tqyv9ett4c86rb','sum',2,10595,1798240582105222);
INSERT INTO "work_counter" VALUES('duration','webhook','dst_322tpsfm4tz4tqyv9ett4c86rb','sum',3,12547,1798240583950963);
INSERT INTO "work_counter" VALUES('receiver_duplicates','cleanup','notes','',4,0,1798240586336999);
INSERT INTO "work_counter" VALUES('receiver_duplicates','export','','',1,0,1798240580889355);
INSERT INTO "work_counter" VALUES('receiver_duplicates','sync','','',1,0,1798240580889355);
INSERT INTO "work_counter" VALUES('receiver_duplicates','total','','',1,0,1798240580889355);
INSERT INTO "work_counter" VALUES('receiver_duplicates','webhook','dst_322tpsfm4tz4tqyv9ett4c86rb','',2,0,1798240582105222);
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
, slots INTEGER NOT NULL DEFAULT 0, app_version TEXT) STRICT;
INSERT INTO "worker" VALUES(1,'wrk_e4c3cc29a2defd52','shop-host',29417,'0.5.0','[["cleanup", 1], ["export", 1], ["report", 1], ["sweep", 1], ["sync", 1], ["total", 1], ["webhook", 1]]',1798240580829568,1798240580891808,1798240580891808,1,NULL);
INSERT INTO "worker" VALUES(2,'wrk_0f7fd6f343a61ecc','shop-host',29463,'0.5.0','[["cleanup", 1], ["export", 1], ["sweep", 1], ["sync", 1], ["total", 1], ["webhook", 1]]',1798240582077450,1798240582108091,1798240582108091,1,NULL);
INSERT INTO "worker" VALUES(3,'wrk_a79fbd7864bfdac0','shop-host',29496,'0.5.0','[["cleanup", 1], ["export", 1], ["sweep", 1], ["sync", 1], ["total", 1], ["webhook", 1]]',1798240583350494,1798240585374932,1798240585374932,1,NULL);
INSERT INTO "worker" VALUES(4,'wrk_6cbb716c42ed8def','shop-host',29525,'0.5.0','[["cleanup", 1], ["export", 1], ["sweep", 1], ["sync", 1], ["total", 1], ["webhook", 1]]',1798240586216839,1798240586340609,1798240586340609,1,NULL);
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
INSERT INTO "worker_minute" VALUES(1798240560000000,1,6,2,0,4,15827);
INSERT INTO "worker_minute" VALUES(1798240560000000,2,3,1,0,2,13179);
INSERT INTO "worker_minute" VALUES(1798240560000000,3,2,1,0,1,12547);
INSERT INTO "worker_minute" VALUES(1798240560000000,4,2,1,0,1,105182);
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
CREATE TRIGGER redrive_no_delete BEFORE DELETE ON redrive
BEGIN SELECT RAISE(ABORT, 'redrive: a redrive is kept'); END;
CREATE TRIGGER redrive_item_frozen BEFORE INSERT ON redrive_item
WHEN (SELECT state FROM redrive WHERE redrive = NEW.redrive) IS NOT 'freezing'
BEGIN SELECT RAISE(ABORT, 'redrive: what was planned does not change'); END;
CREATE TRIGGER redrive_item_no_delete BEFORE DELETE ON redrive_item
BEGIN SELECT RAISE(ABORT, 'redrive: an item is kept'); END;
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
CREATE INDEX note_age ON note (tenant_id, created_at, id);
CREATE INDEX redrive_hold_change_tenant ON redrive_hold_change (tenant, changes);
COMMIT;
PRAGMA application_id = 1919185526;
PRAGMA user_version = 17;
