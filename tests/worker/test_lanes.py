"""Whose claim it is, over many claims of any size."""

import random

import pytest

from redrive.domain.ports import LaneDemand
from redrive.worker.lanes import Lanes


@pytest.mark.promise("retry-share")
@pytest.mark.parametrize("share", [0.0, 0.1, 0.25, 0.5, 0.9, 1.0])
@pytest.mark.parametrize("sizes", [(1,), (2,), (50,), (1, 2, 3, 500)])
def test_retries_and_replays_each_get_half_of_the_worker_capacity_that_is_not_for_new_jobs(
    share: float, sizes: tuple[int, ...]
) -> None:
    lanes, rng = Lanes(share), random.Random(7)
    totals = [0, 0, 0]
    for _ in range(4000):
        count = rng.choice(sizes)
        wants = lanes.wants(count)
        assert sum(wants) == count
        assert min(wants) >= 0
        totals = [total + added for total, added in zip(totals, wants, strict=True)]
    _, retries, redrives = totals
    assert abs((retries + redrives) / sum(totals) - share) < 0.002
    assert abs(retries - redrives) <= 2 * max(sizes)


def test_successive_claims_take_turns_requesting_only_new_jobs_only_retries_or_only_replays() -> None:
    lanes = Lanes(0.25)
    claims = [lanes.wants(20) for _ in range(8)]
    assert claims == [*[LaneDemand(20)] * 3, LaneDemand(0, 20, 0), LaneDemand(0, 0, 20), *[LaneDemand(20)] * 3]


@pytest.mark.promise("retry-share")
@pytest.mark.parametrize("empty_claims", [1, 3, 7])
def test_retries_keep_their_share_when_empty_claims_recur_in_a_fixed_pattern(empty_claims: int) -> None:
    lanes, served = Lanes(0.25), []
    for _ in range(16):
        served.append(lanes.wants(20))
        for _ in range(empty_claims):
            lanes.refund(lanes.wants(20))
    assert [sum(lane) for lane in zip(*served, strict=True)] == [240, 40, 40]
