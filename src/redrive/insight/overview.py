"""Queries behind the overview page: the main problem, destination health and dead-letter counts.

All queries are bounded and use one snapshot. If a tenant is given, other tenants' work is neither read nor counted.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import replace
from operator import itemgetter
from typing import Final, NamedTuple

from redrive.domain.gates import GateKind
from redrive.domain.handlers import WEBHOOK
from redrive.domain.ports import LIVE_US
from redrive.domain.release import ReplayState
from redrive.insight import destination_health
from redrive.insight.destination_health import ResponseSummary, TimeBucket
from redrive.insight.destination_state import Health, classify_health, read_blocks, summarize_failures
from redrive.insight.failures.records import FailureState
from redrive.insight.failures.snapshot import CurrentFailures
from redrive.insight.situation import (
    DestinationSummary,
    FailingDestination,
    HealthLevel,
    OverallStatus,
    SystemSummary,
    is_incident,
)
from redrive.insight.stuck import STUCK_AFTER_US, find_stuck_delivery, handlers_without_worker
from redrive.ledger.base import Ledger
from redrive.ledger.limits import pauses
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.records import NONE, Count, DeadLetterCount, PauseView
from redrive.ledger.statements import ledger_now, prefer_index_scans, sql
from redrive.ledger.stats import fleet, load
from redrive.ledger.stats.load import WaitCondition
from redrive.ledger.tables import destinations as destinations_table
from redrive.ledger.tables import redrives
from redrive.ledger.tx import Tx

_SAMPLE: Final = 50
"""Number of newest deliveries sampled for a destination's attempt duration and last success."""
_HISTORY: Final = 3_000
"""Number of deliveries sampled for a history chart."""
_MAX_SAMPLED: Final = 50
"""Number of destinations, worst first, whose attempts are sampled. Health does not depend on the sample."""
_MAX_FAILURES: Final = 50
"""Number of failure groups in a summary."""
_MAX_INSPECTED: Final = 5_000
"""Above this many dead letters, unknown outcomes are not counted, because each dead letter must be inspected."""
_MAX_COUNT: Final = 10_000
"""Cap on the count of dead letters older than the time window."""
_ALL_TIME: Final = 0


class Overview:
    """System and destination health. Methods block; from a coroutine, use ``asyncio.to_thread``."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    def system_summary(self, window_us: int, *, tenant: str | None = None, limit: int | None = None) -> SystemSummary:
        """Return the status of all work or of one tenant, with dead letters of the last ``window_us`` microseconds.

        ``limit`` is the maximum number of destinations in ``standings``.
        """
        estimate = self._ledger.estimate()

        def query(tx: Tx) -> SystemSummary:
            now = ledger_now(tx, estimate)
            return _Snapshot(tx, now, tenant, now - window_us).system_summary(limit)

        return self._ledger.read_sync(query)

    def failing(self, window_us: int, *, tenant: str | None = None) -> list[FailingDestination]:
        """Return the failing destinations of :meth:`system_summary` that have affected deliveries, worst first."""
        estimate = self._ledger.estimate()

        def query(tx: Tx) -> list[FailingDestination]:
            now = ledger_now(tx, estimate)
            snapshot = _Snapshot(tx, now, tenant, now - window_us)
            return [
                FailingDestination(health.destination, health.name, health.since_at)
                for health in snapshot.summarize([row for row in snapshot.rank(snapshot.known) if row.has_problem])
                if is_incident(health.destination, health.does, health.waits + health.total)
            ]

        return self._ledger.read_sync(query)

    def destinations(self, *, tenant: str | None = None, only: str | None = None) -> tuple[DestinationSummary, ...]:
        """Return the health and open dead-letter counts of every destination (or of ``only``), worst first."""
        estimate = self._ledger.estimate()

        def query(tx: Tx) -> tuple[DestinationSummary, ...]:
            snapshot = _Snapshot(tx, ledger_now(tx, estimate), tenant, _ALL_TIME, only)
            destination_ids = snapshot.known if only is None else [only]
            return tuple(snapshot.summarize(snapshot.rank(destination_ids)))

        return self._ledger.read_sync(query)

    def handlers_without_worker(self) -> tuple[str, ...]:
        """Return the handlers that have waiting deliveries but no running worker."""
        estimate = self._ledger.estimate()
        return self._ledger.read_sync(lambda tx: handlers_without_worker(tx, ledger_now(tx, estimate)))

    def history(
        self, destination: str, window_us: int, count: int = 36, *, failing_since_at: int | None = None
    ) -> tuple[ResponseSummary, tuple[TimeBucket, ...]]:
        """Summarize a destination's attempts in the last ``window_us`` microseconds.

        Also returns ``count`` chart buckets, which cover the most recent, relevant part of the window.
        """
        estimate = self._ledger.estimate()

        def query(tx: Tx) -> tuple[ResponseSummary, tuple[TimeBucket, ...]]:
            now = ledger_now(tx, estimate)
            prefer_index_scans(tx)
            attempts = destination_health.recent_attempts(tx, destination, _HISTORY, now - window_us)
            range_us = destination_health.choose_chart_range(attempts, now, failing_since_at, window_us)
            return destination_health.summarize_attempts(attempts), destination_health.bucket_attempts(
                attempts, now - range_us, now, count
            )

        return self._ledger.read_sync(query)

    def replay_history(self, redrive: int, reached: int) -> tuple[int, list[tuple[int, bool]]]:
        """Return the recent sending history of a replay.

        Args:
            redrive: The replay's sequence number.
            reached: The last dead letter that the replay has processed.

        Returns:
            The time from which the history is complete, and ``(sent at, failed again)`` pairs, oldest first.
        """

        def query(tx: Tx) -> tuple[int, list[tuple[int, bool]]]:
            prefer_index_scans(tx)
            rows = tx.rows(sql("overview_went_out"), (redrive, reached, _HISTORY))
            attempts = sorted((at, state == "failed") for at, state in rows)
            return attempts[0][0] if len(attempts) == _HISTORY else 0, attempts

        return self._ledger.read_sync(query)


class _Standing(NamedTuple):
    """A destination's place in the ranking. This is cheaper to build than its summary."""

    order: tuple[int, int, str]
    destination: str
    health: Health
    waiting: int
    has_problem: bool


class _Effects(NamedTuple):
    """Dead letters by destination that may have taken effect, that did, and that only received error responses."""

    unknown: Counter[str]
    applied: Counter[str]
    error_responses: Counter[str]


class _Snapshot:
    def __init__(self, tx: Tx, now: int, tenant: str | None, since: int, only: str | None = None) -> None:
        """Read the destinations, failures, pauses and delivery counts that the overview page is computed from."""
        from redrive.ledger.queries import search

        self.tx, self.now, self.tenant, self.since = tx, now, tenant, since
        self.rows = {row.destination_id: row for row in destinations_table.list_destinations(tx, tenant)}
        """The registered destinations, by ID."""
        self.blocks = read_blocks(tx, now, tenant)
        self.pauses = pauses.list_active(tx, now)
        self.paused = {pause.name: pause for pause in self.pauses if pause.kind == GateKind.DESTINATION.label}
        self.failures = CurrentFailures(tx, now, tenant)
        self.failed, self.is_assessed = self.failures.destinations()
        """The failed backlog by destination, and whether all of it was examined."""
        self.stored_assessed = False
        """Whether a worker's snapshot completes ``failed`` for the tenant's registered destinations."""
        if not self.is_assessed and tenant is not None and (stored := self.failures.stored_destinations()):
            self.failed = self.failed | {name: failed for name, failed in stored[0].items() if name in self.rows}
            self.stored_assessed = stored[1]
        owner_tenant = self.rows[only].tenant if only in self.rows else tenant
        self.live, self.is_truncated = self._count_all() if owner_tenant is None else self._count_tenant(owner_tenant)
        """The (waiting, running) counts by destination, and whether counting stopped early."""
        prefer_index_scans(tx)
        self.dead: dict[str, dict[str, int]] = {}
        """Dead letter counts by destination and failure category."""
        self.newest: dict[str, int] = {}
        """The time of each destination's newest dead letter."""
        self.dead_letter_filter = DeadLetterFilter(tenant=tenant, destination=only, since=since or None)
        self.dead_count = 0
        for group in search.count_dead(tx, self.dead_letter_filter):
            self.dead_count += group.count
            by_category = self.dead.setdefault(group.destination, {})
            by_category[group.category] = by_category.get(group.category, 0) + group.count
            self.newest[group.destination] = max(self.newest.get(group.destination, 0), group.newest_at)

    def _count_all(self) -> tuple[dict[str, tuple[int, int]], bool]:
        """Count waiting and running deliveries per destination, and report whether the counts were truncated."""
        prefer_index_scans(self.tx)
        counts = {
            destination: (waiting, running)
            for destination, waiting, running in self.tx.rows(sql("overview_live"), (load.MAX_SCANNED + 1,))
        }
        return counts, sum(map(sum, counts.values())) > load.MAX_SCANNED

    def _count_tenant(self, tenant: str) -> tuple[dict[str, tuple[int, int]], bool]:
        """Count one tenant's waiting and running deliveries per destination, and report whether truncated."""
        counts: dict[str, tuple[int, int]] = {}
        is_truncated = False
        for destination, groups in load.group_unfinished_by_destination(self.tx, self.now, tenant).items():
            running = sum(
                groups[kind].count.count for kind in (WaitCondition.RUNNING, WaitCondition.LOST) if kind in groups
            )
            counts[destination] = (sum(group.count.count for group in groups.values()) - running, running)
            is_truncated |= any(group.count.more for group in groups.values())
        return counts, is_truncated

    @property
    def known(self) -> set[str]:
        """Destinations that are registered or have dead or unfinished deliveries."""
        registered = {dst_id for dst_id, row in self.rows.items() if not row.removed}
        in_backoff = {dst_id for dst_id, failed in self.failed.items() if failed.waiting}
        return registered | in_backoff | self.dead.keys() | self.live.keys()

    def system_summary(self, limit: int | None) -> SystemSummary:
        """Build the overview page's summary of the backlog, workers, pauses and unhealthy destinations."""
        from redrive.ledger.queries import search

        ranked = self.rank(self.known)
        listed = [standing for standing in ranked if standing.has_problem][:limit]
        others = [standing for standing in ranked if not standing.has_problem]
        # Healthy destinations fill the rest of the sample, which gives the time of the last success.
        destination_summaries = self.summarize(listed + others[: max(0, _MAX_SAMPLED - len(listed))])
        success_times = [
            health.answers.succeeded_at
            for health in destination_summaries
            if health.answers and health.answers.succeeded_at
        ]
        live_workers = self.tx.rows(sql("figures_fleet"), (self.now - LIVE_US, load.MAX_WORKERS))
        heartbeat_times = [row[6] for row in self.tx.rows(sql("workers_seen"), (self.now - LIVE_US, load.MAX_WORKERS))]
        global_pause = next((pause for pause in self.pauses if pause.kind == GateKind.ALL.label), None)
        global_backlog = fleet.count_due(self.tx, self.now) if self.tenant is None else None
        due, has_blocked, oldest_due_us, running, has_deliveries, unserved = self._summarize_work(global_backlog)
        # Finding a stuck delivery scans unfinished deliveries again, so do it only if one can exist.
        may_be_stuck = due.count > 0 and (has_blocked or (oldest_due_us or 0) >= STUCK_AFTER_US)
        stuck = find_stuck_delivery(self.tx, self.now, self.tenant) if may_be_stuck else None
        failures = self.failures.report(_MAX_FAILURES)
        stuck_tenants = [group.name for group in failures.groups if group.state is FailureState.STUCK]
        if stuck is None and stuck_tenants:
            stuck = find_stuck_delivery(self.tx, self.now, stuck_tenants[0], after_us=0)
        summary = SystemSummary(
            now_at=self.now,
            since_at=self.since,
            cause=OverallStatus.FINE,
            due=due,
            oldest_due_us=oldest_due_us,
            startable=None if global_backlog is None else global_backlog.startable,
            running=running,
            workers=len(live_workers),
            slots=sum(slots for _, slots in live_workers),
            seen_at=min(heartbeat_times, default=None),
            pause=global_pause,
            unserved=unserved,
            standings=tuple(destination_summaries[: len(listed)]),
            unlisted=len(ranked) - len(others) - len(listed),
            unlisted_dead=self.dead_count - sum(health.total for health in destination_summaries),
            others=sum(bool(standing.destination) for standing in others),
            pauses=tuple(pause for pause in self.pauses if self._is_relevant(pause)),
            stuck=stuck,
            failures=failures,
            accepted_at=self._latest_enqueue_time(),
            delivered_at=max(success_times, default=None),
            unreleased=not live_workers and self._replay_running(),
            dead_before=NONE
            if self.dead
            else search.count_bounded(self.tx, replace(self.dead_letter_filter, since=None), _MAX_COUNT),
        )
        return replace(summary, cause=_main_cause(summary, has_deliveries=has_deliveries))

    def _replay_running(self) -> bool:
        """Return whether a replay is running. With a tenant, only replays limited to that tenant count."""
        running_replays = [
            number for number, state in self.tx.rows(sql("redrive_live")) if state == ReplayState.RELEASING
        ]
        tenant_sets = (set(redrives.get_replay(self.tx, number).shown.get("tenants", ())) for number in running_replays)
        return any(self.tenant is None or tenants == {self.tenant} for tenants in tenant_sets)

    def _latest_enqueue_time(self) -> int | None:
        if self.tenant is None:
            newest = self.tx.rows(sql("overview_accepted"))
        else:
            newest = self.tx.rows(sql("overview_accepted_tenant"), (self.tenant,))
        return newest[0][0] if newest else None

    def _is_relevant(self, pause: PauseView) -> bool:
        """Return whether a non-global pause affects the work being viewed."""
        if pause.kind == GateKind.ALL.label:
            return False
        is_own_destination = pause.name in self.rows if pause.kind == GateKind.DESTINATION.label else False
        return (
            self.tenant is None
            or is_own_destination
            or (pause.kind, pause.name) == (GateKind.TENANT.label, self.tenant)
        )

    def _summarize_work(
        self, global_backlog: fleet.DueView | None
    ) -> tuple[Count, bool, int | None, Count, bool, tuple[str, ...]]:
        """Summarize unfinished work from ``global_backlog``, or the tenant's work if that is None.

        Returns the due count, whether any due delivery is blocked, the longest wait, the running count, whether
        anything was ever accepted, and the handlers without a worker.
        """
        if global_backlog is not None:
            total_due = Count(
                global_backlog.due.count + global_backlog.kept_back.count,
                global_backlog.due.more or global_backlog.kept_back.more,
            )
            has_deliveries = self.tx.rows(sql("figures_span"))[0][0] is not None
            return (
                total_due,
                global_backlog.kept_back.count > 0,
                global_backlog.oldest_due_us,
                Count(global_backlog.leased),
                has_deliveries,
                handlers_without_worker(self.tx, self.now),
            )
        groups = load.group_unfinished(self.tx, self.now, tenant=self.tenant)
        due_groups = [groups[kind] for kind in (WaitCondition.DUE, WaitCondition.SOLO) if kind in groups]
        running = groups[WaitCondition.RUNNING].count if WaitCondition.RUNNING in groups else NONE
        count = Count(sum(group.count.count for group in due_groups), any(group.count.more for group in due_groups))
        oldest_at = min((group.at for group in due_groups), default=None)
        has_deliveries = bool(self.tx.rows(sql("why_known"), (self.tenant,))[0][1])
        return count, False, None if oldest_at is None else self.now - oldest_at, running, has_deliveries, ()

    def rank(self, destination_ids: Iterable[str]) -> list[_Standing]:
        """Classify destinations and order them by health level, then by dead letters plus waiting deliveries."""
        standings = []
        for destination in destination_ids:
            row, failed = self.rows.get(destination), self.failed.get(destination)
            is_shared = self.tenant is not None and row is None  # so only the tenant's own failures are shown
            pause = None if is_shared else self.paused.get(destination)
            health = classify_health(self.now, row, pause, self.blocks.get(destination), failed)
            backoff, waiting = 0 if failed is None else failed.waiting, self.live.get(destination, (0,))[0]
            waiting = max(waiting, backoff) if self.is_truncated else waiting
            dead = sum(self.dead[destination].values()) if destination in self.dead else 0
            # Rank failing destinations by affected deliveries, whether or not the circuit breaker has opened yet.
            order = (-min(health[0], HealthLevel.BREAKER), -dead - waiting, destination if row is None else row.name)
            standings.append(_Standing(order, destination, health, waiting, bool(health[0] or dead or backoff)))
        standings.sort(key=itemgetter(0))
        return standings

    def summarize(self, standings: Sequence[_Standing]) -> list[DestinationSummary]:
        """Build the summaries of ranked destinations, with counts of the dead letters that took effect or may have."""
        effects = self._count_effects()
        summaries = [self._summarize_destination(standing, effects) for standing in standings]
        return [*map(self._add_sample, summaries[:_MAX_SAMPLED]), *summaries[_MAX_SAMPLED:]]

    def _count_effects(self) -> _Effects | None:
        from redrive.ledger.queries import search

        if self.dead_count > _MAX_INSPECTED:
            return None
        unknown = _sum_by_destination(search.count_dead(self.tx, replace(self.dead_letter_filter, ambiguous=True)))
        applied = _sum_by_destination(search.count_dead(self.tx, self.dead_letter_filter, applied=True))
        error_filter = replace(self.dead_letter_filter, handler=WEBHOOK, ambiguous=True, response_lost=False)
        return _Effects(
            unknown, applied, _sum_by_destination(search.count_dead(self.tx, error_filter) if unknown else ())
        )

    def _summarize_destination(self, standing: _Standing, effects: _Effects | None) -> DestinationSummary:
        destination, (status, since, until, reason) = standing.destination, standing.health
        row, failed = self.rows.get(destination), self.failed.get(destination)
        return DestinationSummary(
            destination=destination,
            name=row.name if row is not None else destination,
            tenant=None if row is None else row.tenant,
            does=status,
            since_at=since,
            until_at=until,
            why=reason,
            changed_at=None if row is None else row.updated_at,
            answers=None if failed is None else summarize_failures(failed),
            waits=standing.waiting,
            running=self.live.get(destination, (0, 0))[1],
            more=self.is_truncated,
            dead=self.dead.get(destination, {}),
            newest_dead_at=self.newest.get(destination),
            tested_at=None if failed is None else failed.tested_at,
            in_doubt=None if effects is None else effects.unknown.get(destination, 0),
            applied=0 if effects is None else effects.applied.get(destination, 0),
            error_responses=0 if effects is None else effects.error_responses.get(destination, 0),
            failure_state=None if failed is None else failed.state,
            backoff=0 if failed is None else failed.waiting,
            partial=failed is not None and failed.partial,
            assessed=self.is_assessed or (self.stored_assessed and row is not None),
        )

    def _add_sample(self, health: DestinationSummary) -> DestinationSummary:
        """Add the duration, last success and workers of a destination's recent attempts to its summary."""
        if self.tenant is not None and health.tenant is None:  # tenants can share an unregistered destination
            return health
        attempts = destination_health.recent_attempts(self.tx, health.destination, _SAMPLE, 0)
        sample = destination_health.summarize_attempts(attempts)
        if health.answers is None:
            return replace(health, answers=replace(sample, failing_since_at=None))
        succeeded_at = sample.succeeded_at or (None if health.tenant is None else health.answers.succeeded_at)
        responses = replace(
            health.answers,
            looked=sample.looked,
            workers=sample.workers,
            succeeded_at=succeeded_at,
            most_us=sample.most_us,
        )
        return replace(health, answers=responses)


def _sum_by_destination(counts: Iterable[DeadLetterCount]) -> Counter[str]:
    totals = Counter[str]()
    for group in counts:
        totals[group.destination] += group.count
    return totals


def _main_cause(summary: SystemSummary, *, has_deliveries: bool) -> OverallStatus:
    """Choose the overall status to display: the most serious problem in the summary, or ``FINE``.

    For the least healthy destination, ``does`` is its health level, ``waits`` its waiting deliveries and ``total`` its
    dead letters. ``unreleased`` means that a started replay has no worker.
    """
    if not has_deliveries:
        return OverallStatus.EMPTY
    if not summary.workers and (summary.due.count or summary.unreleased):
        return OverallStatus.NO_WORKER
    if summary.pause is not None:
        return OverallStatus.PAUSED
    if summary.unserved and summary.workers:
        return OverallStatus.UNSERVED
    worst = summary.worst
    if worst is not None and worst.does >= HealthLevel.BREAKER:
        return OverallStatus.FAILING
    if worst is not None and worst.does and (worst.waits or (worst.does >= HealthLevel.PAUSED and worst.total)):
        return OverallStatus.KEPT_BACK
    if summary.stuck is not None or summary.pauses:
        return OverallStatus.WAITS
    return OverallStatus.DYING if summary.dead else OverallStatus.FINE
