"""The delivery page: current status, replay safety and timeline."""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import groupby
from typing import Final, Literal, NamedTuple

from starlette.responses import JSONResponse, Response

from redrive.config.log_url import format_log_url
from redrive.console.action_results import ActionResult
from redrive.console.arguments import load_arguments
from redrive.console.formatting import (
    AMBIGUITIES,
    Badge,
    capitalize_first,
    clock,
    format_duration,
    format_relative_time,
    shorten_timestamps,
)
from redrive.console.pages.home import Headline
from redrive.console.request_context import UserContext
from redrive.domain.actor import can_access
from redrive.domain.effect import AMBIGUITY_TEXT, Ambiguity, ambiguity_of
from redrive.domain.failure_cause import FailureCause
from redrive.domain.handlers import is_http_job, runs_user_code
from redrive.domain.ordering import sequence_receiver
from redrive.domain.outcome import Category
from redrive.domain.policy import OnUnknown, ResolvedPolicy
from redrive.domain.recovery import ExclusionReason, ReplayEligibility, exclusion_reason
from redrive.domain.sensitive import is_encrypted
from redrive.domain.stack import Stack, StackFrame
from redrive.domain.values import check_reason
from redrive.health.explanation import Explanation, describe, describe_failure, load, request_count
from redrive.health.ordering import describe_ordering
from redrive.health.repeated_attempts import RepeatedAttempts, attempt_numbers, attempt_result, collapse_attempts
from redrive.ledger.queries.ambiguity import IMPORTED, attempt_evidence
from redrive.ledger.queries.timeline import quoted_text, resolve_seq, result_text
from redrive.ledger.records import AttemptView, DeliveryView, TimelineEntry
from redrive.ledger.tables.celery_states import is_celery_job

_MIN_GAP_US: Final = 60_000_000
"""Minimum time spent as a dead letter that the timeline shows as a gap."""
_MAX_PAYLOAD: Final = 256 * 1024
"""Maximum bytes of a payload that the console displays."""
_ICONS: Final = {
    **dict.fromkeys(("paused", "held", "lock", "sequence"), ("pause", "warn")),
    **dict.fromkeys(("breaker_open", "breaker_half_open"), ("breaker", "warn")),
    **dict.fromkeys(("no_worker", "expired"), ("warn", "warn")),
    **dict.fromkeys(("running", "lost"), ("run", "run")),
    **dict.fromkeys(("dead", "dead_letter", "permanent"), ("dead", "bad")),
    "blocked": ("wait", "warn"),
    "disabled": ("off", "warn"),
    "cancelled": ("off", "off"),
    "delivered": ("ok", "off"),
    "no_op": ("noop", "off"),
    "retryable": ("retry", ""),
    "unknown": ("unsure", "warn"),
    "planned": ("plan", ""),
    "approved": ("yes", ""),
}
"""Icon and colour for an explanation's code, a timeline entry's kind or an attempt's outcome."""


class TimelineRow(NamedTuple):
    """A timeline row. ``kind`` is ``gen``, ``open``, ``gap``, ``ahead`` or empty."""

    kind: str
    when: str = ""
    """Label to show instead of the time."""
    at: int | None = None
    icon: str = ""
    tone: str = ""
    lead: str = ""
    """The row's text."""
    related: str | None = None
    """The ID of the job that enqueued this one, or of its failure callback."""


class TimelineItem(NamedTuple):
    """A timeline row, with the details that the user can expand below it."""

    row: TimelineRow
    collapsed: Sequence[TimelineItem] = ()
    """The rows of the identical attempts that ``row`` summarizes."""
    stack: Stack = ()
    fence: int | None = None
    """The fencing token of the attempt that starts at this row."""


def show(visit: UserContext) -> Response:
    """Render a delivery's page."""
    operations, delivery_id = visit.app.operations, visit.request.path_params["id"]
    view = operations.show(delivery_id, actor=visit.actor)
    visit.select_tenant(view.tenant)
    attempts, entries = operations.attempts(view.id), operations.timeline(view.id, actor=visit.actor)
    policy = operations.policy(view.id)
    failure = _current_failure(view, attempts)
    explanation = _explain(visit, view, omits_error=failure is not None)
    log_urls = _log_urls(visit, view, attempts)
    repeats = visit.count_duplicates(view.destination, view.first_queued_at)
    badges = _badges(attempts)
    ordering, blocker = visit.app.ledger.read_sync(lambda tx: describe_ordering(tx, view.id))
    if blocker and blocker.delivery and not can_access(visit.actor, view.tenant, blocker.delivery.event_type):
        blocker = None  # a sequence spans event types
    return visit.page(
        "delivery.html",
        "deliveries",
        f"{view.event_type or view.handler} to {visit.destination_label(view.destination)}",
        view=view,
        ordering=ordering,
        sequence_receiver=sequence_receiver(view.handler, view.destination),
        blocker=blocker,
        headline=_headline(explanation, visit.now),
        explanation=explanation,
        is_imported=any(entry.kind == IMPORTED for entry in entries),
        is_celery=view.event_type is None
        and visit.app.ledger.read_sync(lambda tx: is_celery_job(tx, resolve_seq(tx, view.id), view.key)),
        closed=_is_discarded(entries),
        is_resendable=not view.event_id and any(entry.kind in ("imported", "copy_of") for entry in entries),
        may=replay_safety(view, policy, repeats),
        policy=policy,
        size=operations.payload_size(view.id),
        is_encrypted=is_encrypted(view.content_type),
        erasure=next((entry for entry in entries if entry.kind == "payload_erased"), None),
        has_result=operations.has_result(view.id),
        progress=operations.progress(view.id),
        batches=() if view.event_type else visit.app.batches.of_delivery(view.id),
        attempts=attempts,
        badges=badges,
        attempt_series=_attempt_series(attempts, badges),
        numbers=attempt_numbers,
        frame_groups=_frame_groups,
        risk=AMBIGUITY_TEXT.get(view.ambiguity or ""),
        requests=request_count(view),
        cause_filters=_cause_filters(view, attempts[-1]) if attempts else {},
        repeats=repeats,
        items=list(_timeline_items(view, entries, attempts, visit.now)),
        failure=failure,
        failure_text=failure and describe_failure(failure.category, failure.status, view.handler),
        same_error=_same_error,
        log_urls=log_urls,
        arguments=load_arguments(visit, [view.id] if runs_user_code(view.handler) else []),
    )


def _current_failure(view: DeliveryView, attempts: Sequence[AttemptView]) -> AttemptView | None:
    """Return a job's last attempt if it raised an exception or got an error response. The page states that once."""
    if not attempts or not (runs_user_code(view.handler) or is_http_job(view.handler)):
        return None
    last = attempts[-1]
    has_failed = last.outcome not in ("delivered", "no_op") and last.category != Category.SHUTDOWN
    return last if has_failed and last.fence and (last.error or last.status) else None


def _explain(visit: UserContext, view: DeliveryView, *, omits_error: bool) -> Explanation:
    if not omits_error:
        return visit.app.insight.explain(view.id, actor=visit.actor)
    now, sees_all, sees_all_types = visit.now, visit.actor.is_unrestricted, visit.event_types is None
    details = visit.app.ledger.read_sync(
        lambda tx: load(tx, now, resolve_seq(tx, view.id), sees_all=sees_all, sees_all_types=sees_all_types)
    )
    return describe(replace(details, omits_error=True))


def _error_texts(attempt: AttemptView) -> tuple[str, str]:
    """Return the two parts of a timeline entry that describe an attempt's error."""
    return result_text(attempt.category, attempt.status, attempt.error, attempt.location), quoted_text(attempt)


def _same_error(attempt: AttemptView, failure: AttemptView | None) -> bool:
    return failure is not None and _error_texts(attempt) == _error_texts(failure)


def _without_error(entry: TimelineEntry, attempt: AttemptView | None, failure: AttemptView | None) -> TimelineEntry:
    """Shorten an attempt's entry to its category, if the page already states the same error."""
    if entry.kind != "attempt" or attempt is None or not _same_error(attempt, failure):
        return entry
    result, quotation = _error_texts(attempt)
    return replace(entry, text=entry.text.removesuffix(quotation).replace(result, attempt.category, 1))


def _log_urls(visit: UserContext, view: DeliveryView, attempts: Sequence[AttemptView]) -> dict[int, str]:
    """Return the URL of each finished or running attempt's logs, by fencing token."""
    if (template := visit.app.log_url) is None:
        return {}
    url = partial(format_log_url, template, delivery_id=view.id, handler=view.handler, tenant=view.tenant)
    urls = {
        attempt.fence: url(attempt.started_at, attempt.ended_at, attempt=attempt.number, generation=attempt.generation)
        for attempt in attempts
        if attempt.fence
    }
    if view.disposition == "leased" and view.started_at is not None:
        urls[view.fence] = url(view.started_at, visit.now, attempt=view.attempt, generation=view.generation)
    return urls


def _badges(attempts: Sequence[AttemptView]) -> dict[str, Badge]:
    """Return a badge for each attempt that may have taken effect, by attempt ID.

    Each attempt is judged alone, so that a later attempt or replay does not change the history.
    """
    reasons = {attempt.id: ambiguity_of([attempt_evidence(attempt)]) for attempt in attempts}
    return {attempt_id: AMBIGUITIES[reason] for attempt_id, reason in reasons.items() if reason}


def _cause_filters(view: DeliveryView, last: AttemptView) -> dict[str, str | int]:
    """Return the filters that select the deliveries that failed with the same cause."""
    task = None if last.fence else view.scope  # the failure of an imported message has no fencing token
    category = view.last_category or last.category
    cause = FailureCause.of(view.handler, view.destination, task, category, last.status, last.error, last.location)
    return cause.filters


def _attempt_series(attempts: Sequence[AttemptView], badges: Mapping[str, Badge]) -> list[list[AttemptView]]:
    """Group consecutive attempts that have the same result and the same possible side effects."""
    groups = groupby(attempts, lambda attempt: (attempt_result(attempt), badges.get(attempt.id)))
    return [list(series) for _, series in groups]


def _frame_groups(frames: Sequence[StackFrame]) -> list[list[StackFrame]]:
    """Split a stack into alternating groups of application frames and library frames."""
    return [list(group) for _, group in groupby(frames, lambda frame: frame.in_app)]


def payload(visit: UserContext) -> Response:
    """Show the delivery's payload. This is a POST, so that a prefetch or refresh cannot create an audit entry."""
    view, _ = _form_target(visit)
    _, body = visit.app.operations.payload(view.id, actor=visit.actor)
    text = body[:_MAX_PAYLOAD].decode(errors="backslashreplace")
    return visit.page("payload.html", "deliveries", "Payload", view=view, text=text, size=len(body), limit=_MAX_PAYLOAD)


def result(visit: UserContext) -> Response:
    """Show the job's return value. Like :func:`payload`, this is an audited POST."""
    view, _ = _form_target(visit)
    job_result = visit.app.operations.result(view.id, actor=visit.actor)
    text = json.dumps(job_result.value, ensure_ascii=False)
    return visit.page(
        "result.html", "deliveries", "Result", view=view, text=text, omitted=job_result.omitted, limit=_MAX_PAYLOAD
    )


def download(visit: UserContext) -> Response:
    """Return the delivery and its timeline as JSON, in the API's format."""
    view = visit.app.operations.show(visit.request.path_params["id"], actor=visit.actor)
    entries = [entry.as_dict() for entry in visit.app.operations.timeline(view.id, actor=visit.actor)]
    return JSONResponse({**view.as_dict(), "timeline": entries})


def replay_safety(view: DeliveryView, policy: ResolvedPolicy, repeats: int) -> str:
    """Return whether a replay is safe from duplicate effects: ``yes``, ``no`` or ``ask`` (check with receiver).

    ``repeats`` is the number of duplicates that the receiver has reported.

    A policy that retries unknown outcomes does not prove that the receiver deduplicates. Only reported duplicates do.
    """
    exclusion = exclusion_reason(ReplayEligibility(view.effect, 0), policy)
    if exclusion is ExclusionReason.APPLIED:
        return "no"
    if view.ambiguity == Ambiguity.CHECKPOINT:
        return "yes"
    needs_check = view.ambiguous and policy.on_unknown is not OnUnknown.CONFIRM and not repeats
    return "ask" if needs_check or exclusion is ExclusionReason.IN_DOUBT else "yes"


def _form_target(visit: UserContext) -> tuple[DeliveryView, str]:
    """Return the form's delivery and reason. Raises :class:`NotFound` if the user cannot see the delivery."""
    view = visit.app.operations.show(visit.request.path_params["id"], actor=visit.actor)
    visit.select_tenant(view.tenant)
    return view, visit.form.get("reason", "")


def hold(visit: UserContext) -> Response:
    """Hold the delivery until an operator releases it."""
    view, reason = _form_target(visit)
    visit.app.pause(view.id, reason=reason, actor=visit.actor)
    return visit.report(ActionResult("Put the delivery on hold."), f"/deliveries/{view.id}")


def release(visit: UserContext) -> Response:
    """Remove the delivery's hold."""
    view, reason = _form_target(visit)
    report = visit.app.resume(view.id, reason=reason, actor=visit.actor)
    return visit.report(ActionResult.with_outlook("Ended the hold.", report.outlook), f"/deliveries/{view.id}")


def cancel(visit: UserContext) -> Response:
    """Cancel the delivery permanently. A running attempt finishes first and can still succeed."""
    view, reason = _form_target(visit)
    report = visit.app.cancel(view.id, reason=reason, actor=visit.actor)
    return visit.report(ActionResult.of_cancellation(report.cancelled, report.running), f"/deliveries/{view.id}")


def resolve_dead_letter(visit: UserContext) -> Response:
    """Resolve a dead letter: go on to plan a replay, or discard it as already applied or no longer needed.

    The form's ``effect`` is the user's finding: ``none`` if the delivery did not take effect, or ``applied`` if it did.
    ``allow_in_doubt`` tells the replay page that this has been checked.
    """
    view, reason = _form_target(visit)
    check_reason(reason)
    effect = visit.form.get("effect")
    if effect == "none":
        return visit.redirect("/redrives/new", delivery=view.id, allow_in_doubt=1, reason=reason)
    resolved: Literal["applied"] | None = "applied" if effect == "applied" else None
    report = visit.app.cancel(view.id, dead=True, resolved=resolved, reason=reason, actor=visit.actor)
    return visit.report(ActionResult(f"{report.cancelled:,} discarded."), f"/deliveries/{view.id}")


def _headline(explanation: Explanation, now: int) -> Headline:
    """Lay out a delivery's explanation as the page's headline."""
    icon, tone = _ICONS.get(explanation.code, ("wait", ""))
    lead = f"{capitalize_first(explanation.state)}. {capitalize_first(explanation.next_step)}."
    return Headline(icon, tone, shorten_timestamps(explanation.summary, now), shorten_timestamps(lead, now))


def _entry_row(entry: TimelineEntry, now: int) -> TimelineRow:
    kind = "open" if entry.kind in ("reserved", "leased") else ""
    icon, tone = _ICONS.get(entry.facts.get("outcome", entry.kind), ("", ""))
    related = entry.facts.get("reason" if entry.kind == "callback_enqueued" else "parent_delivery")
    return TimelineRow(kind, "", entry.at, icon, tone, capitalize_first(shorten_timestamps(entry.text, now)), related)


def _timeline_items(
    view: DeliveryView, entries: Sequence[TimelineEntry], attempts: Sequence[AttemptView], now: int
) -> Iterator[TimelineItem]:
    """Yield the timeline with identical ``attempts`` collapsed. Each earlier stack is attached to its last attempt."""
    last_ids = {attempt.stack: attempt.id for attempt in attempts}
    stacks = {attempt_id: stack for stack, attempt_id in last_ids.items() if attempt_id != attempts[-1].id}
    failure, by_id = _current_failure(view, attempts), {attempt.id: attempt for attempt in attempts}

    def item(entry: TimelineEntry, stack: Stack = ()) -> TimelineItem:
        row = _entry_row(_without_error(entry, by_id.get(entry.facts.get("attempt", "")), failure), now)
        return TimelineItem(row, stack=stack, fence=entry.facts.get("fence") if row.kind == "open" else None)

    dead_lettered_at: int | None = None
    for entry in collapse_attempts(entries, attempts):
        if isinstance(entry, RepeatedAttempts):
            summary = _without_error(entry.summary, entry.attempts[0], failure)
            yield TimelineItem(_entry_row(summary, now), [item(hidden) for hidden in entry.entries])
            continue
        if dead_lettered_at is not None and entry.at - dead_lettered_at > _MIN_GAP_US:
            idle_time = format_duration(entry.at - dead_lettered_at)
            yield TimelineItem(TimelineRow("gap", idle_time, lead="in the dead-letter queue"))
        dead_lettered_at = entry.at if entry.kind == "dead_letter" else None
        if entry.kind in ("accepted", "generation"):
            generation = entry.facts["generation"]
            yield TimelineItem(TimelineRow("gen", lead=f"Replay {generation}" if generation else "Original delivery"))
        stack = stacks.get(entry.facts["attempt"], ()) if entry.kind == "attempt" else ()
        yield item(entry, stack)
    if view.disposition == "waiting" and view.available_at > now:
        text = f"Attempt {view.attempt + 1} of {view.max_attempts} at {clock(view.available_at, now)}"
        when = format_relative_time(view.available_at, now)
        yield TimelineItem(TimelineRow("ahead", when, view.available_at, "wait", lead=text))
    elif view.disposition == "dead" and not _is_discarded(entries):
        yield TimelineItem(
            TimelineRow("ahead", "now", now, lead="In the dead-letter queue until replayed or discarded")
        )


def _is_discarded(entries: Sequence[TimelineEntry]) -> bool:
    return any(entry.kind == "dead_letter" and entry.facts["state"] == "discarded" for entry in entries)
