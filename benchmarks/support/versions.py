"""The source of an earlier commit, to compare with the working tree in the same run."""

import compileall
import io
import os
import subprocess
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from zipfile import ZipFile

from benchmarks.scenario import ROOT, RunFailed


@dataclass(frozen=True, slots=True)
class Source:
    """A directory that contains one version of the ``redrive`` package."""

    folder: Path

    @property
    def python_path(self) -> str:
        """The ``PYTHONPATH`` of a process that runs a benchmark module with this version."""
        return f"{self.folder}{os.pathsep}{ROOT}"

    def check_imported(self, module_file: str) -> None:
        """Raise :class:`RunFailed` unless a process's ``redrive.__file__`` belongs to this version."""
        if not Path(module_file).is_relative_to(self.folder):
            raise RunFailed(f"redrive was imported from {module_file} instead of {self.folder}")


@cache
def prepare_sources(commit: str, folder: Path) -> dict[str, Source]:
    """Extract ``commit`` into ``folder``. Return it as ``baseline`` and the working tree as ``current``, compiled."""
    archive = subprocess.check_output(["git", "archive", "--format=zip", "-0", commit, "src"], cwd=ROOT)
    ZipFile(io.BytesIO(archive)).extractall(folder / commit)
    sources = {"current": Source(ROOT / "src"), "baseline": Source(folder / commit / "src")}
    for source in sources.values():
        compileall.compile_dir(source.folder, quiet=1)
    return sources
