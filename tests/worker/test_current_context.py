"""Access to the running job's context, and the check that a handler can receive one."""

import asyncio

import pytest

from redrive import Redrive, current_context
from redrive.testing import Sandbox


def test_concurrent_jobs_each_see_their_own_context():
    app, context_matches = Redrive(), []

    @app.handler("sync")
    def in_thread(ctx, payload):
        context_matches.append(current_context() is ctx)

    @app.handler("async")
    async def on_loop(ctx, payload):
        await asyncio.sleep(0)
        context_matches.append(current_context() is ctx)

    with Sandbox(app) as box:
        for key, name in enumerate(["sync", "async"] * 3):
            app.enqueue(name, key=key)
        box.drain()
    assert context_matches == [True] * 6
    assert current_context() is None


@pytest.mark.parametrize(
    "function", [lambda user_id: None, lambda ctx, payload, extra: None, lambda ctx, payload, *, extra: None]
)
def test_handler_with_an_incompatible_signature_warns_at_registration(function):
    with pytest.warns(RuntimeWarning, match="@app.task") as caught:
        Redrive().handler("broken")(function)
    assert caught[0].filename == __file__
