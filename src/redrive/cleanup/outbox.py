"""The transactional outbox of ``after_delete`` jobs.

The ledger may be another database, so a deletion writes its jobs to a table in the swept database, and workers relay
them. Each job's idempotency key is stored with it, which makes repeating a relay harmless.
"""

from __future__ import annotations

import logging
import secrets
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.admission import Partition
from redrive.cleanup.archive_format import Part
from redrive.cleanup.archive_tables import OUTBOX, claim, next_due
from redrive.cleanup.policy import AfterDelete
from redrive.cleanup.tables import own_time
from redrive.cleanup.target import Target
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


def add(db: Connection, origin: Mapping[str, str], job: AfterDelete, parts: Iterable[Part]) -> None:
    """Write one job for each row of ``parts``. ``origin`` has the policy, sweep and tenant."""
    entry = secrets.token_hex(16)
    documents = (part.layout.document(row) for part in parts for row in part.rows)
    payloads = {
        f"{origin['sweep']}/{entry}/{number}": {name: document[name] for name in job.columns}
        for number, document in enumerate(documents, 1)
    }
    if payloads:
        jobs = {"handler": job.handler, "jobs": len(payloads), "payloads": payloads}
        db.execute(sa.insert(OUTBOX), {"id": entry, **origin, **jobs, "due_at": own_time(db)})


def relay_next(target: Target, policies: Collection[str], queue: JobQueue) -> bool:
    """Enqueue the jobs of one outbox entry whose handler is registered. Returns whether there was such an entry.

    A job that the ledger would reject stays in the outbox, without delaying the others.
    """
    runnable = OUTBOX.c.handler.in_(list(queue.handlers()))
    with target.reading() as db:
        if db.scalar(next_due(db, OUTBOX, policies, runnable)) is None:
            return False
    with target.writing() as db:
        entry = claim(db, OUTBOX, policies, runnable)
    if entry is None:
        return False
    tenant = Partition(entry.policy, entry.sweep, 0, 0, entry.tenant).label
    jobs, rejected, problem = [], {}, ""
    for key, payload in entry.payloads.items():
        try:
            jobs.append(queue.prepare(entry.handler, payload, key, tenant))
        except RedriveError as exc:
            rejected[key], problem = payload, exc.message
    if jobs:
        queue.accept(jobs)
    with target.writing() as db:
        if rejected:
            _log.warning("%s: %d after_delete jobs stay in the outbox: %s", entry.sweep, len(rejected), problem)
            db.execute(sa.update(OUTBOX).where(OUTBOX.c.id == entry.id).values(payloads=rejected, jobs=len(rejected)))
        else:
            db.execute(sa.delete(OUTBOX).where(OUTBOX.c.id == entry.id))
    return True
