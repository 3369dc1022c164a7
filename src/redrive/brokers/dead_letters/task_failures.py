"""Decides whether a task's failure needs a new dead letter, or is evidence for an existing one."""

from collections.abc import Sequence
from typing import Final

from redrive.brokers.dead_letters.formats import BrokerDeadLetter
from redrive.brokers.settings import QueueSettings
from redrive.domain.delivery import Disposition
from redrive.domain.message import decode
from redrive.domain.outcome import Category
from redrive.domain.task_identity import unwrap_celery_task
from redrive.domain.units import HOUR, MINUTE
from redrive.ledger.lifecycle import task_letters
from redrive.ledger.lifecycle.task_letters import FurtherFailure
from redrive.ledger.tables import foreign_tasks
from redrive.ledger.tables.foreign_letters import CAPTURED, SILENT_PREFIX
from redrive.ledger.tables.foreign_tasks import ForeignTask, TaskLetter
from redrive.ledger.tx import Tx

_REDELIVERY_US: Final = 2 * HOUR
"""How long after a success the broker may deliver the message again: twice Celery's visibility timeout on Redis."""
_SKEW_US: Final = MINUTE
"""Tolerated difference between the ledger's clock and that of a broker or worker."""
_NEVER_EXPIRES: Final = 2**62
"""The update time of a BullMQ job's results. A failed job stays in the broker, so imports keep reading it."""


def reported_time(at: int | None, now: int) -> int:
    """Limit a report's time, so that a clock far in the future cannot hide later failures."""
    return min(at, now + _SKEW_US) if at and at > 0 else now


class TaskFailureBatch:
    """The task failures of one transaction. Call :meth:`admit` for each, insert those admitted, then :meth:`finish`."""

    def __init__(self, tx: Tx, now: int, failures: Sequence[tuple[str, BrokerDeadLetter]]) -> None:
        self._tx, self._now = tx, now
        candidates = foreign_tasks.find_candidates(tx, (failure.job_id or "" for _, failure in failures))
        keys = foreign_tasks.resolve_keys(tx, candidates, {failure.tenant for _, failure in failures})
        self._tasks = foreign_tasks.load_histories(tx, (key for key, _ in failures), keys)
        self._seqs_by_id = {bytes(row.delivery_id): row.seq for row in candidates if row.delivery_id}
        self._known_ids = {row.task_id for row in candidates}
        self._admitted: dict[str, str] = {}
        """The report that gets a new dead letter, by task key."""
        self._evidence: list[tuple[str, BrokerDeadLetter]] = []
        self._failures = failures

    def may_be_changed_retry(self, failure: BrokerDeadLetter) -> bool:
        """Return whether an imported failure may be a retry, with other arguments, of a stored task."""
        return failure.job_id in self._known_ids and not _is_original_run(failure)

    def infer_parent(self, key: str, failure: BrokerDeadLetter) -> TaskLetter | None:
        """Return the letter whose replay may have caused an imported failure that has no ``redrive-id``."""
        at = reported_time(failure.failure.at, self._now)
        for letter in reversed(self._tasks[key].letters):
            if letter.disposition in (Disposition.LEASED, Disposition.DELIVERED, Disposition.NO_OP, None):
                return letter if at >= letter.published_at - _SKEW_US and not _is_original_run(failure) else None
        return None

    def admit(self, key: str, failure: BrokerDeadLetter, queue: QueueSettings) -> bool:
        """Return whether a failure needs its own dead letter. Otherwise keep it as evidence."""
        if key not in self._admitted and self._needs_letter(self._tasks[key], failure, queue):
            self._admitted[key] = failure.foreign_id
            return True
        if failure.foreign_id not in (
            self._admitted.get(key),
            *(letter.foreign_id for letter in self._tasks[key].letters),
        ):
            self._evidence.append((key, failure))
        return False

    def finish(self, inserted: dict[str, int], kind: str = CAPTURED) -> None:
        """Record the evidence, and close replaced and settled dead letters. ``inserted`` has the new seqs by key."""
        tx, now, tasks = self._tx, self._now, self._tasks
        for key, failure in self._failures:
            task = tasks[key]
            if not (failure.foreign_id.startswith(SILENT_PREFIX) and task.owed_since):
                task.failed_at = max(task.failed_at, reported_time(failure.failure.at, now))
                task.owed_since = max(task.owed_since, self._owed_since(failure))
            run = (failure.started_at or 0, failure.returns_by or 0)  # a later run shows that the message has returned
            task.started_at, task.returns_by = max((task.started_at, task.returns_by), run)
        foreign_tasks.save_results(tx, _NEVER_EXPIRES if kind == "bullmq" else now, tasks.values())
        further_failures = [
            FurtherFailure(inserted.get(key) or _current_letter(tasks[key]).seq, failure.foreign_id, _describe(failure))
            for key, failure in self._evidence
        ]
        task_letters.record_further_failures(tx, now, further_failures)
        task_letters.close_superseded(tx, now, (letter for key in inserted for letter in tasks[key].open_letters))
        task_letters.close_succeeded(
            tx, now, [seq for key, seq in inserted.items() if tasks[key].has_succeeded_since(tasks[key].owed_since)]
        )

    def _needs_letter(self, task: ForeignTask, failure: BrokerDeadLetter, queue: QueueSettings) -> bool:
        if not task.letters or failure.foreign_id.startswith(SILENT_PREFIX):
            return True
        if task.has_succeeded_since(self._owed_since(failure)):
            return False
        if _lacks_failure(task, self._seqs_by_id.get(failure.sent_as or b"")):
            return True
        at = reported_time(failure.failure.at, self._now)
        if failure.failure.at and at <= task.failed_at:
            return False
        parent = None if queue.kind == CAPTURED else self.infer_parent(task.key, failure)
        if parent is not None and _lacks_failure(task, parent.seq):
            return True
        if task.open_letters:
            # A removed BullMQ job is restored from its dead letter, which must therefore have the latest data.
            return queue.kind == "bullmq" and task.open_letters[-1].body_hash != failure.body_hash
        return not any(
            letter.is_in_flight or at < letter.dismissed_at or at < letter.published_at - _SKEW_US
            for letter in task.letters
        )

    def _owed_since(self, failure: BrokerDeadLetter) -> int:
        """Return the earliest time at which a success makes this failure irrelevant."""
        started_at = reported_time(failure.started_at or failure.failure.at, self._now)
        return started_at - _REDELIVERY_US if failure.is_rerun else started_at


def _lacks_failure(task: ForeignTask, replayed_seq: int | None) -> bool:
    """Return whether a replay has no dead letter for its result yet, from which it learns that it failed."""
    return replayed_seq is not None and all(
        letter.is_stand_in and letter.open_number is not None
        for letter in task.letters
        if letter.parent == replayed_seq
    )


def _is_original_run(failure: BrokerDeadLetter) -> bool:
    """Return whether the broker dead-lettered a Celery message that was neither replayed nor retried."""
    if failure.sent_as or failure.reason in (Category.UNSPECIFIED, Category.JOB_FAILED):
        return False
    message = decode(failure.payload)
    task = unwrap_celery_task(message)
    # An SQS message with attributes of its own may have had no room for redrive-id.
    return task is not None and task.headers.get("retries") == 0 and (task is message or not message.headers)


def _describe(failure: BrokerDeadLetter) -> str:
    error, location = failure.failure.error or str(failure.reason), failure.failure.location
    return f"{error} at {location}" if location else error


def _current_letter(task: ForeignTask) -> TaskLetter:
    return (task.open_letters or task.letters)[-1]
