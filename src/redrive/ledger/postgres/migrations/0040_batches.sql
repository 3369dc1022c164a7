-- Batches.

CREATE TABLE {schema}.batch (
  batch         bigint NOT NULL GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  batch_id      bytea  NOT NULL UNIQUE CHECK (length(batch_id) = 16),
  tenant        text   NOT NULL,
  key           text,             -- null if the batch has no idempotency key
  handler       text,             -- of the first member
  digest        bytea  NOT NULL,  -- of the first members and the callbacks, to detect a reused key
  created_at    bigint NOT NULL,
  completed_at  bigint,           -- when all members were first seen to be finished
  succeeded_at  bigint,
  cancelled_at  bigint,
  cancelled_by  text,
  cancel_reason text,
  closed_at     bigint,           -- from then on, no member is added and no callback is enqueued
  counts        text,             -- JSON array of the members in each state at closed_at
  purged_at     bigint            -- when retention began to delete the members
);
CREATE INDEX batch_by_tenant ON {schema}.batch (tenant, batch);
CREATE INDEX batch_closed ON {schema}.batch (closed_at) WHERE closed_at IS NOT NULL;

-- A member's state is its delivery's, so recording an outcome writes nothing here.
CREATE TABLE {schema}.batch_member (
  batch       bigint NOT NULL,
  member      bigint NOT NULL GENERATED ALWAYS AS IDENTITY,  -- the order of the results
  seq         bigint NOT NULL,
  delivery_id bytea  NOT NULL,
  handler     text   NOT NULL,
  disposition smallint,  -- this and the next two are copied here when retention deletes the delivery, or set by a late success
  value       text,
  omitted     text,
  PRIMARY KEY (batch, member),
  UNIQUE (seq, batch)
);

CREATE TABLE {schema}.batch_callback (
  batch       bigint NOT NULL,
  name        text   NOT NULL CHECK (name IN ('on_success', 'on_complete')),
  handler     text   NOT NULL,
  request     text,    -- JSON, see ledger/tables/stored_request.py. Null once it is enqueued or the batch is closed
  enqueued_at bigint,
  seq         bigint,
  delivery_id bytea,
  PRIMARY KEY (batch, name)
);
CREATE INDEX batch_callback_by_delivery ON {schema}.batch_callback (seq);
CREATE INDEX batch_callback_by_time ON {schema}.batch_callback (enqueued_at);

-- For each open batch, one member that must change before the batch can.
CREATE TABLE {schema}.batch_watch (
  batch  bigint   NOT NULL PRIMARY KEY,
  awaits smallint NOT NULL,  -- 0 the member's end, 1 its replay, 2 the cancellation of all members
  seq    bigint   NOT NULL
);
CREATE INDEX batch_watch_by_kind ON {schema}.batch_watch (awaits);

-- Preserve the outcomes of the members that ledger retention deletes.
CREATE TRIGGER delivery_state_batch_outcome AFTER DELETE ON {schema}.delivery_state REFERENCING OLD TABLE AS deleted
FOR EACH STATEMENT EXECUTE FUNCTION {schema}.keep_batch_outcomes();
CREATE TRIGGER job_result_batch_outcome AFTER DELETE ON {schema}.job_result REFERENCING OLD TABLE AS deleted
FOR EACH STATEMENT EXECUTE FUNCTION {schema}.keep_batch_outcomes();

-- The triggers run with the privileges of the role that deletes deliveries.
DO $$
DECLARE
  role_name text;
BEGIN
  FOR role_name IN
    SELECT CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
    FROM pg_class c CROSS JOIN aclexplode(c.relacl) a
    WHERE c.oid = '{schema}.delivery_state'::regclass AND a.privilege_type = 'DELETE'
  LOOP
    EXECUTE 'GRANT SELECT, UPDATE ON {schema}.batch_member TO ' || role_name;
  END LOOP;
END
$$;
