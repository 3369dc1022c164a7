"""Protections that the console and the portal share: response headers, cookies and bounded forms.

Requires the ``redrive[console]`` extra. The CSRF check is :func:`redrive.access.resolver.is_same_origin`.
"""

import base64
import json
import zlib
from collections.abc import Mapping, Sequence
from typing import Any, Final
from urllib.parse import parse_qsl, quote

from starlette.datastructures import MutableHeaders
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Message, Send

from redrive.errors import InvalidInput, PayloadTooLarge

MAX_FORM_BYTES: Final = 65_536


def with_security_headers(send: Send, image_origin: str | None = None, frame_ancestors: Sequence[str] = ()) -> Send:
    """Wrap ``send`` to add the security headers that a response does not set itself.

    Pages may load images from ``image_origin``, and nothing else from another origin. Only the sources in
    ``frame_ancestors`` may show them in a frame.
    """
    image_sources = "'self' data:" if image_origin is None else f"'self' data: {image_origin}"
    ancestors = " ".join(frame_ancestors) or "'none'"
    defaults = {
        "content-security-policy": "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; "
        f"img-src {image_sources}; form-action 'self'; base-uri 'none'; frame-ancestors {ancestors}",
        "x-content-type-options": "nosniff",
        "referrer-policy": "same-origin",
        "cache-control": "no-store",
    }

    async def send_with_headers(message: Message) -> None:
        if message["type"] == "http.response.start":
            headers = MutableHeaders(scope=message)
            for name, value in defaults.items():
                headers.setdefault(name, value)
        await send(message)

    return send_with_headers


def mount_path(request: Request) -> str:
    """Return the percent-encoded path at which the application is mounted, without a trailing slash."""
    return quote(str(request.scope.get("root_path", "")).rstrip("/"), safe="/@:+=~")


def set_cookie(request: Request, response: Response, name: str, value: str, lasts_s: int, origin: str | None) -> None:
    """Set a cookie scoped to the mount path. An empty value deletes it. ``origin`` is the public origin, if known."""
    response.set_cookie(
        name,
        value,
        max_age=lasts_s if value else 0,
        path=mount_path(request) or "/",
        secure=request.url.scheme == "https" or (origin or "").startswith("https://"),
        httponly=True,
        samesite="lax",  # links from other sites open signed in; the origin check protects every POST
    )


def pack_cookie(content: object) -> str:
    """Compress JSON content into the value of a cookie, which carries it across a redirect."""
    return base64.urlsafe_b64encode(zlib.compress(json.dumps(content).encode())).decode().rstrip("=")


def unpack_cookie(request: Request, name: str) -> Any:
    """Return the content of a packed cookie, or None if it is missing or malformed. The content is not signed."""
    try:
        compressed = base64.urlsafe_b64decode(request.cookies.get(name, "") + "==")
        return json.loads(zlib.decompressobj().decompress(compressed, 6 * MAX_FORM_BYTES))  # JSON escapes take 6 bytes
    except ValueError, zlib.error:
        return None


async def read_form(request: Request, max_fields: int = 100) -> Mapping[str, str]:
    """Parse a URL-encoded form. Raises :class:`InvalidInput` if malformed, :class:`PayloadTooLarge` if too large."""
    if request.headers.get("content-type", "").partition(";")[0].strip().lower() != "application/x-www-form-urlencoded":
        raise InvalidInput("the form must be sent as application/x-www-form-urlencoded", param="form")
    body = b""
    async for chunk in request.stream():
        body += chunk
        if len(body) > MAX_FORM_BYTES:
            raise PayloadTooLarge(f"the form exceeds the limit of {MAX_FORM_BYTES:,} bytes", param="form")
    try:
        return dict(parse_qsl(body.decode("ascii"), keep_blank_values=True, errors="strict", max_num_fields=max_fields))
    except ValueError:
        raise InvalidInput(f"the form is malformed or has more than {max_fields} fields", param="form") from None
