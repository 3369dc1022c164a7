"""Generate the configuration, CLI, Python API and error references, and docs/openapi.json, from the code.

Replaces the text between ``<!-- generated: NAME -->`` and ``<!-- end -->`` in each page with the result of the function
NAME. Fails if an entry has no description.
"""

import argparse
import dataclasses
import enum
import functools
import importlib
import json
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Container, Iterable, Iterator, Sequence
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
INTERNAL = {
    "AddressPolicy": "check_target judge",
    "Api": "answer",
    "Hooks": "registered",
    "Audit": "recent_activity refuse",
    "BreakerRules": "open_for window_start",
    "CleanupPolicies": "close serve_schedules target",
    "DestinationSettings": "allows_text_keys expiring_secrets filters from_json table target tls to_json",
    "Destinations": "disable_automatically disable_gone reconcile record_probe",
    "EndpointTemplate": "apply digest spec",
    "Limits": "apply",
    "Operations": "exceeded_limits has_result naming",
    "Releases": "run step",
    "Schedules": "rules timing",
    "SignatureFormat": "key",
    "Tokens": "create_portal_link",
    "WorkerSettings": "for_threads recycles runs",
}
"""Members meant only for redrive's own packages, by class. The Python API reference omits them."""
TOPICS = {
    "client": r"client\.",
    "testing": r"testing\.",
    "integrations": r"(contrib|console|portal|api|receiver)\.",
    "errors": r"errors\.",
    "verbs": r"operations\.(context|filtering|cancel\.|retry\.|pause\.pauses|show\.subjects|limits\.scopes"
    r"|recover\.(entry|recovery))",
    "sweeps": r"sweeps\.|runtime\.sweep_handlers",
    "webhooks": r"(webhooks|endpoints)\.|runtime\.webhook_registry|.*\.(publish\w*|endpoints|Publication)$",
    "jobs": r"jobs\.(?!producer\.producer)|worker\.(?!settings|queues)"
    r"|runtime\.(\w+_)?registry|domain\.(policy|identity|outcome|results|schedule|signals|timing)"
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
    blocks: list[str]
    owner: str | None = None
    """The title of a method's class."""

    @property
    def anchor(self) -> str:
        """The anchor that the section's heading gets."""
        return re.sub(r"[^\w -]", "", self.title).lower().replace(" ", "-")


def topic_of(item: Any) -> str:
    """Return the page that describes a class, function or constant."""
    path = item.canonical_path.removeprefix("redrive.")
    return next(topic for topic, pattern in TOPICS.items() if re.match(pattern, path))


@functools.cache
def python_entries() -> list[Entry]:
    """Describe the exports, the management APIs, and the types that their signatures lead to."""
    listed: dict[str, Any] = {}
    entries: list[Entry] = []

    def add(title: str, item: Any, *, constructor: bool = True) -> None:
        listed[item.canonical_path] = item
        entries.append(Entry(title, topic_of(item), list(definition(item, constructor=constructor))))
        for method in sorted(public(item), key=lambda member: member.name) if item.is_class else ():
            if method.is_function:
                topic = topic_of(method if item.name == "Redrive" else item)
                blocks = list(definition(method))
                if item.name == "Client" and topic_of(method) == "verbs":
                    blocks = [f"See [`Redrive.{method.name}`](verbs.md#redrive{method.name})."]
                entries.append(Entry(f"{title.removeprefix('redrive.')}.{method.name}", topic, blocks, title))

    for package in PACKAGES:
        module = source()[package]
        for name in sorted(module.exports or module.imports, key=lambda name: (name != "Redrive", name)):
            add(f"{package}.{name}", module[name])
    for title, cls in services("app", source()["redrive.app.Redrive"], listed):
        add(title, cls, constructor=False)
    for cls in sorted(value_types(listed), key=lambda cls: cls.name):
        module_path = cls.canonical_path.rpartition(".")[0]
        entries.append(Entry(cls.name, topic_of(cls), [description(cls), f"Defined in `{module_path}`.", fields(cls)]))
    return entries


def services(title: str, owner: Any, listed: Container[str]) -> Iterator[tuple[str, Any]]:
    """Yield the attribute path and class of each API that a class's properties lead to, unless it is listed by then."""
    for member in sorted(public(owner), key=lambda member: member.name):
        is_service = "property" in member.labels and member.name != "ledger"
        hint = member.returns if member.name == "endpoints" else member.annotation if is_service else None
        for cls in named_types([hint]):
            if cls.canonical_path not in listed:
                yield f"{title}.{member.name}", cls
                yield from services(f"{title}.{member.name}", cls, listed)


def value_types(listed: dict[str, Any]) -> list[Any]:
    """Return the other classes that the listed classes take or return, and the types of those classes' fields."""
    owners = [cls for cls in listed.values() if cls.is_class]
    methods = [method for cls in owners for method in public(cls) if method.is_function]
    hints = [hint for method in methods for hint in (method.returns, *(item.annotation for item in method.parameters))]
    pending = [*owners, *named_types(hints)]
    types: dict[str, Any] = {}
    while pending:
        cls = pending.pop()
        if types.setdefault(cls.canonical_path, cls) is cls and is_record(cls):
            field_types = named_types(member.annotation for member in public(cls) if member.is_attribute)
            pending += [field_type for field_type in field_types if field_type.canonical_path not in types]
    return [cls for path, cls in types.items() if path not in listed and cls.name[0] != "_"]


def is_record(cls: Any) -> bool:
    """Return whether a class is a dataclass or a named tuple."""
    return "dataclass" in cls.labels or "NamedTuple" in map(str, cls.bases)


def python_topic(topic: str) -> Iterator[str]:
    """Describe the objects of one topic."""
    titles, anchors = set(), set()
    for entry in python_entries():
        if entry.topic == topic:
            if entry.anchor in anchors:  # a class that is named like a method, such as Task
                yield f'<a id="{entry.anchor}-class"></a>'
            yield f"{'###' if entry.owner in titles else '##'} `{entry.title}`"
            yield from entry.blocks
            titles.add(entry.title)
            anchors.add(entry.anchor)


def python_index() -> Iterator[str]:
    """Link to every section."""
    groups: dict[str, dict[str, list[str]]] = {}
    first_topics: dict[str, str] = {}
    for entry in python_entries():
        owner = entry.owner or entry.title
        package = owner.rpartition(".")[0]
        group = (
            f"Package {package}"
            if package in PACKAGES
            else "Management APIs"
            if package
            else "Argument and result types"
        )
        suffix = "-class" if first_topics.get(entry.anchor) == entry.topic else ""
        first_topics.setdefault(entry.anchor, entry.topic)
        label = entry.title.rpartition(".")[2] if entry.owner else entry.title
        link = f"[`{label}`]({entry.topic}.md#{entry.anchor}{suffix})"
        groups.setdefault(group, {}).setdefault(owner, []).append(link)
    for group, owners in groups.items():
        yield f"## {group}"
        yield "\n".join(
            f"- {link}" + ":" * bool(methods) + ",".join(f"\n  {method}" for method in methods)
            for link, *methods in owners.values()
        )


def named_types(hints: Iterable[Any]) -> Iterator[Any]:
    """Yield redrive's classes that appear in type annotations."""
    for hint in hints:
        for part in hint.iterate(flat=True) if isinstance(hint, griffe.Expr) else ():
            path = "" if isinstance(part, str) else part.canonical_path
            path = path.replace("PolicyField", "ResolvedPolicy")  # the first exists only for type checkers
            if (
                path.startswith("redrive.") and "[" not in path and source()[path].is_class
            ):  # "[" marks a type parameter
                yield source()[path]


def public(cls: Any) -> list[Any]:
    """Return a class's public members. Exceptions omit inherited members, which their base class describes."""
    is_exception = any("Exception" in str(name) for base in cls.mro() for name in base.bases)
    members = cls.members if is_exception else cls.all_members
    internal = INTERNAL.get(cls.name, "").split()
    return [member for name, member in members.items() if name[0] != "_" and name not in internal]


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


def fields(cls: Any) -> str:
    """List a class's fields, enum members and documented attributes."""
    declared = declared_options(cls)
    described = {name: prose(option.description) for name, option in declared.items()} | attributes(cls)
    arguments = {parameter.name for parameter in sections(cls, "parameters")}
    lines = []
    for member in public(cls):
        text = " ".join((described.get(member.name) or description(member)).split())
        is_field = "dataclass" in cls.labels or "__init__" not in cls.all_members
        if member.is_attribute and (text or (is_field and member.name not in arguments)):
            hint = f": {member.annotation}".replace("_Tenant", "str | int") if member.annotation else ""
            hint = hint.replace("PolicyField", "Policy")
            has_default = (
                member.value and is_field and member.name not in declared and not str(member.value).startswith("field(")
            )
            default = f" = {default_value(member.value, member.annotation, member)}" if has_default else ""
            if member.name in declared:
                is_required = "MISSING" in str(member.value)
                default = "" if is_required else f" = {literal(declared[member.name].default)}"
            lines.append(f"- `{member.name}{hint}{default}`" + (f": {text}" if text else ""))
    return "\n".join(lines)


def definition(item: Any, *, constructor: bool = True) -> Iterator[str]:
    """Describe a class, function or constant."""
    function = item.members.get("__init__") if item.is_class else item
    if constructor and function is not None and function.is_function and function.lineno:  # 0 if generated
        for parameter in function.parameters:
            parameter.default = default_value(parameter.default, parameter.annotation, function)
        keyword = "async def" if "async" in function.labels else "def"
        signature = function.signature(return_type=True).replace("(/, ", "(")  # self is omitted
        yield f"```python\n{keyword} {signature}: ...\n```"
    yield description(item) or MISSING
    if item.is_class and (bases := [base for base in item.resolved_bases if base.name in source()["redrive"].exports]):
        yield f"Subclass of `{bases[0].name}`."
    yield table(
        ("Argument", "Description"),
        [(f"`{parameter.name}`", prose(parameter.description)) for parameter in sections(item, "parameters")],
    )
    if item.is_class:
        yield fields(item)
    for kind in ("returns", "yields"):
        yield from (f"**{kind.title()}:** {prose(section.description)}" for section in sections(item, kind))
    yield from (f"**Raises** `{raised.annotation}`: {prose(raised.description)}" for raised in sections(item, "raises"))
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
