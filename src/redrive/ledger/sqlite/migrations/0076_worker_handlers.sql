-- The handler settings that each running worker declares, as JSON. See ledger/tables/handlers.py.

ALTER TABLE worker ADD COLUMN handlers TEXT;
