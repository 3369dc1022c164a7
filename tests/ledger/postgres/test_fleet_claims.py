"""The page reads and fairness of claims on PostgreSQL, with several workers or many handlers."""

from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import psycopg
import pytest
from tests.support.fair_support import JOB, LEASE, QueueHarness, tenants
from tests.support.page_reads import measure
from tests.support.reads_support import LedgerHarness

from redrive.domain.identity import compute_route_id, compute_share_id
from redrive.domain.limits import GateKind
from redrive.domain.ports import LaneDemand

pytestmark = pytest.mark.slow

ROUTES = [(f"job{number}", 1) for number in range(50)]
DEMANDS = (LaneDemand(4), LaneDemand(0, 4, 0), LaneDemand(0, 0, 4))


@pytest.fixture
def queue(database: str) -> Iterator[QueueHarness]:
    with closing(LedgerHarness(database)) as harness:
        yield QueueHarness(harness)


@pytest.fixture
def workers(queue: QueueHarness) -> list[int]:
    return [queue.desk.worker, *(queue.desk.register(name) for name in "bcd")]


def add_tenants(queue: QueueHarness, count: int, depth: int = 1) -> list[str]:
    """Give each tenant ``depth`` jobs, and return the tenants in round-robin order."""
    names = [f"t{number}" for number in range(count)]
    queue.add_each({"tenant": name} for name in names * depth)
    return sorted(names, key=compute_share_id)


def add_handlers(queue: QueueHarness, routes: Sequence[tuple[str, int]], depth: int) -> None:
    queue.add_each({"handler": handler, "tenant": f"t{number}"} for number in range(depth) for handler, _ in routes)


@pytest.mark.critical
def test_limits_add_few_page_reads_when_workers_meet_locked_jobs(
    queue: QueueHarness, workers: list[int], database: str
) -> None:
    def claim() -> None:
        for worker in workers * 3:
            assert len(queue.claim(4, worker=worker).leases) == 4

    locked = [compute_share_id(name) for name in add_tenants(queue, 1500)[::4]]
    with psycopg.connect(database) as rival:
        rival.execute("SELECT FROM redrive.delivery_state WHERE share = ANY (%s) FOR UPDATE", [locked])
        unlimited = measure("blocks_fetched", claim)
        queue.limit(GateKind.TENANT, "idle", rate="100/s")
        idle = measure("blocks_fetched", claim)
        queue.limit(GateKind.HANDLER, "job", rate="100000/s")
        unreached = measure("blocks_fetched", claim)
    assert idle <= 1.4 * unlimited
    assert unreached <= 1.8 * unlimited


@pytest.mark.parametrize("has_limit", [False, True], ids=["plain", "limit"])
def test_50_backlogged_handlers_cost_about_as_many_page_reads_as_two(queue: QueueHarness, has_limit: bool) -> None:
    def page_reads(routes: Sequence[tuple[str, int]]) -> int:
        def run_jobs() -> None:
            for demand in DEMANDS * 2:
                assert len(queue.take(demand, routes=routes)) == 4

        return min(measure("blocks_fetched", run_jobs) for _ in range(2))

    add_handlers(queue, ROUTES, 30)
    if has_limit:
        queue.limit(GateKind.TENANT, "idle", rate="100/s")
    two, fifty = page_reads(ROUTES[:2]), page_reads(ROUTES)
    assert fifty <= 1.1 * two


@pytest.mark.promise("claims-are-fair")
@pytest.mark.parametrize("lane", [0, 1, 2])
def test_new_work_of_an_idle_handler_gets_its_next_turn(queue: QueueHarness, lane: int) -> None:
    add_handlers(queue, ROUTES[::2], 8)
    for handler, _ in ROUTES[:6:2]:
        assert {lease.handler for lease in queue.take(4, routes=ROUTES)} == {handler}
    seqs = queue.add(handler="job49" if lane else "job5")  # retries and replays do not wait for first attempts
    queue.change_state(seqs, lane=lane)
    leases = queue.take(DEMANDS[lane], routes=ROUTES)
    assert len(leases) == 4
    assert seqs[0] in {lease.seq for lease in leases}


def test_one_claim_finds_every_lane_of_its_own_handlers(queue: QueueHarness) -> None:
    for lane, step in enumerate((3, 5, 7)):
        queue.change_state(queue.add_each({"handler": name} for name, _ in ROUTES[::step] * 3), lane=lane)
    leases = queue.take(LaneDemand(90, 1, 1), routes=ROUTES[:25])
    expected = Counter(name for step in (3, 5, 7) for name, _ in ROUTES[:25:step] * 3)
    assert Counter(lease.handler for lease in leases) == expected


@pytest.mark.promise("claims-are-fair")
@pytest.mark.parametrize("has_limit", [False, True], ids=["plain", "limit"])
def test_workers_start_each_backlog_apart_and_serve_every_tenant_once_per_round(
    queue: QueueHarness, workers: list[int], has_limit: bool
) -> None:
    if has_limit:
        queue.limit(GateKind.HANDLER, "job", rate="100000/s")
    for _ in range(2):
        names = add_tenants(queue, 60, depth=5)
        served = {worker: queue.claim(3, worker=worker).leases for worker in workers}
        assert len({lease.tenant for leases in served.values() for lease in leases}) == 12
        for worker in workers * 3:
            served[worker] += queue.claim(19, worker=worker).leases
        assert all(tenants(leases) == Counter(names) for leases in served.values())
        assert len(queue.claim(60).leases) == 60
        for worker in workers:  # all end at the same tenant
            queue.add()
            assert queue.claim(1, worker=worker).leases
            assert not queue.claim(worker=worker).leases


@pytest.mark.promise("claims-are-fair")
def test_claims_that_a_limit_keeps_short_do_not_restart_the_round(queue: QueueHarness) -> None:
    names = add_tenants(queue, 12, depth=8)
    queue.limit(GateKind.HANDLER, "job", concurrency=2)
    assert tenants(lease for _ in range(6) for lease in queue.take(5)) == Counter(names)


def test_each_job_of_a_claim_is_charged_to_its_own_limits(queue: QueueHarness) -> None:
    add_tenants(queue, 3, depth=30)
    queue.limit(GateKind.TENANT, "t0", rate="1/h", burst=9)
    queue.limit(GateKind.TENANT, "t1", concurrency=11)
    assert tenants(lease for _ in range(10) for lease in queue.claim(6).leases) == {"t0": 9, "t1": 11, "t2": 30}


@pytest.mark.critical
@pytest.mark.promise("gates-are-judged-under-their-lock")
def test_concurrent_and_interrupted_claims_spend_exactly_the_burst(
    queue: QueueHarness, workers: list[int], database: str
) -> None:
    """The call is that of a 0.8.0 worker. Every third transaction is lost, as in a crash."""
    claim = (
        "SELECT count(seq) FROM redrive.reserve(%s, %s, 4, 0, 0, %s, 0, false, false" + ", '{}'" * 9 + ", NULL, NULL)"
    )

    def work(worker: int) -> int:
        leased = 0
        with psycopg.connect(database, autocommit=True, options=f"-c redrive.now={queue.desk.now}") as conn:
            for is_lost in (True, False, False) * 5:
                with conn.transaction(force_rollback=is_lost):
                    ((count,),) = conn.execute(claim, [worker, [compute_route_id(*JOB)], LEASE])
                leased += 0 if is_lost else count
        return leased

    add_tenants(queue, 300)
    queue.limit(GateKind.HANDLER, "job", rate="100/s", burst=101)
    with ThreadPoolExecutor(len(workers)) as pool:
        assert sum(pool.map(work, workers)) == 101
