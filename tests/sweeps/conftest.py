"""Databases to sweep."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.cleanup_rig import shop as shop
from tests.support.managed_database import ManagedDatabase, managed_database
from tests.support.services.postgres import PostgresServer
from tests.support.swept_support import Swept


@pytest.fixture
def swept_postgres(database: str, tmp_path: Path) -> Iterator[Swept]:
    """A database on PostgreSQL that has nothing yet, to be swept."""
    instance = Swept.at(database, tmp_path)
    yield instance
    instance.engine.dispose()


@pytest.fixture(params=["sqlite", "postgres"])
def swept(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Swept]:
    """One of each kind."""
    if request.param == "postgres":
        yield request.getfixturevalue("swept_postgres")
        return
    instance = Swept.at(f"sqlite:///{tmp_path}/shop.db", tmp_path)
    yield instance
    instance.engine.dispose()


@pytest.fixture
def managed(postgres: PostgresServer) -> Iterator[ManagedDatabase]:
    """An empty database whose owner is no superuser."""
    with managed_database(postgres) as database:
        yield database


@pytest.fixture
def swept_managed(managed: ManagedDatabase, tmp_path: Path) -> Iterator[Swept]:
    """The database ``managed``, to be swept by its owner."""
    instance = Swept.at(managed.url(), tmp_path)
    yield instance
    instance.engine.dispose()
