-- Find the sign-in links and sessions of a tenant or a user, to revoke them.

-- A customer has exactly one tenant. The tenants of a staff token could exceed the size of an index entry.
CREATE INDEX operator_token_by_tenant ON {schema}.operator_token (tenants) WHERE role = 'customer';
CREATE INDEX operator_token_by_actor ON {schema}.operator_token (actor);
