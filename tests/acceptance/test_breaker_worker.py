"""Blocks and breakers as a worker meets them: what it counts, what it gives back, what it reports."""

from __future__ import annotations

import asyncio
import contextlib
import sqlite3
import threading
import time
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
from tests.acceptance.engine_support import (
    MS,
    Got,
    Receiver,
    Reply,
    assert_verified,
    drain,
    faulty,
    opened,
    query,
    seen,
    settings,
    tries,
    until,
    working,
)
from tests.wording import mentions

from redrive import Context, Permanent, Policy, Redrive, Retry
from redrive.app import JobSpec
from redrive.domain import breaker
from redrive.domain.breaker import BreakerRules
from redrive.domain.gates import Gate, GateKind
from redrive.insight.why import Insight
from redrive.ledger.limits import gates
from redrive.webhooks.sender import Sender
from redrive.worker.settings import WorkerSettings

RULES = BreakerRules(volume=5, open_us=300 * MS, open_most_us=300 * MS)
POLICY = Policy(max_attempts=100, base="200ms", cap="300ms")
ACME = Gate(GateKind.DESTINATION, "acme")


@pytest.fixture(autouse=True)
def heard_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """There is one worker: a breaker that may open does so with its next report, its last one at the latest."""
    monkeypatch.setattr(breaker, "HEARD_US", 0)


def made(folder: Path, rules: BreakerRules = RULES, **options: Any) -> Redrive:
    settings_ = {"slots": 10, "reap_s": 0.05, "poll_s": 0.1, "drain_s": 5, **options.pop("worker", {})}
    app = Redrive(f"sqlite:///{folder / 'l.db'}", worker=WorkerSettings(breaker=rules, **settings_), **options)
    app.init()
    return app


def history(app: Redrive, gate: Gate = ACME) -> list[tuple[str, str]]:
    """What happened to a gate and why, oldest first."""
    return [(what, why) for _, _, what, why in reversed(app.ledger.read_sync(lambda tx: gates.history(tx, gate)))]


def whats(app: Redrive, gate: Gate = ACME) -> list[str]:
    return [what for what, _ in history(app, gate)]


def jobs(app: Redrive, count: int, destination: str = "acme", handler: str = "job") -> list[str]:
    specs = [JobSpec(handler, n, key=(destination, n), destination=destination) for n in range(count)]
    return [one.delivery_id for one in app.enqueue_many(specs)]


def attempts_at(app: Redrive, destination: str) -> list[int]:
    return sorted(view.attempt for view in app.operations.search(limit=100).items if view.destination == destination)


# --- breakers of handlers of one's own


@pytest.mark.promise("breaker-counts-answers")
def test_effects_that_are_committed_with_their_outcome_count_as_successes(tmp_path: Path) -> None:
    """A handler that closes in its own transaction tells the engine nothing else: its destination works."""
    with made(tmp_path) as app:
        broken = True

        @app.handler("job", policy=POLICY)
        def job(context: Context, payload: int) -> None:
            if broken:
                raise RuntimeError("down")
            with contextlib.closing(sqlite3.connect(app.ledger.path)) as conn:
                conn.execute("BEGIN IMMEDIATE")
                context.complete_in(conn)
                conn.commit()

        ids = jobs(app, 8)

        async def main() -> None:
            nonlocal broken
            async with working(app):
                await until(lambda: "opened" in whats(app))
                broken = False
                await until(lambda: all(seen(app, one).disposition == "delivered" for one in ids))
                await until(lambda: whats(app)[-1] == "closed")

        asyncio.run(main())
        event, reason = history(app)[-1]
        assert event == "closed"
        assert mentions(reason, "trial", "succeeded")
        assert not app.limits.list()
        assert_verified(app)


@pytest.mark.promise("breaker-counts-answers")
def test_what_committed_its_outcome_and_then_raised_counts_as_a_success(tmp_path: Path) -> None:
    with made(tmp_path, BreakerRules(volume=5, share=0.1)) as app:

        @app.handler("job", policy=POLICY)
        def job(context: Context, payload: int) -> None:
            with contextlib.closing(sqlite3.connect(app.ledger.path)) as conn:
                conn.execute("BEGIN IMMEDIATE")
                context.complete_in(conn)
                conn.commit()
            raise RuntimeError("too late")

        ids = jobs(app, 10)
        calls = faulty(app).calls
        drain(app)
        assert "claim" in calls
        assert "close_attempts" not in calls, "what is on the ledger is not recorded again"
        assert {seen(app, one).disposition for one in ids} == {"delivered"}
        assert query(app, "SELECT sum(attempts) FROM worker_minute") == [(10,)]
        assert history(app) == []


@pytest.mark.promise("breaker-opens-at-its-share")
def test_a_destination_that_fails_keeps_no_other_back(tmp_path: Path) -> None:
    with made(tmp_path, BreakerRules(volume=5, open_us=3_600_000_000, open_most_us=3_600_000_000)) as app:

        @app.handler("job", policy=POLICY)
        async def job(context: Context, payload: int) -> None:
            if context.destination == "acme":
                raise RuntimeError("down")

        poor, fine = jobs(app, 10), jobs(app, 10, "fine")

        async def main() -> None:
            async with working(app):
                await until(lambda: "opened" in whats(app))
                await asyncio.sleep(0.2)  # what was under way ends
                before = attempts_at(app, "acme")
                more = [
                    one.delivery_id
                    for one in app.enqueue_many([JobSpec("job", n, key=n, destination="fine") for n in range(20)])
                ]
                await until(lambda: all(seen(app, one).disposition == "delivered" for one in [*fine, *more]))
                assert attempts_at(app, "acme") == before, "waiting costs no attempt"

        asyncio.run(main())
        ((what, why),) = history(app)
        assert what == "opened"
        assert "attempts failed within 30 s" in why
        assert {seen(app, one).disposition for one in poor} == {"waiting"}
        assert_verified(app)


@pytest.mark.promise("told-to-wait", "paced-by-answers")
@pytest.mark.full
def test_a_receiver_that_takes_so_many_a_second_gets_all_of_them_at_its_pace(tmp_path: Path) -> None:
    """It answers 429 to the rest, and does not say when to come back."""
    most, began, taken = 25, time.monotonic(), Counter[int]()
    lock = threading.Lock()

    def answer(got: Got, number: int) -> Reply:
        with lock:
            second = int(time.monotonic() - began)
            taken[second] += 1
            return 200 if taken[second] <= most else 429

    with Receiver(answer) as receiver, made(tmp_path, address_policy=opened(receiver.port)) as app:
        app.destinations.add("a", settings(receiver.url("/a"), secrets=(), policy=Policy(max_attempts=2, base="1ms")))
        ids = [app.publish("order.paid", n, event_id=n).deliveries[0] for n in range(100)]
        drain(app)
        assert {seen(app, one).disposition for one in ids} == {"delivered"}
        assert len(receiver.got) < 200
        assert_verified(app)


@pytest.mark.promise("credential-refused")
@pytest.mark.parametrize("status", [401, 403, 407])
@pytest.mark.full_except("403")
def test_a_refused_credential_keeps_the_others_back_until_it_is_mended(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, status: int
) -> None:
    monkeypatch.setenv("ACME_TOKEN", "Bearer old")

    def answer(got: Got, number: int) -> Reply:
        return 200 if got.headers["authorization"] == "Bearer new" else status

    with Receiver(answer) as receiver, made(tmp_path, address_policy=opened(receiver.port)) as app:
        wanted = settings(receiver.url("/a"), secrets=(), policy=POLICY, headers=(("Authorization", "env:ACME_TOKEN"),))
        acme = app.destinations.add("acme", wanted)
        gate = Gate(GateKind.DESTINATION, acme.destination_id)
        ids = [app.publish("order.paid", n, event_id=n).deliveries[0] for n in range(60)]

        async def main() -> None:
            async with working(app):
                await until(lambda: "opened" in whats(app, gate))
                first = next(one for one in ids if seen(app, one).attempt)
                named = "rejected: Authorization from env:ACME_TOKEN"
                await until(lambda: named in Insight(app.ledger).why(first).text)  # unless it is the one that tries
                assert named in history(app, gate)[0][1]
                monkeypatch.setenv("ACME_TOKEN", "Bearer new")
                await until(lambda: all(seen(app, one).disposition == "delivered" for one in ids))

        asyncio.run(main())
        assert not app.operations.dead_letters().items
        assert_verified(app)


@pytest.mark.promise("breakers-switched-off")
def test_switched_off_breakers_never_open(tmp_path: Path) -> None:
    with made(tmp_path, BreakerRules(enabled=False, volume=1)) as app:

        @app.handler("job", policy=Policy(max_attempts=3, base="1ms", cap="2ms"))
        async def job(context: Context, payload: int) -> None:
            raise RuntimeError("down")

        jobs(app, 20)
        drain(app)
        assert len(app.operations.dead_letters(limit=50).items) == 20
        assert history(app) == []


@pytest.mark.promise("breaker-counts-answers")
@pytest.mark.parametrize("kind", ["retry", "refused"])
@pytest.mark.full_except("refused")
def test_what_says_nothing_of_a_destinations_health_opens_nothing(tmp_path: Path, kind: str) -> None:
    answers: dict[str, Reply] = {"retry": 429, "refused": 404}
    policy = Policy(max_attempts=3, base="1ms", cap="2ms", max_age=2_000 * MS)
    with Receiver(lambda got, number: answers[kind]) as receiver:
        rules = BreakerRules(volume=1, share=0.01)
        with made(tmp_path, rules, address_policy=opened(receiver.port)) as app:
            one = app.destinations.add("a", settings(receiver.url("/a"), secrets=(), policy=policy))
            for n in range(10):
                app.publish("order.paid", {}, event_id=n)
            drain(app)
            assert len(app.operations.dead_letters(limit=50).items) == 10
            assert "opened" not in whats(app, Gate(GateKind.DESTINATION, one.destination_id))


@pytest.mark.promise("breaker-counts-answers")
def test_payloads_that_a_handler_refuses_open_no_breaker_for_the_others(tmp_path: Path) -> None:
    """As docs/limits.md says: by raising Permanent or Retry, or by naming the exceptions that mean it."""
    with made(tmp_path, BreakerRules(volume=1, share=0.01)) as app:

        @app.handler("job", policy=POLICY, outcomes={KeyError: Permanent()})
        async def job(context: Context, payload: str) -> None:
            if payload == "named":
                raise KeyError("customer_id")
            if payload == "raised":
                raise Permanent("payload_invalid")
            if payload == "again" and context.attempt < 3:
                raise Retry

        bad = [
            JobSpec("job", what, key=(what, n), destination="acme") for what in ("named", "raised") for n in range(5)
        ]
        app.enqueue_many([*bad, JobSpec("job", "again", key=1, destination="acme")])
        fine = app.enqueue("job", "fine", key=1, tenant="other", destination="acme")
        drain(app)
        assert len(app.operations.dead_letters(limit=50).items) == len(bad)
        assert seen(app, fine.delivery_id).disposition == "delivered"
        assert history(app) == []


# --- blocks


def test_what_has_not_started_at_a_credentials_other_destinations_goes_back_too(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One destination of the credential answers 429 while requests to another have no connection yet."""
    told = asyncio.Event()
    send = Sender.send

    async def slow(sender: Sender, request: Any) -> Any:
        path = request._wire.split(b" ")[1]
        if path == b"/b" and not told.is_set():
            await told.wait()
            await asyncio.sleep(0.3)  # not given back, it would be sent now
        seen_ = await send(sender, request)
        if path == b"/a":
            told.set()
        return seen_

    monkeypatch.setattr(Sender, "send", slow)

    def answer(got: Got, number: int) -> Reply:
        return (429, {"Retry-After": "1"}, b"") if number == 1 else 200

    with Receiver(answer) as receiver, made(tmp_path, address_policy=opened(receiver.port)) as app:
        for name in "ab":
            given = settings(
                receiver.url(f"/{name}"), secrets=(), credential_scope="vendor", event_types=(f"{name}.x",)
            )
            app.destinations.add(name, given)
        slow_ones = [app.publish("b.x", {}, event_id=n).deliveries[0] for n in range(3)]
        app.publish("a.x", {}, event_id="a")
        drain(app)
        first, *rest = receiver.got
        assert first.path == "/a"
        assert len(rest) == 4
        assert min(got.at for got in rest) - first.at >= 1.0
        for one in slow_ones:
            assert tries(app, one) == [("delivered", "ok")], "going back cost no attempt"
            kinds = [kind for (kind,) in query(app, "SELECT kind FROM transition WHERE category = 'throttled'")]
            assert kinds == ["deferred"] * 3
        assert_verified(app)


@pytest.mark.full
def test_a_block_is_no_longer_than_the_policy_lets_a_target_ask(tmp_path: Path) -> None:
    """A target that asks for an hour under a policy that grants 300 ms: soon tried again, by this worker too."""
    calls: list[float] = []
    policy = Policy(max_attempts=5, base="1ms", cap="2ms", retry_after_cap="300ms")
    with made(tmp_path) as app:

        @app.handler("job", policy=policy)
        async def job(context: Context, payload: int) -> None:
            calls.append(time.monotonic())
            if len(calls) == 1:
                raise Retry("1h", block=True)

        (one,) = jobs(app, 1)
        drain(app)
        assert seen(app, one).disposition == "delivered"
        assert 0.3 <= calls[1] - calls[0] < 15


# --- figures


def test_a_worker_reports_what_it_did_even_at_its_end(tmp_path: Path) -> None:
    with made(tmp_path) as app:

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
