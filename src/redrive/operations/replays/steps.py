"""The replay step: one transaction that records outcomes, queues more deliveries, and halts or completes the replay.

Each step locks the single row that stores the replay's progress, so a crash loses nothing and no delivery is queued
twice.
"""

from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple

from redrive.domain import limits
from redrive.domain.limits import Rate
from redrive.domain.metrics import REPLAY_OUTCOMES
from redrive.domain.release import ReplayProgress, ReplayState, exceeds_halt_threshold
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import halt as halting
from redrive.ledger.lifecycle import reservations
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.stats import replays
from redrive.ledger.stats.replay_scan import Scanner
from redrive.ledger.tables import counters, replay_plans
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.tx import Tx
from redrive.operations.replays.kinds.registry import kind_of
from redrive.operations.replays.planner import audit_facts

SYSTEM_ACTOR: Final = "redrive"
"""Actor name recorded for automatic actions, such as halting a failing replay."""
_BATCH_SIZE: Final = 200
"""Maximum number of deliveries queued, and of outcomes recorded, per transaction."""
POLL_INTERVAL_S: Final = 0.5
"""Seconds between checks for outcomes while deliveries remain to be queued."""
_KEY_POLL_S: Final = 0.02
"""Shortest time between checks of the locks and sequences for which all remaining items wait."""
_IDLE_POLL_S: Final = 5.0
"""Seconds between checks for outcomes after all deliveries are queued."""
_STOPPED_STATES: Final = (ReplayState.HALTED, ReplayState.ENDED)


class StepResult(NamedTuple):
    """The result of a step."""

    pause_s: float
    """Seconds until the next step is due."""
    progress: ReplayProgress
    has_more: bool
    """Whether more deliveries can be queued without waiting for an outcome or a blocked destination."""


def advance_replay(tx: Tx, now: int, replay_id: str, scanner: Scanner, ledger: Ledger) -> StepResult:
    """Record a replay's finished deliveries, queue more, and complete or halt the replay if necessary.

    ``reached`` is the last dead letter processed, and ``bucket_full_ns`` is the state of the rate limit's token bucket.
    ``watched_imports`` counts imported messages that were published again and may still fail.
    """
    view = replay_plans.lock_replay(tx, replay_id)
    prefer_index_scans(tx)  # the planner's statistics usually predate the plan's items and reservations
    if reservations.advance(tx, now, view):
        return StepResult(0.0, view.progress, has_more=True)
    progress, resumed_from, reached, settled_count, completed = replay_plans.record_finished_items(
        tx, now, view, _BATCH_SIZE
    )
    kind_of(view).settle(tx, now, view, completed)
    since_resume = progress.since(*resumed_from)
    watched_imports = replays.count_watched(tx, view, progress)
    bucket_full_ns, pause_s, has_more = view.full_ns, POLL_INTERVAL_S if progress.remaining else _IDLE_POLL_S, False
    is_releasing = view.state is ReplayState.RELEASING and progress.remaining
    halt_reason = _halt_reason(tx, view, since_resume, watched_imports) if is_releasing else None
    if is_releasing and halt_reason is None:
        progress, reached, bucket_full_ns, pause_s, has_more = _release_more(
            tx, now, view, progress, since_resume, reached, watched_imports, scanner, ledger
        )
    if (progress, reached) != (view.progress, view.reached):
        counts = (progress.released, progress.skipped, progress.delivered, progress.failed)
        tx.run(sql("replay_progress"), (view.number, bucket_full_ns, reached, *counts, *resumed_from))
    if halt_reason is not None:
        halt(tx, now, view, SYSTEM_ACTOR, halt_reason)
    elif view.state in (ReplayState.RELEASING, ReplayState.HALTED) and not (progress.remaining or progress.in_flight):
        _complete(tx, now, view, progress)
    if view.state in _STOPPED_STATES and progress.in_flight and any(replays.count_unstarted(tx, view)):
        withdraw_unstarted(tx, now, replay_id=replay_id)  # a worker returned a delivery unstarted after the halt
    outcomes = {name: getattr(progress, name) - getattr(view.progress, name) for name in REPLAY_OUTCOMES}
    counters.add_replay_outcomes(tx, now, outcomes)
    return StepResult(0.0 if settled_count == _BATCH_SIZE else pause_s, progress, has_more)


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
    view: ReplayView,
    progress: ReplayProgress,
    since_resume: ReplayProgress,
    reached: int,
    watched_imports: int,
    scanner: Scanner,
    ledger: Ledger,
) -> _ReleaseProgress:
    """Queue as many deliveries as the canary, the rate limit and the replay's backlog allow.

    The canary is a first batch that must finish before more are queued. ``reached`` is the last dead letter processed.
    ``watched_imports`` counts imported messages that were published again and may still fail. The rate limit is a token
    bucket, stored as the time at which it is full (``full_ns``).
    """
    bucket_full_ns, pause_s = view.full_ns, POLL_INTERVAL_S
    interval_ns, burst = view.pace.interval_ns, view.pace.default_burst
    tokens = limits.available_tokens(bucket_full_ns, interval_ns, burst, now)
    allowance = replays.allowance(tx, now, view, progress, since_resume, watched_imports)
    allowed = allowance.size
    release_count = min(tokens, allowed, _BATCH_SIZE)
    has_more = allowed > release_count
    if release_count:
        rows, reached, is_last = allowance.select(tx, scanner, view, reached, release_count)
        has_more = not is_last and allowed > len(rows)
        released = kind_of(view).release(tx, now, ledger, view, rows) if rows else 0
        bucket_full_ns = limits.spend_tokens(bucket_full_ns, interval_ns, now, released)
        skipped = progress.skipped + len(rows) - released
        progress = progress._replace(released=progress.released + released, skipped=skipped)
    refill_s = (replays.next_batch_at(view, bucket_full_ns) - now) / 1e6
    if has_more:
        pause_s = max(0.0, min(refill_s, POLL_INTERVAL_S))
    elif allowed and progress.remaining and progress.in_flight:
        # The next items may wait only for those just queued. Check soon, and less often the longer nothing is queued.
        pause_s = min(max(_KEY_POLL_S, refill_s, -refill_s / 4), POLL_INTERVAL_S)
    return _ReleaseProgress(progress, reached, bucket_full_ns, pause_s, has_more)


def _halt_reason(tx: Tx, view: ReplayView, since_resume: ReplayProgress, watched_imports: int) -> str | None:
    """Return the reason to halt a replay in which too many deliveries have failed, or None."""
    exceeds = partial(exceeds_halt_threshold, since_resume, view.canary, view.halt_percent, watched_imports)
    if not (exceeds() and exceeds(replays.count_expected(tx, view, since_resume))):  # most steps need no query
        return None
    total = since_resume.ended + watched_imports
    return f"{since_resume.failed:,} of {total:,} failed again, more than {view.halt_percent}%"


def _complete(tx: Tx, now: int, view: ReplayView, progress: ReplayProgress) -> None:
    tx.run(sql("replay_end"), (view.number, ReplayState.DONE, now))
    reservations.advance(tx, now, replace(view, state=ReplayState.DONE))
    counts = {name: count for name, count in progress._asdict().items() if name != "released"}
    after = audit_facts(digest=view.digest, **counts)
    append_audit(tx, now, SYSTEM_ACTOR, "redrive.done", view.id, None, None, after)


def withdraw_unstarted(tx: Tx, now: int, *, replay_id: str) -> set[int]:
    """Withdraw a halted or ended replay's deliveries that workers returned unstarted.

    Return the seqs of those that other transactions have locked.
    """
    view = replay_plans.lock_replay(tx, replay_id)
    if view.state not in _STOPPED_STATES:
        return set()  # resumed in the meantime
    return halting.withdraw(tx, now, view, view.state, view.decided_by or SYSTEM_ACTOR, view.decided_why or "")


def halt(tx: Tx, now: int, view: ReplayView, actor: str, reason: str) -> set[int]:
    """Halt a replay and return the seqs of its deliveries that other transactions have locked."""
    set_state(tx, now, view, ReplayState.HALTED, actor, reason, "redrive.halt")
    return halting.withdraw(tx, now, view, ReplayState.HALTED, actor, reason)


def set_state(
    tx: Tx,
    now: int,
    view: ReplayView,
    state: ReplayState,
    actor: str,
    reason: str,
    action: str,
    rate: Rate | None = None,
) -> None:
    """Change a replay's state and record the change in the audit log."""
    tx.run(sql("replay_decide"), (view.number, state, now, str(actor), reason))
    before = audit_facts(digest=view.digest, state=view.state, rate=view.pace)
    after = audit_facts(digest=view.digest, state=state, rate=rate or view.pace)
    append_audit(tx, now, actor, action, view.id, reason, before, after)
