"""Old sweeps are deleted only under a policy's ``history``, and only when nothing needs them."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from tests.support.cli_rig import ok
from tests.support.swept_support import HOLDS, POLICY, Swept
from tests.sweeps.archive_support import ARCHIVED, add_notes, end_undo_period, role_url, upkeep

from redrive import Redrive
from redrive.domain.units import DAY
from redrive.errors import InvalidInput, NotFound
from redrive.ledger.maintenance.election import reopen_election
from redrive.ledger.queries.criteria import AuditFilter
from redrive.sweeps.policies.options import build

pytestmark = [pytest.mark.promise("sweep-history"), pytest.mark.slow]
NOTES = {**POLICY, "holds": HOLDS}
KEPT_A_MONTH = {"history": "30d"}


def start_sweep(swept: Swept, app: Redrive, hours_ago: int) -> str:
    add_notes(swept, hours_ago)
    return app.sweeps.run("notes", datetime.now(UTC) - timedelta(hours=hours_ago)).id


def finish_sweep(swept: Swept, app: Redrive, hours_ago: int) -> str:
    sweep = start_sweep(swept, app, hours_ago)
    app.run(burst=True)
    return sweep


def age(swept: Swept, days: int) -> None:
    """Move all sweeps into the past."""
    times = ", ".join(f"{name} = {name} - {days * DAY}" for name in ("due_at", "admitted_at", "cancelled_at"))
    swept.do(f"UPDATE redrive_sweep SET {times}", f"UPDATE redrive_partition SET ended_at = ended_at - {days * DAY}")


def remaining_sweeps(app: Redrive) -> set[str]:
    reopen_election(app.ledger, "history of notes")
    upkeep(app)
    return {sweep.id for sweep in app.sweeps.latest("notes")}


def test_history_is_kept_until_a_policy_sets_a_period(swept: Swept) -> None:
    swept.make()
    with swept.app(notes=NOTES) as app:
        oldest = finish_sweep(swept, app, 3)
        age(swept, 2)
        recent, latest = finish_sweep(swept, app, 2), finish_sweep(swept, app, 1)
        age(swept, 29)
        assert remaining_sweeps(app) == {oldest, recent, latest}
    with swept.app(notes=NOTES | KEPT_A_MONTH) as app:
        assert remaining_sweeps(app) == {recent, latest}
        age(swept, 1000)
        assert remaining_sweeps(app) == {latest}
        assert (swept.count("redrive_partition"), swept.count("redrive_receipt")) == (1, 1)
        assert app.sweeps.verify(latest).problems == ()
        with pytest.raises(NotFound):
            app.sweeps.show(oldest)
        entries = app.audit.list(AuditFilter(action="sweep.delete_history"))
        assert {change.entry.target for change in entries.items} == {f"sweep {oldest}", f"sweep {recent}"}
        with pytest.raises(InvalidInput, match="history"):
            app.sweeps.run("notes", datetime.now(UTC) - timedelta(days=31))


@pytest.mark.full_except("postgres")
def test_sweep_stays_while_it_has_archived_records(swept: Swept) -> None:
    swept.make()
    with swept.app(notes=ARCHIVED | KEPT_A_MONTH) as app:
        held, expired, latest = (finish_sweep(swept, app, hours_ago) for hours_ago in (3, 2, 1))
        age(swept, 31)
        assert remaining_sweeps(app) == {held, expired, latest}
        swept.do("INSERT INTO hold (id, tenant, note) VALUES (1, 'acme', 3)")
        end_undo_period(swept)
        assert remaining_sweeps(app) == {held, latest}
        assert (swept.count("redrive_archive"), app.sweeps.restore(held, reason="needed").restored) == (2, 1)


@pytest.mark.full_except("sqlite")
def test_running_sweep_and_latest_complete_one_stay(swept: Swept) -> None:
    swept.make()
    with swept.app(notes=NOTES | KEPT_A_MONTH) as app:
        complete = finish_sweep(swept, app, 4)
        app.sweeps.cancel(start_sweep(swept, app, 3), reason="not now")
        waiting, latest = start_sweep(swept, app, 2), start_sweep(swept, app, 1)
        age(swept, 31)
        assert remaining_sweeps(app) == {complete, waiting, latest}


def test_only_a_period_needs_the_privilege_to_delete_history(swept_postgres: Swept) -> None:
    swept_postgres.make()
    grants = ("ALL ON note, hold", "SELECT, INSERT, UPDATE ON ALL TABLES IN SCHEMA redrive_cleanup")
    with swept_postgres.app(notes=NOTES) as app, role_url(swept_postgres, *grants) as url:
        for options, is_refused in (({}, False), (KEPT_A_MONTH, True)):
            app.cleanup_policies.add({"notes": NOTES | options | {"database": url}})
            hints = [finding.hint for finding in app.sweeps.check("notes") if finding.stops]
            assert any("DELETE ON redrive_cleanup.redrive_receipt" in hint for hint in hints) == is_refused, hints


def test_period_is_at_least_a_day_and_does_not_change_the_version() -> None:
    assert build("notes", **NOTES, history="7y").version == build("notes", **NOTES).version
    with pytest.raises(InvalidInput, match="one day"):
        build("notes", **NOTES, history="12min")


def test_status_says_what_is_kept_forever(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def retention_rows(settings: str) -> list[str]:
        Path("redrive.toml").write_text(f'ledger = "sqlite:///ledger.db"\n{settings}')
        ok("init")
        return [line.split(maxsplit=1)[1] for line in ok("status").out.splitlines() if line.startswith("retention")]

    monkeypatch.chdir(tmp_path)
    policy = '[cleanup.notes]\ntable = "note"\ntenant = false\nage = "at"\nkeep = "1y"\nholds = false\n'
    ledger, history = retention_rows(policy)
    assert (ledger.startswith("off"), history.startswith("off"), "notes" in history) == (True, True, True)
    (ledger,) = retention_rows(f'{policy}history = "1y"\n[retention]\ndelivered = "30d"\n')
    assert "delivered" in ledger

    ok("worker", "--burst")
    (ledger,) = retention_rows(f'{policy}history = "1y"\n')
    assert "delivered=30d" in ledger, "the periods of the workers apply"
