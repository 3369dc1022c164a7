"""Ticket queues, the relay role, scaling from zero and switching between mechanisms."""

import asyncio
import contextlib
import time
from types import SimpleNamespace

import pytest
import redis
from tests.support.mechanism_rig import BROKERS, Fleet, new_queue, on_queue, rows, wipe
from tests.support.services.brokers import RedisServer
from tests.support.waiting import until, until_async

from redrive import Redrive
from redrive.domain.limits import Gate, GateKind
from redrive.domain.ports import RenewalResult
from redrive.domain.units import HOUR
from redrive.errors import RedriveError
from redrive.ledger.stats.startable import count_startable
from redrive.runtime import relay_role, ticket_worker
from redrive.worker import heartbeat
from redrive.worker.queues.broker import TicketBroker
from redrive.worker.queues.relay import LaggingDepth
from redrive.worker.queues.url import BrokerUrl

on_brokers = pytest.mark.parametrize("mechanism", BROKERS, indirect=True)
on_redis = pytest.mark.parametrize("mechanism", ["redis"], indirect=True)
without_broker = pytest.mark.parametrize("mechanism", ["database"], indirect=True)
on_sqlite = pytest.mark.parametrize("url", ["sqlite"], indirect=True)
on_postgres = pytest.mark.parametrize("url", ["postgres"], indirect=True)


@pytest.fixture(autouse=True)
def no_periodic_polls(monkeypatch: pytest.MonkeyPatch) -> None:
    """Stop workers from finding work or an expired role by themselves, which would hide a missing ticket."""
    monkeypatch.setattr(ticket_worker, "EXPIRY_S", 1e6)


async def depth_becomes(broker: TicketBroker, depth: int) -> None:
    async def has_depth() -> bool:
        return await broker.depth() == depth

    await until_async(has_depth, every_s=0.05)


@pytest.mark.slow
@on_brokers
def test_each_receive_removes_exactly_one_job_notification_from_the_broker(mechanism: str) -> None:
    async def scenario(broker: TicketBroker) -> None:
        assert (await broker.depth(), await broker.take(0), await broker.take(1)) == (0, False, False)
        waiting = asyncio.create_task(broker.take(20))
        await broker.send(12)
        assert await waiting
        assert await broker.take(0)
        await depth_becomes(broker, 10)

    on_queue(mechanism, scenario)


@pytest.mark.slow
@on_brokers
def test_messages_of_another_application_are_left_in_the_queue(mechanism: str) -> None:
    async def scenario(broker: TicketBroker) -> None:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(f"redrive.worker.queues.{BrokerUrl.parse(mechanism).kind}.TICKET", '{"order": 1}')
            await broker.send(3)
        for request in (broker.take, broker.take, broker.send):
            with pytest.raises(RedriveError):
                await request(5)

    on_queue(mechanism, scenario)
    on_queue(mechanism, lambda broker: depth_becomes(broker, 3))


@pytest.mark.slow
@on_sqlite
@on_brokers
@pytest.mark.full_except("redis-sqlite")
def test_relay_process_announces_due_jobs_on_the_broker_and_a_short_lived_worker_consumes_the_messages(
    fleet: Fleet,
) -> None:
    fleet.enqueue("plain", 10)
    with fleet.running(as_relay=True):
        until(lambda: on_queue(fleet.mechanism, TicketBroker.depth) >= 3)  # 10 deliveries for workers with 4 slots
        on_queue(fleet.mechanism, wipe)
        until(lambda: on_queue(fleet.mechanism, TicketBroker.depth))
        assert not fleet.attempts
    with fleet.app() as app:
        asyncio.run(app.work(burst=True))
    assert len(fleet.attempts) == 10
    assert on_queue(fleet.mechanism, TicketBroker.depth) == 0


@pytest.mark.slow
@on_redis
@pytest.mark.full_except("postgres-redis")
def test_standalone_relay_enqueues_scheduled_jobs(fleet: Fleet) -> None:
    app = fleet.app(schedules={"hourly": {"every": "1h", "handler": "job"}})
    with fleet.running(app, as_relay=True):
        until(lambda: rows(app, "SELECT name FROM @job_schedule"))
        app.schedules.run("hourly", reason="test")
        on_queue(fleet.mechanism, lambda broker: depth_becomes(broker, 1))
    assert rows(fleet.producer, "SELECT handler FROM @delivery") == [("job",)]


@pytest.mark.slow
@on_sqlite
@on_brokers
@pytest.mark.full_except("redis-sqlite")
def test_another_worker_takes_over_sending_job_notifications_when_the_current_sender_stops(fleet: Fleet) -> None:
    with contextlib.ExitStack() as first:
        first.enter_context(fleet.running())
        until(fleet.has_relay)
        with fleet.running():
            first.close()
            fleet.enqueue("delayed", delay=0.5)
            fleet.finish()
            until(fleet.has_relay)
    assert not fleet.has_relay()


@pytest.mark.slow
@on_redis
@pytest.mark.full_except("sqlite-redis")
def test_no_scheduled_run_is_skipped_while_another_worker_takes_over_sending_job_notifications(fleet: Fleet) -> None:
    """Workers that define a schedule but leave it to the relay are no evidence that it was removed."""
    now = [(time.time_ns() // 1000 // HOUR + 1) * HOUR - 5_000_000]

    def worker() -> Redrive:
        app = fleet.app(schedules={"hourly": {"every": "1h", "handler": "other"}}, clock=lambda: now[0])
        app.handler("other")(lambda ctx, payload: None)
        return app

    def owner() -> list[tuple[int]]:
        return rows(fleet.producer, "SELECT worker FROM @job_schedule")

    with contextlib.ExitStack() as first, contextlib.ExitStack() as standbys, pytest.MonkeyPatch.context() as patch:
        first.enter_context(fleet.running(worker()))
        until(fleet.has_relay)
        patch.setattr(relay_role, "try_win_election", lambda ledger, name, every_s: every_s < 10)  # renewals only
        for number in (2, 3):
            standbys.enter_context(fleet.running(worker()))
            until(lambda: owner() == [(number,)])  # noqa: B023
        with fleet.running(worker()):
            until(lambda: owner() == [(4,)])
        now[0] += 3_000_000
        until(lambda: owner() == [(1,)])
        first.close()
        now[0] += 4_000_000  # the run falls due while there is no relay
    with fleet.running(worker()):
        assert until(lambda: rows(fleet.producer, "SELECT decision FROM @job_occurrence")) == [("run",)]


@pytest.mark.slow
@on_redis
@pytest.mark.promise("schedule-definitions")
@pytest.mark.full_except("sqlite-redis")
def test_changed_schedule_runs_while_the_previous_deploy_still_has_a_relay(fleet: Fleet) -> None:
    old, new = (
        fleet.app(schedules={"yearly": {"cron": "@yearly", "handler": "other", "payload": {"release": release}}})
        for release in (1, 2)
    )
    releases: list[int] = []
    for app in (old, new):
        app.handler("other")(lambda ctx, payload: releases.append(payload["release"]))
    with fleet.running(old):
        until(fleet.has_relay)
        with fleet.running(new):
            until(lambda: rows(fleet.producer, "SELECT worker FROM @job_schedule") == [(2,)])
            new.schedules.run("yearly")
            assert until(lambda: releases) == [2]


@on_postgres
@on_redis
@pytest.mark.full
def test_an_idle_worker_closes_its_connections_and_reopens_them(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ticket_worker, "IDLE_S", 0.3)
    sessions = "SELECT pid FROM pg_stat_activity WHERE application_name = 'standby' AND datname = current_database()"
    with fleet.running(as_relay=True):
        until(fleet.has_relay)
        fleet.url += "?application_name=standby"
        with fleet.running():
            for _ in range(2):
                fleet.enqueue("plain")
                until(lambda: rows(fleet.producer, sessions))
                fleet.finish()
                until(lambda: not rows(fleet.producer, sessions))
    assert len(fleet.attempts) == 2


@pytest.mark.slow
@without_broker
@pytest.mark.full_except("sqlite-database")
def test_workers_poll_during_a_broker_outage(fleet: Fleet, caplog: pytest.LogCaptureFixture) -> None:
    with RedisServer() as server:
        fleet.mechanism = server.url
        with fleet.running(as_relay=True):
            until(fleet.has_relay)
            with fleet.running():
                server.kill()
                fleet.enqueue("during", delay=0.3)
                fleet.finish()
                server.start()
                until(lambda: "queue has recovered" in caplog.text)
                fleet.enqueue("after", delay=0.3)
                fleet.finish()
    assert [attempt.name for attempt in fleet.attempts] == ["during", "after"]


@pytest.mark.slow
@on_sqlite
@without_broker
@pytest.mark.parametrize("fault", ["stopped", "full"])
def test_sending_tickets_recovers_only_when_the_broker_accepts_one(
    fleet: Fleet, fault: str, caplog: pytest.LogCaptureFixture
) -> None:
    def messages() -> list[str]:
        return [record.levelname for record in caplog.records if record.getMessage().startswith("sending tickets")]

    def run_job() -> None:
        fleet.enqueue("job", delay=0.1)
        fleet.finish()

    caplog.set_level("INFO", "redrive.worker")
    with RedisServer() as server, redis.Redis.from_url(server.url) as client:
        fleet.mechanism = server.url
        with fleet.running():
            until(fleet.has_relay)
            server.kill() if fault == "stopped" else client.config_set("maxmemory", 1)
            until(lambda: run_job() or messages())
            for _ in range(3):
                run_job()
            assert messages() == ["ERROR"]
            server.start() if fault == "stopped" else client.config_set("maxmemory", 0)
            until(lambda: run_job() or messages() == ["ERROR", "WARNING"])


@pytest.mark.slow
@on_sqlite
@on_redis
def test_worker_that_sends_job_notifications_runs_the_job_itself_if_the_notifications_are_lost(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(TicketBroker, "send", lambda self, count: asyncio.sleep(0))
    with fleet.running():
        fleet.enqueue("delayed", delay=0.3)
        fleet.finish()
    assert len(fleet.attempts) == 1


@without_broker
@pytest.mark.full
def test_switching_the_broker_that_notifies_workers_loses_and_repeats_no_job_in_flight(
    fleet: Fleet, request: pytest.FixtureRequest
) -> None:
    brokers = [new_queue(kind, request.getfixturevalue(f"{kind}_url")) for kind in BROKERS]
    with contextlib.ExitStack() as workers:
        for step, mechanism in enumerate(["database", *brokers, "database"]):
            stop = workers.enter_context(fleet.running(fleet.app(mechanism)))
            fleet.enqueue(f"blocking {step}")
            until(lambda: fleet.started(f"blocking {step}"))  # noqa: B023
            fleet.enqueue("delayed", delay=0.3)
            fleet.enqueue("failing")
            if step < 4:
                stop()
        fleet.finish()
    assert [len(fleet.started(f"blocking {step}")) for step in range(5)] == [1] * 5
    assert (len(fleet.started("delayed")), len(fleet.started("failing"))) == (5, 15)


@pytest.mark.slow
@without_broker
def test_count_of_jobs_to_notify_workers_about_excludes_those_blocked_by_limits_or_pauses(fleet: Fleet) -> None:
    app = fleet.producer

    def count(handler: str = "job", cap: int = 100) -> int:
        return app.ledger.read_sync(lambda tx: count_startable(tx, app.ledger.estimate(), [(handler, 1)], cap))[0]

    for tenant in ("a", "b"):
        fleet.enqueue("plain", 5, tenant=tenant, destination="shared")
    fleet.enqueue("plain", 5, tenant="c")
    fleet.enqueue("later", delay="1h")
    assert (count(), count(cap=7), count("other")) == (15, 7, 0)
    app.limits.set(Gate(GateKind.DESTINATION, "shared"), concurrency=2)
    assert count() == 2 + 5
    app.limits.set(Gate(GateKind.TENANT, "c"), rate="1/s", burst=3)
    assert count() == 2 + 3
    app.pause(handler="job", as_is=True, reason="test")
    assert count() == 0


def test_outdated_broker_queue_depth_causes_neither_too_many_nor_too_few_job_notifications() -> None:
    too_low, too_high, moving = LaggingDepth(), LaggingDepth(), LaggingDepth()
    assert 20 < sum(too_low.missing(20, 0, 1, second) for second in range(59)) <= 24
    assert sum(too_high.missing(1, 50, 1, second) for second in range(3)) == 1
    assert sum(moving.missing(20, 0, second, second) for second in range(59)) == 20


def test_idle_worker_sends_fewer_heartbeats_only_while_it_has_no_leases(monkeypatch: pytest.MonkeyPatch) -> None:
    now, held, beats = 0, [], []
    monkeypatch.setattr(heartbeat, "lease_clock", lambda: now)
    heart = heartbeat.Heartbeat(
        lambda _: beats.append(now) or RenewalResult(set()), lambda: held, 30, is_dormant=lambda: True
    )
    for now in range(10, 90, 10):
        if now == 70:
            held.append(SimpleNamespace(key=(1, 1, 0)))
        heart.run_once()
    assert beats == [30, 60, 70, 80]


@on_sqlite
@on_redis
def test_enqueuing_an_outgoing_broker_message_sends_workers_a_job_notification(fleet: Fleet, redis_url: str) -> None:
    app = fleet.app(queues={"orders": {"kind": "redis-stream", "url": redis_url, "queue": "announced"}})
    with fleet.running(app, as_relay=True):
        app.send("orders", b"{}", key="1")
        assert until(lambda: on_queue(fleet.mechanism, TicketBroker.depth)) == 1


@on_redis
@pytest.mark.full_except("sqlite-redis")
def test_worker_finishes_rate_limited_jobs_even_if_no_job_notifications_are_sent(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(relay_role, "try_win_election", lambda ledger, name, every_s: False)
    fleet.producer.limits.set(Gate(GateKind.DESTINATION, "slow"), rate="10/s", burst=1)
    fleet.enqueue("throttled", 5, destination="slow")
    with fleet.running():
        fleet.finish()
    assert len(fleet.attempts) == 5
