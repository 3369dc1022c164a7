"""A thread, process or task that several jobs can share never chooses a tenant for their work."""

import asyncio
import contextvars
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import anyio.to_thread
import pytest
from asgiref.sync import async_to_sync, sync_to_async
from tests.support.waiting import DEADLINE_S

from redrive import InvalidInput, Redrive, Retry, current_context
from redrive.testing import Sandbox

pytestmark = pytest.mark.promise("tenant-never-guessed")
REFUSED = "refused"


@pytest.fixture
def app():
    app = Redrive()
    app.task(name="child")(lambda: None)
    return app


@pytest.fixture
def sandbox(app):
    with Sandbox(app) as sandbox:
        yield sandbox


def enqueue_child(app, **options):
    """Return the tenant of a new job, or ``REFUSED``."""
    try:
        return app.operations.show(app.enqueue("child", **options).id).tenant
    except InvalidInput as exc:
        return REFUSED if exc.param == "tenant" else exc


async def as_coroutine(call):
    return call()


def run_for(sandbox, job, *tenants):
    sandbox.app.handler("parent")(job)
    for tenant in tenants:
        sandbox.app.enqueue("parent", tenant=tenant)
    sandbox.drain()


async def in_gather(call):
    return (await asyncio.gather(asyncio.gather(as_coroutine(call))))[0][0]


async def in_task_group(call):
    async with asyncio.TaskGroup() as group:
        task = group.create_task(asyncio.to_thread(call))
        await asyncio.sleep(0)
    return task.result()


async def in_eager_task(call):
    return await asyncio.Task(as_coroutine(call), loop=asyncio.get_running_loop(), eager_start=True)


def in_pool(call):
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(call).result()


def in_thread(call):
    results = []
    (thread := threading.Thread(target=lambda: results.append(call()))).start()
    thread.join()
    return results[0]


ASYNC_WAYS = {
    "gather": (in_gather, True),
    "task_group": (in_task_group, True),
    "eager": (in_eager_task, True),
    "awaited_task": (lambda call: asyncio.create_task(as_coroutine(call)), True),
    "as_completed": (lambda call: next(asyncio.as_completed([as_coroutine(call)])), True),
    "to_thread": (asyncio.to_thread, True),
    "sync_to_async": (lambda call: sync_to_async(call)(), True),
    "run_in_executor": (lambda call: asyncio.get_running_loop().run_in_executor(None, call), False),
}
SYNC_WAYS = {
    "asyncio_run": (lambda call: asyncio.run(in_task_group(call)), True),
    "async_to_sync": (async_to_sync(in_gather), True),
    "copied_context": (lambda call: in_pool(partial(contextvars.copy_context().run, call)), True),
    "pool": (in_pool, False),
    "thread": (in_thread, False),
}


@pytest.mark.parametrize("way", [*ASYNC_WAYS, *SYNC_WAYS])
def test_code_inherits_the_tenant_only_if_it_certainly_works_for_the_job(app, sandbox, way):
    run, inherits = (ASYNC_WAYS | SYNC_WAYS)[way]
    seen = {}

    def call():
        context = current_context()
        return enqueue_child(app), context and context.tenant, enqueue_child(app, tenant="named")

    def job(ctx, payload):
        seen[ctx.tenant] = run(call)

    async def async_job(ctx, payload):
        seen[ctx.tenant] = await run(call)

    run_for(sandbox, job if way in SYNC_WAYS else async_job, "acme", "globex")
    assert seen == {
        tenant: (tenant, tenant, "named") if inherits else (REFUSED, None, "named") for tenant in ("acme", "globex")
    }


def test_worker_without_tenants_needs_none_in_a_thread(app, sandbox):
    seen = []
    run_for(sandbox, lambda ctx, payload: seen.append(in_pool(partial(enqueue_child, app))), "default")
    assert seen == ["default"]


def test_async_middleware_of_a_sync_job_inherits_the_tenant(app, sandbox):
    seen = []

    @app.hooks.around_job
    async def follow_up(ctx, payload):
        if ctx.handler == "parent":
            seen.append(enqueue_child(app))
        yield

    run_for(sandbox, lambda ctx, payload: seen.append(enqueue_child(app)), "acme")
    assert seen == ["acme", "acme"]


@pytest.mark.parametrize("run", [as_coroutine, asyncio.to_thread, in_gather])
@pytest.mark.parametrize("starter", ["running_job", "ended_job", "default_job", "hook"])
def test_background_task_must_name_the_tenant(app, sandbox, starter, run):
    requests, seen, tasks, is_served = asyncio.Queue(), [], [], asyncio.Event()

    async def serve():
        reply = await requests.get()
        reply.set_result(await run(partial(enqueue_child, app)))

    async def start():
        tasks.append(asyncio.create_task(serve()))

    async def job(ctx, payload):
        if ctx.tenant == "globex":
            requests.put_nowait(reply := asyncio.get_running_loop().create_future())
            seen.append(await reply)
            is_served.set()
        elif starter != "hook":
            await start()
            if starter == "running_job":
                await is_served.wait()

    if starter == "hook":
        app.hooks.on_worker_start(start)
    run_for(sandbox, job, "default" if starter == "default_job" else "acme", "globex")
    assert (seen, len(sandbox.deliveries())) == ([REFUSED], 2)


def test_task_that_two_jobs_await_must_name_the_tenant(app, sandbox):
    tasks, seen, is_complete = [], [], asyncio.Event()

    async def flush():
        await is_complete.wait()
        return enqueue_child(app)

    async def job(ctx, payload):
        if tasks:
            is_complete.set()
        else:
            tasks.append(asyncio.create_task(flush()))
        seen.append(await tasks[0])

    run_for(sandbox, job, "acme", "globex")
    assert seen == [REFUSED] * 2


def test_web_request_needs_no_tenant_in_threads_that_a_running_job_started(app, sandbox):
    call, has_started, is_served = partial(enqueue_child, app), asyncio.Event(), asyncio.Event()

    async def use_threads(pool):
        in_executor = await asyncio.get_running_loop().run_in_executor(pool, call)
        return [call(), await asyncio.to_thread(call), in_executor, await anyio.to_thread.run_sync(call)]

    async def main(pool):
        @app.handler("parent")
        async def parent(ctx, payload):
            seen.append(await use_threads(pool))
            has_started.set()
            await is_served.wait()

        app.enqueue("parent", tenant="acme")
        worker = asyncio.create_task(app.work(burst=True))
        await asyncio.wait_for(has_started.wait(), DEADLINE_S)
        seen.append(await use_threads(pool))
        is_served.set()
        await worker

    seen = []
    with ThreadPoolExecutor(1) as pool:
        asyncio.run(main(pool))
    assert seen == [["acme", "acme", REFUSED, REFUSED], ["default"] * 4]


SHOP = """
import multiprocessing, queue, threading
from concurrent.futures import Future, ProcessPoolExecutor, ThreadPoolExecutor
from redrive import InvalidInput, Redrive

app = Redrive("sqlite:///shop.db")
app.handler("child")(lambda ctx, payload: print(f"child of {ctx.tenant}"))
threads, requests, barrier = ThreadPoolExecutor(1), queue.Queue(), threading.Barrier(2)

def enqueue(tenant):
    try:
        app.enqueue("child")
    except InvalidInput:
        app.enqueue("child", tenant=tenant)
        return "refused"

def serve():
    while True:
        tenant, reply = requests.get()
        reply.set_result(enqueue(tenant))

threading.Thread(target=serve, daemon=True).start()

@app.handler("parent")
def parent(ctx, payload):
    requests.put((ctx.tenant, reply := Future()))
    seen = [reply.result(), threads.submit(enqueue, ctx.tenant).result()]
    barrier.wait()
    spawn = multiprocessing.get_context("spawn")
    if ctx.tenant == "acme":
        with ProcessPoolExecutor(1) as pool:
            seen += pool.map(enqueue, [ctx.tenant])
    else:
        with spawn.Pool(1) as pool:
            seen += pool.map(enqueue, [ctx.tenant])
    app.enqueue("report", seen)

app.handler("report")(lambda ctx, seen: print(" ".join(["report of", ctx.tenant, *seen])))
"""


@pytest.mark.slow
def test_pools_of_a_worker_process_must_name_the_tenant_although_threads_inherit_contexts(tmp_path):
    (tmp_path / "shop.py").write_text(SHOP)
    with Redrive(f"sqlite:///{tmp_path}/shop.db") as producer:
        producer.init()
        producer.handler("parent")(lambda ctx, payload: None)
        for tenant in ("acme", "globex"):
            producer.enqueue("parent", tenant=tenant)
    command = [sys.executable, "-X", "thread_inherit_context=1", "-m", "redrive", "worker", "--app=shop:app", "--burst"]
    output = subprocess.run(
        command, cwd=tmp_path, capture_output=True, text=True, timeout=DEADLINE_S, check=True
    ).stdout
    for tenant in ("acme", "globex"):
        assert output.count(f"child of {tenant}") == 3
        assert f"report of {tenant} refused refused refused" in output
    assert "default" not in output


def test_keyless_batch_member_is_refused_where_a_retry_would_add_it_again(app, sandbox):
    runs, refusals = [], []
    member = app.task(name="member")(lambda label: runs.append(label))

    @app.task(name="parent", max_attempts=2)
    def parent():
        batch = app.current_batch()
        in_pool(partial(batch.add, [member.using(key="keyed", tenant="acme").spec("keyed")]))
        try:
            in_pool(partial(batch.add, [member.using(tenant="acme").spec("keyless")]))
        except InvalidInput as exc:
            refusals.append(exc.param)
        if len(refusals) == 1:
            raise Retry

    app.batch([parent.spec()], tenant="acme")
    sandbox.drain()
    assert (runs, refusals) == (["keyed"], ["key", "key"])
