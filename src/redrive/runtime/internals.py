"""The view of an application that workers, the CLI, the console and the integrations use."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from operator import attrgetter
from threading import Event
from typing import TYPE_CHECKING, Any, Protocol

lazy from redrive.brokers.settings import QueueSettings
lazy from redrive.config.alert_target import AlertTarget
lazy from redrive.config.settings import Settings
lazy from redrive.domain.delivery import NewDelivery
lazy from redrive.domain.limits import Gate, Limit
lazy from redrive.domain.recovery_rules import RecoveryRules
lazy from redrive.domain.schedule import Schedule
lazy from redrive.jobs.producer.hooks import Hooks
lazy from redrive.jobs.producer.rejections import RejectionCounter
lazy from redrive.jobs.producer.results import Job, Publication
lazy from redrive.jobs.schedules.runs import InsertRuns, ScheduledRun
lazy from redrive.ledger.base import Ledger
lazy from redrive.ledger.tables.retention import RetentionRules
lazy from redrive.operations.deliveries.service import Operations
lazy from redrive.operations.erasure.engine import TenantEraser
lazy from redrive.operations.limits.service import Limits
lazy from redrive.operations.replays.releases import Releases
lazy from redrive.sweeps.archives.known_policies import KnownPolicies
lazy from redrive.sweeps.policies.policy import RetentionPolicy
lazy from redrive.sweeps.runs.late_jobs import LateJobs
lazy from redrive.webhooks.destinations import Destinations
lazy from redrive.webhooks.endpoint_template import EndpointTemplate
lazy from redrive.webhooks.guard import AddressPolicy
lazy from redrive.webhooks.handler import Confirm
lazy from redrive.webhooks.payload_cipher import PayloadCipher
lazy from redrive.webhooks.service_options import ServiceDeclaration
lazy from redrive.webhooks.signing_config import SigningConfig
lazy from redrive.worker.jobs import JobHandler
lazy from redrive.worker.settings import WorkerSettings


class SweepScheduleHost(Protocol):
    """Registers the handlers that scheduled sweeps need, and looks after their archives."""

    def _serve_schedules(self) -> None: ...
    @property
    def known(self) -> KnownPolicies: ...
    @property
    def upkeep(self) -> Callable[[Event], bool]: ...
    @property
    def late_jobs(self) -> LateJobs: ...
    def _tenant_eraser(self) -> TenantEraser: ...


def _read_from(attribute: str) -> Any:
    """Return a read-only property for one of the application's private attributes."""
    return property(attrgetter(f"_app.{attribute}"))


class AppInternals:
    """The parts of a :class:`redrive.Redrive` that redrive's own packages need, and its users do not.

    Nothing is copied, because a sandbox, ``bind()`` or a late import can change the application at any time.
    """

    __slots__ = ("_app",)

    application: object = property(attrgetter("_app"))
    """The application itself, which a child process finds by its name in a module."""

    # Declarations.
    job_handlers: Mapping[str, JobHandler] = _read_from("_handlers")
    known_schedules: Mapping[str, Schedule] = _read_from("_known_schedules")
    run_senders: Mapping[tuple[str, str], object] = _read_from("_run_senders")
    pool_aliases: Mapping[str, str] = _read_from("_pool_aliases")
    implicit_pools: tuple[str, ...] = _read_from("_implicit_pools")
    declared_policies: Mapping[str, RetentionPolicy] = _read_from("_declared_policies")
    declared_rates: Mapping[Gate, object] = _read_from("_declared_rates")
    confirms: Mapping[str, Confirm] = _read_from("_confirms")
    task_defaults: Mapping[str, Any] = _read_from("_task_defaults")
    import_lazy_modules: Callable[..., None] = _read_from("_import_lazy_modules")
    register_policies: Callable[[], None] = _read_from("_register_policies")

    # Settings.
    cipher: PayloadCipher = _read_from("_cipher")
    configured_limits: Mapping[Gate, Limit] | None = _read_from("_configured_limits")
    recovery: RecoveryRules = _read_from("_recovery")
    services: Mapping[str, ServiceDeclaration] | None = _read_from("_services")
    signing: SigningConfig = _read_from("_signing")
    has_explicit_retention: bool = _read_from("_has_explicit_retention")
    stores_error_messages: bool = _read_from("_stores_error_messages")
    directory_for_children: str | None = _read_from("_directory_for_children")
    apply_settings: Callable[[Settings], None] = _read_from("_apply_settings")
    keep_settings: Callable[[], None] = _read_from("_keep_settings")
    refuse_conflicts: Callable[[], None] = _read_from("_refuse_conflicts")

    # The ledger's location and connections.
    place: str = _read_from("_location")
    has_default_ledger: bool = _read_from("_has_default_ledger")
    bound_engine: object = _read_from("_bound_engine")
    has_connect_listeners: bool = _read_from("_has_connect_listeners")
    database_locations: Callable[[], dict[str, str]] = _read_from("_database_locations")
    pinning_ledger: Callable[[], AbstractContextManager[None]] = _read_from("_pinning_ledger")
    hurry: Callable[[], None] = _read_from("_hurry")

    # Submitting work.
    accept: Callable[[Sequence[NewDelivery]], list[Job]] = _read_from("_accept")
    publish_system_event: Callable[..., Publication] = _read_from("_publish_system_event")
    prepare_runs: Callable[[Sequence[ScheduledRun]], AbstractContextManager[InsertRuns]] = _read_from("_prepare_runs")
    attributed_to: Callable[[str, str], Any] = _read_from("_attributed_to")
    rejections: RejectionCounter = _read_from("_rejections")

    # Values that a sandbox or a framework replaces.
    is_sandboxed: bool = _read_from("_is_sandboxed")
    runs_schedules: bool = _read_from("_runs_schedules")
    clock: Callable[[], int] | None = _read_from("_clock")
    random: Callable[[], float] = _read_from("_random")
    flask_app: object = _read_from("_flask_app")

    # The documented members that workers use, which __getattr__ passes on.
    url: str
    name: str
    environment: str
    mechanism: str
    max_payload_bytes: int
    worker_settings: WorkerSettings
    retention: RetentionRules | None
    address_policy: AddressPolicy
    endpoint_address_policy: AddressPolicy | None
    endpoint_template: EndpointTemplate | None
    alerts: AlertTarget | None
    alert_error_message: bool
    public_url: str | None
    queues: Mapping[str, QueueSettings]
    hooks: Hooks
    close: Callable[[], None]
    handler: Callable[..., Callable[[Any], Any]]
    ledger: Ledger
    cleanup_policies: SweepScheduleHost
    destinations: Destinations
    limits: Limits
    operations: Operations
    releases: Releases

    def __init__(self, app: Any) -> None:
        self._app = app

    if not TYPE_CHECKING:  # so that type checkers accept only the members above

        def __getattr__(self, name: str) -> Any:
            return getattr(self._app, name)

    def attribute_to(self, path: str, producer: str) -> None:
        """Record this interface and caller with the application's enqueues from now on."""
        self._app._path, self._app._producer_name = path, producer
