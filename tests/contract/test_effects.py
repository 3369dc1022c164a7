"""Whether effects may exist, and which exceptions ended attempts, wherever deliveries are shown and searched."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.contract.reads_support import BUSY, LEDGERS, POLICY, REFUSED, UNSURE, Churn, Desk, opened, place
from tests.contract.redrive_support import released, sound, stepped

from redrive.domain import decide
from redrive.domain.effect import EffectVerdict
from redrive.domain.gates import Gate, GateKind
from redrive.domain.identity import to_text
from redrive.domain.outcome import Category, Flag, Outcome, OutcomeKind
from redrive.domain.policy import OnUnknown
from redrive.domain.units import HOUR, SECOND
from redrive.ledger.integrity.verify import verify
from redrive.ledger.lifecycle import dead_letter_log as deaths
from redrive.ledger.queries import search, timeline
from redrive.ledger.queries.ambiguity import effect_of
from redrive.ledger.queries.filters import DeadLetterFilter, DeliveryFilter
from redrive.ledger.records import Count
from redrive.ledger.stats import in_doubt as doubts
from redrive.operations.operator_api import Operations
from redrive.operations.pausing import Pausing
from redrive.recovery.plans import Plans
from redrive.recovery.preview import Selection
from redrive.recovery.releases import Releases

RAISED = Outcome(OutcomeKind.RETRYABLE, Category.HANDLER_ERROR, error="KeyError")
FAILED = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_5XX, status=500)
LED_ON = Outcome(OutcomeKind.PERMANENT, Category.HTTP_3XX, status=303)
LATER = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_4XX, status=425)
RULED_OUT = Outcome(OutcomeKind.RETRYABLE, Category.RETRY_REQUESTED, flags=Flag.RULED_OUT)


@pytest.fixture(params=LEDGERS)
def desk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Desk]:
    with opened(place(request, tmp_path)) as made:
        yield made


class Doubts(Churn):
    OUTCOMES = (*Churn.OUTCOMES, RAISED, RAISED, FAILED, LED_ON, RULED_OUT)


@pytest.mark.promise("effect-judged")
@pytest.mark.full
def test_lists_filters_and_histories_agree(desk: Desk) -> None:
    """A search selects by a clause in SQL what the rule says of each delivery that it finds."""
    churn = Doubts(desk, 34)
    for _ in range(300):
        churn.step()

    def look(tx: Any) -> None:
        views = search.search_deliveries(tx, DeliveryFilter(), limit=1000).items
        letters = search.search_dead(tx, DeadLetterFilter(state=None), limit=1000).items
        assert {view.effect for view in [*views, *letters]} == set(EffectVerdict)
        for view in views:
            seq = timeline.find(tx, view.id)
            history = effect_of(timeline.attempts(tx, seq), timeline.timeline(tx, seq))
            assert timeline.show(tx, seq) == view
            assert (view.effect, view.ambiguous) == (history.verdict, bool(history.open))
        for wanted in (True, False):
            chosen = search.search_deliveries(tx, DeliveryFilter(ambiguous=wanted), limit=1000).items
            assert chosen == [view for view in views if view.ambiguous is wanted]
            found = search.search_dead(tx, DeadLetterFilter(state=None, ambiguous=wanted), limit=1000).items
            assert found == [letter for letter in letters if letter.ambiguous is wanted]
            counted = search.count_dead(tx, DeadLetterFilter(state=None, ambiguous=wanted))
            assert sum(group.count for group in counted) == len(found)

    desk.ledger.read_sync(look)


@pytest.mark.promise("effect-judged", "job-error-class")
def test_a_dead_job_says_what_it_raised_and_that_it_may_have_acted(desk: Desk) -> None:
    charged = desk.enqueue("charged").seq
    desk.kill([RAISED, BUSY, RAISED])
    refused = desk.enqueue("refused").seq
    desk.kill([REFUSED])

    def look(tx: Any) -> None:
        newest, oldest = search.search_dead(tx, DeadLetterFilter()).items
        assert (oldest.effect, oldest.ambiguous, oldest.last_error) == ("in_doubt", True, "KeyError")
        assert (newest.effect, newest.ambiguous, newest.last_error) == ("none", False, None)
        shown = timeline.show(tx, charged)
        assert (shown.effect, shown.last_category, shown.last_error) == ("in_doubt", "handler_error", "KeyError")
        assert [(a.error, a.excerpt) for a in timeline.attempts(tx, charged)] == [
            ("KeyError", None),
            (None, None),
            ("KeyError", None),
        ]
        said = [entry.text for entry in timeline.timeline(tx, charged) if entry.kind in ("attempt", "dead_letter")]
        assert "ended retryable: handler_error (KeyError), after" in said[0]
        assert re.search(r"handler_error; .*may .*effect", said[-1])
        assert timeline.show(tx, refused).effect == "none"

    desk.ledger.read_sync(look)


@pytest.mark.promise("effect-judged", "replay-leaves-out")
@pytest.mark.parametrize("release", ["0.3.0", "this"])
@pytest.mark.full_except("sqlite")
def test_a_replay_judges_what_was_raised_as_what_may_have_acted(
    desk: Desk, release: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Also where an earlier release has not noted the doubt with the delivery."""
    if release == "0.3.0":
        monkeypatch.setattr(decide, "may_have_acted", lambda outcome, category: outcome == OutcomeKind.UNKNOWN)
    hold, retry = (replace(POLICY, max_attempts=1, on_unknown=rule) for rule in (OnUnknown.HOLD, OnUnknown.RETRY))
    desk.enqueue("held", policy=hold)
    made = desk.enqueue("made", policy=retry)
    desk.kill([RAISED, RAISED])
    assert desk.state(made.seq)["ambiguous"] == (release == "this")
    assert verify(desk.ledger).ok
    plans = Plans(desk.ledger)
    assert plans.preview(Selection()).left_out == {"in_doubt": 2}, "nobody can tell a job's repeat"
    plan = plans.create(Selection(doubts_settled=True), reason="mended", start=True)
    assert plan.selected == 2
    Releases(desk.ledger).step(plan.id)
    desk.pass_time(SECOND)
    Releases(desk.ledger).step(plan.id)
    assert desk.state(made.seq)["ambiguous"] == 1
    assert verify(desk.ledger).ok


@pytest.mark.promise("effect-judged", "replay-leaves-out")
def test_who_answered_500_is_asked_before_it_comes_back(desk: Desk) -> None:
    """Retries go by what the receiver wanted; a redrive goes by what it may have done before."""
    seq = desk.enqueue("a", policy=replace(POLICY, max_attempts=2, on_unknown=OnUnknown.CONFIRM)).seq
    desk.attempt(FAILED, seq)
    assert not desk.attempt(FAILED, seq).ambiguous
    (letter,) = Operations(desk.ledger).dead_letters(DeadLetterFilter(ambiguous=True)).items
    assert (letter.effect, letter.cause) == ("in_doubt", "attempts_exhausted")
    view = released(desk)
    assert desk.attempt(FAILED, seq).ambiguous, "so its confirm function is called first"
    sound(desk)
    desk.attempt(FAILED, seq)
    assert stepped(desk, view).failed == 1
    sound(desk)


@pytest.mark.promise("effect-judged")
def test_what_was_put_off_since_is_not_blamed_on_the_exception(desk: Desk) -> None:
    seq = desk.enqueue("k").seq
    desk.attempt(RAISED)
    desk.attempt(Outcome(OutcomeKind.DEFERRED, Category.THROTTLED))
    shown = desk.ledger.read_sync(lambda tx: timeline.show(tx, seq))
    assert (shown.last_category, shown.last_error, shown.effect) == ("throttled", None, "in_doubt")
    desk.attempt(UNSURE)
    assert desk.ledger.read_sync(lambda tx: timeline.show(tx, seq)).effect == "in_doubt"


@pytest.mark.promise("job-dead-letter-told")
def test_the_log_names_each_dead_letter_once_it_is_durable(
    desk: Desk, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(deaths.DEATHS, "_since", -60.0)  # its minute is over
    monkeypatch.setattr(deaths.DEATHS, "_count", 0)  # and what is told here leaves the next tests theirs
    raised = desk.enqueue("raised")
    desk.kill([RAISED] * 3)
    refused = desk.enqueue("refused")
    desk.kill([REFUSED])
    aged = [desk.enqueue(f"aged {number}") for number in range(deaths.MOST)]
    desk.pass_time(2 * HOUR)
    desk.reap()
    told = [record.getMessage() for record in caplog.records if record.name == "redrive.dead"]
    names = [to_text("dlv", made.delivery_id) for made in (raised, refused, *aged)]
    assert told[:2] == [
        f"{names[0]} is a dead letter: handler job, attempts_exhausted, last handler_error (KeyError)",
        f"{names[1]} is a dead letter: handler job, permanent, last http_4xx",
    ]
    # Those whose age ended at the same moment have no order.
    assert told[2] in {f"{name} is a dead letter: handler job, age_exhausted, last age" for name in names[2:]}
    (summary,) = told[deaths.MOST :]
    assert re.search(r"\b100 .*redrive dead count", summary)

    def fails(tx: Any, now: int) -> None:
        tx.after_commit.append(lambda: pytest.fail("it was not committed"))
        raise ValueError

    with pytest.raises(ValueError):
        desk.ledger.transact_sync(fails)


@pytest.mark.promise("effect-judged")
@pytest.mark.full_except("sqlite")
def test_of_what_waits_for_a_destination_those_are_counted_that_may_have_taken_effect(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Asleep, in line and after a redrive; not what an operator holds, was refused or is new, nor another's."""

    def tried(key: str, outcome: Outcome, destination: str = "bank") -> int:
        seq = desk.enqueue(key, handler="webhook", destination=destination).seq
        desk.attempt(outcome, seq)
        return seq

    def counted(kind: GateKind = GateKind.DESTINATION, name: str = "bank") -> Count | None:
        return Pausing(desk.ledger).in_doubt(Gate(kind, name))

    again = tried("again", UNSURE)
    while desk.state(again)["disposition"] == 0:
        desk.attempt(UNSURE, again)
    tried("asleep", UNSURE)
    held = tried("held", UNSURE)
    tried("raised", FAILED)
    tried("refused", LATER)
    tried("theirs", UNSURE, "shop")
    desk.enqueue("new", handler="webhook", destination="bank")
    desk.redrive(again)
    desk.change(
        "INSERT INTO @destination (destination_id, tenant, name, url, enabled, settings, created_at, updated_at)"
        " VALUES ('bank', 'acme', 'bank', 'https://example.com', 1, '{}', 1, 1)"
    )
    assert counted() == Count(4)
    assert counted(GateKind.ALL, "") == Count(5)
    assert counted(GateKind.TENANT, "acme") == Count(5)
    assert counted(GateKind.TENANT, "zoe") == Count(0)
    assert counted(GateKind.HANDLER, "webhook") == Count(5)
    assert counted(GateKind.HANDLER, "job") == Count(0)
    assert counted(GateKind.CREDENTIAL, "shared") == Count(0)
    assert counted(GateKind.DESTINATION, "what handlers call so") is None
    desk.change("UPDATE @destination SET credential = 'shared'")
    assert counted(GateKind.CREDENTIAL, "shared") == Count(4)
    with monkeypatch.context() as fewer:
        fewer.setattr("redrive.ledger.limits.credentials.SHARING", 0)
        assert counted(GateKind.CREDENTIAL, "shared") == Count(0, more=True), "of very many, some are looked at"
    name = desk.ledger.read_sync(lambda tx: timeline.show(tx, held)).id
    Pausing(desk.ledger).hold(name, reason="asking", actor="ann")
    assert counted() == Count(3)
    desk.hold("bank", hold=True)
    assert counted() == Count(3), "of a disabled destination: it lets them go once it is enabled"
    monkeypatch.setattr(doubts, "LOOKED", 3)
    assert counted() == Count(3, more=True), "of more, those with the mark of a doubt, and after a 500"
    monkeypatch.setattr(doubts, "LOOKED", 2)
    assert counted() == Count(2, more=True)
