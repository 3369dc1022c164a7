-- Every displayed destination needs to know whether another tenant uses its name.

CREATE INDEX destination_by_name ON {schema}.destination (name, tenant);
