"""``redrive ledger copy`` and ``redrive ledger reopen``."""

import secrets
import signal
import sqlite3
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing
from pathlib import Path

import pytest
from tests.support.cli_rig import CliResult, command, environment, ok, run
from tests.support.raw_sql import execute

from redrive import Context, Permanent, Policy, Redrive, Retry
from redrive.domain.limits import Gate
from redrive.errors import LedgerReadOnly
from redrive.ledger import opening
from redrive.ledger.maintenance.swept_databases import read_databases, update_locations
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.transfer.copy import copy_ledger
from redrive.testing import Clock
from redrive.webhooks.settings import DestinationSettings

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("ledger-copy")]
AWKWARD_TEXT = "tab\t, newline\n, NUL\0, \\N and ü"


def application(url: str, **options: object) -> Redrive:
    app = Redrive(url, **options)

    @app.handler("bill", store_result=True)
    def bill(ctx: Context, payload: dict[str, object]) -> str:
        ctx.progress(1, 2, AWKWARD_TEXT)
        if payload.get("fail"):
            raise Permanent(AWKWARD_TEXT)
        return AWKWARD_TEXT

    return app


@pytest.fixture
def source_app(tmp_path: Path) -> Iterator[Redrive]:
    with application(f"sqlite:///{tmp_path}/shop.db") as app:
        app.init()
        app.enqueue("bill", {}, key="first")
        yield app


def copy(source: Redrive, target: str, *options: str) -> CliResult:
    return run("ledger", "copy", "--ledger", source.url, "--to", target, "-o", "json", *options)


def assert_writable(app: Redrive) -> None:
    assert app.enqueue("bill", {}, key=secrets.token_hex()).created


def test_non_superuser_database_role_can_copy_a_sqlite_ledger_and_the_copy_is_usable(
    source_app: Redrive, database: str
) -> None:
    role = f"owner_{secrets.token_hex(4)}"
    execute(database, f"CREATE ROLE {role} LOGIN; CREATE SCHEMA jobs AUTHORIZATION {role}")
    target = f"postgresql://{role}@{database.partition('@')[2].partition('?')[0]}?schema=jobs"
    for _ in range(3):
        source_app.enqueue("bill", {"fail": True}, key="dead")
    source_app.run(until_idle=True)
    pending = source_app.enqueue("bill", {}, key="pending", if_pending="keep")
    source_app.publish("order.paid", {}, event_id="before")
    for name in ("crm", "removed"):
        source_app.destinations.add(name, DestinationSettings("https://crm.example.com/hooks"))
    source_app.destinations.remove("removed", reason="unused")

    result = copy(source_app, target)

    assert result.code == 0, result
    assert (result.json["rows"]["delivery"], result.json["verify"]["checked"]) == (3, 3)
    assert execute(database, "SELECT tgname FROM pg_trigger WHERE tgenabled <> 'O'") == []
    with application(target) as new:
        first = new.enqueue("bill", {}, key="first")
        assert (first.created, new.operations.result(first.delivery_id).value) == (False, AWKWARD_TEXT)
        assert new.enqueue("bill", {}, key="pending", if_pending="keep").delivery_id == pending.delivery_id
        assert new.enqueue("bill", {"fail": True}, key="dead too").created
        new.run(until_idle=True)
        for event in ("before", "after"):
            new.publish("order.paid", {}, event_id=event)
        states = sorted(view.disposition for view in new.operations.search().items)
        assert states == ["dead", "dead", "delivered", "delivered", "waiting"]
        assert new.operations.verify().problems == ()
        assert new.audit.verify(source_app.audit.verify().checkpoint).ok


def test_copy_keeps_inherited_limits_their_spent_tokens_and_exemptions(source_app: Redrive, database: str) -> None:
    def enqueue_and_run(app: Redrive, key: str, *tenants: str) -> list[str]:
        jobs = [app.enqueue("bill", {}, key=f"{key}{n}", tenant=tenant) for tenant in tenants for n in range(2)]
        app.run(burst=True)
        return [view.tenant for job in jobs if (view := app.show(job.delivery_id)).disposition == "delivered"]

    source_app.limits.set(Gate.for_tenant("*", handler="bill"), rate="1/h", burst=3, concurrency=1)
    source_app.limits.set(Gate.for_tenant("free", handler="bill"), exempt=True)
    assert len(enqueue_and_run(source_app, "before", "acme", "free")) == 4
    assert copy(source_app, database).code == 0
    with application(database) as new:
        assert enqueue_and_run(new, "after", "acme", "free", "late") == ["acme", "free", "free", "late", "late"]


def test_copy_keeps_the_current_and_former_databases_of_sweeps(source_app: Redrive, database: str) -> None:
    update_locations(source_app.ledger, {"notes": None})
    update_locations(source_app.ledger, {"notes": "sqlite:///shop.db"}, address="web-1")
    databases = read_databases(source_app.ledger)
    assert [stored.is_current for stored in databases] == [False, True]
    assert copy(source_app, database).code == 0
    with application(database) as new:
        assert read_databases(new.ledger) == databases


def test_job_continues_from_its_checkpoint_in_the_copy(tmp_path: Path, database: str) -> None:
    def export(ctx: Context) -> str:
        ctx.checkpoint([AWKWARD_TEXT, ctx.attempt])
        if ctx.saved is None:
            raise Retry
        return str(ctx.saved[0])

    with Redrive(f"sqlite:///{tmp_path}/shop.db", clock=Clock()) as old, Redrive(database) as new:
        old.init()
        job = old.task(policy=Policy(max_attempts=2, base="1ms", cap="1ms", floor="1ms"))(export).enqueue()
        old.run(burst=True)
        assert old.operations.result(job.id).state == "waiting"
        assert copy(old, database).code == 0
        new.task(export)
        new.run(until_idle=True)
        assert new.results.wait(job.id) == AWKWARD_TEXT


def test_keys_of_purged_deliveries_still_deduplicate(tmp_path: Path, database: str) -> None:
    url, age_us = f"sqlite:///{tmp_path}/shop.db", 400 * 86_400_000_000
    with application(url, clock=lambda: time.time_ns() // 1000 - age_us) as app:
        app.init()
        app.enqueue("bill", {}, key="purged")
        app.run(until_idle=True)
    config = tmp_path / "redrive.toml"
    config.write_text('[retention]\ndelivered = "90d"\n', encoding="utf-8")
    ok("ledger", "purge", "--ledger", url, "--config", str(config))
    with application(url) as old, application(database) as new:
        assert not old.enqueue("bill", {}, key="purged").created
        result = copy(old, database)
        assert (result.code, result.json["rows"]["delivery"]) == (0, 0)
        assert_writable(new)
        assert not new.enqueue("bill", {}, key="purged").created
    assert execute(database, "SELECT seq FROM redrive.delivery") == [(2,)]


def test_writes_during_and_after_the_copy_are_rejected(source_app: Redrive, database: str) -> None:
    writes, reports = [], []

    def progress(copied: int, total: int) -> None:
        reports.append(copied / total)
        if copied == total:
            writes.append(pool.submit(assert_writable, source_app))
            assert not wait(writes, timeout=0.2).done

    with ThreadPoolExecutor() as pool:
        copy_ledger(source_app.url, database, source_app.environment, actor="operator", progress=progress)
    assert 0 < reports[0] < reports[-1] == 1
    assert isinstance(writes[0].exception(), LedgerReadOnly)
    with closing(sqlite3.connect(opening.path(source_app.url))) as conn:
        conn.execute("BEGIN IMMEDIATE")
        with pytest.raises(LedgerReadOnly):
            source_app.enqueue("bill", {}, key="outbox", connection=conn)
    assert run("check", "--ledger", source_app.url).code == 1
    worker = subprocess.run(
        command("worker", "--ledger", source_app.url), env=environment(), capture_output=True, timeout=60, check=False
    )
    assert (worker.returncode, b"PostgreSQL" in worker.stderr) == (1, True)


KILLED = """
import os, signal, sys
from redrive.ledger.postgres.tx import PsycopgTx
from redrive.ledger.transfer.copy import copy_ledger

source, target, moment = sys.argv[1:]
original = PsycopgTx.run

def kill_at(point):
    if point == moment:
        os.kill(os.getpid(), signal.SIGKILL)

def run(tx, sql, params=()):
    if sql == "COMMIT":
        kill_at("between_commits")
    return original(tx, sql, params)

PsycopgTx.run = run
copy_ledger(source, target, "development", actor="operator", progress=lambda *_: kill_at("copying"))
kill_at("committed")
"""


@pytest.mark.parametrize("moment", ["copying", "between_commits", "committed"])
@pytest.mark.full_except("between_commits")
def test_a_killed_copy_completes_when_run_again(source_app: Redrive, database: str, moment: str) -> None:
    killed = subprocess.run([sys.executable, "-c", KILLED, source_app.url, database, moment], timeout=60, check=False)
    assert killed.returncode == -signal.SIGKILL
    assert bool(execute(database, "SELECT 1 FROM redrive.audit")) == (moment == "committed")
    if moment == "copying":
        assert_writable(source_app)
    else:
        with pytest.raises(LedgerReadOnly):
            assert_writable(source_app)
    result = copy(source_app, database)
    assert (result.code, result.json["verify"]["checked"]) == (0, 2 if moment == "copying" else 1)
    assert execute(database, "SELECT count(*) FROM redrive.audit WHERE action = 'ledger.copied'") == [(1,)]


def test_a_running_worker_prevents_the_copy(source_app: Redrive, database: str) -> None:
    codes = []
    source_app.handler("copy")(lambda ctx, payload: codes.append(copy(source_app, database).code))
    source_app.enqueue("copy", {}, key="copy")
    source_app.run(until_idle=True)
    assert codes == [6]
    assert execute(database, "SELECT to_regnamespace('redrive')") == [(None,)]


def test_second_ledger_copy_requires_a_source_made_writable_again_and_an_empty_target(
    source_app: Redrive, database: str
) -> None:
    other_target = f"{database.partition('?')[0]}?schema=other"
    with application(database) as new:
        new.init()
    assert copy(source_app, database).code == 0
    assert copy(source_app, database).json["rows"] == {}
    assert copy(source_app, other_target).code == 6
    reopen = ("ledger", "reopen", "--ledger", source_app.url, "--reason", "postponed", "-o", "json")
    assert run(*reopen).error["param"] == "yes"
    for expected in (True, False):
        assert ok(*reopen, "--yes").json["reopened"] is expected
    assert copy(source_app, database).code == 6
    assert_writable(source_app)
    assert copy(source_app, other_target).json["verify"]["checked"] == 2


@pytest.mark.parametrize(
    ("change", "expected_name"),
    [
        pytest.param("ALTER TABLE delivery ADD COLUMN extra TEXT", "delivery.extra", id="column"),
        pytest.param("DROP TABLE job_result", "job_result.value", id="missing"),
        pytest.param("CREATE TABLE invoice (id)", "invoice", id="table"),
        pytest.param("INSERT INTO schema_migration VALUES (999, 'next', '', 0, 0)", "newer", id="version"),
        pytest.param("INSERT INTO maintenance VALUES (char(97, 0), 0)", "maintenance", id="nul"),
        pytest.param(
            "INSERT INTO breaker_window (destination, from_at, succeeded, failed) VALUES ('a', 0, 1 << 40, 0)",
            "breaker_window",
            id="overflow",
        ),
        pytest.param("UPDATE ledger_time SET now = now + 3600000000", "--repair-clock", id="clock"),
    ],
)
@pytest.mark.full_except("column", "table")
def test_data_that_cannot_be_copied_is_an_error(
    source_app: Redrive, database: str, change: str, expected_name: str
) -> None:
    execute(source_app.url, change)
    result = copy(source_app, database)
    assert result.code != 0
    assert expected_name in str(result.error)
    assert_writable(source_app)


@pytest.mark.parametrize(
    "change",
    [
        pytest.param("CREATE TABLE redrive.extra (id integer)", id="table"),
        pytest.param("ALTER TABLE redrive.attempt ADD COLUMN extra text", id="column"),
        pytest.param("CREATE SEQUENCE redrive.extra", id="sequence"),
    ],
)
@pytest.mark.full_except("table")
def test_copy_fails_if_the_postgres_target_has_extra_tables_or_columns(
    source_app: Redrive, database: str, change: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    ok("init", "--ledger", database)
    execute(database, change)
    assert "extra" in copy(source_app, database).error["message"]
    assert execute(database, "SELECT 1 FROM redrive.delivery") == []
    assert_writable(source_app)


def test_copy_is_not_resumed_after_its_target_schema_was_dropped(source_app: Redrive, database: str) -> None:
    assert copy(source_app, database).code == 0
    execute(database, "DROP SCHEMA redrive CASCADE")
    assert copy(source_app, database).code == 6


def test_time_filters_find_deliveries_from_before_a_clock_repair(source_app: Redrive, database: str) -> None:
    tomorrow = time.time_ns() // 1000 + 86_400_000_000
    with application(source_app.url, clock=lambda: tomorrow) as ahead:
        misdated = ahead.enqueue("bill", {}, key="misdated")
    ok("ledger", "verify", "--repair-clock", "--ledger", source_app.url)
    for _ in range(5):
        assert_writable(source_app)
    assert copy(source_app, database).code == 0
    with application(database) as new:
        assert [view.id for view in new.operations.search(DeliveryFilter(since=tomorrow)).items] == [
            misdated.delivery_id
        ]


def test_an_inconsistent_ledger_fails_verification(source_app: Redrive, database: str) -> None:
    execute(source_app.url, "INSERT INTO receiver_duplicate VALUES ('crm', 1)")
    result = copy(source_app, database)
    assert (result.code, result.json["verify"]["problems"][0]["rule"]) == (1, "receiver_duplicate")


def test_the_source_must_be_sqlite_and_the_target_postgresql(source_app: Redrive, database: str) -> None:
    assert copy(source_app, source_app.url).error["param"] == "to"
    assert copy(Redrive(database), database).error["param"] == "ledger"


def test_the_ledger_flag_applies_when_the_application_uses_another_ledger(
    source_app: Redrive, database: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "moved_shop.py").write_text(f"from redrive import Redrive\napp = Redrive({database!r})\n")
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "moved.toml").write_text('app = "moved_shop:app"\n')
    config = ("--config", str(tmp_path / "moved.toml"))
    assert copy(source_app, database, *config).code == 0
    ok("ledger", "reopen", "--ledger", source_app.url, "--reason", "postponed", "--yes", *config)
    assert_writable(source_app)
