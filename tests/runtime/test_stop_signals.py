"""Every way to run a worker drains under repeated SIGTERMs to all of its processes, and exits on a second SIGINT."""

import contextlib
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest
from tests.support.cli_rig import command, environment
from tests.support.waiting import until

from redrive import Redrive

SHOP = """
import os, time
from pathlib import Path
from redrive import Redrive

app = Redrive("sqlite:///ledger.db")


def wait_for(name):
    Path(f"awaiting-{name}").touch()
    while not Path(name).exists():
        time.sleep(0.01)


@app.handler("job", isolate="ISOLATE" in os.environ)
def job(ctx, payload):
    wait_for("release")


if "REDRIVE_MECHANISM" in os.environ:  # a relay runs no jobs, so its hooks delay the shutdown
    app.hooks.on_worker_start(lambda: Path("awaiting-release").touch())
    app.hooks.on_worker_stop(lambda: wait_for("release"))

if __name__ == "__main__":
    app.run()
    wait_for("cleanup")
"""
COMMANDS = {
    "worker": command("worker"),
    "isolated": command("worker", "--processes", "2"),
    "processes": command("worker", "--processes", "2"),
    "up": command("up", "--console", "127.0.0.1:0"),
    "reload": command("worker", "--reload"),
    "relay": command("worker", "relay"),
    "script": [sys.executable, "shop.py"],
}


@pytest.fixture
def app(tmp_path: Path) -> Iterator[Redrive]:
    with Redrive(f"sqlite:///{tmp_path}/ledger.db") as application:
        application.init()
        application.handler("job")(print)
        yield application


@pytest.fixture(params=COMMANDS)
def process(request: pytest.FixtureRequest, app: Redrive, tmp_path: Path) -> Iterator[subprocess.Popen[bytes]]:
    """A process that is busy until the file ``release`` exists."""
    (tmp_path / "shop.py").write_text(SHOP)
    env = environment(REDRIVE_APP="shop:app", REDRIVE_DRAIN="2m")
    if request.param == "isolated":
        env["ISOLATE"] = "1"
    if request.param == "relay":
        env["REDRIVE_MECHANISM"] = request.getfixturevalue("redis_url")
    else:
        app.enqueue("job", None, key=1)
    with subprocess.Popen(COMMANDS[request.param], cwd=tmp_path, env=env) as started:
        try:
            until((tmp_path / "awaiting-release").exists)
            yield started
        finally:
            if started.poll() is None:
                signal_all(started, signal.SIGKILL)


def signal_all(process: subprocess.Popen[bytes], signum: signal.Signals) -> None:
    with contextlib.suppress(psutil.NoSuchProcess):
        parent = psutil.Process(process.pid)
        for member in (parent, *parent.children(recursive=True)):
            with contextlib.suppress(psutil.NoSuchProcess):
                member.send_signal(signum)


@pytest.mark.slow
@pytest.mark.promise("worker-drain")
@pytest.mark.full_except("worker")
def test_repeated_sigterm_to_every_process_lets_running_jobs_finish(
    process: subprocess.Popen[bytes], app: Redrive, tmp_path: Path
) -> None:
    def repeat_sigterm() -> None:
        for _ in range(10):
            signal_all(process, signal.SIGTERM)
            with pytest.raises(subprocess.TimeoutExpired):
                process.wait(0.03)

    repeat_sigterm()
    process.send_signal(signal.SIGINT)  # the first SIGINT, although not the first signal
    repeat_sigterm()
    (tmp_path / "release").touch()
    if "shop.py" in process.args:
        until((tmp_path / "awaiting-cleanup").exists)
        repeat_sigterm()
        (tmp_path / "cleanup").touch()
    assert process.wait(60) == 0
    outcomes = app.ledger.read_sync(lambda tx: tx.rows("SELECT disposition, attempt FROM delivery_state"))
    assert outcomes == ([] if "relay" in process.args else [(2, 1)])


@pytest.mark.promise("worker-second-signal")
@pytest.mark.full
@pytest.mark.parametrize("process", ["reload", "relay"], indirect=True)
def test_second_sigint_exits_without_waiting(process: subprocess.Popen[bytes]) -> None:
    process.send_signal(signal.SIGINT)
    with pytest.raises(subprocess.TimeoutExpired):
        process.wait(2)
    process.send_signal(signal.SIGINT)
    assert process.wait(60) == 130
