-- The retention periods that `redrive init` chose. Null in an existing ledger.

ALTER TABLE {schema}.retention ADD COLUMN default_rules text;
