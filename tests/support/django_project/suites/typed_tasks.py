"""Typed tasks inside the transaction of a TestCase."""

# ruff: noqa: PT027 - these tests run without pytest

from functools import partial
from types import SimpleNamespace
from uuid import UUID

from asgiref.sync import async_to_sync
from django.contrib.auth.models import Group
from django.db import connection, transaction
from django.test import SimpleTestCase, TestCase, TransactionTestCase, override_settings
from shop.tasks.groups import create_group, create_group_in_child

from redrive import Context, NoOp, Retry, current_context
from redrive.contrib.django import app
from redrive.contrib.django.testing import DjangoSandbox
from redrive.errors import ConfigError, InvalidInput, JobFailed, ResultUnavailable
from redrive.testing import plugin

IMMEDIATE = {"default": {"BACKEND": "django.tasks.backends.immediate.ImmediateBackend"}}


@app.task
def add_after_rollback(ctx: Context):
    for is_rolled_back in (True, False, False) if ctx.attempt == 1 else (False, False):
        with transaction.atomic():
            app.current_batch().add([rename.spec(0, "nobody")])
            transaction.set_rollback(is_rolled_back)
    if ctx.attempt == 1:
        raise Retry


@app.task
def rename(ctx: Context, pk, name, failures=0) -> int:
    if ctx.attempt <= failures:
        raise Retry(after="1h")
    return Group.objects.filter(pk=pk).update(name=repr(name))


@app.task
async def count_groups() -> int:
    return await Group.objects.acount()


@app.task
def create_once(ctx: Context, name: str) -> None:
    with transaction.atomic():
        create_group.enqueue("undone")
        transaction.set_rollback(True)
    with transaction.atomic():
        create_group.enqueue(name)
        ctx.complete_in(connection)


@app.task
def skip() -> None:
    assert current_context() is None
    raise NoOp


@app.task
def call_skip() -> None:
    skip()


@app.task
def describe(ctx: Context) -> list:
    return [ctx.pool, ctx.metadata]


@app.task
def export(ctx: Context) -> list:
    ctx.checkpoint(1, connection=connection)
    async_to_sync(ctx.checkpoint_async)(2)
    return [ctx.saved, ctx.stopping]


def names():
    return set(Group.objects.values_list("name", flat=True))


class Sandboxed(TestCase):
    @classmethod
    def setUpTestData(cls):
        cls.group = Group.objects.create(name="staff")

    def setUp(self):
        self.box = self.enterContext(DjangoSandbox())

    def test_jobs_read_and_write_the_rows_of_the_test(self):
        rename.using(key=1).enqueue(self.group.pk, UUID(int=1), failures=2)
        create_group_in_child.enqueue("isolated")
        create_once.enqueue("nested")
        self.box.assert_enqueued(rename, {"pk": self.group.pk, "name": UUID(int=1), "failures": 2}, times=1)
        assert names() == {"staff"}
        self.box.drain()
        assert names() == {repr(UUID(int=1)), "isolated", "nested"}
        assert count_groups.enqueue().result() == 3

    test_again = test_jobs_read_and_write_the_rows_of_the_test

    def test_jobs_follow_atomic_blocks(self):
        inbox = self.box.inbox()
        with transaction.atomic():
            create_group.enqueue("kept")
            with self.assertRaises(KeyError), transaction.atomic():
                create_group.using(key=1).enqueue("undone")
                async_to_sync(create_group.enqueue_async)("undone async")
                create_group.using(connection=connection).enqueue("undone explicit")
                app.publish("group.created", {}, event_id=1)
                raise KeyError
            self.box.assert_enqueued(create_group, times=1, connection=connection)
            self.assertRaises(ConfigError, self.box.drain)
        create_group.using(key=1, connection=connection).enqueue("explicit")
        self.box.drain()
        assert (names(), list(inbox.requests)) == ({"staff", "kept", "explicit"}, [])

    def test_jobs_of_a_period_use_the_connection_of_the_test(self):
        rename.enqueue(self.group.pk, UUID(int=2))
        self.box.run_for("1m")
        assert names() == {repr(UUID(int=2))}

    async def test_async_test_can_drain(self):
        await create_group.enqueue_async("async")
        await self.box.drain_async()
        assert await Group.objects.acount() == 2

    @override_settings(TASKS=IMMEDIATE)
    def test_sandbox_takes_precedence_over_the_immediate_backend(self):
        create_group.enqueue("later")
        assert names() == {"staff"}


class FixtureTests:
    def start_fixture(self):
        fixture = plugin.redrive_sandbox.__wrapped__(app, SimpleNamespace(fixturenames=[]))
        self.addCleanup(next, fixture, None)
        return next(fixture)

    def test_rollback_discards_a_job_in_the_pytest_fixture(self):
        box = self.start_fixture()
        for name in ("undone", "kept"):
            with transaction.atomic():
                create_group.enqueue(name)
                transaction.set_rollback(name == "undone")
        box.drain()
        assert names() == {"kept"}

    def test_rollback_discards_a_batch(self):
        box = self.start_fixture()
        for name in ("undone", "kept"):
            with transaction.atomic():
                app.batch([create_group.spec(name)], on_success=create_group.spec(f"{name} callback"))
                async_to_sync(app.batch_async)([create_group.spec(f"{name} async")])
                transaction.set_rollback(name == "undone")
        box.drain()
        assert names() == {"kept", "kept callback", "kept async"}

    def test_repeating_a_rolled_back_add_does_not_duplicate_the_member(self):
        box = self.start_fixture()
        batch = app.batch([add_after_rollback.spec()])
        box.drain()
        assert batch.status().succeeded == 3

    def test_changes_that_a_rollback_would_not_undo_are_refused(self):
        self.start_fixture()
        batch = app.batch([create_group.spec("member")])
        schedule = partial(app.tenant_schedules.set, "daily", add_after_rollback.name, tenant="acme", every="1d")
        pause = partial(app.pause, handler=create_group, reason="deploy")
        for change in (schedule, pause, partial(batch.cancel, reason="wrong file")):
            with transaction.atomic(), self.assertRaises(InvalidInput):
                change()
            change()
        assert (len(app.tenant_schedules.list().items), batch.status().state) == (1, "cancelled")


class FixtureInTransaction(FixtureTests, TestCase):
    pass


class FixtureWithCommits(FixtureTests, TransactionTestCase):
    pass


class FixtureWithoutDatabase(SimpleTestCase):
    def test_pytest_fixture_needs_no_database(self):
        box = FixtureTests.start_fixture(self)
        create_group.enqueue("staff")
        box.assert_enqueued(create_group, times=1)


@override_settings(TASKS=IMMEDIATE)
class Immediate(TestCase):
    def test_task_runs_when_it_is_enqueued(self):
        job = create_group.using(key=1).enqueue("staff")
        assert names() == {"staff"}
        assert create_group.using(key=1).enqueue("staff").result() == job.result() == "staff"
        create_once.enqueue("nested")
        assert names() == {"staff", "nested"}
        assert count_groups.enqueue().result() == 2

    def test_called_task_has_no_job_and_its_no_op_fails_the_caller(self):
        with self.assertLogs("redrive.django", "WARNING"):
            self.assertRaisesMessage(JobFailed, "NoOpInCalledTask", call_skip.enqueue().result)

    def test_task_reads_its_options_and_ignores_its_lock(self):
        job = describe.using(pool="reports", metadata={"user": 7}, lock=1, sequence=1).enqueue()
        assert job.result() == ["reports", {"user": 7}]

    async def test_async_caller_gets_the_result(self):
        await create_group.enqueue_async("staff")
        assert await (await count_groups.enqueue_async()).result_async() == 1

    def test_failure_is_raised_by_result_and_is_not_retried(self):
        with self.assertLogs("redrive.django"):
            job = rename.enqueue(1, "name", failures=1)
        with self.assertRaises(JobFailed) as caught:
            job.result()
        assert isinstance(caught.exception.__cause__, Retry)

    def test_checkpoint_does_not_end_the_task(self):
        assert export.enqueue().result() == [None, False]

    def test_delayed_job_does_not_run(self):
        self.assertRaises(ResultUnavailable, create_group.using(delay="1h").enqueue("staff").result)
        assert names() == set()

    def test_async_middleware_surrounds_sync_and_async_tasks(self):
        results = []

        @app.hooks.around_job
        async def record(ctx, payload):
            results.append((yield))

        self.addCleanup(app.hooks._registered.job.remove, record)
        create_group.enqueue("staff")
        count_groups.enqueue()
        assert results == ["staff", 1]
