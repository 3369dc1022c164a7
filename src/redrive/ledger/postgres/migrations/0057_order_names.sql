-- Search by the name of a lock or sequence.

CREATE INDEX order_member_by_name ON {schema}.order_member (name, seq);
