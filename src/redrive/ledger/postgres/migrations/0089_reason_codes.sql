-- Store a code beside each reason that a decision reads: see templates/reason_codes.sql.

ALTER TABLE {schema}.transition ADD COLUMN reason_code text;
-- Only for destination.disable. The digest does not cover this column.
ALTER TABLE {schema}.audit ADD COLUMN reason_code text;
-- coded_why is disabled_why, as it was when disabled_code was set.
ALTER TABLE {schema}.destination ADD COLUMN disabled_code text, ADD COLUMN coded_why text;
