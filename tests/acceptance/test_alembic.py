"""Alembic's autogenerate in a database that an application shares with redrive."""

from __future__ import annotations

import contextlib
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from tests.acceptance.cli_rig import environment, ok
from tests.acceptance.pages import ROOT

from redrive import ConfigError, Redrive
from redrive.cleanup.tables import SWEEP
from redrive.contrib.alembic import ignore_redrive_tables
from redrive.receiver import Inbox


@contextlib.contextmanager
def shared_database(url: str, options: str = "") -> Iterator[sa.Connection]:
    with Redrive(url + options) as app:
        app.init()
    engine = sa.create_engine(url.replace("postgresql://", "postgresql+psycopg://"), poolclass=sa.NullPool)
    with engine.connect() as connection:
        yield connection


def models(*names: str) -> sa.MetaData:
    metadata = sa.MetaData()
    for name in names:
        sa.Table(name, metadata, sa.Column("id", sa.Integer, primary_key=True))
    return metadata


def proposals(connection: sa.Connection, metadata: sa.MetaData) -> list[tuple[str, Any]]:
    options = {"include_schemas": True, "include_name": ignore_redrive_tables(connection, metadata)}
    changes = compare_metadata(MigrationContext.configure(connection, opts=options), metadata)
    return sorted((change[0], change[1].name) for change in changes)


def test_only_the_applications_tables_are_migrated(url: str) -> None:
    with shared_database(url) as connection:
        SWEEP.metadata.create_all(connection)
        models("obsolete").create_all(connection)
        Inbox().table.create(connection)
        metadata = models("customer")
        expected = [("add_table", "customer"), ("remove_table", "obsolete")]
        assert proposals(connection, metadata) == expected
        Inbox(metadata=metadata)
        assert proposals(connection, metadata) == expected


def test_application_can_reuse_a_ledger_tables_name_in_another_schema(database: str) -> None:
    with shared_database(database) as connection:
        models("event", "policy").create_all(connection)
        assert proposals(connection, models("event")) == [("remove_table", "policy")]


def test_ledger_in_the_default_schema_is_hidden(database: str) -> None:
    with shared_database(database, "?schema=public") as connection:
        models("obsolete").create_all(connection)
        assert proposals(connection, models()) == [("remove_table", "obsolete")]


def test_model_named_like_a_ledger_table_and_a_newer_ledger_stop_autogenerate(tmp_path: Path) -> None:
    with shared_database(f"sqlite:///{tmp_path}/shop.db") as connection:
        ignore_redrive_tables(connection, None)
        assert not connection.in_transaction()  # otherwise Alembic would not commit its migrations
        with pytest.raises(ConfigError, match="event"):
            proposals(connection, models("event"))
        connection.execute(sa.text("INSERT INTO schema_migration VALUES (9999, 'future', '', 0, 0)"))
        with pytest.raises(ConfigError, match="newer"):
            proposals(connection, models())


def test_check_warns_when_alembic_manages_a_sqlite_ledgers_file(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path}/shop.db"

    def states() -> list[str]:
        checks = ok("check", "-o", "json", env={"REDRIVE_LEDGER": url}).json["checks"]
        return [finding["state"] for finding in checks if finding["check"] == "alembic"]

    with shared_database(url) as connection:
        assert states() == []
        models("alembic_version").create_all(connection)
        connection.commit()
    assert states() == ["warning"]


@pytest.mark.full
def test_example_migrates_the_shop_and_keeps_the_ledger(tmp_path: Path) -> None:
    shutil.copy(ROOT / "examples/fastapi/shop.py", tmp_path)

    def alembic(*arguments: str) -> None:
        command = [sys.executable, "-m", "alembic", *arguments]
        subprocess.run(command, cwd=tmp_path, env=environment(), check=True, timeout=120)

    url = f"sqlite:///{tmp_path}/shop.db"
    with shared_database(url) as connection:
        before = set(sa.inspect(connection).get_table_names())
        alembic("init", "migrations")
        shutil.copy(ROOT / "examples/fastapi/alembic_env.py", tmp_path / "migrations/env.py")
        alembic("revision", "--autogenerate")
        alembic("upgrade", "head")
        alembic("check")
        assert set(sa.inspect(connection).get_table_names()) == before | {"customer", "alembic_version"}
