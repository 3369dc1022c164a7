"""Projects in which the packed Node package is installed."""

import fcntl
import hashlib
import os
import re
import shutil
import subprocess
from collections.abc import Callable, Iterable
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


def manual_recipes() -> dict[str, str]:
    """Return the reference's code blocks that start with a file's name. They need an ORM or a framework."""
    blocks = re.findall(r"```[jt]s\n// (\S+)\n(.*?)```", (ROOT / "docs/reference/node.md").read_text(), re.DOTALL)
    return dict(blocks)


def link_node_modules(target: Path, project: Path = PROJECT) -> None:
    """Give a directory a project's packages, which are installed once for each version of the sources."""
    manifests, tarball = sorted(project.glob("package*.json")), _tarball()

    def install(folder: Path) -> None:
        for file in manifests:
            shutil.copy(file, folder)
        run_program(folder, "npm", "install", str(tarball), *INSTALL_FLAGS)

    folder = _build_once(project.name, [*manifests, tarball], install)
    (target / "node_modules").symlink_to(folder / "node_modules")


def _tarball() -> Path:
    def pack(folder: Path) -> None:
        source, generated = folder / "source", shutil.ignore_patterns("node_modules", "dist", "*.tgz")
        shutil.copytree(PACKAGE, source, ignore=generated, dirs_exist_ok=True)
        run_program(source, "npm", "ci", *INSTALL_FLAGS)
        run_program(source, "npm", "pack", "--pack-destination", str(folder))
        shutil.rmtree(source)

    inputs = [*sorted(PACKAGE.glob("*.json")), *sorted(PACKAGE.glob("src/*"))]
    (tarball,) = _build_once("node-tarball", inputs, pack).glob("*.tgz")
    return tarball


def _build_once(name: str, inputs: Iterable[Path], build: Callable[[Path], None]) -> Path:
    """Return a folder that ``build`` has filled for these inputs, in this process or another."""
    digest = hashlib.sha256(b"".join(file.read_bytes() for file in inputs)).hexdigest()
    folder = ROOT / "build" / f"{name}-{digest[:12]}"
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "built").exists():
            build(folder)
            (folder / "built").touch()
    return folder
