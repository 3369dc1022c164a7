"""Cleanup sweeps of a small SaaS database, on SQLite and PostgreSQL: what is old goes, and what is held stays."""

import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.cleanup_rig import AT, POLICY, SHORT_LEASE, SWEEP, Shop, run_worker
from tests.support.cli_rig import environment, ok, run, spawn, wait_for_exit
from tests.support.services.needs import required
from tests.support.waiting import until

pytestmark = pytest.mark.slow


@pytest.mark.critical
@pytest.mark.promise("sweep-keeps-what-is-held")
@pytest.mark.full_except("sqlite")
def test_sweep_deletes_expired_rows_except_those_under_legal_hold(shop: Shop) -> None:
    old, young = shop.add("acme", 200, 5), shop.add("acme", 100, 5)
    shop.add("other", 200, 3)
    held_notes = shop.add("held", 300, 4)
    first, second = shop.place("acme", old[0]), shop.place("acme", old[0])
    shop.place("held", None)
    shop.release(first)
    assert "nothing was deleted" in ok("sweep", "plan", "notes", "--at", AT).out
    planned = ok("sweep", "plan", "notes", "--at", AT, "-o", "json").json["items"]
    assert {row["tenant"]: (row["eligible"], row["held"]) for row in planned} == {
        "acme": (5, 1),
        "held": (4, 4),
        "other": (3, 0),
    }
    assert len(shop.notes()) == 17
    assert ok("sweep", "run", "notes", "--at", AT, "-o", "json").json["partitions"] == 3
    run_worker()
    assert shop.notes() == {old[0], *young, *held_notes}
    report = ok("sweep", "report", SWEEP, "-o", "json").json
    assert (report["deleted"], report["held"], report["done"]) == (7, 5, 3)
    assert {row["tenant"]: row["state"] for row in report["tenants"]} == {
        "acme": "done",
        "held": "held",
        "other": "done",
    }
    shop.release(second)
    rerun = ok("sweep", "run", "notes", "--at", AT, "-o", "json").json
    assert rerun["id"] == SWEEP
    run_worker()
    assert old[0] in shop.notes(), "a sweep that has ended deletes nothing more"
    global_hold = shop.place(None, None)
    ok("sweep", "run", "notes", "--at", "2026-08-21T02:00:01Z")
    run_worker()
    assert shop.notes() == {old[0], *young, *held_notes}, "a case about every tenant holds everything"
    shop.release(global_hold)
    ok("sweep", "run", "notes", "--at", "2026-08-21T02:00:02Z")
    run_worker()
    assert shop.notes() == {*young, *held_notes}


@pytest.mark.promise("sweep-never-overtakes-a-hold")
@pytest.mark.parametrize(
    ("tenants", "rows_each", "batch", "kills"),
    [(4, 100, 20, 1), pytest.param(200, 1000, 250, 8, marks=pytest.mark.full)],
)
@pytest.mark.full
def test_rows_under_legal_hold_survive_while_sweep_workers_are_killed(
    shop: Shop, tenants: int, rows_each: int, batch: int, kills: int
) -> None:
    shop.settings(f"{POLICY}batch = {batch}\n")
    old = {f"t{number}": shop.add(f"t{number}", 200, rows_each) for number in range(tenants)}
    young = shop.add("t0", 100, 20)
    ok("sweep", "run", "notes", "--at", AT)
    with shop.holding(old) as hold_log:
        for kill in range(1, kills + 1):
            worker = spawn("worker", "--until-idle", cwd=shop.folder, **SHORT_LEASE)
            until(lambda threshold=tenants * rows_each * (1 - kill / (kills + 2)): shop.count("note") < threshold, 120)
            worker.kill()
            worker.communicate()
        assert wait_for_exit(spawn("worker", "--until-idle", cwd=shop.folder), 600).code == 0
    assert hold_log.lost == set()
    assert len(hold_log.held) > 10
    remaining = shop.notes()
    assert set(young) <= remaining
    assert remaining - set(young) <= hold_log.held
    receipts = sum(row.deleted for row in shop.rows("redrive_receipt"))
    partitions = shop.rows("redrive_partition")
    assert receipts == sum(row.deleted for row in partitions) == tenants * rows_each + len(young) - len(remaining)
    assert {row.tenant: row.held for row in partitions} == {
        tenant: len(remaining & set(ids)) for tenant, ids in old.items()
    }
    ok("sweep", "run", "notes", "--at", "2026-08-21T02:00:01Z")
    ok("worker", "--until-idle")
    assert shop.notes() == set(young)


MEMORY_SCRIPT = """
import re, tomllib
from datetime import datetime
from pathlib import Path
from redrive import Redrive

settings = tomllib.loads(Path("redrive.toml").read_text())
with Redrive(settings["ledger"], cleanup=settings["cleanup"]) as app:
    for at in ("2025-08-21T01:00+00:00", "2025-08-21T02:00+00:00", "2026-08-21T02:00+00:00"):
        made = app.sweeps.run("notes", datetime.fromisoformat(at)).partitions
        print(made, re.search("VmHWM:[^0-9]+([0-9]+)", Path("/proc/self/status").read_text())[1])
"""
"""A process that admits two sweeps, and one of a year later; after each it says how much memory it has used at most."""


@pytest.mark.full
@pytest.mark.promise("sweep-one-set")
def test_sweep_start_memory_does_not_grow_with_partition_count(shop: Shop) -> None:
    required("Linux")  # the peak of getrusage would include the memory of this process
    shop.add_tenants([f"early{number:05}" for number in range(20_000)], 700)
    shop.add_tenants([f"late{number:05}" for number in range(40_000)], 200)
    process = subprocess.run(
        [sys.executable, "-c", MEMORY_SCRIPT],
        env=environment(),
        capture_output=True,
        text=True,
        check=True,
        timeout=600,
    )
    # The first one fills caches, which have a size that they keep.
    _, (small, before), (large, after) = (map(int, line.split()) for line in process.stdout.splitlines())
    assert (small, large) == (20_000, 60_000)
    assert after <= 1.1 * before, "KiB"


def test_scheduled_run_starts_a_sweep_that_deletes_expired_rows(shop: Shop) -> None:
    schedule = '[schedules.nightly]\ncron = "0 2 * * *"\nhandler = "sweep"\npayload = { policy = "notes" }\n'
    shop.settings(POLICY + schedule)
    shop.add("acme", 200, 3)
    ok("schedule", "run", "nightly", "--at", AT)
    for _ in range(2):
        run_worker()
    assert shop.notes() == set()
    assert ok("sweep", "report", SWEEP, "-o", "json").json["deleted"] == 3
    deliveries = ok("delivery", "list", "-o", "json").json["items"]
    assert sorted((delivery["handler"], delivery["destination"]) for delivery in deliveries) == [
        ("cleanup", "notes"),
        ("sweep", "notes"),
    ]


def test_sweep_run_suggests_retention_install_when_the_bookkeeping_tables_are_missing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Shop(f"sqlite:///{tmp_path}/shop.db", tmp_path).engine.dispose()
    ok("init")
    refused = run("sweep", "run", "notes")
    assert (refused.code, "redrive sweep install" in refused.err) == (2, True)


def test_unopenable_database_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    shop = Shop(f"sqlite:///{tmp_path}/shop.db", tmp_path)
    shop.engine.dispose()
    ok("init")
    shop.settings(POLICY + 'database = "sqlite:///missing.db"\n')
    for command in (("sweep", "install"), ("sweep", "plan", "notes"), ("sweep", "list")):
        refused = run(*command)
        assert (refused.code, "swept database: unable to open" in refused.err) == (1, True)
