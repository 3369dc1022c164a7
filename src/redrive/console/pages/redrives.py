"""The replay list, and the pre-flight checks for a plan."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from starlette.responses import Response

from redrive.console.charts import portions
from redrive.console.formatting import AWAITS, REDRIVES, Badge, dated, plural, sentence
from redrive.console.request_context import UserContext
from redrive.domain.effect import AMBIGUITY_TEXT, Ambiguity
from redrive.domain.release import ReplayState
from redrive.ledger.tables.redrives import RedriveView
from redrive.recovery.evidence import ORIGIN_DEPTH
from redrive.recovery.preview import PlanPreview, PreviewGroup

_PAGE: Final = 50
_MAX_CHECKED: Final = 20
"""Maximum number of destinations checked for reported duplicates."""


class PreflightCheck(NamedTuple):
    """The result of one pre-flight check."""

    icon: str
    tone: str
    name: str
    text: str


def listed(visit: UserContext) -> Response:
    """List replays, newest first."""
    after, before = visit.given("after"), None
    if after is not None:
        before = visit.app.plans.show(after, actor=visit.actor).number
    found = visit.app.plans.list(before=before, limit=_PAGE, actor=visit.actor)
    going = sum(view.standing(visit.now) is ReplayState.RELEASING for view in found)
    waiting = sum(view.awaits_approval and view.standing(visit.now) is ReplayState.PLANNED for view in found)
    parts = [f"{plural(going, 'replay')} running"] if going else []
    parts += [f"{waiting} awaiting approval"] if waiting else []
    return visit.page(
        "redrives.html",
        "redrives",
        "Replays",
        state=" ".join(view.state for view in found),
        found=found,
        title_text=", ".join(parts) or "No replays running",
        sign=lambda view: sign(view, visit.now),
        portions=portions,
        more=found[-1].id if len(found) == _PAGE else None,
    )


def sign(view: RedriveView, now: int) -> Badge:
    """Return a replay's status badge."""
    standing = view.standing(now)
    return AWAITS if view.awaits_approval and standing is ReplayState.PLANNED else REDRIVES[standing]


def twice(
    visit: UserContext, groups: Iterable[PreviewGroup], seen_at: int, ambiguities: Mapping[str, int]
) -> PreflightCheck:
    """Check whether the replay could cause duplicate effects. ``seen_at`` is the time of the preview."""
    doubted = [group for group in groups if group.in_doubt]
    in_doubt, many = {group.destination for group in doubted}, sum(group.in_doubt for group in doubted)
    if not many and Ambiguity.IDEMPOTENT in ambiguities:
        return PreflightCheck("yes", "ok", "Safe to run again", sentence(AMBIGUITY_TEXT[Ambiguity.IDEMPOTENT]))
    if not many:
        return PreflightCheck("yes", "ok", "No earlier side effects", "No previous attempt took effect")
    to, repeats = visit.several(in_doubt), [visit.repeats(one, seen_at) for one in list(in_doubt)[:_MAX_CHECKED]]
    if all(group.recognised for group in doubted) and len(repeats) == len(in_doubt) and all(repeats):
        told = f"{many:,} may have taken effect, but {to} deduplicates by ID (duplicates reported: {sum(repeats):,})"
        return PreflightCheck("yes", "ok", "Receiver deduplicates", told)
    errors, lower_risk = ambiguities.get(Ambiguity.ERROR_RESPONSE, 0), AMBIGUITY_TEXT[Ambiguity.ERROR_RESPONSE]
    if errors == many:
        return PreflightCheck("unsure", "off", f"{many:,} failed with an error response", sentence(lower_risk))
    told = f"Earlier attempts may have taken effect, and there is no evidence of deduplication by {to}"
    told += ". Check for side effects first, or exclude these deliveries"
    if errors:
        told += f". For {errors:,} more, {lower_risk}"
    return PreflightCheck("unsure", "warn", f"{many - errors:,} may be processed twice", told)


def checks(visit: UserContext, found: PlanPreview, second: bool) -> Iterator[PreflightCheck]:
    """Yield a replay's pre-flight checks: whether a fix was recorded, the user's role limits, and required approval."""
    for one in found.evidence:
        icon, tone = ("yes", "ok") if one.ok else ("warn", "warn")
        name = {
            "changed": "Settings changed",
            "tested": "Test succeeded",
            "deployed": "New version deployed",
            "restarted": "Workers restarted",
            ORIGIN_DEPTH: "No backlog",
        }.get(one.name, one.name)
        problem = "Backlog in the origin queue" if one.name == ORIGIN_DEPTH else "Not fixed yet"
        yield PreflightCheck(icon, tone, name if one.ok else problem, sentence(dated(one.text, visit.now)))
    if all(one.name == ORIGIN_DEPTH for one in found.evidence):
        yield PreflightCheck(
            "todo",
            "warn",
            "No fix recorded",
            "No change has been recorded since these deliveries failed. Describe the fix in the reason field",
        )
    yield from bounds(visit, found.tenants, found.selected)
    if second:
        yield PreflightCheck("todo", "warn", "Approval required", "An approver other than you must approve")


def bounds(visit: UserContext, tenants: Sequence[str], selected: int) -> Iterator[PreflightCheck]:
    """Yield the checks for the number of tenants and the user's replay size limit."""
    whose = f"All deliveries belong to {tenants[0]}" if len(tenants) == 1 else f"{len(tenants)} tenants"
    yield (
        PreflightCheck("yes", "ok", "One tenant", whose)
        if len(tenants) == 1
        else PreflightCheck("warn", "warn", "Several tenants", whose)
    )
    ceiling = visit.app.recovery.ceiling(visit.actor.role)
    if ceiling is not None:
        fine = selected <= ceiling.deliveries
        text = f"{selected:,} selected; your role allows {ceiling.deliveries:,} deliveries at up to {ceiling.rate}"
        yield PreflightCheck(
            *(("yes", "ok") if fine else ("warn", "warn")), "Within your limits" if fine else "Over your limits", text
        )


def halt_all(visit: UserContext) -> Response:
    """Halt every replay that the user is allowed to control."""
    visit.app.releases.halt_all(reason="halted from the console", actor=visit.actor)
    return visit.go("/redrives")
