-- Resends: replays whose items create new deliveries of stored events.

-- These columns are null for dead letters. In a resend, dead_letter is the item's position, and seq is 0 until the item
-- has a delivery.
ALTER TABLE redrive_item ADD COLUMN event TEXT;        -- evt_...
ALTER TABLE redrive_item ADD COLUMN destination TEXT;  -- dst_...
ALTER TABLE redrive_item ADD COLUMN original TEXT;     -- dlv_..., or null in a backfill

-- The last two conditions keep a resend's item from being skipped as purged, or sent twice.
DROP TRIGGER redrive_item_legal;
CREATE TRIGGER redrive_item_legal BEFORE UPDATE ON redrive_item
WHEN (NEW.redrive, NEW.dead_letter, NEW.event, NEW.destination, NEW.original)
    IS NOT (OLD.redrive, OLD.dead_letter, OLD.event, OLD.destination, OLD.original)
  OR (NEW.seq <> OLD.seq AND (OLD.event IS NULL OR 'to_go' NOT IN (OLD.state, NEW.state)))
  OR NOT (OLD.state = 'to_go' AND NEW.state IN ('under_way', 'skipped')
          OR OLD.state = 'under_way' AND NEW.state IN ('to_go', 'delivered', 'failed', 'skipped'))
  OR (OLD.event IS NOT NULL AND OLD.state = 'to_go' AND NEW.why = 'purged')
  OR (OLD.event IS NOT NULL AND NEW.state = 'to_go' AND NEW.seq <> 0)
BEGIN SELECT RAISE(ABORT, 'redrive: an item goes out once and ends once'); END;
