"""Formats ``--help`` for a narrow terminal: an example and the usual options. ``--help-all`` lists every option.

Typer's own layout cuts option names at 80 columns.
"""

import re
import shutil
import textwrap
from collections.abc import Iterable, Iterator, Sequence
from typing import Annotated, Any, Final

import typer

from redrive.cli.command_index import USUAL_OPTIONS

FILTER_PANEL: Final = "Filters"
GLOBAL_PANEL: Final = "Global options"
SETTINGS_PANEL: Final = "Settings (also in REDRIVE_* variables and redrive.toml)"
_COMMON_FILTERS: Final = ("tenant", "destination", "handler", "error", "status", "since")
_SHOW_ALL: Final = "redrive.help_all"
_HELP_FLAGS: Final = frozenset({"--help", "--help-all"})
_EXAMPLE: Final = "Example: "
_WIDTH_RANGE: Final = (60, 100)
_MAX_TERM_WIDTH: Final = 24
_MAX_CHOICES_WIDTH: Final = 40
_SHELL_ARGUMENT: Final = re.compile(r"""(?:--[\w-]+ (?!-))?(?:'[^']*'|"[^"]*"|\S)+""")
"""A word or a quoted text, with the option whose value it is."""

_Row = tuple[str, str]


def _print_full_help(ctx: typer.Context, value: bool) -> bool:
    if value and not ctx.resilient_parsing:
        ctx.meta[_SHOW_ALL] = True
        typer.echo(ctx.get_help())
        raise typer.Exit
    return value


HelpAll = Annotated[
    bool,
    typer.Option(
        "--help-all",
        help="Show the help with every option, and not only the usual ones",
        is_eager=True,
        callback=_print_full_help,
    ),
]


def _wants_full_help(ctx: Any) -> bool:
    """Return whether ``--help-all`` was passed."""
    return bool(ctx.meta.get(_SHOW_ALL))


def _help_panel(entry: Any) -> str | None:
    """Return the title of the section that lists an option or a command. Click's own options have none."""
    panel = getattr(entry, "rich_help_panel", None)
    return panel if isinstance(panel, str) else None


def format_help(command: Any, ctx: Any) -> str:
    """Return the help of a command or group."""
    narrowest, widest = _WIDTH_RANGE
    width = min(max(shutil.get_terminal_size().columns, narrowest), widest) - 1
    params = [param for param in command.get_params(ctx) if not param.hidden and _HELP_FLAGS.isdisjoint(param.opts)]
    arguments = [param for param in params if param.param_type_name == "argument"]
    options = [param for param in params if param.param_type_name == "option"]
    visible_options = options if _wants_full_help(ctx) else _usual_options(ctx, options)
    paragraphs = (command.help or "").split("\n\n")
    examples = [text.removeprefix(_EXAMPLE) for text in paragraphs if text.startswith(_EXAMPLE)]
    summary, *details = (_wrap(text, width) for text in paragraphs if not text.startswith(_EXAMPLE))
    blocks = [
        *_usage(command, ctx, arguments, width),
        summary,
        *(f"Example:\n{_wrap_command(example, width)}" for example in examples),
        *details,
        *_sections([("Arguments", (_metavar(param), _description(param))) for param in arguments], width),
        *_sections(_subcommands(command, ctx), width),
        *_sections([(_panel(ctx, param), (_term(param), _description(param))) for param in visible_options], width),
    ]
    if len(visible_options) < len(options):
        omitted = len(options) - len(visible_options)
        blocks.append(_wrap(f"Pass --help-all for {omitted} more options, such as --config and --output json.", width))
    return "\n\n".join(blocks)


def _usual_options(ctx: Any, options: Sequence[Any]) -> list[Any]:
    """Return a command's ``USUAL_OPTIONS``, or else its own options, the common filters and ``--tenant``."""
    path = " ".join(reversed([context.info_name for context in _subcommand_contexts(ctx)]))
    if flags := USUAL_OPTIONS.get(path):
        by_flag = {flag: option for option in options for flag in option.opts}
        return [by_flag[flag] for flag in flags.split()]
    filters = {option.name for option in options if _help_panel(option) == FILTER_PANEL}
    uncommon_filters = filters - {*_COMMON_FILTERS, "state"} if filters.issuperset(_COMMON_FILTERS) else set()
    own = (option for option in options if option.name not in uncommon_filters and _help_panel(option) != GLOBAL_PANEL)
    return [option for option in own if _help_panel(option) != SETTINGS_PANEL or option.name == "tenant"]


def _subcommand_contexts(ctx: Any) -> Iterator[Any]:
    while ctx.parent is not None:
        yield ctx
        ctx = ctx.parent


def _usage(command: Any, ctx: Any, arguments: Sequence[Any], width: int) -> Iterator[str]:
    is_group = hasattr(command, "commands")
    forms = []
    if not is_group or hasattr(command, "default_command"):
        forms.append(" ".join([ctx.command_path, "[OPTIONS]", *map(_metavar, arguments)]))
    if is_group:
        forms.append(f"{ctx.command_path} COMMAND [ARGS]...")
    yield "\n".join(_wrap(form, width, "       " if index else "Usage: ") for index, form in enumerate(forms))


def _subcommands(command: Any, ctx: Any) -> Iterator[tuple[str, _Row]]:
    for name in command.list_commands(ctx) if hasattr(command, "commands") else ():
        child = command.commands[name]
        yield _help_panel(child) or "Commands", (name, child.summary)


def _panel(ctx: Any, option: Any) -> str:
    panel = _help_panel(option)
    return panel if panel and _wants_full_help(ctx) else "Options"


def _term(option: Any) -> str:
    flags = ", ".join(sorted([*option.opts, *option.secondary_opts], key=lambda flag: flag.startswith("--")))
    return flags if option.is_flag or option.count else f"{flags} {_metavar(option)}"


def _metavar(param: Any) -> str:
    choices = "|".join(_choices(param))
    name: str = param.metavar or (choices if 0 < len(choices) <= _MAX_CHOICES_WIDTH else param.name.upper())
    if param.param_type_name == "option" or name.startswith("["):
        return name
    return (name if param.required else f"[{name}]") + ("..." if param.nargs == -1 and "..." not in name else "")


def _choices(param: Any) -> list[str]:
    """Return a parameter's choices, which recent versions of Typer no longer keep in its type."""
    choices = getattr(getattr(param, "type_descriptor", None) or param.type, "choices", None) or ()
    return [str(getattr(choice, "value", choice)) for choice in choices]


def _description(param: Any) -> str:
    text: str = param.help or ""
    if param.required and param.param_type_name == "option":
        return f"{text} (required)"
    if param.show_default and param.default and "default:" not in text:
        return f"{text} (default: {getattr(param.default, 'value', param.default)})"
    return text


def _sections(rows: Iterable[tuple[str, _Row]], width: int) -> Iterator[str]:
    """Format titled rows in two columns. A long term gets a line of its own."""
    sections: dict[str, list[_Row]] = {}
    for title, row in rows:
        sections.setdefault(title, []).append(row)
    terms = [term for section in sections.values() for term, _ in section]
    term_width = min(max(map(len, terms), default=0), _MAX_TERM_WIDTH)
    for title, section in sections.items():
        lines = [f"{title}:"]
        for term, text in section:
            if len(term) > term_width or not text:  # an old Typer loses arguments' help under a new Click
                lines.append(_wrap(term, width, "  "))
            lines.append(_wrap(text, width, f"  {term if len(term) <= term_width else '':{term_width}}  "))
        yield "\n".join(filter(None, lines))


def _wrap(text: str, width: int, prefix: str = "") -> str:
    """Wrap a text after a prefix, without splitting option names."""
    indent = " " * len(prefix)
    return textwrap.fill(
        text, width, initial_indent=prefix, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )


def _wrap_command(command_line: str, width: int) -> str:
    """Wrap a command with backslashes, so that it can still be pasted."""
    lines = [" "]
    for argument in _SHELL_ARGUMENT.findall(command_line):
        if len(f"{lines[-1]} {argument} \\") > width:
            lines.append("     ")
        lines[-1] += f" {argument}"
    return " \\\n".join(lines)
