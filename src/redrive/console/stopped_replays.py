"""The replays that wait for a person, with the next step and who can take it."""

from collections.abc import Mapping
from typing import NamedTuple

from redrive.access.lookup import can_view_replay
from redrive.console.formatting import clock
from redrive.console.request_context import UserContext
from redrive.domain.actor import Role
from redrive.domain.recovery_rules import is_same_person
from redrive.domain.release import ReplayState
from redrive.errors import NotFound
from redrive.health.overview import Overview
from redrive.ledger.limits.pauses import SYSTEM_ACTOR
from redrive.ledger.tables.replay_plans import ReplayView


class StoppedReplay(NamedTuple):
    """A replay that sends nothing until somebody approves, starts, resumes or cancels it."""

    unsent: int
    state: str
    """Completes "a replay that ...", as in ``awaits approval``."""
    next_step: str
    view: ReplayView | None
    """None if the user may not open the replay."""


def list_stopped(visit: UserContext) -> list[StoppedReplay]:
    """Describe the stopped replays that include the tenant being viewed."""
    return [
        _describe(visit, view, view.progress.remaining)
        for view in Overview(visit.app.ledger).stopped_replays()
        if can_view_replay(visit.actor, view) and visit.tenant in (None, *view.shown.get("tenants", ()))
    ]


def describe_excluding(visit: UserContext, counts: Mapping[str, int]) -> list[StoppedReplay]:
    """Describe the replays that keep dead letters out of a preview, given the number for each replay's ID."""
    replays = []
    for replay_id, count in counts.items():
        try:
            replays.append(_describe(visit, visit.app.plans.show(replay_id, actor=visit.actor), count))
        except NotFound:
            next_step = f"It needs an operator with unrestricted access. Ask one to continue or cancel {replay_id}"
            replays.append(StoppedReplay(count, "is not running", next_step, None))
    return replays


def _describe(visit: UserContext, view: ReplayView, unsent: int) -> StoppedReplay:
    is_operator = visit.has_role(Role.OPERATOR)
    if view.state is ReplayState.HALTED:
        cause = "automatically" if view.decided_by == SYSTEM_ACTOR else f"by {view.decided_by}"
        state = f"was halted {cause} at {clock(view.decided_at or visit.now, visit.now)}"
        next_step = "Resume or cancel it" if is_operator else "An operator must resume or cancel it"
    elif view.awaits_approval:
        state = "awaits approval"
        may_approve = visit.has_role(Role.APPROVER) and not is_same_person(visit.actor, view.author)
        next_step = "Approve or reject it" if may_approve else f"An approver other than {view.author} must approve it"
    else:
        state = "has not been started"
        next_step = "Start or cancel it" if is_operator else "An operator must start or cancel it"
    return StoppedReplay(unsent, state, next_step, view)
