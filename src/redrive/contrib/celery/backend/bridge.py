"""The pairing of a Celery application with a redrive application, and the way in which its states are stored."""

import hashlib
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any, Final
from uuid import UUID

from celery.utils.functional import LRUCache

from redrive.app import Redrive
from redrive.contrib.celery.backend.attempt import RUNNING_ATTEMPT, closing_attempt
from redrive.contrib.celery.reports import TaskCall
from redrive.domain.handlers import CLEANUP, QUEUE_PREFIX, SWEEP, WEBHOOK
from redrive.domain.outcome import Write
from redrive.domain.policy import JOBS, MAX_ATTEMPTS, OnUnknown, Policy, ResolvedPolicy
from redrive.domain.pools import DJANGO_QUEUE_PREFIX
from redrive.domain.sensitive import ENCRYPTED_PREFIX, is_encrypted
from redrive.jobs.producer.registered_policies import registered_settings
from redrive.ledger.lifecycle.outcome_writes import apply_writes
from redrive.ledger.opening import is_postgres
from redrive.ledger.tables.celery_states import CeleryState, find_task
lazy from redrive.worker.prefork import Prefork

MIN_BUDGET: Final = 100
"""Attempts per job, unless its task allows more. ``max_retries`` may be None, and each ``retry`` call can raise it."""
_POLICY: Final = JOBS.overlay(Policy(max_age="30d", base=0, jitter="none", retry_after_cap="30d"))
"""Has no backoff, because Celery chooses each delay."""
_RESERVED_PREFIXES: Final = (QUEUE_PREFIX, DJANGO_QUEUE_PREFIX, "redrive.")


@lru_cache(maxsize=4096)
def handler_name(task_name: str) -> str:
    """Return the task's name or, if no handler can have that, a similar name that ends with a hash."""
    name = re.sub(r"[^\w.:-]|^\W", "_", task_name, flags=re.ASCII)[:150]
    if name == task_name and name not in (WEBHOOK, SWEEP, CLEANUP) and not name.startswith(_RESERVED_PREFIXES):
        return name
    return f"celery:{name}:{hashlib.sha256(task_name.encode()).hexdigest()[:8]}"


def policy_of(task: Any) -> ResolvedPolicy:
    """Return a task's retry policy, or the most cautious one if ``task`` is None."""
    limits = getattr(task, "max_retries", None), (getattr(task, "retry_kwargs", None) or {}).get("max_retries")
    attempts = max([MIN_BUDGET, *(limit + 1 for limit in limits if limit)])
    is_repeatable = task is not None and (task.acks_late or task.retry_on_worker_lost)
    return _policy(int(min(attempts, MAX_ATTEMPTS)), OnUnknown.RETRY if is_repeatable else OnUnknown.HOLD)


@lru_cache(maxsize=256)
def _policy(max_attempts: int, on_unknown: OnUnknown) -> ResolvedPolicy:
    return _POLICY.overlay(Policy(max_attempts=max_attempts, on_unknown=on_unknown))


@dataclass(eq=False, repr=False)
class CeleryBridge:
    """The arguments of :func:`~redrive.contrib.celery.run_on`. It is the Celery application's ``redrive_bridge``."""

    celery: Any
    app: Redrive
    tenant: Callable[[TaskCall], str | int | UUID | None] | None
    sensitive: bool
    threads: bool
    prefork: Prefork | None = None
    """The processes that run the tasks. Set with the first handler, unless they run in threads."""
    eager_states: dict[tuple[str, str], CeleryState] = field(default_factory=lambda: LRUCache(limit=10_000))
    """The states that eager calls have stored, by ID and kind, because those calls never use the ledger."""

    def is_sensitive(self, task_name: str) -> bool:
        """Return whether a task is sensitive. If this process has not imported it, its worker has registered that."""
        if self.sensitive or self.app._task_defaults.get("sensitive"):
            return True
        if (task := self.celery.tasks.get(task_name)) is None:
            return registered_settings(self.app.ledger, handler_name(task_name)).is_sensitive
        return bool(getattr(task, "sensitive", False))

    def write(self, write: Write, *, joins_caller: bool = False) -> None:
        """Apply a write now or, after a task's body has ended, with the attempt's outcome.

        ``joins_caller`` uses the framework's open transaction. SQLite always does, because it has only one writer.
        """
        if (attempt := closing_attempt()) is not None:
            attempt.writes.append(write)
            return
        if joins_caller:
            connection = self.app._transaction_to_join()
        else:
            connection = None if is_postgres(self.app.url) else self.app.current_transaction()
        if connection is None:
            self.app.ledger.transact_sync(lambda tx, now: apply_writes(tx, now, [write]))
        else:
            self.app.ledger.run_in(connection, lambda tx, now: apply_writes(tx, now, [write]))

    def new_state(self, celery_id: str, kind: str, value: str, status: str = "", part: str = "") -> CeleryState:
        """Build a row that belongs to the running job, or else to the job with this ID, and encrypt it like the job."""
        tenant, seq, is_sensitive = "default", None, self.sensitive
        if (attempt := RUNNING_ATTEMPT.get()) is not None:
            tenant, seq, is_sensitive = attempt.tenant, attempt.seq, attempt.is_sensitive
        if attempt is None or not (attempt.task_id == celery_id or attempt.has_body_ended):
            job, _ = self.app.ledger.lookup_sync(lambda tx: find_task(tx, celery_id))
            if job is not None:
                tenant, seq, is_sensitive = job.tenant, job.seq, is_sensitive or is_encrypted(job.content_type)
        if is_sensitive:
            value = self.app._cipher.encrypt_json("result", tenant, value)
        return CeleryState(kind, part, tenant, seq, status, value)

    def decrypt(self, tenant: str, stored: str | None) -> str | None:
        """Return the JSON of a stored state or result, or None if it is erased or this process lacks its key."""
        if stored is None or not stored.startswith(ENCRYPTED_PREFIX):
            return stored
        return self.app._cipher.decrypt_result(tenant, stored)
