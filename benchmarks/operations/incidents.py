"""Time the console during a large replay and an outage."""

import html
import re

import psycopg

from benchmarks.operations.browser import Browser
from benchmarks.operations.fill import Sizes
from benchmarks.support import ledger_fill
from redrive import Redrive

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
FORM = re.compile(r'<form class="next" method="post" action="([^"]*)">(.*?)</form>', re.DOTALL)
FIELD = re.compile(r'<input[^>]* name="([^"]*)"[^>]* value="([^"]*)"')


def time_replay(app: Redrive, browser: Browser) -> None:
    """Time the pages of a plan of most dead letters, and of its replay halfway."""
    preview = browser.open("/redrives/new", "handler=bill")
    browser.open("/", label="during the preview of a replay")
    browser.wait(preview)
    action, form_html = FORM.findall(browser.open("/redrives/new", "handler=bill&each=1").text)[0]
    form = {**dict(FIELD.findall(form_html)), "reason": "benchmark", "canary": "0", "halt": "100"}
    path, _, query = html.unescape(action).partition("?")
    progress = browser.open(path, query, label="plan a replay", form=form)
    browser.open("/", label="while a replay is planned")
    if "/making/" in progress.url.path:
        browser.open("/redrives/making/{number}", target=progress.url.path.rpartition("/")[2])
    browser.wait(progress)
    plan = app.plans.list()[0]
    browser.open("/redrives/{id}", target=plan.id, label="large plan")
    with psycopg.connect(app.url) as connection:
        connection.execute("SET LOCAL session_replication_role = replica")
        for statement in HALFWAY:
            connection.execute(statement, {"number": plan.number})
    browser.open("/redrives/{id}", target=plan.id, label="large replay, halfway")
    browser.open("/", label="during a replay")
    app.releases.halt(plan.id, reason="benchmark")
    browser.open("/redrives/{id}", target=plan.id, label="large replay, halted")


def time_outage(app: Redrive, browser: Browser, destination: str, sizes: Sizes) -> None:
    """Time the pages of a destination with a large backlog, a hundredth of which has unknown outcomes."""
    waiting = ledger_fill.fill(app.url, sizes.deliveries // 10, "webhook", destination=destination)
    ledger_fill.doubt(app.url, waiting[: len(waiting) // 100])
    ledger_fill.settle(app.url)
    app.pause(everything=True, reason="benchmark")
    in_doubt, backlog = "state=waiting&doubt=1", f"state=waiting&destination={destination}"
    browser.open("/deliveries", in_doubt, label="outage: unknown outcomes")
    browser.open("/deliveries", f"{backlog}&doubt=1", label="outage: the destination's unknown outcomes")
    browser.open("/destinations/{id:path}", target=destination, label="outage")
    browser.open("/pauses", label="outage")
    for action in ("retry", "cancel"):
        browser.wait(browser.open(f"/bulk/{action}", backlog, label="outage"))
