"""The state and checks that all methods of :class:`~redrive.endpoints.service.Endpoints` share."""

from collections.abc import Callable
from typing import NamedTuple

from redrive.access import lookup
from redrive.domain.actor import Role, role_of
from redrive.domain.values import check_label, tenant_name
from redrive.endpoints.store import spend_quota
from redrive.ledger.base import Ledger, PublishRequest
from redrive.ledger.tx import Tx
from redrive.webhooks.endpoint_template import DEFAULT_TEMPLATE, EndpointTemplate, stored_template
from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.publish import Event
from redrive.webhooks.signing_config import SigningConfig


class EndpointsConfig(NamedTuple):
    """The parts of an application that endpoints need."""

    ledger: Ledger
    signing: SigningConfig
    template: EndpointTemplate | None
    """None if this process has none, in which case the workers' template applies."""
    publish_request: Callable[[Event], PublishRequest]
    endpoint_address_policy: AddressPolicy | None = None


class TenantService:
    """A service that is confined to one tenant."""

    def __init__(self, read_config: Callable[[], EndpointsConfig], tenant: str | int) -> None:
        self.tenant = check_label(tenant_name(tenant), "tenant")
        self._read_config = read_config
        self._ledger = self._config.ledger

    @property
    def _config(self) -> EndpointsConfig:
        """The application's current settings, which may have changed since this object was created."""
        return self._read_config()

    def _authorize(self, actor: str) -> None:
        """Raise :class:`~redrive.errors.Forbidden` if the tenant is outside the actor's scope."""
        lookup.resolve_tenants(actor, self.tenant)

    def _read[T](self, actor: str, query: Callable[[Tx], T]) -> T:
        self._authorize(actor)
        return self._ledger.read_sync(query)

    def _write[T](self, actor: str, write: Callable[[Tx, int], T]) -> T:
        self._authorize(actor)
        return self._ledger.transact_sync(write, "operator")

    def _change[T](self, actor: str, write: Callable[[Tx, int], T]) -> T:
        """Run a transaction after the tenant's other changes. For a customer, it counts against ``change_limit``."""

        def limited_write(tx: Tx, now: int) -> T:
            limit = self._template(tx).change_limit if role_of(actor) is Role.CUSTOMER else None
            spend_quota(tx, now, self.tenant, "changes", limit)
            return write(tx, now)

        return self._write(actor, limited_write)

    def _template(self, tx: Tx) -> EndpointTemplate:
        return self._config.template or stored_template(tx) or DEFAULT_TEMPLATE
