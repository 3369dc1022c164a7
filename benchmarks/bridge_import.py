"""Peak memory and speed of ``redrive dead import`` for a RabbitMQ dead-letter queue, and for one ten times as long.

Uses a private RabbitMQ and a SQLite ledger. Exit status 1: peak memory grew by more than a quarter.

    python benchmarks/bridge_import.py [--messages 10000]
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from contextlib import chdir, closing
from pathlib import Path
from typing import NamedTuple

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from tests.support.cli_rig import command, environment, until
from tests.support.import_rig import Rabbit, configure
from tests.support.services.brokers import RabbitServer

MAX_GROWTH = 1.25
BODY_BYTES = 1024


class Result(NamedTuple):
    """The cost of one import."""

    messages: int
    peak_mib: float
    seconds: float


def measure(url: str, messages: int) -> Result:
    """Import a new dead-letter queue in a process of its own."""
    with tempfile.TemporaryDirectory() as folder, chdir(folder), closing(Rabbit(url)) as rabbit:
        configure(orders=rabbit.table())
        for _ in range(messages):
            rabbit.publish(rabbit.dead, os.urandom(BODY_BYTES // 2).hex().encode())
        until(lambda: rabbit.depth(rabbit.dead) == messages, 600)
        started, peak_kib = time.monotonic(), 0
        arguments = command("dead", "import", "orders", "-o", "json")
        with subprocess.Popen(arguments, env=environment(), stdout=subprocess.PIPE) as process:
            while process.poll() is None:
                peak_kib = peak_of(process.pid) or peak_kib
                time.sleep(0.1)
            imported = json.loads(process.communicate()[0])["imported"]
        if imported != messages:
            raise SystemExit(f"imported {imported:,} of {messages:,} messages")
        return Result(messages, peak_kib / 1024, time.monotonic() - started)


def peak_of(pid: int) -> int:
    """Return a process's peak resident memory in KiB. ``ru_maxrss`` would include its parent's."""
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next((int(line.split()[1]) for line in lines if line.startswith("VmHWM:")), 0)


def report(url: str, messages: int) -> bool:
    """Print both imports and return whether memory stayed flat."""
    small, large = measure(url, messages), measure(url, 10 * messages)
    for result in (small, large):
        print(f"{result.messages:>9,} messages {result.peak_mib:>7.1f} MiB {result.messages / result.seconds:>8,.0f}/s")
    growth = large.peak_mib / small.peak_mib
    print(f"importing 10x as many messages: {growth:.2f}x the memory (target: at most {MAX_GROWTH}x)")
    return growth <= MAX_GROWTH


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--messages", type=int, default=10_000, help="size of the smaller queue")
    messages = parser.parse_args().messages
    with RabbitServer() as server:
        return 0 if report(server.url, messages) else 1


if __name__ == "__main__":
    sys.exit(main())
