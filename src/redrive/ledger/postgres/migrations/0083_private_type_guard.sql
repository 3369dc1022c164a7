-- Releases before 0.9.0 would backfill a private type to a tenant's destination. They keep working for every other type.

CREATE TRIGGER resend_refuses_private_type AFTER INSERT ON {schema}.transition
FOR EACH ROW WHEN (new.kind = 'resend') EXECUTE FUNCTION {schema}.refuse_private_backfill();
