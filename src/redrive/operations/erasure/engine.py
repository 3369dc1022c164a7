"""Runs the erasure of a tenant.

An erasure repeats the steps of ``rules.STEPS`` until one pass leaves nothing. A step skips the rows that it cannot
delete yet, such as a running delivery, so they delay nothing else. Each transaction locks the erasure's row and commits
the progress with its deletions. Any number of processes can therefore share an erasure, or continue it after a crash.
"""

import contextlib
import json
import math
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Final

from redrive.domain.actor import DEFAULT_TENANT, Actor
from redrive.domain.handlers import ALERT_TENANT
from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import HOUR, SECOND
from redrive.domain.values import check_label
from redrive.errors import Conflict, InvalidInput, NotFound, RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.limits.pauses import ERASURE_REASON, create_pause
from redrive.ledger.maintenance.purge import CHUNK_SIZE
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import tenant_schedules
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.audit_tenants import NO_TENANT
from redrive.ledger.tables.location import require_original
from redrive.ledger.tx import Tx
from redrive.operations.erasure.configuration import find_tokens, revoke_access
from redrive.operations.erasure.records import ErasureStepResult, ExternalErasureStep, TenantErasure
from redrive.operations.erasure.remainders import find_remainders, remainder
from redrive.operations.erasure.replays import find_replays
from redrive.operations.erasure.rules import ARCHIVES, STEPS
from redrive.operations.erasure.state import KINDS, ErasureState
from redrive.operations.erasure.work import erase_late_deliveries

TAKEOVER_US: Final = 10 * SECOND
"""Time without progress after which workers continue a caller's erasure. Also their shortest wait between passes."""
_STEP_NAMES: Final = [step.name for step in STEPS]


class TenantEraser:
    """Erases tenants, ``chunk`` rows per transaction. Methods block, never sleep, and check no permissions."""

    def __init__(self, ledger: Ledger, archives: ExternalErasureStep | None = None, *, chunk: int = CHUNK_SIZE) -> None:
        self._ledger = ledger
        self._archives = archives
        self._chunk = chunk

    def preview(self, tenant: str) -> TenantErasure:
        """Count the records that an erasure would remove, without changing anything."""
        _check_erasable(tenant)
        counts, remaining = self._ledger.read_sync(lambda tx: (_count(tx, tenant), list(find_remainders(tx, tenant))))
        archives = self._archives.preview(tenant) if self._archives else ErasureStepResult()
        return TenantErasure(
            tenant=tenant,
            state="preview",
            counts={**counts, **archives.counts},
            remaining=(*archives.remaining, *remaining),
            waiting_for=archives.waiting_for,
        )

    def require_original(self) -> None:
        """Raise ``LedgerCopied`` for a copy of the ledger, which may lack the latest legal holds."""
        require_original(self._ledger)

    def start(self, tenant: str, *, actor: str, reason: str) -> TenantErasure:
        """Record an erasure, revoke the tenant's access and pause its work, unless an erasure is already running."""
        _check_erasable(tenant)

        def write(tx: Tx, now: int) -> TenantErasure:
            prefer_index_scans(tx)
            erasure = ErasureState(
                tenant=tenant,
                actor_name=str(actor),
                actor_role=actor.role.label if isinstance(actor, Actor) else None,
                actor_source=actor.source if isinstance(actor, Actor) else None,
                reason=reason,
                started_at=now,
                has_archives=self._archives is not None,
                chunk=self._chunk,
                step=STEPS[0].name,
            )
            if not tx.run(sql("tenant_erasure_begin"), (tenant, now, erasure.to_json())):
                return _lock(tx, tenant).report()
            revoke_access(tx, now, erasure)
            _save(tx, erasure, now + TAKEOVER_US)
            has_schedules = any(row.tenant == tenant for row in tenant_schedules.page(tx, tenant, "", 1))
            if has_schedules or tx.rows(sql("erase_deliveries_next"), (tenant, 0, 1)):
                with contextlib.suppress(Conflict):  # already paused
                    create_pause(tx, now, Gate(GateKind.TENANT, tenant), actor=actor, reason=ERASURE_REASON)
            append_audit(tx, now, actor, "tenant.erasure_started", f"tenant {tenant}", reason, tenant=NO_TENANT)
            return erasure.report()

        return self._ledger.transact_sync(write, "operator")

    def run(
        self, tenant: str, *, timeout_s: float | None = None, progress: Callable[[TenantErasure], None] | None = None
    ) -> TenantErasure:
        """Advance a started erasure until it is done, it must wait, or ``timeout_s`` has passed."""
        return self._advance(tenant, math.inf if timeout_s is None else timeout_s, progress, TAKEOVER_US)

    def run_in_worker(self, tenant: str, timeout_s: float) -> TenantErasure:
        """Advance an erasure like :meth:`run`, but leave it due for workers."""
        return self._advance(tenant, timeout_s, None, 0)

    def status(self, tenant: str) -> TenantErasure | None:
        """Return a tenant's latest erasure. A finished one also reports the records created since."""

        def query(tx: Tx) -> TenantErasure | None:
            for (stored,) in tx.rows(sql("tenant_erasure_find"), (tenant,)):
                report = ErasureState.from_json(stored).report()
                if report.state == "done" and (later_records := sum(_count(tx, tenant).values())):
                    return replace(report, remaining=(remainder("later_data", later_records), *report.remaining))
                return report
            return None

        return self._ledger.read_sync(query)

    def unfinished(self) -> list[TenantErasure]:
        """List the running erasures."""
        rows = self._ledger.peek_sync(lambda tx: tx.rows(sql("tenant_erasures_unfinished")))
        return [ErasureState.from_json(stored).report() for (stored,) in rows]

    def _advance(
        self, tenant: str, timeout_s: float, progress: Callable[[TenantErasure], None] | None, takeover_us: int
    ) -> TenantErasure:
        self.require_original()
        deadline = time.monotonic() + timeout_s
        step = partial(_run_step, tenant=tenant, takeover_us=takeover_us)
        while True:
            erasure = self._ledger.transact_sync(step, "purge")
            if erasure.step == ARCHIVES:
                result = self._erase_archives(erasure)
                record = partial(_record_archives, before=erasure, result=result, takeover_us=takeover_us)
                erasure = self._ledger.transact_sync(record, "purge")
            report = erasure.report()
            if progress is not None:
                progress(report)
            if report.state == "done" or report.waiting_for or time.monotonic() >= deadline:
                return report

    def _erase_archives(self, erasure: ErasureState) -> ErasureStepResult:
        if self._archives is None:
            obstacle = "a worker or caller that has the cleanup policies to erase the archives"
            return ErasureStepResult(waiting_for=obstacle if erasure.has_archives else None)
        try:
            return self._archives.erase(erasure.tenant, erasure.actor, erasure.reason)
        except RedriveError as exc:
            return ErasureStepResult(waiting_for=f"the archives: {exc}")


def erase_late_publishes(ledger: Ledger, tenant: str) -> None:
    """Delete the events that were addressed to a tenant's destinations before its erasure, but committed after it."""

    def write(tx: Tx, now: int) -> None:
        prefer_index_scans(tx)
        erasure = _lock(tx, tenant)
        if erasure.finished_at is not None:
            tx.post(sql("purge_begin"))
            erase_late_deliveries(tx, now, erasure)
            tx.post(sql("purge_end"))
            _save(tx, erasure, now)

    if ledger.read_sync(lambda tx: tx.rows(sql("erase_late_deliveries"), (tenant, CHUNK_SIZE))):
        ledger.transact_sync(write, "purge")


def _check_erasable(tenant: str) -> None:
    if check_label(tenant, "tenant") in (DEFAULT_TENANT, ALERT_TENANT):
        raise InvalidInput(
            f"tenant {tenant} cannot be erased, because it holds work that belongs to no customer",
            param="tenant",
            hint="to delete its finished deliveries, configure ledger retention",
        )


def _count(tx: Tx, tenant: str) -> dict[str, int]:
    prefer_index_scans(tx)
    counts: dict[str, int] = dict(tx.rows(sql("erase_counts"), (tenant,)))
    counts.update(replays=len(find_replays(tx, tenant)), tokens=len(find_tokens(tx, tenant)))
    return {kind: counts[kind] for kind in KINDS}


def _lock(tx: Tx, tenant: str) -> ErasureState:
    for (stored,) in tx.rows(sql("tenant_erasure_lock"), (tenant,)):
        return ErasureState.from_json(stored)
    raise NotFound(f"no erasure of tenant {tenant} has been started", param="tenant")


def _save(tx: Tx, erasure: ErasureState, due_at: int) -> None:
    times = (due_at if erasure.finished_at is None else None, erasure.finished_at)
    tx.post(sql("tenant_erasure_save"), (erasure.tenant, *times, erasure.to_json()))


def _run_step(tx: Tx, now: int, *, tenant: str, takeover_us: int) -> ErasureState:
    """Run one transaction of the current step, if that is a step in the ledger."""
    prefer_index_scans(tx)
    erasure = _lock(tx, tenant)
    run = STEPS[_STEP_NAMES.index(erasure.step)].run
    if erasure.finished_at is not None or run is None:
        return erasure
    erasure.waiting_for = None
    tx.post(sql("purge_begin"))
    has_more = run(tx, now, erasure)
    tx.post(sql("purge_end"))
    if not has_more:
        _end_step(tx, now, erasure)
    backoff_us = min(max(TAKEOVER_US, (now - erasure.started_at) // 4), HOUR)
    _save(tx, erasure, now + (backoff_us if erasure.waiting_for else takeover_us))
    return erasure


def _record_archives(
    tx: Tx, now: int, *, before: ErasureState, result: ErasureStepResult, takeover_us: int
) -> ErasureState:
    """Add a result of the archives step. It ends the step only if no other process has done that meanwhile."""
    erasure = _lock(tx, before.tenant)
    for kind, erased in result.counts.items():
        erasure.count(kind, erased)
    is_current = (erasure.started_at, erasure.passes, erasure.step) == (before.started_at, before.passes, ARCHIVES)
    if is_current and (result.done or result.waiting_for):
        erasure.remaining_archives = list(result.remaining)
        if result.waiting_for:
            erasure.wait_for(result.waiting_for)
        _end_step(tx, now, erasure)
    _save(tx, erasure, now + takeover_us)
    return erasure


def _end_step(tx: Tx, now: int, erasure: ErasureState) -> None:
    """Move to the next step. After the last one, finish the erasure or prepare another pass."""
    position = (_STEP_NAMES.index(erasure.step) + 1) % len(STEPS)
    erasure.start_step(_STEP_NAMES[position])
    if position:
        return
    erasure.passes += 1
    if erasure.obstacle:
        erasure.waiting_for, erasure.obstacle = erasure.obstacle, None
    elif new_kinds := [kind.replace("_", " ") for kind, count in _count(tx, erasure.tenant).items() if count]:
        if erasure.passes > 1:  # the first pass commonly overlaps with the tenant's last requests
            erasure.waiting_for = f"the application to stop writing the tenant's {', '.join(new_kinds)}"
    else:
        erasure.finished_at = now
        erasure.remaining += find_remainders(tx, erasure.tenant)
        target, counts = f"tenant {erasure.tenant}", json.dumps(erasure.counts)
        append_audit(tx, now, erasure.actor, "tenant.erased", target, erasure.reason, after=counts, tenant=NO_TENANT)
