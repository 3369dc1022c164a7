"""The ledger's size, growth and eventual size, and the holders of old snapshots."""

import math
import secrets
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
from starlette.testclient import TestClient
from tests.support.exposition import read
from tests.support.reads_support import LEDGERS, OK, LedgerHarness, ledger_location, opened
from tests.support.services.postgres import PostgresServer
from tests.support.waiting import until

from redrive import Redrive
from redrive.console import Console
from redrive.domain.actor import Actor, Role
from redrive.domain.units import DAY, HOUR
from redrive.health.metrics import render_metrics
from redrive.health.storage import check_storage, read_storage, size_text
from redrive.ledger.base import EnqueueRequest
from redrive.ledger.stats import snapshots
from redrive.ledger.tables.retention import RetentionRules

WEEK = RetentionRules(delivered="7d", no_op="7d", dead="7d", cancelled="7d")


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as new_harness:
        yield new_harness


def enqueue(harness: LedgerHarness, count: int, *, keyless: bool = True) -> None:
    items = [harness.item(secrets.token_hex(16)) for _ in range(count)]
    if keyless:
        items = [item._replace(key_text=item.delivery_id.hex()) for item in items]
    harness.ledger.submit(EnqueueRequest("library", "tests", items), {})


def test_daily_storage_growth_counts_only_jobs_from_the_last_24_hours(harness: LedgerHarness) -> None:
    assert read_storage(harness.ledger, WEEK).daily_growth == 0
    enqueue(harness, 10)
    ten_jobs = read_storage(harness.ledger, WEEK).daily_growth
    harness.pass_time(23 * HOUR)
    enqueue(harness, 500)
    assert read_storage(harness.ledger, WEEK).daily_growth == 51 * ten_jobs > 0
    harness.pass_time(2 * HOUR)
    assert read_storage(harness.ledger, WEEK).daily_growth == 50 * ten_jobs
    harness.pass_time(DAY)
    assert read_storage(harness.ledger, WEEK).daily_growth == 0


def test_projected_database_size_includes_deduplication_records_only_for_jobs_with_idempotency_keys(
    harness: LedgerHarness,
) -> None:
    enqueue(harness, 10)
    keyless = read_storage(harness.ledger, WEEK)
    assert (keyless.eventual_size, keyless.advice) == (7 * keyless.daily_growth, None)
    harness.pass_time(2 * DAY)
    enqueue(harness, 10, keyless=False)
    keyed = read_storage(harness.ledger, WEEK)
    assert keyed.eventual_size is not None
    assert keyed.eventual_size > 7 * keyed.daily_growth + 10 * 365 * 50


def test_growing_ledger_without_retention_is_reported_as_unbounded(harness: LedgerHarness) -> None:
    assert [result.state for result in check_storage(harness.ledger, None)] == ["ok"]
    enqueue(harness, 1)
    assert [result.state for result in check_storage(harness.ledger, None)] == ["warning"]
    assert [result.state for result in check_storage(harness.ledger, WEEK)] == ["ok"]
    partial = read_storage(harness.ledger, RetentionRules(delivered="1d", no_op="1d"))
    assert (partial.eventual_size, partial.kept_forever) == (None, ("dead", "cancelled"))
    name = "redrive_ledger_eventual_size_bytes"
    assert read(render_metrics(harness.ledger))(name) == math.inf
    assert read(render_metrics(harness.ledger, retention=WEEK))(name) == 7 * partial.daily_growth


def test_console_shows_the_size_only_to_users_of_all_tenants(harness: LedgerHarness) -> None:
    enqueue(harness, 10)
    eventual_size = size_text(read_storage(harness.ledger, WEEK).eventual_size or 0)
    admin, tenant_admin = Actor("ada", Role.ADMIN, "console"), Actor("ben", Role.ADMIN, "console", ["acme"])
    with closing(Redrive(harness.url, environment="test", clock=harness.clock, retention=WEEK)) as app:
        allowed = TestClient(Console(app, resolve_actor=lambda request: admin)).get("/workers")
        denied = TestClient(Console(app, resolve_actor=lambda request: tenant_admin)).get("/workers")
    assert (allowed.status_code, eventual_size in allowed.text) == (200, True)
    assert (denied.status_code, eventual_size in denied.text) == (403, False)


@pytest.fixture(params=LEDGERS)
def unvacuumed_location(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Path | str]:
    """The location of a new ledger. Space that a vacuum frees, such as an earlier test's rows, would hide growth."""
    if request.param == "sqlite":
        yield tmp_path / "l.db"
    else:
        with PostgresServer.start(durable=False, settings={"autovacuum": "off"}) as server:
            yield server.url(notify="off")


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_estimated_growth_is_close_to_the_measured_growth(unvacuumed_location: Path | str) -> None:
    with opened(unvacuumed_location) as harness:
        size_before = read_storage(harness.ledger, WEEK).size
        for _ in range(8):
            enqueue(harness, 500)
            harness.end_all([harness.closing(lease, OK) for lease in harness.reserve(500)])
        storage = read_storage(harness.ledger, WEEK)
    assert storage.daily_growth == pytest.approx(storage.size - size_before, rel=0.3)


@pytest.mark.slow
@pytest.mark.postgres
def test_storage_report_names_sessions_and_prepared_transactions_that_hold_an_old_snapshot(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with (
        PostgresServer.start(settings={"max_prepared_transactions": "1"}) as server,
        opened(server.url(notify="off")) as harness,
        server.connect() as session,
    ):

        def holders() -> list[tuple[str, str]]:
            enqueue(harness, 1)
            return [holder[:2] for holder in read_storage(harness.ledger, None).old_snapshots]

        session.execute("SET application_name = pg_dump")
        session.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        assert holders() == []
        monkeypatch.setattr(snapshots, "OLD_S", 0)
        assert holders() == [("session", "pg_dump")]
        labels = {"kind": "session", "holder": "pg_dump", "pid": str(session.info.backend_pid)}
        assert read(render_metrics(harness.ledger))("redrive_old_snapshot_age_transactions", **labels) > 0
        session.execute("PREPARE TRANSACTION 'order''s'")
        assert holders() == [("prepared_transaction", "order's")]
        _, warning = check_storage(harness.ledger, None)
        session.execute((warning.advice or "").rpartition(" or ")[2])
        assert holders() == []


@pytest.mark.slow
@pytest.mark.postgres
def test_storage_report_blames_an_old_write_in_another_database_and_not_the_readers_that_follow_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(snapshots, "OLD_TRANSACTIONS", 1)
    with PostgresServer.start() as server, server.connect() as reader:
        reader.execute("CREATE DATABASE reports")
        reader.execute("CREATE ROLE unprivileged")
        with (
            opened(server.url(notify="off")) as harness,
            psycopg.connect(reader.info.dsn, dbname="reports", password=reader.info.password) as writer,
        ):
            writer.execute("CREATE TABLE totals (amount int)")
            enqueue(harness, 1)
            reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")

            def holders(tx):
                tx.run("SET LOCAL ROLE unprivileged")
                return [(holder.pid, holder.database) for holder in snapshots.old_snapshots(tx)]

            assert harness.ledger.read_sync(holders) == [(writer.info.backend_pid, "reports")]


@pytest.mark.full
@pytest.mark.postgres
def test_storage_report_names_a_standby_or_replication_slot_that_holds_an_old_snapshot(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(snapshots, "OLD_TRANSACTIONS", 1)
    with PostgresServer.start() as server, opened(server.url(notify="off")) as harness:

        def kinds() -> list[str]:
            enqueue(harness, 1)
            return [holder.kind for holder in read_storage(harness.ledger, None).old_snapshots]

        with server.standby() as standby:
            standby.set("hot_standby_feedback", "on")
            until(lambda: kinds() == ["standby"])
            server.value("SELECT pg_create_physical_replication_slot('reports')")
            standby.set("primary_slot_name", "reports")
            until(lambda: kinds() == ["replication_slot"])
        assert [holder.name for holder in read_storage(harness.ledger, None).old_snapshots] == ["reports"]
