"""The blockers for a replay that is halted, or is running and releases nothing.

Resuming skips the deliveries that failed again, and lets the rest of their sequences pass them. The incident's command
therefore recovers those first. One of them is its example, which keeps its alert open until that delivery is settled.
"""

from collections.abc import Iterator
from functools import partial
from typing import Final, NamedTuple

from redrive.domain.identity import to_text
from redrive.domain.recovery import RecoveryOption
from redrive.health.blockers.causes import INCIDENT, LONG_WAIT_US, WARNING, Cause, CauseFinder, CauseScope
from redrive.health.blockers.progress import STALLED_US
from redrive.health.blockers.records import BlockerCode
from redrive.health.blockers.wording import Wording
from redrive.ledger.limits.pauses import SYSTEM_ACTOR
from redrive.ledger.queries.ambiguity import find_recovery_options
from redrive.ledger.records import Count
from redrive.ledger.statements import sql
from redrive.ledger.stats import backlog, replays
from redrive.ledger.stats.backlog import BacklogGroup
from redrive.ledger.stats.load import WaitCondition
from redrive.ledger.tables.destinations import is_endpoint
from redrive.ledger.tables.replay_plans import ReplayView, build_failed_command, get_replay
from redrive.ledger.tx import Tx

_CHOSEN: Final = (BlockerCode.PAUSED, BlockerCode.HELD, BlockerCode.DISABLED)


class _RepeatedFailure(NamedTuple):
    """A delivery that failed in the replay, and is still a dead letter."""

    delivery: str
    handler: str
    command: str | None
    """Recovers this delivery and those that failed with it."""


def find_halted_replays(tx: Tx, now: int, tenant: str | None) -> Iterator[tuple[Cause, Count, str | None]]:
    """Yield a cause for each replay of one tenant or of all, with its unsent deliveries and an example."""
    scope = CauseScope("all") if tenant is None else CauseScope("tenant", tenant, tenant)
    for replay in replays.list_recently_halted(tx, now, tenant):
        failure = _find_repeated_failure(tx, replay)
        describe = partial(_describe, replay, failure, now)
        severity = INCIDENT if replay.decided_by == SYSTEM_ACTOR else WARNING  # like a pause, a halt by hand is known
        cause = Cause(BlockerCode.REPLAY_HALTED, severity, scope, replay.decided_at or now, describe, detail=replay.id)
        yield cause, Count(replay.progress.remaining), failure.delivery if failure else None


def find_stall(tx: Tx, now: int, replay: ReplayView, finder: CauseFinder) -> Cause | None:
    """Return the cause for a running replay that has stalled, unless somebody has paused its work."""
    since_at = max(replay.full_ns // 1000, replay.started_at or 0, replay.decided_at or 0)
    if not (replay.progress.remaining and now - since_at >= STALLED_US and finder.activity.workers):
        return None
    groups = backlog.replay_groups(tx, now, replay.number)
    postponed = [group for group in groups if group.condition == WaitCondition.LATER]
    if replay.progress.in_flight and not postponed and now - since_at < LONG_WAIT_US:
        return None
    # With some allowance left, only blocked items remain. A global pause instead uses the allowance up.
    is_rest_blocked = replays.current_allowance(tx, now, replay).size > 0
    paused = {cause.scope.kind for _, cause in finder.examine(groups) if cause.code in _CHOSEN}
    if "all" in paused or (paused and is_rest_blocked):
        return None
    describe, detail = partial(_describe_stall, replay, postponed or groups), f"{replay.id} stalled"
    cause = Cause(BlockerCode.REPLAY_HALTED, INCIDENT, CauseScope("all"), since_at, describe, detail=detail)
    spares_others = is_rest_blocked or len(replay.shown.get("tenants", ())) == 1
    is_customers_fault = spares_others and groups and all(is_endpoint(tx, group.destination) for group in groups)
    return cause._replace(severity=WARNING, is_lasting=True) if is_customers_fault else cause


def _describe_stall(replay: ReplayView, awaited: list[BacklogGroup]) -> Wording:
    summary = f"replay {replay.id} is running, but releases none of its remaining deliveries"
    summary += f"; it waits for {awaited[0].delivery} of handler {awaited[0].handler}" if awaited else ""
    remedy = "fix or cancel the deliveries that it waits for, or cancel the replay and recover the others"
    return Wording(summary, remedy, f"redrive show {replay.id}")


def _find_repeated_failure(tx: Tx, replay: ReplayView) -> _RepeatedFailure | None:
    if not (rows := tx.rows(sql("replay_still_dead"), (replay.number,))):
        return None
    ((seq, raw_id, handler, last_replay_id),) = rows
    option = find_recovery_options(tx, [seq]).get(seq, RecoveryOption.NONE)
    command = build_failed_command(get_replay(tx, last_replay_id), option) if last_replay_id else None
    return _RepeatedFailure(to_text("dlv", bytes(raw_id)), handler, command)


def _describe(replay: ReplayView, failure: _RepeatedFailure | None, now: int) -> Wording:
    example = f"; the failures include handler {failure.handler}" if failure else ""
    halted = "has halted, because" if replay.decided_by == SYSTEM_ACTOR else f"was halted by {replay.decided_by}:"
    summary = f"replay {replay.id} {halted} {replay.decided_why}{example}"
    cancel, resume = f"redrive cancel {replay.id} --reason failed", f"redrive resume {replay.id} --reason fixed"
    if not replay.may_resume(now):
        return Wording(summary, "its approval has expired, so cancel it and recover again", cancel)
    if failure and failure.command:
        is_in_doubt = RecoveryOption.in_command(failure.command) is RecoveryOption.ALLOW_IN_DOUBT
        check = ", check that a second run is safe" if is_in_doubt else ""
        remedy = f"fix the cause{check} and recover the deliveries that failed again, before you resume the replay"
        return Wording(summary, remedy, failure.command)
    return Wording(summary, f"cancel it to release its dead letters ({cancel}), or fix the cause and resume it", resume)
