"""Replayed Celery tasks that report no result. Each becomes a dead letter again, until a late result closes it."""

from __future__ import annotations

import threading
from collections.abc import Iterable
from functools import partial
from typing import Final

from redrive.bridge.letters.evidence import ConsumerFailure
from redrive.bridge.letters.formats import BrokerDeadLetter
from redrive.bridge.letters.source import DeadLetterSource
from redrive.bridge.letters.store import insert_dead_letters
from redrive.bridge.settings import QueueSettings
from redrive.domain.identity import to_text
from redrive.domain.outcome import Category
from redrive.ledger.base import Ledger
from redrive.ledger.statements import ledger_now, prefer_index_scans, sql
from redrive.ledger.tables.foreign_letters import CAPTURED, SILENT_PREFIX
from redrive.ledger.tx import Row, Tx
from redrive.recovery.dead_letters import close_dead_letters
from redrive.recovery.steps import SYSTEM_ACTOR

NO_RESULT: Final = "NoResult"
"""The exception class of such a dead letter."""
_BATCH_SIZE: Final = 20
"""Tasks per transaction. Each payload can have 16 MiB."""


def reopen_silent_tasks(
    ledger: Ledger, queue: QueueSettings, stop: threading.Event, drained_at: int | None = None
) -> None:
    """Store a dead letter for each replayed task whose watch period has passed, because Celery may have lost it.

    With ``drained_at``, the period must have passed by that time, because later results may still be in the broker.
    """
    estimate = ledger.estimate()
    while not stop.is_set() and ledger.read_sync(
        lambda tx: _find_silent(tx, ledger_now(tx, estimate), queue, drained_at)
    ):
        if not ledger.transact_sync(partial(_reopen, ledger=ledger, queue=queue, drained_at=drained_at), "enqueue"):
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


def _find_silent(tx: Tx, now: int, queue: QueueSettings, drained_at: int | None) -> list[Row]:
    prefer_index_scans(tx)
    return list(tx.rows(sql("foreign_tasks_silent"), (queue.name, min(now, drained_at or now), _BATCH_SIZE)))


def _reopen(tx: Tx, now: int, ledger: Ledger, queue: QueueSettings, drained_at: int | None) -> int:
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
        for seq, delivery_id, tenant, task, task_id, body_hash, expires_at in _find_silent(tx, now, queue, drained_at)
    ]
    source = DeadLetterSource(CAPTURED, queue, (queue,))
    return insert_dead_letters(tx, now, ledger, source, letters, SYSTEM_ACTOR)["imported"]


def _foreign_id(delivery_id: bytes) -> str:
    return SILENT_PREFIX + to_text("dlv", delivery_id)
