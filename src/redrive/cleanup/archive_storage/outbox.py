"""The transactional outbox of ``after_delete`` jobs.

The ledger may be another database, so a deletion writes its jobs to a table in the swept database, and workers relay
them. Each job's idempotency key is stored with it, which makes repeating a relay harmless.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterable, Mapping

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.archive_storage.archive_format import Part
from redrive.cleanup.database.archive_tables import NO_INLINE_JOBS, OUTBOX, OUTBOX_PAYLOAD
from redrive.cleanup.database.tables import own_time
from redrive.cleanup.policies.policy import AfterDelete


def add(db: Connection, origin: Mapping[str, str], job: AfterDelete, parts: Iterable[Part]) -> None:
    """Write one job for each deleted row of its table in ``parts``. ``origin`` has the policy, sweep and tenant."""
    for part in parts:
        if not (part.rows and part.layout.deleted and part.layout.table == job.table):
            continue
        entry_id = secrets.token_hex(16)
        payloads = {
            f"{origin['sweep']}/{entry_id}/{number}": {name: document[name] for name in job.columns}
            for number, document in enumerate(map(part.layout.document, part.rows), 1)
        }
        entry = {"id": entry_id, **origin, **NO_INLINE_JOBS, "jobs": len(payloads), "due_at": own_time(db)}
        db.execute(sa.insert(OUTBOX), entry)
        jobs = {"entry": entry_id, "handler": job.handler, "payloads": payloads}
        db.execute(sa.insert(OUTBOX_PAYLOAD), {**jobs, "source": part.source, "columns": list(job.columns)})
