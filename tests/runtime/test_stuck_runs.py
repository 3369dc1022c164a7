"""Runs that end by themselves still end when a handler never returns."""

import asyncio
import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from starlette.testclient import TestClient
from tests.support.engine_support import FAST, attempt_outcomes, drain, make_app, running_worker, show_delivery
from tests.support.waiting import DEADLINE_S, until, until_async
from tests.support.worker_time import LeaseClock, freeze_monotonic, record_calls

from redrive import Context, Redrive
from redrive.console import Console
from redrive.domain.actor import Role
from redrive.domain.limits import Gate, GateKind
from redrive.testing import Sandbox
from redrive.worker import jobs as job_runner
from redrive.worker.exit_condition import ExitCondition
from redrive.worker.settings import WorkerSettings


@pytest.fixture
def app(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Redrive]:
    release = threading.Event()
    settings = WorkerSettings(slots=2, lease_s=2, reap_s=0.1, drain_s=0.1, poll_s=0.1, solo_children=0)
    with make_app(tmp_path, worker=settings, clock=LeaseClock(monkeypatch)) as application:

        @application.handler("hangs", policy=FAST, timeout=0.05)
        def hangs(context: Context, payload: Any) -> None:
            release.wait()

        application.handler("other")(lambda context, payload: None)
        yield application
        release.set()


@pytest.mark.slow
@pytest.mark.parametrize("until_idle", [True, False], ids=["until-idle", "burst"])
@pytest.mark.parametrize("concurrency", [1, 5])
@pytest.mark.full_except("1-until-idle")
def test_worker_exits_when_idle_even_though_a_handler_is_stuck(
    app: Redrive, until_idle: bool, concurrency: int
) -> None:
    app.limits.set(Gate(GateKind.HANDLER, "hangs"), concurrency=concurrency)
    jobs = [app.enqueue("hangs", key=key) for key in range(4)]
    other_job = app.enqueue("other", key=1)
    asyncio.run(asyncio.wait_for(app.work(until_idle=until_idle, burst=not until_idle), DEADLINE_S))
    assert show_delivery(app, other_job.delivery_id).disposition == "delivered"
    assert {show_delivery(app, job.delivery_id).disposition for job in jobs} == {"leased", "waiting"}


@pytest.mark.slow
def test_worker_waits_for_a_timed_out_handler_that_returns_within_the_shutdown_timeout(
    app: Redrive, monkeypatch: pytest.MonkeyPatch
) -> None:
    app.worker_settings = replace(app.worker_settings, drain_s=DEADLINE_S)
    clock = freeze_monotonic(monkeypatch, job_runner)
    exit_checks = record_calls(monkeypatch, ExitCondition, "is_met")

    @app.handler("slow", policy=FAST, timeout=0.05)
    def slow(context: Context, payload: Any) -> None:
        if context.attempt == 1:
            clock.advance(1)
            until(lambda: exit_checks and exit_checks[-1].slots.stuck.entries)
            exit_checks.clear()
            until(lambda: len(exit_checks) >= 2)  # the worker knows that it is stuck, and stays

    job = app.enqueue("slow", key=1)
    drain(app)
    assert attempt_outcomes(app, job.delivery_id) == [("unknown", "handler_timeout"), ("delivered", "ok")]


@pytest.mark.slow
def test_sandbox_names_the_stuck_handler(app: Redrive) -> None:
    with Sandbox(app) as sandbox:
        app.enqueue("hangs", key=1)
        with pytest.raises(AssertionError, match="hangs"):
            asyncio.run(asyncio.wait_for(sandbox.drain_async(), DEADLINE_S))


@pytest.mark.full
def test_other_jobs_run_when_a_hung_job_hangs_again_after_a_worker_restart(
    app: Redrive, caplog: pytest.LogCaptureFixture
) -> None:
    """The retry of an expired lease runs alone, but only until its timeout."""
    job = app.enqueue("hangs", key=1)
    ops = TestClient(Console(app), headers={"authorization": f"Bearer {app.tokens.create('ops', Role.ADMIN)[0]}"})

    def warnings() -> int:
        return sum(all(word in line for word in (job.delivery_id, "hangs", "stuck")) for line in caplog.messages)

    async def main() -> None:
        async with running_worker(app):
            await until_async(lambda: app.operations.status().stuck_handlers)
            assert 'redrive_stuck_attempts{handler="hangs"} 1' in ops.get("/metrics").text
        async with running_worker(app):
            await until_async(lambda: warnings() == 2)
            other_job = app.enqueue("other", key=1)
            await until_async(lambda: show_delivery(app, other_job.delivery_id).disposition == "delivered")

    asyncio.run(main())
