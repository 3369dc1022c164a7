"""``--probe`` reports the worker's own liveness and readiness."""

import contextlib
import http.client
import os
import signal
import socket
import sqlite3
import subprocess
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest
from psycopg.conninfo import conninfo_to_dict, make_conninfo
from tests.support.cli_rig import call, command, environment
from tests.support.services.process import free_port
from tests.support.waiting import until

from redrive import Redrive

SHOP = """
import os, time
from pathlib import Path
from redrive import Redrive

app = Redrive(os.environ["REDRIVE_LEDGER"])


def wait(ctx, payload):
    Path("started").touch()
    while not Path("release").exists():
        time.sleep(0.01)


async def block(ctx, payload):
    wait(ctx, payload)


app.handler("wait", timeout=os.environ.get("TIMEOUT", "2m"))(wait)
app.handler("block", timeout=os.environ.get("TIMEOUT", "2m"))(block)
"""
MODES = {
    "worker": ("worker",),
    "processes": ("worker", "--processes", "2"),
    "recycling": ("worker", "--max-jobs", "5"),
    "up": ("up", "--console", "off"),
}


class Pod:
    """A worker with probes."""

    def __init__(self, folder: Path, stack: contextlib.ExitStack) -> None:
        self.url = f"sqlite:///{folder}/ledger.db"
        self.port = free_port()
        self._folder = folder
        self._stack = stack

    def start(self, *arguments: str, **variables: str) -> subprocess.Popen[bytes]:
        with Redrive(self.url) as app:
            app.init()
        env = environment(
            REDRIVE_APP="shop:app", REDRIVE_LEDGER=self.url, REDRIVE_PROBE=f"127.0.0.1:{self.port}", **variables
        )
        process = self._stack.enter_context(subprocess.Popen(command(*arguments), cwd=self._folder, env=env))
        self._stack.callback(process.terminate)
        self._stack.callback((self._folder / "release").touch)
        until(lambda: self.statuses() == (200, 200) and set(self.states().values()) == {"ready"})
        return process

    def run(self, handler: str) -> None:
        with Redrive(self.url) as app:
            app.handler(handler)(print)
            app.enqueue(handler, None, key=1)
        until((self._folder / "started").exists)

    def get(self, path: str) -> tuple[int, str]:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=30)) as connection:
            try:
                connection.request("GET", path)
            except ConnectionRefusedError:
                return 0, ""
            response = connection.getresponse()
            return response.status, response.read().decode()

    def statuses(self) -> tuple[int, int]:
        return self.get("/live")[0], self.get("/ready")[0]

    def states(self) -> dict[int, str]:
        return {int(pid): state for pid, state in map(str.split, self.get("/live")[1].splitlines())}


@pytest.fixture
def pod(tmp_path: Path) -> Iterator[Pod]:
    (tmp_path / "shop.py").write_text(SHOP)
    with contextlib.ExitStack() as stack:
        yield Pod(tmp_path, stack)


@pytest.mark.slow
@pytest.mark.promise("worker-probes")
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.full_except("worker")
def test_full_worker_is_ready_until_it_drains_and_live_until_it_exits(pod: Pod, tmp_path: Path, mode: str) -> None:
    worker = pod.start(*MODES[mode], "--slots", "1", "--drain", "2m")
    assert len(pod.states()) == (2 if mode == "processes" else 1)
    pod.run("wait")
    with socket.create_connection(("127.0.0.1", pod.port)):  # a silent client delays no other
        assert (*pod.statuses(), pod.get("/")[0]) == (200, 200, 404)
    worker.terminate()
    until(lambda: pod.statuses() == (200, 503))
    (tmp_path / "release").touch()
    assert worker.wait(60) == 0


@pytest.mark.promise("worker-probes")
@pytest.mark.full
@pytest.mark.parametrize("mode", ["worker", "processes"])
def test_blocked_event_loop_fails_readiness_and_then_liveness(pod: Pod, tmp_path: Path, mode: str) -> None:
    pod.start(*MODES[mode], "--lease", "2s", TIMEOUT="3s")
    pod.run("block")
    until(lambda: pod.statuses() == (200, 503) and "blocked" in pod.states().values())
    until(lambda: pod.statuses() == (503, 503))
    (tmp_path / "release").touch()
    until(lambda: pod.statuses() == (200, 200))


@pytest.mark.promise("worker-probes")
@pytest.mark.full
def test_frozen_process_fails_liveness_until_it_is_replaced(pod: Pod) -> None:
    pod.start(*MODES["processes"], "--lease", "2s")
    frozen_pid = min(pod.states())
    os.kill(frozen_pid, signal.SIGSTOP)
    try:
        until(lambda: pod.states()[frozen_pid] == "hung")
        assert pod.statuses() == (503, 503)
    finally:
        os.kill(frozen_pid, signal.SIGKILL)
    until(lambda: list(pod.states().values()) == ["ready", "ready"])


@pytest.mark.promise("worker-probes")
@pytest.mark.full
@pytest.mark.parametrize("mode", ["processes", "relay"])
def test_refused_connections_fail_only_readiness(
    pod: Pod, database: str, mode: str, request: pytest.FixtureRequest
) -> None:
    pod.url, name = database, conninfo_to_dict(database)["dbname"]
    relay = ("worker", "relay", "--mechanism")
    pod.start(*(MODES.get(mode) or (*relay, request.getfixturevalue("redis_url"))), "--lease", "2s", TIMEOUT="1s")
    with psycopg.connect(make_conninfo(database, dbname="postgres"), autocommit=True) as admin:
        admin.execute(f'ALTER DATABASE "{name}" ALLOW_CONNECTIONS false')
        try:
            admin.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = %s", (name,))
            until(lambda: set(pod.states().values()) == {"failing"})
            assert pod.statuses() == (200, 503)
        finally:
            admin.execute(f'ALTER DATABASE "{name}" ALLOW_CONNECTIONS true')
    until(lambda: pod.statuses() == (200, 200))


@pytest.mark.promise("worker-probes")
@pytest.mark.full
def test_heartbeat_that_does_not_return_fails_only_readiness(pod: Pod, tmp_path: Path) -> None:
    pod.start("worker", "--lease", "2s")
    with contextlib.closing(sqlite3.connect(tmp_path / "ledger.db", timeout=30)) as connection:
        connection.execute("BEGIN IMMEDIATE")
        until(lambda: pod.states().popitem()[1] == "failing")
        assert pod.statuses() == (200, 503)
    until(lambda: pod.statuses() == (200, 200))


@pytest.mark.full
def test_address_in_use_is_a_configuration_error(tmp_path: Path) -> None:
    with Redrive(f"sqlite:///{tmp_path}/redrive.db") as app, socket.create_server(("127.0.0.1", 0)) as listener:
        app.init()
        address = f"127.0.0.1:{listener.getsockname()[1]}"
        result = call("worker", "--probe", address, cwd=tmp_path)
    assert (result.code, address in result.err) == (2, True)
