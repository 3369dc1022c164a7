"""Rates, buckets and limits as numbers."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redrive.domain import limits
from redrive.domain.limits import MAX_TOKENS, Gate, GateKind, Limit, Rate, WhenFull
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.errors import InvalidInput

NOW = 1_800_000_000_000_000


@pytest.mark.parametrize(
    ("text", "tokens", "per_us", "formatted"),
    [
        ("5/s", 5, 1_000_000, "5/s"),
        ("100/min", 100, 60_000_000, "100/min"),
        ("100/m", 100, 60_000_000, "100/min"),
        ("500/h", 500, 3_600_000_000, "500/h"),
        ("10_000 / d", 10_000, 86_400_000_000, "10000/d"),
        (" 30/10s ", 30, 10_000_000, "30/10s"),
        ("1/500ms", 1, 500_000, "1/500ms"),
        ("7/60s", 7, 60_000_000, "7/min"),
        ("1/31d", 1, 2_678_400_000_000, "1/31d"),
    ],
)
def test_rate_is_parsed_and_formatted(text: str, tokens: int, per_us: int, formatted: str) -> None:
    rate = Rate.parse(text)
    assert (rate.tokens, rate.per_us, str(rate)) == (tokens, per_us, formatted)


@pytest.mark.parametrize(
    "text",
    ["", "5", "/s", "5/", "-5/s", "_/s", "5/s/s", "five/s", "5/fortnight", "\u0665/s", "5//s"],
)
def test_invalid_rate_error_shows_an_example(text: str) -> None:
    with pytest.raises(InvalidInput, match="not a rate") as caught:
        Rate.parse(text)
    assert "5/s" in (caught.value.hint or "")


@pytest.mark.parametrize("text", ["0/s", "1000001/s", "5/0s", "5/999us", "1/32d"])
def test_out_of_range_rate_is_rejected(text: str) -> None:
    with pytest.raises(InvalidInput, match="a rate"):
        Rate.parse(text)


rates = st.builds(Rate, st.integers(1, MAX_TOKENS), per_us=st.integers(1000, 31 * 86_400_000_000))
sound_rates = st.builds(Rate, st.integers(1, MAX_TOKENS), per_us=st.integers(1000, 86_400_000_000))


@given(rates)
def test_rate_round_trips_through_text(rate: Rate) -> None:
    assert Rate.parse(str(rate)) == rate


@given(rates)
def test_token_interval_rounds_up_and_default_burst_is_valid(rate: Rate) -> None:
    assert rate.interval_ns * rate.tokens >= rate.per_us * 1000
    assert (rate.interval_ns - 1) * rate.tokens < rate.per_us * 1000
    assert 1 <= rate.default_burst <= max(1, rate.per_second / 10)
    assert Limit(rate, rate.default_burst).burst == rate.default_burst


def test_default_rate_limit_burst_is_100_ms_worth_of_tokens_and_at_least_one_token() -> None:
    assert [Rate.parse(text).default_burst for text in ("1/h", "5/s", "19/s", "20/s", "500/s")] == [1, 1, 1, 2, 50]


# --- the bucket


steps = st.lists(st.tuples(st.integers(0, 5_000_000), st.integers(0, 50)), min_size=1, max_size=60)


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("rate-within-its-burst")
@given(sound_rates, st.integers(1, 100), steps)
def test_token_bucket_never_grants_more_than_burst_plus_rate_in_any_time_window(
    rate: Rate, burst: int, asked: list[tuple[int, int]]
) -> None:
    """By brute force over every window, however greedily tokens are taken."""
    interval, tat, now = rate.interval_ns, 0, NOW
    starts: list[int] = []
    for pause, requested in asked:
        now += pause
        used = min(requested, limits.available_tokens(tat, interval, burst, now))
        if used:
            tat = limits.spend_tokens(tat, interval, now, used)
        starts += [now] * used
    for first, begin in enumerate(starts):
        for last in range(first, len(starts)):
            assert last - first + 1 <= burst + (starts[last] - begin) * 1000 / interval


@pytest.mark.slow
@given(sound_rates, st.integers(1, 100), steps)
def test_bucket_stays_in_bounds_and_refills_at_the_predicted_time(
    rate: Rate, burst: int, asked: list[tuple[int, int]]
) -> None:
    interval, tat, now = rate.interval_ns, 0, NOW
    for pause, requested in asked:
        now += pause
        available = limits.available_tokens(tat, interval, burst, now)
        assert 0 <= available <= burst
        used = min(requested, available)
        if used:
            tat = limits.spend_tokens(tat, interval, now, used)
        assert limits.available_tokens(tat, interval, burst, now) == available - used
        for needed in {1, burst, available - used + 1} - {burst + 1}:
            at = limits.refilled_at(tat, interval, burst, needed)
            assert limits.available_tokens(tat, interval, burst, max(at, now)) >= needed
            if at > now:
                assert limits.available_tokens(tat, interval, burst, at - 1) < needed


def test_idle_bucket_refills_only_up_to_the_burst() -> None:
    interval = Rate.parse("10/s").interval_ns
    assert limits.available_tokens(0, interval, 5, NOW) == 5
    tat = limits.spend_tokens(0, interval, NOW, 5)
    assert limits.available_tokens(tat, interval, 5, NOW) == 0
    assert limits.available_tokens(tat, interval, 5, NOW + 99_999) == 0
    assert limits.available_tokens(tat, interval, 5, NOW + 100_000) == 1
    assert limits.available_tokens(tat, interval, 5, NOW + 3_600_000_000) == 5


@given(sound_rates, st.integers(1, 1000))
def test_tokens_taken_from_the_bucket_at_once_number_between_one_and_the_burst_size(rate: Rate, burst: int) -> None:
    chunk_size = limits.token_batch_size(rate.interval_ns, burst)
    assert 1 <= chunk_size <= burst
    assert chunk_size == 1 or chunk_size * rate.interval_ns <= limits.CHUNK_S * 1e9


# --- limits


@pytest.mark.parametrize(
    ("fields", "param", "message"),
    [
        ({"burst": 5}, "burst", "requires a rate"),
        ({"rate": Rate(1, per_us=1_000_000), "burst": 0}, "burst", "must be 1 to"),
        ({"rate": Rate(1, per_us=86_400_000_000), "burst": 367}, "burst", "more than a year"),
        ({"concurrency": 0}, "concurrency", "must be 1 to"),
        ({"concurrency": True}, "concurrency", "must be 1 to"),
        ({"concurrency": 100_001}, "concurrency", "must be 1 to 100,000"),
        ({"weight": 0}, "weight", "must be 1 to"),
        ({"weight": 1001}, "weight", "must be 1 to"),
        ({"max_waiting": 0}, "max_waiting", "must be 1 to"),
        ({"when_full": WhenFull.FLAG}, "when_full", "max_waiting"),
    ],
)
def test_out_of_range_limit_values_are_rejected(fields: dict[str, object], param: str, message: str) -> None:
    with pytest.raises(InvalidInput, match=message) as caught:
        replace(Limit(), **fields)  # type: ignore[arg-type]
    assert caught.value.param == param


def test_zero_concurrency_is_refused_with_a_hint_to_pause() -> None:
    with pytest.raises(InvalidInput) as caught:
        Limit(concurrency=0)
    assert "pause" in (caught.value.hint or "")


@pytest.mark.slow
@given(rates, st.none() | st.integers(1, MAX_TOKENS))
def test_bucket_state_fits_in_63_bits(rate: Rate, burst: int | None) -> None:
    try:
        limit = Limit(rate, burst)
    except InvalidInput:
        return
    used = limit.burst or rate.default_burst
    tat = limits.spend_tokens(0, rate.interval_ns, NOW * 2, used)
    assert tat + used * rate.interval_ns < 2**63


def test_limit_object_is_empty_only_if_none_of_its_options_is_set() -> None:
    assert Limit().empty
    assert not Limit(weight=2).empty
    assert not Limit(concurrency=1).empty


def test_limit_scope_has_a_readable_string_form() -> None:
    assert str(Gate(GateKind.ALL)) == "everything"
    assert str(Gate(GateKind.TENANT, "acme")) == "tenant acme"


# --- blocks


def outcome(category: Category, status: int | None, wait: int | None, **fields: object) -> Outcome:
    return Outcome(OutcomeKind.RETRYABLE, category, status=status, retry_after_us=wait, **fields)  # type: ignore[arg-type]


def test_only_throttling_responses_suspend_the_whole_destination() -> None:
    assert limits.blocks_destination(outcome(Category.HTTP_429, 429, 1_000_000))
    assert limits.blocks_destination(outcome(Category.HTTP_5XX, 503, 1_000_000))
    assert limits.blocks_destination(outcome(Category.HANDLER_ERROR, None, 1_000_000, block_destination=True))
    assert not limits.blocks_destination(outcome(Category.HANDLER_ERROR, None, 1_000_000))
    assert not limits.blocks_destination(outcome(Category.HTTP_5XX, 500, 1_000_000))
    assert limits.blocks_destination(outcome(Category.HTTP_429, 429, None))
    assert not limits.blocks_destination(outcome(Category.HTTP_5XX, 503, None))
    assert not limits.blocks_destination(Outcome(OutcomeKind.DELIVERED, Category.OK, status=200))


@pytest.mark.promise("paced-by-answers")
def test_rate_limit_learned_from_429_responses_converges_on_the_rate_that_the_receiver_accepts() -> None:
    """A receiver that takes ten a second, all others of which it answers 429."""
    rate = limits.next_adaptive_rate(None, 10, 90)
    assert str(rate) == "10/s"
    observed_rates = []
    for _ in range(100):
        assert rate is not None
        refused = max(0, round(rate.per_second - 10))
        observed_rates.append(rate.per_second)
        rate = limits.next_adaptive_rate(rate, min(10, round(rate.per_second)), refused)
    assert 8 < sum(observed_rates) / len(observed_rates) < 11
    assert max(observed_rates) < 14


@pytest.mark.promise("paced-by-answers")
def test_adaptive_rate_has_a_floor_and_is_lifted_after_successes() -> None:
    rate = limits.next_adaptive_rate(None, 0, 100)
    assert str(rate) == "1/s"
    for _ in range(50):
        rate = limits.next_adaptive_rate(rate, 0, 1)
    assert str(rate) == "1/min"
    steps = 0
    while rate is not None:
        rate, steps = limits.next_adaptive_rate(rate, 1, 0), steps + 1
    assert steps < 60


@pytest.mark.promise("block-on-retry-after")
@given(st.integers(1, 10**12), st.floats(0, 1, exclude_max=True))
def test_throttling_ends_at_the_retry_after_time_plus_bounded_jitter(wait: int, u: float) -> None:
    until = limits.blocked_until(NOW, wait, u)
    assert NOW + wait <= until <= NOW + wait + min(wait // 10, limits.MAX_JITTER_US)
