"""Mechanisms, which tell workers when to claim: by watching the ledger, or through tickets on a broker."""
