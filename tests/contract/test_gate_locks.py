"""Who changes several gates at once on PostgreSQL, and what others may wait for meanwhile."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any

import psycopg
import pytest
from tests.contract.fair_support import Line
from tests.contract.reads_support import START, Desk
from tests.contract.test_breaker import TOO_MANY, report, tally

from redrive.domain.gates import GateKind
from redrive.domain.units import HOUR

NAMES = ("z", "m", "a")


@pytest.fixture
def line(database: str) -> Iterator[Line]:
    with closing(Desk(f"{database}?notify=off")) as desk:
        yield Line(desk)


def blocking(line: Line, names: Sequence[str] = NAMES[::-1]) -> Callable[[], Any]:
    """Ends that block several destinations, in this order."""
    line.add_each({"destination": name, "tenant": name} for name in NAMES)
    leases = {lease.destination: lease for lease in line.claim().leases}
    ends = [line.desk.closing(leases[name], TOO_MANY, 0.0) for name in names]
    return lambda: line.desk.end_all(ends)


def reporting(line: Line) -> Callable[[], Any]:
    """A report of several destinations, the last gate first."""
    return lambda: report(line, *(tally(0, 1, name=name) for name in NAMES[::-1]))


def waits(conn: psycopg.Connection[Any]) -> None:
    """Until somebody waits for a lock."""
    asked = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
    end = time.monotonic() + 10
    with psycopg.connect(conn.info.dsn, autocommit=True) as looks:
        while not looks.execute(asked).fetchall():
            assert time.monotonic() < end, "nobody waits"
            time.sleep(0.01)


@pytest.mark.promise("reports-lock-as-claims-do")
@pytest.mark.parametrize("making", [blocking, reporting])
@pytest.mark.full_except("blocking")
def test_who_changes_several_gates_locks_them_in_the_order_in_which_claims_do(
    line: Line, database: str, making: Callable[[Line], Callable[[], Any]]
) -> None:
    """In any other they would wait for each other. One that waits for the first gate holds no other."""
    change = making(line)
    for name in NAMES:
        line.gate(GateKind.DESTINATION, name, breaker=1, breaker_since=START, breaker_until=START + HOUR)
    with ThreadPoolExecutor(1) as threads, psycopg.connect(database) as holder:
        holder.execute("SELECT 1 FROM redrive.gate WHERE name = 'z' FOR UPDATE")
        changing = threads.submit(change)
        try:
            waits(holder)
            rest = holder.execute("SELECT name FROM redrive.gate WHERE name <> 'z' FOR UPDATE NOWAIT").fetchall()
        finally:
            holder.rollback()
        assert len(rest) == 2
        changing.result(10)


@pytest.mark.promise("reports-lock-as-claims-do")
def test_who_blocks_several_destinations_for_the_first_time_makes_their_gates_in_one_order(
    line: Line, database: str
) -> None:
    """What a transaction inserts, others may have to wait for too."""
    change = blocking(line, NAMES)
    insert = "INSERT INTO redrive.gate (kind, name) VALUES (2, %s) ON CONFLICT DO NOTHING"
    with ThreadPoolExecutor(1) as threads, psycopg.connect(database) as holder:
        holder.execute(insert, ["a"])
        changing = threads.submit(change)
        try:
            waits(holder)
            holder.execute("SET LOCAL lock_timeout = '200ms'")
            holder.execute(insert, ["z"])
        finally:
            holder.rollback()
        changing.result(10)
    assert len(line.desk.ask("SELECT 1 FROM @gate WHERE blocked_until > ?", START)) == 3
