"""Jobs and the state that Django keeps in asgiref's ``Local`` objects, which belongs to one thread or task."""

from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import pytest
from asgiref.local import Local
from asgiref.sync import sync_to_async
from django.core.cache import caches
from django.test import override_settings
from django.urls import get_script_prefix
from tests.support.engine_support import drain, make_app
from tests.support.postgres_callers import django_connection

from redrive import Context, Redrive


@pytest.fixture
def app(tmp_path: Path) -> Iterator[Redrive]:
    with django_connection(f"sqlite:///{tmp_path / 'site.db'}"), make_app(tmp_path) as app:
        yield app


def test_jobs_do_not_share_the_cache_client_from_start_up(app: Redrive) -> None:
    clients = [caches["default"]]

    @app.handler("job")
    async def job(context: Context, payload: Any) -> None:
        clients.append(await sync_to_async(lambda: caches["default"])())

    for number in range(3):
        app.enqueue("job", key=number)
    drain(app)
    assert len(set(map(id, clients))) == 4


def test_sync_job_sees_the_locals_of_async_middleware(app: Redrive) -> None:
    current, tenants = Local(), {}

    @app.hooks.around_job
    async def select_tenant(context: Context, payload: Any) -> AsyncIterator[None]:
        current.tenant = context.tenant
        yield

    @app.handler("job")
    def job(context: Context, payload: Any) -> None:
        tenants[context.tenant] = getattr(current, "tenant", None)

    for tenant in ("acme", "globex"):
        app.enqueue("job", key=1, tenant=tenant)
    drain(app)
    assert tenants == {"acme": "acme", "globex": "globex"}


def test_coroutine_of_a_sync_job_sees_the_locals_of_sync_middleware(app: Redrive) -> None:
    current, tenants = Local(), []

    @app.hooks.around_job
    def select_tenant(context: Context, payload: Any) -> Iterator[None]:
        current.tenant = context.tenant
        yield

    async def record_tenant() -> None:
        tenants.append(getattr(current, "tenant", None))

    app.handler("job")(lambda context, payload: record_tenant())
    app.enqueue("job", key=1, tenant="acme")
    drain(app)
    assert tenants == ["acme"]


def test_sync_job_has_the_forced_script_name(app: Redrive) -> None:
    prefixes = []
    app.handler("job")(lambda context, payload: prefixes.append(get_script_prefix()))
    app.enqueue("job", key=1)
    with override_settings(FORCE_SCRIPT_NAME="/shop"):
        drain(app)
    assert prefixes == ["/shop/"]
