"""Queue backends, which dispatch due deliveries to workers. The ledger database is the only backend."""
