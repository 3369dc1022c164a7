"""Replay plans. A plan is an immutable set of dead letters, so an approval covers exactly the author's selection."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from operator import attrgetter
from typing import Final

from redrive.access import lookup
from redrive.access.declaration import BY_EVENT_TYPE, get, operation, post
from redrive.domain.actor import Role, is_unrestricted_actor
from redrive.domain.etags import ETag
from redrive.domain.recovery_rules import ApprovalThreshold, RecoveryRules, is_same_person
from redrive.domain.release import ReplayState
from redrive.domain.selectors import require_tenant_of_key
from redrive.errors import Conflict, Forbidden, InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import reservations
from redrive.ledger.queries.criteria import PARAMETERS
from redrive.ledger.records import PageTuple, Record, format_iso
from redrive.ledger.statements import sql
from redrive.ledger.tables import replay_plans
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.tx import Tx
from redrive.operations.replays import rules
from redrive.operations.replays.copy_plans import FindQueues
from redrive.operations.replays.kinds.base import invalid_cursor
from redrive.operations.replays.kinds.registry import kind_of
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.planner import ReplayPlanner, audit_facts
from redrive.operations.replays.preview import PlanPreview, SeenPlan, Selection
from redrive.process.argument_types import require_type

_MIN_DIGEST_LENGTH: Final = 4
"""Minimum length of the digest prefix in an approval."""


@dataclass(frozen=True, slots=True)
class PlanDiff(Record):
    """Changes to a plan's selection since the plan was created."""

    gone: Mapping[str, int]
    """Number of planned deliveries that can no longer be replayed, by reason."""
    left_out: Mapping[str, int]
    """Number of deliveries that the same selection would exclude now, by reason."""
    new: int
    """Number of eligible dead letters that match the selection now but are not in the plan."""


@dataclass(frozen=True, slots=True)
class ReplayItem(Record):
    """One delivery in a replay."""

    delivery: str | None
    """Delivery ID, or None if ledger retention has deleted the delivery or a resend has not created it."""
    state: str
    """``to_go``, ``under_way``, ``delivered``, ``failed`` or ``skipped``."""
    why: str | None
    at: int | None
    in_doubt: bool
    """Whether the delivery may already have taken effect when the plan was created."""
    event: str | None = None
    """The ``evt_`` ID of a webhook's event."""
    original: str | None = None
    """In a resend other than a backfill, or a replay to another queue, the ID of the delivery that is sent again."""
    tenant: str | None = None
    """The delivery's tenant, or None if ledger retention has deleted a replayed delivery."""
    event_id: str | None = None
    """The event ID that the publisher supplied, or None for a job or if ledger retention has deleted it."""


class Plans:
    """Preview, create and approve replay plans. Available as ``app.plans``.

    Methods block. In a coroutine, call them with ``asyncio.to_thread``.
    """

    def __init__(self, ledger: Ledger, rules: RecoveryRules | None = None, *, queues: FindQueues = dict) -> None:
        self._ledger = ledger
        self._queues = queues
        self._rules = rules or RecoveryRules()
        self._planner = ReplayPlanner(ledger, self._rules, queues)

    @operation(Role.VIEWER, "view the replay rules", route=get("/redrives/rules", "show_approval_rule"))
    def rules(self, *, actor: str = "library") -> RecoveryRules:
        """Return the effective replay rules. An approval threshold in the ledger overrides the configured one."""
        return self._ledger.read_sync(lambda tx: rules.effective_rules(tx, self._rules))

    @operation(Role.ADMIN, "change the approval threshold", route=post("/redrives/rules", "set_approval_rule"))
    def set_approval_threshold(
        self, most: ApprovalThreshold, *, reason: str, actor: str = "library", seen: RecoveryRules | ETag | None = None
    ) -> RecoveryRules:
        """Set the approval threshold for all users of this ledger, overriding their configuration. Return the rules.

        Args:
            most: Plans with more deliveries than this need a second person's approval. None disables approvals.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log. Requires the admin role.
            seen: Earlier result of :meth:`rules`, to detect a concurrent change.

        Raises:
            Conflict: The current threshold differs from ``seen``.
        """
        self._ledger.transact_sync(
            lambda tx, now: rules.approve_over(tx, now, self._rules, most, reason=reason, actor=actor, seen=seen),
            "operator",
        )
        return replace(self._rules, approve_over=most)

    @operation(Role.VIEWER, "preview a replay", BY_EVENT_TYPE, post("/redrives/preview", "preview_redrive"))
    def preview(self, selection: Selection, *, actor: str = "library", unpaused: bool = False) -> PlanPreview:
        """Preview which dead letters a replay would include and exclude, without changing anything.

        Args:
            selection: Dead letters to match.
            actor: User whose permissions apply.
            unpaused: Preview as if nothing were paused.

        Raises:
            NotFound: The selection names an unknown delivery, destination, handler or tenant.
            InvalidInput: The queue named by ``to`` is not configured, cannot be watched or cannot carry the messages.
        """
        require_type(selection, Selection, "selection")
        return self._planner.preview(selection, actor, unpaused=unpaused)

    @operation(Role.OPERATOR, "plan a replay", BY_EVENT_TYPE, post("/redrives", "plan_redrive"))
    def create(
        self,
        selection: Selection,
        *,
        reason: str,
        actor: str = "library",
        pacing: Pacing | None = None,
        seen: PlanPreview | SeenPlan | None = None,
        start: bool = False,
        attended: bool = False,
    ) -> ReplayView:
        """Save a selection as a replay plan and return the plan.

        The plan needs approval if it exceeds ``approve_over``, or if an operator's selection covers several tenants.

        Args:
            selection: Dead letters to replay.
            reason: Explanation for the audit log.
            actor: User to authorize and record as the author.
            pacing: Rate and safety settings. Defaults to ``Pacing()``.
            seen: Result of :meth:`preview`. The plan then contains exactly the previewed dead letters.
            start: Start the replay immediately, unless it needs approval.
            attended: A person has confirmed this replay, so deliveries that failed in an earlier one need no evidence
                of a fix.

        Raises:
            InvalidInput: No dead letter is eligible. Nothing is saved.
            Forbidden: The plan exceeds the actor's permissions. Nothing is saved.
            Conflict: Some deliveries are now in another replay, or required evidence of a fix is missing.
        """
        require_type(selection, Selection, "selection")
        if start and seen is None:
            filters = [parameter.name for parameter in PARAMETERS if getattr(selection.filter, parameter.field)]
            require_tenant_of_key(filters, actor, lambda: self._planner.preview(selection, actor).tenants)
        return self._planner.create(
            selection, reason=reason, actor=actor, pacing=pacing or Pacing(), seen=seen, start=start, attended=attended
        )

    @operation(Role.VIEWER, "view replays", BY_EVENT_TYPE, get("/redrives", "list_redrives", cursor=attrgetter("id")))
    def list(
        self, *, before: int | None = None, after: str | None = None, limit: int = 50, actor: str = "library"
    ) -> Sequence[ReplayView]:
        """List replays, newest first.

        Args:
            before: List only replays with a lower ledger-wide ``number``. Requires access to all tenants.
            after: ID of the last replay on the previous page, instead of ``before``.
            limit: Maximum number of replays to return.
            actor: User whose permissions filter the list.
        """
        if before is not None and not is_unrestricted_actor(actor):  # the numbers would reveal other tenants' activity
            raise Forbidden("before requires unrestricted access", param="before", hint="paginate with after")
        if before is not None and before < 1:  # the API omits the numbers, so a client's are 0
            raise InvalidInput("before must be at least 1", param="before", hint="pass after=replay.id")

        def query(tx: Tx) -> Sequence[ReplayView]:
            visible_replays: list[ReplayView] = []
            last_number = before if after is None else lookup.resolve_replay(tx, actor, after).number
            while len(visible_replays) < limit and (page := replay_plans.list_replays(tx, None, last_number, limit)):
                last_number = page[-1].number
                visible_replays += [view for view in page if lookup.can_view_replay(actor, view)]
            return visible_replays[:limit]

        return self._ledger.read_sync(query)

    @operation(Role.VIEWER, "view replays", BY_EVENT_TYPE, get("/redrives/{redrive}", "show_redrive"))
    def show(self, replay_id: str, *, actor: str = "library") -> ReplayView:
        """Return a replay's current state.

        Args:
            replay_id: Replay ID (``rdr_...``).
            actor: User whose permissions apply.

        Raises:
            NotFound: The replay does not exist, or the actor may not access it.
        """
        return self._ledger.read_sync(lambda tx: lookup.resolve_replay(tx, actor, replay_id))

    @operation(Role.VIEWER, "view replays", BY_EVENT_TYPE, get("/redrives/{redrive}/items", "list_redrive_items"))
    def items(
        self, replay_id: str, *, actor: str = "library", after: str | None = None, limit: int = 50
    ) -> PageTuple[ReplayItem]:
        """List the deliveries in a replay with their outcomes, oldest first.

        Args:
            replay_id: Replay ID.
            actor: User whose permissions apply.
            after: Cursor returned with the previous page.
            limit: Maximum number of items to return.

        Returns:
            The items and the cursor of the next page, which is None on the last page.
        """
        view = self.show(replay_id, actor=actor)
        anchor_id, _, offset = (after or ".0").partition(".")
        if not (offset.isascii() and offset.isdecimal() and len(offset) < 19):
            raise invalid_cursor()
        items, cursor = self._ledger.read_sync(lambda tx: kind_of(view).items(tx, view, anchor_id, int(offset), limit))
        return PageTuple([ReplayItem(**item) for item in items], cursor)

    @operation(Role.VIEWER, "view replays", BY_EVENT_TYPE, get("/redrives/{redrive}/changes", "compare_redrive"))
    def diff(self, replay_id: str, *, actor: str = "library") -> PlanDiff:
        """Compare a plan with the current dead letters. This reads every item in the plan.

        Args:
            replay_id: Replay ID.
            actor: User whose permissions apply.
        """
        view = self.show(replay_id, actor=actor)
        return PlanDiff(*kind_of(view).diff(self._ledger, view, self._queues, actor))

    @operation(Role.APPROVER, "approve a replay", BY_EVENT_TYPE, post("/redrives/{redrive}/approve", "approve_redrive"))
    def approve(self, replay_id: str, *, reason: str, actor: str, digest: str | None = None) -> ReplayView:
        """Approve another user's plan. The approval covers its exact items and rate until the plan expires.

        Args:
            replay_id: Replay ID.
            reason: Explanation for the audit log.
            actor: The approver.
            digest: Digest of the plan that the approver reviewed, or a prefix of at least 4 characters.

        Raises:
            Forbidden: The actor is the plan's author or lacks the approver role.
            Conflict: The digest does not match, or the plan is already approved or no longer in the ``planned`` state.
        """

        def write(tx: Tx, now: int) -> ReplayView:
            view = self._lock_planned(tx, now, replay_id, actor)
            if is_same_person(actor, view.author):
                raise Forbidden(f"{actor} created this plan, so a different user must approve it", param="actor")
            if digest is not None and len(digest) < _MIN_DIGEST_LENGTH:
                raise InvalidInput(
                    f"the digest is too short; use at least {_MIN_DIGEST_LENGTH} characters", param="digest"
                )
            if digest is not None and not view.digest.startswith(digest.lower()):
                raise Conflict("the digest does not match this plan", param="digest", hint="review the plan again")
            if view.approver is not None:
                raise Conflict(f"this plan was already approved by {view.approver}", param="id")
            tx.run(sql("replay_approve"), (view.number, str(actor), now, reason, view.digest))
            approved_terms = audit_facts(
                digest=view.digest,
                selected=view.selected,
                rate=view.rate,
                expires_at=format_iso(view.expires_at),
                to=view.target_queue,
                retryable=view.shown.get("retryable") or None,
            )
            append_audit(tx, now, actor, "redrive.approve", view.id, reason, None, approved_terms)
            return replay_plans.get_replay(tx, replay_id)

        return self._ledger.transact_sync(write, "operator")

    @operation(Role.OPERATOR, "reject a replay", BY_EVENT_TYPE, post("/redrives/{redrive}/reject", "reject_redrive"))
    def reject(self, replay_id: str, *, reason: str, actor: str) -> ReplayView:
        """Reject a plan. Its dead letters stay open and become available to other plans.

        Args:
            replay_id: Replay ID.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.

        Raises:
            Conflict: The plan is no longer in the ``planned`` state.
        """

        def write(tx: Tx, now: int) -> ReplayView:
            view = self._lock_planned(tx, now, replay_id, actor)
            tx.run(sql("replay_decide"), (view.number, ReplayState.REJECTED, now, str(actor), reason))
            tx.run(sql("replay_end"), (view.number, ReplayState.REJECTED, now))
            append_audit(tx, now, actor, "redrive.reject", view.id, reason, None, audit_facts(digest=view.digest))
            return replay_plans.get_replay(tx, replay_id)

        rejected = self._ledger.transact_sync(write, "operator")
        reservations.settle(self._ledger, rejected.id)
        return rejected

    def _lock_planned(self, tx: Tx, now: int, replay_id: str, actor: str) -> ReplayView:
        view = lookup.resolve_replay(tx, actor, replay_id, lock=True)
        if view.standing(now) is not ReplayState.PLANNED:
            raise Conflict(
                f"cannot approve or reject: the plan is {view.standing(now)}",
                param="id",
                hint=f"redrive show {view.id}",
            )
        return view
