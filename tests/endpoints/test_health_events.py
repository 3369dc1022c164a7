"""Health notices as events, for a service without Python."""

import json

import pytest
from tests.support.endpoints_rig import add_internal

from redrive import ConfigError, DestinationSettings

pytestmark = [pytest.mark.slow, pytest.mark.promise("endpoint-health")]
on_sqlite = pytest.mark.parametrize("saas", ["sqlite"], indirect=True)
TEMPLATE = {"failing_after": "2s", "policy": {"max_attempts": 1}}


def add_destination(saas, name, tenant="acme", **settings):
    settings = DestinationSettings(saas.hooks.url(f"/{tenant}/{name}"), allow_http=True, **settings)
    saas.app.destinations.add(name, settings, tenant=tenant)


def respond(saas, endpoint, *statuses):
    for status in statuses:
        saas.hooks.answers["/broken"] = status
        saas.publish(destination=endpoint.id)
        saas.work(after=1)


def notices(saas):
    """Return the path, event type and payload of each request with a health event."""
    requests = ((path, headers["redrive-event-type"], json.loads(body)) for path, headers, body in saas.hooks.seen)
    return [request for request in requests if request[1].startswith("redrive.endpoint.")]


def test_only_the_named_destination_gets_each_change_once(saas):
    saas.configure(notify_destination="jobs", **TEMPLATE)
    for tenant in ("acme", "zenith"):
        add_destination(saas, "jobs", tenant)
        add_destination(saas, "everything", tenant)
        saas.app.endpoints(tenant).create(saas.hooks.url(f"/{tenant}/endpoint"))
    endpoint = saas.acme.create(saas.hooks.url("/broken"))
    respond(saas, endpoint, 500, 500, 500, 500, 200, 410)
    assert [(path, event_type, body["status"], body["reason"]) for path, event_type, body in notices(saas)] == [
        ("/acme/jobs", "redrive.endpoint.failing", "failing", None),
        ("/acme/jobs", "redrive.endpoint.recovered", "recovered", "missed"),
        ("/acme/jobs", "redrive.endpoint.disabled", "disabled", "gone"),
    ]
    assert {(body["tenant"], body["endpoint_id"]) for _, _, body in notices(saas)} == {("acme", endpoint.id)}


@on_sqlite
def test_recovered_waits_for_the_retry_of_failing(saas):
    saas.configure(notify_destination="jobs", **TEMPLATE)
    add_destination(saas, "jobs")
    saas.hooks.answers["/acme/jobs"] = 500
    respond(saas, saas.acme.create(saas.hooks.url("/broken")), 500, 500, 500, 200)
    assert {body["status"] for _, _, body in notices(saas)} == {"failing"}
    saas.hooks.answers["/acme/jobs"] = 204
    saas.work(after="1h")
    assert [body["status"] for _, _, body in notices(saas)[-2:]] == ["failing", "recovered"]


@on_sqlite
def test_nothing_is_published_without_the_setting(saas):
    add_destination(saas, "everything")
    respond(saas, saas.acme.create(saas.hooks.url("/broken")), 410)
    assert (len(saas.received("/acme/everything")), notices(saas)) == (1, [])  # redrive.destination.disabled


@pytest.mark.full_except("sqlite-other-tenant", "postgres-unsubscribed", "sqlite-endpoint")
@pytest.mark.parametrize("recipient", ["other-tenant", "unsubscribed", "endpoint"])
def test_notice_waits_for_a_destination_that_may_receive_it(saas, recipient, caplog):
    add_destination(saas, "other-tenant", "zenith")
    add_destination(saas, "unsubscribed", event_types=("order.paid",))
    name = saas.acme.create(saas.hooks.url("/")).id if recipient == "endpoint" else recipient
    saas.configure(notify_destination=name)
    respond(saas, saas.acme.create(saas.hooks.url("/broken")), 410)
    assert (notices(saas), "notify_destination" in caplog.text) == ([], True)
    add_destination(saas, "jobs")
    saas.configure(notify_destination="jobs")
    saas.work(after=1)
    assert [(path, body["status"]) for path, _, body in notices(saas)] == [("/acme/jobs", "disabled")]


@on_sqlite
def test_template_cannot_have_two_recipients(saas):
    with pytest.raises(ConfigError):
        saas.configure(notify="task", notify_destination="jobs")


def test_internal_destination_gets_each_notice_with_the_endpoints_tenant(saas):
    saas.configure(notify_destination="jobs", **TEMPLATE)
    add_internal(saas, event_types=())
    respond(saas, saas.acme.create(saas.hooks.url("/broken")), 500, 500, 500, 500, 200, 410)
    saas.work(after=1)
    assert [(path, body["tenant"], body["data"]["status"]) for path, _, body in notices(saas)] == [
        ("/jobs", "acme", status) for status in ("failing", "recovered", "disabled")
    ]
