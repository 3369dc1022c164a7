"""Find waiting deliveries that may already have taken effect and will be sent again once unblocked."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from redrive.domain import identity
from redrive.domain.delivery import HoldReason
from redrive.domain.envelope import CURRENT
from redrive.domain.gates import Gate, GateKind
from redrive.domain.handlers import WEBHOOK
from redrive.ledger.limits.admission import versions_of
from redrive.ledger.limits.credentials import sharing
from redrive.ledger.queries.ambiguity import verdicts
from redrive.ledger.records import Count
from redrive.ledger.statements import sql, steady
from redrive.ledger.stats import load
from redrive.ledger.tables import destinations
from redrive.ledger.tx import Tx

LOOKED: Final = 3_000
"""Maximum number of deliveries whose attempts are examined."""
SEARCHED: Final = 50_000
"""Number of deliveries scanned for the ``ambiguous`` flag or a 5xx status if there are more than :data:`LOOKED`."""
_MAX_INT64: Final = 2**63 - 1


class FlowRange(NamedTuple):
    """An inclusive index range over one handler version's queues, by tenant (``share``) and queue (``flow``)."""

    route: int
    first_share: int = 0
    first_flow: int = 0
    last_share: int = _MAX_INT64
    last_flow: int = _MAX_INT64


def flows(
    tx: Tx, *, tenant: str | None = None, destination: str | None = None, handler: str | None = None
) -> list[FlowRange] | None:
    """Return the index ranges that hold the waiting deliveries of a tenant, webhook destination or handler.

    A filter of None matches everything.

    Returns None for a job destination, because its flows do not form a known index range.
    """
    share_range = (0, _MAX_INT64) if tenant is None else (identity.share_of(tenant),) * 2
    if destination is not None:
        registered = destinations.find(tx, destination)
        if registered is None:
            return None
        if tenant not in (None, registered.tenant) or handler not in (None, WEBHOOK):
            return []
        return list(_destination_flows(registered.tenant, destination))
    if handler is not None:
        routes = sorted(identity.route_of(handler, version) for version in versions_of(CURRENT))
    else:
        routes = load.routes(tx)
    return [FlowRange(route, share_range[0], 0, share_range[1], _MAX_INT64) for route in routes]


def _destination_flows(tenant: str, destination: str) -> Iterator[FlowRange]:
    share = identity.share_of(tenant)
    for version in versions_of(CURRENT):
        flow = identity.flow_of(WEBHOOK, version, destination, tenant)
        yield FlowRange(identity.route_of(WEBHOOK, version), share, flow, share, flow)


def tried(
    tx: Tx, chosen: Sequence[FlowRange], holds: HoldReason | None = HoldReason.OPERATOR
) -> tuple[list[int], bool]:
    """Return the sequence numbers of deliveries awaiting a retry in these index ranges, and whether more may exist.

    Deliveries with a hold value of ``holds`` or higher are excluded. If there are too many, only those with the
    ``ambiguous`` flag or a 5xx status are returned. The flag alone is not sufficient, because neither a late outcome
    nor a 500 response sets it.

    The claim index separates retries from first attempts, so a backlog of new work adds no cost.
    """
    steady(tx)
    max_hold = len(HoldReason) if holds is None else int(holds)
    rows = list[tuple[int, int]]()
    for flow_range in chosen:
        rows += tx.rows(sql("why_attempted"), (*flow_range, max_hold, LOOKED + 1 - len(rows)))
        if len(rows) > LOOKED:
            break
    else:
        return [seq for seq, is_match in rows if is_match], False
    marked_seqs = list[int]()
    for flow_range in chosen:
        if len(marked_seqs) < LOOKED:
            params = (*flow_range, max_hold, SEARCHED // len(chosen) + 1, LOOKED - len(marked_seqs))
            marked_seqs += (seq for (seq,) in tx.rows(sql("why_marked"), params))
    return marked_seqs, True


def in_doubt(tx: Tx, seqs: Sequence[int]) -> list[int]:
    """Return the seqs of the given deliveries whose outcome is ambiguous."""
    return [seq for seq, judgement in verdicts(tx, seqs).items() if judgement.ambiguous]


def behind(tx: Tx, gate: Gate) -> Count | None:
    """Count a scope's waiting deliveries that may have taken effect, excluding those held by an operator.

    Returns None if the count cannot be determined.
    """
    more_destinations = False
    if gate.kind is GateKind.CREDENTIAL:
        destination_ids, more_destinations = sharing(tx, gate.name)
        flow_ranges = [
            flow for destination_id in destination_ids for flow in flows(tx, destination=destination_id) or ()
        ]
    else:
        scope_flows = flows(tx, **({} if gate.kind is GateKind.ALL else {gate.kind.label: gate.name}))
        if scope_flows is None:
            return None
        flow_ranges = scope_flows
    seqs, truncated = tried(tx, flow_ranges)
    return Count(len(in_doubt(tx, seqs)), truncated or more_destinations)
