"""The workers' tasks for endpoints: applying a changed template, and notifying the application of their health."""

from __future__ import annotations

import threading
from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING, Final

from redrive.domain.identity import UNIQUE
from redrive.domain.policy import JOBS
from redrive.domain.values import duration_us
from redrive.endpoints import store
from redrive.errors import ConfigError
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.tables.failure_streaks import MIN_FAILURES
from redrive.ledger.times import format_iso
from redrive.ledger.tx import Tx
from redrive.producer.job_spec import JobSpec, prepare_job
from redrive.producer.producer import MIB
from redrive.webhooks.endpoint_template import EndpointTemplate, stored_template
from redrive.webhooks.signature_formats import Scheme, check_known
from redrive.webhooks.switching import SYSTEM_ACTOR

if TYPE_CHECKING:
    from redrive.worker.jobs import JobHandler

_BATCH_SIZE: Final = 200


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
    """Apply the stored template and enqueue the health notices that are due. Return whether any were."""
    template = ledger.peek_sync(stored_template)
    if template is None:
        return False
    _update_endpoints(ledger, template, stop)
    has_notified = False
    if template.notify is not None:
        params = (duration_us(template.failing_after), MIN_FAILURES, _BATCH_SIZE)
        while not stop.is_set() and (due := ledger.read_sync(lambda tx: tx.rows(sql("endpoint_notices_due"), params))):
            has_notified = True
            for endpoint_id, tenant, last_notice, notice in due:
                notify = partial(_notify, ledger, template.notify, handlers.get(template.notify), tenant, endpoint_id)
                ledger.transact_sync(partial(notify, last_notice, notice), "enqueue")
    return has_notified


def _update_endpoints(ledger: Ledger, template: EndpointTemplate, stop: threading.Event) -> None:
    after = ""

    def read_batch(tx: Tx) -> list[str]:
        return [row[0] for row in tx.rows(sql("endpoints_outdated"), (template.digest, after, _BATCH_SIZE))]

    while not stop.is_set() and (endpoint_ids := ledger.read_sync(read_batch)):
        ledger.transact_sync(partial(store.apply_template, endpoint_ids=endpoint_ids, template=template), "operator")
        after = endpoint_ids[-1]


def _notify(
    ledger: Ledger,
    handler_name: str,
    handler: JobHandler | None,
    tenant: str,
    endpoint_id: str,
    last_notice: str,
    notice: str,
    tx: Tx,
    now: int,
) -> None:
    """Enqueue a notice in the transaction that records it, so that it is neither lost nor repeated."""
    if not tx.run(sql("endpoint_notice_sent"), (endpoint_id, last_notice, notice)):
        return
    for endpoint in store.list_endpoints(tx, tenant, endpoint_id):
        payload = {
            "status": notice,
            "tenant": tenant,
            "endpoint_id": endpoint_id,
            "url": endpoint.url,
            "reason": endpoint.disabled_reason,
            "failing_since": None if endpoint.first_failure_at is None else format_iso(endpoint.first_failure_at),
        }
        spec = JobSpec(handler_name, payload, UNIQUE, tenant, policy=JOBS if handler is None else None)
        ledger.accept_own(tx, now, [prepare_job(spec, handler, True, MIB, lambda: now)])
