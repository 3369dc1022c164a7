"""Threads that cannot be started: what needed one fails, and nothing waits for it afterwards."""

from __future__ import annotations

import threading
import time

import pytest
from tests.services.threads import no_new_threads

from redrive.console.background_queries import BackgroundQueries
from redrive.process.threads import DaemonExecutor

NO_THREAD = "can't start new thread"


@pytest.mark.promise("no-thread-fails-alone")
def test_a_call_without_a_thread_is_not_made_later_and_keeps_no_other_waiting() -> None:
    made: list[str] = []
    executor = DaemonExecutor(1, "test")
    with no_new_threads(), pytest.raises(RuntimeError, match=NO_THREAD):
        executor.submit(made.append, "first")
    executor.submit(made.append, "second").result(10)
    executor.shutdown(wait=True)
    assert made == ["second"]


@pytest.mark.promise("no-thread-fails-alone")
def test_a_call_waits_for_a_thread_that_there_is_where_no_further_one_can_be_started() -> None:
    free = threading.Event()
    executor = DaemonExecutor(2, "test")
    first = executor.submit(free.wait, 10)
    with no_new_threads():
        second = executor.submit(threading.get_ident)
        free.set()
        assert first.result(10)
        second.result(10)
    executor.shutdown(wait=True)


@pytest.mark.promise("no-thread-fails-alone")
def test_the_next_call_brings_the_thread_that_could_not_be_started() -> None:
    free = threading.Event()
    executor = DaemonExecutor(2, "test")
    first = executor.submit(free.wait, 10)
    with no_new_threads():
        second = executor.submit(threading.get_ident)
    assert executor.submit(threading.get_ident).result(10) == second.result(10)
    assert not first.done()
    free.set()
    executor.shutdown(wait=True)


@pytest.mark.promise("no-thread-fails-alone")
def test_what_could_not_begin_beside_the_console_begins_when_it_is_asked_for_again() -> None:
    late = BackgroundQueries()
    with no_new_threads(), pytest.raises(RuntimeError, match=NO_THREAD):
        late.begin(["look"], lambda: 1)
    task, end = late.begin(["look"], lambda: 2), time.monotonic() + 10
    while not task.done:
        assert time.monotonic() < end, "it is taken for under way"
        time.sleep(0.001)
    assert task.result() == 2
