"""Runs one attempt of a task through Celery's tracer, or Celery's code for a job that has ended outside it."""

import contextlib
import logging
import socket
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any, Final
from weakref import WeakKeyDictionary

from billiard.einfo import ExceptionInfo
from celery import signals, states
from celery.app import trace
from celery.app.task import Context as RequestContext
from celery.exceptions import MaxRetriesExceededError, Reject, TaskRevokedError
from celery.exceptions import Retry as RetryRequested
from celery.result import denied_join_result
from celery.worker.state import successful_requests
from kombu.utils import json as kombu_json
from kombu.utils.imports import symbol_by_name

from redrive.contrib.celery.backend.attempt import RUNNING_ATTEMPT, TaskAttempt
from redrive.contrib.celery.backend.bridge import CeleryBridge, policy_of
from redrive.contrib.celery.backend.deaths import death_error
from redrive.contrib.celery.backend.queues import find_pool
from redrive.contrib.celery.backend.revocation import is_revoked
from redrive.contrib.celery.backend.sending import find_tenant, read_time, send_task
from redrive.contrib.celery.backend.time_limits import soft_time_limit, worker_sigterm_handler
from redrive.domain.celery_message import JSON
from redrive.domain.delivery import Disposition
from redrive.domain.identity import from_text
from redrive.domain.job_options import Expiry, options_of
from redrive.domain.outcome import DELIVERED, NO_OP, SUCCESS, UNCHARGED, Category, Flag, Outcome, OutcomeKind
from redrive.domain.policy import JOBS
from redrive.domain.signals import NoOp, Permanent, Retry
from redrive.ledger.lifecycle.celery_cancellations import find_signal, run_name
from redrive.ledger.tables.celery_states import find_state, find_task, stored_id
from redrive.process.running_job import IS_SENSITIVE
from redrive.worker.context import Context
from redrive.worker.jobs import JobHandler

HOSTNAME: Final = f"redrive@{socket.gethostname()}"
HIDDEN: Final = "(hidden)"
_FAILED: Final = Outcome(OutcomeKind.PERMANENT, Category.HANDLER_ERROR)
_RETRIED: Final = Outcome(OutcomeKind.RETRYABLE, Category.RETRY_REQUESTED)
_attempts: Final[WeakKeyDictionary[Context, TaskAttempt]] = WeakKeyDictionary()
_log = logging.getLogger("redrive.celery")
_strategy_log = logging.getLogger("celery.worker.strategy")


class _TraceInfo(trace.TraceInfo):  # type: ignore[misc]
    """The tracer creates this when a task has raised, before it stores a state or calls an errback."""

    def __init__(self, state: str, retval: Any = None) -> None:
        super().__init__(state, retval)
        if (attempt := RUNNING_ATTEMPT.get()) is not None:
            attempt.has_body_ended, attempt.error = True, attempt.error or retval
            if state == states.FAILURE:  # if a hook raises, the tracer runs its failure code a second time
                attempt.writes.clear()


def run_task(bridge: CeleryBridge, task: Any, context: Context, payload: dict[str, Any]) -> None:
    """Run a task's handler. It raises the matching signal for middleware, and :func:`finish` completes the outcome."""
    lease, task_id = context._lease, str(payload["headers"]["id"])
    payload = _latest_message(bridge, context, payload)
    request = _build_request(bridge, task, payload, lease.attempt - 1 > payload.get("after_attempt", 0))
    is_replay = lease.generation > 0 or options_of(lease.options).expires == Expiry()
    with _running(bridge, context, payload, lease.seq) as attempt:
        fields = {"id": task_id, "name": task.name, "args": request.argsrepr, "kwargs": request.kwargsrepr}
        fields["eta"] = request.eta
        _strategy_log.info(trace.LOG_RECEIVED, fields, extra={"data": fields})
        signals.task_received.send(sender=bridge.celery, request=request)
        if not is_replay and request.expires and request.expires < datetime.now(UTC):
            attempt.has_body_ended = True
            request._announce_revoked("expired", False, None, True)
            outcome = NO_OP
        elif is_revoked(bridge, lease, payload):
            attempt.has_body_ended = True
            request._announce_revoked("revoked", False, None, False)
            outcome = NO_OP
        elif payload.pop("lacks_tenant", False):
            outcome = _send_with_tenant(bridge, task, payload, attempt)
        else:
            outcome = _trace(bridge, task, request, attempt)
        if attempt.retry_messages and _needs_new_jobs(bridge, task, context, attempt, payload, outcome):
            outcome = _retry_as_new_jobs(bridge, task, attempt, outcome, is_replay=is_replay)
        elif attempt.retry_messages:
            outcome = _retry_as_next_attempt(bridge, context, attempt)
        elif outcome in (DELIVERED, _FAILED) and lease.delivery_id != stored_id(task_id):  # such as a corrected job
            attempt.writes.insert(0, ("put_state", task_id, "job", "", lease.tenant, lease.seq))
    attempt.outcome = outcome
    if outcome.kind is OutcomeKind.RETRYABLE:
        raise Retry from attempt.error
    if outcome is not DELIVERED:
        raise NoOp if outcome is NO_OP else Permanent(Category.HANDLER_ERROR) from attempt.error


def _send_with_tenant(bridge: CeleryBridge, task: Any, payload: dict[str, Any], attempt: TaskAttempt) -> Outcome:
    """Send a step whose tenant was unknown to its sender. If the tenant function still fails, so does the step."""
    attempt.has_body_ended = True
    try:
        find_tenant(bridge, payload)
    except Exception as error:
        attempt.error = error
        _fail(bridge, task, payload, error, is_timeout=False)
        return _FAILED
    send_task(bridge, payload)
    return NO_OP


def _latest_message(bridge: CeleryBridge, context: Context, original: dict[str, Any]) -> dict[str, Any]:
    """Return the message of the job's latest retry, or else the original one.

    A retry's arguments often leave out the work that is done, so a replay keeps them. It counts its retries anew.
    """
    lease, task_id = context._lease, str(original["headers"]["id"])
    if lease.attempt == 1 and lease.generation == 0:
        return original
    row = bridge.app.ledger.lookup_sync(lambda tx: find_state(tx, task_id, "retry", context.delivery_id))
    if row is None:
        return original
    retry: dict[str, Any] = kombu_json.loads(bridge.app._cipher.decrypt_json("result", row.tenant, row.value or ""))
    if retry["generation"] == lease.generation:
        return retry
    headers = {**retry["headers"], "retries": original["headers"].get("retries") or 0}
    return {**retry, "headers": headers, "after_attempt": 0}


def _retry_as_next_attempt(bridge: CeleryBridge, context: Context, attempt: TaskAttempt) -> Outcome:
    (message,), lease = attempt.retry_messages, context._lease
    saved = kombu_json.dumps({**message, "generation": lease.generation, "after_attempt": lease.attempt})
    state = bridge.new_state(attempt.task_id, "retry", saved, part=context.delivery_id)
    bridge.write(("put_state", attempt.task_id, *state))
    eta = read_time(bridge, message["headers"].get("eta"))
    delay_us = 0 if eta is None else max(0, round((eta - datetime.now(UTC)).total_seconds() * 1e6))
    return replace(_RETRIED, retry_after_us=delay_us)


def _retry_as_new_jobs(
    bridge: CeleryBridge, task: Any, attempt: TaskAttempt, outcome: Outcome, *, is_replay: bool
) -> Outcome:
    if attempt.retries + 1 >= policy_of(task).max_attempts:  # each job has a budget, so their number needs one too
        return replace(_RETRIED, flags=Flag.FINAL)
    for message in attempt.retry_messages:
        if is_replay:
            message["headers"]["expires"] = None
        send_task(bridge, message)
    return _FAILED if outcome is _FAILED else NO_OP


def _needs_new_jobs(
    bridge: CeleryBridge, task: Any, context: Context, attempt: TaskAttempt, payload: dict[str, Any], outcome: Outcome
) -> bool:
    """Return whether the run's retries cannot be the next attempt of its job."""
    retry, *other_retries = attempt.retry_messages
    if other_retries or outcome is _FAILED:
        return True
    # A replay has few attempts, so that it halts soon if tasks still fail. A task that only polls has not failed.
    is_polling = isinstance(attempt.error, RetryRequested) and attempt.error.__context__ is None
    if is_polling and context._lease.generation > 0 and context.attempt == context.max_attempts:
        return True
    # A job keeps its hard time limit and its pool.
    old_limit, new_limit = ((message["headers"].get("timelimit") or [None])[0] for message in (payload, retry))
    if (old_limit or task.time_limit) != (new_limit or task.time_limit):
        return True
    is_rerouted = retry["properties"]["delivery_info"] != payload["properties"]["delivery_info"]
    return is_rerouted and find_pool(bridge.celery, retry) != attempt.pool


def _trace(bridge: CeleryBridge, task: Any, request: Any, attempt: TaskAttempt) -> Outcome:
    """Call the tracer, and then the request's callbacks, as Celery's pool does."""
    options = {"app": bridge.celery, "hostname": HOSTNAME, "Info": _TraceInfo}
    successful_requests.discard(request.id)  # or the tracer could skip a task whose outcome was never committed
    worker_sigterm_handler()
    try:
        with contextlib.nullcontext() if bridge.threads else soft_time_limit(request, attempt):
            value, info, runtime, text = trace.trace_task(
                task, request.id, request.args, request.kwargs, request.request_dict, **options
            )
    except Reject as rejection:  # raised by a hook, which undoes the success
        attempt.writes.clear()
        value, info = ExceptionInfo(), _TraceInfo(states.REJECTED, rejection)
    attempt.has_body_ended = True
    try:
        request.on_success((1, value, 0.0) if info else (0, text, runtime))
    except Exception:
        _log.exception("the Request class of task %s raised", task.name)
    if info is None:
        return DELIVERED
    attempt.error = attempt.error or info.retval
    if info.state == states.RETRY:
        attempt.error = info.retval.exc or info.retval
        return replace(_RETRIED, flags=Flag.FINAL)  # unless retry() has sent a message, Celery never runs it again
    if info.state == states.REJECTED and info.retval.requeue:
        return _RETRIED
    return NO_OP if info.state == states.IGNORED else _FAILED


def run_failure_callback(bridge: CeleryBridge, context: Context, payload: dict[str, Any] | None) -> None:
    """Store the failure of a dead letter's task, and run its hooks and errbacks, unless it has been replayed."""
    if (failure := context.failure) is None or payload is None:
        raise NoOp
    task_id, task = str(payload["headers"]["id"]), bridge.celery.tasks.get(payload["headers"]["task"])
    job, _ = bridge.app.ledger.lookup_sync(lambda tx: find_task(tx, task_id))
    is_latest = job is not None and bytes(job.delivery_id) == from_text("dlv", failure.delivery_id)
    if job is None or (is_latest and job.disposition != Disposition.DEAD):
        raise NoOp
    error = death_error(failure.delivery_id, failure.category)
    if failure.category == Category.RETRY_REQUESTED:
        error = MaxRetriesExceededError(*error.args)
    with _running(bridge, context, payload, job.seq if is_latest else context._lease.seq) as attempt:
        attempt.has_body_ended = True
        try:
            _fail(bridge, task, payload, error, is_timeout=failure.category == Category.HANDLER_TIMEOUT)
        except Exception:
            if not attempt.writes:  # Celery stores the state and sends the errbacks before it calls a hook
                raise
            _log.exception("%s: a failure hook of task %s raised", context.delivery_id, failure.task)
    attempt.outcome = DELIVERED


def _fail(bridge: CeleryBridge, task: Any, payload: dict[str, Any], error: Exception, *, is_timeout: bool) -> None:
    if task is None:  # a deploy has removed it
        context = RequestContext(payload["headers"], **payload["workflow"], delivery_info={})
        bridge.celery.backend.mark_as_failure(context.id, error, request=context)
        return
    request = _build_request(bridge, task, payload, False)
    task.push_request(**request.request_dict, called_directly=False)
    try:
        if is_timeout:
            request.on_timeout(False, request.time_limits[0] or task.time_limit)
        else:
            try:
                raise error
            except Exception:
                trace.TraceInfo(states.FAILURE, error).handle_error_state(task, task.request)
    finally:
        task.pop_request()


def run_revoked(bridge: CeleryBridge, context: Context, payload: dict[str, Any] | None) -> None:
    """Send the signal of a task whose job is cancelled, and end the chords that wait for it or its dead letter."""
    if not payload:  # a placeholder
        raise NoOp
    headers, backend = payload["headers"], bridge.celery.backend
    job, _ = bridge.app.ledger.lookup_sync(lambda tx: find_task(tx, headers["id"]))
    if job is not None and job.disposition not in (Disposition.CANCELLED, Disposition.DEAD):
        raise NoOp  # it has succeeded late, or has been sent again
    task, request = bridge.celery.tasks.get(headers["task"]), RequestContext(headers, **payload["workflow"])
    with _running(bridge, context, payload, job.seq if job else context._lease.seq) as attempt:
        attempt.has_body_ended = True
        if job is not None and job.disposition == Disposition.DEAD:  # its state remains FAILURE
            error = TaskRevokedError("discarded")
            backend.on_chord_part_return(request, states.REVOKED, error)
            backend.fail_members([*(request.chain or ()), *filter(None, [request.chord])], error, states.REVOKED)
        elif task is None:  # a deploy has removed it
            backend.mark_as_revoked(request.id, "revoked", request)
        else:
            was_killed = job is not None and job.last_category == Category.HANDLER_ERROR
            reason, signal = "revoked", None
            if job is not None and was_killed:
                reason, signal = "terminated", bridge.app.ledger.lookup_sync(lambda tx: find_signal(tx, job.seq)) or 9
            _build_request(bridge, task, payload, False)._announce_revoked(reason, was_killed, signal, False)
    attempt.outcome = DELIVERED


def _build_request(bridge: CeleryBridge, task: Any, payload: dict[str, Any], is_redelivered: bool) -> Any:
    headers, properties = payload["headers"], payload["properties"]
    if IS_SENSITIVE.get():
        headers = {**headers, "argsrepr": HIDDEN, "kwargsrepr": HIDDEN}
    workflow = dict.fromkeys(("callbacks", "errbacks", "chain", "chord")) | payload["workflow"]
    body = [payload["args"], payload["kwargs"], workflow]
    message = SimpleNamespace(
        headers=headers,
        properties=properties,
        body=body,
        payload=body,
        content_type=JSON,
        content_encoding="utf-8",
        delivery_info={**properties["delivery_info"], "redelivered": is_redelivered},
    )
    request = symbol_by_name(task.Request)(message, app=bridge.celery, task=task, hostname=HOSTNAME)
    request.request_dict.update(workflow, is_eager=False)
    return request


@contextlib.contextmanager
def _running(bridge: CeleryBridge, context: Context, payload: dict[str, Any], seq: int) -> Iterator[TaskAttempt]:
    headers = payload["headers"]
    attempt = TaskAttempt(str(headers["id"]), headers.get("retries") or 0, context.tenant, seq, IS_SENSITIVE.get())
    attempt.pool = options_of(context._lease.options).named_pool
    attempt.run = run_name(context._lease.seq, context._lease.generation)
    _attempts[context] = attempt
    bridge.celery.set_current()
    # The guard against result.get() applies to the whole process, so threads cannot have it.
    with RUNNING_ATTEMPT.set(attempt), contextlib.nullcontext() if bridge.threads else denied_join_result():
        yield attempt


def finish(task: Any, job: JobHandler, context: Context, outcome: Outcome) -> Outcome:
    """Complete an attempt's outcome. This runs in the task's process, and again in the worker if that is another.

    ``task`` is None for the failure callback.
    """
    attempt = _attempts.pop(context, None)
    if outcome.writes is not None or outcome.kind in UNCHARGED:
        return outcome
    is_unknown = outcome.kind is OutcomeKind.UNKNOWN
    if attempt is not None and (final := attempt.outcome) is not None and not is_unknown:
        if final.kind in SUCCESS and outcome.kind in SUCCESS:
            result = attempt.result if final is DELIVERED else None
            return replace(final, result=result, writes=tuple(attempt.writes) or None)
        if final.kind not in SUCCESS:
            final = replace(final, writes=tuple(attempt.writes))
            outcome = final if attempt.error is None else job._with_details(final, attempt.error)
    if outcome.writes is None and task is not None and (attempt is not None or is_unknown):
        outcome = _interrupted(task, context, outcome)
    if outcome.retry_after_us is None and outcome.kind in (OutcomeKind.RETRYABLE, OutcomeKind.UNKNOWN):
        return replace(outcome, retry_after_us=JOBS.max_delay(min(context.attempt, 9)))  # the policy has no backoff
    return outcome


def _interrupted(task: Any, context: Context, outcome: Outcome) -> Outcome:
    """Return the outcome of a task that started, and that a crash, a time limit or middleware has ended."""
    if outcome.category is Category.HANDLER_TIMEOUT:
        is_repeated = task.acks_late and not task.acks_on_timeout
    elif task.retry_on_worker_lost:
        is_repeated = task.max_retries is None or context.attempt <= task.max_retries
        outcome = replace(outcome, retry_after_us=round(task.default_retry_delay * 1e6))
    else:
        is_repeated = task.acks_late and task.reject_on_worker_lost
    if outcome.kind in SUCCESS:
        return outcome
    return replace(
        outcome, kind=OutcomeKind.UNKNOWN, flags=outcome.flags if is_repeated else outcome.flags | Flag.FINAL
    )
