"""Threads share a swept database's schema but not its statements, whose concurrent compilation crashes Python 3.11."""

import gc
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from tests.support.swept_support import HOLDS, POLICY

from redrive.cleanup.selection.target import SweptDatabase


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
        if sys.version_info < (3, 12):  # an object refers to its __dict__ only once that exists
            column_type = rows.graph.types["hold"]["id"]
            assert any(isinstance(referent, dict) for referent in gc.get_referents(column_type))
        other_rows.outdated = True
        assert database.rows(policy).graph is not rows.graph
