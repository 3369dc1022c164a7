"""Ledger retention of the stacks that no remaining attempt refers to."""

from collections.abc import Iterator
from functools import partial

from redrive.domain.units import DAY
from redrive.ledger.base import Ledger
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tx import Row, Tx


def purge_stacks(ledger: Ledger, now: int) -> Iterator[None]:
    """Delete unreferenced stacks that have been unused for a day, yielding after each transaction."""
    cutoff = now - DAY

    def find_unused(tx: Tx) -> list[Row]:
        prefer_index_scans(tx)
        return tx.rows(sql("old_stacks"), (cutoff,))

    def delete(stack: int, tx: Tx, now: int) -> None:
        tx.run(sql("purge_stack"), (stack, cutoff))

    for (stack,) in ledger.read_sync(find_unused):
        ledger.transact_sync(partial(delete, stack), "purge")
        yield
