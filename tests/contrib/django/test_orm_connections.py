"""Handlers that use Django's ORM: their connections are renewed, and are few."""

import time
from pathlib import Path
from typing import Any

import psycopg
import pytest
from tests.support.engine_support import FAST, attempt_outcomes, drain, make_app
from tests.support.postgres_callers import django_connection
from tests.support.waiting import until

from redrive import WorkerSettings


def connection_count(database: str) -> int:
    """How many connections there are to the database beside the one that asks."""
    with psycopg.connect(database) as conn:
        row = conn.execute(
            "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()"
        ).fetchone()
    assert row is not None
    return int(row[0])


@pytest.mark.slow
@pytest.mark.promise("job-django-connections")
@pytest.mark.parametrize("kind", ["sync", "async"])
@pytest.mark.full_except("sync")
def test_jobs_go_on_after_a_lost_connection(tmp_path: Path, database: str, kind: str) -> None:
    """Without a renewal every later job in that thread fails: the connection is already closed."""
    from asgiref.sync import sync_to_async

    with django_connection(database) as connection, make_app(tmp_path, worker=WorkerSettings(threads=1)) as app:

        def sync(context: Any, payload: Any) -> None:
            with connection.cursor() as cursor:
                lost = "pg_terminate_backend(pg_backend_pid())" if context.attempt == 1 and payload == 1 else "1"
                cursor.execute(f"SELECT {lost}")

        async def asynchronous(context: Any, payload: Any) -> None:
            await sync_to_async(sync)(context, payload)

        app.handler("job", policy=FAST)(sync if kind == "sync" else asynchronous)
        jobs = [app.enqueue("job", number, key=number).delivery_id for number in (0, 1, 2, 3)]
        for job in jobs:
            drain(app)
            assert attempt_outcomes(app, job)[-1] == ("delivered", "ok")
        assert len(attempt_outcomes(app, jobs[1])) == 2
        until(lambda: connection_count(database) == 0)


@pytest.mark.full
@pytest.mark.parametrize("kind", ["sync", "async"])
def test_a_transaction_left_open_does_not_affect_later_jobs(tmp_path: Path, database: str, kind: str) -> None:
    from asgiref.sync import sync_to_async
    from django.db import transaction

    with django_connection(database) as connection, make_app(tmp_path, worker=WorkerSettings(slots=1)) as app:

        def sync(context: Any, payload: Any) -> None:
            assert not connection.in_atomic_block
            transaction.atomic(using=connection.alias).__enter__()

        async def asynchronous(context: Any, payload: Any) -> None:
            await sync_to_async(sync)(context, payload)

        app.handler("job", policy=FAST)(sync if kind == "sync" else asynchronous)
        jobs = [app.enqueue("job", key=number).delivery_id for number in range(3)]
        drain(app)
        assert [attempt_outcomes(app, job) for job in jobs] == [[("delivered", "ok")]] * 3
        until(lambda: connection_count(database) == 0)


@pytest.mark.promise("job-django-connections", "job-few-threads")
@pytest.mark.full
def test_default_worker_opens_at_most_16_django_connections_and_closes_them_all(tmp_path: Path, database: str) -> None:
    """PostgreSQL takes 100 in all, and a worker for each of its slots took them."""
    connection_counts: list[int] = []
    with django_connection(database) as connection, make_app(tmp_path, worker=WorkerSettings()) as app:

        @app.handler("job")
        def job(context: Any, payload: Any) -> None:
            with connection.cursor() as cursor:
                cursor.execute("SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()")
                connection_counts.append(cursor.fetchone()[0])
                time.sleep(0.02)

        for number in range(150):
            app.enqueue("job", key=number)
        drain(app)
        assert len(connection_counts) == 150
        assert 1 < max(connection_counts) <= 16
        assert connection_count(database) == 0
