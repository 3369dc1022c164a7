"""Jobs that fail in known ways, on a ledger with a manual clock."""

from typing import Any

from tests.support.console_rig import ConsoleRig
from tests.support.policies import full_policy

from redrive.domain.limits import Gate, GateKind
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.units import DAY
from redrive.ledger.base import EnqueueRequest

BUG = Outcome(
    OutcomeKind.RETRYABLE, Category.HANDLER_ERROR, error="KeyError", location="shop.py:4 in bill", message="x"
)
RETRIES = full_policy(max_attempts=24, max_age=7 * DAY, base="8s", jitter="none")
HANDLERS = ("job", "mail", "sync", "bill")
ACME = Gate(GateKind.TENANT, "acme")


def enqueue(rig: ConsoleRig, count: int, **fields: Any) -> None:
    keys = range(rig.events, rig.events + count)
    rig.events += count
    items = [rig.desk.item(str(key), **{"destination": "", "policy": RETRIES, **fields}) for key in keys]
    rig.desk.ledger.submit(EnqueueRequest("library", "tests", items), {})


def work(rig: ConsoleRig, outcome: Outcome, count: int = 0, **fields: Any) -> None:
    """Enqueue jobs, and end every due job's attempt with an outcome."""
    if count:
        enqueue(rig, count, **fields)
    while leases := rig.desk.reserve(500, routes=[(handler, 1) for handler in HANDLERS]):
        rig.desk.pass_time(1_000)
        rig.desk.end_all([rig.desk.closing(lease, outcome) for lease in leases])


def wait(rig: ConsoleRig, us: int) -> None:
    rig.desk.pass_time(us)
    rig.desk.change("UPDATE @worker SET seen_at = ?", rig.desk.now)
