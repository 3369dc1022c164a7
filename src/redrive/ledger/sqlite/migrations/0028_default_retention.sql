-- The retention periods that `redrive init` chose. Null in an existing ledger.

ALTER TABLE retention ADD COLUMN default_rules TEXT;
