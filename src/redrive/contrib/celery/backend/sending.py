"""Enqueues a Celery message as a job: at once, or with the outcome of the task that sends it."""

import json
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from celery import signals
from celery.utils.time import maybe_iso8601, maybe_make_aware
from kombu.utils import json as kombu_json

from redrive.contrib.celery.backend.attempt import RUNNING_ATTEMPT, closing_attempt
from redrive.contrib.celery.backend.bridge import CeleryBridge, handler_name, policy_of
from redrive.contrib.celery.backend.queues import find_pool
from redrive.contrib.celery.backend.time_limits import refuse_in_threads
from redrive.contrib.celery.reports import TaskCall
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.celery_message import JSON
from redrive.domain.delivery import AcceptResult, EnqueueResult
from redrive.domain.envelope import payload_hash
from redrive.domain.handlers import CELERY_FAILURE_CALLBACK
from redrive.domain.ordering import key_name
from redrive.domain.payload_size import SizeLimit
from redrive.domain.selectors import OMITTED
from redrive.domain.sensitive import is_encrypted
from redrive.jobs.producer.job_spec import JobSpec, with_parent_tenant
from redrive.ledger.base import EnqueueRequest
from redrive.ledger.lifecycle.outcome_writes import as_repeated
from redrive.ledger.sqlite.clock import wall_us
from redrive.ledger.tables.celery_states import stored_id
from redrive.ledger.tables.stored_request import dump_request

_MIN_EXPIRY: Final = timedelta(seconds=1)
_MAX_EXPIRY: Final = timedelta(days=3650)
"""The ledger refuses an expiry outside these limits, but Celery accepts it."""


def send_task(bridge: CeleryBridge, payload: dict[str, Any]) -> None:
    """Enqueue a message's payload like ``enqueue``, with its middleware and in the framework's open transaction."""
    app, task_id = bridge.app, str(payload["headers"]["id"])
    if (sender := RUNNING_ATTEMPT.get()) is not None and sender.task_id == task_id:
        payload = {**payload, "sent_by": sender.run}  # revoking the sender then also stops this job
    with app._enqueue_middleware(specs := [_describe_job(bridge, payload)]) as chain:
        request = _build_request(bridge, task_id, with_parent_tenant(specs)[0])
        if (attempt := closing_attempt()) is not None:
            attempt.writes.append(("send_task", task_id, dump_request(request)))
            results = [EnqueueResult(0, request.items[0].delivery_id, AcceptResult.CREATED)]
        elif (results := app._submit(request, None))[0].decided is AcceptResult.CONFLICT:  # Celery runs an ID again
            job = as_repeated(request.items[0])
            results = app._submit(replace(request, items=[job]), None)
            if results[0].refusal is None:
                bridge.write(("add_job", task_id, job.tenant, results[0].seq), joins_caller=True)
        chain.result = app._to_jobs(request.items, results)
    app._after_write(None, None)


def check_body_size(bridge: CeleryBridge, task_name: str, body: str | bytes) -> None:
    """Refuse a body before it is parsed, if it cannot fit even without the spaces and empty fields that Celery adds."""
    limit = bridge.app._early_limit()
    if (size := len(body) // 2) > limit.max_bytes and not _is_next_step():
        limit._replace(subject=f"message for {handler_name(task_name)}").check(size, is_exact=False)


def _is_next_step() -> bool:
    """Return whether a workflow is continuing. Refusing its message would lose the work of the earlier tasks."""
    return (attempt := closing_attempt()) is not None and attempt.seq is not None


def _describe_job(bridge: CeleryBridge, payload: dict[str, Any]) -> JobSpec:
    headers = payload["headers"]
    task, handler = bridge.celery.tasks.get(headers["task"]), handler_name(headers["task"])
    time_limit, soft_limit = headers.get("timelimit") or (None, None)
    if bridge.threads:
        refuse_in_threads(headers["task"], time_limit, soft_limit)
    eta, expires = (read_time(bridge, headers.get(name)) for name in ("eta", "expires"))
    # The ledger ends an expired job without running Celery's code, so the handler checks whenever that code matters.
    workflow = payload["workflow"]
    is_observed = "chord" in workflow or any(chord_members(workflow.get("chain"))) or signals.task_revoked.receivers
    now = datetime.fromtimestamp((bridge.app._clock or wall_us)() / 1e6, UTC)
    can_expire = expires is not None and not is_observed and _MIN_EXPIRY < expires - max(eta or now, now) < _MAX_EXPIRY
    attempt = closing_attempt()
    names = {headers["task"], *_signature_names([payload["args"], payload["kwargs"], payload["workflow"]])}
    try:
        tenant = find_tenant(bridge, payload)
    except Exception:
        if not _is_next_step():
            raise
        # The sender has done its work, so it must not fail. This job stays in its tenant, and never runs the task.
        tenant, payload = None, {**payload, "lacks_tenant": True}
    return JobSpec(
        handler,
        payload,
        key=str(headers["id"]),
        tenant=tenant or DEFAULT_TENANT,
        at=eta,
        policy=(bridge.app._registered_policy(handler) if task is None else None) or policy_of(task),
        pool=find_pool(bridge.celery, payload),
        timeout=None if time_limit == getattr(task, "time_limit", None) else time_limit or None,
        expires=expires if can_expire else OMITTED,
        on_failure=CELERY_FAILURE_CALLBACK if is_observed else None,  # makes the ledger report the job's cancellation
        # A workflow's next step carries a task's result, and its first step carries the arguments of all others.
        sensitive=(attempt is not None and attempt.is_sensitive) or any(map(bridge.is_sensitive, names)),
    )


def read_time(bridge: CeleryBridge, header: str | None) -> datetime | None:
    """Parse an ``eta`` or ``expires`` header. A naive time is in Celery's time zone."""
    return maybe_make_aware(maybe_iso8601(header), bridge.celery.timezone) if header else None


def _signature_names(value: object) -> Iterator[str]:
    """Yield the task names of the signatures in a JSON value."""
    if isinstance(value, dict):
        if isinstance(value.get("task"), str) and "subtask_type" in value:
            yield value["task"]
        value = list(value.values())
    if isinstance(value, list):
        for item in value:
            if isinstance(item, dict | list):
                yield from _signature_names(item)


def chord_members(signatures: object) -> Iterator[dict[str, Any]]:
    """Yield the options of the chord members that are not sent unless these signatures are."""
    for signature in signatures if isinstance(signatures, list | tuple) else ():
        if not (kind := signature.get("subtask_type")):
            if signature["options"].get("chord"):
                yield signature["options"]
        else:  # an unsent chord's own members are not counted, because the chord never starts
            inner = signature["kwargs"]
            yield from chord_members([inner["body"]] if kind == "chord" and inner["body"] else list(inner["tasks"]))
        yield from chord_members(signature["options"].get("chain"))


def find_tenant(bridge: CeleryBridge, payload: dict[str, Any]) -> str | None:
    """Call the application's function, except for Celery's built-in tasks, whose arguments it does not expect."""
    headers = payload["headers"]
    if bridge.tenant is None or headers["task"].startswith("celery."):
        return None
    args, kwargs = kombu_json.loads(json.dumps([payload["args"], payload["kwargs"]]))
    call = TaskCall(name=headers["task"], id=headers["id"], args=args, kwargs=kwargs, headers=headers)
    return key_name(bridge.tenant(call), "tenant")


def _build_request(bridge: CeleryBridge, task_id: str, spec: JobSpec) -> EnqueueRequest:
    """Prepare the job with Celery's JSON, because the ledger's own would sort the keys of the arguments."""
    app, body = bridge.app, kombu_json.dumps(spec.payload, separators=(",", ":")).encode()
    if not _is_next_step():
        SizeLimit(app.max_payload_bytes, f"message for {spec.handler}").check(len(body))
    request = app._job_request([replace(spec, payload=None)], True, None)
    (draft,) = request.items
    job = draft._replace(
        delivery_id=stored_id(task_id),
        possible_ids=(),
        payload=body,
        payload_hash=payload_hash(JSON, body),
        content_type=JSON,
    )
    return replace(request, items=[app._encrypt(job) if is_encrypted(draft.content_type) else job])
