"""Consistency checks behind ``redrive ledger verify``."""
