"""The destination settings page: URL, event types, retry policy, limits and signing secret."""

from typing import Any, Final

from starlette.responses import Response

from redrive.console.action_results import ActionResult
from redrive.console.limit_form import STALE_FORM_HINT, limit_fields, load_own_limit, save_limit
from redrive.console.request_context import UserContext
from redrive.domain.limits import Gate, GateKind
from redrive.domain.policy import OnUnknown
from redrive.domain.values import check_reason, duration_us
from redrive.errors import Conflict, InvalidInput
from redrive.ledger.times import format_span
from redrive.webhooks.model import Destination
from redrive.webhooks.privileged_settings import may_set_all
from redrive.webhooks.setting_changes import apply_changes
from redrive.webhooks.settings import DestinationSettings
from redrive.webhooks.url import parse_url

_DURATION_LABELS: Final = {"max_age": "Max age", "base": "Initial backoff", "cap": "Max backoff"}
_LIMITS: Final = ("rate", "concurrency")


def requested_destination(visit: UserContext) -> Destination:
    """Return the requested destination. Raises :class:`NotFound` if it is unknown or another tenant's."""
    destination = visit.app.destinations.get(str(visit.request.path_params["id"]), actor=visit.actor)
    visit.select_tenant(destination.tenant)
    return destination


def show(visit: UserContext) -> Response:
    """Render the settings forms."""
    destination = requested_destination(visit)
    scope, own_limit = load_own_limit(visit, Gate(GateKind.DESTINATION, destination.destination_id))
    return visit.page(
        "settings.html",
        "destinations",
        f"Settings for {visit.destination_label(destination.destination_id)}",
        found=destination,
        name=visit.destination_label(destination.destination_id),
        origin=parse_url(destination.settings.url).origin,
        shown=_initial_form_values(destination.settings),
        times=_DURATION_LABELS,
        unknown=[mode.value for mode in OnUnknown if mode is not OnUnknown.CONFIRM or destination.settings.confirm],
        digest=destination.settings.digest(),  # submitted with the form, to detect concurrent edits
        whose=visit.tenant_option(destination.destination_id),  # for the CLI commands that the page shows
        rotates=may_set_all(visit.actor),  # whether the user may rotate the signing secret
        limits={name: limit_fields(own_limit)[name] for name in _LIMITS} | {"limits": own_limit.etag},
        inherited={name: f"inherits {getattr(scope, name)}" for name in (scope.inherited if scope else ())},
    )


def limit(visit: UserContext) -> Response:
    """Set the rate and concurrency limits for all workers."""
    destination_id = requested_destination(visit).destination_id
    result = save_limit(visit, Gate(GateKind.DESTINATION, destination_id))
    return visit.report(result, f"/destinations/{destination_id}")


def _initial_form_values(settings: DestinationSettings) -> dict[str, str]:
    """Return the form's initial values. The URL is omitted because its path may contain a token."""
    policy = settings.policy
    return {
        "event_types": " ".join(settings.event_types),
        "max_attempts": str(policy.max_attempts),
        **{name: _format_duration(getattr(policy, name)) for name in _DURATION_LABELS},
        "on_unknown": policy.on_unknown.value,
        "count_throttled": "yes" if policy.count_throttled else "no",
        "total": _format_duration(round(settings.timeouts.total * 1_000_000)),
    }


def _format_duration(us: int) -> str:
    """Format a duration in input syntax, such as ``1h30m``."""
    return format_span(us).replace("min", "m").replace(" ", "")


def change(visit: UserContext) -> Response:
    """Save the edited fields. Raises :class:`Conflict` after a concurrent edit."""
    destination = requested_destination(visit)
    if visit.displayed_values.get("edition") != destination.settings.digest():
        raise Conflict("someone else changed the settings while you were editing", hint=STALE_FORM_HINT)
    new_settings = _parse_form(destination.settings, visit)
    if new_settings == destination.settings:
        raise InvalidInput("no changes to save", hint="edit a setting first")
    _save(visit, destination, new_settings)
    result = ActionResult(f"Saved the settings of {destination.name}. Dead letters are not sent again.")
    return visit.report(result, f"/destinations/{destination.destination_id}")


def _save(visit: UserContext, destination: Destination, new_settings: DestinationSettings) -> None:
    reason = visit.form.get("reason", "")
    check_reason(reason)
    visit.app.destinations.update(
        destination.destination_id,
        new_settings,
        tenant=destination.tenant,
        actor=visit.actor,
        reason=reason,
        current=destination.settings,
    )


def _parse_form(settings: DestinationSettings, visit: UserContext) -> DestinationSettings:
    initial_values = _initial_form_values(settings)
    edits = {name: text.strip() for name, text in visit.form.items() if text.strip() != initial_values.get(name)}
    changes: dict[str, Any] = {"url": edits["url"]} if edits.get("url") else {}
    if "event_types" in edits:
        changes["event_types"] = tuple(edits["event_types"].split())
    if "total" in edits:
        seconds = duration_us(edits["total"], "total") / 1_000_000
        changes["timeouts"] = {"total": seconds}
    policy_changes: dict[str, Any] = {
        name: duration_us(edits[name], name) for name in _DURATION_LABELS if name in edits
    }
    if "max_attempts" in edits:
        text = edits["max_attempts"]
        if not text.isdecimal() or len(text) > 9:
            raise InvalidInput("max attempts must be a whole number", param="max_attempts")
        policy_changes["max_attempts"] = int(text)
    if "on_unknown" in edits:
        policy_changes["on_unknown"] = edits["on_unknown"]
    if "count_throttled" in edits:
        if edits["count_throttled"] not in ("yes", "no"):
            raise InvalidInput("count_throttled must be yes or no", param="count_throttled")
        policy_changes["count_throttled"] = edits["count_throttled"] == "yes"
    return apply_changes(settings, {**changes, "policy": policy_changes})


def rotate(visit: UserContext) -> Response:
    """Rotate the signing secret. The old secrets also sign requests during the overlap period."""
    destination, secret_ref, reason = (
        requested_destination(visit),
        visit.form.get("secret", "").strip(),
        visit.form.get("reason", ""),
    )
    check_reason(reason)
    overlap_us = duration_us(visit.form.get("overlap", "24h"), "overlap")
    visit.app.destinations.rotate_secret(
        destination.destination_id,
        secret_ref,
        overlap_us=overlap_us,
        tenant=destination.tenant,
        actor=visit.actor,
        reason=reason,
    )
    expiry = f"within {format_span(overlap_us)}" if overlap_us else "now"
    result = ActionResult(f"Rotated the secret of {destination.name}. Its previous secrets stop signing {expiry}.")
    return visit.report(result, f"/destinations/{destination.destination_id}")
