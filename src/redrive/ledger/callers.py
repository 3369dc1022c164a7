"""Type detection and validation for database connections passed in by the application.

Connections are recognised by class name, so no driver has to be imported.
"""

from typing import Any

from redrive.errors import InvalidInput


def class_names(connection: Any) -> frozenset[str]:
    """Return the names of the connection's class and its bases, such as ``psycopg.Connection``.

    For a proxy (from Django, a pool or a tracer), this includes the classes that it reports through ``__class__``.
    """
    classes = (*type(connection).__mro__, *connection.__class__.__mro__)
    return frozenset(f"{kind.__module__.partition('.')[0]}.{kind.__name__}" for kind in classes)


def is_from_package(package: str, kinds: frozenset[str]) -> bool:
    """Return whether any of the class names belongs to ``package``."""
    return any(kind.startswith(f"{package}.") for kind in kinds)


def unwrap_session(connection: Any) -> Any:
    """Unwrap a SQLAlchemy ``scoped_session`` or ``async_scoped_session``. Return other objects unchanged."""
    kinds = class_names(connection)
    if "sqlalchemy.scoped_session" in kinds or "sqlalchemy.async_scoped_session" in kinds:
        return connection()
    return connection


def async_connection_error() -> InvalidInput:
    """Build the error for an async connection passed to a synchronous method."""
    return InvalidInput(
        "an async connection was passed to a synchronous method",
        param="connection",
        hint="await the method whose name ends in _async",
    )


def sync_connection_error() -> InvalidInput:
    """Build the error for a synchronous connection passed to an async method."""
    return InvalidInput(
        "this method is async, but its argument is not an async connection",
        param="connection",
        hint="call the method without _async",
    )


def autocommit_error(hint: str) -> InvalidInput:
    """Build the error for a connection in autocommit mode."""
    return InvalidInput(
        "the connection is in autocommit mode and has no open transaction", param="connection", hint=hint
    )


def unsupported_connection_error(connection: Any, hint: str) -> InvalidInput:
    """Build the error for an object that is not a supported connection."""
    return InvalidInput(
        f"a {type(connection).__name__} is not a connection to the ledger", param="connection", hint=hint
    )


def check_django(connection: Any, vendor: str) -> bool:
    """Return whether a Django connection uses ``vendor``. If so, open it and raise unless it is in a transaction."""
    if connection.vendor != vendor:
        return False
    connection.ensure_connection()
    if not connection.in_atomic_block and connection.get_autocommit():
        raise autocommit_error("wrap the call in: with transaction.atomic(): ...")
    return True


def sqlite_autocommits(driver: Any) -> bool:
    """Return whether a SQLite driver connection would autocommit the next statement."""
    autocommits = driver.isolation_level is None or getattr(driver, "autocommit", None) is True
    return autocommits and not driver.in_transaction


def postgres_autocommits(driver: Any) -> bool:
    """Return whether SQLAlchemy's PostgreSQL ``dbapi_connection`` is in autocommit mode, for any driver."""
    return getattr(driver, "autocommit", None) is True or getattr(driver, "isolation_level", None) == "autocommit"
