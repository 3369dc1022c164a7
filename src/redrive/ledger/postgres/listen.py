"""The LISTEN connection that wakes workers. It only reduces latency, because workers also poll."""

import logging
import random
import select
import threading
import time
from collections.abc import Callable, Container
from typing import Any, Final, Protocol

lazy import psycopg

from redrive.ledger.postgres.connect import PostgresUrl, connect_listener
from redrive.ledger.postgres.connections import PostgresSession, QueryPlans
from redrive.ledger.postgres.statements import get_statement

_POLL_S: Final = 0.5
_PING_S: Final = 15.0
"""Idle seconds after which the connection is pinged."""
_log = logging.getLogger("redrive.ledger")


class IdlePoller(Protocol):
    """The polls of idle workers, which the listener's thread runs for them."""

    def next_poll_s(self) -> float:
        """Return the seconds until the next poll."""

    def poll_watches(self) -> None:
        """Poll for the waiting workers. Once the listener has disconnected, make them poll for themselves."""


class Listener:
    """A thread that calls ``heard()`` on each NOTIFY, and after connecting in case a notification was missed.

    It lends its connection (``connections.Lender``), so that an idle worker needs no other. Between
    notifications, it runs the polls of ``poller``.
    """

    def __init__(
        self, url: PostgresUrl, heard: Callable[[], None], own: Container[int], poller: IdlePoller | None = None
    ) -> None:
        self._poller = poller
        self._url = url
        self._wake_workers = heard
        self._own_pids = own
        """Backend PIDs of this process's own connections, whose notifications are ignored."""
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, name="redrive-listen", daemon=True)
        self._in_use = threading.Lock()
        """Held while the listener thread or a borrower (see :meth:`lend`) uses the connection."""
        self._session: PostgresSession | None = None

    @property
    def connected(self) -> bool:
        """Whether the connection is listening."""
        return (session := self._session) is not None and not session.conn.closed

    def lend(self, within_s: float) -> PostgresSession | None:
        """Return the connection for exclusive use, or None if it is closed or stays in use for ``within_s`` seconds."""
        if not self._in_use.acquire(timeout=within_s):
            return None
        if self.connected:
            return self._session
        self._in_use.release()
        return None

    def take_back(self) -> None:
        """Take back the connection that :meth:`lend` handed out, and process the notifications received meanwhile."""
        try:
            if self.connected and self._session is not None:
                self._dispatch(self._session.conn)
        finally:
            self._in_use.release()

    def start(self) -> None:
        """Start the listener thread."""
        self._thread.start()

    def stop(self, *, wait: bool = True) -> None:
        """Stop, and by default wait for the thread."""
        self._stop.set()
        if wait:
            self._thread.join()

    def _run(self) -> None:
        failures = 0
        while not self._stop.is_set():
            try:
                with connect_listener(self._url) as conn:
                    if not self._url.notify:  # this connection detected a pooler
                        return
                    conn.pgconn.notify_handler = self._on_notification  # called during a borrower's statements
                    conn.execute(get_statement("listen", self._url.schema).dollar)
                    failures, descriptor = 0, conn.fileno()  # a borrower may close the connection
                    self._session = PostgresSession(conn, QueryPlans(self._url.schema))
                    try:
                        self._wake_workers()
                        self._listen(conn, descriptor)
                    finally:
                        with self._in_use:
                            self._session = None
                        self._poll()
            except Exception as exc:
                if self._stop.is_set():
                    return
                failures += 1
                if failures == 1:
                    _log.warning(
                        "the LISTEN connection failed; polling for new work until it reconnects: %s",
                        str(exc).partition("\n")[0],
                    )
                self._stop.wait(min(0.1 * 2**failures, 10.0) * (0.5 + random.random()))  # noqa: S311 - spreads load

    def _listen(self, conn: psycopg.Connection[Any], descriptor: int) -> None:
        """Wait for notifications without holding the connection. Raise once it is lost."""
        socket = select.poll()
        socket.register(descriptor, select.POLLIN)
        ping_at, poll_at = time.monotonic() + _PING_S, self._poll()
        while not self._stop.is_set():
            if time.monotonic() >= poll_at:
                poll_at = self._poll()
            if socket.poll(_seconds_until(poll_at) * 1000):
                ping_at = time.monotonic() + _PING_S
            if not self._in_use.acquire(timeout=_seconds_until(poll_at)):
                continue  # a borrower's slow statement must not delay the poll
            try:
                conn.pgconn.consume_input()
                self._dispatch(conn)
                if time.monotonic() >= ping_at:
                    ping_at = time.monotonic() + _PING_S
                    conn.execute(get_statement("ping", self._url.schema).dollar)
            finally:
                self._in_use.release()

    def _poll(self) -> float:
        """Run the idle workers' poll, and return the monotonic time of the next one."""
        if self._poller is None:
            return time.monotonic() + _POLL_S
        self._poller.poll_watches()
        return time.monotonic() + self._poller.next_poll_s()

    def _dispatch(self, conn: psycopg.Connection[Any]) -> None:
        while notification := conn.pgconn.notifies():
            self._on_notification(notification)

    def _on_notification(self, notification: psycopg.pq.PGnotify) -> None:
        if notification.be_pid not in self._own_pids:
            self._wake_workers()


def _seconds_until(deadline: float) -> float:
    return max(0.0, deadline - time.monotonic())
