"""Finds the surges of handlers, destinations, tenants and customers' endpoints.

Nothing is stored for this. Each search reads the workers' statistics, and bounded samples of the deliveries.
"""

from __future__ import annotations

import json
import shlex
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterator, Sequence
from typing import Final, NamedTuple, TypeVar

from redrive.alerts.conditions import BY_MINUTE_US, Surge
from redrive.alerts.shares import MIN_FAILURES, Period, find_rise
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.handlers import ALERT, WEBHOOK
from redrive.domain.identity import derive_id
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.insight.health.records import BlockerCode, BlockerSeverity, WorkBlocker
from redrive.insight.health.wording import failing, of_tenant, tenant_option
from redrive.ledger.queries.ambiguity import find_recovery_options
from redrive.ledger.records import Count
from redrive.ledger.statements import sql
from redrive.ledger.stats.failures import destination_names, find_backlog, load_examples
from redrive.ledger.times import format_iso
from redrive.ledger.tx import Tx, int_array

K = TypeVar("K", bound=Hashable)
_HISTORY_US: Final = 7 * DAY
_REPORT_DELAY_US: Final = 2 * SECOND
"""Time by which the statistics can follow a failure."""
_RETRY_US: Final = 3 * MINUTE
"""Time that retries have to cure a failure before it counts."""
_CLUSTER_US: Final = 4 * MINUTE
_MAX_CLUSTER: Final = 100
"""Up to this many failures of one tenant within ``_CLUSTER_US`` count as one, as for an import with bad addresses."""
_OUTAGE_TENANTS: Final = 3
_MIN_STREAK: Final = 10
_LASTING_US: Final = 2 * DAY
_LASTING_FAILURES: Final = 30
"""A surge that has lasted ``_LASTING_US`` and has this many failures is the new normal."""
_QUIET_US: Final = 5 * MINUTE
_QUIET_INTERVALS: Final = 5
"""A surge is over after ``_QUIET_US`` and this many of its mean intervals without a failure."""
_MAX_DEAD: Final = 10_000
_MAX_RETRYING: Final = 2_000
_MAX_SCANNED: Final = 20_000
_MAX_SUBJECTS: Final = 50
_MAX_DESTINATIONS: Final = 10
_TENANT_SAMPLE: Final = 2_000
_DESTINATION_SAMPLE: Final = 5_000
_MAX_ENDPOINTS: Final = 1_000
_ENDPOINT_SAMPLE: Final = 50
_REMEDY: Final = "fix the cause, then recover the deliveries"


class _Failure(NamedTuple):
    """A dead letter, or a delivery that retries have not cured."""

    at: int
    seq: int
    handler: str
    destination: str
    tenant: str
    category: str


class _Rise(NamedTuple):
    recent: Period
    usual: Period
    failures: list[_Failure]

    @property
    def description(self) -> str:
        return f"now fails {self.recent.share:.1%} of the time, instead of the usual {self.usual.share:.1%}"


class _Endpoint(NamedTuple):
    id: str
    tenant: str
    name: str
    failing_since: int | None
    failures: int
    succeeded_at: int


class SurgeFinder:
    """Searches within one transaction, given the current ``incidents`` and the time of the previous search."""

    def __init__(self, tx: Tx, now: int, incidents: Sequence[WorkBlocker], searched_at: int) -> None:
        self._tx, self._now, self._searched_at = tx, now, searched_at
        self._failing = {blocker.name: blocker for blocker in incidents if blocker.code is BlockerCode.FAILING}
        self._reported: set[_Failure] = set()

    def in_own_work(self) -> list[Surge]:
        """Return the surges of handlers, of the team's destinations, and of single tenants' jobs."""
        dead = list(map(_Failure._make, self._tx.rows(sql("surge_dead_letters"), (_MAX_DEAD, ALERT))))
        oldest_at = max(self._now - _HISTORY_US, dead[-1].at if len(dead) == _MAX_DEAD else 0)
        recent = [failure for failure in dead if failure.handler and failure.at >= oldest_at]
        failures = sorted(recent + self._read_retrying())
        surges = list(self._in_jobs([failure for failure in failures if failure.handler != WEBHOOK]))
        return surges + list(self._in_destinations(failures, oldest_at))

    def _in_jobs(self, jobs: Sequence[_Failure]) -> Iterator[Surge]:
        """Yield one surge for each outage: the tenant's if only one is affected, and otherwise the handler's."""
        streaks = dict(self._find_streaks(jobs))
        for (handler, category), rise in self._find_handler_rises(jobs):
            tenants = [tenant for name, tenant in streaks if name == handler]
            is_one_tenant = len(tenants) == 1 and tenants != [DEFAULT_TENANT]
            others = [job for job in rise.failures if not (is_one_tenant and job.tenant in tenants)]
            if self._is_confirmed(rise, others):
                summary = f"handler {handler} {rise.description}"
                yield self._build("handler", handler, None, summary, rise.failures, rise.recent.start_at, category)
                if rise.recent.is_outage:
                    streaks = {key: streak for key, streak in streaks.items() if key[0] != handler}
        for (handler, tenant), streak in streaks.items():
            summary = f"handler {handler}{of_tenant(tenant)} has failed all of its last {len(streak):,} jobs"
            yield self._build("handler", handler, tenant, summary, streak, streak[0].at)

    def _read_retrying(self) -> list[_Failure]:
        """Return the deliveries that keep failing, where that is an incident and not a requested wait."""
        if not self._failing:
            return []
        seqs, _ = find_backlog(self._tx, self._now, None, _MAX_RETRYING, _MAX_SCANNED)
        rows = self._tx.rows(sql("surge_retrying"), (int_array(self._tx, seqs), self._now - _RETRY_US))
        return [
            failure
            for failure in map(_Failure._make, rows)
            if not self._failing.keys().isdisjoint((failure.handler, failure.destination, failure.tenant))
        ]

    def _candidates(
        self, failures: Sequence[_Failure], key: Callable[[_Failure], K], minimum: int, limit: int
    ) -> dict[K, list[_Failure]]:
        """Group failures by subject, and return the subjects with enough of them that failed most recently."""
        groups = defaultdict(list)
        for failure in failures:
            groups[key(failure)].append(failure)
        active = [item for item in groups.items() if len(item[1]) >= minimum and not self._is_quiet(item[1])]
        return dict(sorted(active, key=lambda item: -item[1][-1].at)[:limit])

    def _is_quiet(self, failures: Sequence[_Failure]) -> bool:
        interval_us = (failures[-1].at - failures[0].at) // len(failures)
        return self._searched_at - failures[-1].at > max(_QUIET_US, _QUIET_INTERVALS * interval_us)

    def _is_current(self, failures: Sequence[_Failure]) -> bool:
        is_lasting = self._now - failures[0].at > _LASTING_US and len(failures) >= _LASTING_FAILURES
        return not (is_lasting or self._is_quiet(failures))

    def _is_confirmed(self, rise: _Rise, failures: Sequence[_Failure]) -> bool:
        """Return whether a rise remains without its clusters, and without the failed attempts that retries cured."""
        times = defaultdict(list)
        for failure in failures:
            times[failure.tenant].append(failure.at)
        count = len(failures)
        is_widespread = len(times) >= _OUTAGE_TENANTS or DEFAULT_TENANT in times
        if not (is_widespread and count >= rise.recent.succeeded * _MIN_STREAK):
            count -= sum(_largest_cluster(own) - 1 for own in times.values())
        return rise.recent._replace(failed=count).surges_above(rise.usual) and self._is_current(failures)

    def _find_streaks(self, jobs: Sequence[_Failure]) -> Iterator[tuple[tuple[str, str], list[_Failure]]]:
        """Yield each handler and tenant whose jobs have all begun to fail, with those failures."""
        candidates = self._candidates(jobs, lambda job: (job.handler, job.tenant), _MIN_STREAK, _MAX_SUBJECTS)
        for (handler, tenant), failures in candidates.items():
            params = (tenant, handler, max(failure.seq for failure in failures), _TENANT_SAMPLE)
            ((succeeded_seq, has_older),) = self._tx.rows(sql("surge_tenant_success"), params)
            streak = [failure for failure in failures if failure.seq > (succeeded_seq or 0)]
            if len(streak) < _MIN_STREAK or not self._is_current(streak):
                continue
            has_always_failed = succeeded_seq is None and (has_older or self._now - streak[0].at > DAY)
            is_cluster = tenant != DEFAULT_TENANT and _largest_cluster([job.at for job in streak]) == len(streak)
            if not (has_always_failed or is_cluster):
                yield (handler, tenant), streak

    def _find_handler_rises(self, jobs: Sequence[_Failure]) -> Iterator[tuple[tuple[str, str], _Rise]]:
        """Compare each category of failure separately, so that frequent retries do not hide rare rejections."""
        candidates = self._candidates(jobs, lambda job: (job.handler, job.category), MIN_FAILURES, _MAX_SUBJECTS)
        if not candidates:
            return
        handlers = json.dumps({handler: None for handler, _ in candidates})
        rows = defaultdict(list)
        for handler, start_at, succeeded, categories in self._tx.rows(
            sql("surge_handler_periods"), (handlers, self._minutes_since)
        ):
            rows[handler].append((start_at, succeeded, json.loads(categories)))
        for (handler, category), failures in candidates.items():
            failed, successes = Counter[int](), Counter[int]()
            for start_at, succeeded, counts in rows[handler]:
                failed[start_at] += counts.get(category, 0)
                successes[start_at] += succeeded
            if rise := _find_rise(failed, successes, failures):
                yield (handler, category), rise

    def _in_destinations(self, failures: Sequence[_Failure], oldest_at: int) -> Iterator[Surge]:
        """Yield the surges that those of handlers and tenants do not explain. Failures are known from ``oldest_at``."""
        addressed = [failure for failure in failures if failure.destination]
        candidates = self._candidates(addressed, lambda failure: failure.destination, MIN_FAILURES, _MAX_DESTINATIONS)
        names = destination_names(self._tx, candidates)
        for destination, own in candidates.items():
            params = (destination, max(failure.seq for failure in own), _DESTINATION_SAMPLE, oldest_at)
            rows = self._tx.rows(sql("surge_destination_successes"), params)
            successes = Counter[int]()
            for minute, count in rows:
                successes[self._period_of(minute)] += count
            sampled_at = min((minute for minute, _ in rows), default=self._now)
            failed = Counter(self._period_of(failure.at) for failure in own if failure.at >= sampled_at)
            rise = _find_rise(failed, successes, own)
            if rise and self._is_confirmed(rise, [item for item in rise.failures if item not in self._reported]):
                owner, name = names.get(destination, ("", destination))
                summary = f"destination {name}{of_tenant(owner)} {rise.description}"
                yield self._build(
                    "destination", destination, owner or None, summary, rise.failures, rise.recent.start_at
                )

    @property
    def _minutes_since(self) -> int:
        return (self._now - BY_MINUTE_US) // HOUR * HOUR

    def _period_of(self, at: int) -> int:
        return at - at % (MINUTE if at >= self._minutes_since else HOUR)

    def _build(
        self,
        scope: str,
        name: str,
        tenant: str | None,
        summary: str,
        failures: Sequence[_Failure],
        since_at: int,
        category: str = "",
    ) -> Surge:
        self._reported.update(failures)
        newest, first_at = failures[-1].seq, failures[0].at
        options = f"--{scope} {shlex.quote(name)}{tenant_option(tenant)}"
        options += f" --category {category}" if category else ""
        option = find_recovery_options(self._tx, [newest])[newest]
        command = f"redrive recover {options} --since {format_iso(first_at)}{option}"
        return _surge(
            scope,
            name,
            tenant,
            min(since_at, first_at),
            Count(len(failures)),
            summary=summary + (f" (category {category})" if category else ""),
            remedy=failing(name, summary, command).remedy,
            command=command,
            delivery=load_examples(self._tx, [newest]).get(newest, (None,))[0],
            detail=category,
        )

    def at_endpoints(self) -> list[Surge]:
        """Return a summary and the affected endpoints, if most of the healthy ones have begun to fail together."""
        oldest_at = self._now - _LASTING_US
        if not (self._failing or self._tx.rows(sql("surge_any_streak"), (oldest_at,))):
            return []
        rows = self._tx.rows(sql("surge_endpoints"), (_MAX_ENDPOINTS, _ENDPOINT_SAMPLE))
        endpoints = [self._with_incident(_Endpoint._make(row)) for row in rows]
        starts = {row.failing_since for row in endpoints if row.failing_since and row.failing_since > oldest_at}
        for since_at in sorted({at - at % MINUTE for at in starts})[-_MAX_SUBJECTS:]:
            if failed := self._fail_together(endpoints, since_at):
                return list(self._describe_endpoints(failed))
        return []

    def _with_incident(self, endpoint: _Endpoint) -> _Endpoint:
        """Count an endpoint as failing while one event type keeps failing there, although others succeed."""
        incident = self._failing.get(endpoint.id)
        if incident is None or endpoint.succeeded_at <= incident.since_at:
            return endpoint
        return endpoint._replace(failing_since=incident.since_at, failures=incident.waiting.count, succeeded_at=0)

    def _fail_together(self, endpoints: Sequence[_Endpoint], since_at: int) -> list[_Endpoint]:
        """Return the endpoints that have failed since a time, if they are most of those that have been tried since."""
        if self._now - since_at < _RETRY_US + MINUTE:
            return []
        healthy = [row for row in endpoints if row.failing_since is None or row.failing_since >= since_at]
        succeeding = [row for row in healthy if row.succeeded_at >= since_at + MINUTE]
        failed = [
            row
            for row in healthy
            if row.failing_since and row.failing_since <= self._now - MINUTE and row.succeeded_at < since_at + MINUTE
        ]
        active = sum(bool(row.failing_since) or row.succeeded_at > self._now - _HISTORY_US for row in healthy)
        is_most = len(failed) > len(succeeding) and len(failed) >= min(MIN_FAILURES, active // 2 + 1)
        return failed if is_most and sum(row.failures for row in failed) >= MIN_FAILURES else []

    def _describe_endpoints(self, failed: Sequence[_Endpoint]) -> Iterator[Surge]:
        since_at = min(row.failing_since or self._now for row in failed)
        summary = "most of the customers' endpoints that were healthy now fail"
        remedy = "check your last deploy, the signing secrets and the network; list the failures"
        yield _surge("handler", WEBHOOK, None, since_at, Count(0), summary, remedy, "redrive failures")
        for row in failed:
            summary = f"destination {row.name}{of_tenant(row.tenant)} is failing"
            waiting = self._failing[row.id].waiting if row.id in self._failing else Count(1, more=True)
            command = f"redrive recover --destination {row.id}"
            yield _surge("destination", row.id, row.tenant, since_at, waiting, summary, _REMEDY, command)


def _find_rise(failed: Counter[int], succeeded: Counter[int], failures: Sequence[_Failure]) -> _Rise | None:
    """Return a rise in the counts by period, the usual results, and those of the ``failures`` that belong to it."""
    periods = [Period(at, failed[at], succeeded[at]) for at in sorted(failed + succeeded)]
    if (result := find_rise(periods)) is None:
        return None
    return _Rise(*result, [failure for failure in failures if failure.at >= result[0].start_at - _REPORT_DELAY_US])


def _largest_cluster(times: Sequence[int]) -> int:
    """Return the size of the largest cluster among one tenant's sorted failure times."""
    return min(_MAX_CLUSTER, max(bisect_right(times, at + _CLUSTER_US) - index for index, at in enumerate(times)))


def _surge(
    scope: str,
    name: str,
    tenant: str | None,
    since_at: int,
    waiting: Count,
    summary: str,
    remedy: str,
    command: str,
    *,
    delivery: str | None = None,
    detail: str = "",
) -> Surge:
    return Surge(
        id=f"blk_{derive_id('blocker', 'surge', scope, name, tenant or '', detail)[:8].hex()}",
        code=BlockerCode.FAILING,
        severity=BlockerSeverity.INCIDENT,
        scope=scope,
        name=name,
        tenant=tenant,
        since_at=since_at,
        waiting=waiting,
        summary=summary,
        remedy=remedy,
        command=command,
        delivery=delivery,
    )
