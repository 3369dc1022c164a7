"""The rules by which a circuit breaker tells a broken destination from a broken type of work.

A delivery's *work type* is its event type or, for a job, its handler. Probes take turns among the work types. When a
probe succeeds while other types are failing, the destination is up, so their failures are *excused*: they do not open
the breaker again, and only their retry policies pace them.
"""

import json
from collections.abc import Collection, Iterable
from dataclasses import asdict, dataclass, field
from typing import Final, NamedTuple

from redrive.domain.breaker import BreakerRules, BreakerTransition
from redrive.domain.limits import Breaker
from redrive.domain.units import MINUTE

EXCUSE_US: Final = 2 * MINUTE
"""Time for which a success excuses the failures of other work types."""
_BROKEN_STREAK: Final = 5
"""Number of consecutive failures after which a work type counts as broken."""
_MAX_TYPES: Final = 100
"""Number of failing work types, and of succeeding ones, that are remembered."""


class ProbeCandidate(NamedTuple):
    """A waiting delivery that could be a circuit breaker's next probe."""

    seq: int
    work_type: str
    is_retry: bool


@dataclass(slots=True, kw_only=True)
class BreakerEvidence:
    """The recent results of one destination's work types, and the choice of its next probe."""

    failing: dict[str, int] = field(default_factory=dict)
    """The work types whose latest attempts failed, with the time of that report, oldest first."""
    succeeding: dict[str, int] = field(default_factory=dict)
    streaks: dict[str, int] = field(default_factory=dict)
    """The approximate number of consecutive failures of each failing type."""
    excused_until: int = 0
    probe: ProbeCandidate | None = None
    is_probe_untried: bool = False
    advanced_us: int = 0
    """Time by which the next probe was brought forward."""
    may_advance: bool = True
    """False after a probe of an untried type has failed, which suggests that the destination is down."""

    @classmethod
    def from_json(cls, text: str | None) -> BreakerEvidence:
        """Restore the result of :meth:`to_json`."""
        values = json.loads(text or "{}")
        probe = values.pop("probe", None)
        return cls(**values, probe=probe and ProbeCandidate(*probe))

    def to_json(self) -> str | None:
        """Serialize the evidence, or return None if there is none."""
        return json.dumps(asdict(self)) if self.failing or self.succeeding else None

    @property
    def broken_types(self) -> set[str]:
        """The work types that fail consistently."""
        return {work_type for work_type in self.failing if self.streaks.get(work_type, 0) >= _BROKEN_STREAK}

    @property
    def blames_one_type(self) -> bool:
        """Whether a single work type fails while another succeeds."""
        return len(self.failing) == 1 and bool(self.succeeding)

    def observe(self, now: int, succeeded: Collection[str], failed: Collection[str], failure_count: int) -> None:
        """Add the work types of a worker's report. The failure of a type that was succeeding ends the excuse."""
        if any(work_type in succeeded or work_type in self.succeeding for work_type in failed):
            self.excused_until = 0
        self._record(self.failing, failed, now)
        self._record(self.succeeding, succeeded, now)
        self.streaks = {
            work_type: self.streaks.get(work_type, 0) + (failure_count // len(failed) if work_type in failed else 0)
            for work_type in self.failing
        }
        if succeeded and self.is_excused(now) and now - max(self.failing.values()) < EXCUSE_US:
            self.excused_until = now + EXCUSE_US

    def is_excused(self, now: int) -> bool:
        """Return whether the destination has shown that only some of its work types fail."""
        return bool(self.failing) and 0 < self.excused_until - now <= 2 * EXCUSE_US  # a clock repair sets time back

    def forget_before(self, at: int) -> None:
        """Forget the results that were reported before ``at``."""
        self.failing = {work_type: seen_at for work_type, seen_at in self.failing.items() if seen_at >= at}
        self.succeeding = {work_type: seen_at for work_type, seen_at in self.succeeding.items() if seen_at >= at}
        self.excused_until = 0

    def apply(self, now: int, transition: BreakerTransition) -> BreakerTransition:
        """Record a transition, and return it. After an early probe, the breaker stays open that much longer."""
        if transition.breaker is Breaker.CLOSED:
            self.excused_until, self.may_advance = now + EXCUSE_US, True
        else:
            transition = transition._replace(until=transition.until + self.advanced_us)
            self.may_advance = not self.is_probe_untried
            if self.probe is not None:  # it has had its turn, even if no worker could claim it
                self._record(self.failing, [self.probe.work_type], now)
        self.probe, self.is_probe_untried, self.advanced_us = None, False, 0
        return transition

    def is_untried(self, candidate: ProbeCandidate) -> bool:
        """Return whether neither a delivery nor its work type is known to fail."""
        return not candidate.is_retry and candidate.work_type not in self.failing

    def choose_probe(self, candidates: Iterable[ProbeCandidate]) -> None:
        """Choose the work type that has gone longest without failing, and its oldest first attempt or else retry.

        Among untried types, the one with the newest delivery wins, because a broken type leaves an old backlog. The
        type that failed last is never chosen: without a choice, the probe is the next delivery in line.
        """
        last_failed = next(reversed(self.failing), None)
        others = [other for other in (*candidates, self.probe) if other and other.work_type != last_failed]
        if others:
            best = min(others, key=lambda other: (self.failing.get(other.work_type, 0), other.is_retry, -other.seq))
            self.probe = min(other for other in others if other._replace(seq=best.seq) == best)
            self.is_probe_untried = self.is_untried(best)

    def advance_probe(self, rules: BreakerRules, now: int, opened_at: int, probe_at: int) -> int:
        """Return when to send the probe that is due at ``probe_at``. An untried type waits only the shortest period."""
        if not (self.is_probe_untried and self.may_advance):
            return probe_at
        early_at = min(probe_at, max(now, opened_at + rules.open_us))
        self.advanced_us += probe_at - early_at
        return early_at

    def _record(self, results: dict[str, int], work_types: Iterable[str], now: int) -> None:
        for work_type in work_types:
            self.failing.pop(work_type, None)
            self.succeeding.pop(work_type, None)
            results[work_type] = now
            if len(results) > _MAX_TYPES:
                del results[next(iter(results))]
