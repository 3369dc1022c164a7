"""Whether effects may exist, and which exceptions ended attempts, wherever deliveries are shown and searched."""

import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.support.reads_support import (
    BUSY,
    LEDGERS,
    POLICY,
    REFUSED,
    UNSURE,
    Churn,
    LedgerHarness,
    ledger_location,
    opened,
)
from tests.support.replay_support import assert_consistent, start_replay, step_replay

from redrive.domain import decide
from redrive.domain.effect import EffectVerdict
from redrive.domain.identity import to_text
from redrive.domain.limits import Gate, GateKind
from redrive.domain.outcome import Category, Flag, Outcome, OutcomeKind
from redrive.domain.policy import OnUnknown
from redrive.domain.units import HOUR, MINUTE, SECOND
from redrive.ledger.integrity.verify import verify
from redrive.ledger.lifecycle import dead_letter_log
from redrive.ledger.queries import search, timeline
from redrive.ledger.queries.ambiguity import effect_of
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.ledger.records import Count
from redrive.ledger.stats import in_doubt
from redrive.operations.deliveries.service import Operations
from redrive.operations.pause.pausing import Pausing
from redrive.operations.replays.plans import Plans
from redrive.operations.replays.preview import Selection
from redrive.operations.replays.releases import Releases
from redrive.worker.failure_log import log_reaped

RAISED = Outcome(OutcomeKind.RETRYABLE, Category.HANDLER_ERROR, error="KeyError")
FAILED = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_5XX, status=500)
REDIRECTED = Outcome(OutcomeKind.PERMANENT, Category.HTTP_3XX, status=303)
TOO_EARLY = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_4XX, status=425)
RULED_OUT = Outcome(OutcomeKind.RETRYABLE, Category.RETRY_REQUESTED, flags=Flag.RULED_OUT)


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as ledger_harness:
        yield ledger_harness


class AmbiguousChurn(Churn):
    OUTCOMES = (*Churn.OUTCOMES, RAISED, RAISED, FAILED, REDIRECTED, RULED_OUT)


@pytest.mark.promise("effect-judged")
@pytest.mark.full
def test_lists_filters_and_histories_agree_on_which_deliveries_may_have_taken_effect(harness: LedgerHarness) -> None:
    """A search selects by a clause in SQL what the rule says of each delivery that it finds."""
    churn = AmbiguousChurn(harness, 34)
    for _ in range(300):
        churn.step()

    def check(tx: Any) -> None:
        views = search.search_deliveries(tx, DeliveryFilter(), limit=1000).items
        dead_letters = search.search_dead(tx, DeadLetterFilter(state=None), limit=1000).items
        assert {view.effect for view in [*views, *dead_letters]} == set(EffectVerdict)
        for view in views:
            seq = timeline.resolve_seq(tx, view.id)
            history = effect_of(timeline.load_attempts(tx, seq), timeline.timeline(tx, seq))
            assert timeline.load_delivery(tx, seq) == view
            assert (view.effect, view.ambiguous) == (history.verdict, bool(history.open))
        for ambiguous in (True, False):
            matching_deliveries = search.search_deliveries(tx, DeliveryFilter(ambiguous=ambiguous), limit=1000).items
            assert matching_deliveries == [view for view in views if view.ambiguous is ambiguous]
            matching_dead_letters = search.search_dead(
                tx, DeadLetterFilter(state=None, ambiguous=ambiguous), limit=1000
            ).items
            assert matching_dead_letters == [
                dead_letter for dead_letter in dead_letters if dead_letter.ambiguous is ambiguous
            ]
            groups = search.count_dead(tx, DeadLetterFilter(state=None, ambiguous=ambiguous))
            assert sum(group.count for group in groups) == len(matching_dead_letters)

    harness.ledger.read_sync(check)


@pytest.mark.promise("effect-judged", "job-error-class")
def test_dead_job_shows_its_exception_and_possible_side_effects(harness: LedgerHarness) -> None:
    charged = harness.enqueue("charged").seq
    harness.kill([RAISED, BUSY, RAISED])
    refused = harness.enqueue("refused").seq
    harness.kill([REFUSED])

    def check(tx: Any) -> None:
        newest, oldest = search.search_dead(tx, DeadLetterFilter()).items
        assert (oldest.effect, oldest.ambiguous, oldest.last_error) == ("in_doubt", True, "KeyError")
        assert (newest.effect, newest.ambiguous, newest.last_error) == ("none", False, None)
        delivery = timeline.load_delivery(tx, charged)
        assert (delivery.effect, delivery.last_category, delivery.last_error) == (
            "in_doubt",
            "handler_error",
            "KeyError",
        )
        assert [(attempt.error, attempt.excerpt) for attempt in timeline.load_attempts(tx, charged)] == [
            ("KeyError", None),
            (None, None),
            ("KeyError", None),
        ]
        timeline_texts = [
            entry.text for entry in timeline.timeline(tx, charged) if entry.kind in ("attempt", "dead_letter")
        ]
        assert "ended retryable: handler_error (KeyError), after" in timeline_texts[0]
        assert re.search(r"handler_error; .*may .*effect", timeline_texts[-1])
        assert timeline.load_delivery(tx, refused).effect == "none"

    harness.ledger.read_sync(check)


@pytest.mark.promise("effect-judged", "replay-leaves-out")
@pytest.mark.parametrize("release", ["0.3.0", "this"])
@pytest.mark.full_except("sqlite")
def test_jobs_that_raised_are_not_replayed_until_an_operator_confirms_checking_for_side_effects(
    harness: LedgerHarness, release: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Also where an earlier release has not noted the doubt with the delivery."""
    if release == "0.3.0":
        monkeypatch.setattr(decide, "may_have_taken_effect", lambda outcome, category: outcome == OutcomeKind.UNKNOWN)
    hold, retry = (replace(POLICY, max_attempts=1, on_unknown=rule) for rule in (OnUnknown.HOLD, OnUnknown.RETRY))
    harness.enqueue("held", policy=hold)
    job = harness.enqueue("made", policy=retry)
    harness.kill([RAISED, RAISED])
    assert harness.state(job.seq)["ambiguous"] == (release == "this")
    assert verify(harness.ledger).ok
    plans = Plans(harness.ledger)
    assert plans.preview(Selection()).left_out == {"in_doubt": 2}, "nobody can tell a job's repeat"
    plan = plans.create(Selection(allow_in_doubt=True), reason="mended", start=True)
    assert plan.selected == 2
    Releases(harness.ledger)._step(plan.id)
    harness.pass_time(SECOND)
    Releases(harness.ledger)._step(plan.id)
    assert harness.state(job.seq)["ambiguous"] == 1
    assert verify(harness.ledger).ok


@pytest.mark.slow
@pytest.mark.promise("effect-judged", "replay-leaves-out")
def test_replay_after_http_500_checks_for_side_effects_first(harness: LedgerHarness) -> None:
    """Retries go by what the receiver wanted; a redrive goes by what it may have done before."""
    seq = harness.enqueue("a", policy=replace(POLICY, max_attempts=2, on_unknown=OnUnknown.CONFIRM)).seq
    harness.attempt(FAILED, seq)
    assert not harness.attempt(FAILED, seq).ambiguous
    (dead_letter,) = Operations(harness.ledger).dead_letters(DeadLetterFilter(ambiguous=True)).items
    assert (dead_letter.effect, dead_letter.cause) == ("in_doubt", "attempts_exhausted")
    view = start_replay(harness)
    assert harness.attempt(FAILED, seq).ambiguous, "so its confirm function is called first"
    assert_consistent(harness)
    harness.attempt(FAILED, seq)
    assert step_replay(harness, view).failed == 1
    assert_consistent(harness)


@pytest.mark.promise("effect-judged")
def test_requeue_clears_the_last_error_but_keeps_the_possible_side_effect_flag(harness: LedgerHarness) -> None:
    seq = harness.enqueue("k").seq
    harness.attempt(RAISED)
    harness.attempt(Outcome(OutcomeKind.DEFERRED, Category.THROTTLED))
    delivery = harness.ledger.read_sync(lambda tx: timeline.load_delivery(tx, seq))
    assert (delivery.last_category, delivery.last_error, delivery.effect) == ("throttled", None, "in_doubt")
    harness.attempt(UNSURE)
    assert harness.ledger.read_sync(lambda tx: timeline.load_delivery(tx, seq)).effect == "in_doubt"


@pytest.mark.slow
@pytest.mark.promise("job-dead-letter-told")
def test_dead_letters_are_logged_after_commit_up_to_a_limit_per_minute(
    harness: LedgerHarness, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dead_letter_log.DEAD_LETTER_LOGGER, "_since", -60.0)  # its minute is over
    monkeypatch.setattr(
        dead_letter_log.DEAD_LETTER_LOGGER, "_count", 0
    )  # and what is told here leaves the next tests theirs
    raised = harness.enqueue("raised")
    harness.kill([RAISED] * 3)
    refused = harness.enqueue("refused")
    harness.kill([REFUSED])
    aged = [harness.enqueue(f"aged {number}") for number in range(dead_letter_log.MAX_LINES_PER_MINUTE)]
    harness.pass_time(2 * HOUR)
    harness.reap()
    messages = [record.getMessage() for record in caplog.records if record.name == "redrive.dead"]
    names = [to_text("dlv", job.delivery_id) for job in (raised, refused, *aged)]
    assert re.search(f"{names[0]}.* job.*attempts_exhausted.*handler_error.*KeyError.*tenant acme", messages[0])
    assert re.search(f"{names[1]}.* job.*permanent.*http_4xx", messages[1])
    # Those whose age ended at the same moment have no order.
    assert re.search(f"({'|'.join(names[2:])}).* job.*age_exhausted", messages[2])
    (summary,) = messages[dead_letter_log.MAX_LINES_PER_MINUTE :]
    assert re.search(r"\b100 .*redrive dead count", summary)

    def failing_transaction(tx: Any, now: int) -> None:
        tx.after_commit.append(lambda: pytest.fail("it was not committed"))
        raise ValueError

    with pytest.raises(ValueError):
        harness.ledger.transact_sync(failing_transaction)


@pytest.mark.promise("effect-judged")
@pytest.mark.full_except("sqlite")
def test_count_of_possible_side_effects_includes_only_matching_waiting_deliveries(
    harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Asleep, in line and after a redrive; not what an operator holds, was refused or is new, nor another's."""

    def enqueue_and_attempt(key: str, outcome: Outcome, destination: str = "bank") -> int:
        seq = harness.enqueue(key, handler="webhook", destination=destination).seq
        harness.attempt(outcome, seq)
        return seq

    def count_in_doubt(kind: GateKind = GateKind.DESTINATION, name: str = "bank") -> Count | None:
        return Pausing(harness.ledger).in_doubt(Gate(kind, name))

    replayed = enqueue_and_attempt("again", UNSURE)
    while harness.state(replayed)["disposition"] == 0:
        harness.attempt(UNSURE, replayed)
    enqueue_and_attempt("asleep", UNSURE)
    held = enqueue_and_attempt("held", UNSURE)
    enqueue_and_attempt("raised", FAILED)
    enqueue_and_attempt("refused", TOO_EARLY)
    enqueue_and_attempt("theirs", UNSURE, "shop")
    harness.enqueue("new", handler="webhook", destination="bank")
    harness.redrive(replayed)
    harness.change(
        "INSERT INTO @destination (destination_id, tenant, name, url, enabled, settings, created_at, updated_at)"
        " VALUES ('bank', 'acme', 'bank', 'https://example.com', 1, '{}', 1, 1)"
    )
    assert count_in_doubt() == Count(4)
    assert count_in_doubt(GateKind.ALL, "") == Count(5)
    assert count_in_doubt(GateKind.TENANT, "acme") == Count(5)
    assert count_in_doubt(GateKind.TENANT, "zoe") == Count(0)
    assert count_in_doubt(GateKind.HANDLER, "webhook") == Count(5)
    assert count_in_doubt(GateKind.HANDLER, "job") == Count(0)
    assert count_in_doubt(GateKind.CREDENTIAL, "shared") == Count(0)
    assert count_in_doubt(GateKind.DESTINATION, "what handlers call so") is None
    harness.change("UPDATE @destination SET credential = 'shared'")
    assert count_in_doubt(GateKind.CREDENTIAL, "shared") == Count(4)
    with monkeypatch.context() as patch:
        patch.setattr("redrive.ledger.limits.credentials.MAX_DESTINATIONS", 0)
        assert count_in_doubt(GateKind.CREDENTIAL, "shared") == Count(0, more=True), "of very many, some are looked at"
    name = harness.ledger.read_sync(lambda tx: timeline.load_delivery(tx, held)).id
    Pausing(harness.ledger).hold(name, reason="asking", actor="ann")
    assert count_in_doubt() == Count(3)
    harness.hold("bank", hold=True)
    assert count_in_doubt() == Count(3), "of a disabled destination: it lets them go once it is enabled"
    monkeypatch.setattr(in_doubt, "MAX_EXAMINED", 3)
    assert count_in_doubt() == Count(3, more=True), "of more, those with the mark of a doubt, and after a 500"
    monkeypatch.setattr(in_doubt, "MAX_EXAMINED", 2)
    assert count_in_doubt() == Count(2, more=True)


def test_reaped_attempts_are_logged_with_their_tenant_budget_and_next_step(harness, caplog):
    job = harness.enqueue("lost")
    harness.reserve()
    harness.pass_time(MINUTE)
    log_reaped(harness.reap().attempts)
    assert re.search(f"{to_text('dlv', job.delivery_id)}: job .*acme.* 1 of 3, retry in .*worker", caplog.text)
