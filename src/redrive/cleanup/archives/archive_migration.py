"""Migrate the archives and outbox entries that earlier releases wrote.

0.6.0 stores each part as one JSON value. Triggers split that value into rows, inside the database: when a 0.6.0 worker
inserts a part, and when this module gives an existing part its ID. They also move the batch's due time to a column that
0.6.0 does not read, so that its workers never erase a migrated batch.

0.7.0 stores the column names in each row. On SQLite, this module replaces them with tags, one part at a time. On
PostgreSQL, the installation does so.
"""

from __future__ import annotations

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.archive_storage.archive_format import Layout
from redrive.cleanup.archive_storage.archive_keys import column_tags
from redrive.cleanup.archive_storage.archive_store import check_migrated, new_part_id, stores_tags, unmigrated_batch
from redrive.cleanup.database.archive_tables import (
    ARCHIVE,
    ARCHIVE_PART,
    ARCHIVE_ROW,
    NO_INLINE_JOBS,
    OUTBOX,
    OUTBOX_PAYLOAD,
)
from redrive.cleanup.database.tables import dialect_of, statement
from redrive.cleanup.selection.target import LONG_LOCK_TIMEOUT_MS, LONG_TIMEOUT_MS, SweptDatabase


def migrate_next(target: SweptDatabase) -> bool:
    """Migrate one batch, one part and one outbox entry in a transaction, and return whether there was any.

    Raises :class:`ConfigError` if the tables have not been upgraded.
    """
    with target.read_transaction() as db:
        if not sa.inspect(db).has_table(ARCHIVE_ROW.name):
            return check_migrated(db)
        archive = db.scalar(unmigrated_batch())
        entry = db.scalar(sa.select(OUTBOX.c.id).where(OUTBOX.c.handler > "").order_by(OUTBOX.c.handler).limit(1))
        can_tag = dialect_of(db) == "sqlite" and stores_tags(db)
        part = db.execute(statement("untagged_part", "sqlite")).first() if can_tag else None
    if archive is None and entry is None and part is None:
        return False
    with target.write_transaction(lock_ms=LONG_LOCK_TIMEOUT_MS, statement_ms=LONG_TIMEOUT_MS) as db:
        if archive is not None:
            _migrate_batch(db, archive)
        if entry is not None:
            _migrate_entry(db, entry)
        if part is not None:
            tags = column_tags(Layout.loads(part.layout).columns)
            db.execute(sa.update(ARCHIVE_ROW).where(ARCHIVE_ROW.c.part == part.id).values(columns=tags))
    return True


def _migrate_batch(db: Connection, archive: str) -> None:
    # The update also locks the batch against restores and erasures by 0.6.0.
    batch = sa.table(ARCHIVE.name, *map(sa.column, ("id", "due_at", "erase_at")))
    due_at = sa.func.coalesce(batch.c.due_at, batch.c.erase_at)
    db.execute(sa.update(batch).where(batch.c.id == archive).values(due_at=due_at))
    is_unmigrated = ARCHIVE_PART.c.archive == archive, ARCHIVE_PART.c.id.is_(None)
    part_id = sa.literal(new_part_id(), sa.BigInteger) - ARCHIVE_PART.c.position
    db.execute(sa.update(ARCHIVE_PART).where(*is_unmigrated).values(id=part_id))


def _migrate_entry(db: Connection, entry: str) -> None:
    """Protect an entry's payloads. Their source is unknown, so only roles that can erase archives may read them."""
    is_unmigrated = OUTBOX.c.id == entry, OUTBOX.c.handler != ""
    jobs = sa.select(*OUTBOX.c["id", "handler", "payloads"]).where(*is_unmigrated).with_for_update()
    db.execute(sa.insert(OUTBOX_PAYLOAD).from_select(["entry", "handler", "payloads"], jobs))
    db.execute(sa.update(OUTBOX).where(*is_unmigrated).values(NO_INLINE_JOBS))
