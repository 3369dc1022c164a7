"""Reads the state of imported BullMQ jobs. The queue's event stream reveals how a removed job ended."""

from collections.abc import Callable, Collection, Sequence
from typing import Any, Final

from redrive.brokers.broker import BrokerJob, BrokerJobState, BrokerJobStatus
from redrive.domain.watch import StallReason

_EVENTS_PER_READ: Final = 1000
_FIELDS: Final = ("timestamp", "finishedOn", "failedReason", "stacktrace")
_SETS: Final = ("completed", "failed", "delayed", "waiting-children")


async def read_statuses(client: Any, key: Callable[[str], str], jobs: Sequence[BrokerJob]) -> list[BrokerJobStatus]:
    """Return the status of each job. ``key`` adds the queue's prefix to a name."""
    pipeline = client.pipeline().hexists(key("meta"), "paused").lrange(key("active"), 0, -1).exists(key("limiter"))
    for job in jobs:
        pipeline.hmget(key(job.id), _FIELDS)
        for name in _SETS:
            pipeline.zscore(key(name), job.id)
    is_paused, active_ids, is_limited, *job_replies = await pipeline.execute()
    has_worker = is_limited or (active_ids and await client.exists(*(key(f"{job_id}:lock") for job_id in active_ids)))
    stall = StallReason.PAUSED if is_paused else StallReason.BACKLOG if has_worker else StallReason.NO_CONSUMER
    replies, statuses, removed_ids = iter(job_replies), {}, set()
    for job in jobs:
        created_ms, finished_ms, reason, stacktrace = next(replies)
        sets = [name for name in _SETS if next(replies) is not None]
        if created_ms is None:
            removed_ids.add(job.id)
        elif int(float(created_ms)) != job.created_ms:  # a newer job has its ID
            statuses[job] = BrokerJobStatus(BrokerJobState.REMOVED)
        elif "completed" in sets or "failed" in sets:
            statuses[job] = BrokerJobStatus(
                BrokerJobState(sets[0]),
                finished_ms=int(float(finished_ms or 0)),
                reason=reason,
                stacktrace=stacktrace,
                is_stored=True,
            )
        else:
            is_queued = not sets and not (has_worker and job.id in active_ids)
            statuses[job] = BrokerJobStatus(BrokerJobState.UNFINISHED, stall=stall if is_queued else None)
    endings = await _read_endings(client, key("events"), removed_ids)
    return [statuses.get(job) or endings.get(job.id, BrokerJobStatus(BrokerJobState.REMOVED)) for job in jobs]


async def _read_endings(client: Any, stream: str, job_ids: Collection[str]) -> dict[str, BrokerJobStatus]:
    """Find the last result of removed jobs, reading back to the event with which each was added or retried."""
    endings: dict[str, BrokerJobStatus] = {}
    unresolved, cursor = set(job_ids), "+"
    while unresolved and (events := await client.xrevrange(stream, cursor, "-", _EVENTS_PER_READ)):
        for event_id, fields in events:
            job_id, event = fields.get("jobId"), fields.get("event")
            if job_id not in unresolved:
                continue
            if event in ("completed", "failed") and job_id not in endings:
                endings[job_id] = BrokerJobStatus(
                    BrokerJobState(event),
                    finished_ms=int(event_id.partition("-")[0]),
                    reason=fields.get("failedReason"),
                )
            elif event == "added" or (event, fields.get("prev")) == ("waiting", "failed"):
                unresolved.remove(job_id)
                if event == "waiting" and job_id in endings:
                    endings[job_id] = endings[job_id]._replace(was_retried=True)
        if len(events) < _EVENTS_PER_READ:
            break
        cursor = events[-1][0]
    return endings
