"""Periodic ledger maintenance, run by one elected worker."""
