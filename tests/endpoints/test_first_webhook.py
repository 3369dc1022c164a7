"""A customer registers an endpoint, receives signed webhooks, and recovers from an outage."""

import pytest
from standardwebhooks import Webhook

from redrive import NotFound
from redrive.ledger.queries.criteria import AuditFilter


@pytest.mark.slow
def test_standard_webhooks_library_verifies_a_webhook_to_a_new_endpoint(saas):
    endpoint = saas.acme.create(saas.hooks.url("/acme"), event_types=["order.paid"], headers={"X-Api-Key": "env:HOME"})
    (delivery_id,) = saas.publish().deliveries
    assert saas.publish("order.refunded").deliveries == saas.publish(tenant="zenith").deliveries == ()
    saas.work()
    ((_, headers, body),) = saas.hooks.seen
    assert Webhook(endpoint.secret).verify(body, headers) == {"order": 1}
    assert (headers["webhook-id"], headers["x-api-key"]) == (delivery_id, "env:HOME")
    with pytest.raises(NotFound):
        saas.zenith.resend(delivery_id)
    copy = saas.acme.resend(delivery_id)
    saas.work()
    assert [headers["webhook-id"] for _, headers, _ in saas.hooks.seen] == [delivery_id, copy.id]


@pytest.mark.slow
def test_customer_recovers_the_events_that_failed_during_a_bad_deployment(saas):
    notices = []
    saas.app.handler("notice")(lambda context, payload: notices.append(payload["status"]))
    template = {"notify": "notice", "failing_after": "1m", "policy": {"max_attempts": 3}}
    saas.app.configure_webhooks(endpoint_template=template)
    saas.hooks.answers["/broken"] = 404
    endpoint = saas.acme.create(saas.hooks.url("/broken"))
    (failed,) = saas.publish().deliveries
    for _ in range(2):
        saas.work(after="1m")
    (retrying,) = saas.publish().deliveries
    saas.work(after="1m")
    assert [delivery.status for delivery in saas.acme.deliveries(endpoint).items] == ["pending", "failed"]
    assert [attempt.http_status for attempt in saas.acme.attempts(failed)] == [404] * 3
    assert (saas.acme.get(endpoint).status, notices) == ("failing", ["failing"])

    saas.acme.update(endpoint, url=saas.hooks.url("/fixed"))
    result = saas.acme.recover(endpoint, since="1h")
    saas.work(after=1)
    assert (result.replayed, result.retried) == (1, 1)
    (recovery,) = saas.app.audit.list(AuditFilter(action="endpoint.recover")).items
    assert recovery.as_dict()["after"]["selection"].keys() == {"since"}
    assert {headers["webhook-id"] for path, headers, _ in saas.hooks.seen if path == "/fixed"} == {failed, retrying}
    assert (saas.acme.get(endpoint).status, notices) == ("active", ["failing", "recovered"])

    example = saas.acme.send_example(endpoint)
    saas.acme.erase_payload(example.event_id)
    assert (saas.acme.delivery(example.id).status, saas.acme.payload(example.id)) == ("cancelled", None)
    rotated = saas.acme.rotate_secret(endpoint)
    assert saas.acme.reveal_secret(endpoint) == rotated.secret != endpoint.secret
    assert saas.acme.disable(endpoint).disabled_reason == "manual"
    saas.acme.remove(saas.acme.enable(endpoint))
    assert saas.acme.list() == []
