-- Let ledger retention delete finished pauses and replays.

DROP TRIGGER pause_no_delete;
CREATE TRIGGER pause_no_delete BEFORE DELETE ON pause
WHEN OLD.swept_at IS NULL OR NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: pause is append-only'); END;

DROP TRIGGER redrive_no_delete;
CREATE TRIGGER redrive_no_delete BEFORE DELETE ON redrive
WHEN OLD.state IN ('freezing', 'releasing', 'halted') OR NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: a redrive is kept'); END;

DROP TRIGGER redrive_item_no_delete;
CREATE TRIGGER redrive_item_no_delete BEFORE DELETE ON redrive_item
WHEN OLD.state = 'under_way' OR NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: an item is kept'); END;

-- The slots that only webhooks use.
ALTER TABLE worker ADD COLUMN webhook_slots INTEGER NOT NULL DEFAULT 0;
