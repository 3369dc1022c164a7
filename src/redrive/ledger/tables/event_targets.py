"""The lookup of the destination that a publish names."""

from collections.abc import Sequence

from redrive.domain.delivery import EventToInsert
from redrive.errors import NotFound
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx


def resolve_destinations(tx: Tx, events: Sequence[EventToInsert]) -> list[EventToInsert]:
    """Replace each event's destination with its ID. Raises :class:`NotFound` unless its tenant may use it."""
    targets = dict.fromkeys((event.tenant, event.destination) for event in events)
    ids = {(tenant, name): None if name is None else _destination_id(tx, tenant, name) for tenant, name in targets}
    return [event._replace(destination=ids[event.tenant, event.destination]) for event in events]


def unknown_destination_error(tenant: str, name: str) -> NotFound:
    """Build the error for publishing to a destination that the tenant does not have."""
    return NotFound(
        f"tenant {tenant!r} has no destination {name!r}",
        param="destination",
        hint="nothing was published; pass the name or ID of an internal destination, or of one of that tenant's",
    )


def _destination_id(tx: Tx, tenant: str, name: str) -> str:
    ((destination_id,),) = tx.rows(sql("destination_resolve"), (tenant, name))
    if destination_id is None:
        raise unknown_destination_error(tenant, name)
    return str(destination_id)
