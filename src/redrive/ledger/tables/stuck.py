"""Each worker's report of its long-running attempts, stored beside the work counters.

A row's ``detail`` is the worker, and its ``destination`` describes one attempt.
"""

import json
from collections import Counter
from collections.abc import Sequence
from typing import Final, NamedTuple

from redrive.domain.delivery import LeaseKey
from redrive.domain.hangs import AttemptActivity, AttemptSample
from redrive.domain.stack import live_location, stack_id
from redrive.domain.units import SECOND
from redrive.ledger.statements import sql
from redrive.ledger.tables.stacks import store_stack
from redrive.ledger.tx import Tx

EXPIRY_US: Final = 15 * SECOND
"""Workers repeat their reports every few seconds, so older ones belong to a worker that has stopped."""


class ReportedAttempt(NamedTuple):
    """A long-running attempt that still holds its lease."""

    seq: int
    fence: int
    started_at: int
    delivery_id: bytes
    handler: str
    tenant: str
    activity: AttemptActivity
    since_at: int
    """When it stalled, or when it started if it is active or past its timeout."""
    stack: str | None

    @property
    def location(self) -> str | None:
        """The innermost application frame, such as ``shop/jobs.py:42 in export``."""
        return live_location(self.stack)


def record_samples(tx: Tx, now: int, worker: int, samples: Sequence[AttemptSample]) -> None:
    """Replace a worker's report."""
    for stack, seq in sorted({sample.stack: sample.key[0] for sample in samples if sample.stack}.items()):
        store_stack(tx, now, seq, stack)
    rows = []
    for sample in samples:
        description = json.dumps([*sample.key, sample.activity, sample.active_us, stack_id(sample.stack)])
        rows.append(("long_running", sample.handler, description, str(worker), 1))
    tx.post(sql("stuck_clear"), (str(worker), now - EXPIRY_US))
    tx.post(sql("work_counter_add"), (json.dumps(rows), 0, now))


def read_reports(tx: Tx, now: int) -> list[ReportedAttempt]:
    """Return the attempts that running workers report, oldest first. Makes one query if there are none, or else two."""
    described: dict[LeaseKey, tuple[str, str, int]] = {}
    lookups = []
    for handler, description in tx.rows(sql("stuck_reports"), (now - EXPIRY_US,)):
        seq, fence, started_at, activity, active_us, digest = json.loads(description)
        described[seq, fence, started_at] = handler, activity, active_us
        lookups.append((fence, seq, digest))
    if not lookups:
        return []
    attempts = []
    newest_stacks = json.dumps(
        list({seq: digest for _, seq, digest in sorted(lookups, key=lambda row: row[0])}.items())
    )
    for seq, fence, started_at, delivery_id, tenant, stack in tx.rows(sql("stuck_leases"), (newest_stacks,)):
        if (seq, fence, started_at) in described:
            handler, activity, active_us = described[seq, fence, started_at]
            attempts.append(
                ReportedAttempt(
                    seq=seq,
                    fence=fence,
                    started_at=started_at,
                    delivery_id=bytes(delivery_id),
                    handler=handler,
                    tenant=tenant,
                    activity=AttemptActivity(activity),
                    since_at=min(now, started_at + active_us),
                    stack=stack,
                )
            )
    return sorted(attempts, key=lambda attempt: (attempt.since_at, attempt.seq))


def by_handler(tx: Tx, now: int) -> dict[str, int]:
    """Return the number of attempts past their timeout per handler, summed over all running workers."""
    attempts = read_reports(tx, now)
    counts = Counter(attempt.handler for attempt in attempts if attempt.activity is AttemptActivity.PAST_TIMEOUT)
    return dict(sorted(counts.items()))
