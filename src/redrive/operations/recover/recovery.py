"""Recovery: an early retry of a selection's waiting deliveries and a replay of its dead letters, behind one preview.

The rules are those of ``retry`` and ``plans``. This module only fixes the selection in time and orders the steps.
"""

import hashlib
import json
import shlex
import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from functools import partial
from typing import Any, Final

from redrive.access import lookup
from redrive.domain.actor import Actor, event_types_of, is_unrestricted_actor, role_of, tenants_of
from redrive.domain.limits import Breaker, GateKind, LiteralGate
from redrive.domain.recovery import ExclusionReason
from redrive.domain.selectors import require_tenant_of_key
from redrive.domain.units import SECOND
from redrive.domain.values import check_label
from redrive.errors import Conflict, Forbidden, InvalidInput, NotFound, RedriveError
from redrive.ledger.lifecycle import reservations
from redrive.ledger.limits import limit_scopes
from redrive.ledger.limits.destination_state import end_cooldown
from redrive.ledger.queries.criteria import PARAMETERS, DeadLetterFilter
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tx import Tx
from redrive.operations.bulk.candidates import Deliveries, batches, describe, load, to_waiting_filter
from redrive.operations.bulk.report import BulkReport
from redrive.operations.bulk.run import selection_time
from redrive.operations.context import ManagementApis, sole_id
from redrive.operations.dead_letters.selected import dead_between
from redrive.operations.filtering import Target, read_target, to_filter_fields
from redrive.operations.pause.pausing import Pausing
from redrive.operations.recover.report import RecoveryPreview, RecoveryReport, SeenRecovery, left_out_by_reason
from redrive.operations.replays.access import check_person
from redrive.operations.replays.blocks import NOTHING_LIFTED, PAUSED, LiftedBlocks, RecoveryBlock, find_blocks
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.planner import check_plan, check_unattended
from redrive.operations.replays.preview import (
    PlanPreview,
    Selection,
    build_preview,
    restrict_selection,
    selected_pages,
)
from redrive.operations.retry.early_retry import EarlyRetry, retry_rate

STARTED: Final = "recovery.started"
"""Action of the audit entry that records a recovery. The entry also identifies a repeated confirmation."""
_COMMIT_WAIT_S: Final = 0.1
"""Time allowed for a dead letter with a timestamp before the preview's to be committed."""


class Recovery:
    """One call of ``recover`` or of its preview."""

    def __init__(
        self, services: ManagementApis, deliveries: str | Iterable[str], options: Mapping[str, Any], actor: str
    ) -> None:
        check_label(actor, "actor")
        self._services, self._ledger, self._rules = services, services.ledger, services.recovery
        self._resume: bool = options.get("resume", False)
        self._attended: bool = options.get("attended", False)
        target = read_target(deliveries, options, actor)
        self._actor, self._filters = target.actor, target.filters
        selection = _select(services, target, options)
        self._selection = self._ledger.read_sync(lambda tx: restrict_selection(tx, selection, target.actor))
        self._pacing = Pacing(retry_rate(self._rules, options.get("rate"), target.actor))

    def preview(self, selected_at: int | None) -> RecoveryPreview:
        """Report the effect of :meth:`start`."""
        if selected_at is None:
            selected_at = selection_time(self._ledger)
        self._wait_for_commits(selected_at)
        preview = self._preview_replay(selected_at)
        retry = self._retry(preview)
        refusal = None
        try:
            self._check_replay(preview.replay)
        except (Conflict, Forbidden, InvalidInput) as exc:
            refusal = _explain(exc)
        breakers = tuple(sorted({*preview.breakers, *retry.breakers}))
        return replace(preview, retry=retry, breakers=breakers, refusal=refusal, handler=self._selection.filter.handler)

    def start(self, reason: str, seen: SeenRecovery | None) -> RecoveryReport:
        """Check the recovery, apply it and record it."""
        check_person()
        if seen is not None and (earlier := self._earlier_result(seen.digest)):
            return earlier
        preview = self._preview_replay(selection_time(self._ledger) if seen is None else seen.selected_at)
        if seen is not None and seen.digest != preview.digest:
            raise Conflict(
                "the dead letters, pauses or approval rules have changed since the preview",
                param="digest",
                hint="nothing was changed; review a new preview and confirm it",
            )
        if seen is None:
            require_tenant_of_key(self._filters, self._actor, partial(self._selected_tenants, preview))
        self._check_replay(preview.replay)
        result = self._apply(preview, reason)
        self._record(preview.digest, result, reason)
        return result

    def _wait_for_commits(self, selected_at: int) -> None:
        """Wait briefly if dead letters are still arriving, so that one committed late does not change the digest."""
        if self._ledger.estimate() - selected_at > _COMMIT_WAIT_S * SECOND:
            return
        recent = dead_between(self._selection, selected_at - SECOND, None)
        if self._ledger.read_sync(lambda tx: next(selected_pages(tx, recent, self._actor), None)):
            time.sleep(_COMMIT_WAIT_S)

    def _preview_replay(self, selected_at: int) -> RecoveryPreview:
        """Preview the parts that the digest covers. Waiting deliveries are omitted, because they change constantly."""
        selection, actor, resume = self._selection, self._actor, self._resume
        now = self._ledger.estimate()
        found = []
        if not selection.deliveries:  # IDs name no scope to resume
            found = self._ledger.read_sync(lambda tx: list(find_blocks(tx, now, selection.filter, actor)))
        blocks = tuple(block for block, may_lift in found if may_lift)
        lifted = LiftedBlocks.of(blocks) if resume else NOTHING_LIFTED
        replay = build_preview(self._ledger, dead_between(selection, None, selected_at + 1), actor, lifted=lifted)
        replay = replace(replay, left_out=_without(replay.left_out, ExclusionReason.UNDER_WAY))  # these are retried
        if not replay.groups and not self._has_waiting(selected_at):
            self._ledger.read_sync(lambda tx: lookup.check_names(tx, actor, selection.filter))
            blocks = ()  # a mistyped filter must not resume anything
        needs_approval = bool(replay.selected) and self._services.plans.rules().needs_approval(
            replay.selected, replay.selected_tenants, role_of(actor)
        )
        targets = {group.destination for group in replay.groups if group.again} - lifted.enabled
        breakers = self._ledger.read_sync(lambda tx: _open_breakers(tx, now, targets, actor))
        lifted_blocks = [(block.state, block.kind, block.name, block.since_at) for block in blocks if resume]
        digest = _hash(selected_at, replay.digest, lifted_blocks, needs_approval)
        preview = RecoveryPreview(
            selected_at, digest, BulkReport(selected_at), replay, blocks, resume, breakers, needs_approval, None
        )
        return replace(preview, remaining_blocks=tuple(block for block, may_lift in found if not may_lift))

    def _has_waiting(self, selected_at: int) -> bool:
        return any(batches(self._ledger, _retry_selection(self._selection), self._actor, selected_at))

    def _selected_tenants(self, preview: RecoveryPreview) -> set[str]:
        tenants = set(preview.replay.tenants)
        for seqs in batches(self._ledger, _retry_selection(self._selection), self._actor, preview.selected_at):
            tenants.update(row.tenant for row in self._ledger.read_sync(partial(load, seqs=seqs, actor=self._actor)))
        return tenants

    def _check_replay(self, replay: PlanPreview) -> None:
        """Raise the error with which ``Plans.create`` would refuse to start the replay."""
        if replay.selected:
            check_plan(self._rules, self._selection, replay, self._pacing, self._actor)
            if not self._attended:
                check_unattended(replay)

    def _apply(self, preview: RecoveryPreview, reason: str) -> RecoveryReport:
        """Start the replay, lift the blocks and retry the waiting deliveries. Each step is safe to repeat."""
        selection, actor = self._selection, self._actor
        later = dead_between(selection, preview.selected_at + 1, None)
        newly_dead = self._ledger.read_sync(lambda tx: sum(map(len, selected_pages(tx, later, actor))))
        blocks = preview.blocks if preview.resume else ()
        replay = None
        if preview.replay.selected:
            replay = self._services.plans.create(
                dead_between(selection, None, preview.selected_at + 1),
                reason=reason,
                actor=actor,
                pacing=self._pacing,
                seen=preview.replay,
                start=True,
                attended=self._attended,
            )
            if replay.awaits_approval:  # the next steps let newer deliveries start
                reservations.settle(self._ledger, replay.id, before_start=True)
        self._lift(blocks, reason)
        retry = self._retry(preview, reason)
        for destination in set(preview.breakers) - set(retry.breakers):
            self._ledger.transact_sync(partial(end_cooldown, destination=destination, actor=actor, reason=reason))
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
            remaining_blocks=preview.remaining_blocks,
        )

    def _retry(self, preview: RecoveryPreview, reason: str | None = None) -> BulkReport:
        """Retry the waiting deliveries, or only preview that if there is no ``reason``."""
        deliveries = _retry_selection(self._selection)
        lifted = LiftedBlocks.of(preview.blocks) if preview.resume and reason is None else NOTHING_LIFTED
        report = EarlyRetry(
            self._ledger, deliveries, self._actor, preview.selected_at, reason, rate=self._pacing.rate, lifted=lifted
        ).run()
        if self._selection.deliveries:  # the replay accounts for the IDs of finished deliveries
            return replace(report, skipped=_without(report.skipped, "dead", "finished"))
        return report

    def _lift(self, blocks: Sequence[RecoveryBlock], reason: str) -> None:
        for block in blocks:
            if block.state == PAUSED:
                with suppress(NotFound):  # the pause has just ended
                    Pausing(self._ledger).resume(LiteralGate(*block.gate), reason=reason, actor=self._actor)
            else:
                self._services.destinations.enable(block.name, reason=reason, actor=self._actor)

    def _record(self, digest: str, result: RecoveryReport, reason: str) -> None:
        """Write the audit entry that summarizes a recovery. Its steps have written their own entries."""
        selection, actor = self._selection, self._actor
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

    def _earlier_result(self, digest: str) -> RecoveryReport | None:
        """Return the result of the actor's earlier confirmation of this preview, if there was one."""
        target = _audit_target(self._selection, digest, self._actor)
        rows = self._ledger.read_sync(lambda tx: tx.rows(sql("audit_newest"), (target, STARTED, 0)))
        if not rows:
            return None
        details: dict[str, Any] = json.loads(rows[0][1])
        return RecoveryReport(
            retried=details["retried"],
            last_due_at=None,
            replay=details["replay"] and self._services.plans.show(details["replay"], actor=self._actor),
            lifted=tuple(details["lifted"]),
            breakers=tuple(details["breakers"]),
            left_out=details["left_out"],
            left_out_reasons=details.get("left_out_reasons", {}),  # 0.8.0 did not record them
            newly_dead=details["newly_dead"],
            repeated=True,
        )


def _select(services: ManagementApis, target: Target, options: Mapping[str, Any]) -> Selection:
    """Select the dead letters by a failure group, by delivery IDs or by filters."""
    ids, filters, actor = target
    if failure_id := sole_id(ids, "flr"):
        ids, filters = (), _failure_filters(services, failure_id, actor)
        options = {**options, "include_retryable": True}
    if ids and options.get("resume"):
        raise InvalidInput("`resume` does not apply to delivery IDs", param="resume", hint="remove `resume`")
    if not ids and not filters:
        raise InvalidInput(
            "a recovery needs IDs or at least one filter, such as `handler`, `destination` or `tenant`",
            param="selection",
            hint="to see the current failures, run: redrive failures",
        )
    return Selection.from_options(DeadLetterFilter(**to_filter_fields(services, filters, actor)), ids, options)


def _failure_filters(services: ManagementApis, failure_id: str, actor: str) -> dict[str, Any]:
    tenant = actor.selected_tenant if isinstance(actor, Actor) else None
    group = services.failures.get(failure_id, tenant=tenant, actor=actor)
    if group.recover_command is None:
        raise InvalidInput(
            f"the deliveries of {group.subject} are stuck, and have not failed",
            param="id",
            hint=f"to find the cause, run: redrive why --tenant {shlex.quote(group.name)}",
        )
    return dict(group.filters)


def _retry_selection(selection: Selection) -> Deliveries:
    return selection.deliveries or to_waiting_filter(selection.filter)


def _without(counts: Mapping[str, int], *reasons: str) -> dict[str, int]:
    return {reason: count for reason, count in counts.items() if reason not in reasons}


def _open_breakers(tx: Tx, now: int, targets: set[str], actor: str) -> tuple[str, ...]:
    """Return the targets with an open circuit breaker. As in a retry, a restricted actor controls only webhooks'."""
    return tuple(
        scope.name
        for scope in (limit_scopes.list_blocked(tx, now) if targets else ())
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
