"""Gives a sandbox's jobs SQLAlchemy connections that see the test's rows and work on the jobs' event loop."""

import asyncio
import contextlib
import gc
import itertools
import re
import warnings
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from concurrent.futures import Future
from typing import Any, Final, cast
from unittest.mock import patch

from sqlalchemy import Connection, Engine, Pool, QueuePool, event
from sqlalchemy.pool import SingletonThreadPool
from sqlalchemy.util import greenlet_spawn

from redrive.errors import ConfigError
from redrive.process.running_job import running_job
from redrive.process.shared_loop import run_in_shared_loop
from redrive.testing import open_connections as tracked
from redrive.testing.serial_jobs import one_job_at_a_time
lazy from redrive.app import Redrive
lazy from redrive.runtime.internals import AppInternals

_READ: Final = re.compile(r"\s*(SELECT|SHOW|PRAGMA)\b", re.IGNORECASE)
_BEGIN: Final = re.compile(r"\s*BEGIN\b", re.IGNORECASE)
_IN_MEMORY: Final = (None, "", ":memory:")
_savepoint_numbers: Final = itertools.count(1)


@contextlib.asynccontextmanager
async def prepared(app: Redrive) -> AsyncIterator[None]:
    """Prepare the application's engines for a worker on the running event loop, during the block."""
    loop = asyncio.get_running_loop()
    if _required_loop() not in (None, loop):
        raise ConfigError(
            "jobs cannot use the test's asyncpg connection, because it belongs to another event loop",
            hint="await sandbox.drain_async() on the loop that opened the connection, or call drain() from sync code",
        )
    lenders = [_ConnectionLender(connection) for connection in tracked.outer_connections()]
    loop_pools: dict[Pool, Pool] = {}
    original_connect, original_raw_connection = Engine.connect, Engine.raw_connection

    def connect(engine: Engine) -> Connection:
        if running_job():
            if lender := next((lender for lender in lenders if lender.serves(engine)), None):
                return lender.lend(engine)
            mismatches.update(filter(None, (lender.describe_mismatch(engine) for lender in lenders)))
        return original_connect(engine)

    def raw_connection(engine: Engine) -> Any:
        # An async pool's connections work only on the loop that opened them, which may be a TestClient's.
        if not (engine.dialect.is_async and isinstance(engine.pool, QueuePool) and asyncio.get_running_loop() is loop):
            return original_raw_connection(engine)
        if engine.pool not in loop_pools:
            loop_pools[engine.pool] = engine.pool.recreate()
        return loop_pools[engine.pool].connect()

    with (
        _deferred_warnings() as mismatches,
        _taking_turns(app),
        patch.multiple(Engine, connect=connect, raw_connection=raw_connection),
    ):
        try:
            yield
        finally:
            for lender in lenders:
                await lender.reclaim()
            for pool in loop_pools.values():
                await greenlet_spawn(pool.dispose)


@contextlib.contextmanager
def _deferred_warnings() -> Iterator[set[str]]:
    """Issue the collected warnings after the block. Inside a job, one that is an error would only cause a retry."""
    messages: set[str] = set()
    yield messages
    for message in sorted(messages):
        warnings.warn(message, RuntimeWarning, stacklevel=1)


def block_on(work: Coroutine[Any, Any, Any]) -> Any:
    """Run a coroutine on the shared event loop, unless the test's connection needs its own."""
    if (loop := _required_loop()) is None:
        return run_in_shared_loop(work)
    if loop.is_running():  # in a TestClient's thread
        return asyncio.run_coroutine_threadsafe(work, loop).result()
    return loop.run_until_complete(work)


def _required_loop() -> asyncio.AbstractEventLoop | None:
    """Return the event loop of the test's outer transaction, if its driver works on no other."""
    for connection in tracked.outer_connections():
        if connection.dialect.driver == "asyncpg" and not (loop := tracked.driver_of(connection)._loop).is_closed():
            return cast("asyncio.AbstractEventLoop", loop)
    return None


@contextlib.contextmanager
def _taking_turns(app: Redrive) -> Iterator[None]:
    """Run one job at a time during the block, if jobs could share a connection."""
    with contextlib.ExitStack() as stack:
        if shared := _shared_resources(app):
            stack.enter_context(one_job_at_a_time(app))
        if any(isinstance(resource, SingletonThreadPool) for resource in shared):
            for job in AppInternals(app).job_handlers.values():
                stack.enter_context(patch.object(job, "threads", _CurrentThread))
        yield


def _shared_resources(app: Redrive) -> list[Pool | Connection]:
    """Return the connections and pools through which jobs could share one connection."""

    def find() -> list[Pool | Connection]:
        return [*tracked.fixture_connections(), *tracked.single_connection_pools()]

    expected = {*tracked.outer_connections(), getattr(app._bound_engine, "pool", None)}
    if not expected.issuperset(find()):
        gc.collect()  # an earlier test's garbage must not decide how this test's jobs run
    return find()


class _CurrentThread:
    """Runs sync jobs in the test's thread, the only one that can see a ``sqlite://`` engine's database."""

    def submit(self, work: Callable[[], Any]) -> Future[Any]:
        future: Future[Any] = Future()
        loop = asyncio.get_running_loop()
        asyncio._set_running_loop(None)  # sync code may start a loop of its own
        try:
            future.set_result(work())
        finally:
            asyncio._set_running_loop(loop)
        return future

    def start(self, work: Callable[[], Any]) -> asyncio.Future[Any]:
        return asyncio.wrap_future(self.submit(work))


class _LentConnection(Connection):
    """A job's connection, whose transactions are savepoints in the test's outer transaction."""

    is_lent = True

    def execution_options(self, **options: Any) -> Connection:
        options.pop("isolation_level", None)  # it cannot change inside the outer transaction
        return super().execution_options(**options)


class _ConnectionLender:
    """Lends the test's connection to jobs that connect to its database."""

    def __init__(self, outer: Connection) -> None:
        self._outer = outer
        self._lent: list[Connection] = []
        self._savepoints: list[_SavepointDriver] = []

    def serves(self, engine: Engine) -> bool:
        own = self._outer.engine
        return engine.pool is own.pool or (engine.url == own.url and own.url.database not in _IN_MEMORY)

    def describe_mismatch(self, engine: Engine) -> str | None:
        """Return a warning if an engine that this lender does not serve names the test's database."""
        own = self._outer.engine
        if (engine.name, engine.url.database) != (own.name, own.url.database) or own.url.database in _IN_MEMORY:
            return None
        difference = "URL" if engine.driver == own.driver else f"driver ({engine.driver}, not {own.driver})"
        return (
            f"a job connected to {own.url.database} outside the test's transaction, because its engine has another "
            f"{difference}: it cannot see the test's rows, and its own rows are not rolled back; "
            "open the fixture's connection with the job's engine, or commit and delete the test's rows"
        )

    def lend(self, engine: Engine) -> Connection:
        driver = _SavepointDriver(self._outer, self._savepoints)
        connection = _LentConnection(engine, cast("Any", driver))
        event.listen(connection, "before_cursor_execute", driver.before_statement, retval=True)
        self._lent.append(connection)
        return connection

    async def reclaim(self) -> None:
        """Close the sessions and connections that jobs have left open, such as a thread's scoped session."""
        if self._outer.dialect.is_async:
            await greenlet_spawn(self._close_lent)
        else:
            self._close_lent()

    def _close_lent(self) -> None:
        for transaction in tracked.session_transactions():
            if any(connection in self._lent for connection in tracked.connections_of(transaction)):
                transaction.session.close()
        for connection in self._lent:
            connection.close()


class _SavepointDriver:
    """Stands in for a pooled driver connection. ``stack`` lists those that have a savepoint open, outermost first."""

    def __init__(self, outer: Connection, stack: list[_SavepointDriver]) -> None:
        self._outer = outer
        self._stack = stack
        self._name = f"redrive_job_{next(_savepoint_numbers)}"
        self._has_written = False

    def __getattr__(self, name: str) -> Any:
        return getattr(self._outer.connection, name)

    def before_statement(self, connection: Any, cursor: Any, statement: str, parameters: Any, *_: Any) -> Any:
        is_sqlite = self._outer.dialect.name == "sqlite"
        if is_sqlite and _BEGIN.match(statement):  # from SQLAlchemy's recipe for savepoints on SQLite
            return "", parameters
        if self not in self._stack:
            if is_sqlite and not tracked.driver_of(self._outer).in_transaction:
                self._outer.exec_driver_sql("BEGIN")  # or releasing the savepoint would commit
            self._outer.exec_driver_sql(f"SAVEPOINT {self._name}")
            self._stack.append(self)
            self._has_written = False
        self._has_written |= not _READ.match(statement)
        return statement, parameters

    def commit(self) -> None:
        if self in self._stack:
            self._release()
            if self._stack and not self._stack[-1]._has_written:
                self._stack[-1].commit()  # or closing that reader would undo this commit

    def rollback(self) -> None:
        if self in self._stack:
            self._outer.exec_driver_sql(f"ROLLBACK TO SAVEPOINT {self._name}")
            self._release()

    def close(self, **_: object) -> None:
        self.rollback()

    _close_special = close

    def _release(self) -> None:
        self._outer.exec_driver_sql(f"RELEASE SAVEPOINT {self._name}")
        del self._stack[self._stack.index(self) :]
