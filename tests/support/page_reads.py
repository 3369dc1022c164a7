"""Counts of the pages and rows that the ledger's statements touch on PostgreSQL."""

from collections.abc import Callable
from typing import Any

import pytest

from redrive.ledger.postgres.tx import PsycopgTx


def measure(counter: str, action: Callable[[], object]) -> int:
    """Return how much the ledger's statements in ``action`` add to one of PostgreSQL's table and index counters."""
    query = f"""SELECT sum(pg_stat_get_xact_{counter}(oid))::int FROM pg_class
                WHERE relnamespace = '{{schema}}'::regnamespace"""
    rows = PsycopgTx.rows
    increases: list[int] = []  # one for each statement, because the ledger runs them on several threads

    def counted_rows(tx: PsycopgTx, statement: str, params: Any = ()) -> Any:
        with tx.conn.transaction():  # PostgreSQL can reset the counters between transactions
            before = rows(tx, query)[0][0]
            result = rows(tx, statement, params)
            increases.append(rows(tx, query)[0][0] - before)
        return result

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(PsycopgTx, "rows", counted_rows)
        action()
    return sum(increases)
