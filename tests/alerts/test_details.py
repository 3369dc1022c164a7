"""A notice links to the page on which to act, selects only what it names, and quotes a message only if allowed."""

import json
import re
import shlex
from dataclasses import replace
from functools import partialmethod
from pathlib import Path

import pytest
from starlette.applications import Starlette
from starlette.routing import Mount
from starlette.testclient import TestClient
from tests.alerts.rig import SECRET_PATH, blocker, received, stop_sequence, survey_after
from tests.support.cli_rig import ok, receiver
from tests.support.console_forms import form, link, press, visible
from tests.support.fleet_support import execute
from tests.support.policies import full_policy
from tests.support.waiting import DEADLINE_S

from redrive import DestinationSettings, JobSpec, Permanent, Policy, Redrive
from redrive.alerts import duty, store
from redrive.alerts.details import console_url
from redrive.alerts.notices import opened_notice, resolved_notice
from redrive.console import Console
from redrive.domain.actor import Role
from redrive.domain.limits import Gate, GateKind
from redrive.domain.policy import JOBS
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.limits.scopes import scope_options
from redrive.operations.replays import steps
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection
from redrive.testing import Clock

pytestmark = pytest.mark.slow
sqlite_only = pytest.mark.parametrize("url", ["sqlite"], indirect=True)
ORIGIN = "https://ops.example.com"
TENANT = "Müller & Söhne #1/+?%20 'x'"
MESSAGE = "card declined for\nada@example.com " + "and so on " * 40


@pytest.fixture
def clock():
    return Clock()


@pytest.fixture
def notices():
    return []


@pytest.fixture
def app(url, clock, notices):
    with Redrive(url, clock=clock, alerts="page", secret_keys="k" * 32, public_url=f"{ORIGIN}/") as app:
        app.handler("page")(lambda context, notice: notices.append(notice))

        @app.handler("job", store_error_message=True, idempotent=True)
        def job(context, payload):
            if payload != "ok":
                raise Permanent(MESSAGE)

        app.init()
        yield app


def kill_job(app, tenant="acme", key=0):
    delivery_id = app.enqueue("job", key=key, tenant=tenant).delivery_id
    app.run(burst=True)
    return delivery_id


def console(app, role=Role.OPERATOR, prefix="", **limits):
    site = Starlette(routes=[Mount(prefix, Console(app))])
    browser = TestClient(site, base_url=ORIGIN, headers={"origin": ORIGIN})
    token, _ = app.tokens.create(f"user-{len(app.tokens.list())}", role, **limits)
    browser.post(f"{prefix}/sign-in", data={"token": token})
    return browser


def incidents_on(page):
    return re.findall(r'data-incident="(\w+)"', page)


def path_of(url):
    return re.sub(r"[?&]incident=\w*$", "", url.removeprefix(ORIGIN))


def open_signed_out(app, url, prefix=""):
    """Follow a link to a console at ``prefix``, mistype the token, sign in, and return the browser and the page."""
    site = Starlette(routes=[Mount(prefix, Console(app))])
    browser = TestClient(site, base_url=ORIGIN, headers={"origin": ORIGIN})
    action, fields = form(browser.get(url).text, "Sign in")
    action, fields = form(browser.post(action, data=fields | {"token": "mistyped"}).text, "Sign in")
    token, _ = app.tokens.create("ada", Role.OPERATOR)
    response = browser.post(action, data=fields | {"token": token})
    assert (response.status_code, str(response.url)) == (200, url)
    return browser, response.text


@sqlite_only
@pytest.mark.parametrize("prefix", ["", "/admin/redrive"])
def test_link_survives_signing_in_and_recovers_only_the_reported_dead_letters(app, clock, notices, prefix):
    app.public_url = ORIGIN + prefix
    reported = kill_job(app, TENANT)
    survey_after(app, clock, 40, 40)
    [notice] = notices
    other = kill_job(app, "globex")
    browser, page = open_signed_out(app, notice["url"], prefix)
    assert "Acknowledge 1" in visible(browser.get(link(page, "Acknowledge")).text)
    viewed = console(app, Role.VIEWER, prefix).get(notice["url"]).text
    assert (reported in viewed, other in viewed) == (True, False)
    press(browser, page, "Recover", reason="fixed")
    assert [replay.selected for replay in app.plans.list()] == [1]


def finish_replays(app, clock):
    while app.releases.list_running():
        clock.advance(1)
        app.run(burst=True)


def halt_a_replay(app, clock, handler):
    """Replay a sequence of 12 jobs that still fail, and return the plan once its halt has been announced."""
    for number in range(12):
        app.enqueue(handler, number, tenant="acme", sequence="order:1", on_dead="continue")
    app.run(burst=True)
    survey_after(app, clock, 40, 40)
    plan = app.plans.create(Selection(DeadLetterFilter(handler=handler)), reason="fixed", pacing=Pacing(canary=5))
    app.releases.start(plan.id)
    finish_replays(app, clock)
    survey_after(app, clock, 40, 40, 600)
    return plan


def halt_statuses(notices):
    return [notice["status"] for notice in notices if notice["code"] == "replay_halted"]


def test_replay_that_halts_itself_is_announced_once_and_resolves_when_its_failures_are_settled(app, clock, notices):
    plan = halt_a_replay(app, clock, "job")
    _, notice = notices
    assert (notice["code"], path_of(notice["url"])) == ("replay_halted", f"/recover?redrive={plan.id}&resume=0")
    assert plan.id in open_signed_out(app, notice["url"])[1]

    app.releases.end(plan.id, reason="still broken")
    survey_after(app, clock, 40, 600, 40)
    assert halt_statuses(notices) == ["opened"]
    app.dead_letters.acknowledge(Selection(DeadLetterFilter(handler="job")), reason="known")
    survey_after(app, clock, 40, 600, 40)
    assert halt_statuses(notices) == ["opened", "resolved"]


@pytest.mark.parametrize("wrong_fixes", [0, 1])
def test_commands_of_a_halted_replay_finish_its_sequence_in_order(app, clock, notices, wrong_fixes):
    is_fixed, finished = False, []

    @app.handler("step", idempotent=True)
    def step(context, number):
        if not is_fixed:
            raise Permanent(MESSAGE)
        finished.append(number)

    def follow_command():
        (command,) = (blocker.command for blocker in app.insight.health().blockers if blocker.code == "replay_halted")
        match command.split()[1:4]:
            case ["recover", "--redrive", replay_id]:
                plan = app.plans.create(Selection(DeadLetterFilter(redrive=replay_id)), reason="fixed")
                app.releases.start(plan.id, attended=True)
            case ["resume", replay_id, _]:
                app.releases.resume(replay_id, reason="fixed", attended=True)
        finish_replays(app, clock)

    halt_a_replay(app, clock, "step")
    for _ in range(wrong_fixes):
        follow_command()
    is_fixed = True
    follow_command()
    follow_command()
    assert finished == list(range(12))
    survey_after(app, clock, 40, 600, 40)
    assert halt_statuses(notices) == ["opened", "resolved"]


def test_halted_replay_is_an_incident_however_many_replays_are_newer(app):
    halted, other = (app.enqueue("job", key=key).delivery_id for key in ("halted", "other"))
    app.run(burst=True)
    replay = app.releases.start(app.plans.create(Selection(deliveries=(halted,)), reason="fixed").id)
    for _ in range(101):
        app.releases.end(app.plans.create(Selection(deliveries=(other,)), reason="fixed").id, reason="not yet")
    app.ledger.transact_sync(lambda tx, now: steps.halt(tx, now, replay, steps.SYSTEM_ACTOR, "too many failed"))
    (incident,) = (blocker for blocker in app.insight.health().blockers if blocker.code == "replay_halted")
    assert replay.id in incident.command


@sqlite_only
def test_replay_that_an_operator_halts_is_no_incident(app):
    plan = app.plans.create(Selection(deliveries=(kill_job(app),)), reason="fixed")
    app.releases.start(plan.id)
    app.releases.halt(plan.id, reason="wait")
    severities = {blocker.code: blocker.severity for blocker in app.insight.health().blockers}
    assert (severities.keys(), severities["replay_halted"]) == ({"dead_letters", "replay_halted"}, "warning")


@sqlite_only
def test_every_kind_of_incident_links_to_a_page_of_the_console(app):
    stop_sequence(app)
    dead = kill_job(app)
    destination = app.destinations.add("crm", DestinationSettings("https://crm.example/hook")).destination_id
    plan = app.plans.create(Selection(deliveries=(kill_job(app, key=1),)), reason="fixed")

    def incident(command, *arguments):
        return replace(blocker(*arguments), command=command)

    incidents = {
        "/workers": blocker("", "no_worker", "all"),
        "/handlers/job": blocker("job", "hanging"),
        "/failures?tenant=acme": blocker("acme", "not_starting", "tenant", "acme"),
        "/failures": incident("redrive failures", "webhook", "failing"),
        f"/destinations/{destination}": incident(
            "redrive resume --destination crm", destination, "disabled", "destination"
        ),
        f"/deliveries/{dead}": incident(f"redrive cancel {dead} --reason withdrawn", "order", "sequence_stopped"),
        f"/recover?delivery={dead}&include=safe&resume=0": incident(f"redrive recover {dead} --reason fixed", "order"),
        f"/redrives/{plan.id}": incident(f"redrive replay start {plan.id}", "order", "sequence_stopped", "sequence"),
        "/deliveries?handler=job&state=held": incident("redrive delivery list --held --handler job", "job", "held"),
        "/pauses?scope=tenant&name=acme": incident(
            "redrive resume --tenant acme --reason over", "acme", "paused", "tenant"
        ),
        "/limits?tenant=acme&rate=2%2Fs": incident(
            "redrive limit set --tenant acme --rate 2/s", "acme", "rate", "tenant"
        ),
        "/schedules": incident("redrive schedule run recover --at 2027-01-01T00:00Z", "recover", "schedule_stuck"),
        "/schedules?tenant=acme": blocker("report", "schedule_stuck", "schedule", "acme"),
        "/sweeps": blocker("logs", "rows_remain", "policy"),
        f"/resends/new?destination={destination}&event=a.b&since=1h&backfill=1": incident(
            f"python manage.py redrive --settings=shop --config recover resend --backfill --destination {destination} "
            "--event-type a.b --since 1h",
            destination,
        ),
    }
    pages = {path: opened_notice("alr_1", [incident], "test", 0) for path, incident in incidents.items()}
    pages["/pauses"] = resolved_notice(pages["/handlers/job"], 0, [], is_confirmed=True)
    pages["/"] = resolved_notice(pages["/workers"], 0, [], is_confirmed=True)
    browser, _ = open_signed_out(app, f"{ORIGIN}/help")
    for path, notice in pages.items():
        assert path_of(console_url(notice, ORIGIN)) == path
        assert browser.get(ORIGIN + path).status_code == 200, path
        assert console_url(notice, None) is console_url(notice, "/redrive") is None


def test_incomplete_sweep_links_to_its_own_page():
    incident = replace(blocker("logs", "rows_remain", "policy"), command="redrive show swp_1")
    assert path_of(console_url(opened_notice("alr_1", [incident], "test", 0), ORIGIN)) == "/sweeps/swp_1"


def test_command_for_several_destinations_selects_only_the_one_in_the_summary():
    incidents = [
        replace(blocker(name, "failing", "destination"), command=f"redrive recover --destination {name}")
        for name in ("crm", "erp")
    ]
    notice = opened_notice("alr_1", incidents, "test", 0)
    assert shlex.split(notice["command"])[-2:] == ["--destination", notice["summary"].split()[0]]


@pytest.mark.parametrize("is_allowed", [False, True])
def test_message_is_sent_only_if_allowed_and_is_never_copied(app, clock, notices, is_allowed):
    app.alert_error_message = is_allowed
    kill_job(app)
    survey_after(app, clock, 40, 40)
    [notice] = notices
    message = notice.pop("message")
    if is_allowed:
        assert (len(message), message[:25], message[-1]) == (200, "card declined for *** and", "…")
    else:
        assert message is None
    stored = execute(app.url, "SELECT * FROM {s}alert_group")
    assert "declined" not in f"{notice} {stored}"


@sqlite_only
def test_unsent_notice_reveals_nothing_about_an_erased_tenant(app, clock, notices):
    app.alert_error_message = True
    kill_job(app)
    for _ in range(2):
        clock.advance(40)
        store.record_survey(app.ledger, duty.survey_for_alerts)
    app.erase_tenant("acme", reason="account closed")
    survey_after(app, clock, 40)
    assert (notices[0]["status"], notices[0]["url"]) == ("opened", f"{ORIGIN}/failures")
    assert not re.search("acme|declined", json.dumps(notices))


@sqlite_only
def test_unsent_digest_keeps_its_own_command_after_an_erasure(app, clock, notices):
    app.handler("other")(lambda context, payload: 1 / 0)
    kill_job(app)
    kill_job(app, key=1)
    app.enqueue("other", key=0, tenant="globex", policy=full_policy(max_attempts=1))
    app.run(burst=True)
    survey_after(app, clock, 40, 40)
    clock.advance("1d")
    store.record_survey(app.ledger, duty.survey_for_alerts)
    app.erase_tenant("acme", reason="account closed")
    survey_after(app, clock, 40)
    [digest] = (notice for notice in notices if notice["code"] == "digest")
    assert (digest["command"], digest["url"]) == ("redrive status", f"{ORIGIN}/failures")
    assert [cause["tenant"] for cause in digest["blockers"]] == ["globex"]


@sqlite_only
def test_surge_of_exceptions_has_a_message_and_a_command_that_recovers_it(app, clock, notices, monkeypatch):
    app.alert_error_message = True
    app.handler("divide", store_error_message=True, policy=Policy(max_attempts=1))(lambda context, divisor: 1 / divisor)
    for hour, divisors in enumerate([[0] + [1] * 40] * 3 + [[0] * 20]):
        survey_after(app, clock, "1h")
        app.enqueue_many([JobSpec("divide", value, (hour, key), f"t{key}") for key, value in enumerate(divisors)])
        app.run(burst=True)
    survey_after(app, clock, 60, 40, 40)
    surge = notices[-1]
    assert (surge["code"], surge["message"]) == ("surge", "division by zero")
    monkeypatch.setattr(Redrive, "__init__", partialmethod(Redrive.__init__, clock=clock))  # for the CLI
    _, verb, *options = shlex.split(surge["command"])
    ok("--ledger", app.url, verb, "plan", *options, "--reason", "fixed")  # a replay would wait for a worker
    (planned,) = app.plans.list()
    app.releases.end(planned.id, reason="the console does the same")

    monkeypatch.setattr("redrive.console.current_alerts._SURGE_WAIT_S", DEADLINE_S)
    browser = console(app, Role.ADMIN)
    assert incidents_on(browser.get("/").text)[0] == surge["blockers"][0]["id"]
    page = browser.get(surge["url"]).text
    assert 'name="seen-plan"' not in page  # the command has --allow-in-doubt
    press(browser, browser.get(link(page, "Include the 20")).text, "Replay 20", reason="fixed")
    started, _ = app.plans.list()
    assert (started.selected, started.halt_percent) == (20, planned.halt_percent)
    assert f"--halt-at {started.halt_percent}" in surge["command"]


@pytest.mark.promise("console-alerts")
@pytest.mark.parametrize("is_large", [False, True])
@pytest.mark.parametrize(
    ("option", "error", "policy"),
    [
        ("--allow-in-doubt", KeyError, full_policy(max_attempts=1)),
        ("--include-retryable", KeyError, full_policy(max_attempts=2, base="1ms", cap="1ms")),
        ("--include-retryable", Permanent, JOBS),
    ],
)
@sqlite_only
def test_link_recovers_what_the_command_previews(app, clock, notices, monkeypatch, option, error, policy, is_large):
    @app.handler("charge", policy=policy)
    def charge(context, payload):
        raise error

    def fail(count, tenant):
        for _ in range(count):
            app.enqueue("charge", tenant=tenant)
        for _ in range(2):
            clock.advance(1)
            app.run(burst=True)

    fail(1, TENANT)
    app.dead_letters.acknowledge(Selection(), reason="known")
    fail(3, TENANT)
    survey_after(app, clock, 40, 40)
    fail(1, "globex")
    [notice] = notices
    words = shlex.split(notice["command"])
    assert {"--since", "--tenant", "--category", option} <= set(words)
    monkeypatch.setattr(Redrive, "__init__", partialmethod(Redrive.__init__, clock=clock))  # for the CLI
    monkeypatch.setattr("redrive.console.pages.recover._MAX_INLINE", 2 if is_large else 300)
    monkeypatch.setattr("redrive.console.pages.recover._BRIEF_WAIT_S", DEADLINE_S)
    preview = ok("--ledger", app.url, *words[1:], "--dry-run", "-o", "json").json["replay"]

    browser = console(app)
    page = browser.get(notice["url"]).text
    assert incidents_on(page) == [notice["blockers"][0]["id"]]
    assert link(browser.get("/").text, "Recover").count("since=") == 1
    consent = re.search(r'<input type="checkbox" name="include_unknown"([^>]*)>', page)
    assert (consent and ("required" in consent[1], "checked" in consent[1])) == (
        (True, False) if option == "--allow-in-doubt" else None
    )
    press(browser, page, "Recover", reason="fixed")
    assert [replay.selected for replay in app.plans.list()] == [preview["selected"]] == [3]


@pytest.mark.promise("console-alerts")
@pytest.mark.parametrize(("verb", "button"), [("recover", "Recover"), ("replay", "Replay 1")])
@sqlite_only
def test_link_neither_resumes_nor_includes_more_than_its_command(app, clock, verb, button):
    app.handler("charge", policy=Policy(max_attempts=2, base="1ms", cap="1ms"))(
        lambda context, is_rejected: Permanent() if is_rejected else KeyError()
    )
    app.enqueue_many([JobSpec("charge", is_rejected, int(is_rejected)) for is_rejected in (True, False)])
    for _ in range(2):
        clock.advance(1)
        app.run(burst=True)
    incident = replace(blocker("charge", "failing"), command=f"redrive {verb} --handler charge")
    url, browser = console_url(opened_notice("alr_1", [incident], "test", 0), ORIGIN), console(app)
    app.pause(**scope_options(scope := Gate(GateKind.HANDLER, "charge")), reason="broken")
    assert "Resume and recover" not in browser.get(url).text
    app.resume(**scope_options(scope), reason="fixed")
    action, fields = form(browser.get(url).text, button)
    fields.pop("include_unknown", None)
    browser.post(action, data=fields | {"reason": "fixed"})
    assert [replay.selected for replay in app.plans.list()] == [1]


@pytest.mark.promise("console-alerts")
def test_overview_starts_with_the_open_alerts_and_shows_none_to_restricted_users(app, clock, notices):
    browser = console(app, Role.VIEWER)
    assert "alert" not in visible(browser.get("/").text)
    kill_job(app, "globex")
    survey_after(app, clock, 40, 40)
    app.enqueue("renamed", tenant="acme", allow_unknown=True, policy=JOBS)
    app.run(burst=True)
    survey_after(app, clock, 120, 40, 40)
    incidents = [notice["blockers"][0] for notice in reversed(notices)]
    page = browser.get("/").text
    assert (incidents_on(page), len(incidents)) == ([incident["id"] for incident in incidents], 2)
    assert page.index("data-incident") < page.index("<h1")
    assert all(incident["command"] in visible(page) for incident in incidents)
    assert incidents[0]["command"] in visible(browser.get(notices[-1]["url"]).text)  # which the console cannot run
    assert incidents_on(browser.get("/?tenant=globex").text) == [incidents[1]["id"]]
    for limits in ({"tenants": ["acme"]}, {"event_types": ["order.*"]}):
        restricted = console(app, Role.ADMIN, **limits)
        for path in ("/", "/failures", "/deliveries"):
            page = restricted.get(path, params={"incident": incidents[1]["id"]}).text
            assert (incidents_on(page), "globex" in page) == ([], False)

    app.dead_letters.acknowledge(Selection(), reason="known")
    survey_after(app, clock, 40, 40)
    assert incidents_on(browser.get("/").text) == [incidents[0]["id"]]


def test_commands_take_the_public_url_from_the_application_or_the_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("linked_app.py").write_text(f"import redrive\napp = redrive.Redrive(public_url='{ORIGIN}/app')")
    with receiver() as hooks:
        for line in ('app = "linked_app:app"', f'public_url = "{ORIGIN}/file"', 'public_url = "/relative"'):
            Path("redrive.toml").write_text(f'alerts = "{hooks.url(SECRET_PATH)}"\n{line}')
            ok("init")
            ok("check", "--test-alert")
        urls = [notice["url"] for notice in received(hooks)]
    assert [url and path_of(url) for url in urls] == ["/app/failures", "/file/failures", None]
