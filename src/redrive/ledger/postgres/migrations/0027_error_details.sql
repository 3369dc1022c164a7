-- Exception details and idempotent handlers.

-- The file, line and function that raised the exception.
ALTER TABLE {schema}.attempt ADD COLUMN location text;
-- The exception's redacted message, if the handler has opted in.
ALTER TABLE {schema}.attempt ADD COLUMN message text;

-- Handlers that every worker since first_worker has declared idempotent.
CREATE TABLE {schema}.idempotent_handler (
  handler      text    NOT NULL PRIMARY KEY,
  first_worker integer NOT NULL
);
