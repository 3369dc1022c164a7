"""The explanation of a delivery's state that the library, the CLI, the API and the console all show."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from redrive.domain.effect import AMBIGUITY_TEXT, Ambiguity, EffectVerdict
from redrive.domain.handlers import runs_user_code
from redrive.domain.outcome import Category
from redrive.domain.text import plural
from redrive.insight.reasons import StateReason, of_delivery
from redrive.ledger.limits.gate_names import ScopeFormatter
from redrive.ledger.queries import timeline
from redrive.ledger.queries.ambiguity import CONFIRMED, IMPORTED, effect_of
from redrive.ledger.records import AttemptView, DeadLetterView, DeliveryView, PauseView, Record, TimelineEntry
from redrive.ledger.statements import sql
from redrive.ledger.times import ago, utc
from redrive.ledger.tx import Tx

_FAILURE_TEXT: Final[Mapping[str, str]] = {
    Category.DNS: "failed DNS resolution",
    Category.CONNECT: "was unreachable",
    Category.TLS: "failed the TLS handshake",
    Category.PROXY: "was unreachable through the proxy",
    Category.TIMEOUT_UNSENT: "timed out before the request was sent",
    Category.TIMEOUT_SENT: "did not respond in time",
    Category.CONNECTION_LOST: "dropped the connection",
    Category.BAD_RESPONSE: "returned an invalid HTTP response",
    Category.HANDLER_ERROR: "raised an error",
    Category.HANDLER_TIMEOUT: "timed out",
    Category.RETRY_REQUESTED: "requested a retry",
    Category.WORKER_LOST: "lost its worker",
    Category.REJECTED: "rejected the delivery permanently",
    Category.CONFIRM_FAILED: "could not confirm the outcome",
}
_WAITS: Final = {
    "paused": "a pause is active",
    "blocked": "the receiver is rate limiting us",
    "breaker_open": "the circuit breaker is open",
    "breaker_half_open": "the circuit breaker is testing the destination",
    "rate": "a rate limit has been reached",
    "concurrency": "a concurrency limit has been reached",
    "no_worker": "no running worker has its handler",
    "expired": "it has expired and a worker has yet to dead-letter it",
    "held": "an operator put it on hold",
    "disabled": "its destination is disabled",
    "secrets_expired": "its destination's signing secrets have expired",
    "in_line": "it is queued for a worker",
    "solo": "it needs an isolated process",
    "put_off": "it was deferred without using an attempt",
    "turn": "it is queued",
}
_OF_OTHERS: Final = ("in_line", "solo", "rate", "concurrency", "overload")
"""Reasons that reveal other tenants' activity."""
_SHARED: Final = ("blocked", "breaker_open", "breaker_half_open")
"""Reasons whose text describes responses and attempt counts, possibly of other tenants."""


@dataclass(frozen=True, slots=True)
class Explanation(Record):
    """A delivery's state in words. The wording may change between releases, so branch only on ``code``."""

    code: str
    """The main reason, such as ``retry``, ``paused``, ``running``, ``dead`` or ``delivered``."""
    since_at: int | None
    """Time since which the main reason has applied, if known."""
    summary: str
    """A short headline."""
    state: str
    """The state, the attempts used and the last result."""
    next_step: str
    """The next event, or the action that an operator needs to take."""
    effect: str
    """Whether the delivery may have taken effect, and who confirmed it if it did."""
    command: str | None = None
    """The CLI command for the next step, if there is one."""

    def __str__(self) -> str:
        command = f": {self.command}" if self.command else ""
        return f"{self.state} | {self.next_step}{command}" + (f"; {self.effect}" if self.code == "dead" else "")


@dataclass(frozen=True, slots=True)
class ExplanationInput:
    """The data needed to explain one delivery."""

    view: DeliveryView
    attempts: Sequence[AttemptView]
    entries: Sequence[TimelineEntry]
    names: Mapping[str, str]
    """Destination IDs to names."""
    now: int
    served: bool | None = None
    """Whether a running worker has the handler, if known. Superseded by ``reasons``."""
    paused: Sequence[PauseView] = ()
    """The pauses that apply to the delivery. Superseded by ``reasons``."""
    reasons: Sequence[StateReason] = ()
    """The reasons that an unfinished delivery is in its state, most important first."""

    @property
    def last(self) -> AttemptView | None:
        """The last completed attempt since the enqueue or the latest replay."""
        return next((one for one in reversed(self.attempts) if one.generation == self.view.generation), None)

    def latest(self, *kinds: str) -> TimelineEntry | None:
        """Return the newest timeline entry of one of these kinds."""
        return next((one for one in reversed(self.entries) if one.kind in kinds), None)

    @property
    def target(self) -> str:
        """The destination's name, or the handler's if there is no destination."""
        view = self.view
        return self.names.get(view.destination, view.destination) or f"handler {view.handler}"


def load(tx: Tx, now: int, seq: int, *, sees_all: bool = True) -> ExplanationInput:
    """Read the data needed to explain a delivery.

    Unless ``is_unrestricted``, omit reasons that reveal other tenants' work.
    """
    view, reasons = of_delivery(tx, now, seq, ScopeFormatter(tx))
    if not sees_all:
        reasons = [one for one in reasons if one.code not in _OF_OTHERS]
        reasons = [replace(one, text="") if one.code in _SHARED else one for one in reasons]
    found = [] if runs_user_code(view.handler) else tx.rows(sql("why_destination"), (view.destination,))
    names = {view.destination: found[0][1]} if found else {}
    entries = timeline.timeline(tx, seq, counted=sees_all)
    return ExplanationInput(view, timeline.attempts(tx, seq), entries, names, now, reasons=reasons)


def describe(known: ExplanationInput) -> Explanation:
    """Explain a delivery's state."""
    by_state = {"waiting": _waiting, "leased": _leased, "dead": _dead, "cancelled": _cancelled}
    return by_state.get(known.view.disposition, _delivered)(known)


def said(category: str | None, status: int | None = None) -> str:
    """Describe a failure as a predicate: ``returned 503``, ``did not respond in time``."""
    if status is not None:
        return f"returned {status}"
    return _FAILURE_TEXT.get(category or "", f"failed with {category}")


def reason(attempt: AttemptView) -> str:
    """Format an attempt's result: ``http_503``, or ``handler_error (KeyError)`` if there is no HTTP status."""
    if attempt.status is not None:
        return f"http_{attempt.status}"
    return timeline.result_text(attempt.category, None, attempt.error, attempt.location)


def last_result(view: DeliveryView | DeadLetterView) -> str:
    """Format the last attempt's result for a list, as the timeline does. Return ``-`` if there is none."""
    category = view.last_category if isinstance(view, DeliveryView) else view.category
    return timeline.result_text(category or "-", view.last_status, view.last_error, view.last_location)


def request_count(view: DeliveryView) -> str:
    """Return a suffix such as `` (7 requests, 6 throttled)``, or an empty string if every request used an attempt."""
    if not view.throttled:
        return ""
    if runs_user_code(view.handler):
        return f" ({plural(view.attempt + view.throttled, 'run')}, {view.throttled:,} snoozed or postponed)"
    return f" ({plural(view.attempt + view.throttled, 'request')}, {view.throttled:,} throttled)"


def _at(us: int, now: int) -> str:
    return f"at {utc(us)} ({ago(us, now)})"


def _last(known: ExplanationInput) -> str:
    """Return ``, last http_503 from orders at ...``, or an empty string if no attempt has finished."""
    last = known.last
    if last is None:
        return ""
    source = f"from {known.target} {_at(last.ended_at, known.now)}"
    return f"{request_count(known.view)}, last {reason(last)} {source}{timeline.quoted_text(last)}"


def _attempts_used(view: DeliveryView) -> str:
    run = f" in generation {view.generation}" if view.generation else ""
    return f"{view.attempt} of {plural(view.max_attempts, 'attempt')}{run}"


def _effect(known: ExplanationInput) -> str:
    """Describe whether a delivery may have taken effect, and what to check before repeating it."""
    webhook = not runs_user_code(known.view.handler)
    if known.view.effect == EffectVerdict.APPLIED:
        return f"{_confirmation(known, webhook)}: do not {'send' if webhook else 'run'} it again"
    if known.latest(IMPORTED):
        return "the queue's consumer may have processed it: check that first"
    unsure = effect_of(known.attempts, known.entries).open
    if unsure:
        numbers = ", ".join(f"{generation}.{number}" if generation else str(number) for generation, number in unsure)
        which = f"attempt{'' if len(unsure) == 1 else 's'} {numbers} may have taken effect"
        if known.view.ambiguity == Ambiguity.IDEMPOTENT:
            return f"safe to run again: {AMBIGUITY_TEXT[Ambiguity.IDEMPOTENT]}"
        why = "" if known.view.ambiguity is None else f" ({AMBIGUITY_TEXT[known.view.ambiguity]})"
        if webhook:
            return f"{which}: check with the receiver, or rely on its deduplication by webhook-id{why}"
        return f"{which}: check what handler {known.view.handler} did, or rely on its deduplication by delivery ID{why}"
    if known.view.disposition == "leased":
        return "the running attempt may take effect"
    if webhook or not known.attempts:
        return "no attempt can have taken effect"
    return f"no attempt can have taken effect, according to handler {known.view.handler}"


def _confirmation(known: ExplanationInput, webhook: bool) -> str:
    """Name who confirmed that a delivery took effect: an operator, the receiver or the handler."""
    entry = known.latest("evidence_delivered", "evidence_no_op") or known.latest(CONFIRMED)
    if entry is not None and entry.kind == CONFIRMED:
        return f"operator {entry.facts['actor']} confirmed {_at(entry.at, known.now)} that it took effect"
    source = "the receiver confirmed it" if webhook else f"handler {known.view.handler} reported success"
    return source if entry is None else f"{source} late, {_at(entry.at, known.now)}"


def _waiting(known: ExplanationInput) -> Explanation:
    view, last = known.view, known.last
    main = known.reasons[0] if known.reasons else StateReason("turn", "")
    label = "held" if view.hold else "paused" if any(one.code == "paused" for one in known.reasons) else "waiting"
    progress = "postponed without using an attempt" if last else "not attempted yet"
    state = f"{label}: {f'{_attempts_used(view)} failed' if view.attempt else progress}{_last(known)}"
    if view.available_at <= known.now and main.code not in ("in_line", "solo"):  # those reasons include the time
        state += f", due since {utc(view.available_at)} ({ago(view.available_at, known.now)})"
    steps = [one.text for one in known.reasons if one.text] or ["it will be sent automatically"]
    summary = f"Waiting because {_WAITS.get(main.code, main.code.replace('_', ' '))}"
    if main.code in ("retry", "not_due"):
        following, due = f"Attempt {view.attempt + 1} of {view.max_attempts}", utc(view.available_at)
        summary = f"{following} is scheduled for {due}"
        if last is not None:
            summary = f"{following} starts at {due}, because {known.target} {said(last.category, last.status)}"
        steps.append(
            f"it becomes a dead letter if it runs out of attempts or is not delivered by {utc(view.deadline_at)}"
        )
    command = None
    if view.hold == "operator":
        steps.append("release the hold to send it")
        command = f"redrive delivery release {view.id}"
    return Explanation(main.code, main.since_at, summary, state, "; ".join(steps), _effect(known), command)


def _leased(known: ExplanationInput) -> Explanation:
    view, since = known.view, known.view.started_at or known.now
    main = known.reasons[0] if known.reasons else StateReason("running", "the worker will record the outcome")
    summary = f"Attempt {view.attempt} of {view.max_attempts} has been running since {utc(since)}"
    return Explanation(main.code, since, summary, f"running: {_attempts_used(view)}", main.text, _effect(known))


def _dead(known: ExplanationInput) -> Explanation:
    view, last, letter = known.view, known.last, known.latest("dead_letter")
    facts, since = (letter.facts, letter.at) if letter else ({}, known.now)
    cause = facts.get("cause", "dead")
    state = f"dead: {cause} after {_attempts_used(view)}{_last(known)}"
    if cause == IMPORTED and (imported := known.latest(IMPORTED)):
        state = f"dead: {imported.text}"
    elif cause == "age_exhausted":
        state += f"; it reached max_age {_at(view.deadline_at, known.now)}"
    elif last is None and facts.get("category"):
        state += f", {facts['category']}"
    if facts.get("destination_disabled"):
        state += f"; a 410 Gone response disabled destination {known.target}"
    if view.effect == EffectVerdict.APPLIED:
        why = f"although {known.target} processed it" if view.destination else "although it took effect"
    elif last is not None and last.error and view.ambiguity != Ambiguity.NO_RESPONSE:
        why = f"because handler {view.handler} raised {last.error}"
    elif view.ambiguous and view.ambiguity != Ambiguity.ERROR_RESPONSE:
        why = f"but {known.target} may have processed it" if view.destination else "but it may have taken effect"
    else:
        why = f"because {known.target} {said(last.category, last.status)}" if last else "because it reached its max age"
    step, command = _dead_step(known, discarded=facts.get("state") == "discarded")
    return Explanation("dead", since, f"Dead-lettered at {utc(since)}, {why}", state, step, _effect(known), command)


def _dead_step(known: ExplanationInput, *, discarded: bool) -> tuple[str, str | None]:
    """Return a dead letter's next step and the command for it."""
    view, latest = known.view, known.entries[-1]
    if discarded and (closed := known.latest(CONFIRMED, "discarded", "corrected")):
        return f"it cannot be replayed: {closed.text}", None
    if view.effect == EffectVerdict.APPLIED:
        return "close the dead letter", f"redrive dead discard {view.id} --resolved applied"
    if latest.kind == "withdrawn":  # The replay that withdrew it may still be resumed.
        return f"not attempted again ({latest.facts['reason']}); check the replay", f"redrive why {view.id}"
    settled = " --doubts-settled" if known.latest(IMPORTED) else ""
    first = "check the outcome" if settled else "fix the cause"
    return f"no automatic retries remain; {first}, then replay it", f"redrive replay {view.id}{settled}"


def _delivered(known: ExplanationInput) -> Explanation:
    view = known.view
    last = next((one for one in reversed(known.attempts) if one.outcome in ("delivered", "no_op")), None)
    since = known.entries[-1].at if last is None else last.ended_at
    word, title = "delivered", "Delivered"
    if view.disposition == "no_op":
        word, title = "no_op: there was nothing to do", "Finished with nothing to do"
    source = f"{reason(last)} from" if last is not None and last.status is not None else "by"
    attempt = f"attempt {view.attempt} of {view.max_attempts}"
    state = f"{word} at {attempt}, {source} {known.target} {_at(since, known.now)}"
    summary = f"{title} at {utc(since)}, on {attempt}"
    return Explanation(view.disposition, since, summary, state, "no action needed", _effect(known))


def _cancelled(known: ExplanationInput) -> Explanation:
    state, since = "cancelled", None
    if end := known.latest("cancelled", "cancel_requested"):
        actor, why, since = end.facts.get("actor"), end.facts.get("reason"), end.at
        state += (f" by {actor}" if actor else "") + f" {_at(since, known.now)}" + (f": {why}" if why else "")
    state += f", after {_attempts_used(known.view)}"
    return Explanation(
        "cancelled", since, "Cancelled", state, "a cancelled delivery cannot be replayed", _effect(known)
    )
