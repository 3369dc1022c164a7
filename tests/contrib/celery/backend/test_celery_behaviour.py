"""Behaviour on which Celery's own integration tests rely. CI does not run those."""

import itertools
import logging

import pytest
from celery import chord, group
from celery.exceptions import ChordError
from celery.exceptions import TimeoutError as ResultTimeout
from tests.support.celery_chords import define_tasks

pytestmark = pytest.mark.slow


def test_worker_logs_a_received_task_like_celery(rig, caplog):
    @rig.task
    def charge(card):
        pass

    result = charge.apply_async(["4242"], argsrepr="(card)")
    with caplog.at_level(logging.INFO, "celery"):
        rig.work()

    (record,) = [record for record in caplog.records if record.name == "celery.worker.strategy"]
    assert record.getMessage() == f"Task charge[{result.id}] received"
    assert record.data == {"id": result.id, "name": "charge", "args": "(card)", "kwargs": "{}", "eta": None}


def test_native_join_gives_results_as_they_become_ready(rig):
    @rig.task
    def invert(number):
        return 1 / number

    late, early = invert.AsyncResult("late"), invert.delay(4)
    result = rig.celery.ResultSet([late, early, invert.delay(0)])
    rig.work()

    received = {}
    with pytest.raises(ResultTimeout):
        result.join_native(timeout=0, propagate=False, callback=received.__setitem__)
    assert (received[early.id], late.id in received) == (0.25, False)
    assert [rig.celery.backend.task_result_exists(task.id) for task in (early, late)] == [True, False]
    with pytest.raises(ZeroDivisionError):
        result.join_native(timeout=0)

    invert.apply_async([2], task_id=late.id)
    rig.work()
    assert result.join_native(timeout=0, propagate=False)[:2] == [0.5, 0.25]


@pytest.mark.parametrize(("configured", "error"), [("redis://", ZeroDivisionError), ("db+sqlite://", ResultTimeout)])
def test_group_reports_a_failed_member_as_early_as_with_the_configured_backend(rig, configured, error):
    rig.celery.conf.result_backend = configured

    @rig.task
    def invert(number):
        return 1 / number

    result = rig.celery.ResultSet([invert.AsyncResult("unfinished"), invert.delay(0)])
    rig.work()

    with pytest.raises(error):
        result.get(timeout=0)


def test_poll_of_a_large_group_reads_only_some_unfinished_members(rig):
    backend = rig.celery.backend
    for number in range(60):
        backend.mark_as_done(f"done-{number}", number)
    finished = [rig.celery.AsyncResult(f"done-{number}") for number in range(60)]

    assert rig.celery.ResultSet(finished).get(timeout=0) == list(range(60))
    assert len(list(backend.mget([backend.get_key_for_task(f"waiting-{number}") for number in range(60)]))) == 50


def test_failed_chord_raises_the_members_own_exception(rig):
    echo, body, _ = define_tasks(rig)
    rig.failing = {"2"}
    result = chord([echo.s(1), echo.s(2)], body.s())()

    with pytest.raises(ValueError, match="2"):  # the failure comes between two polls
        result.backend.wait_for(result.id, on_interval=_first_then(rig.work, result._maybe_reraise_parent_error))


def _first_then(first, later):
    calls = itertools.chain([first], itertools.repeat(later))
    return lambda: next(calls)()


def test_failure_reaches_a_group_at_the_end_of_a_chain(rig):
    echo, body, _ = define_tasks(rig)
    rig.failing = {"1"}
    result = (echo.s(1) | group(body.s(), body.s()))()
    rig.work()

    with pytest.raises(ValueError, match="1"):
        result.get(timeout=0)


def test_failure_in_a_nested_chord_calls_the_errback_once(rig):
    echo, body, errback = define_tasks(rig)
    rig.failing = {"2"}
    workflow = chord([echo.s(0), chord([echo.s(1), echo.s(2)], body.s())], body.s())
    with pytest.warns(PendingDeprecationWarning):
        workflow.link_error(errback.s())
    result = workflow.delay()
    rig.work()

    assert (result.state, rig.calls) == ("FAILURE", [ChordError])


def test_unknown_option_may_be_any_object(rig):
    echo, _, _ = define_tasks(rig)
    result = echo.apply_async([1], unknown=object())
    rig.work()

    assert result.get(timeout=0) == 1


def test_revoke_keeps_the_state_of_a_task_on_the_old_broker(rig):
    rig.celery.backend.store_result("running", None, "STARTED")
    rig.celery.control.revoke(["running", "unsent"])

    assert [rig.celery.AsyncResult(name).state for name in ("running", "unsent")] == ["STARTED", "REVOKED"]
