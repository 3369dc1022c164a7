"""Deletes the ledger's records that can refer to the application's rows, after all those rows were deleted.

New rows reuse the old IDs. A remaining job would act on them, its idempotency key would suppress their jobs, and a
customer's endpoint or token would pass to the next customer with that ID.
"""

import json
from collections import Counter
from typing import Final

from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.handlers import ALERT_TENANT
from redrive.ledger.lifecycle.cancel import cancel, lock_deliveries
from redrive.ledger.lifecycle.dead_letters import discard
from redrive.ledger.maintenance.purge import CHUNK_SIZE
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tx import Tx
from redrive.operations.erasure.rules import STEPS
from redrive.operations.erasure.state import ErasureState

_REASON: Final = "the application's database was flushed"
_WORK_STEPS: Final = frozenset({"schedules", "batches", "deliveries", "events", "replays"})
_CUSTOMER_STEPS: Final = _WORK_STEPS | {"tokens", "secrets", "destinations"}


def flush_ledger(tx: Tx, now: int, actor: str) -> dict[str, int]:
    """Delete all work, and customers' destinations and tokens, in the caller's transaction. Return the counts.

    A running attempt cannot be deleted. It is asked to cancel, is never retried, and is counted as ``running``.
    """
    # An erasure alone would pass over locked deliveries and after_delete jobs.
    unfinished = lock_deliveries(tx, (seq for (seq,) in tx.rows(sql("flush_unfinished"))))
    counts = Counter(running=cancel(tx, now, unfinished, actor, _REASON)[1])
    discard(tx, {number: ("discarded", now, None, actor, _REASON) for (number,) in tx.rows(sql("flush_dead_letters"))})
    tx.post(sql("purge_begin"))
    for tenant in _find_tenants(tx):
        counts.update(_erase_tenant(tx, now, tenant, actor))
    tx.post(sql("purge_end"))
    nonzero_counts = dict(+counts)
    append_audit(tx, now, actor, "ledger.flushed", "ledger", _REASON, after=json.dumps(nonzero_counts))
    return nonzero_counts


def _find_tenants(tx: Tx) -> list[str]:
    token_tenants = (tenant for (tenants,) in tx.rows(sql("flush_token_tenants")) for tenant in json.loads(tenants))
    return sorted({*token_tenants, *(tenant for (tenant,) in tx.rows(sql("flush_tenants")))})


def _erase_tenant(tx: Tx, now: int, tenant: str, actor: str) -> dict[str, int]:
    """Run the steps of an erasure that apply to a tenant. Those that are not customers keep their configuration."""
    erasure = ErasureState(
        tenant=tenant,
        actor_name=actor,
        actor_role=None,
        actor_source=None,
        reason=_REASON,
        started_at=now,
        has_archives=False,
        chunk=CHUNK_SIZE,
        step=STEPS[0].name,
    )
    step_names = _WORK_STEPS if tenant in (DEFAULT_TENANT, ALERT_TENANT) else _CUSTOMER_STEPS
    for step in STEPS:
        erasure.start_step(step.name)
        has_more = step.name in step_names
        while has_more and step.run is not None:
            has_more = step.run(tx, now, erasure)
    return erasure.counts
