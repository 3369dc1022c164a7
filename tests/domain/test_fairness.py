"""Jain's index and the W x R ceiling, as arithmetic."""

import math

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redrive.domain.fairness import (
    Bottleneck,
    Capacity,
    capacity,
    drain_us,
    expected_attempts,
    is_overloaded,
    jain_index,
    per_second,
)

SECOND = 1_000_000


@pytest.mark.promise("fairness-figures")
@pytest.mark.parametrize(
    ("shares", "index"),
    [
        ([5, 5, 5, 5], 1.0),
        ([7], 1.0),
        ([12, 0, 0, 0], 0.25),
        ([10, 5], 0.9),
        ([3, 1, 1], 25 / 33),
        ([], None),
        ([0, 0], None),
    ],
)
def test_jains_fairness_index_matches_known_values(shares: list[float], index: float | None) -> None:
    actual = jain_index(shares)
    assert actual == (None if index is None else pytest.approx(index))


@pytest.mark.slow
@given(st.lists(st.integers(0, 10**9), min_size=1, max_size=50).filter(any))
def test_jains_index_is_between_one_nth_and_one_and_scale_invariant(shares: list[int]) -> None:
    index, scaled = jain_index(shares), jain_index([share * 1000 for share in shares])
    assert index is not None
    assert scaled == pytest.approx(index)
    assert 1 / len(shares) * (1 - 1e-9) <= index <= 1.0


def test_max_throughput_is_the_lowest_allowed_by_worker_slots_rate_limit_and_concurrency_limit() -> None:
    half = 500_000.0
    assert capacity(10, half, None, None) == Capacity(20.0, Bottleneck.SLOTS)
    assert capacity(10, half, 5.0, None) == Capacity(5.0, Bottleneck.RATE)
    assert capacity(10, half, 50.0, None) == Capacity(20.0, Bottleneck.SLOTS)
    assert capacity(10, half, None, 4) == Capacity(8.0, Bottleneck.CONCURRENCY)
    assert capacity(10, half, None, 400) == Capacity(20.0, Bottleneck.SLOTS)
    assert capacity(10, half, 8.0, 4) == Capacity(8.0, Bottleneck.RATE)
    assert capacity(10, half, 9.0, 4) == Capacity(8.0, Bottleneck.CONCURRENCY)


def test_max_throughput_is_zero_without_workers_and_unknown_without_job_durations_or_a_rate_limit() -> None:
    assert capacity(0, 500_000.0, 5.0, 3) == Capacity(0.0, Bottleneck.NO_WORKER)
    assert capacity(4, None, None, 3) == Capacity(None, Bottleneck.UNKNOWN)
    assert capacity(4, 0.0, None, None) == Capacity(None, Bottleneck.UNKNOWN)
    assert capacity(4, None, 5.0, None) == Capacity(5.0, Bottleneck.RATE)


def test_backlog_completion_time_follows_from_capacity_and_arrival_rate() -> None:
    # 6,000 that take 1.5 attempts each, 20 a second of which 5 are taken by what arrives.
    assert drain_us(6000, 1.5, 20.0, 5.0) == 600 * SECOND
    assert drain_us(0, 1.5, 0.0, 5.0) == 0
    assert drain_us(1, 1.0, 5.0, 5.0) is None
    assert drain_us(1, 1.0, 5.0, 6.0) is None
    assert drain_us(1, 1.0, 0.0, 0.0) is None
    assert drain_us(1, 1.0, None, 0.0) is None


@pytest.mark.promise("overload-is-said")
@given(st.integers(1, 10**9), st.floats(1, 100), st.floats(0.001, 10**6), st.floats(0, 10**6))
def test_backlog_completion_time_is_finite_only_when_load_is_below_capacity(
    waiting: int, each: float, most: float, load: float
) -> None:
    duration_us = drain_us(waiting, each, most, load)
    assert (duration_us is None) == (load >= most)
    if duration_us is not None:
        completed = (most - load) * duration_us / SECOND
        assert completed >= waiting * each or math.isclose(completed, waiting * each)


@pytest.mark.promise("overload-is-said")
def test_overload_needs_sustained_load_above_capacity_and_a_backlog() -> None:
    ceiling = Capacity(10.0, Bottleneck.SLOTS)
    assert is_overloaded(ceiling, 11.0, 12.0, 1)
    assert not is_overloaded(ceiling, 10.0, 12.0, 1)
    assert not is_overloaded(ceiling, 11.0, 0.0, 500), "a burst that is over"
    assert not is_overloaded(ceiling, 3.0, 12.0, 500), "a burst that has just begun"
    assert not is_overloaded(ceiling, 11.0, 12.0, 0), "it is being done"
    assert not is_overloaded(Capacity(0.0, Bottleneck.NO_WORKER), 11.0, 12.0, 1)
    assert not is_overloaded(Capacity(None, Bottleneck.UNKNOWN), 11.0, 12.0, 1)


def test_expected_attempts_per_delivery_is_at_least_one() -> None:
    assert expected_attempts(30, 20) == 1.5
    assert expected_attempts(0, 0) == 1.0
    assert expected_attempts(3, 7) == 1.0, "cancelled ones had none"


def test_per_second_rate_is_averaged_over_at_least_one_minute() -> None:
    assert per_second(600, 300 * SECOND) == 2.0
    assert per_second(60, 1 * SECOND) == 1.0
    assert per_second(0, 0) == 0.0
