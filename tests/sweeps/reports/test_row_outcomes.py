"""Each expired row is deleted, held, waiting or stuck, and only stuck rows send notices."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from starlette.testclient import TestClient
from tests.alerts.rig import survey_after
from tests.support.cli_rig import ok
from tests.support.swept_support import HOLDS, Swept
from tests.sweeps.archive_support import AT, add_notes, end_undo_period, run_sweep, upkeep
from tests.sweeps.model_tables import NOTES

from redrive import Redrive
from redrive.console import Console
from redrive.domain.actor import Actor, Role
from redrive.domain.units import DAY
from redrive.errors import ConfigError, InvalidInput
from redrive.sweeps.deletion import orphans
from redrive.sweeps.policies.options import build
from redrive.sweeps.policies.scope import NO_TENANT
from redrive.testing.clock import Clock

pytestmark = pytest.mark.slow
OLD, RECENT = "'2020-01-01'", "'2026-08-01'"


def create(swept: Swept, table: str, columns: str = "", tenant: str = "TEXT NOT NULL") -> dict[str, Any]:
    """Create a table that a policy can sweep, and return the policy."""
    swept.do(f"CREATE TABLE {table} (id INTEGER PRIMARY KEY, tenant {tenant}, at {swept.time}{columns})")
    return {**NOTES, "table": table}


@contextmanager
def alerting(swept: Swept, clock: Clock, **policies: dict[str, Any]) -> Iterator[tuple[Redrive, list[Any]]]:
    cleanup, notices = {name: {"database": swept.url, **policy} for name, policy in policies.items()}, list[Any]()
    with Redrive(swept.ledger, cleanup=cleanup, clock=clock, alerts="page") as app:
        app.handler("page")(lambda context, notice: notices.append(notice))
        app.init()
        app.sweeps.install()
        yield app, notices


def sweep_on_schedule(app: Redrive, clock: Clock, *policies: str) -> None:
    for policy in policies:
        app.enqueue("sweep", {"policy": policy})
    app.run(burst=True)
    survey_after(app, clock, "3m", "1m")


def incident_ids(app: Redrive) -> set[str]:
    return {blocker.id for blocker in app.insight.health().blockers if blocker.code == "rows_remain"}


@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_month_of_nightly_sweeps_sends_no_notice_and_a_new_blocking_table_sends_one(swept: Swept) -> None:
    clock = Clock(datetime.now(UTC) - timedelta(days=40))
    policies = {
        "files": create(swept, "file") | {"where": "NOT EXISTS (SELECT 1 FROM post WHERE post.file = file.id)"},
        "posts": create(swept, "post", ", file INTEGER REFERENCES file, parent INTEGER REFERENCES post"),
    }
    create(swept, "receipt", ", file INTEGER REFERENCES file ON DELETE CASCADE")
    policies["posts"] |= {"archive": "2d"}
    receipts = {**NOTES, "table": "receipt", "enabled": False}
    for night in range(36):
        first, later = ((clock.now + timedelta(days=night + days - 180.5)).isoformat() for days in (0, 2))
        swept.do(
            f"INSERT INTO file VALUES ({night}, 'acme', '{first}'), ({100 + night}, 'acme', '{first}')",
            f"INSERT INTO receipt VALUES ({night}, 'acme', '{later}', {100 + night})",
            f"INSERT INTO post VALUES ({night}, 'acme', '{first}', {night}, NULL)",
            f"INSERT INTO post VALUES ({100 + night}, 'acme', '{later}', NULL, {night})",
        )

    with alerting(swept, clock, **policies, receipts=receipts) as (app, notices):

        def pass_night(*others: str) -> None:
            sweep_on_schedule(app, clock, "files", *others)
            clock.advance("1d")
            swept.do(f"UPDATE redrive_archive SET expires_at = expires_at - {DAY}, erase_at = erase_at - {DAY}")

        for night in range(30):
            pass_night(*["posts"] if night % 5 == 4 else [])
        views = app.sweeps.latest(limit=2)
        assert (notices, app.insight.health().healthy) == ([], True)
        assert all(view.deleted and view.waiting == view.blocked > 0 for view in views)
        assert {(view.is_complete, view.is_whole, view.problem) for view in views} == {(True, False, None)}

        known = set[str]()
        for table in ("pin", "share"):
            swept.do(f"CREATE TABLE {table} (file INTEGER REFERENCES file)")
            swept.do(f"INSERT INTO {table} SELECT max(id) - {4 + len(known)} FROM file")
            app.cleanup_policies._close()  # forgets the schema, as a worker does after a minute
            pass_night()
            pass_night()
            assert len(incident_ids(app) - known) == 1
            known |= incident_ids(app)
            assert [notice["code"] for notice in notices if notice["code"] != "digest"] == ["rows_remain"] * len(known)


@pytest.mark.parametrize("referrer", ["post", "attachment"])
@pytest.mark.parametrize("is_scheduled", [True, False], ids=["scheduled", "unscheduled"])
@pytest.mark.full_except("sqlite", "postgres-scheduled-post")
def test_rows_wait_for_the_first_sweep_of_another_scheduled_policy(
    swept: Swept, referrer: str, *, is_scheduled: bool
) -> None:
    policies = {"files": create(swept, "file"), "posts": create(swept, "post", ", file INTEGER REFERENCES file")}
    swept.do(
        "CREATE TABLE attachment (post INTEGER REFERENCES post ON DELETE CASCADE, file INTEGER REFERENCES file)",
        f"INSERT INTO file VALUES (1, 'acme', {OLD})",
        f"INSERT INTO post VALUES (1, 'acme', {OLD}, {1 if referrer == 'post' else 'NULL'})",
        f"INSERT INTO attachment VALUES (1, {1 if referrer == 'attachment' else 'NULL'})",
    )
    cleanup = {name: {"database": swept.url, **policy} for name, policy in policies.items()}
    schedule = {"cron": "0 2 29 2 *", "handler": "sweep", "payload": {"policy": "posts"}}
    clock, schedules = Clock(datetime.now(UTC) - timedelta(days=40)), {"posts": schedule} if is_scheduled else {}
    with Redrive(swept.ledger, cleanup=cleanup, schedules=schedules, clock=clock) as app:
        app.init()
        app.sweeps.install()
        sweep_on_schedule(app, clock, "files")
        assert (app.sweeps.latest("files")[0].waiting, len(incident_ids(app))) == (is_scheduled, not is_scheduled)

        if is_scheduled:
            app.schedules.pause("posts", reason="forgotten")
        clock.advance("36d")
        sweep_on_schedule(app, clock, "files")
        assert len(incident_ids(app)) == 1, "a schedule that never runs releases nothing"


@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_refused_sweep_opens_one_alert(swept: Swept) -> None:
    clock = Clock()
    with alerting(swept, clock, notes=create(swept, "note")) as (app, notices):
        swept.do("ALTER TABLE note RENAME at TO made")
        app.enqueue("sweep", {"policy": "notes"})
        for _ in range(12):
            clock.advance("1m")
            app.run(burst=True)  # before the survey, which would report a due retry as lacking a worker
            survey_after(app, clock, 0)
        assert {blocker.code for blocker in app.insight.health().problems} > {"rows_remain"}
        assert [notice["code"] for notice in notices] == ["rows_remain"]


@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_cli_and_console_show_waiting_and_stuck_rows(swept: Swept, tmp_path: Path) -> None:
    notes = create(swept, "note", ", parent INTEGER REFERENCES note", "TEXT") | {"database": swept.url}
    swept.do(f"INSERT INTO note VALUES (1, 'acme', {OLD}, NULL), (2, 'acme', {RECENT}, 1), (3, NULL, {OLD}, NULL)")
    config = tmp_path / "redrive.toml"
    config.write_text("[cleanup.notes]\n" + "".join(f"{name} = {json.dumps(value)}\n" for name, value in notes.items()))
    with swept.app(notes=notes) as app:
        sweep = run_sweep(app)
        page = TestClient(Console(app, resolve_actor=lambda request: Actor("ada", Role.VIEWER))).get(f"/sweeps/{sweep}")
        remainder = app.sweeps.show(sweep).describe_remainder()
    options = ("--ledger", swept.ledger, "--config", str(config))
    assert list(remainder) == ["waiting", "stuck"]
    for output in (
        page.text,
        *(ok(*verb, sweep, *options, "-o", "table").out for verb in (["show"], ["sweep", "report"])),
    ):
        assert all(description in output for description in remainder.values())
    tenants = json.loads(ok("sweep", "report", sweep, *options, "-o", "json").out)["tenants"]
    assert [(row["tenant"], row["waiting"], row["stuck"]) for row in tenants] == [("acme", 1, 0), (NO_TENANT, 0, 1)]


def test_rows_wait_only_for_rows_that_will_be_deleted(swept: Swept) -> None:
    notes = create(swept, "note", ", parent INTEGER REFERENCES note")
    invoices = create(swept, "invoice", ", note INTEGER REFERENCES note ON DELETE CASCADE")
    tasks = create(swept, "task", ", note INTEGER REFERENCES note, state TEXT") | {"where": "task.state = 'done'"}
    swept.do(
        "CREATE TABLE step (task INTEGER REFERENCES task ON DELETE CASCADE, note INTEGER REFERENCES note)",
        "CREATE TABLE pin (note INTEGER REFERENCES note)",
    )
    task = "INSERT INTO task VALUES (@, 'other', {}, {}, '{}')".format
    invoice = "INSERT INTO invoice VALUES (@, 'other', {}, @)".format
    reply = "INSERT INTO note VALUES (@{}, '{}', {}, {})".format
    cases = {  # the tenant, with its waiting and stuck rows
        ("child", 1, 0): [invoice(RECENT)],
        ("child without age", 0, 1): [invoice("NULL")],
        ("child kept forever", 0, 1): [invoice("'9999-01-01'")],
        ("reference", 1, 0): [task(RECENT, "@", "done")],
        ("reference that just expired", 1, 0): [task("'2026-02-20'", "@", "done")],
        ("reference that nobody sweeps", 0, 1): [task(OLD, "@", "done")],
        ("unselected reference", 0, 1): [task(RECENT, "@", "open")],
        ("reference from a child", 1, 0): [task(RECENT, "NULL", "done"), "INSERT INTO step VALUES (@, @)"],
        ("younger child and pin", 0, 1): [invoice(RECENT), "INSERT INTO pin VALUES (@)"],
        ("thread", 2, 0): [reply(1, "thread", "'2019-01-01'", "@"), reply(2, "thread", RECENT, "@1")],
        ("cycle", 1, 1): [reply(1, "cycle", OLD, "@"), "UPDATE note SET parent = @1 WHERE id = @"],
    }
    for note, ((tenant, _, _), statements) in enumerate(cases.items(), 10):
        add_notes(swept, note, tenant=tenant)
        swept.do(*(statement.replace("@", str(note)) for statement in statements))
    with swept.app(notes=notes, invoices=invoices, tasks=tasks) as app:
        sweep = app.sweeps.run("notes", AT).id
        assert {(view.tenant, view.waiting, view.stuck) for view in app.sweeps.tenants(sweep)} == set(cases)
        app.run(burst=True)
        assert {(view.tenant, view.waiting, view.stuck) for view in app.sweeps.tenants(sweep)} == set(cases)
        view, stuck_by = app.sweeps.show(sweep), {"invoice": 2, "note": 1, "pin": 1, "task": 2}
        assert (view.blocked, view.waiting, view.stuck, view.stuck_by) == (13, 7, 6, stuck_by)
        assert app.sweeps.impact("notes", AT).stuck_by == stuck_by

        app.sweeps.run("tasks", AT)  # from now on, that policy reports its own expired rows
        assert app.sweeps.impact("notes", AT).stuck_by == stuck_by | {"task": 1}


@pytest.mark.parametrize("tenant", ["tenant", {"via": "folder", "column": "tenant"}], ids=["column", "via"])
@pytest.mark.full_except("postgres-column", "sqlite-via")
def test_rows_without_a_tenant_are_stuck_until_the_policy_chooses(swept: Swept, tenant: Any) -> None:
    create(swept, "folder", tenant="INTEGER")
    notes = create(swept, "note", ", folder INTEGER REFERENCES folder", "INTEGER") | {"tenant": tenant, "partition": 2}
    swept.do(
        "INSERT INTO folder (id, tenant) VALUES (1, 7), (2, NULL)",
        f"INSERT INTO note VALUES (1, 7, {OLD}, 1), (2, NULL, {OLD}, 2), (3, NULL, {OLD}, NULL), (4, NULL, {OLD}, 2)",
        "INSERT INTO note VALUES (5, NULL, '2999-01-01', NULL)",
    )
    clock = Clock(datetime.now(UTC) - timedelta(hours=1))
    for choice, stuck, remaining in ((None, 3, [2, 3, 4, 5]), ("ignore", 0, [2, 3, 4, 5]), ("sweep", 0, [5])):
        with swept.app(clock, notes=notes | ({"without_tenant": choice} if choice else {})) as app:
            assert app.sweeps.impact("notes").without_tenant == stuck
            assert any("no tenant" in finding.what and not finding.is_note for finding in app.sweeps.check()) == bool(
                stuck
            )
            if choice == "sweep":
                assert [(due.tenant, due.removable) for due in app.sweeps.plan("notes")] == [(NO_TENANT, 3)]
            sweep_on_schedule(app, clock, "notes")
            view = app.sweeps.latest("notes")[0]
            assert (view.stuck, view.without_tenant, view.is_whole) == (stuck, stuck, not stuck)
            assert (swept.notes(), len(incident_ids(app))) == (remaining, int(bool(stuck)))
            assert sum(result.remaining for result in app.sweeps.tenants(view.id)) == stuck
            assert not app.sweeps.verify(view.id).problems


def test_every_tenants_holds_protect_live_and_archived_rows_without_a_tenant(swept: Swept) -> None:
    notes = create(swept, "note", tenant="TEXT") | {"holds": HOLDS, "archive": "30d", "without_tenant": "sweep"}
    swept.do(
        "CREATE TABLE hold (tenant TEXT, note INTEGER, released TIMESTAMP)",
        f"INSERT INTO note VALUES (1, NULL, {OLD}), (2, NULL, {OLD}), (3, NULL, {OLD})",
        "INSERT INTO hold VALUES ('former', 1, NULL)",
    )
    with swept.app(notes=notes) as app:
        assert None in [
            guard.tenant
            for guard in app.cleanup_policies._target("notes").rows(app.sweeps.policy("notes")).graph.guards
        ]
        app.pause(tenant=NO_TENANT, as_is=True, reason="review")
        sweep = app.sweeps.run("notes", AT).id
        app.run(burst=True)
        assert swept.notes() == [1, 2, 3]
        app.resume(tenant=NO_TENANT, reason="reviewed")
        app.run(burst=True)
        assert (swept.notes(), app.sweeps.show(sweep).held) == ([1], 1)

        swept.do("INSERT INTO hold VALUES ('former', 2, NULL)")
        end_undo_period(swept)
        upkeep(app)
        assert app.sweeps.restore(sweep, tenant=NO_TENANT, reason="needed").restored == 1
        assert swept.notes() == [1, 2]


def test_only_sweeping_rows_without_a_tenant_changes_a_policys_version() -> None:
    unset, ignoring, sweeping = (
        build("notes", **NOTES, **option) for option in ({}, {"without_tenant": "ignore"}, {"without_tenant": "sweep"})
    )
    assert unset.version == ignoring.version != sweeping.version
    assert (ignoring.may_do(unset.subject), unset.may_do(sweeping.subject)) == (True, False)
    for option in ({"tenant": False}, {"divide": list}):
        with pytest.raises(InvalidInput):
            build("notes", **NOTES | option, without_tenant="sweep")


def test_report_counts_only_the_orphans_of_late_writers(swept: Swept, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(orphans, "_KEYS_PER_STATEMENT", 1)
    marks = {"table": "mark", "column": "line", "where": "kind = 'line'"}
    notes = create(swept, "note") | {"children": [{"table": "line", "column": "note", "children": [marks]}]}
    add_notes(swept, 1, 2, 3)
    swept.do(
        "CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER)",
        "CREATE TABLE mark (line INTEGER, kind TEXT)",
        "INSERT INTO line VALUES (10, 1), (90, 9)",
        "INSERT INTO mark VALUES (10, 'line'), (10, 'page'), (80, 'line')",
    )
    clock = Clock()
    with swept.app(clock, notes=notes) as app:
        sweep = run_sweep(app)
        assert app.sweeps.show(sweep).orphans == {}
        swept.do(
            "INSERT INTO line VALUES (11, 1), (21, 2), (31, 3), (91, 9)",
            "INSERT INTO mark VALUES (10, 'line')",
            "INSERT INTO note VALUES (3, 'acme', '2999-01-01')",
        )
        for _ in range(2):
            clock.advance("1m")
            upkeep(app)
            view = app.sweeps.show(sweep)
            assert (view.orphans, view.is_complete) == ({"line": 2, "mark": 1}, True)
        assert list(view.describe_remainder()) == ["orphans"]


def inheriting_policies(swept: Swept, holds: dict[str, Any], tenant: Any = "tenant") -> dict[str, dict[str, Any]]:
    """Create accounts 5 and 6, an expired note of each, and two expired notes without an account."""
    notes = create(swept, "note", tenant="INTEGER") | {"holds": False, "archive": "30d", "without_tenant": "sweep"}
    accounts = create(swept, "account", ", held BOOLEAN") | {"tenant": "id", "holds": holds, "enabled": False}
    swept.do(
        "CREATE UNIQUE INDEX account_name ON account (tenant)",
        "CREATE TABLE hold (account INTEGER, released TIMESTAMP)",
        f"INSERT INTO account VALUES (5, 'five', {RECENT}, false), (6, 'six', {RECENT}, false)",
        f"INSERT INTO note VALUES (1, NULL, {OLD}), (2, NULL, {OLD}), (5, 5, {OLD}), (6, 6, {OLD})",
    )
    return {"notes": notes | {"tenant": tenant, "references": ["note.tenant -> account"]}, "accounts": accounts}


@pytest.mark.parametrize(
    ("option", "tenant"),
    [("object", "tenant"), ("tenant", "tenant"), ("object", {"via": "tenant", "column": "tenant"})],
)
def test_inherited_hold_on_a_tenant_keeps_live_and_archived_rows_without_a_tenant(
    swept: Swept, option: str, tenant: Any
) -> None:
    policies = inheriting_policies(swept, {"table": "hold", option: "account", "released": "released"}, tenant)
    swept.do("INSERT INTO hold VALUES (5, NULL)")
    with swept.app(**policies) as app:
        graph = app.cleanup_policies._target("notes").rows(app.sweeps.policy("notes")).graph
        assert ("hold", None) in [(guard.table, guard.tenant) for guard in graph.guards]
        assert app.sweeps.impact("notes").held == 3
        view = app.sweeps.show(run_sweep(app))
        assert (swept.notes(), view.held, view.stuck) == ([1, 2, 5], 3, 0)

        swept.do(f"UPDATE hold SET released = {OLD}")
        sweep = app.sweeps.run("notes", AT + timedelta(seconds=1)).id
        app.run(burst=True)
        assert swept.notes() == []

        swept.do("INSERT INTO hold VALUES (5, NULL)")
        end_undo_period(swept)
        upkeep(app)
        assert app.sweeps.restore(sweep, tenant=NO_TENANT, reason="needed").restored == 2


def test_rows_without_a_tenant_are_not_swept_if_a_flag_can_hold_a_tenant(swept: Swept) -> None:
    with pytest.raises(ConfigError) as refusal, swept.app(**inheriting_policies(swept, {"column": "held"})) as app:
        run_sweep(app)
    assert "without_tenant" in f"{refusal.value.param} {refusal.value.hint}"
    assert swept.notes() == [1, 2, 5, 6]
