"""Fixtures for each ledger and each mechanism."""

from collections.abc import Iterator

import pytest
from tests.support.mechanism_rig import Fleet
from tests.support.mechanism_rig import mechanism as mechanism


@pytest.fixture
def fleet(url: str, mechanism: str) -> Iterator[Fleet]:
    new_fleet = Fleet(url, mechanism)
    with new_fleet.producer:
        yield new_fleet
