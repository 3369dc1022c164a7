"""Changes of a ledger's environment: adopting a copy, and renaming an original."""
