"""Threads share a swept database's schema but not its statements."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from tests.support.swept_support import HOLDS, POLICY
from tests.support.waiting import DEADLINE_S

from redrive.sweeps.selection.target import SweptDatabase


@pytest.mark.slow
def test_each_thread_has_its_own_statements_until_any_thread_sees_a_schema_change(swept):
    swept.make()
    with (
        swept.app(notes={**POLICY, "holds": HOLDS}) as app,
        closing(SweptDatabase(swept.url, swept.ledger)) as database,
        ThreadPoolExecutor(1) as other_thread,
    ):
        policy = app.sweeps.policy("notes")
        rows, other_rows = database.rows(policy), other_thread.submit(database.rows, policy).result()
        assert database.rows(policy) is rows
        assert other_rows is not rows
        assert other_rows.graph is rows.graph
        other_rows.outdated = True
        assert database.rows(policy).graph is not rows.graph


@pytest.mark.slow
def test_threads_that_start_together_share_one_reading_of_the_schema(swept):
    swept.make()
    with (
        swept.app(notes={**POLICY, "holds": HOLDS}) as app,
        closing(SweptDatabase(swept.url, swept.ledger)) as database,
        ThreadPoolExecutor(6) as threads,
    ):
        policy, start = app.sweeps.policy("notes"), threading.Barrier(6)

        def read_graph(_):
            start.wait(DEADLINE_S)
            return database.rows(policy).graph

        first, *others = threads.map(read_graph, range(6))
        assert all(graph is first for graph in others)


@pytest.mark.slow
def test_batches_reuse_returned_statements_while_another_copy_is_built(swept):
    swept.make()
    with (
        swept.app(notes={**POLICY, "holds": HOLDS}) as app,
        closing(SweptDatabase(swept.url, swept.ledger)) as database,
        ThreadPoolExecutor(6) as threads,
    ):
        policy, is_building, may_finish = app.sweeps.policy("notes"), threading.Event(), threading.Event()

        def borrow(prepare=lambda _: None):
            with database.batch_rows(policy, prepare) as rows:
                return rows

        def prepare_slowly(_):
            is_building.set()
            assert may_finish.wait(DEADLINE_S)

        with pytest.raises(ZeroDivisionError):  # a failure must not keep others from building
            borrow(lambda _: 1 / 0)
        with database.batch_rows(policy, lambda _: None) as first:
            builder = threads.submit(borrow, prepare_slowly)
            assert is_building.wait(DEADLINE_S)
            waiting = [threads.submit(borrow) for _ in range(5)]
        assert all(batch.result(DEADLINE_S) is first for batch in waiting)
        may_finish.set()
        assert builder.result(DEADLINE_S) is not first
        first.outdated = True
        assert borrow().graph is not first.graph
