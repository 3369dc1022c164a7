"""An integer or a UUID and its text are one key."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from uuid import UUID

import psycopg
import pytest
from tests.support.raw_sql import execute
from tests.support.waiting import DEADLINE_S, until

from redrive import JobSpec, Redrive

pytestmark = pytest.mark.promise("key-spellings")
ORDER = UUID(int=0xABC)
SPELLINGS = [(2, "2"), ("-3", -3), (ORDER, str(ORDER)), ((4, ("5", ORDER)), ("4", (5, str(ORDER))))]


@pytest.fixture
def app(url: str) -> Iterator[Redrive]:
    with Redrive(url) as app:
        app.init()
        app.handler("ship")(lambda ctx, payload: None)
        yield app


@pytest.mark.slow
def test_every_call_with_a_key_deduplicates_across_spellings(app: Redrive) -> None:
    task = app.task(name="bill")(lambda order: None)
    calls: list[Any] = [
        lambda key: app.enqueue("ship", key=key),
        lambda key: app.enqueue("ship", key=key, tenant="keep", if_pending="keep"),
        lambda key: app.enqueue("ship", key=key, tenant="debounce", debounce="1h"),
        lambda key: task.using(key=key).enqueue(1),
        lambda key: app.publish("order.paid", {}, event_id=key),
        lambda key: app.batch([JobSpec("ship", key=key)], on_success=JobSpec("ship", 1, ("then", key)), key=key),
    ]
    assert not app.ledger.has_legacy_ids
    for call in calls:
        for key, other_spelling in SPELLINGS:
            first, second = call(key), call(other_spelling)
            assert (first.created, second.created, second.id) == (True, False, first.id)
        assert call("02").created


def test_lock_and_sequence_are_the_same_for_both_spellings(app: Redrive) -> None:
    for option in ("lock", "sequence"):
        for key in (2, "2", ORDER, str(ORDER)):
            app.enqueue("ship", **{option: key})
    prefix = "" if app.url.startswith("sqlite") else "redrive."
    assert execute(app.url, f"SELECT count(*) FROM {prefix}order_member GROUP BY key_id") == [(2,)] * 4


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.parametrize("url", ["postgres"], indirect=True)
@pytest.mark.parametrize("legacy_seq", ["NULL", "0"], ids=["new", "upgraded"])
def test_concurrent_calls_with_both_spellings_make_one_job(app: Redrive, legacy_seq: str) -> None:
    execute(app.url, f"UPDATE redrive.ledger SET legacy_seq = {legacy_seq}")
    app.close()
    with ThreadPoolExecutor(1) as pool, psycopg.connect(app.url) as first, psycopg.connect(app.url) as second:
        for key, other_spelling in SPELLINGS:
            for connection in (first, second):
                connection.execute("SELECT 1")
            job = app.enqueue("ship", key=key, connection=first)
            waiting = pool.submit(app.enqueue, "ship", key=other_spelling, connection=second)
            is_blocked = f"SELECT 1 WHERE pg_blocking_pids({second.info.backend_pid}) <> '{{}}'"
            until(lambda query=is_blocked: execute(app.url, query))
            first.commit()
            duplicate = waiting.result(DEADLINE_S)
            second.commit()
            assert (duplicate.id, duplicate.created) == (job.id, False)
