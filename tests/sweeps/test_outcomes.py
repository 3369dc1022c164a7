"""Expired rows that a scheduled sweep leaves without an open hold are an incident until a sweep is complete."""

from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from tests.support.swept_support import HOLDS, Swept
from tests.sweeps.archive_support import ARCHIVED, add_notes, run_sweep, upkeep
from tests.sweeps.model_tables import NOTES

from redrive import Redrive, Retry, Snooze
from redrive.domain.limits import Gate, GateKind
from redrive.operations.limits.scopes import scope_options
from redrive.sweeps.reports import stalls
from redrive.sweeps.runs.hung_partitions import RunningPartitions, record_stall
from redrive.testing.clock import Clock

pytestmark = pytest.mark.slow
REPLIES = {**NOTES, "table": "reply", "holds": {**HOLDS, "object": "id"}}
CAUSES = {
    "refused": ("ALTER TABLE note RENAME at TO made", "ALTER TABLE note RENAME made TO at"),
    "unconfirmed": ("UPDATE note SET at = '2020-01-01'", "UPDATE note SET at = '2999-01-01' WHERE id = 3"),
    "blocked": ("INSERT INTO reply VALUES (7, 1, 'acme', '2999-01-01')", "DELETE FROM reply"),
    "other_tenant": ("INSERT INTO reply VALUES (7, 1, 'globex', '2020-01-01')", "UPDATE reply SET tenant = 'acme'"),
    "released_hold": ("INSERT INTO hold VALUES (2, 'acme', 1, '2020-01-01')", "DELETE FROM hold WHERE id = 2"),
}


def scheduled_sweep(app: Redrive, clock: Clock) -> None:
    clock.advance("1s")
    app.enqueue("sweep", {"policy": "notes"})
    app.run(burst=True)


def incidents(app: Redrive, tenant: str | None = None) -> list[tuple[str, str]]:
    blockers = [entry for entry in app.insight.health(tenant=tenant).blockers if entry.scope == "policy"]
    assert all((entry.code, entry.severity) == ("rows_remain", "incident") for entry in blockers)
    assert not any("acme" in entry.summary for entry in blockers), "the ledger keeps no tenant's name"
    return [(entry.name, entry.id) for entry in blockers]


@pytest.mark.parametrize("cause", CAUSES)
@pytest.mark.full_except("postgres-refused", "sqlite-unconfirmed", "postgres-other_tenant", "sqlite-released_hold")
def test_remaining_rows_are_one_incident_until_a_sweep_is_complete(swept: Swept, cause: str) -> None:
    swept.make()
    add_notes(swept, 1, 2)
    swept.do(
        "INSERT INTO note VALUES (3, 'acme', '2999-01-01')",
        "DROP TABLE hold",
        "CREATE TABLE hold (id INTEGER PRIMARY KEY, tenant TEXT, note INTEGER REFERENCES note, released TIMESTAMP)",
        "INSERT INTO hold VALUES (1, 'acme', 2, NULL)",
        "CREATE TABLE reply (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note ON DELETE CASCADE,"
        f" tenant TEXT, at {swept.time})",
        "INSERT INTO reply VALUES (8, 3, 'acme', '2999-01-01')",
    )
    clock, (fault, repair) = Clock(), CAUSES[cause]
    with swept.app(clock, notes={**NOTES, "holds": HOLDS, "max_share": "50%"}, replies=REPLIES) as app:
        swept.do(fault)
        scheduled_sweep(app, clock)
        (incident,) = incidents(app)
        assert not incidents(app, "acme")

        swept.do(repair)
        clock.advance("1m")
        app.sweeps.run("notes")
        upkeep(app)
        assert incidents(app) == [incident], "a sweep that has only started is no evidence"
        app.run(burst=True)
        assert (incidents(app), swept.notes()) == ([], [2, 3])


@pytest.mark.full_except("sqlite")
def test_incident_outlasts_time_and_ends_when_its_policy_is_forgotten(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1)
    clock = Clock()
    with swept.app(clock, notes={**NOTES, "enabled": False}) as app:
        scheduled_sweep(app, clock)
    clock.advance("30d")
    with Redrive(swept.ledger, clock=clock) as app:
        assert incidents(app)
        app.sweeps.install(forget=["notes"])
        assert not incidents(app)


@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_unreachable_database_is_an_incident_once_quick_retries_have_failed(swept: Swept, tmp_path: Path) -> None:
    clock, policy = Clock(), {**NOTES, "database": f"sqlite:///{tmp_path}/missing.db"}
    with Redrive(swept.ledger, cleanup={"notes": policy}, clock=clock) as app:
        app.init()
        scheduled_sweep(app, clock)
        assert not incidents(app)
        clock.advance("2m")
        assert incidents(app)


def test_sweep_that_a_restore_stopped_is_incomplete(swept: Swept) -> None:
    swept.make()
    add_notes(swept, 1)
    clock = Clock()
    with swept.app(clock, notes=ARCHIVED) as app:
        earlier = run_sweep(app)
        add_notes(swept, 2)
        app.pause(handler="cleanup", as_is=True, reason="restoring")
        scheduled_sweep(app, clock)
        assert not incidents(app)
        app.sweeps.restore(earlier, reason="wrong period")
        clock.advance("1m")
        upkeep(app)
        view = app.sweeps.latest("notes")[0]
        assert (view.is_whole, bool(view.problem), view.stopped, len(incidents(app))) == (False, True, 1, 1)


@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
@pytest.mark.parametrize(
    ("old", "new", "unit"), [("1577836800000", "'2100-01-01'", {}), ("'2020-01-01'", "4102444800000", {"unit": "ms"})]
)
def test_rows_in_an_earlier_date_format_are_counted(swept: Swept, old: str, new: str, unit: dict[str, str]) -> None:
    swept.make()
    swept.do(
        "WITH RECURSIVE ids (id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM ids WHERE id < 1100) "
        f"INSERT INTO note SELECT id, 'acme', CASE WHEN id = 1 THEN 0 WHEN id < 8 THEN {old} ELSE {new} END FROM ids"
    )
    clock = Clock()
    with swept.app(clock, notes={**NOTES, **unit, "where": "id <> 2"}) as app:
        assert [entry.stops for entry in app.sweeps.check() if "note.at cannot be read" in entry.what] == [False]
        scheduled_sweep(app, clock)
        assert (app.sweeps.latest("notes")[0].unreadable, len(incidents(app))) == (5, 1)


def work(app: Redrive, clock: Clock, minutes: int) -> None:
    for _ in range(minutes):
        clock.advance("1m")
        app.run(burst=True)


@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
@pytest.mark.parametrize("cause", ["retrying", "snoozing", "cancelled", "expired", "rescheduled"])
@pytest.mark.full_except("retrying-sqlite", "rescheduled-sqlite")
def test_sweep_without_progress_is_an_incident(swept: Swept, cause: str) -> None:
    swept.make()
    add_notes(swept, 1)

    def delete(*args: Any) -> None:
        raise Snooze("50s") if cause in ("snoozing", "rescheduled") else Retry(after="50s")

    clock, options = Clock(), {"max_age": "2m"} if cause == "expired" else {}
    with swept.app(clock, notes={**NOTES, "function": delete, **options}) as app:
        scheduled_sweep(app, clock)
        if cause == "cancelled":
            app.cancel(next(app.sweeps.tenants(app.sweeps.latest()[0].id)).delivery, reason="mistake")
        for minute in range(5):
            assert minute > 2 or not incidents(app)
            work(app, clock, 1)
            if cause == "rescheduled":
                scheduled_sweep(app, clock)
        assert incidents(app)


@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
@pytest.mark.parametrize("scope", [Gate(GateKind.TENANT, "acme"), Gate(GateKind.DESTINATION, "notes")], ids=str)
def test_paused_sweep_is_no_incident_even_after_a_failure(swept: Swept, scope: Gate) -> None:
    swept.make()
    add_notes(swept, 1)

    def delete(*args: Any) -> None:
        raise Retry(after="30m")

    clock = Clock()
    with swept.app(clock, notes={**NOTES, "function": delete}) as app:
        scheduled_sweep(app, clock)
        app.pause(**scope_options(scope), reason="investigating")
        work(app, clock, 6)
        assert not incidents(app)


@pytest.mark.parametrize("rate", ["1/m", "6/h"])
@pytest.mark.full_except("sqlite-6/h", "postgres-1/m")
def test_slow_sweep_is_no_incident(swept: Swept, rate: str) -> None:
    swept.make()
    add_notes(swept, *range(20))
    clock = Clock()
    with swept.app(clock, notes={**NOTES, "rate": rate}) as app:
        scheduled_sweep(app, clock)
        work(app, clock, 8)
        assert swept.notes()
        assert not incidents(app)


def test_only_a_hanging_partition_delays_its_own_tenants_next_one(swept: Swept) -> None:
    swept.make()
    clock = Clock()
    with swept.app(clock, notes=NOTES) as app:
        running = RunningPartitions(lambda: app.ledger).running

        def starts(tenant: str) -> bool:
            with suppress(Retry), running("notes", tenant, "tuesday"):
                return True
            return False

        with running("notes", "acme", "monday"):
            clock.advance("2m")
            assert starts("acme")
            record_stall(app.ledger, "notes")
            assert (starts("acme"), starts("globex")) == (False, True)
        assert starts("acme")


@pytest.mark.parametrize("is_cancelled", [False, True], ids=["held", "cancelled"])
@pytest.mark.full_except("postgres-held", "sqlite-cancelled")
def test_held_partitions_do_not_hide_a_stalled_one(
    swept: Swept, monkeypatch: pytest.MonkeyPatch, is_cancelled: bool
) -> None:
    monkeypatch.setattr(stalls, "_PAGE_SIZE", 8)
    swept.make()
    for note in range(21):
        add_notes(swept, note, tenant=f"tenant-{note:02}")
    clock = Clock()
    with swept.app(clock, notes=NOTES) as app:
        sweep = app.sweeps.run("notes")
        *held, last = [tenant.delivery for tenant in app.sweeps.tenants(sweep.id)]
        for delivery in held:
            app.pause(delivery, reason="audit")
        if is_cancelled:
            app.cancel(last, reason="mistake")
        clock.advance("10m")
        policy = app.cleanup_policies.known.configured["notes"]
        with app.sweeps._targets.for_policy(policy).read_transaction() as db:
            assert stalls.find_stalled_sweep(db, app.ledger, policy, 0) == (sweep.id if is_cancelled else None)
