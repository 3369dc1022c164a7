"""Polling by idle workers. One query returns both the next due time and the next expiry."""

import contextlib
import os
import time
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple

from redrive.domain.identity import compute_route_id
from redrive.domain.ports import NextDue
from redrive.ledger.postgres.notify import Notifier
from redrive.ledger.postgres.resume import EXPIRY_INTERVAL_S, START, ResumePositions
from redrive.ledger.postgres.statements import array_literal
from redrive.ledger.postgres.transact import Transactions
from redrive.ledger.statements import sql

POLL_INTERVAL_S: Final = 0.25
"""Seconds between polls, which find work that was enqueued without a NOTIFY (from SQL or by the application)."""
LISTENING_POLL_INTERVAL_S: Final = 0.5
"""Seconds between polls while the LISTEN connection is active."""
_TIMER_MARGIN_S: Final = 0.002
"""Covers event loops whose timers fire slightly early."""
_RECENT_US: Final = 600_000
_ALL_ROUTES: Final = (0,)
"""The key of the one resume position in the index of expiry times, which covers every route."""


class PollResult(NamedTuple):
    """The result of the ``look`` query. Times are ledger microseconds."""

    now: int
    due_at: int | None
    ends_at: int | None
    """The earliest time at which a lease expires or a delivery reaches its maximum age, if within a second."""
    dead_entries: int
    """The number of dead index entries passed in search of ``ends_at``."""
    review_at: int | None = None
    """When a lock or sequence next needs a review."""


@dataclass(slots=True, eq=False)
class _Check:
    """A periodic task's check for work. ``due_at`` is the monotonic time of its next run."""

    has_work: Callable[[], bool]
    every_s: float
    due_at: float
    on_work: Callable[[], None]


class PollState:
    """One process's polling state. Safe to use from any thread."""

    def __init__(self, transactions: Transactions, notifier: Notifier, due_positions: ResumePositions) -> None:
        self._transactions = transactions
        self._notifier = notifier
        # Where scans of the due time and expiry indexes can resume, to skip entries that VACUUM has not yet removed.
        self._due_positions = due_positions
        self._expiry_positions = ResumePositions(EXPIRY_INTERVAL_S)
        self._phase = os.urandom(1)[0] / 256
        """A random fraction of the polling interval, so that idle workers do not all poll at once."""
        self._last_poll: PollResult | None = None
        self._watches: dict[Callable[[], None], tuple[list[int], NextDue]] = {}
        """For the callback of each waiting worker, its route IDs and the due time that it knows."""
        self._checks: set[_Check] = set()

    def stamp(self) -> int:
        """Return a number that changes whenever a poll is due."""
        return self._notifier.notification_count + int(time.monotonic() / self._interval_s() + self._phase)

    def next_poll_s(self) -> float:
        """Return the seconds until the next poll, unless a notification arrives first."""
        interval_s = self._interval_s()
        return interval_s * (1 - (time.monotonic() / interval_s + self._phase) % 1) + _TIMER_MARGIN_S

    def _interval_s(self) -> float:
        return LISTENING_POLL_INTERVAL_S if self._notifier.listening else POLL_INTERVAL_S

    def next_due(self, routes: Collection[int], after: int) -> int | None:
        """Return the first time after ``after`` at which a delivery for these handler versions (``routes``) is due."""
        position = self._due_positions.find(routes, self._transactions.estimate())
        return self._poll(routes, after if position is None else max(after, position.at)).due_at

    @contextlib.contextmanager
    def watch_due(self, known: NextDue, on_change: Callable[[], None]) -> Iterator[bool]:
        """Leave a worker's polls to the listener's thread, so that a poll wakes one thread instead of three."""
        self._watches[on_change] = [compute_route_id(*route) for route in known.routes], known
        try:
            yield self._notifier.listening  # read last: a listener that stops later finds the watch
        finally:
            del self._watches[on_change]

    @contextlib.contextmanager
    def watch_work(self, has_work: Callable[[], bool], every_s: float, on_work: Callable[[], None]) -> Iterator[bool]:
        """Call ``has_work`` after the listener's polls, about every ``every_s`` seconds. Yield False if there are none.

        Waking a thread costs more than a check. ``on_work`` is called in the listener's thread if the check returns
        True or raises, or if the listener stops.
        """
        if every_s < LISTENING_POLL_INTERVAL_S:
            yield False
            return
        check = _Check(has_work, every_s, time.monotonic() + every_s, on_work)
        self._checks.add(check)
        try:
            yield self._notifier.listening  # read last, as in watch_due
        finally:
            self._checks.remove(check)

    def poll_watches(self) -> None:
        """Wake each waiting worker and task, unless the listener is running and confirms that it can sleep on."""
        self._poll_due_times()
        self._run_checks()  # second, so that overdue() reuses the poll

    def _run_checks(self) -> None:
        now = time.monotonic()
        for check in self._checks.copy():
            if self._notifier.listening:
                if check.due_at > now + LISTENING_POLL_INTERVAL_S / 2:  # a later poll is closer to that time
                    continue
                check.due_at = now + check.every_s
                with contextlib.suppress(Exception):  # the task repeats the query, and reports the error
                    if not check.has_work():
                        continue
            check.on_work()

    def _poll_due_times(self) -> None:
        for on_change, (route_ids, known) in self._watches.copy().items():
            with contextlib.suppress(Exception):  # the worker repeats the query, and reports the error
                is_unchanged = self._notifier.listening and self.next_due(route_ids, known.after) == known.due_at
                # The worker's timer is late if the server's clock has been set forward.
                if is_unchanged and (known.due_at is None or known.due_at > self._transactions.estimate()):
                    continue
            on_change()

    def overdue(self) -> bool:
        """Return whether any lease or delivery has expired, reusing a recent poll if possible."""
        if (is_overdue := self.cached_overdue()) is not None:
            return is_overdue
        poll = self._poll((), -1)
        return poll.ends_at is not None and poll.ends_at <= poll.now

    def cached_overdue(self) -> bool | None:
        """Return the result of :meth:`overdue` without blocking, or None if there is no recent poll."""
        poll, now = self._last_poll, self._transactions.estimate()
        if poll is None or not poll.now <= now <= poll.now + _RECENT_US:
            return None
        return poll.ends_at is not None and poll.ends_at <= now

    def invalidate(self) -> None:
        """Discard the cached poll after the reaper has run."""
        self._last_poll = None

    def _poll(self, routes: Collection[int], after: int) -> PollResult:
        """Query the next due time of the handler versions in ``routes``, and the next lease or delivery expiry.

        If nothing has expired, save the position in the expiry index, so that later polls skip PostgreSQL's dead
        entries.
        """
        position = self._expiry_positions.find(_ALL_ROUTES, self._transactions.estimate())
        params = (array_literal(routes), after, START if position is None else position.at)
        poll = PollResult._make(self._transactions.peek(lambda tx: tx.rows(sql("look"), params), bare=True)[0])
        self._transactions.observe(poll.now)
        self._last_poll = poll
        if poll.review_at is not None and poll.review_at <= poll.now:
            self._notifier.turn_reviews.request()
        if poll.ends_at is None or poll.ends_at > poll.now:
            if position is None:
                self._expiry_positions.scanned(_ALL_ROUTES, poll.now, poll.dead_entries)
            else:
                self._expiry_positions.advance(_ALL_ROUTES, poll.now)
        return poll
