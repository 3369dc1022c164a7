"""The counts of due, blocked and startable deliveries, beside limits and very large queues."""

import random
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
from tests.support.fair_support import JOB, QueueHarness
from tests.support.reads_support import LEDGERS, POLICY, START, ledger_location, opened

from redrive.domain.delivery import HoldReason
from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import HOUR, MINUTE, SECOND
from redrive.ledger.records import Count
from redrive.ledger.stats import fleet, startable, throttled
from redrive.ledger.stats.fleet import DueView
from redrive.ledger.tables import destinations
from redrive.operations.pause.pausing import Pausing

pytestmark = [pytest.mark.slow, pytest.mark.promise("status-due")]
TENANTS = [f"t{number}" for number in range(8)]
ROUTES = [JOB, ("report", 1), ("webhook", 1)]
CREDENTIALS = {"dst_t0": "shared", "dst_t1": "shared"}
DUE_DELIVERIES = """
SELECT d.handler, d.tenant, d.destination, s.available_at FROM @delivery d JOIN @delivery_state s ON s.seq = d.seq
WHERE s.disposition = 0 AND s.hold = 0 AND s.available_at <= ?
"""


class Expected(NamedTuple):
    due: int
    kept_back: int
    startable: int
    oldest_due_us: int | None


@pytest.fixture(params=LEDGERS)
def queue(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[QueueHarness]:
    with opened(ledger_location(request, tmp_path)) as harness:
        yield QueueHarness(harness)


def read_due(queue: QueueHarness) -> DueView:
    return queue.desk.ledger.read_sync(lambda tx: fleet.count_due(tx, queue.desk.now))


def park(queue: QueueHarness) -> None:
    """Let claims run, and so park the blocked flows on PostgreSQL."""
    for _ in range(3):
        queue.take(4, routes=ROUTES)
        queue.desk.pass_time(SECOND)


def register_destinations(queue: QueueHarness) -> None:
    def operation(tx, now):
        for tenant in TENANTS:
            row = (f"dst_{tenant}", tenant, "hooks", None, "https://example.com/", 1, "{}", None, None, now, now)
            destinations.insert(tx, destinations.DestinationRow(*row), ["**"], POLICY)

    queue.desk.ledger.transact_sync(operation)
    for destination, credential in CREDENTIALS.items():
        queue.desk.change("UPDATE @destination SET credential = ? WHERE destination_id = ?", credential, destination)


def add_random_deliveries(queue: QueueHarness, rng: random.Random) -> None:
    def random_fields() -> dict[str, object]:
        tenant, (handler, _) = rng.choices(TENANTS, weights=[20, 5, 3, 1, 1, 1, 1, 1])[0], rng.choice(ROUTES)
        return {
            "tenant": tenant,
            "handler": handler,
            "destination": f"dst_{tenant}" if handler == "webhook" else rng.choice(["", "crm", f"dst_{tenant}"]),
            "priority": rng.randrange(4),
            "delay_us": rng.choice([0, 0, 0, 2 * SECOND, HOUR]),
            "hold": HoldReason.OPERATOR if rng.random() < 0.1 else HoldReason.NONE,
        }

    queue.add_each([random_fields() for _ in range(100)])
    queue.desk.pass_time(3 * SECOND)


def block_random_scopes(queue: QueueHarness, rng: random.Random) -> set[Gate]:
    blocked = {Gate(GateKind.TENANT, tenant) for tenant in rng.sample(TENANTS[:4], rng.randrange(3))}
    blocked |= {Gate(GateKind.DESTINATION, f"dst_{tenant}") for tenant in rng.sample(TENANTS[:4], rng.randrange(2))}
    shared = [Gate(GateKind.HANDLER, "report"), Gate(GateKind.DESTINATION, "crm"), Gate(GateKind.CREDENTIAL, "shared")]
    blocked |= {gate for gate in shared if rng.random() < 0.25}
    for gate in sorted(blocked):
        if gate.kind is GateKind.TENANT and rng.random() < 0.5:
            Pausing(queue.desk.ledger).pause(gate, reason="test")
        elif gate.kind is GateKind.DESTINATION and rng.random() < 0.5:
            queue.gate(gate.kind, gate.name, breaker=1, breaker_since=START, breaker_until=START + HOUR)
        else:
            queue.block(gate.kind, gate.name, START + HOUR)
    return blocked


def count_one_by_one(queue: QueueHarness, blocked: set[Gate], limits: dict[str, int], global_limit: int) -> Expected:
    free, kept_back, due_times = Counter[str](), 0, []
    for handler, tenant, destination, due_at in queue.desk.ask(DUE_DELIVERIES, queue.desk.now):
        credential = CREDENTIALS.get(destination, "") if handler == "webhook" else ""
        names = zip(GateKind, ("", handler, destination, tenant, credential), strict=True)
        if any(Gate(kind, name) in blocked for kind, name in names):
            kept_back += 1
        else:
            free[tenant] += 1
            due_times.append(due_at)
    can_start = min(global_limit, sum(min(count, limits.get(tenant, count)) for tenant, count in free.items()))
    return Expected(free.total(), kept_back, can_start, queue.desk.now - min(due_times) if due_times else None)


@pytest.mark.critical
@pytest.mark.parametrize("seed", range(30))
@pytest.mark.full_except(*(f"{ledger}-{seed}" for ledger in LEDGERS for seed in range(5)))
def test_counts_match_a_count_of_each_delivery(queue: QueueHarness, seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    rng = random.Random(seed)
    register_destinations(queue)
    blocked = block_random_scopes(queue, rng)
    add_random_deliveries(queue, rng)
    park(queue)
    add_random_deliveries(queue, rng)
    if blocked and rng.random() < 0.5:  # its deliveries stay parked until the next claim
        reopened = min(blocked)
        blocked.remove(reopened)
        queue.desk.change("DELETE FROM @gate WHERE kind = ? AND name = ?", int(reopened.kind), reopened.name)
    limits = {name: rng.randint(1, 9) for name in rng.sample(TENANTS, 3) if Gate(GateKind.TENANT, name) not in blocked}
    queue.gates(GateKind.TENANT, {tenant: {"concurrency": limit} for tenant, limit in limits.items()})
    if (global_limit := rng.choice([1000, 1000, 25])) < 1000:
        queue.limit(GateKind.ALL, concurrency=global_limit)
    expected = count_one_by_one(queue, blocked, limits, global_limit)

    view = read_due(queue)
    assert (view.due, view.kept_back, view.startable) == tuple(map(Count, expected[:3]))
    assert view.oldest_due_us == expected.oldest_due_us

    for scanned in (5, 40, 90):
        monkeypatch.setattr(throttled, "MAX_DUE", scanned)
        view = read_due(queue)
        for count, true_count in zip((view.due, view.kept_back, view.startable), expected, strict=False):
            assert count.count <= max(true_count, 1) if count.more else count.count == true_count


@pytest.mark.parametrize("is_parked", [False, True], ids=["ready", "parked"])
def test_blocked_tenant_with_a_huge_backlog_does_not_hide_the_others(
    queue: QueueHarness, is_parked: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(throttled, "MAX_DUE", 100)
    Pausing(queue.desk.ledger).pause(Gate(GateKind.TENANT, "whale"), reason="test")
    queue.add(400, tenant="whale")
    if is_parked:
        park(queue)
    queue.desk.pass_time(MINUTE)
    queue.limit(GateKind.TENANT, "t0", concurrency=2)
    queue.add_each([{"tenant": tenant} for tenant in TENANTS] * 5 + [{"tenant": "t1", "delay_us": SECOND}])
    queue.desk.pass_time(SECOND)
    view = read_due(queue)
    assert (view.due, view.startable, view.oldest_due_us) == (Count(41), Count(38), SECOND)
    assert view.kept_back.more
    assert 50 <= view.kept_back.count < 400


def test_free_tenant_with_a_huge_backlog_does_not_hide_blocked_ones_or_other_handlers(
    queue: QueueHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(throttled, "MAX_DUE", 100)
    queue.add(400, tenant="whale", handler="report")
    queue.desk.pass_time(MINUTE)
    queue.add_each([{"tenant": tenant} for tenant in TENANTS] * 2)
    read, now = queue.desk.ledger.read_sync, queue.desk.now
    assert read(lambda tx: startable.count_startable(tx, now, [JOB], 20)) == (16, now)
    Pausing(queue.desk.ledger).pause(Gate(GateKind.TENANT, "t0"), reason="test")
    view = read_due(queue)
    assert (view.due.more, view.kept_back) == (True, Count(2))
