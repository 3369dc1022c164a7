"""The transactional outbox of ``after_delete`` jobs.

The ledger may be another database, so a deletion writes its jobs to a table in the swept database, and workers relay
them. Each job's idempotency key is stored with it, which makes repeating a relay harmless.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterable, Mapping

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.archive_format import Part
from redrive.cleanup.archive_tables import OUTBOX
from redrive.cleanup.policy import AfterDelete
from redrive.cleanup.tables import own_time


def add(db: Connection, origin: Mapping[str, str], job: AfterDelete, parts: Iterable[Part]) -> None:
    """Write one job for each deleted row of its table in ``parts``. ``origin`` has the policy, sweep and tenant."""
    entry_id = secrets.token_hex(16)
    deleted_parts = (part for part in parts if part.layout.deleted and part.layout.table == job.table)
    documents = (part.layout.document(row) for part in deleted_parts for row in part.rows)
    payloads = {
        f"{origin['sweep']}/{entry_id}/{number}": {name: document[name] for name in job.columns}
        for number, document in enumerate(documents, 1)
    }
    if payloads:
        jobs = {"handler": job.handler, "jobs": len(payloads), "payloads": payloads}
        db.execute(sa.insert(OUTBOX), {"id": entry_id, **origin, **jobs, "due_at": own_time(db)})
