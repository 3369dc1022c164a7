"""Batched writes of enqueue and publish requests, with retries after lost connections and responses."""

from __future__ import annotations

import asyncio
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, Final

from redrive.errors import LedgerError, LedgerReadOnly
from redrive.ledger.base import WriteRequest
from redrive.ledger.postgres import accept
from redrive.ledger.postgres.connect import lost, state_of
from redrive.ledger.postgres.notify import Notifier
from redrive.ledger.postgres.transact import PATIENCE_S, Transactions, backoff
from redrive.ledger.postgres.tx import PostgresTx
from redrive.ledger.statements import sql

MOST_STOPS: Final = 8
"""Lock timeouts allowed per batch before blocked parts are set aside instead of being split further."""


class PendingWrite:
    """A queued enqueue or publish request. ``deliver`` passes its result to the caller, in ``loop`` if set."""

    __slots__ = ("deliver", "error", "loop", "maybe_committed", "order", "rejected", "result", "since", "tries")

    def __init__(
        self,
        order: WriteRequest[Any],
        rejected: Mapping[str, int],
        deliver: Callable[[PendingWrite], None],
        loop: asyncio.AbstractEventLoop | None,
    ) -> None:
        self.order = order
        self.rejected = rejected
        self.deliver = deliver
        self.loop = loop
        self.result: Any = None
        self.error: BaseException | None = None
        self.maybe_committed = False
        """Whether an earlier try got no response. Rows that it inserted must not be reported as duplicates."""
        self.since = time.monotonic()
        self.tries = 0
        """Number of tries since the request was set aside to wait for a lock."""


class RequestWriter:
    """The writer of one process's enqueue and publish requests. ``stamped`` identifies the expected ledger."""

    def __init__(self, transactions: Transactions, notifier: Notifier, stamped: str) -> None:
        self._transactions = transactions
        self._notifier = notifier
        self._stamped = stamped
        self._connections = transactions.connections
        self._stored: set[int] = set()
        self._uncounted: Counter[str] = Counter()
        self._lock = threading.Lock()

    def close(self) -> None:
        """Do nothing. The connections belong to the ledger's pool."""

    def stored(self, policies: Iterable[int]) -> bool:
        """Return whether these policy versions have been stored. A failover may have lost them since."""
        return self._stored.issuperset(policies)

    def store_policies(self, policies: dict[int, str]) -> None:
        """Store new retry policies in a transaction of their own.

        Inserting them in the application's transaction would block other producers until it ended.
        """
        missing = {version: spec for version, spec in policies.items() if version not in self._stored}
        if missing:
            self._transactions.write(lambda tx, now: tx.many(sql("policy_insert"), sorted(missing.items())), "policy")
            self._stored.update(missing)

    def write(self, group: list[PendingWrite], notify: bool) -> list[PendingWrite]:
        """Write a batch in one statement and set each request's result or error.

        A failing batch is bisected so that one request cannot fail or block the others. Return the requests that were
        not written because another transaction holds a lock they need.
        """
        blocked: list[PendingWrite] = []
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
                elif half and not _disconnected(exc):
                    parts += [part[half:], part[:half]]
                else:
                    for pending in part if not _disconnected(exc) else sum(parts, part):
                        pending.error = exc
                    if _disconnected(exc):
                        break
            else:
                notify = False
                self._notifier.tell_own()
        return blocked

    def write_aside(self, pending: PendingWrite, notify: bool, brief: bool) -> bool:
        """Retry one blocked request and set its result or error. Return False if it is still blocked.

        The lock timeout is 1 s, or 50 ms if ``brief`` is set.
        """
        pending.error = None
        try:
            self._write([pending], (accept.NOTIFY if notify else 0) | (accept.BRIEF if brief else accept.PATIENT))
        except Exception as exc:
            pending.error = exc
            return not _blocked(exc)
        self._notifier.tell_own()
        return True

    def _write(self, group: list[PendingWrite], mode: int) -> None:
        orders = [pending.order for pending in group]
        policies: dict[int, str] = {}
        for order in orders:
            policies.update(accept.policies_of(order))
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
                        conn, "enqueue", partial(self._take_all, orders, now, policies)
                    )
                break
            except LedgerError as exc:
                gone = _disconnected(exc) or isinstance(exc, LedgerReadOnly)
                if not (gone or _rolled_back(exc)) or time.monotonic() >= began + PATIENCE_S:
                    raise
                for pending in group:
                    pending.maybe_committed = pending.maybe_committed or gone
                failures += 1
                time.sleep(backoff(failures))
        with self._lock:
            if not self.stored(policies):  # a rejected call stores nothing, not even its policies
                taken = [order for order, result in zip(orders, results, strict=True) if not accept.refused(result)]
                self._stored.update(*map(accept.policies_of, taken))
            for pending in group:
                self._uncounted.update(pending.rejected)
            uncounted, self._uncounted = self._uncounted, Counter()
        for pending, result in zip(group, results, strict=True):
            pending.result = result
        if uncounted:
            self._count(uncounted)

    def _take_all(
        self, orders: list[WriteRequest[Any]], mode: int, policies: dict[int, str], tx: PostgresTx
    ) -> list[Any]:
        return accept.take_all(tx, self._stamped, orders, mode, policies)

    def _count(self, counts: Counter[str]) -> None:
        """Increment the counters of rejected calls. On any error, keep the counts for the next write."""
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


def _disconnected(exc: BaseException) -> bool:
    return isinstance(exc, LedgerError) and exc.__cause__ is not None and lost(exc.__cause__)


def _blocked(exc: BaseException) -> bool:
    return _state(exc) == "55P03"


def _rolled_back(exc: BaseException) -> bool:
    """Return whether the server rolled back because of a deadlock or serialization failure."""
    return (_state(exc) or "").startswith("40")
