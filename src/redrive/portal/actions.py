"""The handlers of the portal's forms. Each change ends in a redirect, so that a reload does not repeat it."""

from starlette.responses import Response

from redrive.endpoints.records import EndpointDelivery, SendObstacle
from redrive.errors import Conflict, InvalidInput
from redrive.portal import pages, reports
from redrive.portal.context import CustomerContext
from redrive.portal.forms import EndpointForm, read_etag, read_overlap, read_since


def create(context: CustomerContext) -> Response:
    """Add an endpoint."""
    fields = EndpointForm.read(context.form)
    endpoint = context.endpoints.create(
        fields.url,
        event_types=fields.event_types(),
        channels=fields.channels(),
        description=fields.description,
        idempotency_key=context.form.get("form_id") or None,  # a double click posts the form twice
        actor=context.actor,
    )
    return context.redirect(f"/endpoints/{endpoint.id}", done="created")


def update(context: CustomerContext) -> Response:
    """Change an endpoint's URL, description and subscriptions."""
    fields = EndpointForm.read(context.form)
    context.endpoints.update(
        context.endpoint_id,
        url=fields.url,
        event_types=fields.event_types(),
        channels=fields.channels(),
        description=fields.description,
        seen=read_etag(context.form),
        actor=context.actor,
    )
    return _to_endpoint(context, "updated")


def disable(context: CustomerContext) -> Response:
    """Stop sending to an endpoint."""
    context.endpoints.disable(context.endpoint_id, seen=read_etag(context.form), actor=context.actor)
    return _to_endpoint(context, "disabled")


def resume(context: CustomerContext) -> Response:
    """Send an endpoint's missed events, and then its newer ones."""
    result = context.endpoints.resume(context.endpoint_id, actor=context.actor)
    counts = {"sent": result.replayed + result.rescheduled, "superseded": result.superseded, **result.left_out}
    return _to_endpoint(context, "resumed", reports.encode(counts, result.wait))


def dismiss(context: CustomerContext) -> Response:
    """Stop reporting an endpoint's failed events as missed, unless there are more than the page showed."""
    missed = context.endpoints.get(context.endpoint_id, actor=context.actor).missed
    shown_count = context.form.get("failed", "")
    if missed is not None and shown_count.isdecimal() and len(shown_count) < 10 and missed.failed > int(shown_count):
        raise Conflict("nothing was dismissed, because more events have failed; review them, and try again")
    count = context.endpoints.dismiss(context.endpoint_id, actor=context.actor)
    return _to_endpoint(context, "dismissed", reports.encode({"dismissed": count}))


def remove(context: CustomerContext) -> Response:
    """Remove an endpoint."""
    context.endpoints.remove(context.endpoint_id, seen=read_etag(context.form), actor=context.actor)
    return context.redirect("/", done="removed")


def reveal_secret(context: CustomerContext) -> Response:
    """Show the endpoint's page with its signing secret. Only the GET that follows its POST does so."""
    return pages.show_endpoint(context, context.endpoints.reveal_secret(context.endpoint_id, actor=context.actor))


def rotate_secret(context: CustomerContext) -> Response:
    """Replace an endpoint's signing secret."""
    overlap, seen = read_overlap(context.form), read_etag(context.form)
    context.endpoints.rotate_secret(context.endpoint_id, overlap=overlap, seen=seen, actor=context.actor)
    return _to_endpoint(context, "rotated")


def save_header(context: CustomerContext) -> Response:
    """Add a custom header, or replace its value."""
    name, value = context.form.get("name", "").strip(), context.form.get("value", "").strip()
    headers = _other_headers(context, name)
    if not name or not value:
        raise InvalidInput("enter a name and a value", param="headers")
    headers[name] = value
    context.endpoints.update(context.endpoint_id, headers=headers, seen=read_etag(context.form), actor=context.actor)
    return _to_endpoint(context, "header-saved")


def remove_header(context: CustomerContext) -> Response:
    """Remove a custom header."""
    headers = _other_headers(context, context.form.get("name", ""))
    context.endpoints.update(context.endpoint_id, headers=headers, seen=read_etag(context.form), actor=context.actor)
    return _to_endpoint(context, "header-removed")


def send_example(context: CustomerContext) -> Response:
    """Send an example event, and show its delivery."""
    event_type = context.form.get("event_type", "").strip() or None
    delivery = context.endpoints.send_example(context.endpoint_id, event_type, actor=context.actor)
    return _to_queued_delivery(context, "example", delivery)


def recover(context: CustomerContext) -> Response:
    """Send an endpoint's missed events again."""
    result = context.endpoints.recover(context.endpoint_id, since=read_since(context.form), actor=context.actor)
    counts = {"sent": result.retried + result.replayed, "more": result.more, **result.left_out}
    return _to_endpoint(context, "recovered", reports.encode(counts, result.wait))


def resend(context: CustomerContext) -> Response:
    """Send a delivery again, and show it or its copy."""
    delivery = context.endpoints.resend(context.delivery_id, actor=context.actor)
    return _to_queued_delivery(context, "resent", delivery)


def erase_payload(context: CustomerContext) -> Response:
    """Delete the payload of a delivery's event."""
    delivery = context.endpoints.delivery(context.delivery_id, actor=context.actor)
    context.endpoints.erase_payload(delivery.event_id, actor=context.actor)
    return context.redirect(f"/deliveries/{delivery.id}", done="erased")


def _other_headers(context: CustomerContext, name: str) -> dict[str, str | None]:
    """Return the ``headers`` argument that keeps every header except one."""
    endpoint = context.endpoints.get(context.endpoint_id, actor=context.actor)
    return {other: None for other in endpoint.header_names if other.lower() != name.lower()}


def _to_endpoint(context: CustomerContext, done: str, report: str | None = None) -> Response:
    return context.redirect(f"/endpoints/{context.endpoint_id}", done=done, report=report or None)


def _to_queued_delivery(context: CustomerContext, done: str, delivery: EndpointDelivery) -> Response:
    outcome = SendObstacle.BLOCKED if delivery.blocked_by else delivery.obstacle or "sent"
    report = reports.encode({outcome: 1}, delivery.wait)
    return context.redirect(f"/deliveries/{delivery.id}", done=done, report=report)
