"""Dead letters by the million, a plan of 100,000 of them, how its release keeps to a rate, and how soon one is halted:
``make bench-recovery``.

On a private, durable PostgreSQL server, with a worker that executes what comes back. The rate is read from the ledger:
when each delivery was let out, and when its attempt began. The plans run twice: without sequences, and with their dead
letters in sequences. Exit status 1: a bar was missed.

    python benchmarks/recovery.py [--letters 1000000] [--planned 100000] [--rate 1000] [--under-way 20000]
                                  [--sequences 0 10000]
"""

from __future__ import annotations

import argparse
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

import growth_fill
import psycopg
from postgres_server import benchmark_server

from redrive import Redrive, Retry, WorkerSettings
from redrive.domain.gates import Rate
from redrive.ledger.queries.filters import DeadLetterFilter
from redrive.recovery.plans import Pacing
from redrive.recovery.preview import Selection

PLAN_S = 10.0
"""The bar for a plan of 100,000."""
SEARCH_S = 0.5
"""The bar for a list or a count."""
HALT_S = 1.0
OVERTAKEN = """
    SELECT seq FROM (
      SELECT m.seq, a.started_at, lag(a.started_at) OVER (PARTITION BY m.key_id ORDER BY m.place) AS previous_at
      FROM redrive.order_member m JOIN redrive.attempt a ON a.seq = m.seq AND a.generation > 0) AS starts
    WHERE started_at < previous_at
"""


def timed(name: str, call: Callable[[], object]) -> bool:
    """Print the median of five calls; whether that is within the bar."""
    durations = []
    for _ in range(5):
        started = time.monotonic()
        call()
        durations.append(time.monotonic() - started)
    print(f"{name:<44}{median(durations) * 1000:>8.1f} ms (bar: {SEARCH_S * 1000:.0f} ms)", flush=True)
    return median(durations) <= SEARCH_S


def release(app: Redrive, plan: str) -> tuple[list[int], list[int]]:
    """When each delivery was let out, and when it was attempted; each in order."""
    started = time.monotonic()
    app.releases.start(plan)
    print(f"started in {time.monotonic() - started:.1f} s", flush=True)
    worker = threading.Thread(target=app.run, kwargs={"burst": True, "linger": 5})
    worker.start()
    app.releases.watch(plan, stop=threading.Event(), wait_s=30, seen=lambda view: None)
    worker.join()
    with psycopg.connect(app.url) as connection:
        opened = connection.execute("SELECT opened_at FROM redrive.generation ORDER BY 1").fetchall()
        attempt_starts = connection.execute(
            "SELECT started_at FROM redrive.attempt WHERE generation > 0 ORDER BY 1"
        ).fetchall()
        assert connection.execute(OVERTAKEN).fetchall() == []
    return [at for (at,) in opened], [at for (at,) in attempt_starts]


def halt(app: Redrive, plan: str, in_flight: int) -> float:
    """The seconds that a halt takes while so many deliveries wait for their second attempt."""
    app.releases.start(plan)
    worker = threading.Thread(target=app.run, kwargs={"burst": True, "linger": 5})
    worker.start()
    while app.plans.show(plan).progress.in_flight < in_flight:
        time.sleep(0.1)
    started = time.monotonic()
    app.releases.halt(plan, reason="benchmark")
    elapsed_s = time.monotonic() - started
    worker.join()
    return elapsed_s


def fullest_second(times: list[int]) -> int:
    """The most that fall into any one second."""
    first = peak = 0
    for number, at in enumerate(times):
        while at - times[first] >= 1_000_000:
            first += 1
        peak = max(peak, number - first + 1)
    return peak


def measure(args: argparse.Namespace, sequences: int) -> bool:
    """Run the benchmark on a new ledger, and return whether it met every bar."""
    print(f"{args.planned:,} planned dead letters in {sequences:,} sequences", flush=True)
    pacing = Pacing(rate=Rate(args.rate, 1_000_000), canary=0, halt_percent=100)
    with tempfile.TemporaryDirectory() as folder, benchmark_server(Path(folder)) as server:
        url = server.url(server.create_database())
        growth_fill.prepare(url)
        growth_fill.fill(url, args.letters - args.planned, "old", dead=True)
        bills = growth_fill.fill(url, args.planned, "bill", dead=True)
        retries = growth_fill.fill(url, args.under_way + 10 * args.rate, "busy", dead=True)
        if sequences:
            growth_fill.add_to_sequences(url, bills, sequences)
            growth_fill.add_to_sequences(url, retries, len(retries))  # a retry stops the rest of its sequence
        growth_fill.settle(url)
        settings = WorkerSettings(slots=500, solo_children=0)
        with Redrive(url, worker=settings, recovery={"approve_over": "never"}) as app:

            @app.handler("bill")
            async def bill(ctx: object, payload: object) -> None:
                """Succeeds."""

            @app.handler("busy")
            async def busy(ctx: object, payload: object) -> None:
                """Asks for another attempt, much later."""
                raise Retry("1h")

            operations = app.operations
            searches_met = [
                timed("50 of them, the newest", lambda: operations.dead_letters(DeadLetterFilter())),
                timed("50 of one handler's", lambda: operations.dead_letters(DeadLetterFilter(handler="bill"))),
                timed("counted by destination and reason", lambda: operations.dead_letter_counts(DeadLetterFilter())),
            ]
            started = time.monotonic()
            plan = app.plans.create(Selection(DeadLetterFilter(handler="bill")), reason="benchmark", pacing=pacing)
            planned = time.monotonic() - started
            opened, attempt_starts = release(app, plan.id)
            halt_plan = app.plans.create(Selection(DeadLetterFilter(handler="busy")), reason="benchmark", pacing=pacing)
            halted = halt(app, halt_plan.id, args.under_way)
    assert len(opened) == len(attempt_starts) == plan.selected == args.planned
    mean, attempted = (args.planned / ((times[-1] - times[0]) / 1e6) for times in (opened, attempt_starts))
    peak, allowed = fullest_second(opened), args.rate + pacing.rate.default_burst
    print(f"plan of {args.planned:,}: {planned:.1f} s (bar: {PLAN_S:.0f} s for 100,000)")
    print(f"release at {args.rate}/s: {mean:.0f}/s; {peak} in the fullest second (bar: {allowed})")
    print(f"attempted at {attempted:.0f}/s; {fullest_second(attempt_starts)} in the fullest second")
    print(f"halted with {args.under_way:,} under way: {halted * 1000:.0f} ms (bar: {HALT_S * 1000:.0f} ms)")
    in_time = all(searches_met) and planned <= PLAN_S * args.planned / 100_000 and halted <= HALT_S
    at_its_rate = all(abs(measured_rate / args.rate - 1) <= 0.05 for measured_rate in (mean, attempted))
    return in_time and at_its_rate and peak <= allowed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--letters", type=int, default=1_000_000)
    parser.add_argument("--planned", type=int, default=100_000)
    parser.add_argument("--rate", type=int, default=1_000)
    parser.add_argument("--under-way", type=int, default=20_000)
    parser.add_argument("--sequences", type=int, nargs="+", default=[0, 10_000])
    args = parser.parse_args()
    results = [measure(args, sequences) for sequences in args.sequences]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
