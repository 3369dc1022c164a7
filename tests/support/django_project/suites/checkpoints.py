"""Django tasks save checkpoints, which join the current ``atomic()`` block."""

from functools import partial

from asgiref.sync import async_to_sync
from django.contrib.auth.models import Group
from django.db import transaction
from django.tasks import task
from django.test import TestCase, TransactionTestCase

from redrive import current_context
from redrive.contrib.django.testing import DjangoSandbox


@task
def create_groups():
    ctx = current_context()
    for number in range(ctx.saved or 0, 3):
        with transaction.atomic():
            Group.objects.create(name=number)
            ctx.checkpoint(number + 1)
    return ctx.fence


@task
async def create_groups_async():
    ctx = current_context()
    for number in range(ctx.saved or 0, 3):
        await Group.objects.acreate(name=number)
        await ctx.checkpoint_async(number + 1)
    return ctx.fence


@task
def create_groups_on_commit():
    ctx = current_context()
    for number in range(ctx.saved or 0, 3):
        with transaction.atomic():
            transaction.on_commit(partial(ctx.checkpoint, number + 1))
            transaction.on_commit(partial(Group.objects.create, name=number))
    return ctx.fence


@task
def has_job():
    return current_context() is not None


@task
def create_groups_with_calls():
    ctx = current_context()
    for number in range(ctx.saved or 0, 3):
        assert not has_job.call()
        assert not async_to_sync(has_job.acall)()
        Group.objects.create(name=number)
        ctx.checkpoint(number + 1)
    return ctx.fence


class Interrupted:
    def check(self, interrupted_task, runs):
        with DjangoSandbox() as sandbox:
            result = interrupted_task.enqueue()
            sandbox.drain(interrupt=True)
            result.refresh()
        assert (result.return_value, result.errors, result.attempts) == (runs, [], 1)
        assert sorted(Group.objects.values_list("name", flat=True)) == ["0", "1", "2"]

    def test_each_step_commits_with_its_checkpoint(self):
        self.check(create_groups, runs=3)

    def test_called_task_does_not_share_the_checkpoint(self):
        self.check(create_groups_with_calls, runs=4)

    def test_async_task_continues(self):
        self.check(create_groups_async, runs=4)


class Committed(Interrupted, TransactionTestCase):
    def test_checkpoint_in_a_commit_callback_lets_later_callbacks_run(self):
        self.check(create_groups_on_commit, runs=4)


class InTestTransaction(Interrupted, TestCase):
    pass
