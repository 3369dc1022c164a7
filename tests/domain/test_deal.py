"""Weighted round robin: exact over any sequence of claims."""

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redrive.domain.round_robin import allocate_leases

WEIGHTS = st.dictionaries(st.integers(0, 9), st.integers(1, 5), min_size=1, max_size=6)
COUNTS = st.lists(st.integers(0, 40), min_size=1, max_size=12)


def next_order(weights: dict[int, int], last: int, remaining: int) -> tuple[list[int], int, int]:
    """Those that come next, from whose turn it is, and where that is."""
    order = sorted(weights)
    if remaining:
        return order[order.index(last) :] + order[: order.index(last)], last, remaining
    after = [share for share in order if share > last] + [share for share in order if share <= last]
    return after, last, 0


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("weights-are-served")
@given(WEIGHTS, COUNTS)
def test_weighted_round_robin_gives_the_same_totals_in_one_call_or_several(
    weights: dict[int, int], counts: list[int]
) -> None:
    totals: Counter[int] = Counter()
    last, remaining = -1, 0
    for count in counts:
        order, last, remaining = next_order(weights, last, remaining)
        turns, next_position = allocate_leases({share: weights[share] for share in order}, last, remaining, count)
        assert sum(turns.values()) == count
        totals.update(turns)
        assert next_position is not None
        if count:
            last, remaining = next_position
    single_deal, _ = allocate_leases(dict(sorted(weights.items())), -1, 0, sum(counts))
    assert +totals == +Counter(single_deal)


@pytest.mark.slow
@given(WEIGHTS, st.integers(0, 500))
def test_each_tenant_stays_within_one_round_of_its_weighted_allocation(weights: dict[int, int], count: int) -> None:
    turns, _ = allocate_leases(weights, -1, 0, count)
    for share, turn in turns.items():
        assert abs(turn - count * weights[share] / sum(weights.values())) <= weights[share]


def test_weighted_round_robin_first_finishes_the_tenant_whose_turn_the_previous_call_cut_short() -> None:
    weights = {1: 3, 2: 1, 3: 1}
    assert allocate_leases(weights, 1, 2, 1) == ({1: 1, 2: 0, 3: 0}, (1, 1))
    assert allocate_leases(weights, 1, 2, 2) == ({1: 2, 2: 0, 3: 0}, (1, 0))
    assert allocate_leases(weights, 1, 2, 4) == ({1: 2, 2: 1, 3: 1}, (3, 0))
    assert allocate_leases(weights, 1, 2, 5) == ({1: 3, 2: 1, 3: 1}, (1, 2))


def test_round_robin_without_tenants_allocates_nothing() -> None:
    assert allocate_leases({}, -1, 0, 5) == ({}, None)
