"""The examples for receivers, each as a user starts it, behind a line that loses an answer; redrive sends."""

import http.client
import re
import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from tests.support.cli_rig import environment
from tests.support.engine_support import (
    SECRET,
    ReceivedRequest,
    Reply,
    assert_verified,
    attempt_outcomes,
    drain,
    rig,
    settings,
)
from tests.support.services.process import free_port
from tests.support.waiting import until

pytestmark = pytest.mark.real_migrations

EXAMPLES = Path(__file__).resolve().parents[2] / "examples" / "receiver"
PAGE = EXAMPLES.parents[1] / "docs" / "webhooks/protocol.md"
COMMANDS = {
    "fastapi": ["-m", "uvicorn", "--app-dir", str(EXAMPLES), "with_fastapi:api", "--port"],
    "flask": ["-m", "flask", "--app", str(EXAMPLES / "with_flask.py"), "run", "--port"],
    "django": [str(EXAMPLES / "with_django.py")],
}


@contextmanager
def running_example(name: str, folder: Path) -> Iterator[int]:
    """The port of an example that listens."""
    port = free_port()
    command = [sys.executable, *COMMANDS[name], str(port)]
    log = folder / "log"
    with log.open("wb") as log_file:
        process = subprocess.Popen(
            command,
            cwd=folder,
            env=environment(WEBHOOK_SECRET=f"{SECRET}\n"),
            stdout=log_file,
            stderr=subprocess.STDOUT,
        )
    try:
        until(lambda: process.poll() is not None or post(port, {}, b"{}")[0] is not None)
        assert process.poll() is None, log.read_text()
        yield port
    finally:
        process.terminate()
        process.wait(60)


def post(port: int, headers: dict[str, str], body: bytes) -> tuple[int | None, dict[str, str], bytes]:
    """An answer: status, headers and body; no status where nobody listens."""
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        try:
            connection.request("POST", "/hooks", body, headers)
        except ConnectionRefusedError:
            return None, {}, b""
        response = connection.getresponse()
        return response.status, {name.lower(): value for name, value in response.getheaders()}, response.read()


def documented_client_script() -> str:
    """Return the guide's script that sends a signed request twice."""
    return re.findall(r"^```python\n(.*?)^```$", PAGE.read_text("utf-8"), re.MULTILINE | re.DOTALL)[-1]


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("receiver-acts-once", "receiver-examples", "receiver-page")
@pytest.mark.parametrize("name", sorted(COMMANDS))
def test_payment_is_booked_once_when_the_response_is_lost(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HOOK_SECRET", SECRET)
    statuses: list[int | None] = []

    with running_example(name, tmp_path) as port:

        def forward(request: ReceivedRequest, number: int) -> Reply:
            status, headers, body = post(port, request.headers, request.body)
            statuses.append(status)
            duplicate_header = {name: value for name, value in headers.items() if name == "webhook-duplicate"}
            return b"" if number == 1 else (status or 502, duplicate_header, body)

        with rig(tmp_path, forward) as (app, proxy):
            app.destinations.add("shop", settings(proxy.url("/hooks")))
            (delivery,) = app.publish("order.paid", {"order": "A-1", "total_cents": 4200}, event_id=1).deliveries
            drain(app)
            assert attempt_outcomes(app, delivery) == [
                ("unknown", "connection_lost"),
                ("delivered", "receiver_duplicate"),
            ]
            assert_verified(app)
        assert statuses == [204, 204]
        status, _, error_body = post(port, {}, b"{}")
        assert (status, b"no webhook-id" in error_body) == (401, True)
        client_run = subprocess.run(
            [sys.executable, "-c", documented_client_script().replace("8000", str(port))],
            env=environment(WEBHOOK_SECRET=SECRET),
            capture_output=True,
            text=True,
            check=False,
        )
        assert client_run.stdout == "204 None\n204 true\n", client_run.stderr
    with closing(sqlite3.connect(tmp_path / "payments.db")) as conn:
        assert conn.execute('SELECT "order", cents FROM payment').fetchall() == [("A-1", 4200), ("A-2", 4200)]
        assert (delivery,) in conn.execute("SELECT id FROM redrive_inbox").fetchall()
