"""Ledgers that earlier releases have written, with work in every disposition, are taken over whole and worked off."""

from __future__ import annotations

import asyncio
import json
import re
import sqlite3
import time
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import Any

import psycopg
import pytest
from tests.acceptance.cli_rig import receiver
from tests.compatibility import evidence, record, transcript

from redrive import Redrive
from redrive.domain.actor import Actor, Role
from redrive.domain.gates import Gate, GateKind
from redrive.domain.identity import Key
from redrive.webhooks.guard import AddressPolicy
from redrive.worker.settings import WorkerSettings

HERE = Path(__file__).parent
HANDLERS = ("welcome", "invoice", "call", "book", "sweep", "import", "mail", "sync", "die", "report")
FINISHED_JOBS: dict[str, list[tuple[str, Any, Key, str]]] = {
    "0.1.0": [("welcome", {"name": "Ada"}, "user-7", "default"), ("invoice", {"amount": 5}, ("order", 1), "acme")],
    "0.2.0": [("report", {"year": "last"}, "last year", "default")],  # only its identity is kept
    "0.3.0": [("report", {"year": "last"}, "last year", "default"), ("mail", {"name": "Ada"}, ("user", 7), "gold")],
}
"""Work that each ledger knows: (handler, payload, key, tenant)."""
RELEASES = list(FINISHED_JOBS)
ANN = Actor("ann", Role.ADMIN, "cli")
"""Earlier releases knew no roles: her entries go on where theirs end."""


def check(release: str, description: str, url: str) -> None:
    """Take over the ledger at ``url``, which the release's own code has left and described."""
    before = json.loads(description)
    with receiver() as server:
        # A short lease: what the release left leased is lost, and a worker that starts waits for others in proportion.
        worker = WorkerSettings(slots=10, solo_children=0, lease_s=2)
        app = Redrive(url, clock=soon_after(before), worker=worker)
        app.address_policy = AddressPolicy.build(["127.0.0.0/8"], [server.port], allow_http=True)
        executed_ids: list[str] = []
        for name in HANDLERS:
            app.handler(name, decoders={1: bytes.decode, 2: bytes.decode})(
                lambda ctx, _: executed_ids.append(ctx.delivery_id)
            )
        with app:
            app.init()
            differences = transcript.missed("the ledger", before, evidence.read(app))
            assert [text for text in differences if not is_ambiguity_correction(text, before)] == []
            assert app.operations.verify().problems == ()
            audit_report = app.audit.verify()
            assert (audit_report.ok, audit_report.entries > 5) == (True, True)
            assert len(app.audit.list(limit=100).items) == audit_report.entries
            for handler, payload, key, tenant in FINISHED_JOBS[release]:
                assert not app.enqueue(handler, payload, key=key, tenant=tenant).created
            unblock_all_work(app, server.url("/200"))
            asyncio.run(app.work(until_idle=True))
            after = evidence.read(app)
            assert app.operations.verify().problems == ()
            assert app.audit.verify(audit_report.checkpoint or "").ok
    live = {
        delivery_id
        for delivery_id, delivery in before.items()
        if delivery_id[:4] == "dlv_" and delivery["disposition"] in ("waiting", "leased")
    }
    assert len(live) > 2
    assert {after[delivery_id]["disposition"] for delivery_id in live} == {"delivered"}
    assert live == {*executed_ids, *(headers["webhook-id"] for _, headers, _ in server.seen)}
    for delivery_id in before.keys() & after.keys() - live:
        if delivery_id.startswith("dlv_"):
            assert (
                list(transcript.missed("attempts", before[delivery_id]["attempts"], after[delivery_id]["attempts"]))
                == []
            )
            assert after[delivery_id]["disposition"] == before[delivery_id]["disposition"]


def is_ambiguity_correction(text: str, before: dict[str, Any]) -> bool:
    """Earlier releases said wrongly that no exception which nobody classified had taken effect."""
    became_ambiguous = text.endswith("ambiguous was False, and is True")
    match = re.match(r"the ledger\.(?:dead\[(\d+)\]|(dlv_\w+))\.", text) if became_ambiguous else None
    if match is None:
        return False
    outcomes = before[match[2]]["attempts"] if match[2] else [before["dead"][int(match[1])]]
    return any(outcome["category"] == "handler_error" for outcome in outcomes)


def soon_after(snapshot: dict[str, Any]) -> Callable[[], int]:
    """A clock that goes on an hour and a half after a ledger was left: its work is due, and has not grown too old."""
    times = [entry["at"] for delivery in snapshot.values() if "timeline" in delivery for entry in delivery["timeline"]]
    offset_s = datetime.fromisoformat(max(times)).timestamp() + 5400 - time.monotonic()
    return lambda: int((offset_s + time.monotonic()) * 1_000_000)


def unblock_all_work(app: Redrive, url: str) -> None:
    """End what keeps work back: holds, pauses, and destinations that are disabled or not there any more."""
    for pause in app.operations.pausing.board().pauses:
        app.operations.pausing.resume(Gate(GateKind[pause.kind.upper()], pause.name), reason="the upgrade is done")
    for view in app.operations.search(limit=100).items:
        if view.hold == "operator":
            app.operations.pausing.release(view.id, reason="the upgrade is done")
    for destination in app.destinations.list():
        app.destinations.change(
            destination.name, replace(destination.settings, url=url, secrets=()), tenant=destination.tenant, actor=ANN
        )
        app.destinations.enable(destination.name, tenant=destination.tenant)


@pytest.mark.promise("deploy-earlier-ledger")
@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.full_except("0.3.0")
def test_sqlite_ledger_of_an_earlier_version_upgrades_intact_and_its_pending_jobs_complete(
    release: str, tmp_path: Path
) -> None:
    with closing(sqlite3.connect(tmp_path / "ledger.db")) as connection:
        connection.executescript((HERE / release / "sqlite.sql").read_text(encoding="utf-8"))
    check(release, (HERE / release / "sqlite.json").read_text(encoding="utf-8"), f"sqlite:///{tmp_path / 'ledger.db'}")


@pytest.mark.promise("deploy-earlier-ledger")
@pytest.mark.parametrize("release", RELEASES[1:])
@pytest.mark.full_except("0.3.0")
def test_postgres_ledger_of_an_earlier_version_upgrades_intact_and_its_pending_jobs_complete(
    release: str, database: str
) -> None:
    with psycopg.connect(database) as connection:
        connection.execute((HERE / release / "postgresql.sql").read_bytes())
    check(release, (HERE / release / "postgresql.json").read_text(encoding="utf-8"), database)


@pytest.mark.full
@pytest.mark.parametrize("dialect", ["sqlite", "postgresql"])
@pytest.mark.parametrize("build", record.commits(since="0.3.0+26d8899"))
def test_ledger_written_by_each_build_after_0_3_0_upgrades_intact(
    build: str, dialect: str, database: str, tmp_path: Path
) -> None:
    """Each build runs the 0.3.0 session from its own source, so it needs no recording."""
    source = tmp_path / "source"
    url = database if dialect == "postgresql" else f"sqlite:///{tmp_path}/shop.db"
    record.extract(record.commits()[build], source)
    transcript.lay_out(HERE / "0.3.0", tmp_path)
    commands = [step.command for step in transcript.read(HERE / "0.3.0" / "session.txt")]
    transcript.play(commands, tmp_path, source / "src", {"REDRIVE_LEDGER": url})
    check("0.3.0", record.run(source, "evidence", url), url)


@pytest.mark.promise("deploy-earlier-ledger")
@pytest.mark.parametrize("dialect", ["sqlite", "postgresql"])
def test_job_results_and_deduplication_keys_survive_an_upgrade_from_0_5_0(
    dialect: str, database: str, tmp_path: Path
) -> None:
    dump = (HERE / "0.5.0" / f"{dialect}.sql").read_text(encoding="utf-8")
    before = json.loads((HERE / "0.5.0" / f"{dialect}.json").read_text(encoding="utf-8"))
    if dialect == "sqlite":
        url = f"sqlite:///{tmp_path}/shop.db"
        with closing(sqlite3.connect(tmp_path / "shop.db")) as connection:
            connection.executescript(dump)
    else:
        url = database
        with psycopg.connect(url) as server:
            server.execute(dump.encode())
    with Redrive(url, clock=soon_after(before)) as app:
        app.init()
        assert list(transcript.missed("the ledger", before, evidence.read(app))) == []
        (total,) = (view.id for view in app.operations.search(limit=100).items if view.handler == "total")
        assert app.results.wait(total, 10) == "9.75"
        app.handler("sync")(lambda ctx, payload: None)
        assert not app.enqueue("sync", {"customer": 8}, key=8, if_pending="keep").created
        assert app.operations.verify().problems == ()
        assert app.audit.verify().ok
