"""Routes for planning, approving and running dead-letter replays."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Final

from redrive.api.authorization import Caller, RedriveId
from redrive.api.requests import Kind, read_text, says
from redrive.api.responses import Listed, Tagged
from redrive.api.route import Row
from redrive.api.routes.dead_letters import DeadOnes, selection
from redrive.api.routes.pagination import After, Limit, Nothing, Reason, check_match
from redrive.domain.actor import Role
from redrive.domain.gates import Rate
from redrive.domain.recovery import ATTEMPTS, MAX_GENERATIONS
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.release import CANARY, HALT_PERCENT
from redrive.errors import Conflict
from redrive.ledger.tables.redrives import RedriveView
from redrive.recovery.obstacles import Obstacle
from redrive.recovery.plans import RATE, Difference, Item, Pacing
from redrive.recovery.preview import Selection, Survey
from redrive.recovery.releases import Reason as Why
from redrive.recovery.resend import Resend

Pace = Annotated[
    Rate,
    Kind({"type": "string"}, lambda value, where, caller: Rate.parse(read_text(value, where, caller))),
    says("Replay rate, such as `10/s` or `100/min`."),
]
Canary = Annotated[
    int, says("Size of the canary batch, which must finish before the rest is sent.", minimum=0, maximum=10_000)
]
HaltPercent = Annotated[
    int, says("Halt if more than this percentage of finished deliveries fail again.", minimum=0, maximum=100)
]
Attempts = Annotated[int, says("Maximum attempts per replayed delivery.", minimum=1, maximum=100)]
Digest = Annotated[str | None, says("The preview's digest. Returns 409 if the selection has changed.")]
StartNow = Annotated[bool, says("Start the replay immediately, unless it needs approval.")]
Attended = Annotated[
    bool,
    says("A person has confirmed this replay, so deliveries that failed in an earlier one need no evidence of a fix."),
]


@dataclass(frozen=True, slots=True, kw_only=True)
class Look(DeadOnes):
    """The selection for a replay."""

    doubts_settled: Annotated[
        bool, says("Include deliveries excluded because they may have taken effect. Check with the receiver first.")
    ] = False
    generations: Annotated[
        int, says("Maximum total replays per delivery. Only admins may exceed 3.", minimum=1, maximum=100)
    ] = MAX_GENERATIONS


def preview_redrive(caller: Caller, given: Look) -> Survey:
    """Preview which dead letters a replay would include and exclude, without changing anything."""
    chosen = selection(caller, given, doubts_settled=given.doubts_settled, generations=given.generations)
    return caller.app.plans.look(chosen, actor=caller.actor)


@dataclass(frozen=True, slots=True, kw_only=True)
class NewRedrive(Look):
    """A request to create a replay plan."""

    reason: Annotated[Reason, says("Description of the fix, for the audit log.", minLength=1, maxLength=4000)]
    rate: Pace = RATE
    canary: Canary = CANARY
    halt_percent: HaltPercent = HALT_PERCENT
    attempts: Attempts = ATTEMPTS
    digest: Digest = None
    start: StartNow = False
    attended: Attended = False


def previewed(caller: Caller, chosen: Selection | Resend, digest: str | None) -> Survey:
    """Preview a selection again. Raise :class:`Conflict` if it no longer has the digest that the caller saw."""
    found = caller.app.plans.look(chosen, actor=caller.actor)
    if digest is not None and digest != found.digest:
        raise Conflict("the selection has changed since the preview", param="digest", hint="request a new preview")
    return found


def plan_redrive(caller: Caller, given: NewRedrive) -> RedriveView:
    """Create a replay plan from a fixed set of dead letters.

    Nothing is sent until the plan is started. If `awaits_approval` is true, a second person must approve it first.
    """
    chosen = selection(caller, given, doubts_settled=given.doubts_settled, generations=given.generations)
    how = Pacing(given.rate, given.canary, given.halt_percent, given.attempts)
    return caller.app.plans.create(
        chosen,
        reason=given.reason,
        actor=caller.actor,
        pacing=how,
        seen=previewed(caller, chosen, given.digest),
        start=given.start,
        attended=given.attended,
    )


@dataclass(frozen=True, slots=True)
class Redrives:
    """Pagination for listing replays."""

    after: Annotated[RedriveId | None, says("Pagination cursor: the `next` value of the previous page.")] = None
    limit: Limit = 50


def list_redrives(caller: Caller, given: Redrives) -> Listed[RedriveView]:
    """List replays, newest first."""
    plans, before = caller.app.plans, None
    if given.after is not None:
        before = plans.show(given.after, actor=caller.actor).number
    found = plans.list(before=before, limit=given.limit, actor=caller.actor)
    return Listed(found, found[-1].id if len(found) == given.limit else None)


@dataclass(frozen=True, slots=True)
class OneRedrive:
    """A request that identifies a replay."""

    redrive: RedriveId


def show_redrive(caller: Caller, given: OneRedrive) -> RedriveView:
    """Get a replay's plan, approval and progress."""
    return caller.app.plans.show(given.redrive, actor=caller.actor)


def list_redrive_obstacles(caller: Caller, given: OneRedrive) -> Listed[Obstacle]:
    """List the blocked destinations and missing workers that delay a running replay."""
    return Listed(caller.app.releases.obstacles(given.redrive, actor=caller.actor))


def list_redrive_reasons(caller: Caller, given: OneRedrive) -> Listed[Why]:
    """Count a replay's failed and skipped deliveries by reason."""
    return Listed(caller.app.releases.reasons(caller.app.plans.show(given.redrive, actor=caller.actor).id))


@dataclass(frozen=True, slots=True, kw_only=True)
class RedriveItems:
    """Pagination for a replay's deliveries."""

    redrive: RedriveId
    after: After = None
    limit: Limit = 50


def list_redrive_items(caller: Caller, given: RedriveItems) -> Listed[Item]:
    """List a replay's deliveries with their outcomes, oldest first."""
    found, following = caller.app.plans.items(given.redrive, actor=caller.actor, after=given.after, limit=given.limit)
    return Listed(found, following)


def compare_redrive(caller: Caller, given: OneRedrive) -> Difference:
    """Compare a plan with the current dead letters. This reads every item in the plan."""
    view = caller.app.plans.show(given.redrive, actor=caller.actor)
    return caller.app.plans.diff(view.id, actor=caller.actor)


@dataclass(frozen=True, slots=True, kw_only=True)
class Approval:
    """A request to approve a plan."""

    redrive: RedriveId
    reason: Reason
    digest: Annotated[str | None, says("Digest of the plan that you reviewed. Returns 409 on a mismatch.")] = None


def approve_redrive(caller: Caller, given: Approval) -> RedriveView:
    """Approve another user's plan. The approval covers its exact deliveries and rate until the plan expires."""
    return caller.app.plans.approve(given.redrive, reason=given.reason, actor=caller.actor, digest=given.digest)


@dataclass(frozen=True, slots=True)
class RedriveDecision:
    """A request to reject, halt or end a replay."""

    redrive: RedriveId
    reason: Reason


def reject_redrive(caller: Caller, given: RedriveDecision) -> RedriveView:
    """Reject a plan. Its dead letters stay open."""
    return caller.app.plans.reject(given.redrive, reason=given.reason, actor=caller.actor)


@dataclass(frozen=True, slots=True, kw_only=True)
class Start:
    """A request to start a replay."""

    redrive: RedriveId
    attended: Attended = False


def start_redrive(caller: Caller, given: Start) -> RedriveView:
    """Start a planned replay. Workers run it in the background."""
    return caller.app.releases.start(given.redrive, actor=caller.actor, attended=given.attended)


def halt_redrive(caller: Caller, given: RedriveDecision) -> RedriveView:
    """Halt a replay. Deliveries already attempted continue, including their retries."""
    return caller.app.releases.halt(given.redrive, reason=given.reason, actor=caller.actor)


@dataclass(frozen=True, slots=True)
class Halt:
    """A request to halt all replays."""

    reason: Reason


@dataclass(frozen=True, slots=True)
class Halted:
    """The result of halting all replays."""

    halted: tuple[str, ...]


def halt_redrives(caller: Caller, given: Halt) -> Halted:
    """Halt every running replay that the caller may access.

    Returns 403 after halting them if a shared replay that the caller cannot halt includes the caller's deliveries.
    """
    return Halted(tuple(caller.app.releases.halt_all(reason=given.reason, actor=caller.actor)))


@dataclass(frozen=True, slots=True, kw_only=True)
class Resumption:
    """A request to resume a replay."""

    redrive: RedriveId
    reason: Reason
    rate: Pace | None = None
    attended: Attended = False


def resume_redrive(caller: Caller, given: Resumption) -> RedriveView:
    """Resume a halted replay, optionally at a new rate up to the planned rate."""
    return caller.app.releases.resume(
        given.redrive, reason=given.reason, actor=caller.actor, rate=given.rate, attended=given.attended
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class NewPace:
    """A request to change a replay's rate."""

    redrive: RedriveId
    rate: Pace
    reason: Reason


def pace_redrive(caller: Caller, given: NewPace) -> RedriveView:
    """Change a replay's rate, up to the planned rate."""
    return caller.app.releases.set_rate(given.redrive, given.rate, reason=given.reason, actor=caller.actor)


def end_redrive(caller: Caller, given: RedriveDecision) -> RedriveView:
    """End a replay permanently. Deliveries not yet attempted stay dead letters, available to other plans."""
    return caller.app.releases.end(given.redrive, reason=given.reason, actor=caller.actor)


@dataclass(frozen=True, slots=True)
class ApprovalRule:
    """The approval threshold for replay plans."""

    approve_over: int | None


def show_approval_rule(caller: Caller, given: Nothing) -> Tagged[ApprovalRule]:
    """Get the approval threshold for replay plans. The ETag header identifies its current value."""
    return _tagged(caller.app.plans.rules())


def _tagged(rules: RecoveryRules) -> Tagged[ApprovalRule]:
    over = rules.approve_over
    return Tagged(ApprovalRule(over), f'"{"never" if over is None else over}"')


@dataclass(frozen=True, slots=True)
class NewApprovalRule:
    """A request to set the approval threshold."""

    approve_over: Annotated[
        str,
        says(
            "Plans with more deliveries than this need approval. `never` disables approvals.",
            pattern="^([0-9]{1,9}|never)$",
        ),
    ]
    reason: Reason


def set_approval_rule(caller: Caller, given: NewApprovalRule) -> Tagged[ApprovalRule]:
    """Set the approval threshold for replay plans.

    The threshold applies to all users and overrides their configuration. Send If-Match to detect concurrent changes.
    """
    over, seen = given.approve_over, None
    if caller.if_match is not None:
        seen = caller.app.plans.rules()
        check_match(caller, _tagged(seen).etag, "the approval threshold")
    rules = RecoveryRules.parse({"approve_over": int(over) if over.isdecimal() else over})
    caller.app.plans.approve_over(rules.approve_over, reason=given.reason, actor=caller.actor, seen=seen)
    return show_approval_rule(caller, Nothing())


ROUTES: Final = (
    Row("POST", "/redrives/preview", preview_redrive, Role.VIEWER),
    Row("POST", "/redrives", plan_redrive, Role.OPERATOR),
    Row("GET", "/redrives", list_redrives, Role.VIEWER),
    Row("GET", "/redrives/rules", show_approval_rule, Role.VIEWER),
    Row("POST", "/redrives/rules", set_approval_rule, Role.ADMIN, edits=True),
    Row("POST", "/redrives/halt", halt_redrives, Role.OPERATOR, by_tenants=True, by_events=True),
    Row("GET", "/redrives/{redrive}", show_redrive, Role.VIEWER),
    Row("GET", "/redrives/{redrive}/reasons", list_redrive_reasons, Role.VIEWER),
    Row("GET", "/redrives/{redrive}/obstacles", list_redrive_obstacles, Role.VIEWER),
    Row("GET", "/redrives/{redrive}/items", list_redrive_items, Role.VIEWER),
    Row("GET", "/redrives/{redrive}/changes", compare_redrive, Role.VIEWER),
    Row("POST", "/redrives/{redrive}/approve", approve_redrive, Role.APPROVER),
    Row("POST", "/redrives/{redrive}/reject", reject_redrive, Role.OPERATOR),
    Row("POST", "/redrives/{redrive}/start", start_redrive, Role.OPERATOR),
    Row("POST", "/redrives/{redrive}/halt", halt_redrive, Role.OPERATOR),
    Row("POST", "/redrives/{redrive}/resume", resume_redrive, Role.OPERATOR),
    Row("POST", "/redrives/{redrive}/rate", pace_redrive, Role.OPERATOR),
    Row("POST", "/redrives/{redrive}/end", end_redrive, Role.OPERATOR),
)
