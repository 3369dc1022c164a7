"""Rows read per page do not grow with the ledger. The operations benchmark measures time on a million deliveries."""

import json
import re
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any, Final

import psycopg
import pytest
from benchmarks.operations.pages import pages
from benchmarks.support import ledger_fill
from starlette.testclient import TestClient
from tests.support.services.postgres import PostgresServer

from redrive import DestinationSettings, Redrive
from redrive.console import Console
from redrive.domain.actor import Actor, Role
from redrive.domain.schedule import DueDecision
from redrive.ledger.tables import schedules
from redrive.ledger.tx import Tx
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection

FEW, MANY, DEAD = 12_000, 36_000, 200
"""``FEW`` exceeds every page's scan limit, and ``MANY`` is three times as large."""
IN_DOUBT: Final = "/deliveries?state=waiting&doubt=1"
PLAN: Final = re.compile(r"plan:\n((?:\t.*\n)+)")
EXPLAINED: Final = {"log_min_duration": "0", "log_analyze": "on", "log_timing": "off", "log_format": "json"}


def nodes(plan: dict[str, Any]) -> Iterator[dict[str, Any]]:
    yield plan
    for part in plan.get("Plans", ()):
        yield from nodes(part)


def rows_read(plan: dict[str, Any]) -> int:
    """Count the table rows that a statement read, including those filtered out."""
    total = 0.0
    for node in nodes(plan):
        if "Relation Name" in node:
            rows = sum(node.get(name, 0) for name in ("Actual Rows", "Rows Removed by Filter"))
            total += rows * node["Actual Loops"]
    return round(total)


class Reader:
    """Fetches pages and reads their query plans from the PostgreSQL log."""

    def __init__(self, app: Redrive, server: PostgresServer) -> None:
        ada = Actor("ada", Role.ADMIN, "console")
        self.client, self.log = TestClient(Console(app, resolve_actor=lambda request: ada)), server.log_file

    def at(self, path: str) -> tuple[int, int]:
        """Return the number of statements that a page runs and the rows that they read."""
        with self.log.open(encoding="utf-8") as log:
            log.seek(0, 2)
            assert self.client.get(path).status_code == 200, path
            plans = [json.loads(text)["Plan"] for text in PLAN.findall(log.read())]
        assert plans, path
        return len(plans), sum(map(rows_read, plans))


def record_runs(tx: Tx, now: int, seqs: Sequence[int]) -> None:
    """Record deliveries as runs of a schedule."""
    schedules.insert_schedule(tx, now, "nightly", "0 2 * * *", "bill", 0, now)
    schedules.record(tx, now, "nightly", [(now - number, DueDecision.RUN, seq) for number, seq in enumerate(seqs)])


@pytest.mark.slow
@pytest.mark.promise("console-growth")
def test_rows_read_per_page_do_not_grow_with_the_ledger(
    postgres: PostgresServer, database: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.health.bounded_queries._TIME_LIMIT_S", 0)  # scan only one chunk
    monkeypatch.setattr("redrive.ledger.queries.text_search._TIME_LIMIT_S", 0)
    monkeypatch.setattr("redrive.console.key_search._WAIT_S", 60)  # always count the background lookup
    monkeypatch.setattr("redrive.console.current_alerts._SURGE_WAIT_S", 60)
    monkeypatch.setattr("redrive.console.pages.deliveries._TIME_LIMIT_S", 60)  # always count filter suggestions
    ledger_fill.prepare(database)
    with psycopg.connect(database, autocommit=True) as db:
        name = db.info.dbname
        db.execute(f'ALTER DATABASE "{name}" SET session_preload_libraries = auto_explain')
        for setting, value in EXPLAINED.items():
            db.execute(f'ALTER DATABASE "{name}" SET auto_explain.{setting} = "{value}"')
    nightly = {"nightly": {"cron": "0 2 * * *", "handler": "bill"}}
    with Redrive(database, schedules=nightly, recovery={"approve_over": "never"}) as app:
        target = app.destinations.add("bank", DestinationSettings("https://example.com/hooks")).destination_id
        dead = ledger_fill.fill(database, DEAD, "bill", dead=True, destination=target)
        app.ledger.transact_sync(partial(record_runs, seqs=dead[:40]))
        redrive = app.plans.create(Selection(), reason="mended", pacing=Pacing(canary=0)).id
        app.releases.start(redrive)
        app.releases._step(redrive)
        costs: list[dict[str, tuple[int, int]]] = []
        for count in (FEW, MANY - FEW):
            ledger_fill.fill(database, count, "bill", finished=True, destination=target)
            ledger_fill.settle(database)
            reader = Reader(app, postgres)
            paths = pages(app, target) | {"a redrive": f"/redrives/{redrive}", "as CSV": f"/redrives/{redrive}.csv"}
            paths["a text search"] = "/deliveries?q=A-7"
            costs.append({page: reader.at(path) for page, path in paths.items()})
        ledger_fill.doubt(database, ledger_fill.fill(database, DEAD, "webhook", destination=target))
        before = reader.at(IN_DOUBT)[1]
        ledger_fill.fill(database, MANY, "webhook", destination=target)
        ledger_fill.settle(database)
        assert reader.at(IN_DOUBT)[1] < before + FEW, "what may have taken effect is found among very many that wait"
    small, large = costs
    grown = {
        page: (small[page], large[page])
        for page in small
        if large[page][0] > small[page][0] + 10 or large[page][1] > 1.2 * small[page][1] + 200
    }
    assert grown == {}, "statements and rows, before and after"
    assert max(rows for _, rows in large.values()) < MANY, "a page reads them all"
