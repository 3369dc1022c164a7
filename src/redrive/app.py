"""The ``Redrive`` application object."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from datetime import timedelta
from typing import Any

from redrive.config import parsers as setting_parsers
from redrive.domain.limits import Gate, Limit
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.schedule import Schedule
from redrive.domain.values import DEFAULT_APPLICATION, check_slug
from redrive.jobs.producer.job_spec import JobSpec
from redrive.jobs.producer.producer import MIB
from redrive.jobs.producer.results import Job, Publication
from redrive.jobs.tasks.lazy_imports import calling_module
from redrive.ledger.tables.retention import RetentionRules
from redrive.log_redaction import redact_own_logs
from redrive.operations.adoption.entry import AdoptionMixin
from redrive.operations.cancel.entry import CancelMixin
from redrive.operations.correct.entry import CorrectMixin
from redrive.operations.erasure.entry import EraseTenantMixin
from redrive.operations.pause.entry import PauseMixin
from redrive.operations.recover.entry import RecoverMixin
from redrive.operations.resend.entry import ResendMixin
from redrive.operations.retry.entry import RetryMixin
from redrive.operations.show.entry import ShowMixin
from redrive.process.argument_types import constructor_reports_wrong_types, require_type
from redrive.runtime.app_state import AppState
from redrive.runtime.diagnosis import DiagnoseMixin
from redrive.runtime.engine_binding import UNSPECIFIED_LEDGER, sharing_engine
from redrive.runtime.pools import selecting_pools
from redrive.runtime.task_defaults import check_task_defaults
from redrive.worker.context import Context
from redrive.worker.jobs import TaskDefaults
from redrive.worker.queues.url import DATABASE, check_mechanism
from redrive.worker.settings import WorkerSettings
lazy from redrive.access.audit import Audit
lazy from redrive.access.tokens import Tokens
lazy from redrive.brokers.health import QueueStatus, statuses
lazy from redrive.brokers.settings import QueueSettings
lazy from redrive.config import alert_target
lazy from redrive.config import limits as limit_settings
lazy from redrive.endpoints.base import EndpointsConfig
lazy from redrive.endpoints.service import Endpoints
lazy from redrive.health.failures.service import Failures
lazy from redrive.health.metrics import render_metrics
lazy from redrive.health.why import Insight
lazy from redrive.jobs.schedules.service import Schedules
lazy from redrive.jobs.schedules.tenant_schedules import TenantSchedules
lazy from redrive.operations.dead_letters.service import DeadLetters
lazy from redrive.operations.deliveries.service import Operations
lazy from redrive.operations.erasure.service import Erasures
lazy from redrive.operations.limits.service import Limits
lazy from redrive.operations.replays.plans import Plans
lazy from redrive.operations.replays.releases import Releases
lazy from redrive.operations.show.history import History
lazy from redrive.runtime import embedded, runner
lazy from redrive.runtime.backlog import BurstResult
lazy from redrive.runtime.runner import run
lazy from redrive.sweeps.policies.policy import RetentionPolicy
lazy from redrive.sweeps.service import Sweeps
lazy from redrive.webhooks.catalog import DestinationCache
lazy from redrive.webhooks.destinations import Destinations
lazy from redrive.webhooks.endpoint_template import EndpointTemplate
lazy from redrive.webhooks.guard import AddressPolicy

__all__ = ["Context", "Job", "JobSpec", "Publication", "Redrive"]
redact_own_logs()


@constructor_reports_wrong_types
class Redrive(
    AppState,
    EraseTenantMixin,
    PauseMixin,
    RecoverMixin,
    CorrectMixin,
    ShowMixin,
    DiagnoseMixin,
    ResendMixin,
    RetryMixin,
    CancelMixin,
    AdoptionMixin,
):
    """An application that registers tasks, enqueues jobs, publishes webhooks and runs workers.

    Create one in a module, and name it to the worker, as in ``redrive worker --app shop:app``::

        app = Redrive("sqlite:///shop.db")

        @app.task
        def send_invoice(order: int) -> None:
            app.publish("invoice.sent", {"order": order}, event_id=order, tenant="acme")

        send_invoice.using(key=42, tenant="acme").enqueue(42)

    Most applications need only these members:

    - Declare work: :meth:`task`, :meth:`schedule` and :attr:`hooks`.
    - Submit work: a task's ``enqueue``, :meth:`publish` and :meth:`batch`.
    - Manage webhook receivers: :attr:`destinations`, and :meth:`endpoints` for those that customers manage.
    - Run: :meth:`init`, :meth:`bind`, :meth:`run`, :meth:`work` and :meth:`close`.
    - Inspect: :meth:`show`, :attr:`failures` and :attr:`operations`.
    - Act: :meth:`recover`, :meth:`resend`, :meth:`correct`, :meth:`pause`, :meth:`resume` and :meth:`cancel`.
    - Administer: :attr:`limits`, :attr:`sweeps`, :attr:`tokens` and :meth:`erase_tenant`.

    An omitted argument comes from ``redrive.toml`` or a ``REDRIVE_`` variable, as in the ``redrive`` command.
    The database is not opened until first use. ``retention``, ``limits``, ``schedules``, ``recovery``, ``cleanup``,
    ``queues``, ``signature_formats`` and ``endpoint_template`` take the same structure as their tables in
    ``redrive.toml``.

    Args:
        ledger: URL of the SQLite or PostgreSQL database, or a reference to it such as ``env:DATABASE_URL``.
            To choose it later, use :meth:`bind`.
        name: The application's name, such as ``billing``. Applications that share a ledger each need their own.
            Defaults to ``default``.
        environment: Environment name, which must match the one stored in the ledger. Defaults to ``development``.
        mechanism: How idle workers learn of due deliveries: ``database``, or the URL of a Redis, RabbitMQ or SQS queue.
        worker: Worker settings, such as concurrency and lease duration.
        max_payload_bytes: Maximum payload size, up to 256 MiB. Defaults to 1 MiB.
        address_policy: SSRF policy for webhooks. By default, only public HTTPS on port 443 is allowed.
        endpoint_address_policy: SSRF policy for customers' endpoints, which ``address_policy`` does not affect. By
            default, only public HTTPS on port 443 is allowed.
        retention: When workers delete finished deliveries, such as ``{"delivered": "90d"}``. By default nothing is
            deleted, unless ``redrive init`` stored periods in the ledger.
        limits: Limits that workers apply unless an operator has overridden them, such as ``{"tenant": {"*": {"rate":
            "5/s"}}}`` for each tenant. None leaves the stored limits unchanged.
        schedules: Recurring jobs, in addition to those registered with :meth:`schedule`. An entry replaces a registered
            schedule of the same name.
        recovery: Replay limits and approval rules, such as ``{"approve_over": 500}``.
        cleanup: Cleanup policies that delete old rows from your own tables.
        queues: Queues on message brokers, such as ``{"orders": {"kind": "rabbitmq", "url": "env:ORDERS_URL"}}``.
        producer: Caller name recorded with each enqueue. Defaults to ``host:pid``.
        path: Interface name recorded with each enqueue. Enqueues in your own transaction record ``connection``.
        clock: Returns Unix time in microseconds. For tests.
        random: Returns a random number in [0, 1). For tests.
        check_schemas: Reject events that fail their JSON Schema when they are published. By default they are accepted,
            and dead-lettered at delivery time.
        secret_keys: Keys that encrypt customers' secrets in the ledger, such as ``["env:REDRIVE_SECRET_KEY"]``. Each is
            a reference or any text of 32 or more characters. The first encrypts, and all of them decrypt.
        signature_formats: Named HMAC schemes, such as ``{"legacy": {"header": "X-Signature", "algorithm": "sha1"}}``.
        endpoint_template: Settings, quotas and event catalog of customers' endpoints, such as ``{"max_endpoints": 5}``.
        task_defaults: Options for every handler and task that does not set them, such as ``{"timeout": "5m"}``.
        alerts: Where workers report incidents: a handler's name, a webhook or Slack URL, or a reference to a URL such
            as ``env:ALERTS_URL``.
        alert_error_message: Add an example's stored exception message to alerts about failures.
        public_url: The console's URL, such as ``https://ops.example.com/redrive``, to which alerts link.
        proxy: HTTP CONNECT proxy for webhooks and alerts: a URL, which may have credentials, or ``env:NAME``.
        proxy_by_name: Send proxies the host's name instead of its checked address. They must block private addresses.
        log_url: URL template that links attempts in the console to your logs, such as
            ``https://logs.example.com/?q={delivery_id}``.

    Raises:
        InvalidInput: A setting is invalid, or an argument and the configuration have different values for it. A
            different ledger or environment is reported at first use.
    """

    def __init__(
        self,
        ledger: str = UNSPECIFIED_LEDGER,
        *,
        name: str | None = None,
        environment: str | None = None,
        mechanism: str | None = None,
        worker: WorkerSettings | None = None,
        max_payload_bytes: int | None = None,
        address_policy: AddressPolicy | None = None,
        endpoint_address_policy: AddressPolicy | None = None,
        retention: RetentionRules | Mapping[str, Any] | None = None,
        limits: Mapping[Gate, Limit] | Mapping[str, Any] | None = None,
        schedules: Mapping[str, Schedule] | Mapping[str, Any] | None = None,
        recovery: RecoveryRules | Mapping[str, Any] | None = None,
        cleanup: Mapping[str, RetentionPolicy] | Mapping[str, Any] | None = None,
        queues: Mapping[str, QueueSettings] | Mapping[str, Any] | None = None,
        producer: str | None = None,
        path: str = "library",
        clock: Callable[[], int] | None = None,
        random: Callable[[], float] | None = None,
        check_schemas: bool | None = None,
        secret_keys: str | Sequence[str] | None = None,
        signature_formats: Mapping[str, Any] | None = None,
        endpoint_template: EndpointTemplate | Mapping[str, Any] | None = None,
        task_defaults: TaskDefaults | Mapping[str, Any] | None = None,
        alerts: str | None = None,
        alert_error_message: bool | None = None,
        public_url: str | None = None,
        proxy: str | None = None,
        proxy_by_name: bool | None = None,
        log_url: str | None = None,
    ) -> None:
        self._home_module = calling_module()
        self._is_ledger_unspecified = ledger is UNSPECIFIED_LEDGER
        self._embedded_workers: set[embedded.EmbeddedWorker] = set()
        super().__init__(
            str(ledger) if self._is_ledger_unspecified else ledger,
            environment="development" if environment is None else environment,
            max_payload_bytes=MIB if max_payload_bytes is None else max_payload_bytes,
            producer=producer,
            path=path,
            clock=clock,
            worker=worker,
            schedules=schedules,
            random=random,
        )
        self.name = DEFAULT_APPLICATION if name is None else check_slug(name, "name")
        self._task_defaults = check_task_defaults({} if task_defaults is None else task_defaults)
        self.mechanism = DATABASE if mechanism is None else check_mechanism(self._resolve_url(mechanism, "mechanism"))
        self.alerts = None if alerts is None else alert_target.parse_alert_target(alerts)
        self.alert_error_message = False if alert_error_message is None else alert_error_message
        require_type(self.alert_error_message, bool, "alert_error_message")
        self.public_url = None if public_url is None else setting_parsers.check_public_url(public_url)
        self.log_url = None if log_url is None else setting_parsers.LOG_URL.read(log_url, "log_url")
        self._retention = None if retention is None else RetentionRules.parse(retention)
        self._default_retention: tuple[RetentionRules, int] | None = None
        self._configured_limits: Mapping[Gate, Limit] | None = (
            None if limits is None else limit_settings.validate_limits(limits)
        )
        self._recovery = RecoveryRules.parse(recovery or {})
        self._address_policy: AddressPolicy | None = None
        if address_policy is not None:
            self.address_policy = address_policy
        self.endpoint_address_policy = endpoint_address_policy
        self.check_schemas = bool(check_schemas)
        self._schema_catalog: DestinationCache | None = None
        if cleanup:
            self.cleanup_policies.add(cleanup)
        if queues:
            self.add_queues(queues)
        self.configure_webhooks(
            secret_keys=secret_keys,
            signature_formats=signature_formats,
            endpoint_template=endpoint_template,
            proxy=proxy,
            proxy_by_name=proxy_by_name,
        )
        self._load_settings(
            ledger=None if self._is_ledger_unspecified else ledger,
            name=name,
            environment=environment,
            mechanism=mechanism,
            max_payload_bytes=max_payload_bytes,
            address_policy=address_policy,
            endpoint_address_policy=endpoint_address_policy,
            limits=limits,
            schedules=schedules,
            recovery=recovery,
            check_schemas=check_schemas,
            alert_error_message=alert_error_message,
            proxy_by_name=proxy_by_name,
        )

    # Management APIs.

    @property
    def destinations(self) -> Destinations:
        """The registry of webhook destinations."""
        return Destinations(self.ledger, self.address_policy, self._signing, self.endpoint_address_policy)

    def endpoints(self, tenant: str | int) -> Endpoints:
        """Return the API with which one tenant manages its own webhook endpoints. It requires ``secret_keys``."""

        def read_config() -> EndpointsConfig:
            return EndpointsConfig(
                self.ledger,
                self._signing,
                self.endpoint_template,
                lambda event: self._event_request([event], None),
                self.endpoint_address_policy,
            )

        return Endpoints(read_config, tenant)

    @property
    def limits(self) -> Limits:
        """API to set, clear and list rate, concurrency and queue depth limits."""
        return Limits(self.ledger, self._configured_limits, self._declared_rates, self.name)

    @property
    def operations(self) -> Operations:
        """Operator API to search, inspect and cancel deliveries, get status and verify the ledger."""
        return Operations(self.ledger, retention=lambda: self.retention)

    @property
    def audit(self) -> Audit:
        """API to list, export, verify and checkpoint the audit log."""
        return Audit(self.ledger)

    @property
    def insight(self) -> Insight:
        """Explanations of deliveries and blocked work, and worker statistics."""
        return Insight(self.ledger)

    @property
    def failures(self) -> Failures:
        """API to list current failures, grouped by destination, handler or tenant and by cause."""
        return Failures(self.ledger)

    @property
    def history(self) -> History:
        """Timelines of events, destinations and replays."""
        return History(self.ledger)

    def metrics(self) -> str:
        """Return metrics for all workers in the Prometheus text format. Blocks while querying the ledger.

        Every process returns the same values, so scrape only one.
        """
        ledger = self.ledger  # if it cannot be opened, start no count
        backlogs = self.sweeps._start_backlog_counts() if self._declared_policies else dict
        return render_metrics(ledger, backlogs, self.queue_status, self.retention)

    def queue_status(self) -> list[QueueStatus]:
        """Return the depth and state of each configured queue. Blocks while querying the brokers."""
        if not self.queues:
            return []
        return statuses(self.ledger, self.queues.values())

    @property
    def tokens(self) -> Tokens:
        """API to create, list and revoke access tokens for the console and REST API."""
        return Tokens(self.ledger)

    @property
    def plans(self) -> Plans:
        """API to plan and approve replays of dead letters."""
        return Plans(self.ledger, self._recovery, queues=self._describe_queues)

    @property
    def releases(self) -> Releases:
        """API to start, halt and resume planned replays of dead letters."""
        return Releases(self.ledger)

    @property
    def schedules(self) -> Schedules:
        """API to list, trigger and pause schedules, and to view their history."""
        self._register_policies()
        return Schedules(self.ledger, self._known_schedules, lambda policy: self.sweeps._describe_problem(policy))

    @property
    def dead_letters(self) -> DeadLetters:
        """API to acknowledge or export dead letters. To list them, use ``operations.dead_letters``."""
        return DeadLetters(self.ledger, self._recovery)

    @property
    def tenant_schedules(self) -> TenantSchedules:
        """API to create, change, list and delete each tenant's schedules at run time."""

        def check_job(schedule: Schedule, allow_unknown: bool, actor: str) -> None:
            self._require_message_permission(actor, schedule.handler, schedule.payload)
            self._check_scheduled_job(schedule, allow_unknown)

        return TenantSchedules(self.ledger, check_job, self._prepare_runs, self._time_zone)

    @property
    def sweeps(self) -> Sweeps:
        """API to install cleanup policies, and to plan, run and report on their sweeps."""
        return self.cleanup_policies.sweeps

    @property
    def erasures(self) -> Erasures:
        """API to preview and follow the erasure of a tenant. See also :meth:`erase_tenant`."""
        return Erasures(self.cleanup_policies._tenant_eraser(), self.cleanup_policies.known)

    # Running workers.

    def run(
        self,
        *,
        until_idle: bool = False,
        burst: bool = False,
        linger: float | timedelta | str = 0.0,
        pool: str | Sequence[str] | None = None,
    ) -> BurstResult | None:
        """Run a worker in this process, by default until SIGTERM or SIGINT.

        Args:
            until_idle: Exit when this application's handlers have no deliveries left. This waits for retries, which can
                take a day or more with the default policies.
            burst: Exit when nothing is due or running in this worker, without waiting for future deliveries.
            linger: With ``burst``, how long to stay idle before exiting: seconds, a timedelta or a string such as
                ``30s``.
            pool: Run only this pool or list of pools. ``default`` has webhooks and jobs without a pool. Defaults to
                ``WorkerSettings.pools``.

        Returns:
            With ``burst``, a :class:`BurstResult` that tells when the next delivery is due. Otherwise None.
        """
        self._import_lazy_modules()
        self._refuse_conflicts()
        self._register_policies()
        with selecting_pools(self, pool):
            return run(self._internals, until_idle=until_idle, burst=burst, linger=linger)

    async def work(
        self,
        *,
        until_idle: bool = False,
        burst: bool = False,
        linger: float | timedelta | str = 0.0,
        stop: asyncio.Event | None = None,
        pool: str | Sequence[str] | None = None,
    ) -> BurstResult | None:
        """Run a worker in the current event loop, without installing signal handlers.

        After :meth:`bind`, its default slots leave half of the engine's pool to the rest of the process, and in
        a sandbox it runs jobs only with ``burst`` or ``until_idle``. An error that ends it is logged and raised.

        Args:
            until_idle: Exit when no deliveries are left, including future retries.
            burst: Exit when nothing is due or running in this worker.
            linger: With ``burst``, how long to stay idle before exiting: seconds, a timedelta or a string such as
                ``30s``.
            stop: Set this event to shut down gracefully.
            pool: Run only this pool or list of pools. ``default`` has webhooks and jobs without a pool. Defaults to
                ``WorkerSettings.pools``.

        Returns:
            With ``burst``, a :class:`BurstResult` that tells when the next delivery is due. Otherwise None.
        """

        async def work(stop: asyncio.Event | None) -> BurstResult | None:
            self._refuse_conflicts()
            return await runner.work(self._internals, until_idle=until_idle, burst=burst, linger=linger, stop=stop)

        with embedded.logging_failure(), selecting_pools(self, pool), sharing_engine():
            self._import_lazy_modules()
            self._register_policies()
            if until_idle or burst:
                return await work(stop)
            self._embedded_workers.add(worker := embedded.EmbeddedWorker(is_suspended=self._leaves_jobs_to_sandbox()))
            try:
                await worker.run(work, stop or asyncio.Event())
            finally:
                self._embedded_workers.discard(worker)
            return None
