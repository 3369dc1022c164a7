"""Runs an application's handlers in tests, using the real engine, a temporary ledger and a manual clock."""

import asyncio
import contextlib
import contextvars
import json
import logging
import re
import secrets
import tempfile
import threading
import warnings
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import Any, Final, Protocol, Self, runtime_checkable
from unittest.mock import patch

from redrive.domain.delivery import Disposition
from redrive.domain.identity import key_text
from redrive.domain.message import decode
from redrive.domain.pools import handler_names
from redrive.domain.sensitive import is_encrypted, original_type
from redrive.domain.values import duration_us
from redrive.errors import ConfigError, Conflict, InvalidInput
from redrive.jobs.tasks.arguments import split_tags
from redrive.jobs.tasks.task import Task
from redrive.ledger.callers import async_connection_error
from redrive.ledger.queries import timeline
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.queries.search import search_deliveries
from redrive.ledger.records import DeadLetterView, DeliveryView
from redrive.ledger.statements import sql
from redrive.ledger.tables.pools import pool_of
from redrive.ledger.tx import Tx
from redrive.log_redaction import RedactedError
from redrive.process.argument_types import ReportsWrongTypes, read_signature
from redrive.process.shared_loop import run_in_shared_loop
from redrive.process.unix import require_unix
from redrive.testing import embedded_workers
from redrive.testing.clock import Clock
from redrive.testing.eager import EagerRunner, next_due_without_repeats
from redrive.testing.inbox import SandboxReceiver
from redrive.testing.ledgers import ENVIRONMENT, ledger_in, temporary_ledger
from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.payload_cipher import PayloadCipher
from redrive.webhooks.settings import DestinationSettings, SigningSecret
from redrive.worker.queues.url import DATABASE
lazy from redrive.app import Redrive
lazy from redrive.runtime.internals import AppInternals
lazy from redrive.testing import job_connections, open_connections
lazy from redrive.testing.eager_commits import CommitWatcher
lazy from redrive.testing.mirror import SessionMirror

MAX_ITEMS: Final = 1000
"""The maximum number of rows per query, and of clock advances per drain."""
_PAUSE_ACTOR: Final = "redrive sandbox"
_PAUSE_REASON: Final = "schedules do not run automatically in a sandbox"
_IN_MEMORY: Final = re.compile(r"sqlite://(/?$|/.*(:memory:|mode=memory))")
_UNCOMMITTED: Final = "the sandbox cannot run jobs that were enqueued in a transaction that is still open"
_COMMIT_HINT: Final = (
    "commit or roll back first; if a fixture rolls the transaction back after the test, "
    "enqueue with a SQLAlchemy Session that is bound to its connection, and commit that session"
)


class _Anything:
    def __eq__(self, other: object) -> bool:
        return True

    def __hash__(self) -> int:
        return 0

    def __repr__(self) -> str:
        return "ANYTHING"


ANYTHING: Final = _Anything()
"""A wildcard that compares equal to any value."""


@runtime_checkable
class DjangoTask(Protocol):
    """A task of ``django.tasks``."""

    @property
    def module_path(self) -> str: ...
    @property
    def func(self) -> Callable[..., Any]: ...
    @property
    def takes_context(self) -> bool: ...


class UnexpectedDeadLetters(AssertionError):
    """A drain produced unexpected dead letters. ``__cause__`` is the last exception raised by a handler."""


@dataclass(frozen=True, slots=True)
class SandboxDelivery:
    """A delivery and its payload."""

    view: DeliveryView
    payload: Any
    """The parsed payload if it is JSON, otherwise bytes."""
    pool: str | None = None
    """The job's pool, or None for the default pool."""

    def __str__(self) -> str:
        name = self.view.event_type or self.view.handler
        return f"{name} {self.payload!r} key={self.view.key!r} tenant={self.view.tenant!r} ({self.view.disposition})"


class Sandbox(ReportsWrongTypes):
    """A context manager that switches an application to a temporary ledger and a manual clock.

    Nothing runs until you call :meth:`drain`. Handlers then run as they do in a worker: payloads pass through JSON,
    attempts are counted and failures are retried. Replays and batch callbacks run too. Schedules run only during
    :meth:`run_for`, or when triggered with ``app.schedules.run(name)``. The application's message brokers are not
    contacted, and a temporary key replaces its ``secret_keys``. Apart from these stand-ins, ``redrive.toml`` and the
    ``REDRIVE_`` variables do not apply. Waiting for a job's result also drains the sandbox.

    A job enqueued with a SQLAlchemy session runs if that session commits, even inside a test's outer transaction or on
    in-memory SQLite. Jobs then run one at a time on the test's connection, and ``isolate`` is ignored.

    Args:
        app: The application. It can be in only one sandbox at a time.
        ledger: The URL of the test database, needed if the code passes a psycopg, asyncpg or sqlite3 connection as
            ``connection=``. On PostgreSQL, the ledger has its own schema, which is emptied for each sandbox and dropped
            when the process exits. On SQLite, its tables are dropped on exit. Defaults to a temporary SQLite file.
        clock: The clock to use. Defaults to a new :class:`Clock` set to the current time.
        eager: Run jobs as soon as they are committed, without a call to :meth:`drain`. Defaults to False.
    """

    def __init__(
        self, app: Redrive, *, ledger: str | None = None, clock: Clock | None = None, eager: bool = False
    ) -> None:
        self.app = app
        self.clock = clock or Clock()
        self._given = ledger
        """The URL of the ledger to use, or None for a temporary SQLite file."""
        self._inboxes: list[SandboxReceiver] = []
        self._drain_lock = threading.Lock()
        self._is_draining = False
        self._is_eager = eager
        self._eager_runner = EagerRunner(self)
        self._mirror: SessionMirror | None = None
        self._block_on: Callable[[Coroutine[Any, Any, None]], None] = run_in_shared_loop
        self._job_connections: Callable[[Redrive], contextlib.AbstractAsyncContextManager[Any]] = contextlib.nullcontext

    @property
    def eager(self) -> bool:
        """Whether jobs run as soon as they are committed, including delayed jobs and retries. You can set this.

        A delayed job that a task enqueues for itself stays pending. A failure is raised only by the job's ``result()``.
        """
        return self._is_eager

    @eager.setter
    def eager(self, is_eager: bool) -> None:
        self._is_eager = is_eager
        if self.app._drain_sandbox == self._drain_for_result:
            self.app._write_observer = self._eager_runner if is_eager else None

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as stack:
            self._start(stack)
            self._exit_stack = stack.pop_all()
        return self

    def __exit__(self, *exc: object) -> None:
        self._exit_stack.close()

    def _start(self, stack: contextlib.ExitStack) -> None:
        """Switch the application to a new ledger, and add the steps that undo this to ``stack``."""
        require_unix("a sandbox")
        app = self.app
        app._import_lazy_modules()
        self._folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="redrive-testing-")))
        database_url = re.sub(r"^sqlite\+\w+:", "sqlite:", self._given or "sqlite://")
        if is_temporary := bool(_IN_MEMORY.match(database_url)):
            url = temporary_ledger(self._folder, self.clock())
        else:
            url = stack.enter_context(ledger_in(database_url, self.clock))
        stack.enter_context(embedded_workers.suspended(app))
        stack.enter_context(app._skipping_settings())
        attributes = {name: getattr(app, name) for name in _OVERRIDDEN_ATTRIBUTES}
        app.url = url  # raises, and changes nothing, if a worker is still running
        stack.callback(self._restore, attributes, app.queues)
        stack.callback(app.close)
        app.environment = ENVIRONMENT
        app.worker_settings = replace(app.worker_settings, solo_children=0)
        app.mechanism = DATABASE
        app.add_queues(
            {
                name: replace(queue_settings, sandboxed=True, consume=None, auto_import=False)
                for name, queue_settings in {**(app._settings.queues or {}), **app.queues}.items()
            }
        )
        if app._secret_keys or app._settings.secret_keys:
            app.configure_webhooks(secret_keys=secrets.token_hex(32))
        app._clock = self.clock
        app.close()
        app._random = lambda: 0.5
        app._drain_sandbox = self._drain_for_result
        self._follow_sessions(stack, is_temporary=is_temporary)
        self._stop_schedules(AppInternals(app).known_schedules)
        stack.callback(embedded_workers.retire, app)
        self.eager = self._is_eager

    def _follow_sessions(self, stack: contextlib.ExitStack, *, is_temporary: bool) -> None:
        open_connections.start_tracking()
        self._block_on = self.app._block_on_sandbox = job_connections.block_on
        self._job_connections = job_connections.prepared
        self._mirror = SessionMirror(self.app, is_temporary=is_temporary)
        stack.enter_context(self._mirror.installed())
        self._commit_watcher = CommitWatcher(self._eager_runner)
        stack.enter_context(self._commit_watcher.installed())
        stack.callback(open_connections.unlock_sqlite_file, self.app.url)

    def _eager_context(self) -> contextvars.Context:
        """Return the context in which a sync caller's eager run starts."""
        return contextvars.copy_context()

    def _defer_to_commit(self, connection: Any) -> bool:
        """Arrange an eager run for the commit of the caller's transaction. Return False if there is no transaction."""
        if connection is not None:
            self._commit_watcher.watch(connection)
        return connection is not None

    async def _defer_to_commit_async(self, connection: Any) -> bool:
        return self._defer_to_commit(connection)

    def _restore(self, attributes: dict[str, Any], queues: Mapping[str, Any]) -> None:
        for name, value in attributes.items():
            setattr(self.app, name, value)
        added = {name: queue for name, queue in self.app.queues.items() if not queue.sandboxed}
        self.app._declared_queues = {**added, **queues}
        self.app._apply_pending_binding()
        for inbox in self._inboxes:
            inbox.close()

    # Running.

    def drain(self, *, may_die: bool = False, interrupt: bool = False) -> None:
        """Run all pending deliveries and replays, advancing the clock to each retry, until none is left.

        All sandboxes in a process use one event loop, so a module-level async connection pool keeps working.

        Args:
            may_die: Allow deliveries to be dead-lettered. Defaults to False.
            interrupt: Stop each job at every checkpoint, as a deploy would, and then continue it. Defaults to False.

        Raises:
            UnexpectedDeadLetters: A delivery was dead-lettered and ``may_die`` is False.
            AssertionError: A handler is still running after its timeout, or work remains after 1,000 clock advances.
            ConfigError: A SQLAlchemy session has enqueued jobs, and has neither committed nor rolled back.
        """
        _refuse_in_event_loop("drain")
        self._block_on(self.drain_async(may_die=may_die, interrupt=interrupt))

    async def drain_async(self, *, may_die: bool = False, interrupt: bool = False) -> None:
        """Run :meth:`drain` on the current event loop."""
        with contextlib.ExitStack() as stack:
            if interrupt:
                stack.enter_context(patch.object(self.app._control.checkpoints, "interrupts", True))
            await self._run(None, may_die)

    def run_for(self, duration: float | timedelta | str, *, may_die: bool = False) -> None:
        """Advance the clock by ``duration``, running schedules, replays and deliveries at each time that one is due.

        Work that is due later stays pending.

        Args:
            duration: Seconds, a timedelta, or a duration such as ``"2d"``.
            may_die: Allow deliveries to be dead-lettered. Defaults to False.

        Raises:
            UnexpectedDeadLetters: A delivery was dead-lettered and ``may_die`` is False.
            AssertionError: A handler is still running after its timeout.
        """
        _refuse_in_event_loop("run_for")
        self._block_on(self.run_for_async(duration, may_die=may_die))

    async def run_for_async(self, duration: float | timedelta | str, *, may_die: bool = False) -> None:
        """Run :meth:`run_for` on the current event loop."""
        ends_at = self.clock() + duration_us(duration, "duration")
        resumed = await asyncio.to_thread(self._start_schedules)
        try:
            await self._run(ends_at, may_die)
        finally:
            await asyncio.to_thread(self._stop_schedules, resumed)

    def _start_schedules(self) -> list[str]:
        """Resume the schedules that the sandbox has paused, and return their names."""
        self.app._runs_schedules = True
        names = [schedule.name for schedule in self.app.schedules.list() if schedule.paused_by == _PAUSE_ACTOR]
        for name in names:
            self.app.schedules.resume(name)
        return names

    def _stop_schedules(self, names: Iterable[str]) -> None:
        self.app._runs_schedules = False
        for name in names:
            with contextlib.suppress(Conflict):  # a job has paused it
                self.app.schedules.pause(name, reason=_PAUSE_REASON, actor=_PAUSE_ACTOR)

    async def _work_until(self, ends_at: int | None, *, skips_repeats: bool = False) -> None:
        """Run a burst at each time that work is due, up to ``ends_at`` or until none is left."""
        bursts = 0
        while bursts < MAX_ITEMS:
            burst_result = await self.app.work(burst=True)
            if stuck := await asyncio.to_thread(self._stuck_handlers):
                raise AssertionError(f"handlers are still running after their timeout: {', '.join(stuck)}")
            due_at = None if burst_result is None else burst_result.next_due_at
            if skips_repeats and due_at is not None:
                due_at = await asyncio.to_thread(next_due_without_repeats, self.app, self.clock(), due_at)
            if ends_at is not None and (due_at is None or due_at > ends_at):
                due_at = ends_at if self.clock() < ends_at else None
            if due_at is None:
                return
            # A period ends by itself, provided that the clock moves.
            bursts = 0 if ends_at is not None and due_at > self.clock() else bursts + 1
            self.clock.advance_to(due_at)
        raise AssertionError(f"there is still work after the clock has moved {MAX_ITEMS} times")

    async def _run(self, ends_at: int | None, may_die: bool) -> None:
        self._report_uncommitted_jobs()
        already_dead = {
            (dead_letter.delivery, dead_letter.generation) for dead_letter in await asyncio.to_thread(self.dead_letters)
        }
        with _ExceptionRecorder() as exception_recorder, patch.object(self, "_is_draining", True):
            async with self._job_connections(self.app):
                await self._work_until(ends_at)
        new_dead_letters = [
            dead_letter
            for dead_letter in await asyncio.to_thread(self.dead_letters)
            if (dead_letter.delivery, dead_letter.generation) not in already_dead
        ]
        if new_dead_letters and not may_die:
            listing = "\n".join(
                f"  {dead_letter.event_type or dead_letter.handler} {dead_letter.delivery}: "
                f"{dead_letter.cause}, last {dead_letter.category}, "
                f"after {dead_letter.attempts} attempts"
                for dead_letter in new_dead_letters
            )
            raise UnexpectedDeadLetters(
                f"{len(new_dead_letters)} dead, with may_die=False:\n{listing}"
            ) from exception_recorder.last

    def _report_uncommitted_jobs(self) -> None:
        if self._mirror is None:
            return
        if self._mirror.has_uncommitted_writes:
            raise ConfigError(_UNCOMMITTED, hint=_COMMIT_HINT)
        # A driver's connection may be in a later transaction than the one that enqueued, so this is only a warning.
        if self._mirror.has_open_direct_writer and not self.deliveries():
            warnings.warn(f"{_UNCOMMITTED}; {_COMMIT_HINT}", RuntimeWarning, stacklevel=1)

    async def _drain_for_result(self) -> None:
        """Drain for a caller that waits for a result. Callers take turns, so the clock never moves during a job."""
        while not self._drain_lock.acquire(blocking=False):  # noqa: ASYNC110 - callers may be on different event loops
            await asyncio.sleep(0.01)
        try:
            await self.drain_async(may_die=True)
        finally:
            self._drain_lock.release()

    def _stuck_handlers(self) -> list[str]:
        """Name the handlers with a timeout whose attempts outlived the worker."""
        leased = DeliveryFilter(dispositions=[Disposition.LEASED])
        views = self.app.ledger.read_sync(lambda tx: search_deliveries(tx, leased, None, MAX_ITEMS)).items
        timeout_handlers = {
            name for name, job in AppInternals(self.app).job_handlers.items() if job.timeout_s is not None
        }
        return sorted(timeout_handlers & {view.handler for view in views})

    # Inspection.

    def dead_letters(self) -> Sequence[DeadLetterView]:
        """Return up to 1,000 dead letters, newest first."""
        return self.app.operations.dead_letters(limit=MAX_ITEMS).items

    def deliveries(
        self, name: str | Task[..., Any] | DjangoTask | None = None, *, connection: Any = None
    ) -> list[SandboxDelivery]:
        """Return the accepted deliveries, oldest first. Only the newest 1,000 are considered.

        Args:
            name: A task, handler name or event type to filter by. Defaults to all.
            connection: A transaction to read in, so that its uncommitted deliveries are included.
        """
        ledger, query = self.app.ledger, partial(_read_deliveries, self.app._cipher, name)
        if connection is None:
            return ledger.read_sync(query)
        try:
            return ledger.lookup_sync(query, connection)
        except InvalidInput as exc:
            if exc.message == async_connection_error().message:
                hint = "commit and omit connection=, or use a SQLAlchemy session in a sandbox without ledger="
                raise InvalidInput(exc.message, param="connection", hint=hint) from None
            raise

    def assert_enqueued(
        self,
        name: str | Task[..., Any] | DjangoTask,
        payload: Any = ANYTHING,
        *,
        times: int | None = None,
        connection: Any = None,
        **fields: Any,
    ) -> SandboxDelivery:
        """Assert that a matching job or webhook was enqueued.

        Args:
            name: The task, handler name or event type.
            payload: The expected payload, or a dictionary of a task's arguments. By default any payload matches.
            times: The exact number of matches. By default at least one is required.
            connection: A transaction to read in, so that its uncommitted deliveries are included.
            **fields: Expected values of ``key``, ``tenant``, ``scope``, ``destination``, ``priority`` or
                ``disposition``.

        Returns:
            The newest match.

        Raises:
            AssertionError: Nothing matches, or the number of matches differs from ``times``.
        """
        if isinstance(name, Task) and isinstance(payload, dict):
            # Values that are already in stored form, or contain wildcards, are compared as they are.
            payload = {key: name._arguments.stored_form(key, value) for key, value in payload.items()}
        if "key" in fields:
            fields["key"] = key_text(fields["key"])
        all_work = self.deliveries(connection=connection)
        matches = [
            work
            for work in all_work
            if _has_name(work, name)
            and (payload == work.payload or payload == _arguments_of(work, name))
            and all(getattr(work.view, field) == value for field, value in fields.items())
        ]
        if not matches or (times is not None and len(matches) != times):
            criteria = " ".join(
                [_label(name), repr(payload), *(f"{field}={value!r}" for field, value in fields.items())]
            )
            expected_count = "at least one" if times is None else str(times)
            listing = "\n".join(f"  {work}" for work in all_work) or "  nothing"
            if self._mirror and (self._mirror.has_uncommitted_writes or self._mirror.has_open_direct_writer):
                listing += "\nto include the jobs of an open transaction, commit it or pass it as connection="
            raise AssertionError(
                f"{expected_count} expected, {len(matches)} found: {criteria}\naccepted so far:\n{listing}"
            )
        return matches[-1]

    # Webhooks.

    def inbox(self, *event_types: str, tenant: str = "default") -> SandboxReceiver:
        """Start a local webhook receiver and register it as a destination.

        Args:
            *event_types: The event types to subscribe to, such as ``order.*``. Defaults to all.
            tenant: The tenant that owns the destination.

        Returns:
            The receiver, which is closed when the sandbox exits.
        """
        inbox = SandboxReceiver()
        self._inboxes.append(inbox)
        number = len(self._inboxes)
        secret = self._folder / f"inbox-{number}.secret"
        secret.write_text(inbox.secret)
        ports = {443, *(open_inbox.port for open_inbox in self._inboxes)}
        self.app.address_policy = AddressPolicy.build(["127.0.0.0/8"], ports, allow_http=True)
        self.app.endpoint_address_policy = self.app.address_policy
        settings = DestinationSettings(
            inbox.url, event_types, secrets=(SigningSecret(f"file:{secret}"),), allow_http=True
        )
        self.app.destinations.add(f"inbox-{number}", settings, tenant=tenant)
        return inbox


_OVERRIDDEN_ATTRIBUTES: Final = (
    "url",
    "environment",
    "mechanism",
    "_worker",
    "_clock",
    "_random",
    "_address_policy",
    "_endpoint_address_policy",
    "_drain_sandbox",
    "_block_on_sandbox",
    "_write_observer",
    "_runs_schedules",
    "_secret_keys",
)
"""Application attributes that a sandbox replaces and restores."""


def _refuse_in_event_loop(method: str) -> None:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return
    raise RuntimeError(f"{method}() would block the running event loop; use: await sandbox.{method}_async()")


def _label(name: str | Task[..., Any] | DjangoTask) -> str:
    return name if isinstance(name, str) else name.module_path if isinstance(name, DjangoTask) else name.name


def _has_name(work: SandboxDelivery, name: str | Task[..., Any] | DjangoTask) -> bool:
    if not isinstance(name, DjangoTask):  # a Celery task has a name too
        return _label(name) in (*handler_names(work.view.handler, work.pool), work.view.event_type)
    return name.module_path in (work.view.handler.partition(":")[0], work.view.scope)


def _arguments_of(work: SandboxDelivery, name: str | Task[..., Any] | DjangoTask) -> Any:
    """Return a job's arguments by name, without type tags."""
    if not isinstance(payload := work.payload, dict):
        return payload
    if not isinstance(name, DjangoTask) or payload.get("task") != name.module_path:
        return split_tags(payload)[0]
    parameters = list(read_signature(name.func).parameters)[name.takes_context :]
    return dict(zip(parameters, payload.get("args", ()), strict=False)) | payload.get("kwargs", {})


def _read_deliveries(
    cipher: PayloadCipher, name: str | Task[..., Any] | DjangoTask | None, tx: Tx
) -> list[SandboxDelivery]:
    views = search_deliveries(tx, DeliveryFilter(), None, MAX_ITEMS).items
    all_work = (_load_work(cipher, tx, view) for view in reversed(views))
    return [work for work in all_work if name is None or _has_name(work, name)]


def _load_work(cipher: PayloadCipher, tx: Tx, view: DeliveryView) -> SandboxDelivery:
    seq = timeline.resolve_seq(tx, view.id)
    content_type, body = tx.rows(sql("payload"), (seq,))[0]
    if is_encrypted(content_type):
        if not body:
            return SandboxDelivery(view, None, pool_of(tx, seq))  # erased
        content_type, body = original_type(content_type), cipher.decrypt("payload", view.tenant, bytes(body))
    message = decode(bytes(body), content_type)
    is_json = message.properties.get("content_type") == "application/json"
    return SandboxDelivery(view, json.loads(message.body) if is_json else message.body, pool_of(tx, seq))


class _ExceptionRecorder(logging.Handler):
    """Remembers the last exception that a worker logged."""

    def __init__(self) -> None:
        super().__init__()
        self.last: BaseException | None = None

    def emit(self, record: logging.LogRecord) -> None:
        if record.exc_info and (exc := record.exc_info[1]) is not None:
            self.last = exc.original if isinstance(exc, RedactedError) else exc

    def __enter__(self) -> Self:
        logging.getLogger("redrive").addHandler(self)
        return self

    def __exit__(self, *exc: object) -> None:
        logging.getLogger("redrive").removeHandler(self)
