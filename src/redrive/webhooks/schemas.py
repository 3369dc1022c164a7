"""Optional JSON Schemas per event type and version. A payload that fails validation is never sent.

A schema follows the draft that its ``$schema`` declares, or else Draft 2020-12.

``format`` is only an annotation. References must resolve within the schema; nothing
is fetched.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Self

from redrive.domain.delivery import EventToInsert
from redrive.domain.etags import etag_of
from redrive.domain.values import check_event_type
from redrive.errors import PayloadInvalid
lazy from redrive.webhooks.schema import CompiledSchema


@dataclass(frozen=True, slots=True)
class EventSchema:
    """The JSON Schema against which an event type's payloads are validated before sending."""

    event_type: str
    schema: Any
    etag: str
    version: int | None = None

    @classmethod
    def of(cls, event_type: str, schema: object, version: int | None) -> Self:
        """Build the record of a schema. None stands for a missing schema."""
        return cls(event_type, schema, etag_of(schema), version)

    def sort_key(self) -> str:
        """Return the cursor of a page that ends with this schema."""
        return self.event_type if self.version is None else f"{self.event_type} {self.version:05}"


def schema_name(event_type: str, version: int | None) -> str:
    """Name an event type or one of its versions, for messages and the audit log."""
    return event_type if version is None else f"{event_type} version {version}"


class Schemas:
    """The compiled schemas, by event type and version.

    A version without a schema of its own is checked against its type's schema, if there is one.
    """

    def __init__(self) -> None:
        self._compiled: dict[tuple[str, int | None], CompiledSchema] = {}

    def register(
        self, event_type: str, schema: Mapping[str, Any] | bool | str | bytes, version: int | None = None
    ) -> None:
        """Compile a schema, given as a value or JSON text, for an event type or version. Replaces any previous one.

        Raises :class:`InvalidInput` if it is not valid in its draft, has an external or unresolvable reference or
        an invalid pattern, or recurses infinitely.
        """
        name = check_event_type(event_type)
        self._compiled[name, version] = CompiledSchema(schema)

    def check(self, event_type: str, body: bytes, version: int | None = None) -> str | None:
        """Return None if the payload is valid or has no schema, otherwise a description of the error. Never raises.

        The description has a path of limited length and the failed keyword, such as ``$.items[3].price: minimum``. It
        never includes payload values, and property names that are not in the schema appear as ``*``. Invalid JSON and
        duplicate keys give ``$: not JSON``.
        """
        compiled = self._compiled.get((event_type, version)) or self._compiled.get((event_type, None))
        return None if compiled is None else compiled.check(body)

    def refuse_invalid(self, events: Iterable[EventToInsert]) -> None:
        """Raise :class:`PayloadInvalid` for the first event whose payload does not match its schema."""
        for event in events:
            error_location = self.check(event.event_type, event.payload, event.version)
            if error_location is not None:
                name = schema_name(event.event_type, event.version)
                raise PayloadInvalid(
                    f"the payload does not match the schema of {name}, at {error_location}", param="payload"
                )
