"""Slow a tenant's failing jobs of one type, and resume them after a success. See :mod:`redrive.domain.blame`.

Slowing gives each job its own due time, one probe interval after the previous one. Claims therefore need no rule for
it, every probe is another job, and the backlog finishes even if nothing resumes it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from redrive.domain.blame import FORGET_US, SEVERAL, SLOW_FAILURE_US, Streak, Streaks, Verdict
from redrive.domain.breaker import BreakerRules
from redrive.domain.delivery import ReasonCode
from redrive.domain.handlers import ALERT_TENANT, is_tenant_job
from redrive.domain.units import MINUTE
from redrive.domain.worker_report import JobTally
from redrive.ledger.lifecycle.outage_retries import advance_retries
from redrive.ledger.lifecycle.reschedule import reschedule
from redrive.ledger.limits.pauses import SYSTEM_ACTOR
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import failing_work
from redrive.ledger.tx import Tx, int_array

SLOWING_REASON: Final = "its tenant's jobs of this type keep failing, and are slowed until one succeeds"
_RESUMING_REASON: Final = "its tenant's jobs of this type are no longer slowed"
PAGE_SIZE = 2000
"""Number of a destination's jobs that one transaction postpones, or resumes."""
_MAX_STREAKS: Final = 50
"""Number of a destination's streaks that one transaction slows, or resumes."""
_MARGIN_US: Final = MINUTE
"""How far ahead retries are postponed. A job that expires within twice this time is left alone."""
_SAMPLED_TENANTS: Final = 20


class _Backlog(NamedTuple):
    tally: JobTally
    streak: Streak
    queue: tuple[int, ...]
    jobs: Sequence[Sequence[int]]
    """The seq, due time and deadline of each job."""


def apply_results(tx: Tx, now: int, destination: str, jobs: Sequence[JobTally], rules: BreakerRules) -> Verdict:
    """Add a worker's results to a destination's streaks, slow or resume their jobs, and return the verdict."""
    prefer_index_scans(tx)
    has_failures = any(tally.failed for tally in jobs)
    sample = tx.rows(sql("failing_work_ledger_tenants"), (_SAMPLED_TENANTS,)) if has_failures else []
    with failing_work.editing(tx, now, destination, {tally.tenant for tally in jobs}) as streaks:
        healthy_at, has_returned = streaks.healthy_at, streaks.ends_outage(now, jobs)
        verdict = streaks.judge(rules, now, jobs, {tenant for (tenant,) in sample} - {ALERT_TENANT})
        _resume(tx, now, streaks)
        if has_returned and rules.enabled:
            advance_retries(tx, now, destination, healthy_at)
        to_slow = sorted(verdict.to_slow, key=lambda tally: -tally.failed)[:_MAX_STREAKS]
        to_slow += list(_untried_types(tx, now, destination, streaks, to_slow))
        backlogs = list(_lock_backlogs(tx, now, streaks, to_slow))
        slowed = {work for work, streak in streaks.by_work.items() if streak.slowed_at is not None}
        slowed_count = len(slowed | {(backlog.streak.tenant, backlog.streak.handler) for backlog in backlogs})
        for position, backlog in enumerate(backlogs):
            streak, interval_us = backlog.streak, streaks.probe_interval_us(rules, backlog.tally, slowed_count)
            if streak.slowed_at is None or streak.last_due_at < now:
                streak.last_due_at = now - interval_us * position // len(backlogs)  # so that the streaks take turns
            _postpone(tx, now, backlog, interval_us)
    return verdict


def forget_old_streaks(destination: str, tx: Tx, now: int) -> bool:
    """End the streaks without a recent failure, and continue to resume jobs. Return whether any was resumed."""
    prefer_index_scans(tx)
    with failing_work.editing(tx, now, destination) as streaks:
        for streak in streaks.by_work.values():
            if streak.last_at < now - FORGET_US:
                streak.slowed_at = None
        has_resumed = _resume(tx, now, streaks)
    tx.run(sql("failing_work_forget"), (destination, now - FORGET_US))
    return has_resumed


def _untried_types(
    tx: Tx, now: int, destination: str, streaks: Streaks, to_slow: Sequence[JobTally]
) -> Iterator[JobTally]:
    """Widen to the other backlogs of a tenant whose second type fails slowly. Each could fill every slot in turn."""
    for tally in to_slow:
        if tally.busy_us < tally.failed * SLOW_FAILURE_US or streaks.by_work[tally.tenant, tally.handler].slowed_at:
            continue
        if sum(streak.tenant == tally.tenant and streak.failures >= SEVERAL for streak in streaks.active) > 1:
            params = (destination, tally.tenant, PAGE_SIZE, SEVERAL)
            for handler, seq in tx.rows(sql("failing_work_tenant_handlers"), params):
                if is_tenant_job(handler, destination) and (tally.tenant, handler) not in streaks.by_work:
                    streaks.start(now, tally.tenant, handler)
                    yield tally._replace(handler=handler, failed_seq=seq)


def _lock_backlogs(tx: Tx, now: int, streaks: Streaks, to_slow: Sequence[JobTally]) -> Iterator[_Backlog]:
    """Lock a page of the jobs to postpone. A queue of only a few jobs is paced well enough by their retry policy."""
    room = PAGE_SIZE
    for tally in to_slow:
        streak = streaks.by_work[tally.tenant, tally.handler]
        for queue in tx.rows(sql("slowing_queue"), (tally.failed_seq,)):
            jobs = tx.rows(sql("slowing_lock_due"), (*queue, ReasonCode.SLOWED.value, room, now, _MARGIN_US))
            if jobs and (len(jobs) >= min(SEVERAL, room) or streak.slowed_at is not None):
                room -= len(jobs)
                yield _Backlog(tally, streak, tuple(queue), jobs)


def _postpone(tx: Tx, now: int, backlog: _Backlog, interval_us: int) -> None:
    """Space out a backlog's jobs. Each keeps at least half of its remaining time."""
    streak, due_times = backlog.streak, {}
    for position, (seq, available_at, deadline_at) in enumerate(backlog.jobs):
        due_at, longest_us = streak.last_due_at + interval_us, (deadline_at - now) // 2
        if due_at > now + longest_us:
            due_at = now + longest_us - longest_us // 2 * position // len(backlog.jobs)
        elif due_at > available_at:
            streak.last_due_at = due_at
        if due_at > available_at:
            due_times[seq] = due_at
    if due_times:
        streak.slowed_at, streak.queues = streak.slowed_at or now, tuple(sorted({*streak.queues, backlog.queue}))
        reschedule(tx, now, due_times, actor=SYSTEM_ACTOR, reason=SLOWING_REASON, code=ReasonCode.SLOWED)


def _resume(tx: Tx, now: int, streaks: Streaks) -> bool:
    """Undo a page of the postponements of streaks that are no longer slowed. Return whether there were any."""
    room = PAGE_SIZE
    resuming = [streak for streak in streaks.by_work.values() if streak.queues and streak.slowed_at is None]
    for streak in resuming[:_MAX_STREAKS]:
        for queue in streak.queues:
            rows = tx.rows(sql("slowing_postponed"), (*queue, ReasonCode.SLOWED.value, room, now))
            locked = {seq for (seq,) in tx.rows(sql("bulk_lock"), (int_array(tx, (seq for seq, _ in rows)),))}
            due_times = {seq: max(now, retry_at) for seq, retry_at in rows if seq in locked}
            room -= reschedule(tx, now, due_times, actor=SYSTEM_ACTOR, reason=_RESUMING_REASON)
            if not room:
                return True
            if len(locked) == len(rows):
                streak.queues = tuple(other for other in streak.queues if other != queue)
    return room < PAGE_SIZE
