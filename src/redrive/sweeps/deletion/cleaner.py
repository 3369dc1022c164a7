"""The ``cleanup`` handler, which processes one partition of a sweep in batches."""

import contextlib
import logging
import time
from collections import defaultdict
from collections.abc import Callable, Mapping
from datetime import timedelta
from functools import partial
from typing import Any, Final

import sqlalchemy as sa

from redrive.domain.outcome import Category
from redrive.domain.signals import NoOp, Permanent, Postponed, Retry
from redrive.errors import ConfigError
from redrive.ledger.base import Ledger
from redrive.ledger.maintenance.sweep_outcomes import record_check
from redrive.ledger.queries import timeline
from redrive.ledger.tables.location import require_original
from redrive.sweeps.catalog.unlinked_reads import UnprotectedArchive
from redrive.sweeps.checks.check import find_unchecked_holds
from redrive.sweeps.database.guard import stop_batches
from redrive.sweeps.database.tables import SWEEP
from redrive.sweeps.deletion.batch import (
    BatchResult,
    NoPartition,
    PartitionResult,
    compile_batch,
    count_pending,
    handover_delay_us,
    process_batch,
    record_problem,
)
from redrive.sweeps.deletion.batch_rate import BatchPacer
from redrive.sweeps.deletion.batch_size import FixedCost
from redrive.sweeps.deletion.health import find_health_problem
from redrive.sweeps.deletion.orphans import OrphanWatch
from redrive.sweeps.deletion.rejections import Bisection, describe_rejection, find_rejection
from redrive.sweeps.deletion.removal import NotDone
from redrive.sweeps.deletion.row_rate import Allowance, batch_limit
from redrive.sweeps.deletion.withdrawn_versions import find_withdrawal
from redrive.sweeps.policies.policy import Health, RetentionPolicy
from redrive.sweeps.selection.locks import ChildrenChanged
from redrive.sweeps.selection.rows import Rows
from redrive.sweeps.selection.target import (
    LONG_LOCK_TIMEOUT_MS,
    SweptDatabase,
    SweptDatabases,
    adjust_batch_size,
    error_summary,
    is_lock_conflict,
    is_statement_timeout,
    is_transient_error,
)
from redrive.worker.context import Context, LeaseLost

MIN_BATCH_SIZE: Final = 50
"""The usual minimum batch size."""
FIRST_BATCH_SIZE: Final = 1000
"""The size of a policy's first batch."""
FIRST_FUNCTION: Final = 10
"""The size of the first batch for a policy's ``function``, which may call a slow service for each row."""
SLOW_BATCH_S: Final = 2.0
"""Batches shrink below :data:`MIN_BATCH_SIZE` rows if their rows would otherwise take longer than this."""
TARGET_BATCH_S: Final = 0.25
"""The target duration of a batch, without its fixed cost."""
PAUSE_RATIO: Final = 0.02
"""The pause between batches, as a fraction of the last batch's duration."""
MAX_LOCK_CONFLICTS: Final = 5
"""Number of consecutive lock conflicts or timeouts after which the attempt fails."""
MAX_TIMEOUTS: Final = 40
"""A sweep's timeouts in one process, less one per 100 deleted rows, above which the server is the likely cause."""
HEALTH_CHECK_INTERVAL_S: Final = 5.0
"""Interval between health checks of the swept database."""
UNHEALTHY_DELAY: Final = "30s"
"""How long a failed health check postpones all of a policy's partitions."""
_log = logging.getLogger("redrive.cleanup")


class Refused(Permanent):
    """The rows cannot be deleted, for example because of a constraint."""

    __module__ = "redrive.cleanup.cleaner"  # stored on attempts as the error class


class Hindered(Retry):
    """The batch was rolled back because of a problem in the swept database, such as a missing trigger."""

    __module__ = "redrive.cleanup.cleaner"  # stored on attempts as the error class


class UnknownPolicy(Retry):
    """The worker's application does not define the retention policy."""

    __module__ = "redrive.cleanup.cleaner"  # stored on attempts as the error class


class UnknownSweep(Retry):
    """The sweep is not in the swept database: it belongs to another application, or a backup was restored."""

    __module__ = "redrive.cleanup.cleaner"  # stored on attempts as the error class


class Undone(Exception):
    """A full pass changed no rows, because one of the application's triggers reverts the changes."""


def defer_to_other_worker(ledger: Ledger, context: Context, error: Retry, why: str) -> Retry:
    """Return the exception that postpones a delivery that this application cannot run, so that another one can.

    For about four hours the delivery is postponed, which does not count as an attempt. After that it fails with
    ``error`` and eventually becomes a dead letter.
    """
    _log.warning("%s: %s; leaving the delivery to another worker", context.delivery_id, why)
    now = ledger.estimate()
    attempts = ledger.read_sync(lambda tx: timeline.load_attempts(tx, timeline.resolve_seq(tx, context.delivery_id)))
    first_started_at = next(
        (attempt.started_at for attempt in attempts if attempt.generation == context.generation), now
    )
    wait_us = handover_delay_us(first_started_at, now)
    return error if wait_us is None else Postponed(timedelta(microseconds=wait_us), alone=True)


def next_size(size: int, took_s: float, most: int) -> int:
    """Return the size of the next batch, after ``size`` rows took ``took_s`` beyond the fixed cost."""
    max_size_in_time = int(size * SLOW_BATCH_S / max(took_s, 0.001))
    return max(
        1, min(adjust_batch_size(size, took_s, TARGET_BATCH_S, MIN_BATCH_SIZE, most), 2 * size, max_size_in_time)
    )


def _largest_size(policy: RetentionPolicy) -> int:
    return policy.batch if policy.rate is None else min(policy.batch, batch_limit(policy.rate))


class Cleaner:
    """Runs partitions, and adapts each policy's batch size."""

    def __init__(
        self, policies: Mapping[str, RetentionPolicy], targets: SweptDatabases, ledger: Callable[[], Ledger]
    ) -> None:
        self._policies = policies
        self._targets = targets
        self._ledger = ledger
        self.schedule_interval: Callable[[str], int | None] = lambda policy_name: None
        self._timeouts = defaultdict[str, float](float)
        self._sizes: dict[str, int] = {}
        """The next batch size by policy name, adapted to how long recent batches took."""
        self._fixed_costs = defaultdict[str, FixedCost](FixedCost)
        self._narrowed_versions: dict[str, tuple[str, str]] = {}
        """By policy name, the (sweep, policy version) last checked for a lengthened retention period."""
        self._next_health_check_at: dict[str, float] = {}
        self.orphans = OrphanWatch()

    def clean(self, context: Context, job: Mapping[str, Any]) -> None:
        """Process one partition to completion. Blocks."""
        policy = self._policies.get(job["policy"])
        if policy is None:
            raise defer_to_other_worker(
                self._ledger(), context, UnknownPolicy(), f"this worker has no policy {job['policy']}"
            )
        target, is_transient = self._targets.for_policy(policy), False
        try:
            result = self._clean_partition(context, target, policy, job["sweep"])
        except LeaseLost:
            _log.warning("%s: stopping because a later attempt has taken over", context.delivery_id)
            raise Retry from None
        except ConfigError as exc:
            problem = exc.message
            if isinstance(exc, UnprotectedArchive):
                record_check(self._ledger(), policy.name, problem)
        except Undone:
            verb = "changed" if policy.anonymise else "deleted"
            problem = (
                f"rows of {policy.table} are intact after being {verb}; check for a trigger that reverts the change"
            )
        except sa.exc.DBAPIError as exc:
            problem, is_transient = error_summary(exc), is_transient_error(exc)
        else:
            if result is not PartitionResult.DONE:
                raise NoOp(result)
            return
        _log.warning("%s: %s", context.delivery_id, problem)
        self._record_problem(target, context, problem, failing=not is_transient)
        raise Hindered

    def _clean_partition(
        self, context: Context, target: SweptDatabase, policy: RetentionPolicy, sweep: str
    ) -> PartitionResult:
        """Run batches until a sweep partition is finished, checking the lease, database health and rate limit.

        Raises :class:`Undone` if a full pass selects rows but removes none.
        """
        self.narrow_cutoff(target, policy, sweep)
        is_full_pass, selected, deleted = False, 0, 0  # for the current pass

        def count_pending_rows(limit: int) -> int:
            rows = target.rows(policy)
            with target.read_transaction(statement_ms=policy.statement_timeout) as db:
                return count_pending(db, rows, context.delivery_id, limit)

        # After the database rejects a batch, the bisection shrinks the next ones to find the offending row.
        bisection, rate_allowance = Bisection(), Allowance(self._ledger(), policy, count_pending_rows)
        pacer = BatchPacer(self._ledger(), context)
        while True:
            if not context.holds_lease():
                _log.warning(
                    "%s: stopping because the lease may have expired; the next attempt will resume", context.delivery_id
                )
                raise Retry
            require_original(self._ledger())  # a restore may have removed legal holds
            self._check_health(context, target, policy)
            started_s = time.monotonic()
            size = rate_allowance.limit(self._batch_size(policy))
            with target.batch_rows(policy, partial(self._prepare, context, target)) as rows:
                batch = self._run_batch_or_skip(context, target, rows, sweep, bisection, size)
            rate_allowance.spend(batch.chosen)
            if sweep in self._timeouts:
                self._timeouts[sweep] = max(0, self._timeouts[sweep] - batch.deleted / 100)
            if batch.result is not None:
                return batch.result
            if batch.rejected is not None:
                raise Refused(Category.REJECTED, batch.rejected)
            if batch.wait_us:  # leave the partition to a worker that has a suitable version of the policy
                _log.warning("%s: sweep %s: %s", context.delivery_id, sweep, batch.wait_reason)
                raise Postponed(timedelta(microseconds=batch.wait_us), alone=True)
            selected, deleted = selected + batch.chosen, deleted + batch.deleted
            if batch.again:  # removable rows remain behind the cursor, so a new pass starts from the beginning
                if is_full_pass and selected and not deleted:
                    raise Undone
                is_full_pass, selected, deleted = True, 0, 0
            time.sleep(PAUSE_RATIO * (time.monotonic() - started_s))
            pacer.wait(can_yield=batch.deleted > 0)  # without progress, a new attempt would repeat the same batches

    def narrow_cutoff(self, target: SweptDatabase, policy: RetentionPolicy, sweep: str) -> None:
        """Move the sweep's cutoff back if the retention period has been lengthened.

        The stored cutoff also binds workers that still have the old policy. Runs once per sweep and policy version.
        """
        sweep_version = (sweep, policy.version)
        if self._narrowed_versions.get(policy.name) == sweep_version:
            return
        new_cutoff = SWEEP.c.due_at - policy.keep_us
        needs_narrowing = SWEEP.c.sweep == sweep, SWEEP.c.cutoff_at > new_cutoff
        with target.read_transaction() as db:
            outdated_sweep = db.execute(sa.select(SWEEP.c.sweep).where(*needs_narrowing)).first()
        if outdated_sweep is not None:
            with target.write_transaction(lock_ms=LONG_LOCK_TIMEOUT_MS) as db:
                stop_batches(db, sweep)
                db.execute(sa.update(SWEEP).where(*needs_narrowing).values(cutoff_at=new_cutoff))
        self._narrowed_versions[policy.name] = sweep_version

    def _check_health(self, context: Context, target: SweptDatabase, policy: RetentionPolicy) -> None:
        """Postpone the policy's partitions if a health check fails."""
        if policy.health == Health() or time.monotonic() < self._next_health_check_at.get(policy.name, 0):
            return
        with target.read_transaction() as db:
            problem = find_health_problem(db, policy)
        if problem is not None:
            _log.warning("cleanup policy %s is postponed: %s", policy.name, problem)
            self._record_problem(target, context, problem)
            raise Postponed(UNHEALTHY_DELAY)
        self._next_health_check_at[policy.name] = time.monotonic() + HEALTH_CHECK_INTERVAL_S

    def _batch_size(self, policy: RetentionPolicy) -> int:
        """Return the size of the next batch."""
        initial_size = min(FIRST_BATCH_SIZE if policy.function is None else FIRST_FUNCTION, _largest_size(policy))
        return min(self._sizes.get(policy.name, initial_size), policy.batch)

    def _prepare(self, context: Context, target: SweptDatabase, rows: Rows) -> None:
        """Check the schema, and compile the statements of a partition's next batch."""
        rows.schedule_interval = self.schedule_interval
        if not rows.is_checked:
            with target.read_transaction() as db:
                rows.refusal = find_unchecked_holds(db, rows)
            rows.is_checked = True
        if rows.graph.has_dependents:
            with target.read_transaction(statement_ms=rows.policy.statement_timeout) as db:
                compile_batch(db, rows, context.delivery_id)

    def _run_batch_or_skip(
        self, context: Context, target: SweptDatabase, rows: Rows, sweep: str, bisection: Bisection, max_size: int
    ) -> BatchResult:
        """Run one batch of up to ``max_size`` rows. If it is rejected, shrink the next one, or skip its only row."""
        size, cause = bisection.limit(max_size), None
        try:
            batch = self._run_batch(context, target, rows, sweep, size, skip=None)
        except (sa.exc.DBAPIError, ChildrenChanged) as exc:
            if (rejection := exc if isinstance(exc, ChildrenChanged) else find_rejection(exc)) is None:
                raise
            bisection.record_rollback(size)
            if size > 1:
                return BatchResult(0, None)
            if isinstance(rejection, ChildrenChanged):
                cause = str(rejection)
            else:
                with target.read_transaction() as db:
                    cause = describe_rejection(db, rows, rejection)
        if cause is not None:  # outside the except clause, so that no later traceback includes the error's row data
            batch = self._run_batch(context, target, rows, sweep, 1, skip=cause)
        bisection.record_commit(batch.chosen or size, skipped=cause is not None)
        return batch

    def _run_batch(
        self, context: Context, target: SweptDatabase, rows: Rows, sweep: str, max_size: int, skip: str | None
    ) -> BatchResult:
        """Run one batch of up to ``max_size`` rows, retrying with fewer after a lock conflict or timeout."""
        policy, delivery, clock = rows.policy, context.delivery_id, self._ledger().estimate
        withdrawal = self._ledger().peek_sync(lambda tx: find_withdrawal(tx, policy.name, policy.version))
        is_withdrawn = withdrawal is not None and withdrawal.tenants is None
        process, timed_out = partial(process_batch, skip=skip, is_withdrawn=is_withdrawn), 0
        begin = partial(target.write_transaction, lock_ms=policy.lock_timeout, statement_ms=policy.statement_timeout)
        for attempt in range(1, MAX_LOCK_CONFLICTS + 1):
            usual_size = self._batch_size(policy)
            size = min(usual_size, max_size)
            try:
                with begin(alone=attempt == 2 and not timed_out) as db:  # the conflict may be with another batch
                    started_s = time.monotonic()
                    batch = process(db, rows, policy, delivery, context.fence, size, clock, timed_out=timed_out)
                    elapsed_s = time.monotonic() - started_s
            except NoPartition:
                raise self._missing_partition_error(context, target, sweep) from None
            except NotDone:
                problem = "the policy's function did not remove all the rows that it was given"
                self._record_problem(target, context, problem)
                raise Refused(Category.POLICY, problem) from None
            except sa.exc.DBAPIError as exc:
                if find_rejection(exc) or not is_lock_conflict(exc) or attempt == MAX_LOCK_CONFLICTS:
                    raise
                self._sizes[policy.name] = 1 if (is_timeout := is_statement_timeout(exc)) else max(1, size // 2)
                if is_timeout:
                    if timed_out == 1 or self._timeouts[sweep] >= MAX_TIMEOUTS:  # no particular row is the cause
                        raise
                    timed_out, self._timeouts[sweep] = size, self._timeouts[sweep] + 1
                time.sleep(0.1 * attempt)
            else:
                self._resize(policy, batch.chosen, elapsed_s, is_full=batch.chosen == usual_size)
                if batch.parents:
                    self.orphans.add(target, rows.graph, delivery, batch.parents, clock())
                return batch
        raise AssertionError("the last try raises")

    def _resize(self, policy: RetentionPolicy, size: int, took_s: float, *, is_full: bool) -> None:
        """Choose the next batch size by the cost per row of the last batch. A quick partial batch says little."""
        fixed_cost = self._fixed_costs[policy.name]
        if is_full or (size and took_s - fixed_cost.seconds > SLOW_BATCH_S):
            fixed_cost.record(size, took_s)
            self._sizes[policy.name] = next_size(size, took_s - fixed_cost.seconds, _largest_size(policy))

    def _missing_partition_error(self, context: Context, target: SweptDatabase, sweep: str) -> NoOp | Retry:
        """Return the exception to raise when the swept database has no partition (range of rows) for this job.

        If the whole sweep is unknown there, it may belong to another application, so the job is left to another worker.
        """
        with target.read_transaction() as db:
            if db.execute(sa.select(SWEEP.c.sweep).where(SWEEP.c.sweep == sweep)).first() is None:
                return defer_to_other_worker(
                    self._ledger(), context, UnknownSweep(), f"sweep {sweep} is not in the swept database"
                )
        return NoOp("the sweep was cancelled and resumed, and another delivery has this partition")

    def _record_problem(self, target: SweptDatabase, context: Context, problem: str, *, failing: bool = False) -> None:
        """Record the partition's problem for the sweep report, ignoring database errors."""
        with contextlib.suppress(sa.exc.DBAPIError), target.write_transaction() as db:
            record_problem(db, context.delivery_id, problem, failing=failing)
