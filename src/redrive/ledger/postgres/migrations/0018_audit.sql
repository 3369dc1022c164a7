-- What else is known of who decided something.

ALTER TABLE {schema}.audit ADD COLUMN role text, ADD COLUMN source text;
CREATE INDEX audit_by_target ON {schema}.audit (target, audit);
