"""Batch enqueue and drain of no-op jobs on a local PostgreSQL server, timed in the same way for every queue."""

import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

import psycopg

from benchmarks.peers.child import FIRST_START
from benchmarks.peers.setup import prepare
from benchmarks.scenario import Context, Figures
from benchmarks.support.worker_command import TIMEOUT_S, environment, wait_until

JOBS = 50_000


class Queue(NamedTuple):
    title: str
    script: str
    unfinished: str
    """The FROM clause for the jobs that have not yet succeeded."""


QUEUES = {
    "redrive": Queue("redrive", "redrive_peer.py", "redrive.delivery_state WHERE disposition <> 2"),
    "pgqueuer": Queue("PgQueuer", "pgqueuer_peer.py", "pgqueuer"),
    "pgboss": Queue("pg-boss", "pgboss.mjs", "pgboss.job WHERE name = 'bench' AND state <> 'completed'"),
    "graphile": Queue("graphile-worker", "graphile.mjs", "graphile_worker._private_jobs"),
}


def measure(queue: Queue, context: Context) -> Figures:
    node, count = prepare(), context.scaled(JOBS)
    command = [node.program if queue.script.endswith(".mjs") else sys.executable, Path(__file__).parent / queue.script]
    options = {"cwd": context.folder, "env": environment(BENCH_NODE=str(node.folder))}
    first_start = context.folder / FIRST_START
    first_start.write_text("")
    with context.database() as url, psycopg.connect(url, autocommit=True) as conn:
        enqueue_rate = subprocess.check_output([*command, "enqueue", url, str(count)], timeout=TIMEOUT_S, **options)
        conn.execute("ANALYZE")
        conn.execute("CHECKPOINT")
        with subprocess.Popen([*command, "work", url, str(count)], **options) as worker:
            try:
                wait_until(first_start.read_text, worker)
                wait_until(lambda: not conn.execute(f"SELECT 1 FROM {queue.unfinished} LIMIT 1").fetchone(), worker)
                duration_s = time.monotonic() - float(first_start.read_text())
            finally:
                worker.kill()
    return {"drain": count / duration_s, "enqueue": float(enqueue_rate)}
