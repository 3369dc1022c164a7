"""The rules that blame failures on the narrowest scope, at a destination or handler that tenants share.

A *streak* counts the consecutive failures of one tenant's jobs of one handler. A long streak *slows* those jobs. While
other work is or may be healthy, only a tenant's first few failures count against the destination. It therefore takes
several newly failing tenants to open its circuit breaker, and tenants that stay broken never do.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from redrive.domain.breaker import INTERNAL_PROBE_US, BreakerRules
from redrive.domain.breaker_evidence import ProbeCandidate
from redrive.domain.handlers import is_http_job, work_type_of
from redrive.domain.units import MINUTE, SECOND
from redrive.domain.worker_report import JobTally

SEVERAL: Final = 5
"""Number of tenants, failures or refusals that is no longer a coincidence."""
SLOW_FAILURE_US: Final = SECOND
"""Duration for which a failure occupies a slot to weigh as much as another failure."""
MAX_BLOCK_US: Final = 5 * SECOND
"""Longest time for which one Retry-After blocks all of an internal destination."""
FORGET_US: Final = 15 * MINUTE
"""Time without a failure after which a streak ends."""
_SAME_OUTAGE_US: Final = MINUTE
_SHORTEST_OUTAGE_US: Final = 10 * SECOND
_PROBE_SLOTS: Final = 3
"""Average number of slots that all the slowed work of a destination may occupy."""


@dataclass(slots=True)
class Streak:
    """The consecutive failures of one tenant's jobs of one handler."""

    tenant: str
    handler: str
    first_at: int
    last_at: int
    """The time of the latest failure, or 0 if the streak has ended."""
    failures: int = 0
    busy_us: int = 0
    slowed_at: int | None = None
    last_due_at: int = 0
    queues: tuple[tuple[int, ...], ...] = ()
    """The route, share and flow of each queue with postponed jobs. Without ``slowed_at``, they are being resumed."""


class Verdict(NamedTuple):
    """The consequences of one worker's report for a destination."""

    counted_failures: Counter[str]
    """The failures that count towards the circuit breaker, by handler."""
    is_overloaded: bool
    """Whether requests to slow down apply to the whole destination."""
    to_slow: list[JobTally]


class Streaks:
    """One destination's streaks, by tenant and handler. ``healthy_at`` is the latest success of work without one."""

    def __init__(self, streaks: Iterable[Streak], healthy_at: int = 0) -> None:
        self.by_work = {(streak.tenant, streak.handler): streak for streak in streaks}
        self.healthy_at = healthy_at

    @property
    def active(self) -> list[Streak]:
        """The streaks that have not ended."""
        return [streak for streak in self.by_work.values() if streak.last_at]

    def last_failures(self) -> dict[tuple[str, str], int]:
        """Return the time of the latest failure by tenant and work type."""
        return {(streak.tenant, work_type_of(streak.handler)): streak.last_at for streak in self.active}

    def start(self, now: int, tenant: str, handler: str) -> Streak:
        """Return a streak, starting it if necessary."""
        streak = self.by_work.setdefault((tenant, handler), Streak(tenant, handler, now, now))
        streak.first_at, streak.last_at = streak.first_at if streak.last_at else now, now
        return streak

    def ends_outage(self, now: int, jobs: Sequence[JobTally]) -> bool:
        """Return whether a report has an internal destination's first success after a period of only failures."""
        failing = [streak for streak in self.active if streak.last_at > self.healthy_at]
        since = max(self.healthy_at, min((streak.first_at for streak in failing), default=now))
        is_outage = now - since >= _SHORTEST_OUTAGE_US and sum(streak.failures for streak in failing) >= SEVERAL
        return is_outage and any(tally.succeeded and is_http_job(tally.handler) for tally in jobs)

    def judge(self, rules: BreakerRules, now: int, jobs: Sequence[JobTally], tenants: Collection[str]) -> Verdict:
        """Add a report's results, and divide the blame. ``tenants`` is a sample of the ledger's tenants."""
        counted = self._first_failures(rules, jobs)
        for tally in jobs:
            self._observe(now, tally)
        failed, active = [tally for tally in jobs if tally.failed], self.active
        new = [streak for streak in active if 0 <= now - streak.first_at < rules.window_us]
        has_healthy_work = 0 <= now - self.healthy_at < rules.window_us
        is_internal = any(is_http_job(tally.handler) for tally in jobs)
        has_other_work = not {streak.tenant for streak in active}.issuperset(tenants)
        is_narrow = has_healthy_work or (bool(new) and (has_other_work or (is_internal and len(active) == 1)))
        if not is_narrow:
            counted = Counter()
            for tally in failed:
                counted[tally.handler] += tally.failed
        refusals = sum(tally.throttled for tally in failed)
        is_overloaded = self._are_refusals_widespread(jobs, new) or (not is_narrow and refusals >= SEVERAL)
        may_slow = rules.enabled and (is_narrow or has_other_work or is_internal)
        crowding = self._crowding(rules, now, jobs)
        to_slow = [tally for tally in failed if may_slow and (tally in crowding or self._is_broken(rules, tally))]
        return Verdict(+counted, is_overloaded, to_slow)

    def probe_interval_us(self, rules: BreakerRules, tally: JobTally, slowed_count: int) -> int:
        """Return the time between two slowed jobs, if the destination has ``slowed_count`` slowed streaks."""
        shortest_us = min(rules.open_us, INTERNAL_PROBE_US) if is_http_job(tally.handler) else rules.open_us
        return max(shortest_us, min(tally.busy_us // tally.failed * slowed_count // _PROBE_SLOTS, rules.open_most_us))

    def choose_probe(
        self, tenants: Mapping[ProbeCandidate, str], failed_types: Mapping[str, int], opens: int
    ) -> ProbeCandidate:
        """Return the candidate whose tenant and type have gone longest without failing, and fail least elsewhere.

        ``tenants`` has each candidate's tenant, and ``failed_types`` the time at which each type last had its turn.
        Every other one of the breaker's ``opens`` prefers a tenant or type without any failure. Doing so every time
        would let a broken type's endless untried tenants take all probes.
        """
        last_failures = self.last_failures()
        by_tenant = Counter(tenant for tenant, _ in last_failures)
        by_type = Counter(work_type for _, work_type in last_failures)

        def rank(candidate: ProbeCandidate) -> tuple[int, bool, int, bool, int]:
            tenant, work_type = tenants[candidate], candidate.work_type
            failed_at = (
                last_failures.get((tenant, work_type), 0) if by_type[work_type] else failed_types.get(work_type, 0)
            )
            counts = by_tenant[tenant], by_type[work_type]
            return failed_at, opens % 2 == 1 and all(counts), sum(counts), candidate.is_retry, -candidate.seq

        best = min(tenants, key=rank)
        return min(c for c, tenant in tenants.items() if tenant == tenants[best] and c._replace(seq=best.seq) == best)

    def _are_refusals_widespread(self, jobs: Sequence[JobTally], new: Sequence[Streak]) -> bool:
        """Return whether several tenants with ``new`` streaks were refused at once, or without a success between."""
        refused = {tally.tenant for tally in jobs if tally.throttled} & {streak.tenant for streak in new}
        in_a_row = {streak.tenant for streak in new if streak.first_at > self.healthy_at}
        return bool(refused) and max(len(refused), len(in_a_row)) >= SEVERAL

    def _crowding(self, rules: BreakerRules, now: int, jobs: Sequence[JobTally]) -> set[JobTally]:
        """Return the slow failures, if several short streaks together occupy the slots as one long streak would."""
        slow = {tally for tally in jobs if not tally.succeeded and tally.busy_us >= tally.failed * SLOW_FAILURE_US}
        busy_us = [
            streak.busy_us
            for streak in self.active
            if streak.busy_us >= SLOW_FAILURE_US and now - streak.last_at < rules.window_us
        ]
        is_crowded = len(busy_us) >= SEVERAL and sum(busy_us) >= rules.volume * SLOW_FAILURE_US
        return slow if is_crowded and len(slow) > sum(tally.succeeded > 0 for tally in jobs) else set()

    def _first_failures(self, rules: BreakerRules, jobs: Sequence[JobTally]) -> Counter[str]:
        """Count by handler the failures that are within their tenant's part of the breaker's volume."""
        allowance = -(-rules.volume // SEVERAL)
        used: Counter[str] = Counter()
        for streak in self.active:
            used[streak.tenant] += streak.failures
        counted: Counter[str] = Counter()
        for tally in jobs:
            # Work that also succeeds starts a new streak in every report, so it must not outweigh its successes.
            limit = min(allowance - used[tally.tenant], tally.succeeded or allowance)
            counted[tally.handler] += max(0, min(tally.failed, limit))
            used[tally.tenant] += tally.failed
        return counted

    def _observe(self, now: int, tally: JobTally) -> None:
        streak = self.by_work.get((tally.tenant, tally.handler))
        if tally.failed:
            streak = self.start(now, tally.tenant, tally.handler)
            streak.failures += tally.failed
            streak.busy_us += tally.busy_us
        if streak is None:
            self.healthy_at = now
        elif tally.succeeded:
            if streak.slowed_at is not None and streak.failures:  # work that broke with it may be fixed too
                for other in self.by_work.values():
                    if abs(other.first_at - streak.first_at) <= _SAME_OUTAGE_US:
                        other.slowed_at = None
            streak.failures, streak.busy_us, streak.slowed_at = 0, 0, None
            streak.last_at = now if tally.failed else 0

    def _is_broken(self, rules: BreakerRules, tally: JobTally) -> bool:
        streak = self.by_work[tally.tenant, tally.handler]
        is_costly = streak.failures + streak.busy_us // SLOW_FAILURE_US >= rules.volume
        return streak.slowed_at is not None or (streak.failures >= SEVERAL and (is_costly or tally.throttled > 0))
