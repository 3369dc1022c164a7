"""Reads a SQLAlchemy engine's database and pool size, without connecting."""

import inspect
import ssl
import sys
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, NamedTuple
from urllib.parse import parse_qsl

from sqlalchemy import Engine, QueuePool, StaticPool

from redrive.config.database_urls import (
    libpq_parameters,
    libpq_url,
    server_location,
    sqlite_file,
    sqlite_location,
    sqlite_url,
)
from redrive.errors import ConfigError
from redrive.ledger import opening

_DRIVERS: Final = ("psycopg", "psycopg2", "asyncpg", "pysqlite", "aiosqlite")
_UNPOOLED_CONNECTIONS: Final = 20
"""The connections that jobs may open through an unlimited pool. PostgreSQL allows 100 in all by default."""
_IGNORED_ARGUMENTS: Final = frozenset(
    {
        "application_name",
        "async_fallback",
        "client_encoding",
        "command_timeout",
        "connection_class",
        "connection_factory",
        "context",
        "cursor_factory",
        "loop",
        "max_cacheable_statement_size",
        "max_cached_statement_lifetime",
        "prepared_statement_name_func",
        "record_class",
        "row_factory",
        "timeout",
    }
)
"""Arguments that concern only the application's connections. Never add one that affects security or the database."""
_UNBOUND_HINT: Final = "instead of calling bind(), pass the ledger's URL to Redrive() and set the worker's slots"


class EngineDatabase(NamedTuple):
    """The ledger and the connection limit that follow from an engine."""

    url: str
    url_source: Callable[[], str] | None
    """On PostgreSQL, returns the URL with its current credentials."""
    max_connections: int | None


def read_engine(engine: object, configured_url: str, ledger_parameters: Mapping[str, str]) -> EngineDatabase:
    """Describe a sync or async engine. Raise :class:`ConfigError` if the ledger cannot connect in the same way.

    The ledger keeps the schema of ``configured_url``, and also its pooler options if it names the engine's database.
    """
    engine = getattr(engine, "sync_engine", engine) if hasattr(engine, "pool") else engine
    if not isinstance(engine, Engine):
        raise ConfigError(
            f"bind() needs a SQLAlchemy Engine or AsyncEngine, not {type(engine).__name__}",
            param="engine",
            hint="pass the result of create_engine() or create_async_engine()",
        )
    if engine.name not in ("postgresql", "sqlite") or engine.driver not in _DRIVERS:
        raise _cannot_follow(f"it uses {engine.name}+{engine.driver}, and not one of {', '.join(_DRIVERS)}")
    positional, arguments = _connect_arguments(engine)
    if engine.name == "sqlite":
        return EngineDatabase(_sqlite_url(positional[0]), None, _max_connections(engine))
    if callable(arguments.get("password")):
        del arguments["password"]  # called for each connection
    overrides = {**_url_options(configured_url, "schema"), **ledger_parameters}
    if opening.is_postgres(configured_url) and opening.is_same_ledger(
        configured_url, _postgres_url(arguments, overrides)
    ):
        overrides = {**_url_options(configured_url, "notify", "pooled", "pgbouncer", "listen"), **overrides}
    url = _postgres_url(arguments, overrides)
    opening.check_url(url)
    source = partial(_current_url, engine, overrides, url)
    return EngineDatabase(url, source, _max_connections(engine) or _UNPOOLED_CONNECTIONS)


def is_engine(value: object) -> bool:
    """Return whether ``value`` is a sync or async engine, without evaluating a lazy proxy."""
    async_engine = getattr(sys.modules.get("sqlalchemy.ext.asyncio"), "AsyncEngine", Engine)
    return issubclass(type(value), (Engine, async_engine))


def locate_database(engine: Any) -> str:
    """Return the location of any sync or async engine's database, without credentials."""
    engine = getattr(engine, "sync_engine", engine)
    url = engine.url
    try:
        positional, arguments = _connect_arguments(engine)
    except ConfigError:
        positional, arguments = [], {}
    if engine.name == "sqlite":
        return sqlite_location(str((positional[0] if positional else url.database) or ""))
    database = arguments.get("database", url.database)
    return server_location({"host": url.host, "port": url.port, "dbname": database, **arguments})


def _cannot_follow(reason: str, hint: str = _UNBOUND_HINT) -> ConfigError:
    return ConfigError(f"the ledger cannot follow this engine, because {reason}", param="engine", hint=hint)


def _max_connections(engine: Engine) -> int | None:
    pool = engine.pool
    if isinstance(pool, QueuePool) and pool._max_overflow >= 0:
        return pool.size() + pool._max_overflow
    return 1 if isinstance(pool, StaticPool) else None


def _connect_arguments(engine: Engine) -> tuple[list[Any], dict[str, Any]]:
    """Return copies of the driver's positional and keyword arguments.

    ``engine.url`` lacks ``connect_args``, which SQLAlchemy keeps only in the closure of the pool's creator.
    """
    creator = engine.pool._creator
    if getattr(creator, "__module__", None) != "sqlalchemy.engine.create":
        raise _cannot_follow("a custom creator opens its connections")
    variables = inspect.getclosurevars(creator).nonlocals
    positional = variables.get("cargs_tup", variables.get("cargs"))
    if positional is None or "cparams" not in variables:
        raise _cannot_follow("this version of SQLAlchemy does not reveal its connect_args")
    return list(positional), dict(variables["cparams"])


def _sqlite_url(name: str | None) -> str:
    file = sqlite_file(name or "")
    options = dict(parse_qsl((name or "").partition("?")[2]))
    is_in_memory = file.name in ("", ":memory:") or options.get("mode") == "memory" or options.get("vfs") == "memdb"
    return opening.IN_MEMORY_URL if is_in_memory else sqlite_url(file)


def _url_options(url: str, *names: str) -> dict[str, str]:
    return {name: value for name, value in parse_qsl(url.partition("?")[2]) if name in names}


def _current_url(engine: Engine, overrides: Mapping[str, str], bound_url: str) -> str:
    """Return the ledger's URL after running the engine's ``do_connect`` listeners, which may supply a token or TLS."""
    positional, arguments = _connect_arguments(engine)
    for listener in engine.dialect.dispatch.do_connect:
        if (connection := listener(engine.dialect, None, positional, arguments)) is not None:
            connection.close()
            raise _cannot_follow("a do_connect listener opens its connections")
    if callable(password := arguments.get("password")) and not inspect.iscoroutinefunction(password):
        arguments["password"] = password()
    url = _postgres_url(arguments, overrides)
    if any(positional) or not opening.is_same_ledger(url, bound_url):
        raise _cannot_follow("a do_connect listener selects its database")
    return url


def _postgres_url(driver_arguments: Mapping[str, Any], overrides: Mapping[str, str]) -> str:
    """Translate the arguments of psycopg, psycopg2 or asyncpg into a ledger URL."""
    arguments: dict[str, Any] = {
        "dbname" if name == "database" else name: ",".join(map(str, value)) if type(value) in (list, tuple) else value
        for name, value in driver_arguments.items()
        if value is not None and name not in _IGNORED_ARGUMENTS
    }
    settings = dict(arguments.pop("server_settings", {}))
    for name in ("application_name", "jit"):  # the ledger sets its own
        settings.pop(name, None)
    if (tls := arguments.pop("ssl", None)) is not None and "sslmode" not in overrides:
        arguments.update(_tls_parameters(tls))
    if arguments.pop("direct_tls", False):
        arguments["sslnegotiation"] = "direct"
    parameters = {**libpq_parameters(arguments, settings), **overrides}
    for name, value in arguments.items():
        if name not in parameters and not isinstance(value, int):
            raise _cannot_follow(f"libpq cannot use a {type(value).__name__} as the connection argument {name!r}")
    if not parameters.get("dbname"):
        raise _cannot_follow("it names no database", "add the database's name to the engine's URL")
    return libpq_url(parameters)


def _tls_parameters(tls: object) -> dict[str, str]:
    """Translate asyncpg's ``ssl`` argument for libpq."""
    if isinstance(tls, str):
        return {"sslmode": tls.replace("_", "-")}
    if tls is True:
        return {"sslmode": "verify-full", "sslrootcert": ssl.get_default_verify_paths().cafile or "system"}
    if tls is False:
        return {"sslmode": "disable"}
    if isinstance(tls, ssl.SSLContext) and tls.verify_mode == ssl.CERT_NONE:
        return {"sslmode": "require"}
    raise _cannot_follow(
        "the certificates of its SSLContext cannot be read",
        'name their files: bind(engine, ledger_parameters={"sslmode": "verify-full", "sslrootcert": "ca.pem"})',
    )
