"""The ``--help-all`` option, and the filters that only it lists."""

import contextlib
from collections.abc import Iterator
from typing import Annotated, Any, Final

import typer

FILTER_PANEL: Final = "Filters"
COMMON_FILTER_NAMES: Final = ("tenant", "destination", "handler", "error", "status", "since")
_ALWAYS_SHOWN: Final = (*COMMON_FILTER_NAMES, "state")
_SHOW_ALL: Final = "redrive.help_all"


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


def wants_full_help(ctx: Any) -> bool:
    """Return whether ``--help-all`` was passed."""
    return bool(ctx.meta.get(_SHOW_ALL))


def help_panel(entry: Any) -> str | None:
    """Return the title of the section that lists an option or a command. Click's own options have none."""
    panel = getattr(entry, "rich_help_panel", None)
    return panel if isinstance(panel, str) else None


@contextlib.contextmanager
def only_common_filters(ctx: Any) -> Iterator[None]:
    """Hide the other filters during the block, if the command has all the common ones."""
    filters = [param for param in ctx.command.params if help_panel(param) == FILTER_PANEL and not param.hidden]
    should_hide = {param.name for param in filters} >= set(COMMON_FILTER_NAMES) and not wants_full_help(ctx)
    uncommon_filters = [param for param in filters if should_hide and param.name not in _ALWAYS_SHOWN]
    for param in uncommon_filters:
        param.hidden = True
    try:
        yield
    finally:
        for param in uncommon_filters:
            param.hidden = False
