"""Policies and foreign keys that name a single partition of a PostgreSQL table."""

import pytest
from tests.support.swept_support import POLICY, Swept
from tests.sweeps.archive_support import ARCHIVED, run_sweep

pytestmark = pytest.mark.slow
SECOND_PARTITION = {**POLICY, "table": "note_2", "holds": False}


@pytest.fixture
def partitioned(swept_postgres: Swept) -> Swept:
    """Notes in two partitions, of which only the first has a foreign key. Notes 1 and 11 share an author and a file."""
    swept_postgres.do(
        "CREATE TABLE author (id INTEGER PRIMARY KEY, tenant TEXT, at TIMESTAMPTZ, held BOOLEAN)",
        "INSERT INTO author VALUES (1, 'acme', now(), true), (2, 'acme', now(), false)",
        "CREATE TABLE note (id INTEGER PRIMARY KEY, tenant TEXT NOT NULL, at TIMESTAMPTZ NOT NULL,"
        " author INTEGER NOT NULL, path TEXT) PARTITION BY RANGE (id)",
        "CREATE TABLE note_1 PARTITION OF note (FOREIGN KEY (author) REFERENCES author) FOR VALUES FROM (0) TO (10)",
        "CREATE TABLE note_2 PARTITION OF note FOR VALUES FROM (10) TO (20)",
        "INSERT INTO note SELECT id, 'acme', '2020-01-01', id - id / 10 * 10, 'f' || id - id / 10 * 10"
        " FROM unnest(ARRAY[1, 11, 12]) AS id",
    )
    return swept_postgres


def test_partition_inherits_holds_through_the_foreign_key_of_another_partition(partitioned: Swept) -> None:
    authors = {**POLICY, "table": "author", "holds": {"column": "held"}}
    partitioned.sweep(authors=authors, notes=SECOND_PARTITION)
    assert partitioned.notes() == [1, 11]


def test_job_is_withheld_if_another_partition_uses_its_file(partitioned: Swept) -> None:
    removed = []
    with partitioned.app(notes={**SECOND_PARTITION, "after_delete": {"handler": "remove", "columns": ["path"]}}) as app:
        app.handler("remove")(lambda context, payload: removed.append(payload["path"]))
        run_sweep(app)
    assert (partitioned.notes(), removed) == ([1], ["f2"])


def test_erasure_by_key_follows_the_foreign_key_of_a_partition(partitioned: Swept) -> None:
    with partitioned.app(notes={**ARCHIVED, "holds": False}) as app:
        sweep = run_sweep(app)
        app.sweeps.erase("acme", table="author", key={"id": 1}, reason="request")
        assert [entry["row"]["id"] for entry in app.sweeps.export(sweep)] == [12]
