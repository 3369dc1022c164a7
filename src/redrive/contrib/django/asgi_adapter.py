"""Calls an ASGI application from a Django view, under WSGI or ASGI."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from tempfile import SpooledTemporaryFile
from typing import IO, Any, Final

from asgiref.sync import async_to_sync
from django.core.exceptions import ImproperlyConfigured
from django.core.handlers.asgi import ASGIRequest
from django.http import FileResponse, HttpRequest, HttpResponse, HttpResponseBase, HttpResponseRedirect
lazy from starlette.types import ASGIApp, Message, Scope

from redrive.contrib.django.application import app
from redrive.contrib.django.databases import is_testing
from redrive.process.event_loops import isolate_event_loops

MAX_IN_MEMORY: Final = 1024 * 1024
"""Larger responses, such as CSV exports, are buffered in a temporary file."""


def call_asgi(
    application: ASGIApp, request: HttpRequest, root_path: str, *, user: object, **extra_scope: object
) -> HttpResponseBase:
    """Return the response of an application that is mounted at ``root_path``."""
    connection = app.current_transaction() if request.method == "POST" and not is_testing() else None
    if getattr(connection, "transaction_mode", None) in ("IMMEDIATE", "EXCLUSIVE"):
        raise ImproperlyConfigured(
            f"redrive cannot write to its SQLite ledger, because a middleware runs {request.path} inside atomic(). "
            f"Exempt {root_path}/ from that middleware, as with request_creates_revision() in RevisionMiddleware."
        )
    isolate_event_loops()
    scope = {**_build_scope(request), "root_path": root_path, "user": user, **extra_scope}
    with contextlib.ExitStack() as cleanup:
        body = cleanup.enter_context(SpooledTemporaryFile(MAX_IN_MEMORY))
        start = async_to_sync(_run_application)(application, scope, request.body, body)
        size = body.tell()
        body.seek(0)
        if start["status"] == 303:  # middleware and the test client expect a redirect to have ``url``
            response = HttpResponseRedirect("", status=303)
        elif size <= MAX_IN_MEMORY:
            response = HttpResponse(body.read(), status=start["status"])
        else:
            response = FileResponse(body, status=start["status"])
            cleanup.pop_all()  # the response closes the file
            if isinstance(request, ASGIRequest):  # Django would read a sync iterator into memory
                response.streaming_content = _read_chunks(body)
    for name, value in start["headers"]:
        if name == b"set-cookie":
            response.cookies.load(value.decode("latin-1"))
        else:
            response[name.decode("latin-1")] = value.decode("latin-1")
    return response


def _build_scope(request: HttpRequest) -> dict[str, Any]:
    headers = {name.lower(): str(value) for name, value in request.headers.items()} | {"host": request.get_host()}
    return {
        "type": "http",
        "method": request.method,
        "scheme": request.scheme,
        "path": request.path,
        "query_string": request.META.get("QUERY_STRING", "").encode(),
        "headers": [(name.encode(), value.encode("latin-1", "replace")) for name, value in headers.items()],
        "client": (request.META.get("REMOTE_ADDR", ""), 0),
    }


async def _run_application(application: ASGIApp, scope: Scope, request_body: bytes, body: IO[bytes]) -> Message:
    """Write the response's body to ``body``, and return its status and headers."""
    incoming: asyncio.Queue[Message] = asyncio.Queue()
    incoming.put_nowait({"type": "http.request", "body": request_body})
    start_message: Message = {}

    async def send(message: Message) -> None:
        if message["type"] == "http.response.start":
            start_message.update(message)
        else:
            body.write(message.get("body", b""))

    await application(scope, incoming.get, send)
    return start_message


async def _read_chunks(body: IO[bytes]) -> AsyncIterator[bytes]:
    while chunk := await asyncio.to_thread(body.read, MAX_IN_MEMORY):
        yield chunk
