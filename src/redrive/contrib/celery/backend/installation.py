"""Connects a Celery application to the ledger."""

import threading
from collections.abc import Callable
from typing import Any
from uuid import UUID

from celery import Celery

from redrive.app import Redrive
from redrive.contrib.celery.backend.checks import check_version, refuse_celery_programs
from redrive.contrib.celery.integration import capture_conflict, check_types
from redrive.contrib.celery.reports import TaskCall
from redrive.domain.payload_size import LARGEST_PAYLOAD
from redrive.errors import ConfigError
from redrive.process.argument_types import require_type
lazy from redrive.contrib.celery.backend.bridge import CeleryBridge
lazy from redrive.contrib.celery.backend.handlers import register_tasks
lazy from redrive.contrib.celery.backend.results import LedgerBackend
lazy from redrive.contrib.celery.backend.revocation import LedgerControl
lazy from redrive.contrib.celery.backend.transport import LedgerTransport


def run_on(
    celery_app: Celery,
    app: Redrive,
    *,
    tenant: Callable[[TaskCall], str | int | UUID | None] | None = None,
    sensitive: bool = False,
    threads: bool = False,
) -> None:
    """Send a Celery application's tasks to the ledger, so that ``redrive worker`` runs them.

    Call this in the module that creates the Celery application. It opens no connection, imports no task, and does not
    read Celery's configuration.

    Args:
        celery_app: The Celery application.
        app: The redrive application.
        tenant: A function that returns the tenant of a :class:`TaskCall`. If it returns None, the job has the tenant of
            the job that sends it, or else ``default``. If it raises, the send or the workflow's step fails.
        sensitive: Encrypt every task's arguments, result and exception with ``secret_keys``, and keep them out of logs.
            For a single task, set the task option ``sensitive=True``. Off by default.
        threads: Run tasks in threads instead of child processes. They must then be thread-safe. Off by default.

    Raises:
        InvalidInput: An argument has the wrong type.
        ConfigError: One of the applications has already been passed to this function or to :func:`capture`, or
            the installed version of Celery is not supported.
    """
    check_types(celery_app, app, tenant)
    require_type(sensitive, bool, "sensitive")
    require_type(threads, bool, "threads")
    if hasattr(celery_app, "redrive_bridge") or app._handler_loaders:
        raise ConfigError(
            "run_on has already been called for one of these applications",
            hint="call it once, and give each Celery application its own redrive application",
        )
    if hasattr(celery_app, "redrive_is_captured"):
        raise capture_conflict()
    check_version()  # before the lazy imports, which need Celery's internals
    refuse_celery_programs()
    bridge = celery_app.redrive_bridge = CeleryBridge(celery_app, app, tenant, sensitive, threads)
    _redirect(bridge)
    app._handler_loaders = (_HandlerLoader(bridge),)


def _redirect(bridge: CeleryBridge) -> None:
    """Replace the configured broker and result backend. A connection to any other URL stays the caller's own."""
    celery, connect_to_broker = bridge.celery, bridge.celery.connection_for_write

    def connect(url: str | None = None, **options: Any) -> Any:
        if url and url not in (celery.conf.broker_url, celery.conf.broker_write_url, celery.conf.broker_read_url):
            return connect_to_broker(url, **options)
        return celery.amqp.Connection(transport=LedgerTransport, transport_options={"bridge": bridge})

    def send_task(name: str, args: Any = None, kwargs: Any = None, *positional: Any, **options: Any) -> Any:
        # Celery would expand shared references without end. The application's limit applies only in the transport.
        LARGEST_PAYLOAD.check_value((args, kwargs))
        return send_to_transport(name, args, kwargs, *positional, **options)

    send_to_transport, celery.send_task = celery.send_task, send_task
    celery.connection_for_write = celery.connection_for_read = connect
    celery.backend_cls, celery.control_cls = LedgerBackend, LedgerControl
    vars(celery).pop("control", None)
    if celery.set_as_current:  # otherwise, a shared task in another thread would use CELERY_BROKER_URL
        celery.set_default()
    # The application may already have sent a task or read a result.
    celery._pool = celery._backend_cache = None
    celery._local = threading.local()
    if "amqp" in vars(celery):
        celery.amqp._producer_pool = None


class _HandlerLoader:
    """Registers the tasks that have no handler yet."""

    def __init__(self, bridge: CeleryBridge) -> None:
        self._bridge = bridge
        self._registered: set[str] = set()
        self._is_loading = False

    def __call__(self) -> None:
        if self._is_loading:  # Celery runs Django's system checks, one of which asks for the handlers
            return
        self._is_loading = True
        try:
            register_tasks(self._bridge, self._registered)
        finally:
            self._is_loading = False
