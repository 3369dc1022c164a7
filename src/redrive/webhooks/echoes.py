"""Masks a request's credentials in its response, because error pages often echo the request."""

import html
import json
from base64 import b64decode
from collections.abc import Iterable
from contextlib import suppress
from typing import Final
from urllib.parse import quote

_MIN_MASKED_BYTES: Final = 5
"""Shorter values, such as a version number, would match ordinary text."""


def mask_echoes(text: bytes, credentials: Iterable[bytes]) -> bytes:
    """Replace credentials and their parts with ``***``, also where they are escaped for JSON, HTML or a URL."""
    parts = {part for value in credentials for part in _parts(value) if len(part) >= _MIN_MASKED_BYTES}
    for spelling in sorted({spelling for part in parts for spelling in _spellings(part)}, key=len, reverse=True):
        text = text.replace(spelling, b"***")
    return text


def _parts(value: bytes) -> list[bytes]:
    """Return a value, its token if it has a scheme such as ``Bearer``, and the user and password of ``Basic``."""
    scheme, _, token = value.rpartition(b" ")
    with suppress(ValueError):
        if scheme.lower() == b"basic":
            return [value, token, *b64decode(token).split(b":", 1)]
    return [value, token]


def _spellings(value: bytes) -> list[bytes]:
    if value.isalnum():
        return [value]
    text = value.decode("utf-8", "replace")
    as_json = json.dumps(text)[1:-1]
    escaped = (as_json, as_json.replace("/", r"\/"), html.escape(text), quote(value, safe=""))
    return [value, *(spelling.encode() for spelling in escaped)]
