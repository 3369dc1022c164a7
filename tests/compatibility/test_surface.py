"""What users could import, call, catch and type since 0.3.0 is there, and means the same."""

from __future__ import annotations

import ast
import pkgutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from packaging.version import Version
from tests.compatibility import differences, record, scenarios, surface
from tests.compatibility.expectations import SOURCE
from tests.support.history import git

from redrive.cli.main import app

pytestmark = [pytest.mark.real_migrations, pytest.mark.critical]

ALL_RECORDS = sorted(Path(__file__).parent.glob("*/library.pyi"))
RECORDS = [path for path in ALL_RECORDS if Version(path.parent.name) <= record.LAST_WITH_INTERNALS]
PUBLIC_RECORDS = [path for path in ALL_RECORDS if path not in RECORDS]
LAST_WITH_PUBLIC_PATHS = record.commits()["0.10.0"]
"""Every module of this commit is stable, as docs/reference/stability.md promises. Later ones only if documented."""

_NIGHT = "jobs were given up after half a minute, and outlive a night now"
_WIDER_ARGUMENTS = (
    "Child.__init__ column", "HoldSource.__init__ key", "Holds.__init__ object", "Holds.__init__ names",
    "RetentionPolicy.__init__ key", "Rows.parameters keys",
)  # fmt: skip
_WIDER_ATTRIBUTES = (
    "Child.column", "HoldSource.named", "HoldSource.key", "HoldSource.tenant", "HoldSource.holds", "Holds.object",
    "Holds.names", "RetentionPolicy.tenant", "RetentionPolicy.key",
)  # fmt: skip
_SAME_AS_ENQUEUE = {
    "JobSpec.__init__ key": "the default, None, was always refused; a job without a key is now new, as in enqueue",
    "JobSpec.__init__ tenant": "also takes an integer",
    "EnqueueOptions.tenant": "also takes an integer",
    **dict.fromkeys(("Redrive.enqueue_async **", "Producer.enqueue_async **"), "has the types of enqueue"),
    "JobSpec.tenant": "annotated with a descriptor that still returns str",
}
_OMITTED_TENANT = dict.fromkeys(
    ("Redrive.recover tenant", "Client.recover tenant"),
    "the default still selects every tenant, but is a sentinel so that an explicit None is noticed",
)
_SCOPE_ARGUMENTS = ("pause handler", "pause destination", "resume handler", "resume destination")
_OMITTED_NAMES = dict.fromkeys(
    (f"{owner}.{argument}" for owner in ("Redrive", "Client") for argument in ("resend event_id", *_SCOPE_ARGUMENTS)),
    "the default is a sentinel, so that an explicit None that selects every event or a whole tenant is noticed",
)
_ANY_SUBJECT = dict.fromkeys(
    ("Redrive.show", "Client.show"), "returns the same values, annotated Any because the ID's value selects the class"
)
_SIZE_OPTIONS = dict.fromkeys(
    ("redrive destination add --max-response-body", "redrive destination change --max-response-body"),
    "also takes a size with a unit",
)
_STILL_OFF = "the default was None and is False, so the flag is still off"
_REPLAY_FLAGS = {
    f"redrive {command} {flag}": _STILL_OFF
    for command in ("recover", "replay", "plan create")
    for flag in ("--include-retryable", "--doubts-settled/--allow-in-doubt")
}
ON_PURPOSE: dict[str, str] = {
    **_SIZE_OPTIONS,
    **{
        f"redrive {command} --doubts-settled{alias}": _STILL_OFF
        for command in ("replay", "plan create")
        for alias in ("", "/--allow-in-doubt")
    },
    **_SAME_AS_ENQUEUE,
    **dict.fromkeys(_WIDER_ARGUMENTS, "annotated with an alias that includes the released type"),
    **dict.fromkeys(_WIDER_ATTRIBUTES, "has another type only if the policy uses an option added after 0.4.0"),
    "DestinationSettings.__init__ policy": "webhooks were given up after hours, and outlive a weekend now",
    "Redrive.handler policy": _NIGHT,
    "Policy.__init__ max_attempts": _NIGHT,
    "Policy.__init__ max_age": _NIGHT,
    "Policy.__init__ cap": _NIGHT,
    "Policy.__init__ jitter": _NIGHT,
    "redrive tune --target": "the default of 99% gave up observed recoveries; an explicit value works as before",
}
"""What was changed on purpose, as the failing test names it (``Redrive.enqueue key``), and why."""


def allowed_changes(version: str) -> set[str]:
    """Return the signatures that have changed on purpose since a build."""
    changes = {
        "0.8.0": _SAME_AS_ENQUEUE,
        "0.9.0": _OMITTED_TENANT | _ANY_SUBJECT | _SIZE_OPTIONS,
        "1.0.0rc1": _OMITTED_NAMES | _REPLAY_FLAGS,
    }
    return {name for release, names in changes.items() if Version(version) < Version(release) for name in names}


def current_library(library: str) -> str:
    """This release's library, as far as the users of an earlier one know it."""
    tree = ast.parse(library)
    imports = [
        (node.module or "", name.name) for node in tree.body if isinstance(node, ast.ImportFrom) for name in node.names
    ]
    called_names = {
        node.name.rpartition("_")[2]
        for node in tree.body
        if isinstance(node, ast.ClassDef) and any(getattr(member, "name", "") == "__init__" for member in node.body)
    }
    return surface.library(imports, called_names)


def changes_since(folder: Path) -> dict[str, str]:
    """Describe each breaking change to the library and the command line that are recorded in a folder."""
    library = (folder / "library.pyi").read_text(encoding="utf-8")
    commands = (folder / "command_line.txt").read_text(encoding="utf-8")
    changes = dict(differences.library(library, current_library(library)))
    return changes | dict(differences.command_line(commands, surface.command_line(app)))


@pytest.mark.slow
@pytest.mark.promise("earlier-names")
def test_released_python_and_cli_interfaces_are_unchanged() -> None:
    changes: dict[str, str] = {}
    for path in RECORDS:
        changes |= changes_since(path.parent)
    unexpected = [f"{sentence}  [{item}]" for item, sentence in changes.items() if item not in ON_PURPOSE]
    assert RECORDS
    assert not unexpected, "users of earlier releases would miss:\n" + "\n".join(unexpected)
    assert ON_PURPOSE.keys() <= changes.keys(), "these are as they were: take them off the list"


@pytest.mark.slow
@pytest.mark.promise("earlier-names")
@pytest.mark.parametrize("path", PUBLIC_RECORDS, ids=lambda path: path.parent.name)
@pytest.mark.full_except(max((path.parent.name for path in PUBLIC_RECORDS), key=Version))
def test_public_interfaces_of_releases_since_0_6_0_are_unchanged(path: Path) -> None:
    assert changes_since(path.parent).keys() <= allowed_changes(path.parent.name)


@pytest.mark.slow
def test_public_api_snapshot_excludes_engine_and_console_internals() -> None:
    imports = [("redrive", "Redrive"), ("redrive.console", "Console")]
    everything = surface.library(imports, {"Redrive", "Console"})
    public = surface.library(imports, {"Redrive", "Console"}, internal=surface.INTERNAL_MODULES)
    for name in ("Node", "Target"):
        assert f"class {name}:" in everything
        assert f"class {name}:" not in public
    for name in ("Redrive", "Console", "Plans", "DeliveryView"):
        assert f"class {name}:" in public


@pytest.mark.slow
@pytest.mark.parametrize("version", sorted({str(record.LAST_WITH_INTERNALS), record.newest_version()}))
@pytest.mark.full_except(record.newest_version())
def test_python_api_and_cli_stay_compatible_with_the_source_of_the_latest_version(version: str, tmp_path: Path) -> None:
    """Also covers the last build whose internal classes are guaranteed, which has no recording of its own."""
    public_only = Version(version) > record.LAST_WITH_INTERNALS
    record.extract(record.commits()[version], tmp_path / "source")
    record.surface(tmp_path / "source", tmp_path, public_only=public_only)
    allowed = set() if public_only else {*_WIDER_ARGUMENTS, *_WIDER_ATTRIBUTES, "redrive tune --target"}
    assert changes_since(tmp_path).keys() <= allowed | allowed_changes(version)


def modules_of(commit: str) -> set[str]:
    return {
        file.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        for file in git("ls-tree", "-r", "--name-only", f"{commit}:src").splitlines()
        if file.endswith(".py") and not file.endswith("__main__.py")
    }


def frozen_modules(commit: str) -> set[str]:
    """Return a build's module paths that must keep working. A path added later counts only if the manual names it."""
    modules, last_aliased = modules_of(commit), record.commits()["0.8.0.dev0+13a9936"]
    if git("merge-base", commit, last_aliased).strip() == commit:  # 0.10.0 offers these, some of them as aliases
        return modules
    names = git("grep", "-ohE", "redrive(\\.[A-Za-z0-9_]+)+", commit, "--", "README.md", "docs/*.md").split()
    documented = {name.rsplit(".", depth)[0] for name in names for depth in range(name.count("."))}
    return modules & (modules_of(LAST_WITH_PUBLIC_PATHS) | documented)


@pytest.mark.slow
def test_a_later_release_freezes_only_earlier_and_documented_module_paths() -> None:
    assert frozen_modules(LAST_WITH_PUBLIC_PATHS) == modules_of(LAST_WITH_PUBLIC_PATHS)
    frozen, internal = frozen_modules("HEAD"), modules_of("HEAD") - frozen_modules("HEAD")
    assert {"redrive.cli.gates", "redrive.verbs.scopes"} <= frozen
    assert "redrive.ledger.maintenance.queue_stops" in internal


def public_definitions(source: Path) -> list[str]:
    """Return ``MODULE:NAME`` for each function, class and method in a source tree that has no leading underscore."""

    def names(scope: ast.Module | ast.ClassDef) -> Iterator[str]:
        for node in scope.body:
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef) and node.name[0] != "_":
                yield node.name
                if isinstance(node, ast.ClassDef):
                    yield from (f"{node.name}.{member}" for member in names(node))

    return [
        f"{'.'.join(file.relative_to(source).with_suffix('').parts).removesuffix('.__init__')}:{name}"
        for file in source.rglob("*.py")
        for name in names(ast.parse(file.read_bytes()))
    ]


@pytest.mark.slow
@pytest.mark.promise("earlier-names")
def test_every_function_and_class_of_the_stable_modules_still_exists(tmp_path: Path) -> None:
    record.extract(LAST_WITH_PUBLIC_PATHS, tmp_path)
    definitions = public_definitions(tmp_path / "src")
    assert "redrive.cli.pending_replays:all_replays" in definitions
    moved = sorted(set(definitions) - set(public_definitions(SOURCE)))
    for name in moved:
        pkgutil.resolve_name(name)


@pytest.mark.slow
@pytest.mark.promise("earlier-names")
@pytest.mark.parametrize("version", record.commits(since="0.6.0.dev0+1167db8"))
@pytest.mark.full_except("0.6.0.dev0+1167db8", record.newest_version())
def test_django_api_and_every_released_module_path_still_exist(version: str, tmp_path: Path) -> None:
    """Runs with Django 6, without which some modules cannot be imported."""
    modules = sorted(frozen_modules(record.commits()[version]))
    assert "redrive.contrib.django.backend.calls" in modules
    python = scenarios.django6_python()
    if (recording := record.HERE / version / "django" / "library.pyi").exists():
        before = recording.read_text(encoding="utf-8")
    else:
        record.extract(record.commits()[version], tmp_path)
        before = record.run(tmp_path, "django_surface", "redrive.contrib.django", interpreter=python)
    now = record.run(SOURCE.parent, "django_surface", "redrive", *modules, interpreter=python)
    assert [sentence for item, sentence in differences.library(before, now)] == []


@pytest.mark.parametrize(
    ("old", "new", "sentence"),
    [
        ("def f(a: int): ...", "def g(a: int): ...", "f is gone"),
        ("def f(a: int, b: int = 1): ...", "def f(a: int): ...", "f does not take b any more"),
        ("def f(*, a: int): ...", "def f(*, b: int): ...", "f does not take a any more"),
        ("def f(a: int, b: int): ...", "def f(b: int, a: int): ...", "f does not take a as argument number 1 any more"),
        ("def f(a: int): ...", "def f(*, a: int): ...", "f does not take a as argument number 1 any more"),
        ("def f(a: int = 1): ...", "def f(a: int): ...", "f could be called without a, and now cannot"),
        ("def f(a: int): ...", "def f(a: int, b: int): ...", "f needs b, which it did not"),
        ("def f(a: int = 1): ...", "def f(a: int = 2): ...", "a of f was 1 by default, and is 2"),
        ("def f(a: P = P(b=1)): ...", "def f(a: P = P(b=2, c=3)): ...", "a of f was P(b=1) by default, and is P("),
        ("def f(a: int | str): ...", "def f(a: int): ...", "a of f may no longer be str"),
        ("def f() -> int: ...", "def f() -> int | None: ...", "f gave int, and now gives int | None"),
        ("def f(): ...", "async def f(): ...", "f was `def f():"),
        ("class C:\n a: int", "class C:\n def a(self): ...", "C.a was a value, and is: def a"),
        ("class C:\n a: int", "class C:\n b: int", "C.a is gone"),
        ("class C:\n A = 1", "class C:\n A = 2", "C.A was 1, and is: A = 2"),
        ("class C(LedgerError): ...", "class C(RedriveError): ...", "C is no longer a LedgerError"),
        ("class C:\n @staticmethod\n def f(): ...", "class C:\n def f(self): ...", "C.f could be called on its class"),
    ],
)
def test_compatibility_check_describes_a_breaking_library_change(old: str, new: str, sentence: str) -> None:
    (_, message), *_ = differences.library(old, new)
    assert message.startswith(sentence)
    assert list(differences.library(old, old)) == []


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("def f(a: int): ...", "def f(a: int | str, b: int = 1, *, c: int = 2): ..."),
        ("def f(*, a: int): ...", "def f(a: int): ..."),
        ("def f(a: Sequence[int]): ...", "def f(a: Iterable[int]): ..."),
        ("def f(a: P = P(b=1)): ...", "def f(a: P = P(b=1, c=3)): ..."),
        ("def f() -> int | None: ...", "def f() -> int: ...\ndef g(): ..."),
        ("class C(A):\n a: int", "class C(A, B):\n a: int\n b: int"),
    ],
)
def test_additions_are_not_breaking_changes(old: str, new: str) -> None:
    assert list(differences.library(old, new)) == []


@pytest.mark.parametrize(
    ("old", "new", "sentence"),
    [
        ("redrive a\n", "redrive b\n", "there is no command `redrive a` any more"),
        ("redrive a\n  --b/-b: int\n", "redrive a\n  --b: int\n", "redrive a does not take --b/-b any more"),
        ("redrive a\n  ID: str\n", "redrive a\n  --id: str\n", "redrive a does not take argument 1 any more"),
        (
            "redrive a\n  --b: 'x' | 'y' = 'x'\n",
            "redrive a\n  --b: 'x' = 'x'\n",
            "--b of redrive a may no longer be 'y'",
        ),
        ("redrive a\n  --b: int = 1\n", "redrive a\n  --b: int = 2\n", "--b of redrive a was 1 by default, and is 2"),
    ],
)
def test_compatibility_check_describes_a_breaking_cli_option_change(old: str, new: str, sentence: str) -> None:
    (_, message), *_ = differences.command_line(old, new)
    assert message.startswith(sentence)
    assert list(differences.command_line(old, old + "redrive z\n  --y: int\n")) == []
