"""Writers of a hold table wait for batches and never for each other, and batches run concurrently."""

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import pytest
import sqlalchemy as sa
from tests.support.cleanup_rig import Shop
from tests.support.waiting import DEADLINE_S, until
from tests.sweeps.race_rig import shop

from redrive.sweeps.database.guard import hold_version, share_guard
from redrive.sweeps.policies.policy import Holds
from redrive.sweeps.selection.target import SweptDatabase, is_lock_conflict

pytestmark = pytest.mark.slow

__all__ = ["shop"]
HOLDS = Holds("legal_hold", tenant="tenant_id")


@pytest.fixture
def target(shop: Shop) -> Iterator[SweptDatabase]:
    with closing(SweptDatabase(shop.url, shop.url)) as database:
        yield database


@contextmanager
def batch(target: SweptDatabase, tenant: str, lock_ms: int = 30_000) -> Iterator[sa.Connection]:
    with target.write_transaction(lock_ms=lock_ms, idle_ms=60_000) as db:
        share_guard(db, "notes", tenant)
        yield db


@contextmanager
def no_wait_transaction(shop: Shop) -> Iterator[sa.Connection]:
    """Open a transaction that fails if it has to wait for a lock."""
    with shop.engine.begin() as db:
        db.execute(sa.text("SET LOCAL lock_timeout = '200ms'"))
        yield db


def place_hold(db: sa.Connection, tenant: str | None) -> None:
    db.execute(sa.text("INSERT INTO legal_hold (tenant_id) VALUES (:tenant)"), {"tenant": tenant})


def visible_holds(target: SweptDatabase, tenant: str = "acme") -> int:
    with target.dry_run_transaction(lock_ms=30_000) as db:  # a write transaction would queue before the guard
        share_guard(db, "notes", tenant)
        return int(db.scalar(sa.text("SELECT count(*) FROM legal_hold")))


def advisory_locks(shop: Shop, *, granted: bool) -> int:
    query = sa.text(
        "SELECT count(*) FROM pg_locks JOIN pg_database ON oid = database"
        " WHERE datname = current_database() AND locktype = 'advisory' AND granted = :granted"
    )
    with shop.engine.connect() as db:
        return int(db.scalar(query, {"granted": granted}))


@pytest.mark.critical
@pytest.mark.promise("sweep-gives-way")
def test_legal_hold_writers_neither_wait_for_nor_deadlock_with_each_other(shop: Shop) -> None:
    with no_wait_transaction(shop) as first, no_wait_transaction(shop) as second:
        for one_tenant, other_tenant in (("a", "b"), ("b", "a"), (None, None)):
            place_hold(first, one_tenant)
            place_hold(second, other_tenant)
    assert shop.count("legal_hold") == 6


@pytest.mark.critical
@pytest.mark.promise("sweep-gives-way", "sweep-never-overtakes-a-hold")
@pytest.mark.parametrize("tenant", ["acme", None, " ", "0"])
def test_sweep_batch_waiting_for_a_long_transaction_does_not_delay_new_legal_holds(
    shop: Shop, target: SweptDatabase, tenant: str | None
) -> None:
    with ThreadPoolExecutor() as pool, shop.engine.begin() as long_transaction:
        place_hold(long_transaction, tenant)
        waiting = pool.submit(visible_holds, target)
        until(lambda: advisory_locks(shop, granted=False))
        with no_wait_transaction(shop) as db:
            place_hold(db, "acme")
            place_hold(db, None)
    assert waiting.result() == 3


@pytest.mark.critical
@pytest.mark.promise("sweep-never-overtakes-a-hold")
def test_new_legal_hold_waits_for_running_sweep_batches_and_precedes_later_ones(
    shop: Shop, target: SweptDatabase
) -> None:
    with ThreadPoolExecutor() as pool, batch(target, "globex"):
        with batch(target, "acme"):
            with batch(target, "acme", lock_ms=200):
                writer = pool.submit(shop.place, "acme", 1)
                until(lambda: advisory_locks(shop, granted=False) == 1)
                later_batch = pool.submit(visible_holds, target)
                until(lambda: advisory_locks(shop, granted=False) == 2)
            assert shop.count("legal_hold") == 0
            assert not writer.done()
        assert later_batch.result(DEADLINE_S) == 1


@pytest.mark.critical
def test_a_batch_that_times_out_leaves_no_lock_behind(shop: Shop, target: SweptDatabase) -> None:
    with shop.engine.begin() as db:
        db.execute(sa.text("SELECT pg_advisory_xact_lock(hashtextextended('redrive tenant acme', 0))"))
        with pytest.raises(sa.exc.DBAPIError) as error, batch(target, "acme", lock_ms=20):
            pass
    assert is_lock_conflict(error.value)
    until(lambda: advisory_locks(shop, granted=True) == 0)


@pytest.mark.critical
@pytest.mark.promise("sweep-never-overtakes-a-hold")
def test_concurrent_legal_hold_writes_and_sweep_batches_are_exclusive_and_all_finish(
    shop: Shop, target: SweptDatabase
) -> None:
    writes, batches, stop = [0] * 4, [0] * 3, threading.Event()

    def write(number: int) -> None:
        while not stop.is_set():
            with shop.engine.begin() as db:
                place_hold(db, "acme" if number else None)
                db.execute(sa.text("SELECT pg_sleep(0.01)"))
            writes[number] += 1

    def sweep(number: int) -> None:
        while not stop.is_set():
            try:
                with batch(target, "acme", lock_ms=500) as db:
                    before = hold_version(db, HOLDS, "acme")
                    db.execute(sa.text("SELECT pg_sleep(0.01)"))
                    assert hold_version(db, HOLDS, "acme") == before
                batches[number] += 1
            except sa.exc.DBAPIError as error:
                assert is_lock_conflict(error)  # noqa: PT017

    with ThreadPoolExecutor(7) as pool:
        threads = [*(pool.submit(write, n) for n in range(4)), *(pool.submit(sweep, n) for n in range(3))]
        try:
            until(lambda: min(*writes, *batches) >= 20 or any(thread.done() for thread in threads), 120)
        finally:
            stop.set()
    for thread in threads:
        thread.result()


@pytest.mark.parametrize("isolation", ["READ COMMITTED", "SERIALIZABLE"])
def test_table_that_counts_legal_hold_changes_stays_bounded(shop: Shop, target: SweptDatabase, isolation: str) -> None:
    with shop.engine.execution_options(isolation_level=isolation).begin() as db:
        db.execute(sa.text("SELECT setseed(0)"))
        db.execute(sa.insert(shop.hold), [{"tenant_id": "acme"}])
        db.execute(sa.text("DO $$ BEGIN FOR n IN 2..2000 LOOP UPDATE legal_hold SET note_id = n; END LOOP; END $$"))
    assert (shop.count("redrive_hold_change") < 2000) == (isolation == "READ COMMITTED")
    for _ in range(2):
        with batch(target, "acme") as db:
            assert (hold_version(db, HOLDS, "acme"), hold_version(db, HOLDS, "globex")) == (2000, 0)
    assert shop.count("redrive_hold_change") <= 100
