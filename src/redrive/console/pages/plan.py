"""The new replay page: a preview of included and excluded dead letters, and plan creation."""

import secrets
from collections import Counter
from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from typing import Any, Final, NamedTuple

from starlette.responses import Response

from redrive.brokers.dead_letters.source import describe_queues
from redrive.console import background_queries, filters
from redrive.console.formatting import EXCLUSION_LABELS, shorten_timestamps
from redrive.console.pages.destinations import last_test_result
from redrive.console.pages.replays import check_duplicate_risk, preflight_checks, replay_notes
from redrive.console.request_context import UserContext
from redrive.console.search import DEAD_LETTER_KEYS, Search
from redrive.domain.limits import Rate
from redrive.domain.message_copy import move_problem
from redrive.domain.quantities import per_second_by_default
from redrive.domain.recovery import DEFAULT_REPLAY_ATTEMPTS, ExclusionReason
from redrive.domain.release import DEFAULT_CANARY_SIZE, HALT_PERCENT
from redrive.domain.values import check_reason
from redrive.errors import Conflict, Forbidden, InvalidInput, NotFound, RedriveError
from redrive.health.bounded_queries import BoundedQueries
from redrive.ledger.records import DeadLetterCount
from redrive.operations.bulk.candidates import to_waiting_filter
from redrive.operations.replays.evidence import ORIGIN_DEPTH
from redrive.operations.replays.pacing import DEFAULT_RATE, Pacing
from redrive.operations.replays.preview import PlanPreview, Selection
from redrive.operations.show.history import destination_changes

_RESUBMIT_S: Final = 60
"""Seconds during which resubmitting the same form returns the existing plan."""
SEARCH: Final = Search(
    "New replay",
    "redrives",
    DEAD_LETTER_KEYS,
    example="handler:mail error:KeyError since:3h",
    infers_keys=True,
    extra_params=("to", "include", "halt"),
)


def parse_selection(visit: UserContext) -> Selection:
    """Build the dead-letter selection from the request."""
    ids = filters.delivery_ids(visit)
    selection = Selection(filters.dead_filter(visit)) if ids is None else Selection(deliveries=ids)
    selection = replace(selection, to=visit.param("to"), include_retryable=visit.param("include") != "safe")
    return replace(selection, allow_in_doubt=visit.param("allow_in_doubt") is not None)


def parse_pacing(visit: UserContext) -> Pacing:
    """Parse the form's rate, canary size, halt threshold and attempts. Raises :class:`InvalidInput`."""
    rate = visit.form.get("rate", "").strip()
    return Pacing(
        rate=Rate.parse(per_second_by_default(rate)),
        canary=_parse_whole_number(visit.form.get("canary", ""), "canary"),
        halt_percent=_parse_whole_number(visit.form.get("halt", "").strip().removesuffix("%"), "halt"),
        attempts=_parse_whole_number(visit.form.get("attempts", ""), "attempts"),
    )


def _parse_whole_number(text: str, param: str) -> int:
    if not text.strip().isdecimal() or len(text) > 18:
        raise InvalidInput(f"{param} must be a whole number", param=param)
    return int(text)


class PendingPreview(NamedTuple):
    """Metadata of a large preview that runs in the background."""

    counts: Sequence[DeadLetterCount]
    frozen: Mapping[str, str]
    """The selection as query parameters, with absolute times."""
    begun_at: int


class PendingPlan(NamedTuple):
    """Metadata of a large plan that is being created in the background."""

    form: Mapping[str, str]
    many: int
    number: str
    """The task ID in the progress page's URL."""


class SelectionPreview(NamedTuple):
    """A preview of a selection.

    ``now`` is the current result. ``found`` is the same, unless nothing can be replayed because of pauses; it then
    shows the result after resuming.
    """

    now: PlanPreview
    found: PlanPreview
    allow_in_doubt: bool = False
    """Whether held unknown outcomes are included."""
    consent: str | None = None
    """The value of the ``allow_in_doubt`` parameter that includes them: a digest of exactly these deliveries."""

    def without_items(self) -> SelectionPreview:
        """Return a copy of the replay preview without its individual dead letters, small enough to cache."""
        return self._replace(now=counts_only(self.now), found=counts_only(self.found))


@dataclass(frozen=True, slots=True)
class _PreviewSummary(PlanPreview):
    """A replay preview that keeps the counts but not the individual dead letters, so that it can be cached."""

    many: int = 0

    @property
    def selected(self) -> int:
        """Number of dead letters to replay."""
        return self.many


def _preview_with_consent(visit: UserContext, selected: Selection) -> SelectionPreview:
    """Preview which of the selected dead letters a replay would include.

    Those left out because they may already have taken effect are included only if the user agreed to replay exactly
    this set of deliveries.
    """
    preview = _preview(visit, selected)
    if selected.allow_in_doubt:  # the user asked to include them; the digest identifies the agreed set
        consent_digest = preview.found.digest
        if selected.deliveries or visit.param("allow_in_doubt") == consent_digest:
            return preview._replace(allow_in_doubt=True, consent=consent_digest)
        return _preview(visit, replace(selected, allow_in_doubt=False))._replace(consent=consent_digest)
    if ExclusionReason.IN_DOUBT in preview.found.left_out:
        return preview._replace(consent=_preview(visit, replace(selected, allow_in_doubt=True)).found.digest)
    return preview


def _preview(visit: UserContext, selected: Selection) -> SelectionPreview:
    """Preview a replay. If nothing can be replayed and pauses apply, also preview it without the pauses."""
    current_preview = unpaused_preview = visit.app.plans.preview(selected, actor=visit.actor)
    if not current_preview.selected and ExclusionReason.PAUSED in current_preview.left_out:
        unpaused_preview = visit.app.plans.preview(selected, actor=visit.actor, unpaused=True)
    return SelectionPreview(current_preview, unpaused_preview)


def counts_only(preview: PlanPreview) -> PlanPreview:
    """Return a copy of a replay preview that keeps the counts but not the individual dead letters."""
    values = {field.name: getattr(preview, field.name) for field in fields(PlanPreview)}
    return _PreviewSummary(**{**values, "letters": ()}, many=preview.selected)


def _count_dead_letters(visit: UserContext, selected: Selection) -> Sequence[DeadLetterCount]:
    """Count the dead letters that match the selection's filter, by destination and failure reason.

    The filter on unknown outcomes is ignored, because applying it requires inspecting each dead letter.
    """
    return (
        () if selected.deliveries else visit.app.operations.dead_letter_counts(replace(selected.filter, ambiguous=None))
    )


def _freeze_selection(
    visit: UserContext, selected: Selection, query: Mapping[str, str]
) -> tuple[Selection, dict[str, str]]:
    """Give a dead letter selection a fixed end time, and return it with the equivalent URL query parameters.

    This keeps dead letters created after the preview out of the plan. A selection by delivery ID is left unchanged.
    """
    if selected.deliveries:
        return selected, dict(query)
    fixed_filter = selected.filter.replace(until=selected.filter.until or visit.now + 1)
    return replace(selected, filter=fixed_filter), {**query, **filters.absolute_times(fixed_filter)}


def _cache_key(visit: UserContext, query: Mapping[str, str]) -> Hashable:
    """Return a preview's cache key, which includes the user's access restrictions and the active pauses."""
    active_pauses = frozenset((pause.kind, pause.name, pause.paused_at) for pause in visit.pauses)
    access_scope = (visit.actor.tenants, visit.actor.event_types, visit.tenant)
    return (
        "look",  # distinguishes previews from other background tasks
        *access_scope,
        active_pauses,
        visit.param("allow_in_doubt"),  # consent to replay deliveries that may have taken effect
        visit.param("to"),
        visit.param("include"),
        frozenset(query.items() - {("tenant", visit.tenant)}),
    )


@SEARCH.handles
def preview_plan(visit: UserContext) -> Response:
    """Preview a replay without changing anything. Large selections are inspected in the background."""
    selected, query = parse_selection(visit), filters.filter_params(visit)
    # A form submission, or the ``each`` parameter set by the redirect below, looks for a preview already started.
    task = (
        visit.background_queries.find(_cache_key(visit, query))
        if visit.form or visit.param("each") is not None
        else None
    )
    if task is None or (task.age_s > background_queries.RESULT_TTL_S and not visit.form):
        counts = _count_dead_letters(visit, selected)
        frozen_selection, frozen_query = _freeze_selection(visit, selected, query)
        if sum(group.count for group in counts) <= background_queries.MAX_INLINE_DELIVERIES:
            return _render_preview(
                visit, frozen_selection, _preview_with_consent(visit, frozen_selection), frozen_query
            )
        task = visit.background_queries.begin(
            [_cache_key(visit, query), _cache_key(visit, frozen_query)],
            lambda: _preview_with_consent(visit, frozen_selection).without_items(),
            about=PendingPreview(counts, frozen_query, visit.now),
        )
        if not visit.form:
            return visit.redirect("/redrives/new", **_preview_params(visit, query), each=1)
    counts, frozen_query, previewed_at = task.about
    is_done, ledger_error = task.done, task.lost
    if is_done and ledger_error is None:
        return _render_preview(visit, selected, task.result(), frozen_query, previewed_at)
    visit.error = visit.error or ledger_error
    matches = Counter[tuple[str, str]]()
    for group in counts:
        matches[group.destination, group.category] += group.count
    total = sum(matches.values())
    return visit.page(
        "replay-many.html",
        "redrives",
        "New replay",
        again=visit.href("/redrives/new", **_preview_params(visit, query)) if ledger_error else None,
        many=total,
        matches=matches.most_common(),
        takes=background_queries.estimate_duration_us(total),
        query=query,
        making=False,
    )


def _preview_params(visit: UserContext, query: Mapping[str, str]) -> dict[str, str | None]:
    """Return the query parameters for a link back to this replay preview, without the ``each`` parameter."""
    return {
        **query,
        **{name: visit.param(name) for name in ("allow_in_doubt", "incident", *SEARCH.extra_params)},
        "reason": visit.request.query_params.get("reason"),
    }


def _render_preview(
    visit: UserContext,
    selected: Selection,
    preview: SelectionPreview,
    frozen_query: Mapping[str, str],
    previewed_at: int | None = None,
) -> Response:
    """Render the preview. ``previewed_at`` is the start time of a background preview."""
    # These differ only if pauses exclude every dead letter. The page then shows the result after resuming.
    current_preview, shown_preview = preview.now, preview.found
    query = filters.filter_params(visit)
    blockers = [
        cause
        for cause in (ExclusionReason.PAUSED, ExclusionReason.DESTINATION_DISABLED)
        if cause in current_preview.left_out
    ]
    rules = visit.app.plans.rules()
    needs_approval = rules.needs_approval(shown_preview.selected, shown_preview.selected_tenants, visit.actor.role)
    return visit.page(
        "replay-new.html",
        "redrives",
        "New replay",
        found=shown_preview,
        looked_at=previewed_at,
        target_queue=selected.to,
        target_queues=_target_queues(visit, shown_preview),
        to=selected.to or visit.name_or_count(group.destination for group in shown_preview.groups if group.again),
        to_one=next((group.destination for group in shown_preview.groups if group.again), None),
        options=[
            *options(visit, query),
            *([f"--to {selected.to}"] if selected.to else []),
            *(["--include-retryable"] if shown_preview.retryable else []),
        ],
        second=needs_approval,
        shown=_fingerprint(shown_preview, needs_approval=needs_approval),
        over=rules.approve_over if rules.needs_second(shown_preview.selected) else None,
        good_for=rules.good_for,
        delivery=visit.param("delivery"),
        waiting=_has_waiting_matches(visit, shown_preview),
        bound=_violated_rule(visit, shown_preview),
        reason=visit.param("reason") or "",
        allow_in_doubt=preview.consent if preview.allow_in_doubt else None,  # consent to replay possible duplicates
        suggested_reason=_suggested_reason(visit, shown_preview),
        consent=preview.consent,
        consent_lapsed=selected.allow_in_doubt and not preview.allow_in_doubt,
        needs_consent=visit.param("include") == "in_doubt" and ExclusionReason.IN_DOUBT in shown_preview.left_out,
        frozen={**frozen_query, "include": visit.param("include"), "halt": visit.param("halt")},  # with absolute times
        query=query,
        defaults={
            "rate": DEFAULT_RATE.tokens,
            "canary": DEFAULT_CANARY_SIZE,
            "halt": visit.param("halt") or f"{HALT_PERCENT}%",
            "attempts": DEFAULT_REPLAY_ATTEMPTS,
        },
        left_out=[
            (count, *EXCLUSION_LABELS.get(cause, (cause, ""))) for cause, count in shown_preview.left_out.items()
        ],
        checks=[
            check_duplicate_risk(
                visit,
                shown_preview.groups,
                previewed_at or visit.now,
                shown_preview.ambiguities,
                shown_preview.retryable,
            ),
            *preflight_checks(visit, shown_preview, needs_approval),
        ],
        replay_notes=list(replay_notes(shown_preview.as_dict())),
        search_box=None if selected.deliveries else SEARCH.box(visit),
        later=bool(shown_preview.selected and not current_preview.selected),  # replayable only after resuming
        kept=blockers[0] if blockers and not current_preview.selected else None,  # why nothing can be replayed
        **_blocked_destination(visit, current_preview),
        takes=round(shown_preview.selected * 1e6 / DEFAULT_RATE.per_second),  # estimated microseconds
    )


def _target_queues(visit: UserContext, preview: PlanPreview) -> list[str]:
    """Return the queues to which the previewed dead letters could be replayed, if all belong to imported queues."""
    queues = describe_queues(visit.app.queues)
    sources = [queues.get(group.destination) for group in preview.groups]
    return [
        name
        for name, target in sorted(queues.items())
        if sources and target.is_watchable and all(source and not move_problem(source, target) for source in sources)
    ]


def _has_waiting_matches(visit: UserContext, preview: PlanPreview) -> bool:
    """Return whether the selection matches waiting deliveries, which need a retry instead of a replay."""
    if visit.param("delivery") is not None:
        return ExclusionReason.UNDER_WAY in preview.left_out
    waiting_filter = to_waiting_filter(filters.dead_filter(visit))
    return bool(BoundedQueries(visit.app.ledger, visit.actor).deliveries(waiting_filter, after=None, limit=1).items)


def _fingerprint(preview: PlanPreview, *, needs_approval: bool) -> str:
    """Return a fingerprint of the previewed action, which is checked when the form is submitted."""
    return f"{'approve' if needs_approval else 'send'} {preview.digest}"


def _blocked_destination(visit: UserContext, preview: PlanPreview) -> dict[str, Any]:
    """Return template variables that describe the destination whose dead letters were left out of a replay preview.

    ``shut`` is the destination, or None unless there is exactly one. ``trial`` is its last test result if it is paused.
    """
    destination_ids = {group.destination for group in preview.groups if group.left_out}
    blocked_id = next(iter(destination_ids)) if len(destination_ids) == 1 else None
    pause = next(
        (candidate for candidate in visit.pauses if (candidate.kind, candidate.name) == ("destination", blocked_id)),
        None,
    )
    if pause is None or blocked_id not in visit.destinations or visit.event_types is not None:
        return {"shut": blocked_id, "trial": None}
    history = destination_changes(visit.app.ledger, pause.name, visit.actor)
    return {"shut": blocked_id, "trial": last_test_result(history, pause.paused_at)}


def _violated_rule(visit: UserContext, preview: PlanPreview) -> str | None:
    """Return why this replay plan would be rejected, or None, so that the preview page can suggest a remedy.

    ``many`` means too many deliveries for the user's role. ``proof`` means that a fix is required and none has been
    recorded.
    """
    rules = visit.app.plans.rules()
    role_limit = rules.ceiling(visit.actor.role)
    if role_limit is not None and preview.selected > role_limit.deliveries:
        return "many"
    return "proof" if rules.proof_for & set(preview.causes) and preview.without_change(restart_counts=True) else None


def _suggested_reason(visit: UserContext, preview: PlanPreview) -> str:
    """Suggest a replay reason from the pre-flight checks that show a fix, or return "" if any check failed."""
    fixes = [
        shorten_timestamps(evidence.text, visit.now) for evidence in preview.evidence if evidence.name != ORIGIN_DEPTH
    ]
    return "; ".join(fixes[:3]) if all(evidence.ok for evidence in preview.evidence) else ""


def options(visit: UserContext, query: Mapping[str, str]) -> list[str]:
    """Return the equivalent CLI options, using the destination's name instead of its ID."""
    params = dict(query)
    if params.get("destination") in visit.destinations:
        tenant, name = visit.destinations[params["destination"]]
        params = {"tenant": tenant, **params, "destination": name}
    return filters.cli_options(params)


def create(visit: UserContext) -> Response:
    """Create the plan, and start it unless it needs approval. A double submission creates one plan.

    If the selection no longer matches the preview, nothing is created and the updated preview is shown.
    """
    filters.check_bulk_filters(visit)
    selected, replay_pacing, reason = parse_selection(visit), parse_pacing(visit), visit.form.get("reason", "")
    check_reason(reason)
    preview_task = visit.background_queries.find(_cache_key(visit, filters.filter_params(visit)))
    total = sum(
        group.count
        for group in (_count_dead_letters(visit, selected) if preview_task is None else preview_task.about.counts)
    )
    in_background = total > background_queries.MAX_INLINE_DELIVERIES

    def create_plan() -> str:
        try:
            return _create_plan(visit, selected, replay_pacing, reason, in_background=in_background)
        except Forbidden as exc:
            if in_background:  # audit here, because the progress page only displays the error
                visit.denials.record(visit.actor, "plan a replay", exc.message)
            raise

    submission_key = (str(visit.actor), visit.requested_path, frozenset(visit.form.items()))
    task_id = secrets.token_hex(8)
    task = visit.background_queries.begin(
        [submission_key, (str(visit.actor), task_id)],
        create_plan,
        about=PendingPlan(visit.form, total, task_id),
        good_s=_RESUBMIT_S,  # a resubmission within this time reuses the result
        beside=in_background,
        decided=True,  # the task makes changes, so it does not queue behind previews
    )
    if not in_background:
        return visit.redirect(f"/redrives/{task.result()}")
    return visit.redirect(
        f"/redrives/making/{task.about.number}", **_preview_params(visit, filters.filter_params(visit))
    )


def _create_plan(
    visit: UserContext, selected: Selection, replay_pacing: Pacing, reason: str, *, in_background: bool
) -> str:
    """Create the plan if it matches the preview, start it unless it needs approval, and return its ID."""
    preview = _preview_with_consent(visit, selected)
    needs_approval = visit.app.plans.rules().needs_approval(
        preview.now.selected, preview.now.selected_tenants, visit.actor.role
    )
    if preview.now.selected and visit.displayed_values.get("plan") != _fingerprint(
        preview.now, needs_approval=needs_approval
    ):
        if in_background:  # replace the cached preview, so that the next page shows the current selection
            query = filters.filter_params(visit)
            preview_info = PendingPreview(_count_dead_letters(visit, selected), query, visit.now)
            visit.background_queries.begin(
                [_cache_key(visit, query)], preview.without_items, about=preview_info, beside=False
            )
        raise Conflict("the plan has changed since the preview", param="plan", hint="review it and submit again")
    selected = replace(selected, allow_in_doubt=preview.allow_in_doubt)
    view = visit.app.plans.create(selected, reason=reason, actor=visit.actor, pacing=replay_pacing, seen=preview.now)
    if not (view.needs_approval or needs_approval):
        visit.app.releases.start(view.id, actor=visit.actor, attended=True)
    return view.id


def show_progress(visit: UserContext) -> Response:
    """Show progress while a large plan is created, then redirect to the plan or show the error."""
    task = visit.background_queries.find((str(visit.actor), visit.request.path_params["number"]))
    if task is None:
        raise NotFound("this progress page has expired", hint="if the plan was created, it is listed under Replays")
    visit.form, total, _ = task.about
    if not task.done:
        return visit.page(
            "replay-many.html",
            "redrives",
            "New replay",
            again=None,
            many=total,
            matches=(),
            takes=2 * background_queries.estimate_duration_us(total),
            query={},
            making=True,
        )
    try:
        return visit.redirect(f"/redrives/{task.result()}")
    except RedriveError as exc:
        visit.error = exc
        return preview_plan(visit)
