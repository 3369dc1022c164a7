"""Keys as real schemas store them: blanks for "none", other spellings, and foreign keys that rows violate."""

import re
from typing import Any
from uuid import UUID

import pytest
from tests.support.swept_support import Swept
from tests.sweeps.archive_support import contents, end_undo_period, run_sweep, upkeep
from tests.sweeps.model_tables import FLAG, FUTURE, ID, NOTES, OLD, table

from redrive.sweeps.checks.explain import explain
from redrive.sweeps.policies.scope import Scope

pytestmark = pytest.mark.slow

TICKETS = {**NOTES, "table": "ticket"}
ARCHIVED_NOTES = {**NOTES, "archive": "30d"}
REFERENCE = ["note.ticket_id -> ticket"]
NOTE_CHILD = {"table": "note", "column": "ticket_id", "where": "ticket_type = 'Ticket'"}
ROW = "tenant TEXT NOT NULL, at TIMESTAMP"


def key(kind: str, number: int) -> Any:
    return number if kind == "BIGINT" else str(UUID(int=(0xABCDEF << 104) + number))


def other_spellings(kind: str) -> list[str]:
    """Return the keys 1 to 4, each in another spelling than :func:`key` has."""
    if kind == "BIGINT":
        return ["01", "002", "3".zfill(10), "4".zfill(20)]
    first, second, third, fourth = (UUID(key(kind, number)) for number in (1, 2, 3, 4))
    return [first.hex, str(second).upper(), f"{{{third}}}", fourth.hex.upper()]


def create_tickets(swept: Swept, kind: str, references: list[Any], *, polymorphic: bool = False) -> None:
    """Create expired tickets 1 to 6, and an expired note for each reference. A ticket's ``id`` is its number."""
    tickets = ((key(kind, number), number, "acme", OLD, False) for number in range(1, 7))
    table(swept, "ticket", f"pk {kind} PRIMARY KEY, id INTEGER, {ROW}, held BOOLEAN", *tickets, indexes=("tenant, at",))
    notes = ((number, "acme", OLD, value, "Ticket") for number, value in enumerate(references, 1))
    columns = f"{ID}, {ROW}, ticket_id TEXT, {'ticket_type' if polymorphic else 'subject'} TEXT"
    table(swept, "note", columns, *notes, indexes=("tenant, at", "ticket_id"))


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


@pytest.mark.promise("holds-match-broadly", "sweep-key-spellings")
@pytest.mark.parametrize("kind", ["UUID", "BIGINT", "TEXT"])
@pytest.mark.parametrize("index", ["indexed", "scanned"])
@pytest.mark.full_except("sqlite-indexed-TEXT", "postgres-indexed-UUID", "postgres-scanned-BIGINT")
def test_child_in_another_spelling_inherits_holds_and_keeps_its_parent(swept: Swept, kind: str, index: str) -> None:
    create_tickets(swept, kind, [*other_spellings(kind), str(key(kind, 5)), "no key"], polymorphic=True)
    if index == "scanned":
        swept.do("DROP INDEX note_1")
    tickets = {**TICKETS, "key": "pk", "holds": FLAG, "children": [NOTE_CHILD], "delete_unexpired": ["note"]}
    with swept.app(tickets=tickets, notes=NOTES) as app:
        report = app.sweeps.show(run_sweep(app, "tickets"))
        assert (swept.notes("ticket"), swept.notes()) == ([1, 2, 3, 4], [1, 2, 3, 4, 6])
        assert [(name.split()[0], count) for name, count in report.stuck_by.items()] == [("note", 4)]
        swept.do("UPDATE ticket SET held = true")
        run_sweep(app, "notes")
    assert swept.notes() == [1, 2, 3, 4]


@pytest.mark.promise("sweep-key-spellings", "sweep-declared-references")
@pytest.mark.parametrize("kind", ["UUID", "BIGINT"])
@pytest.mark.full_except("sqlite-BIGINT", "postgres-UUID")
def test_text_reference_keeps_its_parent_from_live_and_archived_rows_and_is_restored(swept: Swept, kind: str) -> None:
    create_tickets(swept, kind, [*other_spellings(kind), str(key(kind, 5)), ""])
    tickets = {**TICKETS, "key": "pk", "references": REFERENCE}
    with swept.app(notes=ARCHIVED_NOTES, live=tickets, archived={**tickets, "where": "true"}) as app:
        run_sweep(app, "live")
        assert swept.notes("ticket") == [1, 2, 3, 4, 5]
        before, sweep = contents(swept), run_sweep(app, "notes")
        run_sweep(app, "archived")
        assert (swept.notes("ticket"), swept.notes()) == ([1, 2, 3, 4, 5], [])
        assert app.sweeps.restore(sweep, reason="undo").conflicts == ()
    assert contents(swept) == before


@pytest.mark.promise("sweep-key-spellings", "sweep-declared-references")
@pytest.mark.parametrize("index", ["indexed", "scanned"])
@pytest.mark.full_except("sqlite-scanned", "postgres-indexed")
def test_parent_waits_for_a_reference_in_another_spelling_that_will_expire(swept: Swept, index: str) -> None:
    create_tickets(swept, "BIGINT", ["01", "02"])
    swept.do("UPDATE note SET at = '2026-08-01'", f"UPDATE note SET at = '{FUTURE}' WHERE id = 2")
    if index == "scanned":
        swept.do("DROP INDEX note_1")
    with swept.app(tickets={**TICKETS, "key": "pk", "references": REFERENCE}, notes=NOTES) as app:
        report = app.sweeps.show(run_sweep(app, "tickets"))
    assert (report.deleted, report.waiting, report.stuck) == (4, 1, 1)


@pytest.mark.promise("sweep-key-spellings", "sweep-archive-holds")
@pytest.mark.parametrize("kind", ["UUID", "BIGINT"])
@pytest.mark.full_except("sqlite-UUID", "postgres-BIGINT")
def test_archived_row_inherits_the_holds_of_an_archived_parent_in_any_spelling(swept: Swept, kind: str) -> None:
    create_tickets(swept, kind, [*other_spellings(kind), str(key(kind, 5))], polymorphic=True)
    table(swept, "hold", "ticket INTEGER", indexes=("ticket",))
    holds = {"table": "hold", "object": "ticket", "names": "id"}
    tickets = {**TICKETS, "key": "pk", "holds": holds, "children": [NOTE_CHILD], "archive": "30d"}
    with swept.app(notes=ARCHIVED_NOTES, tickets=tickets) as app:
        sweep = run_sweep(app, "notes")
        run_sweep(app, "tickets")
        assert swept.notes("ticket") == []
        swept.do("INSERT INTO hold VALUES (1), (2), (3), (4)")
        end_undo_period(swept)
        upkeep(app)
        assert len(list(app.sweeps.export(sweep))) == 4


@pytest.mark.promise("sweep-key-spellings", "sweep-declared-references")
@pytest.mark.parametrize("kind", ["UUID", "BIGINT"])
@pytest.mark.full_except("sqlite-UUID", "postgres-BIGINT")
def test_text_reference_gives_a_tenant_only_in_the_spelling_of_the_key(swept: Swept, kind: str) -> None:
    create_tickets(swept, kind, [other_spellings(kind)[0], str(key(kind, 2)), "", "0"])
    before, via = contents(swept), {"via": "ticket_id", "column": "tenant"}
    with swept.app(notes={**ARCHIVED_NOTES, "tenant": via, "references": REFERENCE}) as app:
        sweep = run_sweep(app)
        assert (swept.notes(), app.sweeps.show(sweep).without_tenant) == ([1, 3, 4], 3)
        assert app.sweeps.restore(sweep, reason="undo").conflicts == ()
    assert contents(swept) == before


@pytest.mark.promise("sweep-key-spellings")
@pytest.mark.parametrize("kind", ["UUID", "BIGINT"])
def test_keys_in_any_spelling_are_found_through_indexes(swept: Swept, kind: str) -> None:
    create_tickets(swept, kind, [], polymorphic=True)
    tickets = {**TICKETS, "key": "pk", "holds": FLAG, "children": [NOTE_CHILD]}
    with swept.app(tickets=tickets, notes=NOTES) as app:
        for name, other_table, column in (("tickets", "note", "ticket_id"), ("notes", "ticket", "pk")):
            rows = (target := app.cleanup_policies._target(name)).rows(app.sweeps.policy(name))
            with target.read_transaction() as db:
                if rows.graph.is_postgres:
                    db.exec_driver_sql("SET LOCAL enable_seqscan = off")
                plan = explain(db, *rows.next_positions_query(Scope("acme", 0), limit=1))
            assert any(re.search(rf"(Index Cond:|SEARCH) .*\b{column}\b", line) for line in plan), plan
            assert not any(re.search(rf"(Seq Scan on|SCAN) {other_table}", line) for line in plan), plan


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
