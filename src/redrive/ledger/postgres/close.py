"""Recording outcomes on PostgreSQL: most in bulk, the others through :mod:`redrive.ledger.lifecycle.close`."""

import enum
import json
from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import Final

from redrive.domain.delivery import AFTER_SUCCESS, AttemptCompletion, CompletionStatus, LeaseKey, lease_key
from redrive.domain.outcome import SUCCESS, Flag, OutcomeKind
from redrive.domain.stack import stack_id
from redrive.ledger.lifecycle import turns
from redrive.ledger.lifecycle.chords import lock_chords
from redrive.ledger.lifecycle.close import StateRow, close_one, lock_blocked_scopes
from redrive.ledger.lifecycle.failure_batches import Failure, FailureBatchKey
from redrive.ledger.postgres.statements import array_literal
from redrive.ledger.postgres.tx import PostgresTx
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables.stacks import store_stacks

_DUPLICATE: Final = Flag.RECEIVER_DUPLICATE.value
_SUCCESS_COLUMNS: Final = attrgetter("seq", "fence", "generation", "attempt", "started_at", "deferrals", "duration_us")
_RESULT: Final = attrgetter("outcome.result")
_MAX_RESULTS_LENGTH: Final = 16 << 20
"""Characters of return values per statement, well below PostgreSQL's limit of 1 GB per message."""
Group = tuple[OutcomeKind, str, int | None, int]


class Handover(enum.IntFlag):
    """The result of passing on the locks and sequences of recorded outcomes."""

    TO_THIS_WORKER = 1
    """Deliveries were unblocked, and the worker has just finished as many of the same handlers."""
    TO_ANY_WORKER = 2
    """Deliveries were unblocked that may need another worker."""
    UNFINISHED = 4
    """Keys still need a review, because of their number or another transaction's locks."""


HandoverRow = tuple[int, list[int]]
"""A statement's :class:`Handover` flags, and the seqs of the deliveries that it unblocked."""
OnHandover = Callable[[HandoverRow], None]
"""Callback that receives a statement's handover, possibly before the commit."""


def group_successes(closings: Sequence[AttemptCompletion]) -> dict[Group, list[AttemptCompletion]]:
    """Group the successful attempts that can be recorded in bulk, sorting each group by delivery sequence number.

    If a delivery appears more than once in ``closings``, only its first entry is considered.
    """
    groups: dict[Group, list[AttemptCompletion]] = {}
    first_by_seq = {completion.seq: completion for completion in reversed(closings)}
    outcome, members = None, []
    for completion in map(first_by_seq.__getitem__, sorted(first_by_seq)):
        if completion.outcome is not outcome:  # most attempts share one object
            outcome = completion.outcome
            is_plain = outcome.kind in SUCCESS and outcome.excerpt is None and not outcome.flags._value_ & _DUPLICATE
            group = (outcome.kind, outcome.category, outcome.status, outcome.flags._value_)
            members = groups.setdefault(group, []) if is_plain and not outcome.writes else []
        members.append(completion)
    return groups


def split_by_result_size(closings: Sequence[AttemptCompletion]) -> list[Sequence[AttemptCompletion]]:
    """Split a group into parts whose return values fit into one statement."""
    length = sum(len(result.json or "") for result in filter(None, map(_RESULT, closings)))
    if length <= _MAX_RESULTS_LENGTH or len(closings) == 1:
        return [closings]
    middle = len(closings) // 2
    return split_by_result_size(closings[:middle]) + split_by_result_size(closings[middle:])


def close_group(
    tx: PostgresTx,
    worker: int,
    group: Group,
    closings: Sequence[AttemptCompletion],
    on_handover: OnHandover = lambda handover: None,
    *,
    precedes_claim: bool = False,
) -> set[LeaseKey]:
    """Record one group of successes whose leases are still valid. Return the keys of the leases recorded.

    With ``precedes_claim``, a claim of this worker that arrives during the transaction waits for its end.
    """
    kind, category, status, flags = group
    columns = list(zip(*map(_SUCCESS_COLUMNS, closings), strict=True))
    outcome = (str(kind), str(category), status, flags, int(AFTER_SUCCESS[kind]))
    params = (worker, *map(array_literal, columns), *outcome, turns.BATCH_SIZE, turns.OFFER_US)
    ((recorded_seqs, handover),) = tx.rows(sql("close_successes"), (*params, _encode_results(closings), precedes_claim))
    on_handover(handover)
    if len(recorded_seqs) == len(closings):
        return set(zip(columns[0], columns[1], columns[4], strict=True))
    recorded_set = set(recorded_seqs)
    return {lease_key(c) for c in closings if c.seq in recorded_set}


def _encode_results(closings: Sequence[AttemptCompletion]) -> str | None:
    """Encode the attempts' return values for ``store_results``, or return None if there are none."""
    if not any(map(_RESULT, closings)):
        return None
    rows = [(c.seq, result.json, result.omitted) for c in closings if (result := c.outcome.result)]
    return json.dumps(rows, ensure_ascii=False)


def close_failures(
    tx: PostgresTx,
    worker: int,
    verdict: FailureBatchKey,
    failures: Sequence[Failure],
    on_handover: OnHandover = lambda handover: None,
) -> tuple[list[AttemptCompletion], int]:
    """Record one batch of failures. Return those that passed the statement's checks, and the ledger's time."""
    numbers = [
        (completion.seq, completion.fence, completion.started_at, completion.deferrals, completion.duration_us, delay)
        for completion, delay in failures
    ]
    excerpts = json.dumps([completion.outcome.error or completion.outcome.excerpt for completion, _ in failures])
    messages = json.dumps([completion.outcome.message for completion, _ in failures])
    params = (
        worker,
        *map(array_literal, zip(*numbers, strict=True)),
        excerpts,
        messages,
        *verdict,
        stack_id(verdict.stack),
    )
    ((seqs, now, handover),) = tx.rows(sql("close_failures"), (*params, turns.BATCH_SIZE, turns.OFFER_US))
    on_handover(handover)
    recorded_seqs = set(seqs)
    return [completion for completion, _ in failures if completion.seq in recorded_seqs], now


def close_rest(tx: PostgresTx, now: int, worker: int, closings: Sequence[AttemptCompletion]) -> list[CompletionStatus]:
    """Lock the deliveries together, then record their outcomes one by one. Return results in input order."""
    prefer_index_scans(tx)
    seqs = {completion.seq for completion in closings}
    states = {row[0]: StateRow._make(row[1:]) for row in tx.rows(sql("states_find"), (array_literal(sorted(seqs)),))}
    missing_seqs = seqs - states.keys()
    locked_seqs = (
        {seq for (seq,) in tx.rows(sql("states_there"), (array_literal(sorted(missing_seqs)),))}
        if missing_seqs
        else set()
    )
    store_stacks(tx, now, closings)
    lock_blocked_scopes(tx, closings, states)
    lock_chords(tx, now, (write for completion in closings for write in completion.outcome.writes or ()))
    results = []
    for completion in closings:
        if completion.seq in locked_seqs:  # by another transaction
            results.append(CompletionStatus.LATER)
            continue
        # The prefetched row is stale after the delivery's first outcome, so use it only once.
        results.append(close_one(tx, now, worker, completion, states.pop(completion.seq, None)))
    return results
