-- Fairness, limits, pauses and breakers: what a claim looks at beside the deliveries. Nothing here is touched by a
-- producer, so that no open transaction of one hides or slows anything.

-- Whose turn a delivery is taken in: derived from the tenant. 0: accepted by a release before this step.
ALTER TABLE {schema}.delivery_state ADD COLUMN share bigint NOT NULL DEFAULT 0;
-- Where a waiting row stands on its way to a claim: 0 in line; 1 asleep until available_at, out of every claim's way; 2
-- to be attempted alone. A hint: no claim takes what is not due, whatever this says.
ALTER TABLE {schema}.delivery_state ADD COLUMN stage smallint NOT NULL DEFAULT 0;

-- In line, by whose turn it is; the lane first, since fresh work and retries have shares of their own.
CREATE INDEX delivery_state_fair ON {schema}.delivery_state (route, lane, share, flow, priority, available_at, seq)
  WHERE disposition = 0 AND hold = 0 AND stage = 0;
CREATE INDEX delivery_state_asleep ON {schema}.delivery_state (available_at, seq)
  WHERE disposition = 0 AND hold = 0 AND stage = 1;
CREATE INDEX delivery_state_solo ON {schema}.delivery_state (route, available_at, seq)
  WHERE disposition = 0 AND hold = 0 AND stage = 2;

-- What stands between due work and a claim. A row for each gate with something in force, and for no other: no limit, no
-- block, no pause and a closed breaker are no row.
CREATE TABLE {schema}.gate (
  gate          bigint   NOT NULL GENERATED ALWAYS AS IDENTITY UNIQUE,
  interval_ns   bigint,                      -- rate: nanoseconds for one token, rounded up
  per_us        bigint,                      -- the rate as given: tokens in per_us microseconds
  tat_ns        bigint   NOT NULL DEFAULT 0, -- GCRA: when the bucket will be full again, nanoseconds
  max_waiting   bigint,                      -- admission: what may wait
  limited_at    bigint,
  blocked_at    bigint,
  blocked_until bigint   NOT NULL DEFAULT 0,
  pause         bigint,                      -- the pause in force
  paused_until  bigint   NOT NULL DEFAULT 0, -- 2^63 - 1: until somebody resumes
  breaker_opened bigint,                     -- first, and it has not closed since
  breaker_since bigint,
  breaker_until bigint   NOT NULL DEFAULT 0, -- open: until the next probe; half-open: until the probe's lease ends
  probe_seq     bigint,
  probe_fence   bigint,
  tokens        integer,
  burst         integer,
  concurrency   integer,
  weight        integer  NOT NULL DEFAULT 1, -- of a tenant, among tenants
  breaker_opens integer  NOT NULL DEFAULT 0, -- in a row
  kind          smallint NOT NULL CHECK (kind BETWEEN 0 AND 4),       -- all, handler, destination, tenant, credential
  when_full     smallint NOT NULL DEFAULT 0 CHECK (when_full IN (0, 1)),   -- refuse, flag
  breaker       smallint NOT NULL DEFAULT 0 CHECK (breaker BETWEEN 0 AND 2),  -- closed, open, half-open
  name          text     NOT NULL,           -- '' for all
  origin        text,                        -- of the limits: configuration or operator
  limited_by    text,
  blocked_why   text,
  PRIMARY KEY (kind, name)
) WITH (fillfactor = 50, autovacuum_vacuum_threshold = 50);

-- Who holds a place under a concurrency limit. Written with the reservation; what counts is whether that very lease is
-- still open, so that no close has to give anything back and no crash can leak a place.
CREATE TABLE {schema}.permit (
  gate       bigint   NOT NULL,
  seq        bigint   NOT NULL,
  fence      bigint   NOT NULL,
  given_away smallint NOT NULL DEFAULT 0 CHECK (given_away IN (0, 1)),   -- the lease ran out: it cannot be extended any more
  PRIMARY KEY (gate, seq)
);
CREATE INDEX permit_given_away ON {schema}.permit (seq) WHERE given_away = 1;

CREATE TABLE {schema}.pause (
  pause     bigint   NOT NULL GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  kind      smallint NOT NULL CHECK (kind BETWEEN 0 AND 4),
  stops_age smallint NOT NULL CHECK (stops_age IN (0, 1)),
  paused_at bigint   NOT NULL,
  until_at  bigint,                          -- null: until somebody resumes
  ended_at  bigint,
  swept_seq bigint   NOT NULL DEFAULT 0,     -- ages are given back up to here
  swept_at  bigint,                          -- all of them are
  name      text     NOT NULL,
  actor     text     NOT NULL,
  reason    text     NOT NULL,
  ended_by  text,
  ended_why text
);
CREATE INDEX pause_open ON {schema}.pause (kind, name) WHERE swept_at IS NULL;

-- What happened to gates and destinations, and why: breakers, blocks, disabling. Limits and pauses are in audit.
CREATE TABLE {schema}.gate_event (
  gate_event bigint   NOT NULL GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  at         bigint   NOT NULL,
  until_at   bigint,
  kind       smallint NOT NULL,
  name       text     NOT NULL,
  what       text     NOT NULL,
  why        text     NOT NULL
);
CREATE INDEX gate_event_of ON {schema}.gate_event (kind, name, gate_event);

-- What the breaker of a destination has seen in its window. Reported by workers about once a second.
CREATE TABLE {schema}.breaker_window (
  destination text    NOT NULL PRIMARY KEY,
  from_at     bigint  NOT NULL,
  succeeded   integer NOT NULL,
  failed      integer NOT NULL
) WITH (fillfactor = 50);

-- What workers did, minute by minute; kept for a few hours.
CREATE TABLE {schema}.tenant_minute (
  minute   bigint  NOT NULL,                 -- its beginning, microseconds
  worker   integer NOT NULL,
  tenant   text    NOT NULL,
  served   bigint  NOT NULL,
  dwell    bigint  NOT NULL,                 -- microseconds from due to reserved, in all
  dwell_max bigint NOT NULL,
  PRIMARY KEY (minute, worker, tenant)
);
CREATE TABLE {schema}.worker_minute (
  minute    bigint  NOT NULL,
  worker    integer NOT NULL,
  claims    bigint  NOT NULL,
  empty     bigint  NOT NULL,                -- claims that brought nothing
  lock_wait bigint  NOT NULL,                -- microseconds that claims waited for gates
  attempts  bigint  NOT NULL,
  busy      bigint  NOT NULL,                -- microseconds that attempts took
  PRIMARY KEY (minute, worker)
);

ALTER TABLE {schema}.worker ADD COLUMN slots integer NOT NULL DEFAULT 0;
ALTER TABLE {schema}.transition ADD COLUMN amount bigint;   -- age_extended: microseconds
ALTER TABLE {schema}.destination ADD COLUMN credential text;      -- destinations that share one are blocked together
ALTER TABLE {schema}.destination ADD COLUMN announced_at bigint;  -- of the disabling that was announced last
ALTER TABLE {schema}.destination ADD COLUMN probe_at bigint;      -- when to try a disabled destination again
ALTER TABLE {schema}.destination ADD COLUMN probe_seq bigint;     -- with this delivery

CREATE TRIGGER gate_event_no_update BEFORE UPDATE ON {schema}.gate_event FOR EACH ROW
EXECUTE FUNCTION {schema}.refuse('gate_event is append-only');
CREATE TRIGGER pause_once BEFORE UPDATE ON {schema}.pause FOR EACH ROW
WHEN (OLD.swept_at IS NOT NULL OR NEW.kind <> OLD.kind OR NEW.name <> OLD.name OR NEW.paused_at <> OLD.paused_at
  OR NEW.stops_age <> OLD.stops_age OR NEW.actor <> OLD.actor OR NEW.reason <> OLD.reason
  OR (OLD.ended_at IS NOT NULL AND NEW.ended_at IS DISTINCT FROM OLD.ended_at))
EXECUTE FUNCTION {schema}.refuse('a pause is placed once and ended once');
CREATE TRIGGER pause_no_delete BEFORE DELETE ON {schema}.pause FOR EACH ROW
EXECUTE FUNCTION {schema}.refuse('pause is append-only');

-- As before, but for one more legal move: an age that a pause has stopped is given back, to what still waits.
DROP TRIGGER delivery_state_legal ON {schema}.delivery_state;
CREATE TRIGGER delivery_state_legal AFTER UPDATE ON {schema}.delivery_state FOR EACH ROW
WHEN ((OLD.disposition > 1 AND NOT (OLD.disposition = 4 AND NEW.disposition = 0))
  OR NEW.seq <> OLD.seq OR NEW.route <> OLD.route OR NEW.flow <> OLD.flow OR NEW.priority <> OLD.priority
  OR NEW.share <> OLD.share
  OR (OLD.disposition = 0 AND NEW.disposition IN (2, 3) AND OLD.fence = 0)
  OR (OLD.disposition = 0 AND NEW.disposition = 0 AND NEW.available_at < OLD.available_at)
  OR NEW.fence <> OLD.fence + (OLD.disposition = 0 AND NEW.disposition = 1)::int
  OR NEW.generation <> OLD.generation + (OLD.disposition = 4)::int
  OR (OLD.disposition <> 4 AND NEW.attempt <> OLD.attempt + (OLD.disposition = 0 AND NEW.disposition = 1)::int
      AND NOT (OLD.disposition = 1 AND NEW.disposition IN (0, 4, 5) AND NEW.attempt = OLD.attempt - 1))
  OR (OLD.disposition = 4 AND NEW.attempt <> 0)
  OR (OLD.disposition <> 4 AND NEW.max_attempts <> OLD.max_attempts)
  OR (OLD.disposition <> 4 AND NEW.deadline_at <> OLD.deadline_at
      AND NOT (OLD.disposition = 0 AND NEW.disposition = 0 AND NEW.deadline_at > OLD.deadline_at))
  OR (OLD.disposition = 1 AND NEW.disposition = 1 AND NEW.leased_by <> OLD.leased_by)
  OR (OLD.disposition = 0 AND NEW.disposition = 1 AND (OLD.hold <> 0 OR NEW.hold <> 0
      OR NEW.started_at < OLD.available_at OR NEW.started_at >= OLD.deadline_at)))
EXECUTE FUNCTION {schema}.refuse('illegal change of a delivery');
