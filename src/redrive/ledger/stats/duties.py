"""The registry of background duties: which processes run each one, and when it next needs a worker.

The registry reads only the ledger, so an autoscaler can consult it while no worker runs. ``redrive.runtime.periodic``
supplies the code of each duty.
"""

import enum
from collections.abc import Callable, Container, Iterable
from typing import Final, NamedTuple

from redrive.domain.handlers import WEBHOOK
from redrive.ledger.lifecycle import turns
from redrive.ledger.lifecycle.batch_watches import list_unarmed
from redrive.ledger.lifecycle.unreachable import WakeupKind, kinds_in_use
from redrive.ledger.statements import sql
from redrive.ledger.stats import replays
from redrive.ledger.tables import destinations, schedules, tenant_schedules
from redrive.ledger.tx import Tx

ALERT_SURVEY: Final = "alert survey"
"""The ``maintenance`` row whose time is when the next survey for alerts is overdue. Each completed survey sets it."""
ALERT_REVIEW: Final = "alert review"
"""The ``maintenance`` row whose time is when an alert may next open, resolve or be sent again."""
_ALERT_REVIEW_EXPIRY_US: Final = 600_000_000
"""An overdue review stops asking for workers after this long, because they may no longer have the setting."""
_MAX_KEYS: Final = 1000


class DutyRole(enum.Flag):
    """The processes that run a duty."""

    WORKER = enum.auto()
    """Every worker."""
    RELAY = enum.auto()
    """The relay, for all workers. Without a broker, and in a worker that exits when idle, each worker has this role."""
    CHILD = enum.auto()
    """Every isolated child process."""


class Served(NamedTuple):
    """The handlers and declared schedules of one application's workers. None means those of any application."""

    handlers: Container[str] | None = None
    schedules: Container[str] | None = None


class DutyDue(NamedTuple):
    """When a duty next needs a worker, in ledger microseconds."""

    at: int
    deliveries: int = 0
    """The number of deliveries that wait only for the duty to run now."""


def _at(*times: int | None) -> DutyDue | None:
    return min((DutyDue(at) for at in times if at is not None), default=None)


def _earliest(candidates: Iterable[DutyDue | None]) -> DutyDue | None:
    due = [candidate for candidate in candidates if candidate is not None]
    return DutyDue(min(at for at, _ in due), sum(deliveries for _, deliveries in due)) if due else None


def _turns_due(tx: Tx, now: int, served: Served) -> DutyDue | None:
    if WakeupKind.TURN not in kinds_in_use(tx):
        return None
    awaiting = tx.rows(sql("order_awaiting_turn"), (_MAX_KEYS,))[0][0]
    return DutyDue(now, awaiting) if awaiting else _at(turns.next_due_at(tx, now))


def _schedules_due(tx: Tx, now: int, served: Served) -> DutyDue | None:
    return _at(schedules.next_wakeup_at(tx, now, served.schedules))


def _tenant_schedules_due(tx: Tx, now: int, served: Served) -> DutyDue | None:
    return _at(tenant_schedules.next_wakeup_at(tx, served.handlers))


def _batches_due(tx: Tx, now: int, served: Served) -> DutyDue | None:
    return DutyDue(now) if any(watch.has_changed for watch in list_unarmed(tx)) else None


def _imports_due(tx: Tx, now: int, served: Served) -> DutyDue | None:
    """Return when a replay has watched a published message for long enough to decide its result."""
    return _at(tx.rows(sql("foreign_watch_ends"))[0][0])


def _replays_due(tx: Tx, now: int, served: Served) -> DutyDue | None:
    steps = filter(None, (replays.next_step(tx, now, view) for view in replays.list_steppable(tx, now)))
    return _earliest(DutyDue(at, deliveries if at <= now else 0) for at, deliveries in steps)


def _probes_due(tx: Tx, now: int, served: Served) -> DutyDue | None:
    """Return when a disabled destination with held deliveries is next probed."""
    probes = tx.rows(sql("destination_probe_times")) if served.handlers is None or WEBHOOK in served.handlers else []
    held = destinations.held_destinations(tx) if probes else set()
    return _at(*(probe_at for destination_id, probe_at in probes if destination_id in held))


def _alerts_due(tx: Tx, now: int, served: Served) -> DutyDue | None:
    rows = tx.rows(sql("maintenance_ran"), (ALERT_REVIEW,))
    return _at(*(at for (at,) in rows if at > now - _ALERT_REVIEW_EXPIRY_US))


def _erasures_due(tx: Tx, now: int, served: Served) -> DutyDue | None:
    return _at(*(due_at for _, due_at in tx.rows(sql("tenant_erasure_next"))))


def _sensitive_due(tx: Tx, now: int, served: Served) -> DutyDue | None:
    return _at(tx.rows(sql("sensitive_next_due"))[0][0])


class DutyKind(enum.Enum):
    """Every background duty, in the order in which an idle worker runs them before it exits.

    A duty without a ``due`` query never starts a worker, and runs whenever one is started for other work. A duty
    that ``recurs`` comes due again by itself, without end.
    """

    POOLS = "looking for pools", DutyRole.WORKER | DutyRole.CHILD
    SCHEDULES = "scheduling", DutyRole.RELAY, _schedules_due, True
    TENANT_SCHEDULES = "running tenants' schedules", DutyRole.RELAY, _tenant_schedules_due, True
    TURNS = "advancing locks and sequences", DutyRole.RELAY, _turns_due
    BATCHES = "enqueuing batch callbacks", DutyRole.RELAY, _batches_due
    IMPORTS = "importing dead letters", DutyRole.RELAY, _imports_due
    # Every worker does this and maintains archives, because a relay may not load the application that needs them.
    SILENT_TASKS = "watching replays", DutyRole.WORKER | DutyRole.RELAY
    ARCHIVES = "maintaining sweep archives", DutyRole.WORKER
    REPLAYS = "running replays", DutyRole.RELAY, _replays_due
    REAPING = "reaping", DutyRole.RELAY | DutyRole.CHILD
    STATISTICS = "reporting statistics", DutyRole.WORKER | DutyRole.RELAY | DutyRole.CHILD
    BREAKERS = "reviewing circuit breakers", DutyRole.RELAY
    DISABLING = "checking disabled destinations", DutyRole.RELAY, _probes_due, True
    ENDPOINTS = "maintaining endpoints", DutyRole.RELAY
    SERVICES = "maintaining services", DutyRole.WORKER | DutyRole.RELAY
    HOLDS = "reconciling held deliveries", DutyRole.RELAY
    LIMITS = "cleaning up pauses and limits", DutyRole.RELAY
    FAILURES = "counting failures", DutyRole.RELAY
    ALERTS = "sending alerts", DutyRole.RELAY, _alerts_due
    ERASURES = "erasing tenants", DutyRole.WORKER, _erasures_due, True
    SENSITIVE = "erasing sensitive data", DutyRole.RELAY, _sensitive_due, True
    DEPLOYMENT = "recording the deployment", DutyRole.WORKER | DutyRole.RELAY
    RETENTION = "retention", DutyRole.RELAY
    REPAIRS = "repairing lost wake-ups", DutyRole.RELAY

    def __init__(
        self,
        label: str,
        roles: DutyRole,
        due: Callable[[Tx, int, Served], DutyDue | None] | None = None,
        recurs: bool = False,
    ) -> None:
        self.label = label
        """The name used in logs, as in "reaping failed"."""
        self.roles = roles
        self.due = due
        self.recurs = recurs


def next_due(tx: Tx, now: int, served: Served, *, recurring: bool = True) -> DutyDue | None:
    """Return when any duty next needs a worker. Without ``recurring``, leave out the duties that never end."""
    return _earliest(kind.due(tx, now, served) for kind in DutyKind if kind.due and (recurring or not kind.recurs))
