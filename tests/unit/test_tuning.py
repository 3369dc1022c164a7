"""The tuning statistics, on histories whose answers can be calculated by hand."""

from __future__ import annotations

import random
import tomllib
from dataclasses import replace

import pytest

from redrive import Policy, Redrive
from redrive.domain.breaker import BreakerRules
from redrive.domain.delivery import Disposition
from redrive.domain.units import DAY, HOUR, SECOND
from redrive.insight.tuning.advice import advise
from redrive.insight.tuning.history import RetryHistory
from redrive.insight.tuning.recovery import RecoveryEstimate
from redrive.insight.tuning.tradeoff import tradeoffs
from redrive.ledger.stats.attempt_history import HistoryAttempt, HistoryDelivery
from redrive.simulation.scenario import parse
from redrive.simulation.tuning import change
from redrive.simulation.tuning.export import scenario_text
from redrive.simulation.tuning.finding import TuningFinding

POLICY = Policy(max_attempts=10, jitter="none")
OUTCOMES = {"+": "delivered", "-": "retryable", "x": "permanent"}


class HistoryBuilder:
    """Builds a history. In a script, ``-`` is a failure, ``+`` a success and ``x`` a permanent failure."""

    def __init__(self, incidents=()):
        self.history, self.now = RetryHistory("job", None), 0
        for script in incidents:
            self.incident(script)

    def add(self, script, policy=POLICY, wait=0, cause=None, destination="crm"):
        at, attempts, version = self.now + wait, [], policy.version
        for number, sign in enumerate(script, 1):
            following = at + policy.delay(number, 0.5)
            attempts.append(HistoryAttempt(0, number, at, 1000, OUTCOMES[sign], "http_5xx", 0, following))
            at = following
        state = Disposition.DEAD if cause else Disposition.DELIVERED if "+" in script else Disposition.WAITING
        self.history.policies[version] = policy
        self.history.add(
            HistoryDelivery(0, "job", destination, version, self.now, len(script), state, 0, cause), attempts
        )

    def incident(self, script, size=1, **options):
        self.now += HOUR
        for _ in range(size):
            self.add(script, **options)
        self.now += HOUR
        self.add("+")

    @property
    def recovery(self):
        return RecoveryEstimate(self.history, POLICY)


def codes(advice):
    return {caveat.code for caveat in advice.caveats}


def test_retry_success_rate_excludes_pending_deliveries_but_counts_permanent_failures():
    recovery = HistoryBuilder(["-", "-+", "-x", "--", "--+"]).recovery
    # Of the four that reach attempt 2, one recovers and one is rejected. The other half recovers at attempt 3.
    assert [(row.rate, row.cumulative) for row in recovery.by_attempt()] == [(0.25, 0.25), (1, 0.75)]


def test_confidence_interval_of_the_retry_success_rate_covers_the_true_rate_despite_unfinished_jobs():
    rng, builder = random.Random(1), HistoryBuilder()
    for _ in range(2000):
        failures = next(n for n in range(1, 99) if rng.random() < 0.5)
        builder.incident(("-" * failures + "+")[: rng.randint(1, 10)])
    for row in builder.recovery.by_attempt()[:4]:
        low, high = row.interval
        assert low < 1 - 0.5 ** (row.attempt - 1) < high < low + 0.06
    assert advise(builder.recovery, 0.9).recommendation.max_attempts == 5


def test_retry_advice_counts_a_large_outage_once_and_reports_the_deliveries_it_would_give_up_on():
    builder = HistoryBuilder(["-+"] * 199)
    builder.incident("-------+", size=1000)
    advice = advise(builder.recovery)
    assert (advice.recommendation.max_attempts, advice.recommendation.recoveries_lost) == (2, 1000)
    assert advice.recommendation.attempts_interval == (2, 8)
    assert "large_incident" in codes(advice)
    assert advise(builder.recovery, 1).recommendation.max_attempts == 8
    # Each further recovery costs six attempts.
    assert [advise(builder.recovery, touch_cost=cost).recommendation.max_attempts for cost in (5, 7)] == [2, 8]


def test_a_partial_outage_is_one_incident_but_background_failures_are_many():
    builder = HistoryBuilder()
    for window in range(30):
        for number in range(20):
            builder.add("-+" if number < (12 if 10 <= window < 20 else 1) else "+")
            builder.now += 15 * SECOND
    assert builder.recovery.incidents == 21


def test_failures_at_one_destination_count_as_one_outage_despite_successes_at_another():
    builder = HistoryBuilder()
    for _ in range(40):
        builder.incident("--", destination="down")
    assert builder.recovery.incidents == 1


@pytest.mark.parametrize(
    ("unrecovered_script", "cause", "verdict"),
    [("---", None, "unfinished"), ("-", "age_exhausted", "cut_off"), ("-" * 10, "attempts_exhausted", "recommended")],
)
def test_no_retry_policy_is_recommended_while_additional_attempts_might_still_succeed(
    unrecovered_script, cause, verdict
):
    builder = HistoryBuilder(["-+"] * 40)
    for _ in range(5):
        builder.incident(unrecovered_script, cause=cause)
    assert advise(builder.recovery).verdict == verdict


def test_failures_that_never_recover_give_no_retry_recommendation():
    assert advise(HistoryBuilder(["-" * 10] * 40).recovery).verdict == "no_recoveries"


def test_recommended_max_age_is_longer_than_the_queue_wait_of_deliveries_that_never_failed():
    builder = HistoryBuilder(["-+"] * 40)
    assert advise(builder.recovery).recommendation.max_age_us == HOUR
    builder.add("+", wait=5 * HOUR)
    assert advise(builder.recovery).recommendation.max_age_us == 6 * HOUR
    builder.add("", cause="age_exhausted")
    assert advise(builder.recovery).recommendation.max_age_us == 2 * DAY


@pytest.mark.promise("tune-age-floor")
@pytest.mark.parametrize(("current", "recommended"), [("2d", HOUR), ("90s", 90 * SECOND)])
def test_recommended_max_age_is_long_enough_to_survive_a_restart(current, recommended):
    recovery = RecoveryEstimate(HistoryBuilder(["-+"] * 40).history, replace(POLICY, max_age=current))
    assert advise(recovery).recommendation.max_age_us == recommended


def test_retry_tuning_ignores_failures_under_a_different_backoff_policy():
    builder = HistoryBuilder(["-+"] * 40)
    builder.incident("------+", policy=replace(POLICY, base="1ms"))
    builder.incident("--+", policy=replace(POLICY, max_attempts=3, cap="2s"))
    advice = advise(builder.recovery)
    assert advice.recommendation.max_attempts == 3
    assert "other_backoff" in codes(advice)


def test_estimated_attempts_per_delivery_for_each_max_attempts_value_include_finished_deliveries():
    points = tradeoffs(HistoryBuilder(["-+", "--+", "-"]).recovery)
    assert points == [pytest.approx((2, 7 / 5, 1 / 5, SECOND)), pytest.approx((3, 8 / 5, 0, 3 * SECOND))]


def test_simulation_scenario_built_from_history_models_outages_separately_from_sporadic_failures():
    builder = HistoryBuilder(["--+"] * 10 + ["x"] * 5)
    builder.incident("-------+", size=19)
    finding = TuningFinding(None, builder.recovery, advise(builder.recovery), None)
    scenario = parse(scenario_text(finding, BreakerRules(), None))
    assert (scenario.deliveries, scenario.failures.invalid, scenario.policies) == (50, 0.1, {"current": POLICY})
    assert [(outage.at, outage.duration) for outage in scenario.outages] == [(30 * HOUR, 64 * SECOND)]
    assert [(recovery.share, recovery.attempts) for recovery in scenario.failures.recovery] == [(0.2, 2)]


def test_suggested_code_and_config_preserve_the_other_retry_policy_fields():
    policy = Policy(5, "90m", base="1500ms", factor=3, cap="41s", floor="1s", jitter="full", on_unknown="hold")
    names = {"Policy": Policy}
    exec(change.for_handler("export", [""], policy).text, names)
    assert names["policy"] == policy
    setting = tomllib.loads(change.for_handler("queue.orders", ["orders"], policy).text)
    queue = {"kind": "rabbitmq", "url": "env:ORDERS_URL", **setting}
    assert Redrive(queues={"orders": queue}).job_handlers["queue.orders"].policy == policy
    assert change.for_handler("cleanup", ["notes"], policy).kind == "none"
