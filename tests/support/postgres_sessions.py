"""Sessions of PostgreSQL that are used again: what a server does for a new one costs more than most tests do with it.

A closed ledger's sessions are reset, and stay open for the next ledger at the same database. A session like new still
knows what the server has read of its catalog and its functions.
"""

import os
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from unittest import mock

import psycopg
from psycopg import pq

MAX_IDLE_SESSIONS = 12
"""Sessions that may wait for their next use, of each kind."""


@contextmanager
def reused_sessions(url: str) -> Iterator[None]:
    """Meanwhile ledgers at the database of this URL get sessions that earlier ones have closed."""
    database_url, owner = url.partition("?")[0], os.getpid()
    connect = psycopg.connect
    with connect(url) as first:
        pass
    closed = first.pgconn
    idle: dict[tuple[str, str], list[pq.abc.PGconn]] = defaultdict(list)

    class Session(psycopg.Connection[Any]):
        kind: tuple[str, str]

        def close(self) -> None:
            if self.closed or os.getpid() != owner or len(idle[self.kind]) >= MAX_IDLE_SESSIONS or not self._reset():
                super().close()
                return
            idle[self.kind].append(self.pgconn)
            self.pgconn, self._closed = closed, True

        def _reset(self) -> bool:
            """As it began. Refused within a transaction, and by a server that has ended the session."""
            return self.pgconn.exec_(b"DISCARD ALL").status == pq.ExecStatus.COMMAND_OK

    def session(conninfo: str = "", **options: Any) -> psycopg.Connection[Any]:
        if conninfo.partition("?")[0] != database_url or os.getpid() != owner or "options" not in options:
            return connect(conninfo, **options)
        kind = conninfo, options["options"]
        if idle[kind]:
            connection = Session(idle[kind].pop())
            connection.autocommit = options["autocommit"]
            connection.prepare_threshold = options["prepare_threshold"]
            connection.cursor_factory = options["cursor_factory"]
        else:
            connection = Session.connect(conninfo, **options)
        connection.kind = kind
        return connection

    with mock.patch.object(psycopg, "connect", session):
        yield
    for waiting in idle.values():
        for pgconn in waiting:
            pgconn.finish()
