"""The cost of enqueuing to the application: round trips and cold starts."""

import resource
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Callable
from functools import partial
from statistics import median
from typing import Any

import psycopg
from redis import Redis
from tests.support.services.proxy import Proxy

from benchmarks.saas.processes import TIMEOUT_S
from benchmarks.saas.queues import CeleryQueue, RedriveQueue
from benchmarks.saas.rig import Rig, body
from benchmarks.saas.senders import RedriveSender
from benchmarks.scenario import Figures, RunFailed

WARM_UP_CALLS = 8
"""psycopg spends one more round trip when it prepares a statement, on its sixth execution."""
MEASURED_CALLS = 4
JOB_OPTIONS: dict[str, dict[str, Any]] = {
    "plain": {},
    "delay": {"delay": "1h"},
    "lock": {"lock": "account"},
    "sequence": {"sequence": "account"},
    "keep": {"if_pending": "keep"},
    "replace": {"if_pending": "replace"},
    "reschedule": {"if_pending": "reschedule", "delay": "1h"},
    "debounce": {"debounce": "1m"},
    "debounce_lock": {"debounce": "1m", "lock": "account"},
}
COLD_STARTS = 3
COLD_PROGRAM = """
import os
{create_app}

@app.task(name="job_0")
def job(n: {annotation}) -> None: ...

job.{enqueue}({argument})
os._exit(0)
"""


def network(rig: Rig) -> Figures:
    """Time a trivial query through the delay proxy."""
    samples_ms = []
    with psycopg.connect(rig.distant(rig.context.server.url()), autocommit=True) as connection:
        for _ in range(100):
            started_at = time.monotonic()
            connection.execute("SELECT 1")
            samples_ms.append((time.monotonic() - started_at) * 1000)
    return {"p50_ms": median(samples_ms)}


def round_trips(rig: Rig) -> Figures:
    """Count the most round trips of each kind of call in an open transaction, with new and repeated keys."""
    with RedriveSender.open(rig) as queue:
        proxy = queue.stack.enter_context(Proxy.start(queue.local_url))
        queue.url = proxy.url_of(queue.local_url)
        app, connection, tenant = queue.app, queue.connection, queue.tenant(0)
        (endpoint,) = app.endpoints(tenant).list()

        def enqueue(key: str, **options: Any) -> None:
            queue.enqueue(range(1), key=key, connection=connection, **options)

        def publish(key: str, **options: Any) -> None:
            app.publish("order.paid", body(0), event_id=key, tenant=tenant, connection=connection, **options)

        def batch(key: str) -> None:
            callback, *members = (queue.spec(n, tenant=tenant) for n in range(4))
            app.batch(members, on_success=callback, key=key, tenant=tenant, connection=connection, allow_unknown=True)

        def count_trips(call: Callable[[str], None], key: str) -> int:
            time.sleep(0.01)  # above 100 calls per second, the proxy would also count background notifications
            with connection.transaction():
                before = proxy.counters.round_trips
                call(key)
                return proxy.counters.round_trips - before

        calls: dict[str, Callable[[str], None]] = {
            **{name: partial(enqueue, **options) for name, options in JOB_OPTIONS.items()},
            "publish": publish,
            "publish_destination": partial(publish, destination=endpoint.id),
            "publish_sequence": partial(publish, sequence="order"),
            "batch": batch,
        }
        figures = {}
        for name, call in calls.items():
            trips = [count_trips(call, f"{name}-{n // 2}") for n in range(2 * (WARM_UP_CALLS + MEASURED_CALLS))]
            figures[name] = max(trips[2 * WARM_UP_CALLS :])
    return {"most": max(figures.values()), **figures}


def _children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def cold_start(rig: Rig, annotation: str, argument: str) -> Figures:
    """Time new processes that import a library, define a task and enqueue it. The first round compiles bytecode."""
    samples: defaultdict[str, list[float]] = defaultdict(list)
    with RedriveQueue.open(rig) as ledger, CeleryQueue.open(rig) as broker, Redis.from_url(broker.local_url) as redis:
        libraries = [
            ("redrive", f"from redrive import Redrive; app = Redrive({ledger.url!r})", "enqueue"),
            ("celery", f"from celery import Celery; app = Celery(broker={broker.url!r})", "delay"),
        ]
        for name, create_app, enqueue in libraries * (1 + COLD_STARTS):
            program = COLD_PROGRAM.format(
                create_app=create_app, enqueue=enqueue, annotation=annotation, argument=argument
            )
            command = [sys.executable, "-c", program]
            started_at, cpu_s = time.monotonic(), _children_cpu_s()
            # Without a pipe, a wait with a timeout would only check for the exit every 50 ms.
            subprocess.run(command, cwd=rig.context.folder, check=True, timeout=TIMEOUT_S, stdout=subprocess.PIPE)
            samples[f"{name}_s"].append(time.monotonic() - started_at)
            samples[f"{name}_cpu_s"].append(_children_cpu_s() - cpu_s)
        if {ledger.admin.execute(ledger.unfinished_query.encode()).rowcount, redis.llen("celery")} != {1 + COLD_STARTS}:
            raise RunFailed("a producer exited before its job was stored")
    return {name: median(durations[1:]) for name, durations in samples.items()}
