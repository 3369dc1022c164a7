"""Finds the surges of handlers, destinations, tenants and customers' endpoints.

Nothing is stored for this. Each search reads the workers' statistics and recent deliveries. The subjects share a budget
of deliveries to read, so that those which always fail cannot displace the others.
"""

from __future__ import annotations

import json
import math
import shlex
from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeVar

from redrive.alerts.conditions import PartialSurge, Surge
from redrive.alerts.notices import shorten
from redrive.alerts.shares import MIN_FAILURES, MIN_STREAK, Period, Rise, find_rise, has_doubled
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.handlers import ALERT, WEBHOOK
from redrive.domain.identity import derive_id
from redrive.domain.release import DEFAULT_CANARY_SIZE, HALT_PERCENT
from redrive.domain.units import DAY, HOUR, MINUTE
from redrive.insight.health.records import BlockerCode, BlockerSeverity, WorkBlocker
from redrive.insight.health.wording import failing, of_tenant, tenant_option
from redrive.ledger.queries.ambiguity import find_recovery_options
from redrive.ledger.records import Count
from redrive.ledger.statements import sql
from redrive.ledger.stats.attempt_history import complete_since
from redrive.ledger.stats.failures import destination_names, find_backlog, load_examples
from redrive.ledger.times import format_iso
from redrive.ledger.tx import Tx, int_array

K = TypeVar("K", bound=Hashable)
T = TypeVar("T")
_HISTORY_US: Final = 7 * DAY
_LASTING_US: Final = 2 * DAY
_LASTING_FAILURES: Final = 30
"""A surge that has lasted ``_LASTING_US`` and has this many failures is the new normal."""
_RETRY_US: Final = 3 * MINUTE
"""Time that retries have to cure a failure before it counts."""
_CLUSTER_US: Final = 4 * MINUTE
_MAX_CLUSTER: Final = 100
_OUTAGE_TENANTS: Final = 3
_MAX_SCANNED: Final = 100_000
"""Number of dead letters to scan, and of deliveries that the subjects of one kind share."""
_MAX_SAMPLE: Final = 2_000
"""Number of deliveries that are read of one subject, or of the retrying ones."""
_SMALL_SAMPLE: Final = 100
"""The most deliveries that are read of an endpoint, and the fewest of a tenant."""
_MAX_LISTED: Final = 100
_ALL_TYPES: Final = ""
_MAX_HALT_PERCENT: Final = 90


class _Failure(NamedTuple):
    """A dead letter, or a delivery that retries have not cured."""

    at: int
    seq: int
    handler: str
    destination: str
    tenant: str
    category: str
    is_replayed: bool = False
    delay_us: int = 0
    """Time from ``at`` until it counted as a failure."""


_Streaks = dict[tuple[str, str], list[_Failure]]
"""The failures since the last success, by handler and tenant."""


class _Result(NamedTuple):
    """When a destination's delivery succeeded or first failed."""

    at: int
    destination: str
    event_type: str | None
    failed_attempts: int
    """0 for a success."""
    status: int | None


class _Endpoint(NamedTuple):
    """An endpoint's failed requests since its last success, of all event types or of one."""

    id: str
    tenant: str
    name: str
    newest_seq: int
    failing_since: int | None
    failed_attempts: int
    succeeded_at: int = 0


class SurgeFinder:
    """Searches within one transaction, given the current ``incidents`` and the time of the previous search."""

    def __init__(self, tx: Tx, now: int, incidents: Sequence[WorkBlocker], searched_at: int) -> None:
        self._tx, self._now, self._searched_at = tx, now, searched_at
        self._failing = {blocker.name for blocker in incidents if blocker.code is BlockerCode.FAILING}
        self._minutes_since = (now - 2 * HOUR) // HOUR * HOUR

    def in_own_work(self) -> list[Surge]:
        """Return the surges of handlers, single tenants' jobs and the team's destinations. Each outage has one."""
        history = self._read_failures()
        failures = [failure for failure in history if not failure.is_replayed]
        jobs = [failure for failure in failures if failure.handler != WEBHOOK]
        streaks, surges, reported = self._find_streaks(jobs), [], set[_Failure]()
        for (handler, category), rise, own in self._find_handler_rises(jobs, history):
            tenants = [tenant for name, tenant in streaks if name == handler]
            is_one_tenant = len(tenants) == 1 and tenants != [DEFAULT_TENANT]
            if self._is_confirmed(rise, [job for job in own if not (is_one_tenant and job.tenant in tenants)]):
                surges.append(self._build("handler", handler, handler, None, own, rise, category))
                reported.update(own)
                if rise.recent.is_outage:
                    streaks = {key: streak for key, streak in streaks.items() if key[0] != handler}
        for (handler, tenant), streak in sorted(streaks.items(), key=lambda item: item[1][0])[-_MAX_LISTED:]:
            surges.append(self._build("handler", handler, handler, tenant, streak))
            reported.update(streak)
        for destination, rise, own in self._find_destination_rises(failures):
            if self._is_confirmed(rise, [failure for failure in own if failure not in reported]):
                owner, name = destination_names(self._tx, [destination]).get(destination, ("", destination))
                surges.append(self._build("destination", destination, name, owner or None, own, rise))
        return surges

    def _read_failures(self) -> list[_Failure]:
        """Return the dead letters, and the retrying deliveries of ``failing`` incidents, oldest first."""
        rows = self._tx.rows(sql("surge_dead_letters"), (_MAX_SCANNED, ALERT, self._now - _HISTORY_US))
        failures = [_Failure(*row) for row in rows]
        if self._failing:
            seqs, _ = find_backlog(self._tx, self._now, None, _MAX_SAMPLE, _MAX_SCANNED)
            retrying = self._tx.rows(sql("surge_retrying"), (int_array(self._tx, seqs), self._now - _RETRY_US))
            failing = (_Failure(*row) for row in retrying if not self._failing.isdisjoint(row[2:5]))
            failures += (failure._replace(delay_us=_RETRY_US) for failure in failing)
        return sorted(failures)

    def _read_results(self, anchors: Mapping[str, int], max_sample: int) -> list[_Result]:
        """Return the results around one seq of each destination, as far back as retention has deleted none."""
        if not anchors:
            return []
        params = (json.dumps(anchors), _sample_size(2 * len(anchors), max_sample))
        oldest_at = max(self._now - _HISTORY_US, complete_since(self._tx))
        rows = self._tx.rows(sql("surge_destination_results"), params)
        return sorted((_Result._make(row) for row in rows if (row[0] or 0) >= oldest_at), key=lambda row: row.at)

    def _read_periods(self, handlers: Iterable[str]) -> dict[str, list[Sequence[Any]]]:
        """Return each handler's statistics: its name, a period's start, its successes and its failures by category."""
        names = dict.fromkeys(handlers)
        rows = self._tx.rows(sql("surge_handler_periods"), (json.dumps(names), self._minutes_since)) if names else []
        return _group(rows, lambda row: row[0])

    def _candidates(
        self, failures: Iterable[_Failure], key: Callable[[_Failure], K], minimum: int
    ) -> dict[K, list[_Failure]]:
        """Group failures by subject, and return the subjects that have enough of them and still fail."""
        groups = _group(failures, key).items()
        return {subject: own for subject, own in groups if len(own) >= minimum and not self._is_quiet(own)}

    def _is_quiet(self, failures: Sequence[_Failure | _Result]) -> bool:
        """Return whether no failure has come for five minutes, and for five of the mean intervals between them."""
        interval_us = (failures[-1].at - failures[0].at) // len(failures)
        return self._searched_at - failures[-1].at > 5 * max(MINUTE, interval_us)

    def _is_current(self, failures: Sequence[_Failure]) -> bool:
        is_lasting = len(failures) >= _LASTING_FAILURES and self._now - failures[0].at > _LASTING_US
        return not (is_lasting or self._is_quiet(failures))

    def _is_confirmed(self, rise: Rise, failures: Sequence[_Failure]) -> bool:
        """Return whether a rise remains without its clusters, and without the failed attempts that retries cured."""
        by_tenant, count = _group(failures, lambda failure: failure.tenant), len(failures)
        is_widespread = len(by_tenant) >= _OUTAGE_TENANTS or DEFAULT_TENANT in by_tenant
        if not (is_widespread and count >= rise.recent.succeeded * MIN_STREAK):
            count -= sum(_largest_cluster(own) - 1 for own in by_tenant.values())
        return rise.recent._replace(failed=count).surges_above(rise.usual) and self._is_current(failures)

    def _find_handler_rises(
        self, jobs: Sequence[_Failure], history: Sequence[_Failure]
    ) -> Iterator[tuple[tuple[str, str], Rise, list[_Failure]]]:
        """Compare each category of failure separately, so that frequent retries do not hide rare rejections."""
        candidates = self._candidates(jobs, lambda job: (job.handler, job.category), MIN_FAILURES)
        rows = self._read_periods(handler for handler, _ in candidates)
        if not rows:
            return
        unscanned = self._tx.rows(sql("surge_unscanned_death"), (_MAX_SCANNED,))
        known_at = max(self._now - _HISTORY_US, complete_since(self._tx), *(at for (at,) in unscanned))
        known_at = self._period_start(known_at)
        known = _group(history, lambda job: (job.handler, job.category))
        for subject, failures in candidates.items():
            attempts = self._sum_periods(
                Period(at, json.loads(categories).get(subject[1], 0), succeeded)
                for _, at, succeeded, categories in rows.get(subject[0], ())
            )
            counts = _count_jobs(
                attempts, [self._period_start(job.at + job.delay_us) for job in known[subject]], known_at
            )
            for _, rise, own in self._find_rise(subject, counts, failures):
                # Earlier jobs that retries cured late have left no failure, so retrying ones alone prove no rise.
                if own and (not own[-1].delay_us or has_doubled(attempts, self._period_start(own[0].at))):
                    yield subject, rise, own

    def _find_destination_rises(self, failures: Sequence[_Failure]) -> Iterator[tuple[str, Rise, list[_Failure]]]:
        addressed = (failure for failure in failures if failure.destination)
        candidates = self._candidates(addressed, lambda failure: failure.destination, MIN_FAILURES)
        anchors = {destination: max(failure.seq for failure in own) for destination, own in candidates.items()}
        for destination, results in _group(self._read_results(anchors, _MAX_SAMPLE), lambda row: row[1]).items():
            counts = (Period(row.at, row.failed_attempts > 0, row.failed_attempts == 0) for row in results)
            yield from self._find_rise(destination, counts, candidates[destination])

    def _find_rise(
        self, subject: K, counts: Iterable[Period], failures: Sequence[_Failure]
    ) -> Iterator[tuple[K, Rise, list[_Failure]]]:
        """Apply the rule to a subject's counts, and add the rise's ``failures``."""
        if rise := find_rise(self._sum_periods(counts)):
            since_at = rise.recent.start_at
            yield subject, rise, [failure for failure in failures if failure.at + failure.delay_us >= since_at]

    def _sum_periods(self, counts: Iterable[Period]) -> list[Period]:
        failed, succeeded = Counter[int](), Counter[int]()
        for at, failed_count, succeeded_count in counts:
            failed[self._period_start(at)] += failed_count
            succeeded[self._period_start(at)] += succeeded_count
        return [Period(at, failed[at], succeeded[at]) for at in sorted(failed + succeeded)]

    def _period_start(self, at: int) -> int:
        """Return the start of a time's minute, or of its hour if it is old."""
        return at - at % (MINUTE if at >= self._minutes_since else HOUR)

    def _find_streaks(self, jobs: Sequence[_Failure]) -> _Streaks:
        """Return the failures of each handler and tenant whose jobs succeeded before, and now all fail."""
        candidates = self._candidates(jobs, lambda job: (job.handler, job.tenant), MIN_STREAK)
        anchors = [[*subject, max(failure.seq for failure in own)] for subject, own in candidates.items()]
        params = (json.dumps(anchors), max(_sample_size(len(anchors), _MAX_SAMPLE), _SMALL_SAMPLE))
        streaks, steady = {}, set()
        for handler, tenant, seq in self._tx.rows(sql("surge_tenant_successes"), params) if anchors else []:
            if seq is None:
                steady.add((handler, tenant))
                continue
            streak = [job for job in candidates[handler, tenant] if job.seq > seq]
            is_long = len(streak) >= MIN_STREAK and (tenant == DEFAULT_TENANT or _largest_cluster(streak) < len(streak))
            if is_long and self._is_current(streak):
                streaks[handler, tenant] = streak
        return self._without_shared(streaks, [job for job in jobs if (job.handler, job.tenant) not in steady])

    def _without_shared(self, streaks: _Streaks, jobs: Sequence[_Failure]) -> _Streaks:
        """Leave out the streaks during which most other jobs failed too, as in an outage that has just ended."""
        periods, failures = self._read_periods(handler for handler, _ in streaks), _group(jobs, lambda job: job.handler)
        remaining = {}
        for (handler, tenant), streak in streaks.items():
            others = (
                bisect_right(failures[handler], streak[-1]) - bisect_left(failures[handler], streak[0]) - len(streak)
            )
            succeeded = sum(
                row[2] for row in periods.get(handler, ()) if streak[0].at <= row[1] < streak[-1].at - MINUTE
            )
            if others < max(MIN_STREAK, succeeded):
                remaining[handler, tenant] = streak
        return remaining

    def _build(
        self,
        scope: str,
        name: str,
        label: str,
        tenant: str | None,
        failures: Sequence[_Failure],
        rise: Rise | None = None,
        category: str = "",
    ) -> Surge:
        summary = f"{scope} {label}{of_tenant(tenant) if tenant else ''} " + (
            f"now fails {rise.recent.share:.1%} of the time, instead of the usual {rise.usual.share:.1%}"
            if rise
            else f"has failed all of its last {len(failures):,} jobs"
        )
        newest, since_at = failures[-1].seq, failures[0].at
        options = f"--{scope} {shlex.quote(name)}{tenant_option(tenant)}"
        options += f" --category {category}" if category else ""
        option = find_recovery_options(self._tx, [newest])[newest]
        # Only "replay" has the option, and only "recover" retries waiting deliveries.
        halt = _halt_option(rise) if rise and not any(failure.delay_us for failure in failures) else ""
        command = f"redrive {'replay' if halt else 'recover'} {options} --since {format_iso(since_at)}{option}{halt}"
        return _surge(
            scope,
            name,
            tenant,
            since_at,
            Count(len(failures)),
            summary=summary + (f" (category {category})" if category else ""),
            remedy=failing(name, summary, command).remedy,
            command=command,
            delivery=load_examples(self._tx, [newest]).get(newest, (None,))[0],
            detail=category,
            is_partial=rise is not None and not rise.recent.is_outage,
        )

    def at_endpoints(self) -> list[Surge]:
        """Return a summary and some affected endpoints, if most healthy ones fail together, at least for one type."""
        rows = self._tx.rows(sql("surge_endpoints"), (self._now - _LASTING_US - DAY,))
        endpoints = {endpoint.id: endpoint for endpoint in (_Endpoint(*row) for row in rows)}
        results = self._read_results({row.id: row.newest_seq for row in endpoints.values()}, _SMALL_SAMPLE)
        succeeded_at = {result.destination: result.at for result in results if not result.failed_attempts}
        states = [row._replace(succeeded_at=succeeded_at.get(row.id, 0)) for row in endpoints.values()]
        surging = {_ALL_TYPES: self._fail_together(states, 1)}
        minimum = min(2, sum(row.failing_since is None for row in states))  # a type's only subscriber is one of many
        for event_type, own in _group(results, lambda result: result.event_type).items():
            failures = [result for result in own if result.failed_attempts]
            if event_type and failures and (surging[_ALL_TYPES] or not self._is_quiet(failures)):
                by_endpoint = _group(own, lambda result: result.destination)
                states = [_state_after(endpoints[endpoint], sent) for endpoint, sent in by_endpoint.items()]
                surging[event_type] = self._fail_together(states, minimum)
        types = sorted(event_type for event_type, failed in surging.items() if event_type and failed)
        if surging[_ALL_TYPES] and len(types) != 1:
            types = []
        failed = {row.id: row for event_type in (*types, _ALL_TYPES) for row in surging[event_type]}
        statuses = Counter(
            result.status
            for result in results
            if result.failed_attempts
            and result.destination in failed
            and result.at > failed[result.destination].succeeded_at
            and (not types or result.event_type in types)
        )
        status = max(statuses, key=statuses.__getitem__, default=None)
        return (
            list(_describe_endpoints(list(failed.values()), shorten(", ".join(types), 200), status)) if failed else []
        )

    def _fail_together(self, endpoints: Sequence[_Endpoint], minimum: int) -> list[_Endpoint]:
        """Return the endpoints that have begun to fail since some time, if they are most of those tried since."""
        successes = sorted(row.succeeded_at for row in endpoints)
        starts = [
            (row.failing_since, row)
            for row in endpoints
            if row.failing_since and self._now - _LASTING_US < row.failing_since <= self._now - MINUTE
        ]
        for since_at in sorted({at - at % MINUTE for at, _ in starts})[-_MAX_LISTED:]:
            succeeding = len(successes) - bisect_left(successes, since_at + MINUTE)
            if since_at > self._now - _RETRY_US - MINUTE or succeeding >= len(starts):
                continue
            failed = [row for at, row in starts if at >= since_at and row.succeeded_at < since_at + MINUTE]
            working = [row.succeeded_at for row in endpoints if row.failing_since is None]
            succeeding += sum(since_at <= at < since_at + MINUTE for at in working)
            in_use = len(failed) + sum(at > since_at - DAY for at in working)
            is_most = len(failed) >= max(minimum, succeeding + 1, min(MIN_FAILURES, in_use // 2 + 1))
            if is_most and sum(row.failed_attempts for row in failed) >= MIN_FAILURES:
                return failed
        return []


def _count_jobs(attempts: Sequence[Period], failed_at: Sequence[int], known_at: int) -> Iterator[Period]:
    """Count failed jobs instead of ``attempts``. Until ``known_at`` some may be missing, so estimate those."""
    known = [Period(at, 1) for at in failed_at if at > known_at]
    known_attempts = sum(period.failed for period in attempts if period.start_at > known_at)
    jobs_per_attempt = len(known) / known_attempts if len(known) < known_attempts else 1
    yield from known
    for period in attempts:
        yield period._replace(failed=0 if period.start_at > known_at else round(period.failed * jobs_per_attempt))


def _halt_option(rise: Rise) -> str:
    """Return the option that lets a replay pass the jobs that would have failed anyway, with a margin for chance."""
    share = rise.usual.share / rise.recent.share
    percent = math.ceil(100 * (share + 3 * math.sqrt(share * (1 - share) / DEFAULT_CANARY_SIZE)))
    return f" --halt-at {min(percent, _MAX_HALT_PERCENT)}" if percent > HALT_PERCENT else ""


def _state_after(endpoint: _Endpoint, results: Sequence[_Result]) -> _Endpoint:
    """Return an endpoint's state for one event type, given the sorted results of that type."""
    succeeded_at = max((result.at for result in results if not result.failed_attempts), default=0)
    failures = [result for result in results if result.at > succeeded_at]
    since_at = min(failures[0].at, endpoint.failing_since or failures[0].at) if failures else None
    attempts = sum(failure.failed_attempts for failure in failures)
    return endpoint._replace(failing_since=since_at, failed_attempts=attempts, succeeded_at=succeeded_at)


def _describe_endpoints(failed: Sequence[_Endpoint], types: str, status: int | None) -> Iterator[Surge]:
    since_at = min(row.failing_since or 0 for row in failed)
    events = f" for events of type {types}" if types else ""
    summary = f"most of the customers' endpoints that were healthy now fail{events}"
    summary += f", most often with HTTP {status}" if status else ""
    remedy = "check your last deploy, the signing secrets and the network; list the failures"
    command = "redrive failures"
    yield _surge(
        "handler", WEBHOOK, None, since_at, Count(0), summary, remedy, command, detail=types, is_partial=bool(types)
    )
    for row in failed[:_MAX_SAMPLE]:
        summary = f"destination {row.name}{of_tenant(row.tenant)} is failing{events}"
        remedy, command = "fix the cause, then recover the deliveries", f"redrive recover --destination {row.id}"
        yield _surge("destination", row.id, row.tenant, since_at, Count(1, more=True), summary, remedy, command)


def _group(items: Iterable[T], key: Callable[[T], K]) -> dict[K, list[T]]:
    groups = defaultdict(list)
    for item in items:
        groups[key(item)].append(item)
    return groups


def _sample_size(subject_count: int, max_sample: int) -> int:
    """Return each subject's part of the budget of deliveries to read."""
    return min(max_sample, max(MIN_FAILURES, _MAX_SCANNED // max(subject_count, 1)))


def _largest_cluster(failures: Sequence[_Failure]) -> int:
    """Return the most of one tenant's sorted failures that count as one, as for an import with bad addresses."""
    times = [failure.at for failure in failures]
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
    is_partial: bool = False,
) -> Surge:
    return (PartialSurge if is_partial else Surge)(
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
