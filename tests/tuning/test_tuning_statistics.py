"""The tuning statistics, on histories whose answers can be calculated by hand."""

import random
import re
import tomllib
from dataclasses import replace

import pytest
from tests.support.policies import full_policy

from redrive import DestinationSettings, Policy, Redrive
from redrive.domain.breaker import BreakerRules
from redrive.domain.delivery import Disposition
from redrive.domain.policy import JOBS
from redrive.domain.units import HOUR, SECOND
from redrive.ledger.stats.attempt_history import HistoryAttempt, HistoryDelivery
from redrive.tuning.estimates.advice import advise
from redrive.tuning.estimates.history import RetryHistory
from redrive.tuning.estimates.recovery import RecoveryEstimate
from redrive.tuning.estimates.tradeoff import tradeoffs
from redrive.tuning.output import change, page
from redrive.tuning.output.export import scenario_text
from redrive.tuning.output.finding import TuningFinding
from redrive.tuning.simulation.scenario import parse
from redrive.webhooks.model import Destination

POLICY = full_policy(max_attempts=10, jitter="none")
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


@pytest.mark.slow
def test_confidence_interval_of_the_retry_success_rate_covers_the_true_rate_despite_unfinished_jobs():
    rng, builder = random.Random(1), HistoryBuilder()
    for _ in range(2000):
        failures = next(n for n in range(1, 99) if rng.random() < 0.5)
        builder.incident(("-" * failures + "+")[: rng.randint(1, 10)])
    for row in builder.recovery.by_attempt()[:4]:
        low, high = row.interval
        assert low < 1 - 0.5 ** (row.attempt - 1) < high < low + 0.06
    assert advise(builder.recovery, 0.9, survive_us=0).recommendation.attempts_interval == (5, 5)


@pytest.mark.slow
def test_a_large_outage_counts_in_full_for_the_cost_and_once_for_the_confidence():
    builder = HistoryBuilder(["-+"] * 199 + ["-" * 10] * 100)
    builder.incident("------+", size=1000)
    budget = advise(builder.recovery, 0.99, survive_us=0).recommendation
    assert (budget.recoveries_lost, budget.attempts_interval) == (0, (2, 7))
    assert builder.recovery.by_attempt()[0].cumulative == pytest.approx(199 / 1299, abs=1e-6)


def test_explicit_target_gives_up_recoveries_unless_the_touch_cost_or_the_outage_needs_the_attempts():
    builder = HistoryBuilder(["-+"] * 90 + ["-" * 10] * 10)
    builder.incident("---+", size=10)
    budget = advise(builder.recovery, 0.9, survive_us=0).recommendation
    assert (budget.max_attempts, budget.recoveries_lost, budget.attempts_saved, budget.captured) == (2, 10, 100, 0.9)
    # Each further recovery costs four attempts.
    assert [advise(builder.recovery, 0.9, cost, 0).recommendation.max_attempts for cost in (3, 5)] == [2, 4]
    assert advise(builder.recovery, 0.9, survive_us=30 * SECOND).recommendation.max_attempts == 6


def test_lower_cap_warns_of_pending_deliveries_that_have_passed_it():
    advice = advise(HistoryBuilder(["-+"] * 40 + ["-" * 10] * 5 + ["-----"]).recovery, survive_us=0)
    assert (advice.recommendation.max_attempts, "pending_beyond_cap" in codes(advice)) == (2, True)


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
    assert advise(builder.recovery, survive_us=0).verdict == verdict


def test_failures_that_never_recover_give_no_retry_recommendation():
    assert advise(HistoryBuilder(["-" * 10] * 40).recovery).verdict == "no_recoveries"


@pytest.mark.promise("tune-age-floor")
@pytest.mark.parametrize("max_age", ["2d", "90s"])
def test_recommendation_leaves_max_age_and_the_backoff_ceiling_alone(max_age):
    policy = full_policy(POLICY, max_age=max_age)
    recovery = RecoveryEstimate(HistoryBuilder(["-+"] * 40 + ["-" * 10] * 5).history, policy)
    assert advise(recovery, survive_us=0).recommendation.applied_to(policy) == replace(policy, max_attempts=2)


def test_failures_under_another_backoff_are_left_out_of_the_curves_but_their_recoveries_are_kept():
    builder = HistoryBuilder(["-+"] * 40 + ["-" * 10] * 10)
    builder.incident("-+", policy=replace(POLICY, base="30s"))
    builder.incident("--+", policy=replace(POLICY, max_attempts=3, cap="2s"))
    advice = advise(builder.recovery, survive_us=0)
    assert (builder.recovery.failed, advice.recommendation.max_attempts) == (51, 6)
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


def test_report_of_many_policies_collapses_the_details_and_most_rows():
    recovery = HistoryBuilder(["-"]).recovery
    document = page.render([TuningFinding(None, recovery, advise(recovery), None)] * 300)
    visible = re.sub("<details>.*?</details>", "", document, flags=re.DOTALL)
    assert (visible.count("<tr>"), document.count("handler job</th>")) == (26, 300)


def test_suggested_command_sets_only_the_attempt_cap_and_is_not_offered_for_an_endpoint():
    settings = DestinationSettings("https://example.com/", policy=POLICY)
    destination, policy = (
        Destination("dst_1", "acme", "crm", True, settings, None, None, 0),
        replace(POLICY, max_attempts=5),
    )
    assert change.for_destination(destination, policy, []).text.endswith("--tenant acme --max-attempts 5")
    assert change.for_destination(replace(destination, is_endpoint=True), policy, []).kind == "none"


def test_suggested_code_and_config_preserve_the_other_retry_policy_fields():
    policy = full_policy(
        max_attempts=5, max_age="90m", base="1500ms", factor=3, cap="41s", floor="1s", jitter="full", on_unknown="hold"
    )
    names = {"Policy": Policy}
    exec(change.for_handler("export", [""], policy).text, names)
    assert JOBS.overlay(names["policy"]) == policy
    setting = tomllib.loads(change.for_handler("queue.orders", ["orders"], policy).text)
    queue = {"kind": "rabbitmq", "url": "env:ORDERS_URL", **setting}
    assert Redrive(queues={"orders": queue})._handlers["queue.orders"].policy == policy
    assert change.for_handler("cleanup", ["notes"], policy).kind == "none"
