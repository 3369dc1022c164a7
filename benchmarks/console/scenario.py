"""How long each page of the console takes on a large ledger: ``make bench-console``.

The ledger is on a private, durable PostgreSQL server. It has a million deliveries, 10,000 tenants with a destination
each, and 50 handlers. Of the deliveries, 100,000 are dead letters and 60,000 are failing and in backoff. Most dead
letters then go into one plan, which is replayed halfway. Finally, 250,000 more deliveries wait behind a pause.

Each result is the median of seven requests. The exit status is 1 if a page or a single statement exceeds its threshold.

    python benchmarks/console.py [--scale 0.05] [--deliveries 1000000] [--dead 100000] [--only /destinations]

With ``--data FOLDER``, the first run saves the filled database there, and later runs copy it instead of filling one.
Its sizes are those of the first run. Delete the folder after an hour, when its deliveries in backoff become due.
"""

from __future__ import annotations

import argparse
import html
import math
import re
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

import psycopg
from starlette.testclient import TestClient
from tests.support.services.postgres import PostgresServer

from benchmarks.console import fill as console_fill
from benchmarks.console.pages import pages, search_pages
from benchmarks.support import ledger_fill
from benchmarks.support.postgres_server import benchmark_server, has_statements
from redrive import Redrive
from redrive.console import Console
from redrive.domain.actor import Actor, Role
from redrive.domain.gates import Gate, GateKind

DATABASE = "console"
TARGET_MS = 300
STATEMENT_MS = 1_000
SLOWEST = """
    SELECT max_exec_time, query FROM pg_stat_statements WHERE query NOT LIKE '%pg_stat_statements%'
    ORDER BY 1 DESC LIMIT 1
"""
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
"""Half of a redrive has gone out, and one in 200 failed again."""


WAITING, IN_DOUBT = 250_000, 2_500
REFRESH_LINK = re.compile(r'<a class="btn main" href="([^"]*)"')
FORM = re.compile(r'<form class="next" method="post" action="([^"]*)">(.*?)</form>', re.DOTALL)
FIELD = re.compile(r'<input[^>]* name="([^"]*)"[^>]* value="([^"]*)"')
SAME_ORIGIN = {"sec-fetch-site": "same-origin"}


class PageTimer:
    """Somebody who looks at pages, how long they took, and the slowest of the statements that were run for them."""

    def __init__(self, app: Redrive) -> None:
        ada = Actor("ada", Role.ADMIN, "console")
        self._browser = TestClient(Console(app, resolve_actor=lambda request: ada))
        self._server = psycopg.connect(app.url, autocommit=True) if has_statements() else None
        if self._server is not None:
            self._server.execute("CREATE EXTENSION IF NOT EXISTS pg_stat_statements")
        self.slow = 0
        self.slowest: tuple[float, str] | None = None

    def at(self, path: str, name: str = "") -> str:
        """Print the median of seven requests; the last answer."""
        if self._server is not None:
            self._server.execute("SELECT pg_stat_statements_reset()")
        times, cpu_times = [], []
        for _ in range(7):
            started, cpu_started = time.monotonic(), time.process_time()
            response = self._browser.get(path)
            cpu_times.append((time.process_time() - cpu_started) * 1000)
            times.append((time.monotonic() - started) * 1000)
            assert response.status_code == 200, path
        self._report_time(name or path, median(times), f"  ({median(cpu_times):.0f} ms of CPU in Python)")
        return response.text

    def once(self, path: str, name: str) -> None:
        """Time one request for a page that starts a background query, and then the query."""
        started = time.monotonic()
        response = self._browser.get(path)
        self._report_time(name, (time.monotonic() - started) * 1000)
        while 'aria-busy="true"' in response.text:
            time.sleep(0.2)
            response = self._browser.get(response.url)
        assert response.status_code == 200, path
        print(f"{'until it is counted':<42}{time.monotonic() - started:>6.1f} s", flush=True)

    def late(self, page: str, name: str = "") -> None:
        """Wait until what a page says is to come has come, which has no bar; print how long that took, under a name."""
        started = time.monotonic()
        while 'aria-busy="true"' in page:
            time.sleep(0.2)
            page = self._browser.get(html.unescape(REFRESH_LINK.findall(page)[-1])).text
        if name:
            print(f"{name:<42}{time.monotonic() - started:>6.1f} s", flush=True)

    def press(self, page: str, name: str, **fields: str) -> str:
        """Post the form of a page's next step, and print how long the answer takes."""
        action, form_html = FORM.findall(page)[0]
        started = time.monotonic()
        response = self._browser.post(
            html.unescape(action), data={**dict(FIELD.findall(form_html)), **fields}, headers=SAME_ORIGIN
        )
        self._report_time(name, (time.monotonic() - started) * 1000)
        assert response.status_code == 200, name
        return response.text

    def _report_time(self, name: str, elapsed_ms: float, note: str = "") -> None:
        is_too_slow = elapsed_ms > TARGET_MS
        self.slow += is_too_slow
        print(f"{name:<42}{elapsed_ms:>6.0f} ms{note}{'  over the bar' if is_too_slow else ''}", flush=True)
        self._record_slowest_statement()

    def _record_slowest_statement(self) -> None:
        """Whatever a statement begins with: pages ask with SELECT and WITH, and what they do may write."""
        statement = None if self._server is None else self._server.execute(SLOWEST).fetchone()
        if statement is not None and (self.slowest is None or statement[0] > self.slowest[0]):
            self.slowest = statement

    def close(self) -> None:
        if self._server is not None:
            self._server.close()


def redrives(app: Redrive, timer: PageTimer) -> None:
    """Time the pages of a plan of most dead letters, and of its replay halfway."""
    page = timer.at("/redrives/new?handler=bill", "a new plan, while each is looked at")
    timer.at("/", "/ meanwhile")
    timer.late(page, "until each was")
    page = timer.at("/redrives/new?handler=bill&each=1", "a new plan, when each was")
    page = timer.press(page, "asking for a plan", reason="benchmark", canary="0", halt="100")
    timer.at("/", "/ while it is made")
    timer.late(page, "until it is")
    (plan,) = app.plans.list()
    page = f"/redrives/{plan.id}"
    timer.at(page, f"a plan of {plan.selected:,}")
    with psycopg.connect(app.url) as connection:
        connection.execute("SET LOCAL session_replication_role = replica")
        for statement in HALFWAY:
            connection.execute(statement, {"number": plan.number})
    timer.at(page, "its release, halfway")
    timer.at("/", "/ meanwhile")
    app.releases.halt(plan.id, reason="benchmark")
    timer.at(page, "the same, halted")


def outage(app: Redrive, timer: PageTimer, target: str, scale: float) -> None:
    """The pages of a destination that has taken nothing for long: very many wait, and some may have taken effect."""
    count = math.ceil(WAITING * scale)
    waiting = ledger_fill.fill(app.url, count, "webhook", destination=target)
    ledger_fill.doubt(app.url, waiting[: math.ceil(IN_DOUBT * scale)])
    ledger_fill.settle(app.url)
    app.operations.pausing.pause(Gate(GateKind.ALL), reason="benchmark")
    timer.at("/deliveries?state=waiting&doubt=1", f"those in doubt, of {count:,} that wait")
    timer.at(f"/deliveries?state=waiting&doubt=1&destination={target}", "the same of a destination")
    timer.at(f"/destinations/{target}", "its page")
    for action in ("retry", "cancel"):
        timer.once(f"/bulk/{action}?state=waiting&destination={target}", f"preview: {action} {count:,}")
    timer.at("/pauses", "/pauses, with how many are in doubt")


def prepare(server: PostgresServer, sizes: console_fill.Sizes, saved: Path | None) -> None:
    """Fill the database, or restore it from the folder ``saved``. If that does not exist, save the database there."""
    if saved is not None and saved.exists():
        server.stop()
        settings = (server.data / "postgresql.conf").read_text()  # names this server's socket folder
        shutil.rmtree(server.data)
        subprocess.run(["cp", "-a", saved, server.data], check=True)
        (server.data / "postgresql.conf").write_text(settings)
        server.start_again()
        return
    url = server.url(server.create_database(DATABASE))
    ledger_fill.prepare(url)
    with Redrive(url) as app:
        console_fill.fill(app, sizes)
        ledger_fill.settle(url)
        console_fill.store_statistics(app)
    if saved is not None:
        server.stop()
        subprocess.run(["cp", "-a", server.data, saved], check=True)
        server.start_again()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--deliveries", type=int, default=1_000_000)
    parser.add_argument("--dead", type=int, default=100_000)
    parser.add_argument("--failing", type=int, default=60_000, help="deliveries in backoff")
    parser.add_argument("--tenants", type=int, default=10_000, help="tenants, each with one destination")
    parser.add_argument("--unavailable", type=int, default=300, help="destinations that return 503")
    parser.add_argument("--scale", type=float, default=1.0, help="multiply every size by this, for a smoke run")
    parser.add_argument("--only", help="time only the pages whose URL contains this text")
    parser.add_argument("--data", type=Path, help="folder in which to save the filled database, or to reuse it from")
    args = parser.parse_args()
    sizes = console_fill.Sizes(*(math.ceil(getattr(args, name) * args.scale) for name in console_fill.Sizes._fields))
    if min(sizes) < 1 or sizes.deliveries <= sizes.dead + sizes.failing:
        parser.error("every size must be positive, and --deliveries must exceed --dead plus --failing")
    with tempfile.TemporaryDirectory() as folder, benchmark_server(Path(folder)) as server:
        started = time.monotonic()
        prepare(server, sizes, args.data)
        print(f"{'preparing the ledger':<42}{time.monotonic() - started:>6.1f} s", flush=True)
        with Redrive(server.url(DATABASE), recovery={"approve_over": "never"}) as app:
            target = app.destinations.get("bank").destination_id
            timer = PageTimer(app)
            for name, path in (pages(app, target) | search_pages(app)).items():
                if args.only is None or args.only in path:
                    timer.late(timer.at(path, name))
            if args.only is None:
                timer.once("/recover?handler=mail", "preview: recover a handler")
                timer.once("/bulk/discard?handler=bill", "preview: discard most dead letters")
                redrives(app, timer)
                outage(app, timer, target, args.scale)
            timer.close()
    if timer.slowest is not None:
        elapsed_ms, query = timer.slowest
        timer.slow += elapsed_ms > STATEMENT_MS
        print(f"{'slowest statement':<42}{elapsed_ms:>6.0f} ms: {' '.join(query.split())[:60]}")
    return 1 if timer.slow else 0


if __name__ == "__main__":
    sys.exit(main())
