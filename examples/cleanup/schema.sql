-- A multi-tenant application for letting agencies. Valid in both SQLite and PostgreSQL.

CREATE TABLE viewing_note (
    id INTEGER PRIMARY KEY,
    tenant_id TEXT NOT NULL,
    created_at TIMESTAMP WITH TIME ZONE NOT NULL,
    body TEXT NOT NULL
);
CREATE INDEX viewing_note_age ON viewing_note (tenant_id, created_at, id);

CREATE TABLE invoice_line (
    id INTEGER PRIMARY KEY,
    viewing_note_id INTEGER NOT NULL REFERENCES viewing_note (id)
);
CREATE INDEX invoice_line_viewing_note ON invoice_line (viewing_note_id);

-- One row per legal hold. A NULL viewing_note_id holds all of the tenant's notes.
CREATE TABLE legal_hold (
    id INTEGER PRIMARY KEY,
    tenant_id TEXT NOT NULL,
    viewing_note_id INTEGER,
    reason TEXT NOT NULL,
    released_at TIMESTAMP WITH TIME ZONE
);
CREATE INDEX legal_hold_viewing_note ON legal_hold (viewing_note_id);
