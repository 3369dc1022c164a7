-- Search for imported messages by their own ID. Older releases keep working, and leave the new column empty.
-- Their `redrive verify` reports the stored failure of a newly imported message, an attempt with fence 0, as inconsistent.

-- The message, task or job ID, as in delivery.key.
ALTER TABLE foreign_letter ADD COLUMN key TEXT;
CREATE INDEX foreign_letter_by_key ON foreign_letter (key, seq) WHERE key IS NOT NULL;
