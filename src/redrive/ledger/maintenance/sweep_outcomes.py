"""The cleanup policies that owe a complete sweep, so that health reports need no swept database.

An entry is a maintenance job. Its name contains the outcome, and its time is that of the latest review. It names no
tenant, so a tenant's erasure need not visit it.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Final, NamedTuple

from redrive.ledger.base import Ledger
from redrive.ledger.limits.gate_names import register_policy
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

_PREFIX: Final = "sweep outcome "
_MAX_PROBLEM_LENGTH: Final = 400
"""Keeps a job's name within the size of an index entry."""


class SweepOutcome(NamedTuple):
    """A policy's unfinished scheduled sweep, or its failed check. The order of the fields is a stored format."""

    policy: str
    due_at: int | None = None
    """The time of the latest scheduled sweep. None if only a check has failed."""
    sweep: str | None = None
    """The sweep that has the problem, unless it could not start."""
    problem: str | None = None
    since_at: int = 0
    """When the problem begins to count. It is in the future while a retry may still fix the problem."""
    first_due_at: int | None = None
    """The time of the first scheduled sweep since the last complete one."""
    reviewed_at: int = 0

    def has_problem(self, now: int) -> bool:
        """Return whether health reports list the policy."""
        return self.problem is not None and self.since_at <= now

    def with_problem(self, problem: str, since_at: int, sweep: str | None = None) -> SweepOutcome:
        """Replace the problem, and keep the start of an earlier one."""
        since_at = since_at if self.problem is None else min(since_at, self.since_at)
        return self._replace(problem=problem[:_MAX_PROBLEM_LENGTH], since_at=since_at, sweep=sweep)


def read_outcomes(tx: Tx) -> dict[str, SweepOutcome]:
    """Return the stored outcomes by policy name."""
    rows = [(job, at) for job, at in tx.rows(sql("maintenance_health")) if job.startswith(_PREFIX)]
    outcomes = (SweepOutcome._make([*json.loads(job.removeprefix(_PREFIX)), at]) for job, at in rows)
    return {outcome.policy: outcome for outcome in outcomes}


def update_outcome(ledger: Ledger, policy: str, change: Callable[[SweepOutcome, int], SweepOutcome | None]) -> None:
    """Replace a policy's outcome with ``change(outcome, now)``, or delete it if that returns None. Blocks."""

    def update(tx: Tx, now: int) -> None:
        register_policy(tx, now, policy)  # makes other writers wait
        stored = read_outcomes(tx).get(policy)
        if stored is not None:
            tx.run(sql("maintenance_forget"), (_job(stored),))
        if (outcome := change(stored or SweepOutcome(policy), now)) is not None:
            tx.run(sql("maintenance_set"), (_job(outcome), now))

    ledger.transact_sync(update, "maintenance")


def record_check(ledger: Ledger, policy: str, problem: str | None) -> None:
    """Store the result of a policy's check, unless a scheduled sweep decides its outcome. Blocks."""

    def change(outcome: SweepOutcome, now: int) -> SweepOutcome | None:
        if outcome.due_at is not None:
            return outcome
        return None if problem is None else outcome.with_problem(problem, now)

    if problem is not None or policy in ledger.peek_sync(read_outcomes):
        update_outcome(ledger, policy, change)


def forget_outcomes(ledger: Ledger, is_removed: Callable[[str], bool]) -> None:
    """Delete the outcomes of the policies whose names satisfy ``is_removed``. Blocks."""
    for policy in filter(is_removed, ledger.peek_sync(read_outcomes)):
        update_outcome(ledger, policy, lambda outcome, now: None)


def _job(outcome: SweepOutcome) -> str:
    return _PREFIX + json.dumps(outcome[:-1], ensure_ascii=False)
