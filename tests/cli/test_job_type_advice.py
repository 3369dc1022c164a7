"""Advice about one event type acts on that type, and previews name the types that they cover."""

import json
import shlex
import time
from contextlib import closing
from dataclasses import replace

import psycopg
import pytest
from starlette.testclient import TestClient
from tests.support.cli_rig import ok, run
from tests.support.console_forms import page_text, press
from tests.support.console_rig import SAME_ORIGIN
from tests.support.endpoints_rig import add_internal
from tests.support.fleet_support import execute
from tests.support.policies import full_policy
from tests.support.waiting import until

from redrive import DestinationSettings
from redrive.api import Api
from redrive.client import Client
from redrive.console import Console
from redrive.console.server import AsgiServer
from redrive.domain.actor import Actor, Role
from redrive.domain.limits import Gate, GateKind
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.filtering import to_filter_options
from redrive.operations.replays.preview import Selection

pytestmark = pytest.mark.slow


def command(saas, text):
    return run(*shlex.split(text), "--ledger", saas.url)


def follow(saas, advice, *options):
    """Run the command at the end of ``advice``."""
    return ok(*shlex.split(advice.rpartition("redrive ")[2]), *options, "--ledger", saas.url)


def blockers(saas, code):
    return [blocker for blocker in saas.app.insight.health().blockers if blocker.code == code]


def browser_of(saas):
    return TestClient(Console(saas.app, resolve_actor=lambda request: Actor("ada", Role.ADMIN)), headers=SAME_ORIGIN)


def add_crm(saas):
    settings = DestinationSettings(saas.hooks.url("/crm"), ("invoice.*",), allow_http=True)
    return saas.app.destinations.add("crm", settings, tenant="acme")


@pytest.fixture
def jobs(saas):
    """The ID of an internal destination at which ``jobs.order`` has failed, and ``jobs.mail`` has succeeded since."""
    jobs = add_internal(saas, policy=full_policy(max_attempts=1))
    saas.hooks.answers["/jobs"] = 500
    for number in range(6):
        saas.publish("jobs.order", tenant=f"t{number}")
    saas.work()
    saas.hooks.answers.clear()
    saas.publish("jobs.mail")
    saas.work(after=2)
    return jobs.destination_id


def test_destination_page_advises_pausing_only_the_failing_type(saas, jobs):
    browser, path = browser_of(saas), f"/destinations/{jobs}"
    assert "Next step: pause http/jobs.order" in page_text(browser, path)
    press(browser, browser.get(path).text, "Pause")
    assert [pause.name for pause in saas.app.list_pauses()] == ["http/jobs.order"]
    text = page_text(browser, path)
    assert "Every attempt" not in text
    assert "Next step: fix and recover http/jobs.order" in text


def test_previews_and_approvals_name_the_event_types(saas, jobs):
    saas.publish("jobs.later", delay="1d")
    until(lambda: time.time_ns() // 1000 > saas.clock())  # commands use the real clock, and ignore later deliveries
    browser, dead = browser_of(saas), Selection(DeadLetterFilter(destination=jobs), allow_in_doubt=True)
    for text, event_type in {
        "recover --destination jobs --dry-run": "jobs.order",
        "cancel --dead --destination jobs --dry-run --reason old": "jobs.order",
        "cancel --destination jobs --dry-run --reason old": "jobs.later",
    }.items():
        result = command(saas, text)
        assert event_type in result.out + result.err, text
        assert event_type in command(saas, f"{text} -o json").out, text
    for path in ("/recover", "/redrives/new", "/bulk/discard"):
        assert "Event type: jobs.order" in page_text(browser, f"{path}?destination={jobs}"), path
    assert "Event type: jobs.later" in page_text(browser, f"/bulk/cancel?destination={jobs}")
    server = AsgiServer(Api(saas.app), "127.0.0.1", 0, only=True)
    with closing(server), Client(server.address, saas.app.tokens.create("ada", Role.ADMIN)[0]) as client:
        assert client.preview_cancellation(**to_filter_options(dead.filter), dead=True).summary.event_types == {
            "jobs.order": 6
        }
        assert client.preview_cancellation(destination=jobs).summary.event_types == {"jobs.later": 1}
    plan = saas.app.plans.create(dead, reason="fixed", actor=Actor("olga", Role.OPERATOR))
    assert "jobs.order" in page_text(browser, f"/redrives/{plan.id}")
    for text in (f"show {plan.id}", f"replay approve {plan.id} --reason checked"):
        assert "jobs.order" in follow(saas, text).out, text


def test_limit_command_of_status_changes_an_internal_destinations_limit(saas):
    gate = Gate(GateKind.DESTINATION, add_internal(saas).destination_id)
    follow(saas, "limit set --destination jobs --rate 1/h")
    for _ in range(3):
        saas.publish("jobs.mail")
    saas.work(after=1800)  # recent arrivals would be reported as an overload
    execute(saas.url, "UPDATE {s}worker SET stopped_at = NULL")  # or the missing worker would be the cause
    (limited,) = blockers(saas, "rate")
    follow(saas, limited.command)
    assert [(view.gate, view.rate) for view in saas.app.limits.list()] == [(gate, None)]


def test_resend_selects_jobs_by_type_or_event_and_otherwise_mentions_them(saas):
    add_internal(saas)
    add_crm(saas)
    mail, invoice = saas.publish("jobs.mail"), saas.publish("invoice.paid")
    saas.publish("invoice.paid", destination="jobs")
    saas.work()
    for selection, event in (
        ({"event_type": "jobs.mail"}, mail),
        ({"event_id": mail.event_id}, mail),
        ({"event_type": "invoice.paid"}, invoice),
    ):
        assert [copy.event for copy in saas.app.preview_resend(**selection).copies] == [event.event_id]
    assert "jobs" in command(saas, "resend --tenant acme").err
    command(saas, "resend --event-type jobs.mail --reason restored --yes --wait 0s")
    saas.work(after=600)
    assert [json.loads(body)["type"] for _, _, body in saas.hooks.seen[3:]] == ["jobs.mail"]


def test_backfill_is_advised_only_where_it_works_and_only_for_the_named_type(saas):
    add_internal(saas)
    crm = add_crm(saas)
    saas.publish("mail.reset", destination="jobs")
    for job_type in ("jobs.unused", "mail.reset"):
        assert "backfill" not in saas.publish(job_type, destination="crm").warning
    assert "backfill" not in follow(saas, "publish jobs.unused {} --event-id a --destination crm --tenant acme").err
    warning = saas.publish("order.lost", destination="crm").warning
    saas.publish("order.other")
    (from_status,) = filter(None, (blocker.command for blocker in blockers(saas, "unsent")))
    saas.app.destinations.update("crm", replace(crm.settings, event_types=()), tenant="acme")
    for advice in (warning, from_status):
        preview = follow(saas, advice, "-o", "json").json
        assert (preview["selected"], preview["event_types"]) == (1, ["order.lost"])


@pytest.mark.parametrize("saas", ["postgres"], indirect=True)
def test_sql_selects_the_warning_beside_the_released_columns(saas):
    add_internal(saas)
    crm = add_crm(saas)
    saas.publish("mail.reset", destination="jobs")
    targets = {"invoice.paid": "crm", "order.other": None, "order.lost": "crm", "jobs.x": "crm", "mail.reset": None}
    items = [
        {"event_type": name, "event_id": name, "payload": {}, "tenant": "acme", "destination": targets[name]}
        for name in targets
    ]
    with psycopg.connect(saas.url) as conn:
        cursor = conn.execute("SELECT *, redrive.warning(event_id) FROM redrive.publish_many(%s)", [json.dumps(items)])
        assert [column.name for column in cursor.description][3:] == ["deliveries", "room_in", "warning"]
        sent, unwanted, lost, *job_warnings = (row[-1] for row in cursor)
    assert (sent, unwanted) == (None, None)
    assert job_warnings == [saas.publish(name, destination=targets[name]).warning for name in ("jobs.x", "mail.reset")]
    saas.app.destinations.update("crm", replace(crm.settings, event_types=()), tenant="acme")
    assert follow(saas, lost, "-o", "json").json["selected"] == 1
