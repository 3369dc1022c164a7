"""The reasons that a running replay cannot proceed at its rate."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from redrive.insight.health.causes import CauseFinder, gate_of
from redrive.insight.health.ranking import BlockerList
from redrive.insight.health.records import BlockerCode, BlockerSeverity
from redrive.ledger.records import NONE, Count, Record
from redrive.ledger.stats import backlog
from redrive.ledger.stats.load import WaitCondition
from redrive.ledger.stats.replays import BlockedGroup as BlockedGroup
from redrive.ledger.stats.replays import QueuedGroup as QueuedGroup
from redrive.ledger.stats.replays import ReleaseBatch as ReleaseBatch
from redrive.ledger.stats.replays import ReleaseCandidate as ReleaseCandidate
from redrive.ledger.stats.replays import Scanner as Scanner
from redrive.ledger.stats.replays import blocked_groups
from redrive.ledger.stats.replays import count_queued as count_queued
from redrive.ledger.tables.redrives import RedriveView
from redrive.ledger.tx import Tx

_LIMITS: Final = (BlockerCode.RATE, BlockerCode.CONCURRENCY)
_MAX_OBSTACLES: Final = 100


@dataclass(frozen=True, slots=True)
class Obstacle(Record):
    """A reason that some of a running replay's deliveries cannot be sent now."""

    code: str
    """``limited`` for a rate or concurrency limit. Otherwise, the ``reason_code`` of the blocker's cause."""
    text: str
    id: str = field(default="", compare=False)
    """The blocker's ID, which stays the same while the text changes."""


def describe(tx: Tx, now: int, view: RedriveView, *, is_confined: bool = True) -> list[Obstacle]:
    """Return everything that keeps a running replay from proceeding at its rate.

    With ``is_confined``, reveal nothing about the work of tenants outside the replay.
    """
    tenants = view.shown.get("tenants", ())
    tenant = next(iter(tenants)) if len(tenants) == 1 else None
    finder = CauseFinder(tx, now, tenant, is_confined=is_confined)
    limited = {block.gate for block in blocked_groups(tx, now, view) if block.code == "limited"}
    blockers, groups = BlockerList(now), backlog.replay_groups(tx, now, view.number)
    if not finder.activity.workers:
        blockers.add(finder.without_workers(now), NONE)
    for group, cause in finder.examine(groups):
        if cause.code not in _LIMITS or cause.severity or gate_of(cause.scope) in limited:
            blockers.add(cause._replace(severity=cause.severity or BlockerSeverity.INFO), Count(group.size))
    has_blocked = any(group.condition == WaitCondition.BLOCKED for group in groups)
    queues = {queue.seq: queue for queue in backlog.queues_ahead_of_replay(tx, view.number)} if has_blocked else {}
    for head in backlog.load_deliveries(tx, now, queues):
        if head.condition is None:
            blockers.add(finder.of_sequence(queues[head.seq], head), queues[head.seq].behind)
    return [
        Obstacle(
            code="limited" if blocker.code in _LIMITS else blocker.code.reason_code,
            text=f"{blocker.summary}; {blocker.next_step}",
            id=blocker.id,
        )
        for blocker in blockers.report(_MAX_OBSTACLES).blockers
    ]
