-- The current failures of a large backlog, as a worker last computed them.

CREATE TABLE {schema}.failure_snapshot (
  part        text   NOT NULL PRIMARY KEY,
  computed_at bigint NOT NULL,
  expires_at  bigint NOT NULL,
  body        text   NOT NULL                 -- JSON
);
