"""Routes for pauses and for rate, concurrency and queue depth limits."""

import enum
import json
from collections.abc import Callable
from dataclasses import dataclass, fields
from typing import Annotated, Final

from redrive.api.authorization import AnyScope, Caller, OwnScope, Whose
from redrive.api.requests import FieldFormat, enum_parser, field_doc
from redrive.api.responses import PageResponse
from redrive.api.route import service_route
from redrive.api.routes.pagination import EmptyRequest, PageParams, Reason, WhyNot, check_match, paginate
from redrive.api.routes.work import Time
from redrive.domain.limits import Gate, GateKind, Limit, LiteralGate, WhenFull
from redrive.domain.values import duration_us
from redrive.errors import InvalidInput, NotFound
from redrive.health.why import Insight
from redrive.ledger.limits.limit_scopes import LimitView
from redrive.ledger.records import PauseView, format_iso
from redrive.operations.limits.naming import Naming
from redrive.operations.limits.service import Limits
from redrive.operations.pause.pausing import Pausing

_KIND_ORDER: Final = {kind.label: int(kind) for kind in GateKind}


class PauseAgeMode(enum.StrEnum):
    """Whether paused time counts toward a delivery's maximum age."""

    RUN = "run"
    STOP = "stop"


@dataclass(frozen=True, slots=True)
class PauseQuery(PageParams):
    """Filters and pagination for listing pauses."""

    tenant: Whose = None


def list_pauses(caller: Caller, given: PauseQuery) -> PageResponse[PauseView]:
    """List active pauses."""
    pauses = caller.app.operations.pausing.active_pauses(tenant=given.tenant, actor=caller.actor).pauses
    return paginate(pauses, given, lambda view: f"{format_iso(view.paused_at)} {view.kind} {view.name}")


@dataclass(frozen=True, slots=True, kw_only=True)
class NewPause:
    """A request to pause a scope."""

    gate: OwnScope
    reason: Reason
    lasts: Annotated[Time, field_doc("Duration, such as `30m` or `2h`. Omit to pause until resumed.")] = None
    age: Annotated[
        PauseAgeMode, field_doc("Whether paused time counts toward a delivery's maximum age (`run`) or not (`stop`).")
    ] = PauseAgeMode.STOP
    replace: Annotated[bool, field_doc("Replace an existing pause on this scope.")] = False


def pause(caller: Caller, given: NewPause) -> PauseView:
    """Pause a scope on all workers immediately. Running attempts finish."""
    return caller.app.operations.pausing.pause(
        _resolve_scope(caller, given.gate),
        reason=given.reason,
        actor=caller.actor,
        for_us=None if given.lasts is None else duration_us(given.lasts, "lasts"),
        stop_age=given.age is PauseAgeMode.STOP,
        replace=given.replace,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class ResumeRequest:
    """A request to resume a scope."""

    gate: OwnScope
    reason: Reason


def resume(caller: Caller, given: ResumeRequest) -> PauseView:
    """End a scope's pause.

    Other pauses that cover the same deliveries stay active. If `age` was `stop`, deadlines are extended by the paused
    time.
    """
    pausing = caller.app.operations.pausing
    return _apply_to_scope(
        caller, given.gate, lambda scope: pausing.resume(scope, reason=given.reason, actor=caller.actor)
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class InDoubtQuery:
    """A request to count waiting deliveries that may already have taken effect, in a scope such as a destination."""

    gate: OwnScope
    paused: Annotated[bool, field_doc("Return 404 unless the scope is paused.")] = False


@dataclass(frozen=True, slots=True)
class InDoubtResponse:
    """The number of waiting deliveries that may already have taken effect."""

    count: int | None
    more: bool


def count_in_doubt(caller: Caller, given: InDoubtQuery) -> InDoubtResponse:
    """Count a scope's waiting deliveries that may already have taken effect and will be retried."""
    pausing = caller.app.operations.pausing
    unknown_count = _apply_to_scope(
        caller, given.gate, lambda scope: pausing.in_doubt(scope, actor=caller.actor, paused=given.paused)
    )
    return (
        InDoubtResponse(None, False)
        if unknown_count is None
        else InDoubtResponse(unknown_count.count, unknown_count.more)
    )


def _resolve_scope(caller: Caller, scope: Gate) -> Gate:
    """Return the scope, such as a tenant or destination, that best matches the name in ``scope``.

    Raises :class:`NotFound` if the ledger has no record of it, since pausing it would have no effect.
    """
    resolution = caller.app.operations.naming.resolve(scope, actor=caller.actor)
    if not resolution.seen[0] and not isinstance(scope, LiteralGate):
        suggestion = None if resolution.near is None else f"did you mean {resolution.near}?"
        raise NotFound(f"unknown {scope}", param="gate.name", hint=suggestion)
    return resolution.gates[0]


def _apply_to_scope[T](caller: Caller, scope: Gate, action: Callable[[Gate], T]) -> T:
    """Call ``action`` on each scope that the name may refer to, until one does not raise :class:`NotFound`."""
    not_found_errors: list[NotFound] = []
    for candidate in caller.app.operations.naming.resolve(scope, actor=caller.actor).gates:
        try:
            return action(candidate)
        except NotFound as exc:
            not_found_errors.append(exc)
    raise not_found_errors[0]


# Limits


@dataclass(frozen=True, slots=True)
class LimitResponse(LimitView):
    """The limits, block, pause and circuit breaker state of a scope."""

    etag: str


def _etag(limit: Limit) -> str:
    return f'"{limit.digest}"'


def _with_etag(view: LimitView) -> LimitResponse:
    attributes = {field.name: getattr(view, field.name) for field in fields(LimitView)}
    return LimitResponse(**attributes, etag=_etag(view.limit))


def list_limits(caller: Caller, given: PageParams) -> PageResponse[LimitResponse]:
    """List the scopes that have a limit, a block, a pause, or a circuit breaker that is not closed."""
    limits = map(_with_etag, caller.app.limits.list(actor=caller.actor))
    return paginate(limits, given, _page_key)


def _page_key(view: LimitView) -> str:
    if view.handler is None:
        return f"{_KIND_ORDER[view.kind]} {view.name}"
    return f"{_KIND_ORDER[view.kind]}{json.dumps([view.handler, view.name], ensure_ascii=False)}"


def _current_limit(caller: Caller, scope: Gate) -> Limit | None:
    """Return the scope's current limit for comparison with If-Match, or None if the header is absent."""
    if caller.if_match is None:
        return None
    return next((view.limit for view in caller.app.limits.list(actor=caller.actor) if view.gate == scope), Limit())


@dataclass(frozen=True, slots=True)
class BlockedScopeResponse:
    """A scope that is blocked or whose circuit breaker has tripped."""

    kind: str
    name: str
    text: str


def list_closed_gates(caller: Caller, given: EmptyRequest) -> PageResponse[BlockedScopeResponse]:
    """List the scopes that are blocked or whose circuit breaker has tripped, with explanations."""
    views = caller.app.limits.list(actor=caller.actor)
    explanations = caller.app.insight.describe_blocks(views, caller.now, actor=caller.actor)
    return PageResponse(
        [
            BlockedScopeResponse(view.kind, view.name, text)
            for view, text in zip(views, explanations, strict=True)
            if text
        ]
    )


_WHEN_FULL: Final = enum_parser({action.label: action for action in WhenFull})
Full = Annotated[
    WhenFull,
    FieldFormat(_WHEN_FULL.schema, _WHEN_FULL.read),
    field_doc("Action for an enqueue that exceeds `max_waiting`."),
]
_LIMIT_FIELDS: Final = ("rate", "burst", "concurrency", "weight", "max_waiting", "exempt")


@dataclass(frozen=True, slots=True, kw_only=True)
class NewLimit:
    """A request to update a scope's limits."""

    gate: AnyScope
    rate: Annotated[str | None, field_doc("Maximum rate of attempts, such as `5/s` or `100/min`.")] = None
    burst: Annotated[int | None, field_doc("Attempts that may start at once under the rate limit.")] = None
    concurrency: Annotated[int | None, field_doc("Maximum concurrent attempts across all workers.")] = None
    weight: Annotated[int | None, field_doc("The tenant's share of capacity relative to other tenants.")] = None
    max_waiting: Annotated[int | None, field_doc("Queue depth above which enqueues are rejected or flagged.")] = None
    when_full: Full | None = None
    without: Annotated[tuple[str, ...], field_doc("Names of limits to remove, such as `rate` or `concurrency`.")] = ()
    reason: WhyNot = None
    exempt: Annotated[bool | None, field_doc("Whether a named tenant or destination inherits nothing from `*`.")] = None


def set_limit(caller: Caller, given: NewLimit) -> LimitResponse:
    """Update a scope's limits on all workers immediately.

    Omitted limits are kept. Throttled deliveries do not use up attempts. Send If-Match to detect concurrent changes.

    The name `*` limits each tenant, or each webhook destination, separately. A named one inherits the limits that it
    does not set.
    """
    changes = {name: value for name in (*_LIMIT_FIELDS, "when_full") if (value := getattr(given, name)) is not None}
    for name in given.without:
        if name not in _LIMIT_FIELDS or name in changes:
            raise InvalidInput(
                f"without may only list limits that this request does not set, from: {', '.join(_LIMIT_FIELDS)}",
                param="without",
            )
        changes[name] = 1 if name == "weight" else None
    scope = caller.app.operations.naming.resolve(given.gate, actor=caller.actor).gates[0]
    current_limit = _current_limit(caller, scope)
    if current_limit is not None:
        check_match(caller, _etag(current_limit), "the limit")
    return _with_etag(
        caller.app.limits.set(scope, reason=given.reason, actor=caller.actor, seen=current_limit, **changes)
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class ClearLimitRequest:
    """A request to clear a scope's limits."""

    gate: AnyScope
    reason: WhyNot = None


@dataclass(frozen=True, slots=True)
class ClearLimitResponse:
    """The scope that was cleared or unblocked."""

    kind: str
    name: str
    handler: str | None = None


def clear_limits(caller: Caller, given: ClearLimitRequest) -> ClearLimitResponse:
    """Remove the limits that an operator set on a scope, and restore the configured ones, if any."""

    def clear(scope: Gate) -> ClearLimitResponse:
        current_limit = _current_limit(caller, scope)
        if current_limit is not None and not current_limit.empty:  # with no limit, NotFound moves on to the next scope
            check_match(caller, _etag(current_limit), "the limit")
        caller.app.limits.clear(scope, reason=given.reason, actor=caller.actor, seen=current_limit)
        return ClearLimitResponse(scope.kind.label, scope.subject, scope.handler)

    return _apply_to_scope(caller, given.gate, clear)


@dataclass(frozen=True, slots=True, kw_only=True)
class UnblockRequest:
    """A request to unblock a scope."""

    gate: AnyScope
    reason: Reason


def unblock(caller: Caller, given: UnblockRequest) -> ClearLimitResponse:
    """Lift a block caused by responses such as 429, and close the scope's circuit breaker."""

    def unblock_scope(scope: Gate) -> ClearLimitResponse:
        caller.app.limits.unblock(scope, reason=given.reason, actor=caller.actor)
        return ClearLimitResponse(scope.kind.label, scope.name)

    return _apply_to_scope(caller, given.gate, unblock_scope)


ROUTES: Final = (
    service_route("GET", "/pauses", list_pauses, Pausing.active_pauses),
    service_route("POST", "/pauses", pause, Pausing.pause),
    service_route("POST", "/pauses/resume", resume, Pausing.resume),
    service_route("POST", "/pauses/in-doubt", count_in_doubt, Naming.resolve),
    service_route("GET", "/limits", list_limits, Limits.list),
    service_route("GET", "/limits/closed", list_closed_gates, Insight.describe_blocks),
    service_route("POST", "/limits", set_limit, Limits.set, edits=True),
    service_route("POST", "/limits/clear", clear_limits, Limits.clear, edits=True),
    service_route("POST", "/limits/unblock", unblock, Limits.unblock),
)
