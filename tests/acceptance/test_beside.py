"""A ledger in an application's own SQLite file: beside its tables, and in its transactions."""

from __future__ import annotations

import contextlib
import sqlite3
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.acceptance.cli_rig import ok, run
from tests.acceptance.engine_support import drain
from tests.acceptance.postgres_callers import nothing

from redrive import Redrive
from redrive.errors import Conflict
from redrive.ledger import opening
from redrive.ledger.sqlite import migrate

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
    before = marks(shop)
    with Redrive(f"sqlite:///{shop}") as made:
        made.handler("job")(nothing)
        assert made.init()
        yield made
    assert marks(shop) == before


def query(path: Path, *statements: str) -> list[tuple[Any, ...]]:
    rows: list[tuple[Any, ...]] = []
    with contextlib.closing(sqlite3.connect(path)) as conn:
        for statement in ";".join(statements).split(";"):
            rows = conn.execute(statement).fetchall()
        conn.commit()
    return rows


def marks(path: Path) -> tuple[int, int]:
    return query(path, "PRAGMA application_id")[0][0], query(path, "PRAGMA user_version")[0][0]


@pytest.mark.promise("ledger-beside-tables")
def test_a_ledger_moves_in_beside_the_applications_tables(app: Redrive, shop: Path) -> None:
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


@pytest.mark.promise("ledger-beside-tables")
def test_the_application_goes_on_as_if_it_were_alone(app: Redrive, shop: Path) -> None:
    """Its marks, and what only it can read, are its own affair; in a file that redrive has made, too."""
    made = shop.with_name("made.db")
    with Redrive(f"sqlite:///{made}") as other:
        other.init()
    for path in (shop, made):
        version = query(path, "PRAGMA user_version")[0][0]
        with contextlib.closing(sqlite3.connect(path)) as conn:
            conn.create_collation("SHOP", lambda one, two: (one > two) - (one < two))
            conn.execute("CREATE TABLE customer (name TEXT COLLATE SHOP PRIMARY KEY)")
            conn.execute("INSERT INTO customer VALUES ('Ada')")
            conn.execute("PRAGMA user_version = 99")
            conn.commit()
        with Redrive(f"sqlite:///{path}") as again:
            again.handler("job")(nothing)
            assert again.init() == []
            assert again.enqueue("job", key=1).created
            assert again.operations.verify().ok
        assert query(path, "PRAGMA user_version") == [(99,)]
        query(path, f"PRAGMA user_version = {version}")


@pytest.mark.promise("ledger-beside-tables")
@pytest.mark.parametrize(
    ("statement", "named"),
    [
        ("CREATE TABLE event (id INTEGER)", "table 'event'"),
        ("CREATE TABLE Worker (id INTEGER)", "table 'Worker'"),
        ("CREATE VIEW policy AS SELECT * FROM orders", "view 'policy'"),
        ("CREATE INDEX pause_open ON orders (id)", "index 'pause_open'"),
        ("CREATE TABLE schema_migration (version TEXT)", "table 'schema_migration'"),
        ("CREATE TABLE clock (at TEXT); CREATE TABLE gate (name TEXT)", "table 'clock', table 'gate'"),
    ],
)
def test_a_name_that_both_want_is_named_and_nothing_is_changed(shop: Path, statement: str, named: str) -> None:
    query(shop, statement)
    before = shop.read_bytes()
    for attempt in (Redrive(f"sqlite:///{shop}").init, lambda: opening.script(f"sqlite:///{shop}", "development")):
        with pytest.raises(Conflict) as caught:
            attempt()
        assert str(caught.value).startswith(f"ledger {shop}: ")
        assert named in str(caught.value)
        assert "nothing was changed" in str(caught.value.hint)
    assert shop.read_bytes() == before
    assert [path.name for path in shop.parent.iterdir()] == ["shop.db"]


@pytest.mark.promise("ledger-beside-tables")
def test_a_later_step_that_needs_a_name_is_checked_too(shop: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    known = migrate.migrations()
    monkeypatch.setattr(migrate.rules, "load", lambda package: known[:2])
    with Redrive(f"sqlite:///{shop}") as app:
        app.init()
        query(shop, "CREATE TABLE gate (id INTEGER)")
        monkeypatch.setattr(migrate.rules, "load", lambda package: known)
        with pytest.raises(Conflict, match="table 'gate'"):
            app.init()
        query(shop, "DROP TABLE gate")
        assert len(app.init()) == len(known) - 2


def test_the_printed_sql_does_the_same_beside_other_tables(shop: Path) -> None:
    text = opening.script(f"sqlite:///{shop}", "development")
    with contextlib.closing(sqlite3.connect(shop)) as conn:
        conn.executescript(text)
    assert marks(shop) == (0, 0)
    with Redrive(f"sqlite:///{shop}") as app:
        assert app.init() == []
        assert app.operations.verify().ok


def test_only_init_adds_a_ledger(shop: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("REDRIVE_LEDGER", f"sqlite:///{shop}")
    monkeypatch.chdir(shop.parent)
    for command in ("status", "migrate"):
        refused = run(command)
        assert refused.code == 1
        assert "without a ledger" in refused.err
        assert "redrive init" in refused.err
    ok("init", "-q")
    assert ok("status").code == 0
    assert query(shop, "SELECT count(*) FROM orders") == [(1,)]
