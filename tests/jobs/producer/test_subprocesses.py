"""A program that a worker starts never files a tenant's work under ``default``."""

import asyncio
import json
import os
import subprocess
import sys

import pytest
from tests.support.services import python
from tests.support.waiting import DEADLINE_S

from redrive import Redrive
from redrive.domain.policy import JOBS
from redrive.ledger.queries.criteria import DeliveryFilter

pytestmark = [pytest.mark.promise("tenant-in-subprocess"), pytest.mark.slow]

COMMAND = """
import sys
from redrive import InvalidInput, Redrive

app = Redrive(sys.argv[1])
app.handler("child")(lambda ctx, payload: None)
try:
    app.enqueue("child", "omitted")
except InvalidInput as exc:
    assert exc.param == "tenant"
    app.enqueue("child", "named", tenant=sys.argv[2])
"""


@pytest.fixture
def app(tmp_path):
    with Redrive(f"sqlite:///{tmp_path}/shop.db") as app:
        app.init()
        yield app


def run_command(app, tenant):
    python.run([sys.executable, "-c", COMMAND, app.url, tenant], timeout=DEADLINE_S, check=True)


def child_tenants(app):
    return sorted(view.tenant for view in app.operations.search(DeliveryFilter(handler="child")).items)


@pytest.mark.parametrize("tenant", ["acme", "default"])
def test_program_must_name_the_tenant_only_if_the_worker_has_run_a_tenants_job(app, tenant):
    app.handler("parent", max_attempts=1)(lambda ctx, payload: run_command(app, "named"))
    app.enqueue("parent", tenant=tenant)
    app.run(burst=True)
    assert child_tenants(app) == ["named" if tenant == "acme" else "default"]


def test_enqueue_command_needs_the_tenant_option(app):
    command = [sys.executable, "-m", "redrive", "enqueue", "child", "--allow-unknown", "--default-policy"]
    results = []

    @app.handler("parent", max_attempts=1)
    def parent(ctx, payload):
        for options in ([], ["--tenant", ctx.tenant]):
            arguments = [*command, "--ledger", app.url, *options]
            results.append(python.run(arguments, capture_output=True, text=True, timeout=DEADLINE_S))

    app.enqueue("parent", tenant="acme")
    app.run(burst=True)
    assert [result.returncode for result in results] == [2, 0]
    assert "--tenant" in results[0].stderr
    assert child_tenants(app) == ["acme"]


def test_cancel_command_needs_the_tenant_option_beside_a_key(app):
    jobs = [
        app.enqueue("child", key="k", tenant=name, delay="1d", policy=JOBS, allow_unknown=True)
        for name in ("acme", "zoe")
    ]
    command = [sys.executable, "-m", "redrive", "cancel", "--key", "k", "--reason", "withdrawn", "--yes"]
    results = []

    @app.handler("parent", max_attempts=1)
    def parent(ctx, payload):
        for options in ([], ["--tenant", ctx.tenant]):
            arguments = [*command, "--ledger", app.url, *options]
            results.append(python.run(arguments, capture_output=True, text=True, timeout=DEADLINE_S))

    app.enqueue("parent", tenant="acme")
    app.run(burst=True)
    assert [result.returncode for result in results] == [2, 0]
    assert "--tenant" in results[0].stderr
    assert [app.show(job.delivery_id).disposition for job in jobs] == ["cancelled", "waiting"]


def test_embedded_worker_refuses_no_web_request_and_restores_the_environment(app):
    async def main():
        has_started, is_served = asyncio.Event(), asyncio.Event()

        @app.handler("parent")
        async def parent(ctx, payload):
            has_started.set()
            await is_served.wait()

        app.enqueue("parent", tenant="acme")
        worker = asyncio.create_task(app.work(burst=True))
        await asyncio.wait_for(has_started.wait(), DEADLINE_S)
        try:
            await app.enqueue_async("child")
            await asyncio.to_thread(app.enqueue, "child")
        finally:
            is_served.set()
            await worker

    app.handler("child")(lambda ctx, payload: None)
    environment = dict(os.environ)
    asyncio.run(main())
    assert dict(os.environ) == environment
    run_command(app, "named")
    assert child_tenants(app) == ["default"] * 3


SHOP = f"""
import subprocess, sys
from redrive import Redrive

app = Redrive("sqlite:///shop.db")
app.handler("child")(lambda ctx, payload: None)
app.handler("imported")(lambda ctx, payload: None)
app.enqueue("imported", key=1)
app.handler("first")(lambda ctx, payload: app.enqueue("parent") and None)

@app.handler("parent", isolate=True, max_attempts=1)
def parent(ctx, payload):
    app.enqueue("child")
    subprocess.run([sys.executable, "-c", {json.dumps(COMMAND)}, app.url, ctx.tenant], check=True)
"""


def test_isolated_job_starts_and_inherits_although_its_programs_must_name_the_tenant(app, tmp_path):
    (tmp_path / "shop.py").write_text(SHOP)
    app.handler("first")(lambda ctx, payload: None)
    app.enqueue("first", tenant="acme")
    command = [sys.executable, "-m", "redrive", "worker", "--app=shop:app", "--burst"]
    subprocess.run(command, cwd=tmp_path, timeout=DEADLINE_S, check=True)
    assert child_tenants(app) == ["acme", "acme"]
