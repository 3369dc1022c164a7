"""The portal mounted in a host application whose login is a cookie, and a visitor who submits its forms."""

import contextlib
import html
import re

from starlette.applications import Starlette
from starlette.routing import Mount
from starlette.testclient import TestClient
from tests.support.endpoints_rig import saas_rig

from redrive.portal import Portal
from redrive.portal.application import VIEWS

MOUNT = "/settings/webhooks"
TEMPLATE = {
    "policy": {"max_attempts": 2},
    "event_types": {
        "order.paid": {"description": "A buyer paid for an order.", "example": {"order": 1042, "currency": "EUR"}},
        "order.refunded": {"description": "An order was refunded in full.", "example": {"order": 1042}},
        "invoice.sent": "An invoice was emailed to a buyer.",
    },
}
INTERNAL_TERMS = re.compile(r"redrive|ledger|tenant|destination|dead.letter|\blease|worker|ssrf|replay|sweep", re.I)
GENERATED_ID = re.compile(r"\b[a-z]{3}_[0-9a-z]{26}\b")  # may spell an internal term by chance


@contextlib.contextmanager
def shop_rig(url, monkeypatch):
    """Yield a ``Saas`` with an event catalog."""
    with saas_rig(url, monkeypatch) as saas:
        saas.app.configure_webhooks(endpoint_template=TEMPLATE)
        yield saas


def host(app, **options):
    """Return an application that mounts the portal, and takes the tenant from the cookie ``org``."""
    defaults = {"name": "Shop", "resolve_tenant": lambda request: request.cookies.get("org")}
    return Starlette(routes=[Mount(MOUNT, Portal(app, **{**defaults, **options}))])


def fill(route, endpoint_id, delivery_id):
    """Return the path of one of the portal's routes."""
    return route.format(portal_endpoint=endpoint_id, portal_delivery=delivery_id)


def action_routes():
    return [route for route, view in VIEWS.items() if view.action]


def errors(response):
    """Return the errors on a page by field. The key None is for the form as a whole."""
    found = re.findall(r'<p class="[^"]*"(?: id="(\w+)-error")? role="alert">.*?<span>(.*?)</span>', response.text)
    return {field or None: html.unescape(text) for field, text in found}


class Visitor:
    """A browser without JavaScript. Every response is checked for internal terms."""

    def __init__(self, app, tenant="acme", base_url="http://testserver", **options):
        self.client = TestClient(host(app, **options), base_url, cookies={"org": tenant} if tenant else {})

    def get(self, path, **options):
        return self._checked(self.client.get(MOUNT + path, **options))

    def account(self):
        """Return the hidden field that a form has if it is opened now."""
        return re.search(r'name="account" value="(\w+)"', self.get("/endpoints/new").text)[1]

    def post(self, path, headers=None, **fields):
        headers = {"sec-fetch-site": "same-origin"} if headers is None else headers
        data = fields if "account" in fields else {"account": self.account(), **fields}
        return self._checked(self.client.post(MOUNT + path, data=data, headers=headers))

    def _checked(self, response):
        for step in (*response.history, response):
            text = GENERATED_ID.sub("", f"{step.url} {step.headers.raw} {step.text}")
            assert not (terms := INTERNAL_TERMS.findall(text)), f"{step.url} shows {terms}"
        return response
