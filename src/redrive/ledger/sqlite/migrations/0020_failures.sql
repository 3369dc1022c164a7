-- The current failures of a large backlog, as a worker last computed them.

CREATE TABLE failure_snapshot (
  part        TEXT    NOT NULL PRIMARY KEY,
  computed_at INTEGER NOT NULL,
  expires_at  INTEGER NOT NULL,
  body        TEXT    NOT NULL                -- JSON
) STRICT;
