"""Behaviour on which Celery's own integration tests rely. CI does not run those."""

import logging

import pytest
from celery.exceptions import TimeoutError as ResultTimeout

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


@pytest.mark.parametrize(("configured", "error"), [("redis://", ZeroDivisionError), ("django-db", ResultTimeout)])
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
