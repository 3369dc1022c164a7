-- A handler's failure callback, and the settings with which any process can enqueue a handler as a callback.

ALTER TABLE handler ADD COLUMN on_failure TEXT;
ALTER TABLE handler ADD COLUMN pool TEXT;
ALTER TABLE handler ADD COLUMN priority INTEGER;
