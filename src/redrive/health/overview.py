"""Queries behind the overview page: the main problem, destination health and dead-letter counts.

All queries are bounded and use one snapshot. If a tenant is given, other tenants' work is neither read nor counted.
"""

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from typing import Final, NamedTuple

from redrive.domain.handlers import executor_of
from redrive.domain.limits import GateKind
from redrive.health import destination_health
from redrive.health.blockers.records import BlockerCode, BlockerSeverity, BlockerTotal, HealthReport
from redrive.health.blockers.survey import MAX_BLOCKERS, survey_health
from redrive.health.destination_health import ResponseSummary, TimeBucket
from redrive.health.destination_state import DestinationStatus, classify_status, read_destinations
from redrive.health.destination_survey import DestinationSurvey
from redrive.health.failures.snapshot import CurrentFailures
from redrive.health.situation import (
    DestinationSummary,
    HealthLevel,
    OverallStatus,
    SystemSummary,
)
from redrive.ledger.base import Ledger
from redrive.ledger.limits import pauses
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.queries.own_reasons import without_reasons
from redrive.ledger.records import NONE, Count, PauseView
from redrive.ledger.statements import ledger_now, prefer_index_scans, sql
from redrive.ledger.stats import fleet, load
from redrive.ledger.stats.cached_reads import with_cached_reads
from redrive.ledger.stats.failures import latest_success_at
from redrive.ledger.stats.load import WaitCondition
from redrive.ledger.stats.replays import list_stopped
from redrive.ledger.tables import pools
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.tx import Tx
lazy from redrive.ledger.queries import search

_HISTORY: Final = 3_000
"""Number of deliveries sampled for a history chart."""
_MAX_FAILURES: Final = 50
"""Number of failure groups in a summary."""
_MAX_DEAD: Final = 10_000_000
_MAX_BLOCKERS: Final = 12
_STATUSES: Final = {
    BlockerCode.NO_WORKER: OverallStatus.NO_WORKER,
    BlockerCode.UNSERVED: OverallStatus.UNSERVED,
    BlockerCode.FAILING: OverallStatus.FAILING,
    BlockerCode.SLOWED: OverallStatus.FAILING,
    BlockerCode.BREAKER_OPEN: OverallStatus.FAILING,
    BlockerCode.SECRETS_EXPIRED: OverallStatus.FAILING,
    BlockerCode.DEAD_LETTERS: OverallStatus.FINE,  # only those of the time window count
}
_KEPT_BACK_CODES: Final = (BlockerCode.PAUSED, BlockerCode.DISABLED, BlockerCode.THROTTLED)
_QUEUE_CODES: Final = (BlockerCode.NOT_STARTING, BlockerCode.RATE, BlockerCode.CONCURRENCY)


class DestinationPage(NamedTuple):
    """One page of a search for destinations."""

    rows: Sequence[DestinationSummary]
    total: int
    """Number of matches on all pages."""
    all_counts: Counter[DestinationStatus]
    """Number of destinations with each status, whether or not they match."""
    match_counts: Counter[DestinationStatus]
    """The same for the destinations that match the words."""


class _Workload(NamedTuple):
    """The unfinished deliveries of all tenants, or of one."""

    due: Count
    oldest_due_us: int | None
    running: Count
    has_deliveries: bool
    """Whether any delivery was ever accepted."""
    startable: Count | None = None
    """Not set for one tenant."""


class Overview:
    """System and destination health. Methods block; from a coroutine, use ``asyncio.to_thread``."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    def _read[T](self, query: Callable[[Tx, int], T]) -> T:
        """Run a query in one snapshot, with the ledger's time."""
        estimate = self._ledger.estimate()

        def read(tx: Tx) -> T:
            tx = with_cached_reads(tx)  # every part then gets the same time, and can share the others' queries
            return query(tx, ledger_now(tx, estimate))

        return self._ledger.read_sync(read)

    def system_summary(self, window_us: int, *, tenant: str | None = None) -> SystemSummary:
        """Return the status of all work or of one tenant, with dead letters of the last ``window_us`` microseconds."""
        return self._read(lambda tx, now: _Snapshot(tx, now, tenant).with_destinations(now - window_us))

    def brief_summary(self, *, tenant: str | None = None) -> SystemSummary:
        """Return :meth:`system_summary` for all open dead letters, without the destinations."""
        return self._read(lambda tx, now: _Snapshot(tx, now, tenant).brief())

    def destinations(self, *, tenant: str | None = None, only: str | None = None) -> tuple[DestinationSummary, ...]:
        """Return the health and open dead-letter counts of every destination (or of ``only``), worst first."""

        def query(tx: Tx, now: int) -> tuple[DestinationSummary, ...]:
            survey = DestinationSurvey(tx, now, tenant, only=only)
            return tuple(survey.summarize(survey.rank(survey.known if only is None else [only])))

        return self._read(query)

    def search_destinations(
        self,
        registered: Mapping[str, tuple[str, str]],
        *,
        tenant: str | None,
        words: Sequence[str],
        statuses: Collection[DestinationStatus],
        page: int,
        page_size: int,
    ) -> DestinationPage:
        """Return one page of the named destinations, worst first.

        Args:
            registered: The (tenant, name) of each registered destination by ID, which the caller has cached.
            tenant: Search only this tenant's destinations.
            words: Case-folded words that the name or tenant must contain.
            statuses: Statuses to list.
            page: Page number, from 1. A number beyond the end selects the last page.
            page_size: Number of destinations on a page.
        """

        def query(tx: Tx, now: int) -> DestinationPage:
            survey = DestinationSurvey(tx, now, tenant, skips_idle=True)
            ranked = [(standing, survey.status(standing)) for standing in survey.rank(survey.known - {""})]
            idle = [key for key in registered if key not in survey.rows] if survey.skips_idle else []
            idle_status = classify_status(HealthLevel.WORKS, 0, assessed=survey.is_assessed)
            all_counts = Counter(status for _, status in ranked) + Counter({idle_status: len(idle)})
            if words:
                ranked = [pair for pair in ranked if has_words(pair[0].order[2:])]
                idle = [key for key in idle if has_words(registered[key])]
            match_counts = Counter(status for _, status in ranked) + Counter({idle_status: len(idle)})
            listed = [standing for standing, status in ranked if status in statuses]
            idle = sorted(idle, key=lambda key: registered[key][1]) if idle_status in statuses else []
            total = len(listed) + len(idle)
            start = max(0, min(page - 1, (total - 1) // page_size)) * page_size
            end = start + page_size
            idle_rows = survey.rank_skipped(idle[max(0, start - len(listed)) : max(0, end - len(listed))])
            return DestinationPage(survey.summarize(listed[start:end] + idle_rows), total, all_counts, match_counts)

        def has_words(names: Sequence[str]) -> bool:
            text = " ".join(names).casefold()
            return all(word in text for word in words)

        return self._read(query)

    def handlers_without_worker(self) -> tuple[str, ...]:
        """Return the handlers that have waiting deliveries but no running worker, with the pool if that lacks one."""
        return self._read(_handlers_without_worker)

    def history(
        self, destination: str, window_us: int, count: int = 36, *, failing_since_at: int | None = None
    ) -> tuple[ResponseSummary, tuple[TimeBucket, ...]]:
        """Summarize a destination's attempts in the last ``window_us`` microseconds.

        Also returns ``count`` chart buckets, which cover the most recent, relevant part of the window.
        """

        def query(tx: Tx, now: int) -> tuple[ResponseSummary, tuple[TimeBucket, ...]]:
            prefer_index_scans(tx)
            attempts = destination_health.recent_attempts(tx, destination, _HISTORY, now - window_us)
            range_us = destination_health.choose_chart_range(attempts, now, failing_since_at, window_us)
            buckets = destination_health.bucket_attempts(attempts, now - range_us, now, count)
            return destination_health.summarize_attempts(attempts), buckets

        return self._read(query)

    def stopped_replays(self) -> list[ReplayView]:
        """Return every tenant's replays that wait for a person to approve, start or resume them."""
        now = self._ledger.estimate()
        return self._ledger.read_sync(lambda tx: list_stopped(tx, now))

    def replay_history(self, replay_number: int, reached: int) -> tuple[int, list[tuple[int, bool]]]:
        """Return the recent sending history of a replay.

        Args:
            replay_number: The replay's sequence number.
            reached: The last dead letter that the replay has processed.

        Returns:
            The time from which the history is complete, and ``(sent at, failed again)`` pairs, oldest first.
        """

        def query(tx: Tx) -> tuple[int, list[tuple[int, bool]]]:
            prefer_index_scans(tx)
            rows = tx.rows(sql("overview_went_out"), (replay_number, reached, _HISTORY))
            attempts = sorted((at, state == "failed") for at, state in rows)
            return attempts[0][0] if len(attempts) == _HISTORY else 0, attempts

        return self._ledger.read_sync(query)


class _Snapshot:
    """The backlog, workers, pauses and blockers of one tenant or of all, as one transaction sees them."""

    def __init__(self, tx: Tx, now: int, tenant: str | None) -> None:
        self.tx, self.now, self.tenant = tx, now, tenant
        self._workload = self._global_workload() if tenant is None else self._tenant_workload()

    def brief(self) -> SystemSummary:
        """Build the summary that the overview page shows."""
        dead = search.count_bounded(self.tx, DeadLetterFilter(tenant=self.tenant), _MAX_DEAD).count
        summary = self._summarize(CurrentFailures(self.tx, self.now, self.tenant), dead, MAX_BLOCKERS)
        is_fine = summary.cause is OverallStatus.FINE
        return replace(summary, delivered_at=latest_success_at(self.tx, self.tenant)) if is_fine else summary

    def with_destinations(self, since: int) -> SystemSummary:
        """Build the summary with the unhealthy destinations, counting the dead letters since a time."""
        survey = DestinationSurvey(self.tx, self.now, self.tenant, since=since, skips_idle=True)
        standings = survey.summarize([standing for standing in survey.rank(survey.known) if standing.has_problem])
        return replace(self._summarize(survey.failures, survey.dead.total(), _MAX_BLOCKERS), standings=tuple(standings))

    def _summarize(self, failures: CurrentFailures, dead: int, max_blockers: int) -> SystemSummary:
        health = survey_health(self.tx, self.now, tenant=self.tenant, limit=max_blockers, failures=failures)
        workers = fleet.list_workers(self.tx, self.now)
        workload = self._workload
        return SystemSummary(
            now_at=self.now,
            cause=_main_cause(health, dead) if workload.has_deliveries else OverallStatus.EMPTY,
            due=workload.due,
            oldest_due_us=workload.oldest_due_us,
            startable=workload.startable,
            running=workload.running,
            workers=len(workers),
            slots=sum(worker.slots for worker in workers),
            seen_at=min((worker.seen_at for worker in workers), default=None),
            dead=dead,
            pauses=tuple(filter(None, map(self._visible_pause, pauses.list_active(self.tx, self.now)))),
            health=health,
            failures=failures.report(_MAX_FAILURES),
            accepted_at=self._latest_enqueue_time(),
        )

    def _latest_enqueue_time(self) -> int | None:
        if self.tenant is None:
            newest = self.tx.rows(sql("overview_accepted"))
        else:
            newest = self.tx.rows(sql("overview_accepted_tenant"), (self.tenant,))
        return newest[0][0] if newest else None

    def _visible_pause(self, pause: PauseView) -> PauseView | None:
        """Return a pause as the viewer may see it, or None if it does not affect the work in view."""
        if self.tenant is None or (pause.kind, pause.name) == (GateKind.TENANT.label, self.tenant):
            return pause
        if pause.kind == GateKind.ALL.label:
            return without_reasons(pause)
        return pause if pause.kind == GateKind.DESTINATION.label and pause.name in self._own_destinations else None

    @cached_property
    def _own_destinations(self) -> Collection[str]:
        return read_destinations(self.tx, self.tenant, None).keys()

    def _global_workload(self) -> _Workload:
        backlog = fleet.count_due(self.tx, self.now, recurring=False)
        return _Workload(
            due=Count(backlog.due.count + backlog.kept_back.count, backlog.due.more or backlog.kept_back.more),
            oldest_due_us=backlog.oldest_due_us,
            running=Count(backlog.leased),
            has_deliveries=self.tx.rows(sql("stats_span"))[0][0] is not None,
            startable=backlog.startable,
        )

    def _tenant_workload(self) -> _Workload:
        groups = load.group_unfinished(self.tx, self.now, tenant=self.tenant)
        waits_us = [self.now - groups[kind].at for kind in (WaitCondition.DUE, WaitCondition.SOLO) if kind in groups]
        return _Workload(
            due=load.total_due(groups),
            oldest_due_us=max(waits_us, default=None),
            running=groups[WaitCondition.RUNNING].count if WaitCondition.RUNNING in groups else NONE,
            has_deliveries=bool(self.tx.rows(sql("why_known"), (self.tenant,))[0][1]),
        )


def _main_cause(health: HealthReport, dead: int) -> OverallStatus:
    """Return the most serious overall status that any blocker stands for."""
    statuses = {_overall_status(total) for total in health.totals} | {OverallStatus.FINE}
    if dead:
        statuses.add(OverallStatus.DYING)
    return next(status for status in OverallStatus if status in statuses)


def _overall_status(total: BlockerTotal) -> OverallStatus:
    if total.severity is BlockerSeverity.INFO and total.code not in _QUEUE_CODES:
        return OverallStatus.FINE
    if total.code is BlockerCode.PAUSED and total.scope == "all":
        return OverallStatus.PAUSED
    is_set_aside = total.code is BlockerCode.FAILING and total.severity is BlockerSeverity.WARNING
    if total.scope == "destination" and total.waiting.count and (total.code in _KEPT_BACK_CODES or is_set_aside):
        return OverallStatus.KEPT_BACK
    return _STATUSES.get(total.code, OverallStatus.WAITS)


def _handlers_without_worker(tx: Tx, now: int) -> tuple[str, ...]:
    served_routes = {route for worker in fleet.list_workers(tx, now) for route in worker.routes}
    coverage, names = pools.Coverage(tx, now), []
    for _, handler, version, pool, _, _ in pools.waiting_routes(tx, now):
        if unserved_pool := coverage.unserved_pool(handler, version, pool):
            names.append(f"{handler} in pool {unserved_pool}")
        elif (executor_of(handler), version) not in served_routes:
            names.append(handler)
    return tuple(dict.fromkeys(names))
