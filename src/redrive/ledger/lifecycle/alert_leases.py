"""Leases for the jobs that send alert notices. Limits and pauses do not apply, because a notice may be about them."""

from typing import Final

from redrive.domain.delivery import Lease
from redrive.domain.envelope import CURRENT_VERSION, payload_hash
from redrive.domain.handlers import ALERT, ALERT_TENANT
from redrive.domain.identity import compute_route_id
from redrive.domain.units import MINUTE
from redrive.ledger.lifecycle.close import lock_state
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

LEASE_HOLDER: Final = 0
"""No worker has this number. A worker that lost a claim's response would adopt any lease under its own number."""
_JSON: Final = "application/json"


def find_due(tx: Tx, now: int, limit: int) -> list[int]:
    """Return the sequence numbers of the notices' jobs that are due."""
    return [seq for (seq,) in tx.rows(sql("alert_jobs_due"), (compute_route_id(ALERT, CURRENT_VERSION), now, limit))]


def lease_job(tx: Tx, now: int, seq: int, lease_us: int, notice: bytes) -> Lease | None:
    """Lease a job with ``notice`` as its payload. Return None if it is no longer due."""
    leased = tx.rows(sql("alert_job_lease"), (seq, now, LEASE_HOLDER, now + lease_us))
    if not leased or (state := lock_state(tx, seq)) is None:
        return None
    [(delivery_id,)] = leased
    return unstored_lease(now, bytes(delivery_id), notice)._replace(
        seq=seq,
        handler=state.handler,
        tenant=state.tenant,
        scope=state.scope,
        destination=state.destination,
        generation=state.generation,
        attempt=state.attempt,
        max_attempts=state.max_attempts,
        deadline_at=state.deadline_at,
        fence=state.fence,
        leased_until=now + lease_us,
        deferrals=state.deferrals,
        ambiguous=bool(state.ambiguous),
        policy_version=state.policy_version,
    )


def unstored_lease(now: int, delivery_id: bytes, notice: bytes) -> Lease:
    """Return a lease for a notice that has no job in the ledger."""
    return Lease(
        seq=0,
        delivery_id=delivery_id,
        handler=ALERT,
        tenant=ALERT_TENANT,
        scope=None,
        destination="",
        generation=0,
        attempt=1,
        max_attempts=1,
        deadline_at=now + MINUTE,
        fence=0,
        started_at=now,
        leased_until=now + MINUTE,
        deferrals=0,
        ambiguous=False,
        envelope_version=CURRENT_VERSION,
        content_type=_JSON,
        payload=notice,
        payload_hash=payload_hash(_JSON, notice),
        policy_version=0,
        event_id=None,
        event_type=None,
        occurred_at=None,
    )
