"""Repair of the lost wake-ups that :mod:`.unreachable` finds.

A repair only asks the ordinary mechanism to look again, and never starts a delivery itself. It is therefore safe even
if the work has moved since it was found.
"""

import json
import logging
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

from redrive.domain.metrics import WorkerCounter
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import unreachable
from redrive.ledger.lifecycle.batches import Awaits, watch
from redrive.ledger.lifecycle.unreachable import WakeupKind
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tx import Tx, int_array

_log = logging.getLogger("redrive.repair")


def repair_in_steps(ledger: Ledger) -> Iterator[int]:
    """Repair every lost wake-up, one page of the ledger at a time. Yield the number of repairs in each. Blocks."""
    for lost in unreachable.scan(ledger):
        count = ledger.transact_sync(partial(_repair, lost[0].kind, [wakeup.target for wakeup in lost])) if lost else 0
        if count:
            _log.warning(
                "repaired %d lost wake-up(s) of kind %s, including that of %s; the work now continues. Check for "
                "sessions that disable triggers (session_replication_role), and otherwise report this as a bug",
                count,
                lost[0].kind,
                lost[0].subject,
            )
        yield count


def _repair(kind: WakeupKind, targets: Sequence[int], tx: Tx, now: int) -> int:
    prefer_index_scans(tx)
    count = _REPAIRS[kind](tx, now, targets)
    tx.run(sql("work_counter_add"), (json.dumps([[WorkerCounter.REPAIRS, "", "", kind, count]]), 0, now))
    return count


def _wake_flows(tx: Tx, now: int, seqs: Sequence[int]) -> int:
    tx.rows(sql("limit_scopes_lock"))  # only claims write parked_flow
    return tx.run(sql("repair_parked_flows"), (int_array(tx, seqs), now))


def _wake_keys(tx: Tx, now: int, key_ids: Sequence[int]) -> int:
    keys = (int_array(tx, key_ids),)
    tx.run(sql("repair_queues"), keys)
    tx.rows(sql("order_pause"))
    tx.run(sql("repair_turns"), keys)
    tx.run(sql("order_wake"), keys)
    return len(key_ids)


def _wake_batches(tx: Tx, now: int, numbers: Sequence[int]) -> int:
    count = 0
    for number in numbers:
        for _, _, cancelled_at, closed_at in tx.rows(sql("batch_try_lock"), (number,)):
            if closed_at is None:
                watch(tx, number, Awaits.MEMBER_END if cancelled_at is None else Awaits.CANCELLATION)
                count += 1
    return count


_REPAIRS: Final = {
    WakeupKind.PARKED_FLOW: _wake_flows,
    WakeupKind.TURN: _wake_keys,
    WakeupKind.BATCH_WATCH: _wake_batches,
}
