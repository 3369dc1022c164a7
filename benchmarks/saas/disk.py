"""Measures a ledger's size before and after retention."""

import time
from typing import NamedTuple

import psycopg
from psycopg import sql

from benchmarks.saas.application import application
from benchmarks.scenario import RunFailed
from redrive import RetentionRules

DAY_US = 86_400_000_000


class TableSize(NamedTuple):
    rows: int
    bytes: int
    """Including indexes."""


def table_sizes(url: str, vacuum: str = "VACUUM") -> dict[str, TableSize]:
    """Vacuum the database, and return the size of each of the ledger's tables."""
    with psycopg.connect(url, autocommit=True) as conn:
        conn.execute(vacuum.encode())
        tables = conn.execute(
            "SELECT relname, reltuples::bigint, pg_total_relation_size(oid) FROM pg_class"
            " WHERE relnamespace = 'redrive'::regnamespace AND relkind = 'r'"
        )
        return {name: TableSize(rows, size) for name, rows, size in tables}


def bytes_per_delivery(before: dict[str, TableSize], after: dict[str, TableSize], count: int) -> float:
    """Return the growth per delivery of the tables that gained at least one row per 100 deliveries.

    The other tables hold a few rows per worker or per run. Their first pages are a fixed cost.
    """
    grown = [name for name in after if after[name].rows - before[name].rows >= count / 100]
    return sum(after[name].bytes - before[name].bytes for name in grown) / count


def purge(url: str, days_ahead: int) -> None:
    """Apply a retention period of one day, with the ledger's clock moved ahead."""
    with psycopg.connect(url, autocommit=True) as conn:
        database, now_us = sql.Identifier(conn.info.dbname), time.time_ns() // 1000 + days_ahead * DAY_US
        conn.execute(sql.SQL("ALTER DATABASE {} SET redrive.now = {}").format(database, str(now_us)))
        with application(url) as app:
            app.operations.purge(RetentionRules.parse("delivered=1d"), actor="benchmark")
        conn.execute(sql.SQL("ALTER DATABASE {} RESET redrive.now").format(database))
        # Workers delete old per-minute statistics themselves, but none runs while the clock is ahead.
        conn.execute("DELETE FROM redrive.tenant_minute")
        if conn.execute("SELECT 1 FROM redrive.delivery LIMIT 1").fetchone():
            raise RunFailed("the purge did not delete every finished delivery")
