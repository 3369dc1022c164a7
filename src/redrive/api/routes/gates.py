"""Pauses and limits: what may start, how fast and how much at once."""

from __future__ import annotations

import enum
from collections.abc import Callable
from dataclasses import dataclass, fields
from typing import Annotated, Final, TypeVar

from redrive.api.authorization import AnyGate, Caller, OwnGate, Whose, seen
from redrive.api.requests import Kind, one_of, says
from redrive.api.responses import Listed
from redrive.api.route import Row
from redrive.api.routes.pagination import Nothing, Paged, Reason, WhyNot, check_match, page_of
from redrive.api.routes.work import Time
from redrive.domain.actor import Role
from redrive.domain.gates import Gate, GateKind, Limit, WhenFull
from redrive.domain.values import duration_us
from redrive.errors import InvalidInput, NotFound
from redrive.insight.why import Insight
from redrive.ledger.limits.gates import GateView
from redrive.ledger.limits.pauses import gate_of
from redrive.ledger.records import PauseView, iso

T = TypeVar("T")
_NUMBERS: Final = {kind.label: int(kind) for kind in GateKind}


class Age(enum.StrEnum):
    """What becomes of the ages of what waits under a pause."""

    RUN = "run"
    STOP = "stop"


@dataclass(frozen=True, slots=True)
class Pauses(Paged):
    """Whose pauses."""

    tenant: Whose = None


def list_pauses(caller: Caller, given: Pauses) -> Listed[PauseView]:
    """List the pauses in force."""
    found = seen(caller, given.tenant, list(caller.app.operations.pausing.board().pauses), gate_of)
    return page_of(found, given, lambda one: f"{iso(one.paused_at)} {one.kind} {one.name}")


@dataclass(frozen=True, slots=True, kw_only=True)
class NewPause:
    """Where nothing is to start, why, and for how long."""

    gate: OwnGate
    reason: Reason
    lasts: Annotated[Time, says("How long: 30m, 2h; until it is resumed, if it is not said")] = None
    age: Annotated[Age, says("Whether the age budgets of what waits run on, or stand still")] = Age.RUN
    replace: Annotated[bool, says("Take the place of the pause in force there")] = False


def pause(caller: Caller, given: NewPause) -> PauseView:
    """Let nothing start at a gate, in force everywhere when this answers. What runs already runs to its end."""
    return caller.app.operations.pausing.pause(
        _known(caller, given.gate),
        reason=given.reason,
        actor=caller.actor,
        for_us=None if given.lasts is None else duration_us(given.lasts, "lasts"),
        stop_age=given.age is Age.STOP,
        replace=given.replace,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class PauseEnd:
    """Where work may start again, and why."""

    gate: OwnGate
    reason: Reason


def resume(caller: Caller, given: PauseEnd) -> PauseView:
    """End the pause at a gate; another one over the same work stays. Ages that stood still are given back."""
    pausing = caller.app.operations.pausing
    return _at(caller, given.gate, lambda gate: pausing.resume(gate, reason=given.reason, actor=caller.actor))


@dataclass(frozen=True, slots=True, kw_only=True)
class Behind:
    """A gate, and what waits there."""

    gate: OwnGate
    paused: Annotated[bool, says("It is asked before a pause ends: 404 where none is in force")] = False


@dataclass(frozen=True, slots=True)
class InDoubt:
    """How many deliveries may have taken effect already; with ``more``, at least so many. Null: that is not known."""

    count: int | None
    more: bool


def count_in_doubt(caller: Caller, given: Behind) -> InDoubt:
    """Count what waits behind a gate and may have taken effect already: it goes out again once it may start."""
    pausing = caller.app.operations.pausing
    found = _at(caller, given.gate, lambda gate: pausing.in_doubt(gate, actor=caller.actor, paused=given.paused))
    return InDoubt(None, False) if found is None else InDoubt(found.count, found.more)


def _known(caller: Caller, gate: Gate) -> Gate:
    """The gate that is meant. Raises :class:`NotFound` for a name that nothing is known by: it would stop nothing."""
    meant = caller.app.operations.naming.meant(gate)
    if not meant.seen[0]:
        close = None if meant.near is None else f"did you mean {meant.near}?"
        raise NotFound(f"nothing is known of {gate}", param="gate.name", hint=close)
    return meant.gates[0]


def _at(caller: Caller, gate: Gate, act: Callable[[Gate], T]) -> T:
    """What ``act`` returns of the first gate that the name may mean and where it finds something."""
    missing: list[NotFound] = []
    for one in caller.app.operations.naming.meant(gate).gates:
        try:
            return act(one)
        except NotFound as exc:
            missing.append(exc)
    raise missing[0]


# --- limits ------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class LimitedGate(GateView):
    """One gate with something in force."""

    etag: str
    """Names this state of its limits, for whoever changes them next."""


def _etag(limit: Limit) -> str:
    return f'"{limit.digest}"'


def _tagged(view: GateView) -> LimitedGate:
    shown = {each.name: getattr(view, each.name) for each in fields(GateView)}
    return LimitedGate(**shown, etag=_etag(view.limit))


def list_limits(caller: Caller, given: Paged) -> Listed[LimitedGate]:
    """List the gates with something in force: limits, blocks, pauses, breakers that are not closed.

    Each has an etag of its limits, to be given back as If-Match.
    """
    found = map(_tagged, caller.app.limits.list())
    return page_of(found, given, lambda one: f"{_NUMBERS[one.kind]} {one.name}")


def _limit(caller: Caller, gate: Gate) -> Limit | None:
    """What a gate permits now, to be compared with If-Match; None where that is not given."""
    if caller.if_match is None:
        return None
    return next((one.limit for one in caller.app.limits.list() if one.gate == gate), Limit())


@dataclass(frozen=True, slots=True)
class ClosedGate:
    """A gate that answers have closed, and the sentence that says how, since when and until when."""

    kind: str
    name: str
    text: str


def list_closed_gates(caller: Caller, given: Nothing) -> Listed[ClosedGate]:
    """List the gates that answers have closed, by a block or a breaker, and say why."""
    found = caller.app.limits.list()
    texts = Insight(caller.app.ledger).closed(found, caller.now)
    return Listed([ClosedGate(view.kind, view.name, text) for view, text in zip(found, texts, strict=True) if text])


_FULL: Final = one_of({one.label: one for one in WhenFull})
Full = Annotated[WhenFull, Kind(_FULL.schema, _FULL.read), says("What becomes of an enqueue over max_waiting")]
_CHANGES: Final = ("rate", "burst", "concurrency", "weight", "max_waiting")


@dataclass(frozen=True, slots=True, kw_only=True)
class NewLimit:
    """What a gate permits. What is not mentioned stays."""

    gate: AnyGate
    rate: Annotated[str | None, says("Attempts in a time: 5/s, 100/min")] = None
    burst: Annotated[int | None, says("How many of them may start at once")] = None
    concurrency: Annotated[int | None, says("Attempts at once, fleet-wide")] = None
    weight: Annotated[int | None, says("A tenant's share among tenants")] = None
    max_waiting: Annotated[int | None, says("How much may wait before an enqueue is refused or flagged")] = None
    when_full: Full | None = None
    without: Annotated[tuple[str, ...], says("Limits to take away: rate, concurrency, max_waiting, ...")] = ()
    reason: WhyNot = None


def set_limit(caller: Caller, given: NewLimit) -> LimitedGate:
    """Permit just this much at a gate, in force everywhere when this answers. Waiting for a limit costs no attempt.

    With If-Match it is changed only if its limits still are as that etag says; else the answer is 412.
    """
    changes = {name: value for name in (*_CHANGES, "when_full") if (value := getattr(given, name)) is not None}
    for name in given.without:
        if name not in _CHANGES or name in changes:
            raise InvalidInput(f"without names limits: {', '.join(_CHANGES)}", param="without")
        changes[name] = 1 if name == "weight" else None
    gate = caller.app.operations.naming.meant(given.gate).gates[0]
    seen = _limit(caller, gate)
    if seen is not None:
        check_match(caller, _etag(seen), "the limit")
    return _tagged(caller.app.limits.set(gate, reason=given.reason, actor=caller.actor, seen=seen, **changes))


@dataclass(frozen=True, slots=True, kw_only=True)
class LimitEnd:
    """A gate whose limits are to go."""

    gate: AnyGate
    reason: WhyNot = None


@dataclass(frozen=True, slots=True)
class Cleared:
    """The gate that nothing is in force at any more."""

    kind: str
    name: str


def clear_limits(caller: Caller, given: LimitEnd) -> Cleared:
    """Take the limits of a gate away; with If-Match only if they still are as that says.

    What the application's configuration permits there holds again.
    """

    def clear(gate: Gate) -> Cleared:
        seen = _limit(caller, gate)
        if seen is not None and not seen.empty:  # else it is not found: the name may mean another gate, which has one
            check_match(caller, _etag(seen), "the limit")
        caller.app.limits.clear(gate, reason=given.reason, actor=caller.actor, seen=seen)
        return Cleared(gate.kind.label, gate.name)

    return _at(caller, given.gate, clear)


@dataclass(frozen=True, slots=True, kw_only=True)
class Unblocking:
    """A gate that is to be let go, and why."""

    gate: AnyGate
    reason: Reason


def unblock(caller: Caller, given: Unblocking) -> Cleared:
    """Let a gate go that answers such as 429 have blocked, and close its breaker if that is open."""

    def let_go(gate: Gate) -> Cleared:
        caller.app.limits.unblock(gate, reason=given.reason, actor=caller.actor)
        return Cleared(gate.kind.label, gate.name)

    return _at(caller, given.gate, let_go)


ROUTES: Final = (
    Row("GET", "/pauses", list_pauses, Role.VIEWER, by_events=True),
    Row("POST", "/pauses", pause, Role.OPERATOR),
    Row("POST", "/pauses/resume", resume, Role.OPERATOR),
    Row("POST", "/pauses/in-doubt", count_in_doubt, Role.VIEWER),
    Row("GET", "/limits", list_limits, Role.VIEWER),
    Row("GET", "/limits/closed", list_closed_gates, Role.VIEWER),
    Row("POST", "/limits", set_limit, Role.OPERATOR, edits=True),
    Row("POST", "/limits/clear", clear_limits, Role.OPERATOR, edits=True),
    Row("POST", "/limits/unblock", unblock, Role.OPERATOR),
)
