"""The ledger's metrics in the Prometheus text format.

One exporter covers all workers. Counters are stored in the ledger, where workers update them once a second, so they
survive restarts.
"""

import math
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import accumulate
from typing import Any, Final, Protocol

from prometheus_client import CONTENT_TYPE_PLAIN_0_0_4, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric
from prometheus_client.parser import text_string_to_metric_families

from redrive import __version__
from redrive.domain.metrics import (
    ATTEMPT_BUCKETS_S,
    COMPLETION_BUCKETS_S,
    QUEUE_WAIT_BUCKETS_S,
    REPLAY_OUTCOMES,
    SUM,
    SweepBacklog,
    WorkerCounter,
    bucket_names,
)
from redrive.domain.release import ReplayState
from redrive.health.blockers.records import HealthReport
from redrive.health.blockers.survey import find_expected, survey_health
from redrive.health.failures.records import DeadLetterTotal, FailureGroup, FailureKind, FailureReport, FailureState
from redrive.health.failures.snapshot import CurrentFailures
from redrive.health.failures.survey import MAX_GROUPS
from redrive.health.storage import measure_storage
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.expected_causes import ExpectedCause, list_marks
from redrive.ledger.lifecycle.unreachable import WakeupKind
from redrive.ledger.statements import sql
from redrive.ledger.stats import gauges
from redrive.ledger.stats.cached_reads import with_cached_reads
from redrive.ledger.stats.gauges import Gauges
from redrive.ledger.stats.storage import LedgerStorage
from redrive.ledger.tables import counters
from redrive.ledger.tables.counters import CounterRow
from redrive.ledger.tables.retention import RetentionRules
from redrive.ledger.tx import Tx

CONTENT_TYPE: Final = CONTENT_TYPE_PLAIN_0_0_4
Labels = Mapping[str, str]
Samples = Sequence[tuple[Labels, float]]
_NO_LABELS: Final[Labels] = {}
_MAX_FAILURE_SERIES: Final = 100
"""Maximum number of series for the failures of destinations, of handlers and of tenants."""


class QueueGauges(Protocol):
    """The exported part of :class:`redrive.brokers.health.QueueStatus`."""

    @property
    def name(self) -> str: ...
    @property
    def is_up(self) -> bool: ...
    @property
    def messages(self) -> int | None: ...
    @property
    def dead_messages(self) -> int | None: ...
    @property
    def state(self) -> str: ...


def render_metrics(
    ledger: Ledger,
    backlogs: Callable[[], Mapping[str, SweepBacklog | None]] = dict,
    queues: Callable[[], Sequence[QueueGauges]] = tuple,
    retention: RetentionRules | None = None,
) -> str:
    """Render all metrics. Blocks for a few ledger queries, whose cost does not grow with the ledger."""
    started_at = time.perf_counter()

    def query(tx: Tx) -> _ScrapeCollector:
        snapshot, page = gauges.read(tx, ledger.estimate()), _ScrapeCollector()
        failures = CurrentFailures(tx, snapshot.now_at, with_advice=False)
        _add_delivery_metrics(page, snapshot)
        _add_blocker_metrics(page, survey_health(tx, snapshot.now_at, limit=0, failures=failures))
        _add_failure_metrics(page, failures.report(MAX_GROUPS), list_marks(tx, None))
        _add_dead_letter_metrics(page, snapshot.now_at, *failures.dead_letters())
        _add_pause_metrics(page, snapshot)
        _add_replay_metrics(page, snapshot)
        _add_counters(page, snapshot, counters.totals(tx))
        expired = [({"handler": handler}, total) for handler, total in tx.rows(sql("expiry_totals"))]
        page.counter("redrive_jobs_expired_total", "Jobs that expired before they started", expired)
        _add_storage_metrics(page, measure_storage(tx, snapshot.now_at, retention))
        return page

    page = ledger.read_sync(lambda tx: query(with_cached_reads(tx)))
    _add_sweep_metrics(page, backlogs())
    _add_queue_metrics(page, queues())
    page.gauge(
        "redrive_scrape_duration_seconds", "Time taken to collect these metrics", time.perf_counter() - started_at
    )
    return generate_latest(page).decode()


def parse_metrics(text: str) -> list[dict[str, Any]]:
    """Convert the result of :func:`render_metrics` to one JSON object per metric. ``+Inf`` stays a string."""
    return [
        {
            "name": f"{metric.name}_total" if metric.type == "counter" else metric.name,
            "help": metric.documentation,
            "type": metric.type,
            "samples": [
                {"name": sample.name, "labels": sample.labels, "value": _json_number(sample.value)}
                for sample in metric.samples
            ],
        }
        for metric in text_string_to_metric_families(text)
    ]


def _json_number(value: float) -> float | str:
    if value == math.inf:
        return "+Inf"
    return int(value) if value.is_integer() else value


class _ScrapeCollector:
    """A Prometheus collector that holds the metrics of one scrape."""

    def __init__(self) -> None:
        self._metrics: list[Metric] = []

    def collect(self) -> list[Metric]:
        return self._metrics

    def gauge(self, name: str, about: str, value: float | Samples) -> None:
        self._add(GaugeMetricFamily, name, about, value)

    def counter(self, name: str, about: str, value: float | Samples) -> None:
        self._add(CounterMetricFamily, name, about, value)

    def histogram(
        self, name: str, about: str, bounds_s: Sequence[float], series: Sequence[tuple[Labels, Mapping[str, int]]]
    ) -> None:
        """Add a histogram. ``series`` has non-cumulative bucket counts, and the sum in microseconds at ``SUM``."""
        metric = HistogramMetricFamily(name, about, labels=list(series[0][0]) if series else [])
        buckets = bucket_names(bounds_s)
        for labels, counts in series:
            totals = accumulate(counts.get(bucket, 0) for bucket in buckets)
            metric.add_metric(list(labels.values()), list(zip(buckets, totals, strict=True)), counts.get(SUM, 0) / 1e6)
        self._metrics.append(metric)

    def _add(
        self, kind: type[GaugeMetricFamily | CounterMetricFamily], name: str, about: str, value: float | Samples
    ) -> None:
        samples = [(_NO_LABELS, value)] if isinstance(value, int | float) else value
        metric = kind(name, about, labels=list(samples[0][0]) if samples else [])
        for labels, sample in samples:
            metric.add_metric(list(labels.values()), sample)
        self._metrics.append(metric)


def _add_delivery_metrics(page: _ScrapeCollector, snapshot: Gauges) -> None:
    due = snapshot.due
    build = {"version": __version__, "environment": snapshot.environment, "schema": str(snapshot.schema_version)}
    page.gauge("redrive_build_info", "Exporter version, ledger environment and schema version", [(build, 1)])
    waiting = max(0, snapshot.live - due.leased)
    dispositions = {"waiting": waiting, "leased": due.leased, "dead": snapshot.dead_letters}
    page.gauge(
        "redrive_deliveries",
        "Number of waiting, running (leased) and dead deliveries",
        [({"disposition": name}, count) for name, count in dispositions.items()],
    )
    reasons = {"due": due.due.count, "kept_back": due.kept_back.count, "held": snapshot.held}
    page.gauge(
        "redrive_deliveries_waiting",
        "Waiting deliveries that are due, blocked (kept_back) or held; excludes those scheduled for later",
        [({"reason": name}, count) for name, count in reasons.items()],
    )
    page.gauge("redrive_deliveries_startable", "Due deliveries that limits allow to start now", due.startable.count)
    oldest_due_s = (due.oldest_due_us or 0) / 1e6
    page.gauge(
        "redrive_oldest_due_age_seconds", "Wait time of the oldest due delivery that is not blocked", oldest_due_s
    )
    page.gauge(
        "redrive_tenant_oldest_due_age_seconds",
        "Wait time of the oldest due delivery of the tenants that have waited longest, including waits for limits",
        [({"tenant": tenant}, wait_us / 1e6) for tenant, wait_us in snapshot.longest_waits],
    )
    page.gauge(
        "redrive_oldest_dead_letter_age_seconds", "Age of the oldest open dead letter", snapshot.oldest_dead_us / 1e6
    )
    page.gauge("redrive_workers", "Number of running workers", len(snapshot.workers))
    page.gauge("redrive_worker_slots", "Total slots of running workers, without webhook slots", sum(snapshot.workers))
    page.gauge(
        "redrive_stuck_attempts",
        "Attempts whose handler is still running after its timeout",
        [({"handler": handler}, count) for handler, count in snapshot.stuck_handlers],
    )
    if snapshot.jain is not None:
        help_text = (
            "Jain's fairness index of weighted attempts per tenant in the last 1 to 2 minutes; 1 is perfectly fair"
        )
        page.gauge("redrive_tenant_fairness_jain", help_text, snapshot.jain)
    page.gauge(
        "redrive_scheduler_last_tick_timestamp_seconds",
        "Time up to which all schedules have been processed",
        snapshot.scheduled_until / 1e6,
    )


def _add_blocker_metrics(page: _ScrapeCollector, report: HealthReport) -> None:
    series = [
        ({"code": total.code, "severity": total.severity, "scope": total.scope}, total) for total in report.totals
    ]
    page.gauge(
        "redrive_blockers",
        "Number of reasons that work is not moving",
        [(labels, total.blockers) for labels, total in series],
    )
    page.gauge(
        "redrive_blocked_deliveries",
        "Deliveries behind those blockers",
        [(labels, total.waiting.count) for labels, total in series],
    )
    page.gauge(
        "redrive_blocker_age_seconds",
        "Age of the oldest of those blockers",
        [(labels, (report.now_at - total.since_at) / 1e6) for labels, total in series],
    )


def _add_failure_metrics(page: _ScrapeCollector, report: FailureReport, marks: list[ExpectedCause]) -> None:
    def age_us(group: FailureGroup) -> int:
        return max(report.as_of_at, group.last_seen_at) - group.first_seen_at  # a snapshot does not age by itself

    group_counts = {(total.kind, total.state): total.groups for total in report.totals}
    page.gauge(
        "redrive_failure_groups",
        "Number of current failure groups",
        [
            ({"kind": kind, "state": state}, group_counts.get((kind, state), 0))
            for kind in FailureKind
            for state in FailureState
        ],
    )
    subjects: dict[FailureKind, dict[tuple[str, ...], list[FailureGroup]]] = {kind: {} for kind in FailureKind}
    expected = find_expected(report.groups, marks)
    for group in report.groups:
        if group.state is not FailureState.RETRYING:
            state: str = "paused" if group.paused and group.state is FailureState.FAILING else group.state
            state = "expected" if group.id in expected and not group.blocked else state
            destination = group.name if group.kind is FailureKind.DESTINATION else ""
            label_values = (group.kind, state, group.handler or "", group.tenant or "", destination)
            subjects[group.kind].setdefault(label_values, []).append(group)
    series = [
        (dict(zip(("kind", "state", "handler", "tenant", "destination"), label_values, strict=True)), groups)
        for of_kind in subjects.values()
        for label_values, groups in list(of_kind.items())[:_MAX_FAILURE_SERIES]
    ]
    page.gauge(
        "redrive_failure_deliveries",
        "Waiting and dead deliveries of each destination, handler or tenant with a current failure",
        [(labels, sum(group.waiting + group.dead for group in groups)) for labels, groups in series],
    )
    page.gauge(
        "redrive_failure_age_seconds",
        "Time since each current failure was first seen",
        [(labels, max(map(age_us, groups)) / 1e6) for labels, groups in series],
    )
    reportable = sum(total.groups for total in report.totals if total.state is not FailureState.RETRYING)
    page.gauge(
        "redrive_failure_groups_omitted",
        "Failure groups that have no series of their own, except those that are only retrying",
        reportable - sum(len(groups) for _, groups in series),
    )
    page.gauge("redrive_failures_complete", "Whether the whole failed backlog was examined", int(report.complete))
    page.gauge("redrive_failures_timestamp_seconds", "When the failed backlog was examined", report.as_of_at / 1e6)


def _add_dead_letter_metrics(
    page: _ScrapeCollector, now: int, totals: Sequence[DeadLetterTotal], omitted: Mapping[str, int]
) -> None:
    series = [(dict(zip(total._fields[:4], total[:4], strict=True)), total) for total in totals]
    page.gauge(
        "redrive_open_dead_letters",
        "Open dead letters by handler, by tenant and by destination",
        [(labels, total.letters) for labels, total in series],
    )
    page.gauge(
        "redrive_open_dead_letter_age_seconds",
        "Age of the oldest open dead letter by handler, by tenant and by destination",
        [(labels, max(0, now - total.oldest_at) / 1e6) for labels, total in series],
    )
    page.gauge(
        "redrive_open_dead_letter_series_omitted",
        "Handlers, tenants and destinations that have open dead letters but no series of their own",
        [({"by": by}, count) for by, count in omitted.items()],
    )


def _add_pause_metrics(page: _ScrapeCollector, snapshot: Gauges) -> None:
    page.gauge(
        "redrive_destination_paused",
        "Destinations that an operator paused, or that are disabled",
        [(stopped._asdict(), 1) for stopped in sorted(set(snapshot.stopped))],
    )
    page.gauge(
        "redrive_pauses",
        "Active pauses by scope",
        [({"over": scope}, count) for scope, count in snapshot.pauses.items()],
    )


def _add_replay_metrics(page: _ScrapeCollector, snapshot: Gauges) -> None:
    items = Counter({"to_go": 0, "under_way": 0, "delivered": 0, "failed": 0, "skipped": 0})
    states = Counter({"releasing": 0, "halted": 0})
    for replay in snapshot.releases:
        progress = replay.progress
        items.update(
            to_go=progress.remaining,
            under_way=progress.in_flight,
            delivered=progress.delivered,
            failed=progress.failed,
            skipped=progress.skipped,
        )
        if replay.state in states:
            states[replay.state] += 1
    page.gauge(
        "redrive_releases", "Running (releasing) and halted replays", [({"state": k}, n) for k, n in states.items()]
    )
    page.gauge(
        "redrive_release_items", "Deliveries in active replays by state", [({"state": k}, n) for k, n in items.items()]
    )
    rate = sum(replay.per_second for replay in snapshot.releases if replay.state is ReplayState.RELEASING)
    page.gauge("redrive_release_rate_limit", "Combined rate limit of running replays, in deliveries per second", rate)


def _add_storage_metrics(page: _ScrapeCollector, storage: LedgerStorage) -> None:
    page.gauge("redrive_ledger_size_bytes", "Size of the ledger on disk", storage.size)
    page.gauge("redrive_ledger_daily_growth_bytes", "Estimated size of a day's new deliveries", storage.daily_growth)
    page.gauge(
        "redrive_ledger_eventual_size_bytes",
        "Estimated size at which retention deletes as much as is added; +Inf if a retention period is missing",
        math.inf if storage.eventual_size is None else storage.eventual_size,
    )
    if not storage.old_snapshots:
        return
    page.gauge(
        "redrive_old_snapshot_age_transactions",
        "Age of each old snapshot that blocks VACUUM, by its holder",
        [
            ({"kind": holder.kind, "holder": holder.name, "pid": str(holder.pid or "")}, holder.transactions)
            for holder in storage.old_snapshots
        ],
    )


def _add_sweep_metrics(page: _ScrapeCollector, backlogs: Mapping[str, SweepBacklog | None]) -> None:
    measured_backlogs = [({"policy": policy}, backlog) for policy, backlog in backlogs.items() if backlog is not None]
    page.gauge(
        "redrive_sweep_metrics_up",
        "Whether the policy's rows could be counted",
        [({"policy": policy}, int(backlog is not None)) for policy, backlog in backlogs.items()],
    )
    page.gauge(
        "redrive_sweep_overdue_rows",
        "Expired rows that are not under a legal hold",
        [(labels, backlog.overdue) for labels, backlog in measured_backlogs],
    )
    page.gauge(
        "redrive_sweep_last_complete_timestamp_seconds",
        "When the policy's last complete sweep ended, or 0 if there is none",
        [(labels, (backlog.completed_at or 0) / 1e6) for labels, backlog in measured_backlogs],
    )


def _add_queue_metrics(page: _ScrapeCollector, queues: Sequence[QueueGauges]) -> None:
    if not queues:
        return
    page.gauge(
        "redrive_queue_up",
        "Whether the broker responded and has the queue and its dead-letter queue",
        [({"queue": queue.name}, int(queue.is_up)) for queue in queues],
    )
    page.gauge(
        "redrive_queue_messages",
        "Messages waiting in the broker",
        [({"queue": queue.name}, queue.messages) for queue in queues if queue.messages is not None],
    )
    page.gauge(
        "redrive_queue_dead_messages",
        "Messages in the broker's dead-letter queue",
        [({"queue": queue.name}, queue.dead_messages) for queue in queues if queue.dead_messages is not None],
    )
    page.gauge(
        "redrive_queue_backpressure",
        "Whether consuming has stopped because the handler is paused or has reached max_backlog",
        [({"queue": queue.name}, int(queue.state in ("paused", "backlog"))) for queue in queues if queue.is_up],
    )


def _add_counters(page: _ScrapeCollector, snapshot: Gauges, totals: Iterable[CounterRow]) -> None:
    totals_by_kind: dict[str, list[CounterRow]] = {kind: [] for kind in WorkerCounter}
    for total in totals:
        totals_by_kind.setdefault(total.counted, []).append(total)
    page.counter(
        "redrive_enqueue_decisions_total",
        "Enqueued and published deliveries by admission decision",
        [({"decision": name}, count) for name, count in snapshot.decisions.items()],
    )
    page.counter(
        "redrive_attempts_total",
        "Finished attempts by outcome",
        [
            ({**_labels(row), **dict(zip(("outcome", "category"), row.detail.split(), strict=True))}, row.total)
            for row in totals_by_kind[WorkerCounter.ATTEMPTS]
        ],
    )
    page.counter(
        "redrive_receiver_duplicates_total",
        "Attempts that the receiver reported as duplicates",
        [(_labels(row), row.total) for row in totals_by_kind[WorkerCounter.RECEIVER_DUPLICATES]],
    )
    page.counter(
        "redrive_dead_letters_total",
        "Dead letters created, including those since replayed or discarded",
        snapshot.deaths,
    )
    expired = sum(row.total for row in totals_by_kind[WorkerCounter.LEASES_EXPIRED])
    page.counter("redrive_leases_expired_total", "Attempts whose worker was lost", expired)
    repairs = {row.detail: row.total for row in totals_by_kind[WorkerCounter.REPAIRS]}
    page.counter(
        "redrive_wakeup_repairs_total",
        "Lost wake-ups that workers have repaired",
        [({"kind": kind.value}, repairs.get(kind, 0)) for kind in WakeupKind],
    )
    replayed = {row.detail: row.total for row in totals_by_kind[WorkerCounter.REPLAY_OUTCOMES]}
    page.counter(
        "redrive_replay_outcomes_total",
        "Finished deliveries of replays by outcome",
        [({"outcome": outcome}, replayed.get(outcome, 0)) for outcome in REPLAY_OUTCOMES],
    )
    page.histogram(
        "redrive_queue_wait_seconds",
        "Time from when an attempt was due until a worker claimed it",
        QUEUE_WAIT_BUCKETS_S,
        [(_NO_LABELS, {row.detail: row.total for row in totals_by_kind[WorkerCounter.QUEUE_WAIT]})],
    )
    page.histogram(
        "redrive_attempt_duration_seconds",
        "Duration of attempts",
        ATTEMPT_BUCKETS_S,
        _histogram_series(totals_by_kind[WorkerCounter.DURATION]),
    )
    page.histogram(
        "redrive_delivery_completion_seconds",
        "Time from when a delivery was due or replayed until it succeeded",
        COMPLETION_BUCKETS_S,
        [
            ({"handler": labels["handler"]}, counts)
            for labels, counts in _histogram_series(totals_by_kind[WorkerCounter.COMPLETION])
        ],
    )


def _labels(total: CounterRow) -> dict[str, str]:
    return {"handler": total.handler, "tenant": total.tenant, "destination": total.destination}


def _histogram_series(totals: Iterable[CounterRow]) -> list[tuple[Labels, Mapping[str, int]]]:
    """Group histogram buckets by handler, tenant and destination."""
    buckets: dict[tuple[str, ...], dict[str, int]] = {}
    for total in totals:
        buckets.setdefault(tuple(_labels(total).values()), {})[total.detail] = total.total
    names = ("handler", "tenant", "destination")
    return [(dict(zip(names, label_values, strict=True)), counts) for label_values, counts in buckets.items()]
