"""What is due and not begun: for long, or because no worker can. Nobody may be told meanwhile that all is well."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from redrive.insight.reasons import Reason, of_delivery
from redrive.ledger.limits.gate_names import Names
from redrive.ledger.records import Record
from redrive.ledger.statements import sql
from redrive.ledger.stats import fleet, load
from redrive.ledger.stats.load import What
from redrive.ledger.tx import Tx

LONG_US: Final = 300_000_000
"""What is due for longer waits for long. The alert ``RedriveOldestDueTooOld`` takes the same time."""


@dataclass(frozen=True, slots=True)
class Stuck(Record):
    """The delivery that has been due for the longest time, and what is in its way."""

    delivery: str
    since_at: int
    reason: Reason
    """The most decisive one."""


def stuck(tx: Tx, now: int, tenant: str | None = None) -> Stuck | None:
    """What has been due for longest, if that is long. Of very many that are live, those are looked at whose age ends
    first.
    """
    found = load.live(tx, now, tenant=tenant)
    oldest = min((found[what] for what in (What.DUE, What.SOLO) if what in found), key=lambda one: one.at, default=None)
    if oldest is None or now - oldest.at < LONG_US:
        return None
    view, reasons = of_delivery(tx, now, oldest.seq, Names(tx))
    return Stuck(view.id, oldest.at, reasons[0])


def unserved(tx: Tx, now: int) -> tuple[str, ...]:
    """Handlers that work waits for, and no running worker has."""
    served = {route for worker in fleet.workers(tx, now) if not worker.stale for route in worker.routes}
    waiting = [tx.rows(sql("route_name"), row)[0] for row in tx.rows(sql("routes_waiting"), (load.ROUTES,))]
    return tuple(dict.fromkeys(handler for handler, version in waiting if (handler, version) not in served))
