"""Queue depth limits on SQLite, checked after the insert while a savepoint can still roll it back."""

from collections.abc import Iterable, Iterator
from itertools import chain
from typing import NamedTuple

from redrive.domain import identity
from redrive.domain.delivery import DepthLimitRejection, HoldReason, NewDelivery
from redrive.domain.envelope import CURRENT_VERSION
from redrive.domain.handlers import WEBHOOK
from redrive.domain.limits import Gate, GateKind, WhenFull
from redrive.domain.pools import handler_names
from redrive.errors import TooMuchWaiting
from redrive.ledger.lifecycle.transitions import record_transition
from redrive.ledger.limits import admission
from redrive.ledger.sqlite.statements import sql
from redrive.ledger.tables import destinations, pools
from redrive.ledger.tx import Tx


class _Queue(NamedTuple):
    """The queue that a limit applies to: a tenant, a handler, or one handler, destination and tenant together."""

    gate: Gate
    handler: str = ""
    tenant: str = ""


def admit(tx: Tx, now: int, made: Iterable[tuple[NewDelivery, int]]) -> DepthLimitRejection | None:
    """Check one call's new ``(delivery, seq)`` pairs against the queue depth limits.

    Return a refusal if a limit rejects the call. The caller must then roll back and call :func:`count_refused`.
    Otherwise, flag the deliveries that exceed a limit and return None.
    """
    if not tx.rows(sql("ceilings"))[0][0]:
        return None
    items_by_queue: dict[_Queue, list[tuple[NewDelivery, int]]] = {}
    limits: dict[Gate, tuple[int, int] | None] = {}
    for item, seq in made:
        for queue in _queues(tx, item):
            if queue.gate not in limits:
                template = queue.gate.template if queue.gate.kind is GateKind.TENANT else None
                rows = tx.rows(sql("ceiling"), (int(queue.gate.kind), queue.gate.name, template and template.name))
                limits[queue.gate] = (rows[0][0], rows[0][1]) if rows else None
            if limits[queue.gate] is not None:
                items_by_queue.setdefault(queue, []).append((item, seq))
    over_limit: list[tuple[int, str]] = []
    for queue, new_items in sorted(items_by_queue.items(), key=lambda pair: (-pair[0].gate.kind, pair[0].gate.name)):
        max_waiting, when_full = limits[queue.gate]  # type: ignore[misc]
        needed = len(new_items)
        waiting_before = _waiting(tx, queue, new_items[0][0], max_waiting + needed + 1) - needed
        if waiting_before + needed <= max_waiting:
            continue
        if when_full == WhenFull.REFUSE:
            return _build_refusal(tx, now, queue, max_waiting, waiting_before, needed)
        scope_name = _display_name(tx, queue.gate)
        for index, (_, seq) in enumerate(new_items):
            if waiting_before + index >= max_waiting:
                over_limit.append(
                    (seq, admission.flag_reason(queue.gate, scope_name, max_waiting, waiting_before + index))
                )
    for seq, reason in sorted(over_limit):
        record_transition(tx, now, seq, admission.OVER_CEILING, 0, 0, reason=reason)
    if over_limit:
        tx.run(sql("rejection_count"), (admission.OVER_CEILING, len(over_limit)))
    return None


def count_refused(tx: Tx, path: str) -> None:
    """Count an enqueue that a queue depth limit rejected, unless ``path`` shows it used the caller's transaction."""
    if path != admission.CALLERS_PATH:
        tx.run(sql("rejection_count"), (TooMuchWaiting.code, 1))


def _queues(tx: Tx, item: NewDelivery) -> Iterator[_Queue]:
    """Yield the tenant, destination and handler queues whose depth limits can apply to a new delivery."""
    yield _Queue(Gate(GateKind.DESTINATION, item.destination), item.handler, item.tenant)
    if item.hold == HoldReason.DESTINATION_DISABLED and tx.rows(sql("is_customer_endpoint"), (item.destination,))[0][0]:
        return
    yield _Queue(Gate(GateKind.TENANT, item.tenant), tenant=item.tenant)
    yield from (_Queue(Gate(GateKind.HANDLER, name), name) for name in handler_names(item.handler, item.pool))


def _waiting(tx: Tx, queue: _Queue, item: NewDelivery, limit: int) -> int:
    """Count the waiting deliveries of ``item``'s tenant, handler or destination (``queue``), stopping at ``limit``.

    The index uses numeric IDs: a route is a handler version, a share is a tenant, and a flow is a route's queue for one
    destination and tenant.
    """
    kind = queue.gate.kind
    versions = admission.versions_of(item.envelope_version)
    share = identity.compute_share_id(item.tenant)
    pool_routes = () if kind is GateKind.TENANT else pools.pool_route_ids(tx, queue.handler)
    queries: Iterable[tuple[str, tuple[int, ...]]]
    if kind is GateKind.TENANT:
        queries = (("waiting_share", (route, share)) for (route,) in tx.rows(sql("waiting_routes")))
        queries = chain(queries, _webhooks_aside(tx, item.tenant))
    elif kind is GateKind.HANDLER:
        routes = (*(identity.compute_route_id(queue.handler, version) for version in versions), *pool_routes)
        queries = (("waiting_route", (route,)) for route in routes)
        if item.handler == WEBHOOK:
            queries = chain(queries, _webhooks_aside(tx, None))
    else:
        # Deliveries enqueued before 0.3.0 have share 0.
        queries = chain.from_iterable(
            (
                (
                    "waiting_flow",
                    (route, share_id, identity.compute_flow_id(item.handler, version, item.destination, item.tenant)),
                )
                for share_id in (share, 0)
            )
            for version in versions
            for route in (identity.compute_route_id(item.handler, version), *pool_routes)
        )
    total = 0
    for name, params in queries:
        total += tx.rows(sql(name), (*params, limit - total))[0][0]
        if total >= limit:
            break
    return total


def _webhooks_aside(tx: Tx, tenant: str | None) -> Iterator[tuple[str, tuple[int, ...]]]:
    """Yield the queries that count the delayed and held webhooks of one tenant, or of all if ``tenant`` is None.

    None of the queries reads an event that is held for a customer's disabled endpoint.
    """
    yield "waiting_webhooks_aside", (0, 2**63 - 1) if tenant is None else (identity.compute_share_id(tenant),) * 2
    for destination, owner in tx.rows(sql("staff_disabled"), (tenant,)):
        yield "waiting_disabled", (identity.compute_flow_id(WEBHOOK, CURRENT_VERSION, destination, owner),)


def _build_refusal(tx: Tx, now: int, queue: _Queue, max_waiting: int, waiting: int, needed: int) -> DepthLimitRejection:
    """Describe an enqueue rejected by a queue depth limit, with the queue's recent throughput and pauses.

    ``queue.gate`` is the tenant, destination or handler whose limit was hit. It has ``waiting`` deliveries, and the
    enqueue would add ``needed`` more.
    """
    gate = queue.gate
    destination = gate.name if gate.kind is GateKind.DESTINATION else ""
    blocked_until = tx.rows(sql("closed_until"), (now, queue.handler, destination, queue.tenant))[0][0]
    tenant = None if gate.kind is GateKind.HANDLER else queue.tenant
    recent_attempts, since = tx.rows(sql("room"), (tenant, now - admission.WINDOW_US, now))[0]
    scope_name = _display_name(tx, gate)
    return admission.describe_rejection(
        gate, scope_name, max_waiting, waiting, needed, now, blocked_until or 0, recent_attempts, now - (since or now)
    )


def _display_name(tx: Tx, gate: Gate) -> str:
    """Return the display name of a limit scope, resolving a destination ID to its name."""
    row = destinations.find(tx, gate.name) if gate.kind is GateKind.DESTINATION else None
    return gate.name if row is None else row.name
