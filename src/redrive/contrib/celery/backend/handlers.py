"""Registers each of Celery's tasks as a handler, when a worker, console or command needs the handlers."""

import logging
import warnings
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from celery.app import trace
from kombu.utils import json as kombu_json

from redrive.contrib.celery.backend.attempt import RUNNING_ATTEMPT
from redrive.contrib.celery.backend.beat import register_schedules
from redrive.contrib.celery.backend.bridge import CeleryBridge, handler_name, policy_of
from redrive.contrib.celery.backend.checks import check_settings
from redrive.contrib.celery.backend.chords import JOIN_HANDLER, run_join
from redrive.contrib.celery.backend.execution import HIDDEN, finish, run_failure_callback, run_revoked, run_task
from redrive.contrib.celery.backend.processes import CeleryPrefork, send_signals_from_hooks
from redrive.contrib.celery.backend.queues import declare_queues, declare_rates
from redrive.contrib.celery.backend.sending import _signature_names
from redrive.contrib.celery.backend.time_limits import refuse_in_threads
from redrive.domain.envelope import CURRENT_VERSION
from redrive.domain.handlers import CELERY_FAILURE_CALLBACK
from redrive.domain.policy import JOBS
from redrive.ledger.lifecycle.celery_cancellations import REVOKED_HANDLER, WORKFLOW_POLICY
from redrive.log_redaction import redact_record
from redrive.process.running_job import IS_SENSITIVE
from redrive.runtime.deployment import CELERY_PREFIXES, leave_to_owner
from redrive.worker.context import Context
from redrive.worker.error_details import package_of
from redrive.worker.jobs import JobHandler

_CELERY_LOGGERS: Final = ("app.trace", "backends.base", "utils.dispatch.signal", "worker.request")
_SENSITIVE_LOG_FIELDS: Final = frozenset({"args", "kwargs", "exc", "traceback", "return_value"})


def register_tasks(bridge: CeleryBridge, registered: set[str]) -> None:
    """Import Celery's task modules, and register the tasks whose names are not yet in ``registered``."""
    celery = bridge.celery
    celery.loader.import_default_modules()
    celery.finalize()
    if not celery.conf.task_always_eager:  # test settings need no broker, beat or worker
        check_settings(celery)
        register_schedules(bridge)
        declare_queues(bridge)
        declare_rates(bridge)
    if bridge.threads:
        for task in celery.tasks.values():
            refuse_in_threads(task.name, task.time_limit, task.soft_time_limit)
    if not registered:
        if bridge.threads:
            send_signals_from_hooks(bridge)
        else:
            bridge.prefork = CeleryPrefork(bridge)
        trace._install_stack_protection()
        for name in _CELERY_LOGGERS:
            logging.getLogger(f"celery.{name}").addFilter(_hide_sensitive_data)
        register_handler(bridge, CELERY_FAILURE_CALLBACK, partial(run_failure_callback, bridge))
        register_handler(bridge, JOIN_HANDLER, partial(run_join, bridge), policy=WORKFLOW_POLICY)
        register_handler(bridge, REVOKED_HANDLER, partial(run_revoked, bridge), policy=WORKFLOW_POLICY)
    for name in sorted(celery.tasks.keys() - registered):
        _register_task(bridge, celery.tasks[name])
        registered.add(name)


def register_handler(
    bridge: CeleryBridge, name: str, function: Callable[..., None], task: Any = None, **options: Any
) -> JobHandler:
    """Register a handler that runs Celery's code. Of the ``task_defaults``, only those about stored data apply."""
    fixed = dict.fromkeys(("timeout", "outcomes", "pool", "expires", "retry_on", "on_failure"))
    fixed |= {"policy": JOBS, "idempotent": False, "priority": 2, "isolate": not bridge.threads}
    if name.startswith(CELERY_PREFIXES):
        function = partial(_run_for_own_task, bridge, function)
    bridge.app.handler(name, decoders={CURRENT_VERSION: kombu_json.loads}, **{**fixed, **options})(function)
    job = bridge.app._handlers[name]
    job.finish = partial(finish, task, job)
    job.prefork, job.outlasts_drain = bridge.prefork, True  # Celery's warm shutdown waits for every task
    return job


def _run_for_own_task(bridge: CeleryBridge, function: Callable[..., None], context: Context, payload: Any) -> None:
    """Run a handler that every Celery application has, unless the job is about another application's tasks."""
    app, message = bridge.app, payload or {}
    task = message.get("headers", {}).get("task", "celery.chord")
    # The message of a chord, or of a task such as celery.map, has the signatures of the tasks that it stands for.
    tasks = _signature_names([message.get("body"), message.get("kwargs")]) if task.startswith("celery.") else [task]
    names = {handler_name(name) for name in tasks if not name.startswith("celery.")}
    if names and all(name not in app._handlers or app.worker_settings._excludes(name) for name in names):
        leave_to_owner(app.ledger, app.name, context.fence, lambda other: other.owns_any(names))
    function(context, payload)


def _register_task(bridge: CeleryBridge, task: Any) -> None:
    job = register_handler(
        bridge,
        handler_name(task.name),
        partial(run_task, bridge, task),
        task,
        policy=policy_of(task),
        timeout=task.time_limit or None,
        sensitive=bridge.is_sensitive(task.name),
        on_failure=CELERY_FAILURE_CALLBACK,
    )
    job.package = package_of(task.run)
    task.on_replace = partial(_replace_with_outcome, task.on_replace)
    if job.is_sensitive:  # this warning quotes a traceback, and the tracer logs the failure anyway
        warnings.filterwarnings("ignore", "Exception raised outside body", RuntimeWarning)


def _replace_with_outcome(on_replace: Callable[[Any], Any], signature: Any) -> Any:
    if (attempt := RUNNING_ATTEMPT.get()) is not None:
        attempt.end_body()
    return on_replace(signature)


def _hide_sensitive_data(record: logging.LogRecord) -> bool:
    """Remove a sensitive task's arguments, result and exception messages from one of Celery's log records."""
    if not IS_SENSITIVE.get():
        return True
    if isinstance(record.args, dict):  # the same dictionary is the record's `data`
        record.args.update(dict.fromkeys(record.args.keys() & _SENSITIVE_LOG_FIELDS, HIDDEN))
    return redact_record(record)
