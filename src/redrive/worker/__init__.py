"""The worker, which claims deliveries, runs handlers, extends leases and records outcomes."""
