"""Dead letters that are not to come back as they are: closed with a reason, or corrected under a new ID."""

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from typing import Any

import psycopg
import pytest
from tests.support.ledger_verbs import ANY_DELIVERY, LedgerVerbs
from tests.support.reads_support import LEDGERS, POLICY, REFUSED, UNSURE, LedgerHarness, ledger_location, opened
from tests.support.waiting import DEADLINE_S, until
from tests.support.wording import mentions

from redrive import Redrive
from redrive.domain.actor import Actor, Role
from redrive.domain.identity import to_text
from redrive.domain.limits import Rate
from redrive.domain.outcome import Outcome
from redrive.domain.units import SECOND
from redrive.errors import Conflict, Forbidden, NotFound
from redrive.ledger.integrity.verify import verify
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.stats.replay_scan import Scanner
from redrive.operations.correct.entry import CorrectMixin
from redrive.operations.dead_letters.service import DeadLetters, close_dead_letters
from redrive.operations.deliveries.service import Operations
from redrive.operations.replays import steps
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.plans import Plans
from redrive.operations.replays.preview import Selection
from redrive.operations.replays.releases import Releases


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as ledger_harness:
        yield ledger_harness
        assert verify(ledger_harness.ledger).problems == ()


def create_dead_letter(harness: LedgerHarness, key: str, outcome: Outcome = REFUSED) -> str:
    """A delivery that is dead after one attempt."""
    job = harness.enqueue(key, policy=replace(POLICY, max_attempts=1))
    harness.attempt(outcome, job.seq)
    return to_text("dlv", job.delivery_id)


def dead_letter_api(harness: LedgerHarness) -> DeadLetters:
    return DeadLetters(harness.ledger)


class HarnessApp(CorrectMixin):
    """``correct`` on the harness's ledger, which has its own clock."""

    def __init__(self, harness: LedgerHarness) -> None:
        self.ledger, self._describe_queues = harness.ledger, dict
        self._url = harness.url

    def _correction(self, view, payload, policy):
        with Redrive(self._url, environment="test") as app:
            return app._correction(view, payload, policy)


@pytest.mark.slow
@pytest.mark.promise("dead-discard")
def test_discarded_dead_letter_is_never_replayed_and_records_the_actor(harness: LedgerHarness) -> None:
    first, second, remaining = (create_dead_letter(harness, key) for key in "abc")
    plan = Plans(harness.ledger).create(
        Selection(deliveries=(first, remaining)), reason="mended", pacing=Pacing(Rate(1000, per_us=1_000_000))
    )
    harness.pass_time(SECOND)
    assert LedgerVerbs(harness.ledger).cancel([first], dead=True, reason="test data", actor="ann").cancelled == 1
    assert (
        LedgerVerbs(harness.ledger).cancel([first, second], dead=True, reason="test data", actor="ann").cancelled == 1
    )
    assert [dead_letter.delivery for dead_letter in Operations(harness.ledger).dead_letters().items] == [remaining]
    Releases(harness.ledger).start(plan.id)
    Releases(harness.ledger)._step(plan.id)
    progress = Plans(harness.ledger).show(plan.id).progress
    assert (progress.skipped, progress.released) == (1, 1)
    with pytest.raises(NotFound, match="closed"):
        LedgerVerbs(harness.ledger).cancel([second], dead=True, reason="again")
    (entry,) = [
        timeline_entry
        for timeline_entry in Operations(harness.ledger).timeline(first)
        if timeline_entry.kind == "discarded"
    ]
    assert mentions(entry.text, "closed", "ann", "without", "test data")


@pytest.mark.slow
@pytest.mark.promise("dead-discard")
def test_operator_discarding_a_dead_letter_can_record_that_its_side_effect_did_happen(harness: LedgerHarness) -> None:
    delivery_id = create_dead_letter(harness, "a", UNSURE)
    operations = Operations(harness.ledger)
    assert operations.show(delivery_id).effect == "in_doubt"
    ann = Actor("ann", Role.OPERATOR, "cli", tenants=frozenset({"others"}))
    assert LedgerVerbs(harness.ledger).cancel(**ANY_DELIVERY, dead=True, reason="asked acme", actor=ann).cancelled == 0
    with pytest.raises(Forbidden, match="viewer cannot cancel"):
        LedgerVerbs(harness.ledger).cancel(
            **ANY_DELIVERY, dead=True, reason="asked acme", actor=Actor("eve", Role.VIEWER)
        )
    assert LedgerVerbs(harness.ledger).cancel(tenant="acme", resolved="applied", reason="asked acme").cancelled == 1
    assert operations.show(delivery_id).effect == "applied"
    assert LedgerVerbs(harness.ledger).cancel(**ANY_DELIVERY, dead=True, reason="once more").cancelled == 0


@pytest.mark.promise("dead-correct")
def test_correcting_a_dead_letter_creates_a_new_job_and_resolves_the_original(harness: LedgerHarness) -> None:
    original_id = create_dead_letter(harness, "a")
    harness.pass_time(SECOND)
    corrected_id = HarnessApp(harness).correct(original_id, {"n": 2}, reason="the amount was text", actor="ann").id
    operations = Operations(harness.ledger)
    old, new = operations.show(original_id), operations.show(corrected_id)
    assert (old.disposition, new.disposition, operations.payload(corrected_id)[1]) == ("dead", "waiting", b'{"n":2}')
    assert [(new.handler, new.tenant, new.destination, new.policy_version)] == [
        (old.handler, old.tenant, old.destination, old.policy_version)
    ]
    assert operations.timeline(original_id)[-1].text.endswith(f"the new delivery is {corrected_id}")
    assert operations.dead_letters().items == []
    with pytest.raises(NotFound, match="closed"):
        HarnessApp(harness).correct(original_id, {"n": 3}, reason="again")


@pytest.mark.promise("dead-correct")
def test_correcting_a_dead_letter_that_may_have_taken_effect_requires_an_override(harness: LedgerHarness) -> None:
    delivery_id = create_dead_letter(harness, "a", UNSURE)
    with pytest.raises(Conflict, match="may have taken effect") as raised:
        HarnessApp(harness).correct(delivery_id, 2, reason="the amount was text")
    assert "--allow-in-doubt" in str(raised.value.hint)
    assert len(Operations(harness.ledger).search().items) == 1
    HarnessApp(harness).correct(delivery_id, 2, reason="the amount was text", allow_in_doubt=True)
    assert len(Operations(harness.ledger).search().items) == 2


@pytest.mark.critical
@pytest.mark.promise("dead-correct", "dead-discard")
@pytest.mark.parametrize("first", ["release", "discard"])
@pytest.mark.slow_except("sqlite-release")
@pytest.mark.full_except("sqlite-release", "postgres")
def test_only_one_of_a_concurrent_replay_and_discard_wins(harness: LedgerHarness, first: str) -> None:
    """Whoever holds the delivery is done first; the other finds what then is, not what it saw before it waited."""
    create_dead_letter(harness, "a")
    plan = Plans(harness.ledger).create(Selection(), reason="mended", start=True)
    preview = dead_letter_api(harness).preview(Selection())
    first_started, may_commit = threading.Event(), threading.Event()

    def hold(tx: Any, now: int) -> Any:
        step_result = step(tx, now)
        first_started.set()
        may_commit.wait(60)
        return step_result

    releases = Releases(harness.ledger)
    if first == "release":
        step: Any = lambda tx, now: steps.advance_replay(tx, now, plan.id, Scanner(), harness.ledger)  # noqa: E731
        second = lambda: LedgerVerbs(harness.ledger).cancel(**ANY_DELIVERY, dead=True, reason="test data")  # noqa: E731
    else:
        step = lambda tx, now: close_dead_letters(tx, preview.numbers, ("discarded", now, None, "ann", "test data"))  # noqa: E731
        second = lambda: releases._step(plan.id)  # noqa: E731
    with ThreadPoolExecutor(2) as threads:
        first_future = threads.submit(harness.ledger.transact_sync, hold, "operator")
        first_started.wait(DEADLINE_S)
        second_future = threads.submit(second)
        if harness.dialect == "sqlite":
            may_commit.wait(0.2)
        else:
            with psycopg.connect(harness.url.partition("?")[0], autocommit=True) as observer:
                until(lambda: observer.execute("SELECT 1 FROM pg_locks WHERE NOT granted").fetchone())
        may_commit.set()
        first_future.result()
        second_result = second_future.result()
        assert first == "discard" or second_result.cancelled == 0
    (dead_letter,) = Operations(harness.ledger).dead_letters(DeadLetterFilter(state=None)).items
    assert dead_letter.state == ("redriven" if first == "release" else "discarded")
    assert Plans(harness.ledger).show(plan.id).progress.released == (first == "release")
