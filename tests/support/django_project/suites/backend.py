"""The backend for django.tasks."""

# ruff: noqa: PT027 - these tests run without pytest

import io
import sys
from dataclasses import replace
from datetime import timedelta
from unittest import mock

from asgiref.sync import async_to_sync
from django import tasks
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.core.management import call_command
from django.db import transaction
from django.tasks import default_task_backend, exceptions, signals
from django.test import TestCase, TransactionTestCase
from django.utils import timezone
from shop import background
from shop.background import calls, create_group, echo, flaky, hang, unserializable, urgent
from shop.tasks import groups

from redrive import UNIQUE, NoOp, PayloadTooLarge, Policy
from redrive.contrib.django import app
from redrive.contrib.django.backend import RedriveBackend
from redrive.contrib.django.backend.calls import DECLARED
from redrive.contrib.django.conf import read_config
from redrive.contrib.django.testing import DjangoSandbox
from redrive.errors import JobCancelled, ResultUnavailable

TaskResultDoesNotExist, TaskResultMismatch = exceptions.TaskResultDoesNotExist, exceptions.TaskResultMismatch


@tasks.task
def skip():
    raise NoOp


@tasks.task
def call_skip():
    skip.call()


@tasks.task
async def call_skip_async():
    await skip.acall()


class Enqueue(TestCase):
    def test_task_result_is_visible_inside_its_transaction_and_gone_after_rollback(self):
        with transaction.atomic():
            task = echo.using(priority=7, queue_name="emails", run_after=timezone.now() + timedelta(days=9))
            result = echo.get_result(task.enqueue(value=(1, {2: b"x"})).id)
            assert (result.status, result.task, result.kwargs) == ("READY", task, {"value": [1, {"2": "x"}]})
            transaction.set_rollback(True)
        self.assertRaises(TaskResultDoesNotExist, result.refresh)

    def test_get_result_rejects_malformed_ids_and_ids_of_other_backends(self):
        foreign = [groups.create_group.enqueue("x").delivery_id, echo.using(backend="retrying").enqueue().id]
        for result_id in ["", "\0", 7, "dlv_" + "0" * 26, *foreign]:
            self.assertRaises(TaskResultDoesNotExist, default_task_backend.get_result, result_id)
        self.assertRaises(TaskResultMismatch, urgent.get_result, echo.enqueue().id)

    def test_result_is_unchanged_by_a_refresh_while_the_task_is_pending(self):
        result = echo.enqueue(1)
        assert echo.get_result(result.id) == result
        assert abs(result.enqueued_at - timezone.now()) < timedelta(minutes=1)

    def test_broken_alias_does_not_affect_other_backends(self):
        with self.settings(TASKS={**settings.TASKS, "missing": {"BACKEND": "no.such.Backend"}}):
            assert echo.get_result(echo.enqueue().id).status == "READY"
            with self.assertLogs("redrive.django", "WARNING"), DjangoSandbox() as box:
                result = echo.enqueue("ran")
                box.drain()
                assert echo.get_result(result.id).return_value == "ran"

    def test_enqueue_rejects_arguments_that_are_not_json_serializable(self):
        self.assertRaises(TypeError, echo.enqueue, timezone.now())
        shared = []
        for _ in range(40):
            shared = [shared, shared]
        self.assertRaises(PayloadTooLarge, echo.enqueue, shared)

    def test_naive_datetimes_work_when_django_time_zone_support_is_off(self):
        with self.settings(USE_TZ=False):
            before = timezone.now() - timedelta(minutes=1)
            result = echo.get_result(echo.using(run_after=before).enqueue().id)
            assert before < result.enqueued_at < before + timedelta(minutes=10)

    def test_reuse_setting_rejects_text_from_an_environment_variable(self):
        with self.settings(REDRIVE={"REUSE_CONNECTIONS": "false"}):
            self.assertRaisesMessage(ImproperlyConfigured, "REUSE_CONNECTIONS", read_config)

    def test_invalid_settings_name_the_backend(self):
        for params in [{"QUEUES": ["a b"]}, *({"OPTIONS": {name: "x"}} for name in ("retries", "policy", "timeout"))]:
            self.assertRaisesMessage(ImproperlyConfigured, "TASKS['other']", RedriveBackend, "other", params)


class Run(TransactionTestCase):
    def setUp(self):
        calls.clear()
        self.box = self.enterContext(DjangoSandbox())
        self.signals = {}
        for signal in (signals.task_enqueued, signals.task_started, signals.task_finished):
            signal.connect(self.receive, sender=RedriveBackend)
            self.addCleanup(signal.disconnect, self.receive, sender=RedriveBackend)

    def receive(self, task_result, **_):
        self.signals.setdefault(task_result.id, []).append(task_result.status)
        raise RuntimeError("a broken receiver must not change the outcome")

    def drain(self, *results):
        self.box.drain(may_die=True)
        for result in results:
            result.refresh()
        return results

    def test_no_op_of_a_called_task_is_not_signalled_as_the_callers_success(self):
        for result in self.drain(call_skip.enqueue(), call_skip_async.enqueue()):
            assert self.signals[result.id] == ["READY", "RUNNING", "FAILED"]

    def test_successful_task_stores_its_result_timestamps_and_sends_signals(self):
        moved = background.declared_elsewhere.using(backend="default").enqueue()
        del DECLARED[moved.task.module_path]  # a worker never sees the call to using()
        results = self.drain(
            flaky.enqueue(0), async_to_sync(create_group.aenqueue)("a"), moved, unserializable.enqueue()
        )
        assert [task_result.return_value for task_result in results[:3]] == [[1, results[0].id, "RUNNING"], "a", "ran"]
        self.assertRaises(ResultUnavailable, lambda: results[3].return_value)
        for result in results:
            assert (result.status, result.attempts, result.errors) == ("SUCCESSFUL", 1, [])
            assert result.enqueued_at <= result.started_at <= result.finished_at
            assert self.signals[result.id] == ["READY", "RUNNING", "SUCCESSFUL"]

    def test_starting_task_has_the_result_that_the_ledger_reports(self):
        starts = []

        def compare(task_result, **_):
            starts.append((task_result, default_task_backend.get_result(task_result.id)))

        signals.task_started.connect(compare)
        self.addCleanup(signals.task_started.disconnect, compare)
        replayed, corrected = flaky.enqueue(1), flaky.enqueue(9)
        echo.using(run_after=timezone.now() + timedelta(hours=1), priority=7, queue_name="emails").enqueue()
        app.enqueue(flaky.module_path, {"failures": 1}, key="retried", policy=Policy(max_attempts=2))
        with mock.patch("redrive.ledger.tables.pools.time_in_django_key", return_value=None):  # as 0.8.0 enqueues
            echo.enqueue()
        self.drain()
        app.correct(corrected.id, {"task": flaky.module_path, "args": [0]}, reason="typo", allow_in_doubt=True)
        options = ["--handler", flaky.module_path, "--allow-in-doubt", "--reason", "fixed", "--yes"]
        call_command("redrive", "recover", *options, stdout=io.StringIO())
        assert self.drain(replayed)[0].status == "SUCCESSFUL"
        assert sorted(started.attempts for started, _ in starts) == [1] * 6 + [2] * 2
        for started, stored in starts:
            self.assertEqual(started, stored)  # noqa: PT009

    def test_calls_with_the_same_key_are_duplicates(self):
        first = echo.enqueue("once")
        (stored,) = self.box.deliveries()
        self.box.clock.advance("1m")
        enqueue = app.enqueue
        with mock.patch.object(
            type(app), "enqueue", lambda _, *args, **options: enqueue(*args, **options | {"key": stored.view.key})
        ):
            assert echo.enqueue("once").id == first.id

    def test_failed_and_retried_tasks_report_their_status_errors_and_signals(self):
        cancelled, retrying = echo.enqueue(), flaky.using(backend="retrying", queue_name="any name")
        app.cancel(cancelled.id, reason="not needed")
        retried, *failed = self.drain(
            retrying.enqueue(2), flaky.enqueue(1), retrying.enqueue(3), hang.enqueue(), cancelled
        )
        assert (retried.return_value[0], retried.attempts, len(retried.errors)) == (3, 3, 2)
        assert retried.started_at < retried.last_attempted_at
        assert all(failed_result.status == "FAILED" and failed_result.finished_at for failed_result in failed)
        classes = [[error.exception_class for error in failed_result.errors] for failed_result in failed]
        assert classes == [[KeyError], [KeyError] * 3, [TimeoutError], [JobCancelled]]
        assert "shop/background.py" in failed[0].errors[0].traceback
        assert ["mailbox" in failed_result.errors[0].traceback for failed_result in failed[:2]] == [False, True]
        assert failed[0].errors[0].traceback.endswith("in flaky\nKeyError\n")
        assert failed[1].errors[0].traceback.endswith("in flaky\nKeyError: 'mailbox'\n")
        for result in failed[:3]:
            assert self.signals[result.id] == ["READY", *["RUNNING"] * result.attempts, "FAILED"]

    def test_failed_task_is_not_retried_unless_it_has_its_own_retry_policy(self):
        failed = flaky.enqueue(1)
        payload = {"task": flaky.module_path, "args": [1]}
        retried = app.enqueue("django.default", payload, key=UNIQUE, policy=Policy(max_attempts=2))
        self.drain()
        assert [(dead.delivery, dead.cause, dead.attempts, dead.ambiguous) for dead in self.box.dead_letters()] == [
            (failed.id, "attempts_exhausted", 1, True)
        ]
        assert flaky.get_result(retried.delivery_id).return_value[0] == 2

    def test_tasks_run_by_priority_and_not_before_run_after(self):
        app.worker_settings = replace(app.worker_settings, slots=1)
        later = echo.using(run_after=timezone.now() + timedelta(days=30), priority=100).enqueue("later")
        for priority in (-1, 0, 1, 50):
            echo.using(priority=priority).enqueue(priority)
        urgent.enqueue()
        self.drain(later)
        assert calls == [50, "urgent", 1, 0, -1, "later"], calls
        assert later.started_at >= later.task.run_after

    def test_payload_naming_an_undeclared_task_is_dead_lettered_without_importing_it(self):
        names = ["shop.background.undeclared", "shop.background.echo.func", "this.s"]
        valid = {"task": echo.module_path, "args": ["valid"]}
        payloads = [None, valid | {"args": "x"}, valid | {"priority": "x"}, *({"task": name} for name in names)]
        jobs = [app.enqueue("django.default", payload, key=UNIQUE).delivery_id for payload in payloads]
        app.enqueue("django.default", valid, key=UNIQUE)
        self.drain()
        assert {dead_letter.delivery: dead_letter.category for dead_letter in self.box.dead_letters()} == dict.fromkeys(
            jobs, "payload_invalid"
        )
        for job in jobs:
            self.assertRaises(TaskResultDoesNotExist, default_task_backend.get_result, job)
        assert calls == ["valid"]
        assert "this" not in sys.modules
