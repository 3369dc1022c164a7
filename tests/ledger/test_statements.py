"""Named statements: which text each dialect is given."""

from pathlib import Path

import pytest

from redrive.ledger.statements import read, strip_comments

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
