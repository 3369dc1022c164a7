"""The publish workflow releases only a tested commit whose versions match its tag."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from tests.support.pages import ROOT
from tests.support.services.needs import required

WORKFLOWS = ROOT / ".github/workflows"
JOBS = yaml.safe_load((WORKFLOWS / "publish.yml").read_text())["jobs"]


def prerequisites(job: str) -> set[str]:
    needs = JOBS[job].get("needs", [])
    return set(needs).union(*map(prerequisites, needs))


@pytest.mark.slow
def test_workflows_match_the_schema() -> None:
    command = [sys.executable, "-m", "check_jsonschema", "--builtin-schema", "github-workflows"]
    subprocess.run([*command, *WORKFLOWS.iterdir()], check=True)


def test_every_publishing_job_waits_for_the_tests_and_builds() -> None:
    publishers = {name for name, job in JOBS.items() if "write" in job.get("permissions", {}).values()}
    assert publishers == {"pypi", "npm", "image", "manual"}
    assert ROOT / JOBS["tests"]["uses"] == WORKFLOWS / "ci.yml"
    for name in publishers:
        assert prerequisites(name) >= JOBS.keys() - publishers
        assert "if" not in JOBS[name], "a condition could run the job after a failure"


@pytest.mark.parametrize(
    ("python", "npm", "status"), [("1.2.3", "1.2.3", 0), ("1.2.2", "1.2.3", 1), ("1.2.3", "1.2.2", 1)]
)
def test_tag_must_name_the_version_of_both_packages(tmp_path: Path, python: str, npm: str, status: int) -> None:
    (tmp_path / "pyproject.toml").write_text(f'project.version = "{python}"')
    (tmp_path / "packages/node").mkdir(parents=True)
    (tmp_path / "packages/node/package.json").write_text(json.dumps({"version": npm}))
    (script,) = (step["run"] for step in JOBS["build"]["steps"] if step.get("id") == "versions")
    path = f"{Path(sys.executable).parent}:{required('Node.js').parent}:{os.defpath}"
    environment = {"PATH": path, "GITHUB_REF_NAME": "v1.2.3"}
    assert subprocess.run(["bash", "-ec", script], cwd=tmp_path, env=environment, check=False).returncode == status
