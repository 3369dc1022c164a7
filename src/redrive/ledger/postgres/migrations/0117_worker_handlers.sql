-- The handler settings that each running worker declares, as JSON. See ledger/tables/handlers.py.

ALTER TABLE {schema}.worker ADD COLUMN handlers text;
