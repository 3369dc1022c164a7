"""Current ledger values for metrics, read from indexes of unfinished work with a cap on each count."""

from collections.abc import Collection
from typing import Final, NamedTuple

from redrive.domain import fairness
from redrive.domain.limits import Gate, GateKind
from redrive.domain.metrics import DUPLICATE_PREFIX
from redrive.domain.pools import handler_names
from redrive.domain.release import ReplayProgress, ReplayState
from redrive.domain.schedule import MAX_WAIT
from redrive.domain.units import MINUTE
from redrive.ledger.limits import pauses
from redrive.ledger.limits.admission import OVER_CEILING
from redrive.ledger.statements import ALL_ROWS, ledger_now, prefer_index_scans, sql
from redrive.ledger.stats import fleet, throttled
from redrive.ledger.stats.backlog import unusable_destinations
from redrive.ledger.stats.failures import destination_names
from redrive.ledger.stats.fleet import DueView
from redrive.ledger.tables import pools, schedules, stuck
from redrive.ledger.tables.workers import live_workers
from redrive.ledger.tx import Tx, int_array

COUNT_CAPS: Final = {"sqlite": 1_000_000, "postgres": 100_000}
"""Maximum exact count of unfinished deliveries and dead letters. Above it, PostgreSQL uses planner estimates."""
MAX_STOPPED_DESTINATIONS: Final = 100
"""Maximum number of paused destinations, and of disabled destinations, that are reported by name."""
MAX_WAITING_TENANTS: Final = 10
"""Number of tenants whose oldest due delivery is reported."""
_MAX_REPLAYS: Final = 100


class StoppedDestination(NamedTuple):
    """A paused or disabled destination."""

    tenant: str
    destination: str
    why: str
    """``paused`` or ``disabled``."""


class ActiveReplay(NamedTuple):
    """A replay in progress."""

    state: ReplayState
    progress: ReplayProgress
    per_second: float


class Gauges(NamedTuple):
    """A snapshot of the ledger's metrics."""

    now_at: int
    environment: str
    schema_version: int
    due: DueView
    live: int
    """Number of waiting and leased deliveries."""
    held: int
    dead_letters: int
    oldest_dead_us: int
    """Age of the oldest open dead letter in microseconds, or 0 if there is none."""
    workers: tuple[int, ...]
    """Number of slots of each live worker."""
    stopped: tuple[StoppedDestination, ...]
    pauses: dict[str, int]
    """Number of active pauses by scope kind: ``all``, ``handler``, ``destination``, ``tenant`` or ``credential``."""
    releases: tuple[ActiveReplay, ...]
    jain: float | None
    """Jain's fairness index of weighted tenant throughput since the start of the previous minute. None if idle."""
    scheduled_until: int
    """Time up to which the scheduler has processed every schedule."""
    decisions: dict[str, int]
    """Total enqueues by result since the ledger was created."""
    deaths: int
    """Total number of dead letters created."""
    stuck_handlers: tuple[tuple[str, int], ...] = ()
    longest_waits: tuple[tuple[str, int], ...] = ()
    """The tenants with the oldest due deliveries, and those deliveries' waits in microseconds, longest first."""


def read(tx: Tx, estimate: int) -> Gauges:
    """Read the gauges. Takes a few milliseconds with a small backlog, regardless of the amount of finished work."""
    now = ledger_now(tx, estimate)
    prefer_index_scans(tx, sort=False)
    cap = COUNT_CAPS[tx.dialect]
    environment, _, _, schema, *_ = tx.rows(sql("status_ledger"), (0,))[0]
    dead_letters, oldest_dead_at = tx.rows(sql("metrics_letters"), (cap, ALL_ROWS))[0]
    active_pauses = pauses.list_active(tx, now)
    pauses_by_kind = dict.fromkeys((kind.label for kind in GateKind), 0)
    for pause in active_pauses:
        pauses_by_kind[pause.kind] += 1
    paused_ids = [pause.name for pause in active_pauses if pause.kind == GateKind.DESTINATION.label]
    worker_slots = tuple(worker.slots for worker in live_workers(tx, now))
    live, created, deaths, held = tx.rows(sql("metrics_live"), (cap,))[0]
    snapshot = Gauges(
        now_at=now,
        environment=environment,
        schema_version=schema,
        live=live,
        held=held,
        dead_letters=dead_letters,
        oldest_dead_us=0 if oldest_dead_at is None else max(0, now - oldest_dead_at),
        workers=worker_slots,
        stopped=_stopped_destinations(tx, now, paused_ids[:MAX_STOPPED_DESTINATIONS]),
        pauses=pauses_by_kind,
        releases=tuple(
            ActiveReplay(ReplayState(state), ReplayProgress(*counts), 1e9 / pace_ns)
            for state, *counts, pace_ns in tx.rows(sql("metrics_releases"), (now, _MAX_REPLAYS))
        ),
        jain=_jain_index(tx, now),
        scheduled_until=_scheduled_until(tx, now, has_workers=bool(worker_slots)),
        decisions=_enqueue_decisions(tx, created),
        deaths=deaths,
        stuck_handlers=tuple(stuck.by_handler(tx, now).items()),
        due=fleet.count_due(tx, estimate, recurring=False),  # last, because it changes the planner's settings
    )
    if not (snapshot.due.due.count or snapshot.due.kept_back.count):
        return snapshot
    return snapshot._replace(longest_waits=_longest_waits(tx, now, set(map(pauses.limit_scope_of, active_pauses))))


def _longest_waits(tx: Tx, now: int, paused: Collection[Gate]) -> tuple[tuple[str, int], ...]:
    """Return the tenants that have waited longest for a worker or a limit. Paused and blocked work is left out."""
    prefer_index_scans(tx, sort=False)
    route_ids = [
        route.route_id
        for route in pools.waiting_routes(tx, now)
        if route.is_due
        and not any(Gate(GateKind.HANDLER, name) in paused for name in handler_names(route.handler, route.pool))
    ]
    if not route_ids or Gate(GateKind.ALL) in paused:
        return ()
    params = (now, int_array(tx, route_ids), throttled.MAX_FLOWS, MAX_WAITING_TENANTS)
    waits_us: dict[str, int] = {}
    for tenant, due_at in tx.rows(sql("metrics_longest_waits"), params):
        waits_us.setdefault(tenant, now - due_at)  # deliveries from before 0.3.0 have a separate share
    return tuple(waits_us.items())


def _stopped_destinations(tx: Tx, now: int, paused_ids: list[str]) -> tuple[StoppedDestination, ...]:
    names = destination_names(tx, paused_ids)
    stopped = [StoppedDestination(*names.get(paused_id, ("", paused_id)), "paused") for paused_id in paused_ids]
    disabled = sorted(
        StoppedDestination(row.tenant, row.name, "disabled")
        for row in unusable_destinations(tx, now, None).values()
        if not (row.enabled or row.is_removed or row.is_disabled_by_customer)
    )
    return (*stopped, *disabled[:MAX_STOPPED_DESTINATIONS])


def _jain_index(tx: Tx, now: int) -> float | None:
    """Return Jain's fairness index of the tenants' weighted attempt counts since the previous minute began."""
    since = now - now % MINUTE - MINUTE
    served = tx.rows(sql("stats_tenants"), (since,))
    weights: dict[str, int] = dict(tx.rows(sql("metrics_weights"), (int(GateKind.TENANT),)) if served else ())
    return fairness.jain_index(count / weights.get(tenant, 1) for tenant, count, _, _ in served)


def _scheduled_until(tx: Tx, now: int, *, has_workers: bool) -> int:
    """Return the time up to which schedules are processed, ignoring those removed from the application.

    A schedule counts as removed if workers are running but none of them defines it.
    """
    # ``busy`` means that the previous run is unfinished, and ``live`` that a running worker defines the schedule.
    overdue = [
        schedule
        for schedule in schedules.list_schedules(tx, now)
        if schedule.next_at < now - (MAX_WAIT if schedule.busy else 0)
    ]
    return min(
        [
            now,
            *(
                schedule.next_at
                for schedule in overdue
                if schedule.live or (not has_workers and _is_missed(tx, now, schedule))
            ),
        ]
    )


def _is_missed(tx: Tx, now: int, schedule: schedules.ScheduleState) -> bool:
    """Return whether a schedule without a worker should still run, because it is neither paused nor removed."""
    return schedule.paused_at is None and not schedules.is_removed(tx, now, schedule)


def _enqueue_decisions(tx: Tx, created: int) -> dict[str, int]:
    counts: dict[str, int] = dict(tx.rows(sql("rejections")))
    repeat_counts = {decision: counts.pop(DUPLICATE_PREFIX + decision, 0) for decision in ("duplicate", "conflict")}
    counts.pop(OVER_CEILING, None)  # these were accepted, not rejected
    return {"created": created, **repeat_counts, "rejected": sum(counts.values())}
