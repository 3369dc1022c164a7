-- Parking of throttled deliveries: see functions/claim_parking.sql.

-- True while a delivery is parked, and false from its return to the ready queue until its lease.
ALTER TABLE {schema}.delivery_state ADD COLUMN parked boolean;
-- True if the current lease may hold a concurrency permit.
ALTER TABLE {schema}.delivery_state ADD COLUMN limited boolean;

CREATE TABLE {schema}.parked_flow (
  flow     bigint   NOT NULL,
  route    bigint   NOT NULL,
  share    bigint   NOT NULL,
  scope    bigint,              -- the scope_key of the limit that it waits for
  check_at bigint   NOT NULL,   -- when a claim checks its limits again
  lane     smallint NOT NULL,
  awaits   smallint NOT NULL,   -- 0 nothing (it is draining), 1 the time check_at, 2 a concurrency permit
  PRIMARY KEY (flow, lane)
) WITH (autovacuum_vacuum_threshold = 50);
CREATE INDEX parked_flow_next ON {schema}.parked_flow (route, awaits, check_at);
CREATE INDEX parked_flow_scope ON {schema}.parked_flow (scope);

-- Requests to check parked flows early. Each transaction has its own rows, so writers never wait for each other.
CREATE TABLE {schema}.parking_wakeup (
  target     bigint NOT NULL,   -- a scope_key or a flow
  written_by bigint NOT NULL DEFAULT txid_current(),
  written_at bigint NOT NULL DEFAULT {schema}.clock_us(),
  PRIMARY KEY (target, written_by)
) WITH (autovacuum_vacuum_threshold = 50);

-- Roles that poll for deliveries read the new tables, and roles that claim write them.
DO $$
DECLARE
  granted record;
BEGIN
  FOR granted IN
    SELECT CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS grantee,
           CASE a.privilege_type WHEN 'SELECT' THEN 'SELECT' ELSE 'INSERT, UPDATE, DELETE' END AS privileges
    FROM pg_class c CROSS JOIN aclexplode(c.relacl) a
    WHERE c.oid = '{schema}.gate'::regclass AND a.privilege_type IN ('SELECT', 'UPDATE')
  LOOP
    EXECUTE 'GRANT ' || granted.privileges || ' ON {schema}.parked_flow, {schema}.parking_wakeup TO ' || granted.grantee;
  END LOOP;
END
$$;

CREATE TRIGGER delivery_state_parking AFTER UPDATE OF disposition, hold, available_at ON {schema}.delivery_state
FOR EACH ROW WHEN (NEW.parked IS NOT NULL OR (OLD.limited AND OLD.disposition = 1))
EXECUTE FUNCTION {schema}.wake_for_delivery();

CREATE INDEX delivery_state_parked ON {schema}.delivery_state (route, lane, share, flow, priority, available_at, seq)
  WHERE disposition = 0 AND parked;

-- delivery_state_asleep and delivery_state_due without the parked deliveries. "+ 0" keeps claims from using them.
CREATE INDEX delivery_state_scheduled ON {schema}.delivery_state (available_at, seq)
  WHERE disposition = 0 AND hold = 0 AND stage + 0 = 1 AND parked IS NOT TRUE;
CREATE INDEX delivery_state_claimable ON {schema}.delivery_state (available_at)
  WHERE disposition = 0 AND hold = 0 AND attempt + 0 < max_attempts AND parked IS NOT TRUE;
