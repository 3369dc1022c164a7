"""Each Django task has a handler and options of its own, and the name of its queue still covers it."""

# ruff: noqa: PT027 - these tests run without pytest

import sys
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from unittest.mock import patch

from django.conf import settings
from django.core import mail
from django.core.exceptions import ImproperlyConfigured
from django.tasks import default_task_backend, signals
from django.tasks import task as django_task
from django.test import TransactionTestCase, override_settings
from shop.background import calls, create_group, echo, flaky, hang, urgent
from vendored import outages, purge, reindex

from redrive import UNIQUE, Failure, Policy
from redrive.contrib.django import app
from redrive.contrib.django.backend import RedriveBackend, execution, registration
from redrive.contrib.django.backend.calls import DECLARED
from redrive.contrib.django.discovery import discover_tasks
from redrive.contrib.django.testing import DjangoSandbox
from redrive.domain.limits import Gate, GateKind, Rate
from redrive.domain.sensitive import is_encrypted
from redrive.errors import ConfigError, PayloadInvalid, TooMuchWaiting
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.operations.limits.scopes import scope_options
from redrive.operations.pause.report import index_pauses
from redrive.runtime.deployment import forget_application
from redrive.worker import pool_routes

QUEUE = Gate(GateKind.HANDLER, "django.default")


@django_task
def send_mail(email_id, lang="en", copies=1):
    raise KeyError


@django_task(takes_context=True)
def mark_unsent(context, email_id, lang, failure: Failure):
    calls.append((email_id, lang, failure.task))


def with_task_options(task_options):
    default = {**settings.TASKS["default"], "OPTIONS": {"tasks": task_options}}
    return override_settings(TASKS={**settings.TASKS, "default": default})


class SandboxCase(TransactionTestCase):
    def setUp(self):
        calls.clear()
        outages.clear()
        self.box = self.enterContext(DjangoSandbox())

    def statuses(self, *results):
        return [default_task_backend.get_result(result.id).status for result in results]

    def run_due(self, **worker_options):
        original = app.worker_settings
        app.worker_settings = replace(original, **worker_options)
        try:
            return app.run(burst=True)
        finally:
            app.worker_settings = original


class JobOptions(SandboxCase):
    def test_failure_callback_gets_the_arguments_by_name(self):
        @app.task(name="cleanup_flaky")
        def cleanup(failures: int, failure: Failure) -> None:
            calls.append((failures, failure.arguments))

        self.addCleanup(app.remove_handler, "cleanup_flaky")
        with with_task_options({flaky.module_path: {"on_failure": "cleanup_flaky"}}):
            flaky.enqueue(3)
            self.run_due()
        assert calls == [(3, {"failures": 3})]

    def test_django_callback_gets_the_failure_and_the_arguments_that_it_declares(self):
        @app.task(name="typed_mail", max_attempts=1, on_failure=mark_unsent)
        def typed_mail(email_id: int, lang: str = "de", copies: int = 1) -> None:
            raise KeyError

        self.addCleanup(app.remove_handler, "typed_mail")
        with with_task_options({send_mail.module_path: {"on_failure": mark_unsent.module_path}}):
            send_mail.enqueue(1, copies=2)
            typed_mail.enqueue(2, copies=2)
            self.run_due()
        assert sorted(calls) == [(1, "en", send_mail.module_path), (2, "de", "typed_mail")]

    def test_worker_refuses_a_callback_that_needs_an_argument_which_a_django_task_lacks(self):
        app.task(name="typed_cleanup")(lambda email_id: None)
        self.addCleanup(app.remove_handler, "typed_cleanup")
        for callback in (mark_unsent.module_path, "typed_cleanup"):
            with with_task_options({echo.module_path: {"on_failure": callback}}):
                echo.enqueue()
                self.assertRaisesMessage(ConfigError, "requires email_id", self.run_due)
        echo.enqueue()  # restores the handlers

    def test_one_task_can_be_sensitive_and_another_can_expire(self):
        app.configure_webhooks(secret_keys="k" * 32)
        with with_task_options({"*.echo": {"sensitive": True}, "*.urgent": {"expires": "5s"}}):
            results = [echo.enqueue("secret"), urgent.enqueue()]
            with patch.object(registration, "route_of", return_value=("django.default", None)):
                results.append(echo.enqueue("queued"))
            assert [is_encrypted(app.show(result.id).content_type) for result in results] == [True, False, True]
            self.box.clock.advance("10s")
            self.run_due()
        assert sorted(calls) == ["queued", "secret"]


class QueueNames(SandboxCase):
    def test_pausing_a_task_stops_no_other_and_pausing_a_queue_stops_all_of_its_tasks(self):
        app.pause(handler=echo.module_path, as_is=True, reason="test")
        paused, other = echo.enqueue(), urgent.enqueue()
        self.run_due()
        assert self.statuses(paused, other) == ["READY", "SUCCESSFUL"]
        app.pause(**scope_options(QUEUE), reason="test")
        app.resume(handler=echo.module_path, reason="test")
        elsewhere = echo.using(queue_name="emails").enqueue()
        assert self.run_due().kept_back.count == 1
        assert self.statuses(paused, elsewhere) == ["READY", "SUCCESSFUL"]
        assert app.operations.due().due.count == app.operations.due().startable.count == 0
        (blocker,) = [blocker for blocker in app.insight.health().blockers if blocker.code != "no_worker"]
        assert (blocker.code, blocker.name, blocker.waiting.count) == ("paused", QUEUE.name, 1)
        assert index_pauses(app.list_pauses()).for_delivery(echo.module_path, "", "default")
        self.box.clock.advance("3d")  # longer than the task's max_age
        self.run_due()
        app.resume(**scope_options(QUEUE), reason="test")
        self.box.drain()
        assert self.statuses(paused) == ["SUCCESSFUL"]

    def test_limits_of_a_queue_are_shared_by_its_tasks_and_by_jobs_of_earlier_releases(self):
        app.limits.set(QUEUE, rate=Rate.parse("1/h"), max_waiting=3)
        echo.enqueue(1)
        urgent.enqueue()
        app.enqueue(QUEUE.name, {"task": echo.module_path, "args": [2]}, key=UNIQUE)
        self.assertRaises(TooMuchWaiting, flaky.enqueue, 0)
        echo.using(queue_name="emails").enqueue("elsewhere")
        for count in (2, 3, 4):
            self.run_due()
            assert len(calls) == count
            self.box.clock.advance("1h")

    def test_filters_that_name_a_queue_select_its_tasks(self):
        failed, _ = flaky.enqueue(1), flaky.using(queue_name="emails").enqueue(1)
        waiting = DeliveryFilter(handler=QUEUE.name, dispositions=[0])
        assert [view.id for view in app.operations.search(waiting).items] == [failed.id]
        self.box.assert_enqueued(QUEUE.name, scope=flaky.module_path, times=1)
        self.box.drain(may_die=True)
        (letter,) = app.operations.dead_letters(DeadLetterFilter(handler=QUEUE.name)).items
        assert (letter.delivery, letter.handler) == (failed.id, flaky.module_path)

    def test_recovery_of_a_task_names_the_pause_of_its_queue(self):
        flaky.enqueue(1)
        self.box.drain(may_die=True)
        app.pause(**scope_options(QUEUE), reason="test")
        flaky.enqueue(0)
        preview = app.preview_recovery(handler=flaky.module_path, allow_in_doubt=True, resume=True)
        assert preview.replay.resume_commands == (f"redrive resume --handler {QUEUE.name} --reason fixed",)

    def test_correction_must_match_the_parameters_of_its_task(self):
        failed = flaky.enqueue(1)
        self.box.drain(may_die=True)
        for payload in ({}, {"failures": 0, "typo": 0}, [0], {"task": flaky.module_path, "args": [0, 0]}):
            self.assertRaises(PayloadInvalid, app.correct, failed.id, payload, reason="test", allow_in_doubt=True)
        corrected = app.correct(failed.id, {"failures": 0}, reason="test", allow_in_doubt=True)
        self.box.drain(may_die=True)
        assert self.statuses(corrected) == ["SUCCESSFUL"]

    def test_failure_of_an_earlier_releases_job_names_its_line_and_no_other_task_fixes_it(self):
        outages.add("purge")
        for _ in range(5):
            app.enqueue(QUEUE.name, {"task": purge.module_path}, key=UNIQUE)
        app.enqueue(QUEUE.name, {"task": echo.module_path}, key=UNIQUE, delay="1m")
        self.box.drain(may_die=True)
        (group,) = app.failures.list().groups
        assert (group.state, group.location.partition(":")[0]) == ("failing", "vendored/__init__.py")

    def test_workers_select_tasks_by_queue_by_pool_and_by_name(self):
        for selection, expected in [
            ({"handlers": ("django.emails",)}, ["emails"]),
            ({"pools": ("django.emails",)}, ["emails"]),
            ({"exclude_handlers": ("django.emails",)}, ["default", "urgent"]),
            ({"handlers": (echo.module_path,)}, ["default", "emails"]),
            ({"exclude_handlers": (echo.module_path,)}, ["urgent"]),
            ({"pools": ("default",)}, ["default", "emails", "urgent"]),
            ({"exclude_handlers": ("django.*",)}, []),
        ]:
            calls.clear()
            for queue in ("default", "emails"):
                echo.using(queue_name=queue).enqueue(queue)
            urgent.enqueue()
            self.run_due(**selection)
            assert sorted(calls) == expected, (selection, calls)
            self.box.drain()
            assert len(calls) == 3

    def test_worker_with_many_tasks_finds_the_jobs_of_every_priority(self):
        self.enterContext(patch.object(pool_routes, "_MAX_FULLY_DECLARED", 0))
        for priority in (-1, 0, 1, 50):
            echo.using(priority=priority).enqueue(priority)
        self.run_due(slots=1)
        assert calls == [50, 1, 0, -1]


class SharedLedger(SandboxCase):
    """The applications billing and shop have the same queues, and this process plays each in turn."""

    def setUp(self):
        super().setUp()
        self.enterContext(patch.object(registration, "route_of", return_value=(QUEUE.name, None)))
        self.enterContext(patch.object(execution, "_MAX_LOOKUPS", 1))

    @contextmanager
    def project(self, name, *, without=()):
        """Act as the application ``name``, in which some tasks do not exist."""
        with ExitStack() as stack:
            stack.enter_context(patch.object(app, "name", name))
            stack.enter_context(patch.dict(DECLARED))
            stack.enter_context(patch.dict(app._handlers))
            for task in without:
                del DECLARED[task.module_path], app._handlers[task.module_path]
                stack.enter_context(patch(task.module_path, None))
            yield

    def run_shop(self, excluded=()):
        """Run a worker of shop, which owns no task's handler, for longer than an unknown task is postponed."""
        handlers = {name: app._handlers[name] for name in (QUEUE.name, *excluded)}
        with patch.object(app, "_handlers", handlers), self.project("shop"):
            for _ in range(3):
                self.run_due(exclude_handlers=excluded)
                self.box.clock.advance("61s")

    def test_job_is_left_to_the_application_that_enqueued_it_even_if_both_have_the_task(self):
        with self.project("billing"):
            self.run_due()
            echo.enqueue("billing")
        with self.project("shop"):
            echo.enqueue("shop")
        self.run_shop()
        assert calls == ["shop"]
        with self.project("billing"):
            self.run_due()
        assert calls == ["shop", "billing"]

    def test_job_from_before_the_upgrade_is_left_to_the_application_of_its_task(self):
        with self.project("billing"):
            self.run_due()
        for without, excluded in [([echo], ()), ([], (echo.module_path,))]:
            calls.clear()
            app.enqueue(QUEUE.name, {"task": echo.module_path, "args": ["old"]}, key=UNIQUE)
            with self.project("shop", without=without):
                self.run_shop(excluded)
            assert (calls, list(self.box.dead_letters())) == ([], [])
            with self.project("billing"):
                self.run_due()
            assert calls == ["old"]

    def test_job_of_a_renamed_application_runs_under_its_new_name(self):
        with self.project("billing"):
            self.run_due()
            echo.enqueue("renamed")
        forget_application(app.ledger, "billing", actor="test", reason="renamed")
        self.run_shop()
        assert calls == ["renamed"]


class Options(SandboxCase):
    def setUp(self):
        super().setUp()
        self.addCleanup(discover_tasks)

    def test_settings_give_options_by_path_and_by_pattern(self):
        options = {
            "vendored.purge": {"policy": Policy(max_attempts=2)},
            "vendored.*": {"policy": Policy(max_attempts=4), "timeout": "5m"},
            "*": {"timeout": "1h"},
        }
        outages.add("purge")
        with with_task_options(options):
            purged, failed = purge.enqueue(), flaky.enqueue(1)
            self.box.drain(may_die=True)
            timeouts = [app._handlers[task.module_path].timeout_s for task in (purge, reindex, echo)]
        assert [default_task_backend.get_result(result.id).attempts for result in (purged, failed)] == [2, 1]
        assert timeouts == [300, 300, 3600]

    def test_policies_of_patterns_merge_and_an_age_limit_alone_adds_no_retries(self):
        options = {"*": {"policy": Policy(max_age="7d")}, "vendored.purge": {"policy": Policy(max_attempts=2)}}
        outages.add("purge")
        with with_task_options(options):
            purged, failed = purge.enqueue(), flaky.enqueue(1)
            self.box.drain(may_die=True)
            ages = {app._handlers[task.module_path].policy.max_age for task in (purge, flaky)}
        assert [default_task_backend.get_result(result.id).attempts for result in (purged, failed)] == [2, 1]
        assert ages == {Policy(max_age="7d").max_age}

    def test_mistakes_in_task_options_are_reported(self):
        for options in (["x"], {"*": {"retries": 1}}, {"*": {"policy": 3}}, {"*": {"timeout": "soon"}}):
            parameters = {"OPTIONS": {"tasks": options}}
            self.assertRaisesMessage(ImproperlyConfigured, "TASKS['other']", RedriveBackend, "other", parameters)
        with with_task_options({"vendored.prge": {}}), self.assertLogs("redrive.django", "WARNING") as logs:
            discover_tasks()
        assert "vendored.prge" in logs.output[0]

    def test_schedule_runs_a_task_with_its_payload_as_arguments(self):
        self.enterContext(patch.object(app, "_schedules", {}))
        app.schedule("index", every="1h", payload={"depth": 3})(reindex)
        app.schedule("echo", every="1h", payload={"value": "tick"})(echo)
        self.assertRaises(ConfigError, app.schedule("wrong", every="1h", payload={"dept": 3}), reindex)
        self.box.run_for("2h")
        due, depth = reindex.get_result(self.box.assert_enqueued(reindex).view.id).return_value
        assert (due.endswith("Z"), depth, set(calls)) == (True, 3, {"tick"})

    def test_sandbox_matches_tasks_by_their_arguments(self):
        flaky.enqueue(0)
        create_group.enqueue(name="ada")
        self.box.assert_enqueued(flaky, {"failures": 0}, times=1)
        self.box.assert_enqueued(create_group, {"name": "ada"})
        self.assertRaises(AssertionError, self.box.assert_enqueued, create_group, {"name": "zoe"})
        self.assertRaises(AssertionError, self.box.assert_enqueued, echo)
        assert len(self.box.deliveries(flaky)) == 1


@override_settings(ADMINS=["ops@example.org"])
class FailureReports(SandboxCase):
    def test_storm_sends_one_mail_with_the_exception_for_each_task(self):
        seen = []

        def receive(**_):
            seen.append(sys.exc_info()[0])

        signals.task_finished.connect(receive)
        self.addCleanup(signals.task_finished.disconnect, receive)
        outages.add("purge")
        for _ in range(12):
            purge.enqueue()
        app.enqueue("shop.tasks.groups.create_group", {"name": None}, key=1)
        hang.enqueue()
        self.box.drain(may_die=True)
        (purged,) = [message for message in mail.outbox if "vendored.purge" in message.subject]
        assert "OSError" in purged.subject
        assert "storage is unavailable" in purged.body
        assert 'raise OSError("storage' in purged.body
        assert len(mail.outbox) == 3
        assert seen.count(OSError) == 12
        self.box.clock.advance("15m")
        purge.enqueue()
        self.box.drain(may_die=True)
        assert len(mail.outbox) == 4

    def test_mail_about_a_sensitive_job_has_no_message(self):
        app.configure_webhooks(secret_keys=["any text of 32 characters or more"])
        outages.add("purge")
        failed = app.enqueue("vendored.purge", sensitive=True)
        succeeded = app.enqueue("shop.background.create_group", {"name": "ada"}, sensitive=True)
        self.box.drain(may_die=True)
        (message,) = mail.outbox
        assert 'raise OSError("storage' in message.body
        assert "Exception Value: (message omitted" in message.body
        assert default_task_backend.get_result(failed.delivery_id).status == "FAILED"
        result = default_task_backend.get_result(succeeded.delivery_id)
        assert (result.kwargs, result.return_value) == ({}, "ada")

    def test_attempts_that_are_retried_send_no_mail(self):
        flaky.using(backend="retrying").enqueue(2)
        self.box.drain()
        assert mail.outbox == []


class SensitiveDefault(TransactionTestCase):
    def test_result_is_readable_before_and_after_the_arguments_are_erased(self):
        calls.clear()
        handler = app._handlers[echo.module_path]
        with patch.object(handler, "is_sensitive", True), DjangoSandbox() as box:
            app.configure_webhooks(secret_keys="k" * 32)
            result = echo.enqueue("hunter2")
            assert echo.get_result(result.id).args == ["hunter2"]
            box.drain()
            finished = echo.get_result(result.id)
            assert (calls, finished.args, finished.return_value) == (["hunter2"], [], "hunter2")
