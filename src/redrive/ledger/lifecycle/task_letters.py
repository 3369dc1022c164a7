"""Keep one open dead letter per Celery task or BullMQ job. Callers first call :func:`lock_queues`."""

import hashlib
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from typing import Final, NamedTuple

from redrive.domain.delivery import Disposition
from redrive.ledger.lifecycle.cancel import cancel, lock_deliveries
from redrive.ledger.lifecycle.dead_letters import discard
from redrive.ledger.statements import sql
from redrive.ledger.tables import foreign_tasks
from redrive.ledger.tables.foreign_letters import TASK_SUCCEEDED
from redrive.ledger.tables.foreign_tasks import AUTOMATIC, TaskLetter
from redrive.ledger.tx import Tx, int_array

MAX_FURTHER_FAILURES: Final = 20
"""Number of further failures that a dead letter's timeline lists."""
_SUCCEEDED: Final = "another run of the task succeeded"


class FurtherFailure(NamedTuple):
    """A failure of a task that already has the delivery ``seq``."""

    seq: int
    report_id: str
    text: str


def lock_queues(tx: Tx, names: Iterable[str]) -> None:
    """Serialize the imports, results and replays of these queues. Call this before locking their deliveries."""
    for name in sorted(set(names)):
        tx.rows(sql("foreign_queue_lock"), (name,))


def record_further_failures(tx: Tx, now: int, failures: Sequence[FurtherFailure]) -> None:
    """Add each report to its delivery's timeline once, up to :data:`MAX_FURTHER_FAILURES` per delivery."""
    if not failures:
        return
    seqs = {delivery.seq for delivery in lock_deliveries(tx, (failure.seq for failure in failures))}
    recorded = set(map(tuple, tx.rows(sql("task_further_failures"), (int_array(tx, seqs),))))
    counts, entries = Counter(seq for seq, _ in recorded), []
    for seq, report_id, text in failures:
        digest = hashlib.sha256(report_id.encode()).hexdigest()[:16]
        if (seq, digest) not in recorded and counts[seq] < MAX_FURTHER_FAILURES:
            recorded.add((seq, digest))
            counts[seq] += 1
            entries.append((seq, now, "task_failed", digest, text))
    tx.many(sql("task_note"), entries)


def record_replay_successes(tx: Tx, now: int, seqs: Collection[int]) -> None:
    """Record once that the replays of these deliveries have succeeded."""
    if letters := [letter for letter in foreign_tasks.load_letters(tx, seqs) if not letter.succeeded_at]:
        tx.many(sql("task_note"), [(letter.seq, now, TASK_SUCCEEDED, None, None) for letter in letters])


def close_succeeded(tx: Tx, now: int, seqs: Collection[int]) -> None:
    """Close the open dead letters of tasks that have succeeded, and cancel their unpublished replays."""
    if not seqs:
        return
    deliveries = lock_deliveries(tx, seqs)
    letters = foreign_tasks.load_letters(tx, seqs)  # after the lock, because a halt can reopen them
    # A replay's success can arrive before the outcome of publishing it.
    own_runs = {(letter.seq, Disposition.LEASED.value) for letter in letters if letter.succeeded_at}
    cancel(tx, now, [row for row in deliveries if (row.seq, row.disposition) not in own_runs], AUTOMATIC, _SUCCEEDED)
    _close(tx, now, letters, "confirmed", _SUCCEEDED)


def close_superseded(tx: Tx, now: int, letters: Iterable[TaskLetter]) -> None:
    """Close open dead letters in favour of another delivery of the same task."""
    _close(tx, now, letters, "discarded", "another dead letter of the same task replaces it")


def close_duplicates(tx: Tx, now: int, seqs: Sequence[int]) -> set[int]:
    """Choose at most one of each task's open dead letters in ``seqs`` to run, and close the task's others.

    Return the seqs that must not run. Only earlier releases stored several open dead letters for one task.
    """
    selected, duplicates, superseded = set(seqs), set[int](), list[TaskLetter]()
    for task in {task.key: task for task in foreign_tasks.shared_histories(tx, seqs).values()}.values():
        others = task.open_letters
        if eligible := [
            letter for letter in others if letter.seq in selected and not task.is_replayed_elsewhere(letter)
        ]:
            others.remove(eligible[-1])
            superseded += others
        duplicates.update(letter.seq for letter in others)
    close_superseded(tx, now, superseded)
    return duplicates & selected


def _close(tx: Tx, now: int, letters: Iterable[TaskLetter], kind: str, reason: str) -> None:
    if numbers := [letter.open_number for letter in letters if letter.open_number is not None]:
        discard(tx, dict.fromkeys(numbers, (kind, now, None, AUTOMATIC, reason)))
