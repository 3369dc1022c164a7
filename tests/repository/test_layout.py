"""Tests are in the folder of their source package, and share code only through helper modules."""

import re

import pytest
from tests.support.pages import ROOT

TESTS = ROOT / "tests"
OTHER_FOLDERS = {
    "backups",
    "compatibility",
    "docs",
    "examples",
    "mutants",
    "outcomes",
    "repository",
    "state_machine",
    "support",
    "tenancy",
    "typing",
}
TEST_MODULE = re.compile(
    r"""
    \btests(?:\.\w+)*\.test_\w+                                # a dotted name, in an import or in a string
    | ^[ ]*from[ ]\.[\w.]*\btest_\w+                           # a relative import
    | ^[ ]*from[ ](?:tests|\.)[\w.]*[ ]import[ ](?:\([^)]*|.*)\btest_\w+   # an import from the folder
    """,
    re.MULTILINE | re.VERBOSE,
)
QUOTE_TEST_MODULES = {"repository/test_layout.py", "repository/test_tools.py", "support/services/not_run.py"}
"""Files that name test modules only in sample text."""


def test_every_folder_is_a_source_package_or_a_listed_suite() -> None:
    packages = {path.stem for path in (ROOT / "src/redrive").iterdir()}  # with modules, such as app.py
    folders = {folder.name for folder in TESTS.iterdir() if folder.is_dir() and any(folder.rglob("*.py"))}
    unknown = folders - packages - OTHER_FOLDERS
    assert not unknown, "move these tests to tests/<source package>/"


def test_no_test_file_is_outside_the_folders_of_tests() -> None:
    misplaced = [*TESTS.glob("test_*.py"), *(TESTS / "support").rglob("test_*.py")]
    assert not misplaced, "move these files to tests/<source package>/"


@pytest.mark.slow
def test_no_file_imports_a_test_file() -> None:
    imports = {
        name: match[0]
        for file in TESTS.rglob("*.py")
        if (name := file.relative_to(TESTS).as_posix()) not in QUOTE_TEST_MODULES
        and (match := TEST_MODULE.search(file.read_text(encoding="utf-8")))
    }
    assert not imports, "move the shared code to tests/support/, or to a helper module beside the tests"


@pytest.mark.slow
def test_no_test_runs_git_without_declaring_the_requirement() -> None:
    callers = [file for file in TESTS.rglob("*.py") if re.search(r'\[\s*"git",', file.read_text(encoding="utf-8"))]
    assert not callers, "use tests/support/history.py, so that the tests also pass in a source archive"


@pytest.mark.parametrize(
    "source",
    [
        "from tests.cli.test_help import COMMANDS",
        "import tests.cli.test_help",
        "from tests.cli import test_help",
        "from tests.cli import (\n    rig,\n    test_help,\n)",
        "from .test_help import COMMANDS",
        "from . import test_help",
        'command = ["--app", "tests.cli.test_help:app"]',
    ],
)
def test_each_form_of_import_is_recognised(source: str) -> None:
    assert TEST_MODULE.search(source)
