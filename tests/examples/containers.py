"""Runs the commands of Dockerfiles and compose services as local processes.

A folder stands for each container's file system, and this machine's Python and Node.js for the base images.
Every address becomes a loopback one. Users, capabilities and networks are not reproduced.
"""

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from string import Template
from typing import Any

from tests.support.pages import ROOT
from tests.support.services.needs import required
from tests.support.services.process import accepts
from tests.support.waiting import until

TIMEOUT_S = 600
BUILD_SETTINGS = {"PYTHONPATH": "", "NPM_CONFIG_AUDIT": "false", "NPM_CONFIG_PREFER_OFFLINE": "true"}


def instructions(dockerfile: Path) -> list[tuple[str, str]]:
    """Return the keyword and arguments of each instruction."""
    text = re.sub(r"^#.*\n|\\\n", "", dockerfile.read_text(), flags=re.MULTILINE)
    return [line.partition(" ")[::2] for line in text.splitlines() if line]


def ignored(folder: str, names: list[str]) -> set[str]:
    """Return the names that .dockerignore excludes."""
    patterns = re.findall(r"^[^#\n].*", (ROOT / ".dockerignore").read_text(), re.MULTILINE)
    assert all(re.fullmatch(r"\*\*/[^/]+", pattern) for pattern in patterns), "only **/NAME is understood"
    return shutil.ignore_patterns(*(pattern.removeprefix("**/") for pattern in patterns))(folder, names)


def interpolate(value: str, variables: Mapping[str, str]) -> str:
    """Replace Compose's required variables."""
    return re.sub(r"\$\{(\w+):\?[^}]*\}", lambda match: variables[match[1]], value)


class LocalContainer:
    """An image in ``folder``, and its processes. ``addresses`` maps each host and port to a local one."""

    def __init__(self, folder: Path, addresses: Mapping[str, str]) -> None:
        self.root = self.workdir = folder / "root"
        self.log = folder / "log"
        self.addresses = addresses
        self.environment: dict[str, str] = {}
        self.command: list[str] = []
        self.health_check: list[str] = []
        self._stage = ""
        self._base = folder / "bin"  # keeps the development environment's redrive off the path
        self._base.mkdir(parents=True)
        programs = {"python": Path(sys.executable).resolve(), "pip": ROOT / ".venv/bin/pip", "uv": ROOT / "tools/uv"}
        for name, program in (programs | {"node": required("Node.js"), "npm": required("npm")}).items():
            (self._base / name).write_text(f'#!/bin/sh\nexec {shlex.quote(str(program))} "$@"\n')
            (self._base / name).chmod(0o755)

    def localise(self, text: str) -> str:
        """Replace the container's addresses and paths."""
        text = re.sub("|".join(map(re.escape, self.addresses)), lambda match: self.addresses[match[0]], text)
        return re.sub(r"(?<![\w/.])/(?:opt|srv|tmp)\b", lambda match: f"{self.root}{match[0]}", text)

    def build(self, dockerfile: Path, context: Path) -> None:
        for keyword, original in instructions(dockerfile):
            arguments = self.localise(original)
            match keyword:
                case "FROM":
                    self._start_stage(*arguments.split()[::2])
                case "WORKDIR":
                    self.workdir /= arguments
                    assert self.workdir.is_relative_to(self.root)
                    self.workdir.mkdir(parents=True, exist_ok=True)
                case "COPY":
                    self._copy(original, context)
                case "ENV":
                    pairs = (word.split("=", 1) for word in shlex.split(arguments))
                    self.environment |= {name: Template(value).substitute(self.environment) for name, value in pairs}
                case "RUN" if "-m compileall" in arguments:
                    pass  # slow, and affects only the start-up time
                case "RUN":  # inherits this machine's registry settings
                    self.execute(["sh", "-c", arguments], os.environ | BUILD_SETTINGS)
                case "HEALTHCHECK":
                    self.health_check = json.loads(arguments.partition("CMD")[2])
                case "CMD":
                    self.command = json.loads(arguments)
                case _:
                    assert keyword in ("USER", "EXPOSE"), f"{keyword} is not understood"

    def _start_stage(self, image: str, name: str = "") -> None:
        if image.startswith("redrive:"):  # extends the image in this folder
            return
        if self._stage:
            self.root.rename(self.root.with_name(self._stage))
        self._stage, self.workdir = name, self.root
        self.environment = {"PATH": f"{self._base}:{os.defpath}"}
        (self.root / "tmp").mkdir(parents=True)

    def _copy(self, arguments: str, context: Path) -> None:
        *sources, destination = (word for word in arguments.split() if not word.startswith("--"))
        target = self.workdir / self.localise(destination)
        assert target.is_relative_to(self.root)
        stage = re.search(r"--from=(\w+)", arguments)
        for source in sources:
            if stage:
                shutil.copytree(self.root.with_name(stage[1]) / source.lstrip("/"), target, symlinks=True)
                continue
            assert not ignored("", source.split("/")), f".dockerignore excludes {source}"
            if (context / source).is_dir():
                shutil.copytree(context / source, target, ignore=ignored, dirs_exist_ok=True)
            else:
                shutil.copy(context / source, target)

    def configure(self, service: dict[str, Any], variables: Mapping[str, str]) -> None:
        """Apply a compose service's command, environment and mounted files."""
        self.command = [self.localise(word) for word in service.get("command", ())] or self.command
        self.environment |= {"HOME": f"{self.root}/nonexistent", "TMPDIR": f"{self.root}/tmp"}
        for name, value in service["environment"].items():
            self.environment[name] = interpolate(self.localise(value), variables)
        for source, target, _ in (volume.split(":") for volume in service.get("volumes", ())):
            shutil.copy(ROOT / source, self.root / target.lstrip("/"))

    def execute(self, command: list[str], inherited: Mapping[str, str] | None = None) -> str:
        """Run a command that must succeed, and return its output."""
        result = self._run(command, inherited or {})
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout

    def _run(self, command: list[str], inherited: Mapping[str, str]) -> subprocess.CompletedProcess[str]:
        environment = {**inherited, **self.environment}
        return subprocess.run(
            command, cwd=self.workdir, env=environment, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
        )

    def is_healthy(self) -> bool:
        return self._run(self.health_check, {}).returncode == 0

    def files(self) -> dict[Path, int]:
        """Return the modification time of each file outside /tmp, except Python's optional caches."""
        files = (path for top in self.root.iterdir() if top.name != "tmp" for path in top.rglob("*"))
        return {path: path.stat().st_mtime_ns for path in files if path.suffix != ".pyc" and path.is_file()}

    @contextmanager
    def running(self, port: int) -> Iterator[subprocess.Popen[bytes]]:
        """Start the command, and wait until it listens on ``port`` and is healthy. Stop it as Docker does."""
        with self.log.open("a") as log:
            process = subprocess.Popen(
                self.command, cwd=self.workdir, env=self.environment, stdout=log, stderr=log, start_new_session=True
            )
        try:
            until(lambda: process.poll() is not None or (accepts(port) and self.is_healthy()), TIMEOUT_S)
            assert process.poll() is None
            yield process
            process.terminate()
            process.wait(TIMEOUT_S)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
            print(self.log.read_text())  # shown if the test fails
