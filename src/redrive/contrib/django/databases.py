"""Ledger URLs for Django's databases."""

import secrets
import sys
import tempfile
from collections.abc import Callable, Mapping
from multiprocessing.util import Finalize
from pathlib import Path
from typing import Any

from django.db import connections, transaction

from redrive.config.database_urls import (
    libpq_parameters,
    libpq_url,
    server_location,
    sqlite_file,
    sqlite_location,
    sqlite_url,
)
from redrive.errors import ConfigError


def ledger_url(connection: Any, parameters: Mapping[str, str]) -> str | None:
    """Return the URL of a ledger in a connection's database, or None if the database is in memory."""
    if connection.vendor == "postgresql":
        return postgres_url(connection, parameters)
    if connection.vendor != "sqlite":
        raise ConfigError(
            f"DATABASES[{connection.alias!r}] cannot hold the ledger, because it is not SQLite or PostgreSQL",
            hint="add such a database to DATABASES, and set REDRIVE['DATABASE'] to its alias",
        )
    if connection.is_in_memory_db():
        return None
    return sqlite_url(sqlite_file(str(connection.settings_dict["NAME"])))


def postgres_url(connection: Any, parameters: Mapping[str, str]) -> str:
    """Return the URL of a ledger in a PostgreSQL database, with the backend's current connection parameters."""
    role = connection.settings_dict["OPTIONS"].get("assume_role")
    query = {**libpq_parameters(connection.get_connection_params(), {"role": role} if role else {}), **parameters}
    if not query.get("dbname"):
        raise ConfigError(f"DATABASES[{connection.alias!r}] has no NAME", hint="set NAME, also if you use a service")
    return libpq_url(query)


def locate_database(connection: Any) -> str:
    """Return the location of a connection's database, without credentials."""
    database = connection.settings_dict
    if connection.vendor == "sqlite":
        return sqlite_location(str(database["NAME"]))
    name = str(database["NAME"] or "").rpartition("@")[2]  # Oracle's can start with a login
    return server_location({"host": database["HOST"], "port": database["PORT"], "dbname": name, **database["OPTIONS"]})


def is_testing() -> bool:
    """Return whether a test runner has called Django's ``setup_test_environment``."""
    return hasattr(getattr(sys.modules.get("django.test.utils"), "_TestState", None), "saved_data")


def temporary_database() -> Path:
    """Return an unused path for a SQLite file, which is deleted when this process exits."""
    path = Path(tempfile.gettempdir(), f"redrive-{secrets.token_hex(8)}.sqlite3")
    Finalize(None, _delete, (path,), exitpriority=0)  # unlike atexit, also runs in parallel test processes
    return path


def _delete(path: Path) -> None:
    for file in path.parent.glob(f"{path.stem}*"):  # includes write-ahead logs and clones
        file.unlink(missing_ok=True)


def is_in_transaction() -> bool:
    """Return whether the caller has begun a transaction in any database, other than the one of a ``TestCase``."""
    return any(map(_has_begun_transaction, connections.all(initialized_only=True)))


def _has_begun_transaction(database: Any) -> bool:
    if database.in_atomic_block:
        return any(not block._from_testcase for block in database.atomic_blocks)
    # Only set_autocommit(False) counts. With the setting, a management call could be made nowhere.
    return database.connection is not None and not database.autocommit and bool(database.settings_dict["AUTOCOMMIT"])


def without_atomic_requests(view: Callable[..., Any]) -> Any:
    """Exempt a view from ``ATOMIC_REQUESTS`` in every database, so that it can make management calls."""
    for alias in connections:
        view = transaction.non_atomic_requests(alias)(view)
    return view
