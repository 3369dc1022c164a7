"""tools/test puts each test in one stage, and reports each stage's result."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.services.needs import ROOT

TIERS = ["plain", "alone", "slow", "slow_alone", "full", "full_alone", "slow_full"]


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A checkout with the real Makefile and tools/test, and two areas with a test for each combination of marks."""
    (tmp_path / "tools").mkdir()
    for name in ("Makefile", "tools/test"):
        shutil.copy(ROOT / name, tmp_path / name)
    for name in ("setup", "not_run.py", "run_mutants.py", "check_wheel.py", "check", "pythons"):
        (tmp_path / "tools" / name).write_text("#!/bin/sh\n")
        (tmp_path / "tools" / name).chmod(0o755)
    (tmp_path / ".venv").symlink_to(sys.prefix)
    (tmp_path / "pytest.ini").write_text("[pytest]\naddopts = -p xdist -rA -Wignore\n")
    for area in ("first", "second"):
        source = "import pytest\n"
        for tier in TIERS:
            source += "".join(f"@pytest.mark.{mark}\n" for mark in tier.split("_")) + f"def test_{tier}(): pass\n"
        (tmp_path / "tests" / area).mkdir(parents=True)
        (tmp_path / "tests" / area / f"test_{area}.py").write_text(source)
    return tmp_path


def run(checkout: Path, *command: str) -> subprocess.CompletedProcess[str]:
    environment = os.environ | {"TEST_WORKERS": "0", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return subprocess.run(
        command, cwd=checkout, env=environment, capture_output=True, text=True, timeout=300, check=False
    )


def passed(result: subprocess.CompletedProcess[str], area: str = "first") -> list[str]:
    return sorted(re.findall(rf"^PASSED tests/{area}/\S+::test_(\w+)", result.stdout, re.MULTILINE))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "tiers"),
    [
        ("make test", ["alone", "plain"]),
        ("make test-full STAGE=long", ["full", "full_alone", "slow_full"]),
        ("make test AREA=first", sorted(TIERS)),
    ],
)
def test_command_runs_its_tiers_once(checkout: Path, command: str, tiers: list[str]) -> None:
    result = run(checkout, *command.split())
    assert (result.returncode, passed(result)) == (0, tiers), result.stdout + result.stderr
    assert passed(result, "second") == ([] if "AREA" in command else tiers)


@pytest.mark.slow
def test_ci_runs_the_slow_tests_and_continues_after_a_failed_stage(checkout: Path) -> None:
    (checkout / "tools/check").write_text("#!/bin/sh\nexit 1\n")
    result = run(checkout, "tools/test", "--ci")
    assert (result.returncode, passed(result)) == (1, ["slow", "slow_alone"]), result.stdout + result.stderr
    results = dict(re.findall(r"^ *\d+ s  (\S+) +(ok|FAILED)$", result.stdout, re.MULTILINE))
    assert {name for name in results if results[name] == "FAILED"} == {"check", "oldest"}  # there is no .venv-3.11
    assert results.keys() == {"slow", "slow-alone", "check", "quick-mutants", "oldest", "wheel", "lowest"}


@pytest.mark.parametrize(("command", "choice"), [("test AREA=x", "first second"), ("test-full STAGE=x", " mutants ")])
def test_unknown_area_or_stage_is_an_error_that_lists_the_choices(checkout: Path, command: str, choice: str) -> None:
    result = run(checkout, "make", *command.split())
    assert (result.returncode, choice in result.stderr) == (2, True), result.stderr


def test_weekly_workflow_runs_every_release_stage_that_ci_omits() -> None:
    def words(file: str, pattern: str) -> set[str]:
        (text,) = re.findall(pattern, (ROOT / file).read_text(), re.MULTILINE | re.DOTALL)
        return set(re.findall(r"[\w-]+", text))

    stages = words("tools/test", r"^stages=(.*?)^python=")
    release, ci = (stages & words("tools/test", rf"^  {option}\)$(.*?);;") for option in ("--full", "--ci"))
    assert words(".github/workflows/weekly.yml", r"stage: \[(.*?)\]") == release - ci - {"default"}


def test_version_sensitive_tests_exist() -> None:
    (selection,) = re.findall(
        r'^version_sensitive="(.*?)"', (ROOT / "tools/test").read_text(), re.MULTILINE | re.DOTALL
    )
    for path, _, function in (test.partition("::") for test in selection.split()):
        assert f"def {function}(" in (ROOT / path).read_text() if function else (ROOT / path).exists()
