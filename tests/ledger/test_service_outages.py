"""Deploys, errors and delays of a service that reports its jobs' outcomes, on a stepped clock."""

from collections import Counter
from dataclasses import replace

import pytest
from tests.support.fleet_support import execute
from tests.support.tenant_traffic import tenant_traffic

from redrive.webhooks.job_outcomes import classify_job
from redrive.webhooks.observation import Response
from redrive.webhooks.outcomes import OutcomeTable

pytestmark = pytest.mark.slow
TENANTS = [f"t{number}" for number in range(1000)]
ERROR, DELAY = b'{"outcome": "error"}', b'{"outcome": "delay", "seconds": 30}'


@pytest.fixture
def traffic(url):
    with tenant_traffic(url) as traffic:
        configure(traffic)
        yield traffic


def configure(traffic, reports_outcomes=True, **policy):
    settings = traffic.app.destinations.get("jobs").settings
    settings = replace(settings, reports_outcomes=reports_outcomes, policy=replace(settings.policy, **policy))
    traffic.app.destinations.update("jobs", settings)


def respond(traffic, status, body=b"", to=lambda tenant, job_type: True):
    traffic.fault, traffic.is_broken = classify_job(OutcomeTable(), Response(status, (), body, False), 0), to


def limit_scope_events(traffic):
    return {what for (what,) in execute(traffic.app.url, "SELECT what FROM {s}gate_event")}


def dead_count(traffic):
    return execute(traffic.app.url, "SELECT count(*) FROM {s}dead_letter")[0][0]


@pytest.mark.full_except("sqlite-1000-3", "postgres-6-3")
@pytest.mark.parametrize(("tenants", "budget"), [(1000, 24), (1000, 3), (1000, 2), (6, 3)])
def test_deploy_dead_letters_nothing(traffic, tenants, budget):
    configure(traffic, max_attempts=budget)
    jobs = traffic.add(TENANTS[:5])
    traffic.run(1)
    for phase, status in enumerate([404, 502] * 3):
        respond(traffic, status)
        jobs += traffic.add(TENANTS[phase:tenants:6])
        traffic.run(5)
    traffic.fix()
    traffic.run(70)
    assert dead_count(traffic) == 0
    assert traffic.longest_wait_s(jobs) <= 90
    assert Counter(request.job for request in traffic.requests if request.succeeded) == Counter(jobs)
    assert traffic.app.operations.verify().problems == ()


@pytest.mark.full_except("sqlite")
def test_deploy_spares_the_last_attempts_of_one_tenants_backlog(traffic):
    configure(traffic, max_attempts=3, base="1s", factor=2)
    respond(traffic, 404)
    jobs = traffic.add(["acme"], count=40)
    traffic.run(30)
    traffic.fix()
    traffic.run(90, step_s=5)
    assert traffic.longest_wait_s(jobs) <= 120


@pytest.mark.full_except("sqlite")
def test_lasting_outage_still_exhausts_the_budget(traffic):
    configure(traffic, max_attempts=3)
    respond(traffic, 404)
    traffic.add(["acme"])
    traffic.run(100, step_s=10)
    assert (len(traffic.requests), dead_count(traffic)) == (3, 1)


@pytest.mark.parametrize(
    ("status", "body", "opted_in", "is_prompt"),
    [(404, b"", True, True), (500, ERROR[:-1], True, True), (500, ERROR, True, False), (500, b"", False, False)],
    ids=["404", "truncated", "error", "not-opted-in"],
)
def test_only_outages_skip_their_backoff_when_the_service_returns(traffic, status, body, opted_in, is_prompt):
    configure(traffic, opted_in, base="1h")
    respond(traffic, status, body)
    jobs = traffic.add(TENANTS[:6])
    traffic.run(20, step_s=5)
    traffic.fix()
    traffic.add(["healthy"])
    traffic.run(15, step_s=5)
    assert (traffic.longest_wait_s(jobs) <= 35) is is_prompt


@pytest.mark.full_except("sqlite-error", "sqlite-delay")
@pytest.mark.parametrize("body", [ERROR, DELAY], ids=["error", "delay"])
def test_report_never_opens_the_breaker_and_closes_it_after_an_outage(traffic, body):
    respond(traffic, 429, body)
    traffic.add(TENANTS[:100])
    traffic.run(5)
    assert limit_scope_events(traffic) == set()
    respond(traffic, 404)
    traffic.clock.advance(60)
    traffic.add(TENANTS[100:300])
    traffic.run(4)
    assert "opened" in limit_scope_events(traffic)
    respond(traffic, 429, body)
    traffic.run(7)
    assert "closed" in limit_scope_events(traffic)


@pytest.mark.full_except("sqlite")
def test_tenant_whose_jobs_keep_raising_is_slowed_alone(traffic):
    traffic.add(["healthy"])
    traffic.run(1)
    respond(traffic, 500, ERROR, to=lambda tenant, job_type: tenant == "acme")
    traffic.add(["acme"], count=200)
    traffic.run(10)
    healthy = traffic.add(["healthy"])
    traffic.run(20)
    assert len(traffic.failures(since_s=11)) <= 5
    assert traffic.longest_wait_s(healthy) == 0


def test_delays_use_no_attempt_and_end_at_the_maximum_age(traffic):
    configure(traffic, max_attempts=1, max_age="100s", cap="10s", retry_after_cap="10s")
    respond(traffic, 409, DELAY)
    traffic.add(["acme"])
    traffic.run(120, step_s=10)
    assert [request.at_s for request in traffic.requests] == [0, 30, 60, 90]
    assert [group.dead for group in traffic.app.failures.list().groups] == [1]
    assert execute(traffic.app.url, "SELECT count(*) FROM {s}failing_work")[0][0] == 0
