"""Helpers for tests of sweep archives and ``after_delete``."""

import re
import secrets
import sqlite3
import threading
from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import closing, contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path

import psycopg
import pytest
import sqlalchemy as sa
from tests.support.copies import make_original
from tests.support.ledger_templates import empty_database
from tests.support.swept_support import HOLDS, POLICY, Swept

from redrive import Redrive
from redrive.sweeps.checks.check import check_policy
from redrive.sweeps.setup.installation import plan_install

AT = datetime(2026, 8, 21, 2, tzinfo=UTC)
ARCHIVED = {**POLICY, "holds": HOLDS, "archive": "30d", "permanent_tenants": True}


def add_notes(swept: Swept, *ids: int, tenant: str = "acme") -> None:
    swept.do(*(f"INSERT INTO note (id, tenant, at) VALUES ({note}, '{tenant}', '2020-01-01')" for note in ids))


def add_lines(swept: Swept, *notes: int, columns: str = "") -> None:
    """Create a cascading child table, with line 10 * n for note n."""
    swept.do(
        f"CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note (id) ON DELETE CASCADE{columns})",
        "CREATE INDEX line_note ON line (note)",
        *(f"INSERT INTO line (id, note) VALUES ({10 * note}, {note})" for note in notes),
    )


def run_sweep(app: Redrive, policy: str = "notes") -> str:
    sweep = app.sweeps.run(policy, AT).id
    app.run(burst=True)
    assert app.sweeps.show(sweep).ended_at is not None
    return sweep


def end_undo_period(swept: Swept) -> None:
    """Make every archive and outbox entry due."""
    swept.do(
        "UPDATE redrive_archive SET expires_at = 1, erase_at = 1 WHERE erase_at IS NOT NULL",
        "UPDATE redrive_outbox SET due_at = 1",
    )


def errors_after_installing(app: Redrive, names: Collection[str]) -> list[str]:
    """Return the errors that some policies of one database would have after ``sweep install``, and change nothing."""
    policies = [app.sweeps.policy(name) for name in names]
    with app.cleanup_policies._target(policies[0].name).dry_run_transaction() as db:
        plan_install(db, policies).apply(db)
        return [finding.what for policy in policies for finding in check_policy(db, policy) if finding.stops]


def upkeep(app: Redrive) -> None:
    app.cleanup_policies.upkeep(threading.Event())


def expire(swept: Swept, app: Redrive, sweep: str) -> list[str]:
    """End the undo period, and return the tenants whose records of one sweep remain."""
    end_undo_period(swept)
    upkeep(app)
    with swept.engine.begin() as db:
        query = f"SELECT tenant FROM redrive_archive WHERE records > 0 AND sweep = '{sweep}' ORDER BY tenant"
        return list(db.exec_driver_sql(query).scalars())


@contextmanager
def role_url(swept: Swept, *privileges: str) -> Iterator[str]:
    """Yield the URL of a new PostgreSQL role, which can use redrive's schema."""
    role = f"role_{secrets.token_hex(4)}"
    grants = (f"GRANT {privilege} TO {role}" for privilege in ("USAGE ON SCHEMA redrive_cleanup", *privileges))
    swept.do(f"CREATE ROLE {role} LOGIN", *grants)
    try:
        yield swept.url.replace("postgres@", f"{role}@")
    finally:
        swept.do(f"DROP OWNED BY {role}", f"DROP ROLE {role}")


def tables_showing(url: str, text: str) -> list[str]:
    """Return redrive's PostgreSQL tables and views in which a role can find a text."""
    with psycopg.connect(url, autocommit=True) as db:
        tables = db.execute("SELECT table_name FROM information_schema.tables WHERE table_schema = 'redrive_cleanup'")
        query = "SELECT 1 FROM redrive_cleanup.{} AS t WHERE strpos(CAST(t AS text), %s) > 0"
        showing = []
        for (table,) in tables:
            with suppress(psycopg.errors.InsufficientPrivilege):
                showing += [table] if db.execute(query.format(table), [text]).rowcount else []
        return sorted(showing)


def contents(swept: Swept) -> dict[str, Counter[str]]:
    """Return the exact rows of the application's tables."""
    with swept.engine.begin() as db:
        tables = [name for name in sa.inspect(db).get_table_names() if not name.startswith("redrive_")]
        query = 'SELECT * FROM "{}"' if db.dialect.name == "sqlite" else 'SELECT CAST(t AS text) FROM "{}" t'
        return {table: Counter(map(repr, db.exec_driver_sql(query.format(table)))) for table in tables}


def stored_rows(swept: Swept) -> list[str]:
    """Return the text of each archived row, with SQLite's hexadecimal column names decoded."""
    with swept.engine.begin() as db:
        table = "redrive_archive_row" if db.dialect.name == "sqlite" else "redrive_archive_row_data"
        rows = map(repr, db.exec_driver_sql(f"SELECT * FROM {table}"))
        return [re.sub(r'"((?:[0-9A-F]{2})+)":', lambda name: bytes.fromhex(name[1]).decode(), row) for row in rows]


def blocked(app: Redrive, code: str, tenant: str | None = None) -> list[int]:
    """Return the deliveries behind each blocker with a code, or else the number in its summary."""
    blockers = [blocker for blocker in app.insight.health(tenant=tenant).blockers if blocker.code == code]
    return [blocker.waiting.count or int(re.findall(r"\d+", blocker.summary)[0]) for blocker in blockers]


def copy_file(url: str, path: Path) -> str:
    """Copy a SQLite database. A ledger in it cannot tell that it is a copy, as in a disk snapshot."""
    with closing(sqlite3.connect(url.removeprefix("sqlite:///"))) as source, closing(sqlite3.connect(path)) as copy:
        source.backup(copy)
        has_ledger = copy.execute("SELECT 1 FROM sqlite_schema WHERE name = 'ledger'").fetchall()
    return make_original(f"sqlite:///{path}") if has_ledger else f"sqlite:///{path}"


@contextmanager
def copied_database(swept: Swept, request: pytest.FixtureRequest, folder: Path) -> Iterator[Swept]:
    """Yield a physical copy of the swept database, with the same ledger."""
    if not swept.url.startswith("postgres"):
        url = copy_file(swept.url, folder / "moved.db")
        copy = Swept.at(url, folder)
        yield copy
        copy.engine.dispose()
        return
    swept.engine.dispose()
    with empty_database(request.getfixturevalue("postgres")) as url:
        server, _, name = url.rpartition("/")
        with psycopg.connect(f"{server}/postgres", autocommit=True) as admin:
            admin.execute(f"DROP DATABASE {name}")
            admin.execute(f"CREATE DATABASE {name} TEMPLATE {swept.url.rpartition('/')[2]}")
        copy = Swept.at(url, folder)
        yield copy
        copy.engine.dispose()
