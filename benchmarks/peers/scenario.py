"""Peak throughput for one tenant, against other queues."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from benchmarks.peers import sync_tasks, throughput
from benchmarks.scenario import Row, Scenario


def rows() -> Iterator[Row]:
    for figure, title in (("drain", "No-op async jobs, tuned"), ("enqueue", "Batch enqueue")):
        for name in ("pgqueuer", "pgboss", "graphile"):
            label = throughput.QUEUES[name].title
            yield Row(
                f"{figure}_{name}", f"{title}, local server", "redrive", figure, baseline=name, baseline_title=label
            )
    # Over a network, Celery on Redis would measure only its one consumer's serial round trips.
    for delay_ms, server, names in ((0, "local server", ["celery", "dramatiq"]), (2, "server 2 ms away", ["dramatiq"])):
        for name in names:
            peer, title = f"{name}_{delay_ms}ms", f"No-op sync tasks, defaults, {server}"
            yield Row(peer, title, f"redrive_{delay_ms}ms", baseline=peer, baseline_title=name.title())


SCENARIO = Scenario(
    rows=list(rows()),
    workloads={name: partial(throughput.measure, queue) for name, queue in throughput.QUEUES.items()}
    | {
        f"{name}_{delay_ms}ms": partial(sync_tasks.measure, name, delay_ms)
        for name in sync_tasks.WORKERS
        for delay_ms in (0, 2)
    },
)
