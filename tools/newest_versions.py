"""Run the SQLite contract tests and the installation checks on conda-forge's newest Python and SQLite.

Requires micromamba, mamba or conda. The environment is created afresh each time, so new releases are picked up.
"""

from __future__ import annotations

import argparse
import shutil
import subprocess
import sys
from pathlib import Path

from environment import ROOT, fail, venv_python
from other_versions import run

PREFIX = ROOT / ".venv-conda"
VERSIONS = "import platform, sqlite3; print(f'Python {platform.python_version()}, SQLite {sqlite3.sqlite_version}')"


def install_python() -> Path:
    """Install the newest Python and SQLite, and return the interpreter."""
    conda = next(filter(None, map(shutil.which, ("micromamba", "mamba", "conda"))), None)
    if conda is None:
        fail("the newest Python and SQLite come from conda-forge: install micromamba, mamba or conda")
    for outdated in (PREFIX, ROOT / ".venv-newest"):
        shutil.rmtree(outdated, ignore_errors=True)
    packages = ["--override-channels", "--channel", "conda-forge", "python", "libsqlite"]
    subprocess.run([conda, "create", "--yes", "--quiet", "--prefix", str(PREFIX), *packages], check=True)
    return venv_python(PREFIX)


def main() -> int:
    """Return 0 if the tests and the installation checks pass."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--reports", type=Path, default=Path("build/tests"), help="directory for pytest's reports")
    options = parser.parse_args()
    python = install_python()
    subprocess.run([python, "-I", "-c", VERSIONS], check=True)
    result = run(python, "newest", ["tests/ledger"], options.reports)
    print(f"contract tests: {result}", flush=True)
    wheel = subprocess.run([sys.executable, ROOT / "tools/check_wheel.py", "--git", "--python", python], check=False)
    return int("FAILED" in result or wheel.returncode != 0)


if __name__ == "__main__":
    sys.exit(main())
