"""``redrive ledger verify --repair-clock``: reset ledger time to the host clock and record that in the audit log."""

import os
import socket
from dataclasses import dataclass
from typing import Final

from redrive.errors import Conflict
from redrive.ledger.base import Ledger
from redrive.ledger.records import Record
from redrive.ledger.statements import sql
from redrive.ledger.tables import schedules, tenant_schedules
from redrive.ledger.tables.audit import CLOCK, CLOCK_REPAIRED, append_audit
from redrive.ledger.tables.workers import live_workers
from redrive.ledger.tx import Tx

_SET_BACK: Final = (
    "maintenance_set_back",
    "policy_times_set_back",
    "sweep_outcomes_set_back",
    "sweep_databases_set_back",
    "reuse_checks_set_back",
    "queue_stops_set_back",
    "job_deaths_set_back",
    "services_set_back",
    "expiries_set_back",
    "workers_set_back",
    "deployments_set_back",
    "limit_scopes_set_back",
    "releases_set_back",
)


@dataclass(frozen=True, slots=True)
class ClockRepair(Record):
    """The result of :func:`repair_clock`. ``repaired`` is False if ledger time was not ahead."""

    repaired: bool
    before_at: int
    after_at: int


def repair_clock(ledger: Ledger, actor: str, reason: str | None = None, *, force: bool = False) -> ClockRepair:
    """Reset ledger time to the host clock if it is ahead, and record that in the audit log.

    Ledger time never moves backwards, so it stays ahead after a host's clock was temporarily wrong. Existing leases,
    retries and deadlines keep their timestamps. Schedules, retention, limits and replays continue from the corrected
    time, and destinations blocked by their responses are tried again.

    Stop all workers first, because every process caches ledger time.

    Raises:
        Conflict: A worker is running on this host and ``force`` is false.
        InvalidInput: Ledger time comes from the database server's clock.
    """

    def operation(tx: Tx, now: int, host_now: int) -> ClockRepair:
        if now <= host_now:
            return ClockRepair(False, now, now)
        running_pids = (
            [] if force else [pid for pid in _local_worker_pids(tx, now) if pid != os.getpid() and _is_alive(pid)]
        )
        if running_pids:
            raise Conflict(
                f"{len(running_pids)} worker process(es) are still running and would undo the clock repair",
                param="workers",
                hint="stop all workers, repair the clock, then restart them",
            )
        # The audit entry uses the old time, so that verification accepts all timestamps up to it.
        append_audit(tx, now, actor, CLOCK_REPAIRED, CLOCK, reason, str(now), str(host_now))
        tx.run(sql("clock_set"), (host_now,))
        for statement in _SET_BACK:
            tx.run(sql(statement), (host_now,))
        schedules.set_back(tx, host_now)
        tenant_schedules.set_back(tx, host_now)
        return ClockRepair(True, now, host_now)

    return ledger.repair_clock(operation)


def _local_worker_pids(tx: Tx, now: int) -> list[int]:
    hostname = socket.gethostname()
    return [worker.pid for worker in live_workers(tx, now) if worker.host == hostname]


def _is_alive(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except (OSError, OverflowError) as exc:
        return isinstance(exc, PermissionError)
    return True
