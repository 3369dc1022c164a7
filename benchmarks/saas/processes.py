"""Starts worker processes and observes them from outside."""

import json
import os
import re
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import asdict, dataclass
from pathlib import Path

import psutil

from benchmarks.saas.workers import OPTIONS_VARIABLE, READY_FILE, WorkerOptions
from benchmarks.scenario import RunFailed
from benchmarks.support.worker_command import start_times

TIMEOUT_S = 90
POLL_S = 0.02


def exact_cpu_s(pid: int) -> float:
    """Read a process's CPU clock. The 10 ms ticks of /proc are too coarse for an idle worker."""
    return time.clock_gettime(~pid << 3 | 2)  # the result of clock_getcpuclockid(3) on Linux


@dataclass
class Workers:
    """Running worker processes."""

    processes: list[subprocess.Popen[bytes]]
    log_file: Path
    job_starts: memoryview[float]
    """When job ``n`` started, as recorded by its handler, or 0."""

    @property
    def pids(self) -> list[int]:
        return [process.pid for process in self.processes]

    def started(self) -> int:
        return sum(map(bool, self.job_starts))

    def cpu_s(self) -> float:
        return sum(map(exact_cpu_s, self.pids))

    def peak_memory_mb(self) -> float:
        statuses = (Path(f"/proc/{pid}/status").read_text() for pid in self.pids)
        return sum(int(re.findall(r"VmHWM:\s*(\d+)", status)[0]) for status in statuses) * 1024 / 1e6

    def tree_memory_mb(self) -> float:
        """Return the PSS of the workers and their descendants, which counts each shared page once."""
        roots = [psutil.Process(pid) for pid in self.pids]
        processes = [*roots, *(child for root in roots for child in root.children(recursive=True))]
        return sum(process.memory_full_info().pss for process in processes) / 1e6

    def wait_for(self, description: str, condition: Callable[[], object], poll_s: float = POLL_S) -> None:
        """Poll ``condition``. Raises ``RunFailed`` if a worker exits or time runs out."""
        deadline = time.monotonic() + TIMEOUT_S
        while not condition():
            statuses = [process.poll() for process in self.processes]
            if time.monotonic() > deadline or set(statuses) != {None}:
                log = self.log_file.read_text()[-2000:]
                raise RunFailed(f"gave up waiting for {description}; worker exit statuses {statuses}, log:\n{log}")
            time.sleep(poll_s)

    def wait_for_jobs(self, numbers: range) -> list[float]:
        """Wait until each job's handler has started, and return the start times."""
        starts = self.job_starts[numbers.start : numbers.stop]
        self.wait_for(f"{len(numbers):,} jobs", lambda: all(reversed(starts)))
        return list(starts)


def _kill_with_children(process: subprocess.Popen[bytes]) -> None:
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


@contextmanager
def run_workers(
    command: Sequence[str], options: WorkerOptions, *, processes: int, jobs: int, **variables: str
) -> Iterator[Workers]:
    """Start workers that can record ``jobs`` jobs, and kill them when the block ends."""
    env = {**os.environ, OPTIONS_VARIABLE: json.dumps(asdict(options)), **variables}
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (ready_file := folder / READY_FILE).touch()
        workers = Workers(processes=[], log_file=folder / "worker.log", job_starts=start_times(folder, jobs))
        log = stack.enter_context(workers.log_file.open("wb"))
        for _ in range(processes):
            process = subprocess.Popen(command, cwd=folder, env=env, stdout=log, stderr=log, process_group=0)
            stack.callback(_kill_with_children, process)
            workers.processes.append(process)
        workers.wait_for("the workers to start", lambda: ready_file.stat().st_size >= processes)
        yield workers
