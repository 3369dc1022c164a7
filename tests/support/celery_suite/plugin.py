"""The pytest plugin with which tools/run_celery_tests.py replaces the fixtures of Celery's integration tests."""

import asyncio
import inspect
import json
import logging
import os
import re
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from celery.contrib.testing.app import setup_default_app
from celery.contrib.testing.manager import Manager
from tests.support.celery_suite.application import USES_THREADS, create_applications, worker_app, worker_celery
from tests.support.waiting import until

from redrive.domain.delivery import Disposition

TIMEOUT_S = 240
"""Seconds for one test, because many of them wait for a result without a timeout."""
_OBSERVES_WORKER = re.compile(r"task_received|_SignalRecorder|successful_requests|caplog")
_ACTIVE_JOBS = f"""
SELECT seq FROM {{schema}}.delivery_state
WHERE disposition = {Disposition.LEASED:d}
   OR (disposition = {Disposition.WAITING:d} AND available_at <= extract(epoch FROM now()) * 1e6)
"""
_results = {}


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items):
    """Keep this run's tests. Those that observe the worker's signals, memory or log need it to use threads."""
    part, parts = map(int, os.environ["TEST_CELERY_PART"].split("/"))
    in_pool = [
        item for item in items if bool(_OBSERVES_WORKER.search(inspect.getsource(item.function))) == USES_THREADS
    ]
    items[:] = in_pool[part::parts]


def pytest_runtest_logreport(report):
    """Record a test as passed only if its set-up, its subtests, its body and its teardown all pass."""
    if _results.get(report.nodeid, "passed") == "passed" or report.failed:
        _results[report.nodeid] = report.outcome


def pytest_sessionfinish():
    Path(os.environ["TEST_CELERY_RESULTS"]).write_text(json.dumps(_results, indent=0))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call():
    """Fail a test at its timeout. The timer repeats, because a subtest catches the failure."""
    signal.signal(signal.SIGALRM, lambda *_: pytest.fail(f"timed out after {TIMEOUT_S} s"))
    signal.setitimer(signal.ITIMER_REAL, TIMEOUT_S, 1)
    try:
        return (yield)
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)


class LedgerManager(Manager):
    """Celery's test helper, which waits for the jobs that are due where it would purge the broker's queue."""

    def wait_until_idle(self):
        until(
            lambda: not worker_app.ledger.read_sync(lambda tx: tx.rows(_ACTIVE_JOBS)),
            description="no job is running or due",
            every_s=0.05,
        )


@pytest.fixture(scope="session")
def celery_session_app():
    return worker_celery


@pytest.fixture(scope="session", autouse=True)
def celery_session_worker():
    """Run a worker in a thread of the test process, and verify the ledger afterwards."""
    logging.getLogger("celery").setLevel(logging.INFO)
    loop, stop, started = asyncio.new_event_loop(), asyncio.Event(), threading.Event()
    with worker_app, ThreadPoolExecutor(1) as executor:
        worker_app.init()
        worker_app.hooks.on_worker_start(started.set)
        running = executor.submit(asyncio.run, worker_app.work(stop=stop), loop_factory=lambda: loop)
        try:
            until(lambda: started.is_set() or running.done(), description="the worker has started")
            assert not running.done(), running.result()
            worker_celery.tasks["t.integration.tasks.identity"].delay(None).get(timeout=TIMEOUT_S)
            yield
        finally:
            if not running.done():
                loop.call_soon_threadsafe(stop.set)
        running.result()
        assert worker_app.operations.verify().problems == ()


@pytest.fixture(autouse=True)
def app(celery_session_worker):
    """Give each test its own current application, because some tests change its configuration."""
    celery, redrive_app = create_applications()
    with redrive_app, setup_default_app(celery):
        celery.set_current()
        celery.set_default()
        yield celery


@pytest.fixture
def manager(app):
    manager = LedgerManager(app)
    yield manager
    manager.wait_until_idle()
