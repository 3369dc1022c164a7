"""What the acceptance tests get."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.acceptance.cleanup_rig import Shop
from tests.acceptance.cli_rig import ok


@pytest.fixture(params=["sqlite", "postgres"])
def url(request: pytest.FixtureRequest, tmp_path: Path) -> str:
    """A ledger to be made, of each kind."""
    if request.param == "sqlite":
        return f"sqlite:///{tmp_path / 'ledger.db'}"
    database_url: str = request.getfixturevalue("database")
    return database_url


@pytest.fixture
def shop(url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Shop]:
    """A shop whose database can be swept, in the working directory; its ledger is in the same database."""
    monkeypatch.chdir(tmp_path)
    shop = Shop(url, tmp_path)
    ok("init")
    ok("retention", "install")
    yield shop
    shop.engine.dispose()
