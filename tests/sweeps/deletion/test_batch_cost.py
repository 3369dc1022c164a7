"""The statements that a batch sends to PostgreSQL, and the relations that it locks."""

from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.swept_support import POLICY, Swept
from tests.sweeps.billing import EXPIRED_PER_ORGANIZATION, billing_policies, create_billing_schema
from tests.sweeps.guard_recorder import record_guarded_transactions
from tests.sweeps.projects import CHILDREN_PER_PROJECT, PROJECT_POLICIES, create_project_schema

from redrive import Redrive
from redrive.sweeps.deletion.batch import process_batch

pytestmark = pytest.mark.slow


@contextmanager
def first_batch(app: Redrive, swept: Swept, name: str) -> Iterator[tuple[sa.Connection, list[str]]]:
    """Run one batch of a sweep. Yield its uncommitted connection and its statements."""
    policy, target, statements = app.sweeps.policy(name), app.cleanup_policies._target(name), list[str]()
    with swept.engine.connect() as db:
        delivery = db.exec_driver_sql("SELECT delivery FROM redrive_partition").scalar_one()
    rows = target.rows(policy)
    with target.write_transaction() as db:
        sa.event.listen(db, "before_cursor_execute", lambda _db, _cursor, sql, *_: statements.append(sql))
        process_batch(db, rows, policy, delivery, 1, 1000, lambda: 7)
        yield db, statements


@pytest.mark.promise("sweep-keeps-what-is-held")
def test_batch_with_32_ownership_paths_sends_few_statements_and_keeps_the_held_invoices(swept_postgres: Swept) -> None:
    swept = swept_postgres
    create_billing_schema(swept.url, organizations=1)
    moves = [  # to row 99, whose customer is held
        ("invoices", "customer_id", "uuid_of(9)"),
        ("subscriptions", "payment_method_id", "uuid_of(99)"),
        ("fees", "applied_add_on_id", "uuid_of(99)"),
        ("fees", "true_up_parent_fee_id", "uuid_of(99)"),
        ("credits", "applied_coupon_id", "uuid_of(99)"),
        ("credit_notes", "invoice_id", "uuid_of(99)"),
        ("invoice_subscriptions", "regenerated_invoice_id", "uuid_of(99)"),
        ("adjusted_fees", "fee_id", "uuid_of(99)"),
    ]
    swept.do(
        "INSERT INTO legal_holds VALUES (uuid_of(0), uuid_of(9))",
        *(
            f"UPDATE {table} SET {column} = {owner} WHERE id = uuid_of({n})"
            for n, (table, column, owner) in enumerate(moves)
        ),
    )
    with swept.app(**billing_policies()) as app:
        app.sweeps.run("invoices")
        graph = app.cleanup_policies._target("invoices").rows(app.sweeps.policy("invoices")).graph
        assert sum(len(node.owners) for node in graph.affected_nodes) == 32
        with first_batch(app, swept, "invoices") as (db, statements):
            assert len(statements) <= 55  # of which about ten prepare the policy's first batch
            assert sum(map(len, statements)) <= 100_000
            is_kept = "SELECT n FROM generate_series(0, :last) AS n JOIN invoices ON id = uuid_of(n) ORDER BY n"
            assert db.scalars(sa.text(is_kept), {"last": EXPIRED_PER_ORGANIZATION - 1}).all() == [*range(len(moves))]


@pytest.mark.promise("sweep-keeps-what-is-held")
def test_holds_wait_for_one_short_statement_per_cascade_and_none_is_compiled_meanwhile(swept_postgres: Swept) -> None:
    swept = swept_postgres
    create_project_schema(swept.url, expired=3, live=1)
    swept.do(
        "INSERT INTO legal_hold VALUES ('acme', 'p4')",
        "UPDATE result5 SET run5_id = 'p4/1' WHERE id = 'p3/1'",  # this row of p3 inherits the hold
    )
    with swept.app(projects={**PROJECT_POLICIES["projects"], "batch": 1, "statement_timeout": "5m"}) as app:
        app.sweeps.run("projects")
        with record_guarded_transactions() as batches:
            app.run(burst=True)
    assert swept.notes("project") == ["p3", "p4"]
    with swept.engine.begin() as db:
        archived = db.exec_driver_sql("SELECT count(deleted_from) FROM redrive_archive_row").scalar()
    assert archived == 2 * (1 + CHILDREN_PER_PROJECT)
    assert len(batches) >= 3  # the first, one with a cursor, and one that counts the held project
    for batch in batches:
        assert len(batch.statements) <= 155
        assert sum(map(len, batch.statements)) <= 650_000
        assert [sql[:200] for sql in batch.compiled if '"public".' in sql] == []
        assert len(batch.compiled) <= 12  # on redrive's own tables and the catalog


DAY_S = 86_400
FIRST_DAY_S = int(datetime(2024, 3, 8, tzinfo=UTC).timestamp())
UTC_TIME = "(to_timestamp({}) AT TIME ZONE 'UTC')"
AGES: dict[str, tuple[str, dict[str, Any]]] = {
    "timestamptz": ("to_timestamp({})", {}),
    "timestamp": (UTC_TIME, {}),
    "timestamp(0)": (UTC_TIME, {}),
    "date": (f"CAST({UTC_TIME} AS date)", {}),
    "integer": ("{}", {"unit": "s"}),
    "bigint": ("{}000", {"unit": "ms"}),
}
"""By column type, the SQL that converts Unix seconds, and the policy's options."""


@pytest.mark.critical
@pytest.mark.promise("sweep-reads-ages")
@pytest.mark.parametrize("column_type", AGES)
@pytest.mark.full_except("timestamp", "date")
def test_batch_locks_only_expired_partitions_whatever_the_time_zone(swept_postgres: Swept, column_type: str) -> None:
    swept, (value, options) = swept_postgres, AGES[column_type]
    days = [value.format(FIRST_DAY_S + day * DAY_S) for day in range(101)]
    # In the database's zone, clocks skip the hour of the cutoff.
    cutoff_s = int(datetime(2024, 3, 10, 2, 30, tzinfo=UTC).timestamp())
    ages = [value.format(seconds) for seconds in (cutoff_s - DAY_S, cutoff_s - 1, cutoff_s, cutoff_s + 50 * DAY_S)]
    swept.do(
        f"ALTER DATABASE \"{swept.engine.url.database}\" SET timezone = 'America/New_York'",
        f"CREATE TABLE note (id integer, tenant text, at {column_type}, PRIMARY KEY (id, at)) PARTITION BY RANGE (at)",
        "CREATE INDEX ON note (tenant, at, id)",
        *(f"CREATE TABLE day_{n} PARTITION OF note FOR VALUES FROM ({days[n]}) TO ({days[n + 1]})" for n in range(100)),
        *(f"INSERT INTO note VALUES ({number}, 'acme', {age})" for number, age in enumerate(ages)),
    )
    offset_s = 0 if options or column_type == "timestamptz" else 12 * 3600  # other types are read as UTC-12
    with swept.app(notes={**POLICY, "holds": False, "keep": "1d", **options}) as app:
        app.sweeps.run("notes", datetime.fromtimestamp(cutoff_s + DAY_S + offset_s, UTC))
        with first_batch(app, swept, "notes") as (db, _):
            locks = "SELECT relname FROM pg_locks JOIN pg_class ON oid = relation WHERE pid = pg_backend_pid()"
            locked = set(db.exec_driver_sql(f"{locks} AND starts_with(relname, 'day_')").scalars())
    is_date = column_type == "date"  # the cutoff's own day has not expired
    assert {int(name.split("_")[1]) for name in locked} == ({0, 1} if is_date else {0, 1, 2})
    assert swept.notes() == ([1, 2, 3] if is_date else [2, 3])
