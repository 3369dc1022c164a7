"""Replay plans. A plan is an immutable set of dead letters, so an approval covers exactly the author's selection."""

import json
import secrets
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

from redrive.access import lookup
from redrive.access.declaration import BY_EVENT_TYPE, get, operation, post
from redrive.domain.actor import Role, role_of
from redrive.domain.identity import to_text
from redrive.domain.limits import Rate
from redrive.domain.plan_wording import resend_wording
from redrive.domain.recovery import DEFAULT_REPLAY_ATTEMPTS, MAX_GENERATIONS, ExclusionReason
from redrive.domain.recovery_rules import RecoveryRules, is_same_person
from redrive.domain.release import DEFAULT_CANARY_SIZE, HALT_PERCENT, ReplayState
from redrive.domain.units import HOUR
from redrive.domain.values import check_label, check_reason
from redrive.errors import Conflict, Forbidden, InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import reservations
from redrive.ledger.records import Record, format_iso
from redrive.ledger.statements import sql
from redrive.ledger.tables import replay_plans
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.tx import Tx
from redrive.operations.replays import copy_plans, resend, rules
from redrive.operations.replays.access import can_be_tested, check_fixed, check_person, verification_command
from redrive.operations.replays.copy_plans import FindQueues
from redrive.operations.replays.kinds.base import invalid_cursor
from redrive.operations.replays.kinds.registry import kind_of, kind_of_preview, kind_of_selection
from redrive.operations.replays.preview import PlanPreview, Selection, restrict_selection
from redrive.operations.replays.resend import Resend

DEFAULT_RATE: Final = Rate(10, per_us=1_000_000)
"""Default replay rate of 10 per second, low enough not to overload a receiver that has just recovered."""
_CHUNK_SIZE: Final = 2000
"""Number of items written per transaction, so that other writers are not blocked for long."""
_ABANDONED_AFTER_US: Final = HOUR
"""Age at which a partly written plan is assumed to belong to a crashed process."""
_RESUME_FIRST_HINT: Final = "resume the paused work first; the replay's canary batch cannot be sent during a pause"
_MIN_DIGEST_LENGTH: Final = 4
"""Minimum length of the digest prefix in an approval."""


@dataclass(frozen=True, slots=True)
class Pacing:
    """The rate and safety settings of a replay. The default rate is 10 deliveries per second."""

    rate: Rate = DEFAULT_RATE
    canary: int = DEFAULT_CANARY_SIZE
    """Size of the canary batch, which must finish before the rest is sent. From 0 (no canary) to 10,000."""
    halt_percent: int = HALT_PERCENT
    """Halt automatically if more than this percentage of finished deliveries fail again."""
    attempts: int = DEFAULT_REPLAY_ATTEMPTS
    """Maximum attempts per replayed delivery, from 1 to 100. A lower limit in the retry policy takes precedence."""

    def __post_init__(self) -> None:
        for name, minimum, maximum in (("canary", 0, 10_000), ("halt_percent", 0, 100), ("attempts", 1, 100)):
            value = getattr(self, name)
            if isinstance(value, bool) or not isinstance(value, int) or not minimum <= value <= maximum:
                raise InvalidInput(f"{name} must be {minimum} to {maximum:,}", param=name)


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

    @operation(Role.VIEWER, "view the replay rules")
    def rules(self, *, actor: str = "library") -> RecoveryRules:
        """Return the effective replay rules. An approval threshold in the ledger overrides the configured one."""
        return self._ledger.read_sync(lambda tx: rules.effective_rules(tx, self._rules))

    @operation(Role.ADMIN, "change the approval threshold")
    def set_approval_threshold(
        self, most: int | None, *, reason: str, actor: str = "library", seen: RecoveryRules | None = None
    ) -> None:
        """Set the approval threshold for all users of this ledger, overriding their configuration.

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

    @operation(Role.VIEWER, "preview a replay", BY_EVENT_TYPE)
    def preview(self, selection: Selection | Resend, *, actor: str = "library", unpaused: bool = False) -> PlanPreview:
        """Preview which dead letters a replay would include and exclude, without changing anything.

        Args:
            selection: Dead letters to match, or a ``Resend`` of events or imported messages.
            actor: User whose permissions apply.
            unpaused: Preview as if nothing were paused.

        Raises:
            NotFound: The selection names an unknown delivery, destination, handler or tenant.
            InvalidInput: The queue named by ``to`` is not configured, cannot be watched or cannot carry the messages.
        """
        kind = kind_of_selection(self._ledger, selection, actor)
        return kind.preview(self._ledger, selection, self._queues, actor, unpaused=unpaused)

    @operation(Role.OPERATOR, "plan a replay", BY_EVENT_TYPE)
    def create(
        self,
        selection: Selection | Resend,
        *,
        reason: str,
        actor: str = "library",
        pacing: Pacing | None = None,
        seen: PlanPreview | None = None,
        start: bool = False,
        attended: bool = False,
    ) -> ReplayView:
        """Save a selection as a replay plan and return the plan.

        The plan needs approval if it exceeds ``approve_over``, or if an operator's selection covers several tenants.

        Args:
            selection: Dead letters to replay, or a ``Resend`` of events or imported messages.
            reason: Explanation for the audit log.
            actor: User to authorize and record as the author.
            pacing: Rate and safety settings. Defaults to ``Pacing()``.
            seen: Result of :meth:`preview`. The plan then contains exactly the previewed dead letters.
            start: Start the replay immediately, unless it needs approval.
            attended: See :meth:`~redrive.operations.replays.releases.Releases.start`.

        Raises:
            InvalidInput: No dead letter is eligible. Nothing is saved.
            Forbidden: The plan exceeds the actor's permissions. Nothing is saved.
            Conflict: Some deliveries are now in another replay, or required evidence of a fix is missing.
        """
        check_reason(reason)
        check_label(actor, "actor")
        if start:
            check_person()
        pacing = pacing or Pacing()
        selection = self._ledger.read_sync(partial(_restrict_to_actor, selection=selection, actor=actor))
        preview = seen or self.preview(selection, actor=actor)
        check_plan(self._rules, selection, preview, pacing, actor)
        if start and not attended:
            testable = can_be_tested(preview.died)
            check_fixed(preview.returning, lambda: preview.without_change(restart_counts=False), testable=testable)
        replay_id = to_text("rdr", secrets.token_bytes(16))
        target = None if preview.to is None else copy_plans.resolve_target(self._queues(), preview.to)
        kind = kind_of_preview(selection, preview)
        stored_selection = kind.stored_selection(selection)

        def begin(tx: Tx, now: int) -> int:
            tx.run(sql("replay_abandon"), (now - _ABANDONED_AFTER_US,))
            needs_approval = rules.effective_rules(tx, self._rules).needs_approval(
                preview.selected, len(preview.tenants), role_of(actor)
            )
            selection_json = json.dumps(stored_selection)
            plan_columns = (
                replay_id,
                now,
                now + self._rules.good_for,
                str(actor),
                reason,
                selection_json,
                pacing.attempts,
            )
            pacing_columns = (
                pacing.canary,
                pacing.halt_percent,
                str(pacing.rate),
                pacing.rate.interval_ns,
                int(needs_approval),
            )
            number: int = tx.rows(sql("replay_insert"), (*plan_columns, *pacing_columns))[0][0]
            return number

        number = self._ledger.transact_sync(begin, "operator")
        for first in range(0, preview.selected, _CHUNK_SIZE):
            chunk = slice(first, first + _CHUNK_SIZE)
            self._ledger.transact_sync(partial(kind.store, number=number, preview=preview, chunk=chunk), "operator")

        def finish(tx: Tx, now: int) -> ReplayView:
            kind.finish(tx, now, number, preview, target)
            # The plan's readers may not be allowed to see the pauses that its author controls.
            preview_json = json.dumps({**preview.as_dict(), "died": preview.died, "resume_commands": []})
            tx.run(sql("replay_planned"), (number, preview.digest, preview.selected, preview_json))
            after = audit_facts(
                digest=preview.digest,
                selected=preview.selected,
                rate=pacing.rate,
                canary=pacing.canary,
                to=preview.to,
                retryable=preview.retryable or None,
                selection=stored_selection,
            )
            append_audit(tx, now, actor, "redrive.plan", replay_id, reason, None, after)
            view = replay_plans.get_replay(tx, replay_id)
            if not start or view.needs_approval:
                return view
            begin_release(tx, now, view, actor)
            return replay_plans.get_replay(tx, replay_id)

        plan = self._ledger.transact_sync(finish, "operator")
        if plan.started_at is not None:
            reservations.settle(self._ledger, plan.id)
        return plan

    @operation(Role.VIEWER, "view replays", BY_EVENT_TYPE)
    def list(
        self, *, before: int | None = None, after: str | None = None, limit: int = 50, actor: str = "library"
    ) -> Sequence[ReplayView]:
        """List replays, newest first.

        Args:
            before: ``number`` of the last replay on the previous page.
            after: ID of the last replay on the previous page, instead of ``before``.
            limit: Maximum number of replays to return.
            actor: User whose permissions filter the list.
        """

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

    @operation(Role.VIEWER, "view replays", BY_EVENT_TYPE)
    def items(
        self, replay_id: str, *, actor: str = "library", after: str | None = None, limit: int = 50
    ) -> tuple[Sequence[ReplayItem], str | None]:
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
        return [ReplayItem(**item) for item in items], cursor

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
        check_reason(reason)
        check_label(actor, "actor")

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
                raise Conflict(f"{view.approver} has already approved this plan", param="id")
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
        check_reason(reason)
        check_label(actor, "actor")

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


def check_plan(
    limits: RecoveryRules, selection: Selection | Resend, preview: PlanPreview, pacing: Pacing, actor: str
) -> None:
    """Raise if a replay plan is empty, exceeds the limits of the actor's role, or lacks evidence of a fix."""
    if preview.selected and not lookup.is_in_scope(actor, preview.tenants, preview.event_types):
        if max(len(preview.tenants), len(preview.event_types)) >= lookup.MAX_LISTED:
            raise InvalidInput(
                f"a restricted user's plan must cover fewer than {lookup.MAX_LISTED} tenants and event types",
                param="selection",
                hint="add filters, or ask a user with access to all tenants",
            )
        raise InvalidInput("seen must be a preview of the same selection", param="seen")
    kind_of_preview(selection, preview)  # raises if the two do not belong together
    role = role_of(actor)
    if isinstance(selection, Resend):
        _check_resend(preview, role)
    else:
        _check_replay(selection, preview, role)
    role_limit = limits.ceiling(role)
    if role_limit is not None and preview.selected > role_limit.deliveries:
        raise Forbidden(
            f"an {role.label} may replay at most {role_limit.deliveries:,} deliveries at a time",
            param="selection",
            hint="add filters, or ask a user with a higher role",
        )
    if role_limit is not None and pacing.rate.interval_ns < role_limit.rate.interval_ns:
        raise Forbidden(f"the maximum replay rate for an {role.label} is {role_limit.rate}", param="rate")
    causes = sorted(limits.proof_for & set(preview.causes))
    if causes and (unchanged := preview.without_change(restart_counts=True)):
        raise Conflict(
            f"no evidence that {', '.join(unchanged)} has changed since these deliveries failed ({', '.join(causes)})",
            param="selection",
            hint=f"first change the destination, deploy the handler, or run: {verification_command(unchanged)}"
            if can_be_tested(preview.died)
            else "deploy a fix first, or ask an admin to change the recovery rules",
        )


def _check_resend(preview: PlanPreview, role: Role) -> None:
    if not preview.selected:
        noun = resend_wording(preview.as_dict()).noun
        raise InvalidInput(f"no {noun}s to send{_exclusions_text(preview)}", param="selection")
    if len(preview.tenants) > 1 and role < Role.APPROVER:
        raise Forbidden("an operator may only resend to one tenant at a time", param="tenant")


def _check_replay(selection: Selection, preview: PlanPreview, role: Role) -> None:
    if not preview.selected:
        hint = _RESUME_FIRST_HINT if ExclusionReason.PAUSED in preview.left_out else "see: redrive dead count"
        raise InvalidInput(
            f"no dead letters to replay{_exclusions_text(preview)}",
            param="selection",
            hint=hint if preview.admin_command is None else f"an admin can run: {preview.admin_command}",
        )
    if selection.generations > MAX_GENERATIONS and role < Role.ADMIN:
        raise Forbidden(f"only an admin may replay a delivery more than {MAX_GENERATIONS} times", param="generations")


def _exclusions_text(preview: PlanPreview) -> str:
    counts = ", ".join(f"{count:,} {name}" for name, count in preview.left_out.items())
    return counts and "; excluded: " + counts.replace(ExclusionReason.UNDER_WAY, "in progress").replace("_", " ")


def _restrict_to_actor(tx: Tx, selection: Selection | Resend, actor: str) -> Selection | Resend:
    return (
        resend.restrict_selection(selection, actor)
        if isinstance(selection, Resend)
        else restrict_selection(tx, selection, actor)
    )


def begin_release(tx: Tx, now: int, view: ReplayView, actor: str) -> None:
    """Mark a plan as started, so that any process can advance it. Call ``reservations.settle`` after the commit."""
    if not kind_of(view).matches_digest(tx, view):  # after a failover, a preview's numbers can belong to other items
        raise Conflict(
            "the plan's items do not match its digest", param="id", hint="reject the plan and create a new one"
        )
    tx.run(sql("replay_start"), (view.number, now, str(actor)))
    after = audit_facts(digest=view.digest, rate=view.pace, to=view.target_queue)
    append_audit(tx, now, actor, "redrive.start", view.id, view.reason, None, after)
    reservations.advance(tx, now, view, before_start=True)


def audit_facts(**facts: object) -> str:
    """Serialize replay details as JSON for the audit log. None is omitted, and only int and dict keep their type."""
    return json.dumps(
        {name: fact if isinstance(fact, int | dict) else str(fact) for name, fact in facts.items() if fact is not None}
    )
