"""The ASGI application: authentication, request parsing, routing and error responses."""

import asyncio
import contextlib
import json
import logging
import secrets
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from typing import Any, Final

from starlette.concurrency import run_in_threadpool
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import Route, Router
from starlette.types import ASGIApp, Receive, Scope, Send

from redrive.access.denials import DenialRecorder
from redrive.access.resolver import ResolveActor, is_same_origin, resolve_actor
from redrive.alerts.health_url import HealthUrl
from redrive.api import errors
from redrive.api.customer_errors import for_customer
from redrive.api.openapi import openapi
from redrive.api.quota import Quota
from redrive.api.responses import serialize_response
from redrive.api.route import ApiRoute
from redrive.api.router import API_PREFIX, routes
from redrive.domain.actor import Actor, Role
from redrive.domain.limits import Rate
from redrive.domain.payload import parse_json_bytes
from redrive.domain.text import strip_bom
from redrive.errors import (
    Forbidden,
    LedgerUnavailable,
    MaybeDone,
    NotFound,
    PayloadInvalid,
    PayloadTooLarge,
    RedriveError,
    Unauthenticated,
)
from redrive.process.argument_types import constructor_reports_wrong_types
from redrive.process.dry_run import dry_run
from redrive.runtime.internals import AppInternals
from redrive.wire.caller import RESTRICT_PARAMETER, Caller
lazy from redrive.app import Redrive

_log = logging.getLogger("redrive.api")
_DENIAL_COST: Final = 50
"""Rate limit cost of a forbidden request. It is high because each one writes a permanent audit entry."""
_TOKEN_THREADS: Final = 4
"""Maximum concurrent token lookups. The ledger keeps few connections open, and opening one costs more than waiting."""
_MIB: Final = 1024 * 1024
_HEADERS: Final = {"cache-control": "no-store", "x-content-type-options": "nosniff"}


@constructor_reports_wrong_types
class Api:
    """The REST API as an ASGI application. Serve it alone, or mount it under any path of another application.

    Args:
        app: The redrive application.
        resolve_actor: Function that maps a Starlette request to an ``Actor``, using the host application's
            authentication. If it returns None, a bearer token is required. A synchronous function runs in a thread.
        origin: Public origin, such as ``https://ops.example.com``. Needed only if a proxy rewrites the Host header.
        rate: Request rate limit per caller.
        most_bytes: Maximum request body size. Defaults to 8 MiB or twice the payload limit, whichever is larger.
    """

    def __init__(
        self,
        app: Redrive,
        *,
        resolve_actor: ResolveActor | None = None,
        origin: str | None = None,
        rate: str = "1000/s",
        most_bytes: int | None = None,
    ) -> None:
        self._app = app
        self._resolve_actor = resolve_actor
        self._origin = origin
        self._quota = Quota(Rate.parse(rate))
        self._denial_log = DenialRecorder(app)
        self._max_body_bytes = most_bytes or max(8 * _MIB, 2 * app.max_payload_bytes)
        self._apps_by_actor: dict[str, Redrive] = {}
        """For each user, a copy of the application that records them as the producer of their enqueues."""
        self._token_pool = ThreadPoolExecutor(_TOKEN_THREADS, "redrive-api-tokens")
        paths: dict[str, dict[str, ApiRoute]] = {}
        for route in routes():
            paths.setdefault(route.path, {})[route.method] = route
        # Literal path segments must be matched before placeholders.
        ordered_paths = sorted(paths, key=lambda path: [part.startswith("{") for part in path.split("/")])
        api_routes = [Route(API_PREFIX + path, _PathHandler(self, paths[path])) for path in ordered_paths]
        health_url = HealthUrl(lambda: app.ledger)
        public_routes = [
            Route("/healthz", health_url.respond),
            Route(f"{API_PREFIX}/healthz", health_url.respond),
            Route(f"{API_PREFIX}/openapi.json", _serve_openapi),
            Route(f"{API_PREFIX}/errors/{{code}}", _serve_error_doc),
        ]
        self._router = Router([*public_routes, *api_routes], redirect_slashes=False, default=_not_found)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._router(scope, receive, send)

    async def _answer(self, request: Request, by_method: Mapping[str, ApiRoute]) -> Response:
        """Handle a request, converting any exception to an error response."""
        caller: Caller | None = None
        user: Actor | None = None

        def reject(exc: RedriveError, **headers: str) -> Response:
            # Until a caller of the customers' routes is authenticated, it may be a customer.
            for_customers = any(route.operation.customers for route in by_method.values())
            is_customer = for_customers if user is None else user.role is Role.CUSTOMER
            # An outage's message has the database's address, which only users of the whole ledger may see.
            is_outage = isinstance(exc, LedgerUnavailable | MaybeDone)
            if is_customer or (is_outage and (user is None or not user.is_unrestricted)):
                exc = for_customer(exc)
            return error_response(request, exc, **headers)

        try:
            with self._quota.concurrency_slot():
                route = by_method.get("GET" if request.method == "HEAD" else request.method)
                if route is None:
                    raise errors.MethodNotAllowed(f"method not allowed for {request.url.path[:200]}")
                host_actor = None if self._resolve_actor is None else await resolve_actor(self._resolve_actor, request)
                user = await self._authenticate(request) if host_actor is None else _api_actor(host_actor)
                caller = self._make_caller(request, user)
                if host_actor is not None and route.method != "GET":
                    self._check_origin(request)
                route.operation.authorize(caller.actor)  # before the body is read
                return _success_response(await self._call_view(request, route, caller))
        except errors.MethodNotAllowed as exc:
            return reject(exc, allow=", ".join(sorted(by_method)))
        except Forbidden as exc:
            if caller is not None:
                with contextlib.suppress(errors.TooManyRequests):
                    self._quota.charge(caller.user, _DENIAL_COST)
                await run_in_threadpool(self._audit_denial, caller, f"{request.method} {request.url.path}", exc)
            return reject(exc)
        except RedriveError as exc:
            return reject(exc)
        except ClientDisconnect:
            return Response(status_code=400)  # the client has disconnected
        except Exception as exc:
            error_id = secrets.token_hex(6)
            _log.exception("request %s: unexpected %s", error_id, type(exc).__name__)
            error = errors.InternalError(f"internal error; search the server log for request {error_id}")
            error.request_id = error_id
            return reject(error)

    def _check_origin(self, request: Request) -> None:
        """Raise :class:`Forbidden` for a cross-site request.

        ``resolve_actor`` may rely on cookies, which browsers attach to cross-site requests too. Bearer tokens need no
        such check.
        """
        if is_same_origin(request.headers, self._origin) is False:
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
        actor_future = asyncio.get_running_loop().run_in_executor(
            self._token_pool, self._app.tokens.authenticate, secret.strip()
        )
        return await actor_future

    def _make_caller(self, request: Request, actor: Actor) -> Caller:
        """Count the request against the user's rate limit, and build the context that views receive."""
        self._quota.charge(actor)
        # Each user gets a cached copy of the application that records them as the producer of their enqueues.
        app = self._apps_by_actor.get(actor)
        if app is None or app.url != self._app.url or app.ledger is not self._app.ledger:
            if len(self._apps_by_actor) >= 1_000:
                self._apps_by_actor.clear()
            app = AppInternals(self._app).attributed_to("api", f"api:{actor}"[:200].rstrip())
            self._apps_by_actor[str(actor)] = app
        return Caller(app, actor, request.headers.get("if-match"))

    def _audit_denial(self, caller: Caller, action: str, exc: Forbidden) -> None:
        try:
            self._denial_log.record(caller.user, action[:200], exc.message)
        except RedriveError as audit_error:
            _log.warning("could not record a denied request in the audit log: %s", audit_error)

    async def _call_view(self, request: Request, route: ApiRoute, caller: Caller) -> Any:
        """Parse the parameters and run the route's view, in a thread unless it is async.

        A request can reduce its own role, tenants or event types with the ``restrict`` parameter. It is then authorized
        again. With ``dry_run``, a request that would change something returns a report instead.
        """
        params = await self._read_params(request, route)
        if RESTRICT_PARAMETER in params:
            caller.restrict(params.pop(RESTRICT_PARAMETER))
            route.operation.authorize(caller.actor)
        if route.method == "GET" or route.operation.customers or not _pop_dry_run(params):
            return await self._run_view(route, caller, params)
        with dry_run() as report:
            result = await self._run_view(route, caller, params)
            return {**serialize_response(result), "dry_run": True}
        return report.as_dict()  # type: ignore[unreachable]  # dry_run() may leave the block early

    async def _run_view(self, route: ApiRoute, caller: Caller, params: dict[str, Any]) -> Any:
        def call() -> Any:
            return route.view(caller, route.parser.read(params, caller, is_text=route.method == "GET"))

        return await (call() if route.is_async else run_in_threadpool(call))

    async def _read_params(self, request: Request, route: ApiRoute) -> dict[str, Any]:
        """Merge the path parameters with the query string or JSON body."""
        if route.method == "GET":
            params = route.parser.from_query(request.query_params.multi_items())
        else:
            params = await self._read_body(
                request, allow_empty=set(route.parser.required) <= set(route.path_parameters)
            )
            if request.query_params:  # ignoring a filter or dry_run would do more than the sender intended
                name = min(request.query_params)[:100]
                raise errors.BadRequest(f"send {name!a} in the JSON body, not in the query string", param=name)
        path_params = request.path_params
        if duplicates := params.keys() & path_params.keys():
            raise errors.BadRequest(
                f"{min(duplicates)} is already in the path; remove the duplicate", param=min(duplicates)
            )
        return {**params, **path_params}

    async def _read_body(self, request: Request, *, allow_empty: bool) -> dict[str, Any]:
        body = bytearray()
        async for chunk in request.stream():
            body += chunk
            if len(body) > self._max_body_bytes:
                raise PayloadTooLarge(
                    f"the request body exceeds {self._max_body_bytes:,} bytes", hint="split it into smaller requests"
                )
        if not body and allow_empty:
            return {}
        if request.headers.get("content-type", "").partition(";")[0].strip().lower() != "application/json":
            raise errors.UnsupportedMediaType(
                "the body must be JSON, with Content-Type: application/json", param="content-type"
            )
        try:
            parsed_body = parse_json_bytes(strip_bom(bytes(body)), unique_keys=True)
        except PayloadInvalid as exc:
            raise errors.BadRequest(exc.message.replace("the payload", "the body", 1)) from None
        if not isinstance(parsed_body, dict):
            raise errors.BadRequest("the body must be an object")
        return parsed_body


def _pop_dry_run(params: dict[str, Any]) -> bool:
    """Remove the ``dry_run`` parameter and return its value."""
    value = params.pop("dry_run", False)
    if not isinstance(value, bool):
        raise errors.BadRequest("dry_run must be true or false", param="dry_run")
    return value


def _api_actor(host_actor: Actor) -> Actor:
    """Copy a user authenticated by the host application, so that the audit log attributes its actions to the API.

    The host may use the same authentication callback for the console.
    """
    tenants, event_types = host_actor.tenants, host_actor.event_types
    actor = Actor(host_actor, host_actor.role, "api", tenants, event_types, read_only=host_actor.read_only)
    return actor.within(host_actor.selected_tenant)


class _PathHandler:
    """An ASGI application that serves one API path, choosing the route by HTTP method."""

    def __init__(self, api: Api, by_method: Mapping[str, ApiRoute]) -> None:
        self._api = api
        self._by_method = by_method

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        response = await self._api._answer(Request(scope, receive, send), self._by_method)
        await response(scope, receive, send)


def _success_response(result: Any) -> Response:
    headers = dict(_HEADERS)
    if (etag := getattr(result, "etag", None)) is not None:
        headers["etag"] = etag
    return _json_response(serialize_response(result), 200, headers)


def error_response(request: Request, exc: RedriveError, **extra_headers: str) -> Response:
    """Build the error response for an exception."""
    base_path = str(request.scope.get("root_path", "")).rstrip("/") + API_PREFIX
    return _json_response(
        errors.error_body(exc, base_path),
        exc.http_status,
        {**_HEADERS, **dict(errors.error_headers(exc)), **extra_headers},
    )


def _json_response(value: Any, status: int, headers: Mapping[str, str]) -> Response:
    body = json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode()
    return Response(body, status, headers, "application/json")


@cache
def _openapi_json(root: str) -> bytes:
    """Serialize the OpenAPI document. Cached because the endpoint is unauthenticated."""
    return json.dumps(openapi(root), ensure_ascii=False, separators=(",", ":")).encode()


async def _serve_openapi(request: Request) -> Response:
    root = str(request.scope.get("root_path", "")).rstrip("/")
    return Response(_openapi_json(root), 200, _HEADERS, "application/json")


async def _serve_error_doc(request: Request) -> Response:
    try:
        return _json_response(errors.explain_error_code(request.path_params["code"]), 200, _HEADERS)
    except NotFound as exc:
        return error_response(request, exc)


async def _not_found(scope: Scope, receive: Receive, send: Send) -> None:
    if scope["type"] == "http":
        request = Request(scope, receive, send)
        response = error_response(
            request, NotFound("unknown API path", hint=f"see {API_PREFIX}/openapi.json for valid paths")
        )
        await response(scope, receive, send)
    elif scope["type"] == "websocket":
        await send({"type": "websocket.close", "code": 1000})


def beside(api: ASGIApp, site: ASGIApp) -> ASGIApp:
    """Return an ASGI application that routes ``/api/`` to ``api`` and all other paths to ``site``."""

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        path = str(scope.get("path", "")).removeprefix(str(scope.get("root_path", "")))
        await (api if path.startswith("/api/") else site)(scope, receive, send)

    return serve
