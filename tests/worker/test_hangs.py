"""Real workers with hung handlers: detection, overflow slots and interruption."""

import asyncio
import contextlib
import itertools
import os
import socket
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.duties import hurry_duties
from tests.support.engine_support import FAST, attempt_outcomes, running_worker
from tests.support.mechanism_rig import new_queue
from tests.support.waiting import NEVER_S, until, until_async
from tests.support.worker_time import freeze_monotonic

from redrive import Context, Redrive
from redrive.alerts import duty as alert_duty
from redrive.alerts import tracking
from redrive.domain.hangs import assess
from redrive.domain.histogram import build_histogram
from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import SECOND
from redrive.health.blockers import causes
from redrive.ledger.tables.stuck import read_reports
from redrive.testing import Sandbox
from redrive.worker import hang_monitor, stuck
from redrive.worker.settings import WorkerSettings

INTERRUPTED = ("unknown", "handler_timeout")


class HangRig:
    """An application with default settings, whose attempts age only in :meth:`age_until`."""

    def __init__(self, app: Redrive, monkeypatch: pytest.MonkeyPatch) -> None:
        self.app, self.release = app, threading.Event()
        self.clock = freeze_monotonic(monkeypatch, stuck)
        self.started: list[str] = []
        monkeypatch.setattr(hang_monitor, "TICK_S", 0.01)
        hurry_duties(monkeypatch)
        app.handler("blocks", policy=FAST)(self.blocks)
        app.handler("other")(lambda context, payload: None)

    def blocks(self, context: Context, payload: Any) -> None:
        if payload != "healthy":
            self.started.append(context.delivery_id)
            self.release.wait(NEVER_S)

    def run(self, scenario: Callable[[], None]) -> None:
        """Run a worker in this thread, and ``scenario`` in another."""

        def run_scenario() -> None:
            try:
                scenario()
            finally:
                self.release.set()

        async def main() -> None:
            async with running_worker(self.app):
                await asyncio.to_thread(run_scenario)

        asyncio.run(main())

    def age_until(self, condition: Callable[[], Any]) -> None:
        def step() -> Any:
            self.clock.advance(2)
            return condition()

        until(step)

    def stalled(self) -> dict[str, str]:
        """Return the function in which each stalled handler waits."""
        stacks = self.app.operations.hangs.stacks()
        return {stack.handler: str(stack.location).split()[-1] for stack in stacks if stack.stalled}

    def interrupt(self, handler: str, **options: Any) -> tuple[str, ...]:
        return self.app.operations.hangs.interrupt(handler, reason="hung", **{"pause": True} | options).deliveries

    def is_delivered(self, *jobs: Any) -> bool:
        return all(self.app.operations.show(job.delivery_id).disposition == "delivered" for job in jobs)


@pytest.fixture
def rig(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[HangRig]:
    kind = getattr(request, "param", "sqlite")
    url = f"sqlite:///{tmp_path}/ledger.db" if kind == "sqlite" else request.getfixturevalue("database")
    mechanism = new_queue(kind, request.getfixturevalue("redis_url")) if kind == "redis" else "database"
    with Redrive(url, mechanism=mechanism) as app:
        app.init()
        yield HangRig(app, monkeypatch)


@pytest.mark.slow
@pytest.mark.promise("worker-hung-handler")
@pytest.mark.parametrize(
    ("rig", "tenants"),
    [
        ("sqlite", 20),
        ("sqlite", 1),
        pytest.param("postgres", 1, marks=pytest.mark.slow),
        pytest.param("redis", 1, marks=pytest.mark.full),
    ],
    indirect=["rig"],
)
def test_hung_handler_stops_no_other_work_and_can_be_interrupted(
    rig: HangRig, tenants: int, caplog: pytest.LogCaptureFixture
) -> None:
    app = rig.app
    jobs = [app.enqueue("blocks", key=key, tenant=f"t{key % tenants}") for key in range(20)]

    def scenario() -> None:
        until(lambda: len(rig.started) == 16)
        others = [app.enqueue("other", key=key, tenant="t0") for key in range(6)]
        if tenants == 1:
            others.append(app.enqueue("blocks", "healthy", key=1, tenant="zoe"))
        rig.age_until(lambda: rig.is_delivered(*others))
        rig.age_until(lambda: sum(len(s.deliveries) for s in app.operations.hangs.stacks() if s.stalled) == 16)
        assert rig.stalled() == {"blocks": "HangRig.blocks"}
        assert "HangRig.blocks" in caplog.text
        assert sorted(rig.interrupt("blocks")) == sorted(rig.started)
        assert rig.stalled() == {}

        abandoned, rig.release = rig.release, threading.Event()
        app.resume(handler="blocks", reason="fixed")
        until(lambda: len(rig.started) == 32)  # every slot has a thread again
        abandoned.set()
        rig.release.set()
        until(lambda: rig.is_delivered(*jobs))

    rig.run(scenario)
    assert attempt_outcomes(app, rig.started[0]) == [INTERRUPTED, ("delivered", "ok")]
    assert app.operations.verify().ok


@pytest.mark.slow
@pytest.mark.promise("narrowest-blame")
def test_tenant_with_several_hung_handlers_leaves_overflow_slots_to_other_tenants(rig: HangRig) -> None:
    handlers = [f"blocks{number}" for number in range(6)]
    for handler in handlers:
        rig.app.handler(handler)(rig.blocks)
        for key in range(4):
            rig.app.enqueue(handler, key=key, tenant="acme")

    def scenario() -> None:
        rig.age_until(lambda: len(rig.started) >= 18)
        healthy = [rig.app.enqueue("other", key=key, tenant="zoe") for key in range(6)]
        rig.age_until(lambda: rig.is_delivered(*healthy))
        assert len(rig.started) == 18

    rig.run(scenario)


@pytest.mark.slow
def test_only_attempts_that_do_not_advance_are_stalled(rig: HangRig) -> None:  # noqa: C901 - one function per handler
    app, release, stopped = rig.app, rig.release, []

    def polls(context: Context, payload: Any) -> None:
        try:
            while not release.wait(1):
                pass
        finally:
            stopped.append("polls")

    def reads(context: Context, payload: Any) -> None:
        silent.recv(1)

    async def child() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            stopped.append("child")

    async def gathers(context: Context, payload: Any) -> None:
        await asyncio.gather(child())

    async def counts() -> None:
        for _ in itertools.takewhile(lambda _: not release.is_set(), itertools.count()):
            await asyncio.sleep(0.005)

    async def advances(context: Context, payload: Any) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(counts())

    async def reports(context: Context, payload: Any) -> None:
        while not release.is_set():
            context.progress(0)
            await asyncio.sleep(0.005)

    def compute() -> None:
        while not release.wait(0.005):
            sum(range(100_000))

    async def computes(context: Context, payload: Any) -> None:
        await asyncio.to_thread(compute)

    app.handler("spins")(lambda context, payload: compute())
    for function in (polls, reads, gathers, advances, reports, computes):
        app.handler(function.__name__)(function)
    app.handler("declared", timeout="1h")(rig.blocks)
    hung, healthy = (
        {"polls": "polls", "reads": "reads", "gathers": "child"},
        ["advances", "reports", "computes", "spins", "declared"],
    )
    jobs = {name: app.enqueue(name, key=1) for name in [*hung, *healthy]}

    def scenario() -> None:
        rig.age_until(lambda: len(app.operations.hangs.stacks()) == len(jobs) and rig.stalled() == hung)
        assert [name for name in jobs if rig.interrupt(name)] == list(hung)
        until(lambda: sorted(stopped) == ["child", "polls"])

    silent, peer = socket.socketpair()
    with silent, peer:
        rig.run(scenario)
    assert rig.is_delivered(*(jobs[name] for name in healthy))


@pytest.mark.slow
def test_handler_that_blocks_the_event_loop_is_named_and_interrupted(rig: HangRig) -> None:
    @rig.app.handler("freezes")
    async def freezes(context: Context, payload: Any) -> None:
        rig.blocks(context, payload)

    @rig.app.handler("bystander")
    async def bystander(context: Context, payload: Any) -> None:
        jobs.extend(rig.app.enqueue("freezes", key=key) for key in range(3))
        await until_async(lambda: rig.started)

    jobs = [rig.app.enqueue("bystander", key=1)]

    def scenario() -> None:
        until(lambda: rig.started)
        rig.age_until(lambda: rig.stalled() == {"freezes": "HangRig.blocks"})
        rig.interrupt("freezes")
        other = rig.app.enqueue("other", key=1)
        until(lambda: rig.is_delivered(jobs[0], other))

    rig.run(scenario)
    assert sorted(attempt_outcomes(rig.app, job.delivery_id) for job in jobs[1:]) == [[], [], [INTERRUPTED]]


@pytest.mark.slow
@pytest.mark.promise("worker-blocked-loop")
@pytest.mark.parametrize("manner", ["waits", "computes", "yields_rarely"])
def test_blocked_event_loop_is_an_incident_that_names_its_task_and_sends_its_alert(
    rig: HangRig, manner: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tracking, "_OPEN_AFTER_US", 0)
    monkeypatch.setattr(alert_duty, "_SURVEY_INTERVAL_S", 0)
    monkeypatch.setattr(causes, "BEHIND_HANG_US", 0)
    notices: list[Any] = []
    rig.app.handler("page")(lambda context, notice: notices.append(notice))
    rig.app.alerts = "page"

    @rig.app.handler("freezes", timeout="1h")
    async def freezes(context: Context, payload: Any) -> None:
        rig.started.append(context.delivery_id)
        while not rig.release.wait(0 if manner == "computes" else 0.5):
            if manner == "yields_rarely":
                await asyncio.sleep(0)

    rig.app.enqueue("freezes", key=1)

    def scenario() -> None:
        until(lambda: rig.started)
        rig.age_until(lambda: rig.stalled() == {"freezes": "freezes"})
        rig.app.enqueue("other", key=1, delay=0.001)
        (notice,) = until(lambda: notices)
        assert (notice["code"], notice["status"]) == ("hanging", "opened")
        assert "test_hangs.py" in notice["summary"]
        assert {blocker.name for blocker in rig.app.insight.health().problems} == {"freezes"}

    rig.run(scenario)


@pytest.mark.slow
@pytest.mark.promise("worker-blocked-loop")
def test_busy_loop_is_an_incident_only_while_it_keeps_other_work_waiting(
    rig: HangRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(causes, "BEHIND_HANG_US", 0)
    monkeypatch.setattr(hang_monitor, "_BUSY_CPU_SHARE", 0)  # a busy machine may leave the thread no time
    app = rig.app
    app.worker_settings = WorkerSettings(slots=1)

    @app.handler("spins")
    def spins(context: Context, payload: Any) -> None:
        for _ in itertools.takewhile(lambda _: not rig.release.is_set(), itertools.count()):
            pass

    def is_reported() -> bool:
        attempts = app.ledger.read_sync(lambda tx: read_reports(tx, app.ledger.estimate()))
        return [attempt.activity for attempt in attempts] == ["looping"]

    def scenario() -> None:
        rig.age_until(is_reported)
        assert app.insight.health().blockers == ()
        other = app.enqueue("other", key=1)
        (blocker,) = until(lambda: app.insight.health().blockers)
        assert (blocker.code, blocker.severity, blocker.name) == ("hanging", "incident", "spins")
        assert "--include-active" in str(blocker.command)
        assert (rig.interrupt("spins"), len(rig.interrupt("spins", include_active=True))) == ((), 1)
        until(lambda: rig.is_delivered(other))

    for key in range(2):
        app.enqueue("spins", key=key)
    rig.run(scenario)


@pytest.mark.slow
@pytest.mark.critical
def test_isolated_job_is_sampled_and_killed(rig: HangRig, tmp_path: Path) -> None:
    @rig.app.handler("isolated", isolate=True)
    def isolated(context: Context, payload: Any) -> None:
        (tmp_path / "pid").write_text(str(os.getpid()))
        time.sleep(60)

    def has_exited() -> bool:
        with contextlib.suppress(ProcessLookupError):
            os.kill(int((tmp_path / "pid").read_text()), 0)
            return False
        return True

    def scenario() -> None:
        rig.age_until(lambda: rig.stalled() == {"isolated": "isolated"})
        rig.interrupt("isolated")
        until(has_exited)

    with Sandbox(rig.app):
        rig.app.enqueue("isolated", key=1)
        rig.run(scenario)


@pytest.mark.slow
@pytest.mark.critical
def test_interruption_frees_locks_and_permits_until_too_many_threads_are_abandoned(rig: HangRig) -> None:
    app = rig.app
    app.worker_settings = WorkerSettings(slots=1, poll_s=0.05)
    app.limits.set(Gate(GateKind.HANDLER, "blocks"), concurrency=1)
    jobs = [app.enqueue("blocks", key=key, lock="account") for key in range(2)]

    def scenario() -> None:
        for _ in range(3):
            rig.age_until(lambda: rig.interrupt("blocks", pause=False))
        until(lambda: len(rig.started) == 4)
        others = [app.enqueue("other", key=key) for key in range(5)]
        rig.age_until(rig.stalled)
        assert not any(map(rig.is_delivered, others))  # explicit slots have no overflow
        rig.interrupt("blocks", pause=False)
        until(lambda: rig.is_delivered(*others))
        assert len(rig.started) == 4
        rig.release.set()
        until(lambda: any(map(rig.is_delivered, jobs)))

    rig.run(scenario)
    assert app.operations.verify().ok


@pytest.mark.parametrize(
    ("idle_s", "history_s", "expected"),
    [
        (44, [1] * 10, "active"),
        (45, [], "stalled"),
        (45, [1] * 10, "hung"),
        (45, [1] * 2, "stalled"),
        (130, [1] * 2, "hung"),
        (45, [1] * 99 + [60], "stalled"),
        (900, [], "hung"),
        (900, [600], "active"),
    ],
)
def test_assessment_follows_the_handlers_history(idle_s: int, history_s: list[int], expected: str) -> None:
    assert assess(idle_s, idle_s, build_histogram([seconds * SECOND for seconds in history_s])) == expected
