"""Helpers for tests of batches."""

import threading
from collections.abc import Iterable
from typing import Any

from tests.support.console_rig import HOUR, SECOND, ConsoleRig
from tests.support.policies import full_policy

from redrive import Batch, JobSpec
from redrive.ledger.base import Ledger
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection
from redrive.runtime.batch_watcher import _review_all

POLICY = full_policy(max_attempts=2, max_age=HOUR, base=SECOND)


def spec(key: Any, handler: str = "job", **options: Any) -> JobSpec:
    return JobSpec(handler, **{"payload": {"n": str(key)}, "key": key, "policy": POLICY, **options})


def create(rig: ConsoleRig, keys: Iterable[Any], name: str = "import", **options: Any) -> Batch:
    """Create a batch whose callbacks have handlers that no process knows."""
    callbacks = {"on_success": spec(name, "success"), "on_complete": spec(name, "complete")}
    return rig.app.batch(map(spec, keys), **{"key": name, "allow_unknown": True, **callbacks, **options})


def settle_batches(ledger: Ledger) -> bool:
    """Enqueue every callback that is due. Return False if a lock postponed a batch."""
    return all(_review_all(ledger, threading.Event()))


def enqueued_callbacks(rig: ConsoleRig) -> list[str]:
    """Do the workers' polling, and return the handlers of the callbacks in the ledger."""
    assert settle_batches(rig.app.ledger)
    views = rig.app.operations.search(DeliveryFilter(), limit=1000).items
    return sorted(view.handler for view in views if view.handler != "job")


def replay(rig: ConsoleRig, *deliveries: str) -> None:
    """Make dead letters wait again."""
    selection = Selection(deliveries=deliveries, allow_in_doubt=True)
    plan = rig.app.plans.create(selection, reason="fixed", pacing=Pacing(canary=0))
    rig.app.releases.start(plan.id, attended=True)
    for _ in deliveries:
        rig.desk.pass_time(SECOND)
        rig.app.releases._step(plan.id)
