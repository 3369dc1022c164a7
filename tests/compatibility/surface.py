"""What a release offers: as Python text what can be imported from it, as a list what its command line takes.

It describes whichever release is on the path: ``record.py`` runs it on a released one, the test on this one.
"""

from __future__ import annotations

import ast
import functools
import inspect
import json
import re
import sys
import textwrap
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import MISSING, dataclass, fields, is_dataclass
from enum import Enum
from importlib import import_module
from types import ModuleType
from typing import Annotated, Any, Final, get_args, get_origin

from typer import Typer
from typer.models import ArgumentInfo

try:
    from redrive._renamed import RENAMED
except ImportError:  # a release from before the alias table
    RENAMED = {}

RELEASED_NAMES: Final = {
    new: old
    for renames in RENAMED.values()
    for old, new in renames.items()
    if "." not in old and not old.isupper() and not old.islower()
}
"""Descriptions call a renamed class by its released name, so that those of all releases are comparable."""
INTERNAL_MODULES: Final = (
    "redrive.api.route",
    "redrive.cleanup.cleaner",
    "redrive.cleanup.deletion.cleaner",
    "redrive.cleanup.graph",
    "redrive.cleanup.catalog.graph",
    "redrive.cleanup.target",
    "redrive.cleanup.selection.target",
    "redrive.cleanup.upkeep",
    "redrive.client.http",
    "redrive.console.",
    "redrive.domain.ports",
    "redrive.domain.worker_report",
    "redrive.ledger.base",
    "redrive.ledger.postgres",
    "redrive.ledger.sqlite",
    "redrive.ledger.tx",
    "redrive.process",
    "redrive.worker.jobs",
    "redrive.worker.threads",
)
"""Prefixes of engine and console modules. New recordings include their classes only if the manual imports them."""

INNER: Final = frozenset(
    {
        "AddressPolicy.check_target",
        "DestinationSettings.filters",
        "DestinationSettings.from_json",
        "DestinationSettings.proxy_address",
        "DestinationSettings.table",
        "DestinationSettings.target",
        "DestinationSettings.tls",
        "DestinationSettings.to_json",
        "Destinations.disable_automatically",
        "Destinations.disable_by_itself",
        "Destinations.disable_gone",
        "Destinations.reconcile",
        "Destinations.record_probe",
        "Destinations.tried",
        "Redrive.configured_limits",
        "Redrive.confirms",
        "Redrive.job_handlers",
        "Redrive.ledger",
        "Redrive.publish_system_event",
        "Redrive.rejections",
        "Redrive.tell",
        "from_row",
    }
)
"""Asked by other parts of redrive alone: no page, example or typed program of 0.3.0 does."""
SPECIAL: Final = frozenset({"__enter__", "__exit__"})


class RawRepr:
    """A default or a type that a signature prints as this text."""

    def __init__(self, text: str) -> None:
        self._text = text

    def __repr__(self) -> str:
        return self._text


@dataclass(frozen=True)
class Member:
    """One name of a class: its lines in the class's body, and redrive's classes in its arguments and in its result."""

    name: str
    text: str
    takes: frozenset[type] = frozenset()
    gives: frozenset[type] = frozenset()


def library(
    imports: Sequence[tuple[str, str]], called_names: set[str], package: str = "redrive", internal: tuple[str, ...] = ()
) -> str:
    """These (module, name) and every class that their users hand in or get back, which they import from its own module.

    A class is shown with its constructor if users call it: those ``called_names``, and what a function takes.
    Classes and inherited members from outside ``package`` are left out, and so are classes in ``internal`` modules
    that are not among the imports.
    """
    imported = [(name, getattr(__import__(module, fromlist=[name]), name)) for module, name in imports]
    objects = dict(imported)
    classes = {_label(value): value for _, value in imported if inspect.isclass(value)}
    functions = {name: _function(name, value, None) for name, value in objects.items() if inspect.isfunction(value)}
    built, before = (
        {value for name, value in imported if {name, released_names(name)} & called_names and inspect.isclass(value)},
        -1,
    )
    while before != (before := len(classes) + len(built)):
        bodies = {name: list(_members(cls, cls in built, package)) for name, cls in classes.items()}
        for member in [*functions.values(), *(member for body in bodies.values() for member in body)]:
            built |= member.takes
            for cls in member.takes | member.gives:
                is_public = cls.__module__.startswith(package) and not cls.__module__.startswith(internal)
                if is_public and classes.setdefault(_label(cls), cls) is not cls:
                    raise ValueError(f"two classes are called {_label(cls)}")
    import_paths = {(module, name) for module, name in imports} | {
        (cls.__module__, cls.__name__) for cls in classes.values()
    }
    header = "".join(f"from {module} import {name}\n" for module, name in sorted(import_paths))
    lines = [
        f"{name}: {type(value).__name__}"
        for name, value in sorted(objects.items())
        if not inspect.isclass(value) and name not in functions
    ]
    lines += [functions[name].text for name in sorted(functions)]
    for name, body in sorted(bodies.items()):
        bases = ", ".join(_bases(classes[name]))
        class_body = "\n".join(member.text for member in body) or "..."
        lines.append(f"class {name}{bases and f'({bases})'}:\n{textwrap.indent(class_body, '    ')}")
    return header + released_names("\n".join(lines)) + "\n"


def released_names(text: str) -> str:
    """Replace the names of renamed classes with their released names."""
    return re.sub(r"\w+", lambda word: RELEASED_NAMES.get(word[0], word[0]), text)


def _label(cls: type) -> str:
    """Return the class name, prefixed with its package if another package uses the same name."""
    name = released_names(cls.__name__)
    if name in ("Finding", "Reason"):
        return f"{cls.__module__.split('.')[1]}_{name}"
    return f"testing_{name}" if cls.__module__.startswith("redrive.testing") else name


def _bases(cls: type) -> list[str]:
    """What ``except``, and a comparison with text or a number, rely on."""
    if issubclass(cls, BaseException):
        return [base.__name__ for base in cls.__mro__[1:-1]]
    return [base.__name__ for base in (int, str) if issubclass(cls, base)]


def _members(cls: type, built: bool, package: str) -> Iterator[Member]:
    """What users may say of it. What it inherits from redrive's own classes is its own."""
    if issubclass(cls, Enum):
        yield from (
            Member(name, f"{name} = {default_expression(member.value)}") for name, member in cls.__members__.items()
        )
        return
    seen = set[str]()
    for owner in [base for base in cls.__mro__ if base.__module__.startswith(package)]:
        for name, value in _declared(owner).items():
            is_public = name in SPECIAL or (name == "__init__" and built) or not name.startswith("_")
            if is_public and name not in seen and not {name, f"{_label(cls)}.{name}"} & INNER:
                seen.add(name)
                yield _member(name, value, owner)


@functools.cache
def _declared(owner: type) -> dict[str, Any]:
    """What a class declares and what its constructor sets: a function, a property, or text about a value."""
    members: dict[str, Any] = {}
    for name, value in vars(owner).items():
        if isinstance(value, property | staticmethod | classmethod) or inspect.isfunction(value):
            members[name] = value
        elif issubclass(owner, BaseException) and name in ("code", "exit_status", "http_status"):
            members[name] = f"= {default_expression(value)}"
    if is_dataclass(owner):
        members |= {field.name: f": {_type(field.type)}" for field in fields(owner)}
    elif issubclass(owner, tuple | dict):  # a NamedTuple or a TypedDict
        members |= {name: f": {_type(kind)}" for name, kind in inspect.get_annotations(owner).items()}
        members |= {"__init__": owner.__new__} if issubclass(owner, tuple) else {}
    elif inspect.isfunction(vars(owner).get("__init__")):
        tree = ast.parse(textwrap.dedent(inspect.getsource(vars(owner)["__init__"])))
        for node in ast.walk(tree):
            if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
                members.setdefault(node.attr, ": Any")
    return members


def _member(name: str, value: Any, owner: type) -> Member:
    if isinstance(value, str):
        return Member(name, f"{name}{value}", gives=_classes(owner, value[2:] if value.startswith(":") else "None"))
    if isinstance(value, property):
        type_text = _type(inspect.signature(value.fget).return_annotation)  # type: ignore[arg-type]
        return Member(name, f"{name}: {type_text}", gives=_classes(owner, type_text))
    function = value.__func__ if isinstance(value, staticmethod | classmethod) else value
    return _function(name, function, owner, f"@{type(value).__name__}\n" if function is not value else "")


def _function(name: str, function: Callable[..., Any], owner: type | None, prefix: str = "") -> Member:
    signature = inspect.signature(function)
    argument_classes, parameters = frozenset[type](), []
    for parameter in signature.parameters.values():
        if parameter.annotation is not parameter.empty:
            argument_classes |= _classes(owner or function, _type(parameter.annotation))
            parameter = parameter.replace(annotation=RawRepr(_type(parameter.annotation)))
        if parameter.default is not parameter.empty:
            parameter = parameter.replace(default=RawRepr(default_expression(parameter.default)))
        parameters.append(parameter)
    return_type = "None" if signature.return_annotation is signature.empty else _type(signature.return_annotation)
    rendered_signature = signature.replace(parameters=parameters, return_annotation=RawRepr(return_type))
    keyword = "async def" if inspect.iscoroutinefunction(function) else "def"
    return Member(
        name,
        f"{prefix}{keyword} {name}{rendered_signature}: ...",
        argument_classes,
        _classes(owner or function, return_type),
    )


def _type(annotation: Any) -> str:
    text = getattr(annotation, "__forward_arg__", annotation)
    return text if isinstance(text, str) else inspect.formatannotation(text)


@functools.cache
def _classes(owner: Any, annotation: str) -> frozenset[type]:
    """The classes of redrive's that an annotation names, as the module that says it understands them."""
    module = sys.modules[owner.__module__]
    names = {node.id for node in ast.walk(ast.parse(annotation, mode="eval")) if isinstance(node, ast.Name)}
    candidates = {getattr(module, name, None) or _imported(module).get(name, lambda: None)() for name in names}
    return frozenset(
        candidate
        for candidate in candidates
        if inspect.isclass(candidate) and candidate.__module__.startswith("redrive")
    )


@functools.cache
def _imported(module: ModuleType) -> Mapping[str, Callable[[], Any]]:
    """What a module imports for its type checker alone."""
    nodes = [node for node in ast.walk(ast.parse(inspect.getsource(module))) if isinstance(node, ast.ImportFrom)]
    return {
        name.asname or name.name: functools.partial(_attribute, node.module or "", name.name)
        for node in nodes
        for name in node.names
    }


def _attribute(module: str, name: str) -> Any:
    return getattr(import_module(module), name, None)


def default_expression(value: Any) -> str:
    """A default as an expression: the same text in every process."""
    if isinstance(value, Enum):
        return f"{released_names(type(value).__name__)}.{value.name}"
    if is_dataclass(value) and not isinstance(value, type):
        arguments = ", ".join(
            f"{field.name}={default_expression(getattr(value, field.name))}" for field in fields(value)
        )
        return f"{type(value).__name__}({arguments})"
    if type(value).__name__ == "_HAS_DEFAULT_FACTORY_CLASS" or value is MISSING:
        return "..."
    if isinstance(value, tuple | list):
        return repr(type(value)(RawRepr(default_expression(element)) for element in value))
    if value is None or isinstance(value, bool | int | float | str | bytes):
        return repr(value)
    name = str(getattr(value, "__name__", f"{type(value).__name__}()"))
    renames = RENAMED.get(getattr(value, "__module__", ""), {})
    return next((old for old, new in renames.items() if new == name and "." not in old), name)


def command_line(app: Typer, name: str = "redrive") -> str:
    """Each command, and below it each argument and option: its names, its type and its default, if it has one."""
    text = "" if app.registered_callback is None else _command(name, app.registered_callback.callback)
    for command in sorted(app.registered_commands, key=lambda info: str(info.name)):
        text += "" if command.hidden else _command(f"{name} {command.name}", command.callback)
    for group in sorted(app.registered_groups, key=lambda info: str(info.name)):
        assert group.typer_instance is not None
        text += command_line(group.typer_instance, f"{name} {group.name}")
    return text


def _command(name: str, function: Callable[..., Any] | None) -> str:
    assert function is not None
    lines = []
    for parameter in inspect.signature(function).parameters.values():
        if get_origin(parameter.annotation) is not Annotated:
            continue  # Typer's own context
        kind, info = get_args(parameter.annotation)[:2]
        if info.hidden:
            continue
        # Inside Annotated, Typer keeps the first name as the default.
        names = "/".join(text for text in (info.default, *(info.param_decls or ())) if isinstance(text, str))
        if isinstance(info, ArgumentInfo):
            names = str(info.metavar or parameter.name.upper())
        elif not names:
            names = f"--{parameter.name.replace('_', '-')}"
        default = "" if parameter.default in (parameter.empty, ...) else f" = {default_expression(parameter.default)}"
        lines.append(f"    {names}: {_values(kind)}{default}\n")
    return f"{name}\n{''.join(lines)}"


def _values(kind: Any) -> str:
    """A type as text; of a choice, every word that may be given."""
    if isinstance(kind, type) and issubclass(kind, Enum):
        return " | ".join(repr(member.value) for member in kind)
    if get_args(kind) and get_origin(kind) is not list:
        return " | ".join(_values(alternative) for alternative in get_args(kind))
    text = "None" if kind in (None, type(None)) else inspect.formatannotation(kind)
    return text.replace("pathlib._local.", "pathlib.")  # Python 3.13 defines Path in a private module


if __name__ == "__main__":
    from redrive.cli.main import app as commands

    wanted = json.load(sys.stdin)
    internal = INTERNAL_MODULES if wanted["public_only"] else ()
    description = library(wanted["imports"], set(wanted["called"]), internal=internal)
    told = {"library": description, "command_line": command_line(commands)}
    json.dump(told, sys.stdout)
