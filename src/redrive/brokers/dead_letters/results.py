"""Stores the results that Celery's workers and BullMQ report, in any order and any number of times."""

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Final

from redrive.brokers.dead_letters.evidence import to_label
from redrive.brokers.dead_letters.formats import BrokerDeadLetter
from redrive.brokers.dead_letters.silent_tasks import close_reopened_tasks
from redrive.brokers.dead_letters.source import DeadLetterSource
from redrive.brokers.dead_letters.store import insert_dead_letters
from redrive.brokers.dead_letters.task_failures import reported_time
from redrive.brokers.settings import QueueSettings
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.task_identity import task_key
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import task_letters
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import foreign_tasks
from redrive.ledger.tables.foreign_letters import CAPTURED
from redrive.ledger.tx import Tx

_ACTOR: Final = "celery"


@dataclass(frozen=True, slots=True)
class TaskCompletion:
    """The success of a Celery task that may have a dead letter, now or later."""

    id: str
    """The task ID."""
    delivery_id: bytes | None = None
    """The dead letter that was replayed, if any."""
    fingerprint: str | None = None
    """See :func:`redrive.domain.task_identity.fingerprint`."""
    tenant: str = DEFAULT_TENANT
    at: int | None = None
    """Time of the success, in microseconds UTC."""


def store_results(
    tx: Tx, now: int, ledger: Ledger, queue: QueueSettings, results: Sequence[BrokerDeadLetter | TaskCompletion]
) -> Counter[str]:
    """Record the queue's settings, its successes and its failures, and return the counts of an import."""
    watch_us = round((queue.watch or 0) * 1_000_000)
    # This also locks the queue.
    tx.run(sql("foreign_queue_save"), (queue.name, CAPTURED, queue.queue, int(queue.idempotent), watch_us, None, now))
    if completions := [result for result in results if isinstance(result, TaskCompletion)]:
        _store_completions(tx, now, queue, completions)
    if not (letters := [result for result in results if isinstance(result, BrokerDeadLetter)]):
        return Counter()
    counts = insert_dead_letters(tx, now, ledger, DeadLetterSource(CAPTURED, queue, (queue,)), letters, _ACTOR)
    close_reopened_tasks(tx, now, queue, [letter.sent_as for letter in letters if letter.sent_as], "failure")
    return counts


def close_completed_jobs(tx: Tx, now: int, queue_name: str, seqs: Collection[int]) -> None:
    """Close every dead letter of the completed BullMQ jobs of ``seqs``, and cancel their unpublished replays."""
    task_letters.lock_queues(tx, [queue_name])
    siblings = {letter.seq for job in foreign_tasks.shared_histories(tx, seqs).values() for letter in job.letters}
    task_letters.close_succeeded(tx, now, {*seqs, *siblings})


def _store_completions(tx: Tx, now: int, queue: QueueSettings, completions: Sequence[TaskCompletion]) -> None:
    prefer_index_scans(tx)
    candidates = foreign_tasks.find_candidates(tx, (to_label(completion.id) or "" for completion in completions))
    # The task ID must match, because an application can copy the redrive-id header to other tasks.
    by_ids = {
        (row.task_id, bytes(row.delivery_id)): row for row in candidates if row.delivery_id and row.queue == queue.name
    }
    replayed = {
        completion: row
        for completion in completions
        if (row := by_ids.get((to_label(completion.id) or "", completion.delivery_id or b"")))
    }
    replayed_seqs = {row.seq for row in replayed.values()}
    task_letters.record_replay_successes(tx, now, replayed_seqs)
    tenants = {completion.tenant for completion in completions} | {row.tenant for row in replayed.values()}
    keys = foreign_tasks.resolve_keys(tx, candidates, tenants)
    # A replay can complete as a different message, after self.retry() or self.replace().
    successes = [(keys.get(row.seq), completion.at) for completion, row in replayed.items()]
    successes += [
        (task_key(queue.name, queue.queue, completion.tenant, completion.fingerprint), completion.at)
        for completion in completions
    ]
    tasks = foreign_tasks.load_histories(tx, (key for key, _ in successes if key), keys)
    for key, at in successes:
        if key and at:
            tasks[key].succeeded_at = max(tasks[key].succeeded_at, reported_time(at, now))
    foreign_tasks.save_results(tx, now, tasks.values())
    settled = {letter.seq for task in tasks.values() for letter in task.letters if task.is_settled(letter)}
    task_letters.close_succeeded(tx, now, settled | replayed_seqs)
