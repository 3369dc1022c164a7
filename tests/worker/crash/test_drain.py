"""SIGTERM: what runs may finish, what has not begun goes back uncharged, and a second SIGINT ends it at once."""

import signal
import time

import pytest
from tests.support.waiting import until
from tests.worker.crash.conftest import POSTGRES_IN_FULL, MakeRig
from tests.worker.crash.rig import Process, Rig

pytestmark = pytest.mark.critical

JOBS, THREADS = 6, 2


def _start_draining_worker(rig: Rig, signum: signal.Signals = signal.SIGTERM) -> Process:
    """A worker with two jobs running and four waiting for a thread, which has been told to stop."""
    rig.produce()
    worker = rig.start("serve")
    until(
        lambda: len(rig.starts()) == THREADS and len(_deliveries_in(rig, "leased")) == JOBS,
        description="all are leased, two run",
    )
    worker.signal(signum)
    until(lambda: len(_deliveries_in(rig, "waiting")) == JOBS - THREADS, description="what has not begun is given back")
    return worker


def _deliveries_in(rig: Rig, disposition: str) -> list[dict[str, object]]:
    return [row for row in rig.deliveries() if row["disposition"] == disposition]


@pytest.mark.slow
@pytest.mark.promise("worker-drain")
@pytest.mark.full_except("postgres")
def test_sigterm_finishes_running_jobs_and_requeues_the_rest_without_an_attempt(make_rig: MakeRig) -> None:
    rig = make_rig(events={}, jobs={"blocking": JOBS}, threads=THREADS, slots=JOBS, drain=60.0, lease=30.0)
    worker = _start_draining_worker(rig)
    requeued = _deliveries_in(rig, "waiting")
    assert [(row["attempt"], row["fence"]) for row in requeued] == [(0, 1)] * (JOBS - THREADS)
    assert worker.running
    (rig.folder / "release").touch()
    assert worker.wait() == 0, rig.stderr_tails()
    assert len(_deliveries_in(rig, "delivered")) == THREADS
    assert len(_deliveries_in(rig, "waiting")) == JOBS - THREADS
    rig.finish()
    # Each was called once: the reservation that was given back is no attempt.
    assert sorted(attempt for _, attempt in rig.starts()) == ["0.1"] * JOBS
    kinds = rig.rows("SELECT kind, category FROM transition")
    assert kinds == [{"kind": "interrupted", "category": "shutdown"}] * (JOBS - THREADS)
    report = rig.assert_consistent()
    assert (report.counts["attempts"], report.counts["unknown"]) == (JOBS, 0)


@pytest.mark.promise("worker-second-signal", "verify-after-kill")
@pytest.mark.parametrize("ledger_factory", POSTGRES_IN_FULL, indirect=True)
@pytest.mark.full
@pytest.mark.alone
def test_second_sigint_stops_the_worker_without_waiting_for_running_jobs(make_rig: MakeRig) -> None:
    rig = make_rig(events={}, jobs={"blocking": JOBS}, threads=THREADS, slots=JOBS, drain=60.0)
    worker = _start_draining_worker(rig, signal.SIGINT)
    started_at = time.monotonic()
    worker.signal(signal.SIGINT)
    assert worker.wait(10) == 130
    assert time.monotonic() - started_at < 5
    running = _deliveries_in(rig, "leased")
    assert len(running) == THREADS
    (rig.folder / "release").touch()
    rig.finish()
    report = rig.assert_consistent()
    # What ran was charged and recorded as lost, and was done again.
    assert (report.counts["delivered"], report.counts["unknown"]) == (JOBS, THREADS)
    assert {row["attempt"] for row in rig.deliveries() if row["name"] in {r["name"] for r in running}} == {2}


@pytest.mark.promise("worker-drain")
@pytest.mark.parametrize("ledger_factory", POSTGRES_IN_FULL, indirect=True)
@pytest.mark.full
def test_jobs_that_outlast_the_shutdown_timeout_are_delivered_later(make_rig: MakeRig) -> None:
    rig = make_rig(events={}, jobs={"blocking": JOBS}, threads=THREADS, slots=JOBS, drain=0.2)
    worker = _start_draining_worker(rig)
    until(lambda: "drain timeout" in worker.stderr.read_text(), description="the drain gives up")
    (rig.folder / "release").touch()
    worker.wait()
    rig.finish()
    assert {row["disposition"] for row in rig.deliveries()} == {"delivered"}
    rig.assert_consistent()
