"""Builds and runs ``delay_proxy.c``, a loopback TCP proxy that adds round-trip delay."""

import os
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def delayed(port: int, round_trip_s: float) -> Iterator[int]:
    """Yield a port that forwards to ``port`` with at least ``round_trip_s`` of added delay."""
    with tempfile.TemporaryDirectory() as folder:
        program, source = Path(folder) / "delay_proxy", Path(__file__).with_suffix(".c")
        subprocess.run([os.environ.get("CC", "cc"), "-O2", "-Wall", "-pthread", "-o", program, source], check=True)
        command = [str(program), str(port), str(round(round_trip_s / 2 * 1e9))]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as proxy:
            assert proxy.stdout is not None
            try:
                yield int(proxy.stdout.readline())
            finally:
                proxy.kill()
