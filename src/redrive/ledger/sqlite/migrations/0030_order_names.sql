-- Search by the name of a lock or sequence.

CREATE INDEX order_member_by_name ON order_member (name, seq);
