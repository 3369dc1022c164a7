"""Rescheduling, bulk retries and bulk cancellation. Every test ends with a consistent ledger."""

import random
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from threading import Event
from typing import Any

import pytest
from tests.support.ledger_verbs import LedgerVerbs
from tests.support.policies import full_policy
from tests.support.reads_support import (
    BUSY,
    LEDGERS,
    OK,
    OWN_FAULT,
    POLICY,
    REFUSED,
    LedgerHarness,
    ledger_location,
    opened,
)
from tests.support.waiting import DEADLINE_S

from redrive.domain.actor import Actor, Role
from redrive.domain.delivery import Disposition
from redrive.domain.identity import to_text
from redrive.domain.limits import Breaker, Gate, GateKind
from redrive.domain.outcome import Outcome
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.errors import Conflict, Forbidden, InvalidInput, NotFound
from redrive.ledger.integrity.verify import verify
from redrive.ledger.lifecycle.reschedule import reschedule
from redrive.ledger.limits import limit_scopes
from redrive.ledger.statements import sql
from redrive.operations.bulk import candidates
from redrive.operations.deliveries.service import Operations
from redrive.operations.limits.service import Limits
from redrive.operations.pause.pausing import Pausing

SLOW = full_policy(POLICY, base=HOUR, cap=HOUR, max_age=DAY, max_attempts=2)
JOBS: dict[str, Any] = {"handler": "job"}
ONLY_POSTGRES = pytest.mark.parametrize("harness", LEDGERS[1:], indirect=True)


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[LedgerHarness]:
    monkeypatch.setattr(candidates, "BATCH_SIZE", 2)
    monkeypatch.setattr(candidates, "_SEARCH_SIZE", 4)
    with opened(ledger_location(request, tmp_path)) as instance:
        yield instance
        assert verify(instance.ledger).problems == ()


def failed_delivery(harness: LedgerHarness, key: str, outcome: Outcome = BUSY, **fields: Any) -> str:
    """Create a delivery whose last attempt is an hour away, and return its ID."""
    enqueued = harness.enqueue(key, policy=SLOW, **fields)
    harness.attempt(outcome, enqueued.seq)
    return to_text("dlv", enqueued.delivery_id)


def move(harness: LedgerHarness, seq: int, at: int) -> None:
    harness.ledger.transact_sync(lambda tx, now: reschedule(tx, now, {seq: at}, actor="ann", reason=None))


@pytest.mark.slow
@pytest.mark.promise("retry-now")
def test_bulk_retry_is_rate_limited_oldest_first_and_adds_no_extra_attempt(harness: LedgerHarness) -> None:
    ids = [failed_delivery(harness, key) for key in "abcde"]
    bulk, operations, start = LedgerVerbs(harness.ledger), Operations(harness.ledger), harness.now
    preview = bulk.preview_retry(**JOBS, rate="1/s")
    assert (preview.count, preview.last_attempt, preview.last_due_at) == (5, 5, start + 4 * SECOND)
    assert harness.reserve() == []
    result = bulk.retry(**JOBS, rate="1/s", reason="fixed", actor="ann")
    assert result == replace(preview, ambiguous=None, ambiguities={}, applied=None)
    assert bulk.retry(**JOBS, rate="1/s", reason="again").count == 0
    assert verify(harness.ledger).problems == ()
    for delivery_id in ids:
        (lease,) = harness.reserve(5)
        assert (to_text("dlv", lease.delivery_id), lease.attempt) == (delivery_id, 2)
        harness.end(lease, BUSY)
        harness.pass_time(SECOND)
    assert len(operations.dead_letters().items) == 5
    (entry,) = (entry for entry in operations.timeline(ids[0]) if entry.kind == "rescheduled")
    assert (entry.facts["actor"], entry.facts["reason"]) == ("ann", "fixed")
    assert set(harness.ask("SELECT actor, action, reason FROM @audit")) == {("ann", "deliveries.retried", "fixed")}


@pytest.mark.slow
@pytest.mark.promise("retry-now")
def test_bulk_retry_skips_throttled_held_paused_scheduled_and_dead_deliveries(harness: LedgerHarness) -> None:
    bulk, pausing = LedgerVerbs(harness.ledger), Pausing(harness.ledger)
    dead = failed_delivery(harness, "dead", REFUSED)
    delayed = failed_delivery(harness, "delayed", replace(BUSY, retry_after_us=MINUTE), destination="slow")
    pausing.hold(failed_delivery(harness, "held"), reason="checking")
    failed_delivery(harness, "paused", tenant="zoe")
    failed_delivery(harness, "blocked", destination="crm")
    harness.enqueue("scheduled", delay_us=HOUR)
    pausing.pause(Gate(GateKind.TENANT, "zoe"), reason="maintenance")
    crm = Gate(GateKind.DESTINATION, "crm")
    harness.ledger.transact_sync(lambda tx, now: limit_scopes.block(tx, now, crm, now + HOUR, "429"))
    result = bulk.retry(**JOBS, reason="fixed")
    assert (result.count, result.skipped) == (0, {"retry_after": 2, "held": 1, "paused": 1, "scheduled": 1})
    harness.pass_time(MINUTE)
    result = bulk.retry([dead, delayed, delayed], reason="fixed")
    assert (result.sample, result.skipped) == ((delayed,), {"dead": 1})


@pytest.mark.django
def test_bulk_retry_skips_the_jobs_of_a_paused_django_queue(harness: LedgerHarness) -> None:
    failed_delivery(harness, "mail")
    harness.change("INSERT INTO @job_options (seq, pool, options) SELECT seq, 'django.emails', '{}' FROM @delivery")
    Pausing(harness.ledger).pause(Gate(GateKind.HANDLER, "django.emails"), reason="maintenance")
    result = LedgerVerbs(harness.ledger).retry(**JOBS, reason="fixed")
    assert (result.count, result.skipped) == (0, {"paused": 1})
    harness.change("DELETE FROM @job_options")


@pytest.mark.promise("retry-now")
def test_concurrency_limit_applies_to_bulk_retried_deliveries(harness: LedgerHarness) -> None:
    ids = [failed_delivery(harness, key) for key in "abc"]
    Limits(harness.ledger, {}).set(Gate(GateKind.DESTINATION, "job"), concurrency=2)
    assert LedgerVerbs(harness.ledger).retry(ids, reason="fixed").count == 3
    harness.pass_time(SECOND)
    assert len(harness.reserve(5)) == 2


def test_bulk_retry_sends_one_probe_through_an_open_circuit_breaker(harness: LedgerHarness) -> None:
    for key in "abc":
        harness.enqueue(key)
    breaker = ("job", int(Breaker.OPEN), harness.now, harness.now + 10 * MINUTE, 6)
    harness.ledger.transact_sync(lambda tx, now: tx.rows(sql("breaker_set"), breaker))
    bulk = LedgerVerbs(harness.ledger)
    assert bulk.preview_retry(**JOBS).breakers == ("job",)
    assert not bulk.retry(
        **JOBS, reason="fixed", actor=Actor("ann", Role.OPERATOR, tenants=frozenset({"acme"}))
    ).breakers
    assert harness.reserve(5) == []
    assert bulk.retry(**JOBS, reason="fixed").skipped == {"due": 3}
    assert len(harness.reserve(5)) == 1


@pytest.mark.slow
@pytest.mark.parametrize("action", ["retry", "cancel"])
def test_bulk_actions_enforce_roles_and_tenants_and_reject_bad_selections(harness: LedgerHarness, action: str) -> None:
    own_id, other_id = failed_delivery(harness, "a"), failed_delivery(harness, "b", tenant="zoe")
    act, ann = getattr(LedgerVerbs(harness.ledger), action), Actor("ann", Role.OPERATOR, tenants=frozenset({"acme"}))
    for error, selection, actor in (
        (Forbidden, JOBS, Actor("vic", Role.VIEWER)),
        (Forbidden, {"tenant": "zoe"}, ann),
        (NotFound, {"deliveries": [own_id, other_id]}, ann),
        (NotFound, {"deliveries": [own_id]}, Actor("eve", Role.OPERATOR, event_types=frozenset({"order.*"}))),
        (NotFound, {"destination": "typo"}, "admin"),
        (InvalidInput, {"deliveries": []}, ann),
        (InvalidInput, {}, ann),
        (InvalidInput, {"due": True}, ann),
        (InvalidInput, {**JOBS, "tenant": None}, ann),
        (InvalidInput, {**JOBS, "state": []}, ann),
        (InvalidInput, {"destination": ""}, ann),
        (InvalidInput, {"state": [Disposition.DEAD]}, ann),
    ):
        with pytest.raises(error):
            act(**selection, reason="fixed", actor=actor)
    with pytest.raises(Forbidden):
        LedgerVerbs(harness.ledger).retry(**JOBS, reason="fixed", rate="11/s", actor=ann)
    result = act(**JOBS, reason="fixed", actor=ann)
    summary = result.summary if action == "cancel" else result
    assert (summary.sample, summary.skipped) == ((own_id,), {})


@pytest.mark.slow
def test_bulk_cancel_affects_only_the_previewed_deliveries(harness: LedgerHarness) -> None:
    bulk, failing = LedgerVerbs(harness.ledger), {"category": "http_5xx"}
    failed_delivery(harness, "a")
    harness.enqueue("b", policy=SLOW)
    outdated = bulk.preview_cancellation(**failing)
    harness.attempt(BUSY)
    with pytest.raises(Conflict):
        bulk.cancel(**failing, reason="unwanted", seen=outdated)
    harness.enqueue("running")
    (lease,) = harness.reserve()
    preview = bulk.preview_cancellation(**JOBS)
    harness.pass_time(1)
    harness.enqueue("later")
    result = bulk.cancel(**JOBS, reason="unwanted", seen=preview)
    assert (result.cancelled, result.running) == (2, 1)
    harness.end(lease, BUSY)
    states = {delivery.key: delivery.disposition for delivery in Operations(harness.ledger).search().items}
    assert states == {"a": "cancelled", "b": "cancelled", "running": "cancelled", "later": "waiting"}


@pytest.mark.slow
@pytest.mark.critical
@ONLY_POSTGRES
def test_bulk_cancel_handles_a_locked_delivery_after_the_rest_of_its_batch(harness: LedgerHarness) -> None:
    first, second = harness.enqueue("a"), harness.enqueue("b")
    committed = Event()
    unsubscribe = harness.ledger.subscribe(committed.set)
    with ThreadPoolExecutor(1) as pool:

        def lock(tx: Any, now: int) -> Any:
            tx.rows(sql("standing"), (first.seq,))
            result = pool.submit(LedgerVerbs(harness.ledger).cancel, **JOBS, reason="unwanted")
            while harness.state(second.seq)["disposition"] != Disposition.CANCELLED:
                assert committed.wait(DEADLINE_S)
                committed.clear()
            return result

        assert harness.ledger.transact_sync(lock).result().cancelled == 2
    unsubscribe()


@pytest.mark.slow
def test_integrity_check_accepts_deliveries_rescheduled_earlier_or_later(harness: LedgerHarness) -> None:
    rng = random.Random(1)
    seq = harness.enqueue("a", policy=full_policy(SLOW, max_attempts=50, max_age=7 * DAY), delay_us=DAY).seq
    move(harness, seq, harness.now)
    for outcome in [*rng.choices([BUSY, OWN_FAULT], k=14), OK]:
        for _ in range(rng.randrange(3)):
            move(harness, seq, harness.now + rng.choice([0, 2 * HOUR]))
        assert verify(harness.ledger).problems == ()
        harness.now = harness.state(seq)["available_at"]
        (lease,) = harness.reserve()
        assert verify(harness.ledger).problems == ()
        harness.end(lease, outcome)


def test_integrity_check_reports_a_due_time_that_differs_from_the_one_in_the_delivery_history(
    harness: LedgerHarness,
) -> None:
    seq = harness.enqueue("a", delay_us=HOUR).seq
    move(harness, seq, harness.now)
    harness.change("UPDATE @delivery_state SET available_at = ?", harness.now + HOUR)
    assert [problem.rule for problem in verify(harness.ledger).problems] == ["available"]
    move(harness, seq, harness.now)


@ONLY_POSTGRES
def test_postgres_rejects_moving_a_due_time_earlier_without_recording_it_in_the_delivery_history(
    harness: LedgerHarness,
) -> None:
    move(harness, harness.enqueue("a", delay_us=HOUR).seq, harness.now + MINUTE)
    with pytest.raises(Exception, match="illegal change"):
        harness.change("UPDATE @delivery_state SET available_at = ?", harness.now)


def test_bulk_cancel_preview_warns_if_an_attempt_succeeded_after_its_lease_expired(harness: LedgerHarness) -> None:
    harness.enqueue("a", policy=replace(SLOW, max_attempts=3))
    (lost,) = harness.reserve()
    harness.pass_time(HOUR)
    harness.reap()
    harness.attempt(BUSY)
    harness.end(lost, OK)
    preview = LedgerVerbs(harness.ledger).preview_cancellation(**JOBS).summary
    assert (preview.applied, preview.ambiguous, any(preview.warnings())) == (1, 0, True)
