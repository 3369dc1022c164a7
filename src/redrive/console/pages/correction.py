"""The form that resubmits a dead letter with a corrected payload."""

from urllib.parse import quote_plus

from starlette.responses import Response

from redrive.access.browser import MAX_FORM_BYTES
from redrive.console.request_context import UserContext
from redrive.domain.message import CONTENT_TYPE, decode
from redrive.domain.payload import parse_json_bytes
from redrive.domain.recovery import CHECKPOINT_DROPPED
from redrive.domain.sensitive import is_encrypted, original_type
from redrive.errors import Forbidden, InvalidInput, NotFound
from redrive.ledger.records import DeliveryView
from redrive.operations.replays.preview import Selection


def _get_delivery(visit: UserContext) -> DeliveryView:
    view = visit.app.operations.show(visit.request.path_params["id"], actor=visit.actor)
    visit.select_tenant(view.tenant)
    return view


def _is_message(view: DeliveryView) -> bool:
    """Return whether the payload is a broker message, of which only the body can be corrected."""
    return view.event_type is None and view.content_type == CONTENT_TYPE


def _checkpoint_warning(visit: UserContext, view: DeliveryView) -> str | None:
    """Return a warning if a correction would drop a dead letter's checkpoint."""
    try:
        preview = visit.app.dead_letters.preview(Selection(deliveries=(view.id,)), actor=visit.actor)
    except Forbidden, NotFound:  # no correction is possible
        return None
    return CHECKPOINT_DROPPED if preview.checkpoints else None


def show(visit: UserContext) -> Response:
    """Render the form. The original payload is loaded only on request, because viewing it is audited."""
    view = _get_delivery(visit)
    return visit.page(
        "correction.html",
        "deliveries",
        "Correct the payload",
        view=view,
        is_message=_is_message(view),
        is_encrypted=is_encrypted(view.content_type),
        content_type=original_type(view.content_type),
        checkpoint_warning=_checkpoint_warning(visit, view) if view.event_type is None else None,
    )


def submit(visit: UserContext) -> Response:
    """Load the original payload into the form, or enqueue the correction and redirect to the new delivery."""
    view = _get_delivery(visit)
    if "load" in visit.form:
        visit.form = {"payload": _original_payload(visit, view)}
        return show(visit)
    body = visit.form.get("payload", "").replace("\r\n", "\n").encode()  # browsers submit every line break as CRLF
    corrected = visit.app.correct(
        view.id,
        body if view.event_type or _is_message(view) else parse_json_bytes(body, unique_keys=True),
        reason=visit.form.get("reason", ""),
        actor=visit.actor,
        allow_in_doubt="allow_in_doubt" in visit.form,
    )
    return visit.redirect(f"/deliveries/{corrected.id}")


def _original_payload(visit: UserContext, view: DeliveryView) -> str:
    _, body = visit.app.operations.payload(view.id, actor=visit.actor)
    if _is_message(view):
        body = decode(body).body
    hint = f"run: redrive correct {view.id} @FILE --reason ..."
    if len(quote_plus(body)) > MAX_FORM_BYTES:
        raise InvalidInput("the payload is too large to edit in the console", hint=hint)
    try:
        return body.decode()
    except UnicodeDecodeError:
        raise InvalidInput("the payload is not UTF-8 text", hint=hint) from None
