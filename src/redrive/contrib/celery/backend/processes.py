"""Sizes the processes that run Celery's tasks, and sends the signals of a Celery worker's life cycle in them."""

import contextlib
import logging
import os
import signal
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any

from billiard import cpu_count
from celery import signals
from celery.app import trace
from celery.app.log import TaskFormatter
from celery.utils.sysinfo import cpu_budget, is_auto_concurrency

from redrive.contrib.celery.backend.bridge import CeleryBridge
from redrive.contrib.celery.backend.execution import HOSTNAME
from redrive.contrib.celery.backend.time_limits import terminate_task
from redrive.errors import ConfigError
from redrive.ledger.lifecycle.celery_cancellations import find_signal
from redrive.log_redaction import redact_record
from redrive.logs import JsonFormatter
from redrive.runtime.isolation import is_child
from redrive.worker.settings import MIN_MEMORY_LIMIT


@dataclass(eq=False)
class _SignalSender:
    """The attributes of Celery's worker and consumer that signal receivers commonly read."""

    app: Any
    pool_cls: str
    concurrency: int
    hostname: str = HOSTNAME


class CeleryPrefork:
    """Celery's pool settings and signals. The template has the role of the main process of ``celery worker``."""

    def __init__(self, bridge: CeleryBridge) -> None:
        self._app = bridge.app
        self._celery = celery = bridge.celery
        self.processes = _concurrency(celery.conf.worker_concurrency)
        self.max_jobs = int(celery.conf.worker_max_tasks_per_child or 0) or None
        max_kib = int(celery.conf.worker_max_memory_per_child or 0)
        self.max_memory = max(max_kib * 1024, MIN_MEMORY_LIMIT) if max_kib else None

    def in_template(self, *, is_main: bool) -> contextlib.AbstractContextManager[Callable[[], None]]:
        """Send the worker's signals, before the first fork so that the children inherit their effects."""
        return _running_worker(self._celery, "prefork", self.processes, is_main=is_main)

    @contextlib.contextmanager
    def in_child(self) -> Iterator[None]:
        """Send the signals of a pool process. Django's fixup then drops the connections that it has inherited."""
        for signum in (signal.SIGUSR1, signal.SIGUSR2):
            signal.signal(signum, terminate_task)
        self._celery.loader.init_worker_process()
        signals.worker_process_init.send(sender=HOSTNAME)
        yield
        signals.worker_process_shutdown.send(sender=HOSTNAME, pid=os.getpid(), exitcode=0)

    def cancellation_signal(self, seq: int) -> int | None:
        """Return the signal that makes :func:`terminate_task` act as ``revoke`` has requested."""
        signum = self._app.ledger.peek_sync(lambda tx: find_signal(tx, seq))
        return signal.SIGUSR2 if signum == signal.SIGTERM else signum


def send_signals_from_hooks(bridge: CeleryBridge) -> None:
    """With ``threads=True``, send the worker's signals when a worker starts and stops."""
    running = contextlib.ExitStack()

    @bridge.app.hooks.on_worker_start
    def start() -> None:
        if not bridge.app._is_sandboxed:  # Django's fixup would close a test's connection
            slots = bridge.app.worker_settings.slots
            running.enter_context(_running_worker(bridge.celery, "threads", slots, is_main=not is_child()))()

    bridge.app.hooks.on_worker_stop(running.close)


@contextlib.contextmanager
def _running_worker(celery: Any, pool: str, concurrency: int, *, is_main: bool) -> Iterator[Callable[[], None]]:
    """Send the signals around a worker's run, and yield a function that sends ``worker_ready``.

    Only the main worker reports that it is ready or has stopped, because receivers pass that on to health checks.
    """
    worker = _SignalSender(celery, pool, concurrency)
    celery.loader.on_worker_init()
    trace.setup_worker_optimizations(celery, HOSTNAME)
    signals.celeryd_init.send(sender=HOSTNAME, instance=worker, conf=celery.conf, options={})
    signals.worker_init.send(sender=worker)
    _set_up_logging(celery)
    signals.celeryd_after_setup.send(sender=HOSTNAME, instance=worker, conf=celery.conf)
    yield partial(signals.worker_ready.send, sender=worker) if is_main else lambda: None
    if is_main:
        signals.worker_shutdown.send(sender=worker)


def _set_up_logging(celery: Any) -> None:
    """Run Celery's logging set-up and its signals, but keep the worker's own handlers and format."""
    root, task_log = logging.getLogger(), logging.getLogger("celery.task")
    celery.conf.worker_hijack_root_logger = False
    if celery.log.setup(root.level):
        return  # a receiver of setup_logging has configured everything
    if task_log.level == logging.WARNING:
        task_log.setLevel(logging.INFO)  # like the application's other loggers
    is_json = any(isinstance(handler.formatter, JsonFormatter) for handler in root.handlers)
    for handler in task_log.handlers:
        handler.addFilter(redact_record)
        if is_json and type(handler.formatter) is TaskFormatter:
            handler.setFormatter(JsonFormatter())


def _concurrency(setting: object) -> int:
    if is_auto_concurrency(setting):
        return int(cpu_budget().count)
    if not str(setting or 0).isdecimal():
        raise ConfigError(
            f"Celery's worker_concurrency is {setting!r}, which is not a number of processes",
            param="worker_concurrency",
            hint="set it to a positive integer or 'auto'",
        )
    return int(str(setting or 0)) or int(cpu_count())
