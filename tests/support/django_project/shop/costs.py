"""A job of each API. Each records the connection on which it queried, and any use of a ledger connection."""

from pathlib import Path

from asgiref.sync import sync_to_async
from django.db import connection, transaction
from django.tasks import task

from redrive import UNIQUE, current_context
from redrive.contrib.django import app
from redrive.ledger.postgres.connections import Connections
from redrive.worker.scopes import django_reuse
from redrive.worker.scopes.django import _thread_state

FOLDER = Path(__file__).parents[1]
django_reuse.HEALTHY_S = django_reuse.MAX_IDLE_S = 600  # a slow machine must not add health checks or connections


def record_use(pool, use=Connections.use, **options):
    if current_context() and _thread_state.is_in_job:  # not the pause check that follows a slow start
        (FOLDER / "ledger reads").touch()
    return use(pool, **options)


Connections.use = record_use


def query():
    with connection.cursor() as cursor, (FOLDER / "sessions").open("a") as sessions:
        cursor.execute("SELECT pg_backend_pid(), current_setting('shop.tenant', true); SET shop.tenant = acme")
        pid, tenant = cursor.fetchone()
        sessions.write(f"{tenant or pid}\n")


@task
def django_sync():
    query()


@task
async def django_async():
    await sync_to_async(query)()


@app.task
def typed_sync() -> None:
    query()


@app.task
async def typed_async() -> None:
    await sync_to_async(query)()


@app.handler("plain")
def plain(context, payload):
    query()


@transaction.atomic
def enqueue_each(count):
    for _ in range(count):
        app.enqueue("plain", key=UNIQUE)
        for kind in (django_sync, django_async, typed_sync, typed_async):
            kind.enqueue()


@transaction.atomic
def enqueue_isolated(count):
    for _ in range(count):
        django_sync.using(backend="isolated").enqueue()
