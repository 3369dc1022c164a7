"""No log has a credential, whichever handler writes it."""

import io
import json
import logging
import re
import threading
import traceback
import urllib.error
import urllib.request
from pathlib import Path

import pytest
import uvicorn
from tests.support.cli_rig import ok, spawn
from tests.support.engine_support import ONCE, make_app
from tests.support.waiting import until

import redrive
from redrive import Redrive
from redrive.console import Console
from redrive.domain.actor import Role
from redrive.domain.redaction import redact_credentials
from redrive.log_redaction import LOGGERS
from redrive.testing import Sandbox

pytestmark = pytest.mark.promise("logs-redacted")

SECRET = "hunter2" + "swordfish"
APP = """
import logging, os
from redrive import Permanent, Policy, Redrive

app = Redrive()
SECRET = os.environ["SHOP_KEY"]


def sync(ctx, payload):
    try:
        raise OSError(f"GET https://shop:{SECRET}@crm.example/v1?api_key={SECRET} failed")
    except OSError as exc:
        logging.getLogger("shop").exception("retrying with password=%s", SECRET)
        if payload:
            raise Permanent(f"rejected token={SECRET}") from exc
        raise RuntimeError(f"rejected: Authorization: Bearer {SECRET}") from exc


app.handler("sync", policy=Policy(max_attempts=1))(sync)
app.handler("isolated", policy=Policy(max_attempts=1), isolate=True)(sync)
"""


class TracebackHandler(logging.Handler):
    """Formats exceptions itself, as structured loggers and error trackers do."""

    def __init__(self) -> None:
        super().__init__()
        self.text = ""

    def emit(self, record: logging.LogRecord) -> None:
        self.text += f"{record.getMessage()}\n"
        if record.exc_info:
            self.text += "".join(traceback.format_exception(*record.exc_info))


@pytest.fixture
def host_log():
    handler = TracebackHandler()
    logging.getLogger().addHandler(handler)
    yield handler
    logging.getLogger().removeHandler(handler)


@pytest.mark.slow
@pytest.mark.parametrize("log_format", ["text", "json"])
def test_worker_log_has_no_credential(tmp_path, monkeypatch, log_format):
    monkeypatch.chdir(tmp_path)
    Path("shop.py").write_text(APP)
    ok("init")
    for handler, payload in [("sync", "0"), ("sync", "1"), ("isolated", "0")]:
        ok("enqueue", handler, payload, "--unique", "--allow-unknown", "--default-policy", "--max-attempts", "1")
    options = ("--until-idle", "--app", "shop:app", "--log-format", log_format)
    log = spawn("worker", *options, cwd=tmp_path, SHOP_KEY=SECRET).communicate()[1]
    assert SECRET not in log
    assert log.count("retrying with password=***") == 3
    if log_format == "text":
        assert "https://shop:***@crm.example/v1?api_key=*** failed" in log
    else:
        assert "RuntimeError" in {json.loads(line).get("error") for line in log.splitlines()}


def fail_with_group(ctx, payload):
    cause = ConnectionError("refused")
    cause.add_note(f"dsn: postgresql://shop:p@{SECRET}@db/shop")
    raise ExceptionGroup("2 calls failed", [KeyError("FR"), ValueError({"client_secret": SECRET})]) from cause


def test_host_handler_gets_the_exception_without_credentials(tmp_path, host_log):
    with make_app(tmp_path) as app:
        app.handler("sync", policy=ONCE)(fail_with_group)
        app.enqueue("sync", None, key="a")
        app.run(until_idle=True)
    assert SECRET not in host_log.text
    for fact in ("ExceptionGroup: 2 calls failed", "KeyError: 'FR'", "ConnectionError: refused", "in fail_with_group"):
        assert fact in host_log.text


def test_arguments_are_redacted_and_harmless_exceptions_are_kept(caplog):
    harmless, cyclic = KeyError("FR"), OSError(f"amqp://guest:{SECRET}@mq")
    cyclic.__context__ = cyclic
    logging.getLogger("redrive.bridge").error("%s failed %d times: %s", f"token={SECRET}", 2, cyclic, exc_info=harmless)
    assert caplog.messages == ["token=*** failed 2 times: amqp://guest:***@mq"]
    assert caplog.records[0].exc_info[1] is harmless
    assert SECRET in str(cyclic)


def test_sandbox_chains_the_original_exception():
    app = Redrive()
    app.handler("sync", policy=ONCE)(fail_with_group)
    with Sandbox(app) as sandbox:
        app.enqueue("sync", None, key="a")
        with pytest.raises(AssertionError) as failure:
            sandbox.drain()
    assert type(failure.value.__cause__) is ExceptionGroup


def test_every_logger_is_redacted():
    sources = Path(redrive.__file__).parent.rglob("*.py")
    names = {name for path in sources for name in re.findall(r'getLogger\("(redrive[\w.]*)"', path.read_text())}
    assert names <= LOGGERS


@pytest.mark.slow
def test_access_log_of_a_mounted_console_has_no_link(tmp_path, monkeypatch):
    with make_app(tmp_path) as app:
        link = app.tokens._create_sign_in_link("ada", Role.ADMIN)
        handler = logging.StreamHandler(io.StringIO())
        handler.setFormatter(uvicorn.logging.AccessFormatter("%(request_line)s %(status_code)s", use_colors=False))
        # A handler that an earlier test's server left behind could redact the record first.
        monkeypatch.setattr(logging.getLogger("uvicorn.access"), "handlers", [handler])
        # An earlier test's call of dictConfig() disables the loggers that existed then.
        monkeypatch.setattr(logging.getLogger("uvicorn.access"), "disabled", False)
        server = uvicorn.Server(uvicorn.Config(Console(app), port=0, lifespan="off", log_config=None, log_level="info"))
        thread = threading.Thread(target=server.run)
        thread.start()
        try:
            until(lambda: server.started)
            url = f"http://127.0.0.1:{server.servers[0].sockets[0].getsockname()[1]}/sign-in/{link}?token=ours"
            urllib.request.urlopen(urllib.request.Request(url, method="HEAD")).close()  # leaves the link valid
        finally:
            server.should_exit = True
            thread.join()
    assert handler.stream.getvalue() == "HEAD /sign-in/***?token=ours HTTP/1.1 200 OK\n"


def test_access_record_with_named_arguments_has_no_link(tmp_path, caplog):
    with make_app(tmp_path) as app:
        Console(app)
        link = app.tokens._create_portal_link("ada", "acme", 60_000_000)
    logging.getLogger("gunicorn.access").warning("%(r)s %(s)d", {"r": f"GET /login?token={link}", "s": 303})
    assert caplog.messages[-1] == "GET /login?token=*** 303"


@pytest.mark.parametrize(
    "text",
    [
        "shipping: 3 parcels are late",
        "jwt.InvalidTokenError: expired",
        "the Basic plan has ended",
        "opinion: positive",
        "no table redrive_a_name_that_is_exactly_as_long_as_a_token43",
    ],
)
def test_ordinary_text_is_kept(text):
    assert redact_credentials(text) == text


@pytest.mark.parametrize(
    "text",
    [
        "GET https://maps.example.com/find?key=hunter2&q=1",
        "GET https://blobs.example.com/a?sv=1&sig=hunter2",
        "Command '['dump', '--password', 'hunter2']' returned non-zero exit status 1",
        "dump --password hunter2 --all",
        "Basic hunter2aGk=",
        "pinCode=hunter2",
    ],
)
def test_credentials_in_queries_and_command_lines_are_masked(text):
    assert "hunter2" not in redact_credentials(text)
