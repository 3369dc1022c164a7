"""Claims on PostgreSQL that meet a gate while somebody changes it, and workers of the release before."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import psycopg
import pytest
from tests.support.fair_support import LEASE, QueueHarness
from tests.support.reads_support import SECOND, LedgerHarness
from tests.support.waiting import DEADLINE_S, until

from redrive.domain.limits import GateKind

pytestmark = [pytest.mark.slow, pytest.mark.critical]


@pytest.fixture
def queue(database: str) -> Iterator[QueueHarness]:
    with closing(LedgerHarness(f"{database}?notify=off")) as harness:
        yield QueueHarness(harness)


@pytest.mark.promise("gates-are-judged-under-their-lock")
@pytest.mark.parametrize(
    "assignments",
    ["blocked_until = %(later)s", "paused_until = %(later)s", "breaker = 1, breaker_until = %(later)s"],
)
@pytest.mark.parametrize("limit", [{"rate": "100/s"}, {"concurrency": 10}])
def test_claim_respects_a_limit_or_pause_committed_while_it_waited_for_a_lock(
    queue: QueueHarness, database: str, assignments: str, limit: dict[str, object]
) -> None:
    queue.add(5)
    queue.limit(GateKind.DESTINATION, "acme", **limit)
    params = {"later": queue.desk.now + 3600 * SECOND}
    with psycopg.connect(database) as other_conn, ThreadPoolExecutor(1) as pool:
        other_conn.execute(f"UPDATE redrive.gate SET {assignments}", params)
        claim = pool.submit(queue.claim)
        wait_for_a_lock(database)
        other_conn.commit()
        assert claim.result(DEADLINE_S).leases == []


@pytest.mark.promise("gates-are-judged-under-their-lock")
def test_concurrent_claims_send_only_one_circuit_breaker_probe(queue: QueueHarness, database: str) -> None:
    queue.add(5)
    queue.gate(GateKind.DESTINATION, "acme", breaker=1, breaker_until=queue.desk.now - 1)
    with psycopg.connect(database) as other_conn, ThreadPoolExecutor(1) as pool:
        # As a claim does that takes the probe.
        probe_sql = "UPDATE redrive.gate SET breaker = 2, breaker_until = %s, probe_seq = 1, probe_fence = 1"
        other_conn.execute(probe_sql, [queue.desk.now + LEASE])
        claim = pool.submit(queue.claim)
        wait_for_a_lock(database)
        other_conn.commit()
        assert claim.result(DEADLINE_S).leases == []


def wait_for_a_lock(database: str) -> None:
    with psycopg.connect(database, autocommit=True) as watcher:
        blocked_count_query = (
            "SELECT count(*) FROM pg_locks l JOIN pg_database d ON d.oid = l.database OR l.database IS NULL"
            " WHERE NOT l.granted AND d.datname = current_database()"
        )
        until(lambda: watcher.execute(blocked_count_query).fetchone()[0])
