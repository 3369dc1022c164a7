"""Time every page of the console and the portal."""

import html
import re
import time
from collections.abc import Mapping
from functools import partial
from typing import Final

from httpx2 import Response
from starlette.testclient import TestClient
from tests.support import portal_rig

from benchmarks.operations.fill import HANDLERS, SUBJECT
from benchmarks.operations.interfaces import USERS
from benchmarks.operations.ledger import Targets
from benchmarks.operations.pages import pages, search_pages
from benchmarks.operations.timings import Call, Kind, Refused, Timings
from benchmarks.scenario import RunFailed
from redrive import Redrive
from redrive.console import Console
from redrive.console.application import PAGES
from redrive.domain.actor import Actor, Role
from redrive.portal import Portal
from redrive.portal.application import VIEWS

BACKGROUND_LIMIT_S: Final = 120
REFRESH_LINK: Final = re.compile(r'<a class="btn main" href="([^"]*)"')
SELECTIONS: Final = ("/bulk", "/recover", "/redrives/new", "/resends/new")
"""The pages with these prefixes preview an action on the deliveries that the query selects."""
OTHER_PAGES: Final = {"/redrives/making/{number}"}
"""Timed during the replay."""
DOWNLOADS: Final = {"/audit.csv"}


class Browser:
    """Opens the console's pages as one of the ``USERS``."""

    def __init__(self, timings: Timings, app: Redrive, user: str) -> None:
        actor = Actor("ada", Role.ADMIN, "console", USERS[user])
        console = Console(app, resolve_actor=lambda request: actor)
        self._client = TestClient(console, headers={"sec-fetch-site": "same-origin"})
        self._timings, self._user = timings, user

    def open(
        self, route: str, query: str = "", *, target: str = "", label: str = "", form: Mapping[str, str] | None = None
    ) -> Response | None:
        """Time a page's first response. ``label`` identifies the case if the query differs between the ledgers."""
        url = f"{re.sub(r'{.*}', target, route)}?{query}"

        def request() -> Response:
            response = self._client.request("POST" if form else "GET", url, data=form)
            return _accepted(response)

        call = Call("console", self._user, route, label or query)
        response = self._timings.measure(call, Kind.BULK_READ if route in DOWNLOADS else Kind.READ, request)
        if USERS[self._user] and self._timings.refusals.get(call) == "403":  # the page covers all tenants
            del self._timings.refusals[call]
        return response

    def wait(self, response: Response | None) -> None:
        """Reload a page, or follow its refresh link, until its background query has finished."""
        deadline = time.monotonic() + BACKGROUND_LIMIT_S
        while response is not None and 'aria-busy="true"' in response.text:
            if time.monotonic() > deadline:
                raise RunFailed(f"{response.url} was still loading after {BACKGROUND_LIMIT_S} s")
            time.sleep(0.2)
            links = REFRESH_LINK.findall(response.text) if response.url.path.startswith("/redrives") else ()
            response = self._client.get(html.unescape(links[-1]) if links else response.url).raise_for_status()


def time_console(timings: Timings, app: Redrive, user: str, targets: Targets) -> None:
    """Time each page for the subject's objects, and the lists and searches of ``pages.py``."""
    browser, own = Browser(timings, app, user), targets.own
    objects = {
        "batches": {"": own.batch},
        "deliveries": {"dead": own.dead},
        "destinations": {"": own.destination},
        "handlers": {"webhook": "webhook", "job": HANDLERS[2]},
        "redrives": {"planned": own.planned, "running": own.running},
        "sweeps": {"": targets.sweep},
    }
    for route in PAGES:
        if route in OTHER_PAGES:
            continue
        if route == "/sweeps/{id}/run":
            browser.wait(browser.open(route, target="notes"))
        elif "{" in route:
            for label, target in objects[route.split("/")[1]].items():
                browser.wait(browser.open(route, target=target, label=label))
        else:
            needs_tenant = route.startswith((*SELECTIONS, "/tenants"))
            browser.wait(browser.open(route, f"tenant={SUBJECT}" if needs_tenant else ""))
    if USERS[user]:
        return
    wide_previews = {path: path for path in ("/recover?handler=mail", "/bulk/discard?handler=webhook")}
    for label, url in (pages(app, targets.busiest) | search_pages(app) | wide_previews).items():
        path, _, query = url.partition("?")
        route = re.sub(r"\b[a-z]{3}_[0-9a-z]{26}", "{id}", path)
        target = "".join(re.findall(r"\b[a-z]{3}_[0-9a-z]{26}", path))
        browser.wait(browser.open(route, query, target=target, label="" if label == url else label))


def time_portal(timings: Timings, app: Redrive, targets: Targets) -> None:
    client = TestClient(Portal(app, name="Shop", resolve_tenant=lambda request: SUBJECT))

    def request(url: str) -> Response:
        return _accepted(client.get(url))

    for route in VIEWS:
        url = portal_rig.fill(route, targets.endpoint, targets.endpoint_dead)
        timings.measure(Call("portal", "tenant", route), Kind.READ, partial(request, url))


def _accepted(response: Response) -> Response:
    if response.is_client_error:
        raise Refused(str(response.status_code))
    return response.raise_for_status()
