"""Copy a SQLite ledger to PostgreSQL."""
