"""A workflow keeps the work of its finished tasks when its next step is hard to send."""

import pytest
from celery import chord
from kombu import Exchange, Queue
from tests.support.celery_chords import define_tasks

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
