"""Old module paths behave like the modules that replaced them."""

import pickle
import subprocess
import sys
from importlib import import_module
from unittest import mock

import pytest

from redrive._compat import MOVED

NOW_PACKAGES = sorted(old for old, new in MOVED.items() if new.startswith(f"{old}."))


def test_old_and_new_paths_are_the_same_module() -> None:
    for old in sorted(MOVED.keys() - NOW_PACKAGES):
        assert import_module(old) is import_module(MOVED[old])
        assert import_module(old).__spec__.name == MOVED[old]


@pytest.mark.parametrize("old", NOW_PACKAGES)
def test_a_module_that_became_a_package_keeps_its_public_names(old: str) -> None:
    package, module = import_module(old), import_module(MOVED[old])
    defined = [name for name in package.__all__ if getattr(getattr(module, name), "__module__", "") == MOVED[old]]
    assert defined
    for name in defined:
        assert getattr(package, name) is getattr(module, name)


def test_patching_an_old_path_patches_the_new_module() -> None:
    runner = import_module("redrive.runtime.runner")
    original = runner.Rest
    with mock.patch("redrive.running.Rest") as replacement:
        assert runner.Rest is replacement
    assert runner.Rest is original


@pytest.mark.parametrize(("old", "name"), [("redrive.running", "Rest"), ("redrive.config", "Settings")])
def test_pickles_resolve_classes_by_their_old_paths(old: str, name: str) -> None:
    assert pickle.loads(f"c{old}\n{name}\n.".encode()) is getattr(import_module(MOVED[old]), name)


def test_python_m_runs_the_new_module() -> None:
    def run(module: str) -> tuple[int, list[bytes]]:
        done = subprocess.run([sys.executable, "-m", module], input=b"", capture_output=True, timeout=60, check=False)
        return done.returncode, done.stderr.splitlines()[-1:]

    expected = run("redrive.runtime.isolation")
    assert expected[0] != 0, "running without arguments fails, whereas a plain import succeeds"
    assert run("redrive.worker.solo") == expected


def test_an_unknown_module_is_not_found() -> None:
    with pytest.raises(ModuleNotFoundError):
        import_module("redrive.ledger.missing")
