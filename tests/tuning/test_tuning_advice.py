"""Follows the advice of ``redrive policy tune``, and checks that it loses nothing."""

import random
from dataclasses import replace
from functools import cache

import pytest
from tests.support.policies import full_policy
from tests.tuning.tuning_traffic import Fault, play, succeeds, traffic

from redrive.domain.policy import JOBS, WEBHOOKS
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.tuning.estimates.advice import advise
from redrive.tuning.estimates.recovery import RecoveryEstimate

BRIEF = [Fault(hour * HOUR, hour % 2 * SECOND // 10) for hour in range(200)]
"""Every other delivery fails once."""


@cache
def fortnight(hopeless):
    """Play 14 days with brief faults, and outages of 20 minutes and 4 hours."""
    rng, outages = random.Random(1), [(3 * DAY, 20 * MINUTE), (9 * DAY, 4 * HOUR)]
    history, recovered = play(traffic(rng, range(0, 14 * DAY, 4 * MINUTE), outages, 0.055, hopeless), WEBHOOKS, rng)
    return RecoveryEstimate(history), recovered


def brief_faults(policy):
    return RecoveryEstimate(play(BRIEF, policy, random.Random(1))[0])


def lost(faults, policy):
    """Return the faults that the policy does not outlast with its shortest or its longest delays."""
    return [fault for fault in faults if not all(succeeds(fault, policy, jitter) for jitter in (float, lambda: 1.0))]


@pytest.mark.slow
@pytest.mark.promise("tune-keeps-recoveries")
def test_advice_does_not_trade_the_recoveries_of_two_outages_for_a_small_saving():
    recovery, recovered = fortnight(hopeless=0.001)
    advice = advise(recovery)
    assert (advice.recommendation.recoveries_lost, len(recovered) > 300) == (0, True)
    assert (advice.verdict, advice.recommendation.applied_to(WEBHOOKS)) == ("keep_current", WEBHOOKS)


@pytest.mark.promise("tune-survives-outage")
def test_advice_does_not_cut_a_day_of_retries_when_every_failure_recovered_at_once():
    recovery = brief_faults(JOBS)
    advice = advise(recovery)
    assert advice.recommendation.applied_to(JOBS) == replace(JOBS, max_attempts=30)
    assert (advice.outage.survives, advice.outage.survives_us // HOUR) == (False, 15)
    assert lost([Fault(0, DAY)], replace(JOBS, max_attempts=29))
    for outage_us in (0, 12 * HOUR):
        advice = advise(recovery, survive_us=outage_us)
        assert (advice.verdict, advice.recommendation.applied_to(JOBS)) == ("keep_current", JOBS)


@pytest.mark.slow
@pytest.mark.parametrize(("outage_us", "attempts"), [(0, 9), (DAY, 14), (2 * DAY, 20)])
def test_attempt_cap_is_lowered_if_that_saves_many_attempts(outage_us, attempts):
    recovery, recovered = fortnight(hopeless=0.03)
    advice = advise(recovery, survive_us=outage_us)
    policy = advice.recommendation.applied_to(WEBHOOKS)
    assert (advice.verdict, policy) == ("recommended", replace(WEBHOOKS, max_attempts=attempts))
    assert not lost([*recovered, Fault(0, outage_us)], policy)


@pytest.mark.parametrize(
    ("policy", "attempts", "max_age_us"),
    [
        (full_policy(max_attempts=40, max_age="6h"), 30, 27 * HOUR),
        (full_policy(max_attempts=2, cap="1s"), None, None),
        (full_policy(jitter="full"), None, None),
    ],
)
def test_no_budget_is_recommended_if_more_attempts_cannot_survive_the_outage(policy, attempts, max_age_us):
    advice = advise(brief_faults(policy))
    assert (advice.verdict, advice.recommendation, advice.outage.survives) == ("too_short", None, False)
    assert (advice.outage.attempts_needed, advice.outage.max_age_needed_us) == (attempts, max_age_us)


def test_thin_history_still_reports_a_policy_that_does_not_survive_the_outage():
    advice = advise(RecoveryEstimate(play(BRIEF[:4], JOBS, random.Random(1))[0]))
    assert (advice.verdict, advice.outage.survives, advice.outage.attempts_needed) == ("too_thin", False, 30)
    assert "Keep" not in advice.summary


@pytest.mark.slow
def test_advice_restores_a_budget_that_was_lowered_below_the_observed_recoveries():
    recovery, recovered = fortnight(hopeless=0.001)
    lowered = replace(WEBHOOKS, max_attempts=5, cap="320s")
    policy = advise(RecoveryEstimate(recovery.history, lowered), survive_us=0).recommendation.applied_to(lowered)
    assert not lost(recovered, policy)
    expiring = RecoveryEstimate(recovery.history, replace(lowered, max_age="1h"))
    assert advise(expiring, survive_us=0).verdict == "too_short"


def random_policy(rng):
    return full_policy(
        max_attempts=rng.randint(8, 40),
        max_age=rng.choice(["12h", "2d", "7d"]),
        base=rng.choice(["1s", "5s", "1m"]),
        factor=rng.choice([1.5, 2, 4]),
        cap=rng.choice(["30m", "3h", "8h"]),
        floor=rng.choice(["0s", "1s"]),
        jitter=rng.choice(["equal", "equal", "none", "full"]),
    )


@pytest.mark.slow
@pytest.mark.promise("tune-keeps-recoveries")
@pytest.mark.promise("tune-survives-outage")
@pytest.mark.promise("tune-age-floor")
@pytest.mark.parametrize("seeds", [40, pytest.param(1000, marks=pytest.mark.full)])
def test_following_the_advice_loses_no_recovery_and_survives_the_outage(seeds):
    lowered = raised = 0
    for seed in range(seeds):
        rng = random.Random(seed)
        policy, outage_us = random_policy(rng), rng.choice([0, HOUR, 6 * HOUR, DAY])
        outages = [(rng.randrange(3 * DAY), round(2 ** rng.uniform(0, 11) * MINUTE)) for _ in range(2)]
        faults = traffic(rng, range(0, 4 * DAY, HOUR), outages, 0.6, rng.choice([0, 0.08]))
        history, recovered = play(faults, policy, rng)
        budget = advise(RecoveryEstimate(history), survive_us=outage_us).recommendation
        if budget is None:
            continue
        advised = budget.applied_to(policy)
        assert (advised, budget.recoveries_lost) == (replace(policy, max_attempts=budget.max_attempts), 0), seed
        # With unlucky jitter, the current policy can also miss a recovery that it happened to make.
        assert set(lost(recovered, advised)) <= set(lost(recovered, policy)), seed
        assert not lost([Fault(0, outage_us)], advised), seed
        assert all(succeeds(Fault(0, outage_us), advised, rng.random) for _ in range(10)), seed
        lowered += advised.max_attempts < policy.max_attempts
        raised += advised.max_attempts > policy.max_attempts
    assert min(lowered, raised) >= seeds // 20


@pytest.mark.slow
def test_reported_outage_is_survived_with_any_jitter_and_the_named_settings_are_enough():
    history = play(BRIEF[:2], JOBS, random.Random(1))[0]
    for seed in range(60):
        rng = random.Random(seed)
        policy = random_policy(rng)
        check = advise(RecoveryEstimate(history, policy)).outage
        cases = [(policy, check.survives_us)]
        if check.attempts_needed:
            max_age = check.max_age_needed_us or policy.max_age
            cases.append((full_policy(policy, max_attempts=check.attempts_needed, max_age=max_age), DAY))
        for candidate, outage_us in cases:
            assert not lost([Fault(0, outage_us)], candidate), seed
            assert all(succeeds(Fault(0, outage_us), candidate, rng.random) for _ in range(3)), seed
        if policy.jitter == "none":
            assert lost([Fault(0, check.survives_us + 1)], policy), seed
