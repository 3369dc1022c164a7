"""End-to-end test of an installed package. `tools/check_wheel.py` runs it outside the checkout."""

import html
import platform
import re
import sqlite3
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import chdir, closing, contextmanager
from pathlib import Path
from urllib.parse import urlencode, urljoin

import redrive
from redrive.testing import SandboxReceiver

REDRIVE = Path(sys.prefix, "bin", "redrive")


def cli(*arguments: str, code: int = 0) -> str:
    process = subprocess.run([REDRIVE, *arguments], capture_output=True, text=True, timeout=120, check=False)
    assert process.returncode == code, (
        f"{arguments} exited with {process.returncode}:\n{process.stdout}{process.stderr}"
    )
    return process.stdout


def wait_for[T](description: str, condition: Callable[[], T | None]) -> T:
    deadline = time.monotonic() + 90
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {description}:\n{Path('up.log').read_text()}"
        time.sleep(0.2)
    return result


@contextmanager
def worker_with_console() -> Iterator[str]:
    """Run ``redrive up`` and yield the console's URL."""
    log = Path("up.log")
    with log.open("w") as output, subprocess.Popen([REDRIVE, "up", "--console", "127.0.0.1:0"], stderr=output) as up:
        try:
            yield wait_for("the console", lambda: re.search(r"console: (http://\S+)/ ", log.read_text()))[1]
        finally:
            up.kill()


def run_job() -> None:
    app = redrive.Redrive("sqlite:///redrive.db")
    payloads: list[object] = []

    @app.handler("echo")
    async def echo(ctx: object, payload: object) -> None:
        payloads.append(payload)

    app.enqueue("echo", {"n": 1}, key="k")
    app.enqueue("echo", {"n": 1}, key="k")
    app.run(until_idle=True)
    app.close()
    assert payloads == [{"n": 1}], payloads


def send_rejected_webhook(inbox: SandboxReceiver) -> None:
    Path("redrive.toml").write_text(
        f'allowed_private = ["127.0.0.0/8"]\nallowed_ports = [{inbox.port}]\nallow_http = true\n'
    )
    cli("destination", "add", "shop", inbox.url, "--allow-http", "--generate-secret", "shop.secret")
    inbox.secret = Path("shop.secret").read_text().strip()
    inbox.queue_response(422)
    cli("publish", "order.paid", '{"order": "A-1"}', "--event-id", "A-1")
    cli("up", "--until-idle", "--console", "off")
    (request,) = inbox.requests
    assert request.signed
    assert b"A-1" in request.body
    assert request.delivery_id in cli("dead", "list", "-o", "json")


def replay_from_console(inbox: SandboxReceiver) -> None:
    browser = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())
    (first,) = inbox.requests
    with worker_with_console() as origin:
        browser.addheaders.append(("Origin", origin))

        def fetch(path: str, body: bytes | None = None) -> str:
            with browser.open(urljoin(origin, path), body, timeout=60) as response:
                return response.read().decode()

        fetch("/sign-in", urlencode({"token": cli("token", "create", "--role", "admin").strip()}).encode())
        assert "shop" in fetch("/")
        preview = f"/redrives/new?delivery={first.delivery_id}"
        pattern = re.compile(r'method="post" action="(/redrives\?[^"]*)"(.*?)</form>', re.DOTALL)
        action, form = wait_for("the replay form", lambda: pattern.search(fetch(preview))).groups()
        fields = {name: html.unescape(value) for name, value in re.findall(r'name="(.*?)"[^>]* value="(.*?)"', form)}
        fetch(html.unescape(action), urlencode(fields | {"reason": "receiver fixed"}).encode())
        (second,) = wait_for("the replayed webhook", lambda: inbox.requests[1:])
        assert (second.signed, second.delivery_id, second.body) == (True, first.delivery_id, first.body)
        assert first.delivery_id not in cli("dead", "list", "-o", "json")


def main() -> None:
    assert Path(redrive.__file__).is_relative_to(sys.prefix), f"redrive was imported from {redrive.__file__}"
    with tempfile.TemporaryDirectory() as folder, chdir(folder), closing(SandboxReceiver()) as inbox:
        assert "publish" in cli("--help")
        assert "--event-id" in cli("publish", "--help")
        cli("destination", "add", code=2)
        cli("init")
        cli("show", code=2)  # some pairs of typer and click pass None for a missing argument
        cli("check")
        cli("policy", "simulate", "sweep")
        run_job()
        send_rejected_webhook(inbox)
        passed = "job, signed webhook"
        if "--no-console" not in sys.argv:
            replay_from_console(inbox)
            passed += ", console replay"
    print(f"{passed} passed on Python {platform.python_version()}, SQLite {sqlite3.sqlite_version}")


if __name__ == "__main__":
    main()
