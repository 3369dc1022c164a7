"""The history of each Celery task or BullMQ job: its dead letters and its latest results. Unknown times are 0."""

import contextlib
import json
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from redrive.domain.delivery import Disposition
from redrive.domain.message import decode
from redrive.domain.task_identity import fingerprint, similarity_key, task_key
from redrive.ledger.statements import sql
from redrive.ledger.tables.foreign_letters import SILENT_PREFIX, UNKNOWN_ORIGIN, read_payloads
from redrive.ledger.tx import Tx, int_array

AUTOMATIC: Final = "redrive"
"""The actor that closes duplicates, and the dead letters of tasks that have succeeded."""
CHORD_NOTE: Final = "; it belongs to a chord, whose callback does not run after a replay"
"""Marks a chord member's import entry. Stored entries are searched for this text, so it must not change."""


class TaskCandidate(NamedTuple):
    """An imported message that has a given task ID, but may be different work."""

    seq: int
    task_id: str
    name: str | None
    body_hash: str
    key: str | None
    """None in a copy, or if an earlier release stored the message."""
    queue: str
    origin: str
    tenant: str
    delivery_id: bytes | None
    size: int | None
    """Length of the payload, if the key must be derived from it."""


class TaskLetter(NamedTuple):
    """One of a task's deliveries."""

    seq: int
    foreign_id: str
    body_hash: str
    parent: int | None
    replays: int
    is_tracked: bool
    """Whether the task's results include this failure."""
    disposition: int | None
    """None once ledger retention has deleted the delivery."""
    open_number: int | None
    """The number of its dead letter, if that is open."""
    failed_at: int
    published_at: int
    succeeded_at: int
    dismissed_at: int
    """When an operator closed it."""
    is_watched: bool
    """Whether it is in a replay that has not seen it fail."""

    @property
    def is_stand_in(self) -> bool:
        """Whether it stands in for the missing result of its parent's replay."""
        return self.foreign_id.startswith(SILENT_PREFIX)

    @property
    def is_in_flight(self) -> bool:
        """Whether it is being replayed, and has no result yet."""
        is_sent = self.disposition in (Disposition.LEASED, Disposition.DELIVERED)
        return self.disposition == Disposition.WAITING or (is_sent and bool(self.is_watched) and not self.succeeded_at)


@dataclass(slots=True)
class ForeignTask:
    """A task's row in ``foreign_task``, and its deliveries, oldest first."""

    key: str
    failed_at: int = 0
    owed_since: int = 0
    succeeded_at: int = 0
    started_at: int = 0
    returns_by: int = 0
    letters: list[TaskLetter] = field(default_factory=list)

    @property
    def open_letters(self) -> list[TaskLetter]:
        """The deliveries whose dead letters are open."""
        return [letter for letter in self.letters if letter.open_number is not None]

    def has_succeeded_since(self, at: int) -> bool:
        """Return whether the task succeeded at or after ``at``. Earlier releases recorded that only in the timeline."""
        return (self.succeeded_at or max((letter.succeeded_at for letter in self.letters), default=0)) >= max(at, 1)

    def is_settled(self, letter: TaskLetter) -> bool:
        """Return whether a success has made it unnecessary to replay a letter."""
        if letter.is_stand_in and any(other.seq == letter.parent and other.succeeded_at for other in self.letters):
            return True
        is_included = letter.is_tracked and self.owed_since
        return self.has_succeeded_since(self.owed_since if is_included else max(self.owed_since, letter.failed_at))

    def is_replayed_elsewhere(self, letter: TaskLetter) -> bool:
        """Return whether the task is being replayed, or has run since its last failure, through another letter."""
        failed_at = max(letter.failed_at, self.failed_at)
        return self.is_settled(letter) or any(
            other.is_in_flight or (other.replays >= letter.replays and other.published_at > failed_at)
            for other in self.letters
            if other.seq != letter.seq
        )


def key_of(queue: str, origin: str, tenant: str, payload: bytes) -> str | None:
    """Return the task key of a stored message, or None if it is not a task or cannot be told from others."""
    if origin != UNKNOWN_ORIGIN:
        with contextlib.suppress(ValueError, TypeError, KeyError):  # a damaged payload must not block other letters
            return task_key(queue, origin, tenant, fingerprint(decode(payload)))
    return None


def find_candidates(tx: Tx, task_ids: Iterable[str]) -> list[TaskCandidate]:
    """Return the imported messages that have any of these task or job IDs."""
    distinct_ids = sorted(set(task_ids))
    rows = tx.rows(sql("task_candidates"), (json.dumps(distinct_ids),)) if distinct_ids else []
    return [TaskCandidate._make(row) for row in rows]


def resolve_keys(tx: Tx, candidates: Sequence[TaskCandidate], tenants: Collection[str]) -> dict[int, str]:
    """Return task keys by seq. Missing keys are derived from the payload, but only for ``tenants``."""
    keys = {candidate.seq: candidate.key for candidate in candidates}
    unkeyed = {candidate.seq: candidate for candidate in candidates if candidate.size and candidate.tenant in tenants}
    for seq, payload in read_payloads(tx, {seq: candidate.size or 0 for seq, candidate in unkeyed.items()}):
        keys[seq] = key_of(unkeyed[seq].queue, unkeyed[seq].origin, unkeyed[seq].tenant, payload)
    return {seq: key for seq, key in keys.items() if key}


def load_histories(tx: Tx, keys: Iterable[str], keys_by_seq: dict[int, str]) -> dict[str, ForeignTask]:
    """Return the history of each key, given the result of :func:`resolve_keys`."""
    histories = {key: ForeignTask(key) for key in keys}
    if histories:
        for key, *times in tx.rows(sql("task_results"), (json.dumps(list(histories)),)):
            histories[key] = ForeignTask(key, *times)
    for letter in load_letters(tx, [seq for seq, key in keys_by_seq.items() if key in histories]):
        histories[keys_by_seq[letter.seq]].letters.append(letter)
    return histories


def load_letters(tx: Tx, seqs: Collection[int]) -> list[TaskLetter]:
    """Return the state of imported messages, oldest first."""
    rows = tx.rows(sql("task_letters"), (int_array(tx, seqs), AUTOMATIC)) if seqs else []
    return [TaskLetter._make(row) for row in rows]


def shared_histories(tx: Tx, seqs: Collection[int]) -> dict[int, ForeignTask]:
    """Return, by seq, the history of each delivery whose task ID also belongs to another delivery."""
    candidates, selected = _sharing_task_ids(tx, seqs), set(seqs)
    keys = resolve_keys(tx, candidates, {candidate.tenant for candidate in candidates if candidate.seq in selected})
    return _histories_by_seq(tx, selected, keys)


def similar_histories(tx: Tx, seqs: Collection[int]) -> dict[int, ForeignTask]:
    """Return histories like :func:`shared_histories`, but of the deliveries that are only probably one task."""
    keys = {
        row.seq: similarity_key(row.queue, row.tenant, row.name, row.task_id, row.body_hash)
        for row in _sharing_task_ids(tx, seqs)
    }
    return _histories_by_seq(tx, set(seqs), keys)


def _sharing_task_ids(tx: Tx, seqs: Collection[int]) -> list[TaskCandidate]:
    task_ids = [task_id for (task_id,) in tx.rows(sql("task_ids"), (int_array(tx, seqs),))] if seqs else []
    candidates = find_candidates(tx, task_ids)
    id_counts = Counter(candidate.task_id for candidate in candidates)
    return [candidate for candidate in candidates if id_counts[candidate.task_id] > 1]


def _histories_by_seq(tx: Tx, seqs: set[int], keys: dict[int, str]) -> dict[int, ForeignTask]:
    histories = load_histories(tx, (keys[seq] for seq in seqs & keys.keys()), keys)
    return {seq: histories[keys[seq]] for seq in seqs & keys.keys()}


def awaiting_redelivery(tx: Tx, now: int, seqs: Collection[int]) -> set[int]:
    """Return those of the deliveries whose task's latest failure left its message in the broker."""
    rows = tx.rows(sql("task_awaiting_redelivery"), (int_array(tx, seqs), now)) if seqs else []
    return {seq for (seq,) in rows}


def save_results(tx: Tx, now: int, histories: Iterable[ForeignTask]) -> None:
    """Store the tasks' latest results. The caller must have locked their queues since it loaded them."""
    if rows := [
        (task.key, task.failed_at, task.owed_since, task.succeeded_at, task.started_at, task.returns_by, now)
        for task in histories
    ]:
        tx.many(sql("task_results_save"), rows)


def chord_members(tx: Tx, seqs: Collection[int]) -> set[int]:
    """Return those of the deliveries that are members of a Celery chord."""
    rows = tx.rows(sql("task_chord_members"), (int_array(tx, seqs),)) if seqs else []
    return {seq for (seq,) in rows}
