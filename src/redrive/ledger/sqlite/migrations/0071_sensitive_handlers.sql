-- Whether a handler's jobs must be encrypted, for the producers that do not have the handler.

ALTER TABLE handler ADD COLUMN is_sensitive INTEGER NOT NULL DEFAULT 0;
