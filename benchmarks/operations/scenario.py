"""The time of every operation through every interface, on a small and a large PostgreSQL ledger."""

import contextlib
import logging
import tempfile
from pathlib import Path
from typing import Final

from tests.support.cli_rig import Receiver, receiver

from benchmarks.operations.browser import Browser, time_console, time_portal
from benchmarks.operations.fill import Sizes
from benchmarks.operations.incidents import time_outage, time_replay
from benchmarks.operations.interfaces import INTERFACES, USERS, time_operations
from benchmarks.operations.ledger import Targets, application, build
from benchmarks.operations.submissions import time_submissions
from benchmarks.operations.text_search import time_searches
from benchmarks.operations.timings import Kind, Timings, print_worst
from benchmarks.scenario import Context, Figures, Row, RunFailed, Scenario
from redrive import Redrive

SMALL: Final = 10_000
LARGE: Final = 1_000_000
LIMIT_MS: Final = 1000


def time_pages(timings: Timings, app: Redrive, targets: Targets, sizes: Sizes) -> Figures:
    """Time the pages and the submissions, and return the figures of text searches."""
    for user in USERS:
        time_console(timings, app, user, targets)
    time_portal(timings, app, targets)
    with contextlib.chdir(".."):  # the settings file would contradict the proxy's URL
        searches = time_searches(app.url, sizes.tenant_names[-2]) if sizes.deliveries > SMALL else {}
    time_submissions(timings, app)
    browser = Browser(timings, app, "admin")
    time_replay(app, browser)
    time_outage(app, browser, targets.busiest, sizes)
    return searches


def time_ledger(context: Context, hooks: Receiver, deliveries: int) -> tuple[Timings, Figures]:
    """Build a ledger, and give each interface and user a copy, so that all make the same changes."""
    sizes, timings, built = Sizes.of(deliveries), Timings(), []
    folder = Path(tempfile.mkdtemp(dir=context.folder))
    context.templates.discard("operations")
    template = context.template("operations", lambda url: built.append(build(url, sizes, folder, hooks)))
    (targets,) = built
    for interface in INTERFACES:
        for user in USERS:
            with context.database(template) as url, application(url, folder, hooks) as app:
                time_operations(timings, interface, user, app, targets, hooks)
    with context.database(template) as url, application(url, folder, hooks) as app:
        return timings, time_pages(timings, app, targets, sizes)


def compare(context: Context) -> Figures:
    logging.disable(logging.WARNING)  # a command leaves a log handler on its closed stream
    context.stack.callback(logging.disable, logging.NOTSET)
    with receiver() as hooks:
        small, _ = time_ledger(context, hooks, SMALL)
        large, searches = time_ledger(context, hooks, context.scaled(LARGE, minimum=2 * SMALL))
    print_worst(small, large)
    if refusals := [*small.unexpected_refusals(Timings()), *large.unexpected_refusals(small)]:
        raise RunFailed("\n".join(["these calls were refused:", *refusals]))
    return searches | {
        "page": large.slowest(Kind.READ, "console"),
        "portal": large.slowest(Kind.READ, "portal"),
        "read": large.slowest(Kind.READ, "library", "rest"),
        "command": large.slowest(Kind.READ, "cli"),
        "process": large.slowest(Kind.READ, "process"),
    }


TITLES: Final = {
    "page": "Slowest console page, also during a replay or an outage",
    "portal": "Slowest portal page",
    "read": "Slowest reading call of the library or the REST API",
    "command": "Slowest reading command, without start-up",
    "process": "`redrive status` as a new process",
}
SCENARIO = Scenario(
    rows=[
        *(Row(name, title, "compare", name, "{:.0f} ms", at_most=LIMIT_MS) for name, title in TITLES.items()),
        Row(
            "search_tenant",
            "Search for an order number in one tenant, 2 ms away",
            "compare",
            "tenant",
            "{:.0f} ms",
            baseline="compare",
            baseline_title="The tenant's list",
            baseline_figure="list",
            at_most=2,
        ),
        Row("search_slowest", "Slowest page of a search, 2 ms away", "compare", "slowest", "{:.0f} ms", at_most=2000),
    ],
    workloads={"compare": compare},
    runs=1,
)
