-- The retention periods that `redrive init` chose. Null in an existing ledger. Older releases keep working, and ignore them.

ALTER TABLE {schema}.retention ADD COLUMN default_rules text;
