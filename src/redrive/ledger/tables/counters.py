"""Monotonic counters of worker activity, for metrics. All functions run in the caller's transaction.

To bound cardinality, only the first :data:`MAX_DESTINATIONS` (handler, destination) pairs get a slot with their own
counters. Later pairs are counted as ``other``. A pair loses its slot after :data:`RETENTION_US` without an attempt.
"""

import json
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from redrive.domain.metrics import (
    ATTEMPT_BUCKETS_S,
    COMPLETION_BUCKETS_S,
    QUEUE_WAIT_BUCKETS_S,
    SUM,
    WorkerCounter,
    bucket_names,
    count_by_bucket,
    microseconds,
)
from redrive.domain.outcome import Category
from redrive.domain.units import DAY
from redrive.domain.worker_report import WorkerReport
from redrive.ledger.statements import sql
from redrive.ledger.tables.policies import load_policy
from redrive.ledger.tx import Tx

MAX_DESTINATIONS: Final = 100
_MAX_HANDLERS: Final = 500
"""Number of handlers that keep their names, even if their destinations are counted as ``other``."""
OTHER: Final = "other"
RETENTION_US: Final = 8 * DAY
"""Idle time after which a pair's counters are deleted. Long enough to keep those of weekly jobs."""
SHARDS: Final = 8
"""Rows per counter, to reduce lock contention between workers."""
_MARKER_COUNTER: Final = WorkerCounter.RECEIVER_DUPLICATES
_ATTEMPT_BUCKETS: Final = bucket_names(ATTEMPT_BUCKETS_S)
_COMPLETION_BUCKETS: Final = bucket_names(COMPLETION_BUCKETS_S)
_COMPLETION_US: Final = microseconds(COMPLETION_BUCKETS_S)
_QUEUE_WAIT_BUCKETS: Final = bucket_names(QUEUE_WAIT_BUCKETS_S)
_QUEUE_WAIT_US: Final = microseconds(QUEUE_WAIT_BUCKETS_S)
_Key = tuple[str, str, str, str]
"""A counter key: (metric, handler, destination, outcome or histogram bucket)."""


class CounterRow(NamedTuple):
    """A counter's current value: a row of the ``work_counters`` statement."""

    counted: str
    handler: str
    tenant: str
    """Tenant that owns the destination, if it is a registered webhook destination."""
    destination: str
    """Display name of the destination."""
    detail: str
    total: int


def add(tx: Tx, now: int, worker: int, report: WorkerReport) -> None:
    """Add a worker's report to the metrics counters and duration histograms.

    ``report.ends`` tallies finished attempts by outcome. ``report.succeeded`` has the time that each successful
    delivery had left before its deadline, from which its time to completion is derived.
    """
    if not (report.ends or report.queue_waits_us):
        return
    pairs = {(outcome.handler, outcome.destination) for outcome in report.ends}
    labels = _assign_labels(tx, pairs) if pairs else {}
    sums: Counter[_Key] = Counter()
    waits_us = sorted(report.queue_waits_us)
    buckets = count_by_bucket(waits_us, _QUEUE_WAIT_US)
    for name, count in (*zip(_QUEUE_WAIT_BUCKETS, buckets, strict=True), (SUM, sum(waits_us))):
        sums[WorkerCounter.QUEUE_WAIT, "", "", name] = count
    for outcome in report.ends:
        handler, destination, is_new = labels[outcome.handler, outcome.destination]
        sums[WorkerCounter.ATTEMPTS, handler, destination, f"{outcome.outcome} {outcome.category}"] += outcome.attempts
        if is_new or outcome.duplicates:
            # This counter marks the (handler, destination) labels as in use, so it is written even when it is 0.
            sums[WorkerCounter.RECEIVER_DUPLICATES, handler, destination, ""] += outcome.duplicates
        sums[WorkerCounter.DURATION, handler, destination, SUM] += outcome.duration_us
        if outcome.category == Category.WORKER_LOST:
            sums[WorkerCounter.LEASES_EXPIRED, "", "", ""] += outcome.attempts
        for name, count in zip(_ATTEMPT_BUCKETS, outcome.by_duration, strict=False):
            if count:
                sums[WorkerCounter.DURATION, handler, destination, name] += count
    handlers = {handler: label[0] for (handler, _), label in labels.items()}
    for handler, version, remaining_ages in report.succeeded:
        max_age = load_policy(tx, version).max_age
        durations_us = sorted(
            [max_age - remaining_us if remaining_us < max_age else 0 for remaining_us in remaining_ages]
        )
        buckets = count_by_bucket(durations_us, _COMPLETION_US)
        for name, count in (*zip(_COMPLETION_BUCKETS, buckets, strict=True), (SUM, sum(durations_us))):
            sums[WorkerCounter.COMPLETION, handlers[handler], "", name] += count
    # Sorted to avoid deadlocks between reports.
    rows = [(*key, count) for key, count in sorted(sums.items()) if count or key[0] == _MARKER_COUNTER]
    tx.post(sql("work_counter_add"), (json.dumps(rows), worker % SHARDS, now))


def add_replay_outcomes(tx: Tx, now: int, counts: Mapping[str, int], *, shard: int = 0) -> None:
    """Count a replay's newly finished deliveries by outcome.

    All replays share these rows. To avoid deadlocks, call this after taking other locks, and once for each ``shard``.
    """
    rows = [(WorkerCounter.REPLAY_OUTCOMES, "", "", name, count) for name, count in sorted(counts.items()) if count]
    if rows:
        tx.post(sql("work_counter_add"), (json.dumps(rows), shard, now))


def _assign_labels(tx: Tx, pairs: Iterable[tuple[str, str]]) -> Mapping[tuple[str, str], tuple[str, str, bool]]:
    """Map each (handler, destination) pair to the labels under which it is counted, and whether those are new.

    Once :data:`MAX_DESTINATIONS` pairs have counters, further pairs are counted together under :data:`OTHER`.
    """
    known_labels = {(handler, destination) for handler, destination in tx.rows(sql("work_counter_places"))}
    used_labels = {label for label in known_labels if label[1] != OTHER}
    handlers = {handler for handler, _ in known_labels}
    labels_by_pair = {}
    for pair in sorted(pairs):
        label = pair
        if pair not in known_labels and len(used_labels) >= MAX_DESTINATIONS:
            label = (pair[0] if pair[0] in handlers or len(handlers) < _MAX_HANDLERS else OTHER, OTHER)
        labels_by_pair[pair] = (*label, label not in known_labels)
        known_labels.add(label)
        used_labels.add(label)
        handlers.add(label[0])
    return labels_by_pair


def delete_idle(tx: Tx, now: int) -> None:
    """Delete the counters of (handler, destination) pairs that have been idle for :data:`RETENTION_US`."""
    for idle_pair in tx.rows(sql("work_counter_idle"), (now - RETENTION_US,)):
        tx.run(sql("work_counter_drop"), idle_pair)


def totals(tx: Tx) -> list[CounterRow]:
    """Return the current value of every counter."""
    return [CounterRow(*row) for row in tx.rows(sql("work_counters"))]
