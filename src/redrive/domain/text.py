"""Decoding of text files that have a byte-order mark, such as UTF-16 files saved on Windows."""

from __future__ import annotations

import codecs
import re
from collections.abc import Collection
from itertools import islice
from typing import Final

_MARKS: Final = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # check first: this mark starts with the UTF-16 mark
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)

_UNPRINTABLE: Final = re.compile("[\x00-\x1f\x7f-\x9f\u2028\u2029\u202a-\u202e\u2066-\u2069\ud800-\udfff]")
_MAX_NAMES: Final = 10


def as_utf8(data: bytes) -> bytes:
    """Convert text with a byte-order mark to plain UTF-8. Return it unchanged if it has no mark or fails to decode."""
    for mark, encoding in _MARKS:
        if data.startswith(mark):
            body = data[len(mark) :]
            try:
                return body if encoding == "utf-8" else body.decode(encoding).encode()
            except UnicodeError:
                return data
    return data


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
