"""How many PostgreSQL connections a process holds, and sharing the LISTEN connection."""

import asyncio
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from types import SimpleNamespace

import psycopg
import pytest
from tests.support.harness import JOB, LEASE, work
from tests.support.waiting import DEADLINE_S, NEVER_S, until

from redrive.domain.delivery import AttemptCompletion, CompletionStatus
from redrive.domain.outcome import DELIVERED
from redrive.domain.ports import LaneDemand
from redrive.ledger.base import EnqueueRequest
from redrive.ledger.opening import create
from redrive.ledger.postgres import connections
from redrive.ledger.postgres.connect import PostgresUrl
from redrive.ledger.postgres.ledger import PostgresLedger

pytestmark = [pytest.mark.slow, pytest.mark.promise("postgres-idle-connections")]
OTHERS = "datname = current_database() AND pid <> pg_backend_pid() AND backend_type = 'client backend'"


@pytest.fixture
def admin(database: str, monkeypatch: pytest.MonkeyPatch) -> Iterator[psycopg.Connection]:
    monkeypatch.setattr(connections, "BUSY_REQUESTS", 10_000)
    monkeypatch.setattr(connections, "SHARED_WAIT_S", 5.0)  # a slow machine must not make the process busy
    create(database, "test")
    with psycopg.connect(database, autocommit=True) as conn:
        yield conn


def count_connections(admin):
    return admin.execute(f"SELECT count(*) FROM pg_stat_activity WHERE {OTHERS}").fetchone()[0]


def start_listening(ledger):
    notified = threading.Event()
    ledger.subscribe(notified.set)
    assert notified.wait(DEADLINE_S)
    notified.clear()
    return notified


def backend_pid(ledger):
    return ledger.peek_sync(lambda tx: tx.rows("SELECT pg_backend_pid()"))[0][0]


async def poll(ledger, worker):
    await asyncio.gather(
        ledger.claim(worker, [JOB], LaneDemand(1), LEASE), ledger.extend(worker, [], LEASE), ledger.next_due([JOB])
    )


@pytest.mark.parametrize("notify", ["on", "off"])
def test_an_idle_worker_holds_one_connection(admin, database, notify):
    with closing(PostgresLedger(f"{database}?notify={notify}", "test")) as ledger:
        worker = asyncio.run(ledger.register_worker("w", [JOB]))
        if notify == "on":
            start_listening(ledger)
        first = backend_pid(ledger)
        for _ in range(5):
            asyncio.run(poll(ledger, worker))
        assert backend_pid(ledger) == first
        until(lambda: count_connections(admin) == 1)


def test_notification_is_received_while_the_listen_connection_runs_a_query(admin, database):
    with closing(PostgresLedger(database, "test")) as ledger:
        notified = start_listening(ledger)
        ledger.read_sync(lambda tx: (tx.rows("SELECT 1"), admin.execute("NOTIFY redrive")))
        assert notified.wait(DEADLINE_S)
        assert count_connections(admin) == 1


def test_a_slow_statement_does_not_block_others_and_the_pool_shrinks_again(admin, database, monkeypatch):
    with closing(PostgresLedger(database, "test")) as ledger, ThreadPoolExecutor(1) as thread:
        start_listening(ledger)
        shared, started, finish = backend_pid(ledger), threading.Event(), threading.Event()
        monkeypatch.setattr(connections, "SHARED_WAIT_S", 0.02)
        monkeypatch.setattr(connections, "BUSY_S", 0.2)
        slow = thread.submit(ledger.read_sync, lambda tx: (started.set(), finish.wait(NEVER_S)))
        assert started.wait(DEADLINE_S)
        assert backend_pid(ledger) != shared
        finish.set()
        slow.result()
        until(lambda: backend_pid(ledger) == shared and count_connections(admin) == 1)


def test_surplus_connections_are_reused_and_then_closed_without_another_request(admin, database, monkeypatch):
    monkeypatch.setattr(connections, "SHARED_WAIT_S", 0.0)
    monkeypatch.setattr(connections, "SURPLUS_S", 0.1)
    monkeypatch.setattr(connections, "time", clock := SimpleNamespace(monotonic=lambda: 100.0))

    def burst():
        with pool.use() as first, pool.use() as second, pool.use() as third:
            return {first, second, third}

    with closing(connections.Connections(PostgresUrl.parse(database), keep=1)) as pool:
        assert burst() == burst()
        clock.monotonic = lambda: 101.0
        until(lambda: count_connections(admin) == 1)


@pytest.mark.critical
def test_queries_and_notifications_recover_after_the_listen_connection_is_killed(admin, database):
    with closing(PostgresLedger(database, "test")) as ledger:
        notified = start_listening(ledger)
        lost_pid = backend_pid(ledger)
        admin.execute("SELECT pg_terminate_backend(%s)", [lost_pid])
        until(lambda: backend_pid(ledger) != lost_pid)
        assert notified.wait(DEADLINE_S), "it reconnects"
        notified.clear()
        admin.execute("NOTIFY redrive")
        assert notified.wait(DEADLINE_S)


def test_heartbeats_keep_their_own_connection_only_while_leases_are_held(admin, database):
    with closing(PostgresLedger(f"{database}?notify=off", "test")) as ledger:
        worker = asyncio.run(ledger.register_worker("w", [JOB]))
        ledger.submit(EnqueueRequest("library", "tests", [work("a")]), {})
        (lease,) = asyncio.run(ledger.claim(worker, [JOB], LaneDemand(1), LEASE)).leases
        assert not ledger.extend_sync(worker, [(lease.seq, lease.fence)], LEASE).lost
        until(lambda: count_connections(admin) == 2)
        ledger.extend_sync(worker, [], LEASE)
        until(lambda: count_connections(admin) == 1)


@pytest.mark.parametrize("notify", ["on", "off"])
def test_a_busy_worker_shares_its_connection_when_the_server_refuses_more(postgres, admin, database, notify):
    with closing(PostgresLedger(f"{database}?notify={notify}", "test")) as ledger, postgres.connect() as superuser_conn:
        worker = asyncio.run(ledger.register_worker("w", [JOB]))
        if notify == "on":
            start_listening(ledger)
        backend_pid(ledger)
        until(lambda: count_connections(admin) == 1)
        superuser_conn.execute(f'ALTER DATABASE "{admin.info.dbname}" ALLOW_CONNECTIONS false')
        try:
            ledger._transactions.connections._busy_until = float("inf")
            ledger.submit(EnqueueRequest("library", "tests", [work("a")]), {})
            (lease,) = asyncio.run(ledger.claim(worker, [JOB], LaneDemand(1), LEASE)).leases
            with ThreadPoolExecutor(4) as threads:
                heartbeats = threads.map(
                    lambda _: ledger.extend_sync(worker, [(lease.seq, lease.fence)], LEASE), range(4)
                )
                assert len(set(threads.map(lambda _: backend_pid(ledger), range(20)))) == 1
                assert not any(beat.lost for beat in heartbeats)
            assert asyncio.run(ledger.close_attempts(worker, [AttemptCompletion.of(lease, DELIVERED, 0.0, 1)])) == [
                CompletionStatus.APPLIED
            ]
        finally:
            superuser_conn.execute(f'ALTER DATABASE "{admin.info.dbname}" ALLOW_CONNECTIONS true')
