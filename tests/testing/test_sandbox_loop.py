"""The event loop of a sandbox."""

import asyncio
import contextvars

import pytest

from redrive import Redrive
from redrive.testing import Sandbox

pytestmark = pytest.mark.slow


def test_drains_and_results_of_all_sandboxes_use_one_event_loop():
    app = Redrive()
    loops = []

    @app.task
    async def record() -> None:
        loops.append(asyncio.get_running_loop())

    for _ in range(2):
        with Sandbox(app) as box:
            record.enqueue()
            box.drain()
            record.enqueue().result()
    assert loops == [loops[0]] * 4
    assert not loops[0].is_closed()


def test_each_drain_sees_the_current_context_variables():
    app = Redrive()
    user, users = contextvars.ContextVar("user"), []
    task = app.task(name="record")(lambda: users.append(user.get()))
    with Sandbox(app) as box:
        for name in ("first", "second"):
            user.set(name)
            task.enqueue()
            box.drain()
    assert users == ["first", "second"]
