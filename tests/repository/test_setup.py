"""The scripts that find an interpreter and install the development environment."""

import os
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest
from tests.support.services.needs import ROOT


def write_script(path: Path, body: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{body}\n")
    path.chmod(0o755)


def run(*command: object, **variables: str) -> subprocess.CompletedProcess[str]:
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("PIP_", "UV_", "PYTHON"))}
    return subprocess.run(
        list(map(str, command)), env=inherited | variables, capture_output=True, text=True, timeout=120, check=False
    )


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A checkout with the real tools/setup, whose uv and interpreter only record their arguments in ``calls``."""
    write_script(tmp_path / "tools/uv", 'echo "uv $*" >>calls')
    write_script(
        tmp_path / ".venv/bin/python", 'case "$*" in *pip*|*needs.py*) echo "python $*" >>calls;; esac; echo 3'
    )
    for name in ("tools/setup", "tools/constraints.txt", "pyproject.toml"):
        shutil.copy(ROOT / name, tmp_path / name)
    (tmp_path / ".venv/pyvenv.cfg").touch()
    return tmp_path


def setup_calls(checkout: Path, *options: str) -> list[str]:
    (checkout / "calls").write_text("")
    result = run(checkout / "tools/setup", *options)
    assert result.returncode == 0, result.stderr
    return (checkout / "calls").read_text().splitlines()


def test_setup_installs_again_only_when_a_dependency_changes(checkout: Path) -> None:
    pyproject, lock = checkout / "pyproject.toml", checkout / "tools/constraints.txt"
    assert len(setup_calls(checkout)) == 1
    pyproject.write_text(pyproject.read_text().replace("line-length = 120", "line-length = 100"))
    assert setup_calls(checkout) == []
    pyproject.write_text(pyproject.read_text().replace("dev = [", 'dev = ["six",'))
    assert len(setup_calls(checkout)) == 1
    lock.write_text("six==1.17.0\n")
    assert len(setup_calls(checkout)) == 1


@pytest.mark.parametrize(("option", "expected"), [("--services", True), ("--runtime", False), ("", False)])
def test_setup_installs_services_only_on_request(checkout: Path, option: str, expected: bool) -> None:
    assert any(call.endswith("needs.py --install") for call in setup_calls(checkout, option)) == expected


def test_setup_falls_back_to_pip_with_the_same_locks(checkout: Path) -> None:
    write_script(checkout / "tools/uv", 'echo "uv $*" >>calls; exit 2')
    uv, *_, pip = setup_calls(checkout)
    assert pip.startswith("python")
    for call in (uv, pip):
        assert "--constraint tools/constraints.txt --build-constraint tools/constraints.txt --editable" in call


def test_failed_setup_hides_index_addresses_and_is_repeated(checkout: Path) -> None:
    failure = "echo \"no wheel at https://user:word@mirror.example/x/ (host='mirror.example')\"; exit 1"
    write_script(checkout / "tools/uv", failure)
    write_script(checkout / ".venv/bin/python", f'case "$*" in *pip*) {failure};; esac; echo 3')
    for _ in range(2):
        result = run(checkout / "tools/setup")
        assert (result.returncode, "no wheel" in result.stderr) == (1, True)
        assert "mirror.example" not in result.stdout + result.stderr


def test_setup_needs_python_315_and_finds_it_in_pyenv(checkout: Path) -> None:
    shutil.move(checkout / ".venv", checkout / "new-venv")
    for name in ("python3", "python3.15"):  # an older version, and a shim that does not start
        write_script(checkout / "bin" / name, "exit 1")
    variables = {"PYENV_ROOT": str(checkout), "PATH": f"{checkout / 'bin'}:{os.defpath}"}
    result = run(checkout / "tools/setup", **variables)
    assert (result.returncode, "CPython 3.15" in result.stderr) == (1, True)
    write_script(checkout / "versions/3.15.0/bin/python3", 'case "$*" in *venv*) mv new-venv .venv;; esac; echo 3')
    result = run(checkout / "tools/setup", **variables)
    assert (result.returncode, (checkout / ".venv/installed-dev").exists()) == (0, True), result.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "variables"),
    [
        ("[global]\nindex_url = {index}\n", {}),
        ("[install]\nextra_index_url =\n  {index}/empty\n  {index}\n", {}),
        ("[global]\nindex_url = {index}/empty\n", {"PIP_INDEX_URL": "{index}"}),
        ("", {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": "{index}/empty {index}/redrive-probe"}),
    ],
    ids=["index", "extra-indexes", "variable-overrides-file", "folders"],
)
def test_uv_finds_packages_where_pip_is_configured_to(tmp_path: Path, settings: str, variables: dict[str, str]) -> None:
    wheel = tmp_path / "redrive-probe/redrive_probe-1-py3-none-any.whl"
    for folder in (wheel.parent, tmp_path / "empty"):
        folder.mkdir()
    with zipfile.ZipFile(wheel, "w") as archive:
        archive.writestr("redrive_probe-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: redrive-probe\nVersion: 1")
    (wheel.parent / "index.html").write_text(f'<a href="{wheel.name}">{wheel.name}</a>')
    (tmp_path / "pip.conf").write_text(settings.format(index=tmp_path.as_uri()))
    variables = {name: value.format(index=tmp_path.as_uri()) for name, value in variables.items()}
    install = ["pip", "install", "--offline", "--no-cache", "--dry-run", "--python", sys.executable, "redrive-probe"]
    result = run(ROOT / "tools/uv", *install, PIP_CONFIG_FILE=str(tmp_path / "pip.conf"), **variables)
    assert (result.returncode, "redrive-probe==1" in result.stderr) == (0, True), result.stderr
