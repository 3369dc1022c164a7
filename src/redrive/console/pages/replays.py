"""The replay list, and the pre-flight checks for a plan."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from starlette.responses import Response

from redrive.access.lookup import MAX_LISTED
from redrive.console.action_results import ActionResult
from redrive.console.charts import progress_segments
from redrive.console.formatting import (
    AWAITING_APPROVAL_BADGE,
    REPLAY_BADGES,
    Badge,
    capitalize_first,
    plural,
    shorten_timestamps,
)
from redrive.console.request_context import UserContext
from redrive.domain.effect import AMBIGUITY_TEXT, Ambiguity
from redrive.domain.release import ReplayState
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.operations.replays.evidence import CELERY_SENDER, ORIGIN_DEPTH
from redrive.operations.replays.preview import PlanPreview, PreviewGroup
from redrive.operations.replays.preview_text import (
    checkpoint_text,
    chord_text,
    errbacks_text,
    last_replay_text,
    retryable_text,
)
lazy from redrive.runtime.internals import AppInternals

_PAGE_SIZE: Final = 50
_MAX_CHECKED: Final = 20
"""Maximum number of destinations checked for reported duplicates."""


class PreflightCheck(NamedTuple):
    """The result of one pre-flight check."""

    icon: str
    tone: str
    name: str
    text: str


def list_replays(visit: UserContext) -> Response:
    """List replays, newest first."""
    replays = visit.app.plans.list(after=visit.param("after"), limit=_PAGE_SIZE, actor=visit.actor)
    running_count = sum(view.standing(visit.now) is ReplayState.RELEASING for view in replays)
    unapproved_count = sum(status_badge(view, visit.now) is AWAITING_APPROVAL_BADGE for view in replays)
    halted_count = sum(view.state is ReplayState.HALTED for view in replays)
    parts = [f"{plural(running_count, 'replay')} running" if running_count else "No replays running"]
    parts += [f"{unapproved_count} awaiting approval"] if unapproved_count else []
    parts += [f"{halted_count} halted"] if halted_count else []
    return visit.page(
        "replays.html",
        "redrives",
        "Replays",
        found=replays,
        title_text=", ".join(parts),
        sign=lambda view: status_badge(view, visit.now),
        portions=progress_segments,
        more=replays[-1].id if len(replays) == _PAGE_SIZE else None,
    )


def status_badge(view: ReplayView, now: int) -> Badge:
    """Return a replay's status badge."""
    state = view.standing(now)
    return AWAITING_APPROVAL_BADGE if view.awaits_approval and state is ReplayState.PLANNED else REPLAY_BADGES[state]


def check_duplicate_risk(
    visit: UserContext, groups: Iterable[PreviewGroup], seen_at: int, ambiguities: Mapping[str, int], retryable: int = 0
) -> PreflightCheck:
    """Check whether the replay could cause duplicate effects.

    ``seen_at`` is the time of the preview, and ``retryable`` is its field of that name.
    """
    unknown_groups = [group for group in groups if group.in_doubt]
    checkpointed = ambiguities.get(Ambiguity.CHECKPOINT, 0)
    destination_ids, unknown_count = (
        {group.destination for group in unknown_groups},
        sum(group.in_doubt for group in unknown_groups) - retryable - checkpointed,
    )
    if not unknown_count and retryable:
        message = "Earlier attempts may have partly run, but no result was lost"
        return PreflightCheck("unsure", "off", "Same risk as a retry", message)
    if not unknown_count and checkpointed:
        return PreflightCheck("yes", "ok", f"{checkpointed:,} partly run", "A replay continues from the checkpoint")
    if not unknown_count and Ambiguity.IDEMPOTENT in ambiguities:
        return PreflightCheck("yes", "ok", "Safe to run again", capitalize_first(AMBIGUITY_TEXT[Ambiguity.IDEMPOTENT]))
    if not unknown_count:
        return PreflightCheck("yes", "ok", "No earlier side effects", "No previous attempt took effect")
    target_text, duplicate_counts = (
        visit.name_or_count(destination_ids),
        [visit.count_duplicates(dst_id, seen_at) for dst_id in list(destination_ids)[:_MAX_CHECKED]],
    )
    error_count, lower_risk = ambiguities.get(Ambiguity.ERROR_RESPONSE, 0), AMBIGUITY_TEXT[Ambiguity.ERROR_RESPONSE]
    if (
        all(group.recognised for group in unknown_groups)
        and len(duplicate_counts) == len(destination_ids)
        and all(duplicate_counts)
    ):
        risk_text = "got an error response" if error_count == unknown_count else "may have taken effect"
        message = (
            f"{unknown_count:,} {risk_text}, "
            f"but {target_text} deduplicates by ID (duplicates reported: {sum(duplicate_counts):,})"
        )
        return PreflightCheck("yes", "ok", "Receiver deduplicates", message)
    if error_count == unknown_count:
        return PreflightCheck(
            "unsure", "off", f"{unknown_count:,} failed with an error response", capitalize_first(lower_risk)
        )
    message = f"Earlier attempts may have taken effect, and there is no evidence of deduplication by {target_text}"
    message += ". Check for side effects first, or exclude these deliveries"
    if error_count:
        message += f". For {error_count:,} more, {lower_risk}"
    return PreflightCheck("unsure", "warn", f"{unknown_count - error_count:,} may be processed twice", message)


def replay_notes(preview: Mapping[str, Any]) -> Iterator[PreflightCheck]:
    """Yield the notes to show beside the button that confirms a replay, given its preview in stored form."""
    if retryable := preview.get("retryable"):
        yield PreflightCheck("retry", "off", "Retryable jobs included", retryable_text(retryable))
    if checkpoints := preview.get("checkpoints"):
        yield PreflightCheck("retry", "off", "Checkpoints", checkpoint_text(checkpoints))
    if last_replay := preview.get("last_replay"):
        yield PreflightCheck("warn", "warn", "Last replay", last_replay_text(last_replay))
    if chord_members := preview.get("chord_members"):
        yield PreflightCheck("warn", "warn", "Chord members", chord_text(chord_members))
    if errbacks_run := preview.get("errbacks_run"):
        yield PreflightCheck("warn", "warn", "Errbacks have run", errbacks_text(errbacks_run))
    for warning in preview.get("order_warnings", ()):
        yield PreflightCheck("warn", "warn", "Sequence order", warning)


def preflight_checks(visit: UserContext, found: PlanPreview, second: bool) -> Iterator[PreflightCheck]:
    """Yield a replay's pre-flight checks: whether a fix was recorded, the user's role limits, and required approval."""
    for evidence in found.evidence:
        icon, tone = ("yes", "ok") if evidence.ok else ("warn", "warn")
        name = {
            "changed": "Settings changed",
            "tested": "Test succeeded",
            "deployed": "New version deployed",
            "restarted": "Workers restarted",
            ORIGIN_DEPTH: "No backlog",
        }.get(evidence.name, evidence.name)
        problems = {ORIGIN_DEPTH: "Backlog in the origin queue", CELERY_SENDER: "No worker"}
        problem = problems.get(evidence.name, "Not fixed yet")
        yield PreflightCheck(
            icon, tone, name if evidence.ok else problem, capitalize_first(shorten_timestamps(evidence.text, visit.now))
        )
    if all(evidence.name == ORIGIN_DEPTH for evidence in found.evidence):
        yield PreflightCheck(
            "todo",
            "warn",
            "No fix recorded",
            "No change has been recorded since these deliveries failed. Describe the fix in the reason field",
        )
    yield from limit_checks(visit, found.tenants, found.selected)
    if second:
        yield PreflightCheck("todo", "warn", "Approval required", "An approver other than you must approve")


def limit_checks(visit: UserContext, tenants: Sequence[str], selected: int) -> Iterator[PreflightCheck]:
    """Yield the checks for the number of tenants and the user's replay size limit."""
    tenant_text = f"All deliveries belong to {tenants[0]}" if len(tenants) == 1 else f"{len(tenants)} tenants"
    tenant_text += " or more" if len(tenants) >= MAX_LISTED else ""
    yield (
        PreflightCheck("yes", "ok", "One tenant", tenant_text)
        if len(tenants) == 1
        else PreflightCheck("warn", "warn", "Several tenants", tenant_text)
    )
    role_limit = AppInternals(visit.app).recovery.ceiling(visit.actor.role)
    if role_limit is not None:
        is_allowed = selected <= role_limit.deliveries
        text = (
            f"{selected:,} selected; your role allows {role_limit.deliveries:,} deliveries at up to {role_limit.rate}"
        )
        yield PreflightCheck(
            *(("yes", "ok") if is_allowed else ("warn", "warn")),
            "Within your limits" if is_allowed else "Over your limits",
            text,
        )


def halt_all(visit: UserContext) -> Response:
    """Halt every replay that the user is allowed to control."""
    halted = visit.app.releases.halt_all(reason=visit.form.get("reason", ""), actor=visit.actor)
    result = ActionResult(f"Paused {plural(len(halted), 'replay')}. Deliveries in progress keep retrying.")
    if not halted:
        result = ActionResult("No replay was paused.", ["None of your replays was running."])
    return visit.report(result, "/redrives")
