-- Locks and sequences.
--
-- A blocked delivery has hold 3, unless it has another hold, and 30000000000000000 is added to its deadline.

-- Total microseconds for which the delivery has been blocked. Null unless it has a lock or a sequence.
ALTER TABLE {schema}.delivery_state ADD COLUMN blocked_us bigint;
ALTER TABLE {schema}.delivery_state ADD COLUMN blocked_at bigint;

-- Immutable: a delivery's lock, its sequence, or a row for each.
CREATE TABLE {schema}.order_member (
  seq              bigint   NOT NULL,
  key_id           bigint   NOT NULL,  -- even for a lock, odd for a sequence
  place            bigint   NOT NULL,  -- position in the sequence
  blocks_when_dead smallint NOT NULL,
  name             text     NOT NULL,
  PRIMARY KEY (seq, key_id)
);
CREATE INDEX order_member_by_key ON {schema}.order_member (key_id, seq);

-- The deliveries that have or await a key's turn. One with both keys joins its lock's queue when it leads its sequence.
CREATE TABLE {schema}.order_queue (
  seq    bigint NOT NULL,
  key_id bigint NOT NULL,
  place  bigint NOT NULL,  -- position in the sequence or, for a lock, due time
  PRIMARY KEY (seq, key_id)
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000);
CREATE INDEX order_queue_by_key ON {schema}.order_queue (key_id, place, seq);

-- The only delivery of each key that may be claimed. Producers never write this table.
CREATE TABLE {schema}.order_turn (
  key_id    bigint NOT NULL PRIMARY KEY,
  seq       bigint NOT NULL,
  review_at bigint  -- when a lock is offered to another job if this one has not started
) WITH (fillfactor = 70, autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000);
CREATE INDEX order_turn_review ON {schema}.order_turn (review_at) WHERE review_at IS NOT NULL;

-- Keys whose turn may have to change. Writers only append, so they never wait for each other.
CREATE TABLE {schema}.order_wakeup (
  wakeup bigint NOT NULL GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  key_id bigint NOT NULL
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000);

-- As before, except that unblocking a delivery restores its deadline.
DROP TRIGGER delivery_state_legal ON {schema}.delivery_state;
CREATE TRIGGER delivery_state_legal AFTER UPDATE ON {schema}.delivery_state FOR EACH ROW
WHEN ((OLD.disposition > 1 AND NOT (OLD.disposition = 4 AND NEW.disposition = 0))
  OR NEW.seq <> OLD.seq OR NEW.route <> OLD.route OR NEW.flow <> OLD.flow OR NEW.priority <> OLD.priority
  OR NEW.share <> OLD.share
  OR (OLD.disposition = 0 AND NEW.disposition IN (2, 3) AND OLD.fence = 0)
  OR NEW.fence <> OLD.fence + (OLD.disposition = 0 AND NEW.disposition = 1)::int
  OR NEW.generation <> OLD.generation + (OLD.disposition = 4)::int
  OR (OLD.disposition <> 4 AND NEW.attempt <> OLD.attempt + (OLD.disposition = 0 AND NEW.disposition = 1)::int
      AND NOT (OLD.disposition = 1 AND NEW.disposition IN (0, 4, 5) AND NEW.attempt = OLD.attempt - 1))
  OR (OLD.disposition = 4 AND NEW.attempt <> 0)
  OR (OLD.disposition <> 4 AND NEW.max_attempts <> OLD.max_attempts)
  OR (OLD.disposition <> 4 AND NEW.deadline_at <> OLD.deadline_at
      AND NOT (OLD.disposition = 0 AND NEW.disposition = 0
               AND (NEW.deadline_at > OLD.deadline_at OR OLD.blocked_at IS NOT NULL)))
  OR (OLD.disposition = 1 AND NEW.disposition = 1 AND NEW.leased_by <> OLD.leased_by)
  OR (OLD.disposition = 0 AND NEW.disposition = 1 AND (OLD.hold <> 0 OR NEW.hold <> 0
      OR NEW.started_at < OLD.available_at OR NEW.started_at >= OLD.deadline_at)))
EXECUTE FUNCTION {schema}.refuse('illegal change of a delivery');

-- Blocking and unblocking change blocked_at, and so do not fire the trigger.
CREATE TRIGGER delivery_state_ordered AFTER UPDATE OF disposition, hold, available_at ON {schema}.delivery_state
FOR EACH ROW WHEN (NEW.blocked_us IS NOT NULL AND NEW.disposition <> 1
                   AND NEW.blocked_at IS NOT DISTINCT FROM OLD.blocked_at)
EXECUTE FUNCTION {schema}.order_changed();

CREATE TRIGGER dead_letter_ordered AFTER UPDATE OF state ON {schema}.dead_letter
FOR EACH ROW WHEN (NEW.state = 'discarded') EXECUTE FUNCTION {schema}.order_left();

CREATE TRIGGER delivery_state_order_deleted AFTER DELETE ON {schema}.delivery_state
FOR EACH ROW WHEN (OLD.blocked_us IS NOT NULL) EXECUTE FUNCTION {schema}.order_left();
