"""A worker that is stopped for longer than its lease, while another one finishes its work, and then goes on."""

import signal
import time
from typing import Any

import pytest
from tests.support.waiting import until
from tests.worker.crash.conftest import POSTGRES_IN_FULL, MakeRig, on_both_backends
from tests.worker.crash.rig import Process, Rig

pytestmark = [pytest.mark.alone, pytest.mark.critical]

BEFORE = [("execute.before",), ("connect.before",), ("send.before",)]
AFTER = [("receive.head",), ("send.after",), ("execute.after",)]


def _start_suspended_worker(make_rig: MakeRig, failpoint: str | None = None, **fields: Any) -> tuple[Rig, Process]:
    """A worker that has stopped (at a failpoint, or in its handler) with one lease, and without the write lock."""
    for _ in range(5):
        rig = make_rig(slots=1, **fields)
        rig.produce()
        worker = rig.start("work", None if failpoint is None else f"{failpoint}:1:stop")
        worker.until_stopped()
        if rig.unlocked():
            return rig, worker
        worker.end()
    raise AssertionError("it stopped in a transaction every time")


def _finish_then_resume(rig: Rig, stopped: Process) -> None:
    """Another worker does everything; then the stopped one is let go, and ends by itself."""
    rig.finish()
    assert {row["disposition"] for row in rig.deliveries()} == {"delivered"}
    stopped.signal(signal.SIGCONT)
    assert stopped.wait() == 0, rig.stderr_tails()


def _evidence(rig: Rig) -> list[tuple[str, int]]:
    return [(row["kind"], row["fence"]) for row in rig.rows("SELECT kind, fence FROM transition ORDER BY transition")]


@pytest.mark.promise("stopped-worker-sends-nothing", "postgres-chaos")
@pytest.mark.parametrize(
    ("ledger_factory", "failpoint"), on_both_backends(BEFORE, BEFORE[-1:]), indirect=["ledger_factory"]
)
@pytest.mark.slow
@pytest.mark.full_except("postgres-send.before")
def test_worker_suspended_before_sending_sends_nothing_after_losing_its_lease(
    make_rig: MakeRig, failpoint: str
) -> None:
    rig, worker = _start_suspended_worker(make_rig, failpoint, events={"ok": 1}, jobs={})
    _finish_then_resume(rig, worker)
    assert [request["attempt"] for request in rig.requests()] == ["0.2"]
    assert _evidence(rig) == []
    report = rig.assert_consistent()
    assert report.counts["duplicates_explained"] == 0


@pytest.mark.slow
@pytest.mark.promise("duplicates-bounded", "late-old-fence", "contract-on-postgresql")
@pytest.mark.parametrize(
    ("ledger_factory", "failpoint"), on_both_backends(AFTER, AFTER[:1]), indirect=["ledger_factory"]
)
@pytest.mark.full_except("sqlite-send.after")
def test_success_reported_after_the_lease_was_lost_is_recorded_in_the_delivery_history(
    make_rig: MakeRig, failpoint: str
) -> None:
    rig, worker = _start_suspended_worker(make_rig, failpoint, events={"ok": 1}, jobs={})
    _finish_then_resume(rig, worker)
    assert [request["attempt"] for request in rig.requests()] == ["0.1", "0.2"]
    assert _evidence(rig) == [("evidence_delivered", 1)]
    (row,) = rig.deliveries()
    assert [(attempt["number"], attempt["outcome"]) for attempt in rig.attempts(row["seq"])] == [
        (1, "unknown"),
        (2, "delivered"),
    ]
    report = rig.assert_consistent()
    assert report.counts["duplicates_explained"] == 1


@pytest.mark.promise("stopped-worker-sends-nothing")
@pytest.mark.parametrize("ledger_factory", POSTGRES_IN_FULL, indirect=True)
@pytest.mark.full
def test_handler_is_not_started_after_its_worker_lost_the_lease(make_rig: MakeRig) -> None:
    rig, worker = _start_suspended_worker(make_rig, "execute.before", events={}, jobs={"sync": 1})
    _finish_then_resume(rig, worker)
    assert [attempt for _, attempt in rig.starts()] == ["0.2"]
    rig.assert_consistent()


@pytest.mark.promise("stopped-worker-sends-nothing")
@pytest.mark.parametrize("ledger_factory", POSTGRES_IN_FULL, indirect=True)
@pytest.mark.full
def test_job_waiting_for_a_thread_is_not_started_after_its_worker_lost_the_lease(make_rig: MakeRig) -> None:
    rig = make_rig(events={}, jobs={"blocking": 2}, threads=1)
    rig.produce()
    worker = rig.start("work")
    until(
        lambda: bool(rig.starts()) and all(row["fence"] == 1 for row in rig.deliveries()), description="both are leased"
    )
    worker.signal(signal.SIGSTOP)
    worker.until_stopped()
    while not rig.unlocked():
        worker.signal(signal.SIGCONT)
        until(lambda: not worker.stopped, description="it goes on")
        worker.signal(signal.SIGSTOP)
        worker.until_stopped()
    (rig.folder / "release").touch()
    first = rig.starts()[0][0]
    _finish_then_resume(rig, worker)
    calls = rig.starts()
    assert [attempt for delivery, attempt in calls if delivery == first] == ["0.1", "0.2"]
    assert [attempt for delivery, attempt in calls if delivery != first] == ["0.2"]
    rig.assert_consistent()


@pytest.mark.promise("late-old-fence")
@pytest.mark.parametrize("ledger_factory", POSTGRES_IN_FULL, indirect=True)
@pytest.mark.full
def test_handler_suspended_past_its_lease_is_retried_and_its_late_success_is_recorded(make_rig: MakeRig) -> None:
    rig, worker = _start_suspended_worker(make_rig, events={}, jobs={"stopping": 1})
    _finish_then_resume(rig, worker)
    assert [attempt for _, attempt in rig.starts()] == ["0.1", "0.2"]
    assert _evidence(rig) == [("evidence_delivered", 1)]
    rig.assert_consistent()


@pytest.mark.slow
@pytest.mark.promise("late-delivered-waiting")
def test_ledger_stays_consistent_when_a_worker_succeeds_after_its_lease_expired(make_rig: MakeRig) -> None:
    """Stopped past its lease with nobody to reap it: it closes its own attempt, and nothing is sent again."""
    rig, worker = _start_suspended_worker(make_rig, "send.after", events={"ok": 1}, jobs={})
    (row,) = rig.deliveries()
    until(lambda: bool(row["leased_until"] < time.time_ns() // 1000), description="the lease runs out")
    assert row["disposition"] == "leased"
    worker.signal(signal.SIGCONT)
    assert worker.wait() == 0, rig.stderr_tails()
    rig.finish()
    (row,) = rig.deliveries()
    assert row["disposition"] == "delivered"
    # Its own reaper and its own outcome race: either the close is late and valid, or the reaper was first.
    sent_attempts = [request["attempt"] for request in rig.requests()]
    outcomes = [attempt["outcome"] for attempt in rig.attempts(row["seq"])]
    assert (sent_attempts, outcomes) in (
        (["0.1"], ["delivered"]),
        (["0.1"], ["unknown"]),
        (["0.1", "0.2"], ["unknown", "delivered"]),
    )
    rig.assert_consistent()
