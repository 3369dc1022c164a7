"""Consuming and operating queues on real RabbitMQ and Redis servers and an SQS emulator."""

import asyncio
import json
import shlex
import signal
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import redis
from botocore.client import BaseClient
from tests.alerts.rig import survey_after
from tests.support.cli_rig import call, ok, run, spawn, wait_for_exit
from tests.support.console_rig import console_rig
from tests.support.duties import hurry_duties
from tests.support.engine_support import ManualClock
from tests.support.exposition import read
from tests.support.services.brokers import RedisServer
from tests.support.source_rig import FIXTURES, Source, captured_log, running_worker
from tests.support.waiting import until

from redrive import Redrive, Retry
from redrive.brokers.dead_letters import background
from redrive.domain.actor import Role
from redrive.errors import LedgerUnavailable
from redrive.ledger.maintenance.queue_stops import read_stops
from redrive.runtime.consuming import Consumers
from redrive.testing import Clock
from redrive.worker import failures

pytestmark = pytest.mark.slow

APP = """
from redrive import Policy, Redrive

app = Redrive()


@app.handler("ship", policy=Policy(max_attempts=30, base="1ms", cap="10ms"))
async def ship(ctx, payload):
    with open("shipped", "a") as file:
        file.write(f"{payload} {ctx.delivery_id}\\n")
"""
WORKER = ("worker", "--app", "shipping:app")


def only(kind: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("source", [kind], indirect=True)


@pytest.fixture(params=list(FIXTURES))
def source(request: pytest.FixtureRequest) -> Source:
    return Source(request.param, request)


@pytest.fixture(autouse=True)
def app(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Redrive]:
    monkeypatch.chdir(tmp_path)
    with Redrive() as app:
        app.init()
        yield app


def record(app: Redrive, *, failing: bool = False) -> list[Any]:
    """Register the handler, and return the list that receives the tenant and payload of each attempt."""
    attempts = []

    @app.handler("ship")
    async def ship(ctx: Any, payload: Any) -> None:
        attempts.append((ctx.tenant, payload))
        if failing:
            raise Retry

    return attempts


def accepted(app: Redrive) -> int:
    return app.operations.status().accepted.count


def gauges() -> dict[str, list[float]]:
    metrics, prefix = read(ok("status", "metrics").out).metrics, "redrive_queue_"
    names = {name for name in metrics if name.startswith(prefix)} - {"redrive_queue_wait_seconds"}  # not a broker's
    return {name[len(prefix) :]: list(metrics[name].samples.values()) for name in names}


@pytest.mark.full
@pytest.mark.promise("consume-loses-nothing")
def test_poison_messages_are_dead_lettered_and_block_nothing(source: Source, url: str) -> None:
    first, last = {"order": {"id": 1}, "shop": "acme"}, {"order": {"id": 2}, "shop": 7}
    poison = [
        "not JSON: secret",
        json.dumps({"shop": "acme", "too large": "secret" * 100}),
        json.dumps({**first, "conflict": "secret"}),
        json.dumps({"order": {"id": ["secret"]}, "shop": "acme"}),
        json.dumps({"order": {"id": 3}}),
        json.dumps({"order": {"id": 4}, "shop": "secret\n"}),
    ]
    queues = source.create(key="order.id", tenant="shop")
    source.publish([first, *poison, first, last])
    source.publish([first], {"shop": "from-header"})
    with Redrive(url, queues=queues, max_payload_bytes=500) as app, captured_log() as log:
        app.init()
        attempts = record(app)
        app.run(burst=True)
        assert sorted(attempts) == [("7", last), ("acme", first), ("from-header", first)]
        assert not app.enqueue("ship", first, key=1, tenant="acme").created
    assert (source.remaining(), source.dead_bodies()) == (0, sorted(poison))
    assert (log.getvalue().count(source.dead), "secret" in log.getvalue()) == (len(poison), False)


@pytest.mark.promise("consume-one-budget")
def test_redelivered_broker_message_is_deduplicated_and_gets_no_extra_attempts(source: Source, app: Redrive) -> None:
    queues = source.create(quick_redelivery=True)
    source.publish([1])
    Path("shipping.py").write_text(APP.replace("max_attempts=30", "max_attempts=3"))
    assert call(*WORKER, cwd=Path.cwd(), REDRIVE_FAILPOINT="enqueue.after_commit:1").code == -signal.SIGKILL
    until(lambda: source.remaining() == 1)
    attempts = record(app, failing=True)
    app.run(until_idle=True)
    assert app.operations.status().dead_letters_open.count == 1
    attempts.clear()

    app.add_queues(queues)
    with running_worker(app):
        until(lambda: app.operations.status().duplicates.count and not source.remaining())
    assert (attempts, accepted(app), app.operations.status().dead_letters_open.count) == ([], 1, 1)
    assert (source.remaining(), source.dead_bodies()) == (0, [])


@only("rabbitmq")
def test_broker_messages_with_the_same_body_are_deduplicated_only_if_they_have_the_same_id(
    source: Source, app: Redrive
) -> None:
    app.add_queues(source.create())
    source.publish([2, 2])
    source.publish([4, 4, 5], {"redrive-id": "dlv_2"})  # new messages that have inherited the header
    producer = source.client.Producer()
    for _ in range(2):
        producer.publish("1", source.queue, headers={"redrive-id": "dlv_1"}, message_id="dlv_1")
        producer.publish("3", source.queue)
        producer.publish("6", source.queue, headers={"redrive-id": "dlv_3"}, message_id="chosen by the sender")
    attempts = record(app)
    app.run(until_idle=True)
    assert sorted(payload for _, payload in attempts) == [1, 2, 2, 3, 3, 4, 4, 5, 6]


@pytest.mark.full_except("redis")
def test_a_job_that_delays_an_idle_workers_exit_does_not_restart_its_consumers(
    source: Source, app: Redrive, monkeypatch: Any
) -> None:
    app.add_queues(source.create())
    attempts, has_more = record(app), Consumers.has_more

    async def add_work_after_the_last_poll(consumers: Consumers) -> bool:
        should_continue = await has_more(consumers)
        if not should_continue and not accepted(app):
            app.enqueue("ship", "job", key=1)
            source.publish([1])
        return should_continue

    monkeypatch.setattr(Consumers, "has_more", add_work_after_the_last_poll)
    asyncio.run(asyncio.wait_for(app.work(until_idle=True), 60))
    assert ([payload for _, payload in attempts], accepted(app)) == (["job"], 1)
    until(lambda: source.remaining() == 1)


@pytest.mark.parametrize(
    ("source", "messages", "kills"),
    # Each request to the SQS emulator takes time in proportion to the queue's length.
    [*((kind, 60, 3) for kind in FIXTURES), ("rabbitmq", 10_000, 20), ("redis-stream", 10_000, 20), ("sqs", 2000, 20)],
    indirect=["source"],
)
@pytest.mark.promise("consume-loses-nothing")
@pytest.mark.full
def test_killed_workers_lose_and_duplicate_no_job(source: Source, app: Redrive, messages: int, kills: int) -> None:
    source.create(quick_redelivery=True)
    Path("shipping.py").write_text(APP)
    command = (*WORKER, "--lease", "1s", "--reap", "50ms")
    share = messages // kills
    with ThreadPoolExecutor() as pool:  # reads the workers' output, because warnings about lost leases can fill a pipe
        for turn in range(kills):
            source.publish(range(turn * share, (turn + 1) * share))
            if turn % 3 < 2:
                point = ("enqueue.before_commit:1", "enqueue.after_commit:1")[turn % 3]
                result = pool.submit(wait_for_exit, spawn(*command, cwd=Path.cwd(), REDRIVE_FAILPOINT=point))
            else:
                worker = spawn(*command, cwd=Path.cwd())
                result = pool.submit(wait_for_exit, worker, 2 * (60 + share))
                try:
                    until(lambda turn=turn: accepted(app) > turn * share, 60 + share)
                finally:
                    worker.kill()
            assert result.result().code == -signal.SIGKILL
        source.publish([messages])  # so that the last worker has started before it is stopped
        messages += 1
        worker = spawn(*command, cwd=Path.cwd())
        result = pool.submit(wait_for_exit, worker, 2 * (60 + share))
        try:
            until(lambda: app.operations.status().dispositions["delivered"].count >= messages, 60 + share)
            until(lambda: not source.remaining())
        finally:
            worker.terminate()
    assert result.result().code == 0
    jobs = set(Path("shipped").read_text().splitlines())
    assert sorted(int(job.split()[0]) for job in jobs) == list(range(messages))
    assert (accepted(app), source.dead_bodies()) == (messages, [])
    ok("ledger", "verify")


@pytest.mark.promise("consume-backpressure")
@pytest.mark.full_except("rabbitmq")
def test_backpressure_leaves_messages_in_the_broker(source: Source, app: Redrive) -> None:
    app.add_queues(source.create(max_backlog=5))
    source.publish(range(25))
    attempts = record(app)
    ok("pause", "--all", "--reason", "maintenance")
    app.run(burst=True)
    assert (accepted(app), source.remaining(), app.queue_status()[0].state) == (0, 25, "paused")

    app.pause(tenant="default", as_is=True, reason="lets jobs accumulate")
    ok("resume", "--all", "--reason", "done")
    app.run(burst=True)
    backlog = accepted(app)
    assert 5 <= backlog < 10
    with running_worker(app):
        until(lambda: ok("why", "orders", "-o", "json").json["code"] == "queue_backlog")
        assert gauges() == {"up": [1], "messages": [25 - backlog], "dead_messages": [0], "backpressure": [1]}
        ok("resume", "--tenant", "default", "--reason", "done")
        until(lambda: len(attempts) >= 25)
    assert sorted(payload for _, payload in attempts) == list(range(25))


@only("rabbitmq")
def test_a_long_pause_returns_prefetched_messages(source: Source, app: Redrive, monkeypatch: Any) -> None:
    monkeypatch.setattr("redrive.brokers.consumer._DISCONNECT_S", 0.1)
    app.add_queues(source.create(max_backlog=5))
    attempts = record(app)
    with running_worker(app):
        source.publish([0])
        until(lambda: attempts)
        ok("pause", "--handler", "ship", "--reason", "maintenance")
        source.publish(range(1, 30))
        until(lambda: source.remaining() == 30 - accepted(app) >= 24)
        ok("resume", "--handler", "ship", "--reason", "done")
        until(lambda: len(attempts) == 30)


@only("redis-stream")
@pytest.mark.promise("consume-loses-nothing")
def test_a_failing_ledger_stops_receiving_and_acknowledging(source: Source, app: Redrive, monkeypatch: Any) -> None:
    app.add_queues(source.create(max_backlog=5))
    source.publish(range(20))
    attempts, commits = record(app), []

    async def fail(*arguments: Any) -> None:
        commits.append(arguments)
        raise LedgerUnavailable("the database is down")

    take = app.ledger.submit_async
    monkeypatch.setattr(app.ledger, "submit_async", fail)
    with running_worker(app):
        until(lambda: len(commits) >= 3)
        assert (source.remaining(), source.client.xpending(source.queue, "redrive")["pending"]) == (20, 5)
        monkeypatch.setattr(app.ledger, "submit_async", take)
        until(lambda: len(attempts) == 20)


@only("rabbitmq")
@pytest.mark.promise("consume-loses-nothing")
@pytest.mark.full
def test_a_poison_message_stays_if_the_dead_letter_queue_is_missing(source: Source, app: Redrive) -> None:
    app.add_queues(source.create())
    source.client.default_channel.queue_delete(source.dead)
    source.publish([1, "poison", 2])
    attempts = record(app)
    app.run(burst=True)
    assert len(attempts) == 2
    until(lambda: source.remaining() == 1)
    source.create()
    app.run(burst=True)
    assert source.dead_bodies() == ["poison"]


@only("redis-stream")
def test_consumer_resumes_after_a_restart_of_the_broker_that_also_wakes_workers(source: Source) -> None:
    with RedisServer() as server, redis.Redis.from_url(server.url) as source.client:
        queues = source.create(url=server.url)
        with Redrive(queues=queues, mechanism=source.url) as app:
            attempts = record(app)
            with running_worker(app):
                source.publish([1])
                until(lambda: attempts)
                server.restart()
                until(lambda: app.queue_status()[0].is_up)
                source.client.connection_pool.disconnect()
                source.client.xadd(source.queue, {"order": 2})
                until(lambda: len(attempts) == 2)
    assert attempts == [("default", 1), ("default", {"order": "2"})]


@pytest.mark.full
def test_cli_diagnostics_report_a_broker_queue_that_is_missing_unconsumed_or_has_dead_letters(
    source: Source, app: Redrive
) -> None:
    def checks(code: int) -> dict[str, str]:
        result = run("check", "-o", "json")
        assert result.code == code, result.out
        return {
            finding["check"]: finding["state"]
            for finding in result.json["checks"]
            if finding["check"].startswith("queue")
        }

    warnings = {"queue orders key": "warning"} if source.kind == "rabbitmq" else {}
    app.add_queues(source.configure())
    ok("queue", "setup", "orders", "--definitions")
    if source.kind != "redis-stream":  # Redis creates a stream on first use.
        assert checks(1) == {"queue orders": "failed", **warnings}
        assert "redrive queue setup orders" in ok("status").out
    assert ok("queue", "setup", "orders", "-o", "json").json["created"]
    assert ok("queue", "setup", "orders", "-o", "json").json["created"] == []
    assert checks(0) == {"queue orders": "ok", **warnings}
    ok("status", "--fail")

    source.publish([1], to=source.dead)
    assert ok("why", "-o", "json").json["code"] == "queue_dead_messages"
    assert ok("status").out.count("1 dead-lettered") == 1
    source.publish([1, 2, 3])
    app.run(burst=True)  # This worker does not have the handler.
    assert ok("why", "--handler", "ship", "-o", "json").json["code"] == "queue_no_worker"
    status = run("status", "--fail", "-o", "json")
    assert (status.code, [(queue["messages"], queue["dead_messages"]) for queue in status.json["queues"]]) == (
        5,
        [(3, 1)],
    )


@only("redis-stream")
def test_queues_page_is_shown_only_to_users_with_access_to_all_tenants(source: Source, tmp_path: Path) -> None:
    with console_rig(tmp_path / "console.db") as rig:
        viewer = rig.browser("ops", Role.VIEWER)
        assert 'href="/queues"' not in viewer.get("/").text
        rig.app.add_queues(source.create())
        source.publish(range(37))
        assert 'href="/queues"' in viewer.get("/").text
        page = viewer.get("/queues").text
        assert (">37<" in page, "no worker" in page, source.url in page) == (True, True, False)
        assert rig.browser("tenant", Role.VIEWER, ["acme"]).get("/queues").status_code == 403


class AlertedApp:
    """An application with the source's queue, whose alerts are collected on a manual clock."""

    def __init__(self, app: Redrive, clock: Clock) -> None:
        self.app, self.clock, self.notices = app, clock, []
        app.init()
        self.attempts = record(app)
        app.handler("notify")(lambda ctx, notice: self.notices.append(notice))

    def notices_after(self, *delays: str) -> list[tuple[str, str]]:
        """Run a burst after each delay, and return the status and first blocker's code of each new notice."""
        self.notices.clear()
        for delay in delays:
            self.clock.advance(delay)
            self.app.run(burst=True)
        return [(notice["status"], notice["blockers"][0]["code"]) for notice in self.notices]


@pytest.fixture
def alerted(url: str) -> Iterator[AlertedApp]:
    clock = Clock()
    with Redrive(url, clock=clock, alerts="notify") as app:
        yield AlertedApp(app, clock)


OPENED, RESOLVED = [("opened", "not_consumed")], [("resolved", "not_consumed")]


@only("redis-stream")
def test_a_queue_that_workers_cannot_consume_raises_an_alert(source: Source, alerted: AlertedApp) -> None:
    alerted.app.add_queues(source.configure(url=source.url.replace("://", f"://{source.queue}:rotated@")))
    assert alerted.notices_after("0s", "1m", "1m") == []
    assert alerted.notices_after("2m", "1m", "1m") == OPENED
    assert not alerted.app.insight.health(tenant="acme").blockers
    source.client.execute_command("ACL", "SETUSER", source.queue, "on", ">rotated", "~*", "+@all")
    source.create()
    assert alerted.notices_after("1m", "1m", "1m") == RESOLVED
    source.client.execute_command("ACL", "DELUSER", source.queue)


@only("redis-stream")
def test_messages_for_a_handler_that_no_worker_has_raise_an_alert(source: Source, alerted: AlertedApp) -> None:
    alerted.app.add_queues(source.create(consume="renamed"))
    assert alerted.notices_after("0s", "4m", "1m", "1m") == []  # its workers may have scaled to zero
    source.publish([1])
    with captured_log() as log:
        assert alerted.notices_after("0s", "4m", "1m", "1m") == OPENED
    assert "renamed" in log.getvalue()
    alerted.app.add_queues(source.configure())
    assert (alerted.notices_after("1m", "1m", "1m"), alerted.attempts) == (RESOLVED, [("default", 1)])


@only("redis-stream")
def test_worker_without_the_handler_does_not_hide_another_workers_backlog(source: Source, app: Redrive) -> None:
    queues = source.create(max_backlog=1)
    app.add_queues(queues)
    record(app)
    app.enqueue("ship", 0, key=0, delay="7d")
    source.publish([1])
    with running_worker(app), Redrive(queues=queues) as other_application:
        until(lambda: app.ledger.read_sync(read_stops) and app.operations.workers())
        other_application.run(burst=True)
        assert [stop.reason for stop in app.ledger.read_sync(read_stops)] == ["backlog"]


@only("redis-stream")
def test_a_failing_import_raises_an_alert(source: Source, alerted: AlertedApp) -> None:
    source.client.set(f"bull:{source.queue}:failed", "not a sorted set")
    alerted.app.add_queues({"orders": {"kind": "bullmq", "url": source.url, "queue": source.queue, "import": True}})
    assert alerted.notices_after("0s", "4m", "1m", "1m") == OPENED
    source.client.delete(f"bull:{source.queue}:failed")
    assert alerted.notices_after("1m", "1m", "1m") == RESOLVED


@only("redis-stream")
def test_delayed_jobs_that_fill_max_backlog_raise_an_alert(source: Source, alerted: AlertedApp) -> None:
    alerted.app.add_queues(source.create(max_backlog=1))
    alerted.app.enqueue("ship", 0, key=0, delay="7d")
    source.publish([1])
    assert alerted.notices_after("0s", "20m", "1m") == []
    assert (alerted.notices_after("10m", "1m", "1m"), alerted.attempts) == (OPENED, [])


@only("redis-stream")
def test_a_forgotten_pause_of_a_consumed_handler_is_in_the_digest(source: Source, alerted: AlertedApp) -> None:
    alerted.app.add_queues(source.create())
    alerted.app.pause(everything=True, reason="deploy")
    source.publish([1])
    assert alerted.notices_after("0s", "11h", "1m") == []
    assert (alerted.notices_after("2h", "1m"), alerted.notices[0]["code"]) == (OPENED, "digest")


@only("redis-stream")
def test_poison_messages_raise_an_alert_until_they_stop(source: Source, alerted: AlertedApp) -> None:
    alerted.app.add_queues(source.create())
    source.publish(["not JSON", 1])
    assert alerted.notices_after("0s", "1m", "1m") == OPENED
    assert alerted.notices_after("61m", "1m") == RESOLVED


@pytest.mark.full_except("rabbitmq")
def test_an_unresponsive_broker_is_reported_and_stops_no_other_job(source: Source, app: Redrive) -> None:
    start = {"rabbitmq": "amqp://user:hunter2@", "redis-stream": "redis://:hunter2@", "sqs": "http://"}[source.kind]
    with socket.create_server(("127.0.0.1", 0)) as silent:
        app.add_queues(source.configure(url=f"{start}127.0.0.1:{silent.getsockname()[1]}", timeout="200ms"))
        check, explanation = run("check"), ok("why", "orders", "-o", "json")
        assert (check.code, explanation.json["code"]) == (1, "queue_unavailable")
        assert gauges() == {"up": [0], "messages": [], "dead_messages": [], "backpressure": []}
        attempts = record(app)
        app.enqueue("ship", 1, key=1)
        with captured_log() as log, running_worker(app):
            until(lambda: attempts and "orders" in log.getvalue())
    assert "hunter2" not in check.out + check.err + explanation.out + explanation.err + log.getvalue()


def test_queue_setup_prints_broker_definitions_that_match_the_queues_it_creates(source: Source) -> None:
    source.configure()
    printed = ok("queue", "setup", "orders", "--definitions").out
    if source.kind == "redis-stream":
        source.client.execute_command(*shlex.split(printed))
        assert ok("queue", "setup", "orders", "-o", "json").json["created"] == []
        return
    source.create()
    if source.kind == "rabbitmq":
        queues = json.loads(printed)["queues"]
        assert [(definition.pop("name"), definition.pop("vhost")) for definition in queues] == [
            (source.dead, "/"),
            (source.queue, "/"),
        ]
        for name, options in zip((source.dead, source.queue), queues, strict=True):
            source.client.default_channel.queue_declare(name, **options)  # RabbitMQ refuses any difference.
        return
    dead, queue = (resource["Properties"] for resource in json.loads(printed)["Resources"].values())
    assert source.attributes(dead["QueueName"])["MessageRetentionPeriod"] == str(dead["MessageRetentionPeriod"])
    policy = json.loads(source.attributes(queue["QueueName"])["RedrivePolicy"])
    assert int(policy["maxReceiveCount"]) == queue["RedrivePolicy"]["maxReceiveCount"]


@only("sqs")
@pytest.mark.full
def test_the_iam_policy_allows_a_worker_and_dead_peek(source: Source, app: Redrive, monkeypatch: Any) -> None:
    app.add_queues(source.create(region="us-east-1"))
    source.publish([1, "poison"])
    statements = ok("queue", "setup", "orders", "--iam").json["Statement"]
    requests, original = set(), BaseClient._make_api_call

    def spy(client: Any, operation: str, arguments: Any) -> Any:
        name = arguments.get("QueueName") or arguments["QueueUrl"].rpartition("/")[2]
        requests.add((f"sqs:{operation.removesuffix('Batch')}", f"arn:aws:sqs:us-east-1:*:{name}"))
        return original(client, operation, arguments)

    monkeypatch.setattr(BaseClient, "_make_api_call", spy)
    record(app)
    app.run(burst=True)
    app.queue_status()
    ok("dead", "peek", "orders")
    assert "sqs:ChangeMessageVisibility" in dict(requests)
    assert len(requests) >= 6
    assert requests <= {(action, statement["Resource"]) for statement in statements for action in statement["Action"]}


@only("redis-stream")
def test_invalid_queue_names_options_and_handlers_are_reported(source: Source) -> None:
    source.create(consume="shipp")
    assert "orders" in run("queue", "setup", "order").err
    assert run("queue", "setup", "orders", "--iam").code == 2
    Path("shipping.py").write_text(APP)
    checks = call("check", "--app", "shipping:app", "-o", "json", cwd=Path.cwd()).json["checks"]
    assert [finding["state"] for finding in checks if finding["check"] == "queue orders handler"] == ["warning"]


@pytest.mark.parametrize(
    ("source", "problem"),
    [("redis-stream", "consume"), ("redis-stream", "poison"), ("sqs", "consume"), ("sqs", "import")],
    indirect=["source"],
)
def test_queue_problem_that_leaves_no_delivery_opens_an_alert(
    source: Source, problem: str, url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(failures, "backoff", lambda *_: 0.01)
    monkeypatch.setattr(background, "TAKEOVER_S", 0.0)
    hurry_duties(monkeypatch)
    if problem == "poison":
        queues = source.create(tenant="tenant_id")
        source.publish([{"tenantId": "acme"}])
    else:  # on SQS, the queues do not exist
        queues = source.configure(**({"import": True} if problem == "import" else {}))
        if source.kind == "redis-stream":
            source.client.set(source.queue, "not a stream")
    clock, notices = ManualClock(), []
    with Redrive(url, clock=clock, queues=queues) as worker:
        worker.init()
        if problem != "import":
            record(worker)
        with running_worker(worker):
            until(lambda: worker.ledger.read_sync(read_stops))
            clock.advance(240)
            until(lambda: any(blocker.code == "not_consumed" for blocker in worker.insight.health().blockers))
    with Redrive(url, clock=clock, alerts="notify") as other_application:
        other_application.handler("notify")(lambda ctx, notice: notices.append(notice))
        survey_after(other_application, clock, 30, 40)
        assert [(notice["status"], notice["code"]) for notice in notices] == [("opened", "not_consumed")]
        assert [blocker["name"] for blocker in notices[0]["blockers"]] == ["queue.orders"]
        survey_after(other_application, clock, 3600, 60)
        assert [notice["status"] for notice in notices] == ["opened", "resolved"]
