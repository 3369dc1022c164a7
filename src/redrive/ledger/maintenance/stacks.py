"""Ledger retention of the stacks that no remaining attempt refers to.

An index of attempts by stack would slow down failures. Instead, each stack names one delivery that refers to it. Only
when that delivery has been deleted are the older deliveries searched for another.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from redrive.domain.units import DAY, HOUR, SECOND
from redrive.ledger.base import Ledger
from redrive.ledger.maintenance.election import try_acquire_turn
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tx import Row, Tx

_PAGE: Final = 2000
_USE_MARGIN_US: Final = 2 * HOUR
"""No attempt refers to a stack this long after its ``used_at``, which workers renew once an hour."""


def purge_stacks(ledger: Ledger, now: int) -> Iterator[None]:
    """Delete unreferenced stacks that have been unused for a day, yielding after each transaction."""
    cutoff = now - DAY
    candidates = {row[0]: row[1] for row in _read(ledger, "old_stacks", cutoff)}
    # The search reads every old delivery that is still kept, so run it only once a day.
    if not candidates or not try_acquire_turn(ledger, "retention of stacks", DAY / SECOND):
        return
    last_use_at, after_seq = max(candidates.values()) + _USE_MARGIN_US, 0
    while candidates and (page := _read(ledger, "old_workers_page", after_seq, _PAGE)):
        for stack, seq in _read(ledger, "old_stacks_used", after_seq, page[-1][0]):
            if candidates.pop(stack, None) is not None:
                _write(ledger, "stack_keep", stack, seq)
        # A time in the future comes from a clock that was ahead, and says nothing about later rows.
        if all(last_use_at < queued_at <= now for _, queued_at in page):
            break
        after_seq = page[-1][0]
        yield
    for stack in candidates:
        _write(ledger, "purge_stack", stack, cutoff)
        yield


def _read(ledger: Ledger, statement: str, *params: int) -> list[Row]:
    def query(tx: Tx) -> list[Row]:
        prefer_index_scans(tx)
        return tx.rows(sql(statement), params)

    return ledger.read_sync(query)


def _write(ledger: Ledger, statement: str, *params: int) -> None:
    ledger.transact_sync(lambda tx, now: tx.run(sql(statement), params), "purge")
