"""A strict TypeScript project in which the packed Node package is installed."""

from __future__ import annotations

import fcntl
import hashlib
import os
import shutil
import subprocess
from pathlib import Path

from tests.support.services.needs import required

ROOT = Path(__file__).resolve().parents[2]
PACKAGE, PROJECT = ROOT / "packages/node", ROOT / "tests/examples/node_project"
TSC = "node_modules/typescript/bin/tsc"
INSTALL_FLAGS = ("--no-audit", "--no-fund", "--ignore-scripts", "--prefer-offline")


def run_program(folder: Path, program: str, *arguments: str, **environment: str) -> None:
    command, env = [str(required(program)), *arguments], os.environ | environment
    process = subprocess.run(command, cwd=folder, env=env, capture_output=True, text=True, timeout=600, check=False)
    assert process.returncode == 0, process.stdout + process.stderr


def link_node_modules(target: Path) -> None:
    """Give a directory the project's packages, which are installed once for each version of the sources."""
    manifests = sorted(PROJECT.glob("package*.json"))
    inputs = [*manifests, *sorted(PACKAGE.glob("*.json")), *sorted(PACKAGE.glob("src/*"))]
    digest = hashlib.sha256(b"".join(file.read_bytes() for file in inputs)).hexdigest()
    folder = ROOT / "build" / f"node-package-{digest[:12]}"
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "installed").exists():
            source, generated = folder / "source", shutil.ignore_patterns("node_modules", "dist", "*.tgz")
            shutil.copytree(PACKAGE, source, ignore=generated, dirs_exist_ok=True)
            run_program(source, "npm", "ci", *INSTALL_FLAGS)
            run_program(source, "npm", "pack")
            for file in manifests:
                shutil.copy(file, folder)
            (tarball,) = source.glob("*.tgz")
            run_program(folder, "npm", "install", str(tarball), *INSTALL_FLAGS)
            shutil.rmtree(source)
            (folder / "installed").touch()
    (target / "node_modules").symlink_to(folder / "node_modules")
