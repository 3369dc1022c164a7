"""Batches that PostgreSQL receives in parts behave like those sent in one statement."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from tests.support.waiting import DEADLINE_S, until

from redrive import UNIQUE, JobSpec, Redrive
from redrive.errors import Conflict, InvalidInput, TooMuchWaiting
from redrive.jobs.producer.large_batch import LARGE_BATCH

pytestmark = [pytest.mark.slow, pytest.mark.promise("postgres-large-batches")]


@pytest.fixture
def app(database: str) -> Iterator[Redrive]:
    with Redrive(database) as application:
        application.handler("job")(lambda ctx, payload: None)
        application.init()
        yield application
        assert application.operations.verify().ok


def batch():
    return [JobSpec("job", {"n": n}, key=n, tenant=f"t{n % 3}") for n in range(LARGE_BATCH)]


def delivery_count(app):
    return app.ledger.read_sync(lambda tx: tx.rows("SELECT count(*) FROM redrive.delivery"))[0][0]


def test_results_are_in_order_and_report_duplicates(app):
    specs = batch()
    (earlier,) = app.enqueue_many([specs[300]])
    jobs = app.enqueue_many([*specs, specs[0]])
    assert [n for n, job in enumerate(jobs) if not job.created] == [300, LARGE_BATCH]
    assert (jobs[300].delivery_id, jobs[-1].delivery_id) == (earlier.delivery_id, jobs[0].delivery_id)
    for n in (0, 69, 70, LARGE_BATCH - 1):
        view = app.operations.show(jobs[n].delivery_id)
        assert (view.key, view.tenant) == (str(n), specs[n].tenant)
    assert delivery_count(app) == LARGE_BATCH
    assert not any(job.created for job in app.enqueue_many(specs))


def test_large_batch_with_generated_unique_keys_returns_the_stored_delivery_ids(app):
    jobs = app.enqueue_many([JobSpec("job", key=UNIQUE)] * LARGE_BATCH)
    assert len({job.delivery_id for job in jobs}) == delivery_count(app) == LARGE_BATCH
    assert app.operations.show(jobs[-1].delivery_id).disposition == "waiting"


@pytest.mark.parametrize(
    ("last", "error"),
    [(JobSpec("job", "changed", key=0, tenant="t0"), Conflict), (JobSpec("job", key="k", priority=9), InvalidInput)],
)
def test_error_in_the_last_chunk_of_a_batch_enqueues_nothing(app, last, error):
    with pytest.raises(error):
        app.enqueue_many([*batch(), last])
    assert delivery_count(app) == 0


def test_a_queue_depth_limit_applies_to_the_whole_batch(app):
    app.ledger.transact_sync(
        lambda tx, now: tx.run(
            f"INSERT INTO redrive.gate (kind, name, max_waiting) VALUES (1, 'job', {LARGE_BATCH - 1})"
        )
    )
    with pytest.raises(TooMuchWaiting):
        app.enqueue_many(batch())
    assert delivery_count(app) == 0


def test_job_in_the_last_chunk_of_a_batch_is_merged_with_a_pending_duplicate(app):
    pending = app.enqueue("job", key="k", if_pending="keep")
    jobs = app.enqueue_many([*batch(), JobSpec("job", key="k", if_pending="keep")])
    assert (jobs[-1].delivery_id, jobs[-1].created) == (pending.delivery_id, False)
    assert delivery_count(app) == LARGE_BATCH + 1


def test_batch_enqueue_waits_for_an_uncommitted_enqueue_with_the_same_idempotency_key(app, database):
    specs = batch()
    with psycopg.connect(database) as holder, ThreadPoolExecutor(1) as thread:
        app.enqueue_many([specs[-1]], connection=holder)
        jobs = thread.submit(app.enqueue_many, specs)
        until(lambda: app.ledger._coalescer._blocked_count)  # it has fallen back to one statement, which waits
        holder.commit()
        assert [job.created for job in jobs.result(DEADLINE_S)] == [True] * (LARGE_BATCH - 1) + [False]
    assert delivery_count(app) == LARGE_BATCH


@pytest.mark.critical
def test_concurrent_batches_in_opposite_orders_create_each_job_once(app):
    with ThreadPoolExecutor(2) as threads:
        results = list(threads.map(app.enqueue_many, [batch(), batch()[::-1]]))
    assert sum(job.created for jobs in results for job in jobs) == delivery_count(app) == LARGE_BATCH


@pytest.mark.critical
def test_batch_commit_may_wait_longer_than_the_lock_timeout_of_one_chunk(app, database):
    """A deferred trigger stands in for the lock that serializes commits with NOTIFY."""
    with psycopg.connect(database, autocommit=True) as conn, ThreadPoolExecutor(1) as thread:
        conn.execute(
            "CREATE FUNCTION redrive.wait() RETURNS trigger LANGUAGE plpgsql AS"
            " 'BEGIN PERFORM pg_advisory_xact_lock(7); RETURN NULL; END';"
            " CREATE CONSTRAINT TRIGGER wait AFTER INSERT ON redrive.delivery INITIALLY DEFERRED"
            " FOR EACH ROW WHEN (NEW.key = '0') EXECUTE FUNCTION redrive.wait(); SELECT pg_advisory_lock(7)"
        )
        jobs = thread.submit(app.enqueue_many, batch())
        waited = "SELECT 1 FROM pg_stat_activity WHERE query = 'COMMIT' AND wait_event = 'advisory'"
        until(lambda: jobs.done() or conn.execute(waited + " AND now() - query_start > '200 ms'").fetchall())
        conn.execute("SELECT pg_advisory_unlock(7)")
        assert len(jobs.result(DEADLINE_S)) == LARGE_BATCH
        conn.execute("DROP FUNCTION redrive.wait CASCADE")
