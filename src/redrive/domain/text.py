"""Decodes text files, and formats text for people."""

import codecs
import re
from collections.abc import Collection
from itertools import islice
from typing import Final

from redrive.errors import InvalidInput

WIDE_MARKS: Final = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE, codecs.BOM_UTF32_BE)
"""The byte-order marks of UTF-16 and UTF-32. That of UTF-32-LE starts with that of UTF-16-LE."""
_UNPRINTABLE: Final = re.compile("[\x00-\x1f\x7f-\x9f\u2028\u2029\u202a-\u202e\u2066-\u2069\ud800-\udfff]")
_MAX_NAMES: Final = 10


def decode_text(data: bytes, name: str, param: str | None = None) -> str:
    """Decode UTF-8, with or without a byte-order mark. Raises :class:`InvalidInput` with ``name`` and the line."""
    try:
        if not is_wide_text(data):
            return data.decode("utf-8-sig")
        problem = "it looks like UTF-16 or UTF-32"
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        problem = f"line {line} has the byte 0x{error.object[error.start]:02X}"
    raise InvalidInput(f"{name} is not UTF-8: {problem}", param=param, hint="save it again as UTF-8")


def is_wide_text(data: bytes) -> bool:
    """Return whether text starts like UTF-16 or UTF-32. Without a byte-order mark, it can also be valid UTF-8."""
    return data.startswith(WIDE_MARKS) or (len(data) > 1 and data[:2].count(0) == 1)


def strip_bom(data: bytes) -> bytes:
    """Remove the UTF-8 byte-order mark that Windows programs write."""
    return data.removeprefix(codecs.BOM_UTF8)


def escape_controls(text: object) -> str:
    """Escape control characters and bidirectional overrides, so that untrusted text is safe on a terminal."""
    return _UNPRINTABLE.sub(lambda match: match[0].encode("unicode_escape").decode("ascii"), str(text))


def indent_escaped(text: str) -> str:
    """Escape and indent each line, so that none looks like a log record."""
    return "\n".join(f"  {escape_controls(line)}" for line in text.split("\n"))


def plural(count: int, noun: str) -> str:
    """Format a count with its noun: ``1 delivery``, ``2 deliveries``, ``2 replays``."""
    if count == 1:
        return f"1 {noun}"
    return f"{count:,} {noun[:-1]}ies" if re.search("[^aeiou]y$", noun) else f"{count:,} {noun}s"


def tenants_text(tenants: Collection[str]) -> str:
    """Name the tenants that an action affects, for its preview: ``tenants: acme, zenith``. Lists at most ten."""
    return _names_text("tenant", tenants)


def event_types_text(event_types: Collection[str]) -> str:
    """Name event types like :func:`tenants_text`. Jobs have an empty type, and give an empty string."""
    names = list(filter(None, event_types))
    return _names_text("event type", names) if names else ""


def _names_text(noun: str, names: Collection[str]) -> str:
    listed = ", ".join(islice(names, _MAX_NAMES))
    return f"{noun}{'s' * (len(names) != 1)}: {listed}{' and others' * (len(names) > _MAX_NAMES)}"
