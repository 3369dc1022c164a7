"""The example applications' own tests pass, as a user would run them."""

import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.services.needs import required

pytestmark = pytest.mark.real_migrations

EXAMPLES = Path(__file__).resolve().parents[2] / "examples"
COMMANDS = {
    "fastapi": ["-m", "pytest", "-q", "-p", "no:cacheprovider", "-c", "/dev/null", "--rootdir=.", "."],
    "django": ["manage.py", "test"],
}


@pytest.mark.slow
@pytest.mark.promise("example-applications")
@pytest.mark.parametrize(("name", "passed"), [("fastapi", "1 passed"), ("django", "Ran 1 test")])
def test_an_example_applications_tests_pass(name: str, passed: str) -> None:
    command = [sys.executable, *COMMANDS[name]]
    result = subprocess.run(command, cwd=EXAMPLES / name, capture_output=True, text=True, timeout=120, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    assert passed in result.stdout + result.stderr


@pytest.mark.full
@pytest.mark.promise("example-applications")
@pytest.mark.parametrize("kind", ["sqlite", "postgres"])
def test_saas_cleanup_example_deletes_its_expired_rows(kind: str, tmp_path: Path) -> None:
    if kind == "postgres":
        required("PostgreSQL")  # the example starts its own server
    command = [sys.executable, "cleanup/run.py", "--only", kind, "--to", str(tmp_path)]
    result = subprocess.run(command, cwd=EXAMPLES, capture_output=True, text=True, timeout=120, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    assert "4 of 4 partitions done; 3,086 rows" in result.stdout
    assert "3 of 3 partitions done; 1 row" in result.stdout
    assert "northgate" in (tmp_path / f"sweep-{kind}.html").read_text()
