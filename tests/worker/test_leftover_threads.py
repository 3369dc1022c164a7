"""A sync job that outlasts an embedded worker's drain is not retried while its thread runs."""

import asyncio
import threading
from types import SimpleNamespace

import pytest
from tests.support.engine_support import FAST, ManualClock, attempt_outcomes, running_worker
from tests.support.waiting import NEVER_S, until, until_async
from tests.support.worker_time import LeaseClock, freeze_monotonic, record_calls

from redrive import Redrive, WorkerSettings
from redrive.worker import engine, leftover_threads
from redrive.worker.heartbeat import Heartbeat


@pytest.fixture
def leftover(url, monkeypatch):
    """Stop a worker and close its application, as a lifespan does, while a job's thread runs."""
    monkeypatch.setattr(engine, "FINAL_FLUSH_TIMEOUT_S", NEVER_S)
    LeaseClock(monkeypatch)  # for the worker's own view of its lease
    clock, process_clock = ManualClock(), freeze_monotonic(monkeypatch, leftover_threads)
    beats, contexts, release = record_calls(monkeypatch, Heartbeat, "run_once"), [], threading.Event()
    earlier_threads = set(threading.enumerate())

    def is_kept():
        return any(thread.name == "redrive-leftover-leases" for thread in set(threading.enumerate()) - earlier_threads)

    def outcomes_a_minute_later():
        clock.advance(60)
        beats.clear()
        until(lambda: len(beats) >= 2 or not is_kept())
        asyncio.run(app.ledger.reap(10, [0.5], [("export", 1)]))
        return attempt_outcomes(app, job.delivery_id)

    def wait_until_released():
        until(lambda: not is_kept())

    async def lifespan():
        async with running_worker(app):
            await until_async(lambda: contexts)
        app.close()

    with Redrive(url, clock=clock, worker=WorkerSettings(lease_s=2, drain_s=0)) as app:
        app.init()

        @app.handler("export", policy=FAST)
        def export(context, payload):
            contexts.append(context)
            release.wait()

        job = app.enqueue("export", key=1)
        try:
            asyncio.run(lifespan())
            yield SimpleNamespace(
                context=contexts[0],
                finish=release.set,
                process_clock=process_clock,
                outcomes_a_minute_later=outcomes_a_minute_later,
                wait_until_released=wait_until_released,
            )
        finally:
            release.set()
            wait_until_released()


@pytest.mark.slow
def test_lease_is_kept_until_the_thread_returns(leftover):
    assert leftover.outcomes_a_minute_later() == []
    assert not leftover.context.holds_lease()
    leftover.finish()
    leftover.wait_until_released()
    assert leftover.outcomes_a_minute_later() == [("unknown", "shutdown")]


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_hung_thread_is_logged_and_does_not_keep_its_job_forever(leftover, caplog):
    leftover.process_clock.advance(3600)
    leftover.wait_until_released()
    assert leftover.context.delivery_id in caplog.text
    assert leftover.outcomes_a_minute_later() == [("unknown", "shutdown")]
