"""BullMQ queues and their failed sets. All writes go through the official client's scripts."""

import asyncio
import contextlib
import json
import time
from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final

import bullmq
from redis.exceptions import RedisError

from redrive.brokers.adapters.bullmq_states import read_statuses
from redrive.brokers.adapters.failures import INVALID, BrokerErrorFactory
from redrive.brokers.adapters.redis_connection import create_client, persistence_hazards, translate_errors
from redrive.brokers.broker import (
    Broker,
    BrokerError,
    BrokerJob,
    BrokerJobState,
    BrokerJobStatus,
    Hazard,
    OutgoingMessage,
    QueueDepth,
    ReceivedMessage,
)
from redrive.brokers.settings import QueueSettings
from redrive.domain.message import QueueMessage
from redrive.domain.outcome import DELIVERED, NO_OP, Category, Outcome, OutcomeKind
from redrive.domain.payload import canonical_json
from redrive.errors import InvalidInput

_SKEW_MS: Final = 60_000
"""The failed set is ordered by the workers' clocks, so a job can appear this far behind the newest one."""
_FAILURE_FIELDS: Final = ("failedReason", "stacktrace")
_JOB_REMOVED: Final = Outcome(OutcomeKind.PERMANENT, Category.GONE)
_ID_TAKEN: Final = Outcome(OutcomeKind.PERMANENT, Category.REJECTED, error="JobIdTaken")
_UNFINISHED_CHILDREN: Final = ("dependencies", "unsuccessful")
"""The keys that list a parent's pending children, and those that failed with ``failParentOnFailure``."""
_FINISHED_CHILDREN: Final = ("processed", "failed")
"""The keys that list a parent's completed children, and those whose failure it ignores."""
_AWAITS_CHILDREN: Final = Outcome(OutcomeKind.RETRYABLE, Category.RETRY_REQUESTED, error="UnfinishedChildren")
_KEPT_OPTIONS: Final = (
    "attempts",
    "backoff",
    "priority",
    "lifo",
    "removeOnComplete",
    "removeOnFail",
    "stackTraceLimit",
)
"""The options that an import stores, so that the job can be added again. A delay or schedule would not apply twice."""
_KEEP_PAUSED_LIST: Final = """
local paused, wait, meta = KEYS[#KEYS], KEYS[#KEYS - 1], KEYS[#KEYS - 2]
local backlog, newest = redis.call("LLEN", wait), redis.call("LINDEX", wait, 0)
local result = (function() %s
end)()
local queue = redis.call("HMGET", meta, "paused", "version")
if queue[1] and redis.call("LLEN", wait) > backlog then
  local major = tonumber(string.match(queue[2] or "", "^bullmq:([0-9]+)")) or 0
  if backlog == 0 and major < 6 or redis.call("EXISTS", paused) == 1 and (backlog == 0 or major > 0) then
    local side = redis.call("LINDEX", wait, 0) == newest and "R" or "L"
    redis.call(side .. "PUSH", paused, redis.call(side .. "POP", wait))
  end
end
return result
"""
"""Wraps a script that adds a job to the wait list, which BullMQ 5 overwrites with its paused list when it resumes.

Only that job moves, because BullMQ 6 restores at most 7,000 jobs from the paused list. The Python client stores no
version, but BullMQ 5 never leaves a backlog in the wait list of a paused queue.
"""


class BullMqAdapter(Broker):
    """Implements :class:`~redrive.brokers.broker.Broker`. Only failed jobs can be received, and they stay in Redis."""

    def __init__(self, settings: QueueSettings) -> None:
        self._settings = settings
        self._failures = BrokerErrorFactory(settings.name)
        self._client = create_client(settings, decode_responses=True)
        self._queue = bullmq.Queue(settings.queue, {"connection": self._client, "prefix": settings.prefix})
        self._key = self._queue.toKey
        scripts = self._queue.scripts.commands
        for name in ("addStandardJob", "reprocessJob"):
            wrapped = self._client.register_script(_KEEP_PAUSED_LIST % scripts[name].script)
            scripts[name] = partial(self._run_wrapped, wrapped)
        self._cursor_score = -1.0
        """The score (failure time in Unix milliseconds) up to which the set of failed jobs has been scanned."""
        self._horizon = time.time() * 1000 - _SKEW_MS
        """The score to rewind to after a pass, because a worker with a slow clock can add jobs behind the cursor."""
        self._recent_entries: set[tuple[str, float]] = set()
        """The (job ID, score) pairs already listed after the horizon, which a rewind must not list again."""
        self._unread_ids: deque[str] = deque()
        """IDs of failed jobs that have been listed but not fetched yet."""

    async def publish(self, batch: Sequence[OutgoingMessage]) -> list[Outcome]:
        """Add new jobs in bulk, and retry the failed jobs that were imported from BullMQ (those with an ``origin``)."""
        jobs = [BrokerJob.of(item.message.origin) for item in batch if item.message.origin is not None]
        new_jobs = [item for item in batch if item.message.origin is None]
        try:
            taken_ids = await self._find_taken_ids(new_jobs)
            statuses = dict(zip(jobs, await self.job_statuses(jobs), strict=True))  # also checks the connection
        except BrokerError as error:
            return [self._failures.outcome(error)] * len(batch)
        add_outcome = await self._add_jobs([item for item in new_jobs if item.id not in taken_ids])
        return [
            (_ID_TAKEN if delivery_id in taken_ids else add_outcome)
            if message.origin is None
            else await self._retry_job(message, statuses[BrokerJob.of(message.origin)])
            for message, delivery_id, *_ in batch
        ]

    async def _find_taken_ids(self, batch: Sequence[OutgoingMessage]) -> set[str]:
        """Return the IDs that a different job has, as from another ledger. BullMQ would silently ignore these jobs."""
        pipeline, queue_name = self._client.pipeline(), self._settings.name
        for item in batch:
            pipeline.hmget(self._key(item.id), ["name", "data"])
        with translate_errors(self._failures):
            stored_jobs = await pipeline.execute()
        return {
            delivery_id
            for (message, delivery_id, *_), (name, data) in zip(batch, stored_jobs, strict=True)
            if data and (name, json.loads(data)) != (message.headers.get("name", queue_name), json.loads(message.body))
        }

    def _run_wrapped(self, script: Any, keys: Sequence[str], **options: Any) -> Any:
        return script(keys=[*keys, *map(self._key, ("meta", "wait", "paused"))], **options)

    async def job_statuses(self, jobs: Sequence[BrokerJob]) -> list[BrokerJobStatus]:
        with translate_errors(self._failures):
            return await read_statuses(self._client, self._key, jobs)

    async def _add_jobs(self, batch: Sequence[OutgoingMessage]) -> Outcome:
        jobs = []
        for message, delivery_id, *_ in batch:
            options = {**message.headers, "jobId": delivery_id}
            name = options.pop("name", self._settings.name)
            jobs.append({"name": name, "data": json.loads(message.body), "opts": options})
        try:
            with translate_errors(self._failures):
                if jobs:
                    await self._queue.addBulk(jobs)
        except BrokerError as error:
            outcome = self._failures.outcome(error, written=True)
            # Redis does not roll back, so the jobs before a refused one may have been added.
            return Outcome(OutcomeKind.UNKNOWN, error.category) if error.category is Category.REJECTED else outcome
        return DELIVERED

    async def _retry_job(self, message: QueueMessage, status: BrokerJobStatus) -> Outcome:
        """Retry an imported job that is still failed, or add it again if it was removed without completing."""
        origin = message.origin or {}
        if (status.has_recovered and not origin.get("is_id_reused")) or status.state is BrokerJobState.UNFINISHED:
            return NO_OP
        written = False  # whether the retry may have reached Redis before an error
        try:
            with translate_errors(self._failures):
                job = await bullmq.Job.fromId(self._queue, origin["job_id"])
                if job is None:
                    # It may have been retried, completed and removed since its status was read.
                    if status.is_stored and (await self.job_statuses([BrokerJob.of(origin)]))[0].has_recovered:
                        return NO_OP
                    written = True
                    return await self._restore_job(message, origin)
                if int(job.timestamp) != origin["timestamp"]:  # a newer job has its ID
                    return _JOB_REMOVED
                if not origin["finished_on"]:  # a copy that an earlier attempt has added
                    return NO_OP
                # BullMQ would run a retried parent at once, without its children's results.
                if await self._client.exists(*self._job_keys(job.id, _UNFINISHED_CHILDREN)):
                    return _AWAITS_CHILDREN
                written = True
                try:
                    await job.retry()
                except TypeError:  # the client's error for a job that has left the failed set
                    if not await self._client.exists(self._key(job.id)):
                        return await self._retry_job(message, status)
                    return NO_OP
        except (BrokerError, RecursionError) as error:  # the client parses the job's data and options before it writes
            return self._failures.outcome(error, written=written) if isinstance(error, BrokerError) else INVALID
        return DELIVERED

    def _job_keys(self, job_id: str, suffixes: Sequence[str]) -> list[str]:
        return [self._key(f"{job_id}:{suffix}") for suffix in suffixes]

    async def _restore_job(self, message: QueueMessage, origin: Mapping[str, Any]) -> Outcome:
        """Add a job with the ID and creation time in ``origin``, by which an import recognises its next failure."""
        job_id = origin["job_id"]
        # After the queue is obliterated, BullMQ generates the same numbers again and would overwrite the job.
        is_unissued = job_id.isdecimal() and int(job_id) > int(await self._client.get(self._key("id")) or 0)
        if is_unissued or origin.get("in_flow"):
            return _JOB_REMOVED
        options = {**origin.get("options", {}), "jobId": job_id, "timestamp": origin["timestamp"]}
        try:
            data = json.loads(message.body)
        except ValueError:
            return INVALID
        await self._queue.addBulk([{"name": message.headers.get("name"), "data": data, "opts": options}])
        # Adding does nothing if a producer has just used the ID.
        created_ms = await self._client.hget(self._key(job_id), "timestamp")
        return DELIVERED if created_ms is None or int(float(created_ms)) == origin["timestamp"] else _JOB_REMOVED

    async def receive(self, limit: int, wait_s: float, *, dead: bool = False) -> list[ReceivedMessage]:
        if not dead:
            raise BrokerError(f"queue {self._settings.name}: BullMQ queues cannot be consumed", Category.POLICY)
        with translate_errors(self._failures):
            if batch := await self._read_failed(limit):
                return batch
            await asyncio.sleep(wait_s)
            return await self._read_failed(limit)

    async def _read_failed(self, limit: int) -> list[ReceivedMessage]:
        batch: list[ReceivedMessage] = []
        while not batch and (self._unread_ids or await self._scan(limit)):
            pipeline = self._client.pipeline()
            for index in range(min(limit, len(self._unread_ids))):
                pipeline.zscore(self._key("failed"), self._unread_ids[index])
                pipeline.hmget(
                    self._key(self._unread_ids[index]), ["name", "data", "timestamp", "finishedOn", *_FAILURE_FIELDS]
                )
            replies = await pipeline.execute()
            for score, (name, data, created_ms, finished_ms, *failure) in zip(replies[::2], replies[1::2], strict=True):
                job_id = self._unread_ids.popleft()
                if score is not None and created_ms is not None:
                    times = {"timestamp": int(float(created_ms)), "finished_on": int(float(finished_ms or 0))}
                    origin = {"queue": self._settings.queue, "job_id": job_id, **times}
                    message = QueueMessage((data or "{}").encode(), {"name": name}, origin=origin)
                    attributes = dict(zip(_FAILURE_FIELDS, failure, strict=True))
                    batch.append(ReceivedMessage(message, job_id, redelivered=True, attributes=attributes))
        return await self._with_options(batch)

    async def _with_options(self, batch: Sequence[ReceivedMessage]) -> list[ReceivedMessage]:
        """Add to each job's ``origin`` its options, and whether it has a parent or children."""
        pipeline = self._client.pipeline()
        for item in batch:
            pipeline.hmget(self._key(item.id), ["opts", "parentKey"])
            pipeline.exists(*self._job_keys(str(item.id), _FINISHED_CHILDREN + _UNFINISHED_CHILDREN))
        replies, jobs = await pipeline.execute(), []
        for item, (options, parent), children in zip(batch, replies[::2], replies[1::2], strict=True):
            details = {"options": _kept_options(options), "in_flow": bool(parent or children)}
            jobs.append(replace(item, message=replace(item.message, origin={**(item.message.origin or {}), **details})))
        return jobs

    async def _scan(self, limit: int) -> bool:
        """List the next page of failed jobs. At the end, rewind to allow for clock skew and return False."""
        failed_key = self._key("failed")
        page = await self._client.zrangebyscore(failed_key, f"({self._cursor_score}", "+inf", 0, limit, withscores=True)
        if not page:
            self._cursor_score = min(self._cursor_score, self._horizon)
            self._recent_entries = {entry for entry in self._recent_entries if entry[1] > self._cursor_score}
            self._horizon = time.time() * 1000 - _SKEW_MS
            return False
        last_score = page[-1][1]
        # Paging by offset would skip jobs when others are removed, so each page includes all ties of its last score.
        page += await self._client.zrangebyscore(failed_key, last_score, last_score, withscores=True)
        new_entries = [entry for entry in dict(page).items() if entry not in self._recent_entries]
        self._unread_ids.extend(job_id for job_id, _ in new_entries)
        self._recent_entries.update(entry for entry in new_entries if entry[1] > self._horizon)
        self._cursor_score = last_score
        return True

    async def ack(self, batch: Sequence[ReceivedMessage]) -> None:
        """Leave the jobs in the failed set, where a replay retries them."""

    async def reject(self, batch: Sequence[ReceivedMessage]) -> None:
        """Leave the jobs in the failed set, which is BullMQ's dead-letter queue."""

    async def depth(self) -> QueueDepth:
        with translate_errors(self._failures):
            pipeline = self._client.pipeline().llen(self._key("wait")).llen(self._key("paused"))
            pipeline.zcard(self._key("prioritized")).zcard(self._key("failed")).exists(self._key("meta"))
            *waiting_counts, failed_count, _ = replies = await pipeline.execute()
        return QueueDepth(sum(waiting_counts), failed_count) if any(replies) else QueueDepth(None, None)

    async def hazards(self) -> list[Hazard]:
        return await persistence_hazards(self._client, self._failures)

    async def setup(self) -> list[str]:
        await self.depth()  # there is nothing to create, so only check the connection
        return []

    async def close(self) -> None:
        with contextlib.suppress(RedisError, OSError):
            await self._client.aclose()


def _kept_options(stored: str | None) -> dict[str, Any]:
    """Return the :data:`_KEPT_OPTIONS` that are set in a job's stored options."""
    try:
        options = json.loads(stored or "{}")
        kept = {name: options[name] for name in _KEPT_OPTIONS if options.get(name) is not None}
        canonical_json(kept)  # refuses values that no BullMQ client writes, such as deeply nested ones
    except ValueError, AttributeError, RecursionError, InvalidInput:
        return {}
    return kept
