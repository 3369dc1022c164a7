"""What a fleet did lately: service by tenant and how fair it was, contention for gates, and how much of them is used.

Workers write their figures minute by minute. Everything is bounded.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from redrive.domain import fairness
from redrive.domain.gates import GateKind, Rate
from redrive.domain.identity import share_of
from redrive.domain.ports import LIVE_US
from redrive.domain.units import MINUTE
from redrive.ledger.limits import gates
from redrive.ledger.limits.gates import GateView
from redrive.ledger.records import Record
from redrive.ledger.statements import sql, steady
from redrive.ledger.stats.load import ROUTES, WINDOW_US, WORKERS, closed
from redrive.ledger.tx import Tx

_TENANTS: Final = 20_000
_JUDGED: Final = 500
"""Waiting tenants whose gates are looked up."""


@dataclass(frozen=True, slots=True)
class TenantFigure(Record):
    """What one tenant was given in the window. Dwell is the time from due to reserved."""

    tenant: str
    weight: int
    served: int
    per_second: float
    dwell_us: int
    """On average."""
    dwell_max_us: int


@dataclass(frozen=True, slots=True)
class GateFigure(Record):
    """How much of a limit is in use."""

    kind: str
    name: str
    rate: str | None
    tokens: int | None
    """Attempts that may start now, of ``burst``."""
    burst: int | None
    per_second: float | None
    """Attempts started, over the window: of everything, and of tenants."""
    rate_used: float | None
    """The share of the rate that those are. None: not measured there; ``tokens`` says how it stands now."""
    concurrency: int | None
    in_use: int
    places_used: float | None


@dataclass(frozen=True, slots=True)
class Figures(Record):
    """What the fleet did in a window."""

    now_at: int
    since_at: int
    window_us: int
    tenants: tuple[TenantFigure, ...]
    """Those served, by how long they waited, the longest first."""
    jain: float | None
    """Jain's index of served / weight over the tenants that had work: those served, and those that waited for the
    whole of the last minute and got nothing though no gate kept them back. None: there were none."""
    jain_waiting: float | None
    """The same over the tenants that have something due now that no gate keeps back: only among those is less served
    less than was wanted. None: fewer than two."""
    waiting_tenants: int
    kept_back_tenants: int
    """Tenants whose next delivery a gate keeps back."""
    served: int
    dwell_us: int | None
    dwell_max_us: int | None
    claims: int
    empty_share: float | None
    """The share of claims that brought nothing."""
    lock_wait_us: float | None
    """How long a claim waited for gates that other claims held, on average."""
    attempts: int
    attempt_us: int | None
    workers: int
    slots: int
    slots_used: float | None
    """The share of the slots' time that was busy, of the workers that there were and for as long as they were there."""
    gates: tuple[GateFigure, ...]


def figures(tx: Tx, now: int, window_us: int = WINDOW_US) -> Figures:
    """What the fleet did in the last ``window_us`` microseconds, to whole minutes at its beginning."""
    steady(tx)
    since = now - window_us
    since -= since % MINUTE
    lasted = now - since
    listed = gates.every(tx, now)
    weights = {view.name: view.weight for view in listed if view.kind == GateKind.TENANT.label}
    tenants = [
        TenantFigure(name, weights.get(name, 1), served, round(served * 1e6 / lasted, 4), dwell // max(served, 1), most)
        for name, served, dwell, most in tx.rows(sql("figures_tenants"), (since, _TENANTS))
    ]
    tenants.sort(key=lambda figure: (-figure.dwell_us, figure.tenant))
    given = {figure.tenant: figure.served / figure.weight for figure in tenants}
    waiting, starved, kept = _waiting_tenants(tx, now, given, gated=bool(listed))
    served = sum(figure.served for figure in tenants)
    dwell = sum(figure.dwell_us * figure.served for figure in tenants)
    claims, empty, lock_wait, attempts, busy = tx.rows(sql("figures_work"), (since,))[0]
    fleet = [slots for _, slots in tx.rows(sql("figures_fleet"), (now - LIVE_US, WORKERS))]
    there = tx.rows(sql("figures_slots"), (since, now, now - LIVE_US))[0][0]
    return Figures(
        now_at=now,
        since_at=since,
        window_us=lasted,
        tenants=tuple(tenants),
        jain=_rounded(fairness.jain([*given.values(), *[0.0] * starved])),
        jain_waiting=_rounded(fairness.jain(waiting)) if len(waiting) > 1 else None,
        waiting_tenants=len(waiting),
        kept_back_tenants=kept,
        served=served,
        dwell_us=dwell // served if served else None,
        dwell_max_us=max((figure.dwell_max_us for figure in tenants), default=None),
        claims=claims,
        empty_share=_rounded(empty / claims) if claims else None,
        lock_wait_us=round(lock_wait / claims, 1) if claims else None,
        attempts=attempts,
        attempt_us=busy // attempts if attempts else None,
        workers=len(fleet),
        slots=sum(fleet),
        slots_used=_rounded(min(1.0, busy / max(there, 1))) if fleet or there else None,
        gates=tuple(_gate(view, given, served, lasted) for view in listed if view.rate or view.concurrency),
    )


def _waiting_tenants(tx: Tx, now: int, given: Mapping[str, float], *, gated: bool) -> tuple[list[float], int, int]:
    """What each tenant was given that waits and may go; how many of them starve; how many a gate keeps back."""
    by_share = {share_of(name): amount for name, amount in given.items()}
    firsts: dict[int, tuple[int, int]] = {}
    for (route,) in tx.rows(sql("routes_waiting"), (ROUTES,)):
        for lane in range(3):
            for share, seq, due_at in tx.rows(sql("figures_shares"), (route, lane, _TENANTS)):
                if share and due_at <= now:
                    firsts[share] = min(firsts.get(share, (due_at, seq)), (due_at, seq))
    waiting, starved, kept = [], 0, 0
    for looked, (share, (due_at, seq)) in enumerate(firsts.items()):
        if gated and looked < _JUDGED and _kept_back(tx, now, seq):
            kept += 1
            continue
        waiting.append(by_share.get(share, 0.0))
        starved += share not in by_share and due_at <= now - MINUTE
    return waiting, starved, kept


def _kept_back(tx: Tx, now: int, seq: int) -> bool:
    _, handler, tenant, _, destination, *_ = tx.rows(sql("show"), (seq,))[0]
    return any(closed(view, now) for view in gates.over(tx, now, handler, destination, tenant))


def _gate(view: GateView, given: Mapping[str, float], served: int, lasted: int) -> GateFigure:
    rate = None if view.rate is None else Rate.parse(view.rate)
    started: float | None = None
    if view.kind == GateKind.ALL.label:
        started = float(served)
    elif view.kind == GateKind.TENANT.label:
        started = given.get(view.name, 0.0) * view.weight
    second = None if started is None else started * 1e6 / lasted
    used = None
    if rate is not None and second is not None:
        used = second / rate.per_second
    return GateFigure(
        kind=view.kind,
        name=view.name,
        rate=view.rate,
        tokens=view.tokens,
        burst=view.burst,
        per_second=_rounded(second),
        rate_used=_rounded(used),
        concurrency=view.concurrency,
        in_use=view.in_use,
        places_used=None if view.concurrency is None else _rounded(view.in_use / view.concurrency),
    )


def _rounded(value: float | None) -> float | None:
    return None if value is None else round(value, 4)
