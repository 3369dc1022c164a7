"""Ledger retention of closed batches."""

from collections.abc import Iterator
from functools import partial

from redrive.ledger.base import Ledger
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tx import Row, Tx


def purge_batches(ledger: Ledger, closed_by: int, purged_by: int, chunk: int) -> Iterator[None]:
    """Delete the members of batches that closed by ``closed_by``, yielding after each transaction.

    A batch is kept while a callback can still run. If it has a key, its row stays until its members were deleted by
    ``purged_by``, so that the key is still recognised.
    """

    def find_expired(tx: Tx) -> list[Row]:
        prefer_index_scans(tx)
        return tx.rows(sql("batch_expired"), (closed_by, purged_by, chunk))

    def delete_chunk(batch: int, forget: bool, tx: Tx, now: int) -> bool:
        prefer_index_scans(tx)
        if not tx.run(sql("batch_purge_begin"), (batch, now, closed_by)):
            return False
        has_more = tx.run(sql("batch_purge_members"), (batch, chunk)) == chunk
        if forget and not has_more:
            tx.run(sql("batch_purge_callbacks"), (batch,))
            tx.run(sql("batch_purge"), (batch,))
        return has_more

    while expired := ledger.read_sync(find_expired):
        for batch, forget in expired:
            while ledger.transact_sync(partial(delete_chunk, batch, forget), "purge"):
                yield
            yield
