"""The network round trips of each producer call on PostgreSQL, counted on all of the process's connections."""

import inspect
import itertools
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from datetime import UTC, datetime
from typing import Any

import psycopg
import pytest
from tests.support.policies import full_policy
from tests.support.postgres_callers import CONNECTION_KINDS, application, caller_transaction, count, drive
from tests.support.services.postgres import PostgresServer
from tests.support.services.proxy import Proxy

from redrive import UNIQUE, DestinationSettings, JobSpec, Redrive
from redrive.domain.limits import Gate, GateKind
from redrive.errors import Conflict, LedgerBusy, NotFound, TooMuchWaiting
from redrive.jobs.producer import batch_draft
from redrive.jobs.tasks.batch import Batch
from redrive.ledger.postgres.connect import get_sqlstate
from redrive.webhooks.publish import Event

pytestmark = [pytest.mark.slow, pytest.mark.promise("enqueue-round-trips")]
PAST = datetime(2020, 1, 1, tzinfo=UTC)
SEQUENCE = {"sequence": "order", "on_dead": "block"}
COMMON = {"tenant": "acme", "scope": "eu", "priority": 1, "policy": full_policy(max_attempts=3)}
STORED = {"pool": "reports", "timeout": 5, "retry_on": [OSError], "metadata": {"user": 7}}
EVERYTHING = {**COMMON, **STORED, **SEQUENCE, "lock": "account", "destination": "crm", "debounce": 5, "max_wait": 60}
JOB = {"handler": "job", "key": UNIQUE}
EVENT = {"event_type": "order.paid", "payload": {}, "event_id": UNIQUE, "tenant": "acme"}
TARGETED = {**EVENT, **SEQUENCE, "destination": "hooks"}
MESSAGE = {"body": "text", "key": UNIQUE, "headers": {"user": "7"}, **COMMON}
CALLBACKS = {"on_success": JobSpec("job", 1, UNIQUE, lock=1), "on_complete": JobSpec("job", 2, UNIQUE)}
QUEUES = {
    "fifo": {"url": "http://127.0.0.1:1", "queue": "orders.fifo", "kind": "sqs"},
    "rabbit": {"url": "amqp://127.0.0.1:1/", "queue": "orders", "exchange": "shop", "kind": "rabbitmq"},
}
_numbers = itertools.count()


def quiet_application(url: str, **options: Any) -> AbstractContextManager[Redrive]:
    """Open an application that sends no background notifications, which the proxy would count."""
    return application(f"{url}?notify=off", **options)


def mixed_jobs(number: int) -> list[JobSpec]:
    merging_jobs = [JobSpec("job", (number, index), index % 2, **EVERYTHING) for index in range(3)]
    return [*merging_jobs, JobSpec("job", None, "same", "acme"), JobSpec("job", None, UNIQUE, "acme", lock=1)]


# Each case has a method, and its arguments for a number that differs in each call.
CASES: dict[str, tuple[str, Callable[[int], dict[str, Any]]]] = {
    "plain": ("enqueue", lambda n: {**JOB, "allow_unknown": True}),
    "options": ("enqueue", lambda n: {**JOB, **COMMON, **STORED, "at": PAST}),
    "callback and expiry": ("enqueue", lambda n: {**JOB, "on_failure": "job", "expires": "1h"}),
    "sensitive": ("enqueue", lambda n: {**JOB, "sensitive": True}),
    "lock": ("enqueue", lambda n: {**JOB, "lock": 1}),
    "sequence": ("enqueue", lambda n: {**JOB, **SEQUENCE}),
    "keep": ("enqueue", lambda n: {**JOB, "key": "keep", "if_pending": "keep"}),
    "replace": ("enqueue", lambda n: {**JOB, "key": "replace", "if_pending": "replace", "payload": n}),
    "reschedule": ("enqueue", lambda n: {**JOB, "key": "move", "if_pending": "reschedule", "delay": n}),
    "everything": ("enqueue", lambda n: {**JOB, **EVERYTHING, "key": "all", "payload": n}),
    "jobs": ("enqueue_many", lambda n: {"specs": mixed_jobs(n), "allow_unknown": True}),
    "event": ("publish", lambda n: {**EVENT, "scope": "eu", "content_type": "text/plain", "occurred_at": PAST}),
    "destination": ("publish", lambda n: {**EVENT, "destination": "hooks"}),
    "ordered event": ("publish", lambda n: TARGETED),
    "delayed event": ("publish", lambda n: {**EVENT, "delay": 60, "version": 2}),
    "channels": ("publish", lambda n: {**EVENT, "channels": ["a", "b"]}),
    "sensitive event": ("publish", lambda n: {**EVENT, "sensitive": True}),
    "timed event": ("publish", lambda n: {**TARGETED, "at": PAST}),
    "events": ("publish_many", lambda n: {"events": [Event(**TARGETED), Event(**EVENT, **SEQUENCE), Event(**EVENT)]}),
    "group": ("send", lambda n: {**MESSAGE, "queue": "fifo", "group": "a", "delay": 1}),
    "message": (
        "send",
        lambda n: {**MESSAGE, **SEQUENCE, "queue": "rabbit", "routing_key": "a", "properties": {}, "at": PAST},
    ),
    "batch": ("batch", lambda n: {"specs": mixed_jobs(n), "tenant": "acme", "allow_unknown": True, **CALLBACKS}),
    "repeated batch": ("batch", lambda n: {"specs": [JobSpec("job", None, 1)], "key": 1}),
    "batch of existing jobs": ("batch", lambda n: {"specs": [JobSpec("job", None, 1)]}),
    "empty batch": ("batch", lambda n: {"specs": [], "tenant": "acme", **CALLBACKS}),
    "members": ("add", lambda n: {"specs": mixed_jobs(n), "allow_unknown": True}),
}


@pytest.fixture(scope="module")
def server_url(postgres: PostgresServer) -> Iterator[str]:
    name = postgres.create_database()
    yield postgres.url(name)
    postgres.drop_database(name)


@pytest.fixture(scope="module")
def wire(server_url: str) -> Iterator[Proxy]:
    with Proxy.start(server_url) as proxy:
        yield proxy


@pytest.fixture(scope="module")
def url(server_url: str, wire: Proxy) -> str:
    with Redrive(server_url) as app, psycopg.connect(server_url) as conn:
        app.init()
        app.destinations.add(
            "hooks", DestinationSettings(url="https://example.com/", event_types=("*",)), tenant="acme"
        )
        app.limits.set(Gate(GateKind.TENANT, "acme"), max_waiting=1000, actor="ann")
        app.limits.set(Gate(GateKind.TENANT, "small"), max_waiting=1, actor="ann")
        conn.execute("CREATE TABLE mine (n integer)")
    return wire.url_of(server_url)


def test_every_argument_of_every_transactional_method_has_a_case() -> None:
    covered = {(method, name) for method, arguments in CASES.values() for name in ("self", "connection", *arguments(0))}
    parameters = {
        (method, name)
        for owner in (Redrive, Batch)
        for method, function in inspect.getmembers(owner, inspect.isfunction)
        if not method.startswith("_") and not method.endswith("_async")
        if "connection" in inspect.signature(function).parameters
        for name in inspect.signature(function).parameters
    }
    for method, record in (("enqueue", JobSpec), ("publish", Event)):
        parameters |= {(method, name) for name in inspect.signature(record).parameters}
    assert parameters == covered


@pytest.mark.full_except("Django", "AsyncSession asyncpg")
@pytest.mark.parametrize("connection_kind", CONNECTION_KINDS)
def test_each_call_in_a_transaction_takes_one_round_trip(
    url: str, wire: Proxy, connection_kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(batch_draft, "CHUNK_SIZE", 2)
    trips: dict[str, list[int]] = {name: [] for name in CASES}

    async def run_cases(app: Redrive, batch: Any) -> None:
        async with caller_transaction(url, connection_kind) as caller:
            for (name, (method, arguments)), _ in itertools.product(CASES.items(), range(2)):
                before = wire.counters.round_trips
                await caller.call(batch if method == "add" else app, method, **arguments(next(_numbers)))
                trips[name].append(wire.counters.round_trips - before)
            await caller.rollback()

    with quiet_application(url, queues=QUEUES, secret_keys=["k" * 32]) as app:
        drive(connection_kind, run_cases(app, app.batch([JobSpec(**JOB, tenant="acme"), JobSpec(**JOB, **COMMON)])))
    assert {name: min(counts) for name, counts in trips.items()} == dict.fromkeys(CASES, 1)
    assert max(map(max, trips.values())) <= 2  # a driver prepares a statement once per connection


def test_calls_outside_a_transaction(url: str, wire: Proxy) -> None:
    expected = {"lock": 1, "ordered event": 1, "everything": 5, "batch": 5}
    trips = {}
    with quiet_application(url) as app:
        for name, _ in itertools.product(expected, range(2)):
            (method, arguments), before = CASES[name], wire.counters.round_trips
            getattr(app, method)(**arguments(next(_numbers)))
            trips[name] = wire.counters.round_trips - before
    assert trips == expected


@pytest.mark.parametrize(("name", "function"), [("sequence", "submit_jobs"), ("ordered event", "submit_events")])
def test_ordered_call_is_stored_once_after_a_lost_response(url: str, wire: Proxy, name: str, function: str) -> None:
    (method, arguments), member_count = CASES[name], count(url, "redrive.order_member")
    with quiet_application(url) as app:
        fault = wire.cut_after(function)
        assert getattr(app, method)(**arguments(0)).created
    assert fault.done
    assert count(url, "redrive.order_member") == member_count + 1


def test_new_policy_or_webhook_destination_of_a_job_adds_one_round_trip(url: str, wire: Proxy) -> None:
    with quiet_application(url) as app, psycopg.connect(url) as conn, conn.transaction(force_rollback=True):
        job = JobSpec(**JOB, tenant="acme", destination=app.destinations.get("hooks", tenant="acme").destination_id)
        before = wire.counters.round_trips
        app.enqueue(**JOB, connection=conn)
        assert wire.counters.round_trips - before == 2
        app.batch([job], on_success=job, connection=conn)
        assert wire.counters.round_trips - before == 4
        with pytest.raises(NotFound):
            app.batch([JobSpec(**JOB, tenant="other", destination=job.destination)], connection=conn)


def test_rejected_call_takes_one_round_trip_and_leaves_the_transaction_usable(url: str, wire: Proxy) -> None:
    conflicting = [JobSpec("job", payload, "conflict", if_pending="keep") for payload in (1, 2)]
    rejected_calls = [
        (Conflict, "enqueue_many", conflicting),
        (Conflict, "batch", conflicting),
        (Conflict, "batch", [JobSpec("job", payload, "conflict") for payload in (1, 2)]),
        (TooMuchWaiting, "batch", [JobSpec("job", None, key, "small") for key in (1, 2)]),
        (TooMuchWaiting, "enqueue_many", [JobSpec("job", None, key, "small", debounce=1) for key in (1, 2)]),
        (NotFound, "publish_many", [Event(**EVENT), Event(**{**TARGETED, "tenant": "other"})]),
    ]
    count_rows = "SELECT (SELECT count(*) FROM redrive.delivery), (SELECT count(*) FROM redrive.batch)"
    with quiet_application(url) as app, psycopg.connect(url) as conn, conn.transaction(force_rollback=True):
        app.enqueue(**JOB, connection=conn)
        row_counts, before = conn.execute(count_rows).fetchall(), wire.counters.round_trips
        for error, method, work in rejected_calls:
            with pytest.raises(error):
                getattr(app, method)(work, connection=conn)
        assert wire.counters.round_trips - before == len(rejected_calls)
        assert conn.execute(count_rows).fetchall() == row_counts


@pytest.mark.parametrize(("setting", "sqlstate"), [("lock_timeout", "55P03"), ("statement_timeout", "57014")])
def test_timeout_leaves_the_transaction_usable(url: str, setting: str, sqlstate: str) -> None:
    with quiet_application(url) as app, psycopg.connect(url) as holder, psycopg.connect(url) as conn:
        app.enqueue("job", key=setting, debounce=1, connection=holder)
        conn.execute(f"SET LOCAL {setting} = '500ms'")
        with pytest.raises(LedgerBusy) as raised:
            app.enqueue("job", key=setting, debounce=1, connection=conn)
        assert get_sqlstate(raised.value) == sqlstate
        assert conn.execute("SELECT 1").fetchall() == [(1,)]
