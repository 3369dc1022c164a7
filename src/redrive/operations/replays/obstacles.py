"""The reasons that a running replay cannot proceed at its rate, and the sequences that a stopped one keeps waiting."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from redrive.domain.ordering import is_sequence
from redrive.domain.recovery import RecoveryOption
from redrive.health.blockers import wording
from redrive.health.blockers.causes import BEHIND_HANG_US, CauseFinder, limit_scope_of
from redrive.health.blockers.halted_replays import find_stall
from redrive.health.blockers.ranking import BlockerList
from redrive.health.blockers.records import BlockerCode, BlockerSeverity
from redrive.ledger.lifecycle.eligibility import find_held, find_withdrawn
from redrive.ledger.queries.ambiguity import find_recovery_options, find_replay_option
from redrive.ledger.records import NONE, Count, Record
from redrive.ledger.statements import sql
from redrive.ledger.stats import backlog
from redrive.ledger.stats.backlog import BacklogGroup, KeyQueue, ReplayKey
from redrive.ledger.stats.load import WaitCondition
from redrive.ledger.stats.replays import blocked_groups
from redrive.ledger.tables.replay_plans import ReplayView, reserving_replays
from redrive.ledger.tx import Tx

_LIMITS: Final = (BlockerCode.RATE, BlockerCode.CONCURRENCY)
_MAX_OBSTACLES: Final = 100
_MAX_NAMED: Final = 20


@dataclass(frozen=True, slots=True)
class Obstacle(Record):
    """A reason that some of a replay's deliveries, or later ones of their sequences, cannot be sent now."""

    code: str
    """``limited`` for a rate or concurrency limit, ``lock``, ``sequence``, or the ``reason_code`` of another cause."""
    text: str
    id: str = field(default="", compare=False)
    """The blocker's ID, which stays the same while the text changes."""


def describe(tx: Tx, now: int, view: ReplayView, *, is_confined: bool) -> list[Obstacle]:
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
        if cause.code not in _LIMITS or cause.severity or limit_scope_of(cause.scope) in limited:
            blockers.add(cause._replace(severity=cause.severity or BlockerSeverity.INFO), Count(group.size))
    if stalled := find_stall(tx, now, view, finder):
        blockers.add(stalled, Count(view.progress.remaining))
    for stall, cause in finder.of_stalls():
        if stall.replay == view.number:
            blockers.add(cause, Count(stall.size))
    blocked_keys = list(_blocked_keys(tx, now, view))
    dead_heads = {head.seq: (key, head) for key, head in blocked_keys if head.condition is None}
    owners, withdrawn = reserving_replays(tx, dead_heads), find_withdrawn(tx, dead_heads)
    options, held = find_recovery_options(tx, dead_heads), find_held(tx, dead_heads)
    for seq, (key, head) in dead_heads.items():
        queue = KeyQueue(seq, key.key_id, key.name, Count(key.size), owners.get(seq), seq in withdrawn, options[seq])
        blockers.add(finder.of_sequence(queue._replace(was_held=seq in held), head), queue.behind)
    obstacles = [
        Obstacle(
            code="limited" if blocker.code in _LIMITS else blocker.code.reason_code,
            text=f"{blocker.summary}; {blocker.next_step}",
            id=blocker.id,
        )
        for blocker in blockers.report(_MAX_OBSTACLES).blockers
    ]
    obstacles += (_busy_key(key, head) for key, head in blocked_keys if head.condition is not None)
    return obstacles[:_MAX_OBSTACLES]


def _blocked_keys(tx: Tx, now: int, view: ReplayView) -> Iterator[tuple[ReplayKey, BacklogGroup]]:
    """Yield the keys that a replay's items wait for, each with its first delivery. Its own progress is no obstacle."""
    keys = [key for key in backlog.replay_keys(tx, view) if key.head_item_state != "to_go"]
    heads = {head.seq: head for head in backlog.load_deliveries(tx, now, {key.head for key in keys})}
    for key in keys:
        head = heads[key.head]
        if head.condition == WaitCondition.RUNNING:
            is_blocked = key.head_item_state is None or now - head.at >= BEHIND_HANG_US
        else:  # a job holds a lock only while it runs
            is_blocked = is_sequence(key.key_id) and (
                not key.head_item_state or head.condition in (WaitCondition.LATER, None)
            )
        if is_blocked:
            yield key, head


def _busy_key(key: ReplayKey, head: BacklogGroup) -> Obstacle:
    state = "is running" if head.condition == WaitCondition.RUNNING else "has not finished"
    return Obstacle(
        code="sequence" if is_sequence(key.key_id) else "lock",
        text=f"{wording.key_label(key.key_id, key.name, head)} waits for {head.delivery}, which {state}; "
        f"see: redrive why {head.delivery}",
        id=f"blk_{key.key_id:016x}",
    )


def describe_reservations(tx: Tx, now: int, view: ReplayView) -> list[Obstacle]:
    """Name the sequences that cannot continue until a replay that is not running is continued or ended."""
    ((reserved_to,),) = tx.rows(sql("reservations_extent"), (view.number,))
    keys = [key for key in backlog.replay_keys(tx, view) if is_sequence(key.key_id)] if reserved_to else []
    if not keys:
        return []
    named = {key.head: key for key in keys[:_MAX_NAMED]}
    subject = ", ".join(
        wording.key_label(named[head.seq].key_id, named[head.seq].name, head)
        for head in backlog.load_deliveries(tx, now, named)
    )
    if view.progress.remaining > backlog.MAX_REPLAY_ITEMS:
        subject += " and any other sequences of unsent deliveries"
    elif len(keys) > len(named):
        subject += f" and {len(keys) - len(named):,} more"
    option = find_replay_option(tx, view.number) if view.failed else RecoveryOption.NONE
    words = wording.awaits_replay(f"{subject} must wait", view, option)
    remedy = f"{words.remedy}: {words.command}" if words.command else words.remedy
    return [Obstacle(code="sequence", text=f"{words.summary}; {remedy}")]
