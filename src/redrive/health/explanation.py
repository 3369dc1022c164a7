"""The explanation of a delivery's state that the library, the CLI, the API and the console all show."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from redrive.domain.delivery import EXPIRED_UNSTARTED
from redrive.domain.effect import AMBIGUITY_TEXT, Ambiguity, EffectVerdict
from redrive.domain.handlers import WITHHELD, is_http_job, runs_user_code
from redrive.domain.outcome import FAILURE_TEXT, UNSTARTED, Category
from redrive.domain.recovery import RecoveryOption
from redrive.domain.services import STILL_RUNNING, is_wrong_success
from redrive.domain.text import plural
from redrive.health.reasons import StateReason, explain_delivery, explain_stopped_sequence
from redrive.ledger.lifecycle.eligibility import find_held
from redrive.ledger.limits.scope_names import ScopeFormatter
from redrive.ledger.queries import timeline
from redrive.ledger.queries.ambiguity import CONFIRMED, IMPORTED, effect_of, find_recovery_options
from redrive.ledger.records import AttemptView, DeadLetterView, DeliveryView, Record, TimelineEntry
from redrive.ledger.statements import sql
from redrive.ledger.tables.foreign_letters import TASK_SUCCEEDED
from redrive.ledger.tables.foreign_tasks import AUTOMATIC
from redrive.ledger.tables.pools import expiry_time
from redrive.ledger.times import format_ago, format_utc
from redrive.ledger.tx import Tx, int_array

_WAIT_REASON_TEXT: Final = {
    "paused": "a pause is active",
    "blocked": "the receiver is rate limiting us",
    "breaker_open": "the circuit breaker is open",
    "breaker_half_open": "the circuit breaker is testing the destination",
    "rate": "a rate limit has been reached",
    "concurrency": "a concurrency limit has been reached",
    "no_worker": "no running worker has its handler",
    "expired": "it has expired and a worker has yet to dead-letter it",
    "held": "an operator put it on hold",
    "lock": "another job has its lock",
    "sequence": "another delivery is ahead of it in its sequence",
    "disabled": "its destination is disabled",
    "secrets_expired": "its destination's signing secrets have expired",
    "in_line": "it is queued for a worker",
    "solo": "it needs an isolated process",
    "put_off": "it was deferred without using an attempt",
    "turn": "it is queued",
}
_CROSS_TENANT_CODES: Final = ("in_line", "solo", "rate", "concurrency", "overload", "hanging", "not_starting")
"""Reasons that reveal other tenants' activity."""
_SHARED_STATE_CODES: Final = ("blocked", "breaker_open", "breaker_half_open")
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
    reasons: Sequence[StateReason] = ()
    """The reasons that an unfinished delivery is in its state, most important first."""
    recovery_option: RecoveryOption = RecoveryOption.NONE
    """The option with which ``recover`` includes a dead letter."""
    omits_error: bool = False
    """Whether to leave out the last attempt's error, because the caller states it separately."""
    was_held: bool = False
    has_checkpoint: bool = False
    expires_at: int | None = None

    @property
    def last(self) -> AttemptView | None:
        """The last completed attempt since the enqueue or the latest replay."""
        return next(
            (attempt for attempt in reversed(self.attempts) if attempt.generation == self.view.generation), None
        )

    def latest(self, *kinds: str) -> TimelineEntry | None:
        """Return the newest timeline entry of one of these kinds."""
        return next((entry for entry in reversed(self.entries) if entry.kind in kinds), None)

    @property
    def target(self) -> str:
        """The destination's name, or the handler's if there is no destination."""
        view = self.view
        return self.names.get(view.destination, view.destination) or f"handler {view.handler}"


def load(tx: Tx, now: int, seq: int, *, sees_all: bool = True, sees_all_types: bool = True) -> ExplanationInput:
    """Read the data needed to explain a delivery.

    Unless ``sees_all``, omit reasons that reveal other tenants' work. Unless ``sees_all_types``, do not name the
    delivery that blocks a sequence, which may have another event type.
    """
    view, reasons = explain_delivery(tx, now, seq, ScopeFormatter(tx), is_confined=not sees_all)
    if view.disposition == "dead":
        reasons = explain_stopped_sequence(tx, seq)
    if not sees_all:
        reasons = [cause for cause in reasons if cause.code not in _CROSS_TENANT_CODES]
        reasons = [replace(cause, text="") if cause.code in _SHARED_STATE_CODES else cause for cause in reasons]
    if not sees_all_types:
        reasons = [replace(cause, text="") if cause.code == "sequence" else cause for cause in reasons]
    destination_rows = [] if runs_user_code(view.handler) else tx.rows(sql("why_destination"), (view.destination,))
    names = {view.destination: destination_rows[0][1]} if destination_rows else {}
    entries = timeline.timeline(tx, seq, sees_all=sees_all)
    details = ExplanationInput(view, timeline.load_attempts(tx, seq), entries, names, now, reasons=reasons)
    if view.disposition == "waiting" and runs_user_code(view.handler):
        return replace(details, expires_at=expiry_time(tx, seq))
    if view.disposition != "dead":
        return details
    return replace(
        details,
        recovery_option=find_recovery_options(tx, [seq])[seq],
        was_held=bool(find_held(tx, [seq])),
        has_checkpoint=bool(tx.rows(sql("checkpoint_count"), (int_array(tx, [seq]),))[0][0]),
    )


def describe(known: ExplanationInput) -> Explanation:
    """Explain a delivery's state."""
    by_state = {
        "waiting": _explain_waiting,
        "leased": _explain_leased,
        "dead": _explain_dead,
        "cancelled": _explain_cancelled,
    }
    return by_state.get(known.view.disposition, _explain_delivered)(known)


def describe_failure(category: str | None, status: int | None = None, handler: str = "") -> str:
    """Describe a failure as a predicate: ``returned 503``, ``did not respond in time``."""
    if (category, status) == (Category.RETRY_REQUESTED, STILL_RUNNING):
        return "was still running an earlier attempt"
    if is_wrong_success(category, status):
        if is_http_job(handler):
            return f"returned an unexpected {status} (check the service's URL)"
        return f"returned an unexpected {status}"
    if status is not None:
        return f"returned {status}"
    if category == Category.OWN_FAULT:
        return "hit a fault in a worker, such as a missing secret or key (own_fault: see the worker's log)"
    return FAILURE_TEXT.get(category or "", f"failed with {category}")


def format_attempt_result(attempt: AttemptView) -> str:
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
    reason = "throttled or not started" if view.last_category in UNSTARTED else "throttled"
    return f" ({plural(view.attempt + view.throttled, 'request')}, {view.throttled:,} {reason})"


def _format_time(us: int, now: int) -> str:
    return f"at {format_utc(us)} ({format_ago(us, now)})"


def _last_attempt_text(details: ExplanationInput) -> str:
    """Return ``, last http_503 from orders at ...``, or an empty string if no attempt has finished."""
    last_attempt = details.last
    if last_attempt is None:
        return ""
    if details.omits_error:
        return request_count(details.view)
    if last_attempt.category == Category.SHUTDOWN:
        if "snoozed" in last_attempt.flags:
            return f"{request_count(details.view)}, the last stopped at a checkpoint when its worker shut down"
        cause = describe_failure(last_attempt.category)
        reason = last_attempt.message or "it outlasted the drain time (--drain)"
        return f"{request_count(details.view)}, the last {cause}, because {reason}"
    source = f"from {details.target} {_format_time(last_attempt.ended_at, details.now)}"
    if is_wrong_success(last_attempt.category, last_attempt.status):
        source += f", which {describe_failure(last_attempt.category, last_attempt.status, details.view.handler)}"
    return (
        f"{request_count(details.view)}, last {format_attempt_result(last_attempt)} "
        f"{source}{timeline.quoted_text(last_attempt)}"
    )


def _attempts_used(view: DeliveryView) -> str:
    generation_text = f" in generation {view.generation}" if view.generation else ""
    return f"{view.attempt} of {plural(view.max_attempts, 'attempt')}{generation_text}"


def _describe_effect(details: ExplanationInput) -> str:
    """Describe whether a delivery may have taken effect, and what to check before repeating it."""
    is_webhook = not runs_user_code(details.view.handler)
    if success := details.latest(TASK_SUCCEEDED):
        return f"its worker completed the task {_format_time(success.at, details.now)}: do not run it again"
    if details.view.effect == EffectVerdict.APPLIED:
        return f"{_describe_confirmation(details, is_webhook)}: do not {'send' if is_webhook else 'run'} it again"
    if details.latest(IMPORTED):
        return "the queue's consumer may have processed it: check that first"
    unknown_attempts = effect_of(details.attempts, details.entries).open
    if unknown_attempts:
        numbers = ", ".join(
            f"{generation}.{number}" if generation else str(number) for generation, number in unknown_attempts
        )
        summary = f"attempt{'' if len(unknown_attempts) == 1 else 's'} {numbers} may have taken effect"
        if details.view.ambiguity == Ambiguity.IDEMPOTENT and details.view.disposition != "cancelled":
            return f"safe to run again: {AMBIGUITY_TEXT[Ambiguity.IDEMPOTENT]}"
        if details.view.ambiguity == Ambiguity.CHECKPOINT:
            return AMBIGUITY_TEXT[Ambiguity.CHECKPOINT]
        note = "" if details.view.ambiguity is None else f" ({AMBIGUITY_TEXT[details.view.ambiguity]})"
        if is_webhook:
            return f"{summary}: check with the receiver, or rely on its deduplication by webhook-id{note}"
        return (
            f"{summary}: check what handler {details.view.handler} did, "
            f"or rely on its deduplication by delivery ID{note}"
        )
    if details.view.disposition == "leased":
        return "the running attempt may take effect"
    if is_webhook or not details.attempts:
        return "no attempt can have taken effect"
    return f"no attempt can have taken effect, according to handler {details.view.handler}"


def _describe_confirmation(details: ExplanationInput, is_webhook: bool) -> str:
    """Name who confirmed that a delivery took effect: an operator, the receiver or the handler."""
    entry = details.latest("evidence_delivered", "evidence_no_op") or details.latest(CONFIRMED)
    if entry is not None and entry.kind == CONFIRMED:
        if entry.facts["actor"] == AUTOMATIC and details.latest(IMPORTED):
            return f"another run of the task was reported successful {_format_time(entry.at, details.now)}"
        return f"operator {entry.facts['actor']} confirmed {_format_time(entry.at, details.now)} that it took effect"
    source = "the receiver confirmed it" if is_webhook else f"handler {details.view.handler} reported success"
    return source if entry is None else f"{source} late, {_format_time(entry.at, details.now)}"


def _explain_waiting(details: ExplanationInput) -> Explanation:
    """Explain why a delivery is waiting and what happens next.

    The first reason is the main one. The codes ``turn`` and ``in_line`` mean that the delivery is queued, and ``solo``
    that it needs an isolated process.
    """
    view, last_attempt = details.view, details.last
    main_reason = details.reasons[0] if details.reasons else StateReason("turn", "")
    label = "held" if view.hold else "paused" if any(cause.code == "paused" for cause in details.reasons) else "waiting"
    label = "blocked" if view.hold == "blocked" else label
    progress = "postponed without using an attempt" if last_attempt else "not attempted yet"
    state = f"{label}: {f'{_attempts_used(view)} failed' if view.attempt else progress}{_last_attempt_text(details)}"
    if view.available_at <= details.now and main_reason.code not in (
        "in_line",
        "solo",
    ):  # those reasons include the time
        state += f", due since {format_utc(view.available_at)} ({format_ago(view.available_at, details.now)})"
    steps = [cause.text for cause in details.reasons if cause.text] or ["it will be sent automatically"]
    summary = f"Waiting because {_WAIT_REASON_TEXT.get(main_reason.code, main_reason.code.replace('_', ' '))}"
    if main_reason.code in ("retry", "not_due"):
        next_attempt, due_time = f"Attempt {view.attempt + 1} of {view.max_attempts}", format_utc(view.available_at)
        summary = f"{next_attempt} is scheduled for {due_time}"
        if last_attempt is not None and not details.omits_error:
            summary = (
                f"{next_attempt} starts at {due_time}, "
                f"because {details.target} {describe_failure(last_attempt.category, last_attempt.status, view.handler)}"
            )
    if details.expires_at is not None:
        steps.append(f"it expires unless it starts by {format_utc(details.expires_at)}")
    elif main_reason.code in ("retry", "not_due"):
        steps.append(
            f"it becomes a dead letter if it runs out of attempts or is not delivered by {format_utc(view.deadline_at)}"
        )
    command = None
    if view.hold == "operator" and view.destination == WITHHELD:
        steps = ["running it may delete a file that is in use; resume it only after checking that, or else cancel it"]
        command = f"redrive cancel {view.id} --reason in-use"
    elif view.hold == "operator":
        steps.append("release the hold to send it")
        command = f"redrive resume {view.id} --reason checked"
    return Explanation(
        main_reason.code, main_reason.since_at, summary, state, "; ".join(steps), _describe_effect(details), command
    )


def _explain_leased(details: ExplanationInput) -> Explanation:
    view, since = details.view, details.view.started_at or details.now
    main_reason = (
        details.reasons[0] if details.reasons else StateReason("running", "the worker will record the outcome")
    )
    summary = f"Attempt {view.attempt} of {view.max_attempts} has been running since {format_utc(since)}"
    return Explanation(
        main_reason.code,
        since,
        summary,
        f"running: {_attempts_used(view)}",
        "; ".join(reason.text for reason in (main_reason, *details.reasons[1:])),
        _describe_effect(details),
    )


def _explain_dead(details: ExplanationInput) -> Explanation:
    view, last_attempt, dead_letter = details.view, details.last, details.latest("dead_letter")
    facts, since = (dead_letter.facts, dead_letter.at) if dead_letter else ({}, details.now)
    cause = facts.get("cause", "dead")
    state = f"dead: {cause} after {_attempts_used(view)}{_last_attempt_text(details)}"
    if cause == IMPORTED and (import_entry := details.latest(IMPORTED)):
        state = f"dead: {import_entry.text}{_last_attempt_text(details)}"
    elif cause == "age_exhausted":
        state += f"; it reached max_age {_format_time(view.deadline_at, details.now)}"
    elif last_attempt is None and facts.get("category"):
        state += f", {facts['category']}"
    state += "".join(f"; {reason.text}" for reason in details.reasons if reason.text)
    if facts.get("destination_disabled"):
        state += f"; a 410 Gone response disabled destination {details.target}"
    if view.effect == EffectVerdict.APPLIED:
        cause_text = f"although {details.target} processed it" if view.destination else "although it took effect"
    elif details.omits_error and view.ambiguity != Ambiguity.NO_RESPONSE:
        cause_text = f"after {plural(view.attempt, 'attempt')}"
    elif cause == IMPORTED and last_attempt is not None and last_attempt.error:
        since, cause_text = last_attempt.ended_at, f"because {view.scope or 'its consumer'} raised {last_attempt.error}"
    elif last_attempt is not None and last_attempt.error and view.ambiguity != Ambiguity.NO_RESPONSE:
        cause_text = f"because handler {view.handler} raised {last_attempt.error}"
    elif view.ambiguous and view.ambiguity != Ambiguity.ERROR_RESPONSE:
        risk = f"{details.target} may have processed it" if view.destination else "it may have taken effect"
        cause_text = "after it had partly run" if view.ambiguity == Ambiguity.CHECKPOINT else f"but {risk}"
    else:
        cause_text = (
            f"because {details.target} {describe_failure(last_attempt.category, last_attempt.status, view.handler)}"
            if last_attempt
            else "because it reached its max age"
        )
    next_step, command = _dead_letter_next_step(details, discarded=facts.get("state") == "discarded")
    return Explanation(
        "dead",
        since,
        f"Dead-lettered at {format_utc(since)}, {cause_text}",
        state,
        next_step,
        _describe_effect(details),
        command,
    )


def _dead_letter_next_step(details: ExplanationInput, *, discarded: bool) -> tuple[str, str | None]:
    """Return a dead letter's next step and the command for it."""
    view, last_entry = details.view, details.entries[-1]
    if discarded and (closing_entry := details.latest(CONFIRMED, "discarded", "corrected")):
        return f"it cannot be replayed: {closing_entry.text}", None
    if view.effect == EffectVerdict.APPLIED:
        return "close the dead letter", f"redrive cancel {view.id} --resolved applied --reason ..."
    if last_entry.kind == "withdrawn" and not details.was_held:  # The replay that withdrew it may still be resumed.
        return f"not attempted again ({last_entry.facts['reason']}); check the replay", f"redrive why {view.id}"
    option, first_step = details.recovery_option, "fix the cause"
    if option is RecoveryOption.ALLOW_IN_DOUBT:
        first_step = (
            "check the outcome" if details.latest(IMPORTED) else "fix the cause, check that a second run is safe"
        )
    if details.was_held:
        holds = [entry.text for entry in details.entries if entry.facts.get("hold") == "operator"] or ["held"]
        first_step = f"it was {holds[-1]}; check that it may run"
    last_step = (
        "recover it" + " by its ID" * details.was_held + " to continue from its checkpoint" * details.has_checkpoint
    )
    return f"no automatic retries remain; {first_step}, then {last_step}", f"redrive recover {view.id}{option}"


def _explain_delivered(details: ExplanationInput) -> Explanation:
    view = details.view
    if expiry := details.latest(EXPIRED_UNSTARTED):
        state = f"no_op: expired before it started, {_format_time(expiry.at, details.now)}"
        next_step = "an expired job cannot be replayed; if it is still needed, enqueue it again with a new key"
        return Explanation("no_op", expiry.at, "Expired before it started", state, next_step, _describe_effect(details))
    last_success = next(
        (record for record in reversed(details.attempts) if record.outcome in ("delivered", "no_op")), None
    )
    since = details.entries[-1].at if last_success is None else last_success.ended_at
    state_label, title = "delivered", "Delivered"
    if view.disposition == "no_op":
        state_label, title = "no_op: there was nothing to do", "Finished with nothing to do"
    source = (
        f"{format_attempt_result(last_success)} from"
        if last_success is not None and last_success.status is not None
        else "by"
    )
    attempt = f"attempt {view.attempt} of {view.max_attempts}"
    state = f"{state_label} at {attempt}, {source} {details.target} {_format_time(since, details.now)}"
    summary = f"{title} at {format_utc(since)}, on {attempt}"
    next_step = "no action needed"
    if details.latest(IMPORTED) and not details.latest(TASK_SUCCEEDED):
        next_step = "it was returned to its queue; if it fails there again, it becomes a new dead letter"
    return Explanation(view.disposition, since, summary, state, next_step, _describe_effect(details))


def _explain_cancelled(details: ExplanationInput) -> Explanation:
    state, since = "cancelled", None
    if entry := details.latest("cancelled", "cancel_requested"):
        actor, cancel_reason, since = entry.facts.get("actor"), entry.facts.get("reason"), entry.at
        state += (
            (f" by {actor}" if actor else "")
            + f" {_format_time(since, details.now)}"
            + (f": {cancel_reason}" if cancel_reason else "")
        )
    state += f", after {_attempts_used(details.view)}"
    return Explanation(
        "cancelled", since, "Cancelled", state, "a cancelled delivery cannot be replayed", _describe_effect(details)
    )
