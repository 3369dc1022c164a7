"""Slow a tenant's failing jobs of one type, and resume them after a success. See :mod:`redrive.domain.blame`.

Slowing gives each job its own due time, one probe interval after the previous one. Claims therefore need no rule for
it, and the backlog finishes even if nothing resumes it. A job that has just failed for the first time is the most
likely to succeed, so it goes to the front of that line. Jobs that have failed repeatedly go to its end.
"""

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
_REPEATED: Final = 2
"""Number of failures from which a job waits behind all others."""


class _Job(NamedTuple):
    seq: int
    due_at: int
    deadline_at: int
    failures: int

    def longest_delay_us(self, now: int) -> int:
        return (self.deadline_at - now) // 2

    def may_start_at(self, now: int, at: int) -> bool:
        """Return whether the job may be postponed to a time. Slowing never shortens its backoff."""
        return self.due_at <= at <= now + self.longest_delay_us(now)


class _Backlog(NamedTuple):
    tally: JobTally
    streak: Streak
    queue: tuple[int, ...]
    jobs: Sequence[_Job]


def apply_results(tx: Tx, now: int, destination: str, jobs: Sequence[JobTally], rules: BreakerRules) -> Verdict:
    """Add a worker's results to a destination's streaks, slow or resume their jobs, and return the verdict."""
    prefer_index_scans(tx)
    has_failures = any(tally.failed for tally in jobs)
    sample = tx.rows(sql("tenants_with_deliveries"), (_SAMPLED_TENANTS,)) if has_failures else []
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
                yield _Backlog(tally, streak, tuple(queue), list(map(_Job._make, jobs)))


def _postpone(tx: Tx, now: int, backlog: _Backlog, interval_us: int) -> None:
    """Space out a backlog's jobs. Each keeps at least half of its remaining time."""
    streak = backlog.streak
    due_times, remaining = _move_ahead(tx, now, backlog, interval_us)
    for position, job in enumerate(remaining):
        due_at, longest_us = streak.last_due_at + interval_us, job.longest_delay_us(now)
        if due_at > now + longest_us:
            due_at = now + longest_us - longest_us // 2 * position // len(remaining)
        elif due_at > job.due_at:
            streak.last_due_at = due_at
        if due_at > job.due_at:
            due_times[job.seq] = due_at
    if due_times:
        streak.slowed_at, streak.queues = streak.slowed_at or now, tuple(sorted({*streak.queues, backlog.queue}))
        reschedule(tx, now, due_times, actor=SYSTEM_ACTOR, reason=SLOWING_REASON, code=ReasonCode.SLOWED)


def _move_ahead(tx: Tx, now: int, backlog: _Backlog, interval_us: int) -> tuple[dict[int, int], list[_Job]]:
    """Give a backlog's most promising jobs the due times of postponed ones. Return those times, and the jobs left over.

    The newest first failures go to the front, and shift only the next few jobs, so the cost does not grow with the
    line. Any other job that has failed at most once takes the time of one that has failed repeatedly.
    """
    newest = [job for job in backlog.jobs if job.failures == 1][:SEVERAL]
    others = [job for job in backlog.jobs if job.failures < _REPEATED and job not in newest]
    repeaters = [job for job in backlog.jobs if job.failures >= _REPEATED]
    front = []
    if newest:
        front = _lock_postponed(tx, backlog.streak, max(now, *(job.due_at for job in newest)), 0, len(newest) + SEVERAL)
    line = {job.seq: job for job in front}
    if count := len(newest) + len(others):
        count += len(front) + _MARGIN_US // interval_us  # the earliest times may precede a job's backoff
        line |= {job.seq: job for job in _lock_postponed(tx, backlog.streak, now, _REPEATED, count)}
    due_times = {}
    waiting, expiring = newest + others, []
    for holder in sorted(line.values(), key=lambda job: job.due_at):
        while waiting and holder.due_at > now + waiting[0].longest_delay_us(now):
            expiring.append(waiting.pop(0))
        if holder.failures < _REPEATED:
            waiting.insert(sum(job in newest or job in front for job in waiting), holder)
        job = next((job for job in waiting if job is holder or job.may_start_at(now, holder.due_at)), holder)
        if job.failures < _REPEATED:
            waiting.remove(job)
        if job is not holder:
            due_times[job.seq] = holder.due_at
            if holder.failures >= _REPEATED:
                repeaters.append(holder)
    return due_times, expiring + waiting + repeaters


def _lock_postponed(tx: Tx, streak: Streak, after: int, least_failures: int, count: int) -> list[_Job]:
    """Lock a slowed streak's next ``count`` postponed jobs that have failed at least ``least_failures`` times."""
    criteria = (ReasonCode.SLOWED.value, count, after, least_failures)
    queues = streak.queues if streak.slowed_at is not None else ()
    jobs = [_Job._make(row) for queue in queues for row in tx.rows(sql("slowing_lock_next"), (*queue, *criteria))]
    return sorted(jobs, key=lambda job: job.due_at)[:count]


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
