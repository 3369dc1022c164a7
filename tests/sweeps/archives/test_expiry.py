"""Pauses and extended undo periods keep archives from expiring."""

import logging
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.cli_rig import ok
from tests.support.swept_support import HOLDS, Swept
from tests.support.waiting import until
from tests.sweeps.archive_support import ARCHIVED, add_notes, blocked, end_undo_period, run_sweep, upkeep

from redrive import Redrive
from redrive.domain.limits import Gate, GateKind
from redrive.domain.values import utc_us
from redrive.errors import Conflict, InvalidInput, LedgerBusy
from redrive.ledger.limits.pauses import create_pause
from redrive.sweeps.archives import expiry
from redrive.sweeps.archives.erasure import Eraser
from redrive.sweeps.policies.scope import ledger_tenant

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("sweep-archive-brake")]
SWEEP = "notes:2026-08-21T02:00Z"
LATER = datetime.now(UTC) + timedelta(days=90)
WAITERS = sa.text("SELECT count(*) FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))")


@pytest.fixture
def app(swept: Swept) -> Iterator[Redrive]:
    """An application with two expired batches of ten records. The ledger is in the swept database."""
    swept.ledger = swept.url
    swept.make()
    add_notes(swept, *range(10))
    add_notes(swept, *range(10, 20), tenant="zenith")
    with swept.app(notes=ARCHIVED) as app:
        run_sweep(app)
        end_undo_period(swept)
        yield app


def remaining(app: Redrive) -> int:
    return app.sweeps.show(SWEEP).archive.records


def test_each_pause_that_covers_a_policy_stops_expiry_until_it_ends(app: Redrive, caplog: Any) -> None:
    for scope in ({"everything": True}, {"destination": "notes"}, {"handler": "cleanup"}, {"handler": "sweep"}):
        app.pause(**scope, reason="review")
        app.run(burst=True)
        assert (remaining(app), blocked(app, "erasure_overdue")) == (20, [20])
        app.resume(**scope, reason="checked")
    caplog.clear()
    with caplog.at_level(logging.INFO, "redrive.cleanup"):
        upkeep(app)
    assert (remaining(app), blocked(app, "erasure_overdue"), blocked(app, "erasure_overdue", "acme")) == (0, [], [])
    assert [record.args for record in caplog.records if record.name == "redrive.cleanup.erasures"] == [(SWEEP, 20)]


@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_default_worker_logs_an_erasure(swept: Swept, app: Redrive, tmp_path: Path, monkeypatch: Any) -> None:
    policy = f'table = "note"\ntenant = "tenant"\nage = "at"\nkeep = "180d"\ndatabase = "{swept.url}"\n'
    holds = ", ".join(f'{option} = "{value}"' for option, value in HOLDS.items())
    (tmp_path / "redrive.toml").write_text(f'[cleanup.notes]\n{policy}archive = "30d"\nholds = {{ {holds} }}\n')
    monkeypatch.chdir(tmp_path)
    log = ok("worker", "--burst", "--ledger", swept.ledger).err
    assert (remaining(app), log.count("redrive.cleanup.erasures")) == (0, 1)


def test_dry_run_of_resume_lists_the_overdue_archives_that_the_pause_covers(app: Redrive) -> None:
    scopes = {"--all": "20", "--destination notes": "20", "--tenant acme": "10", "--destination crm --as-is": None}
    for scope in scopes:
        ok("pause", *scope.split(), "--reason", "review", "--ledger", app.url)
    upkeep(app)
    for scope, count in scopes.items():
        dry_run = "resume", *scope.split(), "--dry-run", "--ledger", app.url
        overdue = ok(*dry_run, "-o", "json").json.get("overdue_erasures", [])
        assert [blocker["name"] for blocker in overdue] == (["notes"] if count else [])
        assert count is None or count in ok(*dry_run).err
    assert remaining(app) == 20


def test_paused_tenant_keeps_only_its_own_archive(app: Redrive, swept: Swept) -> None:
    tenant = "a" * 300  # the ledger knows it by a hash
    swept.do(f"UPDATE redrive_archive SET tenant = '{tenant}', erase_at = 0 WHERE tenant = 'acme'")
    gates = [Gate(GateKind.TENANT, name) for name in (*map(str, range(1000)), ledger_tenant(tenant))]
    app.ledger.transact_sync(lambda tx, now: [create_pause(tx, now, gate, actor="ana", reason="x") for gate in gates])
    upkeep(app)
    assert {row["tenant"] for row in app.sweeps.export(SWEEP)} == {tenant}
    assert [blocked(app, "erasure_overdue", name) for name in (None, gates[-1].name, "zenith")] == [[10], [10], []]


def test_paused_schedule_stops_expiry_even_in_a_worker_that_lacks_it(app: Redrive, swept: Swept) -> None:
    schedules = {"yearly": {"cron": "0 2 1 1 *", "handler": "sweep", "payload": {"policy": "notes"}}}
    with Redrive(swept.ledger, cleanup={"notes": ARCHIVED}, schedules=schedules) as scheduler:
        app.pause(everything=True, reason="deploy")
        scheduler.run(burst=True)
        scheduler.schedules.pause("yearly", reason="review")
        app.resume(everything=True, reason="deployed")
        upkeep(scheduler)
        upkeep(app)
        assert remaining(app) == 20
        scheduler.schedules.resume("yearly", reason="checked")
        upkeep(scheduler)
    assert remaining(app) == 0


def test_pause_of_a_renamed_policy_covers_the_archives_of_its_former_name(app: Redrive, swept: Swept) -> None:
    with swept.app(memos=ARCHIVED) as renamed:
        renamed.pause(destination="memos", reason="review")
        upkeep(renamed)
        assert (remaining(app), blocked(renamed, "erasure_overdue")) == (20, [20])
        renamed.resume(destination="memos", reason="checked")
        upkeep(renamed)
    assert remaining(app) == 0


def test_pause_applies_from_the_next_batch(app: Redrive, monkeypatch: Any) -> None:
    erase = expiry.ArchiveExpiry._erase

    def pause_and_erase(*args: Any) -> int:
        app.pause(everything=True, reason="review", replace=True)
        return erase(*args)

    monkeypatch.setattr(expiry.ArchiveExpiry, "_erase", pause_and_erase)
    upkeep(app)
    assert remaining(app) == 10


def test_nothing_expires_while_pauses_cannot_be_read(app: Redrive, monkeypatch: Any) -> None:
    def fail(*args: Any) -> None:
        raise LedgerBusy("the ledger is unavailable")

    monkeypatch.setattr("redrive.sweeps.archives.expiry_pauses.paused_scopes", fail)
    upkeep(app)
    assert remaining(app) == 20


def test_explicit_erasure_runs_during_a_pause(app: Redrive) -> None:
    app.pause(tenant="acme", reason="review")
    app.pause(tenant="zenith", reason="review")
    app.run(burst=True)
    app.pause(everything=True, reason="review")
    assert app.sweeps.erase("acme", reason="request").erased == 10
    assert app.erase_tenant("zenith", reason="closed").counts["archived_records"] == 10
    upkeep(app)
    assert (remaining(app), blocked(app, "erasure_overdue")) == (0, [])


def test_extension_is_audited_and_never_shortens_the_undo_period(app: Redrive) -> None:
    for invalid in (LATER - timedelta(days=91), LATER + timedelta(days=4000), LATER.replace(tzinfo=None)):
        with pytest.raises(InvalidInput):
            app.sweeps.extend(SWEEP, until=invalid, reason="review")
    app.sweeps.extend(SWEEP, until=LATER, tenant="acme", reason="review", actor="ana")
    upkeep(app)
    archive = app.sweeps.extend(SWEEP, until=LATER - timedelta(days=1), reason="review", actor="ana").archive
    assert (archive.records, archive.first_expires_at) == (10, utc_us(LATER))
    assert [entry.actor for entry in app.audit.export() if entry.action == "sweep.extended"] == ["ana", "ana"]
    with pytest.raises(Conflict):
        app.sweeps.extend(SWEEP, until=LATER, tenant="zenith", reason="too late")


@pytest.mark.parametrize("swept", ["postgres"], indirect=True)
def test_uncommitted_extension_saves_a_claimed_batch(app: Redrive, swept: Swept, monkeypatch: Any) -> None:
    erase = expiry.ArchiveExpiry._erase

    def erase_during_extension(*args: Any) -> int:
        with ThreadPoolExecutor(1) as pool, swept.engine.begin() as db:
            expiry.extend_undo_period(db, SWEEP, None, utc_us(LATER))
            erasing = pool.submit(erase, *args)
            until(lambda: erasing.done() or db.scalar(WAITERS))
        return erasing.result()

    monkeypatch.setattr(expiry.ArchiveExpiry, "_erase", erase_during_extension)
    upkeep(app)
    assert remaining(app) == 20


@pytest.mark.parametrize("swept", ["postgres"], indirect=True)
def test_extension_that_loses_the_race_with_expiry_is_refused(app: Redrive, monkeypatch: Any) -> None:
    erase, extensions = Eraser.expire, []

    def extend_during_erasure(eraser: Eraser, db: Any, header: Any, is_paused: Any) -> Any:
        extensions.append(pool.submit(app.sweeps.extend, SWEEP, until=LATER, tenant=header.tenant, reason="review"))
        until(lambda: extensions[-1].done() or db.scalar(WAITERS))
        return erase(eraser, db, header, is_paused)

    monkeypatch.setattr(Eraser, "expire", extend_during_erasure)
    with ThreadPoolExecutor(2) as pool:
        upkeep(app)
    assert [type(extension.exception()) for extension in extensions] == [Conflict, Conflict]
