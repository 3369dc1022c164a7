"""Count a policy's overdue archives and ``after_delete`` jobs, from redrive's own tables."""

from collections.abc import Callable, Iterator
from functools import cache
from typing import Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.domain.units import HOUR
from redrive.ledger.maintenance.overdue_erasures import OverdueErasure
from redrive.sweeps.archive_storage.outbox import WRITTEN_AT
from redrive.sweeps.archives.erasure import RECHECK_US
from redrive.sweeps.archives.expiry_pauses import ExpiryPauses
from redrive.sweeps.database.archive_tables import ARCHIVE, OUTBOX
from redrive.sweeps.database.tables import own_time
from redrive.sweeps.policies.scope import ledger_tenant

GRACE_US: Final = HOUR
"""How long work may be late, without a pause, before it is overdue."""


def find_overdue(
    db: Connection, policy: str, read_pauses: Callable[[], ExpiryPauses]
) -> Iterator[tuple[str, OverdueErasure]]:
    """Yield each tenant's overdue work. Records that legal holds keep are not overdue."""
    now, batch, pauses = own_time(db), ARCHIVE.c, cache(read_pauses)
    expired = sa.select(batch.tenant, sa.func.sum(batch.records - batch.held), sa.func.min(batch.expires_at)).where(
        batch.policy == policy,
        batch.due_at <= now + RECHECK_US,  # uses the index
        batch.expires_at <= now,
        batch.records > batch.held,
    )
    for tenant, records, since_at in db.execute(expired.group_by(batch.tenant)).all():
        pause = pauses().describe(tenant)
        if pause or since_at < now - GRACE_US:
            yield ledger_tenant(tenant), OverdueErasure(policy, "records", pause, int(records), since_at)
    waiting = sa.select(OUTBOX.c.tenant, sa.func.sum(OUTBOX.c.jobs), sa.func.min(WRITTEN_AT))
    waiting = waiting.where(OUTBOX.c.policy == policy, now - GRACE_US > WRITTEN_AT)
    for tenant, jobs, since_at in db.execute(waiting.group_by(OUTBOX.c.tenant)).all():
        yield ledger_tenant(tenant), OverdueErasure(policy, "jobs", None, int(jobs), since_at)
