"""A ledger that the tests copy from a template equals one that the migrations create."""

import sqlite3
from contextlib import closing

import psycopg
import pytest
from tests.support import ledger_templates
from tests.support.ledger_templates import create, empty_database

from redrive.ledger import opening

pytestmark = pytest.mark.slow

NOW = 1_700_000_000_000_000
MASK_IDENTITY = "UPDATE {} SET id = '', location = '', location_birth = ''"


def test_copied_sqlite_ledger_equals_a_real_one(tmp_path, monkeypatch):
    def contents(path):
        with closing(sqlite3.connect(path)) as connection:
            pragmas = ("journal_mode", "application_id", "user_version")
            settings = [connection.execute(f"PRAGMA {name}").fetchone() for name in pragmas]
            connection.execute(MASK_IDENTITY.format("ledger"))
            return path.stat().st_mode, settings, list(connection.iterdump())

    applied = create(f"sqlite:///{tmp_path}/real.db", "staging", lambda: NOW)
    monkeypatch.delattr(ledger_templates, "create")
    assert opening.create(f"sqlite:///{tmp_path}/copy.db", "staging", lambda: NOW) == applied
    assert contents(tmp_path / "copy.db") == contents(tmp_path / "real.db")


def test_copied_postgres_ledger_equals_a_real_one_and_replaces_no_table(postgres, database):
    def contents(url):
        with psycopg.connect(url) as connection, connection.transaction(force_rollback=True):
            connection.execute(MASK_IDENTITY.format("redrive.ledger"))
            tables = connection.execute("SELECT tablename FROM pg_tables WHERE schemaname = 'redrive'").fetchall()
            return {name: sorted(connection.execute(f"TABLE redrive.{name}")) for (name,) in tables}

    with psycopg.connect(database) as connection:
        connection.execute("CREATE TABLE orders (id integer)")
    applied = opening.create(database, "staging", lambda: NOW)
    with psycopg.connect(database) as connection:
        assert connection.execute("TABLE orders").fetchall() == []
    with empty_database(postgres) as copy:
        assert opening.create(copy, "staging", lambda: NOW) == applied
        assert contents(copy) == contents(database)
        with psycopg.connect(copy) as connection:
            # Only a copy has had its ledger row rewritten.
            assert connection.execute("SELECT ctid::text FROM redrive.ledger").fetchall() == [("(0,2)",)]
