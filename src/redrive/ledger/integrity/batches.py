"""The consistency rules of batches, for ``redrive ledger verify``."""

from collections.abc import Iterator
from functools import partial
from typing import Final

from redrive.ledger.base import Ledger
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import batches
from redrive.ledger.tx import Tx

_PAGE: Final = 50


def batch_problems(ledger: Ledger) -> Iterator[str]:
    """Yield a message for each rule that a batch violates. Each batch is read in one snapshot."""
    after: int | None = 0
    while after is not None:
        after, problems = ledger.read_sync(partial(_check_page, after))
        yield from problems


def _check_page(after: int, tx: Tx) -> tuple[int | None, list[str]]:
    prefer_index_scans(tx)
    rows, problems = tx.rows(sql("batch_verify"), (after, _PAGE)), []
    for _, raw_id, is_watched, watches_member, foreign_count in rows:
        batch = batches.find_batch(tx, bytes(raw_id))
        assert batch is not None
        counts = batches.count_members(tx, batch.number)
        waiting, running, _, dead, cancelled = batches.summarize(counts)
        has_succeeded = batch.succeeded_at is not None
        violations = {
            "watches a delivery that is not its member": not watches_member,
            "is closed, but still watches a member": batch.closed_at is not None and is_watched,
            "has a member of another tenant": foreign_count,
            "has a member without a delivery or an outcome": counts.get(batches.LOST),
            "succeeded, but not all of its members did": has_succeeded and waiting + running + dead + cancelled,
            "succeeded, although it was cancelled": has_succeeded and batch.cancelled_at is not None,
        }
        for callback in batches.load_callbacks(tx, batch.number):
            is_due = has_succeeded if callback.name == batches.ON_SUCCESS else batch.completed_at is not None
            violations[f"has not enqueued {callback.name}"] = is_due and callback.delivery is None
            violations[f"enqueued {callback.name} too early"] = not is_due and callback.delivery is not None
        problems += [f"batch {batch.id} {text}" for text, is_violated in violations.items() if is_violated]
    return (rows[-1][0] if rows else None), problems
