"""What a release has let out and nobody has attempted when it is halted or ended: it is dead as it was, whatever else
befalls it, and only a release brings it back.
"""

import contextlib
import random
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest
from tests.support.ledger_verbs import ANY_DELIVERY, LedgerVerbs
from tests.support.reads_support import (
    BUSY,
    LEDGERS,
    OK,
    POLICY,
    REFUSED,
    SHUTDOWN,
    LedgerHarness,
    ledger_location,
    opened,
)
from tests.support.replay_support import (
    FAST,
    assert_consistent,
    attempt_all,
    create_dead_letters,
    delivery_id_text,
    selection_of,
    start_replay,
    step_replay,
)
from tests.support.waiting import DEADLINE_S, NEVER_S

from redrive import Redrive
from redrive.cli.health_output import progress_headline
from redrive.domain.delivery import CompletionStatus, Disposition, Lease
from redrive.domain.limits import Gate, GateKind, Rate
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.recovery import MAX_GENERATIONS
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.release import ReplayState
from redrive.domain.units import HOUR, SECOND
from redrive.errors import Conflict, InvalidInput
from redrive.health.why import Insight
from redrive.ledger.lifecycle.close import close_held
from redrive.ledger.maintenance.purge import purge
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.tables.retention import RetentionRules
from redrive.ledger.tx import Tx
from redrive.operations.deliveries.service import Operations
from redrive.operations.pause.pausing import Pausing
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.plans import Plans
from redrive.operations.replays.preview import Selection
from redrive.operations.replays.releases import Releases
from redrive.tuning.doctor.ledger import examine_ledger
from redrive.webhooks import switching
from redrive.webhooks.disabling import AutoDisabler

pytestmark = pytest.mark.promise("redrive-halt-means-halt")
RATE_LIMITED = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_429, status=429)
DISABLED = Outcome(OutcomeKind.DEFERRED, Category.DESTINATION_DISABLED)
UNATTEMPTED = """
    SELECT s.seq, r.state FROM @delivery_state s
    JOIN @generation g ON g.seq = s.seq AND g.generation = s.generation JOIN @redrive r ON r.redrive = g.redrive_item
    WHERE s.disposition = 0 AND r.state <> 'releasing'
      AND NOT EXISTS (SELECT 1 FROM @attempt a WHERE a.seq = s.seq AND a.generation = s.generation)
"""
"""What waits for its first attempt though its release is halted or over."""
Stop = Callable[[Releases, ReplayView], ReplayView]
STOPS: dict[str, Stop] = {
    "halted": lambda releases, view: releases.halt(view.id, reason="wrong secret", actor="ann"),
    "ended": lambda releases, view: releases.end(view.id, reason="wrong secret", actor="ann"),
}


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as ledger_harness:
        yield ledger_harness


@pytest.fixture(params=STOPS)
def stop(request: pytest.FixtureRequest) -> Stop:
    return STOPS[request.param]


@pytest.fixture
def app(harness: LedgerHarness) -> Iterator[Redrive]:
    """Four webhooks to the registered destination billing are dead."""
    harness._subscribe("acme", ["billing"], "order.paid", POLICY, None)
    for key in ("a", "b", "c", "d"):
        harness.attempt(REFUSED, harness.publish(key, ["billing"])[0])
    with contextlib.closing(Redrive(harness.url, environment="test", clock=harness.clock)) as application:
        yield application


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_halting_a_replay_turns_its_unstarted_deliveries_back_into_dead_letters_until_it_is_resumed(
    harness: LedgerHarness,
) -> None:
    create_dead_letters(harness, *(f"k{n}" for n in range(6)))
    before = Operations(harness.ledger).dead_letters().items
    view = start_replay(harness)
    started_lease, returned_lease = harness.reserve(2)
    releases = Releases(harness.ledger)
    assert releases.halt(view.id, reason="wrong secret", actor="ann").progress == (6, 2, 0, 0, 0)
    assert harness.reserve(10) == []
    assert_consistent(harness)
    harness.end(started_lease, BUSY)
    harness.attempt(OK, started_lease.seq)  # what has been attempted ends as it ends
    harness.end(returned_lease, SHUTDOWN)
    view = step_replay(harness, view)
    assert (view.state, view.progress) == (ReplayState.HALTED, (6, 1, 0, 1, 0))
    states = [item.state for item in Plans(harness.ledger).items(view.id)[0]]
    assert (states.count("to_go"), states.count("delivered")) == (5, 1)
    paged: list[str] = []
    page, after = Plans(harness.ledger).items(view.id, limit=4)
    while page:
        paged += [item.state for item in page]
        page, after = ([], None) if after is None else Plans(harness.ledger).items(view.id, after=after, limit=4)
    assert paged == states
    delivery = delivery_id_text(returned_lease.delivery_id)
    assert Operations(harness.ledger).dead_letters().items == [
        dead_letter for dead_letter in before if dead_letter.delivery != delivery_id_text(started_lease.delivery_id)
    ]
    assert f"{view.id} is halted: wrong secret" in Insight(harness.ledger).why(delivery).text
    assert Plans(harness.ledger).preview(Selection()).left_out == {"elsewhere": 5}
    assert Plans(harness.ledger).diff(view.id).gone == {}
    assert_consistent(harness)

    releases.resume(view.id, reason="right after all")
    step_replay(harness, view)
    harness.pass_time(SECOND)
    attempt_all(harness)
    view = step_replay(harness, view)
    assert (view.state, view.progress) == (ReplayState.DONE, (6, 6, 0, 6, 0))
    assert_consistent(harness)


@pytest.mark.full_except("sqlite")
def test_delivery_requeued_after_its_replay_stopped_is_not_claimed_again(harness: LedgerHarness, stop: Stop) -> None:
    """Before anybody takes the release a step further: the first claim of a worker that starts again finds nothing."""
    create_dead_letters(harness, "a", "b")
    view = start_replay(harness)
    leases = harness.reserve(2)
    stop(Releases(harness.ledger), view)
    for lease in leases:
        harness.end(lease, SHUTDOWN)
    harness.pass_time(5 * SECOND)
    assert harness.reserve(10) == []
    assert step_replay(harness, view).progress == (2, 0, 0, 0, 0)
    assert len(Operations(harness.ledger).dead_letters().items) == 2
    assert_consistent(harness)


@pytest.mark.slow
@pytest.mark.critical
def test_nothing_is_claimed_from_a_replay_once_halt_returns_despite_concurrent_claims(harness: LedgerHarness) -> None:
    create_dead_letters(harness, *(f"k{n}" for n in range(60)))
    view = start_replay(harness)
    claimed, stop = threading.Event(), threading.Event()

    def claim() -> None:
        while not stop.is_set():
            for lease in harness.reserve(2)[:1]:
                harness.end(lease, SHUTDOWN)
                claimed.set()

    workers = [threading.Thread(target=claim) for _ in range(2)]
    for worker in workers:
        worker.start()
    try:
        assert claimed.wait(DEADLINE_S)
        Releases(harness.ledger).halt(view.id, reason="wrong secret")
        assert [harness.reserve(10) for _ in range(5)] == [[]] * 5
    finally:
        stop.set()
        for worker in workers:
            worker.join()
    assert harness.ask("SELECT count(*) FROM @delivery_state WHERE disposition = 0") == [(0,)]
    assert_consistent(harness)


@pytest.mark.slow
@pytest.mark.parametrize(
    "harness", ["postgres"], indirect=True
)  # on SQLite such a transaction has the ledger to itself
@pytest.mark.full_except("halted-postgres")
def test_open_handler_transaction_does_not_delay_halting_a_replay(harness: LedgerHarness, stop: Stop) -> None:
    create_dead_letters(harness, "a", "b", "c")
    view = start_replay(harness)
    (lease,) = harness.reserve(1)
    closed, may_commit = threading.Event(), threading.Event()

    def handle(tx: Tx, now: int) -> None:
        """As ``ctx.complete_in`` does in a handler's own transaction."""
        assert close_held(tx, now, harness.closing(lease, OK)) is CompletionStatus.APPLIED
        closed.set()
        may_commit.wait(NEVER_S)

    with ThreadPoolExecutor(1) as pool:
        future = pool.submit(harness.ledger.transact_sync, handle, "operator")
        try:
            assert closed.wait(DEADLINE_S)
            assert stop(Releases(harness.ledger), view).progress == (3, 1, 0, 0, 0)
            assert harness.reserve(10) == []
        finally:
            may_commit.set()
        future.result()
    assert step_replay(harness, view).progress == (3, 1, 0, 1, 0)
    assert_consistent(harness)


@pytest.mark.full_except("sqlite")
def test_stopped_replay_sends_nothing_when_the_destination_is_reenabled(
    harness: LedgerHarness, app: Redrive, stop: Stop
) -> None:
    view = start_replay(harness)
    switching.disable_gone(app.ledger, "billing", SECOND)
    assert stop(Releases(harness.ledger), view).progress == (4, 0, 0, 0, 0)
    assert len(Operations(harness.ledger).dead_letters().items) == 4
    harness.pass_time(2 * SECOND)
    AutoDisabler(harness.ledger, lambda *_: None, after_us=None, probe_us=SECOND).run_once()
    assert harness.reserve(10) == [], "nothing is left for a probe to send"
    app.destinations.enable("billing", tenant="acme")
    assert harness.reserve(10) == []
    assert step_replay(harness, view).progress == (4, 0, 0, 0, 0)
    assert_consistent(harness)


@pytest.mark.full_except("sqlite")
def test_stopping_a_replay_marks_a_delivery_held_by_an_operator_as_skipped(
    harness: LedgerHarness, app: Redrive, stop: Stop
) -> None:
    view = start_replay(harness)
    waiting = [item.delivery or "" for item in Plans(harness.ledger).items(view.id)[0]]
    pausing, releases = Pausing(harness.ledger), Releases(harness.ledger)
    pausing.hold(waiting[0], reason="look at this one")
    assert stop(releases, view).progress == (4, 0, 1, 0, 0)
    for action in (pausing.hold, pausing.release):
        with pytest.raises(Conflict, match="has already ended as dead"):
            action(waiting[0], reason="looked")
    assert harness.reserve(10) == []
    assert [(reason.state, reason.why) for reason in releases.reasons(view.id)] == [("skipped", "held")]
    assert progress_headline(app.operations.status()).startswith("idle: no pending deliveries; 4 ")
    assert_consistent(harness)


@pytest.mark.full_except("sqlite")
def test_remainder_of_an_ended_replay_can_be_replayed_by_another_plan(harness: LedgerHarness) -> None:
    create_dead_letters(harness, *(f"k{n}" for n in range(4)))
    view = start_replay(harness)
    harness.attempt(OK)
    (started_lease,) = harness.reserve(1)
    assert Releases(harness.ledger).end(view.id, reason="enough").progress == (4, 2, 0, 0, 0)
    harness.end(started_lease, REFUSED)
    view = step_replay(harness, view)
    assert (view.state, view.progress, view.progress.remaining) == (ReplayState.ENDED, (4, 2, 0, 1, 1), 2)
    second_replay = start_replay(harness)
    attempt_all(harness)
    assert step_replay(harness, second_replay).progress == (3, 3, 0, 3, 0)
    assert_consistent(harness)


@pytest.mark.slow
@pytest.mark.promise("replay-report-adds-up")
@pytest.mark.full_except("sqlite", "postgres-halted")
def test_deliveries_moved_from_a_halted_replay_to_a_new_one_count_only_in_the_new_replays_progress(
    harness: LedgerHarness, stop: Stop
) -> None:
    """Also where the first release learns only afterwards that a worker had given it back."""
    create_dead_letters(harness, "a", "b", "c")
    first = start_replay(harness)
    leases = harness.reserve(3)
    stop(Releases(harness.ledger), first)
    for lease in leases:
        harness.end(lease, SHUTDOWN)
    second = start_replay(harness)
    for outcome in (OK, REFUSED):
        harness.attempt(outcome)
    assert step_replay(harness, first).progress == (3, 0, 0, 0, 0)
    assert step_replay(harness, second).progress == (3, 3, 0, 1, 1)
    assert_consistent(harness)


@pytest.mark.slow
def test_replayed_delivery_that_got_a_429_is_still_retried_after_an_operator_ends_the_replay(
    harness: LedgerHarness,
) -> None:
    """It is under way as after any other answer, though its attempt did not count."""
    create_dead_letters(harness, "a", "b")
    view = start_replay(harness)
    throttled_lease = harness.attempt(RATE_LIMITED)
    assert Releases(harness.ledger).end(view.id, reason="enough").progress == (2, 1, 0, 0, 0)
    assert_consistent(harness)
    harness.attempt(OK, throttled_lease.seq)
    assert step_replay(harness, view).progress == (2, 1, 0, 1, 0)
    assert_consistent(harness)


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_resumed_replay_sends_only_a_small_trial_batch_until_its_outcomes_are_known(harness: LedgerHarness) -> None:
    create_dead_letters(harness, *(f"k{n}" for n in range(60)))
    releases = Releases(harness.ledger)
    view = start_replay(harness, pacing=Pacing(rate=Rate(40, per_us=SECOND), canary=3))
    while view.progress.delivered < 3:
        attempt_all(harness)
        harness.pass_time(SECOND)
        view = step_replay(harness, view)
    while view.progress.in_flight < 20:
        harness.pass_time(SECOND // 10)
        view = step_replay(harness, view)
    assert releases.halt(view.id, reason="wrong secret").progress.in_flight == 0
    releases.resume(view.id, reason="try", rate=Rate(2, per_us=SECOND))
    assert harness.reserve(100) == []
    started_count = 0
    for _ in range(5):
        harness.pass_time(SECOND)
        step_replay(harness, view)
        started_count += len(harness.reserve(100))
        assert started_count <= 3, "the others wait for how these end"
    assert started_count == 3


@pytest.mark.slow
@pytest.mark.promise("redrive-canary")
@pytest.mark.full_except("sqlite")
def test_resumed_replay_computes_its_failure_rate_only_from_new_deliveries(harness: LedgerHarness) -> None:
    """What had begun before the halt neither halts it, nor lets the others follow, nor keeps them back."""
    create_dead_letters(harness, *(f"k{n}" for n in range(12)))
    releases = Releases(harness.ledger)
    view = start_replay(harness, pacing=replace(FAST, canary=4))
    earlier_leases = harness.reserve(4)
    releases.halt(view.id, reason="wrong secret")
    harness.pass_time(SECOND)
    releases.resume(view.id, reason="right secret now")
    assert step_replay(harness, view).progress == (12, 8, 0, 0, 0)
    LedgerVerbs(harness.ledger).cancel(delivery_id_text(earlier_leases[0].delivery_id), reason="not wanted")
    for lease, outcome in zip(earlier_leases, (BUSY, OK, REFUSED), strict=False):
        harness.end(lease, outcome)
    view = step_replay(harness, view)
    assert (view.state, view.progress) == (ReplayState.RELEASING, (12, 7, 1, 1, 1))
    attempt_all(harness)  # the new canary
    assert step_replay(harness, view).progress == (12, 11, 1, 5, 1), "the fourth of the earlier ones is still under way"


@pytest.mark.full_except("sqlite")
def test_halt_longer_than_max_age_fails_no_delivery(harness: LedgerHarness) -> None:
    create_dead_letters(harness, *(f"k{n}" for n in range(5)))
    view = start_replay(harness)
    releases = Releases(harness.ledger)
    releases.halt(view.id, reason="weekend")
    harness.pass_time(2 * HOUR)
    harness.reap()
    releases.resume(view.id, reason="monday")
    harness.reap()
    step_replay(harness, view)
    attempt_all(harness)
    view = step_replay(harness, view)
    assert (view.state, view.progress) == (ReplayState.DONE, (5, 5, 0, 5, 0))
    assert_consistent(harness)


@pytest.mark.full_except("sqlite")
def test_delivery_that_expires_during_a_pause_is_skipped_not_failed(harness: LedgerHarness) -> None:
    create_dead_letters(harness, "a", "b")
    view = start_replay(harness)
    (lease,) = harness.reserve(1)
    Pausing(harness.ledger).pause(Gate(GateKind.HANDLER, "job"), reason="moving", stop_age=False)
    harness.pass_time(HOUR - 1)
    harness.end(lease, SHUTDOWN)  # too late to be tried again
    harness.pass_time(SECOND)
    harness.reap()
    view = step_replay(harness, view)
    assert (view.state, view.progress) == (ReplayState.DONE, (2, 0, 2, 0, 0))
    assert [(reason.why, reason.count) for reason in Releases(harness.ledger).reasons(view.id)] == [("expired", 2)]
    assert {dead_letter.category for dead_letter in Operations(harness.ledger).dead_letters().items} == {"http_4xx"}
    assert_consistent(harness)


@pytest.mark.slow
@pytest.mark.full_except("sqlite-ended")
def test_replay_stopped_before_attempting_a_delivery_does_not_count_towards_its_max_replay_count(
    harness: LedgerHarness, stop: Stop
) -> None:
    (delivery,) = create_dead_letters(harness, "a")
    plans, releases = Plans(harness.ledger), Releases(harness.ledger)
    for _ in range(MAX_GENERATIONS):
        halted = start_replay(harness, selection_of(delivery))
        if stop(releases, halted).state is ReplayState.HALTED:
            releases.end(halted.id, reason="enough")
        start_replay(harness, selection_of(delivery))
        harness.attempt(REFUSED)
    assert plans.preview(selection_of(delivery)).left_out == {"generations_spent": 1}
    assert plans.preview(selection_of(delivery, generations=MAX_GENERATIONS + 1)).selected == 1
    assert_consistent(harness)


@pytest.mark.slow
def test_ending_a_replay_keeps_the_failure_details_of_unsent_dead_letters(harness: LedgerHarness) -> None:
    """The same dead letter: what it was answered with, and what has changed since it died."""
    create_dead_letters(harness, "a", "b")
    harness.pass_time(SECOND)
    harness.register("w2")
    plans = Plans(harness.ledger, RecoveryRules(proof_for=frozenset({"permanent"})))
    view = start_replay(harness)
    harness.pass_time(SECOND)
    Releases(harness.ledger).end(view.id, reason="later")
    dead_letters = Operations(harness.ledger).dead_letters(DeadLetterFilter(status=400)).items
    assert [
        (dead_letter.generation, dead_letter.attempts, dead_letter.last_status) for dead_letter in dead_letters
    ] == [(0, 1, 400)] * 2
    dead_filter = DeliveryFilter(dispositions=[Disposition.DEAD])
    assert [delivery.generation for delivery in Operations(harness.ledger).search(dead_filter).items] == [1, 1]
    assert plans.create(Selection(), reason="new code", pacing=FAST).selected == 2


@pytest.mark.slow
def test_replay_counts_purged_deliveries_as_skipped_not_delivered(harness: LedgerHarness) -> None:
    cancelled, _ = create_dead_letters(harness, "a", "b")
    view = start_replay(harness)
    LedgerVerbs(harness.ledger).cancel(cancelled, reason="not wanted")
    harness.attempt(REFUSED)
    harness.pass_time(SECOND)
    assert LedgerVerbs(harness.ledger).cancel(**ANY_DELIVERY, dead=True, reason="test data").cancelled == 1
    harness.pass_time(72 * HOUR)
    purge(harness.ledger, RetentionRules.parse("delivered=1d,dead=1d,cancelled=1d"))
    view = step_replay(harness, view)
    assert (view.state, view.progress) == (ReplayState.DONE, (2, 0, 2, 0, 0))
    assert [(reason.why, reason.count) for reason in Releases(harness.ledger).reasons(view.id)] == [("purged", 2)]


@pytest.mark.slow
def test_plan_ignores_a_new_dead_letter_that_reuses_a_planned_row_id(harness: LedgerHarness) -> None:
    """SQLite deals the highest number again once retention has taken its dead letter."""
    create_dead_letters(harness, "a", "b")
    plans = Plans(harness.ledger)
    view = plans.create(Selection(), reason="mended", pacing=FAST, start=True)
    Releases(harness.ledger).halt(view.id, reason="they have them")
    assert LedgerVerbs(harness.ledger).cancel(**ANY_DELIVERY, dead=True, reason="they have them").cancelled == 2
    harness.pass_time(48 * HOUR)
    assert purge(harness.ledger, RetentionRules.parse("dead=1d")).deliveries == 2
    create_dead_letters(harness, "c", "d")
    diff = plans.diff(view.id)
    assert (diff.gone, diff.new) == ({"purged": 2}, 2)
    assert examine_ledger(harness.ledger).suspects == (), "nothing of it is dead still"
    Releases(harness.ledger).resume(view.id, reason="go on")
    assert step_replay(harness, view).progress == (2, 0, 2, 0, 0)
    assert [(reason.why, reason.count) for reason in Releases(harness.ledger).reasons(view.id)] == [("purged", 2)]
    assert harness.reserve(10) == []


@pytest.mark.slow
def test_second_replay_based_on_an_outdated_preview_cannot_send_deliveries_of_a_halted_replay(
    harness: LedgerHarness,
) -> None:
    """Ben was asked before Ann released the same, and says yes after she has halted it."""
    create_dead_letters(harness, "a", "b")
    plans, releases = Plans(harness.ledger), Releases(harness.ledger)
    preview = plans.preview(Selection())
    ann_plan = plans.create(Selection(), reason="new secret", actor="ann", pacing=FAST, start=True)
    releases.halt(ann_plan.id, reason="wrong secret")
    with pytest.raises(Conflict, match="another replay"):
        plans.create(Selection(), reason="new secret", actor="ben", pacing=FAST, seen=preview, start=True)
    releases.resume(ann_plan.id, reason="right secret")
    assert step_replay(harness, ann_plan).released == 2
    ben_plan = plans.create(Selection(), reason="new secret", actor="ben", pacing=FAST, seen=preview, start=True)
    releases.halt(ann_plan.id, reason="wrong secret")
    assert step_replay(harness, ben_plan).progress == (2, 0, 2, 0, 0)
    assert [reason.why for reason in releases.reasons(ben_plan.id)] == ["elsewhere"]
    assert harness.reserve(10) == []
    releases.resume(ann_plan.id, reason="right secret")
    harness.pass_time(SECOND)
    step_replay(harness, ann_plan)
    attempt_all(harness)
    assert step_replay(harness, ann_plan).progress == (2, 2, 0, 2, 0)
    assert_consistent(harness)


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.parametrize("seed", range(2))
@pytest.mark.full_except("sqlite-1")
def test_random_operator_and_worker_actions_never_leave_a_stopped_replay_with_queued_deliveries(
    harness: LedgerHarness, seed: int
) -> None:
    """Whatever operators, destinations and workers do in between: what waits unattempted has a release that runs, the
    report adds up, and the ledger is sound.
    """
    rng = random.Random(seed)
    harness._subscribe("acme", ["billing"], "order.paid", POLICY, None)
    for n in range(12):
        harness.attempt(REFUSED, harness.publish(f"e{n}", ["billing"])[0])
    plans, releases, pausing = Plans(harness.ledger), Releases(harness.ledger), Pausing(harness.ledger)
    leases: list[Lease] = []
    views: list[ReplayView] = []

    def plan() -> None:
        pacing = Pacing(rate=Rate(rng.choice((3, 50)), per_us=SECOND), canary=rng.choice((0, 2)), halt_percent=100)
        views.append(plans.create(Selection(generations=99), reason="mended", pacing=pacing, start=True, attended=True))

    def end_some() -> None:
        rng.shuffle(leases)
        for lease in [leases.pop() for _ in range(rng.randrange(len(leases) + 1))]:
            harness.end(lease, rng.choice((OK, BUSY, REFUSED, RATE_LIMITED, SHUTDOWN, SHUTDOWN, SHUTDOWN, DISABLED)))

    def random_delivery() -> str:
        return rng.choice([item.delivery or "" for item in plans.items(views[-1].id)[0]])

    actions: list[Callable[[], object]] = [
        plan,
        end_some,
        end_some,
        lambda: leases.extend(harness.reserve(rng.randrange(1, 6))),
        lambda: leases.extend(harness.reserve(rng.randrange(1, 6))),
        lambda: releases.halt(views[-1].id, reason="wrong"),
        lambda: releases.resume(views[-1].id, reason="right", attended=True),
        lambda: releases.end(views[-1].id, reason="enough"),
        lambda: pausing.hold(random_delivery(), reason="look"),
        lambda: pausing.release(random_delivery(), reason="looked"),
        lambda: harness.hold("billing", rng.random() < 0.5),
        lambda: LedgerVerbs(harness.ledger).cancel(random_delivery(), reason="not wanted"),
        harness.reap,
    ]
    for _ in range(150):
        harness.pass_time(rng.choice((0, 1000, SECOND, SECOND, 40 * SECOND, HOUR)))
        harness.change("UPDATE @gate SET blocked_until = 0")
        with contextlib.suppress(Conflict, InvalidInput, IndexError):
            rng.choice(actions)()
        for view in views if rng.random() < 0.7 else ():
            releases._step(view.id)
        assert harness.ask(UNATTEMPTED) == []
    harness.pass_time(HOUR)
    harness.reap()
    harness.reap()
    for view in views:
        while plans.show(view.id).progress.in_flight and releases._step(view.id) == 0.0:
            pass
        progress = plans.show(view.id).progress
        states = [item.state for item in plans.items(view.id)[0]]
        assert (states.count("to_go"), states.count("under_way")) == (progress.remaining, progress.in_flight)
        assert (states.count("delivered"), states.count("failed")) == (progress.delivered, progress.failed)
    final_progress = [plans.show(view.id).progress for view in views]
    for counted, actual in (
        (
            sum(replay_progress.delivered for replay_progress in final_progress),
            "@delivery_state WHERE disposition IN (2, 3)",
        ),
        (sum(replay_progress.failed for replay_progress in final_progress), "@dead_letter WHERE generation > 0"),
    ):
        assert harness.ask(f"SELECT count(*) FROM {actual}") == [(counted,)], "each is counted by one release"
    assert_consistent(harness)
