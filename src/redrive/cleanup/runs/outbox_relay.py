"""Relay ``after_delete`` jobs from the outbox of a swept database to the ledger."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Sequence
from typing import Any, NamedTuple

import sqlalchemy as sa

from redrive.cleanup.archives.claims import claim, next_due
from redrive.cleanup.database.archive_tables import OUTBOX, OUTBOX_PAYLOAD
from redrive.cleanup.runs.admission import SweepPartition
from redrive.cleanup.selection.target import SweptDatabase
from redrive.errors import RedriveError

_log = logging.getLogger("redrive.cleanup")


class JobQueue(NamedTuple):
    """The application's side of the relay."""

    handlers: Callable[[], Collection[str]]
    """Returns the names of the registered handlers."""
    prepare: Callable[[str, Any, str, str], Any]
    """Validates a job, given its handler, payload, idempotency key and tenant."""
    accept: Callable[[Sequence[Any]], object]
    """Enqueues prepared jobs idempotently."""


def relay_next(target: SweptDatabase, policies: Collection[str], queue: JobQueue) -> bool:
    """Enqueue the jobs of one outbox entry whose handler is registered. Returns whether there was such an entry.

    A job that the ledger would reject stays in the outbox, without delaying the others.
    """
    handler = sa.select(OUTBOX_PAYLOAD.c.handler).where(OUTBOX_PAYLOAD.c.entry == OUTBOX.c.id).scalar_subquery()
    runnable = handler.in_(list(queue.handlers()))
    with target.read_transaction() as db:
        if db.scalar(next_due(db, OUTBOX, policies, runnable)) is None:
            return False
    with target.write_transaction() as db:
        entry = claim(db, OUTBOX, policies, runnable)
        if entry is None:
            return False
        is_entry = OUTBOX_PAYLOAD.c.entry == entry.id
        contents = db.execute(sa.select(OUTBOX_PAYLOAD).where(is_entry)).one()
    tenant = SweepPartition(entry.policy, entry.sweep, 0, 0, entry.tenant).label
    jobs, rejected, problem = [], {}, ""
    for key, payload in contents.payloads.items():
        try:
            jobs.append(queue.prepare(contents.handler, payload, key, tenant))
        except RedriveError as exc:
            rejected[key], problem = payload, exc.message
    if jobs:
        queue.accept(jobs)
    with target.write_transaction() as db:
        if rejected:
            _log.warning("%s: %d after_delete jobs stay in the outbox: %s", entry.sweep, len(rejected), problem)
            db.execute(sa.update(OUTBOX).where(OUTBOX.c.id == entry.id).values(jobs=len(rejected)))
            db.execute(sa.update(OUTBOX_PAYLOAD).where(is_entry).values(payloads=rejected))
        else:
            db.execute(sa.delete(OUTBOX).where(OUTBOX.c.id == entry.id))
    return True
