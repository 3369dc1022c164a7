"""Dead letters that are not to come back as they are: closed with a reason, or corrected under a new ID."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.contract.reads_support import LEDGERS, POLICY, REFUSED, UNSURE, Desk, opened, place
from tests.wording import mentions

from redrive import Redrive
from redrive.domain.actor import Actor, Role
from redrive.domain.gates import Rate
from redrive.domain.identity import to_text
from redrive.domain.outcome import Outcome
from redrive.domain.units import SECOND
from redrive.errors import Conflict, Forbidden, NotFound
from redrive.ledger.integrity.verify import verify
from redrive.ledger.queries.filters import DeadLetterFilter
from redrive.operations.operator_api import Operations
from redrive.recovery import steps
from redrive.recovery.dead_letters import DeadLetters, close_letters
from redrive.recovery.obstacles import Scanner
from redrive.recovery.plans import Pacing, Plans
from redrive.recovery.preview import Selection
from redrive.recovery.releases import Releases


@pytest.fixture(params=LEDGERS)
def desk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Desk]:
    with opened(place(request, tmp_path)) as made:
        yield made
        assert verify(made.ledger).problems == ()


def bury(desk: Desk, key: str, outcome: Outcome = REFUSED) -> str:
    """A delivery that is dead after one attempt."""
    made = desk.enqueue(key, policy=replace(POLICY, max_attempts=1))
    desk.attempt(outcome, made.seq)
    return to_text("dlv", made.delivery_id)


def letters(desk: Desk) -> DeadLetters:
    return DeadLetters(desk.ledger, Redrive(desk.url, environment="test").correction)


@pytest.mark.promise("dead-discard")
def test_what_is_closed_never_comes_back_and_says_who_closed_it(desk: Desk) -> None:
    one, other, kept = (bury(desk, key) for key in "abc")
    plan = Plans(desk.ledger).create(
        Selection(deliveries=(one, kept)), reason="mended", pacing=Pacing(Rate(1000, 1_000_000))
    )
    desk.pass_time(SECOND)
    assert letters(desk).discard(Selection(deliveries=(one,)), reason="test data", actor="ann") == 1
    assert letters(desk).discard(Selection(deliveries=(one, other)), reason="test data", actor="ann") == 1
    assert [letter.delivery for letter in Operations(desk.ledger).dead_letters().items] == [kept]
    Releases(desk.ledger).start(plan.id)
    Releases(desk.ledger).step(plan.id)
    after = Plans(desk.ledger).show(plan.id).progress
    assert (after.skipped, after.released) == (1, 1)
    with pytest.raises(NotFound, match="closed"):
        letters(desk).discard(Selection(deliveries=(other,)), reason="again")
    (entry,) = [each for each in Operations(desk.ledger).timeline(one) if each.kind == "discarded"]
    assert mentions(entry.text, "closed", "ann", "without", "test data")


@pytest.mark.promise("dead-discard")
def test_what_its_receiver_has_confirmed_counts_as_done(desk: Desk) -> None:
    one = bury(desk, "a", UNSURE)
    operations = Operations(desk.ledger)
    assert operations.show(one).effect == "in_doubt"
    ann = Actor("ann", Role.OPERATOR, "cli", tenants=frozenset({"others"}))
    assert letters(desk).discard(Selection(), reason="asked acme", actor=ann) == 0
    with pytest.raises(Forbidden, match="viewer cannot close dead letters"):
        letters(desk).discard(Selection(), reason="asked acme", actor=Actor("eve", Role.VIEWER))
    assert letters(desk).discard(Selection(DeadLetterFilter(tenant="acme")), reason="asked acme", applied=True) == 1
    assert operations.show(one).effect == "applied"
    assert letters(desk).discard(Selection(), reason="once more") == 0


@pytest.mark.promise("dead-correct")
def test_a_corrected_job_is_new_work_and_closes_the_old(desk: Desk) -> None:
    one = bury(desk, "a")
    desk.pass_time(SECOND)
    made = letters(desk).correct(one, {"n": 2}, reason="the amount was text", actor="ann")
    operations = Operations(desk.ledger)
    old, new = operations.show(one), operations.show(made)
    assert (old.disposition, new.disposition, operations.payload(made)[1]) == ("dead", "waiting", b'{"n":2}')
    assert [(new.handler, new.tenant, new.destination, new.policy_version)] == [
        (old.handler, old.tenant, old.destination, old.policy_version)
    ]
    assert operations.timeline(one)[-1].text.endswith(f"the new delivery is {made}")
    assert operations.dead_letters().items == []
    with pytest.raises(NotFound, match="closed"):
        letters(desk).correct(one, {"n": 3}, reason="again")


@pytest.mark.promise("dead-correct")
def test_what_may_have_taken_effect_is_not_corrected_before_somebody_has_asked(desk: Desk) -> None:
    one = bury(desk, "a", UNSURE)
    with pytest.raises(Conflict, match="may have taken effect") as refused:
        letters(desk).correct(one, 2, reason="the amount was text")
    assert str(refused.value.hint).endswith("--allow-in-doubt")
    assert len(Operations(desk.ledger).search().items) == 1
    letters(desk).correct(one, 2, reason="the amount was text", doubts_settled=True)
    assert len(Operations(desk.ledger).search().items) == 2


@pytest.mark.promise("dead-correct", "dead-discard")
@pytest.mark.parametrize("first", ["release", "discard"])
@pytest.mark.full_except("sqlite-release")
def test_a_release_and_a_discard_at_once_leave_one_of_them(desk: Desk, first: str) -> None:
    """Whoever holds the delivery is done first; the other finds what then is, not what it saw before it waited."""
    bury(desk, "a")
    plan = Plans(desk.ledger).create(Selection(), reason="mended", start=True)
    seen = letters(desk).preview(Selection())
    begun, waited = threading.Event(), threading.Event()

    def hold(tx: Any, now: int) -> Any:
        done = step(tx, now)
        begun.set()
        waited.wait(1)  # the other one is waiting for the delivery by then
        return done

    releases = Releases(desk.ledger)
    if first == "release":
        step: Any = lambda tx, now: steps.step(tx, now, plan.id, Scanner())  # noqa: E731
        second = lambda: letters(desk).discard(Selection(), reason="test data", seen=seen)  # noqa: E731
    else:
        step = lambda tx, now: close_letters(tx, seen.numbers, ("discarded", now, None, "ann", "test data"))  # noqa: E731
        second = lambda: releases.step(plan.id)  # noqa: E731
    with ThreadPoolExecutor(2) as threads:
        one = threads.submit(desk.ledger.transact_sync, hold, "operator")
        begun.wait(10)
        other = threads.submit(second)
        waited.wait(0.2)
        waited.set()
        one.result()
        assert first == "discard" or other.result() == 0
    (letter,) = Operations(desk.ledger).dead_letters(DeadLetterFilter(state=None)).items
    assert letter.state == ("redriven" if first == "release" else "discarded")
    assert Plans(desk.ledger).show(plan.id).progress.released == (first == "release")
