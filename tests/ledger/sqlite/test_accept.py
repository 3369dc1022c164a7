"""Accepting in bulk on SQLite: batches of events, and all or nothing."""

from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest
from tests.support.harness import HostClock, ManualTime, delivery_of, event, work
from tests.support.sqlite_subject import SqliteSubject, open_sqlite

from redrive.domain.delivery import AcceptResult, EnqueueResult, EventToInsert, NewDelivery, PublishResult
from redrive.ledger.sqlite import enqueue


@pytest.fixture
def subject(tmp_path: Path) -> Iterator[SqliteSubject]:
    ledger = open_sqlite(tmp_path, HostClock(ManualTime()), fresh=True)
    yield ledger
    ledger.close()


def publish(subject: SqliteSubject, *sources: tuple[EventToInsert, Sequence[str]]) -> list[PublishResult]:
    batch = [(source, [delivery_of(source, name) for name in names]) for source, names in sources]
    return subject.transact_sync(lambda tx, now: enqueue.accept_events(tx, now, batch, path="library", producer="p"))


def accept_all(subject: SqliteSubject, *items: NewDelivery) -> list[EnqueueResult]:
    return subject.transact_sync(lambda tx, now: enqueue.accept_all(tx, now, items, path="library", producer="p"))


def test_event_batch_returns_results_in_order(subject: SqliteSubject) -> None:
    publish(subject, (event("old"), ["dst_1"]))
    publications = publish(
        subject,
        (event("a"), ["dst_1", "dst_2"]),
        (event("old"), ["dst_1", "dst_9"]),
        (event("b"), []),
        (event("a"), ["dst_3"]),
        (event("c"), ["dst_3"]),
        (event("a", payload=b"other"), ["dst_1"]),
    )
    assert [publication.decided.value for publication in publications] == [
        "created", "duplicate", "created", "duplicate", "created", "conflict",
    ]  # fmt: skip
    assert [len(publication.deliveries) for publication in publications] == [2, 1, 0, 2, 1, 2]
    assert [delivery.seq for delivery in publications[0].deliveries] == [
        delivery.seq for delivery in publications[3].deliveries
    ]
    rows = subject.read_sync(
        lambda tx: tx.rows(
            "SELECT e.event_key, d.destination FROM delivery d JOIN event e USING (event_seq) ORDER BY d.seq"
        )
    )
    assert rows == [("old", "dst_1"), ("a", "dst_1"), ("a", "dst_2"), ("c", "dst_3")]
    assert subject.read_sync(lambda tx: tx.rows("SELECT event_key, fan_out FROM event ORDER BY event_seq")) == [
        ("old", 1),
        ("a", 2),
        ("b", 0),
        ("c", 1),
    ]


def test_batch_with_an_idempotency_key_conflict_stores_no_job_but_counts_the_conflict(subject: SqliteSubject) -> None:
    accept_all(subject, work("old"))
    jobs = accept_all(subject, work("new"), work("old", payload=b"other"), work("old"))
    assert [job.decided for job in jobs] == [AcceptResult.CREATED, AcceptResult.CONFLICT, AcceptResult.DUPLICATE]
    assert subject.read_sync(lambda tx: tx.rows("SELECT key FROM delivery")) == [("old",)]
    assert subject.read_sync(lambda tx: tx.rows("SELECT seq, duplicates, conflicts FROM repeat_count")) == [(1, 0, 1)]
    (retried,) = accept_all(subject, work("new"))
    assert retried.decided is AcceptResult.CREATED


def test_atomic_batch_with_an_internal_conflict_stores_nothing(subject: SqliteSubject) -> None:
    jobs = accept_all(subject, work("a"), work("a", payload=b"other"))
    assert [job.decided for job in jobs] == [AcceptResult.CREATED, AcceptResult.CONFLICT]
    assert subject.read_sync(lambda tx: tx.rows("SELECT seq FROM identity")) == []
    assert subject.read_sync(lambda tx: tx.rows("SELECT seq FROM repeat_count")) == []


def test_empty_batches_return_no_results(subject: SqliteSubject) -> None:
    assert accept_all(subject) == []
    assert publish(subject) == []
