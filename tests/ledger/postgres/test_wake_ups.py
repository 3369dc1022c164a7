"""Notifications for the application's transactions, and listening beside a transaction pooler."""

import asyncio
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing
from itertools import takewhile
from typing import Any

import psycopg
import pytest
from tests.support.engine_support import idle_worker
from tests.support.services.pgbouncer import PgBouncer
from tests.support.services.postgres import PostgresServer
from tests.support.services.proxy import Proxy
from tests.support.waiting import DEADLINE_S, until_async

from redrive import ConfigError, Context, Redrive, WorkerSettings
from redrive.ledger.opening import redact_url
from redrive.ledger.postgres import checks, coalesce, polling
from redrive.ledger.postgres.commit_watch import WATCH_S, CommitWatch
from redrive.ledger.postgres.connect import PostgresUrl

Connection = psycopg.Connection[Any]


@pytest.fixture
def app(database: str) -> Iterator[Redrive]:
    """A producer whose rate limit for NOTIFY never recovers."""
    with Redrive(database) as producer:
        producer.init()
        producer.handler("job")(lambda context, payload: None)
        producer.ledger._coalescer._clock = lambda: 0.0
        yield producer


@pytest.fixture
def listener(app: Redrive, database: str) -> Iterator[Connection]:
    with psycopg.connect(database, autocommit=True) as conn:
        conn.execute("LISTEN redrive")
        yield conn


@pytest.fixture(scope="module")
def pooler(postgres: PostgresServer) -> Iterator[PgBouncer]:
    with PgBouncer.start(postgres) as bouncer:
        yield bouncer


def take_senders(listener: Connection) -> list[int]:
    """Return the backend PID of each notification that was committed since the last call."""
    listener.execute("NOTIFY redrive, 'end'")
    with closing(listener.notifies(timeout=DEADLINE_S)) as notifications:
        return [notification.pid for notification in takewhile(lambda n: n.payload != "end", notifications)]


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("postgres-notify-hint")
def test_overlapping_transactions_each_notify_when_they_commit(app: Redrive, listener: Connection) -> None:
    with psycopg.connect(app.url) as first, psycopg.connect(app.url) as second:
        app.enqueue("job", key=1, connection=first)
        app.enqueue("job", key=2, connection=second)
        for conn in (first, second):
            conn.commit()
            assert take_senders(listener) == [conn.info.backend_pid]


@pytest.mark.slow
@pytest.mark.promise("postgres-notify-hint")
def test_only_a_burst_of_the_applications_commits_carries_a_notification(app: Redrive, listener: Connection) -> None:
    with psycopg.connect(app.url) as conn:
        for now, allowed in ((0.0, 20), (0.045, 5)):
            app.ledger._coalescer._clock = lambda now=now: now
            app.ledger._coalescer._commit_watch = None  # its notifications would use some of the allowance
            for number in range(25):
                app.enqueue("job", key=f"{now} {number}", connection=conn)
                conn.commit()
            assert take_senders(listener) == [conn.info.backend_pid] * allowed


@pytest.mark.slow
@pytest.mark.promise("postgres-notify-hint")
@pytest.mark.parametrize("isolation", ["READ COMMITTED", "REPEATABLE READ"])
def test_transaction_beyond_the_burst_is_announced_after_its_commit(
    app: Redrive, listener: Connection, monkeypatch: pytest.MonkeyPatch, isolation: str
) -> None:
    monkeypatch.setattr(coalesce, "NOTIFY_BURST", 0)
    app.ledger._coalescer._budget_spent_until = 0.0
    with psycopg.connect(app.url) as conn:
        conn.execute(f"SET TRANSACTION ISOLATION LEVEL {isolation}")
        with conn.transaction():  # a savepoint
            app.enqueue("job", key=1, connection=conn)
        assert list(listener.notifies(timeout=DEADLINE_S, stop_after=1)), "the watch has begun"
        take_senders(listener)
        conn.commit()
        notification, *_ = listener.notifies(timeout=DEADLINE_S, stop_after=1)
        assert notification.pid != conn.info.backend_pid


def test_watch_notifies_only_when_a_transaction_ends_and_gives_up_on_a_long_one(
    app: Redrive, listener: Connection
) -> None:
    now = 0.0
    watch = CommitWatch(app.ledger._notifier.notify_ended, lambda: now)
    woken = threading.Event()
    app.ledger._notifier._workers.append(woken.set)
    assert watch.delay_s() is None
    with psycopg.connect(app.url) as short, psycopg.connect(app.url) as long:
        for conn in (short, long):
            conn.execute("SELECT pg_current_xact_id()")
            watch.add()
        notified = 0
        while watch.check():  # other tests' transactions may end too
            notified += 1
        assert len(take_senders(listener)) == notified >= 1
        woken.clear()
        short.commit()
        assert watch.check()
        assert len(take_senders(listener)) == 1
        assert woken.is_set(), "a worker in this process ignores the NOTIFY"
        now = 1.0
        assert watch.delay_s() == pytest.approx(0.1)
        now = WATCH_S
        assert watch.delay_s() is None


@pytest.mark.slow
@pytest.mark.promise("postgres-notify-hint")
@pytest.mark.parametrize("parameters", [{"pooled": "on"}, {}], ids=["configured", "detected"])
def test_worker_behind_a_pooler_is_woken_through_the_listen_address(
    app: Redrive, postgres: PostgresServer, pooler: PgBouncer, parameters: dict[str, str]
) -> None:
    url = pooler.url(app.url.rpartition("/")[2], listen=f"127.0.0.1:{postgres.port}", **parameters)
    payloads = []
    with Redrive(url, worker=WorkerSettings(poll_s=600)) as worker, Redrive(url) as producer:
        worker.ledger.stamp = lambda: 0  # no polls
        producer.handler("job")(lambda context, payload: None)

        @worker.handler("job")
        async def job(context: Context, payload: str) -> None:
            payloads.append(payload)

        async def main() -> None:
            async with idle_worker(worker):
                await until_async(lambda: worker.ledger._notifier.notification_count)
                with psycopg.connect(url.partition("?")[0]) as conn:
                    producer.enqueue("job", "woken", key=1, connection=conn)
                await until_async(lambda: payloads and worker.ledger._notifier.notification_count > 1)
                assert worker.ledger.url.pooled
                assert worker.ledger._transactions.connections.lender is None

        asyncio.run(main())


@pytest.mark.slow
@pytest.mark.promise("postgres-notify-hint")
@pytest.mark.parametrize("listener_state", ["idle", "lent", "lost"])
def test_listening_worker_finds_a_job_that_was_not_announced(
    app: Redrive, monkeypatch: pytest.MonkeyPatch, listener_state: str
) -> None:
    monkeypatch.setattr(polling, "LISTENING_POLL_INTERVAL_S", 0.05)
    payloads = []
    with ExitStack() as stack:
        proxy = stack.enter_context(Proxy.start(app.url))
        url = f"{app.url}?listen=127.0.0.1:{proxy.port}" if listener_state == "lost" else app.url
        worker = stack.enter_context(Redrive(url, worker=WorkerSettings(poll_s=600)))
        producer = stack.enter_context(Redrive(f"{app.url}?notify=off"))
        for application in (worker, producer):
            application.handler("job")(lambda context, payload: payloads.append(payload))
        notifier = worker.ledger._notifier

        async def main() -> None:
            async with idle_worker(worker):
                await until_async(lambda: notifier.notification_count and worker.ledger._poller._watches)
                if listener_state == "lent":
                    assert notifier._listener.lend(DEADLINE_S)
                    stack.callback(notifier._listener.take_back)
                elif listener_state == "lost":
                    proxy.refuse(True)
                    proxy.cut_all()
                    await until_async(lambda: not notifier.listening)
                producer.enqueue("job", "polled", key=1)
                await until_async(lambda: payloads)

        asyncio.run(main())


@pytest.mark.slow
def test_check_reports_whether_notifications_reach_the_listen_address(
    app: Redrive, postgres: PostgresServer, pooler: PgBouncer, monkeypatch: pytest.MonkeyPatch
) -> None:
    def state(address: str) -> str:
        url = PostgresUrl.parse(pooler.url(app.url.rpartition("/")[2], listen=address, password="hunter2"))
        results = {result.check: result for result in checks.run_checks(url, "development")}
        assert "hunter2" not in repr((url, results))
        assert results["pooler"].state == "ok"
        return results["listen"].state

    assert state(f"127.0.0.1:{postgres.port}") == "ok"
    monkeypatch.setattr(checks, "_NOTIFICATION_TIMEOUT_S", 0.05)
    assert state(f"127.0.0.1:{postgres.port}/postgres") == "warning"
    assert state(f"127.0.0.1:{postgres.port}/missing") == "warning"
    assert state(f"127.0.0.1:{pooler.port}") == "warning"


def test_listen_accepts_several_servers_and_a_database() -> None:
    url = PostgresUrl.parse("postgresql://pooler:6432/pool?listen=db,[::1]:5433/shop")
    assert url.listen.items() >= {"host": "db,::1", "port": "5432,5433", "dbname": "shop"}.items()
    assert not PostgresUrl.parse("postgresql://pooler/shop?listen=db&notify=off").notify


@pytest.mark.parametrize(
    "address",
    [
        "",
        "on",
        "ann:hunter2",
        "postgresql://ann:hunter2%40db/shop",
        "db/shop%3Fpassword=hunter2",
        "a:hunter2&listen=db",
    ],
)
def test_invalid_listen_address_is_refused_without_being_shown(address: str) -> None:
    url = f"postgresql://pooler/shop?listen={address}"
    with pytest.raises(ConfigError) as error:
        PostgresUrl.parse(url)
    assert "hunter2" not in f"{error.value} {redact_url(url)}"
