-- What else is known of who decided something.

ALTER TABLE audit ADD COLUMN role TEXT;
ALTER TABLE audit ADD COLUMN source TEXT;
CREATE INDEX audit_by_target ON audit (target, audit);
