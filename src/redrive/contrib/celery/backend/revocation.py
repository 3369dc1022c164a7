"""Celery's remote control, of which ``revoke`` and ``ping`` are supported."""

import json
from dataclasses import replace
from typing import Any, Final

from celery.app.control import Control
from celery.utils.functional import maybe_list

from redrive.contrib.celery.backend.attempt import closing_attempt, current_tenant
from redrive.contrib.celery.backend.bridge import CeleryBridge
from redrive.contrib.celery.backend.sending import _build_request as build_enqueue_request
from redrive.contrib.celery.backend.transport import LedgerTransport
from redrive.domain.delivery import AcceptResult, Lease
from redrive.errors import ConfigError
from redrive.jobs.producer.job_spec import JobSpec
from redrive.ledger.lifecycle.celery_cancellations import REVOKED_HANDLER, WORKFLOW_POLICY
from redrive.ledger.tables.celery_states import find_state, find_task, stored_id

_ALTERNATIVES: Final = {
    "rate_limit": "limit",
    "cancel_consumer": "pause",
    "add_consumer": "resume",
    **dict.fromkeys(("purge", "revoke_by_stamped_headers"), "cancel"),
    **dict.fromkeys(("active", "reserved", "scheduled", "revoked", "query_task"), "delivery list"),
    **dict.fromkeys(("stats", "registered", "active_queues", "report"), "status"),
}
"""The command that replaces each of Celery's remote control commands."""


class LedgerControl(Control):  # type: ignore[misc]
    """Acts on the ledger instead of broadcasting to workers."""

    def broadcast(self, command: str, arguments: Any = None, destination: Any = None, **options: Any) -> Any:
        """Run a command, and return a reply for each host with a live worker if the caller waits for one."""
        bridge, connection = self.app.redrive_bridge, options.get("connection")
        if connection is not None and connection.transport_cls is not LedgerTransport:  # such as the old broker's
            return super().broadcast(command, arguments, destination, **options)
        arguments = {**(arguments or {}), **options}
        if self.app.conf.task_always_eager:
            return []
        if command == "revoke":
            _revoke(bridge, list(map(str, maybe_list(arguments["task_id"]) or ())), bool(arguments.get("terminate")))
        elif command == "revoke_by_stamped_headers" and not arguments.get("terminate"):
            for stamp in _stamp_ids(arguments["headers"]):
                bridge.write(("put_state", stamp, "revoked", "", current_tenant(), None), joins_caller=True)
        elif command != "ping":
            raise _unsupported(command)
        if not options.get("reply"):
            return None
        hosts = {worker.host for worker in bridge.app.operations.workers() if not worker.silent}
        hosts &= {name.rpartition("@")[2] for name in maybe_list(destination) or hosts}
        return [{f"redrive@{host}": {"ok": "pong" if command == "ping" else "revoked"}} for host in sorted(hosts)]

    def purge(self, connection: Any = None) -> None:
        """Raise an error, because the ledger deletes no waiting task."""
        raise _unsupported("purge")

    discard_all = purge


def _unsupported(command: str) -> ConfigError:
    detail = " with terminate=True" if command == "revoke_by_stamped_headers" else ""
    return ConfigError(
        f"Celery's remote control command {command}{detail} is not available on redrive",
        hint=f"for the alternative, run: redrive {_ALTERNATIVES.get(command, 'worker')} --help",
    )


def _stamp_ids(stamps: dict[str, Any]) -> list[str]:
    values = [(name, value) for name, stamp in stamps.items() for value in maybe_list(stamp) or ()]
    return [json.dumps(["stamp", *pair], sort_keys=True, default=str) for pair in values]


def _revoke(bridge: CeleryBridge, task_ids: list[str], terminate: bool) -> None:
    """Revoke tasks in the framework's open transaction.

    A cancelled placeholder takes the delivery ID of an unsent task. The task then gets another ID, which tells its
    worker to look for the revocation, so that no other task needs that query.
    """
    attempt = closing_attempt()
    # Celery revokes the tasks of a failed chord's body, which a replay must still be able to run.
    writes = attempt.writes if attempt else ()
    failed = {write[1] for write in writes if write[0] == "put_state" and write[2] == "task"}
    for task_id in sorted(set(task_ids).difference(failed)):
        job, _ = bridge.app.ledger.lookup_sync(lambda tx: find_task(tx, task_id))  # noqa: B023
        is_unsent = False
        if job is None:
            spec = JobSpec(REVOKED_HANDLER, {}, key=task_id, tenant=current_tenant(), policy=WORKFLOW_POLICY)
            spec = replace(spec, delay=60)  # or a worker could finish it before it is cancelled
            (result,) = bridge.app._submit(build_enqueue_request(bridge, task_id, spec), None)
            is_unsent = result.decided is not AcceptResult.CONFLICT
        bridge.write(("revoke_task", task_id, terminate, is_unsent), joins_caller=True)


def is_revoked(bridge: CeleryBridge, lease: Lease, headers: dict[str, Any]) -> bool:
    """Return whether a task was revoked in a way that could not cancel its job. A plain first attempt runs no query."""

    def find(celery_id: str) -> Any:
        return bridge.app.ledger.lookup_sync(lambda tx: find_state(tx, celery_id, "revoked"))

    row = find(headers["id"]) if lease.attempt > 1 or lease.delivery_id != stored_id(headers["id"]) else None
    continues_earlier_job = headers.get("replaced_task_nesting") or (lease.attempt == 1 and headers.get("retries"))
    if row and (row.status in ("", f"{lease.seq}/{lease.generation}") or continues_earlier_job):
        return True
    return lease.generation == 0 and any(map(find, _stamp_ids(headers.get("stamps") or {})))
