"""A sandbox for Django's tests."""

import contextlib
import contextvars
from typing import Any, Self
from unittest.mock import patch

from asgiref.sync import sync_to_async
from django.db import connections

from redrive.contrib.django.application import app
from redrive.contrib.django.discovery import discover_tasks
from redrive.contrib.django.test_transaction import SavepointMirror, shared_with_all_threads
from redrive.errors import ConfigError
from redrive.ledger import opening
from redrive.testing.clock import Clock
from redrive.testing.sandbox import Sandbox
from redrive.testing.serial_jobs import one_job_at_a_time
from redrive.worker.scopes.django import close_async_connections


class DjangoSandbox(Sandbox):
    """A :class:`~redrive.testing.Sandbox` whose jobs commit and roll back with your models.

    In a ``TestCase``, jobs run one at a time on the test's database connections, and ``isolate`` is ignored. In a
    ``TransactionTestCase``, the ledger is in the test database and jobs run as they do in a worker.

    Args:
        clock: The clock to use. Defaults to a new ``Clock`` set to the current time.
        eager: Run jobs as soon as they are committed, without a call to ``drain()``. Defaults to False.
    """

    def __init__(self, *, clock: Clock | None = None, eager: bool = False) -> None:
        super().__init__(app, clock=clock, eager=eager)
        self._test_connections: list[Any] = []
        self._cleanup = contextlib.ExitStack()

    def __enter__(self) -> Self:
        if not app.has_test_database:
            raise ConfigError(
                "DjangoSandbox needs a test database",
                hint="use TestCase, TransactionTestCase or pytest.mark.django_db",
            )
        discover_tasks()
        if app.connection.in_atomic_block:
            return self._enter_in_transaction()
        # Make the base class use the test database instead of a temporary file.
        self._given = app.url
        if not opening.is_postgres(app.url):  # a SQLite file holds only one ledger
            app.close()
            opening.drop(app.url)
        return super().__enter__()

    def _enter_in_transaction(self) -> Self:
        """Use a temporary ledger, because a worker could not see jobs in the test's transaction."""
        self._given = None
        super().__enter__()
        self._test_connections = connections.all()
        mirror = SavepointMirror(app.connection, app.ledger)
        self._cleanup.enter_context(mirror.installed())
        self._cleanup.enter_context(patch.object(app, "savepoint_mirror", mirror))
        return self

    def _follow_sessions(self, stack: contextlib.ExitStack, *, is_temporary: bool) -> None:
        """Ignore SQLAlchemy, because jobs follow Django's transactions."""

    def _eager_context(self) -> contextvars.Context:
        # Under sync_to_async(), the caller's context would send an async job's queries to the caller's busy thread.
        return contextvars.Context()

    def _defer_to_commit(self, connection: Any) -> bool:
        if app.current_transaction() is None:
            return connection is not None and not hasattr(connection, "vendor")
        if app.savepoint_mirror is not None:
            app.savepoint_mirror.after_commit = self._eager_runner.run
        elif all(callback != self._eager_runner.run for _, callback, _ in app.connection.run_on_commit):
            app.connection.on_commit(self._eager_runner.run)
        return True

    async def _defer_to_commit_async(self, connection: Any) -> bool:
        return await sync_to_async(self._defer_to_commit)(connection)

    def __exit__(self, *exc: object) -> None:
        self._cleanup.close()
        close_async_connections()  # they would keep the test database from being destroyed
        super().__exit__(*exc)
        if self._given is not None:
            app.init()

    async def _work_until(self, ends_at: int | None, *, skips_repeats: bool = False) -> None:
        """Run the jobs on the test's connections, if the test is in a transaction."""
        with contextlib.ExitStack() as stack:
            if app.savepoint_mirror is not None:
                if app.savepoint_mirror.is_open:
                    raise ConfigError(
                        "jobs cannot run inside an atomic() block, because they are not committed yet",
                        hint="drain after the block ends, and enter the sandbox in setUp() or in the test itself",
                    )
                stack.enter_context(shared_with_all_threads(self._test_connections))
                stack.enter_context(one_job_at_a_time(app))
            await super()._work_until(ends_at, skips_repeats=skips_repeats)


def sandbox_for_current_test() -> Sandbox:
    """Return a :class:`DjangoSandbox`, or a plain sandbox if the running test may not use the database."""
    if not app.has_test_database:
        return Sandbox(app)
    try:
        app.connection.ensure_connection()
    except RuntimeError, AssertionError:  # raised by pytest-django and by SimpleTestCase
        return Sandbox(app)
    return DjangoSandbox()
