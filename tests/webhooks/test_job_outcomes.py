"""The outcomes that a service reports in its responses."""

import json
from contextlib import closing
from dataclasses import replace

import pytest
from starlette.testclient import TestClient
from tests.alerts.rig import survey_after
from tests.support.cli_rig import ok, run
from tests.support.console_rig import SAME_ORIGIN
from tests.support.engine_support import Receiver, loopback_policy
from tests.support.policies import full_policy

from redrive import DestinationSettings, InvalidInput, Redrive
from redrive.api import Api
from redrive.client import Client
from redrive.console import Console
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.stack import MAX_BYTES
from redrive.domain.units import SECOND, TEN_YEARS
from redrive.logs import JsonFormatter
from redrive.testing import Clock
from redrive.webhooks.job_outcomes import classify_job
from redrive.webhooks.observation import Response
from redrive.webhooks.outcomes import OutcomeTable

FRAME = "    at send (/app/src/mail.js:7:3)"
FUNCTIONS = {10: "send", 11: "render"}


def classify(body, status=500, **rules):
    return classify_job(OutcomeTable(**rules), Response(status, (), body, False), 0)


def report(outcome="error", **error):
    return json.dumps({"outcome": outcome, "error": {"name": "TypeError", **error}}).encode()


@pytest.mark.parametrize("status", [302, 404, 409, 410, 429, 502, 503])
def test_body_decides_for_every_failed_status(status):
    bodies = report(), b'{"outcome": "permanent"}', b'{"outcome": "delay", "seconds": 1.5}'
    outcomes = [classify(body, status, duplicate_status=409) for body in bodies]
    assert [(outcome.kind, outcome.category, outcome.retry_after_us) for outcome in outcomes] == [
        ("retryable", "handler_error", None),
        ("permanent", "rejected", None),
        ("retryable", "retry_requested", 1.5 * SECOND),
    ]
    assert {classify(body, 200).kind for body in bodies} == {"delivered"}


@pytest.mark.parametrize("status", [301, 400, 404, 410, 422, 500])
def test_any_other_failed_response_is_retried(status):
    delays = [b'{"outcome": "delay", "seconds": %b}' % text for text in (b"-1", b"NaN", b"true", b'"3"', b"null")]
    for body in (b"", b"\xff<html>", b"[" * 60_000, b"[]", b'{"outcome": []}', report("permanent")[:-1], *delays):
        outcome = classify(body, status)
        assert (outcome.kind, outcome.status, outcome.is_outage) == ("retryable", status, True)
    assert classify(b"", status, overrides={status: "permanent"}).kind == "permanent"


def test_delay_is_bounded():
    for seconds, expected in {b"0": 0, b"1e-9": 0, b"1e999": TEN_YEARS, b"9" * 5000: TEN_YEARS}.items():
        assert classify(b'{"outcome": "delay", "seconds": %b}' % seconds).retry_after_us == expected


@pytest.mark.parametrize(
    ("stack", "location"),
    [
        (f"E: x\n    at f (node:fs:1:1)\n    at /app/node_modules/pg/a.js:2:2\n{FRAME}", "src/mail.js:7 in send"),
        ("E\n    at async send (file:///app/my%20jobs/mail.mjs?v=2:7:3)", "my jobs/mail.mjs:7 in send"),
        ("E\n    at async Promise.all (index 0)\n    at async file:///app/a.mjs:7:3", "app/a.mjs:7 in <anonymous>"),
        ("E\r\n    at new Job (C:\\Program Files (x86)\\src\\mail.js:7:3)\r\n", "src/mail.js:7 in new Job"),
        (FRAME, "src/mail.js:7 in send"),
        ('Traceback (most recent call last):\n  File "/a/b.py", line 7, in f\nKeyError: 1', "a/b.py:7 in f"),
        ("java.lang.Error: x\n\tat shop.Mail.send(Mail.java:7)", "shop/Mail.java:7 in Mail.send"),
        ("   at Shop.Mail.Send() in /src/Mail.cs:line 7", "src/Mail.cs:7 in Mail.Send"),
        ("goroutine 1 [running]:\nmain.send()\n\t/app/mail.go:7 +0x1d", None),
        (["not text"], None),
    ],
)
def test_location_is_the_innermost_application_frame(stack, location):
    outcome = classify(report(stack=stack))
    assert (outcome.error, outcome.location) == ("TypeError", location)


@pytest.mark.parametrize(("ending", "length"), [("", None), ("\n", None), ("\nprivate", None), ("\nprivate", 3)])
def test_message_does_not_leak_through_the_stack(ending, length):
    message = f"private\n    at private (/private/a.js:1:1){ending}"
    outcome = classify(report(message=message[:length], stack=f"TypeError: {message}\n{FRAME}"))
    assert outcome.location == "src/mail.js:7 in send"
    assert "private" not in outcome.stack


@pytest.mark.parametrize(
    "unit", ["a", ":1", " ", "a.", "a/", " (", "\n", "    at \0\ud800\x1b (/a/%0A.js:1:1)\n"], ids=ascii
)
def test_oversized_and_unprintable_errors_are_bounded(unit):
    text = unit * 100_000
    for start in ("E\n    at ", "E\n\tat "):
        outcome = classify(report(name=text, message=text, stack=start + text))
        for field, limit in {"error": 200, "location": 200, "message": 500, "stack": MAX_BYTES}.items():
            value = getattr(outcome, field) or ""
            assert len(value) <= limit
            assert value.isprintable()


def two_bugs(request, number):
    line, message = 10 + json.loads(request.body)["data"].get("n", 0) % 2, "<b>declined</b> token=hunter2"
    frame = f"    at {FUNCTIONS[line]} (/app/src/mail.js:{line}:3)"
    return 500, {}, report(message=message, stack=f"TypeError: {message}\n{frame}")


def add_jobs(app, service, **settings):
    app.init()
    settings = {"allow_http": True, "reports_outcomes": True, "policy": full_policy(max_attempts=1), **settings}
    app.destinations.add("jobs", DestinationSettings(service.url("/jobs"), ("jobs.**",), **settings), internal=True)
    return [app.publish("jobs.mail", {"n": n}, event_id=n, tenant=f"t{n}").deliveries[0] for n in range(4)]


@pytest.mark.slow
@pytest.mark.full_except("sqlite-False", "postgres-True")
@pytest.mark.parametrize("stores_messages", [False, True])
def test_two_bugs_are_shown_announced_and_recovered_separately(url, caplog, monkeypatch, stores_messages):
    monkeypatch.setattr("redrive.logs._context_enabled", True)  # restores the value that JsonFormatter sets
    clock, notices, is_fixed = Clock(), [], False
    options = {"clock": clock, "alerts": "page", "task_defaults": {"store_error_message": stores_messages}}
    with (
        Receiver(lambda *request: 204 if is_fixed else two_bugs(*request)) as service,
        Redrive(url, address_policy=loopback_policy(service.port), **options) as app,
    ):
        app.handler("page")(lambda context, notice: notices.append(notice))
        jobs = add_jobs(app, service, excerpt=500)
        app.run(burst=True)
        groups = sorted(app.failures.list().groups, key=lambda group: group.location)
        message = "<b>declined</b> token=***" if stores_messages else None
        assert [(group.error, group.location, group.message, group.dead) for group in groups] == [
            ("TypeError", f"src/mail.js:{line} in {function}", message, 2) for line, function in FUNCTIONS.items()
        ]
        assert "declined" not in "".join(map(JsonFormatter().format, caplog.records))
        survey_after(app, clock, 40, 40, 40)
        assert "TypeError at src/mail.js:1" in json.dumps(notices)

        is_fixed = True
        app.recover(**groups[0].filters, reason="fixed")
        for _ in range(3):
            clock.advance(10)
            app.run(burst=True)
        assert [app.operations.show(job).disposition for job in jobs] == ["delivered", "dead"] * 2
        assert app.operations.verify().problems == ()
        for text in (caplog.text, ok("show", jobs[1], "--ledger", url).out):
            assert "src/mail.js:11" in text
            assert ("declined" in text, "hunter2" in text) == (stores_messages, False)


@pytest.mark.slow
@pytest.mark.parametrize("opted_in", [False, True])
def test_worker_without_an_application_reads_outcomes_only_after_opting_in(tmp_path, opted_in):
    url, config = f"sqlite:///{tmp_path}/ledger.db", tmp_path / "redrive.toml"
    with Receiver(two_bugs) as service, Redrive(url, address_policy=loopback_policy(service.port)) as app:
        add_jobs(app, service, reports_outcomes=opted_in)
        config.write_text(
            f'ledger = "{url}"\nstore_error_message = true\nallow_http = true\n'
            f'allowed_private = ["127.0.0.1/32"]\nallowed_ports = [{service.port}]\n'
        )
        ok("worker", "--burst", "--config", str(config))
        causes = [(group.status, bool(group.message)) for group in app.failures.list().groups]
        assert causes == ([(None, True)] * 2 if opted_in else [(500, False)])


@pytest.mark.slow
def test_console_cli_and_api_show_an_error_as_text(tmp_path):
    body = report(name="<i>Name", message="<i>message", stack=FRAME.replace("send", "<i>send"))
    url, defaults = f"sqlite:///{tmp_path}/ledger.db", {"store_error_message": True}
    with (
        Receiver(lambda *request: (500, {}, body)) as service,
        Redrive(url, address_policy=loopback_policy(service.port), task_defaults=defaults) as app,
    ):
        job, token = add_jobs(app, service)[0], app.tokens.create("ada", Role.ADMIN)[0]
        app.run(burst=True)
        browser = TestClient(Console(app), headers=SAME_ORIGIN)
        browser.post("/sign-in", data={"token": token})
        for path in ("/", f"/deliveries/{job}"):
            page = browser.get(path).text
            for text in ("Name", "message", "send"):
                assert (f"&lt;i&gt;{text}" in page, f"<i>{text}" in page) == (True, False)
        for command in ("failures", "status"):
            assert "src/mail.js:7" in run(command, "--ledger", url).out
        server = AsgiServer(Api(app), "127.0.0.1", 0, only=True)
        with closing(server), Client(server.address, token) as client:
            [group] = client.failures.list().groups
            assert (group.error, group.message) == ("<i>Name", "<i>message")


@pytest.mark.slow
def test_only_an_internal_destination_can_opt_in(tmp_path):
    url, plain = f"sqlite:///{tmp_path}/ledger.db", DestinationSettings("https://jobs.example/run")
    reporting = replace(plain, reports_outcomes=True)
    with Redrive(url) as app:
        app.init()
        app.destinations.add("customer", plain)
        server = AsgiServer(Api(app), "127.0.0.1", 0, only=True)
        with closing(server), Client(server.address, app.tokens.create("ada", Role.ADMIN)[0]) as client:
            for name, destinations in (("local", app.destinations), ("remote", client.destinations)):
                assert destinations.add(name, reporting, internal=True).settings.reports_outcomes
                assert not destinations.update(name, plain).settings.reports_outcomes
                with pytest.raises(InvalidInput, match="reports_outcomes"):
                    destinations.add("other", reporting, tenant="acme")
                with pytest.raises(InvalidInput, match="reports_outcomes"):
                    destinations.update("customer", reporting)
        for flag, expected in (("--reports-outcomes", True), ("--no-reports-outcomes", False)):
            ok("destination", "change", "local", flag, "--ledger", url)
            assert app.destinations.get("local").settings.reports_outcomes is expected
        assert run("destination", "change", "customer", "--reports-outcomes", "--ledger", url).code != 0
