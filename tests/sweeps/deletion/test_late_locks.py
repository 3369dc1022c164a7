"""Rows without a foreign key arrive during a batch, which may change only those that it has locked."""

import itertools
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import psycopg
import pytest
import sqlalchemy as sa
from tests.support.swept_support import POLICY, Swept
from tests.sweeps.archive_support import ARCHIVED, add_notes, role_url
from tests.sweeps.guard_recorder import record_guarded_transactions
from tests.sweeps.open_writers import commit_when_awaited

from redrive import Redrive
from redrive.sweeps.deletion.batch import process_batch

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("sweep-never-overtakes-a-hold")]

Writer = psycopg.Connection[Any]
NOTES = {**POLICY, "holds": False}
FILES = {"table": "file", "column": "note"}
FLAGGED = {**POLICY, "holds": {"column": "held"}}
FLAGGED_COLUMNS = (
    "id integer PRIMARY KEY, held boolean, tenant text DEFAULT 'acme', at timestamptz DEFAULT '2020-01-01'"
)


@pytest.fixture
def writer(swept_postgres: Swept) -> Iterator[Writer]:
    """Connect to a database with one expired note."""
    swept_postgres.make()
    add_notes(swept_postgres, 1)
    with psycopg.connect(swept_postgres.url, autocommit=True) as connection:
        yield connection


@contextmanager
def open_batch(
    swept: Swept, policies: dict[str, Any], interfere: Callable[[str], None], url: str | None = None
) -> Iterator[sa.Connection]:
    """Yield an uncommitted batch that has called ``interfere`` from its first locks until it had to start again."""
    is_first_try, has_locked = True, False

    def before_statement(_db: Any, _cursor: Any, sql: str, *_: Any) -> None:
        nonlocal is_first_try, has_locked
        has_locked |= sql.startswith("SAVEPOINT")
        if has_locked and is_first_try:
            interfere(sql)
        is_first_try &= not sql.startswith("ROLLBACK TO")

    cleanup = {name: {**policy, "database": url} for name, policy in policies.items()}
    with Redrive(swept.ledger, cleanup=cleanup) if url else swept.app(**policies) as app:
        app.sweeps.run("notes")
        target = app.cleanup_policies._target("notes")
        rows = target.rows(app.sweeps.policy("notes"))
        with target.dry_run_transaction(lock_ms=60_000) as db:
            delivery = db.scalar(sa.text("SELECT delivery FROM redrive_partition"))
            sa.event.listen(db, "before_cursor_execute", before_statement)
            process_batch(db, rows, rows.policy, delivery, 1, 10, lambda: 7)
            sa.event.remove(db, "before_cursor_execute", before_statement)
            yield db


def read(db: sa.Connection | Writer, query: str) -> set[int]:
    return {value for (value,) in (db.exec_driver_sql(query) if isinstance(db, sa.Connection) else db.execute(query))}


def create_owned_files(writer: Writer, action: str, key: str) -> dict[str, Any]:
    """Create files that inherit the holds of accounts through folders, and return the policies."""
    writer.execute(f"""
        CREATE TABLE account ({FLAGGED_COLUMNS});
        CREATE TABLE folder (id integer PRIMARY KEY REFERENCES account);
        CREATE TABLE file (id integer {key}, note integer, folder integer REFERENCES folder);
        INSERT INTO account SELECT generate_series(0, 99);
        INSERT INTO folder SELECT id FROM account;
        INSERT INTO file VALUES (0, 1, 0)""")
    notes = {**(ARCHIVED if key else NOTES), "children": [{**FILES, "action": action}]}
    return {"notes": notes, "accounts": {**FLAGGED, "table": "account"}}


@pytest.mark.parametrize("key", ["PRIMARY KEY", ""])
@pytest.mark.parametrize("action", ["delete", "set_null"])
def test_owners_of_changed_rows_cannot_gain_a_hold(
    swept_postgres: Swept, writer: Writer, action: str, key: str
) -> None:
    ids = itertools.count(1)

    def add_file(_sql: str) -> None:
        writer.execute("INSERT INTO file VALUES (%(id)s, 1, %(id)s)", {"id": next(ids)})

    with open_batch(swept_postgres, create_owned_files(writer, action, key), add_file) as db:
        changed = read(writer, "SELECT id FROM file") - read(db, "SELECT id FROM file WHERE note = 1")
        assert changed > {0}
        assert changed.isdisjoint(read(writer, "SELECT id FROM account FOR NO KEY UPDATE SKIP LOCKED"))
        assert not read(db, "SELECT id FROM note")


@pytest.mark.parametrize("action", ["SET NULL", "CASCADE"])
def test_owners_of_rows_beneath_late_rows_cannot_gain_a_hold(
    swept_postgres: Swept, writer: Writer, action: str
) -> None:
    policies, ids = create_owned_files(writer, "delete", "PRIMARY KEY"), itertools.count(1)
    writer.execute(
        f"CREATE TABLE page (id int PRIMARY KEY REFERENCES folder, file int REFERENCES file ON DELETE {action})"
    )

    def add_page(_sql: str) -> None:
        number = next(ids)
        writer.execute(f"INSERT INTO file VALUES ({number}, 1); INSERT INTO page VALUES ({number}, {number})")

    with open_batch(swept_postgres, policies, add_page) as db:
        assert not read(db, "SELECT id FROM note")
        assert (changed := read(writer, "SELECT id FROM page") - read(db, "SELECT id FROM page WHERE file = id"))
        assert changed.isdisjoint(read(writer, "SELECT id FROM account FOR NO KEY UPDATE SKIP LOCKED"))


def test_exactly_the_cleared_references_are_archived(swept_postgres: Swept, writer: Writer) -> None:
    writer.execute("CREATE TABLE file (id serial PRIMARY KEY, note integer)")

    def add_file(_sql: str) -> None:
        writer.execute("INSERT INTO file (note) VALUES (1)")

    with open_batch(
        swept_postgres, {"notes": {**ARCHIVED, "children": [{**FILES, "action": "set_null"}]}}, add_file
    ) as db:
        assert (cleared := read(db, "SELECT id FROM file WHERE note IS NULL"))
        assert cleared == read(db, "SELECT cells[1]::integer FROM redrive_archive_row WHERE source = 'file'::regclass")
        assert not read(db, "SELECT id FROM note")


@pytest.mark.parametrize(("action", "is_declared"), [("CASCADE", False), ("SET NULL", False), ("CASCADE", True)])
def test_locked_row_does_not_stand_for_an_equal_one_in_another_partition(
    swept_postgres: Swept, writer: Writer, action: str, is_declared: bool
) -> None:
    writer.execute(f"""
        CREATE TABLE file (id integer, note integer, is_late boolean) PARTITION BY LIST (is_late);
        CREATE TABLE early_file PARTITION OF file DEFAULT;
        CREATE TABLE late_file PARTITION OF file (PRIMARY KEY (id)) FOR VALUES IN (true);
        CREATE TABLE page ({FLAGGED_COLUMNS}, file integer REFERENCES late_file ON DELETE {action});
        CREATE INDEX ON file (id);
        CREATE INDEX ON file (note);
        CREATE INDEX ON page (file);
        INSERT INTO file VALUES (11, 1, false)""")
    files = {**FILES, "children": [{"table": "page", "column": "file"}] if is_declared else []}
    policies: dict[str, Any] = {"notes": {**NOTES, "children": [files]}, "pages": {**FLAGGED, "table": "page"}}

    def add_held_page(sql: str) -> None:
        open_change.close()
        if 'DELETE FROM "public"."file"' in sql:
            writer.execute("INSERT INTO file VALUES (11, 1, true)")
            writer.execute("BEGIN; INSERT INTO page (id, held, file) VALUES (12, true, 11)")
            open_change.enter_context(commit_when_awaited(writer))

    grants = (
        "ALL ON ALL TABLES IN SCHEMA redrive_cleanup",
        "ALL ON note, page, late_file",
        "SELECT (id, note, is_late), UPDATE (note), DELETE ON file",  # which excludes tableoid and ctid
    )
    with (
        swept_postgres.app(**policies),
        role_url(swept_postgres, *grants) as url,
        ExitStack() as open_change,
        open_batch(swept_postgres, policies, add_held_page, url) as db,
    ):
        assert read(db, "SELECT file FROM page") == {11}


FILES_WITH_PAGES = """
    CREATE TABLE file (id serial PRIMARY KEY, note integer);
    CREATE TABLE page (id integer PRIMARY KEY, file integer REFERENCES file ON DELETE CASCADE)"""
ADD_FILE_WITH_PAGE = "WITH f AS (INSERT INTO file (note) VALUES (1) RETURNING id) INSERT INTO page SELECT id, id FROM f"


def with_pages(policy: dict[str, Any], action: str) -> dict[str, Any]:
    pages = {"table": "page", "column": "file", "action": action}
    return {**policy, "children": [{**FILES, "where": "id >= 0", "children": [pages]}]}


@pytest.mark.parametrize("move", ["during", "after"])
@pytest.mark.parametrize(("policy", "action"), [(ARCHIVED, "delete"), (NOTES, "set_null")])
def test_late_row_cannot_move_to_another_parent_without_its_children(
    swept_postgres: Swept, writer: Writer, policy: dict[str, Any], action: str, move: str
) -> None:
    writer.execute(f"{FILES_WITH_PAGES}; INSERT INTO file VALUES (0, 1)")  # a batch would skip an empty table

    def add_and_move_file(sql: str) -> None:
        open_change.close()
        writer.execute("UPDATE file SET note = 2 WHERE id IN (SELECT id FROM file FOR NO KEY UPDATE SKIP LOCKED)")
        if 'DELETE FROM "public"."page"' in sql or 'UPDATE "public"."page"' in sql:
            writer.execute(ADD_FILE_WITH_PAGE)
            if move == "during":
                writer.execute("BEGIN; UPDATE file SET note = 2 WHERE id > 0")
                open_change.enter_context(commit_when_awaited(writer))

    policies = {"notes": with_pages(policy, action)}
    with ExitStack() as open_change, open_batch(swept_postgres, policies, add_and_move_file) as db:
        assert read(db, "SELECT id FROM file") == read(db, "SELECT id FROM page WHERE file = id")
        assert read(db, "SELECT id FROM file") == ({1} if move == "during" else set())
        assert not read(db, "SELECT id FROM note")


def test_row_that_arrives_between_two_child_tables_is_archived_whole(swept_postgres: Swept, writer: Writer) -> None:
    writer.execute(f"{FILES_WITH_PAGES}; CREATE TABLE tag (file integer REFERENCES file ON DELETE CASCADE)")

    def add_file(sql: str) -> None:
        if 'DELETE FROM "public"."tag"' in sql:
            writer.execute(f"{ADD_FILE_WITH_PAGE}; INSERT INTO tag VALUES (1)")

    with open_batch(swept_postgres, {"notes": with_pages(ARCHIVED, "delete")}, add_file) as db:
        assert read(db, "SELECT count(*) FROM redrive_archive_row") == {4}


@pytest.mark.parametrize("brings", ["child", "owner"])
def test_parent_that_keeps_gaining_children_is_reported_and_blocks_no_other(
    swept_postgres: Swept, writer: Writer, brings: str
) -> None:
    swept, ids = swept_postgres, iter(range(100, 400))
    add_notes(swept, 2, 3)
    policies, arrival = {"notes": with_pages(NOTES, "delete")}, ADD_FILE_WITH_PAGE
    if brings == "child":
        writer.execute(FILES_WITH_PAGES)
    else:
        policies = create_owned_files(writer, "delete", "")
        arrival = "INSERT INTO account VALUES ({0}); INSERT INTO folder VALUES ({0}); INSERT INTO file SELECT 0, 1, {0}"

    def add_file(_db: Any, _cursor: Any, sql: str, *_: Any) -> None:
        if '"public"."file"' in sql and (number := next(ids, None)):
            writer.execute(arrival.format(number))

    with swept.app(**{**policies, "notes": {**policies["notes"], "batch": 2}}) as app, ExitStack() as stack:
        sweep = app.sweeps.run("notes").id
        sa.event.listen(sa.Engine, "before_cursor_execute", add_file)
        stack.callback(sa.event.remove, sa.Engine, "before_cursor_execute", add_file)
        app.run(burst=True)
        (tenant,) = app.sweeps.tenants(sweep)
    assert next(ids, None), "the batch lasted as long as the inserts"
    assert "rows of file" in str(tenant.problem)
    assert (swept.notes(), tenant.deleted, tenant.failed) == ([1], 2, 1)
    assert brings == "owner" or swept.notes("file") == swept.notes("page")


def test_keyless_row_is_deleted_after_a_trigger_rewrites_its_links(swept_postgres: Swept, writer: Writer) -> None:
    policies = create_owned_files(writer, "delete", "UNIQUE")
    writer.execute("""
        CREATE TABLE page (file integer REFERENCES file (id));
        INSERT INTO page VALUES (0);
        CREATE FUNCTION refile() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN UPDATE file SET folder = 1 WHERE id = OLD.file; RETURN NULL; END';
        CREATE TRIGGER refile AFTER UPDATE ON page FOR EACH ROW EXECUTE FUNCTION refile()""")
    with open_batch(swept_postgres, {**policies, "notes": with_pages(NOTES, "set_null")}, lambda _: None) as db:
        assert not read(db, "SELECT id FROM note UNION SELECT id FROM file")


def detach_on(writer: Writer, event: str, table: str) -> None:
    """Add a trigger that moves file 0 to another note."""
    writer.execute(f"""
        CREATE FUNCTION detach() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN
            UPDATE file SET note = 2 WHERE id = 0;
            RETURN CASE WHEN TG_TABLE_NAME = ''file'' THEN NULL ELSE NEW END;
        END';
        CREATE TRIGGER detach BEFORE {event} ON {table}
            FOR EACH ROW WHEN (OLD.id = 0 AND pg_trigger_depth() = 0) EXECUTE FUNCTION detach()""")


@pytest.mark.parametrize("key", ["PRIMARY KEY", ""])
@pytest.mark.parametrize(("action", "statement"), [("delete", "DELETE FROM"), ("set_null", "UPDATE")])
def test_row_that_a_trigger_detaches_does_not_hide_a_late_row(
    swept_postgres: Swept, writer: Writer, action: str, statement: str, key: str
) -> None:
    policies = create_owned_files(writer, action, key)
    policies["notes"]["triggers"] = {"detach": []}
    detach_on(writer, statement.split()[0], "file")

    def add_file(sql: str) -> None:
        if f'{statement} "public"."file"' in sql:
            writer.execute("INSERT INTO file VALUES (1, 1, 1)")

    with open_batch(swept_postgres, policies, add_file) as db:
        assert read(writer, "SELECT id FROM file") == {0, 1}
        assert read(db, "SELECT id FROM file WHERE note IS NOT NULL") == {0}
        assert 1 not in read(writer, "SELECT id FROM account FOR NO KEY UPDATE SKIP LOCKED")


@pytest.mark.parametrize(
    ("position", "statement"), [(-2, 'UPDATE "public"."page"'), (-1, 'DELETE FROM "public"."file"')]
)
def test_row_that_an_earlier_reset_detaches_does_not_hide_a_late_row(
    swept_postgres: Swept, writer: Writer, position: int, statement: str
) -> None:
    writer.execute(f"{FILES_WITH_PAGES}; INSERT INTO file VALUES (0, 1); INSERT INTO page VALUES (0, 0)")
    detach_on(writer, "UPDATE", "page")
    statements = [""]

    def add_file(sql: str) -> None:
        statements.append(sql)
        if statement in statements[position]:  # just after the reset, or just before the deletion
            writer.execute(ADD_FILE_WITH_PAGE)

    with open_batch(swept_postgres, {"notes": with_pages(NOTES, "set_null")}, add_file) as db:
        assert read(db, "SELECT id FROM page WHERE file IS NULL") == {0, 1}
        assert not read(db, "SELECT id FROM note")


def test_reference_that_replaces_a_detached_one_is_archived(swept_postgres: Swept, writer: Writer) -> None:
    for table in ("tag", "file"):
        writer.execute(f"CREATE TABLE {table} (id integer PRIMARY KEY, note integer); INSERT INTO {table} SELECT 0, 1")
    detach_on(writer, "UPDATE", "tag")
    children = [{"table": table, "column": "note", "action": "set_null"} for table in ("tag", "file")]

    def add_file(sql: str) -> None:
        if 'UPDATE "public"."tag"' in sql:
            writer.execute("INSERT INTO file VALUES (1, 1)")

    with open_batch(swept_postgres, {"notes": {**ARCHIVED, "children": children}}, add_file) as db:
        assert read(db, "SELECT id FROM file WHERE note IS NULL") == {1}
        assert 1 in read(db, "SELECT cells[1]::integer FROM redrive_archive_row WHERE source = 'file'::regclass")


def test_trigger_that_updates_the_locked_parents_hides_no_child(swept_postgres: Swept, writer: Writer) -> None:
    writer.execute(f"""
        {FILES_WITH_PAGES}; {ADD_FILE_WITH_PAGE}; {ADD_FILE_WITH_PAGE};
        CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN UPDATE note SET at = at; UPDATE file SET note = note; RETURN OLD; END';
        CREATE TRIGGER touch BEFORE DELETE ON page FOR EACH ROW EXECUTE FUNCTION touch()""")
    for setting in ("hashjoin", "hashagg", "sort"):  # the remaining plan reads one parent at a time
        writer.execute(f'ALTER DATABASE "{writer.info.dbname}" SET enable_{setting} = off')
    with open_batch(
        swept_postgres, {"notes": with_pages(ARCHIVED, "delete") | {"triggers": {"touch": []}}}, lambda _: None
    ) as db:
        assert read(db, "SELECT count(*) FROM redrive_archive_row") == {5}


@pytest.mark.parametrize(("action", "key"), [("delete", ""), ("set_null", "PRIMARY KEY")])
def test_late_locks_are_compiled_before_holds_wait(
    swept_postgres: Swept, writer: Writer, action: str, key: str
) -> None:
    with swept_postgres.app(**create_owned_files(writer, action, key)) as app:
        app.sweeps.run("notes")
        with record_guarded_transactions() as batches:
            app.run(burst=True)
    (batch,) = (batch for batch in batches if 'DELETE FROM "public"."note"' in "".join(batch.statements))
    assert [sql for sql in batch.compiled if '"public".' in sql] == []
