"""The conditions that redrive and its peers share."""

TENANTS = 10_000
ENDPOINTS = 2_000
"""Each belongs to a different tenant, and has its own host name and secret."""
DOMAIN = "customers.test"
BODY_BYTES = 1024
ROUND_TRIP_S = 0.002
"""Added between every client and PostgreSQL, pgbouncer or Redis."""
LOOKUP_S = 0.02
RESPONSE_S = 0.2
KEEP_ALIVE_S = 60
"""How long the receiver keeps an idle connection."""
BATCH = 1000

# The peers get the concurrency that redrive has by default.
ASYNC_SLOTS = 100
SYNC_SLOTS = 16
WEBHOOK_SLOTS = 2000
