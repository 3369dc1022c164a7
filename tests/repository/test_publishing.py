"""The publish workflow releases only a tested commit whose versions match its tag, with working links."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from markdown_it import MarkdownIt
from tests.support.pages import ROOT
from tests.support.services.needs import required

WORKFLOWS = ROOT / ".github/workflows"
JOBS = yaml.safe_load((WORKFLOWS / "publish.yml").read_text())["jobs"]
REPOSITORY = "https://example.com/owner/redrive"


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
    ("tag", "python", "npm", "status"),
    [
        ("v1.2.3", "1.2.3", "1.2.3", 0),
        ("v1.2.3", "1.2.2", "1.2.3", 1),
        ("v1.2.3", "1.2.3", "1.2.2", 1),
        ("v1.2.0rc1", "1.2.0rc1", "1.2.0-rc.1", 0),
        ("v1.2.0rc1", "1.2.0rc1", "1.2.0", 1),
    ],
)
def test_tag_must_name_the_version_of_both_packages(
    tmp_path: Path, tag: str, python: str, npm: str, status: int
) -> None:
    (tmp_path / "pyproject.toml").write_text(f'project.version = "{python}"')
    (tmp_path / "packages/node").mkdir(parents=True)
    (tmp_path / "packages/node/package.json").write_text(json.dumps({"version": npm}))
    (script,) = (step["run"] for step in JOBS["build"]["steps"] if step.get("id") == "versions")
    path = f"{Path(sys.executable).parent}:{required('Node.js').parent}:{os.defpath}"
    environment = {"PATH": path, "GITHUB_REF_NAME": tag}
    assert subprocess.run(["bash", "-ec", script], cwd=tmp_path, env=environment, check=False).returncode == status


@pytest.mark.parametrize(
    ("tag", "branch", "status"),
    [
        ("v1.11.0", "main", 0),
        ("v1.10.0", "main", 0),
        ("v1.10.1", "release/1.10", 0),
        ("v1.10.1", "release/1.9", 1),
        ("v1.10.1", "feature", 1),
        ("v1.9.1", "release/1.9", 1),
        ("v1.11.0rc2", "main", 0),
        ("v1.11.0rc10", "main", 0),
        ("v1.11.0rc1", "main", 1),
        ("v1.10.0rc1", "main", 1),
    ],
)
def test_tag_must_be_the_newest_release_on_main_or_its_release_branch(
    tmp_path: Path, tag: str, branch: str, status: int
) -> None:
    (tmp_path / "releases.toml").write_text(
        '[[release]]\nversion = "1.10.0"\n[[release]]\nversion = "1.11.0rc2"\n'
        '[[baseline]]\nversion = "1.11.0.dev0+1234567"\n'
    )
    history = f"""
        git init -q; git config user.name Test; git config user.email test@example.com
        git add .; git commit -qm Start; git update-ref refs/remotes/origin/main HEAD
        git commit -qm Release --allow-empty; git update-ref refs/remotes/origin/{branch} HEAD
    """
    environment = {"PATH": f"{required('git').parent}:{os.defpath}", "GITHUB_REF_NAME": tag}
    subprocess.run(["sh", "-ec", history], cwd=tmp_path, env=environment, check=True)
    (script,) = (step["run"] for step in JOBS["build"]["steps"] if step.get("id") == "branch")
    assert subprocess.run(["sh", "-ec", script], cwd=tmp_path, env=environment, check=False).returncode == status


def package_description(folder: Path, readme: str) -> str:
    (folder / "README.md").write_text(readme, "utf-8")
    command = [sys.executable, ROOT / "tools/package_description.py", REPOSITORY, "v1.2.3"]
    subprocess.run(command, cwd=folder, capture_output=True, check=True)
    return (folder / "README.md").read_text("utf-8")


def test_package_description_links_to_the_files_of_its_tag(tmp_path: Path) -> None:
    readme = re.sub(r"PyPI|/path/to/", "", (ROOT / "README.md").read_text("utf-8"))
    readme += "\n`handlers[0](job)`, [top](#redrive), ![a](a.png) and [b]\n\n[b]: docs/b.md#c\n"
    expected = MarkdownIt().render(readme)
    for attribute, view in (("href", "blob"), ("src", "raw")):
        expected = re.sub(f'{attribute}="(?!https?:|#)', f'{attribute}="{REPOSITORY}/{view}/v1.2.3/', expected)
    assert MarkdownIt().render(package_description(tmp_path, readme)) == expected


def test_description_of_an_unpublished_package_is_refused(tmp_path: Path) -> None:
    with pytest.raises(subprocess.CalledProcessError) as refusal:
        package_description(tmp_path, "redrive is not on PyPI.")
    assert b"not on PyPI" in refusal.value.stderr
