"""Small tables and policies for sweeps of ordinary schemas."""

from datetime import UTC, datetime, timedelta
from typing import Any

from tests.support.swept_support import POLICY, Swept

from redrive.sweeps.selection.survey import SweepSurvey, count_sweep_rows

OLD, FUTURE = "2020-01-01 00:00:00", "2999-01-01 00:00:00"
NOTES = {**POLICY, "holds": False}
UNTENANTED = {**NOTES, "tenant": False}
FLAG = {"column": "held"}
ID = "id INTEGER PRIMARY KEY"
CASCADE = "ON DELETE CASCADE"


def ago(days: int) -> str:
    return f"{datetime.now(UTC) - timedelta(days=days):%Y-%m-%d %H:%M:%S}"


def table(swept: Swept, name: str, columns: str, *rows: tuple[Any, ...], indexes: tuple[str, ...] = ()) -> None:
    swept.do(
        f"CREATE TABLE {name} ({columns})",
        *(f"CREATE INDEX {name}_{number} ON {name} ({index_columns})" for number, index_columns in enumerate(indexes)),
        *(f"INSERT INTO {name} VALUES ({', '.join(map(repr, row)).replace('None', 'NULL')})" for row in rows),
    )


def notes(swept: Swept, columns: str, *values: Any) -> None:
    """Create expired notes 1, 2, ... with one extra column."""
    rows = ((number, "acme", OLD, value) for number, value in enumerate(values, 1))
    table(swept, "note", f"{ID}, tenant TEXT, at TIMESTAMP, {columns}", *rows, indexes=("tenant, at", "at"))


def sweep(swept: Swept, policy: dict[str, Any], **other_policies: dict[str, Any]) -> SweepSurvey:
    """Run one policy to completion, and return the survey taken beforehand."""
    with swept.app(notes=policy, **other_policies) as app:
        view, target = app.sweeps.run("notes"), app.cleanup_policies._target("notes")
        rows = target.rows(app.sweeps.policy("notes"))
        with target.read_transaction() as db:
            preview = count_sweep_rows(db, rows, view.cutoff_at)
        app.run(burst=True)
        view = app.sweeps.show(view.id)
        assert (view.open, app.sweeps.verify(view.id).problems) == (0, ())
        assert (view.held, view.children) == (
            preview.counts.held,
            sum(table_count.affected for table_count in preview.tables[1:]),
        )
    return preview
