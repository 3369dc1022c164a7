"""The workers' tasks for endpoints: applying the template, sending health notices and expiring old events."""

import threading
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from redrive.domain.values import duration_us
from redrive.endpoints import expiry, store
from redrive.endpoints.notices import send_notices
from redrive.errors import ConfigError
from redrive.ledger.base import Ledger
from redrive.ledger.maintenance.election import reopen_election, try_win_election
from redrive.ledger.statements import sql
from redrive.ledger.tables import deployments
from redrive.ledger.tx import Tx
from redrive.webhooks.endpoint_template import (
    DEFAULT_TEMPLATE,
    CatalogEntry,
    EndpointTemplate,
    parse_stored_template,
    stored_template,
)
from redrive.webhooks.signature_formats import Scheme, check_known
from redrive.webhooks.switching import SYSTEM_ACTOR
from redrive.worker.jobs import JobHandler

_BATCH_SIZE: Final = 200
_EXPIRY_ELECTION_S: Final = 1800.0
_HELD_EVENTS: Final = "endpoint held events"


def check_template(
    template: EndpointTemplate, schemes: Mapping[str, Scheme], handlers: Mapping[str, JobHandler]
) -> None:
    """Raise :class:`ConfigError` if a template names a signature format or handler that the application lacks."""
    check_known(template.signatures, schemes)
    if template.notify is not None and template.notify not in handlers:
        raise ConfigError(
            f"endpoint_template.notify names handler {template.notify!r}, which this application does not have",
            param="endpoint_template",
            hint="register that handler, or correct its name; to notify a destination, set notify_destination instead",
        )


def adopt_template(ledger: Ledger, template: EndpointTemplate) -> None:
    """Store a starting worker's template, and apply it to every endpoint."""
    stored = ledger.transact_sync(partial(store_template, template=template), "operator")
    _update_endpoints(ledger, stored, threading.Event())


def store_template(tx: Tx, now: int, template: EndpointTemplate) -> EndpointTemplate:
    """Store a template, except its catalog, and return the result. :func:`maintain` applies it to the endpoints."""
    deployments.lock(tx, now)
    stored = stored_template(tx)
    if stored is not None and template._spec == DEFAULT_TEMPLATE._spec:
        current = deployments.unreplaced(deployments.list_deployments(tx, now), now)
        if len({entry.application for entry in current if entry.template}) > 1:
            return stored  # an application that only declares an empty catalog must not reset another's settings
    merged = template if stored is None else _with_catalog(template, stored.catalog)
    if stored is None or stored._spec != merged._spec:
        store.save_template(tx, now, merged, SYSTEM_ACTOR)
    return merged


def merge_catalogs(tx: Tx, now: int, specs: Sequence[str]) -> None:
    """Store the event types of all these templates. The last template that has a type describes it."""
    templates = [parse_stored_template(spec) for spec in specs]
    entries = {entry.name: entry for template in templates for entry in template.catalog}
    stored = stored_template(tx)
    merged = _with_catalog(stored or templates[-1], entries.values())
    if stored is None or stored.catalog != merged.catalog:
        store.save_template(tx, now, merged, SYSTEM_ACTOR)


def _with_catalog(template: EndpointTemplate, entries: Iterable[CatalogEntry]) -> EndpointTemplate:
    return replace(template, event_types=tuple(entries))


def maintain(ledger: Ledger, handlers: Mapping[str, JobHandler], stop: threading.Event) -> bool:
    """Enqueue due notices, apply the stored template and expire old events. Return whether a notice was due."""
    stored = ledger.peek_sync(stored_template)
    template = stored or DEFAULT_TEMPLATE
    has_recipient = template.notify is not None or template.notify_destination is not None
    has_notified = has_recipient and send_notices(ledger, template, handlers.get(template.notify or ""), stop)
    if stored is not None:
        _update_endpoints(ledger, stored, stop)
    interval_s = min(_EXPIRY_ELECTION_S, template.policy.max_age / 1e6 / 10)
    if try_win_election(ledger, _HELD_EVENTS, interval_s) and expiry.expire_sequenced(ledger, stop):
        reopen_election(ledger, _HELD_EVENTS)
    if template.recover_window is not None and try_win_election(ledger, "endpoint dead letters", _EXPIRY_ELECTION_S):
        expiry.close_old_dead_letters(ledger, ledger.estimate() - duration_us(template.recover_window), stop)
    return has_notified


def _update_endpoints(ledger: Ledger, template: EndpointTemplate, stop: threading.Event) -> None:
    after = ""

    def read_batch(tx: Tx) -> list[str]:
        return [row[0] for row in tx.rows(sql("endpoints_outdated"), (template._digest, after, _BATCH_SIZE))]

    while not stop.is_set() and (endpoint_ids := ledger.read_sync(read_batch)):
        ledger.transact_sync(partial(store.apply_template, endpoint_ids=endpoint_ids, template=template), "operator")
        after = endpoint_ids[-1]
