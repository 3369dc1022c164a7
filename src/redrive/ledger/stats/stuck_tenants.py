"""Tenants whose due deliveries do not start, although a worker could run them."""

from __future__ import annotations

import enum
import json
from collections.abc import Sequence
from typing import Final, NamedTuple

from redrive.domain.gates import Gate, GateKind
from redrive.domain.handlers import executor_of
from redrive.domain.identity import compute_share_id
from redrive.domain.units import HOUR, MINUTE, SECOND
from redrive.ledger.limits import gates
from redrive.ledger.records import Count
from redrive.ledger.statements import sql
from redrive.ledger.stats import fleet, load
from redrive.ledger.stats.failures import share_range
from redrive.ledger.stats.fleet import ListedWorker
from redrive.ledger.stats.hangs import find_hangs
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
_MAX_FLOWS: Final = 3
"""Number of a tenant's oldest queues (flows) that are checked for another reason to wait."""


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


class _DueFlow(NamedTuple):
    handler: str
    destination: str
    due: int
    due_at: int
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
    workers = [worker for worker in fleet.list_workers(tx, now) if not worker.stale]
    routes, cap = json.dumps(load.waiting_routes(tx)), max(_MIN_COUNTED, _MAX_SCANNED // len(suspects))
    hanging_tenants = {tenant for hang in find_hangs(tx, now) for tenant in hang.tenants}
    stuck = []
    for suspect in suspects:
        rows = tx.rows(sql("failures_due"), (routes, compute_share_id(suspect.tenant), now, cap + 1))
        flows = sorted(map(_DueFlow._make, rows), key=lambda flow: flow.due_at)
        overdue = [flow for flow in flows if flow.due_at <= now - STUCK_US]
        due = sum(flow.due for flow in flows)
        fills_workers = _fills_workers(suspect, workers)
        if not (overdue or fills_workers) or (reason := _confirm_reason(tx, now, suspect, due)) is None:
            continue
        if reason is StuckReason.HANGING and suspect.tenant not in hanging_tenants:
            continue
        if fills_workers or any(_could_start(tx, now, suspect, flow, workers, reason) for flow in overdue[:_MAX_FLOWS]):
            since_at = max(overdue[0].due_at if overdue else 0, suspect.started_at)
            seq = suspect.running_seq or overdue[0].seq
            handlers = len({flow.handler for flow in flows})
            stuck.append(StuckTenant(suspect.tenant, reason, Count(min(due, cap), due > cap), since_at, handlers, seq))
    return stuck


def find_slot_holder(tx: Tx, now: int) -> StuckTenant | None:
    """Return the tenant whose hanging attempts leave the workers without a free slot, if there is one."""
    workers = [worker for worker in fleet.list_workers(tx, now) if not worker.stale]
    if any(worker.leases < worker.slots for worker in workers):
        return None
    suspects = [suspect for suspect in find_suspects(tx, now, None, 0) if _fills_workers(suspect, workers)]
    return next(iter(confirm_stuck(tx, now, suspects)), None) if suspects else None


def _fills_workers(suspect: Suspect, workers: Sequence[ListedWorker]) -> bool:
    """Return whether the workers have no free slot, and the suspect's long-running attempts use most of the slots."""
    slots = sum(worker.slots for worker in workers)
    return 0 < slots < 2 * suspect.running and all(worker.leases >= worker.slots for worker in workers)


def _confirm_reason(tx: Tx, now: int, suspect: Suspect, due: int) -> StuckReason | None:
    """Return the reason that a suspect is stuck, or None if it is only slow."""
    if suspect.reason is StuckReason.PAUSED:
        return suspect.reason
    if suspect.reason is StuckReason.RATE:
        return suspect.reason if due * suspect.interval_us >= _SLOW_DRAIN_US else None
    usual_us = tx.rows(sql("failures_usual_duration"), (suspect.tenant, suspect.running_seq, _HISTORY))[0][0]
    if now - suspect.started_at < 2 * (usual_us or 0):
        return None
    gate = gates.find(tx, now, Gate(GateKind.TENANT, suspect.tenant))
    if gate is not None and load.is_gate_closed(gate, now):
        return StuckReason.CONCURRENCY if gate.full and not gate.paused else None
    return None if suspect.tenant == "default" else StuckReason.HANGING


def _could_start(
    tx: Tx, now: int, suspect: Suspect, flow: _DueFlow, workers: Sequence[ListedWorker], reason: StuckReason
) -> bool:
    """Return whether a worker would run a flow's deliveries if the tenant itself were not blocked."""
    serving = [worker for worker in workers if executor_of(flow.handler) in dict(worker.routes)]
    # Busy workers explain the wait, unless the tenant's own attempts fill most of their slots.
    if reason is StuckReason.HANGING and not _fills_workers(suspect, serving):
        serving = [worker for worker in serving if worker.leases < worker.slots]
    return bool(serving) and not any(
        gate.kind != GateKind.TENANT.label and load.is_gate_closed(gate, now)
        for gate in gates.gates_for_delivery(tx, now, flow.handler, flow.destination, suspect.tenant)
    )
