"""Stages a hang in the ledger, as a worker would report it."""

import asyncio
from collections.abc import Sequence

from redrive import Redrive
from redrive.domain.delivery import Lease, lease_key
from redrive.domain.hangs import AttemptActivity, AttemptSample
from redrive.domain.policy import JOBS
from redrive.domain.ports import LaneDemand
from redrive.domain.stack import StackFrame, encode_live_stack
from redrive.domain.units import HOUR
from redrive.ledger.tables import stuck

LOCATION = "shop/jobs.py:42 in export"
STACK = encode_live_stack(
    [StackFrame("shop/jobs.py", 42, "export"), StackFrame("threading.py", 655, "Event.wait", in_app=False)]
)


def stage_stuck_job(app: Redrive, handler: str) -> None:
    """Enqueue and lease a job, and report it as past its timeout. Neither the lease nor the report expires soon."""
    app.enqueue(handler, key="stuck", allow_unknown=True, policy=JOBS)
    ledger, routes = app.ledger, [(handler, 1)]
    worker = asyncio.run(ledger.register_worker("stuck", routes))
    (lease,) = asyncio.run(ledger.claim(worker, routes, LaneDemand(1), HOUR)).leases
    asyncio.run(ledger.retire_worker(worker))  # or other handlers would seem to lack a worker
    sample = AttemptSample(
        key=lease_key(lease), handler=handler, activity=AttemptActivity.PAST_TIMEOUT, active_us=0, stack=STACK
    )
    ledger.transact_sync(lambda tx, now: stuck.record_samples(tx, now + HOUR, worker, [sample]))


def report_hang(app: Redrive, leases: Sequence[Lease], activity: str = "hung", worker: int = 1) -> None:
    """Replace a worker's report with these leases. It expires after 15 s, so advance the clock first.

    ``activity`` is ``active``, ``stalled`` (not certain), ``hung`` or ``past_timeout``.
    """
    samples = [
        AttemptSample(
            key=lease_key(lease), handler=lease.handler, activity=AttemptActivity(activity), active_us=0, stack=STACK
        )
        for lease in leases
    ]
    app.ledger.transact_sync(lambda tx, now: stuck.record_samples(tx, now, worker, samples))
