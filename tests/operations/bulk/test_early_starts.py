"""Cancellations and recoveries must not start work that is waiting for its turn or its time."""

import pytest
from tests.support.reads_support import BUSY, LEDGERS, ledger_location
from tests.support.replay_rig import replay_rig

from redrive import JobSpec
from redrive.domain.units import MINUTE, SECOND


@pytest.fixture(params=LEDGERS)
def rig(request, tmp_path, monkeypatch):
    for module in ("cancel.many", "bulk.candidates"):
        monkeypatch.setattr(f"redrive.operations.{module}.BATCH_SIZE", 2)
    monkeypatch.setattr("redrive.operations.bulk.candidates._SEARCH_SIZE", 4)
    monkeypatch.setattr("redrive.ledger.lifecycle.batches._CANCEL_CHUNK", 2)
    with replay_rig(ledger_location(request, tmp_path)) as rig:
        yield rig


def run_between_transactions(rig, monkeypatch):
    """Run the claimable jobs after each of the application's transactions. Return the list of their payloads."""
    payloads, transact = [], rig.app.ledger.transact_sync

    def transact_and_run(*args, **kwargs):
        result = transact(*args, **kwargs)
        payloads.extend(rig.run())
        return result

    monkeypatch.setattr(rig.app.ledger, "transact_sync", transact_and_run)
    return payloads


@pytest.mark.parametrize("by", ["filter", "ids", "batch"])
def test_cancellation_in_several_transactions_starts_no_blocked_delivery(rig, monkeypatch, by):
    specs = [
        JobSpec("job", [step, order], sequence=f"order:{order}", delay="1h" if step == "pay" else None)
        for step in ("pay", "pack", "ship")
        for order in range(3)
    ]
    batch = rig.app.batch([*specs, JobSpec("job", "unordered", delay="1h")])
    ids = [member.delivery for member in batch.members()]
    started = run_between_transactions(rig, monkeypatch)
    if by == "batch":
        batch.cancel(reason="fraud")
    elif by == "ids":
        rig.app.cancel(ids, reason="fraud")
    else:
        rig.app.cancel(handler="job", reason="fraud")
    assert started == []
    assert {rig.app.show(delivery_id).disposition for delivery_id in ids} == {"cancelled"}


def test_correction_is_cancelled_after_the_older_deliveries_that_follow_it(rig, monkeypatch):
    (head,) = rig.dead(["pay"], sequence="order", on_dead="block")
    for step in range(4):
        rig.enqueue(step, sequence="order")
    rig.app.pause(rig.app.correct(head, "corrected", reason="typo", allow_in_doubt=True).id, reason="review")
    started = run_between_transactions(rig, monkeypatch)
    assert rig.app.cancel(handler="job", reason="fraud").cancelled == 5
    assert started == []


@pytest.mark.parametrize("payload", ["first", "changed"])
@pytest.mark.parametrize(("delay", "skipped"), [("5m", {"scheduled": 1}), (None, {})])
def test_retry_keeps_the_time_to_which_a_failed_job_was_rescheduled(rig, payload, delay, skipped):
    rig.enqueue("first", key="timer", if_pending="reschedule")
    assert rig.run(BUSY) == ["first"]
    replacement = rig.enqueue(payload, key="timer", if_pending="reschedule", delay=delay)
    assert rig.app.retry([replacement], reason="fixed", rate="100/s").skipped == skipped
    rig.harness.pass_time(SECOND // 100)
    assert rig.run() == ([] if delay else [payload])
    rig.harness.pass_time(5 * MINUTE)
    assert rig.run() == ([payload] if delay else [])
