-- Destinations are listed in byte order, a page at a time, whatever the database's collation.

CREATE INDEX destination_in_order ON {schema}.destination (tenant COLLATE "C", name COLLATE "C");
