"""Worker wake-ups: direct calls within this process, and NOTIFY for other processes."""

import logging
import threading
import weakref
from collections.abc import Callable
from typing import Any

lazy import psycopg

from redrive.errors import LedgerError
from redrive.ledger.postgres.commit_watch import OpenTransactions
from redrive.ledger.postgres.listen import IdlePoller, Listener
from redrive.ledger.postgres.transact import Transactions
from redrive.ledger.postgres.tx import PsycopgTx
from redrive.ledger.statements import sql
from redrive.ledger.turn_reviews import ReviewRequests

_log = logging.getLogger("redrive.ledger")


class Notifier:
    """Sender and receiver of worker wake-ups. A missed wake-up only delays work until the next poll."""

    def __init__(self, transactions: Transactions) -> None:
        self._transactions = transactions
        self._workers: list[Callable[[], None]] = []
        self._listener: Listener | None = None
        self._lock = threading.Lock()
        self._closed = False
        self._own_pids: set[int] = set()
        """Backend PIDs of this process's own connections, whose notifications are ignored."""
        self.turn_reviews = ReviewRequests()
        self.notification_count = 0
        """Number of notifications received from other processes."""

    def close(self) -> None:
        """Stop listening."""
        with self._lock:
            self._closed = True
        if self._listener is not None:
            self._listener.stop()

    def close_idle(self) -> None:
        """Stop listening if there is no subscriber. The next one starts a new listener."""
        with self._lock:
            if self._listener is not None and not self._workers:
                self._listener.stop(wait=False)
                # The pool must also stop borrowing the listener's connection.
                self._listener = self._transactions.connections.lender = None

    def subscribe(self, worker: Callable[[], None], poller: IdlePoller | None = None) -> Callable[[], None]:
        """Call ``worker``, from any thread, when there may be new work. Return a function that unsubscribes."""
        url = self._transactions.url
        with self._lock:
            self._workers.append(worker)  # before the listener starts, so that the worker gets its first wake-up
            if url.notify and self._listener is None and not self._closed:
                listener = Listener(url, self._on_notify, self._own_pids, poller)
                try:
                    listener.start()
                except BaseException:
                    self._workers.pop()
                    raise
                # Set last, so that the next subscriber retries if start() fails.
                self._listener = listener
                if url.listen is None:  # another address might lead to another database
                    self._transactions.connections.lender = listener

        def unsubscribe() -> None:
            with self._lock:
                self._workers.remove(worker)

        return unsubscribe

    @property
    def listening(self) -> bool:
        """Whether the LISTEN connection is active."""
        return (listener := self._listener) is not None and listener.connected

    def _on_notify(self) -> None:
        self.notification_count += 1
        self.notify_local()

    def notify_local(self) -> None:
        """Wake this process's workers."""
        for worker in list(self._workers):
            try:
                worker()
            except Exception:  # the write is committed, so its caller must not see an error
                _log.exception("could not notify a worker of new work")

    def notify_all(self) -> None:
        """Wake the workers of every process."""
        self.notify_local()
        if self._transactions.url.notify:
            self.notify_remote()

    def register_sender(self, conn: psycopg.Connection[Any]) -> None:
        """Register a connection that sends NOTIFY, so that this process ignores its own notifications."""
        # A pooler reports a made-up PID, and shares each backend with other processes.
        if not self._transactions.url.pooled and (pid := conn.pgconn.backend_pid) not in self._own_pids:
            self._own_pids.add(pid)
            weakref.finalize(conn, self._own_pids.discard, pid)  # the server may give the PID to another client

    def notify_ended(self, previous: OpenTransactions | None) -> OpenTransactions:
        """Wake all workers if any of the ``previous`` transactions has ended, and return those that are still open.

        Without ``previous``, always wake the workers, and return the transactions that are open now.
        """
        with self._transactions.connection() as conn:
            self.register_sender(conn)
            tx = PsycopgTx(conn, self._transactions.url.schema)
            ((horizon, remaining, _),) = tx.rows(sql("notify_ended"), previous or (None, None))
        current = OpenTransactions(horizon=horizon, remaining=remaining)
        if current != previous:
            self.notify_local()
        return current

    def notify_remote(self) -> None:
        """Wake the workers of all other processes."""
        try:
            with self._transactions.connection() as conn:
                self.register_sender(conn)
                self._transactions.statement(conn, "notify", lambda tx: tx.rows(sql("notify")))
        except LedgerError as exc:
            _log.debug("could not notify workers: %s", exc)
