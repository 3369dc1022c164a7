-- Checkpoints of jobs.

CREATE TABLE job_checkpoint (
  seq   INTEGER NOT NULL PRIMARY KEY,
  fence INTEGER NOT NULL,  -- of the attempt that saved it
  value TEXT    NOT NULL   -- JSON
) STRICT;
