"""The limit scope that a destination's name refers to, in a pause or limit.

A webhook destination's scope is stored under its ID, and a job destination's under its name. Customers name their own
endpoints, so an endpoint never takes a name from a job destination or from the operator's own webhook destination.
"""

import logging

from redrive.access import lookup
from redrive.domain.actor import DEFAULT_TENANT, is_unrestricted_actor
from redrive.domain.limits import Gate, GateKind, LiteralGate
from redrive.errors import NotFound
from redrive.ledger.limits import scope_names
from redrive.ledger.tables import destinations
from redrive.ledger.tx import Tx

_log = logging.getLogger("redrive")


def candidate_scopes(tx: Tx, actor: str, scope: Gate, tenant: str | None = None) -> list[Gate]:
    """Return the scopes that a destination which a user entered can refer to, best match first.

    A name that means nothing else selects the endpoint of the only customer who uses it.
    """
    # Tenants share job destinations.
    if tenant is not None or scope.name.startswith("dst_") or not is_unrestricted_actor(actor):
        return [Gate(scope.kind, lookup.resolve_destination(tx, actor, scope.name, tenant).destination_id)]
    if scope.is_template:
        return [scope]
    webhook = _own_webhook(tx, actor, scope.name)
    if webhook is None and not scope_names.is_known_name(tx, scope):
        webhook = lookup.find_destination(tx, actor, scope.name)
    return [scope] if webhook is None else [Gate(scope.kind, webhook.destination_id), LiteralGate(*scope)]


def effective_scope(tx: Tx, actor: str, limit_scope: Gate, *, is_stored: bool = False) -> Gate:
    """Return the scope on which a pause or limit of ``limit_scope`` takes effect. Every such operation calls this.

    ``is_stored`` means that the caller lifts a pause or limit that is stored under exactly this name.

    Raises :class:`NotFound` if only customers' endpoints have the name. Choosing one could stop that customer's
    webhooks instead of jobs that are yet to be enqueued.
    """
    scope = Gate(*lookup.resolve_limit_scope(tx, actor, limit_scope))
    is_exact = scope.kind is not GateKind.DESTINATION or isinstance(limit_scope, LiteralGate) or is_stored
    if is_exact or scope.is_template or destinations.find(tx, scope.name) is not None:
        return scope
    own_webhook = _own_webhook(tx, actor, scope.name)
    if scope_names.is_job_destination(tx, scope.name):
        if own_webhook is not None:
            _log.warning("%s means only the jobs; for the webhooks, use the ID %s", scope, own_webhook.destination_id)
        return scope
    if own_webhook is not None:
        return Gate(scope.kind, own_webhook.destination_id)
    if endpoints := named_webhooks(tx, actor, scope.name):
        raise NotFound(
            f"no job has the destination {scope.name!r}, which is the name of a webhook destination of tenant"
            f" {endpoints[0].tenant}{' and others' * (len(endpoints) > 1)}",
            param="gate",
            hint=f"for the webhooks, use the destination's ID ({endpoints[0].destination_id} for"
            f" {endpoints[0].tenant}); for future jobs, use redrive.domain.limits.LiteralGate instead of Gate,"
            ' "as_is": true in the API, or --as-is',
        )
    return scope


def named_webhooks(tx: Tx, actor: str, name: str) -> list[destinations.DestinationRow]:
    """Return the webhook destinations with a name in the actor's tenants, except removed ones."""
    return [row for row in lookup.destinations_named(tx, name, lookup.resolve_tenants(actor)) if not row.removed]


def _own_webhook(tx: Tx, actor: str, name: str) -> destinations.DestinationRow | None:
    """Return the webhook destination with a name in the actor's only tenant, or else in ``default``."""
    row = lookup.find_destination(tx, actor, name, DEFAULT_TENANT)
    return None if row is None or row.removed else row
