"""The transaction interface shared by all databases and drivers."""

from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from typing import Any, Literal, Protocol

from redrive.domain.delivery import EnqueueResult, NewDelivery

Row = tuple[Any, ...]
Params = Sequence[Any]
Dialect = Literal["sqlite", "postgres"]


class Tx(Protocol):
    """An open transaction.

    A statement is a :class:`~redrive.ledger.statements.StatementName`, or text in its dialect.
    """

    @property
    def dialect(self) -> Dialect:
        """The database's SQL dialect."""
        ...

    @property
    def after_commit(self) -> list[Callable[[], None]]:
        """Callbacks to run after the commit. They never run if the application owns and commits the transaction."""
        ...

    @property
    def ledger(self) -> Enqueuer | None:
        """The ledger that opened this write transaction. None in an application's transaction."""
        ...

    def rows(self, sql: str, params: Params = ()) -> list[Row]:
        """Run a statement and return all its rows."""
        ...

    def run(self, sql: str, params: Params = ()) -> int:
        """Run a statement and return the number of rows changed."""
        ...

    def post(self, sql: str, params: Params = ()) -> None:
        """Run a statement and discard the result. The driver may send it without waiting for a response."""
        ...

    def many(self, sql: str, params: Sequence[Params]) -> int:
        """Run a statement once per parameter set and return the total number of rows changed."""
        ...

    def savepoint(self) -> AbstractContextManager[Savepoint]:
        """Open a savepoint that is rolled back on an exception or by :meth:`Savepoint.undo`."""
        ...

    def refused(self, exc: Exception) -> bool:
        """Return whether ``exc`` is a violation of a CHECK constraint, trigger or unique index."""
        ...


class Enqueuer(Protocol):
    """The methods of :class:`~redrive.ledger.base.Ledger` with which a state transition creates a job."""

    def accept_own(self, tx: Tx, now: int, items: Sequence[NewDelivery]) -> list[EnqueueResult]: ...
    def announce(self) -> None: ...


class Savepoint(Protocol):
    """An open savepoint."""

    def undo(self) -> None:
        """Roll back to the savepoint and keep it open."""
        ...


class BaseTx:
    """The defaults of :class:`Tx`. Subclasses execute statements through a specific driver."""

    __slots__ = ()
    ledger: Enqueuer | None = None

    @property
    def after_commit(self) -> list[Callable[[], None]]:
        """A throwaway list: post-commit callbacks never run if the application owns the transaction."""
        return []

    def rows(self, sql: str, params: Params = ()) -> list[Row]:
        raise NotImplementedError

    def run(self, sql: str, params: Params = ()) -> int:
        raise NotImplementedError

    def post(self, sql: str, params: Params = ()) -> None:
        """Run a statement and discard the result. A subclass may send it without waiting for the response."""
        self.run(sql, params)

    def many(self, sql: str, params: Sequence[Params]) -> int:
        return sum(self.run(sql, values) for values in params)


def int_array(tx: Tx, values: Iterable[int]) -> str:
    """Encode integers as one array parameter in the transaction's dialect."""
    elements = ",".join(map(str, values))
    return f"[{elements}]" if tx.dialect == "sqlite" else f"{{{elements}}}"


type Operation[T] = Callable[[Any, int], T]
"""A transaction body. It receives the open :class:`Tx` and the ledger time in microseconds UTC."""
