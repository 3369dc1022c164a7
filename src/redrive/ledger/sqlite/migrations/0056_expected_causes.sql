-- Causes that an operator has marked as expected.

CREATE TABLE expected_cause (
  mark        TEXT    PRIMARY KEY,  -- exp_...
  tenant      TEXT,                 -- null for all tenants
  handler     TEXT    NOT NULL,     -- from here to location, as in domain/failure_cause.py
  destination TEXT,
  task        TEXT,
  category    TEXT    NOT NULL,
  status      INTEGER,
  error       TEXT,                 -- the filter value: - for none, and null if the handler has no exceptions
  location    TEXT,                 -- likewise, without the line
  file_length INTEGER NOT NULL,     -- the number of characters before the omitted line
  marked_at   INTEGER NOT NULL,
  actor       TEXT    NOT NULL,
  reason      TEXT    NOT NULL,
  surges      TEXT    NOT NULL DEFAULT '{}'  -- JSON: the start of each current surge, by a hash of its tenant
) STRICT, WITHOUT ROWID;
CREATE INDEX expected_cause_by_handler ON expected_cause (handler, category, tenant);

ALTER TABLE dead_letter ADD COLUMN mark TEXT;  -- the expected cause for which it was acknowledged
CREATE INDEX dead_letter_acknowledged ON dead_letter (mark, died_at)
  WHERE state = 'open' AND acknowledged_at IS NOT NULL;
