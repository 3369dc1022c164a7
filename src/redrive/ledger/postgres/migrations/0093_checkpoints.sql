-- Checkpoints of jobs.

CREATE TABLE {schema}.job_checkpoint (
  seq   bigint NOT NULL PRIMARY KEY,
  fence bigint NOT NULL,  -- of the attempt that saved it
  value text   NOT NULL   -- JSON
);

-- A producer that merges jobs must know which have a checkpoint, but not its value.
GRANT SELECT (seq) ON {schema}.job_checkpoint TO PUBLIC;
