"""The ASGI application: authentication, request parsing, routing and error responses."""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import secrets
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from starlette.concurrency import run_in_threadpool
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import Route, Router
from starlette.types import ASGIApp, Receive, Scope, Send

from redrive.api import errors
from redrive.api.authorization import RESTRICT, Caller
from redrive.api.openapi import openapi
from redrive.api.quota import Quota
from redrive.api.requests import from_query
from redrive.api.responses import TaggedResponse, told
from redrive.api.router import BELOW, ApiRoute, routes
from redrive.auth.denials import DenialRecorder
from redrive.auth.resolver import ResolveActor, from_own_page, resolved
from redrive.config.recovery import with_file_rules
from redrive.domain.actor import Actor
from redrive.domain.gates import Rate
from redrive.domain.payload import parse_json_bytes
from redrive.domain.text import as_utf8
from redrive.errors import Forbidden, NotFound, PayloadInvalid, PayloadTooLarge, RedriveError, Unauthenticated

if TYPE_CHECKING:
    from redrive.app import Redrive

_log = logging.getLogger("redrive.api")
_DENIAL_COST: Final = 50
"""Rate limit cost of a forbidden request. It is high because each one writes a permanent audit entry."""
_TOKEN_THREADS: Final = 4
"""Maximum concurrent token lookups. The ledger keeps few connections open, and opening one costs more than waiting."""
_MIB: Final = 1024 * 1024
_HEADERS: Final = {"cache-control": "no-store", "x-content-type-options": "nosniff"}


class Api:
    """The REST API as an ASGI application. Serve it alone, or mount it under any path of another application.

    Args:
        app: The redrive application.
        resolve_actor: Function that maps a Starlette request to an ``Actor``, using the host application's
            authentication. If it returns None, a bearer token is required. A synchronous function runs in a thread.
        origin: Public origin, such as ``https://ops.example.com``. Needed only if a proxy rewrites the Host header.
        rate: Request rate limit per caller.
        most_bytes: Maximum request body size. Defaults to 8 MiB or twice the payload limit, whichever is larger.
        read_config: Apply the ``[recovery]`` table of the configuration file to ``app``, so that replays follow the
            same rules as on the command line.
    """

    def __init__(
        self,
        app: Redrive,
        *,
        resolve_actor: ResolveActor | None = None,
        origin: str | None = None,
        rate: str = "1000/s",
        most_bytes: int | None = None,
        read_config: bool = True,
    ) -> None:
        if read_config:
            app.recovery = with_file_rules(app.recovery, app.url, app.environment)
        self._app = app
        self._resolve = resolve_actor
        self._origin = origin
        self._quota = Quota(Rate.parse(rate))
        self._refusals = DenialRecorder(app)
        self._most_bytes = most_bytes or max(8 * _MIB, 2 * app.max_payload_bytes)
        self._own: dict[str, Redrive] = {}
        self._token_pool = ThreadPoolExecutor(_TOKEN_THREADS, "redrive-api-tokens")
        paths: dict[str, dict[str, ApiRoute]] = {}
        for row in routes():
            paths.setdefault(row.path, {})[row.method] = row
        named_first = sorted(paths, key=lambda path: [part.startswith("{") for part in path.split("/")])
        found = [Route(BELOW + path, _PathHandler(self, paths[path])) for path in named_first]
        public = [Route(f"{BELOW}/openapi.json", _described), Route(f"{BELOW}/errors/{{code}}", _explained)]
        self._router = Router([*public, *found], redirect_slashes=False, default=_not_found)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._router(scope, receive, send)

    async def answer(self, request: Request, by_method: Mapping[str, ApiRoute]) -> Response:
        """Handle a request, converting any exception to an error response."""
        caller: Caller | None = None
        try:
            with self._quota.place():
                row = by_method.get("GET" if request.method == "HEAD" else request.method)
                if row is None:
                    raise errors.MethodNotAllowed(f"method not allowed for {request.url.path[:200]}")
                guest = None if self._resolve is None else await resolved(self._resolve, request)
                caller = self._caller(
                    request, await self._authenticate(request) if guest is None else _api_actor(guest)
                )
                if guest is not None and row.method != "GET":
                    self._check_origin(request)
                row.operation.authorize(caller.actor)  # before the body is read
                return _success(await self._act(request, row, caller))
        except errors.MethodNotAllowed as exc:
            return refused(request, exc, allow=", ".join(sorted(by_method)))
        except Forbidden as exc:
            if caller is not None:
                with contextlib.suppress(errors.TooManyRequests):
                    self._quota.charge(caller.actor, _DENIAL_COST)
                await run_in_threadpool(self._audit_denial, caller, f"{request.method} {request.url.path}", exc)
            return refused(request, exc)
        except RedriveError as exc:
            return refused(request, exc)
        except ClientDisconnect:
            return Response(status_code=400)  # the client has disconnected
        except Exception as exc:
            number = secrets.token_hex(6)
            _log.exception("request %s: unexpected %s", number, type(exc).__name__)
            return refused(request, errors.InternalError(f"internal error; search the server log for request {number}"))

    def _check_origin(self, request: Request) -> None:
        """Raise :class:`Forbidden` for a cross-site request.

        ``resolve_actor`` may rely on cookies, which browsers attach to cross-site requests too. Bearer tokens need no
        such check.
        """
        if from_own_page(request.headers, self._origin) is False:
            raise Forbidden(
                "cross-site request rejected", param="origin", hint="send the request from a page with the same origin"
            )

    async def _authenticate(self, request: Request) -> Actor:
        """Authenticate the request's bearer token and return its user."""
        scheme, _, secret = request.headers.get("authorization", "").partition(" ")
        if scheme.lower() != "bearer" or not secret.strip():
            raise Unauthenticated(
                "missing token; send the header Authorization: Bearer TOKEN",
                param="authorization",
                hint="create a token: redrive token create --role operator",
            )
        looking = asyncio.get_running_loop().run_in_executor(
            self._token_pool, self._app.tokens.authenticate, secret.strip()
        )
        return await looking

    def _caller(self, request: Request, actor: Actor) -> Caller:
        self._quota.charge(actor)
        app = self._own.get(actor)
        if app is None or app.ledger is not self._app.ledger:
            if len(self._own) >= 1_000:
                self._own.clear()
            app = self._own[str(actor)] = self._app.attributed_to("api", f"api:{actor}"[:200].rstrip())
        return Caller(app, actor, request.headers.get("if-match"))

    def _audit_denial(self, caller: Caller, doing: str, exc: Forbidden) -> None:
        try:
            self._refusals.tell(caller.actor, doing[:200], exc.message)
        except RedriveError as failed:
            _log.warning("could not record a denied request in the audit log: %s", failed)

    async def _act(self, request: Request, row: ApiRoute, caller: Caller) -> Any:
        given = await self._given(request, row)
        if RESTRICT in given:
            caller.restrict(given.pop(RESTRICT))
            row.operation.authorize(caller.actor)
        if row.is_async:
            return await row.act(caller, row.fields.read(given, "", caller))
        return await run_in_threadpool(lambda: row.act(caller, row.fields.read(given, "", caller)))

    async def _given(self, request: Request, row: ApiRoute) -> dict[str, Any]:
        """Merge the path parameters with the query string or JSON body."""
        if row.method == "GET":
            given = from_query(row.fields.shapes, request.query_params.multi_items())
        else:
            given = await self._body(request, empty=set(row.fields.required) <= set(row.in_path))
        path = request.path_params
        if twice := given.keys() & path.keys():
            raise errors.BadRequest(f"{min(twice)} is already in the path; remove the duplicate", param=min(twice))
        return {**given, **path}

    async def _body(self, request: Request, *, empty: bool) -> dict[str, Any]:
        body = bytearray()
        async for chunk in request.stream():
            body += chunk
            if len(body) > self._most_bytes:
                raise PayloadTooLarge(
                    f"the request body exceeds {self._most_bytes:,} bytes", hint="split it into smaller requests"
                )
        if not body and empty:
            return {}
        if request.headers.get("content-type", "").partition(";")[0].strip().lower() != "application/json":
            raise errors.UnsupportedMediaType(
                "the body must be JSON, with Content-Type: application/json", param="content-type"
            )
        try:
            found = parse_json_bytes(as_utf8(bytes(body)), unique_keys=True)
        except PayloadInvalid as exc:
            raise errors.BadRequest(exc.message.replace("the payload", "the body", 1)) from None
        if not isinstance(found, dict):
            raise errors.BadRequest("the body must be an object")
        return found


def _api_actor(guest: Actor) -> Actor:
    """Copy a user authenticated by the host application, so that the audit log attributes its actions to the API.

    The host may use the same authentication callback for the console.
    """
    return Actor(guest, guest.role, "api", guest.tenants, guest.event_types).within(guest.selected_tenant)


class _PathHandler:
    """An ASGI application that serves one API path, choosing the route by HTTP method."""

    def __init__(self, api: Api, by_method: Mapping[str, ApiRoute]) -> None:
        self._api = api
        self._by_method = by_method

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        response = await self._api.answer(Request(scope, receive, send), self._by_method)
        await response(scope, receive, send)


def _success(found: Any) -> Response:
    headers = dict(_HEADERS)
    if isinstance(found, TaggedResponse):
        headers["etag"] = found.etag
        found = found.value
    return _json(told(found), 200, headers)


def refused(request: Request, exc: RedriveError, **more: str) -> Response:
    """Build the error response for an exception."""
    below = str(request.scope.get("root_path", "")).rstrip("/") + BELOW
    return _json(errors.document(exc, below), exc.http_status, {**_HEADERS, **dict(errors.headers(exc)), **more})


def _json(value: Any, status: int, headers: Mapping[str, str]) -> Response:
    body = json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode()
    return Response(body, status, headers, "application/json")


@cache
def _description(root: str) -> bytes:
    """Serialize the OpenAPI document. Cached because the endpoint is unauthenticated."""
    return json.dumps(openapi(root), ensure_ascii=False, separators=(",", ":")).encode()


async def _described(request: Request) -> Response:
    root = str(request.scope.get("root_path", "")).rstrip("/")
    return Response(_description(root), 200, _HEADERS, "application/json")


async def _explained(request: Request) -> Response:
    try:
        return _json(errors.explained(request.path_params["code"]), 200, _HEADERS)
    except NotFound as exc:
        return refused(request, exc)


async def _not_found(scope: Scope, receive: Receive, send: Send) -> None:
    if scope["type"] == "http":
        request = Request(scope, receive, send)
        response = refused(request, NotFound("unknown API path", hint=f"see {BELOW}/openapi.json for valid paths"))
        await response(scope, receive, send)
    elif scope["type"] == "websocket":
        await send({"type": "websocket.close", "code": 1000})


def beside(api: ASGIApp, site: ASGIApp) -> ASGIApp:
    """Return an ASGI application that routes ``/api/`` to ``api`` and all other paths to ``site``."""

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        path = str(scope.get("path", "")).removeprefix(str(scope.get("root_path", "")))
        await (api if path.startswith("/api/") else site)(scope, receive, send)

    return serve
