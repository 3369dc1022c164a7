"""Granting and extending leases. One statement counts the attempt, increments the fencing token and sets the lease."""

import json
import sqlite3
from collections.abc import Collection, Iterable, Sequence
from itertools import accumulate, repeat
from typing import Any, Final

from redrive.domain.delivery import Lease, leases_from_rows
from redrive.domain.handlers import WEBHOOK
from redrive.domain.ports import ClaimResult, LaneDemand, Prefetch
from redrive.ledger.sqlite.fair import FairSelection, SqliteRotation
from redrive.ledger.sqlite.statements import sql
from redrive.ledger.sqlite.tx import RawTx
from redrive.ledger.tables import workers

IDLE_SEEN_US: Final = 15_000_000
"""Minimum interval between an idle worker's heartbeat writes, each of which costs a commit."""


def reserve(
    tx: RawTx,
    now: int,
    worker: int,
    routes: Sequence[int],
    wants: LaneDemand,
    lease_us: int,
    turns: SqliteRotation,
    *,
    solo: bool,
    without: Sequence[tuple[str, str]] = (),
    prefetch: Prefetch | None = None,
) -> ClaimResult:
    """Lease up to ``wants`` due deliveries, trying handler versions (``routes``) in order and tenants fairly.

    ``turns`` is the worker's round-robin position. ``solo`` selects only deliveries that need an isolated process, and
    ``without`` excludes (handler, destination) pairs. Probes are leases that test a half-open circuit breaker.
    """
    turns.checkpoint()
    while True:
        choice = FairSelection(tx, now, turns, wants.fresh if solo else sum(wants), without)
        if solo:
            choice.choose_solo(routes)
        else:
            choice.choose(routes, wants)
        try:
            leases, wait_times = _read_leases(tx, choice.seqs, now, now + lease_us) if choice.seqs else ([], [])
            break
        except sqlite3.DataError:  # the combined payloads exceed SQLite's maximum value size
            if len(choice.seqs) == 1:
                raise
            wants = LaneDemand((len(choice.seqs) + 1) // 2)
    if prefetch is not None and not _may_prefetch(tx, leases, choice.limits.limited_seqs, prefetch):
        turns.rewind()
        return ClaimResult([], [], more=True, refused=True)
    choice.limits.save_waiters()
    probes: frozenset[int] = frozenset()
    if leases:
        updated_count = tx.run(sql("reserve_update"), (json.dumps(choice.seqs), now, worker, now + lease_us))
        if updated_count != len(choice.seqs) or len(leases) != updated_count:
            raise AssertionError(
                f"reserved {updated_count} of {len(choice.seqs)} selected deliveries, {len(leases)} can be read"
            )
        probes = choice.limits.charge(now + lease_us)
    return ClaimResult(
        leases,
        wait_times,
        choice.limits.next_check_at,
        more=choice.is_truncated,
        probes=probes,
        solo=choice.solo,
        closed=choice.limits.closed,
        full=choice.limits.full,
    )


def _may_prefetch(tx: RawTx, leases: Sequence[Lease], limited_seqs: set[int], prefetch: Prefetch) -> bool:
    """Return whether each delivery may wait for a slot, or is a webhook for which the worker has room."""
    seqs = [lease.seq for lease in leases if lease.handler != WEBHOOK or prefetch.webhook_room is None]
    if len(leases) - len(seqs) > (prefetch.webhook_room or 0) or not limited_seqs.isdisjoint(seqs):
        return False
    return not seqs or tx.rows(sql("prefetchable_count"), (json.dumps(seqs), leases[0].leased_until)) == [(len(seqs),)]


def _read_leases(tx: RawTx, seqs: Sequence[int], started_at: int, until: int) -> tuple[list[Lease], list[int]]:
    """Return the leases of the selected deliveries by priority and age, and how long each has been due."""
    tx.conn.text_factory = bytes
    try:
        rows_json, payloads = tx.rows(sql("reserve_select"), (json.dumps(seqs),))[0]
    finally:
        tx.conn.text_factory = str
    # A corrupt row must not block the rest of the claim. Invalid UTF-8 is replaced, and a missing payload is returned
    # empty so that the hash check quarantines it.
    rows = json.loads(rows_json.decode("utf-8", "replace"))
    if not rows:
        return [], []
    # Converting whole columns keeps the loop over the rows out of Python.
    columns: list[Iterable[Any]] = list(zip(*rows, strict=True))
    priority, available_at = columns.pop(), columns.pop()
    # Column 15 has the payload lengths. Replace them with slices of the concatenated payloads.
    offsets = [0, *accumulate(columns[15])]
    columns[15] = map((payloads or b"").__getitem__, map(slice, offsets, offsets[1:]))
    # The delivery ID (1), payload hash (16) and event ID (18) are in hex. The lease's times are inserted at 11.
    columns[1], columns[16] = map(bytes.fromhex, columns[1]), map(bytes.fromhex, columns[16])
    columns[18] = [bytes.fromhex(event_id) if event_id else None for event_id in columns[18]]
    columns[11:11] = repeat(started_at), repeat(until)
    ordered = sorted(zip(priority, available_at, leases_from_rows(zip(*columns, strict=False)), strict=True))
    return [lease for _, _, lease in ordered], [started_at - due for _, due, _ in ordered]


def extend(tx: RawTx, now: int, worker: int, leases: Collection[tuple[int, ...]], lease_us: int) -> set[int]:
    """Extend the leases that the worker still holds, and return the seqs of those it has lost.

    Each lease is identified by its delivery's seq, its fencing token and, optionally, its start time.
    """
    workers.require_registered(tx, worker)
    statement, until = sql("extend"), now + lease_us
    lost_seqs = {
        seq
        for seq, fence, *start in leases
        if not tx.rows(statement, (seq, fence, worker, until, now, start[0] if start else None))
    }
    tx.run(sql("worker_seen"), (worker, now, now if leases else now - IDLE_SEEN_US))
    return lost_seqs
