"""The page reads of draining a backlog on PostgreSQL, beside a limit or an old snapshot."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from types import SimpleNamespace

import psycopg
import pytest
from tests.support.fair_support import QueueHarness, tenants
from tests.support.page_reads import measure
from tests.support.reads_support import LedgerHarness

from redrive.domain.limits import GateKind
from redrive.ledger.postgres import round_robin

pytestmark = pytest.mark.slow


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    """The worker's monotonic clock, which stands still."""
    clock = SimpleNamespace(now_s=0.0)
    monkeypatch.setattr(round_robin, "time", SimpleNamespace(monotonic=lambda: clock.now_s))
    return clock


@pytest.fixture
def queue(database: str, clock: SimpleNamespace) -> Iterator[QueueHarness]:
    with closing(LedgerHarness(database)) as harness:
        yield QueueHarness(harness)


@contextmanager
def old_snapshot(database: str) -> Iterator[None]:
    with psycopg.connect(database) as conn:
        conn.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT pg_current_xact_id()")
        yield


def add_backlog(queue: QueueHarness, count: int, tenant_count: int) -> None:
    for first in range(0, count, 250):
        queue.add_each([{"tenant": f"t{number % tenant_count}"} for number in range(first, first + 250)])
        queue.desk.pass_time(1000)


def page_reads(queue: QueueHarness, size: int) -> int:
    """Return the pages that it takes to claim and finish ``size`` jobs."""

    def run_jobs() -> None:
        assert len(queue.take(size)) == size

    return min(measure("blocks_fetched", run_jobs) for _ in range(5))


def limit_idle_tenant(queue: QueueHarness) -> None:
    queue.limit(GateKind.TENANT, "idle", rate="100/s", burst=100)


@pytest.mark.promise("blocked-flows-parked")
@pytest.mark.parametrize(
    ("kind", "name", "tenant_count", "max_ratio"),
    [(GateKind.TENANT, "idle", 500, 1.25), (GateKind.TENANT, "idle", 1, 1.15), (GateKind.HANDLER, "job", 500, 2)],
    ids=["idle", "idle-beside-one-tenant", "ample"],
)
def test_limit_that_throttles_nothing_adds_few_page_reads(
    queue: QueueHarness, kind: GateKind, name: str, tenant_count: int, max_ratio: float
) -> None:
    add_backlog(queue, 1000, tenant_count)
    without_limit = page_reads(queue, 4)
    queue.limit(kind, name, rate="100/s", burst=100)
    assert page_reads(queue, 4) <= max_ratio * without_limit


def test_unrelated_limit_adds_few_page_reads_to_a_large_claim(queue: QueueHarness) -> None:
    add_backlog(queue, 1000, 1000)
    without_limit = page_reads(queue, 100)
    limit_idle_tenant(queue)
    assert page_reads(queue, 100) <= 1.4 * without_limit


@pytest.mark.parametrize("has_limit", [False, True], ids=["plain", "limit"])
@pytest.mark.parametrize("tenant_count", [1, 2000], ids=["one", "many"])
@pytest.mark.full_except("one-limit", "many-plain")
def test_old_snapshot_adds_few_page_reads_to_a_backlog(
    queue: QueueHarness, database: str, tenant_count: int, has_limit: bool
) -> None:
    add_backlog(queue, 4000, tenant_count)
    if has_limit:
        limit_idle_tenant(queue)
    without_snapshot = page_reads(queue, 16)
    with old_snapshot(database):
        for _ in range(3):
            queue.take(1000)
        assert page_reads(queue, 16) <= 1.2 * without_snapshot


def test_urgent_job_overtakes_a_single_backlog_at_once_or_under_an_old_snapshot_at_the_next_full_scan(
    queue: QueueHarness, database: str, clock: SimpleNamespace
) -> None:
    add_backlog(queue, 3250, 1)
    queue.take(4)
    urgent = queue.add(tenant="t0", priority=0)
    assert [lease.seq for lease in queue.take(1)] == urgent
    with old_snapshot(database):
        for size in (1000, 1000, 1000, 4):
            queue.take(size)
        urgent = queue.add(tenant="t0", priority=0)
        clock.now_s += round_robin.FULL_SCAN_INTERVAL_S
        assert [lease.seq for lease in queue.take(1)] == urgent


@pytest.mark.promise("blocked-flows-parked")
def test_pause_stops_a_single_backlog_that_ran_beside_another_limit(queue: QueueHarness) -> None:
    add_backlog(queue, 250, 1)
    limit_idle_tenant(queue)
    assert [len(queue.take(4)) for _ in range(3)] == [4] * 3
    queue.pause(GateKind.TENANT, "t0")
    assert not queue.take(4)


def test_new_tenant_gets_its_turn_beside_a_single_backlog_and_a_limit(queue: QueueHarness) -> None:
    add_backlog(queue, 250, 1)
    limit_idle_tenant(queue)
    for _ in range(3):
        queue.take(4)
    queue.add(10, tenant="new")
    assert tenants(queue.take(4)) == {"t0": 2, "new": 2}
