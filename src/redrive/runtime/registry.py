"""Registration of an application's handlers, schedules and confirm functions."""

import contextlib
import random as random_module
import secrets
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, timedelta, tzinfo
from functools import cached_property, partial
from typing import Any, Unpack

from redrive.domain.envelope import CURRENT_VERSION, Decoder, Decoders
from redrive.domain.filters import NamedTask
from redrive.domain.handlers import WEBHOOK
from redrive.domain.job_options import (
    RetryOn,
    callback_name,
    check_expires_duration,
    check_priority,
    check_retry_on,
)
from redrive.domain.policy import JOBS, OnUnknown, Policy
from redrive.domain.pools import check_pool
from redrive.domain.schedule import Schedule
from redrive.domain.signals import NoOp, Permanent, Retry, Unknown
from redrive.domain.values import check_slug
from redrive.errors import ConfigError, InvalidInput
from redrive.jobs.producer.job_spec import scheduled_spec, with_schedule_lock
from redrive.jobs.producer.producer import Producer
from redrive.jobs.producer.results import to_jobs
from redrive.jobs.tasks.schedules import check_scheduled
from redrive.jobs.tasks.task import Task
from redrive.ledger.limits.admission import ENGINES_PATH
from redrive.ledger.tx import Tx
from redrive.process.argument_types import require_type
from redrive.process.running_job import running_job
from redrive.process.threads import Threads
from redrive.runtime.job_control import LedgerJobControl
from redrive.runtime.pools import with_selected_pools
from redrive.runtime.task_defaults import check_timeout, policy_of_options, with_task_defaults
from redrive.worker import scopes
from redrive.worker.jobs import ConfirmFunction, HandlerOptions, JobHandler, check_function, is_async
from redrive.worker.outcomes import check_outcomes
from redrive.worker.settings import WorkerSettings
lazy from redrive.jobs.producer.scheduled_events import publish_runs, scheduled_event
lazy from redrive.jobs.results import Results
lazy from redrive.jobs.schedules.definition import build, parse_schedules
lazy from redrive.jobs.schedules.runs import InsertRuns, PrepareRuns, ScheduledRun
lazy from redrive.webhooks.handler import Confirm


def _new_random_source() -> Callable[[], float]:
    """Return an independently seeded random source for retry jitter."""
    return random_module.Random(secrets.randbits(128)).random  # noqa: S311 - not used for security


class HandlerRegistry(Producer):
    """A producer that also registers handlers. See :class:`~redrive.app.Redrive` for the arguments."""

    def __init__(
        self,
        ledger: str,
        *,
        worker: WorkerSettings | None,
        schedules: Mapping[str, Schedule] | Mapping[str, Any] | None,
        random: Callable[[], float] | None,
        **producer_arguments: Any,
    ) -> None:
        self._task_defaults: Mapping[str, Any] = {}
        self._explicit_message_handlers: set[str] = set()
        """Handlers whose own options or task defaults set ``store_error_message``, which overrides the setting."""
        self._store_error_message_setting = False
        self._schedules: dict[str, Schedule] = {}
        self._run_senders: dict[tuple[str, str], PrepareRuns] = {}
        """The functions with which another library sends a schedule's runs, by schedule and handler."""
        self._pool_aliases: Mapping[str, str] = {}
        """The pool of each of another library's queues."""
        self._consumed_pools: tuple[str, ...] = ()
        """The pools of the queues that ``celery worker`` consumes without ``-Q``. Others may need special machines."""
        self._confirms: dict[str, Confirm] = {}
        """Functions that check whether a webhook with an unknown outcome was received, by name."""
        super().__init__(ledger, **producer_arguments)
        self._worker = worker or WorkerSettings()
        require_type(self._worker, WorkerSettings, "worker")
        self._configured_schedules: Mapping[str, Schedule] = {}
        if schedules:
            self._configured_schedules = parse_schedules(schedules)
        self._random = random or _new_random_source()
        self._uses_default_random = random is None
        self._runs_schedules = True
        """False in a sandbox, except while it simulates a period of time."""
        self._block_on_sandbox: Callable[[Any], Any] | None = None
        self._drain_sandbox: Callable[[], Awaitable[None]] | None = None
        """Runs all pending jobs. Set only inside a test ``Sandbox``, which has no worker."""
        self._pool: Threads | None = None

    @cached_property
    def _control(self) -> LedgerJobControl:
        """The ledger access that running jobs use, for example to report progress."""
        return LedgerJobControl(self, lambda: self._random())

    def _reset_after_fork(self) -> None:
        """Reset per-process state after a fork: the thread pool and the default random source."""
        super()._reset_after_fork()
        self._pool = None
        if self._uses_default_random:
            self._random = _new_random_source()

    def close(self) -> None:
        """Finish queued writes and close the ledger. The object can be used again afterwards."""
        if self._pool is not None:
            self._pool.close()
            self._pool = None
        super().close()

    @with_task_defaults
    def handler[F: Callable[..., Any]](
        self,
        name: str,
        *,
        policy: Policy | None = None,
        max_attempts: int | None = None,
        timeout: float | timedelta | str | None = None,
        unknown: OnUnknown | str | None = None,
        confirm: ConfirmFunction | None = None,
        outcomes: dict[type[BaseException], Retry | Permanent | NoOp | Unknown] | None = None,
        decoders: dict[int, Decoder] | None = None,
        envelope_version: int = CURRENT_VERSION,
        idempotent: bool = False,
        store_error_message: bool = False,
        store_result: bool = False,
        isolate: bool = False,
        sensitive: bool = False,
        pool: str | None = None,
        priority: int = 2,
        retry_on: RetryOn | None = None,
        on_failure: NamedTask | str | None = None,
        expires: float | timedelta | str | None = None,
    ) -> Callable[[F], F]:
        """Register a sync or async function ``(context, payload)`` as a job handler.

        The job succeeds if the function returns. Raise ``Retry``, ``Snooze``, ``Permanent``, ``NoOp`` or ``Unknown``
        to choose another outcome. Other exceptions are retried unless ``outcomes`` or ``retry_on`` prevents it.
        The application's ``task_defaults`` replace the defaults below.

        Args:
            name: The handler name to pass to ``enqueue``. ``webhook`` is reserved.
            policy: Changes to the retry policy for new jobs. By default, up to 24 attempts with exponential backoff.
            max_attempts: Maximum number of attempts, including the first. Defaults to the policy's.
            timeout: Time limit per attempt: seconds, a timedelta or a string such as ``"30s"``. No limit by default. An
                attempt that times out may have taken effect, so its outcome is unknown.
            unknown: The action after an unknown outcome: ``retry``, ``hold`` (dead-letter the job) or ``confirm`` (call
                ``confirm`` before retrying). Defaults to the policy's ``on_unknown``.
            confirm: A function ``(context, payload)`` that returns True if an earlier attempt took effect, False if it
                did not, or None if it cannot tell.
            outcomes: A mapping from exception types to ``Retry``, ``Permanent``, ``NoOp`` or ``Unknown`` instances. The
                most specific type wins.
            decoders: Payload decoders, keyed by the envelope version that each one reads.
            envelope_version: The payload format version for new jobs. Defaults to 1.
            idempotent: Declare that running a job twice is harmless, so that its dead letters can be replayed without a
                duplicate warning. Attempts made before the declaration was deployed are not covered.
            store_error_message: Store the first 500 characters of each exception's message. Off by default, because
                messages can contain personal data and redaction is best effort.
            store_result: Store the function's return value as JSON, up to ``max_payload_bytes``. Off by default.
            isolate: Run the function in a child process, which is killed at the timeout. Off by default.
            sensitive: Encrypt each job's payload, result and checkpoint with ``secret_keys``, and erase them after the
                job succeeds or is cancelled. Off by default.
            pool: The pool whose workers run new jobs. Defaults to ``default``.
            priority: The priority of new jobs, from 0 (highest) to 3. Defaults to 2.
            retry_on: The only exception classes to retry, with their subclasses. Other exceptions dead-letter the job.
                By default, every exception is retried.
            on_failure: The task, or the name of a task or handler, to enqueue when a job becomes a dead letter. It gets
                the job's arguments and a :class:`Failure`.
            expires: Time after its due time at which a job that has not started ends as ``no_op``, such as
                ``"20s"``. By default, jobs do not expire.

        Returns:
            A decorator that registers the function and returns it unchanged.

        Raises:
            ConfigError: The name is already registered, or the function or an option is unusable.
            InvalidInput: The name or timeout is malformed.
        """
        check_slug(name, "name")
        if name == WEBHOOK or name in self._handlers:
            raise ConfigError(f"there is already a handler {name!r}", param="name")
        effective_policy = JOBS.overlay(policy_of_options(policy, max_attempts, unknown))
        if effective_policy.on_unknown is OnUnknown.CONFIRM and confirm is None:
            raise ConfigError('unknown="confirm" needs a confirm function', param="confirm")
        if confirm is not None:
            check_function(confirm, "confirm")
        flags = {
            "idempotent": idempotent,
            "store_error_message": store_error_message,
            "store_result": store_result,
            "isolate": isolate,
            "sensitive": sensitive,
        }
        for option, value in flags.items():
            if not isinstance(value, bool):
                raise ConfigError(f"{option} must be True or False, not {type(value).__name__}", param=option)
        outcome_map = check_outcomes(outcomes or {})
        timeout_s = None if timeout is None else check_timeout(timeout)
        pool, priority = None if pool is None else check_pool(pool), check_priority(priority)
        retried = None if retry_on is None else check_retry_on(retry_on)
        callback = None if on_failure is None else callback_name(on_failure)
        expires_us = None if expires is None else check_expires_duration(expires)
        payload_decoders = Decoders(decoders)
        if envelope_version not in payload_decoders.versions:
            raise ConfigError(
                "this handler has no decoder for its envelope_version",
                param="envelope_version",
                hint="deploy the decoder to all workers before enqueueing jobs with this version",
            )

        def register(function: F) -> F:
            check_function(function)
            self._handlers[name] = JobHandler(
                name=name,
                function=function,
                policy=effective_policy,
                timeout_s=timeout_s,
                decoders=payload_decoders,
                write_version=envelope_version,
                outcomes=outcome_map,
                confirm=confirm,
                threads=self._threads,
                idempotent=idempotent,
                store_error_message=(
                    store_error_message if name in self._explicit_message_handlers else self._stores_error_messages
                ),
                store_result=store_result,
                isolate=isolate,
                is_declared_sensitive=sensitive,
                encrypt=self._encrypt,
                control=self._control,
                pool=pool,
                priority=priority,
                retry_on=retried,
                on_failure=callback,
                peers=self._handlers,
                expires_us=expires_us,
            )
            return function

        return register

    def schedule[F: Callable[..., Any]](
        self,
        name: str,
        *,
        cron: str | None = None,
        every: float | timedelta | str | None = None,
        timezone: str | None = None,
        jitter: float | timedelta | str = 0,
        catch_up: str = "latest",
        window: float | timedelta | str = "1d",
        overlap: str = "buffer_one",
        payload: Mapping[str, Any] | None = None,
        tenant: str = "default",
        **options: Unpack[HandlerOptions],
    ) -> Callable[[F], F]:
        """Run a task on a schedule, or register a function ``(context, payload)`` as a handler that runs on one.

        Workers enqueue one job per due time. ``payload["due"]`` holds that time, such as ``2026-08-21T02:00Z``.
        Durations are seconds, a timedelta or a string such as ``"15m"``.

        Args:
            name: The name of both the schedule and its handler, in whose name spaces become underscores. A task keeps
                its own name.
            cron: A cron expression. Pass either this or ``every``.
            every: A fixed interval between runs.
            timezone: The IANA time zone for ``cron``. Defaults to UTC, or to Django's ``TIME_ZONE``.
            jitter: The maximum delay added to a run, to spread load. Defaults to 0.
            catch_up: Which missed runs to make up: ``latest`` (the default), ``all`` or ``skip`` (none).
            window: The maximum age of a missed run that is made up. Defaults to one day.
            overlap: The action if the previous run has not finished: ``buffer_one`` (wait for it, the default),
                ``skip``, or ``allow`` (run concurrently).
            payload: Extra fields for each run's payload, or a task's arguments as JSON values.
            tenant: The tenant that owns the runs. Defaults to ``default``.
            **options: Options for :meth:`handler`. A task takes only ``expires``, which applies to the schedule's runs.

        Returns:
            A decorator that registers the function and returns it unchanged.
        """
        definition = build(
            name,
            cron=cron,
            every=every,
            timezone=timezone,
            jitter=jitter,
            catch_up=catch_up,
            window=window,
            overlap=overlap,
            payload=payload,
            tenant=tenant,
            expires=options.get("expires"),
        )

        def register(function: F) -> F:
            if name in self._schedules:
                raise ConfigError(f"there is already a schedule {name!r}", param="name")
            if handler := self._scheduled_handler(function, definition.payload, options):
                self._schedules[name] = replace(definition, handler=handler)
            else:
                self.handler(definition.handler, **options)(function)
                self._schedules[name] = definition
            return function

        return register

    def _scheduled_handler(self, function: Any, payload: Mapping[str, Any], options: Mapping[str, Any]) -> str | None:
        """Return the handler of a task after checking its schedule, or None for a plain function."""
        if not isinstance(function, Task):
            return None
        check_scheduled(function, payload, {name: value for name, value in options.items() if name != "expires"})
        return function.name

    @contextlib.contextmanager
    def _prepare_runs(self, runs: Sequence[ScheduledRun]) -> Iterator[InsertRuns]:
        """Run the enqueue middleware around a block that commits scheduled runs. Queue depth limits do not apply.

        The runs share one handler. Events have no middleware.
        """
        if not runs:
            yield lambda tx, now: []
            return
        if runs[0].schedule.event_type is not None:
            events = [scheduled_event(run.schedule, run.due_at) for run in runs]
            yield partial(publish_runs, self.ledger, self._event_request(events, None), runs)
            return
        if send_runs := self._run_senders.get((runs[0].schedule.name, runs[0].schedule.handler)):
            with send_runs(runs) as insert_sent:
                yield insert_sent
            return
        for run in runs:  # the handler may have become sensitive since the schedule was stored
            self._refuse_unencrypted_payload(run.schedule)
        specs = [scheduled_spec(run.schedule, run.due_at, self._handlers.get(run.schedule.handler)) for run in runs]
        with scopes.block(), self._enqueue_middleware(specs) as chain:
            locked = [with_schedule_lock(spec, run.schedule) for spec, run in zip(specs, runs, strict=True)]
            request = self._job_request(locked, False, None)
            items = [
                item if item.delay_us or item.available_at is not None else item._replace(available_at=run.starts_at)
                for item, run in zip(request.items, runs, strict=True)
            ]
            request = replace(request, path=ENGINES_PATH, producer=ENGINES_PATH, items=items)

            def insert(tx: Tx, now: int) -> list[int]:
                results = self.ledger.submit_own(tx, now, request)
                chain.result = to_jobs(items, results)
                return [result.seq for result in results]

            yield insert

    def _refuse_unencrypted_payload(self, schedule: Schedule) -> None:
        if schedule.payload and self._settings_of(schedule.handler).is_sensitive:
            raise InvalidInput(
                f"handler {schedule.handler!r} is sensitive, but a schedule stores its payload unencrypted",
                param="payload",
                hint="schedule a task without secret arguments, and load the secrets in that task",
            )

    def confirm(self, name: str) -> Callable[[Confirm], Confirm]:
        """Register an async function that checks whether a webhook with an unknown outcome was received.

        Args:
            name: The name by which webhook destinations refer to the function.

        Returns:
            A decorator that registers the function and returns it unchanged.

        Raises:
            ConfigError: The name is already registered, or the function is not async.
        """
        check_slug(name, "name")
        if name in self._confirms:
            raise ConfigError(f"there is already a confirm function {name!r}", param="name")

        def register(function: Confirm) -> Confirm:
            if not is_async(function):
                raise ConfigError("a webhook confirm function must be async", param="confirm")
            self._confirms[name] = function
            return function

        return register

    @property
    def worker_settings(self) -> WorkerSettings:
        """The settings for this application's workers."""
        settings = self._worker
        jobs = [job for job in self._handlers.values() if settings._runs(job.name, job.django_queues)]
        if any((job.isolate or not job.is_async) and job.prefork is None for job in jobs):
            settings = settings._for_threads()
        if any(job.outlasts_drain for job in jobs):
            settings = settings._with_full_drain()
        if not settings.pools and (pools := self._implicit_pools) and not self._is_sandboxed:
            settings = replace(settings, pools=pools)
        return with_selected_pools(self, self._fit_slots(settings), self._pool_aliases)

    @worker_settings.setter
    def worker_settings(self, settings: WorkerSettings) -> None:
        """Replace the settings. Workers that are already running are not affected."""
        if settings.pools and not self._worker.pools and settings.pools == self._implicit_pools:
            settings = replace(settings, pools=())  # they were read from this property, so nobody has chosen them
        self._worker = settings._unfitted()

    @property
    def _implicit_pools(self) -> tuple[str, ...]:
        """The pools of a worker that selects none, or nothing if it runs them all."""
        if not self._consumed_pools:
            return ()
        declared = [job.pool for job in self._handlers.values() if job.pool and not job.django_queues]
        return tuple(dict.fromkeys([*self._consumed_pools, *declared]))

    @property
    def _stores_error_messages(self) -> bool:
        """The ``store_error_message`` setting, which applies to the handlers that do not set the option."""
        return self._store_error_message_setting

    @_stores_error_messages.setter
    def _stores_error_messages(self, is_on: bool) -> None:
        self._store_error_message_setting = is_on
        for name in self._handlers.keys() - self._explicit_message_handlers:
            self._handlers[name].store_error_message = is_on

    def _fit_slots(self, settings: WorkerSettings) -> WorkerSettings:
        """Lower the default slots to the size of the application's connection pool, if it is known."""
        return settings

    @property
    def results(self) -> Results:
        """API to wait for the return values of jobs."""
        # In a test sandbox, waiting runs the pending jobs, unless the caller is itself a job.
        results = Results(self.ledger, None if running_job() else self._drain_sandbox)
        results._block_on = self._block_on_sandbox
        results._cipher = self._cipher if self._secret_keys else None
        return results

    @property
    def _is_sandboxed(self) -> bool:
        """Whether the application is inside a test ``Sandbox``."""
        return self._drain_sandbox is not None

    @property
    def handlers(self) -> tuple[str, ...]:
        """The names of all registered handlers, including the built-in ``webhook``."""
        return (*sorted(self._handlers), WEBHOOK)

    @property
    def _known_schedules(self) -> Mapping[str, Schedule]:
        """All schedules, from decorators and configuration, by name."""
        schedules = {**self._schedules, **self._configured_schedules}
        return frozendict({name: entry.with_default_zone(self._time_zone) for name, entry in schedules.items()})

    @property
    def _time_zone(self) -> tzinfo:
        """The zone of the cron expressions that name none."""
        return UTC

    def _threads(self) -> Threads:
        if self._pool is None:
            settings = self.worker_settings._unfitted()  # workers with different shares of a pool use these threads
            self._pool = Threads(settings._thread_limit + settings._overflow_slots, "redrive-job")
        return self._pool
