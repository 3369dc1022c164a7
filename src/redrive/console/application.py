"""The console's ASGI application: routing, sign-in and error handling."""

import re
from collections.abc import Awaitable, Callable, Mapping
from typing import Final, NamedTuple

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import RedirectResponse, Response
from starlette.routing import Route, Router
from starlette.types import Receive, Scope, Send

from redrive.access.browser import read_form, with_security_headers
from redrive.access.denials import DenialRecorder
from redrive.access.resolver import ResolveActor
from redrive.alerts.health_url import HealthUrl
from redrive.console import error_page
from redrive.console.access import TOKEN_FIELD, Access
from redrive.console.arguments import toggle_arguments
from redrive.console.background_queries import BackgroundQueries
from redrive.console.metrics import MetricsEndpoint
from redrive.console.pages import (
    audit,
    batches,
    bulk,
    correction,
    deliveries,
    delivery,
    destinations,
    errors,
    expected,
    failures,
    handlers,
    home,
    legend,
    limits,
    pauses,
    plan,
    queues,
    recover,
    removal,
    replay,
    replays,
    resend,
    schedules,
    settings,
    sweep_restore,
    sweep_run,
    sweeps,
    tenants,
    workers,
)
from redrive.console.request_context import THEME_COOKIE, THEMES, RequestContext, UserContext, assets
from redrive.domain.actor import Actor, Role, require_permission
from redrive.errors import Forbidden, LedgerError, NotFound, RedriveError, Unauthenticated
from redrive.log_redaction import redact_access_logs
from redrive.process.argument_types import constructor_reports_wrong_types
lazy from redrive.app import Redrive

_YEAR_S: Final = 31_536_000
Page = Callable[[UserContext], Response]


class Action(NamedTuple):
    """A form handler. ``page`` redisplays the form after an error, and ``doing`` names the action in messages."""

    act: Page
    page: Page
    doing: str


PAGES: Final[Mapping[str, Page]] = {
    "/": home.show,
    "/audit": audit.list_entries,
    "/audit.csv": audit.download,
    "/batches": batches.list_batches,
    "/batches/{id}": batches.show,
    "/bulk": bulk.choose,
    "/bulk/retry": bulk.preview_retry,
    "/bulk/cancel": bulk.preview_cancel,
    "/bulk/acknowledge": bulk.preview_acknowledge,
    "/bulk/discard": bulk.preview_discard,
    "/bulk/export": bulk.preview_export,
    "/deliveries": deliveries.search,
    "/deliveries/{id}.json": delivery.download,
    "/deliveries/{id}": delivery.show,
    "/deliveries/{id}/correct": correction.show,
    "/destinations": destinations.list_destinations,
    "/destinations/{id:path}/settings": settings.show,
    "/destinations/{id:path}/remove": removal.show,
    "/destinations/{id:path}": destinations.show,
    "/errors": errors.list_error_groups,
    "/expected": expected.list_causes,
    "/failures": failures.list_failures,
    "/handlers": handlers.list_handlers,
    "/handlers/{id:path}": handlers.show,
    "/help": legend.show,
    "/limits": limits.show,
    "/pauses": pauses.list_pauses,
    "/recover": recover.show_preview,
    "/recover/result": recover.show_result,
    "/redrives": replays.list_replays,
    "/redrives/new": plan.preview_plan,
    "/redrives/making/{number}": plan.show_progress,
    "/redrives/{id}.csv": replay.download,
    "/redrives/{id}": replay.show,
    "/resends/new": resend.new,
    "/schedules": schedules.list_schedules,
    "/sweeps": sweeps.list_sweeps,
    "/sweeps/{id}": sweeps.show,
    "/sweeps/{id}/restore": sweep_restore.show_preview,
    "/sweeps/{id}/run": sweep_run.show_preview,
    "/tenants/unblock": tenants.show_unblock,
    "/queues": queues.list_queues,
    "/workers": workers.list_workers,
}
ACTIONS: Final[Mapping[str, Action]] = {
    "/batches/{id}/cancel": Action(batches.cancel, batches.show, "cancel a batch"),
    "/bulk/retry": Action(bulk.retry, bulk.preview_retry, "retry deliveries"),
    "/bulk/cancel": Action(bulk.cancel, bulk.preview_cancel, "cancel deliveries"),
    "/bulk/acknowledge": Action(bulk.acknowledge, bulk.preview_acknowledge, "acknowledge dead letters"),
    "/expected": Action(expected.unmark, expected.list_causes, "unmark expected causes"),
    "/bulk/discard": Action(bulk.discard, bulk.preview_discard, "discard dead letters"),
    "/bulk/discard/approve": Action(bulk.approve_discard, bulk.preview_discard, "approve a discard"),
    "/bulk/export": Action(bulk.export, bulk.preview_export, "export dead letters"),
    "/deliveries/{id}/correct": Action(correction.submit, correction.show, "correct a payload"),
    "/deliveries/arguments": Action(toggle_arguments, deliveries.search, "view payloads"),
    "/deliveries/hold": Action(deliveries.hold, deliveries.search, "hold deliveries"),
    "/deliveries/release": Action(deliveries.release, deliveries.search, "release deliveries"),
    "/deliveries/{id}/settle": Action(delivery.resolve_dead_letter, delivery.show, "discard a dead letter"),
    "/deliveries/{id}/payload": Action(delivery.payload, delivery.show, "view a payload"),
    "/deliveries/{id}/result": Action(delivery.result, delivery.show, "view a result"),
    "/deliveries/{id}/hold": Action(delivery.hold, delivery.show, "hold a delivery"),
    "/deliveries/{id}/release": Action(delivery.release, delivery.show, "release a delivery"),
    "/deliveries/{id}/cancel": Action(delivery.cancel, delivery.show, "cancel a delivery"),
    "/destinations/{id:path}/pause": Action(destinations.pause, destinations.show, "pause a destination"),
    "/destinations/{id:path}/resume": Action(destinations.resume, destinations.show, "resume a destination"),
    "/destinations/{id:path}/test": Action(destinations.test, destinations.show, "test a destination"),
    "/destinations/{id:path}/enable": Action(destinations.enable, destinations.show, "enable a destination"),
    "/destinations/{id:path}/settings": Action(settings.change, settings.show, "change a destination"),
    "/destinations/{id:path}/limits": Action(settings.limit, settings.show, "change the limits of a destination"),
    "/destinations/{id:path}/secret": Action(settings.rotate, settings.show, "rotate a secret"),
    "/destinations/{id:path}/remove": Action(removal.remove, removal.show, "remove a destination"),
    "/handlers/{id:path}/interrupt": Action(handlers.interrupt, handlers.show, "interrupt attempts"),
    "/handlers/{id:path}/pause": Action(handlers.pause, handlers.show, "pause a handler"),
    "/handlers/{id:path}/resume": Action(handlers.resume, handlers.show, "resume a handler"),
    "/limits": Action(limits.save, limits.show, "change limits"),
    "/pauses": Action(pauses.resume, pauses.list_pauses, "end a pause"),
    "/recover": Action(recover.confirm, recover.show_preview, "recover deliveries"),
    "/redrives": Action(plan.create, plan.preview_plan, "plan a replay"),
    "/redrives/halt": Action(replays.halt_all, replays.list_replays, "halt all replays"),
    "/redrives/{id}/decide": Action(replay.decide, replay.show, "approve or reject a replay"),
    "/redrives/{id}/start": Action(replay.start, replay.show, "start a replay"),
    "/redrives/{id}/halt": Action(replay.halt, replay.show, "halt a replay"),
    "/redrives/{id}/resume": Action(replay.resume, replay.show, "resume a replay"),
    "/redrives/{id}/rate": Action(replay.set_rate, replay.show, "change the rate of a replay"),
    "/redrives/{id}/end": Action(replay.end, replay.show, "end a replay"),
    "/resends": Action(resend.create, resend.new, "resend events"),
    "/schedules/pause": Action(schedules.pause, schedules.list_schedules, "pause a schedule"),
    "/schedules/resume": Action(schedules.resume, schedules.list_schedules, "resume a schedule"),
    "/schedules/run": Action(schedules.run, schedules.list_schedules, "run a schedule"),
    "/sweeps/{id}/confirm": Action(sweeps.confirm, sweeps.show, "confirm a sweep"),
    "/sweeps/{id}/restore": Action(sweep_restore.restore, sweep_restore.show_preview, "restore a sweep"),
    "/sweeps/{id}/run": Action(sweep_run.run, sweep_run.show_preview, "run a sweep"),
    "/tenants/limits": Action(tenants.set_limit, tenants.show_unblock, "change the limits of a tenant"),
    "/tenants/pause": Action(tenants.pause, failures.list_failures, "pause a tenant"),
}


_PAGE_PATHS: Final[Mapping[Page, str]] = {page: path for path, page in PAGES.items()}
EVENT_SCOPED_VIEWS: Final[frozenset[Page]] = frozenset(
    {
        *(deliveries.search, deliveries.hold, deliveries.release, replay.download, legend.show, pauses.list_pauses),
        *(
            delivery.show,
            delivery.download,
            delivery.resolve_dead_letter,
            delivery.hold,
            delivery.release,
            delivery.cancel,
        ),
        *(recover.show_preview, recover.confirm, recover.show_result),
        *(delivery.payload, delivery.result, errors.list_error_groups, failures.list_failures),
        *(bulk.choose, bulk.preview_retry, bulk.retry, bulk.preview_cancel, bulk.cancel),
        *(bulk.preview_export, bulk.export),
        *(bulk.preview_acknowledge, bulk.acknowledge),
        *(bulk.preview_discard, bulk.discard, bulk.approve_discard, correction.show, correction.submit),
        *(
            replays.list_replays,
            plan.preview_plan,
            plan.create,
            replay.show,
            replay.decide,
            replay.start,
            replay.halt,
        ),
        *(
            replay.resume,
            replay.set_rate,
            replay.end,
            replays.halt_all,
            plan.show_progress,
            resend.new,
            resend.create,
        ),
    }
)
"""Views available to users restricted by event type. The other views aggregate all event types."""
_PREVIEWS: Final[frozenset[Page]] = frozenset(
    {bulk.choose, bulk.preview_retry, bulk.preview_cancel, bulk.preview_discard, plan.preview_plan, resend.new}
    | {recover.show_preview, bulk.preview_export, bulk.preview_acknowledge}
)


@constructor_reports_wrong_types
class Console:
    """The operator console, an ASGI application that runs on its own or mounted at any path.

    Args:
        app: The application to operate.
        resolve_actor: A function that returns the user for a request, using the host application's authentication. By
            default, users sign in with a token from ``app.tokens``. A synchronous function runs in a thread.
        origin: The console's public origin, such as ``https://ops.example.com``. Required only if a proxy rewrites the
            Host header. An ``https`` origin also marks cookies as ``Secure``.
    """

    def __init__(
        self,
        app: Redrive,
        *,
        resolve_actor: ResolveActor | None = None,
        origin: str | None = None,
    ) -> None:
        redact_access_logs()
        self._app = app
        self._access = Access(app, resolve_actor, origin)
        self._denials = DenialRecorder(app)
        self._background_queries = BackgroundQueries()
        routes = [
            Route("/static/{name}", self._serve_asset),
            Route("/healthz", HealthUrl(lambda: app.ledger).respond, methods=["GET"]),
            Route("/sign-in", self._sign_in_page, methods=["GET"]),
            Route("/sign-in", self._sign_in, methods=["POST"]),
            Route("/sign-in/{link}", self._follow_link, methods=["GET"]),
            Route("/sign-out", self._sign_out, methods=["POST"]),
            Route("/theme", self._cycle_theme, methods=["POST"]),
            Route("/metrics", MetricsEndpoint(app, self._access, self._denials).answer, methods=["GET"]),
            *(Route(path, self._endpoint(page), methods=["GET"]) for path, page in PAGES.items()),
            *(Route(path, self._endpoint(action.act, action), methods=["POST"]) for path, action in ACTIONS.items()),
            Route("/{path:path}", self._endpoint(_page_not_found), methods=["GET", "POST", "PUT", "PATCH", "DELETE"]),
        ]
        self._router = Router(routes, redirect_slashes=False)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._router(scope, receive, with_security_headers(send) if scope["type"] == "http" else send)

    # --- pages ---------------------------------------------------------------------------------------

    def _endpoint(self, page: Page, action: Action | None = None) -> Callable[[Request], Awaitable[Response]]:
        async def endpoint(request: Request) -> Response:
            return await self._handle_request(request, page, action)

        return endpoint

    async def _handle_request(self, request: Request, page: Page, action: Action | None) -> Response:
        """Authenticate a request and run its page or form action, or ask the user to sign in."""
        description = action.doing if action is not None else "view a page"
        context = RequestContext(self._app, request, {}, None if action is None else _form_page_path(action, request))
        try:
            if action is not None:
                await self._access.check_page(request, description)
            actor = await self._access.actor(request)
            form = dict(await read_form(request)) if action is not None else {}
            secret, context.form = form.pop(TOKEN_FIELD, ""), form
            if actor is None and self._access.uses_host_auth:
                await self._access.audit_denial(None, description, "not signed in")
                raise Forbidden("you are not signed in", hint="sign in first")
        except RedriveError as exc:
            return await run_in_threadpool(_error_response, context, exc)
        if actor is not None:
            return await self._handle_authenticated(context, actor, page, action)
        if action is not None:
            return await self._offer_resubmit(context, action, secret.strip())
        return RedirectResponse(
            context.href("/sign-in", next=context.current_path if context.current_path != "/" else None), 303
        )

    async def _handle_authenticated(
        self, context: RequestContext, actor: Actor, page: Page, action: Action | None
    ) -> Response:
        access = self._access
        visit = UserContext(
            context, actor, self._denials, self._background_queries, guest=access.uses_host_auth, origin=access.origin
        )
        return await run_in_threadpool(_run_view, visit, page, action)

    async def _offer_resubmit(self, context: RequestContext, action: Action, secret: str) -> Response:
        """Handle a form posted without a session, usually because the session expired.

        The response says that the action was not performed and offers to sign in and resubmit. The input is kept only
        in that page.
        """
        if secret:
            try:
                session = await run_in_threadpool(self._access.sign_in, context.request, secret)
                actor = await run_in_threadpool(self._access.session_actor, session)
            except RedriveError as exc:
                context.error = exc
            else:
                response = await self._handle_authenticated(context, actor, action.act, action)
                self._access.open_session(context.request, response, session)
                return response
        return await run_in_threadpool(context.render, "not-done.html", status=401, doing=action.doing)

    async def _serve_asset(self, request: Request) -> Response:
        asset = assets().get(request.path_params["name"])
        if asset is None:
            return Response(status_code=404)
        cache_headers = {"cache-control": f"public, max-age={_YEAR_S}, immutable"}
        return Response(asset[1], media_type=asset[0], headers=cache_headers)

    # --- signing in and out --------------------------------------------------------------------------

    async def _sign_in_page(self, request: Request) -> Response:
        context = RequestContext(self._app, request, {})
        return await run_in_threadpool(context.render, "sign-in.html", next=context.param("next"))

    async def _sign_in(self, request: Request) -> Response:
        context = RequestContext(self._app, request, {})
        try:
            await self._access.check_page(request, "sign in")
            form = await read_form(request)
            secret = await run_in_threadpool(self._access.sign_in, request, form.get("token", "").strip())
        except RedriveError as exc:
            context.error = exc
            return await run_in_threadpool(context.render, "sign-in.html", next=context.param("next"))
        response = RedirectResponse(context.safe_redirect_path(form.get("next")), 303)
        self._access.open_session(request, response, secret)
        return response

    async def _follow_link(self, request: Request) -> Response:
        """Sign in with a one-time link, and respond with a page that forwards to the overview."""
        context = RequestContext(self._app, request, {})
        if request.method == "HEAD":  # link checkers must not consume the link
            return Response()
        try:
            secret = await run_in_threadpool(self._access.sign_in, request, request.path_params["link"])
        except RedriveError as exc:
            context.error = exc
            return await run_in_threadpool(context.render, "sign-in.html", next=None)
        response = await run_in_threadpool(context.render, "signed-in.html")
        self._access.open_session(request, response, secret)
        return response

    async def _sign_out(self, request: Request) -> Response:
        context = RequestContext(self._app, request, {}, "/")
        response = RedirectResponse(context.href("/sign-in"), 303)
        try:
            await self._access.check_page(request, "sign out")
            if secret := request.cookies.get(self._access.cookie):
                await run_in_threadpool(self._app.tokens._sign_out, secret)
        except RedriveError as exc:
            return await run_in_threadpool(_error_response, context, exc)
        self._access.set_cookie(request, response, self._access.cookie, "", 0)
        return response

    async def _cycle_theme(self, request: Request) -> Response:
        """Cycle through the light, dark and system themes."""
        context = RequestContext(self._app, request, {}, "/")
        try:
            await self._access.check_page(request, "change the theme")
            form = await read_form(request)
        except RedriveError as exc:
            return await run_in_threadpool(_error_response, context, exc)
        next_themes = dict(zip(("", *THEMES), (*THEMES, ""), strict=True))
        response = RedirectResponse(context.safe_redirect_path(form.get("back")), 303)
        theme = next_themes.get(request.cookies.get(THEME_COOKIE, ""), "")
        self._access.set_cookie(request, response, THEME_COOKIE, theme, _YEAR_S)
        return response


def _form_page_path(action: Action, request: Request) -> str:
    """Return the relative path of the page that contains the action's form."""
    return re.sub(r"{(\w+)[^}]*}", lambda match: str(request.path_params[match[1]]), _PAGE_PATHS[action.page])


def _run_view(visit: UserContext, page: Page, action: Action | None) -> Response:
    """Authorize and run a view, converting exceptions to error pages."""
    try:
        try:
            if action is not None:
                require_permission(visit.actor, Role.OPERATOR, action.doing)
            if (action is not None or page in _PREVIEWS) and (tenant := visit.param("tenant")):
                visit.actor.check_tenant(tenant)  # a list may fall back to the user's own tenant, but a change may not
            if visit.event_types is not None and page not in EVENT_SCOPED_VIEWS:
                if page is home.show:
                    return visit.redirect("/deliveries")
                if page is not _page_not_found:
                    raise Forbidden(
                        f"this page covers all event types, but you can see only {', '.join(visit.event_types)}"
                    )
            return page(visit)
        except Forbidden as exc:
            entry = _audit_denial(visit, exc, action)
            if action is None or exc.param not in visit.form:
                return _permission_denied_page(visit, exc, action, entry)
            visit.error = exc  # the user can correct this field
            return action.page(visit)
        except LedgerError, NotFound:
            raise
        except RedriveError as exc:
            if action is None:
                return _error_response(visit, exc)
            visit.error = exc
            return action.page(visit)
    except RedriveError as exc:
        visit.error = None
        return _error_response(visit, exc)
    except Exception as exc:
        return error_page.render_internal_error(visit, exc, posted=action is not None)


def _action_description(action: Action | None) -> str:
    return action.doing if action is not None else "view this page"


def _audit_denial(visit: UserContext, exc: Forbidden, action: Action | None) -> int | None:
    """Record a permission denial in the audit log and return its entry number."""
    target = visit.request.path_params.get("id")
    return visit.denials.record(visit.actor, f"{_action_description(action)} {target or ''}".strip()[:200], exc.message)


def _permission_denied_page(visit: UserContext, exc: Forbidden, action: Action | None, entry: int | None) -> Response:
    response = visit.page(
        "denied.html",
        "",
        "Permission denied",
        doing=_action_description(action),
        why=exc,
        back=visit.referrer if action is None else visit.safe_redirect_path(visit.current_path),
        entry=entry if visit.actor.is_unrestricted else None,
    )
    response.status_code = exc.http_status
    return response


def _error_response(context: RequestContext, exc: RedriveError) -> Response:
    if isinstance(exc, Unauthenticated):
        return RedirectResponse(context.href("/sign-in"), 303)
    return error_page.render_error(context, exc)


def _page_not_found(visit: UserContext) -> Response:
    raise NotFound("page not found")
