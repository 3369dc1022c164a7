"""Released names behave like the names that replaced them, and the project itself uses only the new ones."""

from __future__ import annotations

import ast
import enum
import functools
import pickle
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from types import MemberDescriptorType, SimpleNamespace
from unittest import mock

import pytest

import redrive
from redrive._compat import alias_member
from redrive._renamed import RENAMED
from redrive.app import _PLUMBING
from redrive.client import Client

ROOT = Path(__file__).parents[2]
SOURCES = sorted((ROOT / "src/redrive").rglob("*.py"))
ROWS = [(module, old, new) for module, renames in RENAMED.items() for old, new in renames.items()]
NAMED_BY_DJANGO = re.compile(r"django/(migrations/|management/commands/|models\.py)")
"""Files whose class names Django requires or stores in the database."""
OTHER_LIBRARIES = {"Connection", "Queue", "Session"}
"""Old names that the manual also uses for the classes of other libraries."""


def source_nodes() -> Iterator[ast.AST]:
    for file in SOURCES:
        yield from ast.walk(ast.parse(file.read_bytes()))


def test_every_alias_is_the_same_object_as_its_new_name() -> None:
    for module_name, old, new in ROWS:
        if module_name.startswith("redrive.contrib.django"):
            continue  # needs a configured project
        module = import_module(module_name)
        owner, _, old = old.rpartition(".")
        if owner:
            members = vars(getattr(module, owner))
            if isinstance(members.get(new), functools.cached_property | MemberDescriptorType):
                assert members[old].fget == members[new].__get__, (module_name, owner, old)
            elif new not in members:  # an instance attribute
                assert members[old].fget(SimpleNamespace(**{new: 1})) == 1, (module_name, owner, old)
            else:
                assert members[old] is members[new], (module_name, owner, old)
        else:
            assert getattr(module, old) is getattr(module, new), (module_name, old)
            assert pickle.loads(f"c{module_name}\n{old}\n.".encode()) is getattr(module, new)
            star_import: dict[str, object] = {}
            exec(f"from {module_name} import *", star_import)
            assert star_import.get(old) is star_import.get(new)


@pytest.mark.slow
def test_no_two_classes_in_the_package_have_the_same_name() -> None:
    counts = Counter(
        name
        for file in SOURCES
        if not NAMED_BY_DJANGO.search(file.as_posix())
        for name in re.findall(r"^ *class (\w+)[(:\[]", file.read_text(encoding="utf-8"), re.MULTILINE)
    )
    assert counts["Redrive"] == 1
    assert [name for name, count in counts.items() if count > 1] == []


def documents() -> Iterator[tuple[Path, str]]:
    for page in (ROOT / "README.md", *(ROOT / "docs").rglob("*.md"), *(ROOT / "examples").rglob("*.md")):
        if page.name != "upgrading.md":
            yield page, page.read_text(encoding="utf-8")
    for file in (*SOURCES, *(ROOT / "examples").rglob("*.py"), *(ROOT / "src").rglob("*.html")):
        if file.name != "_renamed.py":
            yield file, file.read_text(encoding="utf-8")


@pytest.mark.full
def test_the_manual_examples_and_source_use_only_new_names() -> None:
    """An old name that still means something else is searched for only with its module or service."""
    in_use = {getattr(node, "name", None) or getattr(node, "id", None) for node in source_nodes()}
    in_use |= {node.asname for node in source_nodes() if isinstance(node, ast.alias)}
    patterns = {r"(?!)"}
    for module, old, _ in ROWS:
        owner, _, name = old.rpartition(".")
        if owner:
            service = "app" if owner == "Redrive" else re.sub(r"(?<=.)([A-Z])", r"_\1", owner).lower()
            patterns.add(rf"(?:{owner}|{service})\.{name}" if name in in_use or "_" not in name else rf"\w+\.{name}")
        else:
            patterns.add(rf"{re.escape(module)}(?:\.| import (?:\w+, )*){name}")
    ordinary_words = {old for _, old, _ in ROWS if old.islower() and old.isalpha()}
    retired = {old for _, old, _ in ROWS if "." not in old} - in_use - ordinary_words - OTHER_LIBRARIES
    qualified = re.compile("(?:" + "|".join(sorted(patterns)) + r")\b")
    old_names = {old.rpartition(".")[2] for _, old, _ in ROWS}
    uses = []
    for file, text in documents():
        references = re.findall(r"\w[\w.]*\.\w+|redrive[\w.]* import [\w, ]+", text)
        uses += [
            (file.name, reference)
            for reference in set(references)
            if old_names.intersection(re.findall(r"\w+", reference)) and qualified.search(reference)
        ]
        uses += [(file.name, name) for name in retired.intersection(re.findall(r"`(\w+)`", text))]
    assert not uses, str(uses)


def test_old_names_work_but_are_not_listed() -> None:
    app, client = redrive.Redrive(), Client("http://127.0.0.1", "token")
    for owner, old, new in [
        (app, "examine", "diagnose"),
        (app, "tell", "publish_system_event"),
        (client, "examine", "diagnose"),
        (client.plans, "look", "preview"),
        (redrive, "Rest", "BurstResult"),
    ]:
        assert getattr(owner, old) == getattr(owner, new)
        assert {old, new}.intersection(dir(owner)) == {new}.difference(_PLUMBING.split())


def test_a_module_that_imports_a_renamed_class_has_its_old_name() -> None:
    assert import_module("redrive.running").Rest is import_module("redrive.runtime.backlog").Rest


@pytest.mark.slow
def test_aliases_survive_the_import_hook_of_pytest(tmp_path: Path) -> None:
    (tmp_path / "test_old_name.py").write_text("def test_import():\n    from redrive.testing.sandbox import WorkDied\n")
    (tmp_path / "conftest.py").write_text("import pytest\npytest.register_assert_rewrite('redrive.testing.sandbox')\n")
    program = "import redrive, pytest; raise SystemExit(pytest.main(['-p', 'redrive.testing.plugin']))"
    subprocess.run(
        [sys.executable, "-c", program], cwd=tmp_path, env={"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}, check=True
    )


@pytest.fixture
def service_class() -> type:
    class Service:
        def __init__(self) -> None:
            self.limit = 1

        def preview(self) -> str:
            return "preview"

        @functools.cached_property
        def dead_letters(self) -> list[str]:
            return []

    for old, new in (("look", "preview"), ("letters", "dead_letters"), ("most", "limit")):
        alias_member(Service, old, new)
    return Service


def test_overriding_a_renamed_method_under_its_old_or_new_name_overrides_both(service_class: type) -> None:
    class WithOldName(service_class):
        def look(self) -> str:
            return f"old {super().look()}"

    class WithNewName(WithOldName):
        def preview(self) -> str:
            return f"new {super().preview()}"

    assert WithOldName().preview() == WithOldName().look() == "old preview"
    assert WithNewName().preview() == WithNewName().look() == "new old preview"


def test_renamed_attribute_can_be_read_assigned_and_patched_under_its_old_name(service_class: type) -> None:
    service = service_class()
    assert service.letters is service.dead_letters
    service.most += 1
    assert service.limit == service.most == 2
    with mock.patch.object(service, "letters", ["patched"]):
        assert service.dead_letters == ["patched"]
    assert service.dead_letters == []


def test_old_name_of_a_renamed_enum_member_resolves_to_the_same_member() -> None:
    state = enum.Enum("State", {"WAITING": 1})
    alias_member(state, "PENDING", "WAITING")
    assert state.PENDING is state["PENDING"] is state.WAITING
    assert list(state) == [state.WAITING]


def test_completion_shows_the_core_and_omits_plumbing_that_still_works(tmp_path: Path) -> None:
    with redrive.Redrive(f"sqlite:///{tmp_path}/ledger.db") as app:
        app.init()
        assert [name for name in dir(app) if name.startswith("recover")] == ["recover", "recoveries"]
        assert {"task", "publish", "limits"} <= set(dir(app))
        assert [name for name in _PLUMBING.split() if name in dir(app) or not hasattr(app, name)] == []
    assert {"Actor", "Role"} <= set(dir(redrive))
