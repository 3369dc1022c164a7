"""Decoding and parsing of TOML files."""

from __future__ import annotations

from tomllib import loads
from typing import Any

from redrive.domain.text import as_utf8
from redrive.errors import InvalidInput


def decode_toml(content: bytes, filename: str) -> str:
    """Decode UTF-8, or UTF-16 or UTF-32 with a byte-order mark. Raises :class:`InvalidInput` with the line number."""
    try:
        return as_utf8(content).decode()
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise InvalidInput(f"{filename} is not UTF-8 (at line {line})", hint="save it again as UTF-8") from None


def parse_toml(text: str, filename: str, example: str = 'lease = "30s"') -> dict[str, Any]:
    """Parse a document. Raises :class:`InvalidInput` with the line number, and ``example`` of a valid line."""
    try:
        return loads(text)
    except (ValueError, RecursionError) as error:  # also a huge integer, or deep nesting
        hint = f"check that line for stray or invisible characters, and for missing quotes, as in {example}"
        raise InvalidInput(f"{filename} is not valid TOML: {error}", hint=hint) from None
