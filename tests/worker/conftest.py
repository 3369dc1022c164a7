"""Fixtures for the worker's tests."""

from typing import Any

import pytest
from tests.support.worker_time import LeaseClock, record_calls

from redrive.worker.slots import Slots


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> LeaseClock:
    return LeaseClock(monkeypatch)


@pytest.fixture
def drains(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """A list that is empty until a worker has begun to drain."""
    return record_calls(monkeypatch, Slots, "withdraw")
