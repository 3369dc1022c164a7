"""Claims on the archive and outbox entries that are due, so that one worker handles each."""

from collections.abc import Collection
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection, Table

from redrive.domain.units import MINUTE
from redrive.sweeps.database.tables import own_time

CLAIM_US: Final = MINUTE
"""The time after which another worker may claim an archive or outbox entry that was not completed."""


def next_due(db: Connection, table: Table, policies: Collection[str], *where: Any) -> sa.Select[Any]:
    """Select the ID of the policies' archive or outbox entry that has been due for longest."""
    query = sa.select(table.c.id).where(table.c.policy.in_(policies), table.c.due_at <= own_time(db), *where)
    return query.order_by(table.c.due_at).limit(1)


def claim(db: Connection, table: Table, policies: Collection[str], *where: Any) -> Any:
    """Return the next due archive or outbox entry, or None. It is hidden from other workers for :data:`CLAIM_US`."""
    entry_id = db.scalar(next_due(db, table, policies, *where).with_for_update(skip_locked=True))
    postpone = sa.update(table).where(table.c.id == entry_id).values(due_at=own_time(db) + CLAIM_US)
    return None if entry_id is None else db.execute(postpone.returning(table)).one()
