"""A workflow keeps the work of its finished tasks when its next step is hard to send."""

import asyncio

import pytest
from celery import chord, group
from kombu import Exchange, Queue
from tests.support.celery_chords import define_tasks, recover

from redrive import InvalidInput, NotFound

pytestmark = [pytest.mark.slow, pytest.mark.full_except("sqlite")]


def test_next_steps_can_exceed_the_payload_limit(rig):
    _, body, _ = define_tasks(rig)
    rig.app.max_payload_bytes = 8000
    export = rig.task(lambda: "x" * 9000, name="export")
    results = [(export.s() | body.s())(), chord([export.s(), export.s()])(body.s())]
    rig.work()

    assert [result.get(timeout=0) for result in results] == ["x" * 9000, ["x" * 9000] * 2]


def test_chord_whose_body_is_refused_completes_after_the_fix(rig):
    echo, body, errback = define_tasks(rig)
    result = chord([echo.s(1), echo.s(2)])(body.s().set(exchange="bank", routing_key="paid").on_error(errback.s()))
    rig.work()
    assert (result.state, rig.calls) == ("PENDING", [])

    rig.celery.amqp.queues.select_add(Queue("payments", Exchange("bank"), "paid"))
    rig.work(after_s=3600)

    assert rig.calls == [[1, 2]]


def test_hook_can_forget_one_task_and_revoke_another(rig):
    echo, _, _ = define_tasks(rig)
    reminder = echo.apply_async([1], countdown=10**8)

    def on_success(self, *_):
        rig.celery.AsyncResult("earlier").forget()
        reminder.revoke()

    rig.task(lambda: None, name="pay", on_success=on_success).delay()
    rig.work()

    assert reminder.state == "REVOKED"


@pytest.mark.parametrize("shape", ["chain", "chord"])
def test_step_without_a_valid_tenant_fails_alone_and_is_replayed_in_its_tenant(rig, shape):
    echo, body, errback = define_tasks(rig)
    tenants = {"echo": "shop", "body": ""}
    rig.celery.redrive_bridge.tenant = lambda call: tenants.get(call.name)
    first = echo.s(1) if shape == "chain" else group(echo.s(1), echo.s(2))
    result = (first | body.s().on_error(errback.s()))()
    rig.work()
    assert (result.parent.successful(), result.state, rig.calls) == (True, "FAILURE", [InvalidInput])

    tenants["body"] = "acme"
    asyncio.run(rig.app.ledger.register_worker("idle", [("body", 1)]))
    recover(rig, rig.job(result).id)

    assert rig.calls[1:] == [rig.celery.AsyncResult(result.id).get(timeout=0)] == [result.parent.get(timeout=0)]
    assert rig.job(result).tenant == "acme"


@pytest.mark.parametrize("awaited", ["task", "chain", "group", "itself"])
def test_hook_cannot_wait_for_a_result_that_commits_after_it(rig, awaited):
    echo, _, _ = define_tasks(rig)
    finished = echo.delay(0)
    rig.work()

    def on_success(self, value, task_id, *_):
        workflows = {"task": echo.s(1), "chain": echo.s(1) | echo.s(), "group": group(echo.s(1), echo.s(2))}
        result = workflows[awaited].delay() if awaited in workflows else self.AsyncResult(task_id)
        with pytest.raises(NotFound, match="in a hook or errback"):
            result.get(timeout=0.1)
        rig.calls.append(finished.get(timeout=0))

    result = rig.task(lambda: None, name="pay", on_success=on_success).delay()
    rig.work()

    assert (rig.calls, result.state) == ([0], "SUCCESS")
