"""The jobs or events that tell the application when an endpoint's health changes."""

import logging
import secrets
import threading
from functools import partial
from typing import Final

from redrive.domain.values import duration_us
from redrive.endpoints.missed_events import count_missed
from redrive.endpoints.store import StoredEndpoint, list_endpoints
from redrive.errors import InvalidInput, NotFound, RedriveError
from redrive.jobs.producer.notices import enqueue_notice, publish_notice
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.tables.failure_streaks import MIN_FAILURES
from redrive.ledger.times import format_iso
from redrive.ledger.tx import Tx
from redrive.webhooks.endpoint_template import EndpointTemplate
from redrive.webhooks.publish import Event
from redrive.worker.jobs import JobHandler

HEALTH_EVENT_PREFIX: Final = "redrive.endpoint."
"""A notice's event type is this prefix and its status."""
_log = logging.getLogger("redrive.webhooks")


def send_notices(ledger: Ledger, template: EndpointTemplate, handler: JobHandler | None, stop: threading.Event) -> bool:
    """Send a notice for each endpoint whose health has changed since its last one, and return whether any was sent."""
    thresholds = (duration_us(template.failing_after), MIN_FAILURES)

    def find_changed(tx: Tx) -> dict[str, str]:
        rows = tx.rows(sql("endpoint_notices_due"), (*thresholds, None)) + tx.rows(sql("endpoint_blocker_changes"))
        return {endpoint_id: tenant for endpoint_id, tenant, *_ in rows}

    def notify(tx: Tx, now: int, tenant: str, endpoint_id: str) -> bool:
        tx.rows(sql("destination_lock"), (endpoint_id,))
        matches = list_endpoints(tx, tenant, endpoint_id, with_blocker=True)
        if not matches:  # the endpoint has just been removed
            return False
        (endpoint,) = matches
        status = _record_change(tx, endpoint, thresholds)
        if status is None:
            return False
        # A typed task rejects unknown fields, so a new field would break applications' handlers.
        payload = {
            "status": status,
            "tenant": tenant,
            "endpoint_id": endpoint_id,
            "url": endpoint.url,
            "reason": _reason(tx, now, endpoint, status),
            "failing_since": None if endpoint.failing_since is None else format_iso(endpoint.failing_since),
        }
        if (destination := template.notify_destination) is None:
            enqueue_notice(ledger, tx, now, handler=handler or str(template.notify), tenant=tenant, payload=payload)
        else:
            event_type = HEALTH_EVENT_PREFIX + status
            event_id, sequence = (event_type, secrets.token_hex(16)), HEALTH_EVENT_PREFIX + endpoint_id
            event = Event(  # a notice that failed must not hold back newer ones
                event_type, payload, event_id, tenant, destination=destination, sequence=sequence, on_dead="continue"
            )
            publish_notice(ledger, tx, now, event)
        return True

    has_notified = False
    errors: dict[str, RedriveError] = {}
    for endpoint_id, tenant in ledger.read_sync(find_changed).items():
        if stop.is_set():
            break
        try:
            has_notified |= ledger.transact_sync(partial(notify, tenant=tenant, endpoint_id=endpoint_id), "enqueue")
        except (InvalidInput, NotFound) as exc:  # settings that only a newer version can read, or no recipient
            errors[endpoint_id] = exc
    for endpoint_id, error in list(errors.items())[:1]:
        _log.warning(
            "cannot send the health notice of endpoint %s yet (%d waiting in total): %s%s",
            endpoint_id,
            len(errors),
            error.message,
            "; add that destination or correct endpoint_template.notify_destination"
            if error.param == "destination"
            else "",
        )
    return has_notified


def _reason(tx: Tx, now: int, endpoint: StoredEndpoint, status: str) -> str | None:
    """Return why the endpoint's customer must act. A recovery does not send the events that have already failed."""
    if status == "recovered" and count_missed(tx, now, [endpoint])[endpoint.id].failed:
        return "missed"
    return "blocked" if endpoint.blocker else endpoint.disabled_reason


def _record_change(tx: Tx, endpoint: StoredEndpoint, thresholds: tuple[int, int]) -> str | None:
    """Record the notice that is due for a locked endpoint, and return its status."""
    if endpoint.blocker is None:
        tx.run(sql("endpoint_blocker_resolved"), (endpoint.id,))
    elif tx.run(sql("endpoint_blocker_notified"), (endpoint.id, endpoint.blocker.dead_letter)):
        return "failing"
    for _, _, status in tx.rows(sql("endpoint_notices_due"), (*thresholds, endpoint.id)):
        tx.run(sql("endpoint_notice_sent"), (endpoint.id, status))
        return str(status)
    return None
