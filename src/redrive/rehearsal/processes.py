"""Starting, stopping and killing a rehearsal's worker processes."""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Mapping

from redrive.rehearsal import worker
from redrive.rehearsal.report import CheckFailed


class WorkerProcess:
    """A running worker. ``variables`` are added to its environment."""

    def __init__(self, launch: worker.WorkerLaunch, variables: Mapping[str, str]) -> None:
        self.name = launch.name
        self.log = ""
        """The worker's output, available after :meth:`stop`."""
        self._output = tempfile.TemporaryFile()  # noqa: SIM115 - closed by stop()
        self._process = subprocess.Popen(  # noqa: S603 - our own interpreter and module
            [sys.executable, "-P", "-m", worker.__name__],
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=self._output,
            stderr=subprocess.STDOUT,
            env={**os.environ, **variables},
            start_new_session=True,  # Ctrl-C must reach only the parent, which stops the workers before cleaning up
        )
        assert self._process.stdin is not None
        with contextlib.suppress(BrokenPipeError):  # reported by check()
            self._process.stdin.write(json.dumps(launch).encode() + b"\n")  # arguments would expose passwords

    @property
    def is_stopped(self) -> bool:
        """Whether :meth:`stop` has been called."""
        return self._output.closed

    def check(self) -> None:
        """Fail the current check if the worker has exited."""
        if (status := self._process.poll()) is not None:
            self.stop()
            last_line = self.log.strip().rpartition("\n")[2]
            raise CheckFailed(f"worker {self.name} exited with status {status}: {last_line}")

    def kill(self) -> None:
        """Kill the worker with SIGKILL."""
        self._process.kill()
        self.stop()

    def stop(self) -> None:
        """Let the worker drain, and kill it if it does not exit in time."""
        try:
            self._process.communicate(timeout=5 * worker.DRAIN_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        with self._output:
            self._output.seek(0)
            self.log = self._output.read().decode(errors="replace")
