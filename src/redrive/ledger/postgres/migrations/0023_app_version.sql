-- Which version of the application a worker runs, where it says so.

ALTER TABLE {schema}.worker ADD COLUMN app_version text;
