"""Conversion between the names that operators type and limit scopes."""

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
    """The scopes that a name resolves to."""

    gates: tuple[Gate, ...]
    """The best match, optionally followed by a scope stored under the literal name."""
    seen: tuple[bool, ...]
    """For each scope, whether the ledger has any record of it."""
    near: str | None
    """A similar known name to suggest if no scope is known."""
    other: bool
    """Whether a webhook destination and a job destination share this name."""


class Naming:
    """Resolve and display scope names. Methods block; in a coroutine, call them with ``asyncio.to_thread``."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    def meant(self, gate: Gate, *, tenant: str | None = None, as_is: bool = False) -> Meant:
        """Resolve a scope name entered by a user.

        Args:
            gate: Scope with the name as entered.
            tenant: Tenant that owns the destination.
            as_is: Treat the name as a job destination, without looking up webhook destinations.

        Raises:
            InvalidInput: Several tenants have a destination with this name.
            NotFound: ``tenant`` has no destination with this name.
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
        """Return an error, with a suggestion, if the filters contain an unknown name. Use after an empty search."""
        wanted = {name: getattr(filters, name) for name in ("destination", "handler", "tenant")}
        return self._ledger.read_sync(lambda tx: names.unknown(tx, **wanted))

    def labels(self) -> dict[str, str]:
        """Map destination IDs to unique display names, such as ``acme`` or ``acme of tenant one``."""
        return self._ledger.read_sync(names.labels)

    def destinations(self, actor: str = "library") -> dict[str, tuple[str, str]]:
        """Map destination IDs to (tenant, name) for destinations within the actor's tenants and event types."""
        rows, wanted = self._ledger.read_sync(lambda tx: (registry.listed(tx, None), _wanted(tx, actor)))
        own = tenants_of(actor)
        return {
            row.destination_id: (row.tenant, row.name)
            for row in rows
            if (own is None or row.tenant in own) and wanted(row.destination_id)
        }


def _wanted(tx: Tx, actor: str) -> Callable[[str], bool]:
    """Return a function that tests whether a destination subscribes to any of the actor's event types."""
    if not isinstance(actor, Actor) or actor.event_types is None:
        return lambda destination: True
    own = [EventFilter.parse(text) for text in actor.event_types]
    known: dict[str, bool] = {}
    for destination, text in tx.rows(sql("subscriptions")):
        known[destination] = known.get(destination, False) or any(map(EventFilter.parse(text).overlaps, own))
    return lambda destination: known.get(destination, True)  # no subscriptions means all events
