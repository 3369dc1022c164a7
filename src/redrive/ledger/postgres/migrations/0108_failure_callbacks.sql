-- A handler's failure callback, and the settings with which any process can enqueue a handler as a callback.

ALTER TABLE {schema}.handler ADD COLUMN on_failure text, ADD COLUMN pool text, ADD COLUMN priority smallint;
