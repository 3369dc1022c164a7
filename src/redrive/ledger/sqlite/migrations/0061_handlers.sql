-- The retry policy that each handler's newest worker registered, for the jobs that other applications enqueue.

CREATE TABLE handler (
  handler          TEXT    NOT NULL PRIMARY KEY,
  envelope_version INTEGER NOT NULL,
  policy_version   INTEGER NOT NULL,
  max_attempts     INTEGER NOT NULL,
  max_age          INTEGER NOT NULL,
  updated_at       INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
