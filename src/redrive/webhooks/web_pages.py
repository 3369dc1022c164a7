"""Recognises an HTML document by the start of a response's body."""

from __future__ import annotations

import codecs
import re
import zlib
from typing import Final

from redrive.webhooks.observation import Response

_PREAMBLE: Final = r"(?:[\s\ufeff]|<!--.*?-->|<\?xml[^>]*>)*+"
_DOCUMENT: Final = re.compile(
    _PREAMBLE + r"<(?:!doctype\s*html|html|head|body|meta|title)[\s>]", re.IGNORECASE | re.DOTALL
)
_UNDECIDED: Final = re.compile(_PREAMBLE + r"(?:<!--.*|<[^>]*)?", re.DOTALL)
"""Matches a body that ends before its first tag does."""
_HTML_TYPES: Final = (b"text/html", b"application/xhtml+xml")
_MAX_BYTES: Final = 64 * 1024
_SHORT_BODY_BYTES: Final = 64
_GZIP_OR_ZLIB: Final = 32 + zlib.MAX_WBITS


def is_web_page(response: Response) -> bool:
    """Return whether a response is an HTML document. Never raises.

    Frameworks label any text as HTML, so the content type decides only if the start of a long body cannot be read.
    """
    if not response.body and not response.truncated:
        return False
    text = _read_start(response)
    if text is not None and not (response.truncated and _UNDECIDED.fullmatch(text)):
        return _DOCUMENT.match(text) is not None
    content_type = (response.header(b"content-type") or b"").strip().lower()
    return content_type.startswith(_HTML_TYPES) and not _is_short(response)


def _read_start(response: Response) -> str | None:
    """Return the start of the body, or None if its compression is not supported."""
    body = response.body[:_MAX_BYTES]
    # Requests accept only uncompressed responses, but a server may ignore that.
    if (response.header(b"content-encoding") or b"").strip().lower() not in (b"", b"identity"):
        try:
            body = zlib.decompressobj(_GZIP_OR_ZLIB).decompress(body, _MAX_BYTES)
        except zlib.error:
            return None
    return body.decode("utf-16" if body.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8", "replace")


def _is_short(response: Response) -> bool:
    if not response.truncated:
        return len(response.body) <= _SHORT_BODY_BYTES
    length = (response.header(b"content-length") or b"").strip()
    return length.isdigit() and float(length) <= _SHORT_BODY_BYTES
