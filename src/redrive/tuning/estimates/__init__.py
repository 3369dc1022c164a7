"""Estimates from the ledger's history of how failed deliveries recover, and the retry budget that they need."""
