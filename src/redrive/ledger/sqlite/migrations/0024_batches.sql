-- Batches.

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
CREATE INDEX batch_by_tenant ON batch (tenant, batch);
CREATE INDEX batch_closed ON batch (closed_at) WHERE closed_at IS NOT NULL;

-- A member's state is its delivery's, so recording an outcome writes nothing here.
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
CREATE INDEX batch_member_in_order ON batch_member (batch, member);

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
CREATE INDEX batch_callback_by_delivery ON batch_callback (seq);
CREATE INDEX batch_callback_by_time ON batch_callback (enqueued_at);

-- For each open batch, one member that must change before the batch can.
CREATE TABLE batch_watch (
  batch  INTEGER NOT NULL PRIMARY KEY,
  awaits INTEGER NOT NULL,  -- 0 the member's end, 1 its replay, 2 the cancellation of all members
  seq    INTEGER NOT NULL
) STRICT;
CREATE INDEX batch_watch_by_kind ON batch_watch (awaits);

-- Preserve the outcomes of the members that ledger retention deletes.
CREATE TRIGGER delivery_state_batch_outcome AFTER DELETE ON delivery_state
BEGIN UPDATE batch_member SET disposition = coalesce(disposition, OLD.disposition) WHERE seq = OLD.seq; END;
CREATE TRIGGER job_result_batch_outcome AFTER DELETE ON job_result
BEGIN UPDATE batch_member SET value = OLD.value, omitted = OLD.omitted WHERE seq = OLD.seq; END;
