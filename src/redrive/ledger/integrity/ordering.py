"""The rules of ``redrive ledger verify`` for locks and sequences. Each key is read in one snapshot.

- *overlap*: one delivery of a key runs at a time, and only the one that has the turn is claimable.
- *order*: a sequence runs in the order accepted, and nothing overtakes the deliveries of a replay.
- *queue*: a key's queue has its unfinished deliveries and blocking dead letters, and no others.
"""

import heapq
from collections import defaultdict, deque
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from redrive.domain.delivery import Disposition, HoldReason
from redrive.domain.identity import to_text
from redrive.domain.ordering import is_sequence, sequence_receiver
from redrive.domain.units import SECOND
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables.history import ClockHistory
from redrive.ledger.tx import Tx

_CLAIM_US: Final = SECOND
"""How much a PostgreSQL claim's start time, which it reads first, can precede the outcome that it followed."""
_STILL_RUNNING: Final = 2**63 - 1


class OrderViolation(NamedTuple):
    """A violation of a lock or a sequence."""

    delivery: str
    rule: str
    message: str


class _Member(NamedTuple):
    key_id: int
    seq: int
    name: str
    place: int
    blocks_when_dead: int
    delivery_id: bytes
    queued_at: int
    disposition: int
    hold: int
    generation: int
    started_at: int | None
    is_queued: int
    is_in_other_queue: int
    has_open_dead_letter: int
    has_turn: int
    replay: int | None
    handler: str
    destination: str
    predates_merge: bool | None
    """Whether the delivery was accepted before the migration ``job_sequences``, if that moved any."""

    @property
    def former_receiver(self) -> str:
        """The destination of a job that was accepted when each destination had its own sequences, or else ""."""
        is_job = not sequence_receiver(self.handler, self.destination)
        return self.destination if self.predates_merge and is_job and is_sequence(self.key_id) else ""

    @property
    def id(self) -> str:
        return to_text("dlv", self.delivery_id)

    @property
    def rank(self) -> tuple[int, int]:
        return self.place, self.seq

    def violation(self, rule: str, message: str) -> OrderViolation:
        kind = "sequence" if is_sequence(self.key_id) else "lock"
        return OrderViolation(self.id, rule, f"{kind} {self.name!r}: {message}")


class _KeyAttempt(NamedTuple):
    started_at: int
    ended_at: int
    seq: int
    generation: int
    replay: int | None
    """The number of the replay that started the generation."""


def check_keys(tx: Tx, after: int, chunk: int, times: ClockHistory) -> tuple[int | None, list[OrderViolation]]:
    """Check the keys of about ``chunk`` deliveries after the key ``after``. Return the last key, or None at the end."""
    prefer_index_scans(tx)
    last = max((row[0] for row in tx.rows(sql("verify_order_keys"), (after, chunk))), default=None)
    if last is None:
        return None, []
    members: dict[int, dict[int, _Member]] = defaultdict(dict)
    attempts: dict[int, list[_KeyAttempt]] = defaultdict(list)
    for member in map(_Member._make, tx.rows(sql("verify_order_members"), (after, last))):
        members[member.key_id][member.seq] = member
        if member.started_at is not None:
            attempts[member.key_id].append(
                _KeyAttempt(member.started_at, _STILL_RUNNING, member.seq, member.generation, member.replay)
            )
    for key_id, *columns in tx.rows(sql("verify_order_attempts"), (after, last)):
        attempts[key_id].append(_KeyAttempt(*columns))
    # Times from before a clock repair cannot be compared with later ones.
    repaired_until = max((old_time for old_time, _ in times.repairs), default=-1)
    is_sqlite = tx.dialect == "sqlite"
    violations: list[OrderViolation] = []
    for key_id, by_seq in members.items():
        violations += _check_turn(list(by_seq.values()))
        histories: dict[str, list[_KeyAttempt]] = defaultdict(list)
        for attempt in sorted(attempts[key_id]):
            if attempt.started_at > repaired_until:
                histories[by_seq[attempt.seq].former_receiver].append(attempt)
        for recorded in histories.values():
            history = recorded if is_sqlite else sorted(_correct_starts(recorded))
            violations += _check_overlap(by_seq, history)
            if is_sequence(key_id):
                violations += _check_retries(by_seq, history)
                violations += _check_replays(by_seq, history)
                violations += _check_accepted_order(by_seq, history, has_one_writer=is_sqlite)
    return last, violations


def _correct_starts(history: Sequence[_KeyAttempt]) -> Iterator[_KeyAttempt]:
    """Move each start that a slow claim can explain to the end of the previous attempt, in the order of outcomes."""
    free_at = 0
    for attempt in sorted(history, key=lambda attempt: attempt.ended_at):
        is_explained = attempt.started_at < free_at <= attempt.started_at + _CLAIM_US
        yield attempt._replace(started_at=free_at) if is_explained else attempt
        free_at = attempt.ended_at


def _check_turn(members: Sequence[_Member]) -> Iterator[OrderViolation]:
    """Check that only the key's holder can run, and that the queue is complete."""
    # Sequences that a migration merged may each have had a running job, and only one of those has the turn.
    holders = {member.former_receiver for member in members if member.has_turn}
    for member in members:
        is_unfinished = member.disposition <= Disposition.LEASED
        has_turn = member.has_turn or (member.disposition == Disposition.LEASED and holders - {member.former_receiver})
        if is_unfinished and member.hold == HoldReason.NONE and not (has_turn and member.is_queued):
            yield member.violation("overlap", "the delivery is running or claimable, but does not have the turn")
        belongs = is_unfinished or bool(member.blocks_when_dead and member.has_open_dead_letter)
        awaits_sequence = member.is_in_other_queue and not is_sequence(member.key_id)
        if belongs and not (member.is_queued or awaits_sequence):
            yield member.violation("queue", "the delivery is missing from the queue")
        elif member.is_queued and not (belongs or (member.has_open_dead_letter and is_sequence(member.key_id))):
            yield member.violation("queue", "the delivery has finished, but is still in the queue")


def _check_overlap(members: Mapping[int, _Member], history: Sequence[_KeyAttempt]) -> Iterator[OrderViolation]:
    """Check that each attempt started after the previous one was recorded."""
    previous: _KeyAttempt | None = None
    for attempt in history:
        if previous is not None and previous.seq != attempt.seq and attempt.started_at < previous.ended_at:
            yield members[attempt.seq].violation("overlap", f"it ran at the same time as {members[previous.seq].id}")
        if previous is None or attempt.ended_at > previous.ended_at:
            previous = attempt


def _check_retries(members: Mapping[int, _Member], history: Sequence[_KeyAttempt]) -> Iterator[OrderViolation]:
    """Check that no delivery ran between two attempts of an earlier one, unless the second was a replay."""
    last_starts = {(attempt.seq, attempt.generation): attempt.started_at for attempt in history}
    retrying: dict[tuple[int, int], int] = {}
    for attempt in history:
        retrying = {run: since for run, since in retrying.items() if last_starts[run] > attempt.started_at}
        member = members[attempt.seq]
        for (seq, _), since in retrying.items():
            if since < attempt.started_at and members[seq].rank < member.rank:
                yield member.violation("order", f"it ran while the earlier {members[seq].id} awaited a retry")
        retrying.setdefault((attempt.seq, attempt.generation), attempt.started_at)


def _check_replays(members: Mapping[int, _Member], history: Sequence[_KeyAttempt]) -> Iterator[OrderViolation]:
    """Check that no delivery started in the middle of a replay, ahead of an earlier one that the replay then ran.

    A replay counts from its first attempt in the sequence, because the ledger does not record when its start committed.
    """
    replays: dict[int, list[_KeyAttempt]] = defaultdict(list)
    for attempt in history:
        if attempt.replay is not None:
            replays[attempt.replay].append(attempt)
    upcoming = deque(replays.values())
    awaited: list[tuple[tuple[int, int], _KeyAttempt]] = []  # a heap, with the earliest position first
    for attempt in history:
        while upcoming and upcoming[0][0].started_at < attempt.started_at:
            for replayed in upcoming.popleft():
                heapq.heappush(awaited, (members[replayed.seq].rank, replayed))
        while awaited and awaited[0][1].started_at <= attempt.started_at:
            heapq.heappop(awaited)
        if awaited and (earlier := members[awaited[0][1].seq]).rank < members[attempt.seq].rank:
            yield members[attempt.seq].violation("order", f"it ran while the earlier {earlier.id} awaited its replay")


def _check_accepted_order(
    members: Mapping[int, _Member], history: Sequence[_KeyAttempt], *, has_one_writer: bool
) -> Iterator[OrderViolation]:
    """Check that deliveries started in the order accepted.

    PostgreSQL does not record the order of commits, so there only deliveries of the same call are compared.
    """
    first_starts = {attempt.seq: attempt.started_at for attempt in reversed(history) if attempt.generation == 0}
    latest_by_call: dict[int, _Member] = {}
    previous_place = None
    for member in sorted(members.values(), key=lambda member: member.rank):
        # A correction inherits the position of a dead letter, which retention may have deleted.
        is_correction = member.place == previous_place or (has_one_writer and member.place < member.seq)
        previous_place = member.place
        if is_correction or member.seq not in first_starts:
            continue
        call = 0 if has_one_writer else member.queued_at
        latest = latest_by_call.get(call)
        if latest is not None and first_starts[member.seq] < first_starts[latest.seq]:
            yield member.violation("order", f"it started before the earlier {latest.id}")
        else:
            latest_by_call[call] = member
