-- The incidents that alerts are tracking. Only workers with the alerts setting use it.

CREATE TABLE {schema}.alert_group (
  name       text NOT NULL PRIMARY KEY,
  state      text NOT NULL,                   -- JSON
  notice     text,                            -- JSON: the group's latest notice
  notice_seq bigint                           -- the job that sends it
);
