"""Parsing of payload, file and duration arguments, and shell completion of names."""

import errno
import re
import sys
import time
from datetime import datetime, timedelta
from pathlib import Path
from typing import Final

from redrive.domain.text import strip_bom
from redrive.domain.values import duration_us
from redrive.errors import InvalidInput, PayloadTooLarge
from redrive.ledger import times
lazy from redrive.cli.session import CliSession
lazy from redrive.runtime.internals import AppInternals
lazy from redrive.webhooks.publish import is_json_type

_JSON_START: Final = re.compile(
    rb"""\s*(?:[\[{"0-9]|[+-]\s*(?:[0-9]|Inf)|(?:true|false|null|none|undefined|nan|infinity)\s*\Z)""", re.IGNORECASE
)

_TOO_LARGE_HINT: Final = "raise max_payload, or send a reference to the data"


def read_file(name: str, param: str, limit: int | None = None) -> bytes:
    """Read a file, or stdin for ``-``.

    Reads at most ``limit + 1`` bytes, so that the caller can detect oversized input. Raises :class:`InvalidInput` if
    the file cannot be read.
    """
    size = -1 if limit is None else limit + 1
    try:
        if name != "-":
            with Path(name).open("rb") as file:
                return file.read(size)
        if sys.stdin is None:  # closed by the caller (``<&-``)
            raise OSError(errno.EBADF, "it is closed")
        return sys.stdin.buffer.read(size)
    except OSError as exc:
        display_name = "stdin" if name == "-" else Path(name)
        raise InvalidInput(f"{display_name} cannot be read: {exc.strerror or exc}", param=param) from None


def read_payload(text: str, limit: int, param: str = "payload", hint: str | None = _TOO_LARGE_HINT) -> bytes:
    """Return the unmodified bytes of a payload argument: ``-`` for stdin, ``@PATH`` for a file, or literal text.

    Raises :class:`PayloadTooLarge` with ``hint`` as soon as the input exceeds ``limit`` bytes.
    """
    if text == "-" or text.startswith("@"):
        body = read_file(text.removeprefix("@"), param, limit)
    else:
        # Python decodes invalid UTF-8 arguments to surrogates. Restore the bytes for JSON validation to reject.
        try:
            body = text.encode("utf-8", "surrogateescape")
        except UnicodeEncodeError:
            raise InvalidInput(
                f"the {param} contains a lone surrogate, which is not valid Unicode", param=param
            ) from None
    if len(body) > limit:
        raise PayloadTooLarge(f"the {param} exceeds the limit of {limit} bytes", param=param, hint=hint)
    return body


def read_event(text: str, limit: int, content_type: str) -> bytes:
    """Read an event's payload like :func:`read_payload`.

    JSON loses its UTF-8 byte-order mark (RFC 8259, 8.1). Other content types are left unchanged.
    """
    body = read_payload(text, limit)
    return strip_bom(body) if is_json_type(content_type) else body


def looks_like_json(body: bytes) -> bool:
    """Guess whether an invalid body was meant as JSON: it is blank, starts like JSON or is a literal such as NaN."""
    return not body.strip() or _JSON_START.match(body) is not None


def read_instant(text: str, param: str) -> datetime:
    """Parse a time, which may be relative to this host's clock."""
    return times.read_instant(text, param, now=time.time_ns() // 1000)


def read_seconds(text: str, param: str) -> float:
    """Parse a duration and return it in seconds."""
    return timedelta(microseconds=duration_us(text, param)).total_seconds()


def complete_destination(incomplete: str) -> list[str]:
    """Complete a destination name. Returns an empty list if the configured ledger cannot be read."""
    return [name for name in _completion_names("destinations") if name.startswith(incomplete)]


def complete_handler(incomplete: str) -> list[str]:
    """Complete a handler name from the configured application."""
    return [name for name in _completion_names("handlers") if name.startswith(incomplete)]


def _completion_names(kind: str) -> list[str]:
    session = CliSession({})
    try:
        if kind == "handlers":
            return sorted(AppInternals(session.app(handlers=True)).job_handlers)
        return sorted({destination.name for destination in session.backend().destinations.list()})
    except Exception:
        return []  # Shell completion cannot display errors.
    finally:
        session.close()
