"""A claim that follows its worker's outcome before the response, to lease the next job of a lock or sequence."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import psycopg
import pytest
from tests.support.reads_support import OK, POLICY, REFUSED, LedgerHarness, ledger_location
from tests.support.waiting import DEADLINE_S, until

from redrive import JobSpec, Redrive
from redrive.domain.ports import LaneDemand
from redrive.domain.units import MINUTE
from redrive.ledger.lifecycle import turns
from redrive.ledger.postgres import close as bulk_close
from redrive.ledger.postgres.tx import PsycopgTx
from redrive.ledger.statements import sql

BLOCKED_SESSIONS = "SELECT 1 FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))"


@pytest.fixture(params=["postgres"])
def harness(request, tmp_path):
    with closing(LedgerHarness(f"{ledger_location(request, tmp_path)}&notify=off")) as harness:
        harness.ledger.turn_reviews.subscribe(lambda: None)  # as in a worker
        yield harness


@pytest.fixture
def wakeups(harness):
    wakeups = []
    harness.ledger.subscribe(lambda: wakeups.append(True))
    return wakeups


def enqueue(harness, count, **options):
    with Redrive(harness.url, environment="test", clock=harness.clock) as app:
        specs = [JobSpec("job", n, f"{options}{n}", policy=POLICY, **options) for n in range(count)]
        app.enqueue_many(specs, allow_unknown=True)
    harness.ledger.transact_sync(turns.advance)


async def claim(harness, worker=None):
    claimed = await harness.ledger.claim(worker or harness.worker, [("job", 1)], LaneDemand(10), MINUTE)
    return claimed.leases


def lease_successor(harness, **options):
    """Run the first of three ordered jobs, and return the lease of the second."""
    enqueue(harness, 3, **options)
    (first,) = asyncio.run(claim(harness))
    harness.end(first, OK)
    (second,) = asyncio.run(claim(harness))
    return second


@pytest.mark.promise("lock-exclusive", "sequence-order")
@pytest.mark.parametrize(("option", "commits"), [("sequence", True), ("lock", True), ("sequence", False)])
def test_claim_waits_for_its_workers_outcome_and_sees_only_a_committed_handover(harness, option, commits):
    enqueue(harness, 2, **{option: 1})
    (lease,) = asyncio.run(claim(harness))
    ((group, members),) = bulk_close.group_successes([harness.closing(lease, OK)]).items()
    with ThreadPoolExecutor(1) as threads, psycopg.connect(harness.url.partition("?")[0]) as conn:
        tx = PsycopgTx(conn, harness.ledger.url.schema)
        tx.rows(sql("transaction_settings"), (str(harness.now),))
        bulk_close.close_group(tx, harness.worker, group, members, precedes_claim=True)
        assert asyncio.run(claim(harness, harness.register("other"))) == []
        following = threads.submit(asyncio.run, claim(harness))
        until(lambda: following.done() or tx.rows(BLOCKED_SESSIONS))
        conn.commit() if commits else conn.rollback()
    assert [bytes(lease.payload) for lease in following.result()] == ([b"1"] if commits else [])


def test_worker_is_woken_once_if_the_following_claim_leases_the_successor(harness, wakeups, monkeypatch):
    second = lease_successor(harness, sequence=1)
    close_group = bulk_close.close_group

    async def record_and_claim():
        loop, claims = asyncio.get_running_loop(), []

        def claim_before_commit(tx, *arguments, **options):
            recorded = close_group(tx, *arguments, **options)
            assert wakeups == [True]
            claims.append(asyncio.run_coroutine_threadsafe(claim(harness), loop))
            until(lambda: claims[0].done() or tx.rows(BLOCKED_SESSIONS))
            return recorded

        monkeypatch.setattr(bulk_close, "close_group", claim_before_commit)
        await harness.ledger.close_attempts(harness.worker, [harness.closing(second, OK)])
        return await asyncio.wait_for(asyncio.wrap_future(claims[0]), DEADLINE_S)

    wakeups.clear()
    assert [bytes(lease.payload) for lease in asyncio.run(record_and_claim())] == [b"2"]
    assert wakeups == [True]


def test_worker_is_woken_again_if_its_claim_overtakes_the_outcome(harness, wakeups, monkeypatch):
    second = lease_successor(harness, sequence=1)
    close_group = bulk_close.close_group

    async def claim_and_record():
        loop = asyncio.get_running_loop()

        def claim_first(*arguments, **options):
            assert asyncio.run_coroutine_threadsafe(claim(harness), loop).result(DEADLINE_S) == []
            return close_group(*arguments, **options)

        monkeypatch.setattr(bulk_close, "close_group", claim_first)
        await harness.ledger.close_attempts(harness.worker, [harness.closing(second, OK)])

    wakeups.clear()
    asyncio.run(claim_and_record())
    assert wakeups == [True, True]


def test_worker_is_woken_after_a_claim_in_flight_that_misses_the_successor(harness, wakeups):
    enqueue(harness, 2, sequence=1)
    (lease,) = asyncio.run(claim(harness))

    async def record_during_claim():
        with psycopg.connect(harness.url.partition("?")[0]) as conn:
            PsycopgTx(conn, harness.ledger.url.schema).rows("SELECT pg_advisory_xact_lock({schema}.gates_key())")
            in_flight = asyncio.create_task(harness.ledger.claim(harness.worker, [("x", 1)], LaneDemand(1), MINUTE))
            await harness.ledger.close_attempts(harness.worker, [harness.closing(lease, OK)])
            assert wakeups == []
        await in_flight

    wakeups.clear()
    asyncio.run(record_during_claim())
    assert wakeups == [True]


@pytest.mark.parametrize("case", ["first", "failure", "mixed"])
def test_other_outcomes_wake_the_worker_only_after_their_commit(harness, wakeups, case):
    if case == "first":
        enqueue(harness, 2, lock=1)
        leases = asyncio.run(claim(harness))
    else:
        leases = [lease_successor(harness, lock=1)]
    if case == "mixed":
        enqueue(harness, 1)
        leases += asyncio.run(claim(harness))
    closings = [harness.closing(lease, REFUSED if case == "failure" else OK) for lease in leases]
    wakeups.clear()
    asyncio.run(harness.ledger.close_attempts(harness.worker, closings))
    assert wakeups == [True]
