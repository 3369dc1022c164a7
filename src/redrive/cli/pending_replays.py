"""Warn that cancelling by filter leaves the dead letters that a replay has yet to send."""

from __future__ import annotations

from redrive.cli.output import plural
from redrive.cli.session import CliSession
from redrive.domain.recovery import ExclusionReason
from redrive.domain.release import ReplayState
from redrive.errors import Forbidden, InvalidInput, NotFound
from redrive.ledger.queries.criteria import PARAMETERS, DeadLetterFilter, DeliveryFilter


def warn_of_pending_replays(session: CliSession, filters: DeliveryFilter) -> None:
    """Print how many matching dead letters are in a replay, and the command that withdraws them."""
    from redrive.recovery.preview import Selection

    values = {param.field: value for param in PARAMETERS if (value := getattr(filters, param.field)) is not None}
    for bound in ("since", "until"):  # for dead letters, these would refer to the time of failure
        if bound in values:
            values[f"accepted_{bound}"] = values.pop(bound)
    plans = session.backend().plans
    try:
        if not any(view.state in (ReplayState.RELEASING, ReplayState.HALTED) for view in plans.list(limit=100)):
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
