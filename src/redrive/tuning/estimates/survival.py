"""The Aalen-Johansen estimate of cumulative recovery over discrete steps, with a block bootstrap."""

import random
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import accumulate
from typing import Final, NamedTuple

EPSILON: Final = 1e-9
"""Tolerance for rounding errors in sums of weights."""
_RESAMPLES: Final = 200


class Curve(NamedTuple):
    """Recovery by step. A step is an attempt number or an age bracket."""

    hazard: list[float]
    """The probability of recovering at each step, having reached it."""
    recovered: list[float]
    """The probability of having recovered by each step."""
    unresolved: float
    """The probability of still failing after the last step."""

    def reaches(self, share: float) -> int:
        """Return the first step (attempt number or age bracket) by which the fraction ``share`` of recoveries occur."""
        threshold = share * self.recovered[-1] * (1 - EPSILON)
        return next(step for step, recovered in enumerate(self.recovered) if recovered >= threshold)


@dataclass(slots=True)
class LifeTable:
    """The weight of the deliveries last observed at each step. Those neither recovered nor lost are censored."""

    ended: list[float]
    recovered: list[float]
    lost: list[float]

    @classmethod
    def empty(cls, last_step: int) -> LifeTable:
        """Create a table for the steps from 0 to ``last_step``."""
        return cls(*([0.0] * (last_step + 1) for _ in range(3)))

    @classmethod
    def total(cls, tables: Sequence[LifeTable]) -> LifeTable:
        """Add up tables of equal length."""
        columns = zip(*((table.ended, table.recovered, table.lost) for table in tables), strict=True)
        return cls(*([sum(step) for step in zip(*column, strict=True)] for column in columns))

    def add(self, step: int, weight: float, recovered: bool, lost: bool) -> None:
        """Add a delivery's ``weight`` at the last step (attempt number or age bracket) that it reached.

        It succeeded there (``recovered``), failed for good (``lost``), or neither if its final result is unknown.
        """
        self.ended[step] += weight
        if recovered:
            self.recovered[step] += weight
        elif lost:
            self.lost[step] += weight

    def at_risk(self) -> list[float]:
        """Return, for each step (attempt number or age bracket), the weighted count of deliveries that reached it."""
        return list(accumulate(reversed(self.ended)))[::-1]

    def curve(self) -> Curve:
        """Estimate the probability that a failing delivery succeeds at, and by, each step (attempt or age bracket).

        The hazard is the chance of success at a step, having reached it. A delivery whose final result is unknown
        (censored) counts only in the steps that it reached.
        """
        hazards, recovered_shares, failing_share = [], [], 1.0
        for at_risk, recovered, lost in zip(self.at_risk(), self.recovered, self.lost, strict=True):
            hazards.append(recovered / at_risk if at_risk else 0.0)
            recovered_shares.append(failing_share * hazards[-1])
            if at_risk:
                failing_share *= 1 - (recovered + lost) / at_risk
        return Curve(hazards, list(accumulate(recovered_shares)), failing_share)


def resample(blocks: Sequence[LifeTable]) -> list[Curve]:
    """Return recovery curves of random samples of ``blocks``, for bootstrap confidence intervals.

    Each block covers whole incidents, because failures in one incident are not independent. The seed is fixed, so that
    the same history always gives the same report.
    """
    generator = random.Random(0)  # noqa: S311 - not used for security
    return [LifeTable.total(generator.choices(blocks, k=len(blocks))).curve() for _ in range(_RESAMPLES)]


def interval[N: (int, float)](values: Iterable[N]) -> tuple[N, N] | None:
    """Return the central 95% of bootstrap values, or None if there are none."""
    ordered = sorted(values)
    tail = len(ordered) // 40
    return (ordered[tail], ordered[-1 - tail]) if ordered else None
