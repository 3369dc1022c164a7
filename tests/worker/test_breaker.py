"""Blocks and breakers as a worker meets them: what it counts, what it gives back, what it reports."""

import asyncio
import contextlib
import sqlite3
import threading
import time
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import (
    MS,
    ReceivedRequest,
    Receiver,
    Reply,
    assert_verified,
    attempt_outcomes,
    drain,
    inject_faulty_ledger,
    loopback_policy,
    query,
    running_worker,
    settings,
    show_delivery,
)
from tests.support.policies import full_policy
from tests.support.waiting import until_async
from tests.support.wording import mentions

from redrive import Context, Permanent, Policy, Redrive, Retry
from redrive.app import JobSpec
from redrive.domain import breaker
from redrive.domain.breaker import BreakerRules
from redrive.domain.limits import Gate, GateKind
from redrive.health.why import Insight
from redrive.ledger.limits import limit_scopes
from redrive.webhooks.sender.sender import Sender
from redrive.worker.settings import WorkerSettings

RULES = BreakerRules(volume=5, open_us=300 * MS, open_most_us=300 * MS)
POLICY = full_policy(max_attempts=100, base="200ms", cap="300ms")
ACME = Gate(GateKind.DESTINATION, "acme")


@pytest.fixture(autouse=True)
def no_report_delay(monkeypatch: pytest.MonkeyPatch) -> None:
    """There is one worker: a breaker that may open does so with its next report, its last one at the latest."""
    monkeypatch.setattr(breaker, "HEARD_US", 0)


def make_breaker_app(folder: Path, rules: BreakerRules = RULES, **options: Any) -> Redrive:
    settings_ = {"slots": 10, "reap_s": 0.05, "poll_s": 0.1, "drain_s": 5, **options.pop("worker", {})}
    app = Redrive(f"sqlite:///{folder / 'l.db'}", worker=WorkerSettings(breaker=rules, **settings_), **options)
    app.init()
    return app


def history(app: Redrive, gate: Gate = ACME) -> list[tuple[str, str]]:
    """What happened to a gate and why, oldest first."""
    return [
        (event, reason)
        for _, _, event, reason in reversed(app.ledger.read_sync(lambda tx: limit_scopes.history(tx, gate)))
    ]


def breaker_events(app: Redrive, gate: Gate = ACME) -> list[str]:
    return [event for event, _ in history(app, gate)]


def enqueue_to_destination(app: Redrive, count: int, destination: str = "acme", handler: str = "job") -> list[str]:
    specs = [JobSpec(handler, n, key=(destination, n), destination=destination) for n in range(count)]
    return [job.delivery_id for job in app.enqueue_many(specs)]


def attempts_at(app: Redrive, destination: str) -> list[int]:
    return sorted(view.attempt for view in app.operations.search(limit=100).items if view.destination == destination)


# --- breakers of handlers of one's own


@pytest.mark.slow
@pytest.mark.promise("breaker-counts-answers")
def test_jobs_completed_in_the_handlers_transaction_close_the_circuit_breaker(tmp_path: Path) -> None:
    """A handler that closes in its own transaction tells the engine nothing else: its destination works."""
    with make_breaker_app(tmp_path) as app:
        broken = True

        @app.handler("job", policy=POLICY)
        def job(context: Context, payload: int) -> None:
            if broken:
                raise RuntimeError("down")
            with contextlib.closing(sqlite3.connect(app.ledger.path)) as conn:
                conn.execute("BEGIN IMMEDIATE")
                context.complete_in(conn)
                conn.commit()

        ids = enqueue_to_destination(app, 8)

        async def main() -> None:
            nonlocal broken
            async with running_worker(app):
                await until_async(lambda: "opened" in breaker_events(app))
                broken = False
                await until_async(
                    lambda: all(show_delivery(app, delivery_id).disposition == "delivered" for delivery_id in ids)
                )
                await until_async(lambda: breaker_events(app)[-1] == "closed")

        asyncio.run(main())
        event, reason = history(app)[-1]
        assert event == "closed"
        assert mentions(reason, "trial", "succeeded")
        assert not app.limits.list()
        assert_verified(app)


@pytest.mark.slow
@pytest.mark.promise("breaker-counts-answers")
def test_exception_after_the_handler_commits_its_success_does_not_trip_the_breaker(tmp_path: Path) -> None:
    with make_breaker_app(tmp_path, BreakerRules(volume=5, share=0.1)) as app:

        @app.handler("job", policy=POLICY)
        def job(context: Context, payload: int) -> None:
            with contextlib.closing(sqlite3.connect(app.ledger.path)) as conn:
                conn.execute("BEGIN IMMEDIATE")
                context.complete_in(conn)
                conn.commit()
            raise RuntimeError("too late")

        ids = enqueue_to_destination(app, 10)
        calls = inject_faulty_ledger(app).calls
        drain(app)
        assert "claim" in calls
        assert "close_attempts" not in calls, "what is on the ledger is not recorded again"
        assert {show_delivery(app, delivery_id).disposition for delivery_id in ids} == {"delivered"}
        assert query(app, "SELECT sum(attempts) FROM worker_minute") == [(10,)]
        assert history(app) == []


@pytest.mark.slow
@pytest.mark.promise("breaker-opens-at-its-share")
def test_open_breaker_does_not_block_other_destinations(tmp_path: Path) -> None:
    with make_breaker_app(tmp_path, BreakerRules(volume=5, open_us=3_600_000_000, open_most_us=3_600_000_000)) as app:

        @app.handler("job", policy=POLICY)
        async def job(context: Context, payload: int) -> None:
            if context.destination == "acme":
                raise RuntimeError("down")

        failing, healthy = enqueue_to_destination(app, 10), enqueue_to_destination(app, 10, "fine")

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: "opened" in breaker_events(app))
                await until_async(lambda: not query(app, "SELECT 1 FROM delivery_state WHERE disposition = 1"))
                before = attempts_at(app, "acme")
                later_ids = [
                    enqueued.delivery_id
                    for enqueued in app.enqueue_many([JobSpec("job", n, key=n, destination="fine") for n in range(20)])
                ]
                await until_async(
                    lambda: all(
                        show_delivery(app, delivery_id).disposition == "delivered"
                        for delivery_id in [*healthy, *later_ids]
                    )
                )
                assert attempts_at(app, "acme") == before, "waiting costs no attempt"

        asyncio.run(main())
        ((event, reason),) = history(app)
        assert event == "opened"
        assert "attempts failed within 30 s" in reason
        assert {show_delivery(app, delivery_id).disposition for delivery_id in failing} == {"waiting"}
        assert_verified(app)


@pytest.mark.promise("told-to-wait", "paced-by-answers")
@pytest.mark.full
def test_adaptive_rate_limit_delivers_everything_to_a_throttling_receiver(tmp_path: Path) -> None:
    """It answers 429 to the rest, and does not say when to come back."""
    max_per_second, started_at, per_second = 25, time.monotonic(), Counter[int]()
    lock = threading.Lock()

    def respond(request: ReceivedRequest, number: int) -> Reply:
        with lock:
            second = int(time.monotonic() - started_at)
            per_second[second] += 1
            return 200 if per_second[second] <= max_per_second else 429

    with (
        Receiver(respond) as receiver,
        make_breaker_app(tmp_path, address_policy=loopback_policy(receiver.port)) as app,
    ):
        app.destinations.add(
            "a", settings(receiver.url("/a"), secrets=(), policy=full_policy(max_attempts=2, base="1ms"))
        )
        ids = [app.publish("order.paid", n, event_id=n).deliveries[0] for n in range(100)]
        drain(app)
        assert {show_delivery(app, delivery_id).disposition for delivery_id in ids} == {"delivered"}
        assert len(receiver.got) < 200
        assert_verified(app)


@pytest.mark.slow
@pytest.mark.promise("credential-refused")
@pytest.mark.parametrize("status", [401, 403, 407])
@pytest.mark.full_except("403")
def test_rejected_credential_opens_the_breaker_until_it_is_fixed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, status: int
) -> None:
    monkeypatch.setenv("ACME_TOKEN", "Bearer old")

    def respond(request: ReceivedRequest, number: int) -> Reply:
        return 200 if request.headers["authorization"] == "Bearer new" else status

    with (
        Receiver(respond) as receiver,
        make_breaker_app(tmp_path, address_policy=loopback_policy(receiver.port)) as app,
    ):
        acme_settings = settings(
            receiver.url("/a"), secrets=(), policy=POLICY, headers=(("Authorization", "env:ACME_TOKEN"),)
        )
        acme = app.destinations.add("acme", acme_settings)
        gate = Gate(GateKind.DESTINATION, acme.destination_id)
        ids = [app.publish("order.paid", n, event_id=n).deliveries[0] for n in range(60)]

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: "opened" in breaker_events(app, gate))
                first = next(delivery_id for delivery_id in ids if show_delivery(app, delivery_id).attempt)
                reason = "rejected: Authorization from env:ACME_TOKEN"
                await until_async(
                    lambda: reason in Insight(app.ledger).why(first).text
                )  # unless it is the one that tries
                assert reason in history(app, gate)[0][1]
                monkeypatch.setenv("ACME_TOKEN", "Bearer new")
                await until_async(
                    lambda: all(show_delivery(app, delivery_id).disposition == "delivered" for delivery_id in ids)
                )

        asyncio.run(main())
        assert not app.operations.dead_letters().items
        assert_verified(app)


@pytest.mark.promise("breakers-switched-off")
def test_disabled_breaker_never_opens(tmp_path: Path) -> None:
    with make_breaker_app(tmp_path, BreakerRules(enabled=False, volume=1)) as app:

        @app.handler("job", policy=Policy(max_attempts=3, base="1ms", cap="2ms"))
        async def job(context: Context, payload: int) -> None:
            raise RuntimeError("down")

        enqueue_to_destination(app, 20)
        drain(app)
        assert len(app.operations.dead_letters(limit=50).items) == 20
        assert history(app) == []


@pytest.mark.slow
@pytest.mark.promise("breaker-counts-answers")
@pytest.mark.parametrize("kind", ["retry", "refused"])
@pytest.mark.full_except("refused")
def test_429_and_404_responses_do_not_open_the_breaker(tmp_path: Path, kind: str) -> None:
    responses: dict[str, Reply] = {"retry": 429, "refused": 404}
    policy = full_policy(max_attempts=3, base="1ms", cap="2ms", max_age="2s" if kind == "retry" else "1h")
    with Receiver(lambda request, number: responses[kind]) as receiver:
        rules = BreakerRules(volume=1, share=0.01)
        with make_breaker_app(tmp_path, rules, address_policy=loopback_policy(receiver.port)) as app:
            destination = app.destinations.add("a", settings(receiver.url("/a"), secrets=(), policy=policy))
            for n in range(10):
                app.publish("order.paid", {}, event_id=n)
            drain(app)
            assert len(app.operations.dead_letters(limit=50).items) == 10
            assert receiver.got
            assert "opened" not in breaker_events(app, Gate(GateKind.DESTINATION, destination.destination_id))


@pytest.mark.promise("breaker-counts-answers")
def test_rejected_payloads_do_not_open_the_breaker(tmp_path: Path) -> None:
    """As docs/operate/limits.md says: by raising Permanent or Retry, or by naming the exceptions that mean it."""
    with make_breaker_app(tmp_path, BreakerRules(volume=1, share=0.01)) as app:

        @app.handler("job", policy=POLICY, outcomes={KeyError: Permanent()})
        async def job(context: Context, payload: str) -> None:
            if payload == "named":
                raise KeyError("customer_id")
            if payload == "raised":
                raise Permanent("payload_invalid")
            if payload == "again" and context.attempt < 3:
                raise Retry

        bad = [
            JobSpec("job", bad_payload, key=(bad_payload, n), destination="acme")
            for bad_payload in ("named", "raised")
            for n in range(5)
        ]
        app.enqueue_many([*bad, JobSpec("job", "again", key=1, destination="acme")])
        fine = app.enqueue("job", "fine", key=1, tenant="other", destination="acme")
        drain(app)
        assert len(app.operations.dead_letters(limit=50).items) == len(bad)
        assert show_delivery(app, fine.delivery_id).disposition == "delivered"
        assert history(app) == []


# --- blocks


@pytest.mark.slow
def test_429_postpones_unsent_requests_to_destinations_that_share_the_credential(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One destination of the credential answers 429 while requests to another have no connection yet."""
    throttled = asyncio.Event()
    send = Sender.send

    async def slow_send(sender: Sender, request: Any) -> Any:
        path = request.wire.split(b" ")[1]
        if path == b"/b" and not throttled.is_set():
            await asyncio.Event().wait()  # connecting, until the worker requeues the delivery
        observation = await send(sender, request)
        if path == b"/a":
            throttled.set()
        return observation

    monkeypatch.setattr(Sender, "send", slow_send)

    def respond(received: ReceivedRequest, number: int) -> Reply:
        return (429, {"Retry-After": "1"}, b"") if number == 1 else 200

    with (
        Receiver(respond) as receiver,
        make_breaker_app(tmp_path, address_policy=loopback_policy(receiver.port)) as app,
    ):
        for name in "ab":
            shared_settings = settings(
                receiver.url(f"/{name}"), secrets=(), credential_scope="vendor", event_types=(f"{name}.x",)
            )
            app.destinations.add(name, shared_settings)
        slow_ids = [app.publish("b.x", {}, event_id=n).deliveries[0] for n in range(3)]
        app.publish("a.x", {}, event_id="a")
        drain(app)
        first, *later = receiver.got
        assert first.path == "/a"
        assert len(later) == 4
        assert min(received.at for received in later) - first.at >= 1.0
        for delivery_id in slow_ids:
            assert attempt_outcomes(app, delivery_id) == [("delivered", "ok")], "going back cost no attempt"
            kinds = [kind for (kind,) in query(app, "SELECT kind FROM transition WHERE category = 'throttled'")]
            assert kinds == ["deferred"] * 3
        assert_verified(app)


@pytest.mark.full
def test_destination_backoff_after_a_retry_after_is_capped_by_the_retry_policy(tmp_path: Path) -> None:
    """A target that asks for an hour under a policy that grants 300 ms: soon tried again, by this worker too."""
    calls: list[float] = []
    policy = full_policy(max_attempts=5, base="1ms", cap="2ms", retry_after_cap="300ms")
    with make_breaker_app(tmp_path) as app:

        @app.handler("job", policy=policy)
        async def job(context: Context, payload: int) -> None:
            calls.append(time.monotonic())
            if len(calls) == 1:
                raise Retry("1h", block=True)

        (delivery_id,) = enqueue_to_destination(app, 1)
        drain(app)
        assert show_delivery(app, delivery_id).disposition == "delivered"
        assert 0.3 <= calls[1] - calls[0] < 15


@pytest.mark.slow
@pytest.mark.promise("retry-share")
def test_retries_get_their_share_of_a_destination_that_is_blocked_after_every_attempt(tmp_path: Path) -> None:
    attempts: list[int] = []
    with make_breaker_app(tmp_path, worker={"slots": 1}) as app:

        @app.handler("job", policy=Policy(max_attempts=100, base="1ms", cap="2ms"))
        async def job(context: Context, payload: int) -> None:
            attempts.append(context.attempt)
            if len(attempts) < 24:
                raise Retry("30ms", block=True)

        enqueue_to_destination(app, 30)
        drain(app)
        retries_in_any_eight = {sum(attempt > 1 for attempt in attempts[start : start + 8]) for start in range(16)}
        assert retries_in_any_eight == {2}


# --- figures


def test_worker_flushes_its_statistics_on_exit(tmp_path: Path) -> None:
    with make_breaker_app(tmp_path) as app:

        @app.handler("job", policy=POLICY)
        async def job(context: Context, payload: int) -> None:
            await asyncio.sleep(0.01)

        app.enqueue_many([JobSpec("job", n, key=n, tenant=f"t{n % 3}") for n in range(12)])
        drain(app)
        assert query(app, "SELECT tenant, sum(served) FROM tenant_minute GROUP BY 1 ORDER BY 1") == [
            ("t0", 4),
            ("t1", 4),
            ("t2", 4),
        ]
        ((attempts, busy, claims, empty),) = query(
            app, "SELECT sum(attempts), sum(busy), sum(claims), sum(empty) FROM worker_minute"
        )
        assert attempts == 12
        assert busy >= 12 * 10 * MS
        assert claims > empty >= 0
