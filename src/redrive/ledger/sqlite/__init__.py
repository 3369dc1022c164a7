"""The SQLite ledger: one file shared by several processes, with one writer at a time."""
