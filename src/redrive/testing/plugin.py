"""Pytest fixtures, registered automatically when redrive is installed."""

import pkgutil
from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from redrive.app import Redrive
    from redrive.testing.sandbox import Sandbox


@pytest.fixture
def redrive_app() -> Redrive:
    """Provide the application under test. Override this fixture to return your own."""
    pytest.fail("define a fixture redrive_app, in conftest.py for example, that returns your Redrive application")


@pytest.fixture
def redrive_sandbox(redrive_app: Redrive, request: pytest.FixtureRequest) -> Iterator[Sandbox]:
    """Provide a :class:`Sandbox` for ``redrive_app``, with a temporary ledger and a manual clock.

    For the application of ``redrive.contrib.django``, jobs commit and roll back with the test's models.
    """
    from redrive.testing.sandbox import Sandbox

    if (factory_path := getattr(redrive_app, "_sandbox_factory", None)) is not None:
        for name in ("transactional_db", "db"):  # pytest-django's fixtures must start first
            if name in request.fixturenames:
                request.getfixturevalue(name)
        sandbox = pkgutil.resolve_name(factory_path)()
    else:
        sandbox = Sandbox(redrive_app)
    with sandbox:
        yield sandbox
