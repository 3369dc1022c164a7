"""A release beside what holds for all work: limits, pauses, the audit; and its rate over thousands of deliveries."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.reads_support import LEDGERS, OK, REFUSED, Desk, opened, place
from tests.contract.redrive_support import attempt_all, bury, of, released, sound, stepped
from tests.wording import mentions

from redrive.domain.delivery import Disposition
from redrive.domain.gates import Gate, GateKind, Rate
from redrive.domain.identity import to_text
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.units import HOUR, SECOND
from redrive.ledger.queries.filters import DeliveryFilter
from redrive.operations import history
from redrive.operations.history import MOST, History
from redrive.operations.limits import Limits
from redrive.operations.operator_api import Operations
from redrive.operations.pausing import Pausing
from redrive.recovery.plans import Pacing, Plans
from redrive.recovery.preview import Selection
from redrive.recovery.releases import Releases

JOB = Gate(GateKind.HANDLER, "job")


@pytest.fixture(params=LEDGERS)
def desk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Desk]:
    with opened(place(request, tmp_path)) as made:
        yield made


@pytest.mark.promise("redrive-beside-others")
def test_what_comes_back_keeps_to_pauses_and_limits(desk: Desk) -> None:
    bury(desk, *(f"k{n}" for n in range(5)))
    released(desk)
    pausing = Pausing(desk.ledger)
    pausing.pause(JOB, reason="moving")
    assert desk.reserve(10) == []
    pausing.resume(JOB, reason="moved")
    Limits(desk.ledger).set(JOB, rate=Rate(2, HOUR), reason="slow")
    assert len(desk.reserve(10)) <= 2
    desk.pass_time(SECOND)
    assert desk.reserve(10) == []


@pytest.mark.promise("redrive-beside-others")
@pytest.mark.parametrize("canary", [0, 1])
@pytest.mark.full_except("sqlite")
def test_one_that_somebody_holds_keeps_no_other_back(desk: Desk, canary: int) -> None:
    first, second = bury(desk, "k0", "k1")
    view = released(desk, pacing=Pacing(rate=Rate(1, SECOND), canary=canary))
    (out,) = [
        one.id for one in Operations(desk.ledger).search(DeliveryFilter(dispositions=[Disposition.WAITING])).items
    ]
    Pausing(desk.ledger).hold(out, reason="look at it first")
    desk.pass_time(5 * SECOND)
    stepped(desk, view)
    (lease,) = desk.reserve(10)
    assert {out, to_text("dlv", lease.delivery_id)} == {first, second}


@pytest.mark.promise("redrive-second-person")
def test_every_step_is_on_record_with_the_digest_of_the_plan(desk: Desk) -> None:
    bury(desk, *(f"k{n}" for n in range(3)))
    view = released(desk)
    releases = Releases(desk.ledger)
    releases.halt(view.id, reason="wrong secret", actor="ann")
    releases.resume(view.id, reason="right after all", rate=Rate(1000, SECOND))
    releases.set_rate(view.id, Rate(500, SECOND), reason="slower")
    desk.pass_time(SECOND)
    while not stepped(desk, view).state.over:
        attempt_all(desk)
        desk.pass_time(SECOND)
    rows = desk.ask("SELECT action, before, after FROM @audit WHERE target = ? ORDER BY audit", view.id)
    steps = ["plan", "start", "halt", "resume", "rate", "done"]
    assert [action for action, _, _ in rows] == [f"redrive.{step}" for step in steps]
    assert {json.loads(after)["digest"] for _, _, after in rows} == {view.digest}
    told = [entry.text for entry in History(desk.ledger).redrive(view.id)]
    assert any(mentions(line, "halted", view.id, "ann", "wrong secret", "releasing → halted") for line in told)


@pytest.mark.promise("replay-at-a-rate", "one-timeline")
@pytest.mark.full
def test_thousands_go_out_at_their_rate_in_every_second(desk: Desk) -> None:
    """By the ledger's own clock, on which a step takes no time."""
    many, rate = 1200, Rate(400, SECOND)
    for n in range(many):
        desk.enqueue(f"k{n}")
    while leases := desk.reserve(500):
        desk.end_all([desk.closing(lease, REFUSED) for lease in leases])
    plans = Plans(desk.ledger, RecoveryRules(approve_over=None))
    plan = plans.create(Selection(), reason="mended", pacing=Pacing(rate=rate, canary=0))
    assert plan.selected == many
    releases, starts = Releases(desk.ledger), []
    releases.start(plan.id)
    while not (view := plans.show(plan.id)).state.over:
        pause = releases.step(plan.id)
        while leases := desk.reserve(500):
            starts += [lease.started_at for lease in leases]
            desk.end_all([desk.closing(lease, OK) for lease in leases])
        desk.pass_time(round(pause * SECOND))
    assert (len(starts), view.progress.delivered) == (many, many)
    assert many / ((starts[-1] - starts[0]) / SECOND) == pytest.approx(400, rel=0.05)
    fullest = max(sum(begin <= at < begin + SECOND for at in starts) for begin in set(starts))
    assert fullest <= 400 + rate.default_burst
    last = History(desk.ledger).redrive(plan.id)[-1]
    assert last.text == f"showing the first {MOST} of {many:,} deliveries; see: redrive plan items {plan.id}"
    sound(desk)


@pytest.mark.promise("one-timeline")
@pytest.mark.full_except("sqlite")
def test_a_destinations_timeline_says_where_it_is_cut(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(history, "LATELY", 2)
    one, two, _ = bury(desk, "a", "b", "c")
    for delivery in (one, two):
        released(desk, of(delivery))
    of_letters, of_replays = (entry.text for entry in History(desk.ledger).dead_letters("job") if entry.kind == "cut")
    assert mentions(of_letters, "2 dead letters", "redrive dead list --destination job")
    assert mentions(of_replays, "2 replays", "redrive plan list")
