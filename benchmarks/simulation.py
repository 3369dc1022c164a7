"""Measure simulated attempts per second on the built-in scenarios and on one large scenario.

    .venv/bin/python benchmarks/simulation.py [--deliveries 200000] [--runs 3]

The exit status is 1 if any scenario's median is below the target.
"""

from __future__ import annotations

import argparse
import sys
import time
from statistics import median

from redrive.simulation.engine import simulate
from redrive.simulation.scenario import built_in, parse

TARGET = 50_000
LARGE = """
arrivals.over = "1h"
workers = { count = 20, slots = 50 }
limits.rate = "500/s"
destination = { latency = "200ms", latency_p99 = "2s" }
failures = { transient = 0.2, invalid = 0.005, lost_ack = 0.01, slow_ack = 0.01 }
outages = { at = "10m", duration = "20m" }
terminations = { at = "50m", workers = 5 }
policies.webhooks.preset = "webhooks"
"""


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--deliveries", type=int, default=200_000, help="size of the large scenario")
    parser.add_argument("--runs", type=int, default=3)
    options = parser.parse_args()
    missed = False
    print(f"{'scenario':10} {'attempts':>10} {'per second':>12} {'per CPU second':>15}")
    for name, text in {**built_in(), "large": f"arrivals.count = {options.deliveries}{LARGE}"}.items():
        wall, cpu = [], []
        for _ in range(options.runs):
            wall_start, cpu_start = time.perf_counter(), time.process_time()
            attempts = sum(result.attempts for result in simulate(parse(text)))
            wall.append(attempts / (time.perf_counter() - wall_start))
            cpu.append(attempts / (time.process_time() - cpu_start))
        print(f"{name:10} {attempts:10,} {median(wall):12,.0f} {median(cpu):15,.0f}", flush=True)
        missed |= median(wall) < TARGET
    print(f"target of {TARGET:,} attempts per second: {'missed' if missed else 'met'}")
    return int(missed)


if __name__ == "__main__":
    sys.exit(main())
