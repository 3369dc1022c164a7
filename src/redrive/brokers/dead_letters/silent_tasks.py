"""Replayed Celery tasks that report no result. Each becomes a dead letter again, until a late result closes it."""

import threading
from collections.abc import Collection, Iterable
from functools import partial
from typing import Final

from redrive.brokers.dead_letters.evidence import ConsumerFailure
from redrive.brokers.dead_letters.formats import BrokerDeadLetter
from redrive.brokers.dead_letters.source import DeadLetterSource
from redrive.brokers.dead_letters.store import insert_dead_letters
from redrive.brokers.settings import QueueSettings
from redrive.domain.identity import to_text
from redrive.domain.outcome import Category
from redrive.ledger.base import Ledger
from redrive.ledger.statements import ledger_now, sql
from redrive.ledger.tables import foreign_letters, watches
from redrive.ledger.tables.foreign_letters import CAPTURED, SILENT_PREFIX
from redrive.ledger.tx import Row, Tx, int_array
from redrive.operations.dead_letters.service import close_dead_letters
from redrive.operations.replays.steps import SYSTEM_ACTOR

NO_RESULT: Final = "NoResult"
"""The exception class of such a dead letter."""
_BATCH_SIZE: Final = 20
"""Tasks per transaction. Each payload can have 16 MiB."""


def reopen_silent_tasks(
    ledger: Ledger, queue: QueueSettings, stop: threading.Event, seqs: Collection[int] | None = None
) -> None:
    """Store a dead letter for each replayed task whose watch period has passed, because Celery may have lost it.

    With ``seqs``, consider only these tasks, because the others may still be waiting for a worker.
    """
    estimate = ledger.estimate()
    while not stop.is_set() and ledger.read_sync(lambda tx: _find_silent(tx, ledger_now(tx, estimate), queue, seqs)):
        if not ledger.transact_sync(partial(_reopen, ledger=ledger, queue=queue, seqs=seqs), "enqueue"):
            return


def close_reopened_tasks(tx: Tx, now: int, queue: QueueSettings, delivery_ids: Iterable[bytes], result: str) -> None:
    """Close the dead letters that stood in for these replayed deliveries' ``result``, a success or a failure."""
    numbers = [
        number
        for delivery_id in delivery_ids
        for (number,) in tx.rows(sql("foreign_open_letter"), (queue.name, _foreign_id(delivery_id)))
    ]
    if numbers:
        close_dead_letters(
            tx, numbers, ("discarded", now, None, SYSTEM_ACTOR, f"Celery reported the task's {result} late")
        )


def _find_silent(tx: Tx, now: int, queue: QueueSettings, seqs: Collection[int] | None) -> list[Row]:
    messages = [message for message in watches.list_messages(tx, queue.name) if seqs is None or message.seq in seqs]
    if not messages:
        return []
    deadline = now - foreign_letters.queues(tx)[queue.name].watch_us
    batch = [message.seq for message in messages if message.published_at <= deadline][:_BATCH_SIZE]
    return list(tx.rows(sql("foreign_tasks_silent"), (int_array(tx, batch),)))


def _reopen(tx: Tx, now: int, ledger: Ledger, queue: QueueSettings, seqs: Collection[int] | None) -> int:
    tx.rows(sql("foreign_queue_lock"), (queue.name,))  # Celery's workers report results under this lock
    letters = [
        BrokerDeadLetter(
            payload=bytes(tx.rows(sql("payload"), (seq,))[0][1]),
            body_hash=body_hash,
            origin=queue.queue,
            foreign_id=_foreign_id(bytes(delivery_id)),
            unique=True,
            redelivered=False,
            reason=Category.JOB_FAILED,
            sent_as=bytes(delivery_id),
            job_id=task_id,
            task=task,
            expires_at=expires_at,
            failure=ConsumerFailure(NO_RESULT, at=now),
            key=task_id,
            tenant=tenant,
            summary=f"task {task} may be lost or still queued: Celery reported no result",
        )
        for seq, delivery_id, tenant, task, task_id, body_hash, expires_at in _find_silent(tx, now, queue, seqs)
    ]
    source = DeadLetterSource(CAPTURED, queue, (queue,))
    return insert_dead_letters(tx, now, ledger, source, letters, SYSTEM_ACTOR)["imported"]


def _foreign_id(delivery_id: bytes) -> str:
    return SILENT_PREFIX + to_text("dlv", delivery_id)
