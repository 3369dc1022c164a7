"""The application of the Flask guide."""

import os
import sys
from types import ModuleType
from unittest.mock import patch

import pytest
from tests.support.pages import examples


@pytest.fixture
def shop(tmp_path, monkeypatch):
    """The guide's module, with its Flask-Login example, in an empty directory."""
    monkeypatch.chdir(tmp_path)
    module = ModuleType("shop")
    module.__file__ = str(tmp_path / "shop.py")
    monkeypatch.setitem(sys.modules, "shop", module)
    application, _, pages = examples("start/flask")
    exec(application + pages, vars(module))
    engines, create_engine = [], module.db._make_engine
    module.db._make_engine = lambda *args: engines.append(create_engine(*args)) or engines[-1]
    with patch.dict(os.environ):
        yield module
    module.jobs.close()
    for engine in engines:
        engine.dispose()
