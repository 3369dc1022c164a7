"""Random faults at default settings: nothing fails silently, and no tenant's failure stops another.

Each seed runs a real worker on simulated time, with tasks, Django tasks, HTTP jobs, declared services, customers'
webhooks or sweeps. It chooses a fault, its victims, its duration and the operator's response. ``judge.py`` requires:

- Work that died or stopped has a notice within five minutes, or within an hour if all customers' endpoints fail. One
  customer's endpoint is in the next daily digest.
- No alert resolves while its harm remains unacknowledged, unless another open alert names the same work.
- Other tenants' healthy work starts within two minutes.
- A healthy day, a burst, a pause and a brief fault send nothing, and no hour has more than ten notices.
"""

import math

import pytest
from tests.outcomes.judge import NOTICE_WITHIN_S, Judge
from tests.outcomes.observation import observe
from tests.outcomes.scenario import Fault, Flow, Scenario, generate
from tests.state_machine.seeds import cases

pytestmark = [pytest.mark.slow, pytest.mark.critical]
DEFAULT_SEEDS = {"sqlite": (7, 8, 18, 34, 41, 56, 136, 268), "postgres": (69,)}
"""0.8.0 resolves an alert about dead jobs in seed 8. It stops other tenants for one job's Retry-After in 56 and for one
tenant's shorter period in 136. Seed 41 has a declared service."""
SLOWED_POLLS_S = 40
"""The simulation polls rarely, so even an idle worker may need this long to start the first job of a type."""


def assert_no_violations(scenario, url):
    judge = Judge(scenario, **observe(scenario, url))
    if violations := judge.violations():
        lines = [f"{rule}: {violation}" for rule, violation in violations.items()]
        pytest.fail("\n".join([*lines, str(scenario), judge.timeline()]), pytrace=False)


@pytest.mark.parametrize(("url", "seed"), cases(DEFAULT_SEEDS), indirect=["url"])
def test_harm_is_announced_and_spares_other_tenants(url, seed):
    assert_no_violations(generate(seed), url)


@pytest.mark.full_except("postgres")
def test_one_tenants_failing_backlog_does_not_stop_the_same_type_for_others(url):
    fault = Fault("http", "errors", 120, math.inf, tenant="acme")
    scenario = Scenario(0, "incident", "http", end=480, faults=[fault])
    scenario.add_jobs(Flow("http", "acme", "sync"), fault.start, 600)
    for at in range(14, scenario.end - 15, 50):
        scenario.add_jobs(Flow("http", "acme", "sync"), at)
        scenario.add_jobs(Flow("http", "globex", "sync"), at + 1)
    assert_no_violations(scenario, url)


def play_beside_short_jobs(scenario, url, start):
    """Add a service's short jobs until the end. Return the judge, and the longest wait of those jobs."""
    flow = Flow("service", "globex", "sync")
    for at in range(start, scenario.end - 30, 20):
        scenario.add_jobs(flow, at)
    judge = Judge(scenario, **observe(scenario, url))
    due_times = [job.due_at for job in scenario.jobs if job.flow == flow]
    return judge, max(done - due for due, done in zip(due_times, judge.successes[flow], strict=True))


@pytest.mark.full_except("sqlite")
def test_three_minute_jobs_run_once_and_do_not_delay_short_ones(url):
    scenario = Scenario(0, "burst", "service", end=520)
    for number in range(5):
        scenario.add_jobs(Flow("service", "acme", f"long.{number}"), 5 + 20 * number, 2, takes_s=180)
    judge, wait_s = play_beside_short_jobs(scenario, url, 1)
    assert {tuple(result for _, result in judge.histories[job.id]) for job in scenario.jobs} == {("start", "ok")}
    assert wait_s < SLOWED_POLLS_S
    assert not judge.notices


@pytest.mark.full_except("sqlite")
def test_long_probe_after_an_outage_does_not_stop_short_jobs(url):
    scenario = Scenario(0, "incident", "service", end=300, faults=[Fault("service", "proxy", 0, 45)])
    for number in range(80):
        scenario.add_jobs(Flow("service", f"t{number}", f"long.{number % 2}"), 1, takes_s=180)
    _, wait_s = play_beside_short_jobs(scenario, url, 60)
    assert wait_s < SLOWED_POLLS_S + 20  # two reviews of the circuit breaker


@pytest.mark.full_except("sqlite")
def test_hung_job_behind_running_duplicates_is_announced_until_it_ends(url):
    faults = [Fault("service", "delay", 65, 420, job=0), Fault("service", "hanging", 0, 420, job=0)]
    scenario = Scenario(0, "incident", "service", end=660, faults=faults)
    scenario.add_jobs(Flow("service", "acme", "sync"), 45)
    judge, _ = play_beside_short_jobs(scenario, url, 1)
    assert [result for _, result in judge.histories[0][1:4:2]] == ["hanging", "delay"]
    (alert,) = judge.alerts.values()
    assert alert.notices[0][0] < judge.histories[0][3][0] + NOTICE_WITHIN_S
    assert 420 < alert.resolved_at < math.inf
