"""A time that is stored without a zone never expires early, and never ends a hold early."""

from datetime import UTC, datetime, timedelta
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from tests.support.swept_support import HOLDS, POLICY, SCHEMA, Swept
from tests.sweeps.archive_support import ARCHIVED, AT, end_undo_period, run_sweep, upkeep

from redrive.errors import ConfigError, InvalidInput
from redrive.sweeps.checks.suggest import suggest
from redrive.sweeps.policies.options import build
from redrive.sweeps.policies.scope import Scope
from redrive.sweeps.selection.rows import Rows

pytestmark = [pytest.mark.slow, pytest.mark.promise("sweep-reads-ages")]

WEST, EAST = "America/Los_Angeles", "Asia/Tokyo"
IN_WEST = {"timezone": WEST}
EXPIRING = {"table": "note", "tenant": "tenant", "expires": "at", "holds": False}


def make(swept: Swept, *ages: str, kind: str = "TIMESTAMP") -> None:
    """Create the tables, with one note for each age, numbered from 0."""
    names = {"note": "note", "hold": "hold", "tenant": "TEXT", "time": kind, "released": "TIMESTAMP"}
    swept.do(
        *(statement.format(**names) for statement in SCHEMA),
        *(f"INSERT INTO note VALUES ({number}, 'acme', '{age}')" for number, age in enumerate(ages)),
    )


def local(zone: str, hours: float, start: datetime = AT) -> str:
    return f"{(start + timedelta(hours=hours)).astimezone(ZoneInfo(zone)):%Y-%m-%d %H:%M:%S}"


def kept(swept: Swept, policy: dict[str, Any], at: datetime = AT, **peers: dict[str, Any]) -> list[int]:
    """Sweep, check that the plan was right, and return the remaining notes."""
    with swept.app(notes=policy, **peers) as app:
        planned = sum(tenant.removable for tenant in app.sweeps.plan("notes", at))
        sweep = app.sweeps.run("notes", at).id
        app.run(burst=True)
        assert app.sweeps.show(sweep).ended_at is not None
        assert app.sweeps.show(sweep).deleted == planned
    return swept.notes()


def warnings(swept: Swept, policy: dict[str, Any]) -> list[str]:
    with swept.app(notes=policy) as app:
        return [finding.what for finding in app.sweeps.check() if not finding.is_note]


@pytest.mark.parametrize(("written_in", "hours_late"), [(WEST, 5), ("UTC", 12), ("Etc/GMT+12", 0)])
def test_time_without_a_declared_zone_expires_in_the_last_zone(swept: Swept, written_in: str, hours_late: int) -> None:
    make(swept, *(local(written_in, hours) for hours in (-hours_late - 0.5, -hours_late + 0.5, 0.5)))
    assert kept(swept, EXPIRING) == [1, 2]


def test_hold_that_has_begun_in_an_eastern_zone_applies(swept: Swept) -> None:
    make(swept, "2020-01-01", "2020-01-01")
    swept.do(
        "ALTER TABLE note ADD frozen_from TIMESTAMP",
        f"UPDATE note SET frozen_from = '{local(EAST, -1, datetime.now(UTC))}' WHERE id = 1",
    )
    holds = {"where": "coalesce(frozen_from <= current_timestamp, false)"}
    assert kept(swept, {**EXPIRING, "holds": holds}) == [1]


def test_hold_that_began_today_does_not_pass_for_an_end_time(swept: Swept) -> None:
    make(swept, "2020-01-01", "2020-01-01")
    swept.do(
        "ALTER TABLE note ADD held_at TIMESTAMP DEFAULT '2020-02-01'",
        f"UPDATE note SET held_at = '{local(EAST, -1, datetime.now(UTC))}' WHERE id = 1",
    )
    with pytest.raises(ConfigError, match="held_at"):
        kept(swept, {**EXPIRING, "holds": {"column": "held_at"}})
    assert swept.notes() == [0, 1]


@pytest.mark.parametrize("zone", [WEST, EAST])
def test_declared_zone_is_exact_and_uses_the_index(swept: Swept, zone: str) -> None:
    make(swept, local(zone, -1 / 3600) + ".999999", local(zone, 0))
    assert not warnings(swept, {**EXPIRING, "timezone": zone})
    assert kept(swept, {**EXPIRING, "timezone": zone}) == [1]


def test_time_with_its_own_offset_ignores_the_declared_zone(swept: Swept) -> None:
    make(swept, "2026-08-21T01:59:59Z", "2026-08-21T02:00:00.5Z", "2026-08-20 23:00-03:00", kind=swept.time)
    assert kept(swept, {**EXPIRING, "timezone": EAST}) == [1, 2]


def test_skipped_and_repeated_times_have_their_later_meaning(swept: Swept) -> None:
    make(swept, "2025-03-09 01:59", "2025-03-09 02:30", "2025-11-02 01:15")
    policy = EXPIRING | IN_WEST
    for at, notes in (("03-09T10:15", [1, 2]), ("11-02T08:45", [2]), ("11-02T09:16", [])):
        assert kept(swept, policy, datetime.fromisoformat(f"2025-{at}Z")) == notes


def test_date_expires_when_the_local_day_is_over(swept: Swept) -> None:
    make(swept, "2026-08-19", "2026-08-20", kind="DATE")
    assert kept(swept, EXPIRING | IN_WEST) == [1]


@pytest.mark.parametrize(
    ("kind", "written_in", "options"),
    [
        ("TEXT", WEST, {"expires": "CAST(at AS timestamp)"}),
        ("TEXT", WEST, {"expires": "CAST(at AS timestamptz)"}),
        ("TIMESTAMP", WEST, {"expires": "CAST(at AS timestamptz)"}),
        ("TIMESTAMP", WEST, {"expires": f"(at AT TIME ZONE '{WEST}')"}),
        ("TIMESTAMPTZ", "UTC", {"expires": "CAST(at AS timestamp)", "timezone": EAST}),
    ],
)
def test_expression_is_not_early(swept_postgres: Swept, kind: str, written_in: str, options: dict[str, str]) -> None:
    make(swept_postgres, local(written_in, -1), local(written_in, 1), kind=kind)
    assert kept(swept_postgres, EXPIRING | IN_WEST | options) == [1]


def test_tenant_periods_and_custom_partitions_use_the_zone(swept: Swept) -> None:
    make(swept, *(local(WEST, hours) for hours in (-73, -71, -49, -47)))
    swept.do("CREATE TABLE org (id TEXT PRIMARY KEY, days INTEGER)", "INSERT INTO org VALUES ('acme', 2)")
    tenants = {"table": "org", "column": "id", "keep": "days", "unit": "d"}
    policy = {**POLICY, "holds": False, "tenants": tenants, "partition": 1, **IN_WEST}
    recent = {"key": "recent", "tenant": "acme", "since": AT - timedelta(hours=72)}
    assert kept(swept, {**policy, "divide": lambda db, cutoff: [recent]}) == [0, 3]
    assert kept(swept, policy, AT + timedelta(minutes=1)) == [3]


def test_child_is_read_in_the_zone_of_its_own_policy(swept: Swept) -> None:
    make(swept, *["2020-01-01"] * 3)
    swept.do(
        "CREATE TABLE line (id INTEGER PRIMARY KEY REFERENCES note (id) ON DELETE CASCADE, tenant TEXT, at TIMESTAMP)",
        *(f"INSERT INTO line VALUES ({n}, 'acme', '{local(WEST, hours)}')" for n, hours in enumerate((-1, 1, -1))),
        f"INSERT INTO hold VALUES (1, 'acme', 2, '{local(WEST, 2, datetime.now(UTC))}')",
    )
    lines = {**EXPIRING, "table": "line", "holds": HOLDS, "timezone": WEST}
    assert kept(swept, {**EXPIRING, "timezone": EAST}, lines=lines) == [1, 2]


ENDING = {
    "released": {"holds": HOLDS},
    "column": {"holds": {"column": "until"}},
    "hold_condition": {"holds": {"table": "hold", "object": "note", "where": "released > CURRENT_TIMESTAMP -- now()"}},
    "where": {"where": "until < current_timestamp AND tenant NOT LIKE '%now()'"},
}


@pytest.mark.parametrize("option", ENDING)
def test_holds_and_conditions_end_in_local_time(swept: Swept, option: str) -> None:
    make(swept)
    ends = [local(WEST, hours, datetime.now(UTC)) for hours in (-2, 2)]
    swept.do(
        "ALTER TABLE note ADD until TIMESTAMP",
        *(f"INSERT INTO note VALUES ({n}, 'acme', '2020-01-01', '{end}')" for n, end in enumerate(ends)),
        "INSERT INTO hold SELECT id, tenant, id, until FROM note",
    )
    assert kept(swept, EXPIRING | ENDING[option]) == [0, 1]
    assert kept(swept, EXPIRING | ENDING[option] | IN_WEST, AT + timedelta(minutes=1)) == [1]


def make_ending(swept: Swept) -> None:
    """Create two old notes, each with a hold and a line. Note 0 ended two hours ago, and note 1 ends in two hours."""
    make(swept, "2020-01-01", "2020-01-01", kind=swept.time)
    swept.do(
        "ALTER TABLE note ADD until TIMESTAMP",
        f"ALTER TABLE note ADD seen {swept.time}",
        *(
            f"UPDATE note SET seen = current_timestamp, until = '{local(WEST, end, datetime.now(UTC))}' WHERE id = {n}"
            for n, end in enumerate((-2, 2))
        ),
        "INSERT INTO hold SELECT id, tenant, id, until FROM note",
        "CREATE TABLE line (id INTEGER PRIMARY KEY, tenant TEXT, note INTEGER, at TIMESTAMP, until TIMESTAMP)",
        "INSERT INTO line SELECT id, tenant, id, at, until FROM note",
        "CREATE VIEW running AS SELECT id FROM line WHERE until > current_timestamp",
        'CREATE VIEW "Open" AS SELECT id FROM running',
    )
    if swept.url.startswith("postgres"):
        swept.do(
            "CREATE FUNCTION end_of(n bigint) RETURNS timestamptz STABLE LANGUAGE plpgsql"
            " AS 'BEGIN RETURN (SELECT until FROM line WHERE id = n); END'",
            "CREATE FUNCTION is_over(t timestamp) RETURNS boolean STABLE LANGUAGE sql AS 'SELECT t < now()'",
            "CREATE OPERATOR @@@ (RIGHTARG = bigint, FUNCTION = end_of)",
            "CREATE VIEW by_operator AS SELECT id FROM note WHERE (@@@ id) < now()",
            "CREATE VIEW by_row AS SELECT id FROM line l WHERE split_part(l::text, '\"', 4) < now()::text",
        )


IS_OPEN = 'id IN (SELECT id FROM "Open")'
INDIRECT = {
    "function": {"where": "end_of(id) < now()"},
    "inlined_function": {"where": "is_over(until)", "archive": "1d"},
    "view": {"where": 'NOT EXISTS (SELECT FROM "Open" o WHERE o.id = note.id)'},
    "columns": {"where": "until < seen"},
    "age": {"expires": "end_of(id)"},
    "row_hold": {"holds": {"where": IS_OPEN}},
    "hold_table": {"holds": {"table": "hold", "object": "note", "where": "end_of(note) > now()"}},
    "whole_row": {"where": "split_part(note::text, '\"', 4)::timestamp < now()"},
    "row_alias": {"where": "id IN (SELECT id FROM line l WHERE split_part(l::text, '\"', 4)::timestamp < seen)"},
    "row_in_view": {"where": "id IN (TABLE by_row)"},
    "operator": {"where": "(@@@ id) < now()"},
    "operator_in_view": {"where": "id IN (TABLE by_operator)"},
    "undeclared": {"where": "is_over(until)"},
}


@pytest.mark.parametrize("case", INDIRECT)
def test_functions_views_and_casts_read_local_time(swept_managed: Swept, case: str) -> None:
    make_ending(swept_managed)
    zone, remaining = ({}, [0, 1]) if case == "undeclared" else (IN_WEST, [1])
    assert kept(swept_managed, EXPIRING | zone | INDIRECT[case], datetime.now(UTC)) == remaining


CAST = "CREATE CAST (bigint AS timestamptz) WITH FUNCTION end_of"
ENDED = "'SELECT id, 1, id FROM line WHERE until < now()'"
HIDDEN = {
    "cast": (CAST, "id::bigint::timestamptz < now()"),
    "implicit_cast": (f"{CAST} AS IMPLICIT", "timestamptz_lt(int8(id), now())"),
    "extension": (
        "CREATE EXTENSION tablefunc; CREATE VIEW ended AS SELECT n FROM crosstab(" + ENDED + ") AS t (n int, m int)",
        "id IN (TABLE ended)",
    ),
}


@pytest.mark.parametrize("case", HIDDEN)
def test_custom_casts_and_extensions_read_local_time(swept_postgres: Swept, case: str) -> None:
    make_ending(swept_postgres)
    definition, where = HIDDEN[case]
    swept_postgres.do(definition)
    assert kept(swept_postgres, {**EXPIRING, "where": where, "timezone": WEST}, datetime.now(UTC)) == [1]


@pytest.mark.parametrize(("operator", "action", "linked"), [("<", "delete", [1]), (">", "set_null", [0, 1])])
def test_child_in_only_some_zones_keeps_its_parent(swept: Swept, operator: str, action: str, linked: list[int]) -> None:
    make_ending(swept)
    child = {"table": "line", "column": "note", "where": f"until {operator} current_timestamp", "action": action}
    assert kept(swept, {**EXPIRING, "children": [child], **IN_WEST}) == [1]
    with swept.engine.begin() as db:
        assert db.exec_driver_sql("SELECT note FROM line ORDER BY id").scalars().all() == linked


def test_child_inherits_holds_in_the_zone_of_its_parents_policy(swept: Swept) -> None:
    make_ending(swept)
    child = {"table": "note", "column": "id", "where": "until > current_timestamp"}
    lines = {**EXPIRING, "table": "line", "holds": {"where": "id >= 0"}, "children": [child], "timezone": WEST}
    assert kept(swept, EXPIRING, lines=lines) == [1]


def test_interval_across_a_clock_change_is_not_early(swept: Swept) -> None:
    now = datetime.now(UTC)
    zone = WEST if now.astimezone(ZoneInfo(WEST)).dst() else "America/Santiago"
    hours = min(
        range(2400, 9600, 2400), key=lambda back: (now - timedelta(hours=back)).astimezone(ZoneInfo(zone)).dst()
    )
    make(swept, local(zone, -hours - 1.5, now), local(zone, -hours + 0.5, now))
    start = (
        f"datetime('now', '-{hours} hours')"
        if swept.url.startswith("sqlite")
        else f"now() - interval '{hours // 24} days'"
    )
    assert kept(swept, {**EXPIRING, "where": f"at < {start}", "timezone": zone}, now) == [1]


def test_sql_that_reads_no_local_time_is_unchanged(swept_postgres: Swept) -> None:
    make_ending(swept_postgres)
    swept_postgres.do("CREATE VIEW recent AS SELECT id FROM note WHERE seen > date_trunc('day', now())")
    where = "until IS NOT NULL AND lower(tenant) <> '' AND id NOT IN (SELECT id FROM recent)"
    where += f" AND until AT TIME ZONE '{WEST}' < seen"
    with swept_postgres.engine.begin() as db:
        policies = [build("notes", **EXPIRING, where=where, timezone=zone) for zone in ("UTC", WEST)]
        assert len({str(Rows.reflect(db, policy).is_due(Scope("acme", 0))) for policy in policies}) == 1


def test_sql_that_would_ignore_the_zone_is_refused_with_a_working_remedy(swept: Swept) -> None:
    make_ending(swept)
    refused, remedy = [IS_OPEN], "id IN (SELECT id FROM line WHERE until > current_timestamp)"
    if swept.url.startswith("postgres"):
        refused, remedy = [IS_OPEN, "until > 'now'"], "is_open(id)"
        swept.do(
            "CREATE TABLE term (id INTEGER, until TIMESTAMP) PARTITION BY RANGE (until)",
            f"CREATE TABLE old PARTITION OF term FOR VALUES FROM (MINVALUE) TO ('{local(WEST, 4, datetime.now(UTC))}')",
            "INSERT INTO term SELECT id, until FROM line",
            "CREATE OR REPLACE VIEW running AS SELECT id FROM term WHERE until > now()",
            "CREATE FUNCTION is_open(bigint) RETURNS boolean STABLE LANGUAGE sql AS 'SELECT $1 IN (TABLE running)'",
        )
    for where in refused:
        with swept.engine.begin() as db:
            options = {**EXPIRING, "holds": {"where": where}}
            Rows.reflect(db, build("notes", **options, timezone="UTC"))
            for zone in ({}, IN_WEST):
                with pytest.raises(ConfigError) as error:
                    Rows.reflect(db, build("notes", **options, **zone))
                assert where in error.value.message
    assert kept(swept, {**EXPIRING, "holds": {"where": remedy}, "timezone": WEST}) == [1]


def test_every_form_of_the_current_time_is_local(swept: Swept) -> None:
    clocks = ["datetime('now')"]
    if swept.url.startswith("postgres"):
        clocks = ["pg_catalog.now()", "NOW()::timestamp", "localtimestamp(0)", "clock_timestamp()"]
    make(swept, *(local(WEST, hours, datetime.now(UTC)) for hours in (-48, 2)))
    swept.do("ALTER TABLE note ADD created DATE DEFAULT '2020-01-01'")
    where = " OR ".join(f"at < {clock}" for clock in (*clocks, "current_date"))
    assert kept(swept, {**EXPIRING, "expires": "created", "where": where, "timezone": WEST}) == [1]


@pytest.mark.parametrize("is_dropped", [False, True])
def test_archive_of_a_removed_policy_obeys_a_hold_in_its_zone(swept: Swept, is_dropped: bool) -> None:
    make(swept, "2020-01-01")
    with swept.app(notes={**ARCHIVED, "timezone": WEST}) as app:
        sweep = run_sweep(app)
    swept.do("INSERT INTO hold VALUES (1, 'acme', 0, NULL)", *["DROP TABLE note"] * is_dropped)
    swept.do("CREATE TABLE other (id INTEGER PRIMARY KEY, tenant TEXT, at TIMESTAMP)")
    with swept.app(others={**EXPIRING, "table": "other"}) as app:
        for hours, records in ((2, 1), (-2, 0)):
            swept.do(f"UPDATE hold SET released = '{local(WEST, hours, datetime.now(UTC))}'")
            end_undo_period(swept)
            upkeep(app)
            assert app.sweeps.show(sweep).archive.records == records


def test_soft_delete_writes_the_declared_zone(swept: Swept) -> None:
    make(swept, "2020-01-01")
    swept.do("ALTER TABLE note ADD deleted_at TIMESTAMP")
    kept(swept, {**EXPIRING, "soft_delete": "deleted_at", "timezone": EAST})
    with swept.engine.begin() as db:
        written = str(db.exec_driver_sql("SELECT deleted_at FROM note").scalar())
    assert local(EAST, -0.5, datetime.now(UTC)) < written < local(EAST, 0.5, datetime.now(UTC))


def test_check_and_draft_mention_an_assumed_zone(swept_postgres: Swept) -> None:
    swept = swept_postgres
    make(swept, "2020-01-01")
    with swept.app(notes=EXPIRING) as app:
        assert [finding.is_note for finding in app.sweeps.check() if "time zone" in finding.what] == [True]
    with swept.engine.begin() as db:
        assert "# timezone = " in suggest(db, "note")


@pytest.mark.parametrize("zone", ["", "PST", "UTC+3", "-08:00", "localtime", "America", "../UTC", 8, True])
def test_declared_zone_must_be_an_iana_name(zone: object) -> None:
    with pytest.raises(InvalidInput, match=r"time ?zone"):
        build("notes", **EXPIRING, timezone=zone)


def test_changing_the_zone_cannot_widen_a_running_sweep() -> None:
    undeclared, declared = build("notes", **EXPIRING), build("notes", **EXPIRING, timezone=EAST)
    assert declared.version != undeclared.version
    assert not declared.may_do(undeclared.subject)
    assert not undeclared.may_do(declared.subject)
