"""A release beside what holds for all work: limits, pauses, the audit; and its rate over thousands of deliveries."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.reads_support import LEDGERS, OK, REFUSED, LedgerHarness, ledger_location, opened
from tests.support.replay_support import (
    assert_consistent,
    attempt_all,
    create_dead_letters,
    selection_of,
    start_replay,
    step_replay,
)
from tests.support.wording import mentions

from redrive.domain.delivery import Disposition
from redrive.domain.identity import to_text
from redrive.domain.limits import Gate, GateKind, Rate
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.units import HOUR, SECOND
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.operations.deliveries.service import Operations
from redrive.operations.limits.service import Limits
from redrive.operations.pause.pausing import Pausing
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.plans import Plans
from redrive.operations.replays.preview import Selection
from redrive.operations.replays.releases import Releases
from redrive.operations.show import history
from redrive.operations.show.history import MAX_ENTRIES, History

JOB = Gate(GateKind.HANDLER, "job")


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as ledger_harness:
        yield ledger_harness


@pytest.mark.promise("redrive-beside-others")
def test_replayed_deliveries_respect_pauses_and_limits(harness: LedgerHarness) -> None:
    create_dead_letters(harness, *(f"k{n}" for n in range(5)))
    start_replay(harness)
    pausing = Pausing(harness.ledger)
    pausing.pause(JOB, reason="moving")
    assert harness.reserve(10) == []
    pausing.resume(JOB, reason="moved")
    Limits(harness.ledger).set(JOB, rate=Rate(2, per_us=HOUR), reason="slow")
    assert len(harness.reserve(10)) <= 2
    harness.pass_time(SECOND)
    assert harness.reserve(10) == []


@pytest.mark.promise("redrive-beside-others")
@pytest.mark.parametrize("canary", [0, 1])
@pytest.mark.full_except("sqlite")
def test_delivery_put_on_hold_by_an_operator_does_not_block_the_rest_of_a_replay(
    harness: LedgerHarness, canary: int
) -> None:
    first, second = create_dead_letters(harness, "k0", "k1")
    view = start_replay(harness, pacing=Pacing(rate=Rate(1, per_us=SECOND), canary=canary))
    (held_id,) = [
        delivery.id
        for delivery in Operations(harness.ledger).search(DeliveryFilter(dispositions=[Disposition.WAITING])).items
    ]
    Pausing(harness.ledger).hold(held_id, reason="look at it first")
    harness.pass_time(5 * SECOND)
    step_replay(harness, view)
    (lease,) = harness.reserve(10)
    assert {held_id, to_text("dlv", lease.delivery_id)} == {first, second}


@pytest.mark.promise("redrive-second-person")
def test_every_replay_action_is_audited_with_the_plan_digest(harness: LedgerHarness) -> None:
    create_dead_letters(harness, *(f"k{n}" for n in range(3)))
    view = start_replay(harness)
    releases = Releases(harness.ledger)
    releases.halt(view.id, reason="wrong secret", actor="ann")
    releases.resume(view.id, reason="right after all", rate=Rate(1000, per_us=SECOND))
    releases.set_rate(view.id, Rate(500, per_us=SECOND), reason="slower")
    harness.pass_time(SECOND)
    while not step_replay(harness, view).state.is_final:
        attempt_all(harness)
        harness.pass_time(SECOND)
    rows = harness.ask("SELECT action, before, after FROM @audit WHERE target = ? ORDER BY audit", view.id)
    steps = ["plan", "start", "halt", "resume", "rate", "done"]
    assert [action for action, _, _ in rows] == [f"redrive.{step}" for step in steps]
    assert {json.loads(after)["digest"] for _, _, after in rows} == {view.digest}
    history_texts = [entry.text for entry in History(harness.ledger).redrive(view.id)]
    assert any(mentions(line, "halted", view.id, "ann", "wrong secret", "releasing → halted") for line in history_texts)


@pytest.mark.promise("replay-at-a-rate", "one-timeline")
@pytest.mark.full
def test_large_replay_keeps_to_its_rate_in_every_second(harness: LedgerHarness) -> None:
    """By the ledger's own clock, on which a step takes no time."""
    total, rate = 1200, Rate(400, per_us=SECOND)
    for n in range(total):
        harness.enqueue(f"k{n}")
    while leases := harness.reserve(500):
        harness.end_all([harness.closing(lease, REFUSED) for lease in leases])
    plans = Plans(harness.ledger, RecoveryRules(approve_over=None))
    plan = plans.create(Selection(), reason="mended", pacing=Pacing(rate=rate, canary=0))
    assert plan.selected == total
    releases, starts = Releases(harness.ledger), []
    releases.start(plan.id)
    while not (view := plans.show(plan.id)).state.is_final:
        pause = releases._step(plan.id)
        while leases := harness.reserve(500):
            starts += [lease.started_at for lease in leases]
            harness.end_all([harness.closing(lease, OK) for lease in leases])
        harness.pass_time(round(pause * SECOND))
    assert (len(starts), view.progress.delivered) == (total, total)
    assert total / ((starts[-1] - starts[0]) / SECOND) == pytest.approx(400, rel=0.05)
    peak_per_second = max(sum(begin <= at < begin + SECOND for at in starts) for begin in set(starts))
    assert peak_per_second <= 400 + rate.default_burst
    last = History(harness.ledger).redrive(plan.id)[-1]
    assert last.text == f"showing the first {MAX_ENTRIES} of {total:,} deliveries; see: redrive replay items {plan.id}"
    assert_consistent(harness)


@pytest.mark.promise("one-timeline")
@pytest.mark.full_except("sqlite")
def test_destination_history_says_when_it_omits_older_dead_letters_and_replays(
    harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(history, "MAX_RECENT", 2)
    first, second, _ = create_dead_letters(harness, "a", "b", "c")
    for delivery in (first, second):
        start_replay(harness, selection_of(delivery))
    dead_letter_note, replay_note = (
        entry.text for entry in History(harness.ledger).destination("job") if entry.kind == "cut"
    )
    assert mentions(dead_letter_note, "2 dead letters", "redrive dead list --destination job")
    assert mentions(replay_note, "2 replays", "redrive replay list")
