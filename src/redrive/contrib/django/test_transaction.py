"""Lets a sandbox work inside the transaction of a ``TestCase``, which other connections cannot see into."""

import contextlib
import sqlite3
from collections.abc import Callable, Iterator
from functools import partial
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from django.db import connections

from redrive.ledger.base import Ledger
from redrive.ledger.tx import Operation


class SavepointMirror:
    """A connection to the sandbox's SQLite ledger that repeats the savepoints of a test's Django connection.

    In a ``TestCase``, each ``atomic()`` block is a savepoint. Releasing the outermost one commits the block's jobs to
    the ledger, and rolling one back discards them.
    """

    def __init__(self, django_connection: Any, ledger: Ledger) -> None:
        self._django_connection = django_connection
        self._ledger = ledger
        self._savepoints: list[str] = []
        self.after_commit: Callable[[], None] | None = None
        """Called once, when the outermost ``atomic()`` block ends."""

    @contextlib.contextmanager
    def installed(self) -> Iterator[None]:
        """Follow the Django connection's savepoints, and accept it as ``connection=``, during the block."""
        self._sqlite = sqlite3.connect(self._ledger.where, timeout=30, isolation_level=None, check_same_thread=False)
        replacements: list[tuple[object, str, Callable[..., Any]]] = [
            (self._django_connection, "_savepoint", self._begin),
            (self._django_connection, "_savepoint_commit", self._release),
            (self._django_connection, "_savepoint_rollback", self._roll_back),
            (self._ledger, "run_in", self._run_in),
        ]
        with contextlib.closing(self._sqlite), contextlib.ExitStack() as stack:
            self._sqlite.execute("PRAGMA wal_autocheckpoint = 0")  # checkpoints are left to the ledger
            for owner, name, method in replacements:
                stack.enter_context(patch.object(owner, name, partial(method, getattr(owner, name))))
            yield

    @property
    def is_open(self) -> bool:
        """Whether the test is in an ``atomic()`` block that began inside the sandbox."""
        return bool(self._savepoints)

    def transaction_of(self, django_connection: Any) -> sqlite3.Connection | None:
        """Return the ledger transaction that stands for a Django connection's ``atomic()`` block, if any."""
        return self._sqlite if self.is_open and django_connection is self._django_connection else None

    def _begin(self, original: Callable[[str], None], name: str) -> None:
        original(name)
        self._sqlite.execute(f'SAVEPOINT "{name}"')
        self._savepoints.append(name)

    def _release(self, original: Callable[[str], None], name: str) -> None:
        original(name)
        if name in self._savepoints:
            self._sqlite.execute(f'RELEASE "{name}"')
            del self._savepoints[self._savepoints.index(name) :]
        if not self.is_open and (callback := self.after_commit) is not None:
            self.after_commit = None
            callback()

    def _roll_back(self, original: Callable[[str], None], name: str) -> None:
        original(name)
        if name in self._savepoints:
            self._sqlite.execute(f'ROLLBACK TO "{name}"')
            del self._savepoints[self._savepoints.index(name) + 1 :]

    def _run_in(self, original: Callable[..., Any], connection: Any, operation: Operation[Any]) -> Any:
        if not hasattr(connection, "vendor") or connection.alias != self._django_connection.alias:
            return original(connection, operation)
        if self.is_open:
            return original(self._sqlite, operation)
        with self._sqlite:
            self._sqlite.execute("BEGIN IMMEDIATE")
            return original(self._sqlite, operation)


@contextlib.contextmanager
def shared_with_all_threads(test_connections: list[Any]) -> Iterator[None]:
    """Make every thread use the test's connections during the block, so that jobs see its uncommitted rows."""
    by_alias = SimpleNamespace(**{connection.alias: connection for connection in test_connections})
    with contextlib.ExitStack() as stack:
        for connection in test_connections:
            connection.inc_thread_sharing()
            stack.callback(connection.dec_thread_sharing)
        stack.enter_context(patch.object(connections, "_connections", by_alias))
        yield
