"""Deliveries that died, and releases that bring them back, on a ledger that a test fills by hand."""

from typing import Any

from tests.support.reads_support import OK, REFUSED, LedgerHarness

from redrive.domain.identity import to_text
from redrive.domain.limits import Rate
from redrive.ledger.integrity.verify import verify
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.plans import Plans
from redrive.operations.replays.preview import Selection
from redrive.operations.replays.releases import Releases

FAST = Pacing(rate=Rate(1_000_000, per_us=1_000_000), canary=0)


def create_dead_letters(harness: LedgerHarness, *keys: str, outcome: Any = REFUSED, **fields: Any) -> list[str]:
    """Deliveries that are dead after one attempt."""
    enqueued = [harness.enqueue(key, **fields) for key in keys]
    for delivery in enqueued:
        harness.attempt(outcome, delivery.seq)
    return [delivery_id_text(delivery.delivery_id) for delivery in enqueued]


def delivery_id_text(delivery_id: bytes) -> str:
    return to_text("dlv", delivery_id)


def assert_consistent(harness: LedgerHarness) -> None:
    report = verify(harness.ledger)
    assert report.ok, report.problems


def attempt_all(harness: LedgerHarness) -> None:
    """What waits is delivered."""
    for lease in harness.reserve(100):
        harness.end(lease, OK)


def selection_of(*deliveries: str, **options: Any) -> Selection:
    return Selection(deliveries=deliveries, **options)


def start_replay(harness: LedgerHarness, selection: Selection | None = None, pacing: Pacing = FAST) -> ReplayView:
    """A plan of what is dead, of which everything that may go out has."""
    plan = Plans(harness.ledger).create(selection or Selection(), reason="mended", pacing=pacing)
    Releases(harness.ledger).start(plan.id, attended=True)
    return step_replay(harness, plan)


def step_replay(harness: LedgerHarness, plan: ReplayView) -> ReplayView:
    Releases(harness.ledger)._step(plan.id)
    return Plans(harness.ledger).show(plan.id)
