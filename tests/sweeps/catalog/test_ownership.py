"""A legal hold protects the held row and the rows that it owns from deletion and alteration, under every policy."""

import threading
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.swept_support import Swept
from tests.support.waiting import until
from tests.sweeps.model_tables import CASCADE, FLAG, FUTURE, ID, NOTES, OLD, notes, sweep, table

from redrive.sweeps.policies.policy import Holds

pytestmark = [pytest.mark.slow, pytest.mark.promise("sweep-keeps-what-is-held")]

BLOCKED_BY_ME = sa.text(
    "SELECT count(*) FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY(pg_blocking_pids(pid))"
)
HOLD_TABLE = {"table": "hold", "object": "ticket", "tenant": "tenant"}
TICKETS = {**NOTES, "table": "ticket", "holds": [FLAG, HOLD_TABLE]}


def create_tickets(swept: Swept) -> None:
    """Create unexpired tickets: 1 is held by its flag, 2 by the hold table, and 3 is not held."""
    rows = ((number, "acme", FUTURE, number == 1) for number in (1, 2, 3))
    table(swept, "ticket", f"{ID}, tenant TEXT, at TIMESTAMP, held BOOLEAN", *rows, indexes=("tenant, at",))
    table(swept, "hold", "tenant TEXT, ticket INTEGER", ("acme", 2), ("zoe", 99), indexes=("ticket",))


@pytest.mark.parametrize("action", ["NO ACTION", "RESTRICT", "CASCADE", "SET NULL"])
@pytest.mark.full_except("sqlite-NO ACTION", "postgres-CASCADE")
def test_legal_hold_on_a_parent_protects_children_unless_the_foreign_key_is_set_null(swept: Swept, action: str) -> None:
    create_tickets(swept)
    notes(swept, f"ticket INTEGER REFERENCES ticket ON DELETE {action}", 1, 2, 3, None)
    counts = [(count.table, count.protected) for count in sweep(swept, NOTES, tickets=TICKETS).holds]
    assert (swept.notes(), counts) == (([], []) if action == "SET NULL" else ([1, 2], [("ticket", 1)] * 2))


@pytest.mark.full_except("sqlite")
def test_legal_hold_is_inherited_through_an_intermediate_table_without_a_policy(swept: Swept) -> None:
    create_tickets(swept)
    rows = (1, 1, "Ticket"), (2, 2, "User"), (3, 2, "Ticket"), (4, 3, "Ticket")
    table(swept, "thread", f"{ID}, record_id INTEGER, record_type TEXT", *rows, indexes=("record_id",))
    notes(swept, "thread INTEGER REFERENCES thread", 1, 2, 3, 4)
    child = {"table": "thread", "column": "record_id", "where": "thread.record_type = 'Ticket'"}
    sweep(swept, NOTES, tickets={**TICKETS, "children": [child]})
    assert swept.notes() == [1, 3]


@pytest.mark.full_except("postgres")
def test_legal_hold_on_a_tree_node_protects_descendants_at_any_depth(swept: Swept) -> None:
    rows = [(1, None, OLD), *((number, number - 1, OLD) for number in range(2, 30)), (30, 30, OLD)]
    table(swept, "folder", f"{ID}, up INTEGER REFERENCES folder {CASCADE}, at TIMESTAMP", *rows, indexes=("up",))
    notes(swept, "folder INTEGER REFERENCES folder", 1, 2, 29, 30)
    sweep(swept, NOTES, folders={**NOTES, "table": "folder", "tenant": False, "holds": {"where": "folder.id = 2"}})
    assert swept.notes() == [2, 3]


@pytest.mark.full_except("sqlite")
def test_children_of_a_row_under_legal_hold_are_not_anonymised(swept: Swept) -> None:
    create_tickets(swept)
    notes(swept, "ticket INTEGER REFERENCES ticket", 1, 2, 3)
    counts = sweep(swept, {**NOTES, "anonymise": ["ticket"]}, tickets=TICKETS).counts
    assert (counts.free, counts.held) == (1, 2)


@pytest.mark.full_except("postgres")
def test_anonymising_does_not_cascade_into_a_row_under_legal_hold(swept: Swept) -> None:
    notes(swept, "mail TEXT UNIQUE", "a", "b")
    columns = f"{ID}, mail TEXT REFERENCES note (mail) ON UPDATE CASCADE, at TIMESTAMP, held BOOLEAN"
    table(swept, "message", columns, (1, "a", OLD, True), (2, "b", OLD, False), indexes=("mail",))
    sweep(
        swept, {**NOTES, "anonymise": ["mail"]}, messages={**NOTES, "table": "message", "tenant": False, "holds": FLAG}
    )
    with swept.engine.connect() as db:
        assert list(db.scalars(sa.text("SELECT mail FROM message ORDER BY id"))) == ["a", None]


@pytest.mark.parametrize("action", ["CASCADE", "SET NULL", "SET DEFAULT"])
@pytest.mark.full_except("sqlite-SET NULL", "postgres-SET NULL", "sqlite-CASCADE")
def test_row_is_kept_if_deleting_it_would_change_a_row_under_legal_hold(swept: Swept, action: str) -> None:
    create_tickets(swept)
    notes(swept, "body TEXT", *[None] * 4)
    columns = f"{ID}, note INTEGER REFERENCES note ON DELETE {action}, ticket INTEGER REFERENCES ticket, at TIMESTAMP"
    rows = (1, 1, 1, OLD), (2, 2, 2, OLD), (3, 3, 3, OLD), (4, 4, 3, OLD)
    table(swept, "message", columns, *rows, indexes=("note",))
    messages = {**NOTES, "table": "message", "tenant": False, "holds": {"where": "id = 3"}}
    assert sweep(swept, NOTES, tickets=TICKETS, messages=messages).counts.held == 3
    assert swept.notes() == [1, 2, 3]


@pytest.mark.full_except("sqlite")
def test_disabling_legal_hold_inheritance_for_a_foreign_key_does_not_affect_a_sweep_already_started(
    swept: Swept,
) -> None:
    create_tickets(swept)
    notes(swept, "ticket INTEGER REFERENCES ticket", 1, 2)
    with swept.app(notes=NOTES, tickets=TICKETS) as app:
        app.sweeps.run("notes", datetime.now(UTC) - timedelta(hours=1))
    independent = {**NOTES, "not_owned_by": ["note.ticket"]}
    with swept.app(notes=independent, tickets=TICKETS) as app:
        app.run(burst=True)
    assert swept.notes() == [1, 2]
    (problem,) = swept.findings(notes={**NOTES, "not_owned_by": ["tikket"]})
    assert "tikket" in problem
    sweep(swept, independent, tickets=TICKETS)
    assert swept.notes() == []


@pytest.mark.full_except("sqlite")
def test_cascade_cycle_that_leads_to_a_legal_hold_is_rejected(swept: Swept) -> None:
    create_tickets(swept)
    notes(swept, f"ticket INTEGER REFERENCES ticket {CASCADE}", 1, 3)
    swept.do(f"ALTER TABLE ticket ADD source INTEGER REFERENCES note {CASCADE}")
    swept.do("CREATE INDEX ticket_source ON ticket (source)", "CREATE INDEX note_ticket ON note (ticket)")
    with swept.app(notes=NOTES, tickets=TICKETS) as app:
        assert ["ticket.source" in finding.what for finding in app.sweeps.check("notes") if finding.stops] == [True]
    sweep(swept, {**NOTES, "not_owned_by": ["ticket.source"]}, tickets=TICKETS)
    assert swept.notes() == [1]


@pytest.mark.critical
@pytest.mark.parametrize(("tenant", "guarded_by"), [("tenant", "tenant"), (False, None)])
@pytest.mark.full_except("postgres-tenant-tenant")
def test_inherited_legal_hold_table_is_locked_per_tenant_when_possible(
    swept: Swept, tenant: Any, guarded_by: Any
) -> None:
    create_tickets(swept)
    swept.do("INSERT INTO ticket VALUES (4, 'zoe', NULL, false)", "INSERT INTO hold VALUES ('zoe', 4)")
    notes(swept, "ticket INTEGER REFERENCES ticket", 2, 3, 4)
    policy = {**NOTES, "tenant": tenant}
    with swept.app(notes=policy, tickets=TICKETS) as app:
        graph = app.cleanup_policies._target("notes").rows(app.sweeps.policy("notes")).graph
    assert graph.guards == [Holds("hold", tenant=guarded_by)]
    assert {source[:3] for source in graph.inherited_holds} == {("note", ("ticket",), "ticket")}
    sweep(swept, policy, tickets=TICKETS)
    assert swept.notes() == [1, 3]


RACES = {
    "flag on the owner": "UPDATE ticket SET held = true WHERE id = 3",
    "hold table of the owner": "INSERT INTO hold VALUES ('acme', 3)",
    "top of the tree moved": "UPDATE thread SET ticket = 1 WHERE id = 1",
    "owner of the altered row": "UPDATE ticket SET held = true WHERE id = 4",
    "altered row moved": "UPDATE message SET ticket = 1",
    "new altered row": "INSERT INTO message VALUES (1, 1)",
}


@pytest.mark.critical
@pytest.mark.promise("sweep-never-overtakes-a-hold")
@pytest.mark.parametrize("race", RACES)
@pytest.mark.full_except("flag on the owner", "hold table of the owner")
def test_batch_waits_for_an_uncommitted_legal_hold_on_a_parent_row(swept_postgres: Swept, race: str) -> None:
    swept = swept_postgres
    create_tickets(swept)
    swept.do("INSERT INTO ticket VALUES (4, 'acme', NULL, false)")
    columns = f"{ID}, up INTEGER REFERENCES thread, ticket INTEGER REFERENCES ticket"
    table(swept, "thread", columns, (1, None, 3), (2, 1, None), (3, 2, None))
    notes(swept, "thread INTEGER REFERENCES thread", 3)
    columns = "note INTEGER REFERENCES note ON DELETE SET NULL, ticket INTEGER REFERENCES ticket"
    table(swept, "message", columns, (1, 4), indexes=("note",))
    with swept.app(notes=NOTES, tickets=TICKETS) as app:
        sweep_id = app.sweeps.run("notes").id
        worker = threading.Thread(target=app.run, kwargs={"burst": True})
        with swept.engine.begin() as db:
            db.exec_driver_sql(RACES[race])
            worker.start()
            until(lambda: db.scalar(BLOCKED_BY_ME) or not worker.is_alive())
        worker.join()
        view = app.sweeps.show(sweep_id)
    assert (swept.notes(), view.held, view.open) == ([1], 1, 0)


@pytest.mark.critical
@pytest.mark.promise("sweep-never-overtakes-a-hold")
def test_sweep_respects_a_legal_hold_on_a_row_that_became_an_ancestor_while_it_waited_for_a_lock(
    swept_postgres: Swept,
) -> None:
    swept = swept_postgres
    rows = ((number, up, FUTURE, False) for number, up in ((1, None), (2, None), (3, 2)))
    table(swept, "folder", f"{ID}, up INTEGER REFERENCES folder, at TIMESTAMP, held BOOLEAN", *rows, indexes=("up",))
    notes(swept, "folder INTEGER REFERENCES folder", 3)
    with swept.app(notes=NOTES, folders={**NOTES, "table": "folder", "tenant": False, "holds": FLAG}) as app:
        name = app.sweeps.run("notes").id
        worker = threading.Thread(target=app.run, kwargs={"burst": True})
        with swept.engine.begin() as holder:
            holder.exec_driver_sql("UPDATE folder SET held = true WHERE id = 1")
            with swept.engine.begin() as mover:
                mover.exec_driver_sql("UPDATE folder SET up = 1 WHERE id = 2")
                worker.start()
                until(lambda: mover.scalar(BLOCKED_BY_ME))
            until(lambda: holder.scalar(BLOCKED_BY_ME) or not worker.is_alive())
        worker.join()
        assert (swept.notes(), app.sweeps.show(name).held) == ([1], 1)


@pytest.mark.critical
@pytest.mark.promise("sweep-never-overtakes-a-hold")
def test_batch_locks_an_owner_that_was_created_while_it_waited_for_a_lock(swept_postgres: Swept) -> None:
    swept = swept_postgres
    create_tickets(swept)
    table(swept, "thread", f"{ID}, ticket INTEGER REFERENCES ticket", (1, 3))
    notes(swept, "thread INTEGER REFERENCES thread", 1)
    with swept.app(notes=NOTES, tickets=TICKETS) as app, swept.engine.connect() as observer:
        app.sweeps.run("notes")
        is_locked: list[bool] = []

        @sa.event.listens_for(app.cleanup_policies._target("notes")._engine, "before_execute")
        def try_to_hold_new_owner(db: sa.Connection, statement: Any, *_: Any) -> None:
            if isinstance(statement, sa.Delete) and statement.table.name == "note":
                query = "SELECT id FROM ticket WHERE id = 4 FOR NO KEY UPDATE SKIP LOCKED"
                is_locked.append(observer.exec_driver_sql(query).first() is None)

        worker = threading.Thread(target=app.run, kwargs={"burst": True})
        with swept.engine.begin() as mover:
            mover.exec_driver_sql("INSERT INTO ticket VALUES (4, 'acme', NULL, false); UPDATE thread SET ticket = 4")
            worker.start()
            until(lambda: mover.scalar(BLOCKED_BY_ME))
        worker.join()
    assert is_locked == [True], "a hold on the new owner must wait for the batch"


@pytest.mark.full_except("sqlite")
def test_references_of_different_types_to_one_owner_keep_their_own_comparison(swept: Swept) -> None:
    table(swept, "ticket", "id TEXT PRIMARY KEY, at TIMESTAMP, held BOOLEAN", ("1", FUTURE, True), ("2", FUTURE, False))
    rows = (1, "acme", OLD, "1", 2), (2, "acme", OLD, "2", 1), (3, "acme", OLD, "2", 2)
    columns = f"{ID}, tenant TEXT, at TIMESTAMP, by_text TEXT, by_number INTEGER"
    table(swept, "note", columns, *rows, indexes=("tenant, at",))
    children = [{"table": "note", "column": column} for column in ("by_text", "by_number")]
    sweep(swept, NOTES, tickets={**TICKETS, "tenant": False, "holds": FLAG, "children": children})
    assert swept.notes() == [1, 2]
