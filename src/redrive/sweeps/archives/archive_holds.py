"""Pass legal holds from archived records to the records that they own, which can be in other batches."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Any

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.sweeps.archive_storage.archive_format import RecordKey
from redrive.sweeps.archives.expiring_batch import ExpiringBatch
from redrive.sweeps.database.archive_tables import ARCHIVE

BatchOpener = Callable[[Connection, sa.Row[Any]], ExpiringBatch | None]


def find_held(
    db: Connection, first: ExpiringBatch, open_batch: BatchOpener, *, lock: bool
) -> tuple[set[RecordKey], set[RecordKey]]:
    """Return a batch's held records, and those among them that only other tenants' holds keep."""
    batches: dict[str, ExpiringBatch | None] = {first.header.id: first}
    held: set[tuple[str, RecordKey]] = set()
    held_by_any_tenant: set[tuple[str, RecordKey]] = set()
    heirs = defaultdict[tuple[str, RecordKey], set[tuple[str, RecordKey]]](set)
    pending = [first]
    for batch in pending:
        if lock:
            batch.lock_holds()
        owners = batch.archived_owners()
        new_ids = {owner.batch.id for _, owner in owners} - set(batches)
        headers = sa.select(ARCHIVE).where(ARCHIVE.c.id.in_(new_ids)).order_by(ARCHIVE.c.number)
        for header in db.execute(headers.with_for_update(read=True) if lock else headers).all() if new_ids else ():
            batches[header.id] = open_batch(db, header)
        pending += filter(None, map(batches.get, new_ids))
        if lock and new_ids:  # an owner may have been restored before its batch was locked
            batch.lock_holds()
        for record, owner in owners:
            with suppress(KeyError):  # the owner has just been restored or erased
                if owner_batch := batches[owner.batch.id]:
                    owner_record = owner_batch.stored.record_of(owner.part, owner.number)
                    heirs[owner.batch.id, owner_record].add((batch.header.id, record))
        held |= {(batch.header.id, record) for record in batch.held_records()}
        held_by_any_tenant |= {(batch.header.id, record) for record in batch.held_by_any_tenant()}
    by_own_tenant, by_any_tenant = (
        {record for batch_id, record in reachable(start, heirs) if batch_id == first.header.id}
        for start in (held, held_by_any_tenant)
    )
    return by_own_tenant | by_any_tenant, by_any_tenant - by_own_tenant


def reachable[Vertex](start: Iterable[Vertex], edges: Mapping[Vertex, set[Vertex]]) -> set[Vertex]:
    """Return the vertices in ``start``, and all those that their edges lead to."""
    reached = set(start)
    pending = list(reached)
    while pending:
        successors = edges.get(pending.pop(), set()) - reached
        reached |= successors
        pending += successors
    return reached
