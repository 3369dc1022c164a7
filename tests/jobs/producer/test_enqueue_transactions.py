"""Enqueue and publish inside the caller's own transaction, and from many tasks, threads and processes at once."""

import asyncio
import contextlib
import os
import sqlite3
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session
from tests.support.engine_support import assert_verified, drain, idle_worker, query, rig, settings, show_delivery
from tests.support.postgres_callers import django_connection
from tests.support.services import python
from tests.support.sqlite_callers import ASYNC, SYNC, connection, prepared_app
from tests.support.waiting import DEADLINE_S, until_async

from redrive import Conflict, InvalidInput, Redrive
from redrive.app import JobSpec
from redrive.errors import EnvironmentMismatch, LedgerBusy
from redrive.worker.settings import WorkerSettings


@pytest.mark.slow
@pytest.mark.promise("job-enqueue-sqlite3", "job-enqueue-sqlalchemy", "job-enqueue-django")
@pytest.mark.parametrize("kind", SYNC)
@pytest.mark.full_except("sqlite3")
def test_work_becomes_visible_with_the_callers_transaction(tmp_path: Path, kind: str) -> None:
    with prepared_app(tmp_path) as app:
        with connection(app.ledger.path, kind) as (conn, commit, _):
            job = app.enqueue("job", {"n": 1}, key=1, connection=conn)
            assert job.created
            assert query(app, "SELECT count(*) FROM delivery") == [(0,)]
            assert not app.enqueue("job", {"n": 1}, key=1, connection=conn).created
            commit()
        assert query(app, "SELECT n FROM mine") == [(1,)]
        assert query(app, "SELECT path FROM repeat") == [("connection",)]
        drain(app)
        assert show_delivery(app, job.delivery_id).disposition == "delivered"
        assert_verified(app)


@pytest.mark.promise("job-enqueue-sqlite3", "job-enqueue-sqlalchemy", "job-enqueue-django")
@pytest.mark.parametrize("kind", SYNC)
@pytest.mark.full_except("sqlite3")
def test_work_is_rolled_back_with_the_callers_transaction(tmp_path: Path, kind: str) -> None:
    with prepared_app(tmp_path) as app:
        with connection(app.ledger.path, kind) as (conn, _, rollback):
            app.enqueue("job", {"n": 1}, key=1, connection=conn)
            rollback()
        assert query(app, "SELECT count(*) FROM mine") == [(0,)]
        assert query(app, "SELECT count(*) FROM identity") == [(0,)]
        # The key is as free as before, for another payload too.
        assert app.enqueue("job", {"n": 2}, key=1).created
        assert_verified(app)


@pytest.mark.promise("job-enqueue-sqlite3", "job-enqueue-sqlalchemy", "job-enqueue-django")
@pytest.mark.parametrize("kind", SYNC)
@pytest.mark.full_except("sqlite3")
def test_a_conflict_leaves_the_callers_transaction_usable(tmp_path: Path, kind: str) -> None:
    with prepared_app(tmp_path) as app:
        app.enqueue("job", {"n": 1}, key=1)
        with connection(app.ledger.path, kind) as (conn, commit, _):
            with pytest.raises(Conflict):
                app.enqueue_many([JobSpec("job", 0, "new"), JobSpec("job", {"n": 2}, 1)], connection=conn)
            app.enqueue("job", 0, key="after", connection=conn)
            commit()
        assert query(app, "SELECT n FROM mine") == [(1,)]
        assert query(app, "SELECT key FROM delivery ORDER BY seq") == [("1",), ("after",)]
        assert query(app, "SELECT decided FROM repeat") == [("conflict",)]
        assert_verified(app)


@pytest.mark.slow
@pytest.mark.promise("job-enqueue-sqlalchemy-async")
@pytest.mark.parametrize("kind", ASYNC)
@pytest.mark.parametrize("end", ["commit", "rollback"])
@pytest.mark.full_except("commit-AsyncSession")
def test_enqueue_joins_the_transaction_of_an_async_connection_or_session(tmp_path: Path, kind: str, end: str) -> None:
    async def main(app: Redrive) -> None:
        engine = create_async_engine(f"sqlite+aiosqlite:///{app.ledger.path}")
        try:
            async with AsyncSession(engine) if kind == "AsyncSession" else engine.connect() as conn:
                await conn.execute(sa.text("INSERT INTO mine VALUES (1)"))
                job = await app.enqueue_async("job", {"n": 1}, key=1, connection=conn)
                assert job.created
                await app.publish_async("order.paid", {}, event_id=1, connection=conn)
                assert query(app, "SELECT count(*) FROM delivery") == [(0,)]
                await getattr(conn, end)()
        finally:
            await engine.dispose()

    with prepared_app(tmp_path) as app:
        asyncio.run(main(app))
        expected = [(int(end == "commit"),)]
        for table in ("mine", "delivery", "event"):
            assert query(app, f"SELECT count(*) FROM {table}") == expected
        drain(app)
        assert_verified(app)


@pytest.mark.slow
@pytest.mark.promise("publish-atomic")
def test_event_is_sent_only_if_the_callers_transaction_commits(tmp_path: Path) -> None:
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("a", settings(receiver.url("/a"), secrets=()))
        with contextlib.closing(sqlite3.connect(app.ledger.path)) as conn:
            app.publish("order.paid", {"n": 1}, event_id=1, connection=conn)
            conn.rollback()
            drain(app)
            assert receiver.got == []
            publication = app.publish("order.paid", {"n": 2}, event_id=1, connection=conn)
            assert (publication.created, len(publication.deliveries)) == (True, 1)
            conn.commit()
        drain(app)
        assert [request.body for request in receiver.got] == [b'{"n":2}']
        assert_verified(app)


@pytest.mark.promise("worker-pickup")
def test_a_waiting_worker_notices_what_a_callers_transaction_committed(tmp_path: Path) -> None:
    with prepared_app(tmp_path) as app:
        app.worker_settings = WorkerSettings(poll_s=600)

        async def main() -> None:
            async with idle_worker(app):
                with connection(app.ledger.path, "sqlite3") as (conn, commit, _):
                    job = app.enqueue("job", key=1, connection=conn)
                    commit()
                await until_async(lambda: show_delivery(app, job.delivery_id).disposition == "delivered")

        asyncio.run(main())


@pytest.mark.promise("ledger-rejected-counted")
def test_refused_enqueues_stay_counted_when_the_callers_transaction_is_rolled_back(tmp_path: Path) -> None:
    with prepared_app(tmp_path) as app:
        with connection(app.ledger.path, "sqlite3") as (conn, _, rollback):
            with pytest.raises(InvalidInput):
                app.enqueue("job", key=None, connection=conn)
            app.enqueue("job", key=1, connection=conn)
            rollback()
        app.enqueue("job", key=2)
        assert app.operations.status().rejections == {"invalid_input": 1}


# --- connections that cannot be used --------------------------------------------------------------------


@pytest.mark.promise("ledger-refuses-foreign")
def test_connection_to_a_database_other_than_the_ledger_is_rejected(tmp_path: Path) -> None:
    with prepared_app(tmp_path) as app:
        for target in (":memory:", str(tmp_path / "other.db")):
            with contextlib.closing(sqlite3.connect(target)) as conn:
                conn.execute("CREATE TABLE mine (n)")
                conn.execute("INSERT INTO mine VALUES (1)")
                with pytest.raises(InvalidInput) as caught:
                    app.enqueue("job", key=1, connection=conn)
                assert caught.value.param == "connection"
        assert query(app, "SELECT count(*) FROM identity") == [(0,)]


def test_connection_to_the_ledger_file_through_a_symlink_is_accepted(tmp_path: Path) -> None:
    with prepared_app(tmp_path) as app:
        link = tmp_path / "link.db"
        link.symlink_to(app.ledger.path)
        with contextlib.closing(sqlite3.connect(f"{tmp_path}/./link.db")) as conn:
            app.enqueue("job", key=1, connection=conn)
            conn.commit()
        assert query(app, "SELECT count(*) FROM identity") == [(1,)]


@pytest.mark.promise("ledger-environment")
def test_a_ledger_of_another_environment_is_refused(tmp_path: Path) -> None:
    with prepared_app(tmp_path) as app, contextlib.closing(sqlite3.connect(app.ledger.path)) as conn:
        conn.execute("UPDATE ledger SET environment = 'other'")
        with pytest.raises(EnvironmentMismatch):
            app.enqueue("job", key=1, connection=conn)
        conn.rollback()


@pytest.mark.promise("job-enqueue-sqlite3", "job-enqueue-sqlalchemy", "job-enqueue-django")
def test_autocommit_is_refused(tmp_path: Path) -> None:
    with prepared_app(tmp_path) as app:
        with contextlib.closing(sqlite3.connect(app.ledger.path, isolation_level=None)) as conn:
            with pytest.raises(InvalidInput) as caught:
                app.enqueue("job", key=1, connection=conn)
            assert caught.value.param == "connection"
        engine = sa.create_engine(f"sqlite:///{app.ledger.path}", isolation_level="AUTOCOMMIT")
        with engine.connect() as sa_conn, pytest.raises(InvalidInput) as caught:
            app.enqueue("job", key=1, connection=sa_conn)
        engine.dispose()
        assert caught.value.param == "connection"
        assert query(app, "SELECT count(*) FROM identity") == [(0,)]


@pytest.mark.promise("job-enqueue-sqlalchemy-async")
def test_an_async_connection_needs_the_async_method(tmp_path: Path) -> None:
    async def main(app: Redrive) -> None:
        engine = create_async_engine(f"sqlite+aiosqlite:///{app.ledger.path}")
        try:
            async with engine.connect() as conn:
                with pytest.raises(InvalidInput) as caught:
                    app.enqueue("job", key=1, connection=conn)
                assert "_async" in (caught.value.hint or "")
                with pytest.raises(InvalidInput):
                    app.publish("a.b", 1, event_id=1, connection=conn)
        finally:
            await engine.dispose()
        with contextlib.closing(sqlite3.connect(app.ledger.path)) as sync, pytest.raises(InvalidInput):
            await app.enqueue_async("job", key=1, connection=sync)

    with prepared_app(tmp_path) as app:
        asyncio.run(main(app))


@pytest.mark.promise("job-enqueue-django")
def test_enqueue_on_a_django_connection_requires_a_transaction_on_the_ledger_database(tmp_path: Path) -> None:
    async def enqueue_async(app: Redrive, conn: Any) -> None:
        await app.enqueue_async("job", key=1, connection=conn)

    with prepared_app(tmp_path) as app, django_connection(f"sqlite:///{app.ledger.path}") as conn:
        with pytest.raises(InvalidInput, match="autocommit") as caught:
            app.enqueue("job", key=1, connection=conn)
        assert "transaction.atomic()" in str(caught.value.hint)
        with pytest.raises(InvalidInput, match="not an async connection"):
            asyncio.run(enqueue_async(app, conn))
        with django_connection(f"sqlite:///{tmp_path / 'other.db'}") as other_conn, pytest.raises(InvalidInput):
            app.enqueue("job", key=1, connection=other_conn)


@pytest.mark.parametrize("kind", ["engine", "text", "cursor", "object"])
def test_non_connection_objects_are_rejected(tmp_path: Path, kind: str) -> None:
    with prepared_app(tmp_path) as app, contextlib.closing(sqlite3.connect(app.ledger.path)) as conn:
        engine = sa.create_engine(f"sqlite:///{app.ledger.path}")
        not_a_connection: Any = {"engine": engine, "text": "sqlite://", "cursor": conn.cursor(), "object": object()}[
            kind
        ]
        with pytest.raises(InvalidInput) as caught:
            app.enqueue("job", key=1, connection=not_a_connection)
        assert caught.value.param == "connection"
        engine.dispose()


@pytest.mark.promise("job-enqueue-sqlalchemy")
def test_enqueue_accepts_a_sqlalchemy_session_subclass(tmp_path: Path) -> None:
    class Ours(Session):
        pass

    with prepared_app(tmp_path) as app:
        engine = sa.create_engine(f"sqlite:///{app.ledger.path}")
        with Ours(engine) as session:
            app.enqueue("job", key=1, connection=session)
            session.commit()
        engine.dispose()
        assert query(app, "SELECT count(*) FROM identity") == [(1,)]


@pytest.mark.promise("job-enqueue-sqlite3")
@pytest.mark.parametrize("factory", [sqlite3.Row, lambda cursor, row: {"row": row}], ids=["Row", "dict"])
def test_enqueue_works_on_a_sqlite_connection_with_a_custom_row_factory_and_leaves_it_set(
    tmp_path: Path, factory: Any
) -> None:
    with prepared_app(tmp_path) as app, contextlib.closing(sqlite3.connect(app.ledger.path)) as conn:
        conn.row_factory = factory
        first = app.enqueue("job", {"n": 1}, key=1, connection=conn)
        assert not app.enqueue("job", {"n": 1}, key=1, connection=conn).created
        conn.commit()
        assert conn.row_factory is factory
        assert show_delivery(app, first.delivery_id).disposition == "waiting"


@pytest.mark.promise("ledger-locked")
@pytest.mark.parametrize("kind", ["sqlite3", "Connection"])
def test_locked_database_raises_ledger_busy_instead_of_a_driver_error(tmp_path: Path, kind: str) -> None:
    with prepared_app(tmp_path) as app, contextlib.closing(sqlite3.connect(app.ledger.path)) as holder:
        with contextlib.closing(sqlite3.connect(app.ledger.path, timeout=0)) as conn:
            engine = sa.create_engine(f"sqlite:///{app.ledger.path}", connect_args={"timeout": 0})
            holder.execute("INSERT INTO mine VALUES (1)")
            with engine.connect() as sa_conn, pytest.raises(LedgerBusy):
                app.enqueue("job", key=1, connection=conn if kind == "sqlite3" else sa_conn)
            engine.dispose()
        holder.rollback()


# --- many at once ---------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.critical
def test_concurrent_async_enqueues_create_one_job_per_key(tmp_path: Path) -> None:
    async def main(app: Redrive) -> list[Any]:
        return await asyncio.gather(
            *(app.enqueue_async("job", {"n": n % 10}, key=n % 10) for n in range(50)),
            *(app.enqueue_async("job", {"n": n}, key=("own", n)) for n in range(50)),
        )

    with prepared_app(tmp_path) as app:
        jobs = asyncio.run(main(app))
        assert sum(job.created for job in jobs) == 60
        assert len({job.delivery_id for job in jobs}) == 60
        assert query(app, "SELECT count(*) FROM delivery") == [(60,)]
        assert query(app, "SELECT sum(duplicates) FROM repeat_count") == [(40,)]
        drain(app)
        assert_verified(app)


@pytest.mark.promise("identity-concurrent-one-delivery")
def test_threads_enqueue_the_same_work_once(tmp_path: Path) -> None:
    with prepared_app(tmp_path) as app, ThreadPoolExecutor(8) as threads:
        jobs = list(threads.map(lambda n: app.enqueue("job", {"n": 1}, key="one"), range(64)))
        assert sum(job.created for job in jobs) == 1
        assert len({job.delivery_id for job in jobs}) == 1


CHILD = """
import sys
from redrive import Redrive
app = Redrive(sys.argv[1], producer=sys.argv[2])
@app.handler("job")
def job(context, payload): pass
print("ready", flush=True)
sys.stdin.readline()
print(sum(app.enqueue("job", {"n": n}, key=n).created for n in range(50)))
app.close()
"""


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("identity-concurrent-one-delivery")
def test_processes_that_enqueue_the_same_work_at_the_same_moment_make_one_delivery_each(tmp_path: Path) -> None:
    with prepared_app(tmp_path) as app:
        command = [sys.executable, "-c", CHILD, app.url]
        environ = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
        children = [
            python.Popen([*command, f"p{n}"], env=environ, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            for n in range(3)
        ]
        try:
            for child in children:
                assert child.stdout is not None
                assert child.stdout.readline() == "ready\n"
            for child in children:
                assert child.stdin is not None
                child.stdin.write("go\n")
                child.stdin.flush()
            created = [int(child.communicate(timeout=DEADLINE_S)[0]) for child in children]
        finally:
            for child in children:
                if child.poll() is None:
                    child.kill()
                    child.communicate()
        assert sum(created) == 50
        assert query(app, "SELECT count(*) FROM delivery") == [(50,)]
        assert query(app, "SELECT sum(duplicates) FROM repeat_count") == [(100,)]
        drain(app)
        assert_verified(app)
