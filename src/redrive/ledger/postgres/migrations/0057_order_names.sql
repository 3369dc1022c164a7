-- Search by the name of a lock or sequence. Older releases keep working.

CREATE INDEX order_member_by_name ON {schema}.order_member (name, seq);
