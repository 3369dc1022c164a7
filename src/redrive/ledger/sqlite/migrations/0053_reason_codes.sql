-- Store a code beside each reason that a decision reads: see templates/reason_codes.sql.

ALTER TABLE transition ADD COLUMN reason_code TEXT;
ALTER TABLE audit ADD COLUMN reason_code TEXT;         -- only for destination.disable; the digest does not cover it
ALTER TABLE destination ADD COLUMN disabled_code TEXT;
ALTER TABLE destination ADD COLUMN coded_why TEXT;     -- disabled_why, as it was when disabled_code was set
