"""Enqueue jobs whose key deduplicates only while a job is pending.

Two locks last until the producer's transaction ends. The lock on the key orders its producers. The lock on the pending
job makes workers skip it, so that the job cannot start before the producer's own changes are visible.

PostgreSQL applies the same rules in ``postgres/functions/pending.sql``, which saves the round trips.
"""

import json
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from redrive.domain.delivery import (
    AcceptResult,
    Disposition,
    EnqueueResult,
    HoldReason,
    MatchedJob,
    NewDelivery,
    ReasonCode,
)
from redrive.domain.identity import to_text
from redrive.domain.job_options import NO_OPTIONS, Expiry, early_expiry_error, options_of
from redrive.domain.limits import paused_us
from redrive.domain.ordering import Ordering
from redrive.domain.pending import REPLACES, Merge, MergeMode, PendingTiming, changed_payload_error
from redrive.ledger.base import EnqueueRequest, MergingEnqueueRequest
from redrive.ledger.lifecycle.cancel import LockedDelivery, cancel
from redrive.ledger.lifecycle.enrolment import enrol_deliveries, load_ordering
from redrive.ledger.lifecycle.reschedule import reschedule
from redrive.ledger.lifecycle.successor import Predecessor, Succession, create_successor
from redrive.ledger.limits.admission import queue_full_error
from redrive.ledger.statements import ledger_now, sql
from redrive.ledger.tables.legacy_keys import first_stored_id, may_be_legacy_encoding
from redrive.ledger.tables.policies import load_policy
from redrive.ledger.tables.pools import expiry_time
from redrive.ledger.tx import Tx

Insert = Callable[[EnqueueRequest], list[EnqueueResult]]
"""A ledger's ordinary atomic enqueue, in the same transaction."""
_Pauses = Sequence[tuple[str | None, int, int | None]]
"""The destination (None for all), start and end of each pause that may still extend deadlines."""


def accept_merging(tx: Tx, order: EnqueueRequest, insert: Insert) -> list[EnqueueResult]:
    """Store a request atomically, merging its jobs into pending jobs where they ask for it.

    Raises :class:`~redrive.errors.Conflict` or :class:`~redrive.errors.TooMuchWaiting` after undoing its own changes,
    so the transaction remains usable.
    """
    merger = _Merger(tx, order, insert)
    unmerged_items = {index: item for index, item in enumerate(order.items) if item.merge is None}
    # Locking in key order prevents deadlocks between batches.
    mergeable_items = sorted(
        (item.merge.key_id, index, item.merge) for index, item in enumerate(order.items) if item.merge
    )
    with tx.savepoint():
        results = {index: merger.accept(order.items[index], merge) for _, index, merge in mergeable_items}
        if unmerged_items:
            results.update(zip(unmerged_items, merger.store(*unmerged_items.values()), strict=True))
        ordered_results = [results[index] for index in sorted(results)]
        new_members = [
            (result.seq, item.tenant, ordering)
            for item, result in zip(order.items, ordered_results, strict=True)
            if result.decided is AcceptResult.CREATED and (ordering := merger.new_orderings[result.seq])
        ]
        enrol_deliveries(tx, new_members)
    return ordered_results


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
    is_ordered: bool
    credited_at: int
    """The time until which the stored deadline accounts for pauses."""


def _content(job: _PendingJob | NewDelivery) -> tuple[object, ...]:
    """Return the fields that only a replacement can change."""
    return bytes(job.payload_hash), job.envelope_version, job.scope, job.destination, job.priority


def _with_content_of(job: _PendingJob, item: NewDelivery) -> NewDelivery:
    """Drop the settings of a call that leaves the pending job as it is."""
    return item._replace(
        envelope_version=job.envelope_version, scope=job.scope, destination=job.destination, ordering=None, options=None
    )


@dataclass(frozen=True, slots=True)
class _Merger:
    tx: Tx
    order: EnqueueRequest
    insert: Insert
    new_orderings: dict[int, Ordering | None] = field(default_factory=dict)
    """The lock and sequence of each job that the request created, by seq. They are stored only after the merge."""

    def accept(self, item: NewDelivery, merge: Merge) -> EnqueueResult:
        """Merge a new job into the pending job with the same key, or store it if no such job can absorb it."""
        key_id = first_stored_id(self.tx, "pending_key_find", merge.possible_ids, merge.key_id)
        newest_seq, earlier_seqs_json, first_at = self.tx.rows(sql("pending_key_lock"), (key_id,))[0]
        unfinished_jobs = [
            job for seq in (newest_seq, *json.loads(earlier_seqs_json)) if seq and (job := self._read_job(seq))
        ]
        now, pauses_json = self.tx.rows(sql("pending_clock"), (item.handler, item.tenant))[0]  # after the wait
        pauses = json.loads(pauses_json)
        if pending := self._lock_pending(unfinished_jobs, item, pauses, now):
            if not (isinstance(self.order, MergingEnqueueRequest) and self.order.is_for_batch):
                self.tx.post(sql("batch_member_share"), (pending.seq,))
            timing = current = self._timing(pending, item, pauses, now)
            due_at = now + item.delay_us if item.available_at is None else item.available_at
            if merge.mode is MergeMode.DEBOUNCE:
                timing = timing.debounced(min(due_at, first_at + merge.max_wait))
            elif merge.mode is MergeMode.RESCHEDULE:
                timing = timing.rescheduled(due_at, now)
            own_expiry, is_timed = (item.options or NO_OPTIONS).expires, merge.mode is not MergeMode.KEEP
            expires_at = own_expiry and own_expiry.time(max(timing.due_at if is_timed else due_at, now))
            if not pending.attempted and is_timed and expires_at is not None and expires_at <= timing.due_at:
                raise early_expiry_error()
            if merge.mode is not MergeMode.KEEP and self._changes(pending, item):
                result = self._replace(Succession.REPLACEMENT, pending, item, timing, now)
            elif pending.fence and bytes(pending.payload_hash) == item.payload_hash:
                # A receiver may have recorded the pending job's ID, and would skip its retry as a duplicate.
                result = self._replace(Succession.RENEWAL, pending, _with_content_of(pending, item), timing, now)
            else:
                if timing != current:
                    self._apply_timing(pending, current, timing, merge.mode, now)
                self._extend_expiry(pending, pending.seq, expires_at)
                return self.store(item._replace(delivery_id=bytes(pending.delivery_id)))[0]  # records the duplicate
            self._extend_expiry(pending, result.seq, expires_at)
            if merge.mode is MergeMode.RESCHEDULE and pending.attempted and due_at > now:  # a recovery keeps this time
                entry = ("rescheduled", None, merge.mode.value, timing.due_at, 0)
                self.tx.run(sql("pending_job_note"), (result.seq, ledger_now(self.tx, now), *entry))
        else:
            result, first_at = self.store(item)[0], now
        earlier_seqs_json = json.dumps([job.seq for job in unfinished_jobs])
        self.tx.run(sql("pending_key_set"), (key_id, result.seq, earlier_seqs_json, first_at))
        return result

    def store(self, *items: NewDelivery) -> list[EnqueueResult]:
        """Enqueue jobs without merging. Raise if a key is in use with another payload, or if the queue is full."""
        results = self.insert(EnqueueRequest(self.order.path, self.order.producer, items))
        for item, result in zip(items, results, strict=True):
            if result.decided is AcceptResult.CONFLICT:
                raise changed_payload_error(item.handler, item.key_text, item.merge)
            if result.refusal is not None:
                raise queue_full_error(result.refusal, "enqueued")
            if result.decided is AcceptResult.CREATED:
                self.new_orderings[result.seq] = item.ordering
        return results

    def _changes(self, job: _PendingJob, item: NewDelivery) -> bool:
        """Return whether a call sets anything that differs from the pending job, other than its times."""
        options, given = options_of(job.options), (item.options or NO_OPTIONS)._replace(expires=None)
        if _content(job) != _content(item) or given.over(options.for_new_call) != options:
            return True
        if item.ordering is None:
            return False
        stored = self._ordering(job)
        if stored is None or (stored.lock, stored.sequence) != (item.ordering.lock, item.ordering.sequence):
            return True
        return item.ordering.blocks_when_dead not in (None, stored.blocks_when_dead)

    def _ordering(self, job: _PendingJob) -> Ordering | None:
        return load_ordering(self.tx, job.seq) if job.is_ordered else self.new_orderings.get(job.seq)

    def _read_job(self, seq: int) -> _PendingJob | None:
        return next(map(_PendingJob._make, self.tx.rows(sql("pending_job"), (seq,))), None)

    def _lock_pending(
        self, jobs: Iterable[_PendingJob], item: NewDelivery, pauses: _Pauses, now: int
    ) -> _PendingJob | None:
        """Lock the first job that can absorb new work, and return its current state."""
        for job in jobs:
            is_expiring = not job.is_blocked and self._timing(job, item, pauses, now).expiring(now)
            can_merge = job.disposition == Disposition.WAITING and not is_expiring
            if (
                can_merge
                and not self._has_expired(job, now)
                and not self._is_incomparable_retry(job, item)
                and self.tx.rows(sql("pending_job_lock"), (job.seq,))
            ):
                if job.is_blocked:
                    self.tx.run(sql("order_settle"), (job.seq, now))
                return self._read_job(job.seq)
        return None

    def _has_expired(self, job: _PendingJob, now: int) -> bool:
        expires_at = expiry_time(self.tx, job.seq) if options_of(job.options).expires else None
        return expires_at is not None and expires_at <= now

    def _extend_expiry(self, pending: _PendingJob, seq: int, expires_at: int | None) -> None:
        """Give the pending job, or its successor, the call's expiry if that is later. None is the latest."""
        current = expiry_time(self.tx, seq) if options_of(pending.options).expires else None
        if current is not None and (expires_at is None or expires_at > current):
            self.tx.run(sql("expiry_set"), (seq, expires_at))

    def _is_incomparable_retry(self, job: _PendingJob, item: NewDelivery) -> bool:
        """Return whether ``keep`` meets an attempted legacy job with another hash, which needs a new job beside it.

        Neither a renewal nor a conflict is safe, because the payloads may or may not be the same call.
        """
        is_keep = item.merge is not None and item.merge.mode is MergeMode.KEEP
        is_changed = bytes(job.payload_hash) != item.payload_hash
        return is_keep and is_changed and job.fence > 0 and may_be_legacy_encoding(self.tx, job.seq, item.payload)

    def _timing(self, job: _PendingJob, item: NewDelivery, pauses: _Pauses, now: int) -> PendingTiming:
        """Return a pending job's timing, with its paused time so far added to its deadline."""
        policy = item.policy if item.policy.version == job.policy_version else load_policy(self.tx, job.policy_version)
        spans = [(start, end) for destination, start, end in pauses if destination in (None, job.destination)]
        credit_us = paused_us(spans, max(job.credited_at, job.deadline_at - policy.max_age), now)
        return PendingTiming(job.due_at, job.deadline_at + credit_us, policy.max_age, job.attempted)

    def _apply_timing(
        self, job: _PendingJob, old: PendingTiming, new: PendingTiming, mode: MergeMode, now: int
    ) -> None:
        """Store a pending job's new due time and deadline, and record each change in its history."""
        if new.due_at != job.due_at:
            code = ReasonCode.DEBOUNCED if mode is MergeMode.DEBOUNCE else ReasonCode.OTHER
            reschedule(self.tx, now, {job.seq: new.due_at}, actor=self.order.producer, reason=mode.value, code=code)
        # The extension without a category is the credit for pauses.
        extensions = {None: old.deadline_at - job.deadline_at, mode.value: new.deadline_at - old.deadline_at}
        for category, amount in extensions.items():
            if amount:
                self.tx.run(sql("pending_job_note"), (job.seq, now, "age_extended", category, None, amount, job.fence))
        if new.deadline_at != job.deadline_at:
            self.tx.run(sql("pending_job_extend"), (job.seq, new.deadline_at))

    def _replace(
        self, kind: Succession, job: _PendingJob, item: NewDelivery, timing: PendingTiming, now: int
    ) -> EnqueueResult:
        """Cancel a job, whose ID and payload are immutable, and create its successor."""
        tx, old_id = self.tx, bytes(job.delivery_id)
        options = options_of(job.options)
        predecessor = Predecessor(
            seq=job.seq,
            ordering=self._ordering(job),
            options=options if kind is Succession.RENEWAL else options.for_new_call,
            priority=job.priority,
            budget=(job.attempts_left, timing.deadline_at),
            hold=HoldReason.NONE if job.hold == HoldReason.BLOCKED else HoldReason(job.hold),
        )
        new_id = to_text("dlv", item.delivery_id)
        reason, code = f"replaced by {new_id}", ReasonCode.REPLACED + new_id
        # Cancel first, to make room under a queue depth limit.
        cancel(
            tx, now, [LockedDelivery(job.seq, job.disposition, 0, job.fence)], self.order.producer, reason, code=code
        )
        draft = item._replace(available_at=timing.due_at)
        if item.options and item.options.expires:  # the successor starts with the pending job's expiry
            draft = draft.with_options(item.options._replace(expires=options.expires or Expiry()))
        result = create_successor(tx, kind, predecessor, draft, lambda new: self.store(new)[0])
        entry = (REPLACES, "attempted" if job.attempted else None, to_text("dlv", old_id), timing.deadline_at, 0)
        tx.run(sql("pending_job_note"), (result.seq, ledger_now(tx, now), *entry))
        return MatchedJob.of(result, replaced=old_id)
