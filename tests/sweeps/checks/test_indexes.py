"""A missing index stops a sweep only if the planner would scan a large table."""

from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.swept_support import POLICY, Swept

from redrive.sweeps.policies.options import parse_policies

NOTES = {**POLICY, "holds": False}
READ = {"where": "status = 'read'"}
NUMBERS = "WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 10000)"


def make_notes(swept: Swept, *indexes: str, suffix: str = "") -> None:
    swept.do(
        f"CREATE TABLE note (id INTEGER NOT NULL, tenant VARCHAR(9) NOT NULL, at {swept.time} NOT NULL, "
        f"status VARCHAR(9), parent INTEGER, PRIMARY KEY (id)) {suffix}",
        *indexes,
    )


def fill_notes(swept: Swept) -> None:
    """Add notes with many different times. With few, SQLite could skip over a leading time column."""
    at = "date((2000 + n / 10) || '-01-01')"
    swept.do(f"{NUMBERS} INSERT INTO note SELECT n, 't' || (n / 100), {at}, 'read', NULL FROM numbers")


def index_findings(swept: Swept, **options: Any) -> list[tuple[bool, str]]:
    """Return whether each missing index stops the sweep, and the statement that builds it."""
    with swept.app(notes=NOTES | options) as app:
        findings = app.sweeps.check()
    assert [finding for finding in findings if finding.stops and "no index" not in finding.what] == []
    return [(finding.stops, str(finding.hint).partition(": ")[2]) for finding in findings if "no index" in finding.what]


def apply(swept: Swept, statement: str) -> None:
    with swept.engine.connect().execution_options(isolation_level="AUTOCOMMIT") as db:
        db.exec_driver_sql(statement)


@pytest.mark.slow
@pytest.mark.promise("retention-check")
@pytest.mark.parametrize("statistics", ["none", "current"])
@pytest.mark.full_except("sqlite-none", "postgres-current")
def test_query_planner_decides_whether_the_expiry_query_has_a_usable_index(swept: Swept, statistics: str) -> None:
    make_notes(swept)
    fill_notes(swept)
    for index, options, stops in [
        ("(tenant, status, at)", READ, []),
        ("(tenant, status, at)", {}, [False]),
        ("(tenant, at) WHERE status = 'read'", READ, [False]),
        ("(tenant, at) WHERE status = 'read'", {}, [True]),
        ("(at) WHERE status = 'read'", READ | {"tenant": False}, []),
        ("(lower(status), at)", {"where": "lower(status) = 'read'", "tenant": False}, []),
        ("(id, at)", {"tenant": False}, [True]),
        ("(at, tenant)", {}, [True]),
    ]:
        swept.do(f"CREATE INDEX candidate ON note {index}", *(["ANALYZE"] if statistics == "current" else []))
        assert [stop for stop, _ in index_findings(swept, **options)] == stops, (index, options)
        swept.do("DROP INDEX candidate")


@pytest.mark.slow
def test_query_planner_decides_whether_child_and_hold_lookups_have_a_usable_index(swept: Swept) -> None:
    make_notes(swept, "CREATE INDEX note_age ON note (tenant, at)")
    swept.do(
        "CREATE TABLE note_file (reply INTEGER REFERENCES note ON DELETE SET NULL, kind TEXT)",
        f"{NUMBERS} INSERT INTO note_file SELECT NULL, 'Note' FROM numbers",
        "CREATE INDEX later_key ON note_file (kind, reply)",
        "CREATE INDEX other_rows ON note_file (reply) WHERE kind = 'User'",
    )
    assert [stop for stop, _ in index_findings(swept)] == [True]
    swept.do("CREATE INDEX replies ON note_file (reply) WHERE reply IS NOT NULL")
    assert index_findings(swept) == []
    swept.do(
        "CREATE TABLE upload (owner INTEGER, kind TEXT)",
        "CREATE INDEX upload_owner ON upload (lower(kind), owner)",
        "CREATE TABLE hold (note INTEGER)",
        "CREATE INDEX hold_note ON hold (note) WHERE note IS NOT NULL",
    )
    children = [{"table": "upload", "column": "owner", "where": "lower(kind) = 'note'"}]
    assert index_findings(swept, children=children, holds={"table": "hold", "object": "note"}) == []


@pytest.mark.slow
@pytest.mark.full_except("postgres")
def test_missing_index_is_only_a_warning_for_small_tables_or_when_scans_are_allowed(swept: Swept) -> None:
    make_notes(swept)
    ((stops, fix),) = index_findings(swept)
    assert (stops, "CONCURRENTLY" in fix) == (False, swept.engine.name == "postgresql")
    fill_notes(swept)
    assert index_findings(swept) == [(True, fix)]
    assert index_findings(swept, allow_scans=True) == [(False, fix)]
    apply(swept, fix)
    assert index_findings(swept) == []


def test_allow_scans_option_does_not_change_the_policy_version() -> None:
    policies = (parse_policies({"notes": NOTES | options})["notes"] for options in ({}, {"allow_scans": True}))
    assert len({(policy.version, policy.subject) for policy in policies}) == 1


@pytest.mark.slow
@pytest.mark.critical
def test_index_left_invalid_by_a_failed_concurrent_build_counts_as_missing(swept_postgres: Swept) -> None:
    make_notes(swept_postgres)
    fill_notes(swept_postgres)
    swept_postgres.do("UPDATE note SET parent = id - 1")
    with pytest.raises(sa.exc.DataError):
        apply(swept_postgres, "CREATE INDEX CONCURRENTLY failed ON note (tenant, at, (1 / parent))")
    ((stops, fix),) = index_findings(swept_postgres)
    assert stops
    swept_postgres.do("UPDATE note SET parent = 1 WHERE id = 1")
    apply(swept_postgres, fix)
    assert index_findings(swept_postgres) == []


@pytest.mark.full
def test_only_large_table_partitions_require_an_index(swept_postgres: Swept) -> None:
    make_notes(swept_postgres, suffix="PARTITION BY RANGE (id)")
    swept_postgres.do(
        "CREATE TABLE note_old PARTITION OF note FOR VALUES FROM (0) TO (20000)",
        "CREATE TABLE note_new PARTITION OF note DEFAULT",
    )
    fill_notes(swept_postgres)
    ((stops, fix),) = index_findings(swept_postgres, **READ)
    assert stops
    swept_postgres.do("CREATE INDEX ON note_old (tenant, status, at)")
    assert index_findings(swept_postgres, **READ) == [(False, fix)]
    apply(swept_postgres, fix)
    assert index_findings(swept_postgres, **READ) == []


@pytest.mark.slow
@pytest.mark.full_except("postgres")
def test_an_age_expression_needs_an_index_on_the_expression(swept: Swept) -> None:
    make_notes(swept, f"ALTER TABLE note ADD started {swept.time}")
    swept.do(f"{NUMBERS} INSERT INTO note (id, tenant, at) SELECT n, 't' || (n / 100), '2020-01-01' FROM numbers")
    for tenant in (False, "tenant"):
        options = {"age": "coalesce(started, at)", "tenant": tenant}
        ((stops, fix),) = index_findings(swept, **options)
        assert stops
        apply(swept, fix)
        assert index_findings(swept, **options) == []
