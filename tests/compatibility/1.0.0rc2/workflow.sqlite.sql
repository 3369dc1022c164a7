BEGIN TRANSACTION;
CREATE TABLE alert_group (
  name       TEXT NOT NULL PRIMARY KEY,
  notice     TEXT,                            -- JSON: the alert's latest notice
  notice_seq INTEGER,                         -- the job that sends it
  tracker    TEXT                             -- JSON: see alerts/store.py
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
INSERT INTO "attempt" VALUES(1,1,0,1,1,1798761600000000,1798761600000000,78535,'delivered','ok',NULL,NULL,NULL,0,0,NULL,NULL,NULL,NULL);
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
CREATE TABLE celery_state (
  state      INTEGER NOT NULL PRIMARY KEY,
  id         BLOB    NOT NULL,  -- derived from the ID of a task or group
  kind       TEXT    NOT NULL,
  part       TEXT    NOT NULL,
  tenant     TEXT    NOT NULL,
  seq        INTEGER,           -- the job with which the row is erased and deleted, or null if it expires by its age
  status     TEXT    NOT NULL,
  value      TEXT,
  updated_at INTEGER NOT NULL,
  UNIQUE (id, kind, part)
) STRICT;
INSERT INTO "celery_state" VALUES(1,X'C2309B108ABF2A0BF1D8A7CAF6DEDB56','chord','','default',NULL,'open','{"size": 2, "added": 0, "returned": 1, "failed": 0, "revoked": 0}',1798761600000000);
INSERT INTO "celery_state" VALUES(2,X'C2309B108ABF2A0BF1D8A7CAF6DEDB56','part','d8fcd7f8-d4ce-4a8b-b411-4d308613f344','default',NULL,'SUCCESS','[0, 20]',1798761600000000);
CREATE TABLE dead_job_feed (
  destination     TEXT    NOT NULL PRIMARY KEY,
  subscribed_at   INTEGER NOT NULL,
  announced_until INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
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
INSERT INTO "delivery" VALUES(1,X'62FFE7BD7CA8BFE4897289E821CC7F86','price','default',NULL,'','d8fcd7f8-d4ce-4a8b-b411-4d308613f344',NULL,X'7B2261726773223A5B32305D2C226B7761726773223A7B7D2C22776F726B666C6F77223A7B2263686F7264223A7B227461736B223A2263656C6572792E636861696E222C2261726773223A5B5D2C226B7761726773223A7B227461736B73223A5B7B227461736B223A22746F74616C222C2261726773223A5B5D2C226B7761726773223A7B7D2C226F7074696F6E73223A7B227461736B5F6964223A2261316465306234652D373432302D343737352D616239382D386432613136653231636363222C227265706C795F746F223A2236383732346433632D663062612D336562622D393535612D373932336661643061333831227D2C227375627461736B5F74797065223A6E756C6C2C22696D6D757461626C65223A66616C73657D2C7B227461736B223A226C6162656C222C2261726773223A5B5D2C226B7761726773223A7B7D2C226F7074696F6E73223A7B227461736B5F6964223A226F726465722D37222C227265706C795F746F223A2236383732346433632D663062612D336562622D393535612D373932336661643061333831222C2267726F75705F6964223A2233373532323163332D393465652D343166382D613830322D333234643661616238353165227D2C227375627461736B5F74797065223A6E756C6C2C22696D6D757461626C65223A66616C73657D5D7D2C226F7074696F6E73223A7B227461736B5F6964223A226F726465722D37227D2C227375627461736B5F74797065223A22636861696E222C22696D6D757461626C65223A66616C73657D7D2C2268656164657273223A7B226C616E67223A227079222C227461736B223A227072696365222C226964223A2264386663643766382D643463652D346138622D623431312D346433303836313366333434222C22736861646F77223A6E756C6C2C22657461223A6E756C6C2C2265787069726573223A6E756C6C2C2267726F7570223A2233373532323163332D393465652D343166382D613830322D333234643661616238353165222C2267726F75705F696E646578223A302C2272657472696573223A302C2274696D656C696D6974223A5B6E756C6C2C6E756C6C5D2C22726F6F745F6964223A2264386663643766382D643463652D346138622D623431312D346433303836313366333434222C22706172656E745F6964223A6E756C6C2C226172677372657072223A222832302C29222C226B776172677372657072223A227B7D222C226F726967696E223A2267656E313134374073686F702D686F7374222C2269676E6F72655F726573756C74223A66616C73652C227265706C616365645F7461736B5F6E657374696E67223A302C227374616D7065645F68656164657273223A6E756C6C2C227374616D7073223A7B7D7D2C2270726F70657274696573223A7B22636F7272656C6174696F6E5F6964223A2264386663643766382D643463652D346138622D623431312D346433303836313366333434222C227265706C795F746F223A2236383732346433632D663062612D336562622D393535612D373932336661643061333831222C2264656C69766572795F6D6F6465223A322C2264656C69766572795F696E666F223A7B2265786368616E6765223A22222C22726F7574696E675F6B6579223A2263656C657279227D2C227072696F72697479223A307D2C2273656E745F6174223A313739393536363730323138383439357D','application/json',1,5535122646471318045,100,1801353600000000,1798761600000000,1798761600000000,0,NULL,NULL);
INSERT INTO "delivery" VALUES(2,X'1A97DB6886B91182250C0BE063BFFE58','price','default',NULL,'','386fca85-f764-41b0-88da-2781d0be34f5',NULL,X'7B2261726773223A5B32325D2C226B7761726773223A7B7D2C22776F726B666C6F77223A7B2263686F7264223A7B227461736B223A2263656C6572792E636861696E222C2261726773223A5B5D2C226B7761726773223A7B227461736B73223A5B7B227461736B223A22746F74616C222C2261726773223A5B5D2C226B7761726773223A7B7D2C226F7074696F6E73223A7B227461736B5F6964223A2261316465306234652D373432302D343737352D616239382D386432613136653231636363222C227265706C795F746F223A2236383732346433632D663062612D336562622D393535612D373932336661643061333831227D2C227375627461736B5F74797065223A6E756C6C2C22696D6D757461626C65223A66616C73657D2C7B227461736B223A226C6162656C222C2261726773223A5B5D2C226B7761726773223A7B7D2C226F7074696F6E73223A7B227461736B5F6964223A226F726465722D37222C227265706C795F746F223A2236383732346433632D663062612D336562622D393535612D373932336661643061333831222C2267726F75705F6964223A2233373532323163332D393465652D343166382D613830322D333234643661616238353165227D2C227375627461736B5F74797065223A6E756C6C2C22696D6D757461626C65223A66616C73657D5D7D2C226F7074696F6E73223A7B227461736B5F6964223A226F726465722D37227D2C227375627461736B5F74797065223A22636861696E222C22696D6D757461626C65223A66616C73657D7D2C2268656164657273223A7B226C616E67223A227079222C227461736B223A227072696365222C226964223A2233383666636138352D663736342D343162302D383864612D323738316430626533346635222C22736861646F77223A6E756C6C2C22657461223A22323032372D30312D30315430313A30303A30302B30303A3030222C2265787069726573223A6E756C6C2C2267726F7570223A2233373532323163332D393465652D343166382D613830322D333234643661616238353165222C2267726F75705F696E646578223A312C2272657472696573223A302C2274696D656C696D6974223A5B6E756C6C2C6E756C6C5D2C22726F6F745F6964223A2233383666636138352D663736342D343162302D383864612D323738316430626533346635222C22706172656E745F6964223A6E756C6C2C226172677372657072223A222832322C29222C226B776172677372657072223A227B7D222C226F726967696E223A2267656E313134374073686F702D686F7374222C2269676E6F72655F726573756C74223A66616C73652C227265706C616365645F7461736B5F6E657374696E67223A302C227374616D7065645F68656164657273223A6E756C6C2C227374616D7073223A7B7D7D2C2270726F70657274696573223A7B22636F7272656C6174696F6E5F6964223A2233383666636138352D663736342D343162302D383864612D323738316430626533346635222C227265706C795F746F223A2236383732346433632D663062612D336562622D393535612D373932336661643061333831222C2264656C69766572795F6D6F6465223A322C2264656C69766572795F696E666F223A7B2265786368616E6765223A22222C22726F7574696E675F6B6579223A2263656C657279227D2C227072696F72697479223A307D2C2273656E745F6174223A313739393536363730323230373533357D','application/json',1,5535122646471318045,100,1801357200000000,1798761600000000,1798765200000000,0,NULL,NULL);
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
  last_category    TEXT, share INTEGER NOT NULL DEFAULT 0, stage INTEGER NOT NULL DEFAULT 0, blocked_us INTEGER, blocked_at INTEGER, is_watched INTEGER, is_sensitive INTEGER,
  CHECK ((disposition = 1) = (leased_by IS NOT NULL)),
  CHECK ((disposition = 1) = (leased_until IS NOT NULL)),
  CHECK ((disposition = 1) = (started_at IS NOT NULL)),
  CHECK (disposition <> 1 OR attempt >= 1),
  CHECK (disposition <> 0 OR attempt < max_attempts)   -- what waits can still start
) STRICT;
INSERT INTO "delivery_state" VALUES(1,8151745779697769817,6869483977758375569,0,2,2,0,0,1,100,1801353600000000,1798761600000000,1,NULL,NULL,NULL,0,0,0,0,'ok',8299761310105762572,0,NULL,NULL,NULL,NULL);
INSERT INTO "delivery_state" VALUES(2,8151745779697769817,6869483977758375569,0,2,0,0,0,0,100,1801357200000000,1798765200000000,0,NULL,NULL,NULL,0,0,0,0,NULL,8299761310105762572,1,NULL,NULL,NULL,NULL);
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
CREATE TABLE handler (
  handler          TEXT    NOT NULL PRIMARY KEY,
  envelope_version INTEGER NOT NULL,
  policy_version   INTEGER NOT NULL,
  max_attempts     INTEGER NOT NULL,
  max_age          INTEGER NOT NULL,
  updated_at       INTEGER NOT NULL
, on_failure TEXT, pool TEXT, priority INTEGER, is_sensitive INTEGER NOT NULL DEFAULT 0, expires_us INTEGER, expires_since INTEGER) STRICT, WITHOUT ROWID;
INSERT INTO "handler" VALUES('celery.accumulate',1,5535122646471318045,100,2592000000000,1798761600000000,'redrive.celery.on_failure',NULL,2,0,NULL,1798761600000000);
INSERT INTO "handler" VALUES('celery.backend_cleanup',1,5535122646471318045,100,2592000000000,1798761600000000,'redrive.celery.on_failure',NULL,2,0,NULL,1798761600000000);
INSERT INTO "handler" VALUES('celery.chain',1,5535122646471318045,100,2592000000000,1798761600000000,'redrive.celery.on_failure',NULL,2,0,NULL,1798761600000000);
INSERT INTO "handler" VALUES('celery.chord',1,5535122646471318045,100,2592000000000,1798761600000000,'redrive.celery.on_failure',NULL,2,0,NULL,1798761600000000);
INSERT INTO "handler" VALUES('celery.chord_unlock',1,5535122646471318045,100,2592000000000,1798761600000000,'redrive.celery.on_failure',NULL,2,0,NULL,1798761600000000);
INSERT INTO "handler" VALUES('celery.chunks',1,5535122646471318045,100,2592000000000,1798761600000000,'redrive.celery.on_failure',NULL,2,0,NULL,1798761600000000);
INSERT INTO "handler" VALUES('celery.group',1,5535122646471318045,100,2592000000000,1798761600000000,'redrive.celery.on_failure',NULL,2,0,NULL,1798761600000000);
INSERT INTO "handler" VALUES('celery.map',1,5535122646471318045,100,2592000000000,1798761600000000,'redrive.celery.on_failure',NULL,2,0,NULL,1798761600000000);
INSERT INTO "handler" VALUES('celery.starmap',1,5535122646471318045,100,2592000000000,1798761600000000,'redrive.celery.on_failure',NULL,2,0,NULL,1798761600000000);
INSERT INTO "handler" VALUES('label',1,5535122646471318045,100,2592000000000,1798761600000000,'redrive.celery.on_failure',NULL,2,0,NULL,1798761600000000);
INSERT INTO "handler" VALUES('price',1,5535122646471318045,100,2592000000000,1798761600000000,'redrive.celery.on_failure',NULL,2,0,NULL,1798761600000000);
INSERT INTO "handler" VALUES('redrive.celery.chord',1,1412373280154793488,24,2592000000000,1798761600000000,NULL,NULL,2,0,NULL,1798761600000000);
INSERT INTO "handler" VALUES('redrive.celery.on_failure',1,7880047832668983803,24,172800000000,1798761600000000,NULL,NULL,2,0,NULL,1798761600000000);
INSERT INTO "handler" VALUES('redrive.celery.revoked',1,1412373280154793488,24,2592000000000,1798761600000000,NULL,NULL,2,0,NULL,1798761600000000);
INSERT INTO "handler" VALUES('total',1,5535122646471318045,100,2592000000000,1798761600000000,'redrive.celery.on_failure',NULL,2,0,NULL,1798761600000000);
CREATE TABLE handler_expiry (
  handler  TEXT    NOT NULL PRIMARY KEY,
  total    INTEGER NOT NULL,
  streak   INTEGER NOT NULL,  -- jobs that expired since the handler's last attempt
  first_at INTEGER NOT NULL,
  last_at  INTEGER NOT NULL,
  gap_us   INTEGER NOT NULL   -- the streak's longest time without an expiry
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
INSERT INTO "handler_period" VALUES(1,1798761600000000,'price',0,1,0,1,78535,'{"39":1}','{}');
INSERT INTO "handler_period" VALUES(60,1798761600000000,'price',0,1,0,1,78535,'{"39":1}','{}');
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
INSERT INTO "identity" VALUES(1,X'62FFE7BD7CA8BFE4897289E821CC7F86',X'73B8C45FBDF7DB145D907FC691A845B90723DC1DFBA2CE19CC95E14B776DA109',1798761600000000,NULL);
INSERT INTO "identity" VALUES(2,X'1A97DB6886B91182250C0BE063BFFE58',X'91683A0199FFB336FD9D5DD87D81F58579D131CE01A7781CEAB6111802DF75CE',1798761600000000,NULL);
CREATE TABLE job_checkpoint (
  seq   INTEGER NOT NULL PRIMARY KEY,
  fence INTEGER NOT NULL,  -- of the attempt that saved it
  value TEXT    NOT NULL   -- JSON
) STRICT;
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
, expiry_check_at INTEGER) STRICT;
INSERT INTO "job_options" VALUES(1,NULL,'{"on_failure":"redrive.celery.on_failure","priority":2}',NULL);
INSERT INTO "job_options" VALUES(2,NULL,'{"on_failure":"redrive.celery.on_failure","priority":2}',NULL);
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
INSERT INTO "job_result" VALUES(1,'20',NULL);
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
  paused_why TEXT, application TEXT, definition TEXT, catch_up TEXT, window_us INTEGER,
  CHECK ((paused_at IS NULL) = (paused_by IS NULL))
) STRICT, WITHOUT ROWID;
CREATE TABLE ledger (
  one         INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  environment TEXT    NOT NULL,
  created_at  INTEGER NOT NULL,
  registry    INTEGER NOT NULL DEFAULT 0   -- another random number with every change of the registry
, id TEXT, legacy_seq INTEGER, location TEXT, location_birth TEXT) STRICT;
INSERT INTO "ledger" VALUES(1,'development',1798761600000000,0,'320b0b00bb30dfca142c49c4debdf715',NULL,'1690154','1799566701.577099974');
CREATE TABLE "ledger_time" (
  one INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  now INTEGER NOT NULL
) STRICT;
INSERT INTO "ledger_time" VALUES(1,1798761600000000);
CREATE TABLE maintenance (
  job    TEXT    NOT NULL PRIMARY KEY,
  ran_at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO "maintenance" VALUES('deployments',1798761600000000);
CREATE TABLE managed_endpoint (
  destination_id  TEXT    NOT NULL PRIMARY KEY,
  description     TEXT    NOT NULL,
  url_credentials INTEGER NOT NULL CHECK (url_credentials IN (0, 1)),   -- the Authorization header came from the URL
  own_signatures  INTEGER NOT NULL CHECK (own_signatures IN (0, 1)),    -- its signatures override the template's
  template        TEXT    NOT NULL,           -- digest of the template that its settings follow
  last_notice     TEXT    NOT NULL DEFAULT 'recovered' CHECK (last_notice IN ('failing', 'disabled', 'recovered'))
, notified_blocker INTEGER, idempotency_key TEXT, request_digest TEXT) STRICT, WITHOUT ROWID;
CREATE TABLE message_tombstone (
  id_hash   INTEGER NOT NULL,
  body_hash INTEGER NOT NULL,
  tenant    TEXT    NOT NULL,  -- empty once the tenant is erased
  purged_at INTEGER,           -- null once the tenant is erased, so that the row never expires
  PRIMARY KEY (id_hash, body_hash)
) STRICT, WITHOUT ROWID;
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
CREATE TABLE overdue_erasure (
  tenant_digest TEXT    NOT NULL,
  policy        TEXT    NOT NULL,
  kind          TEXT    NOT NULL,  -- records or jobs
  pause         TEXT    NOT NULL,  -- the paused scope in words, or empty
  size          INTEGER NOT NULL,
  since_at      INTEGER NOT NULL,
  PRIMARY KEY (tenant_digest, policy, kind, pause)
) STRICT, WITHOUT ROWID;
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
CREATE TABLE pending_erasure (
  erasure   INTEGER NOT NULL PRIMARY KEY,
  due_at    INTEGER NOT NULL,
  seq       INTEGER,  -- a finished job, whose result is to be erased
  event_seq INTEGER   -- or an event, whose deliveries may all have finished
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
INSERT INTO "policy" VALUES(1412373280154793488,'{"base":1000000,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":2592000000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO "policy" VALUES(5535122646471318045,'{"base":0,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"none","max_age":2592000000000,"max_attempts":100,"on_unknown":"hold","retry_after_cap":2592000000000}');
INSERT INTO "policy" VALUES(7880047832668983803,'{"base":1000000,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":172800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');
CREATE TABLE purging (
  one INTEGER NOT NULL PRIMARY KEY CHECK (one = 1)
) STRICT;
CREATE TABLE queue_stop (
  queue    TEXT    NOT NULL,  -- empty for a duty
  activity TEXT    NOT NULL,
  reason   TEXT    NOT NULL,
  since_at INTEGER NOT NULL,
  seen_at  INTEGER NOT NULL,
  PRIMARY KEY (queue, activity)
) STRICT, WITHOUT ROWID;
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
CREATE TABLE reuse_check (
  policy    TEXT    NOT NULL,
  handler   TEXT    NOT NULL,
  first_seq INTEGER NOT NULL,
  event     TEXT    NOT NULL,  -- requested, started or done
  at        INTEGER NOT NULL,
  PRIMARY KEY (policy, handler, first_seq, event)
) STRICT, WITHOUT ROWID;
CREATE TABLE schema_migration (
  version    INTEGER NOT NULL PRIMARY KEY,
  name       TEXT    NOT NULL,
  digest     TEXT    NOT NULL,
  breaking   INTEGER NOT NULL,
  applied_at INTEGER NOT NULL
) STRICT;
INSERT INTO "schema_migration" VALUES(1,'ledger','1824621a45ca1b823b483d23ee67c330a32390f8784c2f60917694f881c13484',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(2,'retention','0462976f7e7d34e97671c9aae81a5e4a4cbf25e60b8c99b59c9690a9eaca826a',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(3,'gates','27660d8ebc93106b7b3b558d2001c7fb1e97b5b5962a648a20c61dd38ca1fe10',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(4,'maintenance','96885c1106ddb403651c7eca822ad8849d4b1deab0f9f0038718c918dc7ddd06',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(5,'audit','140d1b1901a4fb3f62ef9aebe251bdf321226784046ef244ec0251d0ed8a77e4',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(6,'redrives','e87292b6463b9a6c21adbf7b3e936dca2793d1d33bd25abcfbbb2d0fe3ab0295',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(7,'schedules','7d6719fdebd28b319615d86e16080858a7959998fa4c2699e00bc4eef97a44e0',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(8,'counters','92b3989921ab5402c6e2bdfc5bdc19541c3db16c87b26fdd70f27f7803e33878',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(9,'access','726d35eb17b8d784b7c9a495b54a5afc719881e412f5fdf24ea88c1b836e6210',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(10,'app_version','5c487cc05bd6f47ef9a5bdc51bc11eeb8d0101e5483a974c87b5c291a5718307',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(11,'event_types','7be88b3a78dcdea75304f606a014e13e745d77edaa66e69ab24154fb551d7bc0',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(12,'redrive_reasons','02f81627e81d4840c2cc0721c8872dc5607946e3a696de4ebf4be34669dead21',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(13,'foreign_letters','571657eeba15d197874c5a1091a320f82475f242e230d7b9d4830be6a039ee35',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(14,'error_details','9db1c3560b9e1a8bf7d0e4845014ec9bd61b156d141342a922ef539bf2bed91d',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(15,'resends','2f5025d6780271a00548090ba4f42b3de9b15460303fb8d5aefc6581f3ba0ce0',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(16,'pending_keys','af01209ba6d661d2a0bd1d8c8e02e9ac2ab64de01e03b5f8f698c0f887917973',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(17,'job_results','01b6c4210cb499357815e35d21509c61ac3ac0c0c6790442dbd1bb06d4e73430',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(18,'old_records','b4c9434dc816d7690bc11f8419d888ac1a630b73b32bd8f778f8a06a809d612c',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(19,'endpoints','75b852310b6a38bf1684ed4efa1be6b8bea930f847643c10b0b95e80ff9a28af',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(20,'failures','e775e6de5937d96e97ec9fd6903471c7c3da86e0086db13a28c1f9e6ef285f9f',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(21,'handlers','46c31854fba07a213bbbd71dadbcf982f37c4797bf6fce15f9bb45ffd71cb161',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(22,'ordering','240ffcbaeda4745f15d9900fdc60a9940c60819e293b8ea45de571a3677d557e',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(23,'job_options','86b44ec92965d7fd38759cdfb0079e090b6d0518998eebdc91adac60e5ed83fc',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(24,'batches','aa87ae7bf7b5b5a5609dc1fac0fa6b94e58bdb5f66e04083d8942a43bf367ef1',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(25,'tenant_schedules','f4abc654463d48da4fcbf8dd88d83d107ed3d276499898ace8cd70b805e2390e',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(26,'imported_keys','002d6e2783be6f87d6a4b0408587e9129c0b03ea55017cb554f0ddefc1cd8309',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(27,'session_indexes','0ec8cd4c75dc13a0e41c39cebcd1ec726cc8077aa9dc026c7d860f1c5a1172db',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(28,'default_retention','6271a7a11af609671ed5418925bde401d5bc3a9a8e2adfe0b3139b77245c6edd',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(29,'features','c03f75360c0713976d3ba10b4a586ca16fd3fcfeb4e08d00fc6562aa234d0979',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(30,'order_names','32f51ec3f1a49ae81187feb1f84ae368f40f48555e0e1e9ecd56283d9afcaf00',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(31,'alerts','0049a5e0cfc01e621ee5086019de9681b5d3785272c914dcf9c3d1d4ff64ee94',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(32,'depth_indexes','c196ce69c991c9dc17ac56d9c0fd9063a2156594d5a8fdb96dc3c5937c158598',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(33,'shared_members','eef1d1f39964fb5f7bf62cb4ac6de98762a742e9d77db07926b89a75e90d3188',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(34,'reservations','7ffc92e283293e5c418af8382b6e55f5e2145b4e1b04d25b396190ed1264f223',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(35,'endpoint_backlogs','c3df8d34bf94477acba6ea3f12a7febeda8321132001a28b86b904ffd969cf14',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(36,'foreign_tasks','e7357ec1177983207b1f5b20d3fd339e1c6437dc857c2310ff5666d536c7a3bc',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(37,'replay_watches','222b7a4b1fe89f412f4cf09f0c98e6f3ef20211ec0167d4a4aff23d33a6b2ca3',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(38,'tenant_erasure','6d2a08910e44f5ad765f291fee35da33491ba50c3230a3012687e42e809d5036',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(39,'erasure_indexes','a446f31c152e029d71ddbf7fcec629dce142010a90224d953c5075940eaa27d1',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(40,'armed_watches','5106d5b4eff5850ece0caa78fc7a48f4977561fcfed8f0357e1c0297cf80ff26',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(41,'event_options','aa6fa3c6e312f098c933e41ed7086994b0290e091ffe04dc473be210225932e8',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(42,'event_schedules','4e0f35c955ebe8752f465f7b89945eb9383ab6b607b36115cce5db6736cb6931',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(43,'open_batches','316a92f954c00035fedca33d8f1832ac87bba19d326b61c21cd89b8a5d494e15',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(44,'breaker_evidence','10380aed2421fdbe5f6ab59b01e7b8cf747a7d5bc21281f8e8fcf325e1392ce1',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(45,'internal_destinations','02478f25b411d7cdbb5cff7184a361c2628bb6c2c1610fc501552fd62e8d78ea',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(46,'version_schemas','3a70ea37ec02b460b3827d06ecc8f785a607bc89a3c9721c4baeb97963e9ac77',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(48,'event_type_uses','88f38cea4b74b0719ab103de9b28bcab33a824cbc2b5057cde92ab017259a461',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(49,'acknowledgements','45d6ef697398e9c8de2486f10b034b4f1081a381b67a0552529bbe01cd564ed3',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(50,'failing_work','5c462c449a26c785b3cba1b0d71aeb96d306c4193e9213f82858623c6630836e',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(51,'permit_waiters','c01c3e337f27db4739e1aa70647ae02ae1d2ec112ade6d368b9bc3af6b307e96',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(52,'portal_role','96151cb7b0b7a29051892acf9ea6b92c25c8da72629eb787543a8d00370dc20b',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(53,'reason_codes','aafae519b857e620634e18294510a7cc5ce3d90fbb37d0f5d44c7664ad848e3f',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(54,'inherited_limits','c31518657f1b0d4f0cc74c6b774df446962752833a6382d909d2704c2748ef0c',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(55,'schedule_watch','a1b294fe0adfcbf7b66248c429b51dfc6d5f5d4dbe2fff9ca754c7df10740d70',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(56,'expected_causes','25809ca2f68521f40ffc74e2812e93c4f57238acbd94ee5deda41efecfe56615',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(57,'checkpoints','c161f7a4d4d75be0aa6d629dc5161bb461b5b44aef2fef04cca66422b2e8b1b7',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(58,'halted_replays','fbd7e3fce0fc4e8fb6c6c54ae83809741f794a8de0e633c626b4a48c09d3df7e',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(59,'message_tombstones','9d03b3a909e9da5d6b347a1f4c7440f9c1e6f5e373c9c84841391c58e98aae85',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(60,'job_sequences','fcf490ce67d6366ea2c0955df81169669d5f9e1c53fd961a2775d674eee55c9c',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(61,'handlers','a06ef3c67ee6fdc112dcc89df76b3df3ec3fd5c2f2cd69e6a6a505ca4b0d9fb6',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(62,'alert_state','a11785269dae4615721a7fd72008d35f4c3661bccb516f86191806046dd52e8a',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(63,'cutover','9ba93093f672b40120128154bf57ad90fe2eae909bb824af04eea6c051e31dd1',1,1798761600000000);
INSERT INTO "schema_migration" VALUES(64,'ledger_id','6625a46eca2201f92da5f381eb4ba2731cfb73a320b81718df29b6b3d2a6c146',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(65,'legacy_keys','b923a5b889c77a92afe3fc36b8fe82087e0986f0e841c3f5af3d61a938faecf1',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(66,'deployments','d0bc7159c07f60686f23f0286b7d82a70cd217ca4d745e6141b4d5b0ad63d8e7',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(67,'ledger_location','2ba771f2d7e486e4e8bcb7d8a12d5550dd6d5f307befd1a9a1fe9b4a6acc0d26',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(68,'typed_records','0de22a356c75d423f2a46755db9b3b4cdb7f2e643ba0d46b5e38bb34d97b956d',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(69,'sensitive_erasure','52b970449bc3bc0d707d4a15562da30e1a6d86928896e1946bd1a645e28a5983',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(70,'failure_callbacks','b8eee7e2d8443af89bcf1af82d5bda61fa8dc065024e13cfff610d8024a2fc30',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(71,'sensitive_handlers','164197788d02f90d834390a8481bee30cf0e3d6abb4cb341f9abae45c8529b60',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(72,'job_expiry','3a47d3ae5b5bcaf2253baf6612bdc796d1537b4e31a7feab277988c761200748',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(73,'celery_states','d373b1e2e36e89ccff8606af83198ef1eb5bfec1b395e9db92a9ae336f776c50',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(74,'celery_cancellations','06a63632d2703b1f623104168e10ebac0a0dd2bc9d0f4ddc9a9f8279b529274c',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(75,'destination_names','0db9474c2668f897e0847aa940db5675daf263cde4b1abb553df594a3ff5e161',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(76,'worker_handlers','24f4e70fcd1cce5ebd04ecec8de40ebdbadf8be7503b56a35bce765db3a6763f',0,1798761600000000);
INSERT INTO "schema_migration" VALUES(77,'deployment_names','c776d1a1cc82a6fe4a2e1f76b5455bdc99f64cb23ca51442fde67509a9386eab',0,1798761600000000);
CREATE TABLE services_in_use (
  digest  TEXT    NOT NULL PRIMARY KEY,
  seen_at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE stored_secret (
  destination_id TEXT    NOT NULL,
  number         INTEGER NOT NULL,
  ciphertext     TEXT    NOT NULL,            -- the key's ID, a dot, then the nonce and the encrypted value in base64
  PRIMARY KEY (destination_id, number)
) STRICT, WITHOUT ROWID;
CREATE TABLE stream_start (
  ledger_id TEXT    NOT NULL,
  stream    TEXT    NOT NULL,
  handler   TEXT    NOT NULL,
  PRIMARY KEY (ledger_id, stream, handler)
) STRICT, WITHOUT ROWID;
CREATE TABLE subscription (
  destination_id TEXT NOT NULL,
  filter         TEXT NOT NULL,
  PRIMARY KEY (destination_id, filter)
) STRICT, WITHOUT ROWID;
CREATE TABLE sweep_database (
  policy     TEXT    NOT NULL,
  location   TEXT    NOT NULL,  -- a URL, env:NAME, or empty for the ledger's own database
  address    TEXT    NOT NULL,  -- of the ledger, in a process that stored a URL; empty in the row that can be current
  is_current INTEGER NOT NULL,
  stored_at  INTEGER NOT NULL,
  PRIMARY KEY (policy, location, address)
) STRICT, WITHOUT ROWID;
CREATE TABLE sweep_outcome (
  policy       TEXT    NOT NULL PRIMARY KEY,
  due_at       INTEGER,  -- null if only a check has failed
  first_due_at INTEGER,
  reviewed_at  INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE sweep_policy_time (
  policy TEXT    NOT NULL,
  event  TEXT    NOT NULL,  -- see ledger/tables/policy_times.py
  at     INTEGER NOT NULL,
  PRIMARY KEY (policy, event)
) STRICT, WITHOUT ROWID;
CREATE TABLE sweep_problem (
  policy   TEXT    NOT NULL,
  cause    TEXT    NOT NULL,
  summary  TEXT    NOT NULL,
  since_at INTEGER NOT NULL,
  sweep    TEXT,
  delivery TEXT,
  PRIMARY KEY (policy, cause)
) STRICT, WITHOUT ROWID;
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
INSERT INTO "tenant_minute" VALUES(1798761600000000,1,'default',1,0,0);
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
, amount INTEGER, reason_code TEXT) STRICT;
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
INSERT INTO "work_counter" VALUES('attempts','price','','delivered ok',1,1,1798761600000000);
INSERT INTO "work_counter" VALUES('completion','price','','1',1,1,1798761600000000);
INSERT INTO "work_counter" VALUES('completion','price','','sum',1,78535,1798761600000000);
INSERT INTO "work_counter" VALUES('duration','price','','0.1',1,1,1798761600000000);
INSERT INTO "work_counter" VALUES('duration','price','','sum',1,78535,1798761600000000);
INSERT INTO "work_counter" VALUES('queue_wait','','','0.01',1,1,1798761600000000);
INSERT INTO "work_counter" VALUES('receiver_duplicates','price','','',1,0,1798761600000000);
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
, slots INTEGER NOT NULL DEFAULT 0, app_version TEXT, webhook_slots INTEGER NOT NULL DEFAULT 0, pools TEXT, deployment TEXT, handlers TEXT) STRICT;
INSERT INTO "worker" VALUES(1,'wrk_292d58052f13cbb1','shop-host',1147,'1.0.0rc2','[["celery.accumulate", 1], ["celery.backend_cleanup", 1], ["celery.chain", 1], ["celery.chord", 1], ["celery.chord_unlock", 1], ["celery.chunks", 1], ["celery.group", 1], ["celery.map", 1], ["celery.starmap", 1], ["label", 1], ["price", 1], ["redrive.celery.chord", 1], ["redrive.celery.on_failure", 1], ["redrive.celery.revoked", 1], ["total", 1], ["webhook", 1]]',1798761600000000,1798761600000000,1798761600000000,16,NULL,2000,'["default"]','ace366f96d0193e1',NULL);
CREATE TABLE worker_deployment (
  digest      TEXT    NOT NULL PRIMARY KEY,
  application TEXT    NOT NULL,
  handlers    TEXT    NOT NULL,  -- JSON array
  schedules   TEXT,              -- JSON object of definitions' digests by name; null if `redrive init` wrote the row
  retention   TEXT,
  template    TEXT,              -- as in endpoint_template
  number      INTEGER NOT NULL,  -- the order of first appearance
  since_at    INTEGER NOT NULL,
  seen_at     INTEGER NOT NULL,
  expires_at  INTEGER NOT NULL
, names TEXT) STRICT;
INSERT INTO "worker_deployment" VALUES('46df402a231fa4c9','shop','["webhook"]',NULL,NULL,NULL,1,1798761600000000,1798761600000000,1798848000000000,'{}');
INSERT INTO "worker_deployment" VALUES('ace366f96d0193e1','shop','["celery.accumulate", "celery.backend_cleanup", "celery.chain", "celery.chord", "celery.chord_unlock", "celery.chunks", "celery.group", "celery.map", "celery.starmap", "label", "price", "redrive.celery.chord", "redrive.celery.on_failure", "redrive.celery.revoked", "total"]','{}',NULL,NULL,2,1798761600000000,1798761600000000,1798765200000000,'{"handler": {"label": "shop", "price": "shop", "total": "shop"}}');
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
INSERT INTO "worker_minute" VALUES(1798761600000000,1,2,1,0,1,78535);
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
      blocked_at = CASE WHEN deadline_at >= 30000000000000000 THEN blocked_at ELSE (SELECT now FROM "ledger_time") END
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
CREATE TRIGGER job_result_batch_outcome AFTER DELETE ON job_result
BEGIN UPDATE batch_member SET value = OLD.value, omitted = OLD.omitted WHERE seq = OLD.seq; END;
CREATE INDEX tenant_schedule_due ON tenant_schedule (handler, check_at);
CREATE INDEX tenant_occurrence_decided ON tenant_occurrence (decided_at);
CREATE INDEX foreign_letter_by_key ON foreign_letter (key, seq) WHERE key IS NOT NULL;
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
CREATE INDEX batch_open ON batch (batch) WHERE closed_at IS NULL;
CREATE INDEX delivery_state_watched ON delivery_state ((seq + 0)) WHERE is_watched = 1 AND disposition + 0 <= 1;
CREATE INDEX event_unsent ON event (accepted_at) WHERE fan_out = 0 AND destination IS NOT NULL;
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
CREATE INDEX redrive_halted ON redrive (said_at) WHERE state = 'halted';
CREATE INDEX message_tombstone_by_tenant ON message_tombstone (tenant) WHERE purged_at IS NOT NULL;
CREATE INDEX message_tombstone_by_age ON message_tombstone (purged_at) WHERE purged_at IS NOT NULL;
CREATE TRIGGER delivery_records_first_use BEFORE INSERT ON delivery
WHEN new.event_seq IS NOT NULL AND NOT EXISTS (
  SELECT 1 FROM event e CROSS JOIN event_type_use u
  WHERE e.event_seq = new.event_seq AND u.event_type = e.event_type AND u.is_job = (new.handler <> 'webhook')
    AND u.is_addressed = (e.destination IS NOT NULL) AND (+u.tenant = '' OR +u.tenant = e.tenant))
BEGIN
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
CREATE INDEX pending_erasure_due ON pending_erasure (due_at);
CREATE TRIGGER delivery_no_update BEFORE UPDATE OF seq, delivery_id, handler, tenant, scope, destination, key, event_seq,
  content_type, envelope_version, policy_version, max_attempts, deadline_at, first_queued_at, first_due_at, first_hold,
  parent, if_pending ON delivery
BEGIN SELECT RAISE(ABORT, 'redrive: delivery is insert-only'); END;
CREATE TRIGGER delivery_payload_no_update BEFORE UPDATE ON delivery
WHEN OLD.content_type NOT GLOB 'application/vnd.redrive.encrypted*' OR coalesce(length(OLD.payload), 0) = 0
BEGIN SELECT RAISE(ABORT, 'redrive: delivery is insert-only'); END;
CREATE TRIGGER event_no_update BEFORE UPDATE OF event_seq, event_id, event_key, event_type, tenant, scope, content_type,
  payload_hash, envelope_version, occurred_at, accepted_at, fan_out, destination, payload_version, delayed_until, channels ON event
BEGIN SELECT RAISE(ABORT, 'redrive: event is append-only'); END;
CREATE TRIGGER event_payload_no_update BEFORE UPDATE ON event
WHEN OLD.purged_at IS NOT NULL OR CASE WHEN NEW.purged_at IS NULL
  THEN OLD.content_type NOT GLOB 'application/vnd.redrive.encrypted*' OR length(OLD.payload) = 0
  ELSE length(NEW.payload) > 0 OR NOT EXISTS (SELECT 1 FROM purging) END
BEGIN SELECT RAISE(ABORT, 'redrive: event is append-only'); END;
CREATE TRIGGER event_erasure AFTER INSERT ON event
WHEN NEW.fan_out = 0 AND NEW.content_type GLOB 'application/vnd.redrive.encrypted*'
BEGIN INSERT INTO pending_erasure (due_at, event_seq) VALUES (NEW.accepted_at, NEW.event_seq); END;
CREATE TRIGGER delivery_state_erasure AFTER UPDATE OF disposition ON delivery_state
WHEN NEW.is_sensitive = 1 AND NEW.disposition IN (2, 3, 5)
BEGIN INSERT INTO pending_erasure (due_at, seq) SELECT now + 3600000000, NEW.seq FROM "ledger_time"; END;
CREATE TRIGGER dead_letter_erasure AFTER UPDATE OF state ON dead_letter
WHEN NEW.state = 'discarded' AND (SELECT is_sensitive = 1 AND disposition > 1 FROM delivery_state WHERE seq = NEW.seq)
BEGIN INSERT INTO pending_erasure (due_at, seq) SELECT now + 3600000000, NEW.seq FROM "ledger_time"; END;
CREATE TRIGGER pending_erasure_added AFTER INSERT ON pending_erasure WHEN NEW.seq IS NOT NULL
BEGIN
  UPDATE delivery SET payload = x'' WHERE seq = NEW.seq AND length(payload) > 0;
  DELETE FROM job_checkpoint WHERE seq = NEW.seq;
  INSERT INTO pending_erasure (due_at, event_seq)
  SELECT now, event_seq FROM delivery, "ledger_time" WHERE seq = NEW.seq AND event_seq IS NOT NULL;
END;
CREATE INDEX job_options_expiry ON job_options (expiry_check_at) WHERE expiry_check_at IS NOT NULL;
CREATE TRIGGER delivery_state_batch_outcome AFTER DELETE ON delivery_state
BEGIN
  UPDATE batch_member
  SET disposition = coalesce(disposition, iif(OLD.disposition = 3 AND OLD.last_category = 'expired', 5, OLD.disposition))
  WHERE seq = OLD.seq;
END;
CREATE INDEX celery_state_by_job ON celery_state (seq, updated_at);
CREATE INDEX celery_state_by_tenant ON celery_state (tenant);
CREATE TRIGGER delivery_state_celery BEFORE UPDATE OF disposition ON delivery_state WHEN NEW.disposition = 5
BEGIN UPDATE job_options SET expiry_check_at = 0 WHERE seq = NEW.seq AND options ->> 'on_failure' = 'redrive.celery.on_failure'; END;
CREATE TRIGGER dead_letter_celery BEFORE UPDATE OF state ON dead_letter WHEN NEW.state = 'discarded'
BEGIN UPDATE job_options SET expiry_check_at = 0 WHERE seq = NEW.seq AND options ->> 'on_failure' = 'redrive.celery.on_failure'; END;
CREATE TRIGGER job_options_celery AFTER UPDATE OF expiry_check_at ON job_options WHEN NEW.expiry_check_at = 0
BEGIN
  INSERT OR IGNORE INTO celery_state (id, kind, part, tenant, seq, status, value, updated_at)
  SELECT delivery_id, 'cancelled', '', tenant, seq, content_type, CAST(payload AS TEXT), first_queued_at
  FROM delivery WHERE seq = NEW.seq AND length(payload) > 0;
END;
CREATE INDEX destination_by_name ON destination (name, tenant);
COMMIT;
PRAGMA application_id = 1919185526;
PRAGMA user_version = 77;
