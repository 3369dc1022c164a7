"""Complete retry policies, for tests that bypass the producer or need the same policy for any kind of delivery."""

from typing import Any

from redrive import Redrive
from redrive.domain.envelope import CURRENT_VERSION
from redrive.domain.policy import DURATION_FIELDS, JOBS, Policy, ResolvedPolicy
from redrive.domain.ports import HandlerDefaults
from redrive.domain.units import Microseconds
from redrive.ledger.tables import workers
from redrive.ledger.tx import Tx

UNUSUAL = ResolvedPolicy(7, "1h", "30s", 1.5, "10m", "2s", "full", "5m", "hold", count_throttled=True)
"""Differs from the defaults in every field."""


def full_policy(template: ResolvedPolicy = JOBS, /, **fields: Any) -> ResolvedPolicy:
    """Return ``template`` with these fields. Integer durations are microseconds, as on the tests' clocks."""
    for name in DURATION_FIELDS:
        if type(fields.get(name)) is int:
            fields[name] = Microseconds(fields[name])
    return template.overlay(Policy(**fields))


def register_handlers(app: Redrive, *names: str) -> None:
    """Register the default policy for handlers, as a worker of another application would."""
    defaults = [HandlerDefaults(name, CURRENT_VERSION, JOBS) for name in names]

    def start_and_stop(tx: Tx, now: int) -> None:
        worker = workers.register(tx, now, "-".join(("another", *names)), (), defaults, 0, None, 0, None)
        workers.retire(tx, now, worker)

    app.ledger.transact_sync(start_and_stop, "worker")
