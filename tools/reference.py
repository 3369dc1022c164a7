"""Generate the configuration, CLI, Python API and error references, and docs/openapi.json, from the code.

Replaces the text between ``<!-- generated: NAME -->`` and ``<!-- end -->`` in each page with the result of the function
NAME. Fails if an entry has no description.
"""

import argparse
import dataclasses
import enum
import functools
import importlib
import itertools
import json
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import griffe
import typer
from manual_lists import manual_list  # noqa: F401 (render looks it up by name)
from tree import report

from redrive.api.openapi import format_document
from redrive.brokers import settings as queue_settings
from redrive.cli.command import COMMON_SETTINGS, GLOBAL_OPTIONS
from redrive.cli.main import application
from redrive.config.limits import BREAKER_OPTIONS, LIMIT_OPTIONS
from redrive.config.portal import OPTIONS as PORTAL_OPTIONS
from redrive.config.settings import DECLARATIONS, env_var_name, flag_name
from redrive.domain.limits import Rate
from redrive.domain.options import Option, options_of
from redrive.domain.outcome import Category
from redrive.domain.policy import JOBS, Policy, policy_table
from redrive.domain.recovery_rules import RecoveryRules, ReplayLimit
from redrive.jobs.schedules import definition as schedule_definition
from redrive.ledger.tables.retention import RetentionRules
from redrive.sweeps.policies import options as cleanup_options
from redrive.webhooks import service_options
from redrive.webhooks.endpoint_template import EndpointTemplate
from redrive.webhooks.signature_formats import SignatureFormat

ROOT = Path(__file__).resolve().parent.parent
OPENAPI = ROOT / "docs/openapi.json"
PACKAGES = (
    "redrive",
    "redrive.receiver",
    "redrive.testing",
    "redrive.client",
    "redrive.console",
    "redrive.portal",
    "redrive.api",
    "redrive.contrib.alembic",
    "redrive.contrib.celery",
    "redrive.contrib.flask",
    "redrive.contrib.sentry",
)
BLOCK = re.compile(r"(<!-- generated: (\w+) ?(\S*) -->\n).*?(<!-- end -->)", re.DOTALL)
MISSING = "(no description)"
TOPICS = {
    "client": r"client\.",
    "testing": r"testing\.",
    "integrations": r"(contrib|console|portal|api|receiver)\.",
    "errors": r"errors\.",
    "verbs": r"operations\.(context|(cancel|retry|pause)\.|(recover|resend|correct|show)\.entry)",
    "sweeps": r"sweeps\.|runtime\.sweep_handlers",
    "webhooks": r"(webhooks|endpoints)\.|runtime\.webhook_registry|.*\.(publish\w*|endpoints|Publication)$",
    "jobs": r"jobs\.(?!producer\.producer)|worker\.(?!settings|queues)"
    r"|runtime\.(\w+_)?registry|domain\.(failure\b|policy|identity|outcome|results|schedule|signals|timing)"
    r"|ledger\.tables\.batches|.*\.enqueue\w*$",
    "replays": r"operations\.(replays|recover|bulk|dead_letters|correct)\."
    r"|ledger\.tables\.replay_plans|domain\.recovery",
    "administration": r"operations\.(erasure|adoption)\.|access\.(tokens|audit)|domain\.actor"
    r"|ledger\.(integrity|tables\.retention)",
    "application": r"(app|jobs|runtime|worker|brokers)\.",
    "operations": "",
}
"""The pages in docs/reference/python. An object is on the first one whose pattern matches its path in the package."""
TABLES = {
    "retention": options_of(RetentionRules),
    "limits": LIMIT_OPTIONS,
    "breaker": BREAKER_OPTIONS,
    "endpoint_template": options_of(EndpointTemplate),
    "signature_formats": options_of(SignatureFormat),
    "services": service_options.OPTIONS,
    "portal_options": PORTAL_OPTIONS,
    "schedules": schedule_definition.OPTIONS,
    "recovery": options_of(RecoveryRules),
    "queues": queue_settings.OPTIONS,
    "cleanup": cleanup_options.OPTIONS,
}
"""The options of each table in the configuration file."""
TABLE_OF_CLASS = {
    "RetentionRules": "retention",
    "Limit": "limits",
    "BreakerRules": "breaker",
    "RecoveryRules": "recovery",
    "QueueSettings": "queues",
    "EndpointTemplate": "endpoint_template",
    "SignatureFormat": "signature_formats",
}
MIN_SHARED_USES = 4
"""Number of commands with the same option from which the CLI reference describes it only once."""
SHARED_ARGUMENTS = {
    "actor": r"(User|Who|Name|Recorded|The caller's name)\b[^.]*\.",
    "reason": r"(Reason|Explanation) (to record|recorded|for)( in)? the audit log\.",
}
"""The arguments that python-api.md describes, and the descriptions that add nothing to that."""
CONVENTIONS = re.compile(
    r"Methods block[.;]( (In|in|from) a coroutine, (call them with|use) `asyncio.to_thread`.)?"
    r"|Available as `app\.[\w.]+`\.|Time(stamp)?s are (in )?microseconds (UTC|since the Unix epoch)\."
)
"""The sentences of docstrings that python-api.md has once for all."""
USUAL_ERRORS = re.compile(
    r"NotFound: (The [\w ]+ does not exist|There is no such \w+)(, or the actor may not access it)?\."
    r"|(InvalidInput|ConfigError): (An?|The) [\w` ]+ is (invalid|malformed|out of range)\."
    r"|LedgerError: The database cannot be used\."
)
"""The errors that python-api.md describes for all methods."""
MAX_INLINE_SIGNATURE = 116
MIN_LINKED_WORDS = 8
"""Length from which a repeated description of an argument or field is replaced by a link to the first."""
SUBTYPES = {"Gate": ["redrive.domain.limits.LiteralGate"]}
"""The types that users can pass in place of another, and that no signature names."""
NEVER_CONSTRUCTED = ("Batch", "Context", "Task")
"""The exported classes whose instances only redrive creates."""
OPAQUE_TYPES = ("Ledger",)
"""The types that users pass on, but whose members may change in any release."""
DESCRIBED_IN = {
    "Category": "[categories](../errors.md#categories)",
    "OutcomeKind": "[outcomes](../errors.md#outcomes)",
    "QueueSettings": "the [`queues` table](../configuration.md#queues), which is how you pass one",
    "RetentionPolicy": "the [`cleanup` table](../configuration.md#cleanup), which is how you pass one",
}
"""The types whose members another page lists."""
MICROSECONDS = {"d": 86_400_000_000, "h": 3_600_000_000, "m": 60_000_000, "s": 1_000_000}


# Markdown.


def prose(text: str) -> str:
    """Convert a docstring or help text to Markdown."""
    parts = re.split(r"::\n\n((?:    .*\n*)+)", text)
    for index, part in enumerate(parts):
        if index % 2:
            parts[index] = f":\n\n{part}" if parts[index - 1][-1:].strip() else part
            continue
        part = re.sub(r":\w+:`(?:~[\w.]+\.)?(.+?)`", r"`\1`", part).replace("``", "`")
        # Outside code spans, format options as code and escape Markdown's special characters.
        part = re.sub(r"`[^`]*`|(?<![\w-])(--[a-z][a-z-]*)", lambda m: f"`{m[1]}`" if m[1] else m[0], part)
        parts[index] = re.sub(r"`[^`]*`|[<*]", lambda m: {"<": "&lt;", "*": r"\*"}.get(m[0], m[0]), part)
    return "".join(parts).strip()


def table(header: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """Format a table, or return an empty string if there are no rows."""
    cells = [[" ".join(str(cell).split()).replace("|", r"\|") for cell in row] for row in rows]
    return "\n".join(f"| {' | '.join(row)} |" for row in (header, ["---"] * len(header), *cells)) if cells else ""


# Docstrings.


@functools.cache
def source() -> Any:
    """Parse the package and return its objects, indexed by dotted path."""
    return griffe.load("redrive", search_paths=[ROOT / "src"], allow_inspection=False).modules_collection


def sections(item: Any, kind: str) -> list[Any]:
    """Return the contents of a docstring's sections of one kind, such as ``text`` or ``raises``."""
    options = {"warnings": False, "returns_multiple_items": False, "returns_named_value": False}
    parsed = item.docstring.parse("google", **options) if item.docstring else []
    values = [section.value for section in parsed if section.kind.value == kind]
    return [entry for value in values for entry in (value if isinstance(value, list) else [value])]


def description(item: Any) -> str:
    """Return the free text of a docstring."""
    return prose("\n\n".join(sections(item, "text")))


def attributes(cls: Any) -> dict[str, str]:
    """Return the descriptions in a class's ``Attributes`` section, by name."""
    return {entry.name: prose(entry.description) for entry in sections(cls, "attributes")}


def classes(module: Any) -> Iterator[Any]:
    """Yield the classes that a module and its submodules define."""
    for member in module.members.values():
        if not member.is_alias:
            yield from classes(member) if member.is_module else [member] if member.is_class else []


# Configuration and errors.


def toml_value(value: Any) -> str:
    """Format a value as it is written in a TOML file."""
    if dataclasses.is_dataclass(value) and not isinstance(value, Rate):
        pairs = [f"{item.name} = {toml_value(getattr(value, item.name))}" for item in dataclasses.fields(value)]
        return f"{{ {', '.join(pairs)} }}"
    return json.dumps(str(value) if isinstance(value, Rate) else value, default=sorted)


def option_row(key: str, option: Option) -> list[str]:
    """Return an option's key, default and description."""
    default = "Unset" if option.default in (None, "") else f"`{toml_value(option.written_default)}`"
    if option.default_text:
        default = prose(option.default_text)
    return [
        f"`{key}`",
        default if "@" in default else default[0].upper() + default[1:],
        prose(option.description) or MISSING,
    ]


def settings() -> Iterator[str]:
    """List the top-level settings."""
    rows = []
    for name, setting in DECLARATIONS.items():
        key, default, text = option_row(name, setting.option)
        overrides = "File only" if setting.type.metavar is None else f"`{env_var_name(name)}`, `{flag_name(name)}`"
        rows.append((key, f"See [{name}](#{name})" if setting.type.is_table else default, text, overrides))
    yield table(("Setting", "Default", "Description", "Variable and option"), rows)


def options(name: str) -> Iterator[str]:
    """List the options of one table."""
    header, rows = (
        ["Key", "Default", "Description"],
        {key: option_row(key, entry) for key, entry in TABLES[name].items()},
    )
    if name == "queues":
        header.append("Kinds")
        for key, row in rows.items():
            row.append(
                ", ".join(f"`{kind}`" for kind, broker in queue_settings.KINDS.items() if key in broker.options)
                or "All"
            )
    yield table(header, rows.values())


def errors() -> Iterator[str]:
    """List every exception that defines an error code."""
    base = source()["redrive.errors.RedriveError"]
    rows = [
        (
            f"`{cls['code'].value[1:-1]}`",
            f"`{cls.name}`",
            "CLI only" if cls.path.startswith("redrive.cli.") else cls["http_status"].value,
            cls["exit_status"].value,
            description(cls) or MISSING,
        )
        for cls in classes(source()["redrive"])
        if "code" in cls.members and base in (cls, *cls.mro())
    ]
    yield table(("Code", "Exception", "HTTP", "Exit", "Description"), sorted(rows))


def values(path: str) -> Iterator[str]:
    """List the members of a string enum."""
    members = [member for name, member in source()[path].members.items() if name.isupper()]
    yield table(
        ("Value", "Description"),
        [(f"`{enum_member.value[1:-1]}`", description(enum_member) or MISSING) for enum_member in members],
    )


def numbers(path: str) -> Iterator[str]:
    """List the members of an integer enum."""
    cls = source()[path]
    members = [member for name, member in cls.members.items() if name.isupper()]
    rows = [(member.value, f"`{member.name}`: {description(member)}".removesuffix(": ")) for member in members]
    yield table(("Number", f"`{cls.name}`"), rows)


# CLI.


@functools.cache
def cli() -> Any:
    """Return the root command."""
    return typer.main.get_command(application())


def parameter_rows(params: Iterable[Any]) -> list[tuple[str, str]]:
    """Return the names and description of each argument and option."""
    rows = []
    for parameter in params:
        value = parameter.metavar or parameter.name.upper()
        names = [value]
        if parameter.param_type_name == "option":
            names = [*parameter.opts, *parameter.secondary_opts]
            names[0] += "" if parameter.is_flag or parameter.count else f" {value.replace('|', '/')}"
        notes = [prose(parameter.help or MISSING).removesuffix(".")]
        choices = parameter.type_descriptor.choices or ()
        if set(choices) == set(Category):
            notes.append("See [categories](errors.md#categories)")
        elif not all(choice in notes[0] for choice in choices):
            notes.append("One of " + ", ".join(f"`{choice}`" for choice in choices))
        if parameter.required:
            notes.append("Required")
        elif parameter.show_default and parameter.default and "default:" not in notes[0]:
            notes.append(f"Default: `{parameter.default}`")
        if not parameter.hidden:
            rows.append((", ".join(f"`{name}`" for name in names), ". ".join(notes) + "."))
    return rows


def own_rows(item: Any) -> list[tuple[str, str]]:
    """Return a command's rows, without the global options."""
    global_flags = {
        tuple(parameter.opts)
        for parameter in cli().params
        if parameter.name in (*COMMON_SETTINGS, *GLOBAL_OPTIONS, "help_all")
    }
    params = getattr(item, "default_command", item).params
    return parameter_rows(parameter for parameter in params if tuple(parameter.opts) not in global_flags)


@functools.cache
def shared_rows() -> dict[str, tuple[str, str]]:
    """Return the row of each option that many commands share, by flag. Its other meanings stay with their commands."""
    uses: Counter[tuple[str, str]] = Counter()
    pending = [cli().get_command(None, name) for name in cli().list_commands(None)]
    while pending:
        item = pending.pop()
        uses.update(own_rows(item))
        pending += [child for child in getattr(item, "commands", {}).values() if not child.hidden]
    rows: dict[str, tuple[str, str]] = {}
    for (names, text), count in uses.most_common():
        if count >= MIN_SHARED_USES and names.startswith("`--") and not text.endswith("Required."):
            rows.setdefault(re.split("[ `]", names)[1], (names, text))
    return rows


def shared_options() -> Iterator[str]:
    """List the options that many commands share."""
    yield table(("Option", "Description"), sorted(shared_rows().values()))


def global_options() -> Iterator[str]:
    """List the options of the root command."""
    yield table(("Argument or option", "Description"), parameter_rows(cli().params))


def commands() -> Iterator[str]:
    """Describe every command, grouped as in ``--help``."""
    groups: dict[str, list[str]] = {}
    for name in cli().list_commands(None):
        groups.setdefault(cli().get_command(None, name).rich_help_panel, []).append(name)
    links = [", ".join(f"[`{name}`](#redrive-{name})" for name in names) for names in groups.values()]
    yield table(("Task", "Commands"), zip(groups, links, strict=True))
    for title, names in groups.items():
        yield f"## {title}"
        for name in names:
            yield from command(f"redrive {name}", cli().commands[name])


def command(path: str, item: Any) -> Iterator[str]:
    """Describe a command and its subcommands."""
    yield f"### {path}"
    for paragraph in (item.help or MISSING).split("\n\n"):
        example = paragraph.removeprefix("Example: ")
        yield prose(paragraph) if example == paragraph else f"```sh\n{example}\n```"
    rows = own_rows(item)
    shared = [row for row in rows if row in shared_rows().values()]
    rows = [row for row in rows if row not in shared]
    if shared:
        rows.append(("; ".join(names for names, _ in shared), "See [shared options](#shared-options)."))
    yield table(("Argument or option", "Description"), rows)
    for name, child in getattr(item, "commands", {}).items():
        if not child.hidden:
            yield from command(f"{path} {name}", child)


# Python API.


class Entry(NamedTuple):
    """A section of the Python reference."""

    title: str
    topic: str
    item: Any
    owner: str | None = None
    """The title of a method's class."""

    @property
    def anchor(self) -> str:
        """The anchor that the section's heading gets."""
        return re.sub(r"[^\w -]", "", self.title).lower().replace(" ", "-")

    @property
    def is_type(self) -> bool:
        """Whether the section describes a name that only ``redrive.types`` exports."""
        return "." not in self.title


def topic_of(item: Any) -> str:
    """Return the page that describes a class, function or constant."""
    path = item.canonical_path.removeprefix("redrive.")
    return next(topic for topic, pattern in TOPICS.items() if re.match(pattern, path))


def exports(package: str) -> dict[str, Any]:
    """Return the objects that a package exports, by name."""
    module = source()[package]
    names = sorted(module.exports or module.imports, key=lambda name: (name != "Redrive", name))
    return {name: module[name] for name in names}


@functools.cache
def python_entries() -> list[Entry]:
    """List the exports, the management APIs, and the types that their signatures lead to."""
    listed: set[str] = set()
    entries: list[Entry] = []

    def add(title: str, item: Any) -> None:
        listed.add(item.canonical_path)
        entries.append(Entry(title, topic_of(item), item))
        for method in sorted(public(item), key=lambda member: member.name) if item.is_class else ():
            if method.is_function and not is_described_once(item, method):
                topic = topic_of(method if item.name == "Redrive" else item)
                entries.append(Entry(f"{title.removeprefix('redrive.')}.{method.name}", topic, method, title))

    for package in PACKAGES:
        for name, item in exports(package).items():
            add(f"{package}.{name}", item)
    for title, cls in services("app", source()["redrive.app.Redrive"], listed):
        add(title, cls)
    described = [entry.item for entry in entries if entry.item.name != "Client" and not is_mirrored(entry.item)]
    hints = (hint for item in described for hint in hints_of(item))
    types = reachable_types(hints, leaves=DESCRIBED_IN)
    unlisted = [item for item in types if item.canonical_path not in listed]
    return entries + [Entry(item.name, topic_of(item), item) for item in sorted(unlisted, key=lambda item: item.name)]


def is_described_once(cls: Any, method: Any) -> bool:
    """Return whether every record has a method, or the client has inherited it from the library."""
    return method.name == "as_dict" or (cls.name == "Client" and method.name not in cls.members)


def is_mirrored(member: Any) -> bool:
    """Return whether a member is the client's counterpart of one that the library describes."""
    return member.parent.name == "Client" and member.name in source()["redrive.app.Redrive"].all_members


def services(title: str, owner: Any, listed: Container[str]) -> Iterator[tuple[str, Any]]:
    """Yield the attribute path and class of each API that a class's properties lead to, unless it is listed by then."""
    for member in sorted(public(owner), key=lambda member: member.name):
        is_service = "property" in member.labels
        hint = member.returns if member.name == "endpoints" else member.annotation if is_service else None
        for cls in named_types([hint]):
            if cls.canonical_path not in listed and cls.is_class and cls.name not in OPAQUE_TYPES:
                yield f"{title}.{member.name}", cls
                yield from services(f"{title}.{member.name}", cls, listed)


def hints_of(item: Any) -> list[Any]:
    """Return the annotations in the signature of a function, the fields and constructor of a class, or an alias."""
    if item.is_function:
        return [item.returns, *(parameter.annotation for parameter in item.parameters)]
    if not item.is_class:
        return [item.value] if is_type_alias(item) else []
    if item.name in OPAQUE_TYPES:
        return []
    attribute_hints = [member.annotation for member in public(item) if member.is_attribute]
    return attribute_hints + (hints_of(init) if (init := constructor(item)) else [])


def reachable_types(hints: Iterable[Any], leaves: Container[str] = ()) -> list[Any]:
    """Return redrive's types that appear in the annotations, and in the fields of all but the ``leaves``."""
    types: dict[str, Any] = {}
    pending = list(named_types(hints))
    while pending:
        item = pending.pop()
        if item.canonical_path not in types:
            types[item.canonical_path] = item
            pending += () if item.name in leaves else named_types(hints_of(item))
            pending += option_bases(item)
            pending += [source()[path] for path in SUBTYPES.get(item.name, ())]
    return list(types.values())


def public_types() -> dict[str, str]:
    """Return the path of each type that belongs in ``redrive.types``, by name.

    Those are the types in public signatures, except for the errors and the exports of the other packages.
    """
    elsewhere = {name for package in PACKAGES if package != "redrive" for name in exports(package)}
    used = reachable_types(hint for entry in python_entries() for hint in hints_of(entry.item))
    return {
        item.name: item.canonical_path
        for item in used
        if item.name not in elsewhere and not item.canonical_path.startswith("redrive.errors.")
    }


@functools.cache
def result_types() -> set[str]:
    """Return the names of the types that users receive, and never construct."""
    functions = [entry.item for entry in python_entries() if entry.item.is_function]
    returned = {item.name for item in named_types(function.returns for function in functions)}
    hints = [parameter.annotation for function in functions for parameter in function.parameters]
    hints += [hint for item in exports("redrive").values() if item.is_class for hint in hints_of(item)]
    passed = {item.name for item in reachable_types(hints, leaves=returned)} - returned
    return {entry.title for entry in python_entries() if entry.is_type} - passed - {"Gate", *TABLE_OF_CLASS}


@functools.cache
def outlined_types() -> set[str]:
    """Return the names of the result types whose members are listed without their descriptions.

    A type is described in full if the manual refers to it, or if the core API returns it.
    """
    pages = (page for page in ROOT.glob("docs/**/*.md") if page.parent.name not in ("python", "contributing"))
    manual = "".join(page.read_text(encoding="utf-8") for page in pages)
    anchors = set(re.findall(r"python/\w+\.md#(\w+)", manual))
    core = [entry.item for entry in python_entries() if entry.owner and not entry.owner.startswith("app.")]
    returned = {item.name for item in named_types(method.returns for method in core)}
    records = (entry for entry in python_entries() if entry.is_type and entry.item.is_class)
    undescribed = {entry.title for entry in records if entry.anchor not in anchors}
    return (undescribed & result_types()) - returned - DESCRIBED_IN.keys()


def is_type_alias(item: Any) -> bool:
    """Return whether an object is a ``type`` statement, or a variable that is named like a class."""
    return item.is_type_alias or (item.is_attribute and not item.name.isupper() and item.name[0] != "_")


def is_option_set(item: Any) -> bool:
    """Return whether an object is a ``TypedDict``."""
    return item.is_class and any("TypedDict" in map(str, cls.bases) for cls in (item, *item.mro()))


def option_bases(item: Any) -> list[Any]:
    """Return the option sets that an option set extends."""
    return item.resolved_bases if is_option_set(item) else []


def constructor(cls: Any) -> Any:
    """Return the hand-written ``__init__`` of a class that users construct, or None."""
    if cls.name in NEVER_CONSTRUCTED or not any(cls.name in exports(package) for package in PACKAGES):
        return None
    init = cls.members.get("__init__")
    return init if init is not None and init.is_function and init.lineno else None  # 0 if generated


def python_topic(topic: str) -> Iterator[str]:
    """Describe the objects of one topic."""
    titles, anchors, has_types = set(), set(), False
    for entry in python_entries():
        if entry.topic == topic:
            if entry.is_type and not has_types:
                has_types = True
                yield "## Types"
                yield "Import these from `redrive.types`."
            if entry.anchor in anchors:  # a class that is named like a method, such as Task
                yield f'<a id="{entry.anchor}-class"></a>'
            yield f"{'###' if entry.owner in titles or entry.is_type else '##'} `{entry.title}`"
            yield from definition(entry)
            titles.add(entry.title)
            anchors.add(entry.anchor)


@functools.cache
def link_targets() -> dict[str, str]:
    """Return the page and anchor of each section, by title."""
    targets: dict[str, str] = {}
    for entry in python_entries():
        target = f"{entry.topic}.md#{entry.anchor}"
        targets[entry.title] = f"{target}-class" if target in targets.values() else target
    return targets


def link(title: str, label: str | None = None) -> str:
    """Link to a section."""
    return f"[`{label or title}`]({link_targets()[title]})"


def python_index() -> Iterator[str]:
    """Link to every section."""
    groups: dict[str, dict[str, list[str]]] = {}
    for entry in python_entries():
        owner = entry.owner or entry.title
        package = "redrive.types" if entry.is_type else owner.rpartition(".")[0]
        group = f"Package {package}" if package.startswith("redrive") else "Management APIs"
        label = entry.title.rpartition(".")[2] if entry.owner else entry.title
        groups.setdefault(group, {}).setdefault(owner, []).append(link(entry.title, label))
    for group, owners in groups.items():
        yield f"## {group}"
        if group == "Package redrive.types":
            yield ",\n".join(type_link for (type_link,) in owners.values())
            continue
        yield "\n".join(
            f"- {owner_link}" + ":" * bool(methods) + ",".join(f"\n  {method}" for method in methods)
            for owner_link, *methods in owners.values()
        )


def named_types(hints: Iterable[Any]) -> Iterator[Any]:
    """Yield redrive's classes and type aliases that appear in type annotations."""
    for hint in hints:
        for part in hint.iterate(flat=True) if isinstance(hint, griffe.Expr) else ():
            path = "" if isinstance(part, str) else part.canonical_path
            path = path.replace("PolicyField", "ResolvedPolicy")  # the first exists only for type checkers
            if path.startswith("redrive.") and "[" not in path:  # "[" marks a type parameter
                item = source()[path]
                if (item.is_class or is_type_alias(item)) and item.name != "_Tenant":
                    yield item


def public(cls: Any) -> list[Any]:
    """Return a class's public members. Exceptions and option sets omit the inherited ones, which their bases list."""
    is_exception = any("Exception" in str(name) for base in cls.mro() for name in base.bases)
    members = cls.members if is_exception or is_option_set(cls) else cls.all_members
    return [member for name, member in members.items() if name[0] != "_"]


def default_value(expression: Any, hint: Any, owner: Any) -> Any:
    """Replace a default that names a constant with its value. Enum members and sentinels keep their names."""
    if not isinstance(expression, griffe.Expr) or not re.search(r"\b[A-Z_]{3,}\b", str(expression)):
        return expression
    module = importlib.import_module((owner.final_target if owner.is_alias else owner).module.path)
    value = eval(str(expression), vars(module))
    if isinstance(value, enum.Enum) or str(hint) == "Any":
        return expression
    return literal(value, duration="timedelta" in str(hint))


def literal(value: Any, *, duration: bool = False) -> str:
    """Format a value as a caller would write it. With ``duration``, an integer is a number of microseconds."""
    if value is ...:
        return "..."
    if isinstance(value, Policy):
        fields = [(name, field) for name, field in policy_table(value).items() if field != policy_table(JOBS)[name]]
        return f"Policy({', '.join(f'{name}={literal(field)}' for name, field in fields)})"
    if isinstance(value, enum.Enum):
        return f"{type(value).__name__}.{value.name}"
    if isinstance(value, ReplayLimit):
        return f"ReplayLimit({literal(value.deliveries)}, {literal(value.rate)})"
    if isinstance(value, Rate):
        return f'Rate.parse("{value}")'
    if isinstance(value, int) and duration:
        return next(f'"{value // size}{unit}"' for unit, size in MICROSECONDS.items() if value % size == 0)
    if type(value) is int:
        return f"{value:_}"
    return json.dumps(value) if isinstance(value, str) else repr(value)


def declared_options(cls: Any) -> dict[str, Option]:
    """Return the configuration options that describe a class's fields, by attribute."""
    declared = TABLES.get(TABLE_OF_CLASS.get(cls.name, ""), {})
    return {option.attribute or key: option for key, option in declared.items()}


def descriptions(item: Any) -> dict[str, str]:
    """Return the descriptions of a function's arguments, or of a class's arguments and fields, by name."""
    texts = {parameter.name: prose(parameter.description) for parameter in sections(item, "parameters")}
    if item.is_class:
        declared = {name: prose(option.description) for name, option in declared_options(item).items()}
        described = declared | attributes(item)
        members = [member for member in public(item) if member.is_attribute]
        texts = {member.name: described.get(member.name) or description(member) for member in members} | texts
    return {name: " ".join(text.split()) for name, text in texts.items() if text}


def is_shared(name: str, text: str) -> bool:
    """Return whether an argument's description adds nothing to its name or to python-api.md."""
    if text.lower().removesuffix(".") in (name.replace("_", " "), f"{name} id", f"{name} name"):
        return True
    return name in SHARED_ARGUMENTS and re.fullmatch(SHARED_ARGUMENTS[name], text) is not None


@functools.cache
def first_uses() -> dict[tuple[str, str], str]:
    """Return the title of the first section that has each argument or field with its description."""
    titles: dict[tuple[str, str], str] = {}
    unlisted = {*DESCRIBED_IN, *TABLE_OF_CLASS, *outlined_types()}
    for entry in python_entries():
        is_listed = entry.item.name not in unlisted and not is_mirrored(entry.item)
        for argument in descriptions(entry.item).items() if is_listed else ():
            titles.setdefault(argument, entry.title)
    return titles


def bullets(title: str, labels: Mapping[str, str], texts: Mapping[str, str]) -> str:
    """List arguments or fields. Those that have no description, or that an earlier section describes, share a line."""
    lines: list[tuple[list[str], str]] = []
    for name, label in labels.items():
        text = texts.get(name, "")
        first_title = first_uses().get((name, text), title)
        is_repeated = first_title != title and len(text.split()) >= MIN_LINKED_WORDS
        text = f"See {link(first_title)}." if is_repeated else text
        if lines and lines[-1][1] == text:
            lines[-1][0].append(label)
        else:
            lines.append(([label], text))
    return "\n".join(f"- {join_labels(names)}" + (f": {text}" if text else "") for names, text in lines)


def join_labels(labels: Iterable[str]) -> str:
    """Join labels as code spans. Neighbours of one type share theirs, as in ``first_at, last_at: int``."""
    spans = []
    for hint, group in itertools.groupby((label.partition(": ") for label in labels), key=lambda parts: parts[2]):
        names = [name for name, _, _ in group]
        spans += [f"{', '.join(names)}: {hint}"] if hint else names
    return ", ".join(f"`{span}`" for span in spans)


def field_label(cls: Any, member: Any) -> str:
    """Format a field with its type, and with its default if users construct the class."""
    if not member.annotation and str(member.value) == repr(member.name.lower()):  # a member of a string enum
        return str(member.name)
    if (init := constructor(cls)) and member.name in init.parameters:  # the signature has its type and default
        return str(member.name)
    label = f"{member.name}: {readable(member.annotation)}" if member.annotation else member.name
    if not member.value or not is_field(cls) or (member.annotation and cls.name in result_types()):
        return label
    if option := declared_options(cls).get(member.name):
        return label if "MISSING" in str(member.value) else f"{label} = {literal(option.default)}"
    if str(member.value).startswith("field("):
        return label
    return f"{label} = {default_value(member.value, member.annotation, member)}"


def is_field(cls: Any) -> bool:
    """Return whether a class's attributes are its fields or enum members."""
    return "dataclass" in cls.labels or "__init__" not in cls.all_members


def readable(code: object) -> str:
    """Replace the aliases that exist only for type checkers."""
    return str(code).replace("_Tenant", "str | int").replace("PolicyField", "Policy")


def fields(entry: Entry) -> str:
    """List a class's fields, enum members and documented attributes."""
    cls, texts = entry.item, descriptions(entry.item)
    if cls.name in outlined_types():
        texts = {}
    elif cls.name in TABLE_OF_CLASS:
        texts = {name: text for name, text in texts.items() if name not in declared_options(cls)}
    arguments = {parameter.name for parameter in sections(cls, "parameters")}
    apis = {title.removeprefix("app.") for title in link_targets()} if cls.name == "Redrive" else ()  # have sections
    labels = {
        member.name: field_label(cls, member)
        for member in public(cls)
        if member.is_attribute and member.name not in arguments and not is_mirrored(member)
        if member.name in descriptions(cls) or is_field(cls)
        if "property" not in member.labels or cls.name not in outlined_types()
    }
    return bullets(entry.title, {name: label for name, label in labels.items() if name not in apis}, texts)


@functools.cache
def common_arguments(owner: str | None) -> dict[str, str]:
    """Return the descriptions of the arguments on which several of a management API's methods agree, by name."""
    if owner is None or not owner.startswith("app."):
        return {}
    methods = [entry.item for entry in python_entries() if entry.owner == owner]
    uses = Counter(argument for method in methods for argument in descriptions(method).items())
    common: dict[str, str] = {}
    for (name, text), count in uses.most_common():
        if count > 1 and not is_shared(name, text):
            common.setdefault(name, text)
    return common


def arguments(entry: Entry) -> Iterator[str]:
    """List the described arguments, and link to the option set that ``**options`` stands for."""
    texts, common = descriptions(entry.item), common_arguments(entry.owner)
    names = [parameter.name for parameter in sections(entry.item, "parameters")]
    labels = {name: name for name in names if not is_shared(name, texts[name]) and common.get(name) != texts[name]}
    for parameter in entry.item.parameters if entry.item.is_function else ():
        if str(parameter.annotation).startswith("Unpack["):
            name, (options,) = f"**{parameter.name}", named_types([parameter.annotation])
            labels[name], texts[name] = name, f"{texts.get(name, '')} See {link(options.name)}.".strip()
    yield bullets(entry.title, labels, texts)


def signature(function: Any) -> str:
    """Format a function's signature, as a code block if it needs several lines."""
    for parameter in function.parameters:
        parameter.default = default_value(parameter.default, parameter.annotation, function)
    prefix = "async " if "async" in function.labels else ""
    text = readable(function.signature(return_type=True)).replace("(/, ", "(")  # self is omitted
    text = re.sub(r"(\*, )?actor: str = 'library'(?=\))", "actor=...", text)
    text = text.replace("actor: str = 'library'", "actor=...")
    if len(text) <= MAX_INLINE_SIGNATURE:
        return f"`{prefix}{text}`".replace("'", '"')
    return f"```python\n{prefix}def {text}: ...\n```"


def has_sync_twin(function: Any) -> bool:
    """Return whether a method is the coroutine form of another, with the same arguments."""
    twin = function.parent.all_members.get(function.name.removesuffix("_async"))
    if twin is None or twin.name == function.name or not twin.is_function:
        return False
    return [parameter.name for parameter in twin.parameters] == [parameter.name for parameter in function.parameters]


def definition(entry: Entry) -> Iterator[str]:
    """Describe a class, function, type alias or constant."""
    item = entry.item
    if is_mirrored(item):
        yield description(item) or MISSING
    elif entry.owner and has_sync_twin(item) and "\n" not in item.docstring.value:
        yield f"Coroutine form of `{item.name.removesuffix('_async')}`."
    elif is_type_alias(item):
        yield f"`{readable(item.value)}`. {description(item)}".strip()
    elif item.name in outlined_types():
        yield fields(entry).removeprefix("- ") or description(item) or MISSING
    else:
        yield from full_definition(entry)


def full_definition(entry: Entry) -> Iterator[str]:
    """Describe an object with its signature, arguments, fields and outcomes."""
    item = entry.item
    function = constructor(item) if item.is_class else item
    if function is not None and function.is_function and not (entry.owner and has_sync_twin(function)):
        yield signature(function)
    yield CONVENTIONS.sub("", description(item)).strip() or MISSING
    if item.is_class and (bases := [base for base in item.resolved_bases if base.name in source()["redrive"].exports]):
        yield f"Subclass of `{bases[0].name}`."
    yield from (f"Includes {link(base.name)}." for base in option_bases(item))
    yield from arguments(entry)
    if item.name in DESCRIBED_IN:
        yield f"See {DESCRIBED_IN[item.name]}."
    elif item.is_class and item.name not in OPAQUE_TYPES:
        yield fields(entry)
        if name := TABLE_OF_CLASS.get(item.name):
            yield f"The [`{name}` table](../configuration.md#{name}) describes the fields."
    if common := common_arguments(entry.title):
        yield "Unless a method says otherwise:"
        yield bullets(entry.title, {name: name for name in common}, common)
    yield from outcomes(item)


def outcomes(item: Any) -> Iterator[str]:
    """Describe a function's result, its errors and its warnings."""
    # Griffe would take the text before a colon for a type.
    for kind, text in re.findall(
        r"^(Returns|Yields):\n((?: .*\n?)+)", item.docstring.value if item.docstring else "", re.MULTILINE
    ):
        yield f"**{kind}:** {prose(' '.join(text.split()))}"
    for raised in sections(item, "raises"):
        if not USUAL_ERRORS.fullmatch(f"{raised.annotation}: {prose(raised.description)}"):
            yield f"**Raises** `{raised.annotation}`: {prose(raised.description)}"
    yield from (
        f"**{admonition.kind.title()}:** {prose(admonition.contents)}" for admonition in sections(item, "admonition")
    )


# Pages.


def render(page: str) -> str:
    """Return a page with its generated blocks brought up to date."""

    def fill(match: re.Match[str]) -> str:
        blocks = globals()[match[2]](*match[3].split())
        return "\n\n".join([match[1].strip(), *filter(None, blocks), match[4]])

    ruff = [sys.executable, "-m", "ruff", "format", "--stdin-filename", "page.md"]  # Wraps long signatures.
    return subprocess.check_output(ruff, input=BLOCK.sub(fill, page), encoding="utf-8", cwd=ROOT)


def main() -> int:
    """Update or check the pages and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="fail if a page is out of date instead of updating it")
    check = parser.parse_args().check
    problems = []
    pages = [path for path in sorted(ROOT.glob("docs/**/*.md")) if BLOCK.search(path.read_text(encoding="utf-8"))]
    for path in [*pages, OPENAPI]:
        name = path.relative_to(ROOT)
        old = path.read_text(encoding="utf-8")
        new = format_document() if path == OPENAPI else render(old)
        heading = ""
        for line in new.splitlines():
            heading = line.lstrip("# ") if line.startswith("#") else heading
            if MISSING in line:
                problems.append(f"{name}: add a docstring or help text for {heading}: {line}")
        if not check:
            path.write_text(new, encoding="utf-8")
        elif new != old:
            problems.append(f"{name} is out of date: run `make docs`")
    return report("reference", problems, f"{len(pages)} pages")


if __name__ == "__main__":
    sys.exit(main())
