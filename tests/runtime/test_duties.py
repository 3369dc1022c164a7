"""Every background duty runs in every kind of worker, and an autoscaler learns of the ones that need a worker."""

import asyncio
import secrets
import socket
import time

import pytest
import redis
from tests.runtime.duty_cases import CASES, Scene
from tests.support.duties import hurry_duties
from tests.support.fleet_support import execute
from tests.support.mechanism_rig import new_queue
from tests.support.waiting import DEADLINE_S, until_async

from redrive.domain.limits import Rate
from redrive.errors import LedgerBusy
from redrive.ledger.maintenance import purge
from redrive.ledger.stats.duties import DutyKind
from redrive.operations.replays.driver import ReplayDriver
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection
from redrive.runtime import dedicated_relay, periodic, relay_role, runner
from redrive.runtime.internals import AppInternals
from redrive.runtime.turn_keeper import TurnKeeper
from redrive.worker import maintenance
from redrive.worker.duties import Duties, Duty

pytestmark = pytest.mark.slow


def run_until(scene, is_done, work):
    """Run ``work(stop)``, a process that never exits by itself, until ``is_done()``."""
    hurry_duties(scene.monkeypatch)

    async def main():
        stop = asyncio.Event()
        task = asyncio.create_task(work(stop))
        try:
            await until_async(lambda: task.done() or is_done())
        finally:
            stop.set()
            await asyncio.wait_for(task, DEADLINE_S)

    asyncio.run(main())


def run_to_exit(scene, longest_wait_s=None, **options):
    """Run a worker that exits when idle. Without ``longest_wait_s``, only its exit check runs duties."""
    wait = maintenance._wait
    with scene.monkeypatch.context() as patch:
        if longest_wait_s or scene.app.operations.due().expired_leases:  # it waits for the reaper's own loop
            hurry_duties(patch, longest_wait_s or 0.02)
        else:
            patch.setattr(maintenance, "_wait", lambda seconds, urgent: wait(3600, None))
        return asyncio.run(asyncio.wait_for(runner.work(AppInternals(scene.app), **options), DEADLINE_S))


def use_broker(scene):
    scene.monkeypatch.setattr(relay_role, "RENEW_S", 3600)  # a renewal fails while the ledger's clock stands still
    scene.app.mechanism = new_queue("redis", scene.request.getfixturevalue("redis_url"))


def service(scene, is_done):
    run_until(scene, is_done, lambda stop: scene.app.work(stop=stop))


def service_with_broker(scene, is_done):
    use_broker(scene)
    service(scene, is_done)


def relay(scene, is_done):
    use_broker(scene)
    run_until(scene, is_done, lambda stop: dedicated_relay.relay(AppInternals(scene.app), stop))


def burst(scene, is_done):
    run_to_exit(scene, burst=True)


def until_idle(scene, is_done):
    run_to_exit(scene, 0.2, until_idle=True)  # it also waits for blocked and held deliveries


def child(scene, is_done):
    parent_end, child_end = socket.socketpair()
    with parent_end, child_end:
        run_to_exit(scene, burst=True, solo=child_end.fileno())


def sandbox(scene, is_done):
    hurry_duties(scene.monkeypatch)
    scene.sandbox.run_for(1, may_die=True)


MODES = {mode.__name__: mode for mode in (service, service_with_broker, relay, burst, until_idle, child, sandbox)}


def needs_worker(app, by):
    """Follow the manual's rule for autoscalers."""
    view = app.operations.due()
    return view.due.count + view.expired_leases > 0 or (view.next_due_at is not None and view.next_due_at <= by)


@pytest.fixture
def scene(request, url):
    scene = Scene(url, request, is_sandboxed=request.node.callspec.params.get("mode") == "sandbox")
    with scene.stack:
        yield scene


@pytest.mark.promise("worker-duties")
@pytest.mark.parametrize("kind", DutyKind, ids=lambda kind: kind.name.lower())
@pytest.mark.parametrize(
    ("mode", "url"),
    [*((mode, "sqlite") for mode in MODES), ("burst", "postgres"), ("service", "postgres")],
    indirect=["url"],
)
def test_every_duty_runs_in_every_mode(scene, kind, mode, monkeypatch):
    case, kinds_run, run_once = CASES[kind], [], Duty.run_once
    is_done = case.arrange(scene)
    assert not is_done()
    if mode != "sandbox":
        scene.clock.advance(1)
        assert needs_worker(scene.app, scene.clock()) == case.starts_worker

    async def record(duty, **options):
        result = await run_once(duty, **options)
        kinds_run.append(duty.kind)
        return result

    monkeypatch.setattr(Duty, "run_once", record)
    if mode in case.not_in:
        # Give the process time to run a duty that every application has twice.
        MODES[mode](scene, lambda: kinds_run.count(DutyKind.FAILURES) > 1)
        assert not is_done()
        return
    MODES[mode](scene, lambda: kind in kinds_run and is_done())
    assert kind in kinds_run
    assert is_done()
    if mode == "burst":
        assert not needs_worker(scene.app, scene.clock()), "an autoscaler would start workers without end"


def scale_from_zero(scene):
    """Start a burst worker whenever an autoscaler would, and return how many it started."""
    for bursts in range(100):
        view = scene.app.operations.due()
        if not view.due.count:
            if view.next_due_at is None:
                return bursts
            scene.clock.advance_to(view.next_due_at)
        result = run_to_exit(scene, burst=True)
        assert result.next_due_at == scene.app.operations.due().next_due_at
    raise AssertionError("the fleet never scales to zero")


@pytest.mark.promise("worker-duties")
def test_fleet_that_scales_to_zero_finishes_a_slow_replay_at_its_rate(scene):
    app = scene.open()
    scene.dead_letters(5)
    replay = app.plans.create(Selection(), reason="fixed", pacing=Pacing(Rate.parse("1/m"), canary=2), start=True)
    assert app.operations.due().startable.count == 1
    assert scale_from_zero(scene) == 5
    view = app.plans.show(replay.id)
    assert (view.state, view.delivered, round((view.ended_at - view.started_at) / 60e6)) == ("done", 5, 4)


def test_blocked_replay_starts_no_worker_and_does_not_delay_other_tenants(scene):
    app = scene.open()
    scene.is_broken = True
    for number, tenant in enumerate(["acme"] * 3 + ["zenith"] * 2):
        app.enqueue("job", key=number, tenant=tenant)
    app.run(burst=True)
    scene.is_broken = False
    replay = app.plans.create(Selection(), reason="fixed", pacing=Pacing(Rate.parse("1/m"), canary=1), start=True)
    app.pause(tenant="acme", as_is=True, reason="maintenance")
    scale_from_zero(scene)
    assert (app.plans.show(replay.id).state, app.plans.show(replay.id).delivered) == ("releasing", 2)
    app.resume(tenant="acme", reason="done")
    scale_from_zero(scene)
    assert (app.plans.show(replay.id).state, app.plans.show(replay.id).delivered) == ("done", 5)


@pytest.mark.parametrize("url", ["sqlite"], indirect=True)
@pytest.mark.parametrize(("error", "runs"), [(ZeroDivisionError(), 0), (LedgerBusy("locked"), 1)])
def test_only_a_temporary_failure_of_a_duty_keeps_an_idle_worker(scene, monkeypatch, error, runs):
    errors, step_all = [error], ReplayDriver.step_all

    def fail_once(*arguments, **options):
        if errors:
            raise errors.pop()
        return step_all(*arguments, **options)

    CASES[DutyKind.REPLAYS].arrange(scene)
    monkeypatch.setattr(ReplayDriver, "step_all", fail_once)
    run_to_exit(scene, burst=True)
    assert (errors, scene.count("delivery_state WHERE disposition = 2")) == ([], runs)


@pytest.mark.critical
def test_exit_check_leaves_a_lock_with_the_job_that_the_background_run_has_just_unblocked(scene):
    app = scene.open()
    first, _ = (app.enqueue("job", key=pool, lock=1, pool=pool).delivery_id for pool in ("default", "unserved"))

    async def main():
        keeper = TurnKeeper(app.ledger)
        assert (await keeper.run_once()).worked
        await keeper.run_once(final=True)

    asyncio.run(main())
    assert app.operations.show(first).hold is None


def test_burst_exits_although_it_cannot_send_the_probe_that_it_has_released(scene):
    is_probed = CASES[DutyKind.DISABLING].arrange(scene)
    scene.app.pause(tenant="default", as_is=True, reason="maintenance")
    assert (run_to_exit(scene, burst=True).kept_back.count, is_probed()) == (1, True)


@pytest.mark.parametrize("url", ["sqlite"], indirect=True)
def test_burst_imports_the_failed_bullmq_jobs_and_exits_although_they_stay_in_the_broker(scene, redis_url):
    queue = secrets.token_hex(6)
    with redis.Redis.from_url(redis_url) as client:
        now_ms = int(time.time() * 1000)
        client.hset(
            f"bull:{queue}:1", mapping={"name": "mail", "data": "{}", "timestamp": now_ms, "finishedOn": now_ms}
        )
        client.zadd(f"bull:{queue}:failed", {"1": now_ms})
    scene.open(queues={"mail": {"kind": "bullmq", "url": redis_url, "queue": queue, "import": True}})
    for _ in range(2):
        run_to_exit(scene, 0.001, burst=True)
        assert scene.count("dead_letter") == 1


@pytest.mark.parametrize("url", ["sqlite"], indirect=True)
def test_burst_that_is_stopped_during_a_duty_has_no_result(scene, monkeypatch):
    app, stop = scene.open(), asyncio.Event()

    async def stop_during_the_check(duties):
        stop.set()
        await asyncio.Event().wait()

    monkeypatch.setattr(Duties, "has_more", stop_during_the_check)
    assert asyncio.run(asyncio.wait_for(app.work(burst=True, stop=stop), DEADLINE_S)) is None


@pytest.mark.parametrize("url", ["sqlite"], indirect=True)
def test_burst_workers_finish_a_long_purge_and_start_the_next_an_hour_later(scene, monkeypatch):
    monkeypatch.setattr(purge, "CHUNK_SIZE", 1)
    monkeypatch.setattr(periodic, "_PURGE_SLICE_S", 0)
    app = scene.open(retention={"delivered": "1h"})
    for key in range(3):
        app.enqueue("job", key=key)
    app.run(burst=True)
    scene.clock.advance("59m")
    execute(app.url, f"UPDATE maintenance SET ran_at = {scene.clock()} WHERE job = 'retention'")
    remaining = []
    for _ in range(3):
        run_to_exit(scene, burst=True)
        remaining.append(scene.count("delivery"))
        scene.clock.advance("31m")
    assert remaining == [3, 3, 0]
    assert [entry.action for entry in app.audit.export()].count(purge.PURGED) == 1


@pytest.mark.parametrize("url", ["sqlite"], indirect=True)
@pytest.mark.parametrize(("work", "restarts"), [("retention", False), ("erasure", False), ("erasure", True)])
def test_duty_that_keeps_failing_is_an_incident_until_it_succeeds(scene, work, restarts):
    app = scene.open(retention={"delivered": "1h" if work == "retention" else "30d"})
    app.enqueue("job", key=1, tenant="acme")
    app.run(burst=True)
    execute(app.url, "CREATE TRIGGER refuse BEFORE DELETE ON delivery BEGIN SELECT RAISE(ABORT, 'refused'); END")
    execute(app.url, "DELETE FROM maintenance WHERE job = 'retention'")
    if work == "erasure":
        app.erase_tenant("acme", reason="closed", wait=None)
    scene.clock.advance("2h")

    def severities():
        return [blocker.severity for blocker in app.insight.health().blockers if blocker.code == "maintenance_failing"]

    def is_reported():
        scene.clock.advance("10s")
        return severities() == ["incident"]

    def is_resolved():
        execute(app.url, "DROP TRIGGER IF EXISTS refuse")
        return not severities()

    if restarts:
        service(scene, is_reported)
        service(scene, is_resolved)
    else:
        stages = [is_reported, is_resolved]
        service(scene, lambda: stages[0]() and stages.pop(0) is is_resolved)
    assert scene.count("delivery") == 0
