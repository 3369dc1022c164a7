"""Threads that cannot be started: what needed one fails, and nothing waits for it afterwards."""

import threading

import pytest
from tests.support.services.threads import no_new_threads
from tests.support.waiting import DEADLINE_S, until

from redrive.console.background_queries import BackgroundQueries
from redrive.process.threads import DaemonExecutor

NO_THREAD = "can't start new thread"


@pytest.mark.promise("no-thread-fails-alone")
def test_executor_drops_a_call_whose_thread_failed_to_start_and_runs_the_next() -> None:
    calls: list[str] = []
    executor = DaemonExecutor(1, "test")
    with no_new_threads(), pytest.raises(RuntimeError, match=NO_THREAD):
        executor.submit(calls.append, "first")
    executor.submit(calls.append, "second").result(DEADLINE_S)
    executor.shutdown(wait=True)
    assert calls == ["second"]


@pytest.mark.promise("no-thread-fails-alone")
def test_executor_queues_a_call_for_an_existing_thread_if_no_new_one_can_start() -> None:
    unblock = threading.Event()
    executor = DaemonExecutor(2, "test")
    first = executor.submit(unblock.wait, 10)
    with no_new_threads():
        second = executor.submit(threading.get_ident)
        unblock.set()
        assert first.result(DEADLINE_S)
        second.result(DEADLINE_S)
    executor.shutdown(wait=True)


@pytest.mark.promise("no-thread-fails-alone")
def test_executor_retries_a_failed_thread_start_on_the_next_submit() -> None:
    unblock = threading.Event()
    executor = DaemonExecutor(2, "test")
    first = executor.submit(unblock.wait, 10)
    with no_new_threads():
        second = executor.submit(threading.get_ident)
    assert executor.submit(threading.get_ident).result(DEADLINE_S) == second.result(DEADLINE_S)
    assert not first.done()
    unblock.set()
    executor.shutdown(wait=True)


@pytest.mark.promise("no-thread-fails-alone")
def test_console_background_query_whose_thread_failed_to_start_runs_on_the_next_request() -> None:
    background = BackgroundQueries()
    with no_new_threads(), pytest.raises(RuntimeError, match=NO_THREAD):
        background.begin(["look"], lambda: 1)
    task = background.begin(["look"], lambda: 2)
    until(lambda: task.done)
    assert task.result() == 2
