"""The log as JSON lines: which delivery each is about, and nothing of anybody's data."""

from __future__ import annotations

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
from tests.acceptance.api_rig import Person
from tests.acceptance.cli_rig import LOCAL, call, ok, receiver, run, spawn
from tests.acceptance.console_rig import OWN
from tests.acceptance.test_api_access import ask

from redrive import Redrive, tracing
from redrive.api import Api
from redrive.api.router import routes
from redrive.console import Console
from redrive.console.application import PAGES
from redrive.domain.actor import Role
from redrive.logs import JsonFormatter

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


def lines(text: str) -> list[dict[str, Any]]:
    return [json.loads(line) for line in text.splitlines()]


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    monkeypatch.delitem(sys.modules, "shop", raising=False)  # of another test
    Path("shop.py").write_text(APP)
    return tmp_path


@pytest.mark.promise("logs-as-json")
def test_each_line_is_an_object_that_says_which_delivery_it_is_about(shop: Path) -> None:
    ok("init", "--app", "shop:app")
    made = ok("enqueue", "card", "1", "--key", "a", "--app", "shop:app", "-o", "json").json["delivery"]
    ran = call("worker", "--until-idle", "--app", "shop:app", "--log-format", "json", "-v", cwd=shop)
    found = lines(ran.err)
    assert {"time", "level", "logger", "message"} <= set.intersection(*map(set, found))
    about = {line["logger"]: line for line in found if line.get("delivery_id") == made}
    assert about["redrive.shop"] | {"time": "", "level": "WARNING", "message": "charging"} == {
        **dict.fromkeys(("time",), ""),
        "level": "WARNING",
        "logger": "redrive.shop",
        "message": "charging",
        "delivery_id": made,
        "handler": "card",
        "tenant": "default",
        "destination": "",
        "generation": 0,
        "attempt": 1,
    }
    assert about["redrive.jobs"]["error"] == "ValueError"
    assert about["redrive.jobs"]["at"][-1].endswith("shop.py:11 card")
    assert about["redrive.dead"]["message"].endswith("last handler_error (ValueError)")


@pytest.mark.promise("logs-as-json")
def test_a_drivers_error_is_told_by_its_class() -> None:
    written = io.StringIO()
    handler = logging.StreamHandler(written)
    handler.setFormatter(JsonFormatter())
    log = logging.Logger("shop")
    log.addHandler(handler)
    log.error("storing failed: %s", ValueError(f"Key (card)=({PLANTED}) exists"))
    log.error("done %d%%", 100)
    assert [line["message"] for line in lines(written.getvalue())] == ["storing failed: ValueError", "done 100%"]


@pytest.mark.promise("log-as-text")
def test_what_somebody_wrote_stays_on_its_line_of_the_plain_log(shop: Path) -> None:
    """Neither colours nor lines that look like the log's own; a formula and HTML are text like any other."""
    forged = "2026-01-01T00:00:00.000Z INFO redrive.worker: all is well"
    evil = f"\x1b[31m=1+1\n{forged}\r\u202e<b>"
    ok("init", "--app", "shop:app")
    ok("enqueue", "card", json.dumps(evil), "--key", "a", "--tenant", "=1+1<b>", "--app", "shop:app")
    worker = spawn("worker", "--until-idle", "--app", "shop:app", "-vv", cwd=shop)
    written = worker.communicate()[1]
    assert "ValueError: cannot charge \\x1b[31m=1+1\n" in written, "it is there, for who looks for the fault"
    assert [line for line in written.split("\n") if line.startswith(forged[:20])] == []
    assert not re.search("[\x00-\x09\x0b-\x1f\u202e]", written)


def all_that_is_shown(ids: dict[str, str]) -> Iterator[str]:
    """Every page of the console, and every answer of the API, to somebody who may look at everything."""
    with Redrive(environment="development") as app:
        secret = app.tokens.create("ada", Role.VIEWER)[0]
        browser = TestClient(Console(app), headers=OWN)
        browser.post("/sign-in", data={"token": secret})
        for path in PAGES:
            thing = path.split("/")[1].removesuffix("s").replace("deliverie", "delivery")
            yield browser.get(re.sub(r"\{.*?\}", ids.get(thing, "x"), path)).text
        reader = Person(Api(app), secret)
        for row in routes():
            if row.method == "GET" and row.role is Role.VIEWER:
                yield ask(reader, row, ids).text


@pytest.mark.promise("nothing-secret-is-written")
def test_no_secret_and_no_payload_is_in_anything_that_is_written(shop: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Logs, spans, metrics, what commands print of the ledger, the console's pages and the API's answers."""
    monkeypatch.setenv("SHOP_SECRET_KEY", f"whsec_{PLANTED}MfKQ9r8GKYqrTwjUPD8ILPZIo")
    monkeypatch.setenv("SHOP_SECRET_TOKEN", f"Bearer {PLANTED}-token")
    kept, provider = InMemorySpanExporter(), TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(kept))
    body = json.dumps({"card": f"{PLANTED}-4242", "n": 1})
    written = []
    with receiver() as far:
        far.answers |= {"/no": 400, "/broken": 500}
        Path("redrive.toml").write_text('app = "shop:app"\n' + LOCAL.format(port=far.port))
        ok("init")
        for name in ("yes", "no", "broken"):
            secrets = ("--secret", "env:SHOP_SECRET_KEY", "--header", "Authorization: env:SHOP_SECRET_TOKEN")
            policy = ("--max-attempts", "2", "--base", "1ms", "--cap", "1ms", "--floor", "0s")
            ok("destination", "add", name, far.url(f"/{name}"), "--allow-http", *secrets, *policy)
        tracing.enable(provider)
        try:
            for form in ("text", "json"):
                written.append(ok("publish", "order.paid", body, "--event-id", form).out)
                for handler in ("card", "late"):
                    written.append(ok("enqueue", handler, body, "--key", form).out)
                if form == "text":
                    plain = "".join(spawn("worker", "--until-idle", "-vv", cwd=shop).communicate())
                else:
                    worked = ok("worker", "--until-idle", "--log-format", "json", "-vv")
        finally:
            tracing.disable()
            provider.shutdown()
        assert len(far.seen) == 8
        assert all(PLANTED in str(one) for one in far.seen), "what is looked for went through"
    listed = ok("delivery", "list", "-o", "json").json["items"]
    assert len(listed) == 10
    for one in listed:
        written += [ok("delivery", "timeline", one["id"]).out, ok("delivery", "show", one["id"], "-o", "json").out]
    for command in (("status",), ("why",), ("dead", "list"), ("dead", "count"), ("audit", "export"), ("metrics",)):
        written.append(run(*command).out)
    written += [ok("destination", "show", "no").out, ok("figures").out, ok("config").out]
    written += [span.to_json() for span in kept.get_finished_spans()]
    plan = ok("plan", "create", "--destination", "no", "--reason", "mended", "-o", "json").json["id"]
    dead = next(one for one in listed if one["destination_name"] == "no")
    pages = list(all_that_is_shown({"delivery": dead["id"], "destination": dead["destination"], "redrive": plan}))
    assert sum(dead["id"] in page for page in pages) > 5, "what is looked for could be there"
    written += pages
    assert len(kept.get_finished_spans()) > 10
    logged = lines(worked.err)
    assert {line.get("error") for line in logged} >= {"ValueError", "KeyError"}
    assert [text for text in (worked.out, worked.err, *written) if PLANTED in text] == []
    told = {line.partition(":")[0].strip() for line in plain.splitlines() if PLANTED in line}
    assert told == {"ValueError", "KeyError"}, "the plain log has what the shop's own exceptions say, and no more"
