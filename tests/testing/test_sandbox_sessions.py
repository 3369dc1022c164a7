"""A sandbox beside the SQLAlchemy fixtures that applications already have."""

import asyncio
import contextlib
import sqlite3

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from redrive import Context, JobSpec, Redrive
from redrive.errors import ConfigError, InvalidInput
from redrive.testing import Sandbox

pytestmark = pytest.mark.slow

CREATE = sa.text("CREATE TABLE note (name text)")
INSERT = sa.text("INSERT INTO note VALUES (:name)")
COPY = sa.text("INSERT INTO note SELECT name || ' copy' FROM note WHERE name = :name")
NAMES = sa.text("SELECT name FROM note ORDER BY name")


class Notes:
    """An application whose jobs copy a row through its own engine."""

    def __init__(self, engine):
        self.engine, self.jobs, self.ran = engine, Redrive("sqlite:////missing/redrive.db"), []
        self.jobs.handler("copy")(self.copy_async if engine.dialect.is_async else self.copy)

    def copy(self, ctx, name):
        self.ran.append(name)
        with Session(self.engine) as session:
            session.execute(INSERT, {"name": "undone"})
            session.rollback()
            session.execute(COPY, {"name": name})
            session.commit()

    async def copy_async(self, ctx, name):
        self.ran.append(name)
        async with self.engine.begin() as connection:
            await connection.execute(COPY, {"name": name})

    def add(self, session, name):
        session.execute(INSERT, {"name": name})
        return self.jobs.enqueue("copy", name, connection=session)

    async def add_async(self, session, name):
        await session.execute(INSERT, {"name": name})
        await self.jobs.enqueue_async("copy", name, connection=session)


@pytest.fixture
def url(request, tmp_path):
    kind = getattr(request, "param", "postgres")
    if kind == "postgres":
        return request.getfixturevalue("database")
    return {"memory": "sqlite://", "file": f"sqlite:///{tmp_path}/notes.db"}[kind]


@pytest.fixture
def notes(url):
    engine = sa.create_engine(url.replace("postgresql:", "postgresql+psycopg:"))
    if engine.dialect.name == "sqlite":  # SQLAlchemy's recipe for savepoints
        sa.event.listen(engine, "connect", lambda driver, _: setattr(driver, "isolation_level", None))
        sa.event.listen(engine, "begin", lambda connection: connection.exec_driver_sql("BEGIN"))
    with engine.begin() as connection:
        connection.execute(CREATE)
    yield Notes(engine)
    engine.dispose()


def async_notes(url):
    url = url.partition("?")[0].replace("postgresql:", "postgresql+asyncpg:").replace("sqlite:", "sqlite+aiosqlite:")
    return Notes(create_async_engine(url))


@contextlib.contextmanager
def rolled_back(engine, mode="create_savepoint"):
    with engine.connect() as connection:
        connection.begin()
        with Session(connection, join_transaction_mode=mode) as session:
            yield session


@pytest.mark.parametrize(
    ("url", "mode", "in_database", "session_first"),
    [
        ("postgres", "create_savepoint", False, True),
        ("postgres", "create_savepoint", True, True),
        ("postgres", "conditional_savepoint", True, False),
        ("postgres", "rollback_only", False, False),
        ("postgres", "control_fully", False, True),
        ("file", "create_savepoint", False, False),
        ("memory", "create_savepoint", False, True),
    ],
    indirect=["url"],
)
def test_only_committed_jobs_run_inside_an_outer_transaction(notes, url, mode, in_database, session_first):
    box = Sandbox(notes.jobs, ledger=url if in_database else None)
    with contextlib.ExitStack() as stack:
        if not session_first:
            stack.enter_context(box)
        session = stack.enter_context(rolled_back(notes.engine, mode))
        if session_first:
            session.execute(NAMES)
            stack.enter_context(box)
        notes.add(session, "a")
        with session.begin_nested() as savepoint:
            with session.begin_nested():
                notes.add(session, "nested rollback")
            savepoint.rollback()
        with session.begin_nested():
            notes.add(session.connection(), "b")
        assert box.deliveries() == []
        box.assert_enqueued("copy", times=2, connection=session)
        with pytest.raises(ConfigError, match="still open"):
            box.drain()
        session.commit()
        box.drain()
        assert session.scalars(NAMES).all() == ["a", "a copy", "b", "b copy"]
        notes.add(session, "rollback")
        session.rollback()
        box.assert_enqueued("copy", times=2, connection=session)
        notes.add(session, "left open")
    assert sorted(notes.ran) == ["a", "b"]
    with notes.engine.connect() as connection:
        assert len(connection.scalars(NAMES).all()) == (4 if mode == "control_fully" else 0)


@pytest.mark.parametrize(
    ("url", "in_database"),
    [("postgres", False), ("postgres", True), ("file", False), ("memory", True)],
    indirect=["url"],
)
def test_async_session_inside_an_outer_transaction(url, in_database):
    notes = async_notes(url)

    async def test():
        async with contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(notes.engine.dispose)
            connection = await stack.enter_async_context(notes.engine.connect())
            await connection.execute(CREATE)
            session = AsyncSession(connection, join_transaction_mode="create_savepoint")
            await stack.enter_async_context(session)
            await notes.add_async(session, "rollback")
            await session.rollback()
            for name in "ab":
                await notes.add_async(session, name)
            box.assert_enqueued("copy", times=2, connection=session)
            await session.commit()
            await box.drain_async()
            assert (await session.scalars(NAMES)).all() == ["a", "a copy", "b", "b copy"]

    with Sandbox(notes.jobs, ledger=url if in_database else None) as box:
        asyncio.run(test())
    assert notes.ran == ["a", "b"]


@pytest.mark.parametrize("outer_transaction", [False, True])
def test_jobs_use_the_async_engine_between_a_test_clients_requests(url, outer_transaction):
    from fastapi import FastAPI
    from fastapi.testclient import TestClient

    notes = async_notes(url)

    @contextlib.asynccontextmanager
    async def lifespan(api):
        notes.jobs.bind(notes.engine)
        notes.jobs.init()
        async with notes.engine.connect() as connection:
            await connection.execute(CREATE)
            api.state.bind = connection if outer_transaction else notes.engine
            if not outer_transaction:
                await connection.commit()
                await connection.close()
            yield
        await notes.engine.dispose()
        notes.jobs.close()

    api = FastAPI(lifespan=lifespan)

    @api.post("/{name}")
    async def add(name: str):
        async with AsyncSession(api.state.bind) as session, session.begin():
            await notes.add_async(session, name)
            return (await session.scalars(NAMES)).all()

    with Sandbox(notes.jobs) as box, TestClient(api) as client:
        client.post("/a")
        box.drain()
        assert client.post("/b").json() == ["a", "a copy", "b"]
        box.drain()
    assert notes.ran == ["a", "b"]
    assert notes.jobs.url.startswith("postgresql:")


def test_flask_sqlalchemy_on_in_memory_sqlite():
    from flask import Flask
    from flask_sqlalchemy import SQLAlchemy

    site, jobs = Flask(__name__), Redrive()
    site.config["SQLALCHEMY_DATABASE_URI"] = "sqlite://"
    db = SQLAlchemy(site)

    @jobs.task
    def copy(name: str) -> None:
        db.session.execute(COPY, {"name": name})
        db.session.commit()

    with site.app_context():
        jobs.bind(db.engine)
        with Sandbox(jobs):
            db.session.execute(CREATE)
            db.session.execute(INSERT, {"name": "a"})
            job = copy.using(connection=db.session).enqueue("a")
            db.session.commit()
            job.result()
            assert db.session.scalars(NAMES).all() == ["a", "a copy"]
        db.session.remove()
        db.engine.dispose()


def test_jobs_take_turns_on_a_connection_that_no_session_has_used_yet(notes):
    running = []

    @notes.jobs.task
    async def count_running() -> None:
        running.append([work.view.disposition for work in box.deliveries()].count("leased"))

    with notes.engine.connect(), Sandbox(notes.jobs) as box:
        for _ in range(3):
            count_running.enqueue()
        box.drain()
    assert running == [1, 1, 1]


def test_job_enqueues_and_completes_in_a_scoped_session_that_it_leaves_open(notes):
    scoped = scoped_session(sessionmaker(notes.engine))

    @notes.jobs.handler("parent")
    def parent(ctx, name):
        notes.add(scoped, name)
        ctx.complete_in(scoped)
        scoped.commit()
        scoped.execute(NAMES)

    for name in "ab":
        with rolled_back(notes.engine) as session, Sandbox(notes.jobs) as box:
            notes.jobs.enqueue("parent", name)
            box.drain()
            assert session.scalars(NAMES).all() == [name, f"{name} copy"]


def test_open_transactions_do_not_block_each_other(notes):
    with Sandbox(notes.jobs) as box, Session(notes.engine) as first, Session(notes.engine) as second:
        job = notes.add(first, "first")
        notes.jobs.batch([JobSpec("copy", "member")], connection=first)
        notes.add(second, "second")
        notes.jobs.enqueue("copy", "alone")
        first.commit()
        second.close()
        assert sorted(work.payload for work in box.deliveries()) == ["alone", "first", "member"]
        assert box.assert_enqueued("copy", "first").view.id == job.id


def test_failed_commit_and_autocommit_enqueue_nothing(notes):
    with Sandbox(notes.jobs) as box, notes.engine.connect() as connection:
        connection.execute(sa.text("ALTER TABLE note ADD UNIQUE (name) INITIALLY DEFERRED"))
        notes.add(connection, "a")
        notes.add(connection, "a")
        with pytest.raises(sa.exc.IntegrityError):
            connection.commit()
        connection.rollback()
        with pytest.raises(InvalidInput, match="autocommit"):
            notes.add(connection.execution_options(isolation_level="AUTOCOMMIT"), "b")
        connection.commit()
        assert box.deliveries() == []


@pytest.mark.parametrize("url", ["postgres", "file"], indirect=True)
def test_session_can_outlive_a_sandbox_in_its_database(notes, url):
    with Session(notes.engine) as session:
        with Sandbox(notes.jobs, ledger=url):
            notes.add(session, "left open")
        with Sandbox(notes.jobs, ledger=url) as box:
            session.commit()
            assert box.deliveries() == []


def test_sandbox_explains_the_driver_connections_that_it_cannot_follow(notes, url):
    import psycopg

    with Sandbox(notes.jobs), contextlib.closing(sqlite3.connect(":memory:")) as connection:
        with pytest.raises(InvalidInput) as caught:
            notes.jobs.enqueue("copy", "a", connection=connection)
        assert "ledger=" in caught.value.hint
    with Sandbox(notes.jobs, ledger=url) as box, psycopg.connect(url) as connection:
        notes.jobs.enqueue("copy", "a", connection=connection)
        with pytest.warns(RuntimeWarning, match="still open"):
            box.drain()


def test_job_with_another_driver_warns_that_it_is_outside_the_transaction(notes, url):
    other = async_notes(url)
    with Sandbox(other.jobs) as box, rolled_back(notes.engine) as session:
        other.add(session, "a")
        session.commit()
        with pytest.warns(RuntimeWarning, match="asyncpg, not psycopg"):
            box.drain()


@pytest.mark.promise("sandbox-eager")
@pytest.mark.parametrize(
    ("url", "in_database", "open_caller"),
    [
        ("memory", False, Session),
        ("memory", False, rolled_back),
        ("file", True, Session),
        ("file", False, sa.Engine.connect),
        ("postgres", False, rolled_back),
    ],
    indirect=["url"],
)
def test_eager_job_runs_at_commit_and_sees_its_rows(notes, url, in_database, open_caller):
    with Sandbox(notes.jobs, ledger=url if in_database else None, eager=True), open_caller(notes.engine) as caller:
        notes.add(caller, "rollback")
        caller.rollback()
        with caller.begin():
            with caller.begin_nested():
                notes.add(caller, "a")
            assert notes.ran == []
        assert (notes.ran, caller.scalars(NAMES).all()) == (["a"], ["a", "a copy"])


@pytest.mark.promise("sandbox-eager")
@pytest.mark.parametrize(("url", "is_rolled_back"), [("file", False), ("postgres", True)], indirect=["url"])
def test_eager_job_runs_when_an_async_session_commits(url, is_rolled_back):
    notes = async_notes(url)

    async def request():
        async with notes.engine.connect() as connection:
            await connection.execute(CREATE)
            if not is_rolled_back:
                await connection.commit()
            async with AsyncSession(connection, join_transaction_mode="create_savepoint") as session:
                await notes.add_async(session, "a")
                assert notes.ran == []
                await session.commit()
                names = (await session.scalars(NAMES)).all()
        await notes.engine.dispose()
        return names

    with Sandbox(notes.jobs, eager=True):
        assert asyncio.run(request()) == ["a", "a copy"]


@pytest.mark.promise("checkpoints")
@pytest.mark.parametrize(
    ("url", "in_database", "open_session"),
    [
        ("memory", False, rolled_back),
        ("file", False, Session),
        ("file", True, Session),
        ("postgres", True, rolled_back),
    ],
    indirect=["url"],
)
def test_checkpoint_commits_and_rolls_back_with_a_session(notes, url, in_database, open_session):
    @notes.jobs.task(max_attempts=1)
    def export(ctx: Context):
        notes.ran.append(ctx.saved)
        for number in range(ctx.saved or 0, 3):
            with Session(notes.engine) as step, step.begin():
                step.execute(INSERT, {"name": str(number)})
                ctx.checkpoint(number + 1, connection=step)

    with Sandbox(notes.jobs, ledger=url if in_database else None) as box, open_session(notes.engine) as session:
        export.enqueue()
        box.drain(interrupt=True)
        assert (notes.ran, session.scalars(NAMES).all()) == ([None, 1, 2], ["0", "1", "2"])
