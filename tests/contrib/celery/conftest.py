"""Fixtures for Celery capture."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from tests.support.celery_shop import Shop


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, redis_url: str) -> Iterator[Shop]:
    monkeypatch.chdir(tmp_path)
    with closing(Shop(redis_url)) as application:
        application.app.init()
        yield application
