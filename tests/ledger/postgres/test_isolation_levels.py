"""``ctx.complete_in`` in REPEATABLE READ and SERIALIZABLE transactions."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import psycopg
import pytest
from tests.support.engine_support import FAST, assert_verified, attempt_outcomes, drain
from tests.support.postgres_callers import application, count, ledger, query
from tests.support.services.postgres import PostgresServer
from tests.support.waiting import DEADLINE_S, until

from redrive import Context, TransactionTooLong
from redrive.worker.heartbeat import Heartbeat
from redrive.worker.settings import WorkerSettings

pytestmark = [pytest.mark.slow, pytest.mark.promise("postgres-completion-isolation")]

DELIVERED = ("delivered", "ok")
SHORT_LEASES = WorkerSettings(lease_s=0.6, reap_s=0.1)


@pytest.fixture
def url(postgres: PostgresServer) -> Iterator[str]:
    with ledger(postgres) as ledger_url:
        yield ledger_url


@contextmanager
def transaction(url: str, level: str) -> Iterator[psycopg.Connection[Any]]:
    """Open a transaction that has taken its snapshot and inserted a row."""
    with psycopg.connect(url) as conn:
        conn.isolation_level = psycopg.IsolationLevel[level.replace(" ", "_")]
        conn.execute("INSERT INTO mine VALUES (1)")
        yield conn


def wait_for_heartbeats(url: str, number: int) -> None:
    times: set[int] = set()

    def has_enough() -> bool:
        times.add(query(url, "SELECT max(seen_at) FROM redrive.worker")[0][0])
        return len(times) > number

    until(has_enough, description="the worker sent heartbeats")


@pytest.mark.alone
@pytest.mark.parametrize("level", ["REPEATABLE READ", "SERIALIZABLE"])
def test_completion_at_the_end_of_a_long_transaction_fails_once_and_names_the_level(url: str, level: str) -> None:
    errors: list[TransactionTooLong] = []
    with application(url, worker=SHORT_LEASES) as app:

        @app.handler("bill", policy=FAST)
        def bill(context: Context, payload: None) -> None:
            with transaction(url, level) as conn:
                wait_for_heartbeats(url, 3)
                with pytest.raises(TransactionTooLong) as caught:
                    context.complete_in(conn)
                errors.append(caught.value)
                raise caught.value

        job = app.enqueue("bill")
        drain(app)
        assert attempt_outcomes(app, job.delivery_id) == [("permanent", "handler_error")]
        assert level in errors[0].message
        assert "READ COMMITTED" in errors[0].hint
        assert count(url, "mine") == 0
        assert_verified(app)


@pytest.mark.alone
@pytest.mark.parametrize("level", ["REPEATABLE READ", "SERIALIZABLE"])
def test_completion_at_the_start_lets_a_transaction_outlast_the_lease(
    url: str, level: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    completed, beat = threading.Event(), Heartbeat.beat
    # On a busy machine, these frequent heartbeats could precede even an immediate call.
    monkeypatch.setattr(Heartbeat, "beat", lambda self: completed.is_set() and beat(self))
    with application(url, worker=SHORT_LEASES) as app:

        @app.handler("bill", policy=FAST)
        def bill(context: Context, payload: None) -> None:
            with transaction(url, level) as conn:
                context.complete_in(conn)
                completed.set()
                wait_for_heartbeats(url, 5)

        job = app.enqueue("bill")
        drain(app)
        assert (attempt_outcomes(app, job.delivery_id), count(url, "mine")) == ([DELIVERED], 1)
        assert_verified(app)


@pytest.mark.alone
def test_long_read_committed_transaction_completes_at_its_end(url: str) -> None:
    with application(url, worker=SHORT_LEASES) as app:

        @app.handler("bill", policy=FAST, store_result=True)
        def bill(context: Context, payload: None) -> None:
            with transaction(url, "READ COMMITTED") as conn:
                wait_for_heartbeats(url, 3)
                context.complete_in(conn, result=7)

        job = app.enqueue("bill")
        drain(app)
        assert (attempt_outcomes(app, job.delivery_id), count(url, "redrive.job_result")) == ([DELIVERED], 1)
        assert_verified(app)


def test_short_transaction_that_overlaps_a_renewal_is_retried(url: str) -> None:
    with application(url) as app:

        @app.handler("bill", policy=FAST)
        def bill(context: Context, payload: None) -> None:
            with transaction(url, "REPEATABLE READ") as conn:
                if context.attempt == 1:
                    query(url, "UPDATE redrive.delivery_state SET leased_until = leased_until + 1 RETURNING seq")
                context.complete_in(conn)

        job = app.enqueue("bill")
        drain(app)
        assert attempt_outcomes(app, job.delivery_id) == [("retryable", "handler_error"), DELIVERED]
        assert count(url, "mine") == 1


@pytest.mark.critical
def test_overlapping_serializable_jobs_on_a_small_ledger_do_not_conflict(url: str) -> None:
    all_begun, turn = threading.Barrier(4, timeout=DEADLINE_S), threading.Lock()
    with application(url, worker=WorkerSettings(slots=4, lease_s=90)) as app:

        @app.handler("bill", policy=FAST)
        def bill(context: Context, payload: None) -> None:
            with transaction(url, "SERIALIZABLE") as conn:
                if context.attempt == 1:
                    all_begun.wait()
                with turn:
                    context.complete_in(conn)
                    assert conn.execute("SHOW enable_seqscan").fetchone() == ("on",)
                    conn.commit()

        jobs = [app.enqueue("bill") for _ in range(all_begun.parties)]
        with psycopg.connect(url) as conn:
            conn.execute("ANALYZE redrive.delivery_state")  # the planner now prefers a sequential scan
        drain(app)
        assert [attempt_outcomes(app, job.delivery_id) for job in jobs] == [[DELIVERED]] * len(jobs)
