-- Turns at a full concurrency limit: see functions/claim_waiters.sql.

ALTER TABLE {schema}.gate ADD COLUMN waiters text;   -- JSON, or null if no route waits for a permit

-- The routes that the claim serves, and whether it is for an isolated process.
ALTER TYPE {schema}.claim ADD ATTRIBUTE routes bigint[], ADD ATTRIBUTE is_solo boolean;
-- The locked limits that had no permit for the claim, and whether it began to hold a permit for another worker.
ALTER TYPE {schema}.claim ADD ATTRIBUTE full_gates bigint[], ADD ATTRIBUTE has_offered boolean;
