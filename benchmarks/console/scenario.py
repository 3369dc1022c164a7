"""Response times of the console on a large PostgreSQL ledger, including during a replay and an outage."""

import html
import math
import re
import time
from statistics import median

import psycopg
from httpx2 import Response
from starlette.testclient import TestClient

from benchmarks.console import fill as console_fill
from benchmarks.console.pages import pages, search_pages
from benchmarks.console.text_search import time_searches
from benchmarks.scenario import Context, Figures, Row, RunFailed, Scenario
from benchmarks.support import ledger_fill
from redrive import Redrive
from redrive.console import Console
from redrive.domain.actor import Actor, Role

SIZES = {"deliveries": 1_000_000, "dead": 100_000, "failing": 60_000, "tenants": 10_000, "unavailable": 300}
BACKGROUND_LIMIT_S = 120
HALFWAY = (
    """
    UPDATE redrive.redrive_item SET at = redrive.clock_us(), why = CASE WHEN dead_letter %% 200 = 0 THEN 'http_4xx' END,
           state = CASE WHEN dead_letter %% 200 = 0 THEN 'failed' ELSE 'delivered' END
    WHERE redrive = %(number)s AND dead_letter <= (
      SELECT percentile_disc(0.5) WITHIN GROUP (ORDER BY dead_letter) FROM redrive.redrive_item
      WHERE redrive = %(number)s)
    """,
    """
    UPDATE redrive.redrive r SET released = i.delivered + i.failed, delivered = i.delivered, failed = i.failed,
           reached = i.reached
    FROM (SELECT count(*) FILTER (WHERE state = 'delivered') AS delivered, max(dead_letter) AS reached,
                 count(*) FILTER (WHERE state = 'failed') AS failed
          FROM redrive.redrive_item WHERE redrive = %(number)s AND state <> 'to_go') i
    WHERE r.redrive = %(number)s
    """,
)
"""Marks half of a replay as sent, with one failure in 200."""


WAITING, IN_DOUBT = 250_000, 2_500
REFRESH_LINK = re.compile(r'<a class="btn main" href="([^"]*)"')
FORM = re.compile(r'<form class="next" method="post" action="([^"]*)">(.*?)</form>', re.DOTALL)
FIELD = re.compile(r'<input[^>]* name="([^"]*)"[^>]* value="([^"]*)"')
SAME_ORIGIN = {"sec-fetch-site": "same-origin"}


class PageTimer:
    """Requests pages as an administrator, and records the slowest response of each group in milliseconds."""

    def __init__(self, app: Redrive) -> None:
        actor = Actor("ada", Role.ADMIN, "console")
        self._browser = TestClient(Console(app, resolve_actor=lambda request: actor))
        self.slowest: Figures = {}

    def request(self, group: str, path: str, *, repeats: int = 7, form: dict[str, str] | None = None) -> Response:
        """Record the median time of a request, and return the last response."""
        times = []
        for _ in range(repeats):
            started_at = time.monotonic()
            response = self._browser.request("POST" if form else "GET", path, data=form, headers=SAME_ORIGIN)
            times.append((time.monotonic() - started_at) * 1000)
            response.raise_for_status()
        print(f"    {median(times):>5.0f} ms {path}", flush=True)
        self.slowest[group] = max(median(times), self.slowest.get(group, 0))
        return response

    def wait(self, response: Response, *, reload: bool = False) -> None:
        """Reload a page, or follow its refresh link, until its background query has finished."""
        deadline = time.monotonic() + BACKGROUND_LIMIT_S
        while 'aria-busy="true"' in response.text:
            if time.monotonic() > deadline:
                raise RunFailed(f"{response.url} was still loading after {BACKGROUND_LIMIT_S} s")
            time.sleep(0.2)
            url = response.url if reload else html.unescape(REFRESH_LINK.findall(response.text)[-1])
            response = self._browser.get(url).raise_for_status()

    def preview(self, path: str) -> None:
        self.wait(self.request("preview", path, repeats=1), reload=True)


def time_replay(app: Redrive, timer: PageTimer) -> None:
    """Time the pages of a plan of most dead letters, and of its replay halfway."""
    response = timer.request("replay", "/redrives/new?handler=bill")
    timer.request("replay", "/")
    timer.wait(response)
    action, form_html = FORM.findall(timer.request("replay", "/redrives/new?handler=bill&each=1").text)[0]
    form = {**dict(FIELD.findall(form_html)), "reason": "benchmark", "canary": "0", "halt": "100"}
    response = timer.request("replay", html.unescape(action), repeats=1, form=form)
    timer.request("replay", "/")
    timer.wait(response)
    (plan,) = app.plans.list()
    path = f"/redrives/{plan.id}"
    timer.request("replay", path)
    with psycopg.connect(app.url) as connection:
        connection.execute("SET LOCAL session_replication_role = replica")
        for statement in HALFWAY:
            connection.execute(statement, {"number": plan.number})
    timer.request("replay", path)
    timer.request("replay", "/")
    app.releases.halt(plan.id, reason="benchmark")
    timer.request("replay", path)


def time_outage(app: Redrive, timer: PageTimer, destination: str, context: Context) -> None:
    """Time the pages of a destination with a large backlog, part of which has unknown outcomes."""
    waiting = ledger_fill.fill(app.url, context.scaled(WAITING), "webhook", destination=destination)
    ledger_fill.doubt(app.url, waiting[: context.scaled(IN_DOUBT)])
    ledger_fill.settle(app.url)
    app.pause(everything=True, reason="benchmark")
    in_doubt = "/deliveries?state=waiting&doubt=1"
    for path in (in_doubt, f"{in_doubt}&destination={destination}", f"/destinations/{destination}", "/pauses"):
        timer.request("page", path)
    for action in ("retry", "cancel"):
        timer.preview(f"/bulk/{action}?state=waiting&destination={destination}")


def scaled_sizes(context: Context) -> console_fill.Sizes:
    return console_fill.Sizes(**{name: math.ceil(size * context.scale) for name, size in SIZES.items()})


def search(context: Context) -> Figures:
    sizes = scaled_sizes(context)
    with context.database() as url, Redrive(url) as app:
        ledger_fill.prepare(url)
        console_fill.fill(app, sizes._replace(tenants=max(2, sizes.tenants)))
        ledger_fill.settle(url)
        return time_searches(url)


def browse(context: Context) -> Figures:
    sizes = scaled_sizes(context)
    with context.database() as url, Redrive(url, recovery={"approve_over": "never"}) as app:
        ledger_fill.prepare(url)
        destination = console_fill.fill(app, sizes)
        ledger_fill.settle(url)
        console_fill.store_statistics(app)
        timer = PageTimer(app)
        for path in (pages(app, destination) | search_pages(app)).values():
            timer.wait(timer.request("page", path))
        timer.preview("/recover?handler=mail")
        timer.preview("/bulk/discard?handler=bill")
        time_replay(app, timer)
        time_outage(app, timer, destination, context)
    return timer.slowest


TITLES = {
    "page": "Slowest list or detail page",
    "replay": "Slowest page during a replay of 90,000",
    "preview": "Slowest first response of a bulk preview",
}
LIMITS_MS = {"page": 395, "replay": 468, "preview": 300}
SCENARIO = Scenario(
    rows=[
        *(
            Row(group, title, "browse", group, "{:.0f} ms", at_most=LIMITS_MS[group], target=300)
            for group, title in TITLES.items()
        ),
        Row(
            "search_tenant",
            "Search for an order number in one tenant, 2 ms away",
            "search",
            "tenant",
            "{:.0f} ms",
            baseline="search",
            baseline_title="The tenant's list",
            baseline_figure="list",
            at_most=2,
        ),
        Row("search_slowest", "Slowest page of a search, 2 ms away", "search", "slowest", "{:.0f} ms", at_most=2000),
    ],
    workloads={"browse": browse, "search": search},
    runs=1,
)
