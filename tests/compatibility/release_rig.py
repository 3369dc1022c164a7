"""Runs the commands and workers of one release of redrive."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

from tests.compatibility.record import commits
from tests.support.cli_rig import CliResult, wait_for_exit

import redrive

KEYS = ("a", 1, "1", ("a", 1), ("a", "1"), "\u00e9", "e\u0301", (0, True), -(2**63))
IDENTITIES = f"""
import json, sys
sys.path.insert(0, ".")
from shop import app
jobs = [app.enqueue("work", n, key=key) for n, key in enumerate({KEYS!a})]
print(json.dumps([[job.delivery_id, job.created] for job in jobs]))
app.close()
"""


class Release:
    """A release of redrive as one host has it."""

    def __init__(self, label: str, python: Path, folder: Path, path: str | None = None) -> None:
        self.who = label
        self._python = python
        self._folder = folder
        clean = {n: v for n, v in os.environ.items() if not n.startswith(("REDRIVE_", "PYTHON"))}
        self._env = {**clean, "WHO": label} | ({} if path is None else {"PYTHONPATH": path})
        self._running: list[subprocess.Popen[str]] = []

    def start(self, *arguments: str) -> subprocess.Popen[str]:
        process = subprocess.Popen(
            [str(self._python), "-P", "-m", "redrive", *arguments],
            cwd=self._folder,
            env=self._env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        self._running.append(process)
        return process

    def run(self, *arguments: str) -> CliResult:
        return wait_for_exit(self.start(*arguments), 120)

    def ok(self, *arguments: str) -> CliResult:
        result = self.run(*arguments)
        assert result.code == 0, (self.who, arguments, result)
        return result

    def enqueue(self, handler: str, payload: str) -> tuple[str, bool]:
        """(delivery ID, whether it was new); the payload is the key, too."""
        output = self.ok("enqueue", handler, payload, "--key", payload, "-o", "json").json
        return output["delivery"], output["created"]

    def identities(self) -> list[list[object]]:
        """Enqueue work under keys of every kind: [delivery ID, whether it was new] of each."""
        process = self.script(IDENTITIES)
        assert process.returncode == 0, process.stderr
        results: list[list[object]] = json.loads(process.stdout)
        return results

    def script(self, text: str) -> subprocess.CompletedProcess[str]:
        """Run a program of this release's."""
        command = [str(self._python), "-P", "-c", text]
        return subprocess.run(
            command, cwd=self._folder, env=self._env, capture_output=True, text=True, check=False, timeout=120
        )

    def stop(self) -> None:
        for process in self._running:
            if process.poll() is None:
                process.kill()
                process.communicate()


def current_release(folder: Path, label: str = "new") -> Release:
    return Release(label, Path(sys.executable), folder, str(Path(redrive.__file__).parents[1]))


RELEASES = [{"version": version, "commit": commit} for version, commit in commits().items()]

DEFAULT_BUILD = "0.6.0.dev0+1167db8"
"""The build that CI upgrades from. Its schema is older than the current one, so the upgrade migrates."""
