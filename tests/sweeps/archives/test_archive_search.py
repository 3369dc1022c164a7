"""Archived rows are found by key and by reference, through an index."""

from contextlib import closing

import pytest
import sqlalchemy as sa
from tests.support.swept_support import POLICY, Swept
from tests.sweeps.archive_support import ARCHIVED, add_notes, role_url, run_sweep

from redrive.sweeps.archive_storage.archive_index import ArchiveIndex
from redrive.sweeps.archive_storage.archive_relation import ArchivedTable, part_relation
from redrive.sweeps.database.columns import read_column_types, table_clause
from redrive.sweeps.selection.target import SweptDatabase


def live_table(db: sa.Connection, name: str) -> sa.TableClause:
    types = read_column_types(db, name)
    return table_clause(name, dict.fromkeys(types, sa.types.NullType()) if db.dialect.name == "sqlite" else types)


def referenced_uploads(db: sa.Connection, table: str = "note", column: str = "upload") -> list[int]:
    upload = live_table(db, "upload")
    is_referenced = ArchivedTable.read(db, table).any_row(live_table(db, table), {column: upload.c.code})
    return sorted(db.scalars(sa.select(upload.c.id).where(is_referenced)))


def archive_reference(swept: Swept, types: tuple[str, str] = ("INTEGER", "INTEGER"), values=("7", "70", "7")) -> None:
    """Archive a note that refers to the first of two uploads. ``values`` are their codes and the reference."""
    swept.make()
    add_notes(swept, 1)
    swept.do(
        f"CREATE TABLE upload (id INTEGER PRIMARY KEY, code {types[0]} UNIQUE)",
        f"INSERT INTO upload VALUES (1, {values[0]}), (2, {values[1]})",
        f"ALTER TABLE note ADD upload {types[1]} REFERENCES upload (code)",
        f"UPDATE note SET upload = {values[2]}",
    )
    swept.sweep(notes=ARCHIVED)


@pytest.mark.slow
@pytest.mark.full_except("postgres")
def test_key_and_later_declared_reference_are_found_by_index(swept: Swept) -> None:
    swept.make()
    swept.do(
        f"CREATE TABLE upload (id INTEGER PRIMARY KEY, code INTEGER UNIQUE, tenant TEXT, at {swept.time})",
        "INSERT INTO upload (id, code) VALUES (1, 70), (2, 7000)",
        "ALTER TABLE note ADD upload INTEGER",
        "WITH RECURSIVE n (id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM n WHERE id < 900)"
        " INSERT INTO note SELECT id, 'acme', '2020-01-01', id FROM n",
    )
    with swept.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
    uploads = {**POLICY, "table": "upload", "key": "code", "holds": False}
    uploads["children"] = [{"table": "note", "column": "upload"}]
    with closing(SweptDatabase(swept.url, swept.ledger)) as target:
        with target.read_transaction() as db:
            assert referenced_uploads(db) == [1]
        with swept.app(notes=ARCHIVED, uploads=uploads), target.read_transaction() as db:
            statements = []
            sa.event.listen(db, "before_cursor_execute", lambda *call: statements.append(call[2:4]))
            assert referenced_uploads(db) == [1]
            (location,) = ArchiveIndex().locate(db, "note", ["id"], [(70,), (7000,)])
            explain = "EXPLAIN QUERY PLAN " if db.dialect.name == "sqlite" else "EXPLAIN "
            searches = [(explain + sql, parameters) for sql, parameters in statements if "deleted_from" in sql]
            assert [
                "redrive_archive_key_" in str([*map(tuple, db.exec_driver_sql(*search))]) for search in searches
            ] == [True] * 2
            rows = part_relation(db, location.part, live_table(db, "note"))
            assert (location.batch.sweep, db.scalar(sa.select(sa.func.max(rows.c.upload)))) == (sweep, 900)


@pytest.mark.full
@pytest.mark.parametrize(
    ("swept", "types", "values"),
    [
        ("sqlite", ("BLOB", "BLOB"), ("x'ab00'", "x'ab'", "x'ab00'")),
        ("sqlite", ("INTEGER", "REAL"), ("7", "70", "7.0")),
        ("sqlite", ("INTEGER", "TEXT"), ("7", "70", "'007'")),
        ("sqlite", ("TEXT COLLATE NOCASE", "TEXT"), ("'a'", "'b'", "'A'")),
        ("sqlite", ("TEXT", "TEXT"), ("CAST(x'ff' AS TEXT)", "'b'", "CAST(x'ff' AS TEXT)")),
        ("postgres", ("numeric", "numeric"), ("7.0", "70", "7.00")),
        ("postgres", ("bytea", "bytea"), ("'a'", "'b'", "'a'")),
        ("postgres", ('text COLLATE "C"', "varchar(5)"), ("'Ä'", "'ä'", "'Ä'")),
    ],
    indirect=["swept"],
)
def test_reference_is_compared_as_its_foreign_key_compares_it(swept: Swept, types, values) -> None:
    archive_reference(swept, types, values)
    with closing(SweptDatabase(swept.url, swept.ledger)) as target, target.read_transaction() as db:
        assert referenced_uploads(db) == [1]


@pytest.mark.slow
def test_reference_is_not_missed_after_renames_or_by_a_role_that_cannot_read_it(swept_postgres: Swept) -> None:
    swept = swept_postgres
    archive_reference(swept)
    swept.do("ALTER TABLE note RENAME TO memo", "ALTER TABLE memo RENAME upload TO file")
    with role_url(swept, "SELECT ON ALL TABLES IN SCHEMA redrive_cleanup", "SELECT ON upload") as restricted:
        for url, expected in ((swept.url, [1]), (restricted, [1, 2])):
            with closing(SweptDatabase(url, swept.ledger)) as target, target.read_transaction() as db:
                assert referenced_uploads(db, "memo", "file") == expected
