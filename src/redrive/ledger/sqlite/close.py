"""Recording outcomes on SQLite: successes in bulk, others through :mod:`redrive.ledger.lifecycle.close`."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Final

from redrive.domain.delivery import AFTER_SUCCESS, Closed, Closing
from redrive.domain.outcome import SUCCESS, Flag
from redrive.ledger.lifecycle.close import close_one, store_results
from redrive.ledger.sqlite.statements import sql
from redrive.ledger.sqlite.tx import RawTx

_DURATION_BITS: Final = 40
_DURATION_MAX: Final = (1 << _DURATION_BITS) - 1


def close(tx: RawTx, now: int, worker: int, closings: Sequence[Closing]) -> list[Closed]:
    """Record attempt outcomes, in bulk for successes that have a current lease and no response excerpt."""
    plain = [c.outcome.kind in SUCCESS and c.outcome.excerpt is None for c in closings]
    short = [c for c, is_plain in zip(closings, plain, strict=True) if is_plain]
    if not short or not _close_successes(tx, now, short):
        return [close_one(tx, now, worker, c) for c in closings]
    store_results(tx, short)
    return [
        Closed.APPLIED if is_plain else close_one(tx, now, worker, c)
        for c, is_plain in zip(closings, plain, strict=True)
    ]


def _close_successes(tx: RawTx, now: int, closings: Sequence[Closing]) -> bool:
    """Record successes in bulk. Write nothing and return False if any is late, duplicated or has a stale fencing token.

    Each kind of success needs two statements regardless of batch size. The attempt row is built from the state row,
    and the fencing token and duration are packed into one integer.
    """
    groups: dict[tuple[str, str, int | None, int], dict[int, int]] = {}
    for c in closings:
        o = c.outcome
        group = groups.setdefault((o.kind, o.category, o.status, int(o.flags)), {})
        group[c.seq] = c.fence << _DURATION_BITS | min(c.duration_us, _DURATION_MAX)
    if sum(map(len, groups.values())) != len(closings):
        return False  # the same delivery twice
    tx.conn.execute("SAVEPOINT successes")
    for (kind, category, status, flags), group in groups.items():
        packed = json.dumps(group)
        if tx.run(sql("success_attempts"), (packed, now, kind, category, status, flags)) != len(group):
            tx.conn.execute("ROLLBACK TO successes")
            tx.conn.execute("RELEASE successes")
            return False
        tx.run(sql("success_states"), (packed, int(AFTER_SUCCESS[kind]), category))
        if flags & Flag.RECEIVER_DUPLICATE:
            tx.run(sql("receiver_duplicate_add"), (packed,))
    tx.conn.execute("RELEASE successes")
    return True
