"""Resolution of IDs, names and filters within an actor's scope. Every operation finds its objects here.

An object outside the scope raises the same :class:`NotFound` as one that does not exist. Naming a tenant or event type
outside the scope raises :class:`Forbidden`, whether or not it exists.
"""

from collections.abc import Collection, Iterator, Sequence
from itertools import batched
from typing import Final

from redrive.domain.actor import (
    DEFAULT_TENANT,
    Actor,
    can_access,
    event_types_of,
    has_limited_scope,
    is_unrestricted_actor,
    tenants_of,
)
from redrive.domain.event_filter import EventFilter
from redrive.domain.handlers import WEBHOOK, runs_user_code
from redrive.domain.identity import from_text
from redrive.domain.internal import NO_OWNER
from redrive.domain.limits import Gate, GateKind
from redrive.domain.selectors import without_none
from redrive.errors import Forbidden, InvalidInput, NotFound
from redrive.ledger.limits import scope_names
from redrive.ledger.limits.stored_scopes import names_json
from redrive.ledger.queries import timeline
from redrive.ledger.queries.criteria import NO_DESTINATION, NO_DESTINATION_LABEL, DeadLetterFilter, DeliveryFilter
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import destinations, replay_plans
from redrive.ledger.tables.destinations import DestinationRow
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.tx import Tx, int_array
lazy from redrive.ledger.queries import search

MAX_LISTED: Final = 100
"""Maximum number of tenants, and of event types, that a replay plan records."""
_BATCH_SIZE: Final = 1000


# Tenants and event types


def resolve_tenants(actor: str, tenant: str | None = None) -> frozenset[str] | None:
    """Return the tenants that a call covers: ``tenant`` if it is set, or else the actor's. None means all."""
    if tenant is None or tenant is DEFAULT_TENANT:
        return tenants_of(actor)
    if isinstance(actor, Actor):
        actor.check_tenant(tenant)
    return frozenset({tenant})


def only_tenant(actor: str, tenant: str | None = None) -> str | None:
    """Return the one tenant that a call covers, or None for all. Raises :class:`InvalidInput` if it covers several."""
    tenant_scope = resolve_tenants(actor, tenant)
    if tenant_scope is not None and len(tenant_scope) != 1:
        raise InvalidInput(
            "tenant is required because you have access to several tenants",
            param="tenant",
            hint=f"one of: {', '.join(sorted(tenant_scope))}",
        )
    return None if tenant_scope is None else min(tenant_scope)


def resolve_owner(actor: str, tenant: str) -> str:
    """Return the tenant that owns a new object, which is ``tenant`` if it was passed.

    Otherwise it is ``default`` if the actor has access to that tenant, or else the actor's only tenant.
    """
    tenant_scope = resolve_tenants(actor, tenant)
    if tenant_scope is None or "default" in tenant_scope:
        return "default"
    return only_tenant(actor, tenant) or "default"


def event_type(actor: str, name: str) -> str:
    """Return an event type or pattern. Raises :class:`Forbidden` if it is outside the actor's event types."""
    patterns = event_types_of(actor)
    if (
        patterns is None
        or name in patterns
        or ("*" not in name and isinstance(actor, Actor) and actor.may_publish(name))
    ):
        return name
    raise Forbidden(f"{actor} may only access these event types: {', '.join(patterns)}", param="event_type")


# Deliveries and events


def resolve_delivery(tx: Tx, actor: str, delivery_id: str) -> int:
    """Resolve a delivery ID to its internal row number (``seq``), if the actor may access the delivery."""
    seq = timeline.resolve_seq(tx, delivery_id)
    if has_limited_scope(actor) and not visible_seqs_in_scope(tx, actor, None, [seq]):
        raise timeline.not_found_error(delivery_id)
    return seq


def resolve_deliveries(tx: Tx, actor: str, delivery_ids: Sequence[str], tenant: str | None = None) -> list[int]:
    """Resolve delivery IDs to distinct row numbers (seqs). With ``tenant``, all must belong to that tenant."""
    seqs = search.known_seqs(tx, delivery_ids)
    known_seqs = [seq for seq in seqs.values() if seq is not None]
    visible_seqs = (
        visible_seqs_in_scope(tx, actor, tenant, known_seqs)
        if tenant is not None or has_limited_scope(actor)
        else set(known_seqs)
    )
    for delivery_id, seq in seqs.items():
        if seq not in visible_seqs:
            raise timeline.not_found_error(delivery_id)
    return known_seqs


def visible_seqs_in_scope(tx: Tx, actor: str, tenant: str | None, seqs: Sequence[int]) -> set[int]:
    """Filter deliveries by scope. One that ledger retention has deleted has no known tenant, so it is left out."""
    prefer_index_scans(tx)
    tenant_scope, patterns = resolve_tenants(actor, tenant), event_types_of(actor)
    return {
        seq
        for batch in batched(seqs, _BATCH_SIZE)
        for seq, row_tenant, row_type in tx.rows(sql("delivery_owners"), (int_array(tx, batch),))
        if (tenant_scope is None or row_tenant in tenant_scope)
        and (patterns is None or can_access(actor, row_tenant, row_type))
    }


def resolve_event(tx: Tx, actor: str, event_id: str) -> bytes:
    """Resolve an ``evt_`` ID to its stored form."""
    raw = from_text("evt", event_id.strip())
    if not any(can_access(actor, *row) for row in tx.rows(sql("event_owner"), (raw,))):
        raise NotFound(f"no event {event_id} on this ledger", param="id", hint="see: redrive delivery list")
    return raw


def search_filters[Filters: (DeadLetterFilter, DeliveryFilter)](tx: Tx, actor: str, filters: Filters) -> Filters:
    """Confine the filters of a list or count to the actor's scope. An actor with several tenants must name one."""
    only_tenant(actor, filters.tenant)
    return restrict_filters(tx, actor, filters)


def resolve_filters[Filters: (DeadLetterFilter, DeliveryFilter)](tx: Tx, actor: str, filters: Filters) -> Filters:
    """Like :func:`search_filters`, for a user's filters, which may name a webhook destination."""
    if filters.destination:
        destination = destination_key(tx, actor, filters.destination, filters.tenant, filters.handler)
        filters = filters.replace(destination=destination)
    return search_filters(tx, actor, filters)


def restrict_filters[Filters: (DeadLetterFilter, DeliveryFilter)](tx: Tx, actor: str, filters: Filters) -> Filters:
    """Confine filters to the actor's scope, and check the delivery and replay IDs in them.

    If the actor has several tenants and the filters name none, the result still matches every tenant. Then check each
    match with :func:`~redrive.domain.actor.can_access`.
    """
    tenant_scope = resolve_tenants(actor, filters.tenant)
    tenant = min(tenant_scope) if tenant_scope is not None and len(tenant_scope) == 1 else None
    for name in (filters.event_type, *(filters.event_types or ())):
        if name is not None:
            event_type(actor, name)
    if filters.redrive is not None and not is_unrestricted_actor(actor):
        resolve_replay(tx, actor, filters.redrive)
    if isinstance(filters, DeadLetterFilter) and filters.deliveries and has_limited_scope(actor):
        resolve_deliveries(tx, actor, filters.deliveries, filters.tenant)
    patterns = event_types_of(actor) if filters.event_types is None else filters.event_types
    return filters.replace(**without_none(tenant=tenant, event_types=patterns))


def check_names(tx: Tx, actor: str, filters: DeadLetterFilter | DeliveryFilter) -> None:
    """Raise :class:`NotFound` if filters without a match have an unknown destination, handler or tenant.

    Restricted actors skip the check, which would reveal names outside their scope.
    """
    names = {"destination": filters.destination, "handler": filters.handler, "tenant": filters.tenant}
    if is_unrestricted_actor(actor) and (error := scope_names.unknown_name_error(tx, **names)):
        raise error


# Destinations


def visible_destinations(tx: Tx, actor: str, tenant: str | None = None) -> list[DestinationRow]:
    """List the destinations in scope, including removed ones, ordered by tenant and name."""
    tenant_scope = resolve_tenants(actor, tenant)
    names: Sequence[str | None] = [None] if tenant_scope is None else sorted(tenant_scope)
    return _filter_subscribers(tx, actor, [row for name in names for row in destinations.list_destinations(tx, name)])


def destinations_after(
    tx: Tx, actor: str, tenant: str | None, after: tuple[str, str], page_size: int
) -> Iterator[DestinationRow]:
    """Yield the rows of :func:`visible_destinations` that follow a tenant and name, reading pages on demand."""
    tenant_scope = resolve_tenants(actor, tenant)
    names: Sequence[str | None] = [None] if tenant_scope is None else sorted(tenant_scope)
    for name in names:
        for page in destinations.read_pages(tx, name, after, page_size):
            yield from _filter_subscribers(tx, actor, page)


def find_destination(tx: Tx, actor: str, name: str, tenant: str | None = None) -> DestinationRow | None:
    """Return the destination in scope with this ID, or else with this name. Return None if there is none.

    If ``tenant`` is None, a name is searched in all of the actor's tenants, and raises :class:`InvalidInput` if several
    use it. If it is ``DEFAULT_TENANT``, a name is searched only in the actor's only tenant, or else in ``default``.
    An internal destination is in scope only if all tenants are, and its name then takes precedence.
    """
    tenant_scope = resolve_tenants(actor, tenant)
    row = destinations.find(tx, name) if name.startswith("dst_") else None
    if row is None and tenant_scope is None:
        row = destinations.find_by_name(tx, NO_OWNER, name)
    if (
        row is not None
        and (tenant_scope is None or row.tenant in tenant_scope)
        and _filter_subscribers(tx, actor, [row])
    ):
        return row
    if tenant is DEFAULT_TENANT and (tenant_scope is None or len(tenant_scope) != 1):
        tenant_scope = frozenset({"default"}) & (tenant_scope or {"default"})
    rows = _filter_subscribers(tx, actor, destinations_named(tx, name, tenant_scope))
    if len(rows) > 1:
        owners = sorted(row.tenant for row in rows)
        raise InvalidInput(
            f"tenants {', '.join(owners[:10])}{' and others' * (len(owners) > 10)} each have a destination {name!r}",
            param="tenant",
            hint="use the destination's ID, or pass --tenant (Python: tenant=...)",
        )
    return rows[0] if rows else None


def find_internal(tx: Tx, name: str) -> DestinationRow | None:
    """Return the internal destination with this ID or name. Any actor may use it to select or publish its own jobs."""
    row = destinations.find(tx, name) if name.startswith("dst_") else None
    return row if row is not None and row.is_internal else destinations.find_by_name(tx, NO_OWNER, name)


def resolve_destination(tx: Tx, actor: str, name: str, tenant: str | None = None) -> DestinationRow:
    """Resolve a destination's ID or name like :func:`find_destination`, or raise :class:`NotFound`."""
    row = find_destination(tx, actor, name, tenant)
    if row is not None:
        return row
    tenant_scope = resolve_tenants(actor, tenant)
    searched_tenant = min(tenant_scope) if tenant_scope is not None and len(tenant_scope) == 1 else None
    if searched_tenant is None and tenant is DEFAULT_TENANT and not name.startswith("dst_"):
        searched_tenant = resolve_owner(actor, tenant)
    may_suggest = event_types_of(actor) is None and (searched_tenant is not None or tenant_scope is None)
    suggestion = (
        scope_names.suggest_name(tx, Gate(GateKind.DESTINATION, name), searched_tenant) if may_suggest else None
    )
    raise NotFound(
        f"there is no destination {name!r}"
        if searched_tenant is None
        else f"tenant {searched_tenant!r} has no destination {name!r}",
        param="name" if tenant is not None else "destination",
        hint=(f"did you mean {suggestion}? " if suggestion else "")
        + "to see all destinations, run: redrive destination list",
    )


def destination_key(tx: Tx, actor: str, name: str, tenant: str | None = None, handler: str | None = None) -> str:
    """Convert a filter's destination to its stored form: a webhook destination's ID, or a job destination's name.

    Tenants name their own webhook destinations. If such a name is also a job destination's, the filter must not
    silently match that tenant's webhooks instead of the jobs.
    """
    if name == NO_DESTINATION_LABEL:
        return NO_DESTINATION
    row = (find_destination(tx, actor, name, tenant) or find_internal(tx, name)) if name else None
    if row is None or row.destination_id == name or (row.is_internal and runs_user_code(handler or WEBHOOK)):
        return name
    # In a search across all tenants, a tenant's webhook destination may have the same name as a job destination.
    if resolve_tenants(actor, tenant) is None and row.tenant not in ("default", NO_OWNER) and handler != WEBHOOK:
        if not scope_names.is_known_name(tx, Gate(GateKind.DESTINATION, name)):
            return row.destination_id
        if handler is not None:
            return name
        raise InvalidInput(
            f"{name!r} is both a job destination and a webhook destination of tenant {row.tenant}",
            param="destination",
            hint="add --handler for the jobs, or --tenant for the webhooks",
        )
    return row.destination_id


def destinations_named(tx: Tx, name: str, tenant_scope: Collection[str] | None) -> list[DestinationRow]:
    """List the destinations with a name in some tenants, or in all, including removed ones."""
    if tenant_scope is None:
        return [DestinationRow._make(row) for row in tx.rows(sql("destinations_named"), (name,))]
    return [row for tenant in tenant_scope if (row := destinations.find_by_name(tx, tenant, name)) is not None]


def _filter_subscribers(tx: Tx, actor: str, rows: list[DestinationRow]) -> list[DestinationRow]:
    """Keep the destinations that subscribe to any of the actor's event types."""
    patterns = event_types_of(actor)
    if patterns is None or not rows:
        return rows
    allowed_filters = [EventFilter.parse(text) for text in patterns]
    overlaps: dict[str, bool] = {}
    for destination_id, text in tx.rows(sql("subscriptions"), (names_json(row.destination_id for row in rows),)):
        overlaps[destination_id] = overlaps.get(destination_id) or any(
            map(EventFilter.parse(text).overlaps, allowed_filters)
        )
    return [row for row in rows if overlaps.get(row.destination_id, True)]  # no subscriptions means all events


# Limit scopes


def resolve_limit_scope(tx: Tx, actor: str, scope: Gate) -> Gate:
    """Return a limit scope that the actor may control. Restricted actors control only their tenants' own scopes."""
    if scope.kind is GateKind.DESTINATION and has_limited_scope(actor):
        is_job_destination = is_unrestricted_actor(actor) and destinations.find(tx, scope.name) is None
        return (
            scope if is_job_destination else Gate(scope.kind, resolve_destination(tx, actor, scope.name).destination_id)
        )
    if scope.kind is GateKind.TENANT:
        resolve_tenants(actor, scope.subject)
    elif not is_unrestricted_actor(actor):
        raise Forbidden(f"{actor} cannot control {scope}, which all tenants share", param="gate")
    return scope


# Replays


def resolve_replay(tx: Tx, actor: str, replay_id: str, *, lock: bool = False) -> ReplayView:
    """Return a replay whose deliveries are all in scope. With ``lock``, lock it until the transaction ends."""
    view = replay_plans.lock_replay(tx, replay_id) if lock else replay_plans.get_replay(tx, replay_id)
    if not can_view_replay(actor, view):
        raise replay_plans.not_found_error(replay_id)
    return view


def can_view_replay(actor: str, view: ReplayView) -> bool:
    """Return whether every delivery of a replay is in the actor's scope."""
    return is_in_scope(actor, view.shown.get("tenants", ()), view.shown.get("event_types", ()))


def is_in_scope(actor: str, owners: Sequence[str], types: Sequence[str]) -> bool:
    """Return whether the tenants and event types that a preview lists are all in the actor's scope."""
    if not has_limited_scope(actor):
        return True
    is_truncated = (tenants_of(actor) is not None and len(owners) >= MAX_LISTED) or (
        event_types_of(actor) is not None and len(types) >= MAX_LISTED
    )
    if is_truncated or not owners:  # plans of early releases do not record their tenants
        return False
    return all(can_access(actor, tenant, name or None) for tenant in owners for name in types or [""])


def shares_replay(actor: str, view: ReplayView) -> bool:
    """Return whether a replay may include deliveries in the actor's scope, even if it includes others too."""
    owners, types = view.shown.get("tenants", ()), view.shown.get("event_types", [""])
    tenant_scope = tenants_of(actor)
    return (tenant_scope is None or len(owners) >= MAX_LISTED or not tenant_scope.isdisjoint(owners)) and (
        not isinstance(actor, Actor)
        or len(types) >= MAX_LISTED
        or any(actor.may_publish(name or None) for name in types)
    )
