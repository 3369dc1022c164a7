"""Values that JSON lacks and that have a standard text form: UUIDs, decimals, dates and times."""

from __future__ import annotations

from datetime import date, time
from decimal import Decimal
from uuid import UUID

from redrive.domain.payload import MAX_DEPTH


def as_text(value: object) -> str:
    """Return a value's text form, or raise ``TypeError`` if it has none."""
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, UUID | Decimal):
        return str(value)
    raise TypeError(f"{type(value).__name__} cannot be stored as JSON")


def with_text_values(value: object, parents: tuple[object, ...] = ()) -> object:
    """Return a copy of a payload with such values as strings. Anything invalid is left for the encoder to report."""
    if isinstance(value, date | time | UUID | Decimal):
        return as_text(value)
    if (
        not isinstance(value, dict | list | tuple)
        or any(value is parent for parent in parents)
        or len(parents) > MAX_DEPTH
    ):
        return value
    parents = (*parents, value)
    if isinstance(value, dict):
        return {key: with_text_values(item, parents) for key, item in value.items()}
    return [with_text_values(item, parents) for item in value]
