"""Runs a queue's own worker command, and observes its jobs through shared memory."""

import mmap
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from benchmarks.scenario import RunFailed

TIMEOUT_S = 120


def start_times(folder: Path, count: int | None = None) -> memoryview[float]:
    """Map the array in which job ``n`` stores ``time.monotonic()``. Pass ``count`` to create it, filled with zeros."""
    path = folder / "start-times"
    if count is not None:
        path.write_bytes(bytes(8 * count))
    with path.open("rb+") as file:
        return memoryview(mmap.mmap(file.fileno(), 0)).cast("d")


def environment(**variables: str) -> dict[str, str]:
    """Return the environment for a child process."""
    return {**os.environ, **variables}


@contextmanager
def running(command: str, folder: Path, url: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run ``python -m COMMAND`` in ``folder``, and stop it gracefully when the block ends."""
    log = folder / "worker.log"
    with log.open("wb") as output:
        worker = subprocess.Popen(
            [sys.executable, "-m", *command.split()],
            cwd=folder,
            env=environment(BENCH_URL=url),
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
    try:
        yield worker
        worker.terminate()
        worker.wait(TIMEOUT_S)
    except BaseException:
        with suppress(ProcessLookupError):
            os.killpg(worker.pid, signal.SIGKILL)
        worker.wait()
        print(log.read_text()[-2000:], file=sys.stderr)
        raise


def wait_until(condition: Callable[[], object], worker: subprocess.Popen[bytes]) -> None:
    """Poll ``condition``. Raises ``RunFailed`` if the worker ends or time runs out."""
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        if worker.poll() is not None or time.monotonic() > deadline:
            raise RunFailed(f"the worker did not run every job (exit status {worker.returncode})")
        time.sleep(0.01)
