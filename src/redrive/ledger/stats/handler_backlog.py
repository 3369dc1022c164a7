"""Unfinished deliveries and open dead letters by handler, across all tenants. Large counts are lower bounds."""

from collections import Counter
from dataclasses import dataclass
from typing import Final

from redrive.ledger.records import Count
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.stats.load import MAX_ROUTES
from redrive.ledger.tx import Row, Tx, int_array

MAX_WAITING: Final = 100_000
"""Number of waiting deliveries counted per priority, divided among the handlers that are counted."""
MAX_HELD: Final = 10_000
MAX_DEAD: Final = 25_000


@dataclass(frozen=True, slots=True)
class HandlerBacklog:
    """One handler's unfinished deliveries and open dead letters."""

    due: Count
    oldest_due_at: int | None
    waiting: Count
    """Deliveries that are due, scheduled or in backoff. Held deliveries are counted separately."""
    held: Count
    running: int
    dead: Count


class Backlogs:
    """The backlogs of all handlers. With ``only``, the waiting deliveries of other handlers are not counted."""

    def __init__(self, tx: Tx, now: int, only: str | None = None) -> None:
        prefer_index_scans(tx)
        all_routes = int_array(tx, (route for (route,) in tx.rows(sql("routes_waiting"), (MAX_ROUTES,))))
        names = {route: name for route, name in tx.rows(sql("handler_routes"), (all_routes,)) if only in (None, name)}
        self._cap = MAX_WAITING // max(len(names), 1)
        self._queues: dict[str, list[Row]] = {}
        """For each handler, (waiting, due, earliest due time) of each payload version and priority."""
        for row in tx.rows(sql("handler_waiting"), (int_array(tx, names), now, self._cap + 1)):
            self._queues.setdefault(names[row[0]], []).append(row[1:])
        self._held = _sum_by_handler(tx.rows(sql("handler_held"), (MAX_HELD + 1,)))
        self._running = _sum_by_handler(tx.rows(sql("handler_running")))
        self._dead = _sum_by_handler(tx.rows(sql("handler_dead"), (MAX_DEAD + 1,)))
        self._has_more_held, self._has_more_dead = self._held.total() > MAX_HELD, self._dead.total() > MAX_DEAD

    @property
    def handlers(self) -> set[str]:
        """The handlers that have a counted delivery or dead letter."""
        return {*self._queues, *self._held, *self._running, *self._dead}

    def of(self, handler: str) -> HandlerBacklog:
        """Return one handler's counts."""
        queues = self._queues.get(handler, [])
        return HandlerBacklog(
            due=self._capped_sum([due for _, due, _ in queues]),
            oldest_due_at=min((first_at for _, due, first_at in queues if due), default=None),
            waiting=self._capped_sum([waiting for waiting, _, _ in queues]),
            held=Count(min(self._held[handler], MAX_HELD), self._has_more_held),
            running=self._running[handler],
            dead=Count(min(self._dead[handler], MAX_DEAD), self._has_more_dead),
        )

    def _capped_sum(self, counts: list[int]) -> Count:
        return Count(sum(min(count, self._cap) for count in counts), any(count > self._cap for count in counts))


def _sum_by_handler(rows: list[Row]) -> Counter[str]:
    totals = Counter[str]()
    for handler, count in rows:
        totals[handler] += count
    return totals
