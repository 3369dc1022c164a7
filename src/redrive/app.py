"""``Redrive``: the one object a user makes."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from datetime import timedelta
from typing import TYPE_CHECKING, Any

from redrive.config.limits import configured
from redrive.domain.recovery_rules import RecoveryRules
from redrive.ledger.base import Publish
from redrive.ledger.tables.retention import RetentionRules
from redrive.producer.job_spec import JobSpec
from redrive.producer.producer import MIB
from redrive.producer.results import Job, Publication
from redrive.runtime.registry import HandlerRegistry
from redrive.worker.context import Context
from redrive.worker.settings import WorkerSettings

if TYPE_CHECKING:
    from redrive.auth.tokens import Tokens
    from redrive.cleanup.policy import RetentionPolicy
    from redrive.cleanup.sweeps import Sweeps
    from redrive.domain.gates import Gate, Limit
    from redrive.domain.schedule import Schedule
    from redrive.operations.audit import Audit
    from redrive.operations.limits import Limits
    from redrive.operations.operator_api import Operations
    from redrive.recovery.dead_letters import Letters
    from redrive.recovery.plans import Plans
    from redrive.recovery.releases import Releases
    from redrive.runtime.backlog import Rest
    from redrive.runtime.sweep_handlers import Cleaning
    from redrive.scheduling.schedules import Schedules
    from redrive.webhooks.catalog import Catalog
    from redrive.webhooks.destinations import Destinations
    from redrive.webhooks.guard import AddressPolicy
    from redrive.webhooks.publish import Event

__all__ = ["Context", "Job", "JobSpec", "Publication", "Redrive"]


class Redrive(HandlerRegistry):
    """An application on one ledger: a producer that has handlers, and can work. Making one opens nothing.

    ``environment`` must be the name that the ledger is stamped with. ``address_policy`` says which addresses
    webhooks may be sent to beside the public internet on port 443. ``retention``, for example
    ``{"delivered": "90d"}``, lets workers take what ended that long ago; without it all is kept. ``limits``, for
    example ``{"tenant": {"acme": {"rate": "5/s"}}}`` as in a file's table, is what its workers put in force where no
    operator has set others; None leaves all as it is. ``schedules`` are a file's table too: they run handlers by name,
    beside those of :meth:`schedule`, and in place of one of the same name. ``cleanup`` is a file's table of retention
    policies, by which old rows of your own tables go (docs/sweeps.md). ``recovery``, for example
    ``{"approve_over": 500}``, says how dead work may be brought back. ``path`` and ``producer`` say on the ledger where
    an enqueue came from (inside the caller's own transaction the path is ``connection``). With ``check_schemas``
    publishing refuses what its event type's schema does not allow; otherwise that is dead-lettered when its turn comes.
    ``clock`` (microseconds UTC) and ``random`` are for tests.
    """

    def __init__(
        self,
        ledger: str = "sqlite:///redrive.db",
        *,
        environment: str = "development",
        worker: WorkerSettings | None = None,
        max_payload_bytes: int = MIB,
        address_policy: AddressPolicy | None = None,
        retention: RetentionRules | Mapping[str, Any] | None = None,
        limits: Mapping[Gate, Limit] | Mapping[str, Any] | None = None,
        schedules: Mapping[str, Schedule] | Mapping[str, Any] | None = None,
        recovery: RecoveryRules | Mapping[str, Any] | None = None,
        cleanup: Mapping[str, RetentionPolicy] | Mapping[str, Any] | None = None,
        producer: str | None = None,
        path: str = "library",
        clock: Callable[[], int] | None = None,
        random: Callable[[], float] | None = None,
        check_schemas: bool = False,
    ) -> None:
        super().__init__(
            ledger,
            environment=environment,
            max_payload_bytes=max_payload_bytes,
            producer=producer,
            path=path,
            clock=clock,
            worker=worker,
            schedules=schedules,
            random=random,
        )
        self.retention = None if retention is None else RetentionRules.parse(retention)
        self.configured_limits: Mapping[Gate, Limit] | None = None if limits is None else configured(limits)
        self.recovery = RecoveryRules.parse(recovery or {})
        self._guard = address_policy
        self.check_schemas = check_schemas
        self._schemas: Catalog | None = None
        self._cleaning: Cleaning | None = None
        if cleanup:
            self.cleaning.add(cleanup)

    def _begin_anew(self) -> None:
        super()._begin_anew()
        self._schemas = None

    def close(self) -> None:
        """Finish queued writes and close the ledger. The object can be used again afterwards."""
        self._schemas = None
        if self._cleaning is not None:
            self._cleaning.close()
        super().close()

    def _event_order(self, events: Iterable[Event], connection: Any) -> Publish:
        order = super()._event_order(events, connection)
        if self.check_schemas:
            from redrive.webhooks.catalog import Catalog

            catalog = self._schemas = self._schemas or Catalog(self.ledger, self.address_policy)
            self.rejections.count_error(lambda: catalog.schemas().refuse_invalid(order.events))
        return order

    # What operators and workers use.

    @property
    def address_policy(self) -> AddressPolicy:
        """What the address guard allows."""
        if self._guard is None:
            from redrive.webhooks.guard import AddressPolicy

            self._guard = AddressPolicy()
        return self._guard

    @address_policy.setter
    def address_policy(self, allowed: AddressPolicy) -> None:
        """A worker that runs keeps the one that it began with."""
        self._guard = allowed

    @property
    def destinations(self) -> Destinations:
        """The registry of webhook destinations."""
        from redrive.webhooks.destinations import Destinations

        return Destinations(self.ledger, self.address_policy)

    @property
    def limits(self) -> Limits:
        """What gates permit: set, clear, list."""
        from redrive.operations.limits import Limits

        return Limits(self.ledger, self.configured_limits)

    @property
    def operations(self) -> Operations:
        """What an operator asks and does: search, show, timeline, cancel, counts, status, verify."""
        from redrive.operations.operator_api import Operations

        return Operations(self.ledger)

    @property
    def audit(self) -> Audit:
        """Who changed what, why and from where: list, export, verify, checkpoints."""
        from redrive.operations.audit import Audit

        return Audit(self.ledger)

    def metrics(self) -> str:
        """What the ledger says of the whole fleet now, for Prometheus, in its text format. Blocks.

        One process of a fleet is asked: whichever it is, the answer is the same. See docs/metrics.md.
        """
        from redrive.insight.metrics import exposition

        return exposition(self.ledger)

    @property
    def tokens(self) -> Tokens:
        """Who may use the console and the API: create, list, revoke."""
        from redrive.auth.tokens import Tokens

        return Tokens(self.ledger)

    @property
    def plans(self) -> Plans:
        """Bringing dead deliveries back: what is to come back, frozen, and approved where that is needed."""
        from redrive.recovery.plans import Plans

        return Plans(self.ledger, self.recovery)

    @property
    def releases(self) -> Releases:
        """Bringing dead deliveries back: releasing plans, halting, going on."""
        from redrive.recovery.releases import Releases

        return Releases(self.ledger)

    @property
    def schedules(self) -> Schedules:
        """What runs at its times: list, history, runs that somebody asks for, pauses."""
        from redrive.scheduling.schedules import Schedules

        return Schedules(self.ledger, self.known_schedules)

    @property
    def letters(self) -> Letters:
        """Dead letters that are not to come back as they are: discarding and correcting them."""
        from redrive.recovery.dead_letters import Letters

        return Letters(self.ledger, self.correction)

    @property
    def cleaning(self) -> Cleaning:
        """The retention policies of this application."""
        if self._cleaning is None:
            from redrive.runtime.sweep_handlers import Cleaning

            self._cleaning = Cleaning(self)
        return self._cleaning

    @property
    def sweeps(self) -> Sweeps:
        """Cleanup by retention policies: install, plan, run, report."""
        return self.cleaning.sweeps

    # Work.

    def run(
        self, *, until_idle: bool = False, burst: bool = False, linger: float | timedelta | str = 0.0
    ) -> Rest | None:
        """Work in this process until SIGTERM or SIGINT, or until nothing of these handlers is left to do.

        With ``until_idle`` it stays for retries too, which by default take a day or more (docs/defaults.md).
        A ``burst`` ends once nothing is due and nothing runs here, and that for ``linger`` (seconds, or as ``30s``);
        work that waits for a later time does not keep it. It returns when the next is due; otherwise None is returned.
        """
        from redrive.runtime.runner import run

        return run(self, until_idle=until_idle, burst=burst, linger=linger)

    async def work(
        self,
        *,
        until_idle: bool = False,
        burst: bool = False,
        linger: float | timedelta | str = 0.0,
        stop: asyncio.Event | None = None,
    ) -> Rest | None:
        """As :meth:`run`, in the caller's event loop; set ``stop`` to drain and return. Installs no signal handlers."""
        from redrive.runtime.runner import work

        return await work(self, until_idle=until_idle, burst=burst, linger=linger, stop=stop)
