"""A time that is stored without a zone never expires early, and never ends a hold early."""

from __future__ import annotations

import time
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from tests.cleanup.archive_support import ARCHIVED, AT, add_notes, end_undo_period, run_sweep, upkeep
from tests.cleanup.released_worker import Released
from tests.support.managed_database import ManagedDatabase
from tests.support.services.pgbouncer import PgBouncer
from tests.support.services.postgres import PostgresServer
from tests.support.swept_support import HOLDS, POLICY, SCHEMA, Swept

from redrive.cleanup.catalog.server_zones import UNKNOWN_ZONE, read_server_zones
from redrive.cleanup.checks.suggest import suggest
from redrive.cleanup.policies.options import build
from redrive.cleanup.policies.scope import Scope
from redrive.cleanup.selection.rows import Rows
from redrive.cleanup.selection.target import SweptDatabase
from redrive.errors import ConfigError, InvalidInput

pytestmark = [pytest.mark.slow, pytest.mark.promise("sweep-reads-ages")]

WEST, EAST = "America/Los_Angeles", "Asia/Tokyo"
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


def in_zone(swept: Swept, zone: str) -> dict[str, str]:
    """Set PostgreSQL's zone. For SQLite, which has none, return the option that declares it."""
    if swept.url.startswith("sqlite"):
        return {"timezone": zone}
    swept.do(f"ALTER DATABASE {swept.engine.url.database} SET timezone = '{zone}'")
    return {}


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


def server_zones(url: str) -> set[str]:
    target = SweptDatabase(url, url)
    try:
        with target.read_transaction() as db:
            zones = read_server_zones(db)
            assert db.exec_driver_sql("SHOW timezone").scalar() == "UTC"
            return set(zones) - {"UTC"}
    finally:
        target.close()


@pytest.mark.parametrize(("setting", "written_in"), [(WEST, WEST), ("-7", WEST), ("ABC8DEF", WEST), (EAST, "UTC")])
def test_valid_sessions_stay_whatever_the_servers_zone(swept_managed: Swept, setting: str, written_in: str) -> None:
    make(swept_managed, *(local(written_in, hour - 0.5) for hour in range(25)))
    in_zone(swept_managed, setting)
    assert kept(swept_managed, EXPIRING) == [*range(1, 25)]


@pytest.mark.parametrize("zone", [WEST, EAST])
def test_declared_zone_is_exact_and_uses_the_index(swept: Swept, zone: str) -> None:
    make(swept, local(zone, -1 / 3600) + ".999999", local(zone, 0))
    in_zone(swept, "Pacific/Honolulu")
    assert not warnings(swept, {**EXPIRING, "timezone": zone})
    assert kept(swept, {**EXPIRING, "timezone": zone}) == [1]


def test_time_with_its_own_offset_ignores_the_declared_zone(swept: Swept) -> None:
    make(swept, "2026-08-21T01:59:59Z", "2026-08-21T02:00:00.5Z", "2026-08-20 23:00-03:00", kind=swept.time)
    assert kept(swept, {**EXPIRING, "timezone": EAST}) == [1, 2]


def test_skipped_and_repeated_times_have_their_later_meaning(swept: Swept) -> None:
    make(swept, "2025-03-09 01:59", "2025-03-09 02:30", "2025-11-02 01:15")
    policy = EXPIRING | in_zone(swept, WEST)
    for at, notes in (("03-09T10:15", [1, 2]), ("11-02T08:45", [2]), ("11-02T09:16", [])):
        assert kept(swept, policy, datetime.fromisoformat(f"2025-{at}Z")) == notes


def test_date_expires_when_the_local_day_is_over(swept: Swept) -> None:
    make(swept, "2026-08-19", "2026-08-20", kind="DATE")
    assert kept(swept, EXPIRING | in_zone(swept, WEST)) == [1]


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
    in_zone(swept_postgres, WEST)
    assert kept(swept_postgres, EXPIRING | options) == [1]


def test_tenant_periods_and_custom_partitions_use_the_zone(swept: Swept) -> None:
    make(swept, *(local(WEST, hours) for hours in (-73, -71, -49, -47)))
    swept.do("CREATE TABLE org (id TEXT PRIMARY KEY, days INTEGER)", "INSERT INTO org VALUES ('acme', 2)")
    tenants = {"table": "org", "column": "id", "keep": "days", "unit": "d"}
    policy = {**POLICY, "holds": False, "tenants": tenants, "partition": 1, **in_zone(swept, WEST)}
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
    policy = EXPIRING | ENDING[option] | in_zone(swept, WEST)
    assert kept(swept, policy) == [1]
    assert sum("time zone" in text for text in warnings(swept, policy)) == (0 if "timezone" in policy else 2)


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
    "declared": {"where": "is_over(until)", "timezone": WEST},
}


@pytest.mark.parametrize("case", INDIRECT)
def test_functions_views_and_casts_read_local_time(swept_managed: Swept, case: str) -> None:
    make_ending(swept_managed)
    in_zone(swept_managed, "UTC" if case == "declared" else WEST)
    assert kept(swept_managed, EXPIRING | INDIRECT[case], datetime.now(UTC)) == [1]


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
    assert kept(swept, {**EXPIRING, "children": [child], **in_zone(swept, WEST)}) == [1]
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
            Rows.reflect(db, build("notes", **options))
            with pytest.raises(ConfigError) as error:
                Rows.reflect(db, build("notes", **options, timezone=WEST))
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


def test_check_draft_and_log_warn_of_an_assumed_zone(swept_postgres: Swept, caplog: pytest.LogCaptureFixture) -> None:
    swept = swept_postgres
    make(swept, "2020-01-01", "2020-01-02")
    assert not warnings(swept, EXPIRING)
    in_zone(swept, WEST)
    (warning,) = warnings(swept, EXPIRING)
    assert "note.at" in warning
    assert WEST in warning
    with swept.engine.begin() as db:
        assert "# timezone = " in suggest(db, "note")
    for step in (lambda app: app.sweeps.run("notes"), lambda app: app.run(burst=True)):
        with swept.app(notes={**EXPIRING, "batch": 1}) as app:
            caplog.clear()
            step(app)
            assert caplog.text.count(warning) == 1
    swept.do("ALTER TABLE note ALTER at TYPE timestamptz")
    assert not warnings(swept, {**EXPIRING, "where": "at < now() AND tenant <> ''"})


def test_zones_of_the_database_and_other_roles_are_found(
    managed: ManagedDatabase, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PGTZ", "UTC")
    for alias in ("GMT", "Etc/Zulu", "UTC0", "0", "Africa/Abidjan"):
        managed.run(f"ALTER DATABASE {managed.name} SET timezone = '{alias}'")
        assert not server_zones(managed.url())
    managed.run(f"ALTER DATABASE {managed.name} SET timezone = 'Europe/London'")
    managed.administer(f"ALTER ROLE {managed.add_role('web')} IN DATABASE {managed.name} SET timezone = '{WEST}'")
    assert server_zones(managed.url()) == {"Europe/London", WEST}


def test_servers_own_zone_is_found_or_assumed_to_be_the_furthest_west(monkeypatch: pytest.MonkeyPatch) -> None:
    with PostgresServer.start(durable=False, shared_buffers="16MB", settings={"timezone": WEST}) as server:
        with server.connect() as conn:
            conn.execute("CREATE ROLE plain LOGIN; CREATE ROLE fixed LOGIN; ALTER ROLE fixed SET timezone = 'UTC'")
        plain, fixed = (server.url("postgres").replace("postgres@", f"{role}@") for role in ("plain", "fixed"))
        assert server_zones(plain) == {WEST}
        assert server_zones(fixed) == {UNKNOWN_ZONE}
        with PgBouncer.start(server) as pooler:
            monkeypatch.setenv("PGTZ", EAST)
            assert server_zones(plain) == {EAST, UNKNOWN_ZONE}
            assert server_zones(pooler.url("postgres")) == {EAST, WEST}


def test_hidden_zone_delays_expiry_by_twelve_hours(swept_managed: Swept, monkeypatch: pytest.MonkeyPatch) -> None:
    make(swept_managed, local("UTC", -12.5), local("UTC", -12))
    monkeypatch.setenv("PGTZ", "UTC")
    assert kept(swept_managed, EXPIRING) == [1]
    assert "PGTZ" in warnings(swept_managed, EXPIRING)[0]


@pytest.mark.parametrize("zone", ["", "PST", "UTC+3", "-08:00", "localtime", "America", "../UTC", 8, True])
def test_declared_zone_must_be_an_iana_name(zone: object) -> None:
    with pytest.raises(InvalidInput, match=r"time ?zone"):
        build("notes", **EXPIRING, timezone=zone)


def test_changing_the_zone_cannot_widen_a_running_sweep() -> None:
    undeclared, declared = build("notes", **EXPIRING), build("notes", **EXPIRING, timezone=EAST)
    assert declared.version != undeclared.version
    assert not declared.may_do(undeclared.subject)
    assert not undeclared.may_do(declared.subject)


def test_sweep_of_0_8_0_continues_safely_and_records_stay_readable(swept_postgres: Swept, tmp_path: Path) -> None:
    swept, released, policy = swept_postgres, Released("0.8.0", tmp_path / "release"), {**EXPIRING, "holds": HOLDS}
    make(swept, local(WEST, -1), local(WEST, 1))
    in_zone(swept, WEST)
    version = released(
        swept, f"install(); app.sweeps.run('notes', {AT!r}); print(app.sweeps.policy('notes').version)", policy
    )
    with swept.app(notes=policy) as app:
        assert app.sweeps.policy("notes").version == version.strip()
        app.run(burst=True)
    assert swept.notes() == [1]
    assert not swept.findings(notes={**policy, "timezone": WEST})
    add_notes(swept, 2)
    released(swept, "sweep(1)", policy)
    assert swept.notes() == [1]


@pytest.fixture
def western_host():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", WEST)
        time.tzset()
        yield
    time.tzset()


@pytest.mark.usefixtures("western_host")
@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
@pytest.mark.parametrize(("options", "remaining", "warning_count"), [({}, [1], 1), ({"timezone": "UTC"}, [], 0)])
def test_sqlite_follows_its_hosts_zone_unless_one_is_declared(swept, options, remaining, warning_count):
    make(swept, local(WEST, -1), local(WEST, 1), f"{local('UTC', -1)}Z")
    assert len(warnings(swept, EXPIRING | options)) == warning_count
    assert kept(swept, EXPIRING | options) == remaining
