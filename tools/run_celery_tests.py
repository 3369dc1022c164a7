"""Runs Celery's own task and canvas integration tests on a PostgreSQL ledger. Other arguments go to pytest.

The tests come, unmodified, from the source distribution of the installed Celery version. Only their fixtures are
replaced, by tests/support/celery_suite. Each test runs once: nothing is retried, and `xfail` marks are ignored.
"""

import argparse
import json
import subprocess
import sys
import tarfile
import tomllib
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from importlib.metadata import version
from pathlib import Path

from tree import ROOT, clean_environ

sys.path.append(str(ROOT))

from tests.support.services.brokers import RedisServer
from tests.support.services.postgres import PostgresServer

MIN_PASSED = 290
PARTS = {"processes": 4, "threads": 1}
"""The pytest processes for each pool. All run at once, because the tests mostly wait."""
TEST_FILES = ("t/integration/test_tasks.py", "t/integration/test_canvas.py")
KNOWN_DIFFERENCES = ROOT / "tests/support/celery_suite/known_differences.toml"


def download_tests() -> Path:
    """Return a folder with Celery's tests and their pytest settings, but without its code, which is installed."""
    folder, name = ROOT / "build/celery", f"celery-{version('celery')}"
    archive = folder / f"{name}.tar.gz"
    if not archive.exists():
        options = ["--quiet", "--no-input", "--no-deps", "--no-binary", "celery", "--dest", str(folder)]
        subprocess.run([sys.executable, "-I", "-m", "pip", "download", *options, name.replace("-", "==")], check=True)
    with tarfile.open(archive) as source:
        wanted = (f"{name}/t/", f"{name}/pyproject.toml")
        source.extractall(folder, [member for member in source if member.name.startswith(wanted)], filter="data")
    return folder / name


def run_tests(folder: Path, pool: str, part: int, reports: Path, arguments: list[str]) -> dict[str, str]:
    """Run one part of a pool's tests on private servers. Return `passed`, `skipped` or `failed` for each test."""
    report = reports.resolve() / f"celery-{pool}-{part}.json"
    with PostgresServer.start(durable=False) as postgres, RedisServer() as redis:
        environment = clean_environ() | {
            "PYTHONPATH": str(ROOT),
            "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
            "TEST_CELERY_POOL": pool,
            "TEST_CELERY_PART": f"{part}/{PARTS[pool]}",
            "TEST_CELERY_LEDGER": postgres.url(postgres.create_database()),
            "TEST_CELERY_RESULTS": str(report),
            # Celery's tests read these.
            "TEST_BACKEND": "redrive://",
            "REDIS_HOST": "127.0.0.1",
            "REDIS_PORT": str(redis.port),
        }
        options = [
            "-q",
            "--tb=short",
            "-p",
            "no:cacheprovider",
            "--runxfail",
            "--noconftest",
            "-p",
            "tests.support.celery_suite.plugin",
        ]
        command = [sys.executable, "-m", "pytest", *options, *TEST_FILES, *arguments]
        with report.with_suffix(".log").open("w") as log:
            status = subprocess.run(command, cwd=folder, env=environment, stdout=log, stderr=log).returncode
    if status not in (0, 1, 5):  # 1: a test failed; 5: no test is selected
        sys.exit(f"celery: pytest exited with status {status}; see {log.name}")
    results: dict[str, str] = json.loads(report.read_text())
    return results


def find_problems(results: dict[str, str], known: dict[str, str], *, is_complete: bool) -> list[str]:
    """Compare the results with the known differences, which map a test's name to the reason why it may not pass."""
    problems = [
        f"{test} {result}, and is not in {KNOWN_DIFFERENCES.name}"
        for test, result in results.items()
        if result != "passed" and test.rpartition("::")[2] not in known
    ]
    if is_complete and (passed := Counter(results.values())["passed"]) < MIN_PASSED:
        problems.append(f"only {passed} tests passed; at least {MIN_PASSED} must")
    return problems


def main() -> int:
    """Run the tests, and print the reason for each that does not pass. Return 1 if there is a problem."""
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--reports", type=Path, default=ROOT / "build/celery", help="folder for results and logs")
    options, arguments = parser.parse_known_args()
    folder, known = download_tests(), tomllib.loads(KNOWN_DIFFERENCES.read_text())
    results: dict[str, str] = {}
    parts = [(pool, part) for pool, count in PARTS.items() for part in range(count)]
    with ThreadPoolExecutor(len(parts)) as executor:
        for run in [executor.submit(run_tests, folder, *part, options.reports, arguments) for part in parts]:
            results |= run.result()
    for test, result in results.items():
        if result != "passed" and (name := test.rpartition("::")[2]) in known:
            print(f"{result}: {name}: {known[name]}")
    counts = ", ".join(f"{count} {result}" for result, count in Counter(results.values()).most_common())
    print(f"celery: {len(results)} tests: {counts}. The logs are in {options.reports}")
    problems = find_problems(results, known, is_complete=not arguments)
    for problem in problems:
        print(f"celery: {problem}", file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
