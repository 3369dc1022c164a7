-- Limits that each tenant or webhook destination inherits: see limits/inheritance.py.

ALTER TABLE gate ADD COLUMN exempt INTEGER;   -- 1, or null if the scope inherits

CREATE INDEX gate_template ON gate (kind, name) WHERE name = '*' OR substr(name, -2) = char(31, 42);
CREATE INDEX gate_by_tenant ON gate (kind, substr(name, instr(name, char(31)) + 1)) WHERE instr(name, char(31)) > 0;
