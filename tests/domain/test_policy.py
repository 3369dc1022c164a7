"""Retry policy: the named schedules, the bounds of every delay, Retry-After, and the stored form."""

import json
import random
from collections import Counter
from dataclasses import replace
from datetime import timedelta
from fractions import Fraction
from functools import partial
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from tests.support.policies import full_policy

from redrive.domain import policy as policies
from redrive.domain.policy import JOBS, Jitter, OnUnknown, Policy, ResolvedPolicy
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND, TEN_YEARS
from redrive.errors import ConfigError

ISSUE_FULL = full_policy(max_attempts=7, base=SECOND, cap=15 * MINUTE, jitter=Jitter.FULL)
ISSUE_EQUAL = full_policy(max_attempts=6, base=2 * SECOND, cap=15 * MINUTE, jitter=Jitter.EQUAL)
ISSUE_SIX_HOURS = full_policy(max_attempts=5, max_age=6 * HOUR, base=30 * SECOND, cap=30 * MINUTE)
MS = SECOND // 1000
TIMES = st.timedeltas(timedelta(0), timedelta(days=3650))
UNIT = st.floats(0, 1, exclude_max=True)
HUGE = st.integers(-(10**30), 10**30)


@st.composite
def any_policy(draw: st.DrawFn) -> Policy:
    floor, cap = sorted((draw(TIMES), draw(TIMES)))
    return full_policy(
        max_attempts=draw(st.integers(1, policies.MAX_ATTEMPTS)),
        max_age=draw(TIMES) or "1us",
        base=draw(TIMES),
        factor=draw(st.sampled_from([1, 1.001, 1.5, 2.0, 4.0, 1000.0]) | st.floats(1, 1000)),
        cap=cap,
        floor=floor,
        jitter=draw(st.sampled_from(Jitter)),
        retry_after_cap=draw(TIMES),
        on_unknown=draw(st.sampled_from(OnUnknown)),
    )


# ---- the schedules that the issue names -------------------------------------------------------


@pytest.mark.promise("policy-full-jitter")
def test_full_jitter_scales_the_exponential_delay_from_zero() -> None:
    assert [ISSUE_FULL.delay(n, 0.5) for n in (1, 2)] == [500 * MS, 1_000 * MS]
    assert [ISSUE_FULL.delay(n, 0.5) for n in range(1, 7)] == [500 * MS * 2**n for n in range(6)]
    assert [ISSUE_FULL.delay(n, 0.0) for n in range(1, 7)] == [0] * 6


@pytest.mark.promise("policy-equal-jitter")
def test_equal_jitter_keeps_at_least_half_of_the_exponential_delay() -> None:
    """``cap * (0.5 + 0.5 u)``, where ``cap`` is the capped exponential delay."""
    for u in (0.0, 0.25, 0.5, 0.75):
        expected = [int(2 * SECOND * 2**n * (0.5 + 0.5 * u)) for n in range(5)]
        assert [ISSUE_EQUAL.delay(n, u) for n in range(1, 6)] == expected
    assert ISSUE_EQUAL.delay(1, 0.5) == 1_500 * MS
    assert ISSUE_EQUAL.delay(30, 0.0) == 7 * MINUTE + 30 * SECOND


@pytest.mark.promise("policy-age-bound")
def test_backoff_doubles_from_30_seconds_to_a_30_minute_cap() -> None:
    ceilings = [30, 60, 120, 240, 480, 960, 1800, 1800]
    assert [ISSUE_SIX_HOURS.max_delay(n) for n in range(1, 9)] == [s * SECOND for s in ceilings]
    assert sum(ISSUE_SIX_HOURS.max_delay(n) for n in range(1, 5)) < ISSUE_SIX_HOURS.max_age


def test_webhook_delays_are_at_least_a_second() -> None:
    """See also test_defaults_page.py."""
    webhooks = policies.WEBHOOKS
    assert min(webhooks.delay(n, 0.0) for n in range(1, webhooks.max_attempts)) >= SECOND


# ---- the cap is applied last ------------------------------------------------------------------


@pytest.mark.promise("policy-bounds")
@pytest.mark.parametrize("jitter", Jitter)
@pytest.mark.parametrize("u", [0.0, 0.25, 0.5, 0.875, 1.0])
def test_jittered_delay_never_exceeds_the_cap(jitter: Jitter, u: float) -> None:
    policy = full_policy(base=SECOND, cap=60 * SECOND, floor=2 * SECOND, jitter=jitter)
    for attempt in range(1, 40):
        assert 2 * SECOND <= policy.delay(attempt, u) <= 60 * SECOND
    expected = {
        Jitter.FULL: max(int(60 * SECOND * u), 2 * SECOND),
        Jitter.EQUAL: int(60 * SECOND * (0.5 + 0.5 * u)),
        Jitter.NONE: 60 * SECOND,
    }
    assert policy.delay(20, u) == expected[jitter]


@pytest.mark.slow
@pytest.mark.promise("policy-bounds")
@settings(deadline=None)
@given(any_policy(), HUGE, st.floats(allow_nan=True, allow_infinity=True))
def test_every_delay_is_a_whole_number_between_floor_and_cap(policy: Policy, attempt: int, u: float) -> None:
    delay = policy.delay(attempt, u)
    assert type(delay) is int
    assert policy.floor <= delay <= policy.cap


@pytest.mark.slow
@pytest.mark.critical
@settings(deadline=None)
@given(any_policy(), st.integers(1, 1000), UNIT, UNIT)
def test_delay_grows_with_the_random_value_and_max_delay_with_the_attempt(
    policy: Policy, n: int, u: float, v: float
) -> None:
    assert policy.max_delay(n) <= policy.max_delay(n + 1) <= policy.cap
    assert policy.delay(n, min(u, v)) <= policy.delay(n, max(u, v))


@pytest.mark.slow
@pytest.mark.promise("policy-bounds")
@settings(deadline=None)
@given(
    st.integers(0, HOUR),
    st.sampled_from([1.0, 1.25, 1.5, 2.0, 3.0, 10.0]),
    st.integers(0, DAY),
    st.integers(1, 60),
)
def test_max_delay_follows_the_capped_exponential_formula(base: int, factor: float, cap: int, attempt: int) -> None:
    """Against exact fractions, rounded down to a microsecond once, at the end."""
    exact = min(Fraction(base) * Fraction(factor) ** (attempt - 1), Fraction(cap))
    assert full_policy(base=f"{base}us", factor=factor, cap=f"{cap}us").max_delay(attempt) == int(exact)


@pytest.mark.parametrize("jitter", Jitter)
def test_random_value_outside_the_unit_range_is_clamped(jitter: Jitter) -> None:
    policy = full_policy(base=8 * SECOND, jitter=jitter)
    for u, clamped in ((float("nan"), 0.0), (-1.0, 0.0), (float("-inf"), 0.0), (7.5, 1.0), (float("inf"), 1.0)):
        assert policy.delay(3, u) == policy.delay(3, clamped)
        assert policy.delay(3, u, MINUTE) == policy.delay(3, clamped, MINUTE)


def test_full_equal_and_no_jitter_give_their_expected_delay_ranges() -> None:
    full, equal, none = (full_policy(base=8 * SECOND, factor=1, jitter=j) for j in Jitter)
    assert [full.delay(1, u) // MS for u in (0.0, 0.25, 1.0)] == [0, 2000, 8000]
    assert [equal.delay(1, u) // MS for u in (0.0, 0.25, 1.0)] == [4000, 5000, 8000]
    assert [none.delay(1, u) // MS for u in (0.0, 0.25, 1.0)] == [8000, 8000, 8000]


# ---- the exponent is capped first -------------------------------------------------------------


@pytest.mark.promise("policy-bounds")
@pytest.mark.parametrize("attempt", [0, 1, 63, 64, 1017, 1024, 10**6, 10**18])
@pytest.mark.parametrize("factor", [1.0, 1.5, 2.0, 10.0, 1000.0])
def test_delay_is_computed_without_overflow_for_any_attempt_number(attempt: int, factor: float) -> None:
    policy = full_policy(max_attempts=1000, base=300 * SECOND, cap=HOUR, factor=factor, jitter=Jitter.NONE)
    expected = 300 * SECOND if attempt <= 1 or factor == 1.0 else HOUR
    assert policy.max_delay(attempt) == policy.delay(attempt, 0.5) == expected


def test_delay_respects_the_cap_with_tiny_growth_factors_and_base_delays() -> None:
    slow = full_policy(base="1us", factor=1.001, cap="500us", jitter=Jitter.NONE)
    assert [slow.max_delay(n) for n in (1, 2, 500, 1000, 10**6)] == [1, 1, 1, 2, 500]
    assert [full_policy(base=0).max_delay(n) for n in (1, 64, 10**6)] == [0, 0, 0]
    assert full_policy(base=HOUR, cap=MINUTE).max_delay(1) == MINUTE


# ---- a thousand deliveries that failed together -----------------------------------------------


def per_second(policy: Policy, attempt: int, retry_after: int | None = None) -> Counter[int]:
    rng = random.Random(480)
    return Counter(policy.delay(attempt, rng.random(), retry_after) // SECOND for _ in range(1000))


@pytest.mark.promise("policy-bounds")
@pytest.mark.parametrize(("jitter", "max_share"), [(Jitter.FULL, 0.10), (Jitter.EQUAL, 0.17)])
def test_jitter_spreads_retries_evenly_over_seconds(jitter: Jitter, max_share: float) -> None:
    policy = full_policy(base=SECOND, cap=15 * MINUTE, jitter=jitter)
    seconds = per_second(policy, attempt=5)
    assert policy.max_delay(5) == 16 * SECOND
    assert max(seconds.values()) <= max_share * 1000
    assert max(seconds) == 15
    assert len(seconds) == (16 if jitter is Jitter.FULL else 8)


def test_retries_with_the_same_retry_after_are_spread_out() -> None:
    for jitter in (Jitter.FULL, Jitter.EQUAL):
        seconds = per_second(full_policy(jitter=jitter), attempt=5, retry_after=30 * SECOND)
        assert min(seconds) == 30, "never before what was asked"
        assert max(seconds.values()) <= 100


# ---- Retry-After: a clamped floor, jitter on top ----------------------------------------------


@pytest.mark.promise("policy-retry-after-floor")
def test_retry_after_is_the_minimum_delay_and_jitter_is_added_to_it() -> None:
    policy = full_policy(base=4 * SECOND, jitter=Jitter.FULL)
    assert policy.delay(1, 0.0, 30 * SECOND) == 30 * SECOND
    assert policy.delay(1, 0.5, 30 * SECOND) == 32 * SECOND
    assert full_policy(base=4 * SECOND, jitter=Jitter.NONE).delay(1, 0.5, 30 * SECOND) == 30 * SECOND


@pytest.mark.promise("policy-retry-after-floor")
@pytest.mark.parametrize("jitter", Jitter)
@pytest.mark.parametrize("retry_after_us", [-5, 0, 1, SECOND])
def test_retry_after_never_brings_a_retry_forward(jitter: Jitter, retry_after_us: int) -> None:
    policy = full_policy(base=5 * MINUTE, jitter=jitter)
    for u in (0.0, 0.3, 0.99):
        assert policy.delay(1, u, retry_after_us) >= policy.delay(1, u)


@pytest.mark.promise("policy-retry-after-floor")
@pytest.mark.parametrize("retry_after_us", [9_999_999_999 * SECOND, 10**20 * SECOND, 10**400])
def test_huge_retry_after_is_clamped(retry_after_us: int) -> None:
    policy = full_policy(base=SECOND, cap=MINUTE, retry_after_cap=2 * HOUR, jitter=Jitter.FULL)
    assert policy.delay(1, 0.0, retry_after_us) == 2 * HOUR
    assert policy.delay(30, 0.5, retry_after_us) == 2 * HOUR + 30 * SECOND
    assert replace(policy, retry_after_cap=0).delay(1, 0.5, retry_after_us) == SECOND // 2


@pytest.mark.slow
@pytest.mark.promise("policy-retry-after-floor")
@settings(deadline=None)
@given(any_policy(), HUGE, st.floats(allow_nan=True, allow_infinity=True), HUGE)
def test_delay_with_retry_after_stays_within_its_bounds(policy: Policy, attempt: int, u: float, asked: int) -> None:
    delay = policy.delay(attempt, u, asked)
    clamped = min(max(asked, 0), policy.retry_after_cap)
    assert type(delay) is int
    assert max(policy.floor, clamped, policy.delay(attempt, u)) <= delay
    assert delay <= max(policy.floor, clamped + policy.max_delay(attempt))


# ---- what is refused --------------------------------------------------------------------------


@pytest.mark.promise("bad-times", "bad-policy")
@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("max_attempts", 0),
        ("max_attempts", -1),
        ("max_attempts", 1001),
        ("max_attempts", True),
        ("max_attempts", 3.0),
        ("max_attempts", "3"),
        ("max_age", 0),
        ("max_age", TEN_YEARS + 1),
        ("max_age", 10**30),
        ("base", -1),
        ("base", TEN_YEARS + 1),
        ("base", 0.5),
        ("cap", -1),
        ("cap", TEN_YEARS + 1),
        ("floor", -1),
        ("floor", JOBS.cap + 1),
        ("retry_after_cap", -1),
        ("retry_after_cap", TEN_YEARS + 1),
        ("factor", 0.99),
        ("factor", 0),
        ("factor", -2.0),
        ("factor", 1000.1),
        ("factor", 10**400),
        ("factor", float("nan")),
        ("factor", float("inf")),
        ("factor", True),
        ("factor", "2"),
        ("jitter", "sometimes"),
        ("jitter", []),
        ("on_unknown", "guess"),
        ("on_unknown", True),
    ],
)
def test_invalid_policy_values_are_refused(field: str, value: Any) -> None:
    with pytest.raises(ConfigError) as caught:
        full_policy(**{field: value})
    assert caught.value.param in (field, "cap" if field == "floor" else field)
    assert field in str(caught.value)


def test_minimum_and_maximum_policy_values_are_accepted() -> None:
    full_policy(max_attempts=1, max_age="1us", base=0, cap=0, floor=0, retry_after_cap=0, factor=1)
    full_policy(max_attempts=1000, max_age=TEN_YEARS, base=TEN_YEARS, cap=TEN_YEARS, factor=1000)
    assert full_policy(floor=15 * MINUTE).delay(1, 0.5) == 15 * MINUTE


# ---- times as people write them ----------------------------------------------------------------


@pytest.mark.promise("policy-times")
@pytest.mark.parametrize("field", ["max_age", "base", "cap", "floor", "retry_after_cap"])
@pytest.mark.parametrize("time", ["5m", "300s", "300", timedelta(minutes=5)], ids=repr)
def test_duration_fields_accept_text_and_timedeltas(field: str, time: Any) -> None:
    policy = full_policy(**{field: time})
    assert getattr(policy, field) == 5 * MINUTE
    plain = full_policy(**{field: 5 * MINUTE})
    assert (policy, policy.spec(), policy.version) == (plain, plain.spec(), plain.version)


@pytest.mark.promise("policy-times")
@pytest.mark.parametrize("field", ["max_age", "base", "cap", "floor", "retry_after_cap"])
def test_duration_without_a_unit_is_refused(field: str) -> None:
    for number in (1, 0.5, 3600, 3_600_000_000):
        for build in (Policy, partial(replace, JOBS)):
            with pytest.raises(ConfigError, match="needs a unit") as caught:
                build(**{field: number})
            assert caught.value.param == field


def test_durations_can_be_copied_from_another_policy() -> None:
    tiny = full_policy(max_age="90ms", base="5us", cap=timedelta(microseconds=1800))
    assert replace(tiny, max_attempts=tiny.max_attempts) == ResolvedPolicy.from_spec(tiny.spec()) == tiny
    assert full_policy(base=tiny.base, cap=tiny.cap, max_age=tiny.max_age) == tiny


# ---- the stored form --------------------------------------------------------------------------

GOLDEN = full_policy(
    max_attempts=6,
    max_age=6 * HOUR,
    base=2 * SECOND,
    factor=2,
    cap=15 * MINUTE,
    floor=SECOND,
    jitter=Jitter.EQUAL,
    retry_after_cap=HOUR,
    on_unknown=OnUnknown.HOLD,
)
GOLDEN_SPEC = (
    '{"base":2000000,"cap":900000000,"factor":2.0,"floor":1000000,"jitter":"equal","max_age":21600000000,'
    '"max_attempts":6,"on_unknown":"hold","retry_after_cap":3600000000}'
)
GOLDEN_VERSION = 4197192256846427843


def test_serialized_policy_and_its_hash_match_golden_values() -> None:
    """Frozen: rows on every ledger name their policy by this number."""
    assert GOLDEN.spec() == GOLDEN_SPEC
    assert GOLDEN.version == GOLDEN_VERSION
    assert ResolvedPolicy.from_spec(GOLDEN_SPEC) == GOLDEN


@pytest.mark.slow
@settings(deadline=None)
@given(any_policy())
def test_policy_round_trips_through_serialization(policy: Policy) -> None:
    restored = ResolvedPolicy.from_spec(policy.spec())
    assert restored == policy
    assert restored.spec() == policy.spec()
    assert restored.version == policy.version
    assert 0 <= policy.version < 2**63
    assert isinstance(restored.jitter, Jitter)
    assert isinstance(restored.on_unknown, OnUnknown)


def test_equal_policies_have_equal_versions() -> None:
    text_fields: Any = {"jitter": "equal", "on_unknown": "retry"}
    for equivalent in (full_policy(factor=2), full_policy(factor=2.0), full_policy(**text_fields)):
        assert equivalent == JOBS
        assert equivalent.version == JOBS.version


def test_changing_any_policy_field_changes_its_version_hash() -> None:
    changed: dict[str, Any] = {
        "max_attempts": 8,
        "max_age": HOUR,
        "base": "2us",
        "factor": 3,
        "cap": HOUR,
        "floor": "1us",
        "jitter": Jitter.NONE,
        "retry_after_cap": "1us",
        "on_unknown": OnUnknown.CONFIRM,
    }
    assert changed.keys() == json.loads(JOBS.spec()).keys()
    versions = {JOBS.version} | {full_policy(**{name: value}).version for name, value in changed.items()}
    assert len(versions) == 10


@pytest.mark.promise("bad-policy")
@pytest.mark.parametrize(
    "text",
    [
        GOLDEN_SPEC.replace('"base"', '"basis"'),
        GOLDEN_SPEC.replace("}", ',"patience":1}'),
        GOLDEN_SPEC.replace("equal", "gaussian"),
        GOLDEN_SPEC.replace('"factor":2.0', '"factor":NaN'),
        GOLDEN_SPEC.replace('"max_attempts":6', '"max_attempts":0'),
        "[]",
        "[1]",
        "null",
        "7",
        "{",
        "",
    ],
)
def test_malformed_or_invalid_stored_retry_policy_raises_config_error(text: str) -> None:
    with pytest.raises(ConfigError):
        ResolvedPolicy.from_spec(text)
