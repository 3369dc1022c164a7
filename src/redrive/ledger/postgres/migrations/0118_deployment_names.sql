-- The names that a deployment declares, as JSON. See ledger/tables/deployments.py.

ALTER TABLE {schema}.worker_deployment ADD COLUMN names text;
