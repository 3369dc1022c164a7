"""Named statements: which text each dialect is given."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from redrive.ledger.opening import create
from redrive.ledger.sqlite.connect import connect
from redrive.ledger.sqlite.statements import sql
from redrive.ledger.statements import load_statements, read, strip_comments

TOPIC = """-- What the file is about.

-- name: shared
-- Why. $1 name $2 now
SELECT greatest(at, least($2::bigint, 9)) FROM {schema}.thing WHERE name = $1::text ORDER BY name COLLATE "C" FOR UPDATE

-- name: own (postgres)
SELECT '{schema}'

-- name: own (sqlite)
SELECT json_extract(?1, '$[0]')

-- name: lonely (sqlite)
SELECT 1
"""


def test_sql_statements_load_from_shared_or_dialect_specific_definitions(tmp_path: Path) -> None:
    (tmp_path / "topic.sql").write_text(TOPIC)
    postgres = {name: strip_comments(text) for name, text in read(tmp_path, "postgres").items()}
    sqlite = {name: strip_comments(text).strip() for name, text in read(tmp_path, "sqlite").items()}
    assert postgres == {
        "shared": "SELECT greatest(at, least($2::bigint, 9)) FROM {schema}.thing WHERE name = $1::text "
        'ORDER BY name COLLATE "C" FOR UPDATE',
        "own": "SELECT '{schema}'",
    }
    assert sqlite == {
        "shared": "SELECT max(at, min(?2, 9)) FROM thing WHERE name = ?1 ORDER BY name",
        "own": "SELECT json_extract(?1, '$[0]')",
        "lonely": "SELECT 1",
    }


@pytest.mark.parametrize("heading", ["own", "own (sqlite)"])
def test_duplicate_statement_name_is_refused(tmp_path: Path, heading: str) -> None:
    (tmp_path / "one.sql").write_text(TOPIC)
    (tmp_path / "two.sql").write_text(f"-- name: {heading}\nSELECT 2\n")
    with pytest.raises(ValueError, match=r"own .*twice"):
        read(tmp_path, "sqlite")


@pytest.mark.parametrize(
    ("shared", "for_sqlite"),
    [
        (
            "DELETE FROM {schema}.thing WHERE seq = ANY ($1::text::bigint[])",
            "DELETE FROM thing WHERE seq IN (SELECT value FROM json_each(?1))",
        ),
        (
            "SELECT 1 FROM {schema}.thing /* INDEXED BY thing_by_time */ WHERE at < {schema}.clock_us()",
            "SELECT 1 FROM thing INDEXED BY thing_by_time WHERE at < (SELECT now FROM ledger_time)",
        ),
        (
            "SELECT t.name FROM unnest($1::text::bigint[]) AS j (value) "
            "CROSS JOIN LATERAL (SELECT t.name FROM {schema}.thing t WHERE t.seq = j.value FOR UPDATE) AS t "
            "LEFT JOIN LATERAL (SELECT * FROM {schema}.owner o WHERE o.name = lower(t.name) OFFSET 0) o ON true",
            "SELECT t.name FROM json_each(?1) AS j CROSS JOIN thing t ON t.seq = j.value "
            "LEFT JOIN owner o ON o.name = lower(t.name)",
        ),
    ],
)
def test_shared_statement_is_translated_to_sqlite(tmp_path: Path, shared: str, for_sqlite: str) -> None:
    (tmp_path / "topic.sql").write_text(f"-- name: shared\n{shared}")
    assert read(tmp_path, "sqlite") == {"shared": for_sqlite}


def test_every_query_compiles_on_sqlite(tmp_path: Path) -> None:
    create(f"sqlite:///{tmp_path / 'ledger.db'}", "test")
    errors = {}
    with closing(connect(tmp_path / "ledger.db")) as connection:
        for name in load_statements("sqlite"):
            if sql(name).startswith(("SELECT", "WITH", "INSERT", "UPDATE", "DELETE")):
                try:
                    connection.execute(f"EXPLAIN {sql(name)}", [None] * sql(name).count("?"))
                except sqlite3.Error as error:
                    errors[name] = str(error)
    assert errors == {}
