"""The replay step: one transaction that records outcomes, queues more deliveries, and halts or completes the replay.

Each step locks the single row that stores the replay's progress, so a crash loses nothing and no delivery is queued
twice.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final, NamedTuple

from redrive import tracing
from redrive.domain import gates
from redrive.domain.delivery import DeadLetterState
from redrive.domain.gates import GateKind, Rate
from redrive.domain.identity import replay_id
from redrive.domain.recovery import ExclusionReason, budget
from redrive.domain.release import ReplayProgress, ReplayState, fails_too_often, may_go
from redrive.ledger.lifecycle import halt as halting
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations as registry
from redrive.ledger.tables import redrives
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.policies import policy_of
from redrive.ledger.tables.redrives import RedriveView
from redrive.ledger.tx import Tx, int_array
from redrive.recovery import obstacles, resend
from redrive.recovery.obstacles import ReleaseCandidate, Scanner
from redrive.recovery.plans import audit_facts, why_not_again

ENGINE: Final = "redrive"
"""Actor name recorded for automatic actions, such as halting a failing replay."""
_AT_ONCE: Final = 200
"""Maximum number of deliveries queued, and of outcomes recorded, per transaction."""
LOOK_S: Final = 0.5
"""Seconds between checks for outcomes while deliveries remain to be queued."""
_REST_S: Final = 5.0
"""Seconds between checks for outcomes after all deliveries are queued."""
_STOPPED: Final = (ReplayState.HALTED, ReplayState.ENDED)


class StepResult(NamedTuple):
    """The result of a step."""

    pause_s: float
    """Seconds until the next step is due."""
    progress: ReplayProgress
    has_more: bool
    """Whether more deliveries can be queued without waiting for an outcome or a blocked destination."""


def step(tx: Tx, now: int, redrive_id: str, scanner: Scanner) -> StepResult:
    """Advance a replay."""
    view = redrives.locked(tx, redrive_id)
    progress, resumed_from, reached, looked = redrives.settle(tx, now, view, _AT_ONCE)
    lately = progress.since(*resumed_from)
    watched = tx.rows(sql("foreign_watched"), (view.number, view.decided_at or 0))[0][0] if progress.under_way else 0
    full_ns, pause, has_more = view.full_ns, LOOK_S if progress.to_go else _REST_S, False
    if view.state is ReplayState.RELEASING and progress.to_go:
        progress, reached, full_ns, pause, has_more = _release_more(
            tx, now, view, progress, lately, reached, watched, scanner
        )
    if (progress, reached) != (view.progress, view.reached):
        counts = (progress.released, progress.skipped, progress.delivered, progress.failed)
        tx.run(sql("redrive_progress"), (view.number, full_ns, reached, *counts, *resumed_from))
    _conclude(tx, now, view, progress, lately, watched)
    if view.state in _STOPPED and progress.under_way and any(_count_unstarted(tx, view)):
        take_back(tx, now, redrive_id=redrive_id)  # a worker returned a delivery unstarted after the halt
    return StepResult(0.0 if looked == _AT_ONCE else pause, progress, has_more)


class _ReleaseProgress(NamedTuple):
    """A replay's progress after queuing a batch."""

    progress: ReplayProgress
    reached: int
    full_ns: int
    """Time at which the rate limit's token bucket is full again."""
    pause_s: float
    """Seconds until the next batch may be queued."""
    has_more: bool


def _release_more(
    tx: Tx,
    now: int,
    view: RedriveView,
    progress: ReplayProgress,
    lately: ReplayProgress,
    reached: int,
    watched: int,
    scanner: Scanner,
) -> _ReleaseProgress:
    """Queue as many deliveries as the canary, the rate limit and the replay's backlog allow."""
    full_ns, pause = view.full_ns, LOOK_S
    interval, burst = view.pace.interval_ns, view.pace.default_burst
    tokens = gates.tokens(full_ns, interval, burst, now)
    unstarted, held = _count_unstarted(tx, view) if progress.under_way else (0, 0)
    found = obstacles.blocked(tx, now, view) if progress.under_way else ()
    blocked = [one for one in found if one.gate.kind is not GateKind.ALL]
    # Held and blocked deliveries delay neither the canary batch, in which others replace them, nor other destinations.
    out = lately._replace(released=lately.released - held - sum(one.waiting.recent for one in blocked))
    unstarted = max(0, unstarted - sum(one.waiting.unstarted for one in blocked))
    most = may_go(progress, out, view.canary, view.pace, unstarted, watched + sum(one.waiting.total for one in blocked))
    going = 0 if fails_too_often(lately, view.canary, view.halt_percent, watched) else min(tokens, most, _AT_ONCE)
    has_more = most > going
    if going:
        rows, reached, is_last = scanner.next(tx, view, reached, frozenset(one.gate for one in blocked), going)
        has_more = not is_last and most > len(rows)
        released = (resend.release if view.is_resend else _reopen)(tx, now, view, rows) if rows else 0
        full_ns = gates.spent(full_ns, interval, now, released)
        skipped = progress.skipped + len(rows) - released
        progress = progress._replace(released=progress.released + released, skipped=skipped)
    if has_more:
        wanted = gates.refilled_at(full_ns, interval, burst, gates.chunk(interval, burst))
        pause = max(0.0, min((wanted - now) / 1e6, LOOK_S))
    return _ReleaseProgress(progress, reached, full_ns, pause, has_more)


def _conclude(
    tx: Tx, now: int, view: RedriveView, progress: ReplayProgress, lately: ReplayProgress, watched: int
) -> None:
    """Complete the replay if all its deliveries have finished, or halt it if too many have failed."""
    if view.state not in (ReplayState.RELEASING, ReplayState.HALTED):
        return
    if not progress.to_go:
        if not progress.under_way:
            tx.run(sql("redrive_end"), (view.number, ReplayState.DONE, now))
            after = audit_facts(digest=view.digest, **_counts(progress))
            append_audit(tx, now, ENGINE, "redrive.done", view.id, None, None, after)
    elif view.state is ReplayState.RELEASING and fails_too_often(lately, view.canary, view.halt_percent, watched):
        why = f"{lately.failed:,} of {lately.ended + watched:,} failed again, more than {view.halt_percent}%"
        halt(tx, now, view, ENGINE, why)


def _reopen(tx: Tx, now: int, view: RedriveView, rows: Sequence[ReleaseCandidate]) -> int:
    """Requeue each dead letter that can still be replayed, with a new retry budget, and return the count."""
    standing = {(one.letter, one.seq): one for one in redrives.lock_letters(tx, [row.number for row in rows])}
    # A halted replay keeps its claim on unsent deliveries. Between two running replays, the older one wins.
    elsewhere = {
        seq
        for seq, other, state in redrives.others(tx, now, view.number, [row.seq for row in rows])
        if state == ReplayState.HALTED or (state == ReplayState.RELEASING and other < view.number)
    }
    registered = (registry.find(tx, destination) for destination in {row.destination for row in rows})
    removed = {one.destination_id for one in registered if one is not None and one.removed}
    items: dict[str | None, list[int]] = {}
    generations = []
    replays: list[tuple[bytes, int, str]] = []
    reopened: dict[tuple[int, int, int], list[int]] = {}
    for letter, seq, doubt, _, destination, *_ in rows:
        dead = standing.get((letter, seq))
        why = why_not_again(dead) or (ExclusionReason.ELSEWHERE.value if seq in elsewhere else None)
        if destination in removed:
            why = ExclusionReason.DESTINATION_REMOVED.value
        items.setdefault(why, []).append(letter)
        if why is not None or dead is None:
            continue
        delivery_id, generation, version = bytes(dead.delivery_id), dead.generation, dead.policy_version
        attempts, deadline = budget(policy_of(tx, version), now, view.attempts)
        following = generation + 1
        replay = replay_id(delivery_id, following)
        replays.append((delivery_id, following, dead.handler))
        generations.append((seq, following, replay, generation, attempts, deadline, version, now, view.number))
        reopened.setdefault((attempts, deadline, int(bool(dead.ambiguous or doubt))), []).append(seq)
    back = items.get(None, [])
    if back:
        tx.run(sql("redrive_letters"), (int_array(tx, back), DeadLetterState.REDRIVEN.value))
        tx.many(sql("redrive_generation"), sorted(generations))
        if tracing.active is not None:
            tx.after_commit.append(partial(tracing.active.replayed, replays))
    for (attempts, deadline, in_doubt), seqs in reopened.items():
        tx.run(sql("redrive_reopen"), (int_array(tx, seqs), attempts, deadline, now, in_doubt))
    at = max(now, view.decided_at or 0)  # this transaction may be older than the resume that it waited for
    for why, letters in items.items():
        state = "under_way" if why is None else "skipped"
        tx.run(sql("redrive_items_set"), (view.number, int_array(tx, letters), state, why, at))
    return len(back)


def _count_unstarted(tx: Tx, view: RedriveView) -> tuple[int, int]:
    """Return (deliveries awaiting a first attempt, operator-held deliveries queued since the last state change)."""
    ((unstarted, held),) = tx.rows(sql("redrive_unstarted"), (view.number, view.decided_at or 0))
    return unstarted, held


def take_back(tx: Tx, now: int, *, redrive_id: str) -> set[int]:
    """Withdraw a halted or ended replay's deliveries that workers returned unstarted.

    Return the seqs of those that other transactions have locked.
    """
    view = redrives.locked(tx, redrive_id)
    if view.state not in _STOPPED:
        return set()  # resumed in the meantime
    return halting.withdraw(tx, now, view, view.state, view.decided_by or ENGINE, view.decided_why or "")


def halt(tx: Tx, now: int, view: RedriveView, actor: str, reason: str) -> set[int]:
    """Halt a replay and return the seqs of its deliveries that other transactions have locked."""
    set_state(tx, now, view, ReplayState.HALTED, actor, reason, "redrive.halt")
    return halting.withdraw(tx, now, view, ReplayState.HALTED, actor, reason)


def set_state(
    tx: Tx,
    now: int,
    view: RedriveView,
    state: ReplayState,
    actor: str,
    reason: str,
    action: str,
    rate: Rate | None = None,
) -> None:
    """Change a replay's state and record the change in the audit log."""
    tx.run(sql("redrive_decide"), (view.number, state, now, str(actor), reason))
    before = audit_facts(digest=view.digest, state=view.state, rate=view.pace)
    after = audit_facts(digest=view.digest, state=state, rate=rate or view.pace)
    append_audit(tx, now, actor, action, view.id, reason, before, after)


def _counts(progress: ReplayProgress) -> dict[str, int]:
    return {name: value for name, value in progress._asdict().items() if name != "released"}
