"""Peak throughput for one tenant, against other queues."""

from collections.abc import Iterator
from functools import partial

from benchmarks.peers import sync_tasks, throughput
from benchmarks.scenario import Row, Scenario

TARGETS = {("enqueue", "pgqueuer"): 0.8}


def rows() -> Iterator[Row]:
    for figure, title in (("drain", "No-op async jobs, tuned"), ("enqueue", "Batch enqueue")):
        for name in ("pgqueuer", "pgboss", "graphile"):
            label = throughput.QUEUES[name].title
            peer = {"baseline": name, "baseline_title": label, "target": TARGETS.get((figure, name))}
            runs = 3 if name == "pgqueuer" else 1
            yield Row(f"{figure}_{name}", f"{title}, local server", "redrive", figure, **peer, runs=runs)
    for name, title, workload, delay_ms, limits in (
        ("dramatiq_0ms", "defaults, local server", "redrive", 0, {}),
        ("prefetch_2ms", "with `prefetch`, server 2 ms away", "prefetch", 2, {"at_least": 0.9, "target": 1.5}),
    ):
        peer = {"baseline": f"dramatiq_{delay_ms}ms", "baseline_title": "Dramatiq"}
        yield Row(name, f"No-op sync tasks, {title}", f"{workload}_{delay_ms}ms", **peer, **limits, runs=1)


SCENARIO = Scenario(
    rows=list(rows()),
    workloads={name: partial(throughput.measure, queue) for name, queue in throughput.QUEUES.items()}
    | {
        f"{name}_{delay_ms}ms": partial(sync_tasks.measure, name, delay_ms)
        for name in sync_tasks.WORKERS
        for delay_ms in (0, 2)
    },
)
