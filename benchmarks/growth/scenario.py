"""A worker on PostgreSQL with a large ledger, an open snapshot or outdated planner statistics."""

import signal
import subprocess
from contextlib import ExitStack
from functools import partial

import psycopg

from benchmarks.scenario import Context, Figures, Row, RunFailed, Scenario
from benchmarks.support import ledger_fill
from benchmarks.support.measure import rss_thirds, sampled_memory
from benchmarks.support.worker_command import running, wait_until

JOBS, LONG_DRAIN, LEDGER_SIZE = 50_000, 200_000, 1_000_000
WORKER = "benchmarks.growth.worker"
ATTEMPTS = """
    SELECT count(*), max(ended_at) - min(started_at) FROM redrive.attempt
    WHERE seq BETWEEN %s AND %s AND outcome = 'delivered'
"""


def wait_for_rate(url: str, worker: subprocess.Popen[bytes], numbers: range) -> float:
    """Wait until the deliveries have succeeded, and return their rate according to the ledger."""
    with psycopg.connect(url, autocommit=True) as conn:

        def has_succeeded(seqs: range) -> bool:
            ((successes, _),) = conn.execute(ATTEMPTS, (seqs[0], seqs[-1]), prepare=False)
            return successes >= len(seqs)

        # Polling the whole range from the start would slow the server.
        wait_until(lambda: has_succeeded(numbers[-1:]) and has_succeeded(numbers), worker)
        ((successes, duration_us),) = conn.execute(ATTEMPTS, (numbers[0], numbers[-1]))
    if successes != len(numbers):
        raise RunFailed(f"{len(numbers)} jobs had {successes} successful attempts")
    return successes / duration_us * 1e6


def drain_beside(contents: str, context: Context) -> Figures:
    """Drain jobs from a ledger that is ``empty``, or holds many ``waiting`` or ``finished`` deliveries."""
    size = context.scaled(LEDGER_SIZE)

    def fill(url: str) -> None:
        ledger_fill.prepare(url)
        if contents == "waiting":
            ledger_fill.fill(url, size // 2, "other")
            ledger_fill.fill(url, size // 2, "noop", delay_us=ledger_fill.DAY_US)
        elif contents == "finished":
            ledger_fill.fill(url, size, "noop", finished=True)

    with context.database(context.template(contents, fill)) as url:
        numbers = ledger_fill.fill(url, context.scaled(JOBS), "noop")
        ledger_fill.settle(url)
        with running(WORKER, context.folder, url) as worker:
            return {"rate": wait_for_rate(url, worker, numbers)}


def long_drain(context: Context, *, snapshot: bool) -> Figures:
    """Return the rate of the last fifth of a long drain, and the worker's memory."""
    with context.database() as url, ExitStack() as stack:
        ledger_fill.prepare(url)
        numbers = ledger_fill.fill(url, context.scaled(LONG_DRAIN), "noop")
        ledger_fill.settle(url)
        if snapshot:
            conn = stack.enter_context(psycopg.connect(url))
            conn.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT pg_current_xact_id()")
        with running(WORKER, context.folder, url) as worker, sampled_memory(worker.pid) as memory:
            rate = wait_for_rate(url, worker, numbers[-len(numbers) // 5 :])
    first_mib, _, last_mib = rss_thirds(memory)
    return {"rate": rate, "first_mib": first_mib, "last_mib": last_mib}


def drain_with_stale_plans(context: Context) -> Figures:
    """Grow the ledger under a worker that planned its statements while the tables were empty."""
    with context.database() as url, psycopg.connect(url, autocommit=True) as conn:
        ledger_fill.prepare(url)
        conn.execute("ANALYZE")
        for table in ("delivery", "delivery_state", "attempt", "identity"):
            conn.execute(f"ALTER TABLE redrive.{table} SET (autovacuum_enabled = false)")
        with running(WORKER, context.folder, url) as worker:
            wait_for_rate(url, worker, ledger_fill.fill(url, 20, "noop"))
            worker.send_signal(signal.SIGSTOP)
            numbers = ledger_fill.fill(url, context.scaled(LONG_DRAIN), "noop")
            conn.execute("CHECKPOINT")
            worker.send_signal(signal.SIGCONT)
            return {"rate": wait_for_rate(url, worker, numbers[: context.scaled(JOBS)])}


against_empty = partial(Row, baseline="empty", baseline_title="Small, analyzed ledger", at_least=0.9)
SCENARIO = Scenario(
    rows=[
        against_empty("waiting", f"Beside {LEDGER_SIZE:,} pending deliveries", "waiting", at_least=0.8, target=0.9),
        against_empty("finished", f"Beside {LEDGER_SIZE:,} finished deliveries", "finished"),
        against_empty("stale_plans", "After rapid growth without `ANALYZE`", "stale_plans"),
        Row(
            "snapshot",
            f"Last fifth of {LONG_DRAIN:,} jobs under an open snapshot",
            "snapshot",
            baseline="no_snapshot",
            baseline_title="No snapshot",
            at_least=0.7,
            runs=1,
        ),
        Row(
            "memory",
            f"Memory in the last third of {LONG_DRAIN:,} jobs",
            "no_snapshot",
            "last_mib",
            "{:.0f} MiB",
            baseline="no_snapshot",
            baseline_title="First third",
            baseline_figure="first_mib",
            at_most=1.1,
        ),
    ],
    workloads={
        **{contents: partial(drain_beside, contents) for contents in ("empty", "waiting", "finished")},
        "stale_plans": drain_with_stale_plans,
        "snapshot": partial(long_drain, snapshot=True),
        "no_snapshot": partial(long_drain, snapshot=False),
    },
)
