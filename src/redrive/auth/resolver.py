"""Who asks over HTTP, by what the application around redrive knows; and whether a page of its own sent the request."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Mapping
from typing import Any
from urllib.parse import urlsplit

from redrive.domain.actor import Actor

ResolveActor = Callable[[Any], "Actor | Awaitable[Actor | None] | None"]
"""From a Starlette request to who asks; None: nobody. The console and the API take the same one."""


async def resolved(resolve: ResolveActor, request: object) -> Actor | None:
    """What a plain or an async function says."""
    found = resolve(request)
    return await found if inspect.isawaitable(found) else found


def from_own_page(headers: Mapping[str, str], public: str | None) -> bool | None:
    """Whether a browser sent this from a page of the same address; None: nothing says so.

    Browsers say it in Sec-Fetch-Site, but over plain HTTP from another host; then Origin must be the host that is
    asked, or the ``public`` address where a proxy changes that.
    """
    site, sent = headers.get("sec-fetch-site"), headers.get("origin")
    if site is not None:
        return site == "same-origin"
    if sent is None:
        return None
    return sent == public if public is not None else urlsplit(sent).netloc == headers.get("host")
