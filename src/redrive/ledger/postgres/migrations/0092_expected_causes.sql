-- Causes that an operator has marked as expected.

CREATE TABLE {schema}.expected_cause (
  mark        text    PRIMARY KEY,  -- exp_...
  tenant      text,                 -- null for all tenants
  handler     text    NOT NULL,     -- from here to location, as in domain/failure_cause.py
  destination text,
  task        text,
  category    text    NOT NULL,
  status      integer,
  error       text,                 -- the filter value: - for none, and null if the handler has no exceptions
  location    text,                 -- likewise, without the line
  file_length integer NOT NULL,     -- the number of characters before the omitted line
  marked_at   bigint  NOT NULL,
  actor       text    NOT NULL,
  reason      text    NOT NULL,
  surges      text    NOT NULL DEFAULT '{}'  -- JSON: the start of each current surge, by a hash of its tenant
);
CREATE INDEX expected_cause_by_handler ON {schema}.expected_cause (handler, category, tenant);

ALTER TABLE {schema}.dead_letter ADD COLUMN mark text;  -- the expected cause for which it was acknowledged
CREATE INDEX dead_letter_acknowledged ON {schema}.dead_letter (mark, died_at)
  WHERE state = 'open' AND acknowledged_at IS NOT NULL;
