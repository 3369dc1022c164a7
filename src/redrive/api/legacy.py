"""Functions and classes that earlier releases defined in ``authorization``, ``settings`` and ``routes/``.

:mod:`redrive.api.derived` builds the routes. Their released names are resolved from the route table on first use.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import field, fields, make_dataclass
from functools import cache, wraps
from typing import Any, Final, TypeVar

from redrive.access.declaration import BY_EVENT_TYPE, BY_TENANT, Operation
from redrive.api.authorization import Caller
from redrive.api.derived import derived_routes
from redrive.api.settings import apply_update, locate_setting_errors
from redrive.domain.actor import Actor, Role
from redrive.domain.gates import Gate, GateKind
from redrive.errors import Forbidden
from redrive.webhooks.privileged_settings import permit_settings
from redrive.webhooks.settings import DestinationSettings

T = TypeVar("T")

_VIEWS: Final = {
    "deliveries": "cancel_delivery explain_delivery list_attempts show_delivery show_progress show_result "
    "show_timeline",
    "destinations": "preview_destination_removal remove_destination",
    "fleet": "explain list_envelopes list_workers show_due show_figures show_status",
    "redrives": "approve_redrive compare_redrive end_redrive halt_redrive halt_redrives list_redrive_obstacles "
    "list_redrive_reasons pace_redrive reject_redrive resume_redrive show_redrive start_redrive",
    "schedules": "backfill_schedule cancel_sweep check_policies confirm_sweep forecast_sweep list_schedules "
    "list_sweep_policies measure_sweep pause_schedule remove_schedule resume_schedule resume_sweep run_schedule "
    "run_sweep show_sweep verify_sweep",
}
"""For each module, its released views. A view's name is its route's operation ID."""
_REQUESTS: Final = {
    "fleet.Lately": "show_figures",
    "fleet.Target": "explain",
    "redrives.Approval": "approve_redrive",
    "redrives.Halt": "halt_redrives",
    "redrives.NewPace": "pace_redrive",
    "redrives.OneRedrive": "show_redrive",
    "redrives.RedriveDecision": "halt_redrive",
    "redrives.Resumption": "resume_redrive",
    "redrives.Start": "start_redrive",
    "schedules.Backfill": "backfill_schedule",
    "schedules.NewSweep": "run_sweep",
    "schedules.OnePolicy": "forecast_sweep",
    "schedules.OneSweep": "show_sweep",
    "schedules.PolicyAt": "measure_sweep",
    "schedules.Run": "run_schedule",
    "schedules.ScheduleDecision": "pause_schedule",
    "schedules.ScheduleResumption": "resume_schedule",
    "schedules.SomePolicy": "check_policies",
    "schedules.SweepDecision": "cancel_sweep",
    "schedules.SweepResumption": "resume_sweep",
}
"""For each released request class, a route that has the same parameters."""
_RESPONSES: Final = {
    "deliveries.Cancelled": "cancel_delivery",
    "deliveries.LatestProgress": "show_progress",
    "redrives.Halted": "halt_redrives",
    "schedules.PolicyNames": "list_sweep_policies",
    "schedules.Requested": "backfill_schedule",
}
"""For each released response class, the route that returns it."""


def released_names(module: str) -> Callable[[str], Any]:
    """Return a ``__getattr__`` for a module of ``routes/`` that resolves its released names."""
    resource = module.rpartition(".")[2]

    @cache
    def lookup(name: str) -> Any:
        key = f"{resource}.{name}"
        if name in _VIEWS[resource].split():
            view = _find_route(name).act
            return _with_tuple(view) if name in ("halt_redrives", "list_sweep_policies") else view
        if key in _RESPONSES:
            return _find_route(_RESPONSES[key]).hints["return"]
        if key not in _REQUESTS:
            raise AttributeError(f"module {module!r} has no attribute {name!r}")
        # A derived request class accepts only keywords, but a released one also accepted positional arguments.
        parameters = fields(_find_route(_REQUESTS[key]).hints["given"])
        specs = [(parameter.name, parameter.type, field(default=parameter.default)) for parameter in parameters]
        request_class = make_dataclass(name, specs, frozen=True, slots=True)
        request_class.__module__ = module
        return request_class

    return lookup


def _find_route(name: str) -> Any:
    return next(route for route in derived_routes() if route.name == name)


def _with_tuple(view: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
    """Wrap a view whose response contains one list, which earlier releases returned as a tuple."""

    @wraps(view)
    def released_view(caller: Any, given: Any) -> Any:
        response = view(caller, given)
        return type(response)(*map(tuple, vars(response).values()))

    return released_view


def admit(caller: Caller, least: Role, *, of_tenants: bool, of_events: bool) -> None:
    """Raise :class:`Forbidden` unless the caller's role, tenants and event types permit the route."""
    actor = caller.actor
    Operation(least, "use this endpoint", BY_EVENT_TYPE if of_events else BY_TENANT).authorize(actor)
    if actor.tenants is not None and not of_tenants:
        allowed = ", ".join(sorted(actor.tenants))
        raise Forbidden(f"this endpoint requires access to all tenants; {actor} is limited to {allowed}", param="actor")


def seen(caller: Caller, tenant: str | None, found: list[T], gate_of: Callable[[T], Gate]) -> list[T]:
    """Filter pauses or limits to those that apply globally, to ``tenant`` or to one of its destinations.

    A ``tenant`` of None means all tenants, limited to the destinations that receive the caller's event types.
    """
    if tenant is None and caller.actor.is_unrestricted:
        return found
    destinations = caller.app.operations.naming.destinations(caller.actor)
    owners = {destination_id: owner for destination_id, (owner, _) in destinations.items() if tenant in (None, owner)}
    tenants = set(owners.values()) if tenant is None else {tenant}
    allowed = {GateKind.ALL: {""}, GateKind.TENANT: tenants, GateKind.DESTINATION: set(owners)}
    return [item for item in found if gate_of(item).name in allowed.get(gate_of(item).kind, ())]


def changed(actor: Actor, base: DestinationSettings, given: Mapping[str, Any]) -> DestinationSettings:
    """Apply a partial update to ``base``. Raises :class:`Forbidden` if a change needs an unrestricted admin."""
    settings = apply_update(base, given)
    with locate_setting_errors():
        permit_settings(actor, base, settings)
    return settings
