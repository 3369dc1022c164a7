"""The workers' periodic task that erases expired archives and history, and relays ``after_delete`` jobs."""

import logging
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import cache, partial
from typing import Final

import sqlalchemy as sa

from redrive.errors import ConfigError, RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.maintenance.election import try_win_election
from redrive.ledger.maintenance.overdue_erasures import record_overdue
from redrive.sweeps.archive_storage.archive_store import check_tables
from redrive.sweeps.archives.archive_access import protect_archive
from redrive.sweeps.archives.archive_migration import migrate_next
from redrive.sweeps.archives.erasure import Eraser
from redrive.sweeps.archives.expiry import ArchiveExpiry
from redrive.sweeps.archives.expiry_pauses import ExpiryPauses, read_expiry_pauses
from redrive.sweeps.archives.known_policies import KnownPolicies
from redrive.sweeps.archives.sample_migration import migrate_samples
from redrive.sweeps.archives.tenant_kinds import ambiguous_names, separate_tenant
from redrive.sweeps.database.archive_tables import tables_for
from redrive.sweeps.deletion.orphans import OrphanWatch
from redrive.sweeps.outcomes import REVIEW_INTERVAL_US, OutcomeTracker
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.reports.overdue import find_overdue
from redrive.sweeps.runs.history import delete_oldest_sweep
from redrive.sweeps.runs.late_jobs import LateJobs
from redrive.sweeps.runs.outbox_relay import JobQueue, relay_next
from redrive.sweeps.selection.target import SweptDatabase, error_summary, translate_errors
from redrive.sweeps.setup.readiness import Readiness

WARNING_INTERVAL_S: Final = 600.0
"""Minimum interval between identical warnings."""
HISTORY_INTERVAL_S: Final = 3600.0
"""Interval at which one worker deletes a policy's expired history."""
_log = logging.getLogger("redrive.cleanup")


class SweepMaintenance:
    """Looks after the archives and outboxes of all policies, including those that were edited or removed."""

    def __init__(
        self,
        known: KnownPolicies,
        queue: JobQueue,
        ledger: Callable[[], Ledger],
        scheduled_policies: Callable[[], Mapping[str, str]],
        outcomes: OutcomeTracker,
        orphans: OrphanWatch,
    ) -> None:
        """``scheduled_policies`` returns the policy of each sweep schedule, by the schedule's name."""
        self._scheduled_policies = scheduled_policies
        self._known, self._queue, self._ledger = known, queue, ledger
        self.late_jobs = LateJobs(known, queue, ledger)
        self._readiness = Readiness(known.targets, ledger)
        self._outcomes, self._orphans = outcomes, orphans
        self.progressed: set[str] = set()
        """The policies whose partitions this process has worked on since the last run. It may be about to exit."""
        self._migrated: set[SweptDatabase] = set()
        self._warned_at: dict[tuple[str, str], float] = {}

    def run(self, stop: threading.Event) -> bool:
        """Do all the work that is due, and return whether there was any. Blocks.

        Policies take turns, and an error in one is logged without stopping the others.
        """
        self._end_stalled_writes()
        self._orphans.count(self._ledger().estimate())
        self._known.remember(filter(tables_for, self._known.configured.values()))
        for policy in self._known.configured.values():
            if policy.name in self.progressed:
                self.progressed.discard(policy.name)
                self._outcomes.review([policy])
        self._outcomes.review(self._known.configured.values(), REVIEW_INTERVAL_US)
        policies = (*self._known.configured.values(), *self._known.removed().values())
        installed = [policy for policy in policies if self._try_step(policy, self._is_needed)]
        expire = partial(self._expire, cache(partial(Eraser, self._known)), stop)
        steps = (self.late_jobs.serve_requests, self._relay, expire)
        active_policies, did_work = installed, False
        while active_policies and not stop.is_set():
            active_policies = [
                policy for policy in active_policies if any(self._try_step(policy, step) for step in steps)
            ]
            if active_policies:  # a large archive can keep this loop busy for hours
                did_work = True
                self._end_stalled_writes()
                self._outcomes.review(self._known.configured.values(), REVIEW_INTERVAL_US)
        for policy in () if stop.is_set() else installed:
            self._try_step(policy, self._report_overdue)
        for policy in self._known.configured.values():
            if policy.history_us and try_win_election(self._ledger(), f"history of {policy.name}", HISTORY_INTERVAL_S):
                while not stop.is_set() and self._try_step(policy, partial(delete_oldest_sweep, ledger=self._ledger())):
                    did_work = True
        return did_work

    def _end_stalled_writes(self) -> None:
        """Free the locks of frozen workers in each database, after the longest timeout of its policies."""
        policies = sorted(self._known.configured.values(), key=lambda policy: policy.statement_timeout)
        for policy in {policy.database: policy for policy in policies}.values():
            self._try_step(policy, SweptDatabase.end_stalled_writes)

    def _is_needed(self, target: SweptDatabase, policy: RetentionPolicy) -> bool:
        """Protect the archive, and return whether it is installed. Warn of jobs that have no handler."""
        for job in policy.after_delete:
            if job.handler not in self._queue.handlers():
                self._warn(policy, f"this worker has no handler {job.handler}")
        with target.read_transaction() as db:
            is_installed = check_tables(db)
        if is_installed:
            protect_archive(target)
            if target not in self._migrated:  # an installation script leaves this to the workers
                with suppress(ConfigError):  # expiry reports that the tables need an upgrade
                    migrate_samples(target)
                    self._migrated.add(target)
        else:
            record_overdue(self._ledger(), policy.name, ())
        return is_installed

    def _relay(self, target: SweptDatabase, policy: RetentionPolicy) -> bool:
        return migrate_next(target) or relay_next(target, policy, self._queue, self._ledger())

    def _expire(
        self,
        eraser_for: Callable[[SweptDatabase], Eraser],
        stop: threading.Event,
        target: SweptDatabase,
        policy: RetentionPolicy,
    ) -> bool:
        return ArchiveExpiry(eraser_for(target), target, policy, partial(self._read_pauses, policy)).run(stop)

    def _read_pauses(self, policy: RetentionPolicy) -> ExpiryPauses:
        """Read a policy's pauses. A removed policy may have been renamed, so it obeys those of its table's policies."""
        names, configured = [policy.name], self._known.configured
        policy = self._known.policy(policy.name)
        if policy.name not in configured:
            names += (name for name, successor in configured.items() if successor.table == policy.table)
        now, schedules = self._ledger().estimate(), self._scheduled_policies()
        pauses = self._ledger().peek_sync(lambda tx: [read_expiry_pauses(tx, now, name, schedules) for name in names])
        widest = max(pauses, key=lambda candidate: candidate.of_policy is not None)
        return widest._replace(has_permanent_tenants=policy.tenant is None or bool(policy.permanent_tenants))

    def _report_overdue(self, target: SweptDatabase, policy: RetentionPolicy) -> bool:
        """Record the policy's overdue work for health reports, and return whether it has any."""
        with target.read_transaction(statement_ms=policy.statement_timeout) as db:
            by_tenant = list(find_overdue(db, policy.name, partial(self._read_pauses, policy)))
            # Paused records keep their name, so that a preview of resuming the tenant lists them.
            names = {name for name, overdue in by_tenant if not overdue.pause}
            ambiguous = ambiguous_names(db, self._known.configured.values(), names) if names else ()
        by_tenant = [
            (separate_tenant(name) if name in ambiguous and not overdue.pause else name, overdue)
            for name, overdue in by_tenant
        ]
        record_overdue(self._ledger(), policy.name, by_tenant)
        for pause in {overdue.pause for _, overdue in by_tenant if overdue.pause}:
            self._warn(policy, f"archives are not erased while {pause} is paused")
        return bool(by_tenant)

    def _try_step(self, policy: RetentionPolicy, step: Callable[[SweptDatabase, RetentionPolicy], bool]) -> bool:
        try:
            return step(self._known.targets.for_policy(policy), policy)
        except sa.exc.DBAPIError as exc:
            self._warn(policy, error_summary(exc))
        except RedriveError as exc:
            is_new = self._warn(policy, exc.message if exc.hint is None else f"{exc.message}; {exc.hint}")
            if is_new and policy.name in self._known.configured:
                with suppress(RedriveError), translate_errors():
                    self._readiness.review(policy)
        return False

    def _warn(self, policy: RetentionPolicy, problem: str) -> bool:
        """Log a problem unless it was logged recently, and return whether it was logged now."""
        if time.monotonic() - self._warned_at.get((policy.name, problem), -WARNING_INTERVAL_S) < WARNING_INTERVAL_S:
            return False
        self._warned_at[policy.name, problem] = time.monotonic()
        _log.warning("expired archives, history or after_delete jobs of %s may be delayed: %s", policy.name, problem)
        return True
