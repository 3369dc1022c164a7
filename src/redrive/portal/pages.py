"""The portal's four pages."""

from base64 import b64encode
from collections.abc import Mapping, Sequence
from secrets import token_hex
from typing import Final, NamedTuple

from starlette.responses import Response

from redrive.domain.event_filter import filter_matches
from redrive.endpoints.records import EndpointDelivery
from redrive.errors import InvalidInput
from redrive.portal.context import CustomerContext
from redrive.portal.formatting import MAX_SHOWN_CHARS
from redrive.portal.forms import OVERLAPS, PERIODS, EndpointForm, read_filters, read_period

PAGE_SIZE: Final = 20
SCAN_LIMIT: Final = 20_000
"""Deliveries that one page examines. Event types have no index, so a search for a rare one continues on request."""
_FILTER_ERRORS: Final = {
    "event_type": "Enter one whole event type, without spaces or wildcards.",
    "since": "Enter a complete start time that is before the end time.",
    "until": "Enter a complete end time.",
}


class DeliveryListing(NamedTuple):
    """A page of an endpoint's deliveries.

    Attributes:
        searched_to: Creation time of the oldest delivery that was examined, if the search stopped at its limit.
        error: The reason why the filters are invalid.
    """

    items: Sequence[EndpointDelivery] = ()
    next: str | None = None
    searched_to: int | None = None
    error: str | None = None


def list_endpoints(context: CustomerContext) -> Response:
    """Show the customer's endpoints."""
    return context.render(
        "endpoints.html",
        endpoints=context.endpoints.list(actor=context.actor),
        catalog=context.endpoints.event_types(actor=context.actor) if context.dialog else (),
        fields=EndpointForm.read(context.form),
        form_id=token_hex(16),
    )


def show_endpoint(context: CustomerContext, secret: str | None = None) -> Response:
    """Show an endpoint's settings and a page of its deliveries. ``secret`` is its revealed signing secret."""
    endpoints, actor, form = context.endpoints, context.actor, context.form
    endpoint = endpoints.get(context.endpoint_id, actor=actor)
    after = context.query.get("after") or None
    filters = read_filters(context.query)
    catalog = endpoints.event_types(actor=actor)
    # A stale form is shown beside the current settings, so its next submission is based on them.
    is_stale = context.error is not None and context.error.is_stale
    subscriptions = endpoint.event_types or ("*",)
    return context.render(
        "endpoint.html",
        endpoint=endpoint,
        blockers=endpoints.blockers(endpoint, actor=actor),
        secret=secret,
        library_secret=_library_secret(endpoint.signatures, secret),
        etag=form.get("etag", endpoint.etag) if context.dialog and not is_stale else endpoint.etag,
        deliveries=_find_deliveries(context, filters, after),
        filters=filters,
        after=after,
        catalog=catalog,
        subscribed=[entry for entry in catalog if any(filter_matches(text, entry.name) for text in subscriptions)],
        fields=EndpointForm.read(form) if form else EndpointForm.of(endpoint, catalog),
        typed={name: form[name] for name in ("name", "event_type", "period", "since", "overlap") if name in form},
        periods=PERIODS,
        overlaps=OVERLAPS,
    )


def _find_deliveries(context: CustomerContext, filters: Mapping[str, str], after: str | None) -> DeliveryListing:
    try:
        since, until = read_period(filters)
        page = context.endpoints.deliveries(
            context.endpoint_id,
            status=filters.get("status"),
            event_type=filters.get("event_type"),
            event_id=filters.get("event_id"),
            since=since,
            until=until,
            after=after,
            limit=PAGE_SIZE,
            scan_limit=SCAN_LIMIT,
            actor=context.actor,
        )
    except InvalidInput as exc:
        if exc.param not in _FILTER_ERRORS:
            raise
        return DeliveryListing(error=_FILTER_ERRORS[exc.param])
    if page.next is None or len(page.items) == PAGE_SIZE:
        return DeliveryListing(page.items, page.next)
    return DeliveryListing(page.items, page.next, context.endpoints.delivery(page.next, actor=context.actor).created_at)


def _library_secret(signatures: Sequence[str], secret: str | None) -> str | None:
    """Return an imported text secret in the form that Standard Webhooks and Svix libraries expect, if it needs one."""
    if secret is None or secret.startswith("whsec_") or {"standard", "svix"}.isdisjoint(signatures):
        return None
    return f"whsec_{b64encode(secret.encode()).decode()}"


def show_delivery(context: CustomerContext) -> Response:
    """Show a delivery's status, payload and attempts."""
    endpoints, actor = context.endpoints, context.actor
    delivery = endpoints.delivery(context.delivery_id, actor=actor)
    return context.render(
        "delivery.html",
        delivery=delivery,
        blockers=endpoints.blockers(delivery.endpoint_id, actor=actor) if delivery.status == "pending" else (),
        endpoint=endpoints.get(delivery.endpoint_id, actor=actor),
        attempts=endpoints.attempts(delivery.id, actor=actor),
        payload=endpoints.payload(delivery.id, actor=actor),
        max_shown=MAX_SHOWN_CHARS,
    )


def show_catalog(context: CustomerContext) -> Response:
    """Show the event types, and how to verify the signatures that the customer's endpoints receive."""
    endpoints = context.endpoints.list(actor=context.actor)
    return context.render(
        "catalog.html",
        catalog=context.endpoints.event_types(actor=context.actor),
        signatures={name for endpoint in endpoints for name in endpoint.signatures},
    )
