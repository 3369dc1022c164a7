"""The state of one portal request, and the rendering of its response."""

from collections.abc import Mapping, Sequence
from functools import cache
from typing import NamedTuple
from urllib.parse import quote, urlencode

from jinja2 import Environment, PackageLoader, StrictUndefined
from starlette.requests import Request
from starlette.responses import HTMLResponse, RedirectResponse, Response

from redrive.access.browser import mount_path
from redrive.domain.etags import PreconditionFailed
from redrive.portal import formatting, messages
from redrive.portal.access import ACCOUNT_PARAMETER, Customer
from redrive.portal.brand import Brand
from redrive.portal.embedding import is_framed
lazy from redrive.endpoints.service import Endpoints


@cache
def _templates() -> Environment:
    environment = Environment(
        loader=PackageLoader("redrive.portal"),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    environment.filters.update(formatting.FILTERS)
    return environment


class FormError(NamedTuple):
    """A rejected form. ``field`` is the input that the text belongs beside, or None for the whole form."""

    field: str | None
    text: str
    status: int = 422
    retry_after_s: float | None = None

    @property
    def is_stale(self) -> bool:
        """Whether the endpoint was changed after the form was opened."""
        return self.status == PreconditionFailed.http_status


class PageContext:
    """A request whose visitor may not be signed in.

    Attributes:
        account: Digest of the tab's account, which every link and redirect carries. None if it is not known.
        customer: The visitor, if signed in to that account.
    """

    def __init__(self, request: Request, brand: Brand, assets_version: str) -> None:
        self.request = request
        self.brand = brand
        self.assets_version = assets_version
        self.account = request.query_params.get(ACCOUNT_PARAMETER)
        self.customer: Customer | None = None

    @property
    def is_browser(self) -> bool:
        return "text/html" in self.request.headers.get("accept", "")

    def enter(self, customer: Customer) -> None:
        """Make a visitor's account the account of this tab."""
        self.customer, self.account = customer, customer.account

    def href(self, path: str, **query: object) -> str:
        """Return the URL of a path in the portal, in the tab's account. Parameters that are None are omitted."""
        query = {ACCOUNT_PARAMETER: self.account, **query}
        parameters = urlencode({name: value for name, value in query.items() if value is not None})
        path, hash_sign, fragment = path.partition("#")
        return f"{mount_path(self.request)}{path}{'?' if parameters else ''}{parameters}{hash_sign}{fragment}"

    def current_url(self, account: str | None) -> str:
        """Return the requested URL, in ``account`` if it is set."""
        query = {**self.request.query_params, **({} if account is None else {ACCOUNT_PARAMETER: account})}
        path, mount = quote(self.request.scope["path"], safe="/@:+=~"), mount_path(self.request)
        if not f"{path}/".startswith(f"{mount}/"):  # some servers leave the root path out
            path = mount + path
        return path + (f"?{urlencode(query)}" if query else "")

    def redirect(self, path: str, **query: object) -> Response:
        """Redirect to a path in the portal."""
        return RedirectResponse(self.href(path, **query), 303)

    def render(self, template: str, **variables: object) -> Response:
        """Render a template inside the layout."""
        layout = {
            "brand": self.brand,
            "customer": self.customer,
            "may_change": self.customer is not None and not self.customer.actor.read_only,
            "is_framed": is_framed(self.request.headers),
            "href": self.href,
            "asset": self._asset_url,
        }
        defaults = {"confirmation": None, "dialog": None, "error": None}
        return HTMLResponse(_templates().get_template(template).render({**layout, **defaults, **variables}))

    def message(
        self,
        message: messages.ErrorPage,
        reference: str | None = None,
        *,
        choices: Sequence[Customer] = (),
        keep_path: bool = False,
    ) -> Response:
        """Render a page that needs no database. After a POST, redirect a browser to it, so that it can go back there.

        Args:
            message: The page's status and text.
            reference: Identifies a fault's log entry.
            choices: Visitors in whose accounts the page offers to continue.
            keep_path: Continue on the requested page instead of the list of endpoints.
        """
        if self.request.method == "POST" and self.is_browser:
            name = next(name for name, notice in messages.NOTICES.items() if notice == message)
            return self.redirect("/notice", name=name, reference=reference)
        account_urls = {
            choice.label: self.current_url(choice.account)
            if keep_path
            else self.href("/", **{ACCOUNT_PARAMETER: choice.account})
            for choice in choices
        }
        text = message.text.format(name=self.brand.name)
        response = self.render(
            "message.html", title=message.title, text=text, reference=reference, accounts=account_urls
        )
        response.status_code = message.status
        return response

    def _asset_url(self, name: str) -> str:
        return f"{mount_path(self.request)}/assets/{name}?v={self.assets_version}"


class CustomerContext:
    """A signed-in customer's request. ``endpoints`` is its only access to data.

    Attributes:
        dialog: Name of the form that is open over the page, if any.
        form: The posted fields. Empty for a GET.
        error: The reason why ``form`` was rejected.
    """

    def __init__(self, page: PageContext, endpoints: Endpoints, dialog: str | None, form: Mapping[str, str]) -> None:
        assert page.customer is not None
        self._page = page
        self.actor = page.customer.actor
        self.endpoints = endpoints
        self.dialog = dialog
        self.form = form
        self.error: FormError | None = None
        self.query = page.request.query_params
        self.endpoint_id: str = page.request.path_params.get("portal_endpoint", "")
        self.delivery_id: str = page.request.path_params.get("portal_delivery", "")
        self.redirect = page.redirect

    def render(self, template: str, **variables: object) -> Response:
        """Render a page with its open form, error and confirmation."""
        confirmation = messages.confirmation(self.query)
        return self._page.render(template, dialog=self.dialog, error=self.error, confirmation=confirmation, **variables)
