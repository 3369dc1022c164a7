"""Chords count each member once, and run their body or their errbacks."""

import asyncio
from datetime import UTC, datetime

import pytest
from celery import chord, group
from celery.exceptions import ChordError

pytestmark = pytest.mark.slow


@pytest.fixture
def tasks(rig):
    """Return ``echo``, ``body`` and ``errback``. ``echo`` fails for the values in ``rig.failing``."""
    rig.failing = set()

    @rig.task
    def echo(value):
        if str(value) in rig.failing:
            raise ValueError(value)
        return value

    @rig.task
    def body(results):
        rig.calls.append(results)
        return results

    @rig.task
    def errback(request, exc, traceback):
        rig.calls.append(type(exc))

    return echo, body, errback


def in_a_minute(rig):
    return datetime.fromtimestamp(rig.harness.clock() / 1e6 + 60, UTC)


def recover(rig, **selection):
    asyncio.run(rig.app.ledger.register_worker("idle", [("echo", 1)]))  # a recovery needs a running worker
    recovery = rig.app.recover(**selection or {"handler": "echo"}, allow_in_doubt=True, reason="fixed")
    for _ in range(3):
        rig.work(after_s=10)
    return recovery


def test_body_gets_the_results_in_the_order_of_the_header(rig, tasks):
    echo, body, _ = tasks
    result = chord([echo.s(1).set(eta=in_a_minute(rig)), echo.s(2).set(ignore_result=True), echo.s(3)])(body.s())
    rig.work()
    assert result.state == "PENDING"
    rig.work(after_s=60)

    assert rig.calls == [[1, 2, 3]] == [result.get(timeout=0)]
    assert rig.rows("SELECT kind FROM @celery_state WHERE kind = 'part'") == []


def test_members_can_be_chains_groups_and_chords(rig, tasks):
    echo, body, _ = tasks
    header = [
        echo.s(1) | echo.s(),
        group(echo.s(2), echo.s(2)),
        chord([echo.s(4), echo.s(5)], echo.s()),
        echo.s(6) | group(echo.s(), echo.s()),
    ]
    chord(header)(body.s())
    rig.work()

    assert rig.calls == [[1, 2, 2, [4, 5], [6, 6]]]


def test_empty_header_runs_the_body(rig, tasks):
    chord([], app=rig.celery)(tasks[1].s())
    rig.work()

    assert rig.calls == [[]]


def test_member_can_replace_itself_or_add_a_member(rig, tasks):
    echo, body, _ = tasks

    @rig.task(bind=True)
    def replaced(self):
        return self.replace(group(echo.s(1), echo.s(2)))

    @rig.task(bind=True)
    def adding(self):
        self.add_to_chord(echo.s(4).set(eta=in_a_minute(rig)))
        return 3

    chord([replaced.s(), adding.s()])(body.s())
    rig.work()
    assert rig.calls == []
    rig.work(after_s=60)

    assert rig.calls == [[[1, 2], 3, 4]]


@pytest.mark.parametrize("shape", ["task", "chain", "chord"])
def test_failed_member_runs_the_errbacks_and_its_recovery_runs_the_body(rig, tasks, shape):
    echo, body, errback = tasks
    rig.failing = {"1", "2"}
    first = {"task": echo.s(1), "chain": echo.s(1) | echo.s(), "chord": chord([echo.s(1)], echo.s())}[shape]
    result = chord([first, echo.s(2), echo.s(3)])(body.s().on_error(errback.s()))
    rig.work()
    assert rig.calls == [ChordError]
    assert isinstance(result.result, ChordError)
    assert "ValueError" in str(result.result)

    rig.failing = set()
    recover(rig)

    assert rig.calls == [ChordError, [[1] if shape == "chord" else 1, 2, 3]]
    assert rig.celery.AsyncResult(result.id).state == "SUCCESS"
