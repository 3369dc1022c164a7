-- Limits that each tenant or webhook destination inherits: see limits/inheritance.py.

ALTER TABLE {schema}.gate ADD COLUMN exempt smallint;   -- 1, or null if the scope inherits

CREATE INDEX gate_by_tenant ON {schema}.gate (kind, split_part(name, chr(31), 2)) WHERE strpos(name, chr(31)) > 0;
