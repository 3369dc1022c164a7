"""Chords count each member once, and run their body or their errbacks."""

import pytest
from celery import chord, group
from celery.exceptions import ChordError
from tests.support.celery_chords import define_tasks, in_seconds, kinds, recover

pytestmark = pytest.mark.slow


@pytest.fixture
def tasks(rig):
    return define_tasks(rig)


def test_body_gets_the_results_in_the_order_of_the_header(rig, tasks):
    echo, body, _ = tasks
    result = chord([echo.s(1).set(eta=in_seconds(rig, 60)), echo.s(2).set(ignore_result=True), echo.s(3)])(body.s())
    rig.work()
    assert result.state == "PENDING"
    rig.work(after_s=60)

    assert rig.calls == [[1, 2, 3]] == [result.get(timeout=0)]
    assert "part" not in kinds(rig)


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
        self.add_to_chord(echo.s(4).set(eta=in_seconds(rig, 60)))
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

    assert recover(rig).errbacks_run == 2

    assert rig.calls == [ChordError, [[1] if shape == "chord" else 1, 2, 3]]
    assert rig.celery.AsyncResult(result.id).state == "SUCCESS"
