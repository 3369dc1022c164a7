"""A new or widened policy cannot delete much of a table irreversibly until an admin confirms it."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from itertools import count
from typing import Any

import pytest
from tests.support.swept_support import Swept

pytestmark = [pytest.mark.slow, pytest.mark.promise("sweep-confirms-first")]

NOTES = {"table": "note", "tenant": "tenant", "age": "at", "keep": "180d", "holds": False}
on_sqlite = pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
_seconds: Iterator[int] = count()


def add(swept: Swept, rows: int, days: int) -> None:
    first, at = max(swept.notes(), default=0) + 1, datetime.now(UTC) - timedelta(days=days)
    values = (f"({number}, 'org{number % 2}', '{at:%Y-%m-%d}')" for number in range(first, first + rows))
    swept.do(f"INSERT INTO note VALUES {', '.join(values)}")


def waits(swept: Swept, policy: dict[str, Any], days_ago: int = 0) -> bool:
    """Sweep, check that the plan was right, and return whether the sweep awaits confirmation."""
    at = datetime.now(UTC) - timedelta(days=days_ago, hours=1, seconds=-next(_seconds))
    with swept.app(notes=policy) as app:
        planned = app.sweeps.impact("notes", at).over_limit
        sweep = app.sweeps.run("notes", at)
        app.run(burst=True)
    assert sweep.awaits_confirmation == bool(planned)
    return sweep.awaits_confirmation


def test_mistyped_period_deletes_nothing_until_it_is_confirmed(swept: Swept) -> None:
    swept.make()
    add(swept, 150, days=30)
    add(swept, 10, days=0)
    policy = {**NOTES, "keep": "7d"}
    assert waits(swept, policy)
    assert waits(swept, policy), "the next scheduled sweep waits too"
    assert swept.count("note") == 160
    with swept.app(notes=policy) as app:
        sweep = app.sweeps.latest("notes")[0]
        assert "150 of 160 rows in note" in str(sweep.problem)
        app.sweeps.confirm(sweep.id, reason="checked")
        app.run(burst=True)
    assert swept.count("note") == 10
    add(swept, 150, days=30)
    assert not waits(swept, policy)
    assert swept.count("note") == 10


@on_sqlite
@pytest.mark.parametrize(
    ("expired", "recent", "options", "remaining"),
    [
        (99, 1, {}, 1),
        (100, 400, {}, 400),
        (100, 399, {}, 499),
        (100, 1, {"archive": "1d"}, 1),
        (100, 1, {"max_share": "100%"}, 1),
    ],
)
def test_limit_is_a_fifth_and_100_rows(swept: Swept, expired: int, recent: int, options: Any, remaining: int) -> None:
    swept.make()
    add(swept, expired, days=200)
    add(swept, recent, days=0)
    waits(swept, NOTES | options)
    assert swept.count("note") == remaining


@on_sqlite
def test_cascade_counts_for_its_own_table(swept: Swept) -> None:
    swept.make()
    add(swept, 1, days=200)
    add(swept, 100, days=0)
    swept.do(
        "CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note ON DELETE CASCADE)",
        "INSERT INTO line SELECT id, 1 FROM note",
    )
    assert waits(swept, NOTES)
    assert swept.count("line") == 101


@on_sqlite
@pytest.mark.parametrize(
    ("before", "after", "is_widened"),
    [
        ({"keep": "90d"}, {"batch": 500}, False),
        ({"keep": "7y"}, {}, True),
        ({"where": "id < 0"}, {}, True),
        ({"archive": "1d"}, {}, True),
        ({"enabled": False}, {}, True),
        ({"divide": lambda db, cutoff: []}, {}, True),
    ],
)
def test_only_a_widened_policy_waits_again(swept: Swept, before: Any, after: Any, is_widened: bool) -> None:
    swept.make()
    assert not waits(swept, NOTES | before)
    add(swept, 120, days=200)
    assert waits(swept, NOTES | after) == is_widened
    assert swept.count("note") == (120 if is_widened else 0)


@on_sqlite
def test_sweep_for_a_time_long_ago_does_not_approve_the_policy(swept: Swept) -> None:
    swept.make()
    add(swept, 120, days=200)
    assert not waits(swept, NOTES, days_ago=100)
    assert waits(swept, NOTES)


@on_sqlite
def test_cancelled_sweep_does_not_approve_the_policy(swept: Swept) -> None:
    swept.make()
    add(swept, 120, days=200)
    with swept.app(notes=NOTES) as app:
        sweep = app.sweeps.run("notes", datetime.now(UTC) - timedelta(days=1)).id
        app.sweeps.confirm(sweep, reason="checked")
        app.sweeps.cancel(sweep, reason="wrong period")
    assert waits(swept, NOTES)
    assert swept.count("note") == 120
