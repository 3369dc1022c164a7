"""Find waiting deliveries that may already have taken effect and will be sent again once unblocked."""

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from redrive.domain import identity
from redrive.domain.delivery import HoldReason
from redrive.domain.envelope import CURRENT_VERSION
from redrive.domain.handlers import WEBHOOK
from redrive.domain.limits import Gate, GateKind
from redrive.ledger.limits.admission import versions_of
from redrive.ledger.limits.credentials import destinations_sharing
from redrive.ledger.queries.ambiguity import assess_effects
from redrive.ledger.records import Count
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.stats import load
from redrive.ledger.tables import destinations
from redrive.ledger.tables.pools import pool_route_ids
from redrive.ledger.tx import Tx

MAX_EXAMINED: Final = 3_000
"""Maximum number of deliveries whose attempts are examined."""
MAX_SCANNED: Final = 50_000
"""Number of deliveries scanned for the ``ambiguous`` flag or a 5xx status if there are more than :data:`MAX_EXAMINED`.
"""
_MAX_INT64: Final = 2**63 - 1


class FlowRange(NamedTuple):
    """An inclusive index range over one handler version's queues, by tenant (``share``) and queue (``flow``)."""

    route: int
    first_share: int = 0
    first_flow: int = 0
    last_share: int = _MAX_INT64
    last_flow: int = _MAX_INT64


def find_flow_ranges(
    tx: Tx, *, tenant: str | None = None, destination: str | None = None, handler: str | None = None
) -> list[FlowRange] | None:
    """Return the index ranges that hold the waiting deliveries of a tenant, webhook destination or handler.

    The index is ordered by hashed IDs of the handler version (route), tenant (share) and queue (flow). A filter of None
    matches everything. Returns None for a job or internal destination, whose queues form no known range.
    """
    share_range = (0, _MAX_INT64) if tenant is None else (identity.compute_share_id(tenant),) * 2
    if destination is not None:
        registered = destinations.find(tx, destination)
        if registered is None or registered.is_internal:
            return None
        if tenant not in (None, registered.tenant) or handler not in (None, WEBHOOK):
            return []
        return list(_destination_flows(registered.tenant, destination))
    if handler is not None:
        default_routes = {identity.compute_route_id(handler, version) for version in versions_of(CURRENT_VERSION)}
        routes = sorted(default_routes | pool_route_ids(tx, handler))
    else:
        routes = load.waiting_routes(tx)
    return [FlowRange(route, share_range[0], 0, share_range[1], _MAX_INT64) for route in routes]


def _destination_flows(tenant: str, destination: str) -> Iterator[FlowRange]:
    """Yield the index range of a webhook destination's queue (``flow``) for each payload version."""
    share = identity.compute_share_id(tenant)
    for version in versions_of(CURRENT_VERSION):
        flow = identity.compute_flow_id(WEBHOOK, version, destination, tenant)
        yield FlowRange(identity.compute_route_id(WEBHOOK, version), share, flow, share, flow)


def retrying_seqs(
    tx: Tx, chosen: Sequence[FlowRange], holds: HoldReason | None = HoldReason.OPERATOR
) -> tuple[list[int], bool]:
    """Return the sequence numbers of deliveries awaiting a retry in these index ranges, and whether more may exist.

    Deliveries that are held for the reason ``holds``, or a higher-numbered one, are excluded. Above ``MAX_EXAMINED``
    candidates, only those most likely to have taken effect are returned: the ones with the ``ambiguous`` flag or a 5xx
    status. The flag alone is not sufficient, because neither a late outcome nor a 500 response sets it.

    The index separates retries from first attempts, so a backlog of new work adds no cost.
    """
    prefer_index_scans(tx)
    max_hold = len(HoldReason) if holds is None else int(holds)
    rows = list[tuple[int, int]]()
    for flow_range in chosen:
        rows += tx.rows(sql("why_attempted"), (*flow_range, max_hold, MAX_EXAMINED + 1 - len(rows)))
        if len(rows) > MAX_EXAMINED:
            break
    else:
        return [seq for seq, is_match in rows if is_match], False
    marked_seqs = list[int]()
    for flow_range in chosen:
        if len(marked_seqs) < MAX_EXAMINED:
            params = (*flow_range, max_hold, MAX_SCANNED // len(chosen) + 1, MAX_EXAMINED - len(marked_seqs))
            marked_seqs += (seq for (seq,) in tx.rows(sql("why_marked"), params))
    return marked_seqs, True


def in_doubt(tx: Tx, seqs: Sequence[int]) -> list[int]:
    """Return the seqs of the given deliveries whose outcome is ambiguous."""
    return [seq for seq, judgement in assess_effects(tx, seqs).items() if judgement.ambiguous]


def count_in_scope(tx: Tx, scope: Gate) -> Count | None:
    """Count a scope's waiting deliveries that may have taken effect, excluding those held by an operator.

    Deliveries that only got plain 503 responses are not counted. Returns None if the count cannot be determined.
    """
    more_destinations = False
    if scope.kind is GateKind.CREDENTIAL:
        destination_ids, more_destinations = destinations_sharing(tx, scope.name)
        flow_ranges = [
            flow
            for destination_id in destination_ids
            for flow in find_flow_ranges(tx, destination=destination_id) or ()
        ]
    else:
        scope_flows = find_flow_ranges(tx, **({} if scope.kind is GateKind.ALL else {scope.kind.label: scope.name}))
        if scope_flows is None:
            return None
        flow_ranges = scope_flows
    seqs, truncated = retrying_seqs(tx, flow_ranges)
    count = sum(assessment.needs_warning for assessment in assess_effects(tx, seqs).values())
    return Count(count, truncated or more_destinations)
