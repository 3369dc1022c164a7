"""Rescheduling, bulk retries and bulk cancellation. Every test ends with a consistent ledger."""

from __future__ import annotations

import random
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from threading import Event
from typing import Any

import pytest
from tests.contract.reads_support import BUSY, LEDGERS, OK, OWN_FAULT, POLICY, REFUSED, Desk, opened, place

from redrive.domain.actor import Actor, Role
from redrive.domain.delivery import Disposition
from redrive.domain.gates import Breaker, Gate, GateKind
from redrive.domain.identity import to_text
from redrive.domain.outcome import Outcome
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.errors import Conflict, Forbidden, InvalidInput, NotFound
from redrive.ledger.integrity.verify import verify
from redrive.ledger.lifecycle.reschedule import reschedule
from redrive.ledger.limits import gates
from redrive.ledger.queries.filters import DeliveryFilter
from redrive.ledger.statements import sql
from redrive.operations.limits import Limits
from redrive.operations.operator_api import Operations
from redrive.recovery import bulk_selection
from redrive.recovery.bulk import Bulk

SLOW = replace(POLICY, base=HOUR, cap=HOUR, max_age=DAY, max_attempts=2)
JOBS = DeliveryFilter(handler="job")
ONLY_POSTGRES = pytest.mark.parametrize("desk", LEDGERS[1:], indirect=True)


@pytest.fixture(params=LEDGERS)
def desk(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Desk]:
    monkeypatch.setattr(bulk_selection, "BATCH_SIZE", 2)
    monkeypatch.setattr(bulk_selection, "_SEARCH_SIZE", 4)
    with opened(place(request, tmp_path)) as made:
        yield made
        assert verify(made.ledger).problems == ()


def failed(desk: Desk, key: str, outcome: Outcome = BUSY, **fields: Any) -> str:
    """Create a delivery whose last attempt is an hour away, and return its ID."""
    made = desk.enqueue(key, policy=SLOW, **fields)
    desk.attempt(outcome, made.seq)
    return to_text("dlv", made.delivery_id)


def move(desk: Desk, seq: int, at: int) -> None:
    desk.ledger.transact_sync(lambda tx, now: reschedule(tx, now, {seq: at}, actor="ann", reason=None))


@pytest.mark.promise("retry-now")
def test_retry_is_paced_oldest_first_and_grants_no_attempt(desk: Desk) -> None:
    ids = [failed(desk, key) for key in "abcde"]
    bulk, operations, start = Bulk(desk.ledger), Operations(desk.ledger), desk.now
    preview = bulk.preview_retry(JOBS, rate="1/s")
    assert (preview.count, preview.last_attempt, preview.last_due_at) == (5, 5, start + 4 * SECOND)
    assert desk.reserve() == []
    result = bulk.retry(JOBS, rate="1/s", reason="fixed", actor="ann")
    assert result == replace(preview, ambiguous=None, ambiguities={}, applied=None)
    assert bulk.retry(JOBS, rate="1/s", reason="again").count == 0
    assert verify(desk.ledger).problems == ()
    for one in ids:
        (lease,) = desk.reserve(5)
        assert (to_text("dlv", lease.delivery_id), lease.attempt) == (one, 2)
        desk.end(lease, BUSY)
        desk.pass_time(SECOND)
    assert len(operations.dead_letters().items) == 5
    (entry,) = (entry for entry in operations.timeline(ids[0]) if entry.kind == "rescheduled")
    assert (entry.facts["actor"], entry.facts["reason"]) == ("ann", "fixed")
    assert set(desk.ask("SELECT actor, action, reason FROM @audit")) == {("ann", "deliveries.retried", "fixed")}


@pytest.mark.promise("retry-now")
def test_retry_skips_deliveries_that_must_wait(desk: Desk) -> None:
    bulk, pausing = Bulk(desk.ledger), Operations(desk.ledger).pausing
    dead = failed(desk, "dead", REFUSED)
    delayed = failed(desk, "delayed", replace(BUSY, retry_after_us=MINUTE), destination="slow")
    pausing.hold(failed(desk, "held"), reason="checking")
    failed(desk, "paused", tenant="zoe")
    failed(desk, "blocked", destination="crm")
    desk.enqueue("scheduled", delay_us=HOUR)
    pausing.pause(Gate(GateKind.TENANT, "zoe"), reason="maintenance")
    crm = Gate(GateKind.DESTINATION, "crm")
    desk.ledger.transact_sync(lambda tx, now: gates.block(tx, now, crm, now + HOUR, "429"))
    result = bulk.retry(JOBS, reason="fixed")
    assert (result.count, result.skipped) == (0, {"retry_after": 2, "held": 1, "paused": 1, "scheduled": 1})
    desk.pass_time(MINUTE)
    result = bulk.retry([dead, delayed, delayed], reason="fixed")
    assert (result.sample, result.skipped) == ((delayed,), {"dead": 1})


@pytest.mark.promise("retry-now")
def test_limits_apply_to_retried_deliveries(desk: Desk) -> None:
    ids = [failed(desk, key) for key in "abc"]
    Limits(desk.ledger, {}).set(Gate(GateKind.DESTINATION, "job"), concurrency=2)
    assert Bulk(desk.ledger).retry(ids, reason="fixed").count == 3
    desk.pass_time(SECOND)
    assert len(desk.reserve(5)) == 2


def test_retry_sends_one_trial_through_an_open_breaker(desk: Desk) -> None:
    for key in "abc":
        desk.enqueue(key)
    breaker = ("job", int(Breaker.OPEN), desk.now, desk.now + 10 * MINUTE, 6)
    desk.ledger.transact_sync(lambda tx, now: tx.rows(sql("breaker_set"), breaker))
    bulk = Bulk(desk.ledger)
    assert bulk.preview_retry(JOBS).breakers == ("job",)
    assert not bulk.retry(JOBS, reason="fixed", actor=Actor("ann", Role.OPERATOR, tenants=frozenset({"acme"}))).breakers
    assert desk.reserve(5) == []
    assert bulk.retry(JOBS, reason="fixed").skipped == {"due": 3}
    assert len(desk.reserve(5)) == 1


@pytest.mark.parametrize("action", ["retry", "cancel"])
def test_roles_tenants_and_bad_selections(desk: Desk, action: str) -> None:
    own, other = failed(desk, "a"), failed(desk, "b", tenant="zoe")
    act, ann = getattr(Bulk(desk.ledger), action), Actor("ann", Role.OPERATOR, tenants=frozenset({"acme"}))
    for error, selection, actor in (
        (Forbidden, JOBS, Actor("vic", Role.VIEWER)),
        (Forbidden, DeliveryFilter(tenant="zoe"), ann),
        (NotFound, [own, other], ann),
        (NotFound, [own], Actor("eve", Role.OPERATOR, event_types=frozenset({"order.*"}))),
        (NotFound, DeliveryFilter(destination="typo"), "admin"),
        (InvalidInput, [], ann),
        (InvalidInput, DeliveryFilter(), ann),
        (InvalidInput, DeliveryFilter(destination=""), ann),
        (InvalidInput, DeliveryFilter(dispositions=[Disposition.DEAD]), ann),
    ):
        with pytest.raises(error):
            act(selection, reason="fixed", actor=actor)
    with pytest.raises(Forbidden):
        Bulk(desk.ledger).retry(JOBS, reason="fixed", rate="11/s", actor=ann)
    result = act(JOBS, reason="fixed", actor=ann)
    assert (result.sample, result.skipped) == ((own,), {})


def test_cancel_is_limited_to_the_preview(desk: Desk) -> None:
    bulk, failing = Bulk(desk.ledger), DeliveryFilter(category="http_5xx")
    failed(desk, "a")
    desk.enqueue("b", policy=SLOW)
    outdated = bulk.preview_cancel(failing)
    desk.attempt(BUSY)
    with pytest.raises(Conflict):
        bulk.cancel(failing, reason="unwanted", seen=outdated)
    desk.enqueue("running")
    (lease,) = desk.reserve()
    preview = bulk.preview_cancel(JOBS)
    desk.pass_time(1)
    desk.enqueue("later")
    result = bulk.cancel(JOBS, reason="unwanted", seen=preview)
    assert (result.count, result.running) == (3, 1)
    desk.end(lease, BUSY)
    states = {one.key: one.disposition for one in Operations(desk.ledger).search().items}
    assert states == {"a": "cancelled", "b": "cancelled", "running": "cancelled", "later": "waiting"}


@ONLY_POSTGRES
def test_a_locked_delivery_is_changed_after_the_rest_of_its_batch(desk: Desk) -> None:
    first, second = desk.enqueue("a"), desk.enqueue("b")
    committed = Event()
    unsubscribe = desk.ledger.subscribe(committed.set)
    with ThreadPoolExecutor(1) as pool:

        def lock(tx: Any, now: int) -> Any:
            tx.rows(sql("standing"), (first.seq,))
            result = pool.submit(Bulk(desk.ledger).cancel, JOBS, reason="unwanted")
            while desk.state(second.seq)["disposition"] != Disposition.CANCELLED:
                assert committed.wait(30)
                committed.clear()
            return result

        assert desk.ledger.transact_sync(lock).result().count == 2
    unsubscribe()


def test_verify_accepts_moves_in_both_directions(desk: Desk) -> None:
    rng = random.Random(1)
    seq = desk.enqueue("a", policy=replace(SLOW, max_attempts=50, max_age=7 * DAY), delay_us=DAY).seq
    move(desk, seq, desk.now)
    for outcome in [*rng.choices([BUSY, OWN_FAULT], k=14), OK]:
        for _ in range(rng.randrange(3)):
            move(desk, seq, desk.now + rng.choice([0, 2 * HOUR]))
        assert verify(desk.ledger).problems == ()
        desk.now = desk.state(seq)["available_at"]
        (lease,) = desk.reserve()
        assert verify(desk.ledger).problems == ()
        desk.end(lease, outcome)


def test_verify_reports_a_due_time_that_differs_from_the_recorded_move(desk: Desk) -> None:
    seq = desk.enqueue("a", delay_us=HOUR).seq
    move(desk, seq, desk.now)
    desk.change("UPDATE @delivery_state SET available_at = ?", desk.now + HOUR)
    assert [problem.rule for problem in verify(desk.ledger).problems] == ["available"]
    move(desk, seq, desk.now)


@ONLY_POSTGRES
def test_postgres_rejects_an_unrecorded_earlier_time(desk: Desk) -> None:
    move(desk, desk.enqueue("a", delay_us=HOUR).seq, desk.now + MINUTE)
    with pytest.raises(Exception, match="illegal change"):
        desk.change("UPDATE @delivery_state SET available_at = ?", desk.now)


def test_preview_warns_about_a_success_that_was_reported_late(desk: Desk) -> None:
    desk.enqueue("a", policy=replace(SLOW, max_attempts=3))
    (lost,) = desk.reserve()
    desk.pass_time(HOUR)
    desk.reap()
    desk.attempt(BUSY)
    desk.end(lost, OK)
    preview = Bulk(desk.ledger).preview_cancel(JOBS)
    assert (preview.applied, preview.ambiguous, any(preview.warnings())) == (1, 0, True)
