-- Producers that queue for a key let its job start only occasionally.

ALTER TABLE {schema}.pending_key ADD COLUMN gap_at bigint;  -- when a producer last left a gap: see functions/pending.sql
