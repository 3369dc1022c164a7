"""Locks and sequences through workers, callers' transactions, the API, the console and the CLI."""

import asyncio
import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
from tests.support.cli_rig import ok
from tests.support.console_rig import console_rig
from tests.support.engine_support import assert_verified, drain
from tests.support.postgres_callers import CONNECTION_KINDS, application, caller_transaction, drive, ledger
from tests.support.services.postgres import PostgresServer

from redrive import UNIQUE, Context, JobSpec, Redrive
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.policy import JOBS
from redrive.ledger.transfer.copy import copy_ledger
from redrive.testing import Sandbox

pytestmark = pytest.mark.slow


@pytest.fixture
def url(postgres: PostgresServer) -> Iterator[str]:
    with ledger(postgres) as ledger_url:
        yield ledger_url


def recording(app: Redrive) -> list[object]:
    """Register the handler ``record``, and return the list of the payloads that it has run."""
    payloads: list[object] = []
    app.handler("record")(lambda context, payload: payloads.append(payload))
    return payloads


@pytest.mark.critical
def test_sandbox_drains_sequences_with_retries_and_passes_over_a_paused_lock_holder() -> None:
    app, runs = Redrive(), []

    @app.task(name="step")
    def step(context: Context, number: int) -> None:
        runs.append(number)
        if number == 1 and context.attempt == 1:
            raise ConnectionError

    recording(app)
    with Sandbox(app) as sandbox:
        app.pause(handler="record", as_is=True, reason="deploy")
        app.enqueue("record", key=1, lock="account")
        app.enqueue_many([step.using(sequence="order", lock="account").spec(number) for number in range(4)])
        sandbox.drain()
        assert runs == [0, 1, 1, 2, 3]
        assert_verified(app)


@pytest.mark.promise("sequence-order")
def test_each_destination_gets_the_events_of_a_sequence_in_order() -> None:
    app = Redrive()
    with Sandbox(app) as sandbox:
        failing, healthy = sandbox.inbox(), sandbox.inbox()
        failing.queue_response(500)
        app.destinations.disable("inbox-2", reason="maintenance")
        for number in range(3):
            app.publish("order.changed", number, event_id=number, sequence="order-1")
        asyncio.run(app.work(burst=True))
        app.destinations.enable("inbox-2", reason="finished")
        asyncio.run(app.work(burst=True))
        assert [len(failing.requests), len(healthy.requests)] == [1, 3]
        sandbox.drain()
        assert [request.json() for request in failing.requests] == [0, 0, 1, 2]
        assert [request.json() for request in healthy.requests] == [0, 1, 2]
        assert_verified(app)


@pytest.mark.promise("sequence-dead-letters")
def test_dead_letter_stops_only_the_events_of_its_own_receiver() -> None:
    app = Redrive()
    with Sandbox(app) as sandbox:
        failing, healthy = sandbox.inbox(), sandbox.inbox()
        failing.queue_response(400)
        for number in range(2):
            app.publish("plan.changed", number, event_id=number, sequence="account-1")
        sandbox.drain(may_die=True)
        assert [[request.json() for request in inbox.requests] for inbox in (failing, healthy)] == [[0], [0, 1]]


def test_messages_of_a_sequence_are_published_in_order() -> None:
    app = Redrive(queues={"orders": {"kind": "redis-stream", "url": "redis://127.0.0.1:1/0"}})
    with Sandbox(app) as sandbox:
        first = app.send("orders", 1, key=1, sequence=7, delay="1h")
        second = asyncio.run(app.send_async("orders", 2, key=2, sequence=7))
        sandbox.drain()
        starts = [app.operations.attempts(job.delivery_id)[0].started_at for job in (first, second)]
        assert starts[0] <= starts[1]


@pytest.mark.critical
@pytest.mark.promise("sequence-open-transaction")
def test_open_transaction_blocks_neither_workers_nor_producers_of_its_keys(url: str) -> None:
    with application(url) as app, psycopg.connect(url) as conn:
        runs = recording(app)
        app.enqueue("record", "first", key=UNIQUE, sequence=1, lock=1)
        app.enqueue("record", "uncommitted", key=UNIQUE, sequence=1, lock=1, connection=conn)
        app.enqueue("record", "overtakes", key=UNIQUE, sequence=1, lock=1)
        drain(app)
        conn.commit()
        drain(app)
        assert runs == ["first", "overtakes", "uncommitted"]
        assert_verified(app)


@pytest.mark.parametrize("driver", CONNECTION_KINDS)
@pytest.mark.full_except("asyncpg")
def test_sequence_commits_or_rolls_back_with_the_callers_transaction(url: str, driver: str) -> None:
    async def enqueue(commit: bool) -> None:
        async with caller_transaction(url, driver) as caller:
            await caller.call(app, "enqueue_many", [JobSpec("record", [commit, n], n, sequence=1) for n in range(3)])
            await (caller.commit() if commit else caller.rollback())

    with application(url) as app:
        runs = recording(app)
        for commit in (False, True):
            drive(driver, enqueue(commit))
        drain(app)
        assert runs == [[True, 0], [True, 1], [True, 2]]


def test_api_client_orders_jobs_and_events_and_the_console_links_to_the_blocker(tmp_path: Path) -> None:
    with (
        console_rig(tmp_path / "l.db") as scenario,
        closing(AsgiServer(Api(scenario.app), "127.0.0.1", 0, only=True)) as server,
        Client(server.address, scenario.token("ada")) as client,
    ):
        recording(scenario.app)
        scenario.destination("crm")
        jobs = [client.enqueue("record", key=n, lock="<b>7", tenant="acme").delivery_id for n in range(2)]
        events = [
            client.publish("lease.paid", {}, event_id=n, tenant="acme", sequence=7, on_dead="block").deliveries[0]
            for n in range(2)
        ]
        browser = scenario.browser("bob")
        for code, (blocker, blocked) in (("lock", jobs), ("sequence", events)):
            assert client.insight.explain(blocked).code == code
            page = browser.get(f"/deliveries/{blocked}").text
            assert f'/deliveries/{blocker}"' in page
            assert "<b>7" not in page
        (blocked,) = client.publish("order.paid", {}, event_id=3, tenant="acme", sequence=7).deliveries
        page = scenario.browser("eve", Role.VIEWER, event_types=["order.*"]).get(f"/deliveries/{blocked}")
        assert (page.status_code, events[0] in page.text) == (200, False)


def test_cli_enqueues_into_a_sequence_and_why_names_the_blocker(tmp_path: Path) -> None:
    where = ("--ledger", f"sqlite:///{tmp_path}/l.db")
    with Redrive(where[1]) as app:
        app.init()
    enqueue = ("enqueue", "job", "--unique", "--allow-unknown", "--default-policy", "-o", "json", *where)
    options = ("--sequence", "7", "--lock", "8", "--on-dead", "block")
    ok(*enqueue, *options, "--dry-run")
    first, second = (json.loads(ok(*enqueue, *options).out)["delivery"] for _ in range(2))
    ok("publish", "order.paid", "--unique", "--sequence", "7", *where)
    assert first in ok("why", second, *where).out
    assert json.loads(ok("status", "-o", "json", *where).out)["held_in_order"]["count"] == 2
    ok("ledger", "verify", *where)


@pytest.mark.full
def test_copied_ledger_continues_its_sequences(tmp_path: Path, database: str) -> None:
    source = f"sqlite:///{tmp_path}/l.db"
    with Redrive(source, environment="test") as app:
        app.init()
        specs = [JobSpec("record", n, n, sequence=1, lock=1, policy=JOBS) for n in range(5)]
        app.enqueue_many(specs, allow_unknown=True)
    copy_ledger(source, database, "test", actor="ann")
    with Redrive(database, environment="test") as app:
        runs = recording(app)
        app.enqueue("record", 5, key=5, sequence=1)
        drain(app)
        assert runs == list(range(6))
        assert_verified(app)
