"""Connections across a fork, and the API client behind a proxy."""

import json
import os
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from tests.support.scripted_server import OK, ReadRequest, ScriptedServer, Send
from tests.support.sender_rig import Response, Sender, both_loops, endpoint, request
from tests.support.services.postgres import PostgresServer

from redrive import errors
from redrive.client.http import Http
from redrive.sweeps.selection.target import SweptDatabase

pytestmark = pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")


@contextmanager
def client_of(*responses: tuple[int, bytes]) -> Iterator[Http]:
    """Connect to a server that sends ``responses`` and then reports each request's source port."""
    pending = list(responses)

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            self.rfile.read(int(self.headers.get("content-length", 0)))
            status, body = pending.pop(0) if pending else (200, json.dumps(self.client_address[1]).encode())
            self.send_response(status)
            self.send_header("content-length", str(len(body)))
            self.send_header("location", "/moved")
            self.end_headers()
            self.wfile.write(body)

        def do_POST(self) -> None:
            self.do_GET()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            with closing(Http(f"http://127.0.0.1:{server.server_port}", "token", 10, 10)) as client:
                yield client
        finally:
            server.shutdown()


def true_in_child(condition: Callable[[], bool]) -> bool:
    pid = os.fork()
    if not pid:
        try:
            os._exit(0 if condition() else 1)
        finally:
            os._exit(2)
    return os.waitpid(pid, 0)[1] == 0


def open_files() -> set[tuple[int, int]]:
    file_ids = set()
    for entry in Path("/dev/fd").iterdir():
        with suppress(OSError):
            stat = os.fstat(int(entry.name))
            file_ids.add((stat.st_dev, stat.st_ino))
    return file_ids


def test_forked_client_opens_its_own_connection() -> None:
    with client_of() as client:
        port = client.get("/")
        assert true_in_child(lambda: client.get("/") != port)
        assert client.get("/") > 0


@pytest.mark.parametrize("dialect", ["sqlite", "postgres"])
def test_forked_process_inherits_no_connection_to_the_database_being_swept(
    dialect: str, tmp_path: Path, postgres: PostgresServer
) -> None:
    (tmp_path / "shop.db").touch()
    url = f"sqlite:///{tmp_path}/shop.db" if dialect == "sqlite" else postgres.url("postgres")
    with closing(SweptDatabase(url, url)) as target:

        def works() -> bool:
            with target.write_transaction() as db:
                return db.exec_driver_sql("SELECT 1").scalar() == 1

        before = open_files()
        assert works()
        opened = open_files() - before
        assert opened
        assert true_in_child(lambda: not opened & open_files() and works())
        assert works()


@pytest.mark.parametrize(
    ("status", "body", "expected"),
    [
        (413, b"<html>", errors.PayloadTooLarge),
        (401, b"<html>", errors.Unauthenticated),
        (301, b"", errors.ConfigError),
        (200, b"<html>", errors.ConfigError),
        (404, b'{"error": {"code": []}}', errors.ConfigError),
        (502, b'{"error": "Bad Gateway"}', errors.LedgerUnavailable),
    ],
)
def test_client_raises_without_retrying_on_a_response_that_is_not_from_the_api(
    status: int, body: bytes, expected: type[Exception]
) -> None:
    with client_of((status, body)) as client, pytest.raises(expected, match=f"HTTP {status}"):
        client.get("/")


@pytest.mark.slow
def test_only_idempotent_requests_wait_for_a_restart_behind_a_proxy() -> None:
    with client_of((502, b"<html>"), (502, b"<html>"), (200, b"{}")) as client:
        with pytest.raises(errors.LedgerUnavailable, match="HTTP 502"):
            client.post("/", {})
        assert client.post("/", {}, repeat=True) == {}


@both_loops
def test_forked_process_inherits_no_webhook_connection(run) -> None:
    async def main() -> None:
        sender = Sender()
        before = open_files()
        await sender.send(request(endpoint(server.port)))
        opened = open_files() - before
        # Only the server's end remains.
        assert true_in_child(lambda: sender.connections == 0 and len(opened - open_files()) == 1)
        assert isinstance(await sender.send(request(endpoint(server.port))), Response)
        await sender.close()

    with ScriptedServer([ReadRequest(), Send(OK)] * 2) as server:
        run(main())
    assert server.connections == 1
