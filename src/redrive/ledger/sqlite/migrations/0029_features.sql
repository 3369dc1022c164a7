-- The cutover drops this table. Creating it here ensures that it never drops an application's table of the same name.

CREATE TABLE ledger_feature (feature TEXT) STRICT;
