"""Routes for planning and listing dead-letter replays."""

from dataclasses import dataclass, field, replace
from typing import Annotated, Final

from redrive.api.authorization import Caller, ReplayId
from redrive.api.requests import field_doc
from redrive.api.responses import PageResponse, TaggedResponse
from redrive.api.route import service_route
from redrive.api.routes.dead_letters import DeadLetterFilterParams, selection
from redrive.api.routes.pagination import After, EmptyRequest, Limit, Pace, Reason, check_match
from redrive.domain.etags import threshold_etag
from redrive.domain.recovery import DEFAULT_REPLAY_ATTEMPTS, MAX_GENERATIONS
from redrive.domain.recovery_rules import RecoveryRules, ReplayLimit
from redrive.domain.release import DEFAULT_CANARY_SIZE, HALT_PERCENT
from redrive.errors import Conflict, Forbidden
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.operations.replays.plans import DEFAULT_RATE, Pacing, Plans, ReplayItem
from redrive.operations.replays.preview import PlanPreview, Selection
from redrive.operations.replays.resend import Resend

Canary = Annotated[
    int, field_doc("Size of the canary batch, which must finish before the rest is sent.", minimum=0, maximum=10_000)
]
HaltPercent = Annotated[
    int, field_doc("Halt if more than this percentage of finished deliveries fail again.", minimum=0, maximum=100)
]
Attempts = Annotated[int, field_doc("Maximum attempts per replayed delivery.", minimum=1, maximum=100)]
Digest = Annotated[str | None, field_doc("The preview's digest. Returns 409 if the selection has changed.")]
StartNow = Annotated[bool, field_doc("Start the replay immediately, unless it needs approval.")]
Unpaused = Annotated[bool, field_doc("Preview as if nothing were paused.")]
AllowInDoubt = Annotated[
    bool, field_doc("Include deliveries excluded because they may have taken effect. Check with the receiver first.")
]
IncludeRetryable = Annotated[
    bool, field_doc("Include jobs excluded only because they raised an exception that their own policy retries.")
]
Generations = Annotated[
    int, field_doc("Maximum total replays per delivery. Only admins may exceed 3.", minimum=1, maximum=100)
]
Attended = Annotated[
    bool,
    field_doc(
        "A person has confirmed this replay, so deliveries that failed in an earlier one need no evidence of a fix."
    ),
]


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplaySelectionParams(DeadLetterFilterParams):
    """The selection for a replay."""

    allow_in_doubt: AllowInDoubt = False
    include_retryable: IncludeRetryable = False
    generations: Generations = MAX_GENERATIONS
    to: Annotated[
        str | None, field_doc("Configured queue that gets the imported messages instead of their origin.")
    ] = None


def _replay_selection(caller: Caller, given: ReplaySelectionParams) -> Selection:
    dead_letters = selection(caller, given, allow_in_doubt=given.allow_in_doubt, generations=given.generations)
    return replace(dead_letters, to=given.to, include_retryable=given.include_retryable)


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplayPreview(ReplaySelectionParams):
    """A request to preview a replay."""

    unpaused: Unpaused = False


def preview_redrive(caller: Caller, given: ReplayPreview) -> PlanPreview:
    """Preview which dead letters a replay would include and exclude, without changing anything."""
    return caller.app.plans.preview(_replay_selection(caller, given), actor=caller.actor, unpaused=given.unpaused)


@dataclass(frozen=True, slots=True, kw_only=True)
class NewReplay(ReplaySelectionParams):
    """A request to create a replay plan."""

    reason: Annotated[Reason, field_doc("Description of the fix, for the audit log.", minLength=1, maxLength=4000)]
    rate: Pace = DEFAULT_RATE
    canary: Canary = DEFAULT_CANARY_SIZE
    halt_percent: HaltPercent = HALT_PERCENT
    attempts: Attempts = DEFAULT_REPLAY_ATTEMPTS
    digest: Digest = None
    start: StartNow = False
    attended: Attended = False


def verify_preview(caller: Caller, chosen: Selection | Resend, digest: str | None) -> PlanPreview:
    """Preview a selection again. Raise :class:`Conflict` if it no longer has the digest that the caller saw."""
    preview = caller.app.plans.preview(chosen, actor=caller.actor)
    if digest is not None and digest != preview.digest:
        raise Conflict("the selection has changed since the preview", param="digest", hint="request a new preview")
    return preview


def plan_redrive(caller: Caller, given: NewReplay) -> ReplayView:
    """Create a replay plan from a fixed set of dead letters.

    Nothing is sent until the plan is started. If `awaits_approval` is true, a second person must approve it first.
    """
    dead_letters = _replay_selection(caller, given)
    pacing = Pacing(given.rate, given.canary, given.halt_percent, given.attempts)
    return caller.app.plans.create(
        dead_letters,
        reason=given.reason,
        actor=caller.actor,
        pacing=pacing,
        seen=verify_preview(caller, dead_letters, given.digest),
        start=given.start,
        attended=given.attended,
    )


@dataclass(frozen=True, slots=True)
class ReplayQuery:
    """Pagination for listing replays."""

    after: Annotated[ReplayId | None, field_doc("Pagination cursor: the `next` value of the previous page.")] = None
    before: Annotated[
        int | None,
        field_doc("List only replays with a lower ledger-wide number. Requires an unrestricted token.", minimum=1),
    ] = field(default=None, kw_only=True)
    limit: Limit = 50


def list_redrives(caller: Caller, given: ReplayQuery) -> PageResponse[ReplayView]:
    """List replays, newest first."""
    if (
        given.before is not None and not caller.actor.is_unrestricted
    ):  # the numbers would reveal other tenants' activity
        raise Forbidden("before requires an unrestricted token", param="before", hint="paginate with after")
    views = caller.app.plans.list(before=given.before, after=given.after, limit=given.limit, actor=caller.actor)
    return PageResponse(views, views[-1].id if len(views) == given.limit else None)


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplayItemQuery:
    """Pagination for a replay's deliveries."""

    redrive: ReplayId
    after: After = None
    limit: Limit = 50


def list_redrive_items(caller: Caller, given: ReplayItemQuery) -> PageResponse[ReplayItem]:
    """List a replay's deliveries with their outcomes, oldest first."""
    items, next_cursor = caller.app.plans.items(given.redrive, actor=caller.actor, after=given.after, limit=given.limit)
    return PageResponse(items, next_cursor)


@dataclass(frozen=True, slots=True)
class ApprovalRule:
    """The approval thresholds and limits for replays."""

    approve_over: int | None
    approve_discard_over: int | None
    proof_for: tuple[str, ...]
    good_for_us: int
    operator: ReplayLimit
    approver: ReplayLimit


def show_approval_rule(caller: Caller, given: EmptyRequest) -> TaggedResponse[ApprovalRule]:
    """Get the approval thresholds and limits for replays. The ETag header identifies the value of `approve_over`."""
    return _rule_with_etag(caller.app.plans.rules(actor=caller.actor))


def _rule_with_etag(rules: RecoveryRules) -> TaggedResponse[ApprovalRule]:
    threshold = rules.approve_over
    other_fields = (
        rules.approve_discard_over,
        tuple(sorted(rules.proof_for)),
        rules.good_for,
        rules.operator,
        rules.approver,
    )
    return TaggedResponse(ApprovalRule(threshold, *other_fields), threshold_etag(threshold))


@dataclass(frozen=True, slots=True)
class NewApprovalRule:
    """A request to set the approval threshold."""

    approve_over: Annotated[
        str,
        field_doc(
            "Plans with more deliveries than this need approval. `never` disables approvals.",
            pattern="^([0-9]{1,9}|never)$",
        ),
    ]
    reason: Reason


def set_approval_rule(caller: Caller, given: NewApprovalRule) -> TaggedResponse[ApprovalRule]:
    """Set the approval threshold for replay plans.

    The threshold applies to all users and overrides their configuration. Send If-Match to detect concurrent changes.
    """
    threshold, current_rules = given.approve_over, None
    if caller.if_match is not None:
        current_rules = caller.app.plans.rules(actor=caller.actor)
        check_match(caller, _rule_with_etag(current_rules).etag, "the approval threshold")
    rules = RecoveryRules.parse({"approve_over": int(threshold) if threshold.isdecimal() else threshold})
    caller.app.plans.set_approval_threshold(
        rules.approve_over, reason=given.reason, actor=caller.actor, seen=current_rules
    )
    return show_approval_rule(caller, EmptyRequest())


ROUTES: Final = (
    service_route("POST", "/redrives/preview", preview_redrive, Plans.preview),
    service_route("POST", "/redrives", plan_redrive, Plans.create),
    service_route("GET", "/redrives", list_redrives, Plans.list),
    service_route("GET", "/redrives/rules", show_approval_rule, Plans.rules),
    service_route("POST", "/redrives/rules", set_approval_rule, Plans.set_approval_threshold, edits=True),
    service_route("GET", "/redrives/{redrive}/items", list_redrive_items, Plans.items),
)
