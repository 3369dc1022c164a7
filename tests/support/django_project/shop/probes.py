"""Jobs of every kind that record their effects in files, for tests/contrib/django/test_workers.py."""

import asyncio
import json
import os
import signal
import time
from pathlib import Path

from asgiref.sync import sync_to_async
from django.db import connection, transaction
from django.dispatch import receiver
from django.tasks import task
from django.tasks.signals import task_finished

from redrive import UNIQUE, Retry, Snooze, Unknown, current_context
from redrive.contrib.django import app

FOLDER = Path(__file__).parents[1]
EFFECTS = FOLDER / "effects.jsonl"
FAILURES = {"error": KeyError, "retry": Retry, "unknown": Unknown, "cancelled": asyncio.CancelledError}
STATEMENTS = {
    "write": "CREATE TEMPORARY TABLE probe (id int) ON COMMIT DROP",
    "disconnect": "SELECT pg_terminate_backend(pg_backend_pid())",
    "statement timeout": "SET LOCAL statement_timeout = 1; SELECT pg_sleep(60)",
    "deadlock": "DO $$ BEGIN RAISE deadlock_detected; END $$",
}


def record(name, event, **details):
    with EFFECTS.open("a") as file:
        file.write(json.dumps({"name": name, "event": event, **details}) + "\n")


def query(name):
    logged = len(connection.queries_log)
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_backend_pid()" if connection.vendor == "postgresql" else "SELECT 0")
        record(name, "started", backend=cursor.fetchone()[0], logged=logged, last=is_last_attempt())


def is_last_attempt():
    context = current_context()
    return context is not None and context.attempt == context.max_attempts


def is_waiting(until):
    return until is not None and not (FOLDER / until).exists()


def finish(name, failure):
    if failure == "kill":
        os.kill(os.getpid(), signal.SIGKILL)
    elif failure == "snooze":
        if current_context().fence == 1:
            raise Snooze("1s")
    elif failure == "closed cursor":
        with connection.cursor() as cursor:
            pass
        cursor.execute("SELECT 1")
    elif failure in STATEMENTS:
        with transaction.atomic(), connection.cursor() as cursor:
            cursor.execute(STATEMENTS[failure])
    elif failure:
        raise FAILURES[failure]
    record(name, "finished")


def work(name, until=None, failure=None):
    """Make a query, wait for the file ``until``, and then finish or fail."""
    query(name)
    while is_waiting(until):
        time.sleep(0.02)
    finish(name, failure)


async def work_async(name, until=None, failure=None):
    await sync_to_async(query)(name)
    while is_waiting(until):
        await asyncio.sleep(0.02)
    if failure in STATEMENTS:
        await sync_to_async(finish)(name, failure)
    else:
        finish(name, failure)


@receiver(task_finished)
def record_status(task_result, **kwargs):
    record(task_result.kwargs.get("name", ""), task_result.status)


@task
def django_sync(**options):
    work(**options)


@task
async def django_async(**options):
    await work_async(**options)


@app.handler("plain_sync")
def plain_sync(context, options):
    work(**options)


@app.handler("plain_async")
async def plain_async(context, options):
    await work_async(**options)


@app.hooks.on_dead_letter
def hook_sync(letter):
    query("hook_sync")


@app.hooks.on_dead_letter
async def hook_async(letter):
    await sync_to_async(query)("hook_async")


ENQUEUE = {
    "django_sync": django_sync.enqueue,
    "django_async": django_async.enqueue,
    "django_isolated": django_async.using(backend="isolated").enqueue,
    "django_retrying": django_sync.using(backend="retrying").enqueue,
    "django_once": django_sync.using(backend="once").enqueue,
    "django_holding": django_sync.using(backend="holding").enqueue,
    "typed_sync": app.task(work).enqueue,
    "typed_async": app.task(work_async).enqueue,
    "typed_isolated": app.task(name="typed_isolated", isolate=True)(work_async).enqueue,
    "plain_sync": lambda **options: app.enqueue("plain_sync", options, key=UNIQUE),
    "plain_async": lambda **options: app.enqueue("plain_async", options, key=UNIQUE),
}
