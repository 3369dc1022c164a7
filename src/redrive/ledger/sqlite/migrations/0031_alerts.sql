-- The incidents that alerts are tracking. Only workers with the alerts setting use it.

CREATE TABLE alert_group (
  name       TEXT NOT NULL PRIMARY KEY,
  state      TEXT NOT NULL,                   -- JSON
  notice     TEXT,                            -- JSON: the group's latest notice
  notice_seq INTEGER                          -- the job that sends it
) STRICT;
