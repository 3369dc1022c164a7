"""A ledger in an application's own SQLite file: beside its tables, and in its transactions."""

import contextlib
import sqlite3
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support import stored
from tests.support.cli_rig import ok, run
from tests.support.engine_support import drain
from tests.support.postgres_callers import noop_handler

from redrive import Redrive
from redrive.errors import Conflict
from redrive.ledger import opening

SHOP = """
CREATE TABLE orders (id INTEGER PRIMARY KEY, total REAL NOT NULL CHECK (total >= 0));
CREATE INDEX orders_by_total ON orders (total);
INSERT INTO orders VALUES (1, 9.5);
"""


@pytest.fixture
def shop(tmp_path: Path) -> Path:
    """A shop's file, as it has been for years."""
    path = tmp_path / "shop.db"
    with contextlib.closing(sqlite3.connect(path)) as conn:
        conn.executescript(SHOP)
    return path


@pytest.fixture(params=["", "PRAGMA user_version = 7", "PRAGMA application_id = 42; PRAGMA user_version = 3"])
def app(request: pytest.FixtureRequest, shop: Path) -> Iterator[Redrive]:
    query(shop, request.param)
    before = header_pragmas(shop)
    with Redrive(f"sqlite:///{shop}") as application:
        application.handler("job")(noop_handler)
        assert application.init()
        yield application
    assert header_pragmas(shop) == before


def query(path: Path, *statements: str) -> list[tuple[Any, ...]]:
    rows: list[tuple[Any, ...]] = []
    with contextlib.closing(sqlite3.connect(path)) as conn:
        for statement in ";".join(statements).split(";"):
            rows = conn.execute(statement).fetchall()
        conn.commit()
    return rows


def header_pragmas(path: Path) -> tuple[int, int]:
    return query(path, "PRAGMA application_id")[0][0], query(path, "PRAGMA user_version")[0][0]


@pytest.mark.slow
@pytest.mark.promise("ledger-beside-tables")
def test_ledger_shares_a_file_and_transactions_with_application_tables(app: Redrive, shop: Path) -> None:
    assert app.init() == []
    with contextlib.closing(sqlite3.connect(shop)) as conn:
        for total, end in ((1, conn.rollback), (2, conn.commit)):
            conn.execute("INSERT INTO orders (total) VALUES (?)", (total,))
            assert app.enqueue("job", {"total": total}, key="order", connection=conn).created
            end()
    assert query(shop, "SELECT total FROM orders ORDER BY id") == [(9.5,), (2,)]
    drain(app)
    assert app.operations.status().dispositions["delivered"].count == 1
    assert app.operations.verify().ok


@pytest.mark.slow
@pytest.mark.promise("ledger-beside-tables")
def test_application_collations_and_user_version_are_left_alone(app: Redrive, shop: Path) -> None:
    """Its marks, and what only it can read, are its own affair; in a file that redrive has made, too."""
    new_file = shop.with_name("made.db")
    with Redrive(f"sqlite:///{new_file}") as new_app:
        new_app.init()
    for path in (shop, new_file):
        version = query(path, "PRAGMA user_version")[0][0]
        with contextlib.closing(sqlite3.connect(path)) as conn:
            conn.create_collation("SHOP", lambda left, right: (left > right) - (left < right))
            conn.execute("CREATE TABLE customer (name TEXT COLLATE SHOP PRIMARY KEY)")
            conn.execute("INSERT INTO customer VALUES ('Ada')")
            conn.execute("PRAGMA user_version = 99")
            conn.commit()
        with Redrive(f"sqlite:///{path}") as reopened:
            reopened.handler("job")(noop_handler)
            assert reopened.init() == []
            assert reopened.enqueue("job", key=1).created
            assert reopened.operations.verify().ok
        assert query(path, "PRAGMA user_version") == [(99,)]
        query(path, f"PRAGMA user_version = {version}")


@pytest.mark.real_migrations
@pytest.mark.promise("ledger-beside-tables")
@pytest.mark.parametrize(
    ("statement", "expected_name"),
    [
        ("CREATE TABLE event (id INTEGER)", "table 'event'"),
        ("CREATE TABLE Worker (id INTEGER)", "table 'Worker'"),
        ("CREATE VIEW policy AS SELECT * FROM orders", "view 'policy'"),
        ("CREATE INDEX pause_open ON orders (id)", "index 'pause_open'"),
        ("CREATE TABLE schema_migration (version TEXT)", "table 'schema_migration'"),
        ("CREATE TABLE clock (at TEXT); CREATE TABLE gate (name TEXT)", "table 'clock', table 'gate'"),
    ],
)
def test_name_collision_is_reported_and_changes_nothing(shop: Path, statement: str, expected_name: str) -> None:
    query(shop, statement)
    before = shop.read_bytes()
    for attempt in (
        Redrive(f"sqlite:///{shop}").init,
        lambda: opening.migration_script(f"sqlite:///{shop}", "development"),
    ):
        with pytest.raises(Conflict) as caught:
            attempt()
        assert str(caught.value).startswith(f"ledger {shop}: ")
        assert expected_name in str(caught.value)
        assert "nothing was changed" in str(caught.value.hint)
    assert shop.read_bytes() == before
    assert [path.name for path in shop.parent.iterdir()] == ["shop.db"]


@pytest.mark.real_migrations
@pytest.mark.promise("ledger-beside-tables")
def test_upgrade_fails_if_a_new_ledger_table_has_the_name_of_an_application_table(tmp_path: Path) -> None:
    shop = tmp_path / "shop.db"
    stored.load("0.1.0", f"sqlite:///{shop}")
    query(shop, "CREATE TABLE gate (id INTEGER)")
    with Redrive(f"sqlite:///{shop}") as app:
        with pytest.raises(Conflict, match="table 'gate'"):
            app.init()
        query(shop, "DROP TABLE gate")
        assert app.init()


@pytest.mark.real_migrations
def test_printed_migration_sql_works_in_a_sqlite_file_with_application_tables(shop: Path) -> None:
    text = opening.migration_script(f"sqlite:///{shop}", "development")
    with contextlib.closing(sqlite3.connect(shop)) as conn:
        conn.executescript(text)
    assert header_pragmas(shop) == (0, 0)
    with Redrive(f"sqlite:///{shop}") as app:
        assert app.init() == []
        assert app.operations.verify().ok


@pytest.mark.slow
@pytest.mark.real_migrations
def test_only_the_init_command_creates_ledger_tables_in_an_application_database(
    shop: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("REDRIVE_LEDGER", f"sqlite:///{shop}")
    monkeypatch.chdir(shop.parent)
    for command in ("status", "ledger migrate"):
        refused = run(*command.split())
        assert refused.code == 1
        assert "without a ledger" in refused.err
        assert "redrive init" in refused.err
    ok("init", "-q")
    assert ok("status").code == 0
    assert query(shop, "SELECT count(*) FROM orders") == [(1,)]
