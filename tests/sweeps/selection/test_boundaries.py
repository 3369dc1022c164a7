"""SQLite and PostgreSQL keep the same rows for every accepted column type, including values exactly at a limit."""

from collections.abc import Callable
from datetime import UTC, datetime, timedelta, timezone
from typing import Any

import pytest
from tests.support.swept_support import Swept
from tests.sweeps.model_tables import ID, OLD, UNTENANTED, table

from redrive.sweeps.policies.scope import Scope

pytestmark = pytest.mark.promise("sweep-keeps-what-is-held")

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
EARLIEST = datetime(1971, 1, 1, tzinfo=UTC)
MIDNIGHT = datetime(2021, 3, 1, tzinfo=UTC)
US, MS, SECOND, DAY = timedelta(microseconds=1), timedelta(milliseconds=1), timedelta(seconds=1), timedelta(days=1)
CUTOFFS = [MIDNIGHT + offset for offset in (-US, 0 * US, US, 400 * MS + 400 * US, 600 * MS + 600 * US, DAY / 2)]


def naive(time: datetime) -> str:
    return str(time.replace(tzinfo=None))


TYPES: list[tuple[str, str | None, timedelta, Callable[[datetime], Any]]] = [
    ("TIMESTAMP", None, US, naive),
    ("TIMESTAMP(3)", None, MS, naive),
    ("TIMESTAMP(0)", None, SECOND, naive),
    ("TIMESTAMPTZ", None, US, lambda time: time.isoformat().replace("+00:00", "Z")),
    ("TIMESTAMPTZ", None, US, lambda time: time.astimezone(timezone(timedelta(hours=14))).isoformat()),
    ("TIMESTAMPTZ", None, US, lambda time: time.astimezone(timezone(-timedelta(hours=9.5))).isoformat()),
    ("DATE", None, DAY, lambda time: str(time.date())),
    ("INTEGER", "s", SECOND, lambda time: (time - EPOCH) // SECOND),
    ("BIGINT", "ms", MS, lambda time: (time - EPOCH) // MS),
    ("BIGINT", "us", US, lambda time: (time - EPOCH) // US),
]
"""A column type, its ``unit``, its resolution, and how an application stores a time in it."""


def times_around(limit: datetime, resolution: timedelta) -> list[datetime]:
    """Return the last storable time at or before a limit, between its two neighbours."""
    return [limit - (limit - EPOCH) % resolution + steps * resolution for steps in (-1, 0, 1)]


def removable_keys(swept: Swept, policies: dict[str, Any], cutoffs: list[datetime]) -> dict[Any, set[int]]:
    """Return the keys that a batch of each policy would select at each cutoff."""
    keys = {}
    with swept.app(**{name: policy | {"timezone": "UTC"} for name, policy in policies.items()}) as app:
        for name in policies:
            target = app.cleanup_policies._target(name)
            rows = target.rows(app.sweeps.policy(name))
            with target.read_transaction() as db:
                for cutoff in cutoffs:
                    selected = db.execute(*rows.next_positions_query(Scope("all", (cutoff - EPOCH) // US), limit=100))
                    keys[name, cutoff] = {int(key) for _, key in selected}
    return keys


@pytest.mark.slow
@pytest.mark.parametrize("option", ["age", "expires"])
@pytest.mark.full_except("sqlite-age", "postgres-age")
def test_row_expires_only_when_its_timestamp_is_before_the_cutoff(swept: Swept, option: str) -> None:
    policies, expected = {}, {}
    for number, (kind, unit, resolution, store) in enumerate(TYPES):
        name = f"note{number}"
        times = sorted({time for limit in (EARLIEST, *CUTOFFS) for time in times_around(limit, resolution)})
        table(swept, name, f"{ID}, at {kind}", *enumerate(map(store, times)))
        policies[name] = {"table": name, "tenant": False, option: "at", "keep": "1d", "holds": False}
        policies[name] |= {"unit": unit} if unit else {}
        # A date or a number stands for a whole day or unit, all of which must be over.
        length = resolution if unit or kind == "DATE" else US
        for cutoff in CUTOFFS:
            expected[name, cutoff] = {key for key, time in enumerate(times) if EARLIEST <= time <= cutoff - length}
    assert removable_keys(swept, policies, CUTOFFS) == expected


@pytest.mark.slow
@pytest.mark.parametrize("option", ["column", "released"])
@pytest.mark.full_except("sqlite-released", "postgres-released")
def test_legal_hold_ends_at_a_past_timestamp_but_not_at_a_zero_date(swept: Swept, option: str) -> None:
    now, policies, expected = datetime.now(UTC), {}, {}
    for number, (kind, unit, resolution, store) in enumerate(TYPES):
        name = f"note{number}"
        # The database's clock cannot be set, so times near the present leave a margin for the test's run time.
        recent = (
            [now - 1.5 * DAY, now + timedelta(hours=1) - DAY / 2] if kind == "DATE" else [now - SECOND, now + DAY / 24]
        )
        values = [*map(store, (*times_around(EARLIEST, resolution), *recent)), None]
        age = store(MIDNIGHT - DAY) if unit else OLD
        rows = ((key, age, value) for key, value in enumerate(values, 1))  # a hold on 0 would cover every row
        table(swept, name, f"{ID}, at {kind if unit else 'TIMESTAMP'}, until {kind}", *rows)
        table(swept, f"hold{number}", f"note INTEGER, until {kind}", *enumerate(values, 1))
        holds = {option: "until"} | ({"table": f"hold{number}", "object": "note"} if option == "released" else {})
        policies[name] = {**UNTENANTED, "table": name, "holds": holds} | ({"unit": unit} if unit else {})
        # NULL or a placeholder time sets no hold on a row, and releases no hold in a table.
        unset = set() if option == "released" else {6} if unit else {1, 6}
        expected[name, MIDNIGHT] = {2, 3, 4} | unset
    assert removable_keys(swept, policies, [MIDNIGHT]) == expected


FLAGS = [
    ("column", "flag BOOLEAN", (True, False, None), {1, 2}),
    ("column", "flag SMALLINT", (-1, 0, 1, 2, None), {1, 4}),
    ("active", "flag BOOLEAN", (True, False, None), {1}),
    ("active", "flag SMALLINT", (-1, 0, 1, 2, None), {1}),
    ("released", "flag BOOLEAN", (True, False, None), {0}),
    ("released", "released_at BIGINT", (-1, 0, 1, 2, None), set()),
]
"""A hold option, its column, the column's values, and the positions of those that leave a row unheld."""


@pytest.mark.slow
def test_boolean_and_integer_legal_hold_flags_protect_the_same_rows(swept: Swept) -> None:
    policies, expected = {}, {}
    for number, (option, column, values, unheld) in enumerate(FLAGS):
        name = f"note{number}"
        table(swept, name, f"{ID}, at BIGINT, {column}", *((key, 10**9, flag) for key, flag in enumerate(values, 1)))
        table(swept, f"hold{number}", f"note INTEGER, {column}", *enumerate(values, 1))
        holds = {option: column.split()[0]} | (
            {} if option == "column" else {"table": f"hold{number}", "object": "note"}
        )
        policies[name] = {**UNTENANTED, "table": name, "unit": "s", "holds": holds}
        expected[name, MIDNIGHT] = {position + 1 for position in unheld}
    assert removable_keys(swept, policies, [MIDNIGHT]) == expected
