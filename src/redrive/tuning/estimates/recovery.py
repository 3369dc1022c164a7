"""Recovery by attempt, age and category. Rates count every delivery, and intervals resample whole incidents."""

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from redrive.domain.policy import ResolvedPolicy
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND, TEN_YEARS
from redrive.ledger.records import Record
from redrive.tuning.estimates.history import FailedDelivery, RetryHistory, RetryResult
from redrive.tuning.estimates.incidents import WINDOW_US, incident_numbers
from redrive.tuning.estimates.survival import Curve, LifeTable, interval, resample

MIN_INCIDENTS: Final = 30
"""The fewest incidents from which to compute an interval or recommend a budget."""
AGES_US: Final = (
    *(count * unit for unit in (SECOND, MINUTE) for count in (1, 2, 5, 10, 15, 30)),
    *(count * HOUR for count in (1, 2, 3, 4, 6, 8, 12, 18)),
    *(count * DAY for count in (1, 2, 3, 4, 5, 7, 10, 14, 30, 90, 365)),
    TEN_YEARS,
)
"""The upper bounds of the age brackets."""
EXHAUSTED: Final = (RetryResult.OUT_OF_ATTEMPTS, RetryResult.EXPIRED)
_MAX_BLOCKS: Final = 200
"""Above this many incidents, the bootstrap draws blocks of consecutive incidents, which bounds its cost."""


@dataclass(frozen=True, slots=True)
class AttemptRow(Record):
    """Recovery at one attempt."""

    attempt: int
    deliveries: int
    incidents: int
    recovered: int
    rate: float
    cumulative: float
    interval: tuple[float, float] | None


@dataclass(frozen=True, slots=True)
class AgeRow(Record):
    """The share of failed deliveries that recovered within an age."""

    age_us: int
    cumulative: float


@dataclass(frozen=True, slots=True)
class CategoryRow(Record):
    """Recovery of the deliveries that first failed with one category. ``rates`` starts at attempt 2."""

    category: str
    deliveries: int
    cumulative: float
    rates: tuple[float, ...]


class RecoveryEstimate:
    """Recovery estimates for one history.

    Args:
        history: The history to analyse.
        policy: The current retry policy. Defaults to the newest delivery's. Failures retried with a different backoff
            are left out, because their attempt numbers stand for different times.
    """

    def __init__(self, history: RetryHistory, policy: ResolvedPolicy | None = None) -> None:
        """Estimate how often failed deliveries succeed on retry, grouping failures into incidents (outages)."""
        self.history = history
        self.policy = policy or history.policies[history.newest[1]]
        self.policies = {
            version: candidate
            for version, candidate in history.policies.items()
            if same_backoff(candidate, self.policy)
        }
        self._incident_of = incident_numbers(history.timelines.values())
        self._incident_sizes = Counter[int]()
        self._last_attempts = defaultdict[int, int](int)
        recovered_incidents = set()
        for incident, failure in self._failures():
            self._incident_sizes[incident] += 1
            self._last_attempts[incident] = max(self._last_attempts[incident], failure.attempts)
            if failure.fate == RetryResult.RECOVERED:
                recovered_incidents.add(incident)
        self.failed = self._incident_sizes.total()
        self.incidents = len(self._incident_sizes)
        self.recovered_incidents = len(recovered_incidents)
        self.last_attempt = max(self._last_attempts.values(), default=1)
        self._tabulate()

    def _failures(self) -> Iterator[tuple[int, FailedDelivery]]:
        """Yield each failed delivery that used the current backoff, preceded by the number of its incident (outage)."""
        for timeline in self.history.timelines.values():
            for failure in timeline.failures():
                if failure.policy_version in self.policies:
                    yield self._incident_of[failure.first_at // WINDOW_US], failure

    def weighted(self) -> Iterator[tuple[FailedDelivery, float]]:
        """Yield each failed delivery with its share of all failed deliveries."""
        for _, failure in self._failures():
            yield failure, 1 / self.failed

    def _tabulate(self) -> None:
        """Build the survival tables and curves of retry success by attempt number, failure category and age."""
        # Consecutive incidents (outages) form blocks for bootstrap resampling.
        block_count = min(self.incidents, _MAX_BLOCKS) or 1
        self._blocks = [LifeTable.empty(self.last_attempt) for _ in range(block_count)]
        block_of = {
            number: self._blocks[rank * block_count // self.incidents]
            for rank, number in enumerate(sorted(self._incident_sizes))
        }
        self._categories = defaultdict[int, LifeTable](lambda: LifeTable.empty(self.last_attempt))
        self._category_sizes = Counter[int]()
        self._ages = LifeTable.empty(len(AGES_US) - 1)
        self.fates = Counter[int]()
        for incident, failure in self._failures():
            recovered, rejected = failure.fate == RetryResult.RECOVERED, failure.fate == RetryResult.REJECTED
            block_of[incident].add(failure.attempts, 1, recovered, rejected)
            self._categories[failure.category].add(failure.attempts, 1, recovered, rejected)
            # By age, a delivery that ran out of attempts or time counts as never recovering. Otherwise, one very late
            # success would imply that all such deliveries could have recovered.
            self._ages.add(age_bracket(failure.age_us), 1, recovered, rejected or failure.fate in EXHAUSTED)
            self._category_sizes[failure.category] += 1
            self.fates[failure.fate] += 1
        self.counts = LifeTable.total(self._blocks)
        self.attempt_curve = self.counts.curve()
        self.age_curve = self._ages.curve()

    @cached_property
    def resamples(self) -> list[Curve]:
        """Bootstrap versions of ``attempt_curve``. The list is empty if there are too few incidents."""
        return resample(self._blocks) if self.incidents >= MIN_INCIDENTS else []

    def by_attempt(self) -> tuple[AttemptRow, ...]:
        """Return a row for each attempt number from 2, with the deliveries and incidents (outages) that reached it.

        A row also has the successes, the success rate at that attempt (``hazard``), and the cumulative success rate
        with its confidence interval.
        """
        at_risk, last_attempts = self.counts.at_risk(), sorted(self._last_attempts.values())
        return tuple(
            AttemptRow(
                attempt,
                int(at_risk[attempt]),
                self.incidents - bisect_left(last_attempts, attempt),
                int(self.counts.recovered[attempt]),
                round(self.attempt_curve.hazard[attempt], 6),
                round(self.attempt_curve.recovered[attempt], 6),
                interval(round(curve.recovered[attempt], 6) for curve in self.resamples),
            )
            for attempt in range(2, self.last_attempt + 1)
        )

    def by_age(self) -> tuple[AgeRow, ...]:
        """Return one row per age bracket with a recovery."""
        brackets = zip(AGES_US, self.age_curve.recovered, self._ages.recovered, strict=True)
        return tuple(AgeRow(age, round(cumulative, 6)) for age, cumulative, recovered in brackets if recovered)

    def by_category(self) -> tuple[CategoryRow, ...]:
        """Return one row per category of first failure, the most frequent first."""
        names, rows = list(self.history.categories), []
        for category, count in self._category_sizes.most_common():
            table = self._categories[category]
            curve = table.curve()
            # ``hazard`` is the success rate at each attempt, indexed by attempt number. Retries start at index 2.
            rates = [round(rate, 6) for rate, reached in zip(curve.hazard, table.at_risk(), strict=True) if reached]
            rows.append(CategoryRow(names[category], count, round(curve.recovered[-1], 6), tuple(rates[2:])))
        return tuple(rows)


def age_bracket(age_us: int) -> int:
    """Return the index of the smallest of :data:`AGES_US` that is at least ``age_us``."""
    return bisect_left(AGES_US, age_us, hi=len(AGES_US) - 1)


def same_backoff(first: ResolvedPolicy, second: ResolvedPolicy) -> bool:
    """Return whether two policies wait equally long before each attempt that both allow."""
    shared_attempts = range(1, min(first.max_attempts, second.max_attempts))
    return first == second or all(first.delay(n, u) == second.delay(n, u) for n in shared_attempts for u in (0.0, 1.0))
