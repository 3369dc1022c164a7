"""What waits and may have taken effect already: it is sent again as soon as nothing keeps it back."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from redrive.domain import identity
from redrive.domain.delivery import Hold
from redrive.domain.effect import Verdict
from redrive.domain.envelope import CURRENT
from redrive.domain.gates import Gate, GateKind
from redrive.domain.handlers import WEBHOOK
from redrive.ledger.limits.admission import versions_of
from redrive.ledger.limits.credentials import sharing
from redrive.ledger.queries.ambiguity import verdicts
from redrive.ledger.records import Count
from redrive.ledger.statements import sql, steady
from redrive.ledger.stats import load
from redrive.ledger.tables import destinations as registry
from redrive.ledger.tx import Tx

LOOKED: Final = 3_000
"""Deliveries of which it is looked at what their attempts showed."""
SEARCHED: Final = 50_000
"""Where more than that wait after an attempt: so many are searched for those that bear the mark of a doubt, or were
answered with a 5xx.
"""
_LAST: Final = 2**63 - 1


class Flows(NamedTuple):
    """The flows of one route from one to another, as claims have them in their order."""

    route: int
    first_share: int = 0
    first_flow: int = 0
    last_share: int = _LAST
    last_flow: int = _LAST


def flows(
    tx: Tx, *, tenant: str | None = None, destination: str | None = None, handler: str | None = None
) -> list[Flows] | None:
    """Those of a tenant, a registered destination or a handler; None is any. None for a destination of a handler's own:
    that is no part of a flow's place in line.
    """
    share = (0, _LAST) if tenant is None else (identity.share_of(tenant),) * 2
    if destination is not None:
        registered = registry.find(tx, destination)
        if registered is None:
            return None
        if tenant not in (None, registered.tenant) or handler not in (None, WEBHOOK):
            return []
        return list(_towards(registered.tenant, destination))
    if handler is not None:
        routes = sorted(identity.route_of(handler, version) for version in versions_of(CURRENT))
    else:
        routes = load.routes(tx)
    return [Flows(route, share[0], 0, share[1], _LAST) for route in routes]


def _towards(tenant: str, destination: str) -> Iterator[Flows]:
    share = identity.share_of(tenant)
    for version in versions_of(CURRENT):
        flow = identity.flow_of(WEBHOOK, version, destination, tenant)
        yield Flows(identity.route_of(WEBHOOK, version), share, flow, share, flow)


def tried(tx: Tx, chosen: Sequence[Flows], holds: Hold | None = Hold.OPERATOR) -> tuple[list[int], bool]:
    """What waits in these flows after an attempt, by its seqs, but for what is held by ``holds`` or more; and whether
    there may be more. Of very many, those that bear the mark of a doubt, or were answered with a 5xx: the mark alone is
    not enough, since an attempt that was recorded late leaves none, and neither does an answer 500.

    Claims have an index in which retries stand apart from new work: so it costs the same however much of that waits.
    """
    steady(tx)
    most = len(Hold) if holds is None else int(holds)
    rows = list[tuple[int, int]]()
    for one in chosen:
        rows += tx.rows(sql("why_attempted"), (*one, most, LOOKED + 1 - len(rows)))
        if len(rows) > LOOKED:
            break
    else:
        return [seq for seq, wanted in rows if wanted], False
    marked = list[int]()
    for one in chosen:
        if len(marked) < LOOKED:
            values = (*one, most, SEARCHED // len(chosen) + 1, LOOKED - len(marked))
            marked += (seq for (seq,) in tx.rows(sql("why_marked"), values))
    return marked, True


def in_doubt(tx: Tx, seqs: Sequence[int]) -> list[int]:
    """Of deliveries, those that may have taken effect."""
    return [seq for seq, (_, verdict) in verdicts(tx, seqs).items() if verdict is Verdict.IN_DOUBT]


def behind(tx: Tx, gate: Gate) -> Count | None:
    """How many of those that wait behind a gate may have taken effect, but for those that an operator holds. None: that
    is not known.
    """
    others = False
    if gate.kind is GateKind.CREDENTIAL:
        named, others = sharing(tx, gate.name)
        chosen = [flow for one in named for flow in flows(tx, destination=one) or ()]
    else:
        known = flows(tx, **({} if gate.kind is GateKind.ALL else {gate.kind.label: gate.name}))
        if known is None:
            return None
        chosen = known
    found, more = tried(tx, chosen)
    return Count(len(in_doubt(tx, found)), more or others)
