"""A sandbox runs replays, rate limits and schedules on its manual clock."""

import asyncio
from datetime import UTC, datetime

import pytest

from redrive import Permanent, Redrive
from redrive.domain.limits import Gate, GateKind, Rate
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection
from redrive.testing import Clock, Sandbox, UnexpectedDeadLetters

pytestmark = pytest.mark.slow

START = datetime(2026, 3, 2, 0, 30, tzinfo=UTC)


@pytest.fixture
def runs():
    return []


@pytest.fixture
def sandbox(runs):
    app = Redrive("sqlite:///unused.db")

    @app.handler("job")
    def job(context, payload):
        if payload == "fail" and not runs:
            raise Permanent("broken")
        runs.append((context.tenant, sandbox.clock.now.strftime("%d %H:%M")))

    app.schedule("nightly", cron="0 2 * * *")(job)
    with Sandbox(app, clock=Clock(START)) as sandbox:
        yield sandbox


def test_schedules_run_at_their_times_during_a_period_and_never_in_a_drain(sandbox, runs):
    sandbox.app.tenant_schedules.set("report", tenant="acme", handler="job", cron="0 12 * * *")
    sandbox.app.enqueue("job", key="later", delay="3d", tenant="zenith")
    sandbox.run_for("2d")
    assert runs == [("default", "02 02:00"), ("acme", "02 12:00"), ("default", "03 02:00"), ("acme", "03 12:00")]
    assert sandbox.clock.now == START.replace(day=4)
    runs.clear()
    sandbox.drain()
    assert runs == [("zenith", "05 00:30")]


def test_period_leaves_a_schedule_paused_by_the_test(sandbox, runs):
    sandbox.app.schedules.resume("nightly")
    sandbox.app.schedules.pause("nightly", reason="unwanted")
    sandbox.run_for("1d")
    assert (runs, sandbox.app.schedules.list()[0].paused_why) == ([], "unwanted")


def test_period_reports_dead_letters(sandbox):
    sandbox.app.enqueue("job", "fail", key=1)
    with pytest.raises(UnexpectedDeadLetters):
        sandbox.run_for("1m")
    assert sandbox.app.schedules.list()[0].paused_at is not None


@pytest.mark.parametrize(("rate", "last_run"), [("1/m", "02 00:32"), ("5/s", "02 00:30")])
def test_drain_finishes_a_replay_at_its_rate(sandbox, runs, rate, last_run):
    for key in range(3):
        sandbox.app.enqueue("job", "fail", key=key)
    sandbox.drain(may_die=True)
    runs.append("fixed")
    replay = sandbox.app.plans.create(Selection(), reason="fixed", pacing=Pacing(Rate.parse(rate), 1), start=True)
    sandbox.drain()
    assert (sandbox.app.plans.show(replay.id).state, len(runs), runs[-1][1]) == ("done", 4, last_run)


def test_drain_moves_the_clock_for_a_rate_limit_that_opens_within_a_second(sandbox, runs):
    sandbox.app.limits.set(Gate(GateKind.HANDLER, "job"), rate=Rate.parse("2/s"))
    for key in range(3):
        sandbox.app.enqueue("job", key=key)
    sandbox.drain()
    assert (len(runs), (sandbox.clock.now - START).total_seconds()) == (3, 1)


def test_drain_reports_a_delivery_that_fails_again_in_a_replay(sandbox):
    sandbox.app.enqueue("job", "fail", key=1)
    sandbox.drain(may_die=True)
    sandbox.drain()
    sandbox.app.plans.create(Selection(), reason="fixed", start=True)
    with pytest.raises(UnexpectedDeadLetters):
        sandbox.drain()


def test_blocking_call_in_an_event_loop_names_the_async_method(sandbox):
    async def main():
        with pytest.raises(RuntimeError, match="run_for_async"):
            sandbox.run_for("1m")
        await sandbox.run_for_async("1m")

    asyncio.run(main())
    assert sandbox.clock.now == START.replace(minute=31)
