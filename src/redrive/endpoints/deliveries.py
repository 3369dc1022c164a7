"""The methods of ``app.endpoints(tenant)`` that concern deliveries and events."""

import json
import re
import secrets
from collections.abc import Sequence
from datetime import datetime, timedelta
from functools import partial
from typing import Final

from redrive.access.declaration import BY_TENANT, get, operation, post
from redrive.domain import identity
from redrive.domain.actor import Actor, Role, role_of
from redrive.domain.delivery import AcceptResult, Disposition, HoldReason
from redrive.domain.event_filter import matches_any
from redrive.domain.handlers import WEBHOOK
from redrive.domain.instants import is_age
from redrive.domain.limits import Rate
from redrive.domain.options import integer_in, one_of
from redrive.domain.sensitive import is_encrypted, original_type
from redrive.domain.values import check_event_type, duration_us, long_duration_us, utc_us
from redrive.endpoints import redelivery
from redrive.endpoints.base import TenantService
from redrive.endpoints.blockers import EndpointBlocker, find_blockers
from redrive.endpoints.event_lookup import find_candidates
from redrive.endpoints.records import (
    EXAMPLE_KEY,
    STATUSES,
    Endpoint,
    EndpointAttempt,
    EndpointDelivery,
    EndpointDeliveryPage,
    EventPayload,
    RecoveryResult,
)
from redrive.endpoints.store import (
    StoredEndpoint,
    delivery_records,
    find_delivery,
    find_endpoint,
    spend_quota,
    url_changed_at,
)
from redrive.errors import Conflict, InvalidInput, NotFound, RateLimited
from redrive.ledger.lifecycle.eligibility import find_held
from redrive.ledger.queries import timeline
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.records import hold_word
from redrive.ledger.statements import ledger_now, sql
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.legacy_keys import first_stored_id
from redrive.ledger.times import read_past
from redrive.ledger.tx import Tx
from redrive.operations.replays.renewals import automatic_caller
from redrive.webhooks.endpoint_template import CatalogEntry
from redrive.webhooks.publish import Event
lazy from redrive.ledger.queries import search

_views_deliveries: Final = partial(operation, Role.VIEWER, "view deliveries", BY_TENANT, customers=True, read_only=True)


class EndpointDeliveries(TenantService):
    """Inspect and resend the deliveries of one tenant's endpoints."""

    @operation(
        Role.VIEWER,
        "view the event catalog",
        BY_TENANT,
        get("/endpoints/event-types", "list_event_types"),
        customers=True,
        read_only=True,
    )
    def event_types(self, *, actor: str = "library") -> Sequence[CatalogEntry]:
        """Return the event catalog."""
        return list(self._read(actor, self._template).catalog)

    @_views_deliveries(get("/endpoints/{endpoint}/deliveries", "list_endpoint_deliveries"))
    def deliveries(
        self,
        endpoint: str | Endpoint,
        *,
        status: str | None = None,
        event_type: str | None = None,
        event_id: str | None = None,
        since: datetime | timedelta | str | None = None,
        until: datetime | timedelta | str | None = None,
        after: str | None = None,
        limit: int = 50,
        scan_limit: int | None = None,
        actor: str = "library",
    ) -> EndpointDeliveryPage:
        """Return a page of an endpoint's deliveries, newest first.

        Args:
            endpoint: The endpoint or its ID.
            status: Only deliveries that are ``pending``, ``succeeded``, ``failed`` or ``cancelled``.
            event_type: Only deliveries of this event type.
            event_id: Only deliveries of the event with this ``evt_`` ID or that was published with this ID, or only the
                delivery with this ``webhook-id``. Join the parts of a composite ID with ``/``.
            since: Earliest time of publishing: a timestamp with a time zone, or an age such as ``24h``.
            until: Exclusive upper bound on the time of publishing.
            after: ``next`` of the previous page.
            limit: Page size, from 1 to 100.
            scan_limit: Maximum number of the endpoint's deliveries to examine. With it, a page can be short or empty
                although it has a ``next``. By default, the search continues until the page is full.
            actor: User whose permissions apply.
        """
        integer_in(1, 100)(limit, "limit")
        states = None if status is None else one_of(STATUSES, STATUSES.get)(status, "status")
        if event_type is not None:
            check_event_type(event_type)
        if scan_limit is not None:
            integer_in(1, 1_000_000)(scan_limit, "scan_limit")
        estimated_now = self._ledger.estimate()
        start = None if since is None else _read_time(since, estimated_now, "since")
        end = None if until is None else _read_time(until, estimated_now, "until")
        if start is not None and end is not None and end <= start:
            raise InvalidInput("since must be earlier than until", param="since")

        def query(tx: Tx) -> EndpointDeliveryPage:
            endpoint_id = find_endpoint(tx, self.tenant, endpoint).id
            try:
                before = None if after is None else find_delivery(tx, self.tenant, after)[0]
            except NotFound:
                raise InvalidInput(
                    "this page no longer exists", param="after", hint="start at the first page"
                ) from None
            filters = DeliveryFilter(
                destination=endpoint_id,
                handler=WEBHOOK,
                dispositions=states,
                event_type=event_type,
                since=start,
                until=end,
            )
            among = None
            if event_id is not None:
                among = find_candidates(tx, self.tenant, endpoint_id, identity.key_text(event_id).strip())
            if among is None and scan_limit is not None:
                page = search.search_deliveries_bounded(tx, filters, before, limit, scan_limit, confined=True)
            else:
                page = search.search_deliveries(tx, filters, before, limit, among=among)
            return EndpointDeliveryPage(delivery_records(tx, self._ledger.estimate(), page.items), page.next)

        return self._read(actor, query)

    @_views_deliveries(get("/endpoints/{endpoint}/blockers", "list_endpoint_blockers"))
    def blockers(self, endpoint: str | Endpoint, *, actor: str = "library") -> Sequence[EndpointBlocker]:
        """List the reasons that an endpoint's events are not being delivered, most severe first."""
        estimate = self._ledger.estimate()

        def query(tx: Tx) -> list[EndpointBlocker]:
            return find_blockers(tx, ledger_now(tx, estimate), find_endpoint(tx, self.tenant, endpoint))

        return self._read(actor, query)

    @_views_deliveries(get("/endpoints/deliveries/{delivery}", "show_endpoint_delivery"))
    def delivery(self, delivery_id: str, *, actor: str = "library") -> EndpointDelivery:
        """Return one delivery."""

        def query(tx: Tx) -> EndpointDelivery:
            _, view, _ = find_delivery(tx, self.tenant, delivery_id)
            return delivery_records(tx, self._ledger.estimate(), [view])[0]

        return self._read(actor, query)

    @_views_deliveries(get("/endpoints/deliveries/{delivery}/attempts", "list_endpoint_attempts"))
    def attempts(self, delivery_id: str, *, actor: str = "library") -> Sequence[EndpointAttempt]:
        """Return a delivery's attempts, oldest first."""

        def query(tx: Tx) -> list[EndpointAttempt]:
            seq, _, stored = find_delivery(tx, self.tenant, delivery_id)
            views, changed_at = timeline.load_attempts(tx, seq), url_changed_at(tx, stored.id)
            return [EndpointAttempt.of(number, view, changed_at) for number, view in enumerate(views, 1)]

        return self._read(actor, query)

    @operation(
        Role.OPERATOR,
        "view payloads",
        BY_TENANT,
        get("/endpoints/deliveries/{delivery}/payload", "show_endpoint_payload", wrapper="EndpointPayload.payload"),
        customers=True,
        read_only=True,
    )
    def payload(self, delivery_id: str, *, actor: str = "library") -> EventPayload | None:
        """Return a delivery's request body.

        Returns None if the payload was erased, or if the delivery was cancelled or held before it was ever sent.
        """

        def query(tx: Tx) -> tuple[str, EventPayload | None]:
            seq, view, _ = find_delivery(tx, self.tenant, delivery_id)
            is_stopped = view.disposition == Disposition.CANCELLED.label or view.hold == hold_word(HoldReason.OPERATOR)
            for content_type, body, was_attempted in tx.rows(sql("endpoint_payload"), (seq,)):
                if was_attempted or not (is_stopped or find_held(tx, [seq])):
                    if is_encrypted(content_type):
                        return view.id, EventPayload(original_type(content_type), "", True) if body else None
                    return view.id, EventPayload(content_type, bytes(body).decode("utf-8", "replace"))
            return view.id, None

        viewed_id, payload = self._read(actor, query)
        if isinstance(actor, Actor) and actor.role is not Role.CUSTOMER:
            self._write(actor, lambda tx, now: append_audit(tx, now, actor, "delivery.payload_viewed", viewed_id))
        return payload

    @operation(
        Role.OPERATOR,
        "send examples",
        BY_TENANT,
        post("/endpoints/{endpoint}/send-example", "send_endpoint_example"),
        customers=True,
    )
    def send_example(
        self, endpoint: str | Endpoint, event_type: str | None = None, *, actor: str = "library"
    ) -> EndpointDelivery:
        """Send an event type's example payload to one endpoint. A worker signs and retries it like any other event.

        If the payload is a JSON object, the field ``"example": true`` is added, so that the receiver can skip it.

        Args:
            endpoint: The endpoint or its ID.
            event_type: Event type to send. Defaults to the first that the endpoint subscribes to.
            actor: Name recorded in the audit log.

        Raises:
            Conflict: The endpoint is disabled, or does not subscribe to the event type.
            RateLimited: The tenant has reached its ``resend_limit``.
        """
        stored, template = self._read(actor, lambda tx: (find_endpoint(tx, self.tenant, endpoint), self._template(tx)))
        entry = _choose_example(stored, template.catalog, event_type)
        key = (*EXAMPLE_KEY, secrets.token_hex(16))
        event = Event(entry.name, _example_body(entry), key, self.tenant, destination=stored.id, version=entry.version)
        request = self._config.publish_request(event)

        def write(tx: Tx, now: int) -> EndpointDelivery:
            spend_quota(tx, now, self.tenant, "resends", template.resend_limit)
            locked = find_endpoint(tx, self.tenant, endpoint, lock=True)
            redelivery.check_enabled(locked)
            redelivery.check_subscribed(locked, entry.name)
            (result,) = self._ledger.submit_own(tx, now, request)
            if result.decided is not AcceptResult.CREATED:
                raise RateLimited("too many deliveries are waiting; try again later")
            if not result.deliveries:  # a job type, or one that this process's catalog lacks
                raise Conflict(f"events of type {entry.name} are not sent to endpoints", param="event_type")
            redelivery.allow_attempt_now(tx, now, locked)
            (delivery,) = delivery_records(tx, now, [timeline.load_delivery(tx, result.deliveries[0].seq)])
            details = json.dumps({"delivery": delivery.id, "event_type": entry.name})
            append_audit(tx, now, actor, "endpoint.example", locked.id, None, None, details)
            return delivery

        return self._write(actor, write)

    @operation(
        Role.OPERATOR,
        "resend deliveries",
        BY_TENANT,
        post("/endpoints/deliveries/{delivery}/resend", "resend_endpoint_delivery"),
        customers=True,
    )
    def resend(self, delivery_id: str, *, actor: str = "library") -> EndpointDelivery:
        """Send a delivery again now, and return the delivery that will be sent.

        A pending delivery's next attempt is moved forward, and a failed one gets three new attempts. Both keep their
        ID. One that has succeeded is copied with a new ID, so that the receiver does not ignore it as a duplicate.
        One that is being sent is left to finish. A pause and the receiver's Retry-After still apply, and the result's
        ``wait`` names them.

        Raises:
            Conflict: The endpoint is disabled or has unsubscribed, or the delivery is on hold, in a halted replay,
                cancelled, erased or past the template's ``recover_window``. Also raised in a job or hook if the
                delivery has failed in three replays, and there is no evidence of a fix.
            RateLimited: The tenant has reached its ``resend_limit``.
        """
        caller = automatic_caller()

        def write(tx: Tx, now: int) -> EndpointDelivery:
            seq, _, stored = find_delivery(tx, self.tenant, delivery_id)
            spend_quota(tx, now, self.tenant, "resends", self._template(tx).resend_limit)
            locked = find_endpoint(tx, self.tenant, stored.id, lock=True)
            return delivery_records(tx, now, [redelivery.resend(tx, now, seq, locked, actor, caller)])[0]

        return self._write(actor, write)

    @operation(
        Role.OPERATOR,
        "recover deliveries",
        BY_TENANT,
        post("/endpoints/{endpoint}/recover", "recover_endpoint", idempotent=True),
        customers=True,
        selectors=("until",),
    )
    def recover(
        self,
        endpoint: str | Endpoint,
        *,
        since: datetime | timedelta | str,
        until: datetime | timedelta | str | None = None,
        actor: str = "library",
    ) -> RecoveryResult:
        """Send the events that an endpoint has missed: its failed deliveries, and those that await a retry.

        They keep their IDs, and become due oldest first at the template's ``recover_pace``. Deliveries that have
        succeeded or are already scheduled are left alone, so the call is idempotent. Unlike ``resume``, this also
        sends an event after later ones of its sequence. In a job or hook, it skips deliveries that have failed in three
        replays, unless there is evidence of a fix.

        Args:
            endpoint: The endpoint or its ID.
            since: Earliest time of publishing: a timestamp with a time zone, or an age such as ``24h``.
            until: Exclusive upper bound on the time of publishing. Defaults to now.
            actor: Name recorded in the audit log.

        Raises:
            Conflict: The endpoint is disabled.
            RateLimited: The tenant has reached its ``recover_limit``.
        """
        estimated_now = self._ledger.estimate()
        start = _read_time(since, estimated_now, "since")
        end = None if until is None else _read_time(until, estimated_now, "until")
        if end is not None and end <= start:
            raise InvalidInput("since must be earlier than until", param="since")

        def begin(tx: Tx, now: int) -> tuple[StoredEndpoint, Rate | str]:
            stored, template = find_endpoint(tx, self.tenant, endpoint), self._template(tx)
            redelivery.check_enabled(stored)
            spend_quota(tx, now, self.tenant, "recoveries", template.recover_limit)
            return stored, template.recover_pace

        stored, pace = self._write(actor, begin)
        assert isinstance(pace, Rate)
        return redelivery.recover(self._ledger, stored, start, end, pace.interval_ns, actor)

    @operation(
        Role.ADMIN,
        "erase payloads",
        BY_TENANT,
        post("/endpoints/erase-payload", "erase_event_payload", wrapper="PayloadErasure.erased", idempotent=True),
        customers=True,
    )
    def erase_payload(self, event_id: identity.Key, *, actor: str = "library") -> None:
        """Delete an event's payload, corrections and stored responses permanently, and cancel unfinished deliveries.

        The deliveries' history stays. Publishing the same event ID again is a duplicate
        while any of the deliveries exists, and for retention's ``identity`` period after the erasure.

        Args:
            event_id: The ``evt_`` ID, or the ID that the event was published with.
            actor: Name recorded in the audit log. A customer can erase only an event that went to an endpoint.

        Raises:
            Conflict: The actor is a customer, and a destination that is not an endpoint still needs the payload.
            NotFound: The tenant has no such event.
        """
        is_customer = role_of(actor) is Role.CUSTOMER
        candidates = list(identity.possible_event_ids(self.tenant, event_id))
        if isinstance(event_id, str) and event_id.startswith("evt_") and identity.is_id(event_id):
            candidates.append(identity.from_text("evt", event_id))

        def write(tx: Tx, now: int) -> None:
            spend_quota(tx, now, self.tenant, "resends", None)  # a concurrent resend could add a delivery
            raw_id = first_stored_id(tx, "event_find", candidates, candidates[-1])
            redelivery.erase_payload(tx, now, self.tenant, raw_id, actor, endpoints_only=is_customer)

        self._change(actor, write)


def _choose_example(endpoint: StoredEndpoint, catalog: Sequence[CatalogEntry], event_type: str | None) -> CatalogEntry:
    """Return the catalog's entry for an event type, or for the first one that the endpoint subscribes to."""
    filters = endpoint.settings._filters()
    if event_type is None:
        fallback = CatalogEntry(re.sub(r"\*+", "example", filters[0].text))
        return next((entry for entry in catalog if matches_any(filters, entry.name)), fallback)
    check_event_type(event_type)
    entry = next((entry for entry in catalog if entry.name == event_type), None)
    if entry is None and catalog:
        raise InvalidInput(f"there is no event type {event_type}", param="event_type", hint="see the event catalog")
    return entry or CatalogEntry(event_type)


def _example_body(entry: CatalogEntry) -> str:
    """Return an entry's example, marked in the body because the signature does not cover other headers."""
    example = {"type": entry.name} if entry.example is None else json.loads(entry.example)
    return json.dumps(example | {"example": True} if isinstance(example, dict) else example, ensure_ascii=False)


def _read_time(value: datetime | timedelta | str, now: int, param: str) -> int:
    """Convert a time, or an age before ``now``, to Unix microseconds."""
    if isinstance(value, str):
        if value.strip().isdigit() and is_age(value):
            long_duration_us(value, param)
        return read_past(value, now, param) or 0
    return now - duration_us(value, param) if isinstance(value, timedelta) else utc_us(value, param)
