"""Follow each scheduled sweep until it, or a later one, is complete, and keep its outcome on the ledger."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

import sqlalchemy as sa

from redrive.domain.units import MINUTE, SECOND
from redrive.errors import ConfigError, RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.maintenance.sweep_outcomes import SweepOutcome, SweepProblem, read_outcomes, update_outcome
from redrive.sweeps.catalog.unlinked_reads import UnprotectedArchive, require_references
from redrive.sweeps.database.tables import SWEEP
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.policies.scope import NO_TENANT_HINT
from redrive.sweeps.reports.listing import build_status
from redrive.sweeps.reports.report import (
    Standing,
    SweepView,
    describe_failed_partition,
    describe_failing_partition,
    latest_complete,
    unfinished_partitions,
)
from redrive.sweeps.reports.stalls import find_stalled_sweep
from redrive.sweeps.runs.hung_partitions import record_stall
from redrive.sweeps.selection.target import SweptDatabases, translate_errors
from redrive.sweeps.setup.readiness import Readiness

REVIEW_INTERVAL_US: Final = MINUTE
RETRY_GRACE_US: Final = 2 * MINUTE
"""How long retries may fix an error before it is reported."""
_STALL_GRACE_US: Final = 80 * SECOND
"""Long enough for the next review, and short enough for a notice within five minutes of the last progress."""
_UNFINISHED: Final = "unfinished"
_STOPPAGES: Final = ("", "unconfirmed", "cancelled", _UNFINISHED)
"""The causes that keep a sweep from visiting its rows. The others are about rows that it has visited."""


class OutcomeTracker:
    """Copies sweeps' own counts to the ledger. Methods block."""

    def __init__(self, targets: SweptDatabases, ledger: Callable[[], Ledger], delivery_state: Standing) -> None:
        self._targets, self._ledger, self._delivery_state = targets, ledger, delivery_state
        self._readiness = Readiness(targets, ledger)

    @contextmanager
    def starting(self, policy: RetentionPolicy, due_at: int, delivery: str | None = None) -> Iterator[None]:
        """Expect a complete sweep for ``due_at``, and record an error of the block, in which ``delivery`` starts it."""

        def expect(outcome: SweepOutcome, now: int) -> SweepOutcome:
            if outcome.due_at is None:
                return SweepOutcome(policy.name, due_at, first_due_at=due_at)
            return outcome._replace(due_at=max(due_at, outcome.due_at))

        self.review([policy])  # the previous sweep may have ended since the last review
        update_outcome(self._ledger(), policy.name, expect)
        try:
            yield
        except Exception as exc:
            self._record_error(policy, "could not start", exc, delivery)
            raise

    def review(self, policies: Iterable[RetentionPolicy], min_age_us: int = 0) -> None:
        """Update those of the policies' stored outcomes that were last reviewed at least ``min_age_us`` ago."""
        outcomes, now = self._ledger().peek_sync(read_outcomes), self._ledger().estimate()
        for policy in policies:
            outcome = outcomes.get(policy.name)
            if outcome is None or (min_age_us and outcome.reviewed_at > now - min_age_us):
                continue
            if outcome.due_at is None:
                with suppress(RedriveError), translate_errors():  # the failed check stands
                    self._readiness.review(policy)
                continue
            try:
                self._review_sweeps(policy, outcome.due_at, outcome.first_due_at or outcome.due_at)
            except RedriveError as exc:
                self._record_error(policy, "cannot be read", exc, keeps_problem=True)

    @translate_errors()
    def _review_sweeps(self, policy: RetentionPolicy, due_at: int, first_due_at: int) -> None:
        sweeps = sa.select(SWEEP).where(SWEEP.c.policy == policy.name, SWEEP.c.due_at >= due_at)
        target = self._targets.for_policy(policy)
        with target.read_transaction(statement_ms=policy.statement_timeout, snapshot=True) as db:
            is_complete = latest_complete(db, policy.name, since_at=due_at) is not None
            row = None if is_complete else db.execute(sweeps.order_by(SWEEP.c.due_at.desc()).limit(1)).first()
            sweep = None if row is None else build_status(db, row, self._delivery_state)
            stalled = None if is_complete else find_stalled_sweep(db, self._ledger(), policy, first_due_at)
            is_failing = sweep is not None and self._is_failing(db, sweep)
            troubled = sweep.id if sweep is not None and is_failing else stalled
            delivery = None if troubled is None else db.scalar(unfinished_partitions(troubled).limit(1))
        if stalled is not None:
            record_stall(self._ledger(), policy.name)
        refusal = self._find_refusal(policy) if sweep is not None and sweep.open and sweep.problem else None

        def change(outcome: SweepOutcome, now: int) -> SweepOutcome | None:
            if outcome.due_at != due_at:  # another process has ended it, or has started a later sweep
                return outcome if outcome.due_at or outcome.problems else None
            if is_complete:
                return None
            problems, is_running = [], sweep is not None and sweep.admitted_at is not None
            if stalled is not None and (sweep is None or sweep.ended_at is None):
                summary = f"{stalled} has stopped making progress"
                problems.append(SweepProblem(_UNFINISHED, summary, now + _STALL_GRACE_US, stalled, delivery))
            if sweep is not None:
                may_recover = sweep.ended_at is None and sweep.cancelled_at is None and not sweep.awaits_confirmation
                since_at = now + (RETRY_GRACE_US if may_recover else 0)
                problems += [
                    SweepProblem(cause, summary, since_at, sweep.id, delivery if cause == _UNFINISHED else None)
                    for cause, summary in _list_causes(sweep, is_failing=is_failing)
                ]
            if sweep is not None and refusal is not None:  # the same incident as the next sweep's refusal to start
                problems = [problem for problem in problems if problem.cause != _UNFINISHED]
                problems.append(SweepProblem("", f"its sweep has stopped: {refusal}", now, sweep.id, delivery))
            is_stopped = any(problem.cause in _STOPPAGES for problem in problems)
            if sweep is not None and sweep.ended_at is not None and not is_stopped:
                return outcome.with_problems(problems)._replace(first_due_at=sweep.due_at)
            # Only a sweep that has visited all its rows shows that an earlier problem has ended.
            earlier = [
                problem
                for problem in outcome.problems
                if not (is_stopped and problem.cause in _STOPPAGES) and not (is_running and problem.since_at > now)
            ]
            return outcome.with_problems([*earlier, *problems])

        update_outcome(self._ledger(), policy.name, change)

    def _find_refusal(self, policy: RetentionPolicy) -> str | None:
        """Return the reason why batches are refused to protect an archive, which names no tenant."""
        target = self._targets.for_policy(policy)
        with suppress(ConfigError):  # the sweep's own problem stands
            graph = target.rows(policy).graph
            try:
                with target.read_transaction() as db:
                    require_references(db, graph)
            except UnprotectedArchive as exc:
                return exc.message
        return None

    def _is_failing(self, db: sa.Connection, sweep: SweepView) -> bool:
        if not sweep.open or sweep.problem is None or sweep.cancelled_at is not None:
            return False
        return bool(
            describe_failing_partition(db, sweep.id) or describe_failed_partition(db, sweep.id, self._delivery_state)
        )

    def _record_error(
        self,
        policy: RetentionPolicy,
        failure: str,
        error: Exception,
        delivery: str | None = None,
        *,
        keeps_problem: bool = False,
    ) -> None:
        # Other messages may contain tenants' names or rows.
        cause, grace_us = (
            (error.message, 0) if isinstance(error, ConfigError) else (type(error).__name__, RETRY_GRACE_US)
        )

        def change(outcome: SweepOutcome, now: int) -> SweepOutcome:
            if keeps_problem and any(problem.cause in _STOPPAGES for problem in outcome.problems):
                return outcome
            problem = SweepProblem("", f"its scheduled sweep {failure}: {cause}", now + grace_us, delivery=delivery)
            return outcome.with_problems([*outcome.problems, problem])

        update_outcome(self._ledger(), policy.name, change)


def _list_causes(sweep: SweepView, *, is_failing: bool) -> Iterator[tuple[str, str]]:
    """Yield each cause of an incomplete sweep with a summary. Its ``problem`` names tenants, unlike the ledger."""
    if sweep.cancelled_at is not None:
        yield "cancelled", f"{sweep.id} was cancelled"
    elif sweep.awaits_confirmation or sweep.unconfirmed_tenants:
        tenants = f" (unconfirmed tenants: {len(sweep.unconfirmed_tenants):,})" if sweep.unconfirmed_tenants else ""
        yield "unconfirmed", f"{sweep.id} awaits confirmation{tenants}"
    elif sweep.disabled or sweep.stopped:
        is_failing = True
    if is_failing:
        count = sweep.open + sweep.disabled + sweep.stopped
        yield _UNFINISHED, f"{sweep.id} is incomplete (unfinished partitions: {count:,})"
    for table, count in sweep.stuck_by.items():
        yield f"blocked by {table}", f"{sweep.id} is incomplete (rows blocked by {table}: {count:,})"
    for cause, label, count, advice in (
        ("without tenant", "rows without a tenant", sweep.without_tenant, f"; {NO_TENANT_HINT}"),
        ("unreadable", "unreadable rows", sweep.unreadable, ""),
        ("held without hold", "rows held without an open hold", sweep.held_without_hold, ""),
        ("invalid period", "tenants with an invalid period", sweep.invalid_periods, ""),
    ):
        if count:
            yield cause, f"{sweep.id} is incomplete ({label}: {count:,}){advice}"
