"""An account with many children, which also refer to each other, is cheap to examine and has a short check."""

from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.swept_support import POLICY, Swept

from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.selection.survey import count_sweep_rows

pytestmark = pytest.mark.slow

PARTS = [f"part{number}" for number in range(20)]
ACCOUNTS = {
    **POLICY,
    "table": "account",
    "tenant": "id",
    "holds": False,
    "children": [{"table": table, "column": "account_id"} for table in ("card", *PARTS)],
    "references": [f"{table}.card_id -> card" for table in ("pin", *PARTS)],
}


@pytest.fixture
def accounts(swept_postgres: Swept) -> Swept:
    """Two expired accounts with a row in each child. A pin blocks the second."""
    swept_postgres.do(
        "CREATE TABLE account (id integer PRIMARY KEY, at timestamptz NOT NULL)",
        "CREATE TABLE card (id integer PRIMARY KEY, account_id integer)",
        "INSERT INTO account VALUES (1, '2020-01-01'), (2, '2020-01-01')",
        "INSERT INTO card VALUES (1, 1), (2, 2)",
        "CREATE TABLE pin AS SELECT 2 AS card_id",
        *(f"CREATE TABLE {table} AS SELECT id AS card_id, account_id FROM card" for table in PARTS),
    )
    return swept_postgres


def record_statements(db: sa.Connection) -> list[str]:
    statements = []

    def record(_db: Any, _cursor: Any, sql: str, *_: Any) -> None:
        statements.append(sql)

    sa.event.listen(db, "after_cursor_execute", record)
    return statements


def test_references_are_resolved_without_a_query_for_each_table(accounts: Swept) -> None:
    with accounts.app(accounts=ACCOUNTS) as app, app.cleanup_policies._target("accounts").read_transaction() as db:
        statements = record_statements(db)
        SchemaCatalog(db).check_references(app.sweeps.policy("accounts"))
        assert len(statements) < len(PARTS)
        statements.clear()
        assert len(SchemaCatalog(db).to("card")) == len(ACCOUNTS["references"])
        assert len(statements) < len(PARTS)


def test_plan_does_not_repeat_the_test_of_a_reference_for_each_child(accounts: Swept) -> None:
    with accounts.app(accounts=ACCOUNTS) as app:
        target = app.cleanup_policies._target("accounts")
        rows = target.rows(app.sweeps.policy("accounts"))
        with target.read_transaction() as db:
            statements = record_statements(db)
            survey = count_sweep_rows(db, rows, cutoff_at=1_700_000_000_000_000)
    assert {(table.affected, table.total) for table in survey.tables} == {(1, 2)}
    assert max(sql.count('"public"."pin"') for sql in statements) == 1


def test_reference_between_two_deleted_children_is_only_a_minor_note(accounts: Swept) -> None:
    with accounts.app(accounts=ACCOUNTS) as app:
        consequences = [finding.what for finding in app.sweeps.check("accounts") if finding.is_consequence]
    assert ["pin.card_id" in what for what in consequences] == [True]
