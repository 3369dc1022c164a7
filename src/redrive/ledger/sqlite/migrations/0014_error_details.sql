-- Exception details and idempotent handlers.

-- The file, line and function that raised the exception.
ALTER TABLE attempt ADD COLUMN location TEXT;
-- The exception's redacted message, if the handler has opted in.
ALTER TABLE attempt ADD COLUMN message TEXT;

-- Handlers that every worker since first_worker has declared idempotent.
CREATE TABLE idempotent_handler (
  handler      TEXT    NOT NULL PRIMARY KEY,
  first_worker INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
