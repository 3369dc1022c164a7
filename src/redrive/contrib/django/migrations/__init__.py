"""Migrations for the model that holds the console permissions. The ledger has its own migrations."""
