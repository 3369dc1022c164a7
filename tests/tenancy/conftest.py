"""Fixtures of the tenant isolation tests."""

import pytest
from tests.support.world import world as open_world


@pytest.fixture
def world(tmp_path):
    with open_world(tmp_path / "ledger.db", tmp_path) as opened:
        yield opened


@pytest.fixture
def world_without_sweep(tmp_path):
    with open_world(tmp_path / "ledger.db", tmp_path, sweep=False) as opened:
        yield opened


@pytest.fixture(params=["sqlite", "postgres"])
def any_world(request, tmp_path):
    place = tmp_path / "ledger.db" if request.param == "sqlite" else request.getfixturevalue("database")
    with open_world(place, tmp_path) as opened:
        yield opened
