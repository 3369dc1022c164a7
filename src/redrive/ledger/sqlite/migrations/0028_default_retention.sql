-- The retention periods that `redrive init` chose. Null in an existing ledger. Older releases keep working, and ignore them.

ALTER TABLE retention ADD COLUMN default_rules TEXT;
