"""What one batch is: a transaction as a whole, about as long as it is meant to be, with room for others after it."""

import threading
import time
from contextlib import suppress
from types import SimpleNamespace
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.cleanup_rig import Shop
from tests.support.waiting import DEADLINE_S

from redrive import Redrive
from redrive.sweeps.deletion import cleaner
from redrive.sweeps.deletion.batch import process_batch

pytestmark = pytest.mark.slow

HOLDS = {"table": "legal_hold", "object": "note_id", "tenant": "tenant_id", "released": "released_at"}
NOTES: dict[str, Any] = {"table": "note", "tenant": "tenant_id", "age": "created_at", "keep": "180d", "holds": HOLDS}
NOTES |= {"timezone": "UTC", "max_share": "100%"}


@pytest.mark.critical
@pytest.mark.promise("sweep-marker")
def test_failed_sweep_batch_rolls_back_its_deletes_deletion_receipt_and_progress_together(shop: Shop) -> None:
    notes = shop.add("acme", 200, 3)
    with Redrive(shop.url, cleanup={"notes": NOTES}) as app:
        app.sweeps.run("notes")
        (partition,) = shop.rows("redrive_partition")
        rule, target = app.sweeps.policy("notes"), app.cleanup_policies._target("notes")
        rows = target.rows(rule)
        with suppress(ConnectionError), target.write_transaction() as db:
            batch = process_batch(db, rows, rule, partition.delivery, 1, 10, lambda: 7)
            raise ConnectionError  # before it is committed
        assert (batch.deleted, batch.result) == (3, "done")
        assert (shop.notes(), shop.rows("redrive_partition")) == (set(notes), [partition])
        assert shop.rows("redrive_receipt") == []


@pytest.mark.promise("sweep-reads-each-row-once")
def test_batch_resumes_from_the_previous_cursor(shop: Shop) -> None:
    notes = shop.add("acme", 200, 5)[::-1]  # the oldest first
    with Redrive(shop.url, cleanup={"notes": NOTES}) as app:
        app.sweeps.run("notes")
        (partition,) = shop.rows("redrive_partition")
        rule, target = app.sweeps.policy("notes"), app.cleanup_policies._target("notes")
        for last in (notes[1], notes[3], None):
            with target.write_transaction() as db:
                process_batch(db, target.rows(rule), rule, partition.delivery, 1, 2, lambda: 7)
            ((cursor, result),) = [(row.cursor, row.result) for row in shop.rows("redrive_partition")]
            assert (cursor and int(cursor[1]), result) == (last, None if last else "done")


@pytest.mark.promise("sweep-gives-way")
@pytest.mark.full
def test_batch_size_adapts_to_the_target_duration(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    sizes: list[int] = []
    durations_s: list[float] = []
    monkeypatch.setattr(cleaner, "time", SimpleNamespace(monotonic=lambda: sum(durations_s), sleep=time.sleep))

    def delete(db: sa.Connection, keys: Any) -> None:
        sizes.append(len(keys))
        durations_s.append(0.4 if len(keys) == 100 and sizes.count(100) == 1 else 0.01)  # the first full batch is slow
        db.execute(sa.delete(shop.note).where(shop.note.c.id.in_(list(map(int, keys)))))

    shop.add("acme", 200, 900)
    with Redrive(shop.url, cleanup={"notes": {**NOTES, "function": delete, "batch": 100}}) as app:
        app.sweeps.run("notes")
        app.run(burst=True)
    assert sizes[:7] == [10, 20, 40, 80, 100, 64, 100], "64 rows take a quarter of a second beyond the fixed cost"
    assert max(sizes) == 100
    assert sum(sizes) == 900


@pytest.mark.promise("sweep-gives-way")
@pytest.mark.parametrize("url", ["sqlite"], indirect=True)
@pytest.mark.parametrize("fixed_s", [0.4, 3])
def test_fixed_cost_does_not_keep_batches_small(shop: Shop, monkeypatch: pytest.MonkeyPatch, fixed_s: float) -> None:
    sizes: list[int] = []
    clock = SimpleNamespace(monotonic=lambda: len(sizes) * fixed_s + sum(sizes) * 0.00125, sleep=lambda seconds: None)
    monkeypatch.setattr(cleaner, "time", clock)

    def delete(db: sa.Connection, keys: Any) -> None:
        sizes.append(len(keys))
        db.execute(sa.delete(shop.note).where(shop.note.c.id.in_(keys)))

    shop.add("acme", 200, 900)
    with Redrive(shop.url, cleanup={"notes": {**NOTES, "function": delete}}) as app:
        app.sweeps.run("notes")
        app.run(burst=True)
    assert max(sizes) == pytest.approx(200, abs=1), "200 rows take a quarter of a second"


@pytest.mark.promise("sweep-gives-way")
def test_placing_a_legal_hold_waits_for_one_batch_not_the_whole_partition(shop: Shop) -> None:
    started, batches, placed = threading.Event(), 0, list[int]()

    def delete(db: sa.Connection, keys: Any) -> None:
        nonlocal batches
        batches += 1
        started.set()
        time.sleep(0.05)
        db.execute(sa.delete(shop.note).where(shop.note.c.id.in_(list(map(int, keys)))))

    def hold() -> None:
        started.wait(DEADLINE_S)
        shop.place("acme", None)
        placed.append(batches)

    shop.add("acme", 200, 30)
    with Redrive(shop.url, cleanup={"notes": {**NOTES, "function": delete, "batch": 1}}) as app:
        app.sweeps.run("notes")
        holder = threading.Thread(target=hold)
        holder.start()
        app.run(burst=True)
        holder.join()
        (sweep,) = app.sweeps.latest()
    assert placed[0] < 30, "it came between two batches"
    assert (len(shop.notes()), sweep.held) == (30 - sweep.deleted, 30 - sweep.deleted)
    assert sweep.held > 0


@pytest.mark.full_except("sqlite")
def test_explain_shows_the_batch_query_using_the_index(shop: Shop) -> None:
    shop.add("acme", 200, 3000)
    shop.do("ANALYZE")
    with Redrive(shop.url, cleanup={"notes": {**NOTES, "batch": 50}}) as app:
        plan = "\n".join(app.sweeps.explain("notes"))
    assert "note_age" in plan
    assert ("Delete on note" in plan) == shop.url.startswith("postgres")
    assert len(shop.notes()) == 3000
