"""The incident that expired rows remain after a scheduled sweep."""

import shlex
from collections.abc import Iterator
from functools import partial
from typing import Final

from redrive.domain.units import DAY
from redrive.health.blockers.causes import INCIDENT, WARNING, Cause, CauseScope
from redrive.health.blockers.records import BlockerCode
from redrive.health.blockers.wording import Wording
from redrive.ledger.maintenance.sweep_outcomes import SweepOutcome, SweepProblem, read_outcomes
from redrive.ledger.tx import Tx

_STALE_US: Final = DAY
"""A policy that no worker has reviewed for this long may have been removed. That ends a warning, but no incident."""


def find_remaining_rows(tx: Tx, now: int) -> Iterator[tuple[Cause, str | None]]:
    """Yield each problem of each policy, with the job that fails because of it.

    A failed check is a warning until a scheduled sweep meets it.
    """
    for outcome in read_outcomes(tx).values():
        scope, is_stale = CauseScope("policy", outcome.policy), outcome.reviewed_at <= now - _STALE_US
        for problem in (problem for problem in outcome.problems if problem.since_at <= now):
            describe = partial(_describe, outcome, problem, is_stale=is_stale)
            if outcome.due_at is not None:
                cause = Cause(
                    BlockerCode.ROWS_REMAIN, INCIDENT, scope, problem.since_at, describe, detail=problem.cause
                )
                yield cause, problem.delivery
            elif not is_stale:
                yield Cause(BlockerCode.SWEEP_REFUSED, WARNING, scope, problem.since_at, describe), None


def _describe(outcome: SweepOutcome, problem: SweepProblem, *, is_stale: bool) -> Wording:
    subject, policy = f"cleanup policy {outcome.policy}", shlex.quote(outcome.policy)
    command = f"redrive show {shlex.quote(problem.sweep)}" if problem.sweep else f"redrive sweep check {policy}"
    if outcome.due_at is None:
        remedy = "after the fix, a running worker or the next sweep clears this warning; see how to fix it"
        return Wording(f"{subject} could not sweep when it was last tried: {problem.summary}", remedy, command)
    summary = f"{subject} has left expired rows: {problem.summary}"
    if is_stale:
        remedy = "start a worker that has the policy or, only if you have removed it, retire it and its legal holds"
        return Wording(summary, remedy, f"redrive sweep install --forget {policy}")
    return Wording(summary, "fix the cause, then confirm, resume or run a sweep; see the details", command)
