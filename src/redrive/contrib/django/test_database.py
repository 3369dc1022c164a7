"""Keeps the ledger in step with the database that Django's test runner creates, clones, flushes and destroys."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from django.db.backends.base.creation import BaseDatabaseCreation

from redrive.contrib.django.application import app
from redrive.contrib.django.databases import is_testing, temporary_database
from redrive.errors import RedriveError
from redrive.ledger import opening
from redrive.ledger.tables.location import record_location
lazy from redrive.runtime.internals import AppInternals


def default_to_file() -> None:
    """Put an unnamed SQLite test database in a file, because a ledger cannot be in memory."""
    test = app.connection.settings_dict["TEST"]
    if app.connection.vendor == "sqlite" and not test["NAME"]:
        test["NAME"] = str(temporary_database())


def follow_clones() -> None:
    """Let each parallel test process run workers on its clone of the test database."""
    creation = app.connection.creation
    creation.setup_worker_connection = partial(_connect_to_clone, creation, creation.setup_worker_connection)


def _connect_to_clone(creation: Any, default: Callable[[int], None], worker_id: int) -> None:
    if creation.connection.vendor == "sqlite" and not creation.connection.is_in_memory_db():
        # With forkserver and spawn, Django would copy the clone into memory, where the ledger cannot share it.
        BaseDatabaseCreation.setup_worker_connection(creation, worker_id)
    else:
        default(worker_id)
    with suppress(RedriveError):  # a run whose tests use no database has no ledger
        declare_original()


def declare_original() -> None:
    """Record the location of a test ledger, which may come from a template, a cached file or another process."""
    if app.has_test_database:
        with opening.unchecked_reader(app.url) as tx:
            record_location(tx)


def disconnect_when_needed() -> None:
    """Close connections before the test database is cloned or destroyed. Django has no signal for either.

    PostgreSQL refuses both while connections are open, and a copy of an open SQLite file lacks the latest commits.
    """
    creation = app.connection.creation
    for name in {"clone_test_db", "destroy_test_db"} - vars(creation).keys():
        setattr(creation, name, partial(_call_after_disconnect, getattr(creation, name)))


def _call_after_disconnect(method: Callable[..., object], *args: Any, **kwargs: Any) -> object:
    app.close()
    app.connection.close()
    return method(*args, **kwargs)


def follow_flushes(connection: Any, **_: object) -> None:
    """Empty the ledger whenever a test flushes this connection's database.

    With ``serialized_rollback`` or ``available_apps``, Django sends no signal, and may use its own ``flush``.
    """
    operations = connection.ops
    if is_testing() and "execute_sql_flush" not in vars(operations):
        operations.execute_sql_flush = partial(_flush_and_empty, operations.execute_sql_flush, connection.alias)


def _flush_and_empty(flush_tables: Callable[[list[str]], None], alias: str, statements: list[str]) -> None:
    """Flush a database as ``TransactionTestCase`` does, and empty its test ledger if that was used."""
    flush_tables(statements)
    is_used = alias == app.config.database and app.has_test_database and app.was_used
    if is_used and not (AppInternals(app).is_sandboxed or app.current_transaction()):
        app.close()
        opening.drop(app.url)
        app.init()
        app.was_used = False
