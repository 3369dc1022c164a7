"""Runs the source of earlier releases."""

from __future__ import annotations

import os
import subprocess
import sys
import tomllib
import zipfile
from io import BytesIO
from pathlib import Path

from packaging.version import Version
from tests.support.history import git_bytes

ROOT = Path(__file__).parents[2]
HERE = Path(__file__).parent


def commits(since: str = "0") -> dict[str, str]:
    """Map each release and baseline, starting at version ``since``, to its commit."""
    tables = tomllib.loads((ROOT / "releases.toml").read_text(encoding="utf-8"))
    builds = tables["release"] + tables["baseline"]
    return {build["version"]: build["commit"] for build in builds if Version(build["version"]) >= Version(since)}


def extract(commit: str, folder: Path) -> None:
    """Write the files of a commit to a folder."""
    tree = git_bytes("archive", "--format=zip", "-0", commit)
    with zipfile.ZipFile(BytesIO(tree)) as archive:
        archive.extractall(folder)


def run(source: Path, module: str, *arguments: str, stdin_text: str = "", interpreter: str = sys.executable) -> str:
    """What a module of this folder prints when it runs with a release's own code."""
    return subprocess.run(
        [interpreter, "-P", "-m", f"tests.compatibility.{module}", *arguments],
        input=stdin_text,
        env={**os.environ, "PYTHONPATH": f"{source / 'src'}{os.pathsep}{ROOT}"},
        stdout=subprocess.PIPE,
        check=True,
        text=True,
    ).stdout
