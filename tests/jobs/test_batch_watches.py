"""Open batches cost an idle worker nothing, and every change of a watched member still reaches its batch."""

import asyncio
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import psycopg
import pytest
from tests.jobs.batch_support import create, enqueued_callbacks, replay, settle_batches, spec
from tests.support.console_rig import HOUR, OK, REFUSED, ConsoleRig, console_rig
from tests.support.engine_support import running_worker
from tests.support.reads_support import LEDGERS, ledger_location
from tests.support.waiting import until_async

from redrive import Redrive
from redrive.ledger.lifecycle.batch_watches import ARM_RUNNING_AFTER_US, arm, summarize_watches
from redrive.ledger.maintenance.signals import read_signals
from redrive.runtime import batch_watcher

pytestmark = pytest.mark.promise("batch-callbacks")
on_postgres = pytest.mark.parametrize("rig", ["postgres"], indirect=True)
BOTH = ["complete", "success"]
PAGE_READS = """
    SELECT sum(pg_stat_get_xact_blocks_fetched(oid))::int FROM pg_class WHERE relnamespace = '{schema}'::regnamespace
"""


@pytest.fixture(params=LEDGERS)
def rig(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(ledger_location(request, tmp_path)) as rig:
        yield rig
        assert rig.app.operations.verify().problems == ()


def arm_all(app):
    """Let watches move and be armed, and return whether workers have nothing left to poll."""
    for _ in range(2):
        settle_batches(app.ledger)
    return not app.ledger.peek_sync(summarize_watches).has_unarmed


def connect(rig):
    return psycopg.connect(rig.desk.url.partition("?")[0])


def idle_page_reads(ledger, monkeypatch):
    """Count the pages that a worker reads to learn that no batch needs it."""
    read_sync, counts = ledger.read_sync, []

    def count_pages(query, tx):
        before = tx.rows(PAGE_READS)[0][0]
        result = query(tx)
        counts.append(tx.rows(PAGE_READS)[0][0] - before)
        return result

    with monkeypatch.context() as patched:
        for method in ("read_sync", "peek_sync"):
            patched.setattr(ledger, method, lambda query: read_sync(partial(count_pages, query)))
        for _ in range(3):  # the first rounds arm the watches and pass their old index entries
            counts.clear()
            read_signals(ledger)
            settle_batches(ledger)
    return sum(counts)


@pytest.mark.slow
@pytest.mark.promise("worker-idle")
def test_idle_page_reads_do_not_grow_with_open_batches(own_postgres, monkeypatch):
    own_postgres.set("autovacuum", "off")  # another session's snapshot would keep old index entries alive
    pages = []
    with Redrive(own_postgres.url(own_postgres.create_database())) as app:
        app.init()
        for keys in (range(30), range(30, 300)):
            for key in keys:
                app.batch([spec(key, delay="1d")], allow_unknown=True)
            pages.append(idle_page_reads(app.ledger, monkeypatch))
    assert 0 < pages[1] <= 1.2 * pages[0]


@pytest.mark.parametrize("ending", ["success", "death", "cancellation", "expiry", "replacement"])
def test_finishing_member_signals_each_of_its_batches(rig, ending):
    member = spec(1, if_pending="replace")
    batches = [rig.app.batch([member], on_complete=spec(key, "complete"), key=key, allow_unknown=True) for key in "ab"]
    assert arm_all(rig.app)
    if ending == "replacement":
        rig.app.enqueue_many([spec(1, payload="new", if_pending="replace")], allow_unknown=True)
        assert arm_all(rig.app)
    assert enqueued_callbacks(rig) == []
    if ending == "cancellation":
        rig.app.cancel(next(batches[0].members()).delivery, reason="obsolete")
    elif ending == "expiry":
        rig.desk.pass_time(2 * HOUR)
        rig.desk.reap()
    else:
        rig.work(REFUSED if ending == "death" else OK)
    assert enqueued_callbacks(rig) == enqueued_callbacks(rig) == ["complete"] * 2


@pytest.mark.parametrize("change", ["replay", "late-success", "discard"])
def test_dead_member_signals_its_failed_batch(rig, change):
    batch = create(rig, [1])
    delivery_id = next(batch.members()).delivery
    (lease,) = rig.desk.reserve(1)
    rig.desk.pass_time(2 * HOUR)
    rig.desk.reap()
    assert (arm_all(rig.app), batch.status().closed_at) == (True, None)
    if change == "replay":
        replay(rig, delivery_id)
        rig.work()
    elif change == "late-success":
        rig.desk.end(lease, OK)
    else:
        rig.app.cancel([delivery_id], dead=True, reason="obsolete")
    assert enqueued_callbacks(rig) == (["complete"] if change == "discard" else BOTH)
    assert batch.status().closed_at == rig.desk.now


def test_only_the_watched_member_writes_to_its_batch(rig):
    create(rig, range(3))
    assert arm_all(rig.app)
    *others, watched = sorted(rig.desk.reserve(3), key=lambda lease: lease.seq)
    rig.desk.end_all([rig.desk.closing(lease, OK) for lease in others])
    assert not rig.app.ledger.peek_sync(summarize_watches).has_unarmed
    rig.desk.end(watched, OK)
    rig.app.ledger.transact_sync(partial(arm, [watched.seq]))  # a slower worker that saw the member unfinished
    assert enqueued_callbacks(rig) == BOTH


def test_running_member_is_marked_only_during_a_long_attempt(rig):
    create(rig, [1])
    (lease,) = rig.desk.reserve(1)
    assert not arm_all(rig.app)
    rig.desk.pass_time(ARM_RUNNING_AFTER_US)
    assert arm_all(rig.app)
    rig.desk.end(lease, OK)
    assert enqueued_callbacks(rig) == BOTH


@pytest.mark.slow
def test_cancellation_and_erasure_end_armed_batches(rig):
    cancelled, _ = create(rig, [1]), create(rig, [2], "erased", tenant="acme")
    assert arm_all(rig.app)
    cancelled.cancel(reason="wrong file")
    rig.app.erase_tenant("acme", reason="account closed")
    assert (enqueued_callbacks(rig), rig.desk.ask("SELECT batch FROM @batch_watch")) == (["complete"], [])


@pytest.mark.slow
@on_postgres
def test_watch_is_not_armed_during_an_uncommitted_change(rig):
    rig.app.batch([spec(1, if_pending="replace")], on_success=spec(1, "success"), key=1, allow_unknown=True)
    with connect(rig) as connection:
        rig.app.enqueue_many([spec(1, payload="new", if_pending="replace")], connection=connection, allow_unknown=True)
        assert not arm_all(rig.app)
    assert (arm_all(rig.app), rig.work(), enqueued_callbacks(rig)) == (True, 1, ["success"])


def test_verify_reports_an_armed_watch_that_nothing_will_signal(rig):
    create(rig, [1])
    rig.desk.change("UPDATE @batch_watch SET armed_seq = seq")
    assert len(rig.app.operations.verify().problems) == 1
    rig.desk.change("UPDATE @batch_watch SET armed_seq = NULL")


def test_worker_enqueues_the_callback_without_waiting_for_a_periodic_check(tmp_path, monkeypatch):
    monkeypatch.setattr(batch_watcher, "ELECTION_S", 3600)
    monkeypatch.setattr("redrive.worker.maintenance.START_DELAY_S", 3600)
    with Redrive(f"sqlite:///{tmp_path}/ledger.db") as app:
        app.init()
        app.handler("job")(lambda context, payload: None)
        batch = app.batch([spec(1)], on_success=spec(1, "success"), key=1, allow_unknown=True)
        assert arm_all(app)

        async def main():
            async with running_worker(app):
                await until_async(lambda: batch.status().callbacks[0].delivery)

        asyncio.run(main())
