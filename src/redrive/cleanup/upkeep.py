"""The workers' periodic task that erases expired archives and relays ``after_delete`` jobs."""

from __future__ import annotations

import logging
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

import sqlalchemy as sa

from redrive.cleanup.archive_index import ArchiveIndex
from redrive.cleanup.archive_migration import migrate_next
from redrive.cleanup.archive_tables import are_installed
from redrive.cleanup.erasure import erase_next
from redrive.cleanup.outbox_relay import JobQueue, relay_next
from redrive.cleanup.policy import RetentionPolicy
from redrive.cleanup.target import SweptDatabase, SweptDatabases, error_summary
from redrive.errors import RedriveError

WARNING_INTERVAL_S: Final = 600.0
"""Minimum interval between identical warnings."""
_log = logging.getLogger("redrive.cleanup")


class SweepMaintenance:
    """Looks after the archives and outboxes of all policies, including those that no longer set these options."""

    def __init__(self, policies: Mapping[str, RetentionPolicy], targets: SweptDatabases, queue: JobQueue) -> None:
        self._policies, self._targets, self._queue = policies, targets, queue
        self._warned_at: dict[tuple[str, str], float] = {}

    def run(self, stop: threading.Event) -> bool:
        """Do all the work that is due, and return whether there was any. Blocks.

        Policies take turns, and an error in one is logged without stopping the others.
        """
        active_policies, did_work = (
            [policy for policy in self._policies.values() if self._try_step(policy, self._is_needed)],
            False,
        )
        step = partial(self._step, defaultdict(ArchiveIndex))
        while active_policies and not stop.is_set():
            active_policies = [policy for policy in active_policies if self._try_step(policy, step)]
            did_work = did_work or bool(active_policies)
        return did_work

    def _is_needed(self, target: SweptDatabase, policy: RetentionPolicy) -> bool:
        """Return whether the archive table is installed. Warn of ``after_delete`` jobs that have no handler."""
        for job in policy.after_delete:
            if job.handler not in self._queue.handlers():
                self._warn(policy, f"this worker has no handler {job.handler}")
        with target.read_transaction() as db:
            return are_installed(db)

    def _step(
        self, indexes: Mapping[SweptDatabase, ArchiveIndex], target: SweptDatabase, policy: RetentionPolicy
    ) -> bool:
        """Enqueue one outbox entry's jobs, or else erase one expired archive batch. Return False if idle."""
        return (
            migrate_next(target)
            or relay_next(target, [policy.name], self._queue)
            or erase_next(target, policy, indexes[target])
        )

    def _try_step(self, policy: RetentionPolicy, step: Callable[[SweptDatabase, RetentionPolicy], bool]) -> bool:
        try:
            return step(self._targets.for_policy(policy), policy)
        except sa.exc.DBAPIError as exc:
            self._warn(policy, error_summary(exc))
        except RedriveError as exc:
            self._warn(policy, exc.message if exc.hint is None else f"{exc.message}; {exc.hint}")
        return False

    def _warn(self, policy: RetentionPolicy, problem: str) -> None:
        if time.monotonic() - self._warned_at.get((policy.name, problem), -WARNING_INTERVAL_S) >= WARNING_INTERVAL_S:
            self._warned_at[policy.name, problem] = time.monotonic()
            _log.warning("expired archives or after_delete jobs of %s may be delayed: %s", policy.name, problem)
