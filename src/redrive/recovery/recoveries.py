"""Recovery: an early retry of a selection's waiting deliveries and a replay of its dead letters, behind one preview.

The rules are those of ``bulk`` and ``plans``. This module only fixes the selection in time and orders the steps.
"""

import hashlib
import json
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from functools import partial
from typing import Any, Final

from redrive.access.declaration import BY_EVENT_TYPE, operation
from redrive.domain.actor import Role, event_types_of, is_unrestricted_actor, role_of, tenants_of
from redrive.domain.gates import Breaker, GateKind, LiteralGate, Rate
from redrive.domain.recovery import ExclusionReason
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.units import SECOND
from redrive.domain.values import check_label, check_reason
from redrive.errors import Conflict, Forbidden, InvalidInput, NotFound, RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import reservations
from redrive.ledger.limits import gates
from redrive.ledger.queries.criteria import PARAMETERS, SELECTION_FIELDS
from redrive.ledger.statements import ledger_now, sql
from redrive.ledger.tables import destinations
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tx import Tx
from redrive.recovery import bulk
from redrive.recovery.access import can_be_tested, check_fixed, check_person
from redrive.recovery.blocks import NOTHING_LIFTED, PAUSED, LiftedBlocks, RecoveryBlock, find_blocks
from redrive.recovery.bulk_report import BulkReport
from redrive.recovery.bulk_selection import Deliveries, batches, describe, to_waiting_filter
from redrive.recovery.plans import Pacing, Plans, check_plan
from redrive.recovery.preview import (
    PlanPreview,
    Selection,
    build_preview,
    check_names,
    refuse_target,
    restrict_selection,
    selected_pages,
)
from redrive.recovery.recovery_report import RecoveryPreview, RecoveryReport, left_out_by_reason

STARTED: Final = "recovery.started"
"""Action of the audit entry that records a recovery. The entry also identifies a repeated confirmation."""
_COMMIT_WAIT_S: Final = 0.1
"""Time allowed for a dead letter with a timestamp before the preview's to be committed."""


class Recoveries:
    """Retry waiting deliveries and replay dead letters in one action. Available as ``app.recoveries``.

    Both methods require the operator role. They block, so in a coroutine call them with ``asyncio.to_thread``.
    """

    def __init__(
        self, ledger: Ledger, rules: RecoveryRules, *, resume: Callable[..., object], enable: Callable[..., object]
    ) -> None:
        """Create the service. ``resume`` ends a pause, and ``enable`` enables a destination."""
        self._ledger, self._rules = ledger, rules
        self._resume, self._enable = resume, enable
        self._plans = Plans(ledger, rules)

    @operation(Role.OPERATOR, "recover deliveries", BY_EVENT_TYPE, changes=False)
    def preview(
        self,
        selection: Selection,
        *,
        rate: Rate | str | None = None,
        resume: bool = False,
        attended: bool = False,
        selected_at: int | None = None,
        actor: str = "library",
    ) -> RecoveryPreview:
        """Report the effect of :meth:`start` with the same arguments, without changing anything.

        Args:
            selection: Filters or delivery IDs that select both the waiting deliveries and the dead letters.
            rate: See :meth:`start`.
            resume: See :meth:`start`.
            attended: See :meth:`start`.
            selected_at: ``selected_at`` of an earlier preview, to leave out the failures since then. Defaults to now.
            actor: User whose permissions apply.

        Raises:
            InvalidInput: The selection has neither filters nor delivery IDs, or both.
            Forbidden: The rate exceeds the replay rate limit of the actor's role.
            NotFound: A name in the filters is unknown.
        """
        selection, pacing = self._restrict(selection, actor), Pacing(bulk.retry_rate(self._rules, rate, actor))
        selected_at = self._selection_time(selected_at)
        self._wait_for_commits(selection, selected_at, actor)
        preview = self._preview_replay(selection, selected_at, resume, actor)
        retry = self._retry(selection, preview, pacing, actor)
        refusal = None
        try:
            self._check_replay(selection, preview.replay, pacing, attended, actor)
        except (Conflict, Forbidden, InvalidInput) as exc:
            refusal = _explain(exc)
        breakers = tuple(sorted({*preview.breakers, *retry.breakers}))
        return replace(preview, retry=retry, breakers=breakers, refusal=refusal)

    @operation(Role.OPERATOR, "recover deliveries", BY_EVENT_TYPE)
    def start(
        self,
        selection: Selection,
        *,
        reason: str,
        rate: Rate | str | None = None,
        resume: bool = False,
        attended: bool = False,
        seen: RecoveryPreview | tuple[int, str] | None = None,
        actor: str = "library",
    ) -> RecoveryReport:
        """Retry the selection's waiting deliveries early, and start a replay of its dead letters.

        If the replay needs approval, it is saved as a plan and the waiting deliveries are still retried. Every check
        runs before the first change. If the call is interrupted, recover the same selection again to finish it.

        Args:
            selection: Filters or delivery IDs that select both the waiting deliveries and the dead letters.
            reason: Description of the fix, for the audit log.
            rate: Rate of the retries, and of the replay. Defaults to ``10/s``, or the actor's maximum if lower.
            resume: Also resume the handler, tenant and destination that the filters name, and enable the destination.
            attended: See :meth:`~redrive.recovery.releases.Releases.start`.
            seen: Result of :meth:`preview`, or its ``(selected_at, digest)``. Later failures are then not included,
                and repeating the call returns the first result without changing anything.
            actor: User to authorize and record in the audit log.

        Raises:
            Conflict: The digest differs from the preview's, or required evidence of a fix is missing.
            Forbidden: The replay exceeds the limits of the actor's role, or the caller is a job handler.
        """
        check_reason(reason)
        check_person()
        selection, pacing = self._restrict(selection, actor), Pacing(bulk.retry_rate(self._rules, rate, actor))
        seen_at, seen_digest = (
            (seen.selected_at, seen.digest) if isinstance(seen, RecoveryPreview) else seen or (None, None)
        )
        if seen_digest is not None and (earlier := self._earlier_result(selection, seen_digest, actor)):
            return earlier
        preview = self._preview_replay(selection, self._selection_time(seen_at), resume, actor)
        if seen_digest not in (None, preview.digest):
            raise Conflict(
                "the dead letters, pauses or approval rules have changed since the preview",
                param="digest",
                hint="nothing was changed; review a new preview and confirm it",
            )
        self._check_replay(selection, preview.replay, pacing, attended, actor)
        result = self._apply(selection, preview, pacing, reason, attended, actor)
        self._record(selection, preview.digest, result, reason, actor)
        return result

    def _restrict(self, selection: Selection, actor: str) -> Selection:
        """Validate a selection, and confine it to the actor's scope."""
        check_label(actor, "actor")
        refuse_target(selection)
        filters = selection.filter
        filter_names = {name for name in SELECTION_FIELDS if getattr(filters, name) is not None}
        if filters.deliveries is not None:
            if filter_names - {"tenant"} or filters.event_types is not None:
                raise InvalidInput("delivery IDs cannot be combined with filters other than tenant", param="selection")
            selection = replace(selection, deliveries=tuple(filters.deliveries))
        elif not filter_names:
            raise InvalidInput(
                "a recovery needs IDs or at least one filter, such as handler, destination or tenant",
                param="selection",
                hint="to see the current failures, run: redrive failures",
            )
        return self._ledger.read_sync(lambda tx: restrict_selection(tx, selection, actor))

    def _selection_time(self, requested_at: int | None) -> int:
        if requested_at is not None:
            return requested_at
        return self._ledger.read_sync(lambda tx: ledger_now(tx, self._ledger.estimate()))

    def _wait_for_commits(self, selection: Selection, selected_at: int, actor: str) -> None:
        """Wait briefly if dead letters are still arriving, so that one committed late does not change the digest."""
        if self._ledger.estimate() - selected_at > _COMMIT_WAIT_S * SECOND:
            return
        recent = _dead_between(selection, selected_at - SECOND, None)
        if self._ledger.read_sync(lambda tx: next(selected_pages(tx, recent, actor), None)):
            time.sleep(_COMMIT_WAIT_S)

    def _preview_replay(self, selection: Selection, selected_at: int, resume: bool, actor: str) -> RecoveryPreview:
        """Preview the parts that the digest covers. Waiting deliveries are omitted, because they change constantly."""
        now = self._ledger.estimate()
        blocks: tuple[RecoveryBlock, ...] = ()
        if not selection.deliveries:  # IDs name no scope to resume
            blocks = self._ledger.read_sync(lambda tx: tuple(find_blocks(tx, now, selection.filter, actor)))
        lifted = LiftedBlocks.of(blocks) if resume else NOTHING_LIFTED
        replay = build_preview(self._ledger, _dead_between(selection, None, selected_at + 1), actor, lifted=lifted)
        replay = replace(replay, left_out=_without(replay.left_out, ExclusionReason.UNDER_WAY))  # these are retried
        if not replay.groups and not self._has_waiting(selection, selected_at, actor):
            self._ledger.read_sync(lambda tx: check_names(tx, selection, actor))
            blocks = ()  # a mistyped filter must not resume anything
        needs_approval = bool(replay.selected) and self._plans.rules().needs_approval(
            replay.selected, len(replay.tenants), role_of(actor)
        )
        targets = {group.destination for group in replay.groups if group.again} - lifted.enabled
        breakers = self._ledger.read_sync(lambda tx: _open_breakers(tx, now, targets, actor))
        lifted_blocks = [(block.state, block.kind, block.name, block.since_at) for block in blocks if resume]
        digest = _hash(selected_at, replay.digest, lifted_blocks, needs_approval)
        return RecoveryPreview(
            selected_at, digest, BulkReport(selected_at), replay, blocks, resume, breakers, needs_approval, None
        )

    def _has_waiting(self, selection: Selection, selected_at: int, actor: str) -> bool:
        return any(batches(self._ledger, _retry_selection(selection), actor, selected_at))

    def _check_replay(
        self, selection: Selection, replay: PlanPreview, pacing: Pacing, attended: bool, actor: str
    ) -> None:
        """Raise the error with which ``Plans.create`` would refuse to start the replay."""
        if replay.selected:
            check_plan(self._rules, selection, replay, pacing, actor)
            if not attended:
                testable = can_be_tested(replay.died)
                check_fixed(replay.returning, lambda: replay.without_change(restart_counts=False), testable=testable)

    def _apply(
        self, selection: Selection, preview: RecoveryPreview, pacing: Pacing, reason: str, attended: bool, actor: str
    ) -> RecoveryReport:
        """Start the replay, lift the blocks and retry the waiting deliveries. Each step is safe to repeat."""
        later = _dead_between(selection, preview.selected_at + 1, None)
        newly_dead = self._ledger.read_sync(lambda tx: sum(map(len, selected_pages(tx, later, actor))))
        blocks = preview.blocks if preview.resume else ()
        replay = None
        if preview.replay.selected:
            replay = self._plans.create(
                _dead_between(selection, None, preview.selected_at + 1),
                reason=reason,
                actor=actor,
                pacing=pacing,
                seen=preview.replay,
                start=True,
                attended=attended,
            )
            if replay.awaits_approval:  # the next steps let newer deliveries start
                reservations.settle(self._ledger, replay.id, before_start=True)
        self._lift(blocks, reason, actor)
        retry = self._retry(selection, preview, pacing, actor, reason)
        for destination in set(preview.breakers) - set(retry.breakers):
            self._ledger.transact_sync(partial(bulk.end_cooldown, destination=destination, actor=actor, reason=reason))
        left_out = left_out_by_reason(retry, preview.replay)
        return RecoveryReport(
            retried=retry.count,
            last_due_at=retry.last_due_at,
            replay=replay,
            lifted=tuple(dict.fromkeys(block.label for block in blocks)),
            breakers=tuple(sorted({*preview.breakers, *retry.breakers})),
            left_out=sum(left_out.values()),
            left_out_reasons=left_out,
            newly_dead=newly_dead,
        )

    def _retry(
        self, selection: Selection, preview: RecoveryPreview, pacing: Pacing, actor: str, reason: str | None = None
    ) -> BulkReport:
        """Retry the waiting deliveries, or only preview that if there is no ``reason``."""
        deliveries, lifted = _retry_selection(selection), _lifted(preview) if reason is None else NOTHING_LIFTED
        report = bulk.run_retry(
            self._ledger, deliveries, actor, pacing.rate, preview.selected_at, reason=reason, lifted=lifted
        )
        if selection.deliveries:  # the replay accounts for the IDs of finished deliveries
            return replace(report, skipped=_without(report.skipped, "dead", "finished"))
        return report

    def _lift(self, blocks: Sequence[RecoveryBlock], reason: str, actor: str) -> None:
        for block in blocks:
            if block.state == PAUSED:
                with suppress(NotFound):  # the pause has just ended
                    self._resume(LiteralGate(*block.gate), reason=reason, actor=actor)
            else:
                self._enable(block.name, reason=reason, actor=actor)

    def _record(self, selection: Selection, digest: str, result: RecoveryReport, reason: str, actor: str) -> None:
        """Write the audit entry that summarizes a recovery. Its steps have written their own entries."""
        filters = describe(selection.deliveries or replace(to_waiting_filter(selection.filter), dispositions=None))
        if selection.filter.since is not None:  # it selects only dead letters, so the waiting filter lacks it
            filters["since"] = selection.filter.since
        details = {
            "selection": filters,
            "retried": result.retried,
            "replay": result.replay and result.replay.id,
            "lifted": result.lifted,
            "breakers": result.breakers,
            "left_out": result.left_out,
            "left_out_reasons": result.left_out_reasons,
            "newly_dead": result.newly_dead,
        }
        target, after = _audit_target(selection, digest, actor), json.dumps(details)
        self._ledger.transact_sync(
            lambda tx, now: append_audit(tx, now, actor, STARTED, target, reason, None, after), "operator"
        )

    def _earlier_result(self, selection: Selection, digest: str, actor: str) -> RecoveryReport | None:
        """Return the result of the actor's earlier confirmation of this preview, if there was one."""
        target = _audit_target(selection, digest, actor)
        rows = self._ledger.read_sync(lambda tx: tx.rows(sql("audit_newest"), (target, STARTED, 0)))
        if not rows:
            return None
        details: dict[str, Any] = json.loads(rows[0][1])
        return RecoveryReport(
            retried=details["retried"],
            last_due_at=None,
            replay=details["replay"] and self._plans.show(details["replay"], actor=actor),
            lifted=tuple(details["lifted"]),
            breakers=tuple(details["breakers"]),
            left_out=details["left_out"],
            left_out_reasons=details.get("left_out_reasons", {}),  # 0.8.0 did not record them
            newly_dead=details["newly_dead"],
            repeated=True,
        )


def _retry_selection(selection: Selection) -> Deliveries:
    return selection.deliveries or to_waiting_filter(selection.filter)


def _without(counts: Mapping[str, int], *reasons: str) -> dict[str, int]:
    return {reason: count for reason, count in counts.items() if reason not in reasons}


def _lifted(preview: RecoveryPreview) -> LiftedBlocks:
    return LiftedBlocks.of(preview.blocks) if preview.resume else NOTHING_LIFTED


def _dead_between(selection: Selection, since: int | None, until: int | None) -> Selection:
    """Narrow a selection to the dead letters created from ``since`` and before ``until``. None is unbounded."""
    filters = selection.filter
    dead_since = max((at for at in (since, filters.dead_since) if at is not None), default=None)
    dead_until = min((at for at in (until, filters.dead_until) if at is not None), default=None)
    return replace(selection, filter=replace(filters, dead_since=dead_since, dead_until=dead_until))


def _open_breakers(tx: Tx, now: int, targets: set[str], actor: str) -> tuple[str, ...]:
    """Return the targets with an open circuit breaker. As in a retry, a restricted actor controls only webhooks'."""
    return tuple(
        scope.name
        for scope in (gates.list_blocked(tx, now) if targets else ())
        if scope.gate.kind is GateKind.DESTINATION
        and scope.name in targets
        and scope.breaker == Breaker.OPEN.label
        and (is_unrestricted_actor(actor) or _belongs_to_a_tenant(tx, scope.name))
    )


def _belongs_to_a_tenant(tx: Tx, destination: str) -> bool:
    row = destinations.find(tx, destination)
    return row is not None and not row.is_internal


def _audit_target(selection: Selection, digest: str, actor: str) -> str:
    """Identify one user's confirmation of one preview. Times are omitted, because an age such as ``3h`` moves."""
    values = {param.field: getattr(selection.filter, param.field) for param in PARAMETERS if param.kind is not datetime}
    if values["lock"] is None and values["sequence"] is None:  # stored entries were hashed without these
        del values["lock"], values["sequence"]
    filters = [*values.values(), *(selection.deliveries or ())]
    user = (str(actor), sorted(tenants_of(actor) or ()), event_types_of(actor))
    return f"recovery {_hash(digest, filters, user)[:16]}"


def _hash(*values: object) -> str:
    return hashlib.sha256(json.dumps(values).encode()).hexdigest()


def _explain(error: RedriveError) -> str:
    return f"{error.message}; {error.hint}" if error.hint else error.message
