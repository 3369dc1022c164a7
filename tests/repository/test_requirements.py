"""A test that lacks a requirement is reported as not run, and fails in CI."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.services import needs
from tests.support.services.needs import ROOT, Missing, Need, required

SAMPLE_TESTS = """
import pytest
from tests.support.services.needs import required

@pytest.fixture(scope="session")
def server():
    return required("PostgreSQL")

@pytest.fixture(params=["sqlite", "postgres"])
def ledger(request):
    return request.param == "postgres" and request.getfixturevalue("server")

def test_with_a_parameter(ledger): pass
def test_with_a_fixture(server): pass
def test_with_a_call(): required("Redis")
def test_with_another_skip(): pytest.skip("another reason")
def test_with_a_defect(): raise FileNotFoundError("redis-server")
"""


def python(*arguments: object, cwd: Path = ROOT, **variables: str) -> subprocess.CompletedProcess[str]:
    """Run Python outside CI, with PostgreSQL and Redis hidden."""
    environment = os.environ | {"CI": "", "TEST_WITHOUT": "postgresql, Redis", "PYTHONPATH": str(ROOT)} | variables
    command = [sys.executable, *map(str, arguments)]
    return subprocess.run(command, cwd=cwd, env=environment, capture_output=True, text=True, timeout=120, check=False)


def run_sample(folder: Path, *options: str, **variables: str) -> subprocess.CompletedProcess[str]:
    (folder / "tests/sample").mkdir(parents=True)
    (folder / "tests/sample/test_sample.py").write_text(SAMPLE_TESTS)
    options = ("-q", "-p", "tests.support.services.not_run", "--junitxml", "reports/tests.xml", *options)
    return python("-m", "pytest", *options, cwd=folder, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1", **variables)


def counts(output: str) -> dict[str, int]:
    return {name: int(count) for name, count in re.findall(r"^(.+): (\d+) tests? not run$", output, re.MULTILINE)}


@pytest.mark.slow
@pytest.mark.promise("services-real")
def test_test_summary_counts_skips_per_missing_service_and_still_reports_real_failures(tmp_path: Path) -> None:
    output = run_sample(tmp_path).stdout
    assert "1 failed, 1 passed, 4 skipped" in output
    final_summary = python(ROOT / "tools/not_run.py", tmp_path / "reports").stdout
    for summary in (output, final_summary):
        assert counts(summary) == {"PostgreSQL": 2, "Redis": 1, "another reason": 1}
        assert "tests/sample (2)" in summary
        assert "apt-get install postgresql" in summary


@pytest.mark.slow
@pytest.mark.promise("services-real")
def test_missing_test_service_fails_instead_of_skipping_in_ci(tmp_path: Path) -> None:
    result = run_sample(tmp_path, "-k", "not defect and not another_skip", CI="true")
    assert result.returncode == 1
    assert "1 failed, 1 passed, 2 deselected, 2 errors" in result.stdout
    assert "apt-get install --no-install-recommends postgresql" in result.stdout


@pytest.mark.parametrize(("ci", "status"), [("", 0), ("false", 0), ("true", 1)])
def test_dev_environment_setup_lists_missing_test_services_and_fails_only_in_ci(ci: str, status: int) -> None:
    result = python("-I", needs.__file__, CI=ci)
    assert result.returncode == status
    assert re.search(r"apt-get install .*postgresql .*redis-server", result.stdout + result.stderr)


@pytest.mark.parametrize(
    ("root", "hidden", "installed", "status"), [(True, "", ["Redis"], 1), (True, "all", [], 0), (False, "", [], 0)]
)
def test_missing_services_are_installed_only_as_root_and_a_failed_install_is_an_error(
    monkeypatch: pytest.MonkeyPatch, root: bool, hidden: str, installed: list[str], status: int
) -> None:
    attempted: list[str] = []

    def failing_install(absent: list[Need]) -> None:
        attempted.extend(need.name for need in absent)
        raise Missing(absent)

    monkeypatch.setattr(needs, "NEEDS", [Need("Redis", lambda: None, ("redis-server",), "redis-server")])
    monkeypatch.setattr(needs, "can_install", lambda: root)
    monkeypatch.setattr(needs, "install", failing_install)
    monkeypatch.setattr(sys, "argv", ["needs.py", "--install"])
    monkeypatch.setenv("TEST_WITHOUT", hidden)
    monkeypatch.delenv("CI", raising=False)
    assert (needs.main(), attempted) == (status, installed)


@pytest.mark.parametrize("hidden", ["all", "Example", "redis,example"])
def test_installed_test_service_can_be_disabled_by_an_environment_variable(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, hidden: str
) -> None:
    monkeypatch.setitem(needs.BY_NAME, "Example", Need("Example", lambda: tmp_path, (), "an example"))
    monkeypatch.setenv("TEST_WITHOUT", "Redis")
    assert required("Example") == tmp_path
    monkeypatch.setenv("TEST_WITHOUT", hidden)
    with pytest.raises(Missing, match="TEST_WITHOUT"):
        required("Example")


def test_unknown_service_name_in_the_test_without_variable_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TEST_WITHOUT", "postgres")
    with pytest.raises(ValueError, match=r"'postgres'.*PostgreSQL"):
        required("PostgreSQL")


def test_contributing_md_lists_every_service_and_tool_that_the_tests_need() -> None:
    guide = (ROOT / "docs/contributing/testing.md").read_text(encoding="utf-8")
    assert [name for name in needs.BY_NAME if f"`{name}`" not in guide] == []


def test_postgres_override_selects_its_folder_and_a_wrong_one_is_an_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TEST_POSTGRES_BIN", str(tmp_path))
    with pytest.raises(ValueError, match="TEST_POSTGRES_BIN"):
        needs.postgres_bin()
    for name in ("postgres", "initdb", "pg_ctl"):
        (tmp_path / name).write_text("#!/bin/sh\necho 'postgres (PostgreSQL) 13.1'\n")
        (tmp_path / name).chmod(0o755)
    assert needs.postgres_bin() == tmp_path
