"""The task guide's first job runs, and the tests in the testing guide pass against it."""

import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.cli_rig import call, environment
from tests.support.pages import examples

pytestmark = pytest.mark.real_migrations


@pytest.mark.slow
@pytest.mark.promise("jobs-page")
def test_first_task_and_testing_guide_examples_run(tmp_path: Path) -> None:
    shop, *_ = examples("jobs/tasks")
    (tmp_path / "shop.py").write_text(shop)
    (tmp_path / "test_shop.py").write_text("\n".join(examples("jobs/testing")))
    enqueue = "from shop import app, send_invoice; app.init(); send_invoice.enqueue('A-1', total='9.50')"
    subprocess.run([sys.executable, "-c", enqueue], cwd=tmp_path, env=environment(), check=True, timeout=300)
    worker_run = call("worker", "--burst", cwd=tmp_path, REDRIVE_APP="shop:app")
    assert "invoice for A-1, attempt 1" in worker_run.out
    assert "delivered" in call("delivery", "list", cwd=tmp_path, REDRIVE_APP="shop:app").out
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "test_shop.py"]
    pytest_run = subprocess.run(command, cwd=tmp_path, env=environment(), capture_output=True, text=True, check=False)
    assert "7 passed" in pytest_run.stdout, pytest_run.stdout + pytest_run.stderr
