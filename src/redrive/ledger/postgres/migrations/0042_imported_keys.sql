-- Search for imported messages by their own ID.

-- The message, task or job ID, as in delivery.key.
ALTER TABLE {schema}.foreign_letter ADD COLUMN key text;
CREATE INDEX foreign_letter_by_key ON {schema}.foreign_letter (key, seq) WHERE key IS NOT NULL;
