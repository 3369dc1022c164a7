"""Claims on PostgreSQL that meet a gate while somebody changes it, and workers of the release before."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import psycopg
import pytest
from tests.contract.fair_support import JOB, LEASE, Line
from tests.contract.reads_support import SECOND, Desk

from redrive.domain import identity
from redrive.domain.delivery import QueueStage
from redrive.domain.gates import GateKind


@pytest.fixture
def line(database: str) -> Iterator[Line]:
    with closing(Desk(f"{database}?notify=off")) as desk:
        yield Line(desk)


@pytest.mark.promise("gates-are-judged-under-their-lock")
@pytest.mark.parametrize(
    "closes",
    ["blocked_until = %(later)s", "paused_until = %(later)s", "breaker = 1, breaker_until = %(later)s"],
)
@pytest.mark.parametrize("limit", [{"rate": "100/s"}, {"concurrency": 10}])
def test_a_gate_that_closed_while_a_claim_waited_for_it_is_closed(
    line: Line, database: str, closes: str, limit: dict[str, object]
) -> None:
    line.add(5)
    line.limit(GateKind.DESTINATION, "acme", **limit)
    later = {"later": line.desk.now + 3600 * SECOND}
    with psycopg.connect(database) as other, ThreadPoolExecutor(1) as pool:
        other.execute(f"UPDATE redrive.gate SET {closes}", later)
        claim = pool.submit(line.claim)
        wait_for_a_lock(database)
        other.commit()
        assert claim.result(30).leases == []


@pytest.mark.promise("gates-are-judged-under-their-lock")
def test_two_claims_at_a_breaker_whose_time_is_over_are_one_probe(line: Line, database: str) -> None:
    line.add(5)
    line.gate(GateKind.DESTINATION, "acme", breaker=1, breaker_until=line.desk.now - 1)
    with psycopg.connect(database) as other, ThreadPoolExecutor(1) as pool:
        # As a claim does that takes the probe.
        probing = "UPDATE redrive.gate SET breaker = 2, breaker_until = %s, probe_seq = 1, probe_fence = 1"
        other.execute(probing, [line.desk.now + LEASE])
        claim = pool.submit(line.claim)
        wait_for_a_lock(database)
        other.commit()
        assert claim.result(30).leases == []


def wait_for_a_lock(database: str) -> None:
    with psycopg.connect(database, autocommit=True) as watcher:
        waiting = (
            "SELECT count(*) FROM pg_locks l JOIN pg_database d ON d.oid = l.database OR l.database IS NULL"
            " WHERE NOT l.granted AND d.datname = current_database()"
        )
        while not watcher.execute(waiting).fetchone()[0]:
            pass


@pytest.mark.promise("suspects-survive-a-rollback")
@pytest.mark.parametrize(
    "gone", ["slots = 0", 'routes = \'[["other", 1], ["job", 9]]\'', "stopped_at = 1", "seen_at = 1"]
)
def test_workers_of_the_release_before_take_suspects_only_where_nobody_else_does(line: Line, gone: str) -> None:
    """Nobody else: no live worker of a later release that has the handler."""
    desk = line.desk
    suspects = line.add(2)
    line.change_state(suspects, stage=QueueStage.SOLO)
    (usual,) = line.add(1)
    call = "SELECT seq FROM {schema}.reserve_1($1, ARRAY[$2::bigint], '{0}', 10, $3, 0, false)"

    def claim() -> list[int]:
        params = (desk.worker, identity.route_of(*JOB), LEASE)
        return [seq for (seq,) in desk.ledger.transact_sync(lambda tx, now: tx.rows(call, params))]

    desk.change("UPDATE @worker SET slots = 5, seen_at = ?", desk.now)
    assert (claim(), claim()) == ([usual], [])
    desk.change(f"UPDATE @worker SET {gone}")
    assert (claim(), claim(), claim()) == ([suspects[0]], [suspects[1]], [])
