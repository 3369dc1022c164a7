"""Connects a Celery application's workers to the ledger, and adds the queue that replays its tasks."""

import atexit
from collections.abc import Callable
from datetime import timedelta
from functools import partial
from typing import Any, Final

from celery import Celery, signals

from redrive.app import Redrive
from redrive.brokers.dead_letters.formats import MAX_BODY
from redrive.brokers.settings import QueueSettings
from redrive.contrib.celery.adapter import CeleryAdapter
from redrive.contrib.celery.backup import BrokerBackup
from redrive.contrib.celery.import_thread import refuse_collision
from redrive.contrib.celery.letters import TenantFunction, find_tenants
from redrive.contrib.celery.reader import CeleryReportReader
from redrive.contrib.celery.tracking import RequestObserver
from redrive.contrib.celery.writer import ReportWriter
from redrive.domain.values import check_slug, duration_us
from redrive.errors import ConfigError, InvalidInput

_KIND: Final = "celery"


def capture(
    celery_app: Celery,
    app: Redrive,
    *,
    name: str = "celery",
    tenant: TenantFunction | None = None,
    idempotent: bool = False,
    watch: float | timedelta | str = "1h",
    store_error_message: bool = False,
) -> None:
    """Store every Celery task that fails for good as a dead letter, which redrive's workers can replay.

    This call contacts neither the ledger nor the broker. A second call for a Celery application replaces the first.

    Args:
        celery_app: The Celery application.
        app: The redrive application. Applications with different ledgers on one broker each need their own
            ``Redrive(name=...)`` or environment. Otherwise, only the first one's workers start.
        name: The dead letters' destination. Each Celery application that shares a ledger needs its own name.
        tenant: A function that receives a :class:`FailedTask` and returns its tenant, or None for ``default``.
        idempotent: Whether every task can safely run twice. Otherwise, a replay must be confirmed.
        watch: Time after which a replayed task that has neither succeeded nor failed counts as failed: seconds, a
            timedelta or a string such as ``"2h"``.
        store_error_message: Store the first 500 characters of each exception's message, after redaction. Off by
            default, because viewers can read it.

    Raises:
        InvalidInput: An argument is invalid, or ``app`` has a broker queue with this name.
        ConfigError: ``celery_app`` has been passed to :func:`run_on`.
    """
    check_types(celery_app, app, tenant)
    if hasattr(celery_app, "redrive_bridge"):
        raise capture_conflict()
    if not (watch_us := duration_us(watch, "watch")):
        raise InvalidInput("watch must be greater than 0", param="watch")
    if check_slug(name, "name", max_length=80) in app.queues and app.queues[name].kind != _KIND:
        raise InvalidInput(f"the application already has a queue {name!r}", param="name", hint="pass another name")
    backup = BrokerBackup(celery_app, name, app)
    queue = QueueSettings(
        name,
        _KIND,
        queue=name,
        max_message=MAX_BODY,
        idempotent=idempotent,
        watch=watch_us / 1e6,
        store_error_message=store_error_message,
        adapter=partial(CeleryAdapter, celery_app),
        reader=partial(CeleryReportReader, celery_app, backup=backup),
        find_tenants=partial(find_tenants, tenant),
    )
    app.add_queues({name: queue})
    celery_app.redrive_is_captured = True
    _connect_signals(celery_app, ReportWriter(app, queue, tenant, backup), partial(refuse_collision, app, queue))


def capture_conflict() -> ConfigError:
    """Return the error for a Celery application that is passed to both ``capture`` and ``run_on``."""
    return ConfigError(
        "capture and run_on cannot be used for the same Celery application",
        hint="remove the call to capture: with run_on, every failed task is already a dead letter",
    )


def check_types(celery_app: object, app: object, tenant: object) -> None:
    """Raise :class:`InvalidInput` unless the arguments are the two applications and an optional function."""
    for param, value, expected in (("celery_app", celery_app, Celery), ("app", app, Redrive)):
        if not isinstance(value, expected):
            raise InvalidInput(
                f"{param} must be a {expected.__name__} application, not {type(value).__name__}",
                param=param,
                hint="pass the Celery application first, and then redrive's",
            )
    if tenant is not None and not callable(tenant):
        hint = 'for example: tenant=lambda task: task.kwargs.get("tenant_id")'
        raise InvalidInput("tenant must be a function of the task", param="tenant", hint=hint)


def _connect_signals(celery_app: Celery, writer: ReportWriter, check_start: Callable[[], None]) -> None:
    """Observe the application's workers. All these signals are sent in a worker's main process."""
    RequestObserver(celery_app, writer.add).install()

    def on_init(sender: Any, **_: Any) -> None:
        if sender.app is celery_app:
            check_start()

    def on_ready(sender: Any, **_: Any) -> None:
        if sender.app is celery_app:
            atexit.register(writer.flush)
            writer.register_queue()

    def on_shutdown(sender: Any, **_: Any) -> None:
        if sender.app is celery_app:
            writer.flush()

    receiver_id = f"redrive-capture-{id(celery_app)}"
    for signal, receiver in (
        (signals.worker_init, on_init),
        (signals.worker_ready, on_ready),
        (signals.worker_shutdown, on_shutdown),
    ):
        signal.disconnect(dispatch_uid=receiver_id)
        signal.connect(receiver, weak=False, dispatch_uid=receiver_id)
