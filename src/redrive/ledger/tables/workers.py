"""Worker registrations. All functions run in the caller's transaction."""

import json
import os
import socket
from collections.abc import Iterable, Sequence
from typing import NamedTuple

import redrive
from redrive.domain.ports import LIVE_US, HandlerDefaults, Unregistered, WorkerId
from redrive.ledger.statements import sql
from redrive.ledger.tables import deployments, handlers, idempotent_handlers
from redrive.ledger.tx import Tx


class StoredWorker(NamedTuple):
    """A row of the ``worker`` table."""

    number: int
    name: str
    host: str
    pid: int
    version: str
    routes_json: str
    started_at: int
    seen_at: int
    app_version: str | None
    slots: int
    webhook_slots: int
    pools_json: str | None

    @property
    def routes(self) -> tuple[tuple[str, int], ...]:
        """The (handler, envelope version) pairs that the worker can run."""
        return tuple((handler, version) for handler, version in json.loads(self.routes_json))

    @property
    def handlers(self) -> set[str]:
        """The handlers that the worker can run."""
        return {handler for handler, _ in self.routes}


def live_workers(tx: Tx, now: int) -> list[StoredWorker]:
    """Return the workers that have a recent heartbeat and have not stopped, newest first."""
    return workers_seen_since(tx, now - LIVE_US)


def workers_seen_since(tx: Tx, since: int) -> list[StoredWorker]:
    """Return the workers that have a heartbeat since a time and have not stopped, newest first."""
    return list(map(StoredWorker._make, tx.rows(sql("workers_seen"), (since,))))


def register(
    tx: Tx,
    now: int,
    name: str,
    routes: Iterable[tuple[str, int]],
    grants: Sequence[HandlerDefaults],
    slots: int,
    app_version: str | None,
    webhook_slots: int = 0,
    pools: Sequence[str] | None = None,
) -> WorkerId:
    """Register a worker of this process. See :meth:`redrive.domain.ports.WorkLedger.register_worker`."""
    deployments.lock(tx, now)
    row = (
        name,
        socket.gethostname(),
        os.getpid(),
        redrive.__version__,
        json.dumps(sorted(routes)),
        now,
        slots,
        app_version,
    )
    worker_number: int = tx.rows(sql("worker_insert"), row)[0][0]
    if webhook_slots:
        tx.run(sql("worker_webhook_slots"), (worker_number, webhook_slots))
    if pools is not None:
        tx.run(sql("worker_set_pools"), (worker_number, json.dumps(pools)))
    handlers.declare(tx, worker_number, grants)
    handlers.apply_declarations(tx, now)
    idempotent_handlers.declare(tx, worker_number, grants)
    return WorkerId.of(worker_number, name)


def name_of(worker: int) -> str | None:
    """Return the unique name attached to a worker's number, or None for a plain integer.

    After a failover, the number may be given to another worker. Comparing names detects that.
    """
    return worker.name if isinstance(worker, WorkerId) else None


def require_registered(tx: Tx, worker: int) -> None:
    """Raise :class:`Unregistered` if the worker's number is unused or belongs to another worker."""
    if not _is_registered(tx, worker):
        raise Unregistered


def retire(tx: Tx, now: int, worker: int) -> None:
    """Mark a worker as stopped, unless its number now belongs to another worker."""
    if _is_registered(tx, worker):
        deployments.lock(tx, now)
        tx.run(sql("worker_stopped"), (worker, now))
        handlers.apply_declarations(tx, now)


def _is_registered(tx: Tx, worker: int) -> bool:
    name = name_of(worker)
    return name is None or tx.rows(sql("worker_name"), (worker,)) == [(name,)]
