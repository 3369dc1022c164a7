"""Starts an eager sandbox's jobs when a SQLAlchemy transaction has committed and released its connections."""

import contextlib
from collections.abc import Callable, Iterator
from typing import Any
from unittest.mock import patch
from weakref import WeakKeyDictionary, WeakSet

from sqlalchemy import Connection, RootTransaction, event
from sqlalchemy.orm import Session, SessionTransaction
from sqlalchemy.util import await_only

from redrive.ledger.callers import unwrap_session
from redrive.testing.eager import EagerRunner
from redrive.testing.mirror import transaction_owner
from redrive.testing.open_connections import connections_of


class CommitWatcher:
    """Follows the transactions that have enqueued jobs."""

    def __init__(self, runner: EagerRunner) -> None:
        self._runner = runner
        self._watched: WeakKeyDictionary[object, bool] = WeakKeyDictionary()
        """Whether each transaction has an async driver."""
        self._committed: WeakSet[SessionTransaction] = WeakSet()

    def watch(self, caller: Any) -> None:
        """Run the jobs when a session or connection commits. A driver's own connection does not report commits."""
        caller = unwrap_session(caller)
        caller = getattr(caller, "sync_session", getattr(caller, "sync_connection", caller))
        if not isinstance(caller, Session | Connection) or not caller.in_transaction():
            return
        if isinstance(owner := transaction_owner(caller), Connection):
            self._watched[owner.get_transaction()] = owner.dialect.is_async
        else:
            self._watched[owner] = any(connection.dialect.is_async for connection in connections_of(owner))

    @contextlib.contextmanager
    def installed(self) -> Iterator[None]:
        """Follow SQLAlchemy's commits during the block."""
        original_commit = RootTransaction._do_commit

        def commit(transaction: RootTransaction) -> None:
            original_commit(transaction)
            self._run_jobs(transaction)

        listeners: list[tuple[str, Callable[..., None]]] = [
            ("after_commit", self._on_session_commit),
            ("after_transaction_end", self._on_session_end),
        ]
        with contextlib.ExitStack() as stack:
            for name, listener in listeners:
                event.listen(Session, name, listener)
                stack.callback(event.remove, Session, name, listener)
            stack.enter_context(patch.object(RootTransaction, "_do_commit", commit))
            yield

    def _on_session_commit(self, session: Session) -> None:
        if not session.in_nested_transaction() and (transaction := session.get_transaction()) is not None:
            self._committed.add(transaction)

    def _on_session_end(self, session: Session, transaction: SessionTransaction) -> None:
        if transaction in self._committed:
            self._run_jobs(transaction)

    def _run_jobs(self, transaction: object) -> None:
        if transaction not in self._watched:
            return
        if self._watched.pop(transaction):
            await_only(self._runner.run_async())
        else:
            self._runner.run()
