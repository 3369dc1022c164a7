"""How idle workers look for work, and for what has run out: one call tells both."""

from __future__ import annotations

import os
import time
from collections.abc import Iterable
from typing import Final, NamedTuple

from redrive.ledger.postgres.notify import Notifier
from redrive.ledger.postgres.statements import array
from redrive.ledger.postgres.transact import Transactions
from redrive.ledger.statements import sql

LOOK_S: Final = 0.25
"""Seconds after which an idle worker looks by itself: for work that nobody announced (SQL, a caller's commit)."""
TOLD_LOOK_S: Final = 0.5
"""The same while the process listens for announcements."""
_RECENT_US: Final = 600_000


class Look(NamedTuple):
    """The answer of ``look``. Times are ledger microseconds."""

    now: int
    due_at: int | None
    ends_at: int | None
    """When the first lease or age of all runs out."""


class Looks:
    """The looks of one process, from any thread."""

    def __init__(self, transactions: Transactions, notifier: Notifier) -> None:
        self._transactions = transactions
        self._notifier = notifier
        self._phase = os.urandom(1)[0] / 256
        """Part of the time between looks: a fleet's idle workers must not all look in one instant."""
        self._last: Look | None = None

    def stamp(self) -> int:
        """A number that changes when it is time to look."""
        every_s = TOLD_LOOK_S if self._notifier.listening else LOOK_S
        return self._notifier.heard + int(time.monotonic() / every_s + self._phase)

    def next_due(self, routes: Iterable[int], after: int) -> int | None:
        """When the next waiting delivery of these routes is due, of those due later than ``after``."""
        return self._ask(routes, after).due_at

    def overdue(self) -> bool:
        """Whether any lease or age has run out. A worker that has just looked for work need not ask again."""
        last, now = self._last, self._transactions.estimate()
        if last is None or not last.now <= now <= last.now + _RECENT_US:
            last = self._ask((), -1)
            now = last.now
        return last.ends_at is not None and last.ends_at <= now

    def forget(self) -> None:
        """What had run out has been seen to."""
        self._last = None

    def _ask(self, routes: Iterable[int], after: int) -> Look:
        params = (array(routes), after)
        look = Look._make(self._transactions.peek(lambda tx: tx.rows(sql("look"), params), bare=True)[0])
        self._transactions.observe(look.now)
        self._last = look
        return look
