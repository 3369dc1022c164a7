"""Execution of job handlers: async functions on the event loop, and sync functions in threads."""

import asyncio
import contextvars
import functools
import inspect
import json
import logging
import time
import traceback
import warnings
import weakref
from collections.abc import Awaitable, Callable, Collection, Mapping
from concurrent.futures import Future
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Final, Protocol, TypedDict

from redrive.domain.delivery import Lease, NewDelivery
from redrive.domain.envelope import Decoder, Decoders, Undecodable
from redrive.domain.failure import Failure
from redrive.domain.filters import NamedTask
from redrive.domain.handlers import customer_tenant
from redrive.domain.identity import to_text
from redrive.domain.job_options import RetryOn, earliest_expiry_of, options_of
from redrive.domain.outcome import (
    DELIVERED,
    EXPIRED,
    NO_OP,
    OWN_FAULT,
    SUCCESS,
    THROTTLED,
    UNDECODABLE,
    ExceptionText,
    Flag,
    Outcome,
    OutcomeKind,
    database_outage,
    mark_no_effect,
    without_retry,
)
from redrive.domain.policy import OnUnknown, Policy, ResolvedPolicy
from redrive.domain.ports import HandlerDefaults, LeaseGuard
from redrive.domain.results import DumpResult
from redrive.domain.sensitive import OMITTED_MESSAGE
from redrive.domain.signals import NoOp, Permanent, Retry, Unknown
from redrive.errors import ConfigError, RedriveError
from redrive.log_redaction import reportable
from redrive.process.argument_types import read_signature
from redrive.process.ownership import WorkOwner
from redrive.process.running_job import IS_SENSITIVE, RUNNING_JOB
from redrive.process.threads import Threads, to_daemon_thread
from redrive.worker import children, scopes
from redrive.worker.awaitables import JOB_LOOP, await_nested
from redrive.worker.context import HANDLER, Context, JobControl
from redrive.worker.error_details import (
    MAX_MESSAGE,
    POOL_TIMEOUT_ADVICE,
    InvalidArguments,
    is_pool_timeout,
    message_of,
    package_of,
    with_code,
)
from redrive.worker.outcomes import (
    HANDLER_FAILED,
    NEVER_COMMITTED,
    NOT_RETRIED,
    SIGNALS,
    TIMED_OUT,
    confirm_effect,
    error_name,
    invalid_result_error,
    outcome_of,
    signal_for,
)
from redrive.worker.stack_capture import capture, task_package
lazy from redrive import logs
lazy from redrive.worker import checkpoints, text_log

if TYPE_CHECKING:  # defining a field would trigger a lazy import
    from redrive.worker.prefork import Prefork

_log = logging.getLogger("redrive.jobs")
_LEASE_GONE: Final = sentinel("_LEASE_GONE")
_STOPPED: Final = sentinel("_STOPPED")
_EXPIRED: Final = sentinel("_EXPIRED")
RECHECK_AFTER_S: Final = 0.5
"""A job that waits this many seconds for a thread rechecks for pauses, so that a pause applies within a second."""
_RECHECK_EXPIRY_AFTER_S: Final = 0.01

Call = Callable[[Context, Any, LeaseGuard], Awaitable[Outcome | None]]


Function = Callable[[Context, Any], Any]
ConfirmFunction = Callable[[Context, Any], Any]
"""A check of whether an earlier attempt took effect. Returns True (done), False (run again) or None (check later)."""


class TaskDefaults(TypedDict, total=False):
    """The options of ``Redrive.handler`` that can have an application-wide default."""

    policy: Policy
    max_attempts: int | None
    timeout: float | timedelta | str | None
    unknown: OnUnknown | str | None
    outcomes: dict[type[BaseException], Retry | Permanent | NoOp | Unknown] | None
    idempotent: bool
    store_error_message: bool
    store_result: bool
    isolate: bool
    sensitive: bool
    pool: str | None
    priority: int
    retry_on: RetryOn | None
    on_failure: NamedTask | str | None
    expires: float | timedelta | str | None


class HandlerOptions(TaskDefaults, total=False):
    """The options of ``Redrive.handler``."""

    confirm: ConfirmFunction | None
    decoders: dict[int, Decoder] | None
    envelope_version: int


class TaskParameters(Protocol):
    """The parameters of a task, as far as failure callbacks need them."""

    def defaults(self) -> dict[str, Any]: ...
    def may_have(self, name: str) -> bool: ...
    def missing_from(self, failed: TaskParameters) -> list[str]: ...


@dataclass(eq=False, repr=False, kw_only=True)
class JobHandler:
    """A registered job function with its retry policy and decoders. Sync functions run in threads.

    ``outcomes`` maps exception types to :class:`Retry`, :class:`Permanent`, :class:`NoOp` or :class:`Unknown`
    instances. The most specific type wins, and unmapped exceptions are retryable.
    """

    name: str
    function: Function
    policy: ResolvedPolicy
    timeout_s: float | None
    decoders: Decoders
    write_version: int
    """The payload format of new jobs."""
    outcomes: dict[type[BaseException], Retry | Permanent | NoOp | Unknown]
    confirm: ConfirmFunction | None
    idempotent: bool
    store_error_message: bool
    store_result: bool
    isolate: bool
    is_declared_sensitive: bool
    pool: str | None
    priority: int
    retry_on: tuple[str, ...] | None
    """The names of the only exception classes to retry, or None for all."""
    on_failure: str | None
    expires_us: int | None
    threads: Callable[[], Threads]
    control: JobControl
    encrypt: Callable[[NewDelivery], NewDelivery]
    """Encrypts a new job with the application's keys."""
    peers: Mapping[str, JobHandler]
    """The application's handlers, whose payloads this one gets if it is their failure callback."""

    # Set after registration, for tasks, frameworks, built-in handlers and child processes.
    enforces_timeouts: bool = True
    """False in a child process, whose worker enforces them."""
    obeys_pauses: bool = True
    """False for the delivery of an alert's notice."""
    has_text_log: Callable[[], bool] = lambda: text_log.has_text_log()
    """Returns whether the process that records the outcome prints the exception with the failure's line."""
    arguments: TaskParameters | None = None
    omits_due: bool = False
    """Whether a schedule leaves ``due`` out of the payload, because it would reach a task's ``**kwargs``."""
    prefork: Prefork | None = None
    """With ``isolate``, runs the jobs in a fixed number of forked processes, outside the worker's slots."""
    outlasts_drain: bool = False
    """Whether a stopping worker waits for the jobs however long they take, unless its drain time is set."""
    has_secrets: Callable[[], bool] = lambda: False
    """Returns whether an annotation contains a secret type. Set for tasks."""
    dump_result: DumpResult | None = None
    """Converts a return value to plain JSON types. Set for typed tasks."""
    check_arguments: Callable[[object], object] | None = None
    """Raises ``PayloadInvalid`` if a payload does not match the function's parameters. Set for tasks."""
    name_arguments: Callable[[Any], Any] = lambda payload: payload
    """Converts a payload to the arguments that a failure callback gets. Set for Django's tasks."""
    no_retry_policy: int | None = None
    """The version of a policy whose attempts serve only to replace lost ones."""
    is_outage: Callable[[BaseException], bool] = lambda exc: False
    """Recognizes the exceptions that ``no_retry_policy`` treats as a lost attempt."""
    django_queues: Collection[str] = ()
    """The handlers of the queues in which a framework's task can be enqueued. Selecting one selects the task."""
    is_dispatcher: bool = False
    """Whether the function calls a task that the payload names, so that an error belongs to that task's package."""
    on_final_error: Callable[[str, BaseException], None] | None = None
    """Receives the delivery ID and the exception of an attempt that will not be retried."""
    finish: Callable[[Context, Outcome], Outcome] | None = None
    """Adapts each outcome to a framework's rules, in the function's process and then in the worker."""
    screen: Callable[[Lease], Awaitable[Outcome | None]] | None = None
    """Returns an outcome if a job that a sweep has enqueued must not start."""
    screens_all_jobs: bool = False
    """Whether a job without options can be a sweep's, because a policy's ``after_delete`` names this handler."""
    admit: Callable[[NewDelivery], NewDelivery] | None = None
    """Validates and completes each new delivery. Set for the built-in queue handlers."""

    def __post_init__(self) -> None:
        self.is_async = is_async(self.function)
        self.package = package_of(self.function)
        """The top-level package that defines the function."""

    @functools.cached_property
    def is_sensitive(self) -> bool:
        """Whether every job is encrypted. It is decided on first use, when forward references can be resolved."""
        return self.is_declared_sensitive or self.has_secrets()

    @property
    def envelope_versions(self) -> frozenset[int]:
        return self.decoders.versions

    @property
    def grant(self) -> HandlerDefaults:
        """The settings that a worker stores in the ledger when it starts."""
        return HandlerDefaults(
            self.name,
            self.write_version,
            self.policy,
            self.idempotent,
            self.on_failure,
            self.pool,
            self.priority,
            self.is_sensitive,
            self.expires_us,
        )

    def timeout_of(self, lease: Lease) -> float | None:
        """Return an attempt's time limit in seconds: the job's own, or else the handler's."""
        if lease.options is None or not self.enforces_timeouts:
            return self.timeout_s
        timeout_us = options_of(lease.options).timeout_us
        return self.timeout_s if timeout_us is None else timeout_us / 1e6

    async def execute(self, lease: Lease, guard: LeaseGuard, call: Call | None = None) -> Outcome | None:
        """Run one attempt. ``call`` replaces calling the function in this process."""
        call = call or self._call
        failure = None
        if (stored := options_of(lease.options).failure) is not None:
            if self.enforces_timeouts and await to_daemon_thread(self.control.superseded, stored):
                return NO_OP
            failure = self._failure_of(lease, stored)
        try:
            payload = (
                self.decoders.decode(lease.envelope_version, lease.content_type, lease.payload, lease.payload_hash)
                if failure is None
                else failure.arguments
            )
        except Undecodable as exc:
            _log.error("%s: %s", to_text("dlv", lease.delivery_id), exc)
            return UNDECODABLE
        if (lease.options is not None or self.expires_us) and await self.has_expired(lease):
            return EXPIRED
        if (lease.options is not None or self.screens_all_jobs) and (refusal := await self.refusal(lease)) is not None:
            return refusal
        if is_final := lease.policy_version == self.no_retry_policy:
            lease = lease._replace(max_attempts=lease.attempt)  # tell middleware that a failure will not be retried
        context = Context(lease, guard, self.control)
        context._failure = failure
        if lease.fence > 1 and lease.handler in self.control.checkpoints.handlers:
            context._saved = await self.control.checkpoints.load_async(lease)  # so that `saved` does not block
        HANDLER.set(self.name)
        if lease.is_sensitive or self.is_sensitive:
            IS_SENSITIVE.set(True)
        RUNNING_JOB.set(weakref.ref(context))
        try:
            with WorkOwner(customer_tenant(lease.tenant)), scopes.task_scope(guard):
                if guard.on_unknown is not OnUnknown.CONFIRM:
                    outcome = await call(context, payload, guard)
                else:
                    outcome = await self._confirm_and_call(call, context, payload, guard)
            if self.finish is not None and outcome is not None:
                return self.finish(context, outcome)
            return without_retry(outcome) if is_final and outcome is not None else outcome
        finally:
            RUNNING_JOB.set(None)
            if context._has_progress:
                await self.control.flush_progress(lease)

    def _failure_of(self, lease: Lease, stored: str) -> Failure:
        """Return the failure that a callback handles. It runs even if the payload is the reason for that failure."""
        fields = json.loads(stored)
        del fields["generation"]
        version, failed = fields.pop("envelope_version"), self.peers.get(fields["task"], self)
        try:
            payload = failed.decoders.decode(version, lease.content_type, lease.payload, lease.payload_hash)
        except Undecodable:
            return Failure(**fields)
        return Failure(**fields, arguments=failed.name_arguments(payload))

    def _may_have_expired(self, lease: Lease) -> bool:
        """Return whether only the ledger can tell that a job may still start. This makes no query."""
        if not self.enforces_timeouts or lease.generation or lease.fence != lease.deferrals + 1:
            return False
        if options_of(lease.options).expires is None:
            return self.expires_us is not None  # its producer lacked the handler
        earliest_at = earliest_expiry_of(lease.options)
        return earliest_at is not None and earliest_at <= max(lease.started_at, self.control.ledger_time())

    async def has_expired(self, lease: Lease) -> bool:
        """Return whether a job has missed its ``expires``, and must not start."""
        return self._may_have_expired(lease) and await to_daemon_thread(self.control.expired, lease)

    async def refusal(self, lease: Lease) -> Outcome | None:
        """Return the outcome of a job that :attr:`screen` stops, or that was paused during a slow check."""
        options = options_of(lease.options)
        if self.screen is None or not (options.reuse_check or options.swept_tenant or self.screens_all_jobs):
            return None
        recheck_at = time.monotonic() + RECHECK_AFTER_S
        if (refusal := await self.screen(lease)) is not None or time.monotonic() < recheck_at:
            return refusal
        return THROTTLED if await to_daemon_thread(self.is_stopped, lease) else None

    async def _confirm_and_call(self, call: Call, context: Context, payload: Any, guard: LeaseGuard) -> Outcome | None:
        """Ask the application's confirm function whether an earlier attempt took effect, and run the job if none did.

        ``OWN_FAULT`` defers the job because of a problem in this worker.
        """
        if self.confirm is None:
            _log.error("handler %s has no confirm function, but the job's retry policy requires one", self.name)
            return OWN_FAULT
        verdict = await self._run_confirm(self.confirm, context, payload, guard)
        if verdict is not None:
            return verdict
        # None means that the lease appears to have expired. Still try to record the confirm function's result.
        return mark_no_effect(await call(context, payload, guard) or OWN_FAULT)

    async def _call(self, context: Context, payload: Any, guard: LeaseGuard) -> Outcome | None:
        """Call the handler. If it could not be called, return None or an outcome that does not count as an attempt."""
        if not guard.holds():
            return None
        pid = children.pid
        try:
            if not self.is_async:
                return await self._call_in_thread(context, payload, guard)
            guard.start()
            timeout_s = self.timeout_of(context._lease)
            work = scopes.call_async(self.function, context, payload)
            if timeout_s is not None:
                value = await self._await_with_timeout(timeout_s, work, guard)
            elif (value := await work) is not None:
                value = await await_nested(value)
        except _TimedOut as timeout:
            return await self._outcome_of_error(context, timeout.as_error(), timed_out=True)
        except asyncio.CancelledError, KeyboardInterrupt:
            raise
        except BaseException as exc:
            if children.pid != pid:
                children.exit_child(exc)
            return await self._outcome_of_error(context, exc)
        if children.pid != pid:
            children.exit_child()
        if value is None and context._outcome is None and not context._has_stopped:
            return DELIVERED
        return await self._outcome_of_return(context, value)

    @staticmethod
    async def _await_with_timeout(seconds: float | None, work: Awaitable[Any], guard: LeaseGuard) -> Any:
        """Await ``work``, raising :class:`_TimedOut` after ``seconds``. Its own ``TimeoutError`` passes through."""
        if seconds is None:
            return await await_nested(await work)
        try:
            async with asyncio.timeout(seconds) as timeout:
                scopes.exclude_waits(guard, timeout)
                return await await_nested(await work)
        except Exception as exc:  # the cancelled job's cleanup can raise another exception
            if timeout.expired() and not isinstance(exc, SIGNALS):
                raise _TimedOut from exc.__context__ or exc
            raise

    async def _call_in_thread(self, context: Context, payload: Any, guard: LeaseGuard) -> Outcome | None:
        start_times: list[float] = []
        queued_at, timeout_s = time.monotonic(), self.timeout_of(context._lease)

        def call() -> tuple[Any, BaseException | None]:
            try:
                # The lease may have expired while waiting for a thread, or while the process was suspended.
                if not guard.holds():
                    return _LEASE_GONE, None
                if time.monotonic() >= queued_at + RECHECK_AFTER_S and self.is_stopped(context._lease):
                    return _STOPPED, None
                has_waited = time.monotonic() >= queued_at + _RECHECK_EXPIRY_AFTER_S
                if has_waited and self._may_have_expired(context._lease) and self.control.expired(context._lease):
                    return _EXPIRED, None
                guard.start()
                start_times.append(time.monotonic())
                return scopes.call(children.call, self.function, context, payload), None
            except BaseException as exc:
                return None, exc

        JOB_LOOP.set(asyncio.get_running_loop())
        work = functools.partial(contextvars.copy_context().run, call)
        try:
            future = self.threads().start(work) if timeout_s is None else self.threads().submit(work)
        except Exception as failure:
            return self._defer_uncalled(context, failure)
        value, exc = await (
            future
            if isinstance(future, asyncio.Future)
            else self._wait_for_thread(future, start_times, guard, timeout_s)
        )
        if value is _LEASE_GONE:
            return None
        if value is _STOPPED:
            return THROTTLED
        if value is _EXPIRED:
            return EXPIRED
        if exc is not None:
            return await self._outcome_of_error(context, exc) if start_times else self._defer_uncalled(context, exc)
        if value is not None:
            remaining_s = None if timeout_s is None else start_times[0] + timeout_s - time.monotonic()
            value = await self._await_with_timeout(remaining_s, await_nested(value), guard)
        return await self._outcome_of_return(context, value)

    async def _wait_for_thread[T](
        self, thread_future: Future[T], start_times: list[float], guard: LeaseGuard, timeout_s: float | None
    ) -> T:
        """Wait for a thread. If it exceeds the timeout, raise :class:`_TimedOut` once it has returned."""
        assert timeout_s is not None
        future = asyncio.wrap_future(thread_future)
        remaining_s = timeout_s
        try:
            while not (await asyncio.wait({future}, timeout=remaining_s))[0]:
                # The timeout starts when a thread picks up the job.
                remaining_s = start_times[0] + timeout_s - time.monotonic() if start_times else timeout_s
                if remaining_s <= 0:
                    # A thread cannot be stopped. Recording the outcome now would let a retry run beside it.
                    guard.occupy(future)
                    self.threads().replace(thread_future)
                    await future
                    raise _TimedOut
        except asyncio.CancelledError:
            thread_future.cancel()
            raise
        return future.result()

    def _defer_uncalled(self, context: Context, exc: BaseException) -> Outcome:
        """Log an internal failure to call the handler, such as running out of threads, and defer the job."""
        self._log_failure(logging.ERROR, context, "could not be called", exc)
        return OWN_FAULT

    def is_stopped(self, lease: Lease) -> bool:
        """Query whether a pause or block applies to the lease."""
        try:
            return self.obeys_pauses and self.control.stopped(lease)
        except RedriveError as exc:
            _log.warning("could not check whether handler %s is paused: %s", self.name, exc)
            return False

    async def _outcome_of_return(self, context: Context, value: object) -> Outcome | None:
        """Return the outcome of an attempt whose handler returned ``value``.

        If the handler recorded its own outcome with ``complete_in``, that counts only if its transaction committed.
        """
        if (implied_error := invalid_result_error(value)) is not None:
            return await self._outcome_of_error(context, implied_error)
        recorded_outcome = context._outcome
        if recorded_outcome is None:
            if context._has_stopped:
                return await checkpoints.outcome_of_stop(self.control.checkpoints, context)
            return DELIVERED if value is None else context._with_result(DELIVERED, value)
        if self.store_result and value is not None and recorded_outcome.result is None:
            self._log_failure(
                logging.WARNING, context, "returned a value too late to store; use complete_in(result=...)"
            )
        if await self.control.was_closed(context._lease):
            return recorded_outcome
        self._log_failure(logging.ERROR, context, "called complete_in, but never committed; commit after that call")
        return NEVER_COMMITTED

    async def _outcome_of_error(
        self, context: Context, exc: BaseException, *, timed_out: bool = False
    ) -> Outcome | None:
        """Return the outcome of an attempt whose handler raised ``exc`` or timed out.

        An outcome that the handler already committed takes precedence. Otherwise ``exc`` is either a signal, such as
        ``Retry`` or ``Permanent``, or is mapped to one by the handler's ``outcomes``, or is an ordinary failure.
        """
        if context._outcome is not None and await self.control.was_closed(context._lease):
            self._log_failure(logging.ERROR, context, "raised after its outcome was committed", exc)
            return context._outcome
        if checkpoints.is_checkpoint_stop(exc):
            return await checkpoints.outcome_of_stop(self.control.checkpoints, context)
        if timed_out:
            stack = capture(exc, self.package)[1]
            text = text_log.describe_exception(exc) if stack and self.has_text_log() else None
            return self._passing_on(context, exc, replace(TIMED_OUT, stack=stack, exception_text=text))
        signal, text = exc, None
        if not isinstance(exc, SIGNALS):
            retry_on = options_of(context._lease.options).retry_on
            retry_on = self.retry_on if retry_on is None else retry_on
            signal = signal_for(exc, self.outcomes, retry_on)
            if not isinstance(signal, SIGNALS):
                text = self._log_exception(context, "raised", exc)
            elif signal is NOT_RETRIED:
                text = self._log_exception(context, "raised an exception that retry_on does not list", exc)
                text = text and text._replace(message=f"{text.message} (not listed in retry_on)".lstrip())
        elif isinstance(exc, Permanent) and exc.reason:
            reason = OMITTED_MESSAGE if IS_SENSITIVE.get() else exc.reason
            text = ExceptionText(reason) if self.has_text_log() else None
            self._log_failure(logging.WARNING, context, f"gave up: {reason}", is_superseded=text is not None)
        is_interrupted = self.is_interrupted(context, exc)
        outcome = self._with_details(database_outage(context.attempt) if is_interrupted else outcome_of(signal), exc)
        return self._passing_on(context, exc, outcome if text is None else replace(outcome, exception_text=text))

    def _passing_on(self, context: Context, exc: BaseException, outcome: Outcome) -> Outcome:
        """Return ``outcome``, after passing ``exc`` to :attr:`on_final_error` if it seems to end the job."""
        if self.on_final_error is None or outcome.kind in SUCCESS or outcome.flags & Flag.TOLD_TO_WAIT:
            return outcome
        if outcome.kind is OutcomeKind.PERMANENT or context.attempt >= context.max_attempts:
            self.on_final_error(context.delivery_id, reportable(exc))
        return outcome

    def is_interrupted(self, context: Context, exc: BaseException) -> bool:
        """Return whether ``exc`` is a database outage in a job whose policy retries only lost attempts."""
        return context._lease.policy_version == self.no_retry_policy and self.is_outage(exc)

    def _with_details(self, outcome: Outcome, exc: BaseException) -> Outcome:
        """Add the exception's class and, for a failure, its location, stack and optional message."""
        error = None if type(exc) in SIGNALS else with_code(error_name(exc), exc)
        if outcome.kind in SUCCESS:
            return outcome if error is None else replace(outcome, error=error)
        has_message = exc.reason if isinstance(exc, Permanent) else not isinstance(exc, Retry)
        message = message_of(exc) if self.store_error_message and has_message else None
        if isinstance(exc, InvalidArguments):
            message = message_of(exc)
        elif is_pool_timeout(exc):  # the advice contains no personal data, so it is always stored
            message = f"{POOL_TIMEOUT_ADVICE}. {message or ''}".rstrip()[:MAX_MESSAGE]
        location, stack = capture(exc, self._package_of_error(exc))
        if outcome is HANDLER_FAILED and message is None:
            return _unhandled_outcome(error, location, stack)
        if outcome.flags & Flag.TOLD_TO_WAIT:  # a snooze is not a failure
            stack = None
        return replace(outcome, error=error, location=location, message=message, stack=stack)

    def _package_of_error(self, exc: BaseException) -> str:
        if not self.is_dispatcher:
            return self.package
        return task_package((frame for frame, _ in traceback.walk_tb(exc.__traceback__)), self.package)

    def _log_exception(self, context: Context, message: str, exc: BaseException) -> ExceptionText | None:
        """Log an exception for JSON logs and error trackers, and return the text for the failure's line, if needed.

        The exception itself is not kept for that line, because its frames may hold a lock on the ledger.
        """
        is_reported = not getattr(context._guard, "interrupted", False)
        text = text_log.describe_exception(exc) if is_reported and self.has_text_log() else None
        self._log_failure(logging.WARNING, context, message, exc, is_superseded=text is not None)
        if text is not None and is_pool_timeout(exc):
            return text._replace(message=f"{text.message}; {POOL_TIMEOUT_ADVICE}")
        return text

    def _log_failure(
        self,
        level: int,
        context: Context,
        message: str,
        exc: BaseException | None = None,
        *,
        is_superseded: bool = False,
    ) -> None:
        if _log.isEnabledFor(level):
            if exc is not None and is_pool_timeout(exc):
                message = f"{message}; {POOL_TIMEOUT_ADVICE}"
            extra = {logs.IS_SUPERSEDED: is_superseded}
            _log.log(level, "%s: handler %s %s", context.delivery_id, self.name, message, exc_info=exc, extra=extra)

    async def _run_confirm(
        self, confirm: ConfirmFunction, context: Context, payload: Any, guard: LeaseGuard
    ) -> Outcome | None:
        """Call the confirm function. Return None if no earlier attempt took effect and the job may run."""
        start_flags: list[bool] = []

        def call_confirm() -> Any:
            guard.start()
            start_flags.append(True)
            return (scopes.call_async if is_async(confirm) else scopes.call)(confirm, context, payload)

        async def get_result() -> Any:
            return await await_nested(
                call_confirm() if is_async(confirm) else await self._confirm_in_thread(call_confirm, guard)
            )

        timeout_s = self.timeout_of(context._lease)
        verdict = await confirm_effect(get_result, timeout_s, _log, f"{context.delivery_id}: handler {self.name}")
        return verdict if start_flags else OWN_FAULT  # no thread was available

    async def _confirm_in_thread(self, call_confirm: Callable[[], Any], guard: LeaseGuard) -> Any:
        """Run a sync confirm function, which checks whether an earlier attempt took effect, in a thread."""

        def call() -> tuple[Any, BaseException | None]:
            try:
                return call_confirm(), None
            except BaseException as exc:
                return None, exc

        pool = self.threads()
        thread_future = pool.submit(contextvars.copy_context().run, call)
        future = asyncio.wrap_future(thread_future)
        try:
            confirm_result, exc = await asyncio.shield(future)
        except asyncio.CancelledError:
            # A running thread cannot be stopped: keep the lease until it returns, and give the pool another thread.
            if not thread_future.cancel():
                guard.occupy(future)
                pool.replace(thread_future)
            raise
        if exc is not None:
            raise exc
        return confirm_result


@functools.lru_cache(maxsize=256)
def _unhandled_outcome(error: str | None, location: str | None, stack: str | None) -> Outcome:
    """Return the outcome of an unhandled exception. It is cached because an outage repeats one failure many times."""
    return replace(HANDLER_FAILED, error=error, location=location, stack=stack)


class _TimedOut(Exception):
    """The handler exceeded its timeout."""

    def as_error(self) -> TimeoutError:
        """Return a ``TimeoutError`` with the frames in which an async handler was cancelled, if it was."""
        return TimeoutError().with_traceback(None if self.__cause__ is None else self.__cause__.__traceback__)


def check_callback(task: str, callback: str, handlers: Mapping[str, JobHandler]) -> None:
    """Raise :class:`ConfigError` if a task's failure callback is not registered, or needs an argument that it lacks."""
    if callback not in handlers:
        raise ConfigError(
            f"on_failure of {task} names {callback!r}, but this application has no such task or handler",
            param="on_failure",
            hint="correct the name, or import the module that registers it",
        )
    needed, given = handlers[callback].arguments, handlers[task].arguments
    if needed is not None and given is not None and (missing := needed.missing_from(given)):
        raise ConfigError(
            f"the failure callback {callback} requires {', '.join(missing)}, which {task} does not take",
            param="on_failure",
            hint="use the task's parameter names, add a default, or annotate the parameter as redrive.Failure",
        )


def is_async(function: Callable[..., Any]) -> bool:
    """Return whether ``function`` is a coroutine function or has an async ``__call__``."""
    return any(map(inspect.iscoroutinefunction, _call_targets(function)))


def _call_targets(function: object) -> tuple[object, object]:
    """Return the object and its type's ``__call__`` method."""
    return function, getattr(type(function), "__call__", None)  # noqa: B004 - not a callable() test


def check_function(function: object, param: str = "handler") -> None:
    """Raise :class:`ConfigError` for a non-callable, or a generator function, which would succeed without running.

    A signature that cannot accept ``(context, payload)`` is only a warning, because an application that runs no worker
    may register a placeholder.
    """
    is_generator = any(
        inspect.isgeneratorfunction(target) or inspect.isasyncgenfunction(target) for target in _call_targets(function)
    )
    if is_generator or not callable(function):
        raise ConfigError(f"{param} must be a function (context, payload) and not a generator", param=param)
    try:
        signature = read_signature(function, follow_wrapped=False)  # a decorator may supply arguments
    except TypeError, ValueError:  # some built-in functions have no signature
        return
    try:
        signature.bind(None, None)
    except TypeError as exc:
        name = getattr(function, "__qualname__", type(function).__name__)
        advice = " To pass ordinary arguments, register it with @app.task." if param == "handler" else ""
        text = f"{param} function {name} must accept (context, payload), or every call will fail: {exc}.{advice}"
        warnings.warn(text, RuntimeWarning, stacklevel=3)
