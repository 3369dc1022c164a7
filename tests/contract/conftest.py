"""Every ledger there is, and a bench at each of them."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from tests.contract.bench import Bench
from tests.contract.harness import Factory
from tests.contract.sqlite_subject import open_sqlite

if TYPE_CHECKING:
    from tests.contract.postgres_schemas import Schemas
    from tests.contract.swept_support import Swept
    from tests.services.postgres import PostgresServer

LEDGERS: dict[str, Callable[[pytest.FixtureRequest], Factory]] = {
    "sqlite": lambda request: open_sqlite,
    "postgres": lambda request: request.getfixturevalue("postgres_ledger"),
    "pgbouncer": lambda request: request.getfixturevalue("pooled_ledger"),
}
"""Another ledger that must pass the conformance suite is one more entry."""


@pytest.fixture(scope="session")
def schemas(postgres: PostgresServer) -> Iterator[Schemas]:
    """Schemas of one database of PostgreSQL, each with a new ledger: the quick way to one."""
    from tests.contract.postgres_schemas import Schemas
    from tests.contract.postgres_sessions import reused_sessions

    name = postgres.create_database()
    url = postgres.url(name)
    with reused_sessions(url), closing(Schemas(postgres.url(name, notify="off"), "test", url)) as schema_pool:
        yield schema_pool
    postgres.drop_database(name)


@pytest.fixture(scope="session")
def postgres_ledger(schemas: Schemas) -> Factory:
    """PostgreSQL, without a pooler; a schema of one database for each test."""
    from tests.contract.postgres_subject import factory

    return factory(schemas)


@pytest.fixture(scope="session")
def pooled_ledger(postgres: PostgresServer) -> Iterator[Factory]:
    """PostgreSQL by polling alone, through pgbouncer in transaction mode."""
    from tests.contract.postgres_schemas import Schemas
    from tests.contract.postgres_subject import factory
    from tests.services.pgbouncer import PgBouncer

    name = postgres.create_database()
    with PgBouncer.start(postgres) as pooler:
        url = pooler.url(name, pooled="on", notify="off")
        with closing(Schemas(url, "test", postgres.url(name))) as schema_pool:
            yield factory(schema_pool)
    postgres.drop_database(name)


@pytest.fixture(params=sorted(LEDGERS))
def ledger(request: pytest.FixtureRequest) -> Factory:
    """A ledger's factory."""
    return LEDGERS[request.param](request)


@pytest.fixture(scope="module", params=sorted(LEDGERS))
def shared_ledger(request: pytest.FixtureRequest) -> Factory:
    """As ``ledger``, for what the tests of a file share."""
    return LEDGERS[request.param](request)


@pytest.fixture
def bench(ledger: Factory, tmp_path: Path) -> Iterator[Bench]:
    """A process at a new, empty ledger whose time only the test moves."""
    instance = Bench(ledger, tmp_path)
    yield instance
    instance.shut()


@pytest.fixture
def swept_postgres(database: str, tmp_path: Path) -> Iterator[Swept]:
    """A database on PostgreSQL that has nothing yet, to be swept."""
    from tests.contract.swept_support import Swept

    instance = Swept.at(database, tmp_path)
    yield instance
    instance.engine.dispose()


@pytest.fixture(params=["sqlite", "postgres"])
def swept(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Swept]:
    """One of each kind."""
    from tests.contract.swept_support import Swept

    if request.param == "postgres":
        yield request.getfixturevalue("swept_postgres")
        return
    instance = Swept.at(f"sqlite:///{tmp_path}/shop.db", tmp_path)
    yield instance
    instance.engine.dispose()
