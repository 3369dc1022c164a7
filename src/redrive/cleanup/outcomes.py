"""Follow each scheduled sweep until it, or a later one, is complete, and keep its outcome on the ledger."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

import sqlalchemy as sa

from redrive.cleanup.catalog.unlinked_reads import UnprotectedArchive, require_references
from redrive.cleanup.database.tables import SWEEP
from redrive.cleanup.policies.policy import RetentionPolicy
from redrive.cleanup.reports.listing import build_status
from redrive.cleanup.reports.report import Standing, SweepView, latest_complete
from redrive.cleanup.reports.stalls import find_stalled_sweep
from redrive.cleanup.runs.hung_partitions import record_stall
from redrive.cleanup.selection.target import SweptDatabases, translate_errors
from redrive.cleanup.setup.readiness import Readiness
from redrive.domain.units import MINUTE, SECOND
from redrive.errors import ConfigError, RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.maintenance.sweep_outcomes import SweepOutcome, read_outcomes, update_outcome

REVIEW_INTERVAL_US: Final = MINUTE
RETRY_GRACE_US: Final = 2 * MINUTE
"""How long retries may fix an error before it is reported."""
_STALL_GRACE_US: Final = 80 * SECOND
"""Long enough for the next review, and short enough for a notice within five minutes of the last progress."""


class OutcomeTracker:
    """Copies sweeps' own counts to the ledger. Methods block."""

    def __init__(self, targets: SweptDatabases, ledger: Callable[[], Ledger], delivery_state: Standing) -> None:
        self._targets, self._ledger, self._delivery_state = targets, ledger, delivery_state
        self._readiness = Readiness(targets, ledger)

    @contextmanager
    def starting(self, policy: RetentionPolicy, due_at: int) -> Iterator[None]:
        """Expect a complete sweep for ``due_at``, and record an error of the block that starts it."""

        def expect(outcome: SweepOutcome, now: int) -> SweepOutcome:
            if outcome.due_at is None:
                return SweepOutcome(policy.name, due_at, first_due_at=due_at)
            return outcome._replace(due_at=max(due_at, outcome.due_at))

        self.review([policy])  # the previous sweep may have ended since the last review
        update_outcome(self._ledger(), policy.name, expect)
        try:
            yield
        except Exception as exc:
            self._record_error(policy, "could not start", exc)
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
        if stalled is not None:
            record_stall(self._ledger(), policy.name)
        refusal = self._find_refusal(policy) if sweep is not None and sweep.open and sweep.problem else None

        def change(outcome: SweepOutcome, now: int) -> SweepOutcome | None:
            if outcome.due_at != due_at:  # another process has ended it, or has started a later sweep
                return outcome if outcome.due_at or outcome.problem else None
            if is_complete:
                return None
            if sweep is not None and refusal is not None:
                return outcome.with_problem(f"its sweep has stopped: {refusal}", now, sweep.id)
            if sweep is not None and (sweep.problem is not None or sweep.ended_at is not None):
                may_recover = sweep.ended_at is None and sweep.cancelled_at is None and not sweep.awaits_confirmation
                return outcome.with_problem(_summarize(sweep), now + (RETRY_GRACE_US if may_recover else 0), sweep.id)
            if stalled is not None:
                return outcome.with_problem(f"{stalled} has stopped making progress", now + _STALL_GRACE_US, stalled)
            is_running = sweep is not None and sweep.admitted_at is not None
            return (
                outcome._replace(problem=None, sweep=None) if is_running and not outcome.has_problem(now) else outcome
            )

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

    def _record_error(
        self, policy: RetentionPolicy, failure: str, error: Exception, *, keeps_problem: bool = False
    ) -> None:
        # Other messages may contain tenants' names or rows.
        cause, grace_us = (
            (error.message, 0) if isinstance(error, ConfigError) else (type(error).__name__, RETRY_GRACE_US)
        )

        def change(outcome: SweepOutcome, now: int) -> SweepOutcome:
            if keeps_problem and outcome.problem is not None:
                return outcome
            return outcome.with_problem(f"its scheduled sweep {failure}: {cause}", now + grace_us)

        update_outcome(self._ledger(), policy.name, change)


def _summarize(sweep: SweepView) -> str:
    """Describe an incomplete sweep by its counts. Its ``problem`` names tenants, which the ledger must not keep."""
    counts = {
        "unconfirmed tenants": len(sweep.unconfirmed_tenants),
        "unfinished partitions": sweep.open + sweep.disabled + sweep.stopped,
        "blocked rows": sweep.blocked,
        "unreadable rows": sweep.unreadable,
        "rows held without an open hold": sweep.held_without_hold,
        "tenants with an invalid period": sweep.invalid_periods,
    }
    state = "is incomplete" if sweep.cancelled_at is None else "was cancelled"
    details = ", ".join(f"{name}: {count:,}" for name, count in counts.items() if count)
    summary = f"{sweep.id} {'awaits confirmation' if sweep.awaits_confirmation else state}"
    return f"{summary} ({details})" if details else summary
