"""Tenants whose due deliveries do not start. :class:`CauseFinder` decides whether anything else explains the wait."""

import enum
import json
from collections import defaultdict
from collections.abc import Sequence
from typing import Final, NamedTuple

from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import HOUR, MINUTE, SECOND
from redrive.health.blockers.causes import CauseFinder
from redrive.health.blockers.records import BlockerCode
from redrive.ledger.records import Count
from redrive.ledger.statements import sql
from redrive.ledger.stats import backlog
from redrive.ledger.stats.backlog import BacklogGroup
from redrive.ledger.stats.failures import share_range
from redrive.ledger.tx import Tx

STUCK_US: Final = 30 * SECOND
"""Time for which a tenant's due deliveries must not have started."""
_SLOW_RATE_US: Final = MINUTE
_SLOW_DRAIN_US: Final = HOUR
"""A rate limit counts only if it allows at most one attempt per ``_SLOW_RATE_US``, and the backlog needs this long."""
_HISTORY: Final = 50
"""Number of a tenant's earlier deliveries that show how long its attempts usually take."""
_MAX_SCANNED: Final = 20_000
_MIN_COUNTED: Final = 500
"""Number of due deliveries that are counted for each tenant, however many tenants are checked."""


class StuckReason(enum.StrEnum):
    """The reason that a tenant's due deliveries do not start."""

    PAUSED = "paused"
    """The tenant is paused until somebody resumes it."""
    CONCURRENCY = "concurrency"
    """The tenant's concurrency limit is full of attempts that do not finish."""
    RATE = "rate"
    """The tenant's rate limit allows at most one attempt a minute."""
    HANGING = "hanging"
    """The tenant's running attempts do not finish, and workers start no others."""


class Suspect(NamedTuple):
    """A tenant that cannot start an attempt, or has not started one lately."""

    tenant: str
    reason: StuckReason
    interval_us: int = 0
    """Time between two attempts under the tenant's rate limit."""
    started_at: int = 0
    """Start of the tenant's newest running attempt."""
    running_seq: int = 0
    running: int = 0


class StuckTenant(NamedTuple):
    """A tenant with overdue deliveries. ``seq`` is one of the oldest, or an attempt that does not finish."""

    tenant: str
    reason: StuckReason
    due: Count
    since_at: int
    handlers: int
    seq: int


def find_suspects(tx: Tx, now: int, tenant: str | None, limit: int) -> list[Suspect]:
    """Return the tenants that may be stuck, with at most ``limit`` paused or rate-limited ones."""
    params = (now, now - STUCK_US, *share_range(tenant), _MAX_SCANNED)
    suspects = {
        name: Suspect(name, StuckReason.HANGING, started_at=started_at, running_seq=seq, running=running)
        for name, started_at, seq, running in tx.rows(sql("failures_busy_tenants"), params)
    }
    closed_tenants = tx.rows(sql("failures_closed_tenants"), (now, _SLOW_RATE_US * 1000, tenant, limit))
    for name, is_paused, interval_ns in closed_tenants:
        suspects[name] = Suspect(
            name, StuckReason.PAUSED if is_paused else StuckReason.RATE, (interval_ns or 0) // 1000
        )
    return list(suspects.values())


def confirm_stuck(tx: Tx, now: int, suspects: Sequence[Suspect]) -> list[StuckTenant]:
    """Return the suspects that fill the workers, or have overdue deliveries which nothing else explains."""
    finder, cap = CauseFinder(tx, now), max(_MIN_COUNTED, _MAX_SCANNED // len(suspects))
    groups = backlog.due_groups(tx, now, [suspect.tenant for suspect in suspects], cap + 1)
    # Limits are costly to read, and matter only to overdue deliveries and running attempts.
    overdue_groups = [group for group in groups if group.at <= now - STUCK_US]
    busy_scopes = {Gate(GateKind.TENANT, suspect.tenant) for suspect in suspects if suspect.running}
    finder.load_limits(busy_scopes.union(*(group.scopes for group in overdue_groups)))
    by_tenant = defaultdict(list)
    for group in sorted(groups, key=lambda group: group.at):
        by_tenant[group.tenant].append(group)
    running_seqs = {suspect.tenant: suspect.running_seq for suspect in suspects if suspect.running}
    params = (json.dumps(running_seqs), _HISTORY)
    usual_us: dict[str, int | None] = dict(tx.rows(sql("failures_usual_durations"), params)) if running_seqs else {}
    stuck = []
    for suspect in suspects:
        flows = by_tenant[suspect.tenant]
        due, overdue = sum(flow.size for flow in flows), [flow for flow in flows if flow.at <= now - STUCK_US]
        is_unusual = now - suspect.started_at >= 2 * (usual_us.get(suspect.tenant) or 0)
        reason = _confirm_reason(finder, suspect, due) if is_unusual else None
        if reason is not None and _has_no_other_cause(finder, suspect, reason, overdue):
            since_at = max(overdue[0].at if overdue else 0, suspect.started_at)
            seq = suspect.running_seq or overdue[0].seq
            handlers = len({flow.handler for flow in flows})
            stuck.append(StuckTenant(suspect.tenant, reason, Count(min(due, cap), due > cap), since_at, handlers, seq))
    return stuck


def _confirm_reason(finder: CauseFinder, suspect: Suspect, due: int) -> StuckReason | None:
    """Return the reason that a suspect is stuck, or None if it is only slow."""
    if suspect.reason is StuckReason.PAUSED:
        return suspect.reason
    if suspect.reason is StuckReason.RATE:
        return suspect.reason if due * suspect.interval_us >= _SLOW_DRAIN_US else None
    view = finder.limits.get(Gate(GateKind.TENANT, suspect.tenant))
    causes = finder.of_scope(view, suspect.tenant) if view else ()
    if codes := {cause.code for cause in causes if not (cause.is_inherited_limit and cause.code is BlockerCode.RATE)}:
        return StuckReason.CONCURRENCY if BlockerCode.CONCURRENCY in codes and BlockerCode.PAUSED not in codes else None
    is_hanging = any(suspect.tenant in hang.tenants for hang in finder.hangs.values() if not hang.is_looping)
    return StuckReason.HANGING if is_hanging and suspect.tenant != DEFAULT_TENANT else None


def _has_no_other_cause(
    finder: CauseFinder, suspect: Suspect, reason: StuckReason, overdue: Sequence[BacklogGroup]
) -> bool:
    """Return whether the suspect fills the workers, or a worker would run its overdue work if it were not stuck."""
    activity = finder.activity

    def could_start(group: BacklogGroup) -> bool:
        # Busy workers explain the wait, unless the tenant's own attempts fill most of their slots.
        has_room = not activity.is_full(group) or activity.is_filled_by(suspect.running, group)
        return finder.waits_only_for_tenant(group) and (has_room or reason is not StuckReason.HANGING)

    return activity.is_filled_by(suspect.running) or any(map(could_start, overdue))
