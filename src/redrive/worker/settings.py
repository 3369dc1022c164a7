"""Worker settings."""

import math
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from fnmatch import fnmatchcase
from typing import Final

from redrive.domain.breaker import BreakerRules
from redrive.domain.handlers import WEBHOOK
from redrive.domain.pools import check_pool, serves
from redrive.domain.values import check_label, seconds
from redrive.errors import ConfigError
from redrive.process.argument_types import require_type


class _DefaultValue(int):
    """A default value, distinguishable from the same number set explicitly."""


class _FittedSlots(_DefaultValue):
    """A default number of slots that was lowered to fit a connection pool."""

    original: int
    overflow: int


class DefaultDrain(float):
    """A drain time that the user has not chosen."""


DRAIN_S: Final = DefaultDrain(20)
_FULL_DRAIN_S: Final = DefaultDrain(7 * 86_400)
"""Stands for no limit, because timers need a finite time."""
SLOTS: Final = _DefaultValue(100)
SYNC_HANDLER_SLOTS: Final = _DefaultValue(16)
"""Default slots with sync handlers. Each thread may open a connection, and PostgreSQL allows 100 by default."""
WEBHOOK_SLOTS: Final = 2000
"""Default slots for webhooks. A request that is waiting for its response costs only memory and a socket."""
MAX_DRAIN_S: Final = 3600
"""The longest drain time that services' timeouts can imply. An explicit one has no limit."""
MIN_MEMORY_LIMIT: Final = 16 * 1024 * 1024
"""Smallest ``max_memory``. A smaller number was probably meant as kilobytes or megabytes."""


@dataclass(frozen=True, slots=True, init=False)
class WorkerSettings:
    """Concurrency, timing and isolation settings for a worker.

    Durations can be seconds, a timedelta or a string such as ``"30s"``. They are stored as seconds.

    Attributes:
        slots: Maximum concurrent attempts. Without ``prefetch``, it also bounds the attempts lost in a crash. Defaults
            to 100, or to 16 if any handler is sync and ``threads`` is not set. If you set it, webhooks count too: see
            ``webhook_slots``. While long jobs fill the default slots, other jobs can use a quarter more.
            ``Redrive.bind`` lowers the default to fit the engine's pool.
        lease_s: Lease duration, 30 s by default. Leases are extended after a third of this time. Other workers detect a
            dead worker within ``lease_s + reap_s``, or half a lease later if they have just started.
        reap_s: Interval between checks for expired leases and deliveries. Defaults to 1 s.
        poll_s: Maximum interval between claims when idle. Defaults to 5 s.
        drain_s: Time allowed for running attempts to finish at shutdown. Defaults to 20 s, or to a week if the
            worker runs Celery tasks.
        threads: Number of threads for sync handlers. Defaults to one per slot. With fewer, a leased job may wait for a
            thread. If it is paused or the worker drains first, it is requeued without using an attempt.
        retry_share: Fraction of claimed work reserved for retries and replays while first attempts are also waiting.
            Either side can use the other's spare capacity. Defaults to 0.25.
        solo_children: Maximum number of isolated processes for deliveries that may have crashed a worker. Defaults to
            the smaller of 8 and ``slots``.
        solo_app: The application's import path (``module:object``) for isolated processes. Detected by default.
        breaker: Circuit breaker rules for destinations.
        spare_slots: Extra slots for other destinations when slow ones occupy all regular slots. Defaults to a fifth of
            ``slots``, or 0 with a single slot. Unless you set this, job handlers do not use them.
        app_version: Your application's version, recorded so that failures can be traced to a deploy.
        handlers: Names or patterns, such as ``reports.*``, of the only handlers to run. By default all handlers run.
        exclude_handlers: Names or patterns of handlers that this worker does not run.
        webhook_slots: Maximum concurrent webhooks in addition to ``slots``, of which one destination can use ``slots``.
            With 0, webhooks share ``slots`` with jobs. Defaults to 2,000, or to 0 if ``slots`` or ``spare_slots`` is
            set. The open-file limit can lower it.
        pools: The only pools to run. ``default`` has webhooks and jobs without a pool. By default all pools run,
            except the Celery queues that ``celery worker`` would not consume.
        max_jobs: Number of finished jobs after which a worker process or isolated child is replaced. No limit by
            default. Only ``redrive worker`` replaces the worker process itself.
        max_memory: Resident memory in bytes above which a worker process or isolated child is replaced, once its
            running jobs have finished. No limit by default.
        prefetch: Lease short jobs up to 0.25 s before a slot is free for them, which keeps the slots busy during a
            backlog. If the worker is killed, each prefetched job loses an attempt. Off by default.

    Raises:
        ConfigError: A value is out of range.
    """

    slots: int
    lease_s: float
    reap_s: float
    poll_s: float
    drain_s: float
    threads: int | None
    retry_share: float
    solo_children: int | None
    solo_app: str | None
    breaker: BreakerRules
    spare_slots: int | None
    app_version: str | None
    handlers: tuple[str, ...]
    exclude_handlers: tuple[str, ...]
    webhook_slots: int | None
    pools: tuple[str, ...]
    max_jobs: int | None
    max_memory: int | None
    prefetch: bool

    def __init__(
        self,
        slots: int = SLOTS,
        lease_s: float | timedelta | str = 30.0,
        reap_s: float | timedelta | str = 1.0,
        poll_s: float | timedelta | str = 5.0,
        drain_s: float | timedelta | str = DRAIN_S,
        threads: int | None = None,
        retry_share: float = 0.25,
        solo_children: int | None = None,
        solo_app: str | None = None,
        breaker: BreakerRules = BreakerRules(),  # noqa: B008 - it is frozen
        spare_slots: int | None = None,
        app_version: str | None = None,
        handlers: Sequence[str] = (),
        exclude_handlers: Sequence[str] = (),
        webhook_slots: int | None = None,
        *,
        pools: Sequence[str] = (),
        max_jobs: int | None = None,
        max_memory: int | None = None,
        prefetch: bool = False,
    ) -> None:
        set_field = object.__setattr__  # the dataclass is frozen
        set_field(self, "slots", slots)
        set_field(self, "lease_s", seconds(lease_s, "lease"))
        set_field(self, "reap_s", seconds(reap_s, "reap"))
        set_field(self, "poll_s", seconds(poll_s, "poll"))
        set_field(self, "drain_s", drain_s if isinstance(drain_s, DefaultDrain) else seconds(drain_s, "drain"))
        set_field(self, "threads", threads)
        set_field(self, "retry_share", retry_share)
        set_field(self, "solo_children", solo_children)
        set_field(self, "solo_app", solo_app)
        require_type(breaker, BreakerRules, "breaker")
        set_field(self, "breaker", breaker)
        set_field(self, "spare_slots", spare_slots)
        set_field(self, "webhook_slots", webhook_slots)
        set_field(self, "max_jobs", max_jobs)
        set_field(self, "max_memory", max_memory)
        require_type(prefetch, bool, "prefetch")
        set_field(self, "prefetch", prefetch)
        set_field(self, "app_version", None if app_version is None else check_label(app_version, "app_version"))
        for name, patterns in (("handlers", handlers), ("exclude_handlers", exclude_handlers)):
            pattern_list = (patterns,) if isinstance(patterns, str) else patterns
            set_field(self, name, tuple(check_label(pattern, name) for pattern in pattern_list))
        names = pools if isinstance(pools, list | tuple | set | frozenset) else (pools,)
        set_field(self, "pools", tuple(dict.fromkeys(check_pool(name) for name in names)))
        self._check()

    def _check(self) -> None:
        if self.solo_children is not None and not 0 <= self.solo_children <= 256:
            raise ConfigError("worker solo children must be 0 to 256", param="solo_children")
        if not 1 <= self.slots <= 10_000:
            raise ConfigError("worker slots must be 1 to 10000", param="slots")
        if self.spare_slots is not None and not 0 <= self.spare_slots <= 10_000:
            raise ConfigError("worker spare slots must be 0 to 10000", param="spare_slots")
        if self.webhook_slots is not None and not 0 <= self.webhook_slots <= 10_000:
            raise ConfigError("worker webhook slots must be 0 to 10000", param="webhook_slots")
        if self.webhook_slots and self.spare_slots:
            raise ConfigError("worker webhook slots replace spare slots; set only one of them", param="webhook_slots")
        if not 0.2 <= self.lease_s <= 3600:
            raise ConfigError("worker lease must be 0.2 s to 1 h", param="lease")
        if not 0.01 <= self.reap_s <= 600:
            raise ConfigError("worker reap interval must be 0.01 s to 10 min", param="reap")
        if not 0.01 <= self.poll_s <= 600:
            raise ConfigError("worker poll interval must be 0.01 s to 10 min", param="poll")
        if not 0 <= self.drain_s < math.inf:
            raise ConfigError("worker drain time must be finite and not negative", param="drain")
        if self.threads is not None and not 1 <= self.threads <= 10_000:
            raise ConfigError("worker threads must be 1 to 10000, or unset for one per slot", param="threads")
        if not 0 <= self.retry_share <= 1:
            raise ConfigError("worker retry share must be 0 to 1", param="retry_share")
        if self.max_jobs is not None and (type(self.max_jobs) is not int or self.max_jobs < 1):
            raise ConfigError("worker max jobs must be 1 or more, or unset for no limit", param="max_jobs")
        if self.max_memory is not None and (type(self.max_memory) is not int or self.max_memory < MIN_MEMORY_LIMIT):
            raise ConfigError(
                "worker max memory must be a number of bytes of at least 16 MiB, or unset for no limit",
                param="max_memory",
                hint="for example --max-memory 512MiB, or max_memory=512 * 2**20 in Python",
            )

    @property
    def _recycles(self) -> bool:
        """Whether processes are replaced after ``max_jobs`` jobs or above ``max_memory`` bytes."""
        return self.max_jobs is not None or self.max_memory is not None

    def _runs(self, handler: str, django_queues: Collection[str] = ()) -> bool:
        """Return whether ``handlers`` and ``exclude_handlers`` select the handler with this name.

        Args:
            handler: The handler's name.
            django_queues: For a Django task, its backend's queues. Unless a pattern matches the task itself, it is
                selected with any of them.
        """
        if handler == WEBHOOK and not serves(self.pools, None):
            return False
        is_included = any(fnmatchcase(handler, pattern) for pattern in self.handlers) or (
            any(map(self._runs, django_queues)) if django_queues else not self.handlers
        )
        return is_included and not self._excludes(handler)

    def _excludes(self, handler: str) -> bool:
        return any(fnmatchcase(handler, pattern) for pattern in self.exclude_handlers)

    def _for_threads(self) -> WorkerSettings:
        """Return these settings with the default slot count for sync handlers, unless slots or threads are set."""
        return replace(self, slots=SYNC_HANDLER_SLOTS) if self._has_default_slots and self.threads is None else self

    def _with_full_drain(self) -> WorkerSettings:
        """Return these settings with enough drain time for any job to finish, unless the drain time is set."""
        return replace(self, drain_s=_FULL_DRAIN_S) if isinstance(self.drain_s, DefaultDrain) else self

    def _fitted_to(self, connections: int, *, overflow: int = 0) -> WorkerSettings:
        """Lower the default slots so that each job has one of ``connections``, up to ``overflow`` in overflow slots."""
        connections = max(connections, self.threads or 0)
        if not self._has_default_slots or self.slots + self._overflow_slots <= connections:
            return self
        overflow = min(overflow, self._overflow_slots)
        slots = _FittedSlots(min(self.slots, connections - overflow))
        slots.original, slots.overflow = self.slots, overflow
        return replace(self, slots=slots)

    def _unfitted(self) -> WorkerSettings:
        """Undo :meth:`_fitted_to`, for work that does not use the connection pool."""
        return replace(self, slots=self.slots.original) if isinstance(self.slots, _FittedSlots) else self

    @property
    def _has_default_slots(self) -> bool:
        """Whether ``slots`` was left unset."""
        return isinstance(self.slots, _DefaultValue)

    @property
    def _webhook_limit(self) -> int:
        """The number of webhooks that can run at once in addition to ``slots``. With 0, they share ``slots`` with jobs.

        The open-file limit may lower it further.
        """
        if self.webhook_slots is not None:
            return self.webhook_slots
        return WEBHOOK_SLOTS if self._has_default_slots and self.spare_slots is None else 0

    @property
    def children(self) -> int:
        """The maximum number of child processes for running deliveries that may have crashed a worker."""
        return min(8, self.slots) if self.solo_children is None else self.solo_children

    @property
    def spare(self) -> int:
        """The number of extra slots for other destinations when slow ones occupy all regular slots."""
        if self.spare_slots is not None:
            return self.spare_slots
        return max(1, self.slots // 5) if self.slots > 1 else 0

    @property
    def _overflow_slots(self) -> int:
        """The number of extra slots for other jobs while long ones occupy the default ``slots``."""
        if isinstance(self.slots, _FittedSlots):
            return self.slots.overflow
        is_default = self.slots is SLOTS or self.slots is SYNC_HANDLER_SLOTS
        return self.slots // 4 if is_default and self.threads is None and self.spare_slots is None else 0

    @property
    def _thread_limit(self) -> int:
        """The effective maximum number of threads for sync handlers, apart from overflow slots."""
        return self.slots + (self.spare_slots or 0) if self.threads is None else self.threads
