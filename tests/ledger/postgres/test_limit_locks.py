"""Who changes several gates at once on PostgreSQL, and what others may wait for meanwhile."""

from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any

import psycopg
import pytest
from tests.ledger.breaker_reports import TOO_MANY, report, tally
from tests.support.fair_support import QueueHarness
from tests.support.reads_support import START, LedgerHarness
from tests.support.waiting import DEADLINE_S, until

from redrive.domain.limits import GateKind
from redrive.domain.units import HOUR

pytestmark = [pytest.mark.slow, pytest.mark.critical]

NAMES = ("z", "m", "a")


@pytest.fixture
def queue(database: str) -> Iterator[QueueHarness]:
    with closing(LedgerHarness(f"{database}?notify=off")) as harness:
        yield QueueHarness(harness)


def blocking(queue: QueueHarness, names: Sequence[str] = NAMES[::-1]) -> Callable[[], Any]:
    """Ends that block several destinations, in this order."""
    queue.add_each({"destination": name, "tenant": name} for name in NAMES)
    leases = {lease.destination: lease for lease in queue.claim().leases}
    closings = [queue.desk.closing(leases[name], TOO_MANY, 0.0) for name in names]
    return lambda: queue.desk.end_all(closings)


def reporting(queue: QueueHarness) -> Callable[[], Any]:
    """A report of several destinations, the last gate first."""
    return lambda: report(queue, *(tally(0, 1, name=name) for name in NAMES[::-1]))


def wait_for_blocked_lock(conn: psycopg.Connection[Any]) -> None:
    """Until somebody waits for a lock."""
    query = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
    with psycopg.connect(conn.info.dsn, autocommit=True) as monitor:
        until(lambda: monitor.execute(query).fetchall())


@pytest.mark.promise("reports-lock-as-claims-do")
@pytest.mark.parametrize("make_change", [blocking, reporting])
@pytest.mark.full_except("blocking")
def test_updating_several_limit_rows_locks_them_in_the_same_order_as_claims(
    queue: QueueHarness, database: str, make_change: Callable[[QueueHarness], Callable[[], Any]]
) -> None:
    """In any other they would wait for each other. One that waits for the first gate holds no other."""
    change = make_change(queue)
    for name in NAMES:
        queue.gate(GateKind.DESTINATION, name, breaker=1, breaker_since=START, breaker_until=START + HOUR)
    with ThreadPoolExecutor(1) as threads, psycopg.connect(database) as holder:
        holder.execute("SELECT 1 FROM redrive.gate WHERE name = 'z' FOR UPDATE")
        future = threads.submit(change)
        try:
            wait_for_blocked_lock(holder)
            unlocked_rows = holder.execute(
                "SELECT name FROM redrive.gate WHERE name <> 'z' FOR UPDATE NOWAIT"
            ).fetchall()
        finally:
            holder.rollback()
        assert len(unlocked_rows) == 2
        future.result(DEADLINE_S)


@pytest.mark.promise("reports-lock-as-claims-do")
def test_throttling_several_new_destinations_inserts_limit_rows_in_a_fixed_order(
    queue: QueueHarness, database: str
) -> None:
    """What a transaction inserts, others may have to wait for too."""
    change = blocking(queue, NAMES)
    insert = "INSERT INTO redrive.gate (kind, name) VALUES (2, %s) ON CONFLICT DO NOTHING"
    with ThreadPoolExecutor(1) as threads, psycopg.connect(database) as holder:
        holder.execute(insert, ["a"])
        future = threads.submit(change)
        try:
            wait_for_blocked_lock(holder)
            holder.execute("SET LOCAL lock_timeout = '200ms'")
            holder.execute(insert, ["z"])
        finally:
            holder.rollback()
        future.result(DEADLINE_S)
    assert len(queue.desk.ask("SELECT 1 FROM @gate WHERE blocked_until > ?", START)) == 3
