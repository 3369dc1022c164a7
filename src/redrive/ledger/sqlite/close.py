"""Recording outcomes on SQLite: most in bulk, the others through :mod:`redrive.ledger.lifecycle.close`."""

import json
from collections import defaultdict
from collections.abc import Sequence
from functools import partial
from itertools import chain
from typing import Final

from redrive.domain.delivery import AFTER_SUCCESS, AttemptCompletion, CompletionStatus
from redrive.domain.metrics import WorkerCounter
from redrive.domain.outcome import SUCCESS, Flag
from redrive.domain.stack import stack_id
from redrive.ledger.lifecycle.close import close_one, store_results
from redrive.ledger.lifecycle.failure_batches import Failure, FailureBatchKey, group_failures, report_dead_letters
from redrive.ledger.sqlite.statements import sql
from redrive.ledger.sqlite.tx import RawTx
from redrive.ledger.tables.stacks import store_stack

_DURATION_BITS: Final = 40
_DURATION_MAX: Final = (1 << _DURATION_BITS) - 1
_Claims = defaultdict[int, dict[int, int]]
"""Packed fencing tokens and durations, by start time and ``seq``."""


def close(tx: RawTx, now: int, worker: int, closings: Sequence[AttemptCompletion]) -> list[CompletionStatus]:
    """Record attempt outcomes, and return their results in input order."""
    closed_ids: set[int] = set()
    successes = [
        c for c in closings if c.outcome.kind in SUCCESS and c.outcome.excerpt is None and not c.outcome.writes
    ]
    if successes and _close_successes(tx, now, successes):
        store_results(tx, successes)
        if len(successes) == len(closings):
            return [CompletionStatus.APPLIED] * len(closings)
        closed_ids.update(map(id, successes))
    for verdict, failures in group_failures(closings).items():
        if _close_failures(tx, now, verdict, failures):
            closed_ids.update(id(c) for c, _ in failures)
    return [CompletionStatus.APPLIED if id(c) in closed_ids else close_one(tx, now, worker, c) for c in closings]


def _close_failures(tx: RawTx, now: int, batch_key: FailureBatchKey, failures: Sequence[Failure]) -> bool:
    """Record failed attempts that share the values in ``batch_key``, and schedule their retries.

    If the key has a ``cause``, the deliveries become dead letters instead. Write nothing and return False if any
    attempt fails the statement's checks.
    """
    *attempt_columns, ambiguous, cause, policy_version, stack = batch_key
    rows = {
        closing.seq: (
            closing.fence,
            closing.duration_us,
            None if cause else now + delay,
            closing.outcome.error or closing.outcome.excerpt,
            closing.outcome.message,
            closing.started_at,
        )
        for closing, delay in failures
    }
    with tx.savepoint() as savepoint:
        if tx.run(sql("failure_attempts"), (json.dumps(rows), now, *attempt_columns, stack_id(stack))) != len(rows):
            savepoint.undo()
            return False
    store_stack(tx, now, max(rows), stack)
    seqs = json.dumps(list(rows))
    tx.run(sql("failure_states"), (seqs, cause is None, batch_key.category, ambiguous))
    if cause:
        tx.run(sql("failure_dead_letters"), (seqs, now, cause, policy_version))
        tx.run(sql("work_counter_add"), (json.dumps([[WorkerCounter.DEATHS, "", "", "", len(rows)]]), 0, now))
        tx.after_commit.append(partial(report_dead_letters, [closing for closing, _ in failures], cause, now))
    return True


def _close_successes(tx: RawTx, now: int, closings: Sequence[AttemptCompletion]) -> bool:
    """Record successes in bulk. Write nothing and return False if any is late, duplicated or for another lease.

    Each kind of success needs two statements regardless of batch size. The attempt row is built from the state row,
    and the fencing token and duration are packed into one integer.
    """
    if len({closing.seq for closing in closings}) != len(closings):
        return False
    groups: defaultdict[tuple[str, str, int | None, int], _Claims] = defaultdict(lambda: defaultdict(dict))
    outcome = None
    for closing in closings:
        if closing.outcome is not outcome:  # most attempts share one object
            outcome = closing.outcome
            claims = groups[outcome.kind, outcome.category, outcome.status, outcome.flags._value_]
        duration = closing.duration_us if closing.duration_us < _DURATION_MAX else _DURATION_MAX
        claims[closing.started_at][closing.seq] = closing.fence << _DURATION_BITS | duration
    tx.conn.execute("SAVEPOINT successes")
    for (kind, category, status, flags), claims in groups.items():
        seqs = list(chain.from_iterable(claims.values()))
        if tx.run(sql("success_attempts"), (json.dumps(claims), now, kind, category, status, flags)) != len(seqs):
            tx.conn.execute("ROLLBACK TO successes")
            tx.conn.execute("RELEASE successes")
            return False
        tx.run(sql("success_states"), (json.dumps(seqs), int(AFTER_SUCCESS[kind]), category))
        if flags & Flag.RECEIVER_DUPLICATE:
            tx.run(sql("receiver_duplicate_add"), (json.dumps(dict.fromkeys(seqs)),))
    tx.conn.execute("RELEASE successes")
    return True
