"""Decodes JSON piece by piece, because a decoded document can need 20 times as much memory as its text."""

import itertools
import json
import re
from collections.abc import Callable, Iterator
from typing import Any, Final

from redrive.errors import InvalidInput
from redrive.tuning.doctor.entry import MAX_ENTRY_LENGTH, check_count

WINDOWS: Final = (4 << 10, 128 << 10, MAX_ENTRY_LENGTH)
"""Numbers of characters in which to look for a complete value. The last is the maximum size of one entry."""
_MAX_TOKEN_LENGTH: Final = len("-Infinity")
"""An error this close to the end of a window may be a token that the window cuts in two."""
_MAX_DEPTH: Final = 3
"""Maximum number of containers around the one that holds the entries."""
_GAP: Final = re.compile(r"[\s,:]*")
_DECODER: Final = json.JSONDecoder()


class TooLarge(ValueError):
    """The value does not end within the largest window."""


def decode(text: str, at: int) -> tuple[Any, int]:
    """Return the value at offset ``at`` and its end. Raises :class:`TooLarge`, or ValueError for invalid JSON.

    Tries ever larger slices of the text (``WINDOWS``), so that a huge value is never decoded in full.
    """
    for size in WINDOWS:
        try:
            value, length = _DECODER.raw_decode(text[at : at + size])
        except json.JSONDecodeError as exc:
            is_cut = exc.pos >= size - _MAX_TOKEN_LENGTH or exc.msg.startswith("Unterminated string")
            if not is_cut or at + size >= len(text):
                raise
        else:
            return value, at + length
    raise TooLarge


class JsonMembers:
    """Iterates over the members of an array or object that is too large to decode at once.

    An object's member is included if it is an object, or if ``holds_entries`` accepts its key. After the iteration,
    ``at`` is the offset of the container's end.
    """

    def __init__(self, text: str, at: int, holds_entries: Callable[[str], bool]) -> None:
        """Start at offset ``at`` of ``text``. ``holds_entries`` tells whether an object key may contain log entries."""
        self._text, self._holds_entries = text, holds_entries
        self.at = at

    def __iter__(self) -> Iterator[Any]:
        try:
            yield from self._iter_container(0)
        except InvalidInput:
            raise
        except TooLarge:
            raise self._error(f"an entry is larger than {WINDOWS[-1] >> 20} MiB") from None
        except ValueError, RecursionError:
            raise self._error("the JSON document is invalid or cut off") from None

    def _iter_container(self, depth: int) -> Iterator[Any]:
        """Yield the members of a JSON array or object that may hold log entries, descending into oversized ones."""
        closing_bracket = {"[": "]", "{": "}"}.get(self._peek())
        if closing_bracket is None or depth > _MAX_DEPTH:
            raise TooLarge
        self.at += 1
        for count in itertools.count():
            check_count(count)
            if self._peek() == closing_bracket:
                break
            may_hold_entries = (
                closing_bracket == "]" or self._holds_entries(str(self._read_value())) or self._peek() == "{"
            )
            try:
                value = self._read_value()
            except TooLarge:
                if not may_hold_entries:
                    raise
                yield from self._iter_container(depth + 1)
            else:
                if may_hold_entries:
                    yield value
        self.at += 1

    def _peek(self) -> str:
        """Skip separators and return the next character."""
        if gap := _GAP.match(self._text, self.at):
            self.at = gap.end()
        return self._text[self.at : self.at + 1]

    def _read_value(self) -> Any:
        self._peek()
        value, self.at = decode(self._text, self.at)
        return value

    def _error(self, message: str) -> InvalidInput:
        line = self._text.count("\n", 0, self.at) + 1
        return InvalidInput(f"line {line}: {message}", param="from", hint="export one entry per line (JSON Lines)")
