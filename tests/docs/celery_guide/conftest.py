import pytest

from redrive import Redrive
from redrive.testing import Sandbox


@pytest.fixture
def app():
    return Redrive()


@pytest.fixture
def box(app, tmp_path):
    with Sandbox(app, ledger=f"sqlite:///{tmp_path}/shop.db") as box:
        yield box


@pytest.fixture
def calls():
    return []


@pytest.fixture
def record(app, calls):
    """A task that appends its argument to ``calls``, and returns it."""

    @app.task(name="record")
    def record(value):
        calls.append(value)
        return value

    return record


@pytest.fixture
def fail(app):
    """A task that always raises ``KeyError``."""

    @app.task(name="fail")
    def fail():
        raise KeyError

    return fail
