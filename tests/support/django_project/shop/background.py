"""Django's tasks, in a module that is not discovered automatically."""

import asyncio

from django.contrib.auth.models import Group
from django.tasks import task

calls = []


def undeclared(value=None):
    calls.append(value)


@task
def echo(value=None):
    calls.append(value)
    return value


@task(priority=80)
def urgent():
    calls.append("urgent")


@task(queue_name="emails")
async def create_group(name):
    return (await Group.objects.acreate(name=name)).name


@task(takes_context=True)
def flaky(context, failures):
    if context.attempt <= failures:
        raise KeyError("mailbox")
    return context.attempt, context.task_result.id, context.task_result.status


@task(backend="hurried")
async def hang():
    await asyncio.Event().wait()


@task
def unserializable():
    return {1, 2}


@task(backend="immediate")
def declared_elsewhere():
    return "ran"
