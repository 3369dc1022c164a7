"""The project's application, which uses Django's database and transactions."""

import contextlib
import threading
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from datetime import tzinfo
from importlib import import_module
from typing import Any, Final

from asgiref.sync import sync_to_async
from django.conf import settings as django_settings
from django.core.exceptions import ImproperlyConfigured
from django.db import connections

from redrive.access.transactions import watch_transactions
from redrive.app import Redrive
from redrive.config.database_urls import sqlite_url
from redrive.contrib.django.conf import Config, check_keys, read_config, refuse_partial_settings
from redrive.contrib.django.databases import (
    is_in_transaction,
    is_testing,
    ledger_url,
    locate_database,
    postgres_url,
    temporary_database,
)
from redrive.contrib.django.failure_reports import FailureReports
from redrive.contrib.django.immediate import ImmediateJobs
from redrive.contrib.django.worker_connections import fit_to_pools, prepare_connections
from redrive.errors import ADD_LEDGER_HINT, CREATE_LEDGER_HINT, RUN_INIT_HINT, ConfigError, InvalidInput, RedriveError
from redrive.jobs.producer.job_spec import JobSpec
from redrive.jobs.producer.results import Job
from redrive.jobs.results import Results
from redrive.ledger import opening
from redrive.ledger.base import Ledger, WriteRequest
from redrive.ledger.limits.admission import ENGINES_PATH
from redrive.ledger.times import time_zone
from redrive.process.argument_types import parameter_names
from redrive.process.running_job import running_job
from redrive.worker.settings import WorkerSettings
lazy from redrive.contrib.django.test_transaction import SavepointMirror

MANAGE_COMMAND: Final = "python manage.py redrive"
WORKER_APP: Final = "redrive.contrib.django.worker:app"
_OPTIONS: Final = set(parameter_names(Redrive.__init__)) - {"self", "ledger", "environment"}


class DjangoRedrive(Redrive):
    """An application whose ledger is in a Django database. Writes join that database's ``atomic()`` block, if any."""

    _sandbox_factory: Final = "redrive.contrib.django.testing:sandbox_for_current_test"
    """The function with which the ``redrive_sandbox`` fixture creates this application's sandbox."""

    def __init__(self, config: Config) -> None:
        check_keys("REDRIVE['OPTIONS']", config.options, _OPTIONS)
        self.config = config
        self.was_used = False
        """Whether a test ledger needs emptying, which is too slow to do after every test."""
        self.savepoint_mirror: SavepointMirror | None = None
        """Set while a sandbox is inside a ``TestCase``'s transaction."""
        self.django_task_scheduler: Callable[[Any, Mapping[str, Any], Mapping[str, Any]], str] | None = None
        """Checks the schedule of a Django task, and returns the task's handler. The backend sets this."""
        self._immediate = ImmediateJobs(self)
        self._configured_name = self._database_name
        """The database name before any test runner replaced it."""
        self._last_database_state: tuple[object, bool] | None = None
        """The (database name, whether tests are running) pair for which the ledger URL was last chosen."""
        self._database_lock = threading.RLock()
        self._shared_url: str | None = None
        """The URL of the ledger in Django's database, or None if a temporary SQLite ledger is used instead."""
        super().__init__("", environment=config.environment, **config.options)
        self._home_module = __name__  # not the module that happens to use the application first
        self._worker = replace(self._worker, solo_app=self._worker.solo_app or WORKER_APP)
        self.hooks.on_worker_start(self._prepare_connections)
        self.failure_reports = FailureReports(self, f"{MANAGE_COMMAND} failures")

    def _name_argument(self, argument: str) -> str:
        names = {"ledger": f"DATABASES[{self.config.database!r}]", "environment": "REDRIVE['ENVIRONMENT']"}
        return names.get(argument, f"REDRIVE['OPTIONS'][{argument!r}]")

    def _reset_after_fork(self) -> None:
        """Reset state in a forked child."""
        self._database_lock = threading.RLock()
        super()._reset_after_fork()

    @property
    def connection(self) -> Any:
        """This thread's Django connection to the ledger's database."""
        return connections[self.config.database]

    @property
    def _time_zone(self) -> tzinfo:
        return time_zone(django_settings.TIME_ZONE or "UTC")

    def _fit_slots(self, settings: WorkerSettings) -> WorkerSettings:
        return fit_to_pools(settings)

    def _database_locations(self) -> dict[str, str]:
        # Other aliases are left out, because each process may choose its own replica.
        aliases = dict.fromkeys(("default", self.config.database))
        return {f"DATABASES[{alias!r}]": locate_database(connections[alias]) for alias in aliases}

    def _prepare_connections(self) -> None:
        """Configure Django's database connections for the number of job threads that this worker will use."""
        if not is_testing():
            settings = self.worker_settings
            jobs = [job for job in self._handlers.values() if settings._runs(job.name, job.django_queues)]
            has_threads = any(not (job.is_async or job.isolate) for job in jobs)
            prepare_connections(settings._thread_limit if has_threads else 0, reuse=self.config.reuse_connections)

    @property
    def _database_name(self) -> object:
        return connections.settings[self.config.database]["NAME"]

    @property
    def has_test_database(self) -> bool:
        """Whether a test runner has replaced the configured database."""
        return is_testing() and self._database_name != self._configured_name

    @property
    def url(self) -> str:
        """The ledger's URL."""
        self._follow_database()
        return self._url

    @url.setter
    def url(self, url: str) -> None:
        self._follow_database()  # settle the default first, so that it does not replace this URL later
        self._change_url(url)

    @property
    def _location(self) -> str:
        """The ledger's URL with a relative SQLite path made absolute."""
        self._follow_database()
        return super()._location

    @property
    def ledger(self) -> Ledger:
        """The ledger, opened on first access."""
        self._follow_database()
        self.was_used |= not self._is_sandboxed
        try:
            return super().ledger
        except RedriveError as exc:
            if self._url != self._shared_url or exc.hint not in (RUN_INIT_HINT, CREATE_LEDGER_HINT, ADD_LEDGER_HINT):
                raise
            alias = self.config.database
            raise type(exc)(
                f"redrive's tables have not been created in DATABASES[{alias!r}]",
                param="ledger",
                hint="run: python manage.py migrate" + ("" if alias == "default" else f" --database {alias}"),
            ) from None

    def init(self, *, progress: Callable[[str], None] | None = None) -> list[str]:
        """Create or migrate the ledger, and return the names of the migrations applied."""
        self._follow_database()
        return super().init(progress=progress)

    def locate(self) -> None:
        """Find a SQLite ledger before any fork. Errors are left for first use, as some commands need no database."""
        with contextlib.suppress(ConfigError, ImproperlyConfigured):
            if self.connection.vendor == "sqlite" and not self.connection.is_in_memory_db():
                self._follow_database()
            elif self.connection.vendor == "postgresql":  # or a fork could interrupt this import in another thread
                import_module("redrive.ledger.postgres.connect")

    def _follow_database(self) -> None:
        """Point the ledger at Django's current database, which test runners rename without sending a signal.

        If Django's database cannot be used, switch to a temporary SQLite ledger.
        """
        state = (self._database_name, is_testing())
        with self._database_lock:
            if state == self._last_database_state:
                return
            self._skip_settings("test database", is_testing())
            # A run with only SimpleTestCase creates no test database, and must not reach the real ledger.
            is_off_limits = is_testing() and not self.has_test_database
            shared_url = None if is_off_limits else ledger_url(self.connection, self.config.ledger_parameters)
            if shared_url is not None and opening.is_postgres(shared_url):
                opening.set_url_source(shared_url, self._current_postgres_url)
            self._move_ledger(shared_url or sqlite_url(temporary_database()))
            # Record the state last, so that a child forked by another thread meanwhile starts again.
            self._shared_url, self._last_database_state = shared_url, state
            if shared_url is None:
                self.init()

    def _current_postgres_url(self) -> str:
        """Ask Django's backend for the connection parameters again, because its password may be an expiring token."""
        return postgres_url(self.connection, self.config.ledger_parameters)

    def current_transaction(self) -> Any:
        """Return Django's connection if it is in an ``atomic()`` block on the ledger's database, otherwise None."""
        if self.savepoint_mirror is not None:
            return self.savepoint_mirror.transaction_of(self.connection)
        return self.connection if self._shares_database() and self.connection.in_atomic_block else None

    def _shares_database(self) -> bool:
        url = self.url  # first, because this updates the shared URL
        return self._shared_url is not None and url.startswith(self._shared_url)  # a sandbox appends its schema

    def _is_autocommit_off(self) -> bool:
        """Return whether the caller commits by hand on the ledger's database, outside any ``atomic()`` block."""
        connection = self.connection
        if connection.in_atomic_block or not self._shares_database():
            return False
        if connection.connection is not None:
            return not connection.autocommit
        # The application's first query would begin a transaction. The CLI and the API server make no such query.
        return not connection.settings_dict["AUTOCOMMIT"] and (self._path == "library" or running_job() is not None)

    def _has_transaction(self) -> bool:
        return self._is_autocommit_off() or self.current_transaction() is not None

    def _transaction_to_join(self) -> Any:
        # Joining would lose a write that follows the caller's last commit, and not joining would outlast a rollback.
        if self._is_autocommit_off():
            raise InvalidInput(
                f"autocommit is off in DATABASES[{self.config.database!r}], and this call is outside atomic()",
                param="connection",
                hint="to join your transaction, make the call inside transaction.atomic(), and commit afterwards",
            )
        return self.current_transaction()

    def enqueue_many(
        self, specs: Iterable[JobSpec], *, connection: Any = None, allow_unknown: bool = False
    ) -> list[Job]:
        """Enqueue several jobs atomically. In a test that selects ``ImmediateBackend``, also run them."""
        jobs = super().enqueue_many(specs, connection=connection, allow_unknown=allow_unknown)
        if self._immediate.is_enabled:
            self._immediate.run(jobs)
        return jobs

    async def enqueue_many_async(
        self, specs: Iterable[JobSpec], *, connection: Any = None, allow_unknown: bool = False
    ) -> list[Job]:
        """Enqueue several jobs atomically without blocking the event loop. See :meth:`enqueue_many`."""
        jobs = await super().enqueue_many_async(specs, connection=connection, allow_unknown=allow_unknown)
        if self._immediate.is_enabled:
            await sync_to_async(self._immediate.run)(jobs)
        return jobs

    @property
    def results(self) -> Results:
        """API to wait for the return values of jobs."""
        return self._immediate.results() if self._immediate.is_enabled else super().results

    def _submit[T](self, order: WriteRequest[T], connection: Any) -> T:
        """Write jobs or events, in Django's current transaction unless the caller passed a connection."""
        if connection is None:
            connection = self.current_transaction() if order.path == ENGINES_PATH else self._transaction_to_join()
            if connection is not None and order.path == self._path:
                order = replace(order, path=self._path_of(connection))
        return super()._submit(order, connection)

    async def _submit_async[T](self, order: WriteRequest[T], connection: Any) -> T:
        # Async code is in a transaction if a sync caller opened one around async_to_sync().
        if connection is None and await sync_to_async(self._has_transaction)():
            return await sync_to_async(self._submit)(order, None)
        return await super()._submit_async(order, connection)

    async def _call_in_thread[T](self, function: Callable[..., T], *args: Any) -> T:
        if not await sync_to_async(self._has_transaction)():
            return await super()._call_in_thread(function, *args)
        return await sync_to_async(function)(*args)

    def _scheduled_handler(self, function: Any, payload: Mapping[str, Any], options: Mapping[str, Any]) -> str | None:
        if not hasattr(function, "module_path"):
            return super()._scheduled_handler(function, payload, options)
        if self.django_task_scheduler is None:
            raise ConfigError(f"a schedule cannot run {function.module_path}, because TASKS has no RedriveBackend")
        return self.django_task_scheduler(function, payload, options)

    def remove_handler(self, name: str) -> None:
        """Unregister a handler, if it exists, so that it can be registered with other options."""
        self._handlers.pop(name, None)


class _UnconfiguredRedrive(DjangoRedrive):
    """The application until its first use, which ``django.setup()`` makes at the latest.

    A Celery project imports the application in its package's ``__init__``. That can run before
    ``DJANGO_SETTINGS_MODULE`` is set, or in the middle of the settings module.
    """

    _NEEDS_NO_SETTINGS: Final = ("__class__", "_handler_loaders")
    """The attributes that ``isinstance`` and ``run_on`` use."""

    def __init__(self) -> None:
        """Leave the construction to :meth:`_configure`."""

    def __getattribute__(self, name: str) -> Any:
        if name not in _UnconfiguredRedrive._NEEDS_NO_SETTINGS:
            _UnconfiguredRedrive._configure(self)
        return object.__getattribute__(self, name)

    def __setattr__(self, name: str, value: object) -> None:
        if name not in _UnconfiguredRedrive._NEEDS_NO_SETTINGS:
            _UnconfiguredRedrive._configure(self)
        object.__setattr__(self, name, value)

    def _configure(self) -> None:
        """Read the settings, and turn this object into a plain :class:`DjangoRedrive`."""
        refuse_partial_settings()
        config = read_config()
        if type(self) is not _UnconfiguredRedrive:  # loading the settings imported a module that used the application
            return
        object.__setattr__(self, "__class__", DjangoRedrive)
        try:
            DjangoRedrive.__init__(self, config)
        except BaseException:  # manage.py ignores some errors, so the next use must raise this one again
            object.__setattr__(self, "__class__", _UnconfiguredRedrive)
            raise


app: Final[DjangoRedrive] = _UnconfiguredRedrive()
watch_transactions(is_in_transaction)
