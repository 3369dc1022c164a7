"""From the names that operators give to the gates that they mean, and back."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from redrive.domain.actor import Actor, tenants_of
from redrive.domain.event_filter import EventFilter
from redrive.domain.gates import Gate, GateKind
from redrive.errors import NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.limits import gate_names as names
from redrive.ledger.queries.criteria import DeadFilter, DeliveryFilter
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations as registry
from redrive.ledger.tx import Tx


@dataclass(frozen=True, slots=True)
class Meant:
    """What a name may mean."""

    gates: tuple[Gate, ...]
    """The first is the one that is meant. Something may stand at the second too, stored under the bare name."""
    seen: tuple[bool, ...]
    """Of each gate whether anything is known of what it stands over."""
    near: str | None
    """Where nothing is known of any: a known name that is nearly this one."""
    other: bool
    """Whether a registered destination and one that handlers call their own have this name."""


class Naming:
    """Methods block; from a coroutine use ``to_thread``."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    def meant(self, gate: Gate, *, tenant: str | None = None, as_is: bool = False) -> Meant:
        """What a gate as somebody names it may mean; ``tenant`` says whose destination.

        ``as_is``: what handlers call a destination of their own, and no registered one. Raises
        :class:`~redrive.errors.InvalidInput` for a destination's name that several tenants have, and
        :class:`~redrive.errors.NotFound` for one that ``tenant`` does not have.
        """

        def query(tx: Tx) -> Meant:
            gates, other = [gate], False
            if gate.kind is GateKind.DESTINATION and as_is:
                other = any(row.name == gate.name for row in registry.listed(tx, None))
            elif gate.kind is GateKind.DESTINATION:
                gates = names.destination(tx, gate.name, tenant)
            seen = tuple(names.seen(tx, one) for one in gates)
            return Meant(tuple(gates), seen, None if any(seen) else names.near(tx, gate), other or any(seen[1:]))

        return self._ledger.read_sync(query)

    def unknown(self, filters: DeadFilter | DeliveryFilter) -> NotFound | None:
        """For a search that found nothing: a name in it that nothing is known by, and which may have been meant."""
        wanted = {name: getattr(filters, name) for name in ("destination", "handler", "tenant")}
        return self._ledger.read_sync(lambda tx: names.unknown(tx, **wanted))

    def labels(self) -> dict[str, str]:
        """Names of destination gates as people tell them apart: ``acme``, or ``acme of tenant one``."""
        return self._ledger.read_sync(names.labels)

    def destinations(self, actor: str = "library") -> dict[str, tuple[str, str]]:
        """``dst_`` IDs to tenant and name, of those that work may go to which an actor may see."""
        rows, wanted = self._ledger.read_sync(lambda tx: (registry.listed(tx, None), _wanted(tx, actor)))
        own = tenants_of(actor)
        return {
            row.destination_id: (row.tenant, row.name)
            for row in rows
            if (own is None or row.tenant in own) and wanted(row.destination_id)
        }


def _wanted(tx: Tx, actor: str) -> Callable[[str], bool]:
    """Whether a destination subscribes to anything that is of the actor's event types."""
    if not isinstance(actor, Actor) or actor.event_types is None:
        return lambda destination: True
    own = [EventFilter.parse(text) for text in actor.event_types]
    known: dict[str, bool] = {}
    for destination, text in tx.rows(sql("subscriptions")):
        known[destination] = known.get(destination, False) or any(map(EventFilter.parse(text).overlaps, own))
    return lambda destination: known.get(destination, True)  # one without subscriptions takes every event
