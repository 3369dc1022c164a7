"""The same sync task in redrive and Dramatiq, at default settings."""

import os
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from benchmarks.support.worker_command import start_times


def task_function(folder: Path) -> Callable[[int], None]:
    started = start_times(folder)

    def record(n: int) -> None:
        started[n] = time.monotonic()

    return record


def redrive_app(url: str, folder: Path) -> tuple[Any, Any]:
    from redrive import Redrive

    app = Redrive(url)
    return app, app.task(name="record")(task_function(folder))


def dramatiq_app(url: str, folder: Path) -> tuple[Any, Any]:
    import dramatiq
    from dramatiq.brokers.redis import RedisBroker

    broker = RedisBroker(url=url)
    dramatiq.set_broker(broker)
    return broker, dramatiq.actor(task_function(folder)).send


APPS = {"redrive": redrive_app, "dramatiq": dramatiq_app}


def __getattr__(name: str) -> Any:
    """Build the application that a worker command names, so that each worker imports only its own queue."""
    if name not in APPS:
        raise AttributeError(name)
    app = globals()[name] = APPS[name](os.environ["BENCH_URL"], Path.cwd())[0]
    return app
