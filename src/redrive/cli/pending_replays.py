"""Warn that cancelling by filter leaves the dead letters that a replay has yet to send."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from redrive.cli.output import plural
from redrive.cli.session import CliSession
from redrive.domain.recovery import ExclusionReason
from redrive.domain.release import ReplayState
from redrive.errors import Forbidden, InvalidInput, NotFound
from redrive.ledger.queries.criteria import PARAMETERS, DeadLetterFilter, DeliveryFilter

if TYPE_CHECKING:
    from redrive.ledger.tables.redrives import RedriveView

_PAGE_SIZE: Final = 500


def all_replays(session: CliSession) -> Iterator[RedriveView]:
    """Yield every replay, newest first. A slow or halted replay can be older than any number of finished ones."""
    plans = session.backend().plans
    page = plans.list(limit=_PAGE_SIZE)
    yield from page
    while len(page) == _PAGE_SIZE:
        page = plans.list(after=page[-1].id, limit=_PAGE_SIZE)
        yield from page


def warn_of_pending_replays(session: CliSession, filters: DeliveryFilter) -> None:
    """Print how many matching dead letters are in a replay, and the command that withdraws them."""
    from redrive.recovery.preview import Selection

    values = {param.field: value for param in PARAMETERS if (value := getattr(filters, param.field)) is not None}
    for bound in ("since", "until"):  # for dead letters, these would refer to the time of failure
        if bound in values:
            values[f"accepted_{bound}"] = values.pop(bound)
    plans = session.backend().plans
    try:
        if not any(view.state in (ReplayState.RELEASING, ReplayState.HALTED) for view in all_replays(session)):
            return
        preview = plans.preview(Selection(DeadLetterFilter(**values), doubts_settled=True), actor=session.actor)
    except (Forbidden, InvalidInput, NotFound):  # a warning must not prevent the cancellation
        return
    if count := preview.left_out.get(ExclusionReason.ELSEWHERE):
        options = " ".join(
            param.option(param.encode(values[param.field])) for param in PARAMETERS if param.field in values
        )
        remedy = (
            f"to withdraw all matching dead letters: redrive cancel --dead {options} --reason ..."
            if options
            else "to find the replay and cancel it, see: redrive replay list"
        )
        session.out.warn(f"a replay will still run {plural(count, 'matching dead letter')}; {remedy}")
