"""A sandbox for Django's tests."""

from __future__ import annotations

from typing import Self

from redrive.contrib.django.application import app
from redrive.contrib.django.discovery import discover_tasks
from redrive.errors import ConfigError
from redrive.ledger import opening
from redrive.testing.clock import Clock
from redrive.testing.sandbox import Sandbox
from redrive.worker.django import close_async_connections


class DjangoSandbox(Sandbox):
    """A :class:`~redrive.testing.Sandbox` in the test database, so that jobs commit and roll back with your models.

    Args:
        clock: The clock to use. Defaults to a new ``Clock`` set to the current time.
    """

    def __init__(self, *, clock: Clock | None = None) -> None:
        super().__init__(app, clock=clock)

    def __enter__(self) -> Self:
        if not app.has_test_database or app.connection.in_atomic_block:
            raise ConfigError(
                "DjangoSandbox needs a test database without an open transaction",
                hint="use TransactionTestCase, or pytest.mark.django_db(transaction=True)",
            )
        discover_tasks()
        # Make the base class use the test database instead of a temporary file.
        self._given = app.url
        if not opening.is_postgres(app.url):  # a SQLite file holds only one ledger
            app.close()
            opening.drop(app.url)
        return super().__enter__()

    def __exit__(self, *exc: object) -> None:
        close_async_connections()  # they would keep the test database from being destroyed
        super().__exit__(*exc)
        app.init()
