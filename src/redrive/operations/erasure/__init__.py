"""Erasure of a tenant from the ledger and the sweep archives."""
