"""Requeue, acknowledge or discard open dead letters, in the caller's transaction."""

from collections.abc import Mapping, Sequence
from functools import partial

from redrive import tracing
from redrive.domain.delivery import DeadLetterState
from redrive.domain.identity import replay_id
from redrive.domain.recovery import replay_budget
from redrive.ledger.lifecycle.reservations import reserve
from redrive.ledger.statements import sql
from redrive.ledger.tables.policies import load_policy
from redrive.ledger.tables.replay_plans import DeadLetterStatus, lock_dead_letters
from redrive.ledger.tx import Params, Tx, int_array


def requeue(
    tx: Tx, now: int, dead_letters: Sequence[DeadLetterStatus], max_attempts: int, replay_number: int | None
) -> None:
    """Give locked, open dead letters a new generation and retry budget. A customer's resend has no replay number."""
    if replay_number is None:  # a replay has reserved its items already
        reserve(tx, now, [dead_letter.letter for dead_letter in dead_letters])
    generations = []
    replays: list[tuple[bytes, int, str]] = []
    seqs_by_budget: dict[tuple[int, int, int], list[int]] = {}
    policies = {version: load_policy(tx, version) for version in {row.policy_version for row in dead_letters}}
    for dead_letter in dead_letters:
        seq, delivery_id, version = dead_letter.seq, bytes(dead_letter.delivery_id), dead_letter.policy_version
        attempts, deadline = replay_budget(policies[version], now, max_attempts)
        generation = dead_letter.generation
        next_generation = generation + 1
        replay = replay_id(delivery_id, next_generation)
        replays.append((delivery_id, next_generation, dead_letter.handler))
        generations.append((seq, next_generation, replay, generation, attempts, deadline, version, now, replay_number))
        seqs_by_budget.setdefault((attempts, deadline, int(bool(dead_letter.ambiguous))), []).append(seq)
    if dead_letters:
        numbers = int_array(tx, (dead_letter.letter for dead_letter in dead_letters))
        tx.run(sql("replay_letters"), (numbers, DeadLetterState.REDRIVEN.value))
        tx.many(sql("replay_generation"), sorted(generations))
        if tracing.active is not None:
            tx.after_commit.append(partial(tracing.active.replayed, replays))
    for (attempts, deadline, in_doubt), seqs in seqs_by_budget.items():
        tx.run(sql("replay_reopen"), (int_array(tx, seqs), attempts, deadline, now, in_doubt))


def acknowledge(tx: Tx, now: int, numbers: Sequence[int]) -> int:
    """Mark open dead letters as known, and return how many were not marked before."""
    return tx.run(sql("letters_acknowledge"), (int_array(tx, numbers), now))


def discard(tx: Tx, entries: Mapping[int, Params]) -> int:
    """Close the dead letters that are still open, and return the count.

    ``entries`` maps each dead letter's number to its history entry: (kind, time, category, actor, reason).
    """
    statuses = lock_dead_letters(tx, entries) if entries else []
    still_open = [status.letter for status in statuses if status.letter_state == DeadLetterState.OPEN]
    tx.many(sql("letters_close"), [(number,) for number in still_open])
    tx.many(sql("letters_note"), [(number, *entries[number]) for number in still_open])
    return len(still_open)
