"""Counts of the failed backlog: deliveries that wait after a failure, and open dead letters.

Nothing is maintained when an attempt ends. The backlog is found through the indexes of unfinished work and of open
dead letters, and then counted in batches.
"""

import json
from collections.abc import Collection, Iterable, Sequence
from typing import Final, Literal, NamedTuple

from redrive.domain.failure_cause import FailureCause
from redrive.domain.identity import compute_share_id, to_text
from redrive.domain.units import MINUTE, SECOND
from redrive.ledger.statements import sql
from redrive.ledger.stats import load
from redrive.ledger.tx import Tx, int_array

BUCKET_US: Final = 5 * MINUTE
BUCKETS: Final = 12
REPEATED_FAILURES: Final = 3
"""Number of failed attempts from which a delivery's failure counts as repeated."""
_NEWEST: Final = 2_000
"""Number of newest deliveries that are searched for successes, and added to a truncated backlog."""
_FIRST_SAMPLE: Final = 200
_NEWEST_OF_DESTINATION: Final = 20
_REPLAYS: Final = 10
_REPLAYED: Final = 50
"""Number of deliveries of each recent replay that are searched for successes."""
_NEARBY: Final = {"destination": 10, "tenant": 100, "handler": 1_000}
"""Number of deliveries on each side of a failed one that are searched for successes. Handlers have no index."""
_TYPE_SAMPLE: Final = 50
_REPORT_DELAY_US: Final = 2 * SECOND
"""Time by which a worker's report can follow the success that it counts."""


class FailureCount(NamedTuple):
    """Failed deliveries with the same handler, destination, tenant and cause. Several counts can share these."""

    handler: str
    destination: str
    tenant: str
    category: str
    status: int | None
    error: str | None
    location: str | None
    waiting: int
    dead: int
    postponed: int
    """Number of those in ``waiting`` that were snoozed or deferred, and have not failed."""
    first_at: int
    last_at: int
    repeated: int
    """Number of those in ``waiting`` that have failed repeatedly, or again after a replay."""
    repeated_since_at: int | None
    """First failure of the oldest one in ``repeated``."""
    oldest_dead_at: int | None
    """For the metrics, in which the dead letters of an expected cause do not age."""
    newest_seq: int
    newest_worker: int | None
    series: tuple[int, ...]
    """Number of deliveries that first failed in each of the last ``BUCKETS`` time buckets, oldest first."""
    blocked: int = 0
    """Number of deliveries that wait behind these in their sequences, up to 10,000 for each sequence."""
    task: str | None = None
    """The name of the Celery task, Dramatiq actor or BullMQ job, if the failures were imported or captured."""
    event_type: str | None = None
    oldest_dead_seq: int | None = None
    newest_dead_seq: int | None = None

    def merge(self, other: FailureCount) -> FailureCount:
        """Add the count of other deliveries with the same subject and cause."""
        return self._replace(
            waiting=self.waiting + other.waiting,
            dead=self.dead + other.dead,
            postponed=self.postponed + other.postponed,
            first_at=min(self.first_at, other.first_at),
            last_at=max(self.last_at, other.last_at),
            repeated=self.repeated + other.repeated,
            repeated_since_at=_least(self.repeated_since_at, other.repeated_since_at),
            oldest_dead_at=_least(self.oldest_dead_at, other.oldest_dead_at),
            newest_seq=max(self.newest_seq, other.newest_seq),
            newest_worker=_greatest(self.newest_worker, other.newest_worker),
            series=tuple(own + added for own, added in zip(self.series, other.series, strict=True)),
            blocked=self.blocked + other.blocked,
            oldest_dead_seq=_least(self.oldest_dead_seq, other.oldest_dead_seq),
            newest_dead_seq=_greatest(self.newest_dead_seq, other.newest_dead_seq),
        )


def _least(*values: int | None) -> int | None:
    return min((value for value in values if value is not None), default=None)


def _greatest(*values: int | None) -> int | None:
    return max((value for value in values if value is not None), default=None)


class Success(NamedTuple):
    """The last known success of a handler for one destination and tenant. The tenant is None if it is unknown."""

    handler: str
    destination: str
    tenant: str | None
    at: int
    failed_with: FailureCause | None = None
    """The cause of the delivery's last failure, if it did not succeed at once."""


def share_range(tenant: str | None) -> tuple[int, int]:
    """Return the lowest and highest fair-scheduling ID (share) of one tenant, or of all."""
    return (0, 2**63 - 1) if tenant is None else (compute_share_id(tenant),) * 2


def find_backlog(tx: Tx, now: int, tenant: str | None, max_failed: int, max_scanned: int) -> tuple[list[int], bool]:
    """Return the seqs of the failed backlog, and whether that is all of it.

    The result has up to ``max_failed`` waiting deliveries, found among ``max_scanned``, and as many dead letters. A
    truncated result also has the newest deliveries, so that a large old failure does not hide a new one.
    """
    waiting, is_complete = find_waiting(tx, now, tenant, max_scanned)
    dead = dead_seqs(tx, tenant, max_failed + 1)
    if is_complete and max(len(waiting), len(dead)) <= max_failed:
        return waiting + dead, True
    return list(dict.fromkeys([*waiting[:max_failed], *dead[:max_failed], *_newest_seqs(tx, tenant)])), False


def find_waiting(tx: Tx, now: int, tenant: str | None, max_scanned: int) -> tuple[list[int], bool]:
    """Return the seqs of the unfinished deliveries that have an earlier outcome, and whether that is all of them."""
    params = (json.dumps(load.waiting_routes(tx)), *share_range(tenant), max_scanned + 1, now)
    scanned, text = tx.rows(sql("failures_waiting"), params)[0]
    return json.loads(f"[{text or ''}]"), scanned <= max_scanned


def split_dead_seqs(tx: Tx, at: int, limit: int) -> tuple[list[int], dict[str, list[int]]]:
    """Return the seqs of the open dead letters since a time, and each tenant's earlier ones, negated if expected."""
    seqs = {tenant: sorted(json.loads(text)) for tenant, text in tx.rows(sql("failures_dead_by_age"), (at, limit))}
    return [abs(seq) for seq in seqs.pop(None, [])], seqs


def find_ordered(tx: Tx, seqs: Sequence[int]) -> set[int]:
    """Return the seqs of those deliveries that have a sequence or a lock."""
    return {seq for (seq,) in tx.rows(sql("failures_ordered"), (int_array(tx, seqs),))} if seqs else set()


def dead_seqs(tx: Tx, tenant: str | None, limit: int) -> list[int]:
    """Return the seqs of up to ``limit`` open dead letters of one tenant, or of all."""
    if tenant is None:
        ((text,),) = tx.rows(sql("failures_dead"), (limit,))
    else:
        ((text,),) = tx.rows(sql("failures_dead_tenant"), (limit, tenant))
    seqs: list[int] = json.loads(f"[{text or ''}]")
    return seqs


def count_failures(tx: Tx, now: int, seqs: Sequence[int]) -> list[FailureCount]:
    """Count those of the given deliveries that wait after an outcome, or are open dead letters."""
    rows = tx.rows(sql("failures_count"), (json.dumps(seqs), now, BUCKET_US, REPEATED_FAILURES))
    return [
        FailureCount._make(
            (*row[:-BUCKETS], tuple(row[-BUCKETS:]), blocked, task, event_type, oldest_dead, newest_dead)
        )
        for *row, blocked, task, event_type, oldest_dead, newest_dead in rows
    ]


def load_examples(tx: Tx, seqs: Collection[int]) -> dict[int, tuple[str, str | None]]:
    """Map seqs to the delivery's ID and its last stored exception message."""
    rows = tx.rows(sql("failures_examples"), (json.dumps(list(seqs)),)) if seqs else []
    return {seq: (to_text("dlv", bytes(raw_id)), message) for seq, raw_id, message in rows}


def destination_names(tx: Tx, destinations: Collection[str]) -> dict[str, tuple[str, str]]:
    """Map the IDs of registered destinations to their tenant and name."""
    ids = [destination for destination in destinations if destination.startswith("dst_")]
    rows = tx.rows(sql("failures_destination_names"), (json.dumps(ids),)) if ids else []
    return {destination: (tenant, name) for destination, tenant, name in rows}


def latest_success_at(tx: Tx, tenant: str | None) -> int | None:
    """Return the time of a recent success. The larger sample is read only if the newest deliveries have none."""
    successes = recent_successes(tx, tenant, _FIRST_SAMPLE) or recent_successes(tx, tenant)
    return max((success.at for success in successes), default=None)


def recent_successes(tx: Tx, tenant: str | None, newest: int = _NEWEST) -> list[Success]:
    """Return the successes among the newest and the last replayed deliveries. For all tenants, add workers' reports."""
    replayed = [seq for (seq,) in tx.rows(sql("failures_replayed"), (_REPLAYS, _REPLAYED))]
    seqs = _newest_seqs(tx, tenant, newest) + replayed
    successes = [success for success in _successes(tx, seqs) if tenant in (None, success.tenant)]
    return successes + reported_successes(tx) if tenant is None else successes


def reported_successes(tx: Tx) -> list[Success]:
    """Return the last success that workers have reported for each counted handler and destination."""
    return [
        Success(handler, destination, None, at - _REPORT_DELAY_US)
        for handler, destination, at in tx.rows(sql("failures_reported_successes"))
    ]


def tenant_successes(tx: Tx, failed_seqs: Sequence[tuple[str, int]]) -> list[Success]:
    """Return the successes among each (tenant, seq) pair's newest deliveries, and those enqueued around the seq."""
    seqs = [seq for (seq,) in tx.rows(sql("failures_tenant_samples"), (json.dumps(failed_seqs), _TYPE_SAMPLE))]
    return _successes(tx, seqs)


def _successes(tx: Tx, seqs: Sequence[int]) -> list[Success]:
    rows = tx.rows(sql("failures_successes"), (json.dumps(seqs),))
    return [
        Success(handler, destination, tenant, at, failure[0] and FailureCause.of(handler, destination, None, *failure))
        for handler, destination, tenant, at, *failure in rows
    ]


def destination_successes(tx: Tx, destinations: Iterable[str]) -> dict[str, tuple[int | None, int | None]]:
    """Map destinations to the time of their last success, and of their last test if it passed and still applies."""
    rows = tx.rows(sql("failures_destination_successes"), (json.dumps(list(destinations)), _NEWEST_OF_DESTINATION))
    return {
        destination: (succeeded_at, tested_at if json.loads(result or "{}").get("ok") else None)
        for destination, succeeded_at, tested_at, result in rows
    }


def handlers_succeeding_near(
    tx: Tx, scope: Literal["destination", "tenant", "handler"], name: str, seq: int, since: int, until: int
) -> set[str]:
    """Return the handlers that succeeded in a period, among a scope's deliveries enqueued around ``seq``."""
    return {row[0] for row in tx.rows(sql(f"failures_nearby_{scope}"), (name, seq, _NEARBY[scope], since, until))}


def types_succeeding(tx: Tx, destination: str, seq: int, after: int) -> set[str]:
    """Return the event types that succeeded after a time, among a destination's last deliveries up to ``seq``."""
    return {row[0] for row in tx.rows(sql("failures_succeeding_types"), (destination, seq, _TYPE_SAMPLE, after))}


def worker_version(tx: Tx, worker: int) -> str | None:
    """Return the application version of a running or stopped worker, if it is known."""
    rows = tx.rows(sql("failures_worker_version"), (worker,))
    return rows[0][0] if rows else None


def _newest_seqs(tx: Tx, tenant: str | None, count: int = _NEWEST) -> list[int]:
    if tenant is None:
        return [seq for (seq,) in tx.rows(sql("failures_newest"), (count,))]
    return [seq for (seq,) in tx.rows(sql("failures_newest_tenant"), (count, tenant))]
