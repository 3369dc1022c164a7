"""Throttled deliveries cost other work almost nothing on PostgreSQL, and start as soon as their limit opens."""

import asyncio
import random
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import psycopg
import pytest
from tests.support import stored
from tests.support.fair_support import JOB, LEASE, QueueHarness, tenants
from tests.support.page_reads import measure
from tests.support.raw_sql import execute
from tests.support.reads_support import START, LedgerHarness, ledger_location, opened

from redrive import Redrive
from redrive.domain.delivery import Lease
from redrive.domain.limits import FOREVER, GateKind
from redrive.domain.units import HOUR, MINUTE, SECOND
from redrive.ledger.stats import startable, throttled

pytestmark = pytest.mark.promise("blocked-flows-parked")
WEBHOOK = ("webhook", 1)
OPENS_AT = START + 15 * MINUTE
LIMITS: dict[str, tuple[GateKind, dict[str, int], str]] = {
    "throttled": (GateKind.DESTINATION, {"blocked_until": OPENS_AT}, "blocked_until = 0"),
    "paused": (GateKind.TENANT, {"paused_until": FOREVER}, "paused_until = 0"),
    "breaker": (GateKind.DESTINATION, {"breaker": 1, "breaker_until": OPENS_AT}, "breaker = 0"),
    "rate": (GateKind.TENANT, {"interval_ns": 15 * MINUTE * 1000, "burst": 1}, "burst = 9"),
    "concurrency": (GateKind.TENANT, {"concurrency": 1}, "concurrency = 9"),
}
"""Each kind of limit: its scope, its columns, and a change that relaxes it."""


@pytest.fixture(params=["postgres"])
def queue(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[QueueHarness]:
    with opened(ledger_location(request, tmp_path)) as harness:
        yield QueueHarness(harness)


def throttle(queue: QueueHarness, limit: str, count: int = 1, depth: int = 4, route: Any = JOB) -> list[Lease]:
    """Queue deliveries behind a limit for tenants t0, t1 and so on. Return the leases that used up the limits."""
    kind, columns, _ = LIMITS[limit]
    names = [f"t{number}" for number in range(count)]
    queue.gates(kind, dict.fromkeys(names, columns))
    queue.add_each([{"tenant": name, "handler": route[0]} for name in names] * depth)
    leases = queue.claim(1000, routes=[route]).leases
    queue.desk.pass_time(SECOND)
    for _ in range(2 + depth // 500):
        assert not queue.claim(routes=[route]).leases
    return leases


def has_due_work(queue: QueueHarness, route: Any = JOB) -> bool:
    due_at = asyncio.run(queue.desk.ledger.next_due([route]))
    return due_at is not None and due_at <= queue.desk.now


@pytest.mark.slow
@pytest.mark.parametrize("limit", LIMITS)
@pytest.mark.full_except("throttled")
def test_300_throttled_tenants_add_few_page_reads_to_other_webhooks(database: str, limit: str) -> None:
    def page_reads(count: int) -> int:
        def deliver() -> None:
            queue.add(count, handler="webhook")
            for _ in range(1 + count // 10):
                assert queue.take(routes=[WEBHOOK])
            has_due_work(queue, WEBHOOK)

        return min(measure("blocks_fetched", deliver) for _ in range(3))

    with closing(LedgerHarness(database)) as harness:
        queue = QueueHarness(harness)
        queue.add(800, handler="webhook")  # so that the indexes are as deep before as after
        queue.take(800, routes=[WEBHOOK])
        single, backlog = page_reads(1), page_reads(15)
        throttle(queue, limit, 300, 2, WEBHOOK)
        assert page_reads(1) <= 1.3 * single
        assert page_reads(15) <= 1.3 * backlog
        assert not has_due_work(queue, WEBHOOK)


@pytest.mark.parametrize("limit", LIMITS)
@pytest.mark.parametrize("is_removed", [False, True], ids=["relaxed", "removed"])
def test_parked_deliveries_start_when_their_limit_changes(queue: QueueHarness, limit: str, is_removed: bool) -> None:
    running = throttle(queue, limit)
    assert not has_due_work(queue)
    queue.desk.change("DELETE FROM @gate" if is_removed else f"UPDATE @gate SET {LIMITS[limit][2]}")
    assert has_due_work(queue)
    claimed = queue.claim(5)
    assert claimed.dwells == [SECOND] * (4 - len(running))
    assert not claimed.closed
    assert queue.desk.ask("SELECT flow FROM @parked_flow UNION ALL SELECT target FROM @parking_wakeup") == []


@pytest.mark.parametrize("limit", ["throttled", "breaker", "rate", "concurrency"])
def test_parked_deliveries_start_when_their_wait_or_the_permits_lease_ends(queue: QueueHarness, limit: str) -> None:
    throttle(queue, limit)
    opens_at = START + LEASE if limit == "concurrency" else OPENS_AT
    assert asyncio.run(queue.desk.ledger.next_due([JOB])) == opens_at
    queue.desk.now = opens_at
    assert queue.claim().leases


def test_finished_attempt_passes_its_permit_to_a_parked_delivery(queue: QueueHarness) -> None:
    queue.end(throttle(queue, "concurrency"))
    assert has_due_work(queue)
    claimed = queue.claim()
    (lease,) = claimed.leases
    assert claimed.limited == {lease.seq}


@pytest.mark.slow
@pytest.mark.parametrize("change", ["unblock", "finish", "finish-from-old-snapshot"])
def test_change_that_overlaps_with_parking_is_not_lost(database: str, change: str) -> None:
    finish = """UPDATE redrive.delivery_state SET disposition = 2, leased_by = NULL, leased_until = NULL,
                started_at = NULL WHERE disposition = 1"""
    with closing(LedgerHarness(database)) as harness, psycopg.connect(database) as conn:
        queue = QueueHarness(harness)
        throttle(queue, "throttled" if change == "unblock" else "concurrency", depth=int(change != "unblock"))
        queue.add(tenant="t0")
        if change == "finish-from-old-snapshot":
            conn.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
        conn.execute({"unblock": "UPDATE redrive.gate SET blocked_until = 0", "finish": finish}.get(change, "SELECT 1"))
        assert not queue.claim().leases
        conn.execute(finish)
        conn.commit()
        assert len(queue.claim().leases) == 1


def test_destination_that_leaves_a_paused_credential_is_woken(queue: QueueHarness) -> None:
    queue.desk.publish("event", ["shop"])
    queue.desk.change("UPDATE @destination SET credential = 'shared'")
    queue.pause(GateKind.CREDENTIAL, "shared")
    assert not queue.take(routes=[WEBHOOK])
    queue.desk.change("UPDATE @destination SET credential = NULL")
    assert queue.take(routes=[WEBHOOK])


@pytest.mark.slow
def test_rate_token_rewrites_a_few_rows_of_a_large_backlog(queue: QueueHarness) -> None:
    (first,) = throttle(queue, "rate", depth=1200)
    queue.desk.now = OPENS_AT
    leases: list[Lease] = []
    assert measure("tuples_updated", lambda: [leases.extend(queue.claim().leases) for _ in range(3)]) <= 10
    assert [lease.seq for lease in leases] == [first.seq + 1]
    assert not has_due_work(queue)


def test_resumed_tenants_keep_their_order_and_share(queue: QueueHarness) -> None:
    throttle(queue, "paused", 2, 6)
    queue.open()
    queue.add(6, tenant="other")
    queue.add(tenant="t0")
    (urgent,) = queue.add(tenant="t0", priority=0)
    leases = queue.take(9)
    assert tenants(leases) == {"t0": 3, "t1": 3, "other": 3}
    first, *rest = [lease.seq for lease in (*leases, *queue.drain(2)) if lease.tenant == "t0"]
    assert (first, len(rest), rest) == (urgent, 7, sorted(rest))


def test_flow_keeps_draining_after_its_only_ready_delivery_is_cancelled(queue: QueueHarness) -> None:
    throttle(queue, "paused")
    queue.open()
    (lease,) = queue.take(1)
    queue.desk.cancel(lease.seq + 1)
    assert len(queue.take()) == 2


def test_parked_delivery_expires_and_can_be_replayed(queue: QueueHarness) -> None:
    throttle(queue, "paused", depth=1)
    queue.desk.pass_time(25 * HOUR)
    queue.desk.reap()
    ((seq,),) = queue.desk.ask("SELECT seq FROM @dead_letter")
    assert not queue.claim().closed
    queue.open()
    queue.desk.redrive(seq)
    assert has_due_work(queue)
    assert queue.take()


def test_poll_behind_another_handlers_backlog_omits_only_parked_deliveries(queue: QueueHarness) -> None:
    queue.add(40, handler="other")
    throttle(queue, "paused")
    assert not has_due_work(queue)
    queue.add()
    queue.desk.pass_time(MINUTE)
    assert has_due_work(queue)


def test_statistics_count_parked_deliveries_once(queue: QueueHarness) -> None:
    throttle(queue, "throttled", 2)
    queue.add(tenant="t0")
    read, now = queue.desk.ledger.read_sync, queue.desk.now
    due = read(lambda tx: throttled.due_work(tx, now, throttled.reopening_times(tx, now), 100))
    assert (due.free.count, due.gated.count, due.opens_at) == (0, 9, OPENS_AT)
    queue.open()
    assert read(lambda tx: startable.count_startable(tx, now, [JOB], 100)) == (9, START)


@pytest.mark.full
@pytest.mark.parametrize("seed", range(5))
def test_random_limit_changes_neither_strand_nor_reorder_deliveries(queue: QueueHarness, seed: int) -> None:
    rng = random.Random(seed)
    waiting: dict[str, list[int]] = {name: [] for name in "abc"}
    limited: set[str] = set()
    running: list[Lease] = []
    for _ in range(150):
        name, step = rng.choice("abc"), rng.randrange(6)
        if step <= 1:
            waiting[name] += queue.add(rng.randint(1, 9), tenant=name)
        elif step == 2:
            if not queue.desk.change("DELETE FROM @gate WHERE name = ?", name):
                kind, columns, _ = rng.choice(list(LIMITS.values()))
                queue.gate(kind, name, **columns)
            limited ^= {name}
        elif step == 3 and waiting[name]:
            queue.desk.cancel(waiting[name].pop(0))
        elif step == 4:
            queue.end(running)
            running = []
        queue.desk.pass_time(SECOND)
        size = rng.randint(1, 4)
        leases = queue.claim(size, lease_us=HOUR).leases
        running += leases
        assert [lease.seq for lease in leases] == [waiting[lease.tenant].pop(0) for lease in leases]
        assert len(leases) == size or not any(waiting[name] for name in waiting.keys() - limited)


REPORTS = """
import os, redrive
app = redrive.Redrive(os.environ["REDRIVE_LEDGER"])

@app.task(name="report", pool="reports")
def report():
    pass

def enqueue():
    for options in [{"priority": 0}, {"priority": 2}, {"pool": "other"}] * 3:
        report.using(**options).enqueue()
"""
UNFINISHED = "SELECT count(*), count(*) FILTER (WHERE parked) FROM redrive.delivery_state WHERE disposition <> 2"


def test_resumed_task_runs_in_every_pool_and_priority(database: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("REDRIVE_LEDGER", database)
    exec(REPORTS, shop := {"__name__": "shop"})
    with shop["app"] as app:
        app.init()
        shop["enqueue"]()
        app.pause(handler="report", as_is=True, reason="outage")
        app.run(burst=True)
        assert execute(database, UNFINISHED) == [(9, 9)]
        app.resume(handler="report", reason="fixed")
        app.run(burst=True)
        assert execute(database, UNFINISHED) == [(0, 0)]


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.real_migrations
def test_migration_frees_the_jobs_that_0_7_0_left_parked(database: str) -> None:
    stored.load("0.7.0", database, "stranded")
    assert execute(database, UNFINISHED) == [(6, 6)]
    ((due_us,),) = execute(database, "SELECT max(available_at) FROM redrive.delivery_state")
    with Redrive(database, clock=lambda: due_us + 3_600_000_000) as app:
        app.init()
        app.handler("report")(lambda context, payload: None)
        app.run(burst=True)
    assert execute(database, UNFINISHED) == [(0, 0)]
