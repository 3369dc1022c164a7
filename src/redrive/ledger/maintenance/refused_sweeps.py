"""The cleanup policies that fail their check, so that health reports can name them without their swept databases.

An entry is a maintenance job. Its name contains the refusal, and its time is that of the latest check.
"""

from __future__ import annotations

import json
from typing import Final, NamedTuple

from redrive.domain.units import DAY
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

_PREFIX: Final = "refused sweep "
_MAX_PROBLEM_LENGTH: Final = 400
"""Keeps a job's name within the size of an index entry."""
_EXPIRY_US: Final = DAY
"""A refusal that nothing has confirmed for this long is ignored, because its policy may have been removed."""


class RefusedSweep(NamedTuple):
    """A policy that cannot sweep. The order of the first three fields is a stored format."""

    policy: str
    problem: str
    since_at: int
    checked_at: int


def list_refusals(tx: Tx, now: int) -> list[RefusedSweep]:
    """Return the current refusals, by policy name."""
    return [refusal for refusal in _entries(tx).values() if refusal.checked_at > now - _EXPIRY_US]


def record_check(ledger: Ledger, policy: str, problem: str | None) -> None:
    """Store the problem that a policy's check has found, or delete the stored one if ``problem`` is None. Blocks."""

    def update(tx: Tx, now: int) -> None:
        since_at = now
        for job, refusal in _entries(tx).items():
            if refusal.policy == policy:
                since_at = min(since_at, refusal.since_at)
                tx.run(sql("maintenance_forget"), (job,))
        if problem is not None:
            entry = json.dumps([policy, problem[:_MAX_PROBLEM_LENGTH], since_at], ensure_ascii=False)
            tx.run(sql("maintenance_set"), (_PREFIX + entry, now))

    if problem is not None or any(refusal.policy == policy for refusal in ledger.peek_sync(_entries).values()):
        ledger.transact_sync(update, "maintenance")


def _entries(tx: Tx) -> dict[str, RefusedSweep]:
    entries = {}
    for job, checked_at in tx.rows(sql("maintenance_jobs"), (f"{_PREFIX}%",)):
        policy, problem, since_at = json.loads(job.removeprefix(_PREFIX))
        entries[job] = RefusedSweep(policy=policy, problem=problem, since_at=since_at, checked_at=checked_at)
    return entries
