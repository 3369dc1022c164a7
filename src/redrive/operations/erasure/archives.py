"""The step of a tenant's erasure that covers redrive's tables in the swept databases."""

import logging
from collections.abc import Callable, Iterator
from typing import Final

import sqlalchemy as sa

from redrive.operations.erasure.records import ErasureRemainder, ErasureStepResult
from redrive.sweeps.archives.known_policies import KnownPolicies
from redrive.sweeps.archives.requested_erasure import ArchiveErasure, ArchiveErasureReport
from redrive.sweeps.archives.tenant_kinds import separate_tenant
from redrive.sweeps.database.archive_tables import OUTBOX, are_installed
from redrive.sweeps.database.tables import PARTITION
from redrive.sweeps.policies.scope import PERMANENT_TENANTS_HINT
from redrive.sweeps.runs.positions import close_tenant_partitions

_CALL_S: Final = 1.0
"""Time after which a call returns, so that its progress is recorded."""
_REASONS: Final = {
    "held_archive": "a legal hold keeps these archived records; workers erase them after it is released",
    "other_tenant_hold": "another tenant's legal hold keeps these archived records, because rows may have changed "
    f"tenant; workers erase them after it is released, or sooner: {PERMANENT_TENANTS_HINT}",
    "referenced_archive": "other archived records refer to these, and could not be restored without them",
    "shared_archive": "this policy has no tenants, so its archive may contain the tenant's rows; erase them by key",
    "other_tenant_archive": "this policy's archive may contain the tenant's rows under other names; erase each of its "
    "projects with redrive sweep erase NAME --policy POLICY, moved rows by --key under their former tenant, and a "
    "renamed tenant under its new key",
    "ambiguous_archive": "the name may fit several kinds of tenant, such as an organisation and a project; if this "
    "policy's tenant column identifies the erased tenant, run redrive sweep erase TENANT --policy POLICY",
    "ambiguous_jobs": "the name fits several kinds of tenant, so its sweeps continue, and their jobs stay under this "
    "separate tenant; once they have ended, erase that tenant too",
    "sweep_receipts": "the evidence of past sweeps has the tenant's name and row counts, but no values",
}
_log = logging.getLogger("redrive.cleanup.erasures")


class TenantArchives:
    """Erases a tenant's archives in every known swept database. ``now`` returns ledger time."""

    def __init__(self, known: KnownPolicies, now: Callable[[], int]) -> None:
        self._known, self._now = known, now

    def preview(self, tenant: str) -> ErasureStepResult:
        """Count the archived records that would be erased, and those that would stay."""
        erasure = ArchiveErasure(self._known, tenant, is_customer=True)
        return _step_result(erasure, erasure.run(preview=True))

    def erase(self, tenant: str, actor: str, reason: str) -> ErasureStepResult:
        """End the tenant's part in running sweeps, and erase some of its archived records."""
        erasure = ArchiveErasure(self._known, tenant, is_customer=True)
        for target in erasure.databases:
            with erasure.reporting_problems():
                with target.read_transaction() as db:
                    if erasure.is_ambiguous(db):
                        continue
                close_tenant_partitions(target, erasure.notations, self._now())
        report = erasure.run(preview=False, time_limit_s=_CALL_S)
        for sweep in report.sweeps:
            if sweep.erased:
                _log.info("%s: permanently erased %d archived records of an erased tenant", sweep.sweep, sweep.erased)
        return _step_result(erasure, report)


def _step_result(erasure: ArchiveErasure, report: ArchiveErasureReport) -> ErasureStepResult:
    counts = {"archived_records": report.erased}
    if erasure.has_more:
        return ErasureStepResult(counts=counts, done=False)
    partition_count, policies, is_ambiguous = 0, set[str](), False
    for target in erasure.databases:
        with erasure.reporting_problems(), target.read_transaction() as db:
            partition_count += (
                db.scalar(sa.select(sa.func.count()).where(PARTITION.c.tenant.in_(erasure.notations))) or 0
            )
            if erasure.is_ambiguous(db):
                is_ambiguous = True
            elif are_installed(db):
                policies.update(db.scalars(sa.select(OUTBOX.c.policy).where(OUTBOX.c.tenant.in_(erasure.notations))))
    obstacles = [f"the archives: {problem}" for problem in dict.fromkeys(erasure.problems)]
    if policies:
        obstacles.append(f"a worker to run the after_delete jobs of policy {', '.join(sorted(policies))}")
    abandoned = [
        ErasureRemainder("abandoned_archive", archive.records, f"{archive.summary}; {archive.remedy}", archive.location)
        for archive in erasure.abandoned
    ]
    return ErasureStepResult(
        counts=counts,
        remaining=[
            entry for entry in (*abandoned, *_remainders(report, partition_count, is_ambiguous)) if entry.count != 0
        ],
        done=not obstacles,
        waiting_for="; ".join(obstacles) or None,
    )


def _remainders(report: ArchiveErasureReport, partition_count: int, is_ambiguous: bool) -> Iterator[ErasureRemainder]:
    def remainder(kind: str, count: int | None, name: str | None = None) -> ErasureRemainder:
        return ErasureRemainder(kind=kind, count=count, reason=_REASONS[kind], name=name)

    for sweep in report.sweeps:
        yield remainder("held_archive", sweep.held - sweep.held_by_other_tenants, sweep.sweep)
        yield remainder("other_tenant_hold", sweep.held_by_other_tenants, sweep.sweep)
        yield remainder("referenced_archive", sweep.referenced, sweep.sweep)
    yield from (remainder("shared_archive", None, policy) for policy in report.shared_policies)
    yield from (remainder("other_tenant_archive", None, policy) for policy in report.other_tenant_policies)
    yield from (remainder("ambiguous_archive", None, policy) for policy in report.ambiguous_policies)
    if is_ambiguous:
        yield remainder("ambiguous_jobs", None, separate_tenant(report.tenant))
    yield remainder("sweep_receipts", partition_count)
