"""``redrive check`` exercises a claim and leaves real work alone."""

import sqlite3
from contextlib import closing
from pathlib import Path

import psycopg
import pytest

from redrive import Redrive
from redrive.ledger import opening
from redrive.ledger.sqlite import fair
from redrive.ledger.sqlite.statements import parse_numbered_sql, sql
from redrive.ledger.statements import load_statements

pytestmark = pytest.mark.slow


def ledger_with_job(url: str) -> str:
    with closing(Redrive(url, environment="test")) as app:
        app.handler("check")(lambda ctx, payload: None)
        app.init()
        app.enqueue("check", {}, key="real")
    return url


def claim_state(url: str) -> str:
    return {finding.check: finding.state for finding in opening.run_checks(url, "test")}["claim"]


def test_health_check_of_the_claim_query_leaves_a_sqlite_ledger_unchanged(tmp_path: Path) -> None:
    url = ledger_with_job(f"sqlite:///{tmp_path}/ledger.db")
    with closing(sqlite3.connect(tmp_path / "ledger.db")) as conn:
        before = list(conn.iterdump())
        assert claim_state(url) == "ok"
        assert list(conn.iterdump()) == before


def test_health_check_runs_the_postgres_claim_query_without_leasing_jobs(database: str) -> None:
    url = ledger_with_job(database)
    with psycopg.connect(url, autocommit=True) as conn:
        before = conn.execute("TABLE redrive.delivery_state").fetchall()
        assert claim_state(url) == "ok"
        assert conn.execute("TABLE redrive.delivery_state").fetchall() == before
        conn.execute("ALTER TABLE redrive.delivery_state RENAME stage TO renamed")
        assert claim_state(url) == "failed"


@pytest.mark.parametrize(
    ("correct", "faulty"),
    [("json((SELECT", "('' || (SELECT"), ("s.hold = 0", "0"), ("json_each", "missing_function")],
    ids=["nested JSON becomes text", "no rows", "SQL error"],
)
def test_health_check_fails_if_the_sqlite_claim_query_is_broken(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, correct: str, faulty: str
) -> None:
    url = ledger_with_job(f"sqlite:///{tmp_path}/ledger.db")
    broken = parse_numbered_sql(load_statements("sqlite")["fair_look"].replace(correct, faulty))
    monkeypatch.setattr(fair, "sql", lambda name: broken if name == "fair_look" else sql(name))
    assert claim_state(url) == "failed"
