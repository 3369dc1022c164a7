"""The incident that expired rows remain after a scheduled sweep."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from functools import partial
from typing import Final

from redrive.domain.units import DAY
from redrive.insight.health.causes import INCIDENT, WARNING, Cause, CauseScope
from redrive.insight.health.records import BlockerCode
from redrive.insight.health.wording import Wording
from redrive.ledger.maintenance.sweep_outcomes import SweepOutcome, read_outcomes
from redrive.ledger.tx import Tx

_STALE_US: Final = DAY
"""A policy that no worker has reviewed for this long may have been removed. That ends a warning, but no incident."""


def find_remaining_rows(tx: Tx, now: int) -> Iterator[Cause]:
    """Yield one cause for each policy with a problem. A failed check is a warning until a scheduled sweep meets it."""
    for outcome in read_outcomes(tx).values():
        if not outcome.has_problem(now):
            continue
        scope, is_stale = CauseScope("policy", outcome.policy), outcome.reviewed_at <= now - _STALE_US
        describe = partial(_describe, outcome, is_stale=is_stale)
        if outcome.due_at is not None:
            yield Cause(BlockerCode.ROWS_REMAIN, INCIDENT, scope, outcome.since_at, describe)
        elif not is_stale:
            yield Cause(BlockerCode.SWEEP_REFUSED, WARNING, scope, outcome.since_at, describe)


def _describe(outcome: SweepOutcome, *, is_stale: bool) -> Wording:
    subject, policy = f"cleanup policy {outcome.policy}", shlex.quote(outcome.policy)
    command = f"redrive show {shlex.quote(outcome.sweep)}" if outcome.sweep else f"redrive sweep check {policy}"
    if outcome.due_at is None:
        remedy = "after the fix, a running worker or the next sweep clears this warning; see how to fix it"
        return Wording(f"{subject} could not sweep when it was last tried: {outcome.problem}", remedy, command)
    summary = f"{subject} has left expired rows: {outcome.problem}"
    if is_stale:
        remedy = "start a worker that has the policy or, only if you have removed it, retire it and its legal holds"
        return Wording(summary, remedy, f"redrive sweep install --forget {policy}")
    return Wording(summary, "fix the cause, then confirm, resume or run a sweep; see the details", command)
