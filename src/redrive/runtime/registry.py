"""What an application gives its workers to run: handlers, schedules and confirm functions."""

from __future__ import annotations

import random as random_module
import secrets
from collections.abc import Callable, Mapping
from datetime import timedelta
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, TypeVar, Unpack

from redrive.domain.envelope import CURRENT, Decoder, Decoders
from redrive.domain.handlers import WEBHOOK
from redrive.domain.policy import JOBS, OnUnknown, Policy
from redrive.domain.signals import NoOp, Permanent, Retry, Unknown
from redrive.domain.values import check_slug, duration_us
from redrive.errors import ConfigError
from redrive.producer.producer import Producer
from redrive.runtime.job_ledger import Effects
from redrive.worker.jobs import ConfirmFunction, HandlerOptions, JobHandler, check_function, is_async, with_unknown
from redrive.worker.outcomes import check_outcomes
from redrive.worker.settings import WorkerSettings
from redrive.worker.threads import Threads

if TYPE_CHECKING:
    from redrive.domain.schedule import Schedule
    from redrive.webhooks.handler import Confirm

F = TypeVar("F", bound=Callable[..., Any])


def _spread() -> Callable[[], float]:
    """What spreads retries, differently in each process."""
    return random_module.Random(secrets.randbits(128)).random  # noqa: S311 - guards nothing


class HandlerRegistry(Producer):
    """A producer that also knows how its work is done. Arguments are those of :class:`~redrive.app.Redrive`."""

    def __init__(
        self,
        ledger: str,
        *,
        environment: str,
        max_payload_bytes: int,
        producer: str | None,
        path: str,
        clock: Callable[[], int] | None,
        worker: WorkerSettings | None,
        schedules: Mapping[str, Schedule] | Mapping[str, Any] | None,
        random: Callable[[], float] | None,
    ) -> None:
        self._handlers: dict[str, JobHandler] = {}
        self._schedules: dict[str, Schedule] = {}
        self._confirms: dict[str, Confirm] = {}
        super().__init__(
            ledger,
            environment=environment,
            handlers=self._handlers,
            max_payload_bytes=max_payload_bytes,
            producer=producer,
            path=path,
            clock=clock,
        )
        self._worker = worker or WorkerSettings()
        self.configured_schedules: Mapping[str, Schedule] = {}
        if schedules:
            from redrive.scheduling.definition import parse_schedules

            self.configured_schedules = parse_schedules(schedules)
        self._random = random or _spread()
        self._own_random = random is None
        self._pool: Threads | None = None

    def _begin_anew(self) -> None:
        super()._begin_anew()
        self._pool = None
        if self._own_random:
            self._random = _spread()

    def close(self) -> None:
        """Finish queued writes and close the ledger. The object can be used again afterwards."""
        if self._pool is not None:
            self._pool.close()
            self._pool = None
        super().close()

    def handler(
        self,
        name: str,
        *,
        policy: Policy = JOBS,
        timeout: float | timedelta | str | None = None,
        unknown: OnUnknown | str | None = None,
        confirm: ConfirmFunction | None = None,
        outcomes: dict[type[BaseException], Retry | Permanent | NoOp | Unknown] | None = None,
        decoders: dict[int, Decoder] | None = None,
        envelope_version: int = CURRENT,
    ) -> Callable[[F], F]:
        """Make an async or sync function ``(context, payload)`` the handler of deliveries named ``name``.

        Returning means delivered; raising ``Retry``, ``Permanent``, ``NoOp`` or ``Unknown`` says otherwise; any other
        exception is looked up in ``outcomes`` and is retryable if it is not there. ``confirm`` answers True, False or,
        where nobody can tell, None. ``timeout`` bounds one attempt;
        what runs past it may have taken effect, so its outcome is ``unknown``, and ``unknown`` (``retry``,
        ``hold`` or ``confirm``) says what follows. ``decoders`` reads each envelope version this application knows,
        ``envelope_version`` is the one it writes. The function itself is returned unchanged.
        """
        check_slug(name, "name")
        if name == WEBHOOK or name in self._handlers:
            raise ConfigError(f"there is already a handler {name!r}", param="name")
        spec = policy if unknown is None else with_unknown(policy, unknown)
        if spec.on_unknown is OnUnknown.CONFIRM and confirm is None:
            raise ConfigError("unknown = confirm needs a confirm function", param="confirm")
        if confirm is not None:
            check_function(confirm, "confirm")
        mapped = check_outcomes(outcomes or {})
        limit = None if timeout is None else duration_us(timeout, "timeout") / 1e6
        if limit == 0:
            raise ConfigError("a timeout of 0 lets nothing run", param="timeout")
        readers = Decoders(decoders)
        effects = Effects(lambda: self.ledger, lambda: self._random())
        if envelope_version not in readers.versions:
            raise ConfigError(
                "envelope_version is not one that this handler can decode",
                param="envelope_version",
                hint="add its decoder everywhere before anything writes it",
            )

        def attach(function: F) -> F:
            check_function(function)
            self._handlers[name] = JobHandler(
                name,
                function,
                policy=spec,
                timeout_s=limit,
                decoders=readers,
                write_version=envelope_version,
                outcomes=mapped,
                confirm=confirm,
                threads=self._threads,
                close_in=effects.close_in,
                close_in_async=effects.close_in_async,
                was_closed=effects.was_closed,
                stopped=effects.stopped,
            )
            return function

        return attach

    def schedule(
        self,
        name: str,
        *,
        cron: str | None = None,
        every: float | timedelta | str | None = None,
        timezone: str = "UTC",
        jitter: float | timedelta | str = 0,
        catch_up: str = "latest",
        window: float | timedelta | str = "1d",
        overlap: str = "buffer_one",
        payload: Mapping[str, Any] | None = None,
        tenant: str = "default",
        **options: Unpack[HandlerOptions],
    ) -> Callable[[F], F]:
        """Make a function ``(context, payload)`` a handler that workers run once for each due time.

        It is due by ``cron``, read in ``timezone``, or ``every`` so long. ``payload["due"]`` is the due time, as
        ``2026-08-21T02:00Z``; ``payload`` adds to it. ``catch_up`` (``latest``, ``all``, ``skip``) says what becomes of
        due times that were missed within the ``window``; ``overlap`` (``buffer_one``, ``skip``, ``allow``) of one that
        comes while the run before goes on. ``jitter`` spreads runs over so long. ``options`` are those of
        :meth:`handler`. docs/schedules.md has the whole of it.
        """
        from redrive.scheduling.definition import build

        made = build(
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
        )
        attach = self.handler(name, **options)

        def scheduled(function: F) -> F:
            attach(function)
            self._schedules[name] = made
            return function

        return scheduled

    def confirm(self, name: str) -> Callable[[Confirm], Confirm]:
        """Make an async function the confirm function ``name`` that webhook destinations can refer to."""
        check_slug(name, "name")
        if name in self._confirms:
            raise ConfigError(f"there is already a confirm function {name!r}", param="name")

        def attach(function: Confirm) -> Confirm:
            if not is_async(function):
                raise ConfigError("a webhook's confirm function is async", param="confirm")
            self._confirms[name] = function
            return function

        return attach

    @property
    def worker_settings(self) -> WorkerSettings:
        """How its workers behave."""
        is_threaded = any(not job.is_async for job in self._handlers.values())
        return self._worker.for_threads() if is_threaded else self._worker

    @worker_settings.setter
    def worker_settings(self, settings: WorkerSettings) -> None:
        """A worker that runs keeps those that it began with."""
        self._worker = settings

    @property
    def handlers(self) -> tuple[str, ...]:
        """The names this application can execute, ``webhook`` among them."""
        return (*sorted(self._handlers), WEBHOOK)

    @property
    def job_handlers(self) -> Mapping[str, JobHandler]:
        """The Python handlers, by name."""
        return self._handlers

    @property
    def known_schedules(self) -> Mapping[str, Schedule]:
        """What this application's workers run by itself, by name."""
        return MappingProxyType({**self._schedules, **self.configured_schedules})

    @property
    def confirms(self) -> Mapping[str, Confirm]:
        """The confirm functions that destinations can refer to, by name."""
        return self._confirms

    @property
    def random(self) -> Callable[[], float]:
        """What spreads retries: a float in [0, 1)."""
        return self._random

    def _threads(self) -> Threads:
        if self._pool is None:
            self._pool = Threads(self.worker_settings.thread_limit, "redrive-job")
        return self._pool
