-- The names that a deployment declares, as JSON. See ledger/tables/deployments.py.

ALTER TABLE worker_deployment ADD COLUMN names TEXT;
