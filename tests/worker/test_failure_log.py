"""A text log has one line for each failed attempt, with the ledger's decision, and each traceback once."""

import asyncio
import io
import json
import logging
import re

import pytest
from tests.support.cli_rig import ok, spawn
from tests.support.engine_support import (
    FAST,
    ONCE,
    Receiver,
    attempts,
    drain,
    inject_faulty_ledger,
    loopback_policy,
    make_app,
    running_worker,
)
from tests.support.waiting import until_async

from redrive import DestinationSettings, Permanent, Policy, Redrive, Retry, Snooze, Unknown
from redrive.errors import LedgerBusy
from redrive.ledger.times import format_span
from redrive.logs import ContextFilter, JsonFormatter
from redrive.worker import text_log


def add_log(formatter=None, *filters):
    handler = logging.StreamHandler(io.StringIO())
    handler.setFormatter(formatter)
    handler.filters += filters
    logging.getLogger("redrive").addHandler(handler)
    return handler.stream


def lines_of(job, log):
    return [line for line in log.getvalue().splitlines() if job.delivery_id in line]


def contains(line, *facts):
    return all(fact in line for fact in facts)


def charge(context, payload):
    raise ValueError(payload)


async def charge_async(context, payload):
    raise ValueError(payload)


@pytest.fixture
def app(tmp_path):
    with make_app(tmp_path) as app:
        yield app


@pytest.mark.parametrize("function", [charge, charge_async])
def test_each_failure_has_one_line_and_only_the_first_has_a_traceback(app, function):
    log = add_log(logging.Formatter("<%(delivery_id)s> %(message)s"), ContextFilter())
    app.handler("charge", policy=FAST)(function)
    jobs = [app.enqueue("charge", f"card {key}\nforged", key=key, tenant="acme") for key in range(2)]
    drain(app)
    for key, job in enumerate(jobs):
        for number, line, step in zip("123", lines_of(job, log), ["retry in", "retry in", "dead letter"], strict=True):
            assert line.startswith(f"<{job.delivery_id}>")
            assert contains(line, "charge", "acme", f"{number} of 3", step, "ValueError", f"card {key}")
    assert re.findall(r'File ".*, in (\w+)', log.getvalue()) == [function.__name__]
    assert "\nforged" not in log.getvalue()


def test_line_has_the_decision_that_the_ledger_stored(url):
    log = add_log()
    with Redrive(url) as app:
        app.init()

        def fail(context, payload):
            if payload == "cancelled":
                app.cancel(context.delivery_id, reason="not needed")
            raise {"held": Unknown(), "permanent": Permanent("closed"), "snoozed": Snooze("1h")}.get(payload, KeyError)

        app.handler("fail", policy=Policy(base="10m", floor="5m", cap="1h"), unknown="hold")(fail)
        jobs = {key: app.enqueue("fail", key, key=key) for key in ("retry", "cancelled", "held", "permanent")}
        snoozed = app.enqueue("fail", "snoozed", key="snoozed")
        asyncio.run(app.work(burst=True))
        [attempt] = attempts(app, jobs["retry"].delivery_id)
    for step, job in jobs.items():
        [line] = lines_of(job, log)
        assert step in line
    assert f"retry in {format_span(attempt.next_at - attempt.ended_at)};" in log.getvalue()
    assert not lines_of(snoozed, log)
    assert lines_of(jobs["permanent"], log)[0].endswith("fail gave up: closed")


def test_requested_retries_have_a_line_only_when_they_exhaust_the_budget(url):
    log = add_log()
    with Redrive(url) as app:
        app.init()

        @app.handler("poll", policy=FAST)
        def poll(context, payload):
            raise Retry

        job = app.enqueue("poll", key=1, tenant="acme")
        drain(app)
    [line] = lines_of(job, log)
    assert contains(line, "poll", "acme", "3 of 3", "dead letter")


@pytest.mark.parametrize("stores_messages", [False, True])
def test_failure_of_a_service_has_one_line(tmp_path, stores_messages):
    log, as_json = add_log(), add_log(JsonFormatter())
    body = json.dumps({"outcome": "error", "error": {"name": "TypeError", "message": "no template"}}).encode()
    replies = [(500, {}, body), (500, {"Connection": "close"}, b""), b""]
    url, defaults = f"sqlite:///{tmp_path}/ledger.db", {"store_error_message": stores_messages}
    with (
        Receiver(lambda request, number: replies[number - 1]) as service,
        Redrive(url, address_policy=loopback_policy(service.port), task_defaults=defaults) as app,
    ):
        app.init()
        settings = DestinationSettings(service.url("/"), ("mail",), allow_http=True, reports_outcomes=True, policy=ONCE)
        destination = app.destinations.add("jobs", settings, internal=True).destination_id
        for number, cause in enumerate(["TypeError", "HTTP 500", "dropped the connection"]):
            [delivery_id] = app.publish("mail", {}, event_id=number, tenant="acme").deliveries
            app.run(burst=True)
            [line] = [line for line in log.getvalue().splitlines() if delivery_id in line]
            assert contains(line, "acme", destination, cause)
            assert ("no template" in line) == (stores_messages and number == 0)
    assert '"redrive.webhooks"' in as_json.getvalue()
    assert "no template" not in as_json.getvalue()


def test_timeout_shows_where_the_job_was_waiting(app):
    log = add_log()

    @app.handler("hang", policy=ONCE, timeout="10ms")
    async def hang(context, payload):
        await asyncio.Event().wait()

    job = app.enqueue("hang", key=1)
    drain(app)
    [line] = lines_of(job, log)
    assert contains(line, "1 of 1", "timed out")
    assert re.findall(r'File ".*, in (\w+)', log.getvalue())[0] == "hang"


def test_other_formatters_get_every_exception_and_control_its_message(app):
    class RedactingFormatter(logging.Formatter):
        def formatException(self, ei):  # noqa: N802
            return "redacted"

    text, as_json, redacted = add_log(), add_log(JsonFormatter()), add_log(RedactingFormatter())
    app.handler("charge", policy=FAST)(charge)
    app.enqueue("charge", "card number", key=1)
    drain(app)
    records = [json.loads(line) for line in as_json.getvalue().splitlines()]
    assert [len(record["at"]) > 1 for record in records if "error" in record] == [True] * 3
    failures = [record for record in records if record["logger"] == "redrive.jobs.failures"]
    assert [(record["attempt"], record["next_step"]) for record in failures] == [
        (1, "retry"),
        (2, "retry"),
        (3, "dead"),
    ]
    shared = {"error_class": "ValueError", "category": "handler_error", "max_attempts": 3}
    assert all(shared.items() <= record.items() for record in failures)
    assert "redrive.dead" in {record["logger"] for record in records}
    assert redacted.getvalue().count("redacted") == 3
    assert ["card number" in log.getvalue() for log in (text, as_json, redacted)] == [True, False, False]


def test_failure_is_logged_while_the_ledger_cannot_record_it(app):
    log = add_log()
    app.handler("charge", policy=ONCE)(charge)
    job = app.enqueue("charge", key=1)
    ledger = inject_faulty_ledger(app)
    ledger.refuse["close_attempts"] = LedgerBusy("busy")

    async def main():
        async with running_worker(app):
            await until_async(lambda: ledger.refused.get("close_attempts", 0) > 1)
            [line] = lines_of(job, log)
            assert contains(line, "not recorded", "ValueError")
            ledger.refuse.clear()
            await until_async(lambda: "dead letter" in log.getvalue())

    asyncio.run(main())


def test_tracebacks_are_remembered_up_to_a_limit_and_for_a_limited_time(monkeypatch):
    assert all(text_log._should_print("file", str(number)) for number in range(1000))
    assert len(text_log._printed_at) <= text_log.MAX_TRACEBACKS
    assert not text_log._should_print("file", "999")
    monkeypatch.setattr(text_log, "REPEAT_AFTER_S", 0)
    assert text_log._should_print("file", "999")


SHOP = """
from redrive import Redrive

app = Redrive("sqlite:///ledger.db")
for number in range(50):
    app.handler(f"task{number}")(lambda context, payload: None)

@app.handler("charge", isolate=True)
def charge(context, payload):
    raise ValueError(f"card {context.attempt}")
"""


@pytest.mark.slow
def test_command_has_a_short_log_for_many_handlers_and_an_isolated_job(app, tmp_path):
    (tmp_path / "shop.py").write_text(SHOP)
    app.handler("charge", policy=FAST)(charge)
    job = app.enqueue("charge", key=1)
    log = spawn("worker", "--app", "shop:app", "--until-idle", cwd=tmp_path).communicate(timeout=120)[1]
    assert len(log.partition("\n")[0]) < 250
    for number, line in zip("123", lines_of(job, io.StringIO(log)), strict=True):
        assert contains(line, f"{number} of 3", f"card {number}")
    assert re.findall(r'File ".*, in (\w+)', log) == ["charge"]


def test_only_a_preview_of_a_recovery_is_conditional(app):
    app.handler("charge", policy=ONCE)(charge)
    app.enqueue("charge", key=1)
    drain(app)
    recover = ("recover", "--ledger", app.url, "--handler", "charge", "--allow-in-doubt", "--reason", "fixed")
    assert "would" in ok(*recover, "--dry-run").out
    assert "would" not in ok(*recover, "--yes").out
