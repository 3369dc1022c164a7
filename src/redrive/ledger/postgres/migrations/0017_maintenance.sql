-- When background jobs last ran, of those that one worker of all does for everybody.

CREATE TABLE {schema}.maintenance (
  job    text   NOT NULL PRIMARY KEY,
  ran_at bigint NOT NULL
);
