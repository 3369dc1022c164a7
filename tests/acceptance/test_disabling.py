"""Destinations that ask for a rest, fail, or are gone: blocked, broken off, disabled, and how they come back."""

from __future__ import annotations

import asyncio
import contextlib
import json
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.acceptance.engine_support import (
    DEADLINE_S,
    Got,
    ManualClock,
    Receiver,
    Reply,
    assert_verified,
    drain,
    opened,
    seen,
    settings,
    tries,
    until,
    working,
)
from tests.acceptance.fleet_support import execute
from tests.wording import mentions

from redrive import Context, Policy, Redrive, Retry
from redrive.app import JobSpec
from redrive.domain.breaker import HEARD_US, BreakerRules
from redrive.domain.gates import Gate, GateKind
from redrive.domain.ports import LaneDemand
from redrive.domain.units import HOUR
from redrive.domain.worker_report import DestinationTally, WorkerReport
from redrive.errors import RedriveError, TooMuchWaiting
from redrive.ledger.limits import gates
from redrive.runtime import periodic as background
from redrive.webhooks.disabling import DISABLED, AutoDisabler
from redrive.worker.settings import WorkerSettings

POLICY = Policy(max_attempts=7, base="1ms", cap="5ms")
QUICK = WorkerSettings(slots=20, reap_s=0.05, drain_s=5, poll_s=0.2)


@pytest.fixture(params=["sqlite", "postgres"])
def url(request: pytest.FixtureRequest, tmp_path: Path) -> str:
    if request.param == "sqlite":
        return f"sqlite:///{tmp_path / 'ledger.db'}"
    found: str = request.getfixturevalue("database")
    return found


@contextlib.contextmanager
def shop(url: str, answer: Callable[[Got, int], Reply], **options: Any) -> Iterator[tuple[Redrive, Receiver]]:
    with Receiver(answer) as receiver:
        app = Redrive(url, address_policy=opened(receiver.port), worker=options.pop("worker", QUICK))
        app.init()
        try:
            yield app, receiver
        finally:
            app.close()


def plain(receiver: Receiver, path: str = "/a", **options: Any) -> Any:
    return settings(receiver.url(path), secrets=(), policy=options.pop("policy", POLICY), **options)


def history(app: Redrive, gate: Gate) -> list[str]:
    """What happened to a gate, oldest first."""
    return [what for _, _, what, _ in reversed(app.ledger.read_sync(lambda tx: gates.history(tx, gate)))]


def look(app: Redrive, after_us: int | None = None) -> None:
    AutoDisabler(app.ledger, app.destinations, app.publish_system_event, after_us=after_us).look()


# --- blocks ---------------------------------------------------------------------------------------------


@pytest.mark.promise("block-on-retry-after")
@pytest.mark.parametrize("status", [429, 503])
@pytest.mark.full_except("sqlite-429", "postgres-429")
def test_an_answer_that_names_a_time_keeps_everybody_away_until_then(url: str, status: int) -> None:
    """The first request is told to wait a second: no other delivery is sent before, and none is charged for it."""

    def answer(got: Got, number: int) -> Reply:
        return (status, {"Retry-After": "1"}, b"") if number == 1 else 200

    one_slot = WorkerSettings(slots=1, reap_s=0.05, poll_s=0.2)
    with shop(url, answer, worker=one_slot) as (app, receiver):
        made = app.destinations.add("a", plain(receiver))
        app.destinations.add("b", plain(receiver, "/b", event_types=("other",)))
        for n in range(8):
            app.publish("order.paid", {"n": n}, event_id=n)
        drain(app)
        first, *rest = receiver.to("/a")
        assert min(got.at for got in rest) - first.at >= 1.0
        views = app.operations.search(limit=50).items
        assert sorted(view.attempt for view in views if view.destination == made.destination_id) == [1] * 8
        assert history(app, Gate(GateKind.DESTINATION, made.destination_id)) == ["blocked"]
        assert_verified(app)


@pytest.mark.promise("block-on-retry-after")
@pytest.mark.full
def test_what_has_not_started_when_a_destination_asks_for_a_rest_goes_back_uncharged(tmp_path: Path) -> None:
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


def test_a_retry_that_blocks_nothing_delays_itself_alone(tmp_path: Path) -> None:
    app = Redrive(f"sqlite:///{tmp_path / 'l.db'}", worker=QUICK)
    app.init()
    calls: list[tuple[float, int]] = []

    @app.handler("job", policy=POLICY)
    async def job(context: Context, payload: int) -> None:
        calls.append((time.monotonic(), payload))
        if payload == 0 and context.attempt == 1:
            raise Retry("500ms")

    app.enqueue_many([JobSpec("job", n, key=n, destination="acme") for n in range(5)])
    drain(app)
    assert sorted(n for _, n in calls[:5]) == [0, 1, 2, 3, 4]
    assert [n for _, n in calls[5:]] == [0]
    assert calls[5][0] - next(at for at, n in calls if n == 0) >= 0.5
    assert not app.limits.list()
    app.close()


@pytest.mark.promise("block-on-retry-after")
def test_destinations_of_one_credential_rest_together(tmp_path: Path) -> None:
    told: list[Got] = []

    def answer(got: Got, number: int) -> Reply:
        if got.path == "/c" or told:
            return 200
        told.append(got)
        return 429, {"Retry-After": "1"}, b""

    url = f"sqlite:///{tmp_path / 'l.db'}"
    with shop(url, answer, worker=WorkerSettings(slots=1, reap_s=0.05, poll_s=0.2)) as (app, receiver):
        for name in "ab":
            app.destinations.add(name, plain(receiver, f"/{name}", credential_scope="vendor"))
        app.destinations.add("c", plain(receiver, "/c"))
        app.publish("order.paid", {}, event_id=1)
        drain(app)
        (first,) = told
        together = [got.at - first.at for got in receiver.got if got.path != "/c" and got is not first]
        assert len(together) == 2
        assert min(together) >= 1.0
        (free,) = receiver.to("/c")
        assert free.at - first.at < 1.0
        assert history(app, Gate(GateKind.CREDENTIAL, "vendor")) == ["blocked"]


# --- the breaker ----------------------------------------------------------------------------------------

RULES = BreakerRules(volume=5, share=0.8, open_us=1_000_000, open_most_us=1_000_000)


@pytest.mark.promise("breaker")
@pytest.mark.full_except("sqlite")
def test_a_failing_destination_is_left_alone_tried_by_one_and_comes_back(url: str) -> None:
    """While the breaker is open nothing is charged; one delivery tries it; then all go through."""
    healthy = asyncio.Event()

    def answer(got: Got, number: int) -> Reply:
        return 200 if healthy.is_set() else 500

    settings_ = WorkerSettings(slots=5, reap_s=0.05, poll_s=0.2, breaker=RULES)
    policy = Policy(max_attempts=50, base="200ms", cap="300ms")
    with shop(url, answer, worker=settings_) as (app, receiver):
        made = app.destinations.add("a", plain(receiver, policy=policy))
        gate = Gate(GateKind.DESTINATION, made.destination_id)
        for n in range(20):
            app.publish("order.paid", {"n": n}, event_id=n)

        async def main() -> None:
            async with working(app):
                await until(lambda: "opened" in history(app, gate))
                await asyncio.sleep(0.4)  # what was under way ends
                before = len(receiver.got)
                await until(lambda: "reopened" in history(app, gate))
                assert len(receiver.got) - before == 1, "one delivery tries it"
                healthy.set()
                await until(lambda: "closed" in history(app, gate))
                await until(lambda: all(v.disposition == "delivered" for v in app.operations.search(limit=50).items))

        asyncio.run(main())
        told = history(app, gate)
        assert told[:4] == ["opened", "half_open", "reopened", "half_open"]
        assert told[-1] == "closed"
        assert not app.limits.list(), "a closed breaker leaves no gate behind"
        assert_verified(app)


# --- disabling ------------------------------------------------------------------------------------------


@pytest.mark.promise("disabled-by-itself")
@pytest.mark.full_except("sqlite")
def test_410_disables_and_tells_whoever_subscribes_once(url: str) -> None:
    with shop(url, lambda got, number: 410 if got.path == "/gone" else 200) as (app, receiver):
        gone = app.destinations.add("gone", plain(receiver, "/gone", event_types=("order.**",)))
        app.destinations.add("ops", plain(receiver, "/ops", event_types=("redrive.**",)))
        app.publish("order.paid", {}, event_id=1)
        drain(app)
        app.publish("order.paid", {}, event_id=2)  # accepted, and held
        for _ in range(3):
            look(app)
        drain(app)
        (told,) = receiver.to("/ops")
        assert told.headers["redrive-event-type"] == DISABLED
        said = json.loads(told.body)
        assert (said["destination"], said["reason"]) == ("gone", "410 Gone")
        assert said["destination_id"] == gone.destination_id
        assert history(app, Gate(GateKind.DESTINATION, gone.destination_id)) == ["disabled"]
        held = [view for view in app.operations.search(limit=9).items if view.hold]
        assert len(held) == 1
        assert held[0].deadline_at > held[0].available_at
        assert_verified(app)


def due(app: Redrive, url: str) -> None:
    """The time of the next try has come."""
    execute(url, "UPDATE {s}destination SET probe_at = 1 WHERE enabled = 0")
    look(app)


@pytest.mark.promise("disabled-by-itself")
@pytest.mark.full_except("sqlite")
def test_one_held_delivery_tries_a_disabled_destination_and_brings_it_back(url: str) -> None:
    back = asyncio.Event()
    with shop(url, lambda got, number: 200 if back.is_set() else 410) as (app, receiver):
        made = app.destinations.add("a", plain(receiver))
        for n in range(4):
            app.publish("order.paid", {"n": n}, event_id=n)
        drain(app)
        assert not app.destinations.get("a").enabled
        for n in range(4, 8):
            app.publish("order.paid", {"n": n}, event_id=n)
        before = len(receiver.got)

        async def tried(count: int) -> None:
            async with working(app):
                await until(lambda: len(receiver.got) >= before + count)  # once one is through, the others follow
                await until(lambda: app.destinations.get("a").probe_seq is None)

        due(app, url)
        asyncio.run(tried(1))
        assert not app.destinations.get("a").enabled, "410 again"
        assert len(app.operations.dead_letters().items) <= before, "the one that tried it is not dead of that"
        assert sum(view.hold is not None for view in app.operations.search(limit=20).items) >= 3
        back.set()
        due(app, url)
        asyncio.run(tried(2))
        drain(app)
        assert app.destinations.get("a").enabled
        assert not [view for view in app.operations.search(limit=20).items if view.disposition == "waiting"]
        told = history(app, Gate(GateKind.DESTINATION, made.destination_id))
        assert told == ["disabled", "probed", "probed", "enabled"]
        assert_verified(app)


@pytest.mark.promise("disabled-by-itself")
def test_an_operators_own_disabling_is_neither_told_nor_tried(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path / 'l.db'}"
    with shop(url, lambda got, number: 200) as (app, receiver):
        app.destinations.add("a", plain(receiver, event_types=("order.**",)))
        app.destinations.add("ops", plain(receiver, "/ops", event_types=("redrive.**",)))
        app.destinations.disable("a", reason="maintenance")
        app.publish("order.paid", {}, event_id=1)
        look(app)
        drain(app)
        assert receiver.got == []


@pytest.mark.promise("disabled-by-itself")
@pytest.mark.full
def test_a_breaker_that_does_not_close_for_the_configured_time_disables(url: str) -> None:
    rules = BreakerRules(volume=3, open_us=1_000_000, open_most_us=HOUR)
    policy = Policy(max_attempts=100, base="200ms", cap="400ms")
    worker = WorkerSettings(slots=5, reap_s=0.05, poll_s=0.1, breaker=rules)
    with shop(url, lambda got, number: 500, worker=worker) as (app, receiver):
        made = app.destinations.add("a", plain(receiver, policy=policy))
        gate = Gate(GateKind.DESTINATION, made.destination_id)
        for n in range(6):
            app.publish("order.paid", {"n": n}, event_id=n)

        async def main() -> None:
            async with working(app):
                await until(lambda: "reopened" in history(app, gate))

        asyncio.run(main())
        look(app, after_us=3_600_000_000)
        assert app.destinations.get("a").enabled, "not yet"
        look(app, after_us=1)
        found = app.destinations.get("a")
        assert not found.enabled
        assert "circuit breaker" in (found.disabled_why or "")
        assert history(app, gate)[-1] == "disabled"
        assert not app.limits.list(), "its breaker is out of it"
        assert all(view.hold for view in app.operations.search(limit=9).items if view.disposition == "waiting")
        assert_verified(app)


@pytest.mark.promise("disabled-by-itself")
def test_a_destination_is_not_disabled_for_want_of_work(url: str) -> None:
    """Its breaker opened once, and for a week nothing was there to try it with: nobody knows that it fails still."""
    clock = ManualClock()
    with contextlib.closing(Redrive(url, clock=clock)) as app:
        app.init()
        made = app.destinations.add("a", settings("https://example.com/a", secrets=()))
        worker = asyncio.run(app.ledger.register_worker("w", [("webhook", 1)]))

        def failed(count: int) -> None:
            done = WorkerReport(destinations=[DestinationTally(made.destination_id, 0, count, None, clock())])
            asyncio.run(app.ledger.report(worker, done, BreakerRules()))

        failed(60)
        clock.advance(HEARD_US / 1e6)
        failed(1)
        look(app, after_us=120 * HOUR)
        clock.advance(7 * 86_400)
        look(app, after_us=120 * HOUR)
        assert app.destinations.get("a").enabled
        app.publish("order.paid", {}, event_id=1)
        assert len(asyncio.run(app.ledger.claim(worker, [("webhook", 1)], LaneDemand(1), 30_000_000)).leases) == 1
        look(app, after_us=120 * HOUR)
        assert app.destinations.get("a").enabled, "it is being tried"
        failed(1)
        look(app, after_us=120 * HOUR)
        assert not app.destinations.get("a").enabled
        gate = Gate(GateKind.DESTINATION, made.destination_id)
        assert history(app, gate) == ["opened", "half_open", "reopened", "disabled"]


@pytest.mark.promise("disabled-taken-over")
def test_a_manual_enable_ends_the_trying(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path / 'l.db'}"
    with shop(url, lambda got, number: 410 if number == 1 else 200) as (app, receiver):
        app.destinations.add("a", plain(receiver))
        one = app.publish("order.paid", {}, event_id=1).deliveries[0]
        drain(app)
        assert seen(app, one).disposition == "dead"
        assert tries(app, one) == [("permanent", "gone")]
        app.destinations.enable("a")
        assert execute(url, "SELECT probe_at, probe_seq FROM {s}destination") == [(None, None)]


class Crashed(RedriveError):
    """The process ended here, as far as the ledger can tell."""

    code = "crashed"


@pytest.mark.promise("disabled-told-once")
def test_telling_again_after_a_crash_tells_nobody_twice(url: str) -> None:
    """The event is out, and that it is out was never written."""
    with shop(url, lambda got, number: 410 if got.path == "/gone" else 200) as (app, receiver):
        app.destinations.add("gone", plain(receiver, "/gone", event_types=("order.**",)))
        app.destinations.add("ops", plain(receiver, "/ops", event_types=("redrive.**",)))
        app.publish("order.paid", {}, event_id=1)
        drain(app)
        execute(url, "UPDATE {s}destination SET announced_at = NULL")  # a worker may have told it by now

        def publish(*told: Any) -> None:
            app.publish_system_event(*told)
            raise Crashed("after the event, before the mark")

        AutoDisabler(app.ledger, app.destinations, publish, after_us=None).look()
        assert execute(url, "SELECT announced_at FROM {s}destination WHERE enabled = 0") == [(None,)]
        look(app)
        ((announced, disabled),) = execute(
            url, "SELECT announced_at, disabled_at FROM {s}destination WHERE enabled = 0"
        )
        assert announced == disabled
        drain(app)
        assert len(receiver.to("/ops")) == 1


@pytest.mark.promise("disabled-however-full")
@pytest.mark.full_except("sqlite")
def test_what_is_held_for_a_destination_keeps_it_from_being_neither_told_of_nor_tried(url: str) -> None:
    """Its tenant's ceiling is full, and of nothing but what waits for it."""
    with shop(url, lambda got, number: 410 if number == 1 else 200) as (app, receiver):
        made = app.destinations.add("gone", plain(receiver, "/gone", event_types=("order.**",)))
        app.destinations.add("ops", plain(receiver, "/ops", event_types=("redrive.**",)))
        app.publish("order.paid", {}, event_id=0)
        drain(app)
        app.limits.set(Gate(GateKind.TENANT, "default"), max_waiting=3)
        for n in range(1, 4):
            app.publish("order.paid", {}, event_id=n)
        with pytest.raises(TooMuchWaiting):
            app.publish("order.paid", {}, event_id=4)
        due(app, url)
        assert history(app, Gate(GateKind.DESTINATION, made.destination_id)) == ["disabled", "probed"]
        drain(app)
        assert len(receiver.to("/ops")) == 1
        assert app.destinations.get("gone").enabled


@pytest.mark.promise("disabled-however-full")
def test_a_destination_is_tried_even_if_nobody_can_be_told(url: str) -> None:
    with shop(url, lambda got, number: 410) as (app, receiver):
        made = app.destinations.add("a", plain(receiver, event_types=("order.**",)))
        for n in range(2):
            app.publish("order.paid", {}, event_id=n)
            drain(app)

        def publish(*told: Any) -> None:
            raise Crashed("before the event")

        execute(url, "UPDATE {s}destination SET probe_at = 1, announced_at = NULL")
        AutoDisabler(app.ledger, app.destinations, publish, after_us=None).look()
        assert history(app, Gate(GateKind.DESTINATION, made.destination_id)) == ["disabled", "probed"]


@pytest.mark.promise("disabled-told-once")
@pytest.mark.full_except("sqlite")
def test_each_disabling_is_told_of_and_never_to_the_destination_itself(url: str) -> None:
    with shop(url, lambda got, number: 410 if got.path == "/gone" else 200) as (app, receiver):
        app.destinations.add("gone", plain(receiver, "/gone"))  # subscribes to everything
        app.destinations.add("ops", plain(receiver, "/ops", event_types=("redrive.**",)))
        for n in range(2):
            app.publish("order.paid", {"n": n}, event_id=n)
            drain(app)
            look(app)
            drain(app)
            sent = [got.headers["redrive-event-type"] for got in receiver.to("/gone")]
            assert sent == ["order.paid"] * (n + 1)
            for view in app.operations.search(limit=20).items:
                if view.hold:
                    app.operations.cancel(view.id, reason="told elsewhere")
            app.destinations.enable("gone")
        told = [json.loads(got.body)["disabled_at"] for got in receiver.to("/ops")]
        assert len(set(told)) == len(told) == 2


@pytest.mark.promise("disabled-taken-over")
@pytest.mark.full_except("sqlite")
def test_disabling_by_hand_what_was_disabled_by_itself_ends_the_trying(url: str) -> None:
    """Somebody has decided: no try may bring it back behind their back, not even one that is on its way."""
    with shop(url, lambda got, number: 410 if number == 1 else 200) as (app, receiver):
        made = app.destinations.add("a", plain(receiver, event_types=("order.**",)))
        app.publish("order.paid", {}, event_id=1)
        drain(app)
        app.publish("order.paid", {}, event_id=2)
        due(app, url)
        assert app.destinations.get("a").probe_seq is not None
        app.destinations.disable("a", reason="they asked us to stop", actor="ada")
        assert execute(url, "SELECT probe_at, probe_seq FROM {s}destination") == [(None, None)]
        assert app.destinations.get("a").disabled_why == "they asked us to stop"
        look(app)
        drain(app)
        assert len(receiver.got) == 1
        assert not app.destinations.get("a").enabled
        assert [view.hold is not None for view in app.operations.search(limit=9).items].count(True) == 1
        told = history(app, Gate(GateKind.DESTINATION, made.destination_id))
        assert told == ["disabled", "probed", "disabled"]
        app.destinations.enable("a")
        drain(app)
        assert len(receiver.got) == 2
        assert_verified(app)


@pytest.mark.promise("disabled-taken-over")
def test_a_try_under_way_does_not_undo_what_an_operator_decides(url: str) -> None:
    """It is answered with 200 after the operator has disabled the destination."""
    asked, answered = threading.Event(), threading.Event()

    def answer(got: Got, number: int) -> Reply:
        if number == 2:
            asked.set()
            assert answered.wait(DEADLINE_S)
        return 410 if number == 1 else 200

    with shop(url, answer) as (app, receiver):
        app.destinations.add("a", plain(receiver, event_types=("order.**",)))
        app.publish("order.paid", {}, event_id=0)
        drain(app)
        one, *others = (app.publish("order.paid", {}, event_id=n).deliveries[0] for n in range(1, 4))
        due(app, url)

        async def main() -> None:
            async with working(app):
                await until(asked.is_set)
                await asyncio.to_thread(app.destinations.disable, "a", reason="never call them", actor="ada")
                answered.set()
                await until(lambda: seen(app, one).disposition == "delivered")

        asyncio.run(main())
        found = app.destinations.get("a")
        assert (found.enabled, found.disabled_why) == (False, "never call them")
        assert all(seen(app, other).hold for other in others)
        assert_verified(app)


@pytest.mark.promise("disabled-taken-over")
@pytest.mark.full
def test_enabling_begins_a_new_time_for_its_breaker(url: str) -> None:
    """A breaker that was open when an operator disabled the destination must not disable it again at once."""
    rules = BreakerRules(volume=3, open_us=HOUR, open_most_us=HOUR)
    worker = WorkerSettings(slots=5, reap_s=0.05, poll_s=0.1, breaker=rules)
    with shop(url, lambda got, number: 500, worker=worker) as (app, receiver):
        made = app.destinations.add("a", plain(receiver, policy=Policy(max_attempts=100, base="200ms", cap="400ms")))
        for n in range(6):
            app.publish("order.paid", {"n": n}, event_id=n)

        async def main() -> None:
            async with working(app):
                await until(lambda: "opened" in history(app, Gate(GateKind.DESTINATION, made.destination_id)))

        asyncio.run(main())
        app.destinations.disable("a", reason="maintenance")
        app.destinations.enable("a")
        assert not app.limits.list()
        look(app, after_us=1)
        assert app.destinations.get("a").enabled


@pytest.mark.promise("disabled-tried-as-configured")
def test_tries_become_rarer_with_each_that_fails_and_not_for_want_of_work(url: str) -> None:
    with shop(url, lambda got, number: 410) as (app, receiver):
        app.destinations.add("a", plain(receiver, event_types=("order.**",)))
        app.publish("order.paid", {}, event_id=0)
        drain(app)
        probe_at = "SELECT probe_at - disabled_at FROM {s}destination"
        assert execute(url, probe_at) == [(HOUR,)]

        def wait() -> int:
            began = app.ledger.estimate()
            due(app, url)
            ((at,),) = execute(url, "SELECT probe_at FROM {s}destination")
            return round((at - began) / HOUR)

        execute(url, f"UPDATE {{s}}destination SET disabled_at = disabled_at - {10 * HOUR}, announced_at = NULL")
        assert wait() == 1, "nothing was held that could have tried it"
        app.publish("order.paid", {}, event_id=1)
        assert wait() == 10
        execute(url, f"UPDATE {{s}}destination SET disabled_at = disabled_at - {90 * HOUR}, announced_at = NULL")
        drain(app)
        app.publish("order.paid", {}, event_id=2)
        assert wait() == 24, "once a day at least"


@pytest.mark.promise("disabled-tried-as-configured")
@pytest.mark.full
def test_a_worker_sees_to_all_of_it_by_itself(url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The receiver says 410, later works again: an event tells of it, a try brings it back, nothing is lost."""
    monkeypatch.setattr(background, "DISABLING_S", 0.1)
    back = asyncio.Event()

    def answer(got: Got, number: int) -> Reply:
        return 200 if got.path == "/ops" or back.is_set() else 410

    rules = BreakerRules(probe_us=1_000_000)
    worker = WorkerSettings(slots=10, reap_s=0.05, poll_s=0.1, breaker=rules)
    with shop(url, answer, worker=worker) as (app, receiver):
        made = app.destinations.add("a", plain(receiver, event_types=("order.**",)))
        app.destinations.add("ops", plain(receiver, "/ops", event_types=("redrive.**",)))

        async def main() -> None:
            async with working(app):
                app.publish("order.paid", {}, event_id=1)
                await until(lambda: len(receiver.to("/ops")) == 1)
                held = [app.publish("order.paid", {}, event_id=n).deliveries[0] for n in range(2, 6)]
                assert all(seen(app, one).hold for one in held)
                back.set()
                await until(lambda: all(seen(app, one).disposition == "delivered" for one in held))

        asyncio.run(main())
        assert app.destinations.get("a").enabled
        assert history(app, Gate(GateKind.DESTINATION, made.destination_id)) == ["disabled", "probed", "enabled"]
        assert len(receiver.to("/ops")) == 1
        assert_verified(app)


@pytest.mark.promise("disabled-told-once")
@pytest.mark.full
def test_a_breaker_that_does_not_close_in_time_disables_through_a_worker(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(background, "DISABLING_S", 0.1)
    rules = BreakerRules(volume=3, open_us=100_000, open_most_us=100_000, disable_us=1_500_000)
    worker = WorkerSettings(slots=5, reap_s=0.05, poll_s=0.1, breaker=rules)
    with shop(url, lambda got, number: 200 if got.path == "/ops" else 500, worker=worker) as (app, receiver):
        policy = Policy(max_attempts=100, base="200ms", cap="400ms")
        made = app.destinations.add("a", plain(receiver, policy=policy, event_types=("order.**",)))
        app.destinations.add("ops", plain(receiver, "/ops", event_types=("redrive.**",)))

        async def main() -> None:
            async with working(app):
                for n in range(6):
                    app.publish("order.paid", {"n": n}, event_id=n)
                await until(lambda: receiver.to("/ops"))

        asyncio.run(main())
        (told,) = receiver.to("/ops")
        assert mentions(json.loads(told.body)["reason"], "circuit breaker", "1.5 s", "since")
        whats = history(app, Gate(GateKind.DESTINATION, made.destination_id))
        assert (whats[-1], whats.count("disabled")) == ("disabled", 1)
