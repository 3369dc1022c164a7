"""Celery's calls, results and workflows on the ledger."""

import pytest

pytestmark = pytest.mark.slow


def test_result_is_the_jobs_result_and_needs_no_state(rig):
    @rig.task
    def echo(columns):
        return columns

    result = echo.delay({"b": 1, "a": 2})
    assert result.state == "PENDING"
    rig.work()

    assert list(result.get(timeout=0).items()) == [("b", 1), ("a", 2)]
    assert (rig.job(result).handler, rig.job(result).key) == ("echo", result.id)
    assert rig.rows("SELECT kind FROM @celery_state") == []


def test_chain_passes_results_on(rig):
    @rig.task
    def add(a, b):
        return a + b

    result = (add.s(1, 2) | add.s(3) | add.s(4))()
    rig.work()

    assert result.get(timeout=0) == 10
    assert result.parent.children == [result]


def test_retry_is_another_attempt_and_a_final_failure_is_a_dead_letter(rig):
    @rig.task(bind=True, max_retries=2)
    def charge(self, amount):
        rig.calls.append((self.request.retries, amount))
        raise self.retry(args=[amount + 1], countdown=60, exc=ConnectionError("down"))

    @rig.task
    def report(task_id):
        rig.calls.append(task_id)

    result = charge.apply_async([1], link_error=report.s())
    rig.work()
    rig.work(after_s=30)
    assert (result.state, rig.calls) == ("RETRY", [(0, 1)])
    rig.work(after_s=30)
    rig.work(after_s=60)

    assert rig.calls == [(0, 1), (1, 2), (2, 3), result.id]
    with pytest.raises(ConnectionError, match="down"):
        result.get(timeout=0)
    job = rig.job(result)
    assert (job.disposition, job.attempt, job.last_error) == ("dead", 3, "ConnectionError")
    assert job.last_location.endswith("charge")
    assert rig.job_count("charge") == 1
    assert rig.job_count("redrive.celery.on_failure") == 0
