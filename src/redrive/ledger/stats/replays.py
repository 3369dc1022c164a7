"""A running replay's next step: its time, its allowance, and the blocked deliveries that it passes over."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from redrive.domain.gates import Breaker, Gate, GateKind, refilled_at, token_batch_size
from redrive.domain.release import MAX_QUEUED_S, ReplayProgress, ReplayState, releasable_count
from redrive.ledger.limits import gates
from redrive.ledger.limits.gates import GateView
from redrive.ledger.statements import sql
from redrive.ledger.tables import redrives
from redrive.ledger.tables.redrives import RedriveView
from redrive.ledger.times import format_utc
from redrive.ledger.tx import Tx

_PAGE: Final = 200
_PAGES: Final = 25
"""Maximum pages of blocked items that one transaction passes over."""


class QueuedGroup(NamedTuple):
    """A replay's queued deliveries with the same handler, destination and tenant: a row of ``redrive_waiting``."""

    handler: str
    destination: str
    tenant: str
    envelope_version: int
    total: int
    unstarted: int
    recent: int
    """Number queued since the replay last started or resumed."""
    disabled: int


class BlockedGroup(NamedTuple):
    """Queued deliveries, and the scope that blocks them."""

    waiting: QueuedGroup
    gate: Gate
    code: str
    state: str
    """Describes the scope, as in ``is paused``."""


class ReleaseCandidate(NamedTuple):
    """An item that has not been released: a row of ``redrive_next`` or ``resend_next``."""

    number: int
    seq: int
    in_doubt: int
    handler: str
    destination: str
    tenant: str
    event: str = ""
    original: str | None = None


def count_queued(tx: Tx, view: RedriveView) -> list[QueuedGroup]:
    """Count a replay's queued deliveries, except those that an operator holds."""
    return [QueuedGroup._make(row) for row in tx.rows(sql("redrive_waiting"), (view.number, view.decided_at or 0))]


def blocked_groups(tx: Tx, now: int, view: RedriveView) -> Iterator[BlockedGroup]:
    """Yield each group of a replay's queued deliveries that cannot start, with the widest limit scope blocking it."""
    groups = count_queued(tx, view)
    limits = {gate_view.gate: gate_view for gate_view in gates.list_gates(tx, now)} if groups else {}
    has_credentials = any(gate.kind is GateKind.CREDENTIAL for gate in limits)
    for group in groups:
        destination_gate = Gate(GateKind.DESTINATION, group.destination)
        scope_limits = [(gate, limits.get(gate)) for gate in (Gate(GateKind.ALL), *_scopes(group))]
        if has_credentials and (credential := gates.credential_of(tx, group.handler, group.destination)):
            scope_limits.append((destination_gate, limits.get(Gate(GateKind.CREDENTIAL, credential))))
        # A group has a backlog once it fills half of its even share of the replay's allowance of unattempted work.
        has_backlog = group.unstarted >= view.pace.per_second * MAX_QUEUED_S / 2 / len(groups)
        causes = (
            BlockedGroup(group, gate, *restriction)
            for gate, limit in scope_limits
            if limit and (restriction := _block_cause(limit, has_backlog))
        )
        if cause := next(
            causes, BlockedGroup(group, destination_gate, "disabled", "is disabled") if group.disabled else None
        ):
            yield cause


def _scopes(work: QueuedGroup | ReleaseCandidate) -> tuple[Gate, ...]:
    """Return the handler, tenant and destination scopes whose limits can block this work."""
    return (
        Gate(GateKind.HANDLER, work.handler),
        Gate(GateKind.TENANT, work.tenant),
        Gate(GateKind.DESTINATION, work.destination),
    )


def _block_cause(limit: GateView, has_backlog: bool) -> tuple[str, str] | None:
    """Return the code and description of a scope's restriction. A limit counts only once a backlog has formed."""
    if limit.paused:
        return "paused", "is paused"
    if limit.blocked_until_at is not None:
        return "blocked", f"is rate limiting us until {format_utc(limit.blocked_until_at)}"
    if limit.breaker != Breaker.CLOSED.label:
        return "breaker_open", "has an open circuit breaker"
    if has_backlog and (limit.full or limit.next_token_at is not None):
        return "limited", f"is at its {'concurrency' if limit.full else 'rate'} limit"
    return None


class ReleaseBatch(NamedTuple):
    """The items to release next."""

    items: Sequence[ReleaseCandidate]
    reached: int
    """The replay's new cursor, which never passes a blocked item."""
    is_last: bool
    """Whether every other unreleased item is blocked."""


class Scanner:
    """Finds unblocked items. It remembers how far the blocked ones extend, so that steps do not reread them."""

    def __init__(self) -> None:
        """Start with an empty cache of blocked replay items, which lets later scans skip them."""
        self._skipped_ranges: deque[tuple[object, frozenset[Gate], int]] = deque(maxlen=256)
        """(replay run, limit scopes, item number): those scopes block every item not yet queued, up to that number."""

    def next(self, tx: Tx, view: RedriveView, reached: int, avoid: frozenset[Gate], limit: int) -> ReleaseBatch:
        """Return up to ``limit`` replay items to queue next, skipping those in the blocked limit scopes ``avoid``.

        The scan starts after the item number ``reached``, or after a later one if earlier scans found only blocked
        items up to there.
        """
        statement = sql(f"{view.statement_prefix}_next")

        def read_page(after: int, size: int) -> list[ReleaseCandidate]:
            return [ReleaseCandidate(*row) for row in tx.rows(statement, (view.number, after, size))]

        if not avoid:
            items = read_page(reached, limit)
            return ReleaseBatch(items, items[-1].number, len(items) < limit)
        run = (view.id, view.decided_at)  # a halt returns items to the plan
        skip_points = [
            number
            for cached_run, scopes, number in self._skipped_ranges.copy()
            if cached_run == run and scopes <= avoid
        ]
        after, items, is_last = max([reached, *skip_points]), [], False
        for _ in range(_PAGES):
            rows = read_page(after, _PAGE)
            items += [item for item in rows if avoid.isdisjoint(_scopes(item))]
            after, is_last = rows[-1].number if rows else after, len(rows) < _PAGE
            if is_last or len(items) >= limit:
                break
        # Stop before the items found, because this transaction may still roll back.
        self._skipped_ranges.append((run, avoid, items[0].number - 1 if items else after))
        return ReleaseBatch(items[:limit], reached, is_last and len(items) <= limit)


def count_unstarted(tx: Tx, view: RedriveView) -> tuple[int, int]:
    """Return (deliveries awaiting a first attempt, operator-held deliveries queued since the last state change)."""
    ((unstarted, held),) = tx.rows(sql("redrive_unstarted"), (view.number, view.decided_at or 0))
    return unstarted, held


def count_watched(tx: Tx, view: RedriveView, progress: ReplayProgress) -> int:
    """Count the imported messages that a replay has published again and that may still fail."""
    return tx.rows(sql("foreign_watched"), (view.number, view.decided_at or 0))[0][0] if progress.in_flight else 0


def allowance(
    tx: Tx, now: int, view: RedriveView, progress: ReplayProgress, since_resume: ReplayProgress, watched: int
) -> tuple[int, frozenset[Gate]]:
    """Return how many deliveries a replay may queue before its rate applies, and the blocked scopes to pass over."""
    unstarted, held = count_unstarted(tx, view) if progress.in_flight else (0, 0)
    all_blocked = blocked_groups(tx, now, view) if progress.in_flight else ()
    blocked = [block for block in all_blocked if block.gate.kind is not GateKind.ALL]
    # Held and blocked deliveries delay neither the canary batch, in which others replace them, nor other destinations.
    unblocked_progress = since_resume._replace(
        released=since_resume.released - held - sum(block.waiting.recent for block in blocked)
    )
    unstarted = max(0, unstarted - sum(block.waiting.unstarted for block in blocked))
    exempt = watched + sum(block.waiting.total for block in blocked)
    allowed = releasable_count(progress, unblocked_progress, view.canary, view.pace, unstarted, exempt)
    return allowed, frozenset(block.gate for block in blocked)


def next_batch_at(view: RedriveView, full_ns: int) -> int:
    """Return when a replay's rate allows its next batch, if its token bucket is full at ``full_ns``."""
    interval_ns, burst = view.pace.interval_ns, view.pace.default_burst
    return refilled_at(full_ns, interval_ns, burst, token_batch_size(interval_ns, burst))


def next_step(tx: Tx, now: int, view: RedriveView) -> tuple[int, int] | None:
    """Return when a step next changes a replay, and how many deliveries it may then queue.

    Return None if the replay awaits its queued deliveries, which have due times of their own.
    """
    progress = view.progress
    remaining = progress.remaining if view.state is ReplayState.RELEASING else 0
    if not (progress.in_flight or remaining) or redrives.finished_items(tx, view, 1):
        return now, min(remaining, 1)
    if not remaining:
        return None
    since_resume = progress.since(*view.resumed_from)
    allowed, blocked_scopes = allowance(tx, now, view, progress, since_resume, count_watched(tx, view, progress))
    if not allowed:
        return None
    if (batch_at := next_batch_at(view, view.full_ns)) > now:
        return batch_at, allowed
    is_blocked = blocked_scopes and not Scanner().next(tx, view, view.reached, blocked_scopes, 1).items
    return None if is_blocked else (now, allowed)


def list_live(tx: Tx) -> list[RedriveView]:
    """List the replays that are running or have deliveries in flight."""
    return [redrives.get_replay(tx, replay_id) for replay_id, _ in tx.rows(sql("redrive_live"))]


def list_running(tx: Tx, tenant: str | None) -> list[RedriveView]:
    """List the running replays. With a tenant, list only those that are limited to it."""
    running = [view for view in list_live(tx) if view.state is ReplayState.RELEASING]
    return [view for view in running if tenant is None or set(view.shown.get("tenants", ())) == {tenant}]
