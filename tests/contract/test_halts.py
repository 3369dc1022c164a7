"""What a release has let out and nobody has attempted when it is halted or ended: it is dead as it was, whatever else
befalls it, and only a release brings it back.
"""

from __future__ import annotations

import contextlib
import random
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest
from tests.contract.reads_support import (
    BUSY,
    LEDGERS,
    OK,
    POLICY,
    REFUSED,
    SHUTDOWN,
    Desk,
    opened,
    place,
)
from tests.contract.redrive_support import FAST, attempt_all, bury, of, printed, released, sound, stepped

from redrive import Redrive
from redrive.cli.explain import explain_status
from redrive.doctor.ledger import examine_ledger
from redrive.domain.delivery import CompletionStatus, Disposition, Lease
from redrive.domain.gates import Gate, GateKind, Rate
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.recovery import MAX_GENERATIONS
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.release import ReplayState
from redrive.domain.units import HOUR, SECOND
from redrive.errors import Conflict, InvalidInput
from redrive.insight.why import Insight
from redrive.ledger.lifecycle.close import close_held
from redrive.ledger.maintenance.purge import purge
from redrive.ledger.queries.filters import DeadLetterFilter, DeliveryFilter
from redrive.ledger.tables.redrives import RedriveView
from redrive.ledger.tables.retention import RetentionRules
from redrive.ledger.tx import Tx
from redrive.operations.operator_api import Operations
from redrive.operations.pausing import Pausing
from redrive.recovery.dead_letters import DeadLetters
from redrive.recovery.plans import Pacing, Plans
from redrive.recovery.preview import Selection
from redrive.recovery.releases import Releases
from redrive.webhooks.disabling import AutoDisabler

pytestmark = pytest.mark.promise("redrive-halt-means-halt")
TOLD = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_429, status=429)
DISABLED = Outcome(OutcomeKind.DEFERRED, Category.DESTINATION_DISABLED)
UNATTEMPTED = """
    SELECT s.seq, r.state FROM @delivery_state s
    JOIN @generation g ON g.seq = s.seq AND g.generation = s.generation JOIN @redrive r ON r.redrive = g.redrive_item
    WHERE s.disposition = 0 AND r.state <> 'releasing'
      AND NOT EXISTS (SELECT 1 FROM @attempt a WHERE a.seq = s.seq AND a.generation = s.generation)
"""
"""What waits for its first attempt though its release is halted or over."""
Stop = Callable[[Releases, RedriveView], RedriveView]
STOPS: dict[str, Stop] = {
    "halted": lambda releases, view: releases.halt(view.id, reason="wrong secret", actor="ann"),
    "ended": lambda releases, view: releases.end(view.id, reason="wrong secret", actor="ann"),
}


@pytest.fixture(params=LEDGERS)
def desk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Desk]:
    with opened(place(request, tmp_path)) as made:
        yield made


@pytest.fixture(params=STOPS)
def stop(request: pytest.FixtureRequest) -> Stop:
    return STOPS[request.param]


@pytest.fixture
def app(desk: Desk) -> Iterator[Redrive]:
    """Four webhooks to the registered destination billing are dead."""
    desk._subscribe("acme", ["billing"], "order.paid", POLICY, None)
    for key in ("a", "b", "c", "d"):
        desk.attempt(REFUSED, desk.publish(key, ["billing"])[0])
    with contextlib.closing(Redrive(desk.url, environment="test", clock=desk.clock)) as made:
        yield made


@pytest.mark.full_except("sqlite")
def test_what_has_not_begun_is_dead_as_it_was_until_the_release_goes_on(desk: Desk) -> None:
    bury(desk, *(f"k{n}" for n in range(6)))
    before = Operations(desk.ledger).dead_letters().items
    view = released(desk)
    begun, given_back = desk.reserve(2)
    releases = Releases(desk.ledger)
    assert releases.halt(view.id, reason="wrong secret", actor="ann").progress == (6, 2, 0, 0, 0)
    assert desk.reserve(10) == []
    sound(desk)
    desk.end(begun, BUSY)
    desk.attempt(OK, begun.seq)  # what has been attempted ends as it ends
    desk.end(given_back, SHUTDOWN)
    view = stepped(desk, view)
    assert (view.state, view.progress) == (ReplayState.HALTED, (6, 1, 0, 1, 0))
    states = [item.state for item in Plans(desk.ledger).items(view.id)[0]]
    assert (states.count("to_go"), states.count("delivered")) == (5, 1)
    paged: list[str] = []
    page, after = Plans(desk.ledger).items(view.id, limit=4)
    while page:
        paged += [item.state for item in page]
        page, after = ([], None) if after is None else Plans(desk.ledger).items(view.id, after=after, limit=4)
    assert paged == states
    delivery = printed(given_back.delivery_id)
    assert Operations(desk.ledger).dead_letters().items == [
        one for one in before if one.delivery != printed(begun.delivery_id)
    ]
    assert f"{view.id} is halted: wrong secret" in Insight(desk.ledger).why(delivery).text
    assert Plans(desk.ledger).preview(Selection()).left_out == {"elsewhere": 5}
    assert Plans(desk.ledger).diff(view.id).gone == {}
    sound(desk)

    releases.resume(view.id, reason="right after all")
    stepped(desk, view)
    desk.pass_time(SECOND)
    attempt_all(desk)
    view = stepped(desk, view)
    assert (view.state, view.progress) == (ReplayState.DONE, (6, 6, 0, 6, 0))
    sound(desk)


@pytest.mark.full_except("sqlite")
def test_what_a_worker_gives_back_afterwards_is_not_claimed_again(desk: Desk, stop: Stop) -> None:
    """Before anybody takes the release a step further: the first claim of a worker that starts again finds nothing."""
    bury(desk, "a", "b")
    view = released(desk)
    leases = desk.reserve(2)
    stop(Releases(desk.ledger), view)
    for lease in leases:
        desk.end(lease, SHUTDOWN)
    desk.pass_time(5 * SECOND)
    assert desk.reserve(10) == []
    assert stepped(desk, view).progress == (2, 0, 0, 0, 0)
    assert len(Operations(desk.ledger).dead_letters().items) == 2
    sound(desk)


@pytest.mark.full_except("sqlite")
def test_it_is_in_force_when_it_returns_though_workers_claim_and_give_back_all_the_while(desk: Desk) -> None:
    bury(desk, *(f"k{n}" for n in range(60)))
    view = released(desk)
    begun, over = threading.Event(), threading.Event()

    def claim() -> None:
        while not over.is_set():
            for lease in desk.reserve(2)[:1]:
                desk.end(lease, SHUTDOWN)
                begun.set()

    workers = [threading.Thread(target=claim) for _ in range(2)]
    for worker in workers:
        worker.start()
    try:
        assert begun.wait(30)
        Releases(desk.ledger).halt(view.id, reason="wrong secret")
        assert [desk.reserve(10) for _ in range(5)] == [[]] * 5
    finally:
        over.set()
        for worker in workers:
            worker.join()
    assert desk.ask("SELECT count(*) FROM @delivery_state WHERE disposition = 0") == [(0,)]
    sound(desk)


@pytest.mark.parametrize("desk", ["postgres"], indirect=True)  # on SQLite such a transaction has the ledger to itself
@pytest.mark.full_except("halted-postgres")
def test_a_handler_that_has_closed_its_delivery_and_not_committed_delays_no_halt(desk: Desk, stop: Stop) -> None:
    bury(desk, "a", "b", "c")
    view = released(desk)
    (lease,) = desk.reserve(1)
    closed, over = threading.Event(), threading.Event()

    def handle(tx: Tx, now: int) -> None:
        """As ``ctx.complete_in`` does in a handler's own transaction."""
        assert close_held(tx, now, desk.closing(lease, OK)) is CompletionStatus.APPLIED
        closed.set()
        over.wait(30)

    with ThreadPoolExecutor(1) as aside:
        handling = aside.submit(desk.ledger.transact_sync, handle, "operator")
        try:
            assert closed.wait(10)
            assert stop(Releases(desk.ledger), view).progress == (3, 1, 0, 0, 0)
            assert desk.reserve(10) == []
        finally:
            over.set()
        handling.result()
    assert stepped(desk, view).progress == (3, 1, 0, 1, 0)
    sound(desk)


@pytest.mark.full_except("sqlite")
def test_a_webhook_does_not_go_out_when_its_destination_comes_back(desk: Desk, app: Redrive, stop: Stop) -> None:
    view = released(desk)
    app.destinations.disable_gone("billing", SECOND)
    assert stop(Releases(desk.ledger), view).progress == (4, 0, 0, 0, 0)
    assert len(Operations(desk.ledger).dead_letters().items) == 4
    desk.pass_time(2 * SECOND)
    AutoDisabler(desk.ledger, app.destinations, lambda *_: None, after_us=None, probe_us=SECOND).look()
    assert desk.reserve(10) == [], "nothing is left for a probe to send"
    app.destinations.enable("billing", tenant="acme")
    assert desk.reserve(10) == []
    assert stepped(desk, view).progress == (4, 0, 0, 0, 0)
    sound(desk)


@pytest.mark.full_except("sqlite")
def test_a_webhook_does_not_go_out_when_its_hold_is_over(desk: Desk, app: Redrive, stop: Stop) -> None:
    view = released(desk)
    waiting = [item.delivery or "" for item in Plans(desk.ledger).items(view.id)[0]]
    pausing, releases = Pausing(desk.ledger), Releases(desk.ledger)
    pausing.hold(waiting[0], reason="look at this one")
    assert stop(releases, view).progress == (4, 0, 1, 0, 0)
    for act in (pausing.hold, pausing.release):
        with pytest.raises(Conflict, match="has already ended as dead"):
            act(waiting[0], reason="looked")
    assert desk.reserve(10) == []
    assert [(one.state, one.why) for one in releases.reasons(view.id)] == [("skipped", "held")]
    assert explain_status(app.operations.status()).startswith("idle: no pending deliveries; 4 ")
    sound(desk)


@pytest.mark.full_except("sqlite")
def test_what_is_left_of_an_ended_release_is_another_plans(desk: Desk) -> None:
    bury(desk, *(f"k{n}" for n in range(4)))
    view = released(desk)
    desk.attempt(OK)
    (begun,) = desk.reserve(1)
    assert Releases(desk.ledger).end(view.id, reason="enough").progress == (4, 2, 0, 0, 0)
    desk.end(begun, REFUSED)
    view = stepped(desk, view)
    assert (view.state, view.progress, view.progress.to_go) == (ReplayState.ENDED, (4, 2, 0, 1, 1), 2)
    again = released(desk)
    attempt_all(desk)
    assert stepped(desk, again).progress == (3, 3, 0, 3, 0)
    sound(desk)


@pytest.mark.promise("replay-report-adds-up")
@pytest.mark.full_except("sqlite", "postgres-halted")
def test_what_another_plan_takes_after_a_halt_counts_there_alone(desk: Desk, stop: Stop) -> None:
    """Also where the first release learns only afterwards that a worker had given it back."""
    bury(desk, "a", "b", "c")
    first = released(desk)
    leases = desk.reserve(3)
    stop(Releases(desk.ledger), first)
    for lease in leases:
        desk.end(lease, SHUTDOWN)
    second = released(desk)
    for outcome in (OK, REFUSED):
        desk.attempt(outcome)
    assert stepped(desk, first).progress == (3, 0, 0, 0, 0)
    assert stepped(desk, second).progress == (3, 3, 0, 1, 1)
    sound(desk)


def test_what_was_told_to_wait_has_been_attempted(desk: Desk) -> None:
    """It is under way as after any other answer, though its attempt did not count."""
    bury(desk, "a", "b")
    view = released(desk)
    told = desk.attempt(TOLD)
    assert Releases(desk.ledger).end(view.id, reason="enough").progress == (2, 1, 0, 0, 0)
    sound(desk)
    desk.attempt(OK, told.seq)
    assert stepped(desk, view).progress == (2, 1, 0, 1, 0)
    sound(desk)


@pytest.mark.full_except("sqlite")
def test_resumed_it_begins_with_a_canary_at_the_new_rate(desk: Desk) -> None:
    bury(desk, *(f"k{n}" for n in range(60)))
    releases = Releases(desk.ledger)
    view = released(desk, pacing=Pacing(rate=Rate(40, SECOND), canary=3))
    while view.progress.delivered < 3:
        attempt_all(desk)
        desk.pass_time(SECOND)
        view = stepped(desk, view)
    while view.progress.under_way < 20:
        desk.pass_time(SECOND // 10)
        view = stepped(desk, view)
    assert releases.halt(view.id, reason="wrong secret").progress.under_way == 0
    releases.resume(view.id, reason="try", rate=Rate(2, SECOND))
    assert desk.reserve(100) == []
    begun = 0
    for _ in range(5):
        desk.pass_time(SECOND)
        stepped(desk, view)
        begun += len(desk.reserve(100))
        assert begun <= 3, "the others wait for how these end"
    assert begun == 3


@pytest.mark.promise("redrive-canary")
@pytest.mark.full_except("sqlite")
def test_resumed_it_is_judged_by_what_goes_out_from_then_on(desk: Desk) -> None:
    """What had begun before the halt neither halts it, nor lets the others follow, nor keeps them back."""
    bury(desk, *(f"k{n}" for n in range(12)))
    releases = Releases(desk.ledger)
    view = released(desk, pacing=replace(FAST, canary=4))
    earlier = desk.reserve(4)
    releases.halt(view.id, reason="wrong secret")
    desk.pass_time(SECOND)
    releases.resume(view.id, reason="right secret now")
    assert stepped(desk, view).progress == (12, 8, 0, 0, 0)
    Operations(desk.ledger).cancel(printed(earlier[0].delivery_id), reason="not wanted")
    for lease, outcome in zip(earlier, (BUSY, OK, REFUSED), strict=False):
        desk.end(lease, outcome)
    view = stepped(desk, view)
    assert (view.state, view.progress) == (ReplayState.RELEASING, (12, 7, 1, 1, 1))
    attempt_all(desk)  # the new canary
    assert stepped(desk, view).progress == (12, 11, 1, 5, 1), "the fourth of the earlier ones is still under way"


@pytest.mark.full_except("sqlite")
def test_a_halt_that_outlasts_their_age_fails_nothing(desk: Desk) -> None:
    bury(desk, *(f"k{n}" for n in range(5)))
    view = released(desk)
    releases = Releases(desk.ledger)
    releases.halt(view.id, reason="weekend")
    desk.pass_time(2 * HOUR)
    desk.reap()
    releases.resume(view.id, reason="monday")
    desk.reap()
    stepped(desk, view)
    attempt_all(desk)
    view = stepped(desk, view)
    assert (view.state, view.progress) == (ReplayState.DONE, (5, 5, 0, 5, 0))
    sound(desk)


@pytest.mark.full_except("sqlite")
def test_what_a_pause_outlasts_is_skipped_and_has_not_failed(desk: Desk) -> None:
    bury(desk, "a", "b")
    view = released(desk)
    (lease,) = desk.reserve(1)
    Pausing(desk.ledger).pause(Gate(GateKind.HANDLER, "job"), reason="moving")
    desk.pass_time(HOUR - 1)
    desk.end(lease, SHUTDOWN)  # too late to be tried again
    desk.pass_time(SECOND)
    desk.reap()
    view = stepped(desk, view)
    assert (view.state, view.progress) == (ReplayState.DONE, (2, 0, 2, 0, 0))
    assert [(one.why, one.count) for one in Releases(desk.ledger).reasons(view.id)] == [("expired", 2)]
    assert {letter.category for letter in Operations(desk.ledger).dead_letters().items} == {"http_4xx"}
    sound(desk)


@pytest.mark.full_except("sqlite-ended")
def test_only_what_was_attempted_counts_as_brought_back(desk: Desk, stop: Stop) -> None:
    (delivery,) = bury(desk, "a")
    plans, releases = Plans(desk.ledger), Releases(desk.ledger)
    for _ in range(MAX_GENERATIONS):
        halted = released(desk, of(delivery))
        if stop(releases, halted).state is ReplayState.HALTED:
            releases.end(halted.id, reason="enough")
        released(desk, of(delivery))
        desk.attempt(REFUSED)
    assert plans.preview(of(delivery)).left_out == {"generations_spent": 1}
    assert plans.preview(of(delivery, generations=MAX_GENERATIONS + 1)).selected == 1
    sound(desk)


def test_the_evidence_stands_too(desk: Desk) -> None:
    """The same dead letter: what it was answered with, and what has changed since it died."""
    bury(desk, "a", "b")
    desk.pass_time(SECOND)
    desk.register("w2")
    plans = Plans(desk.ledger, RecoveryRules(proof_for=frozenset({"permanent"})))
    view = released(desk)
    desk.pass_time(SECOND)
    Releases(desk.ledger).end(view.id, reason="later")
    found = Operations(desk.ledger).dead_letters(DeadLetterFilter(status=400)).items
    assert [(one.generation, one.attempts, one.last_status) for one in found] == [(0, 1, 400)] * 2
    dead = DeliveryFilter(dispositions=[Disposition.DEAD])
    assert [one.generation for one in Operations(desk.ledger).search(dead).items] == [1, 1]
    assert plans.create(Selection(), reason="new code", pacing=FAST).selected == 2


def test_a_report_does_not_call_delivered_what_retention_took_unseen(desk: Desk) -> None:
    cancelled, _ = bury(desk, "a", "b")
    view = released(desk)
    Operations(desk.ledger).cancel(cancelled, reason="not wanted")
    desk.attempt(REFUSED)
    desk.pass_time(SECOND)
    letters = DeadLetters(desk.ledger, lambda *_: pytest.fail("nothing is corrected"))
    assert letters.discard(Selection(), reason="test data") == 1
    desk.pass_time(72 * HOUR)
    purge(desk.ledger, RetentionRules.parse("delivered=1d,dead=1d,cancelled=1d"))
    view = stepped(desk, view)
    assert (view.state, view.progress) == (ReplayState.DONE, (2, 0, 2, 0, 0))
    assert [(one.why, one.count) for one in Releases(desk.ledger).reasons(view.id)] == [("purged", 2)]


def test_what_died_since_under_a_planned_number_does_not_go_out(desk: Desk) -> None:
    """SQLite deals the highest number again once retention has taken its dead letter."""
    bury(desk, "a", "b")
    plans = Plans(desk.ledger)
    view = plans.create(Selection(), reason="mended", pacing=FAST, start=True)
    Releases(desk.ledger).halt(view.id, reason="they have them")
    letters = DeadLetters(desk.ledger, lambda *_: pytest.fail("nothing is corrected"))
    assert letters.discard(Selection(), reason="they have them") == 2
    desk.pass_time(48 * HOUR)
    assert purge(desk.ledger, RetentionRules.parse("dead=1d")).deliveries == 2
    bury(desk, "c", "d")
    found = plans.diff(view.id)
    assert (found.gone, found.new) == ({"purged": 2}, 2)
    assert examine_ledger(desk.ledger).suspects == (), "nothing of it is dead still"
    Releases(desk.ledger).resume(view.id, reason="go on")
    assert stepped(desk, view).progress == (2, 0, 2, 0, 0)
    assert [(one.why, one.count) for one in Releases(desk.ledger).reasons(view.id)] == [("purged", 2)]
    assert desk.reserve(10) == []


def test_what_somebody_has_halted_does_not_go_out_by_an_old_answer(desk: Desk) -> None:
    """Ben was asked before Ann released the same, and says yes after she has halted it."""
    bury(desk, "a", "b")
    plans, releases = Plans(desk.ledger), Releases(desk.ledger)
    seen = plans.preview(Selection())
    ann = plans.create(Selection(), reason="new secret", actor="ann", pacing=FAST, start=True)
    releases.halt(ann.id, reason="wrong secret")
    with pytest.raises(Conflict, match="another replay"):
        plans.create(Selection(), reason="new secret", actor="ben", pacing=FAST, seen=seen, start=True)
    releases.resume(ann.id, reason="right secret")
    assert stepped(desk, ann).released == 2
    ben = plans.create(Selection(), reason="new secret", actor="ben", pacing=FAST, seen=seen, start=True)
    releases.halt(ann.id, reason="wrong secret")
    assert stepped(desk, ben).progress == (2, 0, 2, 0, 0)
    assert [one.why for one in releases.reasons(ben.id)] == ["elsewhere"]
    assert desk.reserve(10) == []
    releases.resume(ann.id, reason="right secret")
    desk.pass_time(SECOND)
    stepped(desk, ann)
    attempt_all(desk)
    assert stepped(desk, ann).progress == (2, 2, 0, 2, 0)
    sound(desk)


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.full_except("sqlite-1")
def test_no_order_of_events_lets_anything_out_of_a_release_that_is_over(desk: Desk, seed: int) -> None:
    """Whatever operators, destinations and workers do in between: what waits unattempted has a release that runs, the
    report adds up, and the ledger is sound.
    """
    rng = random.Random(seed)
    desk._subscribe("acme", ["billing"], "order.paid", POLICY, None)
    for n in range(12):
        desk.attempt(REFUSED, desk.publish(f"e{n}", ["billing"])[0])
    plans, releases, pausing = Plans(desk.ledger), Releases(desk.ledger), Pausing(desk.ledger)
    leases: list[Lease] = []
    views: list[RedriveView] = []

    def plan() -> None:
        pacing = Pacing(rate=Rate(rng.choice((3, 50)), SECOND), canary=rng.choice((0, 2)), halt_percent=100)
        views.append(plans.create(Selection(generations=99), reason="mended", pacing=pacing, start=True, attended=True))

    def end_some() -> None:
        rng.shuffle(leases)
        for lease in [leases.pop() for _ in range(rng.randrange(len(leases) + 1))]:
            desk.end(lease, rng.choice((OK, BUSY, REFUSED, TOLD, SHUTDOWN, SHUTDOWN, SHUTDOWN, DISABLED)))

    def one() -> str:
        return rng.choice([item.delivery or "" for item in plans.items(views[-1].id)[0]])

    acts: list[Callable[[], object]] = [
        plan,
        end_some,
        end_some,
        lambda: leases.extend(desk.reserve(rng.randrange(1, 6))),
        lambda: leases.extend(desk.reserve(rng.randrange(1, 6))),
        lambda: releases.halt(views[-1].id, reason="wrong"),
        lambda: releases.resume(views[-1].id, reason="right", attended=True),
        lambda: releases.end(views[-1].id, reason="enough"),
        lambda: pausing.hold(one(), reason="look"),
        lambda: pausing.release(one(), reason="looked"),
        lambda: desk.hold("billing", rng.random() < 0.5),
        lambda: Operations(desk.ledger).cancel(one(), reason="not wanted"),
        desk.reap,
    ]
    for _ in range(150):
        desk.pass_time(rng.choice((0, 1000, SECOND, SECOND, 40 * SECOND, HOUR)))
        desk.change("UPDATE @gate SET blocked_until = 0")
        with contextlib.suppress(Conflict, InvalidInput, IndexError):
            rng.choice(acts)()
        for view in views if rng.random() < 0.7 else ():
            releases.step(view.id)
        assert desk.ask(UNATTEMPTED) == []
    desk.pass_time(HOUR)
    desk.reap()
    desk.reap()
    for view in views:
        while plans.show(view.id).progress.under_way and releases.step(view.id) == 0.0:
            pass
        progress = plans.show(view.id).progress
        states = [item.state for item in plans.items(view.id)[0]]
        assert (states.count("to_go"), states.count("under_way")) == (progress.to_go, progress.under_way)
        assert (states.count("delivered"), states.count("failed")) == (progress.delivered, progress.failed)
    ended = [plans.show(view.id).progress for view in views]
    for counted, actual in (
        (sum(one.delivered for one in ended), "@delivery_state WHERE disposition IN (2, 3)"),
        (sum(one.failed for one in ended), "@dead_letter WHERE generation > 0"),
    ):
        assert desk.ask(f"SELECT count(*) FROM {actual}") == [(counted,)], "each is counted by one release"
    sound(desk)
