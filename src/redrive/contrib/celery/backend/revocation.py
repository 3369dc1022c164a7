"""Celery's remote control, of which ``revoke`` and ``ping`` are supported."""

import json
import logging
import signal
from dataclasses import replace
from typing import Any, Final

from celery.app.control import Control
from celery.utils.functional import maybe_list

from redrive.contrib.celery.backend.attempt import closing_attempt, current_tenant
from redrive.contrib.celery.backend.bridge import CeleryBridge
from redrive.contrib.celery.backend.sending import _build_request as build_enqueue_request
from redrive.contrib.celery.backend.transport import LedgerTransport
from redrive.domain.delivery import AcceptResult, Lease
from redrive.errors import ConfigError, InvalidInput
from redrive.jobs.producer.job_spec import JobSpec
from redrive.ledger.lifecycle.celery_cancellations import REVOKED_HANDLER, WORKFLOW_POLICY, run_name
from redrive.ledger.tables.celery_states import CeleryState, find_jobs, find_state, stored_id

_ALTERNATIVES: Final = {
    "rate_limit": "limit",
    "cancel_consumer": "pause",
    "add_consumer": "resume",
    **dict.fromkeys(("purge", "revoke_by_stamped_headers"), "cancel"),
    **dict.fromkeys(("active", "reserved", "scheduled", "revoked", "query_task"), "delivery list"),
    **dict.fromkeys(("stats", "registered", "active_queues", "report"), "status"),
}
"""The command that replaces each of Celery's remote control commands."""
_log = logging.getLogger("redrive.celery")


class LedgerControl(Control):  # type: ignore[misc]
    """Acts on the ledger instead of broadcasting to workers."""

    def __init__(self, app: Any) -> None:
        super().__init__(app)
        self.mailbox._producer_pool = None  # it would send a broadcast to the ledger, whatever its connection is

    def broadcast(self, command: str, arguments: Any = None, destination: Any = None, **options: Any) -> Any:
        """Run a command, and return a reply for each host with a live worker if the caller waits for one."""
        bridge, connection = self.app.redrive_bridge, options.get("connection")
        if connection is not None and connection.transport_cls is not LedgerTransport:  # such as the old broker's
            return super().broadcast(command, arguments, destination, **options)
        arguments = {**(arguments or {}), **options}
        if self.app.conf.task_always_eager:
            return []
        if command == "revoke":
            signum, task_ids = _termination_signal(arguments), _without_failed(arguments["task_id"])
            unknown_ids = [task_id for task_id in task_ids if not _revoke(bridge, task_id, signum)]
            if task_ids:
                fields = {"task_id": task_ids, "terminate": bool(signum), "signal": signum}
                self._send_to_old_broker(command, fields, destination, is_required=bool(unknown_ids))
        elif command == "revoke_by_stamped_headers" and not arguments.get("terminate"):
            for stamp in _stamp_ids(arguments["headers"]):
                bridge.write(("put_state", stamp, "revoked", "", current_tenant(), None), joins_caller=True)
            self._send_to_old_broker(command, {"headers": arguments["headers"]}, destination, is_required=True)
        elif command != "ping":
            raise _unsupported(command)
        if not options.get("reply"):
            return None
        hosts = {worker.host for worker in bridge.app.operations.workers() if not worker.silent}
        hosts &= {name.rpartition("@")[2] for name in maybe_list(destination) or hosts}
        return [{f"redrive@{host}": {"ok": "pong" if command == "ping" else "revoked"}} for host in sorted(hosts)]

    def _send_to_old_broker(self, command: str, fields: dict[str, Any], destination: Any, *, is_required: bool) -> None:
        """Repeat a revocation on the configured broker, whose workers may still have the task or another with its ID.

        ``is_required`` means that the ledger may lack the task, so the caller must learn of a failure.
        """
        if not self.app.conf.broker_write_url:  # defaults to broker_url
            return
        try:
            with type(self.app).connection_for_write(self.app) as connection:  # run_on has replaced the app's method
                connection.ensure_connection(max_retries=0)
                super().broadcast(command, fields, destination, connection=connection)
        except Exception as error:
            message = f"cannot send the revocation to Celery's broker, so a task that is there would still run: {error}"
            hint = "revoke again when the broker is available or, if it has been drained, remove broker_url"
            if is_required:
                raise ConfigError(message, param="broker_url", hint=hint) from error
            _log.warning("%s; %s", message, hint)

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


def _termination_signal(arguments: dict[str, Any]) -> int | None:
    """Return the number of the signal for a running task, or None without ``terminate``."""
    if not arguments.get("terminate"):
        return None
    name = arguments.get("signal") or "SIGTERM"
    for signum in (signal.SIGTERM, signal.SIGUSR1, signal.SIGKILL):
        if name in (signum, signum.name, signum.name.removeprefix("SIG")):
            return int(signum)
    raise InvalidInput(
        f"revoke cannot terminate a task with the signal {name!r}",
        param="signal",
        hint="use SIGTERM, SIGUSR1 or SIGKILL",
    )


def _without_failed(task_ids: Any) -> list[str]:
    """Leave out the tasks of a failed chord's body. Celery revokes them, but a replay must be able to run them."""
    writes = attempt.writes if (attempt := closing_attempt()) else ()
    failed = {write[1] for write in writes if write[0] == "put_state" and write[2] == "task"}
    return sorted(set(map(str, maybe_list(task_ids) or ())) - failed)


def _revoke(bridge: CeleryBridge, task_id: str, signum: int | None) -> bool:
    """Revoke a task in the framework's open transaction, and return whether it has been sent to the ledger.

    A cancelled placeholder takes the delivery ID of an unsent task. The task then gets another ID, which tells its
    worker to look for the revocation, so that no other task needs that query.
    """
    jobs = bridge.app.ledger.lookup_sync(lambda tx: find_jobs(tx, task_id))
    is_sent, is_unsent = any(handler != REVOKED_HANDLER for _, _, handler in jobs), False
    if not jobs:
        spec = JobSpec(REVOKED_HANDLER, {}, key=task_id, tenant=current_tenant(), policy=WORKFLOW_POLICY)
        spec = replace(spec, delay=60)  # or a worker could finish it before it is cancelled
        (result,) = bridge.app._submit(build_enqueue_request(bridge, task_id, spec), None)
        is_sent = result.decided is AcceptResult.CONFLICT
        is_unsent = not is_sent
    bridge.write(("revoke_task", task_id, signum, is_unsent), joins_caller=True)
    return is_sent


def is_revoked(bridge: CeleryBridge, lease: Lease, payload: dict[str, Any]) -> bool:
    """Return whether a task was revoked in a way that could not cancel its job. A plain first attempt runs no query."""

    def find(celery_id: str) -> CeleryState | None:
        return bridge.app.ledger.lookup_sync(lambda tx: find_state(tx, celery_id, "revoked"))

    headers = payload["headers"]
    row = find(headers["id"]) if lease.attempt > 1 or lease.delivery_id != stored_id(headers["id"]) else None
    if row is not None and not row.status:  # revoked before it was sent; the ID can now be used again
        bridge.write(("delete_states", headers["id"], "revoked"))
        return True
    if row is not None and run_name(lease.seq, lease.generation) in row.status.split():
        return True
    if lease.generation > 0:  # an operator has replayed it
        return False
    if row is not None and _continues_revoked_job(bridge, lease, payload, row):
        return True
    return any(map(find, _stamp_ids(headers.get("stamps") or {})))


def _continues_revoked_job(bridge: CeleryBridge, lease: Lease, payload: dict[str, Any], row: CeleryState) -> bool:
    """Tell a job that a revoked job has caused from a new use of the task's ID."""
    if "sent_by" in payload or not payload["headers"].get("replaced_task_nesting"):
        return payload.get("sent_by") in row.status.split()
    # Another task sends the last step of a replacement workflow, which belongs to the ID's previous job.
    jobs = bridge.app.ledger.lookup_sync(lambda tx: find_jobs(tx, payload["headers"]["id"]))
    return not any((row.seq or 0) < seq < lease.seq for seq, _, _ in jobs)
