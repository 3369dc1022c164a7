-- When background jobs last ran, of those that one worker of all does for everybody.

CREATE TABLE maintenance (
  job    TEXT    NOT NULL PRIMARY KEY,
  ran_at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
