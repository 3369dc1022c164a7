"""Each job and hook has its own copy of the worker's decimal context."""

import asyncio
import decimal
import threading

import pytest
from tests.support.waiting import DEADLINE_S

from redrive import Permanent, Redrive, WorkerSettings
from redrive.testing import Sandbox


@pytest.fixture
def app(tmp_path):
    with decimal.localcontext(prec=20), Redrive(f"sqlite:///{tmp_path}/ledger.db") as app:
        app.init()
        yield app
        assert decimal.getcontext().prec == 20


def replace_precision(precision):
    previous, decimal.getcontext().prec = decimal.getcontext().prec, precision
    return previous


@pytest.mark.parametrize("handler", ["sync", "async"])
def test_overlapping_jobs_keep_their_own_precision(app, handler):
    barrier, precisions = threading.Barrier(2, timeout=DEADLINE_S), []

    @app.handler("sync")
    def in_thread(context, precision):
        initial = replace_precision(precision)
        barrier.wait()
        precisions.append((initial, decimal.getcontext().prec))

    @app.handler("async")
    async def on_loop(context, precision):
        initial = replace_precision(precision)
        await asyncio.to_thread(barrier.wait)
        precisions.append((initial, decimal.getcontext().prec))

    for precision in (28, 3):
        app.enqueue(handler, precision, key=precision)
    asyncio.run(app.work(burst=True))
    assert sorted(precisions) == [(20, 3), (20, 28)]


@pytest.mark.slow
def test_jobs_in_one_child_process_start_with_the_workers_precision(app):
    app.worker_settings = WorkerSettings(slots=1)
    app.handler("job", isolate=True, store_result=True)(lambda context, payload: replace_precision(3))
    with Sandbox(app) as sandbox:
        jobs = [app.enqueue("job", key=key) for key in "ab"]
        sandbox.drain()
        assert [app.results.wait(job.id) for job in jobs] == [20, 20]


def test_only_start_hooks_change_the_workers_precision(app):
    precisions = []

    @app.handler("job")
    def fail(context, payload):
        precisions.append(replace_precision(3))
        raise Permanent

    app.hooks.on_worker_start(lambda: replace_precision(30))
    app.hooks.on_dead_letter(lambda dead_letter: precisions.append(replace_precision(4)))
    app.hooks.on_worker_stop(lambda: precisions.append(replace_precision(5)))
    app.enqueue("job", key="a")
    with decimal.localcontext() as worker_context:
        asyncio.run(app.work(burst=True))
    assert [*precisions, worker_context.prec] == [30] * 4
