"""What attempts say of a destination, and when its breaker opens and closes."""

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support.wording import mentions

from redrive.domain.breaker import (
    HEARD_US,
    BreakerRules,
    BreakerState,
    BreakerTransition,
    BreakerWindow,
    LatestAttempts,
    evaluate_breaker,
    health_signal,
)
from redrive.domain.limits import Breaker
from redrive.domain.outcome import (
    CONFIRM_FAILED,
    CONFIRMED,
    DELIVERED,
    INTERRUPTED,
    NO_OP,
    OWN_FAULT,
    THROTTLED,
    WORKER_LOST,
    Category,
    Outcome,
    OutcomeKind,
)
from redrive.errors import InvalidInput
from redrive.worker.tally import INTERVAL_S

SECOND = 1_000_000
NOW = 1_800_000_000 * SECOND
RULES = BreakerRules()
HALF_OPEN = BreakerState(Breaker.HALF_OPEN, NOW - SECOND, 1)


def outcomes_of(kind: OutcomeKind, *categories: Category) -> list[Outcome]:
    return [Outcome(kind, category) for category in categories]


HEALTHY = [
    DELIVERED,
    NO_OP,
    CONFIRMED,
    *outcomes_of(OutcomeKind.DELIVERED, Category.RECEIVER_DUPLICATE),
    *outcomes_of(
        OutcomeKind.PERMANENT,
        Category.HTTP_4XX,
        Category.HTTP_3XX,
        Category.HTTP_5XX,
        Category.GONE,
        Category.REJECTED,
        Category.HANDLER_ERROR,
    ),
]
UNHEALTHY = [
    *outcomes_of(
        OutcomeKind.RETRYABLE,
        Category.DNS,
        Category.CONNECT,
        Category.TLS,
        Category.PROXY,
        Category.TIMEOUT_UNSENT,
        Category.HTTP_4XX,
        Category.HTTP_5XX,
        Category.CREDENTIAL_REFUSED,
        Category.HANDLER_ERROR,
        Category.HANDLER_TIMEOUT,
    ),
    *outcomes_of(
        OutcomeKind.UNKNOWN,
        Category.TIMEOUT_SENT,
        Category.CONNECTION_LOST,
        Category.BAD_RESPONSE,
        Category.HTTP_GATEWAY,
    ),
    # An unacceptable certificate ends its delivery, and is no answer.
    *outcomes_of(OutcomeKind.PERMANENT, Category.TLS, Category.CREDENTIAL_REFUSED),
]
NEUTRAL = [
    INTERRUPTED,
    OWN_FAULT,
    THROTTLED,
    WORKER_LOST,
    CONFIRM_FAILED,
    *outcomes_of(OutcomeKind.DEFERRED, Category.DESTINATION_DISABLED, Category.UNDECODABLE),
    *outcomes_of(
        OutcomeKind.RETRYABLE, Category.HTTP_429, Category.RETRY_REQUESTED, Category.OWN_FAULT, Category.THROTTLED
    ),
    *outcomes_of(
        OutcomeKind.PERMANENT,
        Category.FORBIDDEN_ADDRESS,
        Category.PAYLOAD_INVALID,
        Category.POLICY,
        Category.UNDECODABLE,
        Category.HTTP_429,
    ),
]


@pytest.mark.promise("breaker-counts-answers")
@pytest.mark.parametrize(
    ("outcome", "is_healthy"),
    [
        (case, is_healthy)
        for is_healthy, cases in ((True, HEALTHY), (False, UNHEALTHY), (None, NEUTRAL))
        for case in cases
    ],
)
def test_outcome_is_classified_as_healthy_unhealthy_or_neutral(outcome: Outcome, is_healthy: bool | None) -> None:
    assert health_signal(outcome) is is_healthy


def judge_closed_breaker(window: BreakerWindow, rules: BreakerRules = RULES) -> BreakerTransition | None:
    return evaluate_breaker(rules, NOW, BreakerState(), window, LatestAttempts())


@pytest.mark.promise("breaker-opens-at-its-share")
@pytest.mark.parametrize(
    ("succeeded", "failed", "opens"),
    [
        (0, 49, False),
        (0, 50, True),
        (10, 40, True),
        (11, 40, False),
        (10, 39, False),
        (12, 48, True),
        (1000, 60, False),
    ],
)
def test_breaker_opens_at_the_failure_ratio_and_minimum_volume(succeeded: int, failed: int, opens: bool) -> None:
    move = judge_closed_breaker(BreakerWindow(succeeded, failed))
    assert (move is not None) is opens
    if move is not None:
        assert move[:4] == (Breaker.OPEN, NOW + 30 * SECOND, 1, "opened")
        assert move.why == f"{failed} of {succeeded + failed} attempts failed within 30 s"


@pytest.mark.promise("breaker-opens-at-its-share")
def test_closed_breaker_does_not_open_until_every_worker_has_had_time_to_send_its_failure_counts() -> None:
    assert judge_closed_breaker(BreakerWindow(0, 500, NOW - HEARD_US + 1)) is None
    assert judge_closed_breaker(BreakerWindow(0, 500, NOW - HEARD_US)) is not None
    assert HEARD_US >= 1.5 * INTERVAL_S * SECOND, "the longest time between two reports"


@pytest.mark.promise("breaker-opens-at-its-share")
@given(st.integers(0, 2000), st.integers(0, 2000), st.sampled_from((0.1, 0.5, 0.8, 1.0)), st.integers(1, 500))
@pytest.mark.full
def test_one_more_failure_never_reverses_a_decision_to_open_the_breaker(
    succeeded: int, failed: int, share: float, volume: int
) -> None:
    rules = BreakerRules(share=share, volume=volume)
    if judge_closed_breaker(BreakerWindow(succeeded, failed), rules) is not None:
        assert judge_closed_breaker(BreakerWindow(succeeded, failed + 1), rules) is not None
        assert failed >= share * (succeeded + failed)
        assert succeeded + failed >= volume


@pytest.mark.promise("breaker-opens-at-its-share")
def test_open_duration_doubles_up_to_a_maximum() -> None:
    assert [RULES._open_for(n) // SECOND for n in range(1, 8)] == [30, 60, 120, 240, 480, 600, 600]
    assert RULES._open_for(10**9) == 600 * SECOND
    assert BreakerRules(open_us=SECOND, open_most_us=SECOND)._open_for(7) == SECOND


@pytest.mark.promise("breaker-old-news")
@pytest.mark.parametrize(
    "observed", [LatestAttempts(), LatestAttempts(NOW, None), LatestAttempts(None, NOW), LatestAttempts(NOW, NOW)]
)
def test_open_breaker_ignores_outcomes(observed: LatestAttempts) -> None:
    assert (
        evaluate_breaker(RULES, NOW, BreakerState(Breaker.OPEN, NOW - SECOND, 1), BreakerWindow(500, 500), observed)
        is None
    )


@pytest.mark.promise("breaker-old-news")
@pytest.mark.parametrize(
    ("observed", "breaker", "transition"),
    [
        (LatestAttempts(), None, ""),
        # It had started before the destination was tried: that is old news.
        (LatestAttempts(HALF_OPEN.since - 1, None), None, ""),
        (LatestAttempts(None, HALF_OPEN.since - 1), None, ""),
        (LatestAttempts(HALF_OPEN.since, None), Breaker.CLOSED, "closed"),
        (LatestAttempts(None, HALF_OPEN.since), Breaker.OPEN, "reopened"),
        (LatestAttempts(HALF_OPEN.since, HALF_OPEN.since - 1), Breaker.CLOSED, "closed"),
        (LatestAttempts(HALF_OPEN.since - 1, HALF_OPEN.since + 1), Breaker.OPEN, "reopened"),
    ],
)
def test_half_open_breaker_counts_only_attempts_started_after_it_half_opened(
    observed: LatestAttempts, breaker: Breaker | None, transition: str
) -> None:
    move = evaluate_breaker(RULES, NOW, HALF_OPEN, BreakerWindow(0, 10_000), observed)
    if breaker is None:
        assert move is None
        return
    assert move is not None
    assert (move.breaker, move.what) == (breaker, transition)


def test_failed_probes_lengthen_the_open_period_and_a_success_resets_it() -> None:
    state, waits = BreakerState(), []
    move = evaluate_breaker(RULES, NOW, state, BreakerWindow(0, 50), LatestAttempts())
    for _ in range(7):
        assert move is not None
        waits.append((move.until - NOW) // SECOND)
        state = BreakerState(Breaker.HALF_OPEN, NOW, move.opens)
        move = evaluate_breaker(RULES, NOW, state, BreakerWindow(0, 1), LatestAttempts(None, NOW))
    assert waits == [30, 60, 120, 240, 480, 600, 600]
    assert move is not None
    assert mentions(move.why, "trial", "failed", "7")
    move = evaluate_breaker(RULES, NOW, state, BreakerWindow(1, 0), LatestAttempts(NOW, None))
    assert move is not None
    assert move == BreakerTransition(Breaker.CLOSED, 0, 0, "closed", move.why)
    assert mentions(move.why, "trial", "succeeded")


@pytest.mark.promise("breakers-switched-off")
@pytest.mark.parametrize("state", [BreakerState(Breaker.OPEN, NOW, 3), HALF_OPEN])
def test_disabled_breaker_closes_and_never_opens(state: BreakerState) -> None:
    disabled_rules = replace(RULES, enabled=False)
    assert (
        evaluate_breaker(disabled_rules, NOW, BreakerState(), BreakerWindow(0, 10_000), LatestAttempts(None, NOW))
        is None
    )
    move = evaluate_breaker(disabled_rules, NOW, state, BreakerWindow(0, 10_000), LatestAttempts(None, NOW))
    assert move is not None
    assert (move.breaker, move.opens, move.why) == (Breaker.CLOSED, 0, "circuit breakers are disabled")


@pytest.mark.parametrize(
    ("values", "param"),
    [
        ({"share": 0.0}, "share"),
        ({"share": 1.01}, "share"),
        ({"volume": 0}, "volume"),
        ({"volume": 1_000_001}, "volume"),
        ({"window_us": 5 * SECOND - 1}, "window"),
        ({"window_us": 3600 * SECOND + 1}, "window"),
        ({"open_us": 0}, "open_for"),
        ({"open_us": 61 * SECOND, "open_most_us": 60 * SECOND}, "open_for"),
        ({"open_most_us": 86_401 * SECOND}, "open_for"),
        ({"disable_us": 0}, "disable_after"),
        ({"probe_us": SECOND - 1}, "probe_every"),
        ({"probe_us": 86_401 * SECOND}, "probe_every"),
    ],
)
def test_out_of_range_breaker_settings_are_rejected(values: dict[str, Any], param: str) -> None:
    with pytest.raises(InvalidInput) as caught:
        BreakerRules(**values)
    assert caught.value.param == param


def test_automatic_disabling_can_be_turned_off() -> None:
    assert BreakerRules(disable_us=None).disable_us is None
