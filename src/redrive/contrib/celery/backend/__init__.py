"""Runs a Celery application on the ledger, which replaces its broker, worker, beat and result store."""
