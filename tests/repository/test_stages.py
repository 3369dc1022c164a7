"""tools/test puts each test in one stage, and reports each stage's result."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from tests.support.services.needs import ROOT
from tests.support.tiers import SHARDS, shard_of

IN_EVERY_SHARD = ["plain", "alone", "slow_critical", "slow_critical_alone"]
IN_ONE_SHARD = ["slow", "slow_alone"]
IN_NO_SHARD = ["full", "full_alone", "slow_full", "full_critical"]
TIERS = [*IN_EVERY_SHARD, *IN_ONE_SHARD, *IN_NO_SHARD]
AREAS = ["stock", "mail", "catalog", "billing", "search", "orders"]
"""The file of each is in another shard, in order."""


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A checkout with the real Makefile and tools/test, and areas with a test for each combination of marks."""
    for name in ("Makefile", "tools/test", ".ci/run"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / name)
    shutil.copy(ROOT / "tests/support/tiers.py", tmp_path / "conftest.py")
    for name in ("setup", "not_run.py", "run_mutants.py", "check_wheel.py", "check"):
        (tmp_path / "tools" / name).write_text("#!/bin/sh\n")
        (tmp_path / "tools" / name).chmod(0o755)
    (tmp_path / ".venv").symlink_to(sys.prefix)
    (tmp_path / "pytest.ini").write_text("[pytest]\naddopts = -p xdist -rA -Wignore\n")
    for area in AREAS:
        source = "import pytest\n"
        for tier in TIERS:
            source += "".join(f"@pytest.mark.{mark}\n" for mark in tier.split("_")) + f"def test_{tier}(): pass\n"
        (tmp_path / "tests" / area).mkdir(parents=True)
        (tmp_path / "tests" / area / f"test_{area}.py").write_text(source)
    return tmp_path


def run(checkout: Path, *command: str, **variables: str) -> subprocess.CompletedProcess[str]:
    environment = (
        os.environ | {"TEST_WORKERS": "0", "TEST_SHARD": "", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"} | variables
    )
    return subprocess.run(
        command, cwd=checkout, env=environment, capture_output=True, text=True, timeout=300, check=False
    )


def passed(result: subprocess.CompletedProcess[str], area: str = AREAS[0]) -> list[str]:
    return sorted(re.findall(rf"^PASSED tests/{area}/\S+::test_(\w+)", result.stdout, re.MULTILINE))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "tiers"),
    [
        ("make test", ["alone", "plain"]),
        ("make test-full STAGE=long", sorted(IN_NO_SHARD)),
        (f"make test AREA={AREAS[0]}", sorted(TIERS)),
    ],
)
def test_command_runs_its_tiers_once(checkout: Path, command: str, tiers: list[str]) -> None:
    result = run(checkout, *command.split())
    assert (result.returncode, passed(result)) == (0, tiers), result.stdout + result.stderr
    assert passed(result, AREAS[1]) == ([] if "AREA" in command else tiers)


def stage_results(result: subprocess.CompletedProcess[str]) -> dict[str, str]:
    return dict(re.findall(r"^ *\d+ s  (\S+) +(ok|FAILED)$", result.stdout, re.MULTILINE))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("shard", "areas", "stages"),
    [
        ("1", AREAS[:1], ["quick-mutants"]),
        ("6", AREAS[5:], []),
        ("all", AREAS, ["quick-mutants"]),
    ],
)
def test_ci_runs_the_essential_tests_and_its_shard_even_after_a_failed_stage(
    checkout: Path, shard: str, areas: list[str], stages: list[str]
) -> None:
    (checkout / "tools/check").write_text("#!/bin/sh\nexit 1\n")
    result = run(checkout, ".ci/run", TEST_SHARD=shard)
    assert result.returncode == 1, result.stdout + result.stderr
    for area in AREAS:
        assert passed(result, area) == sorted(IN_EVERY_SHARD + IN_ONE_SHARD * (area in areas))
    names = ["setup", "check", "wheel", "ci-tests", "ci-alone", *stages]
    assert stage_results(result) == {name: "FAILED" if name == "check" else "ok" for name in names}


@pytest.mark.slow
@pytest.mark.parametrize(("commit", "area"), [("fffffff0", AREAS[3]), ("0000000f", AREAS[0]), ("00000050", AREAS[5])])
def test_commit_chooses_the_shard(checkout: Path, commit: str, area: str) -> None:
    (checkout / "bin").mkdir()
    (checkout / "bin/git").write_text(f"#!/bin/sh\necho {commit * 5}\n")
    (checkout / "bin/git").chmod(0o755)
    result = run(checkout, "tools/test", "ci-tests", PATH=f"{checkout / 'bin'}:{os.environ['PATH']}")
    assert (result.returncode, [name for name in AREAS if "slow" in passed(result, name)]) == (0, [area])


def test_unknown_shard_is_an_error_that_lists_the_shards_of_the_workflow(checkout: Path) -> None:
    shards = yaml.safe_load((ROOT / ".github/workflows/ci.yml").read_text())["jobs"]["ci"]["strategy"]["matrix"][
        "shard"
    ]
    assert shards == [shard_of(f"tests/{area}/test_{area}.py") for area in AREAS] == list(range(1, SHARDS + 1))
    result = run(checkout, ".ci/run", TEST_SHARD="0")
    assert (result.returncode, result.stderr.rpartition(":")[2].split()) == (2, [*map(str, shards), "all"])


@pytest.mark.parametrize(
    ("command", "choice"), [("test AREA=x", " ".join(sorted(AREAS))), ("test-full STAGE=x", " mutants ")]
)
def test_unknown_area_or_stage_is_an_error_that_lists_the_choices(checkout: Path, command: str, choice: str) -> None:
    result = run(checkout, "make", *command.split())
    assert (result.returncode, choice in result.stderr) == (2, True), result.stderr


def test_weekly_workflow_runs_every_release_stage_that_ci_omits() -> None:
    def words(file: str, pattern: str) -> set[str]:
        (text,) = re.findall(pattern, (ROOT / file).read_text(), re.MULTILINE | re.DOTALL)
        return set(re.findall(r"[\w-]+", text))

    stages = words("tools/test", r"^stages=(.*?)^python=")
    release, ci = (stages & words("tools/test", rf"^  {option}\)$(.*?);;") for option in ("--full", "--ci"))
    ci |= {"default", "slow"}
    assert words(".github/workflows/weekly.yml", r"stage: \[(.*?)\]") == (release - ci) | {"coverage"}
