-- Waiting deliveries of every handler and tenant by due time, so that one short scan finds new work. The last condition
-- holds for every waiting delivery, and keeps queries that do not repeat it from using this index.
--
-- Building the index blocks writes for one scan of the table. On a large ledger, create it CONCURRENTLY beforehand.
CREATE INDEX IF NOT EXISTS delivery_state_due ON {schema}.delivery_state (available_at)
  WHERE disposition = 0 AND hold = 0 AND attempt < max_attempts;

-- The slots that only webhooks use.
ALTER TABLE {schema}.worker ADD COLUMN webhook_slots integer NOT NULL DEFAULT 0;
