"""Optional JSON Schemas per event type: an invalid payload never leaves.

JSON Schema Draft 2020-12. References resolve inside the schema itself and nowhere else: nothing is ever
fetched. ``format`` is an annotation, as the draft has it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from redrive.domain.delivery import NewEvent
from redrive.domain.payload import MAX_LOCATION as MAX_LOCATION
from redrive.domain.payload import MAX_SCHEMA_BYTES as MAX_SCHEMA_BYTES
from redrive.domain.values import check_event_type
from redrive.errors import PayloadInvalid

if TYPE_CHECKING:
    from redrive.webhooks.schema import Schema


class Schemas:
    """The compiled schemas, by event type. An event type without one is not checked."""

    def __init__(self) -> None:
        self._compiled: dict[str, Schema] = {}

    def register(self, event_type: str, schema: Mapping[str, Any] | bool | str | bytes) -> None:
        """Compile a schema (a value, or its JSON text) for an event type, replacing an earlier one.

        Raises :class:`InvalidInput` for something that is not a Draft 2020-12 schema, a reference that leads
        outside or nowhere, a pattern that is not a regular expression, or a recursion without end.
        """
        from redrive.webhooks.schema import Schema

        name = check_event_type(event_type)
        self._compiled[name] = Schema(schema)

    def __contains__(self, event_type: object) -> bool:
        return event_type in self._compiled

    def check(self, event_type: str, body: bytes) -> str | None:
        """None if the payload is what its schema allows or has no schema; else where it is not, and why.

        For example ``$.items[3].price: minimum``: a bounded path and the keyword that failed, never a value.
        Names of properties are shown where the schema itself names them, others as ``*``. A payload that
        is not strict JSON, or that has a key twice, fails as ``$: not JSON``. Never raises.
        """
        compiled = self._compiled.get(event_type)
        return None if compiled is None else compiled.check(body)

    def refuse_invalid(self, events: Iterable[NewEvent]) -> None:
        """Raises :class:`PayloadInvalid` for the first event whose payload its schema does not allow."""
        for event in events:
            where = self.check(event.event_type, event.payload)
            if where is not None:
                raise PayloadInvalid(
                    f"the payload is not what the schema of {event.event_type} allows, at {where}", param="payload"
                )
