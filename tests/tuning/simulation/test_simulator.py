"""The simulator on scenarios whose results can be worked out by hand."""

from dataclasses import replace

import pytest

from redrive.domain.units import SECOND
from redrive.errors import InvalidInput
from redrive.tuning.simulation import engine
from redrive.tuning.simulation.engine import simulate
from redrive.tuning.simulation.fleet import Scaling
from redrive.tuning.simulation.result import SimulationResult
from redrive.tuning.simulation.scenario import built_in, load, parse


def run(*lines: str, fleet: Scaling = Scaling.WARM) -> SimulationResult:
    """Simulate attempts that take one second, with retry delays of exactly 1, 2, 4, ... seconds."""
    return simulate(parse("\n".join(["destination.latency = 1", 'policies.p.jitter = "none"', *lines])), [fleet])[0]


@pytest.mark.parametrize("failure", ["attempts = 3", 'after = "6s"'])
def test_retries_follow_the_backoff(failure: str) -> None:
    result = run("arrivals.count = 1", f"failures.recovery = {{ share = 1, {failure} }}")
    assert (result.attempts, result.p50_us) == (4, (4 + 1 + 2 + 4) * SECOND)


def test_simulated_latency_percentiles_include_time_waiting_for_a_free_worker() -> None:
    result = run("arrivals.count = 100", "workers.slots = 1")
    assert (result.p50_us, result.p99_us) == (50 * SECOND, 99 * SECOND)


@pytest.mark.parametrize(
    ("setting", "bottleneck", "minimum_s", "drain_s"),
    [
        ("workers = { count = 2, slots = 5 }", "slots", 24, 24),
        ("limits.concurrency = 10", "concurrency", 24, 24),
        ('limits.rate = "10/s"\nworkers.count = 50', "rate", 23.9, 24.9),
    ],
)
def test_a_backlog_drains_at_maximum_throughput(
    setting: str, bottleneck: str, minimum_s: float, drain_s: float
) -> None:
    result = run("arrivals.count = 240", setting)
    assert (result.max_throughput, result.bottleneck) == (10, bottleneck)
    assert (result.minimum_drain_us / SECOND, result.drain_us / SECOND) == (minimum_s, drain_s)


@pytest.mark.parametrize("share", [0.25, 0.5])
def test_retries_get_their_whole_share_while_first_attempts_are_waiting(share: float) -> None:
    # Only a retry can succeed, and there is time for 200 attempts before the backlog expires.
    result = run(
        "arrivals.count = 1000",
        f"workers = {{ slots = 1, retry_share = {share} }}",
        "failures.recovery = { share = 1, attempts = 1 }",
        "breaker.enabled = false",
        "policies.p.max_age = 200",
    )
    assert result.delivered / result.attempts == pytest.approx(share, abs=0.02)


def test_invalid_payloads_are_not_retried() -> None:
    result = run("arrivals.count = 5", "failures.invalid = 1")
    assert (result.attempts, result.operator_touches, result.p50_us) == (5, 5, None)
    assert result.dead_letters_by_cause == {"permanent": 5}


def test_deliveries_expire_in_the_queue() -> None:
    result = run("arrivals.count = 10", "workers.slots = 1", "policies.p.max_age = 2.5")
    assert (result.attempts, result.dead_letters_by_cause) == (3, {"age_exhausted": 7})


def test_simulated_429_suspends_the_destination_without_counting_against_max_attempts() -> None:
    result = run(
        "arrivals = [{ count = 1 }, { count = 9, at = 2 }]",
        'outages = { duration = 30, response = "throttled" }',
        "destination.retry_after = 60",
        "policies.p.max_attempts = 1",
    )
    assert (result.delivered, result.attempts, result.throttled) == (10, 11, 1)


@pytest.mark.parametrize("fault", ["failures.lost_ack = 1", "failures.slow_ack = 1\ndestination.timeout = 5"])
@pytest.mark.parametrize(
    ("rule", "expected"), [("retry", (0, 3, 2, 2)), ("hold", (0, 1, 0, 2)), ("confirm", (1, 1, 0, 0))]
)
def test_simulated_attempts_with_an_unknown_outcome_follow_the_on_unknown_retry_setting(
    fault: str, rule: str, expected: tuple[int, ...]
) -> None:
    result = run("arrivals.count = 1", fault, "policies.p.max_attempts = 3", f'policies.p.on_unknown = "{rule}"')
    assert (result.delivered, result.unknown_outcomes, result.duplicates, result.operator_touches) == expected


def test_side_effect_checks_during_an_outage_prevent_duplicate_sends() -> None:
    outage = 'outages = { duration = 32, response = "timeout" }'
    result = run("arrivals.count = 1", outage, 'policies.p.on_unknown = "confirm"')
    assert (result.attempts, result.duplicates, result.p50_us) == (3, 0, (30 + 1 + 1 + 2 + 2) * SECOND)


def test_a_killed_workers_attempts_are_retried_after_the_lease() -> None:
    result = run("arrivals.count = 4", "workers.count = 2", "terminations.at = 0.5")
    assert (result.unknown_outcomes, result.duplicates, result.cold_starts) == (2, 2, 1)
    assert (result.p50_us, result.p99_us) == (SECOND, 32 * SECOND)


def test_the_circuit_breaker_preserves_retry_budgets_during_an_outage() -> None:
    outage = ("arrivals.count = 100", 'outages.duration = "5m"', "policies.p.max_attempts = 6")
    protected, exposed = run(*outage), run(*outage, "breaker.enabled = false")
    assert (protected.breaker_openings, protected.dead_letters) == (1, 0)
    assert (exposed.breaker_openings, exposed.dead_letters) == (0, 100)
    assert protected.drain_us / SECOND == pytest.approx(30 + 60 + 120 + 240, abs=10)


@pytest.mark.slow
def test_429_without_retry_after_slows_the_workers_down() -> None:
    burst = ("arrivals.count = 1000", 'destination.quota = "10/s"')
    adaptive, fixed = run(*burst), run(*burst, 'limits.rate = "1000/s"')
    assert adaptive.throttled < fixed.throttled / 5


def test_simulated_scale_to_zero_workers_have_higher_latency_but_less_total_running_time() -> None:
    bursts = ("arrivals = [{ count = 3 }, { count = 3, at = 1000 }]", "workers = { count = 4, slots = 2 }")
    warm, cold = run(*bursts), run(*bursts, fleet=Scaling.FROM_ZERO)
    assert (warm.p50_us, warm.cold_starts, warm.worker_time_us) == (SECOND, 0, 4 * 1001 * SECOND)
    assert (cold.p50_us, cold.cold_starts, cold.worker_time_us) == (11 * SECOND, 4, 2 * (41 + 11) * SECOND)


def test_workers_that_exit_as_soon_as_idle_still_process_every_job() -> None:
    fleet = "workers = { linger = 0, startup = 0 }"
    assert run("arrivals.count = 5", 'limits.rate = "1/min"', fleet, fleet=Scaling.FROM_ZERO).cold_starts == 5


def test_random_failures_and_latency_have_the_requested_distribution() -> None:
    result = run(
        'arrivals = { count = 5000, over = "1h" }',
        "destination.latency_p99 = 5",
        "failures = { transient = 0.2, lost_ack = 0.1 }",
        "policies.p.max_attempts = 1",
    )
    measured = (result.dead_letters, result.unknown_outcomes, result.p50_us, result.p99_us)
    assert measured == pytest.approx((1500, 500, SECOND, 5 * SECOND), rel=0.1)


@pytest.mark.promise("simulation-is-reproducible")
def test_results_depend_only_on_the_scenario_and_its_seed() -> None:
    scenario = load("sweep")
    assert simulate(scenario) == simulate(scenario) != simulate(replace(scenario, seed=2))


@pytest.mark.slow
@pytest.mark.parametrize("name", built_in())
def test_built_in_scenarios_account_for_every_delivery(name: str) -> None:
    scenario, updates = load(name), []
    results = simulate(scenario, progress=lambda *update: updates.append(update))
    for result in results:
        assert result.delivered + result.dead_letters == scenario.deliveries
        assert result.minimum_drain_us <= result.drain_us
        assert result.timeline[-1][1:] == (0, result.attempts)
    assert updates == sorted(updates)
    assert updates[-1] == (scenario.deliveries * len(results),) * 2


@pytest.mark.slow
def test_endless_throttling_stops_at_the_attempt_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(engine, "MAX_RUN_ATTEMPTS", 100)
    with pytest.raises(InvalidInput) as raised:
        run("arrivals.count = 100", "failures.throttled = 1", "destination.retry_after = 1")
    assert raised.value.param == "policies.p"


def test_simulated_rate_limit_does_not_raise_the_minimum_completion_time_if_every_request_times_out() -> None:
    slow = ('destination.quota = "1/min"', "destination.timeout = 0.5")
    result = run("arrivals.count = 100", "policies.p.max_attempts = 1", *slow)
    assert result.minimum_drain_us == result.drain_us == SECOND // 2
