-- An encrypted payload can be erased or encrypted with another key. An erased one is empty, and stays so.

CREATE TABLE {schema}.pending_erasure (
  erasure   bigint NOT NULL GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  due_at    bigint NOT NULL,
  seq       bigint,  -- a finished job, whose result is to be erased
  event_seq bigint   -- or an event, whose deliveries may all have finished
);
CREATE INDEX pending_erasure_due ON {schema}.pending_erasure (due_at);

DROP TRIGGER delivery_no_update ON {schema}.delivery;
CREATE TRIGGER delivery_no_update BEFORE UPDATE ON {schema}.delivery FOR EACH ROW
WHEN (OLD.content_type NOT LIKE 'application/vnd.redrive.encrypted%' OR coalesce(length(OLD.payload), 0) = 0
  OR to_jsonb(NEW) - 'payload' <> to_jsonb(OLD) - 'payload')
EXECUTE FUNCTION {schema}.refuse('delivery is insert-only');

DROP TRIGGER event_no_update ON {schema}.event;
CREATE TRIGGER event_no_update BEFORE UPDATE ON {schema}.event FOR EACH ROW
WHEN (NOT (OLD.purged_at IS NULL AND NEW.purged_at IS NOT NULL AND NEW.payload = '' AND NEW.event_seq = OLD.event_seq
           AND NEW.event_id = OLD.event_id AND NEW.event_type = OLD.event_type AND NEW.payload_hash = OLD.payload_hash
           AND NEW.fan_out = OLD.fan_out AND NEW.tenant = OLD.tenant
           AND current_setting('redrive.purging', true) IS NOT DISTINCT FROM 'on')
  AND NOT (OLD.content_type LIKE 'application/vnd.redrive.encrypted%' AND length(OLD.payload) > 0
           AND to_jsonb(NEW) - 'payload' = to_jsonb(OLD) - 'payload'))
EXECUTE FUNCTION {schema}.refuse('event is append-only');

CREATE TRIGGER event_erasure AFTER INSERT ON {schema}.event FOR EACH ROW
WHEN (NEW.fan_out = 0 AND NEW.content_type LIKE 'application/vnd.redrive.encrypted%')
EXECUTE FUNCTION {schema}.erase_sensitive();
