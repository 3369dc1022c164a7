"""An embedded worker's idle connections leave file descriptors for the application."""

import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.scripted_server import ReadRequest, ScriptedServer, Send

PROGRAM = """
import asyncio, os, resource, sys
from redrive.runtime import handlers, open_files
from redrive.webhooks.sender.request import HttpEndpoint, RequestTemplate, Timeouts
from redrive.worker.settings import WorkerSettings

async def main(port, application_files, options):
    resource.setrlimit(resource.RLIMIT_NOFILE, (1024, 1024))
    for _ in range(application_files):
        os.open(os.devnull, os.O_RDONLY)
    settings = WorkerSettings(**options)
    async with handlers._open_sender(settings, open_files.webhook_slots(settings)) as sender:
        for _ in range(400):
            endpoint = HttpEndpoint("http", "127.0.0.1", port, guard=lambda address: None)  # each has its own pool
            request = RequestTemplate(endpoint, b"/", [], [], Timeouts()).request([], b"{}")
            assert (await sender.send(request)).status == 204
        print(sender.connections, len(os.listdir("/dev/fd")))

asyncio.run(main(*eval(sys.argv[1])))
"""


@pytest.mark.slow
@pytest.mark.promise("idle-connections-kept")
@pytest.mark.parametrize(
    ("application_files", "options"), [(0, {}), (0, {"slots": 50}), (700, {})], ids=["default", "shared", "crowded"]
)
@pytest.mark.full_except("crowded")
def test_idle_connections_stay_within_a_hard_limit_of_1024(
    tmp_path: Path, application_files: int, options: dict[str, int]
) -> None:
    with ScriptedServer([ReadRequest(), Send(b"HTTP/1.1 204 OK\r\nKeep-Alive: timeout=60\r\n\r\n")]) as server:
        arguments = repr((server.port, application_files, options))
        output = subprocess.check_output([sys.executable, "-c", PROGRAM, arguments], cwd=tmp_path)
    connections, files = map(int, output.split())
    assert 30 <= connections <= 384
    assert files <= 775
