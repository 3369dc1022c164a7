"""A running replay's next step: its time, its allowance, and the blocked deliveries that it passes over."""

from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from typing import Final, NamedTuple

from redrive.domain.limits import Breaker, Gate, GateKind, refilled_at, token_batch_size
from redrive.domain.release import MAX_QUEUED_S, ReplayProgress, ReplayState, releasable_count
from redrive.domain.units import DAY
from redrive.ledger.limits import limit_scopes
from redrive.ledger.limits.limit_scopes import LimitView
from redrive.ledger.statements import sql
from redrive.ledger.stats.replay_scan import ReleaseBatch, Scanner, delivery_scopes
from redrive.ledger.tables import replay_plans
from redrive.ledger.tables.pools import Coverage
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.times import format_utc
from redrive.ledger.tx import Tx

_HALT_REPORTED_US: Final = 7 * DAY
_MAX_PLANS_READ: Final = 1_000
_EXPECTED_SAMPLE: Final = 200
"""Number of a replay's failures that each step compares with the expected causes."""


class QueuedGroup(NamedTuple):
    """A replay's queued deliveries with the same handler, destination and tenant: a row of ``replay_waiting``."""

    handler: str
    destination: str
    tenant: str
    envelope_version: int
    total: int
    unstarted: int
    recent: int
    """Number queued since the replay last started or resumed."""
    disabled: int
    route: int = 0
    pool: str | None = None
    awaits_key: bool = False
    """Whether they wait for a running attempt of their lock, or for another delivery of their sequence."""
    asked_to_wait: bool = False
    """Whether their last attempt requested its own delay, as with ``Snooze`` or Retry-After."""


class BlockedGroup(NamedTuple):
    """Queued deliveries, and the scope that blocks them."""

    waiting: QueuedGroup
    gate: Gate
    code: str
    state: str
    """Describes the scope, as in ``is paused``."""


def count_queued(tx: Tx, view: ReplayView) -> list[QueuedGroup]:
    """Count a replay's queued deliveries, except those that an operator holds."""
    return [QueuedGroup._make(row) for row in tx.rows(sql("replay_waiting"), (view.number, view.decided_at or 0))]


def blocked_groups(tx: Tx, now: int, view: ReplayView) -> Iterator[BlockedGroup]:
    """Yield each group of a replay's queued deliveries that cannot start, with the widest limit scope blocking it."""
    return _find_blocked(tx, now, view, count_queued(tx, view))


def _find_blocked(tx: Tx, now: int, view: ReplayView, groups: Sequence[QueuedGroup]) -> Iterator[BlockedGroup]:
    limits = {view.gate: view for view in (limit_scopes.list_scopes(tx, now, GateKind.CREDENTIAL) if groups else ())}
    has_credentials = bool(limits)
    scopes_of = {
        group: (Gate(GateKind.ALL), *delivery_scopes(group.handler, group.tenant, group.destination))
        for group in groups
    }
    limits |= {view.gate: view for view in limit_scopes.find_many(tx, now, set().union(*scopes_of.values()))}
    for group in groups:
        destination_scope, scopes = Gate(GateKind.DESTINATION, group.destination), scopes_of[group]
        scope_limits = [(scope, limits.get(scope)) for scope in scopes]
        if has_credentials and (credential := limit_scopes.credential_of(tx, group.handler, group.destination)):
            scope_limits.append((destination_scope, limits.get(Gate(GateKind.CREDENTIAL, credential))))
        # A group has a backlog once it fills half of its even share of the replay's allowance of unattempted work.
        has_backlog = group.unstarted >= view.pace.per_second * MAX_QUEUED_S / 2 / len(groups)
        causes = (
            BlockedGroup(group, scope, *restriction)
            for scope, limit in scope_limits
            if limit and (restriction := _block_cause(limit, has_backlog))
        )
        if cause := next(
            causes, BlockedGroup(group, destination_scope, "disabled", "is disabled") if group.disabled else None
        ):
            yield cause


def _block_cause(limit: LimitView, has_backlog: bool) -> tuple[str, str] | None:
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


def count_unstarted(tx: Tx, view: ReplayView) -> tuple[int, int]:
    """Return (deliveries awaiting a first attempt, operator-held deliveries queued since the last state change)."""
    ((unstarted, held),) = tx.rows(sql("replay_unstarted"), (view.number, view.decided_at or 0))
    return unstarted, held


def count_watched(tx: Tx, view: ReplayView, progress: ReplayProgress) -> int:
    """Count the imported messages that a replay has published again and that may still fail."""
    return tx.rows(sql("foreign_watched"), (view.number, view.decided_at or 0))[0][0] if progress.in_flight else 0


def count_expected(tx: Tx, view: ReplayView, since_resume: ReplayProgress) -> int:
    """Count the failures since a replay's last resume whose cause is expected. Many are judged by the last ones."""
    sampled, expected = tx.rows(sql("replay_expected"), (view.number, view.decided_at or 0, _EXPECTED_SAMPLE))[0]
    return since_resume.failed * expected // sampled if sampled else 0


class ReplayAllowance(NamedTuple):
    """The number of deliveries that a replay may queue before its rate applies, and the work to pass over."""

    size: int
    blocked_scopes: frozenset[Gate]
    unserved: frozenset[tuple[str, int]]
    followers: int

    def select(self, tx: Tx, scanner: Scanner, view: ReplayView, reached: int, limit: int) -> ReleaseBatch:
        """Return up to ``limit`` items that are not blocked."""
        return scanner.next(
            tx, view, reached, self.blocked_scopes, limit, unserved=self.unserved, followers=self.followers
        )


def allowance(
    tx: Tx, now: int, view: ReplayView, progress: ReplayProgress, since_resume: ReplayProgress, watched: int
) -> ReplayAllowance:
    """Return a replay's allowance, towards which its blocked deliveries do not count."""
    unstarted, held = count_unstarted(tx, view) if progress.in_flight else (0, 0)
    groups = count_queued(tx, view) if progress.in_flight else []
    limited = [block for block in _find_blocked(tx, now, view, groups) if block.gate.kind is not GateKind.ALL]
    unserved, awaiting_key = _find_unserved(tx, now, groups), [group for group in groups if group.awaits_key]
    blocked = {*(block.waiting for block in limited), *unserved, *awaiting_key}
    postponed = [group for group in groups if group.asked_to_wait and group not in blocked]
    # Held and blocked deliveries delay neither the canary batch, in which others replace them, nor other destinations.
    # Postponed ones have been attempted, so only one batch of them is replaced, and another for each success.
    replaced = min(sum(group.recent for group in postponed), view.canary * (1 + since_resume.delivered))
    unblocked_progress = since_resume._replace(
        released=since_resume.released - held - replaced - sum(group.recent for group in blocked)
    )
    unstarted = max(0, unstarted - sum(group.unstarted for group in (*blocked, *postponed)))
    exempt = watched + sum(group.total for group in blocked)
    # Followers start when their keys unblock, whatever the rate, so there is at most one burst of them.
    followers = view.pace.default_burst - sum(group.unstarted for group in awaiting_key)
    return ReplayAllowance(
        size=releasable_count(progress, unblocked_progress, view.canary, view.pace, unstarted, exempt),
        blocked_scopes=frozenset(block.gate for block in limited),
        unserved=frozenset((group.handler, group.route) for group in unserved),
        followers=followers if since_resume.ended >= view.canary else 0,
    )


def current_allowance(tx: Tx, now: int, view: ReplayView) -> ReplayAllowance:
    """Return the allowance for a replay's stored progress."""
    progress = view.progress
    return allowance(tx, now, view, progress, progress.since(*view.resumed_from), count_watched(tx, view, progress))


def _find_unserved(tx: Tx, now: int, groups: Sequence[QueuedGroup]) -> list[QueuedGroup]:
    """Return the groups that none of the live workers runs. Without any worker, passing over them would not help."""
    if not groups or not (coverage := Coverage(tx, now)).has_workers:
        return []
    runs = cache(coverage.runs)
    return [group for group in groups if not runs(group.handler, group.envelope_version, group.pool)]


def next_batch_at(view: ReplayView, full_ns: int) -> int:
    """Return when a replay's rate allows its next batch, if its token bucket is full at ``full_ns``."""
    interval_ns, burst = view.pace.interval_ns, view.pace.default_burst
    return refilled_at(full_ns, interval_ns, burst, token_batch_size(interval_ns, burst))


def next_step(tx: Tx, now: int, view: ReplayView) -> tuple[int, int] | None:
    """Return when a step next changes a replay, and how many deliveries it may then queue.

    Return None if the replay awaits its queued deliveries, which have due times of their own.
    """
    progress = view.progress
    remaining = progress.remaining if view.state is ReplayState.RELEASING else 0
    if not (progress.in_flight or remaining) or replay_plans.finished_items(tx, view, 1):
        return now, min(remaining, 1)
    if not remaining:
        return None
    allowed = current_allowance(tx, now, view)
    if not allowed.size:
        return None
    if (batch_at := next_batch_at(view, view.full_ns)) > now:
        return batch_at, allowed.size
    return (now, allowed.size) if allowed.select(tx, Scanner(), view, view.reached, 1).items else None


def list_steppable(tx: Tx, now: int) -> list[ReplayView]:
    """List the replays that are running, have deliveries in flight, or must take or release reservations."""
    return [replay_plans.get_replay(tx, replay_id) for replay_id, _ in tx.rows(sql("replay_steppable"), (now,))]


def list_running(tx: Tx, tenant: str | None) -> list[ReplayView]:
    """List the running replays. With a tenant, list only those that are limited to it."""
    running = [
        replay_plans.get_replay(tx, replay_id)
        for replay_id, state in tx.rows(sql("replay_live"))
        if state == ReplayState.RELEASING
    ]
    return _limited_to(tenant, running)


def list_recently_halted(tx: Tx, now: int, tenant: str | None) -> list[ReplayView]:
    """List the replays that have recently been halted, and still have deliveries to send."""
    rows = tx.rows(sql("replay_halted"), (now - _HALT_REPORTED_US,))
    return _limited_to(tenant, (replay_plans.get_replay(tx, replay_id) for (replay_id,) in rows))


def list_stopped(tx: Tx, now: int) -> list[ReplayView]:
    """List the replays that can be resumed, and then the plans that can be approved or started."""
    rows = [*tx.rows(sql("replay_halted"), (0,)), *tx.rows(sql("replay_unstarted_plans"), (now, _MAX_PLANS_READ))]
    views = (replay_plans.get_replay(tx, replay_id) for (replay_id,) in rows)
    return [view for view in views if view.state is ReplayState.PLANNED or view.may_resume(now)]


def _limited_to(tenant: str | None, views: Iterable[ReplayView]) -> list[ReplayView]:
    return [view for view in views if tenant is None or set(view.shown.get("tenants", ())) == {tenant}]
