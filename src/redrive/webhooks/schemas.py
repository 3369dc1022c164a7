"""Optional JSON Schemas per event type. A payload that fails validation is never sent.

Schemas use Draft 2020-12, in which ``format`` is only an annotation. References must resolve within the schema; nothing
is fetched.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from redrive.domain.delivery import EventToInsert
from redrive.domain.payload import MAX_LOCATION as MAX_LOCATION
from redrive.domain.payload import MAX_SCHEMA_BYTES as MAX_SCHEMA_BYTES
from redrive.domain.values import check_event_type
from redrive.errors import PayloadInvalid

if TYPE_CHECKING:
    from redrive.webhooks.schema import CompiledSchema


class Schemas:
    """The compiled schemas, by event type. An event type without one is not checked."""

    def __init__(self) -> None:
        self._compiled: dict[str, CompiledSchema] = {}

    def register(self, event_type: str, schema: Mapping[str, Any] | bool | str | bytes) -> None:
        """Compile a schema, given as a value or JSON text, for an event type. Replaces any previous schema.

        Raises :class:`InvalidInput` if it is not a Draft 2020-12 schema, has an external or unresolvable reference or
        an invalid pattern, or recurses infinitely.
        """
        from redrive.webhooks.schema import CompiledSchema

        name = check_event_type(event_type)
        self._compiled[name] = CompiledSchema(schema)

    def __contains__(self, event_type: object) -> bool:
        return event_type in self._compiled

    def check(self, event_type: str, body: bytes) -> str | None:
        """Return None if the payload is valid or has no schema, otherwise a description of the error. Never raises.

        The description has a path of limited length and the failed keyword, such as ``$.items[3].price: minimum``. It
        never includes payload values, and property names that are not in the schema appear as ``*``. Invalid JSON and
        duplicate keys give ``$: not JSON``.
        """
        compiled = self._compiled.get(event_type)
        return None if compiled is None else compiled.check(body)

    def refuse_invalid(self, events: Iterable[EventToInsert]) -> None:
        """Raise :class:`PayloadInvalid` for the first event whose payload does not match its schema."""
        for event in events:
            error_location = self.check(event.event_type, event.payload)
            if error_location is not None:
                raise PayloadInvalid(
                    f"the payload does not match the schema of {event.event_type}, at {error_location}", param="payload"
                )
