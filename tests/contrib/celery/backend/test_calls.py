"""Celery's calls, results and workflows on the ledger."""

import json
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import pytest
from celery import _state, group, shared_task, signals
from celery.exceptions import Ignore, Reject, TaskRevokedError

from redrive import ResultUnavailable
from redrive.errors import ConfigError, PayloadTooLarge

pytestmark = [pytest.mark.slow, pytest.mark.promise("celery-calls"), pytest.mark.full_except("postgres")]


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


def test_values_keep_celerys_types(rig):
    value = [Decimal("1.10"), datetime(2030, 1, 1, tzinfo=UTC), b"\xff", float("inf"), "\0é", None]
    result = rig.task(lambda value: value, name="echo").delay(value)
    rig.work()
    assert result.get(timeout=0) == value


def test_group_links_and_built_in_tasks_run(rig):
    add = rig.task(lambda a, b: a + b, name="add")
    record = rig.task(lambda value: rig.calls.append(value), name="record")
    members = group(add.s(n, n) for n in range(3))()
    members.save()
    chunks = add.chunks([(1, 1), (2, 2), (3, 3)], 2)()
    add.apply_async((5, 5), link=record.s())
    rig.work()

    assert rig.celery.GroupResult.restore(members.id).get(timeout=1) == [0, 2, 4]
    assert (chunks.get(timeout=1), rig.calls) == ([[2, 4], [6]], [10])
    members.delete()
    assert rig.celery.GroupResult.restore(members.id) is None


def test_replacement_and_repeated_id_run_as_new_jobs(rig):
    add = rig.task(lambda a, b: a + b, name="add")
    double = rig.task(lambda self, n: self.replace(add.s(n, n)), name="double", bind=True)
    replaced = (double.s(2) | add.s(1))()
    add.apply_async((1, 1), task_id="same")
    rig.work()
    assert (replaced.parent.get(timeout=0), replaced.get(timeout=0)) == (4, 5)

    again = add.apply_async((1, 1), task_id="same")
    assert again.state == "PENDING"
    rig.work()
    assert (again.get(timeout=0), rig.job_count("add")) == (2, 4)


def test_signals_and_hooks_run_in_celerys_order(rig):
    def hook(name):
        return lambda *args, **kwargs: rig.calls.append(name)

    names = ("before_task_publish", "task_received", "task_prerun", "task_success", "task_postrun")
    receivers = {getattr(signals, name): hook(name) for name in names}
    hooks = {name: hook(name) for name in ("before_start", "on_success", "after_return")}
    task = rig.task(lambda: rig.calls.append("body"), name="noop", **hooks)
    for signal, receiver in receivers.items():
        signal.connect(receiver)
    try:
        task.delay()
        rig.work()
    finally:
        for signal, receiver in receivers.items():
            signal.disconnect(receiver)
    assert rig.calls == [*names[:3], "before_start", "body", "on_success", "task_success", "after_return", names[4]]


def test_sends_and_states_from_the_body_are_immediate_and_later_ones_wait_for_the_outcome(rig):
    child = rig.task(lambda: None, name="child")

    def on_success(self, *_):
        child.delay()
        rig.calls.append(rig.job_count("child"))

    @rig.task(bind=True, on_success=on_success)
    def parent(self):
        child.apply(link=child.si())  # its end is not the end of this body
        self.update_state(state="PROGRESS", meta={"done": 1})
        child.delay()
        progress = self.AsyncResult(self.request.id)
        rig.calls.extend([progress.state, progress.info])
        rig.calls.append(rig.job_count("child"))

    result = parent.delay()
    rig.work()
    state, info, during_body, after_body = rig.calls
    assert (state, info, result.state) == ("PROGRESS", {"done": 1}, "SUCCESS")
    assert during_body == after_body == rig.job_count("child") - 1 > 0


def test_ignore_and_reject(rig):
    @rig.task(bind=True, acks_late=True)
    def refuse(self, how):
        if self.request.delivery_info["redelivered"]:
            return "second time"
        raise Ignore if how == "ignore" else Reject("no", requeue=how == "requeue")

    results = [refuse.delay(how) for how in ("ignore", "drop", "requeue")]
    rig.work()
    rig.work(after_s=5)
    assert [result.state for result in results] == ["PENDING", "FAILURE", "SUCCESS"]
    assert [rig.job(result).disposition for result in results] == ["no_op", "dead", "delivered"]


def test_eta_queue_and_expiry_map_to_the_job(rig):
    task = rig.task(lambda: rig.calls.append(1), name="task")
    ledger_now = datetime.fromtimestamp(rig.harness.clock() / 1e6, UTC)
    rig.celery.amqp.queues.select_add("reports")
    later = task.apply_async(eta=ledger_now + timedelta(hours=1), queue="reports")
    already_expired = task.apply_async(expires=-1)
    rig.work()
    assert later.state == "PENDING"
    assert [json.loads(text)["pool"] for (text,) in rig.rows("SELECT options FROM @job_options")] == ["reports"]
    rig.work(after_s=3600)
    assert (later.state, rig.calls, rig.job(already_expired).disposition) == ("SUCCESS", [1], "no_op")
    with pytest.raises(TaskRevokedError):
        already_expired.get(timeout=0)


def test_ledger_expires_a_waiting_task(rig):
    ledger_now = datetime.fromtimestamp(rig.harness.clock() / 1e6, UTC)
    expires = max(ledger_now, datetime.now(UTC)) + timedelta(minutes=1)
    result = rig.task(lambda: rig.calls.append(1), name="task").apply_async(expires=expires)
    rig.work(after_s=(expires - ledger_now).total_seconds())
    assert (result.state, rig.job(result).is_expired, rig.calls) == ("REVOKED", True, [])


@pytest.mark.parametrize("name", ["cleanup", "queue.orders", "send mail/é"])
def test_any_task_name_gets_a_handler(rig, name):
    rig.task(lambda: "ran", name=name)
    result = rig.celery.send_task(name)
    rig.work()
    assert result.get(timeout=0) == "ran"


def test_worker_finds_the_tasks_that_celery_imports_later(rig, tmp_path, monkeypatch):
    (package := tmp_path / "late_shop").mkdir()
    (package / "__init__.py").touch()
    (package / "tasks.py").write_text(
        "import celery\n@celery.current_app.task(shared=False)\ndef late(): return 'found'\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    rig.celery.set_current()
    rig.celery.autodiscover_tasks(["late_shop"])
    # Otherwise every Celery application of a later test would have the shared task.
    monkeypatch.setattr(_state, "_on_app_finalizers", set(_state._on_app_finalizers))

    @shared_task(name="bridge.shared")
    def shared():
        return "shared"

    results = [rig.celery.send_task("late_shop.tasks.late"), shared.delay()]
    assert "late_shop.tasks.late" not in rig.celery.tasks
    rig.work()
    assert [result.get(timeout=0) for result in results] == ["found", "shared"]


def test_ignored_and_forgotten_results_are_not_stored(rig):
    task = rig.task(lambda: "value", name="task")
    ignored, forgotten = task.apply_async(ignore_result=True), task.delay()
    rig.work()
    forgotten.forget()
    assert (ignored.state, forgotten.state) == ("PENDING", "PENDING")
    assert rig.rows("SELECT value FROM @job_result") == []


def test_unserializable_result_fails_only_an_application_with_a_result_backend(rig):
    task = rig.task(lambda: object(), name="task")
    with_backend = task.delay()
    rig.work()
    rig.celery.conf.result_backend = None
    without_backend = task.delay()
    rig.work()
    assert (with_backend.state, rig.job(without_backend).disposition) == ("FAILURE", "delivered")
    with pytest.raises(ResultUnavailable, match="object cannot be serialized"):
        without_backend.get(timeout=0)


def test_unusable_message_is_refused_by_the_send(rig):
    task = rig.task(lambda value: None, name="task")
    with pytest.raises(ConfigError, match="json"):
        task.apply_async([1], serializer="pickle")
    with pytest.raises(PayloadTooLarge):
        task.delay("x" * rig.app.max_payload_bytes)
    assert rig.job_count("task") == 0
