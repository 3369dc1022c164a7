"""Fallback parser that extracts the status from response heads that llhttp rejects.

Conflicting or malformed headers make the body's length ambiguous, but the status still gives the outcome of the
request. The response therefore counts, and its connection is not reused.

RFC 9112 permits each leniency: a bare LF ends a line (2.2), any whitespace separates the parts of the status line (4),
whitespace before a colon is removed (5.1), a folded line continues its field (5.2), and 1xx, 204 and 304 responses have
no body (6.3).
"""

import re
from typing import Final, NamedTuple

MAX_INTERIM: Final = 16
"""1xx responses tolerated before a final one."""
_STATUS_LINE: Final = re.compile(rb"HTTP/1\.[0-9][ \t]+([0-9]{3})(?![^ \t\r])")
_HEAD_END: Final = re.compile(rb"\n\r?\n")


class LenientHead(NamedTuple):
    """A final response head. ``size`` is the number of bytes before the body, including 1xx responses."""

    status: int
    headers: tuple[tuple[bytes, bytes], ...]
    size: int


class InvalidHead(Exception):
    """The data is not the start of an HTTP/1 response. ``code`` gives the reason."""

    def __init__(self, code: str) -> None:
        super().__init__(code)
        self.code = code


def parse_lenient_head(data: bytes) -> LenientHead | None:
    """Parse the final response head in ``data``, or return None if it is incomplete. Raises :class:`InvalidHead`."""
    start = 0
    for _ in range(MAX_INTERIM + 1):
        start = len(data) - len(data[start:].lstrip(b"\r\n"))
        line, newline, _ = data[start : start + 256].partition(b"\n")
        if not line.startswith(b"HTTP/1.") and not b"HTTP/1.".startswith(line):
            raise InvalidHead("not_http_1")
        match = _STATUS_LINE.match(line)
        if match is None:
            if newline or len(line) == 256:
                raise InvalidHead("status_line")
            return None
        status = int(match[1])
        if not 100 <= status <= 599:
            raise InvalidHead("status")
        if status == 101:
            raise InvalidHead("upgrade")
        end = _HEAD_END.search(data, start)
        if end is None:
            return None
        if status >= 200:
            return LenientHead(status, _parse_fields(data[start : end.start()]), end.end())
        start = end.end()
    raise InvalidHead("interim_limit")


def _parse_fields(head: bytes) -> tuple[tuple[bytes, bytes], ...]:
    """Parse the header fields of a head without its final line ending, skipping lines that have no name."""
    headers: list[tuple[bytes, bytes]] = []
    for line in head.split(b"\n")[1:]:
        name, colon, value = line.partition(b":")
        if line[:1] in (b" ", b"\t"):
            if headers:
                headers[-1] = (headers[-1][0], headers[-1][1] + b" " + line.strip())
        elif colon and name.strip():
            headers.append((name.strip().lower(), value.strip()))
    return tuple(headers)
