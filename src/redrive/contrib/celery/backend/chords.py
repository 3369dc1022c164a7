"""Chords. Each member's result commits with its outcome, and the last member enqueues a job that joins them."""

import json
import logging
import math
import time
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from celery import states
from celery._state import _task_stack
from celery.app.task import Context as RequestContext
from celery.backends.base import KeyValueStoreBackend, _create_chord_error_with_cause
from celery.exceptions import ChordError, TaskRevokedError
from celery.result import GroupResult, result_from_tuple
from celery.utils.functional import _regen, maybe_list
from kombu.utils import json as kombu_json

from redrive.contrib.celery.backend.attempt import RUNNING_ATTEMPT, TaskAttempt, closing_attempt, current_tenant
from redrive.contrib.celery.backend.bridge import CeleryBridge
from redrive.contrib.celery.backend.execution import _running
from redrive.contrib.celery.backend.outages import as_broker_outage
from redrive.contrib.celery.backend.sending import _build_request, _signature_names, chord_members
from redrive.domain.outcome import DELIVERED
from redrive.domain.sensitive import ENCRYPTED_PREFIX
from redrive.errors import RedriveError
from redrive.jobs.producer.job_spec import JobSpec
from redrive.ledger.lifecycle.celery_cancellations import WORKFLOW_POLICY
from redrive.ledger.lifecycle.chords import ChordCounts, read_chord
from redrive.ledger.tables.celery_states import CeleryState
from redrive.ledger.tables.stored_request import dump_request
from redrive.process.running_job import IS_SENSITIVE
lazy from redrive.worker.context import Context

JOIN_HANDLER: Final = "redrive.celery.chord"


class ChordBackend(KeyValueStoreBackend):  # type: ignore[misc]
    """The methods of the result backend that count a chord's members."""

    bridge: CeleryBridge

    @as_broker_outage()
    def apply_chord(self, header_result_args: Any, body: Any, **_: Any) -> None:
        """Start a chord, and store the shape of its results if it has nested groups."""
        group_id, results = header_result_args
        is_nested = not isinstance(results, _regen) and any(isinstance(result, GroupResult) for result in results)
        header = self.encode(self.app.GroupResult(group_id, results).as_tuple()) if is_nested else None
        self.bridge.write(("open_chord", group_id, current_tenant(), header), joins_caller=True)

    @as_broker_outage()
    def set_chord_size(self, group_id: str, chord_size: int | None) -> None:
        """Store the number of members. Celery calls this before it sends the last one."""
        self.bridge.write(("resize_chord", group_id, current_tenant(), chord_size), joins_caller=True)

    def add_to_chord(self, chord_id: str, result: Any) -> None:
        """Make a chord wait for one more member."""
        self.set_chord_size(chord_id, None)

    def on_chord_part_return(self, request: Any, state: str, result: Any, errbacks: Any = (), **_: Any) -> None:
        """Count a member, with the outcome of the running attempt."""
        if not (request.id and request.group) or getattr(request, "is_eager", False):
            return
        value = self.encode([request.group_index, self.encode_result(result, state), *errbacks])
        status = state if state in states.PROPAGATE_STATES else states.SUCCESS
        row = self.bridge.new_state(request.id, "part", value, status, part=str(request.id))
        payload = {
            "headers": {"id": request.group},
            "body": request.chord,
            "member": {"id": request.id, "root_id": request.root_id, "delivery_info": request.delivery_info},
        }
        self.bridge.write(("return_part", request.group, row.tenant, row, _join_job(self.bridge, row.tenant, payload)))

    def mark_as_revoked(self, task_id: str, reason: str = "", request: Any = None, **options: Any) -> None:
        """Also end the later steps of the task's chain if a chord waits for them, which in Celery it does forever."""
        super().mark_as_revoked(task_id, reason, request, **options)
        if any(chord_members(chain := getattr(request, "chain", None))):
            self._fail_chain(chain, TaskRevokedError(reason), state=states.REVOKED)

    def _call_task_errbacks(self, request: Any, exc: Exception, traceback: Any) -> None:
        """Record that the errbacks have run, for the preview of a replay."""
        if request.errbacks and not request.is_eager and (attempt := closing_attempt()) is not None:
            self.bridge.write(("put_state", attempt.task_id, "errbacks", str(attempt.seq), attempt.tenant, attempt.seq))
        super()._call_task_errbacks(request, exc, traceback)

    def _fail_chain(self, chain: Any, exc: Exception, traceback: Any = None, **options: Any) -> None:
        super()._fail_chain(chain, exc, traceback, **options)
        for step in chain or ():
            if step.get("subtask_type") == "group":  # Celery leaves its tasks pending, so get() would wait forever
                self._fail_chain(step["kwargs"]["tasks"], exc, traceback, **options)
        self.fail_members(chain, exc, options.get("state", states.FAILURE))

    def fail_members(self, signatures: Any, exc: Exception, state: str, errbacks: Any = ()) -> None:
        """Count the members that will never be sent. Celery omits those in groups, and those already revoked.

        ``errbacks`` have already run for this failure, so the members' chords do not call them again.
        """
        for options in chord_members(signatures):
            member = RequestContext(options, id=options.get("task_id"), group=options.get("group_id"))
            self.on_chord_part_return(member, state, exc, errbacks)


def _join_job(bridge: CeleryBridge, tenant: str, payload: dict[str, Any]) -> tuple[str, str]:
    """Return the ID and the stored request of the job that joins a chord's results."""
    job_id, payload = f"{payload['headers']['id']}.chord", {**payload, "sent_at": time.time_ns()}
    is_sensitive = IS_SENSITIVE.get() or any(map(bridge.is_sensitive, _signature_names(payload["body"])))
    spec = JobSpec(JOIN_HANDLER, payload, key=job_id, tenant=tenant, policy=WORKFLOW_POLICY, sensitive=is_sensitive)
    if (attempt := RUNNING_ATTEMPT.get()) is not None:  # this pool has a worker, which the default pool may lack
        spec = replace(spec, pool=attempt.pool)
    return job_id, dump_request(_build_request(bridge, job_id, spec))


def run_join(bridge: CeleryBridge, context: Context, payload: dict[str, Any]) -> None:
    """Send a chord's body with its members' results or, if a member has failed, run Celery's code for that."""
    rows = bridge.app.ledger.read_sync(lambda tx: read_chord(tx, payload["headers"]["id"]))
    if not any((row.kind, row.status, row.seq) == ("chord", "joining", context._lease.seq) for row in rows):
        return  # the chord has been erased, or sent again
    is_sensitive = IS_SENSITIVE.get() or any((row.value or "").startswith(ENCRYPTED_PREFIX) for row in rows)
    parent = bridge.celery.tasks["celery.chord_unlock"]  # stands for the last member, which Celery makes the parent
    with IS_SENSITIVE.set(is_sensitive), _running(bridge, context, payload, context._lease.seq) as attempt:
        attempt.has_body_ended = True
        parent.push_request(**payload["member"], called_directly=False)
        _task_stack.push(parent)
        try:
            _send_body(bridge, attempt, payload, rows)
        finally:
            _task_stack.pop()
            parent.pop_request()
    attempt.outcome = DELIVERED


def _send_body(bridge: CeleryBridge, attempt: TaskAttempt, payload: dict[str, Any], rows: list[CeleryState]) -> None:
    backend, body = bridge.celery.backend, bridge.celery.signature(payload["body"])
    called: list[Any] = []
    parts = sorted(_decode_parts(bridge, rows, called), key=lambda part: part[0])
    failed = next(((row, value) for _, row, value in parts if row.status != states.SUCCESS), None)
    try:
        if failed is not None:
            # The failures that follow are stored, erased and deleted with the member that a replay would recover.
            jobs = {row.part: row.seq for row in rows if row.kind == "failure"}
            attempt.seq = jobs.get(failed[0].part) or attempt.seq
            cause = backend.exception_to_python(failed[1])
            raise _create_chord_error_with_cause(f"Dependency {failed[0].part} raised {cause!r}", cause)
        body.delay(_arrange(bridge, rows, {row.part: value for _, row, value in parts}))
    except RedriveError:  # the job is retried or replayed, with the members' results, once the cause is fixed
        raise
    except Exception as exc:
        logging.getLogger("celery.backends.base").exception("Chord %r failed", attempt.task_id)
        attempt.writes.clear()
        error = exc if isinstance(exc, ChordError) else ChordError(f"Callback error: {exc!r}")
        # Celery links an errback to a nested chord too, and calls it once, because its outer chord never ends.
        errbacks = maybe_list(body.options.get("link_error")) or []
        if called and errbacks:
            body.set(link_error=[errback for errback in errbacks if errback not in called])
        backend.chord_error_from_stack(body, error)
        is_final = failed is None or any(row.status == states.REVOKED for _, row, _ in parts)
        backend.fail_members([body], error, states.REVOKED if is_final else states.FAILURE, errbacks)  # in an outer one
    join = failed and _join_job(bridge, attempt.tenant, payload)
    attempt.writes.append(("end_join", attempt.task_id, attempt.tenant, join))


def _decode_parts(
    bridge: CeleryBridge, rows: list[CeleryState], called: list[Any]
) -> Iterator[tuple[float, CeleryState, Any]]:
    """Yield each member's position, row and result, and add the errbacks that it has run to ``called``.

    Without the key of a result, the job is retried.
    """
    for row in rows:
        if row.kind == "part" and row.value is not None:
            index, value, *errbacks = kombu_json.loads(bridge.app._cipher.decrypt_json("result", row.tenant, row.value))
            called += errbacks
            yield math.inf if index is None else index, row, value


def _arrange(bridge: CeleryBridge, rows: list[CeleryState], results: dict[str, Any]) -> list[Any]:
    """Return the body's argument: the results in order, with a list for each nested group."""
    values = {row.kind: row.value or "{}" for row in rows}
    if len(results) < ChordCounts(**json.loads(values["chord"])).returned:
        raise ChordError("The result of a member has been erased")

    def nest(result: Any) -> Any:
        if isinstance(result, GroupResult):
            return list(map(nest, result.results))
        return results[result.id] if result.id in results else result.get(timeout=1, disable_sync_subtasks=False)

    if "header" in values:
        return list(nest(result_from_tuple(json.loads(values["header"]), bridge.celery)))
    return list(results.values())
