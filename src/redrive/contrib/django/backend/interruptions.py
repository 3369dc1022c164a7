"""Recognizes the exceptions that mean a task's database was unavailable, rather than that the task is faulty."""

import re
from typing import Final

from django import db

from redrive.errors import LedgerReadOnly, LedgerUnavailable
from redrive.ledger.postgres.connect import get_sqlstate, is_connection_lost

_CONNECTION_MESSAGE: Final = re.compile(r"connect|consuming input|host|server|SSL")
"""The driver reports network errors and pool timeouts without a SQLSTATE, but also misuse, such as a closed cursor."""


def is_database_outage(exc: BaseException) -> bool:
    """Return whether PostgreSQL closed the connection, was unreachable or read-only, or its pool timed out."""
    if isinstance(exc, BaseExceptionGroup):
        return all(map(is_database_outage, exc.exceptions))
    if isinstance(exc, LedgerUnavailable | LedgerReadOnly):  # the task was enqueuing another
        return True
    is_from_postgres = isinstance(exc, db.Error) and type(exc.__cause__).__module__.startswith("psycopg")
    return (
        is_from_postgres and is_connection_lost(exc) and bool(get_sqlstate(exc) or _CONNECTION_MESSAGE.search(str(exc)))
    )
