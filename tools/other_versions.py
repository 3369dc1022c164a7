"""Runs what may differ between Pythons on the newest supported one that is present, beside the main one.

That is what stands on the standard library's SQLite, event loop and sockets; with `--full`, the unit and contract tests
on every version. The long tests run only on the main version.
Each version gets its own environment, `.venv-3.12` and so on. Says what ran on which version, and which are absent;
fails if any run fails.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import time
from pathlib import Path

from environment import ROOT, SetupFailed, clean_environ, ensure, fail, venv_python
from not_run import BY_NAME, Missing, in_ci, write_report
from pythons import SUPPORTED, installed_pythons

ALL = ["tests/domain", "tests/ledger", "tests/webhooks", "tests/worker"]
TESTS = [
    "tests/webhooks/sender",
    *sorted(str(path.relative_to(ROOT)) for path in ROOT.glob("tests/ledger/sqlite/test_*.py")),
]
# PostgreSQL is left to the main version, since what differs between versions of Python is not in SQL. So are the
# repository's own tools, which run on no other.
PYTEST_FILTERS = ["-k", "not postgres and not pgbouncer", "--ignore=tests/repository/test_tools.py"]
SECOND_PYTHON = BY_NAME["second Python"]


def run(python: Path, version: str, tests: list[str], reports: Path) -> str:
    """Run tests on a version of Python; what came of it."""
    venv = ROOT / f".venv-{version}"
    try:
        ensure(python, venv)
    except SetupFailed as error:
        fail(str(error))
    pytest_options = [
        "-m",
        "not full",
        "-q",
        "-n",
        "2",
        "--dist",
        "loadfile",
        "--junitxml",
        str(reports / f"python-{version}.xml"),
    ]
    command = [str(venv_python(venv)), "-m", "pytest", *pytest_options, *tests, *PYTEST_FILTERS]
    print(f"+ {venv.name}/bin/python {' '.join(command[1:])}", flush=True)
    started = time.monotonic()
    code = subprocess.run(command, cwd=ROOT, env=clean_environ(), check=False).returncode
    return f"{'passed' if code == 0 else f'FAILED (exit {code})'} in {time.monotonic() - started:.0f} s"


def report_not_run(full: bool, reports: Path) -> None:
    """Record the tests that a second Python would have run. In CI, fail instead."""
    if in_ci():
        raise SystemExit(f"other Pythons: {Missing([SECOND_PYTHON])}")
    selection = ["-m", "not full", *(ALL if full else TESTS)]
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", *selection, *PYTEST_FILTERS]
    listing = subprocess.check_output(command, cwd=ROOT, text=True)
    tests = {line: SECOND_PYTHON.name for line in listing.splitlines() if "::" in line}
    write_report(reports / "other-pythons.xml", "version-sensitive tests", tests)
    print(f"other Pythons: none found, so {len(tests)} tests run only on this version")


def main() -> int:
    """Exit status: 0 when every version that ran passed."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--full", action="store_true", help="every version, and all contract tests")
    parser.add_argument("--reports", type=Path, default=Path("build/tests"), help="where pytest's reports go")
    options = parser.parse_args()
    if SECOND_PYTHON.locate() is None:
        report_not_run(options.full, options.reports)
        return 0
    main_version = f"{sys.version_info[0]}.{sys.version_info[1]}"
    interpreters = installed_pythons()
    other_versions = [version for version in SUPPORTED if version in interpreters and version != main_version]
    selected = other_versions if options.full else other_versions[-1:]
    results: dict[str, str] = {}
    for version in SUPPORTED:
        if version == main_version:
            results[version] = "runs everything (the main environment)"
        elif version not in interpreters:
            results[version] = "absent from this machine"
        elif version not in selected:
            results[version] = "left to `make test-full`"
        else:
            results[version] = run(interpreters[version], version, ALL if options.full else TESTS, options.reports)
    for version, result in results.items():
        print(f"Python {version}: {result}")
    return int(any("FAILED" in result for result in results.values()))


if __name__ == "__main__":
    sys.exit(main())
