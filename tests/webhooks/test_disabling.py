"""Destinations that ask for a rest, fail, or are gone: blocked, broken off, disabled, and how they come back."""

import asyncio
import contextlib
import json
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.duties import hurry_duties
from tests.support.engine_support import (
    ManualClock,
    ReceivedRequest,
    Receiver,
    Reply,
    assert_verified,
    attempt_outcomes,
    drain,
    loopback_policy,
    running_worker,
    settings,
    show_delivery,
)
from tests.support.fleet_support import execute
from tests.support.policies import full_policy
from tests.support.waiting import DEADLINE_S, until_async
from tests.support.wording import mentions

from redrive import Context, Redrive, Retry
from redrive.app import JobSpec
from redrive.domain.breaker import HEARD_US, BreakerRules
from redrive.domain.limits import Gate, GateKind
from redrive.domain.ports import LaneDemand
from redrive.domain.units import HOUR
from redrive.domain.worker_report import DestinationTally, WorkerReport
from redrive.errors import RedriveError, TooMuchWaiting
from redrive.ledger.limits import limit_scopes
from redrive.webhooks import switching
from redrive.webhooks.disabling import DISABLED, AutoDisabler
from redrive.worker.settings import WorkerSettings

pytestmark = pytest.mark.slow

POLICY = full_policy(max_attempts=7, base="1ms", cap="5ms")
QUICK = WorkerSettings(slots=20, reap_s=0.05, drain_s=5, poll_s=0.2)


@pytest.fixture(params=["sqlite", "postgres"])
def url(request: pytest.FixtureRequest, tmp_path: Path) -> str:
    if request.param == "sqlite":
        return f"sqlite:///{tmp_path / 'ledger.db'}"
    database_url: str = request.getfixturevalue("database")
    return database_url


@contextlib.contextmanager
def app_with_receiver(
    url: str, answer: Callable[[ReceivedRequest, int], Reply], **options: Any
) -> Iterator[tuple[Redrive, Receiver]]:
    with Receiver(answer) as receiver:
        app = Redrive(
            url, address_policy=loopback_policy(receiver.port), worker=options.pop("worker", QUICK), **options
        )
        app.init()
        try:
            yield app, receiver
        finally:
            app.close()


def unsigned_settings(receiver: Receiver, path: str = "/a", **options: Any) -> Any:
    return settings(receiver.url(path), secrets=(), policy=options.pop("policy", POLICY), **options)


def history(app: Redrive, gate: Gate) -> list[str]:
    """What happened to a gate, oldest first."""
    return [event for _, _, event, _ in reversed(app.ledger.read_sync(lambda tx: limit_scopes.history(tx, gate)))]


def run_disabling(app: Redrive, after_us: int | None = None) -> None:
    AutoDisabler(app.ledger, app._publish_system_event, after_us=after_us).run_once()


def work(app: Redrive, clock: ManualClock, after_s: float = 0) -> None:
    """Move the clock, then run a worker until nothing is due."""
    clock.advance(after_s)
    app.run(burst=True)
    clock.advance(0.001)  # PostgreSQL dates a claim after the previous one, even if the clock stands still


# --- blocks ---------------------------------------------------------------------------------------------


@pytest.mark.promise("block-on-retry-after")
@pytest.mark.parametrize("status", [429, 503])
@pytest.mark.full_except("sqlite-429", "postgres-429")
def test_retry_after_suspends_the_whole_destination_without_using_attempts(url: str, status: int) -> None:
    """The first response asks for a minute's wait. No other delivery is sent meanwhile, and none uses an attempt."""

    def respond(request: ReceivedRequest, number: int) -> Reply:
        return (status, {"Retry-After": "60"}, b"") if number == 1 else 200

    clock = ManualClock()
    with app_with_receiver(url, respond, worker=WorkerSettings(slots=1), clock=clock) as (app, receiver):
        destination = app.destinations.add("a", unsigned_settings(receiver))
        app.destinations.add("b", unsigned_settings(receiver, "/b", event_types=("other",)))
        for n in range(8):
            app.publish("order.paid", {"n": n}, event_id=n)
        work(app, clock)
        work(app, clock, after_s=59)
        assert len(receiver.got) == 1
        work(app, clock, after_s=61)
        assert len(receiver.got) == 9
        views = app.operations.search(limit=50).items
        assert sorted(view.attempt for view in views if view.destination == destination.destination_id) == [1] * 8
        assert history(app, Gate(GateKind.DESTINATION, destination.destination_id)) == ["blocked"]
        assert_verified(app)


@pytest.mark.promise("block-on-retry-after")
@pytest.mark.full
def test_throttled_destination_requeues_unstarted_jobs_without_using_an_attempt(tmp_path: Path) -> None:
    """Twenty at once, one of which is answered with 429 before the others have a connection or a thread."""
    app = Redrive(f"sqlite:///{tmp_path / 'l.db'}", worker=WorkerSettings(slots=10, threads=1, reap_s=0.05, poll_s=0.1))
    app.init()
    calls: list[tuple[float, int]] = []

    @app.handler("job", policy=POLICY)
    def job(context: Context, payload: int) -> None:
        calls.append((time.monotonic(), payload))
        time.sleep(0.1)
        if len(calls) == 1:
            raise Retry("1s", block=True)

    app.enqueue_many([JobSpec("job", n, key=n, destination="acme") for n in range(10)])
    drain(app)
    assert len(calls) == 11
    early = [at for at, _ in calls if at - calls[0][0] < 1.0]
    assert len(early) <= 2, "the thread may have taken the next one already; the others were given back"
    views = app.operations.search(limit=20).items
    assert sorted(view.attempt for view in views) == [1] * 9 + [2]
    assert_verified(app)
    app.close()


def test_ordinary_retry_delays_only_its_own_job(tmp_path: Path) -> None:
    clock = ManualClock()
    app = Redrive(f"sqlite:///{tmp_path / 'l.db'}", worker=WorkerSettings(slots=1), clock=clock)
    app.init()
    calls: list[int] = []

    @app.handler("job", policy=POLICY)
    async def job(context: Context, payload: int) -> None:
        calls.append(payload)
        if payload == 0 and context.attempt == 1:
            raise Retry("60s")

    app.enqueue_many([JobSpec("job", n, key=n, destination="acme") for n in range(5)])
    work(app, clock)
    work(app, clock, after_s=59)
    assert calls == [0, 1, 2, 3, 4]
    work(app, clock, after_s=61)
    assert calls[5:] == [0]
    assert not app.limits.list()
    app.close()


@pytest.mark.promise("block-on-retry-after")
def test_429_suspends_every_destination_that_shares_the_credential(tmp_path: Path) -> None:
    throttled: list[ReceivedRequest] = []

    def respond(request: ReceivedRequest, number: int) -> Reply:
        if request.path == "/c" or throttled:
            return 200
        throttled.append(request)
        return 429, {"Retry-After": "60"}, b""

    url, clock = f"sqlite:///{tmp_path / 'l.db'}", ManualClock()
    with app_with_receiver(url, respond, worker=WorkerSettings(slots=1), clock=clock) as (app, receiver):
        for name in "ab":
            app.destinations.add(name, unsigned_settings(receiver, f"/{name}", credential_scope="vendor"))
        app.destinations.add("c", unsigned_settings(receiver, "/c"))
        app.publish("order.paid", {}, event_id=1)
        work(app, clock)
        work(app, clock, after_s=59)
        assert sorted(request.path for request in receiver.got) == [throttled[0].path, "/c"]
        work(app, clock, after_s=61)
        assert sorted(request.path for request in receiver.got[2:]) == ["/a", "/b"]
        assert history(app, Gate(GateKind.CREDENTIAL, "vendor")) == ["blocked"]


# --- the breaker ----------------------------------------------------------------------------------------

RULES = BreakerRules(volume=5, share=0.8, open_us=HOUR, open_most_us=HOUR)


@pytest.mark.promise("breaker")
@pytest.mark.full_except("sqlite")
def test_breaker_opens_probes_with_one_delivery_and_closes(url: str) -> None:
    """While the breaker is open nothing is charged; one delivery tries it; then all go through."""
    healthy = asyncio.Event()

    def respond(request: ReceivedRequest, number: int) -> Reply:
        return 200 if healthy.is_set() else 500

    clock, policy = ManualClock(), full_policy(max_attempts=50, base="200ms", cap="300ms")
    with app_with_receiver(url, respond, worker=WorkerSettings(slots=5, breaker=RULES), clock=clock) as (app, receiver):
        destination = app.destinations.add("a", unsigned_settings(receiver, policy=policy))
        gate = Gate(GateKind.DESTINATION, destination.destination_id)
        for n in range(20):
            app.publish("order.paid", {"n": n}, event_id=n)
        work(app, clock)
        work(app, clock, after_s=HEARD_US / 1e6)
        assert history(app, gate) == ["opened"]
        before = len(receiver.got)
        work(app, clock, after_s=600)
        assert len(receiver.got) == before
        work(app, clock, after_s=7200)
        assert len(receiver.got) == before + 1, "one delivery probes the destination"
        healthy.set()
        work(app, clock, after_s=7200)
        work(app, clock)  # the first worker may exit before it has reported the probe's success
        assert [view.disposition for view in app.operations.search(limit=50).items] == ["delivered"] * 20
        assert history(app, gate) == ["opened", "half_open", "reopened", "half_open", "closed"]
        assert not app.limits.list(), "a closed breaker leaves no gate behind"
        assert_verified(app)


# --- disabling ------------------------------------------------------------------------------------------


@pytest.mark.promise("disabled-by-itself")
@pytest.mark.full_except("sqlite")
def test_410_disables_the_destination_and_notifies_subscribers_once(url: str) -> None:
    with app_with_receiver(url, lambda request, number: 410 if request.path == "/gone" else 200) as (app, receiver):
        destination = app.destinations.add("gone", unsigned_settings(receiver, "/gone", event_types=("order.**",)))
        app.destinations.add("ops", unsigned_settings(receiver, "/ops", event_types=("redrive.**",)))
        app.publish("order.paid", {}, event_id=1)
        drain(app)
        app.publish("order.paid", {}, event_id=2)  # accepted, and held
        for _ in range(3):
            run_disabling(app)
        drain(app)
        (notification,) = receiver.to("/ops")
        assert notification.headers["redrive-event-type"] == DISABLED
        body = json.loads(notification.body)
        assert (body["destination"], body["reason"]) == ("gone", "410 Gone")
        assert body["destination_id"] == destination.destination_id
        assert history(app, Gate(GateKind.DESTINATION, destination.destination_id)) == ["disabled"]
        held = [view for view in app.operations.search(limit=9).items if view.hold]
        assert len(held) == 1
        assert held[0].deadline_at > held[0].available_at
        assert_verified(app)


def force_probe(app: Redrive, url: str) -> None:
    """The time of the next try has come."""
    execute(url, "UPDATE {s}destination SET probe_at = 1 WHERE enabled = 0")
    run_disabling(app)


@pytest.mark.promise("disabled-by-itself")
@pytest.mark.full_except("sqlite")
def test_successful_probe_reenables_a_disabled_destination(url: str) -> None:
    recovered = asyncio.Event()
    with app_with_receiver(url, lambda request, number: 200 if recovered.is_set() else 410) as (app, receiver):
        destination = app.destinations.add("a", unsigned_settings(receiver))
        for n in range(4):
            app.publish("order.paid", {"n": n}, event_id=n)
        drain(app)
        assert not app.destinations.get("a").enabled
        for n in range(4, 8):
            app.publish("order.paid", {"n": n}, event_id=n)
        before = len(receiver.got)

        async def run_probe(count: int) -> None:
            async with running_worker(app):
                await until_async(lambda: len(receiver.got) >= before + count)  # once one is through, the others follow
                await until_async(lambda: app.destinations.get("a").probe_seq is None)

        force_probe(app, url)
        asyncio.run(run_probe(1))
        assert not app.destinations.get("a").enabled, "410 again"
        assert len(app.operations.dead_letters().items) <= before, "the one that tried it is not dead of that"
        assert sum(view.hold is not None for view in app.operations.search(limit=20).items) >= 3
        recovered.set()
        force_probe(app, url)
        asyncio.run(run_probe(2))
        drain(app)
        assert app.destinations.get("a").enabled
        assert not [view for view in app.operations.search(limit=20).items if view.disposition == "waiting"]
        events = history(app, Gate(GateKind.DESTINATION, destination.destination_id))
        assert events == ["disabled", "probed", "probed", "enabled"]
        assert_verified(app)


@pytest.mark.promise("disabled-by-itself")
def test_manually_disabled_destination_gets_no_health_probe_and_emits_no_event(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path / 'l.db'}"
    with app_with_receiver(url, lambda request, number: 200) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver, event_types=("order.**",)))
        app.destinations.add("ops", unsigned_settings(receiver, "/ops", event_types=("redrive.**",)))
        app.destinations.disable("a", reason="maintenance")
        app.publish("order.paid", {}, event_id=1)
        run_disabling(app)
        drain(app)
        assert receiver.got == []


@pytest.mark.promise("disabled-by-itself")
@pytest.mark.full
def test_destination_is_disabled_when_its_circuit_breaker_stays_open_too_long(url: str) -> None:
    rules = BreakerRules(volume=3, open_us=1_000_000, open_most_us=HOUR)
    policy = full_policy(max_attempts=100, base="200ms", cap="400ms")
    worker = WorkerSettings(slots=5, reap_s=0.05, poll_s=0.1, breaker=rules)
    with app_with_receiver(url, lambda request, number: 500, worker=worker) as (app, receiver):
        destination = app.destinations.add("a", unsigned_settings(receiver, policy=policy))
        gate = Gate(GateKind.DESTINATION, destination.destination_id)
        for n in range(6):
            app.publish("order.paid", {"n": n}, event_id=n)

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: "reopened" in history(app, gate))

        asyncio.run(main())
        run_disabling(app, after_us=3_600_000_000)
        assert app.destinations.get("a").enabled, "not yet"
        run_disabling(app, after_us=1)
        disabled = app.destinations.get("a")
        assert not disabled.enabled
        assert "without a success" in (disabled.disabled_why or "")
        assert history(app, gate)[-1] == "disabled"
        assert not app.limits.list(), "its breaker is out of it"
        assert all(view.hold for view in app.operations.search(limit=9).items if view.disposition == "waiting")
        assert_verified(app)


@pytest.mark.promise("disabled-by-itself")
def test_idle_destination_with_an_open_breaker_is_not_disabled(url: str) -> None:
    """Its breaker opened once, and for a week nothing was there to try it with: nobody knows that it fails still."""
    clock = ManualClock()
    with contextlib.closing(Redrive(url, clock=clock)) as app:
        app.init()
        destination = app.destinations.add("a", settings("https://example.com/a", secrets=()))
        worker = asyncio.run(app.ledger.register_worker("w", [("webhook", 1)]))

        def report_failures(count: int) -> None:
            tally = DestinationTally(destination.destination_id, 0, count, None, clock(), unacknowledged=count)
            report = WorkerReport(destinations=[tally])
            asyncio.run(app.ledger.report(worker, report, BreakerRules()))

        report_failures(60)
        clock.advance(HEARD_US / 1e6)
        report_failures(1)
        run_disabling(app, after_us=120 * HOUR)
        clock.advance(7 * 86_400)
        run_disabling(app, after_us=120 * HOUR)
        assert app.destinations.get("a").enabled
        app.publish("order.paid", {}, event_id=1)
        assert len(asyncio.run(app.ledger.claim(worker, [("webhook", 1)], LaneDemand(1), 30_000_000)).leases) == 1
        run_disabling(app, after_us=120 * HOUR)
        assert app.destinations.get("a").enabled, "it is being tried"
        report_failures(1)
        run_disabling(app, after_us=120 * HOUR)
        assert not app.destinations.get("a").enabled
        gate = Gate(GateKind.DESTINATION, destination.destination_id)
        assert history(app, gate) == ["opened", "half_open", "reopened", "disabled"]


@pytest.mark.promise("disabled-taken-over")
def test_manually_enabling_a_destination_cancels_its_health_probes(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path / 'l.db'}"
    with app_with_receiver(url, lambda request, number: 410 if number == 1 else 200) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver))
        delivery_id = app.publish("order.paid", {}, event_id=1).deliveries[0]
        drain(app)
        assert show_delivery(app, delivery_id).disposition == "dead"
        assert attempt_outcomes(app, delivery_id) == [("permanent", "gone")]
        app.destinations.enable("a")
        assert execute(url, "SELECT probe_at, probe_seq FROM {s}destination") == [(None, None)]


class Crashed(RedriveError):
    """The process ended here, as far as the ledger can tell."""

    code = "crashed"


@pytest.mark.critical
@pytest.mark.promise("disabled-told-once")
def test_disabled_event_is_sent_once_despite_a_crash(url: str) -> None:
    """The event is out, and that it is out was never written."""
    with app_with_receiver(url, lambda request, number: 410 if request.path == "/gone" else 200) as (app, receiver):
        app.destinations.add("gone", unsigned_settings(receiver, "/gone", event_types=("order.**",)))
        app.destinations.add("ops", unsigned_settings(receiver, "/ops", event_types=("redrive.**",)))
        app.publish("order.paid", {}, event_id=1)
        drain(app)
        execute(url, "UPDATE {s}destination SET announced_at = NULL")  # a worker may have told it by now

        def publish(*args: Any) -> None:
            app._publish_system_event(*args)
            raise Crashed("after the event, before the mark")

        AutoDisabler(app.ledger, publish, after_us=None).run_once()
        assert execute(url, "SELECT announced_at FROM {s}destination WHERE enabled = 0") == [(None,)]
        run_disabling(app)
        ((announced, disabled),) = execute(
            url, "SELECT announced_at, disabled_at FROM {s}destination WHERE enabled = 0"
        )
        assert announced == disabled
        drain(app)
        assert len(receiver.to("/ops")) == 1


@pytest.mark.promise("disabled-however-full")
@pytest.mark.full_except("sqlite")
def test_full_queue_does_not_prevent_the_destination_disabled_event_or_health_probe(url: str) -> None:
    """Its tenant's ceiling is full, and of nothing but what waits for it."""
    with app_with_receiver(url, lambda request, number: 410 if number == 1 else 200) as (app, receiver):
        destination = app.destinations.add("gone", unsigned_settings(receiver, "/gone", event_types=("order.**",)))
        app.destinations.add("ops", unsigned_settings(receiver, "/ops", event_types=("redrive.**",)))
        app.publish("order.paid", {}, event_id=0)
        drain(app)
        app.limits.set(Gate(GateKind.TENANT, "default"), max_waiting=3)
        for n in range(1, 4):
            app.publish("order.paid", {}, event_id=n)
        with pytest.raises(TooMuchWaiting):
            app.publish("order.paid", {}, event_id=4)
        force_probe(app, url)
        assert history(app, Gate(GateKind.DESTINATION, destination.destination_id)) == ["disabled", "probed"]
        drain(app)
        assert len(receiver.to("/ops")) == 1
        assert app.destinations.get("gone").enabled


@pytest.mark.promise("disabled-however-full")
def test_disabled_destination_is_probed_even_if_publishing_the_disabled_event_fails(url: str) -> None:
    with app_with_receiver(url, lambda request, number: 410) as (app, receiver):
        destination = app.destinations.add("a", unsigned_settings(receiver, event_types=("order.**",)))
        for n in range(2):
            app.publish("order.paid", {}, event_id=n)
            drain(app)

        def publish(*args: Any) -> None:
            raise Crashed("before the event")

        execute(url, "UPDATE {s}destination SET probe_at = 1, announced_at = NULL")
        AutoDisabler(app.ledger, publish, after_us=None).run_once()
        assert history(app, Gate(GateKind.DESTINATION, destination.destination_id)) == ["disabled", "probed"]


@pytest.mark.critical
@pytest.mark.promise("disabled-told-once")
@pytest.mark.full_except("sqlite")
def test_disabled_event_is_published_each_time_but_not_to_the_disabled_destination(url: str) -> None:
    with app_with_receiver(url, lambda request, number: 410 if request.path == "/gone" else 200) as (app, receiver):
        app.destinations.add("gone", unsigned_settings(receiver, "/gone"))  # subscribes to everything
        app.destinations.add("ops", unsigned_settings(receiver, "/ops", event_types=("redrive.**",)))
        for n in range(2):
            app.publish("order.paid", {"n": n}, event_id=n)
            drain(app)
            run_disabling(app)
            drain(app)
            sent = [request.headers["redrive-event-type"] for request in receiver.to("/gone")]
            assert sent == ["order.paid"] * (n + 1)
            for view in app.operations.search(limit=20).items:
                if view.hold:
                    app.cancel(view.id, reason="told elsewhere")
            app.destinations.enable("gone")
        disabled_times = [json.loads(request.body)["disabled_at"] for request in receiver.to("/ops")]
        assert len(set(disabled_times)) == len(disabled_times) == 2


@pytest.mark.promise("disabled-taken-over")
@pytest.mark.full_except("sqlite")
def test_manual_disable_stops_probing_an_auto_disabled_destination(url: str) -> None:
    """Somebody has decided: no try may bring it back behind their back, not even one that is on its way."""
    with app_with_receiver(url, lambda request, number: 410 if number == 1 else 200) as (app, receiver):
        destination = app.destinations.add("a", unsigned_settings(receiver, event_types=("order.**",)))
        app.publish("order.paid", {}, event_id=1)
        drain(app)
        app.publish("order.paid", {}, event_id=2)
        force_probe(app, url)
        assert app.destinations.get("a").probe_seq is not None
        app.destinations.disable("a", reason="they asked us to stop", actor="ada")
        assert execute(url, "SELECT probe_at, probe_seq FROM {s}destination") == [(None, None)]
        assert app.destinations.get("a").disabled_why == "they asked us to stop"
        run_disabling(app)
        drain(app)
        assert len(receiver.got) == 1
        assert not app.destinations.get("a").enabled
        assert [view.hold is not None for view in app.operations.search(limit=9).items].count(True) == 1
        events = history(app, Gate(GateKind.DESTINATION, destination.destination_id))
        assert events == ["disabled", "probed", "disabled"]
        app.destinations.enable("a")
        drain(app)
        assert len(receiver.got) == 2
        assert_verified(app)


@pytest.mark.promise("disabled-taken-over")
def test_probe_in_flight_does_not_undo_a_manual_disable(url: str) -> None:
    """It is answered with 200 after the operator has disabled the destination."""
    probe_arrived, may_respond = threading.Event(), threading.Event()

    def respond(request: ReceivedRequest, number: int) -> Reply:
        if number == 2:
            probe_arrived.set()
            assert may_respond.wait(DEADLINE_S)
        return 410 if number == 1 else 200

    with app_with_receiver(url, respond) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver, event_types=("order.**",)))
        app.publish("order.paid", {}, event_id=0)
        drain(app)
        probe_id, *other_ids = (app.publish("order.paid", {}, event_id=n).deliveries[0] for n in range(1, 4))
        force_probe(app, url)

        async def main() -> None:
            async with running_worker(app):
                await until_async(probe_arrived.is_set)
                await asyncio.to_thread(app.destinations.disable, "a", reason="never call them", actor="ada")
                may_respond.set()
                await until_async(lambda: show_delivery(app, probe_id).disposition == "delivered")

        asyncio.run(main())
        destination = app.destinations.get("a")
        assert (destination.enabled, destination.disabled_why) == (False, "never call them")
        assert all(show_delivery(app, delivery_id).hold for delivery_id in other_ids)
        assert_verified(app)


@pytest.mark.promise("disabled-taken-over")
@pytest.mark.full
def test_enabling_a_destination_resets_its_breaker(url: str) -> None:
    """A breaker that was open when an operator disabled the destination must not disable it again at once."""
    rules = BreakerRules(volume=3, open_us=HOUR, open_most_us=HOUR)
    worker = WorkerSettings(slots=5, reap_s=0.05, poll_s=0.1, breaker=rules)
    with app_with_receiver(url, lambda request, number: 500, worker=worker) as (app, receiver):
        destination = app.destinations.add(
            "a", unsigned_settings(receiver, policy=full_policy(max_attempts=100, base="200ms", cap="400ms"))
        )
        for n in range(6):
            app.publish("order.paid", {"n": n}, event_id=n)

        async def main() -> None:
            async with running_worker(app):
                await until_async(
                    lambda: "opened" in history(app, Gate(GateKind.DESTINATION, destination.destination_id))
                )

        asyncio.run(main())
        app.destinations.disable("a", reason="maintenance")
        app.destinations.enable("a")
        assert not app.limits.list()
        run_disabling(app, after_us=1)
        assert app.destinations.get("a").enabled


@pytest.mark.promise("disabled-tried-as-configured")
def test_probe_interval_backs_off_only_when_a_probe_is_sent(url: str) -> None:
    with app_with_receiver(url, lambda request, number: 410) as (app, receiver):
        app.destinations.add("a", unsigned_settings(receiver, event_types=("order.**",)))
        app.publish("order.paid", {}, event_id=0)
        drain(app)
        probe_at = "SELECT probe_at - disabled_at FROM {s}destination"
        assert execute(url, probe_at) == [(HOUR,)]

        def next_probe_hours() -> int:
            now_us = app.ledger.estimate()
            force_probe(app, url)
            ((at,),) = execute(url, "SELECT probe_at FROM {s}destination")
            return round((at - now_us) / HOUR)

        execute(url, f"UPDATE {{s}}destination SET disabled_at = disabled_at - {10 * HOUR}, announced_at = NULL")
        assert next_probe_hours() == 1, "nothing was held that could have tried it"
        app.publish("order.paid", {}, event_id=1)
        assert next_probe_hours() == 10
        execute(url, f"UPDATE {{s}}destination SET disabled_at = disabled_at - {90 * HOUR}, announced_at = NULL")
        drain(app)
        app.publish("order.paid", {}, event_id=2)
        assert next_probe_hours() == 24, "once a day at least"


@pytest.mark.promise("disabled-tried-as-configured")
@pytest.mark.full
def test_worker_reports_a_disabled_destination_and_reenables_it_once_it_recovers(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The receiver says 410, later works again: an event tells of it, a try brings it back, nothing is lost."""
    hurry_duties(monkeypatch)
    recovered = asyncio.Event()

    def respond(request: ReceivedRequest, number: int) -> Reply:
        return 200 if request.path == "/ops" or recovered.is_set() else 410

    rules = BreakerRules(probe_us=1_000_000)
    worker = WorkerSettings(slots=10, reap_s=0.05, poll_s=0.1, breaker=rules)
    with app_with_receiver(url, respond, worker=worker) as (app, receiver):
        destination = app.destinations.add("a", unsigned_settings(receiver, event_types=("order.**",)))
        app.destinations.add("ops", unsigned_settings(receiver, "/ops", event_types=("redrive.**",)))

        async def main() -> None:
            async with running_worker(app):
                app.publish("order.paid", {}, event_id=1)
                await until_async(lambda: len(receiver.to("/ops")) == 1)
                held = [app.publish("order.paid", {}, event_id=n).deliveries[0] for n in range(2, 6)]
                assert all(show_delivery(app, delivery_id).hold for delivery_id in held)
                recovered.set()
                await until_async(
                    lambda: all(show_delivery(app, delivery_id).disposition == "delivered" for delivery_id in held)
                )

        asyncio.run(main())
        assert app.destinations.get("a").enabled
        assert history(app, Gate(GateKind.DESTINATION, destination.destination_id)) == ["disabled", "probed", "enabled"]
        assert len(receiver.to("/ops")) == 1
        assert_verified(app)


@pytest.mark.promise("disabled-told-once")
@pytest.mark.full
def test_worker_disables_a_destination_whose_breaker_stays_open(url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    hurry_duties(monkeypatch)
    rules = BreakerRules(volume=3, open_us=100_000, open_most_us=100_000, disable_us=1_500_000)
    worker = WorkerSettings(slots=5, reap_s=0.05, poll_s=0.1, breaker=rules)
    with app_with_receiver(url, lambda request, number: 200 if request.path == "/ops" else 500, worker=worker) as (
        app,
        receiver,
    ):
        policy = full_policy(max_attempts=100, base="200ms", cap="400ms")
        destination = app.destinations.add("a", unsigned_settings(receiver, policy=policy, event_types=("order.**",)))
        app.destinations.add("ops", unsigned_settings(receiver, "/ops", event_types=("redrive.**",)))

        async def main() -> None:
            async with running_worker(app):
                for n in range(6):
                    app.publish("order.paid", {"n": n}, event_id=n)
                await until_async(lambda: receiver.to("/ops"))

        asyncio.run(main())
        (notification,) = receiver.to("/ops")
        assert mentions(json.loads(notification.body)["reason"], "without a success", "since")
        events = history(app, Gate(GateKind.DESTINATION, destination.destination_id))
        assert (events[-1], events.count("disabled")) == ("disabled", 1)


def test_destinations_that_cannot_be_announced_do_not_prevent_other_probes(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.webhooks.disabling.BATCH_SIZE", 1)
    with app_with_receiver(url, lambda request, number: 410) as (app, receiver):
        for name in ("a", "b"):
            added = app.destinations.add(name, unsigned_settings(receiver, f"/{name}", event_types=("order.**",)))
            switching.disable_gone(app.ledger, added.destination_id, 3_600_000_000)
        execute(url, "UPDATE {s}destination SET probe_at = 1, announced_at = NULL")

        def publish(*args: Any) -> None:
            raise Crashed("before the event")

        for _ in range(2):
            AutoDisabler(app.ledger, publish, after_us=None).run_once()
        assert execute(url, "SELECT count(*) FROM {s}destination WHERE probe_at > 1") == [(2,)]
