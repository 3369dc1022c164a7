"""A deletion without foreign keys repeats only the hold tests that concern it, and skips empty children."""

from typing import Any

import psycopg
import pytest
import sqlalchemy as sa
from tests.support.swept_support import POLICY, Swept
from tests.sweeps.accounts import ACCOUNT_POLICIES, ROWS_PER_ACCOUNT, create_account_schema
from tests.sweeps.archive_support import add_notes
from tests.sweeps.guard_recorder import record_guarded_transactions

from redrive.sweeps.deletion.batch import process_batch

pytestmark = [pytest.mark.slow, pytest.mark.promise("sweep-never-overtakes-a-hold")]

FLAG = {"column": "held"}


def test_account_with_54_children_is_deleted_with_little_sql(swept_postgres: Swept) -> None:
    swept, sizes = swept_postgres, list[int]()
    create_account_schema(swept.url)

    def measure(_db: Any, _cursor: Any, sql: str, *_: Any) -> None:
        sizes.append(len(sql))

    with swept.app(**ACCOUNT_POLICIES) as app, record_guarded_transactions() as batches:
        sa.event.listen(sa.Engine, "after_cursor_execute", measure)
        try:
            app.sweeps.run("account")
            app.run(burst=True)
        finally:
            sa.event.remove(sa.Engine, "after_cursor_execute", measure)
    with swept.engine.connect() as db:
        assert db.scalar(sa.text("SELECT sum(deleted + children) FROM redrive_receipt")) == ROWS_PER_ACCOUNT
    assert sum(sizes) <= 1_080_000  # including the checks with which the sweep begins
    for batch in batches:
        assert sum(map(len, batch.statements)) <= 500_000
        assert len(batch.statements) <= 175
        assert [sql[:200] for sql in batch.compiled if '"public".' in sql] == []


@pytest.mark.critical
def test_hold_waits_only_for_the_lock_of_its_own_account(swept_postgres: Swept) -> None:
    swept = swept_postgres
    swept.do("""
        CREATE TABLE account (id integer PRIMARY KEY, at timestamptz);
        CREATE TABLE note (id integer PRIMARY KEY, account integer, at timestamptz);
        CREATE TABLE line (note integer);
        CREATE TABLE hold (account integer, note integer);
        INSERT INTO account VALUES (1, '2020-01-01'), (2, NULL);
        INSERT INTO note SELECT n, 1 + mod(n, 2) FROM generate_series(1, 800) AS n;
        INSERT INTO line SELECT id FROM note""")
    lines = [{"table": "line", "column": "note"}]
    notes = {**POLICY, "tenant": "account", "holds": {"table": "hold", "object": "note", "tenant": "account"}}
    accounts = {**POLICY, "table": "account", "tenant": "id", "holds": False, "delete_unexpired": ["note"]}
    accounts["children"] = [{"table": "note", "column": "account", "children": lines}]
    with swept.app(accounts=accounts, notes=notes) as app, psycopg.connect(swept.url, autocommit=True) as writer:
        app.sweeps.run("accounts")
        target = app.cleanup_policies._target("accounts")
        rows = target.rows(app.sweeps.policy("accounts"))
        with target.write_transaction() as db:
            delivery = db.scalar(sa.text("SELECT delivery FROM redrive_partition"))
            assert process_batch(db, rows, rows.policy, delivery, 1, 10, lambda: 7).deleted == 1
            writer.execute("SET lock_timeout = 100")
            writer.execute("INSERT INTO hold VALUES (2, 1)")
            with pytest.raises(psycopg.errors.LockNotAvailable):
                writer.execute("INSERT INTO hold VALUES (1, 2)")


LATE_TABLES = """
CREATE TABLE file (id integer PRIMARY KEY, note integer, editor integer, held boolean);
CREATE TABLE page (id integer PRIMARY KEY, note integer, file integer, held boolean);
CREATE TABLE tag (note integer);
INSERT INTO tag VALUES (1)
"""
FILES, TAGS = {"table": "file", "column": "note"}, {"table": "tag", "column": "note"}
PAGES = {"table": "page", "column": "file", "holds": FLAG}
LATE_HOLDS = {
    "skipped_child": ([{**FILES, "holds": FLAG}, TAGS], "tag", "INSERT INTO file VALUES (1, 1, NULL, true)"),
    "skipped_grandchild": (
        [{**FILES, "children": [PAGES]}, TAGS],
        "tag",
        "INSERT INTO file VALUES (1, 1); INSERT INTO page VALUES (1, NULL, 1, true)",
    ),
    "other_path_to_the_same_row": (
        [{**FILES, "column": "editor"}, {**FILES, "children": [PAGES]}, TAGS],
        "file",
        "INSERT INTO file VALUES (1, 1, 1); INSERT INTO page VALUES (1, NULL, 1, true)",
    ),
}
"""The children, the table before whose deletion the rows arrive, and those rows."""


@pytest.mark.critical
@pytest.mark.parametrize("case", LATE_HOLDS)
def test_held_row_that_arrives_after_the_locks_keeps_its_whole_record(swept_postgres: Swept, case: str) -> None:
    swept, (children, table, arrival) = swept_postgres, LATE_HOLDS[case]
    swept.make()
    add_notes(swept, 1)
    swept.do(LATE_TABLES)
    if table == "file":
        swept.do("INSERT INTO file VALUES (0, NULL, 1)")
    pending = [arrival]

    def add_rows(_db: Any, _cursor: Any, sql: str, *_: Any) -> None:
        if f'DELETE FROM "public"."{table}"' in sql and pending:
            swept.do(pending.pop())

    with swept.app(notes={**POLICY, "holds": False, "children": children}) as app:
        app.sweeps.run("notes")
        target = app.cleanup_policies._target("notes")
        rows = target.rows(app.sweeps.policy("notes"))
        with target.write_transaction() as db:
            delivery = db.scalar(sa.text("SELECT delivery FROM redrive_partition"))
            sa.event.listen(db, "before_cursor_execute", add_rows)
            process_batch(db, rows, rows.policy, delivery, 1, 10, lambda: 7)
    assert (swept.notes(), swept.notes("file")[-1:], swept.count("tag")) == ([1], [1], 1)
