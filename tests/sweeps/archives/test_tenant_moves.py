"""``move_tenant`` gives archives to a tenant's new key, and keeps the holds and pauses under its former ones."""

import uuid
from datetime import timedelta

import pytest
from tests.support.swept_support import POLICY, Swept
from tests.sweeps.archive_support import ARCHIVED, AT, add_lines, add_notes, blocked, expire, run_sweep

from redrive import Redrive
from redrive.errors import Conflict, InvalidInput
from redrive.process.dry_run import dry_run

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("archives-outlive-migrations")]
ACME, ZENITH, NEW_NAME = "1", "2", "3"
"""Tenants whose names fit every type of column."""


def create(swept: Swept, tenant_type: str = "VARCHAR(40)") -> None:
    """Give two tenants an expired note and a live one each."""
    swept.make(tenant=tenant_type)
    for tenant in (ACME, ZENITH):
        add_notes(swept, int(tenant), tenant=tenant)
        add_live_notes(swept, 100 * int(tenant), tenant=tenant)


def add_live_notes(swept: Swept, *ids: int, tenant: str = ACME) -> None:
    swept.do(*(f"INSERT INTO note (id, tenant, at) VALUES ({note}, '{tenant}', '2999-01-01')" for note in ids))


def rename(swept: Swept, app: Redrive, former_name: str = ACME, name: str = NEW_NAME) -> None:
    swept.do(f"UPDATE note SET tenant = '{name}' WHERE tenant = '{former_name}'")
    app.sweeps.move_tenant(former_name, name, reason="moved")


def hold(swept: Swept, tenant: str) -> None:
    swept.do(f"INSERT INTO hold (id, tenant) VALUES (1, '{tenant}')")


def sweep_later(swept: Swept, app: Redrive, note: int, days: int = 1) -> None:
    """Let a live note expire, and archive it in a later sweep."""
    swept.do(f"UPDATE note SET at = '2020-01-01' WHERE id = {note}")
    app.sweeps.run("notes", AT + timedelta(days=days))
    app.run(burst=True)
    assert note not in swept.notes()


@pytest.mark.parametrize("tenant_type", ["VARCHAR(40)", "INTEGER"])
def test_hold_under_the_new_name_protects_the_archive_until_it_is_released(swept: Swept, tenant_type: str) -> None:
    create(swept, tenant_type)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        rename(swept, app)
        hold(swept, NEW_NAME)
        assert app.sweeps.erase(NEW_NAME, reason="request").remaining == 1
        assert expire(swept, app, sweep) == [NEW_NAME]
        swept.do("DELETE FROM hold")
        assert expire(swept, app, sweep) == []
    assert swept.count("redrive_archive_part") == swept.count("redrive_archive_row") == 0


@pytest.mark.parametrize("source", ["table", "flag", "where", "literal"])
def test_hold_on_a_tenant_protects_the_archive_of_one_that_was_merged_into_it(swept: Swept, source: str) -> None:
    swept.do(
        f"CREATE TABLE org (id INTEGER PRIMARY KEY, at {swept.time} NOT NULL DEFAULT '2999-01-01', held BOOLEAN)",
        f"INSERT INTO org (id) VALUES ({ACME}), ({ZENITH})",
    )
    create(swept, "INTEGER REFERENCES org")
    orgs = {**POLICY, "table": "org", "tenant": "id", "enabled": False, "holds": {"column": "held"}}
    policies = {
        "table": {"notes": ARCHIVED},
        "flag": {"notes": ARCHIVED, "orgs": orgs},
        "where": {"notes": {**ARCHIVED, "holds": {"where": "tenant IN (SELECT id FROM org WHERE held)"}}},
        "literal": {
            "notes": {**ARCHIVED, "holds": {"where": f"tenant = {ZENITH} AND EXISTS (SELECT 1 FROM org WHERE held)"}}
        },
    }
    if source in ("where", "literal"):
        swept.do("DROP TABLE hold")  # no policy declares it
    with swept.app(**policies[source]) as app:
        sweep = run_sweep(app)
        rename(swept, app, ACME, ZENITH)
        swept.do(f"DELETE FROM org WHERE id = {ACME}", "UPDATE org SET held = true")
        if source == "table":
            hold(swept, ZENITH)
        assert expire(swept, app, sweep) == [ZENITH, ZENITH]


@pytest.mark.parametrize("is_permanent", [False, True], ids=["default", "moved"])
@pytest.mark.parametrize("tenant", [{"via": "org", "column": "id"}, "org"], ids=["via", "dropped"])
def test_flag_on_the_surviving_tenant_protects_a_merged_archive(
    swept: Swept, tenant: object, is_permanent: bool
) -> None:
    swept.do(
        f"CREATE TABLE org (id INTEGER PRIMARY KEY, at {swept.time} NOT NULL DEFAULT '2999-01-01', held BOOLEAN)",
        f"CREATE TABLE note (id INTEGER PRIMARY KEY, org INTEGER NOT NULL REFERENCES org, at {swept.time} NOT NULL)",
        f"INSERT INTO org (id) VALUES ({ACME}), ({ZENITH})",
        f"INSERT INTO note VALUES (7, {ACME}, '2020-01-01')",
    )
    orgs = {**POLICY, "table": "org", "tenant": "id", "enabled": False, "holds": {"column": "held"}}
    notes = {**ARCHIVED, "tenant": tenant, "holds": False, "permanent_tenants": is_permanent}
    with swept.app(notes=notes, orgs=orgs) as app:
        sweep = run_sweep(app)
    if tenant == "org":
        swept.do("DROP TABLE note")
    with swept.app(orgs=orgs) as app:
        if is_permanent:
            app.sweeps.move_tenant(ACME, ZENITH, policies=("notes",), reason="moved")
        swept.do(f"UPDATE org SET held = true WHERE id = {ZENITH}")
        assert expire(swept, app, sweep) == [ZENITH if is_permanent else ACME]
        swept.do("UPDATE org SET held = false")
        assert expire(swept, app, sweep) == []


@pytest.mark.parametrize("held", [ACME, NEW_NAME])
@pytest.mark.parametrize("is_moved", [False, True], ids=["default", "moved"])
def test_archive_with_a_live_owner_stays_only_while_a_hold_is_open(swept: Swept, is_moved: bool, held: str) -> None:
    columns = f"id INTEGER PRIMARY KEY, tenant VARCHAR(40) NOT NULL, at {swept.time} NOT NULL"
    swept.do(
        f"CREATE TABLE ticket ({columns})",
        f"CREATE TABLE note ({columns}, ticket INTEGER REFERENCES ticket)",
        "CREATE TABLE hold (id INTEGER PRIMARY KEY, tenant VARCHAR(40), ticket INTEGER)",
        f"INSERT INTO ticket VALUES (5, '{ACME}', '2999-01-01'), (6, '{ACME}', '2999-01-01')",
        f"INSERT INTO note VALUES (1, '{ACME}', '2020-01-01', 5), (2, '{ACME}', '2020-01-01', 6)",
    )
    tickets = {**POLICY, "table": "ticket", "holds": {"table": "hold", "tenant": "tenant", "object": "ticket"}}
    with swept.app(notes={**ARCHIVED, "holds": False, "permanent_tenants": is_moved}, tickets=tickets) as app:
        sweep = run_sweep(app)
        if is_moved:
            swept.do(f"UPDATE ticket SET tenant = '{NEW_NAME}'")
            rename(swept, app)
        swept.do(f"INSERT INTO hold VALUES (1, '{held}', 5)")
        assert expire(swept, app, sweep) == [NEW_NAME if is_moved else ACME]
        assert [record["row"]["id"] for record in app.sweeps.export(sweep)] == [1]
        swept.do("DELETE FROM hold")
        assert expire(swept, app, sweep) == []


def test_hold_on_a_child_reads_the_new_name_in_its_own_tenant_column(swept: Swept) -> None:
    create(swept)
    add_lines(swept, 1, columns=f", at {swept.time} DEFAULT '2020-01-01', tenant VARCHAR(40) DEFAULT '{ACME}'")
    lines = {**POLICY, "table": "line", "holds": {"where": f"tenant = '{NEW_NAME}'"}}
    with swept.app(notes={**ARCHIVED, "children": [{"table": "line", "column": "note"}]}, lines=lines) as app:
        sweep = run_sweep(app)
        rename(swept, app)
        assert expire(swept, app, sweep) == [NEW_NAME]


@pytest.mark.parametrize("held", [ACME, "9", NEW_NAME], ids=["first", "second", "current"])
def test_holds_under_every_key_of_a_chain_apply(swept: Swept, held: str) -> None:
    create(swept)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        rename(swept, app, ACME, "9")
        rename(swept, app, "9", NEW_NAME)
        hold(swept, held)
        assert expire(swept, app, sweep) == [NEW_NAME]


def test_tenant_that_reuses_a_key_does_not_get_the_moved_archive(swept: Swept) -> None:
    create(swept)
    with swept.app(notes=ARCHIVED) as app:
        run_sweep(app)
        rename(swept, app)
        add_live_notes(swept, 300)
        sweep_later(swept, app, 300)
        erasure = app.erase_tenant(ACME, reason="closed", wait=0)
        assert erasure.counts["archived_records"] == 1
        assert [entry.name for entry in erasure.remaining if entry.kind == "other_tenant_archive"] == ["notes"]
        assert app.erase_tenant(NEW_NAME, reason="closed", wait=0).counts["archived_records"] == 1


@pytest.mark.parametrize("tenant_type", ["VARCHAR(40)", "INTEGER"])
@pytest.mark.parametrize("key", [["id"], ["tenant", "id"]], ids=["id", "with-tenant"])
def test_restore_gives_rows_the_new_key(swept: Swept, tenant_type: str, key: list[str]) -> None:
    create(swept, tenant_type)
    add_notes(swept, 3, tenant=ACME)
    swept.do("CREATE UNIQUE INDEX note_key ON note (tenant, id)")
    add_lines(swept, 1, columns=f", tenant {tenant_type} DEFAULT '{ACME}'")
    options = {
        "key": key,
        "holds": {"table": "hold", "tenant": "tenant"},
        "children": [{"table": "line", "column": "note"}],
    }
    if key[1:]:
        swept.do("DROP TABLE line", f"CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER, tenant {tenant_type})")
        swept.do(f"INSERT INTO line VALUES (10, 1, '{ACME}')")
        options["children"] = [{"table": "line", "column": ["tenant", "note"]}]
    with swept.app(notes=ARCHIVED | options) as app:
        sweep = run_sweep(app)
        rename(swept, app)
        add_notes(swept, 3, tenant=ZENITH)  # reuses the key of an archived note
        report = app.sweeps.restore(sweep, tenant=NEW_NAME, reason="mistake")
        assert (report.restored, report.conflicted) == (1, 1)
        assert [row["row"]["id"] for row in app.sweeps.export(sweep, tenant=NEW_NAME)] == [3]
    with swept.engine.begin() as db:
        tenants = db.exec_driver_sql("SELECT tenant FROM note WHERE id = 1 UNION ALL SELECT tenant FROM line")
        assert list(map(str, tenants.scalars())) == [NEW_NAME, NEW_NAME]


@pytest.mark.parametrize("paused", [ACME, NEW_NAME], ids=["former", "new"])
def test_pause_under_either_key_stops_expiry_until_it_ends(swept: Swept, paused: str) -> None:
    create(swept)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        rename(swept, app)
        app.pause(tenant=paused, as_is=True, reason="review")
        assert expire(swept, app, sweep) == [NEW_NAME]
        assert blocked(app, "erasure_overdue") == [1]
        app.resume(tenant=paused, reason="checked")
        assert expire(swept, app, sweep) == []


def test_move_is_audited_and_safe_to_repeat_and_a_dry_run_changes_nothing(swept: Swept) -> None:
    create(swept, "INTEGER")
    with swept.app(notes=ARCHIVED) as app:
        run_sweep(app)
        swept.do(f"UPDATE note SET tenant = {NEW_NAME} WHERE tenant = {ACME}")
        with dry_run() as report:
            app.sweeps.move_tenant(1, 3, reason="moved")
        assert [entry["action"] for entry in report.audit_entries] == ["sweep.tenant_moved"]
        assert app.sweeps.move_tenant(1, 3, reason="renamed").records == {"notes": 1}
        assert app.sweeps.move_tenant(1, 3, reason="moved").records == {}
        for new in (ZENITH, "", "redrive.no-tenant"):
            with pytest.raises(InvalidInput):
                app.sweeps.move_tenant(ZENITH, new, reason="moved")


def test_key_that_fits_two_kinds_of_tenant_needs_a_policy(swept: Swept) -> None:
    create(swept, "INTEGER")
    swept.do(
        f"CREATE TABLE task (id INTEGER PRIMARY KEY, project INTEGER NOT NULL, at {swept.time} NOT NULL)",
        "INSERT INTO task VALUES (1, 1, '2020-01-01')",
    )
    tasks = {**ARCHIVED, "table": "task", "tenant": "project", "holds": False, "not_holds": ["hold"]}
    with swept.app(notes=ARCHIVED, tasks=tasks) as app:
        run_sweep(app)
        run_sweep(app, "tasks")
        swept.do(f"UPDATE note SET tenant = {NEW_NAME} WHERE tenant = {ACME}")
        with pytest.raises(InvalidInput) as refusal:
            app.sweeps.move_tenant(ACME, NEW_NAME, reason="moved")
        assert refusal.value.param == "policies"
        assert app.sweeps.move_tenant(ACME, NEW_NAME, policies=("notes",), reason="moved").records == {"notes": 1}


def test_moved_uuid_is_restored_in_the_notation_of_its_column(swept: Swept) -> None:
    old, new = uuid.UUID(int=2**127 + 10), uuid.UUID(int=2**127 + 11)
    swept.make(tenant="CHAR(32)")
    add_notes(swept, 1, tenant=old.hex)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        add_live_notes(swept, 2, tenant=new.hex)
        app.sweeps.move_tenant(old, new, reason="moved")
        app.sweeps.restore(sweep, reason="deleted by mistake")
    with swept.engine.begin() as db:
        assert list(db.exec_driver_sql("SELECT tenant FROM note").scalars()) == [new.hex, new.hex]


@pytest.mark.parametrize("tenant_type", ["VARCHAR(40)", "INTEGER"])
def test_move_is_refused_if_the_live_rows_contradict_a_key(swept: Swept, tenant_type: str) -> None:
    create(swept, tenant_type)
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
        swept.do(f"UPDATE note SET tenant = '{NEW_NAME}' WHERE tenant = '{ACME}'")
        with pytest.raises(Conflict, match="note still has rows"):
            app.sweeps.move_tenant(ZENITH, NEW_NAME, reason="mistyped")
        with pytest.raises(InvalidInput, match="'33'"):
            app.sweeps.move_tenant(ACME, "33", reason="mistyped")
        assert {entry["tenant"] for entry in app.sweeps.export(sweep)} == {ACME, ZENITH}
        swept.do("DELETE FROM note")
        hold(swept, NEW_NAME)
        assert app.sweeps.move_tenant(ACME, NEW_NAME, reason="only a hold names it").records == {"notes": 1}
        assert app.sweeps.move_tenant(ZENITH, NEW_NAME, reason="merged").existing_records == 1
