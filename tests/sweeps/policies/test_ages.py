"""Ages and hold times: SQL expressions, and identical results on both databases at every boundary."""

from typing import Any

import pytest
from tests.support.swept_support import Swept
from tests.sweeps.model_tables import CASCADE, FUTURE, ID, NOTES, OLD, UNTENANTED, notes, sweep, table

from redrive.errors import InvalidInput

pytestmark = pytest.mark.slow

STARTED = "coalesce(note.started, at) -- the start; or else 100% the creation"


@pytest.mark.parametrize(
    "options",
    [
        {"age": STARTED},
        {"expires": STARTED, "tenant": False},
        {"age": STARTED, "soft_delete": "removed"},
        {"age": "coalesce(started_ms, 1600000000000)", "unit": "ms"},
    ],
    ids=["age", "expires", "soft_delete", "number"],
)
@pytest.mark.full_except("postgres-age", "sqlite-expires")
def test_row_age_can_be_computed_by_a_sql_expression(swept: Swept, options: dict[str, Any]) -> None:
    notes(swept, "started TIMESTAMP", None, FUTURE, OLD, None, "2019-01-01 00:00:00", None)
    swept.do("ALTER TABLE note ADD removed BOOLEAN", "ALTER TABLE note ADD started_ms BIGINT")
    swept.do("UPDATE note SET started_ms = 4000000000000 WHERE id = 2")
    policy = {"table": "note", "tenant": "tenant", "keep": "180d", "holds": False, "batch": 1, "partition": 2}
    assert sweep(swept, policy | options).counts.free == 5
    swept.do("DELETE FROM note WHERE removed")
    assert swept.notes() == [2]


@pytest.mark.full_except("postgres")
def test_child_table_policy_can_compute_row_age_with_a_sql_expression(swept: Swept) -> None:
    notes(swept, "started TIMESTAMP", None, None, None)
    rows = (1, 1, OLD, FUTURE), (2, 2, FUTURE, OLD), (3, 3, None, None)
    columns = f"{ID}, note INTEGER REFERENCES note {CASCADE}, at TIMESTAMP, started TIMESTAMP"
    table(swept, "line", columns, *rows, indexes=("note",))
    sweep(swept, NOTES, lines={**UNTENANTED, "table": "line", "age": "coalesce(line.started, at)"})
    assert swept.notes() == [1, 3]


@pytest.mark.full_except("postgres")
def test_an_invalid_age_expression_is_refused(swept: Swept) -> None:
    notes(swept, "body TEXT", "text")
    for invalid_age in ('coalesce("missing", at)', "at) OR (at", "max(at)", "lower(body)"):
        (problem,) = swept.findings(notes={**NOTES, "age": invalid_age})
        assert invalid_age in problem
    with pytest.raises(InvalidInput, match="parentheses"):
        swept.findings(notes={**NOTES, "age": "at + 1"})
