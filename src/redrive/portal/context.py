"""The state of one portal request, and the rendering of its response."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import urlencode

from jinja2 import Environment, PackageLoader, StrictUndefined
from starlette.requests import Request
from starlette.responses import HTMLResponse, RedirectResponse, Response

from redrive.auth.browser import mount_path
from redrive.portal import formatting, messages
from redrive.portal.access import Customer
from redrive.portal.brand import Brand

if TYPE_CHECKING:
    from redrive.endpoints.service import Endpoints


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


class PageContext:
    """A request whose visitor may not be signed in."""

    def __init__(self, request: Request, brand: Brand, assets_version: str) -> None:
        self.request = request
        self.brand = brand
        self.assets_version = assets_version
        self.customer: Customer | None = None

    def href(self, path: str, **query: object) -> str:
        """Return the URL of a path in the portal. Query parameters that are None are omitted."""
        parameters = urlencode({name: value for name, value in query.items() if value is not None})
        return f"{mount_path(self.request)}{path}{'?' if parameters else ''}{parameters}"

    def redirect(self, path: str, **query: object) -> Response:
        """Redirect to a path in the portal."""
        return RedirectResponse(self.href(path, **query), 303)

    def render(self, template: str, **variables: object) -> Response:
        """Render a template inside the layout."""
        layout = {"brand": self.brand, "customer": self.customer, "href": self.href, "version": self.assets_version}
        defaults = {"confirmation": None, "dialog": None, "error": None}
        return HTMLResponse(_templates().get_template(template).render({**layout, **defaults, **variables}))

    def message(self, message: messages.ErrorPage, reference: str | None = None) -> Response:
        """Render a page that needs no database. ``reference`` identifies a fault's log entry."""
        text = message.text.format(name=self.brand.name)
        response = self.render("message.html", title=message.title, text=text, reference=reference)
        response.status_code = message.status
        return response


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
