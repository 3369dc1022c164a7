"""Test notices, the report of refused notices, and the manual's recipes."""

import html
import json
import os
import re
import shlex
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch
from urllib.parse import quote

import pytest
from tests.alerts.rig import SECRET_PATH, blocker, create_app, received, survey_after, young_report
from tests.support.cli_rig import ok, receiver, run
from tests.support.engine_support import Receiver

from redrive import Redrive
from redrive.alerts import duty
from redrive.alerts.digest import digest_notice
from redrive.alerts.notices import opened_notice, slack_message
from redrive.domain.units import DAY
from redrive.testing import Clock

pytestmark = pytest.mark.slow
RECIPES = Path(__file__).parents[2] / "docs/reference/alerts.md"


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def hooks(monkeypatch):
    with receiver() as hooks:
        monkeypatch.setenv("REDRIVE_ALERTS", hooks.url(SECRET_PATH))
        yield hooks


@pytest.fixture
def incidents(monkeypatch):
    blockers = [replace(blocker("mail"), summary="@everyone " * 3000)]
    monkeypatch.setattr(duty, "survey_for_alerts", lambda tx, now: young_report(now, blockers))
    return blockers


def test_test_notice_shows_the_response_but_not_the_url(hooks):
    ok("init")
    url = hooks.url(SECRET_PATH)
    hooks.answers[SECRET_PATH] = 400
    hooks.bodies[SECRET_PATH] = f"empty message\x1b[2J at {url} {quote(url, safe='')}".encode()
    for output in ("table", "json"):
        result = run("check", "--test-alert", "-o", output)
        assert (result.code, "400" in result.out, "empty message" in result.out) == (1, True, True)
        assert not re.search("s3cr3t|127.0.0.1|\x1b", result.out + result.err)
    hooks.answers[SECRET_PATH] = 0
    assert run("check", "--test-alert").code == 1
    hooks.answers.clear()
    assert ok("check", "--test-alert", "-o", "json").json["status"] == 200
    assert [notice["code"] for notice in received(hooks)] == ["test"] * 4
    assert not ok("delivery", "list", "-o", "json").json["items"]


def test_test_notice_needs_the_setting():
    assert run("check", "--test-alert", "-o", "json").error["param"] == "alerts"


@pytest.mark.parametrize("ending", ["sent", "expired"])
def test_check_reports_a_refused_notice_until_it_is_sent_or_cancelled(url, hooks, incidents, ending):
    def check():
        results = run("check", "--ledger", url, "-o", "json").json["checks"]
        (result,) = (result for result in results if result["check"] == "alerts")
        return result

    # The commands use the real time, and cancel only the dead letters that exist by then.
    start = datetime.now(UTC) - timedelta(days=2, minutes=5) if ending == "expired" else None
    clock, hooks.answers[SECRET_PATH] = Clock(start), 400
    with create_app(url, clock, alerts=hooks.url(SECRET_PATH)) as app:
        app.init()
        survey_after(app, clock, 0, 40)
        refused = check()
        assert (refused["state"], "400" in refused["value"], "s3cr3t" in str(refused)) == ("warning", True, False)
        hooks.answers.clear()
        if ending == "sent":
            survey_after(app, clock, 40)
        else:
            clock.advance("2d")
            app.run(burst=True)
            ok(*shlex.split(check()["advice"].rpartition(": redrive ")[2]), "--yes", "--ledger", url)
        assert check()["state"] == "ok"


def is_discord_message(body):
    return 0 < len(body["content"]) <= 2000 and body["allowed_mentions"] == {"parse": []}


def is_teams_message(body):
    (attachment,) = body["attachments"]
    card = attachment["content"]
    return (
        (body["type"], attachment["contentType"]) == ("message", "application/vnd.microsoft.card.adaptive")
        and (card["type"], card["version"]) == ("AdaptiveCard", "1.2")
        and {(block["type"], block["inlines"][0]["type"]) for block in card["body"]} == {("RichTextBlock", "TextRun")}
        and len(json.dumps(body)) < 28_000
    )


def is_pagerduty_event(body):
    payload = body["payload"]
    return (
        len(body["routing_key"]) == 32
        and body["event_action"] in ("trigger", "acknowledge", "resolve")
        and len(body["dedup_key"]) <= 255
        and 0 < len(payload["summary"]) <= 1024
        and payload["source"]
        and payload["severity"] in ("critical", "error", "warning", "info")
    )


FORMATS = {"discord": is_discord_message, "teams": is_teams_message, "pagerduty": is_pagerduty_event}


CONSOLE = "https://ops.example.com/redrive"
MARKDOWN = "[pay here](https://example.com) ``` ```` `` ` **x** <!channel> & @everyone"


def recipes():
    return "\n".join(re.findall(r"```python\n(.*?)```", RECIPES.read_text(), re.DOTALL))


@pytest.fixture
def accepted(service, monkeypatch):
    """The bodies that a mock of the service has accepted."""
    bodies = []

    def respond(request, number):
        if not FORMATS[service](body := json.loads(request.body)):
            return 400
        bodies.append(body)
        return 202

    with Receiver(respond) as mock:
        monkeypatch.setenv(f"{service.upper()}_URL", mock.url("/hook"))
        monkeypatch.setenv("PAGERDUTY_KEY", "k" * 32)
        monkeypatch.setenv("no_proxy", "*")
        yield bodies


def render(service, notice):
    """Return the body that Slack's format or a recipe sends for a notice, if any."""
    if service == "slack":
        return slack_message(notice)
    bodies, functions = [], {"app": SimpleNamespace(handler=lambda name: lambda function: function)}
    exec(recipes(), functions)
    functions["post"] = lambda url, body: bodies.append(body)
    with patch.dict(os.environ, {f"{service.upper()}_URL": "", "PAGERDUTY_KEY": "k" * 32}):
        functions[service](None, notice)
    assert all(map(FORMATS[service], bodies))
    return bodies[0] if bodies else None


def notice_about(*names, **fields):
    blockers = [replace(blocker("mail"), summary=name, command=shlex.join(["redrive", "why", name])) for name in names]
    notice = opened_notice("alr_1", blockers, "production", 0)
    return {**notice, "url": f"{CONSOLE}/failures?a=1&b=2", "message": None, **fields}


@pytest.mark.parametrize("service", FORMATS)
def test_recipe_sends_the_format_that_its_service_documents(service, incidents, accepted):
    clock = Clock()
    Path(f"{service}_app.py").write_text(f"import redrive\napp = redrive.Redrive(alerts={service!r})\n{recipes()}")
    with Redrive(clock=clock, alerts=service, public_url=CONSOLE) as app:
        app.init()
        ok("check", "--test-alert", "--app", f"{service}_app:app")
        exec(recipes(), {"app": app})
        survey_after(app, clock, 0, 40)
        incidents.clear()
        survey_after(app, clock, 40, 40)
    test, opened, resolved = accepted
    assert CONSOLE not in json.dumps(test)
    link = f"{CONSOLE}/handlers/mail?incident=blk_hanging_mail"
    if service == "pagerduty":
        assert test["dedup_key"] != opened["dedup_key"] == resolved["dedup_key"]
        assert (opened["event_action"], resolved["event_action"]) == ("trigger", "resolve")
        assert opened["links"][0]["href"] == link
    elif service == "teams":
        assert opened["attachments"][0]["content"]["actions"][0]["url"] == link
    else:
        assert f"](<{link}>)" in opened["content"]


@pytest.mark.parametrize(("service", "field"), [("discord", "content"), ("slack", "text")])
@pytest.mark.parametrize("code", ["failing", "digest"])
def test_text_from_tenants_stays_inside_code_blocks(service, field, code):
    text = render(service, notice_about(MARKDOWN, f"`{MARKDOWN}`", code=code, message=f"{MARKDOWN}``"))[field]
    pieces = text.split("```")
    outside, blocks = "".join(pieces[::2]), pieces[1::2]
    assert len(pieces) % 2 == 1
    assert not re.search("pay here|channel|everyone", outside)
    if service == "slack":
        assert re.findall("<(.*?)[|>]", text) == [f"{CONSOLE}/failures?a=1&amp;b=2"]
    if code == "failing":
        [command] = [block for block in blocks if block.startswith("\nredrive why")]
        assert shlex.split(html.unescape(command))[-1] == MARKDOWN
        assert "".join(blocks).count("pay here") >= 3, "the summary, the message and the command"


@pytest.mark.parametrize(("service", "limit"), [("slack", 4000), ("discord", 2100), ("teams", 28_000)])
@pytest.mark.parametrize("code", ["failing", "digest"])
@pytest.mark.parametrize("length", [100, 250, 1200])
def test_long_notice_fits_and_no_command_is_cut(service, limit, code, length):
    notice = notice_about(*["&" * length] * 20, code=code, message="&" * 200)
    notice["remedy"] = f"acknowledge them (redrive dead acknowledge --error {'x' * length} --tenant acme)"
    notice["command"] += " --tenant acme"
    text = "".join(map(str, render(service, notice).values()))
    assert len(text) <= limit
    assert CONSOLE in text
    assert len(re.findall("redrive (?:why|dead)", text)) == text.count("--tenant acme")


@pytest.mark.parametrize("service", ["slack", "discord", "teams"])
def test_other_incidents_are_listed(service):
    assert "second incident" in str(render(service, notice_about("first incident", "second incident")))


def test_digest_pages_nobody_and_lists_its_causes_elsewhere():
    causes = [replace(blocker("mail", "dead_letters"), summary=f"cause {number} {'x' * 300}") for number in range(30)]
    digest = {**digest_notice(causes, (), "production", DAY), "url": f"{CONSOLE}/failures", "message": None}
    assert render("pagerduty", digest) is None
    for service in ("slack", "discord", "teams"):
        text = str(render(service, digest))
        listed, [omitted] = re.findall(r"cause (\d+)", text), re.findall(r"and (\d+) more", text)
        assert listed == [str(number) for number in range(30 - int(omitted))]
        assert len(listed) >= 8
