"""An eager sandbox runs jobs when their ``atomic()`` block commits."""

from datetime import timedelta

from asgiref.sync import sync_to_async
from django.contrib.auth.models import Group
from django.db import transaction
from django.tasks import task
from django.test import TestCase, TransactionTestCase
from django.utils import timezone
from shop.tasks.groups import create_group

from redrive import current_context
from redrive.contrib.django import app
from redrive.contrib.django.testing import DjangoSandbox


@task
def poll(number):
    with transaction.atomic():
        Group.objects.create(name=number)
        current_context().checkpoint(number)
        if number < 5:
            poll.using(run_after=timezone.now() + timedelta(minutes=1)).enqueue(number + 1)
    return number


@app.task
async def create_group_async(name: str) -> None:
    await Group.objects.acreate(name=name)


def names():
    return set(Group.objects.values_list("name", flat=True))


class Eager:
    def setUp(self):
        self.enterContext(DjangoSandbox(eager=True))

    def test_delayed_job_runs_when_the_outermost_block_commits(self):
        with transaction.atomic():
            with transaction.atomic():
                create_group.enqueue("undone")
                transaction.set_rollback(True)
            with transaction.atomic():
                job = create_group.using(delay="1h").enqueue("kept")
            assert names() == set()
        assert (names(), app.operations.result(job.id).value) == ({"kept"}, "kept")

    def test_django_task_that_enqueues_itself_runs_once(self):
        result = poll.using(run_after=timezone.now() + timedelta(hours=1)).enqueue(1)
        result.refresh()
        assert (result.return_value, names()) == (1, {"1"})

    async def test_async_callers_and_the_sync_code_that_they_call_run_jobs(self):
        for number, create in enumerate((create_group, create_group_async)):
            await create.enqueue_async(f"async {number}")
            assert await Group.objects.acount() == 2 * number + 1
            await sync_to_async(transaction.atomic()(create.enqueue))(f"sync {number}")
            assert await Group.objects.acount() == 2 * number + 2
        await poll.aenqueue(5)
        assert await Group.objects.acount() == 5


class Committed(Eager, TransactionTestCase):
    pass


class InTestTransaction(Eager, TestCase):
    pass
