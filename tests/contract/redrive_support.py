"""Deliveries that died, and releases that bring them back, on a ledger that a test fills by hand."""

from __future__ import annotations

from typing import Any

from tests.contract.reads_support import OK, REFUSED, Desk

from redrive.domain.gates import Rate
from redrive.domain.identity import to_text
from redrive.ledger.integrity.verify import verify
from redrive.ledger.tables.redrives import RedriveView
from redrive.recovery.plans import Pacing, Plans
from redrive.recovery.preview import Selection
from redrive.recovery.releases import Releases

FAST = Pacing(rate=Rate(1_000_000, 1_000_000), canary=0)


def bury(desk: Desk, *keys: str, outcome: Any = REFUSED, **facts: Any) -> list[str]:
    """Deliveries that are dead after one attempt."""
    made = [desk.enqueue(key, **facts) for key in keys]
    for one in made:
        desk.attempt(outcome, one.seq)
    return [printed(one.delivery_id) for one in made]


def printed(delivery_id: bytes) -> str:
    return to_text("dlv", delivery_id)


def sound(desk: Desk) -> None:
    report = verify(desk.ledger)
    assert report.ok, report.problems


def attempt_all(desk: Desk) -> None:
    """What waits is delivered."""
    for lease in desk.reserve(100):
        desk.end(lease, OK)


def of(*deliveries: str, **more: Any) -> Selection:
    return Selection(deliveries=deliveries, **more)


def released(desk: Desk, selection: Selection | None = None, pacing: Pacing = FAST) -> RedriveView:
    """A plan of what is dead, of which everything that may go out has."""
    plan = Plans(desk.ledger).create(selection or Selection(), reason="mended", pacing=pacing)
    Releases(desk.ledger).start(plan.id, attended=True)
    return stepped(desk, plan)


def stepped(desk: Desk, plan: RedriveView) -> RedriveView:
    Releases(desk.ledger).step(plan.id)
    return Plans(desk.ledger).show(plan.id)
