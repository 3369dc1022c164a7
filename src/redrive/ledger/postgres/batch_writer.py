"""Writing groups of orders: each is answered once it is durable, through lost connections and lost answers."""

from __future__ import annotations

import asyncio
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, Final

from redrive.errors import LedgerError, LedgerReadOnly
from redrive.ledger.base import Order
from redrive.ledger.postgres import accept
from redrive.ledger.postgres.connect import lost, state_of
from redrive.ledger.postgres.connections import Connections
from redrive.ledger.postgres.notify import Notifier
from redrive.ledger.postgres.transact import PATIENCE_S, Transactions, backoff
from redrive.ledger.postgres.tx import PostgresTx
from redrive.ledger.statements import sql

MOST_STOPS: Final = 8
"""Times that one group is stopped by others' transactions before all that is left of it is put aside."""


class PendingOrder:
    """An order that was handed in and not answered yet; ``deliver`` answers it, in ``loop`` if there is one."""

    __slots__ = ("deliver", "error", "loop", "maybe_committed", "order", "rejected", "result", "since", "tries")

    def __init__(
        self,
        order: Order[Any],
        rejected: Mapping[str, int],
        deliver: Callable[[PendingOrder], None],
        loop: asyncio.AbstractEventLoop | None,
    ) -> None:
        self.order = order
        self.rejected = rejected
        self.deliver = deliver
        self.loop = loop
        self.result: Any = None
        self.error: BaseException | None = None
        self.maybe_committed = False
        """The answer to an earlier try was lost: what this one finds of its own is no repeat."""
        self.since = time.monotonic()
        self.tries = 0
        """Turns that it had since it was put aside."""


class OrderWriter:
    """Writes the orders of one process. ``stamped`` says which ledger it must be."""

    def __init__(self, transactions: Transactions, notifier: Notifier, stamped: str) -> None:
        self._transactions = transactions
        self._notifier = notifier
        self._stamped = stamped
        self._connections = Connections(transactions.url, 2)
        self._stored: set[int] = set()
        self._uncounted: Counter[str] = Counter()
        self._lock = threading.Lock()

    def close(self) -> None:
        """Close the connection."""
        self._connections.close()

    def stored(self, policies: Iterable[int]) -> bool:
        """Whether these policies are known to be on the ledger."""
        return self._stored.issuperset(policies)

    def store_policies(self, policies: dict[int, str]) -> None:
        """Put policies on the ledger in a transaction of our own: in a caller's, others would have to wait for it."""
        missing = {version: spec for version, spec in policies.items() if version not in self._stored}
        if missing:
            self._transactions.write(lambda tx, now: tx.many(sql("policy_insert"), sorted(missing.items())), "policy")
            self._stored.update(missing)

    def write(self, group: list[PendingOrder], notify: bool) -> list[PendingOrder]:
        """Accept a group's orders in one statement; sets each one's result or error.

        Returns those that would have to wait for somebody's open transaction: they were not written, nor were others
        kept waiting for them. Orders that the database cannot take keep no other out.
        """
        blocked: list[PendingOrder] = []
        parts = [group]
        stops = 0
        while parts:
            part = parts.pop()
            half = len(part) // 2
            try:
                self._write(part, accept.BRIEF | (accept.NOTIFY if notify else 0))
            except Exception as exc:
                if _blocked(exc):
                    stops += 1
                    if half and stops <= MOST_STOPS:
                        parts += [part[half:], part[:half]]
                    else:
                        blocked += part
                elif half and not _gone(exc):
                    parts += [part[half:], part[:half]]
                else:
                    for pending in part if not _gone(exc) else sum(parts, part):
                        pending.error = exc
                    if _gone(exc):
                        break
            else:
                notify = False
                self._notifier.tell_own()
        return blocked

    def write_aside(self, pending: PendingOrder, notify: bool, brief: bool) -> bool:
        """Accept one order, waiting up to a second for others' transactions, or only briefly; sets its result or error.

        False: it is not written, since somebody's transaction went on.
        """
        pending.error = None
        try:
            self._write([pending], (accept.NOTIFY if notify else 0) | (accept.BRIEF if brief else accept.PATIENT))
        except Exception as exc:
            pending.error = exc
            return not _blocked(exc)
        self._notifier.tell_own()
        return True

    def _write(self, group: list[PendingOrder], mode: int) -> None:
        orders = [pending.order for pending in group]
        policies: dict[int, str] = {}
        for order in orders:
            policies.update(accept.policies_of(order))
        missing = {version: spec for version, spec in policies.items() if version not in self._stored}
        began = time.monotonic()
        failures = 0
        while True:
            try:
                with self._connections.use(fresh=failures > 0) as conn:
                    self._notifier.notifies_on(conn)
                    maybe = any(pending.maybe_committed for pending in group)
                    since = min(pending.since for pending in group)
                    now = mode | (accept.again(time.monotonic() - since) if maybe else 0)
                    results = self._transactions.statement(
                        conn, "enqueue", partial(self._take_all, orders, now, missing)
                    )
                break
            except LedgerError as exc:
                gone = _gone(exc) or isinstance(exc, LedgerReadOnly)
                if not (gone or _again(exc)) or time.monotonic() >= began + PATIENCE_S:
                    raise
                for pending in group:
                    pending.maybe_committed = pending.maybe_committed or gone
                failures += 1
                time.sleep(backoff(failures))
        with self._lock:
            if missing:  # of a refused call there is nothing on the ledger, its policies included
                taken = [order for order, result in zip(orders, results, strict=True) if not accept.refused(result)]
                self._stored.update(*map(accept.policies_of, taken))
            for pending in group:
                self._uncounted.update(pending.rejected)
            uncounted, self._uncounted = self._uncounted, Counter()
        for pending, result in zip(group, results, strict=True):
            pending.result = result
        if uncounted:
            self._count(uncounted)

    def _take_all(self, orders: list[Order[Any]], mode: int, policies: dict[int, str], tx: PostgresTx) -> list[Any]:
        return accept.take_all(tx, self._stamped, orders, mode, policies)

    def _count(self, counts: Counter[str]) -> None:
        """Count refused calls. What cannot be counted now, for whatever reason, goes with the next write."""
        try:
            with self._connections.use() as conn:
                self._transactions.statement(
                    conn, "count", lambda tx: tx.many(sql("rejection_count"), sorted(counts.items()))
                )
        except Exception:
            with self._lock:
                self._uncounted.update(counts)


def _state(exc: BaseException) -> str | None:
    return None if exc.__cause__ is None else state_of(exc.__cause__)


def _gone(exc: BaseException) -> bool:
    return isinstance(exc, LedgerError) and exc.__cause__ is not None and lost(exc.__cause__)


def _blocked(exc: BaseException) -> bool:
    return _state(exc) == "55P03"


def _again(exc: BaseException) -> bool:
    """Whether the server has undone it, for the sake of others: a deadlock, a serialization failure."""
    return (_state(exc) or "").startswith("40")
