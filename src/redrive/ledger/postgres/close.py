"""Recording outcomes on PostgreSQL: most in bulk, the others through :mod:`redrive.ledger.lifecycle.close`."""

from __future__ import annotations

import json
from collections.abc import Sequence
from operator import attrgetter
from typing import Final

from redrive.domain.delivery import AFTER_SUCCESS, AttemptCompletion, CompletionStatus, LeaseKey, lease_key
from redrive.domain.outcome import SUCCESS, Flag, OutcomeKind
from redrive.ledger.lifecycle.close import StateRow, close_one, lock_blocked_gates, store_results
from redrive.ledger.lifecycle.failure_batches import Failure, FailureBatchKey
from redrive.ledger.postgres.statements import array
from redrive.ledger.postgres.tx import PostgresTx
from redrive.ledger.statements import sql, steady

_DUPLICATE: Final = Flag.RECEIVER_DUPLICATE.value
_SUCCESS_COLUMNS: Final = attrgetter("seq", "fence", "generation", "attempt", "started_at", "deferrals", "duration_us")
Group = tuple[OutcomeKind, str, int | None, int]


def successes(closings: Sequence[AttemptCompletion]) -> dict[Group, list[AttemptCompletion]]:
    """Group the successful attempts that can be recorded in bulk, sorting each group by delivery sequence number.

    If a delivery appears more than once in ``closings``, only its first entry is considered.
    """
    groups: dict[Group, list[AttemptCompletion]] = {}
    first = {c.seq: c for c in reversed(closings)}
    outcome, members = None, []
    for c in map(first.__getitem__, sorted(first)):
        if c.outcome is not outcome:  # most attempts share one object
            outcome = c.outcome
            is_plain = outcome.kind in SUCCESS and outcome.excerpt is None and not outcome.flags._value_ & _DUPLICATE
            group = (outcome.kind, outcome.category, outcome.status, outcome.flags._value_)
            members = groups.setdefault(group, []) if is_plain else []
        members.append(c)
    return groups


def close_group(tx: PostgresTx, worker: int, group: Group, closings: Sequence[AttemptCompletion]) -> set[LeaseKey]:
    """Record one group of successes whose leases are still valid. Return the keys of the leases recorded."""
    kind, category, status, flags = group
    columns = list(zip(*map(_SUCCESS_COLUMNS, closings), strict=True))
    ((done,),) = tx.rows(
        sql("close_successes"),
        (worker, *map(array, columns), str(kind), str(category), status, flags, int(AFTER_SUCCESS[kind])),
    )
    if len(done) == len(closings):
        store_results(tx, closings)
        return set(zip(columns[0], columns[1], columns[4], strict=True))
    closed = set(done)
    store_results(tx, (c for c in closings if c.seq in closed))
    return {lease_key(c) for c in closings if c.seq in closed}


def close_failures(
    tx: PostgresTx, worker: int, verdict: FailureBatchKey, failures: Sequence[Failure]
) -> tuple[list[AttemptCompletion], int]:
    """Record one batch of failures. Return those that passed the statement's checks, and the ledger's time."""
    numbers = [(c.seq, c.fence, c.started_at, c.deferrals, c.duration_us, delay) for c, delay in failures]
    excerpts = json.dumps([c.outcome.error or c.outcome.excerpt for c, _ in failures])
    messages = json.dumps([c.outcome.message for c, _ in failures])
    params = (worker, *map(array, zip(*numbers, strict=True)), excerpts, messages, *verdict)
    ((seqs, now),) = tx.rows(sql("close_failures"), params)
    done = set(seqs)
    return [c for c, _ in failures if c.seq in done], now


def close_rest(tx: PostgresTx, now: int, worker: int, closings: Sequence[AttemptCompletion]) -> list[CompletionStatus]:
    """Lock the deliveries together, then record their outcomes one by one. Return results in input order."""
    steady(tx)
    seqs = {c.seq for c in closings}
    states = {row[0]: StateRow._make(row[1:]) for row in tx.rows(sql("states_find"), (array(sorted(seqs)),))}
    missing = seqs - states.keys()
    locked = {seq for (seq,) in tx.rows(sql("states_there"), (array(sorted(missing)),))} if missing else set()
    lock_blocked_gates(tx, closings, states)
    results = []
    for c in closings:
        if c.seq in locked:  # by another transaction
            results.append(CompletionStatus.LATER)
            continue
        # The prefetched row is stale after the delivery's first outcome, so use it only once.
        results.append(close_one(tx, now, worker, c, states.pop(c.seq, None)))
    return results
