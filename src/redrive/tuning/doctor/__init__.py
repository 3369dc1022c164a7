"""Detects runaway retries and stuck work, in the ledger or in another queue's log."""
