"""Enqueue jobs whose key deduplicates only while a job is pending.

Two locks last until the producer's transaction ends. The lock on the key orders its producers. The lock on the pending
job makes workers skip it, so that the job cannot start before the producer's own changes are visible.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from redrive.domain.delivery import AcceptResult, Disposition, EnqueueResult, HoldReason, MatchedJob, NewDelivery
from redrive.domain.identity import to_text
from redrive.domain.job_options import NO_OPTIONS, options_of
from redrive.domain.ordering import Ordering
from redrive.domain.pending import REPLACES, Merge, MergeMode, PendingTiming
from redrive.errors import Conflict
from redrive.ledger.base import EnqueueRequest
from redrive.ledger.lifecycle.cancel import LockedDelivery, cancel
from redrive.ledger.lifecycle.enrolment import load_ordering
from redrive.ledger.lifecycle.reschedule import reschedule
from redrive.ledger.limits.admission import queue_full_error
from redrive.ledger.statements import ledger_now, sql
from redrive.ledger.tables.policies import load_policy
from redrive.ledger.tx import Tx

Insert = Callable[[EnqueueRequest], list[EnqueueResult]]
"""A ledger's ordinary atomic enqueue, in the same transaction."""


def accept_merging(tx: Tx, order: EnqueueRequest, insert: Insert) -> list[EnqueueResult]:
    """Store a request atomically, merging its jobs into pending jobs where they ask for it.

    Raises :class:`~redrive.errors.Conflict` or :class:`~redrive.errors.TooMuchWaiting` after undoing its own changes,
    so the transaction remains usable.
    """
    merger = _Merger(tx, order, insert, {item.delivery_id: item.ordering for item in order.items})
    unmerged_items = {index: item for index, item in enumerate(order.items) if item.merge is None}
    # Locking in key order prevents deadlocks between batches.
    mergeable_items = sorted(
        (item.merge.key_id, index, item.merge) for index, item in enumerate(order.items) if item.merge
    )
    with tx.savepoint():
        results = {index: merger.accept(order.items[index], merge) for _, index, merge in mergeable_items}
        if unmerged_items:
            results.update(zip(unmerged_items, merger.store(*unmerged_items.values()), strict=True))
    return [results[index] for index in sorted(results)]


class _PendingJob(NamedTuple):
    seq: int
    delivery_id: bytes
    payload_hash: bytes
    envelope_version: int
    scope: str | None
    destination: str
    priority: int
    policy_version: int
    disposition: int
    hold: int
    fence: int
    attempts_left: int
    due_at: int
    deadline_at: int
    attempted: bool
    is_blocked: bool
    options: str | None


def _content(job: _PendingJob | NewDelivery) -> tuple[object, ...]:
    """Return the fields that only a replacement can change."""
    return bytes(job.payload_hash), job.envelope_version, job.scope, job.destination, job.priority


@dataclass(frozen=True, slots=True)
class _Merger:
    tx: Tx
    order: EnqueueRequest
    insert: Insert
    new_orderings: Mapping[bytes, Ordering | None]
    """The lock and sequence of each job in the request, by delivery ID. They are stored only after the merge."""

    def accept(self, item: NewDelivery, merge: Merge) -> EnqueueResult:
        """Merge a new job into the pending job with the same key, or store it if no such job can absorb it."""
        newest_seq, earlier_seqs_json, first_at = self.tx.rows(sql("pending_key_lock"), (merge.key_id,))[0]
        unfinished_jobs = [
            job for seq in (newest_seq, *json.loads(earlier_seqs_json)) if seq and (job := self._read_job(seq))
        ]
        now = ledger_now(self.tx, 0)  # read after waiting for the key
        if pending := self._lock_pending(unfinished_jobs, item, now):
            timing = self._timing(pending, item)
            due_at = now + item.delay_us if item.available_at is None else item.available_at
            if merge.mode is MergeMode.DEBOUNCE:
                timing = timing.debounced(min(due_at, first_at + merge.max_wait))
            elif merge.mode is MergeMode.RESCHEDULE:
                timing = timing.rescheduled(due_at, now)
            options = (item.options or NO_OPTIONS).over(pending_options := options_of(pending.options))
            is_unchanged = _content(pending) == _content(item) and options == pending_options
            if merge.mode is MergeMode.KEEP or (is_unchanged and not self._changes_ordering(pending, item)):
                self._apply_timing(pending, timing, merge.mode, now)
                return self.store(item._replace(delivery_id=bytes(pending.delivery_id)))[0]  # records the duplicate
            result = self._replace(pending, item.with_options(options), timing, now)
        else:
            result, first_at = self.store(item)[0], now
        earlier_seqs_json = json.dumps([job.seq for job in unfinished_jobs])
        self.tx.run(sql("pending_key_set"), (merge.key_id, result.seq, earlier_seqs_json, first_at))
        return result

    def store(self, *items: NewDelivery) -> list[EnqueueResult]:
        """Enqueue jobs without merging. Raise if a key is in use with another payload, or if the queue is full."""
        results = self.insert(EnqueueRequest(self.order.path, self.order.producer, items))
        for item, result in zip(items, results, strict=True):
            if result.decided is AcceptResult.CONFLICT:
                fix = 'pass if_pending="replace"' if item.merge else "use a new key"
                raise Conflict(
                    f"handler {item.handler!r} already has a job with key {item.key_text!r} and a different payload",
                    param="key",
                    hint=f"nothing was enqueued; {fix} for a changed payload",
                )
            if result.refusal is not None:
                raise queue_full_error(result.refusal, "enqueued")
        return results

    def _changes_ordering(self, job: _PendingJob, item: NewDelivery) -> bool:
        """Return whether a call has a lock or sequence, and its ordering differs from the pending job's."""
        if item.ordering is None:
            return False
        if (job_id := bytes(job.delivery_id)) in self.new_orderings:
            return self.new_orderings[job_id] != item.ordering
        stored = load_ordering(self.tx, job.seq)
        return stored is None or stored._replace(position=None) != item.ordering

    def _read_job(self, seq: int) -> _PendingJob | None:
        return next(map(_PendingJob._make, self.tx.rows(sql("pending_job"), (seq,))), None)

    def _lock_pending(self, jobs: Iterable[_PendingJob], item: NewDelivery, now: int) -> _PendingJob | None:
        """Lock the first job that can absorb new work, and return its current state."""
        for job in jobs:
            is_expiring = not job.is_blocked and self._timing(job, item).expiring(now)
            can_merge = job.disposition == Disposition.WAITING and not is_expiring
            if can_merge and self.tx.rows(sql("pending_job_lock"), (job.seq,)):
                if job.is_blocked:
                    self.tx.run(sql("order_settle"), (job.seq, now))
                return self._read_job(job.seq)
        return None

    def _timing(self, job: _PendingJob, item: NewDelivery) -> PendingTiming:
        """Return a pending job's due time, deadline and maximum age. Reuse ``item``'s policy if it is the job's."""
        policy = item.policy if item.policy.version == job.policy_version else load_policy(self.tx, job.policy_version)
        return PendingTiming(job.due_at, job.deadline_at, policy.max_age, job.attempted)

    def _apply_timing(self, job: _PendingJob, timing: PendingTiming, mode: MergeMode, now: int) -> None:
        """Store a pending job's new due time and deadline, and record each change in its history."""
        if timing.due_at != job.due_at:
            reschedule(self.tx, now, {job.seq: timing.due_at}, actor=self.order.producer, reason=mode.value)
        if extension := timing.deadline_at - job.deadline_at:
            self.tx.run(sql("pending_job_note"), (job.seq, now, "age_extended", mode.value, None, extension))
            self.tx.run(sql("pending_job_extend"), (job.seq, timing.deadline_at))

    def _replace(self, job: _PendingJob, item: NewDelivery, timing: PendingTiming, now: int) -> EnqueueResult:
        """Cancel a job, whose payload is immutable, and pass its remaining budget and its hold to a new one."""
        tx, old_id = self.tx, bytes(job.delivery_id)
        reason = f"replaced by {to_text('dlv', item.delivery_id)}"
        # Cancel first, to make room under a queue depth limit.
        cancel(tx, now, [LockedDelivery(job.seq, job.disposition, 0, job.fence)], self.order.producer, reason)
        budget = min(job.attempts_left, item.policy.max_attempts), timing.deadline_at
        hold = HoldReason.NONE if job.hold == HoldReason.BLOCKED else HoldReason(job.hold)
        (result,) = self.store(item._replace(available_at=timing.due_at, hold=hold, budget=budget))
        entry = (REPLACES, "attempted" if job.attempted else None, to_text("dlv", old_id), timing.deadline_at)
        tx.run(sql("pending_job_note"), (result.seq, ledger_now(tx, now), *entry))
        return MatchedJob.of(result, replaced=old_id)
