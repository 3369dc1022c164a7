"""The state behind an application's API: its registries, retention, SSRF policies and cleanup policies."""

import json
import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, cast

from redrive.domain.delivery import EventToInsert
from redrive.domain.identity import is_id
from redrive.domain.values import DEFAULT_APPLICATION
from redrive.errors import LedgerVersion, NotFound
from redrive.jobs.tasks.lazy_imports import import_lazy_modules
from redrive.ledger.base import PublishRequest
from redrive.ledger.statements import sql
from redrive.ledger.tables.retention import RetentionRules, read_default_rules
from redrive.process.argument_types import require_type
from redrive.process.fork import FORK_LOCK
from redrive.runtime.batch_registry import BatchRegistry
from redrive.runtime.configuration import Configured
from redrive.runtime.queue_registry import QueueRegistry
from redrive.runtime.task_registry import TaskRegistry
from redrive.runtime.webhook_registry import WebhookRegistry
from redrive.worker.error_details import package_of
lazy from redrive.domain.limits import Gate, Rate
lazy from redrive.operations.context import ManagementApis
lazy from redrive.runtime import embedded
lazy from redrive.runtime.deployment import check_queues, declare_application
lazy from redrive.runtime.internals import AppInternals
lazy from redrive.runtime.sweep_handlers import CleanupPolicies
lazy from redrive.sweeps.policies.policy import RetentionPolicy
lazy from redrive.webhooks.catalog import DestinationCache
lazy from redrive.webhooks.guard import AddressPolicy
lazy from redrive.webhooks.publish import Event

_RETENTION_NOTE = (
    "the new ledger keeps every delivery unless you set retention, for example to "
    '{"delivered": "30d", "no_op": "30d", "cancelled": "30d", "dead": "90d"}'
)


class AppState(TaskRegistry, QueueRegistry, WebhookRegistry, BatchRegistry, Configured):
    """The base of :class:`~redrive.app.Redrive`, whose constructor sets these attributes."""

    check_schemas: bool
    _handler_loaders: tuple[Callable[[], None], ...] = ()
    """Functions that register another library's tasks as handlers."""
    _declared_rates: Mapping[Gate, Rate | None] = {}
    """The rate limit that each of another library's tasks declares."""
    _home_module: str
    _retention: RetentionRules | None
    _default_retention: tuple[RetentionRules, int] | None
    _address_policy: AddressPolicy | None
    _schema_catalog: DestinationCache | None
    _embedded_workers: set[embedded.EmbeddedWorker]
    _flask_app: object = None
    """The Flask application in whose contexts jobs and hooks run. The Flask extension sets this."""
    _is_hidden_from_alembic: Callable[[], bool] | None = None
    """Returns whether autogenerate ignores the ledger's tables. The Flask extension sets this."""
    _cleanup_policies: CleanupPolicies | None = None
    _pending_policies: Mapping[str, RetentionPolicy] = {}
    """The configured cleanup policies, until they are used. A process that only enqueues does not load their code."""

    @property
    def _internals(self) -> AppInternals:
        return AppInternals(self)

    @property
    def _apis(self) -> ManagementApis:
        return cast("ManagementApis", self._internals)

    @property
    def retention(self) -> RetentionRules | None:
        """The periods for which the ledger keeps finished deliveries, or None if it keeps them all.

        Unless you set them, they are read from the ledger, where ``redrive init`` may have stored a default.
        """
        if self._retention is not None:
            return self._retention
        rules, since = self._default_retention or (None, 0)
        try:
            # Not cached, because a worker with explicit rules may start later.
            return self.ledger.read_sync(partial(read_default_rules, configured=rules, since=since))
        except NotFound, LedgerVersion:  # the ledger has yet to be created or migrated
            return None

    @retention.setter
    def retention(self, rules: RetentionRules | None) -> None:
        self._retention = rules

    @property
    def _has_explicit_retention(self) -> bool:
        """Whether :attr:`retention` was set, rather than taken from ``default_retention`` or the ledger."""
        return self._retention is not None

    def _declare(self) -> None:
        if (app := AppInternals(self)).name != DEFAULT_APPLICATION:
            declare_application(app, self.ledger)
        elif self.queues:
            check_queues(app, self.queues)

    def _report_new_ledger(self, progress: Callable[[str], None] | None) -> None:
        if self._retention is None and self._default_retention is None:
            (progress or logging.getLogger("redrive.ledger").info)(_RETENTION_NOTE)

    def _reset_after_fork(self) -> None:
        """Reset state in a forked child, including the cache of event schemas."""
        super()._reset_after_fork()
        self._embedded_workers = set()
        self._schema_catalog = None

    def close(self) -> None:
        """Finish queued writes and close the ledger. The object can be used again afterwards."""
        self._schema_catalog = None
        if self._cleanup_policies is not None:
            self._cleanup_policies._close()
        super().close()

    def _move_ledger(self, url: str) -> None:
        super()._move_ledger(url)
        if self._cleanup_policies is not None:
            self._cleanup_policies._recreate_services()

    def _check_webhook_targets(self, targets: set[tuple[str, str]]) -> None:
        """Refuse a job that names another tenant's webhook destination, against which its failures would count."""
        if not targets:
            return
        destination_ids = json.dumps([destination for destination, _ in targets])
        owned_targets = self.ledger.lookup_sync(lambda tx: tx.rows(sql("destination_owners"), (destination_ids,)))
        for destination, tenant in targets.difference(owned_targets):
            if is_id(destination):
                self._rejections.count_error(partial(self._internals.destinations.get, destination, tenant=tenant))

    def _event_request(self, events: Iterable[Event], connection: Any) -> PublishRequest:
        return self._with_catalog(super()._event_request(events, connection))

    def _check_schemas(self, events: Sequence[EventToInsert]) -> None:
        if self.check_schemas:
            catalog = self._schema_catalog = self._schema_catalog or DestinationCache(self.ledger, self.address_policy)
            self._rejections.count_error(lambda: catalog.schemas().refuse_invalid(events))

    @property
    def address_policy(self) -> AddressPolicy:
        """The SSRF policy: the addresses and ports that webhooks may reach."""
        if self._address_policy is None:
            self._address_policy = AddressPolicy()
        return self._address_policy

    @address_policy.setter
    def address_policy(self, allowed: AddressPolicy) -> None:
        """Set the SSRF policy. Running workers keep the policy that they started with."""
        if allowed is not None:
            require_type(allowed, AddressPolicy, "address_policy")
        self._address_policy = allowed

    @property
    def endpoint_address_policy(self) -> AddressPolicy | None:
        """The SSRF policy of customers' endpoints, or None for public HTTPS on port 443."""
        return self._endpoint_address_policy

    @endpoint_address_policy.setter
    def endpoint_address_policy(self, allowed: AddressPolicy | None) -> None:
        if allowed is not None:
            require_type(allowed, AddressPolicy, "endpoint_address_policy")
        self._endpoint_address_policy = allowed

    @property
    def cleanup_policies(self) -> CleanupPolicies:
        """The application's cleanup policies."""
        if self._original is not None:
            return self._original.cleanup_policies
        if self._cleanup_policies is None:
            with FORK_LOCK, self._open_lock:  # two threads must not both register the handlers
                from redrive.runtime.sweep_handlers import CleanupPolicies

                if self._cleanup_policies is None:
                    policies = CleanupPolicies(self._internals)
                    policies._replace(self._pending_policies)
                    self._cleanup_policies = policies
        return self._cleanup_policies

    @property
    def _declared_policies(self) -> Mapping[str, RetentionPolicy]:
        return self._pending_policies if self._cleanup_policies is None else self._cleanup_policies._declared

    @_declared_policies.setter
    def _declared_policies(self, policies: Mapping[str, RetentionPolicy]) -> None:
        if self._cleanup_policies is None:
            self._pending_policies = policies
        else:
            self._cleanup_policies._replace(policies)

    def _register_policies(self) -> None:
        """Register the handlers of the configured cleanup policies, which workers and schedules need."""
        if self._pending_policies:
            _ = self.cleanup_policies

    def _import_lazy_modules(self, *modules: str) -> None:
        """Register the tasks, hooks and schedules behind lazy imports. ``modules`` belong to the application."""

        def application_modules() -> list[str]:
            hooks = self.hooks._registered
            functions = [job.function for job in self._handlers.values()]
            functions += hooks.enqueue + hooks.job + hooks.dead_letter + hooks.start + hooks.stop
            return [self._home_module, *modules, *map(package_of, functions)]

        import_lazy_modules(application_modules)
        for load_handlers in self._handler_loaders:
            load_handlers()
