"""Disabling after a period of failures, and the notices that tell the application about it."""

import threading
from functools import partial

import pytest
from tests.support.endpoints_rig import concurrently

from redrive import Conflict, DestinationSettings, EndpointTemplate
from redrive.endpoints import upkeep
from redrive.ledger.tables.retention import RetentionRules
from redrive.webhooks import switching
from redrive.webhooks.disabling import DISABLED, AutoDisabler

pytestmark = [pytest.mark.slow, pytest.mark.promise("endpoint-health")]
on_sqlite_by_default = pytest.mark.full_except("sqlite")
PERIODS = {"failing_after": "2s", "disable_after": "4s"}
NO_RETRIES = {"max_attempts": 1}


def collect_notices(saas, **template):
    notices = []
    saas.app.handler("notice")(lambda context, payload: notices.append(payload["status"]))
    saas.configure(notify="notice", **template)
    return notices


def respond(saas, *statuses):
    """Publish one event per second, and let the receiver respond to each with the next status."""
    for status in statuses:
        saas.hooks.answers["/acme"] = status
        saas.publish()
        saas.work(after=1)


def check_destinations(saas, after_s):
    AutoDisabler(saas.app.ledger, saas.app._publish_system_event, after_us=after_s * 10**6).run_once()


def add_destination(saas, name, **settings):
    settings = DestinationSettings(saas.hooks.url(f"/{name}"), allow_http=True, **settings)
    return saas.app.destinations.add(name, settings, tenant="acme").destination_id


@pytest.mark.full_except("postgres-404")
@pytest.mark.parametrize("status", [404, 500])
def test_endpoint_is_disabled_after_the_period_and_each_notice_arrives_once(saas, status):
    notices = collect_notices(saas, policy=NO_RETRIES, **PERIODS)
    endpoint = saas.acme.create(saas.hooks.url("/acme"))
    respond(saas, *[status] * 4)
    assert (saas.acme.get(endpoint).status, notices) == ("failing", ["failing"])
    respond(saas, status, 200)
    assert (saas.acme.get(endpoint).disabled_reason, notices) == ("failing", ["failing", "disabled"])
    assert len(saas.received()) == 5
    saas.work(after="61m")  # starts a trial delivery
    saas.work(after=1)
    assert (saas.acme.get(endpoint).status, notices) == ("active", ["failing", "disabled", "recovered"])
    assert len(saas.received()) == 6


@pytest.mark.full_except("sqlite-404")
@pytest.mark.parametrize("status", [404, 500])
def test_ordinary_destination_is_disabled_only_without_a_success_in_the_period(saas, status):
    destination_id = add_destination(saas, "acme")
    respond(saas, status, status, 200, status, status, status)
    check_destinations(saas, 3)
    assert saas.app.destinations.get(destination_id).enabled
    respond(saas, status)
    check_destinations(saas, 3)
    assert not saas.app.destinations.get(destination_id).enabled


@on_sqlite_by_default
def test_local_faults_and_jobs_do_not_count(saas):
    notices = collect_notices(saas, failing_after="1s", disable_after="2s")
    endpoint = saas.acme.create(saas.hooks.url("/acme"))
    with saas.application(secret_keys=["a different key of 32 characters or more"]) as worker:
        worker.handler("sync")(lambda context, payload: 1 / 0)
        for number in range(3):
            saas.publish()
            worker.enqueue("sync", {}, key=number, tenant="acme", destination=endpoint.id)
            worker.run(burst=True)
            saas.clock.advance(2)
    assert (saas.received(), saas.acme.get(endpoint).status, notices) == ([], "active", [])


@pytest.mark.critical
def test_several_workers_enqueue_one_durable_notice_for_a_typed_task(saas):
    notices = []

    @saas.app.task(name="notice")
    def notice(status: str, tenant: str, endpoint_id: str, url: str, reason: str | None, failing_since: str | None):
        notices.append((status, tenant, endpoint_id, url, reason))

    saas.app.configure_webhooks(endpoint_template=EndpointTemplate(notify=notice))
    endpoints = [saas.acme.create(saas.hooks.url("/acme").replace("//", "//user:password@")) for _ in range(5)]
    for endpoint in endpoints:
        switching.disable_gone(saas.app.ledger, endpoint.id)
    handlers = [saas.app._handlers, {}] * 2  # a relay may lack the handler
    results = concurrently(*(partial(upkeep.maintain, saas.app.ledger, known, threading.Event()) for known in handlers))
    assert set(results) <= {True, False}
    assert notices == []
    saas.work()
    assert sorted(notices) == sorted(("disabled", "acme", endpoint.id, endpoint.url, "gone") for endpoint in endpoints)


@on_sqlite_by_default
def test_enabling_is_not_a_recovery_and_a_second_disable_is_announced(saas):
    notices = collect_notices(saas)
    endpoint = saas.acme.create(saas.hooks.url("/acme"))
    respond(saas, 410)
    saas.acme.enable(endpoint)
    saas.work()
    respond(saas, 410)
    assert notices == ["disabled", "disabled"]


@on_sqlite_by_default
def test_manual_disable_and_removal_send_no_notice(saas):
    notices = collect_notices(saas)
    endpoints = [saas.acme.create(saas.hooks.url("/acme")) for _ in range(3)]
    respond(saas, 500)
    saas.acme.disable(endpoints[0])
    saas.app.destinations.disable(endpoints[1].id, reason="abuse")
    saas.acme.remove(endpoints[2])
    saas.work(after="2h")
    assert (notices, len(saas.received())) == ([], 3)


@on_sqlite_by_default
def test_disabled_event_reaches_staff_destinations_but_no_endpoint(saas):
    saas.acme.create(saas.hooks.url("/acme"), event_types=["order.paid"])
    catch_all = saas.acme.create(saas.hooks.url("/catch-all"))
    add_destination(saas, "staff")
    add_destination(saas, "orders", event_types=("order.*",))
    respond(saas, 410)
    saas.work()
    assert [path for path, headers, _ in saas.hooks.seen if headers["redrive-event-type"] == DISABLED] == ["/staff"]
    assert len(saas.acme.deliveries(catch_all).items) == 1


@on_sqlite_by_default
def test_retention_deletes_the_failures_of_an_abandoned_endpoint(saas):
    endpoint = saas.acme.disable(saas.acme.create(saas.hooks.url("/acme")))
    add_destination(saas, "staff")
    saas.publish()
    saas.work(after="20d")
    saas.publish()
    saas.work(after="29d")
    assert len(saas.app.operations.dead_letters().items) == 4
    saas.work(after="2d")
    recent, old = saas.acme.deliveries(endpoint).items
    assert len(saas.app.operations.dead_letters().items) == 3
    saas.acme.enable(endpoint)
    with pytest.raises(Conflict):
        saas.acme.resend(old.id)
    saas.clock.advance("2d")
    assert saas.app.operations.purge(RetentionRules.parse({"dead": "1d"}), actor="operator").dead == 1
    assert saas.acme.deliveries(endpoint).items == (recent,)


@on_sqlite_by_default
def test_stored_disabled_event_is_not_sent_to_an_endpoint(saas):
    saas.acme.create(saas.hooks.url("/catch-all"))
    saas.app._publish_system_event(DISABLED, {}, [DISABLED, 1], "acme")
    saas.work()
    assert saas.received() == []


@on_sqlite_by_default
@pytest.mark.parametrize(("is_dismissed", "reason"), [(False, "missed"), (True, None)])
def test_recovered_notice_reports_that_failed_events_remain(saas, is_dismissed, reason):
    notices = []
    saas.app.handler("notice")(lambda context, payload: notices.append((payload["status"], payload["reason"])))
    saas.configure(notify="notice", policy=NO_RETRIES, failing_after="2s")
    endpoint = saas.acme.create(saas.hooks.url("/acme"))
    respond(saas, *[500] * 4)
    if is_dismissed:
        saas.acme.dismiss(endpoint)
    respond(saas, 200, 200)
    assert notices == [("failing", None), ("recovered", reason)]
