-- Which version of the application a worker runs, where it says so.

ALTER TABLE worker ADD COLUMN app_version TEXT;
