"""Old module paths behave like the modules that replaced them."""

import pickle
import runpy
from importlib import import_module
from pathlib import Path
from unittest import mock

import pytest

from redrive._compat import MOVED

NOW_PACKAGES = sorted(old for old, new in MOVED.items() if new.startswith(f"{old}."))


def test_old_and_new_import_paths_of_a_moved_module_give_the_same_object() -> None:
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


def test_patching_through_an_old_import_path_patches_the_moved_module() -> None:
    runner = import_module("redrive.runtime.runner")
    original = runner.Rest
    with mock.patch("redrive.running.Rest") as replacement:
        assert runner.Rest is replacement
    assert runner.Rest is original


@pytest.mark.parametrize(("old", "name"), [("redrive.running", "Rest"), ("redrive.config", "Settings")])
def test_pickles_resolve_classes_by_their_old_paths(old: str, name: str) -> None:
    assert pickle.loads(f"c{old}\n{name}\n.".encode()) is getattr(import_module(MOVED[old]), name)


def test_python_dash_m_with_an_old_module_name_runs_the_moved_module(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    (tmp_path / "new_program.py").write_text("import sys\nsys.exit(f'{__name__} {sys.argv[1]}')\n")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setitem(MOVED, "redrive.old_program", "new_program")
    monkeypatch.setattr("sys.argv", ["-m", "argument"])
    with pytest.raises(SystemExit, match="__main__ argument"):
        runpy.run_module("redrive.old_program", run_name="__main__", alter_sys=True)


def test_a_moved_module_is_found_inside_a_package_that_was_a_module() -> None:
    from redrive.ledger.maintenance import refused_sweeps, sweep_outcomes

    assert refused_sweeps is sweep_outcomes


def test_an_unknown_module_is_not_found() -> None:
    with pytest.raises(ModuleNotFoundError):
        import_module("redrive.ledger.missing")
