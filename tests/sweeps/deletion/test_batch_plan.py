"""The work that PostgreSQL repeats for each row of a batch."""

from contextlib import closing

import pytest
from tests.support.swept_support import POLICY, Swept

from redrive.sweeps.checks.explain import explain
from redrive.sweeps.deletion.removal import first_statement
from redrive.sweeps.policies.scope import Scope
from redrive.sweeps.selection.target import SweptDatabase


@pytest.mark.slow
@pytest.mark.parametrize("swept", ["postgres"], indirect=True)
def test_cursor_time_is_a_constant_in_the_query_plan(swept: Swept) -> None:
    swept.make()
    scope = Scope("acme", 0).starting_after(["2020-01-01", "7"])
    with swept.app(notes={**POLICY, "holds": False}) as app, closing(SweptDatabase(swept.url, swept.ledger)) as target:
        rows = target.rows(app.sweeps.policy("notes"))
        with target.read_transaction() as db:
            plan = "\n".join(explain(db, *first_statement(rows, scope, 10)))
    assert "'2020-01-01 00:00:00+00'::timestamp with time zone" in plan
