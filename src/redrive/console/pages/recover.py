"""The recovery pages: one preview of a retry and a replay, its confirmation, and the result."""

import secrets
from collections import Counter
from collections.abc import Hashable, Mapping
from dataclasses import replace
from functools import partial
from typing import Any, Final, NamedTuple

from starlette.responses import Response

from redrive.console import filters
from redrive.console.background_queries import RESULT_TTL_S
from redrive.console.formatting import EXCLUSION_LABELS
from redrive.console.pages.plan import counts_only, options
from redrive.console.pages.replays import check_duplicate_risk, preflight_checks, replay_notes
from redrive.console.request_context import UserContext
from redrive.console.stopped_replays import describe_excluding
from redrive.domain.actor import Role, require_permission
from redrive.domain.quantities import per_second_by_default
from redrive.domain.recovery import ExclusionReason
from redrive.domain.selectors import OMITTED, without_none
from redrive.domain.values import check_reason
from redrive.errors import Conflict, Forbidden, InvalidInput, NotFound, RedriveError
from redrive.health.bounded_queries import BoundedQueries
from redrive.ledger.records import ABSENT
from redrive.operations.bulk.candidates import has_more_unfinished, to_waiting_filter
from redrive.operations.filtering import to_filter_options
from redrive.operations.recover.report import RecoveryPreview, RecoveryReport, SeenRecovery
from redrive.operations.replays.preview import Selection

_MAX_INLINE: Final = 300
"""Maximum number of waiting deliveries, and of dead letters, inspected during a request."""
_MAX_SCANNED: Final = 5_000
"""Maximum number of unfinished deliveries that a request searches for matches."""
_BRIEF_WAIT_S: Final = 0.05
"""Time that a page waits for a new background task, so that a quick one needs no progress page."""
_RESUBMIT_S: Final = 60
_RESULT_COUNTS: Final = ("retried", "lifted", "trials", "left_out", "newly_dead")


class RecoveryChoices(NamedTuple):
    """The previews behind the form."""

    default: RecoveryPreview
    with_unknown: RecoveryPreview | None
    """The preview if the user also includes the dead letters that may have taken effect. None if there are none."""


def _query(visit: UserContext) -> dict[str, str]:
    """Return the parameters that define the selection: filters, or delivery IDs."""
    return filters.filter_params(visit) | ({"delivery": ids} if (ids := visit.param("delivery")) else {})


def _selection(visit: UserContext) -> Selection:
    filters.check_bulk_filters(visit)
    if not _query(visit):
        raise InvalidInput("no failures are selected", hint="choose Recover next to a failure on the overview")
    ids = without_none(deliveries=filters.delivery_ids(visit))
    return Selection(filters.dead_filter(visit), **ids)


def _options(visit: UserContext, selection: Selection) -> dict[str, Any]:
    """Return the options that the preview and the recovery share. A person confirms each recovery."""
    is_by_filter = not selection.deliveries
    return {
        **to_filter_options(selection.filter),
        "include_retryable": visit.param("include") != "safe",
        "resume": is_by_filter and _resumes(visit),
        "attended": True,
        "actor": visit.actor,
    }


def _resumes(visit: UserContext) -> bool:
    return visit.param("resume") != "0"


def _whole_number(text: str | None) -> int | None:
    return int(text) if text and text.isascii() and text.isdecimal() and len(text) < 19 else None


def _fixed_query(visit: UserContext, selection: Selection, selected_at: int) -> dict[str, Any]:
    """Return the parameters that repeat a preview: absolute times, and the time of the selection."""
    query = _query(visit) | filters.absolute_times(selection.filter)
    return {**query, "resume": None if _resumes(visit) else "0", "include": visit.param("include"), "at": selected_at}


def _is_large(visit: UserContext, selection: Selection) -> bool:
    """Return whether the selection has too many matches, or is too slow to search, for one request."""
    if selection.deliveries:
        return False
    queries = BoundedQueries(visit.app.ledger, visit.actor)
    return (
        has_more_unfinished(visit.app.ledger, _MAX_SCANNED)
        or queries.dead_letters(selection.filter, after=None, limit=_MAX_INLINE).next is not None
        or queries.deliveries(to_waiting_filter(selection.filter), after=None, limit=_MAX_INLINE).next is not None
    )


def _user_key(visit: UserContext) -> Hashable:
    actor = visit.actor
    return "recover", str(actor), actor.role, actor.tenants, actor.event_types


def _load_choices(visit: UserContext, selection: Selection, selected_at: int | None) -> RecoveryChoices:
    def load(selected_at: int | None, *, allow_in_doubt: bool) -> RecoveryPreview:
        preview = visit.app.preview_recovery(
            selection.deliveries or OMITTED,
            selected_at=selected_at,
            allow_in_doubt=allow_in_doubt,
            **_options(visit, selection),
        )
        return replace(preview, replay=counts_only(preview.replay))

    default = load(selected_at, allow_in_doubt=False)
    if ExclusionReason.IN_DOUBT not in default.replay.left_out:
        return RecoveryChoices(default, None)
    with_unknown = load(default.selected_at, allow_in_doubt=True)
    if default.replay.admin_command is None:  # a dead letter that is held for review may also have no replays left
        default = replace(default, replay=replace(default.replay, admin_command=with_unknown.replay.admin_command))
    return RecoveryChoices(default, with_unknown if with_unknown.replay.selected > default.replay.selected else None)


def show_preview(visit: UserContext) -> Response:
    """Preview a recovery. A large selection is inspected in the background while the page refreshes.

    The ``at`` parameter fixes the time of the selection. A rejected form keeps it, so that failures that keep arriving
    cannot invalidate the next confirmation too.
    """
    if not _query(visit):
        return _render(visit, "empty")
    if visit.param("incident") and not visit.has_role(Role.OPERATOR):  # viewers get notices too
        return visit.redirect("/deliveries", **_query(visit), incident=visit.param("incident"))
    require_permission(visit.actor, Role.OPERATOR, "recover deliveries")
    selection, requested_at = _selection(visit), _whole_number(visit.param("at"))
    selected_at = requested_at or visit.now
    key = (_user_key(visit), selection, _resumes(visit), selected_at)
    task = visit.background_queries.find(key) if requested_at else None
    if task is None and not _is_large(visit, selection):
        return _render_preview(visit, selection, _load_choices(visit, selection, requested_at))
    if task is None or task.age_s > RESULT_TTL_S or task.lost or isinstance(visit.error, Conflict):
        visit.error = visit.error or (task.lost if task else None)
        task = visit.background_queries.begin([key], partial(_load_choices, visit, selection, selected_at))
    if not requested_at:
        return visit.redirect(
            "/recover", **_fixed_query(visit, selection, selected_at), incident=visit.param("incident")
        )
    if not task.wait(_BRIEF_WAIT_S):
        return _render(visit, "counting")
    return _render_preview(visit, selection, task.result())


def _describe_filters(query: Mapping[str, str]) -> list[tuple[str, str]]:
    """Return (label, value) for each filter that tells the user which failure is selected."""
    if "," in query.get("delivery", ""):
        return [("selected deliveries", str(query["delivery"].count(",") + 1))]
    values = {name: text for name, text in query.items() if text != ABSENT or name not in ("error", "location")}
    if (category := values.pop("category", None)) and not values.keys() & {"error", "status"}:
        values["last error"] = category.replace("_", " ")
    return [(name.replace("_", " "), text) for name, text in values.items()]


def _render(visit: UserContext, step: str, **variables: Any) -> Response:
    query = _query(visit)
    return visit.page(
        "recover.html",
        "home",
        "Recover",
        step=step,
        query=query,
        described_filters=_describe_filters(query),
        **variables,
    )


def _render_preview(visit: UserContext, selection: Selection, choices: RecoveryChoices) -> Response:
    preview, replay = choices.default, choices.default.replay
    widest = choices.with_unknown or preview
    checks = []
    if replay.selected:
        checks.append(
            check_duplicate_risk(visit, replay.groups, preview.selected_at, replay.ambiguities, replay.retryable)
        )
    if widest.replay.selected:
        checks += preflight_checks(visit, widest.replay, preview.needs_approval)
    needs_consent = visit.param("include") == "in_doubt" or not preview.has_effect
    described = {(block.kind, block.name) for block in preview.blocks}
    left_out = Counter(replay.left_out) - Counter({ExclusionReason.ELSEWHERE: sum(replay.stopped_replays.values())})
    listed_count = sum(replay.left_out.values()) + sum(preview.retry.skipped.values())
    counted = preview.left_out + preview.retry.already_due + preview.retry.skipped.get("awaiting_turn", 0)
    notes = widest.replay.as_dict() | {"retryable": replay.retryable, "order_warnings": replay.order_warnings}
    return _render(
        visit,
        "preview",
        told=[str(pause.number) for pause in visit.pauses if (pause.kind, pause.name) in described],
        preview=preview,
        with_unknown=choices.with_unknown,
        needs_consent=needs_consent,
        fixed_query=_fixed_query(visit, selection, preview.selected_at),
        left_out=[(count, cause, *EXCLUSION_LABELS.get(cause, (cause, ""))) for cause, count in left_out.items()],
        stopped_replays=describe_excluding(visit, replay.stopped_replays),
        unaffected_count=listed_count - counted,  # so that the figures add up to the table
        checks=checks,
        replay_notes=list(replay_notes(notes)),
        options=[
            *(selection.deliveries or options(visit, _query(visit))),
            *(["--include-retryable"] if replay.retryable else []),
            *(["--allow-in-doubt"] if choices.with_unknown and needs_consent else []),
        ],
    )


def confirm(visit: UserContext) -> Response:
    """Start the previewed recovery. A double submission starts it once."""
    selection, reason = _selection(visit), visit.form.get("reason", "")
    check_reason(reason)
    # The checkbox's value is the digest of the preview that includes the dead letters with an unknown outcome.
    consent = visit.form.get("include_unknown")
    selected_at, digest = _whole_number(visit.param("at")), consent or visit.displayed_values.get("digest")
    if selected_at is None or not digest:
        raise InvalidInput("the form does not identify a preview", hint="review the preview and submit it again")
    rate, in_background = visit.form.get("rate", "").strip(), _is_large(visit, selection)

    def start() -> RecoveryReport:
        try:
            return visit.app.recover(
                selection.deliveries or OMITTED,
                allow_in_doubt=bool(consent),
                reason=reason,
                rate=per_second_by_default(rate) or None,
                seen=SeenRecovery(selected_at, digest),
                **_options(visit, selection),
            )
        except Forbidden as exc:
            if in_background:  # audit here, because the result page only displays the error
                visit.denials.record(visit.actor, "recover deliveries", exc.message)
            raise

    task_id = secrets.token_hex(8)
    task = visit.background_queries.begin(
        [(_user_key(visit), selection, digest), (_user_key(visit), task_id)],
        start,
        about=(task_id, visit.form),
        good_s=_RESUBMIT_S,
        beside=in_background,
        decided=True,
    )
    if in_background:
        return visit.redirect("/recover/result", **_fixed_query(visit, selection, selected_at), task=task.about[0])
    return _redirect_to_result(visit, task.result())


def _redirect_to_result(visit: UserContext, result: RecoveryReport) -> Response:
    values = (result.retried, len(result.lifted), len(result.breakers), result.left_out, result.newly_dead)
    counts: Mapping[str, int | None] = {name: value or None for name, value in zip(_RESULT_COUNTS, values, strict=True)}
    replay_id = result.replay and result.replay.id
    return visit.redirect("/recover/result", **_query(visit), **counts, replay=replay_id)


def show_result(visit: UserContext) -> Response:
    """Show what a recovery started, or its progress if it is still being started in the background."""
    if (task_id := visit.param("task")) is not None:
        return _follow_task(visit, task_id)
    replay_id = visit.param("replay")
    return _render(
        visit,
        "result",
        counts={name: _whole_number(visit.param(name)) or 0 for name in _RESULT_COUNTS},
        replay=replay_id and visit.app.plans.show(replay_id, actor=visit.actor),
        address=replay_id and visit.absolute_url(f"/redrives/{replay_id}"),
        admin=visit.has_role(Role.ADMIN) and visit.actor.is_unrestricted,
    )


def _follow_task(visit: UserContext, task_id: str) -> Response:
    task = visit.background_queries.find((_user_key(visit), task_id))
    if task is None:
        raise NotFound("this progress page has expired", hint="if a replay was created, it is listed under Replays")
    if not task.wait(_BRIEF_WAIT_S):
        return _render(visit, "starting")
    try:
        return _redirect_to_result(visit, task.result())
    except RedriveError as exc:
        visit.error, visit.form, visit.stands = exc, task.about[1], "/recover"
        return show_preview(visit)
