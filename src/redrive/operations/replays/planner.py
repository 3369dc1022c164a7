"""Checking and saving a new plan, which is the same for a replay and a resend."""

import json
import secrets
from functools import partial
from typing import Final

from redrive.access import lookup
from redrive.domain.actor import Role, role_of
from redrive.domain.identity import to_text
from redrive.domain.plan_wording import resend_wording
from redrive.domain.recovery import MAX_GENERATIONS, ExclusionReason
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.units import HOUR
from redrive.errors import Conflict, Forbidden, InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import reservations
from redrive.ledger.statements import sql
from redrive.ledger.tables import replay_plans
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.tx import Tx
from redrive.operations.replays import copy_plans, resend, rules
from redrive.operations.replays.access import can_be_tested, check_fixed, check_person, verification_command
from redrive.operations.replays.copy_plans import FindQueues
from redrive.operations.replays.kinds.registry import kind_of, kind_of_preview, kind_of_selection
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import PlanPreview, SeenPlan, Selection, restrict_selection
from redrive.operations.replays.resend import Resend

_CHUNK_SIZE: Final = 2000
"""Number of items written per transaction, so that other writers are not blocked for long."""
_ABANDONED_AFTER_US: Final = HOUR
"""Age at which a partly written plan is assumed to belong to a crashed process."""
_RESUME_FIRST_HINT: Final = "resume the paused work first; the replay's canary batch cannot be sent during a pause"


class ReplayPlanner:
    """Previews a selection and saves it as a plan. The calling operation has authorized the actor."""

    def __init__(self, ledger: Ledger, rules: RecoveryRules, queues: FindQueues = dict) -> None:
        self._ledger = ledger
        self._rules = rules
        self._queues = queues

    def preview(self, selection: Selection | Resend, actor: str, *, unpaused: bool = False) -> PlanPreview:
        """Find the items that a plan would include and exclude."""
        kind = kind_of_selection(self._ledger, selection, actor)
        preview = kind.preview(self._ledger, selection, self._queues, actor, unpaused=unpaused)
        if isinstance(selection, Selection) and not preview.left_out and not preview.selected:
            self._ledger.read_sync(partial(lookup.check_names, actor=actor, filters=selection.filter))
        return preview

    def create(
        self,
        selection: Selection | Resend,
        *,
        reason: str,
        actor: str,
        pacing: Pacing,
        seen: PlanPreview | SeenPlan | None,
        start: bool,
        attended: bool,
    ) -> ReplayView:
        """Check and save a plan. See ``Plans.create`` for the arguments."""
        if start:
            check_person()
        selection = self._ledger.read_sync(partial(_restrict_to_actor, selection=selection, actor=actor))
        preview = self._confirm(selection, seen, actor)
        check_plan(self._rules, selection, preview, pacing, actor)
        if start and not attended:
            check_unattended(preview)
        plan = self._save(selection, preview, pacing, reason, actor, start=start)
        if plan.started_at is not None:
            reservations.settle(self._ledger, plan.id)
        return plan

    def _confirm(self, selection: Selection | Resend, seen: PlanPreview | SeenPlan | None, actor: str) -> PlanPreview:
        """Return the preview whose items the plan gets. A digest alone has to match a new preview."""
        if isinstance(seen, PlanPreview):
            return seen
        preview = self.preview(selection, actor)
        if seen is not None and seen.digest != preview.digest:
            hint = "nothing was changed; review a new preview and confirm it"
            raise Conflict("the selection has changed since the preview", param="digest", hint=hint)
        return preview

    def _save(
        self,
        selection: Selection | Resend,
        preview: PlanPreview,
        pacing: Pacing,
        reason: str,
        actor: str,
        *,
        start: bool,
    ) -> ReplayView:
        """Write the plan's row, then its items in batches, and then make it visible."""
        replay_id = to_text("rdr", secrets.token_bytes(16))
        target = None if preview.to is None else copy_plans.resolve_target(self._queues(), preview.to)
        kind = kind_of_preview(selection, preview)
        stored_selection = kind.stored_selection(selection)

        def begin(tx: Tx, now: int) -> int:
            tx.run(sql("replay_abandon"), (now - _ABANDONED_AFTER_US,))
            needs_approval = rules.effective_rules(tx, self._rules).needs_approval(
                preview.selected, preview.selected_tenants, role_of(actor)
            )
            origin = (replay_id, now, now + self._rules.good_for, str(actor), reason, json.dumps(stored_selection))
            limits = (pacing.attempts, pacing.canary, pacing.halt_percent, str(pacing.rate), pacing.rate.interval_ns)
            number: int = tx.rows(sql("replay_insert"), (*origin, *limits, int(needs_approval)))[0][0]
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

        return self._ledger.transact_sync(finish, "operator")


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


def check_unattended(preview: PlanPreview) -> None:
    """Raise :class:`Conflict` if the previewed replay may start only after a person has confirmed it."""
    testable = can_be_tested(preview.died)
    check_fixed(preview.returning, lambda: preview.without_change(restart_counts=False), testable=testable)


def _check_resend(preview: PlanPreview, role: Role) -> None:
    if not preview.selected:
        noun = resend_wording(preview.as_dict()).noun
        raise InvalidInput(f"no {noun}s to send{_exclusions_text(preview)}", param="selection")
    if preview.selected_tenants > 1 and role < Role.APPROVER:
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
    if isinstance(selection, Resend):
        return resend.restrict_selection(selection, actor)
    return restrict_selection(tx, selection, actor)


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
