"""Sparse histograms of durations. Buckets grow by 19%, so a quantile is within 10% of the true value."""

from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence
from typing import Final

_BUCKETS_PER_DOUBLING: Final = 4
_FIRST_BOUND_US: Final = 100
_BOUNDS_US: Final = tuple(round(_FIRST_BOUND_US * 2 ** (index / _BUCKETS_PER_DOUBLING)) for index in range(120))
"""Inclusive upper bounds, from 0.1 ms to about a day. Bucket numbers are stored, so the bounds must never change."""


def build_histogram(sorted_us: Sequence[int]) -> dict[int, int]:
    """Count sorted durations by bucket number. The cost grows with the number of buckets used, not of durations."""
    counts, start = {}, 0
    while start < len(sorted_us):
        bucket = bisect_left(_BOUNDS_US, sorted_us[start])
        end = bisect_right(sorted_us, _BOUNDS_US[bucket], start) if bucket < len(_BOUNDS_US) else len(sorted_us)
        counts[bucket], start = end - start, end
    return counts


def quantile_us(histogram: Mapping[int, int], fraction: float) -> int | None:
    """Estimate the duration that ``fraction`` of the counted durations do not exceed, or None if there are none."""
    remaining = fraction * sum(histogram.values())
    for bucket in sorted(histogram):
        remaining -= histogram[bucket]
        if remaining <= 0:
            middle_us = _FIRST_BOUND_US * 2 ** ((bucket - 0.5) / _BUCKETS_PER_DOUBLING)
            return int(float(f"{middle_us:.3g}"))
    return None
