"""Storage of the failure streaks of tenants' jobs. See :mod:`redrive.domain.blame`."""

import json
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import astuple, replace

from redrive.domain.blame import Streak, Streaks
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx


def load(tx: Tx, destination: str, tenants: Collection[str]) -> list[Streak]:
    """Return a destination's streaks of the given tenants, those with postponed jobs, and the newest."""
    return [
        replace(Streak(*row[1:9]), queues=tuple(map(tuple, json.loads(row[9] or "[]"))))
        for row in tx.rows(sql("failing_work_load"), (destination, json.dumps(list(tenants))))
    ]


def list_slowed(tx: Tx, tenant: str | None, limit: int) -> dict[tuple[str, str, str], int]:
    """Return the time since which jobs have been slowed, by destination, tenant and handler."""
    return {(row[0], row[1], row[2]): row[3] for row in tx.rows(sql("failing_work_slowed"), (tenant, limit))}


@contextmanager
def editing(tx: Tx, now: int, destination: str, tenants: Collection[str] = ()) -> Iterator[Streaks]:
    """Lock the destination's breaker window, yield the streaks that :func:`load` returns, and store the changes."""
    ((healthy_at,),) = tx.rows(sql("failing_work_lock"), (destination, now))
    stored = Streaks(load(tx, destination, tenants)).by_work
    streaks = Streaks(map(replace, stored.values()), healthy_at)
    yield streaks
    ended, changed = [], []
    for work, streak in sorted(streaks.by_work.items()):
        if not (streak.last_at or streak.queues):
            ended.append((destination, *work))
        elif streak != stored.get(work):
            changed.append((destination, *astuple(streak)[:-1], json.dumps(streak.queues) if streak.queues else None))
    if ended:
        tx.many(sql("failing_work_delete"), ended)
    if changed:
        tx.many(sql("failing_work_save"), changed)
    if streaks.healthy_at != healthy_at:
        tx.post(sql("failing_work_healthy"), (destination, streaks.healthy_at))
