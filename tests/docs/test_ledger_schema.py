"""The documented schema is the one that the migrations create. `make check` keeps the legend's values current."""

import re
from pathlib import Path

import pytest
from tests.docs.ledger_schema import FOLDER, postgres_schema, sqlite_schema
from tests.support.pages import ROOT

pytestmark = pytest.mark.real_migrations


def documented_lines(name: str) -> list[str]:
    return (FOLDER / name).read_text("utf-8").splitlines()


def test_sqlite_schema_is_current(tmp_path: Path) -> None:
    assert documented_lines("sqlite.sql") == sqlite_schema(tmp_path).splitlines(), "run `make schema`"


def test_postgres_schema_is_current(database: str) -> None:
    assert documented_lines("postgresql.sql") == postgres_schema(database).splitlines(), "run `make schema`"


def test_legend_names_only_numeric_columns_that_exist() -> None:
    schema = (FOLDER / "postgresql.sql").read_text("utf-8")
    numeric_columns = {
        f"{table}.{column}"
        for table, body in re.findall(r"CREATE TABLE (\w+) (.*?);", schema, re.DOTALL)
        for column in re.findall(r"(\w+) (?:smallint|integer)", body)
    }
    legend = (ROOT / "docs/schema.md").read_text("utf-8").partition("## Numeric states")[2]
    named_columns = set(re.findall(r"`(\w+\.\w+)`", re.sub(r"(?m)^\|.*", "", legend)))
    assert {"delivery_state.disposition"} <= named_columns <= numeric_columns


def test_architecture_page_describes_exactly_the_tables_of_the_schema() -> None:
    schemas = "".join(path.read_text("utf-8") for path in FOLDER.glob("*.sql"))
    section = (ROOT / "docs/architecture.md").read_text("utf-8").partition("\n## Tables")[2].partition("\n## ")[0]
    first_cells = "".join(re.findall(r"(?m)^\|[^|]+", section))
    assert set(re.findall(r"`(\w+)`", first_cells)) == set(re.findall(r'CREATE TABLE "?(\w+)', schemas))
