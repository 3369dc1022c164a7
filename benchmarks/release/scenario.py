"""Drain and enqueue rates of the working tree against the last release, at default settings.

The versions alternate in rounds of about two seconds, because a virtual machine's speed drifts between longer runs.
"""

import json
import select
import subprocess
import sys
import tomllib
from functools import partial

from benchmarks.scenario import DATABASES, ROOT, Context, Figures, Row, RunFailed, Scenario
from benchmarks.support.versions import prepare_sources
from benchmarks.support.worker_command import TIMEOUT_S, environment

RELEASES = tomllib.loads((ROOT / "releases.toml").read_text(encoding="utf-8"))["release"]
COMMITS = {release["version"]: release["commit"] for release in RELEASES}
RELEASE = RELEASES[-1]["version"]
JOBS = 3_000
TITLES = {
    "drain": "no-op jobs",
    "failures": "failing jobs",
    "batch": "batch enqueue",
    "enqueue": "single enqueues",
    "transaction": "transactional enqueues",
}


class Versions:
    """One long-lived process and ledger for each version, database and mode of the ``child`` module."""

    def __init__(
        self, context: Context, child: str = "benchmarks.release.child", count: int = JOBS, release: str = RELEASE
    ) -> None:
        sources = prepare_sources(COMMITS[release], context.folder)
        self._context, self._child, self._count = context, child, context.scaled(count)
        self._sources = {"current": sources["current"], "release": sources["baseline"]}
        self._children: dict[tuple[str, str, str], subprocess.Popen[bytes]] = {}

    def measure(self, database: str, version: str, mode: str = "") -> Figures:
        return self._read_round(self._begin_round(database, version, mode), version)

    def measure_together(self, database: str, mode: str) -> Figures:
        """Run a round of both versions at once, and prefix each figure with its version.

        Use this for long rounds that leave the processor mostly idle. Its speed would drift if they took turns.
        """
        children = {version: self._begin_round(database, version, mode) for version in self._sources}
        return {
            f"{version}_{figure}": value
            for version, child in children.items()
            for figure, value in self._read_round(child, version).items()
        }

    def _begin_round(self, database: str, version: str, mode: str) -> subprocess.Popen[bytes]:
        if (database, version, mode) not in self._children:
            self._children[database, version, mode] = self._start(database, version, mode)
        child = self._children[database, version, mode]
        assert child.stdin is not None
        child.stdin.write(b"\n")
        return child

    def _read_round(self, child: subprocess.Popen[bytes], version: str) -> Figures:
        assert child.stdout is not None
        if not select.select([child.stdout], [], [], TIMEOUT_S)[0]:
            raise RunFailed(f"a round took over {TIMEOUT_S} s")
        figures = json.loads(child.stdout.readline())
        self._sources[version].check_imported(figures["module"])
        return figures

    def _start(self, database: str, version: str, mode: str) -> subprocess.Popen[bytes]:
        context = self._context
        url = context.stack.enter_context(context.ledger_url(database))
        command = [sys.executable, "-m", self._child, url, str(self._count), mode]
        env = environment(PYTHONPATH=self._sources[version].python_path)
        child = subprocess.Popen(
            command, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=env, cwd=context.folder
        )
        context.stack.enter_context(child)
        context.stack.callback(child.kill)
        return child


SCENARIO = Scenario(
    rows=[
        Row(
            f"{database}_{figure}",
            f"{label}: {title}",
            f"{database}_current",
            figure,
            baseline=f"{database}_release",
            baseline_title=RELEASE,
            at_least=0.9,
        )
        for database, label in DATABASES.items()
        for figure, title in TITLES.items()
    ],
    workloads={
        f"{database}_{version}": partial(Versions.measure, database=database, version=version)
        for database in DATABASES
        for version in ("current", "release")
    },
    setup=Versions,
    runs=25,
)
