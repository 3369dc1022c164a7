"""Binding an application to a SQLAlchemy engine."""

import contextlib
import logging
from collections.abc import Iterator, Mapping
from contextvars import ContextVar
from typing import Final

lazy from sqlalchemy import Engine
lazy from sqlalchemy.ext.asyncio import AsyncEngine

from redrive.errors import ConfigError
from redrive.ledger import opening
from redrive.runtime.registry import HandlerRegistry
from redrive.worker.settings import WorkerSettings
lazy from redrive.config.sqlalchemy_engine import locate_database, read_engine


class _DefaultUrl(str):
    """A default argument that is never the same object as a caller's equal string."""

    __slots__ = ()


BOUND_DATABASE: Final = "application database"
DEFAULT_LEDGER: Final = "sqlite:///redrive.db"
UNSPECIFIED_LEDGER: Final[str] = _DefaultUrl(DEFAULT_LEDGER)
_SHARES_ENGINE: Final = ContextVar("redrive_shares_engine", default=False)
_log = logging.getLogger("redrive.ledger")


@contextlib.contextmanager
def sharing_engine() -> Iterator[None]:
    """Make a worker that runs in this context leave half of the engine's pool to the rest of its process."""
    token = _SHARES_ENGINE.set(True)
    try:
        yield
    finally:
        _SHARES_ENGINE.reset(token)


def _warn_if_replaced(configured_url: str, bound_url: str) -> None:
    with contextlib.suppress(ConfigError):  # an in-memory database or a placeholder is not a ledger
        if not opening.is_same_ledger(configured_url, bound_url):
            _log.warning(
                "bind() replaced the ledger %s with %s; existing jobs do not move",
                opening.redact_url(configured_url),
                opening.redact_url(bound_url),
            )


class EngineBinding(HandlerRegistry):
    """The part of :class:`~redrive.app.Redrive` that follows a SQLAlchemy engine."""

    _bound_engine: Engine | AsyncEngine | None = None
    _flask_app: object
    _is_ledger_unspecified = False
    _max_connections: int | None = None
    _pending_url: str | None = None
    """The bound engine's ledger URL, while a sandbox keeps it from applying."""

    def bind(self, engine: Engine | AsyncEngine, *, ledger_parameters: Mapping[str, str] | None = None) -> None:
        """Keep the ledger in a SQLAlchemy engine's database, and fit the default slots to the engine's pool.

        This replaces the URL passed to ``Redrive()``, apart from its ``schema``, and any earlier binding. It opens no
        connection and does not create the ledger. A test's sandbox keeps its own ledger until it exits.

        Args:
            engine: A sync or async engine that uses psycopg, psycopg2, asyncpg, pysqlite or aiosqlite.
            ledger_parameters: Additions to a PostgreSQL ledger's URL, such as ``{"schema": "jobs"}``.

        Raises:
            ConfigError: The ledger cannot connect in the same way as the engine.
            Conflict: A worker in this process is using another ledger URL.
        """
        database = read_engine(engine, self._initial_url, ledger_parameters or {})
        if database.url_source is not None:
            opening.set_url_source(database.url, database.url_source)
        if self._is_sandboxed:
            self._pending_url = database.url
        else:
            previous_url, self.url = self.url, database.url
            if self._bound_engine is None and previous_url != DEFAULT_LEDGER:
                _warn_if_replaced(previous_url, database.url)
        self._bound_engine, self._max_connections = engine, database.max_connections

    @property
    def _has_default_ledger(self) -> bool:
        """Whether the application has neither been given a URL nor been bound."""
        return self._is_ledger_unspecified and self._bound_engine is None and self.url == DEFAULT_LEDGER

    @property
    def _needs_sandbox(self) -> bool:
        return self._bound_engine is not None and self.url == opening.IN_MEMORY_URL

    def _leaves_jobs_to_sandbox(self) -> bool:
        """Return whether a worker that starts now must stay idle, and log the reason."""
        if self._needs_sandbox:
            _log.warning("the worker is idle: on in-memory SQLite, jobs run only in a redrive.testing.Sandbox")
            return True
        if self._is_sandboxed and self._bound_engine is not None:
            _log.info("the worker is idle: call the sandbox's drain() to run jobs")
            return True
        return False

    @property
    def _has_connect_listeners(self) -> bool:
        """Whether the ledger's URL may lack credentials or TLS settings that the engine adds to each connection."""
        engine = self._bound_engine
        return engine is not None and opening.is_postgres(self.url) and bool(engine.dialect.dispatch.do_connect)

    def _database_locations(self) -> dict[str, str]:
        """Return the application's own databases, which a child process must share, by their names in messages."""
        engines: dict[str, object] = {} if self._bound_engine is None else {BOUND_DATABASE: self._bound_engine}
        db = getattr(self._flask_app, "extensions", {}).get("sqlalchemy")
        # The public ``db.engines`` needs a context, whose end would run the application's teardown functions.
        for key, engine in getattr(db, "_app_engines", {}).get(self._flask_app, {}).items():
            engines["Flask-SQLAlchemy database" if key is None else f"Flask-SQLAlchemy bind {key!r}"] = engine
        if not engines:
            return {}
        return {name: locate_database(engine) for name, engine in engines.items()}

    def _apply_pending_binding(self) -> None:
        """Follow an engine that was bound inside a sandbox, which has now restored the previous URL."""
        if self._pending_url is not None:
            self.url, self._pending_url = self._pending_url, None

    def _fit_slots(self, settings: WorkerSettings) -> WorkerSettings:
        connections = self._max_connections
        jobs = (job for job in self._handlers.values() if settings._runs(job.name, job.django_queues))
        if connections is None or all(job.isolate for job in jobs):  # an isolated process has its own pool
            return settings
        if _SHARES_ENGINE.get():
            connections = max(1, connections // 2)
        return settings._fitted_to(connections, overflow=connections // 5)
