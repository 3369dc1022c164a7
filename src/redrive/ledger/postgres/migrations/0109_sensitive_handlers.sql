-- Whether a handler's jobs must be encrypted, for the producers that do not have the handler.

ALTER TABLE {schema}.handler ADD COLUMN is_sensitive smallint NOT NULL DEFAULT 0;
