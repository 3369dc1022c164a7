"""The portal's four pages."""

from base64 import b64encode
from collections.abc import Sequence
from typing import Final

from starlette.responses import Response

from redrive.domain.event_filter import filter_matches
from redrive.endpoints.records import STATUSES
from redrive.portal.context import CustomerContext
from redrive.portal.formatting import MAX_SHOWN_CHARS
from redrive.portal.forms import OVERLAPS, PERIODS, EndpointForm

PAGE_SIZE: Final = 20


def list_endpoints(context: CustomerContext) -> Response:
    """Show the customer's endpoints."""
    return context.render(
        "endpoints.html",
        endpoints=context.endpoints.list(actor=context.actor),
        catalog=context.endpoints.event_types(actor=context.actor) if context.dialog else (),
        fields=EndpointForm.read(context.form).without_password(),
    )


def show_endpoint(context: CustomerContext, secret: str | None = None) -> Response:
    """Show an endpoint's settings and a page of its deliveries. ``secret`` is its revealed signing secret."""
    endpoints, actor, form = context.endpoints, context.actor, context.form
    endpoint = endpoints.get(context.endpoint_id, actor=actor)
    status = context.query.get("status") if context.query.get("status") in STATUSES else None
    after = context.query.get("after") or None
    event_id = context.query.get("event_id", "").strip() or None
    catalog = endpoints.event_types(actor=actor) if context.dialog in ("edit", "example") else ()
    subscriptions = endpoint.event_types or ("*",)
    return context.render(
        "endpoint.html",
        endpoint=endpoint,
        blockers=endpoints.blockers(endpoint, actor=actor),
        secret=secret,
        library_secret=_library_secret(endpoint.signatures, secret),
        deliveries=endpoints.deliveries(
            endpoint, status=status, event_id=event_id, after=after, limit=PAGE_SIZE, actor=actor
        ),
        status=status,
        event_id=event_id,
        after=after,
        catalog=catalog,
        subscribed=[entry for entry in catalog if any(filter_matches(text, entry.name) for text in subscriptions)],
        fields=EndpointForm.read(form).without_password() if form else EndpointForm.of(endpoint, catalog),
        typed={name: form[name] for name in ("name", "event_type", "period", "since", "overlap") if name in form},
        periods=PERIODS,
        overlaps=OVERLAPS,
    )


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
