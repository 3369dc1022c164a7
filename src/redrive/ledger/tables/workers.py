"""Worker registrations. All functions run in the caller's transaction."""

import json
import os
import socket
from collections.abc import Iterable, Sequence

import redrive
from redrive.domain.ports import HandlerDefaults, Unregistered, WorkerId
from redrive.ledger.statements import sql
from redrive.ledger.tables import handlers, idempotent_handlers
from redrive.ledger.tx import Tx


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
    handlers.register(tx, now, grants)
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
        tx.run(sql("worker_stopped"), (worker, now))


def _is_registered(tx: Tx, worker: int) -> bool:
    name = name_of(worker)
    return name is None or tx.rows(sql("worker_name"), (worker,)) == [(name,)]
