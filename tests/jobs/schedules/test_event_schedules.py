"""Schedules that publish an event, in an application without handlers."""

import json
import re
import shlex
import sys
from types import SimpleNamespace

import pytest
from tests.support.cli_rig import ok

from redrive import InvalidInput, NotFound
from redrive.jobs.schedules.definition import build

pytestmark = pytest.mark.promise("event-schedule")
REPORT = {"every": "1h", "event_type": "report.due", "tenant": "acme"}


def stuck_schedules(app, tenant=None):
    blockers = app.insight.health(tenant=tenant).blockers
    return [(blocker.tenant, blocker.name) for blocker in blockers if blocker.code == "schedule_stuck"]


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_configured_schedule_calls_only_its_destination_and_does_not_overlap(saas, caplog):
    endpoint, _ = (saas.acme.create(saas.hooks.url(path)) for path in ("/jobs", "/other"))
    schedules = {
        "broken": REPORT | {"destination": "missing"},
        "report": REPORT | {"destination": endpoint.id, "version": 2, "payload": {"days": 7}, "overlap": "skip"},
    }
    saas.hooks.answers["/jobs"] = 500
    with saas.application(schedules=schedules) as app:
        for _ in range(3):
            saas.clock.advance("1h")
            app.run(burst=True)
        skipped, run = app.schedules.history("report")
        assert not app.schedules.history("broken", decision="run")
        assert stuck_schedules(app) == [(None, "broken")]
    errors = [record for record in caplog.records if "schedule broken" in record.getMessage()]
    assert {("missing" in record.getMessage(), record.exc_info) for record in errors} == {(True, None)}
    assert (skipped.decision, saas.received()) == ("overlap_skipped", [run.delivery] * 2)
    path, headers, body = saas.hooks.seen[0]
    assert (path, headers["redrive-event-type"], headers["redrive-event-version"]) == ("/jobs", "report.due", "2")
    assert json.loads(body).keys() == {"days", "due"}
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:00:00Z", json.loads(body)["due"])  # RFC 3339


@pytest.mark.slow
def test_tenants_schedules_are_isolated_and_keep_a_run_that_reaches_nobody(saas):
    schedules = saas.app.tenant_schedules
    acme = saas.acme.create(saas.hooks.url("/acme"))
    zenith = saas.zenith.create(saas.hooks.url("/zenith"), event_types=["order.paid"])
    with pytest.raises(NotFound):
        schedules.set("report", **REPORT, destination=zenith.id)
    for version in (1, 2, 2):
        schedules.set("report", **REPORT, destination=acme.id, version=version)
    assert len(saas.audited("schedule.changed")) == 1
    schedules.set("report", **REPORT | {"tenant": "zenith"}, destination=zenith.id)
    saas.work(after="1h")
    assert [(path, headers["redrive-event-version"]) for path, headers, _ in saas.hooks.seen] == [("/acme", "2")]
    assert "report.due" in schedules.get("report", tenant="zenith").error
    assert (stuck_schedules(saas.app), stuck_schedules(saas.app, "acme")) == ([("zenith", "report")], [])
    saas.zenith.update(zenith, event_types=["report.due"])
    saas.work(after="1m")
    assert saas.received("/zenith") == [schedules.get("report", tenant="zenith").last.delivery]
    assert stuck_schedules(saas.app) == []
    assert schedules.set("report", "job", tenant="acme", every="1h", allow_unknown=True).event_type is None


@pytest.mark.slow
@pytest.mark.promise("dropped-run-announced")
@pytest.mark.parametrize("fault", ["removed", "unsubscribed", "failing"])
@pytest.mark.parametrize("options", [{}, {"every": "6h", "window": "1h"}], ids=["kept", "dropped"])
@pytest.mark.full_except("sqlite-kept-removed", "sqlite-dropped-unsubscribed", "postgres-dropped-removed")
def test_schedule_for_one_customers_broken_endpoint_appears_only_in_the_digest(saas, monkeypatch, options, fault):
    endpoint, notices = saas.acme.create(saas.hooks.url("/acme")), []
    schedule = saas.app.tenant_schedules.set("report", **REPORT | options, destination=endpoint.id)
    if fault == "removed":
        saas.acme.remove(endpoint)
    elif fault == "unsubscribed":
        saas.acme.update(endpoint, event_types=["order.*"])
    saas.hooks.answers["/acme"] = 500
    for path in ("/one", "/two"):
        saas.zenith.create(saas.hooks.url(path))
    saas.clock.advance_to(schedule.next_at)
    with saas.application(alerts="page") as app:
        app.handler("page")(lambda context, notice: notices.append(notice))
        for wait in ("1s", "10m", "1m", "2h", "1m", "5h", "1m", "2h", "1m", "12h", "1m"):
            saas.clock.advance(wait)
            saas.publish("report.due", tenant="zenith")
            app.run(burst=True)
        (digest,) = notices
        (command,) = [cause["command"] for cause in digest["blockers"] if cause["name"] == "report"]
        monkeypatch.setitem(sys.modules, "reports", SimpleNamespace(app=app))
        ok(*shlex.split(command)[1:], "--app", "reports:app")
    assert (digest["code"], stuck_schedules(saas.app)) == ("digest", [])


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_run_waits_only_for_a_previous_run_with_the_same_destination(saas):
    schedules = saas.app.tenant_schedules
    old, new = (saas.acme.create(saas.hooks.url(path)) for path in ("/old", "/new"))
    schedules.set("report", **REPORT, destination=old.id)
    saas.app.destinations.disable(old.id, tenant="acme", reason="replaced")
    saas.work(after="1h")
    schedules.set("report", **REPORT, destination=old.id, version=2)
    saas.work(after="1h")
    assert len(schedules.history("report", tenant="acme", decision="run")) == 1
    schedules.set("report", **REPORT, destination=new.id)
    saas.work(after="1s")
    assert len(saas.received("/new")) == 1
    assert stuck_schedules(saas.app) == []


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_tenants_schedule_is_late_when_its_previous_run_has_blocked_it_for_a_day(saas):
    endpoint = saas.acme.create(saas.hooks.url("/acme"))
    saas.app.tenant_schedules.set("report", **REPORT, destination=endpoint.id)
    saas.app.destinations.disable(endpoint.id, tenant="acme", reason="maintenance")
    for wait, is_late in (("1h", False), ("23h", False), ("2h", True)):
        saas.work(after=wait)
        schedule = saas.app.tenant_schedules.get("report", tenant="acme")
        assert (schedule.trouble(saas.clock()) is not None) == is_late


@pytest.mark.slow
@pytest.mark.promise("dropped-run-announced")
@pytest.mark.full_except("sqlite")
def test_dropped_run_for_a_working_endpoint_is_an_incident(saas):
    endpoint = saas.acme.create(saas.hooks.url("/acme"), event_types=["order.paid", "report.*"])
    schedule = saas.app.tenant_schedules.set("report", **REPORT | {"every": "7d"}, destination=endpoint.id)
    saas.clock.advance_to(schedule.next_at)
    saas.work(after="2d")
    assert [(blocker.name, blocker.severity) for blocker in saas.app.insight.health().blockers] == [
        ("report", "incident")
    ]


@pytest.mark.parametrize(
    ("options", "param"),
    [
        ({"event_type": "a"}, "destination"),
        ({"destination": "jobs"}, "destination"),
        ({"version": 2}, "version"),
        ({"event_type": "a", "destination": "jobs", "handler": "job"}, "handler"),
    ],
)
def test_schedule_describes_either_a_job_or_an_event(options, param):
    with pytest.raises(InvalidInput) as error:
        build("report", every="1h", **options)
    assert error.value.param == param
