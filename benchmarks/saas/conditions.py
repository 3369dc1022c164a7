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
SHORTEST_JOB_S, LONGEST_JOB_S = 0.005, 0.05
LONGER_JOBS = 10
"""The factor that turns those into jobs of 50 to 500 ms."""

# The peers get the concurrency that redrive has by default.
ASYNC_SLOTS = 100
SYNC_SLOTS = 16
WEBHOOK_SLOTS = 2000
TENANT_CONCURRENCY = 5


def job_duration_s(number: int) -> float:
    """Return how long a job waits, as if for a query or a request. Durations are uniform, in a scattered order."""
    return SHORTEST_JOB_S + (LONGEST_JOB_S - SHORTEST_JOB_S) * (number * 7919 % 1009) / 1008
