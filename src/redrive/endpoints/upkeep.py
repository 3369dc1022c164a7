"""The workers' tasks for endpoints: applying the template, sending health notices and closing old dead letters."""

from __future__ import annotations

import json
import logging
import threading
from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING, Final

from redrive.domain.values import duration_us
from redrive.endpoints import store
from redrive.errors import ConfigError, InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.maintenance.election import try_acquire_turn
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.failure_streaks import MIN_FAILURES
from redrive.ledger.times import format_iso
from redrive.ledger.tx import Row, Tx
from redrive.producer.notices import enqueue_notice
from redrive.recovery.dead_letters import DISCARDED, close_dead_letters
from redrive.webhooks.endpoint_template import DEFAULT_TEMPLATE, EndpointTemplate, stored_template
from redrive.webhooks.signature_formats import Scheme, check_known
from redrive.webhooks.switching import SYSTEM_ACTOR

if TYPE_CHECKING:
    from redrive.worker.jobs import JobHandler

_BATCH_SIZE: Final = 200
_EXPIRY_TURN_S: Final = 3600.0
_EXPIRED: Final = "older than endpoint_template.recover_window"
_log = logging.getLogger("redrive.webhooks")


def check_template(
    template: EndpointTemplate, schemes: Mapping[str, Scheme], handlers: Mapping[str, JobHandler]
) -> None:
    """Raise :class:`ConfigError` if a template names a signature format or handler that the application lacks."""
    check_known(template.signatures, schemes)
    if template.notify is not None and template.notify not in handlers:
        raise ConfigError(
            f"endpoint_template.notify names handler {template.notify!r}, which this application does not have",
            param="endpoint_template",
            hint="register that handler, or correct its name",
        )


def adopt_template(ledger: Ledger, template: EndpointTemplate, stop: threading.Event | None = None) -> None:
    """Store a starting worker's template if it has changed, and apply it to every endpoint."""
    stored = ledger.read_sync(stored_template)
    if stored is None or stored.spec != template.spec:
        ledger.transact_sync(lambda tx, now: store.save_template(tx, now, template, SYSTEM_ACTOR), "operator")
    _update_endpoints(ledger, template, stop or threading.Event())


def maintain(ledger: Ledger, handlers: Mapping[str, JobHandler], stop: threading.Event) -> bool:
    """Enqueue due notices, apply the stored template and close old dead letters. Return whether a notice was due."""
    stored = ledger.peek_sync(stored_template)
    template = stored or DEFAULT_TEMPLATE
    has_notified = template.notify is not None and _send_notices(ledger, template, handlers.get(template.notify), stop)
    if stored is not None:
        _update_endpoints(ledger, stored, stop)
    if template.recover_window is not None and try_acquire_turn(ledger, "endpoint dead letters", _EXPIRY_TURN_S):
        _close_old_dead_letters(ledger, ledger.estimate() - duration_us(template.recover_window), stop)
    return has_notified


def _update_endpoints(ledger: Ledger, template: EndpointTemplate, stop: threading.Event) -> None:
    after = ""

    def read_batch(tx: Tx) -> list[str]:
        return [row[0] for row in tx.rows(sql("endpoints_outdated"), (template.digest, after, _BATCH_SIZE))]

    while not stop.is_set() and (endpoint_ids := ledger.read_sync(read_batch)):
        ledger.transact_sync(partial(store.apply_template, endpoint_ids=endpoint_ids, template=template), "operator")
        after = endpoint_ids[-1]


def _close_old_dead_letters(ledger: Ledger, cutoff: int, stop: threading.Event) -> None:
    """Close the endpoints' dead letters from before ``cutoff``. Ledger retention never deletes an open one."""
    first_endpoint_id = ""

    def read_batch(tx: Tx) -> list[Row]:
        prefer_index_scans(tx, sort=False)
        return tx.rows(sql("endpoint_expired_dead_letters"), (cutoff, first_endpoint_id, 5 * _BATCH_SIZE))

    def close(tx: Tx, now: int, numbers: list[int]) -> None:
        if count := close_dead_letters(tx, numbers, (DISCARDED, now, None, SYSTEM_ACTOR, _EXPIRED)):
            details = json.dumps({"dead_letters": count})
            append_audit(tx, now, SYSTEM_ACTOR, "dead.discarded", "dead letters", _EXPIRED, None, details)

    while not stop.is_set() and (rows := ledger.read_sync(read_batch)):
        ledger.transact_sync(partial(close, numbers=[number for number, _ in rows]), "maintenance")
        first_endpoint_id = rows[-1][1]


def _send_notices(
    ledger: Ledger, template: EndpointTemplate, handler: JobHandler | None, stop: threading.Event
) -> bool:
    """Enqueue a job for each endpoint whose health has changed since its last notice, and return whether any has."""
    thresholds = (duration_us(template.failing_after), MIN_FAILURES)

    def notify(tx: Tx, now: int, endpoint_id: str) -> bool:
        tx.rows(sql("destination_lock"), (endpoint_id,))
        for _, tenant, notice in tx.rows(sql("endpoint_notices_due"), (*thresholds, endpoint_id)):
            endpoint = store.find_endpoint(tx, tenant, endpoint_id)
            payload = {
                "status": notice,
                "tenant": tenant,
                "endpoint_id": endpoint_id,
                "url": endpoint.url,
                "reason": endpoint.disabled_reason,
                "failing_since": None if endpoint.first_failure_at is None else format_iso(endpoint.first_failure_at),
            }
            tx.run(sql("endpoint_notice_sent"), (endpoint_id, notice))
            enqueue_notice(ledger, tx, now, handler=handler or str(template.notify), tenant=tenant, payload=payload)
            return True
        return False

    has_notified = False
    for endpoint_id, *_ in ledger.read_sync(lambda tx: tx.rows(sql("endpoint_notices_due"), (*thresholds, None))):
        if stop.is_set():
            break
        try:
            has_notified |= ledger.transact_sync(partial(notify, endpoint_id=endpoint_id), "enqueue")
        except InvalidInput as exc:  # such as settings that only a newer version can read
            _log.warning("cannot enqueue the health notice of endpoint %s yet: %s", endpoint_id, exc)
    return has_notified
