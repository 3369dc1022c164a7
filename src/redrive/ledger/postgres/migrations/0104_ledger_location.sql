-- Where the ledger lives: the OIDs of its database and of this table, and the server's system identifier.
-- The defaults are set afterwards, so that a logical replica receives its publisher's values and remains a copy.

ALTER TABLE {schema}.ledger ADD COLUMN location text, ADD COLUMN location_birth text;
ALTER TABLE {schema}.ledger ALTER COLUMN location SET DEFAULT {schema}.current_location();
ALTER TABLE {schema}.ledger ALTER COLUMN location_birth SET DEFAULT {schema}.current_server();
UPDATE {schema}.ledger SET location = DEFAULT, location_birth = DEFAULT;
