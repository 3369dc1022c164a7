"""Failures of Celery's tasks: budgets, replays, and deaths outside Celery's code."""

import asyncio
import json
import os
import threading

import pytest
from celery.exceptions import MaxRetriesExceededError, TimeLimitExceeded, WorkerLostError
from tests.support.celery_bridge_rig import bridge_rig
from tests.support.reads_support import LEDGERS

from redrive.contrib.celery.backend import bridge
from redrive.domain.ports import LaneDemand

pytestmark = [pytest.mark.slow, pytest.mark.promise("celery-failures"), pytest.mark.full_except("postgres")]
CALLBACK = "redrive.celery.on_failure"


@pytest.fixture(params=LEDGERS)
def children(request, tmp_path):
    """A rig whose tasks run in child processes, which are forked from the test's."""
    with bridge_rig(request, tmp_path, threads=False) as rig:
        rig.app._drain_sandbox = lambda: None
        yield rig


def errback(rig):
    return rig.task(lambda task_id: None, name="errback").s()


def recover(rig, handler):
    asyncio.run(rig.app.ledger.register_worker("idle", [(handler, 1)]))  # a recovery needs a running worker
    rig.app.recover(handler=handler, allow_in_doubt=True, reason="fixed")
    for _ in range(3):
        rig.work(after_s=10)


def lose_worker(rig, handler):
    """Claim a job with a worker that never reports, and let its lease expire."""

    async def claim():
        worker = await rig.app.ledger.register_worker("gone", [(handler, 1)])
        assert (await rig.app.ledger.claim(worker, [(handler, 1)], LaneDemand(1), 1_000_000)).leases

    asyncio.run(claim())
    rig.harness.pass_time(600_000_000)
    asyncio.run(rig.app.ledger.reap(100, [0.5], ()))


def test_replay_starts_from_the_last_retry_and_continues_the_chain(rig):
    is_fixed = False

    @rig.task(bind=True, max_retries=1)
    def charge(self, amount):
        rig.calls.append((self.request.retries, amount))
        if not is_fixed:
            raise self.retry(args=[amount + 1], countdown=0, exc=OSError())
        return amount

    result = (charge.s(1) | rig.task(lambda amount: amount * 10, name="ship").s())()
    rig.work()
    assert (result.parent.state, result.state) == ("FAILURE", "FAILURE")
    is_fixed = True
    recover(rig, "charge")
    assert rig.calls == [(0, 1), (1, 2), (0, 2)]
    assert (rig.celery.AsyncResult(result.parent.id).get(timeout=0), rig.celery.AsyncResult(result.id).get(0)) == (
        2,
        20,
    )


@pytest.mark.parametrize(("is_failing", "last_retry", "state"), [(False, 5, "SUCCESS"), (True, 2, "FAILURE")])
def test_replay_limits_the_failures_of_a_task_but_not_its_polls(rig, is_failing, last_retry, state):
    is_fixed = False

    @rig.task(bind=True, max_retries=10)
    def poll(self):
        assert is_fixed
        rig.calls.append(self.request.retries)
        if is_failing:
            try:
                raise OSError
            except OSError:
                self.retry(countdown=0)
        if self.request.retries < 5:
            self.retry(countdown=0)

    result = poll.delay()
    rig.work()
    is_fixed = True
    recover(rig, "poll")

    assert rig.calls == list(range(last_retry + 1))
    assert rig.celery.AsyncResult(result.id).state == state


@pytest.mark.parametrize(("addresses", "dead_count"), [("aBCd", 0), ("aB!", 1)], ids=["several", "then-raises"])
def test_every_retry_that_a_run_sends_is_run(rig, addresses, dead_count):
    """django-celery-email retries each failed message of a batch in this way."""

    @rig.task(bind=True)
    def send(self, addresses):
        for address in addresses:
            assert address.isalpha()
            if address.isupper():
                self.retry([address.lower()], countdown=0, throw=False)
            else:
                rig.calls.append(address)

    send.delay(addresses)
    rig.work()
    rig.work()

    assert sorted(rig.calls) == sorted(addresses.lower().strip("!"))
    assert len(rig.app.operations.dead_letters().items) == dead_count


def test_corrected_job_becomes_the_tasks_result(rig):
    result = rig.task(lambda number: 1 / number, name="invert").delay(0)
    rig.work()
    ((payload,),) = rig.rows("SELECT payload FROM @delivery")
    corrected = json.loads(bytes(payload)) | {"args": [2]}
    rig.app.correct(rig.job(result).id, corrected, reason="wrong number", allow_in_doubt=True)
    rig.work()
    assert rig.celery.AsyncResult(result.id).get(timeout=0) == 0.5


def test_autoretry_without_a_limit_ends_with_the_budget(rig, monkeypatch):
    monkeypatch.setattr(bridge, "MIN_BUDGET", 3)

    def fail():
        raise OSError

    options = {"autoretry_for": (OSError,), "default_retry_delay": 0}
    endless = rig.task(fail, name="endless", max_retries=None, **options).apply_async(link_error=errback(rig))
    patient = rig.task(fail, name="patient", max_retries=4, **options).delay()
    rig.work()

    assert [(rig.job(result).disposition, rig.job(result).attempt) for result in (endless, patient)] == [
        ("dead", 3),
        ("dead", 5),
    ]
    assert (type(endless.result), type(patient.result)) == (MaxRetriesExceededError, OSError)
    assert rig.job_count("errback") == rig.job_count(CALLBACK) == 1


@pytest.mark.parametrize("acks_late", [False, True])
def test_lost_attempt_is_repeated_only_with_acks_late(rig, acks_late):
    def on_failure(self, error, *_):
        rig.calls.append(type(error))

    task = rig.task(lambda: rig.calls.append("ran"), name="charge", acks_late=acks_late, on_failure=on_failure)
    rig.work()
    result = task.apply_async(link_error=errback(rig))
    lose_worker(rig, "charge")
    assert result.state == ("PENDING" if acks_late else "FAILURE")
    rig.app._drain_sandbox = lambda: None  # the solo lane then needs no importable application
    rig.work()

    assert rig.calls == (["ran"] if acks_late else [WorkerLostError])
    assert (rig.job(result).disposition, rig.job_count("errback")) == (("delivered", 0) if acks_late else ("dead", 1))


def test_success_after_the_lease_has_expired_still_continues_the_chain(rig):
    @rig.task(acks_late=True)
    def slow():
        rig.app.pause(handler="slow", reason="no second attempt")
        rig.harness.change("UPDATE @delivery_state SET leased_until = started_at + 1")
        asyncio.run(rig.app.ledger.reap(100, [0.5], ()))
        return 1

    result = (slow.s() | rig.task(lambda number: number + 1, name="add").s())()
    rig.work()
    assert "late_delivered" in {kind for (kind,) in rig.rows("SELECT kind FROM @transition")}
    assert (result.parent.get(timeout=0), result.get(timeout=0), rig.job_count("add")) == (1, 2, 1)


def test_failing_hook_does_not_double_the_errback(rig):
    def on_failure(self, *_):
        raise KeyError

    result = rig.task(lambda: 1 / 0, name="charge", on_failure=on_failure).apply_async(link_error=errback(rig))
    with pytest.warns(RuntimeWarning, match="outside body"):
        rig.work()
    assert (result.state, rig.job(result).last_error, rig.job_count("errback")) == ("FAILURE", "ZeroDivisionError", 1)


def test_rejected_write_makes_a_dead_letter_without_the_other_writes(rig):
    def on_success(self, *_):
        rig.celery.redrive_bridge.write(("unsupported",))

    charge = rig.task(lambda: rig.calls.append("ran"), name="charge", acks_late=True, on_success=on_success)
    result = charge.apply_async(link=rig.task(lambda _: None, name="ship").s(), link_error=errback(rig))
    rig.work()
    rig.work(after_s=600)

    assert (rig.calls, result.state, rig.job(result).last_error) == (["ran"], "FAILURE", "WritesRejected")
    assert (rig.job_count("ship"), rig.job_count("errback")) == (0, 1)


def test_middleware_error_repeats_only_a_task_that_has_not_started(rig):
    @rig.app.hooks.around_job
    def middleware(context, payload):
        if payload["args"] == ["before"] and context.attempt == 1:
            raise OSError
        yield
        if payload["args"] == ["after"]:
            raise OSError

    task = rig.task(lambda when: rig.calls.append(when), name="task")
    before, after = task.delay("before"), task.delay("after")
    rig.work()
    assert rig.calls == ["after"]
    rig.work(after_s=5)
    assert (rig.calls, before.state, after.state) == (["after", "before"], "SUCCESS", "FAILURE")


@pytest.mark.critical
def test_crash_and_time_limit_in_a_child_run_celerys_failure_code_once(children):
    rig = children

    def crash(self):
        if not self.request.delivery_info["redelivered"]:
            os._exit(1)

    on_error = errback(rig)
    options = {"bind": True, "acks_late": True}
    crashed = rig.task(crash, name="crash", **options).apply_async(link_error=on_error)
    repeated = rig.task(crash, name="repeated", reject_on_worker_lost=True, **options).apply_async(link_error=on_error)
    hang = rig.task(lambda self: threading.Event().wait(), name="hang", **options)
    timed_out = hang.apply_async(time_limit=0.2, link_error=on_error)
    waiting = rig.task(lambda: crashed.get(timeout=0), name="wait").delay()
    rig.work()
    rig.work(after_s=5)

    assert (type(crashed.result), type(timed_out.result)) == (WorkerLostError, TimeLimitExceeded)
    assert (repeated.state, rig.job(repeated).attempt, rig.job(crashed).attempt) == ("SUCCESS", 2, 1)
    assert rig.job_count("errback") == rig.job_count(CALLBACK) == 2
    assert "Never call result.get()" in str(waiting.result)
