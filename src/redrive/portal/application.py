"""The portal's ASGI application: routing, sign-in and error handling."""

import logging
import math
import re
import secrets
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from hashlib import sha256
from importlib.resources import files
from typing import Final, NamedTuple
from urllib.parse import urlencode

from starlette.concurrency import run_in_threadpool
from starlette.datastructures import Headers
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import RedirectResponse, Response
from starlette.routing import Route, Router
from starlette.types import Receive, Scope, Send

from redrive.access.browser import read_form, with_security_headers
from redrive.access.resolver import is_same_origin
from redrive.domain.etags import PreconditionFailed
from redrive.errors import (
    ConfigError,
    Conflict,
    Forbidden,
    InvalidInput,
    NotFound,
    PayloadTooLarge,
    QuotaExceeded,
    RateLimited,
    RedriveError,
    Unauthenticated,
)
from redrive.log_redaction import redact_access_logs
from redrive.portal import actions, messages, pages
from redrive.portal.access import Customer, PortalAccess, ResolveTenant
from redrive.portal.brand import DEFAULT_COLOR, Brand
from redrive.portal.context import CustomerContext, FormError, PageContext
from redrive.portal.embedding import Embedding, is_framed
from redrive.portal.forms import without_secrets
from redrive.portal.handover import PostedForm, delete_handover, hand_over, read_handover
from redrive.process.argument_types import constructor_reports_wrong_types
lazy from redrive.app import Redrive

_log = logging.getLogger("redrive.portal")
_MAX_FIELDS: Final = 2_000
"""Each event type of the catalog is a checkbox."""
_Handler = Callable[[CustomerContext], Response]


class View(NamedTuple):
    """A page, and the handler of a form on it.

    Attributes:
        page: Renders a GET, and a POST whose form is rejected.
        action: Handles a POST.
        dialog: Name of the form that is open over the page.
        fields: The error parameters that have an input in the form.
        shows_secret: The action renders a page with a secret, so it runs in the GET that the POST redirects to.
    """

    page: _Handler
    action: _Handler | None = None
    dialog: str | None = None
    fields: tuple[str, ...] = ()
    shows_secret: bool = False


# The placeholders have a prefix, because the host's mount path may have placeholders of its own.
_ENDPOINT: Final = "/endpoints/{portal_endpoint}"
_DELIVERY: Final = "/deliveries/{portal_delivery}"
_ENDPOINT_FIELDS: Final = ("url", "description", "event_types", "channels")
VIEWS: Final[Mapping[str, View]] = {
    "/": View(pages.list_endpoints),
    "/events": View(pages.show_catalog),
    "/endpoints/new": View(pages.list_endpoints, actions.create, "new", _ENDPOINT_FIELDS),
    _ENDPOINT: View(pages.show_endpoint),
    f"{_ENDPOINT}/edit": View(pages.show_endpoint, actions.update, "edit", _ENDPOINT_FIELDS),
    f"{_ENDPOINT}/disable": View(pages.show_endpoint, actions.disable, "disable"),
    f"{_ENDPOINT}/resume": View(pages.show_endpoint, actions.resume),
    f"{_ENDPOINT}/dismiss": View(pages.show_endpoint, actions.dismiss),
    f"{_ENDPOINT}/remove": View(pages.show_endpoint, actions.remove, "remove"),
    f"{_ENDPOINT}/secret": View(pages.show_endpoint, actions.reveal_secret, shows_secret=True),
    f"{_ENDPOINT}/rotate": View(pages.show_endpoint, actions.rotate_secret, "rotate", ("overlap",)),
    f"{_ENDPOINT}/headers": View(pages.show_endpoint, actions.save_header, "header", ("headers",)),
    f"{_ENDPOINT}/headers/remove": View(pages.show_endpoint, actions.remove_header),
    f"{_ENDPOINT}/example": View(pages.show_endpoint, actions.send_example, "example", ("event_type",)),
    f"{_ENDPOINT}/recover": View(pages.show_endpoint, actions.recover, "recover", ("since",)),
    _DELIVERY: View(pages.show_delivery),
    f"{_DELIVERY}/resend": View(pages.show_delivery, actions.resend),
    f"{_DELIVERY}/erase": View(pages.show_delivery, actions.erase_payload, "erase"),
}


@constructor_reports_wrong_types
class Portal:
    """The pages on which customers manage their webhooks, as an ASGI application that mounts at any path.

    Args:
        app: The application, which must have ``secret_keys``.
        name: Your product's name.
        logo: URL, path or ``data:`` URL of a square logo, which is shown beside the name.
        color: Your brand colour, such as ``#0a7d55``. Text colours are adjusted to stay readable.
        resolve_tenant: A sync or async function that takes a Starlette request, and returns the signed-in user's
            tenant or None. To record the user's name in the audit log, return an ``Actor`` with exactly one
            tenant; it always acts in the customer role, and keeps its ``read_only``. Without this function, only portal
            links sign visitors in.
        login_url: Your login page. Visitors who are not signed in are redirected to it, with a ``next`` parameter.
        back_url: Target of a link back to your product.
        origin: The portal's public origin, such as ``https://app.example.com``. Required only if a proxy rewrites the
            Host header. An ``https`` origin also marks the session cookie as ``Secure``.
        embed_origins: Origins of your pages that may show the portal in a frame, such as ``https://app.example.com``,
            or ``self`` for the portal's own origin. They must be on the portal's site. By default, no page may.
        color_scheme: ``light``, ``dark``, or ``auto`` to follow the visitor's browser.

    Raises:
        ConfigError: An option is invalid.
    """

    def __init__(
        self,
        app: Redrive,
        *,
        name: str,
        logo: str | None = None,
        color: str = DEFAULT_COLOR,
        resolve_tenant: ResolveTenant | None = None,
        login_url: str | None = None,
        back_url: str | None = None,
        origin: str | None = None,
        embed_origins: Sequence[str] = (),
        color_scheme: str = "light",
    ) -> None:
        self._app = app
        self._brand = Brand(name, color, logo, back_url, login_url, color_scheme)
        self._access = PortalAccess(app, resolve_tenant, origin)
        self._embedding = Embedding(embed_origins)
        redact_access_logs()
        folder = files("redrive.portal") / "static"
        self._assets = {
            "portal.css": ("text/css", self._brand.stylesheet(folder).encode()),
            "portal.js": ("text/javascript", (folder / "portal.js").read_bytes()),
        }
        self._assets_version = sha256(b"".join(content for _, content in self._assets.values())).hexdigest()[:12]
        routes = [
            self._route("/assets/{portal_asset}", self._serve_asset, "GET"),
            self._route("/login", self._follow_link, "GET"),
            self._route("/notice", self._show_notice, "GET"),
            self._route("/logout", self._sign_out, "POST"),
            *(
                self._route(path, partial(self._serve_view, view), "GET", *(["POST"] if view.action else []))
                for path, view in VIEWS.items()
            ),
            self._route("/{portal_path:path}", self._not_found, "GET", "POST", "PUT", "PATCH", "DELETE"),
        ]
        self._router = Router(routes, redirect_slashes=False)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "http":
            frame_ancestors = self._embedding.frame_ancestors(Headers(scope=scope))
            send = with_security_headers(send, self._brand.logo_origin, frame_ancestors)
        await self._router(scope, receive, send)

    def _route(self, path: str, handle: Callable[[PageContext], Awaitable[Response]], *methods: str) -> Route:
        """Return a route that rejects cross-site changes, and answers any fault with a neutral page."""

        async def endpoint(request: Request) -> Response:
            page = PageContext(request, self._brand, self._assets_version)
            if request.method == "POST" and not is_same_origin(request.headers, self._access.origin):
                return page.message(messages.CROSS_SITE)
            try:
                return await handle(page)
            except HTTPException:  # from resolve_tenant, for the host application to answer
                raise
            except Exception as exc:
                return _report_fault(page, f"{request.method} {path}", exc)

        return Route(path, endpoint, methods=methods)

    async def _serve_view(self, view: View, page: PageContext) -> Response:
        request = page.request
        customers = await self._access.customers(request, page.account)
        if not customers:
            return self._ask_to_sign_in(page)
        form: Mapping[str, str] = {}
        if request.method == "POST":
            try:
                form = await read_form(request, _MAX_FIELDS)
            except (InvalidInput, ClientDisconnect) as exc:
                _enter_account(page, customers)
                return page.message(messages.FORM_TOO_LARGE if isinstance(exc, PayloadTooLarge) else messages.BAD_FORM)
            if page.account not in (None, form.get("account", "")):
                return page.message(messages.ACCOUNT_CHANGED, choices=customers)
            page.account = form.get("account", "")
        names_account = page.account is not None
        customer = _enter_account(page, customers)
        if customer is None:
            message = messages.ACCOUNT_CHANGED if names_account else messages.CHOOSE_ACCOUNT
            return page.message(message, choices=customers, keep_path=not names_account)
        if not names_account and page.is_browser:
            # A browser needs the account in its address bar, for reloads and the back button.
            return RedirectResponse(page.current_url(customer.account), 303)
        if view.dialog and not form and customer.actor.read_only:  # the operations refuse a submitted form
            return page.message(messages.READ_ONLY)

        def run() -> Response:
            context = CustomerContext(page, self._app.endpoints(customer.tenant), view.dialog, form)
            try:
                return self._serve_post(view, page, context) if form else self._serve_get(view, page, context)
            except Forbidden:
                if not customer.actor.read_only:
                    raise
                return page.message(messages.READ_ONLY)
            except NotFound:
                return page.message(messages.NOT_FOUND)
            except InvalidInput as exc:
                if exc.param != "after":
                    raise
                return page.message(messages.NOT_FOUND)

        return await run_in_threadpool(run)

    def _serve_post(self, view: View, page: PageContext, context: CustomerContext) -> Response:
        """Run a form's action, and redirect to its result or to the rejected form."""
        result = None if view.shows_secret else _submit(view, context)
        if isinstance(result, Response):
            return result
        handover = PostedForm(without_secrets(context.form), result)
        return hand_over(page, handover, self._access.origin) or _show_handover(view, context, handover)

    def _serve_get(self, view: View, page: PageContext, context: CustomerContext) -> Response:
        handover = read_handover(page)
        if handover is None:
            return view.page(context)
        response = _show_handover(view, context, handover)
        delete_handover(page, response, self._access.origin)
        return response

    async def _show_notice(self, page: PageContext) -> Response:
        """Show the page in which a POST has ended."""
        query = page.request.query_params
        message = messages.NOTICES.get(query.get("name", ""), messages.NOT_FOUND)
        if message.status >= 500:  # the database may be unreachable
            reference = query.get("reference", "")
            return page.message(message, reference if re.fullmatch("[0-9a-f]{12}", reference) else None)
        customers = await self._access.customers(page.request, page.account)
        return page.message(message, choices=() if _enter_account(page, customers) else customers)

    def _ask_to_sign_in(self, page: PageContext) -> Response:
        login_url = self._brand.login_url
        # Login pages usually refuse frames, so a frame gets a link that leaves it.
        if login_url is None or page.request.method == "POST" or is_framed(page.request.headers):
            return page.message(messages.SIGNED_OUT)
        query = urlencode({"next": page.current_url(None)})
        return RedirectResponse(f"{login_url}{'&' if '?' in login_url else '?'}{query}", 303)

    async def _follow_link(self, page: PageContext) -> Response:
        """Exchange a link for a session, and redirect so that the token leaves the address bar."""
        request = page.request
        if request.method == "HEAD":  # link checkers must not consume the link
            return Response()
        signed_in = await self._access.customers(request, page.account)
        if "token" not in request.query_params:
            return page.redirect("/") if signed_in else page.message(messages.SIGNED_OUT)
        try:
            session, customer = await run_in_threadpool(self._access.use_link, request.query_params["token"])
        except Unauthenticated:
            return page.message(messages.LINK_EXPIRED, choices=signed_in)
        has_host_login = bool(signed_in) and not signed_in[0].has_link_session
        if has_host_login and signed_in[0].tenant != customer.tenant:
            return page.message(messages.LINK_FOR_OTHER_ACCOUNT, choices=signed_in)
        if has_host_login and customer.actor.read_only and not signed_in[0].actor.read_only:
            _log.warning(
                "refused a read-only link of tenant %s, because your login gives its visitor full access; to restrict "
                "that user, return an Actor with read_only=True from resolve_tenant or PORTAL_TENANT",
                customer.tenant,
            )
            return page.message(messages.LINK_CANNOT_RESTRICT)
        page.enter(signed_in[0] if has_host_login else customer)
        response = page.redirect("/")
        if not has_host_login:
            await run_in_threadpool(self._access.open_session, request, response, session, customer.account)
        return response

    async def _sign_out(self, page: PageContext) -> Response:
        """End the session of the tab's account. A request that names no account ends all of the browser's."""
        response = page.redirect("/login")
        await run_in_threadpool(self._access.close_sessions, page.request, response, page.account)
        return response

    async def _serve_asset(self, page: PageContext) -> Response:
        asset = self._assets.get(page.request.path_params["portal_asset"])
        if asset is None:
            return Response(status_code=404)
        return Response(asset[1], media_type=asset[0], headers={"cache-control": "public, max-age=31536000, immutable"})

    async def _not_found(self, page: PageContext) -> Response:
        _enter_account(page, await self._access.customers(page.request, page.account))
        return page.message(messages.NOT_FOUND)


def _enter_account(page: PageContext, customers: Sequence[Customer]) -> Customer | None:
    """Set and return the page's visitor. Return None if the tab's account is ambiguous or not signed in."""
    matches = [customer for customer in customers if page.account in (None, customer.account)]
    if len(matches) != 1:
        return None
    page.enter(matches[0])
    return matches[0]


def _submit(view: View, context: CustomerContext) -> Response | FormError:
    """Run a form's action. Return its response, or an error that the customer can correct."""
    assert view.action is not None
    try:
        return view.action(context)
    except ConfigError:
        raise
    except PreconditionFailed as exc:
        return FormError(None, messages.STALE_FORM, exc.http_status)
    except (InvalidInput, Conflict, QuotaExceeded) as exc:
        field = exc.param if exc.param in view.fields else None
        retry_after_s = exc.retry_after_s if isinstance(exc, RateLimited) else None
        return FormError(field, messages.explain(exc), exc.http_status, retry_after_s)


def _show_handover(view: View, context: CustomerContext, handover: PostedForm) -> Response:
    """Render the page that a POST has asked for: a secret, or the rejected form with its error."""
    result = handover.error or (_submit(view, context) if view.shows_secret else view.page(context))
    if isinstance(result, Response):
        return result
    context.form, context.error = handover.form, result
    response = view.page(context)
    response.status_code = result.status
    if result.retry_after_s is not None:
        response.headers["retry-after"] = str(math.ceil(result.retry_after_s))
    return response


def _report_fault(page: PageContext, route: str, exc: Exception) -> Response:
    """Log a server-side fault, and return a page that shows only the log entry's reference."""
    reference = secrets.token_hex(6)
    if isinstance(exc, RedriveError):
        _log.error("request %s (%s): %s%s", reference, route, exc.message, f"; {exc.hint}" if exc.hint else "")
    else:
        _log.error("request %s (%s): unexpected %s", reference, route, type(exc).__name__, exc_info=exc)
    is_temporary = isinstance(exc, RedriveError) and exc.http_status == 503
    return page.message(messages.UNAVAILABLE if is_temporary else messages.SERVER_FAULT, reference)
