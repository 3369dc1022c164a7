"""Hooks, and the fixtures that several folders use. Each fixture imports its own helpers, to keep start-up short."""

import gc
import logging
import os
import sys
import time
from collections.abc import Generator, Iterator
from contextlib import closing, nullcontext
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from tests.support.inherited_state import reset_inherited_state
from tests.support.ledger_kinds import LEDGERS
from tests.support.repairs import record_repairs, take_repairs

if TYPE_CHECKING:
    # Imported where a test asks for a server: the other tests need neither a driver nor a service.
    from tests.support.bench import Bench
    from tests.support.harness import Factory
    from tests.support.postgres_schemas import Schemas
    from tests.support.services.postgres import PostgresServer


reset_inherited_state()
os.environ["TZ"] = "UTC"  # sweeps of SQLite follow the host's zone
time.tzset()
# The tests start Python hundreds of times. Where bytecode is not kept, each start compiles everything anew.
sys.dont_write_bytecode = False
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
# Collect garbage less often. A worker's threshold is higher still, so tests can see a worker restore this one.
gc.set_threshold(9_000)

_running_tests: list[pytest.Item] = []


def pytest_configure(config: pytest.Config) -> None:
    """Chooses the place of temporary folders. Imports Hypothesis here, after its bytecode may be kept."""
    from hypothesis import settings
    from tests.support.services.process import fast_temp_dir

    pytest.register_assert_rewrite("tests.compatibility.upgrades")
    config.pluginmanager.import_plugin("tests.support.services.not_run")
    config.pluginmanager.import_plugin("tests.support.tiers")
    record_repairs(os.getpid())
    os.environ.setdefault("PYTEST_DEBUG_TEMPROOT", str(fast_temp_dir()))

    # How long an example takes says how busy the machine is, and nothing about the code.
    settings.register_profile("redrive", deadline=None)
    settings.load_profile("redrive")


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Collect without the garbage collector, which would scan the growing heap many times and free little."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.enable()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Start the longest file first, so that a parallel run does not end with one busy process."""
    items.sort(key=lambda case: not case.nodeid.startswith("tests/runtime/test_duties.py"))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Record the running test, so that its marks also apply to the shared fixtures that it sets up."""
    _running_tests.append(item)
    try:
        return (yield)
    finally:
        _running_tests.pop()


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """Show a failure of a parallel run at once, because its summary can be many minutes away."""
    if report.failed and hasattr(report, "node"):
        sys.stderr.write(f"\nFAILED {report.nodeid}\n{report.longreprtext}\n")


def pytest_collection_finish() -> None:
    """Freeze the collected tests once, instead of in each worker that a test starts.

    Workers leave a frozen heap alone, but detect it by counting its objects, which takes longer than most tests.
    """
    from redrive.runtime import runner

    runner.reduce_gc_frequency = nullcontext
    gc.collect()
    gc.freeze()


@pytest.fixture(scope="session", autouse=True)
def ledgers_from_templates() -> Iterator[None]:
    """Copy new ledgers from a template, except in tests marked ``real_migrations``."""
    from tests.support.ledger_templates import copied_ledgers

    with copied_ledgers(lambda: _running_tests and not _running_tests[-1].get_closest_marker("real_migrations")):
        yield


@pytest.fixture(autouse=True)
def logging_not_set_up() -> Iterator[None]:
    """The command line sets the ``redrive`` logger up for its process; here many commands, and fixtures, share one."""
    _reset_logger(logging.getLogger("redrive"))
    yield
    _reset_logger(logging.getLogger("redrive"))


@pytest.fixture(autouse=True)
def dead_letter_log_reset() -> None:
    """Reset the process-wide rate limit, which an earlier test may have exhausted."""
    from redrive.ledger.lifecycle.dead_letter_log import DEAD_LETTER_LOGGER

    DEAD_LETTER_LOGGER._since, DEAD_LETTER_LOGGER._count = -60.0, 0


@pytest.fixture(autouse=True)
def no_earlier_tenants() -> None:
    """Forget that an earlier test has run a tenant's job in this process."""
    from redrive.process import ownership

    ownership._has_tenants = False


@pytest.fixture(autouse=True)
def unconfigured_applications(request: pytest.FixtureRequest) -> Iterator[None]:
    """Make a test's own ``Redrive`` objects ignore the configuration that it writes for commands.

    They stand for an application in another directory. The manual's tests, and those marked ``configured``, read it.
    """
    from redrive.config.settings import Settings, use_settings

    is_configured = request.node.nodeid.startswith("tests/docs/") or request.node.get_closest_marker("configured")
    with nullcontext() if is_configured else use_settings(Settings()):
        yield


@pytest.fixture(autouse=True)
def default_hints() -> None:
    """Forget the command of a framework that an earlier test has set up."""
    from redrive.hints import set_default_program

    set_default_program("redrive")


@pytest.fixture(autouse=True)
def no_hidden_repairs(request: pytest.FixtureRequest) -> Iterator[None]:
    """Fail a test that needed the repair duty, unless it is marked ``repairs``."""
    yield
    messages = take_repairs()
    assert not messages or request.node.get_closest_marker("repairs"), f"a wake-up was lost: {messages}"


def _reset_logger(log: logging.Logger) -> None:
    log.setLevel(logging.NOTSET)
    log.propagate = True
    log.handlers.clear()


@pytest.fixture(scope="session")
def postgres() -> Iterator[PostgresServer]:
    """A private PostgreSQL for the whole run, with fsync off; started by the first test that asks for it.

    Tests share it: none may restart it, change its settings or end sessions other than their own.
    """
    from tests.support.services.postgres import PostgresServer
    from tests.support.services.process import fast_temp_dir

    folder = fast_temp_dir() / f"redrive-pg-{os.getpid()}-{os.urandom(3).hex()}"
    # Tests count page reads, which rise at random if an automatic ANALYZE's snapshot keeps dead index entries alive.
    settings = {"autovacuum_naptime": "20d"}
    with (
        PostgresServer.start(folder, durable=False, settings=settings) as server,
        pytest.MonkeyPatch.context() as patch,
    ):
        # Closing an application that ran a worker waits for its LISTEN thread's next poll.
        patch.setattr("redrive.ledger.postgres.listen._POLL_S", 0.03)
        yield server


@pytest.fixture
def database(postgres: PostgresServer) -> Iterator[str]:
    """The URL of an empty database of this test's own."""
    from tests.support.ledger_templates import empty_database

    with empty_database(postgres) as database_url:
        yield database_url


@pytest.fixture
def own_postgres() -> Iterator[PostgresServer]:
    """A durable PostgreSQL of this test's own, to restart, crash and configure at will."""
    from tests.support.services.postgres import PostgresServer

    with PostgresServer.start(shared_buffers="64MB") as server:
        yield server


@pytest.fixture(scope="session")
def redis_url() -> Iterator[str]:
    """The URL of a private Redis. Tests share it, so use unique key names."""
    from tests.support.services.brokers import RedisServer

    with RedisServer() as server:
        yield server.url


@pytest.fixture(scope="session")
def rabbitmq_url() -> Iterator[str]:
    """The URL of a private RabbitMQ. Tests share it, so use unique queue names."""
    from tests.support.services.brokers import RabbitServer

    with RabbitServer() as server:
        yield server.url


@pytest.fixture(scope="session")
def sqs_url() -> Iterator[str]:
    """The endpoint of a private SQS emulator. Replaces the AWS variables with this endpoint and dummy keys."""
    from tests.support.services.brokers import AWS_ENVIRONMENT, MotoServer

    with MotoServer() as server, pytest.MonkeyPatch.context() as patch:
        for name in [name for name in os.environ if name.startswith("AWS_")]:
            patch.delenv(name)
        for name, value in {**AWS_ENVIRONMENT, "AWS_ENDPOINT_URL": server.url}.items():
            patch.setenv(name, value)
        yield server.url


@pytest.fixture(params=["sqlite", "postgres"])
def url(request: pytest.FixtureRequest, tmp_path: Path) -> str:
    """The URL of an empty database of each kind, for a new ledger."""
    if request.param == "sqlite":
        return f"sqlite:///{tmp_path / 'ledger.db'}"
    database_url: str = request.getfixturevalue("database")
    return database_url


@pytest.fixture(scope="session")
def schemas(postgres: PostgresServer) -> Iterator[Schemas]:
    """Schemas of one database of PostgreSQL, each with a new ledger: the quick way to one."""
    from tests.support.postgres_schemas import Schemas
    from tests.support.postgres_sessions import reused_sessions

    name = postgres.create_database()
    url = postgres.url(name)
    with reused_sessions(url), closing(Schemas(postgres.url(name, notify="off"), "test", url)) as schema_pool:
        yield schema_pool
    postgres.drop_database(name)


@pytest.fixture(scope="session")
def postgres_ledger(schemas: Schemas) -> Factory:
    """PostgreSQL, without a pooler; a schema of one database for each test."""
    from tests.support.postgres_subject import factory

    return factory(schemas)


@pytest.fixture(scope="session")
def pooled_ledger(postgres: PostgresServer) -> Iterator[Factory]:
    """PostgreSQL by polling alone, through pgbouncer in transaction mode."""
    from tests.support.postgres_schemas import Schemas
    from tests.support.postgres_subject import factory
    from tests.support.services.pgbouncer import PgBouncer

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
    from tests.support.bench import Bench

    instance = Bench(ledger, tmp_path)
    yield instance
    instance.shut()


@pytest.fixture(params=["sqlite", "postgres"])
def saas(request, tmp_path, monkeypatch):
    """A multi-tenant application on each database, with a real receiver."""
    from tests.support.endpoints_rig import saas_rig

    is_postgres = request.param == "postgres"
    url = request.getfixturevalue("database") if is_postgres else f"sqlite:///{tmp_path}/saas.db"
    with saas_rig(url, monkeypatch) as rig:
        yield rig
