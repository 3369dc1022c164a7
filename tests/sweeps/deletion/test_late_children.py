"""Another transaction adds children before each statement, in turn, of a batch that archives their parent."""

import itertools
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, NamedTuple

import psycopg
import pytest
import sqlalchemy as sa
from tests.support.swept_support import Swept
from tests.sweeps.archive_support import ARCHIVED, add_lines, add_notes

from redrive.sweeps.deletion.batch import process_batch

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("sweep-never-overtakes-a-hold")]

FLAG = {"column": "held"}
PAGES = {"table": "page", "column": "file", "holds": FLAG}
FILES = {"table": "file", "column": "line", "holds": FLAG, "children": [PAGES]}
CHILDREN = [{"table": "line", "column": "note", "children": [FILES]}, {"table": "tag", "column": "note", "holds": FLAG}]
SCHEMA = (
    "CREATE TABLE tag (id integer PRIMARY KEY, note integer REFERENCES note ON DELETE CASCADE, held boolean)",
    "CREATE TABLE file (id integer PRIMARY KEY, line integer, held boolean, owner integer REFERENCES note)",
    "CREATE TABLE page (id integer PRIMARY KEY, file integer REFERENCES file ON DELETE CASCADE, held boolean)",
    *(f"CREATE INDEX ON {index}" for index in ("tag (note)", "file (line)", "file (owner)", "page (file)")),
    "INSERT INTO file VALUES (11, 10), (21, 20)",
    "INSERT INTO page VALUES (12, 11), (22, 21)",
    "INSERT INTO hold VALUES (1, 'acme', 3)",
)
"""IDs are unique across the tables, and negative for late rows. ``file.line`` has no foreign key."""
FIRST_NOTE, SECOND_NOTE = {1, 10, 11, 12}, {2, 20, 21, 22}
TABLES = ("page", "file", "tag", "line", "note")
LIVE_IDS = " UNION ALL ".join(f"SELECT id FROM {table}" for table in TABLES)
HELD_FILE = "INSERT INTO file VALUES (-1, 10, true)"
FILE_WITH_PAGE = "INSERT INTO file VALUES (-1, 10); INSERT INTO page VALUES (-2, -1, {held})"


class Interleaving(NamedTuple):
    late: set[int]
    live: set[int]
    earlier_sql: str
    """The batch's statements before the first change."""


Interleave = Callable[..., Iterator[Interleaving]]


@pytest.fixture
def interleave(swept_postgres: Swept) -> Iterator[Interleave]:
    """Run a batch for each position, with changes before consecutive statements. Check that no row is lost."""
    swept = swept_postgres
    swept.make()
    add_notes(swept, 1, 2, 3)
    add_lines(swept, 1, 2)
    swept.do(*SCHEMA)

    def run_batch(position: int, changes: tuple[str, ...]) -> Interleaving | None:
        sent, pending = list[str](), dict(enumerate(changes, position))

        def change(_db: Any, _cursor: Any, sql: str, *_: Any) -> None:
            if len(sent) in pending:
                with suppress(psycopg.errors.LockNotAvailable):  # it would fail once the batch commits
                    writer.execute(f"SET LOCAL lock_timeout = 1; {pending.pop(len(sent))}")
            sent.append(sql)

        with target.dry_run_transaction(lock_ms=60_000) as db:
            sa.event.listen(db, "before_cursor_execute", change)
            process_batch(db, rows, rows.policy, delivery, 1, 10, lambda: 7)
            sa.event.remove(db, "before_cursor_execute", change)
            live = set(db.scalars(sa.text(LIVE_IDS)))
            query = "SELECT CAST(cells[1] AS integer) FROM redrive_archive_row WHERE deleted_from IS NOT NULL"
            archived = db.scalars(sa.text(query)).all()
        committed = sorted(row_id for (row_id,) in writer.execute(LIVE_IDS))
        assert sorted([*live, *archived]) == committed, sent[position]
        assert live.isdisjoint(SECOND_NOTE)
        assert 1 not in live or live >= FIRST_NOTE
        writer.execute(";".join(f"DELETE FROM {table} WHERE id < 0" for table in TABLES))
        late = {row_id for row_id in committed if row_id < 0}
        return None if pending else Interleaving(late, live, "".join(sent[:position]))

    def run_batches(*changes: str) -> Iterator[Interleaving]:
        positions = itertools.count()
        while interleaving := run_batch(next(positions), changes):
            yield interleaving

    with (
        swept.app(notes={**ARCHIVED, "children": CHILDREN}) as app,
        psycopg.connect(swept.url, autocommit=True) as writer,
    ):
        app.sweeps.run("notes")
        target = app.cleanup_policies._target("notes")
        rows = target.rows(app.sweeps.policy("notes"))
        ((delivery,),) = writer.execute("SELECT delivery FROM redrive_cleanup.redrive_partition")
        yield run_batches


@pytest.mark.parametrize(
    "change",
    [
        pytest.param(HELD_FILE, id="own-hold"),
        pytest.param("INSERT INTO file VALUES (-1, 10, false, 3)", id="inherited-hold", marks=pytest.mark.full),
        pytest.param(FILE_WITH_PAGE.format(held=True), id="held-descendant", marks=pytest.mark.full),
        pytest.param("INSERT INTO tag VALUES (-1, 1, true)", id="foreign-key"),
    ],
)
def test_late_held_row_stays_and_keeps_a_parent_that_still_exists(interleave: Interleave, change: str) -> None:
    outcomes = set()
    for late, live, earlier_sql in interleave(change):
        assert late <= live
        if late and 'DELETE FROM "public"."line"' not in earlier_sql:
            assert live >= FIRST_NOTE
        outcomes.add(1 in live)
    assert outcomes == {True, False}


def test_late_row_does_not_cascade_to_a_child_that_has_no_copy(interleave: Interleave) -> None:
    outcomes = {late <= live for late, live, _ in interleave(FILE_WITH_PAGE.format(held=False))}
    assert outcomes == {True, False}


def test_hold_that_lasts_for_one_statement_loses_no_row(interleave: Interleave) -> None:
    outcomes = {1 in live for _, live, _ in interleave(HELD_FILE, "DELETE FROM file WHERE id = -1")}
    assert outcomes == {True, False}
