"""Decide what the arguments of ``cancel`` select: a replay, dead letters, one delivery or many."""

import shlex
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol, cast, override

from redrive.domain.actor import Actor
from redrive.domain.text import plural
from redrive.domain.values import check_label
from redrive.errors import Conflict, InvalidInput
from redrive.operations.bulk.candidates import Deliveries, require_selection, select_unfinished
from redrive.operations.bulk.report import BulkReport
from redrive.operations.bulk.run import selection_time
from redrive.operations.cancel.many import BulkCancellation
from redrive.operations.cancel.report import CancellationPreview, CancelReport, SeenCancellation
from redrive.operations.cancel.single import cancel_delivery
from redrive.operations.context import ManagementApis, sole_id
from redrive.operations.filtering import read_target
lazy from redrive.operations.cancel.discard import Discard


class Cancellation(Protocol):
    """One call of ``cancel`` or of its preview."""

    def preview(self) -> CancellationPreview:
        """Report the effect of :meth:`apply`."""

    def apply(self, reason: str) -> CancelReport:
        """Cancel the selection."""


def select_cancellation(
    services: ManagementApis,
    deliveries: str | Iterable[str],
    options: Mapping[str, Any],
    actor: str,
    seen: SeenCancellation | None = None,
) -> Cancellation:
    """Check the arguments, and return the kind of cancellation that they describe."""
    check_label(actor, "actor")
    if options.get("resolved") not in (None, "applied"):
        raise InvalidInput('resolved must be "applied" or None', param="resolved")
    target = read_target(deliveries, options, actor)
    if options.get("dead") and not target.ids and not target.filters:  # the usual hint would select waiting work
        raise InvalidInput(
            "select dead letters with either IDs or filters",
            hint="for example, pass a dead letter's delivery ID, or set `destination`",
        )
    require_selection(target)
    if failure_id := sole_id(target.ids, "flr"):
        raise _failure_group_error(services, failure_id, target.actor)
    switches = [name for name in ("dead", "resolved", "due") if options.get(name)]
    if replay_id := sole_id(target.ids, "rdr"):
        _refuse_options(switches, "a replay ID")
        return _ReplayCancellation(services, replay_id, target.actor)
    if "dead" in switches or "resolved" in switches:
        _refuse_options({*target.filters, *switches} & {"state", "held", "due"}, "dead letters")
        return Discard(services, target, seen, applied="resolved" in switches)
    if seen is not None and seen.digest is not None:
        hint = "pass the same arguments as to the preview"
        raise InvalidInput("the preview selected only dead letters, but `dead` is not set", param="digest", hint=hint)
    selected_at = selection_time(services.ledger) if seen is None else seen.selected_at
    selection = select_unfinished(services, target, selected_at, due="due" in switches)
    kind = _SingleCancellation if isinstance(deliveries, str) else _SelectionCancellation
    return kind(services, selection, target.actor, selected_at, seen)


@dataclass(frozen=True, slots=True)
class _ReplayCancellation:
    services: ManagementApis
    replay_id: str
    actor: str

    def preview(self) -> CancellationPreview:
        selected_at = selection_time(self.services.ledger)
        replay = self.services.plans.show(self.replay_id, actor=self.actor)
        return CancellationPreview(selected_at, 0, summary=BulkReport(selected_at), replay=replay)

    def apply(self, reason: str) -> CancelReport:
        return CancelReport(replay=self.services.releases.end(self.replay_id, reason=reason, actor=self.actor))


@dataclass(frozen=True, slots=True)
class _SelectionCancellation:
    services: ManagementApis
    deliveries: Deliveries
    actor: str
    selected_at: int
    seen: SeenCancellation | None

    def preview(self) -> CancellationPreview:
        summary = self._run()
        needs_approval = self.services.recovery.discard_needs_approval(summary.dead_letters)
        return CancellationPreview(self.selected_at, summary.count, summary=summary, needs_approval=needs_approval)

    def apply(self, reason: str) -> CancelReport:
        rules = self.services.recovery
        needs_count = self.seen is not None or rules.approve_discard_over is not None
        planned = self._run() if needs_count else BulkReport(self.selected_at)
        if self.seen is not None and planned.count > self.seen.count:
            raise Conflict(
                "more deliveries match than the preview showed",
                param="deliveries",
                hint="nothing was cancelled; review a new preview and try again",
            )
        may_close = not rules.discard_needs_approval(planned.dead_letters)
        summary = self._run(reason, may_close=may_close)
        if not may_close:
            raise Conflict(
                f"cancelled {plural(summary.count, 'unfinished delivery')}, but closing "
                f"{plural(planned.dead_letters, 'dead letter')} needs a second person's approval",
                param="approval",
                hint="pause any replay that is sending them, ask an approver to run redrive dead approve-discard with "
                "the same IDs or filters, then cancel them with `dead`",
            )
        return CancelReport(summary.count - summary.running, summary.running, summary.skipped, summary=summary)

    def _run(self, reason: str | None = None, *, may_close: bool = True) -> BulkReport:
        ledger = self.services.ledger
        return BulkCancellation(
            ledger, self.deliveries, self.actor, self.selected_at, reason, may_close=may_close
        ).run()


class _SingleCancellation(_SelectionCancellation):
    """One ID by itself, which is cancelled in one transaction, and must still have something to cancel."""

    @override
    def apply(self, reason: str) -> CancelReport:
        (delivery_id,) = cast("Sequence[str]", self.deliveries)
        is_cancelled = cancel_delivery(self.services.ledger, self.services.recovery, delivery_id, reason, self.actor)
        return CancelReport(cancelled=1) if is_cancelled else CancelReport(running=1)


def _refuse_options(names: Iterable[str], subject: str) -> None:
    for name in sorted(names):
        raise InvalidInput(f"`{name}` does not apply to {subject}", param=name, hint=f"remove `{name}`")


def _failure_group_error(services: ManagementApis, failure_id: str, actor: str) -> InvalidInput:
    tenant = actor.selected_tenant if isinstance(actor, Actor) else None
    group = services.failures.get(failure_id, tenant=tenant, actor=actor)
    filters = " ".join(f"`{name}`={shlex.quote(str(value))}" for name, value in group.filters.items())
    hint = f"select its waiting deliveries with {filters}, and add `dead` for its dead letters"
    return InvalidInput("cancel takes delivery IDs or a replay ID, not a failure group", param="id", hint=hint)
