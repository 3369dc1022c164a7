"""Arming of batches' watches, after which an open batch costs workers nothing until its watched member changes.

A new or moved watch is unarmed, and workers poll it. Arming marks the member, so that a trigger disarms the watch in
the transaction that changes the member, whichever release runs it. Every such change locks the member's row, as arming
does, so either arming sees the change or the change sees the armed watch.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from redrive.domain.units import SECOND
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tx import Tx, int_array

ARM_RUNNING_AFTER_US: Final = 10 * SECOND
"""How long a running member is polled. Marking it, like a heartbeat, fails its open ``REPEATABLE READ`` transaction."""


class WatchSummary(NamedTuple):
    """Whether any watch is unarmed, and whether any awaits the end of a member."""

    has_unarmed: bool
    has_running: bool


class UnarmedWatch(NamedTuple):
    """A watch that workers must poll."""

    batch: int
    awaits: int
    seq: int
    has_changed: bool
    """Whether the awaited event has happened, so that the batch can advance."""
    running_since: int | None

    def can_arm(self, now: int) -> bool:
        """Return whether the member has yet to change, and has not just started an attempt."""
        return not self.has_changed and (self.running_since or 0) <= now - ARM_RUNNING_AFTER_US


def summarize_watches(tx: Tx) -> WatchSummary:
    """Summarize all watches with two index probes."""
    return WatchSummary._make(map(bool, tx.rows(sql("batch_watch_summary"))[0]))


def list_unarmed(tx: Tx, first_seq: int = 0, last_seq: int = 2**63 - 1) -> list[UnarmedWatch]:
    """Return the unarmed watches on a range of deliveries, in the deliveries' order."""
    prefer_index_scans(tx)
    return list(map(UnarmedWatch._make, tx.rows(sql("batch_watch_unarmed"), (first_seq, last_seq))))


def arm(seqs: Sequence[int], tx: Tx, now: int) -> None:
    """Arm the watches on these deliveries, except those that are locked or have changed."""
    prefer_index_scans(tx)
    locked = {seq for seq, *_ in tx.rows(sql("batch_states_lock"), (int_array(tx, seqs),))}
    # This statement starts after the locks were granted, so it sees every earlier change.
    watches = [watch for watch in list_unarmed(tx, min(seqs), max(seqs)) if watch.seq in locked and watch.can_arm(now)]
    tx.many(sql("batch_member_mark"), [(seq,) for seq in {watch.seq for watch in watches}])
    tx.many(sql("batch_watch_arm"), [(watch.batch, watch.awaits, watch.seq) for watch in watches])
