"""Size limits that can refuse a value before it is converted to JSON.

Conversion can need hundreds of times the size of its result in memory. A small value can also have a huge JSON form,
because JSON repeats an object for each reference to it.
"""

from collections.abc import Callable, Iterable, Mapping, MutableSequence, Set
from functools import lru_cache
from itertools import chain
from typing import Any, Final, NamedTuple

from redrive.errors import PayloadTooLarge

MAX_PAYLOAD_LIMIT: Final = 256 * 2**20
"""The highest ``max_payload_bytes`` that an application can set."""
_MAX_MEASURED_DEPTH: Final = 100
"""Deeper than any valid payload, and well within the recursion limit."""
_COLLECTIONS: Final = (list, tuple, Set, MutableSequence, range)

type FieldReader = Callable[[Any], Mapping[Any, Any] | None]
"""Returns the fields of an object that is stored as a JSON object, or None for any other value."""


class SizeLimit(NamedTuple):
    """A maximum size, with the wording of its error."""

    max_bytes: int
    subject: str = "payload"
    param: str = "payload"
    hint: str | None = "raise max_payload_bytes, or pass a reference to the data"

    def check(self, size: int, *, is_exact: bool = True) -> None:
        """Raise :class:`PayloadTooLarge` if a size, or a lower bound of it, exceeds the limit."""
        if size > self.max_bytes:
            amount = size if is_exact else f"at least {size}"
            message = f"the {self.subject} is {amount} bytes, the limit is {self.max_bytes}"
            raise PayloadTooLarge(message, param=self.param, hint=self.hint)

    def check_value(self, value: object) -> None:
        """Raise :class:`PayloadTooLarge` if a value's JSON form cannot fit, without building that form."""
        self.check(min_json_size(value, self.max_bytes), is_exact=False)


LARGEST_PAYLOAD: Final = SizeLimit(MAX_PAYLOAD_LIMIT, hint="pass a reference to the data")
"""For code that does not know the application's limit."""
LARGEST_DOCUMENT: Final = LARGEST_PAYLOAD._replace(max_bytes=2 * MAX_PAYLOAD_LIMIT)
"""Leaves room for the largest payload in an API request."""


@lru_cache(maxsize=16)
def payload_limit(max_payload_bytes: int) -> SizeLimit:
    """Return the limit that an application's ``max_payload_bytes`` sets."""
    return SizeLimit(max_payload_bytes)


def min_json_size(value: object, stop_after: int, fields_of: FieldReader | None = None) -> int:
    """Return a lower bound of the bytes in a value's JSON form. Counting stops once the bound exceeds ``stop_after``.

    Each container is read once, however many references it has. Invalid values are left for the encoder to report.
    """
    return 1 + _size_after_first_byte(value, stop_after, fields_of, {}, 0)


def _size_after_first_byte(
    value: Any, stop_after: int, fields_of: FieldReader | None, measured: dict[int, tuple[int, object]], depth: int
) -> int:
    if isinstance(value, (str, bytes, bytearray)):
        return len(value)
    if isinstance(value, int):
        return value.bit_length() >> 3
    if value is None or isinstance(value, float) or depth > _MAX_MEASURED_DEPTH:
        return 0
    if id(value) in measured:
        return measured[id(value)][0]
    members: Iterable[object]
    if isinstance(value, (dict, Mapping)):
        size, members = 4 * len(value), chain(value, value.values())
    elif isinstance(value, _COLLECTIONS):
        size, members = 2 * len(value), value  # each member has a first byte, and a comma or bracket after it
    elif fields_of is not None and (fields := fields_of(value)) is not None:
        size, members = 4 * len(fields), fields.values()
    else:
        return 0
    measured[id(value)] = (0, value)  # ends a cycle. Keeping the value prevents the reuse of its ID
    for member in members:
        if size > stop_after:
            break
        size += _size_after_first_byte(member, stop_after, fields_of, measured, depth + 1)
    measured[id(value)] = (size, value)
    return size
