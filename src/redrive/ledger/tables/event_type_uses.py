"""The record of who has received each event type, which keeps job types private.

A type that internal destinations have received, and tenants have not, is private: no tenant's destination gets it
until an admin releases it. If tenants have received only events that named their destination, they keep getting only
those. Triggers record each first use in the producer's transaction, whatever its release. The record outlives
deliveries, subscriptions and destinations.
"""

from collections.abc import Sequence

from redrive.domain.event_filter import filter_matches
from redrive.domain.internal import OWN_EVENT_PREFIX
from redrive.ledger.statements import sql
from redrive.ledger.tables.destinations import bump_revision
from redrive.ledger.tx import Tx


def is_private(tx: Tx, event_type: str, *, is_addressed: bool = False, has_new_job: bool = False) -> bool:
    """Return whether an event must be kept from tenants. ``has_new_job`` counts a job that is not stored yet."""
    if event_type.startswith(OWN_EVENT_PREFIX):
        return False
    uses = tx.rows(sql("type_uses"), (event_type,))
    reaches_tenants = any(not is_job and (is_addressed or not was_addressed) for is_job, was_addressed in uses)
    return not reaches_tenants and (has_new_job or any(is_job for is_job, _ in uses))


def list_types(tx: Tx, filters: Sequence[str], *, as_jobs: bool, include_addressed: bool = False) -> list[str]:
    """Return the matching types that internal destinations, or else tenants, have received through a subscription."""
    rows = tx.rows(sql("type_use_list"), (int(as_jobs), int(include_addressed))) if filters else ()
    return sorted(event_type for (event_type,) in rows if any(filter_matches(text, event_type) for text in filters))


def forget_tenant_uses(tx: Tx, filters: Sequence[str]) -> None:
    """Forget that tenants have received the matching types, so that a job makes each of them private."""
    event_types = list_types(tx, filters, as_jobs=False, include_addressed=True)
    tx.many(sql("type_use_forget_tenants"), [(event_type,) for event_type in event_types])


def release(tx: Tx, event_type: str) -> None:
    """Let tenants get a type, even if it is used for jobs again."""
    tx.run(sql("type_use_release"), (event_type,))
    bump_revision(tx)


def erase_tenant(tx: Tx, tenant: str) -> None:
    """Delete the types that only this tenant has used, because their names may identify it. No type becomes private."""
    tx.run(sql("type_use_share"), (tenant,))
    tx.run(sql("type_use_erase"), (tenant,))
