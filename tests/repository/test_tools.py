"""The repository's own tools: each check turns red on a planted violation, and is green without it."""

import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from tests.support.wording import mentions

ROOT = Path(__file__).resolve().parents[2]
TOOLS = ROOT / "tools"
SCRIPTS = ["tools/setup", "tools/check", "tools/test", "tools/uv", ".ci/run"]


def run(tool: str, *arguments: object) -> tuple[int, str]:
    process = subprocess.run(
        [sys.executable, str(TOOLS / tool), *map(str, arguments)],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=120,
        check=False,
    )
    return process.returncode, process.stdout


def write(root: Path, name: str, text: str) -> Path:
    file = root / name
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text, encoding="utf-8")
    return file


def test_lint_scripts_fail_when_they_find_no_files_to_check(tmp_path: Path) -> None:
    for tool in ("check_sql.py", "check_tree.py"):
        code, output = run(tool, tmp_path)
        assert code == 1, output
        assert "nothing was checked" in output


# --- nothing of one machine

PLANTED = [
    "see /ro" + "ot/notes.txt",
    'open("/ho' + 'me/somebody/redrive.db")',
    "cd /wo" + "rk/main && make",
    "C:\\Us" + "ers\\somebody",
    "pip install -i https://py" + "pi.org/simp" + "le redrive",
    "wheels come from files.python" + "hosted.org",
    "https://mirror.example/repository/simp" + "le/",
    "--index" + "-url=x",
    "# TO" + "DO: the rest",
    "# FIX" + "ME",
]


@pytest.mark.promise("tooling-can-fail")
@pytest.mark.parametrize("line", PLANTED)
def test_repository_lint_rejects_machine_specific_paths_registry_urls_and_leftover_markers(
    tmp_path: Path, line: str
) -> None:
    write(tmp_path, "docs/page.md", f"fine\n{line}\n")
    code, output = run("check_tree.py", tmp_path)
    assert code == 1, output
    assert "docs/page.md:2: " in output


def test_repository_lint_accepts_ordinary_text_and_explicitly_allowed_lines(tmp_path: Path) -> None:
    ordinary = "framework/rooted, https://example.com/work/item, ./work/x, a simple index, todos\n"
    write(tmp_path, "docs/page.md", ordinary + PLANTED[0] + "  <!-- tree: allow -->\n")
    (tmp_path / "image.png").write_bytes(b"\x89PNG\xff\xfe" + PLANTED[0].encode())
    code, output = run("check_tree.py", tmp_path)
    assert code == 0, output


@pytest.mark.parametrize(("git_says", "exit_code"), [("printf 'docs/page.md\\0'", 0), ("exit 128", 1)])
def test_repository_lint_skips_files_that_git_ignores(tmp_path: Path, git_says: str, exit_code: int) -> None:
    git = write(tmp_path, "bin/git", f"#!/bin/sh\n{git_says}\n")
    git.chmod(0o755)
    tree = tmp_path / "tree"
    write(tree, "docs/page.md", "fine\n")
    write(tree, "scratch/notes.md", PLANTED[0])
    (tree / ".git").mkdir()
    environ = {**os.environ, "PATH": f"{git.parent}{os.pathsep}{os.environ['PATH']}"}
    process = subprocess.run(
        [sys.executable, str(TOOLS / "check_tree.py"), str(tree)],
        env=environ,
        capture_output=True,
        check=False,
    )
    # Where git gives no answer, every file is looked at: too much rather than too little.
    assert process.returncode == exit_code, process.stdout


# --- SQL in files

SQL_IN_PYTHON = [
    'q = "SELECT seq FROM delivery"',
    'q = "select seq from delivery"',
    'q = f"UPDATE {table} SET x = 1"',
    'q = f"{head} WHERE seq = {seq}"',
    'q = f"{start} ORDER BY {column}"',
    'q = """\n    -- a comment\n    INSERT OR IGNORE INTO identity VALUES (1)"""',
    'q = "DELETE FROM attempt"',
    'q = "WITH due AS (" + body',
    'q = "CREATE UNIQUE INDEX i ON t (c)"',
    'def f():\n    """A docstring."""\n    return "INSERT INTO t VALUES (1)"',
]


@pytest.mark.promise("sql-in-files", "tooling-can-fail")
@pytest.mark.parametrize("source", SQL_IN_PYTHON)
def test_sql_in_python_is_refused(tmp_path: Path, source: str) -> None:
    write(tmp_path, "src/redrive/ledger/x.py", source + "\n")
    code, output = run("check_sql.py", tmp_path)
    assert code == 1, output
    assert "SQL in Python" in output


@pytest.mark.promise("sql-in-files")
def test_inline_sql_check_accepts_prose_pragmas_and_sql_files(tmp_path: Path) -> None:
    source = (
        '"""SELECT is a word in this docstring; UPDATE t SET x too."""\n'
        'HELP = "Select a destination from the list"\n'
        'MORE = "Update the destination, delete from nothing."\n'
        'PRAGMA = f"PRAGMA busy_timeout = {5}"\n'
        'BEGIN = "BEGIN IMMEDIATE"\n'
        'MESSAGE = f"deleted {3} rows; insert nothing into {4}"\n'
    )
    write(tmp_path, "src/redrive/x.py", source)
    write(tmp_path, "src/redrive/reserve.sql", "SELECT 1;\n")
    code, output = run("check_sql.py", tmp_path)
    assert code == 0, output


@pytest.mark.promise("tooling-can-fail")
@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("migrations/0002_x.sql", "CREATE FUNCTION {schema}.f(a int)", "belongs into functions/"),
        ("functions/b.sql", "CREATE FUNCTION {schema}.f(a int)", "write CREATE OR REPLACE"),
        ("functions/b.sql", "CREATE OR REPLACE FUNCTION {schema}.f(a int)", "is created in a.sql already"),
        ("functions/b.sql", "CREATE OR REPLACE FUNCTION {schema}.f(a text)", "is created in a.sql already"),
        ("functions/b.sql", "CREATE OR REPLACE FUNCTION {schema}.g(a int)", ""),
    ],
)
def test_sql_function_defined_twice_or_in_a_migration_is_refused(
    tmp_path: Path, name: str, text: str, expected: str
) -> None:
    write(tmp_path, "src/redrive/x.py", "")
    write(tmp_path, "src/redrive/functions/a.sql", "CREATE OR REPLACE FUNCTION {schema}.f(a int) RETURNS int;\n")
    write(tmp_path, f"src/redrive/{name}", f"{text} RETURNS int;\n")
    code, output = run("check_sql.py", tmp_path)
    assert code == (1 if expected else 0), output
    assert expected in output


STATE_SQL = """
-- name: finish (sqlite)
UPDATE delivery_state SET disposition = 5
-- name: note
WITH new AS (INSERT INTO {schema}.transition (seq) VALUES (1) RETURNING seq) SELECT seq FROM new
-- name: through_functions (postgres)
SELECT {schema}.outer_1($1)
-- name: lock
-- Run this before UPDATE delivery_state.
SELECT generation FROM {schema}.delivery_state FOR UPDATE
"""
STATE_FUNCTIONS = """
CREATE OR REPLACE FUNCTION {schema}.outer_1(a int) RETURNS int AS $$ SELECT {schema}.inner_1(a) $$;
CREATE OR REPLACE FUNCTION {schema}.inner_1(a int) RETURNS int AS $$ DELETE FROM {schema}.attempt $$;
"""


@pytest.mark.slow
@pytest.mark.promise("state-writes-in-lifecycle", "tooling-can-fail")
def test_statements_that_write_delivery_state_are_refused_outside_lifecycle(tmp_path: Path) -> None:
    write(tmp_path, "src/redrive/ledger/sql/a.sql", STATE_SQL)
    write(tmp_path, "src/redrive/ledger/postgres/functions/a.sql", STATE_FUNCTIONS)
    caller = 'sql("lock")\nsql("finish")\nname = "note"\nstatements.sql("through_functions")\n'
    write(tmp_path, "src/redrive/ledger/lifecycle/allowed.py", caller)
    write(tmp_path, "src/redrive/domain/unrelated.py", 'MODE = "finish"\n')
    code, output = run("check_sql.py", tmp_path)
    assert code == 0, output
    write(tmp_path, "src/redrive/operations/replays/refused.py", caller)
    code, output = run("check_sql.py", tmp_path)
    assert code == 1, output
    problems = set(re.findall(r"(\w+)\.py:(\d+): (\w+)", output))
    assert problems == {("refused", "2", "finish"), ("refused", "3", "note"), ("refused", "4", "through_functions")}


# --- import contracts


def lint_imports(tree: Path) -> tuple[int, str]:
    process = subprocess.run(
        [Path(sys.executable).parent / "lint-imports", "--no-cache"],
        cwd=tree,
        env={**os.environ, "PYTHONPATH": str(tree / "src")},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    return process.returncode, process.stdout


@pytest.mark.slow
@pytest.mark.promise("imports-point-down")
def test_imports_follow_the_layer_rules() -> None:
    code, output = lint_imports(ROOT)
    assert code == 0, output


@pytest.mark.promise("imports-point-down", "tooling-can-fail")
@pytest.mark.full
def test_import_linter_detects_a_layer_violation(tmp_path: Path) -> None:
    contracts = (ROOT / "pyproject.toml").read_text(encoding="utf-8")
    write(tmp_path, "pyproject.toml", contracts)
    write(tmp_path, "src/redrive/__init__.py", "import redrive.app\n")
    write(tmp_path, "src/redrive/worker/scopes/__init__.py", "")
    write(tmp_path, "src/redrive/worker/scopes/django.py", "import asgiref\n")  # the linter rejects unused exemptions
    for contract in tomllib.loads(contracts)["tool"]["importlinter"]["contracts"]:
        for name in re.findall(r"\w+", " ".join(contract.get("layers", []))):
            package = contract["containers"][0].replace(".", "/")
            write(tmp_path, f"src/{package}/{name}/__init__.py", "")
    write(tmp_path, "src/redrive/operations/context/__init__.py", "import redrive.operations.replays\n")
    code, output = lint_imports(tmp_path)
    assert code == 0, output
    for module, source in (
        ("domain/x.py", "import time\n"),
        ("domain/x.py", "import redrive.ledger\n"),
        ("ledger/tables/x.py", "import redrive.worker\n"),
        ("ledger/tables/x.py", "if TYPE_CHECKING:\n    import redrive.ledger.limits\n"),
        ("webhooks/x.py", "import redrive.operations.replays\n"),
        ("worker/x.py", "import flask\n"),
        ("stray.py", ""),
    ):
        planted = write(tmp_path, f"src/redrive/{module}", source)
        code, output = lint_imports(tmp_path)
        assert code == 1, f"{module}: {source}{output}"
        assert "BROKEN" in output, f"{module}: {source}"
        planted.unlink()


# --- slim import


@pytest.mark.slow
@pytest.mark.promise("import-slim")
def test_importing_redrive_loads_no_heavy_dependencies() -> None:
    code, output = run("check_slim.py")
    assert code == 0, output


@pytest.mark.slow
@pytest.mark.promise("import-slim", "tooling-can-fail")
@pytest.mark.parametrize("module", ["rich", "sqlalchemy", "http.client", "sqlite3"])
@pytest.mark.full_except("http.client")
def test_import_lint_fails_if_the_package_imports_a_heavy_dependency(tmp_path: Path, module: str) -> None:
    write(tmp_path, "redrive/__init__.py", f"import {module}\nclass Redrive: ...\n")
    environ = {**os.environ, "PYTHONPATH": str(tmp_path)}
    process = subprocess.run(
        [sys.executable, str(TOOLS / "check_slim.py")],
        env=environ,
        capture_output=True,
        text=True,
        check=False,
    )
    assert process.returncode == 1, process.stdout + process.stderr
    assert module in process.stdout


# --- the promise index and the mutants

MUTANT = """
[[mutant]]
name = "{name}"
file = "src/redrive/core.py"
find = "{find}"
replace = "{replace}"
tests = ["{test}"]
quick = {quick}
"""
TESTS = """
import pytest
from tests.contract import suite
from tests.contract.suite import Suite, test_shared
from redrive.core import limit

class TestSqlite(Suite):
    @pytest.mark.parametrize("n", [1, 2])
    def test_own(self, n): assert n

class TestByModule(suite.Suite):
    pass

@pytest.mark.promise("limited", "counted")
def test_limit(): assert limit(5) == 3
def test_blind(): assert limit
"""
SUITE = """
import pytest

class Suite:
    @pytest.mark.promise("inherited")
    def test_inherited(self): pass
@pytest.mark.promise("shared")
def test_shared(): pass
"""
LONG = """
@pytest.mark.full
@pytest.mark.promise("long")
def test_long(): pass
class TestMarked:
    pytestmark = [pytest.mark.full]
    @pytest.mark.promise("long")
    def test_it(self): pass
"""
SKIPPED = """
@pytest.mark.promise("limited")
@pytest.mark.skip(reason="x")
def test_skipped(): pass
"""
INDEX = """
[area]
limited = "No more than three."
counted = "It counts."
["another area"]
inherited = "A test of a base class shows it."
shared = "An imported test shows it."
"""
GOOD = "tests/unit/test_x.py::test_limit"


def small_tree(root: Path, *, index: str = INDEX, mutants: str = "", tests: str = "") -> Path:
    write(root, "src/redrive/__init__.py", "")
    write(root, "src/redrive/core.py", "def limit(n):\n    return min(n, 3)\n")
    write(root, "tests/__init__.py", "")
    write(root, "tests/contract/__init__.py", "")
    write(root, "tests/contract/suite.py", SUITE)
    write(root, "tests/unit/test_x.py", TESTS + tests)
    markers = '["alone: x", "critical: x", "full: x", "postgres: x", "promise: x", "slow: x"]'
    write(root, "pyproject.toml", f'[tool.pytest.ini_options]\npythonpath = [".", "src"]\nmarkers = {markers}\n')
    write(root, "tests/mutants/registry.toml", mutants)
    write(root, "docs/promises.toml", index)
    return root


def mutant(
    name: str = "no-limit",
    find: str = "min(n, 3)",
    replace: str = "n",
    test: str = GOOD,
    *,
    quick: bool = True,
) -> str:
    return MUTANT.format(name=name, find=find, replace=replace, test=test, quick=str(quick).lower())


@pytest.mark.slow
@pytest.mark.promise("tooling-can-fail")
def test_guarantee_coverage_lint_counts_direct_inherited_and_imported_pytest_markers(tmp_path: Path) -> None:
    code, output = run("check_promises.py", small_tree(tmp_path, mutants=mutant()))
    assert code == 0, output
    assert "4 promises" in output


@pytest.mark.slow
def test_slow_test_is_enough_for_a_promise(tmp_path: Path) -> None:
    tree = small_tree(tmp_path, index=INDEX + 'long = "It takes long."\n', tests=LONG.replace("full", "slow"))
    code, output = run("check_promises.py", tree)
    assert code == 0, output


@pytest.mark.slow
@pytest.mark.promise("tooling-can-fail")
@pytest.mark.parametrize(
    ("index", "tests", "expected"),
    [
        ('bare = "Nothing shows it."\n', "", "bare: no test shows it"),
        ('long = "It takes long."\n', LONG, "long: all its tests are `full`"),
        ("", SKIPPED, "test_skipped is skipped"),
        ("", LONG, "test_long shows long, which is no promise"),
        ('["not in this release"]\nlong = "Later."\n', LONG, "shows long, which is not in this release"),
        ('limited = "Again."\n', "", "limited: the ID is used twice"),
        ('again = "It counts."\n', "", "written twice: It counts."),
        ('Bare = "It is upper case."\n', "", "not kebab-case"),
        ("bare = 3\n", "", "not a sentence"),
    ],
)
def test_guarantee_coverage_lint_fails_if_listed_guarantees_and_pytest_markers_differ(
    tmp_path: Path, index: str, tests: str, expected: str
) -> None:
    code, output = run("check_promises.py", small_tree(tmp_path, index=INDEX + index, tests=tests))
    assert code == 1, output
    assert expected in output


def on_both_databases(name: str, promise: str, postgres_tier: str) -> str:
    """Return the source of a test whose SQLite case runs in `make test`."""
    marks = ", ".join(f"pytest.mark.{mark}" for mark in ["postgres", *postgres_tier.split()])
    return f"""
@pytest.mark.promise("{promise}")
@pytest.mark.parametrize("db", [1, pytest.param(2, marks=[{marks}])])
def {name}(db): pass
"""


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("tooling-can-fail")
def test_promise_about_locking_or_crashes_needs_a_postgres_case_in_ci(tmp_path: Path) -> None:
    index = """
sqlite-only = "Concurrent calls create one job."
only-full = "A SIGKILL loses nothing."
survives-crashes = "Only its ID names the subject."
one-shard = "A crash repeats nothing."
covered = "The row is locked."
unrelated = "A trace shows the clock of a blocked job."
demo-shows = "The demo, which is exempt, kills a worker."
job-context = "Its exemption is out of date."
"""
    tests = """
@pytest.mark.promise("sqlite-only", "survives-crashes", "unrelated", "demo-shows", "job-context")
def test_on_sqlite(): pass
"""
    tests += on_both_databases("test_full", "only-full", "full") + on_both_databases("test_slow", "one-shard", "slow")
    tests += on_both_databases("test_critical", "covered", "slow critical")
    code, output = run("check_promises.py", small_tree(tmp_path, index=INDEX + index, tests=tests))
    reported = [name for name in tomllib.loads(index) if f"{name}:" in output]
    assert (code, reported) == (1, ["sqlite-only", "only-full", "survives-crashes", "one-shard", "job-context"]), output


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("tooling-can-fail")
def test_race_that_ci_runs_only_on_sqlite_fails_the_check_although_its_promise_is_covered(tmp_path: Path) -> None:
    tiers = {"test_claims_race": "full", "test_reapers_race": "slow critical", "test_listing": "full"}
    tests = "".join(on_both_databases(name, "limited", tier) for name, tier in tiers.items())
    code, output = run("check_promises.py", small_tree(tmp_path, tests=tests))
    assert (code, re.findall(r"test_x.py::(\w+)", output)) == (1, ["test_claims_race"]), output


@pytest.mark.slow
@pytest.mark.promise("tooling-can-fail")
def test_tenancy_test_that_leaves_make_test_fails_the_check(tmp_path: Path) -> None:
    tests = """
import pytest
def test_default(): pass
@pytest.mark.slow
def test_slow(): pass
@pytest.mark.parametrize("n", [1, pytest.param(2, marks=pytest.mark.full)])
def test_full_case(n): pass
@pytest.mark.full
def test_links_and_sessions_of_the_previous_release_are_revoked(): pass
"""
    write(tmp_path, "tests/tenancy/test_y.py", tests)
    code, output = run("check_promises.py", small_tree(tmp_path))
    assert (code, re.findall(r"test_y.py::(\w+)", output)) == (1, ["test_slow", "test_full_case"]), output


@pytest.mark.slow
@pytest.mark.promise("tooling-can-fail")
def test_slow_test_of_a_critical_subject_or_a_quick_mutant_must_run_in_every_shard(tmp_path: Path) -> None:
    tiers = {
        "test_crash": "slow",
        "test_upgrade": "slow",
        "test_backup": "slow critical",
        "test_dump": "full",
        "test_listing": "slow",
    }
    tests = "".join(on_both_databases(name, "limited", tier) for name, tier in tiers.items())
    mutants = mutant("missed", test="tests/unit/test_x.py::test_listing[2]")
    mutants += mutant("noticed", test="tests/unit/test_x.py::test_backup[2]")
    code, output = run("check_promises.py", small_tree(tmp_path, tests=tests, mutants=mutants))
    reported = re.findall(r"(?:test_x.py::|mutant )(\w+):", output)
    assert (code, reported) == (1, ["test_crash", "test_upgrade", "missed"]), output


@pytest.mark.slow
def test_alone_mark_that_no_stage_would_find_fails_the_check(tmp_path: Path) -> None:
    tests = 'ALONE = getattr(pytest.mark, "alone")\n@ALONE\ndef test_hidden(): pass\n'
    code, output = run("check_promises.py", small_tree(tmp_path, tests=tests))
    assert (code, "test_hidden" in output) == (1, True), output


@pytest.mark.slow
def test_guarantee_coverage_lint_fails_if_no_guarantees_are_listed(tmp_path: Path) -> None:
    code, output = run("check_promises.py", small_tree(tmp_path, index=""))
    assert code == 1, output
    assert "no promises" in output


@pytest.mark.slow
@pytest.mark.parametrize(
    ("mutants", "expected"),
    [
        (mutant(find="min(n, 4)"), "occurs 0 times"),
        (mutant(find="n"), "not exactly once"),
        (mutant(test="tests/unit/test_x.py::test_gone"), "no such test"),
        (mutant(test="tests/unit/test_gone.py::test_limit"), "no such test"),
        (mutant(test="tests/unit/test_x.py::TestSqlite::test_limit"), "no such test"),
        (mutant(test="tests/contract/suite.py::test_shared"), "no such test"),
        (mutant(test="tests/unit/test_x.py::test_blind"), "none of its tests shows a promise"),
        (mutant(replace="min(n, 3)"), "nothing is planted"),
        (mutant() + mutant(), "used twice"),
    ],
)
def test_lint_rejects_an_invalid_entry_in_the_mutation_testing_registry(
    tmp_path: Path, mutants: str, expected: str
) -> None:
    code, output = run("check_promises.py", small_tree(tmp_path, mutants=mutants))
    assert code == 1, output
    assert expected in output


@pytest.mark.full
def test_mutation_runner_reports_killed_surviving_and_broken_mutants(tmp_path: Path) -> None:
    tree = small_tree(
        tmp_path,
        mutants=mutant()
        + mutant(name="unseen", test="tests/unit/test_x.py::test_blind")
        + mutant(name="breaks", replace="min(n, 3", quick=False),
    )
    before = (tree / "src/redrive/core.py").read_text()
    code, output = run("run_mutants.py", "--root", tree)
    verdicts = dict(re.findall(r"^(\S+) +(killed|SURVIVED|BROKEN) ", output, re.MULTILINE))
    assert verdicts == {"no-limit": "killed", "unseen": "SURVIVED", "breaks": "BROKEN"}, output
    assert code == 1
    assert (tree / "src/redrive/core.py").read_text() == before

    code, output = run("run_mutants.py", "--root", tree, "--quick", "--list")
    assert (code, [line.split()[0] for line in output.splitlines()]) == (0, ["no-limit", "unseen"])
    assert run("run_mutants.py", "--root", tree, "no-such")[0] == 1


@pytest.mark.full
def test_mutation_runner_runs_only_the_named_mutants_and_counts_a_timeout_as_killed(tmp_path: Path) -> None:
    hangs = mutant(name="hangs", find="return", replace="while True: pass\\n    return")
    tree = small_tree(tmp_path, mutants=mutant() + hangs)
    code, output = run("run_mutants.py", "--root", tree, "--timeout", 2, "hangs")
    assert code == 0, output
    assert "killed (time)" in output
    assert "1 of 1 killed" in output


@pytest.mark.full
def test_mutation_runner_fails_if_a_test_already_fails_on_unmutated_code(tmp_path: Path) -> None:
    tree = small_tree(tmp_path, mutants=mutant())
    write(tree, "tests/unit/test_x.py", TESTS.replace("== 3", "== 4"))
    code, output = run("run_mutants.py", "--root", tree)
    assert code == 1
    assert mentions(output, "not pass", "without a mutant")


@pytest.mark.full
def test_mutation_runner_reports_a_mutant_as_not_run_if_its_test_is_skipped_for_a_missing_service(
    tmp_path: Path,
) -> None:
    tree = small_tree(tmp_path / "tree", mutants=mutant())
    write(tree, "tests/unit/conftest.py", "import pytest\ndef pytest_runtest_setup(): pytest.skip('needs Redis')\n")
    code, output = run("run_mutants.py", "--root", tree, "--reports", tmp_path / "reports")
    assert code == 0, output
    assert "0 of 1 killed, 1 not run" in output
    assert re.search(r"Redis: 1 .*\n.* mutants \(1\)", run("not_run.py", tmp_path / "reports")[1])


@pytest.mark.slow
def test_mutation_runner_fails_when_there_are_no_mutants(tmp_path: Path) -> None:
    assert run("run_mutants.py", "--root", small_tree(tmp_path))[0] == 1


# --- the wheel


@pytest.mark.promise("wheel-works", "tooling-can-fail")
def test_a_wheel_that_lacks_a_file_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(str(TOOLS))
    import check_wheel

    write(tmp_path, "src/redrive/__init__.py", "")
    write(tmp_path, "src/redrive/py.typed", "")
    write(tmp_path, "src/redrive/ledger/reserve.sql", "")
    write(tmp_path, "src/redrive/__pycache__/x.pyc", "")
    complete_entries = {
        "redrive/__init__.py",
        "redrive/py.typed",
        "redrive/ledger/reserve.sql",
        "redrive-0.1.0.dist-info/licenses/LICENSE",
    }
    assert check_wheel.missing_and_extra(complete_entries, tmp_path) == []
    for name in complete_entries:
        assert check_wheel.missing_and_extra(complete_entries - {name}, tmp_path), name
    assert check_wheel.missing_and_extra(complete_entries | {"tests/test_x.py"}, tmp_path) == [
        "in the wheel, not under src: tests/test_x.py"
    ]


# --- the pieces agree with each other


def pyproject() -> dict[str, dict[str, object]]:
    return tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))


def test_every_dependency_is_justified_in_the_decision_record_or_beside_its_requirement() -> None:
    project, groups = pyproject()["project"], pyproject()["dependency-groups"]
    requirements = [*project["dependencies"], *groups["dev"], *groups["bench"]]  # type: ignore[misc]
    for extra in project["optional-dependencies"].values():  # type: ignore[attr-defined]
        requirements += extra
    names = {re.match(r"[A-Za-z0-9-]+", str(requirement)).group() for requirement in requirements}  # type: ignore[union-attr]
    reasons = (ROOT / "docs/decisions/0003-dependencies.md").read_text(encoding="utf-8")
    listed = set(re.findall(r"^\| `([A-Za-z0-9-]+)` \| \S", reasons, re.MULTILINE))
    development = (ROOT / "pyproject.toml").read_text(encoding="utf-8").partition("[dependency-groups]")[2]
    commented = set(re.findall(r'^  "([A-Za-z0-9-]+).*",  # \S', development.partition("\n[")[0], re.MULTILINE))
    assert names | {"hatchling"} == listed | commented


def test_every_dependency_is_locked_to_a_version_that_is_allowed() -> None:
    project, groups = pyproject()["project"], pyproject()["dependency-groups"]
    requirements = [*project["dependencies"], *groups["dev"], *groups["bench"]]  # type: ignore[misc]
    for extra in project["optional-dependencies"].values():  # type: ignore[attr-defined]
        requirements += extra
    lock = [Requirement(line) for line in (TOOLS / "constraints.txt").read_text(encoding="utf-8").splitlines()]
    locked: dict[str, set[str]] = {}
    for entry in lock:
        locked.setdefault(entry.name, set()).add(str(entry.specifier).removeprefix("=="))
    for requirement in map(Requirement, requirements):
        versions = locked.get(requirement.name, set())
        assert versions, f"{requirement.name} is not locked: run `make lock`"
        assert all(map(requirement.specifier.contains, versions)), f"{requirement.name}: run `make lock`"


@pytest.mark.parametrize("script", SCRIPTS)
def test_scripts_are_executable_and_parse(script: str) -> None:
    assert os.access(ROOT / script, os.X_OK)
    subprocess.run(["sh", "-n", str(ROOT / script)], check=True)


def test_makefile_has_every_target_mentioned_in_contributing_md() -> None:
    makefile = (ROOT / "Makefile").read_text(encoding="utf-8")
    targets = set(re.findall(r"^([a-z-]+):", makefile, re.MULTILINE))
    assert {"setup", "demo", "test", "test-full", "check", "bench", "bench-saas", "clean", "help"} <= targets
    for page in (ROOT / "CONTRIBUTING.md", *ROOT.glob("docs/contributing/*.md")):
        assert set(re.findall(r"(?:^|`)make ([a-z-]+)", page.read_text(encoding="utf-8"), re.MULTILINE)) <= targets


@pytest.mark.promise("wheel-works")
def test_every_lint_script_is_run_by_tools_check_or_tools_test() -> None:
    script = (ROOT / "tools/check").read_text(encoding="utf-8")
    runs = set(re.findall(r"tools/(check_\w+\.py)", script + (ROOT / "tools/test").read_text(encoding="utf-8")))
    assert runs == {path.name for path in TOOLS.glob("check_*.py")}
