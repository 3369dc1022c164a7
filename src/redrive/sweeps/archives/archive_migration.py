"""Convert the archived rows and outbox entries that earlier releases wrote, once their tables have been upgraded.

0.6.0 stored each part as one JSON value, and the jobs of an outbox entry in the entry itself. 0.7.0 stored the column
names in each row. On SQLite, this module replaces them with tags. On PostgreSQL, the upgrade of the tables does so.

``sweep install`` runs the conversion in short transactions. After an installation script, the workers run it.
"""

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.sweeps.archive_storage.archive_format import Layout
from redrive.sweeps.archive_storage.archive_keys import column_tags
from redrive.sweeps.archive_storage.archive_store import check_tables, new_part_id, unmigrated_batch
from redrive.sweeps.database.archive_tables import (
    ARCHIVE,
    ARCHIVE_PART,
    ARCHIVE_ROW,
    NO_INLINE_JOBS,
    OUTBOX,
    OUTBOX_PAYLOAD,
)
from redrive.sweeps.database.columns import quote_table
from redrive.sweeps.database.tables import dialect_of, statement
from redrive.sweeps.selection.target import LONG_LOCK_TIMEOUT_MS, LONG_TIMEOUT_MS, SweptDatabase


def migrate_next(target: SweptDatabase) -> bool:
    """Migrate one batch, one part and one outbox entry in a transaction, and return whether there was any.

    Raises :class:`ConfigError` if the tables have not been upgraded.
    """
    with target.read_transaction() as db:
        if not check_tables(db):
            return False
        archive = db.scalar(unmigrated_batch())
        entry = db.scalar(sa.select(OUTBOX.c.id).where(OUTBOX.c.handler > "").order_by(OUTBOX.c.handler).limit(1))
        part = db.execute(statement("untagged_part", "sqlite")).first() if dialect_of(db) == "sqlite" else None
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
    """Split a batch's parts into rows, and schedule its erasure. The values stay in the database."""
    # The update also locks the batch against another process that migrates it.
    due_at = sa.func.coalesce(ARCHIVE.c.due_at, ARCHIVE.c.expires_at)
    db.execute(sa.update(ARCHIVE).where(ARCHIVE.c.id == archive).values(due_at=due_at))
    is_postgres, in_batch = dialect_of(db) == "postgres", ARCHIVE_PART.c.archive == archive
    unmigrated = sa.select(*ARCHIVE_PART.c["position", "layout"]).where(in_batch, ARCHIVE_PART.c.id.is_(None))
    for position, stored_layout in db.execute(unmigrated).all():
        layout, part_id = Layout.loads(stored_layout), new_part_id()
        parameters = {
            "archive": archive,
            "position": position,
            "part": part_id,
            "deleted_from": layout.table if layout.deleted else None,
            "columns": layout.columns if is_postgres else column_tags(layout.columns),
        }
        db.execute(statement("split_part", dialect_of(db)), parameters)
        source = sa.func.to_regclass(quote_table(layout.table)) if is_postgres else None
        update = sa.update(ARCHIVE_PART).where(in_batch, ARCHIVE_PART.c.position == position)
        db.execute(update.values(id=part_id, table_name=layout.table, source=source, data=""))


def _migrate_entry(db: Connection, entry: str) -> None:
    """Protect an entry's payloads. Their source is unknown, so only roles that can erase archives may read them."""
    is_unmigrated = OUTBOX.c.id == entry, OUTBOX.c.handler != ""
    jobs = sa.select(*OUTBOX.c["id", "handler", "payloads"]).where(*is_unmigrated).with_for_update()
    db.execute(sa.insert(OUTBOX_PAYLOAD).from_select(["entry", "handler", "payloads"], jobs))
    db.execute(sa.update(OUTBOX).where(*is_unmigrated).values(NO_INLINE_JOBS))
