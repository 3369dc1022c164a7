"""Granting and extending leases. One statement counts the attempt, increments the fencing token and sets the lease."""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Collection, Iterator, Sequence
from typing import Any, Final

from redrive.domain.delivery import Lease
from redrive.domain.ports import Claimed, Wants
from redrive.ledger.sqlite.fair import Choice, Turns
from redrive.ledger.sqlite.statements import sql
from redrive.ledger.sqlite.tx import RawTx

IDLE_SEEN_US: Final = 15_000_000
"""Minimum interval between an idle worker's heartbeat writes, each of which costs a commit."""


def reserve(
    tx: RawTx,
    now: int,
    worker: int,
    routes: Sequence[int],
    wants: Wants,
    lease_us: int,
    turns: Turns,
    *,
    solo: bool,
    without: Sequence[tuple[str, str]] = (),
) -> Claimed:
    """Lease up to ``wants`` due deliveries, trying handler versions (``routes``) in order and tenants fairly."""
    while True:
        choice = Choice(tx, now, turns, wants.fresh if solo else sum(wants), without)
        if solo:
            choice.choose_solo(routes)
        else:
            choice.choose(routes, wants)
        try:
            found = list(_rows(tx, choice.seqs)) if choice.seqs else []
            break
        except sqlite3.DataError:  # the combined payloads exceed SQLite's maximum value size
            if len(choice.seqs) == 1:
                raise
            wants = Wants((len(choice.seqs) + 1) // 2)
    leases: list[Lease] = []
    dwells: list[int] = []
    probes: frozenset[int] = frozenset()
    if found:
        until = now + lease_us
        rows = sorted(found, key=lambda read: (read[0][22], read[0][21], read[0][0]))
        charged = tx.run(sql("reserve_update"), (json.dumps(choice.seqs), now, worker, until))
        if charged != len(choice.seqs) or len(rows) != charged:
            raise AssertionError(
                f"reserved {charged} of {len(choice.seqs)} selected deliveries, {len(rows)} can be read"
            )
        probes = choice.gating.charge(until)
        leases = [_lease(row, payload, now, until) for row, payload in rows]
        dwells = [now - row[21] for row, _ in rows]
    return Claimed(
        leases,
        dwells,
        choice.gating.look_at,
        more=choice.cut,
        probes=probes,
        solo=choice.solo,
        closed=choice.gating.closed,
        full=choice.gating.full,
    )


def _rows(tx: RawTx, seqs: Sequence[int]) -> Iterator[tuple[list[Any], bytes]]:
    """Yield each row of ``reserve_select`` with its payload."""
    tx.conn.text_factory = bytes
    try:
        table, payloads = tx.rows(sql("reserve_select"), (json.dumps(seqs),))[0]
    finally:
        tx.conn.text_factory = str
    end = 0
    # A corrupt row must not block the rest of the claim. Invalid UTF-8 is replaced, and a missing payload is returned
    # empty so that the hash check quarantines it.
    for row in json.loads(table.decode("utf-8", "replace")):
        begin, end = end, end + (row[15] or 0)
        yield row, (payloads or b"")[begin:end]


def _lease(row: list[Any], payload: bytes, started_at: int, until: int) -> Lease:
    """Build a lease from a row of ``reserve_select``."""
    blob = bytes.fromhex
    return Lease._make(
        (
            row[0],
            blob(row[1]),
            *row[2:11],
            started_at,
            until,
            *row[11:15],
            payload,
            blob(row[16]),
            row[17],
            blob(row[18]) or None,
            row[19],
            row[20],
        )
    )


def extend(tx: RawTx, now: int, worker: int, leases: Collection[tuple[int, int]], lease_us: int) -> set[int]:
    """Extend the leases that the worker still holds, and return the seqs of those it has lost."""
    statement, until = sql("extend"), now + lease_us
    lost = {seq for seq, fence in leases if not tx.rows(statement, (seq, fence, worker, until, now))}
    tx.run(sql("worker_seen"), (worker, now, now if leases else now - IDLE_SEEN_US))
    return lost
