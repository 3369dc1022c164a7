-- Resends: replays whose items create new deliveries of stored events.

-- These columns are null for dead letters. In a resend, dead_letter is the item's position, and seq is 0 until the item
-- has a delivery.
ALTER TABLE {schema}.redrive_item ADD COLUMN event text;        -- evt_...
ALTER TABLE {schema}.redrive_item ADD COLUMN destination text;  -- dst_...
ALTER TABLE {schema}.redrive_item ADD COLUMN original text;     -- dlv_..., or null in a backfill

-- The last two conditions keep a resend's item from being skipped as purged, or sent twice.
DROP TRIGGER redrive_item_legal ON {schema}.redrive_item;
CREATE TRIGGER redrive_item_legal BEFORE UPDATE ON {schema}.redrive_item FOR EACH ROW
WHEN ((NEW.redrive, NEW.dead_letter, NEW.event, NEW.destination, NEW.original)
    IS DISTINCT FROM (OLD.redrive, OLD.dead_letter, OLD.event, OLD.destination, OLD.original)
  OR (NEW.seq <> OLD.seq AND (OLD.event IS NULL OR 'to_go' NOT IN (OLD.state, NEW.state)))
  OR NOT (OLD.state = 'to_go' AND NEW.state IN ('under_way', 'skipped')
          OR OLD.state = 'under_way' AND NEW.state IN ('to_go', 'delivered', 'failed', 'skipped'))
  OR (OLD.event IS NOT NULL AND OLD.state = 'to_go' AND NEW.why = 'purged')
  OR (OLD.event IS NOT NULL AND NEW.state = 'to_go' AND NEW.seq <> 0))
EXECUTE FUNCTION {schema}.refuse('an item goes out once and ends once');
