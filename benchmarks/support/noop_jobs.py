"""Enqueues and drains jobs that do nothing."""

import time
from collections.abc import Iterable
from itertools import islice
from typing import Any

from benchmarks.scenario import RunFailed
from redrive import JobSpec, Redrive

BATCH = 1000


def application(url: str, **options: Any) -> Redrive:
    app = Redrive(url, **options)

    @app.handler("noop")
    async def noop(context: object, payload: object) -> None:
        pass

    return app


def enqueue_rate(app: Redrive, jobs: Iterable[JobSpec]) -> float:
    """Enqueue in batches, and return the jobs per second."""
    remaining, count, started_at = iter(jobs), 0, time.perf_counter()
    while batch := list(islice(remaining, BATCH)):
        app.enqueue_many(batch)
        count += len(batch)
    return count / (time.perf_counter() - started_at)


def query(app: Redrive, statement: str) -> list[Any]:
    """Run a query whose tables have the prefix ``redrive.``, on either database."""
    return app.ledger.read_sync(
        lambda tx: tx.rows(statement if tx.dialect == "postgres" else statement.replace("redrive.", ""))
    )


def drain_rate(app: Redrive, count: int) -> float:
    """Run a new ledger's ``count`` jobs. Return the jobs per second, from the first lease to the last outcome."""
    app.run(burst=True)
    ((attempts, successes, duration_us),) = query(
        app,
        "SELECT count(*), count(*) FILTER (WHERE outcome = 'delivered'), max(ended_at) - min(started_at)"
        " FROM redrive.attempt",
    )
    if (attempts, successes) != (count, count):
        raise RunFailed(f"{count} jobs had {attempts} attempts and {successes} successes")
    return count / duration_us * 1e6
