"""Identification of the sessions that block a migration."""

import threading
from contextlib import closing
from types import TracebackType
from typing import Any, Self

from redrive.errors import RedriveError
from redrive.ledger.migrate import Progress
from redrive.ledger.postgres.connect import CONNECT_TIMEOUT_S, PostgresUrl, connect, translate_errors
from redrive.ledger.postgres.statements import get_statement


class BlockerMonitor:
    """A context manager that records which sessions block ``pid``. It connects only after ``every_s`` seconds."""

    def __init__(self, url: PostgresUrl, pid: int, every_s: float, progress: Progress | None = None) -> None:
        self._url = url
        self._pid = pid
        self._every_s = every_s
        self._progress = progress
        self._done = threading.Event()
        self._blockers: list[tuple[Any, ...]] = []
        self._thread = threading.Thread(target=self._poll, name="redrive-migrate-watch", daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._done.set()
        self._thread.join(2 * CONNECT_TIMEOUT_S)

    def _poll(self) -> None:
        if self._done.wait(self._every_s):
            return
        query = get_statement("migration_blockers", self._url.schema).dollar
        try:
            with closing(connect(self._url)) as conn, translate_errors(self._url.where):
                while not self._done.is_set():
                    if blockers := conn.execute(query, (self._pid,)).fetchall():
                        self._blockers = blockers
                        if self._progress is not None:
                            self._progress(self.wait_reason())
                    self._done.wait(self._every_s)
        except RedriveError:
            return  # The lock timeout is still reported, without the blocker.

    def wait_reason(self) -> str:
        """Describe the wait, for a progress line or an error."""
        return f"waiting for a lock; {self.describe()}"

    def describe(self) -> str:
        """Describe the most recently seen blockers."""
        if not self._blockers:
            return "the blocking session could not be identified"
        return "it is held by " + ", ".join(_describe(*row) for row in self._blockers[:5])


def _describe(
    pid: int | None, user: str | None, application: str | None, state: str | None, seconds: int | None
) -> str:
    if pid is None:
        return "a prepared transaction"
    details = [f"user {user!r}" if user else "", f"application {application!r}" if application else "", state or ""]
    if seconds is not None:
        details.append(f"in a transaction for {seconds} s")
    details_text = ", ".join(part for part in details if part)
    return f"process {pid} ({details_text})" if details_text else f"process {pid}"
