"""Plants a marker in sensitive data, and looks for it in everything that redrive stores, shows or logs."""

import asyncio
import contextlib
import hashlib
import json
import logging
import subprocess
import traceback
from collections import defaultdict
from pathlib import Path

import pytest
from starlette.testclient import TestClient
from tests.support.api_rig import ApiUser
from tests.support.api_routes import call_route
from tests.support.cli_rig import call, run, spawn
from tests.support.commands import COMMANDS
from tests.support.console_rig import SAME_ORIGIN
from tests.support.copies import copy_of
from tests.support.endpoints_rig import KEY, add_internal
from tests.support.portal_rig import TEMPLATE, Visitor, fill
from tests.support.table_scan import find_text, matches_in, read_tables

import redrive
from redrive import Context, Permanent, Policy
from redrive.api import Api
from redrive.api.router import routes
from redrive.console import Console
from redrive.console.application import ACTIONS, PAGES
from redrive.domain.actor import Role
from redrive.domain.envelope import payload_hash
from redrive.domain.payload import canonical_json
from redrive.logs import JsonFormatter
from redrive.portal.application import VIEWS

MARKER = "qz" + "marker" + "7x41"  # tracebacks quote source lines
BODY = canonical_json({"token": MARKER})
HASHES = (hashlib.sha256(BODY).digest(), payload_hash("application/json", BODY))
SERVERS = ("up", "worker relay", "replay watch", "ledger rehearse", "policy simulate")
"""The commands that keep running, or that read no delivery and take long."""


class Scenario:
    """An application whose work carries the marker. ``outputs`` has the text of each interface."""

    def __init__(self, saas, sensitive):
        self.saas, self.app, self.sensitive = saas, saas.app, sensitive
        self.outputs, self.seen_by_tasks, self.is_broken = defaultdict(list), [], True
        self.app.store_error_message = True
        self.app.configure_webhooks(endpoint_template=TEMPLATE | {"excerpt": 500})
        self.app.hooks.on_dead_letter(lambda letter: self.outputs["hooks"].append(repr(letter)))
        self.tasks = self._register_tasks()

    def _register_tasks(self):
        app, seen = self.app, self.seen_by_tasks
        options = {"sensitive": self.sensitive, "policy": Policy(max_attempts=1), "idempotent": True}

        @app.task(name="notify", max_attempts=1)
        def notify(token: str, failure: redrive.Failure):
            seen.append(("notify", token))
            raise RuntimeError(token, failure)

        @app.task(name="succeed", **options)
        def succeed(token: str) -> str:
            seen.append(("succeed", token))
            return token

        @app.task(name="fail", on_failure=notify, **options)
        def fail(ctx: Context, token: str):
            seen.append(("fail", token))
            if self.is_broken:
                ctx.checkpoint({"token": token})
                cause = KeyError(token)
                cause.add_note(token)
                raise ExceptionGroup(token, [ValueError(token)]) from cause

        @app.task(name="give_up", **options)
        def give_up(token: str):
            raise Permanent(f"bad token {token}")

        @app.task(name="time_out", timeout="10ms", **options)
        async def time_out(token: str):
            await asyncio.Event().wait()

        @app.task(name="mismatch", **options)
        def mismatch(token: dict[str, int]):
            pass

        return succeed, fail, give_up, time_out

    def submit_and_fail(self):
        """Run jobs, events and an HTTP job. The receiver quotes the marker in its failed responses."""
        app, hooks, options = self.app, self.saas.hooks, {"tenant": "acme", "sensitive": self.sensitive}
        self.endpoint = self.saas.acme.create(hooks.url("/bad"), event_types=["order.paid"]).id
        self.saas.acme.create(hooks.url("/good"), event_types=["order.paid", "order.refunded"])
        add_internal(self.saas, reports_outcomes=True, excerpt=500, policy=Policy(max_attempts=1))
        report = {"outcome": "error", "error": {"name": "Error", "message": MARKER, "stack": f"Error: {MARKER}"}}
        hooks.answers |= {"/bad": 500, "/jobs": 500}
        hooks.bodies |= {"/bad": BODY, "/jobs": json.dumps(report).encode()}
        self.jobs = [task.using(tenant="acme").enqueue(MARKER).delivery_id for task in self.tasks]
        app.enqueue("mismatch", {"token": {MARKER: MARKER}}, tenant="acme")
        self.webhooks = app.publish("order.paid", {"token": MARKER}, **options).deliveries
        app.publish("order.refunded", {"token": MARKER}, **options)
        app.publish("jobs.mail", {"token": MARKER}, **options)
        self.saas.work()
        self.saas.work("10m")
        self.deliveries = [view.id for view in app.operations.search().items]

    def read_console(self):
        with TestClient(Console(self.app), headers=SAME_ORIGIN) as browser:
            browser.post("/sign-in", data={"token": self.app.tokens.create("console", Role.ADMIN)[0]})
            responses = [browser.post("/deliveries/arguments", data={"show": "1"})]
            for path in PAGES:
                responses += [browser.get(url) for url in self._fill(path)]
            for path in ("/deliveries/{id}/payload", "/deliveries/{id}/result", "/deliveries/{id}/correct"):
                assert path in ACTIONS
                responses += [browser.post(url, data={"load": ""}) for url in self._fill(path)]
            responses.append(browser.post("/bulk/export", data={"tenant": "acme"}))
        assert not [response.url for response in responses if response.status_code >= 500]
        self.outputs["console"] += [response.text for response in responses]

    def _fill(self, path):
        names = {"deliveries": self.deliveries, "destinations": [self.endpoint], "handlers": ["fail"]}
        values = names.get(path.split("/")[1], ["1"]) if "{" in path else [""]
        return [path.replace(":path", "").format(id=value, number=value) for value in values]

    def read_portal(self):
        visitor = Visitor(self.app)
        urls = {fill(route, self.endpoint, delivery) for route in VIEWS for delivery in self.webhooks}
        responses = [visitor.get(url) for url in sorted(urls)]
        assert not [response.url for response in responses if response.status_code >= 500]
        self.outputs["portal"] += [response.text for response in responses]

    def call_routes(self, methods):
        user = ApiUser(Api(self.app), self.app.tokens.create(f"api-{len(methods)}", Role.ADMIN)[0])
        values = {"handler": "fail", "deliveries": self.deliveries, "settings": {"url": self.saas.hooks.url("/new")}}
        for route in (route for route in routes() if route.method in methods):
            fields = route.parser.fields
            given = {name: value for name, value in values.items() if name in route.parser.required}
            given |= {"tenant": "acme"} if route.method == "GET" else {}
            for delivery in self.deliveries if "delivery" in fields else [""]:
                ids = {"delivery": delivery, "destination": self.endpoint, "endpoint": self.endpoint}
                response = call_route(
                    user, route, given | {name: ids[name] for name in route.path_parameters & ids.keys()}
                )
                assert response.status_code < 500, (route.name, response.text)
                self.outputs["api"].append(response.text)

    def run_commands(self):
        """Run each command that can start without further input. Those that change anything are dry runs."""
        lines = [("dead", "export", "--file", "export.jsonl"), ("dead", "list", "-o", "json")]
        for delivery in self.deliveries:
            lines += [("show", delivery, flag) for flag in ("--payload", "--result", "--timeline")]
            lines.append(("why", delivery))
        for name, command in COMMANDS.items():
            if not hasattr(command, "commands") and name.removeprefix("redrive ") not in SERVERS:
                has_dry_run = any("--dry-run" in parameter.opts for parameter in command.params)
                lines.append((*name.split()[1:], *["--dry-run"] * has_dry_run))
        for line in [*lines, ("status",)]:
            result = run(*line, env={"REDRIVE_LEDGER": self.saas.url})
            self.outputs["commands"].append(result.out + result.err)
        self.outputs["export"].append(Path("export.jsonl").read_text())

    def scan(self, name, url, request):
        """Add the columns that have the marker in any encoding, and the bytes of a backup."""
        tables = read_tables(url)
        self.outputs[name] += [f"{MARKER} in {sorted(columns)}" for columns in find_text(tables, MARKER).values()]
        if url.startswith("sqlite"):
            path = Path(url.removeprefix("sqlite:///"))
            dump = b"".join(file.read_bytes() for file in path.parent.glob(f"{path.name}*"))
        else:
            pg_dump = request.getfixturevalue("postgres").bin / "pg_dump"
            dump = subprocess.run([pg_dump, "-a", url], check=True, timeout=120, capture_output=True).stdout
        for kind, values in (("backup", [MARKER.encode()]), ("hash", HASHES)):
            if any(value in dump or value.hex().encode() in dump for value in values):
                self.outputs[kind].append(f"{MARKER} in {name}")

    def leaks(self):
        """Return an excerpt for each interface that has shown the marker."""
        return {
            name: text[max(text.find(MARKER) - 200, 0) :][:400]
            for name, texts in self.outputs.items()
            for text in texts
            if matches_in(text, MARKER)
        }


class ErrorTracker(logging.Handler):
    """Reads records as Sentry and Django's error mails do, with the local variables of every frame."""

    def __init__(self, texts):
        super().__init__()
        self.texts = texts

    def emit(self, record):
        self.texts.append(repr(vars(record)))
        if record.exc_info:
            self.texts += traceback.TracebackException(*record.exc_info, capture_locals=True).format()


@contextlib.contextmanager
def captured_logs(outputs):
    text, structured = logging.FileHandler("text.log"), logging.FileHandler("json.log")
    structured.setFormatter(JsonFormatter())
    handlers = (text, structured, ErrorTracker(outputs["tracker"]))
    with contextlib.ExitStack() as stack:
        logging.getLogger("redrive").setLevel(logging.DEBUG)
        for handler in handlers:
            stack.callback(handler.close)
            stack.callback(logging.getLogger("redrive").removeHandler, handler)
            logging.getLogger("redrive").addHandler(handler)
        yield
    outputs["logs"] += [Path("text.log").read_text(), Path("json.log").read_text()]


@pytest.mark.slow
@pytest.mark.promise("sensitive-not-revealed")
@pytest.mark.full_except("sqlite-sensitive")
@pytest.mark.parametrize("sensitive", [True, False], ids=["sensitive", "control"])
def test_marker_reaches_only_the_task_and_the_receiver(saas, sensitive, request, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    app, scenario = saas.app, Scenario(saas, sensitive)
    with captured_logs(scenario.outputs):
        scenario.submit_and_fail()
    assert set(scenario.seen_by_tasks) == {("succeed", MARKER), ("fail", MARKER), ("notify", MARKER)}
    assert {path for path, _, body in saas.hooks.seen if BODY in body} == {"/bad", "/good", "/jobs"}
    assert len(app.operations.dead_letters().items) == 7
    for name in ("logs", "tracker"):  # the class and the frames stay
        assert all(text in "".join(scenario.outputs[name]) for text in ("KeyError", "ValueError", "in fail")), name
    assert bool(app.operations.find(MARKER).items) is not sensitive

    scenario.scan("ledger", saas.url, request)
    scenario.read_console()
    scenario.read_portal()
    scenario.call_routes({"GET"})
    scenario.run_commands()
    with copy_of(saas.url, request) as url:
        with saas.application() as staging:
            staging.url, staging.environment = url, "staging"
            staging.adopt_ledger(app.environment, reason="a staging copy", force=True)
        scenario.scan("adopted", url, request)

    scenario.is_broken, saas.hooks.answers = False, {}
    saas.clock.advance("1m")
    app.recover(scenario.jobs[1], reason="fixed")
    for _ in range(3):
        saas.work("1m")
    assert app.operations.show(scenario.jobs[1]).disposition == "delivered"
    scenario.scan("ledger", saas.url, request)
    scenario.call_routes({"POST", "PUT", "PATCH", "DELETE"})
    scenario.scan("ledger", saas.url, request)

    if sensitive:
        assert scenario.leaks() == {}
        assert all(
            f"{state}, because it is" in "".join(scenario.outputs["console"]) for state in ("Encrypted", "Erased")
        )
    else:
        interfaces = {"console", "portal", "api", "commands", "export", "logs", "tracker"}
        assert scenario.leaks().keys() >= {"ledger", "adopted", "backup", "hash", *interfaces}


OTHER_CODE = """
import redrive

app = redrive.Redrive("sqlite:///ledger.db", secret_keys=["env:KEY"], task_defaults={"sensitive": True})
SOON = redrive.Policy(max_attempts=2, base="1ms", cap="1ms")


@app.handler("isolated", isolate=True, store_error_message=True, policy=SOON)
def isolated(ctx, payload):
    raise KeyError(payload)


def confirm(ctx, payload):
    raise IndexError(payload)


@app.handler("unconfirmed", unknown="confirm", confirm=confirm, policy=SOON)
def unconfirmed(ctx, payload):
    raise redrive.Unknown


@app.hooks.around_job
def middleware(ctx, payload):
    try:
        yield
    finally:
        raise OSError(payload)
"""


@pytest.mark.full
def test_isolated_processes_confirm_functions_and_middleware_log_no_message(tmp_path):
    (tmp_path / "shop.py").write_text(OTHER_CODE)
    options = {"cwd": tmp_path, "KEY": KEY, "REDRIVE_APP": "shop:app"}
    assert call("init", **options).code == 0
    for handler in ("isolated", "unconfirmed"):
        assert call("enqueue", handler, BODY.decode(), "--unique", **options).code == 0
    with spawn("worker", "--until-idle", **options) as worker:
        log = "".join(worker.communicate(timeout=120))
    assert all(name in log for name in ("KeyError", "IndexError", "OSError")), log
    assert MARKER not in log
    assert not find_text(read_tables(f"sqlite:///{tmp_path}/ledger.db"), MARKER)
