"""Authentication through the host application, and the same-origin check for browser requests."""

import inspect
from collections.abc import Awaitable, Callable, Mapping
from typing import Any
from urllib.parse import urlsplit

lazy from starlette.concurrency import run_in_threadpool

from redrive.domain.actor import Actor

ResolveActor = Callable[[Any], "Actor | Awaitable[Actor | None] | None"]
"""Function that maps a Starlette request to its user, or to None if anonymous. Used by the console and the API."""


async def resolve_actor(resolve: ResolveActor, request: object) -> Actor | None:
    """Return the request's user. A synchronous resolver runs in a thread, so that it can query a database."""
    actor = resolve(request) if inspect.iscoroutinefunction(resolve) else await run_in_threadpool(resolve, request)
    return await actor if inspect.isawaitable(actor) else actor


def is_same_origin(headers: Mapping[str, str], public: str | None) -> bool | None:
    """Return whether a browser request is same-origin, or None if the headers do not indicate an origin.

    Browsers omit Sec-Fetch-Site over plain HTTP to a remote host. In that case Origin must match the Host header, or
    the ``public`` origin if a proxy rewrites the host.
    """
    fetch_site, origin = headers.get("sec-fetch-site"), headers.get("origin")
    if fetch_site is not None:
        return fetch_site == "same-origin"
    if origin is None:
        return None
    return origin == public if public is not None else urlsplit(origin).netloc == headers.get("host")
