-- Search for imported messages by their own ID.

-- The message, task or job ID, as in delivery.key.
ALTER TABLE foreign_letter ADD COLUMN key TEXT;
CREATE INDEX foreign_letter_by_key ON foreign_letter (key, seq) WHERE key IS NOT NULL;
