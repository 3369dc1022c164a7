"""Database health checks that postpone a sweep."""

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.ledger.times import format_span
from redrive.sweeps.database.columns import quote_table
from redrive.sweeps.database.tables import statement
from redrive.sweeps.policies.policy import RetentionPolicy


def find_health_problem(db: Connection, policy: RetentionPolicy) -> str | None:
    """Describe the first failing check of the policy's ``health`` option, or return None if all pass."""
    health = policy.health
    if health.query is not None and db.scalar(sa.text(health.query)):
        return "the policy's health query returned true"
    if db.dialect.name != "postgresql" or not (health.replica_lag_us or health.wal_backlog or health.vacuum):
        return None
    lag_us, backlog, vacuuming = db.execute(statement("health"), {"table": quote_table(policy.table)}).one()
    if health.replica_lag_us is not None and lag_us > health.replica_lag_us:
        return f"a standby is {format_span(lag_us)} behind"
    if health.wal_backlog is not None and backlog > health.wal_backlog:
        return f"a replication slot retains {backlog:,} bytes of write-ahead log"
    return f"{policy.table} is being vacuumed" if health.vacuum and vacuuming else None
