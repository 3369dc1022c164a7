"""Durable notices, which report changes in endpoints' health and in alerts."""

from __future__ import annotations

from typing import Any

from redrive.domain.identity import UNIQUE
from redrive.domain.policy import JOBS, Policy
from redrive.ledger.base import Ledger
from redrive.ledger.tx import Tx
from redrive.producer.job_spec import JobSpec, prepare_job
from redrive.producer.producer import MIB
from redrive.worker.jobs import JobHandler


def enqueue_notice(
    ledger: Ledger, tx: Tx, now: int, *, handler: JobHandler | str, tenant: str, payload: Any, policy: Policy = JOBS
) -> int:
    """Enqueue a notice's job regardless of queue depth limits, and return the job's sequence number.

    Call this in the transaction that records the notice, so that it is neither lost nor repeated. ``policy`` applies
    if only the handler's name is known.
    """
    name, known = (handler, None) if isinstance(handler, str) else (handler.name, handler)
    spec = JobSpec(name, payload, UNIQUE, tenant, policy=policy if known is None else None)
    return ledger.accept_own(tx, now, [prepare_job(spec, known, True, MIB, lambda: now)])[0].seq
