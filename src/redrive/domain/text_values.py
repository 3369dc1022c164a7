"""Values that JSON lacks and that have a standard text form: UUIDs, decimals, dates and times."""

from collections.abc import Callable, Mapping, MutableSequence, Set
from datetime import date, time
from decimal import Decimal
from enum import Enum
from uuid import UUID

from redrive.domain.payload import MAX_DEPTH, canonical_json
from redrive.domain.payload_size import SizeLimit, min_json_size

_SCALARS = frozenset((str, int, float, bool, type(None)))

DumpObject = Callable[[object, SizeLimit], object]
"""Returns an object's JSON form, or the object itself if it has none."""


def as_text(value: object) -> str:
    """Return a value's text form, or raise ``TypeError`` if it has none."""
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, UUID | Decimal):
        return str(value)
    raise TypeError(f"{type(value).__name__} cannot be stored as JSON")


def with_text_values(value: object, limit: SizeLimit, dump_object: DumpObject | None) -> object:
    """Return a copy of a payload with such values as strings. Anything invalid is left for the encoder to report.

    Enums become their values, and sets become sorted lists. ``dump_object`` converts the values of other types.
    The caller has checked ``value`` against ``limit``, but such an object's size is known only after its conversion.
    """
    dumped_size = 0

    def dump(member: object) -> object:
        nonlocal dumped_size
        if dump_object is None:
            return member
        json_form = dump_object(member, limit)
        dumped_size += min_json_size(json_form, limit.max_bytes)
        limit.check(dumped_size, is_exact=False)
        return json_form

    return _converted(value, (), dump)


def _converted(value: object, parents: tuple[object, ...], dump: Callable[[object], object]) -> object:
    if isinstance(value, Enum):
        value = value.value
    if value is None or isinstance(value, str | int | float):
        return value
    if isinstance(value, date | time | UUID | Decimal):
        return as_text(value)
    if isinstance(value, bytearray) or not isinstance(value, Mapping | MutableSequence | tuple | Set):
        return dump(value)
    if any(value is parent for parent in parents) or len(parents) > MAX_DEPTH:
        return value

    def convert(member: object) -> object:
        return member if type(member) in _SCALARS else _converted(member, (*parents, value), dump)

    if isinstance(value, Mapping):
        members = {_key_text(convert(key), key): convert(item) for key, item in value.items()}
        return members if len(members) == len(value) else value  # keys such as 1 and "1" must not merge
    items = [convert(item) for item in value]
    # A set's order varies by process, so a duplicate would look like a conflict.
    return sorted(items, key=repr) if isinstance(value, Set) else items


def _key_text(json_form: object, key: object) -> object:
    """Return a dictionary key as text, or unchanged if it has no text form."""
    if isinstance(json_form, int | float):
        return canonical_json(json_form).decode()
    return json_form if isinstance(json_form, str) else key
