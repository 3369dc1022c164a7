"""Batched writes of enqueue and publish requests, with retries after lost connections and responses."""

import asyncio
import json
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, Final

from redrive.errors import LedgerError, LedgerReadOnly
from redrive.ledger.base import WriteRequest
from redrive.ledger.postgres import accept
from redrive.ledger.postgres.connect import get_sqlstate, is_connection_lost
from redrive.ledger.postgres.notify import Notifier
from redrive.ledger.postgres.transact import RETRY_TIMEOUT_S, Transactions, backoff
from redrive.ledger.postgres.tx import PostgresTx
from redrive.ledger.statements import sql

MAX_LOCK_TIMEOUTS: Final = 8
"""Lock timeouts allowed per batch before blocked parts are set aside instead of being split further."""


class PendingWrite:
    """A queued enqueue or publish request. ``deliver`` passes its result to the caller, in ``loop`` if set."""

    __slots__ = ("deliver", "error", "loop", "maybe_committed", "queued_at", "rejected", "request", "result", "tries")

    def __init__(
        self,
        order: WriteRequest[Any],
        rejected: Mapping[str, int],
        deliver: Callable[[PendingWrite], None],
        loop: asyncio.AbstractEventLoop | None,
    ) -> None:
        self.request = order
        self.rejected = rejected
        """Counts of earlier rejected calls, by error code, to be recorded along with this request."""
        self.deliver = deliver
        """Passes the result or error to the waiting caller. It is called in ``loop`` if that is set."""
        self.loop = loop
        self.result: Any = None
        self.error: BaseException | None = None
        self.maybe_committed = False
        """Whether an earlier try got no response. Rows that it inserted must not be reported as duplicates."""
        self.queued_at = time.monotonic()
        self.tries = 0
        """Number of tries since the request was set aside to wait for a lock."""


class RequestWriter:
    """The writer of one process's enqueue and publish requests. ``stamped`` identifies the expected ledger."""

    def __init__(self, transactions: Transactions, notifier: Notifier, stamped: str) -> None:
        self._transactions = transactions
        self._notifier = notifier
        self._ledger_identity = stamped
        """``environment@creation time`` of the expected ledger. Writes to any other ledger are rejected."""
        self._connections = transactions.connections
        self._stored_policies: set[int] = set()
        """The versions of the retry policies that this process has already written."""
        self._unrecorded_rejections: Counter[str] = Counter()
        """Counts of rejected calls, by error code, that are not yet in the database."""
        self._lock = threading.Lock()

    def has_policies(self, policies: Iterable[int]) -> bool:
        """Return whether these policy versions have been stored. A failover may have lost them since."""
        return self._stored_policies.issuperset(policies)

    def store_policies(self, policies: dict[int, str]) -> None:
        """Store new retry policies in a transaction of their own.

        Inserting them in the application's transaction would block other producers until it ended.
        """
        missing = {version: spec for version, spec in policies.items() if version not in self._stored_policies}
        if not missing:
            return

        def insert(tx: PostgresTx, now: int = 0) -> None:
            tx.run(sql("policies_insert"), (json.dumps(missing),))

        try:
            with self._connections.use() as conn:
                self._transactions.statement(conn, "policy", insert)
        except LedgerError as exc:
            if not _is_disconnect(exc):
                raise
            self._transactions.write(insert, "policy")  # this waits for the server, but takes more round trips
        self._stored_policies.update(missing)

    def write(self, group: list[PendingWrite], notify: bool) -> list[PendingWrite]:
        """Write a batch in one statement and set each request's result or error.

        A failing batch is bisected so that one request cannot fail or block the others. Return the requests that were
        not written because another transaction holds a lock they need.
        """
        blocked: list[PendingWrite] = []
        parts = [group]
        lock_timeouts = 0
        while parts:
            part = parts.pop()
            half = len(part) // 2
            try:
                self._write(part, accept.MODE_SHORT_WAIT | (accept.MODE_NOTIFY if notify else 0))
            except Exception as exc:
                if _is_lock_timeout(exc):
                    lock_timeouts += 1
                    if half and lock_timeouts <= MAX_LOCK_TIMEOUTS:
                        parts += [part[half:], part[:half]]
                    else:
                        blocked += part
                elif half and not _is_disconnect(exc):
                    parts += [part[half:], part[:half]]
                else:
                    for pending in part if not _is_disconnect(exc) else sum(parts, part):
                        pending.error = exc
                    if _is_disconnect(exc):
                        break
            else:
                notify = False
                self._notifier.notify_local()
        return blocked

    def write_aside(self, pending: PendingWrite, notify: bool, brief: bool) -> bool:
        """Retry one blocked request and set its result or error. Return False if it is still blocked.

        The lock timeout is 1 s, or 50 ms if ``brief`` is set.
        """
        pending.error = None
        try:
            self._write(
                [pending],
                (accept.MODE_NOTIFY if notify else 0) | (accept.MODE_SHORT_WAIT if brief else accept.MODE_LONG_WAIT),
            )
        except Exception as exc:
            pending.error = exc
            return not _is_lock_timeout(exc)
        self._notifier.notify_local()
        return True

    def _write(self, group: list[PendingWrite], mode: int) -> None:
        """Write a batch of requests in one statement, retrying after a lost connection or a rollback."""
        requests = [pending.request for pending in group]
        policies: dict[int, str] = {}
        for request in requests:
            policies.update(accept.policies_of(request))
        started_at = time.monotonic()
        failures = 0
        while True:
            try:
                with self._connections.use(fresh=failures > 0) as conn:
                    self._notifier.register_sender(conn)
                    maybe_committed = any(pending.maybe_committed for pending in group)
                    since = min(pending.queued_at for pending in group)
                    attempt_mode = mode | (accept.retry_mode(time.monotonic() - since) if maybe_committed else 0)
                    results = self._transactions.statement(
                        conn, "enqueue", partial(self._write_requests, requests, attempt_mode, policies)
                    )
                break
            except LedgerError as exc:
                connection_lost = _is_disconnect(exc) or isinstance(exc, LedgerReadOnly)
                if not (connection_lost or _is_rollback(exc)) or time.monotonic() >= started_at + RETRY_TIMEOUT_S:
                    raise
                for pending in group:
                    pending.maybe_committed = pending.maybe_committed or connection_lost
                failures += 1
                time.sleep(backoff(failures))
        with self._lock:
            if not self.has_policies(policies):  # a rejected call stores nothing, not even its policies
                accepted_requests = [
                    request for request, result in zip(requests, results, strict=True) if not accept.is_rejected(result)
                ]
                self._stored_policies.update(*map(accept.policies_of, accepted_requests))
            for pending in group:
                self._unrecorded_rejections.update(pending.rejected)
            rejection_counts, self._unrecorded_rejections = self._unrecorded_rejections, Counter()
        for pending, result in zip(group, results, strict=True):
            pending.result = result
        if rejection_counts:
            self._count(rejection_counts)

    def _write_requests(
        self, requests: list[WriteRequest[Any]], mode: int, policies: dict[int, str], tx: PostgresTx
    ) -> list[Any]:
        return accept.write_requests(tx, self._ledger_identity, requests, mode, policies)

    def _count(self, counts: Counter[str]) -> None:
        """Increment the counters of rejected calls. On any error, keep the counts for the next write."""
        try:
            with self._connections.use() as conn:
                self._transactions.statement(
                    conn, "count", lambda tx: tx.many(sql("rejection_count"), sorted(counts.items()))
                )
        except Exception:
            with self._lock:
                self._unrecorded_rejections.update(counts)


def _sqlstate(exc: BaseException) -> str | None:
    return None if exc.__cause__ is None else get_sqlstate(exc.__cause__)


def _is_disconnect(exc: BaseException) -> bool:
    return isinstance(exc, LedgerError) and exc.__cause__ is not None and is_connection_lost(exc.__cause__)


def _is_lock_timeout(exc: BaseException) -> bool:
    return _sqlstate(exc) == "55P03"


def _is_rollback(exc: BaseException) -> bool:
    """Return whether the server rolled back because of a deadlock or serialization failure."""
    return (_sqlstate(exc) or "").startswith("40")
