"""Plants each fault of the registry in a copy of the tree and expects the named tests to notice.

    tools/run_mutants.py                 every mutant
    tools/run_mutants.py --quick         those marked quick
    tools/run_mutants.py NAME NAME       these
    tools/run_mutants.py --list          says what there is, runs nothing

A mutant is killed when a test fails or runs out of time. That test must then pass in the unchanged copy, because a
test that fails anyway notices nothing. A mutant that survives, or that merely breaks the import or the collection of
its tests, makes the exit status 1. A mutant that survives while one of its tests lacks a service is reported as not
run. Two run at once, each in a copy of its own.
"""

import argparse
import itertools
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from queue import SimpleQueue
from xml.etree import ElementTree

from not_run import read_report, write_report
from tree import ROOT, clean_environ, is_generated

from mutants import Mutant, load

PARALLEL_RUNS = 2
BASELINE_TIMEOUT_S = 1800.0
REPORT = "build/mutant.xml"
NOT_RUN = "not run: needs "
# When each planted text was last changed, in seconds since 1970: bytecode belongs to a file's size and second, and
# that of another mutant must not be taken for this one's.
_fake_mtimes = itertools.count(1)


def copy_tree(root: Path, target: Path) -> None:
    """The project without what tools generate. Tests then import the copy, not the original."""
    shutil.copytree(root, target, symlinks=True, ignore=lambda _, names: [n for n in names if is_generated(n)])


def run_tests(tree: Path, tests: list[str], timeout: float) -> tuple[int | None, str]:
    """pytest's exit code (None when it ran out of time) and its output."""
    environ = clean_environ()
    environ["PYTHONPATH"] = str(tree / "src")
    disabled_plugins = [f"-pno:{plugin}" for plugin in ("cacheprovider", "redrive", "schemathesis")]
    command = [sys.executable, "-m", "pytest", "-x", "-q", *disabled_plugins, "--junitxml", str(tree / REPORT), *tests]
    process = subprocess.Popen(
        command,
        cwd=tree,
        env=environ,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    )
    try:
        output, _ = process.communicate(timeout=timeout)
    except subprocess.TimeoutExpired:
        os.killpg(process.pid, signal.SIGKILL)
        output, _ = process.communicate()
        return None, output
    return process.returncode, output


def check_imports_copy(tree: Path) -> None:
    """Exit unless the tests would import redrive from the copy."""
    probe = [sys.executable, "-c", "import redrive; print(redrive.__file__)"]
    environ = {**clean_environ(), "PYTHONPATH": str(tree / "src")}
    process = subprocess.run(probe, cwd=tree, env=environ, capture_output=True, text=True, check=False)
    if not Path(process.stdout.strip() or "/").is_relative_to(tree):
        raise SystemExit(f"mutants: the copy of redrive is not what would be tested: {process.stdout}{process.stderr}")


def failed_tests(report: Path, mutant: Mutant) -> list[str]:
    """Return the ID of the case that failed in a JUnit report, or all of the mutant's tests if it is unknown."""
    for case in ElementTree.parse(report).iter("testcase") if report.exists() else ():
        if case.find("failure") is not None or case.find("error") is not None:
            function, bracket, parameters = case.attrib["name"].partition("[")
            names = {test.partition("[")[0] for test in mutant.tests}
            if matches := [name for name in names if name.endswith(f"::{function}")]:
                return [matches[0] + bracket + parameters] if len(matches) == 1 else list(mutant.tests)
    return list(mutant.tests)


def check_baseline(tree: Path, tests: set[str], timeout: float) -> None:
    """Exit unless the tests that killed a mutant pass without it."""
    code, output = run_tests(tree, sorted(tests), timeout) if tests else (0, "")
    if code != 0:
        raise SystemExit(f"mutants: the named tests do not pass without a mutant:\n{output}")


def verdict(tree: Path, mutant: Mutant, timeout: float) -> tuple[str, str]:
    """killed, survived, broken or not run; and pytest's output."""
    file = tree / mutant.file
    original, original_mtime_ns = file.read_text(encoding="utf-8"), file.stat().st_mtime_ns
    file.write_text(mutant.apply(original), encoding="utf-8")
    mtime = next(_fake_mtimes)
    os.utime(file, (mtime, mtime))
    (tree / REPORT).unlink(missing_ok=True)
    try:
        code, output = run_tests(tree, list(mutant.tests), timeout)
    finally:
        file.write_text(original, encoding="utf-8")
        os.utime(file, ns=(original_mtime_ns, original_mtime_ns))
    if code == 0 and (skipped := read_report(tree / REPORT)):
        return NOT_RUN + skipped[0].requirement, output
    return {None: "killed (time)", 0: "SURVIVED", 1: "killed"}.get(code, "BROKEN"), output


def run_all(tree: Path, mutants: list[Mutant], timeout: float) -> dict[str, str]:
    """Run each mutant and print its verdict, in order, and then check the baseline. Return the verdicts by name."""
    killing_tests: set[str] = set()
    trees: SimpleQueue[Path] = SimpleQueue()
    trees.put(tree)
    for number in range(1, min(PARALLEL_RUNS, len(mutants))):
        trees.put(Path(shutil.copytree(tree, tree.with_name(f"tree-{number}"), symlinks=True)))

    def run(mutant: Mutant) -> tuple[str, str, float]:
        tree_copy, started = trees.get(), time.monotonic()
        try:
            result, output = verdict(tree_copy, mutant, timeout)
            if result.startswith("killed"):
                killing_tests.update(failed_tests(tree_copy / REPORT, mutant))
            return result, output, time.monotonic() - started
        finally:
            trees.put(tree_copy)

    verdicts = {}
    with ThreadPoolExecutor(PARALLEL_RUNS) as threads:
        for mutant, (result, output, seconds) in zip(mutants, threads.map(run, mutants), strict=True):
            print(f"{mutant.name:<44} {result:<14} {seconds:5.1f} s", flush=True)
            verdicts[mutant.name] = result
            if not result.startswith(("killed", NOT_RUN)):
                print("\n".join(f"    {line}" for line in output.strip().splitlines()[-12:]))
    check_baseline(tree, killing_tests, max(BASELINE_TIMEOUT_S, timeout))
    return verdicts


def choose(mutants: list[Mutant], names: list[str], *, quick: bool) -> list[Mutant]:
    """Those asked for. Leaves with a message on an unknown name."""
    unknown = set(names) - {mutant.name for mutant in mutants}
    if unknown:
        raise SystemExit(f"mutants: no mutant named {', '.join(sorted(unknown))}")
    return [m for m in mutants if (not names or m.name in names) and (not quick or m.quick)]


def main() -> int:
    """Exit status: 0 when every mutant that could run was killed."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*")
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--list", action="store_true")
    parser.add_argument("--root", type=Path, default=ROOT)
    parser.add_argument("--timeout", type=float, default=300, help="seconds for the tests of one mutant")
    parser.add_argument("--reports", type=Path, help="folder for the report of the mutants that could not run")
    options = parser.parse_args()
    root = options.root.resolve()
    registry, problems = load(root)
    if problems:
        raise SystemExit("\n".join(f"mutants: {problem}" for problem in problems))
    mutants = choose(registry, options.names, quick=options.quick)
    if options.list:
        for mutant in mutants:
            print(f"{mutant.name:<44} {'quick' if mutant.quick else '     '} {mutant.file}")
        return 0
    if not mutants:
        raise SystemExit("mutants: none to run: nothing was checked")
    with tempfile.TemporaryDirectory(prefix="redrive-mutants-") as scratch:
        tree = Path(scratch).resolve() / "tree"
        copy_tree(root, tree)
        check_imports_copy(tree)
        verdicts = run_all(tree, mutants, options.timeout)
    killed = sum(result.startswith("killed") for result in verdicts.values())
    skipped = {name: result.removeprefix(NOT_RUN) for name, result in verdicts.items() if result.startswith(NOT_RUN)}
    if skipped and options.reports:
        write_report(options.reports / "mutants.xml", "mutants", skipped)
    print(f"mutants: {killed} of {len(mutants)} killed" + (f", {len(skipped)} not run" if skipped else ""))
    return int(killed + len(skipped) < len(mutants))


if __name__ == "__main__":
    sys.exit(main())
