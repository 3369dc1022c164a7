"""Saves and loads the checkpoints of running jobs."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Any, Final

from redrive.domain.delivery import Lease, lease_key
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx, int_array
from redrive.producer.producer import Producer
from redrive.worker.context import NO_CHECKPOINT, CheckpointWrite

_WRITE_KIND: Final = "checkpoint"


class LedgerCheckpoints:
    """Implements :class:`~redrive.worker.context.CheckpointStore` with an application's ledger."""

    def __init__(self, app: Producer) -> None:
        self._app = app
        self.interrupts = False
        self._next_reads: dict[asyncio.AbstractEventLoop, tuple[list[int], asyncio.Task[dict[int, str]]]] = {}
        """Each event loop's query that has not started yet, with the deliveries that it will read."""

    async def load(self, lease: Lease) -> str:
        """Return a job's committed checkpoint. The retries that one claim starts share a query."""
        loop = asyncio.get_running_loop()
        if loop not in self._next_reads or self._next_reads[loop][1].cancelled():
            self._next_reads[loop] = [], loop.create_task(self._read())
        seqs, query = self._next_reads[loop]
        seqs.append(lease.seq)
        return (await asyncio.shield(query)).get(lease.seq, NO_CHECKPOINT)

    def save(self, lease: Lease, value: str, initial: str, connection: Any) -> CheckpointWrite:
        """Save a checkpoint in the transaction that an enqueue would use."""
        ledger, operation = self._app.ledger, partial(_save, lease, value, initial)
        if connection is None and (connection := self._app.current_transaction()) is None:
            return CheckpointWrite(ledger.transact_sync(operation, _WRITE_KIND), is_committed=True)
        return CheckpointWrite(ledger.run_in(connection, operation), is_committed=False)

    async def save_async(self, lease: Lease, value: str, initial: str, connection: Any) -> CheckpointWrite:
        """Run :meth:`save` without blocking the event loop."""
        if connection is None:
            return await self._app._call_in_thread(self.save, lease, value, initial, None)
        is_accepted = await self._app.ledger.run_in_async(connection, partial(_save, lease, value, initial))
        return CheckpointWrite(is_accepted, is_committed=False)

    async def _read(self) -> dict[int, str]:
        await asyncio.sleep(0)  # an eager task factory would start this before anyone has joined
        seqs, _ = self._next_reads.pop(asyncio.get_running_loop())
        return dict(await self._app.ledger.lookup(lambda tx: tx.rows(sql("checkpoints_find"), (int_array(tx, seqs),))))


def _save(lease: Lease, value: str, initial: str, tx: Tx, now: int) -> bool:
    return bool(tx.rows(sql("checkpoint_save"), (*lease_key(lease), value, initial)))
