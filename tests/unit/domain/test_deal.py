"""Weighted round robin: exact over any sequence of claims."""

from __future__ import annotations

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redrive.domain.round_robin import dealt

WEIGHTS = st.dictionaries(st.integers(0, 9), st.integers(1, 5), min_size=1, max_size=6)
COUNTS = st.lists(st.integers(0, 40), min_size=1, max_size=12)


def in_turn(weights: dict[int, int], last: int, left: int) -> tuple[list[int], int, int]:
    """Those that come next, from whose turn it is, and where that is."""
    order = sorted(weights)
    if left:
        return order[order.index(last) :] + order[: order.index(last)], last, left
    after = [share for share in order if share > last] + [share for share in order if share <= last]
    return after, last, 0


@pytest.mark.promise("weights-are-served")
@given(WEIGHTS, COUNTS)
def test_many_deals_come_to_what_one_comes_to(weights: dict[int, int], counts: list[int]) -> None:
    together: Counter[int] = Counter()
    last, left = -1, 0
    for count in counts:
        order, last, left = in_turn(weights, last, left)
        turns, then = dealt({share: weights[share] for share in order}, last, left, count)
        assert sum(turns.values()) == count
        together.update(turns)
        assert then is not None
        if count:
            last, left = then
    whole, _ = dealt(dict(sorted(weights.items())), -1, 0, sum(counts))
    assert +together == +Counter(whole)


@given(WEIGHTS, st.integers(0, 500))
def test_nobody_is_a_round_ahead_of_its_weight(weights: dict[int, int], count: int) -> None:
    turns, _ = dealt(weights, -1, 0, count)
    for share, turn in turns.items():
        assert abs(turn - count * weights[share] / sum(weights.values())) <= weights[share]


def test_who_has_a_turn_left_has_it_first_and_then_comes_last() -> None:
    weights = {1: 3, 2: 1, 3: 1}
    assert dealt(weights, 1, 2, 1) == ({1: 1, 2: 0, 3: 0}, (1, 1))
    assert dealt(weights, 1, 2, 2) == ({1: 2, 2: 0, 3: 0}, (1, 0))
    assert dealt(weights, 1, 2, 4) == ({1: 2, 2: 1, 3: 1}, (3, 0))
    assert dealt(weights, 1, 2, 5) == ({1: 3, 2: 1, 3: 1}, (1, 2))


def test_nobody_is_dealt_nothing() -> None:
    assert dealt({}, -1, 0, 5) == ({}, None)
