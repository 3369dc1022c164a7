"""Legal holds on rows and their descendants race with a sweep whose workers are killed with SIGKILL."""

import itertools
import random
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
import sqlalchemy as sa
from tests.support.cleanup_rig import AT, SHORT_LEASE, SWEEP, Shop
from tests.support.cli_rig import ok, spawn, wait_for_exit
from tests.support.waiting import until

PREFETCH = itertools.cycle(["true", "false"])
"""Every other worker of a race prefetches."""
BATCH = 16
POLICY = f"""
[cleanup.notes]
table = "note"
tenant = "tenant_id"
age = "created_at"
keep = "180d"
batch = {BATCH}
timezone = "UTC"
max_share = "100%"
holds = {{ column = "on_hold" }}
not_holds = ["legal_hold"]

[[cleanup.notes.children]]
table = "reply"
column = "note_id"
children = [{{ table = "file", column = "reply_id", holds = {{ column = "held_until" }} }}]

[cleanup.pages]
table = "page"
tenant = false
age = "created_at"
keep = "30d"
holds = [{{ column = "on_hold" }}, {{ table = "page_hold", object = "page_id", active = "is_active" }}]
"""
SCHEMA = (
    "ALTER TABLE note ADD COLUMN on_hold BOOLEAN NOT NULL DEFAULT FALSE",
    "CREATE TABLE reply (id INTEGER PRIMARY KEY, note_id INTEGER REFERENCES note)",
    "CREATE TABLE file (id INTEGER PRIMARY KEY, reply_id INTEGER REFERENCES reply, held_until TIMESTAMP)",
    "CREATE TABLE page (id INTEGER PRIMARY KEY, file_id INTEGER REFERENCES file ON DELETE CASCADE, "
    "created_at TIMESTAMP, on_hold BOOLEAN)",
    "CREATE TABLE page_hold (page_id INTEGER PRIMARY KEY, is_active BOOLEAN)",
    "CREATE INDEX reply_note ON reply (note_id)",
    "CREATE INDEX file_reply ON file (reply_id)",
    "CREATE INDEX page_file ON page (file_id)",
    "CREATE INDEX page_age ON page (created_at, id)",
    # Each note has one descendant in each table, with the note's ID.
    "INSERT INTO reply SELECT id, id FROM note",
    "INSERT INTO file SELECT id, id, NULL FROM note",
    "INSERT INTO page SELECT id, id, created_at, FALSE FROM note",
)
HOLDS = {
    "row flag": "UPDATE note SET on_hold = TRUE WHERE id = :id",
    "held-until time on a grandchild": "UPDATE file SET held_until = '2999-01-01' WHERE id = :id",
    "flag behind a cascade": "UPDATE page SET on_hold = TRUE WHERE id = :id",
    "new held descendant": "INSERT INTO page SELECT -id, id, '2020-01-01', TRUE FROM file WHERE id = :id",
    "case behind a cascade": "INSERT INTO page_hold VALUES (:id, TRUE)",
}


def start_worker(shop: Shop, **settings: str) -> subprocess.Popen[str]:
    return spawn("worker", "--until-idle", cwd=shop.folder, REDRIVE_PREFETCH=next(PREFETCH), **settings)


def run_worker(shop: Shop) -> None:
    assert wait_for_exit(start_worker(shop), 600).code == 0


def place_holds(shop: Shop, kinds: dict[str, str], table: str, stop: threading.Event) -> dict[int, str]:
    """Hold notes just ahead of the sweep. Return the notes that still had a row in ``table`` when they were held.

    Holds are placed one at a time, so a batch that waits for one kind cannot hide that it ignores another.
    """
    rng, held, attempted, last = random.Random(0), dict[int, str](), set[int](), None
    while not stop.wait(0.002):
        # Even notes are never held, so the oldest of them shows the sweep's position.
        with shop.engine.connect().execution_options(reads=True) as db:
            position = db.scalar(sa.text("SELECT max(id) FROM note WHERE id % 2 = 0"))
        if position in (last, None):
            continue
        note = position - rng.randrange(1, 2 * BATCH, 2)
        if note < 1 or note in attempted:  # negative IDs belong to new descendants
            continue
        last, kind = position, list(kinds)[len(held) % len(kinds)]
        attempted.add(note)
        try:
            with shop.engine.begin() as db:
                db.execute(sa.text(kinds[kind]), {"id": note})
                if db.scalar(sa.text(f"SELECT count(*) FROM {table} WHERE id = :id"), {"id": note}):
                    held[note] = kind
                    stop.wait(rng.uniform(0, 0.1))  # Let a batch reach the uncommitted hold.
        except sa.exc.IntegrityError:
            assert note not in shop.notes()
    return held


@contextmanager
def racing_holds(shop: Shop, kinds: dict[str, str], table: str) -> Iterator[dict[int, str]]:
    """Run ``place_holds`` in a thread. The yielded dictionary is filled on exit."""
    stop, held = threading.Event(), dict[int, str]()
    with ThreadPoolExecutor(1) as pool:
        placing = pool.submit(place_holds, shop, kinds, table, stop)
        try:
            yield held
        finally:
            stop.set()
        held |= placing.result()


def kill_worker_mid_sweep(shop: Shop) -> None:
    target = shop.count("redrive_receipt") + 5
    # A retry after a kill would otherwise run in an isolated child, which outlives the next kill.
    worker = start_worker(shop, REDRIVE_SOLO_CHILDREN="0", **SHORT_LEASE)
    try:
        until(lambda: shop.count("redrive_receipt") >= target, 300)
    finally:
        worker.kill()
        worker.communicate()
    assert [row.result for row in shop.rows("redrive_partition")] == [None]


def sweep_with_racing_holds(shop: Shop, kinds: dict[str, str], table: str, kills: int) -> dict[int, str]:
    """Run a sweep while holds are placed and workers are killed. Check that held notes survive, and return them."""
    ok("sweep", "install", "--forget", "notes")  # the shop was installed with other holds
    ok("sweep", "run", "notes", "--at", AT)

    with racing_holds(shop, kinds, table) as held:
        for _ in range(kills):
            kill_worker_mid_sweep(shop)
        run_worker(shop)

    assert {held[note] for note in held.keys() - shop.notes()} == set(), "these kinds of hold were ignored"
    assert set(held.values()) == set(kinds)
    ok("sweep", "verify", SWEEP)
    return held


@pytest.mark.full
@pytest.mark.promise("sweep-never-overtakes-a-hold")
@pytest.mark.parametrize(("notes", "kills"), [(800, 1), pytest.param(8000, 4, marks=pytest.mark.full)])
def test_legal_holds_on_nested_rows_are_respected_while_sweep_workers_are_killed(
    shop: Shop, notes: int, kills: int
) -> None:
    shop.add("acme", 200, notes)
    shop.do(*SCHEMA)
    shop.settings(POLICY)
    held = sweep_with_racing_holds(shop, HOLDS, "page", kills)
    for table in ("note", "reply", "file", "page"):
        assert {row.id for row in shop.rows(table) if row.id > 0} == set(held), table
    assert sum(receipt.deleted for receipt in shop.rows("redrive_receipt")) == notes - len(held)


TICKETS = f"""
[cleanup.tickets]
table = "ticket"
tenant = "tenant_id"
age = "created_at"
keep = "10y"
holds = [{{ column = "on_hold" }}, {{ table = "legal_hold", object = "note_id", tenant = "tenant_id" }}]
children = [{{ table = "note", column = "ticket_id" }}]

[cleanup.notes]
table = "note"
tenant = "tenant_id"
age = "created_at"
keep = "180d"
batch = {BATCH}
timezone = "UTC"
max_share = "100%"
holds = false
"""
TICKET_SCHEMA = (
    "CREATE TABLE ticket (id INTEGER PRIMARY KEY, tenant_id TEXT NOT NULL, created_at TIMESTAMP, on_hold BOOLEAN)",
    "ALTER TABLE note ADD COLUMN ticket_id INTEGER REFERENCES ticket",
    "CREATE INDEX ticket_age ON ticket (tenant_id, created_at, id)",
    "CREATE INDEX note_ticket ON note (ticket_id)",
    # Each note belongs to the ticket with the same ID.
    "INSERT INTO ticket SELECT id, tenant_id, created_at, FALSE FROM note",
    "UPDATE note SET ticket_id = id",
)
TICKET_HOLDS = {
    "flag on the parent": "UPDATE ticket SET on_hold = TRUE WHERE id = :id",
    "case on the parent": "INSERT INTO legal_hold (tenant_id, note_id) VALUES ('acme', :id)",
}


@pytest.mark.full
@pytest.mark.promise("sweep-never-overtakes-a-hold")
@pytest.mark.parametrize(("notes", "kills"), [(800, 1), pytest.param(8000, 4, marks=pytest.mark.full)])
def test_legal_hold_placed_on_a_parent_during_a_sweep_protects_its_child_rows(
    shop: Shop, notes: int, kills: int
) -> None:
    shop.add("acme", 200, notes)
    shop.do(*TICKET_SCHEMA)
    shop.settings(TICKETS)
    held = sweep_with_racing_holds(shop, TICKET_HOLDS, "note", kills)
    assert shop.notes() == set(held)
    assert sum(receipt.deleted for receipt in shop.rows("redrive_receipt")) == notes - len(held)


MANY_PATHS_SCHEMA = (
    *TICKET_SCHEMA,
    "CREATE TABLE topic (id INTEGER PRIMARY KEY, ticket_id INTEGER REFERENCES ticket)",
    "CREATE TABLE thread (id INTEGER PRIMARY KEY, topic_id INTEGER REFERENCES topic, "
    "ticket_id INTEGER REFERENCES ticket, parent_id INTEGER REFERENCES thread)",
    "CREATE TABLE reply (id INTEGER PRIMARY KEY, note_id INTEGER REFERENCES note ON DELETE CASCADE, "
    "thread_id INTEGER REFERENCES thread, topic_id INTEGER REFERENCES topic)",
    "ALTER TABLE note ADD COLUMN topic_id INTEGER REFERENCES topic",
    "CREATE INDEX reply_note ON reply (note_id)",
    # Each row refers to the rows with its own ID. Ticket 0 is held, and has a topic and a thread.
    "INSERT INTO ticket VALUES (0, 'acme', NULL, TRUE)",
    "INSERT INTO topic SELECT id, id FROM ticket",
    "INSERT INTO thread SELECT id, id, id, NULL FROM ticket",
    "INSERT INTO reply SELECT id, id, id, id FROM note",
    "UPDATE note SET topic_id = id",
)
MANY_PATHS_HOLDS = {
    **TICKET_HOLDS,
    "shared owner moved": "UPDATE topic SET ticket_id = 0 WHERE id = :id",
    "child moved": "UPDATE reply SET thread_id = 0 WHERE id = :id",
    "owner of the child moved": "UPDATE thread SET topic_id = 0 WHERE id = :id",
    "owner of the child moved in its tree": "UPDATE thread SET parent_id = 0 WHERE id = :id",
}


@pytest.mark.full
@pytest.mark.promise("sweep-never-overtakes-a-hold")
@pytest.mark.parametrize(("notes", "kills"), [(800, 1), (4000, 4)])
def test_legal_holds_are_respected_while_rows_move_between_many_ownership_paths(
    shop: Shop, notes: int, kills: int
) -> None:
    shop.add("acme", 200, notes)
    shop.do(*MANY_PATHS_SCHEMA)
    shop.settings(TICKETS)
    held = sweep_with_racing_holds(shop, MANY_PATHS_HOLDS, "note", kills)
    assert shop.notes() == {row.id for row in shop.rows("reply")} == set(held)


def place_holds_on_archive(shop: Shop, notes_by_batch: dict[int, int], stop: threading.Event) -> dict[int, str]:
    """Hold a note of each batch just ahead of its erasure. Return the notes that were still archived by then."""
    rng, held, batch = random.Random(0), dict[int, str](), 0
    while not stop.wait(0.002):
        with shop.engine.connect().execution_options(reads=True) as db:
            position = db.scalar(sa.text("SELECT coalesce(max(number), 0) FROM redrive_archive WHERE erased > 0"))
        if position < batch or (batch := position + rng.randint(1, 2)) not in notes_by_batch:
            continue
        note, kind = notes_by_batch[batch], list(TICKET_HOLDS)[len(held) % len(TICKET_HOLDS)]
        with shop.engine.begin() as db:
            db.execute(sa.text(TICKET_HOLDS[kind]), {"id": note})
            if not db.scalar(sa.text("SELECT erased FROM redrive_archive WHERE number = :batch"), {"batch": batch}):
                held[note] = kind
                stop.wait(rng.uniform(0, 0.3))  # Let the erasure reach the uncommitted hold.
    return held


@pytest.mark.full
@pytest.mark.promise("sweep-archive-holds")
def test_legal_holds_are_respected_while_workers_that_erase_archives_are_killed(shop: Shop) -> None:
    note = 30 * BATCH
    shop.add("acme", 200, note)
    shop.do(*TICKET_SCHEMA)
    shop.settings(f'{TICKETS}archive = "30d"\n')
    ok("sweep", "install", "--forget", "notes")
    ok("sweep", "run", "notes", "--at", AT)
    run_worker(shop)
    notes_by_batch = {}
    for batch in sorted(shop.rows("redrive_archive"), key=lambda batch: batch.number):  # the highest ID is the oldest
        notes_by_batch[batch.number], note = note, note - batch.records

    def count_erased_batches() -> int:
        return sum(batch.erased > 0 for batch in shop.rows("redrive_archive"))

    expire, stop = "UPDATE redrive_archive SET expires_at = 1, erase_at = number WHERE erased = 0", threading.Event()
    with ThreadPoolExecutor(1) as pool:
        placing = pool.submit(place_holds_on_archive, shop, notes_by_batch, stop)
        try:
            shop.do(expire)
            worker = start_worker(shop)
            try:
                until(lambda: count_erased_batches() >= 5 or worker.poll() is not None, 300)
            finally:
                worker.kill()
                worker.communicate()
            assert 0 < count_erased_batches() < len(notes_by_batch)
            run_worker(shop)
        finally:
            stop.set()
    shop.do(expire)  # ends the killed worker's claim
    run_worker(shop)
    ok("sweep", "restore", SWEEP, "--reason", "litigation", "--yes")
    assert shop.notes() == set(placing.result())
    assert set(placing.result().values()) == set(TICKET_HOLDS)
