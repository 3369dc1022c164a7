"""Stored summaries of the old open dead letters, so that surveys do not read their attempts again and again.

A dead letter's evidence never changes. Each summary has a fingerprint of the dead letters that it covers, and is used
only while the ledger has the same ones. All summaries expire at the end of the hour, when more dead letters become old.
"""

import hashlib
import json
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from redrive.domain.units import HOUR
from redrive.health.failures.survey import Reader, ScanLimits, count_in_batches
from redrive.ledger.statements import sql
from redrive.ledger.stats import failures
from redrive.ledger.stats.failures import BUCKET_US, BUCKETS, FailureCount
from redrive.ledger.tx import Tx

_COUNTS: Final = "old_counts.1"
_FAR_FUTURE: Final = 2**62
_NO_SERIES: Final = (0,) * BUCKETS


class _TenantSummary(NamedTuple):
    fingerprint: str
    counts: Sequence[Sequence[Any]]
    uncounted: Sequence[int]
    """The seqs that every survey must count, such as those behind which a sequence can grow."""


def old_before(now: int) -> int:
    """Return the time of death before which a dead letter is old. It is then in no group's time series."""
    return now - now % HOUR - BUCKETS * BUCKET_US


def fingerprint(value: object) -> str:
    return hashlib.sha256(json.dumps(value).encode()).hexdigest()[:32]


def read_summary(tx: Tx, now: int, part: str) -> Any:
    """Return a summary that was stored in this hour, or None."""
    rows = tx.rows(sql("failure_snapshot_read"), (part, now))
    return json.loads(rows[0][0]) if rows else None


def write_summaries(tx: Tx, as_of: int, summaries: Mapping[str, object]) -> None:
    for part, summary in summaries.items():
        body = json.dumps(summary, separators=(",", ":"))
        tx.run(sql("failure_snapshot_write"), (part, as_of, as_of - as_of % HOUR + HOUR, body))


def count_backlog(read: Reader, now: int, limits: ScanLimits) -> tuple[list[FailureCount] | None, dict[str, object]]:
    """Return the counts of the whole failed backlog, or None if it exceeds ``limits``, and the summaries to store."""
    seqs, is_complete = read(lambda tx: failures.find_waiting(tx, now, None, limits.scanned))
    recent, old = read(lambda tx: failures.split_dead_seqs(tx, old_before(now), limits.failed + 1))
    if not is_complete or max(len(seqs), len(recent) + sum(map(len, old.values()))) > limits.failed:
        return None, {_COUNTS: {}}
    stored = read(lambda tx: read_summary(tx, now, _COUNTS))
    summaries = {
        tenant: _TenantSummary(*row) for tenant, row in (stored or {}).items() if row[0] == fingerprint(old.get(tenant))
    }
    is_unchanged = stored is not None and len(stored) == len(summaries) == len(old)
    summaries |= _summarize(read, now, {tenant: own for tenant, own in old.items() if tenant not in summaries})
    uncounted = (seq for summary in summaries.values() for seq in summary.uncounted)
    counts = count_in_batches(read, now, sorted({*seqs, *recent, *uncounted}))
    for summary in summaries.values():
        for count in map(FailureCount._make, summary.counts):
            counts.append(count._replace(series=_NO_SERIES, oldest_dead_at=min(count.oldest_dead_at or now, now)))
    return _merge(counts), {} if is_unchanged else {_COUNTS: summaries}


def _summarize(read: Reader, now: int, old: Mapping[str, Sequence[int]]) -> dict[str, _TenantSummary]:
    seqs = [abs(seq) for own in old.values() for seq in own]
    ordered = read(partial(failures.find_ordered, seqs=seqs))
    by_tenant = defaultdict(list)
    for count in count_in_batches(read, _FAR_FUTURE, [seq for seq in seqs if seq not in ordered]):
        by_tenant[count.tenant].append(count._replace(series=()))
    summaries = {}
    for tenant, own in old.items():
        counts, uncounted = by_tenant[tenant], sorted(ordered.intersection(map(abs, own)))
        if sum(count.dead for count in counts if count.last_at < old_before(now)) + len(uncounted) != len(own):
            counts, uncounted = [], list(map(abs, own))  # some have changed since they were listed
        summaries[tenant] = _TenantSummary(fingerprint(own), counts, uncounted)
    return summaries


def _merge(counts: Iterable[FailureCount]) -> list[FailureCount]:
    """Return one count for each subject and cause, in a stable order."""
    merged: dict[str, FailureCount] = {}
    for count in counts:
        key = repr((count[:7], count.task, count.event_type))
        merged[key] = merged[key].merge(count) if key in merged else count
    return [merged[key] for key in sorted(merged)]
