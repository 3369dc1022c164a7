"""Failovers, full brokers, trimmed streams and unsupported Redis deployments."""

import asyncio
import contextlib
import json
import selectors
import socket
import socketserver
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import redis
from tests.support.broker_rig import connect, new_queue
from tests.support.cli_rig import run
from tests.support.policies import full_policy
from tests.support.services.brokers import RabbitServer, RedisServer
from tests.support.services.needs import required
from tests.support.services.process import free_port
from tests.support.source_rig import captured_log, running_worker
from tests.support.waiting import until

from redrive import ConfigError, Redrive, RedriveError
from redrive.brokers.adapters import open_broker
from redrive.brokers.broker import BrokerError
from redrive.brokers.settings import parse_queues
from redrive.domain.message import QueueMessage
from redrive.worker.queues.broker import TicketBroker

MESSAGE = QueueMessage(b"{}")
OK = ["delivered/ok"]


@pytest.fixture
def app(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Redrive]:
    monkeypatch.chdir(tmp_path)
    with Redrive() as app:
        app.init()
        yield app


def configure(app: Redrive, table: dict[str, Any]) -> None:
    lines = [f"{name} = {json.dumps(value)}" for name, value in table.items()]
    Path("redrive.toml").write_text("\n".join(["[queues.orders]", *lines]))
    app.add_queues({"orders": table | {"policy": {"max_attempts": 1}}})


def assert_reported_as_blocked() -> None:
    checks = {finding["check"]: finding["state"] for finding in run("check", "-o", "json").json["checks"]}
    status = run("status", "--fail", "-o", "json")
    assert (checks["queue orders"], status.code, status.json["queues"][0]["state"]) == ("failed", 5, "blocked")


def delivered(app: Redrive) -> int:
    return app.operations.status().dispositions["delivered"].count


@contextlib.contextmanager
def primary_endpoint(ports: list[int]) -> Iterator[str]:
    """Forward each new connection to the last of ``ports``, like a host name that follows the primary."""

    class Forwarder(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with socket.create_connection(("127.0.0.1", ports[-1])) as server, contextlib.suppress(OSError):
                peers = {self.request: server, server: self.request}
                selector = selectors.PollSelector()  # select() fails for descriptors above 1023
                for peer in peers:
                    selector.register(peer, selectors.EVENT_READ)
                while data := (source := selector.select()[0][0].fileobj).recv(65536):
                    peers[source].sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Forwarder) as proxy:
        threading.Thread(target=proxy.serve_forever, args=[0.01]).start()
        try:
            yield f"redis://127.0.0.1:{proxy.server_address[1]}/0"
        finally:
            proxy.shutdown()


@contextlib.contextmanager
def redis_failover() -> Iterator[tuple[str, Any]]:
    """Yield the primary's URL, and a function that demotes the server behind it and returns the new one's client."""
    with (
        RedisServer() as old,
        RedisServer() as new,
        primary_endpoint(ports := [old.port]) as url,
        redis.Redis.from_url(old.url) as old_client,
        redis.Redis.from_url(new.url) as new_client,
    ):

        def fail_over() -> redis.Redis:
            old_client.replicaof("127.0.0.1", str(new.port))
            ports.append(new.port)
            return new_client

        yield url, fail_over


@pytest.mark.parametrize("kind", ["redis-stream", pytest.param("bullmq", marks=pytest.mark.full)])
def test_publishing_follows_a_redis_failover(request: pytest.FixtureRequest, kind: str) -> None:
    with redis_failover() as (url, fail_over), connect(new_queue(request, kind, url=url)) as client:
        assert client.send(MESSAGE) == OK
        primary = fail_over()
        assert client.send(MESSAGE, MESSAGE) == ["retryable/connect"] * 2
        assert client.send(MESSAGE) == OK
        assert primary.dbsize() > 0


@pytest.mark.full
def test_consuming_and_tickets_follow_a_redis_failover(request: pytest.FixtureRequest) -> None:
    with redis_failover() as (url, fail_over), asyncio.Runner() as runner:
        table, tickets = new_queue(request, "redis-stream", url=url), TicketBroker(url, "testing")
        with connect(table) as client, contextlib.ExitStack() as cleanup:
            cleanup.callback(lambda: runner.run(tickets.close()))
            assert client.receive(1, 0) == []
            runner.run(tickets.send(1))
            fail_over().xadd(table["queue"], {"body": "1"})
            with pytest.raises(BrokerError):
                client.receive(1, 0)
            with pytest.raises(RedriveError):
                runner.run(tickets.send(1))
            runner.run(tickets.send(1))
            assert client.take(1)[0].message.body == b"1"


@pytest.mark.slow
@pytest.mark.promise("send-backpressure")
def test_redis_at_maxmemory_uses_no_attempts_and_is_reported(
    request: pytest.FixtureRequest, app: Redrive, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.brokers.adapters.failures.BLOCKED_RETRY_US", 1)
    with RedisServer() as server, redis.Redis.from_url(server.url) as client:
        configure(app, table := new_queue(request, "redis-stream", url=server.url))
        client.config_set("maxmemory", 1)
        job = app.send("orders", 1, key=1)
        with running_worker(app):
            until(lambda: app.operations.attempts(job.delivery_id))
            assert_reported_as_blocked()
            client.config_set("maxmemory", 0)
            until(lambda: delivered(app))
        assert (client.xlen(table["queue"]), app.operations.show(job.delivery_id).attempt) == (1, 1)
    assert app.operations.verify().ok


@pytest.mark.full
@pytest.mark.rabbitmq
@pytest.mark.promise("send-backpressure")
def test_rabbitmq_memory_alarm_uses_no_attempts_and_leaks_no_connection(
    request: pytest.FixtureRequest, database: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("REDRIVE_LEDGER", database)
    monkeypatch.setattr("redrive.brokers.adapters.failures.BLOCKED_RETRY_US", 1_000_000)
    monkeypatch.setattr("redrive.worker.queues.broker.TIMEOUT_S", 2.0)
    with RabbitServer() as server, Redrive(database) as app, asyncio.Runner() as runner:
        app.init()
        configure(app, table := new_queue(request, "rabbitmq", url=server.url, timeout=2))
        with connect(table | {"timeout": 60}) as client:
            client.setup()
        server.control("set_vm_memory_high_watermark", "0.0000001")
        until(lambda: "memory" in server.control("eval", "rabbit_alarm:get_alarms()."))
        jobs = [app.send("orders", number, key=number) for number in range(5)]
        held = app.send("orders", "held", key="held", policy=full_policy(on_unknown="hold"))
        tickets = TicketBroker(server.url, "testing")

        def sends_ticket() -> bool:
            with contextlib.suppress(RedriveError):
                runner.run(tickets.send(1))
                return True
            return False

        with running_worker(app):
            assert [sends_ticket() for _ in range(4)] == [True, False, False, False]
            until(lambda: len(app.operations.attempts(jobs[0].delivery_id)) >= 4)
            assert_reported_as_blocked()
            assert server.control("list_connections", "state").split().count("blocked") == 2  # outbox and tickets
            server.control("set_vm_memory_high_watermark", "0.9")
            until(lambda: delivered(app) == 5)
        assert until(sends_ticket)
        runner.run(tickets.close())
        assert app.queue_status()[0].messages == 6
        assert app.operations.show(held.delivery_id).disposition == "dead"  # its outcome was unknown
        assert {app.operations.show(job.delivery_id).attempt for job in jobs} == {1}
        monkeypatch.setattr("redrive.brokers.backpressure._RETRY_MARGIN_US", 0)
        assert app.queue_status()[0].state == "ok"
        assert app.operations.verify().ok


def test_stream_entries_trimmed_before_they_were_read_are_reported_once(
    request: pytest.FixtureRequest, redis_url: str
) -> None:
    table = new_queue(request, "redis-stream", consume="ship")
    with redis.Redis.from_url(redis_url) as server, connect(table) as client:

        def add(count: int) -> None:
            for _ in range(count):
                server.xadd(table["queue"], {"body": "1"}, maxlen=10, approximate=False)

        def read(count: int) -> list[str]:
            """Consume entries, and return the numbers that the log reports."""
            with captured_log() as log:
                client.ack(client.take(count))
                assert client.receive(1, 0) == []
            return [word for word in log.getvalue().split() if word.isdigit()]

        add(15)  # trimmed before the group exists
        client.setup()
        assert read(10) == []
        add(47)
        assert ["37" in hazard.problem.split() for hazard in client.hazards()] == [True]
        assert (read(10), client.hazards(), client.depth().ready) == (["37"], [], 0)
        add(10)  # trims only entries that were read
        assert read(10) == []
        add(12)
        assert read(10) == ["2"]


def test_stopped_and_crashed_workers_leave_no_consumer_in_the_group(
    request: pytest.FixtureRequest, redis_url: str
) -> None:
    table = new_queue(request, "redis-stream", consume="ship")
    with redis.Redis.from_url(redis_url) as server:

        def consumers() -> list[bytes]:
            names = [consumer["name"] for consumer in server.xinfo_consumers(table["queue"], "redrive")]
            names.remove(b"redrive-handler:ship")
            return names

        with connect(table) as client:
            client.send(MESSAGE, MESSAGE)
            client.ack(client.take(1))
        assert consumers() == []
        with connect(table) as client:
            client.take(1)
        assert len(consumers()) == 1  # its entry is unacknowledged
        for name in ("redrive-0123abcd", "another-service"):
            server.xgroup_createconsumer(table["queue"], "redrive", name)
        with connect(table | {"reclaim": "1ms"}) as client:
            client.ack(client.take(1))
            until(lambda: all(consumer["idle"] > 1 for consumer in server.xinfo_consumers(table["queue"], "redrive")))
        assert consumers() == [b"another-service"]


@pytest.mark.parametrize(
    ("url", "topology"),
    [
        ("sentinel://:hunter2@a:26379;sentinel://b:26379", "Sentinel"),
        ("redis+sentinel://:hunter2@a:26379/main", "Sentinel"),
        ("rediss+cluster://:hunter2@a:7000", "Cluster"),
        ("redis://:hunter2@a:7000,b:7000", "Cluster"),
    ],
)
def test_redis_cluster_and_sentinel_urls_are_refused(url: str, topology: str) -> None:
    for options in ({"queues": {"orders": {"kind": "redis-stream", "url": url}}}, {"mechanism": url}):
        with pytest.raises(ConfigError, match=topology) as caught:
            Redrive(**options)
        assert "hunter2" not in str(caught.value)


@pytest.mark.slow
def test_a_redis_receive_can_be_cancelled_at_any_point(request: pytest.FixtureRequest) -> None:
    settings = parse_queues({"orders": new_queue(request, "redis-stream")})["orders"]

    async def ignores_cancellation(loop_iterations: int) -> bool:
        broker = open_broker(settings)
        try:
            await broker.receive(1, 0)
            receiving = asyncio.create_task(broker.receive(1, 0.1))
            for _ in range(loop_iterations):
                await asyncio.sleep(0)
            was_running = receiving.cancel()
            await asyncio.wait({receiving})
            assert await broker.receive(1, 0) == []  # no reply to the cancelled command is left on the connection
            return was_running and not receiving.cancelled()
        finally:
            await broker.close()

    assert [iterations for iterations in range(30) if asyncio.run(ignores_cancellation(iterations))] == []


class ClusterNode(RedisServer):
    def start(self) -> None:
        self.extra_options = ["--cluster-enabled", "yes", "--cluster-port", str(free_port())]
        super().start()


class Sentinel(RedisServer):
    def start(self) -> None:
        (config := self.folder / "sentinel.conf").write_text(f"bind 127.0.0.1\nport {self.port}\n")
        self._spawn([required("Redis"), config, "--sentinel"], self.port)


@pytest.mark.full
@pytest.mark.parametrize(("server_class", "topology"), [(ClusterNode, "Cluster"), (Sentinel, "Sentinel")])
def test_plain_url_of_a_cluster_node_or_sentinel_gets_an_explanation(
    request: pytest.FixtureRequest, server_class: type[RedisServer], topology: str
) -> None:
    with server_class() as server, connect(new_queue(request, "redis-stream", url=server.url)) as client:
        assert client.send(MESSAGE) == ["retryable/policy"]
        with pytest.raises(BrokerError, match=topology):
            client.depth()
