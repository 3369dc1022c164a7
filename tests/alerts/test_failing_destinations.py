"""The alerts of destinations whose webhooks fail."""

import pytest
from tests.alerts.rig import survey_after
from tests.support.stepped_traffic import stepped_traffic

from redrive import DestinationSettings, WorkerSettings

pytestmark = pytest.mark.slow


@pytest.fixture
def traffic(url):
    options = {"secret_keys": ["any text of 32 characters or more"], "worker": WorkerSettings(retry_share=0)}
    with stepped_traffic(url, alerts="page", **options) as traffic:
        traffic.broken.add("digest")
        yield traffic


@pytest.fixture
def new_notices(traffic):
    notices = []
    traffic.app.handler("page")(lambda context, notice: notices.append(notice))

    def survey():
        notices.clear()
        survey_after(traffic.app, traffic.clock, 40, 40)
        return [notice for notice in notices if notice["code"] == "failing"]

    return survey


@pytest.mark.promise("breaker-work-types")
def test_failure_names_the_broken_event_type_and_lasts_until_that_type_succeeds(traffic, new_notices):
    traffic.publish("digest", 30)
    for _ in range(4):
        traffic.publish("paid")
        traffic.run(600, step_s=600)
    traffic.capacity = 1  # from now on, only new events are sent
    traffic.publish("paid")
    traffic.run(3600, step_s=3600)
    [group], [notice] = traffic.app.failures.list().groups, new_notices()
    assert (group.state, group.event_types) == ("failing", ("digest",))
    assert group.succeeded_at > group.last_seen_at
    assert "digest" in group.cause
    assert "digest" in notice["summary"]
    assert "paid" not in notice["summary"]
    traffic.broken.clear()
    traffic.publish("digest")
    traffic.run(5)
    assert [group.state for group in traffic.app.failures.list().groups] == ["recovered"]


@pytest.mark.promise("alerts-bounded")
def test_failing_endpoint_does_not_hide_the_outage_of_the_teams_own_destinations(traffic, new_notices):
    def fail(*tenants):
        for tenant in tenants:
            traffic.publish("digest", 5, tenant=tenant)
        traffic.run(5)
        return [{blocker["tenant"] for blocker in notice["blockers"]} for notice in new_notices()]

    for tenant in ("acme", "hooli"):
        traffic.app.endpoints(tenant).create("https://customer.example/hook")
    for tenant in ("globex", "initech"):
        traffic.app.destinations.add("jobs", DestinationSettings("https://jobs.example/run"), tenant=tenant)
    assert fail("acme") == []
    assert fail("globex", "initech") == [{"globex", "initech"}]
    assert fail("hooli") == []
