"""The context object passed to job handlers."""

import contextlib
import json
import time
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any, Final, NamedTuple, NoReturn, Protocol

from redrive.domain.delivery import CompletionStatus, Lease
from redrive.domain.failure import Failure
from redrive.domain.identity import attempt_id, to_text
from redrive.domain.job_options import metadata_of, options_of
from redrive.domain.message import MessageMetadata, decode_metadata
from redrive.domain.outcome import Category, Flag, Outcome, OutcomeKind
from redrive.domain.pools import DEFAULT_POOL
from redrive.domain.ports import LeaseGuard
from redrive.domain.results import EncodedResult, JobProgress, check_progress, encode_checkpoint
from redrive.domain.signals import NoOp, NoOpInCalledTask
from redrive.errors import Conflict, LedgerError
from redrive.process.ownership import current_owner, own_job
from redrive.process.running_job import RUNNING_JOB

HANDLER: Final[ContextVar[str]] = ContextVar("redrive_handler", default="")
"""The name of the running handler, also visible in its threads. It distinguishes automated actions from a person's."""
_CALLING_JOB: Final[ContextVar[object]] = ContextVar("redrive_calling_job", default=None)
"""The value of ``RUNNING_JOB`` when a job called a task directly. A job that starts inside that call has another."""


NO_CHECKPOINT: Final = "null"
CANCEL_CHECK_S: Final = 0.5
"""Minimum seconds between one attempt's queries for a cancellation request."""


class CheckpointWrite(NamedTuple):
    """The result of saving a checkpoint."""

    is_accepted: bool
    is_committed: bool
    """False if the checkpoint is in the job's own transaction."""


class CheckpointStore(Protocol):
    """Stores checkpoints as JSON text. ``initial`` is the value from which the attempt continued."""

    interrupts: bool
    """Whether every checkpoint acts as if the worker were stopping. A sandbox sets this."""
    handlers: set[str]
    """The handlers that have used checkpoints in this process. Their values are loaded before an attempt starts."""

    def stop_after_commit_hooks(self) -> bool: ...
    def load(self, lease: Lease) -> str: ...
    async def load_async(self, lease: Lease) -> str: ...
    def save(self, lease: Lease, value: str, initial: str, connection: Any) -> CheckpointWrite: ...
    async def save_async(self, lease: Lease, value: str, initial: str, connection: Any) -> CheckpointWrite: ...


class JobControl(Protocol):
    """A running job's access to the ledger."""

    @property
    def checkpoints(self) -> CheckpointStore: ...
    def encode_result(self, lease: Lease, value: object) -> EncodedResult | None: ...
    def report_progress(self, lease: Lease, progress: JobProgress) -> None: ...
    async def flush_progress(self, lease: Lease) -> None: ...
    def cancel_requested(self, lease: Lease) -> bool: ...
    async def cancel_requested_async(self, lease: Lease) -> bool: ...

    def ledger_time(self) -> int: ...

    def complete_in(self, connection: Any, lease: Lease, outcome: Outcome) -> CompletionStatus: ...

    async def complete_in_async(self, connection: Any, lease: Lease, outcome: Outcome) -> CompletionStatus: ...

    async def was_closed(self, lease: Lease) -> bool: ...

    def stopped(self, lease: Lease) -> bool: ...

    def expired(self, lease: Lease) -> bool: ...
    def superseded(self, failure: str) -> bool: ...


class LeaseLost(Conflict):
    """The attempt no longer holds its lease. No outcome was recorded, so roll back the handler's transaction."""

    code = "lease_lost"


class StoppedAtCheckpoint(BaseException):
    """Ends an attempt whose worker is stopping. It is not an ``Exception``, so a job's error handling lets it pass."""


class Context:
    """Information about the current attempt, passed to a handler as its first argument.

    Use :attr:`delivery_id` as an idempotency key. To reject writes from a worker that has lost its lease, store
    :attr:`fence` with your data and refuse lower values.
    """

    __slots__ = (
        "__weakref__",
        "_cancelled",
        "_check_at",
        "_control",
        "_failure",
        "_guard",
        "_has_progress",
        "_has_stopped",
        "_lease",
        "_outcome",
        "_saved",
        "_stops_next",
        "_uses_checkpoints",
    )

    def __init__(self, lease: Lease, guard: LeaseGuard, control: JobControl | None) -> None:
        self._lease = lease
        self._guard = guard
        """Tells whether the lease is still held."""
        self._control = control
        """None if the job runs without a worker, and so stores nothing."""
        self._outcome: Outcome | None = None
        """The outcome that was recorded in the handler's own transaction, if any."""
        self._failure: Failure | None = None
        self._has_progress = self._has_stopped = self._cancelled = False
        self._check_at = 0.0
        """The earliest monotonic time of the next query for a cancellation request."""
        self._saved: str | None = None
        self._stops_next = False
        """Whether the next checkpoint ends the attempt even inside a transaction."""
        self._uses_checkpoints = False
        """Whether the attempt has read or saved a checkpoint. Until then, it repeats the steps of earlier attempts."""

    @property
    def delivery_id(self) -> str:
        """The delivery's ID (``dlv_...``). It is stable across retries and replays, so it suits deduplication."""
        return to_text("dlv", self._lease.delivery_id)

    @property
    def attempt_id(self) -> str:
        """The attempt's ID (``att_...``), unique for each call of the handler."""
        return to_text("att", attempt_id(self._lease.delivery_id, self._lease.fence))

    @property
    def handler(self) -> str:
        """The handler's name."""
        return self._lease.handler

    @property
    def tenant(self) -> str:
        """The tenant that owns the job."""
        return options_of(self._lease.options).swept_tenant or self._lease.tenant

    @property
    def scope(self) -> str | None:
        """The job's scope within its tenant, or None if it has none."""
        return self._lease.scope

    @property
    def destination(self) -> str:
        """The service that the job calls, used for rate limits and the circuit breaker. Empty if not set."""
        return self._lease.destination

    @property
    def pool(self) -> str:
        """The job's pool, or ``default``."""
        return options_of(self._lease.options).pool or DEFAULT_POOL

    @property
    def metadata(self) -> dict[str, Any]:
        """A copy of the metadata that the job was enqueued with. Empty if it has none."""
        return metadata_of(self._lease.options)

    @property
    def message(self) -> MessageMetadata:
        """A copy of a consumed broker message's headers, properties and routing key. Empty if none were stored."""
        return decode_metadata(options_of(self._lease.options).message)

    @property
    def failure(self) -> Failure | None:
        """The failure that this job handles as an ``on_failure`` callback, or None in any other job."""
        return self._failure

    @property
    def generation(self) -> int:
        """The replay number: 0 for the original run, incremented by each replay."""
        return self._lease.generation

    @property
    def attempt(self) -> int:
        """The attempt number, from 1 to :attr:`max_attempts`. A replay restarts at 1."""
        return self._lease.attempt

    @property
    def max_attempts(self) -> int:
        """The maximum number of attempts for the original run or current replay."""
        return self._lease.max_attempts

    @property
    def fence(self) -> int:
        """The fencing token, which increases with every lease of this delivery, including replays."""
        return self._lease.fence

    @property
    def ambiguous(self) -> bool:
        """Whether an earlier attempt may have taken effect."""
        return bool(self._lease.ambiguous)

    @property
    def stopping(self) -> bool:
        """Whether the worker is shutting down. The job has until the end of the ``drain`` time to finish."""
        return self._guard.is_stopping

    @property
    def saved(self) -> Any:
        """The last value that an earlier attempt passed to :meth:`checkpoint`, or None."""
        return json.loads(self._initial_checkpoint())

    def checkpoint(self, value: object, connection: Any = None) -> None:
        """Save the job's position after a step, so that a later attempt can continue from :attr:`saved`.

        If the worker is stopping, this also ends the attempt by raising a ``BaseException``. That ending uses no
        attempt if the value has changed. Inside a transaction, the call returns so that you can commit, and the next
        checkpoint ends the attempt.

        Args:
            value: Up to 4 KiB of JSON, such as the last ID that was processed.
            connection: A connection or session with an open transaction on the ledger's database, so that the value
                commits with your changes. In Django, the default is the current ``atomic()`` block, if any.

        Raises:
            LeaseLost: Another attempt has taken over. Let this propagate so that your transaction rolls back.
            InvalidInput: The value is not JSON or is too large, or the connection is unsuitable.
        """
        encoded = encode_checkpoint(value)
        if self._control is not None:
            store = self._control.checkpoints
            self._after_checkpoint(store, store.save(self._lease, encoded, self._initial_checkpoint(), connection))

    async def checkpoint_async(self, value: object, connection: Any = None) -> None:
        """Save the job's position without blocking the event loop. See :meth:`checkpoint`.

        Args:
            value: Up to 4 KiB of JSON.
            connection: An async connection or session with an open transaction on the ledger's database.
        """
        encoded = encode_checkpoint(value)
        if self._control is not None:
            store = self._control.checkpoints
            write = await store.save_async(self._lease, encoded, self._initial_checkpoint(), connection)
            self._after_checkpoint(store, write)

    def _committed_checkpoint(self) -> str | None:
        """Return the checkpoint from which the next attempt would reach the current step, or None for the beginning."""
        if self._control is None or not self._uses_checkpoints:
            return None
        checkpoint = self._control.checkpoints.load(self._lease)
        return None if checkpoint == NO_CHECKPOINT else checkpoint

    def _initial_checkpoint(self) -> str:
        """Return the value from which this attempt continues. It is loaded on first use, so other jobs pay nothing."""
        if self._control is None:
            return NO_CHECKPOINT
        self._uses_checkpoints = True
        if self._saved is None:
            store = self._control.checkpoints
            store.handlers.add(self._lease.handler)
            self._saved = store.load(self._lease) if self._lease.fence > 1 else NO_CHECKPOINT
        return self._saved

    def _after_checkpoint(self, store: CheckpointStore, write: CheckpointWrite) -> None:
        if not write.is_accepted:
            raise LeaseLost(
                f"cannot save a checkpoint of delivery {self.delivery_id}: "
                "this attempt's lease has ended, or another attempt has saved one since it started",
                hint="roll back the transaction",
            )
        self._guard.note_progress()
        if self.stopping or store.interrupts:
            if write.is_committed and store.stop_after_commit_hooks():
                return
            if write.is_committed or self._stops_next:
                self._stop()
            self._stops_next = True

    def _stop(self) -> NoReturn:
        """End the attempt. If the job catches the exception, it still cannot succeed, because steps may remain."""
        self._has_stopped = True
        raise StoppedAtCheckpoint

    def holds_lease(self) -> bool:
        """Return True if this attempt certainly still holds its lease. Check before an irreversible action."""
        return self._guard.holds()

    def progress(self, done: int, total: int | None = None, message: str = "") -> None:
        """Report progress, for display in the console. Never blocks; the latest report is stored once a second.

        Args:
            done: Units of work completed.
            total: Total units of work, if known.
            message: The current step, truncated to 200 characters. Anyone who can view the delivery can read it.

        Raises:
            InvalidInput: ``done`` or ``total`` is not a non-negative integer.
        """
        progress = check_progress(done, total, message)
        if self._control is not None:
            self._has_progress = True
            self._guard.note_progress()
            self._control.report_progress(self._lease, progress)

    def cancel_requested(self) -> bool:
        """Return whether the job has been asked to cancel. To comply, raise ``Retry``: returning counts as success.

        Queries the ledger at most twice a second. If the ledger is unavailable, returns the last known value.
        """
        if self._control is not None and self._is_check_due():
            with self._throttled_check():
                self._cancelled |= self._control.cancel_requested(self._lease)
        return self._cancelled

    async def cancel_requested_async(self) -> bool:
        """Check for cancellation without blocking the event loop. See :meth:`cancel_requested`."""
        if self._control is not None and self._is_check_due():
            with self._throttled_check():
                self._cancelled |= await self._control.cancel_requested_async(self._lease)
        return self._cancelled

    def _is_check_due(self) -> bool:
        return not self._cancelled and time.monotonic() >= self._check_at

    @contextlib.contextmanager
    def _throttled_check(self) -> Iterator[None]:
        """Wrap a query for a cancellation request: ignore ledger errors, and delay the next query."""
        with contextlib.suppress(LedgerError):
            yield
        self._check_at = time.monotonic() + CANCEL_CHECK_S

    def complete_in(self, connection: Any, *, no_op: bool = False, result: object = None) -> None:
        """Record the job's success in your own transaction, so that it commits atomically with your changes.

        Args:
            connection: A connection or session with an open transaction on the ledger's database, of any type that
                ``enqueue(connection=...)`` accepts.
            no_op: Record the outcome as ``no_op`` (nothing to do) instead of ``delivered``.
            result: The job's result, if the handler stores results. A value returned after this call is not stored.

        Raises:
            LeaseLost: The attempt has lost its lease. Let this propagate so that your transaction rolls back.
            TransactionTooLong: At REPEATABLE READ or above, the transaction has outlasted the heartbeat interval.
                Call this method at the start of the transaction instead.
            InvalidInput: The connection is unsupported, has no transaction or is to another database.
        """
        outcome = self._with_result(self._success_outcome(no_op), result)
        if self._control is not None:
            self._closed(self._control.complete_in(connection, self._lease, outcome), outcome)

    async def complete_in_async(self, connection: Any, *, no_op: bool = False, result: object = None) -> None:
        """Record the job's success in your own async transaction. See :meth:`complete_in`.

        Args:
            connection: A SQLAlchemy ``AsyncConnection`` or ``AsyncSession`` with an open transaction. On PostgreSQL,
                asyncpg and async psycopg connections also work.
            no_op: Record the outcome as ``no_op`` (nothing to do) instead of ``delivered``.
            result: The job's result, if the handler stores results. A value returned after this call is not stored.

        Raises:
            LeaseLost: The attempt has lost its lease. Let this propagate so that your transaction rolls back.
            TransactionTooLong: At REPEATABLE READ or above, the transaction has outlasted the heartbeat interval.
                Call this method at the start of the transaction instead.
            InvalidInput: The connection is unsupported, has no transaction or is to another database.
        """
        outcome = self._with_result(self._success_outcome(no_op), result)
        if self._control is not None:
            self._closed(await self._control.complete_in_async(connection, self._lease, outcome), outcome)

    def _with_result(self, success: Outcome, value: object) -> Outcome:
        result = None if self._control is None else self._control.encode_result(self._lease, value)
        return (
            success if result is None else Outcome(success.kind, success.category, flags=success.flags, result=result)
        )

    def _success_outcome(self, no_op: bool) -> Outcome:
        if self._has_stopped:
            self._stop()
        if no_op:
            return Outcome(OutcomeKind.NO_OP, Category.NOTHING_TO_DO, flags=Flag.CLOSED_IN_HANDLER)
        return Outcome(OutcomeKind.DELIVERED, Category.OK, flags=Flag.CLOSED_IN_HANDLER)

    def _closed(self, status: CompletionStatus, outcome: Outcome) -> None:
        """Keep the outcome that the handler's transaction recorded, or raise if the lease was lost."""
        if status is not CompletionStatus.APPLIED:
            raise LeaseLost(
                f"delivery {self.delivery_id} is no longer leased to this attempt",
                hint="roll back the transaction",
            )
        self._outcome = outcome


def current_context() -> Context | None:
    """Return the context of the running job.

    Returns None outside a job, in a task that is called directly, and in code that other tenants' jobs may share.
    """
    if _CALLING_JOB.get() is RUNNING_JOB.get():
        return None
    context: Context | None = own_job()
    return context


@contextlib.contextmanager
def direct_call() -> Iterator[None]:
    """Run a task's function without the context of the calling job, and keep its ``NoOp`` from finishing that job.

    The other signals pass unchanged, because they leave the job unfinished.
    """
    token = _CALLING_JOB.set(RUNNING_JOB.get())
    try:
        yield
    except NoOp as exc:
        # The owner is also set in a pool's thread or process, whose future would pass the signal on to the job.
        if current_owner() is None:
            raise
        raise NoOpInCalledTask("catch NoOp around the call, or enqueue the task instead of calling it") from exc
    finally:
        _CALLING_JOB.reset(token)
