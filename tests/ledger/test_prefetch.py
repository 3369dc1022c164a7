"""A prefetching claim leases only work that can afford to wait, and a refused one changes nothing."""

import asyncio
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from tests.support.fair_support import LEASE, LONG_LIVED_POLICY, QueueHarness
from tests.support.policies import full_policy
from tests.support.reads_support import BUSY, LEDGERS, REFUSED, SHUTDOWN, ledger_location, opened

from redrive import Redrive
from redrive.domain.handlers import CLEANUP, SWEEP, WEBHOOK
from redrive.domain.limits import GateKind
from redrive.domain.outcome import Outcome
from redrive.domain.policy import Policy
from redrive.domain.ports import ClaimResult, LaneDemand, Prefetch
from redrive.domain.units import HOUR, SECOND

pytestmark = pytest.mark.promise("prefetch-only-safe-work")
ROUTES = [(handler, 1) for handler in ("job", WEBHOOK, SWEEP, CLEANUP)]


@pytest.fixture(params=LEDGERS)
def queue(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[QueueHarness]:
    with opened(ledger_location(request, tmp_path)) as harness:
        yield QueueHarness(harness)


def prefetch(queue: QueueHarness, size: int = 10, webhook_room: int | None = None) -> ClaimResult:
    ledger, worker = queue.desk.ledger, queue.desk.worker
    return asyncio.run(ledger.claim(worker, ROUTES, LaneDemand(size), LEASE, prefetch=Prefetch(webhook_room)))


def add_attempted(queue: QueueHarness, outcome: Outcome, policy: Policy = LONG_LIVED_POLICY) -> int:
    (seq,) = queue.add(policy=policy)
    queue.desk.attempt(outcome)
    queue.desk.pass_time(5 * SECOND)
    return seq


def add_ordered(queue: QueueHarness, **options: str) -> None:
    with Redrive(queue.desk.url, environment="test", clock=queue.desk.clock) as app:
        app.enqueue("job", None, key="ordered", policy=LONG_LIVED_POLICY, allow_unknown=True, **options)
    asyncio.run(queue.desk.ledger.advance_turns())


def add_limited(queue: QueueHarness, kind: GateKind, **limit: object) -> None:
    queue.limit(kind, "acme", **limit)
    queue.add()


def add_probe(queue: QueueHarness) -> None:
    queue.gate(GateKind.DESTINATION, "acme", breaker=1, breaker_until=1)
    queue.add()


UNSAFE: dict[str, Callable[[QueueHarness], object]] = {
    "only-attempt": lambda queue: queue.add(policy=full_policy(max_attempts=1)),
    "last-attempt": lambda queue: add_attempted(queue, BUSY, full_policy(max_attempts=2)),
    "hold": lambda queue: queue.add(policy=full_policy(on_unknown="hold")),
    "confirm": lambda queue: queue.add(policy=full_policy(on_unknown="confirm")),
    "expires-with-lease": lambda queue: queue.add(policy=full_policy(max_age="80s")),
    "expires-in-backoff": lambda queue: queue.add(policy=full_policy(max_age="1h", base="1h")),
    "expires-in-floor": lambda queue: queue.add(policy=full_policy(max_age="1h", floor="1h")),
    "expires-in-later-backoff": lambda queue: add_attempted(queue, BUSY, full_policy(max_age="10m", factor=1000)),
    "lock": lambda queue: add_ordered(queue, lock="account"),
    "sequence": lambda queue: add_ordered(queue, sequence="account"),
    "rate": lambda queue: add_limited(queue, GateKind.TENANT, rate="1/h"),
    "concurrency": lambda queue: add_limited(queue, GateKind.DESTINATION, concurrency=1),
    "probe": add_probe,
    "returned": lambda queue: add_attempted(queue, SHUTDOWN),
    "replay": lambda queue: queue.desk.redrive(add_attempted(queue, REFUSED), attempts=5),
    "sweep": lambda queue: queue.add(handler=SWEEP),
    "sweep-partition": lambda queue: queue.add(handler=CLEANUP),
}


@pytest.mark.parametrize("kind", UNSAFE)
def test_one_unsafe_delivery_refuses_the_claim_and_stays_claimable(queue: QueueHarness, kind: str) -> None:
    UNSAFE[kind](queue)
    queue.add(3, tenant="other")
    states = "SELECT seq, disposition, attempt, fence FROM @delivery_state ORDER BY seq"
    before = queue.desk.ask(states)
    claimed = prefetch(queue)
    assert (claimed.refused, claimed.leases) == (True, [])
    assert queue.desk.ask(states) == before
    assert len(queue.claim(routes=ROUTES).leases) == 4


def test_first_attempts_and_retries_are_prefetched_beside_unrelated_limits(queue: QueueHarness) -> None:
    retry = add_attempted(queue, BUSY)
    queue.limit(GateKind.TENANT, "idle", rate="1/s")
    queue.limit(GateKind.TENANT, "acme", weight=2)
    queue.pause(GateKind.TENANT, "paused")
    queue.add(tenant="paused", policy=full_policy(max_attempts=1))
    fresh = queue.add(2, policy=full_policy(max_attempts=2, max_age="2m"))
    assert {lease.seq for lease in prefetch(queue).leases} == {retry, *fresh}
    assert not prefetch(queue).refused


def test_prefetched_job_survives_the_loss_of_its_worker(queue: QueueHarness) -> None:
    queue.add(policy=full_policy(max_attempts=2))
    assert len(prefetch(queue).leases) == 1
    queue.desk.pass_time(LEASE)
    queue.desk.reap()
    queue.desk.pass_time(HOUR)
    assert [lease.attempt for lease in queue.claim(solo=True).leases] == [2]


def test_refused_claims_cost_no_tenant_or_destination_its_turn(queue: QueueHarness) -> None:
    once = replace(LONG_LIVED_POLICY, max_attempts=1)
    flows = [(tenant, destination) for tenant in "abc" for destination in "xy"]
    queue.add_each({"tenant": tenant, "destination": name, "policy": once} for tenant, name in flows * 3)
    served = []
    for _ in range(2 * len(flows)):
        assert prefetch(queue, 2).refused
        served += [(lease.tenant, lease.destination) for lease in queue.take(1)]
    assert sorted(served) == sorted(flows * 2)


def test_webhooks_with_their_own_slots_only_have_to_fit_into_them(queue: QueueHarness) -> None:
    queue.desk.publish("paid", ["a", "b"], policy=full_policy(max_attempts=1))
    queue.add(3)
    assert prefetch(queue, webhook_room=None).refused
    assert prefetch(queue, webhook_room=1).refused
    assert len(prefetch(queue, webhook_room=2).leases) == 5
