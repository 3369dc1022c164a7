"""Routes for pauses and for rate, concurrency and queue depth limits."""

from __future__ import annotations

import enum
from collections.abc import Callable
from dataclasses import dataclass, fields
from typing import Annotated, Final, TypeVar

from redrive.api.authorization import AnyGate, Caller, OwnGate, Whose
from redrive.api.requests import FieldFormat, one_of, says
from redrive.api.responses import PageResponse
from redrive.api.route import serve
from redrive.api.routes.pagination import EmptyRequest, PageParams, Reason, WhyNot, check_match, page_of
from redrive.api.routes.work import Time
from redrive.domain.gates import Gate, GateKind, Limit, WhenFull
from redrive.domain.values import duration_us
from redrive.errors import InvalidInput, NotFound
from redrive.insight.why import Insight
from redrive.ledger.limits.gates import GateView
from redrive.ledger.records import PauseView, iso
from redrive.operations.limits import Limits
from redrive.operations.naming import Naming
from redrive.operations.pausing import Pausing

T = TypeVar("T")
_NUMBERS: Final = {kind.label: int(kind) for kind in GateKind}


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
    found = caller.app.operations.pausing.active_pauses(tenant=given.tenant, actor=caller.actor).pauses
    return page_of(found, given, lambda one: f"{iso(one.paused_at)} {one.kind} {one.name}")


@dataclass(frozen=True, slots=True, kw_only=True)
class NewPause:
    """A request to pause a scope."""

    gate: OwnGate
    reason: Reason
    lasts: Annotated[Time, says("Duration, such as `30m` or `2h`. Omit to pause until resumed.")] = None
    age: Annotated[
        PauseAgeMode, says("Whether paused time counts toward a delivery's maximum age (`run`) or not (`stop`).")
    ] = PauseAgeMode.RUN
    replace: Annotated[bool, says("Replace an existing pause on this scope.")] = False


def pause(caller: Caller, given: NewPause) -> PauseView:
    """Pause a scope on all workers immediately. Running attempts finish."""
    return caller.app.operations.pausing.pause(
        _known(caller, given.gate),
        reason=given.reason,
        actor=caller.actor,
        for_us=None if given.lasts is None else duration_us(given.lasts, "lasts"),
        stop_age=given.age is PauseAgeMode.STOP,
        replace=given.replace,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class ResumeRequest:
    """A request to resume a scope."""

    gate: OwnGate
    reason: Reason


def resume(caller: Caller, given: ResumeRequest) -> PauseView:
    """End a scope's pause.

    Other pauses that cover the same deliveries stay active. If `age` was `stop`, deadlines are extended by the paused
    time.
    """
    pausing = caller.app.operations.pausing
    return _at(caller, given.gate, lambda gate: pausing.resume(gate, reason=given.reason, actor=caller.actor))


@dataclass(frozen=True, slots=True, kw_only=True)
class InDoubtQuery:
    """A request to count waiting deliveries that may already have taken effect, in a scope such as a destination."""

    gate: OwnGate
    paused: Annotated[bool, says("Return 404 unless the scope is paused.")] = False


@dataclass(frozen=True, slots=True)
class InDoubtResponse:
    """The number of waiting deliveries that may already have taken effect."""

    count: int | None
    more: bool


def count_in_doubt(caller: Caller, given: InDoubtQuery) -> InDoubtResponse:
    """Count a scope's waiting deliveries that may already have taken effect and will be retried."""
    pausing = caller.app.operations.pausing
    found = _at(caller, given.gate, lambda gate: pausing.in_doubt(gate, actor=caller.actor, paused=given.paused))
    return InDoubtResponse(None, False) if found is None else InDoubtResponse(found.count, found.more)


def _known(caller: Caller, gate: Gate) -> Gate:
    """Resolve a scope. Raises :class:`NotFound` for an unknown name, since pausing it would have no effect."""
    meant = caller.app.operations.naming.resolve(gate, actor=caller.actor)
    if not meant.seen[0]:
        close = None if meant.near is None else f"did you mean {meant.near}?"
        raise NotFound(f"unknown {gate}", param="gate.name", hint=close)
    return meant.gates[0]


def _at(caller: Caller, gate: Gate, act: Callable[[Gate], T]) -> T:
    """Call ``act`` on each scope that the name may refer to, until one does not raise :class:`NotFound`."""
    missing: list[NotFound] = []
    for one in caller.app.operations.naming.resolve(gate, actor=caller.actor).gates:
        try:
            return act(one)
        except NotFound as exc:
            missing.append(exc)
    raise missing[0]


# Limits


@dataclass(frozen=True, slots=True)
class LimitResponse(GateView):
    """The limits, block, pause and circuit breaker state of a scope."""

    etag: str


def _etag(limit: Limit) -> str:
    return f'"{limit.digest}"'


def _tagged(view: GateView) -> LimitResponse:
    shown = {each.name: getattr(view, each.name) for each in fields(GateView)}
    return LimitResponse(**shown, etag=_etag(view.limit))


def list_limits(caller: Caller, given: PageParams) -> PageResponse[LimitResponse]:
    """List the scopes that have a limit, a block, a pause, or a circuit breaker that is not closed."""
    found = map(_tagged, caller.app.limits.list(actor=caller.actor))
    return page_of(found, given, lambda one: f"{_NUMBERS[one.kind]} {one.name}")


def _limit(caller: Caller, gate: Gate) -> Limit | None:
    """Return the scope's current limit for comparison with If-Match, or None if the header is absent."""
    if caller.if_match is None:
        return None
    return next((one.limit for one in caller.app.limits.list(actor=caller.actor) if one.gate == gate), Limit())


@dataclass(frozen=True, slots=True)
class BlockedScopeResponse:
    """A scope that is blocked or whose circuit breaker has tripped."""

    kind: str
    name: str
    text: str


def list_closed_gates(caller: Caller, given: EmptyRequest) -> PageResponse[BlockedScopeResponse]:
    """List the scopes that are blocked or whose circuit breaker has tripped, with explanations."""
    found = caller.app.limits.list(actor=caller.actor)
    texts = caller.app.insight.describe_blocks(found, caller.now, actor=caller.actor)
    return PageResponse(
        [BlockedScopeResponse(view.kind, view.name, text) for view, text in zip(found, texts, strict=True) if text]
    )


_FULL: Final = one_of({one.label: one for one in WhenFull})
Full = Annotated[
    WhenFull, FieldFormat(_FULL.schema, _FULL.read), says("Action for an enqueue that exceeds `max_waiting`.")
]
_CHANGES: Final = ("rate", "burst", "concurrency", "weight", "max_waiting")


@dataclass(frozen=True, slots=True, kw_only=True)
class NewLimit:
    """A request to update a scope's limits."""

    gate: AnyGate
    rate: Annotated[str | None, says("Maximum rate of attempts, such as `5/s` or `100/min`.")] = None
    burst: Annotated[int | None, says("Attempts that may start at once under the rate limit.")] = None
    concurrency: Annotated[int | None, says("Maximum concurrent attempts across all workers.")] = None
    weight: Annotated[int | None, says("The tenant's share of capacity relative to other tenants.")] = None
    max_waiting: Annotated[int | None, says("Queue depth above which enqueues are rejected or flagged.")] = None
    when_full: Full | None = None
    without: Annotated[tuple[str, ...], says("Names of limits to remove, such as `rate` or `concurrency`.")] = ()
    reason: WhyNot = None


def set_limit(caller: Caller, given: NewLimit) -> LimitResponse:
    """Update a scope's limits on all workers immediately.

    Omitted limits are kept. Throttled deliveries do not use up attempts. Send If-Match to detect concurrent changes.
    """
    changes = {name: value for name in (*_CHANGES, "when_full") if (value := getattr(given, name)) is not None}
    for name in given.without:
        if name not in _CHANGES or name in changes:
            raise InvalidInput(
                f"without may only list limits that this request does not set, from: {', '.join(_CHANGES)}",
                param="without",
            )
        changes[name] = 1 if name == "weight" else None
    gate = caller.app.operations.naming.resolve(given.gate, actor=caller.actor).gates[0]
    seen = _limit(caller, gate)
    if seen is not None:
        check_match(caller, _etag(seen), "the limit")
    return _tagged(caller.app.limits.set(gate, reason=given.reason, actor=caller.actor, seen=seen, **changes))


@dataclass(frozen=True, slots=True, kw_only=True)
class ClearLimitRequest:
    """A request to clear a scope's limits."""

    gate: AnyGate
    reason: WhyNot = None


@dataclass(frozen=True, slots=True)
class ClearLimitResponse:
    """The scope that was cleared or unblocked."""

    kind: str
    name: str


def clear_limits(caller: Caller, given: ClearLimitRequest) -> ClearLimitResponse:
    """Remove the limits that an operator set on a scope, and restore the configured ones, if any."""

    def clear(gate: Gate) -> ClearLimitResponse:
        seen = _limit(caller, gate)
        if seen is not None and not seen.empty:  # with no limit, NotFound moves on to the next scope
            check_match(caller, _etag(seen), "the limit")
        caller.app.limits.clear(gate, reason=given.reason, actor=caller.actor, seen=seen)
        return ClearLimitResponse(gate.kind.label, gate.name)

    return _at(caller, given.gate, clear)


@dataclass(frozen=True, slots=True, kw_only=True)
class UnblockRequest:
    """A request to unblock a scope."""

    gate: AnyGate
    reason: Reason


def unblock(caller: Caller, given: UnblockRequest) -> ClearLimitResponse:
    """Lift a block caused by responses such as 429, and close the scope's circuit breaker."""

    def let_go(gate: Gate) -> ClearLimitResponse:
        caller.app.limits.unblock(gate, reason=given.reason, actor=caller.actor)
        return ClearLimitResponse(gate.kind.label, gate.name)

    return _at(caller, given.gate, let_go)


ROUTES: Final = (
    serve("GET", "/pauses", list_pauses, Pausing.active_pauses),
    serve("POST", "/pauses", pause, Pausing.pause),
    serve("POST", "/pauses/resume", resume, Pausing.resume),
    serve("POST", "/pauses/in-doubt", count_in_doubt, Naming.resolve),
    serve("GET", "/limits", list_limits, Limits.list),
    serve("GET", "/limits/closed", list_closed_gates, Insight.describe_blocks),
    serve("POST", "/limits", set_limit, Limits.set, edits=True),
    serve("POST", "/limits/clear", clear_limits, Limits.clear, edits=True),
    serve("POST", "/limits/unblock", unblock, Limits.unblock),
)
