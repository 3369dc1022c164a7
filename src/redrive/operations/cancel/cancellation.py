"""``cancel`` of unfinished deliveries, dead letters or a replay."""

import enum
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from redrive.domain.delivery import Disposition
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import PARAMETERS, DeadLetterFilter
from redrive.operations.context import VerbContext, sole_id
from redrive.operations.selection import STATE_FILTERS, build_delivery_filter, filter_fields, require_ids_or_filters
lazy from redrive.operations.replays.preview import Selection

if TYPE_CHECKING:  # defining a field would trigger a lazy import
    from redrive.ledger.tables.replay_plans import ReplayView


class CancelTarget(enum.Enum):
    """The kind of object that the arguments of ``cancel`` select."""

    DELIVERY = enum.auto()
    DELIVERIES = enum.auto()
    DEAD_LETTERS = enum.auto()
    REPLAY = enum.auto()


@dataclass(frozen=True, slots=True)
class CancelReport:
    """The changes that ``cancel`` made."""

    cancelled: int = 0
    """Number of deliveries or dead letters that were cancelled."""
    running: int = 0
    """Number of further deliveries that will be cancelled unless their running attempt succeeds."""
    skipped: Mapping[str, int] = field(default_factory=dict)
    """Number of selected deliveries that were left unchanged, by reason, such as ``finished`` or ``dead``."""
    replay: ReplayView | None = None
    """The cancelled replay. Its unsent deliveries remain dead letters."""


def find_target(
    context: VerbContext, ids: Sequence[str] | None, options: Mapping[str, Any], *, is_single: bool
) -> CancelTarget:
    """Decide what to cancel. ``options`` has the filters, ``dead`` and ``resolved``.

    ``is_single`` means that one ID was passed by itself, and not in a list.
    """
    if sole_id(ids, "rdr"):
        context.refuse_options("a replay ID", {**options, "dead": options["dead"] or None})
        return CancelTarget.REPLAY
    if failure_id := sole_id(ids, "flr"):
        raise _failure_group_error(context, failure_id)
    is_dead = options["dead"] or options["resolved"]
    if ids and is_single and not is_dead:
        operations, actor = context.backend.operations, context.actor
        if operations.show(ids[0], actor=actor).disposition != Disposition.DEAD.label or any(
            entry.kind in ("corrected", "resent") for entry in operations.timeline(ids[0], actor=actor)
        ):
            return CancelTarget.DELIVERY
    elif not is_dead:
        return CancelTarget.DELIVERIES
    context.refuse_options("dead letters", {name: options[name] for name in STATE_FILTERS})
    return CancelTarget.DEAD_LETTERS


def _failure_group_error(context: VerbContext, failure_id: str) -> InvalidInput:
    group = context.backend.failures.get(failure_id, tenant=context.selected_tenant, actor=context.actor)
    filters = [parameter for parameter in PARAMETERS if parameter.name in group.filters]
    options = " ".join(context.option(parameter.field, group.filters[parameter.name]) for parameter in filters)
    hint = f"select its waiting deliveries with {options}, and add {context.option('dead')} for its dead letters"
    return InvalidInput("cancel takes delivery IDs or a replay ID, not a failure group", param="id", hint=hint)


def cancel(
    context: VerbContext, ids: tuple[str, ...], options: Mapping[str, Any], reason: str, *, is_single: bool
) -> CancelReport:
    """Cancel the target that :func:`find_target` chooses, without a preview."""
    if options["resolved"] not in (None, "applied"):
        raise InvalidInput('resolved must be "applied" or None', param="resolved")
    backend, actor = context.backend, context.actor
    target = find_target(context, ids, options, is_single=is_single)
    require_ids_or_filters(context, ids, options)
    if target is CancelTarget.REPLAY:
        return CancelReport(replay=backend.releases.end(ids[0], reason=reason, actor=actor))
    if target is CancelTarget.DELIVERY:
        is_cancelled = backend.operations.cancel(ids[0], reason=reason, actor=actor)
        return CancelReport(cancelled=1) if is_cancelled else CancelReport(running=1)
    if target is CancelTarget.DEAD_LETTERS:
        selection = Selection(deliveries=ids) if ids else Selection(DeadLetterFilter(**filter_fields(context, options)))
        applied = options["resolved"] is not None
        return CancelReport(backend.dead_letters.discard(selection, reason=reason, actor=actor, applied=applied))
    report = backend.bulk.cancel(ids or build_delivery_filter(context, options), reason=reason, actor=actor)
    return CancelReport(report.count - report.running, report.running, report.skipped)
