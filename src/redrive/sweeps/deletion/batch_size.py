"""Estimate the part of a batch's duration that does not depend on its size."""

from typing import Final

_MIN_SIZE_RATIO: Final = 1.5
"""The durations of two batches that are closer in size differ mostly by noise."""


class FixedCost:
    """The time that a policy's batches spend on round trips and planning, which a smaller batch would not save."""

    def __init__(self) -> None:
        self.seconds = 0.0
        self._earlier: tuple[int, float] | None = None
        """The size and duration of the batch with which the next one is compared."""

    def record(self, size: int, took_s: float) -> None:
        """Update the estimate, by extrapolating this batch and an earlier one of another size to zero rows."""
        (small_size, small_s), (large_size, large_s) = sorted([self._earlier or (size, took_s), (size, took_s)])
        if sizes_differ := large_size >= _MIN_SIZE_RATIO * small_size:
            per_row_s = (large_s - small_s) / (large_size - small_size)
            self.seconds = max(small_s - per_row_s * small_size, 0.0)
        if sizes_differ or self._earlier is None:
            self._earlier = size, took_s
        self.seconds = min(self.seconds, small_s, large_s)
