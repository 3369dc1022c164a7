"""The destination settings page: URL, event types, retry policy, limits and signing secret."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

from starlette.responses import Response

from redrive.console.pages.destinations import gate_at
from redrive.console.request_context import UserContext
from redrive.domain.gates import Gate, GateKind, Limit
from redrive.domain.policy import OnUnknown, Policy
from redrive.domain.values import check_reason, duration_us
from redrive.errors import ConfigError, Conflict, InvalidInput
from redrive.ledger.limits.gates import GateView
from redrive.ledger.times import span
from redrive.webhooks.destinations import Destination
from redrive.webhooks.privileged_settings import may_set_all
from redrive.webhooks.settings import DestinationSettings
from redrive.webhooks.url import parse_url

_TIMES: Final = {"max_age": "Max age", "base": "Initial backoff", "cap": "Max backoff"}
_LIMITS: Final = ("rate", "concurrency")
_CONFLICT_HINT: Final = (
    "nothing was saved. The form now shows the current values with your edits: review them and save again"
)


def requested_destination(visit: UserContext) -> Destination:
    """Return the requested destination. Raises :class:`NotFound` if it is unknown or another tenant's."""
    destination = visit.app.destinations.get(str(visit.request.path_params["id"]), actor=visit.actor)
    visit.about(destination.tenant)
    return destination


def show(visit: UserContext) -> Response:
    """Render the settings forms."""
    found = requested_destination(visit)
    gate = gate_at(visit, Gate(GateKind.DESTINATION, found.destination_id))
    if isinstance(visit.error, Conflict):  # show the other user's values in fields that this user did not edit
        visit.form = {name: text for name, text in visit.form.items() if text != visit.seen.get(name)}
    return visit.page(
        "settings.html",
        "destinations",
        f"Settings for {visit.called(found.destination_id)}",
        found=found,
        name=visit.called(found.destination_id),
        origin=parse_url(found.settings.url).origin,
        shown=_shown(found.settings),
        times=_TIMES,
        unknown=[one.value for one in OnUnknown if one is not OnUnknown.CONFIRM or found.settings.confirm],
        edition=found.settings.digest(),
        whose=visit.whose(found.destination_id),
        rotates=may_set_all(visit.actor),
        limits={**_limits(gate), "limits": _configured(gate).digest},
    )


def _configured(gate: GateView | None) -> Limit:
    """Return the explicitly configured limits."""
    return Limit() if gate is None else gate.limit


def _limits(gate: GateView | None) -> dict[str, str]:
    """Return the effective limits as form values."""
    rate, places = (gate.rate, gate.concurrency) if gate is not None else (None, None)
    return {"rate": rate or "", "concurrency": "" if places is None else str(places)}


def limit(visit: UserContext) -> Response:
    """Set the rate and concurrency limits for all workers. Raises :class:`Conflict` after a concurrent edit."""
    found, reason = requested_destination(visit), visit.form.get("reason", "")
    check_reason(reason)
    gate = Gate(GateKind.DESTINATION, found.destination_id)
    view = gate_at(visit, gate)
    permitted, shown = _configured(view), {**_limits(view), **visit.seen}
    if shown.get("limits", permitted.digest) != permitted.digest:
        raise Conflict("someone else changed the limits while you were editing", hint=_CONFLICT_HINT)
    given = {name: text.strip() for name in _LIMITS if (text := visit.form.get(name, "")).strip() != shown[name]}
    if not given:
        raise InvalidInput("no changes to save", hint="edit a limit first")
    changes: dict[str, Any] = {"rate": given["rate"] or None} if "rate" in given else {}
    if "concurrency" in given:
        text = given["concurrency"]
        if text and (not text.isdecimal() or len(text) > 9):
            raise InvalidInput("max concurrency must be a whole number", param="concurrency")
        changes["concurrency"] = int(text) if text else None
    visit.app.limits.set(gate, reason=reason, actor=visit.actor, seen=permitted, **changes)
    return visit.go(f"/destinations/{found.destination_id}")


def _shown(settings: DestinationSettings) -> dict[str, str]:
    """Return the form's initial values. The URL is omitted because its path may contain a token."""
    policy = settings.policy
    return {
        "event_types": " ".join(settings.event_types),
        "max_attempts": str(policy.max_attempts),
        **{name: _time(getattr(policy, name)) for name in _TIMES},
        "on_unknown": policy.on_unknown.value,
        "count_throttled": "yes" if policy.count_throttled else "no",
        "total": _time(round(settings.timeouts.total * 1_000_000)),
    }


def _time(us: int) -> str:
    """Format a duration in input syntax, such as ``1h30m``."""
    return span(us).replace("min", "m").replace(" ", "")


def change(visit: UserContext) -> Response:
    """Save the edited fields. Raises :class:`Conflict` after a concurrent edit."""
    found = requested_destination(visit)
    if visit.seen.get("edition") != found.settings.digest():
        raise Conflict("someone else changed the settings while you were editing", hint=_CONFLICT_HINT)
    made = _read(found.settings, visit)
    if made == found.settings:
        raise InvalidInput("no changes to save", hint="edit a setting first")
    _save(visit, found, made)
    return visit.go(f"/destinations/{found.destination_id}")


def _save(visit: UserContext, found: Destination, made: DestinationSettings) -> None:
    reason = visit.form.get("reason", "")
    check_reason(reason)
    visit.app.destinations.update(
        found.destination_id, made, tenant=found.tenant, actor=visit.actor, reason=reason, current=found.settings
    )


def _read(settings: DestinationSettings, visit: UserContext) -> DestinationSettings:
    shown = _shown(settings)
    given = {name: text.strip() for name, text in visit.form.items() if text.strip() != shown.get(name)}
    changes: dict[str, Any] = {"url": given["url"]} if given.get("url") else {}
    if "event_types" in given:
        changes["event_types"] = tuple(given["event_types"].split())
    if "total" in given:
        seconds = duration_us(given["total"], "total") / 1_000_000
        changes["timeouts"] = replace(settings.timeouts, total=seconds)
    policy: dict[str, Any] = {name: duration_us(given[name], name) for name in _TIMES if name in given}
    if "max_attempts" in given:
        text = given["max_attempts"]
        if not text.isdecimal() or len(text) > 9:
            raise InvalidInput("max attempts must be a whole number", param="max_attempts")
        policy["max_attempts"] = int(text)
    if "on_unknown" in given:
        if given["on_unknown"] not in set(OnUnknown):
            raise InvalidInput(f"on_unknown must be one of: {', '.join(OnUnknown)}", param="on_unknown")
        policy["on_unknown"] = OnUnknown(given["on_unknown"])
    if "count_throttled" in given:
        if given["count_throttled"] not in ("yes", "no"):
            raise InvalidInput("count_throttled must be yes or no", param="count_throttled")
        policy["count_throttled"] = given["count_throttled"] == "yes"
    if policy:
        changes["policy"] = _policy(settings.policy, policy)
    return replace(settings, **changes)


def _policy(base: Policy, changes: dict[str, Any]) -> Policy:
    try:
        return replace(base, **changes)
    except ConfigError as exc:
        raise InvalidInput(exc.message, param=exc.param, hint=exc.hint) from None


def rotate(visit: UserContext) -> Response:
    """Rotate the signing secret. The old secrets also sign requests during the overlap period."""
    found, ref, reason = (
        requested_destination(visit),
        visit.form.get("secret", "").strip(),
        visit.form.get("reason", ""),
    )
    check_reason(reason)
    visit.app.destinations.rotate_secret(
        found.destination_id,
        ref,
        overlap_us=duration_us(visit.form.get("overlap", "24h"), "overlap"),
        tenant=found.tenant,
        actor=visit.actor,
        reason=reason,
    )
    return visit.go(f"/destinations/{found.destination_id}")
