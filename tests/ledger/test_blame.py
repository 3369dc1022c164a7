"""Failures slow their own tenant's jobs of one type, and affect a shared destination only when others fail too."""

import random
from collections import Counter
from functools import partial
from itertools import pairwise

import pytest
from tests.support.cli_rig import run
from tests.support.fleet_support import execute
from tests.support.policies import full_policy
from tests.support.tenant_traffic import FAULTS, tenant_traffic

from redrive import DestinationSettings
from redrive.domain.units import HOUR, SECOND
from redrive.ledger.lifecycle import slowing
from redrive.ledger.lifecycle.reschedule import reschedule

pytestmark = [pytest.mark.slow, pytest.mark.promise("narrowest-blame")]
TENANTS = [f"t{number}" for number in range(60)]


@pytest.fixture
def traffic(url):
    with tenant_traffic(url) as traffic:
        yield traffic


def break_tenants(traffic, tenants, types="a", count=150, **options):
    traffic.is_broken = lambda tenant, job_type: tenant in tenants
    traffic.add(["healthy"])
    traffic.run(1)
    return [job for job_type in types for job in traffic.add(tenants, job_type, count, **options)]


def run_healthy_jobs(traffic, seconds, job_type="a", step_s=1):
    jobs = []
    for _ in range(seconds // 10):
        jobs += traffic.add(["healthy"], job_type)
        traffic.run(10, step_s)
    return jobs


def limit_scope_events(traffic):
    return {what for (what,) in execute(traffic.app.url, "SELECT what FROM {s}gate_event")}


@pytest.mark.full_except("http-error", "http-retry-after", "sqlite-http-429", "sqlite-task-error")
@pytest.mark.parametrize(
    ("way", "fault"), [("http", "error"), ("http", "429"), ("http", "retry-after"), ("task", "error")]
)
def test_two_broken_tenants_are_slowed_and_do_not_delay_another(traffic, way, fault):
    traffic.way, traffic.fault = way, fault
    break_tenants(traffic, TENANTS[:2], "ab", 80)
    traffic.run(5)
    assert traffic.longest_wait_s(run_healthy_jobs(traffic, 40)) <= 2
    assert not limit_scope_events(traffic)
    assert 0 < len(traffic.failures(since_s=16)) <= 4 * 7


def test_status_warns_of_slowed_tenants_until_their_jobs_succeed(traffic):
    traffic.fault = "429"
    break_tenants(traffic, TENANTS[:2], count=20)
    traffic.run(5)
    blockers = traffic.app.insight.health().blockers
    assert {(b.code, b.severity, b.tenant) for b in blockers} == {("slowed", "warning", name) for name in TENANTS[:2]}
    assert traffic.app.insight.health(tenant="healthy").healthy
    status = run("--ledger", traffic.app.url, "status", "--fail")
    assert (status.code, "nothing to do" in status.out) == (5, False)
    assert all(blocker.summary in status.out for blocker in blockers)
    traffic.fix()
    traffic.run(30, step_s=5)
    assert traffic.app.insight.health().healthy


@pytest.mark.full_except("postgres")
def test_one_tenants_large_failing_backlog_does_not_delay_another(traffic):
    break_tenants(traffic, ["acme"], count=1500)
    assert traffic.longest_wait_s(run_healthy_jobs(traffic, 30)) <= 2
    assert len(traffic.failures()) < 100


@pytest.mark.parametrize("fault", ["retry-after", "429"])
def test_one_throttled_job_delays_no_other_job_of_the_only_tenant(traffic, fault):
    traffic.fault, traffic.is_broken = fault, lambda tenant, job_type: True
    traffic.add(["acme"])
    traffic.run(40, step_s=5)
    traffic.fix()
    jobs = traffic.add(["acme"], count=20)
    traffic.run(1)
    assert traffic.longest_wait_s(jobs) == 0


@pytest.mark.full_except("postgres-http", "sqlite-handler")
@pytest.mark.parametrize("way", ["http", "task", "handler"])
def test_tenant_with_many_hanging_types_leaves_slots_for_others(traffic, way):
    traffic.way, traffic.fault = way, "hang"
    break_tenants(traffic, ["acme"], "bcdefghijklm", 40)
    jobs = run_healthy_jobs(traffic, 90, "z", step_s=5)
    assert traffic.longest_wait_s(jobs) <= 60


@pytest.mark.full_except(
    "sqlite-error-1", "error-60", "sqlite-429-60", "sqlite-retry-after-1", "postgres-retry-after-60"
)
@pytest.mark.parametrize("tenants", [1, 3, 60])
@pytest.mark.parametrize("fault", ["error", "429", "retry-after"])
def test_service_that_is_down_is_protected_and_gets_its_jobs_soon_after_returning(traffic, fault, tenants):
    traffic.fault, traffic.is_broken = fault, lambda tenant, job_type: True
    jobs = traffic.add(TENANTS[:tenants], count=180 // tenants)
    traffic.run(10)
    traffic.run(110, step_s=5)
    probes = traffic.failures(since_s=60)
    assert 0 < len(probes) <= 40
    assert max(Counter(probe.job for probe in probes).values()) <= 2
    assert len({probe.tenant for probe in probes}) >= min(tenants, 4)
    untried = set(jobs) - {request.job for request in traffic.requests}
    traffic.fix()
    traffic.run(15)
    assert traffic.longest_wait_s(untried) <= 135


def run_outage(traffic, tenants, seconds):
    """Add a job every five seconds while the service is down, and for 15 seconds afterwards. Return the former."""
    traffic.is_broken, jobs = lambda tenant, job_type: True, []
    for step in range(seconds // 5 + 3):
        if step == seconds // 5:
            traffic.fix()
        jobs += traffic.add([tenants[step % len(tenants)]])
        traffic.run(5, step_s=5)
    return jobs[:-3]


@pytest.mark.full_except("sqlite-1", "postgres-60")
@pytest.mark.parametrize("tenants", [1, 3, 60])
def test_jobs_that_could_not_reach_a_service_are_retried_when_it_returns(traffic, tenants):
    traffic.fault = "refused"
    jobs = run_outage(traffic, TENANTS[:tenants], 100)
    assert set(jobs) <= {request.job for request in traffic.requests if request.succeeded}
    assert traffic.app.operations.verify().problems == ()


@pytest.mark.full_except("sqlite")
@pytest.mark.parametrize(("fault", "budget", "attempts"), [("refused", 9, 2), ("refused", 2, 1), ("error", 9, 1)])
def test_other_jobs_successes_do_not_use_up_a_failing_jobs_budget(traffic, fault, budget, attempts):
    traffic.fault = fault
    policy = full_policy(max_attempts=budget, base="1h", cap="1h", jitter="equal")
    traffic.app.destinations.update("jobs", DestinationSettings("https://127.0.0.1/jobs", ("jobs.**",), policy=policy))
    jobs = break_tenants(traffic, ["acme"], count=6)
    for _ in range(4):
        traffic.run(20, step_s=5)
        traffic.add(["healthy"])
    assert Counter(request.job for request in traffic.failures()) == dict.fromkeys(jobs, attempts)


@pytest.mark.full_except("sqlite")
def test_retries_after_an_outage_respect_pauses_and_sequences(traffic):
    traffic.fault, traffic.is_broken = "refused", lambda tenant, job_type: True
    paused, ordered = traffic.add(["acme"], count=3), traffic.add(["globex"], count=3, sequence="order")
    traffic.start_sequences()
    traffic.run(20, step_s=5)
    traffic.app.pause(tenant="acme", reason="investigating")
    run_outage(traffic, ["initech"], 100)
    traffic.run(10, step_s=5)
    assert [request.job for request in traffic.requests if request.succeeded and request.job in ordered] == ordered
    assert not [request for request in traffic.requests if request.job in paused and request.at_s >= 20]
    assert traffic.app.operations.verify().problems == ()


@pytest.mark.full_except("sqlite-retry-after")
@pytest.mark.parametrize("fault", FAULTS)
def test_type_that_fails_for_every_tenant_does_not_stop_another(traffic, fault):
    traffic.fault, traffic.is_broken = fault, lambda tenant, job_type: job_type == "a"
    traffic.add(TENANTS, count=4)
    traffic.run(10)
    jobs = traffic.add(TENANTS, "b")
    traffic.run(120, step_s=5)
    assert traffic.longest_wait_s(jobs) <= 120


@pytest.mark.full_except("sqlite")
def test_only_tenants_new_jobs_open_the_breaker_of_a_service_that_stays_down(traffic):
    traffic.is_broken = lambda tenant, job_type: True
    for _ in range(14):
        traffic.add(["acme"], count=20)
        traffic.run(5, step_s=5)
    assert len(traffic.failures(since_s=50)) <= 4


@pytest.mark.full_except("sqlite")
@pytest.mark.parametrize("tenants", [1, 60])
def test_service_that_refuses_part_of_everybodys_jobs_is_throttled(traffic, tenants):
    traffic.fault, traffic.is_broken = "429", lambda tenant, job_type: len(traffic.requests) % 2
    traffic.add(TENANTS[:tenants], count=300 // tenants)
    traffic.run(50, step_s=5)
    assert "blocked" in limit_scope_events(traffic)


@pytest.mark.full_except("sqlite")
def test_why_explains_slowed_jobs_and_recover_sends_them(traffic):
    traffic.way = "task"
    jobs = break_tenants(traffic, ["acme"])
    traffic.run(5)
    assert slowing.SLOWING_REASON in traffic.app.insight.why(tenant="acme").text
    assert traffic.app.recover(tenant="acme", reason="fixed").retried == len(jobs)


def test_success_resumes_slowed_jobs_page_by_page_but_not_delayed_ones(traffic, monkeypatch):
    monkeypatch.setattr(slowing, "PAGE_SIZE", 40)
    jobs = break_tenants(traffic, ["acme"])
    (delayed,) = traffic.add(["acme"], delay=55)
    traffic.run(15)
    traffic.fix()
    traffic.run(30)
    assert traffic.longest_wait_s(jobs) <= 45
    assert delayed not in {request.job for request in traffic.requests}
    assert execute(traffic.app.url, "SELECT * FROM {s}failing_work") == []


def fail_once(traffic, jobs):
    """Run until each job has failed, and let their retries succeed."""
    traffic.recovers.update(jobs)
    while not set(jobs) <= {request.job for request in traffic.requests}:
        assert traffic.now_s < 600
        traffic.run(1)


@pytest.mark.full_except("sqlite-task-later", "postgres-http-later", "sqlite-http-together", "postgres-task-together")
@pytest.mark.parametrize("arrival", ["together", "later"])
@pytest.mark.parametrize("way", ["task", "http"])
def test_job_that_fails_once_is_retried_before_its_tenants_failing_backlog(traffic, way, arrival):
    traffic.way = way
    break_tenants(traffic, ["acme"], count=120)
    if arrival == "later":
        traffic.run(10)
    job = traffic.add(["acme"])
    fail_once(traffic, job)
    failed_at_s = traffic.now_s
    traffic.run(70, step_s=5)
    retries = [request.at_s for request in traffic.requests if request.job in job and request.succeeded]
    assert retries
    assert len([request for request in traffic.failures(failed_at_s) if request.at_s < retries[0]]) <= 6


@pytest.mark.full_except("postgres")
def test_first_retries_precede_repeated_failures_without_adding_load(traffic):
    traffic.way, policy = "task", full_policy(base="1s", cap="1s")
    break_tenants(traffic, ["acme"], count=12, policy=policy)
    traffic.run(10)
    for _ in range(3):
        traffic.add(["acme"], count=8, policy=policy)
        traffic.run(3)
    waiting = "SELECT attempt, available_at FROM {s}delivery_state WHERE disposition = 0 ORDER BY available_at"
    attempts, due_times = zip(*execute(traffic.app.url, waiting), strict=True)
    assert [count > 1 for count in attempts] == [False] * 24 + [True] * 12
    assert min(later - earlier for earlier, later in pairwise(due_times)) >= 30 * SECOND
    assert traffic.app.operations.verify().problems == ()


@pytest.mark.full_except("sqlite")
def test_slowed_jobs_resume_after_their_reason_is_reworded_but_not_a_users_with_that_reason(traffic, monkeypatch):
    traffic.way = "task"
    jobs = break_tenants(traffic, ["acme"], count=70)
    traffic.run(5)
    (delayed,) = traffic.add(["acme"], delay="2h")
    ((seq,),) = execute(traffic.app.url, "SELECT max(seq) FROM {s}delivery")
    due_times = {seq: traffic.clock() + HOUR}
    traffic.app.ledger.transact_sync(partial(reschedule, due_times=due_times, actor="a", reason=slowing.SLOWING_REASON))
    monkeypatch.setattr(slowing, "SLOWING_REASON", "reworded")
    traffic.fix()
    traffic.run(70, step_s=2)
    assert {request.job for request in traffic.requests if request.succeeded} >= set(jobs)
    assert delayed not in {request.job for request in traffic.requests}


@pytest.mark.full_except("sqlite")
def test_slowed_jobs_are_attempted_before_they_expire(traffic):
    traffic.way = "task"
    jobs = break_tenants(traffic, ["acme"], policy=full_policy(max_age="5m"))
    run_healthy_jobs(traffic, 200, step_s=5)
    assert set(jobs) <= {request.job for request in traffic.requests}


@pytest.mark.critical
@pytest.mark.promise("accepted-work-runs")
@pytest.mark.parametrize("seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.full) for seed in range(2, 30))])
def test_random_fault_spares_healthy_work_and_every_job_finishes(traffic, seed):
    choice = random.Random(seed).choice
    traffic.way = choice(["http", "http", "task", "handler"])
    traffic.fault = choice(list(FAULTS) if traffic.way == "http" else ["error", "hang"])
    tenants, types = TENANTS[: choice([1, 2, 8, 60])], choice(["a", "ab", "abcd"])
    break_tenants(traffic, tenants, types, 240 // len(tenants) // len(types))
    traffic.run(6)
    traffic.run(choice([0, 30, 300]), step_s=10)
    healthy = run_healthy_jobs(traffic, 40, choice("az"), step_s=2)
    traffic.run(100, step_s=5)
    if tenants != TENANTS:  # a fault of 60 out of 61 tenants is an outage
        assert traffic.longest_wait_s(healthy) <= 120
    traffic.fix()
    traffic.run(20, step_s=5)
    traffic.run(25 * 600, step_s=600)
    assert sorted(request.job for request in traffic.requests if request.succeeded) == list(range(len(traffic.jobs)))
    assert execute(traffic.app.url, "SELECT * FROM {s}failing_work") == []
    assert traffic.app.operations.verify().problems == ()
