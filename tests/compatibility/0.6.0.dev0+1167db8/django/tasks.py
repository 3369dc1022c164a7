"""Tasks for both APIs. They leave their effects in the table of groups."""

from pathlib import Path

from django.contrib.auth.models import Group
from django.tasks import task

from redrive.contrib.django import app


@app.task(timeout="30s")
def welcome(name: str) -> int:
    Group.objects.create(name=name)
    return len(name)


@task
def create(name, suffix=""):
    return {"name": Group.objects.create(name=name + suffix).name}


@task(queue_name="emails")
async def create_async(name):
    return (await Group.objects.acreate(name=name)).name


@task
def export():
    if Path("outage").exists():
        raise KeyError("column")
    return "exported"


@task(backend="retrying", takes_context=True)
def flaky(context):
    if context.attempt < 2:
        raise ConnectionError("the service is down")
    return context.attempt
