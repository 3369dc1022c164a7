"""PostgreSQL and the way to it fail under load. Then the faults stop, everything ends, and the three logs agree."""

import contextlib
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from typing import Any

import psycopg
import pytest
from examples.demo.checker import CheckerReport
from tests.support.services.pgbouncer import PgBouncer
from tests.support.services.postgres import PostgresServer
from tests.support.services.proxy import Proxy
from tests.support.waiting import DEADLINE_S, until
from tests.worker.crash.conftest import MakeRig
from tests.worker.crash.rig import Process, Rig
from tests.worker.crash.scenario import STOP_FILE
from tests.worker.crash.story import RUNS, prefix, run_crash

LOAD = {"events": {"ok": 6, "flaky": 2}, "jobs": {"plain": 2, "sync": 2}}
"""One turn of the stream."""
TIMEOUT_S = 30.0
"""Until everything has ended, once faults have: leases, the reaper, and what backoff of a loaded machine is left."""
LONG_TIMEOUT_S = 60.0
APPLICATION_NAME = "redrive"
TERMINATE_SESSIONS = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = %s"


@pytest.fixture(scope="module")
def server() -> Iterator[PostgresServer]:
    with PostgresServer.start(shared_buffers="64MB", max_connections=60) as process:
        yield process


@pytest.fixture
def ledger_factory(server: PostgresServer) -> Iterator[Callable[[], str]]:
    names: list[str] = []

    def new() -> str:
        names.append(server.create_database())
        return server.url(names[-1])

    yield new
    for name in names:
        server.drop_database(name)


def count_attempts(rig: Rig) -> int:
    """How many attempts have ended."""
    return int(rig.rows("SELECT count(*) AS n FROM attempt")[0]["n"])


def wait_for_progress(rig: Rig, attempts: int = 60) -> None:
    """Wait until work has flowed."""
    target = count_attempts(rig) + attempts
    until(
        lambda: count_attempts(rig) >= target, TIMEOUT_S, description=f"work flows: {rig.stderr_tails()}", every_s=0.05
    )


def wait_until_started(rig: Rig, workers: list[Process]) -> None:
    """A worker that cannot open the ledger exits, so faults must not begin while one is starting."""
    until(
        lambda: {row["pid"] for row in rig.rows("SELECT pid FROM worker")} >= {worker.pid for worker in workers},
        TIMEOUT_S,
        description="every worker starts",
        every_s=0.05,
    )


@contextlib.contextmanager
def under_load(rig: Rig, workers: list[Process]) -> Iterator[None]:
    """Work is handed over all the time. When the faults in the body are over, everything ends, and is sound."""
    producer = rig.start("stream")
    wait_until_started(rig, workers)
    wait_for_progress(rig)
    yield
    (rig.folder / STOP_FILE).touch()
    assert producer.wait() == 0, rig.stderr_tails()
    drain_and_stop(rig, workers)


def drain_and_stop(rig: Rig, workers: list[Process]) -> None:
    """Everything ends soon, and every worker still lives to be told to stop."""
    count_unfinished = "SELECT count(*) AS n FROM delivery_state WHERE disposition <= 1"
    until(
        lambda: rig.rows(count_unfinished)[0]["n"] == 0,
        TIMEOUT_S,
        description=f"everything ends: {rig.stderr_tails()}",
        every_s=0.05,
    )
    assert all(worker.running for worker in workers), rig.stderr_tails()
    for worker in workers:
        worker.signal(signal.SIGTERM)
    assert [worker.wait() for worker in workers] == [0] * len(workers), rig.stderr_tails()


def assert_all_delivered(rig: Rig, min_deliveries: int) -> CheckerReport:
    """Nothing is lost, charged twice or without an explanation, and it was enough to mean something."""
    report = rig.assert_consistent()
    assert report.counts["deliveries"] == report.counts["acknowledged"] >= min_deliveries
    assert report.counts["delivered"] == report.counts["deliveries"]
    return report


def make_load_rig(make_rig: MakeRig, **fields: Any) -> Rig:
    return make_rig(**{**LOAD, "max_attempts": 20, "first_byte": 4.0, "lease": 2.0, **fields})


def start_workers(rig: Rig, count: int = 2, **options: Any) -> list[Process]:
    return [rig.start("serve", **options) for _ in range(count)]


# The server.


@pytest.mark.full
@pytest.mark.promise("postgres-reconnects", "postgres-chaos")
def test_deliveries_complete_despite_database_crash_restarts(server: PostgresServer, make_rig: MakeRig) -> None:
    rig = make_load_rig(make_rig)
    with under_load(rig, start_workers(rig)):
        for _ in range(2):
            server.restart("immediate")
            wait_for_progress(rig)
    assert_all_delivered(rig, 100)


@pytest.mark.promise("postgres-reconnects")
@pytest.mark.full
def test_deliveries_complete_despite_a_temporarily_read_only_database(
    server: PostgresServer, make_rig: MakeRig
) -> None:
    rig = make_load_rig(make_rig)
    with under_load(rig, start_workers(rig)):
        server.read_only(True)
        try:
            before = count_attempts(rig)
            time.sleep(1.5)  # the fault's length
            assert count_attempts(rig) == before
        finally:
            server.read_only(False)
        wait_for_progress(rig)
    assert_all_delivered(rig, 70)


@pytest.mark.promise("postgres-reconnects")
@pytest.mark.full
def test_deliveries_complete_despite_connection_exhaustion(server: PostgresServer, make_rig: MakeRig) -> None:
    rig = make_load_rig(make_rig)
    with under_load(rig, start_workers(rig)):
        with ExitStack() as connections:
            control = connections.enter_context(server.connect())
            deadline = time.monotonic() + 1.5
            refused = 0
            while time.monotonic() < deadline or not refused:
                control.execute(TERMINATE_SESSIONS, [APPLICATION_NAME])
                with pytest.raises(psycopg.OperationalError, match="too many clients"):  # noqa: PT012
                    while True:
                        connections.enter_context(server.connect())
                refused += 1
                assert time.monotonic() < deadline + 20
        wait_for_progress(rig)
    assert_all_delivered(rig, 70)


@pytest.mark.promise("postgres-reconnects")
@pytest.mark.full
def test_deliveries_complete_despite_repeated_session_termination(server: PostgresServer, make_rig: MakeRig) -> None:
    rig = make_load_rig(make_rig)
    with under_load(rig, start_workers(rig)):
        killed = 0
        for _ in range(12):
            killed += server.kill_sessions(APPLICATION_NAME)
            time.sleep(0.1)  # the faults' rate
        assert killed >= 12
        wait_for_progress(rig)
    assert_all_delivered(rig, 70)


@pytest.mark.promise("postgres-notify-hint")
@pytest.mark.full
def test_worker_reconnects_after_losing_its_listen_connection(server: PostgresServer, make_rig: MakeRig) -> None:
    """The poll interval is a minute, so the worker finds work only by reconnecting or through a notification."""
    rig = make_rig(events={"ok": 3}, jobs={}, poll=60.0, first_byte=4.0, lease=10.0)
    worker = rig.start("serve")
    until(lambda: rig.rows("SELECT 1 FROM worker") != [], description="the worker starts", every_s=0.05)
    with server.connect() as control:
        assert control.execute(TERMINATE_SESSIONS, [APPLICATION_NAME]).fetchall()
    rig.produce()
    drain_and_stop(rig, [])
    with under_load(rig, [worker]):
        pass
    assert_all_delivered(rig, 60)


# The way to it.


@pytest.mark.full
@pytest.mark.promise("postgres-chaos")
def test_another_worker_takes_over_when_a_network_partition_outlasts_the_lease(
    server: PostgresServer, make_rig: MakeRig
) -> None:
    """Another worker takes over; what the one that was cut off knows arrives late, and is kept as evidence."""
    rig = make_load_rig(make_rig, jobs={"blocking": 1}, events={}, lease=0.5)
    rig.produce()
    with Proxy.start(server.url()) as proxy:
        partitioned_worker = rig.start("serve", ledger=proxy.url_of(rig.server))
        until(lambda: len(rig.starts()) == 1, description="it is called", every_s=0.05)
        proxy.freeze(True)
        second_worker = rig.start("serve")
        until(lambda: len(rig.starts()) == 2, description="another worker takes over", every_s=0.05)
        (rig.folder / "release").touch()
        until(lambda: rig.deliveries()[0]["disposition"] == "delivered", description="it is done", every_s=0.05)
        proxy.freeze(False)
        drain_and_stop(rig, [partitioned_worker, second_worker])
    (row,) = rig.deliveries()
    assert [(attempt["outcome"], attempt["category"]) for attempt in rig.attempts(row["seq"])] == [
        ("unknown", "worker_lost"),
        ("delivered", "ok"),
    ]
    kinds = rig.rows("SELECT kind, fence FROM transition")
    assert kinds == [{"kind": "evidence_delivered", "fence": 1}]
    rig.assert_consistent()


@pytest.mark.promise("postgres-ambiguous-commit", "postgres-chaos")
@pytest.mark.full
def test_lost_database_responses_cause_no_expired_leases_or_duplicates(
    server: PostgresServer, make_rig: MakeRig
) -> None:
    """With leases that nothing outlasts: what was reserved is found again, not left to expire."""
    rig = make_load_rig(make_rig, lease=60.0)
    statements = (".reserve(", "close_attempts", ".accept(", "publish_events", "COMMIT")
    with Proxy.start(server.url()) as proxy:
        proxy_url = proxy.url_of(rig.server)
        workers = start_workers(rig, ledger=proxy_url)
        producer = rig.start("stream", ledger=proxy_url)
        wait_for_progress(rig)
        for text in statements * 2:
            proxy.cut_after(text).wait(DEADLINE_S)
            proxy.cut_before(text).wait(DEADLINE_S)
        wait_for_progress(rig)
        (rig.folder / STOP_FILE).touch()
        assert producer.wait() == 0, rig.stderr_tails()
        drain_and_stop(rig, workers)
        assert proxy.counters.cut_after == proxy.counters.cut_before == len(statements) * 2
    assert rig.rows("SELECT seq FROM attempt WHERE category = 'worker_lost'") == []
    report = assert_all_delivered(rig, 70)
    assert report.counts["duplicates_explained"] == 0


@pytest.mark.promise("postgres-chaos")
@pytest.mark.full
def test_deliveries_complete_despite_repeated_network_partitions(server: PostgresServer, make_rig: MakeRig) -> None:
    rig = make_load_rig(make_rig, lease=0.5)
    with Proxy.start(server.url()) as proxy:
        partitioned_worker = rig.start("serve", ledger=proxy.url_of(rig.server))
        with under_load(rig, [partitioned_worker, rig.start("serve")]):
            for _ in range(5):
                proxy.freeze(True)
                time.sleep(1.2)  # the fault's length: more than a lease
                proxy.freeze(False)
                wait_for_progress(rig)
                proxy.refuse(True)
                proxy.cut_all()
                time.sleep(0.5)
                proxy.refuse(False)
                wait_for_progress(rig)
    assert_all_delivered(rig, 200)


# The workers.


@pytest.mark.promise("postgres-clock", "postgres-chaos")
@pytest.mark.full
def test_worker_clock_skew_does_not_affect_the_ledger(make_rig: MakeRig) -> None:
    rig = make_load_rig(make_rig)
    started_us = time.time_ns() // 1000
    workers = [rig.start("serve", skew_s=3600), rig.start("serve", skew_s=-3600)]
    with under_load(rig, workers):
        count_workers = "SELECT count(DISTINCT worker) AS n FROM attempt"
        until(lambda: rig.rows(count_workers)[0]["n"] == 2, TIMEOUT_S, description="both have worked", every_s=0.05)
        wait_for_progress(rig)
    report = assert_all_delivered(rig, 70)
    assert report.counts["unknown"] == 0
    ((first, last),) = [
        row.values() for row in rig.rows("SELECT min(started_at) AS a, max(ended_at) AS b FROM attempt")
    ]
    assert started_us <= first < last <= time.time_ns() // 1000
    waits = rig.rows("SELECT next_at - ended_at AS us FROM attempt WHERE next_at IS NOT NULL")
    assert waits
    assert all(10_000 <= row["us"] <= 200_000 for row in waits)


@pytest.mark.promise("postgres-chaos")
@pytest.mark.full
def test_deliveries_complete_despite_workers_suspended_past_their_lease(make_rig: MakeRig) -> None:
    rig = make_load_rig(make_rig, lease=0.5)
    workers = start_workers(rig)
    with under_load(rig, workers):
        for turn in range(6):
            worker = workers[turn % 2]
            worker.signal(signal.SIGSTOP)
            time.sleep(1.2)  # the fault's length: more than a lease
            worker.signal(signal.SIGCONT)
            wait_for_progress(rig)
    assert_all_delivered(rig, 200)


# A pooler in between.


@pytest.fixture
def pooler(server: PostgresServer) -> Iterator[PgBouncer]:
    with PgBouncer.start(server) as process:
        yield process


def pooled_url(pooler: PgBouncer, url: str) -> str:
    return pooler.url(url.rpartition("/")[2], notify="off", pooled="on")


@pytest.mark.promise("postgres-pooler")
@pytest.mark.full
def test_deliveries_complete_despite_worker_kills_behind_a_transaction_pooler(
    server: PostgresServer, pooler: PgBouncer, ledger_factory: Callable[[], str], make_rig: MakeRig
) -> None:
    rig = make_load_rig(make_rig, ledger=pooled_url(pooler, ledger_factory()))
    workers = start_workers(rig)
    with under_load(rig, workers):
        workers[0].signal(signal.SIGKILL)
        workers[0].wait()
        workers[0] = rig.start("serve")
        wait_until_started(rig, workers)
        for _ in range(4):
            server.kill_sessions()
            wait_for_progress(rig, 20)
        pooler.stop()
        pooler.start_again()
        wait_for_progress(rig)
    assert_all_delivered(rig, 70)


@pytest.mark.promise("postgres-pooler")
@pytest.mark.full
@pytest.mark.parametrize(("name", "kind"), RUNS)
def test_delivery_succeeds_after_a_kill_at_each_failpoint_behind_a_transaction_pooler(
    tmp_path: Any, pooler: PgBouncer, ledger_factory: Callable[[], str], name: str, kind: str
) -> None:
    from tests.worker.crash.rig import receiver

    with receiver(tmp_path / "receiver", [prefix(name, kind)]) as process:
        run = run_crash(name, kind, tmp_path / "rig", process, pooled_url(pooler, ledger_factory()))
    assert run.at_end.disposition == "delivered"
