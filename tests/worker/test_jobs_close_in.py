"""``ctx.complete_in``: effect and outcome in one transaction on the ledger's own file."""

import asyncio
import contextlib
import sqlite3
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session
from tests.support.engine_support import (
    FAST,
    ONCE,
    assert_verified,
    attempt_outcomes,
    attempts,
    drain,
    make_app,
    query,
    show_delivery,
)
from tests.support.worker_time import LeaseClock

from redrive import Context, InvalidInput, Redrive
from redrive.worker.context import LeaseLost
from redrive.worker.settings import WorkerSettings

CONNECTION_KINDS = ["sqlite3", "sqlite3 BEGIN", "Connection", "Session", "AsyncConnection", "AsyncSession"]
INSERT = "INSERT INTO effect (fence) VALUES (:fence)"


class Abort(Exception):
    """The handler's own failure, inside its transaction."""


def effects(app: Redrive) -> list[int]:
    return [row[0] for row in query(app, "SELECT fence FROM effect ORDER BY fence")]


@contextlib.contextmanager
def with_effects(folder: Path, **options: Any) -> Iterator[Redrive]:
    with make_app(folder, **options) as app:
        with contextlib.closing(sqlite3.connect(app.ledger.path)) as conn:
            conn.execute("CREATE TABLE effect (fence INTEGER)")
        yield app


def close_in_handler(app: Redrive, kind: str, *, no_op: bool = False, after: Any = None) -> Any:
    """A handler that inserts a row and closes in one transaction; ``after(context)`` runs before the commit."""
    path = app.ledger.path

    def sync(context: Context, payload: Any) -> None:
        if kind.startswith("sqlite3"):
            level: Any = None if kind.endswith("BEGIN") else "DEFERRED"
            with contextlib.closing(sqlite3.connect(path, isolation_level=level)) as conn:
                if level is None:
                    conn.execute("BEGIN IMMEDIATE")
                try:
                    conn.execute(INSERT, {"fence": context.fence})
                    context.complete_in(conn, no_op=no_op)
                    if after:
                        after(context)
                    conn.execute("COMMIT")
                except BaseException:
                    conn.execute("ROLLBACK")
                    raise
            return
        engine = sa.create_engine(f"sqlite:///{path}")
        try:
            with Session(engine) if kind == "Session" else engine.connect() as connection, connection.begin():
                connection.execute(sa.text(INSERT), {"fence": context.fence})
                context.complete_in(connection, no_op=no_op)
                if after:
                    after(context)
        finally:
            engine.dispose()

    async def asynchronous(context: Context, payload: Any) -> None:
        engine = create_async_engine(f"sqlite+aiosqlite:///{path}")
        try:
            async with (
                AsyncSession(engine) if kind == "AsyncSession" else engine.connect() as connection,
                connection.begin(),
            ):
                await connection.execute(sa.text(INSERT), {"fence": context.fence})
                await context.complete_in_async(connection, no_op=no_op)
                if after:
                    after(context)
        finally:
            await engine.dispose()

    return asynchronous if kind.startswith("Async") else sync


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("close-in-transaction")
@pytest.mark.parametrize("kind", CONNECTION_KINDS)
def test_handler_writes_and_job_completion_commit_together(tmp_path: Path, kind: str) -> None:
    with with_effects(tmp_path) as app:
        observed: list[tuple[Any, Any]] = []

        def observe(context: Context) -> None:
            # From another connection nothing is there before the commit: neither the effect nor the outcome.
            observed.append((effects(app), query(app, "SELECT disposition FROM delivery_state")))

        app.handler("job", policy=ONCE)(close_in_handler(app, kind, after=observe))
        job = app.enqueue("job", key=1)
        drain(app)
        assert observed == [([], [(1,)])]
        assert effects(app) == [1]
        (attempt,) = attempts(app, job.delivery_id)
        assert (attempt.outcome, attempt.category, attempt.flags) == ("delivered", "ok", ("closed_in_handler",))
        assert show_delivery(app, job.delivery_id).disposition == "delivered"
        assert_verified(app)


@pytest.mark.promise("close-in-transaction")
@pytest.mark.parametrize("kind", CONNECTION_KINDS)
@pytest.mark.full_except("sqlite3")
def test_handler_writes_and_job_completion_are_rolled_back_together(tmp_path: Path, kind: str) -> None:
    with with_effects(tmp_path) as app:

        def fail_first(context: Context) -> None:
            if context.attempt == 1:
                raise Abort

        app.handler("job", policy=FAST)(close_in_handler(app, kind, after=fail_first))
        job = app.enqueue("job", key=1)
        drain(app)
        assert effects(app) == [2]
        assert attempt_outcomes(app, job.delivery_id) == [("retryable", "handler_error"), ("delivered", "ok")]
        assert_verified(app)


def test_handler_can_record_a_no_op_outcome_in_its_own_transaction(tmp_path: Path) -> None:
    with with_effects(tmp_path) as app:
        app.handler("job", policy=ONCE)(close_in_handler(app, "sqlite3", no_op=True))
        job = app.enqueue("job", key=1)
        drain(app)
        assert attempt_outcomes(app, job.delivery_id) == [("no_op", "nothing_to_do")]
        assert_verified(app)


@pytest.mark.promise("close-in-transaction")
@pytest.mark.parametrize("kind", ["sqlite3", "AsyncConnection"])
@pytest.mark.full_except("sqlite3")
def test_exception_after_the_commit_does_not_change_the_outcome(tmp_path: Path, kind: str) -> None:
    with with_effects(tmp_path) as app:
        inner = close_in_handler(app, kind)

        async def asynchronous(context: Context, payload: Any) -> None:
            await inner(context, payload)
            raise Abort

        def sync(context: Context, payload: Any) -> None:
            inner(context, payload)
            raise Abort

        app.handler("job", policy=FAST)(asynchronous if kind.startswith("Async") else sync)
        job = app.enqueue("job", key=1)
        drain(app)
        assert attempt_outcomes(app, job.delivery_id) == [("delivered", "ok")]
        assert query(app, "SELECT count(*) FROM transition") == [(0,)]


@pytest.mark.promise("close-in-transaction")
def test_job_is_dead_lettered_if_the_handler_returns_without_committing_its_completion(tmp_path: Path) -> None:
    with with_effects(tmp_path) as app:

        @app.handler("job", policy=FAST)
        def job(context: Context, payload: Any) -> None:
            with contextlib.closing(sqlite3.connect(app.ledger.path)) as conn:
                conn.execute(INSERT, {"fence": context.fence})
                conn.commit()
                context.complete_in(conn)

        enqueued = app.enqueue("job", key=1)
        drain(app)
        assert attempt_outcomes(app, enqueued.delivery_id) == [("retryable", "handler_error")]
        assert "complete_in" in attempts(app, enqueued.delivery_id)[0].message
        assert app.preview_recovery(handler="job", include_retryable=True).replay.left_out == {"in_doubt": 1}
        assert effects(app) == [1]
        assert_verified(app)


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("close-in-fenced")
@pytest.mark.parametrize("kind", ["sqlite3", "Session", "AsyncConnection"])
def test_completing_in_the_handlers_transaction_raises_after_the_lease_was_lost(
    tmp_path: Path, kind: str, clock: LeaseClock
) -> None:
    """The first holder comes back after its lease was reaped and the work was done by somebody else."""
    single_slot = WorkerSettings(slots=1, lease_s=90)  # busy with the first attempt, so it cannot take the second
    # What has run out is lost for it long before the first worker's next heartbeat, which comes after 30 seconds.
    fast_reaper = WorkerSettings(reap_s=0.05, lease_s=2)
    with (
        with_effects(tmp_path, worker=single_slot, clock=clock) as app,
        make_app(tmp_path, init=False, worker=fast_reaper, clock=clock) as other_app,
    ):
        lost: list[LeaseLost] = []
        inner = close_in_handler(app, kind)

        def overtake(context: Context) -> None:
            """Expire the lease and have the other worker do the work, as after a long stop of this process."""
            assert context.holds_lease()
            with contextlib.closing(sqlite3.connect(app.ledger.path)) as conn:
                conn.execute("UPDATE delivery_state SET leased_until = 0")
                conn.commit()
            drain(other_app)

        @app.handler("job", policy=FAST)
        async def job(context: Context, payload: Any) -> None:
            await asyncio.to_thread(overtake, context)
            try:
                if kind.startswith("Async"):
                    await inner(context, payload)
                else:
                    await asyncio.to_thread(inner, context, payload)
            except LeaseLost as exc:
                lost.append(exc)
                raise

        other_app.handler("job")(close_in_handler(other_app, "sqlite3"))
        enqueued = app.enqueue("job", key=1)
        drain(app)
        assert [(exc.code, exc.exit_status) for exc in lost] == [("lease_lost", 6)]
        assert effects(app) == [2]
        assert attempt_outcomes(app, enqueued.delivery_id) == [("unknown", "worker_lost"), ("delivered", "ok")]
        assert_verified(app)


@pytest.mark.promise("close-in-fenced")
def test_completing_a_job_on_another_database_is_rejected(tmp_path: Path) -> None:
    with with_effects(tmp_path) as app:
        errors: list[InvalidInput] = []

        @app.handler("job", policy=ONCE)
        def job(context: Context, payload: Any) -> None:
            with contextlib.closing(sqlite3.connect(tmp_path / "other.db")) as conn:
                conn.execute("CREATE TABLE t (x)")
                try:
                    context.complete_in(conn)
                except InvalidInput as exc:
                    errors.append(exc)
                    raise

        enqueued = app.enqueue("job", key=1)
        drain(app)
        assert [exc.param for exc in errors] == ["connection"]
        assert attempt_outcomes(app, enqueued.delivery_id) == [("retryable", "handler_error")]


@pytest.mark.promise("close-in-fenced")
def test_completing_a_job_twice_in_one_transaction_raises_a_lease_lost_error(tmp_path: Path) -> None:
    with with_effects(tmp_path) as app:

        @app.handler("job", policy=ONCE)
        def job(context: Context, payload: Any) -> None:
            with contextlib.closing(sqlite3.connect(app.ledger.path)) as conn:
                context.complete_in(conn)
                with pytest.raises(LeaseLost):
                    context.complete_in(conn)
                conn.commit()

        enqueued = app.enqueue("job", key=1)
        drain(app)
        assert attempt_outcomes(app, enqueued.delivery_id) == [("delivered", "ok")]
