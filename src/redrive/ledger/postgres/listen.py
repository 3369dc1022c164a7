"""The LISTEN connection that wakes workers. It only reduces latency, because workers also poll."""

from __future__ import annotations

import logging
import random
import threading
from collections.abc import Callable, Container
from typing import TYPE_CHECKING, Any, Final

from redrive.ledger.postgres.connect import PostgresUrl, connect
from redrive.ledger.postgres.statements import text_of

if TYPE_CHECKING:
    import psycopg

_LOOK_S: Final = 0.5
_ASK_S: Final = 15.0
"""Idle seconds after which the connection is pinged."""
_log = logging.getLogger("redrive.ledger")


class Listener:
    """A thread that calls ``heard()`` on each NOTIFY, and after connecting in case a notification was missed."""

    def __init__(self, url: PostgresUrl, heard: Callable[[], None], own: Container[int]) -> None:
        self._url = url
        self._heard = heard
        self._own = own
        """Backend PIDs of this process's own connections, whose notifications are ignored."""
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, name="redrive-listen", daemon=True)
        self.connected = False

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
                with connect(self._url) as conn:
                    if not self._url.notify:  # this connection detected a pooler
                        return
                    conn.execute(text_of("listen", self._url.schema).dollar)
                    failures = 0
                    self.connected = True
                    self._heard()
                    self._listen(conn)
            except Exception as exc:
                self.connected = False
                if self._stop.is_set():
                    return
                failures += 1
                if failures == 1:
                    _log.warning(
                        "the LISTEN connection failed; polling for new work until it reconnects: %s",
                        str(exc).partition("\n")[0],
                    )
                self._stop.wait(min(0.1 * 2**failures, 10.0) * (0.5 + random.random()))  # noqa: S311 - spreads load

    def _listen(self, conn: psycopg.Connection[Any]) -> None:
        quiet = 0.0
        while not self._stop.is_set():
            said = list(conn.notifies(timeout=_LOOK_S, stop_after=1))
            if said:
                quiet = 0.0
                if any(one.pid not in self._own for one in said):
                    self._heard()
                continue
            quiet += _LOOK_S
            if quiet >= _ASK_S:
                quiet = 0.0
                conn.execute(text_of("ping", self._url.schema).dollar)
