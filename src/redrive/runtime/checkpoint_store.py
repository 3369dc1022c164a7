"""Saves and loads the checkpoints of running jobs."""

import sys
from functools import partial
from types import FrameType
from typing import Any, Final

from redrive.domain.delivery import Lease, lease_key
from redrive.jobs.producer.producer import Producer
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx
from redrive.process.ownership import own_job
from redrive.worker.context import NO_CHECKPOINT, CheckpointWrite, StoppedAtCheckpoint

_WRITE_KIND: Final = "checkpoint"


class LedgerCheckpoints:
    """Implements :class:`~redrive.worker.context.CheckpointStore` with an application's ledger."""

    def __init__(self, app: Producer) -> None:
        self._app = app
        self.interrupts = False
        self.handlers: set[str] = set()

    def stop_after_commit_hooks(self) -> bool:
        """If Django is running ``on_commit`` callbacks, end the attempt after the last. Return whether it will end.

        When a callback raises, Django drops the rest, although their transaction has committed. It keeps them only in a
        local variable, so they are found through the stack.
        """
        pending = None
        frame: FrameType | None = sys._getframe()
        while frame is not None:  # to the outermost, because a callback can commit a transaction of its own
            if frame.f_code.co_name == "run_and_clear_commit_hooks":
                pending = frame.f_locals.get("current_run_on_commit", pending)
            frame = frame.f_back
        hook = ((), _stop_attempt, False)  # savepoints, function, robust
        if pending is None or hook in pending:
            return False
        pending.append(hook)
        return True

    def load(self, lease: Lease) -> str:
        """Return a job's committed checkpoint."""
        return self._app.ledger.lookup_sync(partial(self._load, lease))

    async def load_async(self, lease: Lease) -> str:
        """Run :meth:`load` without blocking the event loop."""
        return await self._app.ledger.lookup(partial(self._load, lease))

    def save(self, lease: Lease, value: str, initial: str, connection: Any) -> CheckpointWrite:
        """Save a checkpoint in the transaction that an enqueue would use."""
        ledger, operation = self._app.ledger, partial(self._save, lease, value, initial)
        if connection is None and (connection := self._app._transaction_to_join()) is None:
            return CheckpointWrite(ledger.transact_sync(operation, _WRITE_KIND), is_committed=True)
        return CheckpointWrite(ledger.run_in(connection, operation), is_committed=False)

    async def save_async(self, lease: Lease, value: str, initial: str, connection: Any) -> CheckpointWrite:
        """Run :meth:`save` without blocking the event loop."""
        if connection is None:
            return await self._app._call_in_thread(self.save, lease, value, initial, None)
        is_accepted = await self._app.ledger.run_in_async(connection, partial(self._save, lease, value, initial))
        return CheckpointWrite(is_accepted, is_committed=False)

    def _load(self, lease: Lease, tx: Tx) -> str:
        stored = _read_stored(lease, tx)
        return self._app._cipher.decrypt_json("checkpoint", lease.tenant, stored) if lease.is_sensitive else stored

    def _save(self, lease: Lease, value: str, initial: str, tx: Tx, now: int) -> bool:
        if not lease.is_sensitive:
            return _replace_stored(lease, value, initial, tx)
        cipher = self._app._cipher
        value = cipher.encrypt_json("checkpoint", lease.tenant, value)
        if _replace_stored(lease, value, NO_CHECKPOINT, tx):
            return True
        # The ledger compares stored text, but equal values have different ciphertexts. The refused write has locked
        # an earlier attempt's row, so that a rekey cannot change it now.
        stored = _read_stored(lease, tx)
        is_unchanged = cipher.decrypt_json("checkpoint", lease.tenant, stored) == initial
        return is_unchanged and _replace_stored(lease, value, stored, tx)


def _stop_attempt() -> None:
    if (context := own_job()) is not None:
        context._stop()
    raise StoppedAtCheckpoint


def _replace_stored(lease: Lease, value: str, initial: str, tx: Tx) -> bool:
    return bool(tx.rows(sql("checkpoint_save"), (*lease_key(lease), value, initial)))


def _read_stored(lease: Lease, tx: Tx) -> str:
    rows = tx.rows(sql("checkpoint_find"), (lease.seq,))
    return str(rows[0][0]) if rows else NO_CHECKPOINT
