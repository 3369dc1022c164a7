"""Turns the reports of a Celery worker into dead letters and results of replays."""

import contextlib
import hashlib
import logging
import os
import sys
import uuid
from collections.abc import Callable
from dataclasses import replace
from functools import lru_cache, partial
from pathlib import PurePath
from typing import Final

from redrive.brokers.dead_letters.evidence import ConsumerFailure, parse_timestamp_us, to_label
from redrive.brokers.dead_letters.formats import BrokerDeadLetter, parse_delivery_id
from redrive.brokers.settings import QueueSettings
from redrive.contrib.celery.messages import decode_json, decode_payload, headers_of, split_body, to_stored
from redrive.contrib.celery.reports import FailedTask, TaskFailure, TaskMessage, TaskReport, TaskSuccess
from redrive.domain.message import ID_HEADER, QueueMessage, encode
from redrive.domain.ordering import key_name
from redrive.domain.outcome import Category
from redrive.domain.stack import ExceptionTrace, Stack, StackFrame
from redrive.domain.task_identity import fingerprint
from redrive.domain.trace_text import location_in, parse_python, short_path
from redrive.ledger.tables.foreign_letters import UNKNOWN_ORIGIN
from redrive.worker.error_details import application_path

_log = logging.getLogger("redrive.celery")
TenantFunction = Callable[[FailedTask], str | int | uuid.UUID | None]
_DEFAULT_TENANT: Final = "default"


def to_result(
    report: TaskReport, queue: QueueSettings, tenant: TenantFunction | None
) -> BrokerDeadLetter | TaskSuccess:
    """Describe a report for storage. The result contains no decoded arguments."""
    if isinstance(report, TaskFailure):
        return to_dead_letter(report, queue, tenant)
    if report.message is None:
        return report
    stored, _ = to_stored(report.message, queue.queue)
    return replace(report, fingerprint=fingerprint(stored), tenant=_find_tenant(report.message, tenant), message=None)


def to_dead_letter(failure: TaskFailure, queue: QueueSettings, tenant: TenantFunction | None) -> BrokerDeadLetter:
    """Describe a failed task for storage."""
    message, problem = to_stored(failure, queue.queue)
    name, task_id = to_label(failure.name), to_label(failure.id)
    route = to_label(failure.route.queue or failure.route.routing_key) or "an unknown queue"
    summary = f"task {name} failed in Celery queue {route}"
    if problem:
        summary += f" and cannot be replayed, because {problem}"
        _log.warning("Celery task %s[%s] is stored but cannot be replayed, because %s", name, task_id, problem)
    return BrokerDeadLetter(
        payload=encode(message),
        body_hash=hashlib.sha256(message.body).hexdigest(),
        origin=UNKNOWN_ORIGIN if problem else queue.queue,
        foreign_id=failure.report_id,
        unique=True,
        redelivered=False,
        reason=Category.JOB_FAILED,
        sent_as=parse_delivery_id(failure.headers.get(ID_HEADER)),
        job_id=task_id,
        task=name,
        expires_at=parse_timestamp_us(failure.headers.get("expires") or failure.body_headers.get("expires")),
        failure=ConsumerFailure.of(_parse_stack(failure), failure.message, failure.at, failure.error),
        key=task_id,
        tenant=_find_tenant(failure, tenant),
        summary=summary,
        in_chord=_is_chord_member(failure),
        started_at=failure.received_at,
        is_rerun=failure.is_redelivered,
        returns_by=failure.at + failure.redelivery_us if failure.redelivery_us and failure.stays_in_broker else None,
    )


def find_tenants(tenant: TenantFunction | None, message: QueueMessage) -> set[str]:
    """Return the tenant that a stored task would get if it failed."""
    name = None
    if tenant is not None:
        with contextlib.suppress(Exception):  # the application's function can raise anything
            payload, headers = split_body(decode_json(message.body))
            args, kwargs, _ = payload or ((), {}, None)
            headers |= headers_of(message)
            failed_task = FailedTask(name=headers["task"], id=headers["id"], args=args, kwargs=kwargs, headers=headers)
            name = key_name(tenant(failed_task), "tenant")
    return {name or _DEFAULT_TENANT}


def _is_chord_member(message: TaskMessage) -> bool:
    payload = message.payload or decode_payload(message.body or b"")
    return bool(payload and payload[2] and payload[2].get("chord"))


def _find_tenant(message: TaskMessage, tenant: TenantFunction | None) -> str:
    """Call the application's function. If it fails, use the default tenant rather than lose the dead letter."""
    if tenant is None:
        return _DEFAULT_TENANT
    try:
        args, kwargs, _ = message.payload or decode_payload(message.body or b"") or ((), {}, None)
        headers = {**message.body_headers, **message.headers}
        task = FailedTask(name=message.name, id=message.id, args=args, kwargs=kwargs, headers=headers)
        name = key_name(tenant(task), "tenant")
    except Exception:
        _log.exception("the tenant function failed, so task %s[%s] gets the default tenant", message.name, message.id)
        return _DEFAULT_TENANT
    return name or _DEFAULT_TENANT


def _parse_stack(failure: TaskFailure) -> Stack:
    """Parse the traceback. If it has no application frame, as after a hard time limit, use the task's first line."""
    classify = partial(_classify_file, package=failure.package)
    stack = parse_python(failure.traceback, classify).stack
    if location_in(stack) is not None or failure.code is None:
        return stack
    frame = StackFrame(classify(failure.code.co_filename)[0], failure.code.co_firstlineno, failure.code.co_name)
    return (ExceptionTrace(failure.error, (frame,)),)


@lru_cache(maxsize=1024)
def _classify_file(filename: str, package: str) -> tuple[str, bool]:
    """Return a file's path from its import root, and whether it is application code."""
    file = PurePath(filename)
    # Celery adds the working directory to the import path only while it imports the application.
    roots = [os.path.abspath(root) for root in (*sys.path, "")]  # noqa: PTH100 - links must not be resolved
    paths = [file.relative_to(root) for root in roots if file.is_relative_to(root)]
    path = min(paths, key=lambda relative: len(relative.parts), default=PurePath(short_path(filename)))
    return path.as_posix(), application_path(filename, ".".join(path.parts[:-1]), package) is not None
