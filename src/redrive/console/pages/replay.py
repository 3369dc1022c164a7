"""The replay page: approval, progress, report and controls."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import fields
from typing import Final

from starlette.responses import Response

from redrive.access.audit import csv_lines
from redrive.access.audit_descriptions import AuditChange
from redrive.console import background_queries, filters
from redrive.console.background_queries import BackgroundQuery
from redrive.console.charts import BarChart, build_rate_chart, progress_segments
from redrive.console.downloads import CSV, stream_file
from redrive.console.formatting import (
    EXCLUSION_LABELS,
    SKIP_LABELS,
    capitalize_first,
    clock,
    format_relative_time,
    plural,
    shorten_timestamps,
)
from redrive.console.limit_form import STALE_FORM_HINT
from redrive.console.pages.home import Headline
from redrive.console.pages.replays import (
    PreflightCheck,
    check_duplicate_risk,
    limit_checks,
    replay_notes,
    status_badge,
)
from redrive.console.request_context import UserContext, plan_destinations
from redrive.domain.actor import Role, require_permission
from redrive.domain.limits import Rate
from redrive.domain.plan_wording import plan_wording
from redrive.domain.quantities import per_second_by_default
from redrive.domain.recovery_rules import is_same_person
from redrive.domain.release import ReplayState
from redrive.errors import Conflict, InvalidInput
from redrive.health.overview import Overview
from redrive.ledger.queries.criteria import AuditFilter
from redrive.ledger.tables import foreign_letters
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.operations.replays.obstacles import Obstacle
from redrive.operations.replays.plans import ReplayItem
from redrive.operations.replays.preview import PreviewGroup, stored_options

_PAGE_SIZE: Final = 1_000
_STILL_DEAD: Final = ("held", "was_held", "expired", "elsewhere")
"""Skip reasons that leave a dead letter available to another plan."""
_SEEN: Final = "seen"
"""Value of the ``changes`` query parameter that shows the cached comparison."""
_STEPS: Final = {
    "redrive.plan": ("plan", "", "Requested"),
    "redrive.approve": ("yes", "", "Approved"),
    "redrive.reject": ("off", "", "Rejected"),
    "redrive.start": ("go", "", "Started"),
    "redrive.halt": ("halt", "bad", "Halted"),
    "redrive.resume": ("go", "", "Resumed"),
    "redrive.rate": ("go", "", "Rate changed"),
    "redrive.end": ("off", "", "Ended"),
    "redrive.done": ("ok", "ok", "Completed"),
    "redrive.expired": ("off", "", "Expired"),
}


def show(visit: UserContext) -> Response:
    """Render a replay's plan if it has not started, otherwise its progress.

    ``view.shown`` is the preview that was stored with the plan. For a plan that needs approval, the ``changes``
    parameter requests a comparison with the dead letters that match now, and the value ``_SEEN`` reuses a recent one.
    """
    view = _get_replay(visit)
    state, now = view.standing(visit.now), visit.now
    audit_entries = visit.app.audit.list(AuditFilter(target=view.id), limit=100, actor=visit.actor).items
    is_planned = state is ReplayState.PLANNED
    reasons = [] if is_planned else visit.app.releases.reasons(view.id)
    changes_param = visit.param("changes") if is_planned and view.needs_approval else None
    changes = None if changes_param is None else _diff_task(visit, view, use_cached=changes_param == _SEEN)
    if changes is not None and view.selected > background_queries.MAX_INLINE_DELIVERIES and changes_param != _SEEN:
        return visit.redirect(f"/redrives/{view.id}", changes=_SEEN)  # refreshing this URL reuses the result
    obstacles = visit.app.releases.obstacles(view.id, actor=visit.actor)
    return visit.page(
        "replay-plan.html" if is_planned else "replay.html",
        "redrives",
        f"{visit.describe_destinations(view)}, {view.selected:,}",
        view=view,
        standing=state.value,
        progress=view.progress,
        portions=progress_segments,
        is_watched=_is_watched(visit, view),
        sign=status_badge(view, now),
        headline=headline(visit, view, obstacles),
        typed=required_confirmation(visit, view),
        own=is_same_person(visit.actor, view.author),
        approver=visit.has_role(Role.APPROVER),
        left_out=[
            (count, *EXCLUSION_LABELS.get(cause, (cause, "")))
            for cause, count in view.shown.get("left_out", {}).items()
        ],
        changes=changes,
        twice=check_duplicate_risk(
            visit,
            [PreviewGroup(**group) for group in view.shown.get("groups", ())],
            view.created_at,
            view.shown.get("ambiguities", {}),
            view.shown.get("retryable", 0),
        ),
        replay_notes=list(replay_notes(view.shown)),
        reasons=reasons,
        errors=visit.app.releases.errors(view.id, actor=visit.actor) if view.failed else (),
        rest=view.progress.remaining + sum(reason.count for reason in reasons if reason.why in _STILL_DEAD),
        again=filters.as_query(visit, view),
        selection_options=stored_options(view.selection),
        checks=[*limit_checks(visit, view.shown.get("tenants", ()), view.selected), *_approval_check(visit, view)],
        canary=None if is_planned or not view.canary else summarize_canary(visit.app.releases.canary(view.id)),
        skipped=SKIP_LABELS,
        wording=plan_wording(view.selection),
        pace=None
        if view.is_resend
        or (view.state is ReplayState.RELEASING and any(obstacle.code != "no_worker" for obstacle in obstacles))
        else _throughput_chart(visit, view),
        steps=[format_audit_step(change) for change in reversed(audit_entries)],
        takes=round(view.selected * 1e6 / view.rate.per_second),
        address=visit.absolute_url(f"/redrives/{view.id}"),
    )


def _diff_task(visit: UserContext, view: ReplayView, *, use_cached: bool) -> BackgroundQuery:
    """Return a task that compares a replay plan with the dead letters that match its selection now.

    If ``use_cached`` is true, a recent task is reused.
    """
    cache_key = ("changes", view.id, visit.actor.tenants, visit.actor.event_types)
    cached_task = visit.background_queries.find(cache_key) if use_cached else None
    if cached_task is not None and cached_task.age_s <= background_queries.RESULT_TTL_S:
        return cached_task
    return visit.background_queries.begin(
        [cache_key],
        lambda: visit.app.plans.diff(view.id, actor=visit.actor),
        about=visit.now,
        beside=view.selected > background_queries.MAX_INLINE_DELIVERIES,
    )


def _is_watched(visit: UserContext, view: ReplayView) -> bool:
    """Return whether a replay has messages whose success can only be assumed. Celery's workers report theirs."""
    if not view.has_imports:
        return False
    queues = visit.app.ledger.read_sync(foreign_letters.queues)
    names = {group["destination"] for group in view.shown.get("groups", ())} & queues.keys()
    return not names or any(queues[name].source != foreign_letters.CAPTURED for name in names)


def _approval_check(visit: UserContext, view: ReplayView) -> Iterator[PreflightCheck]:
    """Yield the approval check, if the plan is awaiting approval."""
    if view.awaits_approval and visit.has_role(Role.APPROVER) and not is_same_person(visit.actor, view.author):
        yield PreflightCheck("yes", "ok", "Approval", "You can approve: you are an approver and not the requester")
    elif view.awaits_approval:
        yield PreflightCheck("todo", "warn", "Approval required", f"An approver other than {view.author} must approve")


def summarize_canary(first: Mapping[str, int]) -> str:
    """Summarize the outcomes of the canary batch."""
    delivered_text = f"{first.get('delivered', 0):,} of {sum(first.values()):,} were delivered"
    state_labels = {"failed": "failed again", "skipped": "skipped", "under_way": "in progress", "to_go": "remaining"}
    return ", ".join(
        [delivered_text, *(f"{first[state]:,} {label}" for state, label in state_labels.items() if state in first)]
    )


def _throughput_chart(visit: UserContext, view: ReplayView) -> BarChart | None:
    """Chart the recent throughput of a running or halted replay."""
    if view.standing(visit.now) not in (ReplayState.RELEASING, ReplayState.HALTED) or view.started_at is None:
        return None
    since, sent_attempts = Overview(visit.app.ledger).replay_history(view.number, view.reached)
    return build_rate_chart(sent_attempts, max(since, view.started_at), visit.now, view.rate)


def download(visit: UserContext) -> Response:
    """Stream each delivery's result as CSV, oldest first."""
    view = _get_replay(visit)

    def items() -> Iterator[ReplayItem]:
        after = None
        while True:
            page, after = visit.app.plans.items(view.id, actor=visit.actor, after=after, limit=_PAGE_SIZE)
            yield from page
            if after is None:
                return

    columns = [field.name for field in fields(ReplayItem)]
    return stream_file(f"{view.id}.csv", CSV, csv_lines(items(), columns))


def _get_replay(visit: UserContext) -> ReplayView:
    """Load the replay named in the URL, and switch to its tenant if it has only one."""
    view = visit.app.plans.show(visit.request.path_params["id"], actor=visit.actor)
    if len(tenants := view.shown.get("tenants", ())) == 1:
        visit.select_tenant(tenants[0])
    return view


def required_confirmation(visit: UserContext, view: ReplayView) -> str:
    """Return the confirmation text that prevents accidental approval: destination name or delivery count.

    The name is used if the stored preview (``shown``) replays deliveries to exactly one destination.
    """
    destination_ids = plan_destinations(view)
    if len(destination_ids) != 1:
        return str(view.selected)
    return visit.destination_label(destination_ids.pop()).removeprefix("handler ")


def format_audit_step(one: AuditChange) -> tuple[int, str, str, str]:
    """Format an audit entry as (time, icon, tone, text)."""
    entry = one.entry
    icon, tone, action_text = _STEPS.get(entry.action, ("", "", one.did))
    by_actor = "" if entry.actor == "redrive" else f" by {entry.actor}"
    attribution = " automatically" if entry.actor == "redrive" and entry.action == "redrive.halt" else by_actor
    reason = f": “{entry.reason}”" if entry.reason and entry.action != "redrive.start" else ""
    return entry.at, icon, tone, f"{action_text}{attribution}{reason}"


def headline(visit: UserContext, view: ReplayView, obstacles: Sequence[Obstacle] = ()) -> Headline:
    """Summarize a replay's progress."""
    now, progress, target_text = visit.now, view.progress, visit.describe_destinations(view)
    state = view.standing(now)
    wording = plan_wording(view.selection)
    noun, verb = wording.noun, wording.verb
    obstacle_note = "".join(f" {capitalize_first(shorten_timestamps(obstacle.text, now))}." for obstacle in obstacles)
    if state is ReplayState.PLANNED:
        count_text = plural(view.selected, noun)
        request_note = f"Requested by {view.author} at {clock(view.created_at, now)}: “{view.reason}”.{obstacle_note}"
        if view.awaits_approval:
            return Headline("todo", "warn", f"{verb.capitalize()} {count_text} to {target_text}?", request_note)
        return Headline("plan", "", f"Ready to {verb} {count_text} to {target_text}", request_note)
    if state is ReplayState.RELEASING and all(worker.stale for worker in visit.app.operations.workers()):
        waiting_text = plural(progress.remaining + progress.in_flight, "delivery")
        title = f"No worker is running: {waiting_text} waiting"
        return Headline(
            "dead", "bad", title, f"{progress.delivered:,} delivered so far. Start a worker to send the rest."
        )
    if obstacles and state is ReplayState.RELEASING:
        title = f"{progress.delivered:,} of {progress.selected:,} delivered; the {verb} is delayed"
        return Headline(
            "pause",
            "warn",
            title,
            obstacle_note.lstrip(),
        )
    if state is ReplayState.RELEASING:
        remaining_us = round(progress.remaining * 1e6 / view.pace.per_second)
        eta_text = (
            f"; finishing at about {clock(now + remaining_us, now)}"
            if progress.remaining
            else "; the last deliveries are in progress"
        )
        failure_rate_text = (
            f" Current failure rate: {100 * progress.failed / progress.ended:.1f}%." if progress.ended else ""
        )
        title = f"{progress.delivered:,} delivered, {progress.failed:,} failed again{eta_text}"
        return Headline(
            "go",
            "run",
            title,
            f"The replay halts automatically if more than {view.halt_percent}% fail.{failure_rate_text}",
        )
    if state is ReplayState.HALTED:
        decider = "you" if view.decided_by == visit.actor else view.decided_by
        halted_by = "automatically" if view.decided_by == "redrive" else f"by {decider}"
        title = f"Halted {halted_by} at {clock(view.decided_at or now, now)}: {progress.remaining:,} not sent"
        in_progress_note = (
            f" Deliveries in progress ({progress.in_flight:,}) keep retrying." if progress.in_flight else ""
        )
        return Headline(
            "halt",
            "bad",
            title,
            f"Reason: {view.decided_why}. No more {noun}s will be sent.{in_progress_note}" + obstacle_note,
        )
    ended_at = view.ended_at or now
    start_text = (
        f"Started at {clock(view.started_at, now)} and ended at " if view.started_at is not None else "Ended at "
    )
    lead = f"{start_text}{clock(ended_at, now)} ({format_relative_time(ended_at, now)})."
    if state is ReplayState.DONE:
        result = "published and not seen again" if _is_watched(visit, view) else "delivered"
        title = f"Done: {progress.delivered:,} of {progress.selected:,} were {result}"
        title += f", {progress.failed:,} failed again" if progress.failed else ""
        return Headline("ok", "ok", title, lead)
    title = f"{state.capitalize()}: {progress.remaining:,} of {progress.selected:,} not sent"
    return Headline("off", "off", title, f"{lead} Unsent {noun}s can be included in another {verb}.")


# --- actions -----------------------------------------------------------------------------------------


def _form_reason(visit: UserContext) -> str:
    return visit.form.get("reason", "")


def decide(visit: UserContext) -> Response:
    """Approve and start exactly the displayed plan, or reject it."""
    view, plans = _get_replay(visit), visit.app.plans
    if visit.form.get("decision") == "reject":
        plans.reject(view.id, reason=_form_reason(visit), actor=visit.actor)
        return visit.redirect(f"/redrives/{view.id}")
    require_permission(visit.actor, Role.APPROVER, "approve replays")
    if not is_same_person(visit.actor, view.author):  # the author gets the self-approval error instead
        confirmation_text = required_confirmation(visit, view)
        if visit.form.get("name", "").strip().replace(",", "") != confirmation_text.replace(",", ""):  # allow 1,200
            raise InvalidInput(f"to approve, type {confirmation_text}", param="name")
    plans.approve(view.id, reason=_form_reason(visit), actor=visit.actor, digest=visit.displayed_values.get("digest"))
    visit.app.releases.start(view.id, actor=visit.actor, attended=True)
    return visit.redirect(f"/redrives/{view.id}")


def start(visit: UserContext) -> Response:
    """Start a plan that is approved or needs no approval."""
    view = visit.app.releases.start(_get_replay(visit).id, actor=visit.actor, attended=True)
    return visit.redirect(f"/redrives/{view.id}")


def halt(visit: UserContext) -> Response:
    """Halt the replay. Also succeeds if it is already halted or finished."""
    view = _get_replay(visit)
    try:
        visit.app.releases.halt(view.id, reason=_form_reason(visit), actor=visit.actor)
    except Conflict:
        if _get_replay(visit).state is ReplayState.RELEASING:
            raise
    return visit.redirect(f"/redrives/{view.id}")


def _form_rate(visit: UserContext) -> Rate | None:
    text = visit.form.get("rate", "").strip()
    return Rate.parse(per_second_by_default(text)) if text else None


def resume(visit: UserContext) -> Response:
    """Resume the replay, optionally at a different rate."""
    view = visit.app.releases.resume(
        _get_replay(visit).id, reason=_form_reason(visit), actor=visit.actor, rate=_form_rate(visit), attended=True
    )
    return visit.redirect(f"/redrives/{view.id}")


def set_rate(visit: UserContext) -> Response:
    """Change the replay's rate, up to the planned rate."""
    current = str(_get_replay(visit).pace).removesuffix("/s")
    if visit.displayed_values.get("rate", current) != current:
        raise Conflict("the rate changed while you were editing", hint=STALE_FORM_HINT)
    rate = _form_rate(visit)
    if rate is None:
        raise InvalidInput("rate is required", param="rate")
    view = visit.app.releases.set_rate(_get_replay(visit).id, rate, reason=_form_reason(visit), actor=visit.actor)
    return visit.redirect(f"/redrives/{view.id}")


def end(visit: UserContext) -> Response:
    """End the replay permanently. Unsent deliveries remain dead letters."""
    view = visit.app.releases.end(_get_replay(visit).id, reason=_form_reason(visit), actor=visit.actor)
    return visit.redirect(f"/redrives/{view.id}")
