"""Fixtures for each ledger and each mechanism."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from tests.acceptance.conftest import url as url
from tests.mechanisms.rig import BROKERS, Fleet, new_queue


@pytest.fixture(params=["database", *BROKERS])
def mechanism(request: pytest.FixtureRequest) -> str:
    kind: str = request.param
    return kind if kind == "database" else new_queue(kind, request.getfixturevalue(f"{kind}_url"))


@pytest.fixture
def fleet(url: str, mechanism: str) -> Iterator[Fleet]:
    new_fleet = Fleet(url, mechanism)
    with new_fleet.producer:
        yield new_fleet
