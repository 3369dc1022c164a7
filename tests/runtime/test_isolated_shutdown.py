"""An isolated task can use signals, and hears of its worker's shutdown."""

import subprocess
import sys

import pytest
from tests.support.engine_support import ONCE, attempt_outcomes, environ, make_app
from tests.support.waiting import until

APPLICATION = """
import asyncio, pathlib, signal, time
from redrive import Redrive

app = Redrive("sqlite:///ledger.db")

@app.hooks.around_job
async def needs_the_loop(ctx, payload):
    await asyncio.sleep(0)
    yield

def soft_limit():
    def expire(*_):
        raise TimeoutError
    assert signal.getitimer(signal.ITIMER_REAL) == (0, 0)
    signal.signal(signal.SIGALRM, expire)
    try:
        signal.setitimer(signal.ITIMER_REAL, 0.01)
        time.sleep(600)
    except TimeoutError:
        pass

@app.handler("async", isolate=True, max_attempts=1)
async def uses_signals(ctx, payload):
    soft_limit()

@app.handler("sync", isolate=True, max_attempts=1)
def leaves_an_alarm(ctx, payload):
    soft_limit()
    asyncio.run(asyncio.sleep(0))
    signal.alarm(600)

@app.handler("export", isolate=True, max_attempts=1)
def export(ctx, payload):
    assert not ctx.stopping
    pathlib.Path("started").touch()
    while not ctx.stopping:
        time.sleep(0.01)
    ctx.checkpoint(1)
"""


@pytest.mark.slow
@pytest.mark.promise("checkpoints")
@pytest.mark.parametrize("options", [[], ["--processes", "2"]], ids=["one", "supervised"])
@pytest.mark.full_except("one")
def test_isolated_tasks_use_signals_and_stop_at_a_checkpoint(tmp_path, options):
    (tmp_path / "shop.py").write_text(APPLICATION)
    command = [sys.executable, "-m", "redrive", "worker", "--app", "shop:app", "--slots", "1", "--drain", "30d"]
    with make_app(tmp_path) as app, subprocess.Popen([*command, *options], cwd=tmp_path, env=environ()) as worker:
        try:
            for key, name in enumerate(["sync", "async", "sync"]):
                job = app.enqueue(name, {}, key=key, policy=ONCE, allow_unknown=True)
                assert until(lambda job=job: attempt_outcomes(app, job.delivery_id)) == [("delivered", "ok")]
            job = app.enqueue("export", {}, key=1, policy=ONCE, allow_unknown=True)
            until((tmp_path / "started").exists)
            worker.terminate()
            assert worker.wait(60) == 0
        finally:
            worker.kill()
        assert attempt_outcomes(app, job.delivery_id) == [("retryable", "shutdown")]
