"""One-line explanations of the state of a delivery or the ledger, in the form ``cause | next step``."""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from rich.text import Text

from redrive.cli.gates import gate_options
from redrive.cli.output import ago, counted, plural, safe, utc
from redrive.domain.handlers import runs_user_code
from redrive.domain.outcome import OutcomeKind
from redrive.insight import capacity
from redrive.ledger.limits.gates import GateView
from redrive.ledger.queries.ambiguity import effect_of
from redrive.ledger.records import (
    AttemptView,
    Count,
    DeadLetterView,
    DeliveryView,
    PauseView,
    StatusView,
    TimelineEntry,
    span,
)

_STYLES: Final = {
    "dead_letter": "bold red",
    "held": "yellow",
    "paused": "yellow",
    "retry": "cyan",
    OutcomeKind.DELIVERED.value: "green",
    OutcomeKind.NO_OP.value: "green",
    OutcomeKind.RETRYABLE.value: "yellow",
    OutcomeKind.UNKNOWN.value: "yellow",
    OutcomeKind.PERMANENT.value: "red",
}


@dataclass(frozen=True, slots=True)
class Known:
    """The data needed to explain one delivery."""

    view: DeliveryView
    attempts: Sequence[AttemptView]
    entries: Sequence[TimelineEntry]
    names: Mapping[str, str]
    """Destination IDs to names."""
    now: int
    served: bool | None = None
    """Whether a running worker has the delivery's handler, or None if this was not checked."""
    paused: Sequence[PauseView] = ()
    """The pauses that apply to the delivery."""

    @property
    def target(self) -> str:
        """The destination's name, or the handler's if there is no destination."""
        view = self.view
        return self.names.get(view.destination, view.destination) or f"handler {view.handler}"


def explain(known: Known) -> str:
    """Explain a delivery's state as ``cause | next step``."""
    why, then = _WHY[known.view.disposition](known)
    return f"{why} | {then}"


def reason(attempt: AttemptView) -> str:
    """Format an attempt's result: ``http_503``, or ``handler_error (KeyError)`` if there is no HTTP status."""
    if attempt.status is not None:
        return f"http_{attempt.status}"
    return attempt.category + (f" ({attempt.error})" if attempt.error is not None else "")


def last(view: DeliveryView | DeadLetterView) -> str:
    """Format the last attempt's result for a list: ``handler_error (KeyError)``."""
    category = view.last_category if isinstance(view, DeliveryView) else view.category
    return (category or "-") + (f" ({view.last_error})" if view.last_error is not None else "")


def _at(us: int, now: int) -> str:
    return f"at {utc(us)} ({ago(us, now)})"


def pause_text(pause: PauseView, names: Mapping[str, str], now: int) -> str:
    """Format a pause: ``destination orders is paused by ada since ... until ...: reason``."""
    what = "everything" if pause.kind == "all" else f"{pause.kind} {names.get(pause.name, pause.name)}"
    until = "resumed" if pause.until_at is None else f"{utc(pause.until_at)} ({ago(pause.until_at, now)})"
    since = f"{utc(pause.paused_at)} ({ago(pause.paused_at, now)})"
    age = "; expiry is suspended" if pause.age == "stop" else ""
    return f"{what} is paused by {pause.actor} since {since} until {until}: {pause.reason}{age}"


def _last(known: Known) -> str:
    """Return ``, last http_503 from orders at ...``, or an empty string if no attempt has finished."""
    mine = [attempt for attempt in known.attempts if attempt.generation == known.view.generation]
    if not mine:
        return ""
    last = mine[-1]
    return f", last {reason(last)} from {known.target} {_at(last.ended_at, known.now)}"


def _attempts_used(view: DeliveryView) -> str:
    run = f" in generation {view.generation}" if view.generation else ""
    return f"{view.attempt} of {plural(view.max_attempts, 'attempt')}{run}"


def _dead(known: Known) -> tuple[str, str]:
    view = known.view
    letters = [entry for entry in known.entries if entry.kind == "dead_letter"]
    facts = letters[-1].facts if letters else {}
    cause = facts.get("cause", "dead")
    why = f"dead: {cause} after {_attempts_used(view)}{_last(known)}"
    if cause == "imported":
        why = "dead: " + next(entry.text for entry in known.entries if entry.kind == "imported")
    elif cause == "age_exhausted":
        why += f"; it reached max_age {_at(view.deadline_at, known.now)}"
    elif not _last(known) and facts.get("category"):
        why += f", {facts['category']}"
    if facts.get("destination_disabled"):
        why += f"; a 410 Gone response disabled destination {known.target}"
    closed = [entry for entry in known.entries if entry.kind in ("confirmed", "discarded", "corrected")]
    if closed and facts.get("state") == "discarded":
        return why, f"it cannot be replayed: {closed[-1].text}"
    if view.effect == "applied":
        return why, f"{_effect(known)}; close it: redrive dead discard {view.id} --resolved applied"
    again = f"no automatic retries remain; fix the cause, then run: redrive replay {view.id}"
    latest = known.entries[-1]
    if latest.kind == "withdrawn":  # The replay that withdrew it may still be resumed.
        again = f"not attempted again ({latest.facts['reason']}); for details: redrive why {view.id}"
    return why, f"{again}; {_effect(known)}"


def _effect(known: Known) -> str:
    """Describe whether a dead-lettered delivery may have taken effect, and what to check before repeating it."""
    webhook = not runs_user_code(known.view.handler)
    confirmed = [entry.at for entry in known.entries if entry.kind in ("evidence_delivered", "evidence_no_op")]
    if confirmed:
        late = _at(confirmed[-1], known.now)
        if webhook:
            return f"the receiver confirmed it late, {late}: do not send it again"
        return f"handler {known.view.handler} reported success late, {late}: do not run it again"
    if any(entry.kind == "imported" for entry in known.entries):
        return "the queue's consumer may have processed it: check that first, then pass --doubts-settled"
    unsure = effect_of(known.attempts, known.entries).open
    if unsure:
        numbers = ", ".join(f"{generation}.{number}" if generation else str(number) for generation, number in unsure)
        which = f"attempt{'' if len(unsure) == 1 else 's'} {numbers} may have taken effect"
        if webhook:
            return f"{which}: check with the receiver, or rely on its deduplication by webhook-id"
        return f"{which}: check what handler {known.view.handler} did, or rely on its deduplication by delivery ID"
    if webhook or not known.attempts:
        return "no attempt can have taken effect"
    return f"no attempt can have taken effect, according to handler {known.view.handler}"


def _waiting(known: Known) -> tuple[str, str]:
    view = known.view
    ends = f"it will be dead-lettered if still waiting at {utc(view.deadline_at)}"
    if view.hold == "destination_disabled":
        why = f"held: destination {known.target} is disabled, after {_attempts_used(view)}{_last(known)}"
        return why, f"to send it, enable the destination (redrive destination enable {known.target}); {ends}"
    if view.hold is not None:
        held = [e for e in known.entries if e.kind == "held" and e.facts.get("hold") == view.hold]
        why = f"held by {view.hold}"
        if held:
            facts, at = held[-1].facts, held[-1].at
            why = f"held by {facts.get('actor')} since {utc(at)} ({ago(at, known.now)}): {facts.get('reason')}"
        why += f", after {_attempts_used(view)}{_last(known)}"
        return why, f"to run it, remove the hold (redrive delivery release {view.id}); {ends}"
    if known.paused:
        text = "; ".join(pause_text(pause, known.names, known.now) for pause in known.paused)
        still = any(pause.age == "stop" for pause in known.paused)
        stays = "it does not expire while paused" if still else ends
        return (
            f"paused: {text}, after {_attempts_used(view)}{_last(known)}",
            f"it runs once every pause has ended; {stays}",
        )
    following = view.attempt + 1
    if view.attempt == 0:
        why = (
            f"waiting: postponed without using an attempt{_last(known)}"
            if _last(known)
            else "waiting: not attempted yet"
        )
        if view.deferrals:
            why += f", deferred {plural(view.deferrals, 'time')} ({view.last_category})"
    else:
        why = f"waiting: {_attempts_used(view)} failed{_last(known)}"
    if view.available_at > known.now:
        then = f"attempt {following} of {view.max_attempts} is due {_at(view.available_at, known.now)}"
    else:
        since = f"{utc(view.available_at)} ({ago(view.available_at, known.now)})"
        then = f"attempt {following} of {view.max_attempts} has been due since {since}"
        if known.served is False:
            then += f", and no running worker executes handler {view.handler!r}: start one with redrive up"
        else:
            then += f"; for the cause: redrive why {view.id}"
    if view.cancel_requested:
        then += "; its cancellation was requested"
    return why, then


def _leased(known: Known) -> tuple[str, str]:
    view = known.view
    since = f" since {utc(view.started_at)} ({ago(view.started_at, known.now)})" if view.started_at is not None else ""
    why = f"running: {_attempts_used(view)}, in progress{since} on {view.worker or 'a worker'}"
    if view.lease_expires_at is None:
        return why, "the worker will record the outcome"
    if view.lease_expires_at <= known.now:
        lost = f"its lease expired {_at(view.lease_expires_at, known.now)}"
        return why, f"{lost}: a running worker will record the outcome as unknown (worker_lost)"
    then = f"the worker will record the outcome; if it crashes, the lease expires at {utc(view.lease_expires_at)}"
    if view.cancel_requested:
        then += "; the delivery will be cancelled unless this attempt succeeds"
    return why, then


def _delivered(known: Known) -> tuple[str, str]:
    view = known.view
    mine = [a for a in known.attempts if a.outcome in ("delivered", "no_op")]
    if not mine:
        return f"{view.disposition}: after {_attempts_used(view)}", "no action needed"
    last = mine[-1]
    word = "delivered" if view.disposition == "delivered" else "no_op: there was nothing to do"
    shown = f"{word} at attempt {last.number} of {view.max_attempts}"
    shown += f", {reason(last)} from {known.target}" if last.status is not None else f", by {known.target}"
    return f"{shown} {_at(last.ended_at, known.now)}", "no action needed"


def _cancelled(known: Known) -> tuple[str, str]:
    ends = [entry for entry in known.entries if entry.kind in ("cancelled", "cancel_requested")]
    who = ""
    if ends:
        actor, why = ends[-1].facts.get("actor"), ends[-1].facts.get("reason")
        who = f" by {actor}" if actor else ""
        who += f" {_at(ends[-1].at, known.now)}"
        who += f": {why}" if why else ""
    return f"cancelled{who}, after {_attempts_used(known.view)}", "a cancelled delivery cannot be replayed"


_WHY = {
    "waiting": _waiting,
    "leased": _leased,
    "delivered": _delivered,
    "no_op": _delivered,
    "dead": _dead,
    "cancelled": _cancelled,
}


def explain_status(view: StatusView, names: Mapping[str, str] | None = None, closed: Sequence[str] = ()) -> str:
    """Summarize the ledger's most serious problem as ``cause | next step``.

    ``names`` maps destination IDs to names. ``closed`` has one description per blocked scope in ``view.closed``.
    """
    names = names or {}
    due, dead = view.due, view.dead_letters_open
    oldest = f", the oldest for {span(_whole_seconds(view.oldest_due_us))}" if view.oldest_due_us else ""
    letters = f"{dead} open dead {'letter' if dead.count == 1 and not dead.more else 'letters'}"
    open_letters = f"; {letters}" if dead.count else ""
    dead_next = "see why: redrive dead count" if dead.count else "nothing to do"
    everything = [pause for pause in view.pauses if pause.kind == "all"]
    paused, pauses, undo, start = "", "", "", "start one: redrive up"
    for pause in [*everything, *view.pauses][:1]:
        more = f", and {plural(len(view.pauses) - 1, 'more pause')}" if len(view.pauses) > 1 else ""
        paused = f"{pause_text(pause, names, view.now_at)}{more}"
        undo = f"redrive resume {gate_options(pause.kind, pause.name, names)} --reason over"
        pauses, start = f"; {paused}", f"{start}, and end the pause: {undo}"
    if view.expired_leases and not view.workers:
        lost = plural(view.expired_leases, "attempt")
        return f"stopped: {lost} lost their worker, and none is running{pauses}{open_letters} | {start}"
    if due.count and not view.workers:
        return f"stopped: {due} due{oldest}, and no worker is running{pauses}{open_letters} | {start}"
    missing = [
        f"{item.handler} (envelope {item.envelope_version}), for which {_wait(item.waiting)}" for item in view.unclaimed
    ]
    if missing and view.workers:
        known = ", ".join(missing)
        return f"partly stopped: no running worker executes {known}{open_letters} | start one that does"
    if paused:
        worst = "stopped" if everything else "partly stopped"
        return f"{worst}: {paused}{open_letters} | end it with: {undo}"
    if view.stuck_handlers:
        stuck = ", ".join(f"{name} ({plural(count, 'attempt')})" for name, count in view.stuck_handlers.items())
        return f"partly stopped: stuck past the timeout: {stuck}{open_letters} | restart the worker if this persists"
    for load in view.overloads[:1]:
        return f"{capacity.overload(load)}{open_letters} | {capacity.helps(load)}"
    if view.held.count:
        singly = view.held_singly
        others = Count(view.held.count - singly.count, view.held.more or singly.more)
        parts = []
        if others.count:
            parts.append(f"{others} waiting for a disabled destination")
        if singly.count:
            parts.append(f"{singly} {'is' if singly == Count(1) else 'are'} held by an operator")
        asked = "redrive destination list" if others.count else "redrive delivery list --held"
        return f"partly held: {', '.join(parts)}{open_letters} | {asked}"
    if due.count and closed:
        more = f", and {view.closed_total - 1:,} more blocked" if view.closed_total > 1 else ""
        worst = "stopped" if view.closed[0].kind == "all" else "partly stopped"
        return f"{worst}: {closed[0]}{more}{open_letters} | {_diagnostic_command(view.closed[0], names)}"
    if due.count:
        return f"working: {due} due{oldest}, {plural(len(view.workers), 'worker')}{open_letters} | {dead_next}"
    live = view.dispositions["waiting"].count + view.dispositions["leased"].count
    if live:
        waits = f"{view.dispositions['waiting']} scheduled for later, {view.dispositions['leased']} running"
        rest = dead_next if view.workers else "no worker is running; start one: redrive up"
        return f"on time: {waits}{open_letters} | {rest}"
    if dead.count:
        return f"idle: no pending deliveries; {letters} | {dead_next}"
    if not view.accepted.count:
        return "empty: no deliveries yet | add one with redrive publish or redrive enqueue"
    return "idle: all deliveries have finished | nothing to do"


def _diagnostic_command(view: GateView, names: Mapping[str, str]) -> str:
    """Return the command that shows why a limit scope is blocked."""
    if view.kind == "credential":
        return "redrive limit list"
    if view.kind != "destination":
        return "redrive why" if view.kind == "all" else f"redrive why --{view.kind} {shlex.quote(view.name)}"
    name = names.get(view.name, view.name)
    alike = sum(other == name for other in names.values()) > 1  # Several tenants use this name.
    return f"redrive why --destination {shlex.quote(view.name if alike else name)}"


def _wait(count: Count) -> str:
    return f"{counted(count, 'delivery')} {'is' if count == Count(1) else 'are'} waiting"


def _whole_seconds(us: int | None) -> int:
    """Round a duration of ten seconds or more down to whole seconds, for display."""
    value = us or 0
    return value if value < 10_000_000 else value - value % 1_000_000


def entry_line(entry: TimelineEntry, now: int) -> tuple[str, str, Text]:
    """Format a timeline entry as (timestamp, relative time, description)."""
    kind = entry.kind if entry.kind != "attempt" else str(entry.facts.get("outcome", ""))
    policy = f", policy {entry.facts['policy_version']}" if "policy_version" in entry.facts else ""
    return utc(entry.at, digits=3), ago(entry.at, now), Text(safe(entry.text) + policy, style=_STYLES.get(kind, ""))
