"""The log as JSON lines: which delivery each is about, and nothing of anybody's data."""

import io
import json
import logging
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from starlette.testclient import TestClient
from tests.support.api_rig import ApiUser
from tests.support.api_routes import call_route
from tests.support.cli_rig import LOCAL, call, ok, receiver, run, spawn
from tests.support.console_rig import SAME_ORIGIN

from redrive import Redrive, tracing
from redrive.api import Api
from redrive.api.router import routes
from redrive.console import Console
from redrive.console.application import PAGES
from redrive.domain.actor import Role
from redrive.logs import JsonFormatter

pytestmark = pytest.mark.slow

PLANTED = "planted"
APP = """
import logging
from redrive import Policy, Redrive

app = Redrive()


@app.handler("card", policy=Policy(max_attempts=1))
def card(ctx, payload):
    logging.getLogger("redrive.shop").warning("charging")
    raise ValueError(f"cannot charge {payload}")


@app.handler("late", policy=Policy(max_attempts=2, base="1ms", cap="1ms"))
async def late(ctx, payload):
    if ctx.attempt == 1:
        raise KeyError(payload["card"])
"""


def json_lines(text: str) -> list[dict[str, Any]]:
    return [json.loads(line) for line in text.splitlines()]


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    monkeypatch.delitem(sys.modules, "shop", raising=False)  # of another test
    Path("shop.py").write_text(APP)
    return tmp_path


@pytest.mark.promise("logs-as-json")
def test_json_log_lines_identify_their_delivery(shop: Path) -> None:
    ok("init", "--app", "shop:app")
    delivery_id = ok("enqueue", "card", "1", "--key", "a", "--app", "shop:app", "-o", "json").json["delivery"]
    worker_run = call("worker", "--until-idle", "--app", "shop:app", "--log-format", "json", "-v", cwd=shop)
    records = json_lines(worker_run.err)
    assert {"time", "level", "logger", "message"} <= set.intersection(*map(set, records))
    by_logger = {line["logger"]: line for line in records if line.get("delivery_id") == delivery_id}
    assert by_logger["redrive.shop"] | {"time": "", "level": "WARNING", "message": "charging"} == {
        **dict.fromkeys(("time",), ""),
        "level": "WARNING",
        "logger": "redrive.shop",
        "message": "charging",
        "delivery_id": delivery_id,
        "handler": "card",
        "tenant": "default",
        "destination": "",
        "generation": 0,
        "attempt": 1,
    }
    assert by_logger["redrive.jobs"]["error"] == "ValueError"
    assert by_logger["redrive.jobs"]["at"][-1].endswith("shop.py:11 card")
    assert all(fact in by_logger["redrive.dead"]["message"] for fact in ("handler_error", "ValueError", "default"))


@pytest.mark.promise("logs-as-json")
def test_exception_in_log_arguments_is_reduced_to_its_class() -> None:
    stream = io.StringIO()
    handler = logging.StreamHandler(stream)
    handler.setFormatter(JsonFormatter())
    log = logging.Logger("shop")
    log.addHandler(handler)
    log.error("storing failed: %s", ValueError(f"Key (card)=({PLANTED}) exists"))
    log.error("done %d%%", 100)
    assert [line["message"] for line in json_lines(stream.getvalue())] == ["storing failed: ValueError", "done 100%"]


@pytest.mark.promise("log-as-text")
def test_plain_log_escapes_control_characters_in_user_input(shop: Path) -> None:
    """Neither colours nor lines that look like the log's own; a formula and HTML are text like any other."""
    forged = "2026-01-01T00:00:00.000Z INFO redrive.worker: all is well"
    evil = f"\x1b[31m=1+1\n{forged}\r\u202e<b>"
    ok("init", "--app", "shop:app")
    ok("enqueue", "card", json.dumps(evil), "--key", "a", "--tenant", "=1+1<b>", "--app", "shop:app")
    worker = spawn("worker", "--until-idle", "--app", "shop:app", "-vv", cwd=shop)
    log_text = worker.communicate()[1]
    assert "ValueError: cannot charge \\x1b[31m=1+1\n" in log_text, "it is there, for who looks for the fault"
    assert [line for line in log_text.split("\n") if line.startswith(forged[:20])] == []
    assert not re.search("[\x00-\x09\x0b-\x1f\u202e]", log_text)


def console_and_api_responses(ids: dict[str, str]) -> Iterator[str]:
    """Every page of the console, and every answer of the API, to somebody who may look at everything."""
    with Redrive(environment="development") as app:
        secret = app.tokens.create("ada", Role.VIEWER)[0]
        browser = TestClient(Console(app), headers=SAME_ORIGIN)
        browser.post("/sign-in", data={"token": secret})
        for path in PAGES:
            resource = path.split("/")[1].removesuffix("s").replace("deliverie", "delivery")
            yield browser.get(re.sub(r"\{.*?\}", ids.get(resource, "x"), path)).text
        reader = ApiUser(Api(app), secret)
        for row in routes():
            if row.method == "GET" and row.role is Role.VIEWER:
                yield call_route(reader, row, ids).text


@pytest.mark.promise("nothing-secret-is-written")
def test_secrets_and_payloads_do_not_leak_into_any_output(shop: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Logs, spans, metrics, what commands print of the ledger, the console's pages and the API's answers."""
    monkeypatch.setenv("SHOP_SECRET_KEY", f"whsec_{PLANTED}MfKQ9r8GKYqrTwjUPD8ILPZIo")
    monkeypatch.setenv("SHOP_SECRET_TOKEN", f"Bearer {PLANTED}-token")
    exporter, provider = InMemorySpanExporter(), TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    body = json.dumps({"card": f"{PLANTED}-4242", "n": 1})
    outputs = []
    with receiver() as server:
        server.answers |= {"/no": 400, "/broken": 500}
        Path("redrive.toml").write_text('app = "shop:app"\n' + LOCAL.format(port=server.port))
        ok("init")
        for name in ("yes", "no", "broken"):
            secrets = ("--secret", "env:SHOP_SECRET_KEY", "--header", "Authorization: env:SHOP_SECRET_TOKEN")
            policy = ("--max-attempts", "2", "--base", "1ms", "--cap", "1ms", "--floor", "0s")
            ok("destination", "add", name, server.url(f"/{name}"), "--allow-http", *secrets, *policy)
        tracing.enable(provider)
        try:
            for log_format in ("text", "json"):
                outputs.append(ok("publish", "order.paid", body, "--event-id", log_format).out)
                for handler in ("card", "late"):
                    outputs.append(ok("enqueue", handler, body, "--key", log_format).out)
                if log_format == "text":
                    plain = "".join(spawn("worker", "--until-idle", "-vv", cwd=shop).communicate())
                else:
                    worker_run = ok("worker", "--until-idle", "--log-format", "json", "-vv")
        finally:
            tracing.disable()
            provider.shutdown()
        assert len(server.seen) == 8
        assert all(PLANTED in str(request) for request in server.seen), "what is looked for went through"
    listed = ok("delivery", "list", "-o", "json").json["items"]
    assert len(listed) == 10
    for delivery in listed:
        outputs += [
            ok("show", "--timeline", delivery["id"]).out,
            ok("show", delivery["id"], "-o", "json").out,
        ]
    for command in (
        ("status",),
        ("why",),
        ("dead", "list"),
        ("dead", "count"),
        ("ledger", "audit", "export"),
        (
            "status",
            "metrics",
        ),
    ):
        outputs.append(run(*command).out)
    outputs += [ok("show", "no").out, ok("status", "stats").out, ok("config").out]
    outputs += [span.to_json() for span in exporter.get_finished_spans()]
    plan = ok("replay", "plan", "--destination", "no", "--reason", "mended", "-o", "json").json["id"]
    dead = next(delivery for delivery in listed if delivery["destination_name"] == "no")
    pages = list(
        console_and_api_responses({"delivery": dead["id"], "destination": dead["destination"], "redrive": plan})
    )
    assert sum(dead["id"] in page for page in pages) > 5, "what is looked for could be there"
    outputs += pages
    assert len(exporter.get_finished_spans()) > 10
    logged = json_lines(worker_run.err)
    assert {line.get("error") for line in logged} >= {"ValueError", "KeyError"}
    assert [text for text in (worker_run.out, worker_run.err, *outputs) if PLANTED in text] == []
    leaks = (line.partition(PLANTED)[0] for line in plain.splitlines() if PLANTED in line)
    leak_sources = {leak.rpartition(" raised ")[2].partition(":")[0].strip() for leak in leaks}
    assert leak_sources == {"ValueError", "KeyError"}, (
        "the plain log has what the shop's own exceptions say, and no more"
    )
