"""Compile statements ahead of the transaction that runs them."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Any, NoReturn

from sqlalchemy import Connection, Executable, event


class _ExecutionStopped(Exception):
    """A statement has been compiled, and must not be sent."""


def precompile(db: Connection, statements: Sequence[tuple[Executable, dict[str, Any]]]) -> None:
    """Add statements to the engine's cache of compiled SQL, without sending them to the database.

    SQLAlchemy fills that cache only while executing. An entry serves later calls with the same parameter names.
    """

    def stop(*_: object) -> NoReturn:
        raise _ExecutionStopped

    event.listen(db, "before_cursor_execute", stop)
    try:
        for statement, parameters in statements:
            with suppress(_ExecutionStopped):
                db.execute(statement, parameters)
    finally:
        event.remove(db, "before_cursor_execute", stop)
