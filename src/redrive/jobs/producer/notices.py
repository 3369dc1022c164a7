"""Durable notices, which report changes in endpoints' health and in alerts."""

from typing import Any

from redrive.domain.identity import UNIQUE
from redrive.domain.policy import JOBS, ResolvedPolicy
from redrive.errors import NotFound
from redrive.jobs.producer.job_spec import JobSpec, prepare_job
from redrive.jobs.producer.producer import MIB
from redrive.ledger.base import Ledger, PublishRequest
from redrive.ledger.limits.admission import ENGINES_PATH
from redrive.ledger.statements import sql
from redrive.ledger.tables.event_targets import resolve_destinations
from redrive.ledger.tx import Tx
from redrive.webhooks.catalog import FanOut
from redrive.webhooks.publish import Event, fan_out_callback, prepare_event
from redrive.worker.jobs import JobHandler


def enqueue_notice(
    ledger: Ledger,
    tx: Tx,
    now: int,
    *,
    handler: JobHandler | str,
    tenant: str,
    payload: Any,
    policy: ResolvedPolicy = JOBS,
) -> int:
    """Enqueue a notice's job regardless of queue depth limits, and return the job's sequence number.

    Call this in the transaction that records the notice, so that it is neither lost nor repeated. ``policy`` applies
    if only the handler's name is known.
    """
    name, known = (handler, None) if isinstance(handler, str) else (handler.name, handler)
    spec = JobSpec(name, payload, UNIQUE, tenant, policy=policy if known is None else None)
    return ledger.accept_own(tx, now, [prepare_job(spec, known, True, MIB, lambda: now)])[0].seq


def publish_notice(ledger: Ledger, tx: Tx, now: int, event: Event) -> None:
    """Publish a notice to the destination that it names, like :func:`enqueue_notice`.

    Raises:
        NotFound: The event's tenant cannot use the destination, or it is an endpoint or does not subscribe to the type.
    """
    events = resolve_destinations(tx, [prepare_event(event, MIB)])
    if tx.rows(sql("endpoint_exists"), (events[0].destination,)):
        raise NotFound(f"destination {event.destination!r} is a customer's endpoint", param="destination")
    fan_out, is_ordered = fan_out_callback(FanOut()), event.sequence is not None
    (result,) = ledger.submit_own(
        tx, now, PublishRequest(ENGINES_PATH, ENGINES_PATH, events, fan_out, is_ordered=is_ordered)
    )
    if not result.deliveries:
        raise NotFound(
            f"destination {event.destination!r} does not subscribe to {event.event_type}", param="destination"
        )
