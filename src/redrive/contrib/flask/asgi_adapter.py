"""Calls an ASGI application from a Flask view, through a2wsgi."""

import contextlib
import string
from io import BytesIO
from tempfile import SpooledTemporaryFile
from typing import Any, Final
from urllib.parse import quote

from a2wsgi import ASGIMiddleware
from flask import Response, request
from starlette.types import ASGIApp, Receive, Scope, Send
from werkzeug.wsgi import FileWrapper

from redrive.access.browser import MAX_FORM_BYTES
from redrive.process.event_loops import isolate_event_loops

MAX_IN_MEMORY: Final = 1024 * 1024
"""Larger responses, such as CSV exports, are buffered in a temporary file."""
_APPLICATION: Final = "redrive.application"
_BODY: Final = "redrive.body"


async def _dispatch(scope: Any, receive: Any, send: Any) -> None:
    await scope["wsgi_environ"][_APPLICATION](scope, receive, send)


_adapter: Final[Any] = ASGIMiddleware(_dispatch)
"""Shared by all blueprints, because it owns an event loop's thread. Each process starts that on its first request."""


def save_request_body() -> None:
    """Read the body before ``request.form`` can consume it. Read only enough of an oversized one to refuse it."""
    body = b""
    while len(body) <= MAX_FORM_BYTES and (chunk := request.stream.read(MAX_FORM_BYTES)):
        body += chunk
    request.environ[_BODY] = body


def call_asgi(application: ASGIApp, page: str, **extra_scope: object) -> Response:
    """Return an application's response to the current request. ``page`` is the path below its mount point.

    The response is buffered, because a2wsgi would leave the application suspended if the client disconnected.
    """
    path = request.root_path + request.path
    extra_scope.update(path=path, root_path=path.removesuffix(page).rstrip("/"), client=(request.remote_addr or "", 0))
    response, errors = Response(), []

    async def run(scope: Scope, receive: Receive, send: Send) -> None:
        try:
            await application({**scope, **extra_scope}, receive, send)
        except Exception as exc:  # a2wsgi would hide it from Flask, and could end a failed export as if complete
            errors.append(exc)
            raise

    def start_response(status: str, headers: list[tuple[str, str]], exc_info: object) -> None:
        response.status = status
        response.headers.clear()
        response.headers.extend(headers)

    isolate_event_loops()
    with contextlib.ExitStack() as cleanup:
        body = cleanup.enter_context(SpooledTemporaryFile(MAX_IN_MEMORY))
        for chunk in _adapter({**_build_environ(), _APPLICATION: run}, start_response):
            body.write(chunk)
        if errors:
            raise errors[0]
        size = body.tell()
        body.seek(0)
        if size <= MAX_IN_MEMORY:
            response.set_data(body.read())
        else:
            response.response = FileWrapper(body)
            cleanup.pop_all()  # the response closes the file
    return response


def _build_environ() -> dict[str, Any]:
    """Return the request's environment without the values that Werkzeug accepts but a2wsgi cannot parse."""
    body = request.environ[_BODY]
    return {
        **request.environ,
        "wsgi.input": BytesIO(body),
        "CONTENT_LENGTH": str(len(body)),
        "HTTP_HOST": request.host,
        "SERVER_PORT": "0",
        "PATH_INFO": "",
        "QUERY_STRING": quote(request.query_string, safe=string.punctuation),
    }
