"""Pytest fixtures, registered automatically when redrive is installed."""

from __future__ import annotations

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
def redrive_sandbox(redrive_app: Redrive) -> Iterator[Sandbox]:
    """Provide a :class:`Sandbox` for ``redrive_app``, with a temporary ledger and a manual clock."""
    from redrive.testing.sandbox import Sandbox

    with Sandbox(redrive_app) as sandbox:
        yield sandbox
