"""Keys as real schemas store them: blanks for "none", other spellings, and foreign keys that rows violate."""

from __future__ import annotations

from typing import Any
from uuid import UUID

import pytest
from tests.cleanup.archive_support import contents, run_sweep
from tests.cleanup.model_tables import FUTURE, ID, NOTES, OLD, table
from tests.support.swept_support import Swept

pytestmark = pytest.mark.slow

TICKETS = {**NOTES, "table": "ticket"}
ARCHIVED_NOTES = {**NOTES, "archive": "30d"}
REFERENCE = ["note.ticket_id -> ticket"]
ROW = "tenant TEXT NOT NULL, at TIMESTAMP"


def key(kind: str, number: int) -> Any:
    return number if kind == "BIGINT" else str(UUID(int=(0xABCDEF << 104) + number))


@pytest.mark.promise("holds-match-broadly")
@pytest.mark.parametrize(
    ("kind", "blank"),
    [("TEXT", ""), ("TEXT", " \t"), ("TEXT", "0"), ("INTEGER", 0), ("UUID", str(UUID(int=0)))],
    ids=["empty", "whitespace", "text_zero", "zero", "nil"],
)
@pytest.mark.full_except("sqlite-empty", "postgres-empty", "postgres-zero")
def test_hold_with_a_blank_object_protects_its_whole_tenant(swept: Swept, kind: str, blank: Any) -> None:
    tenants = enumerate(["acme", "acme", "zoe"], 1)
    rows = [(key("UUID" if kind == "UUID" else "BIGINT", number), number, name, OLD) for number, name in tenants]
    table(swept, "note", f"pk {kind} PRIMARY KEY, id INTEGER, {ROW}", *rows, indexes=("tenant, at",))
    table(swept, "hold", f"tenant TEXT, note {kind} NOT NULL", indexes=("note",))
    swept.do(f"INSERT INTO hold VALUES ('acme', '{blank}')")
    swept.sweep(notes={**NOTES, "key": "pk", "holds": {"table": "hold", "object": "note", "tenant": "tenant"}})
    assert swept.notes() == [1, 2]


@pytest.mark.promise("holds-match-broadly")
def test_hold_on_part_of_a_key_matches_any_spelling_of_that_part(swept: Swept) -> None:
    rows = [(number, 5, "acme", OLD) for number in (1, 2, 3)]
    table(swept, "note", f"id INTEGER, version INTEGER, {ROW}, PRIMARY KEY (id, version)", *rows)
    table(swept, "hold", "note TEXT, version INTEGER", ("001", None), ("02", 0))
    swept.sweep(notes={**NOTES, "key": ["id", "version"], "holds": {"table": "hold", "object": ["note", "version"]}})
    assert swept.notes() == [1, 2]


@pytest.mark.promise("holds-match-broadly")
@pytest.mark.full_except("postgres")
def test_blank_tenant_or_type_of_a_hold_matches_any(swept: Swept) -> None:
    rows = [(number, 7 if number < 8 else 8, OLD) for number in range(1, 10)]
    table(swept, "note", f"{ID}, tenant INTEGER, at TIMESTAMP", *rows, indexes=("tenant, at",))
    holds = [("", 1, "note", "open"), (" ", 2, "note", "open"), ("0", 3, "note", "open"), ("007", 4, "note", "open")]
    holds += [("7", 5, "", "open"), ("7", 6, "", "closed"), ("7", 7, "file", "open"), ("8", 0, "", "open")]
    table(swept, "hold", "tenant TEXT, object_id INTEGER, object_type TEXT, status TEXT", *holds)
    where = "object_type = 'note' AND hold.status = 'open'"
    swept.sweep(notes={**NOTES, "holds": {"table": "hold", "object": "object_id", "tenant": "tenant", "where": where}})
    assert swept.notes() == [1, 2, 3, 4, 5, 8, 9]


@pytest.mark.promise("sweep-restore")
@pytest.mark.parametrize(("kind", "blank"), [("TEXT", ""), ("INTEGER", 0)], ids=["empty", "zero"])
@pytest.mark.full_except("sqlite-zero", "postgres-empty")
def test_restore_keeps_blank_references_and_never_clears_a_declared_one(swept: Swept, kind: str, blank: Any) -> None:
    rows = [(number, "acme", OLD, root) for number, root in ((1, blank), (2, 1), (3, blank), (4, 99))]
    table(swept, "note", f"id {kind} PRIMARY KEY, {ROW}, root {kind}", *rows, indexes=("tenant, at", "root"))
    before = contents(swept)
    with swept.app(notes={**ARCHIVED_NOTES, "references": ["note.root -> note"]}) as app:
        report = app.sweeps.restore(sweep := run_sweep(app), reason="undo")
        assert [(conflict.key, conflict.kind) for conflict in report.conflicts] == [("4", "parent_missing")]
        assert app.sweeps.restore(sweep, reason="undo", allow_incomplete=True).references_cleared == 0
    assert contents(swept) == before


@pytest.mark.promise("sweep-restore")
@pytest.mark.full_except("postgres")
def test_blank_refers_to_a_parent_that_has_this_key(swept: Swept) -> None:
    table(swept, "ticket", f"{ID}, {ROW}, held BOOLEAN", (0, "acme", OLD, False), indexes=("tenant, at",))
    table(swept, "note", f"{ID}, {ROW}, ticket_id INTEGER", (1, "acme", OLD, 0), indexes=("tenant, at", "ticket_id"))
    tickets = {**TICKETS, "archive": "30d", "children": [{"table": "note", "column": "ticket_id"}]}
    with swept.app(notes={**ARCHIVED_NOTES, "references": REFERENCE}, tickets=tickets) as app:
        notes_sweep, tickets_sweep = run_sweep(app), run_sweep(app, "tickets")
        assert [conflict.kind for conflict in app.sweeps.restore(notes_sweep, reason="r").conflicts] == [
            "parent_missing"
        ]
        assert [app.sweeps.restore(sweep, reason="r").restored for sweep in (tickets_sweep, notes_sweep)] == [1, 1]


def create_orphans(swept: Swept, definition: str, key_options: str) -> None:
    """Create expired notes, of which only the first has a ticket, and then a foreign key that PostgreSQL may ignore."""
    reference = f"REFERENCES ticket (id) {key_options}"
    table(swept, "ticket", f"{ID}, {ROW}", (1, "acme", FUTURE), indexes=("tenant, at",))
    columns = f"{ID}, {ROW}, ticket_id {definition} {reference if swept.engine.name == 'sqlite' else ''}"
    rows = [(number, "acme", OLD, ticket) for number, ticket in ((1, 1), (2, 0), (3, 99))]
    table(swept, "note", columns, *rows, indexes=("tenant, at", "ticket_id, at"))
    if swept.engine.name == "postgresql":
        swept.do(f"ALTER TABLE note ADD CONSTRAINT ticket FOREIGN KEY (ticket_id) {reference} NOT VALID")


def stop_enforcing(swept: Swept) -> bool:
    """Make the key of :func:`create_orphans` NOT ENFORCED, if the database can, as in the stage postgres-newest."""
    if is_supported := swept.engine.name == "postgresql" and swept.engine.dialect.server_version_info >= (18,):
        swept.do("ALTER TABLE note ALTER CONSTRAINT ticket NOT ENFORCED")
    return is_supported


@pytest.mark.promise("sweep-restore")
@pytest.mark.parametrize("action", ["SET NULL", "NO ACTION DEFERRABLE INITIALLY DEFERRED"], ids=["reset", "deferred"])
@pytest.mark.full_except("sqlite", "postgres-reset")
def test_restore_never_rewrites_an_orphan_of_an_unvalidated_key(swept: Swept, action: str) -> None:
    create_orphans(swept, "INTEGER", f"ON DELETE {action}")
    before = contents(swept)
    with swept.app(notes=ARCHIVED_NOTES) as app:
        sweep = run_sweep(app)
        if swept.engine.name == "postgresql":  # it rejects new orphans
            assert app.sweeps.restore(sweep, reason="undo", allow_incomplete=True).conflicted == 2
            if not stop_enforcing(swept):
                swept.do("ALTER TABLE note DROP CONSTRAINT ticket")
        assert app.sweeps.restore(sweep, reason="undo", allow_incomplete=True).conflicts == ()
    assert contents(swept) == before


@pytest.mark.promise("sweep-unvalidated-keys")
@pytest.mark.parametrize("without_tenant", [None, "sweep"])
@pytest.mark.full_except("postgres")
def test_row_behind_an_unvalidated_key_has_an_outcome(swept: Swept, without_tenant: str | None) -> None:
    create_orphans(swept, "INTEGER NOT NULL", "")
    notes = {**NOTES, "tenant": {"via": "ticket_id", "column": "tenant"}}
    if without_tenant:
        stop_enforcing(swept)
    with swept.app(notes=notes | ({"without_tenant": without_tenant} if without_tenant else {})) as app:
        report = app.sweeps.show(run_sweep(app))
    assert (report.deleted, report.stuck, swept.notes()) == ((3, 0, []) if without_tenant else (1, 2, [2, 3]))


@pytest.mark.promise("sweep-unvalidated-keys")
def test_key_of_one_partition_does_not_hide_the_orphans_of_another(swept_postgres: Swept) -> None:
    swept = swept_postgres
    table(swept, "ticket", f"{ID}, {ROW}", (1, "acme", FUTURE), indexes=("tenant",))
    swept.do(
        f"CREATE TABLE note ({ID}, at TIMESTAMP, ticket_id INTEGER NOT NULL) PARTITION BY LIST (id)",
        "CREATE TABLE first_note PARTITION OF note (FOREIGN KEY (ticket_id) REFERENCES ticket) FOR VALUES IN (1)",
        "CREATE TABLE other_note PARTITION OF note DEFAULT",
        f"INSERT INTO note VALUES (1, '{OLD}', 1), (2, '{OLD}', 99)",
    )
    with swept.app(notes={**NOTES, "tenant": {"via": "ticket_id", "column": "tenant"}}) as app:
        report = app.sweeps.show(run_sweep(app))
    assert (report.deleted, report.without_tenant) == (1, 1)


@pytest.mark.promise("sweep-declared-references")
@pytest.mark.parametrize("action", ["SET NULL", "CASCADE"])
def test_key_applies_its_action_only_if_it_is_enforced(swept_postgres: Swept, action: str) -> None:
    swept = swept_postgres
    create_orphans(swept, "INTEGER", f"ON DELETE {action}")
    swept.do(f"UPDATE ticket SET at = '{OLD}'")
    is_declared_reference, before = stop_enforcing(swept), contents(swept)
    with swept.app(tickets=TICKETS) as app:
        report = app.sweeps.show(run_sweep(app, "tickets"))
    assert (report.deleted, report.stuck_by) == ((0, {"note": 1}) if is_declared_reference else (1, {}))
    assert (contents(swept) == before) == is_declared_reference
