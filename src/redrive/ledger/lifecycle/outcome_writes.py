"""Writes that commit with an attempt's outcome, such as the next step of a Celery workflow.

A write is a list of JSON values: the name of a function in ``_WRITERS``, and its arguments after ``tx`` and ``now``.
"""

import logging
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from redrive.domain.delivery import AcceptResult, AttemptCompletion, NewDelivery
from redrive.domain.identity import derive_id
from redrive.domain.outcome import Category, Outcome, OutcomeKind, Write
from redrive.errors import RedriveError
from redrive.ledger.lifecycle import chords
from redrive.ledger.lifecycle.celery_cancellations import revoke_task
from redrive.ledger.tables import celery_states
from redrive.ledger.tx import Tx
lazy from redrive.ledger.tables.stored_request import load_request

WRITES_REJECTED: Final = Outcome(OutcomeKind.PERMANENT, Category.HANDLER_ERROR, error="WritesRejected")
"""Replaces an outcome whose writes the ledger has rejected. The job has run, so it is not retried."""
_log = logging.getLogger("redrive.ledger")


def as_repeated(job: NewDelivery) -> NewDelivery:
    """Give a job its own ID, because an earlier job has the same Celery ID. No two messages have one payload hash."""
    return job._replace(delivery_id=derive_id("celery", job.delivery_id, job.payload_hash))


def _send_task(tx: Tx, now: int, task_id: str, request: str) -> int:
    """Enqueue the job in a stored request, regardless of queue depth limits, and wake the workers after the commit."""
    assert tx.ledger is not None
    (job,) = load_request(request).items
    (result,) = tx.ledger.accept_own(tx, now, [job])
    if result.decided is AcceptResult.CONFLICT:
        (result,) = tx.ledger.accept_own(tx, now, [as_repeated(job)])
        celery_states.add_job(tx, now, task_id, job.tenant, result.seq)
    if tx.ledger.announce not in tx.after_commit:
        tx.after_commit.append(tx.ledger.announce)
    return result.seq


_WRITERS: Final[dict[str, Callable[..., object]]] = {
    "send_task": _send_task,
    "add_job": celery_states.add_job,
    "put_state": celery_states.put_state,
    "delete_states": celery_states.delete_states,
    "forget_task": celery_states.forget_task,
    "revoke_task": revoke_task,
    "open_chord": chords.open_chord,
    "resize_chord": chords.resize_chord,
    "return_part": partial(chords.return_part, _send_task),
    "end_join": partial(chords.end_join, _send_task),
}


def apply_writes(tx: Tx, now: int, writes: Iterable[Write]) -> None:
    """Apply writes in order."""
    for name, *arguments in writes:
        _WRITERS[name](tx, now, *arguments)


def try_writes(tx: Tx, now: int, completion: AttemptCompletion) -> bool:
    """Apply all of an outcome's writes, or none and return False. A transient error propagates."""
    if not completion.outcome.writes:
        return True
    try:
        with tx.savepoint():
            apply_writes(tx, now, completion.outcome.writes)
    except Exception as exc:
        if not (isinstance(exc, RedriveError | ValueError | TypeError | LookupError) or tx.refused(exc)):
            raise
        _log.error("the ledger rejected the writes of delivery %d: %s", completion.seq, exc)
        return False
    return True
